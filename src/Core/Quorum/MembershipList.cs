using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Quorum;

/// <summary>The servers of an ensemble with their addresses, and the reconfiguration that activated them.</summary>
/// <param name="Version">The zxid of the reconfiguration; <see cref="Zxid.Zero"/> for a list from files.</param>
/// <param name="Servers">All servers, ordered by id.</param>
internal sealed record MembershipList(Zxid Version, IReadOnlyList<ServerEntry> Servers)
{
    /// <summary>Creates the quorum configuration of the list.</summary>
    /// <exception cref="ArgumentException">No quorum could ever form, or only some participants have a group.</exception>
    public QuorumConfiguration ToQuorum() => new(Version, Servers.Select(s => new Member(s.Id, s.Role, s.Weight, s.Group)));

    /// <summary>Returns the server with the id, or null.</summary>
    public ServerEntry? Find(ServerId id) => Servers.FirstOrDefault(s => s.Id == id);

    /// <summary>Finds two servers that use the same port on the same machine. Returns a description, or null.</summary>
    /// <remarks>The second server could not start, and the first would answer in its place.</remarks>
    public string? FindSharedPort()
    {
        var taken = new Dictionary<(string Host, int Port), ServerId>();
        foreach (var server in Servers)
        {
            var host = server.HasWildcardHost ? $"wildcard of {server.Id}" : server.Host.ToUpperInvariant();
            List<(string Host, int Port)> claims = [(host, server.SiloPort), (host, server.GatewayPort)];
            if (server.ClientPort is { } client)
            {
                claims.Add((server.ClientAddress is { } address && address != "0.0.0.0" ? address.ToUpperInvariant() : host, client));
            }

            foreach (var claim in claims)
            {
                if (!taken.TryAdd(claim, server.Id))
                {
                    return $"port {claim.Port} of {server.Host} is claimed by server {taken[claim]} and server {server.Id}";
                }
            }
        }

        return null;
    }
}
