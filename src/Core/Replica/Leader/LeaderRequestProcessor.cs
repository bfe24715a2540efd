using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>The leader's part of a replica: turns the writes of all servers' clients into transactions, in the order of their arrival. A new one is created for each leadership.</summary>
/// <remarks>
/// <para>A request passes these stages, within one step unless it must wait:</para>
/// <list type="number">
/// <item>While nothing can be proposed (<see cref="ProposalFlowControl"/>), it waits in <see cref="LeaderRequestQueue"/>.</item>
/// <item><see cref="SessionRequestValidator"/> checks that its session is alive and attached to the client's server.</item>
/// <item><see cref="LockWaitQueue"/> keeps it while an atomic commit has locked one of its paths. Requests of other sessions pass it.</item>
/// <item>It waits there too while the log is short of space (<see cref="LogSpaceWait"/>).</item>
/// <item><see cref="RequestPreparer"/> checks it against the tree and <see cref="OutstandingChanges"/>, and creates the transaction.</item>
/// <item><see cref="ProposalFlowControl"/> sends the transaction in a batch. Before that, <see cref="ForwardedRequestHandler"/> reports its zxid to the client's server.</item>
/// </list>
/// <para>The leader's own requests, which close expired sessions and delete expired nodes, pass the same stages.
/// <see cref="TransactionLogWriter"/> proposes the records of atomic commit before all waiting requests.</para>
/// </remarks>
internal sealed class LeaderRequestProcessor : IInternalRequestProcessor
{
    private readonly ReplicaHostInfo _host;
    private readonly ReplicaState _state;
    private readonly ZabPeer _peer;
    private readonly SessionTracker _sessions;
    private readonly OutstandingChanges _changes;
    private readonly RequestPreparer _preparer;
    private readonly ProposalFlowControl _proposals;
    private readonly PendingReadConfirmations _confirmations;
    private readonly ReconfigurationRules _membership;
    private readonly ServerChangeGuard _serverChanges;
    private readonly PaxosVoteGate _votes;
    private readonly SessionRequestValidator _guard;
    private readonly TreeResourceManager _resourceManager;
    private readonly LockWaitQueue _waiters;
    private readonly LogSpaceWait _logSpace;
    private readonly SessionExpiry _expiry;
    private readonly ExpiredNodeCollector _collector;
    private readonly BarrierCollector _barriers;
    private readonly LeaderRequestQueue _queue;
    private readonly NodePrefetcher _prefetcher = new();
    private readonly long _since;
    private long _revalidations;

    // The last proposal after which postponed requests continue: it trims a closing session, or keeps a placeholder.
    private Zxid _retryAfter;
    private ReadOnlyMemory<byte> _newSessionKey;
    private readonly bool _hasFounded;

