using System.Buffers;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>The nodes of one lock, as the recipes of GrainKeeper, Curator and kazoo arrange and name them.</summary>
/// <param name="Top">The node that names the lock.</param>
/// <param name="Queue">The parent of its entries; of a semaphore, that of the waiters. −1 if it is missing.</param>
/// <param name="Leases">The parent of a semaphore's holders; otherwise −1.</param>
internal readonly record struct LockLayout(int Top, int Queue, int Leases = NodeStore.None)
{
    private static readonly SearchValues<byte> Hexadecimal = SearchValues.Create("0123456789abcdef"u8);

    private static ReadOnlySpan<byte> KazooQueue => "-__lock__"u8;

    /// <summary>Returns the layout of the lock that has entries directly below a node.</summary>
    public static LockLayout Of(NodeStore store, int parent)
    {
        if (parent == 0)
        {
            return new(parent, parent);
        }

        var above = store[parent].Parent;
        var path = store.PathOf(parent);
        var name = store.NameOf(parent);

        // DistributedSemaphore, and Curator's InterProcessSemaphoreV2.
        if ((name.SequenceEqual("leases"u8) || name.SequenceEqual("queue"u8) || name.SequenceEqual("locks"u8))
            && Child(above, "leases"u8) is >= 0 and var leases && store.FirstChildOf(leases) is >= 0 and var first
            && ModeOf(store.NameOf(first)) == LockEntryMode.Permit)
        {
            return new(above, Math.Max(Child(above, "queue"u8), Child(above, "locks"u8)), leases);
        }

        // The semaphores of GrainKeeperLockProvider.
        if (above > 0 && store.NameOf(above) is var kind
            && (kind.SequenceEqual("permits"u8) || kind.SequenceEqual("waiting"u8))
            && Child(Child(store[above].Parent, "permits"u8), name) is >= 0 and var permits
            && Child(store[above].Parent, "waiting"u8) is var waiting
            && (waiting >= 0 || store.NameOf(store[above].Parent).SequenceEqual("distributed-locks"u8)))
        {
            return new(permits, Child(waiting, name), permits);
        }

        // kazoo's Semaphore.
        var pool = path.EndsWith(KazooQueue) ? store.Find(path[..^KazooQueue.Length]) : parent;
        return pool > 0 && Find(store.PathOf(pool), KazooQueue, default) is >= 0 and var queue
            ? new(pool, queue, pool)
            : new(parent, parent);

        int Child(int node, ReadOnlySpan<byte> child) =>
            node < 0 ? node : Find(node == 0 ? default : store.PathOf(node), "/"u8, child);

        int Find(ReadOnlySpan<byte> start, ReadOnlySpan<byte> middle, ReadOnlySpan<byte> end)
        {
            var length = start.Length + middle.Length + end.Length;
            var joined = length <= 512 ? stackalloc byte[length] : new byte[length];
            start.CopyTo(joined);
            middle.CopyTo(joined[start.Length..]);
            end.CopyTo(joined[^end.Length..]);
            return store.Find(joined);
        }
    }

    /// <summary>Whether a name is that of a holder of kazoo's semaphore, which has no sequence number.</summary>
    public static bool IsKazooLease(ReadOnlySpan<byte> name) =>
        name.Length == 32 && !name.ContainsAnyExcept(Hexadecimal);

    /// <summary>Whether a name is that of a commit barrier, which keeps the place of a holder.</summary>
    public static bool IsBarrier(ReadOnlySpan<byte> name) => LockQueue.IsBarrierName(name);

    /// <summary>Returns what an entry requests; null if no known recipe uses such a name.</summary>
    public static LockEntryMode? ModeOf(ReadOnlySpan<byte> name) =>
        LockQueue.TrySplit(name, out var prefix, out _) ? ModeOfPrefix(prefix) : null;

    private static LockEntryMode? ModeOfPrefix(ReadOnlySpan<byte> prefix) =>
        prefix.EndsWith("-leader-lock-"u8) || prefix.EndsWith("-latch-"u8) ? LockEntryMode.Leader
        : prefix.EndsWith("-lock-"u8) || prefix.SequenceEqual("lock-"u8) || prefix.EndsWith("__lock__"u8)
            ? LockEntryMode.Exclusive
        : prefix.EndsWith("__WRIT__"u8) ? LockEntryMode.Write
        : prefix.EndsWith("__READ__"u8) || prefix.EndsWith("__rlock__"u8) ? LockEntryMode.Read
        : prefix.EndsWith("-lease-"u8) ? LockEntryMode.Permit
        : null;
}
