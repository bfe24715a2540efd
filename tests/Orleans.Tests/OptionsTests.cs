using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Orleans.Connections;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.GrainDirectory;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests how providers are configured, and which connections they use.</summary>
public sealed class OptionsTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Providers_share_a_client_unless_they_have_other_settings()
    {
        using var host = Build(silo => silo
            .AddGrainKeeperGrainStorageAsDefault()
            .UseGrainKeeperClustering("localhost:1")
            .UseGrainKeeperReminders((GrainKeeperReminderOptions o) => o.Client.Servers = "localhost:1")
            .AddGrainKeeperGrainDirectory("other", (GrainKeeperGrainDirectoryOptions o) =>
                (o.Client.Servers, o.Client.MaxFrame) = ("localhost:1", 2_000_000))
            .AddGrainKeeperGrainStorage("keyed", (GrainKeeperGrainStorageOptions o) => o.ServiceKey = "key"));
        var clients = host.Services.GetRequiredService<SharedClients>();
        var shared = ClientOf<GrainKeeperClusteringOptions>(string.Empty);
        Assert.Same(shared, ClientOf<GrainKeeperGrainStorageOptions>("Default"));
        Assert.Same(shared, ClientOf<GrainKeeperReminderOptions>(string.Empty));
        Assert.NotSame(shared, ClientOf<GrainKeeperGrainDirectoryOptions>("other"));
        Assert.Same(host.Services.GetRequiredKeyedService<IGrainKeeperClient>("key"), ClientOf<GrainKeeperGrainStorageOptions>("keyed"));
        await ((IAsyncDisposable)host).DisposeAsync();
        Assert.Equal(ClientState.Closed, shared.State);

        IGrainKeeperClient ClientOf<TOptions>(string name)
            where TOptions : GrainKeeperProviderOptions => clients.OfCluster(host.Services.OptionsOf<TOptions>(name)).Client;
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Orleans_configuration_section_selects_GrainKeeper_providers_and_options()
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Configuration.AddInMemoryCollection(new Dictionary<string, string?>
        {
            ["ConnectionStrings:keeper"] = "localhost:1/app",
            ["Orleans:Clustering:ProviderType"] = "GrainKeeper",
            ["Orleans:Clustering:ConnectionName"] = "keeper",
            ["Orleans:Clustering:Client:Credentials:0"] = "digest:user:password",
            ["Orleans:Reminders:ProviderType"] = "GrainKeeper",
            ["Orleans:GrainStorage:Default:ProviderType"] = "GrainKeeper",
            ["Orleans:GrainStorage:Default:DeleteStateOnClear"] = "true",
            ["Orleans:GrainStorage:Default:EnforceSingleActivation"] = "true",
            ["Orleans:GrainDirectory:Default:ProviderType"] = "GrainKeeper",
            ["Orleans:GrainDirectory:Default:Root"] = "/elsewhere",
        });
        builder.UseOrleans(_ => { });
        using var host = builder.Build();
        var clustering = host.Services.OptionsOf<GrainKeeperClusteringOptions>(string.Empty);
        Assert.Equal(("localhost:1/app", "digest:user:password"), (clustering.Client.Servers, Assert.Single(clustering.Client.Credentials)));
        var storage = host.Services.OptionsOf<GrainKeeperGrainStorageOptions>("Default");
        Assert.Equal((true, true), (storage.DeleteStateOnClear, storage.EnforceSingleActivation));
        Assert.Equal("/elsewhere", host.Services.OptionsOf<GrainKeeperGrainDirectoryOptions>("default").Root);
        Assert.StartsWith("GrainKeeper", host.Services.GetRequiredService<IMembershipTable>().GetType().Name, StringComparison.Ordinal);
        Assert.StartsWith("GrainKeeper", host.Services.GetRequiredService<IReminderTable>().GetType().Name, StringComparison.Ordinal);
        Assert.StartsWith("GrainKeeper", host.Services.GetRequiredService<IGrainStorage>().GetType().Name, StringComparison.Ordinal);
        var directory = host.Services.GetRequiredKeyedService<IGrainDirectory>("default");
        Assert.StartsWith("GrainKeeper", directory.GetType().Name, StringComparison.Ordinal);
        await ((IAsyncDisposable)host).DisposeAsync();
    }

    [Fact]
    public async Task Unreadable_provider_settings_are_refused_with_their_keys()
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Configuration.AddInMemoryCollection(new Dictionary<string, string?>
        {
            ["Orleans:Clustering:ProviderType"] = "GrainKeeper",
            ["Orleans:Clustering:Client:Servers:0"] = "localhost:1",
            ["Orleans:Clustering:Client:Servers:1"] = "localhost:2",
            ["Orleans:Clustering:Client:Credentials"] = "digest:user:password",
            ["Orleans:Clustering:Client:QueueTimeout"] = "5s",
            ["Orleans:GrainStorage:Default:ProviderType"] = "GrainKeeper",
            ["Orleans:GrainStorage:Default:DeleteStateOnClear"] = "sometimes",
            ["Orleans:GrainStorage:Default:Client:QueueTimeout"] = "5",
            ["Orleans:GrainStorage:Default:Acl"] = "world:anyone:r",
        });
        builder.UseOrleans(_ => { });
        using var host = builder.Build();
        var clustering = host.Services.OptionsOf<GrainKeeperClusteringOptions>(string.Empty).Client;
        Assert.Equal(("localhost:1,localhost:2", "digest:user:password", TimeSpan.FromSeconds(5)), (clustering.Servers, Assert.Single(clustering.Credentials), clustering.QueueTimeout));
        var error = Assert.Throws<OptionsValidationException>(() => host.Services.OptionsOf<GrainKeeperGrainStorageOptions>("Default"));
        Assert.Equal(
            [
                "Orleans:GrainStorage:Default:Client:QueueTimeout is '5', which has no unit: write 5s, 5ms or 5m",
                "Orleans:GrainStorage:Default:Acl cannot be given in configuration: set it in the program, by the options' property Acl",
                "Orleans:GrainStorage:Default:DeleteStateOnClear is 'sometimes': write true or false",
            ],
            error.Failures);
        await ((IAsyncDisposable)host).DisposeAsync();
    }

    [Theory]
    [InlineData("localhost:x", "/orleans", "'x' in 'localhost:x' is not a port")]
    [InlineData("localhost:1", "orleans", "must begin with a slash")]
    [InlineData("", "/orleans", "No GrainKeeper servers are configured")]
    [Trait("Tier", "Full")]
    public async Task Invalid_provider_options_prevent_silo_start(string servers, string root, string expectedMessage)
    {
        using var host = Build(silo => silo.UseGrainKeeperClustering((GrainKeeperClusteringOptions o) => (o.Client.Servers, o.Root) = (servers, root)));
        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => host.StartAsync());
        Assert.Contains(expectedMessage, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(null, "call AddGrainKeeperGrainDirectory()")]
    [InlineData("localhost:2", "in the same session, but all directories have other Client options or another ServiceKey: use the same ones for both")]
    [Trait("Tier", "Full")]
    public async Task Silo_with_enforced_single_activation_starts_only_with_directory_in_same_session(string? directory, string expectedMessage)
    {
        using var host = Build(silo =>
        {
            silo.UseGrainKeeperClustering("localhost:1").AddGrainKeeperGrainStorage(
                "strict",
                (GrainKeeperGrainStorageOptions o) =>
                    (o.Client.Servers, o.EnforceSingleActivation) = ("localhost:1", true));
            if (directory is not null)
            {
                silo.AddGrainKeeperGrainDirectory((GrainKeeperGrainDirectoryOptions o) => o.Client.Servers = directory);
            }
        });
        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => host.StartAsync());
        Assert.StartsWith("EnforceSingleActivation of the grain storage 'strict' needs a grain directory in GrainKeeper", error.Message, StringComparison.Ordinal);
        Assert.EndsWith(expectedMessage, error.Message, StringComparison.Ordinal);
    }

    private static IHost Build(Action<ISiloBuilder> configure)
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders();
        builder.Services.AddKeyedGrainKeeperClient("key", s => s.Servers = "localhost:3");
        builder.UseOrleans(silo => configure(silo.Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = ("c", "s"))));
        return builder.Build();
    }
}
