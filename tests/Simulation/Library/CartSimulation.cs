using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Runs <see cref="Carts"/> while their processes and servers have faults, which must need no operator. After the
/// repair, carts must commit although calls fail and responses are lost.
/// </summary>
/// <remarks>
/// Works run in the library's runner, and requests pass its handler and its web host, without sockets.
/// Callers make up to eight calls to a service with Continues, which has three instances and calls a further service.
/// Exactly the calls that count commit, or none, and an action of AfterCommit runs only for these. A committed call has
/// seen all earlier calls, and no failed one. Connections run one command at a time. At the end all are closed, and
/// nothing is prepared.
/// <para>In even seeds, the callers' database is a last one. A second worker recovers it too, and a copy at another
/// address. At the end it has no marker.</para>
/// </remarks>
public sealed class CartSimulation
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long Second = EventLoop.Second;

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly LibraryChecker _checker;
    private readonly ProgramRunner _runner;
    private readonly TransactionTree _root;
    private readonly Carts _carts;
    private readonly List<LibraryProgram> _programs = [];

    // The callers' database and its copy; empty if it prepares.
    private readonly CartLastDatabase[] _last = [];

    // The last one is the worker.
    private readonly LibraryProgram?[] _running = new LibraryProgram?[4];
    private bool _isFaulty;

    private CartSimulation(long seed, Action<string>? listener)
    {
        _random = new SimRandom((ulong)seed);
        var trace = new Trace(_loop, listener);
        _checker = new LibraryChecker(_loop);
        _runner = new ProgramRunner(_loop, _random, _checker, _programs);
        var profile = new SimulationProfile { Participants = _random.Pick([1, 1, 3]), Observers = 0, Clients = 0 };
        _root = new TransactionTree("root", new(_loop, _random.Fork()), profile, _loop, trace, _random.Fork());
        _root.Servers.ForEach(s => s.Start());
        _carts = new Carts(_loop, trace, _random.Fork(), () => true)
        {
            Instance = number => _running[number % 3]!, IsFaulty = () => _isFaulty, HasTickets = true,
        };
        if (seed % 2 == 0)
        {
            _last = [new(Carts.Orders, _loop, _random.Fork()), new("copy", _loop, _random.Fork())];
            _carts.Databases[Carts.Orders] = _last[0];
        }
    }

    /// <summary>Runs one seed, and throws if a property is violated.</summary>
    /// <returns>
    /// The number of carts that have committed three or more parts, of those that have aborted, and of the probes that
    /// have found a marker.
    /// </returns>
    public static (int Committed, int Aborted, int Probes) Run(long seed, Action<string>? listener = null)
    {
        var simulation = new CartSimulation(seed, listener);
        VirtualThread.RunIn(null, simulation.Run);
        var all = simulation._carts.All;
        return (
            all.Count(cart => cart.HasRows && cart.Calls >= 3),
            all.Count(cart => cart.Outcome == false),
            simulation._last.Sum(database => database.Probes));
    }

    private void Run()
    {
        _runner.Await("the servers start", () => from s in _root.Servers where s.Status?.Serving != true select s.Name);
        _isFaulty = true;
        for (var end = _loop.Now + (8 * Second); _loop.Now < end; _runner.Run(_random.Between(0, 400 * Millisecond)))
        {
            Restart();
            StartCart(isMild: false);
            if (_random.Chance(0.08))
            {
                _runner.Inject(_random.Pick(_running)!, _root, hasOutages: true);
            }
        }

        _isFaulty = false;
        _root.Network.Heal();
        _runner.CompleteRevocations();
        _runner.Run(10 * Second);
        AwaitEnd();

        var dead = _carts.Running;
        for (var i = 0; i < 10; i++)
        {
            StartCart(isMild: true);
        }

        _runner.Await("all carts end", () => _carts.Running > dead ? [$"{_carts.Running - dead} carts"] : []);
        AwaitEnd();
        _carts.All.ForEach(cart => cart.CheckEnd());
    }

    private void StartCart(bool isMild)
    {
        var caller = _running[_random.Below(3)]!;
        caller.Start("cart", CallKind.Finite, _ => _carts.RunAsync(caller, isMild), mayCancel: false);
    }

    private void AwaitEnd() => _runner.Await("all branches end, without an operator", () =>
    {
        Restart();
        return _carts.Databases.Values.SelectMany(database => database.Prepared.Select(each => each.Name))
            .Concat(_last.SelectMany(database => database.Keys).Select(key => $"the marker of {key}"))
            .Concat(_carts.Services.Open).Concat(_programs.SelectMany(program => program.Pending(CallKind.Finite)))
            .Concat(_running.Where(p => p!.Client.State != Client.ClientState.Connected).Select(p => p!.Name));
    });

    /// <summary>Replaces the processes that have ended.</summary>
    private void Restart()
    {
        foreach (var index in Enumerable.Range(0, _running.Length).Where(i => _running[i]?.IsUsable != true))
        {
            var program = _running[index] = new($"p{_programs.Count}", _root, _random.Fork(), _checker, true);
            _programs.Add(program);
            List<CartDatabase> recovered =
                program == _running[^1] ? [.. _carts.Databases.Values] : index == 0 ? [.. _last] : [];
            if (recovered is not [])
            {
                var recovery = new RecoveryWorker(program.Client, program.Threads.Clock, program);
                recovered.ForEach(each => program.Run(() => recovery.RunAsync(each, default)));
            }
        }
    }
}
