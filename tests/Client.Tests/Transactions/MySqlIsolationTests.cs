using System.Data;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using MySqlConnector;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Each enlistment in MySQL is SERIALIZABLE, unless the program names a level.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class MySqlIsolationTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private readonly int _order = shop.NextOrder();

    private string Search => $"SELECT id FROM taken WHERE id = {_order}";

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Work_keeps_a_row_missing_unless_it_names_a_lower_level(bool hasContext, bool namesLevel)
    {
        await using var client = await server.ConnectAsync();
        await using var connection = shop.MySql.Stock.CreateConnection();
        var text = shop.MySql.TextOf("stock");
        await using var context = new DbContext(new DbContextOptionsBuilder()
            .UseMySql(text, await ServerVersion.AutoDetectAsync(text))
            .UseGrainKeeperTransactions().EnableServiceProviderCaching(false).Options);
        EnlistedWorkOptions options = namesLevel ? new() { IsolationLevel = IsolationLevel.ReadCommitted } : new();

        var isInserted = await (hasContext
            ? client.Transactions.RunAsync(
                context, (_, token) => CanInsertAfterAsync(context.Database.ExecuteSqlRawAsync(Search, token)), options)
            : client.Transactions.RunAsync(
                connection, (_, _) => CanInsertAfterAsync(connection.ExecuteAsync(Search)), options));

        Assert.Equal(namesLevel, isInserted);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Enlisted_connection_keeps_a_row_missing(bool hasObject)
    {
        await using var client = await server.ConnectAsync();
        await using var connection = shop.MySql.Stock.CreateConnection();
        await using var transaction = await client.Transactions.BeginAsync();
        var local = hasObject ? await transaction.EnlistWithTransactionAsync(connection) : null;
        await (hasObject ? Task.CompletedTask : transaction.EnlistAsync(connection));

        Assert.False(await CanInsertAfterAsync(connection.ExecuteAsync(Search, transaction: local)));
    }

    private async Task<bool> CanInsertAfterAsync(Task search)
    {
        await search;
        using var separately = TransactionWork.Separately();
        await using var other = await shop.MySql.Stock.OpenConnectionAsync();
        try
        {
            await other.ExecuteAsync($"SET innodb_lock_wait_timeout = 1; INSERT INTO taken VALUES ({_order})");
            return true;
        }
        catch (MySqlException e) when (e.ErrorCode == MySqlErrorCode.LockWaitTimeout)
        {
            return false;
        }
    }
}
