using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Migration;

/// <summary>A server in ZooKeeper's server list.</summary>
/// <param name="Id">Its id.</param>
/// <param name="QuorumAddresses">The addresses at which it accepts followers and observers while it leads; 3.6 and later can have several.</param>
/// <param name="IsObserver">Whether it does not vote.</param>
/// <param name="Client">Its client address; null if the list does not contain it.</param>
internal sealed record ZooKeeperMember(int Id, IReadOnlyList<ServerEndpoint> QuorumAddresses, bool IsObserver, ServerEndpoint? Client);

/// <summary>ZooKeeper's server list, which every server has in <c>/zookeeper/config</c>.</summary>
internal static class ZooKeeperMembers
{
    internal const string Path = "/zookeeper/config";

    /// <summary>Reads the list from a server. It is empty for a standalone server.</summary>
    /// <exception cref="IOException">The list cannot be read.</exception>
    internal static async Task<IReadOnlyList<ZooKeeperMember>> ReadAsync(ZooKeeperConnection connection, CancellationToken token)
    {
        var (error, body) = await connection.AskAsync(OpCode.GetData, w => new PathWatchRequest(Encoding.UTF8.GetBytes(Path), watch: false).Write(w), token);
        return error == ErrorCode.Ok ? Parse(Text(body)) : throw new IOException($"{connection.Server}: {Path} cannot be read ({error})");
    }

    /// <summary>Parses the lines <c>server.ID=host:quorumPort:electionPort:role;clientAddress:clientPort</c>. Lines that have another form are skipped.</summary>
    internal static IReadOnlyList<ZooKeeperMember> Parse(string text) => [.. text.Split('\n').Select(ParseLine).OfType<ZooKeeperMember>()];

    private static string Text(ReadOnlyMemory<byte> body)
    {
        var reader = new JuteReader(body.Span);
        return Encoding.UTF8.GetString(reader.ReadBuffer());
    }

    private static ZooKeeperMember? ParseLine(string line)
    {
        if (!line.StartsWith("server.", StringComparison.Ordinal) || line.Split('=', 2) is not [var key, var value]
            || !int.TryParse(key["server.".Length..], NumberStyles.None, CultureInfo.InvariantCulture, out var id))
        {
            return null;
        }

        var parts = value.Trim().Split(';', 2);
        var addresses = parts[0].Split('|').Select(ParseQuorumAddress).OfType<ServerEndpoint>().ToList();
        return addresses.Count == 0 ? null : new ZooKeeperMember(id, addresses, parts[0].EndsWith(":observer", StringComparison.Ordinal), parts.Length == 1 ? null : ParseClient(parts[1], addresses[0].Host));
    }

    /// <summary>Parses <c>host:quorumPort:electionPort[:role]</c>; an IPv6 address is in brackets.</summary>
    private static ServerEndpoint? ParseQuorumAddress(string text)
    {
        var end = text.StartsWith('[') ? text.IndexOf(']', StringComparison.Ordinal) + 1 : text.IndexOf(':', StringComparison.Ordinal);
        return end > 0 && text[end..].Split(':') is [_, var port, ..] && TryParsePort(port, out var number) ? new ServerEndpoint(text[..end].Trim('[', ']'), number) : null;
    }

    /// <summary>Parses <c>port</c> or <c>address:port</c>. If the server listens on all addresses, uses the host of its quorum address.</summary>
    private static ServerEndpoint? ParseClient(string text, string host)
    {
        var colon = text.LastIndexOf(':');
        var address = colon < 0 ? host : text[..colon].Trim('[', ']');
        return TryParsePort(text[(colon + 1)..], out var port) ? new ServerEndpoint(address is "0.0.0.0" or "::" or "0:0:0:0:0:0:0:0" ? host : address, port) : null;
    }

    private static bool TryParsePort(string text, out int port) => int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out port) && port is > 0 and <= 65_535;
}
