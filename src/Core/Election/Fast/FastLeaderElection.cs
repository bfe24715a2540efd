using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election.Fast;

/// <summary>
/// ZooKeeper's FastLeaderElection (<c>electionAlg=3</c>): every looking server sends its vote, adopts a better one, and decides when a quorum backs
/// the same vote. A server that has a leader reports that leader to looking servers. <c>docs/inside/election.md</c> explains the rules.
/// </summary>
/// <remarks>
/// A candidate whose connection is lost is not elected until it sends a message or reconnects. A server that has
/// abandoned a leader does not count itself for that leader's quorum, because it would return to it. Observers and
/// other servers without a vote adopt the participants' vote; their notifications are answered but not counted.
/// </remarks>
internal sealed class FastLeaderElection : IElection
{
    private const int AbstentionTime = 10_000;

    /// <summary>The time in ms for which a server with more history lets a new leader establish its epoch.</summary>
    private const int MaxJoinDelay = 1_000;

    private readonly ElectionOptions _options;
    private readonly ResendTimer _resend;
    private readonly ReceivedVotes _inRound = new();
    private readonly ReceivedVotes _outOfElection = new();
    private readonly SortedSet<ServerId> _looking = [];
    private readonly SortedSet<ServerId> _rivals = [];
    private readonly Dictionary<ServerId, VoteNotification> _answered = [];
    private readonly SortedSet<ServerId> _down = [];
    private readonly Dictionary<ServerId, long> _seenLookingAt = [];
    private readonly RejectedCandidates _rejected;
    private QuorumConfiguration _configuration;
    private ElectionCounters _counters;
    private bool _started;
    private bool _isEstablished;
    private long _clock;
    private ElectionInput.StartLooking _start = new(Zxid.Zero, Epoch.None);
    private long? _finalizeAt;
    private long? _abstainsUntil;
    private long? _undecidedSince;

    /// <summary>Creates an election. Use <see cref="ElectionFactory"/>, which checks the arguments.</summary>
    internal FastLeaderElection(ServerId self, QuorumConfiguration configuration, ElectionOptions options)
    {
        Self = self;
        _configuration = configuration;
        _options = options;
        _resend = new ResendTimer(options);
        _rejected = new RejectedCandidates(options);
    }

    /// <inheritdoc/>
    public ServerId Self { get; }

    /// <inheritdoc/>
    public ReplicaRole State { get; private set; }

    /// <inheritdoc/>
    public long Round { get; private set; }

    /// <inheritdoc/>
    public Vote CurrentVote { get; private set; }

    /// <inheritdoc/>
    public ElectionCounters Counters => _counters;

    /// <inheritdoc/>
    public long? NextDeadline => new[] { _finalizeAt, _abstainsUntil, _resend.Due, StallDeadline }.Min();

    /// <summary>The notification that this server sends now, or null before its first start.</summary>
    internal VoteNotification? CurrentNotification =>
        !_started ? null
        : _abstainsUntil is null ? new VoteNotification(CurrentVote, Round, State)
        : new VoteNotification(new Vote(Self, Zxid.Zero, Epoch.None), 1, ReplicaRole.Looking);

