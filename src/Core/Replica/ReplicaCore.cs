using System.Net;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.Events;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica;

/// <summary>
/// One server's replica of one tree: serves clients, and keeps the tree in agreement with the other servers' replicas. It is a deterministic state machine without clock, thread or I/O.
/// </summary>
/// <remarks>
/// <para>Its host calls <see cref="Step"/> with one input after another and carries out the effects in their order. It is not thread-safe. A step has these phases:</para>
/// <list type="number">
/// <item>The input goes to the part that it concerns: client frames to <see cref="ClientRequestProcessor"/>, peer messages and confirmations of disk writes to <see cref="ZabPeer"/>.</item>
/// <item>ZAB delivers the transactions that the input commits. The replica applies each one to <see cref="ReplicaState"/>, sends the watch events, and then answers the client that requested it.</item>
/// <item>On the leader, <see cref="LeaderRequestProcessor"/> prepares new requests, and sends learners the outcome of each (a zxid or an error). Then ZAB proposes the transactions.
/// On a learner, <see cref="LeaderLink"/> sends the clients' requests to the leader.</item>
/// <item>All frames for one client become one effect.</item>
/// </list>
/// <para>
/// On a follower, a write spans several calls of <see cref="Step"/>. The first call sends the request to the leader. Later calls receive the outcome,
/// log the proposal, and apply the transaction when it is committed.
/// </para>
/// <para>
/// On the leader, forwarded requests arrive while <see cref="ZabPeer"/> handles an input (item 1), and wait in a queue until item 3.
/// </para>
/// <para>
/// ZAB determines the role. Clients are served in <see cref="ZabPhase.Broadcast"/>. <see cref="LeaderLink"/> and, on the leader, <see cref="LeaderRequestProcessor"/> are created when the replica begins to serve, and discarded
/// when it stops serving. When ZAB asks for a restart, this core ends, and the host builds another one from the disk.
/// </para>
/// </remarks>
internal sealed class ReplicaCore : IZabApplication
{
    // Session ids must not repeat after a restart. The first id is firstChannel * 8, and the host sets firstChannel to 8,192 * the start time
    // in milliseconds. So each start has 65,536 ids for every millisecond until the next start.
    private const int SessionBits = 3;

    private readonly ServerId _self;
    private readonly ReplicaOptions _options;
    private readonly ReplicaState _state;
    private readonly ZabPeer _peer;
    private readonly ConnectedClients _connections;
    private readonly ClientRequestProcessor _clients;
    private readonly AppliedChangeHandler _changes;
    private readonly ClickHouseFeatures _features;
    private readonly SnapshotScheduler _snapshots;
    private readonly SoftQuotaMonitor _quotas;
    private readonly AuditTrail? _audit;
    private readonly AccessPolicy _access;
    private readonly ReplicaReportBuilder _reports;
    private readonly TreeLineage _lineage;
    private readonly EpochAlignment _alignment = new();
    private readonly StandbyCoordinator _standby;
    private readonly ServerChangeGuard _serverChanges;
    private readonly ReplicaHostInfo _host = new();
    private readonly CommitPrefetcher _prefetcher;
    private readonly bool _listsTrees;
    private readonly int _touchInterval;
    private readonly int _servers;
    private readonly ulong _hashSeed;
    private LeaderRequestProcessor? _leader;
    private bool _isServing;
    private bool _hostsTransactions;
    private bool _mustPublishMembership;
    private Epoch _ledEpoch;
    private long? _stoppedAt;
    private long? _leaderClockOffset;
    private bool _treesChanged;
    private int _restoresSeen;
    private (IPAddress Address, Credentials Who) _lastClient = (IPAddress.None, Credentials.OfAddress(IPAddress.None));
    private Zxid _reportedConfiguration;
    private Now _now;
    private long? _dueAt;
    private bool _isStarted;
    private bool _isEnded;
    private bool _isShuttingDown;
    private bool _followsZooKeeper;

