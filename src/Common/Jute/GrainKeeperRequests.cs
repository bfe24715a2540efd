using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// The request <see cref="OpCode.GetHistory"/>, a GrainKeeper extension. The response contains the zxid after which all changes are known (long), the
/// zxid up to which the log was searched (long), the last applied zxid (long), and a vector of changes. Each change consists of zxid (long), time
/// (long), session (long), operation (int), path, data, version (int), ACL (vector), kind (int) and time to live (long).
/// </summary>
/// <param name="path">The node.</param>
/// <param name="isRecursive">Whether to include all descendants.</param>
/// <param name="after">Return only changes after this zxid.</param>
/// <param name="upTo">Return only changes up to this zxid; 0 for the last.</param>
/// <param name="most">The maximum number of changes to return.</param>
/// <remarks>
/// <para>
/// The request ends with a bool: whether the client reads gaps. A gap is a change that ACLs hide, on a path that a read
/// does not refuse.
/// </para>
/// <para>
/// After the changes, the response has: whether the ACLs are unmasked (bool); for each change the parent's next
/// sequence number (int) and whether the data is null (bool); the zxid of the last change that ACLs hide, and that of
/// the last gap (long, 0 for none); whether the next field is reliable (bool); for each change whether ACLs may hide
/// other changes of its node (bool); and for each change whether it creates a placeholder (bool). The two zxids ignore
/// ephemeral nodes that were created in the same page. One reply searches at most 16 MiB of the log.
/// </para>
/// </remarks>
internal readonly ref struct HistoryRequest(ReadOnlySpan<byte> path, bool isRecursive, long after, long upTo, int most)
{
    /// <summary>The node.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>Whether to include all descendants.</summary>
    public bool IsRecursive { get; } = isRecursive;

    /// <summary>Return only changes after this zxid.</summary>
    public long After { get; } = after;

    /// <summary>Return only changes up to this zxid; 0 for the last.</summary>
    public long UpTo { get; } = upTo;

    /// <summary>The maximum number of changes to return.</summary>
    public int Most { get; } = most;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteBool(IsRecursive);
        writer.WriteLong(After);
        writer.WriteLong(UpTo);
        writer.WriteInt(Most);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static HistoryRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var isRecursive = reader.ReadBool();
        var (after, upTo) = (reader.ReadLong(), reader.ReadLong());
        return new HistoryRequest(path, isRecursive, after, upTo, reader.ReadInt());
    }
}

/// <summary>
/// The requests <see cref="OpCode.GetChildrenPage"/> and <see cref="OpCode.GetSubtreePage"/>, which are GrainKeeper extensions. Both responses begin
/// with a zxid (long) and whether more results exist (bool). A page of children continues with the names (vector) and the stat. A page of a subtree
/// continues with the paths (vector).
/// </summary>
/// <param name="path">The top node: its children or its descendants are listed.</param>
/// <param name="prefix">Return only names with this prefix. For descendants: only paths that begin with the path of the node, a slash and this prefix.</param>
/// <param name="after">Return only names, or paths, after this one; empty to start at the beginning.</param>
/// <param name="limit">The maximum number of results; at least 1.</param>
internal readonly ref struct PageRequest(ReadOnlySpan<byte> path, ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> after, int limit)
{
    /// <summary>The top node: its children or its descendants are listed.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>Return only names with this prefix. For descendants: only paths that begin with the path of the node, a slash and this prefix.</summary>
    public ReadOnlySpan<byte> Prefix { get; } = prefix;

    /// <summary>Return only names, or paths, after this one; empty to start at the beginning.</summary>
    public ReadOnlySpan<byte> After { get; } = after;

    /// <summary>The maximum number of results.</summary>
    public int Limit { get; } = limit;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteBuffer(Prefix);
        writer.WriteBuffer(After);
        writer.WriteInt(Limit);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static PageRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var prefix = reader.ReadBuffer();
        var after = reader.ReadBuffer();
        var limit = reader.ReadInt();
        return limit > 0 ? new PageRequest(path, prefix, after, limit) : throw new JuteFormatException($"a page of {limit} names is requested; give at least 1");
    }
}