    /// <inheritdoc/>
    public void Step(ElectionInput input, Now now, List<Effect> effects)
    {
        switch (input)
        {
            case ElectionInput.StartLooking { FailedToLead: true } start when _configuration.CanElectWithout(Self, _down):
                Abstain(start, now, effects);
                break;
            case ElectionInput.StartLooking start:
                (_start, _started) = (start, true);
                _seenLookingAt.Clear();
                _rivals.Clear();
                _rejected.OnStart();
                if (start.UnresponsiveLeader is { } unresponsive)
                {
                    Reject(unresponsive);
                }

                BeginRound(now, effects);
                break;
            case ElectionInput.Withdraw:
                (_started, State, _finalizeAt, _abstainsUntil) = (false, ReplicaRole.Looking, null, null);
                _resend.Stop();
                break;
            case ElectionInput.FollowEstablishedLeader(var vote, var round):
                Follow(vote, round, effects);
                break;
            case ElectionInput.MessageReceived { From: var from, Message: VoteNotification notification }:
                Receive(from, notification, now, effects);
                break;
            case ElectionInput.MessageReceived:
                _counters = _counters with { OtherAlgorithm = _counters.OtherAlgorithm + 1 };
                break;
            case ElectionInput.PeerConnected(var peer):
                Connect(peer, effects);
                break;
            case ElectionInput.PeerLost(var peer):
                Lose(peer, now, effects);
                break;
            case ElectionInput.EpochEstablished(var epoch):
                Establish(epoch, effects);
                break;
            case ElectionInput.ConfigurationChanged(var configuration):
                Reconfigure(configuration, now, effects);
                break;
            case ElectionInput.Tick:
                Tick(now, effects);
                break;
            default:
                throw new InvariantViolationException($"election input {input} has no handler");
        }

        var isUndecided = Looks && _abstainsUntil is null && _finalizeAt is null && _configuration.Votes(Self)
            && _configuration.IsQuorum([Self, .. _inRound.Looking(upTo: null)]);
        _undecidedSince = isUndecided ? _undecidedSince ?? now.Monotonic : null;
        Invariant.That(State != ReplicaRole.Leading || CurrentVote.Leader == Self, $"server {Self} leads, but votes for {CurrentVote.Leader}");
    }

    /// <summary>
    /// The vote at the beginning of a round. During a leadership transfer, the old leader votes for its successor, as if the successor had one more
    /// transaction than the old leader. This vote beats the votes of all former followers, so they adopt it. If the successor lacks a transaction after
    /// all, ZAB's discovery detects it, as with every vote.
    /// </summary>
    private Vote InitialVote => _start.Successor is { } successor && _configuration.CanLead(successor)
        && !_down.Contains(successor) && !_rejected.Contains(successor) && _start.LastZxid.Counter != Zxid.LastCounter
        ? new Vote(successor, _start.LastZxid.Next(), _start.CurrentEpoch)
        : _configuration.InitialVote(Self, _start.LastZxid, _start.CurrentEpoch);

    /// <summary>Whether the last leader has named this server. None of its followers can have a better vote.</summary>
    private bool IsSuccessor => CurrentVote.Leader == Self
        && CurrentVote > new Vote(Self, _start.LastZxid, _start.CurrentEpoch);

    private bool Looks => _started && State == ReplicaRole.Looking;

    /// <summary>The monotonic time in ms at which an undecided round is replaced by another one, or null.</summary>
    private long? StallDeadline => _undecidedSince is null ? null
        : IsCandidateRefused() ? _undecidedSince + _rejected.TimeToReject(IsOutvoted())
        : _rejected.IsEmpty ? null
        : _undecidedSince + _rejected.TimeToGiveUp;

    /// <summary>
    /// Whether this server backs only candidates that it reaches, and follows only one that reports its victory. An
    /// empty server adopts every vote instead, because empty servers must not elect each other while one has data.
    /// </summary>
    private bool NeedsContact => _start.CurrentEpoch != Epoch.None && _configuration.Votes(Self);

    private bool MayReject(ServerId candidate) => candidate != Self && NeedsContact;

    private bool Accepts(ServerId candidate) =>
        !MayReject(candidate) || (_inRound.Of(candidate) is not null && !_rejected.Contains(candidate));

    /// <summary>
    /// Whether another server backs a better candidate that this one does not accept. That server should give up its
    /// candidate first, because this server's candidate may then win.
    /// </summary>
    private bool IsOutvoted() => _inRound.Looking(upTo: null).Except(_inRound.Looking(CurrentVote)).Any(Accepts);

    private void Reject(ServerId candidate)
    {
        if (MayReject(candidate))
        {
            _rejected.Add(candidate);
        }
    }

    /// <summary>Whether a quorum without the candidate would back this server's vote if all accepted it.</summary>
    private bool IsCandidateRefused() => CurrentVote != VoteRules.None && MayReject(CurrentVote.Leader)
        && _configuration.IsQuorum([Self, .. _inRound.Looking(CurrentVote).Where(s => s != CurrentVote.Leader)]);

