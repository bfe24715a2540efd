namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Computes how much more memory the trees of this process may use. The memory in use is estimated as the size of the
/// heap after its last full collection, plus the growth of the trees since then. Thread-safe.
/// </summary>
/// <remarks>
/// The reserve is a seventh of the heap: at least 64 MB, or a third of a small heap, and at most 2 GB. Ephemeral nodes,
/// containers and values of up to 1 KB may use half of it. If the process has no memory limit, an eighth of the memory
/// that it uses (at most 1 GB) must stay free on the machine.
/// </remarks>
/// <param name="read">Reads the size of the heap.</param>
/// <param name="collect">Starts a garbage collection up to a generation, without waiting for it.</param>
internal sealed class MemoryCapacity(Func<HeapUsage> read, Action<int> collect)
{
    /// <summary>A change counts as large if it reaches the heap's limit, or its reserve, divided by this number.</summary>
    private const int LargeChangeDivisor = 16;

    private const int SignificantChangeDivisor = 128;
    private const int Interval = 500;
    private const int MinCollectionInterval = 1_000;
    private const int MaxCollectionInterval = 60_000;

    /// <summary>
    /// The number of collections that confirm a change. The first collection that ends after the change may have started before it, but the second cannot have.
    /// </summary>
    private const int CollectionsToConfirm = 2;

    /// <summary>Milliseconds between collections on a machine that has no memory left. Only a collection measures the free memory.</summary>
    private const int LowMemoryCollectionInterval = 2_000;

    private readonly Lock _gate = new();
    private long _trees;
    private HeapUsage _last;
    private long _treesBefore;
    private long _treesThen;
    private long _nextMeasurement;
    private long _lastCollection;
    private long _nextCollection;
    private int _collectionInterval = MinCollectionInterval;
    private bool _isMeasured = true;
    private bool _isFull;
    private int _pendingConfirmations;
    private long _unconfirmedLive;
    private long _unconfirmedTrees;

    /// <summary>The memory of this process. Several servers in one process share its heap.</summary>
    public static MemoryCapacity OfProcess { get; } = new(
        HeapUsage.Measure, static generation => ThreadPool.UnsafeQueueUserWorkItem(static g => GC.Collect(g, GCCollectionMode.Forced, blocking: g == 0), generation, preferLocal: false));

    /// <summary>The limit of the heap.</summary>
    public long Limit
    {
        get
        {
            lock (_gate)
            {
                return _last.Limit;
            }
        }
    }

    /// <summary>
    /// A tree that has grown or shrunk by this many bytes should report its size immediately, because a change between
    /// two measurements of the heap may be counted twice.
    /// </summary>
    public long SignificantChange => Math.Max(1, Limit / SignificantChangeDivisor);

    /// <summary>The estimated size of all trees.</summary>
    public long TreeBytes
    {
        get
        {
            lock (_gate)
            {
                return _trees;
            }
        }
    }

    /// <summary>The live bytes at the last full collection, plus the growth of the trees since then.</summary>
    public long EstimatedLive
    {
        get
        {
            lock (_gate)
            {
                return _last.Live + _trees - _treesThen;
            }
        }
    }

    /// <summary>Records the number of bytes by which a tree has grown or shrunk.</summary>
    public void AddTreeBytes(long bytes)
    {
        lock (_gate)
        {
            _trees += bytes;
        }
    }

    /// <summary>Counts a tree that was loaded. The last collection may have measured all, some or none of it.</summary>
    public void AddLoadedTree(long bytes)
    {
        lock (_gate)
        {
            if (_last.Limit == 0)
            {
                MeasureHeap();
            }

            (_trees, _treesThen, _treesBefore) = (_trees + bytes, _treesThen + bytes, _treesBefore + bytes);
            if (bytes >= _last.Limit / LargeChangeDivisor)
            {
                (_nextCollection, _isMeasured) = (0, false);
            }
        }
    }

