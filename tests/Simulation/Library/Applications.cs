using System.Data.Common;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// What users write with locks and transactions. Each application keeps a number in several places, and increments it
/// by a plain read and write.
/// </summary>
internal sealed class Applications
{
    public const string Counter = "counter";
    public const string Guard = "guard";
    public const string Invoices = "invoices";
    public const string Leader = "leader";
    public const string TwoGuards = "two-guards";
    public const string WithoutLock = "notes";

    private const long Millisecond = EventLoop.Millisecond;
    private readonly ApplicationSimulation _world;
    private readonly SimRandom _random;
    private readonly GrainKeeperClient _locks;

    public Applications(LibraryProgram program, ApplicationSimulation world, SimRandom random)
    {
        (Program, _world, _random) = (program, world, random);
        var options = program.Client.Session.Options with { RenewSession = true };
        Sessions = world.Cluster.Trees.Keys.ToDictionary(t => t, t => t == "root" ? program.Client : Connect(t));

        // Some programs take their locks through a second session.
        _locks = random.Chance(0.3) ? Connect("root") : program.Client;

        GrainKeeperClient Connect(string tree) => program.Connect(
            options with { Tree = tree },
            new VirtualDialer(world.Cluster.Trees[tree], random.Fork(), options.MaxWritesInFlight),
            random.Below(int.MaxValue));
    }

    public LibraryProgram Program { get; }

    /// <summary>The program's session with each tree.</summary>
    public Dictionary<string, GrainKeeperClient> Sessions { get; }

    private GrainKeeperClient Client => Program.Client;

    /// <summary>Repeats an application until the token is cancelled, or the client has ended.</summary>
    public void Start(string name, CancellationToken stop) => Program.Start(
        name,
        CallKind.Finite,
        async _ =>
        {
            while (!stop.IsCancellationRequested && Program.IsUsable)
            {
                await TryAsync(() => name switch
                {
                    Counter => CountAsync(stop),
                    Guard => CountWithGuardAsync([_random.Pick([Guard, Guard, TwoGuards])], stop),
                    TwoGuards when _random.Chance(0.5) => CountWithGuardAsync([Guard, TwoGuards], stop),
                    TwoGuards => CountInOneCallAsync(stop),
                    Invoices => IssueInvoiceAsync(stop),
                    Leader => new LeaderElection(Client, $"/locks/{Leader}").RunAsync(default, LeadAsync, stop),
                    _ => ReadOwnChangeAsync(stop),
                });
                await Program.SleepAsync(_random.Between(10, 1_500) * Millisecond, stop);
            }
        },
        mayCancel: false);

    /// <summary>Reads a number, and how often it was written.</summary>
    public async Task<(int Value, int Writes)> ReadAsync(string place, string key, ReadConsistency? consistency = null)
    {
        if (!Sessions.TryGetValue(place, out var session))
        {
            return _world.Databases[place].Read(key);
        }

        var node = await session.GetDataAsync($"/{key}", consistency: consistency);
        return (int.Parse(node.Data.Span, CultureInfo.InvariantCulture), node.Stat.Version);
    }

    private async Task TryAsync(Func<Task> work)
    {
        try
        {
            await work();
        }
        catch (Exception e) when (e is OperationCanceledException or SessionExpiredException or SessionMovedException
            or GrainKeeperException { IsOutcomeUnknown: true } || (e is ObjectDisposedException && Program.IsClosing))
        {
            _world.Trace.Write(Program.Name, $"fails: {e.Message}");
        }
    }

    /// <summary>Increments several times in one holding, and never looks at <see cref="Holding.Lost"/>.</summary>
    private async Task CountAsync(CancellationToken stop)
    {
        await using var held = await new DistributedLock(_locks, $"/locks/{Counter}").AcquireAsync(stop);
        for (var left = _random.Between(2, 4); left > 0; left--)
        {
            await TryAsync(() => IncrementAsync(Counter, held, stop));
        }
    }

