using System.Numerics;
using System.Runtime.CompilerServices;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// An array that grows by chunks, so that growth copies nothing. Only the first chunk grows by doubling, to keep small tables small. References to
/// elements are invalid after the array has grown. Each chunk is large enough for the large object heap, where the garbage collector does not move
/// objects. With smaller chunks, the collector copied each long-lived chunk twice and reserved more memory for young objects.
/// </summary>
/// <remarks>
/// In a large table several chunks share one array. The bounds check of each access reads the length at the beginning of an array, and with
/// thousands of arrays that read would be a second cache miss.
/// </remarks>
internal sealed class ChunkedArray<T>
    where T : unmanaged
{
    private const int InitialCapacity = 16;

    /// <summary>The maximum number of chunks in one array. Allocating them delays a request by 0.6 to 3 ms, depending on the cost of new pages.</summary>
    private const int MaxChunksPerArray = 16;

    /// <summary>Limits overallocation: a new array with several chunks adds at most the present capacity divided by this number.</summary>
    private const int GrowthDivisor = 32;

    private Chunk[] _chunks = [new([], Mask)];
    private int _chunkCount = 1;

    public int Capacity => _chunkCount == 1 ? _chunks[0].Items.Length : _chunkCount << Shift;

    /// <summary>The size of all chunks in bytes.</summary>
    public long Bytes => (long)Capacity * Unsafe.SizeOf<T>();

    /// <summary>
    /// The binary logarithm of the chunk length, for chunks of at least 96 kB. It is a constant expression rather than a static field. The tree is
    /// loaded at startup by code that was compiled ahead of time, and such code checks at every access whether a static field is initialized.
    /// </summary>
    private static int Shift
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => Unsafe.SizeOf<T>() < 6 ? 15 : Unsafe.SizeOf<T>() < 12 ? 14 : Unsafe.SizeOf<T>() < 24 ? 13 : Unsafe.SizeOf<T>() < 48 ? 12 : 11;
    }

    private static int Mask => (1 << Shift) - 1;

    public ref T this[int index]
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get
        {
            ref var chunk = ref _chunks[index >> Shift];
            return ref chunk.Items[index & chunk.IndexMask];
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void EnsureCapacity(int count)
    {
        if (_chunkCount == 1 || count > _chunkCount << Shift)
        {
            Grow(count);
        }
    }

    private void Grow(int count)
    {
        while (count > Capacity)
        {
            if (_chunks[0].Items.Length <= Mask)
            {
                Array.Resize(ref _chunks[0].Items, Math.Max(InitialCapacity, _chunks[0].Items.Length * 2));
                continue;
            }

            if (_chunkCount == _chunks.Length)
            {
                Array.Resize(ref _chunks, Math.Max(4, _chunks.Length * 2));
            }

            // The number of chunks in the new array is a power of 2 that divides the present number of chunks. So the low bits of an index are its
            // position in that array.
            var chunks = Math.Min(1 << BitOperations.Log2((uint)(_chunkCount / GrowthDivisor)), MaxChunksPerArray);
            var items = Allocate(chunks << Shift);
            _chunks.AsSpan(_chunkCount, chunks).Fill(new Chunk(items, items.Length - 1));
            _chunkCount += chunks;
        }

        static T[] Allocate(int length) => MemoryPrefaulter.Prefault(RetryingAllocator.Allocate(() => new T[length]));
    }

    private struct Chunk(T[] items, int indexMask)
    {
        public readonly int IndexMask = indexMask;
        public T[] Items = items;
    }
}

/// <summary>
/// Makes the operating system allocate the memory pages of a new array at once. This is faster than page faults between other work.
/// </summary>
/// <remarks>
/// <c>MADV_POPULATE_WRITE</c> is not used, because it locks the address space: the two threads that load a snapshot would wait for each other.
/// </remarks>
internal static class MemoryPrefaulter
{
    private const int MinPageSize = 4096;

    /// <summary>Writes a default value to each page of an array, and returns the array. Use it only for large arrays without content.</summary>
    public static T[] Prefault<T>(T[] array)
        where T : unmanaged
    {
        for (var i = 0; i < array.Length; i += Math.Max(1, MinPageSize / Unsafe.SizeOf<T>()))
        {
            array[i] = default;
        }

        return array;
    }
}