    /// <summary>
    /// Abstains for a while, because this server was elected but could not lead. It only asks whether another server leads. To ask, it sends a vote of round 1,
    /// which servers in later rounds do not count. Without the abstention, a server with the best history would be elected again and again, and no leader would
    /// ever serve.
    /// </summary>
    private void Abstain(ElectionInput.StartLooking start, Now now, List<Effect> effects)
    {
        (_start, _started, State, _abstainsUntil) = (start, true, ReplicaRole.Looking, now.Monotonic + AbstentionTime);
        Propose(VoteRules.None);
        _inRound.Clear();
        _outOfElection.Clear();
        SendToAll(now, effects);
    }

    private void BeginRound(Now now, List<Effect> effects)
    {
        _abstainsUntil = null;
        _clock++;
        Invariant.That(VoteRules.IsRound(_clock), $"round {_clock} is out of range");
        State = ReplicaRole.Looking;
        Round = _clock;
        _outOfElection.Clear();
        Propose(InitialVote);
        _inRound.Clear();
        SendToAll(now, effects);
        Decide(now, effects);
    }

    private void Follow(Vote vote, long round, List<Effect> effects)
    {
        if (!VoteRules.IsRound(round) || !_configuration.CanLead(vote.Leader) || vote.Leader == Self)
        {
            return;
        }

        (_start, _started, _abstainsUntil) = (_start with { Successor = null }, true, null);
        (CurrentVote, Round, _clock) = (vote, round, Math.Max(_clock, round));
        State = _configuration.StateUnder(vote.Leader, Self);
        _finalizeAt = null;
        _resend.Stop();
        _inRound.Clear();
        _outOfElection.Clear();
        SendToLooking(effects);
    }

    private void Propose(Vote vote) => (CurrentVote, _finalizeAt, _undecidedSince) = (vote, null, null);

    private void Receive(ServerId from, VoteNotification notification, Now now, List<Effect> effects)
    {
        if (from == Self || !_configuration.Contains(from))
        {
            _counters = _counters with { UnknownSenders = _counters.UnknownSenders + 1 };
            AnswerNonMember(from, notification, effects);
            return;
        }

        if (!notification.IsAcceptable(from, _configuration))
        {
            _counters = _counters with { Malformed = _counters.Malformed + 1 };
            return;
        }

        _down.Remove(from);
        NoteState(from, notification.State);
        if (!_started)
        {
            return;
        }

        if (State != ReplicaRole.Looking || !_configuration.Votes(from))
        {
            if (notification.State == ReplicaRole.Looking)
            {
                AnswerWithoutCounting(from, notification, effects);
            }
            else if (State == ReplicaRole.Leading && notification.State == ReplicaRole.Leading)
            {
                ReceiveFromRival(from, notification.Vote.PeerEpoch, effects);
            }
        }
        else if (notification.State == ReplicaRole.Looking)
        {
            ReceiveFromLooking(from, notification, now, effects);
        }
        else if (notification.Vote.Leader != _start.ForeignLeader)
        {
            // Otherwise servers that try to follow a foreign leader would direct each other to it forever.
            ReceiveFromElected(from, notification, now, effects);
        }
    }

    /// <summary>
    /// Answers a server outside the configuration, which is about to be added or was removed. Such a server has no vote, but it may follow as a
    /// learner and so needs to know the leader.
    /// </summary>
    private void AnswerNonMember(ServerId from, VoteNotification notification, List<Effect> effects)
    {
        if (from == Self || !from.IsServer || !VoteRules.IsRound(notification.Round) || !VoteRules.IsWellFormed(notification.Vote))
        {
            return;
        }

        if (notification.State != ReplicaRole.Looking)
        {
            _looking.Remove(from);
            return;
        }

        _looking.Add(from);
        if (_started)
        {
            AnswerWithoutCounting(from, notification, effects);
        }
    }