/// <summary>
/// A GrainKeeper extension: sets persistent watches, and requests the events that they would have received since a position. A position is a zxid
/// (long) and the ordinal (int) of an event within that transaction. The response contains a <see cref="ResumeWatchesStatus"/> (int), a position, and
/// a vector of events, each with its position, type (int) and path. From then on each notification on this connection contains the zxid in its
/// header, and the ordinal after the path.
/// </summary>
/// <param name="zxid">The last transaction seen; −1 to receive only new events.</param>
/// <param name="ordinal">The ordinal of the last event seen of that transaction; <see cref="int.MaxValue"/> if the client has seen all its events.</param>
/// <param name="mostEvents">The maximum number of events in the response; at least 1.</param>
/// <param name="persistent">The nodes with a persistent watch.</param>
/// <param name="persistentRecursive">The nodes with a persistent recursive watch.</param>
/// <remarks>
/// The request may end with a path (buffer) and a zxid (long). The response then ends with a bool: whether ACLs may
/// hide changes of that subtree after that zxid.
/// </remarks>
internal readonly ref struct ResumeWatchesRequest(long zxid, int ordinal, int mostEvents, StringVector persistent, StringVector persistentRecursive)
{
    /// <summary>The last transaction seen; −1 to receive only new events.</summary>
    public long Zxid { get; } = zxid;

    /// <summary>The ordinal of the last event seen of that transaction; <see cref="int.MaxValue"/> if the client has seen all its events.</summary>
    public int Ordinal { get; } = ordinal;

    /// <summary>The maximum number of events in the response.</summary>
    public int MostEvents { get; } = mostEvents;

    /// <summary>The nodes with a persistent watch.</summary>
    public StringVector Persistent { get; } = persistent;

    /// <summary>The nodes with a persistent recursive watch.</summary>
    public StringVector PersistentRecursive { get; } = persistentRecursive;

    /// <summary>
    /// An optional last field: the latest transaction that any of the watches has seen. If that transaction was lost when a standby ensemble was
    /// promoted, the server must report the loss to the watches.
    /// </summary>
    public long? LatestZxid { get; init; }

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteLong(Zxid);
        writer.WriteInt(Ordinal);
        writer.WriteInt(MostEvents);
        Persistent.Write(writer);
        PersistentRecursive.Write(writer);
        if (LatestZxid is { } latest)
        {
            writer.WriteLong(latest);
        }
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static ResumeWatchesRequest Read(scoped ref JuteReader reader)
    {
        var zxid = reader.ReadLong();
        var ordinal = reader.ReadInt();
        var mostEvents = reader.ReadInt();
        if (zxid < -1 || ordinal < 0 || mostEvents < 1)
        {
            throw new JuteFormatException($"watches cannot resume from zxid {zxid}, event {ordinal}, with {mostEvents} events at a time");
        }

        var persistent = StringVector.Read(ref reader);
        return new ResumeWatchesRequest(zxid, ordinal, mostEvents, persistent, StringVector.Read(ref reader)) { LatestZxid = reader.Remaining >= sizeof(long) ? reader.ReadLong() : null };
    }
}

/// <summary>The state of the watches after a response to <see cref="OpCode.ResumeWatches"/>.</summary>
internal enum ResumeWatchesStatus
{
    /// <summary>There may be more events. The client must repeat the request from the returned position. No watch is set yet.</summary>
    More = 0,

    /// <summary>There are no more events. The watches are set, and further events arrive as notifications.</summary>
    Live = 1,

    /// <summary>The server no longer knows the events since the requested position. The watches are set, and further events arrive as notifications.</summary>
    Lost = 2,
}
