using System.Data;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests enlisted PostgreSQL connections above READ COMMITTED.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EnlistedSnapshotTests(ShopDatabases shop, ShopWorkers workers) : IClassFixture<ShopWorkers>
{
    [Theory]
    [InlineData(IsolationLevel.RepeatableRead, "repeatable read")]
    [InlineData(IsolationLevel.Snapshot, "repeatable read")]
    [InlineData(IsolationLevel.Serializable, "serializable")]
    public async Task Snapshot_begins_with_the_first_statement_of_the_program(IsolationLevel level, string name)
    {
        // The second transaction of a session knows its database already.
        await using var orders = new NpgsqlConnection(shop.Orders.ConnectionString + ";Pooling=false");
        for (var i = 0; i < 2; i++)
        {
            var (before, after) = (shop.NextOrder(), shop.NextOrder());
            await using var transaction = await workers.Client.Transactions.BeginAsync(
                new TransactionSettings { LockWait = TimeSpan.FromSeconds(3) });
            await using var query = new NpgsqlCommand(
                "SELECT concat_ws(' ', max(id), current_setting('transaction_isolation'), "
                + $"current_setting('lock_timeout')) FROM orders WHERE id IN ({before}, {after})",
                orders,
                await transaction.EnlistAsync(orders, level));
            foreach (var order in new[] { before, after })
            {
                await ShopDatabases.RunAsync(shop.Orders, $"INSERT INTO orders VALUES ({order})");
                Assert.Equal($"{before} {name} 3s", await query.ExecuteScalarAsync());
            }

            Assert.IsType<TransactionOutcome.Committed>(await transaction.CommitAsync());
        }
    }

    [Theory]
    [InlineData("COMMIT")]
    [InlineData("ROLLBACK AND CHAIN")]
    public async Task Transaction_that_the_program_has_ended_aborts(string statement)
    {
        await using var orders = shop.Orders.CreateConnection();
        await using var transaction = await workers.Client.Transactions.BeginAsync();
        await transaction.EnlistAsync(orders, IsolationLevel.RepeatableRead);
        await ShopDatabases.RunAsync(orders, statement);
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.CommitAsync());
        Assert.Contains("has already ended", aborted.Reason, StringComparison.Ordinal);
        Assert.Equal(0, await shop.CountPreparedAsync());
    }
}
