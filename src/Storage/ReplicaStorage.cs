using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Storage;

/// <summary>
/// Stores one replica durably: log, snapshots and epoch files in one locked directory. <see cref="Execute"/> queues the disk effects of the
/// replica's core in order. A writer thread, or the caller's own thread (<see cref="WriteOnCallingThread"/>), executes them with group commit and reports the highest durable token. See docs/inside/storage.md.
/// </summary>
internal sealed class ReplicaStorage : IAsyncDisposable
{
    private const int ReaderJobs = 1024;

    /// <summary>The time in ms between two writes of the extent while the log is busy. They are not flushed.</summary>
    private const int ExtentInterval = 250;

    private static readonly TimeSpan CloseLimit = TimeSpan.FromSeconds(30);

    private readonly StorageOptions _options;
    private readonly IFileSystem _files;
    private readonly IStorageListener _listener;
    private readonly ILogger _logger;
    private readonly IDisposable _lock;
    private readonly StorageEngine _engine;
    private readonly LogReader _reader;
    private readonly GroupCommitQueue _queue;
    private readonly SerialWorker _spares;
    private readonly SerialWorker _snapshotWorker;
    private readonly SerialWorker _readWorker;
    private readonly Thread _writer;

    /// <summary>Guards the reports to the listener, so that nothing is confirmed after a failure.</summary>
    private readonly Lock _reports = new();

    private readonly Lock _snapshotGate = new();
    private PendingSnapshot? _snapshot;

    /// <summary>
    /// The last zxid in the queue or the log. It is updated only after the transaction is queued. So if a thread reads this value and then
    /// <see cref="GroupCommitQueue.Added"/>, that count includes the transaction.
    /// </summary>
    private long _lastQueued;

    private long _reported;
    private long _nextExtent;
    private int _isPurging;
    private Exception? _failure;
    private Task? _closing;

    private ReplicaStorage(
        StorageOptions options, IFileSystem files, RecoveryResult recovered, IStorageListener listener, ILogger logger, IDisposable directoryLock)
    {
        _options = options;
        _files = files;
        _listener = listener;
        _logger = logger;
        _lock = directoryLock;
        Recovered = recovered.History;
        _lastQueued = recovered.History.LastLogged.Value;
        _queue = new GroupCommitQueue(options.MaxQueuedBytes, TimeSpan.FromMilliseconds(options.MaxQueueWait));
        var name = $"{options.Tree}/{options.Server}";
        _spares = new SerialWorker($"log space {name}", capacity: 1);
        _snapshotWorker = new SerialWorker($"snapshot {name}", capacity: 16);
        _readWorker = new SerialWorker($"log reader {name}", ReaderJobs);
        _engine = new StorageEngine(files, options, recovered, PrepareSpare, logger);
        Verifier = new ReplicaVerifier(files, options, _engine, logger);
        _reader = new LogReader(files, _engine.Log.Catalog, logger);
        _writer = new Thread(Write) { IsBackground = true, Name = $"log writer {name}", Priority = ThreadPriority.AboveNormal };
        _writer.Start();
    }

    /// <summary>The history found on disk.</summary>
    public RecoveredHistory Recovered { get; }

    /// <summary>
    /// Whether the calling thread has disk effects left to execute: it is the writer thread and the queue is not empty, or it has taken effects and
    /// not finished them.
    /// </summary>
    public bool HasPendingWritesOnCallingThread => Thread.CurrentThread == _writer ? _queue.Bytes > 0 : _queue.IsTakenByCallingThread;

    /// <summary>Whether the last flush was so fast that waking the writer thread would add considerably to the duration of the next flush.</summary>
    public bool IsFlushFast => _engine.Log.Statistics.IsFast;

    /// <summary>Whether so much data is queued that <see cref="Execute"/> may block.</summary>
    public bool IsBusy => _queue.Bytes > _options.MaxQueuedBytes / 8;

    /// <summary>The bytes that were passed to the log since it was opened, and are durable or queued.</summary>
    internal long LoggedBytes => _engine.Log.Statistics.Bytes + _queue.Bytes;

    /// <summary>The number of flushes of the log since it was opened. Thread-safe.</summary>
    internal long Flushes => _engine.Log.Statistics.Flushes;

    /// <summary>Finds and repairs damage.</summary>
    internal ReplicaVerifier Verifier { get; }

