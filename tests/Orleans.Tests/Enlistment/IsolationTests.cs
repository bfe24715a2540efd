using System.Collections.Concurrent;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;
using Orleans.Configuration;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>What concurrent transactions and plain readers see.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class IsolationTests(GrainKeeperFixture keeper, PurseFixture fixture)
    : IClassFixture<PurseFixture>, IDisposable
{
    private readonly PurseCluster _bank = fixture.Cluster;
    private readonly IPurse _alice = fixture.Cluster.NewPurse();
    private readonly IPurse _bob = fixture.Cluster.NewPurse();
    private readonly HeldDatabase _held = new();

    public enum Access
    {
        Read,
        ExclusiveRead,
        Update,
    }

    private ITransactionClient Plain => _bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();

    public void Dispose() => _held.Listing.TrySetCanceled();

    [Fact]
    public async Task Update_of_a_grain_waits_for_the_rows_of_the_earlier_one_and_a_plain_read_for_its_decision()
    {
        await using var first = await _bank.AddAsync(30, [_alice], CallerOf(_bank));
        var commit = first.Enlist(_held).CommitOrThrowAsync();
        var read = _alice.Read();
        await using var second = await _bank.Keeper.Transactions.BeginAsync();
        var seen = second.EnlistAsync(_bank.Grains, async () => (await _alice.Add(1), _held.Commit.Task.IsCompleted));
        await Eventually.Is(() => _bank.Storage.Of(_alice).Pending == 1, "the vote");
        Assert.False(read.IsCompleted);

        // The grain follows the record by itself, while the database is still committing.
        _held.Vote.SetResult(null);
        await _bank.SettlesAsync(_alice, 30);
        _held.Commit.SetResult();

        Assert.Equal((31, true), await seen);
        await Task.WhenAll(commit, second.DisposeAsync().AsTask());
        Assert.Equal(30, await read);
    }

    public static TheoryData<Access, Access, bool> Pairs()
    {
        TheoryData<Access, Access, bool> pairs = [];
        foreach (var first in Enum.GetValues<Access>())
        {
            foreach (var second in Enum.GetValues<Access>())
            {
                pairs.Add(first, second, false);
                pairs.Add(first, second, true);
            }
        }

        return pairs;
    }

    [Theory]
    [MemberData(nameof(Pairs))]
    public async Task Later_access_waits_for_the_rows_unless_both_are_plain_reads(Access a, Access b, bool deactivates)
    {
        await using var first = await CallerOf(_bank).Transactions.BeginAsync();
        await first.EnlistAsync(_bank.Grains, () => UseAsync(a));
        _held.Vote.SetResult(null);
        var commit = first.Enlist(_held).CommitOrThrowAsync();
        await _held.Committing.Task;
        if (deactivates)
        {
            var activation = await _alice.Activate();
            await _alice.Leave();
            await Eventually.Is(async () => await _alice.Activate() != activation, "a new activation");
        }

        await using var second = await _bank.Keeper.Transactions.BeginAsync();
        var conflicts = (a, b) != (Access.Read, Access.Read);
        var (seen, hasWaited) = await second.EnlistAsync(_bank.Grains, async () =>
        {
            var call = UseAsync(b);
            await (conflicts ? PassMessagesAsync() : call);
            var isWaiting = !call.IsCompleted;
            _held.Commit.SetResult();
            return (await call, isWaiting);
        });
        await Task.WhenAll(commit, second.CommitOrThrowAsync());

        Assert.Equal((new[] { a, b }.Count(access => access == Access.Update), conflicts), (seen, hasWaited));
    }

    [Fact]
    public async Task Update_waits_for_an_undecided_reader_until_its_caller_has_died()
    {
        await using var caller = await _bank.ConnectAsync();
        await using var first = await caller.Transactions.BeginAsync();
        await first.EnlistAsync(_bank.Grains, _alice.Read);
        _bank.BeginCommit(first);
        await Eventually.Is(() => _bank.Storage.AccessesOf(_alice).Writes == 1, "the vote");
        await using var second = await _bank.Keeper.Transactions.BeginAsync();

        var seen = await second.EnlistAsync(_bank.Grains, async () =>
        {
            var call = _alice.Add(1);
            await PassMessagesAsync();
            var isWaiting = !call.IsCompleted;
            await caller.DisposeAsync();
            return (await call, isWaiting);
        });
        await second.CommitOrThrowAsync();

        Assert.Equal((1, true), seen);
    }

    [Fact]
    public async Task Reader_aborts_if_the_storage_does_not_record_it()
    {
        await using var reader = await _bank.Keeper.Transactions.BeginAsync();
        await reader.EnlistAsync(_bank.Grains, _alice.Read);
        _bank.Storage.BeforeWrite(_alice, _ => throw new IOException("the storage is down"));

        var abort = await Assert.ThrowsAsync<CommitAbortedException>(() => reader.CommitOrThrowAsync());

        Assert.Equal((true, true), (abort.IsTransient, abort.IsNotApplied));
    }

    [Fact]
    public async Task Finished_readers_leave_the_storage_without_a_write_of_their_own()
    {
        for (var i = 0; i < 30; i++)
        {
            await using var reader = await _bank.Keeper.Transactions.BeginAsync();
            await reader.EnlistAsync(_bank.Grains, _alice.Read);
            await reader.CommitOrThrowAsync();
        }

        Assert.Equal((1, 30), _bank.Storage.AccessesOf(_alice));
        await Eventually.Is(
            async () => await _alice.Read() == 0 && _bank.Storage.CommitRecordsOf(_alice) == 0, "no stored reader");
    }

    [Fact]
    public async Task Any_two_transactions_that_conflict_at_a_grain_see_each_other_in_one_order()
    {
        var folder = (await _bank.Keeper.CreateAsync($"/{Guid.NewGuid():N}")).Path;
        ConcurrentBag<(string Name, IReadOnlyList<string> Seen)> all = [];

        await Parallel.ForAsync(0, 120, new ParallelOptions { MaxDegreeOfParallelism = 8 }, async (seed, token) =>
        {
            var access = (Access)Math.Max(0, new Random(seed).Next(-2, 3));
            await using var transaction = await _bank.Keeper.Transactions.BeginAsync(cancellationToken: token);
            await transaction.EnlistAsync(_bank.Grains, async () => (await UseAsync(access), await _bob.Read()), token);
            var seen = await _bank.Keeper.GetChildrenAsync(folder, cancellationToken: token);
            await transaction.Tree("root", TreeOperation.CreateText($"{folder}/{access}-{seed}", string.Empty))
                .CommitOrThrowAsync(token);
            all.Add(($"{access}-{seed}", seen.Names));
        });

        Assert.Empty(
            from x in all
            from y in all
            where !x.Name.StartsWith(nameof(Access.Read), StringComparison.Ordinal) && x.Name != y.Name
            where x.Seen.Contains(y.Name) == y.Seen.Contains(x.Name)
            select (x.Name, y.Name));
    }

    [Fact]
    public async Task Waiting_updates_run_in_their_order_and_commit_although_the_earlier_transaction_aborts()
    {
        await using var first = await _bank.AddAsync(30, [_alice]);
        await _bank.PrepareAsync(first, _alice);
        await using var second = await _bank.AddAsync(5, [_bob]);

        var seen = await second.EnlistAsync(_bank.Grains, () => AbortDuringAsync(first, _alice.AddTwice()));
        await second.CommitOrThrowAsync();

        Assert.Equal([1, 1, 3], seen);
        Assert.Equal((3, 5), (await _alice.Read(), await _bob.Read()));
    }

    [Theory]
    [InlineData(Access.Read)]
    [InlineData(Access.ExclusiveRead)]
    public async Task Waiting_read_commits_although_the_earlier_transaction_aborts(Access access)
    {
        await using var first = await _bank.AddAsync(30, [_alice]);
        await _bank.PrepareAsync(first, _alice);
        await using var second = await _bank.Keeper.Transactions.BeginAsync();

        var seen = await second.EnlistAsync(_bank.Grains, () => AbortDuringAsync(first, UseAsync(access)));

        Assert.Equal(0, seen);
        Assert.IsType<TransactionOutcome.Committed>(await second.TryCommitAsync());
    }

    [Fact]
    public async Task Waiting_update_aborts_at_its_commit_if_it_has_read_the_aborted_version()
    {
        await using var first = await _bank.AddAsync(30, [_alice]);
        await _bank.PrepareAsync(first, _alice);
        await using var second = await _bank.Keeper.Transactions.BeginAsync();
        Assert.Equal(30, await _bank.ReadAtOnceAsync(second, _alice));

        await second.EnlistAsync(_bank.Grains, () => AbortDuringAsync(first, _alice.AddTwice()));

        var abort = await Assert.ThrowsAsync<CommitAbortedException>(() => second.CommitOrThrowAsync());
        Assert.Equal((true, true, 0), (abort.IsTransient, abort.IsNotApplied, await _alice.Read()));
    }

    [Fact]
    public async Task Callers_beside_aborting_ones_need_no_retry_and_see_the_earlier_nodes()
    {
        var node = (await _bank.Keeper.CreateAsync($"/{Guid.NewGuid():N}")).Path;

        await Parallel.ForAsync(0, 150, new ParallelOptions { MaxDegreeOfParallelism = 6 }, async (i, token) =>
        {
            await using var transaction = await _bank.Keeper.Transactions.BeginAsync(cancellationToken: token);
            var seen = await transaction
                .EnlistAsync(_bank.Grains, async () => (await _alice.Add(1), await _bob.Add(1)), token);
            var text = await _bank.Keeper.GetTextAsync(node, cancellationToken: token) + "x";
            var outcome = await transaction.Tree("root", TreeOperation.SetText(i % 3 == 0 ? "/missing" : node, text))
                .TryCommitAsync(token);
            Assert.Equal(((text.Length, text.Length), i % 3 == 0), (seen, outcome is TransactionOutcome.Aborted));
        });

        Assert.Equal((100, 100), (await _alice.Read(), await _bob.Read()));
    }

    [Fact]
    public async Task Grain_does_not_refuse_an_update_because_of_an_aborted_version()
    {
        await using var caller = await _bank.ConnectAsync();
        await using var first = await _bank.AddAsync(-1_000, [_alice], caller);
        await _bank.PrepareAsync(first, _alice);
        await using var second = await _bank.Keeper.Transactions.BeginAsync();

        var failure = await Record.ExceptionAsync(() =>
            second.EnlistAsync(_bank.Grains, () => Task.WhenAll(_alice.Add(-1), caller.DisposeAsync().AsTask())));

        Assert.True(failure is null or { IsTransient: true, IsNotApplied: true }, $"{failure}");
    }

    [Fact]
    public async Task Later_activation_waits_until_a_worker_has_committed_the_rows_of_a_dead_caller()
    {
        var (servers, storage) = (await PurseCluster.CreateChrootAsync(keeper), new PurseStorage());
        await using var old = await new PurseCluster(servers, storage).StartAsync();
        _held.Vote.SetResult(null);
        _held.Commit.SetException(new IOException("the database is down"));
        await using (var first = await old.AddAsync(30, [old.Find(_alice)], CallerOf(old), waits: false))
        {
            await first.Enlist(_held).CommitOrThrowAsync();
        }

        Assert.Equal(31, await old.Find(_alice).Add(1));
        await old.DisposeAsync();
        await using var bank = await new PurseCluster(servers, storage)
        {
            Configure = silo => silo.ConfigureServices(s => s.AddTransient<ITransactionalStateFactory, OwnFactory>())
                .UseGrainKeeperTransactions(o => o.Recover(_held))
                .Configure<TransactionalStateOptions>(o => o.PrepareTimeout = TimeSpan.FromSeconds(2)),
        }.StartAsync();

        var refusal = await Assert.ThrowsAnyAsync<OrleansTransactionAbortedException>(AddAsync);
        _held.Listing.SetResult(new(_held.Name, []));

        Assert.Matches("has waited 2 s for transaction .* a worker recovers them", refusal.Message);
        Assert.True(refusal is { IsTransient: true, IsNotApplied: true });
        await Eventually.Is(async () => await Record.ExceptionAsync(AddAsync) is null, "the next commit");
        await bank.SettlesAsync(_alice, 32);

        async Task AddAsync()
        {
            await using var next = await bank.Keeper.Transactions.BeginAsync();
            await next.EnlistAsync(bank.Grains, () => bank.Find(_alice).Add(1));
            await next.CommitOrThrowAsync();
        }
    }

    [Fact]
    public async Task Silo_that_does_not_know_unapplied_commits_uses_their_state()
    {
        _held.Vote.SetResult(null);
        _held.Commit.SetException(new IOException("the database is down"));
        await using var first = await _bank.AddAsync(30, [_alice], CallerOf(_bank), waits: false);
        await first.Enlist(_held).CommitOrThrowAsync();

        await using var plain = await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), _bank.Storage)
        {
            Configure = silo => silo.UseTransactions(),
        }.StartAsync();

        Assert.Equal((31, 32), (await plain.Find(_alice).Add(1), await plain.Find(_alice).Add(1)));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(3)]
    public async Task Callers_that_read_one_grain_and_update_another_all_commit_and_see_the_earlier_nodes(int plain)
    {
        var node = (await _bank.Keeper.CreateAsync($"/{Guid.NewGuid():N}")).Path;
        Func<Task> calls = async () => await _bob.Add(await _alice.Read() + 1);
        await Task.WhenAll(Enumerable.Range(0, 6).Select(async caller =>
        {
            for (var i = 0; i < 15; i++)
            {
                await (caller < plain ? Plain.RunTransaction(TransactionOption.Create, calls) : AppendAsync());
            }
        }));

        Assert.Equal((90, 15 * (6 - plain)), (await _bob.Read(), (await _bank.Keeper.GetTextAsync(node)).Length));

        async Task AppendAsync()
        {
            await using var transaction = await _bank.Keeper.Transactions.BeginAsync();
            await transaction.EnlistAsync(_bank.Grains, calls);
            var text = await _bank.Keeper.GetTextAsync(node);
            await transaction.Tree("root", TreeOperation.SetText(node, text + "x")).CommitOrThrowAsync();
        }
    }

    [Fact]
    public async Task Reader_that_was_overtaken_commits_despite_its_earlier_timestamp()
    {
        var (reached, resumed) = (new TaskCompletionSource(), new TaskCompletionSource());
        _bank.Storage.BeforeWrite(_alice, _ => reached.TrySetResult() ? resumed.Task : Task.CompletedTask);
        await using var late = await _bank.Keeper.Transactions.BeginAsync();
        await using var early = await _bank.Keeper.Transactions.BeginAsync();
        var (_, info) = await late.EnlistAsync(
            _bank.Grains, async () => (await _alice.Read(), TransactionContext.GetRequiredTransactionInfo()));
        await early.EnlistAsync(_bank.Grains, _alice.Read);
        var commit = early.CommitOrThrowAsync();
        await await Task.WhenAny(reached.Task, commit);

        var vote = _alice.AsReference<ITransactionalResourceExtension>()
            .CommitReadOnly(PurseGrain.State, info.TransactionId, new() { Reads = 1 }, info.TimeStamp);
        await _alice.Activate();
        resumed.SetResult();

        await commit;
        Assert.Equal(TransactionalStatus.Ok, await vote);
    }

    [Fact]
    public async Task Update_of_a_grain_sees_the_earlier_nodes_in_another_tree()
    {
        await using var server = await TestSilo.StartNewAsync();
        await Gk.RunAsync(server, ["--auth", TestSilo.Administrator, "trees", "create", "other"]);
        await using var other = await GrainKeeperClient.ConnectAsync(server.ClientOptions with { Tree = "other" });
        await using var bank = await new PurseCluster($"localhost:{server.GatewayPort}", new()).StartAsync();
        await other.CreateAsync("/n");

        await Parallel.ForAsync(0, 40, new ParallelOptions { MaxDegreeOfParallelism = 4 }, (_, _) => AppendAsync());

        Assert.Equal((40, 40), (await bank.Find(_alice).Read(), (await other.GetTextAsync("/n")).Length));

        async ValueTask AppendAsync()
        {
            await using var transaction = await bank.AddAsync(1, [bank.Find(_alice)]);
            var text = await other.GetTextAsync("/n");
            await transaction.Tree("other", TreeOperation.SetText("/n", text + "x")).CommitOrThrowAsync();
        }
    }

    [Fact]
    public async Task Grain_that_enlists_its_own_state_loses_no_update_of_its_row()
    {
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var database = await CreateTotalAsync(postgres.Port);
        await using var bank = await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new())
        {
            Configure = silo => silo.UseGrainKeeperTransactions(o => o.Recover(database))
                .Services.AddSingleton(database),
        }.StartAsync();

        await Parallel.ForAsync(
            0, 60, new ParallelOptions { MaxDegreeOfParallelism = 4 }, (_, _) => new(bank.Find(_alice).Deposit()));

        Assert.Equal(60, await bank.Find(_alice).Read());
        Assert.Equal(60, await database.CreateCommand("select n from total").ExecuteScalarAsync());
    }

    [Fact]
    public async Task Prepared_row_has_its_old_value_for_readers_and_makes_writers_wait()
    {
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var database = await CreateTotalAsync(postgres.Port);
        await using NpgsqlConnection one = database.CreateConnection(), two = database.CreateConnection();
        await using var first = await _bank.Keeper.Transactions.BeginAsync();
        await using var second = await _bank.Keeper.Transactions.BeginAsync();
        await Task.WhenAll(first.EnlistAsync(one), second.EnlistAsync(two));
        await new NpgsqlCommand("update total set n = 30", one).ExecuteNonQueryAsync();
        var commit = first.Enlist(_held).CommitOrThrowAsync();
        await Eventually.Is(async () => await ReadAsync("select 1 from pg_prepared_xacts") is 1, "the vote");

        Assert.Equal(0, await ReadAsync("select n from total"));
        Assert.Equal(0, await new NpgsqlCommand("select n from total", two).ExecuteScalarAsync());
        var locked = new NpgsqlCommand("select n from total for update", two).ExecuteScalarAsync();
        await Eventually.Is(async () => await ReadAsync("select 1 from pg_locks where not granted") is 1, "the wait");
        _held.Vote.SetResult(null);
        _held.Commit.SetResult();

        await commit;
        Assert.Equal(30, await locked);

        Task<object?> ReadAsync(string query) => database.CreateCommand(query).ExecuteScalarAsync();
    }

    /// <summary>Returns a silo's client, which prepares without a worker: the test decides when rows commit.</summary>
    private static GrainKeeperClient CallerOf(PurseCluster bank)
    {
        var caller = bank.Silo.GetRequiredService<GrainKeeperClient>();
        caller.Workers.StartWorkers = null;
        return caller;
    }

    private static async Task<NpgsqlDataSource> CreateTotalAsync(int port)
    {
        var database = NpgsqlDataSource.Create($"Host=127.0.0.1:{port};Username=gk;Database=postgres");
        await database.CreateCommand("create table total as select 0 as n").ExecuteNonQueryAsync();
        return database;
    }

    private Task<int> UseAsync(Access access) =>
        access == Access.Read ? _alice.Read() : access == Access.Update ? _alice.Add(1) : _alice.ReadExclusively();

    /// <summary>Calls the grain so often that an earlier call would have returned, unless it waits.</summary>
    private async Task PassMessagesAsync()
    {
        for (var i = 0; i < 10; i++)
        {
            await _alice.Activate();
        }
    }

    private async Task<T> AbortDuringAsync<T>(TransactionBuilder earlier, Task<T> call)
    {
        await _alice.Activate();
        await earlier.DisposeAsync();
        return await call;
    }

    private sealed class OwnFactory(IGrainContextAccessor accessor) : TransactionalStateFactory(accessor);

    /// <summary>A database that answers its caller and the worker when the test permits it.</summary>
    private sealed class HeldDatabase : ITransactionResource, IRecoverableDatabase
    {
        public string Name => "held";

        public string DatabaseId => Name;

        public TaskCompletionSource<string?> Vote { get; } = new();

        public TaskCompletionSource Committing { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Commit { get; } = new();

        public TaskCompletionSource<PreparedTransactions> Listing { get; } = new();

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Vote.Task.WaitAsync(cancellationToken);

        public Task CommitAsync(string branch, CancellationToken cancellationToken)
        {
            Committing.TrySetResult();
            return Commit.Task.WaitAsync(cancellationToken);
        }

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) =>
            Listing.Task.WaitAsync(cancellationToken);

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
