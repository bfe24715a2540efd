using System.Collections.Frozen;
using System.Net;
using System.Text.RegularExpressions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of the client ports, of limits for clients, and of optional features.</summary>
internal static class ClientKeys
{
    public static readonly NumberKey Port = NumberKey.Port(
        "clientPort", "port for ZooKeeper clients; disabled if the server line has none either") with { Absent = 0 };

    private static readonly TextKey Address = new("clientPortAddress", "host", "its address; `0.0.0.0` and `::` mean all, IPv4 and IPv6") { Default = "all" };

    public static readonly NumberKey SecurePort = NumberKey.Port(
        "secureClientPort", "the same with TLS. Requires `ssl.keyStore.location`, and `ssl.trustStore.location` unless `ssl.clientAuth=none`",
        (c, v) => c with { Clients = c.Clients with { SecureClientPort = (int)v } }) with { Absent = 0 };

    public static readonly TextKey SecureAddress =
        KeyFactories.Clients.Text("secureClientPortAddress", "host", "its address", (o, text) => o with { SecureClientAddress = text }) with { Default = "all" };

    private static readonly TextKey Words = new("4lw.commands.whitelist", "words",
        "enabled four-letter words besides `srvr`, separated by commas; `*` = all") { Default = "srvr", IsList = true };

    public static readonly KeyTable Ports = new("Ports for clients", [Port, Address, SecurePort, SecureAddress], ReadPorts);

    public static readonly KeyTable Limits = new(
        "Limits for clients",
        [
            KeyFactories.Clients.Number(
                "nio.sessionlessCnxnTimeout", "ms", 100, 600_000, o => o.HandshakeTimeout, "limit for a TLS handshake, and then for the first frame or four-letter word",
                (o, v) => o with { HandshakeTimeout = (int)v }).Clamped(),
            KeyFactories.Clients.Number(
                "maxClientCnxns", "connections", 0, 1_000_000, o => o.MaxConnectionsPerAddress, "connections from one address; 0 = no limit",
                (o, v) => o with { MaxConnectionsPerAddress = (int)v }) with { Below = 0, Above = 0 },
            KeyFactories.Clients.Number(
                "maxCnxns", "connections", 0, 1_000_000, o => o.MaxConnections, "all connections; 0 = no limit",
                (o, v) => o with { MaxConnections = (int)v }) with { Below = 0, Above = 0 },
            new NumberKey(
                "clientMemory", "bytes", ServerLimits.MinClientMemory, ServerLimits.MaxClientMemory, null,
                "memory for clients' requests, responses and events. Above three quarters large requests wait; above the limit connections close",
                (c, v) => c with { Clients = c.Clients with { Memory = v } }) { Default = "a quarter of the memory not used by trees, at most 1 GiB" },
            KeyFactories.Replica.Number(
                "jute.maxbuffer", "bytes", nameof(ReplicaOptions.MaxFrame), "size of a request, and of a node's path and data. Ensemble-wide",
                (o, v) => o with { MaxFrame = (int)v }).Clamped() with
            {
                Consequence = "larger requests are refused, answers may be larger",
            },
            KeyFactories.Replica.Number(
                "globalOutstandingLimit", "requests", nameof(ReplicaOptions.MaxOutstandingRequests),
                "requests in progress on this server; at the limit it stops reading from clients",
                (o, v) => o with { MaxOutstandingRequests = (int)v }) with { Below = ServerConfiguration.Defaults.Replica.MaxOutstandingRequests, Above = NumberKey.Nearest, Consequence = "the number of requests in progress is always limited" },
            KeyFactories.Replica.Number(
                "requestThrottleLimit", "requests", nameof(ReplicaOptions.ThrottleAbove),
                "if more writes than this wait at the leader, those older than `throttledOpWaitTime` fail with "
                    + "THROTTLEDOP, and have no effect; 0 = disabled",
                (o, v) => o with { ThrottleAbove = (int)v }) with { IsLenient = true },
            KeyFactories.Replica.Number("throttledOpWaitTime", "ms", nameof(ReplicaOptions.ThrottleAfter), "see `requestThrottleLimit`",
                (o, v) => o with { ThrottleAfter = (int)v }) with { IsLenient = true },
        ]);

