using System.Runtime.CompilerServices;
using GrainKeeper.Common;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Stores the data of nodes in a few large arrays. A value is not an object, so the garbage collector never has to visit or move it. Values of
/// similar length are stored in blocks of one size, without gaps: when a value is removed, the last block of that size moves into its place. So the
/// reserved memory stays close to the used memory, whatever the order of writes. Values longer than <see cref="LongestBlock"/> get their own array.
/// </summary>
internal sealed class ValueArena
{
    /// <summary>The maximum length of a value that shares an array.</summary>
    public const int LongestBlock = 1024;

    // Above the threshold of the large object heap, where the garbage collector does not move arrays.
    private const int SlabBytes = 128 * 1024;
    private const int MinSlabSize = 2048;

    // Each block ends with the number of its node.
    private const int OwnerBytes = sizeof(int);
    private static readonly int[] BlockSizes = [.. SizesOfBlocks()];
    private static readonly int[] BlocksOfSlabs = [.. BlockSizes.Select(s => SlabBytes / s)];
    private static readonly byte[] ClassOfLength = ClassesOfLengths();

    private readonly SizeClass[] _classes = new SizeClass[BlockSizes.Length];
    private readonly List<byte[]?> _long = [];
    private readonly Stack<int> _freeLong = new();
    private byte[]? _spare;
    private long _longBytes;

    /// <summary>The size of all arrays in bytes.</summary>
    public long ReservedBytes => _classes.Sum(c => c.Slabs?.Sum(s => s?.LongLength ?? 0) ?? 0) + _longBytes + (_spare?.LongLength ?? 0);

    /// <summary>Returns the value of a handle.</summary>
    public ReadOnlySpan<byte> Get(int handle, int length) => length == 0 ? default : Bytes(handle, length);

    /// <summary>Adds a value.</summary>
    /// <param name="value">The value, which is copied. It must not be empty.</param>
    /// <param name="owner">The number of the node.</param>
    /// <returns>The handle. It is valid until the value is removed or <see cref="Remove"/> reports that it has moved.</returns>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int Add(ReadOnlySpan<byte> value, int owner)
    {
        if (value.Length > LongestBlock)
        {
            return AddLong(value);
        }

        int number = ClassOfLength[value.Length];
        ref var sizeClass = ref _classes[number];
        var handle = sizeClass.Count;
        var size = BlockSizes[number];
        var (slab, place) = Math.DivRem(handle, BlocksOfSlabs[number]);
        if (place == 0 || slab == 0)
        {
            Reserve(ref sizeClass, slab, (place + 1) * size);
        }

        sizeClass.Count++;
        var block = sizeClass.Slabs![slab].AsSpan(place * size, size);
        value.CopyTo(block);
        BitConverter.TryWriteBytes(block[^OwnerBytes..], owner);
        return handle;
    }

    /// <summary>Replaces a value in place if the new one fits.</summary>
    public bool TryReplace(int handle, int length, ReadOnlySpan<byte> value)
    {
        if (length > LongestBlock ? value.Length != length : value.Length > LongestBlock || ClassOfLength[value.Length] != ClassOfLength[length])
        {
            return false;
        }

        value.CopyTo(Bytes(handle, value.Length));
        return true;
    }

    /// <summary>Removes a value.</summary>
    /// <returns>The node whose value was moved into the freed block, and therefore has this handle from now on; −1 if no value has moved.</returns>
    public int Remove(int handle, int length)
    {
        if (length > LongestBlock)
        {
            _long[handle] = null;
            _freeLong.Push(handle);
            _longBytes -= length;
            return -1;
        }

        int number = ClassOfLength[length];
        ref var sizeClass = ref _classes[number];
        var last = --sizeClass.Count;
        Invariant.That(handle <= last, $"value {handle} of {last + 1} is removed");
        var moved = -1;
        if (handle != last)
        {
            var block = Block(number, last);
            block.CopyTo(Block(number, handle));
            moved = BitConverter.ToInt32(block[^OwnerBytes..]);
        }

        FreeLast(ref sizeClass, BlocksOfSlabs[number]);
        return moved;
    }

    // Block sizes start at 16 bytes and increase by 4 up to 256, by 16 up to 512, and then by 32. So a block of 20 to 256 bytes wastes at most 3
    // bytes, and a larger block at most an eighth of its size.
    private static IEnumerable<int> SizesOfBlocks()
    {
        for (var size = 16; size < LongestBlock + OwnerBytes + 32; size += size < 256 ? 4 : size < 512 ? 16 : 32)
        {
            yield return size;
        }
    }

    private static byte[] ClassesOfLengths()
    {
        var classes = new byte[LongestBlock + 1];
        for (var length = 0; length <= LongestBlock; length++)
        {
            classes[length] = (byte)Array.FindIndex(BlockSizes, s => s >= length + OwnerBytes);
        }

        return classes;
    }

    private Span<byte> Block(int number, int handle)
    {
        var size = BlockSizes[number];
        var (slab, place) = Math.DivRem(handle, BlocksOfSlabs[number]);
        return _classes[number].Slabs![slab].AsSpan(place * size, size);
    }

    private Span<byte> Bytes(int handle, int length)
    {
        if (length > LongestBlock)
        {
            return _long[handle];
        }

        return Block(ClassOfLength[length], handle)[..length];
    }

    private int AddLong(ReadOnlySpan<byte> value)
    {
        var copy = RetryingAllocator.AllocateBytes(value.Length);
        value.CopyTo(copy);
        _longBytes += copy.Length;
        if (_freeLong.TryPop(out var free))
        {
            _long[free] = copy;
            return free;
        }

        _long.Add(copy);
        return _long.Count - 1;
    }

    /// <summary>Ensures that an array exists and has a minimum length.</summary>
    private void Reserve(ref SizeClass sizeClass, int slab, int length)
    {
        sizeClass.Slabs ??= new byte[1][];
        if (slab == sizeClass.Slabs.Length)
        {
            Array.Resize(ref sizeClass.Slabs, slab * 2);
        }

        ref var bytes = ref sizeClass.Slabs[slab];
        if (slab > 0)
        {
            bytes = TakeSlab();
        }
        else if (length > (bytes?.Length ?? 0))
        {
            // The first array of a size grows by doubling, to keep small trees small.
            Array.Resize(ref bytes, Math.Min(SlabBytes, Math.Max(MinSlabSize, (bytes?.Length ?? 0) * 2)));
        }
    }

    private byte[] TakeSlab()
    {
        var slab = _spare ?? MemoryPrefaulter.Prefault(RetryingAllocator.AllocateBytes(SlabBytes));
        _spare = null;
        return slab;
    }

    private void FreeLast(ref SizeClass sizeClass, int blocks)
    {
        if (sizeClass.Count % blocks != 0)
        {
            return;
        }

        // One empty array is kept, so that a value which is repeatedly added and removed at an array boundary does not cause an allocation each time.
        ref var bytes = ref sizeClass.Slabs![sizeClass.Count / blocks];
        if (bytes!.Length == SlabBytes)
        {
            _spare ??= bytes;
        }

        bytes = null;
    }

    private struct SizeClass
    {
        public byte[]?[]? Slabs;
        public int Count;
    }
}
