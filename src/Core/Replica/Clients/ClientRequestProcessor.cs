using System.Buffers.Binary;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Events;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Processes the requests of this server's clients, and sends each client its replies in the order of its requests (ZooKeeper's CommitProcessor).</summary>
/// <remarks>
/// <para>
/// The first frame of a connection asks for a session, which <see cref="SessionOpener"/> creates or attaches. Frames that arrive before the session is open wait. From then on each request is handled in one of these ways:
/// </para>
/// <list type="bullet">
/// <item>A write, a sync and the end of the session go to the leader at once (<see cref="LeaderLink"/>). The leader reports the outcome first; the reply is sent when the transaction is applied.</item>
/// <item>A read is answered from this server's tree (<see cref="ReadProcessor"/>), after the same client's earlier requests. A linearizable read also waits for a confirmation of the leader.</item>
/// <item>A request that needs the log or a SASL mechanism waits for the host. Later frames of its client wait behind it.</item>
/// </list>
/// <para>
/// Without a leader no client is served, except by reads in a read-only session. When the leader is lost, the sessions'
/// connections wait for the next one (<see cref="ConnectionHold"/>).
/// </para>
/// <para>A malformed record gets MarshallingError, in the session's order. A frame too short for its header, or
/// malformed credentials, close the connection.</para>
/// </remarks>
internal sealed class ClientRequestProcessor : ILeaderResponseHandler
{
    private const int HeaderSize = 8;

    /// <summary>Marks the pending request of <see cref="AwaitEarlierWrites"/>, which gets no reply.</summary>
    private const OpCode Barrier = OpCode.CreateSession;

    private readonly ReplicaOptions _options;
    private readonly ReplicaState _state;
    private readonly ConnectedClients _connections;
    private readonly AuditTrail? _audit;
    private readonly ClientAuthenticator _authenticator;
    private readonly SessionOpener _opener;
    private readonly ReadProcessor _reads;
    private readonly WatchResumption _resumption;
    private readonly HistoryRequestHandler _history;
    private readonly ByteBuffer _keeperReply = new();
    private readonly Queue<ConnectedClient> _sorting = new();
    private bool _isDraining;

    /// <param name="self">This server.</param>
    /// <param name="options">The limits.</param>
    /// <param name="state">The state that reads see.</param>
    /// <param name="recentLog">The transactions in memory, for resumed watches.</param>
    /// <param name="connections">The clients.</param>
    /// <param name="features">The nodes that list ClickHouse Keeper's features.</param>
    /// <param name="audit">Records the clients' changes; null when they are not audited.</param>
    /// <param name="firstSession">The number of the first session that is created here.</param>
    public ClientRequestProcessor(ServerId self, ReplicaOptions options, ReplicaState state, RecentTxnLog recentLog, ConnectedClients connections, ClickHouseFeatures features, AuditTrail? audit, long firstSession)
    {
        _options = options;
        _state = state;
        _connections = connections;
        _audit = audit;
        Hold = new ConnectionHold(connections);
        _authenticator = new ClientAuthenticator(options);
        Evidence = new RollbackEvidence(state);
        _opener = new SessionOpener(options, state, connections, new SessionIdGenerator(self, firstSession), Evidence);
        _reads = new ReadProcessor(state, connections, features, options, Evidence);
        _resumption = new WatchResumption(state, recentLog, connections, options.SkipAcl);
        _history = new HistoryRequestHandler(state, connections, options.SkipAcl);
        Reports = new CommitReportRelay(state, connections, options.SkipAcl);
    }

    /// <summary>Passes on the reports of branches.</summary>
    public CommitReportRelay Reports { get; }

    /// <summary>The link to the leader; null without a leader.</summary>
    public LeaderLink? Leader { get; private set; }

    /// <summary>What clients have shown of a loss that is not recorded.</summary>
    public RollbackEvidence Evidence { get; }

    /// <summary>The connections that wait for the next leader.</summary>
    public ConnectionHold Hold { get; }

    /// <summary>Whether <see cref="ContinueSorting"/> has work.</summary>
    public bool IsSorting => _sorting.Count > 0;

    /// <summary>Which clients are accepted.</summary>
    public ServiceState Service { get; set; }

    /// <summary>
    /// In a standby, which offers read-only sessions: the age of its copy in ms. The copy has everything that the active ensemble had acknowledged that long ago. −1 if the age is unknown. Null for any other replica.
    /// </summary>
    public long? CopyAge { get; set; }

    /// <inheritdoc cref="ReplicaStatus.ClientRefusal"/>
    public Func<string?> FindRefusal { get; set; } = static () => null;

