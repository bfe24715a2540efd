using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>
/// A group of elections on one thread, with a seeded network and a virtual clock. Messages are encoded as bytes. A model of ZAB establishes epochs,
/// and makes servers look for a leader again when they have lost their leader or their quorum. Without this model the servers would elect only once.
/// </summary>
internal sealed class ElectionNetwork : VirtualNetwork
{
    private const int DetectionDelay = 5;
    private const int SupervisionInterval = 10;
    private const int InitTimeout = 400;

    private readonly int _algorithm;
    private readonly ElectionOptions _options;
    private readonly Random _random;
    private readonly Dictionary<ServerId, ElectionServer> _servers = [];
    private readonly ElectionServer[] _inOrder;
    private readonly Dictionary<(ServerId Server, int Incarnation, ServerId Peer), int> _connected = [];

    internal ElectionNetwork(int algorithm, QuorumConfiguration configuration, int seed, NetworkFaults? faults = null, ElectionOptions? options = null)
        : base(new EventLoop())
    {
        _algorithm = algorithm;
        _options = options ?? new ElectionOptions { Secret = "the ensemble's secret"u8.ToArray() };
        _random = new Random(seed);
        Configuration = configuration;
        Faults = faults ?? NetworkFaults.None;
        foreach (var member in configuration.Members)
        {
            _servers[member.Id] = new ElectionServer(member.Id);
        }

        _inOrder = [.. _servers.Values.OrderBy(s => s.Id)];
        Schedule(SupervisionInterval, Supervise);
    }

    internal QuorumConfiguration Configuration { get; }

    internal NetworkFaults Faults { get; set; }

    internal long Time => Loop.Now / EventLoop.Millisecond;

    internal long MessagesSent { get; private set; }

    /// <summary>Whether the model of ZAB is active. Without it, the result of an election never changes.</summary>
    internal bool Supervised { get; set; } = true;

    /// <summary>Receives each message in transit (from, to, message). It may replace the message, or return null to drop it.</summary>
    internal Func<ServerId, ServerId, ElectionMessage, ElectionMessage?>? Interceptor { get; set; }

    internal ElectionServer this[int id] => _servers[new ServerId(id)];

    internal IEnumerable<ElectionServer> Running => _inOrder.Where(s => s.Running);

    internal static QuorumConfiguration Ensemble(int participants, int observers = 0) =>
        new(Zxid.Zero, Enumerable.Range(1, participants + observers)
            .Select(id => new Member(new ServerId(id), id <= participants ? MemberRole.Participant : MemberRole.Observer)));

    internal void Start(int id, Zxid? lastZxid = null, Epoch? epoch = null)
    {
        var server = this[id];
        Assert.False(server.Running);
        server.LastZxid = lastZxid ?? server.LastZxid;
        server.Epoch = epoch ?? server.Epoch;
        server.Incarnation++;
        server.Election = ElectionFactory.Create(_algorithm, server.Id, Configuration, _options, _random.Next());
        StartLooking(server);
        foreach (var peer in Running.Where(p => p != server && Passes(p, server)).ToList())
        {
            Connect(server, peer);
        }
    }

    internal void Crash(int id)
    {
        var server = this[id];
        foreach (var peer in Running.Where(p => p != server && Passes(p, server)).ToList())
        {
            Disconnect(peer, server);
        }

        server.Election = null;
        server.Incarnation++;
    }

    /// <summary>Cuts all connections between the given servers and the others.</summary>
    internal void Isolate(params int[] ids)
    {
        ElectionServer[] inside = [.. ids.Select(id => this[id])];
        ElectionServer[] outside = [.. _inOrder.Except(inside)];
        foreach (var one in inside)
        {
            foreach (var other in outside.Where(o => CanTalk(one, o)))
            {
                Disconnect(one, other);
                Disconnect(other, one);
            }
        }

        Partition(inside, outside);
    }

    public override void Heal()
    {
        var parted = Running.SelectMany(one => Running.Where(other => one.Id < other.Id && !Passes(one, other)).Select(other => (one, other))).ToList();
        base.Heal();
        parted.ForEach(pair => Connect(pair.one, pair.other));
    }

    internal void RunFor(long ms) => RunUntil(() => false, ms);

