using System.IO.Pipelines;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace GrainKeeper.Silo.Admin;

/// <summary>
/// Serves the administration port. The port opens in the first step of the server's start and closes in the last step of its stop, so that it can
/// report on both. It has its own Kestrel instance, for two reasons: the instance for ZooKeeper clients has a transport and a poller that are
/// optimized for their frames, and that instance fails to start if one of its ports cannot be opened. If the administration port fails, the server
/// runs without it.
/// </summary>
internal sealed partial class AdminServer(ServerConfiguration configuration, AdminAuthorization gate, IServiceProvider services, ILoggerFactory loggers, ILogger<AdminServer> logger)
    : IHostedLifecycleService, IAsyncDisposable
{
    /// <summary>The time in which a client must send its first byte, and then its headers.</summary>
    internal static readonly TimeSpan HeaderTimeout = TimeSpan.FromSeconds(10);

    private const int MaxBody = 1024 * 1024;
    private AdminPortFallback[] _fallbacks = [];
    private Task<WebApplication?> _opening = Task.FromResult<WebApplication?>(null);

    /// <summary>The address of the open port; null while it is closed.</summary>
    public IPEndPoint? Address { get; private set; }

    /// <summary>The port that serves only metrics; 0 if it is not open.</summary>
    public int MetricsPort { get; private set; }

    public Task StartingAsync(CancellationToken cancellationToken)
    {
        var settings = configuration.Admin;
        AdminEndpoint?[] adminEndpoints =
        [
            configuration.Clients.AdminPort is { } port ? new AdminEndpoint("administration over HTTP", "admin.serverPort", port, "admin.serverAddress", configuration.Clients.AdminAddress) : null,
            settings.MetricsPort is { } metrics && metrics != configuration.Clients.AdminPort ? new AdminEndpoint("metrics", "metricsProvider.httpPort", metrics, "metricsProvider.httpHost", settings.MetricsHost) { IsForMetrics = true } : null,
        ];
        var sockets = adminEndpoints.OfType<AdminEndpoint>()
            .SelectMany(BindAll, (endpoint, socket) => (Endpoint: endpoint, Socket: socket))
            .ToArray();
        if (sockets.Length > 0)
        {
            _opening = Task.Run(() => OpenAsync(sockets), CancellationToken.None);
            var ports = sockets.Select(s => ((IPEndPoint)s.Socket.LocalEndPoint!).Port).Distinct();
            _fallbacks =
                [.. ports.Select(p => AdminPortFallback.Offer(p, ReleasePortAsync)).OfType<AdminPortFallback>()];
        }

        return Task.CompletedTask;
    }

    public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StartedAsync(CancellationToken cancellationToken) => _opening;

    public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppedAsync(CancellationToken cancellationToken) => DisposeAsync().AsTask();

    public async ValueTask DisposeAsync()
    {
        foreach (var fallback in Interlocked.Exchange(ref _fallbacks, []))
        {
            await fallback.DisposeAsync();
        }

        await CloseAsync();
    }

    private async Task ReleasePortAsync()
    {
        LogReleased(Address?.Port ?? 0);
        await CloseAsync();
    }

    private async Task CloseAsync()
    {
        var opened = await Interlocked.Exchange(ref _opening, Task.FromResult<WebApplication?>(null));
        Address = null;
        if (opened is not null)
        {
            // Requests that are still in progress would only delay the stop.
            await opened.StopAsync(new CancellationToken(canceled: true));
            await opened.DisposeAsync();
        }
    }

    private IEnumerable<Socket> BindAll(AdminEndpoint endpoint) =>
        Bind(endpoint) is { LocalEndPoint: IPEndPoint first } socket
            ? ListenAddress.Beside(endpoint.Host, first.Address)
                .Select(address => Bind(endpoint with { Host = address.ToString(), Port = first.Port }))
                .OfType<Socket>()
                .Append(socket)
            : [];

    private Socket? Bind(AdminEndpoint adminEndpoint)
    {
        try
        {
            return adminEndpoint.Bind();
        }
        catch (Exception e) when (e is SocketException or ServerStartException)
        {
            LogNoPort(adminEndpoint.Use, adminEndpoint.Port, adminEndpoint.PortKey, e.Message);
            return null;
        }
    }

    private async Task<WebApplication?> OpenAsync((AdminEndpoint Endpoint, Socket Socket)[] sockets)
    {
        var ends = sockets.ToDictionary(s => (IPEndPoint)s.Socket.LocalEndPoint!, s => s);
        try
        {
            var application = Build(ends);
            await application.StartAsync();
            foreach (var (end, (adminEndpoint, _)) in ends)
            {
                MetricsPort = adminEndpoint.IsForMetrics ? end.Port : MetricsPort;
                Address = adminEndpoint.IsForMetrics ? Address : end;
                LogOpen(adminEndpoint.Use, ListenAddress.MapToIPv4(end)!);
            }

            return application;
        }
        catch (Exception e)
        {
            foreach (var (adminEndpoint, socket) in sockets)
            {
                socket.Dispose();
                LogNoPort(adminEndpoint.Use, adminEndpoint.Port, adminEndpoint.PortKey, e.Message);
            }

            return null;
        }
    }

    private WebApplication Build(Dictionary<IPEndPoint, (AdminEndpoint Endpoint, Socket Socket)> ends)
    {
        var builder = WebApplication.CreateEmptyBuilder(new WebApplicationOptions());
        builder.Services.AddSingleton(loggers);
        builder.Services.AddSingleton<IHostLifetime, NullHostLifetime>();
        builder.Services.AddRoutingCore();
        builder.Services.Configure<SocketTransportOptions>(o => o.CreateBoundListenSocket = end => ends[(IPEndPoint)end].Socket);
        builder.WebHost.UseKestrelCore();
        builder.Services.AddSingleton<SocketTransportFactory>();
        builder.Services.Replace(
            ServiceDescriptor.Singleton<IConnectionListenerFactory, ReserveKeepingListenerFactory>());
        if (configuration.Admin.Tls is not null)
        {
            builder.WebHost.UseKestrelHttpsConfiguration();
        }

        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            kestrel.Limits.MaxRequestBodySize = MaxBody;
            kestrel.Limits.KeepAliveTimeout = TimeSpan.FromMilliseconds(configuration.Admin.IdleTimeout);
            kestrel.Limits.RequestHeadersTimeout = HeaderTimeout;
            foreach (var (end, (adminEndpoint, _)) in ends)
            {
                kestrel.Listen(end, listen =>
                {
                    listen.Protocols = HttpProtocols.Http1;
                    if (configuration.Admin.Tls is { } tls && !adminEndpoint.IsForMetrics)
                    {
                        AdminTls.Use(listen, tls, configuration.Clients.Tls, services);
                    }
                });
            }
        });
        var application = builder.Build();
        application.Use(next => context => AnswerAsync(context, next));
        application.UseRouting();
        foreach (var part in services.GetServices<IAdminRoutes>())
        {
            part.Map(application);
        }

        return application;
    }

    private async Task AnswerAsync(HttpContext context, RequestDelegate next)
    {
        context.Response.Headers.XContentTypeOptions = "nosniff";
        context.Response.Headers["Cross-Origin-Resource-Policy"] = "same-origin";
        if (context.Connection.LocalPort == MetricsPort)
        {
            if (context.Request.Path != MetricsRoutes.Path)
            {
                await AdminResponse.TextAsync(context, StatusCodes.Status404NotFound, $"This port serves only {MetricsRoutes.Path}.");
                return;
            }
        }
        else if (!gate.IsAllowedHost(context.Request.Host) && !gate.IsListedHost(context.Request.Host.Host))
        {
            await AdminResponse.TextAsync(
                context,
                StatusCodes.Status421MisdirectedRequest,
                "Use localhost or an IP address as the host name: the port accepts only requests from this machine "
                + "until admin.serverAddress is set. Add the name of a proxy to admin.hostNames.");
            return;
        }

        // Load balancers probe ZooKeeper's commands by OPTIONS too. That method must never change anything.
        if (HttpMethods.IsOptions(context.Request.Method)
            && context.Request.Path.StartsWithSegments(configuration.Admin.CommandPath, out var name)
            && CommandTable.Find(name.Value?.Trim('/') ?? string.Empty) is not { Changes: true })
        {
            context.Request.Method = HttpMethods.Get;
        }

        try
        {
            await next(context);
        }
        catch (Exception e) when (e is not Microsoft.AspNetCore.Http.BadHttpRequestException && !context.RequestAborted.IsCancellationRequested)
        {
            LogFailed(e, context.Request.Path);
            if (!context.Response.HasStarted)
            {
                context.Response.Clear();
                await AdminResponse.TextAsync(context, StatusCodes.Status500InternalServerError, "The request failed; see the server's log.");
            }
        }
    }

    [LoggerMessage(LogLevel.Information, "A port for {Use} is open at {Address}.")]
    private partial void LogOpen(string use, EndPoint address);

    [LoggerMessage(LogLevel.Warning, "The port for {Use} was not opened: port {Port} ({Key}): {Reason}. Set {Key} to a free port, or disable it.")]
    private partial void LogNoPort(string use, int port, string key, string reason);

    [LoggerMessage(LogLevel.Warning, "The port for administration over HTTP, {Port}, was closed, because another server of this machine needs it or the metrics port. Set admin.serverPort to a free port, or admin.enableServer=false.")]
    private partial void LogReleased(int port);

    [LoggerMessage(LogLevel.Error, "A request for {Path} on the administration port failed.")]
    private partial void LogFailed(Exception error, PathString path);
}