    private bool IsStandby => Service.Mode == ServiceMode.ReadOnlyCopy;

    /// <summary>Sets the lineage that clients read.</summary>
    public void SetLineage(Lineage lineage) => _reads.Lineage = lineage;

    /// <summary>Begins to serve clients through a leader. First opens the sessions of the clients that have waited for a leader.</summary>
    public void Serve(LeaderLink leader, Now now)
    {
        // Read-only sessions end: their clients reconnect and get a session that can write.
        _connections.CloseSessions("a leader was elected", now.Monotonic, static c => c.IsHeld);
        Leader = leader;
        Hold.OnLeader(leader, now.Monotonic);
        foreach (var client in _connections.TakeAwaitingLeader())
        {
            OpenSession(client, client.ConnectRequest, now);
        }
    }

    /// <summary>Stops serving. Clients that are still opening a session wait for the next leader.</summary>
    /// <param name="reason">Why connections are closed.</param>
    /// <param name="now">The time.</param>
    /// <param name="mayHold">Whether connections with a session may wait too. Otherwise they are closed.</param>
    public void Stop(string reason, Now now, bool mayHold = false)
    {
        Leader = null;
        _connections.CloseSessions(reason, now.Monotonic, c => mayHold && Hold.TryBegin(c, now.Monotonic));
    }

    /// <summary>Ignores all further frames, and refuses new clients. Earlier requests are still answered.</summary>
    public void Drain() => _isDraining = true;

    /// <summary>Processes frames of a connection, in order.</summary>
    public void ProcessFrames(ConnectionId id, IReadOnlyList<ReadOnlyMemory<byte>> frames, Now now)
    {
        // The replica may have closed the connection while the frames were in transit.
        if (_connections.Find(id) is not { } client)
        {
            return;
        }

        Touch(client, now);
        if (_isDraining)
        {
            if (client.Phase == ClientPhase.Connecting)
            {
                _connections.Close(client, ServiceState.ShuttingDown, CloseCause.Unavailable);
            }

            return;
        }

        for (var i = 0; i < frames.Count; i++)
        {
            if (i % NodePrefetcher.BatchSize == 0 && frames.Count - i >= NodePrefetcher.MinBatchSize)
            {
                _reads.Prefetch(client, frames, i, Leader is { IsLocal: true });
            }

            ProcessFrame(client, frames[i], now);
        }

        _connections.PauseIfNeeded(client);
    }

    /// <summary>The host has lost a connection.</summary>
    public void OnConnectionClosed(ConnectionId id)
    {
        if (_connections.Find(id) is { } client)
        {
            _connections.Drop(client);
        }
    }

    /// <summary>A client has received everything that was sent to it.</summary>
    public void OnOutputDrained(ConnectionId id, Now now)
    {
        if (_connections.Find(id) is { } client)
        {
            Touch(client, now);
            _connections.OnOutputDrained(client);
            SendReady(client);
            ProcessEarlyFrames(client);
        }
    }

    /// <summary>The host has evaluated a client's SASL token.</summary>
    public void OnAuthenticated(ConnectionId id, SaslAnswer answer)
    {
        if (_connections.Find(id) is not { Pipeline.Count: > 0 } client || client.Pipeline[client.Pipeline.Count - 1].Kind != PendingReplyKind.Authentication)
        {
            return;
        }

        ref var pending = ref client.Pipeline[client.Pipeline.Count - 1];
        var (kind, error, body) = _authenticator.Authenticate(client, answer);
        _connections.Identify(client, _state.LastApplied);
        pending = pending with { Kind = kind, Error = error, Body = body };
        client.AwaitsHost = false;
        if (kind == PendingReplyKind.ReadyThenClose)
        {
            client.Phase = ClientPhase.Draining;
        }

        SendReady(client);
        ProcessEarlyFrames(client);
    }

    /// <summary>The host has read the log for resumed watches.</summary>
    public void OnLogRead(ZabInput.LogRead read)
    {
        if (_resumption.OnLogRead(read) is { } client)
        {
            SendReady(client);
        }
    }

    /// <summary>The host has searched the log for the history of a node.</summary>
    public void OnHistoryRead(HistoryPageBuilder page)
    {
        if (_history.OnHistoryRead(page) is { } client)
        {
            SendReady(client);
        }
    }

    /// <summary>Opens the sessions of clients that have waited for changes which are applied now.</summary>
    public void ResumeWaitingClients(Now now)
    {
        while (_connections.TakeAwaitingChanges(_state.LastApplied) is { } client)
        {
            OpenSession(client, client.ConnectRequest, now);
        }
    }

