using System.Runtime.InteropServices;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// The leader's end of <see cref="LeaderLink"/>: receives the requests that learners forward for their clients, and reports the outcome of each request. The leader's own clients get their answers directly.
/// </summary>
/// <remarks>
/// Messages arrive during ZAB's step. They are queued until <see cref="Process"/>, which is called after that step, so that a malformed message can be reported to ZAB. Each learner gets the outcomes of a step in one message.
/// That message must precede the proposals, so that the learner knows which of its requests a transaction answers.
/// </remarks>
internal sealed class ForwardedRequestHandler(ServerId self, ZabPeer peer, ILeaderResponseHandler clients, ulong seed)
{
    private readonly SortedList<ServerId, Learner> _learners = [];
    private readonly List<(ServerId From, ReadOnlyMemory<byte> Message)> _received = [];
    private readonly List<(ServerId To, ReadOnlyMemory<byte> Message)> _answers = [];
    private readonly List<WriteRequest> _batch = [];
    private readonly DecodedCredentialsCache _credentials = new(seed);
    private readonly ByteBuffer _message = new();
    private int _lastNumber;

    /// <summary>The synchronized learners, by id.</summary>
    public IList<ServerId> Learners => _learners.Keys;

    /// <summary>A learner is synchronized: its clients may send requests.</summary>
    public void Add(ServerId learner) => _learners[learner] = new Learner();

    /// <summary>A learner is lost, with the requests that it has forwarded.</summary>
    public void Remove(ServerId learner)
    {
        _learners.Remove(learner);
        _received.RemoveAll(m => m.From == learner);
    }

    /// <summary>Keeps a learner's message until <see cref="Process"/>.</summary>
    public void Receive(ServerId from, ReadOnlyMemory<byte> message) => _received.Add((from, message));

    /// <summary>Passes the requests in the received messages to the leader.</summary>
    /// <returns>The learners that have sent malformed messages, and the error of each; null when all messages were correct.</returns>
    public List<(ServerId From, string Problem)>? Process(LeaderRequestProcessor leader)
    {
        List<(ServerId From, string Problem)>? rejected = null;
        foreach (var (from, message) in _received)
        {
            // Skip the messages of a learner that was lost in the same step: it has closed its clients' connections. Also skip a learner that was just
            // rejected.
            if (!_learners.ContainsKey(from) || (rejected is not null && rejected.Exists(r => r.From == from)))
            {
                continue;
            }

            try
            {
                Decode(from, message, leader);
            }
            catch (FormatException e)
            {
                (rejected ??= []).Add((from, e.Message));
            }
        }

        _received.Clear();
        return rejected;
    }

    /// <summary>Reports the outcome of a request to the server of the client that made it.</summary>
    public void SendOutcome(in QueuedRequest request, RequestOutcome outcome)
    {
        // The leader itself makes requests too, and needs no outcome.
        if (request.Origin is not { } server)
        {
            return;
        }

        outcome = request.Number == 0 ? outcome : outcome with { Number = request.Number };
        if (server == self)
        {
            clients.OnOutcome(outcome);
        }
        else if (_learners.TryGetValue(server, out var learner))
        {
            ForwardingMessageCodec.WriteOutcome(learner.Outcomes, outcome, ref learner.LastZxid);
        }
    }

    /// <summary>Numbers a request that waits for a lock. Call it before its server is notified.</summary>
    /// <returns>The number under which the outcome is reported.</returns>
    public int AssignNumber(ServerId origin) => origin == self ? ++_lastNumber : _learners.TryGetValue(origin, out var learner) ? ++learner.LastNumber : 0;

    /// <summary>Answers a request to attach a session.</summary>
    /// <param name="server">The client's server.</param>
    /// <param name="connection">The client's connection there.</param>
    /// <param name="sessionId">The session.</param>
    /// <param name="timeout">The session's timeout in ms; 0 when the session has expired.</param>
    public void SendAttached(ServerId server, long connection, long sessionId, int timeout)
    {
        if (server == self)
        {
            clients.OnSessionAttached(new ConnectionId(connection), sessionId, timeout);
            return;
        }

        _message.Clear();
        ForwardingMessageCodec.WriteAttached(_message, connection, sessionId, timeout);
        _answers.Add((server, _message.Written.ToArray()));
    }

    /// <summary>Reports that a quorum has confirmed this leader: the server may answer linearizable reads.</summary>
    /// <param name="server">The server.</param>
    /// <param name="ticket">The last read that is confirmed.</param>
    /// <param name="committed">The zxid that the server must have applied before it answers.</param>
    public void SendConfirmed(ServerId server, long ticket, Zxid committed)
    {
        if (server == self)
        {
            clients.OnLeadershipConfirmed(ticket, committed);
            return;
        }

        _message.Clear();
        ForwardingMessageCodec.WriteConfirmed(_message, ticket, committed);
        _answers.Add((server, _message.Written.ToArray()));
    }