    public LeaderRequestProcessor(
        ServerId self, ReplicaOptions options, ReplicaState state, ZabPeer peer, ILeaderResponseHandler clients,
        ReplicaHostInfo host, ServerChangeGuard serverChanges, int servers, ulong seed, Now now)
    {
        _host = host;
        _state = state;
        _peer = peer;
        _since = now.Monotonic;
        (_newSessionKey, _hasFounded) = (options.NewSessionKey, state.LastApplied == Zxid.Zero);

        // A client relies on its session for two thirds of the timeout after its last reply. That reply may come from a server that has not noticed yet
        // that it is cut off from the leader. So a session must not expire until two thirds of its timeout after that server has stopped serving. A
        // session without a known owner may still be attached to a server of the previous epoch, which may serve until earlierEpochEnd.
        // If two servers are absent, they may be the old leader and its learner, which notice the loss in turn.
        // After a reconfiguration, one of the two may be a removed server.
        var members = peer.Configuration.Members.Count;
        var absent = members - 1 - peer.Learners.Count(l => peer.Configuration.Contains(l.Server));
        var periods = absent + (peer.Configuration.Version == Zxid.Zero ? 0 : 1) >= 2 ? 2L : 1L;
        var detection = options.Zab.SyncTimeout + options.Zab.HeartbeatInterval;
        long? earlierEpochEnd = members > 1 ? _since + (periods * detection) : null;
        _sessions = new SessionTracker(options.TickTime)
        {
            FindEarliestExpiry = (owner, timeout, at) => (owner is { } server ? peer.CutOffServesUntil(server, timeout / 3, at) : earlierEpochEnd) + (2L * timeout / 3),
        };
        _guard = new SessionRequestValidator(_sessions);
        _proposals = new ProposalFlowControl(peer, now);
        _queue = new LeaderRequestQueue(options, servers, _proposals);
        ForwardedRequests = new ForwardedRequestHandler(self, peer, clients, seed);
        _confirmations = new PendingReadConfirmations(peer, ForwardedRequests);
        _changes = new OutstandingChanges(() => state.Tree, seed);
        _serverChanges = serverChanges;
        serverChanges.BeginLeadership();
        _votes = new PaxosVoteGate(state, peer);
        _membership = new ReconfigurationRules(
            self, options, state, peer, _changes, ForwardedRequests, host, serverChanges, _votes,
            () => _proposals.Now.Monotonic);
        _membership.BeginLeadership();
        _preparer = new RequestPreparer(
            _changes, new RequestPreparerOptions(options.TtlNodes, options.SkipAcl, options.Tree == SystemPaths.RootTree, options.EnforceQuota, options.Reconfiguration, options.MaxTxnBytes), _membership, host.DataCapacity, seed);
        _preparer.HasAdministrator = options is not
            { SuperDigest: null, SuperCertificate: null, SuperUsers.Count: 0, Sasl: false };
        _preparer.IsPaired = () => state.Standby is not null;
        var effects = new List<Effect>();
        var sure = new RequestPreparer(_changes, new RequestPreparerOptions(true, true, false, false, false, int.MaxValue), _membership, new DataCapacityTracker(), seed);
        _resourceManager = new TreeResourceManager(options.Tree, state, _proposals, _preparer, sure, effects, seed);
        _waiters = new LockWaitQueue(options, state, _resourceManager, _changes, ForwardedRequests, _proposals);
        _logSpace = new LogSpaceWait(host.DataCapacity, state);
        _expiry = new SessionExpiry(_sessions, options.TickTime, this, _since);
        _collector = new ExpiredNodeCollector(options, state, this, now.Monotonic);
        _barriers = new BarrierCollector(_resourceManager.Self, state, () => host.Lineage, this, effects, _since);
        TransactionLogWriter = new(options, state, _proposals, _resourceManager, _barriers, _votes, effects);

        // Clients had no leader until now, so each session gets its whole timeout to reach the new leader.
        foreach (var (session, timeout) in state.Sessions.ToSortedArray())
        {
            _sessions.Track(session, timeout, null, now.Monotonic, state.ReplyCache.LastWriteOf(session));
            if (timeout == SessionTable.EndingTimeout)
            {
                // An earlier leader has deleted a part of the session's nodes.
                _sessions.SetClosing(session);
                var close = new WriteRequest(session, 0, OpCode.CloseSession, Credentials.Server, default);
                _queue.Add(new QueuedRequest(null, close));
            }
        }
    }

    /// <summary>The requests of other servers' clients.</summary>
    public ForwardedRequestHandler ForwardedRequests { get; }

    /// <summary>Keeps the records of atomic commit.</summary>
    public TransactionLogWriter TransactionLogWriter { get; }

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due.</summary>
    public long NextDeadline => Math.Min(
        Math.Min(
            Math.Min(Math.Min(_collector.NextDeadline, _barriers.NextDeadline), _expiry.NextDeadline),
            Math.Min(_serverChanges.NextDeadline, _votes.NextDeadline)),
        Math.Min(_proposals.NextDeadline, Math.Min(_waiters.NextDeadline, _resourceManager.NextDeadline)));

    /// <summary>Whether a request becomes a proposal at once, because none waits before it.</summary>
    public bool HasCapacity => _queue.Count == 0 && _proposals.CanPrepare;

    /// <summary>The last transaction that was proposed.</summary>
    public Zxid LastProposed => _proposals.LastProposed;

    /// <inheritdoc cref="ReconfigurationRules.MayReport"/>
    public bool MayReport => _membership.MayReport;

    /// <inheritdoc cref="PaxosVoteGate.Report"/>
    public IReadOnlyList<IReadOnlyList<ServerId>> ReportAcceptors() => _votes.Report(_proposals.Now.Monotonic);

