using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Failover;

/// <summary>
/// Changes the leader repeatedly under busy clients, and checks that the clients of the surviving servers keep their
/// connections and get all replies. All safety properties are checked too.
/// </summary>
public sealed class FailoverSimulation
{
    private const long millisecond = EventLoop.Millisecond;
    private const int rounds = 5;

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly SimEnsemble _world;
    private readonly InvariantCheckers _judges;

    private FailoverSimulation(long seed, SimulationProfile profile, Action<string>? listener)
    {
        _random = new SimRandom((ulong)seed);
        _world = new SimEnsemble(profile, _loop, new Trace(_loop, listener), _random);
        _judges = _world.Checks;
        _world.Servers.ForEach(s => s.Start());
        _world.Clients.ForEach(c => c.Start());
    }

    private SimServer Leader =>
        _world.Servers.Single(s => s.Replica?.Status is { Role: ReplicaRole.Leading, Serving: true });

    /// <summary>Kills, stops or replaces the leader, or breaks a link, in an otherwise healthy ensemble.</summary>
    /// <returns>The number of writes that were pending on connections which had to survive.</returns>
    public static int RunPlain(long seed, Action<string>? listener = null)
    {
        var simulation = new FailoverSimulation(seed, ProfileOf(seed), listener);
        return Enumerable.Range(0, rounds).Sum(_ => simulation.ChangeLeaderUnnoticed());
    }

    /// <summary>
    /// Changes the leader while clients move, writes are throttled, and servers are cut off or need snapshots.
    /// Connections may close then, so only safety and progress are checked.
    /// </summary>
    public static void RunRough(long seed, Action<string>? listener = null)
    {
        var profile = ProfileOf(seed) with
        {
            TickTime = seed % 4 == 1 ? 500 : 3_000,
            NumberingClients = 1,
            MaxDiffBytes = seed % 4 == 2 ? 4 : 1_000_000,
            RecentTxns = seed % 4 == 2 ? 1 : 1_000,
            MaxOutstanding = seed % 4 == 3 ? 2 : 20_000,
            ThrottleAbove = seed % 4 == 3 ? 2 : 0,
            MaxFlush = 20 * millisecond,
        };
        var simulation = new FailoverSimulation(seed, profile, listener);
        for (var i = 0; i < rounds; i++)
        {
            simulation.ChangeLeaderRoughly();
        }

        simulation.Settle();
    }

    /// <summary>Replaces the leader, and kills its successor in the first milliseconds after its election.</summary>
    public static void RunTwice(long seed, Action<string>? listener = null)
    {
        var profile = ProfileOf(seed) with { JoinDelay = seed % 7 * millisecond / 2 };
        var simulation = new FailoverSimulation(seed, profile, listener);
        for (var i = 0; i < rounds; i++)
        {
            simulation.KillNewLeader();
        }
    }

    private static SimulationProfile ProfileOf(long seed) => new()
    {
        Participants = seed % 3 == 0 ? 5 : 3,
        Observers = (int)(seed % 2),
        HasWitness = seed % 5 == 0,
        Clients = 5,
        NumberingClients = 2,
        LinearizableReads = true,
        ClientPause = 15 * millisecond,
        ClientWindow = 6,
        TickTime = 3_000,
        MaxFlush = 8 * millisecond,
        ThriftyDelay = seed % 4 < 2 ? 16 : 0,
        RecentTxns = 1_000,
        MaxDiffBytes = 1_000_000,
        SnapshotEvery = 100_000,
    };

    private int ChangeLeaderUnnoticed()
    {
        Settle();
        var (leader, fault) = (Leader, _random.Below(4));
        var survivors = _world.Clients.Where(c => fault >= 2 || c.Server != leader.Id)
            .ToDictionary(c => c, c => c.Drops);
        var pending = _judges.Requests.All.Count(r => r is { IsWrite: true, Returned: null }
            && r.Invoked > _loop.Now - (100 * millisecond) && survivors.ContainsKey(_world.Clients[r.Client]));
        switch (fault)
        {
            case 0:
                Kill(leader);
                break;
            case 1:
                Stop(leader);
                break;
            case 2:
                Transfer(leader);
                break;
            default:
                _world.Network.Break(leader, AnyOther(leader), 0);
                break;
        }

        Settle();
        if (survivors.Keys.FirstOrDefault(c => c.Drops != survivors[c]) is { } disturbed)
        {
            throw new PropertyViolatedException(
                "clients of surviving servers stay connected", $"{disturbed.Name} was disconnected by fault {fault}");
        }

        return pending;
    }