/// <summary>Writes responses of the administration port.</summary>
internal static class AdminResponse
{
    /// <summary>The methods of paths that a load balancer may probe. HAProxy uses OPTIONS by default.</summary>
    public static readonly string[] ProbeMethods = [HttpMethods.Get, HttpMethods.Head, HttpMethods.Options];

    /// <summary>Sends plain text, followed by a line break.</summary>
    public static Task TextAsync(HttpContext context, int status, string text)
    {
        context.Response.StatusCode = status;
        context.Response.ContentType = "text/plain; charset=utf-8";
        return SendAsync(context, Encoding.UTF8.GetBytes(text + "\n"));
    }

    /// <summary>Sends the complete content. The caller has set the content type.</summary>
    public static Task SendAsync(HttpContext context, ReadOnlyMemory<byte> content)
    {
        context.Response.ContentLength = content.Length;
        return HttpMethods.IsHead(context.Request.Method) ? Task.CompletedTask : context.Response.Body.WriteAsync(content, context.RequestAborted).AsTask();
    }
}

/// <summary>A port that <see cref="AdminServer"/> opens.</summary>
/// <param name="Use">The purpose, as it appears in the log.</param>
/// <param name="PortKey">The configuration key of the port.</param>
/// <param name="Port">The port; 0 for any free port.</param>
/// <param name="AddressKey">The configuration key of the address.</param>
/// <param name="Host">The host name or address to listen on; null for this machine only.</param>
internal sealed record AdminEndpoint(string Use, string PortKey, int Port, string AddressKey, string? Host)
{
    /// <summary>Whether the port serves only metrics.</summary>
    public bool IsForMetrics { get; init; }

