using GrainKeeper.Common;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Runs programs that use the real .NET client with all its recipes, against real cores. Only the client's clock,
/// transport and scheduler are replaced. In every fifth seed only the programs' threads stall, and no call may fail.
/// </summary>
/// <remarks>
/// Programs lose links, are suspended, die, cancel calls after any step, and dispose of their client at any time. After
/// every event, at most the permitted holders have an uncancelled Lost, and the node of each exists. Results follow the
/// order of calls, each snapshot is the state at its zxid, only its session deletes a node, and calls fail only as
/// documented. At the end all calls have returned, caches are current, and no ephemeral node is left.
/// </remarks>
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
    private readonly ProgramRunner _runner;
    private readonly bool _hasOutages;

    private LibrarySimulation(long seed, Action<string>? listener)
    {
        (_random, _hasOutages, _checker) = (new SimRandom((ulong)seed), seed % 5 != 0, new LibraryChecker(_loop));
        _runner = new ProgramRunner(_loop, _random, _checker, Programs);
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
        _runner.Await(
            "the servers start", () => _world.Servers.Where(s => s.Status?.Serving != true).Select(s => s.Name));

        // A few themes for each seed make the programs meet at the same nodes.
        int[] themes = [.. Enumerable.Range(0, _random.Between(1, 4)).Select(_ => _random.Below(1_000))];
        var faults = _random.Pick([0.03, 0.1, 0.2]);
        for (var end = _loop.Now + (12 * Second); _loop.Now < end; Pause())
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
                _runner.Run(_random.Between(0, _random.Pick([3, 30]) * Millisecond));
                _runner.Inject(workload.Program, _world, _hasOutages);
            }
        }
    }

    private void Pause() => _runner.Run(_random.Pick([0, 2, 20, 300]) * Millisecond);

    private void TryFreeLock(List<LibraryWorkload> callers)
    {
        var timeout = _random.Pick([0, 0, 2, 20]);
        _checker.TriesWait = timeout > 0;
        for (var i = 0; i < 30; i++)
        {
            _random.Pick(callers).StartTry(TimeSpan.FromMilliseconds(timeout));
            _runner.Run(_random.Between(0, 3 * Millisecond));
        }

        _runner.Await("every try returns", () => Programs.SelectMany(p => p.Pending(CallKind.Finite)));
        _checker.Require(_checker.Granted.Count > 0, "a free lock is granted", "to none of 30 tries");
    }

    /// <summary>Stops a host whose other services need a second, before its consumers are cancelled.</summary>
    private void StopUnderLoad(LibraryWorkload host)
    {
        host.Program.Threads.Post(host.Program.Client.Session.PrepareToStop);
        _runner.Run(Second);
        host.StartConsumer();
        _runner.Run(_random.Between(0, 400 * Millisecond));
        host.Program.Stop();
        _runner.Await("a host stops", () => host.Program.Client.IsSessionEnded ? [] : [host.Program.Name]);
        _runner.Await("a clean stop loses no item", () => _checker.LostItems);
    }

    private void Finish()
    {
        _world.Network.Heal();
        _runner.Await("every call returns", () => Programs.SelectMany(p => p.Pending(CallKind.Finite)));
        _runner.Await(
            "caches and streams catch up",
            () => _workloads.Where(w => w.Program.IsUsable && !w.IsUpToDate).Select(w => w.Program.Name));
        _workloads.ForEach(w => w.Program.CancelAll());
        _runner.Await("every cancelled call returns", () => Programs.SelectMany(p => p.Pending(CallKind.Stream)));
        _runner.Await("no node is left behind", () => _checker.Ephemerals);
        _runner.Await("a cancelled dequeue loses no item", () => _checker.LostItems);
        if (!_hasOutages && _workloads.FindAll(w => w.Program.IsUsable) is [_, ..] usable)
        {
            TryFreeLock(usable);
            StopUnderLoad(usable[0]);
        }

        foreach (var program in Programs.Where(p => !p.IsDead))
        {
            var hasSession = program.IsClosing || program.Client.Session is { Generation: 0, Lease.IsValid: true };
            _checker.Require(_hasOutages || hasSession, "a busy program keeps its session", program.Name);
            program.Close();
        }

        _runner.Await("every client closes", () => Programs.SelectMany(p => p.Pending(CallKind.Stream)));
    }
}