    /// <summary>Performs one step of sorting for a client that waits for a page of very many children.</summary>
    public void ContinueSorting()
    {
        if (_sorting.TryDequeue(out var client))
        {
            client.AwaitsSorting = false;
            ProcessEarlyFrames(client);
        }
    }

    /// <summary>Appends the effects that ask the host to read the log or to evaluate SASL tokens.</summary>
    public void Flush(List<Effect> effects)
    {
        _resumption.Flush(effects);
        _history.Flush(effects);
        _authenticator.Flush(effects);
    }

    public void OnOutcome(RequestOutcome outcome)
    {
        Invariant.That(Leader is not null, "an outcome arrived without a leader");
        Leader.SetOutcome(outcome, _state.LastApplied);
        CompleteWithoutTxn();
    }

    public void OnSessionAttached(ConnectionId connection, long sessionId, int timeout)
    {
        if (Leader is not null && _opener.OnAttached(connection, sessionId, timeout, Leader) is { } client)
        {
            AwaitEarlierWrites(client);
            ProcessEarlyFrames(client);
        }
    }

    public void OnLeadershipConfirmed(long ticket, Zxid committed)
    {
        Invariant.That(Leader is not null, "a confirmation arrived without a leader");
        Leader.LinearizableReads.Confirm(ticket, committed);
        AnswerLinearizableReads();
    }

    /// <summary>Finds the client that waits for a transaction, and answers its earlier requests. Call it before the transaction is applied, because those requests must not see the change.</summary>
    /// <returns>The client, or null.</returns>
    public ConnectedClient? FindWaitingClient(Zxid zxid, in TxnHeader header)
    {
        if ((Leader?.FindClientOf(zxid) ?? Hold.Match(header)) is not { } client)
        {
            return null;
        }

        if (client.Phase != ClientPhase.Establishing)
        {
            // Linearizable reads before the write need no other confirmation: the leader has committed the write, so a quorum still followed the leader after the reads had arrived.
            while (client.Pipeline.Count > 0 && client.Pipeline[0].Kind != PendingReplyKind.Leader)
            {
                // These replies cannot wait until the client has read earlier ones, because the write must be applied now.
                var before = client.Output?.Length ?? 0;
                if (!_connections.ReplyLimit.AdmitsForcedReply(before))
                {
                    _connections.Close(client, $"the replies to its reads between two writes exceed {before} bytes: await large reads before the next write");
                    break;
                }

                AnswerFirst(client);
                _connections.ReplyLimit.CountForcedReply((client.Output?.Length ?? before) - before);
            }
        }

        return client.Phase == ClientPhase.Closed ? null : client;
    }

    /// <summary>Closes the clients that did not get all events of the transaction that was just applied. If one of them requested that transaction, its request is still written to the audit log.</summary>
    public void CloseFlooded(ConnectedClient? waiting, AppliedChangeHandler changes)
    {
        if (_audit is not null && waiting is not null && _connections.IsFlooded(waiting) && waiting.Pipeline[0] is { Type: not OpCode.CloseSession } pending)
        {
            _audit.Note(waiting, pending, changes);
        }

        _connections.CloseFlooded();
    }

    /// <summary>After a transaction is applied: answers the request that caused the transaction, and all requests that waited for the transaction.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="waiting">The client found by <see cref="FindWaitingClient"/>.</param>
    /// <param name="header">The transaction's header.</param>
    /// <param name="changes">What it changed, with the body of the reply.</param>
    public void OnApplied(Zxid zxid, ConnectedClient? waiting, in TxnHeader header, AppliedChangeHandler changes)
    {
        Leader?.OnApplied(zxid);
        if (waiting is { Phase: ClientPhase.Establishing })
        {
            _opener.Open(waiting);
            if (header.Cxid == WriteRequest.Renewal)
            {
                AwaitEarlierWrites(waiting);
            }

            ProcessEarlyFrames(waiting);
        }
        else if (waiting is not null)
        {
            CompleteWrite(waiting, changes);
        }

        // The client of an ending session is disconnected before its first node is deleted, unless it awaits the end.
        var isEnding = header.Type == OpCode.CreateSession && _state.Sessions.IsEnding(header.SessionId);
        if ((isEnding || header.Type == OpCode.CloseSession) && _connections.FindSession(header.SessionId) is { } ended
            && !(isEnding && ended.Phase == ClientPhase.Draining) && ended != waiting)
        {
            _connections.Close(ended, "the session has expired", CloseCause.Unavailable);
        }

        CompleteWithoutTxn();
        AnswerLinearizableReads();
    }

