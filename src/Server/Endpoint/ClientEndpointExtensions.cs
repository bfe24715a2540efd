using System.Net;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>Adds the ZooKeeper client ports to a server's host.</summary>
internal static class ClientEndpointExtensions
{
    // A client may request several nodes of the maximum size before it reads the first response.
    private const int MinPendingOutput = 16 * 1024 * 1024;

    /// <summary>Registers the services that the ports need. <see cref="ListenForZooKeeperClients"/> opens the ports.</summary>
    public static IServiceCollection AddZooKeeperEndpoint(this IServiceCollection services, ClientEndpointOptions options, ServerConfiguration server) =>
        services.AddDirectEndpoint(options.HandlerOf, options.HostOf).AddClientConnections(options, server);

    /// <summary>Makes the gateway port accept ZooKeeper and native clients in addition to Orleans clients.</summary>
    internal static ISiloBuilder ServeClientsAtGateway(this ISiloBuilder silo, ServerConfiguration server)
    {
        silo.Services.AddClientConnections(LimitsOf(server), server);
        silo.Services.AddSingleton<GatewayClientMiddleware>();
        silo.Services.AddSingleton<OrleansClientMiddleware>();

        // Runs after the host's own middleware, which may decrypt the connection.
        silo.Services.PostConfigure<SiloConnectionOptions>(o => o.ConfigureGatewayInboundConnection(b =>
        {
            var orleans = b.ApplicationServices.GetRequiredService<OrleansClientMiddleware>();
            b.Use(next => context => orleans.RunAsync(context, next));
        }));
        return silo.Configure<SiloConnectionOptions>(o => o.ConfigureGatewayInboundConnection(b =>
        {
            var port = b.ApplicationServices.GetRequiredService<GatewayClientMiddleware>();
            b.Use(next => context => port.RunAsync(context, next));
        }));
    }

    /// <summary>Returns the options without the ports.</summary>
    internal static ClientEndpointOptions LimitsOf(ServerConfiguration server) => new()
    {
        Tls = server.Clients.Tls,
        GatewayRequiresTls = server.Clients.GatewayRequiresTls,
        AcceptsOrleansClients = server.AcceptsOrleansClients,
        HandshakeTimeout = server.Clients.HandshakeTimeout,
        MaxConnectionsPerAddress = server.Clients.MaxConnectionsPerAddress,
        MaxConnections = server.Clients.MaxConnections,
        MaxFrame = server.Replica.MaxFrame,
        MaxPendingOutput = Math.Max(MinPendingOutput, 4 * server.Replica.MaxFrame),
        FourLetterWords = server.Clients.FourLetterWords,
    };

    internal static IServiceCollection AddClientConnections(this IServiceCollection services, ClientEndpointOptions options, ServerConfiguration server)
    {
        var limiter = new ConnectionLimiter(options.MaxConnections, options.MaxConnectionsPerAddress);
        services.AddSingleton(options);
        if (options.Tls is { } tls)
        {
            services.TryAddSingleton<ServerCertificates>();
            services.AddSingleton(s => ActivatorUtilities.CreateInstance<ClientCertificates>(s, TlsFiles.Of(tls)));
        }

        services.AddSingleton<EndpointStatistics>();
        services.AddSingleton(s => new FourLetterWords(
            options, server, s.GetRequiredService<EnsembleDirectory>(), s.GetRequiredService<EndpointStatistics>(), s.GetRequiredService<IReplicaConnections>()));
        services.AddSingleton(s => new ZooKeeperConnectionHandler(
            options,
            server,
            s.GetRequiredService<IReplicaConnections>(),
            s.GetRequiredService<ServerCallHandler>(),
            s.GetRequiredService<FourLetterWords>(),
            s.GetRequiredService<EndpointStatistics>(),
            limiter,
            s.GetRequiredService<ClientMemoryLimiter>(),
            s.GetRequiredService<ILogger<ZooKeeperConnectionHandler>>()));
        return services;
    }

