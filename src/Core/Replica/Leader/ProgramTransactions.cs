using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Recognizes the sessions of programs that coordinate a transaction over their own database connections. Such a
/// program may commit while its session owns the node <c>/grainkeeper/transactions/ID/owner</c>, below any chroot.
/// </summary>
internal static class ProgramTransactions
{
    /// <summary>
    /// Whether a session has an open transaction from before a promotion, detachment or restore. It may have expired in
    /// the lost history, and a recovery worker may then have rolled back some databases. So it must not be resumed.
    /// </summary>
    public static bool MayBeRolledBack(ReplicaState state, long session)
    {
        var gaps = LineageNode.ReadGaps(state.Tree).Concat(state.Standby?.Gaps ?? []);
        if (gaps.Max(g => (long?)g.Last.Value) is not { } last)
        {
            return false;
        }

        foreach (var node in state.Tree.EphemeralsOf(session))
        {
            if (node.Name.SequenceEqual("owner"u8) && node.Stat.Czxid <= last
                && !node.Parent.IsRoot && node.Parent.Parent.Path.EndsWith(NodeStore.RecordsPath))
            {
                return true;
            }
        }

        return false;
    }
}
