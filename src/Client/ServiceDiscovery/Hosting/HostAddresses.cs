using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using GrainKeeper.Client.Caching;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Hosting;

/// <summary>Finds the addresses under which a host registers itself. Its web server must have started.</summary>
internal sealed partial class HostAddresses(IServiceProvider services, GrainKeeperClient client, string service)
{
    private const int FrameHeaderSize = 9;
    private const byte SettingsFrame = 4;

    /// <summary>The first bytes of an HTTP/2 client: the preface, and an empty SETTINGS frame.</summary>
    private static readonly byte[] Http2Opening =
        [.. "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"u8, 0, 0, 0, SettingsFrame, 0, 0, 0, 0, 0];

    private readonly ILogger _logger = services.GetRequiredService<ILogger<HostAddresses>>();

    public async Task<List<InstanceAddress>> FindAsync(ServiceInstanceOptions options, CancellationToken token)
    {
        var urls = options.Addresses?.ToArray() ?? await FindUrlsAsync(token).ConfigureAwait(false);
        if (options.NamedPorts.Values.Except(urls.Select(url => url.Port)).ToArray() is [var missing, ..])
        {
            throw new InvalidOperationException(
                $"none of the addresses of service {service} has the port {missing}: correct NamedPorts");
        }

        var usual = urls.Where(url => !options.NamedPorts.Values.Contains(url.Port)).ToList();
        if (options.Addresses is null && usual.FindAll(url => url.Scheme == Uri.UriSchemeHttp) is [_, _, ..] plain)
        {
            // Without TLS a caller cannot negotiate the protocol, so ordinary requests would fail at a port for gRPC.
            var isHttp2 = await Task.WhenAll(plain.Select(url => NeedsHttp2Async(url, token))).ConfigureAwait(false);
            usual = isHttp2.Contains(false) ? [.. usual.Except(plain.Where((_, i) => isHttp2[i]))] : usual;
        }

        usual = options.Addresses is null ? [.. usual.GroupBy(url => url.Scheme).SelectMany(Choose)] : usual;
        return
        [
            .. usual.Select(url => new InstanceAddress(null, url)),
            .. options.NamedPorts.Concat(ConfiguredPorts())
                .Join(urls, port => port.Value, url => url.Port, (port, url) => new InstanceAddress(port.Key, url)),
        ];
    }

    private static bool IsLoopback(string host) => IPAddress.TryParse(host, out var address)
        ? IPAddress.IsLoopback(address)
        : $".{host}".EndsWith(".localhost", StringComparison.OrdinalIgnoreCase);

    /// <summary>Returns the addresses of one scheme that share its calls, and warns if calls may fail there.</summary>
    private List<Uri> Choose(IEnumerable<Uri> urls)
    {
        var isLocal = urls.All(url => IsLoopback(url.Host));
        var chosen = urls.Where(url => isLocal || !IsLoopback(url.Host)).ToList();
        if (isLocal && !client.Session.Options.Servers.Servers.All(server => IsLoopback(server.Host)))
        {
            LogLoopback(service, chosen);
        }

        if (chosen.Exists(url => url.Port != chosen[0].Port))
        {
            LogSeveralPorts(service, chosen);
        }

        if (urls.ExceptBy(chosen.Select(url => url.Port), url => url.Port).ToList() is [_, ..] omitted)
        {
            LogOmitted(service, omitted, chosen);
        }

        return chosen;
    }

    private IEnumerable<KeyValuePair<string, int>> ConfiguredPorts() =>
        from endpoint in services.GetService<IConfiguration>()?.GetSection("Kestrel:Endpoints").GetChildren() ?? []
        let port = int.TryParse(endpoint["Url"]?.Split(':')[^1].TrimEnd('/'), out var number) ? number : 0
        where port > 0 && GrainKeeperDiscoveryHosting.NameOf(endpoint.Key) is not null
        select KeyValuePair.Create(endpoint.Key, port);

    /// <summary>Asks a port of this host, because Kestrel does not publish the protocols that code has set.</summary>
    private async Task<bool> NeedsHttp2Async(Uri url, CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(client.Session.Options.AttemptTimeout);
        try
        {
            using var connection = new TcpClient();
            await connection.ConnectAsync(url.DnsSafeHost, url.Port, limit.Token).ConfigureAwait(false);
            await connection.GetStream().WriteAsync(Http2Opening, limit.Token).ConfigureAwait(false);
            var header = new byte[FrameHeaderSize];
            await connection.GetStream().ReadExactlyAsync(header, limit.Token).ConfigureAwait(false);
            return header is [_, _, _, SettingsFrame, ..];
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            return false;
        }
    }

