using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage;

/// <summary>
/// Repairs a directory after a crash or a clean stop, and loads the state from it. Everything that it returns is durable: it first flushes data
/// that a killed process had written but not flushed. Recovery can be interrupted at any point and repeated.
/// </summary>
/// <remarks>
/// Damaged, unreadable or missing records up to a valid snapshot are skipped and logged, if the log after it is intact.
/// But a segment with a damaged header is unreadable, even if it begins below a snapshot. A replica is refused if a
/// needed part cannot be read, if its records are out of order, or if its directory belongs to another owner.
/// </remarks>
internal sealed class StorageRecovery
{
    private readonly IFileSystem _files;
    private readonly StorageOptions _options;
    private readonly IRecoveryTarget _state;
    private readonly ILogger _logger;
    private readonly LogRecovery _log;
    private readonly Queue<Txn> _recent = new();
    private readonly List<StorageCorruptException> _damaged = [];
    private long _recentBytes;
    private bool _hasReplayed;

    private StorageRecovery(IFileSystem files, StorageOptions options, IRecoveryTarget state, ILogger logger)
    {
        _files = files;
        _options = options;
        _state = state;
        _logger = logger;
        _log = new LogRecovery(files, options.Directory, logger);
    }

    public static RecoveryResult Run(IFileSystem files, StorageOptions options, IRecoveryTarget state, ILogger logger) =>
        new StorageRecovery(files, options, state, logger).Run();

    private RecoveryResult Run()
    {
        var directory = _options.Directory;
        if (_options.IsWitness)
        {
            _state.SetWitness();
        }

        RemoveTemporaryFiles();

        // A killed process may have created or renamed files without flushing the directory. Their names must be durable before anything relies on them.
        _files.FlushDirectory(directory);
        if (!ServerIdentity.Check(_files, _options))
        {
            Initialize();
        }

        if (DamagedReplicaQuarantine.IsEmptied(_files, directory))
        {
            throw new WrongDirectoryException(
                $"the files in {directory} were deleted while the server ran. " +
                "If the other servers have a leader, this replica copies the leader's data automatically. " +
                $"To put the files back, stop the server first, and delete '{FileNames.Lost}' when all are complete. " +
                "Without a leader, run 'gk recover' (docs/use/recovery.md)",
                isDamaged: true);
        }

        var accepted = EpochFile.Read(_files, directory, FileNames.AcceptedEpoch);
        var loss = OriginFiles.FindLoss(_files, directory) ?? throw new StorageCorruptException(
            Path.Combine(directory, FileNames.Loss),
            0,
            "it is not a record with a valid checksum",
            StorageCorruptException.TakeFromLeader);
        if (loss.Stage == LossStage.Abandoned
            && DamagedReplicaQuarantine.TryBringBack(_files, directory, _options.Server, _logger))
        {
            loss = default;
        }

        if (DamagedReplicaQuarantine.IsHistoryLost(_files, directory))
        {
            // A new witness starts in this state. Damage was reported when it was found.
            _logger.Log(
                _options.IsWitness ? LogLevel.Information : LogLevel.Warning,
                "{Directory} has no history: this replica is excluded from the quorum until a leader has sent it",
                directory);
            var lost = new RecoveredHistory(accepted, Epoch.None, Zxid.Zero, Zxid.Zero, [], IsLost: true);
            return new RecoveryResult(lost with { Loss = loss }, new LogCatalog([], Zxid.Zero), []);
        }

        if (Path.Combine(directory, FileNames.Diverged) is var mark && _files.FileExists(mark))
        {
            throw new StorageCorruptException(
                mark,
                0,
                "the replica's data differed from that of the majority",
                "With a quorum of the other servers running, this replica copies the leader's data automatically. "
                + "If they are lost, run 'gk recover' (docs/use/recovery.md)");
        }

        var current = EpochFile.Read(_files, directory, FileNames.CurrentEpoch);
        var id = OriginFiles.ReadId(_files, directory);
        var extent = DurableExtent.Read(_files, directory, current);
        if (SnapshotInstaller.FinishInterrupted(_files, directory, new SetAsideRecords(_files, directory, _logger)))
        {
            _logger.LogInformation("Finished the install of the leader's snapshot that a crash had interrupted");
        }

        var snapshots = FindSnapshots();
        var start = Load(snapshots, accepted, current, extent?.Last ?? Zxid.Zero);
        var last = _log.Last ?? start;
        if (extent is null && id.IsOriginal && current != Epoch.None && last == Zxid.Zero)
        {
            // The first leader of a root tree writes the server list, as soon as the history has its identity.
            throw Corrupt(directory, $"the replica has entered epoch {current}, but its log is missing");
        }

        if (id == HistoryId.None && extent is { Id: var known } && known != id)
        {
            _logger.LogError("Restored the missing file '{Name}' of {Directory}", FileNames.HistoryId, directory);
            OriginFiles.WriteId(_files, directory, id = known);
        }

        SetAsideDamaged();
        var catalog = new LogCatalog(_log.Segments, start);
        _logger.LogInformation(
            "Recovered {Directory}: snapshot {Snapshot}, log after {Oldest} up to {Last}, accepted epoch {Accepted}, current epoch {Current}",
            directory,
            start,
            catalog.Oldest,
            last,
            accepted,
            current);
        var history = new RecoveredHistory(accepted, current, last, catalog.Oldest, [.. _recent])
        {
            Id = id,
            Loss = loss,
            Rivals = OriginFiles.ReadRivals(_files, directory),
            EmptyReason = OriginFiles.ReadEmptyReason(_files, _options),
        };
        return new RecoveryResult(history, catalog, snapshots);
    }

