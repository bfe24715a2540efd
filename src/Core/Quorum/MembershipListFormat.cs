using System.Globalization;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Quorum;

/// <summary>Formats and parses the server list in ZooKeeper's notation, as in <c>/zookeeper/config</c>, <c>conf</c> and the file of the last reconfiguration.</summary>
internal static class MembershipListFormat
{
    /// <summary>
    /// The key of the line that names the witness. ZooKeeper's clients ignore this line. The witness's own <c>server.N</c> line has no client port, and has
    /// the role <c>participant</c>, because these clients know no other voting role.
    /// </summary>
    private const string Witness = "witness";

    /// <summary>The maximum length in bytes of the text that a reconfiguration may produce.</summary>
    public const int MaxBytes = 32_000;

    /// <summary>Formats one line for each server, then groups, weights and the witness if they are used, without the version.</summary>
    public static string Format(IReadOnlyList<ServerEntry> servers)
    {
        var ordered = servers.OrderBy(s => s.Id).ToList();
        var lines = ordered.Select(Line);
        var groups = ordered.Where(s => s.Group is not null).GroupBy(s => s.Group!.Value).OrderBy(g => g.Key)
            .Select(g => string.Create(CultureInfo.InvariantCulture, $"group.{g.Key}={string.Join(':', g.Select(s => s.Id))}"));
        var weights = ordered.Where(s => s.Weight != 1).Select(s => string.Create(CultureInfo.InvariantCulture, $"weight.{s.Id}={s.Weight}"));
        var witness = ordered.Where(s => s.Role == MemberRole.Witness).Select(s => $"{Witness}={s.Id}");
        return string.Join('\n', lines.Concat(groups).Concat(weights).Concat(witness));
    }

    /// <summary>Formats the list with the version as the last line.</summary>
    public static string Format(IReadOnlyList<ServerEntry> servers, Zxid version) =>
        string.Create(CultureInfo.InvariantCulture, $"{Format(servers)}\nversion={version.Value:x}");

    /// <summary>Parses a server list: lines of servers, groups, weights, and at most one witness and one version, separated by line feeds.</summary>
    /// <param name="text">The text.</param>
    /// <param name="inherited">Servers that keep their groups and weights if the text contains none at all.</param>
    /// <exception cref="FormatException">The text is not a valid server list. The message contains the reason.</exception>
    public static MembershipList Parse(string text, IReadOnlyList<ServerEntry>? inherited = null)
    {
        var servers = new SortedDictionary<ServerId, ServerEntry>();
        var rules = new List<(string Kind, int Number, string Value)>();
        var version = Zxid.Zero;
        string? witness = null;
        var seen = new HashSet<string>(StringComparer.Ordinal);
        foreach (var line in text.Split('\n', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries))
        {
            var equals = line.IndexOf('=', StringComparison.Ordinal);
            var key = equals < 0 ? line : line[..equals].TrimEnd();
            var value = equals < 0 ? string.Empty : line[(equals + 1)..].TrimStart();
            if (equals < 0 || !seen.Add(key))
            {
                throw new FormatException(equals < 0 ? $"'{line}' is not of the form key=value" : $"{key} is given twice");
            }

            if (key == "version")
            {
                version = long.TryParse(value, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var number) && number >= 0
                    ? new Zxid(number)
                    : throw new FormatException($"version '{value}' is not a hexadecimal number");
            }
            else if (key.StartsWith("server.", StringComparison.Ordinal))
            {
                var server = ParseServer(key, value);
                servers.Add(server.Id, server);
            }
            else if (key == Witness)
            {
                witness = value;
            }
            else if (NumberedKey(key) is { } rule)
            {
                rules.Add((rule.Kind, rule.Number, value));
            }
            else
            {
                throw new FormatException($"'{key}' is not known here: write server.N, group.N or weight.N");
            }
        }

        ApplyGroupsAndWeights(servers, rules, inherited ?? []);
        if (witness is not null)
        {
            var server = ServerId.TryParse(witness, out var id) ? servers.GetValueOrDefault(id) : null;
            servers[id] = server is { Role: not MemberRole.Observer }
                ? server with { Role = MemberRole.Witness, ClientAddress = null, ClientPort = null }
                : throw new FormatException($"{Witness}={witness} does not name a listed participant");
        }

        return new MembershipList(version, [.. servers.Values]);
    }

    /// <summary>Parses one <c>server.N=…</c>.</summary>
    /// <exception cref="FormatException">The text does not have that form. The message contains the reason.</exception>
    public static ServerEntry ParseServer(string key, string value)
    {
        if (!key.StartsWith("server.", StringComparison.Ordinal) || !ServerId.TryParse(key.AsSpan("server.".Length), out var id))
        {
            throw new FormatException($"'{key}' is not of the form server.N with N of 0 to {ServerId.Max}");
        }

        return ServerEntryParser.Parse(id, value, out var wrong) ?? throw new FormatException($"server.{id}: {wrong}");
    }

    private static (string Kind, int Number)? NumberedKey(string key)
    {
        var dot = key.IndexOf('.', StringComparison.Ordinal);
        return dot > 0 && key[..dot] is "group" or "weight" && ServerId.TryParse(key.AsSpan(dot + 1), out var number) ? (key[..dot], number.Value) : null;
    }

    private static void ApplyGroupsAndWeights(SortedDictionary<ServerId, ServerEntry> servers, List<(string Kind, int Number, string Value)> rules, IReadOnlyList<ServerEntry> inherited)
    {
        if (rules.Count == 0)
        {
            foreach (var known in inherited)
            {
                if (servers.TryGetValue(known.Id, out var server))
                {
                    servers[known.Id] = server with { Weight = known.Weight, Group = known.Group };
                }
            }
        }

        foreach (var (kind, number, value) in rules)
        {
            if (kind == "weight")
            {
                if (!servers.TryGetValue(new ServerId(number), out var server)
                    || !int.TryParse(value, NumberStyles.None, CultureInfo.InvariantCulture, out var weight))
                {
                    throw new FormatException(
                        $"weight.{number}={value} does not give a listed server a weight of 0 to {int.MaxValue}");
                }

                servers[server.Id] = server with { Weight = weight };
                continue;
            }

            foreach (var text in value.Split(':', StringSplitOptions.TrimEntries))
            {
                if (!ServerId.TryParse(text, out var id) || !servers.TryGetValue(id, out var server) || server.Group is not null)
                {
                    throw new FormatException($"group.{number}: '{text}' is not the number of a listed server that has no group yet");
                }

                servers[id] = server with { Group = number };
            }
        }
    }

    private static string Line(ServerEntry server)
    {
        var role = server.Role == MemberRole.Observer ? "observer" : "participant";
        var client = server.ClientPort is { } port ? $";{Bracketed(server.ClientAddress ?? "0.0.0.0")}:{port}" : string.Empty;
        return $"server.{server.Id}={Bracketed(server.Host)}:{server.SiloPort}:{server.GatewayPort}:{role}{client}";
    }

    private static string Bracketed(string host) => host.Contains(':', StringComparison.Ordinal) ? $"[{host}]" : host;
}
