using GrainKeeper.Core;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Runs programs that use the real .NET client with all its recipes, against real cores. Only the client's clock,
/// transport and scheduler are replaced. In every fifth seed only the programs' threads stall, and no call may fail.
/// </summary>
public sealed class LibrarySimulation
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long Second = EventLoop.Second;
    private const int MaxCalls = 8;

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly SimEnsemble _world;
    private readonly LibraryChecker _checker;
    private readonly List<LibraryWorkload> _workloads = [];
    private readonly bool _hasOutages;

    private LibrarySimulation(long seed, Action<string>? listener)
    {
        (_random, _hasOutages, _checker) = (new SimRandom((ulong)seed), seed % 5 != 0, new LibraryChecker(_loop));
        var profile = new SimulationProfile
        {
            Participants = _random.Pick([1, 3, 3, 3, 5]),
            Observers = _random.Chance(0.2) ? 1 : 0,
            SnapshotEvery = _random.Pick([40, 100_000]),
            RecentTxns = _random.Pick([5, 1_000]),
            MaxBatchBytes = 10_000,
            Clients = 0,
        };
        _world = new SimEnsemble(profile, _loop, new Trace(_loop, listener), _random);
        _world.Checks.Broadcast.Committed += committed => _checker.Committed(committed.Txn);
        _world.Checks.StepChecked += ReadHistory;
        _world.Servers.ForEach(s => s.Start());
    }

    private IEnumerable<LibraryProgram> Programs => _workloads.Select(w => w.Program);

    /// <summary>Runs one seed, and throws if a property is violated.</summary>
    /// <returns>How often each kind of call has succeeded.</returns>
    public static IReadOnlyDictionary<string, int> Run(long seed, Action<string>? listener = null)
    {
        var simulation = new LibrarySimulation(seed, listener);
        VirtualThread.RunIn(null, () =>
        {
            simulation.Disturb();
            simulation.Finish();
        });
        return simulation._checker.Successes;
    }

    private static void ReadHistory(SimServer server, IReadOnlyList<Effect> effects)
    {
        foreach (var read in effects.OfType<ReplicaEffect.ReadHistory>())
        {
            var page = new HistoryPageBuilder(read.Query, server.Image.LogStart);
            foreach (var txn in server.Image.Log.Where(t => t.Zxid > page.Position).TakeWhile(_ => !page.IsFull))
            {
                page.Add(txn);
            }

            server.Post(new ReplicaInput.HistoryRead(page));
        }
    }

    private void Disturb()
    {
        Await("the servers start", () => _world.Servers.Where(s => s.Status?.Serving != true).Select(s => s.Name));

        // A few themes for each seed make the programs meet at the same nodes.
        int[] themes = [.. Enumerable.Range(0, _random.Between(1, 4)).Select(_ => _random.Below(1_000))];
        var faults = _random.Pick([0.03, 0.1, 0.2]);
        for (var end = _loop.Now + (12 * Second); _loop.Now < end; Run(_random.Pick([0, 2, 20, 300]) * Millisecond))
        {
            while (Programs.Count(p => p.IsUsable) < 3)
            {
                var program = new LibraryProgram($"p{_workloads.Count}", _world, _random.Fork(), _checker, _hasOutages);
                _workloads.Add(new LibraryWorkload(program, _world, _random.Fork(), _checker));
            }

            var workload = _random.Pick(_workloads.FindAll(w => w.Program.IsUsable));
            if (workload.Program.Pending(CallKind.Stream).Count() < MaxCalls)
            {
                workload.StartOne(_random.Pick(themes));
            }

            if (_random.Chance(faults))
            {
                Run(_random.Between(0, _random.Pick([3, 30]) * Millisecond));
                Inject(workload.Program, _random.Pick(_world.Servers), _random.Pick([100, 1_000, 8_000]) * Millisecond);
            }
        }
    }

    private void Inject(LibraryProgram program, SimServer server, long longest)
    {
        var (time, network) = (_random.Between(longest / 4, longest), program.Network);
        var others = _world.Servers.FindAll(s => s != server);
        (string Name, Action Apply)[] faults =
        [
            ("stalled pool", () => program.Threads.Pool.Stall(time)),
            ("stalled callbacks", () => program.Threads.Callbacks.Stall(_hasOutages ? time : 1_000 * Second)),
            ("disposal", program.Close),
            ("reset", network.Reset),
            ("reset", network.Reset),
            ("refusal", () => Refuse(network, time)),
            ("loss to the servers", () => network.Up.Stall(time)),
            ("loss from the servers", () => network.Down.Stall(time)),
            ("loss in turn", () => LoseInTurn(network, time)),
            ("suspension", () => program.Suspend(time)),
            ("death", program.Die),
            ("crash", () => Crash(server, time)),
            ("hang", () => server.Pause(time)),
            ("deaf server", () => others.ForEach(other => _world.Network.Cut(other, server, _loop.Now + time))),
            ("mute server", () => others.ForEach(other => _world.Network.Cut(server, other, _loop.Now + time))),
            ("broken links", () => others.ForEach(other => _world.Network.Break(server, other, time))),
            ("revocation", () => Revoke(program.Client.SessionId)),
            ("collection", () => _world.Servers.ForEach(s => s.Post(new ReplicaInput.CollectNodes()))),
        ];
        var (name, apply) = faults[_random.Below(_hasOutages ? faults.Length : 3)];
        _world.Trace.Write("fault", $"{name} of {program.Name} or {server.Name} for {time / Millisecond} ms");
        apply();
    }

    /// <summary>Ends a session as the administrator does. Some servers learn of it late, or never.</summary>
    private void Revoke(long session)
    {
        foreach (var server in _world.Servers.Where(_ => _random.Chance(0.7)))
        {
            _loop.After(_random.Pick([0, 0, 2]) * Second, () => server.Post(new ReplicaInput.RevokeSession(session)));
        }
    }

    private void Refuse(VirtualDialer network, long time)
    {
        network.RefusesUntil = _loop.Now + time;
        network.Reset();
    }

    /// <summary>Lets the program receive old answers and new events, but not the end of its session.</summary>
    private void LoseInTurn(VirtualDialer network, long time)
    {
        network.Down.Stall(_random.Between(0, time / 4));
        _loop.After(40 * Millisecond, () => network.Up.Stall(time));
        _loop.After(_random.Between(time / 4, time / 2), () => network.Down.Stall(time / 2));
    }

    private void Crash(SimServer server, long time)
    {
        server.Crash();
        _loop.After(time, server.Start);
    }

    private void Finish()
    {
        _world.Network.Heal();
        Await("every call returns", () => Programs.SelectMany(p => p.Pending(CallKind.Finite)));
        Await(
            "caches and streams catch up",
            () => _workloads.Where(w => w.Program.IsUsable && !w.IsUpToDate).Select(w => w.Program.Name));
        _workloads.ForEach(w => w.Program.CancelAll());
        Await("every cancelled call returns", () => Programs.SelectMany(p => p.Pending(CallKind.Stream)));
        Await("no node is left behind", () => _checker.Ephemerals);
        Await("a cancelled dequeue loses no item", () => _checker.LostItems);
        foreach (var program in Programs.Where(p => !p.IsDead))
        {
            var hasSession = program.IsClosing || program.Client.Session is { Generation: 0, Lease.IsValid: true };
            _checker.Require(_hasOutages || hasSession, "a busy program keeps its session", program.Name);
            program.Close();
        }

        Await("every client closes", () => Programs.SelectMany(p => p.Pending(CallKind.Stream)));
    }

    /// <summary>Runs until nothing is outstanding.</summary>
    private void Await(string property, Func<IEnumerable<string>> outstanding)
    {
        var end = _loop.Now + (200 * Second);
        for (Run(200 * Millisecond); outstanding().Any(); Run(200 * Millisecond))
        {
            if (_loop.Now > end)
            {
                throw new PropertyViolatedException(property, string.Join(", ", outstanding()));
            }
        }
    }

    private void Run(long time)
    {
        for (var end = _loop.Now + time; _loop.RunNext(end);)
        {
            _checker.Check();
        }

        foreach (var threads in Programs.Select(p => p.Threads))
        {
            if ((threads.Session.Escape ?? threads.Pool.Escape) is { } stack)
            {
                throw new PropertyViolatedException("the library does not need the thread pool", stack);
            }
        }
    }
}
