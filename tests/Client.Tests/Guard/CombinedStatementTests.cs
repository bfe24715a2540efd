using System.Data;
using System.Data.Common;
using System.Globalization;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests the commands that claim or check many locks, and the costs in docs/use/client.md.</summary>
[Collection(nameof(GuardDatabases))]
[Trait("Tier", "Full")]
public sealed class CombinedStatementTests(GuardDatabases databases) : RecipeTest
{
    private const string Increment = "UPDATE counters SET n = n + 1";
    private const string Waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";

    [Theory]
    [InlineData("postgres", 5, 7)]
    [InlineData("pgbouncer", 5, 7)]
    [InlineData("mariadb", 8, 10)]
    public async Task Round_trips_of_a_call_do_not_depend_on_its_locks(string kind, int ofConnection, int ofContext)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var link = LinkTo(database);
        await using var db = new CounterContext(Through(link, database).Options());
        await db.Database.OpenConnectionAsync();
        var (connection, id) = (db.Database.GetDbConnection(), 1);
        foreach (var locks in new[] { 1, 2, 8, 64 }.Select(Paths))
        {
            var plain = await link.CountRoundTripsAsync(
                () => client.RunAsync(locks, connection, (t, _) => connection.ExecuteAsync(Increment, null, t)));
            var saved = await link.CountRoundTripsAsync(() =>
            {
                db.ChangeTracker.Clear();
                return client.RunAsync(locks, db, _ => Task.FromResult(db.Add(new CounterRow { Id = ++id })));
            });

            Assert.Equal((ofConnection, ofContext), (plain, saved));
        }
    }

    [Theory]
    [InlineData("postgres", 3, 3)]
    [InlineData("mariadb", 4, 4)]
    public async Task Commit_checks_500_longer_holdings_in_one_round_trip(string kind, int ofClaim, int ofTransaction)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var link = LinkTo(database);
        await using var db = new CounterContext(Through(link, database).Options());
        await db.Database.OpenConnectionAsync();
        var (connection, all) = (db.Database.GetDbConnection(), new List<Holding>());
        Assert.Equal(ofClaim, await link.CountRoundTripsAsync(AcquireAsync));
        foreach (var (count, trips) in new[] { (3, ofTransaction), (500, ofTransaction), (501, ofTransaction + 1) })
        {
            while (all.Count < count)
            {
                await AcquireAsync();
            }

            Assert.Equal(trips, await link.CountRoundTripsAsync(CommitAsync));
            Assert.Equal(trips, await link.CountRoundTripsAsync(() => db.Database.ExecuteSqlRawAsync(Increment)));
        }

        var last = all.MaxBy(held => held.Guard.Id, StringComparer.Ordinal)!;
        await database.DisplaceAsync(last.Guard.LockPath);
        await Assert.ThrowsAsync<LockLostException>(CommitAsync);
        Assert.Equal((last, 18), (all.Single(held => held.HasEnded), await database.ValueAsync()));

        async Task AcquireAsync() => all.Add(await client.GetLock($"/l{all.Count}").AcquireAsync(db));

        async Task CommitAsync()
        {
            await using var transaction = await connection.BeginTransactionAsync();
            await connection.ExecuteAsync(Increment, null, transaction);
            await all[0].CommitAsync(transaction);
        }
    }

    [Theory]
    [InlineData("postgres", 2)]
    [InlineData("mariadb", 2)]
    [InlineData("mariadb", 300)]
    public async Task Check_of_nearly_all_rows_locks_no_other_row_and_no_gap(string kind, int count)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using DbConnection connection = await database.OpenAsync(), other = await database.OpenAsync();
        await client.RunAsync(["/other0"], other, (_, _) => Task.CompletedTask);
        var all = await AcquireAllAsync(client, connection, count);
        await other.ExecuteAsync($"ANALYZE {(database.IsMySql ? "TABLE " : null)}grainkeeper_locks");
        await using var open = await all[0].BeginTransactionAsync(connection, IsolationLevel.Serializable);

        var others = Enumerable.Range(0, 32).Select(i => $"/other{i}");
        await client.RunAsync(others, other, (_, _) => Task.CompletedTask, new GuardOptions { MaxAttempts = 1 });

        Assert.Equal(count + 32, await database.ClaimsAsync());
    }

    [Theory]
    [InlineData("SET sql_select_limit = 2")]
    [InlineData("ALTER TABLE grainkeeper_locks DROP PRIMARY KEY, ADD UNIQUE (lock_id)")]
    [InlineData("ALTER TABLE grainkeeper_locks DROP PRIMARY KEY, ADD UNIQUE (lock_id), ADD id SERIAL PRIMARY KEY")]
    public async Task Check_in_MySQL_needs_only_a_unique_key_and_one_row_per_result(string setup)
    {
        var (database, client) = ((await databases.ResetAsync("mariadb")).With("Pooling=false"), await ConnectAsync());
        await using DbConnection connection = await database.OpenAsync(), other = await database.OpenAsync();
        await connection.ExecuteAsync(setup);

        // MariaDB also locks the gaps of a secondary index, so the other rows must exist.
        await client.RunAsync(["/a", "/b"], other, (_, _) => Task.CompletedTask);
        var all = await AcquireAllAsync(client, connection, 4);
        await using var open = await all[0].BeginTransactionAsync(connection);

        await client.RunAsync(["/a", "/b"], other, (_, _) => Task.CompletedTask, new GuardOptions { MaxAttempts = 1 });
        await connection.ExecuteAsync(Increment, null, open);
        await all[0].CommitAsync(open);

        Assert.Equal((6, 1), (await database.ClaimsAsync(), await database.ValueAsync()));
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("snapshots")]
    public async Task Conflict_in_a_check_ends_only_the_displaced_holding(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var connection = await database.OpenAsync();
        var all = await AcquireAllAsync(client, connection, 8);
        await using var transaction = await connection.BeginTransactionAsync(IsolationLevel.RepeatableRead);
        await connection.ExecuteAsync($"SELECT n FROM counters; {Increment}", null, transaction);
        await database.DisplaceAsync(all[5].Guard.LockPath);

        await Assert.ThrowsAsync<LockLostException>(() => all[0].CommitAsync(transaction));

        Assert.Equal((all[5], 0), (all.Single(held => held.HasEnded), await database.ValueAsync()));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Claim_and_check_lock_rows_in_the_order_of_their_ids_and_can_be_cancelled(bool isCheck)
    {
        const string Free = "SELECT lock_id FROM grainkeeper_locks FOR UPDATE SKIP LOCKED";
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await using DbConnection connection = database.Connect(), other = await database.OpenAsync();
        var ids = Paths(8).Select(TestDatabase.IdOf).Order(StringComparer.Ordinal).ToList();
        using var stop = new CancellationTokenSource();
        await client.RunAsync(Paths(8), connection, (_, _) => Task.CompletedTask);
        await using var blocker = await other.BeginTransactionAsync();
        await BlockAsync(!isCheck);

        var run = client.RunAsync(Paths(8), connection, (_, _) => BlockAsync(isCheck), stop.Token);

        await Eventually.Is(async () => await database.RunAsync(Waiting) == 1, "the wait for the row");
        Assert.Equal(ids[4..], (await other.QueryAsync<string>(Free)).Order(StringComparer.Ordinal));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => run);

        Task BlockAsync(bool blocks) =>
            other.ExecuteAsync($"SELECT 1 FROM grainkeeper_locks WHERE {blocks} AND lock_id = '{ids[4]}' FOR UPDATE");
    }

    [Fact]
    public async Task Longer_holdings_and_work_that_only_reads_wait_for_a_synchronous_standby()
    {
        const string Replicating = "SELECT COUNT(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        using var server = await ExternalStoreProcess.StartPostgresAsync("synchronous_standby_names=*");
        var database = (await databases.ResetAsync("postgres")).With($"Port={server.Port};Pooling=false");
        await database.With("Options=-c synchronous_commit=local").ResetAsync();
        await using DbConnection first = database.Connect(), second = database.Connect();
        var (client, reads) = (await ConnectAsync(), 0);

        var run = client.RunAsync(Paths(2), first, (_, _) => Task.FromResult(++reads));
        var acquisition = client.GetLock("/longer").AcquireAsync(second);

        await Eventually.Is(async () => await database.RunAsync(Replicating) == 2, "both commits");
        var state = (reads, run.IsCompleted, acquisition.IsCompleted);
        server.Kill();
        await Assert.ThrowsAsync<CommitUnknownException>(() => run);
        await Assert.ThrowsAsync<LockLostException>(() => acquisition);
        Assert.Equal((1, false, false), state);
    }

    [Theory]
    [InlineData("postgres", false)]
    [InlineData("postgres", true)]
    [InlineData("mariadb", false)]
    [InlineData("mariadb", true)]
    public async Task Work_that_has_committed_is_not_repeated_after_a_failure_before_the_commit(string kind, bool fails)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var db = fails
            ? Intercepted(database, _ => throw new Npgsql.NpgsqlException("no answer", new TimeoutException()))
            : new(database.Options());

        await Assert.ThrowsAsync<CommitUnknownException>(() => client.RunAsync(Paths(2), db, async _ =>
        {
            var transaction = db.Database.CurrentTransaction!.GetDbTransaction();
            await transaction.Connection!.ExecuteAsync($"{Increment}; COMMIT; BEGIN", null, transaction);
            await database.DisplaceAsync();
        }));

        Assert.Equal(1, await database.ValueAsync());
    }

    [Fact]
    public async Task Check_follows_the_interceptors_of_the_program()
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await using var db = Intercepted(database, async transaction =>
        {
            await transaction.RollbackAsync("point");
            await database.DisplaceAsync();
        });

        await Assert.ThrowsAsync<LockLostException>(() => client.RunAsync(
            Paths(2),
            db,
            _ => db.Database.GetDbConnection().ExecuteAsync($"{Increment}; SAVEPOINT point"),
            new GuardOptions { MaxAttempts = 1 }));

        Assert.Equal(0, await database.ValueAsync());
    }

    private static string[] Paths(int count) => [.. Enumerable.Range(0, count).Select(i => $"/l{i}")];

    private static PortForward LinkTo(TestDatabase database) => new(Convert.ToInt32(
        new DbConnectionStringBuilder { ConnectionString = database.Text }["Port"], CultureInfo.InvariantCulture));

    // If a command needed two writes, the answer to its BEGIN could arrive between them, and count as a round trip.
    private static TestDatabase Through(PortForward link, TestDatabase database) =>
        database.With($"Port={link.Port};Pooling=false{(database.IsMySql ? null : ";Write Buffer Size=65536")}");

    /// <returns>The holdings in the order of their rows.</returns>
    private static async Task<Holding[]> AcquireAllAsync(GrainKeeperClient client, DbConnection connection, int count)
    {
        var all = new List<Holding>();
        foreach (var path in Paths(count).OrderBy(TestDatabase.IdOf, StringComparer.Ordinal))
        {
            all.Add(await client.GetLock(path).AcquireAsync(connection));
        }

        return [.. all];
    }

    private static CounterContext Intercepted(TestDatabase database, Func<DbTransaction, Task> action)
    {
        var options = new DbContextOptionsBuilder<CounterContext>().AddInterceptors(new BeforeCommit(action));
        return new((database.IsMySql
            ? options.UseMySql(database.Text, new MariaDbServerVersion("10.11.0"))
            : options.UseNpgsql(database.Text)).UseLockGuard().Options);
    }

    private sealed class BeforeCommit(Func<DbTransaction, Task> action) : DbTransactionInterceptor
    {
        public override async ValueTask<InterceptionResult> TransactionCommittingAsync(
            DbTransaction transaction,
            TransactionEventData eventData,
            InterceptionResult result,
            CancellationToken cancellationToken = default)
        {
            await action(transaction);
            return result;
        }
    }
}
