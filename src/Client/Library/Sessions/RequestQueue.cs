using System.Threading.Channels;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Holds a session's requests: those that wait to be sent, and those in flight, which the server answers in the order
/// in which they were sent. If the servers store the session's answers, the client resends all requests in flight after
/// a lost connection. They keep their order, and writes keep their numbers (xids). Thread-safe.
/// </summary>
internal sealed class RequestQueue(int capacity, TimeSpan maxDelay, TimeProvider time)
{
    /// <summary>The size in bytes at which a batch is complete. Later requests go into the next one.</summary>
    private const int BatchBytes = 1024 * 1024;
    private const string RaiseLimit = "raise jute.maxbuffer on all servers";

    private readonly Lock _lock = new();
    private readonly LinkedList<PendingRequest> _waiting = [];
    private readonly Queue<PendingRequest> _sent = [];
    private readonly Channel<bool> _signal = Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
    private readonly WriteWindow _window = new();
    private readonly ReadsInFlight _reads = new();
    private ServerFrameLimit? _limit;
    private bool _waitsForRead;
    private Exception? _closed;
    private int _xid;
    private long _answers;
    private long? _servedSince;
    private long _answersBeforeOutage;
    private long _outageSince = long.MinValue;

    internal int Count
    {
        get
        {
            lock (_lock)
            {
                return _waiting.Count + _sent.Count;
            }
        }
    }

    /// <summary>Whether requests in flight are resent after a lost connection.</summary>
    internal bool ResendsAfterLoss
    {
        get
        {
            lock (_lock)
            {
                return _window.HasReplyCache;
            }
        }
    }

    /// <summary>The number of requests answered, except those that the client itself makes on each connection.</summary>
    internal long AnsweredCount => Interlocked.Read(ref _answers);

    /// <summary>Starts a new session, for which the servers store this many answers.</summary>
    internal void StartSession(int keptResults)
    {
        lock (_lock)
        {
            _window.StartSession(keptResults);
        }
    }

    /// <summary>Notes that a server accepts requests from now on, until <see cref="Disconnected"/>.</summary>
    internal void Connected()
    {
        lock (_lock)
        {
            _servedSince = time.GetTimestamp();
        }
    }

    /// <summary>Adds a request at the end.</summary>
    /// <param name="request">The request. A request to close the session is accepted even if the queue is full.</param>
    /// <param name="first">Whether to send it before all waiting requests, even if the queue is full. For the few requests that the client itself makes.</param>
    /// <exception cref="GrainKeeperException">The queue is full, requests arrive faster than the servers accept them, or the session has ended.</exception>
    internal void Add(PendingRequest request, bool first = false)
    {
        lock (_lock)
        {
            if (_closed is not null)
            {
                throw _closed;
            }

            request.QueuedAt = time.GetTimestamp();
            if (!first && request.Type != OpCode.CloseSession)
            {
                ThrowIfFull(request);
            }

            if (first)
            {
                _waiting.AddFirst(request);
            }
            else
            {
                _waiting.AddLast(request);
            }

            // Behind another request it is sent with that one, unless it needs no quorum.
            if (_waiting.Count > 1 && !first && request.Consistency != ReadConsistency.Eventual)
            {
                return;
            }
        }

        Wake();
    }

    /// <summary>Waits for requests, or for <see cref="Wake"/>.</summary>
    internal ValueTask<bool> WaitAsync(CancellationToken token) => _signal.Reader.ReadAsync(token);

    /// <summary>Ends the current or next wait.</summary>
    internal void Wake() => _signal.Writer.TryWrite(true);

    /// <summary>Writes waiting requests to the frames, and moves them to those in flight.</summary>
    internal void Collect(FrameWriter frames, FreshReads? fresh = null)
    {
        while (CollectUntilRefusal(frames, fresh) is var (request, refusal))
        {
            request.Fail(refusal);
        }
    }

