using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Programs that commit transactions over their own connections to two databases, and often die in between. The
/// library's coordinator runs them, its recovery worker finishes what they leave, and an operator decides the rest.
/// </summary>
internal sealed class PairPrograms : IDisposable
{
    private const int Programs = 2;
    private const int Grains = 1;
    private const long Millisecond = EventLoop.Millisecond;

    private readonly PairSimulation _world;
    private readonly SimRandom _random;
    private readonly int _tree;
    private readonly List<ProgramProcess> _processes = [];
    private readonly RecoveryWorker _worker;
    private readonly Dictionary<string, CheckedTransaction> _transactions = new(StringComparer.Ordinal);
    private readonly ProgramProcess _operator;
    private readonly Dictionary<string, ModelGrain>? _grains;
    private EnlistedTransactionIds? _ids;

    /// <summary>Creates programs that do not run yet.</summary>
    /// <param name="world">The simulation.</param>
    /// <param name="random">Random numbers.</param>
    /// <param name="withGrains">Whether the grains of a user's cluster replace the second database.</param>
    public PairPrograms(PairSimulation world, SimRandom random, bool withGrains)
    {
        (_world, _random, _tree) = (world, random, random.Below(world.Trees.Count));
        _processes.Add(_operator = new ProgramProcess(_tree, world, random.Fork(), renewsSession: true));
        _worker = new RecoveryWorker(_operator.Client, _operator.Client.Time, NullLogger.Instance);
        _grains = withGrains ? [] : null;
    }

    /// <summary>Whether the programs begin transactions.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The number of commits that the programs have seen.</summary>
    public int Committed { get; private set; }

    private RecordStore Records => _operator.Client.EnlistedTransactions;

    private IEnumerable<KeyValuePair<string, ModelGrain>> Followed =>
        (_grains ?? []).Where(g => g.Value is { IsPredecessor: true, HasAdmitted: false } && !MayHaveLost);

    private bool MayHaveLost => (_world.Used & (Features.Promotion | Features.RestoredDisk | Features.Recovery)) != 0;

    /// <summary>Starts the programs and the worker.</summary>
    public void Start()
    {
        for (var i = 0; i < Programs; i++)
        {
            Start(isFirst: i == 0);
        }

        Repeat(_operator, DecideByHandAsync);
        for (var i = 0; i < CheckedTransaction.Databases; i++)
        {
            IRecoverableDatabase database = i == Grains && _grains is not null ? StartGrains() : new Database(i, this);
            var known = new HashSet<string>();
            Repeat(_operator, () => _worker.RecoverAsync(database, known, CancellationToken.None));
        }
    }

    /// <summary>Describes a transaction that holds locks; null if none does.</summary>
    /// <remarks>If the parent of all records is lost, workers only report the branches with its prefix.</remarks>
    public string? FindUnfinished() => _transactions.Values
        .Where(t => t.IsPrepared && (!MayHaveLost || _ids?.Contains(t.Name) == true))
        .Select(t => $"{t.Name} is prepared in a database").FirstOrDefault()
        ?? Followed.Select(g => $"the next transaction waits for {g.Key}").FirstOrDefault();

    /// <summary>Checks the clients of all processes, dead or alive.</summary>
    public void Check() => _processes.ForEach(p => p.Check());

    /// <summary>Removes the worker from the library's static metrics, which would keep the run in memory.</summary>
    public void Dispose() => ClientTelemetry.RecordUnfinished(_worker, null);

    /// <summary>Lets prepared grains ask for their outcomes. They run beyond the line between the ensembles.</summary>
    private InquiringDatabase StartGrains()
    {
        var inquiry = new OutcomeInquiry(_operator.Client, $"{Grains}");
        Repeat(_operator, async () =>
        {
            foreach (var grain in _grains!.Values.Where(g => g.IsPrepared && !_world.Line.IsPartitioned).ToList())
            {
                await grain.AskAsync(inquiry, _world.Loop.Now / Millisecond);
            }
        });
        Repeat(_operator, () => FollowAsync(inquiry));
        return new InquiringDatabase($"{Grains}", (xid, _) => _world.Line.IsPartitioned
            ? throw new IOException("the grain is unreachable")
            : Task.FromResult(_grains![xid].Commit()));
    }

    private GrainAccess DrawAccess() =>
        _random.Pick([GrainAccess.Update, GrainAccess.Update, GrainAccess.ExclusiveRead, GrainAccess.Read]);

