using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>Derives a tree's epochs and its own record from the <see cref="StandbyRecord"/> of a pair of ensembles.</summary>
internal static class StandbyRecordRules
{
    /// <summary>Chooses the epoch of a prospective leader, within the range that the record assigns to its ensemble.</summary>
    /// <param name="record">The record of the pair.</param>
    /// <param name="next">The lowest epoch that ZAB permits.</param>
    /// <param name="promotion">The generation that the promotion in progress would begin; null without a promotion.</param>
    /// <param name="mode">The mode of the replica.</param>
    /// <param name="generation">The highest generation that the replica knows.</param>
    /// <param name="remoteEpoch">The highest epoch that the other ensemble is known to have used.</param>
    public static Epoch ChooseEpoch(StandbyRecord record, Epoch next, int? promotion, StandbyMode mode, int generation, Epoch remoteEpoch)
    {
        if (promotion is { } promoted)
        {
            return Epoch.Max(next, record.PromotionEpoch(promoted));
        }

        next = Epoch.Max(next, mode == StandbyMode.Following ? record.FollowingEpoch(generation) : record.ActiveEpoch(record.Generation));
        next = remoteEpoch >= next ? remoteEpoch.Next() : next;

        // A failed promotion may have used epochs of the range that is reserved for promotions. If the next epoch is in that range, skip past the range.
        return record.PromotedGenerationOf(next) is { } reserved ? record.ActiveEpoch(reserved) : next;
    }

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