    /// <summary>Loads a snapshot and the log after it, and returns the snapshot's zxid.</summary>
    private Zxid Load(List<SnapshotInfo> snapshots, Epoch accepted, Epoch current, Zxid durable)
    {
        StorageCorruptException? skipped = null;
        try
        {
            _log.Open(accepted, durable);
        }
        catch (StorageCorruptException e) when (snapshots.Count > 0)
        {
            skipped = e;
            _log.Open(accepted, durable, snapshots[^1].Zxid);
        }

        var start = LoadState(snapshots);
        var last = _log.Last ?? start;
        if (last < durable)
        {
            throw LogRecovery.Short(_options.Directory, 0, last, durable);
        }

        CheckEpochs(accepted, current, last);
        _state.ExpectReplay(_log.BytesAfter(start));
        try
        {
            _log.Replay(start, Replay, _state.Prefetch);
        }
        catch (StorageCorruptException e) when (snapshots.Count > 0 && skipped is null && !_hasReplayed)
        {
            skipped = e;
            _log.Open(accepted, durable, start);
            _log.Replay(start, Replay, _state.Prefetch);
        }

        if (skipped is not null)
        {
            _logger.LogError(
                "{File} is damaged at offset {Offset}: {What}. A snapshot replaces this part. Check the disk",
                skipped.File,
                skipped.Offset,
                skipped.What);
            _log.SetSkippedAside();
        }

        return start;
    }

    private void RemoveTemporaryFiles()
    {
        foreach (var name in _files.List(_options.Directory))
        {
            if (name.EndsWith(FileNames.TemporarySuffix, StringComparison.Ordinal))
            {
                _files.Delete(Path.Combine(_options.Directory, name));
            }
        }
    }

    /// <summary>Initializes a new directory: the epoch files first, the identity file last. A directory with an identity file but without epoch files is therefore certainly damaged.</summary>
    private void Initialize()
    {
        var directory = _options.Directory;
        var data = _files.List(directory).Where(n => n != FileNames.Lock && !IsInitialEpochFile(n)).ToList();
        if (data.Count > 0)
        {
            throw new WrongDirectoryException(
                $"data directory {directory} holds {data[0]} but no identity file '{FileNames.Identity}': its owner is unknown. " +
                "Give the server an empty directory, or restore the identity file",
                isDamaged: true)
            {
                IsForeign = !data.Exists(DamagedReplicaQuarantine.IsOwnFile),
            };
        }

        if (_options.HadData)
        {
            // The mark prevents the next process from mistaking this empty directory for that of a new server.
            DamagedReplicaQuarantine.MarkEmptied(_files, _options);
            return;
        }

        if (_options is { IsWitness: true, IsNew: false })
        {
            throw new EmptyWitnessException(directory);
        }

        EpochFile.Write(_files, directory, FileNames.AcceptedEpoch, Epoch.None);
        EpochFile.Write(_files, directory, FileNames.CurrentEpoch, Epoch.None);
        ServerIdentity.Write(_files, _options);
        if (_options.IsNew)
        {
            OriginFiles.MarkVoter(_files, directory);
        }

        _logger.LogInformation("Prepared the new data directory {Directory}", directory);
    }

    private bool IsInitialEpochFile(string name) =>
        name is FileNames.AcceptedEpoch or FileNames.CurrentEpoch && EpochFile.Read(_files, _options.Directory, name) == Epoch.None;