    /// <summary>Lets a further transaction use each grain, and then read the row of the first one.</summary>
    private Task FollowAsync(OutcomeInquiry inquiry) => Task.WhenAll(Followed.ToList().Select(async each =>
    {
        var (id, grain) = each;
        var (transaction, isExclusive) = (_transactions[id], _random.Chance(0.5));
        var isAdmitted = await grain.AdmitsNextAsync(inquiry, isExclusive);
        if (grain.Access == GrainAccess.Read && !isExclusive)
        {
            if (!isAdmitted)
            {
                Fail("plain readers do not wait for each other", $"one waits for {id}");
            }

            return;
        }

        grain.HasAdmitted = isAdmitted;
        if (!isAdmitted || !grain.IsPredecessor || MayHaveLost)
        {
            return;
        }

        if (transaction.Outcome != Decision.Commit && grain.Access != GrainAccess.Update)
        {
            CheckSplit(transaction);
            transaction.Observe(Decision.Abort, "the next transaction of its grain, which has missed its row");
        }
        else if (transaction.PreparedAt(0) is not null)
        {
            Fail("a grain's next transaction sees the rows of earlier ones", $"the row of {id} is only prepared");
        }
    }));

    private void Fail(string property, string detail) =>
        _world.Loop.After(0, () => throw new PropertyViolatedException(property, detail));

    /// <summary>Starts a process, and the next one after its death.</summary>
    private void Start(bool isFirst)
    {
        var process = new ProgramProcess(_tree, _world, _random.Fork(), renewsSession: _random.Chance(0.3))
        {
            Died = () => Start(isFirst),
        };
        _processes.Add(process);
        Repeat(process, () => IsWorking ? CommitAsync(process, isFirst) : Task.CompletedTask);
    }

    private void Repeat(ProgramProcess process, Func<Task> work) => process.Run(() => RepeatAsync(work));

    private async Task RepeatAsync(Func<Task> work)
    {
        while (true)
        {
            await DelayAsync(_random.Between(500, 2_500) * Millisecond);
            try
            {
                await work();
            }
            catch (Exception e) when (e is GrainKeeperException or IOException)
            {
                _world.Trace.Write("tx", $"{e.Message}");
            }
            catch (Exception e)
            {
                _world.Loop.After(0, () => throw new InvalidOperationException($"a program has failed: {e}", e));
            }
        }
    }

    /// <summary>Runs one transaction. Some are those of a scope, whose connections finish in the background.</summary>
    private async Task CommitAsync(ProgramProcess process, bool isFirst)
    {
        if (process.Client.IsSessionEnded)
        {
            process.Die();
            return;
        }

        var timeout = TimeSpan.FromSeconds(_random.Pick([1, 10]));
        var name = _random.Chance(0.3) ? null : "transaction";
        await using var coordinator =
            new ProgramCommitHost(process.Client, name, timeout) { DetectsRollbacks = name is null };
        coordinator.Enlist(new Connection(0, process, this));
        var id = await coordinator.GetIdAsync();
        var transaction = _transactions[id] = new CheckedTransaction(id, _world);
        coordinator.Enlist(_grains is null ? new Connection(1, process, this) : new GrainCalls(process, this));
        _grains?.Add(id, new ModelGrain(await coordinator.GetReferenceAsync(default), DrawAccess(), _random, commit =>
        {
            CheckSplit(transaction);
            transaction.Finish(Grains, commit, "the grain");
        }));

        // The program's statements.
        await DelayAsync(_random.Chance(0.5) ? _random.Between(0, 2_000) * Millisecond : 0);
        while (isFirst && _world is { IsFaulty: true, Operator.IsDisasterDue: true })
        {
            // The standby then has the record, but not the decision.
            await DelayAsync(50 * Millisecond);
        }

        TransactionOutcome outcome;
        do
        {
            outcome = await coordinator.CommitAsync(new MultiDecider([]), CancellationToken.None);
        }
        while (outcome is TransactionOutcome.InDoubt && _random.Chance(0.5));

        if (outcome is not TransactionOutcome.InDoubt)
        {
            CheckSplit(transaction);
            var decision = outcome is TransactionOutcome.Committed ? Decision.Commit : Decision.Abort;
            transaction.Observe(decision, "the program");
            Committed += decision == Decision.Commit ? 1 : 0;
        }
    }

    /// <summary>The operator lists the transactions, and finishes those in doubt as the manual describes.</summary>
    private async Task DecideByHandAsync()
    {
        if (!_transactions.Values.Any(t => t.IsPrepared && _world.Loop.Now - t.BeganAt > 5 * EventLoop.Second))
        {
            return;
        }

        _ids = await Records.ReadIdsAsync(CancellationToken.None);
        await foreach (var listed in Records.ListAsync())
        {
            if (listed is { State: EnlistedTransactionState.InDoubt, Record.Decision: EnlistedTransactionRecord.Lost }
                && MayHaveLost && _transactions.GetValueOrDefault(listed.Id) is { IsPrepared: true } transaction)
            {
                _world.Used |= Features.LostDecision;
                var commit = transaction.Outcome == Decision.Commit;
                transaction.CheckedUntil = commit ? transaction.CheckedUntil : 0;
                await new PairDecisions(_world, _tree, _operator)
                    .DecideAsync(new(listed.Id, commit ? Decision.Commit : Decision.Abort), _ => false);
            }
        }
    }

