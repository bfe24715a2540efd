using System.Net;
using System.Net.Sockets;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Transport;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Builds the host of one server.</summary>
internal static class ServerHost
{
    private const int DirectoryCache = 10_000;

    /// <summary>Builds the host. It opens no ports and starts no services.</summary>
    /// <param name="configuration">The server's configuration.</param>
    /// <param name="options">Deviations from the defaults, or null.</param>
    /// <exception cref="ServerStartException">The server's own address cannot be determined.</exception>
    public static IHost Build(ServerConfiguration configuration, ServerHostOptions? options = null)
    {
        options ??= new ServerHostOptions();
        return options.WithGrains && (configuration.Clients.ClientPort ?? configuration.Clients.SecureClientPort) is not null
            ? BuildWithEndpoint(configuration, options)
            : BuildPlain(configuration, options);
    }

    private static IHost BuildPlain(ServerConfiguration configuration, ServerHostOptions options)
    {
        var builder = Host.CreateEmptyApplicationBuilder(new HostApplicationBuilderSettings { DisableDefaults = true });
        Configure(builder, configuration, options);
        return builder.Build();
    }

    // Only a server with a ZooKeeper port needs Kestrel.
    private static WebApplication BuildWithEndpoint(ServerConfiguration configuration, ServerHostOptions options)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        Configure(builder, configuration, options);
        var endpoint = EndpointOf(configuration);
        builder.WebHost.UseKestrelCore().ConfigureKestrel(k => k.ListenForZooKeeperClients(endpoint));
        builder.Services.AddZooKeeperEndpoint(endpoint, configuration);
        return builder.Build();
    }

    private static void Configure(IHostApplicationBuilder builder, ServerConfiguration configuration, ServerHostOptions options)
    {
        builder.Logging.SetMinimumLevel(options.LogLevel);

        // Kestrel creates a logging scope for each connection, which the server's log format does not show.
        var showsScopes = configuration.Logging.TryGetValue(LoggingSettingsReader.Scopes, out var scopes) && bool.TryParse(scopes, out var shows) && shows;
        builder.Services.Configure<LoggerFilterOptions>(o => o.CaptureScopes = showsScopes);

        if (options.LogLevel >= LogLevel.Information)
        {
            // Orleans logs every call and connection to a server that is down. The hello protocol logs the same failure once.
            builder.Logging.AddFilter("Orleans", LogLevel.Error);
            builder.Logging.AddFilter("Orleans.Runtime.GrainDirectory.ClientDirectory", LogLevel.None);
            builder.Logging.AddFilter("Orleans.Runtime.GrainCallCancellationManager", LogLevel.None);

            // It logs a stack trace when 'gk status' calls a server that is down. The caller gets the failure.
            builder.Logging.AddFilter("Orleans.Messaging", LogLevel.Critical);
            builder.Logging.AddFilter("Microsoft", LogLevel.Warning);

            // Orleans' retries log each attempt with its stack trace. The caller receives the failure anyway.
            builder.Logging.AddFilter("Polly", LogLevel.None);
        }

        if (options.LogToConsole)
        {
            builder.Logging.AddConfiguration(LoggingOf(configuration));
            builder.Logging.AddServerConsole();
        }

        options.ConfigureLogging?.Invoke(builder.Logging);
        builder.Services.Configure<HostOptions>(o =>
        {
            o.ShutdownTimeout = TimeSpan.FromMilliseconds(configuration.ShutdownTimeout);
            o.BackgroundServiceExceptionBehavior = BackgroundServiceExceptionBehavior.StopHost;
        });
        builder.Services.AddSingleton(configuration);
        if (options.WithGrains)
        {
            builder.Services.AddSingleton(options.FatalErrors ?? new ExitingFailureHandler());
            builder.Services.AddHostedService<LeadershipTransferService>();
            if (options.WithAdministration)
            {
                builder.Services.AddAdministration();
            }
        }

        builder.UseOrleans(silo =>
        {
            // By default Orleans reserves 18 MB for the locations of a million grains. The servers' own grains are located without a
            // directory.
            silo.Configure<GrainDirectoryOptions>(o => o.CacheSize = DirectoryCache);
            if (options.WithGrains)
            {
                silo.AddGrainKeeperServer(configuration, options.PreloadRootTree);
            }
            else
            {
                GrainKeeperServer.AddGrainKeeperMember(silo, configuration);
            }

            ProcessStatistics.Register(silo.Services);
            options.ConfigureSilo?.Invoke(silo);
        });
        options.ConfigureServices?.Invoke(builder.Services);
    }

    private static IConfigurationSection LoggingOf(ServerConfiguration configuration) =>
        new ConfigurationBuilder().AddInMemoryCollection(configuration.Logging.Select(s => KeyValuePair.Create(s.Key, (string?)s.Value))).Build().GetSection(LoggingSettingsReader.Section);

    internal static ClientEndpointOptions EndpointOf(ServerConfiguration configuration) => ClientEndpointExtensions.LimitsOf(configuration) with
    {
        Port = configuration.Clients.ClientPort,
        Address = AddressOf("clientPortAddress", configuration.Clients.ClientAddress),
        SecurePort = configuration.Clients.SecureClientPort,
        SecureAddress = AddressOf("secureClientPortAddress", configuration.Clients.SecureClientAddress),
        Hosts = (configuration.Clients.ClientAddress, configuration.Clients.SecureClientAddress),
    };

    /// <exception cref="ServerStartException">The address is not valid.</exception>
    internal static IPAddress AddressOf(string key, string? host)
    {
        if (host is null or "*")
        {
            return ListenAddress.All;
        }

        try
        {
            var all = IPAddress.TryParse(host, out var address) ? [address] : Dns.GetHostAddresses(host);
            return ListenAddress.Of(all.FirstOrDefault(ListenAddress.IsLocal, all[0]));
        }
        catch (Exception e) when (e is SocketException or IndexOutOfRangeException)
        {
            throw new ServerStartException(ExitCodes.CannotStart, $"{key} = '{host}' does not resolve to an address; give an IP address of this machine or remove the line", e);
        }
    }
}

