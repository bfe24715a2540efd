using System.Transactions;
using Dapper;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// Tests scopes in which a connection closes before its first statement. Npgsql 11 then discards its BEGIN.
/// </summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ScopeReopeningTests(ShopDatabases shop) : RecipeTest
{
    public static TheoryData<bool, bool, string, bool> Writes { get; } = Combine();

    [Theory]
    [MemberData(nameof(Writes))]
    public async Task Write_follows_the_scope_after_a_connection_has_closed_unused(
        bool isFirstPassed, bool isSecondPassed, string way, bool completes)
    {
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await using var other = shop.Orders.CreateConnection();
        var (first, second) = (isFirstPassed ? orders : other, isSecondPassed ? orders : other);
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await first.OpenAsync();
            await first.CloseAsync();

            await second.OpenAsync();
            await InsertAsync(second, way, order);
            await stock.ExecuteAsync($"INSERT INTO taken VALUES ({order})");
            if (completes)
            {
                scope.Complete();
            }
        }

        Assert.Equal(((completes, completes), 0), (await shop.FindAsync(order), await shop.CountPreparedAsync()));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Write_follows_the_scope_after_a_command_that_has_sent_nothing(bool completes)
    {
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        await using var source = NpgsqlDataSource.Create(shop.Orders.ConnectionString + ";Password=secret");
        await using var orders = source.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await DescribeAsync();
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await DescribeAsync();

            await using var other = await source.OpenConnectionAsync();
            await InsertAsync(other, "command", order);
            await stock.ExecuteAsync($"INSERT INTO taken VALUES ({order})");
            if (completes)
            {
                scope.Complete();
            }
        }

        Assert.Equal(((completes, completes), 0), (await shop.FindAsync(order), await shop.CountPreparedAsync()));

        // Once the statement is prepared, the driver knows its columns.
        async Task DescribeAsync()
        {
            await using var own = await source.OpenConnectionAsync();
            await using var command = new NpgsqlCommand("SELECT 1", own);
            await command.PrepareAsync();
            await (await command.ExecuteReaderAsync(System.Data.CommandBehavior.SchemaOnly)).DisposeAsync();
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Scope_commits_beside_a_connection_without_any_statement(bool isPassed)
    {
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await using var other = shop.Orders.CreateConnection();
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([orders, stock]);
            await (isPassed ? orders : other).OpenAsync();
            await (isPassed ? orders : other).CloseAsync();
            await stock.ExecuteAsync($"INSERT INTO taken VALUES ({order})");
            scope.Complete();
        }

        Assert.Equal(((false, true), 0), (await shop.FindAsync(order), await shop.CountPreparedAsync()));
    }

    [Theory]
    [InlineData(IsolationLevel.Serializable, "serializable")]
    [InlineData(IsolationLevel.RepeatableRead, "repeatable read")]
    [InlineData(IsolationLevel.Snapshot, "repeatable read")]
    [InlineData(IsolationLevel.ReadCommitted, "read committed")]
    [InlineData(IsolationLevel.ReadUncommitted, "read uncommitted")]
    public async Task Session_begins_once_with_the_level_of_the_scope(IsolationLevel level, string expected)
    {
        var client = await ConnectAsync();
        await using var orders = shop.Orders.CreateConnection();
        var notices = new List<string>();
        orders.Notice += (_, e) => notices.Add(e.Notice.MessageText);
        using var scope = new TransactionScope(
            TransactionScopeOption.Required,
            new TransactionOptions { IsolationLevel = level },
            TransactionScopeAsyncFlowOption.Enabled);
        await client.Transactions.EnlistScopeAsync([orders]);
        for (var i = 0; i < 3; i++)
        {
            await orders.OpenAsync();
            await orders.CloseAsync();
        }

        Assert.Equal(expected, await orders.ExecuteScalarAsync<string>("SHOW transaction_isolation"));
        Assert.Equal(expected, await orders.ExecuteScalarAsync<string>("SHOW transaction_isolation"));
        Assert.Empty(notices);
    }

    [Fact]
    public async Task Parallel_repositories_write_only_in_the_scope()
    {
        var client = await ConnectAsync();
        var numbers = Enumerable.Range(0, 24).Select(_ => shop.NextOrder()).ToList();
        await using var orders = shop.Orders.CreateConnection();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([orders]);
            await Parallel.ForEachAsync(numbers, new ParallelOptions { MaxDegreeOfParallelism = 6 }, WriteAsync);
        }

        await using var outside = shop.Orders.CreateConnection();
        Assert.Empty(await outside.QueryAsync<int>("SELECT id FROM orders WHERE id = ANY(@numbers)", new { numbers }));

        async ValueTask WriteAsync(int order, CancellationToken token)
        {
            await using var own = await shop.Orders.OpenConnectionAsync(token);
            await own.CloseAsync();
            await own.ExecuteAsync($"INSERT INTO orders VALUES ({order})");
        }
    }

    [Fact]
    public void Scope_is_refused_without_the_hooks_that_reach_its_sessions()
    {
        Assert.Null(ScopeSessions.MissingHook);
        ScopeSessions.RequireHooks(null);

        var error = Assert.Throws<NotSupportedException>(() => ScopeSessions.RequireHooks("a.b"));

        Assert.EndsWith("has changed a.b: use Npgsql 10, or upgrade GrainKeeper", error.Message);
    }

    private static async Task InsertAsync(NpgsqlConnection connection, string way, int order)
    {
        if (way == "copy")
        {
            await using var rows = await connection.BeginTextImportAsync("COPY orders FROM STDIN");
            await rows.WriteLineAsync($"{order}");
            return;
        }

        await using var command = new NpgsqlCommand($"INSERT INTO orders VALUES ({order})", connection);
        await (way == "prepared" ? command.PrepareAsync() : Task.CompletedTask);
        await command.ExecuteNonQueryAsync();
    }

    private static TheoryData<bool, bool, string, bool> Combine()
    {
        TheoryData<bool, bool, string, bool> all = [];
        foreach (var completes in new[] { true, false })
        {
            all.Add(true, true, "command", completes);
            all.Add(true, false, "command", completes);
            all.Add(false, true, "command", completes);
            all.Add(false, false, "command", completes);
            all.Add(false, false, "prepared", completes);
            all.Add(false, false, "copy", completes);
        }

        return all;
    }
}
