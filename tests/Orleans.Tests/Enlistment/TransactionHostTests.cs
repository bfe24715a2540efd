using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>The line that sets a host up for transactions.</summary>
[Collection(nameof(GrainKeeperFixture))]
public sealed class TransactionHostTests(GrainKeeperFixture keeper)
{
    [Theory]
    [InlineData("GrainKeeper")]
    [InlineData("Own")]
    public async Task Host_gets_one_client_with_DetectRollbacks_and_a_worker_for_each_database(string section)
    {
        // The directory has no sockets, so the workers name their databases in the log.
        using var directory = new TemporaryDirectory();
        await File.WriteAllTextAsync($"{directory.Path}/none", string.Empty);
        await using var orders = NpgsqlDataSource.Create($"Host={directory.Path};Database=orders");
        await using var stock = new MySqlDataSource($"Server={directory.Path}/none;Protocol=Unix;Database=stock");
        var (builder, log) = (Host.CreateEmptyApplicationBuilder(null), new RecordingLoggerProvider());
        builder.Logging.AddProvider(log);
        builder.Configuration[$"{section}:Servers"] = await PurseCluster.CreateChrootAsync(keeper);
        builder.Configuration[$"{section}:ClusterId"] = TestSilo.Cluster;
        _ = section == "Own" ? builder.AddGrainKeeperClient(section) : null;

        builder.AddGrainKeeperTransactions(orders).AddGrainKeeperTransactions(stock);

        Assert.Single(builder.Services, service => service.ServiceType == typeof(IGrainKeeperClient));
        using var host = builder.Build();
        await host.StartAsync();
        Assert.True(host.Services.GetRequiredService<IOptions<GrainKeeperClientSettings>>().Value.DetectRollbacks);
        await Eventually.Is(() => log.Contains("orders at present") && log.Contains("stock at present"), log.ToString);
        await host.StopAsync();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Later_UseTransactions_prevents_the_start(bool isSilo)
    {
        var (builder, port) = (Host.CreateEmptyApplicationBuilder(null), LoopbackPorts.Take());
        builder.Services.AddGrainKeeperClient(keeper.Configure);
        _ = isSilo
            ? builder.UseOrleans(s => s.UseLocalhostClustering(port, 0).UseGrainKeeperTransactions().UseTransactions())
            : builder.UseOrleansClient(
                c => c.UseLocalhostClustering(port).UseGrainKeeperTransactions().UseTransactions());
        using var host = builder.Build();

        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => host.StartAsync());

        Assert.Matches("^UseTransactions was called after UseGrainKeeperTransactions.*remove that call", error.Message);
    }
}
