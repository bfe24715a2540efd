using System.Diagnostics.Metrics;
using GrainKeeper.Common;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// The metrics of ZooKeeper's Prometheus provider, with the same names, so that existing dashboards and alerts continue to work. They
/// describe the root tree only, because a ZooKeeper server has only one tree.
/// </summary>
internal sealed class ZooKeeperMeter(
    ServerConfiguration configuration, EnsembleDirectory ensemble, EndpointStatistics statistics, ITreeStatusSource trees)
{
    /// <summary>The name of the meter. Exclude it if you do not need these metrics.</summary>
    public const string Name = "GrainKeeper.ZooKeeper";

    /// <summary>Metrics that <see cref="MonitorMetrics"/> computes.</summary>
    internal static readonly (string Name, string Help)[] Gauges =
    [
        ("ephemerals_count", "Ephemeral nodes"),
        ("min_latency", "Shortest duration of a request in ms"),
        ("avg_latency", "Average duration of a request in ms"),
        ("max_latency", "Longest duration of a request in ms"),
        ("num_alive_connections", "Open client connections"),
        ("outstanding_requests", "Requests in progress"),
        ("znode_count", "Nodes"),
        ("global_sessions", "Sessions of the ensemble"),
        ("local_sessions", "Always 0, because all sessions are global"),
        ("last_client_response_size", "Bytes of the last response"),
        ("min_client_response_size", "Bytes of the smallest response"),
        ("max_client_response_size", "Bytes of the largest response"),
        ("packets_sent", "Frames sent to clients"),
        ("packets_received", "Frames received from clients"),
        ("bytes_received_count", "Bytes received from clients"),
        ("response_bytes", "Bytes sent to clients"),
        ("watch_count", "Watches on this server"),
        ("auth_failed_count", "Failed authentications"),
        ("connection_rejected", "Refused connections"),
        ("sessionless_connections_expired", "Connections closed because they requested no session in time"),
        ("connection_request_count", "Requests for a session"),
        ("connection_revalidate_count", "Requests to continue a session"),
        ("connection_drop_count", "Dropped connections"),
        ("looking_count", "Elections that this server has entered"),
        ("diff_count", "Synchronizations from the log"),
        ("snap_count", "Synchronizations by a snapshot"),
        ("commit_count", "Commits"),
        ("revalidate_count", "Revalidations of sessions"),
        ("approximate_data_size", "Bytes of the nodes"),
        ("open_file_descriptor_count", "Open files and connections"),
        ("max_file_descriptor_count", "Limit of open files and connections"),
        ("uptime", "Time since the start in ms"),
        ("quorum_size", "Voting servers"),
        ("leader_uptime", "Duration of this leadership in ms"),
        ("learners", "Synchronized followers and observers"),
        ("synced_followers", "Synchronized followers"),
        ("synced_non_voting_followers", "Always 0"),
        ("synced_observers", "Synchronized observers"),
        ("pending_syncs", "Always 0"),
        ("proposal_count", "Proposals of this leader"),
        ("last_proposal_size", "Bytes of the last proposal"),
        ("min_proposal_size", "Bytes of the smallest proposal"),
        ("max_proposal_size", "Bytes of the largest proposal"),
    ];

    private const int Fresh = 200;

    /// <summary>The reported quantiles. They include both 0.9 and 0.95, because ZooKeeper reports one or the other, depending on its version.</summary>
    private static readonly double[] Parts = [0.5, 0.9, 0.95, 0.99];
    private readonly Lock _gate = new();
    private IReadOnlyDictionary<string, double> _values = new Dictionary<string, double>();
    private long _readAt = long.MinValue / 2;

    /// <summary>Adds the instruments to a meter.</summary>
    public void AddTo(Meter meter)
    {
        foreach (var (name, help) in Gauges)
        {
            meter.CreateObservableGauge(
                name,
                () => Read().TryGetValue(name, out var value) ? [new(value)] : Array.Empty<Measurement<double>>(),
                description: help);
        }

        AddSummary(meter, "readlatency", statistics.Latencies[RequestKinds.Read]);
        AddSummary(meter, "updatelatency", statistics.Latencies[RequestKinds.Update]);
        AddSummary(meter, "fsynctime", GrainKeeperMetrics.Flushes);
        AddSummary(meter, "snapshottime", GrainKeeperMetrics.Snapshots);
        AddSummary(meter, "election_time", GrainKeeperMetrics.Elections);
    }

    private static void AddSummary(Meter meter, string name, LatencyHistogram latencies)
    {
        var recent = new RecentLatencies(latencies);
        meter.CreateObservableGauge(name, () => recent.Quantiles(Parts, Environment.TickCount64).Select((value, i) => new Measurement<double>(value, new KeyValuePair<string, object?>("quantile", Parts[i].ToString(System.Globalization.CultureInfo.InvariantCulture)))));
        meter.CreateObservableGauge(name + "_count", () => latencies.Counts.Sum());
        meter.CreateObservableGauge(name + "_sum", () => latencies.Sum / 1_000.0);
    }

    // Reads the values once for all instruments of a collection.
    private IReadOnlyDictionary<string, double> Read()
    {
        lock (_gate)
        {
            if (Environment.TickCount64 - _readAt >= Fresh)
            {
                _readAt = Environment.TickCount64;
                _values = trees.GetLatestSample(HealthProbe.Root) is not { } tree
                    ? new Dictionary<string, double>()
                    : MonitorMetrics.Values(new ReplicaView(tree.Status, tree.Report), CurrentConfiguration.Of(configuration, ensemble), statistics, readOnly: false)
                        .Where(v => v.Value is not string).ToDictionary(v => v.Name, v => Convert.ToDouble(v.Value, System.Globalization.CultureInfo.InvariantCulture));
            }

            return _values;
        }
    }
}

/// <summary>
/// Computes quantiles of the latencies of the last one to two minutes, like ZooKeeper's summaries. If the quantiles are read less often than that,
/// they cover the time since the previous read. Thread-safe.
/// </summary>
internal sealed class RecentLatencies(LatencyHistogram all)
{
    private const int Period = 60_000;
    private readonly Lock _gate = new();
    private long[] _before = [];
    private long[] _last = [];
    private long _turned;

    /// <summary>Returns the quantiles in ms.</summary>
    public double[] Quantiles(ReadOnlySpan<double> parts, long now)
    {
        var counts = all.Counts;
        lock (_gate)
        {
            if (now - _turned >= Period)
            {
                (_before, _last, _turned) = (_last, (long[])counts.Clone(), now);
            }

            for (var i = 0; i < _before.Length; i++)
            {
                counts[i] -= _before[i];
            }
        }

        var result = new double[parts.Length];
        for (var i = 0; i < parts.Length; i++)
        {
            result[i] = LatencyHistogram.Quantile(counts, parts[i]) / 1_000;
        }

        return result;
    }
}