    /// <summary>Creates a replica that looks for a leader.</summary>
    /// <param name="self">This server.</param>
    /// <param name="configuration">The newest configuration that the host knows to be committed. If <paramref name="state"/> contains a newer committed configuration, the replica uses that instead.</param>
    /// <param name="options">Limits and switches.</param>
    /// <param name="history">What is on this server's disk.</param>
    /// <param name="state">The state with all of that history applied. The replica owns it from now on.</param>
    /// <param name="firstChannel">The first number for ZAB's channels. It must far exceed the numbers that earlier starts have used, because session ids are derived from it.</param>
    /// <param name="seed">Seeds hash tables and the jitter of automatic snapshots.</param>
    /// <exception cref="ArgumentException">An option is out of range. The message names it, its range and the remedy.</exception>
    public ReplicaCore(
        ServerId self,
        QuorumConfiguration configuration,
        ReplicaOptions options,
        RecoveredHistory history,
        ReplicaState state,
        long firstChannel,
        int seed)
    {
        ReplicaOptionsValidator.Check(options);
        var random = new Random(seed);
        _hashSeed = (ulong)random.NextInt64();
        _self = self;
        _options = options;
        _state = state;
        _listsTrees = options.Tree == SystemPaths.RootTree;
        _touchInterval = Math.Clamp(Math.Min(options.TickTime / 2, (options.MinSessionTimeout ?? options.TickTime * 2) / 4), 1, 1_000);
        _servers = configuration.Members.Count;
        _restoresSeen = state.Restores;
        _reportedConfiguration = configuration.Version;

        // ZabPeer receives this object before it is fully constructed. That is safe, because ZabPeer's constructor only reads properties that depend on _state.
        var committed = state.CommittedMembership?.Quorum is { } known && known.Version > configuration.Version ? known : configuration;
        var zab = options.Zab with { AdoptsConfigurations = !_listsTrees };
        _peer = new ZabPeer(self, committed, zab, history, this, firstChannel)
        {
            IsCopy = () => !_listsTrees && _standby!.Pair.Role == PairRole.Standby,
        };
        _lineage = new TreeLineage(state, _peer, _listsTrees, () => _standby!.Epochs, ProposeOwn);
        _standby = new StandbyCoordinator(
            options, state, _peer, _lineage, _host, ProposeOwn, firstChannel << SessionBits);
        _serverChanges = new ServerChangeGuard(state, _peer, _standby.ServerLists, firstChannel);
        _prefetcher = new CommitPrefetcher(state, _peer.History);
        _connections = new ConnectedClients(options);
        _snapshots = new SnapshotScheduler(state, options.SnapshotEvery, options.SnapshotSliceBytes, random);
        _quotas = new SoftQuotaMonitor(state);
        _audit = options.Audit ? new AuditTrail(options, state, _peer.History.RecentLog) : null;
        _access = new AccessPolicy(options);
        _changes = new AppliedChangeHandler(
            _connections.Watches, _connections.FirstContender, _listsTrees, _quotas, _audit);
        _features = new ClickHouseFeatures(state, options.TtlNodes);
        _clients = new ClientRequestProcessor(self, options, state, _peer.History.RecentLog, _connections, _features, _audit, firstChannel << SessionBits);
        _reports = new ReplicaReportBuilder(options.Tree, state, _connections, options.SkipAcl);
        Queries = new ReplicaQueries(state, _connections, _lineage, options.SkipAcl);
        _followsZooKeeper = options.FollowsZooKeeper;
        _clients.FindRefusal = () => _standby.ClientRefusal;
        _clients.Service = Service;
        if (_followsZooKeeper)
        {
            state.Tree.BeginHashing();
        }
    }

    /// <summary>Queries for administrators. Use them only between calls of <see cref="Step"/>.</summary>
    public ReplicaQueries Queries { get; }

    /// <summary>The monotonic time in ms at which a <see cref="ReplicaInput.Tick"/> is due, or null.</summary>
    public long? NextDeadline => _isEnded ? null : HasBackgroundWork ? _now.Monotonic : Earliest(
        Earliest(_peer.NextDeadline, _leader?.NextDeadline ?? _clients.Leader?.NextDeadline),
        Earliest(Earliest(_connections.NextDeadline, _clients.Hold.NextDeadline), _standby.NextDeadline));

    /// <summary>The present status of the replica.</summary>
    public ReplicaStatus Status => new(
        _options.Tree,
        _self,
        _peer.Role,
        _peer.Phase,
        _peer.Leader,
        _peer.AcceptedEpoch,
        _peer.CurrentEpoch,
        _peer.LastLogged,
        _peer.LastCommitted,
        _state.LastApplied,
        _state.Tree.Count,
        _state.Tree.EphemeralCount,
        _state.Tree.DataBytes,
        _connections.Watches.Count,
        _state.Sessions.Count,
        _connections.Count,
        _connections.Waiting,
        _peer.OutstandingCount,
        _isServing && !_followsZooKeeper,
        _peer.IsHistoryLost)
    {
        LeaderlessSince = _isServing ? null : _stoppedAt,
        PausedConnections = _connections.PausedCount,
        KeeperFeaturesObstacle = _features.Obstacle,
        LeadershipObstacle = _peer.LeadershipObstacle ?? _peer.Survey.FindLackOfCopies(),
        CommonEpoch = _isServing ? _lineage.CommonEpoch : default,
        IsRestoring = _lineage.IsRestoring,
        ClientRefusal = _standby.ClientRefusal,
        StateDifference = _peer.StateDifference,
        Rollback = _clients.Evidence.Alarm,
        Standby = _standby.Member?.Describe(),
    };

    /// <inheritdoc cref="ZabPeer.Summary"/>
    public ReplicaSummary Summary => _lineage.Summary with
    {
        EpochEnds = [.. _state.EpochEnds.Where(end => end.Next <= _peer.LastCommitted.Epoch)],
        IsFuzzy = _state.IsFuzzyAt(_peer.LastLogged),
        IsPaired = _standby.Pair.IsPaired,
        IsStandby = _standby.Pair.Role is PairRole.Standby or PairRole.Detached,
    };

    /// <summary>Where epochs of this history have ended, as far as its servers know. Between steps only.</summary>
    public IReadOnlyList<EpochEnd> EpochEnds =>
    [
        .. _peer.Survey.Connected.Append(Summary)
            .Where(s => s.Serves && s.History == _peer.HistoryId).SelectMany(s => s.EpochEnds).Distinct(),
    ];

    /// <inheritdoc cref="ZabPeer.NeedsSurvey"/>
    public bool NeedsSurvey(ServerId peer) => _peer.NeedsSurvey(peer);

