using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// Decides which requests may use the reserves of quotas and of the capacity. Clients do not mark these
/// requests, so this class recognizes them by the paths of their recipes.
/// </summary>
internal static class ReservePolicy
{
    /// <summary>Returns how much of a quota's reserve a change may use. Only GrainKeeper's client gets any.</summary>
    public static ReserveUse UseOf(in WriteRequest request, ReadOnlySpan<byte> path, CreateMode mode) =>
        Coordinates(request, path, mode) ? ReserveUse.Always
        : !request.CachesReply ? ReserveUse.Never
        : IsOfGrains(path) ? ReserveUse.Half : ReserveUse.WithoutGrowth;

    /// <summary>
    /// Whether GrainKeeper's client needs a node only for a short time, in order to process data or to delete it. Such
    /// a node may use the reserves of quotas and of the capacity. Requests of ZooKeeper's clients never qualify.
    /// </summary>
    public static bool Coordinates(in WriteRequest request, ReadOnlySpan<byte> path, CreateMode mode)
    {
        if (request is { CachesReply: false, IsConditional: false, SessionId: not 0 })
        {
            return Placeholder.IsMode(mode);
        }

        var slash = path.LastIndexOf((byte)'/');
        var name = path[(slash + 1)..];
        return mode switch
        {
            Placeholder.Mode or Placeholder.AncestorMode => true,
            CreateMode.EphemeralSequential => name.StartsWith("_c_"u8),

            // The owner of a transaction's record.
            CreateMode.Ephemeral when path.IndexOf("/grainkeeper/transactions/"u8) >= 0 => true,

            // An instance in the default directory of services. It must be able to replace another one.
            CreateMode.Ephemeral => path[..Math.Max(path[..slash].LastIndexOf((byte)'/'), 0)].EndsWith("/services"u8),

            // A silo must be able to join, and to declare a failed one dead.
            CreateMode.Persistent when path.IndexOf("/orleans/clusters/"u8) >= 0
                && (path[..slash].EndsWith("/silos"u8) || path[..slash].EndsWith("/alive"u8)) => true,

            // The barriers and records of transactions, and an item that a cancelled consumer puts back.
            CreateMode.Persistent => LockQueue.IsBarrierName(name) || path.EndsWith("/grainkeeper"u8)
                || path.IndexOf("/grainkeeper/transactions"u8) >= 0
                || (path[..slash].EndsWith("/items"u8) && LockQueue.TrySplit(name, out var prefix, out _)
                    && prefix.SequenceEqual("item-"u8)),
            _ => false,
        };
    }

    /// <summary>
    /// Whether the only consumer of a queue with items needs this node. No quota refuses these four nodes of a queue,
    /// so it can also be drained if other locks have used up the reserve, or if the quota was lowered.
    /// </summary>
    public static bool DrainsQueue(
        ReadOnlySpan<byte> path, NodeKind kind, in OutstandingNode parent, OutstandingChanges changes)
    {
        var list = kind == NodeKind.Ephemeral && parent.Children == 0 ? path[..path.LastIndexOf((byte)'/')] : path;
        if (kind == NodeKind.Persistent || !IsListOfConsumers(list))
        {
            return false;
        }

        byte[] items = [.. list[..list.LastIndexOf((byte)'/')], .. "/items"u8];
        return changes.TryGet(items, out var node) && node.Children > 0;
    }

    /// <summary>
    /// Whether a node is below the default root of the Orleans providers. A consumer that calls grains can remove its
    /// item only after they are registered, and have stored their states.
    /// </summary>
    private static bool IsOfGrains(ReadOnlySpan<byte> path) =>
        path.IndexOf("/orleans/clusters/"u8) >= 0 || path.IndexOf("/orleans/services/"u8) >= 0
        || path.EndsWith("/orleans/services"u8);

    private static bool IsListOfConsumers(ReadOnlySpan<byte> path) =>
        path.EndsWith("/takers"u8) || path.EndsWith("/claims"u8);
}