    public static readonly KeyTable Features = new(
        "What clients can do",
        [
            Words,
            KeyFactories.Replica.Switch(
                "readonlymode.enabled", o => o.ReadOnlyMode, "a server without a leader serves read-only clients and `Eventual` reads",
                (o, on) => o with { ReadOnlyMode = on }),
            KeyFactories.Replica.Switch("extendedTypesEnabled", o => o.TtlNodes, "clients can create nodes with a time to live", (o, on) => o with { TtlNodes = on }),
            KeyFactories.Replica.Number(
                "znode.container.checkIntervalMs", "ms", nameof(ReplicaOptions.ContainerCheckInterval), "interval for deleting empty containers and expired nodes",
                (o, v) => o with { ContainerCheckInterval = (int)v }).Clamped(),
            KeyFactories.Replica.Number(
                "znode.container.maxPerMinute", "nodes", nameof(ReplicaOptions.ContainerMaxPerCheck),
                "nodes deleted per interval; the maximum means all",
                (o, v) => o with { ContainerMaxPerCheck = (int)v }).Clamped(),
            KeyFactories.Replica.Switch(
                "enforceQuota", o => o.EnforceQuota, "rejects writes above a hard quota. Ensemble-wide", (o, on) => o with { EnforceQuota = on }),
            KeyFactories.Replica.Switch("audit.enable", o => o.Audit, "logs clients' changes in the category `GrainKeeper.Audit`", (o, on) => o with { Audit = on }),
        ],
        ReadWords);

    /// <summary>Whether only this machine reaches an address, which may be followed by a port.</summary>
    public static bool IsLoopback(string? address) =>
        address is not null
        && (Regex.IsMatch(address, @"^\s*(127\.|localhost(:|$))", RegexOptions.IgnoreCase)
            || (IPAddress.TryParse(address.Trim().TrimStart('[').Split(']')[0], out var parsed)
                && IPAddress.IsLoopback(parsed)));

    private static ServerConfiguration ReadPorts(ServerConfiguration configuration, ValueReader values)
    {
        var line = configuration.FindSelf();
        var port = (int?)Port.Read(values);
        if (port is not null && line?.ClientPort is { } own && own != port)
        {
            values.Error(Port, $"the line server.{line.Id} has {own}", "set the client port in one place, or to the same value in both");
        }

        var address = values.Text(Address);
        port ??= line?.ClientPort;
        WarnOfAddress(values, line, address, port);
        var hasPort = new[] { Port, SecurePort }.Any(key => values.Has(key) && !key.IsSetTo(values, 0));
        if (!hasPort && line is { ClientPort: null, Role: not MemberRole.Witness })
        {
            values.Warn(Port, "no port for ZooKeeper clients is configured: only gk and .NET clients can connect, to the gateway port", "set clientPort=2181, or secureClientPort for TLS");
        }

        return configuration with { Clients = configuration.Clients with { ClientPort = port, ClientAddress = address ?? line?.ClientAddress } };
    }

    private static ServerConfiguration ReadWords(ServerConfiguration configuration, ValueReader values)
    {
        // As in ZooKeeper: its scripts use srvr, and a read-only client uses isro to find a server that accepts writes.
        HashSet<string> allowed = configuration.Replica.ReadOnlyMode ? ["srvr", "isro"] : ["srvr"];
        if (values.Text(Words) is { } text)
        {
            var words = text.Split([',', ';', ' ', '\t'], StringSplitOptions.RemoveEmptyEntries).Select(w => w.ToLowerInvariant()).ToArray();
            var unknown = words.Where(w => w != "*" && !FourLetterWords.IsKnown(w)).ToArray();
            if (unknown.Length > 0 || words.Length == 0)
            {
                values.Warn(
                    Words, words.Length == 0 ? "contains no word, so only srvr is enabled" : $"contains unknown words: {string.Join(", ", unknown)}", $"use * for all, or some of {FourLetterWords.All}");
            }

            allowed.UnionWith(words);
        }

        return configuration with { Clients = configuration.Clients with { FourLetterWords = allowed.ToFrozenSet(StringComparer.Ordinal) } };
    }

    private static void WarnOfAddress(ValueReader values, ServerEntry? line, string? address, int? port)
    {
        if (address is null || line is null)
        {
            return;
        }

        if (port is null)
        {
            values.Warn(Address, "has no effect without clientPort", "set clientPort, or remove the line");
        }
        else if (line.ClientAddress is { } own && own != address)
        {
            values.Warn(Address, $"overrides {own} of the line server.{line.Id}", "set the address in one place, or to the same value in both");
        }
    }
}
