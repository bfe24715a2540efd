using System.Net;
using GrainKeeper.Client.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Starts silos with each set of providers, and each way to name the servers.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class ProviderCombinationTests(GrainKeeperFixture fixture)
{
    private static readonly string[] Providers =
        ["Clustering", "GrainStorage:Default", "Reminders", "GrainDirectory:Default"];

    [Theory]
    [InlineData("each provider")]
    [InlineData("last provider")]
    [InlineData("host's client")]
    [InlineData("keyed client")]
    [InlineData("section")]
    public async Task Silo_starts_wherever_the_servers_are_named(string source)
    {
        var sets = TestDepth.IsLong ? Enumerable.Range(1, 15) : [0b1111];
        foreach (var (set, inCode) in sets.SelectMany(set => new[] { (set, true), (set, false) }))
        {
            var chosen = Providers.Where((_, i) => (set & (1 << i)) != 0).ToArray();
            using var host = await Task.Run(() => Build(chosen, source, inCode)).WaitAsync(TimeSpan.FromMinutes(1));

            await Task.Run(() => host.StartAsync()).WaitAsync(TimeSpan.FromMinutes(1));

            Assert.Equal(SiloStatus.Active, host.Services.GetRequiredService<ISiloStatusOracle>().CurrentStatus);
            await host.StopAsync();
        }
    }

    private IHost Build(string[] chosen, string source, bool inCode)
    {
        var builder = Host.CreateEmptyApplicationBuilder(new());
        var (servers, key) = ($"localhost:{fixture.Server.GatewayPort}", source == "keyed client" ? "keeper" : null);
        bool Names(string name) => source == "each provider" || (source == "last provider" && name == chosen[^1]);
        void Set(string section) =>
            (builder.Configuration[$"{section}:Servers"], builder.Configuration[$"{section}:ClusterId"]) =
                (servers, TestSilo.Cluster);

        Set(source == "section" ? "GrainKeeper" : "Unused");
        _ = key is not null ? builder.Services.AddKeyedGrainKeeperClient(key, fixture.Configure)
            : source == "host's client" ? builder.Services.AddGrainKeeperClient(fixture.Configure)
            : null;
        foreach (var provider in inCode ? [] : chosen)
        {
            builder.Configuration[$"Orleans:{provider}:ProviderType"] = "GrainKeeper";
            builder.Configuration[$"Orleans:{provider}:ServiceKey"] = key;
            Set(Names(provider) ? $"Orleans:{provider}:Client" : "Unused");
        }

        builder.UseOrleans(silo =>
        {
            _ = chosen[0] == "Clustering"
                ? silo.ConfigureEndpoints(IPAddress.Loopback, LoopbackPorts.Take(), 0)
                : silo.UseLocalhostClustering(LoopbackPorts.Take(), 0);
            silo.Configure<ClusterOptions>(o => o.ClusterId = o.ServiceId = $"{Guid.NewGuid():N}");
            foreach (var provider in inCode ? chosen : [])
            {
                Action<GrainKeeperProviderOptions> configure =
                    Names(provider) ? fixture.Configure : options => options.ServiceKey = key;
                _ = provider switch
                {
                    "Clustering" => silo.UseGrainKeeperClustering(configure),
                    "Reminders" => silo.UseGrainKeeperReminders(configure),
                    "GrainStorage:Default" => silo.AddGrainKeeperGrainStorageAsDefault(configure),
                    _ => silo.AddGrainKeeperGrainDirectory(configure),
                };
            }
        });
        return builder.Build();
    }
}
