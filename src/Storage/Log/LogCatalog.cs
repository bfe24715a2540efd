using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Storage.Log;

/// <summary>
/// The catalog of the segments on disk and their durable parts, shared by the writer, readers and the purge. Every member takes the lock. This class
/// never accesses the disk.
/// </summary>
internal sealed class LogCatalog
{
    private readonly List<LogSegment> _segments;
    private Zxid _base;

    /// <summary>Creates the catalog from the result of recovery.</summary>
    /// <param name="segments">The segments, in order and contiguous.</param>
    /// <param name="snapshot">The zxid of the snapshot that the log continues, used if there are no segments.</param>
    public LogCatalog(IEnumerable<LogSegment> segments, Zxid snapshot)
    {
        _segments = [.. segments];
        _base = snapshot;
    }

    public Lock Gate { get; } = new();

    /// <summary>The lowest zxid after which the log is complete.</summary>
    public Zxid Oldest
    {
        get
        {
            lock (Gate)
            {
                return _segments.Count == 0 ? _base : _segments[0].Header.After;
            }
        }
    }

    /// <summary>The last durable zxid of the log, or of the snapshot when the log is empty.</summary>
    public Zxid LastDurable
    {
        get
        {
            lock (Gate)
            {
                return LastDurableLocked;
            }
        }
    }

    public LogSegment? Newest
    {
        get
        {
            lock (Gate)
            {
                return _segments.Count == 0 ? null : _segments[^1];
            }
        }
    }

    public long NextSequence
    {
        get
        {
            lock (Gate)
            {
                return _segments.Count == 0 ? 1 : _segments[^1].Header.Sequence + 1;
            }
        }
    }

    public (int Segments, long Bytes) Size
    {
        get
        {
            lock (Gate)
            {
                return (_segments.Count, _segments.Sum(s => s.End));
            }
        }
    }

    /// <summary>The segments with their present ends, without leases.</summary>
    public IReadOnlyList<LeasedSegment> All
    {
        get
        {
            lock (Gate)
            {
                return _segments.ConvertAll(s => new LeasedSegment(s, s.End, s.Last));
            }
        }
    }

    private Zxid LastDurableLocked => _segments.Count == 0 ? _base : _segments[^1].Last;

    public void Add(LogSegment segment)
    {
        lock (Gate)
        {
            Invariant.That(LastDurableLocked == segment.Header.After, $"segment {segment.Path} does not follow {LastDurableLocked}");
            _segments.Add(segment);
        }
    }

    /// <summary>
    /// Adds the offset of a record to the sparse index of the active segment. Only the writer thread calls this method and changes that index, so the
    /// method can read the index without the lock.
    /// </summary>
    public void Index(LogSegment active, Zxid zxid, long offset)
    {
        if (active.Index!.ShouldAdd(offset))
        {
            lock (Gate)
            {
                active.Index.Add(zxid, offset);
            }
        }
    }

    public void Extend(LogSegment segment, long end, Zxid last)
    {
        lock (Gate)
        {
            segment.End = end;
            segment.Last = last;
        }
    }

    /// <summary>Returns the segments that contain only transactions after a zxid, newest first.</summary>
    public IReadOnlyList<LogSegment> SegmentsAfter(Zxid zxid)
    {
        lock (Gate)
        {
            return [.. _segments.Where(s => s.Header.After >= zxid).Reverse()];
        }
    }

    public void Remove(LogSegment segment)
    {
        lock (Gate)
        {
            if (_segments.Count == 1)
            {
                _base = segment.Header.After;
            }

            segment.IsInvalidated = true;
            _segments.Remove(segment);
        }
    }

    public void Cut(LogSegment segment, long end, Zxid last)
    {
        lock (Gate)
        {
            segment.IsInvalidated = true;
            segment.Index?.CutAt(end);
            var rest = new LogSegment(segment.Path, segment.Header)
            {
                Start = segment.Start,
                End = end,
                Last = last,
                Index = segment.Index,
            };
            _segments[_segments.IndexOf(segment)] = rest;
        }
    }

    /// <summary>Removes all segments. The log then continues after <paramref name="snapshot"/>.</summary>
    public void Clear(Zxid snapshot)
    {
        lock (Gate)
        {
            foreach (var segment in _segments)
            {
                segment.IsInvalidated = true;
            }

            _segments.Clear();
            _base = snapshot;
        }
    }

    /// <summary>Removes a closed segment and all older ones, even if readers need them.</summary>
    public IReadOnlyList<LogSegment> RemoveUpTo(LogSegment segment)
    {
        lock (Gate)
        {
            var removed = _segments[..(_segments.IndexOf(segment) + 1)];
            foreach (var old in removed)
            {
                (old.IsInvalidated, _base) = (true, old.Last);
            }

            _segments.RemoveRange(0, removed.Count);
            return removed;
        }
    }