    private async Task<Uri[]> FindUrlsAsync(CancellationToken cancellationToken)
    {
        var server = services.GetService<IServer>() ?? throw new InvalidOperationException(
            $"service {service} has no web server: pass its addresses to AddGrainKeeperServiceInstance");
        var urls = new List<Uri>();
        var bindings = (server.Features.Get<IServerAddressesFeature>()?.Addresses ?? []).Select(BindingAddress.Parse);
        foreach (var binding in bindings.Where(b => !b.IsUnixPipe && !b.IsNamedPipe))
        {
            var host = binding.Host is "*" or "+" or "[::]" or "0.0.0.0"
                ? $"{await FindOwnAddressAsync(binding.Host == "0.0.0.0", cancellationToken).ConfigureAwait(false)}"
                : binding.Host;
            urls.Add(new UriBuilder(binding.Scheme, host, binding.Port, binding.PathBase).Uri);
        }

        return [.. urls];
    }

    private async Task<IPAddress> FindOwnAddressAsync(bool needsIPv4, CancellationToken cancellationToken)
    {
        var family = needsIPv4 ? AddressFamily.InterNetwork : AddressFamily.Unspecified;
        foreach (var server in client.Session.Options.Servers.Servers)
        {
            try
            {
                var found = await Dns.GetHostAddressesAsync(server.Host, family, cancellationToken)
                    .ConfigureAwait(false);
                if (Array.Find(found, a => !IPAddress.IsLoopback(a)) is { } target)
                {
                    // Connecting a UDP socket sends nothing. It only selects a route.
                    using var socket = new Socket(target.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
                    await socket.ConnectAsync(target, server.Port, cancellationToken).ConfigureAwait(false);
                    return ((IPEndPoint)socket.LocalEndPoint!).Address;
                }
            }
            catch (SocketException)
            {
                // The next server may have an address and a route.
            }
        }

        // The servers are on this machine, but their other clients may not be.
        return NetworkInterface.GetAllNetworkInterfaces()
            .Where(i => i.OperationalStatus == OperationalStatus.Up)
            .Select(i => i.GetIPProperties())
            .OrderBy(i => i.GatewayAddresses.Count == 0)
            .SelectMany(i => i.UnicastAddresses, (_, unicast) => unicast.Address)
            .FirstOrDefault(a => a.AddressFamily == AddressFamily.InterNetwork && !IPAddress.IsLoopback(a))
            ?? IPAddress.Loopback;
    }

    [LoggerMessage(1, LogLevel.Warning, "Service {Service} registers the loopback addresses {Urls}, which other "
        + "machines cannot reach: listen on another address, or pass the addresses to AddGrainKeeperServiceInstance")]
    private partial void LogLoopback(string service, List<Uri> urls);

    [LoggerMessage(2, LogLevel.Warning, "Calls of service {Service} are spread over {Urls}. If a port has another "
        + "purpose, list it in NamedPorts, or pass the addresses to AddGrainKeeperServiceInstance")]
    private partial void LogSeveralPorts(string service, List<Uri> urls);

    [LoggerMessage(3, LogLevel.Warning, "Service {Service} omits {Omitted}, so all calls go to {Urls}. List a port "
        + "with another purpose in NamedPorts, or pass the addresses to AddGrainKeeperServiceInstance")]
    private partial void LogOmitted(string service, List<Uri> omitted, List<Uri> urls);
}

/// <summary>A line of an instance's node: <c>URL</c> or <c>NAME=URL</c>.</summary>
/// <param name="Name">The name of the port; null for calls that name none.</param>
/// <param name="Url">The address.</param>
internal sealed record InstanceAddress(string? Name, Uri Url)
{
    /// <summary>Returns the valid lines of a node.</summary>
    public static IEnumerable<InstanceAddress> Parse(CachedNode node)
    {
        foreach (var line in node.GetText().Split('\n'))
        {
            var parts = line.Split('=', 2);
            var name = parts.Length == 2 ? GrainKeeperDiscoveryHosting.NameOf(parts[0]) : null;
            if (Uri.TryCreate(name is null ? line : parts[1], UriKind.Absolute, out var url) && url.Host.Length > 0)
            {
                yield return new InstanceAddress(name, url);
            }
        }
    }

    public override string ToString() => Name is null ? Url.AbsoluteUri : $"{Name}={Url.AbsoluteUri}";
}
