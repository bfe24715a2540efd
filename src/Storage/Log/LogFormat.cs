using System.Buffers.Binary;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>The format of a log segment: numbers are little-endian, records start at multiples of 8 bytes. See docs/inside/formats.md.</summary>
internal static class LogFormat
{
    public const int HeaderSize = 64;
    public const int RecordHeaderSize = 24;
    public const uint Version = 1;

    /// <summary>
    /// The record type of a durability mark. A mark contains no transaction. It states that all earlier records were durable when the mark was
    /// written.
    /// </summary>
    public const uint MarkType = 0x4b52414d;

    /// <summary>The maximum length of a payload; a greater length indicates damage.</summary>
    public const int MaxPayload = 256 << 20;

    private const int Alignment = 8;

    public static ReadOnlySpan<byte> Magic => "GKTXNLOG"u8;

    public static int RecordSize(int payload) => (RecordHeaderSize + payload + Alignment - 1) & ~(Alignment - 1);

    /// <summary>
    /// Computes a record's checksum. It covers the segment's salt and the record's offset, so that a record of an older file in reused blocks, or one written to
    /// a wrong offset, is never valid.
    /// </summary>
    public static uint Checksum(ulong salt, long offset, ReadOnlySpan<byte> header, ReadOnlySpan<byte> payload) =>
        Crc32C.Finish(Crc32C.Add(BeginChecksum(salt, offset, header), payload));

    /// <summary>Returns the state of a record's checksum before its payload.</summary>
    public static uint BeginChecksum(ulong salt, long offset, ReadOnlySpan<byte> header)
    {
        var state = Crc32C.Add(Crc32C.Seed, salt);
        state = Crc32C.Add(state, (ulong)offset);
        state = Crc32C.Add(state, header[..4]);
        return Crc32C.Add(state, header[8..RecordHeaderSize]);
    }

    /// <summary>Writes a record with its padding at the start of <paramref name="output"/>.</summary>
    public static void WriteRecord(Span<byte> output, ulong salt, long offset, long zxid, uint type, uint sinceDurable, ReadOnlySpan<byte> payload)
    {
        WriteHeader(output, salt, offset, zxid, type, sinceDurable, payload);
        payload.CopyTo(output[RecordHeaderSize..]);
        output[(RecordHeaderSize + payload.Length)..RecordSize(payload.Length)].Clear();
    }

    /// <summary>Writes a record's header, which precedes the payload and the padding.</summary>
    public static void WriteHeader(Span<byte> output, ulong salt, long offset, long zxid, uint type, uint sinceDurable, ReadOnlySpan<byte> payload)
    {
        BinaryPrimitives.WriteInt32LittleEndian(output, payload.Length);
        BinaryPrimitives.WriteInt64LittleEndian(output[8..], zxid);
        BinaryPrimitives.WriteUInt32LittleEndian(output[16..], sinceDurable);
        BinaryPrimitives.WriteUInt32LittleEndian(output[20..], type);
        BinaryPrimitives.WriteUInt32LittleEndian(output[4..], Checksum(salt, offset, output[..RecordHeaderSize], payload));
    }
}

/// <summary>The fixed part of a log record.</summary>
/// <param name="Length">The length of the payload, in bytes.</param>
/// <param name="Checksum">The checksum over salt, offset, the other fields and the payload.</param>
/// <param name="Zxid">The transaction's zxid; for a mark that of the last transaction before it.</param>
/// <param name="SinceDurable">The distance in bytes back to the offset up to which the log was known to be durable when the record was written.</param>
/// <param name="Type">A <see cref="TxnKind"/> or <see cref="LogFormat.MarkType"/>.</param>
internal readonly record struct LogRecordHeader(int Length, uint Checksum, Zxid Zxid, uint SinceDurable, uint Type)
{
    public bool IsMark => Type == LogFormat.MarkType;

    public bool HasKnownType => Type is (uint)TxnKind.Application or (uint)TxnKind.Reconfiguration or LogFormat.MarkType;

    public TxnKind Kind => (TxnKind)Type;

    public static LogRecordHeader Read(ReadOnlySpan<byte> input) => new(
        BinaryPrimitives.ReadInt32LittleEndian(input),
        BinaryPrimitives.ReadUInt32LittleEndian(input[4..]),
        new Zxid(BinaryPrimitives.ReadInt64LittleEndian(input[8..])),
        BinaryPrimitives.ReadUInt32LittleEndian(input[16..]),
        BinaryPrimitives.ReadUInt32LittleEndian(input[20..]));

    /// <summary>Whether the record can be the next one after a transaction.</summary>
    public bool Follows(Zxid previous) => IsMark ? Zxid == previous : previous.IsDirectlyBefore(Zxid);

    /// <summary>Whether the header is possible at an offset of a file. Does not verify the checksum.</summary>
    public bool IsPossibleAt(long offset, long fileLength) => HasKnownType && EndsInFile(offset, fileLength) && SinceDurable <= offset - LogFormat.HeaderSize;

    /// <summary>Returns why the header is impossible at an offset of a file, or null. Does not verify the checksum.</summary>
    public string? ImpossibleAt(long offset, long fileLength) =>
        IsPossibleAt(offset, fileLength) ? null
        : !EndsInFile(offset, fileLength) ? $"a record has a length of {Length} bytes, which exceeds the end of the file ({fileLength} bytes)"
        : !HasKnownType ? $"a record has the unknown type 0x{Type:x}"
        : $"a record refers {SinceDurable} bytes back, before the segment's first record";

    private bool EndsInFile(long offset, long fileLength) => Length is >= 0 and <= LogFormat.MaxPayload && offset + LogFormat.RecordSize(Length) <= fileLength;
}