    private bool HasBackgroundWork =>
        _state.Tree.HasBackgroundWork || _connections.Watches.HasRemoved || _clients.IsSorting;

    /// <summary>The size of the pending requests of this server's clients, in bytes. Between steps only.</summary>
    public long WaitingBytes => _connections.WaitingBytes;

    /// <summary>Whether a client of this server waits for a reply. Between steps only.</summary>
    public bool HasPendingRequests => _connections.HasPendingRequests;

    /// <summary>A copy of the atomic commit records in the applied state. Between steps only.</summary>
    public TransactionRecordTable StoredTransactionRecords => _state.TransactionRecordTable.Copy();

    /// <summary>The size of these records.</summary>
    public RecordTableSize TransactionRecordSize => _state.TransactionRecordTable.Size;

    /// <summary>
    /// The number of unfinished atomic commit roles (coordinators and participants) in the applied state. A role is unfinished if it may have voted Yes and does not know the decision, or if it must still send its
    /// decision to others. Between steps only.
    /// </summary>
    public int UnfinishedTransactionCount => _state.TransactionRecordTable.UnfinishedCount;

    /// <summary>Whether atomic commit still needs this tree's records. True while a transaction is unfinished, or while a grain or database may not have applied a committed one. Between steps only.</summary>
    public bool IsNeededByTransactions => _state.TransactionRecordTable is { UnfinishedCount: > 0 } or { UnappliedCount: > 0 };

    /// <summary>The remaining capacity for data. This server enforces it while it leads: see <see cref="ReplicaInput.DataCapacityChanged"/>.</summary>
    public AvailableCapacity DataCapacity => _host.DataCapacity.Available;

    /// <summary>See <see cref="ReplicaInput.ReplyMemoryChanged"/>.</summary>
    public long ReplyMemory => _connections.ReplyLimit.Memory;

    /// <summary>The approximate memory of the tree, in bytes.</summary>
    public long TreeBytes => _state.Tree.DataBytes + ((long)_state.Tree.Count * DataTree.BytesOfNode);

    Zxid IZabApplication.LastApplied => _state.LastApplied;

    ulong? IZabApplication.StateHash => _state.Tree.Digest?.Value;

    QuorumConfiguration? IZabApplication.Configuration => _state.LatestMembership?.Quorum;

    QuorumConfiguration? IZabApplication.CommittedConfiguration => _state.CommittedMembership?.Quorum;

    /// <inheritdoc/>
    public bool IsStateReleased => _state.IsReleased;

    private ServiceState Service => IsStateReleased ? ServiceState.Copying : ServiceState.Of(
        _followsZooKeeper ? PairRole.Migrating : _standby.Pair.Role,
        _isServing,
        _options.Zab.IsWitness,
        _isShuttingDown,
        _peer.IsExcluded);

    /// <summary>The replica's part in ZAB. Only tests that simulate a faulty server change it.</summary>
    internal ZabPeer Peer => _peer;

    /// <summary>
    /// Whether this tree has the atomic commit record that <paramref name="dependency"/> requires. A dependency on a role's decision to commit or abort
    /// is also met if that role has no records, because they are deleted when the transaction has finished. A standby ensemble waits for this
    /// condition before it copies the dependent log entry of another tree. Between steps only.
    /// </summary>
    public bool Has(TransactionDependency dependency) => _peer.Phase == ZabPhase.Broadcast && TransactionDependencies.IsMet(dependency, _state.TransactionRecordTable);

    /// <summary>The last zxid that is known to be committed. Between steps only.</summary>
    public Zxid LastCommitted => _peer.LastCommitted;

    /// <summary>The zxids that promotions, detachments and restores have lost. Between steps only.</summary>
    public IReadOnlyList<HistoryGap> Gaps => [.. LineageNode.ReadGaps(_state.Tree), .. _state.Standby?.Gaps ?? []];

    /// <summary>Whether clients have created nodes. Between steps only.</summary>
    public bool HasNodes => _state.HasNodes;

    /// <summary>Whether a leader has synchronized this core with a tree that had no transaction yet.</summary>
    public bool SawEmptyHistory { get; private set; }

    /// <summary>The id of the planned switch between ensembles, if that switch blocks writes to this tree; otherwise null. Between steps only.</summary>
    public long? ClosedForSwitch => _standby.Pair.ClosedForSwitch;

    /// <summary>Begins a fuzzy copy of the state, as for a snapshot. The copy is read between steps only.</summary>
    public IStateReader OpenState() => _state.OpenState();

    IStateReader IZabApplication.OpenWitnessState() => _state.OpenWitnessState();

    IStateWriter IZabApplication.BeginRestore()
    {
        ((IZabApplication)this).PrepareRestore();
        return _state.BeginRestore();
    }

    void IZabApplication.PrepareRestore()
    {
        // A snapshot skips transactions. A held client would miss their events, and repeat its own writes.
        _clients.Hold.CloseAll("this server receives another copy of the tree");
        if (TreeBytes > _options.MaxBytesBesideCopy && _peer.OutstandingCount == 0)
        {
            _state.Release();
        }
    }

    Epoch IZabApplication.ChooseEpoch(Epoch next)
    {
        _standby.Member?.Promotion.OnElected();
        return _lineage.Choose(next);
    }

