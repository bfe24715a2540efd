using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Stores many short byte strings in a few large arrays, so that a string needs no object, no header and no work of the garbage collector. Each
/// string occupies a block of a multiple of 4 bytes. Freed blocks are reused (best fit). A string longer than <see cref="MaxBlock"/> gets its own
/// array. When the handles cannot address another large array, every string that finds no block also gets its own array. That costs more memory, but
/// never fails.
/// </summary>
/// <param name="maxChunks">The maximum number of large arrays; by default almost 8 GiB of them.</param>
/// <remarks>
/// Free blocks are not merged. If new paths are longer, these blocks may remain unused until a restart.
/// </remarks>
internal sealed class PathArena(int maxChunks = int.MaxValue / PathArena.ChunkUnits)
{
    public const int MaxBlock = 512;

    private const int Unit = 4;
    private const int ChunkUnits = 256 * 1024;
    private const int SmallChunkUnits = 32 * 1024;
    private const int GrowthUnits = 2 * 1024;
    private const int FirstChunkUnits = 1024;
    private const int Classes = MaxBlock / Unit;
    private readonly int[] _free = new int[Classes + 1];
    private readonly List<byte[]?> _alone = [];
    private readonly Stack<int> _freeAlone = new();
    private UInt128 _freeClasses;
    private byte[][] _chunks = [];
    private int _chunkCount;
    private int _bump;
    private int _bumpEnd;

    /// <summary>The size of all arrays in bytes.</summary>
    public long Capacity => _chunks.Sum(c => c?.Length ?? 0L) + _alone.Sum(a => a?.Length ?? 0L);

    /// <summary>Returns the string of a handle.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> Get(int handle, int length) =>
        handle < 0
            ? _alone[~handle]!
            : new ReadOnlySpan<byte>(_chunks[handle / ChunkUnits], handle % ChunkUnits * Unit, length);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int Add(ReadOnlySpan<byte> value)
    {
        if (value.Length > MaxBlock || !TryAllocate(UnitsOf(value.Length), out var handle))
        {
            return AddAlone(value);
        }

        value.CopyTo(Block(handle));
        return handle;
    }

    public void Free(int handle, int length)
    {
        if (handle >= 0)
        {
            Release(handle, UnitsOf(length));
            return;
        }

        _alone[~handle] = null;
        _freeAlone.Push(~handle);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static int UnitsOf(int length) => Math.Max(1, (length + Unit - 1) / Unit);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Span<byte> Block(int handle) => _chunks[handle / ChunkUnits].AsSpan(handle % ChunkUnits * Unit);

    private int AddAlone(ReadOnlySpan<byte> value)
    {
        var copy = value.ToArray();
        if (_freeAlone.TryPop(out var slot))
        {
            _alone[slot] = copy;
            return ~slot;
        }

        _alone.Add(copy);
        return ~(_alone.Count - 1);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool TryAllocate(int units, out int handle)
    {
        if (_freeClasses >> (units - 1) is var fitting && fitting != 0)
        {
            handle = Reuse(units, units + (int)UInt128.TrailingZeroCount(fitting));
            return true;
        }

        if (_bumpEnd - _bump < units && !TryStartChunk())
        {
            handle = -1;
            return false;
        }

        handle = _bump;
        _bump += units;
        return true;
    }

    /// <summary>Takes a free block of <paramref name="found"/> units, and releases the part that is not needed.</summary>
    private int Reuse(int units, int found)
    {
        var handle = _free[found] - 1;
        _free[found] = BinaryPrimitives.ReadInt32LittleEndian(Block(handle));
        if (_free[found] == 0)
        {
            _freeClasses &= ~(UInt128.One << (found - 1));
        }

        if (found > units)
        {
            Release(handle + units, found - units);
        }

        return handle;
    }

    private void Release(int handle, int units)
    {
        BinaryPrimitives.WriteInt32LittleEndian(Block(handle), _free[units]);
        _free[units] = handle + 1;
        _freeClasses |= UInt128.One << (units - 1);
    }

    private bool TryStartChunk()
    {
        if (_chunkCount == maxChunks)
        {
            return false;
        }

        if (_bumpEnd > _bump)
        {
            Release(_bump, _bumpEnd - _bump);
        }

        if (_chunkCount == _chunks.Length)
        {
            Array.Resize(ref _chunks, Math.Max(4, _chunks.Length * 2));
        }

        // Early chunks are short, to keep small trees small, but each occupies the handle range of a full chunk. Later chunks are longer, so that a
        // large tree has few arrays; see the remarks of ChunkedArray for the reason.
        var units = _chunkCount == 0 ? FirstChunkUnits : Math.Clamp(_chunkCount * GrowthUnits, SmallChunkUnits, ChunkUnits);
        _chunks[_chunkCount] = _chunkCount == 0 ? new byte[units * Unit] : MemoryPrefaulter.Prefault(RetryingAllocator.AllocateBytes(units * Unit));
        _bump = _chunkCount * ChunkUnits;
        _bumpEnd = _bump + units;
        _chunkCount++;
        return true;
    }
}