    /// <summary>Opens the ports of the options.</summary>
    /// <exception cref="CryptographicException">A certificate file is invalid.</exception>
    public static KestrelServerOptions ListenForZooKeeperClients(this KestrelServerOptions kestrel, ClientEndpointOptions options)
    {
        kestrel.Limits.MaxConcurrentConnections = null;
        if (options.Port is { } port)
        {
            kestrel.Listen(options.Address, port, listen => listen.UseConnectionHandler<ZooKeeperConnectionHandler>());
        }

        if (options.SecurePort is { } secure)
        {
            _ = options.Tls ?? throw new ArgumentException(
                "a port for clients with TLS needs a certificate; set ssl.keyStore.location", nameof(options));
            var tls = new ClientTlsMiddleware(options, kestrel.ApplicationServices);
            kestrel.Listen(options.SecureAddress, secure, listen => listen.Run(tls.OnConnectedAsync));
        }

        return kestrel;
    }
}

/// <summary>Limits of the ZooKeeper client ports.</summary>
internal sealed record ClientEndpointOptions
{
    /// <summary>The address to listen on (<c>clientPortAddress</c>). Default: all addresses.</summary>
    public IPAddress Address { get; init; } = ListenAddress.All;

    /// <summary>The port (<c>clientPort</c>), 1 to 65,535; 0 for any free port. Null: no port without TLS.</summary>
    public int? Port { get; init; }

    /// <summary>The address to listen on for clients with TLS (<c>secureClientPortAddress</c>). Default: all addresses.</summary>
    public IPAddress SecureAddress { get; init; } = ListenAddress.All;

    /// <summary>The port for clients with TLS (<c>secureClientPort</c>). Null: no port with TLS.</summary>
    public int? SecurePort { get; init; }

    /// <summary>The certificates of the port for clients with TLS. Required for that port.</summary>
    public ClientTlsOptions? Tls { get; init; }

    /// <summary>Whether the gateway port closes connections without TLS (<c>gateway.portUnification=false</c>). Default false.</summary>
    public bool GatewayRequiresTls { get; init; }

    /// <summary>Whether the gateway accepts Orleans' protocol (<c>gateway.orleansClients</c>). Default true.</summary>
    public bool AcceptsOrleansClients { get; init; } = true;

    /// <summary>The maximum number of connections from one address (<c>maxClientCnxns</c>); 0 for no limit. Default 60.</summary>
    public int MaxConnectionsPerAddress { get; init; } = 60;

    /// <summary>The maximum number of connections (<c>maxCnxns</c>); 0 for no limit. Default 0.</summary>
    public int MaxConnections { get; init; }

    /// <summary>
    /// The maximum number of connections that have not yet sent a ConnectRequest or a four-letter word. Further connections are refused.
    /// Default 5,000.
    /// </summary>
    public int MaxHandshakes { get; init; } = 5_000;

    /// <summary>The maximum size of a request frame in bytes (<c>jute.maxbuffer</c>). Default 0xfffff.</summary>
    public int MaxFrame { get; init; } = 0xfffff;

    /// <summary>
    /// The time limit in ms for the TLS handshake of a new connection, and again for its ConnectRequest or four-letter word
    /// (<c>nio.sessionlessCnxnTimeout</c>). Default 10,000.
    /// </summary>
    public int HandshakeTimeout { get; init; } = 10_000;

    /// <summary>
    /// The maximum number of response bytes that are queued for a client that does not read. Beyond it the connection is closed. Default
    /// 16 MiB.
    /// </summary>
    public int MaxPendingOutput { get; init; } = 16 * 1024 * 1024;

    /// <summary>The time in ms that a client has to read its last responses before its closed connection is reset. Default 2,000.</summary>
    public int LingerTimeout { get; init; } = 2_000;

    /// <summary>The enabled four-letter words (<c>4lw.commands.whitelist</c>); <c>*</c> for all. Default <c>srvr</c>.</summary>
    public IReadOnlySet<string> FourLetterWords { get; init; } = new HashSet<string>(StringComparer.Ordinal) { "srvr" };

    /// <summary>The configured hosts of the ports without and with TLS.</summary>
    internal (string? Plain, string? Secure) Hosts { get; init; }

    /// <summary>Whether a four-letter word is enabled.</summary>
    public bool Allows(string word) => FourLetterWords.Contains("*") || FourLetterWords.Contains(word);

    internal string? HostOf(IPEndPoint endpoint) => endpoint.Port == Port ? Hosts.Plain : Hosts.Secure;

