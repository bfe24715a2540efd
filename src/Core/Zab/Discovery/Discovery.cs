using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>Phase 1 on the leader: learners join, the leader chooses an epoch and proposes it, and a quorum promises it. <see cref="EpochNegotiation"/> counts joins and promises.</summary>
/// <remarks>
/// A promise counts even after its learner has disconnected. Epochs have 31 bits, so a learner that has accepted the
/// highest one is refused.
/// </remarks>
internal sealed class Discovery(
    ZabPeer peer,
    LearnerTable learners,
    EpochNegotiation choice,
    WitnessHistory witness,
    OriginCheck origins,
    EmptyVoters emptyVoters)
{
    private long _promiseToken = long.MaxValue;
    private long _epochToken = long.MaxValue;
    private bool _isPromiseDurable;
    private LossRecord _loss;

    /// <summary>Whether the leader's history and the epoch that it has entered are durable on its own disk.</summary>
    public bool IsEpochDurable => History.IsDurable(_epochToken);

    private ZabHistory History => peer.History;

    public void Begin(List<Effect> effects)
    {
        choice.Consider(peer.HighestAcceptedSeen);
        TryChooseEpoch(effects);
    }

    /// <summary>Handles a learner that has opened a channel, in any phase.</summary>
    /// <returns>The learner's progress, or null if the learner was refused.</returns>
    public LearnerProgress? Join(ServerId learner, ZabEnvelope first, Now now, List<Effect> effects)
    {
        var info = (ZabMessage.FollowerInfo)first.Message;
        if (!origins.TryAdmit(learner, first, effects))
        {
            return null;
        }

        if (info.AcceptedEpoch.Value == int.MaxValue)
        {
            effects.Add(new ZabEffect.PeerProtocolViolation(learner, $"it has accepted epoch {info.AcceptedEpoch}, which is the last possible one"));
            peer.Refuse(learner, first, effects);
            return null;
        }

        // An observer of this history has its epoch from one of the voters, so it causes at most one election.
        var isOwn = History.Configurations.Contains(learner)
            || (info.Observer && History.Id != HistoryId.None && info.Origin.Id == History.Id);
        if (choice.Chosen is { } own && info.AcceptedEpoch > own && !isOwn)
        {
            // A server outside the ensemble must not end this leadership. It can follow once a later epoch is chosen.
            peer.NoteAcceptedEpoch(info.AcceptedEpoch);
            peer.Refuse(learner, first, effects);
            return null;
        }

        var place = History.Configurations.ServerIndexes.IndexOf(learner);
        var link = new LearnerProgress(learner, place, new ZabChannel(learner, first.Channel), info, choice.Join(learner, info.AcceptedEpoch), now.Monotonic);
        link.Channel.Receive(first);
        learners.Add(link);
        if (peer.Options.AdoptsConfigurations)
        {
            link.Channel.Send(new ZabMessage.ConfigurationInfo(peer.Configuration.Version), effects);
        }

        origins.Announce(link, effects);
        peer.Losses.Announce(link.Channel, effects);
        emptyVoters.NoteOrigin(info.Origin);
        peer.NoteAcceptedEpoch(info.AcceptedEpoch);
        if (choice.Chosen is { } chosen && info.AcceptedEpoch > chosen)
        {
            // The learner can never follow in this epoch. Without a later epoch it would be excluded for as long as this leadership lasts.
            peer.Leave($"server {learner} has accepted epoch {info.AcceptedEpoch}, which is above {chosen}");
            return link;
        }

        TryChooseEpoch(effects);
        if (_isPromiseDurable)
        {
            SendEpoch(link, effects);
        }

        return link;
    }

    /// <summary>Sends the epoch to the learners, once the leader's own promise is durable.</summary>
    /// <returns>Whether it was sent now.</returns>
    public bool TryAnnounceEpoch(List<Effect> effects)
    {
        if (_isPromiseDurable || !History.IsDurable(_promiseToken))
        {
            return false;
        }

        _isPromiseDurable = true;
        choice.Promise(peer.Self);
        for (var i = 0; i < learners.Count; i++)
        {
            SendEpoch(learners[i], effects);
        }

        return true;
    }

    /// <summary>Records a learner's history, in any phase.</summary>
    /// <returns>False if the history is impossible. The learner is then dropped.</returns>
    public bool TryNoteHistory(LearnerProgress link, ZabMessage.AckEpoch m, Now now, List<Effect> effects)
    {
        if (m.CurrentEpoch > History.AcceptedEpoch || m.LastZxid.Epoch > History.AcceptedEpoch || m.OldestZxid > m.LastZxid)
        {
            learners.DropForFault(link, $"{m} is an impossible history in epoch {History.AcceptedEpoch}", now, effects);
            return false;
        }

        var isEmpty = emptyVoters.NoteHistory(link.Id, link.Origin, m.CurrentEpoch, m.LastZxid);
        link.AdmissionRound = isEmpty && peer.Phase != ZabPhase.Discovery ? 0 : null;
        link.LastZxid = m.LastZxid;
        link.OldestZxid = m.OldestZxid;
        link.State = LearnerProgress.Stage.HistoryKnown;
        return true;
    }

    /// <summary>
    /// Counts a learner's promise, unless the learner has more history than this server or had promised the epoch before. If the learner with more history is
    /// a witness, which cannot lead, this server first fetches the witness's transactions.
    /// </summary>
    /// <returns>Whether the promise counts.</returns>
    public bool TryCountPromise(LearnerProgress link, ZabMessage.AckEpoch m, List<Effect> effects)
    {
        var (epoch, last) = witness.End;
        var isLonger = m.CurrentEpoch > epoch || (m.CurrentEpoch == epoch && m.LastZxid > last);
        var canLead = !link.IsWitness && !peer.Configuration.IsWitness(link.Id);
        if (isLonger && !canLead && m.NewlyAccepted && History.Configurations.IsParticipant(link.Id))
        {
            origins.StoreAdopted(effects);
            witness.Begin(link, m, effects);
            return false;
        }

        if (isLonger && canLead && History.Configurations.IsParticipant(link.Id))
        {
            peer.Leave($"server {link.Id} has more history, up to {m.LastZxid} in epoch {m.CurrentEpoch}, "
                + $"than this one, up to {History.LastLogged} in epoch {History.CurrentEpoch}");
            return false;
        }

        if (m.NewlyAccepted)
        {
            witness.Count(m.CurrentEpoch, m.LastZxid);
            choice.Promise(link.Id);
            return true;
        }

        if (!choice.IsPromiseStillPossible(link.Id))
        {
            peer.Leave($"too many servers had promised epoch {History.AcceptedEpoch} before, server {link.Id} too: another epoch is needed");
        }
        else if (peer.AwaitsVoters && History.Configurations.Voters.Except(choice.Promised).Contains(link.Id))
        {
            peer.Leave($"server {link.Id} is needed, but had promised epoch {History.AcceptedEpoch} before");
        }

        return false;
    }

    /// <summary>Notes a server's loss. This leader records the latest one that its log does not show yet.</summary>
    public void NoteLoss(LossRecord loss)
    {
        if (loss.IsDueAfter(History.LastLogged))
        {
            var graver = loss.Stage > _loss.Stage ? loss : _loss;
            var history = graver.Stage == LossStage.Restoring ? graver.History : History.Id;
            var later = (loss.Epoch, loss.Tag.Value).CompareTo((_loss.Epoch, _loss.Tag.Value)) > 0 ? loss : _loss;
            _loss = later with { History = history, Stage = graver.Stage };
        }
    }

    /// <summary>Enters the epoch when a quorum has promised it.</summary>
    /// <returns>Whether discovery has ended now.</returns>
    public bool TryEnd(Now now, List<Effect> effects)
    {
        if (peer.Phase == ZabPhase.Discovery && emptyVoters.NeedsMorePromises)
        {
            return false;
        }

        if (peer.Phase != ZabPhase.Discovery || !choice.IsPromisedByQuorum() || !witness.TrySettle())
        {
            return false;
        }

        NoteLoss(History.Loss);
        if (emptyVoters.MayHaveLostHistory)
        {
            if (peer.Application.FindEpochAfterLoss(emptyVoters.IsLossStated) is not { } lowest)
            {
                return false;
            }

            NoteLoss(new(peer.OwnOrder?.Replaces ?? default, lowest, peer.OwnOrder?.Declares ?? LossStage.Declared));
        }

        if (_loss.Epoch > History.AcceptedEpoch)
        {
            peer.NoteAcceptedEpoch(new Epoch(_loss.Epoch.Value - 1));
            peer.Leave("the servers with data may lack committed transactions, whose epochs must not be used again");
            return false;
        }

        // The leader's whole history is durable: the promise was written after it, and nothing has been appended since.
        Invariant.That(History.IsDiskIdle, $"server {peer.Self} ends discovery with disk effects in progress");
        origins.OnDiscoveryEnded(emptyVoters.IsFirstEpoch, effects);
        _loss = _loss.Tag == default ? _loss with { Tag = peer.Options.NewHistoryId } : _loss;
        if (_loss.IsDueAfter(History.LastLogged) && _loss != History.Loss)
        {
            History.StoreLoss(_loss, effects);
            for (var i = 0; i < learners.Count; i++)
            {
                peer.Losses.Announce(learners[i].Channel, effects);
            }
        }

        _epochToken = History.EnterEpoch(History.AcceptedEpoch, effects);
        peer.Advance(ZabPhase.Synchronization, $"a quorum promised epoch {History.AcceptedEpoch}", now, effects);
        return true;
    }

    private void TryChooseEpoch(List<Effect> effects)
    {
        if (choice.TryChoose(peer.Application, out var epoch))
        {
            _promiseToken = History.AcceptEpoch(epoch, effects);
        }
    }

    private void SendEpoch(LearnerProgress link, List<Effect> effects)
    {
        link.State = LearnerProgress.Stage.EpochSent;
        link.Channel.Send(new ZabMessage.LeaderInfo(History.AcceptedEpoch), effects);
    }
}

