using GrainKeeper.Common;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>The inputs of the present step. Only <see cref="StandbyCoordinator"/> replaces them.</summary>
/// <param name="Now">The time.</param>
/// <param name="Effects">Receives the effects.</param>
/// <param name="Root">The last state of the root tree's replica. In that replica only the mark is set.</param>
internal readonly record struct PairInputs(Now Now, List<Effect> Effects, RootStandbyState Root);

/// <summary>
/// What all parts of the standby read: the record of the pair, the replica's mode and the time. It has no state of its
/// own, so a response that arrives in a later step sees the values of that step.
/// </summary>
internal sealed class PairContext(
    string tree, ReplicaState state, ZabPeer peer, Func<PairInputs> readInputs, Func<int> readHigherGeneration)
{
    public string Tree { get; } = tree;

    public bool IsRoot { get; } = tree == SystemPaths.RootTree;

    public Now Now => readInputs().Now;

    public List<Effect> Effects => readInputs().Effects;

    public RootStandbyState Root => readInputs().Root;

    public PairRole Role => Record is not { } record ? PairRole.Alone
        : record.IsDetached ? PairRole.Detached
        : Mode == StandbyMode.Following ? PairRole.Standby
        : PairRole.Active;

    /// <summary>Whether the tree belongs to a pair.</summary>
    public bool IsPaired => Record is not null;

    /// <summary>The number of the switch for which the tree is closed, or null.</summary>
    public long? ClosedForSwitch =>
        IsPaired && Mode == StandbyMode.Closed && state.Standby?.Switch is not (0 or null) ? state.Standby.Switch
        : null;

    public StandbyRecord? Record => IsRoot ? state.Standby : Root.Record;

    /// <summary>The highest known generation.</summary>
    public int Generation =>
        Math.Max(Record?.Generation ?? 0, Math.Max(readHigherGeneration(), IsRoot ? 0 : Root.Generation));

    /// <summary>
    /// Whether the leader may propose. It proposes nothing after a reconfiguration until that is committed, as in <see
    /// cref="ProposalFlowControl.CanPropose"/>.
    /// </summary>
    public bool CanPropose => peer.CanPropose && !peer.IsReconfiguring;

    /// <summary>
    /// The generation for the other ensemble, which never forgets it. If a leader then truncated the record, each
    /// ensemble would follow the other forever.
    /// </summary>
    public int ReportedGeneration => MayBeUncommitted ? 0 : Generation;

    public bool MayBeUncommitted =>
        IsRoot ? IsPaired && peer.LastCommitted < state.LastApplied : Root.MayBeUncommitted;

    /// <summary>The generation of this tree's own record; 0 if the tree has no record of this pair.</summary>
    public int OwnGeneration => state.Standby is { } own && own.Pair == Record?.Pair ? own.Generation : 0;

    /// <summary>
    /// Whether this tree has written the current record. That record is the first transaction of a generation, so the
    /// promotions listed in it mark exactly where the histories of the two ensembles diverge.
    /// </summary>
    public bool HasPresentRecord => Record is { } record && OwnGeneration >= record.Generation;

    public bool IsLeader => peer.Role == ReplicaRole.Leading && peer.Phase == ZabPhase.Broadcast;

    public StandbyMode Mode
    {
        get
        {
            var own = state.Standby;
            if (Record is not { } record)
            {
                return StandbyMode.None;
            }

            return Generation > record.Generation || record.IsDetached ? StandbyMode.Following
                : own?.Pair == record.Pair && own.Generation > record.Generation ? StandbyMode.Closed
                : !record.IsActive ? StandbyMode.Following
                : own?.Pair == record.Pair && own.Generation == record.Generation && own.Switch != 0
                    ? StandbyMode.Closed
                : StandbyMode.Active;
        }
    }

    /// <summary>Returns the record for this tree: the root tree's record, with this tree's own promotions.</summary>
    public StandbyRecord RecordOfTree(StandbyRecord record) =>
        IsRoot ? record : StandbyRecordRules.ForTree(record, state.Standby, OwnGeneration, peer.LastProposed);

    /// <summary>Returns the refusal of a request from the other ensemble.</summary>
    public StandbyAnswer Refuse(string reason) =>
        new StandbyAnswer.Refused(ReportedGeneration, peer.Leader == peer.Self ? null : peer.Leader, reason);
}

/// <summary>A request to leave the role at the end of the step, as a leader or as a learner.</summary>
internal sealed class StepDownRequest(TreeLineage lineage)
{
    private string? _reason;
    private bool _wasSuspended;

    public bool IsRequested => _wasSuspended || _reason is not null;

    /// <summary>Whether this server is about to leave its role, also for a later epoch.</summary>
    public bool IsDue => IsRequested || lineage.Unmet is not null;

    public void Request(string reason) => _reason ??= reason;

    /// <summary>Also ends a role that is started by a message which was queued during the suspension.</summary>
    public void RequestAfterSuspension() => _wasSuspended = true;

    public void OnRoleChanged() => _reason = null;

    /// <summary>Returns and clears the reason; null if none exists.</summary>
    public string? Take()
    {
        var reason = _wasSuspended ? "this server was suspended" : _reason;
        (_reason, _wasSuspended) = (null, false);
        return reason;
    }
}
