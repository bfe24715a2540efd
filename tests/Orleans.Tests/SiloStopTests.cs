using System.Net;
using GrainKeeper.Orleans.Clustering;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Stops a silo that has all providers and an active grain.</summary>
[Trait("Tier", "Full")]
public sealed class SiloStopTests : IAsyncLifetime
{
    private TestSilo _server = null!;
    private IHost _host = null!;

    public async Task InitializeAsync()
    {
        _server = await TestSilo.StartNewAsync();
        var builder = Host.CreateEmptyApplicationBuilder(new());
        builder.Services.Configure<HostOptions>(o => o.ShutdownTimeout = Timeout.InfiniteTimeSpan);
        builder.UseOrleans(silo => silo
            .ConfigureEndpoints(IPAddress.Loopback, LoopbackPorts.Take(), 0)
            .Configure<ClusterOptions>(o => o.ClusterId = o.ServiceId = "stop")
            .UseGrainKeeperClustering(o =>
            {
                GrainKeeperFixture.Configure(o.Client, _server.GatewayPort);
                o.Client.QueueTimeout = TimeSpan.FromMinutes(10);
            })
            .AddGrainKeeperGrainDirectory()
            .AddGrainKeeperGrainStorageAsDefault()
            .UseGrainKeeperReminders());
        _host = builder.Build();
        await _host.StartAsync();
        await _host.Services.GetRequiredService<IGrainFactory>().GetGrain<IStopCounterGrain>(0).CountAsync();
    }

    public Task DisposeAsync() => _server.DisposeAsync().AsTask();

    [Theory]
    [InlineData(0)]
    [InlineData(1_000)]
    public async Task Silo_stops_without_the_servers_after_its_timeout(int milliseconds)
    {
        await _server.StopAsync();
        using var timeout = new CancellationTokenSource(milliseconds);

        // Orleans alone would wait for two minutes.
        await Task.Run(StopAsync).WaitAsync(TimeSpan.FromSeconds(55));

        async Task StopAsync()
        {
            await using var host = (IAsyncDisposable)_host;
            await _host.StopAsync(timeout.Token);
            Assert.True(_host.Services.GetRequiredService<global::Orleans.Runtime.Silo>().SiloTerminated.IsCompleted);
        }
    }

    [Fact]
    public async Task Silo_leaves_the_cluster_if_the_servers_return_before_its_timeout()
    {
        await using var host = (IAsyncDisposable)_host;
        await _server.StopAsync();
        var stop = _host.StopAsync();

        await _server.StartAsync();

        await stop;
        var table = await _host.Services.GetRequiredService<MembershipTableReader>().ReadAsync();
        Assert.Equal(SiloStatus.Dead, Assert.Single(table!.Rows).Value.Silo.Status);
    }
}
