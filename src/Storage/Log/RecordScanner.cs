using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>Reads a segment's records sequentially with large reads. Verifies each checksum and offset, and that the zxids are consecutive.</summary>
internal sealed class RecordScanner
{
    private const int ReadSize = 512 * 1024;
    private const string WrongChecksum = "a record's checksum does not match";

    private readonly IStorageFile _file;
    private readonly ulong _salt;
    private readonly long _end;
    private byte[] _buffer;
    private long _bufferStart;
    private int _bufferLength;
    private Zxid? _previous;

    /// <summary>Starts at an offset.</summary>
    /// <param name="file">The segment.</param>
    /// <param name="salt">The salt from the segment's header.</param>
    /// <param name="start">The offset of a record.</param>
    /// <param name="end">The offset at which to stop; at most the file's length.</param>
    /// <param name="previous">The zxid before that record, or null if unknown.</param>
    /// <param name="readSize">The number of bytes to read at once.</param>
    public RecordScanner(IStorageFile file, ulong salt, long start, long end, Zxid? previous, int readSize = ReadSize)
    {
        _file = file;
        _salt = salt;
        _end = end;
        _previous = previous;
        _bufferStart = start;
        _buffer = new byte[(int)Math.Clamp(end - start, LogFormat.RecordHeaderSize, readSize)];
        Offset = NextOffset = start;
    }

    /// <summary>The offset of the current record.</summary>
    public long Offset { get; private set; }

    /// <summary>The offset after the current record. After <see cref="MoveNext"/> has returned false: the offset at which the next record should start.</summary>
    public long NextOffset { get; private set; }

    public LogRecordHeader Header { get; private set; }

    /// <summary>The current record's payload; valid until the next call of <see cref="MoveNext"/>.</summary>
    public ReadOnlySpan<byte> Payload =>
        _buffer.AsSpan((int)(Offset - _bufferStart) + LogFormat.RecordHeaderSize, Header.Length);

    /// <summary>The zxid of the last transaction read.</summary>
    public Zxid? Last => _previous;

    /// <summary>The greatest offset that was durable according to the records read so far.</summary>
    public long ProvenDurable { get; private set; } = LogFormat.HeaderSize;

    /// <summary>The damage at which reading stopped; null if it stopped at zeros or at the end.</summary>
    public string? Damage { get; private set; }

    /// <summary>Whether <see cref="Damage"/> is a valid record in the wrong order, which a torn write never causes.</summary>
    public bool OutOfOrder { get; private set; }

    private ReadOnlySpan<byte> Available => _buffer.AsSpan(0, _bufferLength)[(int)(Offset - _bufferStart)..];

    // Bypasses tiered compilation, which would first run a slow version that counts calls. This method runs at startup, when the runtime is busy.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public bool MoveNext()
    {
        Offset = NextOffset;
        if (!Fill(LogFormat.RecordHeaderSize))
        {
            // Fewer bytes than a record's header: zeros, or the rest of a torn write.
            Damage = Available.ContainsAnyExcept((byte)0) ? "a record's header is truncated" : null;
            return false;
        }

        if (!Available[..LogFormat.RecordHeaderSize].ContainsAnyExcept((byte)0))
        {
            return false;
        }

        var record = LogRecordHeader.Read(Available);
        Damage = record.ImpossibleAt(Offset, _end);
        if (Damage is not null)
        {
            return false;
        }

        Header = record;
        if (record.Length > ReadSize && !IsExpectedOrValid(record))
        {
            Damage = WrongChecksum;
            return false;
        }

        if (!Fill(LogFormat.RecordSize(record.Length)))
        {
            Damage = "a record is truncated";
            return false;
        }

        if (record.Checksum != LogFormat.Checksum(_salt, Offset, Available[..LogFormat.RecordHeaderSize], Payload))
        {
            Damage = WrongChecksum;
            return false;
        }

        if (_previous is { } previous && !record.Follows(previous))
        {
            Damage = $"a record of zxid {record.Zxid} follows zxid {previous}: transactions are missing between them";
            OutOfOrder = true;
            return false;
        }

        _previous = record.Zxid;
        ProvenDurable = Math.Max(ProvenDurable, Offset - record.SinceDurable);
        NextOffset = Offset + LogFormat.RecordSize(record.Length);
        return true;
    }

    /// <summary>Returns the current payload to keep. A large one is not copied, so it can be taken only once.</summary>
    public ReadOnlyMemory<byte> TakePayload()
    {
        if (Header.Length <= ReadSize)
        {
            return Payload.ToArray();
        }

        var payload = _buffer.AsMemory((int)(Offset - _bufferStart) + LogFormat.RecordHeaderSize, Header.Length);
        (_buffer, _bufferStart, _bufferLength) = (new byte[ReadSize], NextOffset, 0);
        return payload;
    }

    /// <summary>
    /// Looks ahead: passes the payloads of the application's transactions that are already in the buffer to a callback, beginning with the current
    /// record. The payloads are not verified, and the position of the scanner does not change.
    /// </summary>
    /// <param name="next">Receives a payload, and returns whether to continue.</param>
    /// <returns>The offset after the last record that was read.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public long Peek(Func<ReadOnlySpan<byte>, bool> next)
    {
        var offset = Offset;
        var rest = Available;
        while (rest.Length >= LogFormat.RecordHeaderSize)
        {
            var record = LogRecordHeader.Read(rest);
            if (record == default || record.ImpossibleAt(offset, offset + rest.Length) is not null)
            {
                break;
            }

            offset += LogFormat.RecordSize(record.Length);
            if (record.Type == (uint)TxnKind.Application && !next(rest.Slice(LogFormat.RecordHeaderSize, record.Length)))
            {
                break;
            }

            rest = rest[LogFormat.RecordSize(record.Length)..];
        }

        return offset;
    }

    /// <summary>Checks a long record before memory is allocated for it. The old bytes of a reused file may look like a header.</summary>
    private bool IsExpectedOrValid(LogRecordHeader record)
    {
        if (_previous is not { } previous || record.Follows(previous))
        {
            return true;
        }

        var candidate = new RecordCandidates(_file, _salt);
        candidate.Add(Offset, Available[..LogFormat.RecordHeaderSize]);
        return candidate.TakeFirstValid() is not null;
    }

    /// <summary>Makes the given number of bytes available, starting at <see cref="Offset"/>.</summary>
    private bool Fill(int needed)
    {
        var have = (int)(_bufferStart + _bufferLength - Offset);
        if (have >= needed)
        {
            return true;
        }

        if (needed > _buffer.Length)
        {
            // The heap of a witness may not hold two large buffers, so the start of the record is read again.
            (_buffer, _bufferLength, have) = ([], 0, 0);
            _buffer = RetryingAllocator.AllocateBytes(needed);
        }

        var kept = Math.Max(0, have);
        _buffer.AsSpan(_bufferLength - kept, kept).CopyTo(_buffer);
        _bufferStart = Offset;
        var wanted = (int)Math.Min(_buffer.Length, _end - Offset);
        _bufferLength = wanted <= kept ? kept : kept + _file.Read(Offset + kept, _buffer.AsSpan(kept, wanted - kept));
        return _bufferLength >= needed;
    }
}