    /// <summary>Reports to the leader that the client is active.</summary>
    private void Touch(ConnectedClient client, Now now)
    {
        client.LastActive = now.Monotonic;
        if (client.Phase == ClientPhase.Open && !client.IsReadOnly)
        {
            Leader?.Touch(client.SessionId);
        }
    }

    /// <summary>
    /// Makes the requests of a reconnected client wait behind a sync. Writes of its earlier connections may be queued
    /// at the leader, or not yet applied here. After the sync, each of them is applied or can no longer take effect.
    /// </summary>
    private void AwaitEarlierWrites(ConnectedClient client)
    {
        Invariant.That(Leader is not null, "a session was attached without a leader");
        client.AwaitsEarlierWrites = true;
        _connections.Enqueue(client, new PendingReply(PendingReplyKind.Leader, 0, Barrier), 0);
        Leader.Submit(client, new WriteRequest(client.SessionId, 0, OpCode.Sync, client.Credentials, default));
    }

    /// <summary>Ends a hold with the result of its sync. The writes that are still pending were not executed.</summary>
    private void Resume(LeaderLink leader, ConnectedClient client, ErrorCode result)
    {
        if (client is { Phase: ClientPhase.Draining, Pipeline.Count: 0 })
        {
            client.HeldUntil = null;
            _connections.Close(client, "the client closed its session", CloseCause.Routine);
            return;
        }

        if (result != ErrorCode.Ok || ProgramTransactions.MayBeRolledBack(_state, client.SessionId))
        {
            _connections.Close(client, "its session cannot continue here after an election", CloseCause.Unavailable);
            return;
        }

        // A local leader may answer within Submit, which changes the pipeline. So the requests are collected first.
        var again = new List<PendingReply>();
        for (var i = 0; i < client.Pipeline.Count; i++)
        {
            ref var pending = ref client.Pipeline[i];
            if (pending.Kind == PendingReplyKind.LinearizableRead)
            {
                pending = pending with { Ticket = leader.Confirm(client) };
            }
            else if (pending.Kind == PendingReplyKind.Leader)
            {
                again.Add(pending);
            }
        }

        client.HeldUntil = null;
        foreach (var pending in again)
        {
            Submit(leader, client, pending);
        }

        SendReady(client);
        ProcessEarlyFrames(client);
    }

    private void OpenSession(ConnectedClient client, ReadOnlyMemory<byte> connectRequest, Now now)
    {
        if (FindRefusal() is { } refusal && client.Name?.Application != RestoreSession.Application)
        {
            _connections.Close(client, refusal, CloseCause.Unavailable);
        }
        else if (_opener.Begin(client, connectRequest, Leader, now, IsStandby, CopyAge is not null))
        {
            ProcessEarlyFrames(client);
        }
    }

    private void ProcessFrame(ConnectedClient client, ReadOnlyMemory<byte> frame, Now now)
    {
        if (frame.Length > _options.MaxFrame && (client.Phase == ClientPhase.Connecting || !MayBeLong(frame.Span)))
        {
            _connections.Close(client, $"a frame of {frame.Length} bytes exceeds the limit of {_options.MaxFrame}; raise MaxFrame (jute.maxbuffer) on all servers");
            return;
        }

        switch (client.Phase)
        {
            case ClientPhase.Connecting when Service.Refusal is { } refusal:
                _connections.Close(client, refusal, CloseCause.Unavailable);
                break;
            case ClientPhase.Connecting:
                OpenSession(client, frame, now);
                break;
            case ClientPhase.Establishing or ClientPhase.AwaitingLeader or ClientPhase.AwaitingChanges:
            case ClientPhase.Open when MustWait(client) || client.EarlyFrames.Count > 0 || MustSort(client, frame):
                _connections.EnqueueEarly(client, frame);
                break;
            case ClientPhase.Open:
                ProcessRequest(client, frame);
                break;
            default:
                // The connection is closing.
                break;
        }
    }

    private bool MayBeLong(ReadOnlySpan<byte> frame) => LocalRequestClassifier.IsMultiRead(frame)
        ? frame.Length <= LocalRequestClassifier.MaxMultiRead
        : frame.Length < _options.MaxTxnBytes / 2 && RestoreFrames.IsPermitted(frame, _options.MaxFrame);

