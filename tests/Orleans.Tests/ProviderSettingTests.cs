using System.Net;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Orleans.Connections;
using GrainKeeper.Orleans.Tests.Enlistment;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests that each setting of a provider takes effect, or prevents the start.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class ProviderSettingTests(GrainKeeperFixture fixture)
{
    private const string Clustering = "Orleans:Clustering:";
    private const string States = "Orleans:GrainStorage:Default:";
    private const string Archive = "Orleans:GrainStorage:archive:";
    private const string Password = "digest:shop:opensesame";

    [Fact]
    public async Task Configuration_of_the_manual_keeps_members_grains_states_and_reminders_in_its_servers()
    {
        // The page's configuration names no ClusterId.
        await using var server = await TestSilo.StartNewAsync(change: c => c with { ClusterId = "grainkeeper" });
        var json = Repository.Read("docs/use/orleans.md").Split("```json")[1].Split("```")[0].Replace(
            "host1:3888,host2:3888,host3:3888", $"localhost:{server.GatewayPort}", StringComparison.Ordinal);
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddJsonStream(new MemoryStream(Encoding.UTF8.GetBytes($"{{{json}}}")));
        using var host = Build(
            builder, silo => silo.Configure<ReminderOptions>(o => o.MinimumReminderPeriod = TimeSpan.FromSeconds(1)));
        await host.StartAsync();

        var account = AccountOf(host);
        await account.AddAsync(7);
        await account.RemindAsync();

        var options = server.ClientOptions with { ClusterId = "grainkeeper" };
        await using var client = await GrainKeeperClient.ConnectAsync(options);
        var nodes = await client.GetSubtreeAsync("/orleans").ToListAsync();
        string[] expected =
        [
            "^/orleans/clusters/default/silos/.", "^/orleans/clusters/default/directory-default/.*ann",
            "^/orleans/services/default/storage-Default/.*ann", "^/orleans/services/default/reminders/.*ann",
        ];
        Assert.All(expected, pattern => Assert.Matches("(?m)" + pattern, string.Join('\n', nodes)));
        Assert.True(await account.FencingTokenAsync() > 0);
        await host.StopAsync();
    }

    [Fact]
    public async Task Default_directory_may_be_named_in_both_configuration_and_code()
    {
        var servers = await PurseCluster.CreateChrootAsync(fixture);
        using var host = Build(
            $"GrainKeeper:Servers={servers} GrainKeeper:ClusterId={TestSilo.Cluster} "
                + "Orleans:GrainDirectory:DEFAULT:ProviderType=GrainKeeper",
            silo => silo.AddGrainKeeperGrainDirectory());

        await host.StartAsync();

        Assert.True(await AccountOf(host).FencingTokenAsync() > 0);
        await host.StopAsync();
    }

    [Fact]
    public async Task Provider_with_other_servers_is_admitted_once_the_others_name_theirs_and_the_states_stay()
    {
        var servers = await PurseCluster.CreateChrootAsync(fixture);
        var archive = await PurseCluster.CreateChrootAsync(fixture);
        var first = $"{Connect("GrainKeeper:", servers)} Orleans:GrainDirectory:Default:ProviderType=GrainKeeper";
        var second = $"{first} {Archive}ProviderType=GrainKeeper {Connect(Archive + "Client:", archive)}";
        string[] others = [Clustering, States, "Orleans:GrainDirectory:Default:"];
        Assert.Equal(7, await AddAsync(first, 7));

        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => AddAsync(second, 0));

        Assert.EndsWith(
            $"names no servers, and could use those of GrainKeeperGrainStorageOptions 'archive' ({archive}) or of the "
                + $"section GrainKeeper ({servers}), which have different chroots: set its Client.Servers and "
                + "credentials, or its ServiceKey, to those that have its present data",
            error.Message,
            StringComparison.Ordinal);
        var named = string.Join(' ', others.Select(provider => Connect(provider + "Client:", servers)));
        Assert.Equal(7, await AddAsync($"{second} {named}", 0));

        static string Connect(string section, string servers) =>
            $"{section}Servers={servers} {section}ClusterId={TestSilo.Cluster}";

        static async Task<int> AddAsync(string settings, int amount)
        {
            using var host = Build(settings);
            await host.StartAsync();
            var sum = await AccountOf(host).AddAsync(amount);
            await host.StopAsync();
            return sum;
        }
    }

    [Theory]
    [InlineData("Servers=localhost:2", "have no server in common")]
    [InlineData("Servers=localhost:1/other", "have different chroots")]
    [InlineData("Tree=other", "have different trees")]
    [InlineData("ClusterId=other", "have different values of ClusterId")]
    [InlineData("Credentials=" + Password, "have different credentials")]
    [InlineData("DefaultAcl=auth::cdrwa", "have different values of DefaultAcl")]
    [InlineData("Servers=localhost:2,localhost:1", null)]
    [InlineData("SessionTimeout=20s", null)]
    public async Task Provider_without_servers_needs_sources_that_agree(string difference, string? refusal)
    {
        (string Name, string Section)[] sources =
        [
            ("GrainKeeperGrainStorageOptions 'archive'", Archive + "Client:"), ("the host's client", "Own:"),
            ("the section GrainKeeper", "GrainKeeper:"),
        ];
        foreach (var (name, section) in sources)
        {
            var builder = BuilderWith($"{Clustering}ConnectionString=localhost:1 {section}Servers=localhost:1 "
                + $"{section}{difference} {Archive}ProviderType=GrainKeeper");
            _ = section == "Own:" ? builder.AddGrainKeeperClient("Own") : null;
            using var host = Build(builder, _ => { });

            var error = Record.Exception(() => StatesOf(host));

            Assert.Matches(
                refusal is null ? "^$" : $"'Default' names no servers.*ClusteringOptions.* of {name} .*{refusal}: ",
                error?.Message ?? string.Empty);
            Assert.DoesNotContain("opensesame", $"{error}", StringComparison.Ordinal);
            await ((IAsyncDisposable)host).DisposeAsync();
        }
    }

    [Fact]
    public async Task Root_in_the_clients_section_is_admitted_if_the_program_applies_it_to_one_provider()
    {
        var servers = await PurseCluster.CreateChrootAsync(fixture);
        using var host = Build(
            $"GrainKeeper:Servers={servers} GrainKeeper:ClusterId={TestSilo.Cluster} GrainKeeper:Root=/shop",
            silo => silo.AddGrainKeeperGrainDirectory().AddGrainKeeperGrainStorage("archive", o => o.Root = "/shop"));

        await host.StartAsync();

        Assert.Equal(7, await AccountOf(host).AddAsync(7));
        await host.StopAsync();
    }

    [Fact]
    public async Task Host_client_that_overrides_its_section_is_the_only_source()
    {
        var builder = BuilderWith("GrainKeeper:Servers=localhost:1");
        builder.AddGrainKeeperClient(configure: settings => settings.Servers = "localhost:2");
        using var host = Build(builder, _ => { });

        Assert.Same(host.Services.GetRequiredService<IGrainKeeperClient>(), StatesOf(host));
        await ((IAsyncDisposable)host).DisposeAsync();
    }

    [Theory]
    [InlineData($"{Clustering}Credentials:0={Password}", $"Credentials has no effect here: move it into {Clustering}C")]
    [InlineData($"{States}Servers=localhost:2", $"{States}Servers has no effect here: move it into {States}Client")]
    [InlineData($"{States}Client:Servers=localhost:1 {States}Client:RenewSession=false", "always renews its session")]
    [InlineData("GrainKeeper:Acl=auth::cdrwa", "GrainKeeper:Acl has no effect on ")]
    [InlineData("GrainKeeper:Root=/shop", "GrainKeeper:Root has no effect on ")]
    [InlineData($"{States}tlsTrustFile=ca.pem", $"{States}TlsTrustFile has no effect here")]
    [InlineData($"{Clustering}Client:Root=/other", "Client:Root has no effect here: move it into Orleans:Clustering")]
    [InlineData($"{States}Client:DeleteStateOnClear=true", "Client:DeleteStateOnClear has no effect here")]
    [InlineData($"{Clustering}EnforceSingleActivation=true", "move it beside the ProviderType of a grain storage")]
    [InlineData($"{States}ConnectionName=none", "ConnectionStrings:none is not set: remove the setting to keep")]
    [InlineData($"{Clustering}Client:Servers=localhost:2", "different servers in Client:Servers and ConnectionString")]
    [InlineData($"{Clustering}ServiceKey=a ConnectionStrings:a=localhost:2", "in ConnectionString and ServiceKey")]
    [InlineData($"{States}Client:Credentials={Password}", "'Default' have no effect, because Client.Servers is empty")]
    [InlineData($"{States}Client:MaxFrame=3000000", "'Default' have no effect, because Client.Servers is empty")]
    [InlineData($"{States}ServiceKey=key {States}Client:Tree=other", "no effect, because it has a ServiceKey")]
    [InlineData($"{States}ServiceKey=key {States}ConnectionString=localhost:1", "because it has a ServiceKey")]
    [InlineData($"GrainKeeper:Credentials={Password}", "the section GrainKeeper (credentials or an ACL without")]
    [InlineData("GrainKeeper:DefaultAcl=auth::cdrwa", "the section GrainKeeper (credentials or an ACL without")]
    public async Task Setting_without_effect_prevents_the_start(string settings, string refusal)
    {
        using var host = Build(
            $"{Clustering}ConnectionString=localhost:1 {settings}",
            silo => silo.Services.AddKeyedGrainKeeperClient("key", s => s.Servers = "localhost:1"));

        var error = await Assert.ThrowsAnyAsync<Exception>(() => host.StartAsync());

        Assert.Contains(refusal, error.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("opensesame", $"{error}", StringComparison.Ordinal);
        await ((IAsyncDisposable)host).DisposeAsync();
    }

    [Theory]
    [InlineData("ConnectionString=SERVERS")]
    [InlineData("ConnectionName=keeper")]
    [InlineData("ServiceKey=keeper")]
    public async Task Credentials_beside_the_servers_protect_the_states(string source)
    {
        var servers = await PurseCluster.CreateChrootAsync(fixture);
        using var host = Build(
            $"{Clustering}{source.Replace("SERVERS", servers, StringComparison.Ordinal)} "
            + $"ConnectionStrings:keeper={servers} {Clustering}Client:ClusterId={TestSilo.Cluster} "
            + $"{Clustering}Client:Credentials={Password} {Clustering}Credentials= {States}Comment=ours "
            + "Orleans:GrainDirectory:Default:ProviderType=GrainKeeper");
        await host.StartAsync();

        Assert.Equal(7, await AccountOf(host).AddAsync(7));

        await Assert.ThrowsAsync<NoAuthException>(
            () => fixture.Client.GetChildrenAsync($"{ConnectString.Parse(servers).Chroot}/orleans/services/default"));
        await host.StopAsync();
    }

    private static IAccountGrain AccountOf(IHost host) =>
        host.Services.GetRequiredService<IGrainFactory>().GetGrain<IAccountGrain>("ann");

    private static IGrainKeeperClient StatesOf(IHost host) => host.Services.GetRequiredService<SharedClients>()
        .OfService(host.Services.OptionsOf<GrainKeeperGrainStorageOptions>("Default")).Client;

    /// <summary>Returns a builder with clustering, grain storage, and further pairs <c>key=value</c>.</summary>
    private static HostApplicationBuilder BuilderWith(string settings)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddCommandLine(
            [$"{Clustering}ProviderType=GrainKeeper", $"{States}ProviderType=GrainKeeper", .. settings.Split(' ')]);
        return builder;
    }

    private static IHost Build(string settings, Action<ISiloBuilder>? configure = null) =>
        Build(BuilderWith(settings), silo => configure?.Invoke(silo));

    private static IHost Build(HostApplicationBuilder builder, Action<ISiloBuilder> configure) => builder
        .UseOrleans(silo => configure(silo.ConfigureEndpoints(IPAddress.Loopback, LoopbackPorts.Take(), 0))).Build();
}
