using System.Buffers.Binary;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>
/// Reads a log file of ZooKeeper (FileTxnLog) from its start. An incomplete record is the end of the log if no complete record follows: the server
/// stopped while it wrote it, and never acknowledged it. If a complete record follows, durable data is damaged.
/// </summary>
internal sealed class ZooKeeperLogReader : IDisposable
{
    private const int Magic = 0x5A4B4C47; // ZKLG
    private const int FileHeader = 16;

    /// <summary>The length of a record's header in bytes. The header contains the checksum and the length of the transaction.</summary>
    private const int RecordHeader = 12;

    /// <summary>The length of a transaction's header in bytes: no record is shorter.</summary>
    private const int MinTxnSize = 32;

    private const byte EndMark = (byte)'B';
    private const int Chunk = 1024 * 1024;

    private readonly string _file;
    private readonly SafeFileHandle _handle;
    private readonly long _length;
    private readonly byte[] _buffer = new byte[Chunk];
    private long _bufferStart;
    private int _bufferLength;
    private long _offset;

    public ZooKeeperLogReader(string file)
    {
        _file = file;
        _handle = File.OpenHandle(file);
        _length = RandomAccess.GetLength(_handle);
    }

    /// <summary>The offset of an incomplete record at the end; null if the last record is complete. Valid after the last record.</summary>
    public long? TornAt { get; private set; }

    /// <summary>Reads the next record; null at the end.</summary>
    /// <exception cref="DamagedFileException">A complete record follows a damaged one, or the file is not a log.</exception>
    public ZooKeeperLogRecord? Next()
    {
        if (TornAt is not null || (_offset == 0 && !ReadFileHeader()))
        {
            return null;
        }

        if (TryRead(_offset, out var bytes))
        {
            var record = new ZooKeeperLogRecord(_file, _offset, bytes);
            _offset += RecordHeader + bytes.Length + 1;
            return record;
        }

        if (FindRecord(_offset + 1) is { } following)
        {
            throw new DamagedFileException(
                _file, _offset, $"the record is incomplete, but another one follows at offset {following}. Use the data directory of another server, or an earlier copy");
        }

        // ZooKeeper preallocates its files with zeros, which are not a record.
        TornAt = IsZeroFrom(_offset) ? null : _offset;
        return null;
    }

    public void Dispose() => _handle.Dispose();

    private bool ReadFileHeader()
    {
        Span<byte> header = stackalloc byte[FileHeader];
        var read = ReadAt(0, header);
        if (read < FileHeader || header.IndexOfAnyExcept((byte)0) < 0)
        {
            if (FindRecord(0) is { } record)
            {
                throw new DamagedFileException(_file, 0, $"the header of a log is missing, but a record follows at offset {record}");
            }

            TornAt = 0;
            return false;
        }

        var (magic, version) = (BinaryPrimitives.ReadInt32BigEndian(header), BinaryPrimitives.ReadInt32BigEndian(header[4..]));
        if (magic != Magic || version != 2)
        {
            throw new DamagedFileException(_file, 0, $"it does not start with the header of a log of version 2 (magic 0x{magic:x8}, version {version})");
        }

        _offset = FileHeader;
        return true;
    }

    private bool TryRead(long offset, out byte[] bytes)
    {
        bytes = [];
        Span<byte> header = stackalloc byte[RecordHeader];
        if (ReadAt(offset, header) < RecordHeader)
        {
            return false;
        }

        var sum = BinaryPrimitives.ReadInt64BigEndian(header);
        var length = BinaryPrimitives.ReadInt32BigEndian(header[8..]);
        Span<byte> end = stackalloc byte[1];
        if (length is < MinTxnSize or > ImportLimits.Txn || ReadAt(offset + RecordHeader + length, end) < 1 || end[0] != EndMark)
        {
            return false;
        }

        bytes = new byte[length];
        return ReadAt(offset + RecordHeader, bytes) == length && Adler32.Of(bytes) == sum;
    }

    private long? FindRecord(long from)
    {
        var chunk = new byte[Chunk];
        while (from + RecordHeader + MinTxnSize < _length)
        {
            var read = RandomAccess.Read(_handle, chunk, from);
            var last = read - RecordHeader;
            if (last < 0)
            {
                return null;
            }

            for (var at = 0; at <= last; at++)
            {
                // The length field of a record is never zero, so runs of zeros can be skipped.
                var zeros = chunk.AsSpan(at + 8, read - at - 8).IndexOfAnyExcept((byte)0);
                if (zeros < 0)
                {
                    break;
                }

                at += Math.Max(0, zeros - 3);
                if (at <= last && BinaryPrimitives.ReadInt32BigEndian(chunk.AsSpan(at + 8)) is >= MinTxnSize and <= ImportLimits.Txn
                    && TryRead(from + at, out _))
                {
                    return from + at;
                }
            }

            from += last + 1;
        }

        return null;
    }

    private bool IsZeroFrom(long offset)
    {
        var chunk = new byte[Chunk];
        while (RandomAccess.Read(_handle, chunk, offset) is > 0 and var read)
        {
            if (chunk.AsSpan(0, read).IndexOfAnyExcept((byte)0) >= 0)
            {
                return false;
            }

            offset += read;
        }

        return true;
    }

    private int ReadAt(long offset, Span<byte> target)
    {
        var done = 0;
        while (done < target.Length)
        {
            var at = offset + done;
            if (at < _bufferStart || at >= _bufferStart + _bufferLength)
            {
                (_bufferStart, _bufferLength) = (at, RandomAccess.Read(_handle, _buffer, at));
                if (_bufferLength == 0)
                {
                    break;
                }
            }

            var part = _buffer.AsSpan((int)(at - _bufferStart), (int)Math.Min(target.Length - done, _bufferStart + _bufferLength - at));
            part.CopyTo(target[done..]);
            done += part.Length;
        }

        return done;
    }
}

/// <summary>A transaction in a log file, with a valid checksum.</summary>
/// <param name="File">The file.</param>
/// <param name="Offset">The offset of the record.</param>
/// <param name="Bytes">The header and the body.</param>
internal readonly record struct ZooKeeperLogRecord(string File, long Offset, byte[] Bytes);