    /// <summary>Processes the frames that had to wait, until the client must wait again.</summary>
    private void ProcessEarlyFrames(ConnectedClient client)
    {
        while (client.EarlyFrames.Count > 0 && !MustWait(client) && !MustSort(client, client.EarlyFrames[0]))
        {
            var frame = _connections.DequeueEarly(client);
            if (client.Phase == ClientPhase.Open)
            {
                ProcessRequest(client, frame);
            }
        }
    }

    private bool MustWait(ConnectedClient client) =>
        client.AwaitsHost || client.IsHeld || client.AwaitsSorting || _connections.IsOutputFull(client);

    private bool MustSort(ConnectedClient client, in ReadOnlyMemory<byte> frame)
    {
        if (!_reads.TrySort(client, frame.Span))
        {
            return false;
        }

        client.AwaitsSorting = true;
        _sorting.Enqueue(client);
        return true;
    }

    private void ProcessRequest(ConnectedClient client, in ReadOnlyMemory<byte> frame)
    {
        try
        {
            var reader = new JuteReader(frame.Span);
            var header = RequestHeader.Read(ref reader);
            if (header.Type is not (OpCode.Auth or OpCode.Sasl) && !_authenticator.IsAuthenticated(client))
            {
                Answer(client, PendingReplyKind.ReadyThenClose, header.Xid, header.Type, ErrorCode.SessionClosedRequireSaslAuth);
            }
            else if (header.IsRestore && WriteRequestFormat.IsWrite(header.Type))
            {
                SubmitToLeader(client, header.Xid, header.Type, frame[HeaderSize..], client.Credentials.ForRestore());
            }
            else if (header.IsLinearizable)
            {
                ReadLinearizable(client, header.Xid, header.Type, frame[HeaderSize..]);
            }
            else if (client.Pipeline.Count == 0 && ReadProcessor.IsRead(header.Type))
            {
                Read(client, header.Xid, header.Type, ref reader);
            }
            else
            {
                Dispatch(client, header.Xid, header.Type, frame[HeaderSize..]);
            }
        }
        catch (JuteFormatException e)
        {
            _connections.Close(client, "malformed request: " + e.Message);
        }
    }

    /// <summary>Routes a request by its type. Not called for linearizable reads, or for reads that can be answered at once.</summary>
    private void Dispatch(ConnectedClient client, int xid, OpCode type, ReadOnlyMemory<byte> body)
    {
        if (ReadProcessor.IsRead(type))
        {
            _connections.Enqueue(client, new PendingReply(PendingReplyKind.Read, xid, type, Body: body), body.Length);
        }
        else if (type is OpCode.ResumeWatches or OpCode.GetHistory)
        {
            Sample(_connections.Traffic.Reads, client, type, body);
            client.AwaitsHost = true;
            _connections.Enqueue(client, new PendingReply(PendingReplyKind.Log, xid, type, Body: body), body.Length);
            if (client.Pipeline.Count == 1)
            {
                TryAnswerFromLog(client);
            }
        }
        else if (type == OpCode.Ping && CopyAge is { } age && (client.IsNative || client.ReplyCacheSize > 0) && client.Pipeline.Count == 0)
        {
            Span<byte> copyAge = stackalloc byte[sizeof(long)];
            BinaryPrimitives.WriteInt64BigEndian(copyAge, age);
            Finish(client, PendingReplyKind.Ready, ReservedXid.Ping, type, ErrorCode.Ok, copyAge);
        }
        else if (type == OpCode.Ping)
        {
            Answer(client, PendingReplyKind.Ready, ReservedXid.Ping, type, ErrorCode.Ok);
        }
        else if (type == OpCode.Auth)
        {
            var isValid = _authenticator.Authenticate(client, body.Span);
            _connections.Identify(client, _state.LastApplied);
            Answer(client, isValid ? PendingReplyKind.Ready : PendingReplyKind.ReadyThenClose, xid, type, isValid ? ErrorCode.Ok : ErrorCode.AuthFailed);
        }
        else if (type == OpCode.Sasl && _authenticator.OffersSasl)
        {
            _authenticator.EvaluateSaslToken(client, body);
            client.AwaitsHost = true;
            _connections.Enqueue(client, new PendingReply(PendingReplyKind.Authentication, xid, type), body.Length);
        }
        else if (type == OpCode.CloseSession || type == OpCode.Sync || WriteRequestFormat.IsWrite(type))
        {
            SubmitToLeader(client, xid, type, body);
        }
        else
        {
            Answer(client, PendingReplyKind.ReadyThenClose, xid, type, type == OpCode.Sasl ? ErrorCode.AuthFailed : ErrorCode.Unimplemented);
        }
    }

