using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>What only SQLite needs as a last database.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class SqliteWorkTests(ShopDatabases shop, OnePhaseDatabase postgres, GrainKeeperTestServer server)
    : LastShopTest(shop, postgres, server)
{
    [Fact]
    public async Task Commit_is_durable_and_the_connection_keeps_its_setting()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var connection = Shop.Connect();
        await connection.OpenAsync();
        await connection.ExecuteAsync("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF");

        var within = await Shop.Keeper.Transactions.RunAsync(connection, async (_, _) =>
        {
            await Shop.AddLineAsync();
            return await connection.ExecuteScalarAsync<int>("PRAGMA synchronous");
        });

        Assert.Equal((3, 0), (within, await connection.ExecuteScalarAsync<int>("PRAGMA synchronous")));
    }

    [Fact]
    public async Task Journal_that_a_crash_loses_is_refused()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var connection = Shop.Connect();
        await connection.OpenAsync();
        await connection.ExecuteAsync("PRAGMA journal_mode = MEMORY");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(
            () => Shop.Keeper.Transactions.RunAsync(connection, (_, _) => Shop.AddLineAsync()));

        Assert.Equal(LastShop.Absent, await Shop.DescribeAsync());
        Assert.Contains("journal_mode = memory", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Concurrent_works_take_turns_without_a_failed_attempt()
    {
        const int Callers = 32;
        await Shop.StartAsync(LastKind.Sqlite);
        var once = new EnlistedWorkOptions { MaxAttempts = 1 };

        await Task.WhenAll(Enumerable.Range(0, Callers).Select(async _ =>
        {
            // The driver would fail after a second, but not before it has blocked a thread for that long.
            await using var connection = Shop.Connect(Shop.Text + ";Default Timeout=1");
            await Shop.Keeper.Transactions.RunAsync(connection, CountAsync, once);

            async Task CountAsync(TransactionBuilder transaction, CancellationToken token)
            {
                var count = await connection.ExecuteScalarAsync<int>("SELECT count(*) FROM orders");
                transaction.Enlist(new HookedResource());
                await Task.Yield();
                await connection.ExecuteAsync($"INSERT INTO orders (id) VALUES ({count + 1})");
            }
        }));

        Assert.Equal($"{Callers}", await Shop.AskAsync("SELECT max(id) FROM orders"));
    }

    [Fact]
    public async Task Probe_precedes_the_waiting_works_and_a_wait_has_a_limit()
    {
        var (path, forever) = (Guid.NewGuid().ToString(), Timeout.InfiniteTimeSpan);
        var first = await SqliteTurns.EnterAsync(path, isProbe: false, forever, default);
        var work = SqliteTurns.EnterAsync(path, isProbe: false, forever, default);
        var probe = SqliteTurns.EnterAsync(path, isProbe: true, forever, default);

        var late = await Assert.ThrowsAsync<GrainKeeperException>(
            () => SqliteTurns.EnterAsync(path, isProbe: true, TimeSpan.FromMilliseconds(1), default));
        first.Dispose();
        first.Dispose();

        using (await probe)
        {
            Assert.Equal((false, true, true), (work.IsCompleted, late.IsTransient, late.IsNotApplied));
        }

        (await work).Dispose();
    }

    [Fact]
    public async Task Work_within_a_work_on_the_same_file_is_refused_at_once()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var other = Shop.Connect();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => Shop.OrderAsync(async (_, _) =>
        {
            using var separately = TransactionWork.Separately();
            await Shop.Keeper.Transactions.RunAsync(other, (_, _) => Task.CompletedTask);
        }));

        Assert.Equal(LastShop.Absent, await Shop.DescribeAsync());
        Assert.Contains("would wait for ever", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Second_writer_of_a_work_fails_it_once()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var other = Shop.Connect(Shop.Text + ";Default Timeout=1");

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Shop.OrderAsync((_, _) => other.ExecuteAsync("INSERT INTO orders (id) VALUES (-1)")));

        Assert.Equal((LastShop.Absent, 1), (await Shop.DescribeAsync(), Shop.Attempts));
        Assert.Contains("a second connection cannot write", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Closed_connection_aborts_its_work_and_frees_the_file()
    {
        await Shop.StartAsync(LastKind.Sqlite);

        await Assert.ThrowsAsync<CommitAbortedException>(() => Shop.OrderAsync((own, _) => own.CloseAsync()));

        Assert.Equal(LastShop.Absent, await Shop.DescribeAsync());
        await Shop.OrderAsync();
        Assert.Equal(LastShop.Whole, await Shop.DescribeAsync());
    }

    [Fact]
    public async Task Worker_does_not_create_the_file()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var connection = Shop.Connect();
        await using var source = SqliteFactory.Instance.CreateDataSource(Shop.Text + ".new");

        var found = await new SqliteDatabase(source).IdentifyAsync(default);

        Assert.Equal((null, false), (found, File.Exists(connection.DataSource + ".new")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Named_context_keeps_its_functions_pragmas_and_own_transactions(bool takesConnectionFirst)
    {
        await Shop.StartAsync(LastKind.Sqlite);
        var pragmas = new Pragmas();
        await using var context = CreateContext(pragmas);
        ((SqliteConnection)context.Database.GetDbConnection()).CreateFunction("own", () => Shop.Id);

        await Shop.Keeper.Transactions.RunAsync(context, async (_, token) =>
        {
            // With foreign keys, the commit would refuse this row.
            const string Insert = "INSERT INTO orders VALUES (own(), -1)";
            await (takesConnectionFirst
                ? context.Database.GetDbConnection().ExecuteAsync(Insert)
                : context.Database.ExecuteSqlRawAsync(Insert, token));
            await using (await context.Database.BeginTransactionAsync(token))
            {
                await context.Set<LastOrder>().ExecuteDeleteAsync(token);
            }

            await Shop.AddLineAsync();
        });

        Assert.Equal((LastShop.Whole, 1), (await Shop.DescribeAsync(), pragmas.Runs));
        Assert.Equal(System.Data.ConnectionState.Closed, context.Database.GetDbConnection().State);
    }

    [Fact]
    public async Task Connection_that_a_repository_took_before_the_work_rolls_back_with_it()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var context = CreateContext(new Pragmas());
        var taken = context.Database.GetDbConnection();

        await Assert.ThrowsAsync<InvalidDataException>(() => Shop.Keeper.Transactions.RunAsync(context, async (_, _) =>
        {
            await taken.ExecuteAsync($"INSERT INTO orders (id) VALUES ({Shop.Id})");
            throw new InvalidDataException();
        }));

        Assert.Equal(LastShop.Absent, await Shop.DescribeAsync());
    }

    [Fact]
    public async Task Endpoint_has_the_lock_of_its_file_before_its_code_runs()
    {
        await Shop.StartAsync(LastKind.Sqlite, map: app => app
            .MapPost("/order", () => TransactionWork.Current!.Enlisted?.Resources is [SqliteResource { IsOpen: true }])
            .JoinTransaction<EndpointOrders>(new() { Begins = true }));

        using var response = await Shop.Service.Http.PostAsync("/order", null);

        Assert.Equal("true", await response.Content.ReadAsStringAsync());
    }

    [Fact]
    public async Task Next_work_waits_for_the_other_participants_but_not_for_a_late_one()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        var (hasWaited, hasBegun) = (false, false);
        await using var connection = Shop.Connect();

        await Shop.Keeper.Transactions.RunAsync(
            connection, (own, _) => Task.FromResult(own.Enlist(new HookedResource { OnCommit = WaitForTurnAsync })));

        Assert.Equal((true, true), (hasWaited, hasBegun));

        async Task WaitForTurnAsync()
        {
            var next = SqliteTurns.EnterAsync(connection.DataSource, isProbe: false, SqliteTurns.MaxWait, default);
            hasWaited = !next.IsCompleted;
            using var turn = await next;
            hasBegun = true;
        }
    }

    [Fact]
    public async Task Interceptor_that_could_choose_another_file_is_refused()
    {
        await Shop.StartAsync(LastKind.Sqlite);
        await using var context = CreateContext(new Chooser());

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => Shop.Keeper.Transactions.RunAsync(
            context, (_, token) => context.Database.ExecuteSqlRawAsync("INSERT INTO orders (id) VALUES (1)", token)));

        Assert.Equal(string.Empty, await Shop.AskAsync("SELECT id FROM orders"));
        Assert.Contains("Chooser would run only before its first opening", error.Message, StringComparison.Ordinal);
        Assert.Equal(System.Data.ConnectionState.Closed, context.Database.GetDbConnection().State);
    }

    private LastOrders CreateContext(IInterceptor interceptor)
    {
        var options = new DbContextOptionsBuilder<LastOrders>();
        Shop.Configure(options).UseGrainKeeperTransactions().AddInterceptors(interceptor);
        return new(options.Options);
    }

    private sealed class Pragmas : DbConnectionInterceptor
    {
        public int Runs { get; private set; }

        public override void ConnectionOpened(DbConnection connection, ConnectionEndEventData eventData)
        {
            Runs++;
            connection.Execute("PRAGMA foreign_keys = OFF; PRAGMA synchronous = NORMAL");
        }

        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default)
        {
            ConnectionOpened(connection, eventData);
            return Task.CompletedTask;
        }
    }

    private sealed class Chooser : DbConnectionInterceptor
    {
        public override InterceptionResult ConnectionOpening(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result) => result;
    }
}
