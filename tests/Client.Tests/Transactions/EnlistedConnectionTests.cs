using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using System.Transactions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Logging.Abstractions;
using Npgsql;
using Xunit.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Transactions over a program's own connections to two PostgreSQL databases, with the decision in a real replica.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EnlistedConnectionTests(ShopDatabases shop, ITestOutputHelper output) : RecipeTest
{
    private const int Requests = 3;
    private readonly int _order = shop.NextOrder();

    public static TheoryData<string, string> Faults => new()
    {
        { "SELECT 1 / 0", "an earlier statement of the transaction has failed" },
        { "CREATE TEMPORARY TABLE t (n int)", "cannot PREPARE a transaction that has operated on temporary objects" },
        { "LISTEN news", "cannot PREPARE a transaction that has executed LISTEN, UNLISTEN, or NOTIFY" },
        { "DECLARE c CURSOR WITH HOLD FOR SELECT 1", "cannot PREPARE a transaction that has created a cursor WITH HOLD" },
        { "COMMIT", "has already ended" },
        { "ROLLBACK", "has already ended" },
        { "ROLLBACK; BEGIN; CREATE TABLE other (n int)", "has already ended" },
        { "SELECT pg_terminate_backend(pg_backend_pid())", "" },
    };

    public static TheoryData<string> WaysToFail => new(TestDepth.Of(gate: ShopProgram.Ways[..1], whole: ShopProgram.Ways));

    [Fact]
    public async Task Databases_and_the_tree_commit_together()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        await OrderAsync(transaction, orders, stock);
        transaction.Tree("root", new TreeOperation.Create("/moved", default));
        Assert.Equal((false, false), await shop.FindAsync(_order));
        Assert.Equal(new TransactionOutcome.Committed("root:7:1"), await transaction.TryCommitAsync());
        Assert.Equal((true, true), await shop.FindAsync(_order));
        Assert.NotNull(await client.ExistsAsync("/moved"));
        await AssertNothingRemainsAsync(client);
        Assert.Equal(new TransactionOutcome.Committed("root:7:1"), await transaction.TryCommitAsync());
        await using var later = await orders.BeginTransactionAsync();
    }

    [Fact]
    public async Task Transaction_without_commit_leaves_nothing()
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await using (var transaction = Begin(client))
        {
            await OrderAsync(transaction, orders, stock);
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
        await using var later = await orders.BeginTransactionAsync();
    }

    [Theory]
    [MemberData(nameof(Faults))]
    public async Task Connection_that_cannot_commit_aborts_all_with_the_reason(string statement, string reason)
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        await RunIgnoringErrorsAsync(stock, statement);
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        Assert.Contains(reason, aborted.Reason, StringComparison.Ordinal);
        Assert.EndsWith("/stock", Assert.Single(aborted.Votes).Participant, StringComparison.Ordinal);
        Assert.Equal((false, statement == "COMMIT"), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Fact]
    public async Task Open_reader_aborts_all_and_leaves_no_transaction_on_its_connection()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        await using var query = new NpgsqlCommand("SELECT 1", stock);
        TransactionOutcome outcome;
        await using (await query.ExecuteReaderAsync())
        {
            outcome = await transaction.TryCommitAsync();
        }

        await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
        Assert.Equal((false, true), await shop.FindAsync(_order));
        Assert.Matches(@"^Aborted { Id = \S+, Reason = \S+/stock: a reader .* before the commit }$", $"{outcome}");
        await AssertNothingRemainsAsync(client);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Closed_connection_aborts_all(bool opensAgain)
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        await stock.CloseAsync();
        if (opensAgain)
        {
            var refusal = await Assert.ThrowsAsync<InvalidOperationException>(stock.OpenAsync);
            Assert.Contains("dispose of the transaction before", refusal.Message, StringComparison.Ordinal);
        }

        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        await stock.OpenAsync();
        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Fact]
    public async Task Failed_operation_in_the_tree_aborts_the_databases()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(
            await transaction.Tree("root", new TreeOperation.Check("/missing", 1)).TryCommitAsync());
        Assert.Equal("tree.root: check /missing: NoNode", aborted.Reason);
        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Fact]
    public async Task Session_that_ended_before_the_commit_aborts_all()
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        var session = client.SessionId;
        Replica.SwitchOff(1, 2, 3);
        Replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => Replica.Status.Sessions == 0, "the end of the session");
        Replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => client.SessionId != session && client.State == ClientState.Connected, "another session");
        Assert.Matches("the session has (ended|expired)", Assert.IsType<TransactionOutcome.Aborted>(
            await transaction.TryCommitAsync()).Reason);
        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Outcome_of_a_decision_without_an_answer_is_found_with_another_session(bool isDecided)
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        var isLost = false;
        bool Lose(byte[] batch)
        {
            if (isLost || batch.AsSpan().IndexOf("\"decision\""u8) < 0)
            {
                return true;
            }

            isLost = true;
            Replica.SwitchOff(1, 2, 3);
            return false;
        }

        Replica.OnProcessed = isDecided ? Lose : null;
        Replica.OnFrames = isDecided ? null : Lose;
        var committing = transaction.TryCommitAsync();
        await Eventually.Is(() => isLost, "the decision");
        Replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => Replica.Status.Sessions == 0, "the end of the session");
        Replica.SwitchOn(1, 2, 3);
        var outcome = await committing;
        Assert.Equal(isDecided, outcome is TransactionOutcome.Committed);
        Assert.Equal(isDecided, outcome is not TransactionOutcome.Aborted);
        Assert.Equal((isDecided, isDecided), await shop.FindAsync(_order));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }

    [Fact]
    public async Task Token_that_is_already_cancelled_starts_no_commit()
    {
        var client = await ConnectAsync();
        await using NpgsqlConnection orders = shop.Orders.CreateConnection(), stock = shop.Stock.CreateConnection();
        await using (var transaction = Begin(client))
        {
            await OrderAsync(transaction, orders, stock);
            await Assert.ThrowsAnyAsync<OperationCanceledException>(
                () => transaction.TryCommitAsync(new(canceled: true)));
            Assert.Equal(0, await shop.CountPreparedAsync());
        }

        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Fact]
    public async Task Cancelled_commit_can_be_awaited_again()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);

        // A commit that is already complete returns its outcome despite the cancellation.
        Replica.SwitchOff(1, 2, 3);
        using var cancel = new CancellationTokenSource();
        var committing = transaction.TryCommitAsync(cancel.Token);
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => committing);
        Replica.SwitchOn(1, 2, 3);
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        Assert.Equal((true, true), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Fact]
    public async Task Cancelled_commit_does_not_use_the_connections_until_the_program_waits_again()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = await shop.Orders.OpenConnectionAsync();
        using var cancel = new CancellationTokenSource();
        var resource = await NpgsqlResource.BeginAsync(orders, await orders.BeginTransactionAsync(), default);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        TaskCompletionSource prepared = new(), statement = new();
        transaction.Enlist(new FailingResource(resource, () =>
        {
            prepared.SetResult();
            return statement.Task;
        }));
        var committing = transaction.TryCommitAsync(cancel.Token);
        await prepared.Task;
        await Task.Run(cancel.Cancel);
        await client.ExistsAsync("/");
        var hasReturned = committing.IsCompleted;
        statement.SetResult();
        Assert.False(hasReturned);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => committing);
        await Eventually.Is(
            async () => await client.EnlistedTransactions.ListAsync().AnyAsync(t => t.Record.Decision is not null),
            "the decision");
        Assert.Equal(1, await shop.CountPreparedAsync());
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        Assert.Equal((true, false), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Standby_that_does_not_confirm_the_preparation_aborts_all()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client, seconds: 1);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await OrderAsync(transaction, orders, stock);
        await shop.SetStandbyAsync("missing");
        TransactionOutcome outcome;
        try
        {
            outcome = await transaction.TryCommitAsync();
        }
        finally
        {
            await shop.SetStandbyAsync("");
        }

        Assert.IsType<TransactionOutcome.Aborted>(outcome);
        Assert.Equal((false, false), await shop.FindAsync(_order));

        // A failover could undo the rollbacks, so their record stays.
        await RecoverAsync(
            new RecoveryWorker(client, Replica.Clock, NullLogger.Instance),
            [new(shop.Orders), new(shop.Stock)],
            async () => await shop.CountPreparedAsync() == 0 && await client.EnlistedTransactions.ListAsync()
                .SingleAsync() is { State: EnlistedTransactionState.Aborted, IsFinished: true });
    }

    /// <summary>In a long run PostgreSQL fails over to its standby, and the leader of three servers is killed.</summary>
    [Theory]
    [MemberData(nameof(WaysToFail))]
    public async Task Databases_agree_although_they_and_the_leader_fail_between_preparation_and_decision(string way)
    {
        await shop.StartStandbyAsync();
        await using var servers = TestDepth.IsLong ? await GrainKeeperTestEnsemble.StartAsync() : null;
        await using var client = servers is null ? await Replica.ConnectAsync() : await servers.ConnectAsync();
        await using var context = new OrderContext(shop.Orders.ConnectionString);
        await using var stock = shop.Stock.CreateConnection();
        var orders = (NpgsqlConnection)context.Database.GetDbConnection();
        var isScope = way.StartsWith("scope", StringComparison.Ordinal);
        var isCommitted = isScope ? await Task.Run(OrderInScopeAsync) : await OrderWithBuilderAsync();
        await RecoverAsync(new RecoveryWorker(client, Replica.Clock, NullLogger.Instance), [new(shop.Orders), new(shop.Stock)], async () => await shop.CountPreparedAsync() == 0);
        output.WriteLine($"{way}: {(isCommitted ? "committed" : "aborted")}");
        Assert.Equal((isCommitted, isCommitted), await shop.FindAsync(_order));

        async Task<bool> OrderWithBuilderAsync()
        {
            await using var transaction = Begin(client);
            await context.Database.UseTransactionAsync(await transaction.EnlistAsync(orders));
            await stock.OpenAsync();
            transaction.Enlist(new FailingResource(await NpgsqlResource.BeginAsync(stock, await stock.BeginTransactionAsync(), default), FailAsync));
            await WorkAsync();
            Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
            return true;
        }

        // The scope may abort, because its coordinator looks for the prepared transactions again after the failure.
        async Task<bool> OrderInScopeAsync()
        {
            try
            {
                using var scope = new TransactionScope(TransactionScopeOption.Required, TimeSpan.FromMinutes(5), TransactionScopeAsyncFlowOption.Enabled);
                await client.Transactions.EnlistScopeAsync([orders, stock]);
                await orders.OpenAsync();
                await stock.OpenAsync();
                Transaction.Current!.EnlistVolatile(new FailingEnlistment(FailAsync), EnlistmentOptions.None);
                await WorkAsync();
                scope.Complete();
            }
            catch (TransactionAbortedException e)
            {
                output.WriteLine(e.ToString());
                return false;
            }

            return true;
        }

        async Task WorkAsync()
        {
            if (way.EndsWith("EF Core", StringComparison.Ordinal))
            {
                context.Add(new Order { Id = _order });
                await context.SaveChangesAsync();
            }
            else
            {
                await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            }

            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
        }

        async Task FailAsync()
        {
            await Eventually.Is(async () => await shop.CountPreparedAsync() == 2, "the preparation");
            if (servers is null)
            {
                Replica.LoseQuorum();
                Replica.RegainQuorum();
            }
            else
            {
                await servers.KillAsync(await servers.WaitForLeaderAsync());
            }

            await shop.FailAsync();
        }
    }

    [Fact]
    public async Task Changes_of_EF_Core_commit_with_another_connection()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var context = new OrderContext(shop.Orders.ConnectionString);
        await using var stock = shop.Stock.CreateConnection();
        await context.Database.UseTransactionAsync(await transaction.EnlistAsync((NpgsqlConnection)context.Database.GetDbConnection()));
        await transaction.EnlistAsync(stock);
        context.Add(new Order { Id = _order });
        await context.SaveChangesAsync();
        await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        await context.Database.UseTransactionAsync(null);
        Assert.Equal(_order, (await context.Orders.SingleAsync(o => o.Id == _order)).Id);
        Assert.Equal((true, true), await shop.FindAsync(_order));
    }

    [Theory]
    [InlineData("SELECT 1", true, true)]
    [InlineData("SELECT 1", false, false)]
    [InlineData("SELECT 1 / 0", true, false)]
    [InlineData("CREATE TEMPORARY TABLE t (n int)", true, false)]
    [InlineData("LISTEN news", true, false)]
    [InlineData("DECLARE c CURSOR WITH HOLD FOR SELECT 1", true, false)]
    [InlineData("SELECT pg_terminate_backend(pg_backend_pid())", true, false)]
    public async Task Scope_commits_its_connections_together_or_not_at_all(string statement, bool isComplete, bool isCommitted)
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        var isAborted = false;
        try
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
            await RunIgnoringErrorsAsync(stock, statement);
            if (isComplete)
            {
                scope.Complete();
            }
        }
        catch (TransactionAbortedException)
        {
            isAborted = true;
        }

        // Npgsql returns a connection of a scope to the pool although the server has terminated it.
        shop.Stock.Clear();

        Assert.Equal(isComplete && !isCommitted, isAborted);
        await AssertNothingRemainsAsync(client);
        Assert.Equal((isCommitted, isCommitted), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Serialization_failure_aborts_a_scope()
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await using var other = await shop.Stock.OpenConnectionAsync();
        await using var local = await other.BeginTransactionAsync(System.Data.IsolationLevel.Serializable);
        await Assert.ThrowsAsync<TransactionAbortedException>(async () =>
        {
            // Serializable is the default.
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await ConflictAsync(stock, other);
            await local.CommitAsync();
            scope.Complete();
        });
        await AssertNothingRemainsAsync(client);
        Assert.Equal((false, false), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Scope_aborts_if_a_database_was_named_only_on_another_server()
    {
        var client = await ConnectAsync();
        using var server = await ExternalStoreProcess.StartPostgresAsync(["max_prepared_transactions=5", "shared_buffers=2MB"]);
        var text = $"Host=127.0.0.1;Port={server.Port};Username=gk;Gss Encryption Mode=Disable;Database=";
        await using (var source = NpgsqlDataSource.Create(text + "postgres"))
        {
            await ShopDatabases.RunAsync(source, "CREATE DATABASE stock");
        }

        await using var namesakeSource = NpgsqlDataSource.Create(text + "stock");
        await using var namesake = namesakeSource.CreateConnection();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        var aborted = await Assert.ThrowsAsync<TransactionAbortedException>(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders, namesake]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
            scope.Complete();
        });
        Assert.Contains("the database 'stock', which was not named", aborted.ToString(), StringComparison.Ordinal);
        await AssertNothingRemainsAsync(client);
        Assert.Equal((false, false), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Scope_with_a_database_that_was_not_named_aborts()
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        var aborted = await Assert.ThrowsAsync<TransactionAbortedException>(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
            scope.Complete();
        });
        Assert.Contains("the database 'stock', which was not named", aborted.ToString(), StringComparison.Ordinal);
        await AssertNothingRemainsAsync(client);
        Assert.Equal((false, false), await shop.FindAsync(_order));
    }

    [Theory]
    [InlineData("nothing", false)]
    [InlineData("one prepared", false)]
    [InlineData("both prepared", false)]
    [InlineData("decided", true)]
    [InlineData("one committed", true)]
    public async Task Workers_finish_what_a_dead_program_has_left(string step, bool isCommitted)
    {
        var program = await Replica.ConnectAsync();
        var store = program.EnlistedTransactions;
        await using var orders = await shop.Orders.OpenConnectionAsync();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        NpgsqlResource[] resources = [await NpgsqlResource.BeginAsync(orders, await orders.BeginTransactionAsync(), default), await NpgsqlResource.BeginAsync(stock, await stock.BeginTransactionAsync(), default)];
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
        var record = new EnlistedTransactionRecord { Program = "shop", Databases = [.. resources.Select(r => new EnlistedDatabase(r.Name, r.DatabaseId))] };
        var id = await store.CreateAsync(record);
        var steps = new List<(string Name, Func<Task> Run)>
        {
            ("one prepared", () => resources[0].PrepareAsync(id + "/1", default)),
            ("both prepared", () => resources[1].PrepareAsync(id + "/2", default)),
            ("decided", () => program.TryMultiAsync(RecordStore.Commit(id, record))),
            ("one committed", () => resources[0].CommitAsync(id + "/1", default)),
        };
        foreach (var (_, run) in steps.Take(steps.FindIndex(s => s.Name == step) + 1))
        {
            await run();
        }

        var client = await ConnectAsync();
        await orders.CloseAsync();
        await stock.CloseAsync();
        var clock = new AdvanceableTimeProvider();
        var recovery = new RecoveryWorker(client, clock, NullLogger.Instance);
        NpgsqlRecoverableDatabase[] databases = [new(shop.Orders), new(shop.Stock)];
        if (!isCommitted)
        {
            // The worker must not finish anything yet, because the program's session still exists.
            await Task.WhenAll(databases.Select(d => recovery.RecoverAsync(d, [], default)));
            Assert.Equal(step == "both prepared" ? 2 : step == "one prepared" ? 1 : 0, await shop.CountPreparedAsync());
        }

        await program.DisposeAsync();

        // Recovers only the first database. The record must still list the second one as unfinished.
        await RecoverAsync(recovery, databases[..1], async () => (await client.EnlistedTransactions.ReadAsync(id, default))!.Unfinished.Select(d => d.Name).SequenceEqual([resources[1].Name]));
        await RecoverAsync(recovery, databases, async () => await shop.CountPreparedAsync() == 0 && (await client.EnlistedTransactions.ReadAsync(id, default))?.IsFinished != false);
        Assert.Equal((isCommitted, isCommitted), await shop.FindAsync(_order));

        // The record remains for a program that does not know the outcome, or that prepares late.
        Assert.Equal(
            isCommitted ? EnlistedTransactionState.Committed : EnlistedTransactionState.Aborted,
            (await client.EnlistedTransactions.ReadAsync(id, default))?.State);
        await RecoverAsync(recovery, databases, () =>
        {
            clock.Advance(RecordLifetime.OfOutcome);
            return client.EnlistedTransactions.ReadAsync(id, default).ContinueWith(r => r.Result is null, TaskScheduler.Default);
        });
    }

    [Fact]
    public async Task Serialization_failure_during_the_preparation_aborts_all()
    {
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await transaction.EnlistAsync(orders);
        await transaction.EnlistAsync(stock, System.Data.IsolationLevel.Serializable);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");

        await using var other = await shop.Stock.OpenConnectionAsync();
        await using var local = await other.BeginTransactionAsync(System.Data.IsolationLevel.Serializable);
        await ConflictAsync(stock, other);
        await local.CommitAsync();
        Assert.EndsWith("[40001]", Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync())
            .Reason, StringComparison.Ordinal);
        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    [Fact]
    public async Task Failed_commit_restores_the_settings_of_the_connection()
    {
        await using var connection = new NpgsqlConnection(shop.Stock.ConnectionString + ";Options=-c synchronous_commit=off -c client_min_messages=error");
        await connection.OpenAsync();
        await Assert.ThrowsAsync<PostgresException>(() => PreparedTransactionCommands.CommitAsync(connection, Guid.NewGuid() + "/1", default));
        Assert.Equal(["off", "error"], (await PreparedTransactionCommands.QueryAsync(connection, ["SELECT current_setting('synchronous_commit'), current_setting('client_min_messages')"], default))[0][0]);
    }

    /// <summary>In a long run the locks must be released within 5 s after the end of the program's session.</summary>
    [Fact]
    public async Task Worker_finishes_after_a_failover_although_all_connections_of_the_pool_wait_for_the_locks()
    {
        await shop.StartStandbyAsync();
        var program = await Replica.ConnectAsync();
        await using var orders = await shop.Orders.OpenConnectionAsync();
        var resource = await NpgsqlResource.BeginAsync(orders, await orders.BeginTransactionAsync(), default);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        var id = await program.EnlistedTransactions.CreateAsync(new EnlistedTransactionRecord { Program = "shop", Databases = [new EnlistedDatabase(resource.Name, resource.DatabaseId)] });
        await resource.PrepareAsync(id + "/1", default);
        await shop.FailAsync();

        await using var pool = NpgsqlDataSource.Create(shop.Orders.ConnectionString + $";Maximum Pool Size={Requests};Command Timeout=0;Application Name={id}");
        var requests = Enumerable.Range(0, Requests).Select(_ => ShopDatabases.RunAsync(pool, $"INSERT INTO orders VALUES ({_order}) ON CONFLICT DO NOTHING")).ToList();
        await Eventually.Is(async () => await shop.CountConnectionsAsync(id, "wait_event_type = 'Lock'") == Requests, "the requests to wait for the lock");
        using var stop = new CancellationTokenSource();
        var working = new RecoveryWorker(await ConnectAsync(), TimeProvider.System, NullLogger.Instance).RunAsync(new NpgsqlRecoverableDatabase(pool), stop.Token);
        await program.DisposeAsync();
        var ended = System.Diagnostics.Stopwatch.GetTimestamp();
        await Task.WhenAll(requests).WaitAsync(TimeSpan.FromSeconds(TestDepth.Of(gate: 60, whole: 5)));
        output.WriteLine($"finished {System.Diagnostics.Stopwatch.GetElapsedTime(ended).TotalSeconds:0.0} s after the end of the session");
        Assert.Equal((true, false), await shop.FindAsync(_order));
        await stop.CancelAsync();
        await working;
    }

    [Fact]
    public async Task Scope_begins_although_the_server_has_closed_all_pooled_connections()
    {
        var name = Guid.NewGuid().ToString();
        await using var connection = new NpgsqlConnection($"{shop.Stock.ConnectionString};Application Name={name}");
        var observers = new SeparateConnections(connection, ScopeSettings.Of(connection).OfObservers);
        await using (await observers.OpenAsync(default))
        await using (await observers.OpenAsync(default))
        {
            Assert.Equal(2, await shop.CountConnectionsAsync(name));
        }

        await ShopDatabases.RunAsync(shop.Stock, $"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '{name}'");
        await Eventually.Is(async () => await shop.CountConnectionsAsync(name) == 0, "the end of the connection");
        await NpgsqlScopeResource.CreateAsync(connection, new(), default);
    }

    [Fact]
    public async Task Scopes_share_connections_although_each_password_is_new()
    {
        var name = Guid.NewGuid().ToString();
        var builder = new NpgsqlDataSourceBuilder($"{shop.Stock.ConnectionString};Application Name={name}");
        builder.UsePasswordProvider(_ => Guid.NewGuid().ToString(), (_, _) => ValueTask.FromResult(Guid.NewGuid().ToString()));
        await using var source = builder.Build();
        for (var scope = 0; scope < 3; scope++)
        {
            await using var connection = source.CreateConnection();
            await NpgsqlScopeResource.CreateAsync(connection, new(), default);
        }

        Assert.Equal(1, await shop.CountConnectionsAsync(name));
    }

    [Fact]
    public async Task Worker_connects_again_after_its_password_has_expired()
    {
        await shop.CreateRoleAsync("guarded", "first");

        // The database refuses the first password. The worker then uses connections of the data source, each of which asks for the next password.
        var passwords = new Queue<string>(["expired", "first", "second"]);
        var builder = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("guarded"));
        builder.UsePasswordProvider(_ => passwords.Dequeue(), (_, _) => ValueTask.FromResult(passwords.Dequeue()));
        await using var source = builder.Build();
        await using var database = new NpgsqlRecoverableDatabase(source);
        await database.ListAsync("none", default);
        await ShopDatabases.RunAsync(shop.Stock, "ALTER ROLE guarded PASSWORD 'second'");
        await ShopDatabases.RunAsync(shop.Stock, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'guarded'");
        await Assert.ThrowsAnyAsync<NpgsqlException>(() => database.ListAsync("none", default));
        Assert.Empty((await database.ListAsync("none", default)).Branches);
        Assert.Empty(passwords);
    }

    [Fact]
    public async Task Worker_rarely_asks_for_another_password_while_the_database_refuses_it()
    {
        const int Attempts = 5;
        await shop.CreateRoleAsync("refused", "secret");
        var count = 0;

        // Npgsql 11 would repeat each refused login without TLS.
        var builder = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("refused") + ";SSL Mode=Disable");
        builder.UsePasswordProvider(_ => $"{++count}", (_, _) => ValueTask.FromResult($"{++count}"));
        await using var source = builder.Build();
        await using var database = new NpgsqlRecoverableDatabase(source);
        for (var attempt = 0; attempt < Attempts; attempt++)
        {
            await Assert.ThrowsAsync<PostgresException>(() => database.ListAsync("none", default));
        }

        // The worker asks once for its own connections, whose password Npgsql keeps forever. Each attempt then asks once more, for a connection of the data source.
        Assert.Equal(1 + Attempts, count);
    }

    [Fact]
    public async Task Scope_commits_although_only_the_data_source_can_authenticate()
    {
        await shop.CreateRoleAsync("scoped", "secret");
        var client = await ConnectAsync();
        var count = 0;
        var builder = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("scoped"));
        builder.UsePasswordProvider(_ => count++ == 0 ? "wrong" : "secret", (_, _) => ValueTask.FromResult(count++ == 0 ? "wrong" : "secret"));
        await using var source = builder.Build();
        await using var stock = source.CreateConnection();
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
            scope.Complete();
        }

        await AssertNothingRemainsAsync(client);
        Assert.Equal((false, true), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Scope_and_worker_trust_the_certificates_of_the_data_source()
    {
        using var authority = new CertificateAuthority("CN=authority");
        using var root = X509Certificate2.CreateFromPem(authority.Pem);
        using var directory = new TemporaryDirectory();
        var file = directory.Below("server.pem");
        await File.WriteAllTextAsync(file, authority.IssuePem("CN=server", IPAddress.Loopback));
        await ChildProcess.RunAsync("chmod", ["400", file]);
        if (Environment.IsPrivilegedProcess)
        {
            // PostgreSQL does not run as root.
            await ChildProcess.RunAsync("chown", ["-R", "postgres", directory.Path]);
        }

        using var server = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB", "max_prepared_transactions=5", "ssl=on", "ssl_cert_file=" + file, "ssl_key_file=" + file);
        var builder = new NpgsqlDataSourceBuilder($"Host=127.0.0.1;Port={server.Port};Username=gk;Database=postgres;SSL Mode=VerifyCA;Gss Encryption Mode=Disable");
        builder.UseRootCertificate(root);
        await using var source = builder.Build();
        await using var connection = source.CreateConnection();
        var client = await ConnectAsync();
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([connection]);
            await connection.OpenAsync();
            await ShopDatabases.RunAsync(connection, "CREATE TABLE orders (id int)");
            scope.Complete();
        }

        // If the program's connection is still open, Npgsql commits on another one, which lacks the certificates.
        await using var database = new NpgsqlRecoverableDatabase(source);
        await RecoverAsync(new RecoveryWorker(client, Replica.Clock, NullLogger.Instance), [database], async () => (await database.ListAsync(string.Empty, default)).Branches.Count == 0);
        await ShopDatabases.RunAsync(source, "INSERT INTO orders VALUES (1)");
    }

    /// <summary>A host without power does not even refuse connections. In a regular check the test allows the worker more time.</summary>
    [Fact]
    public async Task Worker_soon_uses_the_next_host_if_one_does_not_answer()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        var text = new NpgsqlConnectionStringBuilder(shop.Stock.ConnectionString);
        await using var source = NpgsqlDataSource.Create(new NpgsqlConnectionStringBuilder(text.ConnectionString) { Host = $"{silent.LocalEndpoint},{text.Host}" }.ConnectionString);
        await using var database = new NpgsqlRecoverableDatabase(source);
        await database.ListAsync("none", default).WaitAsync(TimeSpan.FromSeconds(TestDepth.Of(gate: 12, whole: 5)));
    }

    /// <summary>
    /// With several hosts, the worker's first attempt has a short timeout per host. Only its second attempt uses the program's connection timeout.
    /// </summary>
    [Fact]
    public async Task Worker_connects_although_the_server_needs_longer_than_its_limit_for_each_host()
    {
        var text = new NpgsqlConnectionStringBuilder(shop.TextOfPrimary("gk")) { Options = "-c post_auth_delay=4" };
        text.Host = TestDepth.Of(gate: text.Host, whole: $"{text.Host},{text.Host}");
        await using var source = NpgsqlDataSource.Create(text.ConnectionString);
        await using var database = new NpgsqlRecoverableDatabase(source);
        if (TestDepth.IsLong)
        {
            await Assert.ThrowsAnyAsync<NpgsqlException>(() => database.ListAsync("none", default));
        }

        Assert.Empty((await database.ListAsync("none", default)).Branches);
    }

    [Fact]
    public async Task Worker_finishes_transactions_of_the_role_that_the_data_source_sets()
    {
        await ShopDatabases.RunAsync(shop.Stock, "CREATE ROLE owner; CREATE ROLE clerk LOGIN IN ROLE owner");
        var builder = new NpgsqlDataSourceBuilder(shop.TextOfPrimary("clerk") + ";No Reset On Close=true");
        builder.UsePhysicalConnectionInitializer(c => ShopDatabases.RunAsync(c, "SET ROLE owner").GetAwaiter().GetResult(), c => ShopDatabases.RunAsync(c, "SET ROLE owner"));
        await using var source = builder.Build();
        await using var database = new NpgsqlRecoverableDatabase(source);
        foreach (var finish in new Func<string, CancellationToken, Task>[] { database.CommitAsync, database.RollbackAsync })
        {
            var branch = Guid.NewGuid() + "/1";
            await ShopDatabases.RunAsync(source, $"BEGIN; PREPARE TRANSACTION '{branch}'");
            await finish(branch, default);
            Assert.Equal(0, await shop.CountPreparedAsync(branch));
        }
    }

    [Fact]
    public async Task Database_that_cannot_prepare_aborts_all_without_a_worker_and_names_the_setting()
    {
        using var server = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB");
        var client = await ConnectAsync();
        await using var transaction = Begin(client);
        await using var orders = shop.Orders.CreateConnection();
        await using var other = new NpgsqlConnection($"Host=127.0.0.1;Port={server.Port};Username=gk;Database=postgres;Gss Encryption Mode=Disable");
        await transaction.EnlistAsync(orders);
        await transaction.EnlistAsync(other);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        Assert.Contains("Or set max_prepared_transactions", Assert.IsType<TransactionOutcome.Aborted>(
            await transaction.TryCommitAsync()).Reason, StringComparison.Ordinal);
        Assert.Equal((false, false), await shop.FindAsync(_order));
        await AssertNothingRemainsAsync(client);
    }

    private static TransactionBuilder Begin(GrainKeeperClient client, int seconds = 20) => new(
        new TransactionClient(LoopbackReplica.Options(), new FakeRpcClientPool(), () => [], client), new TransactionSettings { Timeout = TimeSpan.FromSeconds(seconds) }, new TransactionTicket("root:7:1", [], 0, []));

    private static async Task RunIgnoringErrorsAsync(NpgsqlConnection connection, string statement)
    {
        try
        {
            await ShopDatabases.RunAsync(connection, statement);
        }
        catch (PostgresException)
        {
            return;
        }
    }

    private static async Task RecoverAsync(RecoveryWorker recovery, NpgsqlRecoverableDatabase[] databases, Func<Task<bool>> isDone)
    {
        var ended = databases.Select(_ => new HashSet<string>()).ToArray();
        for (var until = Environment.TickCount64 + 60_000; !await isDone(); await Task.Delay(100))
        {
            Assert.True(Environment.TickCount64 < until, "the workers did not finish the transaction");
            for (var i = 0; i < databases.Length; i++)
            {
                await recovery.RecoverAsync(databases[i], ended[i], default);
            }
        }
    }

    /// <summary>Each of two serializable transactions reads what the other one then changes.</summary>
    private async Task ConflictAsync(NpgsqlConnection first, NpgsqlConnection second)
    {
        await ShopDatabases.RunAsync(first, "SELECT count(*) FROM taken");
        await ShopDatabases.RunAsync(second, "SELECT count(*) FROM taken");
        await ShopDatabases.RunAsync(first, $"INSERT INTO taken VALUES ({_order})");
        await ShopDatabases.RunAsync(second, $"INSERT INTO taken VALUES ({shop.NextOrder()})");
    }

    private async Task OrderAsync(TransactionBuilder transaction, NpgsqlConnection orders, NpgsqlConnection stock)
    {
        await transaction.EnlistAsync(orders);
        await transaction.EnlistAsync(stock);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
        await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({_order})");
    }

    private async Task AssertNothingRemainsAsync(GrainKeeperClient client)
    {
        // Npgsql completes the prepared transactions of a scope only after the scope has ended.
        await Eventually.Is(async () => await shop.CountPreparedAsync() == 0, "the end of the prepared transactions");

        // The record of a committed scope remains a few seconds longer.
        await Eventually.Is(async () => await client.EnlistedTransactions.ListAsync().AllAsync(t => t.IsFinished && t.Record.Transaction is null), "the end of the transaction");
    }
}

