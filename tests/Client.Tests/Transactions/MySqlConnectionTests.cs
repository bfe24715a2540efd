using System.Data;
using System.Reflection;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Logging.Abstractions;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Transactions over a program's own connections to MariaDB or MySQL.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class MySqlConnectionTests(ShopDatabases shop) : RecipeTest
{
    private readonly int _order = shop.NextOrder();
    private readonly MySqlServer _server = shop.MySql;

    [Fact]
    public async Task Commits_with_PostgreSQL_and_the_tree_and_keeps_its_session()
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = await _server.Stock.OpenConnectionAsync();
        var session = stock.ServerThread;
        await using var transaction = Begin(client);
        await transaction.EnlistAsync(orders);
        await transaction.EnlistAsync(stock, IsolationLevel.ReadCommitted);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        await TakeAsync(stock, _order);

        // REPEATABLE READ, the default, would not see a row that was committed after its first read.
        var other = shop.NextOrder();
        var query = $"SELECT id FROM taken WHERE id = {other}";
        Assert.Empty(await XaCommands.QueryAsync(stock, query, default));
        await _server.RunAsync($"INSERT INTO stock.taken VALUES ({other})");
        Assert.Single(await XaCommands.QueryAsync(stock, query, default));

        transaction.Tree("root", new TreeOperation.Create("/moved", default));
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        Assert.Equal((true, true), await shop.FindAsync(_order));
        Assert.NotNull(await client.ExistsAsync("/moved"));
        Assert.Equal((session, 0), (stock.ServerThread, await shop.CountPreparedAsync()));
        await using var later = await stock.BeginTransactionAsync();
    }

    [Fact]
    public async Task Ignored_deadlock_aborts_its_transaction_with_all_later_statements()
    {
        var client = await ConnectAsync();
        int[] rows = [_order, shop.NextOrder()], later = [shop.NextOrder(), shop.NextOrder()];
        await using var first = _server.Stock.CreateConnection();
        await using var second = _server.Stock.CreateConnection();
        await using TransactionBuilder one = Begin(client), two = Begin(client);
        (MySqlConnection Connection, TransactionBuilder Transaction)[] programs = [(first, one), (second, two)];
        for (var i = 0; i < 2; i++)
        {
            await programs[i].Transaction.EnlistAsync(programs[i].Connection);
            await TakeAsync(programs[i].Connection, rows[i]);
        }

        var errors = await Task.WhenAll(
            programs.Select((p, i) => Record.ExceptionAsync(() => TakeAsync(p.Connection, rows[1 - i]))));
        var victim = Array.FindIndex(errors, e => e is MySqlException { ErrorCode: MySqlErrorCode.LockDeadlock });
        for (var i = 0; i < 2; i++)
        {
            await Record.ExceptionAsync(() => TakeAsync(programs[i].Connection, later[i]));
            var outcome = await programs[i].Transaction.TryCommitAsync();
            Assert.Matches(i == victim ? "Aborted.*deadlock" : "Committed", $"{outcome.GetType().Name} {outcome}");
            Assert.Equal(i != victim, await _server.IsTakenAsync(later[i]));
        }

        Assert.Equal(0, await _server.CountUnfinishedAsync("stock"));
    }

    [Fact]
    public async Task Closed_connection_releases_its_locks_and_cannot_be_opened_within_the_transaction()
    {
        await using var stock = _server.Stock.CreateConnection();
        await using var transaction = Begin(await ConnectAsync());
        await transaction.EnlistAsync(stock);
        await TakeAsync(stock, _order);
        await stock.CloseAsync();
        await Eventually.Is(async () => await _server.CountUnfinishedAsync("stock") == 0, "the rollback");
        await Assert.ThrowsAsync<InvalidOperationException>(stock.OpenAsync);
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        await stock.OpenAsync();
        Assert.False(await _server.IsTakenAsync(_order));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Connection_cannot_be_reset_until_its_transaction_has_ended(bool commits)
    {
        await using var stock = _server.Stock.CreateConnection();
        await using (var transaction = Begin(await ConnectAsync()))
        {
            await transaction.EnlistAsync(stock);
            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => stock.ResetConnectionAsync().AsTask());
            Assert.EndsWith("before or after the transaction", error.Message, StringComparison.Ordinal);
            await TakeAsync(stock, _order);
            await (commits ? transaction.CommitAsync() : Task.CompletedTask);
        }

        await stock.ResetConnectionAsync();
        Assert.Equal(commits, await _server.IsTakenAsync(_order));
    }

    [Fact]
    public async Task Prepared_branch_commits_although_the_program_cancels_and_the_pool_reuses_its_connection()
    {
        await using var pool = new MySqlDataSource(_server.TextOf("stock") + ";Maximum Pool Size=1");
        await using var stock = pool.CreateConnection();
        await using var orders = await shop.Orders.OpenConnectionAsync();
        await using var transaction = Begin(await ConnectAsync());
        using var cancel = new CancellationTokenSource();
        await transaction.EnlistAsync(stock);
        await TakeAsync(stock, _order);
        var resource = await NpgsqlResource.BeginAsync(orders, await orders.BeginTransactionAsync(), default);
        var called = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        transaction.Enlist(new FailingResource(resource, async () =>
        {
            await called.Task;
            await cancel.CancelAsync();
        }));
        var committing = transaction.TryCommitAsync(cancel.Token);
        called.SetResult();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => committing);
        await stock.CloseAsync();
        await using var next = await pool.OpenConnectionAsync();
        await TakeAsync(next, shop.NextOrder());
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        Assert.Equal((true, 0), (await _server.IsTakenAsync(_order), await _server.CountUnfinishedAsync("stock")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Branch_ends_although_the_pool_reuses_a_connection_that_is_closed_during_the_commit(bool commits)
    {
        await using var pool = new MySqlDataSource(_server.TextOf("stock") + ";Maximum Pool Size=1");
        await using MySqlConnection stock = pool.CreateConnection(), next = pool.CreateConnection();
        await using var transaction = Begin(await ConnectAsync());
        await stock.OpenAsync();

        // The next user takes the session before any other handler learns that the connection is closed.
        stock.StateChange += (_, _) => next.Open();
        var resource = new MySqlResource(stock, new(pool.ConnectionString), await XaDatabase.ReadAsync(stock, default));
        var branch = await transaction.EnlistNamedAsync(new FailingResource(resource, stock.CloseAsync), default);
        await resource.BeginAsync(branch, null, default);
        await TakeAsync(stock, _order);
        transaction.Tree("root", new TreeOperation.Check(commits ? "/" : "/missing", -1));
        Assert.Equal(commits, await transaction.TryCommitAsync() is TransactionOutcome.Committed);
        Assert.Equal((commits, 0), (await _server.IsTakenAsync(_order), await _server.CountUnfinishedAsync("stock")));
        await TakeAsync(next, shop.NextOrder());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Changes_of_EF_Core_follow_the_outcome_with_the_recipe_of_the_manual(bool commits)
    {
        var recipe = typeof(ShopProgram).Assembly.GetTypes().Single(t => t.Name == "ContextEnlistment");
        int[] rows = [_order, shop.NextOrder(), shop.NextOrder()];
        await using var context = new StockContext(_server.TextOf("stock"));
        await using var transaction = Begin(await ConnectAsync());
        await (Task)recipe.GetMethod("EnlistAsync")!.Invoke(null, [transaction, context])!;
        context.AddRange(new Order { Id = rows[0] }, new Order { Id = rows[1] });
        var missing = context.Remove(new Order { Id = shop.NextOrder() });
        await Assert.ThrowsAsync<DbUpdateConcurrencyException>(() => context.SaveChangesAsync());
        missing.State = EntityState.Detached;
        await context.SaveChangesAsync();
        context.Remove(await context.Set<Order>().SingleAsync(o => o.Id == _order));
        context.Add(new Order { Id = rows[2] });
        await context.SaveChangesAsync();
        transaction.Tree("root", new TreeOperation.Check(commits ? "/" : "/missing", -1));
        Assert.Equal(commits, await transaction.TryCommitAsync() is TransactionOutcome.Committed);
        var stored = await Task.WhenAll(rows.Select(_server.IsTakenAsync));
        Assert.Equal([false, commits, commits], stored);
        await context.Database.UseTransactionAsync(null);
        await using var later = await context.Database.BeginTransactionAsync();
    }

    [Theory]
    [InlineData("context")]
    [InlineData("connection")]
    [InlineData("object")]
    [InlineData("rollback")]
    public async Task Cleanup_after_an_exception_of_the_program_throws_nothing_and_aborts(string ended)
    {
        await using var transaction = Begin(await ConnectAsync());
        await using var context = new StockContext(_server.TextOf("stock"));
        var stock = (MySqlConnection)context.Database.GetDbConnection();
        var local = await transaction.EnlistWithTransactionAsync(stock);
        await context.Database.UseTransactionAsync(local);
        context.Add(new Order { Id = _order });
        await context.SaveChangesAsync();

        await (ended switch
        {
            "context" => context.DisposeAsync().AsTask(),
            "connection" => Task.Run(stock.Dispose),
            "object" => local.DisposeAsync().AsTask(),
            _ => context.Database.RollbackTransactionAsync(),
        });

        await Eventually.Is(async () => await _server.CountUnfinishedAsync("stock") == 0, "the rollback");
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        Assert.False(await _server.IsTakenAsync(_order));
    }

    [Theory]
    [InlineData(IsolationLevel.Unspecified)]
    [InlineData(IsolationLevel.Snapshot)]
    public async Task First_statement_sees_what_was_committed_after_the_enlistment(IsolationLevel level)
    {
        await using var stock = _server.Stock.CreateConnection();
        await using var transaction = Begin(await ConnectAsync(), TimeSpan.FromSeconds(9));
        var local = await transaction.EnlistWithTransactionAsync(stock, level);
        await _server.RunAsync($"INSERT INTO stock.taken VALUES ({_order})");
        using var query = new MySqlCommand($"SELECT id FROM taken WHERE id = {_order}", stock, local);
        Assert.Equal(_order, await query.ExecuteScalarAsync());
    }

    [Fact]
    public async Task Cleanup_after_the_vote_throws_nothing_and_keeps_the_branch()
    {
        var branch = Guid.NewGuid() + "/1";
        await using var stock = await _server.Stock.OpenConnectionAsync();
        var resource = new MySqlResource(stock, new(stock.ConnectionString), await XaDatabase.ReadAsync(stock, default))
        {
            LocalIsolation = IsolationLevel.Unspecified,
        };
        await resource.BeginAsync(branch, null, default);
        await XaCommands.RunAsync(stock, resource.Local, $"INSERT INTO taken VALUES ({_order})", default);
        await resource.PrepareAsync(branch, default);
        await stock.CloseAsync();
        await resource.CommitAsync(branch, default);
        Assert.True(await _server.IsTakenAsync(_order));
    }

    [Fact]
    public async Task Connection_with_a_transaction_object_is_usable_after_it_was_closed_too_early()
    {
        await using var stock = _server.Stock.CreateConnection();
        await using var transaction = Begin(await ConnectAsync());
        var local = await transaction.EnlistWithTransactionAsync(stock);
        await XaCommands.RunAsync(stock, local, $"INSERT INTO taken VALUES ({_order})", default);
        await Assert.ThrowsAsync<MySqlException>(() => local.CommitAsync());
        await stock.CloseAsync();
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        await stock.OpenAsync();
        await TakeAsync(stock, _order);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Read_only_session_takes_part_and_stays_usable(bool commits)
    {
        await using var stock = await _server.Stock.OpenConnectionAsync();
        await XaCommands.RunAsync(stock, "SET SESSION TRANSACTION READ ONLY", default);
        await using var transaction = Begin(await ConnectAsync());
        await transaction.EnlistAsync(stock);
        await XaCommands.QueryAsync(stock, "SELECT count(*) FROM taken", default);
        transaction.Tree("root", new TreeOperation.Check(commits ? "/" : "/missing", -1));
        Assert.Equal(commits, await transaction.TryCommitAsync() is TransactionOutcome.Committed);
        await using var later = await stock.BeginTransactionAsync();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task LockWait_limits_the_waits_in_both_databases_until_the_transaction_ends(bool waits)
    {
        var (client, insert) = (await ConnectAsync(), $"INSERT INTO orders VALUES ({_order})");
        await using MySqlConnection stock = _server.Stock.CreateConnection(), taken = _server.Stock.CreateConnection();
        await using var orders = shop.Orders.CreateConnection();
        await using var ordered = shop.Orders.CreateConnection();
        await using TransactionBuilder holder = Begin(client), waiter = Begin(client, TimeSpan.FromMilliseconds(20));
        await holder.EnlistAsync(taken);
        await holder.EnlistAsync(ordered);
        await waiter.EnlistAsync(stock);
        await waiter.EnlistAsync(orders);
        await Task.WhenAll(TakeAsync(taken, _order), ShopDatabases.RunAsync(ordered, insert));
        if (waits)
        {
            var mysql = await Assert.ThrowsAsync<MySqlException>(() => TakeAsync(stock, _order));
            var other = await Assert.ThrowsAsync<PostgresException>(() => ShopDatabases.RunAsync(orders, insert));
            Assert.Equal(
                (MySqlErrorCode.LockWaitTimeout, PostgresErrorCodes.LockNotAvailable),
                (mysql.ErrorCode, other.SqlState));
        }

        Assert.Equal(!waits, await waiter.TryCommitAsync() is TransactionOutcome.Committed);
        foreach (var (mysql, postgres) in new[] { (stock, orders), (taken, ordered) })
        {
            await using var query = new NpgsqlCommand("SHOW lock_timeout", postgres);
            Assert.Equal("0", await query.ExecuteScalarAsync());
            var limit = await XaCommands.QueryAsync(mysql, "SELECT @@innodb_lock_wait_timeout", default);
            Assert.Equal("50", limit[0][0]);
        }
    }

    [Fact]
    public async Task Worker_finishes_the_branches_after_a_failure_of_the_server()
    {
        // A long run promotes a replica. A regular check restarts the server.
        await using var primary = TestDepth.IsLong ? await MySqlServer.StartAsync("--server-id=1", "--log-bin") : null;
        await using var replica = primary is null ? null : await primary.StartReplicaAsync();
        var (client, first, second) = (await ConnectAsync(), primary ?? _server, replica ?? _server);
        var (orders, markers) = (new[] { _order, shop.NextOrder() }, new List<string>());
        foreach (var order in orders)
        {
            await using var stock = first.Stock.CreateConnection();
            var id = await client.EnlistedTransactions.CreateAsync(new());
            markers.Add(await PrepareAsync(stock, id + "/1", order));
            await (order == _order
                ? client.TryMultiAsync(RecordStore.Commit(id, new()))
                : (Task)client.EnlistedTransactions.EndAsync(id, default));
        }

        await using var earlier = new MySqlRecoverableDatabase(first.Stock.CreateConnection());
        var identity = (await earlier.ListAsync(string.Empty, default)).DatabaseId;
        await using var worker = new MySqlRecoverableDatabase(second.Stock.CreateConnection());
        await Eventually.Is(async () => await second.CountPreparedAsync() == 2, "the prepared branches");
        first.Process.Kill();
        if (replica is null)
        {
            await first.Process.StartAgainAsync();
        }
        else
        {
            await Assert.ThrowsAsync<InvalidOperationException>(() => worker.ListAsync(string.Empty, default));
            await replica.RunAsync("STOP REPLICA; SET GLOBAL read_only = 0");
        }

        await RecoverAsync(client, worker, second);
        Assert.Equal(identity, (await worker.ListAsync(string.Empty, default)).DatabaseId);
        Assert.Equal((true, false), (await second.IsTakenAsync(orders[0]), await second.IsTakenAsync(orders[1])));
        Assert.Null(await worker.VerifyAsync([markers[0]], default));
    }

    [Fact]
    public async Task Console_shows_a_branch_by_the_name_in_XA_RECOVER_and_the_statement_of_the_manual_commits_it()
    {
        await using var silo = await TestSilo.StartNewAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(silo.ClientOptions);
        await using var stock = _server.Stock.CreateConnection();
        var database = new EnlistedDatabase(XaDatabase.NameOf(new(stock.ConnectionString), "stock"), "stock");
        var record = new EnlistedTransactionRecord { Program = "shop", Databases = [database] };
        var id = await client.EnlistedTransactions.CreateAsync(record);
        await PrepareAsync(stock, id + "/2", _order);
        await client.TryMultiAsync(RecordStore.Commit(id, record));
        var name = Assert.Single(await _server.QueryAsync("XA RECOVER"))[3]!;

        var (listed, shown) = (await Gk.RunAsync(silo, ["tx", "list"]), await Gk.RunAsync(silo, ["tx", "show", name]));
        var page = await File.ReadAllTextAsync(Path.Combine(Repository.Root, "docs/use/transactions-in-doubt.md"));
        await _server.RunAsync(page.Split('`').Single(s => s.StartsWith("XA COMMIT '", StringComparison.Ordinal))
            .Replace("ID", id, StringComparison.Ordinal)
            .Replace("0123456789abcdef", name.Split('@')[1], StringComparison.Ordinal));

        Assert.Matches($"{id} +committing .*{database.Name}: Unfinished", listed.Output);
        Assert.Matches($"^{id} committed\n  {database.Name} has not finished", shown.Output);
        Assert.Equal((true, 0), (await _server.IsTakenAsync(_order), await _server.CountUnfinishedAsync("stock")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Worker_finishes_the_branch_of_a_suspended_program(bool isCommitted)
    {
        var client = await ConnectAsync();
        await using var stock = new MySqlConnection(_server.TextOf("stock") + ";Pooling=false");
        var id = await client.EnlistedTransactions.CreateAsync(new());
        var marker = await PrepareAsync(stock, id + "/1", _order);
        await (isCommitted
            ? client.TryMultiAsync(RecordStore.Commit(id, new()))
            : (Task)client.EnlistedTransactions.EndAsync(id, default));
        await using var depot = new MySqlRecoverableDatabase(_server.Depot.CreateConnection());
        Assert.Empty((await depot.ListAsync(string.Empty, default)).Branches);
        await using var worker = new MySqlRecoverableDatabase(_server.Stock.CreateConnection());
        await RecoverAsync(client, worker, _server);
        Assert.Equal(isCommitted, await _server.IsTakenAsync(_order));
        Assert.Equal(
            isCommitted ? null : $"its XA transaction {id}/1 has no row in grainkeeper_commits",
            await worker.VerifyAsync([marker], default));
    }

    [Fact]
    public async Task Worker_deletes_old_markers_without_waiting_for_a_prepared_branch()
    {
        const string Old = "000000000001/1";
        var branch = Guid.NewGuid() + "/1";
        await using var stock = _server.Stock.CreateConnection();
        var marker = await PrepareAsync(stock, branch, _order);
        await _server.RunAsync($"INSERT INTO stock.grainkeeper_commits VALUES ('{Old}')");
        await using var worker = new MySqlRecoverableDatabase(_server.Stock.CreateConnection());
        Assert.Equal(branch, Assert.Single((await worker.ListAsync(string.Empty, default)).Branches).Name);
        await Assert.ThrowsAsync<InvalidOperationException>(() => worker.VerifyAsync([marker], default));
        await worker.CommitAsync(branch, default);
        await worker.ListAsync(string.Empty, default);
        var count = "SELECT count(*) FROM stock.grainkeeper_commits WHERE name = ";
        Assert.Equal(0, await _server.CountAsync($"{count}'{Old}'"));
        Assert.Equal(1, await _server.CountAsync($"{count}'{marker}'"));
        Assert.Null(await worker.VerifyAsync([Old, marker], default));
    }

    [Fact]
    public async Task Read_only_server_is_refused_by_programs_and_workers()
    {
        await using var worker = new MySqlRecoverableDatabase(_server.Stock.CreateConnection());
        await worker.ListAsync(string.Empty, default);
        await _server.RunAsync("SET GLOBAL read_only = 1");
        try
        {
            await AssertRefusedAsync(_server.TextOf("stock"), null, "connect to the primary");
            await Assert.ThrowsAsync<InvalidOperationException>(() => worker.CommitAsync("1/1", default));
        }
        finally
        {
            await _server.RunAsync("SET GLOBAL read_only = 0");
        }
    }

    [Theory]
    [InlineData(";ConnectionReset=false", null, "remove this setting")]
    [InlineData(";Database=", null, "has no database")]
    [InlineData("", "BEGIN", "already has a transaction")]
    [InlineData("", "XA START 'own'", "already has a transaction")]
    [InlineData("", "SET autocommit = 0", "keep autocommit on")]
    public async Task Unsuitable_connection_is_refused_with_the_remedy(string setting, string? statement, string remedy)
    {
        await using var worker = new MySqlRecoverableDatabase(_server.Stock.CreateConnection());
        await worker.ListAsync(string.Empty, default);
        await AssertRefusedAsync(_server.TextOf("stock") + setting, statement, remedy);
    }

    [Fact]
    public async Task User_without_CREATE_commits_after_an_administrator_has_run_the_statements_of_the_manual()
    {
        await _server.RunAsync(
            "CREATE DATABASE plain; CREATE TABLE plain.taken (id int PRIMARY KEY); "
            + "GRANT SELECT, INSERT, DELETE ON plain.* TO 'shop'@'localhost'");
        await AssertRefusedAsync(_server.TextOf("plain"), null, "let an administrator run CREATE TABLE");
        var page = await File.ReadAllTextAsync(Path.Combine(Repository.Root, "docs/use/transactions-programs.md"));
        await _server.RunAsync("USE plain; " + page.Split("```sql")[1].Split("```")[0].Trim());
        await using var plain = new MySqlConnection(_server.TextOf("plain"));
        await using var transaction = Begin(await ConnectAsync());
        await transaction.EnlistAsync(plain);
        await TakeAsync(plain, _order);
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        Assert.Equal(1, await _server.CountAsync("SELECT count(*) FROM plain.taken"));
    }

    [Fact]
    public async Task TransactionScope_is_refused()
    {
        await using var transaction = Begin(await ConnectAsync());
        await using var stock = _server.Stock.CreateConnection();
        using var scope = new System.Transactions.TransactionScope(
            System.Transactions.TransactionScopeAsyncFlowOption.Enabled);
        var refusal = await Assert.ThrowsAsync<NotSupportedException>(() => transaction.EnlistAsync(stock));
        var attribute = typeof(MySqlTransactionExtensions).GetMethod("EnlistScopeAsync")!
            .GetCustomAttribute<ObsoleteAttribute>()!;
        Assert.Equal((true, refusal.Message), (attribute.IsError, attribute.Message));
        Assert.Equal(ConnectionState.Closed, stock.State);
    }

    private static TransactionBuilder Begin(GrainKeeperClient client, TimeSpan? lockWait = null) => new(
        new TransactionClient(LoopbackReplica.Options(), new FakeRpcClientPool(), () => [], client),
        new TransactionSettings { LockWait = lockWait },
        new TransactionTicket("root:7:1", [], 0, []));

    private static Task TakeAsync(MySqlConnection stock, int order) =>
        XaCommands.RunAsync(stock, $"INSERT INTO taken VALUES ({order})", default);

    private static async Task<string> PrepareAsync(MySqlConnection stock, string branch, int order)
    {
        await stock.OpenAsync();
        var database = await XaDatabase.ReadAsync(stock, default);
        var resource = new MySqlResource(stock, new(stock.ConnectionString), database);
        await resource.BeginAsync(branch, null, default);
        await TakeAsync(stock, order);
        return (await resource.PrepareAsync(branch, default))!;
    }

    private Task RecoverAsync(GrainKeeperClient client, MySqlRecoverableDatabase worker, MySqlServer server)
    {
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        return Eventually.Is(
            async () =>
            {
                await recovery.RecoverAsync(worker, [], default);
                return await server.CountPreparedAsync() == 0;
            },
            "the end of the branches");
    }

    private async Task AssertRefusedAsync(string text, string? statement, string remedy)
    {
        await using var connection = new MySqlConnection(text + (statement is null ? string.Empty : ";Pooling=false"));
        await using var transaction = Begin(await ConnectAsync());
        await connection.OpenAsync();
        await XaCommands.RunAsync(connection, statement ?? "DO 0", default);
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.EnlistAsync(connection));
        Assert.Contains(remedy, refusal.Message, StringComparison.Ordinal);
    }

    private sealed class StockContext(string text) : DbContext
    {
        protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) =>
            optionsBuilder.UseMySql(text, ServerVersion.AutoDetect(text));

        protected override void OnModelCreating(ModelBuilder modelBuilder) =>
            modelBuilder.Entity<Order>().ToTable("taken").Property(o => o.Id).ValueGeneratedNever();
    }
}
