using System.Diagnostics;
using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>The elected leader, for one leadership. It dispatches each message from a learner to the component that handles the message.</summary>
/// <remarks>
/// <para>A learner joins with FOLLOWERINFO, in any phase, and then goes through these phases. <see cref="LearnerProgress"/> records how far it is:</para>
/// <list type="number">
/// <item><see cref="ZabPhase.Discovery"/> (<see cref="Zab.Discovery"/>): when a quorum has joined, the leader chooses the epoch, makes it durable and sends LEADERINFO. A learner promises it by ACKEPOCH, which also describes its
/// history. If a voter reports more history than the leader has, and no quorum has promised yet, the leader steps down. If that voter is the witness, the leader fetches the missing transactions
/// instead (<see cref="WitnessHistory"/>).</item>
/// <item><see cref="ZabPhase.Synchronization"/> (<see cref="Synchronizer"/>): each learner is sent what it lacks (DIFF, TRUNC or SNAP), then NEWLEADER. It acknowledges when history and epoch are durable.
/// With acknowledgements of a quorum, <see cref="CommitRule"/> commits the history and establishes the epoch. The learners get UPTODATE and serve.</item>
/// <item><see cref="ZabPhase.Broadcast"/> (<see cref="ProposalBroadcast"/>, <see cref="CommitRule"/>): proposals go to the log and to the learners. Those that a quorum has on disk are committed.</item>
/// </list>
/// <para>
/// In all phases <see cref="LearnerHealthMonitor"/> sends heartbeats and drops silent learners. The leader steps down when no quorum is left. <see cref="LeadershipConfirmation"/> asks a quorum whether it still follows, for
/// linearizable reads.
/// </para>
/// </remarks>
internal sealed class LeaderRole : PeerRole
{
    private readonly IReadOnlyCollection<KeyValuePair<ServerId, ZabEnvelope>> _waiting;
    private readonly WitnessHistory _witness;
    private readonly OriginCheck _origins;
    private readonly List<(ServerId Learner, long Channel, long Round)> _ahead = [];
    private readonly EmptyVoters _emptyVoters;
    private readonly Discovery _discovery;
    private readonly Synchronizer _synchronizer;
    private readonly LearnerHealthMonitor _learnerHealth;

    public LeaderRole(ZabPeer peer, IReadOnlyCollection<KeyValuePair<ServerId, ZabEnvelope>> waiting)
        : base(peer)
    {
        _waiting = waiting;
        var choice = new EpochNegotiation(History.Configurations, peer.Self, History.AcceptedEpoch);
        Learners = new LearnerTable(peer);
        Broadcast = new ProposalBroadcast(peer, Learners);
        Learners.Removed = Broadcast.SendDeferred;
        Confirmation = new LeadershipConfirmation(peer, Learners);
        _witness = new WitnessHistory(peer, choice);
        Learners.HistorySourceLost = _witness.OnDisconnected;
        _origins = new OriginCheck(peer, Learners);
        _emptyVoters = new EmptyVoters(peer, choice);
        _discovery = new Discovery(peer, Learners, choice, _witness, _origins, _emptyVoters);
        _synchronizer = new Synchronizer(peer, Learners, Broadcast);
        Commits = new CommitRule(peer, Learners, Broadcast, _synchronizer, _origins);
        Comparison = new StateComparison(peer, Learners);
        _learnerHealth = new LearnerHealthMonitor(peer, Learners, choice);
    }

    public override ReplicaRole Role => ReplicaRole.Leading;

    public override ServerId? Leader => Peer.Self;

    public override long? NextTick => Math.Min(_learnerHealth.NextHeartbeat, Math.Min(Commits.Due, Broadcast.Due));

    public LearnerTable Learners { get; }

    public ProposalBroadcast Broadcast { get; }

    public CommitRule Commits { get; }

    public LeadershipConfirmation Confirmation { get; }

    public StateComparison Comparison { get; }

    /// <summary>Whether this server is fetching transactions from the witness, and they are too large to stay in memory until they are applied.</summary>
    public bool IsTakingLongHistory => _witness.IsPending && History.RecentLog.Bytes > Options.MaxDiffBytes;

    public override void Enter(Now now, List<Effect> effects)
    {
        _learnerHealth.Begin(now);
        _discovery.Begin(effects);
        foreach (var (learner, first) in _waiting)
        {
            Join(learner, first, now, effects);
        }
    }

