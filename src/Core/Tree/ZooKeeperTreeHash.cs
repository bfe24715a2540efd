using System.Buffers.Binary;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// ZooKeeper's hash of a tree (DigestCalculator, version 2): the sum, modulo 2^64, of a CRC32 for each node that is not below <c>/zookeeper/</c>.
/// ZooKeeper 3.6 and later send it with each transaction. To keep the hash up to date, call <see cref="Remove"/> for a node before each change of
/// that node, and <see cref="Add"/> after the change.
/// </summary>
internal sealed class ZooKeeperTreeHash
{
    private const int StatLength = (6 * sizeof(long)) + (3 * sizeof(int));
    private readonly NodeStore _store;

    /// <summary>Computes the hash of the whole tree.</summary>
    public ZooKeeperTreeHash(NodeStore store)
    {
        _store = store;
        for (var i = 0; i < store.HighWater; i++)
        {
            if (store.IsLive(i))
            {
                Add(i);
            }
        }
    }

    /// <summary>The hash.</summary>
    public ulong Value { get; private set; }

    /// <summary>Adds a node to the hash.</summary>
    public void Add(int index) => Value = unchecked(Value + HashOf(index));

    /// <summary>Removes a node from the hash.</summary>
    public void Remove(int index) => Value = unchecked(Value - HashOf(index));

    private ulong HashOf(int index)
    {
        var path = _store.PathOf(index);
        if (path.StartsWith("/zookeeper/"u8))
        {
            return 0;
        }

        ref var node = ref _store[index];
        var changes = _store.ExtensionOf(index);
        Span<byte> stat = stackalloc byte[StatLength];
        BinaryPrimitives.WriteInt64BigEndian(stat, node.Czxid);
        BinaryPrimitives.WriteInt64BigEndian(stat[8..], changes.Mzxid);
        BinaryPrimitives.WriteInt64BigEndian(stat[16..], changes.Pzxid);
        BinaryPrimitives.WriteInt64BigEndian(stat[24..], node.Ctime);
        BinaryPrimitives.WriteInt64BigEndian(stat[32..], changes.Mtime);
        BinaryPrimitives.WriteInt32BigEndian(stat[40..], changes.Version);
        BinaryPrimitives.WriteInt32BigEndian(stat[44..], changes.CVersion);
        BinaryPrimitives.WriteInt32BigEndian(stat[48..], changes.AVersion);
        BinaryPrimitives.WriteInt64BigEndian(stat[52..], new EphemeralOwner(_store.KindOf(index), _store.LifetimeOf(index)).Packed);

        // ZooKeeper's root has the empty path.
        return Crc32.Finish(Crc32.Add(Crc32.Add(Crc32.Add(Crc32.Start, index == 0 ? default : path), _store.DataOf(index)), stat));
    }
}

/// <summary>The CRC32 of IEEE 802.3, eight bytes at a time.</summary>
internal static class Crc32
{
    /// <summary>The value before the first byte.</summary>
    public const uint Start = uint.MaxValue;

    private const uint Polynomial = 0xEDB88320;
    private static readonly uint[] Table = MakeTable();

    /// <summary>Adds bytes.</summary>
    public static uint Add(uint crc, ReadOnlySpan<byte> bytes)
    {
        var table = Table.AsSpan();
        for (; bytes.Length >= sizeof(ulong); bytes = bytes[sizeof(ulong)..])
        {
            var next = BinaryPrimitives.ReadUInt64LittleEndian(bytes) ^ crc;
            crc = table[(7 * 256) + (byte)next] ^ table[(6 * 256) + (byte)(next >> 8)] ^ table[(5 * 256) + (byte)(next >> 16)] ^ table[(4 * 256) + (byte)(next >> 24)]
                ^ table[(3 * 256) + (byte)(next >> 32)] ^ table[(2 * 256) + (byte)(next >> 40)] ^ table[256 + (byte)(next >> 48)] ^ table[(byte)(next >> 56)];
        }

        foreach (var value in bytes)
        {
            crc = (crc >> 8) ^ table[(byte)(crc ^ value)];
        }

        return crc;
    }

    /// <summary>Returns the checksum after the last byte.</summary>
    public static uint Finish(uint crc) => ~crc;

    private static uint[] MakeTable()
    {
        var table = new uint[8 * 256];
        for (var i = 0u; i < 256; i++)
        {
            var value = i;
            for (var bit = 0; bit < 8; bit++)
            {
                value = (value >> 1) ^ ((value & 1) * Polynomial);
            }

            table[i] = value;
        }

        for (var i = 256; i < table.Length; i++)
        {
            table[i] = (table[i - 256] >> 8) ^ table[(byte)table[i - 256]];
        }

        return table;
    }
}
