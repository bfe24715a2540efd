using System.Buffers;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Core.Migration;

/// <summary>The types of the packets between ZooKeeper's leader and its learners (<c>Leader.java</c>). Those that this program neither sends nor uses are omitted.</summary>
internal enum QuorumPacketType
{
    Proposal = 2,
    Ack = 3,
    Commit = 4,
    Ping = 5,
    Inform = 8,
    CommitAndActivate = 9,
    NewLeader = 10,
    FollowerInfo = 11,
    UpToDate = 12,
    Diff = 13,
    Trunc = 14,
    Snap = 15,
    ObserverInfo = 16,
    LeaderInfo = 17,
    AckEpoch = 18,
    InformAndActivate = 19,
}

/// <summary>A packet between ZooKeeper's leader and a learner. It has no length prefix, so it must be decoded to find its end.</summary>
/// <param name="type">The type.</param>
/// <param name="zxid">The zxid to which it refers.</param>
/// <param name="data">The data; empty for null.</param>
internal readonly ref struct QuorumPacket(QuorumPacketType type, long zxid, ReadOnlySpan<byte> data)
{
    /// <summary>The version of the protocol since ZooKeeper 3.4.</summary>
    public const int ProtocolVersion = 0x10000;

    /// <summary>The maximum length of the data in bytes: a transaction with several nodes, or the server list.</summary>
    public const int MaxData = 64 * 1024 * 1024;

    private const int MaxIdentities = 1_000;

    public QuorumPacketType Type { get; } = type;

    public long Zxid { get; } = zxid;

    public ReadOnlySpan<byte> Data { get; } = data;

    /// <summary>Reads a packet.</summary>
    /// <returns>False if it has not arrived completely.</returns>
    /// <exception cref="JuteFormatException">The bytes are not a packet.</exception>
    public static bool TryRead(ref PartialJuteReader reader, out QuorumPacket packet)
    {
        packet = default;
        if (!reader.TryInt(out var type) || !reader.TryLong(out var zxid) || !reader.TryBuffer(MaxData, out var data, out _) || !reader.TryInt(out var identities))
        {
            return false;
        }

        if (identities > MaxIdentities)
        {
            throw new JuteFormatException($"a packet of type {type} has {identities} identities, at most {MaxIdentities} are allowed");
        }

        for (var left = identities * 2L; left > 0; left--)
        {
            if (!reader.TryBuffer(MaxData, out _, out _))
            {
                return false;
            }
        }

        packet = new QuorumPacket((QuorumPacketType)type, zxid, data);
        return true;
    }

    /// <summary>Writes a packet.</summary>
    public static ReadOnlyMemory<byte> Write(QuorumPacketType type, long zxid, ReadOnlySpan<byte> data)
    {
        var output = new ArrayBufferWriter<byte>((3 * sizeof(int)) + sizeof(long) + data.Length);
        var writer = new JuteWriter(output);
        writer.WriteInt((int)type);
        writer.WriteLong(zxid);
        writer.WriteBuffer(data);
        writer.WriteInt(0);
        return output.WrittenMemory;
    }
}

/// <summary>
/// Reads jute values from a partly received stream. Each method returns false if the value is incomplete. The caller then reads the whole record again when more bytes have arrived.
/// </summary>
/// <param name="received">The part that has arrived.</param>
internal ref struct PartialJuteReader(ReadOnlySpan<byte> received)
{
    private readonly ReadOnlySpan<byte> _received = received;

    /// <summary>The number of bytes read.</summary>
    public int Position { get; private set; }

    public bool TryInt(out int value)
    {
        value = 0;
        if (!TryTake(sizeof(int), out var bytes))
        {
            return false;
        }

        value = System.Buffers.Binary.BinaryPrimitives.ReadInt32BigEndian(bytes);
        return true;
    }

    public bool TryLong(out long value)
    {
        value = 0;
        if (!TryTake(sizeof(long), out var bytes))
        {
            return false;
        }

        value = System.Buffers.Binary.BinaryPrimitives.ReadInt64BigEndian(bytes);
        return true;
    }

    /// <exception cref="JuteFormatException">The length is above the limit, or negative and not −1 (null).</exception>
    public bool TryBuffer(int limit, out ReadOnlySpan<byte> value, out bool isNull)
    {
        value = default;
        isNull = false;
        if (!TryInt(out var length))
        {
            return false;
        }

        if (length < -1 || length > limit)
        {
            throw new JuteFormatException($"a field has a length of {length}, allowed are 0 to {limit}");
        }

        isNull = length == -1;
        return isNull || TryTake(length, out value);
    }

    private bool TryTake(int count, out ReadOnlySpan<byte> bytes)
    {
        if (count > _received.Length - Position)
        {
            bytes = default;
            return false;
        }

        bytes = _received.Slice(Position, count);
        Position += count;
        return true;
    }
}

/// <summary>Collects the parts of a stream until they are decoded.</summary>
internal sealed class ReceivedStream
{
    private byte[] _bytes = new byte[64 * 1024];
    private int _start;
    private int _end;

    /// <summary>The bytes that are not decoded yet. Valid until the next <see cref="Append"/>.</summary>
    public ReadOnlySpan<byte> Unread => _bytes.AsSpan(_start, _end - _start);

    public void Append(ReadOnlySpan<byte> part)
    {
        var unread = _end - _start;
        if (part.Length > _bytes.Length - _end)
        {
            var target = unread + part.Length > _bytes.Length ? new byte[Math.Max(unread + part.Length, _bytes.Length * 2)] : _bytes;
            Unread.CopyTo(target);
            (_bytes, _start, _end) = (target, 0, unread);
        }

        part.CopyTo(_bytes.AsSpan(_end));
        _end += part.Length;
    }

    /// <summary>Discards bytes that were decoded.</summary>
    public void Advance(int count) => _start += count;

    /// <summary>Discards everything.</summary>
    public void Clear() => (_bytes, _start, _end) = (new byte[64 * 1024], 0, 0);
}
