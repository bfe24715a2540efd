using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// Knows the <see cref="Core.Standby.Lineage"/> of one tree. On the leader, it stores what would otherwise be
/// forgotten: the
/// promotions of a pair that ends, and a restore.
/// </summary>
internal sealed class LineageKeeper(ReplicaState state, ZabPeer peer, bool isRoot)
{
    private Lineage _stored;
    private Lineage _root;
    private Zxid _proposed;

    /// <summary>The lineage. That of the root tree applies to all trees; another tree may have lost more.</summary>
    public Lineage Lineage { get; private set; }

    /// <summary>
    /// Whether a leader without a pair must store the lineage before it serves. It is the first transaction after the
    /// loss, so a client that has seen lost writes cannot be accepted before its server knows of them.
    /// </summary>
    public bool HasNewGap => state.LastApplied != Zxid.Zero
        && (IsRestored || state.LastApplied.Epoch < Lineage.CompleteFrom);

    /// <summary>Whether a proposal of the lineage is not applied yet.</summary>
    public bool IsStoring => state.LastApplied < _proposed;

    /// <summary>Whether this leader's epoch shows that the tree of an active ensemble was restored.</summary>
    public bool IsRestoredInPair => state.Standby?.ShowsRestore(state.LastApplied.Epoch, peer.CurrentEpoch) == true;

    /// <summary>
    /// Whether this leader of a promoted ensemble has moved into the epochs of a later generation. The replaced
    /// ensemble may have served in the skipped epochs after a promotion of its own, even a failed one.
    /// </summary>
    public bool SkipsLostEpochs => isRoot && state.Standby is { IsActive: true, AwaitsReturn: true } record
        && record.PromotedGenerationOf(peer.CurrentEpoch) is null
        && record.GenerationOf(peer.CurrentEpoch)
            > Math.Max(record.Generation, record.GenerationOf(state.LastApplied.Epoch));

    /// <summary>A restore skips many epochs. So every leader recognizes it, until one has stored the lineage.</summary>
    private bool IsRestored =>
        peer.CurrentEpoch >= Lineage.EpochAfterRestore(state.LastApplied.Epoch) || IsRestoredInPair || SkipsLostEpochs;

    /// <summary>Whether a learner has joined an original history since the last <see cref="NoteOrigin"/>.</summary>
    public bool MustCheckOrigin { get; set; }

    /// <summary>On the serving leader: proposes the <see cref="OriginNote"/>, if a learner needs it.</summary>
    public void NoteOrigin(Action<ReadOnlyMemory<byte>> propose, long time)
    {
        MustCheckOrigin = IsStoring;
        if (!IsStoring && OriginNote.FindMissing(state, peer) is { } origin)
        {
            var tree = state.Tree;
            _proposed = peer.NextZxid;
            propose(LineageNode.Write(tree, LineageNode.Read(tree), LineageNode.ReadGaps(tree), time, origin));
        }
    }

    /// <summary>Reads the stored lineage again.</summary>
    public void Refresh()
    {
        _stored = LineageNode.Read(state.Tree);
        Lineage = isRoot ? _stored.With(state.Standby) : _root.WithLossOfTree(_stored.CompleteFrom);
    }

    /// <summary>In another tree: sets the lineage of the root tree.</summary>
    public void SetRoot(Lineage root) => (_root, Lineage) = (root, root.WithLossOfTree(_stored.CompleteFrom));

    /// <summary>Forgets the proposal of the last leadership.</summary>
    public void EndLeadership() => _proposed = Zxid.Zero;

    /// <summary>On the leader: proposes the lineage, unless the tree has all of it.</summary>
    /// <param name="propose">Proposes a transaction.</param>
    /// <param name="time">The wall-clock time.</param>
    /// <param name="detachment">The gap that the detachment of this ensemble has left, if any.</param>
    /// <returns>Whether the tree has it.</returns>
    public bool TryStore(Action<ReadOnlyMemory<byte>> propose, long time, HistoryGap? detachment = null)
    {
        if (IsStoring)
        {
            return false;
        }

        Refresh();
        var known = LineageNode.ReadGaps(state.Tree);
        var gaps = known.Union(state.Standby?.Gaps ?? []).ToList();
        var lineage = isRoot ? Lineage : _stored;
        if (detachment is { } gap)
        {
            gaps.AddRange(lineage.Copy != _stored.Copy ? [gap] : []);
        }
        else if (HasNewGap)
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
}