    /// <summary>
    /// Answers a looking server without adopting its vote. If this server is looking too, and the sender believes that it has a vote, the sender replies to
    /// the answer with the same notification again. To end that loop, this server ignores every second identical notification.
    /// </summary>
    private void AnswerWithoutCounting(ServerId from, VoteNotification notification, List<Effect> effects)
    {
        if (!_answered.Remove(from, out var last) || last != notification || State != ReplicaRole.Looking)
        {
            _answered[from] = notification;
            Answer(from, effects);
        }
    }

    /// <summary>Of two elected servers, the one without followers should not wait for its timeout.</summary>
    private void ReceiveFromRival(ServerId from, Epoch epoch, List<Effect> effects)
    {
        if (_isEstablished && epoch < CurrentVote.PeerEpoch)
        {
            Answer(from, effects);
        }
        else if (!_isEstablished && epoch > CurrentVote.PeerEpoch && from != _start.ForeignLeader)
        {
            effects.Add(new ElectionEffect.Superseded(from));
        }
    }

    private void NoteState(ServerId from, ReplicaRole state)
    {
        _ = state == ReplicaRole.Leading ? _rivals.Add(from) : _rivals.Remove(from);
        if (state == ReplicaRole.Looking)
        {
            _looking.Add(from);
            _start = _start.ForeignLeader == from ? _start with { ForeignLeader = null } : _start;

            // The sender's earlier notifications as follower or leader are out of date, and must not help to identify a leader.
            _outOfElection.Forget(from);
        }
        else
        {
            _looking.Remove(from);
        }
    }

    private void ReceiveFromLooking(ServerId from, VoteNotification notification, Now now, List<Effect> effects)
    {
        if (_abstainsUntil is not null)
        {
            return;
        }

        // The sender may win an earlier round before it learns of this one.
        _seenLookingAt[from] = now.Monotonic;
        if (notification.Round < Round)
        {
            Answer(from, effects);
            return;
        }

        var isNewRound = notification.Round > Round;
        if (isNewRound)
        {
            Round = _clock = notification.Round;
            _inRound.Clear();
            Propose(InitialVote);
        }

        if (_inRound.Of(from) is null)
        {
            // The sender needs time to adopt a vote, too.
            _undecidedSince = null;
        }

        // Within a round a vote only gets better. A worse one is an older message that arrived late.
        if (_inRound.Of(from) is not { State: ReplicaRole.Looking } known || known.Vote <= notification.Vote)
        {
            _inRound.Record(from, notification);
        }

        // The sender may be the candidate of a vote that another server has passed on earlier.
        var best = _inRound.BestOfLooking(v => (v == notification.Vote || v.Leader == from) && Accepts(v.Leader));
        if (best > CurrentVote)
        {
            Propose(best);
            SendToAll(now, effects);
        }
        else if (isNewRound)
        {
            SendToAll(now, effects);
        }
        else if (notification.Vote < CurrentVote)
        {
            // This server's own notification may have been lost. Without this answer the sender would wait for the next resend.
            Answer(from, effects);
        }

        Decide(now, effects);
    }

    private void ReceiveFromElected(ServerId from, VoteNotification notification, Now now, List<Effect> effects)
    {
        _outOfElection.Record(from, notification);
        var leader = notification.Vote.Leader;
        if (NeedsContact && _abstainsUntil is null && _seenLookingAt.TryGetValue(leader, out var seenAt))
        {
            // The leader was elected while this server was looking, so this server has not just abandoned it.
            var hasMoreHistory = _configuration.CanLead(Self)
                && new Vote(leader, _start.LastZxid, _start.CurrentEpoch) > notification.Vote;
            if (hasMoreHistory && now.Monotonic - seenAt < MaxJoinDelay)
            {
                // Joining before the leader has established its epoch would make it step down.
                return;
            }

            if (notification.State == ReplicaRole.Leading && !hasMoreHistory && !_rejected.Contains(leader))
            {
                Become(notification.Vote, notification.Round, effects);
                Answer(leader, effects);
                return;
            }
        }

        if (notification.Round == Round)
        {
            _inRound.Record(from, notification);
            if (IsEstablished(_inRound, notification))
            {
                Join(_inRound, notification, effects);
                return;
            }
        }

        if (IsEstablished(_outOfElection, notification))
        {
            Join(_outOfElection, notification, effects);
            return;
        }

        Decide(now, effects);
    }