    /// <summary>Like <see cref="CountAsync"/>, with local transactions. It continues after failed commits.</summary>
    private async Task CountWithGuardAsync(string[] keys, CancellationToken stop)
    {
        var connection = _world.Guarded.Connect(Program);
        await using var first = await TryAcquireAsync(keys[0]);
        await using var last = first is null || keys.Length == 1 ? first : await TryAcquireAsync(keys[1]);
        for (var left = _random.Between(1, 6); first is not null && last is not null && left > 0; left--)
        {
            await using var transaction = await connection.BeginTransactionAsync(stop);
            var report = await IncrementAsync(keys, transaction, stop);
            var failure = await FailureOfAsync(_random.Pick([first, last]).CommitAsync(transaction, stop));
            _world.Checker.Require(
                failure is not LockLostException || first.HasEnded || last.HasEnded,
                "a displaced holder loses its lock",
                Program.Name);
            if (failure is null)
            {
                report();
            }
        }

        async Task<Holding?> TryAcquireAsync(string key)
        {
            var acquisition = _locks.GetLock($"/locks/{key}").AcquireAsync(connection, stop);
            var held = await FailureOfAsync(acquisition) is null ? await acquisition : null;
            _world.Checker.Require(
                held is null || _world.Guarded.IsFlushed(connection), "a longer holding's claim is durable", key);
            return held;
        }
    }

    /// <summary>Names both locks in any order, and ignores the work's token.</summary>
    private async Task CountInOneCallAsync(CancellationToken stop)
    {
        string[] keys = _random.Chance(0.5) ? [Guard, TwoGuards] : [TwoGuards, Guard];
        var (commits, permitted) = (0, 1);
        var run = _locks.RunAsync(keys.Select(k => $"/locks/{k}"), _world.Guarded.Connect(Program), WorkAsync, stop);
        try
        {
            (await run)();
        }
        catch (Exception e) when (e.IsTransient || e is OperationCanceledException)
        {
            _world.Trace.Write(Program.Name, $"fails: {e.Message}");

            // The wait for the locks outlasts all faults, so only a deadlock reaches its limit.
            _world.Checker.Require(
                e is not OperationTimeoutException { IsNotApplied: true }, "calls do not deadlock", Program.Name);
            permitted = e.IsNotApplied || e is OperationCanceledException ? 0 : 1;
            Check(commits);
        }

        Task<Action> WorkAsync(DbTransaction transaction, CancellationToken end)
        {
            GuardedDatabase.Write(transaction, () => Check(++commits));
            return IncrementAsync(keys, transaction, stop);
        }

        void Check(int count) =>
            _world.Checker.Require(count <= permitted, "a call commits at most as often as it reports", Program.Name);
    }

    /// <returns>The action that reports the new numbers after the commit.</returns>
    private async Task<Action> IncrementAsync(string[] keys, DbTransaction transaction, CancellationToken stop)
    {
        var rows = _world.Cluster.Ledger;
        var values = keys.Select(key => (Key: key, Value: rows.Read(key).Value + 1)).ToList();
        await Program.SleepAsync(_random.Pick([1, 50, 400]) * Millisecond, stop);
        GuardedDatabase.Write(transaction, () => values.ForEach(each => rows.Store(each.Key, each.Value)));
        return () => values.ForEach(each => _world.Issued(each.Key, each.Value));
    }

    private async Task<Exception?> FailureOfAsync(Task call)
    {
        try
        {
            await call;
            return null;
        }
        catch (Exception e) when (e is LockLostException or CommitUnknownException or DbException)
        {
            _world.Trace.Write(Program.Name, $"fails: {e.Message}");
            return e;
        }
    }

    private async Task IssueInvoiceAsync(CancellationToken stop)
    {
        var wait = TimeSpan.FromSeconds(_random.Pick([0, 2]));
        await using var held = await new DistributedLock(_locks, $"/locks/{Invoices}").TryAcquireAsync(wait, stop);
        await (held is null ? Task.CompletedTask : IncrementAsync(Invoices, held, stop));
    }

    /// <summary>Continues after missed deadlines and aborts, for as long as it leads.</summary>
    private async Task LeadAsync(Holding leadership, CancellationToken end)
    {
        while (!end.IsCancellationRequested)
        {
            await TryAsync(() => IncrementAsync(Leader, leadership, end));
            await Program.SleepAsync(_random.Pick([1, 400]) * Millisecond, end);
        }
    }

