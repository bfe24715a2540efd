using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>Requests that wait at the leader until they can be proposed, in the order of their arrival.</summary>
/// <remarks>
/// Beyond 4 × globalOutstandingLimit × servers waiting requests, further ones get Throttled.
/// </remarks>
/// <param name="options">The limits.</param>
/// <param name="servers">The number of servers with clients that send requests.</param>
/// <param name="proposals">Provides the time of the current step.</param>
internal sealed class LeaderRequestQueue(ReplicaOptions options, int servers, ProposalFlowControl proposals)
{
    private readonly Deque<QueuedRequest> _held = new();
    private readonly int _capacity = checked(options.MaxOutstandingRequests * 4 * Math.Max(servers, 1));

    public int Count => _held.Count;

    /// <summary>Whether further requests must be refused.</summary>
    public bool IsFull => _held.Count >= _capacity;

    public void Add(in QueuedRequest held) => _held.Add(held);

    /// <summary>Removes the first request. Under overload, if throttling is enabled, a write that has waited for too long gets a refusal.</summary>
    public QueuedRequest Take()
    {
        var held = _held.RemoveFirst();
        return held.Refusal == ErrorCode.Ok && held.Origin is not null && options.ThrottleAbove > 0 && _held.Count >= options.ThrottleAbove
            && proposals.Now.Monotonic - held.Since > options.ThrottleAfter && WriteRequestFormat.IsWrite(held.Request.Type)
            ? held with { Request = held.Request with { Body = default }, Refusal = ErrorCode.Throttled }
            : held;
    }

    /// <summary>Removes the requests of a lost learner.</summary>
    public void Drop(ServerId learner)
    {
        for (var i = _held.Count; i > 0; i--)
        {
            var held = _held.RemoveFirst();
            if (held.Origin != learner)
            {
                _held.Add(held);
            }
        }
    }
}

/// <summary>A request at the leader.</summary>
/// <param name="Origin">The client's server; null for a request of the leader itself.</param>
/// <param name="Request">The request.</param>
/// <param name="Refusal">The error with which it is refused, if that is already known.</param>
/// <param name="Number">The number under which its outcome is reported, if later requests have passed it; else 0.</param>
/// <param name="Since">Monotonic ms since which it waits in the queue.</param>
/// <param name="Until">Monotonic ms until which it waits for a locked path; null when it has not waited for one.</param>
/// <param name="IsEnding">Whether it ends a session that accepts no further requests.</param>
/// <param name="Arrival">Its position among the writes and transactions that wait for locks.</param>
internal readonly record struct QueuedRequest(
    ServerId? Origin, WriteRequest Request, ErrorCode Refusal = ErrorCode.Ok, int Number = 0, long Since = 0,
    long? Until = null, bool IsEnding = false, long Arrival = 0);

/// <summary>
/// Checks whether a session may carry out a request now: it must be alive and attached to the server that sends the request. Some clients number their writes without gaps, and resend a write if they get
/// no reply. A write with the next number is new. A write with a lower number is pending or done, and gets the cached reply once everything proposed so far is applied. A write with a higher number comes
/// from a connection that the client has abandoned: an earlier write was lost and is resent through another server, so this write must not overtake it.
/// </summary>
internal sealed class SessionRequestValidator(SessionTracker sessions)
{
    /// <summary>Checks a request that can be proposed now. A valid one keeps its session alive, and is marked if its reply must be cached.</summary>
    /// <returns>Null for a valid request; else its result, once everything proposed so far is applied.</returns>
    public ErrorCode? Validate(ref QueuedRequest held, ServerId asking, long now)
    {
        // A request that ValidateEarly has refused as moved or expired keeps that error. The error is not cached as the result of the write, because the
        // client may resend the write through another server.
        var request = held.Request;
        int? lastWrite = null;
        var gone = held.Refusal is ErrorCode.SessionMoved or ErrorCode.SessionExpired ? held.Refusal : Check(asking, request, out lastWrite);
        if (gone != ErrorCode.Ok)
        {
            return gone;
        }

        sessions.Touch(request.SessionId, now);
        if (lastWrite is not { } last || !WriteRequestFormat.IsWrite(request.Type) || request.IsConditional)
        {
            return null;
        }

        if (request.Cxid != WriteSequenceNumber.Next(last))
        {
            return WriteSequenceNumber.IsUpTo(request.Cxid, last) ? ErrorCode.Ok : ErrorCode.SessionMoved;
        }

        held = held with { Request = request with { CachesReply = true } };
        return null;
    }

    /// <summary>
    /// Checks a request that must wait. It checks now whether the session is attached to the sending server. A later check could wrongly succeed, because
    /// the session may move to another server, write there, and move back. A refused request keeps its place in the queue, so that replies stay in order.
    /// Its body is discarded.
    /// </summary>
    public QueuedRequest ValidateEarly(in QueuedRequest held)
    {
        var gone = held.Origin is { } origin ? Check(origin, held.Request, out _) : ErrorCode.Ok;
        var refusal = gone != ErrorCode.Ok ? gone : held.Refusal;
        return refusal == ErrorCode.Ok ? held : held with { Request = held.Request with { Body = default }, Refusal = refusal };
    }

    private ErrorCode Check(ServerId origin, in WriteRequest request, out int? lastWrite)
    {
        lastWrite = null;
        return request.BeginsSession ? ErrorCode.Ok : sessions.Check(request.SessionId, origin, out lastWrite) switch
        {
            SessionValidity.Valid => ErrorCode.Ok,
            SessionValidity.Moved => ErrorCode.SessionMoved,
            _ => ErrorCode.SessionExpired,
        };
    }
}