    /// <summary>
    /// Whether a leader is established. A quorum must name it, and the leader itself must have reported that it leads. If this server is the leader, the
    /// quorum must have elected it in its present round. Without these conditions, followers that have not noticed the loss of their leader could direct a
    /// server to that lost leader. A server that has just started, and has not abandoned a leader, counts itself in that quorum, because the leader may be
    /// waiting for only this server.
    /// </summary>
    private bool IsEstablished(ReceivedVotes votes, VoteNotification notification)
    {
        var leader = notification.Vote.Leader;
        var confirmed = leader == Self ? notification.Round == Round && _abstainsUntil is null : votes.Of(leader)?.State == ReplicaRole.Leading && IsToBeJoined(notification.Vote);
        var backers = votes.Backers(notification);
        return confirmed && _configuration.IsQuorum(_start.IsAfterLoad && leader != Self ? [.. backers, Self] : backers);
    }

    /// <summary>
    /// While this server abstains, it joins only a leader with a later epoch. This server has more history, so joining a leader that has not established its
    /// epoch would make that leader step down.
    /// </summary>
    private bool IsToBeJoined(Vote leader) => _abstainsUntil is null || leader.PeerEpoch > _start.CurrentEpoch;

    private void Join(ReceivedVotes votes, VoteNotification notification, List<Effect> effects)
    {
        var leaders = votes.Of(notification.Vote.Leader) ?? notification;
        Become(leaders.Vote, leaders.Round, effects);
    }

    private void Decide(Now now, List<Effect> effects)
    {
        if (MayReject(CurrentVote.Leader) || !IsBacked(out var backers) || _down.Contains(CurrentVote.Leader))
        {
            _finalizeAt = null;
            return;
        }

        _finalizeAt ??= now.Monotonic + _options.FinalizeWait;
        if (now.Monotonic >= _finalizeAt || IsSuccessor || IsNoBetterVotePossible(backers))
        {
            Become(CurrentVote, Round, effects);
        }
    }

    private bool IsBacked(out List<ServerId> backers)
    {
        var own = new VoteNotification(CurrentVote, Round, ReplicaRole.Looking);
        backers = _inRound.Backers(own);
        if (_configuration.Votes(Self))
        {
            backers.Add(Self);
        }

        return CurrentVote != VoteRules.None && _configuration.IsQuorum(backers);
    }

    /// <summary>Whether every voting server either backs this vote already or is disconnected. A server that reconnects in the meantime joins late.</summary>
    private bool IsNoBetterVotePossible(List<ServerId> backers) =>
        _configuration.Participants.All(id => !_configuration.Votes(id) || _down.Contains(id) || backers.Contains(id));

    private void Become(Vote vote, long round, List<Effect> effects)
    {
        Invariant.That(_configuration.CanLead(vote.Leader), $"server {vote.Leader} was elected but may not lead");
        Invariant.That(round <= _clock || vote.Leader != Self, $"server {Self} would lead in round {round}, beyond its clock {_clock}");
        State = _configuration.StateUnder(vote.Leader, Self);
        (CurrentVote, _isEstablished) = (vote, false);
        Round = round;
        _clock = Math.Max(_clock, round);
        (_start, _finalizeAt, _abstainsUntil) = (_start with { Successor = null }, null, null);
        _resend.Stop();
        _inRound.Clear();
        _outOfElection.Clear();
        effects.Add(new ElectionEffect.Elected(vote.Leader, round));
        SendToLooking(effects);
    }

    private void Connect(ServerId peer, List<Effect> effects)
    {
        _down.Remove(peer);
        _rejected.Remove(peer);
        _start = _start.ForeignLeader == peer ? _start with { ForeignLeader = null } : _start;
        if (peer != Self && _configuration.Contains(peer))
        {
            SendVote(peer, effects);
        }
        else if (peer != Self && peer.IsServer)
        {
            Answer(peer, effects);
        }
    }

