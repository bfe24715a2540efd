using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Runs plain writes and transactions over two trees on the same few nodes, with real clients and without faults.
/// None may fail, or wait while the other callers complete many transactions.
/// </summary>
public sealed class ContentionSimulation
{
    private const string Property = "no write or transaction starves";

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly LibraryChecker _checker;
    private readonly TransactionCluster _cluster;
    private readonly List<LibraryProgram> _programs = [];
    private readonly string[] _paths;
    private readonly int _callers;
    private readonly double _shareOfChecks;
    private int _commits;
    private int _writes;

    private ContentionSimulation(long seed)
    {
        (_random, _checker) = (new SimRandom((ulong)seed), new LibraryChecker(_loop));
        _cluster = new TransactionCluster(_loop, _random.Fork());
        _paths = [.. Enumerable.Range(0, _random.Between(1, 3)).Select(i => $"/n{i}")];
        (_callers, _shareOfChecks) = (_random.Between(3, 8), _random.Pick([0, 0.5, 1]));
    }

    /// <summary>Runs one seed, and throws if a property is violated.</summary>
    /// <returns>The numbers of committed transactions and of plain writes.</returns>
    public static (int Commits, int Writes) Run(long seed)
    {
        var simulation = new ContentionSimulation(seed);
        VirtualThread.RunIn(null, simulation.Run);
        return (simulation._commits, simulation._writes);
    }

    /// <summary>Task.WhenAll would continue on the real thread pool.</summary>
    private static async Task AllAsync(IEnumerable<Task> calls)
    {
        foreach (var call in calls.ToList())
        {
            await call;
        }
    }

    private void Run()
    {
        var (runner, trace) = (new ProgramRunner(_loop, _random, _checker, _programs), new Trace(_loop, null));
        var profile = new SimulationProfile { Participants = 3, SnapshotEvery = 100_000, Clients = 0 };
        foreach (var name in new[] { "root", _random.Pick(["billing", "stock"]) })
        {
            new TransactionTree(name, _cluster, profile, _loop, trace, _random.Fork()).Servers.ForEach(s => s.Start());
        }

        var servers = _cluster.Trees.Values.SelectMany(t => t.Servers);
        runner.Await("the servers start", () => servers.Where(s => s.Status?.Serving != true).Select(s => s.Name));
        Start(client => AllAsync(_paths.Select(path => client.CreateAsync(path))));
        runner.Await("the nodes are created", Pending);
        for (var i = 0; i < _callers; i++)
        {
            Start(client => RepeatAsync(() => CommitAsync(client)));
        }

        Start(client => RepeatAsync(() => WriteAsync(client, 1)));
        Start(client => RepeatAsync(() => WriteAsync(client, 8)));
        runner.Await(Property, Pending);

        IEnumerable<string> Pending() => _programs.SelectMany(p => p.Pending(CallKind.Finite));
    }

    private void Start(Func<GrainKeeperClient, Task> work)
    {
        var root = _cluster.Trees["root"];
        var program = new LibraryProgram($"p{_programs.Count}", root, _random.Fork(), _checker, expectsFailures: false);
        var options = program.Client.Session.Options with
        {
            SessionTimeout = TimeSpan.FromSeconds(30),
            MaxWritesInFlight = 128,
        };
        var dialer = new VirtualDialer(root, _random.Fork(), options.MaxWritesInFlight);
        var client = program.Connect(options, dialer, _random.Below(int.MaxValue));
        _programs.Add(program);
        program.Start("work", CallKind.Finite, _ => work(client), mayCancel: false);
    }

    /// <summary>A call waits at most twice for each caller, and others also commit while it travels.</summary>
    private async Task RepeatAsync(Func<Task> call)
    {
        while (_commits < 15 * _callers)
        {
            var before = _commits;
            await call();
            _checker.Require(
                _commits - before <= 5 * _callers,
                Property,
                $"{_callers} callers committed {_commits - before} transactions during one call");
        }
    }

    private async Task CommitAsync(GrainKeeperClient client)
    {
        await using var transaction = await client.Transactions.BeginAsync();
        var paths = new[] { _random.Pick(_paths), _random.Pick(_paths) }.Distinct();
        transaction.Tree("root", paths.Select(CheckOrSet).ToArray());
        var other = _cluster.Trees.Keys.Single(name => name != "root");
        transaction.Tree(other, new TreeOperation.Create($"/{transaction.Id}", default));
        var outcome = await transaction.TryCommitAsync();
        _checker.Require(outcome is TransactionOutcome.Committed, Property, $"{transaction.Id}: {outcome}");
        _commits++;
    }

    private TreeOperation CheckOrSet(string path) =>
        _random.Chance(_shareOfChecks) ? new TreeOperation.Check(path, -1) : TreeOperation.SetText(path, "t");

    private async Task WriteAsync(GrainKeeperClient client, int count)
    {
        var data = "w"u8.ToArray();
        await AllAsync(Enumerable.Range(0, count).Select(_ => client.SetDataAsync(_random.Pick(_paths), data)));
        _writes += count;
    }
}