    /// <summary>The files. Only its thread-safe members may be used.</summary>
    internal StorageEngine Engine => _engine;

    /// <summary>The number of snapshots completed since the storage was opened.</summary>
    internal long SnapshotsWritten => _engine.Snapshots.Written;

    /// <summary>The time in ms for which the present write has not finished; 0 without one. Thread-safe.</summary>
    public long UnfinishedWriteTime => _queue.TakenFor;

    /// <summary>The current counters. Thread-safe.</summary>
    public StorageMetrics Metrics
    {
        get
        {
            var flushes = _engine.Log.Statistics;
            var (segments, bytes) = _engine.Log.Catalog.Size;
            return new StorageMetrics(
                flushes.Flushes,
                flushes.Last,
                flushes.Longest,
                flushes.Total,
                flushes.Txns,
                flushes.Bytes,
                _queue.Bytes,
                segments,
                bytes,
                _engine.Snapshots.Count,
                _engine.Snapshots.Written,
                flushes.RollsWithoutPreallocation)
            {
                FlushLatencies = flushes.Latencies.Counts,
                PreallocatedBytes = _engine.Log.PreallocatedBytes,
                LastSnapshot = _engine.Snapshots.Last,
                DamagedFiles = Verifier.Found,
                SetAsideAlarms = _engine.Alarms,
            };
        }
    }

    /// <summary>
    /// Locks the directory (and creates it if it is missing), completes or undoes operations that a crash interrupted, loads snapshot and log into
    /// <paramref name="state"/>, and starts the writer thread. Blocks while it reads the disk.
    /// </summary>
    /// <param name="options">The directory and limits.</param>
    /// <param name="state">An empty state, which this method fills.</param>
    /// <param name="listener">Receives durable tokens and a failure.</param>
    /// <param name="logger">Receives messages for the operator.</param>
    /// <exception cref="DirectoryInUseException">Another process uses the directory.</exception>
    /// <exception cref="WrongDirectoryException">The directory belongs to another server, tree or ensemble.</exception>
    /// <exception cref="StorageCorruptException">Durable data is damaged or missing.</exception>
    /// <exception cref="StorageException">The disk fails.</exception>
    /// <exception cref="ArgumentException">An option is out of range.</exception>
    public static ReplicaStorage Open(StorageOptions options, IRecoveryTarget state, IStorageListener listener, ILogger? logger = null) =>
        Open(options, state, listener, logger, DiskFileSystem.Instance);

