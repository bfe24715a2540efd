using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// ZooKeeper's metrics of a server, with ZooKeeper's names, as far as they apply here. They are reported by <c>mntr</c>, the command
/// <c>monitor</c>, and the Prometheus metrics.
/// </summary>
internal static class MonitorMetrics
{
    /// <summary>Formats the response to <c>mntr</c>.</summary>
    public static string Make(ReplicaView view, ServerConfiguration server, EndpointStatistics statistics, bool readOnly)
    {
        var text = new StringBuilder();
        foreach (var (name, value) in Values(view, server, statistics, readOnly))
        {
            text.Append(CultureInfo.InvariantCulture, $"zk_{name}\t{(value is double number ? number.ToString("0.0###", CultureInfo.InvariantCulture) : value)}\n");
        }

        return text.ToString();
    }

    /// <summary>Returns the metrics in ZooKeeper's order. Most are numbers, a few are strings.</summary>
    public static IReadOnlyList<(string Name, object Value)> Values(ReplicaView view, ServerConfiguration server, EndpointStatistics statistics, bool readOnly)
    {
        var values = new List<(string, object)>();
        void Line(string key, object value) => values.Add((key, value));
        var status = view.Status;
        var latency = statistics.Latency;
        var response = statistics.ResponseSizes;
        Line("version", EnvironmentInfo.Version);
        Line("server_state", ServerStatisticsFormatter.Mode(view, server, readOnly));
        Line("peer_state", PeerState(status.Role, status.Phase));
        Line("ephemerals_count", status.Ephemerals);
        Line("min_latency", latency.Min);
        Line("avg_latency", latency.Average);
        Line("max_latency", latency.Max);
        Line("num_alive_connections", statistics.OpenCount);
        Line("outstanding_requests", status.Outstanding);
        Line("znode_count", status.Nodes);
        Line("global_sessions", status.Sessions);
        Line("local_sessions", 0);
        Line("last_client_response_size", response.Last);
        Line("min_client_response_size", response.Min);
        Line("max_client_response_size", response.Max);
        Line("packets_sent", statistics.Sent);
        Line("packets_received", statistics.Received);
        Line("bytes_received_count", statistics.ReceivedBytes);
        Line("response_bytes", statistics.SentBytes);
        Line("watch_count", view.Report.TotalWatches);
        Line("auth_failed_count", statistics.AuthFailures);
        Line("connection_rejected", statistics.Rejected);
        Line("sessionless_connections_expired", statistics.SessionlessExpired);
        Line("connection_request_count", statistics.SessionRequests);
        Line("connection_revalidate_count", statistics.Reconnects);
        Line("connection_drop_count", statistics.Dropped);
        Line("looking_count", GrainKeeperMetrics.CountOf(RootTreeEvent.Looking));
        Line("diff_count", GrainKeeperMetrics.CountOf(RootTreeEvent.SyncByLog));
        Line("snap_count", GrainKeeperMetrics.CountOf(RootTreeEvent.SyncBySnapshot));
        Line("commit_count", GrainKeeperMetrics.CountOf(RootTreeEvent.Commit));
        Line("revalidate_count", GrainKeeperMetrics.CountOf(RootTreeEvent.SessionRevalidation));
        Line("approximate_data_size", status.DataBytes);
        if (FileDescriptors() is var (open, max))
        {
            Line("open_file_descriptor_count", open);
            Line("max_file_descriptor_count", max);
        }

        Line("uptime", Environment.TickCount64 - statistics.Since);
        Line("quorum_size", server.Servers.Count(s => s.Role != MemberRole.Observer));
        if (view.Report.Leader is { } leader)
        {
            Line("leader_uptime", MonotonicClock.Milliseconds - leader.LeadingSince);
            Line("learners", leader.SyncedFollowers + leader.SyncedObservers);
            Line("synced_followers", leader.SyncedFollowers);
            Line("synced_non_voting_followers", 0);
            Line("synced_observers", leader.SyncedObservers);
            Line("pending_syncs", 0);
            Line("proposal_count", leader.Proposals);
            Line("last_proposal_size", leader.LastProposalBytes);
            Line("min_proposal_size", leader.MinProposalBytes);
            Line("max_proposal_size", leader.MaxProposalBytes);
        }

        AddSummary(values, "fsynctime", GrainKeeperMetrics.Flushes);
        AddSummary(values, "snapshottime", GrainKeeperMetrics.Snapshots);
        AddSummary(values, "election_time", GrainKeeperMetrics.Elections);
        AddSummary(values, "readlatency", statistics.Latencies[RequestKinds.Read]);
        AddSummary(values, "updatelatency", statistics.Latencies[RequestKinds.Update]);
        return values;
    }

    private static void AddSummary(List<(string, object)> values, string name, LatencyHistogram latencies)
    {
        const double Millisecond = 1_000;
        var counts = latencies.Counts;
        var (count, sum) = (counts.Sum(), latencies.Sum / Millisecond);
        values.Add(("avg_" + name, count == 0 ? 0.0 : sum / count));
        values.Add(("cnt_" + name, count));
        values.Add(("sum_" + name, (long)sum));
        foreach (var (prefix, part) in new[] { ("p50_", 0.5), ("p95_", 0.95), ("p99_", 0.99), ("p999_", 0.999) })
        {
            values.Add((prefix + name, (long)(LatencyHistogram.Quantile(counts, part) / Millisecond)));
        }
    }

    private static string PeerState(ReplicaRole role, ZabPhase phase) => role switch
    {
        ReplicaRole.Leading => "leading - ",
        ReplicaRole.Following => "following - ",
        ReplicaRole.Observing => "observing - ",
        _ => "looking - ",
    } + phase switch
    {
        ZabPhase.Election => "election",
        ZabPhase.Discovery => "discovery",
        ZabPhase.Synchronization => "synchronization",
        _ => "broadcast",
    };

    private static (int Open, long Most)? FileDescriptors()
    {
        if (!CurrentPlatform.IsLinux)
        {
            // .NET reports no handles on macOS.
            using var process = System.Diagnostics.Process.GetCurrentProcess();
            return process.HandleCount > 0 ? (process.HandleCount, -1) : null;
        }

        try
        {
            var limit = CurrentPlatform.MaxOpenFiles;
            return (Directory.GetFiles(LinuxFiles.Descriptors).Length, limit == int.MaxValue ? -1 : limit);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
