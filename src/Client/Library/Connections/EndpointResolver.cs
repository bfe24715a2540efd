using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Contracts.Network;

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
