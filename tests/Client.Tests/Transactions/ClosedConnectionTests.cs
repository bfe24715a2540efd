using System.Data.Common;
using GrainKeeper.Client.Transactions;
using MySqlConnector;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests enlisted connections that end before their transaction.</summary>
[Collection(nameof(ShopDatabases))]
public sealed class ClosedConnectionTests(ShopDatabases shop, ShopWorkers workers) : IClassFixture<ShopWorkers>
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Caller_cannot_reopen_a_connection_that_another_method_has_enlisted_and_closed(bool isMySql)
    {
        var client = workers.Client;
        await using var postgres = shop.Orders.CreateConnection();
        await using var mysql = new MySqlConnection(shop.MySql.TextOf("stock"));
        DbConnection connection = isMySql ? mysql : postgres;
        await using var transaction = await BeginAsync();
        await EnlistAndCloseAsync();
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(connection.OpenAsync);
        Assert.Contains("closed within a transaction", refusal.Message, StringComparison.Ordinal);
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.CommitAsync());

        async Task<TransactionBuilder> BeginAsync() => await client.Transactions.BeginAsync();

        async Task EnlistAndCloseAsync()
        {
            await (isMySql ? transaction.EnlistAsync(mysql) : transaction.EnlistAsync(postgres));
            await connection.CloseAsync();
        }
    }

    [Fact]
    public async Task Program_commits_on_another_connection_if_the_prepared_one_breaks()
    {
        var (client, order) = (workers.Client, shop.NextOrder());
        await using var orders = await shop.Orders.OpenConnectionAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        transaction.Enlist(new FailingResource(
            await NpgsqlResource.BeginAsync(orders, await orders.BeginTransactionAsync(), default),
            () => ShopDatabases.RunAsync(shop.Stock, $"SELECT pg_terminate_backend({orders.ProcessID}, 60000)")));
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order})");
        Assert.IsType<TransactionOutcome.Committed>(await transaction.CommitAsync());
        Assert.Equal((0, (true, false)), (await shop.CountPreparedAsync(), await shop.FindAsync(order)));
    }
}