    /// <summary>Sends the answers of this step.</summary>
    /// <param name="effects">Receives the messages.</param>
    /// <param name="withOutcomes">Whether the outcomes are sent too. They wait while proposals are held back for a larger batch.</param>
    public void Flush(List<Effect> effects, bool withOutcomes)
    {
        for (var i = 0; i < _learners.Count && withOutcomes; i++)
        {
            var learner = _learners.GetValueAtIndex(i);
            if (learner.Outcomes.Length > 0)
            {
                peer.SendApplication(_learners.GetKeyAtIndex(i), learner.Outcomes.Written.ToArray(), effects);
                learner.Outcomes.Clear();
            }
        }

        foreach (var (to, message) in _answers)
        {
            peer.SendApplication(to, message, effects);
        }

        _answers.Clear();
    }

    private void Decode(ServerId from, ReadOnlyMemory<byte> message, LeaderRequestProcessor leader)
    {
        if (message.IsEmpty)
        {
            throw new FormatException("an empty message");
        }

        switch ((ForwardingMessageKind)message.Span[0])
        {
            case ForwardingMessageKind.Requests:
                SubmitRequests(from, message, leader);
                break;
            case ForwardingMessageKind.Touches:
                var touches = new CompactReader(message.Span[1..]);
                while (touches.Remaining > 0)
                {
                    leader.Touch(touches.Fixed64("session id"));
                }

                break;
            case ForwardingMessageKind.Attach:
                var attach = new CompactReader(message.Span[1..]);
                var connection = attach.Fixed64("connection");
                leader.Attach(from, connection, attach.Fixed64("session id"));
                break;
            case ForwardingMessageKind.Confirm:
                leader.Confirm(from, new CompactReader(message.Span[1..]).Fixed64("ticket"));
                break;
            default:
                throw new FormatException($"message kind {message.Span[0]} is not for a leader");
        }
    }

    private void SubmitRequests(ServerId from, ReadOnlyMemory<byte> message, LeaderRequestProcessor leader)
    {
        for (var position = 1; position < message.Length;)
        {
            _batch.Clear();
            while (position < message.Length && _batch.Count < NodePrefetcher.BatchSize)
            {
                _batch.Add(ForwardingMessageCodec.ReadRequest(message, ref position, _credentials));
            }

            leader.Submit(from, CollectionsMarshal.AsSpan(_batch));
        }

        // The requests are slices of the message, and would keep the whole message in memory.
        _batch.Clear();
    }

    private sealed class Learner
    {
        public Zxid LastZxid;

        public int LastNumber;

        public ByteBuffer Outcomes { get; } = new();
    }
}

/// <summary>
/// On the leader: the servers with linearizable reads that wait until a quorum confirms the leadership. There are at most two entries for a server, one for the confirmation in progress and one for the next.
/// </summary>
internal sealed class PendingReadConfirmations(ZabPeer peer, ForwardedRequestHandler servers)
{
    private readonly List<Entry> _entries = [];

    /// <summary>Adds the reads of a server's clients up to a ticket.</summary>
    public void Add(ServerId server, long ticket)
    {
        // The request itself proves that its server followed this leader after the reads had begun.
        var isConfirmed = peer.IsQuorumWith(server);
        var entry = new Entry(server, ticket, isConfirmed ? 0 : peer.RequestConfirmation(), peer.CommitUpperBound);
        if (isConfirmed)
        {
            Remove(server);
            _entries.Insert(0, entry);
            return;
        }

        var same = _entries.FindIndex(e => e.Server == server && e.Round == entry.Round);
        if (same < 0)
        {
            _entries.Add(entry);
        }
        else
        {
            _entries[same] = entry;
        }
    }

    /// <summary>Removes the reads of a server that is lost.</summary>
    public void Remove(ServerId server) => _entries.RemoveAll(e => e.Server == server);

    /// <summary>Begins the next leadership confirmation, and notifies the servers whose reads are now confirmed.</summary>
    public void Flush(List<Effect> effects)
    {
        peer.BeginConfirmation(effects);
        while (_entries.Count > 0 && _entries[0].Round <= peer.ConfirmedRound)
        {
            var confirmed = _entries[0];
            _entries.RemoveAt(0);
            servers.SendConfirmed(confirmed.Server, confirmed.Ticket, confirmed.Committed);
        }
    }

    /// <param name="Server">The server.</param>
    /// <param name="Ticket">The last of its reads.</param>
    /// <param name="Round">The round that confirms them; 0 if they need none.</param>
    /// <param name="Committed">The highest zxid that may have been committed when the reads arrived.</param>
    private readonly record struct Entry(ServerId Server, long Ticket, long Round, Zxid Committed);
}
