using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A service may still use the connection of its prepared branch, as for a lazy result.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class PreparedBranchTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData("PostgreSQL", false)]
    [InlineData("PostgreSQL", true)]
    [InlineData("PgBouncer", false)]
    [InlineData("PgBouncer", true)]
    [InlineData("MySQL", false)]
    [InlineData("MySQL", true)]
    public async Task No_statement_commits_between_the_prepare_and_the_closing(string database, bool commits)
    {
        var (own, lazy, later) = (shop.NextOrder(), shop.NextOrder(), shop.NextOrder());
        using var proxy =
            database == "PgBouncer" ? await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret", 1) : null;
        List<string?> errors = [];
        var closing = new Closing(async connection => errors.Add(await WriteAsync(connection)));
        var options = new DbContextOptionsBuilder<DbContext>().AddInterceptors(closing);
        _ = database == "MySQL"
            ? options.UseMySql(
                shop.MySql.TextOf("stock") + ";IgnoreCommandTransaction=true;Maximum Pool Size=1",
                new MariaDbServerVersion("10.11.0"))
            : options.UseNpgsql(
                shop.Stock.ConnectionString
                + (proxy is null ? string.Empty : ShopDatabases.SettingsOf(proxy) + ";Password=secret"));
        var contexts = new PooledDbContextFactory<DbContext>(options.Options);
        await using var client = await server.ConnectAsync();

        await using (var transaction = await client.Transactions.BeginAsync())
        {
            var connection = await CallAsync(client, transaction, contexts.AsBranchDatabase(), async context =>
            {
                await context.Database.ExecuteSqlAsync($"INSERT INTO taken VALUES ({own})");
                return context.Database.GetDbConnection();
            });
            Assert.Equal(1, await connection.ExecuteScalarAsync<int>("SELECT 1"));
            errors.Add(await WriteAsync(connection));
            await (commits ? transaction.CommitOrThrowAsync() : Task.CompletedTask);
        }

        await client.Branches.Idle;
        Assert.Equal(["25006", "25006"], errors);
        Assert.Equal(0, await shop.CountPreparedAsync());
        await using var next = contexts.CreateDbContext();
        await next.Database.GetDbConnection().ExecuteAsync($"INSERT INTO taken VALUES ({later})");
        Assert.Equal((commits, false, true), (await HasAsync(own), await HasAsync(lazy), await HasAsync(later)));

        async Task<string?> WriteAsync(DbConnection connection) =>
            (await Record.ExceptionAsync(() => connection.ExecuteAsync($"INSERT INTO taken VALUES ({lazy})"))
                as DbException)?.SqlState;
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Connection_cannot_be_opened_again(bool isMySql)
    {
        var (own, lazy) = (shop.NextOrder(), shop.NextOrder());
        await using var client = await server.ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        var connection = await transaction.CallServiceAsync<DbConnection>(async token =>
        {
            var branch = await client.Transactions.JoinAsync(
                token,
                isMySql ? shop.MySql.Stock : shop.Stock,
                async (_, at, _) => await at.ExecuteAsync($"INSERT INTO taken VALUES ({own})") == 1 ? at : null!);
            return (branch.Result, branch.Vote);
        });
        await connection.CloseAsync();

        await Assert.ThrowsAsync<InvalidOperationException>(
            () => connection.ExecuteAsync($"INSERT INTO taken VALUES ({lazy})"));

        await transaction.CommitOrThrowAsync();
        await client.Branches.Idle;
        Assert.Equal((true, false), (await HasAsync(own), await HasAsync(lazy)));
    }

    private static Task<T> CallAsync<T>(
        GrainKeeperClient client,
        TransactionBuilder transaction,
        BranchDatabase<DbContext> database,
        Func<DbContext, Task<T>> work) => transaction.CallServiceAsync<T>(async token =>
        {
            var branch = await client.Transactions.JoinAsync(token, database, (_, context, _) => work(context));
            return (branch.Result, branch.Vote);
        });

    private async Task<bool> HasAsync(int row) => (await shop.FindAsync(row)).Taken;

    /// <summary>Runs after the outcome of a branch.</summary>
    private sealed class Closing(Func<DbConnection, Task> step) : DbConnectionInterceptor
    {
        public override async ValueTask<InterceptionResult> ConnectionClosingAsync(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            await step(connection);
            return result;
        }
    }
}