    private void ReadLinearizable(ConnectedClient client, int xid, OpCode type, ReadOnlyMemory<byte> body)
    {
        if (!ReadProcessor.IsRead(type))
        {
            Answer(client, PendingReplyKind.ReadyThenClose, xid, type, ErrorCode.Unimplemented);
        }
        else if (client.IsReadOnly)
        {
            Answer(client, PendingReplyKind.Ready, xid, type, ErrorCode.NotReadOnly);
        }
        else
        {
            Invariant.That(Leader is not null, "a session that is not read-only is open without a leader");
            _connections.Enqueue(client, new PendingReply(PendingReplyKind.LinearizableRead, xid, type, Body: body, Ticket: Leader.Confirm(client)), body.Length);
        }
    }

    private void SubmitToLeader(
        ConnectedClient client, int xid, OpCode type, ReadOnlyMemory<byte> body, Credentials? who = null)
    {
        if ((type == OpCode.Sync && !IsSync(body.Span)) || (WriteRequestFormat.IsKeeperWrite(type) && !WriteRequestFormat.IsWellFormed(type, body.Span)))
        {
            Answer(client, PendingReplyKind.Ready, xid, type, ErrorCode.MarshallingError);
            return;
        }

        if (client.IsReadOnly)
        {
            var closes = type == OpCode.CloseSession;
            Answer(client, closes ? PendingReplyKind.ReadyThenClose : PendingReplyKind.Ready, xid, type, closes ? ErrorCode.Ok : ErrorCode.NotReadOnly);
            return;
        }

        Invariant.That(Leader is not null, "a session that can write is open without a leader");
        if (type == OpCode.Sync && CommitReport.FromSync(body.Span) is { } report)
        {
            Answer(client, PendingReplyKind.Ready, xid, type, Reports.Accept(client, report));
            return;
        }

        var isConditional = ConditionalCreate.TryUnwrap(ref type, ref body);
        var pending = new PendingReply(PendingReplyKind.Leader, xid, type, Body: body)
        {
            HasKeeperWrites = ClickHouseReplies.IsNeeded(type, body.Span),
            Who = who ?? client.Credentials,
            IsConditional = isConditional,
        };
        _connections.Enqueue(client, pending, body.Length);
        if (type == OpCode.CloseSession)
        {
            client.Phase = ClientPhase.Draining;
        }

        Sample(type == OpCode.Sync ? _connections.Traffic.Reads : _connections.Traffic.Writes, client, type, body);
        Submit(Leader, client, pending);
    }

    private static void Sample(TrafficSampler sampler, ConnectedClient client, OpCode type, ReadOnlyMemory<byte> body)
    {
        if (sampler.Selects(body.Length))
        {
            sampler.Add(client.Description!, TrafficSampler.PathOf(type, body.Span), body.Length);
        }
    }

    private static void Submit(LeaderLink leader, ConnectedClient client, in PendingReply pending)
    {
        var (type, body) = (pending.Type, pending.Type == OpCode.Sync ? default : pending.Body);
        if (WriteRequestFormat.IsKeeperWrite(type))
        {
            (type, body) = (OpCode.Multi, WriteRequestFormat.ToMulti(type, body.Span));
        }

        leader.Submit(client, new WriteRequest(client.SessionId, pending.Xid, type, pending.Who!, body)
        {
            IsConditional = pending.IsConditional,
        });
    }

    private static bool IsSync(ReadOnlySpan<byte> body)
    {
        try
        {
            var reader = new JuteReader(body);
            PathRecord.Read(ref reader);
            return true;
        }
        catch (JuteFormatException)
        {
            return false;
        }
    }

    /// <summary>Answers a client's first pending request, a write, after its transaction is applied.</summary>
    private void CompleteWrite(ConnectedClient client, AppliedChangeHandler applied)
    {
        var pending = _connections.Dequeue(client);
        Invariant.That(pending.Kind == PendingReplyKind.Leader);
        Invariant.That(TrySendWriteReply(client, pending, _state.LastApplied, applied.Error, applied.Body.Written), "the results of a transaction are not those of its request");
        if (pending.Type == OpCode.CloseSession)
        {
            // A held client gets the reply, and is closed, at the end of its hold.
            if (!client.IsHeld)
            {
                _connections.Close(client, "the client closed its session", CloseCause.Routine);
            }

            return;
        }

        _audit?.Note(client, pending, applied);
        SendReady(client);
    }