    private (PendingRequest Request, Exception Refusal)? CollectUntilRefusal(FrameWriter frames, FreshReads? fresh)
    {
        lock (_lock)
        {
            var now = time.GetTimestamp();
            while (_waiting.First is { Value: var request } && (frames.Length == 0 || frames.Length + FrameWriter.SizeOf(request.Body) <= BatchBytes))
            {
                if (request.IsCompleted && !IsNumbered(request))
                {
                    _waiting.RemoveFirst();
                    continue;
                }

                _waitsForRead = _reads.Blocks(request);
                var isLarge = ServerFrameLimit.AppliesTo(request);
                if (_waitsForRead || !_window.CanSend(request) || (isLarge && _limit is { IsCompleted: false }))
                {
                    // The next answer wakes the sender.
                    return null;
                }

                var isSubstituted = false;
                if (isLarge && _limit is null)
                {
                    request = _limit = new ServerFrameLimit(Wake) { IsInternal = true, QueuedAt = now };
                }
                else if (isLarge && ServerFrameLimit.Check(request, _limit!.Bytes, RaiseLimit) is { } refusal)
                {
                    _waiting.RemoveFirst();
                    if (!IsNumbered(request))
                    {
                        return (request, refusal);
                    }

                    (request.Refusal, isSubstituted) = (refusal, true);
                }
                else if (_window.TakeReceiptBefore(request))
                {
                    request = new PendingRequest<bool>(OpCode.Multi, RequestBodies.Receipt, null, ReplyBodies.Nothing)
                    {
                        IsInternal = true, Paths = [], QueuedAt = now,
                    };
                }
                else
                {
                    _waiting.RemoveFirst();
                }

                if (_window.HasReplyCache && request.IsWrite)
                {
                    _window.Send(request);
                }
                else
                {
                    _xid = _xid == int.MaxValue ? 1 : _xid + 1;
                    request.Xid = _xid;
                }

                request.Sends++;
                request.SentAt = now;
                _reads.Add(request);
                _sent.Enqueue(request);
                var isLinearizable = fresh?.Send(request) == true
                    || request.Consistency == ReadConsistency.Linearizable;
                if (isSubstituted)
                {
                    frames.Request(request.Xid, OpCode.Delete, ServerFrameLimit.Substitute.Span);
                }
                else
                {
                    frames.Request(request.Xid, request.Type, request.Body.Span, isLinearizable, request.IsRestore);
                }
            }

            if (_waiting.Count > 0)
            {
                Wake();
            }

            return null;
        }
    }

    /// <summary>Whether a waiting read may be answered by any server.</summary>
    internal bool HasEventual
    {
        get
        {
            lock (_lock)
            {
                return _waiting.Any(r => r is { Consistency: ReadConsistency.Eventual, IsCompleted: false });
            }
        }
    }

    /// <summary>Like <see cref="Collect"/>, for a server that is disconnected from the quorum: collects only reads that any server may answer, ahead of all other waiting requests.</summary>
    internal void CollectEventual(FrameWriter frames)
    {
        lock (_lock)
        {
            for (var node = _waiting.First; node is not null && frames.Length <= BatchBytes;)
            {
                var next = node.Next;
                if (node.Value is { Consistency: ReadConsistency.Eventual, IsCompleted: false } request)
                {
                    _waiting.Remove(node);
                    _xid = _xid == int.MaxValue ? 1 : _xid + 1;
                    request.Xid = _xid;
                    request.Sends++;
                    _sent.Enqueue(request);
                    frames.Request(request.Xid, request.Type, request.Body.Span);
                }

                node = next;
            }

            if (frames.Length > BatchBytes)
            {
                Wake();
            }
        }
    }

    /// <summary>Removes and returns the request to which the next answer must belong.</summary>
    /// <exception cref="FormatException">The answer belongs to another request, or to none.</exception>
    internal PendingRequest DequeueAnswered(int xid)
    {
        lock (_lock)
        {
            if (!_sent.TryPeek(out var request) || request.Xid != xid)
            {
                throw new FormatException($"an answer to request {xid} arrived, but {(request is null ? "none" : $"request {request.Xid}")} was the next to be answered");
            }

            if (request.Type != OpCode.ResumeWatches && request != _limit)
            {
                Interlocked.Increment(ref _answers);
            }

            if (_window.HasReplyCache && request.IsWrite)
            {
                _window.Answered(request);
                if (_waiting.Count > 0)
                {
                    Wake();
                }
            }

            _reads.Remove(request);
            if (_waitsForRead)
            {
                Wake();
            }

            return _sent.Dequeue();
        }
    }

