using System.Diagnostics;
using System.Runtime;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Platform.Native;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Returns the memory of garbage to the operating system. The runtime collects old objects only after enough new ones
/// have become old: an idle server would keep deleted data, and a busy one its finished transactions for a long time.
/// </summary>
/// <remarks>
/// A compacting collection would return everything at once, but it stops all threads for seconds if a gigabyte of
/// values is live, and that starts an election. So this class uses background collections.
/// <para>The heap is checked every 5 s. Runs are a minute apart, but a deletion waits for at most two minutes. A
/// process without background collections, such as a witness, has no runs.</para>
/// <para>Pauses were measured as the slowest read of a client that reads every 10 ms, on two busy processors. Deleting
/// all 520 MB of values of 500 kB under a heap limit of 768 MB lowered resident memory from 780 to 150 MB, with a pause
/// of 30 ms. Deleting a third of 1,500 MB of values of 2 kB under a limit of 2,048 MB lowered it from 2,000 to 1,620
/// MB, with a pause of 460 ms: above 90 % of the limit, the runtime can compact in any collection.</para>
/// <para>A steady load was measured for two hours, with three default servers on two processors. Each second they got
/// 100 transactions over two trees, 95 writes of 1 kB, 3 new sessions and 18 locks, and a leader moved every 33 s.
/// Their mean resident memory, read from /proc/PID/smaps every 30 s, was 409 to 443 MB in minutes 10 to 20, 473 to 496
/// MB in minutes 30 to 40, and 474 to 539 MB in minutes 110 to 120, with a peak of 580 MB. Old objects took about 140
/// MB from minute 30 on.</para>
/// </remarks>
internal static class HeapTrimmer
{
    private const int CheckInterval = 5_000;
    private const int NativeInterval = 60_000;

    // The runtime releases an empty region of large objects after 5 full collections, and any other after 20
    // collections. With other numbers in a later runtime, memory would only be returned later.
    private const int FullCollections = 7;
    private const int YoungCollections = 22;

    /// <summary>Up to this many live bytes, compaction is a short pause.</summary>
    private const long MaxCompacted = 128L << 20;

    /// <summary>The runtime compacts in any full collection if half of the old generations are gaps.</summary>
    private const int MaxPercentOfGaps = 45;

    /// <summary>Compacting more would take over half of the time for which followers wait for their leader.</summary>
    private const long MaxLiveIfShort = 1L << 30;

    private const int Pause = 50;
    private const int ReleasePause = 500;
    private const int MaxWait = 60_000;

    private static readonly TrimSchedule Schedule = new();
    private static readonly Lazy<ITimer> Timer = new(
        () => new SideTask("The return of memory", NullLogger.Instance).Repeat(Check, CheckInterval));

    private static volatile bool _isRunning;
    private static long _nextNativeTrim;

    /// <summary>Whether memory is being returned now.</summary>
    public static bool IsRunning => _isRunning;

    private static long Committed =>
        Math.Max(GC.GetGCMemoryInfo().TotalCommittedBytes, GC.GetTotalMemory(forceFullCollection: false));

    /// <summary>Starts to return memory after large deletions. Further calls have no effect.</summary>
    public static void Start() => _ = Timer.Value;

    /// <summary>Also limits all other garbage. Call it only if no application shares the heap.</summary>
    public static void LimitAllGarbage() => Schedule.LimitsAllGarbage = true;

    private static void Check()
    {
        TrimNativeHeap();

        // In other modes a full collection would stop all threads, or disturb the host.
        if (!_isRunning && GCSettings.LatencyMode is GCLatencyMode.Interactive or GCLatencyMode.SustainedLowLatency
            && Schedule.IsDue(Environment.TickCount64, Committed, MemoryCapacity.OfProcess.TreeBytes)
            && !(IsShortOfMemory() && MemoryCapacity.OfProcess.EstimatedLive > MaxLiveIfShort))
        {
            var thread = new Thread(Trim) { IsBackground = true, Name = "GK Heap" };
            _isRunning = true;
            try
            {
                thread.UnsafeStart();
            }
            catch (OutOfMemoryException)
            {
                _isRunning = false;
            }
        }
    }

    /// <summary>glibc keeps freed blocks, such as the JIT compiler's, in each of its many arenas.</summary>
    private static void TrimNativeHeap()
    {
        if (!Schedule.LimitsAllGarbage || !CurrentPlatform.IsLinux || Environment.TickCount64 < _nextNativeTrim)
        {
            return;
        }

        try
        {
            _nextNativeTrim = Environment.TickCount64 + NativeInterval;
            _ = Libc.TrimHeap(0);
        }
        catch (EntryPointNotFoundException)
        {
            _nextNativeTrim = long.MaxValue;
        }
    }

    private static void Trim()
    {
        var (data, began, cost) = (MemoryCapacity.OfProcess.TreeBytes, Stopwatch.GetTimestamp(), TimeSpan.Zero);
        try
        {
            CollectOld();
            cost = Stopwatch.GetElapsedTime(began);
            ReleaseRegions();
        }
        catch (Exception e) when (e is OutOfMemoryException or InvalidOperationException)
        {
            // The heap is full, or the host has entered a region without collections. A later attempt can succeed.
        }
        finally
        {
            Schedule.Trimmed(Environment.TickCount64, (long)cost.TotalMilliseconds, Committed, data);
            _isRunning = false;
        }
    }

