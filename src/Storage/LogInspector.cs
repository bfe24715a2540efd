using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;

namespace GrainKeeper.Storage;

/// <summary>Reads a replica's log, verifies every checksum, checks that no transaction is missing, and reports each item. Read-only. Can run while the server runs, but the end may then look torn.</summary>
internal static class LogInspector
{
    /// <summary>Reads all segments of a directory.</summary>
    /// <param name="directory">A replica's directory.</param>
    /// <param name="summarize">Whether to summarize each transaction.</param>
    /// <param name="tell">Called for every item, in order.</param>
    /// <exception cref="StorageException">The directory cannot be read, or the server has purged a segment in the meantime.</exception>
    public static void Read(string directory, bool summarize, Action<LogInspectionItem> tell) => Read(directory, DiskFileSystem.Instance, summarize, tell);

    internal static void Read(string directory, IFileSystem files, bool summarize, Action<LogInspectionItem> tell)
    {
        var segments = files.List(directory).Where(n => FileNames.TryParseLogSegment(n, out _)).ToArray();
        LogSegmentHeader? previous = null;
        Zxid? last = null;
        for (var i = 0; i < segments.Length; i++)
        {
            ReadSegment(files, Path.Combine(directory, segments[i]), isLast: i == segments.Length - 1, summarize, tell, ref previous, ref last);
        }
    }

    private static void ReadSegment(IFileSystem files, string path, bool isLast, bool summarize, Action<LogInspectionItem> tell, ref LogSegmentHeader? previous, ref Zxid? last)
    {
        using var file = files.OpenRead(path);
        var length = file.Length;
        Span<byte> bytes = stackalloc byte[LogFormat.HeaderSize];
        var read = file.Read(0, bytes);
        if (LogSegmentHeader.TryRead(bytes[..read], out var header) is { } problem)
        {
            tell(new LogInspectionItem.Damage(path, 0, problem));
            previous = null;
            last = null;
            return;
        }

        tell(new LogInspectionItem.Segment(path, header.Sequence, header.After, header.First, length));
        if (previous is { } before && before.Sequence + 1 != header.Sequence)
        {
            tell(new LogInspectionItem.Damage(path, 0, $"segment {header.Sequence} follows segment {before.Sequence}: a segment is missing between them"));
        }
        else if (last is { } end && end != header.After)
        {
            tell(new LogInspectionItem.Damage(path, 0, $"the segment begins after zxid {header.After}, but the one before it ends with {end}: records are missing"));
        }

        previous = header;
        last = ReadRecords(files, file, header, length, isLast, summarize, tell);
    }

    /// <returns>The last zxid of the segment; null if it is unknown because of damage.</returns>
    private static Zxid? ReadRecords(IFileSystem files, IStorageFile file, LogSegmentHeader header, long length, bool isLast, bool summarize, Action<LogInspectionItem> tell)
    {
        var start = (long)LogFormat.HeaderSize;
        Zxid? expected = header.After;
        Zxid? last = header.After;
        while (true)
        {
            var scanner = new RecordScanner(file, header.Salt, start, length, expected);
            while (scanner.MoveNext())
            {
                tell(ItemOf(scanner, summarize));
                last = scanner.Last;
            }

            var verdict = TailInspector.Inspect(file, header with { IsReused = header.IsReused && isLast }, scanner.NextOffset, last ?? header.After);
            if (scanner.NextOffset < length)
            {
                files.ThrowIfPurged(file.Path);
            }

            // A valid record at this offset is not damage: a running server has appended it since the scan. Such records are not reported, because
            // the log could grow as fast as it is read, and the inspection would never end.
            if (!scanner.OutOfOrder && (verdict.IsUnwritten || (isLast && new RecordScanner(file, header.Salt, scanner.NextOffset, file.Length, last).MoveNext())))
            {
                tell(new LogInspectionItem.End(scanner.NextOffset));
                return last;
            }

            var what = scanner.Damage ?? "there are zeros instead of a record";
            tell(isLast && !verdict.IsCorrupt && !scanner.OutOfOrder ? new LogInspectionItem.Torn(file.Path, scanner.NextOffset, what) : new LogInspectionItem.Damage(file.Path, scanner.NextOffset, what));
            if (scanner.OutOfOrder)
            {
                // The record itself is valid: continue with it.
                start = scanner.NextOffset;
                expected = null;
                continue;
            }

            // Continue with the records after the damage.
            if (TailInspector.FindRecord(file, header.Salt, scanner.NextOffset, last ?? header.After, onlyProof: false) is not { } next)
            {
                return null;
            }

            start = next;
            expected = null;
        }
    }

    private static LogInspectionItem ItemOf(RecordScanner scanner, bool summarize)
    {
        var record = scanner.Header;
        return record.IsMark
            ? new LogInspectionItem.Mark(scanner.Offset)
            : new LogInspectionItem.Entry(
                scanner.Offset, record.Zxid, record.Kind, record.Length, summarize ? LogEntrySummary.Of(Membership.ChangeOf(record.Kind, scanner.Payload)) : null);
    }
}

/// <summary>An item of a replica's log, in the order of the files.</summary>
internal abstract record LogInspectionItem
{
    private LogInspectionItem()
    {
    }

