using System.Data.Common;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary><see cref="WorkerCoverageTests"/> with real databases.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class HostedDatabaseTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private readonly int _order = shop.NextOrder();
    private IHost _host = null!;

    private ITransactions Transactions => _host.Services.GetRequiredService<IGrainKeeperClient>().Transactions;

    private RecoveryWorkers Workers => _host.Services.GetRequiredService<RecoveryWorkers>();

    public Task InitializeAsync()
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration["GrainKeeper:Servers"] = server.ConnectString;
        builder.AddGrainKeeperTransactions(shop.Orders);
        _host = builder.Build();
        return Task.CompletedTask;
    }

    public Task DisposeAsync() => ((IAsyncDisposable)_host).DisposeAsync().AsTask();

    [Fact]
    public async Task Work_commits_before_the_host_has_started()
    {
        await using var orders = shop.Orders.CreateConnection();

        await Transactions.RunAsync(orders, (_, _) => orders.ExecuteAsync($"INSERT INTO orders VALUES ({_order})"));

        Assert.Equal((true, false), await shop.FindAsync(_order));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_is_refused_in_its_first_attempt_until_it_adds_a_worker(bool isMySql)
    {
        await _host.StartAsync();
        await using var stock = ((DbDataSource)(isMySql ? shop.MySql.Stock : shop.Stock)).CreateConnection();
        var attempts = 0;

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => TakeAsync(addsWorker: false));
        Assert.Matches("no recovery worker for [^ ]*/stock, .*AddGrainKeeperTransactions", error.Message);
        Assert.Equal((1, 0), (attempts, await CountAsync()));

        await TakeAsync(addsWorker: true);
        Assert.Equal((2, 1), (attempts, await CountAsync()));

        Task<int> CountAsync() => stock.ExecuteScalarAsync<int>($"SELECT count(*) FROM taken WHERE id = {_order}");

        Task TakeAsync(bool addsWorker) => Transactions.RunAsync(stock, async (transaction, token) =>
        {
            // PostgreSQL alone needs no worker.
            transaction.Tree("root");
            attempts++;
            if (addsWorker)
            {
                Workers.Add("stock", o => _ = isMySql ? o.Recover(shop.MySql.Stock) : o.Recover(shop.Stock));
            }

            await stock.ExecuteAsync($"INSERT INTO taken VALUES ({_order})");
        });
    }

    [Fact]
    public async Task Scope_is_refused_before_its_first_statement()
    {
        await _host.StartAsync();
        await using var stock = shop.Stock.CreateConnection();
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => Transactions.EnlistScopeAsync([stock]));

        Assert.Matches("no recovery worker for [^ ]*/stock, .*AddGrainKeeperTransactions", error.Message);
    }

    [Fact]
    public async Task Renamed_database_admits_new_and_earlier_sessions()
    {
        var name = $"renamed{_order}";
        await ShopDatabases.RunAsync(shop.Orders, $"CREATE DATABASE {name}");
        var settings = $"{shop.Orders.ConnectionString};Database={name};Pooling=false";
        await using var source = NpgsqlDataSource.Create(settings);
        await using var earlier = await source.OpenConnectionAsync();
        await earlier.ExecuteAsync("CREATE TABLE items (id int)");
        Workers.Add(name, o => o.Recover(source));
        await InsertAsync(earlier, 1);

        await earlier.ExecuteAsync($"ALTER DATABASE {name} SET grainkeeper.database = 'copy'");
        await using var later = source.CreateConnection();
        await InsertAsync(later, 2);
        await InsertAsync(earlier, 3);

        Assert.Equal([1, 2, 3], await earlier.QueryAsync<int>("SELECT id FROM items ORDER BY id"));

        Task InsertAsync(DbConnection connection, int id) =>
            Transactions.RunAsync(connection, (_, _) => connection.ExecuteAsync($"INSERT INTO items VALUES ({id})"));
    }
}