    /// <summary>Removes the oldest segment if no reader needs it and all its transactions are covered by a snapshot of the given zxid. Always keeps the last segment.</summary>
    public LogSegment? RemoveOldest(Zxid snapshot)
    {
        lock (Gate)
        {
            if (_segments.Count < 2 || _segments[0].Leases > 0 || _segments[1].Header.After > snapshot)
            {
                return null;
            }

            var oldest = _segments[0];
            oldest.IsInvalidated = true;
            _segments.RemoveAt(0);
            return oldest;
        }
    }

    /// <summary>
    /// Returns the segments that contain transactions after a zxid, each with a lease; null if the log starts later.
    /// </summary>
    /// <param name="after">The zxid.</param>
    /// <param name="andNewest">Whether to include the newest segment in any case, because new records may be appended to it.</param>
    public IReadOnlyList<LeasedSegment>? Lease(Zxid after, bool andNewest = false)
    {
        lock (Gate)
        {
            if (after < (_segments.Count == 0 ? _base : _segments[0].Header.After))
            {
                return null;
            }

            var leased = _segments
                .Where((s, i) => s.Last > after || (andNewest && i == _segments.Count - 1))
                .Select(s => new LeasedSegment(s, s.End, s.Last)).ToArray();
            foreach (var lease in leased)
            {
                lease.Segment.Leases++;
            }

            return leased;
        }
    }

    public void Release(IEnumerable<LeasedSegment> leases)
    {
        lock (Gate)
        {
            foreach (var lease in leases)
            {
                lease.Segment.Leases--;
            }
        }
    }
}

/// <summary>The state of one segment on disk. The log's lock guards everything except the constructor's parameters.</summary>
/// <param name="path">The path of its file.</param>
/// <param name="header">Its header.</param>
internal sealed class LogSegment(string path, LogSegmentHeader header)
{
    public string Path { get; } = path;

    public LogSegmentHeader Header { get; } = header;

    /// <summary>The offset of the record after the zxid in <see cref="Header"/>. Damage may precede it.</summary>
    public long Start { get; init; } = LogFormat.HeaderSize;

    /// <summary>The offset after its last durable record.</summary>
    public long End { get; set; } = LogFormat.HeaderSize;

    /// <summary>The zxid of its last durable record.</summary>
    public Zxid Last { get; set; } = header.After;

    /// <summary>
    /// The index of record offsets. For a segment written before this process started, it is null until the segment is read for the first time.
    /// </summary>
    public SparseIndex? Index { get; set; }

    /// <summary>The number of readers and leases that need this segment and all later ones.</summary>
    public int Leases { get; set; }

    /// <summary>Whether the segment was truncated or deleted after a reader looked it up. The reader must then discard its result.</summary>
    public bool IsInvalidated { get; set; }
}

/// <summary>A segment that must not be purged, with its durable end when the lease was taken.</summary>
/// <param name="Segment">The segment.</param>
/// <param name="End">The offset after its last durable record; at most the file's length.</param>
/// <param name="Last">That record's zxid.</param>
internal readonly record struct LeasedSegment(LogSegment Segment, long End, Zxid Last);

/// <summary>Keeps the log after a zxid from being purged until disposed.</summary>
internal sealed class LogLease : IDisposable
{
    private readonly LogCatalog _catalog;
    private IReadOnlyList<LeasedSegment>? _leases;

    private LogLease(LogCatalog catalog, IReadOnlyList<LeasedSegment> leases)
    {
        _catalog = catalog;
        _leases = leases;
    }

    public static LogLease? Take(LogCatalog catalog, Zxid after) =>
        catalog.Lease(after, andNewest: true) is { } leases ? new LogLease(catalog, leases) : null;

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _leases, null) is { } leases)
        {
            _catalog.Release(leases);
        }
    }
}

/// <summary>A sparse index of a segment: the offset of about one record per 32 KiB. Not thread-safe; the log's lock guards it.</summary>
internal sealed class SparseIndex
{
    private const int Spacing = 32 * 1024;

    private readonly List<(Zxid Zxid, long Offset)> _entries = [];

    /// <summary>Whether a record is far enough from the previous entry.</summary>
    public bool ShouldAdd(long offset) => _entries.Count == 0 || offset >= _entries[^1].Offset + Spacing;

    /// <summary>Adds a record if it is far enough from the previous entry.</summary>
    public void Add(Zxid zxid, long offset)
    {
        if (ShouldAdd(offset))
        {
            _entries.Add((zxid, offset));
        }
    }

    /// <summary>Returns the offset at which to start reading for every record after a zxid; the segment's start if the index has no earlier entry.</summary>
    public long StartFor(Zxid after)
    {
        int low = 0, high = _entries.Count;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            if (_entries[middle].Zxid <= after)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low == 0 ? LogFormat.HeaderSize : _entries[low - 1].Offset;
    }

    /// <summary>Removes the entries at or after an offset.</summary>
    public void CutAt(long offset) => _entries.RemoveAll(e => e.Offset >= offset);
}
