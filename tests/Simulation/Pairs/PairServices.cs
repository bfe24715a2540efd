using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Processes that call each other within transactions, with the library's code of callers and branches. Requests and
/// responses are lost, repeated or late. Processes die, or are suspended until their sessions expire. Some branches
/// also use a grain.
/// </summary>
internal sealed class PairServices : IDisposable
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long Second = EventLoop.Second;

    private readonly PairSimulation _world;
    private readonly SimRandom _random;
    private readonly int _tree;
    private readonly List<ProgramProcess> _processes = [];
    private readonly ProgramProcess[] _running = new ProgramProcess[3];
    private readonly ProgramProcess _operator;
    private readonly RecoveryWorker _worker;
    private readonly Dictionary<string, Row> _prepared = new(StringComparer.Ordinal);
    private readonly BranchGrains _grains;

    // The rows that have prepared, and those of the branches with grains, by their records.
    private readonly Dictionary<string, Row> _rowsOfRecords = new(StringComparer.Ordinal);
    private EnlistedTransactionIds? _ids;
    private int _orders;

    /// <summary>Creates services that do not run yet.</summary>
    public PairServices(PairSimulation world, SimRandom random)
    {
        (_world, _random, _tree) = (world, random, random.Below(world.Trees.Count));
        _processes.Add(_operator = new ProgramProcess(_tree, world, random.Fork(), renewsSession: true));
        _worker = new RecoveryWorker(_operator.Client, _operator.Client.Time, NullLogger.Instance);
        _grains = new BranchGrains(world, _operator, random.Fork());
    }

    /// <summary>Whether the callers begin transactions.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The number of branches that have committed.</summary>
    public int Committed { get; private set; }

    /// <summary>The number of grains that have committed an update in a branch.</summary>
    public int GrainCommits { get; private set; }

    private bool MayHaveLost => (_world.Used & (Features.Promotion | Features.RestoredDisk | Features.Recovery)) != 0;

    /// <summary>Starts the services, the worker and the faults.</summary>
    public void Start()
    {
        for (var i = 0; i < _running.Length; i++)
        {
            Start(i);
        }

        var (database, known) = (new Database(this), new HashSet<string>());
        Repeat(_operator, () => _worker.RecoverAsync(database, known, CancellationToken.None));
        var (grains, delivered) = (_grains.AsDatabase(), new HashSet<string>());
        Repeat(_operator, () => _worker.RecoverAsync(grains, delivered, CancellationToken.None));
        Repeat(_operator, _grains.AskAsync);
        Repeat(_operator, () => MayHaveLost ? Task.CompletedTask : _grains.FollowAsync());
        Repeat(_operator, DecideByHandAsync);
        Disturb();
    }

    /// <inheritdoc cref="PairPrograms.FindUnfinished"/>
    public string? FindUnfinished() => _prepared.Keys.Concat(_grains.Prepared)
        .Where(name => !MayHaveLost || _ids?.Contains(name[..36]) == true)
        .Select(name => $"{name} is prepared in a service's database or grain").FirstOrDefault()
        ?? _grains.Awaited.Where(_ => !MayHaveLost).Select(id => $"a grain waits for the branch {id}").FirstOrDefault();

    /// <inheritdoc cref="PairPrograms.Check"/>
    public void Check() => _processes.ForEach(p => p.Check());

    /// <inheritdoc cref="PairPrograms.Dispose"/>
    public void Dispose() => ClientTelemetry.RecordUnfinished(_worker, null);

    private void Start(int index)
    {
        var process = _running[index] = new ProgramProcess(_tree, _world, _random.Fork(), _random.Chance(0.7))
        {
            Died = () => Start(index),
        };
        _processes.Add(process);
        Repeat(process, () => IsWorking ? OrderAsync(process, awaitsDisaster: index == 0) : Task.CompletedTask);
    }

    private void Disturb() => _world.Loop.After(_random.Between(2 * Second, 8 * Second), () =>
    {
        if (_world.IsFaulty)
        {
            var process = _random.Pick(_running);
            var time = _random.Between(0, 2 * PairSession.Timeout * Millisecond);
            (_random.Chance(0.5) ? process.Die : (Action)(() => process.Suspend(time)))();
            Disturb();
        }
    });

    private void Repeat(ProgramProcess process, Func<Task> work) => process.Run(async () =>
    {
        while (true)
        {
            await DelayAsync(_random.Between(300, 2_000) * Millisecond);
            await TryAsync(work);
        }
    });

    private async Task TryAsync(Func<Task> work)
    {
        try
        {
            await work();
        }
        catch (Exception e) when (e is GrainKeeperException or IOException)
        {
            _world.Trace.Write("services", $"{e.Message}");
        }
        catch (Exception e)
        {
            _world.Loop.After(0, () => throw new InvalidOperationException($"a service has failed: {e}", e));
        }
    }

    /// <summary>Makes two concurrent calls, and usually commits, even if they have failed.</summary>
    private async Task OrderAsync(ProgramProcess process, bool awaitsDisaster)
    {
        if (process.Client.IsSessionEnded)
        {
            process.Die();
            return;
        }

        var order = new CheckedTransaction($"root:1:{++_orders}", _world);
        var settings = new TransactionSettings
        {
            Timeout = TimeSpan.FromSeconds(_random.Pick([1, 10])), WaitForParticipants = _random.Chance(0.3),
        };
        var client = (TransactionClient)process.Client.Transactions;
        await using var transaction = new TransactionBuilder(client, settings, new(order.Name, [], 0, []));
        List<Row> rows = _random.Chance(0.7) ? [new Row(order, process, this) { IsCounted = true }] : [];
        rows.ForEach(row => transaction.Enlist(row));
        await Task.WhenAll(CountAsync(), CountAsync());
        while (awaitsDisaster && _world is { IsFaulty: true, Operator.IsDisasterDue: true })
        {
            // The standby then has the records, but not the decision.
            await DelayAsync(50 * Millisecond);
        }

        var outcome = _random.Chance(0.1) ? null : await transaction.TryCommitAsync();
        if (outcome is not TransactionOutcome.InDoubt)
        {
            Observe(order, outcome is TransactionOutcome.Committed, "the caller");
            Require(
                outcome is not TransactionOutcome.Committed || !settings.WaitForParticipants
                    || order.CheckedUntil == 0 || rows.TrueForAll(row => row.Outcome is not null),
                "WaitForParticipants waits for the branches",
                order);
        }

        async Task CountAsync()
        {
            foreach (var row in await CallAsync(transaction, order, depth: 0))
            {
                rows.Add(row);
                row.IsCounted = true;
                row.Report("its service");
            }
        }
    }

    /// <summary>Makes a call with up to two attempts. Returns the rows of a successful one.</summary>
    private async Task<List<Row>> CallAsync(TransactionBuilder transaction, CheckedTransaction order, int depth)
    {
        List<Row> rows = [];
        await TryAsync(async () => rows = await transaction.RunCallAsync(SendAsync, CancellationToken.None));
        return rows;

        async Task<List<Row>> SendAsync(ServiceCall call)
        {
            var token = call.Token.ToString();
            var (vote, voted) = await RequestAsync(token, order, depth) ?? await RequestAsync(token, order, depth)
                ?? throw new IOException("the service does not answer");
            call.Accept(vote, request: 0, keys: null);
            return _random.Chance(0.1) ? throw new IOException("the response was cut off") : voted;
        }
    }

    /// <summary>Returns the first response to a request and its copies; null if none arrives in time.</summary>
    private Task<(string Vote, List<Row> Rows)?> RequestAsync(string token, CheckedTransaction order, int depth)
    {
        var response = new TaskCompletionSource<(string, List<Row>)?>();
        _world.Loop.After(Second, () => response.TrySetResult(null));
        for (var copies = _random.Chance(0.15) ? 2 : 1; copies > 0; copies--)
        {
            Carry(() =>
            {
                var service = _random.Pick(_running);
                service.Run(() => TryAsync(() => ServeAsync(service)));
            });
        }

        return response.Task;

        async Task ServeAsync(ProgramProcess service)
        {
            var own = new Row(order, service, this) { IsBranch = true };
            var options = new BranchOptions { Timeout = TimeSpan.FromSeconds(_random.Pick([0.3, 5, 30, 30])) };
            var branch = await service.Client.Transactions.JoinAsync<List<Row>>(
                token,
                async (transaction, _) =>
                {
                    transaction.Enlist(own);
                    var updated = _random.Chance(0.4) ? await UseGrainAsync(transaction, own, service) : [];
                    var isNested = depth < 2 && _random.Chance(0.25);
                    var further = isNested ? await CallAsync(transaction, order, depth + 1) : [];
                    return _random.Chance(0.05)
                        ? throw new IOException("the service refuses")
                        : [own, .. updated, .. further];
                },
                options);
            Require(own.WasPrepared, "a service prepares before it answers", order);
            Carry(() => response.TrySetResult((branch.Vote, branch.Result)));
            if (_random.Chance(0.03))
            {
                _world.Loop.After(_random.Between(0, 50 * Millisecond), () => service.Run(AbandonAsync));
            }

            Task AbandonAsync()
            {
                branch.Abandon();
                return Task.CompletedTask;
            }
        }
    }

    /// <summary>Adds a grain to a branch. Returns a row that stands for its update, or none for a read.</summary>
    private async Task<List<Row>> UseGrainAsync(TransactionBuilder branch, Row own, ProgramProcess service)
    {
        var update = new Row(own.Order, service, this);
        (var record, own.Grain) = await _grains.EnlistAsync(branch, update.ReachAsync, commit =>
        {
            GrainCommits += commit ? 1 : 0;
            update.Finish(commit, "its grain");
        });
        _rowsOfRecords[record] = own;
        return own.Grain.Access == GrainAccess.Update ? [update] : [];
    }

    private void Carry(Action arrive)
    {
        if (!_random.Chance(0.08))
        {
            _world.Loop.After(_random.Between(0, (_random.Chance(0.1) ? 6_000 : 5) * Millisecond), arrive);
        }
    }

    /// <summary>The operator decides the callers in doubt as their orders have ended elsewhere.</summary>
    private async Task DecideByHandAsync()
    {
        if (!_prepared.Values.Any(row => _world.Loop.Now - row.PreparedAt > 5 * Second)
            && !(MayHaveLost && _grains.Prepared.Any()))
        {
            return;
        }

        _ids = await _operator.Client.EnlistedTransactions.ReadIdsAsync(CancellationToken.None);
        await foreach (var listed in _operator.Client.EnlistedTransactions.ListAsync())
        {
            if (listed is { State: EnlistedTransactionState.InDoubt, Record.Decision: EnlistedTransactionRecord.Lost }
                && MayHaveLost && _rowsOfRecords.GetValueOrDefault(listed.Id) is { } row)
            {
                row.Order.CheckedUntil = row.Order.Outcome is null ? 0 : row.Order.CheckedUntil;

                // A record that a worker has created again names no caller, so only its own row decides it.
                var commit = row.Order.Outcome == Decision.Commit
                    && (listed.Record.Caller is not null || row.IsCounted);
                await new PairDecisions(_world, _tree, _operator).DecideAsync(
                    new(listed.Record.Caller ?? listed.Id, commit ? Decision.Commit : Decision.Abort),
                    branch => _rowsOfRecords.GetValueOrDefault(branch)?.IsCounted == true);
            }
        }
    }

    private void Observe(CheckedTransaction order, bool commit, string source)
    {
        // The library relies on the operator's statement that the replaced ensemble commits nothing.
        order.CheckedUntil = _world.Loop.Now < _world.SplitUntil ? 0 : order.CheckedUntil;
        order.Observe(commit ? Decision.Commit : Decision.Abort, source);
    }

    // The library would catch an exception that is thrown here.
    private void Require(bool holds, string property, CheckedTransaction order)
    {
        if (!holds)
        {
            _world.Loop.After(0, () => throw new PropertyViolatedException(property, order.Name));
        }
    }

    private Task DelayAsync(long delay)
    {
        var passed = new TaskCompletionSource();
        _world.Loop.After(delay, passed.SetResult);
        return passed.Task;
    }

    /// <summary>The change of a caller, or of one attempt of a request, with the connection that has made it.</summary>
    private sealed class Row(CheckedTransaction order, ProgramProcess process, PairServices services)
        : ITransactionResource
    {
        private string _branch = string.Empty;

        public string Name => "services";

        public string DatabaseId => Name;

        public CheckedTransaction Order => order;

        public bool IsBranch { get; init; }

        /// <summary>Whether all calls that lead to it have returned, so that it shares the outcome.</summary>
        public bool IsCounted { get; set; }

        /// <summary>The grain that its branch has used.</summary>
        public ModelGrain? Grain { get; set; }

        public bool WasPrepared => _branch.Length > 0;

        public long PreparedAt { get; private set; }

        public bool? Outcome { get; private set; }

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await ReachAsync(cancellationToken);
            (_branch, PreparedAt) = Outcome is null ? (branch, services._world.Loop.Now) : throw new IOException();
            services._prepared.Add(branch, this);
            services._rowsOfRecords[branch[..36]] = this;
            return null;
        }

        public async Task CommitAsync(string branch, CancellationToken cancellationToken)
        {
            await ReachAsync(cancellationToken);
            Finish(commit: true, "its process");
        }

        public async Task RollbackAsync(string? branch, CancellationToken cancellationToken)
        {
            await ReachAsync(cancellationToken);
            Finish(commit: false, "its process");
        }

        public void Finish(bool commit, string actor)
        {
            if (Outcome is null)
            {
                services._prepared.Remove(_branch);
                services.Require(IsCounted || !commit, "a call that has failed has no effect", order);
                services.Require(
                    !commit || Grain?.HasAdmitted != true || services.MayHaveLost,
                    "a grain's next transaction sees the rows of earlier branches",
                    order);
                services.Committed += commit && IsBranch ? 1 : 0;
                Outcome = commit;
                Report(actor);
            }
        }

        public void Report(string actor)
        {
            if (IsCounted && Outcome is { } commit)
            {
                services.Observe(order, commit, $"row {_branch}, by {actor}");
            }
        }

        public async Task ReachAsync(CancellationToken token)
        {
            var (random, world) = (services._random, services._world);
            await services.DelayAsync(random.Between(0, random.Chance(0.1) ? 300 : 5) * Millisecond);
            token.ThrowIfCancellationRequested();

            // The worst moment: the caller has committed, and the standby lacks the decision.
            var death = world.Line.IsPartitioned && order.Outcome == Decision.Commit ? 0.3 : 0.01;
            if (world.IsFaulty && random.Chance(death))
            {
                process.Die();
                await new TaskCompletionSource().Task;
            }

            _ = random.Chance(0.02) ? throw new IOException("the connection broke") : 0;
        }
    }

    private sealed class Database(PairServices services) : IRecoverableDatabase
    {
        public string Name => "services";

        public async Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
        {
            await services.DelayAsync(Millisecond);
            var found = services._prepared.Where(p => p.Key.StartsWith(prefix, StringComparison.Ordinal));
            var now = services._world.Loop.Now;
            return new(Name, [.. found.Select(p => (p.Key, TimeSpan.FromMicroseconds(now - p.Value.PreparedAt)))]);
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => FinishAsync(branch, true);

        public Task RollbackAsync(string branch, CancellationToken cancellationToken) => FinishAsync(branch, false);

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private async Task FinishAsync(string branch, bool commit)
        {
            await services.DelayAsync(Millisecond);
            if (services._world.Line.IsPartitioned)
            {
                throw new IOException("the worker reaches the database over the line between the ensembles");
            }

            services._prepared.GetValueOrDefault(branch)?.Finish(commit, "the worker");
        }
    }
}
