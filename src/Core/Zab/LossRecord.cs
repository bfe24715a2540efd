using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Zab;

/// <summary>The last recovery or restore that a replica knows. The default value stands for none.</summary>
/// <param name="History">The history that has lost transactions. A restore of its backup has another identity.</param>
/// <param name="Epoch">The first epoch after the loss.</param>
/// <param name="Stage">How far the event has come.</param>
internal readonly record struct LossRecord(HistoryId History, Epoch Epoch, LossStage Stage)
{
    /// <summary>Whether a quorum has continued after the loss, so that the earlier history is abandoned.</summary>
    public bool IsFinal => Stage is LossStage.Recorded or LossStage.Abandoned;

    /// <summary>Whether a leader whose log ends with a zxid must still record the loss.</summary>
    public bool IsDueAfter(Zxid last) =>
        !IsFinal && last.Epoch < Epoch && (Stage != LossStage.Restoring || last == Zxid.Zero);

    /// <summary>Whether a replica with this record has no data from after another replica's loss.</summary>
    public bool Precedes(LossRecord other) => other.IsFinal && History == other.History && History != HistoryId.None
        && (Epoch < other.Epoch || Stage == LossStage.Abandoned);

    internal static LossRecord Read(ref FixedWidthReader reader)
    {
        var (id, epoch, stage) = (reader.Long("history"), reader.Int("epoch"), (LossStage)reader.Byte("stage"));
        return new HistoryId(id).Value == id && epoch >= 0 && Enum.IsDefined(stage)
            ? new(new HistoryId(id), new Epoch(epoch), stage)
            : throw reader.CreateError("loss", $"history 0x{id:x}, epoch {epoch} or stage {stage} is out of range");
    }

    internal void Write(ref FixedWidthWriter writer)
    {
        writer.Long(History.Value);
        writer.Int(Epoch.Value);
        writer.Byte((int)Stage);
    }
}

/// <summary>The stages of a <see cref="LossRecord"/>. The values are stored and sent.</summary>
internal enum LossStage
{
    /// <summary>No loss is known.</summary>
    None = 0,

    /// <summary>The next leader must record the loss in its first transaction.</summary>
    Declared = 1,

    /// <summary>The same, and all sessions end, because clients were served after the loss.</summary>
    RolledBack = 2,

    /// <summary>The same, and no client is served until a backup is restored.</summary>
    Restoring = 3,

    /// <summary>That transaction is committed.</summary>
    Recorded = 4,

    /// <summary>Other servers have recorded the loss. This one's files are older, and a load sets them aside.</summary>
    Abandoned = 5,
}

/// <summary>
/// Exchanges the <see cref="LossRecord"/> with peers. A server stores a declared loss before it enters the epoch, so
/// each later leader knows it. A server that has missed a recorded loss sets its data aside: its log may have other
/// transactions under the same zxids, and it lacks what a replacement with its id has acknowledged.
/// </summary>
internal sealed class LossExchange(ZabPeer peer)
{
    /// <summary>Whether the core must end, so that the next load sets the files aside.</summary>
    public bool MustReload { get; private set; }

    private LossRecord Own => peer.History.Loss;

    private bool IsOfOtherHistory => Own.Stage == LossStage.Recorded && Own.History != peer.HistoryId;

    /// <summary>Sends the record, if there is one and the peer can read it.</summary>
    public void Announce(ServerId to, ZabChannel channel, List<Effect> effects)
    {
        if (Own != default && peer.KnowsLosses(to))
        {
            channel.Send(new ZabMessage.LossInfo(Own), effects);
        }
    }

    /// <summary>Stops this replica if it belongs to the history that a peer has abandoned.</summary>
    public void Compare(ServerId other, LossRecord loss, List<Effect> effects)
    {
        // A leader of 0.5.0 sends no record. The transaction is then in the state, or may not be applied yet.
        var mayBeInLog = peer.History.LastApplied.Epoch < loss.Epoch && loss.Epoch <= peer.LastLogged.Epoch;
        if (peer.Condition is ReplicaCondition.Complete or ReplicaCondition.Foreign && !peer.Options.IsWitness
            && new LossRecord(peer.HistoryId, IsOfOtherHistory ? default : Own.Epoch, default).Precedes(loss)
            && !mayBeInLog && !peer.Application.HasRecordedLoss(loss.Epoch))
        {
            peer.History.StoreLoss(loss with { Stage = LossStage.Abandoned }, effects);
            MustReload = true;
            peer.Leave($"server {other} reports that the tree was recovered without this server in epoch {loss.Epoch}");
        }
    }

    /// <summary>On a learner: handles the record of its leader.</summary>
    public void Follow(ServerId leader, LossRecord loss, List<Effect> effects)
    {
        Compare(leader, loss, effects);
        var isNewer = loss.Epoch > Own.Epoch || (IsOfOtherHistory && loss.History != Own.History)
            || (loss.Epoch == Own.Epoch && loss.Stage > Own.Stage);
        if (isNewer && !MustReload)
        {
            peer.History.StoreLoss(loss.IsFinal ? loss with { Stage = LossStage.Recorded } : loss, effects);
        }
    }

    /// <summary>Makes a declared loss final when its transaction is committed.</summary>
    public void Continue(List<Effect> effects)
    {
        if (Own is { Stage: not LossStage.None, IsFinal: false } && peer.Phase == ZabPhase.Broadcast
            && !peer.IsLeaving && peer.Application.HasRecordedLoss(Own.Epoch))
        {
            var history = Own.History == HistoryId.None ? peer.HistoryId : Own.History;
            peer.History.StoreLoss(new(history, Own.Epoch, LossStage.Recorded), effects);
        }
    }
}
