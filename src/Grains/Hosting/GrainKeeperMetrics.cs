using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Runtime.CompilerServices;
using GrainKeeper.Common;
using GrainKeeper.Contracts;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Grains.Hosting;

/// <summary>The meter <c>GrainKeeper</c>: metrics of one process for all its trees. Tags name the tree.</summary>
internal static class GrainKeeperMetrics
{
    /// <summary>The meter's name, for exporters.</summary>
    public const string MeterName = "GrainKeeper";

    private static readonly string[] _byTree = ["tree"];
    private static readonly Meter _meter = new(MeterName);
    private static readonly TaggedCounter _proposals = new(_meter, "grainkeeper.proposals", "{txn}", "Transactions proposed by this server as a leader", _byTree);
    private static readonly TaggedCounter _rounds = new(_meter, "grainkeeper.rounds", "{round}", "Rounds of proposals: batches that were proposed together", _byTree);
    private static readonly TaggedCounter _commits = new(_meter, "grainkeeper.commits", "{txn}", "Transactions committed, as seen by this server", _byTree);
    private static readonly TaggedCounter _elections = new(_meter, "grainkeeper.elections", "{election}", "Elections decided", _byTree);
    private static readonly TaggedCounter _linksBroken = new(_meter, "grainkeeper.links.broken", "{link}", "Links to peers that broke", []);
    private static readonly TaggedCounter _faults = new(_meter, "grainkeeper.peers.faults", "{message}", "Messages of peers that violate the protocol", _byTree);
    private static readonly TaggedCounter _unknownSenders = new(_meter, "grainkeeper.peers.strangers", "{refusal}", "Connections and batches rejected because they have no valid proof that a server sent them", []);
    private static readonly TaggedCounter _decisions = new(_meter, "grainkeeper.transactions.decisions", "{decision}", "Decisions of parties of transactions", ["party", "protocol", "decision"]);
    private static readonly TaggedCounter _contradictions = new(_meter, "grainkeeper.transactions.contradictions", "{message}", "Decisions received by a party that has decided otherwise: participants disagree", []);
    private static readonly TaggedCounter _overloads = new(
        _meter, "grainkeeper.transactions.overloads", "{submission}", "Submissions that must wait for a limit", []);

    private static readonly TaggedCounter _prepared = new(_meter, "grainkeeper.transactions.prepared", "{transaction}", "Transactions that a tree led by this server has prepared and not finished", _byTree, falls: true);
    private static readonly TaggedCounter _lockedPaths = new(_meter, "grainkeeper.transactions.locked_paths", "{path}", "Paths that transactions have locked in a tree led by this server", _byTree, falls: true);
    private static readonly TaggedCounter _syncs = new(_meter, "grainkeeper.syncs", "{sync}", "Synchronizations with a leader", ["tree", "kind"]);
    private static readonly Histogram<double> _persist = _meter.CreateHistogram<double>("grainkeeper.persist.duration", "ms", "Time from queuing transactions for the disk until they are durable");

    private static readonly long[] _rootTreeEvents = new long[Enum.GetValues<RootTreeEvent>().Length];

    private static readonly ConcurrentDictionary<object, Func<IEnumerable<(string Participant, int Count, long Oldest)>>> _databases = new();

    private static int _removedTrees;

    static GrainKeeperMetrics()
    {
        _meter.CreateObservableGauge("grainkeeper.databases.prepared", () => Prepared(p => (long)p.Count), "{txn}", "Transactions that are prepared in a database that this server manages");
        _meter.CreateObservableGauge("grainkeeper.databases.prepared.age", () => Prepared(p => p.Oldest), "ms", "Age of the oldest prepared transaction");

        // Initialized to 0, so that the first contradiction shows as an increase.
        _contradictions.Add(0);
        _overloads.Add(0);
        _unknownSenders.Add(0);
        _linksBroken.Add(0);
    }

    /// <summary>The durations of all log flushes since the process started.</summary>
    public static LatencyHistogram Flushes { get; } = new();

    /// <summary>The durations of the completed elections of all trees, each from the loss of the leader.</summary>
    public static LatencyHistogram Elections { get; } = new();

    /// <summary>The durations of all snapshots written to disk.</summary>
    internal static LatencyHistogram Snapshots { get; } = new();

    /// <summary>The number of calls of <see cref="RemoveTree"/>.</summary>
    internal static int RemovedTrees => Volatile.Read(ref _removedTrees);

    internal static Meter Meter => _meter;

    /// <summary>Returns the number of events of a kind in the root tree since the process started.</summary>
    internal static long CountOf(RootTreeEvent what) => Interlocked.Read(ref _rootTreeEvents[(int)what]);

    /// <summary>Counts an event if it concerns the root tree.</summary>
    internal static void Count(RootTreeEvent what, string tree, long count = 1)
    {
        if (tree == TreeName.Root)
        {
            Interlocked.Add(ref _rootTreeEvents[(int)what], count);
        }
    }

    internal static void SnapshotWritten(TimeSpan took)
    {
        lock (Snapshots)
        {
            Snapshots.Add(took.Ticks / TimeSpan.TicksPerMicrosecond);
        }
    }

