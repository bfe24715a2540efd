using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Replica;

/// <summary>Collects the metrics of one replica. Used by the event loop only, except for <see cref="Outstanding"/> and <see cref="Latest"/>, which any thread may read.</summary>
internal sealed class ReplicaMetrics(string tree, ClientMemoryLimiter memory, DataCapacity.Tree capacity)
{
    private const int MaxSamples = 1024;
    private const int MaxUnfinishedRoles = 1_000;
    private const int MaxEnlisted = 10_000;

    private const int MaxRecentEnlisted = 500;

    // The usual duration in ms of an enlisted transaction (one over a program's own database connections). Younger records are not examined.
    private const int UsualDuration = 1_000;

    // Records older than this many ms are examined first. The record of a committed TransactionScope remains for 15 s,
    // so under load thousands of younger records exist, which need not be decoded.
    private const int ScopeDuration = 20_000;

    // The cost of a quota or chroot, in addition to that of its bytes or records.
    private const int CostOfItem = 10;

    private readonly RollingMaximum<byte[]> _quotaShare = new(costOfStep: 20_000);
    private readonly RollingMaximum<int> _negatedEnlisted = new(MaxEnlisted);
    private readonly Queue<(long Token, long Ticks)> _unpersisted = new();
    private Zxid _committed;
    private bool _began;
    private long _nextSample;
    private long _outstanding;
    private long _waitingBytes;
    private int _prepared;
    private int _lockedPaths;
    private long _revalidations;
    private long[] _flushes = [];
    private TimeSpan _flushed;
    private volatile TreeSample? _latest;

    /// <summary>The number of requests in progress, as last sampled.</summary>
    public long Outstanding => Interlocked.Read(ref _outstanding);

    /// <summary>The replica as last sampled; null while it is not loaded.</summary>
    public TreeSample? Latest => _latest;

    /// <summary>Records that transactions were passed to the disk.</summary>
    public void Appended(long token, int count, bool leading)
    {
        if (leading)
        {
            GrainKeeperMetrics.Proposed(tree, count);
        }

        if (_unpersisted.Count < MaxSamples)
        {
            _unpersisted.Enqueue((token, TimeProvider.System.GetTimestamp()));
        }
    }

    /// <summary>Records that everything up to a token is durable.</summary>
    public void Persisted(long token)
    {
        while (_unpersisted.TryPeek(out var sample) && sample.Token <= token)
        {
            _unpersisted.Dequeue();
            GrainKeeperMetrics.Persisted(tree, TimeProvider.System.GetElapsedTime(sample.Ticks).TotalMilliseconds);
        }
    }

    /// <summary>Called when the replica ends or was loaded again: tokens restart.</summary>
    public void Reset()
    {
        _unpersisted.Clear();
        _latest = null;
        _flushes = [];
        _flushed = TimeSpan.Zero;
        CountLocks(0, 0);
        Waiting(0);
        capacity.SetBytes(0);
        capacity.SetRecords(default);
    }

    /// <summary>Sets the size of the client requests that the replica has received but not answered.</summary>
    public void Waiting(long bytes)
    {
        if (bytes != _waitingBytes)
        {
            memory.AddRequests(bytes - _waitingBytes);
            _waitingBytes = bytes;
        }
    }

    /// <summary>Marks the last sample as outdated, so that the next call of <see cref="Sample"/> replaces it: a replica without a leader may take no step for a long time.</summary>
    public void Invalidate() => _nextSample = 0;

