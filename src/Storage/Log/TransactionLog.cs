using System.Diagnostics;
using System.Security.Cryptography;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>
/// The segmented log, used only by the writer thread. Readers use <see cref="Catalog"/>, which shows the durable part. Every start and every truncation
/// continues in a new segment with a new salt, so that truncated records can never become valid again.
/// </summary>
internal sealed class TransactionLog : IDisposable
{
    private const int BufferSize = 1024 * 1024;
    private const int Growth = 4;

    /// <summary>
    /// A segment takes at most the free space divided by this number, or <see cref="MinFittedCapacity"/>, because the
    /// active segment and the spare one cannot be purged.
    /// </summary>
    private const int FreeSpaceDivisor = 16;

    private const int MinFittedCapacity = 256 * 1024;

    private readonly IFileSystem _files;
    private readonly StorageOptions _options;
    private readonly Action<int>? _prepareSpare;
    private readonly SegmentPreallocator _spare;
    private readonly byte[] _buffer;
    private int _buffered;
    private LogSegment? _active;
    private IFileWriter? _file;
    private int _capacity;
    private int _nextCapacity;
    private long _writeOffset;
    private long _durableOffset;
    private int _unsyncedTxns;
    private bool _marked = true;
    private volatile bool _isPrepared;

    /// <summary>Continues the log at the end found by recovery.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="options">The directory and limits.</param>
    /// <param name="catalog">The segments found.</param>
    /// <param name="prepareSpare">Starts to prepare a spare segment of the given size in the background; null disables this.</param>
    public TransactionLog(IFileSystem files, StorageOptions options, LogCatalog catalog, Action<SegmentPreallocator, int>? prepareSpare)
    {
        _files = files;
        _options = options;
        Catalog = catalog;
        LastAppended = catalog.LastDurable;
        _buffer = new byte[Math.Min(BufferSize, options.SegmentBytes)];
        Pool = new SegmentPool(files, options);
        _spare = new SegmentPreallocator(files, options, Pool);
        _prepareSpare = prepareSpare is null ? null : size => prepareSpare(_spare, size);
        PrepareSpare(Fit(options.FirstSegmentBytes));
    }

    public LogCatalog Catalog { get; }

    public SegmentPool Pool { get; }

    public FlushStatistics Statistics { get; } = new();

    /// <summary>The number of segments begun.</summary>
    public long Rolls { get; private set; }

    /// <summary>The last zxid passed to <see cref="Append"/>, durable or not.</summary>
    public Zxid LastAppended { get; private set; }

    /// <summary>The number of bytes appended since the last <see cref="Sync"/>.</summary>
    public long UnsyncedBytes => _writeOffset + _buffered - _durableOffset;

    /// <summary>The number of bytes that can be appended even if the disk is full. Thread-safe.</summary>
    public long PreallocatedBytes => _spare.Size + (_isPrepared ? Math.Max(0, _capacity - Volatile.Read(ref _writeOffset)) : 0);

    /// <summary>Appends a transaction, which is durable after <see cref="Sync"/>.</summary>
    public void Append(Txn txn)
    {
        Invariant.That(
            LastAppended.IsDirectlyBefore(txn.Zxid),
            $"transaction {txn.Zxid} cannot follow {LastAppended} in the log: transactions would be missing between them");
        if (txn.Payload.Length > _options.MaxTxnBytes)
        {
            throw new StorageException(
                $"transaction {txn.Zxid} has {txn.Payload.Length} bytes, more than the limit of {_options.MaxTxnBytes}: raise MaxTxnBytes on every server");
        }

        var size = LogFormat.RecordSize(txn.Payload.Length);
        if (_active is null || (_writeOffset + _buffered + size > _capacity && _writeOffset + _buffered > LogFormat.HeaderSize))
        {
            Roll(txn.Zxid);
        }

        Write(txn.Zxid, (uint)txn.Kind, txn.Payload.Span);
        Catalog.Index(_active!, txn.Zxid, _writeOffset + _buffered - size);
        LastAppended = txn.Zxid;
        _unsyncedTxns++;
        _marked = false;
    }

    /// <summary>Makes all appended records durable, and visible to readers.</summary>
    public void Sync()
    {
        if (_active is null || UnsyncedBytes == 0)
        {
            return;
        }

        var bytes = UnsyncedBytes;
        WriteOut();
        var began = Stopwatch.GetTimestamp();
        _file!.FlushData();
        Statistics.Flushed(Stopwatch.GetElapsedTime(began), _unsyncedTxns, bytes);
        _durableOffset = _writeOffset;
        _unsyncedTxns = 0;
        Catalog.Extend(_active, _durableOffset, LastAppended);
        if (_durableOffset > _capacity / 4)
        {
            PrepareSpare(_nextCapacity);
        }
    }

