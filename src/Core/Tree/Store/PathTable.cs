using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using GrainKeeper.Common;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Maps each path to a small number. The numbers of removed paths are reused. All numbers are below <see cref="HighWater"/>.
/// </summary>
internal sealed class PathTable
{
    private const int Free = -1;
    private readonly HashIndex _index = new();
    private readonly PathArena _arena = new();
    private readonly ChunkedArray<Entry> _entries = new();
    private int _freeHead = Free;

    public int Count { get; private set; }

    public int HighWater { get; private set; }

    /// <summary>The size of all paths in bytes.</summary>
    public long Bytes { get; private set; }

    /// <summary>The size of all arrays in bytes.</summary>
    public long ReservedBytes => _index.ReservedBytes + _arena.Capacity + _entries.Bytes;

    public int Find(ReadOnlySpan<byte> path) => Find(path, PathHash.Of(path));

    /// <summary>Reserves capacity in the hash table, for which growth is most expensive.</summary>
    public void Reserve(long paths) => _index.Reserve(paths);

    /// <inheritdoc cref="HashIndex.PrefetchBucket"/>
    public void PrefetchBucket(uint hash) => _index.PrefetchBucket(hash);

    /// <summary>Prefetches the entry of the path that most likely has this hash, and returns its number. The table must not be empty.</summary>
    public int PrefetchEntry(uint hash)
    {
        var id = _index.PrefetchFirst(hash);
        CacheLine.Prefetch(in _entries[id]);
        return id;
    }

    /// <summary>The number of a path with this hash, or −1. Different paths may have the same hash.</summary>
    public int FindByHash(uint hash) => _index.First(hash);

    public bool IsLive(int id) => _entries[id].Length >= 0;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> PathOf(int id)
    {
        ref var entry = ref _entries[id];
        return _arena.Get(entry.Handle, entry.Length);
    }

    public int LengthOf(int id) => _entries[id].Length;

    /// <summary>The <see cref="PathHash"/> of a path.</summary>
    public uint HashOf(int id) => _index.HashOf(id);

    /// <summary>Returns the number of the path, and assigns one if necessary.</summary>
    public int FindOrAdd(ReadOnlySpan<byte> path, out bool added)
    {
        var hash = PathHash.Of(path);
        var id = Find(path, hash);
        added = id < 0;
        if (!added)
        {
            return id;
        }

        if (_freeHead == Free)
        {
            id = HighWater++;
            _entries.EnsureCapacity(HighWater);
        }
        else
        {
            id = _freeHead;
            _freeHead = _entries[id].Handle;
        }

        _entries[id] = new Entry { Handle = _arena.Add(path), Length = path.Length };
        _index.Add(id, hash);
        Count++;
        Bytes += path.Length;
        return id;
    }

    /// <summary>Gives a path the number <see cref="HighWater"/>, without a search. It cannot be found before <see cref="IndexAppended"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int Append(ReadOnlySpan<byte> path)
    {
        var id = HighWater++;
        _entries.EnsureCapacity(HighWater);
        _entries[id] = new Entry { Handle = _arena.Add(path), Length = path.Length };
        Count++;
        Bytes += path.Length;
        return id;
    }

    /// <summary>Enters appended paths in the hash table.</summary>
    /// <param name="first">The number of the first of them. All higher numbers are entered too.</param>
    /// <param name="duplicates">
    /// Receives a pair of numbers for each appended path that already exists under a lower number, in ascending order of the duplicate. Searches find
    /// the original, not the duplicate.
    /// </param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void IndexAppended(int first, List<(int Original, int Duplicate)> duplicates)
    {
        var buffer = ArrayPool<uint>.Shared.Rent(HighWater - first);
        var hashes = buffer.AsSpan(0, HighWater - first);
        for (var i = 0; i < hashes.Length; i++)
        {
            hashes[i] = PathHash.Of(PathOf(first + i));
        }

        foreach (var id in _index.AddRange(first, hashes))
        {
            var other = _index.Next(id);
            while (other >= 0 && !PathOf(other).SequenceEqual(PathOf(id)))
            {
                other = _index.Next(other);
            }

            if (other >= 0)
            {
                Hide(id);
                duplicates.Add((other, id));
            }
        }

        ArrayPool<uint>.Shared.Return(buffer);
    }

    /// <summary>Hides a path from searches, so that it can be added again under another number. The old number remains in use until it is removed.</summary>
    public void Hide(int id)
    {
        // The item is stored again under a wrong hash, where no search for its path finds it.
        var hash = _index.HashOf(id);
        _index.Remove(id);
        _index.Add(id, ~hash);
    }

    public void Remove(int id)
    {
        ref var entry = ref _entries[id];
        Invariant.That(entry.Length >= 0, $"path {id} is removed twice");
        _index.Remove(id);
        _arena.Free(entry.Handle, entry.Length);
        Bytes -= entry.Length;
        Count--;
        entry = new Entry { Handle = _freeHead, Length = -1 };
        _freeHead = id;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int Find(ReadOnlySpan<byte> path, uint hash)
    {
        for (var id = _index.First(hash); id >= 0; id = _index.Next(id))
        {
            if (PathOf(id).SequenceEqual(path))
            {
                return id;
            }
        }

        return -1;
    }

    private struct Entry
    {
        /// <summary>The handle of the path's bytes; in a free entry, the next free one.</summary>
        public int Handle;

        /// <summary>The length in bytes; −1 in a free entry.</summary>
        public int Length;
    }
}

/// <summary>
/// The hash of a path. Clients choose paths, so the hash starts from a seed that differs in each process. Nothing observable depends on it.
/// </summary>
internal static class PathHash
{
    private const ulong Multiplier = 0x9E3779B97F4A7C15;
    private static readonly ulong Seed = ((ulong)(uint)HashCode.Combine(1) << 32) | (uint)HashCode.Combine(2);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static uint Of(ReadOnlySpan<byte> path) => Of(path, Seed);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static uint Of(ReadOnlySpan<byte> path, ulong seed)
    {
        var hash = seed ^ (ulong)path.Length;
        ulong tail = 0;
        if (path.Length >= 8)
        {
            // The last 8 bytes may overlap the word before them.
            tail = BinaryPrimitives.ReadUInt64LittleEndian(path[^8..]);
            for (; path.Length > 8; path = path[8..])
            {
                hash = Mix(hash ^ BinaryPrimitives.ReadUInt64LittleEndian(path));
            }
        }
        else
        {
            foreach (var b in path)
            {
                tail = (tail << 8) | b;
            }
        }

        hash = Mix(hash ^ tail);
        return (uint)(hash ^ (hash >> 32));
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static ulong Mix(ulong value)
    {
        var high = Math.BigMul(value, Multiplier, out var low);
        return high ^ low;
    }
}
