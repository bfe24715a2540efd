using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Forwarding;

/// <summary>
/// Forwards the requests of this server's clients to the leader, and matches the leader's outcomes to these requests. A new link is created for each
/// leadership, so an outcome from an earlier leader never answers a request to the current leader.
/// </summary>
/// <remarks>
/// <para>
/// A learner sends the requests of a step in one message, and the sessions of active clients in one message per interval. The leader's own clients need no message: their requests go to
/// <see cref="LeaderRequestProcessor"/> directly.
/// </para>
/// <para>
/// The leader reports outcomes in the order of the requests, each before its transaction. So the first request with an outcome is the next one to be answered. Requests that wait for a lock of an atomic commit
/// are the exception: later requests pass them, and the leader reports their outcome by a number.
/// </para>
/// </remarks>
internal sealed class LeaderLink
{
    private const int BatchBytes = 512 * 1024;

    private readonly ZabPeer _peer;
    private readonly LeaderRequestProcessor? _local;
    private readonly int _touchInterval;
    private readonly Deque<ConnectedClient> _withoutOutcome = new();
    private readonly Deque<(ConnectedClient Client, RequestOutcome Outcome)> _withOutcome = new();
    private readonly Dictionary<int, ConnectedClient> _awaitingLock = [];
    private readonly ByteBuffer _batch = new();
    private readonly ByteBuffer _message = new();
    private readonly List<ReadOnlyMemory<byte>> _ready = [];
    private readonly HashSet<long> _touched = [];
    private readonly List<long> _sorted = [];
    private int _lastNumber;
    private Zxid _lastTxn;
    private long? _touchesDue;
    private long _unconfirmedTicket;

    /// <summary>Creates the link of a learner.</summary>
    /// <param name="peer">Sends the messages.</param>
    /// <param name="leader">The leader.</param>
    /// <param name="touchInterval">Milliseconds between two messages with active sessions.</param>
    public LeaderLink(ZabPeer peer, ServerId leader, int touchInterval) => (_peer, Leader, _touchInterval) = (peer, leader, touchInterval);

    /// <summary>Creates the link of the leader itself.</summary>
    public LeaderLink(ZabPeer peer, LeaderRequestProcessor local) => (_peer, Leader, _local) = (peer, peer.Self, local);

    /// <summary>The leader.</summary>
    public ServerId Leader { get; }

    /// <summary>The leader's epoch.</summary>
    public Epoch Epoch => _peer.CurrentEpoch;

    /// <summary>Whether this server is the leader.</summary>
    public bool IsLocal => _local is not null;

    /// <summary>Whether this server leads, and no other server can hold a connection.</summary>
    public bool IsAlone => IsLocal && _peer.Configuration.Members.Count == 1 && _peer.Learners.Count == 0;

    /// <summary>The clients' linearizable reads.</summary>
    public LinearizableReads LinearizableReads { get; } = new();

    /// <summary>Monotonic ms at which the active sessions are sent, or null.</summary>
    public long? NextDeadline => _touched.Count > 0 ? _touchesDue : null;

    /// <summary>Submits a write, a sync, or the beginning or end of a session. The leader may report its outcome before this returns.</summary>
    public void Submit(ConnectedClient client, in WriteRequest request)
    {
        _withoutOutcome.Add(client);
        if (_local is not null)
        {
            _local.Submit(Leader, request);
            return;
        }

        ForwardingMessageCodec.WriteRequest(_batch, request);
        if (_batch.Length >= BatchBytes)
        {
            EndBatch();
        }
    }

    /// <summary>Asks the leader to attach a session. The client has shown the session's password. <see cref="ILeaderResponseHandler.OnSessionAttached"/> gets the answer, perhaps before this returns.</summary>
    public void Attach(ConnectionId connection, long sessionId)
    {
        if (_local is not null)
        {
            _local.Attach(Leader, connection.Value, sessionId);
            return;
        }

        _message.Clear();
        ForwardingMessageCodec.WriteAttach(_message, connection, sessionId);
        _ready.Add(_message.Written.ToArray());
    }

    /// <summary>Asks the leader to confirm that it still leads, for a linearizable read. <see cref="ILeaderResponseHandler.OnLeadershipConfirmed"/> gets the answer in a later step.</summary>
    /// <returns>The read's ticket.</returns>
    public long Confirm(ConnectedClient client)
    {
        var ticket = LinearizableReads.Add(client);
        if (_local is not null)
        {
            _local.Confirm(Leader, ticket);
        }
        else
        {
            _unconfirmedTicket = ticket;
        }

        return ticket;
    }