/// <summary>
/// Counts the servers that have joined and their accepted epochs, and those that have promised the new epoch. A promise is durable, so it counts even if its
/// sender has disconnected. A server promises an epoch only once, so two leaders never get a quorum for the same epoch.
/// </summary>
internal sealed class EpochNegotiation(ActiveConfigurations configurations, ServerId self, Epoch accepted)
{
    private readonly HashSet<ServerId> _joined = [self];
    private readonly HashSet<ServerId> _promised = [];
    private readonly HashSet<ServerId> _spent = [];
    private readonly Dictionary<ServerId, int> _joins = [];
    private Epoch _highest = accepted;

    /// <summary>Why the promise of the witness does not count, with the remedy; null if it may count.</summary>
    public string? Obstacle { get; set; }

    /// <summary>The servers whose promise counts.</summary>
    public IReadOnlyCollection<ServerId> Promised => _promised;

    /// <summary>The epoch chosen, or null.</summary>
    public Epoch? Chosen { get; private set; }

    /// <summary>Records that a learner has joined.</summary>
    /// <returns>The number of times that it has joined.</returns>
    public int Join(ServerId learner, Epoch acceptedByIt)
    {
        Consider(acceptedByIt);
        _joined.Add(learner);
        return _joins[learner] = _joins.GetValueOrDefault(learner) + 1;
    }