    internal static ReplicaStorage Open(
        StorageOptions options, IRecoveryTarget state, IStorageListener listener, ILogger? logger, IFileSystem files)
    {
        options.Validate();
        files.CreateDirectory(options.Directory);
        var directoryLock = files.Lock(options.Directory);
        try
        {
            var log = logger ?? NullLogger.Instance;
            return new ReplicaStorage(options, files, StorageRecovery.Run(files, options, state, log), listener, log, directoryLock);
        }
        catch
        {
            directoryLock.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Queues a disk effect: <see cref="ZabEffect.Append"/>, <see cref="ZabEffect.TruncateLog"/>, <see cref="ZabEffect.WriteAcceptedEpoch"/>,
    /// <see cref="ZabEffect.WriteHistoryId"/>, <see cref="ZabEffect.WriteLoss"/>,
    /// <see cref="ZabEffect.WriteCurrentEpoch"/>, <see cref="ZabEffect.BeginSnapshotInstall"/>, <see cref="ZabEffect.SnapshotInstallChunk"/>,
    /// <see cref="ZabEffect.CommitSnapshotInstall"/> or <see cref="ZabEffect.AbandonSnapshotInstall"/>. Returns immediately unless more than
    /// <see cref="StorageOptions.MaxQueuedBytes"/> are queued. After a failure or <see cref="DisposeAsync"/>, effects are dropped and never confirmed.
    /// Not thread-safe: one call at a time.
    /// </summary>
    /// <param name="effect">The effect.</param>
    /// <param name="wakesWriter">
    /// Whether to wake the writer thread. Pass false only if a call of <see cref="WriteOnCallingThread"/> is certain to follow.
    /// </param>
    /// <exception cref="ArgumentException">The effect is not one of these.</exception>
    public void Execute(ZabEffect effect, bool wakesWriter = true)
    {
        var last = Volatile.Read(ref _lastQueued);
        switch (effect)
        {
            case ZabEffect.Append append:
                last = append.Txns[^1].Zxid.Value;
                break;
            case ZabEffect.TruncateLog truncate:
                // The snapshot in progress is abandoned now, not when the effect is executed. Otherwise it could complete in the meantime, and it may
                // contain changes of the truncated transactions.
                AbandonSnapshot();
                last = Math.Min(last, truncate.KeepUpTo.Value);
                break;
            case ZabEffect.CommitSnapshotInstall install:
                AbandonSnapshot();
                last = install.Zxid.Value;
                break;
            case ZabEffect.BeginSnapshotInstall:
                // A snapshot in progress would keep the old tree in memory.
                AbandonSnapshot();
                break;

            case ZabEffect.WriteAcceptedEpoch or ZabEffect.WriteCurrentEpoch
                or ZabEffect.SnapshotInstallChunk or ZabEffect.AbandonSnapshotInstall or ZabEffect.WriteHistoryId
                or ZabEffect.WriteLoss:
                break;
            default:
                throw new ArgumentException($"{effect.GetType().Name} is not a disk effect", nameof(effect));
        }

        if (!_queue.Add(effect, wakesWriter))
        {
            Fail(new StorageException(
                $"the disk of {_options.Directory} has made no progress for {_options.MaxQueueWait} ms with {_queue.Bytes} bytes queued: " +
                "check the disk, then start the server again. Acknowledged writes are not lost"));
        }

        Volatile.Write(ref _lastQueued, last);
    }

    /// <summary>
    /// Executes the queued effects on the calling thread. For a single transaction this is cheaper than waking the writer thread. Does nothing if
    /// another thread is already writing. Blocks while the disk works, and calls the listener on the calling thread.
    /// </summary>
    public void WriteOnCallingThread()
    {
        if (_queue.TakeOnCallingThread() is not { } effects)
        {
            return;
        }

        try
        {
            CarryOut(effects);
        }
        catch (Exception e)
        {
            Fail(e);
            if (_queue.IsTakenByCallingThread)
            {
                _queue.Done();
            }
        }
    }

    /// <summary>
    /// Reads durable transactions on another thread, for <see cref="ZabEffect.ReadLog"/>.
    /// </summary>
    /// <param name="after">Only transactions after this zxid are read.</param>
    /// <param name="upTo">The last zxid to read.</param>
    /// <param name="maxBytes">The approximate maximum of payload bytes. Returns at least one transaction if there is one.</param>
    /// <returns>
    /// The transactions, contiguous; empty if none is durable yet; null if the log starts later, is damaged at this place, or too
    /// many reads are queued: the learner then needs a snapshot.
    /// </returns>
    public Task<IReadOnlyList<Txn>?> ReadLogAsync(Zxid after, Zxid upTo, int maxBytes)
    {
        var result = new TaskCompletionSource<IReadOnlyList<Txn>?>(TaskCreationOptions.RunContinuationsAsynchronously);
        var posted = _readWorker.TryPost(() =>
        {
            try
            {
                result.SetResult(_reader.Read(after, upTo, maxBytes));
            }
            catch (Exception e)
            {
                result.SetException(e);
            }
        });
        return posted ? result.Task : Task.FromResult<IReadOnlyList<Txn>?>(null);
    }

    /// <summary>The zxid after which the log begins. The log contains all later transactions.</summary>
    public Zxid Oldest => _engine.Log.Catalog.Oldest;

    /// <summary>Keeps the log after a zxid from being purged until disposed, for a learner that reads it in several parts.</summary>
    /// <returns>Null if the log starts later.</returns>
    public IDisposable? LeaseLog(Zxid after) => LogLease.Take(_engine.Log.Catalog, after);

    /// <summary>Starts a snapshot, and abandons one that is in progress.</summary>
    /// <param name="zxid">The last transaction that is certainly included in it.</param>
    public SnapshotWriter BeginSnapshot(Zxid zxid)
    {
        var last = new Zxid(Volatile.Read(ref _lastQueued));
        Invariant.That(zxid <= last, $"a snapshot of zxid {zxid} is ahead of the log, which ends at {last}");
        var snapshot = new PendingSnapshot(_files, _engine.Snapshots, _options.Directory, zxid);
        lock (_snapshotGate)
        {
            if (_snapshot is { } previous)
            {
                previous.Abandon();
                _ = RunForSnapshot(previous, () => false);
            }

            _snapshot = snapshot;
        }

        return new SnapshotWriter(this, snapshot);
    }

    /// <summary>
    /// Deletes, in the background, the older snapshots and log segments that are kept only as a fallback for a damaged newest snapshot. Call it to
    /// free space when the disk is nearly full.
    /// </summary>
    /// <param name="committed">A committed zxid. No truncation of the log can remove this transaction or an earlier one.</param>
    /// <param name="purged">Called afterwards, on the snapshot thread.</param>
    /// <returns>False if an earlier purge has not begun yet, or the snapshot thread is too busy.</returns>
    public bool PurgeSuperseded(Zxid committed, Action purged)
    {
        // Purges must not fill the queue, which would make a snapshot fail.
        if (Interlocked.Exchange(ref _isPurging, 1) == 1)
        {
            return false;
        }

        var isPosted = _snapshotWorker.TryPost(() => Try(() =>
        {
            Volatile.Write(ref _isPurging, 0);
            _engine.Snapshots.PurgeSuperseded(committed);
            purged();
        }));
        if (!isPosted)
        {
            Volatile.Write(ref _isPurging, 0);
        }

        return isPosted;
    }

    /// <summary>Executes the queued effects, marks the log as cleanly closed, and releases the directory. Waits at most 30 seconds for a hanging disk.</summary>
    public ValueTask DisposeAsync()
    {
        // The queue is closed on the calling thread, so that later effects are dropped even if the closing thread starts late.
        _queue.Close(drop: false);
        lock (_reports)
        {
            _closing ??= Task.Factory.StartNew(Close, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        }

        return new ValueTask(_closing);
    }

    /// <summary>Runs a step of a snapshot on the snapshot thread. If the snapshot was abandoned, deletes its file instead.</summary>
    internal Task<bool> RunForSnapshot(PendingSnapshot snapshot, Func<bool> step)
    {
        var result = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        var posted = _snapshotWorker.TryPost(() =>
        {
            try
            {
                if (Volatile.Read(ref _failure) is null && !snapshot.IsAbandoned && step())
                {
                    result.SetResult(true);
                    return;
                }

                snapshot.Dispose();
            }
            catch (DiskFullException e) when (!snapshot.IsPublishing)
            {
                GiveUp(snapshot, e);
            }
            catch (Exception e)
            {
                snapshot.Abandon();
                Fail(e);
            }

            result.SetResult(false);
        });
        return posted ? result.Task : Task.FromResult(false);
    }

    internal Task<bool> CompleteSnapshot(PendingSnapshot snapshot)
    {
        // The zxid is read before the count, so that the counted effects include all transactions up to that zxid.
        var end = new Zxid(Volatile.Read(ref _lastQueued));
        var executed = _queue.Added;
        return RunForSnapshot(snapshot, () => _queue.WaitUntilDone(executed) && snapshot.Complete(end));
    }

    /// <summary>
    /// Abandons a snapshot because the disk is full. Without the snapshot the log only becomes longer, so the server continues as long as the log
    /// itself has space.
    /// </summary>
    private void GiveUp(PendingSnapshot snapshot, DiskFullException cause)
    {
        _logger.LogError(
            cause,
            "The disk of {Directory} has no space for a snapshot: it is abandoned, and the next scheduled one tries again. Free space soon: without snapshots the log is never purged, and this server stops when no space is left for the log",
            _options.Directory);
        snapshot.Abandon();
        Try(snapshot.Dispose);
    }

    /// <summary>Runs background work on the disk, unless storage has already failed. An exception makes storage fail.</summary>
    private void Try(Action work)
    {
        try
        {
            if (Volatile.Read(ref _failure) is null)
            {
                work();
            }
        }
        catch (Exception e)
        {
            Fail(e);
        }
    }

    private void AbandonSnapshot()
    {
        lock (_snapshotGate)
        {
            _snapshot?.Abandon();
        }
    }

    private void PrepareSpare(SegmentPreallocator spare, int size) => _spares.TryPost(() => Try(() =>
    {
        try
        {
            BallastFile.Create(_files, _options.Directory);
            spare.Prepare(size);
        }
        catch (DiskFullException e)
        {
            _logger.LogError(e, "The disk of {Directory} is too full to preallocate log space: the log grows with each write, which is slower. Free space soon", _options.Directory);
        }
    }));

    private void Write()
    {
        try
        {
            var idle = _options.IdleMarkAfter == 0 ? (TimeSpan?)null : TimeSpan.FromMilliseconds(_options.IdleMarkAfter);
            while (_queue.Take(idle) is { } effects)
            {
                if (Volatile.Read(ref _failure) is not null)
                {
                    return;
                }

                if (effects.Count == 0)
                {
                    _engine.MarkDurable();
                    _queue.Done();
                    continue;
                }

                CarryOut(effects);
            }

            if (Volatile.Read(ref _failure) is null)
            {
                _engine.MarkDurable();
            }
        }
        catch (Exception e)
        {
            Fail(e);
        }
    }

    private void CarryOut(IReadOnlyList<ZabEffect> effects)
    {
        foreach (var effect in effects)
        {
            _engine.Execute(effect);
            Report(_engine.DurableToken);
        }

        _engine.Sync();
        if (Environment.TickCount64 >= _nextExtent)
        {
            _nextExtent = Environment.TickCount64 + ExtentInterval;
            _engine.RecordExtent(flush: false);
        }

        var durable = _engine.DurableToken;
        _queue.Done();
        Report(durable);
    }

    private void Report(long token)
    {
        if (token <= Volatile.Read(ref _reported))
        {
            return;
        }

        lock (_reports)
        {
            // Two threads may report at the same time: one may start to write before the other has reported its own writes.
            if (_failure is null && token > _reported)
            {
                _reported = token;
                _listener.Persisted(token);
            }
        }
    }

    private void Fail(Exception cause)
    {
        var error = cause as StorageException
            ?? new StorageException($"storage in {_options.Directory} failed: {cause.Message}", cause);
        lock (_reports)
        {
            if (_failure is not null)
            {
                return;
            }

            Volatile.Write(ref _failure, error);
        }

        _logger.LogCritical(error, "Storage failed; this server no longer accepts or acknowledges writes");
        _queue.Close(drop: true);
        AbandonSnapshot();
        if (error.InnerException is FileNotFoundException or DirectoryNotFoundException)
        {
            MarkIfEmptied();
        }

        _listener.Failed(error);
    }

    /// <summary>
    /// Marks the directory if its files were deleted. Otherwise the next process would mistake it for the directory of a new server. Call this method
    /// only after an error about a missing file. After any other error the disk may hang, and accessing it could prevent the process from ending.
    /// </summary>
    private void MarkIfEmptied()
    {
        try
        {
            if (!_files.FileExists(Path.Combine(_options.Directory, FileNames.Identity)))
            {
                _files.CreateDirectory(_options.Directory);
                DamagedReplicaQuarantine.MarkEmptied(_files, _options);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            _logger.LogCritical(
                e,
                "The files in {Directory} were deleted while the server ran, and the directory cannot be marked: restore it before the next start, because a server with an empty one votes without the writes that it acknowledged",
                _options.Directory);
        }
    }

    private void Close()
    {
        AbandonSnapshot();
        var stopped = _writer.Join(CloseLimit);
        PendingSnapshot? snapshot;
        lock (_snapshotGate)
        {
            snapshot = _snapshot;
        }

        if (snapshot is not null)
        {
            _ = RunForSnapshot(snapshot, () => false);
        }

        _engine.Log.CloseSpare();
        stopped &= _snapshotWorker.Close(CloseLimit) & _spares.Close(CloseLimit) & _readWorker.Close(CloseLimit);
        if (!stopped)
        {
            // The directory stays locked: a write in progress must not overlap with those of a new owner.
            _logger.LogCritical("The disk of {Directory} hangs; its lock is released only when the process ends", _options.Directory);
            return;
        }

        _engine.Dispose();
        if (_failure is null)
        {
            try
            {
                _files.Delete(Path.Combine(_options.Directory, FileNames.SpareSegment));
                _engine.Log.Pool.Clear();
                BallastFile.Delete(_files, _options.Directory);
            }
            catch (Exception e) when (e is IOException or StorageException)
            {
                // Everything confirmed is already durable; the next start deletes the remaining files.
            }
        }

        _lock.Dispose();
    }
}

/// <summary>Receives the results of disk effects. Called on storage threads, or within <see cref="ReplicaStorage.Execute"/>: implementations must return quickly and never block.</summary>
internal interface IStorageListener
{
    /// <summary>Reports that all disk effects with a token up to this one are durable. Tokens only increase. Calls never overlap.</summary>
    /// <param name="token">The highest such token.</param>
    void Persisted(long token);

    /// <summary>
    /// Reports that a write or flush failed, or that the disk is full or hangs. Storage no longer accepts or confirms effects. The host must end the process
    /// with this error: the state in memory may be ahead of the disk, and a failed flush must never be repeated. Called once.
    /// </summary>
    /// <param name="error">The error with the operation, the file and the remedy.</param>
    void Failed(Exception error);
}

/// <summary>
/// Writes a snapshot of the replica's own state. The snapshot thread does the writing, so that it never delays a log flush. For a single caller, which
/// must await each call before the next. A snapshot that is not completed leaves no files.
/// </summary>
internal sealed class SnapshotWriter
{
    private readonly ReplicaStorage _storage;
    private readonly PendingSnapshot _snapshot;

    internal SnapshotWriter(ReplicaStorage storage, PendingSnapshot snapshot)
    {
        _storage = storage;
        _snapshot = snapshot;
    }

    /// <summary>The zxid of the snapshot. Recovery replays the log after it.</summary>
    public Zxid Zxid => _snapshot.Zxid;

    /// <summary>Writes the next slice. Recovery returns the slices one by one, exactly as written.</summary>
    /// <param name="slice">The slice, which must not change until the task is completed.</param>
    /// <returns>True when the slice is written; false if the snapshot was abandoned in the meantime (because of a truncation, an install, a failure or a newer snapshot): stop writing.</returns>
    public Task<bool> AppendAsync(ReadOnlyMemory<byte> slice) => _storage.RunForSnapshot(_snapshot, () => _snapshot.Append(slice.Span));

    /// <summary>
    /// Waits until all effects queued before this call are durable, and then makes the snapshot durable and usable. Afterwards it purges obsolete
    /// snapshots and log segments.
    /// </summary>
    /// <returns>False if the snapshot was abandoned.</returns>
    public Task<bool> CompleteAsync() => _storage.CompleteSnapshot(_snapshot);

    /// <summary>Abandons the snapshot and deletes its file.</summary>
    public void Abandon()
    {
        _snapshot.Abandon();
        _ = _storage.RunForSnapshot(_snapshot, () => false);
    }
}

/// <summary>The counters of storage since it was opened.</summary>
/// <param name="Flushes">The number of log flushes (fdatasync).</param>
/// <param name="LastFlush">The duration of the last flush.</param>
/// <param name="LongestFlush">The duration of the longest flush.</param>
/// <param name="TotalFlush">The total duration of all flushes.</param>
/// <param name="TxnsAppended">The number of transactions made durable.</param>
/// <param name="BytesAppended">The number of log bytes made durable.</param>
/// <param name="QueuedBytes">The number of bytes queued for the disk.</param>
/// <param name="Segments">The number of log segments on disk.</param>
/// <param name="LogBytes">The size of their records, in bytes.</param>
/// <param name="Snapshots">The number of snapshots on disk.</param>
/// <param name="SnapshotsWritten">The number of snapshots completed, including installed ones.</param>
/// <param name="RollsWithoutPreallocation">The number of segment changes for which the next segment was not preallocated in time.</param>
internal readonly record struct StorageMetrics(
    long Flushes,
    TimeSpan LastFlush,
    TimeSpan LongestFlush,
    TimeSpan TotalFlush,
    long TxnsAppended,
    long BytesAppended,
    long QueuedBytes,
    int Segments,
    long LogBytes,
    int Snapshots,
    long SnapshotsWritten,
    long RollsWithoutPreallocation)
{
    /// <summary>The histogram of flush durations, with the bounds of <see cref="LatencyHistogram"/>.</summary>
    public ReadOnlyMemory<long> FlushLatencies { get; init; }

    /// <summary>The number of bytes that can be appended to the log even if the disk is full.</summary>
    public long PreallocatedBytes { get; init; }

    /// <summary>The zxid of the newest snapshot; null if none exists.</summary>
    public Zxid? LastSnapshot { get; init; }

    /// <summary>The number of files in which the verification has found damage.</summary>
    internal int DamagedFiles { get; init; }

    /// <summary>The number of sets of records that are set aside, and may contain acknowledged writes.</summary>
    internal int SetAsideAlarms { get; init; }
}