    Epoch? IZabApplication.FindEpochAfterLoss(bool isStated) => _lineage.FindEpochAfterLoss(isStated, _now.Wall);

    bool IZabApplication.HasRecordedLoss(Epoch epoch) => _lineage.HasRecordedLoss(epoch);

    bool IZabApplication.WasQuorum(IReadOnlyCollection<ServerId> servers) =>
        !_options.Membership.IsEmpty && PublishedList.IsQuorum(_state, _peer.History.Origin.Id, _self, servers);

    OriginEvidence IZabApplication.FindEvidence() => _lineage.Evidence;

    bool IZabApplication.MayPromise(Epoch epoch) => _standby.Member?.Promotion.MayPromise(epoch) != false;

    /// <summary>Builds the requested lists for administrators. Between steps only.</summary>
    /// <param name="parts">The lists.</param>
    /// <param name="limit">The maximum number of entries in all lists together. Clients wait while this method builds the lists.</param>
    public ReplicaReport Report(ReplicaReportParts parts, int limit) =>
        _reports.Build(parts, limit, _leader?.Report(), _isServing ? [] : _peer.GetUnappliedTransactions());

    /// <summary>
    /// Returns the tree's state while this leader pauses writes (<see cref="ReplicaInput.PauseWrites"/>), and otherwise null. The state consists of
    /// the epoch, the zxid of the last change, and the unfinished atomic commit transactions that the tree has voted for. Between steps only.
    /// </summary>
    /// <param name="pause">The number of the pause.</param>
    /// <param name="asked">Further atomic commit transactions to include, if the tree knows them.</param>
    public PausedTree? GetPausedTree(long pause, IReadOnlyCollection<TransactionId> asked) => _leader?.GetPausedTree(pause, asked);

    /// <summary>Describes this tree for a change of servers; null unless it leads. Between steps only.</summary>
    /// <param name="created">The zxid of this tree's creation.</param>
    public LedTree? DescribeLeadership(Zxid created) => LedTree.Of(created, _peer, _state, _leader);

    /// <summary>Handles one input and appends the effects, in the order in which the host must carry them out.</summary>
    /// <param name="input">The input.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    /// <param name="moreFollows">
    /// Whether the host already has further inputs. A leader then delays its proposals, and proposes the requests of all inputs together. The host must call <see cref="Step"/> with the next input before it does anything else,
    /// and must pass false with the last input. This holds even if <see cref="NextDeadline"/> is already due, which it may be until that last call.
    /// </param>
    /// <exception cref="InvariantViolationException">This server's state can no longer be trusted: the host must end the process.</exception>
    public void Step(ReplicaInput input, Now now, List<Effect> effects, bool moreFollows = false)
    {
        if (_isEnded)
        {
            EndedReplica.Refuse(input, effects);
            return;
        }

        var first = effects.Count;
        Begin(now, moreFollows, effects);
        if (_standby.Pair.IsPaired)
        {
            // This ensemble's lease from its standby ensemble may have expired. If so, stop serving before this input is handled.
            UpdateService(effects);
        }

        Handle(input, effects);
        UpdateService(effects);
        _clients.ResumeWaitingClients(now);
        _clients.ContinueSorting();
        _standby.DeletedTrees.Continue(_listsTrees && _treesChanged, _leader, now.Monotonic);
        _clients.Reports.Flush(_peer, _leader, effects);
        SendRequestsAndProposals(effects);
        _serverChanges.Flush(effects);
        ContinueStandby(effects);
        ReportConfiguration(effects);
        if (_treesChanged || _restoresSeen != _state.Restores)
        {
            if (_clients.Service.Mode == ServiceMode.ReadOnlyCopy && _restoresSeen != _state.Restores)
            {
                _clients.Stop("this server has received another copy of the tree", now);
            }

            ListTrees(effects);
        }

        _clients.Flush(effects);
        _audit?.Flush(effects);
        _quotas.Flush(effects);
        _connections.ResumeIfPossible();
        if (_snapshots.IsDue(now.Monotonic) && _peer.Phase == ZabPhase.Broadcast)
        {
            _snapshots.Begin(_now.Monotonic, effects);
        }

        _state.Tree.FreeDeleted();
        _connections.Watches.FreeRemoved();
        if (_state.Tree.Digest is not null
            || (_options.Zab.Digest && !_state.IsWitness && _peer.Phase == ZabPhase.Broadcast))
        {
            _state.Tree.ContinueDigest();
        }

        FinishIfRestarting(first, effects);
        _dueAt = NextDeadline;
    }