    private List<SnapshotInfo> FindSnapshots()
    {
        var found = new List<SnapshotInfo>();
        foreach (var name in _files.List(_options.Directory))
        {
            if (!FileNames.TryParseSnapshot(name, out var zxid))
            {
                continue;
            }

            var path = Path.Combine(_options.Directory, name);
            try
            {
                var info = SnapshotFileReader.ReadInfo(_files, path);
                found.Add(info.Zxid == zxid ? info : throw Corrupt(path, $"it is a snapshot of zxid {info.Zxid}, not of the one in its file name"));
            }
            catch (StorageCorruptException e)
            {
                _logger.LogCritical(e, "A snapshot is damaged");
                found.Add(new SnapshotInfo(path, zxid, End: null));
            }
        }

        return found;
    }

    /// <summary>Loads the newest valid snapshot that the log covers.</summary>
    /// <param name="snapshots">The snapshots found, in order. Damaged ones are removed from the list.</param>
    /// <returns>The snapshot's zxid; zero if the state starts empty.</returns>
    private Zxid LoadState(List<SnapshotInfo> snapshots)
    {
        while (snapshots.Count > 0)
        {
            var newest = snapshots[^1];
            CheckLogReaches(newest);
            CheckLogCovers(newest.Zxid);
            if (TryLoad(newest) is not { } damage)
            {
                return newest.Zxid;
            }

            _damaged.Add(damage);
            snapshots.RemoveAt(snapshots.Count - 1);
            if (_log.Last is not { } last || last < newest.Zxid || (snapshots.Count == 0 && _log.Segments[0].Header.After != Zxid.Zero))
            {
                throw damage;
            }

            _logger.LogCritical(
                damage,
                "Snapshot {File} is damaged: starting from {Fallback} instead. Check the disk",
                newest.Path,
                snapshots.Count > 0 ? snapshots[^1].Path : "an empty state, with the whole log");
        }

        CheckLogCovers(Zxid.Zero);
        return Zxid.Zero;
    }

    /// <summary>
    /// Checks that the log reaches the snapshot's <see cref="SnapshotInfo.End"/>. A snapshot gets its final name only when the log is durable up to
    /// that zxid, so a shorter log has lost transactions.
    /// </summary>
    private void CheckLogReaches(SnapshotInfo snapshot)
    {
        if (snapshot.End is not { } end || (_log.Last ?? snapshot.Zxid) >= end)
        {
            return;
        }

        throw _log.Segments.Count == 0
            ? Corrupt(snapshot.Path, $"the log is missing: it was durable up to zxid {end} when this snapshot was written")
            : Corrupt(
                _log.Segments[^1].Path,
                $"the log ends at zxid {_log.Last}, but it was durable up to {end} when snapshot {Path.GetFileName(snapshot.Path)} was written");
    }

    private void CheckLogCovers(Zxid zxid)
    {
        if (_log.Segments.Count > 0 && _log.Segments[0].Header.After > zxid)
        {
            throw Corrupt(
                _log.Segments[0].Path,
                $"the log begins after zxid {_log.Segments[0].Header.After}, but the newest valid snapshot ends at {zxid}" +
                (_damaged.Count > 0 ? $"; {_damaged[0].Message}" : string.Empty));
        }
    }

    private void CheckEpochs(Epoch accepted, Epoch current, Zxid last)
    {
        var path = Path.Combine(_options.Directory, FileNames.AcceptedEpoch);
        if (last.Epoch > accepted)
        {
            throw Corrupt(path, $"the log ends at zxid {last} of epoch {last.Epoch}, but only epoch {accepted} was ever accepted");
        }

        if (current > accepted)
        {
            throw Corrupt(path, $"the current epoch is {current}, but only epoch {accepted} was ever accepted");
        }
    }

    private StorageCorruptException? TryLoad(SnapshotInfo snapshot)
    {
        try
        {
            using var reader = SnapshotFileReader.Open(_files, snapshot.Path);
            var writer = _state.BeginRestore();
            var loader = new SnapshotLoader(reader, writer);
            try
            {
                loader.Load();
                if (reader.Zxid != snapshot.Zxid)
                {
                    return Corrupt(snapshot.Path, $"it is a snapshot of zxid {reader.Zxid}, not of the one in its file name");
                }

                writer.Complete(snapshot.Zxid);
                return null;
            }
            catch (FormatException e)
            {
                return new StorageCorruptException(
                    snapshot.Path, loader.Offset, $"the state cannot load a slice: {e.Message}", StorageCorruptException.TakeFromLeader);
            }
        }
        catch (StorageCorruptException e)
        {
            return e;
        }
    }

    /// <summary>Renames damaged snapshots, so that retention does not count them. They stay available for analysis until the next purge.</summary>
    private void SetAsideDamaged()
    {
        foreach (var damaged in _damaged)
        {
            _files.Rename(damaged.File, damaged.File + FileNames.DamagedSuffix);
        }

        if (_damaged.Count > 0)
        {
            _files.FlushDirectory(_options.Directory);
        }
    }