    /// <summary>Reports that a session's client is active.</summary>
    public void Touch(long sessionId)
    {
        if (_local is not null)
        {
            _local.Touch(sessionId);
        }
        else
        {
            _touched.Add(sessionId);
        }
    }

    /// <summary>Sends what this step has gathered.</summary>
    public void Flush(Now now, List<Effect> effects)
    {
        EndBatch();
        if (_unconfirmedTicket > 0)
        {
            _message.Clear();
            ForwardingMessageCodec.WriteConfirm(_message, _unconfirmedTicket);
            _ready.Add(_message.Written.ToArray());
            _unconfirmedTicket = 0;
        }

        if (_touched.Count > 0)
        {
            _touchesDue ??= now.Monotonic + _touchInterval;
            if (_touchesDue <= now.Monotonic)
            {
                EndTouches();
            }
        }

        foreach (var message in _ready)
        {
            _peer.SendApplication(Leader, message, effects);
        }

        _ready.Clear();
    }

    /// <summary>Decodes a message of the leader.</summary>
    /// <exception cref="FormatException">The bytes are not a message for a learner. What precedes the error is handled.</exception>
    public static void Receive(ReadOnlyMemory<byte> message, ILeaderResponseHandler clients)
    {
        var reader = new CompactReader(message.Span);
        switch ((ForwardingMessageKind)reader.Byte("message kind"))
        {
            case ForwardingMessageKind.Outcomes:
                var last = Zxid.Zero;
                while (reader.Remaining > 0)
                {
                    clients.OnOutcome(ForwardingMessageCodec.ReadOutcome(ref reader, ref last));
                }

                break;
            case ForwardingMessageKind.Attached:
                var connection = new ConnectionId(reader.Fixed64("connection"));
                var session = reader.Fixed64("session id");
                var timeout = reader.Unsigned32("timeout");
                if (timeout > int.MaxValue)
                {
                    throw new FormatException($"session timeout {timeout} exceeds {int.MaxValue} ms");
                }

                clients.OnSessionAttached(connection, session, (int)timeout);
                break;
            case ForwardingMessageKind.Confirmed:
                var ticket = reader.Fixed64("ticket");
                clients.OnLeadershipConfirmed(ticket, new Zxid(reader.Fixed64("zxid")));
                break;
            default:
                throw new FormatException($"message kind {message.Span[0]} is not for a learner");
        }
    }

    /// <summary>Records the outcome of the oldest request without an outcome, or of a numbered request that waits for a lock.</summary>
    /// <param name="outcome">The outcome.</param>
    /// <param name="applied">The last transaction applied.</param>
    /// <exception cref="FormatException">There is no such request, or its transaction is already applied or does not follow the last reported transaction.</exception>
    public void SetOutcome(RequestOutcome outcome, Zxid applied)
    {
        var client = TakeWithoutOutcome(outcome.Number);
        if (outcome.Number == RequestOutcome.WaitsForLock)
        {
            _awaitingLock.Add(++_lastNumber, client);
            return;
        }

        if (outcome.IsTxn && (outcome.Zxid <= applied || outcome.Zxid <= _lastTxn))
        {
            throw new FormatException($"the leader reported transaction {outcome.Zxid} as an outcome after {_lastTxn}, with {applied} applied");
        }

        _lastTxn = outcome.IsTxn ? outcome.Zxid : _lastTxn;
        _withOutcome.Add((client, outcome));
    }

    /// <summary>Finds the client that requested a transaction; null when the client is another server's, or has disconnected.</summary>
    public ConnectedClient? FindClientOf(Zxid zxid)
    {
        if (_withOutcome.Count == 0 || !_withOutcome[0].Outcome.IsTxn)
        {
            return null;
        }

        var (client, outcome) = _withOutcome[0];
        Invariant.That(outcome.Zxid >= zxid, $"transaction {outcome.Zxid} of this server was never applied, but {zxid} is");
        return outcome.Zxid == zxid && client.Phase != ClientPhase.Closed ? client : null;
    }

    /// <summary>Whether a client of this server has requested the transaction that is applied next.</summary>
    public bool HasRequested(Zxid zxid) =>
        _withOutcome.Count > 0 && _withOutcome[0].Outcome.IsTxn && _withOutcome[0].Outcome.Zxid == zxid;

    /// <summary>Removes the request of an applied transaction, if it is one of this server's.</summary>
    public void OnApplied(Zxid zxid)
    {
        if (HasRequested(zxid))
        {
            _withOutcome.RemoveFirst();
        }
    }

