using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Globalization;
using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// The metrics of a server that are not counted by <see cref="GrainKeeperMetrics"/>. The server maintains their values for other purposes, and this
/// class reads them only when metrics are collected.
/// </summary>
internal sealed class ServerMeter(
    EnsembleDirectory ensemble,
    EndpointStatistics statistics,
    ITreeStatusSource trees,
    ClientMemoryLimiter memory,
    IPeerLiveness peers,
    DiskSpaceMonitor disk,
    CertificateMonitor certificates,
    TransactionHosts? transactions = null)
{
    private const int DefaultHighMemoryPercent = 90;

    /// <summary>Adds the instruments to a meter.</summary>
    public void AddTo(Meter meter)
    {
        AddRequests(meter);
        AddTrees(meter);
        AddServer(meter);
        AddCertificates(meter);
        AddProcess(meter);
    }

    /// <summary>The runtime reports only a percentage of the memory of the container or machine.</summary>
    private static long MemoryLimit => GC.GetGCMemoryInfo().HighMemoryLoadThresholdBytes * 100
        / (GC.GetConfigurationVariables().GetValueOrDefault("GCHighMemPercent") is long and > 0 and var percent
            ? percent
            : DefaultHighMemoryPercent);

    private static double AgeOf(long? since) => since is { } began ? Math.Max(0, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - began) / 1_000.0 : 0;

    private static bool IsWorking(ReplicaStatus status) => status.Serving || status is { Phase: ZabPhase.Broadcast, Standby.Mode: StandbyMode.Following };

    private static KeyValuePair<string, object?> Tag(string name, object value) => new(name, value);

    private void AddRequests(Meter meter)
    {
        meter.CreateObservableCounter("grainkeeper.requests", CountRequests, "{request}", "Answered client requests, by operation");

        // This histogram is built from counts that the server already keeps. Recording each request in an instrument would make a read 5% more expensive.
        const string Duration = "grainkeeper_request_duration_seconds";
        meter.CreateObservableGauge(Duration + "_bucket", () => RequestKinds.Names.SelectMany((kind, i) => Buckets(kind, statistics.Latencies[i])), description: "Client requests that took at most le seconds, from the receipt of the frame to the response");
        meter.CreateObservableGauge(Duration + "_count", () => RequestKinds.Names.Select((kind, i) => new Measurement<long>(statistics.Latencies[i].Counts.Sum(), Tag("kind", kind))));
        meter.CreateObservableGauge(Duration + "_sum", () => RequestKinds.Names.Select((kind, i) => new Measurement<double>(statistics.Latencies[i].Sum / 1e6, Tag("kind", kind))));
    }

    private void AddTrees(Meter meter)
    {
        void Gauge(string name, string? unit, string description, Func<TreeSample, double?> value) => meter.CreateObservableGauge(
            "grainkeeper.tree." + name, () => Samples().Select(s => (s.Status.Tree, Value: value(s))).Where(s => s.Value is not null).Select(s => new Measurement<double>(s.Value!.Value, Tag("tree", s.Tree))), unit, description);

        Gauge("leads", null, "1 when this server leads the tree", s => s.Status.Role == ReplicaRole.Leading && IsWorking(s.Status) ? 1 : 0);
        Gauge("serves", null, "1 when this server serves the tree, or copies it for a standby ensemble", s => IsWorking(s.Status) ? 1 : 0);
        Gauge("standby.age", "ms", "On the leader of a standby ensemble: the time since everything acknowledged by the active one was here",
            s => s.Status is { Role: ReplicaRole.Leading, Standby: { Mode: StandbyMode.Following, CompleteUntil: > 0 and var until } } ? Math.Max(0, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - until) : null);
        Gauge("standby.connected", null, "On the leader of an active ensemble: 1 when its standby copies the tree",
            s => s.Status is { Role: ReplicaRole.Leading, Standby: { Mode: StandbyMode.Active } standby } ? standby.IsStandbyConnected ? 1 : 0 : null);
        Gauge("epoch", null, "The epoch of the last leader that this server has followed", s => s.Status.CurrentEpoch.Value);
        Gauge("nodes", null, "The number of nodes", s => s.Status.Nodes);
        Gauge("data", "By", "The size of data and paths", s => s.Status.DataBytes);
        Gauge("room", "By", "The remaining capacity for data in the servers' memory and on their disks; negative while new data is refused", s => s.DataCapacity);
        Gauge("sessions", null, "Sessions of the whole ensemble", s => s.Status.Sessions);
        Gauge("watches", null, "Watches set on this server", s => s.Status.Watches);
        Gauge("requests.waiting", null, "Pending requests of this server's clients", s => s.Status.Outstanding);
        Gauge("clients.held_back", null, "Throttled clients of this server: it reads nothing more from them until pending requests are answered", s => s.Status.PausedConnections);
        Gauge("proposals.waiting", null, "Proposals that are waiting for a quorum", s => s.Status.Proposals);
        Gauge("irreplaceable", null, "1 when this server leads the tree, and its loss would stop the tree even if all others ran: they lack transactions that the witness no longer has", s => s.Report.Leader is { } leader ? leader.IsIrreplaceable ? 1 : 0 : null);
        Gauge("differs", null, "1 when this server's data differs from the majority, or it leads servers that differ",
            s => s.Status.StateDifference is null ? 0 : 1);
        Gauge("rolled_back", null, "1 when a client has seen writes that the tree lacks, and no loss is recorded",
            s => s.Status.Rollback is null ? 0 : 1);
        Gauge("log.waiting", "By", "Data that is waiting to be written to the disk", s => s.Storage.QueuedBytes);
        Gauge("log.size", "By", "The size of the log on disk", s => s.Storage.LogBytes);
        Gauge("snapshots", null, "Snapshots on disk", s => s.Storage.Snapshots);
        Gauge("set_aside", null, "Sets of records that this server has set aside, and that may have been acknowledged",
            s => s.Storage.SetAsideAlarms);
        Gauge("damaged_files", null, "Damaged files that the verification has found since the tree was loaded",
            s => s.Storage.DamagedFiles);
        Gauge("in_doubt.age", "s", "The age of the oldest transaction in doubt on this server; 0 without such transactions",
            s => AgeOf(s.OldestInDoubt));
        Gauge("participants.failing", null, "Participants that fail to carry out the decision of a transaction",
            s => transactions?.HostOf(s.Status.Tree)?.FailingParticipants ?? 0);
        Gauge("enlisted.age", "s", "The age of the oldest unfinished transaction of a program in any chroot, or 0",
            s => AgeOf(s.OldestEnlisted));
        Gauge("quota.used", null, "The highest used share of a soft or hard limit among the tree's quotas; 1 is full",
            s => s.QuotaShare ?? 0);
        meter.CreateObservableGauge(
            "grainkeeper.tree.damaged", () => trees.Trees.Select(t => new Measurement<long>(trees.GetDamage(t) is null ? 0 : 1, Tag("tree", t))), description: "1 when this server's replica of the tree is damaged");
        meter.CreateObservableGauge(
            "grainkeeper.tree.write.age",
            () => trees.Trees.Select(
                t => new Measurement<double>(trees.GetUnfinishedWriteTime(t) / 1000.0, Tag("tree", t))),
            "s",
            "The time for which the present write to the log has not finished; 0 without one");
        meter.CreateObservableGauge(
            "grainkeeper.learner.lag", () => Learners((s, l) => l.IsSynchronized && l.Acknowledged.Epoch == s.Status.LastLogged.Epoch ? s.Status.LastLogged.Counter - l.Acknowledged.Counter : s.Status.LastLogged.Counter),
            "{txn}", "Transactions that a learner of a tree led by this server has not acknowledged");
        meter.CreateObservableGauge("grainkeeper.learner.synchronized", () => Learners((_, l) => l.IsSynchronized ? 1 : 0), description: "1 when a learner of a tree led by this server serves");
    }

    private void AddServer(Meter meter)
    {
        meter.CreateObservableGauge("grainkeeper.connections", () => statistics.OpenCount, description: "Client connections");
        meter.CreateObservableGauge(
            "grainkeeper.peer.up", () => ensemble.Quorum.Members.Select(m => new Measurement<long>(peers.IsUp(m.Id) ? 1 : 0, Tag("server", m.Id.ToString()))), description: "1 when this server is connected to another one");
        meter.CreateObservableGauge("grainkeeper.clients.memory", () => memory.Held, "By", "Memory held for clients: partially received and pending requests, and responses and events that they have not read");
        meter.CreateObservableGauge("grainkeeper.clients.memory.limit", () => memory.Limit, "By", "The limit of the memory held for clients (clientMemory)");
        meter.CreateObservableCounter("grainkeeper.clients.closed", () => memory.Closed, "{connection}", "Connections closed because too much memory was held for clients");
        meter.CreateObservableGauge("grainkeeper.disk.free", () => Space(s => s.Free), "By", "Free space for this server on the disk of its data");
        meter.CreateObservableGauge("grainkeeper.disk.size", () => Space(s => s.Size), "By", "The size of this disk");
        meter.CreateObservableGauge("grainkeeper.disk.needed", () => disk.Needed, "By", "The additional space that logs and snapshots may need");
        meter.CreateObservableGauge("grainkeeper.disk.low", () => disk.Problem is null ? 0 : 1, description: "1 when less space is free than logs and snapshots may need, or the disk will be full within an hour");
    }

    private void AddCertificates(Meter meter)
    {
        meter.CreateObservableGauge(
            "grainkeeper.certificate.expiring",
            () => certificates.Problems.Count == 0 ? 0 : 1,
            description: "1 when a certificate or revocation list expires soon, or is unusable");
        meter.CreateObservableGauge(
            "grainkeeper.certificate.expiry",
            () => certificates.Expiries.GroupBy(e => (e.Source, e.Kind)).Select(some => new Measurement<double>(
                (some.Min(e => e.Until) - DateTime.UtcNow).TotalSeconds,
                Tag("source", some.Key.Source),
                Tag("kind", some.Key.Kind))),
            "s",
            "The time until the first certificate, authority or revocation list of a file expires; then negative");
    }

    /// <summary>
    /// Adds process metrics under the names that Prometheus client libraries use in all languages, and two JVM metrics that existing alerts for ZooKeeper use.
    /// </summary>
    private static void AddProcess(Meter meter)
    {
        meter.CreateObservableCounter("process.cpu.seconds", () => Environment.CpuUsage.TotalTime.TotalSeconds, description: "Processor time of the process");
        meter.CreateObservableGauge("process_resident_memory_bytes", () => Environment.WorkingSet, description: "The resident memory of the process");
        meter.CreateObservableGauge("process_start_time_seconds", () => (Process.GetCurrentProcess().StartTime.ToUniversalTime() - DateTime.UnixEpoch).TotalSeconds, description: "The start time of the process in seconds since the Unix epoch");
        meter.CreateObservableGauge("jvm_memory_bytes_used", () => new Measurement<long>(GC.GetTotalMemory(forceFullCollection: false), Tag("area", "heap")), description: "The size of the managed heap");
        meter.CreateObservableGauge("jvm_memory_bytes_max", () => new Measurement<long>(GC.GetGCMemoryInfo().TotalAvailableMemoryBytes, Tag("area", "heap")), description: "The maximum size of the managed heap");
        meter.CreateObservableGauge(
            "grainkeeper.memory.limit",
            () => MemoryLimit,
            "By",
            "The memory of the container or machine, which limits the resident memory");
    }

    private static IEnumerable<Measurement<long>> Buckets(string kind, LatencyHistogram latencies)
    {
        var counts = latencies.Counts;
        long total = 0;
        for (var i = 0; i < counts.Length; i++)
        {
            total += counts[i];
            var bound = i < LatencyHistogram.Bounds.Length ? (LatencyHistogram.Bounds[i] / 1e6).ToString(CultureInfo.InvariantCulture) : "+Inf";
            yield return new Measurement<long>(total, Tag("kind", kind), Tag("le", bound));
        }
    }

    private IEnumerable<Measurement<long>> CountRequests()
    {
        var counts = statistics.Requests.ToArray();
        return counts.Select((count, i) => (Count: count, Operation: RequestKinds.Operations[i])).Where(r => r.Count > 0).Select(r => new Measurement<long>(r.Count, Tag("operation", r.Operation)));
    }

    private IEnumerable<TreeSample> Samples() => trees.Trees.Select(trees.GetLatestSample).OfType<TreeSample>();

    private IEnumerable<Measurement<long>> Learners(Func<TreeSample, LearnerPosition, long> value) => Samples()
        .SelectMany(s => (s.Report.Leader?.Learners ?? []).Select(l => new Measurement<long>(value(s, l), Tag("tree", s.Status.Tree), Tag("server", l.Server.ToString()))));

    private IEnumerable<Measurement<long>> Space(Func<(long Free, long Size), long> value) => disk.Space is { } space ? [new Measurement<long>(value(space))] : [];
}
