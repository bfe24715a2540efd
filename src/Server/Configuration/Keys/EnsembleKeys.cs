using System.Globalization;
using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of the server list, and of the addresses between servers.</summary>
internal static class EnsembleKeys
{
    private const int DefaultSiloPort = 2888;
    private const int DefaultGatewayPort = 3888;

    /// <summary>
    /// The minimum of <c>standby.lease</c> in ms. A lease must be long enough for several renewal requests, because the network between the ensembles
    /// may lose some of them.
    /// </summary>
    private const int MinLease = 2_000;

    public static readonly TextKey Server = new("server.N", "as above", "one line per server. Ensemble-wide") { Default = "one local server" };

    private static readonly TextKey Weight =
        new("weight.N", "0–2,147,483,647", "weight of server N's vote") { Default = "1" };

    private static readonly TextKey Group = new(
        "group.N", "ids separated by `:`", "servers of a voting group. A quorum has a majority of the weight in a majority of the groups");

    public static readonly TextKey Id = new("id", "id of a server line", "this server's id; also `--id N` or the file `myid` in `dataDir`") { Default = "`myid`" };

    private static readonly EnumKey<MemberRole> PeerType =
        new("peerType", null, "should match the role in the server line, which takes precedence");

    public static readonly TextKey DynamicFile = new("dynamicConfigFile", "path", "additional file with server lines") { Form = ValueSyntax.Path };

    public static readonly KeyTable Table = new(
        "The ensemble",
        [
            Server,
            Weight,
            Group,
            Id,
            PeerType,
            DynamicFile,
            KeyFactories.Replica.Switch(
                "reconfigEnabled", o => o.Reconfiguration,
                "clients can change the server list, and unlisted servers can follow the leader. Ensemble-wide",
                (o, on) => o with { Reconfiguration = on }),
            new NumberKey(
                "standby.lease", "ms", MinLease, StandbyRecord.MaxLease, null,
                "the servers stop serving after this time without contact with a majority of the "
                    + "[standby](two-sites.md#a-standby-ensemble)'s servers. Applies to the next "
                    + "`gk standby follow`. Ensemble-wide",
                (c, v) => c with { StandbyLease = (int)v }) { Absent = 0 },
            KeyFactories.Replica.Switch(
                "standby.required", o => o.RequiresPair,
                "refuse clients until the ensemble has joined a pair, as a "
                    + "[rebuilt region](two-sites.md#rebuild-a-region) must. Set it on all servers",
                (o, on) => o with { RequiresPair = on }),
        ],
        Read);

    public static readonly BooleanKey ListenOnAll = KeyFactories.Server.Switch(
        "quorumListenOnAllIPs", c => c.ListenOnAllAddresses, "silo and gateway ports listen on all addresses",
        (c, on) => c with { ListenOnAllAddresses = on });

    public static readonly KeyTable Addresses = new(
        "Addresses between servers",
        [
            ListenOnAll,
            KeyFactories.Server.Switch(
                "gateway.followClientPort", c => c.GatewayFollowsClientPort,
                "without server lines, the gateway listens on all addresses if `clientPort` does",
                (c, on) => c with { GatewayFollowsClientPort = on }),
            KeyFactories.Server.Text(
                "advertisedAddress", "IP address",
                "this server's address, if its name can resolve to a previous container",
                (c, text) => c with { AdvertisedAddress = IPAddress.Parse(text) }) with
            {
                Default = "address of its host",
                Demand = (IsReachable, "is not an address that other servers can reach", "set the IP address of this machine or pod, or remove the line"),
            },
            NumberKey.Port(
                "listen.siloPort",
                "the silo's local port, if the server line's port is forwarded to it (container, proxy)",
                (c, v) => c with { ListenSiloPort = (int)v }) with { Default = "server line's" },
            NumberKey.Port("listen.gatewayPort", "the same for the gateway port", (c, v) => c with { ListenGatewayPort = (int)v }) with { Default = "server line's" },
        ]);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var id = ServerIdReader.Find(values, configuration.DataDirectory);
        var errors = values.ErrorCount;
        var lines = new SortedDictionary<ServerId, Setting>();
        foreach (var (number, setting) in Numbered(values, Server))
        {
            lines[number] = setting;
        }

        if (values.ErrorCount > errors)
        {
            // Stops here to avoid follow-up errors: a server line with an invalid id could be this server's own line.
            return configuration;
        }

