using System.Collections.Concurrent;
using System.Diagnostics;
using System.Reflection;
using System.Transactions;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using MySqlConnector;
using Npgsql;
using Xunit.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// The contract of every way to enlist: all databases agree with each other and with the reported outcome, and no
/// transaction stays open or prepared. The writes of <see cref="Bystanders"/> succeed and stay.
/// </summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EnlistmentContractTests(ShopDatabases shop, ShopWorkers workers, ITestOutputHelper output)
    : IClassFixture<ShopWorkers>
{
    private static readonly int Seeds = TestDepth.Of(gate: 24, whole: 300);

    public static TheoryData<string> Ways =>
        new([.. ShopProgram.Ways, "enlisted, PgBouncer", "scope, PgBouncer", ShopProgram.Mixed]);

    [Theory]
    [MemberData(nameof(Ways))]
    public async Task Databases_agree_with_the_outcome_whatever_the_program_does(string way)
    {
        using var proxy = way.EndsWith("PgBouncer", StringComparison.Ordinal)
            ? await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret")
            : null;
        ContractDatabase[] databases = way == ShopProgram.Mixed
            ? [Postgres("orders", shop.Orders, null), MySql("stock", true), MySql("depot", false)]
            : [Postgres("orders", shop.Orders, proxy), Postgres("taken", shop.Stock, proxy)];
        var bystanders = new Bystanders(workers.Client, shop.NextOrder);
        var programs = Enumerable.Range(1, Seeds)
            .Select(s => new RandomProgram(s, databases, shop.NextOrder, bystanders)).ToList();
        foreach (var program in programs)
        {
            await using var client = await GrainKeeperClient.ConnectAsync(workers.Server.ClientOptions);
            var usesScope = way.StartsWith("scope", StringComparison.Ordinal);
            var usesContext = way.EndsWith("EF Core", StringComparison.Ordinal);
            var running = Task.Run(() => program.RunAsync(client, usesScope, usesContext));
            var failure = await Record.ExceptionAsync(() => running.WaitAsync(TimeSpan.FromMinutes(1)));
            Assert.True(failure is null, $"{program}: {failure}");
        }

        var rows = new Dictionary<ContractDatabase, HashSet<int>>();
        foreach (var database in databases)
        {
            await Eventually.Is(async () => await database.CountUnfinishedAsync() == 0, $"the end in {database.Table}");
            rows[database] = await database.ReadRowsAsync();
        }

        foreach (var program in programs)
        {
            var stored = program.Writes.Where(w => rows[w.Database].Contains(w.Row)).ToList();
            var isCommitted = program.IsCommitted ?? stored.Count > 0;
            Assert.True(
                stored.SequenceEqual(program.Writes.Where(w => isCommitted && w.Succeeded)),
                $"{program}; stored: {string.Join(", ", stored.Select(w => w.Row))}");
            Assert.True(!program.IsFaultless || (isCommitted && program.Writes.All(w => w.Succeeded)), $"{program}");
        }

        Assert.All(bystanders.Writes, w => Assert.True(w.Error is null && rows[w.Database].Contains(w.Row), $"{w}"));
        NpgsqlConnection.ClearAllPools();
        output.WriteLine($"{way}: {programs.Count(p => p.IsCommitted == true)} of {Seeds} committed");
        Assert.Contains(programs, p => p.IsFaultless);
    }

    [Fact]
    public async Task Connection_that_is_closed_while_an_abort_ends_its_session_frees_its_place_in_the_pool()
    {
        var text = $"{shop.Orders.ConnectionString};Application Name={Guid.NewGuid()};Maximum Pool Size=1";
        await using var connection = new NpgsqlConnection(text);
        using (Bystanders.Scope(TransactionScopeOption.Required))
        {
            await workers.Client.Transactions.EnlistScopeAsync([connection]);
            await connection.OpenAsync();
            await ShopDatabases.RunAsync(connection, "SELECT 1");
            var (aborting, wasClosed) = (Thread.CurrentThread, false);
            Exception? refusal = null;
            using var listener = new ActivityListener
            {
                ShouldListenTo = source => source.Name == "Npgsql",
                Sample = (ref options) =>
                {
                    if (options.Name == "COPY FROM" && Thread.CurrentThread == aborting)
                    {
                        refusal = Record.Exception(connection.Close);
                        wasClosed = true;
                    }

                    return ActivitySamplingResult.None;
                },
            };
            ActivitySource.AddActivityListener(listener);

            Transaction.Current!.Rollback();

            // Npgsql 11 resets the session when it closes, and refuses that while the session is busy.
            Assert.True(wasClosed);
            Assert.Equal(
                ScopeSessions.IsNeeded ? typeof(NpgsqlOperationInProgressException) : null, refusal?.GetType());
        }

        await connection.OpenAsync();
        await ShopDatabases.RunAsync(connection, "SELECT 1");
        NpgsqlConnection.ClearPool(connection);
    }

    [Fact]
    public async Task Requests_that_share_pooled_contexts_keep_exactly_their_acknowledged_writes()
    {
        var pool = new PooledDbContextFactory<PooledOrders>(
            new DbContextOptionsBuilder<PooledOrders>().UseNpgsql(shop.Orders).Options);
        var expected = new ConcurrentDictionary<int, bool>();
        await Task.WhenAll(Enumerable.Range(0, 3).Select(seed => Task.Run(async () =>
        {
            for (var i = seed; i < seed + (Seeds / 4); i++)
            {
                await (i % 3 == 0 ? AbandonAsync() : UseScopeAsync(completes: i % 3 == 1));
            }
        })));

        var rows = await Postgres("orders", shop.Orders, null).ReadRowsAsync();
        Assert.All(expected, e => Assert.Equal(e.Value, rows.Contains(e.Key)));

        async Task UseScopeAsync(bool completes)
        {
            using var scope = Bystanders.Scope(TransactionScopeOption.Required);
            await SaveAsync(completes, (_, connection) => workers.Client.Transactions.EnlistScopeAsync([connection]));
            await Bystanders.RunApartAsync(() => SaveAsync(true));
            using (Bystanders.Scope(TransactionScopeOption.Suppress))
            {
                await SaveAsync(true);
            }

            await SaveAsync(completes);
            if (completes)
            {
                scope.Complete();
            }
        }

        async Task AbandonAsync()
        {
            await using var transaction = await workers.Client.Transactions.BeginAsync();
            await SaveAsync(false, async (context, connection) =>
                await context.Database.UseTransactionAsync(await transaction.EnlistAsync(connection)));
            await Bystanders.RunApartAsync(() => SaveAsync(true));
            await Task.Run(() => SaveAsync(true));
            Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        }

        async Task SaveAsync(bool stays, Func<DbContext, NpgsqlConnection, Task>? enlist = null)
        {
            await using var context = await pool.CreateDbContextAsync();
            await (enlist?.Invoke(context, (NpgsqlConnection)context.Database.GetDbConnection()) ?? Task.CompletedTask);
            expected[context.Add(new Order { Id = shop.NextOrder() }).Entity.Id] = stays;
            await context.SaveChangesAsync();
        }
    }

    [Fact]
    public async Task Recipe_for_retries_in_the_manual_commits_the_changes_of_EF_Core_after_a_failure()
    {
        var (order, attempts) = (shop.NextOrder(), 0);
        var recipe = typeof(ShopProgram).Assembly.GetTypes().Single(t => t.Name == "Retries").GetMethod("RunAsync")!;
        Func<DbContext> create = () => new OrderContext(shop.Orders.ConnectionString, retries: 2);
        var entity = new Order { Id = order };
        Func<DbContext, NpgsqlConnection, Task> work = async (context, stock) =>
        {
            // A context that has saved the entity before would not insert it again.
            if (await context.FindAsync<Order>(order) is null)
            {
                context.Add(entity);
            }

            await context.SaveChangesAsync();
            await ShopDatabases.RunAsync(stock, ++attempts == 1
                ? "DO $$ BEGIN RAISE serialization_failure; END $$"
                : $"INSERT INTO taken VALUES ({order})");
        };
        var outcome = await (Task<TransactionOutcome>)recipe.Invoke(
            null, BindingFlags.DoNotWrapExceptions, null, [workers.Client, create, shop.Stock, work], null)!;
        Assert.IsType<TransactionOutcome.Committed>(outcome);
        Assert.Equal((2, (true, true)), (attempts, await shop.FindAsync(order)));
    }

    private ContractDatabase MySql(string database, bool usesSource) => new(
        database + ".taken",
        _ => usesSource
            ? shop.MySql.Stock.CreateConnection()
            : new MySqlConnection(shop.MySql.TextOf(database) + ";Maximum Pool Size=4"),
        async (transaction, connection) =>
        {
            await transaction.EnlistAsync((MySqlConnection)connection);
            return null;
        },
        shop.MySql.Root,
        "KILL CONNECTION_ID()",
        "DO SLEEP(0.05)",
        () => shop.MySql.CountUnfinishedAsync(database));

    // The pools are small, so that programs fail if sessions do not return to them.
    private ContractDatabase Postgres(string table, NpgsqlDataSource source, ExternalStoreProcess? proxy)
    {
        var name = Guid.NewGuid().ToString();
        var text = $"{source.ConnectionString};Application Name={name};Maximum Pool Size=8"
            + (proxy is null ? string.Empty : ShopDatabases.SettingsOf(proxy) + ";Password=secret");
        return new ContractDatabase(
            table,
            enlists => new NpgsqlConnection($"{text};Enlist={enlists}"),
            async (transaction, connection) => await transaction.EnlistAsync((NpgsqlConnection)connection),
            source,
            "SELECT pg_terminate_backend(pg_backend_pid())",
            "SELECT pg_sleep(0.05)",
            async () => await shop.CountConnectionsAsync(name, "state <> 'idle'") + await shop.CountPreparedAsync());
    }

    internal sealed class PooledOrders(DbContextOptions<PooledOrders> options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) => modelBuilder.Entity<Order>()
            .ToTable("orders").Property(o => o.Id).HasColumnName("id").ValueGeneratedNever();
    }
}