    /// <summary>The worker relies on the operator's statement that the replaced ensemble commits nothing.</summary>
    private void CheckSplit(CheckedTransaction transaction) =>
        transaction.CheckedUntil = _world.Loop.Now < _world.SplitUntil ? 0 : transaction.CheckedUntil;

    private Task DelayAsync(long delay)
    {
        var passed = new TaskCompletionSource();
        _world.Loop.After(delay, passed.SetResult);
        return passed.Task;
    }

    /// <summary>A program's connection. A command may be slow or fail, and the program may die before it.</summary>
    private class Connection(int index, ProgramProcess process, PairPrograms programs) : ITransactionResource
    {
        public string Name => $"{index}";

        public string DatabaseId => Name;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            var transaction = await ReachAsync(branch, 0.04, cancellationToken);
            var isReader = GrainOf(transaction) is { Access: not GrainAccess.Update };
            return (isReader || transaction.Prepare(index)) && GrainOf(transaction)?.Prepare() != false
                ? GrainOf(transaction) is null ? null : transaction.Name
                : throw new IOException("the transaction was rolled back");
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
            FinishAsync(branch, commit: true, isApplied: false, cancellationToken);

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) =>
            branch is null ? Task.CompletedTask : FinishAsync(branch, commit: false, false, cancellationToken);

        private ModelGrain? GrainOf(CheckedTransaction transaction) =>
            index == Grains ? programs._grains?[transaction.Name] : null;

        protected async Task FinishAsync(string branch, bool commit, bool isApplied, CancellationToken token)
        {
            var transaction = await ReachAsync(branch, 0.25, token);
            if (GrainOf(transaction) is not { } grain)
            {
                transaction.Finish(index, commit, "the program");
            }
            else if (!commit)
            {
                grain.Abort();
            }
            else if (grain.Commit(isApplied) is { } contradiction)
            {
                throw new IOException(contradiction);
            }
        }

        private async Task<CheckedTransaction> ReachAsync(string branch, double death, CancellationToken token)
        {
            var random = programs._random;
            await programs.DelayAsync(random.Between(0, random.Chance(0.2) ? 500 : 5) * Millisecond);
            token.ThrowIfCancellationRequested();
            var transaction = programs._transactions[branch.Split('/')[0]];

            // The worst moment: one database has committed, and the standby lacks the decision.
            death = !programs._world.Line.IsPartitioned ? death : transaction.IsCommittedInDatabase ? 0.9 : 0.02;
            if (random.Chance(death))
            {
                process.Die();
                await new TaskCompletionSource().Task;
            }

            programs.CheckSplit(transaction);
            return random.Chance(0.03) ? throw new IOException("the connection broke") : transaction;
        }
    }

    private sealed class GrainCalls(ProgramProcess process, PairPrograms programs)
        : Connection(Grains, process, programs), IOrderingResource
    {
        public Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken) =>
            FinishAsync(branch, commit: true, isApplied, cancellationToken);
    }

    private sealed class Database(int index, PairPrograms programs) : IRecoverableDatabase
    {
        public string Name => $"{index}";

        public async Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
        {
            await programs.DelayAsync(Millisecond);
            var now = programs._world.Loop.Now;
            var branches = programs._transactions.Values.Where(t => t.PreparedAt(index) is not null)
                .Select(t => (Name: $"{t.Name}/{index + 1}", new TimeSpan(10 * (now - t.PreparedAt(index)!.Value))))
                .Where(b => b.Name.StartsWith(prefix, StringComparison.Ordinal));
            return new PreparedTransactions(Name, [.. branches]);
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => FinishAsync(branch, true);

        public Task RollbackAsync(string branch, CancellationToken cancellationToken) => FinishAsync(branch, false);

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;

        private async Task FinishAsync(string branch, bool commit)
        {
            await programs.DelayAsync(Millisecond);
            if (programs._world.Line.IsPartitioned)
            {
                throw new IOException("the worker reaches the database over the line between the ensembles");
            }

            var transaction = programs._transactions[branch.Split('/')[0]];
            programs._world.Used |= Features.Programs;
            programs.CheckSplit(transaction);
            transaction.Finish(index, commit, "the worker");
        }
    }
}
