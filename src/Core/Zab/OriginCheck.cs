using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// On the leader: refuses learners whose history has another origin, and creates and distributes the
/// <see cref="HistoryId"/>.
/// </summary>
/// <remarks>
/// A history gets at most one identity, because a leader creates one only in two cases. Either it has established the
/// first epoch of the history, which happens once. Or all voters follow it and none has an identity, as after an
/// upgrade. In every other case, a leader without an identity adopts that of a learner.
/// </remarks>
internal sealed class OriginCheck(ZabPeer peer, LearnerTable learners)
{
    private readonly HashSet<ServerId> _foreign = [];
    private HistoryId _id = peer.History.Id;
    private bool _isFirstEpoch;
    private long? _creationToken;

    private ZabHistory History => peer.History;

    /// <summary>Checks a learner before anything that it reports has an effect on this leadership.</summary>
    /// <returns>False if the learner was refused.</returns>
    public bool TryAdmit(ServerId learner, ZabEnvelope first, List<Effect> effects)
    {
        _foreign.Remove(learner);
        if (!peer.Options.ChecksOrigin || first.Message is not ZabMessage.FollowerInfo { Origin: { } origin })
        {
            return true;
        }

        var own = _isFirstEpoch ? peer.Options.NewHistoryId : _id;
        if (origin.ConflictsWith(own) || (origin.HasTransactions && History.Origin.ConflictsWith(origin.Id)))
        {
            // A leader without an identity names the one that it would create, which the learner cannot have.
            var named = own == HistoryId.None ? peer.Options.NewHistoryId.WithOriginal(false) : own;
            var isEstablished = peer.Phase == ZabPhase.Broadcast;
            new ZabChannel(learner, first.Channel).Send(new ZabMessage.HistoryInfo(named, isEstablished), effects);
            _foreign.Add(learner);
            if (own == History.Id && !isEstablished && !History.Configurations.IsQuorumWithout(_foreign))
            {
                peer.Exclude(learner, origin.Id);
            }

            return false;
        }

        if (own == HistoryId.None && origin.Id != HistoryId.None)
        {
            // The learner has no transactions if its identity is original, and this leader's are older than that.
            Publish(History.Origin.HasTransactions ? origin.Id.WithOriginal(false) : origin.Id, effects);
        }

        return true;
    }

    /// <summary>Sends the identity to a learner, unless the learner has it or cannot read the message.</summary>
    public void Announce(LearnerProgress link, List<Effect> effects)
    {
        if (peer.Options.ChecksOrigin && _id != HistoryId.None && _creationToken is null
            && link.Origin is { } origin && origin.Id != _id)
        {
            link.Channel.Send(new ZabMessage.HistoryInfo(_id, peer.Phase == ZabPhase.Broadcast), effects);
        }
    }

    /// <summary>Stores an identity that was adopted during discovery, which must end with an idle disk.</summary>
    /// <param name="isFirstEpoch">Whether no server of the quorum has any trace of an earlier epoch.</param>
    /// <param name="effects">Receives the effects.</param>
    public void OnDiscoveryEnded(bool isFirstEpoch, List<Effect> effects)
    {
        _isFirstEpoch = isFirstEpoch && _id == HistoryId.None && peer.Options.ChecksOrigin;
        History.Identify(_id, effects);
    }

    /// <summary>Must precede the first proposal, so that each disk has the identity before a transaction.</summary>
    public void OnEstablished(List<Effect> effects)
    {
        if (_isFirstEpoch)
        {
            // A learner of 0.3.0 receives the transactions without the identity.
            var isKnownToAll = Enumerable.Range(0, learners.Count).All(i => learners[i].Origin is not null);
            var id = peer.Options.NewHistoryId;
            Publish(id.WithOriginal(id.IsOriginal && isKnownToAll), effects);
        }
    }

    /// <summary>Gives an existing history its identity once all voters have reported that they have none.</summary>
    public void Continue(List<Effect> effects)
    {
        if (_creationToken is { } token && History.IsDurable(token))
        {
            // A voter must have it first: the next leader does not ask observers before it creates an identity.
            _creationToken = null;
            Publish(_id, effects);
        }
        else if (_id == HistoryId.None && peer.Options.ChecksOrigin && peer.Phase == ZabPhase.Broadcast
            && History.Configurations.Voters.All(HasReportedOrigin))
        {
            _id = peer.Options.NewHistoryId.WithOriginal(false);
            History.Identify(_id, effects);
            _creationToken = History.LastToken;
        }
    }

    private bool HasReportedOrigin(ServerId voter) => voter == peer.Self
        || (learners.TryGet(voter, out var link) && link is { Origin: not null, HasAcknowledgedEpoch: true });

    private void Publish(HistoryId id, List<Effect> effects)
    {
        _id = id;
        if (peer.Phase != ZabPhase.Discovery)
        {
            History.Identify(id, effects);
        }

        for (var i = 0; i < learners.Count; i++)
        {
            Announce(learners[i], effects);
        }
    }
}