    public override void Exit(string reason, List<Effect> effects)
    {
        Broadcast.SendDeferred(effects);
        for (var i = 0; i < Learners.Count; i++)
        {
            Learners[i].Channel.Send(new ZabMessage.Leaving(reason), effects);
        }
    }

    public void SendApplication(ServerId to, ReadOnlyMemory<byte> payload, List<Effect> effects)
    {
        if (Learners.TryGet(to, out var link) && link.State == LearnerProgress.Stage.UpToDate)
        {
            Broadcast.SendDeferred(link, effects);
            link.Channel.Send(new ZabMessage.Application(payload), effects);
        }
    }

    public void OnWitnessIsEmpty(ZabInput.WitnessIsEmpty answer, Now now, List<Effect> effects)
    {
        if (Peer.AwaitsVoters && answer.Epoch == History.AcceptedEpoch)
        {
            _emptyVoters.NoteEmptyWitness(answer.Witness);
            _learnerHealth.NoteProgress(now);
            TryEndDiscovery(now, effects);
        }
    }

    /// <summary>Ends discovery if it has waited for a report of a peer, or for the operator.</summary>
    public void ContinueDiscovery(Now now, List<Effect> effects)
    {
        TryEndDiscovery(now, effects);
        if (Peer.Phase != ZabPhase.Discovery)
        {
            _learnerHealth.NoteProgress(now);
        }
    }

    public override void MessageReceived(ServerId from, ZabEnvelope envelope, Now now, List<Effect> effects)
    {
        if (!Learners.TryGet(from, out var link) || link.Channel.Number != envelope.Channel)
        {
            if (envelope is { Sequence: 0, Message: ZabMessage.FollowerInfo } && Peer.AdmitChannel(from, envelope.Channel))
            {
                Learners.Remove(from, isBack: true, now, effects);
                Learners.NoteStopped(from, now);
                Join(from, envelope, now, effects);
            }

            return;
        }

        switch (link.Channel.Receive(envelope))
        {
            case ZabChannel.SequenceCheck.Repeated:
                return;
            case ZabChannel.SequenceCheck.Gap:
                Learners.Drop(link, envelope.Message is ZabMessage.Leaving leaving ? $"server {from} leaves: {leaving.Reason}" : $"a message of server {from} was lost", now, effects);
                return;
            case ZabChannel.SequenceCheck.Next:
                break;
            default:
                throw new UnreachableException();
        }

        _learnerHealth.OnMessageReceived(link, envelope.Message, now);
        Handle(link, envelope.Message, now, effects);
        AdmitEmptyVoters(now, effects);
    }

    public override void PartialMessageReceived(ServerId from, Now now)
    {
        if (Learners.TryGet(from, out var link))
        {
            link.LastMessageAt = now.Monotonic;
            if (link.IsHistoryNeeded)
            {
                _learnerHealth.NoteProgress(now);
            }
        }
    }

    public override void MessageRejected(ServerId peer, string problem, Now now, List<Effect> effects)
    {
        if (Learners.TryGet(peer, out var link))
        {
            Learners.DropForFault(link, problem, now, effects);
        }
    }

    public override void PeerLost(ServerId peer, Now now, List<Effect> effects)
    {
        if (Learners.TryGet(peer, out var link))
        {
            Learners.Drop(link, $"the connection to server {peer} broke", now, effects);
        }
        else
        {
            Learners.OnDisconnected(peer);
        }
    }

    public override void Persisted(Now now, List<Effect> effects)
    {
        if (_discovery.TryAnnounceEpoch(effects))
        {
            _learnerHealth.NoteProgress(now);
            TryEndDiscovery(now, effects);
        }

        if (_witness.Witness is not null)
        {
            TryTakeHistory(now, effects);
        }

        if (_discovery.IsEpochDurable && Commits.TryCountOwnDisk(now, effects))
        {
            _learnerHealth.NoteProgress(now);
        }

        Commits.OnIdentityStored(now, effects);
        AdmitEmptyVoters(now, effects);
    }