    /// <summary>Binds the port, but does not accept connections yet.</summary>
    /// <exception cref="SocketException">The port is in use, or the process has no permission to open it.</exception>
    /// <exception cref="ServerStartException">The address does not resolve.</exception>
    public Socket Bind()
    {
        var address = Host is null ? IPAddress.Loopback : ServerHost.AddressOf(AddressKey, Host);
        var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            if (address.Equals(IPAddress.IPv6Any))
            {
                socket.DualMode = true;
            }

            socket.Bind(new IPEndPoint(address, Port));
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}

/// <summary>
/// Adds TLS to a port. Unless TLS is enforced, the port also accepts plain HTTP: the first byte of a connection shows whether it is a TLS
/// handshake.
/// </summary>
internal static class AdminTls
{
    private const byte Handshake = 0x16;

    public static void Use(
        ListenOptions listen, AdminTlsOptions tls, ClientTlsOptions? ofClients, IServiceProvider host)
    {
        ConnectionDelegate? plain = null;
        if (!tls.IsForced)
        {
            listen.Use(next => connection => ChooseAsync(connection, next, plain!));
        }

        var rule = tls.TrustFile is null ? ClientCertificateRule.None : ClientCertificateRule.Need;
        var logger = listen.ApplicationServices.GetRequiredService<ILogger<ClientCertificates>>();
        var loaded = host.GetRequiredService<ServerCertificates>();
        var clients = tls.TrustFile is not null && ofClients is { ClientCertificate: not ClientCertificateRule.None }
            ? new ClientCertificates(TlsFiles.Of(ofClients), loaded, logger)
            : null;
        var certificates = new ClientCertificates(TlsFiles.Of(tls), loaded, logger);
        listen.UseHttps(new TlsHandshakeCallbackOptions { OnConnection = c => new(OptionsFor(c.Connection)) });
        listen.Use(next => plain = next);

        SslServerAuthenticationOptions OptionsFor(ConnectionContext connection)
        {
            var options = certificates.Handshake(rule, connection.RemoteEndPoint, Watch(certificates));
            var admits = options.RemoteCertificateValidationCallback!;
            options.RemoteCertificateValidationCallback = (sender, shown, sent, errors) =>
            {
                var isAdmitted = admits(sender, shown, sent, errors);
                if (isAdmitted && shown is X509Certificate2 own && clients is not null
                    && clients.Trust.Validate(own, sent, Watch(clients)) is null)
                {
                    connection.Features.Set(new ClientSubjectFeature(DistinguishedName.Of(own.SubjectName)));
                }

                return isAdmitted;
            };
            return options;

            RevocationWatch Watch(ClientCertificates files)
            {
                var watch = new RevocationWatch(() => files.Trust, connection, logger);
                connection.ConnectionClosed.Register(watch.Dispose);
                return watch;
            }
        }
    }

