using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>Derives a tree's own record from the <see cref="StandbyRecord"/> of a pair of ensembles.</summary>
internal static class StandbyRecordRules
{
    /// <summary>Returns the record for a tree other than the root tree: the root tree's record, with the tree's own promotions.</summary>
    /// <param name="root">The root tree's record.</param>
    /// <param name="stored">The record that the tree contains at present; null if it has none.</param>
    /// <param name="ownGeneration">The generation of the tree's last transactions.</param>
    /// <param name="lastProposed">The last zxid that the tree's leader has proposed.</param>
    public static StandbyRecord ForTree(StandbyRecord root, StandbyRecord? stored, int ownGeneration, Zxid lastProposed)
    {
        // The tree's first record of a pair is never marked complete, because all servers must accept the pair's session passwords before any server
        // issues them (see ReplicaState.IssuesPairPasswords).
        var before = stored?.Pair == root.Pair ? stored : null;
        var own = root with { Forks = before?.Forks ?? [], IsComplete = root.IsComplete && before is not null };
        return root.LastPromotion > ownGeneration ? own.Promote(root.LastPromotion, lastProposed) with { Generation = root.Generation } : own;
    }
}
