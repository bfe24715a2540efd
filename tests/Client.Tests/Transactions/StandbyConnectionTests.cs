using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Connections to PostgreSQL servers that have standbys, or were standbys.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class StandbyConnectionTests(ShopDatabases shop) : RecipeTest
{
    private static readonly TimeSpan _short = TimeSpan.FromMilliseconds(300);
    private readonly string _id = Guid.NewGuid().ToString();
    private readonly int _order = shop.NextOrder();

    [Fact]
    public async Task Standby_and_its_promoted_copy_are_not_taken_for_the_database()
    {
        await using var stock = await shop.Stock.OpenConnectionAsync();
        using var server = await ExternalStoreProcess.StartStandbyAsync(stock.Port, "max_prepared_transactions=50", "shared_buffers=2MB");
        var text = $"Host=127.0.0.1;Port={server.Port};Username=gk;Database=stock;Gss Encryption Mode=Disable";
        await using var copy = new NpgsqlConnection(text);
        var scope = await NpgsqlScopeResource.CreateAsync(copy, new(), default);
        Assert.Contains("the server is a standby", (await Assert.ThrowsAsync<InvalidOperationException>(() => scope.CommitAsync(_id + "/1", default))).Message, StringComparison.Ordinal);

        await copy.OpenAsync();
        await ShopDatabases.RunAsync(copy, "SELECT pg_promote()");
        var (first, second) = (await BeginAsync(stock), await BeginAsync(copy));
        Assert.Equal(first.DatabaseId, second.DatabaseId);
        await using (var transaction =
            new ProgramCommitHost(await ConnectAsync(), "root:7:1", TimeSpan.FromSeconds(20)))
        {
            transaction.Enlist(first);
            transaction.Enlist(second);
            var aborted = Assert.IsType<TransactionOutcome.Aborted>(
                await transaction.CommitAsync(new MultiDecider([]), default));
            Assert.Contains("SET grainkeeper.database", aborted.Reason, StringComparison.Ordinal);
        }

        await ShopDatabases.RunAsync(copy, "ALTER DATABASE stock SET grainkeeper.database = 'stock 2'");
        await using var later = new NpgsqlConnection(text + ";Pooling=false");
        await later.OpenAsync();
        Assert.Equal(first.DatabaseId + "/stock 2", (await BeginAsync(later)).DatabaseId);
    }

    [Fact]
    public async Task Connections_are_not_finished_while_the_synchronous_standby_has_not_confirmed_them()
    {
        var other = Guid.NewGuid() + "/1";

        // Commits on this connection do not wait for the standby.
        await using var connection = new NpgsqlConnection(shop.Stock.ConnectionString + ";Options=-c synchronous_commit=local");
        await using var enlisted = await shop.Stock.OpenConnectionAsync();
        var scope = await NpgsqlScopeResource.CreateAsync(connection, new(), default);
        await connection.OpenAsync();
        await ShopDatabases.RunAsync(connection, "BEGIN");
        await ShopDatabases.RunAsync(connection, $"INSERT INTO taken VALUES ({_order})");
        await ShopDatabases.RunAsync(connection, $"PREPARE TRANSACTION '{_id}/{connection.ProcessID}'");
        var resource = await BeginAsync(enlisted);
        await ShopDatabases.RunAsync(enlisted, $"INSERT INTO taken VALUES ({shop.NextOrder()})");
        await resource.PrepareAsync(other, default);
        var isCommitted = false;
        await shop.SetStandbyAsync("missing");
        try
        {
            await Eventually.Is(() => FailsAsync(limit => scope.PrepareAsync(_id + "/1", limit)), "the refusal of the preparation");
            await ShopDatabases.RunAsync(connection, $"COMMIT PREPARED '{other}'");
            Assert.True(await FailsAsync(limit => resource.CommitAsync(other, limit)), "a commit by a worker counted as durable");
            await ShopDatabases.RunAsync(connection, $"COMMIT PREPARED '{_id}/{connection.ProcessID}'");
            isCommitted = true;
            Assert.True(await FailsAsync(limit => scope.CommitAsync(_id + "/1", limit)), "a commit in a scope counted as durable");
        }
        finally
        {
            await shop.SetStandbyAsync("");
            if (!isCommitted)
            {
                // Other tests expect that nothing is prepared.
                await PreparedTransactionCommands.RollbackAsync(connection, other, default);
                await PreparedTransactionCommands.RollbackAsync(connection, $"{_id}/{connection.ProcessID}", default);
            }
        }

        await resource.CommitAsync(other, default);
        await scope.CommitAsync(_id + "/1", default);
    }

    private static async Task<NpgsqlResource> BeginAsync(NpgsqlConnection connection) => await NpgsqlResource.BeginAsync(connection, await connection.BeginTransactionAsync(), default);

    private static async Task<bool> FailsAsync(Func<CancellationToken, Task> wait)
    {
        using var limit = new CancellationTokenSource(_short);
        try
        {
            await wait(limit.Token);
            return false;
        }
        catch (Exception e) when (e is InvalidOperationException or OperationCanceledException)
        {
            return true;
        }
    }
}