    private static void CollectOld()
    {
        var isSmall = MemoryCapacity.OfProcess.EstimatedLive <= MaxCompacted;
        for (var i = 0; i < FullCollections && (isSmall || !IsFragmented()) && CollectFully() is { } heap; i++)
        {
            isSmall = heap.HeapSizeBytes - heap.FragmentedBytes <= MaxCompacted;
            if (!isSmall && !heap.Concurrent)
            {
                // The runtime blocks if the machine is short of memory. Do not repeat that pause.
                return;
            }

            if (i == 0 && isSmall && heap.FragmentedBytes > TrimSchedule.MinExcess / 4)
            {
                // A few surviving objects keep many regions in use.
                GCSettings.LargeObjectHeapCompactionMode = GCLargeObjectHeapCompactionMode.CompactOnce;
                GC.Collect(2, GCCollectionMode.Forced, blocking: true, compacting: true);
            }
        }
    }

    /// <summary>Whether the runtime may compact the heap in any collection.</summary>
    private static bool IsShortOfMemory()
    {
        var last = GC.GetGCMemoryInfo();
        return last.MemoryLoadBytes >= last.HighMemoryLoadThresholdBytes
            || Committed >= last.TotalAvailableMemoryBytes / 10 * 9;
    }

    private static bool IsFragmented() => GC.GetGCMemoryInfo().GenerationInfo is [_, _, var old, var large, ..]
        && (old.FragmentationAfterBytes + large.FragmentationAfterBytes) * 100
            > (old.SizeAfterBytes + large.SizeAfterBytes) * MaxPercentOfGaps;

    /// <summary>Requests a background collection, and waits for it.</summary>
    /// <returns>Its result; null if it takes too long.</returns>
    private static GCMemoryInfo? CollectFully()
    {
        var (before, limit) = (HeapUsage.LastFullCollection.Index, Environment.TickCount64 + MaxWait);
        GC.Collect(2, GCCollectionMode.Forced, blocking: false);
        do
        {
            Thread.Sleep(Pause);
            if (HeapUsage.LastFullCollection is var last && last.Index != before)
            {
                return last;
            }
        }
        while (Environment.TickCount64 < limit);
        return null;
    }

    /// <summary>Ages the empty regions, and waits while the runtime releases them gradually.</summary>
    private static void ReleaseRegions()
    {
        var (limit, full) = (Environment.TickCount64 + MaxWait, GC.CollectionCount(2));
        var before = long.MaxValue;
        for (var i = 0; GC.CollectionCount(2) == full && Environment.TickCount64 < limit; i++)
        {
            Thread.Sleep(i < YoungCollections ? Pause : ReleasePause);
            GC.Collect(0);
            if (i >= YoungCollections && Committed >= before)
            {
                return;
            }

            before = Committed;
        }
    }
}

/// <summary>
/// Decides when <see cref="HeapTrimmer"/> runs: when the heap is much larger than after the last run, apart from the
/// change of the trees and transactions since then. Times are monotonic ms. One thread may use it at a time.
/// </summary>
internal sealed class TrimSchedule
{
    /// <summary>Less garbage is not worth a run.</summary>
    public const long MinExcess = 64L << 20;

    private const int ExcessDivisor = 8;
    private const int MinInterval = 60_000;
    private const int MaxDelayOfDeletion = 120_000;

    /// <summary>Full collections may run for the time divided by this number.</summary>
    private const int CostDivisor = 20;

    private long _overhead;
    private long _peakData;
    private long _next;
    private long _nextAfterDeletion;
    private bool _isAfterDeletion;
    private bool _mustRepeat;

    /// <summary>Whether any garbage causes a run, and not only a deletion.</summary>
    public bool LimitsAllGarbage { get; set; }

    /// <summary>Returns whether a run should begin.</summary>
    /// <param name="now">The time.</param>
    /// <param name="committed">The bytes that the heap has taken from the operating system.</param>
    /// <param name="data">The estimated bytes of trees and transactions.</param>
    public bool IsDue(long now, long committed, long data)
    {
        var allowed = Math.Max(MinExcess, committed / ExcessDivisor);
        _peakData = Math.Max(_peakData, data);
        _isAfterDeletion = _peakData - data >= allowed;
        return _isAfterDeletion
            ? now >= _nextAfterDeletion
            : now >= _next && (_mustRepeat || (LimitsAllGarbage && committed - data - _overhead >= allowed));
    }

    /// <summary>Records a run.</summary>
    /// <param name="now">The time of its end.</param>
    /// <param name="cost">The duration of its full collections.</param>
    /// <param name="committed">The size of the heap at its end.</param>
    /// <param name="data">The size of the data at its start.</param>
    public void Trimmed(long now, long cost, long committed, long data)
    {
        // A snapshot or a deleted subtree may have held on to the memory for a while.
        _mustRepeat = _isAfterDeletion;
        (_overhead, _peakData) = (committed - data, data);
        _nextAfterDeletion = now + Math.Min(MaxDelayOfDeletion, cost * CostDivisor);
        _next = now + Math.Max(MinInterval, cost * CostDivisor);
    }
}
