using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Errors;

/// <summary>
/// The session ended while a write was in flight. The write was applied either once or not at all, and the servers no
/// longer store its result. In both cases the session's ephemeral nodes no longer exist. If the write was applied,
/// every other node that it created or changed has a zxid greater than <paramref name="lastZxid"/>.
/// </summary>
/// <param name="message">A description of the error, with the path if one is involved.</param>
/// <param name="operation">The type of the write.</param>
/// <param name="path">The path as the caller gave it, or null.</param>
/// <param name="sessionId">The session that has ended; transactions in the servers' log contain this id.</param>
/// <param name="requestNumber">The write's number in that session, the <c>cxid</c> of its transaction.</param>
/// <param name="lastZxid">The last transaction that the session had seen.</param>
/// <param name="reason">Why the session has ended.</param>
public sealed class OutcomeUnknownException(string message, OpCode operation, string? path, long sessionId, int requestNumber, long lastZxid, Exception reason)
    : GrainKeeperException(ErrorCode.SessionExpired, message, path, reason)
{
    /// <summary>The type of the write.</summary>
    public OpCode Operation { get; } = operation;

    /// <summary>The session that has ended.</summary>
    public long SessionId { get; } = sessionId;

    /// <summary>The write's number in the session.</summary>
    public int RequestNumber { get; } = requestNumber;

    /// <summary>The last transaction that the session had seen.</summary>
    public long LastZxid { get; } = lastZxid;

    /// <inheritdoc/>
    public override bool IsOutcomeUnknown => true;
}