    /// <returns>False if the results belong to another request. Nothing is sent in that case.</returns>
    private bool TrySendWriteReply(ConnectedClient client, in PendingReply pending, Zxid zxid, ErrorCode error, ReadOnlySpan<byte> body)
    {
        if (pending.HasKeeperWrites && error == ErrorCode.Ok)
        {
            _keeperReply.Clear();
            if (!ClickHouseReplies.TryWrite(
                pending.Type, pending.Body.Span, body, new JuteWriter(_keeperReply), out error))
            {
                return false;
            }

            body = _keeperReply.Written;
        }

        var output = _connections.BeginFrame(client, out var start);
        var writer = new JuteWriter(output);
        new ReplyHeader(pending.Xid, zxid.Value, error).Write(writer);
        if (error == ErrorCode.Ok)
        {
            writer.WriteRaw(body);
        }

        ConnectedClients.EndFrame(output, start);
        return true;
    }

    /// <summary>Answers the requests that have an outcome, but no transaction of their own.</summary>
    private void CompleteWithoutTxn()
    {
        while (Leader is not null && Leader.TryTakeReady(_state.LastApplied, out var client, out var outcome))
        {
            if (client.Phase == ClientPhase.Establishing)
            {
                _opener.OnRefused(client, outcome.Error);
            }
            else if (client is { IsHeld: true, Phase: not ClientPhase.Closed })
            {
                Resume(Leader, client, outcome.Error);
            }
            else if (client.Phase != ClientPhase.Closed)
            {
                client.AwaitsEarlierWrites = false;
                SetOutcome(client, outcome.Error);
                SendReady(client);
            }
        }
    }

    /// <summary>Sets the result of the first request that waits for the leader.</summary>
    private static void SetOutcome(ConnectedClient client, ErrorCode error)
    {
        for (var i = 0; i < client.Pipeline.Count; i++)
        {
            ref var pending = ref client.Pipeline[i];
            if (pending.Kind == PendingReplyKind.Leader)
            {
                pending = pending with { Kind = PendingReplyKind.OutcomeKnown, Error = error };
                return;
            }
        }

        throw new InvariantViolationException($"connection {client.Id} does not wait for the leader");
    }

    private void AnswerLinearizableReads()
    {
        while (Leader is not null && Leader.LinearizableReads.TryTakeReady(_state.LastApplied, out var client))
        {
            if (client.Phase == ClientPhase.AwaitingChanges)
            {
                _opener.OnCaughtUp(client, Leader.Epoch);
            }
            else if (client.Phase is ClientPhase.Open or ClientPhase.Draining)
            {
                SendReady(client);
            }
        }
    }

    /// <summary>Sends a client's pending replies in order, until a reply must wait or the client's output is full.</summary>
    private void SendReady(ConnectedClient client)
    {
        while (client.Pipeline.Count > 0
            && !client.IsHeld
            && !_connections.IsOutputFull(client)
            && client.Pipeline[0] is { Kind: not (PendingReplyKind.Leader or PendingReplyKind.Authentication) } first
            && (first.Kind != PendingReplyKind.LinearizableRead || Leader?.LinearizableReads.IsReady(first.Ticket) == true))
        {
            if (first.Kind == PendingReplyKind.Log)
            {
                if (TryAnswerFromLog(client))
                {
                    ProcessEarlyFrames(client);
                }

                return;
            }

            AnswerFirst(client);
        }
    }

    private void AnswerFirst(ConnectedClient client)
    {
        var pending = _connections.Dequeue(client);
        switch (pending.Kind)
        {
            case PendingReplyKind.OutcomeKnown:
                AnswerWithOutcome(client, pending, pending.Error);
                break;
            case PendingReplyKind.Read or PendingReplyKind.LinearizableRead:
                var reader = new JuteReader(pending.Body.Span);
                Read(client, pending.Xid, pending.Type, ref reader);
                break;
            default:
                Finish(client, pending.Kind, pending.Xid, pending.Type, pending.Error, pending.Body.Span);
                break;
        }
    }

    private void AnswerWithOutcome(ConnectedClient client, in PendingReply pending, ErrorCode error)
    {
        if (pending.Type == OpCode.Sync && error == ErrorCode.Ok)
        {
            var reader = new JuteReader(pending.Body.Span);
            var output = _connections.BeginFrame(client, out var start);
            var writer = new JuteWriter(output);
            new ReplyHeader(pending.Xid, _state.LastApplied.Value, ErrorCode.Ok).Write(writer);
            PathRecord.Read(ref reader).Write(writer);
            ConnectedClients.EndFrame(output, start);
        }
        else if (error == ErrorCode.Ok && WriteRequestFormat.IsWrite(pending.Type))
        {
            SendCachedReply(client, pending);
        }
        else if (pending.Type != Barrier
            && (error != ErrorCode.SessionExpired || _opener.MayReportExpiry(client.SessionId)))
        {
            Reply(client, pending.Xid, error);
        }

        switch (error)
        {
            case ErrorCode.SessionMoved:
                _connections.Close(client, "the session has moved to another server", CloseCause.Unavailable);
                return;
            case ErrorCode.SessionExpired:
                _connections.Close(client, "the session has expired", CloseCause.Unavailable);
                return;
            default:
                return;
        }
    }

