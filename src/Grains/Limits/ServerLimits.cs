using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Limits;

/// <summary>
/// The limits on a server's use of memory and disk, derived from the resources that the server has.
/// <see cref="ClientMemoryLimiter"/> and <see cref="LargeRequestLimiter"/> use them to decide whether a client may send
/// more. <see cref="DataCapacity"/> uses them to decide whether the trees may grow.
/// </summary>
internal sealed record ServerLimits
{
    /// <summary>The smallest <see cref="ClientMemory"/>, in bytes.</summary>
    public const long MinClientMemory = 4L << 20;

    /// <summary>The largest <see cref="ClientMemory"/>, in bytes.</summary>
    public const long MaxClientMemory = 1L << 40;

    /// <summary>A request with more bytes is a large one.</summary>
    public const int LargeRequest = 64 * 1024;

    /// <summary>
    /// The files of a tree take at most this many times the tree's size, if each file is deleted as soon as possible. The files are
    /// a snapshot, the log since that snapshot, the next snapshot, and the log that is written while the next snapshot is taken.
    /// </summary>
    internal const int DiskCopies = 4;

    /// <summary>The memory for clients suffices for this number of the largest replies.</summary>
    internal const int RepliesInMemory = 4;

    /// <summary>The <see cref="TransactionMemory"/> of a witness.</summary>
    internal const long WitnessTransactionMemory = 8L << 20;

    private const long MaxDefaultClientMemory = 1L << 30;
    private const long MinQueuedBytes = 32L << 20;
    private const long MinCommitBytes = 256L << 20;

    /// <summary>Whether the server is a witness, which needs space only for the end of the log.</summary>
    public bool IsWitness { get; init; }

    /// <summary>Bytes to which the heap can grow. By default those of the machine, of the container, or <c>DOTNET_GCHeapHardLimit</c>.</summary>
    public long Heap { get; init; } = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes;

    /// <summary>Bytes that may be held for all clients together; null for a default that follows from the heap and the trees.</summary>
    public long? ClientMemory { get; init; }

    /// <summary>Bytes of the largest request. The memory for clients always suffices for eight of them.</summary>
    public int LargestRequest { get; init; } = 0xfffff;

    /// <summary>Bytes of a full segment of a tree's log.</summary>
    public long LogSegment { get; init; } = StorageOptions.UsualSegmentBytes;

    /// <summary>Bytes that transactions may hold before new ones must wait.</summary>
    internal long TransactionMemory => Math.Min(Heap / 3, IsWitness ? WitnessTransactionMemory : long.MaxValue);

    /// <summary>Bytes that may be held for all clients together, depending on the size of the trees.</summary>
    /// <param name="treeBytes">The size of all trees in memory.</param>
    public long GetClientMemory(long treeBytes) => Math.Max(8L * LargestRequest, ClientMemory ?? GetDefaultClientMemory(treeBytes));

    /// <summary>Bytes that may wait for a learner. It can get two large transactions at once, and one counts.</summary>
    internal long GetStreamBytes(ReplicaOptions replica, PeerLinkOptions peers) =>
        Math.Clamp(Math.Max(Heap / 8, replica.MaxTxnBytes), MinQueuedBytes, peers.MaxQueuedBytes);

    /// <summary>Reduces the limits of queues and of remembered transactions on a server with little memory.</summary>
    internal static GrainKeeperServerOptions FitToMemory(GrainKeeperServerOptions options)
    {
        if (options.IsWitness)
        {
            return FitToWitness(options);
        }

        var limits = options.Limits;
        var (heap, replica, zab, storage, transactions) = (limits.Heap, options.Replica, options.Replica.Zab, options.Storage!, options.Transactions);
        return options with
        {
            MaxQueuedPeerBytes = Math.Clamp(heap / 8, MinQueuedBytes, options.MaxQueuedPeerBytes),
            Peers = options.Peers with { MaxQueuedBytes = limits.GetStreamBytes(replica, options.Peers) },
            Storage = storage with { MaxQueuedBytes = Math.Clamp(heap / 16, MinQueuedBytes, storage.MaxQueuedBytes) },
            Transactions = transactions with
            {
                MaxQueuedBytes = ReduceDefault(
                    transactions.MaxQueuedBytes, new TransactionOptions().MaxQueuedBytes, Math.Max(heap / 32, 4 << 20)),
            },
            Replica = replica with
            {
                MaxOutstandingBytes = Math.Min(replica.MaxOutstandingBytes, (limits.ClientMemory ?? limits.GetDefaultClientMemory(0)) / 4),
                MaxReplyBytes = (int)Math.Clamp(limits.GetClientMemory(treeBytes: 0) / RepliesInMemory, ReplicaOptions.MinReplyBytes, replica.MaxReplyBytes),
                MaxCommitBytes = ReduceDefault(replica.MaxCommitBytes, new ReplicaOptions().MaxCommitBytes, Math.Max(heap / 8, MinCommitBytes)),

                // Logs, links and trees hold about eight copies of a proposal until it is committed.
                Zab = zab with { MaxOutstandingBytes = Math.Clamp(heap / 64, 1L << 20, zab.MaxOutstandingBytes) },
            },
        };
    }