    /// <summary>
    /// Handles a lost connection: requests in flight return to the front of the queue. If the servers store no answers for the session, only reads return, and writes fail with an unknown outcome.
    /// </summary>
    internal void Disconnected(string reason)
    {
        var lost = new List<PendingRequest>();
        lock (_lock)
        {
            // Restart the outage timer only if this connection has answered a request. Otherwise requests would never
            // time out while servers accept and then break every connection.
            if (_servedSince is not null && _answers != _answersBeforeOutage)
            {
                _outageSince = time.GetTimestamp();
            }

            _answersBeforeOutage = _answers;
            _servedSince = null;
            foreach (var request in _sent.Reverse().Where(sent => sent != _limit))
            {
                if (!request.IsConditional
                    && (request.IsRead || (_window.HasReplyCache && request.Type != OpCode.CloseSession)))
                {
                    _waiting.AddFirst(request);
                }
                else
                {
                    lost.Add(request);
                }
            }

            _limit = null;
            _sent.Clear();
            _window.Clear();
            _reads.Clear();
        }

        foreach (var request in Enumerable.Reverse(lost))
        {
            request.Fail(Lost(request, reason));
        }
    }

    /// <summary>Fails requests that have waited for a connection longer than allowed, and removes those without a caller. Numbered writes remain in the queue, because the numbers must have no gap.</summary>
    /// <returns>Whether any request was overdue.</returns>
    internal bool FailOverdue(TimeSpan limit, string reason)
    {
        var overdue = new List<PendingRequest>();
        lock (_lock)
        {
            for (var node = _waiting.First; node is not null;)
            {
                var next = node.Next;
                if (IsNumbered(node.Value))
                {
                    if (node.Value is { IsCompleted: false, OutlastsOutages: false } && WaitOf(node.Value) >= limit)
                    {
                        overdue.Add(node.Value);
                    }
                }
                else if (node.Value.IsCompleted)
                {
                    _waiting.Remove(node);
                }
                else if (WaitOf(node.Value) >= limit)
                {
                    _waiting.Remove(node);
                    overdue.Add(node.Value);
                }

                node = next;
            }
        }

        foreach (var request in overdue)
        {
            request.Fail(IsNumbered(request) ? Overdue(request, limit, reason) : Lost(request, reason));
        }

        return overdue.Count > 0;
    }

    /// <summary>Whether the oldest request has waited for a connection longer than the limit.</summary>
    internal bool IsOverdue(TimeSpan limit)
    {
        lock (_lock)
        {
            return _waiting.First is { Value: var oldest } && WaitOf(oldest) >= limit;
        }
    }

    /// <summary>Fails all requests, and every later one.</summary>
    /// <param name="reason">Why the session has ended.</param>
    /// <param name="unknown">Creates the error for writes that were sent and have an unknown outcome.</param>
    internal void Close(Exception reason, Func<PendingRequest, Exception> unknown)
    {
        lock (_lock)
        {
            _closed ??= reason;
        }

        FailAll(reason, unknown);
    }

    /// <summary>Fails all requests. Later ones belong to the next session.</summary>
    /// <param name="reason">Why the session has ended.</param>
    /// <param name="unknown">Creates the error for writes that were sent and have an unknown outcome.</param>
    internal void FailAll(Exception reason, Func<PendingRequest, Exception> unknown)
    {
        List<PendingRequest> all;
        lock (_lock)
        {
            (all, _limit) = ([.. _sent, .. _waiting], null);
            _sent.Clear();
            _waiting.Clear();
        }

        foreach (var request in all)
        {
            request.Fail(request is { IsWrite: true, Sends: > 0 } ? unknown(request) : reason);
        }
    }

    /// <summary>
    /// Rejects a request before it enters the queue, if the queue is full or its oldest request has waited too long to
    /// be sent. Requests that were accepted are carried out however long this takes, so no part of an accepted burst is
    /// dropped. Only new requests fail when the load exceeds the servers' capacity for a longer time.
    /// </summary>
    private void ThrowIfFull(PendingRequest request)
    {
        if (_waiting.Count + _sent.Count >= capacity)
        {
            throw GrainKeeperException.WithMessage(
                ErrorCode.Throttled, $"{capacity} requests of this client are waiting: await some of them, or raise MaxOutstanding", request.Path);
        }

        if (_servedSince is { } since && _waiting.First is { Value: { IsCompleted: false } oldest } && time.GetElapsedTime(Math.Max(since, oldest.QueuedAt), request.QueuedAt) is var delay && delay >= maxDelay)
        {
            throw GrainKeeperException.WithMessage(
                ErrorCode.Throttled,
                $"the client sends requests faster than the servers accept them: {_waiting.Count} requests wait to be sent, the first of them for {delay.TotalSeconds:0} s. This request was not sent: reduce the load, or raise MaxQueueDelay",
                request.Path);
        }
    }

