using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using MySqlConnector;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests which MySQL and MariaDB servers take part, and when a database gets its two tables.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class MySqlAdmissionTests(ShopDatabases shop, GrainKeeperTestServer keeper)
    : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData("10.5.1-MariaDB", "MariaDB 10.5.1", "MariaDB 10.5.2")]
    [InlineData("5.5.5-10.4.34-MariaDB-log", "MariaDB 10.4.34", "MariaDB 10.5.2")]
    [InlineData("8.0.29", "MySQL 8.0.29", "MySQL 8.0.30")]
    [InlineData("5.7.44-0ubuntu0.18.04.1", "MySQL 5.7.44", "MySQL 8.0.30")]
    public void Version_that_loses_prepared_transactions_is_refused(string version, string found, string needed) =>
        Assert.Equal(
            $"{found} can lose prepared transactions, which would leave half of a commit: "
                + $"upgrade the server to {needed} or later",
            Assert.Throws<NotSupportedException>(() => XaDatabase.RequireVersion(version)).Message);

    [Theory]
    [InlineData("10.5.2-MariaDB")]
    [InlineData("5.5.5-10.11.6-MariaDB-0+deb12u1")]
    [InlineData("8.0.30")]
    [InlineData("9.6.0-commercial")]
    [InlineData("8.0.mysql_aurora.3.05.2")]
    [InlineData("custom")]
    [InlineData("")]
    public void Later_or_unknown_version_is_admitted(string version) =>
        Assert.Null(Record.Exception(() => XaDatabase.RequireVersion(version)));

    [Fact]
    public async Task Old_server_cannot_enlist_but_a_worker_finishes_what_it_has_prepared()
    {
        await using var old = await MySqlServer.StartAsync("--version=10.4.34-MariaDB");
        await using var client = await keeper.ConnectAsync();
        await using var stock = old.Stock.CreateConnection();
        await using var transaction = await client.Transactions.BeginAsync();

        var refusal = await Assert.ThrowsAsync<NotSupportedException>(() => transaction.EnlistAsync(stock));

        Assert.StartsWith("MariaDB 10.4.34 can lose prepared transactions", refusal.Message);
        Assert.Equal(["taken"], await stock.QueryAsync<string>("SHOW TABLES"));
        await RequireRecoveryAsync(old, "stock");
    }

    [Fact]
    public async Task Worker_leaves_an_empty_database_to_EnsureCreated_and_learns_its_identity_later()
    {
        await shop.MySql.RunAsync("CREATE DATABASE fresh; GRANT ALL ON fresh.* TO 'shop'@'localhost'");
        var text = shop.MySql.TextOf("fresh");
        await using var worker = new MySqlRecoverableDatabase(new MySqlConnection(text));
        await using var client = await keeper.ConnectAsync();
        client.Workers.AddWorker(worker);
        client.Workers.StartWorkers = () => { };
        await client.Workers.IdentifyAsync(worker, default);
        await using var store = new CartStore(new DbContextOptionsBuilder<CartStore>()
            .UseMySql(text, ServerVersion.AutoDetect(text)).EnableServiceProviderCaching(false).Options);

        Assert.True(await store.Database.EnsureCreatedAsync());

        await using var connection = new MySqlConnection(text);
        var running = client.Transactions.RunAsync(
            connection, (_, _) => connection.ExecuteAsync("INSERT INTO line VALUES (1, 'tea', 2)"));
        await Eventually.Is(
            async () =>
            {
                await client.Workers.IdentifyAsync(worker, default);
                return running.IsCompleted;
            },
            "the commit");
        await running;
        Assert.Equal("tea", (await store.Set<CartLine>().SingleAsync()).Item);
    }

    [Fact]
    public async Task Worker_finishes_a_branch_in_a_database_without_the_tables()
    {
        await shop.MySql.RunAsync(
            "CREATE DATABASE bare; CREATE TABLE bare.taken (id int); GRANT ALL ON bare.* TO 'shop'@'localhost'");

        await RequireRecoveryAsync(shop.MySql, "bare");
    }

    private static async Task RequireRecoveryAsync(MySqlServer server, string name)
    {
        var (text, branch) = (server.TextOf(name) + ";Pooling=false", $"{Guid.NewGuid()}/1");
        await using (var program = new MySqlConnection(text))
        {
            await program.OpenAsync();
            var database = await XaDatabase.ReadForRecoveryAsync(program, isForList: true, default);
            await program.ExecuteAsync(
                $"XA START {database.XidOf(branch)}; INSERT INTO taken VALUES (1); {database.Prepare(branch)}");
        }

        await using var worker = new MySqlRecoverableDatabase(new MySqlConnection(text));
        Assert.Equal(branch, Assert.Single((await worker.ListAsync(string.Empty, default)).Branches).Name);
        await worker.CommitAsync(branch, default);
        Assert.Equal(
            (1, 0), (await server.CountAsync($"SELECT count(*) FROM {name}.taken"), await server.CountPreparedAsync()));
    }
}
