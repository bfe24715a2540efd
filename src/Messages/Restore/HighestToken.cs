using System.Globalization;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Contracts.Restore;

/// <summary>
/// The option by which the operator names the highest fencing token of a lost history. A copy cannot show how many
/// epochs that history has skipped afterwards.
/// </summary>
internal static class HighestToken
{
    public const string Option = "--above";

    public const string Description = "The highest fencing token or zxid that is known of the lost history";

    /// <summary>What the operator confirms without the option.</summary>
    public const string Assumption = "Fencing tokens increase unless the lost history had a standby, a migration or "
        + $"a restore after this copy. If it had, add {Option} with its highest token";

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