    /// <summary>Runs until the condition holds, or the time has passed.</summary>
    /// <returns>Whether the condition holds.</returns>
    internal bool RunUntil(Func<bool> condition, long ms)
    {
        var end = Loop.Now + (ms * EventLoop.Millisecond);
        while (!condition())
        {
            if (!Loop.RunNext(end))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>The leader that all running servers follow and that has a quorum, or null.</summary>
    internal ServerId? AgreedLeader()
    {
        var leaders = Running.Where(s => s.State == ReplicaRole.Leading).ToList();
        return leaders.Count == 1 && leaders[0].Synchronized
            && Running.All(s => s.State != ReplicaRole.Looking && s.Synchronized && s.VotedLeader == leaders[0].Id)
            ? leaders[0].Id
            : null;
    }

    internal void Step(ElectionServer server, ElectionInput input)
    {
        if (server.Election is not { } election)
        {
            return;
        }

        var effects = new List<Effect>();
        election.Step(input, new Now(Time, Time), effects);
        foreach (var effect in effects)
        {
            switch (effect)
            {
                case ElectionEffect.Send(var to, var message):
                    Send(server, to, message);
                    break;
                case ElectionEffect.Elected(var leader, var round):
                    Assert.Equal(leader, election.CurrentVote.Leader);
                    server.Elections.Add((leader, round));
                    server.Synchronized = false;
                    server.UnsynchronizedSince = Time;
                    break;
                case ElectionEffect.Superseded:
                    server.UnsynchronizedSince = Time - InitTimeout;
                    break;
                default:
                    Assert.Fail($"unexpected effect {effect}");
                    break;
            }
        }

        if (election.NextDeadline is { } deadline)
        {
            Schedule(Math.Max(deadline - Time, 0), () =>
            {
                if (server.Election == election && election.NextDeadline <= Time)
                {
                    Step(server, new ElectionInput.Tick());
                }
            });
        }
    }

    private void Send(ElectionServer from, ServerId to, ElectionMessage message)
    {
        MessagesSent++;
        if (Interceptor is not null)
        {
            if (Interceptor(from.Id, to, message) is not { } replaced)
            {
                return;
            }

            message = replaced;
        }

        var bytes = new ArrayBufferWriter<byte>();
        ElectionMessageCodec.Encode(bytes, message);
        var copies = _random.NextDouble() < Faults.Loss ? 0 : _random.NextDouble() < Faults.Duplication ? 2 : 1;
        for (var copy = 0; copy < copies; copy++)
        {
            var (receiver, incarnation) = (_servers[to], from.Incarnation);
            var delay = _random.Next(Faults.MinDelay, Faults.MaxDelay + 1) * EventLoop.Millisecond;
            Carry(from, receiver, delay, Arrive, inOrder: !Faults.Reorders);

            void Arrive()
            {
                // A connection ends with the incarnation of either server, and transfers nothing across a partition.
                if (from.Incarnation == incarnation && Passes(from, receiver))
                {
                    Step(receiver, new ElectionInput.MessageReceived(from.Id, ElectionMessageCodec.Decode(bytes.WrittenMemory)));
                }
            }
        }
    }

    private void Connect(ElectionServer one, ElectionServer other)
    {
        var incarnations = (one.Incarnation, other.Incarnation);
        Schedule(1, () =>
        {
            if ((one.Incarnation, other.Incarnation) == incarnations && Passes(one, other))
            {
                NotifyConnected(one, other);
                NotifyConnected(other, one);
            }
        });
    }

    private void NotifyConnected(ElectionServer server, ElectionServer peer)
    {
        // A host never reports a new connection before the end of the previous one.
        if (_connected.Remove((server.Id, server.Incarnation, peer.Id)))
        {
            Step(server, new ElectionInput.PeerLost(peer.Id));
        }

        _connected.Add((server.Id, server.Incarnation, peer.Id), peer.Incarnation);
        Step(server, new ElectionInput.PeerConnected(peer.Id));
    }

    private void Disconnect(ElectionServer server, ElectionServer peer)
    {
        var (incarnation, peerIncarnation) = (server.Incarnation, peer.Incarnation);
        Schedule(DetectionDelay, () =>
        {
            if (server.Incarnation == incarnation
                && (peer.Incarnation != peerIncarnation || !Passes(server, peer))
                && _connected.TryGetValue((server.Id, incarnation, peer.Id), out var known) && known == peerIncarnation)
            {
                _connected.Remove((server.Id, incarnation, peer.Id));
                Step(server, new ElectionInput.PeerLost(peer.Id));
            }
        });
    }

    private void Supervise()
    {
        Schedule(SupervisionInterval, Supervise);
        if (!Supervised)
        {
            return;
        }

        foreach (var leader in Running.Where(s => s.State == ReplicaRole.Leading).ToList())
        {
            SuperviseLeader(leader);
        }

        foreach (var learner in Running.Where(s => s.State is ReplicaRole.Following or ReplicaRole.Observing).ToList())
        {
            SuperviseLearner(learner);
        }
    }

    private void SuperviseLeader(ElectionServer leader)
    {
        var followers = Running.Where(s => s.State == ReplicaRole.Following && s.VotedLeader == leader.Id && Passes(s, leader)).ToList();
        var quorum = Configuration.IsQuorum([leader.Id, .. followers.Select(s => s.Id)]);
        if (quorum && !leader.Synchronized)
        {
            leader.Epoch = followers.Append(leader).Max(s => s.Epoch).Next();
            leader.LastZxid = Zxid.Of(leader.Epoch, 1);
            Synchronize(leader, leader.Epoch);
        }
        else if (quorum)
        {
            leader.UnsynchronizedSince = Time;
        }
        else if (Time - leader.UnsynchronizedSince > InitTimeout)
        {
            StartLooking(leader);
        }
    }

    private void SuperviseLearner(ElectionServer learner)
    {
        var leader = _servers[learner.VotedLeader];
        var reachable = CanTalk(learner, leader);
        if (reachable && leader.State == ReplicaRole.Leading && leader.Synchronized)
        {
            learner.UnsynchronizedSince = Time;
            if (!learner.Synchronized || learner.Epoch != leader.Epoch)
            {
                (learner.Epoch, learner.LastZxid) = (leader.Epoch, leader.LastZxid);
                Synchronize(learner, leader.Epoch);
            }
        }
        else if ((!reachable && Time - learner.UnsynchronizedSince > 2 * DetectionDelay) || Time - learner.UnsynchronizedSince > InitTimeout)
        {
            StartLooking(learner);
        }
    }

    private void Synchronize(ElectionServer server, Epoch epoch)
    {
        server.Synchronized = true;
        server.UnsynchronizedSince = Time;
        Step(server, new ElectionInput.EpochEstablished(epoch));
    }

    private void StartLooking(ElectionServer server)
    {
        server.Synchronized = false;
        Step(server, new ElectionInput.StartLooking(server.LastZxid, server.Epoch));
    }

    private void Schedule(long delay, Action action) => Loop.After(delay * EventLoop.Millisecond, action);
}
