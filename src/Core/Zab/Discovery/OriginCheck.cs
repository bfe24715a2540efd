using GrainKeeper.Common;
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
/// <para>Each ensemble of a pair has its own identities. An identity of the root tree is original if it dates from the
/// first epoch. Transactions without one are then foreign, so a quorum stores it before the epoch is
/// established.</para>
/// </remarks>
internal sealed class OriginCheck(ZabPeer peer, LearnerTable learners)
{
    private readonly HashSet<ServerId> _foreign = [];
    private HistoryId _id = peer.History.Id;
    private bool _isFirstEpoch;
    private long? _firstToken;
    private long? _creationToken;

    /// <summary>Whether this leader has created the identity in the first epoch.</summary>
    public bool HasCreatedFirstIdentity => _firstToken is not null;

    private ZabHistory History => peer.History;

    /// <summary>Checks a learner before anything that it reports has an effect on this leadership.</summary>
    /// <returns>False if the learner was refused.</returns>
    public bool TryAdmit(ServerId learner, ZabEnvelope first, List<Effect> effects)
    {
        _foreign.Remove(learner);
        var info = (ZabMessage.FollowerInfo)first.Message;
        var origin = info.Origin;
        var own = _isFirstEpoch && _firstToken is null ? peer.Options.NewHistoryId : _id;
        if ((origin.ConflictsWith(own) && !History.Evidence.Covers(learner, info.Witness, origin))
            || (origin.HasTransactions && History.Origin.ConflictsWith(origin.Id)))
        {
            // A leader without an identity names the one that it would create, which the learner cannot have.
            var named = own == HistoryId.None ? peer.Options.NewHistoryId.WithOriginal(false) : own;
            var isEstablished = peer.Phase == ZabPhase.Broadcast;
            new ZabChannel(learner, first.Channel).Send(new ZabMessage.HistoryInfo(named, isEstablished), effects);
            _foreign.Add(learner);
            if (own == History.Id && !isEstablished && !History.Configurations.IsQuorumWithout(_foreign))
            {
                StepDown(learner, origin.Id);
            }

            return false;
        }

        peer.Losses.Recognize(info.Branch?.Loss ?? default, effects);
        if (info.Branch is { } branch && (origin.HasTransactions || origin.Id == own) && peer.Branch.Excludes(branch))
        {
            new ZabChannel(learner, first.Channel).Send(new ZabMessage.OtherBranch(peer.Branch), effects);
            return false;
        }

        if (own == HistoryId.None && origin.Id != HistoryId.None)
        {
            // The learner has no transactions if its identity is original, and this leader's are older than that.
            Publish(History.Origin.ConflictsWith(origin.Id) ? origin.Id.WithOriginal(false) : origin.Id, effects);
        }

        return true;
    }

    /// <summary>Sends the identity to a learner, unless the learner has it.</summary>
    public void Announce(LearnerProgress link, List<Effect> effects)
    {
        if (_id != HistoryId.None && _creationToken is null && link.Origin is var origin && origin.Id != _id)
        {
            var isProven = origin.ConflictsWith(_id) && History.Evidence.Covers(link.Id, link.IsWitness, origin);
            link.Channel.Send(new ZabMessage.HistoryInfo(_id, peer.Phase == ZabPhase.Broadcast, isProven), effects);
        }
    }

    /// <summary>
    /// Stores an adopted identity before the transactions of a witness. Without it they would look like another history
    /// after a crash.
    /// </summary>
    public void StoreAdopted(List<Effect> effects) => History.Identify(_id, effects);

    /// <summary>Stores an identity that was adopted during discovery, which must end with an idle disk.</summary>
    /// <param name="isFirstEpoch">Whether no server of the quorum has any trace of an earlier epoch.</param>
    /// <param name="effects">Receives the effects.</param>
    public void OnDiscoveryEnded(bool isFirstEpoch, List<Effect> effects)
    {
        _isFirstEpoch = isFirstEpoch && _id == HistoryId.None;
        History.Identify(_id, effects);
    }

    /// <summary>
    /// Creates the identity of a new history, when a quorum has entered its first epoch. A quorum must store an
    /// original identity before the first transaction. Otherwise a crash could leave both on a minority, and the other
    /// servers would continue without the identity, and look like another history.
    /// </summary>
    /// <returns>Whether the epoch may be established.</returns>
    public bool TryCreateFirstIdentity(List<Effect> effects)
    {
        if (!_isFirstEpoch)
        {
            return true;
        }

        var links = Enumerable.Range(0, learners.Count).Select(i => learners[i]);
        if (_firstToken is null)
        {
            Publish(peer.Options.NewHistoryId, effects);
            _firstToken = History.LastToken;
        }

        // A learner that joins again reports the identity. It acknowledges the epoch only when that is durable.
        var stored = links.Where(l => l.HasStoredIdentity || (l.HasAcknowledgedEpoch && l.Origin.Id == _id));
        return !_id.IsOriginal || (History.IsDurable(_firstToken.Value)
            && History.Configurations.IsQuorum([peer.Self, .. stored.Select(l => l.Id)]));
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
        else if (_id == HistoryId.None && peer.Phase == ZabPhase.Broadcast
            && History.Configurations.Voters.All(HasReportedOrigin))
        {
            _id = peer.Options.NewHistoryId.WithOriginal(false);
            History.Identify(_id, effects);
            _creationToken = History.LastToken;
        }
    }

    /// <summary>
    /// Ends a leadership that cannot get a quorum. This server is excluded only if the others have one. Data without an
    /// identity that belongs to a pair may still be recognized by their leader.
    /// </summary>
    private void StepDown(ServerId learner, HistoryId ofLearner)
    {
        var mayBeProven = History.Id == HistoryId.None && History.Evidence.OfPair != HistoryId.None;
        if (mayBeProven || !History.Configurations.IsQuorum(_foreign) || !peer.TryYieldTo(learner, ofLearner))
        {
            peer.Leave($"server {learner} has data of another origin (history {ofLearner})", failedToLead: true);
        }
    }

    private bool HasReportedOrigin(ServerId voter) => voter == peer.Self
        || (learners.TryGet(voter, out var link) && link.HasAcknowledgedEpoch);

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