        var servers = lines.Count > 0 ? ReadServers(values, lines) : ReadAlone(values, id);
        var self = lines.Count > 0 ? ServerIdReader.Read(values, id, lines.Keys, configuration.DataDirectory)
            : id is not null ? ServerIdReader.Read(values, id, [servers[0].Id], configuration.DataDirectory)
            : servers[0].Id;
        var read = configuration with { Servers = servers, Self = self, IsStandalone = lines.Count == 0 };
        if (PeerType.Read(values) is { } role && read.FindSelf() is { } own && role != own.Role)
        {
            values.Warn(PeerType, $"differs from the role in server.{own.Id}, which applies", $"set the role in the line server.{own.Id} on every server");
        }

        return read;
    }

    // ZooKeeper's standalone mode: without server lines the ensemble consists of one server on this machine, with any id in myid.
    private static ServerEntry[] ReadAlone(ValueReader values, Setting? id)
    {
        values.Warn(Server, "no server line is configured: this is an ensemble of one server, which tolerates no failure", $"list all servers as server.N={ServerEntryParser.Syntax}");
        foreach (var setting in Lines(values, Weight).Concat(Lines(values, Group)))
        {
            values.Warn(setting, "has no effect without server lines", "add server lines, or remove the line");
        }

        return [new ServerEntry(ServerId.TryParse(id?.Value, out var own) ? own : new ServerId(1), "127.0.0.1", DefaultSiloPort, DefaultGatewayPort)];
    }

    private static ServerEntry[] ReadServers(ValueReader values, SortedDictionary<ServerId, Setting> lines)
    {
        var errors = values.ErrorCount;
        var servers = new SortedDictionary<ServerId, ServerEntry>();
        foreach (var (id, setting) in lines)
        {
            if (ServerEntryParser.Parse(id, setting.Value, out var wrong) is { } server)
            {
                servers[id] = server;
            }
            else
            {
                values.Error(setting, wrong!, $"write server.N={ServerEntryParser.Syntax}");
            }
        }

        ApplyWeights(values, servers, lines);
        ApplyGroups(values, servers, lines);
        if (values.ErrorCount == errors)
        {
            CheckQuorum(values, servers);
        }

        CheckPorts(values, servers, lines);
        return [.. servers.Values];
    }

    private static IEnumerable<(ServerId Id, Setting Setting)> Numbered(ValueReader values, ConfigurationKey configurationKey)
    {
        foreach (var setting in Lines(values, configurationKey))
        {
            if (ServerId.TryParse(NumberOf(setting), out var id))
            {
                yield return (id, setting);
            }
            else
            {
                values.Error(setting, $"'{NumberOf(setting)}' is not a number from 0 to {ServerId.Max}", $"write {configurationKey} with such a number");
            }
        }
    }

    private static IEnumerable<Setting> Lines(ValueReader values, ConfigurationKey configurationKey) => values.Settings.Where(s => KeyCatalogue.Find(s.NormalizedKey) == configurationKey);

    private static string NumberOf(Setting setting) => setting.NormalizedKey.Split('.', 2)[1];

    private static void ApplyWeights(ValueReader values, SortedDictionary<ServerId, ServerEntry> servers, SortedDictionary<ServerId, Setting> lines)
    {
        foreach (var (id, setting) in Numbered(values, Weight))
        {
            if (!int.TryParse(setting.Value, NumberStyles.None, CultureInfo.InvariantCulture, out var weight))
            {
                values.Error(
                    setting,
                    $"must be an integer from 0 to {int.MaxValue}",
                    "correct the weight, or remove the line to use 1");
            }
            else if (servers.TryGetValue(id, out var server))
            {
                servers[id] = server with { Weight = weight };
            }
            else if (!lines.ContainsKey(id))
            {
                values.Error(setting, $"there is no line server.{id}", "remove the line, or add the server");
            }
        }
    }

    private static void ApplyGroups(ValueReader values, SortedDictionary<ServerId, ServerEntry> servers, SortedDictionary<ServerId, Setting> lines)
    {
        foreach (var (group, setting) in Numbered(values, Group))
        {
            foreach (var member in setting.Value.Split(':', StringSplitOptions.TrimEntries))
            {
                if (!ServerId.TryParse(member, out var number) || !lines.ContainsKey(number))
                {
                    values.Error(setting, $"'{member}' is not the id of a listed server", "write group.N=id:id:… with ids that have a server line");
                }
                else if (!servers.TryGetValue(number, out var server))
                {
                    // The line of this server has an error, which is already reported.
                    continue;
                }
                else if (server.Group is { } other && other != group.Value)
                {
                    values.Error(setting, $"server {number} already belongs to group {other}", "list each server in one group only");
                }
                else
                {
                    servers[server.Id] = server with { Group = group.Value };
                }
            }
        }
    }

    // If two servers use the same port of one machine, the second cannot start, and the first would answer connections to it.
    private static void CheckPorts(ValueReader values, SortedDictionary<ServerId, ServerEntry> servers, SortedDictionary<ServerId, Setting> lines)
    {
        var taken = new Dictionary<(string Host, int Port), string>();
        foreach (var server in servers.Values)
        {
            var claims = new List<(int Port, string Use)> { (server.SiloPort, "silo port"), (server.GatewayPort, "gateway port") };
            if (server.ClientPort is { } client)
            {
                claims.Add((client, "client port"));
            }

            foreach (var (port, use) in claims)
            {
                var claim = $"the {use} of server {server.Id}";
                var host = server.HasWildcardHost ? $"wildcard of {server.Id}" : server.Host.ToUpperInvariant();
                if (!taken.TryAdd((host, port), claim))
                {
                    values.Error(lines[server.Id], $"{claim}, {server.Host}:{port}, is also {taken[(host, port)]}", "use a different port for each");
                }
            }
        }
    }

    private static void CheckQuorum(ValueReader values, SortedDictionary<ServerId, ServerEntry> servers)
    {
        try
        {
            var quorum = new QuorumConfiguration(Zxid.Zero, servers.Values.Select(s => new Member(s.Id, s.Role, s.Weight, s.Group)));
            if (quorum.Participants.Count == 2)
            {
                values.Warn(Server, "two voting servers tolerate no failure: a quorum needs both", "use three, or make one of the two an observer");
            }
        }
        catch (ArgumentException e)
        {
            values.Error(Server, e.Message.Split(" (Parameter", StringSplitOptions.None)[0], "correct the server, weight and group lines");
        }
    }

    private static bool IsReachable(string text) => IPAddress.TryParse(text, out var address) && !address.Equals(IPAddress.Any) && !address.Equals(IPAddress.IPv6Any);
}

