using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Owns the epochs and the <see cref="Common.Standby.Lineage"/> of one tree. It chooses a leader's epoch, and states
/// when a leader needs a later one. On the leader it stores what would otherwise be forgotten: a restore, and the
/// promotions of a pair that ends.
/// </summary>
/// <remarks>
/// After a restore, the active ensemble of a pair stores the lineage only after its permission, because a write would
/// hide that the standby is newer. If a pair ends before a replaced ensemble has returned, the leader skips that
/// ensemble's next two generations, and counts them as lost, so undecided transactions stay in doubt.
/// </remarks>
/// <param name="state">The replicated state.</param>
/// <param name="peer">The replica's part in ZAB.</param>
/// <param name="isRoot">Whether this is the root tree.</param>
/// <param name="readPair">Returns the present demands of the pair.</param>
/// <param name="propose">Proposes a transaction on the leader.</param>
internal sealed class TreeLineage(
    ReplicaState state, ZabPeer peer, bool isRoot, Func<PairEpochs> readPair, Action<ReadOnlyMemory<byte>> propose)
{
    /// <summary>Version 0.4.0 stores no <see cref="LossRecord"/>, but skips at least these epochs.</summary>
    private const int EpochsOfOldRestore = 1 << 21;

    private Lineage _stored;
    private IReadOnlyList<HistoryGap> _gaps = [];
    private RootStandbyState _root = new(null, 0, 0);
    private Zxid _proposed;
    private Epoch _floor;
    private (Zxid Last, Epoch Next)? _ofClock;
    private Epoch _aboveRemote;
    private EpochDemand? _demanded;
    private bool _isRestoring;
    private bool _mustAdmitClients;

    /// <summary>The lineage. That of the root tree applies to all trees; another tree may have lost more.</summary>
    public Lineage Lineage { get; private set; }

    /// <inheritdoc cref="ReplicaSummary.SessionsFrom"/>
    public Epoch SessionsFrom { get; private set; }

    /// <inheritdoc cref="ReplicaSummary.IsRestoring"/>
    public bool IsRestoring => _isRestoring || _root.IsRestoring || DueLoss.Stage == LossStage.Restoring;

    /// <summary>The <see cref="EpochFloor"/>. A learner reads it once in each epoch.</summary>
    public Epoch Floor => _floor;

    /// <summary>In the root tree: the floor, if other trees follow it.</summary>
    public Epoch SharedFloor { get; private set; }

    /// <inheritdoc cref="ReplicaStatus.CommonEpoch"/>
    public Epoch CommonEpoch => Epoch.Max(Lineage.CompleteFrom, SharedFloor);

    /// <summary>The summary of ZAB, with what a recovery must know of the state.</summary>
    public ReplicaSummary Summary => peer.Summary with
    {
        LastWrite = peer.LeadershipObstacle is null ? state.LastChange : state.FindLastChange(),
        SessionsFrom = SessionsFrom,
        IsRestoring = IsRestoring,
    };

    /// <summary>Why this leader needs a later epoch; null if it does not, or if this server does not lead.</summary>
    public EpochDemand? Unmet => !IsLeader ? null
        : _demanded ?? (FindLowest(readPair()) is var own && own.Lowest > peer.CurrentEpoch ? own : null);

    /// <summary>
    /// Whether this leader must store the lineage before it serves. It is the first transaction after the loss, so a
    /// client that has seen lost writes cannot be accepted before its server knows of them.
    /// </summary>
    public bool MustStore => IsLeader && (readPair() is { Record: not null } pair
        ? pair is { Mode: StandbyMode.Active, IsRecorded: true } && (IsDeclared || IsRestoredInPair || SkipsLostEpochs)
        : HasNewGap);

    /// <summary>What the applied state shows of its origin.</summary>
    public OriginEvidence Evidence => OriginNote.Read(state);

    /// <summary>Whether a proposal of the lineage is not applied yet.</summary>
    public bool IsStoring => state.LastApplied < _proposed;

    /// <summary>Whether this leader's epoch shows that the tree of an active ensemble was restored.</summary>
    public bool IsRestoredInPair => state.Standby?.ShowsRestore(state.LastApplied.Epoch, peer.CurrentEpoch) == true;

    /// <summary>
    /// Whether this leader of a promoted ensemble has moved into the epochs of a later generation. The replaced
    /// ensemble may have served in the skipped epochs after a promotion of its own, even a failed one.
    /// </summary>
    private bool SkipsLostEpochs => isRoot && state.Standby is { IsActive: true, AwaitsReturn: true } record
        && record.PromotedGenerationOf(peer.CurrentEpoch) is null
        && record.GenerationOf(peer.CurrentEpoch)
            > Math.Max(record.Generation, record.GenerationOf(state.LastApplied.Epoch));

    /// <summary>The declared loss that the applied state does not show yet, if any.</summary>
    private LossRecord DueLoss => peer.History.Loss.IsDueAfter(state.LastApplied) ? peer.History.Loss : default;

    private bool IsDeclared => DueLoss != default && DueLoss.Epoch <= peer.CurrentEpoch;

    /// <summary>Whether only this leader's epoch shows a loss: in a pair, or after an earlier version.</summary>
    private bool IsInferred => state.LastApplied.Epoch < peer.CurrentEpoch && (IsRestoredInPair || SkipsLostEpochs
        || peer.CurrentEpoch.Value - ExpectedEpoch.Value >= EpochsOfOldRestore);

    private Epoch ExpectedEpoch => Epoch.Max(
        Epoch.Max(state.LastApplied.Epoch, StoredEpochFloor.Read(state.Tree)),
        Epoch.Max(Lineage.FirstEpoch, DueLoss.Epoch));

    /// <summary>A new tree has lost nothing, although it begins in a late epoch.</summary>
    private bool HasNewGap => IsDeclared
        || (state.LastApplied != Zxid.Zero && (IsInferred || state.LastApplied.Epoch < Lineage.CompleteFrom));

    private bool IsLeader => peer.Role == ReplicaRole.Leading && peer.Phase == ZabPhase.Broadcast;

    /// <summary>Chooses the epoch of a prospective leader.</summary>
    /// <param name="next">The lowest epoch that ZAB permits.</param>
    public Epoch Choose(Epoch next)
    {
        var pair = readPair();
        _floor = ReadFloor();
        next = Epoch.Max(next, FindLowest(pair).Lowest);
        if (pair.Record is not { } record)
        {
            // The lost history may have had a tree with the name of a new one.
            return peer.LastLogged == Zxid.Zero ? Epoch.Max(next, _root.Floor) : next;
        }

        if (pair.Promotion is { } promoted)
        {
            return Epoch.Max(next, record.PromotionEpoch(promoted));
        }

        var first = pair.Mode == StandbyMode.Following
            ? record.FollowingEpoch(pair.Generation)
            : record.ActiveEpoch(record.Generation);
        next = Epoch.Max(Epoch.Max(next, first), _aboveRemote);
        if (pair.Mode == StandbyMode.Active && peer.LastLogged == Zxid.Zero)
        {
            next = Epoch.Max(next, DeletedTreeFloor.FitToPair(_root.Floor, record, _root.Epoch));
        }

        // A failed promotion may have used epochs that are reserved for promotions. Skip the rest of them.
        return record.PromotedGenerationOf(next) is { } reserved ? record.ActiveEpoch(reserved) : next;
    }

    /// <summary>See <see cref="IZabApplication.FindEpochAfterLoss"/>.</summary>
    public Epoch? FindEpochAfterLoss(bool isStated, long time)
    {
        var (last, order) = (peer.LastLogged, peer.OwnOrder);
        if (state.Standby is null && (readPair().Record is not null || (last == Zxid.Zero && !isStated)))
        {
            return Epoch.None;
        }

        var lowest = (order?.Lost ?? Epoch.None).Next();
        if (order?.Declares is not null || peer.History.Loss.IsDueAfter(last))
        {
            return RestoreEpoch.Find(state, last.Epoch, lowest);
        }

        // The epoch of the clock grows, so all elections for one loss use the time of the first.
        if (_ofClock?.Last != last)
        {
            // The reports of complete servers may be old.
            var others = peer.Survey.Connected.Where(s => s.Condition.NeedsCopy() && s.Clock != 0);
            var obstacle = order is null && state.IsFuzzyAt(last) ? "its copy is unfinished: run 'gk recover'"
                : RestoreEpoch.FindClockProblem(state, [time, .. others.Select(s => s.Clock)]) is { } problem
                ? $"{problem} of 'gk recover'"
                : null;
            if (obstacle is not null)
            {
                (peer.LeadershipObstacle, peer.AwaitsVoters) = (obstacle, true);
                return null;
            }

            _ofClock = (last, Epoch.Max(LossEpoch.Choose(time, last.Epoch), peer.AcceptedEpoch));
        }

        return RestoreEpoch.Find(state, last.Epoch, Epoch.Max(lowest, _ofClock.Value.Next));
    }

    /// <summary>See <see cref="IZabApplication.HasRecordedLoss"/>.</summary>
    public bool HasRecordedLoss(Epoch epoch) => _stored.CompleteFrom >= epoch && HasGapBefore(epoch);

    /// <summary>Carries out an order that changes no files. After a declared rollback, a leader steps down.</summary>
    public void CarryOut(RecoveryStep step, ZabInput.RecoveryOrdered order, Now now, List<Effect> effects)
    {
        if (step == RecoveryStep.Elect)
        {
            peer.Step(order, now, effects);
        }
        else if (step == RecoveryStep.AdmitClients)
        {
            _mustAdmitClients = IsLeader;
        }
        else if (step == RecoveryStep.DeclareRollback && peer.Phase == ZabPhase.Broadcast
            && RestoreEpoch.Find(state, peer.AcceptedEpoch, order.Lost.Next()) is { Value: > 0 } next)
        {
            peer.History.StoreLoss(new(peer.HistoryId, next, LossStage.RolledBack), effects);
        }
    }

    /// <summary>Ends this leadership for the pair. The demand also applies to this server's later ones.</summary>
    public void Demand(EpochDemand demand)
    {
        _aboveRemote = Epoch.Max(_aboveRemote, demand.Lowest);
        _demanded ??= demand;
    }

    /// <summary>Returns why this leader must step down now, or null. A change of the pair is finished first.</summary>
    public string? FindStepDownReason() =>
        Unmet is { } unmet && (_demanded is not null || !readPair().IsChanging) ? unmet.Reason : null;

    /// <summary>Handles an applied transaction.</summary>
    public void OnApplied()
    {
        _floor = peer.Role == ReplicaRole.Leading ? ReadFloor() : _floor;
        if (state.LastApplied.Counter == 1 || (_isRestoring && LineageNode.HasJustChanged(state.Tree)))
        {
            // Outside a pair, the lineage changes only with the first transaction of an epoch.
            Refresh();
        }
    }

    /// <summary>On a leader that may propose: proposes a loss outside a pair, or the end of a restore.</summary>
    public void Continue(long time)
    {
        if (IsStoring)
        {
            return;
        }

        if (MustStore)
        {
            _ = readPair() is { Record: null, IsRecorded: true } && TryStore(time);
        }
        else if (_mustAdmitClients && _isRestoring)
        {
            _proposed = peer.NextZxid;
            propose(LineageNode.Write(state.Tree, _stored, _gaps, time, isRestoring: false));
        }
    }

    /// <summary>Reads the stored lineage again.</summary>
    public void Refresh()
    {
        _stored = LineageNode.Read(state.Tree);
        (_gaps, _floor) = (LineageNode.ReadGaps(state.Tree), ReadFloor());
        (SessionsFrom, _isRestoring) = (LineageNode.ReadSessionsFrom(state.Tree), LineageNode.IsRestoring(state.Tree));
        Lineage = isRoot ? _stored.With(state.Standby) : _root.Lineage.WithLossBefore(_stored.CompleteFrom);
    }

    /// <summary>In another tree: sets the state of the root tree.</summary>
    public void SetRoot(RootStandbyState root) =>
        (_root, Lineage) = (root, root.Lineage.WithLossBefore(_stored.CompleteFrom));

    /// <summary>Forgets the proposal and the demand of the last leadership.</summary>
    public void EndLeadership() => (_proposed, _demanded, _mustAdmitClients) = (Zxid.Zero, null, false);

    /// <summary>Forgets the epochs of the last pair's other ensemble.</summary>
    public void ForgetPair() => _aboveRemote = Epoch.None;

    /// <summary>On the leader: proposes the lineage, unless the tree has all of it.</summary>
    /// <param name="time">The wall-clock time.</param>
    /// <param name="detachment">The gap that the detachment of this ensemble has left, if any.</param>
    /// <param name="lostBefore">The end of epochs that the other ensemble may have used unnoticed.</param>
    /// <returns>Whether the tree has it.</returns>
    public bool TryStore(long time, HistoryGap? detachment = null, Epoch lostBefore = default)
    {
        if (IsStoring)
        {
            return false;
        }

        Refresh();
        var (known, loss) = (_gaps, IsDeclared ? DueLoss : default);
        var gaps = known.Union(state.Standby?.Gaps ?? []).ToList();
        var lineage = isRoot ? Lineage.WithLossBefore(lostBefore) : _stored;
        if (detachment is { } gap)
        {
            gaps.AddRange(lineage.Copy != _stored.Copy ? [gap] : []);
        }
        else if (HasNewGap && state.LastApplied.Epoch < peer.CurrentEpoch)
        {
            gaps.Add(new HistoryGap(state.LastApplied, peer.CurrentEpoch));
            lineage = lineage.WithLossBefore(IsInferred ? peer.CurrentEpoch : loss.Epoch);

            // Failed elections may have followed the epoch that identifies the loss.
            gaps.AddRange(IsDeclared && loss.Epoch < peer.CurrentEpoch ? [new(state.LastApplied, loss.Epoch)] : []);
        }

        if (lineage == _stored && gaps.Count == known.Count)
        {
            return true;
        }

        _proposed = peer.NextZxid;
        propose(LineageNode.Write(
            state.Tree,
            lineage,
            gaps,
            time,
            sessionsFrom: loss.Stage == LossStage.RolledBack ? loss.Epoch : null,
            isRestoring: loss.Stage == LossStage.Restoring ? true : null));
        return false;
    }

    private bool HasGapBefore(Epoch epoch) => _gaps.Any(gap => gap.Next == epoch);

    private Epoch ReadFloor()
    {
        var floor = StoredEpochFloor.Read(state.Tree);
        SharedFloor = isRoot && floor != default && !StoredEpochFloor.IsLocal(state.Tree) ? floor : default;
        return floor;
    }

    /// <summary>In a pair, <see cref="PairFloor"/> decides when the floor applies.</summary>
    private EpochDemand FindLowest(PairEpochs pair) =>
        pair.Mode is not (StandbyMode.None or StandbyMode.Active) ? default
        : DueLoss.Epoch > Epoch.Max(peer.CurrentEpoch, Lineage.FirstEpoch)
            ? new(DueLoss.Epoch, "a loss was declared: a new epoch is needed")
        : pair.Record is null && state.Standby is null && _floor > Lineage.FirstEpoch
            ? new(_floor, $"{EpochFloor.Path} requires a later epoch after a restore")
            : new(Lineage.FirstEpoch, "this ensemble was promoted, detached or restored: a new epoch is needed");
}

/// <summary>A leader's need for a later epoch.</summary>
/// <param name="Lowest">The lowest epoch that is enough.</param>
/// <param name="Reason">The reason, for the server's log.</param>
internal readonly record struct EpochDemand(Epoch Lowest, string Reason);

/// <summary>What a pair determines about the epochs of a tree.</summary>
/// <param name="Record">The record of the pair; null without a pair.</param>
/// <param name="Mode">The mode of the replica.</param>
/// <param name="Generation">The highest generation that the replica knows.</param>
/// <param name="Promotion">The generation that the promotion in progress would begin, or null.</param>
/// <param name="IsRecorded">Whether the tree has the present record, or certainly belongs to no pair.</param>
/// <param name="IsChanging">Whether this leader is changing the record.</param>
internal readonly record struct PairEpochs(
    StandbyRecord? Record, StandbyMode Mode, int Generation, int? Promotion, bool IsRecorded, bool IsChanging);
