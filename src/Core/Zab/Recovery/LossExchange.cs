using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Exchanges the <see cref="LossRecord"/> with peers. A server stores a declared loss before it enters the epoch, so
/// each later leader knows it.
/// </summary>
internal sealed class LossExchange(ZabPeer peer)
{
    private LossRecord Own => peer.History.Loss;

    private LossRecord Recorded =>
        Own with { History = Own.History == default ? peer.HistoryId : Own.History, Stage = LossStage.Recorded };

    /// <summary>Sends the record, if there is one.</summary>
    public void Announce(ZabChannel channel, List<Effect> effects)
    {
        if (Own != default)
        {
            channel.Send(new ZabMessage.LossInfo(Own), effects);
        }
    }

    /// <summary>Stores a peer's loss if the state has it, but the record is missing, as after version 0.5.0.</summary>
    public void Recognize(Epoch loss, List<Effect> effects)
    {
        if (loss > Own.Epoch && peer.Application.HasRecordedLoss(loss))
        {
            Store(new(peer.HistoryId, loss, LossStage.Recorded), effects);
            if (peer is { Role: ReplicaRole.Leading, Phase: ZabPhase.Discovery })
            {
                peer.Leave("it stores a missing record, and discovery needs an idle disk");
            }
        }
    }

    /// <summary>Whether a record proves another branch.</summary>
    public bool IsOfOtherBranch(LossRecord loss, List<Effect> effects)
    {
        Recognize(loss.Epoch, effects);
        return loss.Stage == LossStage.Recorded && loss.Epoch > Own.Epoch && peer.Branch.HasBegun
            && peer.LastLogged != Zxid.Zero && peer.CurrentEpoch != Epoch.None;
    }

    /// <summary>On a learner: stores the record of its leader, unless its own declaration is still needed.</summary>
    public void Follow(LossRecord loss, List<Effect> effects)
    {
        if (loss.IsFinal && peer.CurrentEpoch != Epoch.None && peer.CurrentEpoch < loss.Epoch)
        {
            Store(loss with { Stage = LossStage.Declared }, effects);
        }
        else if ((loss.Epoch, loss.Stage).CompareTo((Own.Epoch, Own.Stage)) > 0 || peer.History.IsLost
            || (loss.Epoch == Own.Epoch && loss.Tag != Own.Tag))
        {
            Store(loss, effects);
        }
    }

    /// <summary>On a learner that enters an epoch: its data is now that of the leader's branch.</summary>
    public void Enter(LossRecord loss, List<Effect> effects)
    {
        if (Own.Epoch != loss.Epoch && Own.Epoch <= peer.AcceptedEpoch)
        {
            Store(loss, effects);
        }
    }

    /// <summary>Makes a declared loss final when its transaction is committed, and drops a void one.</summary>
    public void Continue(List<Effect> effects)
    {
        if (peer is { Role: ReplicaRole.Looking, IsLeaving: false, Options.IsWitness: false }
            && Own.MayBeVoidIn(peer.History.LastApplied.Epoch))
        {
            Store(peer.Application.HasRecordedLoss(Own.Epoch) ? Recorded : default, effects);
        }
        else if (Own is { Stage: not LossStage.None, IsFinal: false } && peer.Phase == ZabPhase.Broadcast
            && !peer.IsLeaving && (peer.Application.HasRecordedLoss(Own.Epoch)
                || (peer.Options.IsWitness && Own.Tag != default && peer.LastCommitted.Epoch >= Own.Epoch)))
        {
            Store(Recorded, effects);
        }
    }

    private void Store(LossRecord loss, List<Effect> effects)
    {
        if (loss != Own && !loss.MayBeVoidIn(peer.CurrentEpoch))
        {
            peer.History.StoreLoss(loss.IsFinal ? loss with { Stage = LossStage.Recorded } : loss, effects);
        }
    }
}
