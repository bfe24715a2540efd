using System.Globalization;
using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// The lowest epoch in which a tree may be led. A restore raises it, so that new zxids, which are fencing tokens,
/// exceed those of the original. It is stored in an ordinary node, which servers of earlier versions keep and ignore.
/// </summary>
public static class EpochFloor
{
    /// <summary>The node. Its data is the epoch as a decimal number.</summary>
    public const string Path = "/zookeeper/config/epoch";

    /// <summary>The highest floor. It leaves enough epochs for elections and pairs.</summary>
    public const int Max = 2_000_000_000;

    /// <summary>The epochs that the original may have used after a backup. A switch of a pair uses 65,536.</summary>
    public const int Margin = 100_000;

    /// <summary>The highest floor that a client other than the administrator may write.</summary>
    internal const int MaxOfClient = 1 << 30;

    private const int MinutesOfYear = 365 * 24 * 60;
    private const int SecondsOfMonth = 30 * 24 * 60 * 60;

    internal static ReadOnlySpan<byte> Utf8Path => "/zookeeper/config/epoch"u8;

    /// <summary>
    /// Returns the floor for a restored copy. It grows by one for each minute of the copy's age, up to a year, and by
    /// <see cref="EpochsOfAge"/>, so a second restore of the same copy also exceeds the first.
    /// </summary>
    /// <param name="last">The last transaction that the original is known to have had.</param>
    /// <param name="age">The age of the copy.</param>
    public static Epoch After(Zxid last, TimeSpan age) => new((int)Math.Min(
        Max,
        (long)last.Epoch.Value + Margin + (long)Math.Clamp(age.TotalMinutes, 0, MinutesOfYear)
            + EpochsOfAge(age.TotalSeconds)));

    /// <summary>
    /// Returns the epochs that separate restores of one copy which follow each other quickly: 50 a minute for a copy
    /// of an hour ago, 10 after a day, 2 after a month. A constant rate as high would soon take tokens past 2^53.
    /// </summary>
    internal static int EpochsOfAge(double seconds) => (int)(100 * Math.Sqrt(Math.Clamp(seconds, 0, SecondsOfMonth)));

    /// <summary>Returns the data of the node.</summary>
    public static byte[] Encode(Epoch floor) => Encoding.ASCII.GetBytes(floor.ToString());

    /// <summary>Returns the floor of a tree; <see cref="Epoch.None"/> if it has no valid one.</summary>
    internal static Epoch Read(DataTree tree) => tree.TryFind(Utf8Path, out var node) ? Decode(node.Data) : default;

    internal static Epoch Decode(ReadOnlySpan<byte> data) =>
        int.TryParse(data, NumberStyles.None, CultureInfo.InvariantCulture, out var value) && value <= Max
            ? new Epoch(value)
            : default;
}