    private async Task IncrementAsync(string key, Holding held, CancellationToken stop)
    {
        var places = _world.Places[key];
        var early = _random.Chance(0.5) ? await ReadAllAsync() : null;
        await using var transaction = (await Client.Transactions.BeginAsync(AnySettings(), stop)).Require(held);
        var values = early ?? await ReadAllAsync();
        foreach (var (place, value) in places.Zip(values))
        {
            _ = Sessions.ContainsKey(place)
                ? transaction.Tree(place, new TreeOperation.SetData($"/{key}", Encoding.ASCII.GetBytes($"{value + 1}")))
                : Write(transaction, place, key, value + 1);
        }

        using var deadline = AnyDeadline();
        using var registration = stop.Register(deadline.Cancel);
        TransactionOutcome? outcome = null;
        await TryAsync(async () => outcome = await transaction.TryCommitAsync(deadline.Token));
        if (outcome is null or TransactionOutcome.InDoubt && _random.Chance(0.3))
        {
            await TryAsync(async () => outcome = await transaction.TryCommitAsync(stop));
        }

        _world.Trace.Write(Program.Name, $"has read {key} = {string.Join(' ', values)}: {outcome}");
        if (outcome is TransactionOutcome.Committed)
        {
            _world.Issued(key, values[0] + 1);
        }

        async Task<List<int>> ReadAllAsync()
        {
            var read = new List<int>();
            foreach (var place in places)
            {
                var isOld = _world.Databases.GetValueOrDefault(place)?.IsCommitting(key) == true;
                _world.Checker.Require(
                    !isOld || held.Lost.IsCancellationRequested, "a holder sees every commit", $"{key} in {place}");
                read.Add((await ReadAsync(place, key)).Value);
            }

            return read;
        }
    }

    private async Task ReadOwnChangeAsync(CancellationToken stop)
    {
        var settings = AnySettings() with { WaitForParticipants = _random.Chance(0.5) };
        await using var transaction = await Client.Transactions.BeginAsync(settings, stop);
        var (key, places) = (transaction.Id, _world.Places[WithoutLock]);
        foreach (var place in places)
        {
            _ = Sessions.ContainsKey(place)
                ? transaction.Tree(place, new TreeOperation.Create($"/{key}", default))
                : Write(transaction, place, key, 1);
        }

        using var deadline = AnyDeadline();
        if (await transaction.TryCommitAsync(deadline.Token) is TransactionOutcome.Committed)
        {
            foreach (var place in places.Where(p => p == "root" || settings.WaitForParticipants))
            {
                var isVisible = Sessions.TryGetValue(place, out var session)
                    ? await session.ExistsAsync($"/{key}", cancellationToken: CancellationToken.None) is not null
                    : _world.Databases[place].Read(key).Value == 1;
                _world.Checker.Require(isVisible, "a session reads its own transactions", $"{key} in {place}");
            }

            _world.Issued(WithoutLock, null);
        }
    }

    private CancellationTokenSource AnyDeadline() => new(
        _world.HasDeadlines && _random.Chance(0.3)
            ? TimeSpan.FromMilliseconds(_random.Between(1, 60))
            : Timeout.InfiniteTimeSpan,
        Program.Threads.Clock);

    private TransactionSettings AnySettings() => new()
    {
        Home = _random.Pick(Sessions.Keys.ToList()),
        Timeout = TimeSpan.FromSeconds(_world.Cluster.IsFaulty ? _random.Pick([0.3, 2, 30]) : 30),
    };

    private TransactionBuilder Write(TransactionBuilder transaction, string place, string key, int value) =>
        place == _world.Cluster.Ledger.Name
            ? transaction.Grain(place, "main", Encoding.ASCII.GetBytes($"{key} {value}"))
            : transaction.Enlist(_world.Databases[place].Write(key, value, TravelAsync));

    private async Task TravelAsync()
    {
        await Program.SleepAsync(_world.Cluster.NextDelay(), default);
        if (_world.Cluster.IsFaulty && _random.Chance(0.02))
        {
            throw new IOException("the connection broke");
        }
    }
}