    /// <summary>The leader's part of a report for administrators.</summary>
    public LeaderReport Report()
    {
        var observers = ForwardedRequests.Learners.Count(l => !_peer.Configuration.IsParticipant(l));
        return new LeaderReport(
            ForwardedRequests.Learners.Count - observers, observers, _proposals.Count, _proposals.LastBytes, _proposals.MinBytes, _proposals.MaxBytes, _since)
        {
            Learners = _peer.Learners,
            SessionRevalidations = _revalidations,
            PreparedTransactions = _resourceManager.Prepared,
            LockedPaths = _resourceManager.LockedPaths,
            LockWaiters = _waiters.Count,
            IsIrreplaceable = _peer.IsIrreplaceable,
        };
    }

    /// <summary>Begins a step.</summary>
    /// <param name="now">The time.</param>
    /// <param name="moreFollows">Whether the host already has further inputs. Then the proposals wait, and are sent together with those of the further inputs.</param>
    public void Begin(Now now, bool moreFollows)
    {
        _proposals.Begin(now, moreFollows);
        _barriers.Begin(now.Monotonic);
        if (_proposals.Pause.IsOn && now.Monotonic >= _proposals.Pause.Until)
        {
            EndPause();
        }

        _proposals.EndRounds(_queue.Count);
    }

    /// <summary>Expires no session for a while: the host runs late, and messages of active clients may wait in its queue.</summary>
    public void PostponeSessionExpiry() => _expiry.Postpone(_proposals.Now.Monotonic);

    /// <summary>Performs the periodic work that is due.</summary>
    public void Tick()
    {
        _resourceManager.Tick();
        _waiters.Tick();
        _barriers.Tick(_proposals.Now.Monotonic);
        _expiry.Tick(_proposals.Now.Monotonic);
        _collector.Tick(_proposals.Now);
    }

    /// <summary>Deletes expired nodes now, not only at the end of the interval.</summary>
    public void DeleteExpiredNodes() => _collector.Collect(_proposals.Now);

    /// <summary>Refuses the sessions in a set, which may change: see <see cref="SessionTracker.Revoked"/>.</summary>
    public void RefuseSessions(Dictionary<long, long> revoked) => _sessions.Revoked = revoked;

    /// <summary>Ends a session even if its client is active.</summary>
    public void ExpireSession(long session) => _expiry.End(session);

    /// <summary>Pauses clients' writes, unless they are paused already.</summary>
    /// <param name="pause">Its number, not 0.</param>
    public void Pause(long pause) => _proposals.Pause.Begin(pause, _proposals.Now.Monotonic, _proposals.LastProposed);

    /// <summary>Ends the pause, if it has this number.</summary>
    public void Resume(long pause)
    {
        if (_proposals.Pause.IsActive(pause))
        {
            EndPause();
        }
    }

    /// <summary>The tree during a pause; null when that pause is over.</summary>
    public PausedTree? GetPausedTree(long pause, IReadOnlyCollection<TransactionId> asked) =>
        _proposals.Pause.IsActive(pause) ? new PausedTree(_peer.CurrentEpoch, _proposals.Pause.LastChange, _state.LastApplied >= _proposals.Pause.LastChange, _resourceManager.Describe(asked)) : null;

    /// <summary>Whether a server has sessions.</summary>
    public bool HasClientsAt(ServerId server) => _sessions.IsAnyAt(server);

    /// <inheritdoc cref="SessionTracker.FindOwner"/>
    public ServerId? FindServerOf(long session) => _sessions.FindOwner(session);

    /// <summary>A learner is synchronized.</summary>
    public void LearnerJoined(ServerId learner) => ForwardedRequests.Add(learner);

    /// <summary>A learner is lost, with its clients' requests.</summary>
    public void LearnerLost(ServerId learner)
    {
        ForwardedRequests.Remove(learner);
        _confirmations.Remove(learner);
        _waiters.Drop(learner);
        _queue.Drop(learner);
    }

    /// <summary>Submits a request of a server's client. Its outcome is reported to that server, perhaps before this returns.</summary>
    public void Submit(ServerId origin, in WriteRequest request)
    {
        _proposals.OnRequest(request.SessionId, request.BeginsSession);
        if (HasCapacity)
        {
            Process(new QueuedRequest(origin, request));
            return;
        }

        var refusal = _queue.IsFull ? ErrorCode.Throttled
            : request.Type == OpCode.Reconfig && _peer.IsReconfiguring ? ErrorCode.ReconfigInProgress
            : ErrorCode.Ok;
        _queue.Add(_guard.ValidateEarly(new QueuedRequest(origin, request, refusal, Since: _proposals.Now.Monotonic)));
    }

