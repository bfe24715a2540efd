using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Platform.Network;

namespace GrainKeeper.Client.Connections;

/// <summary>Resolves the addresses of servers.</summary>
internal static class EndpointResolver
{
    /// <summary>The maximum number of hosts in the address cache: more than any ensemble has.</summary>
    private const int MaxCachedHosts = 1_000;

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(2);
    private static readonly ConcurrentDictionary<string, HostLookup> Lookups = new(StringComparer.OrdinalIgnoreCase);

    /// <summary>Returns the addresses of a server, IPv4 addresses first.</summary>
    /// <exception cref="ServerConnectionException">The host has no address.</exception>
    internal static async Task<IPEndPoint[]> FindAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        if (IPAddress.TryParse(endpoint.Host, out var known))
        {
            return [new IPEndPoint(known, endpoint.Port)];
        }

        if (Lookups.Count >= MaxCachedHosts)
        {
            Lookups.Clear();
        }

        try
        {
            var addresses = await Lookups.GetOrAdd(endpoint.Host, static host => new HostLookup(host)).FindAsync(Timeout, cancellationToken).ConfigureAwait(false);
            return Array.ConvertAll(addresses, a => new IPEndPoint(a, endpoint.Port));
        }
        catch (Exception e) when (e is SocketException or TimeoutException)
        {
            throw new ServerConnectionException($"host '{endpoint.Host}' cannot be resolved ({ServerConnectionException.OneLine(e.Message)})", e);
        }
    }
}

/// <summary>
/// Begins each attempt with the next address of a host name, and the first with a random one. One name may have the
/// addresses of all servers, and a server that hangs or lacks a quorum still accepts connections. Thread-safe.
/// </summary>
internal sealed class AddressRotation
{
    private readonly ConcurrentDictionary<ServerEndpoint, IPEndPoint> _last = [];
    private readonly ConcurrentDictionary<ServerEndpoint, AddressFamily> _working = [];

    /// <summary>Returns the addresses in the order in which to try them.</summary>
    internal IPEndPoint[] Order(ServerEndpoint endpoint, IPEndPoint[] addresses)
    {
        if (addresses.Length == 1)
        {
            return addresses;
        }

        // Name servers change the order of their answers. IPv4 addresses come first.
        IPEndPoint[] all = [.. addresses.Distinct()
            .OrderBy(a => a.AddressFamily).ThenBy(a => a.ToString(), StringComparer.Ordinal)];
        var first = Array.IndexOf(all, _last.GetValueOrDefault(endpoint)) is >= 0 and var last
            ? last + 1
            : Random.Shared.Next(all.Count(a => a.AddressFamily == all[0].AddressFamily));
        IPEndPoint[] order = [.. all[first..], .. all[..first]];

        // A local server often listens in only one family, and Windows takes 2 s to refuse a connection in the other.
        // Remote addresses all take their turn, because they may belong to different servers.
        var family = _working.GetValueOrDefault(endpoint, all[0].AddressFamily);
        return all.All(a => IPAddress.IsLoopback(a.Address))
            ? [.. order.OrderBy(a => a.AddressFamily != family)]
            : order;
    }

    internal void Connected(ServerEndpoint endpoint, AddressFamily family) => _working[endpoint] = family;

    internal void Tried(ServerEndpoint endpoint, IPEndPoint address) => _last[endpoint] = address;
}