/// <summary>Reads the id of this server from its key or from the file <c>myid</c> in the data directory.</summary>
internal static class ServerIdReader
{
    private const string FileName = "myid";

    /// <summary>Returns the setting with the id, or null if none exists.</summary>
    public static Setting? Find(ValueReader values, string dataDirectory)
    {
        var file = Path.Combine(dataDirectory, FileName);
        if (values.Find(EnsembleKeys.Id) is { } given || dataDirectory.Length == 0 || !File.Exists(file))
        {
            return values.Find(EnsembleKeys.Id);
        }

        try
        {
            // Only the first line is used, as in ZooKeeper. Editors and echo can add comments and quotes.
            var line = TextFileReader.Trim(TextFileReader.Read(file, maxBytes: 64 * 1024)).Split('\n', 2)[0];
            return new Setting(FileName, TextFileReader.Trim(line.Split('#', 2)[0]).Trim('"', '\''), file);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            values.Error(FileName, $"the file {file} cannot be read: {e.Message}", "make it readable, or use --id N");
            return null;
        }
    }

    /// <summary>Returns the id of this server, or the default value after an error.</summary>
    /// <param name="values">Receives errors.</param>
    /// <param name="found">The setting with the id, or null.</param>
    /// <param name="listed">The ids of all server lines, including lines with errors.</param>
    /// <param name="dataDirectory">The directory that can contain the file.</param>
    public static ServerId Read(ValueReader values, Setting? found, IReadOnlyCollection<ServerId> listed, string dataDirectory)
    {
        var ids = string.Join(", ", listed);
        if (found is null)
        {
            values.Error(EnsembleKeys.Id, $"the id of this server is missing: one of {ids} is required", $"use --id N, or write N to the file {(dataDirectory.Length > 0 ? Path.Combine(dataDirectory, FileName) : "myid in dataDir")}");
        }
        else if (!ServerId.TryParse(found.Value, out var id))
        {
            values.Error(found, $"must be an integer from 0 to {ServerId.Max}", $"use one of {ids}");
        }
        else if (listed.Contains(id))
        {
            return id;
        }
        else
        {
            values.Error(found, $"there is no line server.{id}", $"use one of {ids}, or add the line");
        }

        return default;
    }
}
