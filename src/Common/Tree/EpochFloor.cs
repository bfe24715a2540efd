using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Common.Tree;

/// <summary>
/// The lowest epoch in which a tree may be led. A restore raises it, so that new zxids, which are fencing tokens,
/// exceed those of the original. It is stored in an ordinary node.
/// </summary>
/// <remarks>
/// An ordinary client that raises the floor of the root tree must not raise other trees' tokens. So the leader marks
/// its number with a leading zero, and other trees do not follow it.
/// </remarks>
internal static class EpochFloor
{
    /// <summary>The node. Its data is the epoch as a decimal number.</summary>
    public const string Path = "/zookeeper/config/epoch";

    /// <summary>The highest floor. It leaves enough epochs for elections and pairs.</summary>
    public const int Max = 2_000_000_000;

    /// <summary>The highest floor that a client other than the administrator may write.</summary>
    internal const int MaxOfClient = 1 << 30;

    internal static ReadOnlySpan<byte> Utf8Path => "/zookeeper/config/epoch"u8;

    /// <summary>Returns the data of the node.</summary>
    public static byte[] Encode(Epoch floor) => Encoding.ASCII.GetBytes(floor.ToString());

    /// <summary>Marks a floor that other trees do not follow by a leading zero, which all versions can read.</summary>
    internal static byte[] KeepLocal(ReadOnlySpan<byte> data) => [(byte)'0', .. data];

    internal static Epoch Decode(ReadOnlySpan<byte> data) =>
        int.TryParse(data, NumberStyles.None, CultureInfo.InvariantCulture, out var value) && value <= Max
            ? new Epoch(value)
            : default;
}
