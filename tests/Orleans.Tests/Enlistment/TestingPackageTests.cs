using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Npgsql;
using Orleans.TestingHost;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Enlisted grains with the servers and clients of <c>GrainKeeper.Testing</c>.</summary>
[Trait("Tier", "Full")]
public sealed class TestingPackageTests
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Grains_and_rows_commit_in_silos_that_are_the_servers(bool addsClient)
    {
        using var keeper = new GrainKeeperTestSilos(2);
        await CommitAsync(client => keeper.ConnectAsync(client), silo =>
        {
            _ = addsClient ? silo.Services.AddGrainKeeperClient() : null;
            keeper.AddTo(silo);
        });
    }

    [Fact]
    public async Task Grains_and_rows_commit_with_the_client_of_a_test_server()
    {
        await using var keeper = await GrainKeeperTestServer.StartAsync();
        await CommitAsync(
            _ => keeper.ConnectAsync(),
            silo => silo.Services.AddGrainKeeperClient(settings => settings.Servers = keeper.ConnectString));
    }

    private static async Task CommitAsync(
        Func<IGrainFactory, Task<GrainKeeperClient>> connect, Action<ISiloBuilder> configure)
    {
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var database =
            NpgsqlDataSource.Create($"Host=127.0.0.1:{postgres.Port};Username=gk;Database=postgres");
        var builder = new InProcessTestClusterBuilder(2);
        builder.Options.ConfigureFileLogging = false;
        builder.ConfigureSilo((_, silo) => configure(silo.AddMemoryGrainStorageAsDefault()
            .UseGrainKeeperTransactions(o => o.Recover(database))
            .ConfigureServices(services => services.AddSingleton(database).AddLogging(l => l.ClearProviders()))));
        builder.ConfigureClient(c => c.UseGrainKeeperTransactions().Services.AddLogging(l => l.ClearProviders()));
        await using var cluster = builder.Build();
        await cluster.DeployAsync();
        await using var client = await connect(cluster.Client!);
        var grains = cluster.Client!.ServiceProvider.GetRequiredService<GrainTransactions>();
        var purse = cluster.Client.GetGrain<IPurse>("alice");
        await using var connection = database.CreateConnection();

        await client.Transactions.RunAsync(grains, connection, async (_, token) =>
            await new NpgsqlCommand($"create table total as select {await purse.Add(30)} as n", connection)
                .ExecuteNonQueryAsync(token));
        await purse.Deposit();

        Assert.Equal(31, await purse.Read());
        Assert.Equal(31, await database.CreateCommand("select n from total").ExecuteScalarAsync());
    }
}
