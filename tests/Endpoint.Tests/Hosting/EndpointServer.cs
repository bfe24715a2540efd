using System.Collections.Frozen;
using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Testing.Members;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Endpoint.Tests.Hosting;

/// <summary>An ensemble with one server in this process, with real client ports on the loopback interface.</summary>
internal sealed class EndpointServer : IAsyncDisposable
{
    private const int StartTimeout = 60_000;
    private readonly InProcessServer _host;
    private readonly TestFolder _folder;

    private EndpointServer(InProcessServer host, TestFolder folder, int port, int? securePort, int gatewayPort)
    {
        GatewayPort = gatewayPort;
        _host = host;
        _folder = folder;
        Port = port;
        SecurePort = securePort ?? 0;
    }

    public int Port { get; }

    public int SecurePort { get; }

    public int GatewayPort { get; }

    public IServiceProvider Services => _host.Services;

    /// <summary>The server's warnings and errors.</summary>
    public RecordingLoggerProvider Log =>
        Services.GetServices<ILoggerProvider>().OfType<RecordingLoggerProvider>().Single();

    public static async Task<EndpointServer> StartAsync(
        Func<ClientSettings, ClientSettings>? clients = null,
        Func<ReplicaOptions, ReplicaOptions>? replica = null,
        Func<ServerConfiguration, ServerConfiguration>? change = null)
    {
        var folder = new TestFolder();
        var directory = Path.Combine(folder.Path, "1");
        var settings = new ClientSettings
        {
            ClientPort = LoopbackPorts.Take(),
            ClientAddress = "127.0.0.1",
            SecureClientAddress = "127.0.0.1",
            MaxConnectionsPerAddress = 0,
            FourLetterWords = FrozenSet.Create("*"),
            AdminPort = null,
        };
        settings = clients?.Invoke(settings) ?? settings;
        var options = new ReplicaOptions { TickTime = 1_000, Secret = Encoding.ASCII.GetBytes("the secret of this server") };
        var configuration = new ServerConfiguration
        {
            Self = new ServerId(1),
            Servers = [new ServerEntry(new ServerId(1), "127.0.0.1", LoopbackPorts.Take(), LoopbackPorts.Take(), ClientPort: settings.ClientPort)],
            ClusterId = "endpoint",
            DataDirectory = directory,
            LogDirectory = directory,
            Secret = options.Secret,
            Replica = replica?.Invoke(options) ?? options,
            Clients = settings,
        };
        configuration = change?.Invoke(configuration) ?? configuration;
        var host = new InProcessServer(configuration, new ServerHostOptions
        {
            LogLevel = LogLevel.Warning,
            WithAdministration = settings.AdminPort is not null,
            ConfigureLogging = logging => logging.AddProvider(new RecordingLoggerProvider()),
        });
        var server = new EndpointServer(
            host, folder, settings.ClientPort!.Value, settings.SecureClientPort, configuration.SelfEntry.GatewayPort);
        try
        {
            await host.StartAsync();
            await server.ServesAsync();
            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _host.StopAsync();
        _folder.Dispose();
    }

    private async Task ServesAsync()
    {
        var deadline = Environment.TickCount64 + StartTimeout;
        while (true)
        {
            await using var client = await WireClient.DialAsync(Port);
            if (await client.TryConnectAsync(timeout: 20_000))
            {
                // Waits until the connection has been released, because tests count connections.
                await client.CloseSessionAsync();
                await client.ClosedAsync();
                return;
            }

            Assert.True(Environment.TickCount64 < deadline, $"the server did not serve within {StartTimeout} ms");
            await Task.Delay(50);
        }
    }
}