    private void Lose(ServerId peer, Now now, List<Effect> effects)
    {
        _looking.Remove(peer);
        _answered.Remove(peer);
        if (!_configuration.Contains(peer) || peer == Self)
        {
            return;
        }

        _down.Add(peer);
        _inRound.Forget(peer);
        _outOfElection.Forget(peer);
        if (!Looks)
        {
            return;
        }

        if (CurrentVote.Leader == peer || (_abstainsUntil is not null && !_configuration.CanElectWithout(Self, _down)))
        {
            // Electing the lost server would cost a failed attempt to follow it. Only a new round makes the other servers drop their votes for it.
            BeginRound(now, effects);
        }
        else
        {
            Decide(now, effects);
        }
    }

    private void Establish(Epoch epoch, List<Effect> effects)
    {
        if (!_started || State == ReplicaRole.Looking)
        {
            return;
        }

        // Every server of the new leadership must send the same epoch. Otherwise servers that join late find no quorum that agrees.
        CurrentVote = CurrentVote with { PeerEpoch = epoch };
        _isEstablished = true;
        _rejected.Reset();
        SendToLooking(effects);
        foreach (var rival in _rivals.Except(_down).Where(_ => State == ReplicaRole.Leading))
        {
            Answer(rival, effects);
        }
    }

    private void Reconfigure(QuorumConfiguration configuration, Now now, List<Effect> effects)
    {
        _configuration = configuration;
        _inRound.KeepOnly(configuration);
        _outOfElection.KeepOnly(configuration);
        _down.RemoveWhere(id => !configuration.Contains(id));
        if (!Looks)
        {
            // A server that has gained or lost its vote keeps its leader, but must report its new role.
            State = _started ? configuration.StateUnder(CurrentVote.Leader, Self) : State;
            return;
        }

        if (CurrentVote < InitialVote || (CurrentVote != VoteRules.None && !configuration.CanLead(CurrentVote.Leader)))
        {
            BeginRound(now, effects);
        }
        else
        {
            Decide(now, effects);
        }
    }

    private void Tick(Now now, List<Effect> effects)
    {
        if (now.Monotonic >= _abstainsUntil)
        {
            BeginRound(now, effects);
        }

        if (!Looks)
        {
            return;
        }

        Decide(now, effects);
        if (Looks && _finalizeAt is null && now.Monotonic >= StallDeadline)
        {
            if (IsCandidateRefused())
            {
                Reject(CurrentVote.Leader);
            }
            else
            {
                _rejected.GiveUp();
            }

            BeginRound(now, effects);
        }

        if (State != ReplicaRole.Looking || now.Monotonic < _resend.Due)
        {
            return;
        }

        var interval = _resend.Interval;
        if (_down.Contains(CurrentVote.Leader) && IsBacked(out _))
        {
            Reject(CurrentVote.Leader);
            BeginRound(now, effects);
        }
        else
        {
            SendToAll(now, effects);
        }

        _resend.Advance(interval, now);
    }

    /// <summary>Sends the vote to all voters, and restarts the resend interval.</summary>
    private void SendToAll(Now now, List<Effect> effects)
    {
        _resend.Begin(now);
        foreach (var peer in _configuration.Participants.Where(id => id != Self))
        {
            SendVote(peer, effects);
        }
    }

    private void SendToLooking(List<Effect> effects)
    {
        foreach (var peer in _looking)
        {
            Answer(peer, effects);
        }
    }

    /// <summary>
    /// Sends the vote to a looking server. Does nothing if this server's own vote does not count. Without this rule, two looking servers could answer each
    /// other forever.
    /// </summary>
    private void Answer(ServerId peer, List<Effect> effects)
    {
        if (_configuration.Votes(Self))
        {
            SendVote(peer, effects);
        }
    }

    private void SendVote(ServerId peer, List<Effect> effects)
    {
        if (CurrentNotification is { } reported)
        {
            effects.Add(new ElectionEffect.Send(peer, reported));
        }
    }
}

