using System.Data;
using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.SqlServer.TransactSql.ScriptDom;
using IsolationLevel = System.Data.IsolationLevel;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests locks that guard a database through ADO.NET.</summary>
[Collection(nameof(GuardDatabases))]
[Trait("Tier", "Full")]
public sealed class DatabaseGuardTests(GuardDatabases databases) : RecipeTest
{
    private const string Increment = "UPDATE counters SET n = n + 1";

    public static TheoryData<string> Kinds => new(GuardDatabases.Kinds);

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Holder_commits_without_requests_and_without_changing_its_row(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        var connection = database.Connect();
        await connection.CreateLockTableAsync();
        var held = await client.GetLock("/it's").AcquireAsync(connection);
        Assert.Equal(ConnectionState.Closed, connection.State);
        Assert.Equal(1, await database.RunAsync(LockTable.Count(
            Convert.ToHexStringLower(System.Security.Cryptography.SHA256.HashData("root:/it's"u8)))));
        Assert.Null(await client.GetLock("/it's").TryAcquireAsync(connection, TimeSpan.Zero));
        await connection.DisposeAsync();
        await client.SyncAsync();
        const string Checksum = "SELECT (checks + used_at) % 1000000 FROM grainkeeper_locks";
        var (requests, row) = (0, await database.RunAsync(Checksum));
        Replica.OnProcessed = batch =>
            Interlocked.Add(ref requests, RequestsIn(batch).Count(type => type != Core.Jute.OpCode.Ping)) >= 0;

        await IncrementAsync(database, held);
        await IncrementAsync(database, held);

        Assert.Equal((0, 1), (requests, await database.ClaimsAsync()));
        await held.DisposeAsync();
        await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(database, held));
        Assert.Equal((2, row), (await database.ValueAsync(), await database.RunAsync(Checksum)));
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Displaced_holder_changes_nothing_and_loses_the_lock(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var connection = await database.OpenAsync();
        foreach (var level in new[] { IsolationLevel.ReadCommitted, IsolationLevel.Serializable })
        {
            await using var held = await client.GetLock("/l").AcquireAsync(connection);
            await (kind == "sqlite" ? database.DisplaceAsync() : Task.CompletedTask);
            await held.ClaimAsync(connection);
            await using var transaction = await connection.BeginTransactionAsync(level);
            await connection.ExecuteAsync(Increment, transaction: transaction);
            await (kind == "sqlite" ? Task.CompletedTask : database.DisplaceAsync());

            Assert.Throws<LockLostException>(() => held.Commit(transaction));

            await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.CommitAsync());
            Assert.Equal((true, 0), (held.Lost.IsCancellationRequested, await database.ValueAsync()));
        }
    }

    [Theory]
    [InlineData("postgres", "pg_stat_activity WHERE wait_event_type = 'Lock'")]
    [InlineData("mariadb", "information_schema.processlist WHERE time > 0 AND info LIKE 'INSERT%'")]
    public async Task Next_holder_with_another_chroot_waits_for_a_checked_commit(string kind, string waiting)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using DbConnection connection = await database.OpenAsync(), second = database.Connect();

        // The lock would create it as a container, which the server deletes soon after the holder's node.
        await client.CreateAsync("/app");
        await using var held = await client.GetLock("/app/l").AcquireAsync(connection);
        await using var transaction = await connection.BeginTransactionAsync();
        await connection.ExecuteAsync(Increment, transaction: transaction);
        await new GuardedTransaction(transaction, [held], default).CheckAsync();
        await client.DeleteAsync(held.Path);

        var next = (await ConnectAsync(LoopbackReplica.Options("one:1/app"))).GetLock("/l").AcquireAsync(second);
        await Eventually.Is(
            async () => next.IsCompleted || await database.RunAsync($"SELECT COUNT(*) FROM {waiting}") == 1,
            "the wait");
        Assert.False(next.IsCompleted, next.Exception?.ToString());
        await transaction.CommitAsync();

        await using var successor = await SoonAsync(next);
        Assert.Equal(1, await database.ValueAsync());
    }

    [Fact]
    public async Task Lost_holder_is_refused_although_the_row_names_it()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var connection = database.Connect();
        var held = await client.GetLock("/l").AcquireAsync(connection);
        held.Revoke();

        await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(database, held));
        await Assert.ThrowsAsync<LockLostException>(() => held.ClaimAsync(connection));
        await held.DisposeAsync();

        Assert.Equal((0, 1), (await database.ValueAsync(), await database.ClaimsAsync()));
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("mariadb")]
    [InlineData("snapshots")]
    public async Task Concurrent_transactions_and_concurrent_claims_do_not_conflict(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind, counters: 16), await ConnectAsync());
        await using var first = database.Connect();
        await using var shared = await client.GetLock("/shared").AcquireAsync(first);
        await Task.WhenAll(Enumerable.Range(1, 16).Select(async id =>
        {
            await using var connection = await database.OpenAsync();
            for (var i = 0; i < 4; i++)
            {
                await using var own = await client.GetLock($"/l{id}").AcquireAsync(connection);
                await using var transaction = await connection.BeginTransactionAsync(IsolationLevel.RepeatableRead);
                await connection.ExecuteAsync($"{Increment} WHERE id = {id}", transaction: transaction);
                await (i % 2 == 0 ? shared : own).CommitAsync(transaction);
            }
        }));

        Assert.Equal(64, await database.ValueAsync());
    }

    [Theory]
    [InlineData("PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60)", true)]
    [InlineData("RAISE serialization_failure", false)]
    public async Task Failed_commit_ends_the_holding_only_if_its_outcome_is_unknown(string failure, bool isUnknown)
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await database.RunAsync(
            $"CREATE OR REPLACE FUNCTION fail() RETURNS trigger AS $$ BEGIN {failure}; END $$ LANGUAGE plpgsql; "
            + "CREATE CONSTRAINT TRIGGER t AFTER UPDATE ON counters INITIALLY DEFERRED "
            + "FOR EACH ROW EXECUTE FUNCTION fail()");
        await using var connection = database.Connect();
        await using var held = await client.GetLock("/l").AcquireAsync(connection);

        var error = await Record.ExceptionAsync(() => IncrementAsync(database, held));

        Assert.IsType(isUnknown ? typeof(CommitUnknownException) : typeof(Npgsql.PostgresException), error);
        Assert.Equal(isUnknown, held.Lost.IsCancellationRequested);
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("pgbouncer")]
    public async Task Idle_timeout_frees_the_rows_of_a_stalled_holder(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var connection = await database.OpenAsync();
        await using var held = await client.GetLock("/l").AcquireAsync(connection);
        held.SetIdleTransactionTimeout(TimeSpan.FromSeconds(2));
        await using var transaction = await held.BeginTransactionAsync(connection);
        await connection.ExecuteAsync(Increment, transaction: transaction);
        held.Revoke();

        await database.RunAsync("UPDATE counters SET n = n + 10");

        await Assert.ThrowsAsync<LockLostException>(() => held.CommitAsync(transaction));
        Assert.Equal(10, await database.ValueAsync());
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Commit_checks_each_unreleased_lock_of_its_connection_and_each_named_one(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using DbConnection wrapper = new Wrapper(await database.OpenAsync()), other = await database.OpenAsync();
        await using var first = await client.GetLock("/a").AcquireAsync(wrapper);
        foreach (var connection in new[] { wrapper, other })
        {
            await using var second = await client.GetLock("/b").AcquireAsync(wrapper);
            await CommitAsync();
            await database.DisplaceAsync("/b");

            await Assert.ThrowsAsync<LockLostException>(CommitAsync);

            Assert.Equal((false, true), (first.HasEnded, second.HasEnded));

            async Task CommitAsync()
            {
                await using var transaction = await connection.BeginTransactionAsync();
                await connection.ExecuteAsync(Increment, transaction: transaction);
                await (connection == other ? transaction.CommitUnderAsync([first, second])
                    : first.CommitAsync(transaction));
            }
        }

        await using var last = await first.BeginTransactionAsync(wrapper);
        await first.CommitAsync(last);
        Assert.Equal((2, LockTable.Of(other)), (await database.ValueAsync(), LockTable.Of(wrapper)));
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("mariadb")]
    [InlineData("snapshots")]
    public async Task Transaction_whose_snapshot_precedes_the_claim_is_refused(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using DbConnection connection = await database.OpenAsync(), idle = database.Connect();

        // The snapshot has no row in the first round, and the previous holder's in the second.
        for (var round = 0; round < 2; round++)
        {
            await using var transaction = await connection.BeginTransactionAsync(IsolationLevel.RepeatableRead);
            await connection.ExecuteScalarAsync("SELECT n FROM counters", transaction: transaction);
            await using var held = await client.GetLock("/l").AcquireAsync(idle);
            await connection.ExecuteAsync(Increment, transaction: transaction);

            var error = await Record.ExceptionAsync(() => held.CommitAsync(transaction));

            Assert.True(error is LockLostException || (error as DbException)?.IsConflict() == true, $"{error}");
            Assert.Equal(0, await database.ValueAsync());
        }
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("mariadb")]
    public async Task Checked_transaction_blocks_neither_its_holding_nor_other_claims_or_their_cleanup(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using DbConnection connection = await database.OpenAsync(), other = await database.OpenAsync();
        await using var held = await client.GetLock("/l").AcquireAsync(connection);
        await using var transaction = await held.BeginTransactionAsync(connection);

        await IncrementAsync(database, held);
        for (var i = 0; i <= LockTableCleaner.MinBatch; i++)
        {
            await (await client.GetLock($"/l{i}").AcquireAsync(other)).DisposeAsync();
        }

        Assert.Equal((1, 2), (await database.ValueAsync(), await database.ClaimsAsync()));
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Mistakes_name_the_remedy_and_release_the_lock(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        var mutex = client.GetLock("/l");
        await using var connection = await database.OpenAsync();
        await using (await connection.BeginTransactionAsync())
        {
            await RefusedAsync("before you begin a transaction", () => mutex.AcquireAsync(connection));
        }

        await database.RunAsync("DROP TABLE grainkeeper_locks");
        await RefusedAsync("CreateLockTableAsync", () => mutex.AcquireAsync(connection));
        await using var unclaimed = await SoonAsync(mutex.AcquireAsync());
        await RefusedAsync("pass the connection", () => IncrementAsync(database, unclaimed));
        await using var reader = await new DistributedReadWriteLock(client, "/rw").AcquireReadAsync();
        await RefusedAsync("exclusive", () => reader.ClaimAsync(connection));
        await using var permit = await new DistributedSemaphore(client, "/s", 2).AcquireAsync();
        await RefusedAsync("exclusive", () => permit.ClaimAsync(connection));
        Assert.Equal(0, await database.ValueAsync());
    }

    [Fact]
    public async Task Printed_grant_suffices_for_a_user_without_permissions()
    {
        const string Grant = "GRANT SELECT, INSERT, UPDATE, DELETE ON grainkeeper_locks";
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await database.RunAsync("CREATE USER clerk; GRANT ALL ON counters TO clerk");
        var clerk = database with { Text = database.Text + ";Username=clerk" };
        await using var connection = clerk.Connect();

        await RefusedAsync(Grant, () => client.GetLock("/l").AcquireAsync(connection));
        await database.RunAsync($"{Grant} TO clerk");

        await connection.CreateLockTableAsync();
        await using var held = await new LeaderElection(client, "/l").CampaignAsync("a", connection);
        await IncrementAsync(clerk, held);
        Assert.Equal(1, await database.ValueAsync());
    }

    [Fact]
    public async Task Program_with_its_own_schema_shares_the_table_and_cannot_begin_after_another_claim()
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await database.RunAsync("CREATE SCHEMA app");
        await using var own = await (database with { Text = database.Text + ";Search Path=app,public" }).OpenAsync();
        await own.CreateLockTableAsync();
        await using var held = await client.GetLock("/l").AcquireAsync(own);

        await database.DisplaceAsync();

        await Assert.ThrowsAsync<LockLostException>(() => held.BeginTransactionAsync(own));
    }

    [Fact]
    public async Task Full_pool_ends_a_holding_that_cannot_claim()
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        var small = database with { Text = database.Text + ";Maximum Pool Size=1;Timeout=3" };
        await using DbConnection only = await small.OpenAsync(), second = small.Connect();
        await (await client.GetLock("/l").AcquireAsync(only)).DisposeAsync();

        await Assert.ThrowsAsync<LockLostException>(() => client.GetLock("/l").AcquireAsync(second));
    }

    [Fact]
    public async Task Holding_guards_several_databases_and_schemas()
    {
        var (postgres, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await postgres.RunAsync("CREATE SCHEMA tenant");
        TestDatabase[] all =
        [
            postgres, await postgres.With("Search Path=tenant").ResetAsync(), await databases.ResetAsync("mariadb"),
            await databases.ResetAsync("sqlite"), await databases.ResetAsync("sqlite"),
        ];
        foreach (var (round, displaced) in all.Index())
        {
            await using var held = await client.GetLock("/l").AcquireAsync();
            await Task.WhenAll(all.Concat(all).Select(database => ClaimAsync(database, held)));
            await Task.WhenAll(all.Select(database => IncrementAsync(database, held)));
            await displaced.DisplaceAsync();
            await ClaimAsync(displaced, held);

            await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(displaced, held));

            Assert.All(await Task.WhenAll(all.Select(d => d.ValueAsync())), n => Assert.Equal(round + 1, n));
        }
    }

    [Fact]
    public async Task Second_address_of_a_database_shares_the_claim_and_does_not_restore_a_displaced_one()
    {
        var (pooled, client) = (await databases.ResetAsync("pgbouncer"), await ConnectAsync());
        var direct = (await databases.ResetAsync("postgres")).With("Database=template1");
        await using Holding kept = await client.GetLock("/a").AcquireAsync(),
            displaced = await client.GetLock("/b").AcquireAsync();
        await Task.WhenAll(ClaimAsync(pooled, kept), ClaimAsync(pooled, displaced));
        await IncrementAsync(direct, kept);
        await pooled.DisplaceAsync("/b");

        await Task.WhenAll(ClaimAsync(direct, kept), ClaimAsync(direct, displaced));

        await Task.WhenAll(IncrementAsync(direct, kept), IncrementAsync(pooled, kept));
        await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(pooled, displaced));
        Assert.Equal(3, await pooled.ValueAsync());
    }

    [Fact]
    public async Task Roles_that_share_data_get_no_second_table_and_can_name_the_schema()
    {
        var (database, client) = (await databases.ResetAsync("postgres"), await ConnectAsync());
        await database.RunAsync("CREATE DATABASE roles TEMPLATE template0");
        database = await database.With("Database=roles").ResetAsync();
        await database.RunAsync("DROP TABLE grainkeeper_locks; " + string.Concat(
            new[] { "api", "jobs", "alone" }.Select(r => $"CREATE USER {r}; CREATE SCHEMA AUTHORIZATION {r}; "))
            + "GRANT ALL ON counters TO api, jobs");
        await using DbConnection api = database.With("Username=api").Connect(),
            jobs = database.With("Username=jobs").Connect(), alone = database.With("Username=alone").Connect();
        await api.CreateLockTableAsync();
        await database.RunAsync("CREATE SCHEMA admin; CREATE TABLE admin.grainkeeper_locks (n int)");
        await alone.ExecuteAsync("CREATE TABLE own (n int)");
        await alone.CreateLockTableAsync();
        await database.RunAsync("DROP SCHEMA admin CASCADE");

        await RefusedAsync("in the schema api", () => jobs.CreateLockTableAsync());

        await api.ExecuteAsync("GRANT USAGE ON SCHEMA api TO jobs; GRANT ALL ON grainkeeper_locks TO jobs");
        await jobs.CreateLockTableAsync("api");
        await using var held = await client.GetLock("/l").AcquireAsync();
        await Assert.ThrowsAsync<ArgumentException>(() => held.ClaimAsync(jobs, "api\"; --"));
        await held.ClaimAsync(jobs, "api");
        await IncrementAsync(database.With("Username=jobs"), held);
        await database.With("Username=api").DisplaceAsync();
        await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(database.With("Username=jobs"), held));
    }

    [Theory]
    [InlineData(1205, true, true)]
    [InlineData(2627, true, true)]
    [InlineData(10061, false, true)]
    [InlineData(18456, false, false)]
    public async Task Errors_of_SqlClient_are_known_by_their_numbers(int number, bool isOpen, bool isTemporary)
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        var failure = new NumberedException { Data = { ["HelpLink.EvtID"] = $"{number}" } };
        await using var connection = new Wrapper(isOpen ? await database.OpenAsync() : database.Connect(), failure);

        var error = await Record.ExceptionAsync(() => client.GetLock("/l").AcquireAsync(connection));

        Assert.Equal(isOpen ? null : isTemporary ? typeof(LockLostException) : failure.GetType(), error?.GetType());
        Assert.Equal(isOpen ? 1 : 0, await database.ClaimsAsync());
    }

    [Theory]
    [InlineData("postgres")]
    [InlineData("mariadb")]
    public async Task Unknown_provider_is_guarded_by_standard_SQL(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        await using var connection = new UnknownProvider(await database.OpenAsync());
        for (var round = 1; round <= 2; round++)
        {
            await using var held = await client.GetLock("/l").AcquireAsync(connection);
            await CommitAsync(held);
            await database.DisplaceAsync();

            await Assert.ThrowsAsync<LockLostException>(() => CommitAsync(held));

            Assert.Equal((round, SqlDialect.Standard), (await database.ValueAsync(), LockTable.Of(connection).Dialect));
        }

        async Task CommitAsync(Holding held)
        {
            await using var transaction = await connection.BeginTransactionAsync();
            await connection.ExecuteAsync(Increment, transaction: transaction);
            await held.CommitAsync(transaction);
        }
    }

    [Fact]
    public async Task Handle_of_the_lock_provider_guards_a_database()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var connection = await database.OpenAsync();
        var mutex = new GrainKeeperLockProvider(client).CreateLock("tea");
        await using var handle = await mutex.AcquireAsync(connection);
        Assert.Null(await mutex.TryAcquireAsync(connection));
        await IncrementAsync(database, handle.GetHolding());
        await database.DisplaceAsync();
        await using var transaction = await connection.BeginTransactionAsync();

        await Assert.ThrowsAsync<LockLostException>(() => handle.CommitAsync(transaction));

        Assert.Equal((true, 1), (handle.HandleLostToken.IsCancellationRequested, await database.ValueAsync()));
    }

    [Fact]
    public async Task Leader_service_restarts_after_a_late_claim()
    {
        var database = await databases.ResetAsync("postgres");
        using var host = new HostBuilder().ConfigureServices(Register(await ConnectAsync())).Build();

        await host.StartAsync();

        await Eventually.Is(async () => await database.ValueAsync() >= 2, "the commit of the second leadership");
        await host.StopAsync();

        Action<IServiceCollection> Register(IGrainKeeperClient client) => services =>
            services.AddSingleton(client).AddSingleton(database).AddLeaderService<DisplacedLeader>("counter");
    }

    [Fact]
    public void Statements_for_SQL_Server_are_valid_and_lock_no_range()
    {
        var table = LockTable.Of("Microsoft.Data.SqlClient.SqlConnection", "app");
        var row = new LockRow("a1", "b2", 3, 5);
        string[] all =
        [
            table.Create, table.Check("a1").Text, table.Upsert(row, default)!, table.Exists, table.Identify!,
            table.Page("0", 5), table.Find([row, row]), table.Delete([row, row]),
        ];

        Assert.All(all, text => Assert.Empty(ErrorsOf(text)));
        Assert.NotEmpty(ErrorsOf(LockTable.Of("Npgsql").Create));
        Assert.All(all, text => Assert.DoesNotMatch("HOLDLOCK|SERIALIZABLE", text));
        Assert.Equal(table.Create, LockTable.Of("Microsoft.EntityFrameworkCore.SqlServer", "app").Create);

        static IEnumerable<string> ErrorsOf(string text)
        {
            new TSql130Parser(initialQuotedIdentifiers: true).Parse(new StringReader(text), out var errors);
            return errors.Select(error => error.Message);
        }
    }

    [Fact]
    public async Task Locks_in_a_named_schema_are_checked_after_a_change_of_the_database()
    {
        var (database, client) = (await databases.ResetAsync("mariadb"), await ConnectAsync());
        await using var connection = await database.OpenAsync();
        await using Holding a = await client.GetLock("/a").AcquireAsync(),
            b = await client.GetLock("/b").AcquireAsync();
        await a.ClaimAsync(connection, "stock");
        await b.ClaimAsync(connection, "stock");
        await connection.ChangeDatabaseAsync("depot");
        await database.DisplaceAsync("/b");

        await Assert.ThrowsAsync<LockLostException>(() => a.BeginTransactionAsync(connection));
    }

    [Fact]
    public async Task Locks_of_another_search_path_or_of_a_closed_client_do_not_prevent_a_commit()
    {
        var (database, clients) = (await databases.ResetAsync("postgres"), await ConnectAsync(2));
        await using var connection = await database.OpenAsync();
        await using var first = await clients[0].GetLock("/a").AcquireAsync(connection);
        await connection.ExecuteAsync("CREATE SCHEMA second; SET search_path = second");
        await connection.CreateLockTableAsync();
        await clients[1].GetLock("/closed").AcquireAsync(connection);
        await clients[1].DisposeAsync();
        await using var second = await clients[0].GetLock("/b").AcquireAsync(connection);

        await using var transaction = await connection.BeginTransactionAsync();
        await second.CommitAsync(transaction);

        Assert.False(first.HasEnded);
    }

    [Fact]
    public async Task Connection_with_an_implicit_snapshot_from_before_the_claim_is_refused()
    {
        var (database, client) = (await databases.ResetAsync("mariadb"), await ConnectAsync());
        await using DbConnection old = await database.OpenAsync(), other = database.Connect();
        await old.ExecuteAsync("SET autocommit = 0; SELECT n FROM counters");
        await using var held = await client.GetLock("/l").AcquireAsync(other);

        var error = await Record.ExceptionAsync(() => held.ClaimAsync(old));

        await old.ExecuteAsync("ROLLBACK");
        Assert.IsType<LockLostException>(error);
    }

    [Fact]
    public async Task Old_snapshot_of_the_lock_table_does_not_guard_an_attached_file()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var connection =
            (Microsoft.Data.Sqlite.SqliteConnection)await database.With("Default Timeout=1").OpenAsync();
        await connection.ExecuteAsync($"PRAGMA journal_mode = WAL; ATTACH '{connection.DataSource}2' AS other");
        await using var held = await client.GetLock("/l").AcquireAsync(connection);
        await using var transaction = connection.BeginTransaction(deferred: true);
        await connection.ExecuteAsync("CREATE TABLE other.copy AS SELECT * FROM counters", null, transaction);
        await database.DisplaceAsync();

        await Assert.ThrowsAsync<LockLostException>(() => held.CommitAsync(transaction));
    }

    internal static async Task RefusedAsync(string remedy, Func<Task> call) => Assert.Contains(
        remedy, (await Assert.ThrowsAsync<InvalidOperationException>(call)).Message, StringComparison.Ordinal);

    internal static async Task ClaimAsync(TestDatabase database, Holding held)
    {
        await using var connection = database.Connect();
        await held.ClaimAsync(connection);
    }

    internal static async Task IncrementAsync(TestDatabase database, Holding held)
    {
        await using var connection = await database.OpenAsync();
        await using var transaction = await connection.BeginTransactionAsync();
        await connection.ExecuteAsync(Increment, transaction: transaction);
        await held.CommitAsync(transaction);
    }

    private sealed class NumberedException : DbException;

    /// <summary>Can commit only once in each leadership, and ignores that its second commit fails.</summary>
    private sealed class DisplacedLeader(ServiceLeadership leadership, TestDatabase database) : BackgroundService
    {
        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            await using var connection = database.Connect();
            await leadership.Holding.ClaimAsync(connection, stoppingToken);
            await IncrementAsync(database, leadership.Holding);
            await database.DisplaceAsync();
            await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(database, leadership.Holding));
        }
    }
}
