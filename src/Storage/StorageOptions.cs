using GrainKeeper.Core;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Storage;

/// <summary>The directory and limits of one replica's storage. Sizes are in bytes.</summary>
internal sealed record StorageOptions
{
    /// <summary>The default of <see cref="SegmentBytes"/>.</summary>
    public const int UsualSegmentBytes = 64 * 1024 * 1024;

    internal const int UsualVerifyBytesPerSecond = 4 * 1024 * 1024;

    /// <summary>The replica's own directory (one per server and tree); created if it is missing.</summary>
    public required string Directory { get; init; }

    /// <summary>The ensemble's name, 1 to 128 printable ASCII characters. Part of the directory's identity.</summary>
    public required string ClusterId { get; init; }

    /// <summary>The server's id. Part of the directory's identity.</summary>
    public required ServerId Server { get; init; }

    /// <summary>The tree's name. Part of the directory's identity.</summary>
    public string Tree { get; init; } = "root";

    /// <summary>The size of a full log segment. The first segments after a start are smaller, to save space on idle servers. Default 64 MiB.</summary>
    public int SegmentBytes { get; init; } = UsualSegmentBytes;

    /// <summary>The size of the first segment after a start, 4 KiB to <see cref="SegmentBytes"/>; each following one is four times as large. Default 4 MiB.</summary>
    public int FirstSegmentBytes { get; init; } = 4 * 1024 * 1024;

    /// <summary>Whether the log is written with direct I/O, which bypasses the page cache, if the system supports it. Default true.</summary>
    public bool DirectIo { get; init; } = true;

    /// <summary>
    /// The maximum payload of one transaction. Default 32 MiB. On a server only the leader's
    /// <see cref="Core.Replica.ReplicaOptions.MaxTxnBytes"/> applies.
    /// </summary>
    public int MaxTxnBytes { get; init; } = 32 * 1024 * 1024;

    /// <summary>
    /// The number of bytes queued for the disk above which <see cref="ReplicaStorage.Execute"/> blocks. Default 128 MiB.
    /// </summary>
    public long MaxQueuedBytes { get; init; } = 128L * 1024 * 1024;

    /// <summary>The maximum time that <see cref="ReplicaStorage.Execute"/> blocks, in milliseconds. After that the server stops because its disk hangs. Default 30,000.</summary>
    public int MaxQueueWait { get; init; } = 30_000;

    /// <summary>The number of snapshots to retain (ZooKeeper's autopurge.snapRetainCount). Default 3.</summary>
    public int SnapshotsToRetain { get; init; } = 3;

    /// <summary>Whether the replica belongs to a witness, which has no tree. Part of the directory's identity. Default false.</summary>
    public bool IsWitness { get; init; }

    /// <summary>
    /// Whether it is certain that this server has never taken part in the tree. An empty witness has then lost nothing, and may vote at once. Default
    /// false.
    /// </summary>
    public bool IsNew { get; init; }

    /// <summary>Whether the tree existed before this server had any data, as after a disk was replaced.</summary>
    public bool JoinedLater { get; init; }

    /// <summary>
    /// Whether it is certain that the directory has contained data before. An empty directory then counts as damaged, not as that of a new server.
    /// Default false.
    /// </summary>
    public bool HadData { get; init; }

    /// <summary>The size of the log that a witness keeps. The disk needs up to 256 MiB more. Default 1 GiB.</summary>
    public long WitnessLogBytes { get; init; } = 1L << 30;

    /// <summary>The maximum number of transactions in <c>RecoveredHistory.Recent</c>. Default 1,000.</summary>
    public int RecentTxns { get; init; } = 1_000;

    /// <summary>The maximum number of payload bytes in <c>RecoveredHistory.Recent</c>. Default 16 MiB.</summary>
    public long RecentBytes { get; init; } = 16L * 1024 * 1024;

    /// <summary>
    /// The idle time after which the log gets a mark that everything before it is durable, in milliseconds; 0 = never. Only with this mark can a bit flip in
    /// the very last records be distinguished from a torn write. Default 200.
    /// </summary>
    public int IdleMarkAfter { get; init; } = 200;

    /// <summary>The rate at which a server reads its files to find damage; 0 = never. Default 4 MiB.</summary>
    public long VerifyBytesPerSecond { get; init; } = UsualVerifyBytesPerSecond;

    /// <summary>The allowed range of each number.</summary>
    public static OptionRanges<StorageOptions> Ranges { get; } = new(
        (nameof(SegmentBytes), o => o.SegmentBytes, 4096, 1 << 30),
        (nameof(FirstSegmentBytes), o => o.FirstSegmentBytes, 4096, 1 << 30),
        (nameof(MaxTxnBytes), o => o.MaxTxnBytes, 1024, 256 << 20),
        (nameof(MaxQueuedBytes), o => o.MaxQueuedBytes, 64 << 10, 4L << 30),
        (nameof(MaxQueueWait), o => o.MaxQueueWait, 100, 600_000),
        (nameof(SnapshotsToRetain), o => o.SnapshotsToRetain, 1, 1_000),
        (nameof(WitnessLogBytes), o => o.WitnessLogBytes, 1 << 20, 1L << 40),
        (nameof(RecentTxns), o => o.RecentTxns, 0, ZabOptions.Ranges[nameof(ZabOptions.RecentTxns)].Most),
        (nameof(RecentBytes), o => o.RecentBytes, 0, ZabOptions.Ranges[nameof(ZabOptions.RecentBytes)].Most),
        (nameof(VerifyBytesPerSecond), o => o.VerifyBytesPerSecond, 0, 1 << 30),
        (nameof(IdleMarkAfter), o => o.IdleMarkAfter, 0, 60_000));

    /// <summary>Checks every limit.</summary>
    /// <exception cref="ArgumentException">A value is out of range; the message names it, its limit and the remedy.</exception>
    public void Validate()
    {
        Require(!string.IsNullOrWhiteSpace(Directory), nameof(Directory), Directory, "a path");
        Require(
            ClusterId is { Length: > 0 and <= 128 } && ClusterId.All(c => c is > ' ' and < (char)127),
            nameof(ClusterId),
            ClusterId,
            "1 to 128 printable ASCII characters without spaces");
        Require(Server.IsServer, nameof(Server), Server, $"0 to {ServerId.Max}");
        Require(
            Tree is { Length: > 0 and <= 128 } && Tree.All(c => c is > ' ' and < (char)127),
            nameof(Tree),
            Tree,
            "1 to 128 printable ASCII characters without spaces");
        Ranges.Check(this);
        OptionRanges<StorageOptions>.Check(nameof(FirstSegmentBytes), FirstSegmentBytes, 4096, SegmentBytes);
    }

    private static void Require(bool condition, string name, object? value, string allowed)
    {
        if (!condition)
        {
            throw new ArgumentException($"storage option {name} = '{value}' is not allowed; set it to {allowed}", name);
        }
    }
}
