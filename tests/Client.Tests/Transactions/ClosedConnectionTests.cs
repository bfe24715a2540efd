using System.Data.Common;
using GrainKeeper.Client.Transactions;
using MySqlConnector;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests enlisted connections that end before their transaction.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ClosedConnectionTests(ShopDatabases shop, ShopWorkers workers) : IClassFixture<ShopWorkers>
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Caller_cannot_reopen_a_connection_of_a_transaction_that_a_method_has_returned(bool isMySql)
    {
        await using var postgres = shop.Orders.CreateConnection();
        await using var mysql = new MySqlConnection(shop.MySql.TextOf("stock"));
        DbConnection connection = isMySql ? mysql : postgres;
        await using var transaction = await BeginAndCloseAsync();
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(connection.OpenAsync);
        Assert.Contains("closed within a transaction", refusal.Message, StringComparison.Ordinal);

        // Another request waits for the end of the transaction.
        var opening = Bystanders.RunApartAsync(connection.OpenAsync);
        await Eventually.Is(() => connection.State != System.Data.ConnectionState.Closed, "the attempt");
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        await opening;

        async Task<TransactionBuilder> BeginAndCloseAsync()
        {
            var begun = await workers.Client.Transactions.BeginAsync();
            await (isMySql ? begun.EnlistAsync(mysql) : begun.EnlistAsync(postgres));
            await connection.CloseAsync();
            return begun;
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
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        Assert.Equal((0, (true, false)), (await shop.CountPreparedAsync(), await shop.FindAsync(order)));
    }
}
