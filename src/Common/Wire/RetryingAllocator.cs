namespace GrainKeeper.Common.Wire;

/// <summary>
/// Allocates large arrays for callers that must not fail. The garbage collector keeps empty regions for reuse, and they count against the memory
/// limit of a container. So an allocation can fail although half of the heap is free. This class then forces a compacting collection that releases
/// the regions, and tries again. The collection takes as long as moving all live objects, so it runs only after a failure.
/// </summary>
internal static class RetryingAllocator
{
    /// <summary>Allocates an array with undefined content.</summary>
    /// <exception cref="OutOfMemoryException">The memory is insufficient even after the collection.</exception>
    public static byte[] AllocateBytes(int length)
    {
        try
        {
            return GC.AllocateUninitializedArray<byte>(length);
        }
        catch (OutOfMemoryException)
        {
            CompactHeap();
            return GC.AllocateUninitializedArray<byte>(length);
        }
    }

    /// <summary>Allocates any large object.</summary>
    /// <exception cref="OutOfMemoryException">The memory is insufficient even after the collection.</exception>
    public static T Allocate<T>(Func<T> make)
    {
        ArgumentNullException.ThrowIfNull(make);
        try
        {
            return make();
        }
        catch (OutOfMemoryException)
        {
            CompactHeap();
            return make();
        }
    }

    /// <summary>Makes the garbage collector release its unused memory. All threads are paused during this time.</summary>
    public static void CompactHeap() => GC.Collect(2, GCCollectionMode.Aggressive, blocking: true, compacting: true);
}