    /// <summary>Appends a mark which states that everything before it is durable, and makes the mark durable.</summary>
    public void AppendDurabilityMark()
    {
        Sync();
        if (_active is null || _marked)
        {
            return;
        }

        // Among the old bytes of a reused file, a single valid record counts as chance. Two prove what precedes them.
        for (var left = _active.Header.IsReused ? 2 : 1; left > 0; left--)
        {
            Write(LastAppended, LogFormat.MarkType, []);
        }

        Sync();
        _marked = true;
    }

    /// <summary>Truncates the log after a zxid, durably. All records must be durable before the call.</summary>
    /// <param name="keepUpTo">The last zxid to keep.</param>
    /// <param name="set">The prefix for the names of segments that are removed as a whole.</param>
    public void Truncate(Zxid keepUpTo, string set)
    {
        Invariant.That(UnsyncedBytes == 0, $"the log is truncated while {UnsyncedBytes} bytes are not flushed");
        if (keepUpTo >= LastAppended)
        {
            return;
        }

        CloseActive();

        // Newest first, each durably: at any moment the remaining log is a prefix of the old one.
        foreach (var segment in Catalog.SegmentsAfter(keepUpTo))
        {
            Catalog.Remove(segment);
            if (_files.FileExists(segment.Path))
            {
                _files.Rename(segment.Path, Path.Combine(_options.Directory, set + Path.GetFileName(segment.Path)));
            }

            _files.FlushDirectory(_options.Directory);
        }

        if (Catalog.Newest is { } newest && newest.Last > keepUpTo)
        {
            CutSegment(newest, keepUpTo);
        }

        Invariant.That(Catalog.LastDurable == keepUpTo, $"the log was truncated to {keepUpTo} but ends at {Catalog.LastDurable}");
        LastAppended = keepUpTo;
    }

    /// <summary>Forgets every segment: the state continues from an installed snapshot.</summary>
    public void Reset(Zxid zxid)
    {
        CloseActive();
        Catalog.Clear(zxid);
        LastAppended = zxid;
    }

    /// <summary>Whether records are appended to a segment. Thread-safe.</summary>
    public bool IsActive(LogSegment segment) => Volatile.Read(ref _active) == segment;

    /// <summary>Makes later records go to another segment. Fails while records wait for their flush.</summary>
    public bool TryClose(LogSegment segment)
    {
        if (IsActive(segment) && UnsyncedBytes == 0)
        {
            RemoveOldRecords(segment);
            CloseActive();
        }

        return !IsActive(segment);
    }

    /// <summary>Stops preparing spare segments. Thread-safe.</summary>
    public void CloseSpare() => _spare.Dispose();

    public void Dispose()
    {
        _spare.Dispose();
        _file?.Dispose();
        _file = null;
        _active = null;
    }

    private void CutSegment(LogSegment segment, Zxid keepUpTo)
    {
        using var file = _files.OpenWrite(segment.Path);
        var scanner = new RecordScanner(file, segment.Header.Salt, segment.Start, file.Length, segment.Header.After);
        while (scanner.Last != keepUpTo)
        {
            if (!scanner.MoveNext())
            {
                throw new StorageCorruptException(
                    segment.Path,
                    scanner.NextOffset,
                    $"{scanner.Damage ?? "the records end"} before zxid {keepUpTo}, after which the log must be truncated",
                    StorageCorruptException.TakeFromLeader);
            }
        }

        Catalog.Cut(segment, scanner.NextOffset, keepUpTo);
        file.SetLength(scanner.NextOffset);
        file.Flush();
    }

    private void Write(Zxid zxid, uint type, ReadOnlySpan<byte> payload)
    {
        var size = LogFormat.RecordSize(payload.Length);
        if (_buffered + size > _buffer.Length)
        {
            WriteOut();
        }

        if (size > _buffer.Length)
        {
            WriteOversized(zxid, type, payload);
            return;
        }

        var offset = _writeOffset + _buffered;
        LogFormat.WriteRecord(
            _buffer.AsSpan(_buffered), _active!.Header.Salt, offset, zxid.Value, type, (uint)(offset - _durableOffset), payload);
        _buffered += size;
    }

    /// <summary>Writes a record that is longer than the buffer. The buffer must be empty.</summary>
    private void WriteOversized(Zxid zxid, uint type, ReadOnlySpan<byte> payload)
    {
        LogFormat.WriteHeader(_buffer, _active!.Header.Salt, _writeOffset, zxid.Value, type, (uint)(_writeOffset - _durableOffset), payload);
        _buffered = LogFormat.RecordHeaderSize;
        WriteOut();
        _file!.Write(_writeOffset, payload);
        _writeOffset += payload.Length;
        _buffered = LogFormat.RecordSize(payload.Length) - LogFormat.RecordHeaderSize - payload.Length;
        _buffer.AsSpan(0, _buffered).Clear();
    }

    private void WriteOut()
    {
        if (_buffered == 0)
        {
            return;
        }

        _file!.Write(_writeOffset, _buffer.AsSpan(0, _buffered));
        _writeOffset += _buffered;
        _buffered = 0;
    }

