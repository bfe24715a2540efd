using System.Collections.Concurrent;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Admin.Dashboard;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>The administration port of a <see cref="FakeServer"/>, without a silo.</summary>
internal sealed class AdminServerHarness : IAsyncDisposable, IHostApplicationLifetime, ILoggerProvider, ILogger
{
    private readonly CancellationTokenSource _stopping = new();
    private readonly ServiceProvider _services;
    private readonly AdminServer _server;

    private AdminServerHarness(ServerConfiguration configuration)
    {
        var services = new ServiceCollection();
        services.AddLogging(l => l.AddProvider(this));
        services.AddSingleton(configuration);
        services.AddSingleton<IReplicaConnections>(Server);
        services.AddSingleton<ITreeStatusSource>(Server);
        services.AddSingleton<ITreeTransfer>(Server);
        services.AddSingleton<IPeerLiveness>(Server);
        services.AddSingleton<IHostApplicationLifetime>(this);
        services.AddSingleton(new EnsembleDirectory(configuration.Servers, configuration.Quorum, directory: null));
        services.AddSingleton<IServerQueries>(Queries);
        services.AddSingleton<ITreeViewer>(Viewer);
        services.AddSingleton<ITreeEditor>(Editor);
        services.AddSingleton<IEnsembleInspector, FakeInspector>();
        services.AddSingleton<IProgramTransactionFinder, FakeInspector>();
        services.AddSingleton<EndpointStatistics>();
        services.AddSingleton<ClientMemoryLimiter>(s => new ClientMemoryLimiter(new ServerLimits(), s.GetRequiredService<ILogger<ClientMemoryLimiter>>()));
        services.AddSingleton(s => new FourLetterWords(
            new ClientEndpointOptions(), configuration, s.GetRequiredService<EnsembleDirectory>(), s.GetRequiredService<EndpointStatistics>(), Server));
        services.AddAdministration();
        _services = services.BuildServiceProvider();
        _server = _services.GetRequiredService<AdminServer>();
    }

    public FakeServer Server { get; } = new();

    public FakeServerQueries Queries { get; } = new();

    public FakeTreeViewer Viewer { get; } = new();

    public FakeTreeEditor Editor { get; } = new();

    /// <summary>Checks the load only when a test requests it.</summary>
    public OverloadMonitor Load => _services.GetRequiredService<OverloadMonitor>();

    /// <summary>Checks the data capacity only when a test requests it.</summary>
    public CapacityMonitor Capacity => _services.GetRequiredService<CapacityMonitor>();

    public DashboardAuthentication Authentication => _services.GetRequiredService<DashboardAuthentication>();

    public EnsembleMonitor Ensemble => _services.GetRequiredService<EnsembleMonitor>();

    public HttpClient Client { get; } = new() { Timeout = TimeSpan.FromSeconds(30) };

    public ConcurrentQueue<string> Lines { get; } = [];

    public ConcurrentQueue<string> WebServerErrors { get; } = new();

    public CancellationToken ApplicationStarted => CancellationToken.None;

    public CancellationToken ApplicationStopping => _stopping.Token;

    public CancellationToken ApplicationStopped => CancellationToken.None;

    /// <summary>The port; null while it is closed.</summary>
    public int? Port => _server.Address?.Port;

    public int MetricsPort => _server.MetricsPort;

    /// <summary>The configuration of the first of three servers, with any free port.</summary>
    public static ServerConfiguration Configuration => new()
    {
        Self = new ServerId(1),
        Servers = [.. Enumerable.Range(1, 3).Select(n => new ServerEntry(new ServerId(n), $"host{n}", 1, 2))],
        ClusterId = "admin",
        DataDirectory = "/nowhere",
        LogDirectory = "/nowhere",
        Secret = "0123456789abcdef"u8.ToArray(),
        Replica = new ReplicaOptions { SuperDigest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=" },
        Clients = new ClientSettings { AdminPort = 0 },
        Admin = new AdminSettings { Token = "a token of this test"u8.ToArray() },
    };

    public static async Task<AdminServerHarness> OpenAsync(ServerConfiguration? configuration = null)
    {
        var port = new AdminServerHarness(configuration ?? Configuration);
        await port._server.StartingAsync(CancellationToken.None);
        await port._server.StartedAsync(CancellationToken.None);
        if (port._server.Address is { } address)
        {
            port.Client.BaseAddress = new Uri($"http://127.0.0.1:{address.Port}/");
        }

        return port;
    }

    public async Task<(int Status, string Text)> GetAsync(string path)
    {
        using var response = await Client.GetAsync(new Uri(path, UriKind.Relative));
        return ((int)response.StatusCode, await response.Content.ReadAsStringAsync());
    }

    public void StopApplication() => _stopping.Cancel();

    /// <summary>Messages of the web server itself, for example about delays, are kept apart.</summary>
    public ILogger CreateLogger(string categoryName) => categoryName.StartsWith("GrainKeeper.", StringComparison.Ordinal) ? this : new ErrorLogger(WebServerErrors);

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Warning;

    public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        if (IsEnabled(logLevel))
        {
            Lines.Enqueue(formatter(state, exception));
        }
    }

    public async ValueTask DisposeAsync()
    {
        Client.Dispose();
        await _services.DisposeAsync();
        _stopping.Dispose();
    }

    public void Dispose()
    {
        // Called for the logger provider. The test disposes the harness itself.
    }

    private sealed class ErrorLogger(ConcurrentQueue<string> errors) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Error;

        public void Log<TState>(LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (IsEnabled(logLevel))
            {
                errors.Enqueue($"{formatter(state, exception)} {exception}");
            }
        }
    }
}
