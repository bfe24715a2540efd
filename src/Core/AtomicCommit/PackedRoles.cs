using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// Maps roles to byte strings, in the order of insertion, at about 25 bytes per role. The keys and values of different
/// transactions are nearly equal, so most entries store only their differences from an earlier one. Not thread-safe.
/// </summary>
/// <remarks>
/// Entries are appended to chunks, and never change. A chunk is released when all its entries are removed, so entries
/// should be removed in about the order of their insertion.
/// </remarks>
internal sealed class PackedRoles
{
    private const int OrdinalBits = 7;
    private const int ChunkEntries = 1 << OrdinalBits;
    private const int MaxChunkBytes = 32 * 1024;
    private const int ChunkOverhead = 160;
    private const int MinSlots = 16;

    private readonly LinkedList<Chunk> _order = new();
    private readonly List<LinkedListNode<Chunk>?> _chunks = [];
    private readonly Stack<int> _freeNumbers = new();

    // The offsets of the open chunk's complete entries, by their length. Later entries refer to them.
    private readonly Dictionary<int, int> _bases = [];
    private readonly ByteBuffer _plain = new();
    private readonly ByteBuffer _packed = new();

    // A hash table with linear probing. A slot contains the key's hash, the chunk's number and the entry's ordinal.
    private ulong[] _slots = [];
    private Chunk? _open;
    private long _chunkBytes;

    /// <summary>The number of roles.</summary>
    public int Count { get; private set; }

    /// <summary>The memory in use.</summary>
    public long Bytes => _chunkBytes + ((long)_slots.Length * sizeof(ulong));

    /// <summary>Adds a role, which must not be present.</summary>
    public void Add(TransactionRoleKey key, ReadOnlySpan<byte> value)
    {
        _plain.Clear();
        TransactionRecordCodec.EncodeKey(_plain, key);
        _plain.WriteAtOnce(value);
        var chunk = _open ?? Open();
        Append(chunk, _plain.Written);
        if (Count >= _slots.Length * 0.85)
        {
            Resize();
        }

        Insert(((ulong)HashOf(key) << 32) | ((uint)chunk.Number << OrdinalBits) | (uint)chunk.Count);
        chunk.Present |= UInt128.One << chunk.Count++;
        Count++;
        if (chunk.Count == ChunkEntries || chunk.Length >= MaxChunkBytes)
        {
            SetCapacity(chunk, chunk.Length);
            _open = null;
        }
    }

    /// <summary>Returns the value of a role, or null.</summary>
    public ReadOnlyMemory<byte>? Find(TransactionRoleKey key) =>
        FindSlot(key, out var value) < 0 ? default(ReadOnlyMemory<byte>?) : value;

    /// <summary>Removes a role, and returns its value; null if it is not present.</summary>
    public ReadOnlyMemory<byte>? Remove(TransactionRoleKey key)
    {
        var slot = FindSlot(key, out var value);
        if (slot < 0)
        {
            return null;
        }

        var (node, ordinal) = Locate(_slots[slot]);
        var chunk = node.Value;
        chunk.Present &= ~(UInt128.One << ordinal);
        if (chunk.Present == UInt128.Zero)
        {
            _order.Remove(node);
            _chunks[chunk.Number] = null;
            _freeNumbers.Push(chunk.Number);
            _chunkBytes -= ChunkOverhead + chunk.Data.Length;
            _open = _open == chunk ? null : _open;
        }

        Vacate(slot);
        Count--;
        if (_slots.Length > MinSlots && Count < _slots.Length / 4)
        {
            Resize();
        }

        return value;
    }

    /// <summary>Returns the role that was added first; null if there is none.</summary>
    public (TransactionRoleKey Key, ReadOnlyMemory<byte> Value)? FindOldest() =>
        _order.First?.Value is { } chunk ? Read(chunk.Data, (int)UInt128.TrailingZeroCount(chunk.Present)) : null;