    /// <summary>
    /// Replays a transaction, and keeps a copy if it may be one of the recent transactions that stay in memory. No copy is made if the rest of the
    /// log (<paramref name="behind"/>, in bytes) is larger than the recent transactions can be, even with a durability mark after each of them. That
    /// size includes the zeros at the end of a segment, so fewer transactions than allowed may be kept. The method bypasses tiered compilation, like
    /// <see cref="RecordScanner.MoveNext"/>.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Replay(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload, long behind)
    {
        _hasReplayed = true;
        if (behind > _options.RecentBytes + ((_options.RecentTxns + 1L) * 2 * LogFormat.RecordSize(0))
            || payload.Length > _options.RecentBytes)
        {
            _recent.Clear();
            _recentBytes = 0;
            _state.Replay(zxid, kind, payload);
            return;
        }

        var txn = new Txn(zxid, kind, payload.ToArray());
        _state.Replay(txn);
        _recent.Enqueue(txn);
        _recentBytes += txn.Payload.Length;
        while (_recent.Count > _options.RecentTxns || _recentBytes > _options.RecentBytes)
        {
            _recentBytes -= _recent.Dequeue().Payload.Length;
        }
    }

    private static StorageCorruptException Corrupt(string path, string what) =>
        new(path, 0, what, StorageCorruptException.TakeFromLeader);
}

/// <summary>Receives the state that <see cref="ReplicaStorage.Open(StorageOptions, IRecoveryTarget, IStorageListener, Microsoft.Extensions.Logging.ILogger?)"/> reads from the disk: first at most one snapshot, then the log.</summary>
internal interface IRecoveryTarget
{
    /// <summary>Called first if the directory belongs to a witness, which keeps no tree.</summary>
    void SetWitness()
    {
    }

    /// <summary>
    /// Starts to build the state from a snapshot's slices. If the snapshot turns out to be damaged, storage drops the writer without calling
    /// <see cref="IStateWriter.Complete"/>, and calls this method again for an older snapshot.
    /// </summary>
    IStateWriter BeginRestore();

    /// <summary>Reports the size of the log after the snapshot, so that the state can allocate memory for it at once.</summary>
    /// <param name="bytes">The approximate size of all transactions that will be replayed, in bytes.</param>
    void ExpectReplay(long bytes)
    {
    }

    /// <summary>Announces a transaction that will soon be replayed, so that the state can load what it needs into the processor's cache. It must not change the state.</summary>
    /// <param name="payload">The payload, valid until the method returns. Its checksum is not yet verified, so it may contain any bytes.</param>
    /// <returns>Whether another transaction may be announced before the next one is replayed.</returns>
    bool Prefetch(ReadOnlySpan<byte> payload) => false;

    /// <summary>
    /// Applies a transaction of the log. Called in zxid order, once for each transaction after the snapshot's zxid. A fuzzy snapshot may already contain
    /// some of them. The payload belongs to this transaction and may be kept.
    /// </summary>
    /// <param name="txn">The transaction.</param>
    void Replay(Txn txn);

    /// <summary>Same as <see cref="Replay(Txn)"/>, but the payload is only valid during the call: most transactions of a long log are not needed later.</summary>
    /// <param name="zxid">The transaction's zxid.</param>
    /// <param name="kind">Whether ZAB itself must read the payload.</param>
    /// <param name="payload">The payload, valid until the method returns.</param>
    void Replay(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload) => Replay(new Txn(zxid, kind, payload.ToArray()));
}

/// <summary>Loads a replica's state from a storage directory.</summary>
/// <param name="state">An empty state.</param>
internal sealed class ReplicaRecoveryTarget(ReplicaState state) : IRecoveryTarget
{
    /// <summary>Creates a target with a new, empty state.</summary>
    public ReplicaRecoveryTarget()
        : this(new ReplicaState())
    {
    }

    public ReplicaState State => state;

    public void SetWitness() => State.IsWitness = true;

    public IStateWriter BeginRestore() => State.BeginRestore();

    public void ExpectReplay(long bytes) => State.ExpectReplay(bytes);

    public bool Prefetch(ReadOnlySpan<byte> payload) => State.Prefetch(payload);

    public void Replay(Txn txn) => State.Replay(txn);

    public void Replay(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload) => State.Replay(zxid, kind, payload);
}

/// <summary>The result of recovery, and the state from which writing continues.</summary>
internal sealed record RecoveryResult(RecoveredHistory History, LogCatalog Catalog, IReadOnlyList<SnapshotInfo> Snapshots);
