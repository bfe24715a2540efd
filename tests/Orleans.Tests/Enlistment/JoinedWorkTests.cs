using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;
using Orleans.Configuration;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>
/// Grain calls that join the work of <c>RunAsync</c> by themselves. <see cref="BranchGrainTests"/> has the rules that
/// need no database.
/// </summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class JoinedWorkTests(GrainKeeperFixture keeper) : IAsyncLifetime
{
    private ExternalStoreProcess _postgres = null!;
    private NpgsqlDataSource _database = null!;
    private string _servers = string.Empty;

    public async Task InitializeAsync()
    {
        _servers = await PurseCluster.CreateChrootAsync(keeper);
        _postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        _database = NpgsqlDataSource.Create($"Host=127.0.0.1:{_postgres.Port};Username=gk;Database=postgres");
        await _database.CreateCommand("create table outbox (id int)").ExecuteNonQueryAsync();
    }

    public async Task DisposeAsync()
    {
        await _database.DisposeAsync();
        _postgres.Dispose();
    }

    [Fact]
    public async Task Repeated_and_failed_work_changes_grains_as_often_as_rows()
    {
        await using var bank = await StartAsync();
        var (purse, payee, attempts) = (bank.NewPurse(), bank.NewPurse(), 0);

        await RunAsync(CallerOf(bank), async transaction =>
        {
            await purse.Add(30);
            _ = ++attempts < 3 ? throw new NpgsqlException("lost", new IOException()) : transaction;
        });
        await Assert.ThrowsAsync<OrleansTransactionAbortedException>(
            () => RunAsync(CallerOf(bank), async _ => await purse.Add(await payee.Add(1) - 2_000)));
        await purse.Donate(payee, fails: false);
        await Assert.ThrowsAsync<IOException>(() => purse.Donate(payee, fails: true));

        Assert.Equal((29, 1, 1L), (await purse.Read(), await payee.Read(), await CountAsync()));
        Assert.Empty(bank.ClientLog.Problems);
    }

    [Fact]
    public async Task Calls_in_a_transaction_of_Orleans_are_refused()
    {
        await using var bank = await StartAsync();
        var (purse, plain) = (bank.NewPurse(), bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>());

        await plain.RunTransaction(TransactionOption.Create, async () =>
        {
            foreach (var call in new Func<Task>[] { () => purse.Add(30), () => bank.NewPurse().Forward(purse, 30) })
            {
                var error = await Assert.ThrowsAsync<InvalidOperationException>(
                    () => RunAsync(CallerOf(bank), _ => call()));
                Assert.Contains("call it in no other transaction", error.Message, StringComparison.Ordinal);
            }
        });

        Assert.Equal((0, 0L), (await purse.Read(), await CountAsync()));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Step_in_another_transaction_fails_the_work_unless_it_runs_separately(bool passesGrains)
    {
        await using var bank = await StartAsync();
        var (outer, inner, caller) = (bank.NewPurse(), bank.NewPurse(), CallerOf(bank));
        var orleans = bank.Client.ServiceProvider.GetRequiredService<ITransactionClient>();
        Func<Task>[] refused =
        [
            () => inner.AddSeparately(1), () => orleans.RunTransaction(TransactionOption.Create, () => inner.Add(1)),
            () => RunAsync(caller, _ => inner.Add(1)),

            // A grain changes its own state without a call.
            () => orleans.RunTransaction(TransactionOption.Create, () => Task.CompletedTask),
            () => orleans.RunTransaction(TransactionOption.Suppress, () => RunAsync(caller, _ => inner.Add(1))),
        ];

        // Orleans itself refuses Suppress in a transaction.
        foreach (var step in passesGrains ? refused[..^1] : refused)
        {
            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => WorkAsync(() => Record.ExceptionAsync(step)));
            Assert.Contains("TransactionWork.Separately()", error.Message, StringComparison.Ordinal);
        }

        Assert.Equal((0, 0, 0L), (await outer.Read(), await inner.Read(), await CountAsync()));
        await Assert.ThrowsAsync<FormatException>(() => WorkAsync(async () =>
        {
            using var separately = TransactionWork.Separately();
            await inner.Add(1);
            await refused[0]();
            await refused[1]();
            throw new FormatException();
        }));
        Assert.Equal((0, 3, 0L), (await outer.Read(), await inner.Read(), await CountAsync()));

        Task WorkAsync(Func<Task> step) => RunAsync(caller, transaction =>
            passesGrains ? transaction.EnlistAsync(bank.Grains, () => BothAsync(step)) : BothAsync(step));

        async Task BothAsync(Func<Task> step)
        {
            await outer.Add(1);
            await step();
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Action_after_the_commit_calls_grains_in_transactions_of_their_own(bool passesGrains)
    {
        await using var bank = await StartAsync();
        var (purse, other) = (bank.NewPurse(), bank.NewPurse());

        await RunAsync(CallerOf(bank), own => passesGrains ? own.EnlistAsync(bank.Grains, WorkAsync) : WorkAsync());

        Assert.Equal((11, 110), (await purse.Read(), await other.Read()));
        Assert.Empty(bank.ClientLog.Problems);

        async Task WorkAsync()
        {
            await purse.Add(1);
            TransactionWork.TryAfterCommit(async _ =>
            {
                await purse.Add(10);
                await other.AddSeparately(10);
                await RunAsync(CallerOf(bank), _ => other.Add(50));
                await RunAsync(CallerOf(bank), own => own.EnlistAsync(bank.Grains, () => other.Add(50)));
            });
        }
    }

    [Fact]
    public async Task Separate_work_within_enlisted_calls_commits_its_grains_with_its_own_rows()
    {
        await using var bank = await StartAsync();
        var purse = bank.NewPurse();

        await Assert.ThrowsAsync<FormatException>(() => RunAsync(
            CallerOf(bank),
            own => own.EnlistAsync(bank.Grains, async () =>
            {
                using var separately = TransactionWork.Separately();
                await RunAsync(CallerOf(bank), _ => purse.Add(1));
                throw new FormatException();
            })));

        Assert.Equal((1, 1L), (await purse.Read(), await CountAsync()));
    }

    [Fact]
    public async Task Grain_that_has_joined_cannot_add_an_action()
    {
        await using var bank = await StartAsync();
        var purse = bank.NewPurse();

        var error = await Assert.ThrowsAsync<OrleansTransactionAbortedException>(
            () => RunAsync(CallerOf(bank), _ => purse.TryAfterCommit()));

        Assert.Contains("add this one in the caller's work", error.InnerException!.Message, StringComparison.Ordinal);
        Assert.False(await purse.TryAfterCommit());
    }

    [Fact]
    public async Task Client_without_DetectRollbacks_commits_and_warns_once_of_updates()
    {
        await using var bank = await StartAsync();
        await using var keeper = await bank.ConnectAsync(detectsRollbacks: false);
        var purse = bank.NewPurse();

        await RunAsync(keeper, _ => purse.Read());
        Assert.Empty(bank.ClientLog.Problems);
        await RunAsync(keeper, _ => purse.Add(1));
        await RunAsync(keeper, _ => purse.Add(1));

        Assert.Equal((2, 3L), (await purse.Read(), await CountAsync()));
        Assert.Contains("DetectRollbacks", Assert.Single(bank.ClientLog.Problems), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("chroot")]
    [InlineData("service")]
    [InlineData("package")]
    public async Task Grain_that_cannot_take_part_may_be_used_only_separately(string difference)
    {
        await using var bank = await StartAsync(silo => _ = difference switch
        {
            "chroot" => silo.UseGrainKeeperTransactions().Services,
            "service" => silo.UseGrainKeeperTransactions().Services
                .PostConfigure<ClusterOptions>(o => o.ServiceId = "other"),
            _ => silo.UseTransactions().Services,
        });
        await using var caller =
            await bank.ConnectAsync(difference == "chroot" ? await PurseCluster.CreateChrootAsync(keeper) : null);
        var purse = bank.NewPurse();

        await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(caller, _ => purse.Read()));
        await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(caller, _ => purse.Add(30)));
        await RunAsync(caller, attempts: 1, work: async _ =>
        {
            using var separately = TransactionWork.Separately();
            await purse.AddSeparately(await purse.Read() + 2);
        });

        Assert.Equal((3, 1L), (await purse.Add(1), await CountAsync()));
    }

    [Fact]
    public async Task Earlier_UseTransactions_is_admitted_and_grain_calls_join()
    {
        await using var bank = await StartAsync(silo => silo.UseTransactions().UseGrainKeeperTransactions());
        var purse = bank.Silo.GetRequiredService<IGrainFactory>().GetGrain<IPurse>("ann");

        await RunAsync(CallerOf(bank), _ => purse.AddTwice());

        Assert.Equal(3, await purse.Read());
    }

    [Fact]
    public async Task Work_reads_two_clusters_with_one_ServiceId()
    {
        await using PurseCluster bank = await StartAsync(), other = await StartAsync();
        var (near, far) = (bank.NewPurse(), other.NewPurse());

        await RunAsync(CallerOf(bank), async _ => await near.Add(await far.Read() + 1));

        Assert.Equal((1, 1, 1L), (await near.Read(), await far.Add(1), await CountAsync()));
    }

    [Fact]
    public async Task Work_that_outlasts_its_locks_aborts_even_if_it_has_only_read()
    {
        await using var bank = await StartAsync(silo => silo.UseGrainKeeperTransactions()
            .Configure<TransactionalStateOptions>(o => o.LockTimeout = TimeSpan.FromSeconds(1)));
        IPurse enlisted = bank.NewPurse(), joined = bank.NewPurse();

        var failures = await Task.WhenAll(
            OutlastAsync(purse => purse.Read(), _ => Task.CompletedTask),
            OutlastAsync(purse => purse.Read(), own => own.EnlistAsync(bank.Grains, () => enlisted.Add(1))),
            OutlastAsync(purse => purse.Read(), _ => joined.Add(1)),
            OutlastAsync(purse => purse.ReadExclusively(), _ => Task.CompletedTask));

        Assert.Equal([false, false, false, false], failures.Select(failure => failure is null));
        Assert.Equal((0, 0, 0L), (await enlisted.Read(), await joined.Read(), await CountAsync()));

        Task<Exception> OutlastAsync(Func<IPurse, Task> read, Func<TransactionBuilder, Task> then) =>
            Record.ExceptionAsync(() => RunAsync(CallerOf(bank), attempts: 1, work: async transaction =>
            {
                // The update of another caller gets the lock when that of the read has expired.
                var purse = bank.NewPurse();
                await read(purse);
                await PurseCluster.RunElsewhere(() => purse.AddSeparately(1));
                await then(transaction);
            }));
    }

    [Fact]
    public async Task Work_commits_once_after_nested_work_has_changed_a_grain_that_it_has_read()
    {
        await using var bank = await StartAsync();
        var (purse, payee) = (bank.NewPurse(), bank.NewPurse());

        await RunAsync(CallerOf(bank), attempts: 1, work: async _ =>
        {
            await Task.WhenAll(purse.Read(), payee.Read());
            using (TransactionWork.Separately())
            {
                await RunAsync(CallerOf(bank), _ => purse.Add(30), attempts: 1);
                await purse.Donate(payee, fails: false);
            }
        });

        Assert.Equal((29, 1, 2L), (await purse.Read(), await payee.Read(), await CountAsync()));
    }

    [Fact]
    public async Task Work_in_a_grain_releases_the_read_of_its_own_state()
    {
        await using var bank = await StartAsync();
        var purse = bank.NewPurse();

        await purse.Collect(bank.NewPurse());

        Assert.Equal(1, await purse.Read());
    }

    [Fact]
    public async Task Work_is_repeated_if_a_grain_loses_its_read_early()
    {
        await using var bank = await StartAsync();
        var (purse, attempts) = (bank.NewPurse(), 0);

        await RunAsync(CallerOf(bank), async _ =>
        {
            var first = await purse.Activate();
            await (++attempts == 1 ? purse.ReadAndLeave() : purse.Read());
            await Eventually.Is(async () => attempts > 1 || await purse.Activate() != first, "the next activation");
        });

        Assert.Equal((2, 1L), (attempts, await CountAsync()));
    }

    private static GrainKeeperClient CallerOf(PurseCluster bank) => bank.Silo.GetRequiredService<GrainKeeperClient>();

    private Task<PurseCluster> StartAsync() => StartAsync(
        silo => silo.UseGrainKeeperTransactions().Services.AddSingleton(_ => NpgsqlDataSource.Create(
            _database.ConnectionString)));

    private async Task<PurseCluster> StartAsync(Action<ISiloBuilder> configure)
    {
        var bank = await new PurseCluster(_servers, new()) { Configure = configure }.StartAsync();
        bank.Silo.GetRequiredService<RecoveryWorkers>().Add("outbox", o => o.Recover(_database));
        return bank;
    }

    private async Task RunAsync(GrainKeeperClient caller, Func<TransactionBuilder, Task> work, int attempts = 10)
    {
        await using var connection = _database.CreateConnection();
        await caller.Transactions.RunAsync(connection, WorkAsync, new EnlistedWorkOptions { MaxAttempts = attempts });

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            await new NpgsqlCommand("insert into outbox values (1)", connection).ExecuteNonQueryAsync(token);
            await work(transaction);
        }
    }

    private async Task<long> CountAsync() =>
        (long)(await _database.CreateCommand("select count(*) from outbox").ExecuteScalarAsync())!;
}