    /// <summary>Returns the handler of an endpoint; null unless it is definitely one of the two ports.</summary>
    internal ConnectionDelegate? HandlerOf(IServiceProvider services, EndPoint endpoint) => endpoint switch
    {
        _ when Port == SecurePort => null,
        IPEndPoint ip when ip.Port == Port && ip.Address.Equals(Address) =>
            services.GetRequiredService<ZooKeeperConnectionHandler>().OnConnectedAsync,
        IPEndPoint ip when ip.Port == SecurePort && ip.Address.Equals(SecureAddress) && Tls is not null =>
            new ClientTlsMiddleware(this, services).OnConnectedAsync,
        _ => null,
    };
}

/// <summary>
/// Opens the ports for ZooKeeper clients in an application's own host, after its silo has started. The ports use a separate Kestrel instance, because
/// the host may have none. If the host has one for web pages, adding a port to it in code would make Kestrel ignore its configured addresses.
/// </summary>
internal sealed class ClientEndpointService(ClientEndpointOptions endpoint, ZooKeeperConnectionHandler handler, ILoggerFactory loggers, IServiceProvider host) : IHostedService, IAsyncDisposable
{
    private WebApplication? _application;

    public async Task StartAsync(CancellationToken cancellationToken)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.Services.AddSingleton(loggers);
        builder.Services.AddSingleton<IHostLifetime, NullHostLifetime>();
        builder.WebHost.UseKestrelCore().ConfigureKestrel(k => k.ListenForZooKeeperClients(endpoint));
        builder.Services.AddDirectEndpoint(endpoint.HandlerOf, endpoint.HostOf);
        builder.Services.AddSingleton(handler);
        if (endpoint.Tls is not null)
        {
            builder.Services.AddSingleton(host.GetRequiredService<ClientCertificates>());
        }

        _application = builder.Build();
        await _application.StartAsync(cancellationToken);
    }

    public Task StopAsync(CancellationToken cancellationToken) => _application?.StopAsync(cancellationToken) ?? Task.CompletedTask;

    public ValueTask DisposeAsync() => _application?.DisposeAsync() ?? ValueTask.CompletedTask;
}

/// <summary>The certificate that this server presents to clients, and the authorities that it trusts for their certificates.</summary>
internal sealed partial class ClientCertificates(
    TlsFiles files, ServerCertificates loaded, ILogger<ClientCertificates> logger)
{
    private readonly CertificateReloader<PeerCertificates> _files = loaded.Open(files);
    private readonly WarningRateLimiter _warnings = new();

    /// <summary>The present trust store.</summary>
    public TrustStore Trust => _files.Current.Trust;

    /// <summary>Returns the TLS options for a handshake with a client. A refused certificate is logged, because the client only sees a closed connection.</summary>
    /// <param name="rule">Whether the client needs a certificate.</param>
    /// <param name="client">The client's address.</param>
    /// <param name="watch">Ends the connection if the certificate is revoked or no longer trusted later.</param>
    public SslServerAuthenticationOptions Handshake(
        ClientCertificateRule rule, EndPoint? client, RevocationWatch? watch = null) => new()
    {
        ServerCertificateContext = _files.Current.Own.Chain,
        ClientCertificateRequired = rule != ClientCertificateRule.None,
        CertificateChainPolicy = CertificateValidator.CreateHandshakePolicy(),
        CipherSuitesPolicy = files.Restrictions.CipherSuites,

        // TLS session resumption is allowed only without client certificates: a resumed session lacks the intermediate certificates that the client has sent.
        AllowTlsResume = rule == ClientCertificateRule.None,
        RemoteCertificateValidationCallback = (_, shown, sent, _) =>
        {
            var problem = shown is X509Certificate2 certificate ? Trust.Validate(certificate, sent, watch)
                : rule == ClientCertificateRule.Need ? "it sent no certificate"
                : null;
            if (problem is not null && _warnings.ShouldWarn($"{(client as IPEndPoint)?.Address} {problem}"))
            {
                LogRefused(client, problem, files.Trust);
            }

            return problem is null;
        },
    };

    [LoggerMessage(LogLevel.Warning, "TLS: client {Client} is refused: {Problem}. Clients need a valid certificate that is signed by an authority in {TrustFile}, or is in that file itself.")]
    private partial void LogRefused(EndPoint? client, string problem, string? trustFile);
}
