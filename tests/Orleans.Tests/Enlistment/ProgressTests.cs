using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Configuration;
using Orleans.Storage;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>The wait for earlier transactions neither blocks nor aborts correct programs.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class ProgressTests(GrainKeeperFixture keeper)
{
    [Fact]
    public async Task Update_waits_as_long_as_Orleans_keeps_its_lock()
    {
        await using var bank = await StartAsync(silo => silo
            .Configure<TransactionalStateOptions>(o => o.LockTimeout = TimeSpan.FromMilliseconds(1)));
        var (purse, committed) = (bank.NewPurse(), new TaskCompletionSource());
        await using var caller = await bank.ConnectAsync();
        await using var first = await bank.AddAsync(30, [purse], caller);
        await using var second = await bank.Keeper.Transactions.BeginAsync();
        var seen = second.EnlistAsync(bank.Grains, async () => (await purse.Add(1), committed.Task.IsCompleted));
        var commit = first.Enlist(new Database(committed.Task)).CommitOrThrowAsync();

        await bank.SettlesAsync(purse, 30);
        committed.SetResult();

        Assert.Equal((31, true), await seen);
        await Task.WhenAll(commit, second.CommitOrThrowAsync());
    }

    [Fact]
    public async Task Grain_that_has_missed_its_commit_needs_no_worker_for_rows_that_the_caller_has_committed()
    {
        await using var bank = await StartAsync(_ => { });
        var purse = bank.NewPurse();
        bank.Storage.KeepPrepared(purse);
        await using var caller = await bank.ConnectAsync();
        await using var first = await bank.AddAsync(30, [purse], caller, waits: false);
        await first.Enlist(new Database(Task.CompletedTask)).CommitOrThrowAsync();
        bank.Storage.Repair(purse);
        await bank.SettlesAsync(purse, 30);

        await using var second = await bank.AddAsync(1, [purse]);
        await second.CommitOrThrowAsync();

        Assert.Equal(31, await purse.Read());
    }

    [Fact]
    public async Task Reader_commits_although_a_slow_call_filter_delays_its_commit()
    {
        TaskCompletionSource entered = new(), writing = new(), passed = new();
        await using var bank = await StartAsync(silo => silo.AddIncomingGrainCallFilter(call =>
            call.MethodName == nameof(ITransactionalResource.CommitReadOnly) ? DelayAsync(call) : call.Invoke()));
        var purse = bank.NewPurse();
        bank.Storage.BeforeWrite(purse, _ => writing.TrySetResult() ? passed.Task : Task.CompletedTask);
        await using var later = await bank.Keeper.Transactions.BeginAsync();
        await later.EnlistAsync(bank.Grains, purse.Read);
        var read = purse.Read();
        Assert.Same(entered.Task, await Task.WhenAny(entered.Task, read));

        await later.EnlistAsync(bank.Grains, purse.Read);
        await later.CommitOrThrowAsync();

        Assert.Equal(0, await read);

        async Task DelayAsync(IIncomingGrainCallContext call)
        {
            entered.SetResult();
            await Task.WhenAny(writing.Task, Task.Delay(2_000));
            var vote = call.Invoke();
            await call.TargetContext.GrainReference.AsReference<IPurse>().Activate();
            passed.SetResult();
            await vote;
        }
    }

    [Fact]
    public async Task Waiting_read_commits_although_the_copier_of_the_program_refuses_null()
    {
        await using var bank = await StartAsync(s => s.Services.AddSingleton<ITransactionDataCopier<Coins>, Copier>());
        var purse = bank.NewPurse();
        await using var first = await bank.AddAsync(30, [purse]);
        await bank.PrepareAsync(first, purse);
        await using var second = await bank.Keeper.Transactions.BeginAsync();

        var seen = await second.EnlistAsync(bank.Grains, async () =>
        {
            var read = purse.ReadCoins();
            await purse.Activate();
            await first.DisposeAsync();
            return await read;
        });
        await second.CommitOrThrowAsync();

        Assert.Equal(0, seen.Value);
    }

    [Fact]
    public async Task Waiting_read_aborts_when_its_grain_deactivates_so_that_the_earlier_update_can_finish()
    {
        await using var bank = await StartAsync(_ => { });
        var purse = bank.NewPurse();
        await using var first = await bank.AddAsync(30, [purse]);
        await bank.PrepareAsync(first, purse);
        await using var second = await bank.Keeper.Transactions.BeginAsync();

        var abort = await Assert.ThrowsAnyAsync<OrleansTransactionAbortedException>(
            () => second.EnlistAsync(bank.Grains, () => purse.ReadAndLeave()));

        Assert.Contains("is deactivating", abort.Message, StringComparison.Ordinal);
        Assert.Equal((true, true), (abort.IsTransient, abort.IsNotApplied));
        await first.DisposeAsync();
        await bank.SettlesAsync(purse, 0);
    }

    [Fact]
    public async Task Reader_of_a_state_that_is_full_of_finished_readers_removes_them_and_commits()
    {
        await using var bank = await StartAsync(_ => { });
        var (purse, stored) = (bank.NewPurse(), new TransactionalStateRecord<Coins>());
        for (var i = 0; i < 1_000; i++)
        {
            stored.Metadata.CommitRecords[Guid.NewGuid()] =
                new() { Timestamp = DateTime.UnixEpoch, WriteParticipants = [] };
        }

        await bank.Silo.GetRequiredService<IGrainStorage>().WriteStateAsync(
            PurseGrain.State, purse.GetGrainId(), new GrainState<TransactionalStateRecord<Coins>>(stored));
        await using var reader = await bank.Keeper.Transactions.BeginAsync();

        await reader.EnlistAsync(bank.Grains, purse.Read);
        await reader.CommitOrThrowAsync();

        Assert.InRange(bank.Storage.CommitRecordsOf(purse), 1, 1_000);
        await Eventually.Is(
            async () => await purse.Read() == 0 && bank.Storage.CommitRecordsOf(purse) == 0, "no stored reader");
    }

    [Fact]
    public async Task Any_reads_and_updates_in_a_fixed_order_commit_beside_those_of_Orleans()
    {
        await using var bank = await StartAsync(_ => { });
        var plain = bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();
        IPurse[] purses = [bank.NewPurse(), bank.NewPurse(), bank.NewPurse()];
        var added = new int[purses.Length];

        await Parallel.ForAsync(0, 300, new ParallelOptions { MaxDegreeOfParallelism = 16 }, async (seed, token) =>
        {
            if (seed % 3 == 0)
            {
                await plain.RunTransaction(TransactionOption.Create, () => CallAsync(new Random(seed)));
                return;
            }

            await using var transaction = await bank.Keeper.Transactions.BeginAsync(null, token);
            await transaction.EnlistAsync(bank.Grains, () => CallAsync(new Random(seed)), token);
            await transaction.CommitOrThrowAsync(token);
        });

        Assert.Equal(added, await Task.WhenAll(purses.Select(p => p.Read())));

        async Task CallAsync(Random random)
        {
            for (var i = random.Next(2); i < purses.Length; i += random.Next(1, 3))
            {
                var amount = random.Next(3) / 2;
                await (amount > 0 ? purses[i].Add(amount)
                    : random.Next(3) == 0 ? purses[i].ReadExclusively()
                    : purses[i].Read());
                Interlocked.Add(ref added[i], amount);
            }
        }
    }

    private async Task<PurseCluster> StartAsync(Action<ISiloBuilder> configure) =>
        await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new())
        {
            Configure = silo => configure(silo.UseGrainKeeperTransactions()),
        }.StartAsync();

    private sealed class Copier : ITransactionDataCopier<Coins>
    {
        public Coins DeepCopy(Coins original) => new() { Value = original.Value };
    }

    private sealed class Database(Task commit) : ITransactionResource
    {
        public string Name => "rows";

        public string DatabaseId => Name;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
            commit.WaitAsync(cancellationToken);

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