    private static async Task ChooseAsync(ConnectionContext connection, ConnectionDelegate secure, ConnectionDelegate plain)
    {
        var input = connection.Transport.Input;
        ReadResult read;
        try
        {
            using var limit = new CancellationTokenSource(AdminServer.HeaderTimeout);
            read = await input.ReadAsync(limit.Token);
        }
        catch (Exception e) when (e is OperationCanceledException or IOException)
        {
            // The client is silent or gone. Kestrel would log an error for each such connection.
            return;
        }

        var isSecure = !read.Buffer.IsEmpty && read.Buffer.FirstSpan[0] == Handshake;
        var isEmpty = read.Buffer.IsEmpty;
        input.AdvanceTo(read.Buffer.Start);
        if (!isEmpty)
        {
            await (isSecure ? secure : plain)(connection);
        }
    }
}

/// <summary>
/// The subject of a certificate that the client ports would accept too. The authorities of the admin port, or of a
/// host's own site, may not issue the identities in ACLs.
/// </summary>
internal sealed record ClientSubjectFeature(string Subject);

/// <summary>
/// Adds a group of paths to the administration port. Implementations are services of the host, registered in <see cref="AdminExtensions"/>.
/// </summary>
/// <remarks>
/// To add a page, add its files to <c>Pages</c>. They are embedded in the program and served at their own paths, and <c>index.html</c> at
/// the path of its folder. They cannot load external resources, and scripts and styles must be in separate files. The data of a page is
/// served by an implementation of this interface, at a path under <c>/api/</c>. Wrap handlers for data with restricted access in
/// <c>DashboardAuthentication.Authenticate</c>, which passes the caller's identities, handlers that change something in
/// <c>DashboardAuthentication.RequireAdministrator</c>, and those that other programs call as well in <c>AdminAuthorization.Protect</c>.
/// </remarks>
internal interface IAdminRoutes
{
    /// <summary>
    /// Adds the paths. Use plain <see cref="RequestDelegate"/> handlers: others are compiled at run time, which delays the start.
    /// </summary>
    void Map(IEndpointRouteBuilder routes);
}
