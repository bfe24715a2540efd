using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage.Log;

/// <summary>Finds the log's segments at startup, repairs the end of the last one, and replays the transactions.</summary>
internal sealed class LogRecovery(IFileSystem files, string directory, ILogger logger)
{
    private readonly List<LogSegment> _segments = [];

    /// <summary>The segments, in order and contiguous; valid after <see cref="Open"/>.</summary>
    public IReadOnlyList<LogSegment> Segments => _segments;

    /// <summary>The last zxid in the log, or null if it is empty.</summary>
    public Zxid? Last => _segments.Count == 0 ? null : _segments[^1].Last;

    /// <summary>The files of older segments that <see cref="Open"/> has left out.</summary>
    private List<string> Skipped { get; set; } = [];

    /// <summary>Returns the error of a replica that has lost the end of its history.</summary>
    public static StorageCorruptException Short(string path, long offset, Zxid last, Zxid durable) =>
        Corrupt(path, offset, $"the log ends at zxid {last}, but it was durable up to {durable}");

    /// <summary>Reads all headers, checks that no segment is missing, and repairs the last one.</summary>
    /// <param name="accepted">The replica's accepted epoch.</param>
    /// <param name="durable">A zxid that the log or a snapshot must reach.</param>
    /// <param name="snapshot">If given, the log up to this zxid is not needed, and may be damaged.</param>
    /// <exception cref="StorageCorruptException">Durable data is damaged or missing.</exception>
    public void Open(Epoch accepted, Zxid durable, Zxid? snapshot = null)
    {
        _segments.Clear();
        var paths = files.List(directory).Where(n => FileNames.TryParseLogSegment(n, out _))
            .Select(n => Path.Combine(directory, n)).ToList();
        var first = snapshot is null ? -1 : paths.FindLastIndex(p => LogSegmentHeader.Read(files, p).After <= snapshot);
        if (first >= 0 && first == paths.Count - 1 && durable != Zxid.Zero && durable <= snapshot
            && FindLast(paths[first]) < snapshot)
        {
            // The snapshot has everything that was durable.
            Skipped = paths;
            return;
        }

        Skipped = paths[..Math.Max(0, first)];
        paths[Skipped.Count..].ForEach(AddSegment);
        if (snapshot is { } zxid && first >= 0)
        {
            _segments[0] = SkipDamage(_segments[0], zxid);
        }

        if (_segments.Count > 0 && !RepairLast(_segments[^1], accepted, durable))
        {
            SetSkippedAside();

            // The segment was created, but none of its records became durable. It is deleted, because the next segment may get the same file name.
            files.Delete(_segments[^1].Path);
            files.FlushDirectory(directory);
            _segments.RemoveAt(_segments.Count - 1);
        }
    }

    /// <summary>Renames the segments that were left out. The next purge deletes them.</summary>
    public void SetSkippedAside()
    {
        foreach (var path in Skipped)
        {
            files.Rename(path, path + FileNames.DamagedSuffix);
            files.FlushDirectory(directory);
        }

        Skipped = [];
    }

    /// <summary>Returns the size of the segments that contain transactions after a snapshot, in bytes.</summary>
    public long BytesAfter(Zxid after) => _segments.Where(s => s.Last > after).Sum(s => s.End);

    /// <summary>Replays the transactions after a snapshot, and verifies every segment that contains one.</summary>
    /// <exception cref="StorageCorruptException">A segment is damaged.</exception>
    public void Replay(Zxid after, Replayer replay, Func<ReadOnlySpan<byte>, bool> prefetch)
    {
        var left = BytesAfter(after);
        for (var i = 0; i < _segments.Count; i++)
        {
            if (_segments[i].Last > after)
            {
                ReplaySegment(_segments[i], isLast: i == _segments.Count - 1, after, left, replay, prefetch);
                left -= _segments[i].End;
            }
        }
    }

    /// <summary>Receives a transaction and the maximum number of log bytes that follow it. The payload is valid until the call returns.</summary>
    public delegate void Replayer(Zxid zxid, TxnKind kind, ReadOnlySpan<byte> payload, long behind);