    /// <summary>
    /// Sends the cached reply to a write that the client has resent. The original write is already applied on this server, because the leader's outcome
    /// names a zxid that must be applied before the reply.
    /// </summary>
    private void SendCachedReply(ConnectedClient client, in PendingReply pending)
    {
        if (_state.ReplyCache.Find(client.SessionId, pending.Xid) is not { } kept)
        {
            // The reply was evicted from the cache, which means that the client had more pending writes than its session's cache holds.
            Reply(client, pending.Xid, ErrorCode.RequestTimeout);
            return;
        }

        if (!TrySendWriteReply(client, pending, kept.Zxid, kept.Error, kept.Body.Span))
        {
            _connections.Close(client, $"write {pending.Xid} of the session was another request; a client must number its writes in order");
        }
    }

    /// <summary>Answers a request that needs neither tree nor leader, after the client's earlier ones.</summary>
    private void Answer(ConnectedClient client, PendingReplyKind kind, int xid, OpCode type, ErrorCode error)
    {
        if (kind == PendingReplyKind.ReadyThenClose)
        {
            client.Phase = ClientPhase.Draining;
        }

        if (client.Pipeline.Count > 0)
        {
            _connections.Enqueue(client, new PendingReply(kind, xid, type, error), 0);
            return;
        }

        Finish(client, kind, xid, type, error);
    }

    private void Finish(ConnectedClient client, PendingReplyKind kind, int xid, OpCode type, ErrorCode error, ReadOnlySpan<byte> body = default)
    {
        // As in ZooKeeper, replies about authentication contain 0 instead of a zxid, and those to unknown operations −1.
        var isRefused = error is ErrorCode.AuthFailed or ErrorCode.SessionClosedRequireSaslAuth;
        var zxid = isRefused || type is OpCode.Auth or OpCode.Sasl ? 0 : error == ErrorCode.Unimplemented ? -1 : _state.LastApplied.Value;
        var output = _connections.BeginFrame(client, out var start);
        var writer = new JuteWriter(output);
        new ReplyHeader(xid, zxid, error).Write(writer);
        writer.WriteRaw(body);
        ConnectedClients.EndFrame(output, start);
        if (kind == PendingReplyKind.ReadyThenClose)
        {
            var reason = type switch
            {
                OpCode.Auth or OpCode.Sasl => "authentication failed",
                _ when isRefused => "the client is not authenticated by a scheme that enforce.auth.schemes requires",
                OpCode.CloseSession => "the client closed its session",
                _ => $"operation {(int)type} is not known",
            };
            var isRoutine = type == OpCode.CloseSession && !isRefused;
            _connections.Close(client, reason, isRoutine ? CloseCause.Routine : CloseCause.Refused);
        }
    }

    /// <summary>Answers a request that needs the log, which is the client's only pending request. Returns false if the log must be read first.</summary>
    private bool TryAnswerFromLog(ConnectedClient client)
    {
        ref var pending = ref client.Pipeline[0];
        if (!(pending.Type == OpCode.GetHistory ? _history.TryAnswer(client, pending) : _resumption.TryAnswer(client, pending)))
        {
            return false;
        }

        _connections.Dequeue(client);
        client.AwaitsHost = false;
        return true;
    }

    private void Read(ConnectedClient client, int xid, OpCode type, ref JuteReader reader)
    {
        try
        {
            if (client.MayBeClickHouse && IsStandby && _opener.ClickHouse.Recognizes(client, type, reader))
            {
                _connections.Close(client, "this server follows another ensemble, and ClickHouse needs a session that can write; try another server");
                return;
            }

            _reads.Answer(client, xid, type, ref reader);
        }
        catch (JuteFormatException)
        {
            Reply(client, xid, ErrorCode.MarshallingError);
        }
    }

    private void Reply(ConnectedClient client, int xid, ErrorCode error) => _connections.Send(client, new ReplyHeader(xid, _state.LastApplied.Value, error));
}
