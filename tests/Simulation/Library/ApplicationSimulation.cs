using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Runs <see cref="Applications"/> on the real .NET client, against real cores and modelled databases, and checks what
/// they compute. Every fifth seed has no faults, only deadlines, and must finish without a recovery worker.
/// </summary>
/// <remarks>
/// Each number equals the count of its commits, none is issued twice, and a session reads its own commits. Every
/// application commits again after the faults, and at the end no barrier and nothing prepared is left. The guarded
/// database runs each command statement by statement; its crashes lose open transactions and unflushed claims.
/// </remarks>
public sealed class ApplicationSimulation
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long Second = EventLoop.Second;

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly ProgramRunner _runner;
    private readonly List<LibraryProgram> _programs = [];
    private readonly List<LibraryProgram> _users = [];
    private readonly HashSet<(string Key, int Number)> _issued = [];
    private readonly SortedDictionary<string, int> _commits = new(StringComparer.Ordinal);
    private LibraryProgram? _worker;

    private ApplicationSimulation(long seed, Action<string>? listener)
    {
        (_random, Checker, Trace) = (new SimRandom((ulong)seed), new LibraryChecker(_loop), new Trace(_loop, listener));
        _runner = new ProgramRunner(_loop, _random, Checker, _programs);
        Cluster = new TransactionCluster(_loop, _random.Fork());
        Databases = new[] { Cluster.Ledger, new("orders", _loop), new("stock", _loop) }.ToDictionary(d => d.Name);
        var profile = new SimulationProfile
        {
            Participants = _random.Pick([1, 3, 3, 3]),
            Observers = _random.Chance(0.2) ? 1 : 0,
            SnapshotEvery = _random.Pick([100, 100_000]),
            MaxBatchBytes = 10_000,
            Clients = 0,
        };
        string[] trees = _random.Chance(0.4) ? ["root", "billing"] : ["root"];
        foreach (var name in trees)
        {
            new TransactionTree(name, Cluster, profile, _loop, Trace, _random.Fork()).Servers.ForEach(s => s.Start());
        }

        Root.Checks.Broadcast.Committed += committed => Checker.Committed(committed.Txn);
        List<string> places = [.. trees, .. trees, .. Databases.Keys];
        for (var left = _random.Between(1, 2); left > 0; left--)
        {
            var name = _random.Pick(
                [Applications.Counter, Applications.Invoices, Applications.Leader, Applications.WithoutLock]);
            Places[name] = [.. Enumerable.Range(0, _random.Between(1, 3)).Select(_ => _random.Pick(places)).Distinct()];
            _commits[name] = 0;
        }

        Guarded = new GuardedDatabase(_loop, new SimRandom(~(ulong)seed), Cluster);
        foreach (var name in seed % 2 == 0 ? [Applications.Guard, Applications.TwoGuards] : Array.Empty<string>())
        {
            (Places[name], _commits[name]) = ([Cluster.Ledger.Name], 0);
        }
    }

    internal Trace Trace { get; }

    internal LibraryChecker Checker { get; }

    internal TransactionCluster Cluster { get; }

    internal GuardedDatabase Guarded { get; }

    internal Dictionary<string, ModelDatabase> Databases { get; }

    /// <summary>The applications of this run, and the trees and databases that each one changes.</summary>
    internal Dictionary<string, string[]> Places { get; } = [];

    internal bool HasDeadlines { get; private set; } = true;

    private TransactionTree Root => Cluster.Trees["root"];

    private IEnumerable<string> Absent =>
        Cluster.Trees.Values.SelectMany(t => t.Servers).Where(s => s.Status?.Serving != true).Select(s => s.Name);

    /// <summary>Runs one seed, and throws if a property is violated.</summary>
    /// <returns>The number of commits that each application has seen.</returns>
    public static IReadOnlyDictionary<string, int> Run(long seed, Action<string>? listener = null)
    {
        var simulation = new ApplicationSimulation(seed, listener);
        VirtualThread.RunIn(null, () => simulation.Run(hasFaults: seed % 5 != 0));
        return simulation._commits;
    }

    /// <summary>Notes that a program has learned of a commit, which has given it a number.</summary>
    internal void Issued(string key, int? number)
    {
        _commits[key]++;
        Checker.Require(number is not { } n || _issued.Add((key, n)), "no number is issued twice", $"{key} {number}");
    }

    private void Run(bool hasFaults)
    {
        using CancellationTokenSource stop = new(), stopWorker = new();
        _runner.Await("the servers start", () => Absent);
        RunOnce("the nodes are created", CreateNodesAsync);
        Cluster.IsFaulty = hasFaults;
        var (faults, hasWorker) = hasFaults ? (_random.Pick([0.05, 0.15, 0.3]), _random.Chance(0.7)) : (0, false);
        var end = _loop.Now + ((hasFaults ? 12 : 4) * Second);
        for (; _loop.Now < end; _runner.Run(_random.Between(0, 300 * Millisecond)))
        {
            Supervise(hasWorker, stop.Token, stopWorker.Token);
            if (_random.Chance(faults))
            {
                Inject();
            }
        }

        (Cluster.IsFaulty, HasDeadlines) = (false, false);
        Cluster.Trees.Values.ToList().ForEach(t => t.Network.Heal());
        var before = _commits.ToDictionary();
        Await("applications progress after the faults", () => before.Keys.Where(k => _commits[k] < before[k] + 3));

        // No client waits for the locks afterwards, so none can delete what these commits leave.
        Cluster.Ledger.DownUntil = _loop.Now + (_random.Between(0, 2) * Second);
        _users.FindAll(p => hasFaults && p.IsUsable && _random.Chance(0.5)).ForEach(p => p.Die());
        stop.Cancel();
        Await("every call returns", () => _users.SelectMany(p => p.Pending(CallKind.Finite)));
        Await("every lock is released", () => Checker.Ephemerals.Concat(Absent));
        Await("every barrier disappears", () => Checker.Paths.Where(p => EnlistedTransactionRecord.IsBarrier(p)));
        Await("nothing stays prepared", () => Databases.Values.SelectMany(d => d.Prepared));
        RunOnce("the results can be read", CheckResultsAsync);
        stopWorker.Cancel();
        _runner.Run(200 * Millisecond);

        void Await(string property, Func<IEnumerable<string>> outstanding) => _runner.Await(property, () =>
        {
            Supervise(hasWorker: hasFaults, stop.Token, stopWorker.Token);
            return outstanding();
        });
    }

    /// <summary>Replaces the processes that have ended.</summary>
    private void Supervise(bool hasWorker, CancellationToken stop, CancellationToken stopWorker)
    {
        while (!stop.IsCancellationRequested && _users.Count(p => p.IsUsable) < 3)
        {
            var applications = new Applications(StartProgram(), this, _random.Fork());
            _users.Add(applications.Program);
            Places.Keys.ToList().ForEach(name => applications.Start(name, stop));
        }

        var used = Databases.Values.Where(d => d != Cluster.Ledger && Places.Values.Any(p => p.Contains(d.Name)));
        if (hasWorker && _worker?.IsUsable != true && used.ToList() is [_, ..] databases)
        {
            _worker = StartProgram();
            var recovery = new RecoveryWorker(_worker.Client, _worker.Threads.Clock, _worker);
            databases.ForEach(d => _worker.Threads.RunOnPoolAsync(() => recovery.RunAsync(d, stopWorker)));
        }
    }

    private void Inject()
    {
        if (_random.Chance(0.25))
        {
            var database = _random.Pick(Databases.Values.ToList());
            database.DownUntil = _loop.Now + (_random.Pick([100, 1_000, 4_000]) * Millisecond);
            Trace.Write("fault", $"{database.Name} is down until {database.DownUntil}");
            return;
        }

        var tree = _random.Pick(Cluster.Trees.Values.ToList());
        _runner.Inject(_random.Pick(_users.FindAll(p => p.IsUsable)), tree, hasOutages: true);
    }

    private LibraryProgram StartProgram()
    {
        _programs.Add(new LibraryProgram($"p{_programs.Count}", Root, _random.Fork(), Checker, expectsFailures: true));
        return _programs[^1];
    }

    /// <summary>Runs work in new processes until it succeeds.</summary>
    private void RunOnce(string name, Func<Applications, Task> work)
    {
        LibraryProgram? last = null;
        _runner.Await(name, () =>
        {
            if (!Checker.Successes.ContainsKey(name) && last?.Pending(CallKind.Requests).Any() != true)
            {
                var applications = new Applications(last = StartProgram(), this, _random.Fork());
                last.Start(name, CallKind.Requests, _ => work(applications), mayCancel: false);
            }

            return Checker.Successes.ContainsKey(name) ? [] : [last!.Name];
        });
        last!.Die();
    }

    private async Task CreateNodesAsync(Applications program)
    {
        foreach (var session in program.Sessions.Values)
        {
            foreach (var key in Places.Keys)
            {
                await session.CreateIfMissingAsync($"/{key}", "0"u8.ToArray());
            }
        }
    }

    private async Task CheckResultsAsync(Applications program)
    {
        foreach (var (key, places) in Places.Where(p => p.Key != Applications.WithoutLock))
        {
            var (highest, first) = (_issued.Where(i => i.Key == key).Max(i => i.Number), default(int?));
            foreach (var place in places)
            {
                var (value, writes) = await program.ReadAsync(place, key, ReadConsistency.Linearizable);
                var details = $"{key} in {place} is {value} after {writes} commits; {highest} was issued";
                Checker.Require(value == writes && value >= highest, "no update is lost", details);
                Checker.Require(value == (first ??= value), "all participants agree", details);
            }
        }
    }
}