/// <summary>Runs first in every graceful stop: the leaders transfer their leadership while the silo and its connections still work.</summary>
internal sealed partial class LeadershipTransferService(IServerShutdown shutdown, ILogger<LeadershipTransferService> logger) : IHostedLifecycleService
{
    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StoppingAsync(CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
        {
            return;
        }

        LogStopping();
        try
        {
            await shutdown.HandOverAsync(cancellationToken);
        }
        catch (OperationCanceledException)
        {
            // The time is up. The followers will detect the closed connections instead.
        }
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    [LoggerMessage(LogLevel.Information, "Stopping: transferring leadership first.")]
    private partial void LogStopping();
}

/// <summary>
/// The lifetime of a web server inside another host, which controls start and stop. Without it the framework would register signal handlers
/// a second time.
/// </summary>
internal sealed class NullHostLifetime : IHostLifetime
{
    public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
}

/// <summary>Options for building a server's host. The defaults are not those of an installed server.</summary>
internal sealed record ServerHostOptions
{
    /// <summary>Configures the silo further, after the server's own configuration.</summary>
    public Action<ISiloBuilder>? ConfigureSilo { get; init; }

    /// <summary>Whether to register the server's grains. Without them the silo is a member without functions. Default true.</summary>
    public bool WithGrains { get; init; } = true;

    /// <summary>Whether to open the HTTP port for administration. Default false.</summary>
    public bool WithAdministration { get; init; }

    /// <summary>
    /// Whether to load the root tree while the host is still being built. Requires that the process holds the lock of the data directory.
    /// </summary>
    internal bool PreloadRootTree { get; init; }

    /// <summary>Stops the server when it can no longer trust its state. With null, the process is terminated.</summary>
    public IServerFailureHandler? FatalErrors { get; init; }

    /// <summary>Whether to log to the console. Default false.</summary>
    public bool LogToConsole { get; init; }

    /// <summary>The minimum log level. Default Information.</summary>
    public LogLevel LogLevel { get; init; } = LogLevel.Information;

    /// <summary>Configures logging further.</summary>
    public Action<ILoggingBuilder>? ConfigureLogging { get; init; }

    /// <summary>Adds further services.</summary>
    public Action<IServiceCollection>? ConfigureServices { get; init; }
}
