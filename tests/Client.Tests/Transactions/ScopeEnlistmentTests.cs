using System.Transactions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Logging.Abstractions;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests connections that Npgsql does not enlist by itself, nested scopes, and changed roles.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ScopeEnlistmentTests(ShopDatabases shop) : RecipeTest
{
    [Theory]
    [InlineData(true, true)]
    [InlineData(false, true)]
    [InlineData(false, false)]
    public async Task Connection_follows_each_scope_however_it_was_opened(bool enlists, bool staysOpen)
    {
        var client = await ConnectAsync();
        await using var stock = new NpgsqlConnection($"{shop.TextOfPrimary("gk")};Enlist={enlists}");
        await (staysOpen ? stock.OpenAsync() : Task.CompletedTask);
        foreach (var completes in new[] { false, true, false, true })
        {
            var order = shop.NextOrder();
            using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
            {
                await using var orders = shop.Orders.CreateConnection();
                await client.Transactions.EnlistScopeAsync([orders, stock]);
                await orders.OpenAsync();
                await (staysOpen ? Task.CompletedTask : stock.OpenAsync());
                await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
                await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
                await (staysOpen ? Task.CompletedTask : stock.CloseAsync());
                CompleteIf(scope, completes);
            }

            await AssertOutcomeAsync(order, completes);
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Nested_scope_adds_its_connections_to_the_outer_scope(bool completes)
    {
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        using (var outer = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await using var orders = shop.Orders.CreateConnection();
            await client.Transactions.EnlistScopeAsync([orders]);
            await orders.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
            using (var inner = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
            {
                await using var stock = shop.Stock.CreateConnection();
                await client.Transactions.EnlistScopeAsync([orders, stock]);
                await stock.OpenAsync();
                await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
                inner.Complete();
            }

            CompleteIf(outer, completes);
        }

        await AssertOutcomeAsync(order, completes);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Connection_that_is_opened_outside_of_the_scope_does_not_join_it(bool enlists)
    {
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        await using var stock = new NpgsqlConnection($"{shop.TextOfPrimary("gk")};Enlist={enlists}");
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            using (new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled))
            {
                await stock.OpenAsync();
                await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
            }
        }

        Assert.Equal((false, true), await shop.FindAsync(order));
    }

    [Fact]
    public async Task Second_session_of_a_connection_that_does_not_enlist_itself_is_refused_and_aborts_the_scope()
    {
        var client = await ConnectAsync();
        await using var stock = new NpgsqlConnection($"{shop.TextOfPrimary("gk")};Enlist=false");
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        await client.Transactions.EnlistScopeAsync([stock]);
        await stock.OpenAsync();
        await stock.CloseAsync();
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(stock.OpenAsync);
        Assert.Contains("keep the connection open", refusal.Message, StringComparison.Ordinal);
        Assert.Equal(TransactionStatus.Aborted, Transaction.Current!.TransactionInformation.Status);
    }

    [Fact]
    public async Task Connection_with_a_transaction_of_its_own_is_refused_and_aborts_the_scope()
    {
        var client = await ConnectAsync();
        await using var orders = await shop.Orders.OpenConnectionAsync();
        await using var own = await orders.BeginTransactionAsync();
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        await Assert.ThrowsAsync<InvalidOperationException>(() => client.Transactions.EnlistScopeAsync([orders]));
        Assert.Equal(TransactionStatus.Aborted, Transaction.Current!.TransactionInformation.Status);
    }

    [Fact]
    public async Task Program_and_worker_finish_a_transaction_that_was_prepared_under_a_local_role()
    {
        await ShopDatabases.RunAsync(shop.Stock, "CREATE ROLE tenant; CREATE ROLE site LOGIN IN ROLE tenant");
        await using var source = NpgsqlDataSource.Create(shop.TextOfPrimary("site"));
        await using var program = await source.OpenConnectionAsync();
        await using var worker = new NpgsqlRecoverableDatabase(source);
        Func<string, CancellationToken, Task>[] ways =
        [
            (branch, token) => PreparedTransactionCommands.CommitAsync(program, branch, token),
            (branch, token) => PreparedTransactionCommands.RollbackAsync(program, branch, token),
            worker.CommitAsync,
            worker.RollbackAsync,
        ];
        foreach (var finish in ways)
        {
            var branch = Guid.NewGuid() + "/1";
            await ShopDatabases.RunAsync(program, $"BEGIN; SET LOCAL ROLE tenant; PREPARE TRANSACTION '{branch}'");
            await finish(branch, default);
            await using var role = new NpgsqlCommand("SELECT current_user::text", program);
            Assert.Equal(0, await shop.CountPreparedAsync(branch));
            Assert.Equal("site", await role.ExecuteScalarAsync());
        }
    }

    [Fact]
    public async Task Scope_commits_a_connection_that_has_set_a_local_role()
    {
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        await ShopDatabases.RunAsync(
            shop.Stock, "CREATE ROLE picker; CREATE ROLE store LOGIN IN ROLE picker; GRANT INSERT ON taken TO picker");
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await using var orders = shop.Orders.CreateConnection();
            await using var stock = new NpgsqlConnection(shop.TextOfPrimary("store"));
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
            await ShopDatabases.RunAsync(stock, $"SET LOCAL ROLE picker; INSERT INTO taken VALUES ({order})");
            scope.Complete();
        }

        Assert.Equal((0, (true, true)), (await shop.CountPreparedAsync(), await shop.FindAsync(order)));
    }

    [Fact]
    public async Task Concurrent_scopes_have_their_own_outcomes_and_finish_their_records()
    {
        var client = await ConnectAsync();
        int[] numbers = [.. Enumerable.Range(0, 4).Select(_ => shop.NextOrder())];
        await Task.WhenAll(numbers.Select((order, i) => Task.Run(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await using var orders = shop.Orders.CreateConnection();
            await using var stock = shop.Stock.CreateConnection();
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await orders.OpenAsync();
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
            CompleteIf(scope, i > 0);
        })));

        await Eventually.Is(
            async () => await client.EnlistedTransactions.ListAsync().AllAsync(t => t.IsFinished), "finished records");
        Assert.Equal(0, await shop.CountPreparedAsync());
        foreach (var order in numbers)
        {
            await AssertOutcomeAsync(order, isCommitted: order != numbers[0]);
        }
    }

    [Fact]
    public async Task Decision_is_kept_for_a_database_that_was_not_passed_and_is_down()
    {
        var client = await ConnectAsync();
        var store = client.EnlistedTransactions;
        using var server = await ExternalStoreProcess.StartPostgresAsync(["max_prepared_transactions=5"]);
        await using var source = NpgsqlDataSource.Create(
            $"Host=127.0.0.1:{server.Port};Username=gk;Database=postgres;Gss Encryption Mode=Disable;Pooling=false");
        var kept = await CommitAsync("down", server.Kill);
        await server.StartAgainAsync();
        var complete = await CommitAsync("up", () => { });
        await Eventually.Is(
            async () =>
            {
                Replica.Clock.Advance(TimeSpan.FromSeconds(1));
                return await store.ReadAsync(complete, default) is null;
            },
            "the deletion of the complete scope's record");

        Replica.Ahead = TimeSpan.FromDays(1);
        await store.CreateAsync(new());
        var worker = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await using NpgsqlRecoverableDatabase passed = new(shop.Orders), other = new(source);
        await worker.RecoverAsync(passed, [], default);
        await Eventually.Is(
            async () =>
            {
                await worker.RecoverAsync(other, [], default);
                return (await other.ListAsync(kept, default)).Branches.Count == 0;
            },
            "the recovery");
        await ShopDatabases.RunAsync(source, "SELECT FROM down, up");

        async Task<string> CommitAsync(string table, Action afterDecision)
        {
            await using var orders = await shop.Orders.OpenConnectionAsync();
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders]);
            var transaction = Transaction.Current!;
            transaction.EnlistVolatile(new ScopeNotification(() => { }, afterDecision), EnlistmentOptions.None);
            await using var own = await source.OpenConnectionAsync();
            await ShopDatabases.RunAsync(own, $"CREATE TABLE {table} ()");
            scope.Complete();
            return transaction.TransactionInformation.DistributedIdentifier.ToString();
        }
    }

    private static void CompleteIf(TransactionScope scope, bool completes)
    {
        if (completes)
        {
            scope.Complete();
        }
    }

    private async Task AssertOutcomeAsync(int order, bool isCommitted)
    {
        await Eventually.Is(async () => await shop.CountPreparedAsync() == 0, "the end of the prepared transactions");
        Assert.Equal((isCommitted, isCommitted), await shop.FindAsync(order));
    }
}
