using System.Net;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Orleans.Tests;

/// <summary>Tests silos that are servers, and store the data of their own grains in them.</summary>
[Trait("Tier", "Full")]
public sealed class OwnServerTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly CertificateAuthority _authority = new("CN=shop");
    private readonly RecordingLoggerProvider _log = new();
    private readonly int[] _ports = LoopbackPorts.Take(6);
    private readonly List<IHost> _hosts = [];

    [Fact]
    public async Task Three_silos_with_ordinary_settings_keep_state_and_reminders_after_restarts_and_a_failure()
    {
        void Configure(ISiloBuilder silo) => UseTls(silo)
            .Configure<SiloOptions>(o => o.SiloName = "shop-0")
            .AddIncomingGrainCallFilter(call => RefuseServerCall(call.InterfaceName) ?? call.Invoke())
            .AddOutgoingGrainCallFilter(call => RefuseServerCall(call.InterfaceName) ?? call.Invoke())
            .AddStartupTask((services, _) => AccountOf(services).AddAsync(1));

        await StartAsync(3, after: Configure);
        await AccountOf(_hosts[0].Services).RemindAsync();
        await StopAsync();
        await StartAsync(3, after: Configure);

        var account = AccountOf(_hosts[0].Services);
        Assert.Equal(6, await account.AddAsync(0));
        var reminders = await account.RemindersAsync();
        await Eventually.Is(async () => await account.RemindersAsync() > reminders, Log);
        Assert.Contains("replaces SiloName 'shop-0' by 'gk-1'", Log(), StringComparison.Ordinal);

        var owner = (await account.WhereAsync())[^1] - '1';
        await Record.ExceptionAsync(() => _hosts[owner].StopAsync(new CancellationToken(canceled: true)));
        account = AccountOf(_hosts[(owner + 1) % 3].Services);
        await Eventually.Is(
            () => _log.Problems.Count(l => l.Contains("grains move", StringComparison.Ordinal)) > 1, Log);
        await Eventually.Is(async () => await Record.ExceptionAsync(account.WhereAsync) is null, Log);
        Assert.Equal(7, await account.AddAsync(1));
        await StopAsync();
    }

    [Fact]
    public async Task Grain_writes_its_state_while_its_only_server_stops()
    {
        for (var stops = 0; stops < 2; stops++)
        {
            await StartAsync(1);
            var grains = _hosts[0].Services.GetRequiredService<IGrainFactory>();
            Assert.Equal(stops, await grains.GetGrain<IStopCounterGrain>(0).CountAsync());
            await StopAsync();
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Host_with_its_own_service_id_starts_only_if_it_sets_that_after_the_server(bool isInSection)
    {
        static void SetId(ISiloBuilder silo) => silo.Configure<ClusterOptions>(o => o.ServiceId = "shop");
        void Before(ISiloBuilder silo)
        {
            if (isInSection)
            {
                silo.Configuration["Orleans:ServiceId"] = "shop";
            }
            else
            {
                SetId(silo);
            }
        }

        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => StartAsync(1, Before));
        Assert.Equal(
            "AddGrainKeeperServer would replace the ServiceId 'shop' by 'grainkeeper', which hides stored states: set "
            + "ClusterOptions after AddGrainKeeperServer; or, if this host has already stored states under "
            + "'grainkeeper', remove your ServiceId",
            error.Message);
        await StopAsync();

        await StartAsync(1, Before, after: SetId);
        Assert.Equal("shop", _hosts[0].Services.GetRequiredService<IOptions<ClusterOptions>>().Value.ServiceId);
        Assert.Equal(1, await AccountOf(_hosts[0].Services).AddAsync(1));
        await StopAsync();
    }

    [Fact]
    public async Task Host_with_its_own_clustering_starts_only_if_it_chooses_a_service_id()
    {
        void Before(ISiloBuilder silo) => silo.UseLocalhostClustering(_ports[0], _ports[1]);

        var error = await Assert.ThrowsAsync<OrleansConfigurationException>(() => StartAsync(1, Before));
        Assert.Matches("replace the ServiceId 'default' by .* remove your clustering$", error.Message);
        await StopAsync();

        await StartAsync(1, Before, silo => silo.Configure<ClusterOptions>(o => o.ServiceId = "grainkeeper"));
        Assert.Equal(1, await AccountOf(_hosts[0].Services).AddAsync(1));
        await StopAsync();
    }

    [Fact]
    public async Task Filters_still_apply_to_the_grains_of_the_application()
    {
        await StartAsync(1, after: silo => silo.AddIncomingGrainCallFilter(
            call => call.Grain is AccountGrain ? throw new UnauthorizedAccessException() : call.Invoke()));

        await Assert.ThrowsAsync<UnauthorizedAccessException>(() => AccountOf(_hosts[0].Services).AddAsync(1));
        await StopAsync();
    }

    [Theory]
    [InlineData("UseTls")]
    [InlineData("TlsTrustFile")]
    [InlineData("UseGrainKeeperClustering")]
    [InlineData("ConfigureEndpoints")]
    public async Task Start_names_a_conflicting_call(string call)
    {
        var error = await Record.ExceptionAsync(() => call switch
        {
            "UseTls" => StartAsync(1, before: silo => UseTls(silo)),
            "TlsTrustFile" => StartAsync(1, before: silo =>
            {
                File.WriteAllText(_directory.Below("own.pem"), _authority.IssuePem("CN=shop"));
                silo.Configuration["GrainKeeperServer:secureClientPort"] = $"{_ports[4]}";
                silo.Configuration["GrainKeeperServer:ssl.keyStore.location"] = _directory.Below("own.pem");
                silo.Configuration["GrainKeeperServer:ssl.clientAuth"] = "none";
            }),
            "UseGrainKeeperClustering" => StartAsync(1, after: silo => silo.UseGrainKeeperClustering()),
            _ => StartAsync(2, after: silo => silo.ConfigureEndpoints(IPAddress.Loopback, _ports[4], _ports[5])),
        });

        Assert.Contains(call, error.Message, StringComparison.Ordinal);
    }

    public void Dispose()
    {
        _hosts.ForEach(host => host.Dispose());
        _directory.Dispose();
        _authority.Dispose();
        _log.Dispose();
    }

    private static IAccountGrain AccountOf(IServiceProvider services) =>
        services.GetRequiredService<IGrainFactory>().GetGrain<IAccountGrain>("own");

    private static Task? RefuseServerCall(string name) =>
        name.StartsWith("GrainKeeper.Contracts", StringComparison.Ordinal)
            ? Task.FromException(new UnauthorizedAccessException("the call has no tenant"))
            : null;

    private string Log() => string.Join('\n', _log.Problems);

    private ISiloBuilder UseTls(ISiloBuilder silo) => silo.UseTls(_authority.Issue("CN=shop"), tls =>
    {
        tls.AllowAnyRemoteCertificate();
        tls.OnAuthenticateAsClient = (_, client) => client.TargetHost = "shop";
    });

    private async Task StartAsync(int servers, Action<ISiloBuilder>? before = null, Action<ISiloBuilder>? after = null)
    {
        foreach (var id in Enumerable.Range(0, servers))
        {
            var builder = Host.CreateEmptyApplicationBuilder(new());
            builder.Logging.AddProvider(_log);
            builder.Configuration["GrainKeeper:ConnectTimeout"] = "60s";
            builder.Services.Configure<HostOptions>(
                o => o.ShutdownTimeout = TimeSpan.FromSeconds(servers > 1 ? 3 : 60));
            builder.UseOrleans(silo => before?.Invoke(silo));
            builder.AddGrainKeeperServer(configure: s =>
            {
                (s["id"], s.DataDirectory) = ($"{id + 1}", _directory.Below($"{id}"));
                s["clustering.evictAfter"] = "2000";
                for (var i = 0; i < servers; i++)
                {
                    s[$"server.{i + 1}"] = $"127.0.0.1:{_ports[2 * i]}:{_ports[(2 * i) + 1]}";
                }
            });
            builder.UseOrleans(silo => silo
                .Configure<ReminderOptions>(o => o.MinimumReminderPeriod = TimeSpan.FromSeconds(1))
                .AddGrainKeeperGrainDirectory()
                .AddGrainKeeperGrainStorageAsDefault(o => o.EnforceSingleActivation = true)
                .UseGrainKeeperReminders());
            builder.UseOrleans(silo => after?.Invoke(silo));
            _hosts.Add(builder.Build());
        }

        var starting = Task.WhenAll(_hosts.Select(host => Task.Run(() => host.StartAsync())));
        await Eventually.Is(() => starting.IsCompleted, Log);
        await starting;
    }

    private async Task StopAsync()
    {
        await Task.WhenAll(_hosts.Select(host => Record.ExceptionAsync(() => host.StopAsync())));
        await Task.WhenAll(_hosts.Select(host => ((IAsyncDisposable)host).DisposeAsync().AsTask()));
        _hosts.Clear();
    }
}

/// <summary>A grain that writes only when it is deactivated.</summary>
public interface IStopCounterGrain : IGrainWithIntegerKey
{
    /// <summary>Returns the number of deactivations.</summary>
    Task<int> CountAsync();
}

/// <summary>See <see cref="IStopCounterGrain"/>.</summary>
public sealed class StopCounterGrain : Grain<Account>, IStopCounterGrain
{
    public Task<int> CountAsync() => Task.FromResult(State.Balance);

    public override Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken)
    {
        State.Balance++;
        return WriteStateAsync();
    }
}
