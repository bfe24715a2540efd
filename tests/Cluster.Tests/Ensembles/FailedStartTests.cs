using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests servers that have loaded their data when their silo fails to start.</summary>
[Trait("Tier", "Full")]
public sealed class FailedStartTests
{
    [Fact]
    public async Task Failed_start_releases_the_data_directory_for_the_next_start()
    {
        var fails = false;
        await using var cluster = new MiniCluster(
            1, withGrains: true, configureSilo: silo => silo.Services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(new FailingLifecycleParticipant(() => fails)));
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await using (var client = await cluster.ConnectAsync(cluster.Ids))
        {
            await client.CreateAsync("/kept", "1"u8.ToArray());
        }

        await cluster.StopAsync(1);
        fails = true;
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => cluster.StartAsync(1));
        Assert.Equal("an obstacle", error.Message);

        fails = false;
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await using var again = await cluster.ConnectAsync(cluster.Ids);
        Assert.Equal("1"u8.ToArray(), (await again.GetDataAsync("/kept")).Data.ToArray());
    }

    [Fact]
    public async Task Disposed_host_that_was_never_started_releases_the_data_directory()
    {
        await using var cluster = new MiniCluster(1, withGrains: true);
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await using (var client = await cluster.ConnectAsync(cluster.Ids))
        {
            await client.CreateAsync("/kept", "1"u8.ToArray());
        }

        await cluster.StopAsync(1);
        using (var host = ServerHost.Build(cluster.ConfigurationOf(1)))
        {
            var loading = host.Services.GetRequiredService<IRootTreePreloader>();
            loading.BeginLoading();
            loading.BeginLoading();
        }

        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await using var again = await cluster.ConnectAsync(cluster.Ids);
        Assert.Equal("1"u8.ToArray(), (await again.GetDataAsync("/kept")).Data.ToArray());
    }

    private sealed class FailingLifecycleParticipant(Func<bool> fails) : ILifecycleParticipant<ISiloLifecycle>
    {
        public void Participate(ISiloLifecycle observer) =>
            observer.Subscribe(nameof(FailingLifecycleParticipant), ServiceLifecycleStage.First + 1, _ => fails() ? Task.FromException(new InvalidOperationException("an obstacle")) : Task.CompletedTask);
    }
}
