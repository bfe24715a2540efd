using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election.Polling;

/// <summary>
/// ZooKeeper's first election algorithm (<c>electionAlg=0</c>): a looking server polls every peer for its present vote, counts the votes, adopts the
/// best vote for a live candidate, and repeats until a quorum agrees on one. <c>docs/inside/election.md</c> explains the rules.
/// </summary>
internal sealed class PollingElection : IElection
{
    /// <summary>The maximum in ms to which late replies can extend the timeout of a poll.</summary>
    private const int MaxExtendedTimeout = 5_000;

    private readonly ElectionOptions _options;
    private readonly SortedDictionary<ServerId, VoteReply> _replies = [];
    private readonly SortedSet<ServerId> _down = [];
    private QuorumConfiguration _configuration;
    private ElectionCounters _counters;
    private bool _started;
    private bool _polling;
    private long _poll;
    private int _pause;
    private int _timeout;
    private long _extendedInPoll;
    private Zxid _lastZxid;
    private Epoch _currentEpoch;
    private ServerId? _foreign;

    /// <summary>Creates an election. Use <see cref="ElectionFactory"/>, which checks the arguments.</summary>
    internal PollingElection(ServerId self, QuorumConfiguration configuration, ElectionOptions options)
    {
        Self = self;
        _configuration = configuration;
        _options = options;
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
    public long? NextDeadline { get; private set; }

    /// <inheritdoc/>
    public void Step(ElectionInput input, Now now, List<Effect> effects)
    {
        switch (input)
        {
            case ElectionInput.StartLooking start:
                (_lastZxid, _currentEpoch, _started) = (start.LastZxid, start.CurrentEpoch, true);
                _foreign = start.ForeignLeader;
                Round++;
                State = ReplicaRole.Looking;
                CurrentVote = InitialVote;
                (_pause, _timeout) = (_options.PollInterval, _options.PollTimeout);
                BeginPoll(now, effects);
                break;
            case ElectionInput.Withdraw:
                (_started, State, _polling, NextDeadline) = (false, ReplicaRole.Looking, false, null);
                break;
            case ElectionInput.FollowEstablishedLeader(var vote, _):
                Follow(vote);
                break;
            case ElectionInput.MessageReceived { From: var from, Message: var message }:
                Receive(from, message, now, effects);
                break;
            case ElectionInput.PeerConnected(var peer):
                Connect(peer, now, effects);
                break;
            case ElectionInput.PeerLost(var peer):
                Lose(peer, now, effects);
                break;
            case ElectionInput.EpochEstablished(var epoch):
                CurrentVote = _started && State != ReplicaRole.Looking ? CurrentVote with { PeerEpoch = epoch } : CurrentVote;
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

        Invariant.That(State != ReplicaRole.Leading || CurrentVote.Leader == Self, $"server {Self} leads, but votes for {CurrentVote.Leader}");
    }

    private Vote InitialVote => _configuration.InitialVote(Self, _lastZxid, _currentEpoch);

    private bool Looks => _started && State == ReplicaRole.Looking;

    private void Follow(Vote vote)
    {
        if (_configuration.CanLead(vote.Leader) && vote.Leader != Self)
        {
            _started = true;
            (State, CurrentVote) = (_configuration.StateUnder(vote.Leader, Self), vote);
            _polling = false;
            _replies.Clear();
            NextDeadline = null;
        }
    }

    private void BeginPoll(Now now, List<Effect> effects)
    {
        _poll++;
        _polling = true;
        _replies.Clear();
        NextDeadline = now.Monotonic + _timeout;
        foreach (var peer in Voters())
        {
            effects.Add(new ElectionEffect.Send(peer, new VoteRequest(_poll)));
        }

        CountWhenComplete(now, effects);
    }

    private void Receive(ServerId from, ElectionMessage message, Now now, List<Effect> effects)
    {
        if (from == Self || !_configuration.Contains(from))
        {
            _counters = _counters with { UnknownSenders = _counters.UnknownSenders + 1 };
            if (from != Self && from.IsServer && message is VoteRequest asked)
            {
                // A server that is about to be added, or was removed, has no vote, but may follow as a learner.
                Answer(from, asked, effects);
            }

            return;
        }

        switch (message)
        {
            case VoteRequest request:
                _down.Remove(from);
                Answer(from, request, effects);
                break;
            case VoteReply reply when !IsAcceptable(from, reply):
                _counters = _counters with { Malformed = _counters.Malformed + 1 };
                break;
            case VoteReply reply:
                _down.Remove(from);
                TakeReply(from, reply, now, effects);
                break;
            default:
                _counters = _counters with { OtherAlgorithm = _counters.OtherAlgorithm + 1 };
                break;
        }
    }

    private void Answer(ServerId from, VoteRequest request, List<Effect> effects)
    {
        if (_started && _configuration.Votes(Self))
        {
            effects.Add(new ElectionEffect.Send(from, new VoteReply(request.Poll, CurrentVote, State)));
        }
    }

    private bool IsAcceptable(ServerId from, VoteReply reply) =>
        VoteRules.IsWellFormed(reply.Vote)
        && _configuration.Votes(from)
        && _configuration.IsVoteOf(from, reply.Vote)
        && reply.State is ReplicaRole.Looking or ReplicaRole.Following or ReplicaRole.Leading
        && (reply.State != ReplicaRole.Leading || reply.Vote.Leader == from);

    private void TakeReply(ServerId from, VoteReply reply, Now now, List<Effect> effects)
    {
        // The answer to an earlier poll may contain a vote that its sender has changed since.
        if (Looks && _polling && reply.Poll == _poll)
        {
            _foreign = from == _foreign && reply.State != ReplicaRole.Leading ? null : _foreign;
            _replies[from] = reply;
            CountWhenComplete(now, effects);
        }
        else if (Looks && _extendedInPoll != _poll && !_replies.ContainsKey(from))
        {
            // The reply is late, so the round trip may be longer than the timeout. Extend the timeout, because otherwise no poll would ever count a reply.
            (_timeout, _extendedInPoll) = (Math.Max(_timeout, Math.Min(2 * _timeout, MaxExtendedTimeout)), _poll);
        }
    }

    private void CountWhenComplete(Now now, List<Effect> effects)
    {
        if (Voters().All(peer => _replies.ContainsKey(peer) || _down.Contains(peer)))
        {
            Count(now, effects);
        }
    }

    private void Count(Now now, List<Effect> effects)
    {
        var votes = new SortedDictionary<ServerId, Vote>(_replies.ToDictionary(entry => entry.Key, entry => entry.Value.Vote));
        if (_configuration.Votes(Self))
        {
            votes[Self] = CurrentVote;
        }

        if (_foreign is { } foreign)
        {
            // Otherwise servers that try to follow a foreign leader would direct each other to it forever.
            votes.Remove(foreign);
        }

        // A vote for a server that did not answer must not elect it, because it is probably down (ZOOKEEPER-569).
        var valid = votes.Where(entry => votes.ContainsKey(entry.Value.Leader) && !(entry.Value == VoteRules.None && _configuration.IsWitness(entry.Key))).ToList();
        foreach (var candidate in valid.Select(entry => entry.Value.Leader).Distinct().Order().ToList())
        {
            var backers = valid.Where(entry => entry.Value.Leader == candidate).Select(entry => entry.Key).ToList();
            if (votes[candidate].Leader == candidate && _configuration.IsQuorum(backers))
            {
                Become(votes[candidate], effects);
                return;
            }
        }

        var best = valid.Select(entry => entry.Value).Append(InitialVote).Max();
        _pause = best == CurrentVote ? Math.Min(2 * _pause, _options.PollIntervalMax) : _options.PollInterval;
        _polling = false;
        NextDeadline = now.Monotonic + _pause;
        CurrentVote = best;
    }

    private void Become(Vote vote, List<Effect> effects)
    {
        Invariant.That(_configuration.CanLead(vote.Leader), $"server {vote.Leader} was elected but may not lead");
        State = _configuration.StateUnder(vote.Leader, Self);
        CurrentVote = vote;
        _polling = false;
        _replies.Clear();
        NextDeadline = null;
        effects.Add(new ElectionEffect.Elected(vote.Leader, Round));
    }

    private void Connect(ServerId peer, Now now, List<Effect> effects)
    {
        _foreign = peer == _foreign ? null : _foreign;
        _down.Remove(peer);
        if (!Looks || !Voters().Contains(peer))
        {
            return;
        }

        if (!_polling)
        {
            BeginPoll(now, effects);
        }
        else if (!_replies.ContainsKey(peer))
        {
            effects.Add(new ElectionEffect.Send(peer, new VoteRequest(_poll)));
        }
    }

    private void Lose(ServerId peer, Now now, List<Effect> effects)
    {
        if (peer == Self || !_configuration.Contains(peer))
        {
            return;
        }

        _down.Add(peer);
        _replies.Remove(peer);
        if (Looks && _polling)
        {
            CountWhenComplete(now, effects);
        }
    }

    private void Reconfigure(QuorumConfiguration configuration, Now now, List<Effect> effects)
    {
        _configuration = configuration;
        _down.RemoveWhere(id => !configuration.Contains(id));
        if (Looks)
        {
            CurrentVote = configuration.CanLead(CurrentVote.Leader) ? CurrentVote : InitialVote;
            BeginPoll(now, effects);
        }
        else if (_started)
        {
            // A server that has gained or lost its vote keeps its leader, but must report its new role.
            State = configuration.StateUnder(CurrentVote.Leader, Self);
        }
    }

    private void Tick(Now now, List<Effect> effects)
    {
        if (!Looks || now.Monotonic < NextDeadline)
        {
            return;
        }

        if (_polling)
        {
            Count(now, effects);
        }
        else
        {
            BeginPoll(now, effects);
        }
    }

    private IEnumerable<ServerId> Voters() => _configuration.Participants.Where(peer => peer != Self && _configuration.Votes(peer));
}

/// <summary>The answer to a <see cref="VoteRequest"/>.</summary>
/// <param name="Poll">The number of the poll.</param>
/// <param name="Vote">The present vote. A server that has a leader votes for it.</param>
/// <param name="State">The role of the sender.</param>
internal sealed record VoteReply(long Poll, Vote Vote, ReplicaRole State) : ElectionMessage;

/// <summary>Requests the present vote of a peer (LeaderElection).</summary>
/// <param name="Poll">The sender's number of this poll. The answer repeats it.</param>
internal sealed record VoteRequest(long Poll) : ElectionMessage;