    /// <summary>Removes the next request if it has no transaction of its own, and the zxid in its outcome is applied.</summary>
    public bool TryTakeReady(Zxid applied, out ConnectedClient client, out RequestOutcome outcome)
    {
        if (_withOutcome.Count == 0 || _withOutcome[0].Outcome.IsTxn || _withOutcome[0].Outcome.Zxid > applied)
        {
            client = null!;
            outcome = default;
            return false;
        }

        (client, outcome) = _withOutcome.RemoveFirst();
        return true;
    }

    private ConnectedClient TakeWithoutOutcome(int number)
    {
        if (number > 0)
        {
            return _awaitingLock.Remove(number, out var waiting) ? waiting : throw new FormatException($"the leader reported the outcome of request {number}, which does not wait");
        }

        return _withoutOutcome.Count > 0
            ? _withoutOutcome.RemoveFirst()
            : throw new FormatException($"the leader reported more outcomes than the {_withOutcome.Count + _awaitingLock.Count} pending requests");
    }

    private void EndBatch()
    {
        if (_batch.Length > 0)
        {
            _ready.Add(_batch.IsLarge ? _batch.Detach() : _batch.Written.ToArray());
            _batch.Clear();
        }
    }

    private void EndTouches()
    {
        _sorted.AddRange(_touched);
        _sorted.Sort();
        _message.Clear();
        ForwardingMessageCodec.WriteTouches(_message, _sorted);
        _ready.Add(_message.Written.ToArray());
        _sorted.Clear();
        _touched.Clear();
        _touchesDue = null;
    }
}

/// <summary>
/// Receives the leader's answers to the requests of this server's clients. The leader calls it directly for its own clients. On a
/// learner, <see cref="LeaderLink.Receive"/> calls it. All calls occur within a step of the replica.
/// </summary>
/// <remarks>An implementation may send replies and submit further requests. It throws a <see cref="FormatException"/> when an answer has no request: then the leader is at fault, and a learner disconnects from it.</remarks>
internal interface ILeaderResponseHandler
{
    /// <summary>The outcome of the oldest request without an outcome, or of a numbered request that waits for a lock. It precedes the request's transaction.</summary>
    void OnOutcome(RequestOutcome outcome);

    /// <summary>The answer to <see cref="LeaderLink.Attach"/>.</summary>
    /// <param name="connection">The connection; it may be closed by now.</param>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">Its timeout in ms; 0 when the session has expired.</param>
    void OnSessionAttached(ConnectionId connection, long sessionId, int timeout);

    /// <summary>A quorum has confirmed the leader: the answer to <see cref="LeaderLink.Confirm"/>.</summary>
    /// <param name="ticket">The last read that is confirmed.</param>
    /// <param name="committed">What must be applied before the reads are answered.</param>
    void OnLeadershipConfirmed(long ticket, Zxid committed);
}

/// <summary>
/// The result of a request, as decided by the leader. The leader reports it to the client's server before the transaction itself. So that server knows
/// which of its requests a transaction answers, without relying on the request numbers that clients choose.
/// </summary>
/// <param name="Zxid">The request's transaction, or the one that must be applied before the reply.</param>
/// <param name="IsTxn">Whether <paramref name="Zxid"/> is the request's own transaction.</param>
/// <param name="Error">The result of a request without a transaction of its own.</param>
/// <param name="Number">
/// 0 for the oldest request without an outcome. <see cref="WaitsForLock"/> when that request waits for a lock of an atomic commit and later requests pass it.
/// The n-th such request of a <see cref="LeaderLink"/> gets number n, and its outcome is later reported with that number.
/// </param>
internal readonly record struct RequestOutcome(Zxid Zxid, bool IsTxn, ErrorCode Error, int Number = 0)
{
    /// <summary>The value of <see cref="Number"/> for a request that has no outcome yet, because it waits for a lock.</summary>
    public const int WaitsForLock = -1;

    /// <summary>The oldest request without an outcome waits for a lock; later ones pass it.</summary>
    public static RequestOutcome Waiting(Zxid zxid) => new(zxid, false, ErrorCode.Ok, WaitsForLock);

    /// <summary>The request became this transaction.</summary>
    public static RequestOutcome Of(Zxid zxid) => new(zxid, true, ErrorCode.Ok);

    /// <summary>The request has this result, once the transaction is applied.</summary>
    public static RequestOutcome After(Zxid zxid, ErrorCode error) => new(zxid, false, error);
}
