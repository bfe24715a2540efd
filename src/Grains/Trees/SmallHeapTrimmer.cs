using GrainKeeper.Common.Wire;
using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Makes the garbage collector return the unused memory of a small heap to the system. The collector keeps empty regions for later use, and
/// they count against the limit of a container. An allocation could therefore fail, and stop the server, while half of the heap is free. Large
/// heaps are not trimmed: they fill so slowly that the regions are returned in time, and a full compacting collection would pause all clients.
/// </summary>
internal sealed class SmallHeapTrimmer
{
    private const long MaxHeapSize = 2L << 30;
    private const long MinHeadroom = 64L << 20;

    /// <summary>The minimum time between two of these collections, in milliseconds: each takes as long as moving all live objects, 20 to 40 ms for 800 MB.</summary>
    private const int Interval = 500;

    private static int _isWatched;
    private long _next;

    private SmallHeapTrimmer()
    {
    }

    /// <summary>Checks the heap after each full collection. The runtime reports these only indirectly, by finalizing unreferenced objects of the oldest generation.</summary>
    ~SmallHeapTrimmer()
    {
        if (Environment.HasShutdownStarted)
        {
            return;
        }

        GC.ReRegisterForFinalize(this);
        var info = GC.GetGCMemoryInfo(GCKind.Any);

        // HeapTrimmer returns the same memory within seconds, without a pause.
        var canWait = HeapTrimmer.IsRunning && info.TotalAvailableMemoryBytes - info.TotalCommittedBytes > MinHeadroom;
        if (Environment.TickCount64 >= _next && !canWait
            && ShouldTrim(info.TotalAvailableMemoryBytes, info.TotalCommittedBytes, info.HeapSizeBytes))
        {
            _next = Environment.TickCount64 + Interval;
            ThreadPool.UnsafeQueueUserWorkItem(static _ => RetryingAllocator.CompactHeap(), null);
        }
    }

    /// <summary>Starts to monitor the process's heap if it is small and has a limit. Further calls have no effect.</summary>
    public static void Start()
    {
        if (HeapUsage.HasLimit && GC.GetGCMemoryInfo(GCKind.Any).TotalAvailableMemoryBytes <= MaxHeapSize && Interlocked.Exchange(ref _isWatched, 1) == 0)
        {
            _ = new SmallHeapTrimmer();
        }
    }

    /// <summary>Whether the collector holds so much empty memory that an allocation may fail.</summary>
    internal static bool ShouldTrim(long limit, long committed, long used) => committed > limit / 4 * 3 && committed - used > limit / 8;
}
