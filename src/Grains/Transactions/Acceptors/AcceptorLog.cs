using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions.Acceptors;

/// <summary>
/// The log of this server's Paxos Commit acceptor, on the local disk. It is one file of frames, and a frame contains the operations that
/// arrived together. A frame is written only when the previous frame is durable, and its writes are confirmed only when it is durable
/// itself. When most records of the file are obsolete, the live records are copied to a new file, which replaces the old one by a rename.
/// </summary>
/// <remarks>
/// The log is compacted when it exceeds 4 MiB and less than half is needed. A failed write ends the server, and damage
/// replaces the log by a new one. On a full disk the acceptor is silent until there is space.
/// </remarks>
internal sealed class AcceptorLog : ITransactionRecordLog, IAsyncDisposable
{
    private const int RewriteAbove = 4 * 1024 * 1024;
    private const int MaxQueued = 100_000;
    private static readonly TimeSpan CloseLimit = TimeSpan.FromSeconds(30);

    private readonly Lock _gate = new();
    private readonly IFileSystem _files;
    private readonly string _directory;
    private readonly string _identity;
    private readonly Action<Exception> _fail;
    private readonly IDisposable _lock;
    private readonly SerialWorker _worker = new("gk-acceptor", MaxQueued);
    private readonly TransactionRecordTable _live;
    private List<(AcceptorLogOperation Operation, TaskCompletionSource<bool>? Done)> _pending = [];
    private readonly ExtentFile _extent;
    private DurableExtent _written;
    private bool _posted;
    private AcceptorLogFile _file;
    private long _liveBytes;
    private long _memoryBytes;
    private readonly int _rewriteAbove;
    private bool _failed;

    private AcceptorLog(
        IFileSystem files,
        string directory,
        string identity,
        IDisposable held,
        AcceptorLogFile file,
        TransactionRecordTable live,
        Action<Exception> fail,
        int rewriteAbove)
    {
        (_files, _directory, _identity, _lock, _file, _live, _fail, _rewriteAbove) = (files, directory, identity, held, file, live, fail, rewriteAbove);
        _memoryBytes = live.MemoryBytes;
        if (!files.FileExists(Path.Combine(directory, AcceptorHorizonFile.Name)))
        {
            AcceptorHorizonFile.Write(files, directory, AcceptorHorizonFile.Read(files, directory));
        }

        (_extent, _written) = (new ExtentFile(files, directory), file.Extent);
        if (_extent.IsIntact())
        {
            RecordExtent(flush: true);
        }
        else
        {
            _extent.Replace(_written);
        }
    }

    /// <inheritdoc/>
    public long Bytes => Volatile.Read(ref _memoryBytes);

    /// <summary>Returns the records found when the log was opened. Call it before the first write.</summary>
    public TransactionRecordTable CopyRecords() => _live.Copy();

