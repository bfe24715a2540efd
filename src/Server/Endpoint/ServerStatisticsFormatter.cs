using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>Formats the responses to <c>srvr</c>, <c>stat</c>, <c>conf</c> and <c>dirs</c>.</summary>
internal static class ServerStatisticsFormatter
{
    public static string Server(ReplicaView view, ServerConfiguration server, EndpointStatistics statistics, bool readOnly, string clients)
    {
        var latency = statistics.Latency;
        var text = new StringBuilder();
        text.Append(CultureInfo.InvariantCulture, $"Zookeeper version: {EnvironmentInfo.Version}\n");
        if (readOnly)
        {
            text.Append("READ-ONLY mode; serving only read-only clients\n");
        }

        text.Append(clients);
        text.Append(CultureInfo.InvariantCulture, $"Latency min/avg/max: {latency.Min}/{Mean(latency)}/{latency.Max}\n");
        text.Append(CultureInfo.InvariantCulture, $"Received: {statistics.Received}\n");
        text.Append(CultureInfo.InvariantCulture, $"Sent: {statistics.Sent}\n");
        text.Append(CultureInfo.InvariantCulture, $"Connections: {statistics.OpenCount}\n");
        text.Append(CultureInfo.InvariantCulture, $"Outstanding: {view.Status.Outstanding}\n");
        text.Append(CultureInfo.InvariantCulture, $"Zxid: 0x{view.Status.LastApplied.Value:x}\n");
        text.Append(CultureInfo.InvariantCulture, $"Mode: {Mode(view, server, readOnly)}\n");
        text.Append(CultureInfo.InvariantCulture, $"Node count: {view.Status.Nodes}\n");
        if (view.Report.Leader is { } leader && server.Servers.Count > 1)
        {
            text.Append(CultureInfo.InvariantCulture, $"Proposal sizes last/min/max: {leader.LastProposalBytes}/{leader.MinProposalBytes}/{leader.MaxProposalBytes}\n");
        }

        return text.ToString();
    }

    /// <summary>
    /// Returns ZooKeeper's name for the server's mode: a server without peers is standalone, and one without a leader is in leaderelection.
    /// </summary>
    public static string Mode(ReplicaView view, ServerConfiguration server, bool readOnly) => readOnly ? "read-only" : view.Status.Role switch
    {
        ReplicaRole.Leading => server.Servers.Count == 1 ? "standalone" : "leader",
        ReplicaRole.Observing => "observer",
        ReplicaRole.Following => "follower",
        _ => "leaderelection",
    };

    /// <summary>Formats a mean with one to four decimal places.</summary>
    public static string Mean(LatencyRange latency) => latency.Average.ToString("0.0###", CultureInfo.InvariantCulture);

    /// <param name="server">The server's configuration, with the present server list.</param>
    /// <param name="version">The reconfiguration that created this list; zero if there has been none.</param>
    public static string Configuration(ServerConfiguration server, Zxid version)
    {
        var replica = server.Replica;
        var own = server.SelfEntry;
        var size = SizeOf(server.LogDirectory);
        (string Key, object Value)[] lines =
        [
            ("clientPort", server.Clients.ClientPort ?? -1),
            ("secureClientPort", server.Clients.SecureClientPort ?? -1),
            ("dataDir", server.LogDirectory),
            ("dataDirSize", size),
            ("dataLogDir", server.LogDirectory),
            ("dataLogSize", size),
            ("tickTime", replica.TickTime),
            ("maxClientCnxns", server.Clients.MaxConnectionsPerAddress),
            ("minSessionTimeout", replica.MinSessionTimeout ?? replica.TickTime * 2),
            ("maxSessionTimeout", replica.MaxSessionTimeout ?? replica.TickTime * 20),
            ("clientPortListenBacklog", -1),
            ("serverId", server.Self.Value),
            ("initLimit", Ticks(replica.Zab.InitTimeout, replica.TickTime)),
            ("syncLimit", Ticks(replica.Zab.SyncTimeout, replica.TickTime)),
            ("electionAlg", server.ElectionAlgorithm),
            ("electionPort", own.GatewayPort),
            ("quorumPort", own.SiloPort),
            ("peerType", own.Role == MemberRole.Observer ? 1 : 0),
        ];
        var text = new StringBuilder();
        foreach (var (key, value) in lines)
        {
            text.Append(CultureInfo.InvariantCulture, $"{key}={value}\n");
        }

        if (version != Zxid.Zero)
        {
            text.Append("serverListFile=").Append(Path.Combine(server.LogDirectory, EnsembleDirectory.FileName));
            text.Append('\n');
        }

        // Like ZooKeeper, a standalone server prints no server list. The version at the end is still printed, because scripts use it.
        return server.Servers.Count == 1
            ? text.Append(CultureInfo.InvariantCulture, $"version={version.Value:x}").ToString()
            : text.Append("membership: \n").Append(MembershipListFormat.Format(server.Servers, version)).ToString();
    }

    public static string Directories(ServerConfiguration server)
    {
        var size = SizeOf(server.LogDirectory);
        return string.Create(CultureInfo.InvariantCulture, $"datadir_size: {size}\nlogdir_size: {size}\n");
    }

    private static int Ticks(int milliseconds, int tick) => (milliseconds + tick - 1) / tick;

    /// <summary>Returns the total size of all files below a directory in bytes; −1 if it cannot be read.</summary>
    public static long SizeOf(string directory)
    {
        try
        {
            // Only root may read the lost+found of a volume.
            var all = new EnumerationOptions { RecurseSubdirectories = true, AttributesToSkip = 0 };
            return new DirectoryInfo(directory).EnumerateFiles("*", all).Sum(LengthOf);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return -1;
        }
    }

    private static long LengthOf(FileInfo file)
    {
        try
        {
            return file.Length;
        }
        catch (FileNotFoundException)
        {
            // The file was purged after it was listed.
            return 0;
        }
    }
}

/// <summary>Returns a server's configuration with the present server list, which reconfigurations may have changed.</summary>
internal static class CurrentConfiguration
{
    public static ServerConfiguration Of(ServerConfiguration configuration, EnsembleDirectory ensemble) => ensemble.Text.IsEmpty
        ? configuration
        : configuration with { Servers = ensemble.List.Servers, Own = ensemble.List.Find(configuration.Self) ?? configuration.SelfEntry };
}
