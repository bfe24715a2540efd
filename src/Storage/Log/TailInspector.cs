using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>
/// Distinguishes a torn tail from corruption. With group commit the pages of one unflushed batch may reach the disk in any order, so an invalid
/// record before a valid one proves nothing by itself. But each record contains the offset up to which the log was durable when that record was
/// written. If the invalid record lies before the durable offset of a later valid record, durable data is damaged.
/// </summary>
internal static class TailInspector
{
    private const int ChunkSize = 1024 * 1024;

    /// <summary>
    /// Determines the batch size for verifying possible records: the file's length divided by this number. This limits both the memory and the number
    /// of passes over the file.
    /// </summary>
    private const int BytesPerCandidate = 1024;

    private const int MinBatchSize = 65_536;

    /// <summary>Among this many false headers, a checksum matches by chance in one of four million cases.</summary>
    private const int TrustedCandidates = 1_024;

    /// <summary>Inspects the bytes after the last valid record.</summary>
    /// <param name="file">The segment.</param>
    /// <param name="header">Its header.</param>
    /// <param name="badOffset">The offset after the last valid record.</param>
    /// <param name="last">The zxid of the last valid record.</param>
    /// <param name="accepted">The replica's accepted epoch, if known. The log has no record of a later one.</param>
    public static TailInspectionResult Inspect(IStorageFile file, LogSegmentHeader header, long badOffset, Zxid last, Epoch? accepted = null)
    {
        if (!header.IsReused && LastNonZero(file, badOffset, file.Length) == badOffset)
        {
            return new TailInspectionResult(IsUnwritten: true, ProofOffset: null);
        }

        // In a reused file, old client data can look like millions of records, and one of their 32-bit checksums could match by chance. Ignoring
        // records with an epoch above the accepted one excludes nearly all of them.
        var maxEpoch = header.IsReused && accepted >= last.Epoch && accepted >= header.First.Epoch ? accepted : null;
        if (FindRecord(file, header.Salt, badOffset, last, onlyProof: false, maxEpoch) is not { } found
            || (header.IsReused && IsChanceMatch(file, header.Salt, badOffset, last, maxEpoch, found)))
        {
            return new TailInspectionResult(header.IsReused && !BeginsNextRecord(file, badOffset, last), ProofOffset: null);
        }

        return new TailInspectionResult(IsUnwritten: false, FindRecord(file, header.Salt, badOffset, last, onlyProof: true, maxEpoch));
    }

    /// <summary>Searches for a valid record after an invalid one.</summary>
    /// <param name="file">The segment.</param>
    /// <param name="salt">The salt from the segment's header.</param>
    /// <param name="badOffset">The offset of the invalid record.</param>
    /// <param name="last">Only records with a greater zxid count.</param>
    /// <param name="onlyProof">Whether to accept only a record that was written after the invalid one was durable.</param>
    /// <param name="maxEpoch">If given, records of later epochs are ignored.</param>
    /// <param name="after">If given, records up to this offset are ignored.</param>
    /// <param name="maxCandidates">The number of possible records after which the search ends.</param>
    /// <returns>Its offset, or null.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)] // See RecordScanner.MoveNext.
    public static long? FindRecord(
        IStorageFile file,
        ulong salt,
        long badOffset,
        Zxid last,
        bool onlyProof,
        Epoch? maxEpoch = null,
        long? after = null,
        long maxCandidates = long.MaxValue)
    {
        var length = file.Length;
        var chunk = new byte[(int)Math.Min(ChunkSize + LogFormat.RecordHeaderSize, Math.Max(0, length - badOffset))];
        var candidates = new RecordCandidates(file, salt);
        var batchSize = Math.Max(MinBatchSize, length / BytesPerCandidate);
        for (var start = (after ?? badOffset) + 8; start < length; start += ChunkSize)
        {
            var read = file.Read(start, chunk);
            for (var at = 0; at < ChunkSize && at + LogFormat.RecordHeaderSize <= read; at += 8)
            {
                var offset = start + at;
                var header = chunk.AsSpan(at, LogFormat.RecordHeaderSize);
                var record = LogRecordHeader.Read(header);
                if (!record.IsPossibleAt(offset, length) || record.Zxid.Epoch > maxEpoch || !CanFollow(last, record.Zxid, offset - badOffset) || (onlyProof && offset - record.SinceDurable <= badOffset))
                {
                    continue;
                }

                candidates.Add(offset, header);
                if (--maxCandidates == 0)
                {
                    return candidates.TakeFirstValid();
                }

                if (candidates.Count == batchSize && candidates.TakeFirstValid() is { } found)
                {
                    return found;
                }
            }
        }

        return candidates.TakeFirstValid();
    }

    /// <summary>Returns the offset after the last byte that is not zero, or <paramref name="start"/> if all bytes are zero.</summary>
    public static long LastNonZero(IStorageFile file, long start, long end)
    {
        var buffer = new byte[(int)Math.Min(ChunkSize, Math.Max(1, end - start))];
        var dirty = start;
        for (var offset = start; offset < end; offset += buffer.Length)
        {
            var read = file.Read(offset, buffer.AsSpan(0, (int)Math.Min(buffer.Length, end - offset)));
            var lastSet = buffer.AsSpan(0, read).LastIndexOfAnyExcept((byte)0);
            if (lastSet >= 0)
            {
                dirty = offset + lastSet + 1;
            }
        }

        return dirty;
    }

    /// <summary>
    /// Whether the first valid record after the end of a reused file's log is old data whose checksum matches by
    /// chance. That takes many false headers before it, and no other trace of a write: no valid record follows it, and
    /// no record begins at the end of the log.
    /// </summary>
    private static bool IsChanceMatch(
        IStorageFile file, ulong salt, long end, Zxid last, Epoch? maxEpoch, long found) =>
        !BeginsNextRecord(file, end, last)
        && FindRecord(file, salt, end, last, onlyProof: false, maxEpoch, maxCandidates: TrustedCandidates) is null
        && FindRecord(file, salt, end, last, onlyProof: false, maxEpoch, after: found) is null;

    /// <summary>
    /// Whether a record can have the zxid <paramref name="later"/>. That zxid must be greater than <paramref name="last"/>. The log has no gaps in
    /// its counters, so the records of all transactions between the two must also fit into <paramref name="bytesBetween"/>.
    /// </summary>
    private static bool CanFollow(Zxid last, Zxid later, long bytesBetween) =>
        later > last && later.Counter - (later.Epoch == last.Epoch ? last.Counter : 0) <= (bytesBetween / LogFormat.RecordHeaderSize) + 1;

    /// <summary>Whether the bytes at an offset begin like the record after a zxid. The old records of a reused file have lower zxids.</summary>
    private static bool BeginsNextRecord(IStorageFile file, long offset, Zxid last)
    {
        Span<byte> header = stackalloc byte[LogFormat.RecordHeaderSize];
        return file.Read(offset, header) == header.Length && LogRecordHeader.Read(header) is { HasKnownType: true } record && record.Follows(last);
    }
}

/// <summary>The content after the last valid record of the log's last segment.</summary>
/// <param name="IsUnwritten">Whether there is no trace of a later write: only zeros, or the old bytes of a reused file.</param>
/// <param name="ProofOffset">The offset of a valid record which proves that the damage is in durable data; null for the torn end of an unacknowledged batch.</param>
internal readonly record struct TailInspectionResult(bool IsUnwritten, long? ProofOffset)
{
    public bool IsCorrupt => ProofOffset is not null;
}