    /// <summary>Removes the totals of a deleted tree, so that exporters drop their series.</summary>
    internal static void RemoveTree(string tree)
    {
        foreach (var counter in new[] { _proposals, _rounds, _commits, _elections, _faults, _prepared, _lockedPaths, _syncs })
        {
            counter.Remove(tree);
        }

        Interlocked.Increment(ref _removedTrees);
    }

    internal static void Flushed(ReadOnlySpan<long> counts, TimeSpan took)
    {
        lock (Flushes)
        {
            Flushes.Add(counts, took.Ticks / TimeSpan.TicksPerMicrosecond);
        }
    }

    internal static void Proposed(string tree, int count)
    {
        _proposals.Add(count, tree);
        _rounds.Add(1, tree);
    }

    internal static void Committed(string tree, long count)
    {
        _commits.Add(count, tree);
        Count(RootTreeEvent.Commit, tree, count);
    }

    internal static void Elected(string tree, long milliseconds)
    {
        _elections.Add(1, tree);
        lock (Elections)
        {
            Elections.Add(milliseconds * 1_000);
        }
    }

    internal static void LinkBroken() => _linksBroken.Add(1);

    internal static void PeerAtFault(string tree) => _faults.Add(1, tree);

    internal static void UnknownPeerRejected() => _unknownSenders.Add(1);

    internal static void TransactionDecided(TransactionStateMachine machine, CommitProtocol protocol, Decision decision) => _decisions.Add(1, machine.Self.Kind.ToString(), protocol.ToString(), decision.ToString());

    internal static void TransactionContradicted() => _contradictions.Add(1);

    internal static void TransactionOverloaded() => _overloads.Add(1);

    internal static void TransactionsHeld(string tree, int prepared, int lockedPaths)
    {
        _prepared.Add(prepared, tree);
        _lockedPaths.Add(lockedPaths, tree);
    }

    internal static void Synced(string tree, string kind) => _syncs.Add(1, tree, kind);

    /// <summary>Registers a server's databases for the gauges, until the returned object is disposed.</summary>
    internal static IDisposable RegisterDatabases(Func<IEnumerable<(string Participant, int Count, long Oldest)>> measure)
    {
        var databaseMetricsRegistration = new DatabaseMetricsRegistration();
        _databases[databaseMetricsRegistration] = measure;
        return databaseMetricsRegistration;
    }

    internal static void Persisted(string tree, double milliseconds) => _persist.Record(milliseconds, new KeyValuePair<string, object?>("tree", tree));

    private static IEnumerable<Measurement<long>> Prepared(Func<(string Participant, int Count, long Oldest), long> value) =>
        _databases.Values.SelectMany(measure => measure()).Select(p => new Measurement<long>(value(p), new KeyValuePair<string, object?>("participant", p.Participant)));

    private sealed class DatabaseMetricsRegistration : IDisposable
    {
        public void Dispose() => _databases.TryRemove(this, out _);
    }
}

/// <summary>Events that ZooKeeper's metrics count and the meter does not.</summary>
internal enum RootTreeEvent
{
    /// <summary>This server learned that a transaction is committed.</summary>
    Commit,

    /// <summary>The server started to look for a leader.</summary>
    Looking,

    /// <summary>This server, as the leader, sent a learner the transactions that it lacked, or the point at which to truncate its log.</summary>
    SyncByLog,

    /// <summary>This server, as the leader, sent a learner a full snapshot.</summary>
    SyncBySnapshot,

    /// <summary>This server, as the leader, confirmed to a learner that a session is alive.</summary>
    SessionRevalidation,
}

/// <summary>Totals since the process started, by tags. An exporter that starts later still reads the complete totals. Thread-safe.</summary>
internal sealed class TaggedCounter
{
    private readonly ConcurrentDictionary<(string? First, string? Second, string? Third), StrongBox<long>> _totals = new();
    private readonly string[] _tags;

    /// <param name="meter">The meter.</param>
    /// <param name="name">The instrument's name.</param>
    /// <param name="unit">The unit.</param>
    /// <param name="description">The description, for people.</param>
    /// <param name="tags">The names of up to three tags.</param>
    /// <param name="falls">Whether the total may decrease.</param>
    public TaggedCounter(Meter meter, string name, string unit, string description, string[] tags, bool falls = false)
    {
        _tags = tags;
        if (falls)
        {
            meter.CreateObservableUpDownCounter(name, Measure, unit, description);
        }
        else
        {
            meter.CreateObservableCounter(name, Measure, unit, description);
        }
    }

    public void Add(long count, string? first = null, string? second = null, string? third = null) =>
        Interlocked.Add(ref _totals.GetOrAdd((first, second, third), static _ => new StrongBox<long>()).Value, count);

    /// <summary>Removes the totals with the given value in their first tag.</summary>
    public void Remove(string first)
    {
        foreach (var tags in _totals.Keys.Where(t => t.First == first))
        {
            _totals.TryRemove(tags, out _);
        }
    }

    private IEnumerable<Measurement<long>> Measure()
    {
        foreach (var ((first, second, third), total) in _totals)
        {
            string?[] values = [first, second, third];
            yield return new Measurement<long>(Interlocked.Read(ref total.Value), _tags.Select((tag, i) => new KeyValuePair<string, object?>(tag, values[i])));
        }
    }
}