    void IZabApplication.Deliver(Txn txn, Now now, List<Effect> effects)
    {
        _prefetcher.BeforeApply(txn.Zxid);
        var header = new TxnReader(Membership.ChangeOf(txn)).Header;
        var waiting = _clients.FindWaitingClient(txn.Zxid, header);
        var request = header.CachesReply && !_state.IsWitness ? header.Type
            : waiting is { Pipeline.Count: > 0, Phase: not ClientPhase.Establishing } ? (waiting.Pipeline[0].HasKeeperWrites ? OpCode.Multi : waiting.Pipeline[0].Type)
            : OpCode.Notification;
        var closedSession = header.Type == OpCode.CloseSession ? header.SessionId : 0;
        var issuedPairPasswords = _state.IssuesPairPasswords;
        var sessionsFrom = _lineage.SessionsFrom;
        var isOwn = _audit is not null && (waiting is not null || _clients.Leader?.HasRequested(txn.Zxid) == true);
        _audit?.Begin(txn, header);
        var isTrim = _leader is not null && header.Type == OpCode.Multi && _state.Sessions.IsEnding(header.SessionId);
        var endingSession = isTrim ? header.SessionId : _leader is null ? 0 : closedSession;
        _changes.Begin(request, header.Type, endingSession, _leader is null ? null : now.Monotonic);
        _state.Apply(txn, _changes, _changes.Reply);
        _changes.End();
        _clients.CloseFlooded(waiting, _changes);
        _standby.OnApplied(header.Type);
        _lineage.OnApplied();
        _treesChanged |= _changes.TreesChanged;
        if (_peer.Phase == ZabPhase.Broadcast)
        {
            _leaderClockOffset = header.Time - now.Monotonic;
        }

        if (_followsZooKeeper && _state.Tree is { IsExact: true, Hash: { } hash })
        {
            effects.Add(new ReplicaEffect.TreeHashed(txn.Zxid, hash));
        }

        _leader?.Applied(txn.Zxid, closedSession);
        if (_leader is not null && _lineage.FindStepDownReason() is { } unmet)
        {
            // Requests that wait must not get zxids of this epoch.
            _peer.Leave(unmet);
        }

        _clients.OnApplied(txn.Zxid, waiting is { Phase: ClientPhase.Closed } ? null : waiting, header, _changes);
        _audit?.End(txn, header, _peer.Role == ReplicaRole.Leading, isOwn);
        if (_changes.ReplacesPasswords || (_state.IssuesPairPasswords && !issuedPairPasswords))
        {
            _connections.CloseOpen("its session gets a new password");
        }

        if (_lineage.SessionsFrom != sessionsFrom)
        {
            _connections.CloseAll("the servers' data was rolled back, which ends all sessions");
        }

        _snapshots.CountApplied();
    }

    void IZabApplication.RoleChanged(ReplicaRole role, ZabPhase phase, ServerId? leader, Now now, List<Effect> effects)
    {
        if (_followsZooKeeper)
        {
            // During a migration from ZooKeeper, this server has only read-only sessions, so a change of role does not disconnect them.
            _isServing = phase == ZabPhase.Broadcast;
            return;
        }

        SawEmptyHistory |= phase == ZabPhase.Broadcast && _peer.LastLogged == Zxid.Zero;
        if (_isServing && phase == ZabPhase.Broadcast && role != ReplicaRole.Leading && _clients.Leader?.Leader == leader)
        {
            // A follower became an observer, or the reverse: the channel to the leader is the same.
            return;
        }

        if (_isServing)
        {
            // The only listed server logs no attaches, so an unlisted one would not learn that a session has moved.
            StopServing("this server has lost its leader", mayHold: _peer.Configuration.Contains(_self), now, effects);
        }

        _lineage.EndLeadership();
        _standby.OnRoleChanged(phase);
        if (phase == ZabPhase.Broadcast && MayServe(isServing: false))
        {
            StartServing(role, leader, now, effects);
        }
    }

    void IZabApplication.MessageReceived(ServerId from, ReadOnlyMemory<byte> payload, Now now, List<Effect> effects)
    {
        if (_leader is not null && _standby.Pair.IsPaired && payload.Span is [(byte)ForwardingMessageKind.Permitted])
        {
            // A learner has offered its permission, which this leader no longer needs.
        }
        else if (_clients.Reports.TryReceive(payload.Span, leads: _leader is not null)
            || (_listsTrees && _serverChanges.Survey.TryReceive(from, payload.Span, effects)))
        {
            // The reports or the survey have handled the message, whether or not this replica serves clients.
        }
        else if (_leader is not null)
        {
            _leader.ForwardedRequests.Receive(from, payload);
        }
        else if (_standby.TryReceive(payload))
        {
            // StandbyCoordinator has handled the message. If the message permits this server to serve clients, UpdateService starts the service after this input.
        }
        else if (_peer.Role == ReplicaRole.Leading)
        {
            _standby.OnRequestMissed();
        }
        else if (_clients.Leader is not null)
        {
            LeaderLink.Receive(payload, _clients);
        }
    }

    void IZabApplication.LearnerJoined(ServerId learner, Now now, List<Effect> effects)
    {
        _leader?.LearnerJoined(learner);
        _standby.Leadership?.OnLearnerJoined();
    }

    void IZabApplication.LearnerLost(ServerId learner, Now now, List<Effect> effects)
    {
        if (_leader is not null)
        {
            _leader.LearnerLost(learner);
            _audit?.Repeat(_leader.LastProposed);
        }
    }

    bool IZabApplication.HasClientsAt(ServerId learner) => _leader?.HasClientsAt(learner) != false;