    /// <summary>Samples the replica, at most once a second.</summary>
    /// <param name="core">The replica.</param>
    /// <param name="storage">Its storage; null when it has none.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Sample(ReplicaCore core, ReplicaStorage? storage, long now)
    {
        var bytes = core.TreeBytes;
        capacity.SetRecords(core.TransactionRecordSize);
        if (now < _nextSample)
        {
            var checksFiles = storage is not null && capacity.MustCheckFiles(storage);
            if (checksFiles)
            {
                capacity.ReduceDiskUsage(storage!, storage!.Metrics, core.Status.LastCommitted, now);
            }

            if (checksFiles || capacity.IsOutdated || capacity.HasChangedSignificantly(bytes))
            {
                capacity.SetBytes(bytes);
                capacity.UpdateReplica(core, now);
            }

            return;
        }

        _nextSample = now + 1000;
        var status = core.Status;
        var report = core.Report(ReplicaReportParts.None, 0);
        var files = storage?.Metrics ?? default;
        CountFlushes(files.FlushLatencies.Span, files.TotalFlush);
        _latest = new TreeSample(status, report, files, OldestInDoubt(core))
        {
            DataCapacity = Math.Min(core.DataCapacity.PersistentData, core.DataCapacity.Log),
            OldestEnlisted = OldestEnlisted(core),
            QuotaShare = HighestShare(core.Queries.Tree.Quotas),
        };
        capacity.SetBytes(bytes);
        if (storage is not null)
        {
            capacity.ReduceDiskUsage(storage, files, status.LastCommitted, now);
        }

        capacity.UpdateReplica(core, now);
        Interlocked.Exchange(ref _outstanding, status.Outstanding + status.Proposals);
        if (!_began)
        {
            // Transactions that were logged before this start may be committed only now, but were already counted before the restart.
            _committed = status.LastLogged;
            _began = true;
        }

        if (status.LastCommitted is var committed && committed > _committed)
        {
            GrainKeeperMetrics.Committed(tree, committed.Epoch == _committed.Epoch ? committed.Value - _committed.Value : committed.Counter);
            _committed = committed;
        }

        // The leader's count restarts with each leadership, so a value below the previous sample counts from 0.
        var revalidations = report.Leader?.SessionRevalidations ?? 0;
        GrainKeeperMetrics.Count(RootTreeEvent.SessionRevalidation, tree, revalidations - (revalidations < _revalidations ? 0 : _revalidations));
        _revalidations = revalidations;
        CountLocks(report.Leader?.PreparedTransactions ?? 0, report.Leader?.LockedPaths ?? 0);
    }

    private static long? OldestInDoubt(ReplicaCore core) => core.UnfinishedTransactionCount == 0 ? null : core.Report(ReplicaReportParts.UnfinishedTransactions, MaxUnfinishedRoles).UnfinishedTransactions
        .Where(c => c is { Decision: null, Since: > 0 }).Select(c => (long?)c.Since).Min();

    private static long? OldestEnlisted(ReplicaCore core, int parent)
    {
        return Find(ScopeDuration, MaxEnlisted) ?? Find(UsualDuration, MaxRecentEnlisted);

        long? Find(int age, int limit) => core.Queries.FindOldestChild(
            core.Queries.Tree.Store.PathOf(parent),
            DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - age,
            limit,
            data => EnlistedTransactionRecord.Decode(data)?.Unfinished.Any() != false);
    }

    private long? OldestEnlisted(ReplicaCore core)
    {
        var store = core.Queries.Tree.Store;
        return -(long?)_negatedEnlisted.Step(
            () => [.. store.RecordParents],
            parent => store.RecordParents.Contains(parent)
                ? (-OldestEnlisted(core, parent), CostOfItem + store.NumChildrenOf(parent))
                : (null, CostOfItem));
    }

    private double? HighestShare(QuotaTracker quotas) => _quotaShare.Step(
        quotas.ListTops, top => (quotas.UsedShareOf(top, out var parsed), CostOfItem + top.Length + parsed));

    // The storage's counters restart with each load, but the metrics of the process must not.
    private void CountFlushes(ReadOnlySpan<long> latencies, TimeSpan total)
    {
        var increments = latencies.ToArray();
        for (var i = 0; i < _flushes.Length; i++)
        {
            increments[i] -= _flushes[i];
        }

        GrainKeeperMetrics.Flushed(increments, total - _flushed);
        _flushes = latencies.ToArray();
        _flushed = total;
    }

    private void CountLocks(int prepared, int lockedPaths)
    {
        if (prepared != _prepared || lockedPaths != _lockedPaths)
        {
            GrainKeeperMetrics.TransactionsHeld(tree, prepared - _prepared, lockedPaths - _lockedPaths);
            (_prepared, _lockedPaths) = (prepared, lockedPaths);
        }
    }
}

/// <summary>Counts of one replica since the process started. Written by the event loop only.</summary>
internal sealed class ReplicaCounters
{
    public long Diffs { get; private set; }

    public long Truncations { get; private set; }

    public long Snapshots { get; private set; }

    public long Reloads { get; set; }

    /// <summary>Counts how a leader synchronizes this server.</summary>
    public void Count(ZabMessage message, string tree)
    {
        switch (message)
        {
            case ZabMessage.SyncDiff:
                Diffs++;
                GrainKeeperMetrics.Synced(tree, "diff");
                break;
            case ZabMessage.SyncTruncate:
                Truncations++;
                GrainKeeperMetrics.Synced(tree, "trunc");
                break;
            case ZabMessage.SyncSnapshot:
                Snapshots++;
                GrainKeeperMetrics.Synced(tree, "snap");
                break;
            default:
                break;
        }
    }
}
