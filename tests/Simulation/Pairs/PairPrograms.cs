using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Programs that commit transactions over their own connections to two databases, and often die in between. The
/// product's recovery worker finishes what they leave.
/// </summary>
public sealed class PairPrograms : IDisposable
{
    private const int Programs = 2;
    private const long Millisecond = EventLoop.Millisecond;

    private readonly PairSimulation _world;
    private readonly SimRandom _random;
    private readonly int _tree;
    private readonly List<LibrarySession> _sessions;
    private readonly EnlistedTransactionRecovery _worker;
    private readonly Dictionary<string, CheckedTransaction> _transactions = new(StringComparer.Ordinal);
    private int _last;

    /// <summary>Creates programs that do not run yet.</summary>
    public PairPrograms(PairSimulation world, SimRandom random)
    {
        (_world, _random, _tree) = (world, random, random.Below(world.Trees.Count));
        _sessions = [.. Enumerable.Range(0, Programs + 1).Select(_ => new LibrarySession(_tree, world, random.Fork()))];
        _worker = new EnlistedTransactionRecovery(_sessions[0].Client, new Clock(world.Loop), NullLogger.Instance);
    }

    /// <summary>The sessions of the worker and the programs.</summary>
    public IReadOnlyList<PairSession> Sessions => _sessions;

    /// <summary>Starts the programs and the worker.</summary>
    public void Start()
    {
        foreach (var session in _sessions.Skip(1))
        {
            _ = RepeatAsync(() => session.IsWorking ? CommitAsync(session) : Task.CompletedTask);
        }

        for (var i = 0; i < CheckedTransaction.Databases; i++)
        {
            var (database, known) = (new Database(i, this), new HashSet<string>());
            _ = RepeatAsync(() => _worker.RecoverAsync(database, known, CancellationToken.None));
        }
    }

    /// <summary>Describes a transaction that holds locks, and is not marked as in doubt; null if none does.</summary>
    public string? FindUnfinished()
    {
        var tree = _world.KnownTrees[_tree][0].Servers[0];
        foreach (var transaction in _transactions.Values.Where(t => t.IsPrepared))
        {
            var data = tree.Read(EnlistedTransactionStore.PathOf(transaction.Name)) ?? [];
            if (EnlistedTransactionRecord.Decode(data)?.Decision != EnlistedTransactionRecord.Lost
                || (_world.Used & (Features.Promotion | Features.RestoredDisk)) == 0)
            {
                return $"{transaction.Name} is prepared in a database";
            }

            _world.Used |= Features.LostDecision;
        }

        return null;
    }

    /// <summary>Removes the worker from the library's static metrics, which would keep the run in memory.</summary>
    public void Dispose() => ClientTelemetry.RecordUnfinished(_worker, null);

    private static async Task<string> CreateRootAsync(IGrainKeeperClient client)
    {
        await client.MultiAsync(
        [
            new TreeOperation.Create("/grainkeeper", default),
            new TreeOperation.Create(EnlistedTransactionStore.Root, "0123456789abcdef"u8.ToArray()),
        ]);
        return await new EnlistedTransactionStore(client).ReadPrefixAsync(CancellationToken.None)
            ?? throw new ConnectionLossException("a promotion or a restore has lost the node");
    }

    private async Task RepeatAsync(Func<Task> work)
    {
        while (true)
        {
            await DelayAsync(_random.Between(500, 2_500) * Millisecond);
            try
            {
                await work();
            }
            catch (GrainKeeperException e)
            {
                _world.Trace.Write("tx", $"{e.Message}");
            }
            catch (Exception e)
            {
                _world.Loop.After(0, () => throw new InvalidOperationException($"a program has failed: {e}", e));
            }
        }
    }

    /// <summary>Runs one transaction in the order of the library's coordinator.</summary>
    private async Task CommitAsync(LibrarySession session)
    {
        var (client, store) = (session.Client, new EnlistedTransactionStore(session.Client));
        var prefix = await store.ReadPrefixAsync(CancellationToken.None) ?? await CreateRootAsync(client);

        // The library's own ids are random, so they would change the worker's order in a replay.
        var id = $"{prefix}0000-{++_last:x12}";
        var (path, transaction) = (EnlistedTransactionStore.PathOf(id), new CheckedTransaction(id, _world));
        var record = new EnlistedTransactionRecord { Databases = [new("0", "0"), new("1", "1")] };
        _transactions.Add(id, transaction);
        try
        {
            TreeOperation owner = new TreeOperation.Create($"{path}/owner", default, CreateMode.Ephemeral);
            if (!(await client.MultiAsync([new TreeOperation.Create(path, record.Encode()), owner])).Succeeded
                || !await InDatabasesAsync(transaction, database => transaction.Prepare(database)))
            {
                session.Restart();
                return;
            }

            var commit = (await client.MultiAsync(EnlistedTransactionStore.Commit(id, record))).Succeeded;
            CheckSplit(transaction);
            transaction.Observe(commit ? Decision.Commit : Decision.Abort, "the program");
            if (await InDatabasesAsync(transaction, database => transaction.Finish(database, commit, "the program")))
            {
                await store.RemoveAsync(id);
            }
        }
        catch (GrainKeeperException)
        {
            // The program does not wait for the outcome. The end of its session lets the worker continue.
            session.Restart();
        }
    }

    /// <returns>False if the program dies before it has reached all databases.</returns>
    private async Task<bool> InDatabasesAsync(CheckedTransaction transaction, Action<int> execute)
    {
        for (var database = 0; database < CheckedTransaction.Databases; database++)
        {
            await DelayAsync(_random.Between(0, _random.Chance(0.2) ? 500 : 5) * Millisecond);
            if (_random.Chance(transaction.Outcome is null ? 0.04 : 0.25))
            {
                return false;
            }

            CheckSplit(transaction);
            execute(database);
        }

        return true;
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

    private sealed class Clock(EventLoop loop) : TimeProvider
    {
        public override long TimestampFrequency => EventLoop.Second;

        public override long GetTimestamp() => loop.Now;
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
            var transaction = programs._transactions[branch.Split('/')[0]];
            programs._world.Used |= Features.Programs;
            programs.CheckSplit(transaction);
            transaction.Finish(index, commit, "the worker");
        }
    }
}