    private static StorageCorruptException Corrupt(string path, long offset, string what) =>
        new(path, offset, what, StorageCorruptException.TakeFromLeader);

    private Zxid? FindLast(string path)
    {
        using var scanner = SalvageScanner.Open(files, path);
        var last = scanner?.Header.After;
        while (scanner?.MoveNext() == true)
        {
            last = scanner.Record.Header.Zxid;
        }

        return last;
    }

    /// <summary>Returns a segment that begins after a snapshot, if earlier records are damaged.</summary>
    private LogSegment SkipDamage(LogSegment segment, Zxid snapshot)
    {
        using var scanner = SalvageScanner.Open(files, segment.Path);
        var rest = segment;
        for (var isDamaged = false; scanner?.MoveNext() == true;)
        {
            var record = scanner.Record;
            var isLater = record.Header.Zxid > snapshot;
            isDamaged |= scanner.Skipped > 0;
            if (isDamaged && (isLater ? scanner.Previous : record.Header.Zxid) == snapshot)
            {
                rest = new LogSegment(segment.Path, segment.Header with { After = snapshot })
                {
                    Start = isLater ? record.Offset : record.NextOffset,
                    End = segment.End,
                    Last = segment.Last,
                };
            }

            if (isLater)
            {
                break;
            }
        }

        return rest;
    }

    private void AddSegment(string path)
    {
        var header = LogSegmentHeader.Read(files, path);
        _ = FileNames.TryParseLogSegment(Path.GetFileName(path), out var first);
        if (header.First != first)
        {
            throw Corrupt(path, 0, $"the header's first zxid is {header.First}, but that of the file name is {first}");
        }

        if (_segments.Count > 0)
        {
            var previous = _segments[^1];
            if (header.Sequence != previous.Header.Sequence + 1)
            {
                throw Corrupt(
                    path,
                    0,
                    $"this is segment {header.Sequence} of the log, but the one before it, {Path.GetFileName(previous.Path)}, is segment " +
                    $"{previous.Header.Sequence}: a segment is missing between them");
            }

            previous.Last = header.After;
            previous.End = files.OpenReadLength(previous.Path);
        }

        _segments.Add(new LogSegment(path, header));
    }

    /// <returns>Whether the segment contains any transaction.</returns>
    private bool RepairLast(LogSegment segment, Epoch accepted, Zxid durable)
    {
        using var file = files.OpenWrite(segment.Path);
        var scanner = new RecordScanner(file, segment.Header.Salt, segment.Start, file.Length, segment.Header.After);
        var endsMarked = false;
        var any = segment.Start > LogFormat.HeaderSize;
        while (scanner.MoveNext())
        {
            any |= !scanner.Header.IsMark;
            endsMarked = scanner.Header.IsMark;
        }

        var end = scanner.NextOffset;
        if (scanner.OutOfOrder)
        {
            throw Corrupt(segment.Path, end, scanner.Damage!);
        }

        var verdict = TailInspector.Inspect(file, segment.Header, end, scanner.Last ?? segment.Header.After, accepted);
        if (verdict.ProofOffset is { } proof)
        {
            throw Corrupt(
                segment.Path,
                end,
                $"{scanner.Damage ?? "there are zeros instead of a record"}; this is not a torn write, because the record at offset {proof} " +
                "was written when everything before it was durable");
        }

        if (scanner.Last < durable)
        {
            throw Short(segment.Path, end, scanner.Last.Value, durable);
        }

        if (!verdict.IsUnwritten)
        {
            logger.LogWarning(
                "Truncated the torn end of {File} at offset {Offset} ({Damage}): the write that was in progress when the server stopped was never acknowledged",
                segment.Path,
                end,
                scanner.Damage ?? "zeros before other bytes");
            KeepTornEnd(segment, file, end, scanner.Last ?? segment.Header.After);
        }

        if (!any)
        {
            return false;
        }

        MakeDurable(file, Math.Max(segment.Start, scanner.ProvenDurable), end);
        segment.End = end;
        segment.Last = scanner.Last!.Value;
        if (!endsMarked)
        {
            var mark = new byte[LogFormat.RecordSize(0)];
            LogFormat.WriteRecord(mark, segment.Header.Salt, end, segment.Last.Value, LogFormat.MarkType, 0, []);
            file.Write(end, mark);
            file.FlushData();
            segment.End = end + mark.Length;
        }

        return true;
    }

