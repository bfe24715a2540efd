using System.Buffers;
using System.Globalization;
using System.Text;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Client;

/// <summary>
/// <c>host:port,host:port/chroot</c>: the servers to try, and the node that the client sees as <c>/</c>. An IPv6 address is written in brackets. The chroot may also follow each server. Blanks, line breaks, extra
/// commas and slashes, duplicate servers, and <c>tcp://</c> or <c>zk://</c> before a server are ignored.
/// </summary>
/// <param name="Servers">The servers in the given order; at least one, without duplicates.</param>
/// <param name="Chroot">The chroot, or an empty string for the whole tree.</param>
public sealed record ConnectString(IReadOnlyList<ServerEndpoint> Servers, string Chroot)
{
    /// <summary>The port of a server without an explicit port: the gateway port of a server with default settings.</summary>
    public const int DefaultPort = 3888;

    /// <summary>The maximum number of servers.</summary>
    public const int MaxServers = 255;

    private static readonly SearchValues<char> SchemeCharacters = SearchValues.Create("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+-");

    /// <summary>Parses a connect string.</summary>
    /// <param name="text">The text.</param>
    /// <exception cref="FormatException">The text is not a connect string; the message names the wrong part and the expected form.</exception>
    public static ConnectString Parse(string text)
    {
        var servers = new List<ServerEndpoint>();
        var known = new HashSet<(string Host, int Port)>();
        string? chroot = null;
        var parts = text.Trim().Split(',');
        for (var i = 0; i < parts.Length; i++)
        {
            var part = WithoutScheme(parts[i].Trim());
            var slash = part.IndexOf('/', StringComparison.Ordinal);
            if (slash >= 0 && !parts.Skip(i + 1).Any(p => p.Contains(':', StringComparison.Ordinal) || p.Contains('/', StringComparison.Ordinal)))
            {
                // This part starts the last chroot of the text: later commas belong to its name, except at the end.
                (part, i) = (string.Join(',', [part, .. parts.Skip(i + 1)]).TrimEnd(',', ' ', '\r', '\n', '\t'), parts.Length);
            }

            if (slash != 0 && part.Length > 0)
            {
                AddOnce(servers, known, ParseServer((slash < 0 ? part : part[..slash]).Trim()));
            }

            if (slash >= 0 || (chroot is { Length: > 0 } && part.Length > 0))
            {
                var node = slash < 0 ? string.Empty : ParseChroot(part[slash..]);
                chroot = chroot is null || chroot == node
                    ? node
                    : throw new FormatException($"the servers are followed by '{chroot}' and '{node}', but a client sees one node as its root: write it once, at the end");
            }
        }

        return servers.Count switch
        {
            0 => throw new FormatException($"'{text}' names no host: write host:port, for example localhost:{DefaultPort}"),
            > MaxServers => throw new FormatException($"{servers.Count} servers are listed, at most {MaxServers} are allowed"),
            _ => new ConnectString(servers, chroot ?? string.Empty),
        };
    }

    /// <summary>Returns a text from which <see cref="Parse"/> creates an equal connect string.</summary>
    public override string ToString() => string.Join(',', Servers) + Chroot;

    private static void AddOnce(List<ServerEndpoint> servers, HashSet<(string, int)> known, ServerEndpoint server)
    {
        if (known.Add((server.Host.ToUpperInvariant(), server.Port)))
        {
            servers.Add(server);
        }
    }

    private static string ParseChroot(string text)
    {
        // Templates that join a server list and a chroot often add one slash too many.
        text = text.Trim('/', ' ', '\r', '\n', '\t');
        if (text.Length == 0)
        {
            return text;
        }

        text = "/" + text;
        var problem = PathValidator.Check(Encoding.UTF8.GetBytes(text));
        return problem.IsValid ? text : throw new FormatException($"chroot '{text}': {problem}");
    }

    /// <summary>Removes a scheme that adds nothing to the connect string.</summary>
    /// <exception cref="FormatException">The scheme requests something that a connect string cannot express.</exception>
    private static string WithoutScheme(string text)
    {
        var end = text.IndexOf("://", StringComparison.Ordinal);
        if (end < 1 || text.AsSpan(0, end).ContainsAnyExcept(SchemeCharacters))
        {
            return text;
        }

        var (scheme, rest) = (text[..end], text[(end + 3)..]);
        if (rest.AsSpan(0, rest.IndexOf('/', StringComparison.Ordinal) is >= 0 and var slash ? slash : rest.Length).Contains('@'))
        {
            // The text may hold a password, so the message does not repeat it.
            throw new FormatException($"'{scheme}://…@…' contains credentials: write only host:port, and pass the credentials separately (Credentials, --auth or GK_AUTH)");
        }

        return scheme.ToUpperInvariant() is "TCP" or "ZK" or "ZOOKEEPER"
            ? rest
            : throw new FormatException($"'{text}' begins with {scheme}://: write only host:port; TLS has separate settings (Tls, --tls)");
    }

    private static ServerEndpoint ParseServer(string text)
    {
        var (host, rest) = SplitHost(text);
        if (host.Length == 0 || host.Any(char.IsWhiteSpace))
        {
            throw new FormatException($"'{text}' names no host: write host:port, for example localhost:{DefaultPort}");
        }

        if (rest is null)
        {
            return new ServerEndpoint(host, DefaultPort);
        }

        return int.TryParse(rest, NumberStyles.None, CultureInfo.InvariantCulture, out var port) && port is >= 1 and <= 65_535
            ? new ServerEndpoint(host, port)
            : throw new FormatException($"'{rest}' in '{text}' is not a port: write a number from 1 to 65535, the server's gateway or client port");
    }

    private static (string Host, string? Port) SplitHost(string text)
    {
        if (text.StartsWith('['))
        {
            var end = text.IndexOf(']', StringComparison.Ordinal);
            if (end < 0 || (end + 1 < text.Length && text[end + 1] != ':'))
            {
                throw new FormatException($"'{text}' is not a server: write an IPv6 address as [address]:port");
            }

            return (text[1..end], end + 1 == text.Length ? null : text[(end + 2)..]);
        }

        var colon = text.IndexOf(':', StringComparison.Ordinal);
        if (colon != text.LastIndexOf(':'))
        {
            throw new FormatException($"'{text}' is not a server: write host:port, or an IPv6 address as [address]:port");
        }

        return colon < 0 ? (text, null) : (text[..colon], text[(colon + 1)..]);
    }
}