    private void Begin(Now now, bool moreFollows, List<Effect> effects)
    {
        if (_peer.Phase == ZabPhase.Broadcast)
        {
            // Time without a leader does not count, so that callers still learn their outcomes after an outage.
            _state.TransactionRecordTable.Age(now.Monotonic - _now.Monotonic);
        }

        _now = now;
        _stoppedAt ??= now.Monotonic;
        _connections.Begin();
        _connections.Traffic.Advance(now.Monotonic);
        _standby.Begin(now, effects);
        _leader?.Begin(now, moreFollows);
        if (_dueAt is { } due && now.Monotonic - due > _options.TickTime / 2)
        {
            // The host calls this step late, so its queue may still hold requests of active clients. Their sessions must not expire because of that delay.
            _leader?.PostponeSessionExpiry();
        }

        if (!_isStarted)
        {
            _isStarted = true;
            ReportConfiguration(effects);
            ListTrees(effects);
        }
    }

    private void Handle(ReplicaInput input, List<Effect> effects)
    {
        switch (input)
        {
            case ReplicaInput.Zab { Input: ZabInput.LogRead read } when StandbySource.IsOwnRead(read):
                _standby.Leadership?.OnLogRead(read);
                break;
            case ReplicaInput.Zab { Input: ZabInput.LogRead read } when WatchResumption.IsOwnRead(read):
                _clients.OnLogRead(read);
                break;
            case ReplicaInput.Zab zab:
                _peer.Step(zab.Input, _now, effects);
                break;
            case ReplicaInput.StandbyEnded:
                _followsZooKeeper = false;
                _state.Tree.EndHashing();
                break;
            case ReplicaInput.ConnectionOpened opened:
                var isNative = opened.Address.Equals(IPAddress.None);
                _connections.Open(opened.Connection, CredentialsOf(opened), _now.Monotonic, Math.Clamp(opened.ReplyCacheSize, 0, CachedReplies.MaxCount), isNative);
                _connections.Find(opened.Connection)!.Name = opened.Name;
                break;
            case ReplicaInput.ClientFrames frames:
                _clients.ProcessFrames(frames.Connection, frames.Frames, _now);
                break;
            case ReplicaInput.HistoryRead read:
                _clients.OnHistoryRead(read.Page);
                break;
            case ReplicaInput.OutputDrained drained:
                _clients.OnOutputDrained(drained.Connection, _now);
                break;
            case ReplicaInput.Authenticated authenticated:
                _clients.OnAuthenticated(authenticated.Connection, authenticated.Answer);
                break;
            case ReplicaInput.ConnectionClosed closed:
                _clients.OnConnectionClosed(closed.Connection);
                break;
            case ReplicaInput.TransactionLogCall call:
                WriteTransactionLog(call.Request, effects);
                break;
            case ReplicaInput.AlignEpoch(var lowest):
                if (_leader is not null && !_standby.Pair.IsPaired
                    && _alignment.Continue(lowest, _ledEpoch, _state.Tree, _now.Monotonic) is { } raise)
                {
                    _leader.Submit(raise);
                }

                break;
            case ReplicaInput.RecoveryOrdered(var step, var order):
                _lineage.CarryOut(step, order, _now, effects);
                break;
            case ReplicaInput.TreesInUse trees:
                _host.InUse.Set(trees.Names, trees.CanAddTree);
                _standby.DeletedTrees.Bounds = trees.Epochs ?? _standby.DeletedTrees.Bounds;
                break;
            case ReplicaInput.ServerAddressesChanged servers:
                _host.Addresses.Set(servers.Addresses);
                break;
            case ReplicaInput.PeersChanged(var features):
                _host.Peers = _clients.Reports.Peers = features;
                break;
            case ReplicaInput.ServerListChanged(var list):
                AdoptServerList(list, effects);
                break;
            case ReplicaInput.LedTreesDescribed(var asker, var number, var led):
                _serverChanges.Survey.OnDescribed(asker, number, led, effects);
                break;
            case ReplicaInput.DataCapacityChanged changed:
                _host.DataCapacity.Set(changed.Capacity);
                break;
            case ReplicaInput.ReplyMemoryChanged changed:
                _connections.ReplyLimit.Memory = changed.Bytes;
                break;
            case ReplicaInput.PauseWrites pause:
                _leader?.Pause(pause.Pause);
                break;
            case ReplicaInput.ResumeWrites resume:
                _leader?.Resume(resume.Pause);
                break;
            case ReplicaInput.Pair pair:
                _standby.Handle(pair, _isServing);
                break;
            case ReplicaInput.ExpireSession expired:
                _leader?.ExpireSession(expired.Session);
                break;
            case ReplicaInput.RevokeSession(var session, var needsLeader):
                if (_leader is not null || !needsLeader)
                {
                    _connections.Revoke(session, _state.Sessions, _now.Monotonic);
                }

                break;
            case ReplicaInput.CollectNodes:
                _leader?.DeleteExpiredNodes();
                break;
            case ReplicaInput.BeginSnapshot:
                if (_peer.Phase == ZabPhase.Broadcast)
                {
                    _snapshots.Begin(_now.Monotonic, effects, isUrgent: true);
                }

                break;
            case ReplicaInput.ContinueSnapshot continued:
                _snapshots.Continue(effects, continued.IsAbandoned);
                break;
            case ReplicaInput.DrainClients:
                _clients.Drain();
                break;
            case ReplicaInput.ShutDown:
                ShutDown(effects);
                break;
            case ReplicaInput.Tick:
                Tick(effects);
                break;
            default:
                throw new InvariantViolationException($"unknown input {input.GetType().Name}");
        }
    }

