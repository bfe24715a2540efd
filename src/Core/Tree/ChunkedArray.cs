using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// An array that grows by chunks, so that growth copies nothing. Only the first chunk grows by doubling, to keep small tables small. References to
/// elements are invalid after a growth. Each chunk is large enough for the large object heap, where the garbage collector does not move objects. With
/// smaller, long-lived chunks it copied each of them twice and reserved more memory for young objects.
/// </summary>
internal sealed class ChunkedArray<T>
    where T : unmanaged
{
    private const int Smallest = 16;
    private T[][] _chunks = [[]];
    private int _chunkCount = 1;

    public int Capacity => _chunkCount == 1 ? _chunks[0].Length : _chunkCount << Shift;

    /// <summary>The size of all chunks in bytes.</summary>
    public long Bytes => (long)Capacity * Unsafe.SizeOf<T>();

    /// <summary>
    /// The binary logarithm of the chunk length, for chunks of at least 96 kB. It is a chain of constants: in code compiled ahead of time, which
    /// loads the tree at startup, every access to a static field would check whether the field is initialized.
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
        get => ref _chunks[index >> Shift][index & Mask];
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
            if (_chunks[0].Length <= Mask)
            {
                Array.Resize(ref _chunks[0], Math.Max(Smallest, _chunks[0].Length * 2));
                continue;
            }

            if (_chunkCount == _chunks.Length)
            {
                Array.Resize(ref _chunks, Math.Max(4, _chunks.Length * 2));
            }

            _chunks[_chunkCount++] = MemoryPrefaulter.Prefault(RetryingAllocator.Allocate(static () => new T[Mask + 1]));
        }
    }
}

/// <summary>
/// Makes the operating system allocate the memory pages of a new array at once. Otherwise it allocates each page at the first write. In a virtual
/// machine such a page fault can take ten microseconds, and the faults of a million nodes a third of the time to load them.
/// </summary>
internal static partial class MemoryPrefaulter
{
    private const int PopulateForWriting = 23;

    // Linux supports this since version 5.14, and some sandboxes refuse it.
    private static bool _isRefused = !OperatingSystem.IsLinux();

    /// <summary>Returns the array with unchanged content. Use it only for large arrays that will soon be full.</summary>
    public static unsafe T[] Prefault<T>(T[] array)
        where T : unmanaged
    {
        if (!_isRefused)
        {
            fixed (T* first = array)
            {
                var page = (nuint)Environment.SystemPageSize;
                var begin = ((nuint)first + page - 1) / page * page;
                var end = ((nuint)first + ((nuint)array.Length * (nuint)Unsafe.SizeOf<T>())) / page * page;
                _isRefused = end > begin && Advise(begin, end - begin, PopulateForWriting) != 0;
            }
        }

        return array;
    }

    [LibraryImport("libc", EntryPoint = "madvise")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static partial int Advise(nuint address, nuint length, int advice);
}
