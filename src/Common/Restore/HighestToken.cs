using System.Globalization;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Common.Restore;

/// <summary>
/// The option by which the operator names the highest fencing token of a lost history. New tokens then follow that one
/// instead of the clock.
/// </summary>
internal static class HighestToken
{
    public const string Option = "--above";

    public const string Description =
        "The highest fencing token or zxid of the lost history. New tokens then follow it instead of the clock";

    /// <summary>The epoch from which tokens exceed 2^53, and floating-point numbers round them.</summary>
    public const int FirstLargeEpoch = 1 << 21;

    /// <summary>What the operator learns without the option.</summary>
    public const string Notice = "New fencing tokens follow the clock, and exceed 2^53";

    /// <summary>The problem of a text that <see cref="Parse"/> refuses.</summary>
    public const string Malformed = $"{Option} needs a whole token, from 0x100000000 to 0x4000000000000000, in "
        + "decimal or hexadecimal digits";

    /// <summary>Returns the token, or null. A number without an epoch is probably an epoch or a version.</summary>
    public static Zxid? Parse(string text)
    {
        var isHex = text.StartsWith("0x", StringComparison.OrdinalIgnoreCase);
        var style = isHex ? NumberStyles.AllowHexSpecifier : NumberStyles.None;
        return long.TryParse(text.AsSpan(isHex ? 2 : 0), style, CultureInfo.InvariantCulture, out var value)
            && value is >= 1L << 32 and <= 1L << 62 ? new Zxid(value) : null;
    }
}
