using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Runs a server of an ensemble in your own host, together with your own grains and pages.</summary>
/// <remarks>
/// The program's call filters do not see the calls that silos make to the server's grains. By default, Orleans
/// continues to place new grains on a failed silo. A silo that others have declared dead ends its process.
/// </remarks>
public static class GrainKeeperServerHosting
{
    /// <summary>The name of the configuration section that is read by default.</summary>
    public const string DefaultSection = "GrainKeeperServer";

    /// <summary>
    /// Configures the host's silo as a server. The section has the keys of docs/use/configuration.md. Without any keys the server is
    /// standalone and accepts only connections from this machine; while the host runs in the Development environment, it keeps its data in
    /// the user's own folder. The configuration is read and validated at once, so add configuration sources before this call. Your own
    /// grains, storage and reminders are added with <c>UseOrleans</c>, before or after.
    /// </summary>
    /// <example>
    /// <code>
    /// var builder = WebApplication.CreateBuilder(args);
    /// builder.AddGrainKeeperServer();                           // "GrainKeeperServer": { "dataDir": "/var/lib/shop/keeper" }
    /// builder.Services.AddHealthChecks().AddGrainKeeperServer();
    /// var app = builder.Build();
    /// app.MapGrainKeeper("/keeper");
    /// </code>
    /// </example>
    /// <param name="builder">The host's builder.</param>
    /// <param name="section">The configuration section.</param>
    /// <param name="configure">Changes settings in code. They override the section.</param>
    /// <exception cref="ConfigurationException">The configuration has errors. Each line of the message describes one, with its key and the
    /// remedy.</exception>
    /// <exception cref="ServerStartException">The server's own address cannot be determined.</exception>
    public static IHostApplicationBuilder AddGrainKeeperServer(this IHostApplicationBuilder builder, string section = DefaultSection, Action<GrainKeeperServerSettings>? configure = null)
    {
        var (configuration, onFatalError) = HostSettingsReader.Read(builder, section, configure);
        return builder.AddGrainKeeperServer(configuration, onFatalError);
    }

    /// <summary>Configures the host's silo as a server with a configuration that has already been read.</summary>
    /// <param name="builder">The host's builder.</param>
    /// <param name="configuration">The server's configuration.</param>
    /// <param name="onFatalError">What the host does when the server cannot continue. An <see cref="IServerFailureHandler"/> that was
    /// registered before takes precedence.</param>
    /// <exception cref="ServerStartException">The server's own address cannot be determined.</exception>
    public static IHostApplicationBuilder AddGrainKeeperServer(this IHostApplicationBuilder builder, ServerConfiguration configuration, FatalErrorAction onFatalError = FatalErrorAction.StopHost)
    {
        var services = builder.Services;
        if (services.Any(s => s.ServiceType == typeof(ServerConfiguration)))
        {
            throw new InvalidOperationException("this host already has a GrainKeeper server: a host has one silo, and a silo is one server; run another server in its own process");
        }

        services.AddSingleton(configuration);
        services.TryAddSingleton<IServerFailureHandler>(s => ActivatorUtilities.CreateInstance<HostFailureHandler>(s, onFatalError));
        services.AddHostedService<OrleansHookCheck>();
        services.AddHostedService<ServerStartupService>();
        services.AddHostedService<LeadershipTransferService>();

        // Services stop in reverse order, so grains are deactivated before the trees close.
        services.AddHostedService<GrainDrainService>();
        services.AddAdministration();
        services.AddSingleton<PageAccessFilter>();
        builder.UseOrleans(silo => silo.AddGrainKeeperServer(configuration));
        if ((configuration.Clients.ClientPort ?? configuration.Clients.SecureClientPort) is not null)
        {
            services.AddClientConnections(ServerHost.EndpointOf(configuration), configuration);
            services.AddHostedService<ClientEndpointService>();
        }

        return builder;
    }
}

/// <summary>
/// Performs the startup steps of a server's own process in another host: locks the data directory, reports a port that is in use, and
/// starts to load the root tree.
/// </summary>
internal sealed partial class ServerStartupService(ServerConfiguration configuration, IRootTreePreloader loading, ILogger<ServerStartupService> logger) : IHostedLifecycleService, IDisposable
{
    private IDisposable? _held;

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        _held = ServerLock.Take(configuration);
        StartupDiagnostics.CheckPorts(configuration);
        loading.BeginLoading();
        foreach (var warning in configuration.Warnings)
        {
            LogConfiguration(warning);
        }

        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken)
    {
        var own = configuration.SelfEntry;
        LogRunning(own.Id, configuration.Servers.Count, configuration.ClusterId, own.Host, own.SiloPort, own.GatewayPort, configuration.Clients.ClientPort, configuration.LogDirectory);
        return Task.CompletedTask;
    }

    public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    // The data directory is unlocked when the host's services are disposed, not when the host stops.
    public void Dispose() => _held?.Dispose();

    [LoggerMessage(LogLevel.Warning, "Configuration: {Problem}.")]
    private partial void LogConfiguration(ConfigurationProblem problem);

    [LoggerMessage(LogLevel.Information, "Server {Self} of {Count} in ensemble {Cluster} runs in this host at {Host}: silo port {Silo}, gateway port {Gateway}, ZooKeeper port {Client}, data in {Data}.")]
    private partial void LogRunning(ServerId self, int count, string cluster, string host, int silo, int gateway, int? client, string data);
}
