using System.Globalization;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>One event of a transaction, as shown by <c>gk tx show</c>.</summary>
/// <param name="At">The time in milliseconds since the Unix epoch, by the wall clock of the role's server.</param>
/// <param name="Role">The role to which the event belongs.</param>
/// <param name="Kind">The kind of event.</param>
/// <param name="Peer">For a message: the sender or receiver.</param>
/// <param name="Message">For a message: the message.</param>
/// <param name="Record">For a log write: the record.</param>
/// <param name="Note">For other events: a description.</param>
internal sealed record TimelineEntry(
    long At, TransactionRole Role, TimelineKind Kind, TransactionRole? Peer = null, TransactionMessage? Message = null, TransactionRecord? Record = null, string? Note = null)
{
    /// <summary>The description of the event, without time and role.</summary>
    public string What => Format(Kind, Peer?.ToString(), Detail);

    /// <summary>The description of the message or record, or the note. It contains no operations.</summary>
    public string Detail => Message?.Describe() ?? Record?.Describe() ?? Note ?? Kind.ToString();

    /// <summary>Replaces <see cref="Detail"/> for users who may not see its reason; null if it has none.</summary>
    public string? DetailForOthers =>
        Message is TransactionMessage.Voted { Vote.Kind: VoteKind.No } ? Message.DescribeForOthers()
        : Record is TransactionRecord.Decided { Reason.Length: > 0 } ? Record.DescribeForOthers()
        : NoteForOthers;

    internal string? NoteForOthers { get; init; }

    /// <summary>Returns <see cref="What"/> from its parts.</summary>
    public static string Format(TimelineKind kind, string? peer, string detail) => kind switch
    {
        TimelineKind.Sent => $"→ {peer}: {detail}",
        TimelineKind.Received => $"← {peer}: {detail}",
        TimelineKind.Forced => $"forces {detail}",
        TimelineKind.Logged => $"durable: {detail}",
        TimelineKind.Appended => $"notes {detail}",
        TimelineKind.Decided => $"{TransactionReportCodec.Decides}{detail}",
        _ => detail,
    };

    /// <inheritdoc/>
    public override string ToString() =>
        string.Create(CultureInfo.InvariantCulture, $"{DateTimeOffset.FromUnixTimeMilliseconds(At):HH:mm:ss.fff} {Role,-14} {What}");
}

/// <summary>A kind of event in a transaction's timeline.</summary>
internal enum TimelineKind
{
    /// <summary>A state machine was created from its log records.</summary>
    Started = 1,

    /// <summary>A caller has submitted the transaction.</summary>
    Submitted = 2,

    /// <summary>A message was sent.</summary>
    Sent = 3,

    /// <summary>A message was received.</summary>
    Received = 4,

    /// <summary>A record was passed to the log. It must be durable before the role continues.</summary>
    Forced = 5,

    /// <summary>That record is durable.</summary>
    Logged = 6,

    /// <summary>A record was passed to the log without waiting for it.</summary>
    Appended = 7,

    /// <summary>The resource received a request to execute, apply or undo.</summary>
    ResourceAsked = 8,

    /// <summary>The resource has completed the request.</summary>
    ResourceAnswered = 9,

    /// <summary>The role has decided.</summary>
    Decided = 10,

    /// <summary>A timeout has passed, or another noteworthy event.</summary>
    Noted = 11,

    /// <summary>The transaction is complete for this role.</summary>
    Ended = 12,
}
