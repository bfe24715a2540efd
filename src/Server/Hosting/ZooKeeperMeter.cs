using System.Diagnostics.Metrics;
using GrainKeeper.Core;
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
    internal static readonly string[] Gauges =
    [
        "ephemerals_count", "min_latency", "avg_latency", "max_latency", "num_alive_connections", "outstanding_requests", "znode_count", "global_sessions", "local_sessions", "last_client_response_size",
        "min_client_response_size", "max_client_response_size", "packets_sent", "packets_received", "bytes_received_count", "response_bytes", "watch_count", "auth_failed_count", "connection_rejected",
        "sessionless_connections_expired", "connection_request_count", "connection_revalidate_count", "connection_drop_count", "looking_count", "diff_count", "snap_count", "commit_count", "revalidate_count",
        "approximate_data_size", "open_file_descriptor_count", "max_file_descriptor_count", "uptime", "quorum_size", "leader_uptime", "learners", "synced_followers",
        "synced_non_voting_followers", "synced_observers", "pending_syncs", "proposal_count", "last_proposal_size", "min_proposal_size", "max_proposal_size",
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
        foreach (var name in Gauges)
        {
            meter.CreateObservableGauge(name, () => Read().TryGetValue(name, out var value) ? [new Measurement<double>(value)] : Array.Empty<Measurement<double>>());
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