    private void AdoptServerList(Membership list, List<Effect> effects)
    {
        Invariant.That(!_listsTrees, "the root tree takes its server list from its own log");
        if (list.Quorum.Version >= _peer.Configuration.Version)
        {
            _host.Adopt(list.Text.Span);
            _peer.Step(new ZabInput.ConfigurationAdopted(list.Quorum), _now, effects);
        }
    }

    private void Tick(List<Effect> effects)
    {
        if (_peer.NextDeadline <= _now.Monotonic)
        {
            _peer.Step(new ZabInput.Tick(), _now, effects);
        }

        _connections.CloseTimedOut(_now.Monotonic);
        if (_clients.Hold.NextDeadline <= _now.Monotonic)
        {
            var reachesQuorum = _peer.Configuration.IsQuorum([_peer.Self, .. _host.Peers.Connected]);
            _clients.Hold.Tick(_now.Monotonic, reachesQuorum || _peer.Phase != ZabPhase.Election, _clients.Leader);
        }

        _leader?.Tick();
    }

    private void ShutDown(List<Effect> effects)
    {
        if (_isShuttingDown)
        {
            return;
        }

        _isShuttingDown = true;
        _clients.Service = Service;
        _connections.CloseAll("this server is shutting down");
        if (_peer.Role != ReplicaRole.Looking)
        {
            _peer.Step(new ZabInput.StepDown("the server is shutting down") { IsFinal = true }, _now, effects);
        }
    }

    private Credentials CredentialsOf(ReplicaInput.ConnectionOpened opened)
    {
        if (opened.Credentials is { } known)
        {
            return known;
        }

        // Reuse the credentials of the previous connection if the address is the same: many connections come from the same few hosts, often one after
        // another.
        if (opened.Certificate is null && !opened.Address.Equals(_lastClient.Address))
        {
            _lastClient = (opened.Address, _access.Identify(opened.Address, certificate: null));
        }

        return opened.Certificate is null ? _lastClient.Who : _access.Identify(opened.Address, opened.Certificate);
    }

    private void WriteTransactionLog(TransactionLogRequest request, List<Effect> effects)
    {
        if (_leader is not null && request.Epoch == _ledEpoch)
        {
            _leader.TransactionLogWriter.Take(request);
        }
        else if (request.Ticket != 0)
        {
            var reason = _leader is not null ? $"the request is of epoch {request.Epoch}, this server leads in epoch {_ledEpoch}"
                : _peer.Leader is { } other && _isServing ? $"server {_self} does not lead the tree, server {other} does"
                : $"server {_self} knows no leader of the tree: try again later";
            effects.Add(new ReplicaEffect.TransactionLogNotification(new TransactionLogEvent.RequestCompleted(request.Ticket, TransactionLogResult.Refused, reason)));
        }
    }

    /// <summary>Starts or stops serving clients when this ensemble has become active or standby, or its permission to serve has changed.</summary>
    private void UpdateService(List<Effect> effects)
    {
        if (_peer.Phase == ZabPhase.Broadcast && MayServe(_isServing) != _isServing)
        {
            if (_isServing)
            {
                // Also return to the election, which closes the channels. Requests and outcomes in transit may be dropped, and learners match them
                // by order. If service later resumed on the same channels, a learner could match an outcome to the wrong request.
                StopServing("another ensemble serves clients now; connect to it", mayHold: false, _now, effects);
                _standby.StepDown.Request("another ensemble serves clients now");
            }
            else if (_standby.HasMissedRequests)
            {
                _standby.StepDown.Request(
                    "this leader ignored forwarded requests before it could serve clients, and the learners "
                    + "expect an outcome for each");
            }
            else if (_peer.OutstandingCount == 0 && !IsStateReleased)
            {
                // Start serving only when all proposals are applied, as they are at the beginning of a leadership.
                StartServing(_peer.Role, _peer.Leader, _now, effects);
            }
        }

        StartTransactions(effects);
        var service = Service;
        if (service.Refusal is { } refusal && _clients.Service.Refusal is null)
        {
            _connections.CloseAll(refusal);
        }

        if (service.Mode == ServiceMode.ReadOnlyCopy)
        {
            _clients.Hold.CloseAll("this server has lost its leader");
        }

        _clients.Service = service;
        _clients.SetLineage(_lineage.Lineage);
        _host.Lineage = _lineage.Lineage;
        _clients.CopyAge = _standby.CopyAge;
        _leader?.Hold(_standby.IsHolding);
    }

    private bool MayServe(bool isServing) =>
        (isServing || (_lineage.Unmet is null && !_lineage.MustStore)) && _standby.MayServe(isServing);

    private void ContinueStandby(List<Effect> effects)
    {
        if (_standby.Pair.CanPropose && !_standby.IsHolding && !_standby.StepDown.IsDue)
        {
            _lineage.Continue(_now.Wall);
        }

        _standby.Finish(_isServing);
        if ((_standby.Pair.IsPaired || _standby.IsChanging || _lineage.IsStoring) && _leader?.Flush(effects) != false)
        {
            _peer.Flush(_now, effects);
        }

        if ((_standby.StepDown.Take() ?? _lineage.FindStepDownReason()) is { } reason
            && _peer.Role != ReplicaRole.Looking)
        {
            _peer.Step(new ZabInput.StepDown(reason), _now, effects);
        }
    }