    /// <summary>Submits up to <see cref="NodePrefetcher.BatchSize"/> requests of a server's clients, in order.</summary>
    public void Submit(ServerId origin, ReadOnlySpan<WriteRequest> requests)
    {
        foreach (ref readonly var request in requests.Length >= NodePrefetcher.MinBatchSize ? requests : default)
        {
            if (request.Type == OpCode.SetData)
            {
                _prefetcher.AddRequest(request.Body.Span, needsData: false);
            }
        }

        _prefetcher.Load(_state.Tree);
        foreach (ref readonly var request in requests)
        {
            Submit(origin, request);
        }
    }

    /// <inheritdoc/>
    public void Submit(in WriteRequest request)
    {
        if (HasCapacity)
        {
            Process(new QueuedRequest(null, request));
        }
        else
        {
            _queue.Add(new QueuedRequest(null, request));
        }
    }

    /// <summary>Attaches a session to the server where its client has shown the password.</summary>
    public void Attach(ServerId origin, long connection, long sessionId)
    {
        _revalidations += origin == _peer.Self ? 0 : 1;
        _sessions.HastenRevoked(sessionId, _proposals.Now.Monotonic);
        var timeout = 0;
        if (!ProgramTransactions.MayBeRolledBack(_state, sessionId)
            && _sessions.TryAttach(sessionId, origin, _proposals.Now.Monotonic, out timeout)
            && _state.Sessions.TryGetTimeout(sessionId, out var committed))
        {
            _expiry.OnAttached(_proposals.Now.Monotonic);

            // Report the committed timeout, because the tracker may have a newer timeout that will never be committed.
            timeout = committed;
        }

        ForwardedRequests.SendAttached(origin, connection, sessionId, timeout);
    }

    /// <summary>Records that a session's client is active.</summary>
    public void Touch(long sessionId) => _sessions.Touch(sessionId, _proposals.Now.Monotonic);

    /// <summary>Asks a quorum to confirm that this server still leads, for the linearizable reads of a server's clients. Nothing is logged for them.</summary>
    public void Confirm(ServerId origin, long ticket) => _confirmations.Add(origin, ticket);

    /// <summary>A transaction is applied.</summary>
    public void Applied(Zxid zxid, long closedSession)
    {
        _changes.Applied(zxid);
        _proposals.Applied(zxid);
        if (zxid == _retryAfter)
        {
            _waiters.RetryAll();
        }

        TransactionLogWriter.Applied(zxid);
        if (closedSession != 0)
        {
            _sessions.Remove(closedSession);
        }
    }

    /// <summary>Holds back all proposals except those of <see cref="Propose"/>, or ends the hold.</summary>
    public void Hold(bool isHeld) => _proposals.IsHeld = isHeld;

    /// <summary>
    /// Proposes a transaction that no client has requested and that changes no node. The proposal is sent without waiting for a larger batch.
    /// </summary>
    public void Propose(ReadOnlyMemory<byte> payload) => ((ITxnProposer)_proposals).Propose(payload);

    /// <summary>Writes the server list of the configuration files to the tree, if the tree has a different list.</summary>
    public void PublishMembership()
    {
        if (_membership.FindListToPublish() is { } list)
        {
            Submit(new WriteRequest(0, 0, OpCode.Reconfig, Credentials.Server, list));
        }
    }

    /// <summary>Proposes waiting requests as far as possible: records of atomic commit first, then requests that waited for locks, then the others.</summary>
    public void ProposeWaiting()
    {
        TransactionLogWriter.ProposeWaiting();
        if (_serverChanges.TakeEnded(_proposals.Now.Monotonic) | _votes.TakeRetry(_proposals.Now.Monotonic))
        {
            _waiters.RetryAll();
        }

        if (_proposals.Pause.IsOn)
        {
            return;
        }

        RetryWaiters();
        while (_queue.Count > 0 && _proposals.CanPrepare)
        {
            Process(_queue.Take());
        }
    }

