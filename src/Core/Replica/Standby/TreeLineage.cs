using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// Owns the epochs and the <see cref="Core.Standby.Lineage"/> of one tree. It chooses a leader's epoch, and states when
/// a leader needs a later one. On the leader it stores what would otherwise be forgotten: a restore, the promotions of
/// a pair that ends, and the <see cref="OriginNote"/>.
/// </summary>
/// <param name="state">The replicated state.</param>
/// <param name="peer">The replica's part in ZAB.</param>
/// <param name="isRoot">Whether this is the root tree.</param>
/// <param name="readPair">Returns the present demands of the pair.</param>
/// <param name="propose">Proposes a transaction on the leader.</param>
internal sealed class TreeLineage(
    ReplicaState state, ZabPeer peer, bool isRoot, Func<PairEpochs> readPair, Action<ReadOnlyMemory<byte>> propose)
{
    private Lineage _stored;
    private Lineage _root;
    private Zxid _proposed;
    private Epoch _floor;
    private Epoch _afterLoss;
    private (Zxid Last, long Time)? _loss;
    private Epoch _aboveRemote;
    private EpochDemand? _demanded;
    private bool _mustCheckOrigin;

    /// <summary>The lineage. That of the root tree applies to all trees; another tree may have lost more.</summary>
    public Lineage Lineage { get; private set; }

    /// <summary>The wall-clock time at which the root tree has stored its lineage, or null.</summary>
    public long? StoredAt { get; private set; }

    /// <summary>On a leader: the <see cref="EpochFloor"/>.</summary>
    public Epoch Floor => _floor;

    /// <summary>Why this leader needs a later epoch; null if it does not, or if this server does not lead.</summary>
    public EpochDemand? Unmet => !IsLeader ? null
        : _demanded ?? (FindLowest(readPair()) is var own && own.Lowest > peer.CurrentEpoch ? own : null);

    /// <summary>
    /// Whether this leader must store the lineage before it serves. It is the first transaction after the loss, so a
    /// client that has seen lost writes cannot be accepted before its server knows of them.
    /// </summary>
    public bool MustStore => IsLeader && (readPair() is { Record: not null } pair
        ? pair is { Mode: StandbyMode.Active, IsRecorded: true } && (IsRestoredInPair || SkipsLostEpochs)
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

    /// <summary>A restore skips many epochs. So every leader recognizes it, until one has stored the lineage.</summary>
    private bool IsRestored => state.LastApplied.Epoch < peer.CurrentEpoch
        && (RestoreEpoch.IsShownBy(peer.CurrentEpoch, state, isRoot) || IsRestoredInPair || SkipsLostEpochs);

    /// <summary>A new tree is empty too, but begins in the lineage's first epoch.</summary>
    private bool HasNewGap => state.LastApplied == Zxid.Zero
        ? IsRestored && peer.CurrentEpoch.Value - Lineage.FirstEpoch.Value >= Lineage.EpochsOfRestore
        : IsRestored || state.LastApplied.Epoch < Lineage.CompleteFrom;

    private bool IsLeader => peer.Role == ReplicaRole.Leading && peer.Phase == ZabPhase.Broadcast;

    /// <summary>Chooses the epoch of a prospective leader.</summary>
    /// <param name="next">The lowest epoch that ZAB permits.</param>
    /// <param name="time">The wall-clock time.</param>
    public Epoch Choose(Epoch next, long time)
    {
        var pair = readPair();
        _floor = EpochFloor.Read(state.Tree);
        next = Epoch.Max(Epoch.Max(next, _afterLoss), FindLowest(pair).Lowest);
        if (pair.Record is not { } record)
        {
            // A copy from before the root tree's restore may replace a history that has continued from there.
            var isOlder = !isRoot && peer.LastLogged != Zxid.Zero && peer.CurrentEpoch < _root.FirstEpoch;
            var later = _root.FirstEpoch.Value + Lineage.EpochsOfTime(time - (StoredAt ?? time));
            return isOlder ? Epoch.Max(next, new Epoch((int)Math.Min(later, EpochFloor.Max))) : next;
        }

        if (pair.Promotion is { } promoted)
        {
            return Epoch.Max(next, record.PromotionEpoch(promoted));
        }

        var first = pair.Mode == StandbyMode.Following
            ? record.FollowingEpoch(pair.Generation)
            : record.ActiveEpoch(record.Generation);
        next = Epoch.Max(Epoch.Max(next, first), _aboveRemote);

        // A failed promotion may have used epochs that are reserved for promotions. Skip the rest of them.
        return record.PromotedGenerationOf(next) is { } reserved ? record.ActiveEpoch(reserved) : next;
    }

    /// <summary>See <see cref="IZabApplication.MayLeadAfterLoss"/>.</summary>
    public bool MayLeadAfterLoss(long time)
    {
        var lost = peer.OwnOrder?.Lost ?? Epoch.None;
        var isNew = peer.LastLogged == Zxid.Zero && lost == Epoch.None;

        // Without a trace of the lost history, only the root tree shows where that has begun.
        lost = peer.LastLogged == Zxid.Zero && lost == Epoch.None.Next() ? Epoch.Max(lost, _root.FirstEpoch) : lost;
        var isExempt = state.Standby is null && (readPair().Record is not null || isNew);

        // The lowest epoch grows with the time, so all elections for one loss use the time of the first.
        var (last, found) = (_loss = _loss?.Last == peer.LastLogged ? _loss : (peer.LastLogged, time)).Value;
        var lowest = isExempt
            ? Epoch.None
            : RestoreEpoch.Find(state, isRoot, last.Epoch, peer.AcceptedEpoch, found, lost);
        if (peer.AcceptedEpoch >= lowest)
        {
            return true;
        }

        _afterLoss = lowest;
        return false;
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
        _floor = peer.Role == ReplicaRole.Leading ? EpochFloor.Read(state.Tree) : _floor;
        if (state.LastApplied.Counter == 1)
        {
            // Outside a pair, the lineage changes only with the first transaction of an epoch.
            Refresh();
        }
    }

    /// <summary>Notes that a learner may need the <see cref="OriginNote"/>.</summary>
    public void OnLearnerJoined() => _mustCheckOrigin = peer.HistoryId.IsOriginal;

    /// <summary>On a leader that may propose: proposes the origin note, or a loss outside a pair, if needed.</summary>
    public void Continue(bool isServing, long time)
    {
        if (IsStoring)
        {
            return;
        }

        if (MustStore)
        {
            _ = readPair() is { Record: null, IsRecorded: true } && TryStore(time);
        }
        else if (_mustCheckOrigin && isServing)
        {
            _mustCheckOrigin = false;
            if (OriginNote.FindMissing(state, peer) is { } origin)
            {
                var tree = state.Tree;
                _proposed = peer.NextZxid;
                propose(LineageNode.Write(tree, LineageNode.Read(tree), LineageNode.ReadGaps(tree), time, origin));
            }
        }
    }

    /// <summary>Reads the stored lineage again.</summary>
    public void Refresh()
    {
        _stored = LineageNode.Read(state.Tree);
        StoredAt = isRoot ? LineageNode.ReadTime(state.Tree) : StoredAt;
        Lineage = isRoot ? _stored.With(state.Standby) : _root.WithLossOfTree(_stored.CompleteFrom);
    }

    /// <summary>In another tree: sets the lineage of the root tree.</summary>
    public void SetRoot(Lineage root, long? storedAt) =>
        (_root, StoredAt, Lineage) = (root, storedAt, root.WithLossOfTree(_stored.CompleteFrom));

    /// <summary>Forgets the proposal and the demand of the last leadership.</summary>
    public void EndLeadership() => (_proposed, _demanded) = (Zxid.Zero, null);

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
        var known = LineageNode.ReadGaps(state.Tree);
        var gaps = known.Union(state.Standby?.Gaps ?? []).ToList();
        var lineage = isRoot ? Lineage.WithLossBefore(lostBefore) : _stored;
        if (detachment is { } gap)
        {
            gaps.AddRange(lineage.Copy != _stored.Copy ? [gap] : []);
        }
        else if (HasNewGap && state.LastApplied.Epoch < peer.CurrentEpoch)
        {
            gaps.Add(new HistoryGap(state.LastApplied, peer.CurrentEpoch));
            lineage = IsRestored ? lineage.WithLossBefore(peer.CurrentEpoch) : lineage;
        }

        if (lineage == _stored && gaps.Count == known.Count)
        {
            return true;
        }

        _proposed = peer.NextZxid;
        propose(LineageNode.Write(state.Tree, lineage, gaps, time));
        return false;
    }

    /// <summary>In a pair, <see cref="PairFloor"/> decides when the floor applies.</summary>
    private EpochDemand FindLowest(PairEpochs pair) =>
        pair.Mode is not (StandbyMode.None or StandbyMode.Active) ? default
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