/// <summary>The header of a log segment. It is durable before the file gets its name.</summary>
/// <param name="Salt">A random number, unique to this segment.</param>
/// <param name="Sequence">The sequence number of the segment. The numbers are consecutive, so a gap reveals a missing file.</param>
/// <param name="After">The last zxid before the segment.</param>
/// <param name="First">The zxid of its first record.</param>
/// <param name="IsReused">Whether its file belonged to a purged segment, so that old bytes may follow the last record.</param>
internal readonly record struct LogSegmentHeader(ulong Salt, long Sequence, Zxid After, Zxid First, bool IsReused)
{
    private const int ReusedOffset = 48;
    private const int ChecksumOffset = LogFormat.HeaderSize - 4;

    public void Write(Span<byte> output)
    {
        output[..LogFormat.HeaderSize].Clear();
        LogFormat.Magic.CopyTo(output);
        BinaryPrimitives.WriteUInt32LittleEndian(output[8..], LogFormat.Version);
        BinaryPrimitives.WriteInt32LittleEndian(output[12..], LogFormat.HeaderSize);
        BinaryPrimitives.WriteUInt64LittleEndian(output[16..], Salt);
        BinaryPrimitives.WriteInt64LittleEndian(output[24..], Sequence);
        BinaryPrimitives.WriteInt64LittleEndian(output[32..], After.Value);
        BinaryPrimitives.WriteInt64LittleEndian(output[40..], First.Value);
        output[ReusedOffset] = IsReused ? (byte)1 : (byte)0;
        BinaryPrimitives.WriteUInt32LittleEndian(output[ChecksumOffset..], Crc32C.Of(output[..ChecksumOffset]));
    }

    /// <exception cref="StorageCorruptException">The header is damaged.</exception>
    public static LogSegmentHeader Read(IFileSystem files, string path)
    {
        using var file = files.OpenRead(path);
        Span<byte> bytes = stackalloc byte[LogFormat.HeaderSize];
        return TryRead(bytes[..file.Read(0, bytes)], out var header) is { } problem
            ? throw new StorageCorruptException(path, 0, problem, StorageCorruptException.TakeFromLeader)
            : header;
    }

    /// <returns>The error, or null.</returns>
    public static string? TryRead(ReadOnlySpan<byte> input, out LogSegmentHeader header)
    {
        header = default;
        if (input.Length < LogFormat.HeaderSize)
        {
            return $"the segment's header is truncated: {input.Length} of {LogFormat.HeaderSize} bytes";
        }

        if (!input[..8].SequenceEqual(LogFormat.Magic))
        {
            return "the segment does not start with GKTXNLOG: it is not a GrainKeeper log, or its header is damaged";
        }

        if (BinaryPrimitives.ReadUInt32LittleEndian(input[ChecksumOffset..]) != Crc32C.Of(input[..ChecksumOffset]))
        {
            return "the checksum of the segment's header does not match";
        }

        var version = BinaryPrimitives.ReadUInt32LittleEndian(input[8..]);
        if (version != LogFormat.Version)
        {
            return $"the segment has format version {version}, this program reads {LogFormat.Version}: start the program that wrote it";
        }

        header = new LogSegmentHeader(
            BinaryPrimitives.ReadUInt64LittleEndian(input[16..]),
            BinaryPrimitives.ReadInt64LittleEndian(input[24..]),
            new Zxid(BinaryPrimitives.ReadInt64LittleEndian(input[32..])),
            new Zxid(BinaryPrimitives.ReadInt64LittleEndian(input[40..])),
            input[ReusedOffset] == 1);
        return null;
    }
}
