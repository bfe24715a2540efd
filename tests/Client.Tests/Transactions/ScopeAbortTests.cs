using System.Data;
using System.Transactions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests what happens to connections and locks when the transaction of a scope aborts.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ScopeAbortTests(ShopDatabases shop) : RecipeTest
{
    private readonly int _order = shop.NextOrder();

    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    [InlineData(false, false)]
    public async Task Statements_fail_after_an_abort_until_the_scope_ends(bool enlists, bool isOnAnotherThread)
    {
        var client = await ConnectAsync();
        await using var stock = new NpgsqlConnection($"{shop.TextOfPrimary("gk")};Enlist={enlists}");
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await stock.OpenAsync();
            await TakeAsync(stock);
            if (isOnAnotherThread)
            {
                await RollBackWithoutContextAsync(null);
            }
            else
            {
                new TransactionScope(TransactionScopeAsyncFlowOption.Enabled).Dispose();
            }

            await Assert.ThrowsAsync<InvalidOperationException>(() => TakeAsync(stock));
            await Assert.ThrowsAnyAsync<TransactionException>(async () =>
            {
                await stock.OpenAsync();
                await TakeAsync(stock);
            });
            await stock.CloseAsync();
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await stock.OpenAsync();
        await TakeAsync(stock);
        Assert.Equal((false, true), await shop.FindAsync(_order));
    }

    [Theory]
    [InlineData("timeout")]
    [InlineData("rollback")]
    [InlineData("end")]
    public async Task Early_abort_stops_a_connection_that_only_an_ended_inner_scope_has_named(string cause)
    {
        var client = await ConnectAsync();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        using var outer = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        using (var inner = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            inner.Complete();
        }

        if (cause == "end")
        {
            outer.Dispose();
            await TakeAsync(stock);
            return;
        }

        // The timer of .NET aborts a transaction with this exception.
        await RollBackWithoutContextAsync(cause == "timeout" ? new TimeoutException() : null);
        var expected = cause == "timeout" ? typeof(InvalidOperationException) : typeof(TransactionAbortedException);
        await Assert.ThrowsAsync(expected, () => TakeAsync(stock));
    }

    [Fact]
    public async Task Connection_stays_open_if_the_program_rolls_back_its_own_transaction_after_the_scope()
    {
        var client = await ConnectAsync();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        using var own = new CommittableTransaction();
        using (var scope = new TransactionScope(own, TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await TakeAsync(stock);
            scope.Complete();
        }

        own.Rollback();
        Assert.Equal((ConnectionState.Open, (false, false)), (stock.State, await shop.FindAsync(_order)));
    }

    [Theory]
    [InlineData("SELECT 1", false)]
    [InlineData("SELECT 1 / 0", false)]
    [InlineData("SELECT 1 / 0", true)]
    public async Task Statement_that_starts_during_a_timeout_does_not_commit(string earlier, bool usesProxy)
    {
        var client = await ConnectAsync();
        using var proxy = usesProxy ? await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret") : null;
        var text = shop.TextOfPrimary("gk")
            + (proxy is null ? string.Empty : ShopDatabases.SettingsOf(proxy) + ";Password=secret");
        using var trap = new StatementTrap();
        await using var source = new NpgsqlDataSourceBuilder(text).UseLoggerFactory(trap).Build();
        await using var stock = source.CreateConnection();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await stock.OpenAsync();
            await Record.ExceptionAsync(() => ShopDatabases.RunAsync(stock, earlier));
            trap.BeforeNextStatement(() => RollBackWithoutContextAsync(new TimeoutException()).Wait());
            Assert.NotNull(await Record.ExceptionAsync(() => TakeAsync(stock)));
            Assert.Equal(TransactionStatus.Aborted, Transaction.Current!.TransactionInformation.Status);
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Statement_after_a_reader_that_has_outlasted_the_wait_of_a_timeout_does_not_commit()
    {
        var client = await ConnectAsync();
        using var trap = new StatementTrap();
        await using var source = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("gk")).UseLoggerFactory(trap).Build();
        await using var stock = source.CreateConnection();
        await using var orders = shop.Orders.CreateConnection();
        var ending = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var starting = new TaskCompletionSource();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock, orders]);
            await stock.OpenAsync();
            await orders.OpenAsync();
            await using var query = new NpgsqlCommand("SELECT 1", stock);
            var reader = await query.ExecuteReaderAsync();
            trap.BeforeClosing(() =>
            {
                ending.SetResult();
                starting.Task.Wait();
            });
            var aborting = RollBackWithoutContextAsync(new TimeoutException());
            await SoonAsync(ending.Task);
            var other = orders.State;
            await reader.DisposeAsync();
            trap.BeforeNextStatement(() =>
            {
                starting.SetResult();
                aborting.Wait();
            });
            Assert.NotNull(await Record.ExceptionAsync(() => TakeAsync(stock)));
            Assert.Equal((ConnectionState.Closed, ConnectionState.Closed), (stock.State, other));
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await stock.OpenAsync();
        await TakeAsync(stock);
    }

    [Theory]
    [InlineData("LISTEN news", true, false)]
    [InlineData("SELECT 1", false, true)]
    public async Task Connection_keeps_its_settings_although_its_pool_is_full(
        string statement, bool enlists, bool commits)
    {
        var client = await ConnectAsync();
        var text = $"{shop.Orders.ConnectionString};Enlist={enlists};Maximum Pool Size=1;Timeout=0";
        await using var orders = new NpgsqlConnection(text);
        await using var stock = shop.Stock.CreateConnection();
        await orders.OpenAsync();
        await ShopDatabases.RunAsync(orders, "SET shop.tenant = 'seven'");
        var waiting = UseAnotherConnectionAsync();
        await Record.ExceptionAsync(() => SoonAsync(Task.Run(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await ShopDatabases.RunAsync(stock, statement);
            scope.Complete();
        })));
        Assert.Equal((0, (commits, false)), (await shop.CountPreparedAsync(), await shop.FindAsync(_order)));
        await using var query = new NpgsqlCommand("SHOW shop.tenant", orders);
        Assert.Equal("seven", await query.ExecuteScalarAsync());

        // A session that fails later must leave the pool, which it does only through its own connection.
        await Record.ExceptionAsync(() => ShopDatabases.RunAsync(orders, "COPY (SELECT) TO STDOUT"));
        await SoonAsync(waiting);

        async Task UseAnotherConnectionAsync()
        {
            await using var other = new NpgsqlConnection(text);
            await other.OpenAsync();
        }
    }

    [Theory]
    [InlineData("LISTEN news", true, false)]
    [InlineData("SELECT 1 / 0", true, false)]
    [InlineData("SELECT 1", false, true)]
    public async Task Scope_ends_although_it_holds_the_only_connection_of_a_pool(
        string statement, bool enlists, bool commits)
    {
        var client = await ConnectAsync();
        var limits = $";Enlist={enlists};Maximum Pool Size=1;Timeout=0";
        await using var orders = new NpgsqlConnection(shop.Orders.ConnectionString + limits);
        await using var stock = shop.Stock.CreateConnection();
        var failure = await Record.ExceptionAsync(() => SoonAsync(Task.Run(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await TakeAsync(stock);
            await Record.ExceptionAsync(() => ShopDatabases.RunAsync(stock, statement));
            scope.Complete();
        })));
        Assert.Equal(commits ? null : typeof(TransactionAbortedException), failure?.GetType());
        await Eventually.Is(async () => await shop.CountPreparedAsync() == 0, "the end of the prepared transactions");
        Assert.Equal((commits, commits), await shop.FindAsync(_order));
        await ShopDatabases.RunAsync(orders, "SELECT 1");
    }

    [Fact]
    public async Task Abort_cancels_a_running_statement_and_closes_its_connection()
    {
        var client = await ConnectAsync();
        await using var stock = new NpgsqlConnection($"{shop.TextOfPrimary("gk")};Application Name=busy");
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        await client.Transactions.EnlistScopeAsync([stock]);
        await stock.OpenAsync();
        var sleeping = ShopDatabases.RunAsync(stock, "SELECT pg_sleep(600)");
        using (new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled))
        {
            await Eventually.Is(
                async () => await shop.CountConnectionsAsync("busy", "wait_event = 'PgSleep'") == 1, "the statement");
        }

        await RollBackWithoutContextAsync(null);
        await Assert.ThrowsAsync<OperationCanceledException>(() => SoonAsync(sleeping));
        Assert.Equal(ConnectionState.Closed, stock.State);
    }

    [Theory]
    [InlineData("SELECT 1 / 0", true)]
    [InlineData("LISTEN news", true)]
    [InlineData("SELECT 1 / 0", false)]
    public async Task No_vote_releases_the_locks_although_the_pool_is_full(string statement, bool enlists)
    {
        var client = await ConnectAsync();

        // Npgsql waits without a limit for a second connection, with which it wants to roll back.
        var text = $"{shop.Orders.ConnectionString};Enlist={enlists};Maximum Pool Size=2;Timeout=0";
        await using var orders = new NpgsqlConnection(text);
        await using var other = new NpgsqlConnection(text);
        await using var stock = shop.Stock.CreateConnection();
        await other.OpenAsync();
        var written = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var ordering = Task.Run(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await Record.ExceptionAsync(() => ShopDatabases.RunAsync(stock, statement));
            written.SetResult();
            scope.Complete();
        });
        await SoonAsync(written.Task);
        await ShopDatabases.RunAsync(other, $"INSERT INTO orders VALUES ({_order})");
        await other.CloseAsync();
        await Assert.ThrowsAsync<TransactionAbortedException>(() => SoonAsync(ordering));
        Assert.Equal((0, ConnectionState.Open), (await shop.CountPreparedAsync(), orders.State));
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Abort_stops_a_connection_that_was_not_passed(bool filtersTraces, bool isComplete)
    {
        var client = await ConnectAsync();
        await using var source = CreateStock(filtersTraces);
        await using NpgsqlConnection passed = source.CreateConnection(), own = source.CreateConnection();
        using var whole = new CommittableTransaction();
        using (var scope = new TransactionScope(whole, TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([passed]);
            await own.OpenAsync();
            if (isComplete)
            {
                scope.Complete();
            }

            await TakeAsync(own);
            whole.Rollback();
            await Assert.ThrowsAsync<TransactionAbortedException>(() => TakeAsync(own));
            await Assert.ThrowsAsync<TransactionAbortedException>(
                () => own.BeginTextImportAsync("COPY taken FROM STDIN"));
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await TakeAsync(own);
    }

    [Fact]
    public async Task Connection_that_was_not_passed_cannot_write_if_it_is_opened_during_the_rollback()
    {
        var client = await ConnectAsync();
        using var trap = new StatementTrap();
        await using var source = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("gk") + ";Maximum Pool Size=1")
            .UseLoggerFactory(trap).Build();
        await using NpgsqlConnection passed = shop.Stock.CreateConnection(), own = source.CreateConnection();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([passed]);
            await ShopDatabases.RunAsync(source, "SELECT 1");

            // The connection receives the session that Npgsql is about to roll back.
            var program = ExecutionContext.Capture()!;
            trap.BeforeNextStatement(() => ExecutionContext.Run(program, _ => own.Open(), null));
            await RollBackWithoutContextAsync(new TimeoutException());
            await Assert.ThrowsAsync<TransactionAbortedException>(() => TakeAsync(own));
            await own.CloseAsync();
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await own.OpenAsync();
        await TakeAsync(own);
    }

    [Theory]
    [InlineData("SELECT 1", false, true)]
    [InlineData("SELECT 1", true, true)]
    [InlineData("SELECT 1; SELECT 1 / 0", false, false)]
    [InlineData("SELECT 1 / 0", true, false)]
    [InlineData("ROLLBACK", false, false)]
    [InlineData("ROLLBACK", true, false)]
    [InlineData("SAVEPOINT s|SELECT 1 / 0|ROLLBACK TO s", false, true)]
    [InlineData("SAVEPOINT s|SELECT 1 / 0|ROLLBACK TO s", true, true)]
    [InlineData("rollback; begin", false, false)]
    [InlineData("SELECT 1; ROLLBACK AND CHAIN", false, false)]
    [InlineData("SELECT '; rollback;', $a$; abort;$a$ -- ; rollback", false, true)]
    public async Task Scope_commits_all_or_nothing_although_a_repository_ignores_errors(
        string statements, bool filtersTraces, bool commits)
    {
        var client = await ConnectAsync();
        await using var source = CreateStock(filtersTraces);
        await using NpgsqlConnection orders = shop.Orders.CreateConnection(), stock = source.CreateConnection();
        await using var outside = await shop.Orders.OpenConnectionAsync();
        var failure = await Record.ExceptionAsync(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await ShopDatabases.RunAsync(outside, "SELECT 1");
            await ShopDatabases.RunAsync(shop.Orders, $"INSERT INTO orders VALUES ({_order})");
            await using var own = await source.OpenConnectionAsync();
            await TakeAsync(own);
            scope.Complete();
            foreach (var statement in statements.Split('|'))
            {
                await Record.ExceptionAsync(() => ShopDatabases.RunAsync(own, statement));
            }
        });
        Assert.True(commits ? failure is null : failure is TransactionAbortedException, $"{failure}");
        Assert.Equal((0, (commits, commits)), (await shop.CountPreparedAsync(), await shop.FindAsync(_order)));
    }

    [Theory]
    [InlineData("opened before")]
    [InlineData("never enlists")]
    [InlineData("savepoint")]
    public async Task Error_that_rolls_back_no_session_of_the_scope_does_not_abort_it(string kind)
    {
        var client = await ConnectAsync();
        var text = $"{shop.TextOfPrimary("gk")};Enlist={kind != "never enlists"}";
        await using var source = new NpgsqlDataSourceBuilder(text) { Name = "audit" }
            .ConfigureTracing(t => t.ConfigureCommandFilter(c => c.CommandText != "SELECT 1")).Build();
        await using var orders = await shop.Orders.OpenConnectionAsync();
        await using var stock = await source.OpenConnectionAsync();
        var isPassed = kind == "savepoint";
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync(isPassed ? [orders, stock] : [orders]);
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await ShopDatabases.RunAsync(stock, "SELECT 1");
            await TakeAsync(stock);
            await (isPassed ? ShopDatabases.RunAsync(stock, "SAVEPOINT s") : Task.CompletedTask);
            await Assert.ThrowsAsync<PostgresException>(() => TakeAsync(stock));
            await (isPassed ? ShopDatabases.RunAsync(stock, "ROLLBACK TO s") : Task.CompletedTask);
            scope.Complete();
        }

        Assert.Equal((0, (true, true)), (await shop.CountPreparedAsync(), await shop.FindAsync(_order)));
    }

    [Fact]
    public async Task Connection_that_never_enlists_can_write_in_an_aborted_scope()
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var log = new NpgsqlConnection(shop.TextOfPrimary("gk") + ";enlist = false");
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([orders]);
            await RollBackWithoutContextAsync(null);
            await log.OpenAsync();
            await TakeAsync(log);
        }

        Assert.Equal((false, true), await shop.FindAsync(_order));
    }

    [Theory]
    [InlineData("named pool", false)]
    [InlineData("other pool", false)]
    [InlineData("same pool", false)]
    [InlineData("same pool", true)]
    public async Task Connection_that_was_opened_before_the_scope_can_write_after_its_abort(string kind, bool closes)
    {
        var (client, lost) = (await ConnectAsync(), shop.NextOrder());
        await using var other = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("gk") + ";Application Name=audit")
        {
            Name = kind == "named pool" ? "audit" : null,
        }.Build();
        await using var log = await (kind == "same pool" ? shop.Stock : other).OpenConnectionAsync();
        await using var stock = shop.Stock.CreateConnection();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({lost})");
            await (closes ? stock.DisposeAsync() : default);
            Transaction.Current!.Rollback();
            await TakeAsync(log);
            Assert.Equal(TransactionStatus.Aborted, Transaction.Current.TransactionInformation.Status);
        }

        Assert.Equal(((false, true), (false, false)), (await shop.FindAsync(_order), await shop.FindAsync(lost)));
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    public async Task Abort_stops_a_COPY_without_a_trace_on_a_connection_that_was_not_passed(
        bool enlists, bool isComplete)
    {
        var client = await ConnectAsync();
        await using var source = new NpgsqlDataSourceBuilder($"{shop.TextOfPrimary("gk")};Enlist={enlists}")
            .ConfigureTracing(t => t.ConfigureCopyOperationFilter(_ => false)).Build();
        await using NpgsqlConnection passed = shop.Stock.CreateConnection(), own = source.CreateConnection();
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([passed]);
            await own.OpenAsync();
            own.EnlistTransaction(Transaction.Current);
            await RollBackWithoutContextAsync(null);
            if (isComplete)
            {
                scope.Complete();
            }

            await Assert.ThrowsAsync<TransactionAbortedException>(() => TakeAsync(own));
            Assert.NotNull(await Record.ExceptionAsync(() => CopyAsync(own)));
            Assert.Equal(isComplete, Record.Exception(scope.Dispose) is TransactionAbortedException);
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await CopyAsync(own);
        Assert.Equal((false, true), await shop.FindAsync(_order));
    }

    // PostgreSQL opens the source of a COPY, or answers its client, before it reports the direction.
    [Fact]
    public async Task COPY_is_cancelled_before_the_server_reports_its_direction()
    {
        using var directory = new TemporaryDirectory();
        var pipe = directory.Below("rows");
        await ChildProcess.RunAsync("mkfifo", ["-m", "644", pipe]);
        await ChildProcess.RunAsync("chmod", ["755", directory.Path]);
        await using var passed = shop.Stock.CreateConnection();
        await using var own = await shop.Stock.OpenConnectionAsync();
        var resource = await NpgsqlScopeResource.CreateAsync(passed, new ScopeDatabases(), default);
        var text = $"COPY taken FROM '{pipe}'";
        var copying = Record.ExceptionAsync(() => own.BeginTextImportAsync(text));
        var unreported = $"pid = {own.ProcessID} AND pid IN (SELECT pid FROM pg_stat_progress_copy "
            + "WHERE command IS NULL)";
        await Eventually.Is(async () => await shop.CountConnectionsAsync("", unreported) == 1, "the COPY");

        await resource.CancelCopyAsync(text.Length + 6, default);

        await ChildProcess.RunAsync("sh", ["-c", ": >\"$0\"", pipe]);
        Assert.Equal(PostgresErrorCodes.QueryCanceled, (await copying as PostgresException)?.SqlState);
    }

    [Theory]
    [InlineData(TransactionScopeOption.Suppress, false)]
    [InlineData(TransactionScopeOption.Suppress, true)]
    [InlineData(TransactionScopeOption.RequiresNew, false)]
    public async Task Write_of_an_independent_scope_on_an_open_connection_of_the_outer_one_is_refused(
        TransactionScopeOption option, bool copies)
    {
        var client = await ConnectAsync();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        using var outer = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        await client.Transactions.EnlistScopeAsync([stock]);
        using (Bystanders.Scope(option))
        {
            await ShopDatabases.RunAsync(stock, "SELECT 'insert into' FROM taken WHERE false FOR UPDATE");
            var refusal = await Assert.ThrowsAsync<InvalidOperationException>(
                () => copies ? CopyAsync(stock) : TakeAsync(stock));
            Assert.Contains("open another connection", refusal.Message, StringComparison.Ordinal);
        }

        outer.Complete();
        Assert.Equal(copies ? null : typeof(TransactionAbortedException), Record.Exception(outer.Dispose)?.GetType());
        Assert.Equal((0, (false, false)), (await shop.CountPreparedAsync(), await shop.FindAsync(_order)));
        await TakeAsync(stock);
    }

    [Fact]
    public async Task Suppressed_writes_on_other_connections_stay_although_the_scope_has_an_open_reader()
    {
        var client = await ConnectAsync();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await using var query = new NpgsqlCommand("SELECT 1", stock);
            await using var reader = await query.ExecuteReaderAsync();
            using var outside = Bystanders.Scope(TransactionScopeOption.Suppress);
            await using var other = await shop.Stock.OpenConnectionAsync();
            await ShopDatabases.RunAsync(shop.Orders, $"INSERT INTO orders VALUES ({_order})");
            await CopyAsync(other);
        }

        Assert.Equal((true, true), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Abort_closes_an_open_reader_and_discards_its_session()
    {
        var client = await ConnectAsync();
        await using var stock = new NpgsqlConnection(shop.TextOfPrimary("gk") + ";Maximum Pool Size=1");
        await stock.OpenAsync();
        var session = stock.ProcessID;
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await TakeAsync(stock);
            await using var query = new NpgsqlCommand("SELECT generate_series(1, 1000000000)", stock);
            await using var reader = await query.ExecuteReaderAsync();
            await RollBackWithoutContextAsync(null);
            Assert.Equal((true, ConnectionState.Closed), (reader.IsClosed, stock.State));
        }

        await stock.OpenAsync();
        Assert.NotEqual(session, stock.ProcessID);
        await TakeAsync(stock);
    }

    [Fact]
    public async Task Rollback_of_a_prepared_inner_transaction_leaves_the_outer_one_intact()
    {
        var client = await ConnectAsync();
        using (var outer = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await ShopDatabases.RunAsync(shop.Orders, $"INSERT INTO orders VALUES ({_order})");
            await using var orders = shop.Orders.CreateConnection();
            await using var stock = shop.Stock.CreateConnection();
            using var inner = new TransactionScope(
                TransactionScopeOption.RequiresNew, TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(stock, "LISTEN news");
            inner.Complete();
            Assert.Throws<TransactionAbortedException>(inner.Dispose);
            outer.Complete();
        }

        Assert.Equal((0, (true, false)), (await shop.CountPreparedAsync(), await shop.FindAsync(_order)));
    }

    private NpgsqlDataSource CreateStock(bool filtersTraces) => new NpgsqlDataSourceBuilder(shop.TextOfPrimary("gk"))
        .ConfigureTracing(t => t.ConfigureCommandFilter(_ => !filtersTraces)).Build();

    private static Task RollBackWithoutContextAsync(Exception? cause)
    {
        var transaction = Transaction.Current!;
        using (ExecutionContext.SuppressFlow())
        {
            return Task.Run(() => transaction.Rollback(cause));
        }
    }

    private async Task CopyAsync(NpgsqlConnection stock)
    {
        await using var import = await stock.BeginBinaryImportAsync("COPY taken FROM STDIN (FORMAT BINARY)");
        await import.WriteRowAsync(default, _order);
        await import.CompleteAsync();
    }

    private Task TakeAsync(NpgsqlConnection stock) =>
        ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");

    /// <summary>Runs an action when Npgsql has found a connection idle, and has not yet marked it as busy.</summary>
    private sealed class StatementTrap : ILoggerFactory, ILogger
    {
        private Action? _action;
        private Action? _closing;

        public void BeforeNextStatement(Action action) => _action = action;

        /// <summary>Sets another action, which runs while the connection is still usable.</summary>
        public void BeforeClosing(Action action) => _closing = action;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception,
            Func<TState, Exception?, string> formatter)
        {
            if (eventId.Name == "StartUserAction")
            {
                Interlocked.Exchange(ref _action, null)?.Invoke();
            }
            else if (eventId.Name is "ClosingConnection" or "BreakingConnection")
            {
                Interlocked.Exchange(ref _closing, null)?.Invoke();
            }
        }

        public bool IsEnabled(LogLevel logLevel) => true;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public ILogger CreateLogger(string categoryName) => this;

        public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException();

        public void Dispose() => _action = null;
    }
}