    /// <summary>Returns how long a request has waited in the current outage. Earlier time behind other requests does not count.</summary>
    private TimeSpan WaitOf(PendingRequest request) => time.GetElapsedTime(Math.Max(request.QueuedAt, _outageSince));

    private bool IsNumbered(PendingRequest request) => _window.HasReplyCache && request.IsWrite && request.Xid != 0;

    private static OperationTimeoutException Overdue(PendingRequest request, TimeSpan limit, string reason) => new(
        $"{request.Type} {request.Path} was sent, but no server was available to answer it for {limit.TotalSeconds:0.###} s ({reason}); it may or may not have been carried out, and is sent again once a server accepts the session",
        request.Path);

    private static ConnectionLossException Lost(PendingRequest request, string reason) => new(
        request.Xid == 0
            ? $"{request.Type}{(request.Path is null ? string.Empty : " " + request.Path)} was not sent: no server is connected ({reason})"
            : $"the connection was lost before {request.Type}{(request.Path is null ? string.Empty : " " + request.Path)} was answered; it may or may not have been carried out ({reason})",
        request.Path)
    {
        IsNotApplied = request is { Sends: 0 } or { IsRead: true, IsConditional: false },
    };
}

/// <summary>
/// Limits the number of writes in flight, and the total size of their answers, to what the servers store for the
/// session. When the client resends a write, the servers therefore still have its original answer. Not thread-safe.
/// </summary>
internal sealed class WriteWindow
{
    /// <summary>After this many writes the servers are told to discard their answers.</summary>
    private const int WritesPerReceipt = 256;

    /// <summary>More writes are in flight only if they are small, because pings wait behind them.</summary>
    private const int MaxLargeWrites = 128;
    private const int MaxRequestBytes = 1024 * 1024;

    private long _sinceReceipt;
    private long _requestBytes;
    private int _replyCacheSize;
    private int _writes;
    private long _bytes;
    private int _last;

    /// <summary>Whether the servers store answers for this session: its writes are numbered, and can be resent.</summary>
    internal bool HasReplyCache => _replyCacheSize > 0;

    /// <summary>Starts a new session, for which the servers store this many answers; 0 for none.</summary>
    internal void StartSession(int replyCacheSize) => (_replyCacheSize, _last) = (replyCacheSize, 0);

    /// <summary>Whether the request may be sent now.</summary>
    internal bool CanSend(PendingRequest request) =>
        !HasReplyCache || !request.IsWrite || _writes == 0
        || (_writes < _replyCacheSize && _bytes + request.MaxReplySize <= CachedReplies.MaxBytes
            && (_writes < MaxLargeWrites || _requestBytes < MaxRequestBytes));

    /// <summary>Whether a <see cref="RequestBodies.Receipt"/> is due, and all earlier writes are answered.</summary>
    internal bool TakeReceiptBefore(PendingRequest request)
    {
        // Resent writes have numbers, and precede all new ones.
        var isDue = _sinceReceipt >= WritesPerReceipt && _replyCacheSize > WritesPerReceipt
            && _writes == 0 && request is { IsWrite: true, Xid: 0 };
        _sinceReceipt = isDue ? 0 : _sinceReceipt;
        return isDue;
    }

    /// <summary>Assigns a number to a write that has none yet, and counts it as in flight.</summary>
    internal void Send(PendingRequest request)
    {
        if (request.Xid == 0)
        {
            _last = WriteSequenceNumber.Next(_last);
            request.Xid = _last;
        }

        _writes++;
        _sinceReceipt++;
        _requestBytes += request.Body.Length;
        _bytes += request.MaxReplySize;
    }

    /// <summary>Removes an answered write from the window.</summary>
    internal void Answered(PendingRequest request)
    {
        _writes--;
        _requestBytes -= request.Body.Length;
        _bytes -= request.MaxReplySize;
    }

    /// <summary>Empties the window after the connection was lost.</summary>
    internal void Clear() => (_writes, _bytes, _requestBytes) = (0, 0, 0);
}
