using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Keeps a tree that may be newer than others from serving without the operator's consent. Its leader checks that when
/// it writes the record of a promotion or detachment into the tree. No leader copies after that record, so the result
/// stays valid. Each server that has the newer data also has a <see cref="FullCopyMark"/>, so any leader can decide.
/// </summary>
/// <remarks>
/// In a promotion, the leader of the root tree abandons it if it has a mark. Other leaders with a mark or another
/// history do not serve until a consent. In a detachment, such leaders refuse; the others write a detached record,
/// which ends copying. The root tree stays detached until all have answered, and a tree without a leader is accepted
/// only if all servers answer.
/// </remarks>
internal sealed class TreeCheck(PairContext pair, ReplicaState state, ZabPeer peer)
{
    /// <summary>Whether the ensemble was promoted without consent, and this tree lacks that record.</summary>
    public bool IsDue => pair.Mode == StandbyMode.Active && pair.Record is { ChecksTrees: true } record
        && record.LastPromotion > pair.OwnGeneration;

    /// <summary>Whether this tree has the record of its ensemble's detachment.</summary>
    public bool IsSealed => pair.OwnGeneration > 0 && state.Standby!.IsDetached;

    /// <summary>
    /// See <see cref="StandbyStatus.IsUnchecked"/>. A learner that has missed a switch or a promotion still counts as
    /// active, and only its leader's epoch shows the later generation.
    /// </summary>
    public bool MayReceiveCopy => pair.Role != PairRole.Active ? !IsSealed
        : IsDue || pair.Record!.GenerationOf(peer.AcceptedEpoch) > pair.Record.Generation;

    /// <summary>Why this tree waits for the operator after a promotion; null if it does not.</summary>
    public string? Obstacle => IsDue ? FindMixture() : null;

    /// <summary>Returns what the tree's own data shows, or an empty text.</summary>
    public string DescribeData() => MixedHistories.DescribeFuzzy(pair.Tree, state, peer.LastLogged)
        ?? MixedHistories.Describe(pair.Tree, state.Standby, pair.Record!);

    /// <summary>Returns why this replica needs the consent, or null.</summary>
    public string? FindMixture()
    {
        if (pair.OwnGeneration == 0)
        {
            // A tree that has copied nothing is not newer than any other.
            return null;
        }

        if (DescribeData() is [_, ..] shown)
        {
            return shown;
        }

        return pair.Root is { HasCopyMark: true } ? MixedHistories.NewerTree
            : IsDue ? MixedHistories.DescribePromoted(pair.Tree, state.Standby!, pair.Record!)
            : null;
    }
}