    /// <summary>
    /// Reduces the limits for a witness, which only passes transactions from the network to the disk and runs with little memory. If a
    /// witness remembers too many Paxos Commit transactions, it rejects further ones, and the acceptors of the other servers must suffice.
    /// </summary>
    private static GrainKeeperServerOptions FitToWitness(GrainKeeperServerOptions options)
    {
        const int Queue = 4 << 20;
        const int Recent = 1 << 20;
        const int TimelineLines = 1_000;
        var (storage, transactions) = (options.Storage!, options.Transactions);
        var segment = (int)Math.Min(storage.SegmentBytes, Math.Max(storage.WitnessLogBytes / 16, 1 << 20));
        return options with
        {
            MaxQueuedPeerBytes = Queue,
            Storage = storage with { MaxQueuedBytes = Queue, RecentBytes = Recent, SegmentBytes = segment, FirstSegmentBytes = Math.Min(storage.FirstSegmentBytes, segment) },
            Transactions = transactions with
            {
                MaxTimelineLines = Math.Min(transactions.MaxTimelineLines, TimelineLines),
                MaxQueuedBytes = Math.Min(transactions.MaxQueuedBytes, Queue),
            },
            Replica = options.Replica with { SnapshotEvery = null, Zab = options.Replica.Zab with { RecentBytes = Recent } },
        };
    }

    /// <summary>
    /// Bytes of the heap that the trees may not use, because requests and replies, sessions, and the garbage collector
    /// need them. Ephemeral data may use half of this reserve.
    /// </summary>
    /// <param name="heap">Bytes to which the heap can grow.</param>
    internal static long GetHeapReserve(long heap) => Math.Min(Math.Clamp(heap / 7, 64L << 20, 2L << 30), heap / 3);

    /// <summary>Bytes that must stay free on a machine where several processes share the memory.</summary>
    /// <param name="live">Bytes that this process uses.</param>
    internal static long GetMachineReserve(long live) => Math.Min(live / 8, 1L << 30);

    /// <summary>Bytes of a disk that the trees may not take.</summary>
    /// <param name="disk">The bytes of the trees' files plus the free bytes.</param>
    internal long GetDiskReserve(long disk) => Math.Min((IsWitness ? 1 : 4) * LogSegment, disk / 4);

    /// <summary>Bytes of a disk that are left for log records which are never refused, such as those of deletes and sessions.</summary>
    /// <param name="disk">The bytes of the trees' files plus the free bytes.</param>
    internal static long GetLogReserve(long disk) => Math.Min(16L << 20, disk / 8);

    /// <summary>With this number of free bytes or more on the disk, the trees cannot reach a limit soon.</summary>
    /// <param name="treeBytes">The size of all trees.</param>
    internal long GetAmpleDisk(long treeBytes) => (treeBytes + (4 * LogSegment)) * (DiskCopies + 1);

    private static long ReduceDefault(long value, long usual, long max) => value == usual ? Math.Min(value, max) : value;

    private long GetDefaultClientMemory(long treeBytes) => Math.Clamp(
        (Heap - treeBytes) / 4,
        Math.Max(MinClientMemory, Math.Min(Heap / 16, MaxDefaultClientMemory)),
        Math.Max(MinClientMemory, Math.Min(Heap / 4, MaxDefaultClientMemory)));
}