/// <summary>The vote of a server (FastLeaderElection). The connection identifies the sender.</summary>
/// <param name="Vote">The vote. A server that has a leader votes for it.</param>
/// <param name="Round">The sender's round or, if it has a leader, the round in which the leader was elected. 1 or more.</param>
/// <param name="State">The role of the sender.</param>
internal sealed record VoteNotification(Vote Vote, long Round, ReplicaRole State) : ElectionMessage
{
    /// <summary>Checks the values of a notification. A server without weight, or a witness, may send an empty vote; any other must vote for a server that can lead.</summary>
    internal bool IsAcceptable(ServerId from, QuorumConfiguration configuration) =>
        VoteRules.IsRound(Round)
        && VoteRules.IsWellFormed(Vote)
        && State is >= ReplicaRole.Looking and <= ReplicaRole.Observing
        && (!configuration.Votes(from) || configuration.IsVoteOf(from, Vote))
        && (State != ReplicaRole.Leading || Vote.Leader == from)
        && (State != ReplicaRole.Observing || !configuration.Votes(from));
}

/// <summary>Stores the last notification of each server, and finds the servers that back the same leader.</summary>
internal sealed class ReceivedVotes
{
    private readonly SortedDictionary<ServerId, VoteNotification> _bySender = [];

    internal void Record(ServerId sender, VoteNotification notification) => _bySender[sender] = notification;

    internal void Forget(ServerId sender) => _bySender.Remove(sender);

    internal void Clear() => _bySender.Clear();

    internal VoteNotification? Of(ServerId sender) => _bySender.GetValueOrDefault(sender);

    /// <summary>The senders that back the same leader as the given notification, according to the last notification of each.</summary>
    internal List<ServerId> Backers(VoteNotification notification) =>
        [.. _bySender.Where(entry => Agree(entry.Value, notification)).Select(entry => entry.Key)];

    /// <summary>The looking senders whose votes are not better than the given one, or all if it is null.</summary>
    internal IEnumerable<ServerId> Looking(Vote? upTo) =>
        _bySender.Where(e => e.Value.State == ReplicaRole.Looking && !(e.Value.Vote > upTo)).Select(e => e.Key);

    /// <summary>The best vote of a looking sender that passes a filter, or the empty vote.</summary>
    internal Vote BestOfLooking(Func<Vote, bool> filter) => _bySender.Values
        .Where(n => n.State == ReplicaRole.Looking && filter(n.Vote)).Select(n => n.Vote).DefaultIfEmpty().Max();

    internal void KeepOnly(QuorumConfiguration configuration)
    {
        foreach (var (sender, notification) in _bySender.ToList())
        {
            if (!configuration.Votes(sender) || !configuration.IsVoteOf(sender, notification.Vote))
            {
                _bySender.Remove(sender);
            }
        }
    }

    /// <summary>
    /// Looking servers agree if the whole vote and the round are equal. Servers that have a leader agree if they name the same one in the same epoch:
    /// they may have joined it in different rounds and with different zxids (ZOOKEEPER-1732, ZOOKEEPER-1805).
    /// </summary>
    private static bool Agree(VoteNotification one, VoteNotification other) =>
        one.State == ReplicaRole.Looking || other.State == ReplicaRole.Looking
            ? one.Vote == other.Vote && one.Round == other.Round
            : one.Vote.Leader == other.Vote.Leader && one.Vote.PeerEpoch == other.Vote.PeerEpoch;
}

/// <summary>Schedules repetitions of a vote, which may have been lost. The interval doubles each time.</summary>
internal sealed class ResendTimer(ElectionOptions options)
{
    /// <summary>The present interval in ms.</summary>
    internal int Interval { get; private set; }

    /// <summary>The monotonic time in ms of the next repetition, or null.</summary>
    internal long? Due { get; private set; }

    internal void Begin(Now now) => (Interval, Due) = (options.ResendMin, now.Monotonic + options.ResendMin);

    /// <summary>
    /// Schedules the next repetition after twice the previous <paramref name="interval"/>, up to the maximum. Schedules nothing if the last repetition has
    /// ended the election.
    /// </summary>
    internal void Advance(int interval, Now now)
    {
        Interval = (int)Math.Min(2L * interval, options.ResendMax);
        Due = Due is null ? null : now.Monotonic + Interval;
    }

    internal void Stop() => Due = null;
}