    /// <summary>Ends a step: sends the outcomes, which must precede the proposals.</summary>
    /// <returns>Whether a round begins: then the caller flushes the proposals.</returns>
    public bool Flush(List<Effect> effects)
    {
        if (!_proposals.IsHeld)
        {
            // Confirm reads before the round begins: after a read is answered, its client's waiting frames may continue with writes, which then belong to the round.
            // While proposals are held, no read is confirmed, because after a switch to the standby ensemble, that ensemble may have newer data.
            _confirmations.Flush(effects);
        }

        var beginsRound = _proposals.TryBeginRound(_queue.Count);
        ForwardedRequests.Flush(effects, withOutcomes: !_proposals.IsGathering);
        TransactionLogWriter.Flush(effects);
        return beginsRound;
    }

    private void EndPause()
    {
        _proposals.Pause.End();
        _waiters.RetryAll();
        _resourceManager.Resume();
    }

    private void RetryWaiters()
    {
        if (_logSpace.TakeEnded())
        {
            _waiters.RetryAll();
        }

        if (!_resourceManager.TakeLocksReleased() && !(_waiters.MustRetry && _proposals.CanPrepare))
        {
            return;
        }

        _waiters.BeginRetry();
        while (_waiters.TryResume(_proposals.CanPrepare, out var held))
        {
            Process(held);
        }
    }

    private void Process(QueuedRequest held)
    {
        if (_waiters.IsBehind(held))
        {
            _waiters.Enqueue(_guard.ValidateEarly(held), isEnding: false);
            return;
        }

        var request = held.Request;
        if (held.Origin is { } server && request.BeginsSession)
        {
            if (held.Refusal != ErrorCode.Ok)
            {
                // The queue was full, and has discarded the body.
                Refuse(held);
                return;
            }

            if (TryCreateSessionKey())
            {
                _waiters.Postpone(held);
                return;
            }

            var reader = new JuteReader(request.Body.Span);
            var keepsResults = request.Body.Length > sizeof(int);
            _sessions.Track(request.SessionId, reader.ReadInt(), server, _proposals.Now.Monotonic, keepsResults ? 0 : null);
            held = held with { Request = request with { CachesReply = keepsResults } };
        }
        else if (held.Origin is { } asking && !held.IsEnding && _guard.Validate(ref held, asking, _proposals.Now.Monotonic) is { } answer)
        {
            ForwardedRequests.SendOutcome(held, RequestOutcome.After(_proposals.LastProposed, answer));
            return;
        }

        if (held.Refusal != ErrorCode.Ok)
        {
            Refuse(held);
            return;
        }

        switch (request.Type)
        {
            case OpCode.Sync:
                ForwardedRequests.SendOutcome(held, RequestOutcome.After(_proposals.LastProposed, ErrorCode.Ok));
                return;
            case OpCode.CreateSession when !request.BeginsSession:
                _sessions.Renew(request.SessionId, new JuteReader(request.Body.Span).ReadInt(), _proposals.Now.Monotonic);
                break;
            case OpCode.CloseSession:
                _sessions.SetClosing(request.SessionId);
                break;
        }

        if (MustWait(held))
        {
            return;
        }

        if (request.Type == OpCode.Reconfig && held.Origin is not null
            && _membership.MustWait(_proposals.Now.Monotonic) && !_waiters.IsOutOfTime(held))
        {
            _waiters.Postpone(held);
            return;
        }

        var (work, proposed) = (_changes.Work, _proposals.LastProposed);
        var mustWait = request.Type == OpCode.CloseSession
            ? TryTrimSession(request.SessionId)
            : held.Origin is not null && _logSpace.MustWait(request, _waiters.IsOutOfTime(held));
        if (mustWait)
        {
            _waiters.Postpone(held);
        }
        else
        {
            Prepare(held);
        }

        // Only an applied proposal releases work. Without one, it would add up until no write could be prepared.
        if (_proposals.LastProposed != proposed)
        {
            _proposals.AddWork(_changes.Work - work);
        }
    }

    /// <summary>
    /// Proposes the <see cref="SessionKey"/> before a new session, once all servers can use it. A tree without sessions
    /// needs none, and so stays without transactions.
    /// </summary>
    private bool TryCreateSessionKey()
    {
        // In a new tree, a server that has never run must not delay the key.
        var peers = _host.Peers;
        if (_newSessionKey.IsEmpty || peers.Lacking(PeerFeature.SessionKeys).Any(s => !_hasFounded || peers.IsKnown(s)))
        {
            return false;
        }

        // If the servers are too full for the node, the next leader tries again.
        var key = _newSessionKey.Span;
        _newSessionKey = default;
        if (_changes.TryGet(SystemPaths.SessionKey, out _))
        {
            return false;
        }

        Prepare(new QueuedRequest(null, SessionKey.Create(key, _sessions.Ids)));
        _retryAfter = _proposals.LastProposed;
        return true;
    }