    public override void LogRead(ZabInput.LogRead answer, Now now, List<Effect> effects)
    {
        if (answer.RequestId == _witness.ReadId)
        {
            _learnerHealth.NoteProgress(now);
            _witness.OnLogRead(answer.Txns, effects);
            TryTakeHistory(now, effects);
            return;
        }

        for (var i = 0; i < Learners.Count; i++)
        {
            if (Learners[i].ReadId == answer.RequestId)
            {
                _learnerHealth.NoteProgress(now);
                _synchronizer.OnLogRead(Learners[i], answer.Txns, now, effects);
                return;
            }
        }
    }

    public override void StateHashed(ZabMessage.HashReport report, List<Effect> effects) =>
        Comparison.OnReport(Peer.Self, report, effects);

    public override void Tick(Now now, List<Effect> effects)
    {
        Commits.Tick(now, effects);
        Broadcast.Tick(now, effects);
        if (now.Monotonic >= _learnerHealth.NextHeartbeat)
        {
            // Send deferred transactions before the heartbeat. A heartbeat contains the last committed zxid, and a learner whose log ends
            // before that zxid treats it as a protocol violation.
            Broadcast.SendDeferred(effects);
        }

        if (_learnerHealth.TrySendHeartbeat(now, effects))
        {
            Broadcast.ClearMessages();
            Confirmation.AskRemainingVoters(effects);
            if (Peer.Phase == ZabPhase.Discovery && !_witness.IsPending)
            {
                _emptyVoters.ReportWait(effects);
            }

            RefuseLearnersAhead(effects);
            _origins.Continue(effects);
            _learnerHealth.CheckTimeouts(now, effects);
            Comparison.Tick(now, effects);
        }
    }

    private void Join(ServerId learner, ZabEnvelope first, Now now, List<Effect> effects)
    {
        if (first.Message is ZabMessage.FollowerInfo { Branch: { } branch } info && info.Origin.Id == History.Id
            && branch.IsAheadOf(Peer.Branch) && !Peer.Branch.Excludes(branch))
        {
            // Either this leader is deposed, or a copy of the volumes has run elsewhere. Only a quorum knows which.
            _ahead.RemoveAll(earlier => earlier.Learner == learner);
            _ahead.Add((learner, first.Channel, Confirmation.Request()));
            Confirmation.Begin(effects);
        }
        else if (_discovery.Join(learner, first, now, effects) is { } link)
        {
            _learnerHealth.OnJoined(link, now);
        }
    }

    private void RefuseLearnersAhead(List<Effect> effects)
    {
        while (_ahead is [var (learner, channel, round), ..] && round <= Confirmation.Confirmed)
        {
            _ahead.RemoveAt(0);
            new ZabChannel(learner, channel).Send(new ZabMessage.OtherBranch(Peer.Branch), effects);
        }
    }

    private void Handle(LearnerProgress link, ZabMessage message, Now now, List<Effect> effects)
    {
        switch (message)
        {
            case ZabMessage.AckEpoch m when link.State == LearnerProgress.Stage.EpochSent && m.Promised == History.AcceptedEpoch:
                OnAckEpoch(link, m, now, effects);
                break;
            case ZabMessage.AckEpoch m when link.State == LearnerProgress.Stage.EpochSent && m.Promised < History.AcceptedEpoch:
                // The learner's FOLLOWERINFO and this ACKEPOCH were meant for this server's previous leadership, but both have arrived late. The learner is not at fault.
                Learners.Drop(link, $"epoch {m.Promised} is promised, but {History.AcceptedEpoch} was proposed", now, effects);
                break;
            case ZabMessage.SnapshotChunkReceived when link.Chunks is { IsAwaited: true }:
                _synchronizer.OnChunkReceived(link, now, effects);
                break;
            case ZabMessage.AckNewLeader m when link.State == LearnerProgress.Stage.NewLeaderSent && m.LastZxid >= link.HistoryEnd && m.LastZxid <= link.Sent:
                link.State = LearnerProgress.Stage.EpochAcknowledged;
                Commits.OnDurable(link, m.LastZxid, now, effects);
                Commits.TryDeclareUpToDate(link, now, effects);
                Confirmation.Ask(link, effects);
                break;
            case ZabMessage.Ack m when link.HasAcknowledgedEpoch && m.UpTo <= link.Sent:
                Commits.OnDurable(link, m.UpTo, now, effects);
                break;
            case ZabMessage.LossInfo m
                when link.Origin.HasTransactions && Peer.Losses.IsOfOtherBranch(m.Loss, effects):
                Learners.Drop(link, "it has taken part in a recovery that the leader lacks", now, effects);
                break;
            case ZabMessage.LossInfo m:
                _discovery.NoteLoss(m.Loss);
                break;
            case ZabMessage.AckHistoryInfo:
                link.HasStoredIdentity = true;
                Commits.OnIdentityStored(now, effects);
                break;
            case ZabMessage.Pong m:
                link.LogStart = m.LogStart;
                _synchronizer.OnPong(link, effects);
                break;
            case ZabMessage.HistoryPart m when link == _witness.Witness:
                OnHistoryPart(link, m, now, effects);
                break;
            case ZabMessage.LeadershipConfirmed m when m.Round > link.Confirmation.Answered && m.Round <= link.Confirmation.Asked:
                Confirmation.OnConfirmed(link, m.Round, effects);
                RefuseLearnersAhead(effects);
                break;
            case ZabMessage.Application m when link.State == LearnerProgress.Stage.UpToDate:
                OnApplication(link, m, now, effects);
                break;
            case ZabMessage.HashReport m when link.WasAskedForHash:
                Comparison.OnReport(link.Id, m, effects);
                break;
            case ZabMessage.Leaving m:
                Learners.Drop(link, $"server {link.Id} leaves: {m.Reason}", now, effects);
                Learners.NoteStopped(link.Id, now);
                break;
            default:
                Learners.DropForFault(link, $"unexpected {message} in stage {link.State}; the last zxid sent was {link.Sent}", now, effects);
                break;
        }
    }