    public void Consider(Epoch epoch) => _highest = epoch > _highest ? epoch : _highest;

    public void Promise(ServerId server) => _promised.Add(server);

    /// <summary>Once a quorum has joined, chooses an epoch above all known accepted epochs.</summary>
    /// <param name="application">May require a higher epoch.</param>
    /// <param name="epoch">The chosen epoch.</param>
    public bool TryChoose(IZabApplication application, out Epoch epoch)
    {
        epoch = default;
        if (Chosen is not null || !configurations.IsQuorum(_joined))
        {
            return false;
        }

        epoch = application.ChooseEpoch(_highest.Next());
        Invariant.That(epoch > _highest, $"epoch {epoch} was chosen, but {_highest} is accepted");
        Chosen = epoch;
        return true;
    }

    /// <summary>
    /// Records that a server had promised the chosen epoch before this join, possibly to another leader. That promise does not count,
    /// unless this leader has already received it.
    /// </summary>
    /// <returns>Whether a quorum can still promise the epoch.</returns>
    public bool IsPromiseStillPossible(ServerId server)
    {
        if (!_promised.Contains(server))
        {
            _spent.Add(server);
        }

        return configurations.IsQuorumWithout(_spent);
    }

    public bool IsPromisedByQuorum() => configurations.IsQuorum(_promised);
}
