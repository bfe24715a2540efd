using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Recognizes the sessions of programs that coordinate a transaction over their own database connections. Such a
/// program may commit while its session owns the node <c>/grainkeeper/transactions/ID/owner</c>, below any chroot.
/// </summary>
internal static class ProgramTransactions
{
    private static ReadOnlySpan<byte> Records => "/grainkeeper/transactions"u8;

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
                && !node.Parent.IsRoot && node.Parent.Parent.Path.EndsWith(Records))
            {
                return true;
            }
        }

        return false;
    }
}
