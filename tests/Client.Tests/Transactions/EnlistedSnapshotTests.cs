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

            Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        }
    }

    [Theory]
    [InlineData(IsolationLevel.ReadCommitted)]
    [InlineData(IsolationLevel.RepeatableRead)]
    [InlineData(IsolationLevel.Serializable)]
    public async Task Transaction_commits_after_the_program_has_reset_all_settings(IsolationLevel level)
    {
        var order = shop.NextOrder();
        await using var orders = shop.Orders.CreateConnection();
        await using var transaction = await workers.Client.Transactions.BeginAsync();
        await transaction.EnlistAsync(orders, level);
        await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order}); RESET ALL");
        await transaction.CommitOrThrowAsync();
        await using var query = shop.Orders.CreateCommand($"SELECT count(*) FROM orders WHERE id = {order}");
        Assert.Equal(1L, await query.ExecuteScalarAsync());
    }

    [Theory]
    [InlineData("COMMIT")]
    [InlineData("RESET ALL; COMMIT AND CHAIN")]
    [InlineData("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ; RESET ALL")]
    [InlineData("ROLLBACK AND CHAIN")]
    public async Task Transaction_that_the_program_has_ended_aborts(string statement)
    {
        await using var orders = shop.Orders.CreateConnection();
        await using var transaction = await workers.Client.Transactions.BeginAsync();
        await transaction.EnlistAsync(orders, IsolationLevel.RepeatableRead);
        await ShopDatabases.RunAsync(orders, statement);
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        Assert.Contains("has already ended", aborted.Reason, StringComparison.Ordinal);
        Assert.Equal(0, await shop.CountPreparedAsync());
    }
}