    /// <summary>Opens the log of a directory, and creates the directory if it is missing.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">The directory.</param>
    /// <param name="cluster">The ensemble's name, stored in the files.</param>
    /// <param name="server">The server, stored in the files.</param>
    /// <param name="fail">Called when the disk fails. The content of the log is then unknown, so the server must stop.</param>
    /// <param name="rewriteAbove">The file size in bytes above which obsolete records are removed.</param>
    /// <exception cref="StorageException">The directory cannot be used, belongs to another server, or contains damaged durable data.</exception>
    public static AcceptorLog Open(IFileSystem files, string directory, string cluster, ServerId server, Action<Exception> fail, int rewriteAbove = RewriteAbove)
    {
        files.CreateDirectory(directory);
        var held = files.Lock(directory);
        try
        {
            var identity = $"cluster {cluster}, server {server}";
            var (live, bytes) = (new TransactionRecordTable(), 0L);
            var file = AcceptorLogFile.Open(files, directory, identity, operation => bytes += Apply(live, operation));
            return new AcceptorLog(files, directory, identity, held, file, live, fail, rewriteAbove)
            {
                _liveBytes = bytes,
            };
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    /// <inheritdoc/>
    public Task<bool> WriteAsync(long incarnation, KeyedTransactionRecord entry)
    {
        var done = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        Add(AcceptorLogOperation.Write(entry), done);
        return done.Task;
    }

    /// <inheritdoc/>
    public void Append(long incarnation, KeyedTransactionRecord entry) => Add(AcceptorLogOperation.Write(entry), null);

    /// <inheritdoc/>
    public void Forget(long incarnation, TransactionRoleKey key) => Add(AcceptorLogOperation.Forget(key), null);

    /// <inheritdoc/>
    public Task<IReadOnlyList<TransactionRecord>?> ReadAsync(long incarnation, TransactionRoleKey key)
    {
        var done = new TaskCompletionSource<IReadOnlyList<TransactionRecord>?>(TaskCreationOptions.RunContinuationsAsynchronously);
        if (!_worker.TryPost(() => done.SetResult(_failed ? null : _live.Find(key)?.Records() ?? [])))
        {
            done.SetResult(null);
        }

        return done.Task;
    }

    /// <summary>Reads the files, and writes them again from memory if they are damaged.</summary>
    /// <param name="pace">Receives the number of bytes read, and waits to limit the rate.</param>
    /// <returns>The damaged file or directory, or null.</returns>
    public string? Verify(Action<long> pace)
    {
        var extent = Written();
        if (!_files.DirectoryExists(_directory))
        {
            return null;
        }

        var isDamaged = !AcceptorLogFile.IsIntact(_files, _directory, extent, pace)
            && Written().Last.Epoch == extent.Last.Epoch;
        Post(() =>
        {
            if (!_extent.IsIntact())
            {
                _extent.Replace(_file.Extent);
            }

            if (isDamaged)
            {
                Rewrite();
            }

            RecordExtent(flush: true);
        });
        return IncarnationFile.Repair(_directory) ?? (isDamaged ? _directory : null);

        DurableExtent Written()
        {
            lock (_gate)
            {
                return _written;
            }
        }
    }

    /// <summary>Writes the pending operations, and closes the log.</summary>
    public async ValueTask DisposeAsync()
    {
        Post(() => RecordExtent(flush: true));
        await Task.Factory.StartNew(() => _worker.Close(CloseLimit), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        _file.Dispose();
        _lock.Dispose();
    }

    /// <returns>The change in the size of the live records, in bytes.</returns>
    private static long Apply(TransactionRecordTable live, AcceptorLogOperation operation)
    {
        if (operation.Entry is { } entry)
        {
            live.Append(operation.Key, entry);
            return entry.Length;
        }

        return -live.Forget(operation.Key)?.Entries.Sum(e => (long)e.Length) ?? 0;
    }

    private void Add(AcceptorLogOperation operation, TaskCompletionSource<bool>? done)
    {
        bool post;
        lock (_gate)
        {
            _pending.Add((operation, done));
            post = !_posted;
            _posted = true;
        }

        if (post && !_worker.TryPost(Flush))
        {
            // The log is closed: no thread will write the operation.
            Flush(isOpen: false);
        }
    }

    private void RecordExtent(bool flush)
    {
        _extent.Raise(_file.Extent, flush);
        lock (_gate)
        {
            _written = _file.Extent;
        }
    }

    private void Post(Action work) => _worker.TryPost(() =>
    {
        try
        {
            if (!_failed)
            {
                work();
            }
        }
        catch (DiskFullException)
        {
            // The next verification tries again.
        }
        catch (Exception e)
        {
            _failed = true;
            _fail(e);
        }
    });

    private void Flush() => Flush(isOpen: true);

    private void Flush(bool isOpen)
    {
        List<(AcceptorLogOperation Operation, TaskCompletionSource<bool>? Done)> taken;
        lock (_gate)
        {
            taken = _pending;
            _pending = [];
            _posted = false;
        }

        var isDurable = isOpen && !_failed && TryWrite(taken);
        foreach (var (_, done) in taken)
        {
            done?.TrySetResult(isDurable);
        }
    }

    private bool TryWrite(List<(AcceptorLogOperation Operation, TaskCompletionSource<bool>? Done)> taken)
    {
        try
        {
            if (!_file.TryWrite(taken.ConvertAll(t => t.Operation)))
            {
                // The disk is full. Fail only these writes: an acceptor that does not answer delays one transaction,
                // whereas stopping the server would affect all transactions.
                Retain(taken);
                return false;
            }

            foreach (var (operation, _) in taken)
            {
                _liveBytes += Apply(_live, operation);
            }

            Volatile.Write(ref _memoryBytes, _live.MemoryBytes);
            if (_file.Length > _rewriteAbove && _file.Length > _liveBytes * 2)
            {
                Rewrite();
            }

            RecordExtent(flush: false);
            return true;
        }
        catch (Exception e)
        {
            // After a failed flush the kernel may have dropped the written pages, so the write must not be repeated.
            _failed = true;
            _fail(e);
            return false;
        }
    }

    /// <summary>Queues the deletions of a failed write again, so that the next write includes them.</summary>
    private void Retain(List<(AcceptorLogOperation Operation, TaskCompletionSource<bool>? Done)> taken)
    {
        lock (_gate)
        {
            _pending.InsertRange(0, taken.Where(t => t.Operation.Entry is null));
        }
    }

    private void Rewrite()
    {
        try
        {
            var operations = _live.SnapshotWithAges().SelectMany(role => role.Entries
                .Select(entry => new AcceptorLogOperation(role.Key, entry.ToArray()))
                .DefaultIfEmpty(AcceptorLogOperation.Forget(role.Key)));
            _file = AcceptorLogFile.Replace(_files, _directory, _identity, _file, operations);
        }
        catch (DiskFullException)
        {
            // The old file stays valid. The next write tries again.
        }
    }
}

/// <summary>The directory of a server's acceptor log and incarnation number, beside the trees' directories.</summary>
/// <param name="options">The server.</param>
internal sealed class AcceptorDirectory(GrainKeeperServerOptions options)
{
    private readonly string _path = Path.Combine(options.DataDirectory, ".acceptor");

    /// <summary>Opens the log. A damaged one is replaced, as after the loss of the disk.</summary>
    /// <param name="logger">Receives the damage.</param>
    /// <param name="fail">Called when the disk fails.</param>
    /// <exception cref="StorageException">See <see cref="AcceptorLog.Open"/>.</exception>
    public AcceptorLog Open(ILogger logger, Action<Exception> fail)
    {
        var files = DiskFileSystem.Instance;
        try
        {
            return AcceptorLog.Open(files, _path, options.ClusterId, options.Self, fail);
        }
        catch (StorageCorruptException e)
        {
            logger.LogCritical(
                "The acceptor is damaged, and begins a new log. It abstains from earlier transactions. {Damage}",
                e.Message);
            AcceptorLogFile.SetAside(files, _path);
            return AcceptorLog.Open(files, _path, options.ClusterId, options.Self, fail);
        }
    }

    /// <summary>Reads the horizon. The log must be open.</summary>
    public AcceptorHorizon ReadHorizon() => AcceptorHorizonFile.Read(DiskFileSystem.Instance, _path);

    /// <summary>Stores the horizon durably.</summary>
    public void WriteHorizon(AcceptorHorizon horizon) =>
        AcceptorHorizonFile.Write(DiskFileSystem.Instance, _path, horizon);

    /// <summary>Returns the number of a new incarnation of the acceptor.</summary>
    /// <remarks>
    /// Ballots contain this number, and no ballot may be reused. Earlier versions stored no number for the acceptor, and used its start time
    /// instead. That time is close to the incarnation number of the root tree's replica, so the new number is also kept above the replica's number.
    /// </remarks>
    public long NextIncarnation() => IncarnationFile.Next(
        _path,
        DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(),
        IncarnationFile.Last(TreeDirectories.Of(options.DataDirectory, TreeName.Root, Zxid.Zero)));
}