    /// <summary>Starts the next segment. Makes the previous one durable first, so that damage in it is never mistaken for a torn tail.</summary>
    private void Roll(Zxid first)
    {
        var capacity = _active is null ? Fit(_options.FirstSegmentBytes) : _nextCapacity;
        if (_active is not null)
        {
            Sync();
            RemoveOldRecords(_active);
            CloseActive();
        }

        var spare = _spare.Take();
        var salt = BitConverter.ToUInt64(RandomNumberGenerator.GetBytes(8));
        var header = new LogSegmentHeader(salt, Catalog.NextSequence, LastAppended, first, spare is { IsReused: true });
        var file = spare?.File;
        _isPrepared = file is not null;
        if (file is null)
        {
            file = _files.Create(Path.Combine(_options.Directory, FileNames.NewSegment));
            Statistics.RolledUnprepared();
        }
        else
        {
            capacity = (int)file.Length;
        }

        _file = file;
        Span<byte> bytes = stackalloc byte[LogFormat.HeaderSize];
        header.Write(bytes);
        file.Write(0, bytes);
        file.Flush();

        // The file is renamed last, so that every visible segment has a durable header.
        var path = Path.Combine(_options.Directory, FileNames.LogSegment(first));
        _files.Rename(file.Path, path);
        _files.FlushDirectory(_options.Directory);

        // The file is opened again under its new name, so that later errors show that name. Direct I/O is used only for a preallocated file, because
        // direct writes that extend a file are slower than buffered ones.
        file.Dispose();
        _file = _isPrepared && _options.DirectIo ? _files.OpenDirect(path, LogFormat.HeaderSize) : _files.OpenWrite(path);
        _active = new LogSegment(path, header) { Index = new SparseIndex() };
        Catalog.Add(_active);
        Rolls++;
        _capacity = capacity;
        _nextCapacity = Fit((int)Math.Min(_options.SegmentBytes, (long)capacity * Growth));
        _writeOffset = _durableOffset = LogFormat.HeaderSize;
    }

    /// <summary>Truncates a reused file after its last record. Recovery accepts nonzero bytes after the last record only in the newest segment.</summary>
    private void RemoveOldRecords(LogSegment full)
    {
        if (full.Header.IsReused && _files.FileExists(full.Path))
        {
            using var file = _files.OpenWrite(full.Path);
            file.SetLength(full.End);
            file.Flush();
        }
    }

    private void CloseActive()
    {
        _file?.Dispose();
        _file = null;
        _active = null;
        _buffered = 0;
        _writeOffset = _durableOffset = 0;
        _marked = true;
    }

    private int Fit(int capacity) => _files.FreeSpace(_options.Directory) is { } free
        ? (int)Math.Min(capacity, Math.Max(MinFittedCapacity, free / FreeSpaceDivisor / 4096 * 4096))
        : capacity;

    private void PrepareSpare(int size)
    {
        if (_prepareSpare is not null && _spare.TryBegin())
        {
            _prepareSpare(size);
        }
    }
}

/// <summary>Counters of log flushes. The writer thread updates them, any thread can read them.</summary>
internal sealed class FlushStatistics
{
    private const int MaxSlowInARow = 16;

    private static readonly TimeSpan FastFlushLimit = TimeSpan.FromMilliseconds(1);

    private int _slowInARow;
    private long _flushes;
    private long _last;
    private long _longest;
    private long _total;
    private long _txns;
    private long _bytes;
    private long _unpreparedRolls;

    public long Flushes => Volatile.Read(ref _flushes);

    public TimeSpan Last => new(Volatile.Read(ref _last));

    /// <summary>Whether the disk is fast. A busy one exceeds the limit slightly at times, a slow one always.</summary>
    public bool IsFast => Last < 2 * FastFlushLimit && Volatile.Read(ref _slowInARow) < MaxSlowInARow;

    public TimeSpan Longest => new(Volatile.Read(ref _longest));

    public TimeSpan Total => new(Volatile.Read(ref _total));

    public long Txns => Volatile.Read(ref _txns);

    public long Bytes => Volatile.Read(ref _bytes);

    public long RollsWithoutPreallocation => Volatile.Read(ref _unpreparedRolls);

    public LatencyHistogram Latencies { get; } = new();

    public void Flushed(TimeSpan took, int txns, long bytes)
    {
        // _longest is written before _last. So a thread that reads Last and then Longest never sees Last exceed Longest.
        Volatile.Write(ref _longest, Math.Max(_longest, took.Ticks));
        Volatile.Write(ref _last, took.Ticks);
        Volatile.Write(ref _slowInARow, took < FastFlushLimit ? 0 : Math.Min(_slowInARow + 1, MaxSlowInARow));
        Volatile.Write(ref _total, _total + took.Ticks);
        Volatile.Write(ref _txns, _txns + txns);
        Volatile.Write(ref _bytes, _bytes + bytes);
        Latencies.Add(took.Ticks / TimeSpan.TicksPerMicrosecond);
        Volatile.Write(ref _flushes, _flushes + 1);
    }

    public void RolledUnprepared() => Volatile.Write(ref _unpreparedRolls, _unpreparedRolls + 1);
}
