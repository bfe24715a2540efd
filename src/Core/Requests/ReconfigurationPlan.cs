using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Requests;

/// <summary>Derives the server list that a reconfiguration requests from the present one, in the same way as ZooKeeper.</summary>
/// <remarks>
/// The list needs two participants, has at most 32,000 bytes, and names no id or port of a host twice. A server with
/// the address 0.0.0.0 keeps its host, or else gets the address at which the leader reaches it. An existing server
/// keeps its host, silo port and gateway port, because a silo has one address for its lifetime. Groups and weights
/// remain unless newMembers has some, and a new server has weight 1. Rules that ZooKeeper lacks apply only to clients
/// that may write /zookeeper/config.
/// </remarks>
internal static class ReconfigurationPlan
{
    private const int MinParticipants = 2;

    /// <summary>Creates the new list.</summary>
    /// <param name="request">The request.</param>
    /// <param name="current">The present list.</param>
    /// <param name="version">The zxid that the reconfiguration will have.</param>
    /// <param name="ensemble">Provides the addresses of the servers.</param>
    /// <returns>The list, or null when the request is malformed. <see cref="IsAllowed"/> checks the rest.</returns>
    public static MembershipList? Make(in ReconfigRequest request, MembershipList current, Zxid version, IReconfigurationContext ensemble)
    {
        try
        {
            var servers = request.NewMembers.IsEmpty
                ? Change(current, Text(request.Joining), Text(request.Leaving))
                : MembershipListFormat.Parse(Text(request.NewMembers).Replace(',', '\n'), current.Servers).Servers;
            var next = new MembershipList(version, [.. servers.Select(s => Find(s, current, ensemble))]);
            return next.Servers.Count(s => s.Role == MemberRole.Participant) >= MinParticipants ? next : null;
        }
        catch (FormatException)
        {
            return null;
        }
    }

    private static bool HasPortOrIsWitness(ServerEntry server) =>
        server.ClientPort is not null || server.Role == MemberRole.Witness;

    private static string Text(ReadOnlySpan<byte> bytes) => Encoding.UTF8.GetString(bytes);

    private static IReadOnlyList<ServerEntry> Change(MembershipList current, string joining, string leaving)
    {
        var (leave, join) = (Parts(leaving), Parts(joining));
        if (leave.Length + join.Length == 0)
        {
            throw new FormatException("the request contains no change");
        }

        var servers = new SortedDictionary<ServerId, ServerEntry>(current.Servers.ToDictionary(s => s.Id));
        foreach (var text in leave)
        {
            servers.Remove(ServerId.TryParse(text, out var id) ? id : throw new FormatException($"'{text}' is not a server id"));
        }

        // Curator adopts the published client ports, so an ensemble behind a load balancer must be able to omit them.
        var needsPort = current.Servers.All(HasPortOrIsWitness);
        var joined = new HashSet<ServerId>();
        foreach (var text in join)
        {
            var equals = text.IndexOf('=', StringComparison.Ordinal);
            var server = MembershipListFormat.ParseServer(equals < 0 ? text : text[..equals].TrimEnd(), equals < 0 ? string.Empty : text[(equals + 1)..]);
            if ((needsPort && !HasPortOrIsWitness(server)) || !joined.Add(server.Id))
            {
                throw new FormatException($"server.{server.Id} has no client port, or joins twice");
            }

            servers[server.Id] = current.Find(server.Id) is { } known ? server with { Weight = known.Weight, Group = known.Group } : server;
        }

        return [.. servers.Values];
    }

    /// <summary>
    /// Replaces a server's wildcard address, which ZooKeeper allows, by a real one: the address in the present list, or else the address at which the
    /// server is connected. The list needs a real address, because other servers and clients must find the server in it even when that server is
    /// offline. The wildcard remains if neither is known.
    /// </summary>
    private static ServerEntry Find(ServerEntry server, MembershipList current, IReconfigurationContext ensemble) => !server.HasWildcardHost
        ? server
        : server with
        {
            Host = current.Find(server.Id) is { HasWildcardHost: false } known
                ? known.Host
                : ensemble.AddressOf(server.Id) ?? server.Host,
        };

    private static string[] Parts(string text) => text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);

    /// <summary>
    /// Whether a server may have its requested role. A witness cannot become a regular server, or the reverse, because they store different files: a
    /// witness has no tree. Such a server must be removed, and added again with an empty directory.
    /// </summary>
    private static bool IsRoleAllowed(ServerEntry server, MembershipList current, IReconfigurationContext ensemble) =>
        (current.Find(server.Id) is not { } known || (known.Role == MemberRole.Witness) == (server.Role == MemberRole.Witness)) && ensemble.CanTake(server.Id, server.Role);

    /// <summary>
    /// Whether a list that ZooKeeper would accept is possible here. A server that stays must keep its address, because
    /// a silo cannot change its address while it runs. Each server needs a known address and ports of its own, because
    /// all servers must find each other at the addresses in the list. The list must also not be too long.
    /// </summary>
    public static bool IsAllowed(MembershipList next, MembershipList current, IReconfigurationContext ensemble)
    {
        var moved = next.Servers.Any(s => current.Find(s.Id) is { } known
            && ((known.SiloPort, known.GatewayPort) != (s.SiloPort, s.GatewayPort) || (known.Host != s.Host && !known.HasWildcardHost)));
        return !moved
            && next.FindSharedPort() is null
            && next.Servers.All(s => !s.HasWildcardHost && IsRoleAllowed(s, current, ensemble))
            && Encoding.UTF8.GetByteCount(MembershipListFormat.Format(next.Servers, next.Version)) <= MembershipListFormat.MaxBytes;
    }
}

/// <summary>What the leader knows about its ensemble, for requests that change the servers, or create or delete a tree. <see cref="RequestPreparer"/> calls it within a step of the replica; no member has side effects.</summary>
internal interface IReconfigurationContext
{
    /// <summary>Whether a change of the server list waits for its commit.</summary>
    bool IsReconfigurationPending { get; }

    /// <summary>The present list with its version; null if none is published, as for a single server or a tree that is not the root tree.</summary>
    MembershipList? Current { get; }

    /// <summary>Whether the synchronized servers, including this one, form a quorum of a configuration.</summary>
    bool IsQuorumSynced(QuorumConfiguration next);

    /// <summary>
    /// Whether a server can have a role. Only a server that was started as a witness can be the witness, and only if all connected servers run a
    /// version that supports witnesses.
    /// </summary>
    bool CanTake(ServerId server, MemberRole role);

    /// <summary>Checks that the other trees and the standby can follow a change.</summary>
    ErrorCode CheckDependents(QuorumConfiguration next) => ErrorCode.Ok;

    /// <summary>The address of a server; null when this server is not connected to it.</summary>
    string? AddressOf(ServerId server);

    /// <summary>Whether a tree has unfinished atomic commit transactions.</summary>
    bool IsInUse(ReadOnlySpan<byte> tree);

    /// <summary>Whether the leader's server can run another tree.</summary>
    bool CanAddTree { get; }
}