    /// <summary>Returns the bytes by which persistent and ephemeral data may still grow; negative if the trees are already too large.</summary>
    /// <param name="now">Monotonic ms.</param>
    public (long Persistent, long Ephemeral) GetAvailable(long now)
    {
        lock (_gate)
        {
            if (now >= _nextMeasurement || Math.Abs(_trees - _treesBefore) >= _last.Limit / SignificantChangeDivisor)
            {
                _nextMeasurement = now + Interval;
                MeasureHeap();
            }

            var live = _last.Live + _trees - _treesThen;
            var (capacity, ephemeralCapacity) = (OfHeap(live, 1), OfHeap(live, 2));
            DetectLargeChange(live, ephemeralCapacity <= 0);
            if (_isMeasured && capacity >= _last.Limit / LargeChangeDivisor)
            {
                if (OfMachine(live, 1) < _last.Limit / LargeChangeDivisor && now >= _nextCollection)
                {
                    _nextCollection = now + LowMemoryCollectionInterval;
                    collect(0);
                }
            }
            else if (now >= _nextCollection)
            {
                // Measure again with a full collection. The last one may have counted requests that have since been
                // answered, or data that has since been deleted.
                _lastCollection = now;
                _nextCollection = now + _collectionInterval;
                _collectionInterval = Math.Min(_collectionInterval * 2, MaxCollectionInterval);
                collect(2);
            }

            if (_pendingConfirmations > 0)
            {
                // The heap may be full only because of requests in progress. Until collections have confirmed the
                // measurement, leave a little capacity for ephemeral nodes, so that clients can still acquire locks.
                ephemeralCapacity = Math.Max(ephemeralCapacity, Math.Min(Reserve / LargeChangeDivisor, OfHeap(_trees, 1)) - Math.Max(0, _trees - _unconfirmedTrees));
            }

            return (Math.Min(capacity, OfMachine(live, 1)), Math.Min(ephemeralCapacity, OfMachine(live, 2)));
        }
    }

    /// <summary>Schedules a collection soon after a large change. Without such a change, the intervals between collections grow.</summary>
    private void DetectLargeChange(long live, bool isFull)
    {
        if ((isFull && !_isFull) || Math.Abs(live - _unconfirmedLive) >= _last.Limit / LargeChangeDivisor)
        {
            (_pendingConfirmations, _unconfirmedLive, _unconfirmedTrees, _collectionInterval) = (CollectionsToConfirm, live, _trees, MinCollectionInterval);
            _nextCollection = Math.Min(_nextCollection, _lastCollection + MinCollectionInterval);
        }

        _isFull = isFull;
    }

    private long Reserve => ServerLimits.GetHeapReserve(_last.Limit);

    private void MeasureHeap()
    {
        var reading = read();
        if (reading.Collection != _last.Collection || reading.Collection == 0)
        {
            // A collection has ended since the previous measurement. Its result may not include the growth of the trees since that measurement.
            _treesThen = reading.Collection == 0 ? _trees : Math.Min(_trees, _treesBefore);
            _isMeasured = true;
            _pendingConfirmations = Math.Max(0, _pendingConfirmations - 1);
        }

        _last = reading;
        _treesBefore = _trees;
    }

    private long OfHeap(long live, int part) => _last.Limit - live - (Reserve / part);

    private long OfMachine(long live, int part) => _last.Free is { } free ? free - (ServerLimits.GetMachineReserve(live) / part) : long.MaxValue;
}

/// <summary>The memory of the process, as the runtime reports it.</summary>
/// <param name="Limit">Bytes to which the heap can grow: those of the machine, of the container, or <c>DOTNET_GCHeapHardLimit</c>.</param>
/// <param name="Live">Bytes that remained after the last full collection.</param>
/// <param name="Collection">That collection's number; 0 before the first one, when <paramref name="Live"/> is the current size of the heap.</param>
/// <param name="Free">Free bytes of the machine; null if the heap has a limit of its own.</param>
internal readonly record struct HeapUsage(long Limit, long Live, long Collection, long? Free)
{
    /// <summary>Whether the heap has a limit of its own, given by the container or <c>DOTNET_GCHeapHardLimit</c>.</summary>
    public static bool HasLimit { get; } = GC.GetConfigurationVariables().TryGetValue("GCHeapHardLimit", out var limit) && limit is > 0L;

    /// <summary>The result of the last collection of all generations.</summary>
    public static GCMemoryInfo LastFullCollection
    {
        get
        {
            var blocking = GC.GetGCMemoryInfo(GCKind.FullBlocking);
            var background = GC.GetGCMemoryInfo(GCKind.Background);
            return background.Index > blocking.Index ? background : blocking;
        }
    }

    /// <summary>Reads the current values.</summary>
    public static HeapUsage Measure()
    {
        var latest = GC.GetGCMemoryInfo(GCKind.Any);
        var full = LastFullCollection;
        return new HeapUsage(
            latest.TotalAvailableMemoryBytes,
            full.Index == 0 ? GC.GetTotalMemory(forceFullCollection: false) : full.HeapSizeBytes - full.FragmentedBytes,
            full.Index,
            HasLimit || latest.Index == 0 ? null : latest.TotalAvailableMemoryBytes - latest.MemoryLoadBytes);
    }
}