/// <summary>Wraps a connection, and calls a function that injects a failure after the connection has been prepared.</summary>
internal sealed class FailingResource(ITransactionResource connection, Func<Task> prepared) : ITransactionResource
{
    public string Name => connection.Name;

    public string DatabaseId => connection.DatabaseId;

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        var xid = await connection.PrepareAsync(branch, cancellationToken);
        await prepared();
        return xid;
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => connection.CommitAsync(branch, cancellationToken);

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => connection.RollbackAsync(branch, cancellationToken);
}

/// <summary>An enlistment that calls a function to inject a failure after the connections of a scope have been prepared.</summary>
internal sealed class FailingEnlistment(Func<Task> prepared) : IEnlistmentNotification
{
    public void Prepare(PreparingEnlistment preparingEnlistment)
    {
        Task.Run(prepared).GetAwaiter().GetResult();
        preparingEnlistment.Prepared();
    }

    public void Commit(Enlistment enlistment) => enlistment.Done();

    public void Rollback(Enlistment enlistment) => enlistment.Done();

    public void InDoubt(Enlistment enlistment) => enlistment.Done();
}

internal sealed class Order
{
    public int Id { get; set; }
}

internal sealed class OrderContext(string database, int retries = 0) : DbContext
{
    public DbSet<Order> Orders => Set<Order>();

    protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(database, o => _ = retries > 0 ? o.EnableRetryOnFailure(retries) : o);

    protected override void OnModelCreating(ModelBuilder modelBuilder) => modelBuilder.Entity<Order>().ToTable("orders").Property(o => o.Id).HasColumnName("id").ValueGeneratedNever();
}