    private void KillNewLeader()
    {
        Settle();
        var (first, before) = (Leader, _world.Clients.ConvertAll(c => (Client: c, c.Server, c.Drops)));
        var isKilled = _world.Profile.Participants > 3;
        Action<SimServer> replace = isKilled ? Kill : Transfer;
        replace(first);
        SimServer? next = null;
        for (var end = _loop.Now + EventLoop.Second; next is null && _loop.RunNext(end);)
        {
            next = _world.Servers.Find(s => s != first && s.Election?.State == ReplicaRole.Leading);
        }

        Run(_random.Between(0, 4 * millisecond));
        Kill(next ??= first);
        Settle();
        var survivors = before.Where(b => b.Server != next.Id && !(isKilled && b.Server == first.Id));
        if (survivors.FirstOrDefault(b => b.Client.Drops != b.Drops).Client is { } disturbed)
        {
            throw new PropertyViolatedException(
                "clients of surviving servers stay connected", $"{disturbed.Name} was disconnected after {next.Name}");
        }
    }

    private void ChangeLeaderRoughly()
    {
        Settle();
        var leader = Leader;
        foreach (var client in _world.Clients.Where(_ => _random.Chance(0.4)))
        {
            client.BreakConnection(silently: false);
        }

        if (_random.Chance(0.3))
        {
            _random.Pick(_world.Clients).CloseSession();
        }

        Run(_random.Between(0, 200 * millisecond));
        var other = AnyOther(leader);
        switch (_random.Below(5))
        {
            case 0:
                Kill(leader);
                break;
            case 1:
                Transfer(leader);
                break;
            case 2:
                // The follower's clients cannot renew their sessions, and no other server lets them in.
                _world.Network.Partition([other], [.. _world.Servers.Where(s => s != other)]);
                other.PeerLost(leader.Id);
                leader.PeerLost(other.Id);
                Run(_world.Profile.TickTime < 1_000 ? 6 * EventLoop.Second : 300 * millisecond);
                _world.Network.Heal();
                break;
            default:
                // The leader's proposals stay uncommitted while the learner joins again.
                _world.Servers.Where(s => s != other).ToList().ForEach(s => s.Disk.Slowness = 20);
                Run(_random.Between(0, 100 * millisecond));
                _world.Network.Break(leader, other, _random.Between(0, 20 * millisecond));
                Run(300 * millisecond);
                _world.Servers.ForEach(s => s.Disk.Slowness = 1);
                break;
        }
    }

    private SimServer AnyOther(SimServer leader) => _random.Pick(_world.Servers.FindAll(s => s != leader));

    private void Transfer(SimServer leader) => leader.TransferLeadership(_random.Pick(
        _world.Servers.Take(_world.Profile.Participants).Where(s => s != leader && !s.IsWitness).ToList()).Id);

    private void Kill(SimServer server)
    {
        server.Crash();
        _world.Servers.ForEach(s => s.PeerLost(server.Id));
        _loop.After(_random.Between(100 * millisecond, 500 * millisecond), server.Start);
    }

    /// <summary>Stops a server as its host does. No write of its clients may take effect without a reply.</summary>
    private void Stop(SimServer server)
    {
        var clients = _world.Clients.FindAll(c => c.Server == server.Id && c.KeptResults == 0);
        var since = _loop.Now - (100 * millisecond);
        server.Post(new ReplicaInput.DrainClients());
        RunUntil(() => !((CheckedReplica)server.Replica!).HasPendingRequests, "the replies of a stopping server");
        var sent = _judges.Requests.All
            .Where(r => r.IsWrite && r.Invoked > since && clients.Contains(_world.Clients[r.Client])).ToList();
        server.ShutDown();
        Run(5 * millisecond);
        Kill(server);
        Settle();
        if (sent.Find(r => r.Returned is null && _judges.Sequence.ResultOf(r) is not null) is { } unanswered)
        {
            throw new PropertyViolatedException(
                "a stopping server answers what it has accepted", $"{unanswered} was executed without a reply");
        }
    }

    /// <summary>Runs until all servers serve, and each client has a reply to a new request.</summary>
    private void Settle()
    {
        Run(_random.Between(20 * millisecond, 50 * millisecond));
        RunUntil(() => _world.Servers.TrueForAll(s => s.Replica?.Status.Serving == true), "serving servers");
        var first = _judges.Requests.All.Count;
        RunUntil(
            () => _world.Clients.TrueForAll(c => c.Connected
                && _judges.Requests.All.Skip(first).Any(r => r.Client == c.Number && r.Returned is not null)),
            "replies to all clients");
        _judges.CompareStates(_world.Servers);
    }

    private void RunUntil(Func<bool> condition, string what)
    {
        for (var end = _loop.Now + _world.Profile.HealingTime; !condition(); Run(5 * millisecond))
        {
            if (_loop.Now > end)
            {
                throw new PropertyViolatedException("progress after healing", $"waited in vain for {what}");
            }
        }
    }

    private void Run(long time)
    {
        var end = _loop.Now + time;
        while (_loop.RunNext(end))
        {
            // Each event is checked when it happens.
        }
    }
}
