using GrainKeeper.Client;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.Hosting;
using Orleans.TestingHost;

namespace GrainKeeper.Cluster.Tests.TestServers;

/// <summary>Tests GrainKeeper together with Orleans' own test cluster.</summary>
[Trait("Tier", "Full")]
public sealed class TestSilosTests
{
    [Fact]
    public async Task Silos_of_an_Orleans_test_cluster_can_run_the_GrainKeeper_servers()
    {
        using var keeper = new GrainKeeperTestSilos(3);
        var builder = new InProcessTestClusterBuilder(3);
        builder.ConfigureSilo((_, silo) => keeper.AddTo(silo));
        await using var cluster = builder.Build();
        await cluster.DeployAsync();
        await using var client = await keeper.ConnectAsync(cluster.Client);
        await client.CreateAsync("/node", "in a test cluster");
        Assert.Equal("in a test cluster", await client.GetTextAsync("/node"));

        await cluster.KillSiloAsync(cluster.Silos[0]);
        await client.CreateAsync("/goes-on");
        await cluster.StartAdditionalSiloAsync();
        Assert.NotNull(await client.ExistsAsync("/goes-on"));
    }

    [Fact]
    public async Task Silo_can_be_killed_after_the_connect_although_another_one_was_slow_to_join()
    {
        using var keeper = new GrainKeeperTestSilos(3);
        var hearsPeers = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var builder = new InProcessTestClusterBuilder(3);
        builder.ConfigureSilo((_, silo) =>
        {
            keeper.AddTo(silo);
            silo.AddIncomingGrainCallFilter(DelayThirdServerAsync);
        });
        await using var cluster = builder.Build();
        await cluster.DeployAsync();
        await using var client = await keeper.ConnectAsync(cluster.Client);
        await client.CreateAsync("/node", "before");

        await cluster.KillSiloAsync(
            cluster.Silos.Single(s => s.ServiceProvider.GetRequiredService<LocalServer>().Id.Value == 1));
        hearsPeers.TrySetResult();
        await client.SetDataAsync("/node", "after");
        Assert.Equal("after", await client.GetTextAsync("/node"));

        // The other servers' messages wait until the test asks for the status of this server.
        async Task DelayThirdServerAsync(IIncomingGrainCallContext call)
        {
            if (call.TargetId.Key.ToString() == "root/3" && call.Request.GetInterfaceType() == typeof(IPeerGrain))
            {
                await hearsPeers.Task;
            }
            else if (call.TargetId.Key.ToString() == "root/3" && call.MethodName == nameof(IZNodeTreeGrain.GetStatus)
                && ServerGrainFilter.IsGatewayClient(call.SourceId!.Value))
            {
                hearsPeers.TrySetResult();
            }

            await call.Invoke();
        }
    }

    [Fact]
    public async Task Grains_of_an_Orleans_test_cluster_can_use_a_separate_test_server()
    {
        await using var keeper = await GrainKeeperTestServer.StartAsync();
        await using var cluster = new InProcessTestClusterBuilder(1).Build();
        await cluster.DeployAsync();
        await cluster.Client.GetGrain<INotebookGrain>(keeper.ConnectString).Write("/note", "by a grain");
        await using var client = await keeper.ConnectAsync();
        Assert.Equal("by a grain", await client.GetTextAsync("/note"));
    }
}

public interface INotebookGrain : IGrainWithStringKey
{
    Task Write(string path, string text);
}

/// <summary>A user's grain. Its key is the connect string of the servers.</summary>
public sealed class NotebookGrain : Grain, INotebookGrain
{
    public async Task Write(string path, string text)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions { Servers = ConnectString.Parse(this.GetPrimaryKeyString()) });
        await client.CreateAsync(path, text);
    }
}
