using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Liveness;

/// <summary>
/// Checks that writes continue whenever a majority works. The servers of a chosen majority keep working disks and
/// links among each other. All other servers, disks and links get faults that are never repaired. All safety
/// properties are checked too.
/// </summary>
internal sealed class LivenessSimulation
{
    /// <summary>The longest permitted time without a commit, from the last fault.</summary>
    public const long MaxPause = 5 * EventLoop.Second;

    private const long step = 25 * EventLoop.Millisecond;
    private const long observation = 12 * EventLoop.Second;

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly SimEnsemble _world;
    private readonly InvariantCheckers _judges;
    private readonly List<string> _faults = [];
    private long _lastFault;

    /// <summary>Starts an ensemble of ZAB and election only, and runs it until all servers serve.</summary>
    public LivenessSimulation(long seed, SimulationProfile profile, Action<string>? listener = null)
    {
        _random = new SimRandom((ulong)seed);
        _world = new SimEnsemble(profile, _loop, new Trace(_loop, listener), _random);
        _judges = _world.Checks;
        _world.Servers.ForEach(s => _loop.After(_random.Between(0, 200 * EventLoop.Millisecond), s.Start));
        Run(_random.Between(EventLoop.Second, 2 * EventLoop.Second));
        Run(profile.HealingTime, untilAllServe: true);
    }

    /// <summary>The servers, by id.</summary>
    public IReadOnlyList<SimServer> Servers => _world.Servers;

    /// <summary>The serving leader.</summary>
    public SimServer Leader => _world.Servers.Single(s =>
        s.Replica?.Status is { Role: Core.Quorum.ReplicaRole.Leading, Phase: ZabPhase.Broadcast });

    /// <summary>The number of commits so far.</summary>
    public int Commits => _judges.Broadcast.Sequence.Count;

    /// <summary>Returns the parameters of an ensemble with fast disks and links.</summary>
    public static SimulationProfile ProfileOf(int voters, bool hasWitness = false) => new()
    {
        Participants = voters,
        HasWitness = hasWitness,
        Bare = true,
        Clients = 0,
        MaxDiffBytes = 1_000_000,
        SnapshotEvery = 100_000,
    };

    /// <summary>Runs a seed, which chooses the ensemble, the majority and the faults.</summary>
    /// <returns>The longest time without a commit, from the last fault.</returns>
    /// <exception cref="PropertyViolatedException">That time exceeds <see cref="MaxPause"/>.</exception>
    public static long RunSeed(long seed, Action<string>? listener = null)
    {
        var profile = ProfileOf(seed % 3 == 0 ? 3 : 5, hasWitness: seed % 4 == 1) with
        {
            ElectionAlgorithm = seed % 10 == 0 ? 2 : 3,
            ThriftyDelay = (int)(seed % 2) * 16,
            JoinDelay = seed % 5 * EventLoop.Millisecond,
        };
        profile = seed % 7 < 2 && !profile.HasWitness ? profile with { RecentTxns = 1, MaxDiffBytes = 0 } : profile;
        var simulation = new LivenessSimulation(seed, profile, listener);
        simulation.InjectOutsideMajority();
        return simulation.RequireProgress();
    }

    /// <summary>Makes all further flushes of a server hang.</summary>
    public void Hang(SimServer server) => Inject($"the disk of {server.Name} hangs", () => server.Disk.Hangs = true);

    /// <summary>Ends a server.</summary>
    public void Kill(SimServer server) => Inject($"{server.Name} ends", server.Crash);

    /// <summary>Drops all messages in one direction.</summary>
    public void Drop(SimServer from, SimServer to) =>
        Inject($"{from.Name} → {to.Name} loses all", () => _world.Network.Cut(from, to));

    /// <summary>Drops all messages in both directions.</summary>
    public void Cut(SimServer a, SimServer b)
    {
        Drop(a, b);
        Drop(b, a);
    }

    /// <summary>Lets time pass, or waits until all servers serve.</summary>
    public void Run(long time, bool untilAllServe = false)
    {
        var end = _loop.Now + time;
        while (!(untilAllServe && _world.Servers.TrueForAll(s => s.Replica?.Status.Phase == ZabPhase.Broadcast))
            && _loop.RunNext(end))
        {
            // Each event is checked when it happens.
        }
    }

    /// <summary>Runs with the faults so far.</summary>
    /// <returns>The longest time without a commit, from the last fault.</returns>
    /// <exception cref="PropertyViolatedException">That time exceeds <see cref="MaxPause"/>.</exception>
    public long RequireProgress()
    {
        var (commits, since, longest) = (Commits, _lastFault, 0L);
        while (_loop.Now < _lastFault + observation || since < _loop.Now)
        {
            Run(step);
            longest = Math.Max(longest, _loop.Now - since);
            if (longest > MaxPause)
            {
                var states = Servers.Select(s => $"{s.Name} {s.Replica?.Status.Role} {s.Replica?.Status.Phase}");
                throw new PropertyViolatedException(
                    "progress with a working majority",
                    $"no commit for {MaxPause / EventLoop.Second} s after: {string.Join("; ", _faults)}. "
                        + string.Join(", ", states));
            }

            (commits, since) = (Commits, Commits > commits ? _loop.Now : since);
        }

        return longest;
    }

    private void Inject(string description, Action fault)
    {
        _world.Trace.Write("all", $"permanent fault: {description}");
        _faults.Add(description);
        _lastFault = _loop.Now;
        fault();
    }

    /// <summary>The faults begin together, or one after the other so that some of them meet an election.</summary>
    private void InjectOutsideMajority()
    {
        var order = _random.Permutation(Servers.Count).Select(i => Servers[i]).ToList();
        if (_random.Chance(0.7))
        {
            order.Remove(Leader);
            order.Insert(0, Leader);
        }

        List<Action> faults = [];
        for (var i = 0; i < Servers.Count / 2; i++)
        {
            var server = order[i];
            faults.Add(_random.Below(5) switch
            {
                0 => () => Kill(server),
                1 or 2 => () => Hang(server),
                _ => static () => { },
            });
            var loss = _random.Pick([0.2, 0.5, 0.8]);
            faults.AddRange(order.Skip(i + 1).Where(_ => _random.Chance(loss)).Select(o => LinkFault(server, o)));
        }

        var gap = _random.Pick([0, 100, 1_500]) * EventLoop.Millisecond;
        foreach (var i in _random.Permutation(faults.Count))
        {
            if (gap > 0 && _random.Chance(0.3))
            {
                RunUntilHistoryIsSent(2 * gap);
            }
            else
            {
                Run(_random.Between(0, gap));
            }

            faults[i]();
        }

        _lastFault = _loop.Now;
    }

    private void RunUntilHistoryIsSent(long limit)
    {
        var end = _loop.Now + limit;
        while (!_world.Servers.Exists(s => s.Replica?.Status.Phase == ZabPhase.Synchronization) && _loop.RunNext(end))
        {
            // Each event is checked when it happens.
        }

        Run(_random.Between(0, 5 * EventLoop.Millisecond));
    }

    private Action LinkFault(SimServer a, SimServer b)
    {
        (a, b) = _random.Chance(0.5) ? (a, b) : (b, a);
        return _random.Below(4) switch
        {
            0 => () => Drop(a, b),
            1 => () =>
            {
                Cut(a, b);
                Inject($"only {a.Name} sees a reset", () => a.PeerLost(b.Id));
            },
            _ => () => Cut(a, b),
        };
    }
}
