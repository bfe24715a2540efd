using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Asks a quorum whether this server still leads (Raft's ReadIndex), without a log entry. A server that answers has promised no later epoch, and a
/// later leader needs the promise of at least one server of each quorum. So the answers of a quorum prove that nothing had been committed in a later
/// epoch when the round began.
/// </summary>
internal sealed class LeadershipConfirmation(ZabPeer peer, LearnerTable learners)
{
    private readonly List<ServerId> _confirming = [];
    private long _wanted;
    private long _begun;

    /// <summary>The last round in which a quorum has confirmed that this server leads.</summary>
    public long Confirmed { get; private set; }

    private bool IsUnderWay => _begun > Confirmed;

    /// <summary>Requests a confirmation by a round that has not started yet.</summary>
    /// <returns>The number of the round.</returns>
    public long Request() => _wanted = _begun + 1;

    /// <summary>Starts the requested round, unless one is in progress. Requests that arrive during a round share the next one.</summary>
    public void Begin(List<Effect> effects)
    {
        if (peer.Phase == ZabPhase.Broadcast && _wanted > _begun && !IsUnderWay)
        {
            _begun = _wanted;
            AskAll(effects);
        }
    }

    /// <summary>
    /// Called with each heartbeat while a round is in progress. Asks the voters that were not asked yet and counts the answers again, because a
    /// reconfiguration may have changed the voters or the quorum since the round began.
    /// </summary>
    public void AskRemainingVoters(List<Effect> effects)
    {
        if (IsUnderWay)
        {
            AskAll(effects);
        }
    }

    /// <summary>Asks a voting learner that has not been asked in the current round.</summary>
    public void Ask(LearnerProgress link, List<Effect> effects)
    {
        if (IsUnderWay && link.HasAcknowledgedEpoch && link.Confirmation.Asked < _begun && peer.History.Configurations.IsParticipant(link.Id))
        {
            link.Confirmation = link.Confirmation with { Asked = _begun };
            link.Channel.Send(new ZabMessage.ConfirmLeadership(_begun), effects);
        }
    }

    public void OnConfirmed(LearnerProgress link, long round, List<Effect> effects)
    {
        link.Confirmation = link.Confirmation with { Answered = round };
        if (IsUnderWay)
        {
            Count(effects);
        }
    }

    private void AskAll(List<Effect> effects)
    {
        for (var i = 0; i < learners.Count; i++)
        {
            Ask(learners[i], effects);
        }

        Count(effects);
    }

    private void Count(List<Effect> effects)
    {
        _confirming.Clear();
        _confirming.Add(peer.Self);
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].Confirmation.Answered == _begun)
            {
                _confirming.Add(learners[i].Id);
            }
        }

        if (peer.History.Configurations.IsQuorum(_confirming))
        {
            Confirmed = _begun;
            Begin(effects);
        }
    }
}