    /// <summary>
    /// Sets the readable records after a torn one aside. Damage to the last writes before a crash looks the same, and
    /// those may have been acknowledged.
    /// </summary>
    private void KeepTornEnd(LogSegment segment, IStorageFile file, long offset, Zxid last)
    {
        try
        {
            if (TailInspector.FindRecord(file, segment.Header.Salt, offset, last, onlyProof: false) is not null
                && FindLast(segment.Path) is { } end && end > last)
            {
                var aside = new SetAsideRecords(files, directory, logger);
                aside.CopyEnd(aside.Begin(end), segment.Path, last);
            }
        }
        catch (DiskFullException)
        {
            logger.LogWarning("The disk has no space to keep the torn end of {File}", segment.Path);
        }
    }

    /// <summary>
    /// Makes the end of the log durable. After a process was killed, the last records may be only in the operating system's cache. They may even be
    /// in pages whose flush has failed and that the system has since marked as clean, so that another flush would skip them. Therefore the records
    /// are written again before the log is used. The file is then truncated after them, so that no later bytes survive.
    /// </summary>
    private static void MakeDurable(IStorageFile file, long from, long end)
    {
        var buffer = new byte[(int)Math.Min(1024 * 1024, Math.Max(1, end - from))];
        for (var offset = from; offset < end; offset += buffer.Length)
        {
            var part = buffer.AsSpan(0, (int)Math.Min(buffer.Length, end - offset));
            _ = file.Read(offset, part);
            file.Write(offset, part);
        }

        file.SetLength(end);
        file.Flush();
    }

    // See RecordScanner.MoveNext.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void ReplaySegment(LogSegment segment, bool isLast, Zxid after, long left, Replayer replay, Func<ReadOnlySpan<byte>, bool> prefetch)
    {
        using var file = files.OpenRead(segment.Path);
        var scanner = new RecordScanner(file, segment.Header.Salt, segment.Start, file.Length, segment.Header.After);
        var first = segment.Start == LogFormat.HeaderSize;
        var prefetchedUntil = 0L;
        while (scanner.MoveNext())
        {
            var record = scanner.Header;
            if (first && record.Zxid != segment.Header.First)
            {
                throw Corrupt(segment.Path, scanner.Offset, $"the first record has zxid {record.Zxid}, the header says {segment.Header.First}");
            }

            first = false;
            if (!record.IsMark && record.Zxid > after)
            {
                if (scanner.Offset >= prefetchedUntil)
                {
                    prefetchedUntil = scanner.Peek(prefetch);
                }

                try
                {
                    replay(record.Zxid, record.Kind, scanner.Payload, left - scanner.NextOffset);
                }
                catch (FormatException e)
                {
                    throw Corrupt(
                        segment.Path, scanner.Offset, $"the state cannot apply the transaction of zxid {record.Zxid}, although its checksum is valid: {e.Message}");
                }
            }
        }

        if (scanner.Damage is { } damage)
        {
            throw Corrupt(segment.Path, scanner.NextOffset, isLast ? damage : $"{damage}; only the last segment may have a torn end");
        }

        if (scanner.Last != segment.Last)
        {
            throw Corrupt(
                segment.Path, scanner.NextOffset, $"the last record has zxid {scanner.Last}, but the next segment continues after {segment.Last}");
        }

        if (TailInspector.LastNonZero(file, scanner.NextOffset, file.Length) != scanner.NextOffset)
        {
            throw Corrupt(segment.Path, scanner.NextOffset, "the last record is followed by bytes that are not a record");
        }
    }
}