    /// <summary>Whether a request needs a locked path. If so, the request is queued, or refused if it has waited for too long.</summary>
    private bool MustWait(in QueuedRequest held)
    {
        if (!_waiters.MustWait(held, out var refused))
        {
            return false;
        }

        if (refused is { } part)
        {
            _proposals.Propose(_preparer.Reject(held.Request, ErrorCode.OperationTimeout, part, _proposals.Now.Wall));
            SendProposedOutcome(held);
        }

        return true;
    }

    /// <summary>
    /// Proposes a step towards the end of a session with too many nodes for one transaction: first the mark that the
    /// session is ending, then deletions. The next step follows when this one is applied, so other requests continue.
    /// </summary>
    /// <returns>False when a closeSession transaction can delete the remaining nodes.</returns>
    private bool TryTrimSession(long session)
    {
        var isMarked = _state.Sessions.IsEnding(session);
        if (!_preparer.TryTrimSession(session, isMarked, _peer.NextZxid, _proposals.Now.Wall, out var payload))
        {
            return false;
        }

        _proposals.Propose(payload);
        _retryAfter = _proposals.LastProposed;
        return true;
    }

    private void Prepare(in QueuedRequest held)
    {
        var request = held.Request;
        if (!_preparer.TryPrepare(request, _peer.NextZxid, _proposals.Now.Wall, out var payload))
        {
            return;
        }

        if (_preparer.TryKeepPlaceholder(_peer.NextZxid, _proposals.Now.Wall, out var keeping))
        {
            // The refusal has changed nothing. The request is prepared again after this transaction.
            _proposals.Propose(keeping);
            _retryAfter = _proposals.LastProposed;
            _waiters.Postpone(held);
            return;
        }

        // Other failures become transactions, so that the audit log has them.
        if (request.IsConditional && _preparer.Result is ErrorCode.NotEmpty or ErrorCode.NoNode or ErrorCode.NodeExists)
        {
            Refuse(held with { Refusal = _preparer.Result });
            return;
        }

        if (request.Type == OpCode.Reconfig && _votes.TakeWaiting() && !_waiters.IsOutOfTime(held))
        {
            // The refusal has changed nothing, so it can be dropped.
            _waiters.Postpone(held);
            return;
        }

        if (_preparer.Reconfigured is { } next)
        {
            _proposals.Propose(TxnKind.Reconfiguration, Membership.Compose(next, payload.Span));
        }
        else
        {
            _proposals.Propose(payload);
        }

        _collector.DeleteSoon(_preparer.ReleasedInReserve.Span, _proposals.Now.Monotonic);
        if (_preparer.LockStep is { } step)
        {
            _proposals.AddLockStep(step);
        }

        if (request.Type == OpCode.Reconfig && (_preparer.Reconfigured is not null || request.SessionId == 0))
        {
            _membership.ListChanged(_proposals.LastProposed);
        }

        SendProposedOutcome(held);
    }

    /// <summary>Refuses a request. If the client may resend the write, the refusal becomes a transaction. Otherwise the resent write could succeed after later writes.</summary>
    private void Refuse(in QueuedRequest held)
    {
        if (held.Request.CachesReply)
        {
            _proposals.Propose(_preparer.RejectUnparsed(held.Request, held.Refusal, _proposals.Now.Wall));
            SendProposedOutcome(held);
        }
        else
        {
            ForwardedRequests.SendOutcome(held, RequestOutcome.After(_proposals.LastProposed, held.Refusal));
        }
    }

    /// <summary>Reports that the request became the last proposed transaction.</summary>
    private void SendProposedOutcome(in QueuedRequest held)
    {
        if (held.Request is { CachesReply: true, Type: not OpCode.CreateSession })
        {
            _sessions.NoteWrite(held.Request.SessionId, held.Request.Cxid);
        }

        ForwardedRequests.SendOutcome(held, RequestOutcome.Of(_proposals.LastProposed));
    }
}
