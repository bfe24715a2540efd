using System.Buffers;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: a branch reports to its caller's session that all its participants have committed. Servers
/// neither log nor store the report, so it may be lost. It travels inside a sync.
/// </summary>
/// <remarks>
/// The sync has the path <c>report-commit</c>. The caller's session (long) and the path of the branch's record (buffer)
/// follow. A server that passes the report on answers without a body. The caller receives a notification of the type
/// <see cref="EventType"/> with that path.
/// </remarks>
/// <param name="Session">The caller's session.</param>
/// <param name="Record">The path of the branch's record in UTF-8, with the chroot.</param>
internal readonly record struct CommitReport(long Session, ReadOnlyMemory<byte> Record)
{
    /// <summary>The type of the notification, which no event of a node has.</summary>
    public const int EventType = 10_001;

    /// <summary>
    /// A name beside the records that no node has. A connection receives reports about these records only while it
    /// watches that name, so programs of other chroots cannot flood it.
    /// </summary>
    public const string Subscription = "reports";

    /// <summary>The data of the owner of a transaction whose program subscribes before it decides.</summary>
    public static ReadOnlyMemory<byte> Accepted { get; } = "reports"u8.ToArray();

    private static ReadOnlySpan<byte> SyncPath => "\0\0\0\rreport-commit"u8;

    /// <summary>Returns the report in the body of a sync; null for any other sync.</summary>
    /// <exception cref="JuteFormatException">The report is malformed.</exception>
    public static CommitReport? FromSync(ReadOnlySpan<byte> body) =>
        body.Length > SyncPath.Length && body.StartsWith(SyncPath) ? Read(body[SyncPath.Length..]) : null;

    /// <summary>Reads the fields of a report.</summary>
    /// <exception cref="JuteFormatException">They are malformed.</exception>
    public static CommitReport Read(ReadOnlySpan<byte> fields)
    {
        var reader = new JuteReader(fields);
        return new(reader.ReadLong(), reader.ReadBuffer().ToArray());
    }

    /// <summary>Returns the body of the sync.</summary>
    public ReadOnlyMemory<byte> ToSync() => WriteAfter(SyncPath);

    /// <summary>Returns a prefix, followed by the fields.</summary>
    public ReadOnlyMemory<byte> WriteAfter(ReadOnlySpan<byte> prefix)
    {
        var body = new ArrayBufferWriter<byte>(prefix.Length + sizeof(long) + sizeof(int) + Record.Length);
        var writer = new JuteWriter(body);
        writer.WriteRaw(prefix);
        writer.WriteLong(Session);
        writer.WriteBuffer(Record.Span);
        return body.WrittenMemory;
    }
}
