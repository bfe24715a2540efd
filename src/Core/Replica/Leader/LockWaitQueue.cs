using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Requests.Locks;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Holds requests that wait for paths which atomic commit transactions have locked. Requests of other sessions may overtake a waiting request, but
/// requests of the same session wait behind it. A closeSession request waits until the locks are released; every other request waits for a limited time.
/// Requests also wait here for space in the log, and between the transactions that end a large session.
/// Requests and the transactions of <see cref="TreeResourceManager"/> get released locks in one order of arrival.
/// </summary>
/// <remarks>
/// At most 10,000 writes wait; a further one gets OperationTimeout at once. In a multi, the operation that had to wait
/// gets that error.
/// </remarks>
internal sealed class LockWaitQueue(ReplicaOptions options, ReplicaState state, TreeResourceManager part, OutstandingChanges changes, ForwardedRequestHandler servers, ProposalFlowControl proposals)
{
    private const int MaxWaiting = 10_000;
    private const long NoReservation = long.MinValue;

    // The sessions with waiting requests, and until when these reserve their locks. The first request determines that.
    private readonly Dictionary<long, long> _ofSession = [];
    private readonly List<LockRequest> _needs = [];
    private readonly List<ReadOnlyMemory<byte>> _ephemerals = [];
    private List<QueuedRequest> _waiting = [];
    private List<QueuedRequest> _retried = [];
    private int _next;

    public int Count => _waiting.Count;

    /// <summary>Monotonic ms at which the first waiting request times out: <see cref="Tick"/> is due.</summary>
    public long NextDeadline { get; private set; } = long.MaxValue;

    /// <summary>Whether some requests may continue: locks are released, or a request has waited long enough.</summary>
    public bool MustRetry { get; private set; }

    /// <summary>Whether a request must wait because an earlier one of its session does. A client that reconnects does not wait for its earlier requests.</summary>
    public bool IsBehind(in QueuedRequest held) =>
        _ofSession.Count > 0 && held.Until is null && held.Origin is not null && held.Request.Type != OpCode.CreateSession && _ofSession.ContainsKey(held.Request.SessionId);

    /// <summary>Lets a request wait if it needs a locked path.</summary>
    /// <param name="held">The request.</param>
    /// <param name="refused">
    /// If the request must be refused because it has waited too long or the queue is full: the index of its operation that needs the locked path.
    /// Otherwise null.
    /// </param>
    /// <returns>False when it needs no locked path.</returns>
    public bool MustWait(in QueuedRequest held, out int? refused)
    {
        refused = null;
        if (part.IsIdle || !TryFindConflict(held.Request, out var conflict))
        {
            return false;
        }

        var ends = held.Request.Type == OpCode.CloseSession;
        if (held.Origin is null && !ends)
        {
            // The deletion of an expired node is dropped: the next search finds the node again.
            return true;
        }

        if (!ends && IsOutOfTime(held))
        {
            refused = conflict.Part;
        }
        else
        {
            Postpone(held, part.StallsAt(conflict.Holder));
        }

        return true;
    }

    /// <summary>Lets a request wait, or continue to wait, until <see cref="RetryAll"/> or its time limit.</summary>
    public void Postpone(in QueuedRequest held, long reservesUntil = NoReservation)
    {
        var ends = held.Request.Type == OpCode.CloseSession;
        if (held.Until is null)
        {
            Enqueue(held, isEnding: ends, reservesUntil);
        }
        else
        {
            Keep(held with { IsEnding = ends }, reservesUntil);
        }
    }

    /// <summary>Whether a request has waited long enough, or cannot begin to wait because the queue is full.</summary>
    public bool IsOutOfTime(in QueuedRequest held) =>
        held.Until is { } until ? proposals.Now.Monotonic >= until : _waiting.Count >= MaxWaiting;