    private void OnAckEpoch(LearnerProgress link, ZabMessage.AckEpoch m, Now now, List<Effect> effects)
    {
        if (!_discovery.TryNoteHistory(link, m, now, effects))
        {
            return;
        }

        if (Peer.Phase != ZabPhase.Discovery)
        {
            _synchronizer.Start(link, now, effects);
        }
        else if (_discovery.TryCountPromise(link, m, effects))
        {
            _learnerHealth.NoteProgress(now);
            TryEndDiscovery(now, effects);
        }
        else if (_witness.IsPending)
        {
            TryTakeHistory(now, effects);
        }
    }

    /// <summary>Synchronizes late empty voters once a quorum has confirmed that this server still leads.</summary>
    private void AdmitEmptyVoters(Now now, List<Effect> effects)
    {
        for (var i = 0; i < Learners.Count; i++)
        {
            var link = Learners[i];
            if (link.AdmissionRound is null || Peer.Phase != ZabPhase.Broadcast || Peer.IsLeaving)
            {
                continue;
            }

            if (link.AdmissionRound == 0)
            {
                link.AdmissionRound = Confirmation.Request();
            }

            Confirmation.Begin(effects);
            if (Confirmation.Confirmed >= link.AdmissionRound)
            {
                link.AdmissionRound = null;
                _synchronizer.Start(link, now, effects);
            }
        }
    }

    private void OnHistoryPart(LearnerProgress link, ZabMessage.HistoryPart m, Now now, List<Effect> effects)
    {
        _learnerHealth.NoteProgress(now);
        if (_witness.OnPart(m, effects) is { } problem)
        {
            Learners.DropForFault(link, problem, now, effects);
        }

        TryTakeHistory(now, effects);
    }

    /// <summary>Counts the witness's promise if the witness's whole history is now on this server's disk, and then tries to end discovery.</summary>
    private void TryTakeHistory(Now now, List<Effect> effects)
    {
        if (_witness.TryComplete(effects))
        {
            _learnerHealth.NoteProgress(now);
        }

        TryEndDiscovery(now, effects);
    }

    private void TryEndDiscovery(Now now, List<Effect> effects)
    {
        if (_discovery.TryEnd(now, effects))
        {
            _synchronizer.InitialEnd = History.LastLogged;
            _synchronizer.StartWaiting(now, effects);
        }
    }

    private void OnApplication(LearnerProgress link, ZabMessage.Application m, Now now, List<Effect> effects)
    {
        try
        {
            Peer.Application.MessageReceived(link.Id, m.Payload, now, effects);
        }
        catch (FormatException e)
        {
            Learners.DropForFault(link, e.Message, now, effects);
        }
    }
}
