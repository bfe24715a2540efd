using System.Net;
using Aspire.Hosting;
using Aspire.Hosting.ApplicationModel;
using GrainKeeper.Testing;
using GrainKeeper.Testing.Shared;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using Orleans.Configuration;

namespace GrainKeeper.Aspire.Tests;

/// <summary>Tests an Orleans cluster of an Aspire application that stores all its data in the application's GrainKeeper servers.</summary>
[Trait("Tier", "Full")]
public sealed class OrleansServiceTests
{
    [Fact]
    public async Task Silo_and_client_start_with_the_settings_that_Aspire_gives_them()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        var builder = DistributedApplication.CreateBuilder(new DistributedApplicationOptions { DisableDashboard = true, ProjectDirectory = "/shop" });
        var keeper = builder.AddGrainKeeper("keeper");
        var orleans = builder.AddOrleans("shop").WithClustering(keeper).WithReminders(keeper).WithGrainStorage("Default", keeper).WithGrainDirectory("Default", keeper);
        var silo = builder.AddExecutable("silo", "silo", ".").WithReference(orleans);
        var client = builder.AddExecutable("client", "client", ".").WithReference(orleans.AsClient());
        Allocate(keeper.Resource, () => server.Port);
        Allocate(silo.Resource, LoopbackPorts.Take);

        using var siloHost = await StartAsync(silo.Resource, host => host.UseOrleans(s => s.Configure<EndpointOptions>(o => o.AdvertisedIPAddress = IPAddress.Loopback)));
        using var clientHost = await StartAsync(client.Resource, host => host.UseOrleansClient(_ => { }));
        var hosts = await clientHost.Services.GetRequiredService<IClusterClient>().GetGrain<IManagementGrain>(0).GetHosts(onlyActive: true);
        Assert.Equal(siloHost.Services.GetRequiredService<ILocalSiloDetails>().SiloAddress, Assert.Single(hosts).Key);
        await clientHost.StopAsync();
        await siloHost.StopAsync();
    }

    /// <summary>Allocates ports for the endpoints, as Aspire does when it starts the application.</summary>
    private static void Allocate(IResource resource, Func<int> port)
    {
        foreach (var endpoint in resource.Annotations.OfType<EndpointAnnotation>())
        {
            var number = port();
            endpoint.AllocatedEndpoint = new AllocatedEndpoint(endpoint, "localhost", number, targetPortExpression: $"{number}");
        }
    }

    private static async Task<IHost> StartAsync(IResourceWithEnvironment resource, Action<HostApplicationBuilder> configure)
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders();
        var settings = await ExecutionConfigurationBuilder.Create(resource).WithEnvironmentVariablesConfig()
            .BuildAsync(new DistributedApplicationExecutionContext(DistributedApplicationOperation.Run), NullLogger.Instance);
        builder.Configuration.AddInMemoryCollection(settings.EnvironmentVariables.Select(v => KeyValuePair.Create(v.Key.Replace("__", ":", StringComparison.Ordinal), (string?)v.Value)));
        configure(builder);
        var host = builder.Build();
        await host.StartAsync();
        return host;
    }
}
