using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Programs commit orders in two databases of one server, whose backups are made in the meantime. Crashes must need no
/// operator. Then the server is restored: each order must be whole or in doubt, and whole after the operator's work.
/// </summary>
public sealed class RestoreSimulation
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long Second = EventLoop.Second;

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly LibraryChecker _checker;
    private readonly Trace _trace;
    private readonly ProgramRunner _runner;
    private readonly TransactionCluster _cluster;
    private readonly TransactionTree _root;
    private readonly ModelDatabase[] _databases;
    private readonly List<LibraryProgram> _programs = [];
    private readonly List<LibraryProgram> _shops = [];
    private readonly List<Action[]> _backups = [];
    private readonly HashSet<string> _acknowledged = [];
    private LibraryProgram? _worker;
    private int _orders;

    private RestoreSimulation(long seed, Action<string>? listener)
    {
        _random = new SimRandom((ulong)seed);
        (_checker, _trace) = (new LibraryChecker(_loop), new Trace(_loop, listener));
        _runner = new ProgramRunner(_loop, _random, _checker, _programs);
        _cluster = new TransactionCluster(_loop, _random.Fork());
        _databases = [new("orders", _loop), new("stock", _loop)];
        var profile = new SimulationProfile { Participants = _random.Pick([1, 3]), Observers = 0, Clients = 0 };
        _root = new TransactionTree("root", _cluster, profile, _loop, _trace, _random.Fork());
        _root.Servers.ForEach(s => s.Start());
    }

    private IEnumerable<string> Prepared => _databases.SelectMany(d => d.Prepared);

    private IEnumerable<string> Orders => Enumerable.Range(1, _orders).Select(n => $"order-{n}");

    /// <summary>Runs one seed, and throws if a property is violated.</summary>
    /// <returns>The decisions of the operator.</returns>
    public static IReadOnlyList<string> Run(long seed, Action<string>? listener = null)
    {
        var (simulation, decisions) = (new RestoreSimulation(seed, listener), new List<string>());
        VirtualThread.RunIn(null, () =>
        {
            simulation.RunShops();

            // The second restore meets the operator's decisions of the first.
            var backup = simulation._backups is [] ? [] : simulation._random.Pick(simulation._backups);
            decisions.AddRange([.. simulation.Restore(backup), .. simulation.Restore(backup)]);
        });
        return decisions;
    }

    private void RunShops()
    {
        _runner.Await("the servers start", () => from s in _root.Servers where s.Status?.Serving != true select s.Name);
        _cluster.IsFaulty = true;
        for (var end = _loop.Now + (12 * Second); _loop.Now < end; _runner.Run(_random.Between(0, 300 * Millisecond)))
        {
            while (_shops.Count(p => p.IsUsable) < 3)
            {
                var shop = StartProgram();
                _shops.Add(shop);
                shop.Start("orders", CallKind.Finite, _ => OrderAsync(shop), mayCancel: false);
            }

            KeepWorker();
            if (_random.Chance(0.2))
            {
                _runner.Inject(_random.Pick([.. _shops.Where(p => p.IsUsable), _worker!]), _root, hasOutages: true);
            }
            else if (_random.Chance(0.05))
            {
                Crash();
            }
        }

        _cluster.IsFaulty = false;
        _root.Network.Heal();
        _runner.Run(10 * Second);
        _shops.ForEach(p => p.Die());
        Crash();
        _runner.Await("crashes need no operator", () => KeepWorker() ? Prepared : ["the worker"]);
        Await("all records are finished", all => all.Where(t => !t.IsFinished).Select(t => t.Id));
        RequireWhole();
        Require("acknowledged orders are stored", _acknowledged.Where(o => _databases[0].Read(o).Value == 0));
    }

    private List<string> Restore(Action[] backup)
    {
        _trace.Write("fault", $"{backup.Length} databases are restored");
        Array.ForEach(backup, restore => restore());
        if (_random.Chance(0.5))
        {
            _worker!.Die();
        }

        var doubtful = Await("prepared transactions are finished or in doubt", all => _databases.SelectMany(
            d => d.Prepared.Where(name => !all.Exists(t => t.State == EnlistedTransactionState.InDoubt
                && name.StartsWith(t.Id, StringComparison.Ordinal) && t.Unfinished.Any(u => u.Id == d.Name)))))
            .FindAll(t => t.State == EnlistedTransactionState.InDoubt);
        var orders = doubtful.ToDictionary(t => t.Id, t => _databases.SelectMany(d => d.KeysOf(t.Id)).First());
        RequireWhole(except: orders.Values);

        var decisions = new List<string>();
        foreach (var found in doubtful)
        {
            var commits = Array.Exists(_databases, d => d.Read(orders[found.Id]).Value > 0);
            var decision = new OperatorDecision(found.Id, commits ? Decision.Commit : Decision.Abort);
            decisions.Add(commits ? EnlistedTransactionRecord.Commit : EnlistedTransactionRecord.Abort);
            Operate(client => new OperatorDecisions(client, decision).RunAsync(default));
        }

        Await("decisions are carried out", all => all.Where(t => !t.IsFinished).Select(t => t.Id).Concat(Prepared));
        RequireWhole();
        return decisions;
    }

    private void Crash()
    {
        var until = _loop.Now + (_random.Pick([100, 1_000, 4_000]) * Millisecond);
        _trace.Write("fault", $"the databases are down until {until}");
        Array.ForEach(_databases, d => d.Crash(until));
    }

    private async Task OrderAsync(LibraryProgram shop)
    {
        while (shop.IsUsable)
        {
            try
            {
                var order = $"order-{++_orders}";
                var settings = new TransactionSettings { Timeout = TimeSpan.FromSeconds(2) };
                await using var transaction = await shop.Client.Transactions.BeginAsync(settings);
                Array.ForEach(_databases, d => transaction.Enlist(d.Write(order, 1, () => TravelAsync(shop))));
                if (await transaction.TryCommitAsync() is TransactionOutcome.Committed)
                {
                    _acknowledged.Add(order);
                }
            }
            catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
            {
                _trace.Write(shop.Name, $"fails: {e.Message}");
            }

            await shop.SleepAsync(_random.Between(100, 800) * Millisecond, default);
        }
    }

    /// <summary>Carries a command or its answer. Faults and backups must meet the short steps of a commit.</summary>
    private async Task TravelAsync(LibraryProgram shop)
    {
        if (_cluster.IsFaulty && _random.Chance(0.01))
        {
            // The session expires, and workers finish the transaction before this command arrives.
            shop.Suspend(12 * Second);
            _loop.After((12 * Second) + _random.Between(0, 20 * Millisecond), shop.Die);
        }

        await shop.SleepAsync(_random.Between(1, 10 * Millisecond), default);
        if (Prepared.Any() && _random.Chance(0.1))
        {
            _backups.Add([.. _databases.Select(d => d.BackUp())]);
        }

        if (_cluster.IsFaulty && _random.Chance(0.02))
        {
            throw new IOException("the connection broke");
        }
    }

    /// <returns>Whether the worker was running.</returns>
    private bool KeepWorker()
    {
        if (_worker?.IsUsable == true)
        {
            return true;
        }

        _worker?.Die();
        _worker = StartProgram();
        var recovery = new RecoveryWorker(_worker.Client, _worker.Threads.Clock, _worker);
        Array.ForEach(_databases, d => _worker.Threads.RunOnPoolAsync(() => recovery.RunAsync(d, default)));
        return false;
    }

    private LibraryProgram StartProgram()
    {
        _programs.Add(new LibraryProgram($"p{_programs.Count}", _root, _random.Fork(), _checker, true));
        return _programs[^1];
    }

    /// <summary>Runs until nothing is outstanding in the records, and returns them.</summary>
    private List<EnlistedTransaction> Await(
        string property, Func<List<EnlistedTransaction>, IEnumerable<string>> outstanding)
    {
        List<EnlistedTransaction> all = [];
        _runner.Await(property, () =>
        {
            KeepWorker();
            Operate(async client =>
                all = await client.EnlistedTransactions.ListAsync(ReadConsistency.Linearizable).ToListAsync());
            return [.. outstanding(all)];
        });
        return all;
    }

    /// <summary>Runs a command of the operator, in new processes until it succeeds.</summary>
    private void Operate(Func<GrainKeeperClient, Task> command)
    {
        var (name, last) = ($"command {_programs.Count}", default(LibraryProgram));
        _runner.Await("the operator's command succeeds", () =>
        {
            if (!_checker.Successes.ContainsKey(name) && last?.Pending(CallKind.Requests).Any() != true)
            {
                var console = last = StartProgram();
                console.Start(name, CallKind.Requests, _ => command(console.Client), false);
            }

            return _checker.Successes.ContainsKey(name) ? [] : [name];
        });
        last!.Die();
    }

    private void RequireWhole(IEnumerable<string>? except = null) => Require(
        "each order is in both databases or in none",
        Orders.Except(except ?? []).Where(order => _databases[0].Read(order) != _databases[1].Read(order)));

    private static void Require(string property, IEnumerable<string> violations)
    {
        if (string.Join(", ", violations) is { Length: > 0 } details)
        {
            throw new PropertyViolatedException(property, details);
        }
    }
}