    /// <summary>Lets a request wait while those of other sessions pass it.</summary>
    public void Enqueue(QueuedRequest held, bool isEnding, long reservesUntil = NoReservation)
    {
        var (unnumbered, isNew) = (held, held is { Origin: not null, Number: 0 });
        held = isNew ? held with { Number = servers.AssignNumber(held.Origin!.Value) } : held;
        var wait = state.Sessions.TryGetTimeout(held.Request.SessionId, out var timeout) ? Math.Min(options.MaxLockWait, timeout / 3) : options.MaxLockWait;
        var until = held.Request.Type == OpCode.CloseSession ? long.MaxValue : proposals.Now.Monotonic + wait;
        Keep(held with { Until = until, IsEnding = isEnding, Arrival = part.NextArrival() }, reservesUntil);
        if (isNew)
        {
            // This comes last, because the leader's own clients may submit further requests within the call. These must
            // get later numbers, or the clients would receive each other's replies.
            servers.SendOutcome(unnumbered, RequestOutcome.Waiting(proposals.LastProposed));
        }
    }

    /// <summary>Marks the requests for a retry when the first of them has waited long enough.</summary>
    public void Tick()
    {
        if (proposals.Now.Monotonic >= NextDeadline)
        {
            MustRetry = true;
            NextDeadline = long.MaxValue;
        }
    }

    /// <summary>Locks are released, or a pause is over: all requests are checked again.</summary>
    public void RetryAll() => MustRetry = true;

    /// <summary>Begins to check all requests again, in the order of their arrival. <see cref="TryResume"/> returns those that may continue.</summary>
    public void BeginRetry()
    {
        MustRetry = false;
        NextDeadline = long.MaxValue;
        (_waiting, _retried) = (_retried, _waiting);
        _ofSession.Clear();
        part.BeginRetry();
    }

    /// <summary>Removes the next request that may continue. <see cref="MustWait"/> adds it again if it still needs a locked path.</summary>
    /// <remarks>The waiting transactions that arrived before it are tried first.</remarks>
    /// <param name="canPropose">Whether anything may be proposed. If not, the remaining requests wait for the next retry.</param>
    /// <param name="request">The request.</param>
    public bool TryResume(bool canPropose, out QueuedRequest request)
    {
        while (_next < _retried.Count)
        {
            request = _retried[_next++];
            part.RetryBefore(request.Arrival);
            var isFirst = request.Origin is null || !_ofSession.ContainsKey(request.Request.SessionId);
            if (canPropose && isFirst)
            {
                return true;
            }

            // A request that only lacks capacity keeps its turn.
            MustRetry |= !canPropose;
            var reservesUntil = isFirst && TryFindConflict(request.Request, out var conflict)
                ? part.StallsAt(conflict.Holder)
                : long.MaxValue;
            Keep(request, reservesUntil);
        }

        part.RetryBefore(long.MaxValue);
        _retried.Clear();
        _next = 0;
        request = default;
        return false;
    }

    /// <summary>Removes the requests of a lost learner, except for the ends of sessions.</summary>
    public void Drop(ServerId learner)
    {
        // The retry renews the reservations of those that remain.
        MustRetry |= _waiting.Count > 0;
        var all = _waiting;
        _waiting = [];
        _ofSession.Clear();
        foreach (var held in all)
        {
            if (held.Origin != learner)
            {
                Keep(held);
            }
            else if (held.IsEnding)
            {
                Keep(held with { Origin = null, Number = 0 });
            }
        }
    }

    private bool TryFindConflict(in WriteRequest request, out LockConflict<TransactionId> conflict) =>
        part.TryFindConflict(NeedsOf(request), out conflict);

    private List<LockRequest> NeedsOf(in WriteRequest request)
    {
        _needs.Clear();
        if (request.Type == OpCode.CloseSession)
        {
            changes.CollectEphemerals(request.SessionId, options.MaxTxnBytes, _ephemerals);
            foreach (var path in _ephemerals)
            {
                LockRequestCollector.Delete(path, 0, _needs);
            }

            _ephemerals.Clear();
        }
        else
        {
            LockRequestCollector.Collect(request, _needs);
        }

        return _needs;
    }

    private void Keep(in QueuedRequest held, long reservesUntil = NoReservation)
    {
        _waiting.Add(held);
        if (held.Until > proposals.Now.Monotonic)
        {
            NextDeadline = Math.Min(NextDeadline, held.Until.Value);
        }

        if (held.Origin is not null && !_ofSession.TryAdd(held.Request.SessionId, reservesUntil))
        {
            reservesUntil = _ofSession[held.Request.SessionId];
        }

        if (held.Refusal == ErrorCode.Ok && proposals.Now.Monotonic < reservesUntil)
        {
            part.Reserve(NeedsOf(held.Request), reservesUntil);
        }
    }
}