    /// <summary>
    /// Returns the present roles, oldest first. They are decoded one by one, on any thread. Later changes do not affect
    /// the result.
    /// </summary>
    public IEnumerable<(TransactionRoleKey Key, ReadOnlyMemory<byte> Value)> Snapshot() =>
        Enumerate([.. _order.Select(chunk => (chunk.Data, chunk.Present))]);

    /// <summary>Returns an independent copy, which shares the entries but not the hash table.</summary>
    public PackedRoles Copy()
    {
        var copy = new PackedRoles { _slots = [.. _slots], Count = Count, _chunkBytes = _chunkBytes };
        copy._chunks.AddRange(Enumerable.Repeat<LinkedListNode<Chunk>?>(null, _chunks.Count));
        foreach (var chunk in _order)
        {
            copy._chunks[chunk.Number] = copy._order.AddLast(chunk with { });
        }

        foreach (var number in _freeNumbers)
        {
            copy._freeNumbers.Push(number);
        }

        return copy;
    }

    private static IEnumerable<(TransactionRoleKey, ReadOnlyMemory<byte>)> Enumerate(
        (byte[] Data, UInt128 Present)[] chunks)
    {
        foreach (var (data, present) in chunks)
        {
            var offset = 0;
            for (var rest = present; rest != UInt128.Zero; rest >>= 1)
            {
                if (!UInt128.IsEvenInteger(rest))
                {
                    yield return ReadAt(data, offset);
                }

                offset = Skip(data, offset, 1);
            }
        }
    }

    // Never 0, which marks an empty slot. The hash differs between processes, but affects no result.
    private static uint HashOf(TransactionRoleKey key) => (uint)HashCode.Combine(key) | 1;

    private static int Skip(byte[] data, int offset, int entries)
    {
        var reader = new CompactReader(data.AsSpan(offset));
        for (var i = 0; i < entries; i++)
        {
            reader.Bytes("entry");
        }

        return offset + reader.Position;
    }

    private static (TransactionRoleKey Key, ReadOnlyMemory<byte> Value) Read(byte[] data, int ordinal) =>
        ReadAt(data, Skip(data, 0, ordinal));

    private static (TransactionRoleKey Key, ReadOnlyMemory<byte> Value) ReadAt(byte[] data, int offset)
    {
        var plain = Unpack(data, offset).ToArray();
        var reader = new FixedWidthReader(plain, "packed role");
        var key = new TransactionRoleKey(reader.Id(), reader.Role());
        return (key, plain.AsMemory(plain.Length - reader.Remaining));
    }

    // An entry is its length, then either 0 and the bytes, or 1 + the offset of its base and the runs that differ.
    private static ReadOnlySpan<byte> Unpack(byte[] data, int offset)
    {
        var entry = new CompactReader(new CompactReader(data.AsSpan(offset)).Bytes("entry"));
        var reference = (int)entry.Unsigned("base");
        if (reference == 0)
        {
            return entry.Raw(entry.Remaining, "bytes");
        }

        var plain = Unpack(data, reference - 1).ToArray();
        for (var at = 0; entry.Remaining > 0;)
        {
            at += (int)entry.Unsigned("equal bytes");
            var run = entry.Bytes("different bytes");
            run.CopyTo(plain.AsSpan(at));
            at += run.Length;
        }

        return plain;
    }

    private static void WriteDifferences(CompactWriter writer, ReadOnlySpan<byte> plain, ReadOnlySpan<byte> other)
    {
        for (int at = 0, equal; (equal = plain[at..].CommonPrefixLength(other[at..])) < plain.Length - at;)
        {
            var start = at + equal;
            at = start + 1;

            // A new run costs two bytes, so a run continues over a single equal byte.
            while (at < plain.Length
                && (plain[at] != other[at] || (at + 1 < plain.Length && plain[at + 1] != other[at + 1])))
            {
                at++;
            }

            writer.Unsigned((uint)equal);
            writer.Bytes(plain[start..at]);
        }
    }

