using System.Data;
using System.Data.Common;
using System.Net;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The local commit of a caller's database decides for a called service.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class LastDatabaseTests(ShopDatabases shop, OnePhaseDatabase postgres, GrainKeeperTestServer server)
    : LastShopTest(shop, postgres, server)
{
    // Only the request of PostgreSQL's commit has this text.
    private const string Commit = "pg_current_xact_id_if_assigned";
    private const string Markers = "SELECT outcome FROM grainkeeper_decisions";

    [Theory]
    [InlineData(LastKind.Sqlite)]
    [InlineData(LastKind.Postgres)]
    public async Task Order_commits_with_its_call_and_leaves_no_marker(LastKind kind)
    {
        await Shop.StartAsync(kind);
        string? seen = null;

        await Shop.OrderAsync((_, transaction) =>
        {
            transaction.AfterCommit(async _ => seen = await Shop.DescribeAsync());
            return Task.CompletedTask;
        });

        Assert.Equal((LastShop.Whole, 1), (seen, Shop.Attempts));
        await Eventually.Is(async () => await Shop.AskAsync(Markers) is "", "the deletion of the marker");
        Assert.Empty(await Shop.Keeper.EnlistedTransactions.ListAsync().Where(t => t.Record.DecidedBy is not null
            && t.State != Common.AtomicCommit.Programs.EnlistedTransactionState.Committed).ToListAsync());
        Assert.Equal(kind == LastKind.Postgres ? 1 : 0, Shop.Service.CountLogged("max_prepared_transactions is 0"));
    }

    [Theory]
    [InlineData(LastKind.Sqlite, false)]
    [InlineData(LastKind.Sqlite, true)]
    [InlineData(LastKind.Postgres, false)]
    [InlineData(LastKind.Postgres, true)]
    public async Task Context_commits_in_the_attempt_that_succeeds(LastKind kind, bool isNamed)
    {
        await Shop.StartAsync(kind);
        var options = new DbContextOptionsBuilder<LastOrders>();
        _ = isNamed ? Shop.Configure(options).UseGrainKeeperTransactions() : Shop.Configure(options);
        await using var context = new LastOrders(options.Options);
        var attempts = 0;

        await Shop.Keeper.Transactions.RunAsync(context, async (_, token) =>
        {
            context.Add(new LastOrder { Id = Shop.Id });
            await context.SaveChangesAsync(token);
            await Shop.AddLineAsync();
            if (++attempts == 1)
            {
                throw new GrainKeeperException(ErrorCode.ConnectionLoss, "busy", null);
            }
        });

        Assert.Equal((LastShop.Whole, 2), (await Shop.DescribeAsync(), attempts));
        Assert.Equal(ConnectionState.Closed, context.Database.GetDbConnection().State);
        Assert.Equal(1, await context.Set<LastOrder>().CountAsync());
    }

    [Theory]
    [InlineData(LastKind.Sqlite, HttpStatusCode.OK, LastShop.Whole)]
    [InlineData(LastKind.Sqlite, HttpStatusCode.Conflict, LastShop.Absent)]
    [InlineData(LastKind.Postgres, HttpStatusCode.OK, LastShop.Whole)]
    [InlineData(LastKind.Postgres, HttpStatusCode.Conflict, LastShop.Absent)]
    public async Task Endpoint_with_Begins_commits_if_it_succeeds(LastKind kind, HttpStatusCode status, string expected)
    {
        await Shop.StartAsync(kind, map: app => app.MapPost("/order", OrderAsync)
            .JoinTransaction<LastOrders>(new() { Begins = true }));

        using var response = await Shop.Service.Http.PostAsync("/order", null);

        Assert.Equal((status, expected), (response.StatusCode, await Shop.DescribeAsync()));

        async Task<IResult> OrderAsync(LastOrders orders)
        {
            await Shop.AddLineAsync();
            orders.Add(new LastOrder { Id = Shop.Id });
            await orders.SaveChangesAsync();
            return Results.StatusCode((int)status);
        }
    }

    [Theory]
    [InlineData(LastKind.Sqlite, false)]
    [InlineData(LastKind.Postgres, true)]
    public async Task Works_without_a_second_participant_create_no_tables(LastKind kind, bool hasWorker)
    {
        await Shop.StartAsync(kind, hasWorker);
        await using var connection = Shop.Connect();

        await Shop.Keeper.Transactions.RunAsync(
            connection, (_, _) => connection.ExecuteAsync("INSERT INTO orders (id) VALUES (1)"));

        Assert.Equal(("orders", "1"), (await Shop.ListTablesAsync(), await Shop.AskAsync("SELECT id FROM orders")));
    }

    [Theory]
    [InlineData(LastKind.Sqlite, "INSERT INTO orders VALUES (-1, -2)", true, "FOREIGN KEY constraint failed")]
    [InlineData(LastKind.Postgres, "INSERT INTO orders VALUES (-1, -2)", true, "[23503]")]
    [InlineData(LastKind.Sqlite, "INSERT OR ROLLBACK INTO orders SELECT * FROM orders", false, "has already ended")]
    [InlineData(LastKind.Sqlite, "ROLLBACK", false, "has already ended")]
    [InlineData(LastKind.Postgres, "ROLLBACK", false, "has already ended")]
    [InlineData(LastKind.Postgres, "SET TRANSACTION READ ONLY", true, "its transaction is read-only")]
    [InlineData(LastKind.Postgres, "SELECT 1 / 0", true, "an earlier statement of the transaction has failed")]
    public async Task Local_failure_aborts_the_call_too(LastKind kind, string sql, bool isNotApplied, string reason)
    {
        await Shop.StartAsync(kind);

        var error = await Assert.ThrowsAsync<CommitAbortedException>(
            () => Shop.OrderAsync((connection, _) => Record.ExceptionAsync(() => connection.ExecuteAsync(sql))));

        Assert.DoesNotContain("commit", await Shop.AskAsync(Markers), StringComparison.Ordinal);
        Assert.Equal((LastShop.Absent, 1), (await Shop.DescribeAsync(), Shop.Attempts));
        Assert.Equal(isNotApplied, error.IsNotApplied);
        Assert.Contains(reason, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(LastKind.Sqlite, false)]
    [InlineData(LastKind.Sqlite, true)]
    [InlineData(LastKind.Postgres, false)]
    public async Task Work_that_commits_by_itself_learns_that_its_rows_may_be_stored(LastKind kind, bool throws)
    {
        await Shop.StartAsync(kind);

        var error = await Assert.ThrowsAnyAsync<GrainKeeperException>(() => Shop.OrderAsync(async (connection, _) =>
        {
            await connection.ExecuteAsync("COMMIT");
            Assert.False(throws);
        }));

        Assert.Equal(string.Empty, await Shop.AskAsync(Markers));
        Assert.Equal(("order, no line", false), (await Shop.DescribeAsync(), error.IsNotApplied));
    }

    [Theory]
    [InlineData(LastKind.Sqlite, "node", "cannot commit together with nodes")]
    [InlineData(LastKind.Postgres, "node", "cannot commit together with nodes")]
    [InlineData(LastKind.Postgres, "connection", "only one connection of a transaction may lack")]
    [InlineData(LastKind.Sqlite, "worker", "pass its data source to RecoverLast")]
    [InlineData(LastKind.Postgres, "worker", "pass the database to AddGrainKeeperTransactions")]
    public async Task Commit_that_a_last_database_cannot_decide_is_refused(LastKind kind, string fault, string reason)
    {
        await Shop.StartAsync(kind, hasWorker: fault != "worker");
        await using var other = Shop.Connect();

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => Shop.OrderAsync((_, own) => fault switch
        {
            "node" => Task.FromResult(own.Tree("root", new TreeOperation.Create($"/order{Shop.Id}", default))),
            "connection" => own.EnlistAsync((NpgsqlConnection)other),
            _ => Task.CompletedTask,
        }));

        Assert.Equal((LastShop.Absent, 1), (await Shop.DescribeAsync(), Shop.Attempts));
        Assert.Null(await Shop.Keeper.ExistsAsync($"/order{Shop.Id}"));
        Assert.Contains(reason, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Required_lock_is_refused()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var held = await Shop.Keeper.GetLock($"/lock{Shop.Id}").AcquireAsync();
        await using var connection = Shop.Connect();

        var error = await Assert.ThrowsAsync<CommitAbortedException>(
            () => Shop.Keeper.Transactions.RunAsync(connection, (transaction, _) =>
            {
                transaction.Require(held);
                return connection.ExecuteAsync("INSERT INTO orders (id) VALUES (1)");
            }));

        Assert.Equal(string.Empty, await Shop.AskAsync("SELECT id FROM orders"));
        Assert.Contains("a required lock", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(LastKind.Sqlite, "cannot join a transaction with SQLite")]
    [InlineData(LastKind.Postgres, "prepared transactions are disabled")]
    public async Task Called_service_still_needs_prepared_transactions(LastKind kind, string reason)
    {
        await Shop.StartAsync(kind, map: app => app.MapPost("/order", (LastOrders orders) =>
            orders.Database.ExecuteSqlRawAsync("INSERT INTO orders (id) VALUES (1)"))
            .JoinTransaction<LastOrders>(new() { Begins = true }));
        await using var transaction = await Shop.Keeper.Transactions.BeginAsync();

        await Assert.ThrowsAsync<HttpRequestException>(() => transaction.CallAsync(
            async () => (await Shop.Service.Http.PostAsync("/order", null)).EnsureSuccessStatusCode()));

        Assert.Equal(string.Empty, await Shop.AskAsync("SELECT id FROM orders"));
        await Eventually.Is(() => Shop.Service.CountLogged(reason) > 0, "the reason in the log");
    }

    [Fact]
    public async Task Prepared_connection_of_the_caller_commits_with_the_last_one()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var stock = (NpgsqlConnection)Shop.Service.Database.CreateConnection();
        await using var connection = Shop.Connect();

        await Shop.Keeper.Transactions.RunAsync(connection, async (transaction, token) =>
        {
            await connection.ExecuteAsync($"INSERT INTO orders (id) VALUES ({Shop.Id})");
            await transaction.EnlistAsync(stock, cancellationToken: token);
            await stock.ExecuteAsync($"INSERT INTO line VALUES ({Shop.Id}, 'new', 1)");
        });

        Assert.Equal(LastShop.Whole, await Shop.DescribeAsync());
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    [InlineData(false, true)]
    public async Task Order_commits_once_if_its_commit_or_the_answer_is_lost(bool arrives, bool isPooled)
    {
        await Shop.StartAsync(LastKind.Postgres);
        await using var link = new PortForward(Postgres.Port);
        using var pooler = isPooled ? await ExternalStoreProcess.StartPgBouncerAsync(link.Port, "secret", 1) : null;
        link.BreakAt(Commit, () => Task.FromResult(arrives));

        await Shop.OrderAsync(text: pooler is null
            ? $"{Shop.Text};Host=127.0.0.1:{link.Port}"
            : $"{Shop.Text}{ShopDatabases.SettingsOf(pooler)};Password=secret");

        Assert.Equal((LastShop.Whole, arrives ? 1 : 2), (await Shop.DescribeAsync(), Shop.Attempts));
    }

    [Theory]
    [InlineData("0", "on 30s")]
    [InlineData("1min", "on 30s")]
    [InlineData("20s", "on 20s")]
    public async Task Commit_in_PostgreSQL_is_durable_and_limits_a_suspended_program(string idle, string expected)
    {
        await Shop.StartAsync(LastKind.Postgres);
        await Shop.AskAsync("""
            CREATE TABLE seen (settings text);
            CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                INSERT INTO public.seen SELECT current_setting('synchronous_commit') || ' '
                    || current_setting('idle_in_transaction_session_timeout');
                RETURN NULL;
            END $$;
            CREATE CONSTRAINT TRIGGER noting AFTER INSERT ON orders INITIALLY DEFERRED
                FOR EACH ROW EXECUTE FUNCTION note()
            """);

        await Shop.OrderAsync((connection, _) => connection.ExecuteAsync("SET synchronous_commit = off; "
            + $"SET search_path = tenant; SET idle_in_transaction_session_timeout = '{idle}'"));

        Assert.Equal((LastShop.Whole, expected), (await Shop.DescribeAsync(), await Shop.AskAsync("TABLE seen")));
    }

    [Fact]
    public async Task Service_commits_only_when_the_synchronous_standby_has_the_marker()
    {
        const string Waiting = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        await Shop.StartAsync(LastKind.Postgres);
        await CreateTablesAsync();
        await Postgres.SetStandbyAsync("missing");
        try
        {
            var ordering = Shop.OrderAsync();
            const string Cancel = $"SELECT pg_cancel_backend(pid)::text {Waiting} AND query = 'COMMIT'";
            await Eventually.Is(async () => await Postgres.AskAsync(Cancel) is { }, "the commit's wait");
            await Eventually.Is(
                async () => await Postgres.AskAsync($"SELECT pid {Waiting} AND query LIKE '%emit_message%'") is { },
                "the probe's wait");

            Assert.Equal((false, 1), (ordering.IsCompleted, await CountPreparedAsync()));
            await Postgres.SetStandbyAsync(string.Empty);
            await ordering;
        }
        finally
        {
            await Postgres.SetStandbyAsync(string.Empty);
        }

        Assert.Equal((LastShop.Whole, 1), (await Shop.DescribeAsync(), Shop.Attempts));

        async Task<int> CountPreparedAsync()
        {
            await using var stock = await Shop.Service.Database.OpenConnectionAsync();
            return await stock.ExecuteScalarAsync<int>("SELECT count(*) FROM pg_prepared_xacts");
        }
    }

    [Fact]
    public async Task Work_that_pauses_past_the_limit_of_its_marker_is_repeated()
    {
        const string Holding = "SELECT count(*) FROM pg_locks WHERE relation = 'grainkeeper_decisions'::regclass "
            + "AND mode = 'RowExclusiveLock' AND pid = ";
        await Shop.StartAsync(LastKind.Postgres);
        await CreateTablesAsync();

        await Shop.OrderAsync(async (connection, transaction) =>
        {
            var session = ((NpgsqlConnection)connection).ProcessID;
            if (Shop.Attempts == 1)
            {
                await connection.ExecuteAsync("SET LOCAL idle_in_transaction_session_timeout = '2s'");
                transaction.Enlist(new HookedResource { OnPrepare = WaitForEndAsync });
            }

            async Task WaitForEndAsync()
            {
                AmbientWork.Forget();
                await Eventually.Is(async () => await Shop.AskAsync(Holding + session) == "1", "the marker");
                await Eventually.Is(async () => await Shop.AskAsync(Holding + session) == "0", "the session's end");
            }
        });

        Assert.Equal((LastShop.Whole, 2), (await Shop.DescribeAsync(), Shop.Attempts));
    }

    [Fact]
    public async Task Snapshot_from_before_the_tables_costs_one_attempt()
    {
        await Shop.StartAsync(LastKind.Postgres);

        await Shop.OrderAsync(options: new() { IsolationLevel = IsolationLevel.Serializable });

        Assert.Equal((LastShop.Whole, 2), (await Shop.DescribeAsync(), Shop.Attempts));
    }

    [Theory]
    [InlineData(LastKind.Sqlite)]
    [InlineData(LastKind.Postgres)]
    public async Task Dropped_tables_are_created_again(LastKind kind)
    {
        await Shop.StartAsync(kind);
        await CreateTablesAsync();
        await Shop.AskAsync("DROP TABLE grainkeeper_database; DROP TABLE grainkeeper_decisions");

        await Shop.OrderAsync();

        Assert.Equal(LastShop.Whole, await Shop.DescribeAsync());
        Assert.Equal("grainkeeper_database grainkeeper_decisions orders", await Shop.ListTablesAsync());
    }

    [Fact]
    public async Task Role_that_cannot_create_the_tables_gets_statements_that_work()
    {
        await Shop.StartAsync(LastKind.Postgres, hasWorker: false);
        var role = $"clerk{Shop.Id}";
        await Shop.AskAsync($"CREATE ROLE {role} LOGIN; GRANT ALL ON orders TO {role}; "
            + "REVOKE CREATE ON SCHEMA public FROM PUBLIC");
        var text = $"{Shop.Text};Username={role}";
        await using var source = NpgsqlDataSource.Create(text);
        Shop.Service.App.Services.GetRequiredService<RecoveryWorkers>().Add(role, o => o.Recover(source));
        await Eventually.Is(() => Shop.Service.CountLogged("has no prepared") == 1, "the worker's start");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => Shop.OrderAsync(text: text));

        Assert.Equal((LastShop.Absent, 1), (await Shop.DescribeAsync(), Shop.Attempts));
        await Shop.AskAsync(error.Message[error.Message.IndexOf("CREATE TABLE", StringComparison.Ordinal)..]
            + $"; GRANT SELECT, INSERT, DELETE ON grainkeeper_database, grainkeeper_decisions TO {role}");
        await Shop.OrderAsync(text: text);
        Assert.Equal(LastShop.Whole, await Shop.DescribeAsync());
    }

    [Fact]
    public async Task Connection_of_another_driver_is_refused_before_the_work()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var connection = new OtherConnection(Shop.Text);

        var error = await Assert.ThrowsAsync<NotSupportedException>(
            () => Shop.Keeper.Transactions.RunAsync(connection, (_, _) => Shop.AddLineAsync()));

        Assert.Equal(LastShop.Absent, await Shop.DescribeAsync());
        Assert.Contains("OtherConnection cannot be enlisted", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task RecoverLast_refuses_other_drivers()
    {
        await using DbDataSource source = new MySqlConnector.MySqlDataSource("Server=127.0.0.1");

        var error = Assert.Throws<NotSupportedException>(() => new TransactionRecoveryOptions().RecoverLast(source));

        Assert.Contains("MySqlConnection", error.Message, StringComparison.Ordinal);
    }

    private async Task CreateTablesAsync()
    {
        await using var connection = Shop.Connect();
        await Shop.Keeper.Transactions.RunAsync(
            connection, (transaction, _) => Task.FromResult(transaction.Enlist(new HookedResource())));
    }

    private sealed class OtherConnection(string text) : Microsoft.Data.Sqlite.SqliteConnection(text);
}