    /// <summary>The start of a segment.</summary>
    /// <param name="File">Its path.</param>
    /// <param name="Sequence">Its number: that of the previous segment plus one.</param>
    /// <param name="Previous">The last zxid before it.</param>
    /// <param name="First">The zxid of its first record.</param>
    /// <param name="Length">The length of the file in bytes, which for the last segment includes preallocated space.</param>
    public sealed record Segment(string File, long Sequence, Zxid Previous, Zxid First, long Length) : LogInspectionItem;

    /// <summary>A transaction with a valid checksum.</summary>
    /// <param name="Offset">Its offset in the segment.</param>
    /// <param name="Zxid">Its zxid.</param>
    /// <param name="Kind">Its kind for ZAB.</param>
    /// <param name="Length">The length of its payload, in bytes.</param>
    /// <param name="Summary">Its summary; null if none was requested.</param>
    public sealed record Entry(long Offset, Zxid Zxid, TxnKind Kind, int Length, LogEntrySummary? Summary) : LogInspectionItem;

    /// <summary>A mark: everything before it was durable when it was written.</summary>
    /// <param name="Offset">Its offset in the segment.</param>
    public sealed record Mark(long Offset) : LogInspectionItem;

    /// <summary>The regular end of a segment's records.</summary>
    /// <param name="Offset">Its offset in the segment.</param>
    public sealed record End(long Offset) : LogInspectionItem;

    /// <summary>The torn end of the last segment, which was never acknowledged. The next start truncates it.</summary>
    /// <param name="File">The segment's path.</param>
    /// <param name="Offset">Its offset in the segment.</param>
    /// <param name="What">The content found there.</param>
    public sealed record Torn(string File, long Offset, string What) : LogInspectionItem;

    /// <summary>Damage. The readable records after it follow.</summary>
    /// <param name="File">The segment's path.</param>
    /// <param name="Offset">Its offset in the segment.</param>
    /// <param name="What">A description of the damage.</param>
    public sealed record Damage(string File, long Offset, string What) : LogInspectionItem;
}

/// <summary>A summary of a transaction in the log.</summary>
/// <param name="Time">The time of its preparation, in ms since the Unix epoch.</param>
/// <param name="SessionId">The session that requested it; 0 if no session did.</param>
/// <param name="Operation">The operation, as clients name it; null if the payload is damaged.</param>
/// <param name="Paths">The affected nodes, in order.</param>
/// <param name="Text">The whole transaction in one line. Contains only the length of data, which may be secret.</param>
internal sealed record LogEntrySummary(long Time, long SessionId, OpCode? Operation, IReadOnlyList<string> Paths, string Text)
{
    internal static LogEntrySummary Of(ReadOnlySpan<byte> change)
    {
        var text = TxnFormatter.Describe(change);
        var paths = new List<string>();
        try
        {
            var reader = new TxnReader(change);
            while (reader.MoveNext(out var operation))
            {
                if (operation.Path.Length > 0)
                {
                    paths.Add(Encoding.UTF8.GetString(operation.Path));
                }

                foreach (var path in operation.Paths)
                {
                    paths.Add(Encoding.UTF8.GetString(path));
                }
            }

            return new LogEntrySummary(reader.Header.Time, reader.Header.SessionId, reader.Header.Type, paths, text);
        }
        catch (FormatException)
        {
            return new LogEntrySummary(0, 0, null, paths, text);
        }
    }
}

/// <summary>Prints a replica's log, one record a line.</summary>
internal static class LogDump
{
    /// <summary>
    /// Prints every segment and record of the directory in order, and all damage. Read-only; can run while the server runs.
    /// </summary>
    /// <param name="output">The output.</param>
    /// <param name="directory">A replica's directory.</param>
    /// <returns>The number of damaged places. A torn end of the last segment is reported but not counted.</returns>
    /// <exception cref="StorageException">The directory cannot be read.</exception>
    public static int Write(TextWriter output, string directory) => Write(output, directory, DiskFileSystem.Instance);

    internal static int Write(TextWriter output, string directory, IFileSystem files)
    {
        var (damaged, any) = (0, false);
        LogInspector.Read(directory, files, summarize: true, item =>
        {
            any = true;
            damaged += item is LogInspectionItem.Damage ? 1 : 0;
            output.WriteLine(Describe(item));
        });
        if (!any)
        {
            output.WriteLine($"no log segments in {directory}");
        }

        return damaged;
    }

    private static string Describe(LogInspectionItem item) => item switch
    {
        LogInspectionItem.Segment s => Text($"segment {s.File}: number {s.Sequence}, after zxid {s.Previous}, first zxid {s.First}, {s.Length} bytes"),
        LogInspectionItem.Entry e => Text($"offset {e.Offset} zxid {e.Zxid} {e.Kind} {e.Length} bytes {e.Summary?.Text}"),
        LogInspectionItem.Mark m => Text($"offset {m.Offset} mark: everything before it was durable"),
        LogInspectionItem.End e => Text($"end of records at offset {e.Offset}"),
        LogInspectionItem.Torn t => Text($"TORN {t.File} at offset {t.Offset}: {t.What}; never acknowledged; the next start truncates it"),
        LogInspectionItem.Damage d => Text($"DAMAGED {d.File} at offset {d.Offset}: {d.What}"),
        _ => throw new System.Diagnostics.UnreachableException(),
    };

    private static string Text(FormattableString text) => text.ToString(CultureInfo.InvariantCulture);
}
