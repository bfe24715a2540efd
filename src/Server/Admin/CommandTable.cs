using System.Collections.Frozen;
using System.Text.Json;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Admin;

/// <summary>The commands, with the names of ZooKeeper 3.9.</summary>
/// <remarks>
/// These commands differ from ZooKeeper's. stat_reset, connection_stat_reset, observer_connection_stat_reset and
/// set_trace_mask need the administrator. dump shows when each session would expire if its client fell silent now. hash
/// has the digest_version 101. initial_configuration is empty, observers has no counters for connections, and
/// system_properties equals environment. monitor and zabstate also work during an election. An overloaded server
/// reports an error if it cannot collect an answer within 2 s.
/// </remarks>
internal static class CommandTable
{
    public static readonly IReadOnlyList<AdminCommand> All =
    [
        new(["configuration", "conf", "config"], ServerCommands.Configuration),
        new(["connection_stat_reset", "crst"], c => c.Statistics.ResetConnections(), Changes: true),
        new(["connections", "cons"], c => ClientCommands.Connections(c, brief: false)),
        new(["dirs"], ServerCommands.Directories),
        new(["dump"], ClientCommands.Dump, Parts: ReplicaReportParts.Sessions | ReplicaReportParts.Ephemerals),
        new(["environment", "env", "envi"], ServerCommands.Environment, NeedsReplica: false),
        new(["get_trace_mask", "gtmk"], c => c.Json.WriteNumber("tracemask", c.Words.TraceMask), NeedsReplica: false),
        new(["hash"], ServerCommands.Digests, Parts: ReplicaReportParts.Digests),
        new(["initial_configuration", "icfg"], c => c.Json.WriteNull("initial_configuration")),
        new(["is_read_only", "isro"], c => c.Json.WriteBoolean("read_only", c.IsReadOnly)),
        new(["last_snapshot", "lsnp"], ServerCommands.LastSnapshot),
        new(["leader", "lead"], EnsembleCommands.Leader),
        new(["monitor", "mntr"], ServerCommands.Monitor, NeedsLeader: false),
        new(["observer_connection_stat_reset", "orst"], _ => { }, Changes: true),
        new(["observers", "obsr"], EnsembleCommands.Observers),
        new([SnapshotCommands.Restore, "rest"], _ => { }, NeedsReplica: false, Changes: true),
        new(["ruok"], _ => { }),
        new(["server_stats", "srvr"], ServerCommands.Statistics),
        new(["set_trace_mask", "stmk"], ServerCommands.SetTraceMask, NeedsReplica: false, Changes: true),
        new([SnapshotCommands.Snapshot, "snap"], _ => { }, NeedsReplica: false, Changes: true),
        new(["stat_reset", "srst"], c => c.Statistics.Reset(), Changes: true),
        new(["stats", "stat"], ServerCommands.StatisticsWithConnections),
        new(["system_properties", "sysp"], ServerCommands.Environment, NeedsReplica: false),
        new(["voting_view"], EnsembleCommands.VotingView),
        new(["watch_summary", "wchs"], ClientCommands.WatchSummary),
        new(["watches", "wchc"], ClientCommands.Watches, Parts: ReplicaReportParts.Watches),
        new(["watches_by_path", "wchp"], ClientCommands.WatchesByPath, Parts: ReplicaReportParts.Watches),
        new(["zabstate"], EnsembleCommands.ZabState, NeedsLeader: false),
    ];

    private static readonly FrozenDictionary<string, AdminCommand> ByName =
        All.SelectMany(c => c.Names.Select(name => (Name: name, Command: c))).ToFrozenDictionary(c => c.Name, c => c.Command, StringComparer.Ordinal);

    public static AdminCommand? Find(string name) => ByName.GetValueOrDefault(name);
}

/// <summary>A command of ZooKeeper's AdminServer.</summary>
/// <param name="Names">Its names. The first one is shown in lists.</param>
/// <param name="Answer">Writes the fields of the response.</param>
/// <param name="NeedsReplica">Whether it queries the replica of the root tree.</param>
/// <param name="NeedsLeader">Whether it requires a serving replica. A replica does not serve during an election.</param>
/// <param name="Parts">The lists that it needs from the replica.</param>
/// <param name="Changes">Whether it changes something, and is therefore restricted to the administrator.</param>
internal sealed record AdminCommand(string[] Names, Action<AdminCommandContext> Answer, bool NeedsReplica = true, bool NeedsLeader = true, ReplicaReportParts Parts = ReplicaReportParts.None, bool Changes = false);

/// <summary>The data from which a command computes its response.</summary>
/// <param name="Json">Receives the fields of the response.</param>
/// <param name="View">The replica of the root tree; null when the command does not need it.</param>
/// <param name="Server">This server's configuration, with the present server list.</param>
/// <param name="Version">The reconfiguration that created this server list; zero if there has been none.</param>
/// <param name="Statistics">The statistics of client connections.</param>
/// <param name="Words">The four-letter words, which share the trace mask.</param>
/// <param name="Query">The query string.</param>
internal sealed record AdminCommandContext(
    Utf8JsonWriter Json, ReplicaView? View, ServerConfiguration Server, Zxid Version, EndpointStatistics Statistics, FourLetterWords Words, IQueryCollection Query)
{
    /// <summary>Whether the server serves only reads.</summary>
    public bool IsReadOnly => View is { Status.Serving: false } && Server.Replica.ReadOnlyMode;

    /// <summary>Whether the server is standalone.</summary>
    public bool IsAlone => Server.Servers.Count == 1;
}

/// <summary>A command failed. The message states the reason and the remedy.</summary>
internal sealed class CommandException(string message) : Exception(message);