    private void ProposeOwn(ReadOnlyMemory<byte> payload)
    {
        if (_leader is not null)
        {
            _leader.Propose(payload);
        }
        else
        {
            _peer.Propose(TxnKind.Application, payload);
        }
    }

    private void StartServing(ReplicaRole role, ServerId? leader, Now now, List<Effect> effects)
    {
        Invariant.That(leader is not null, "a server in broadcast has no leader");
        _isServing = true;
        if (role != ReplicaRole.Leading)
        {
            _clients.Serve(new LeaderLink(_peer, leader.Value, _touchInterval), now);
            return;
        }

        _leader = new LeaderRequestProcessor(
            _self, _options, _state, _peer, _clients, _host, _serverChanges, _servers, _hashSeed, now);
        _leader.RefuseSessions(_connections.Revoked);
        _audit?.Repeat(_state.LastApplied);
        foreach (var learner in _peer.Learners)
        {
            if (learner.IsSynchronized)
            {
                // The learner joined before the LeaderRequestProcessor existed, so the processor was not notified then.
                _leader.LearnerJoined(learner.Server);
            }
        }

        _clients.Serve(new LeaderLink(_peer, _leader), now);
        _mustPublishMembership = true;
        _ledEpoch = _peer.CurrentEpoch;
        StartTransactions(effects);
    }

    /// <summary>Starts atomic commit on a leader. It needs no session, so it must wait as clients do.</summary>
    private void StartTransactions(List<Effect> effects)
    {
        if (_leader is null || _hostsTransactions || _standby.ClientRefusal is not null)
        {
            return;
        }

        _hostsTransactions = true;
        var started = new TransactionLogEvent.LeadershipStarted(
            _ledEpoch, _state.TransactionRecordTable.Copy(), _leaderClockOffset)
        {
            Lineage = _lineage.Lineage,
            Pair = _standby.Pair.Record,
        };
        effects.Add(new ReplicaEffect.TransactionLogNotification(started));
    }

    private void StopServing(string reason, bool mayHold, Now now, List<Effect> effects)
    {
        _isServing = false;
        if (_leader is not null && _hostsTransactions)
        {
            _hostsTransactions = false;
            _leader.TransactionLogWriter.End(effects);
            effects.Add(new ReplicaEffect.TransactionLogNotification(new TransactionLogEvent.LeadershipEnded(_ledEpoch)));
        }

        _leader = null;
        _stoppedAt = now.Monotonic;
        _clients.Stop(reason, now, mayHold);
    }

    /// <summary>On the leader: handles what learners have sent during ZAB's step, and proposes. On a learner: sends the clients' requests to the leader.</summary>
    private void SendRequestsAndProposals(List<Effect> effects)
    {
        if (_leader is not { } leader)
        {
            _clients.Leader?.Flush(_now, effects);
            _standby.Leadership?.ContinueCopying();
            _peer.Flush(_now, effects);
            return;
        }

        if (leader.ForwardedRequests.Process(leader) is { } rejected)
        {
            // ZAB closes the channel of a learner that sent a rejected message. If no quorum is left, this server steps down.
            foreach (var (from, problem) in rejected)
            {
                _peer.Step(new ZabInput.MessageRejected(from, problem), _now, effects);
            }

            if (_leader != leader)
            {
                return;
            }
        }

        if (_mustPublishMembership)
        {
            _mustPublishMembership = false;
            leader.PublishMembership();
        }

        leader.ProposeWaiting();

        // Send outcomes before proposals: when a learner receives a transaction, it must already know which of its requests produced it.
        if (leader.Flush(effects))
        {
            _peer.Flush(_now, effects);
        }
    }

    private void ReportConfiguration(List<Effect> effects)
    {
        var version = _peer.Configuration.Version;
        if (version <= _reportedConfiguration)
        {
            return;
        }

        _reportedConfiguration = version;
        var membership = _state.LatestMembership?.Quorum.Version == version ? _state.LatestMembership : _state.CommittedMembership;
        if (membership?.Quorum.Version == version)
        {
            effects.Add(new ReplicaEffect.Reconfigured(membership));
        }
    }

    private void ListTrees(List<Effect> effects)
    {
        var isChange = _treesChanged && _restoresSeen == _state.Restores;
        _treesChanged = false;
        _restoresSeen = _state.Restores;
        if (_listsTrees)
        {
            _standby.DeletedTrees.OnListed(TreeList.Of(_state));
            effects.Add(new ReplicaEffect.TreesListed(TreeList.Of(_state)) { IsChange = isChange });
        }
    }

    /// <summary>Ends this core if ZAB has requested a restart, for example after it truncated applied transactions. Closes the client connections first, then asks the host to build another core.</summary>
    private void FinishIfRestarting(int first, List<Effect> effects)
    {
        var at = effects.FindIndex(first, static e => e is ZabEffect.Restart);
        if (at < 0)
        {
            _connections.Flush(effects);
            return;
        }

        var restart = effects[at];
        effects.RemoveAt(at);
        _isEnded = true;
        _connections.CloseAll(EndedReplica.Reason);
        _connections.Flush(effects);
        effects.Add(restart);
    }

    private static long? Earliest(long? a, long? b) => a is null ? b : b is null ? a : Math.Min(a.Value, b.Value);
}