    private void Append(Chunk chunk, ReadOnlySpan<byte> plain)
    {
        var writer = new CompactWriter(_packed);
        _packed.Clear();
        if (_bases.TryGetValue(plain.Length, out var offset))
        {
            writer.Unsigned((uint)offset + 1);
            WriteDifferences(writer, plain, Unpack(chunk.Data, offset));
        }

        if (_packed.Length == 0 || _packed.Length > plain.Length * 3 / 4)
        {
            _packed.Clear();
            writer.Unsigned(0);
            writer.Raw(plain);
            _bases[plain.Length] = chunk.Length;
        }

        var needed = chunk.Length + CompactWriter.MaxNumberBytes + _packed.Length;
        if (needed > chunk.Data.Length)
        {
            SetCapacity(chunk, Math.Max(needed, chunk.Data.Length * 2));
        }

        var start = CompactWriter.Unsigned(chunk.Data, chunk.Length, (uint)_packed.Length);
        _packed.Written.CopyTo(chunk.Data.AsSpan(start));
        chunk.Length = start + _packed.Length;
    }

    private Chunk Open()
    {
        if (!_freeNumbers.TryPop(out var number))
        {
            number = _chunks.Count;
            _chunks.Add(null);
        }

        _bases.Clear();
        _chunkBytes += ChunkOverhead;
        _chunks[number] = _order.AddLast(_open = new Chunk(number));
        return _open;
    }

    private void SetCapacity(Chunk chunk, int capacity)
    {
        var data = new byte[capacity];
        chunk.Data.AsSpan(0, chunk.Length).CopyTo(data);
        _chunkBytes += capacity - chunk.Data.Length;
        chunk.Data = data;
    }

    private (LinkedListNode<Chunk> Node, int Ordinal) Locate(ulong slot) =>
        (_chunks[(int)((uint)slot >> OrdinalBits)]!, (int)(slot % ChunkEntries));

    private int FindSlot(TransactionRoleKey key, out ReadOnlyMemory<byte> value)
    {
        value = default;
        if (Count == 0)
        {
            return -1;
        }

        var hash = HashOf(key);
        for (var at = HomeOf((ulong)hash << 32); _slots[at] != 0; at = Next(at))
        {
            if (_slots[at] >> 32 == hash && Locate(_slots[at]) is var (node, ordinal)
                && Read(node.Value.Data, ordinal) is var found && found.Key == key)
            {
                value = found.Value;
                return at;
            }
        }

        return -1;
    }

    private int HomeOf(ulong slot) => (int)(((slot >> 32) * (ulong)_slots.Length) >> 32);

    private int Next(int at) => at + 1 == _slots.Length ? 0 : at + 1;

    private void Insert(ulong slot)
    {
        var at = HomeOf(slot);
        while (_slots[at] != 0)
        {
            at = Next(at);
        }

        _slots[at] = slot;
    }

    /// <summary>Empties a slot, and moves later slots into the gap if a search would otherwise stop there.</summary>
    private void Vacate(int gap)
    {
        for (var at = Next(gap); _slots[at] != 0; at = Next(at))
        {
            var home = HomeOf(_slots[at]);
            if (gap < at ? home <= gap || home > at : home <= gap && home > at)
            {
                _slots[gap] = _slots[at];
                gap = at;
            }
        }

        _slots[gap] = 0;
    }

    private void Resize()
    {
        var old = _slots;
        _slots = new ulong[Math.Max(MinSlots, Count + (Count / 2))];
        foreach (var slot in old)
        {
            if (slot != 0)
            {
                Insert(slot);
            }
        }
    }

    private sealed record Chunk(int Number)
    {
        public byte[] Data { get; set; } = [];

        public int Length { get; set; }

        public int Count { get; set; }

        /// <summary>One bit for each entry that has not been removed.</summary>
        public UInt128 Present { get; set; }
    }
}
