using System.Diagnostics;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// One server's part in ZAB (Junqueira, Reed and Serafini, DSN 2011). ZAB delivers transactions in the same order to all servers, and never loses a
/// committed transaction. This class is a deterministic state machine without clock, thread or I/O.
/// </summary>
/// <remarks>
/// <para>
/// The host calls <see cref="Step"/> with one input after another and carries out the effects in their order. Disk effects have increasing tokens,
/// which the host confirms by <see cref="ZabInput.Persisted"/>. Committed transactions go to the <see cref="IZabApplication"/> within the step.
/// This class is not thread-safe.
/// </para>
/// <para>A server goes through these phases. The protocol is safe even if the election chooses the wrong leader, or several leaders:</para>
/// <list type="number">
/// <item><see cref="ZabPhase.Election"/> (<see cref="LookingRole"/>): waits until the host reports the elected leader by <see cref="ZabInput.Elected"/>.</item>
/// <item><see cref="ZabPhase.Discovery"/>: the leader chooses an epoch that is greater than the accepted epochs of a quorum. The servers of this quorum promise to follow no earlier leader.</item>
/// <item><see cref="ZabPhase.Synchronization"/>: each learner adopts the leader's history. When a quorum has it on disk, that history is committed and the epoch is established.</item>
/// <item><see cref="ZabPhase.Broadcast"/>: the leader proposes transactions (<see cref="Propose"/>, <see cref="Flush"/>). Those that a quorum has on disk are committed, in order.</item>
/// </list>
/// <para>
/// <see cref="LeaderRole"/> and <see cref="LearnerRole"/> implement the two sides of the last three phases. Each of these objects lasts for one leadership: a
/// server that loses its leader or its quorum returns to <see cref="ZabPhase.Election"/>. <see cref="ZabHistory"/> keeps the state that outlives a leadership: the end of the log, the
/// epochs and the configurations.
/// </para>
/// </remarks>
internal sealed class ZabPeer
{
    private readonly Dictionary<ServerId, long> _channelsSeen = [];
    private readonly Dictionary<ServerId, long> _lostAt = [];
    private readonly StallDetector _stall;
    private readonly DiskMonitor _disk;
    private PeerRole _role;
    private string? _leaving;
    private bool _failedToLead;
    private bool _restarting;
    private bool _isWithdrawn;
    private bool _isSucceeded;
    private (ReplicaCondition Condition, string Reason)? _exclusion;
    private (ZabInput.RecoveryOrdered Given, long Until)? _order;
    private CopiedState? _copiedState;
    private long _channels;
    private long _requests;
    private Epoch _acceptedBefore;
    private Epoch _currentBefore;
    private Zxid _committedBefore;
    private Zxid _reportedVersion;

    /// <summary>Creates the core of a server that has just started. Its initial role is Looking. The core does not emit <see cref="ZabEffect.RoleChanged"/> at the start.</summary>
    /// <param name="self">This server.</param>
    /// <param name="configuration">The newest configuration known to be committed. If <see cref="RecoveredHistory.Recent"/> contains newer configurations,
    /// they are in force together with this one until they are known to be committed.</param>
    /// <param name="options">Time and size limits.</param>
    /// <param name="history">The data on the disk.</param>
    /// <param name="application">The state machine, which has applied the whole log.</param>
    /// <param name="firstChannel">A number greater than that of any channel that this server has opened before; below 2^55.</param>
    /// <exception cref="ArgumentOutOfRangeException">An option, the id or the channel is out of its range.</exception>
    /// <exception cref="InvariantViolationException">The history contradicts itself or the application.</exception>
    public ZabPeer(
        ServerId self, QuorumConfiguration configuration, ZabOptions options, RecoveredHistory history, IZabApplication application, long firstChannel)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(self.Value, nameof(self));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(self.Value, ServerId.Max, nameof(self));
        ArgumentOutOfRangeException.ThrowIfNegative(firstChannel);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual(firstChannel, 1L << 55);
        ArgumentOutOfRangeException.ThrowIfEqual(options.NewHistoryId, HistoryId.None);
        options.Validate();
        Self = self;
        Options = options;
        Application = application;
        History = new ZabHistory(configuration, options, history, application);
        _stall = new StallDetector(options);
        _disk = new DiskMonitor(History, options);
        StalledQuorum = new StalledQuorumCheck(this);
        Survey = new PeerSurvey(this);
        Losses = new LossExchange(this);
        _channels = firstChannel;
        _role = new LookingRole(this);
        _acceptedBefore = AcceptedEpoch;
        _currentBefore = CurrentEpoch;
        if (history.Rivals.Count > 0)
        {
            Survey.Recall(history.Rivals);
            CompareHistories();
        }
    }

    /// <summary>This server.</summary>
    public ServerId Self { get; }

    /// <summary>The role of this server.</summary>
    public ReplicaRole Role { get; private set; } = ReplicaRole.Looking;

    /// <summary>The phase within the role. Except for read-only sessions, the server serves clients only in <see cref="ZabPhase.Broadcast"/>.</summary>
    public ZabPhase Phase { get; private set; } = ZabPhase.Election;

    /// <summary>The leader that this server follows, the server itself if it leads, or null while looking.</summary>
    public ServerId? Leader => _role.Leader;

    /// <summary>The last epoch promised to a prospective leader.</summary>
    public Epoch AcceptedEpoch => History.AcceptedEpoch;

    /// <summary>The last epoch for which the whole history is durable on this server.</summary>
    public Epoch CurrentEpoch => History.CurrentEpoch;

    /// <summary>The identity of the history; <see cref="HistoryId.None"/> while this server knows none.</summary>
    public HistoryId HistoryId => History.Id;

    /// <summary>Whether this server has lost transactions that it acknowledged. Then it takes no part in elections, and waits for <see cref="ZabInput.EstablishedLeaderFound"/>.</summary>
    /// <remarks>During <see cref="ZabInput.RecoveryOrdered"/> it votes like an empty server.</remarks>
    public bool IsHistoryLost => Condition == ReplicaCondition.HistoryLost && _order is null;

    /// <summary>The condition of this server's data.</summary>
    public ReplicaCondition Condition => _exclusion?.Condition
        ?? (History.IsLost ? ReplicaCondition.HistoryLost
            : CurrentEpoch == Epoch.None ? ReplicaCondition.Empty
            : ReplicaCondition.Complete);

    /// <summary>What this server has of the tree.</summary>
    public ReplicaSummary Summary => new(Self, Condition)
    {
        History = HistoryId,
        AcceptedEpoch = AcceptedEpoch,
        CurrentEpoch = CurrentEpoch,
        LastZxid = LastLogged,
        IsLoaded = true,
        Serves = Phase == ZabPhase.Broadcast,
        IsBehindWitness = IsBehindWitness,
        Configuration = Configuration,
        Proposed = History.Configurations.LastPending,
        Loss = History.Loss,
    };

    /// <summary>
    /// The last zxid that was passed to the log. Election votes contain this zxid, although it may not be durable yet. That is safe, because
    /// the leader compares the histories again in discovery, and a learner reports its history there (ACKEPOCH) only when it is durable.
    /// </summary>
    public Zxid LastLogged => History.LastLogged;

    /// <summary>
    /// On a leader: the last proposal, which may still be queued for the next <see cref="Flush"/>. Elsewhere <see cref="LastLogged"/>.
    /// </summary>
    public Zxid LastProposed => _role is LeaderRole leader ? leader.Broadcast.LastProposed : LastLogged;

    /// <summary>The last zxid known to be committed. After a start it is <see cref="Zxid.Zero"/> until a leader reports commits.</summary>
    public Zxid LastCommitted => History.LastCommitted;

    /// <summary>
    /// On a leader: the highest zxid that this server or one of its learners may have committed. All transactions up to it will be committed if this
    /// leadership lasts. It can exceed <see cref="LastCommitted"/>, because a follower may detect a quorum before the leader does. Elsewhere
    /// <see cref="LastCommitted"/>.
    /// </summary>
    public Zxid CommitUpperBound => _role is LeaderRole leader && leader.Commits.MaxLeaderDurableSent > LastCommitted ? leader.Commits.MaxLeaderDurableSent : LastCommitted;

    /// <summary>The last committed configuration. After a step, the host compares its version to detect a change.</summary>
    public QuorumConfiguration Configuration => History.Configurations.Committed;

    /// <summary>Whether a reconfiguration is queued, or is logged but not known to be committed.</summary>
    public bool IsReconfiguring => History.Configurations.IsAnyPending || _role is LeaderRole { Broadcast.HasReconfiguration: true };

    /// <summary>On a leader: the number of uncommitted proposals, including those queued for the next <see cref="Flush"/>. Elsewhere 0.</summary>
    public int OutstandingCount => _role is LeaderRole leader ? leader.Broadcast.OutstandingCount : 0;

    /// <summary>The positions of the learners; empty unless this server leads.</summary>
    public IReadOnlyList<LearnerPosition> Learners => _role is LeaderRole leader ? leader.Learners.Positions : [];

    /// <summary>
    /// On a leader: whether no other server could take over if this one failed. A new leader fetches the transactions that it lacks from the
    /// witness, so this is true if every other candidate lacks transactions that the witness has already purged.
    /// </summary>
    public bool IsIrreplaceable => _role is LeaderRole leader && leader.Learners.IsLeaderIrreplaceable;

    /// <summary>A message that explains why a quorum is not enough for this server to lead, or null.</summary>
    public string? LeadershipObstacle { get; internal set; }

    /// <summary>Whether this server takes no part in the tree, because its data has diverged or is foreign.</summary>
    public bool IsExcluded => _exclusion is not null;

    /// <summary>
    /// The difference between states that this server knows, with the remedy, or null. This server is excluded, has met
    /// another history, or leads servers that differ without a quorum for any state.
    /// </summary>
    public string? StateDifference =>
        _exclusion?.Reason ?? Survey.Conflict ?? (_role as LeaderRole)?.Comparison.Undecided;

    /// <summary>Whether the host must ask a peer again for <see cref="ZabInput.PeerSurveyed"/>.</summary>
    public bool NeedsSurvey(ServerId peer) => !Survey.IsSettled(peer);

    /// <summary>The monotonic time in ms at which a <see cref="ZabInput.Tick"/> is due, or null.</summary>
    public long? NextDeadline => _restarting ? null
        : _leaving is not null && IsExcluded ? 0
        : Phase != ZabPhase.Broadcast && _disk.Due is { } due && !(_role.NextTick < due) ? due
        : _role.NextTick;

    /// <summary>The monotonic time in ms since which this server's disk hangs, or null.</summary>
    public long? DiskHangsSince => _disk.HangsSince;

    /// <summary>On a leader: the number of transactions that the slowest voter has not acknowledged. Voters that do not serve, or have a hanging disk, are ignored. Elsewhere 0.</summary>
    public long LargestBacklog(Now now) => _role is LeaderRole leader ? leader.Learners.LargestBacklog(now) : 0;

    /// <inheritdoc cref="LearnerTable.CutOffServesUntil"/>
    internal long? CutOffServesUntil(ServerId learner, long minSilence, long now) => (_role as LeaderRole)?.Learners.CutOffServesUntil(learner, minSilence, now);

    /// <summary>Whether <see cref="Propose"/> may be called: this server leads, its epoch is established, and the limits allow another proposal.</summary>
    public bool CanPropose =>
        !IsLeaving && _role is LeaderRole { Broadcast.HasCapacity: true } && !Application.IsStateReleased;

    /// <summary>The zxid that the next <see cref="Propose"/> will assign. Valid only while <see cref="CanPropose"/> is true.</summary>
    /// <exception cref="InvariantViolationException"><see cref="CanPropose"/> is false.</exception>
    public Zxid NextZxid
    {
        get
        {
            Invariant.That(CanPropose, $"{Self} may not propose now, as {Role} in {Phase}");
            return ((LeaderRole)_role).Broadcast.NextZxid;
        }
    }

    /// <summary>On a leader: the last round in which a quorum has confirmed that this server leads; see <see cref="RequestConfirmation"/>. Elsewhere 0.</summary>
    public long ConfirmedRound => !IsLeaving && _role is LeaderRole leader ? leader.Confirmation.Confirmed : 0;

    internal ZabOptions Options { get; }

    internal IZabApplication Application { get; }

    internal ZabHistory History { get; }

    internal StalledQuorumCheck StalledQuorum { get; }

    internal PeerSurvey Survey { get; }

    internal LossExchange Losses { get; }

    internal HistoryBranch Branch => HistoryBranch.Of(Summary);

    /// <summary>Whether the operator has ordered that the tree continues with this server's data.</summary>
    internal bool IsOrderedToLead => OwnOrder is not null;

    /// <summary>That order, or null.</summary>
    internal ZabInput.RecoveryOrdered? OwnOrder => _order?.Given.Leader == Self ? _order.Value.Given : null;

    /// <summary>Whether the tree only copies that of another ensemble, so that an empty start loses nothing.</summary>
    internal Func<bool> IsCopy { get; init; } = static () => false;

    /// <inheritdoc cref="ReplicaSummary.IsBehindWitness"/>
    internal bool IsBehindWitness { get; set; }

    /// <summary>The origin for a leader, which may not reach a peer with data that this empty server reaches.</summary>
    internal HistoryOrigin ReportedOrigin =>
        Condition == ReplicaCondition.Empty && History.Origin.EmptyReason == EmptyReason.Unknown
            && Survey.Connected.Any(other => other.ProvesHistory(Configuration))
            ? History.ReportedOrigin with { EmptyReason = EmptyReason.JoinedLater }
            : History.ReportedOrigin;

    /// <summary>The highest acceptedEpoch that a learner has reported. The next epoch that this server proposes must exceed it, so that all these learners can follow.</summary>
    internal Epoch HighestAcceptedSeen { get; private set; }

    /// <summary>Whether this elected leader has reported that it waits for more voters than a quorum.</summary>
    internal bool AwaitsVoters { get; set; }

    internal bool IsLeaving => _leaving is not null || _restarting;

    /// <summary>The logged transactions after the last applied one. They may be committed, or truncated by the next leader. Call it only between steps.</summary>
    internal Txn[] GetUnappliedTransactions()
    {
        var window = History.RecentLog;
        var first = window.IndexAfter(History.LastApplied);
        var txns = new Txn[window.Count - first];
        for (var i = 0; i < txns.Length; i++)
        {
            txns[i] = window[first + i];
        }

        return txns;
    }

    /// <summary>Handles one input and appends the effects, in the order in which they must be carried out.</summary>
    /// <param name="input">The input.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    /// <exception cref="InvariantViolationException">This server's state can no longer be trusted. The host must end the process.</exception>
    public void Step(ZabInput input, Now now, List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(input);
        ArgumentNullException.ThrowIfNull(effects);
        if (_restarting)
        {
            return;
        }

        _stall.Observe(_role.NextTick, now.Monotonic);
        if (now.Monotonic > _order?.Until)
        {
            SetOrder(null, now, effects);
        }

        Handle(input, now, effects);
        Losses.Continue(effects);
        _disk.Observe(now);
        if (_disk.HasStopped)
        {
            (_role as LearnerRole)?.OnDiskStopped();
        }

        if (!IsLeaving && _role.NextTick is { } due && now.Monotonic >= due)
        {
            _role.Tick(now, effects);
        }

        if (!IsLeaving && History.Probe.Take() is { } report)
        {
            _role.StateHashed(report, effects);
        }

        if (_leaving is { } reason && !_restarting)
        {
            if (History.IsReloadNeeded || Application.IsStateReleased)
            {
                var hasServed = Phase == ZabPhase.Broadcast;
                Restart(reason, effects);
                if (hasServed)
                {
                    Application.RoleChanged(Role, Phase, Leader, now, effects);
                }
            }
            else
            {
                Become(new LookingRole(this), ZabPhase.Election, reason, now, effects);
            }
        }

        if (Role == ReplicaRole.Looking && !_restarting && !IsExcluded && _isWithdrawn != DiskHangsSince.HasValue)
        {
            Become(_role, Phase, _isWithdrawn ? "its disk works again" : "its disk hangs", now, effects);
        }

        var leading = _role as LeaderRole;
        History.Trim(generous: leading?.Learners.IsAnyCatchingUp == true, leading?.Broadcast.MinSentToDeferred, leading?.IsTakingLongHistory == true);
        CheckInvariants();
    }

    /// <summary>Queues a transaction for the next <see cref="Flush"/>.</summary>
    /// <param name="kind">The kind of the transaction.</param>
    /// <param name="payload">The bytes, which must not change from now on.</param>
    /// <returns>The zxid of the transaction.</returns>
    /// <exception cref="InvariantViolationException"><see cref="CanPropose"/> is false.</exception>
    /// <exception cref="FormatException">A reconfiguration contains no valid configuration.</exception>
    public Zxid Propose(TxnKind kind, ReadOnlyMemory<byte> payload)
    {
        var txn = new Txn(NextZxid, kind, payload);
        ((LeaderRole)_role).Broadcast.Add(txn);
        return txn.Zxid;
    }

    /// <summary>
    /// Queues a transaction that another ensemble has committed. The transaction keeps its zxid. During this leadership the caller must append only copied transactions,
    /// so that the logs of all servers remain parts of one history.
    /// </summary>
    /// <param name="txn">The transaction. It must directly follow <see cref="LastProposed"/>, and its epoch must not exceed <see cref="AcceptedEpoch"/>.</param>
    /// <exception cref="InvariantViolationException"><see cref="CanPropose"/> is false, or the transaction does not fit.</exception>
    public void ProposeCopied(Txn txn)
    {
        ArgumentNullException.ThrowIfNull(txn);
        Invariant.That(CanPropose, $"{Self} may not propose now, as {Role} in {Phase}");
        var broadcast = ((LeaderRole)_role).Broadcast;
        Invariant.That(
            broadcast.LastProposed.IsDirectlyBefore(txn.Zxid) && txn.Zxid.Epoch <= AcceptedEpoch,
            $"transaction {txn.Zxid} of another ensemble does not fit after {broadcast.LastProposed} in epoch {AcceptedEpoch}");
        broadcast.Add(txn);
    }

    /// <summary>On a leader: begins to receive another ensemble's state, to replace this server's state. Proposals must wait until it is complete or abandoned.</summary>
    internal void BeginCopiedState(List<Effect> effects)
    {
        AbandonCopiedState(effects);
        Application.PrepareRestore();
        _copiedState = new CopiedState(Zxid: null);
    }

    /// <summary>Begins to write it. The caller adds each <see cref="ZabEffect.SnapshotInstallChunk"/>.</summary>
    /// <param name="zxid">The zxid after which the log will continue. It must exceed the present log.</param>
    /// <param name="effects">Receives the effects.</param>
    internal void StoreCopiedState(Zxid zxid, List<Effect> effects)
    {
        Invariant.That(
            _role is LeaderRole && Phase == ZabPhase.Broadcast && zxid > LastLogged && zxid.Epoch <= AcceptedEpoch,
            $"{Self} cannot take a state at {zxid} after {LastLogged} in epoch {AcceptedEpoch}, as {Role} in {Phase}");
        _copiedState = new CopiedState(zxid);
        effects.Add(new ZabEffect.BeginSnapshotInstall(zxid));
    }

    /// <summary>Replaces the log and the state with the copy. The leader must then step down. It is elected again, because it has more history than all other servers, and then synchronizes them.</summary>
    internal void CompleteCopiedState(Action<Zxid> replaceState, List<Effect> effects)
    {
        Invariant.That(_copiedState is { Zxid: not null }, "no copied state is being written");
        History.Install(_copiedState.Zxid.Value, replaceState, effects);
        _copiedState = null;
    }

    /// <summary>Discards an incomplete state of another ensemble, if there is one.</summary>
    public void AbandonCopiedState(List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(effects);
        if (_copiedState is not null)
        {
            if (_copiedState.Zxid is not null)
            {
                effects.Add(new ZabEffect.AbandonSnapshotInstall());
            }

            _copiedState = null;
            if (Application.IsStateReleased)
            {
                Leave("the copy of the other ensemble's state was interrupted");
            }
        }
    }

    /// <summary>Appends all queued transactions to the log with one disk effect, and proposes them to the learners in batches.</summary>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Flush(Now now, List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(effects);
        if (!IsLeaving && _role is LeaderRole leader)
        {
            leader.Broadcast.Flush(now, effects);
            _disk.Observe(now);
        }
    }

    /// <summary>
    /// Requests a confirmation by a quorum that this server still leads. The confirmation proves that, at the time of this call, no server had committed a zxid above
    /// <see cref="CommitUpperBound"/>. Nothing is logged. All calls made before a confirmation round begins share that round.
    /// </summary>
    /// <returns>The number of the round. The round is confirmed when <see cref="ConfirmedRound"/> reaches this number. If the leadership ends first, it is never confirmed.</returns>
    /// <exception cref="InvariantViolationException">This server does not lead in <see cref="ZabPhase.Broadcast"/>.</exception>
    public long RequestConfirmation()
    {
        Invariant.That(_role is LeaderRole && Phase == ZabPhase.Broadcast, $"{Self} ({Role}, {Phase}) cannot be confirmed as leader");
        return ((LeaderRole)_role).Confirmation.Request();
    }

    /// <summary>On a leader: whether it forms a quorum with a learner, in every active configuration.</summary>
    internal bool IsQuorumWith(ServerId learner) =>
        !IsLeaving && learner != Self && History.Configurations.IsQuorum([Self, learner]);

    /// <summary>Starts the requested round, unless one is in progress. It sends one message to each voter.</summary>
    /// <param name="effects">Receives the effects.</param>
    public void BeginConfirmation(List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(effects);
        if (!IsLeaving && _role is LeaderRole leader)
        {
            leader.Confirmation.Begin(effects);
        }
    }

    /// <summary>
    /// Sends a message of the application on the channel to a learner, or to the leader. It is dropped silently if no such channel exists in <see
    /// cref="ZabPhase.Broadcast"/>. <see cref="IZabApplication.LearnerLost"/> and <see cref="IZabApplication.RoleChanged"/> report lost channels.
    /// </summary>
    /// <param name="to">The learner, or the leader.</param>
    /// <param name="payload">The bytes, which must not change from now on.</param>
    /// <param name="effects">Receives the effects.</param>
    public void SendApplication(ServerId to, ReadOnlyMemory<byte> payload, List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(effects);
        if (IsLeaving || Phase != ZabPhase.Broadcast)
        {
            return;
        }

        (_role as LeaderRole)?.SendApplication(to, payload, effects);
        (_role as LearnerRole)?.SendApplication(to, payload, effects);
    }

    /// <summary>How often a leader fell silent while it sent its history, since this server last served.</summary>
    internal int AbandonedTransfers { get; set; }

    /// <summary>Changes the phase within the present role.</summary>
    internal void Advance(ZabPhase phase, string reason, Now now, List<Effect> effects) => Become(_role, phase, reason, now, effects);

    /// <summary>Changes the role or phase, after verifying the transition. Only <see cref="Restart"/> bypasses this method.</summary>
    internal void Become(PeerRole role, ZabPhase phase, string reason, Now now, List<Effect> effects)
    {
        RoleTransitions.Verify(Role, Phase, role.Role, phase);
        var entered = !ReferenceEquals(role, _role);
        var unresponsive = entered ? _role.UnresponsiveLeader : null;
        var foreign = entered ? (_role as LearnerRole)?.ForeignLeader : null;
        if (entered)
        {
            AbandonCopiedState(effects);
            History.Probe.Request(null);
            _role.Exit(reason, effects);
        }

        _role = role;
        if (role.Role == ReplicaRole.Looking)
        {
            _leaving = null;
        }

        var hasLed = Role == ReplicaRole.Leading && role.Role == ReplicaRole.Looking;
        Role = role.Role;
        Phase = phase;
        _isWithdrawn = Role == ReplicaRole.Looking && DiskHangsSince.HasValue;
        AbandonedTransfers = phase == ZabPhase.Broadcast ? 0 : AbandonedTransfers;
        LeadershipObstacle = phase == ZabPhase.Broadcast ? null : LeadershipObstacle;
        IsBehindWitness &= phase != ZabPhase.Broadcast;
        _order = phase == ZabPhase.Broadcast ? null : _order;
        Application.RoleChanged(Role, Phase, Leader, now, effects);
        effects.Add(new ZabEffect.RoleChanged(Role, Phase, Leader, CurrentEpoch, LastLogged, reason, _failedToLead)
        {
            AwaitedVoters = AwaitsVoters && Role == ReplicaRole.Looking,
            IsNeeded = hasLed && !History.Configurations.IsQuorumWithout([Self]),
            Condition = Condition,
            Rivals = Condition == ReplicaCondition.Foreign ? Survey.ToStored() : [],
            DiskHangs = _isWithdrawn,
            UnresponsiveLeader = unresponsive,
            ForeignLeader = foreign,
        });
        _failedToLead = false;
        AwaitsVoters = false;
        if (entered)
        {
            role.Enter(now, effects);
        }
    }

    /// <summary>Ends the present role at the end of this step. The server then looks for another leader.</summary>
    /// <param name="reason">The reason, for the server's log.</param>
    /// <param name="failedToLead">See <see cref="ZabEffect.RoleChanged.FailedToLead"/>.</param>
    internal void Leave(string reason, bool failedToLead = false) => (_leaving, _failedToLead) = (_leaving ?? reason, _failedToLead || failedToLead);

    /// <summary>Reports a server whose history is another one, and has a quorum.</summary>
    /// <returns>Whether this server is excluded now.</returns>
    internal bool TryYieldTo(ServerId other, HistoryId ofOther)
    {
        Survey.NoteQuorumOf(other, ofOther);
        CompareHistories();
        return IsExcluded;
    }

    /// <summary>Ends the present role and takes no other, because this server's state is wrong.</summary>
    internal void Exclude(ZabMessage.HashMismatch found)
    {
        _leaving = $"{HistoryOrigin.Mismatch} (hash {found.Hash:x16} instead of {found.OfQuorum:x16} "
            + $"after {found.At}), so it needs a copy. Check its memory and disk (docs/use/recovery.md)";
        _exclusion = (ReplicaCondition.Diverged, _leaving);
    }

    /// <summary>Ends this core. The host builds another one from the data on the disk.</summary>
    internal void Restart(string reason, List<Effect> effects)
    {
        _role.Exit(reason, effects);
        _role = new LookingRole(this);
        Role = ReplicaRole.Looking;
        Phase = ZabPhase.Election;
        _restarting = true;
        effects.Add(new ZabEffect.Restart(reason));
    }

    internal long NextChannel(ServerId leader) => ZabChannel.NumberOf(Self, leader, _channels++);

    internal long NextRequest() => ++_requests;

    internal bool IsPeerSilenceReliable(Now now) => _stall.IsPeerSilenceReliable(now.Monotonic);

    internal bool WasStalledBeyondSyncTimeout => _stall.IsBeyondSyncTimeout;

    /// <summary>Whether a learner's channel number is higher than all that were seen on the present connection. A late or repeated first message opens no channel.</summary>
    internal bool AdmitChannel(ServerId from, long channel)
    {
        if (!ZabChannel.IsOpenedBy(channel, from, Self) || (_channelsSeen.TryGetValue(from, out var last) && channel <= last))
        {
            return false;
        }

        _channelsSeen[from] = channel;
        return true;
    }

    internal void NoteAcceptedEpoch(Epoch epoch)
    {
        if (epoch > HighestAcceptedSeen)
        {
            HighestAcceptedSeen = epoch;
        }
    }

    /// <summary>Refuses a learner that mistakes this server for the leader, so that the learner need not wait for a timeout.</summary>
    internal void Refuse(ServerId learner, ZabEnvelope first, List<Effect> effects)
    {
        var reason = Leader == Self ? $"server {learner} has promised a later epoch, and must wait for an election"
            : Leader is { } leader ? $"server {Self} follows server {leader}"
            : $"server {Self} does not lead";
        new ZabChannel(learner, first.Channel).Send(new ZabMessage.Leaving(reason), effects);
    }

    private void Handle(ZabInput input, Now now, List<Effect> effects)
    {
        switch (input)
        {
            case ZabInput.PeerSurveyed surveyed:
                Losses.Recognize(surveyed.Summary?.Loss.Epoch ?? default, effects);
                Survey.Note(surveyed.Peer, surveyed.Summary, surveyed.IsElsewhere);
                Reconsider(now, effects);
                break;
            case ZabInput.LossReported(var server, var loss):
                if (loss.History == HistoryId && Losses.IsOfOtherBranch(loss, effects))
                {
                    Survey.NoteSuccessor(server, loss.Epoch);
                    CompareHistories();
                }

                break;
            case ZabInput.RecoveryOrdered order:
                if (Phase != ZabPhase.Broadcast)
                {
                    SetOrder((order, now.Monotonic + Options.InitTimeout), now, effects);
                    Survey.ForgetEarlierReports();
                    Reconsider(now, effects);
                    if (AwaitsVoters && order.Leader != Self)
                    {
                        Leave($"the operator orders server {order.Leader} to lead");
                    }
                }

                break;
            case ZabInput.Elected elected
                when History.IsLost && _order?.Given is { } own && own.Leader != elected.Leader:
                SetOrder(null, now, effects);
                break;
            case ZabInput.Elected elected:
                // If this server has lost its history, ignore the result: the election relied on that history.
                if (!IsHistoryLost && !IsExcluded)
                {
                    HandleElected(elected.Leader, now, effects);
                }

                break;
            case ZabInput.EstablishedLeaderFound establishedLeaderFound:
                HandleEstablished(establishedLeaderFound, now, effects);
                break;
            case ZabInput.MessageReceived received:
                if (received.From != Self && received.From.IsServer)
                {
                    _role.MessageReceived(received.From, received.Envelope, now, effects);
                }

                break;
            case ZabInput.PartialMessageReceived part:
                _role.PartialMessageReceived(part.From, now);
                break;
            case ZabInput.PeerLost lost:
                _channelsSeen.Remove(lost.Peer);
                _lostAt[lost.Peer] = now.Monotonic;
                _role.PeerLost(lost.Peer, now, effects);
                break;
            case ZabInput.Persisted persisted:
                History.Confirm(persisted.Token);
                History.SetLogStart(persisted.LogStart);
                _role.Persisted(now, effects);
                break;
            case ZabInput.LogRead read:
                _role.LogRead(read, now, effects);
                break;
            case ZabInput.MessageRejected refused:
                _role.MessageRejected(refused.Peer, refused.Problem, now, effects);
                break;
            case ZabInput.StepDown stepDown:
                if (_role is not LookingRole)
                {
                    Leave(stepDown.Reason, failedToLead: stepDown.IsFinal);
                }

                break;
            case ZabInput.ConfigurationCommitted settled:
                HandleConfigurationCommitted(settled.Version);
                break;
            case ZabInput.ConfigurationAdopted adopted:
                Adopt(adopted.Configuration, now, effects);
                break;
            case ZabInput.WitnessIsEmpty empty:
                (_role as LeaderRole)?.OnWitnessIsEmpty(empty, now, effects);
                break;
            case ZabInput.Tick:
                break;
            default:
                throw new UnreachableException($"unknown input {input.GetType().Name}");
        }
    }

    /// <param name="Zxid">Its last transaction; null until it is being written.</param>
    private sealed record CopiedState(Zxid? Zxid);

    private void SetOrder((ZabInput.RecoveryOrdered Given, long Until)? order, Now now, List<Effect> effects)
    {
        var wasLost = IsHistoryLost;
        _order = order;
        if (wasLost != IsHistoryLost && _role is LookingRole)
        {
            Become(_role, Phase, wasLost ? "a recovery is ordered" : "the operator's order has ended", now, effects);
        }
    }

    private void Reconsider(Now now, List<Effect> effects)
    {
        CompareHistories();
        if (!IsLeaving && Phase == ZabPhase.Discovery)
        {
            (_role as LeaderRole)?.ContinueDiscovery(now, effects);
        }
    }

    /// <summary>Excludes this server while another history prevails.</summary>
    internal void CompareHistories()
    {
        var rival = Survey.FindPrevailing();
        var mustStoreAgain = Condition == ReplicaCondition.Foreign && rival?.Succeeds != _isSucceeded;
        if (rival is not null && (!IsExcluded || mustStoreAgain))
        {
            _isSucceeded = rival.Succeeds;
            var cause = rival.History != History.Id
                ? $"(history {History.Id}) than that of server {rival.Server} (history {rival.History})"
                : rival.Succeeds
                ? "than that of the others, which were recovered or have continued without this server"
                : $"than that of server {rival.Server}, because only one of them has taken part in a recovery";
            _leaving = $"{HistoryOrigin.Conflict} {cause}, so it keeps its files and copies nothing. "
                + "Run 'gk recover' to choose one (docs/use/recovery.md)";
            _exclusion = (ReplicaCondition.Foreign, _leaving);
        }
        else if (rival is null && Condition == ReplicaCondition.Foreign)
        {
            _exclusion = null;
            Survey.ForgetEarlierReports();
            Leave("no other history prevails");
        }
    }

    private void HandleElected(ServerId leader, Now now, List<Effect> effects)
    {
        if (_role is not LookingRole looking)
        {
            // Ignore a result that was decided before this server took its present role. A return to Looking starts a new election.
            return;
        }

        if (leader == Self)
        {
            // The reconfiguration may have been logged only after the report of its commit.
            HandleConfigurationCommitted(_reportedVersion);
        }

        if (leader != Self)
        {
            var wasLost = _lostAt.TryGetValue(leader, out var at) && now.Monotonic - at < Options.HeartbeatInterval;
            var learner = new LearnerRole(this, leader) { DoubtsLeader = wasLost };
            Become(learner, ZabPhase.Discovery, $"server {leader} was elected", now, effects);
            foreach (var (from, first) in looking.Waiting)
            {
                Refuse(from, first, effects);
            }
        }
        else if (_reportedVersion > Configuration.Version && _reportedVersion > LastLogged)
        {
            // The election used a newer configuration than this core and its log have, so this core would wait for a quorum of the older one.
            // Restart, so that the host builds a new core with the newer configuration.
            Restart($"this server was elected in configuration {_reportedVersion}, which its log lacks", effects);
        }
        else if (Configuration.CanLead(Self) && !Options.IsWitness)
        {
            Become(new LeaderRole(this, looking.Waiting), ZabPhase.Discovery, "this server was elected", now, effects);
        }
        else
        {
            Become(looking, ZabPhase.Election, "this server was elected, but may not lead in the configuration in force", now, effects);
        }
    }

    private void HandleEstablished(ZabInput.EstablishedLeaderFound establishedLeaderFound, Now now, List<Effect> effects)
    {
        // Send FOLLOWERINFO even if this server's acceptedEpoch is above the leader's epoch. This server cannot follow in that epoch, but the
        // message makes the leader step down, so that the other servers establish a later one.
        if (_role is LookingRole looking && History.IsLost && establishedLeaderFound.Leader != Self)
        {
            Become(
                new LearnerRole(this, establishedLeaderFound.Leader, establishedLeaderFound.Epoch), ZabPhase.Discovery,
                $"server {establishedLeaderFound.Leader} serves in epoch {establishedLeaderFound.Epoch}, and this server must fetch its whole history again", now, effects);
            foreach (var (from, first) in looking.Waiting)
            {
                Refuse(from, first, effects);
            }
        }
    }

    private void HandleConfigurationCommitted(Zxid version)
    {
        _reportedVersion = version;
        if (Role == ReplicaRole.Leading && version > LastLogged)
        {
            // This leader's log lacks a committed configuration. Either a later leader has committed it, or this server leads a duplicate
            // of the ensemble that was started by mistake.
            Leave($"configuration {version} is committed, but the log of this leader ends with {LastLogged}: it is out of date and steps down");
        }
        else if (Phase != ZabPhase.Broadcast && History.Configurations.CommitVersion(version) && Role == ReplicaRole.Leading && !Configuration.CanLead(Self))
        {
            Leave($"configuration {Configuration.Version} does not let this server lead");
        }
    }

    private void Adopt(QuorumConfiguration configuration, Now now, List<Effect> effects)
    {
        if (configuration.Version <= Configuration.Version)
        {
            return;
        }

        History.Configurations.Replace(configuration, null);
        if ((_role as LearnerRole)?.Reopen() is { } learner)
        {
            // The leader may have had this list first, and need this server. An election would not find that leader.
            (_role, Role) = (learner, learner.Role);
            learner.Enter(now, effects);
        }
        else if (_role is not LookingRole)
        {
            Leave($"the ensemble has the new server list {configuration.Version}");
        }
    }

    private void CheckInvariants()
    {
        Invariant.That(CurrentEpoch <= AcceptedEpoch, $"the current epoch {CurrentEpoch} exceeds the accepted one, {AcceptedEpoch}");
        Invariant.That(AcceptedEpoch >= _acceptedBefore, $"the accepted epoch fell from {_acceptedBefore} to {AcceptedEpoch}");
        Invariant.That(CurrentEpoch >= _currentBefore, $"the current epoch fell from {_currentBefore} to {CurrentEpoch}");
        Invariant.That(LastCommitted >= _committedBefore, $"the last committed zxid fell from {_committedBefore} to {LastCommitted}");
        Invariant.That(LastCommitted <= LastLogged, $"{LastCommitted} is committed, but the log ends with {LastLogged}");
        Invariant.That(
            _restarting || History.LastApplied <= LastLogged, $"{History.LastApplied} is applied, but the log ends with {LastLogged}");
        Invariant.That(LastLogged.Epoch <= AcceptedEpoch, $"{LastLogged} is logged, but the accepted epoch is {AcceptedEpoch}");
        _acceptedBefore = AcceptedEpoch;
        _currentBefore = CurrentEpoch;
        _committedBefore = LastCommitted;
    }
}

/// <summary>
/// Detects that this server itself was stopped, for example by a long garbage collection. Messages of healthy peers are then unread, and their
/// silence proves nothing. After a stall, silent peers get two more heartbeat intervals. The next such extension is possible only after a whole sync
/// timeout, so that a host that stalls repeatedly still detects a dead peer.
/// </summary>
internal sealed class StallDetector(ZabOptions options)
{
    private long _graceUntil = long.MinValue;
    private long _nextGraceFrom = long.MinValue;

    /// <summary>The time in ms by which the present step is later than the role's deadline; 0 if the step is not late.</summary>
    public long Lateness { get; private set; }

    /// <summary>Whether this server was silent for so long that its peers have abandoned it.</summary>
    public bool IsBeyondSyncTimeout => Lateness > options.SyncTimeout;

    public void Observe(long? deadline, long now)
    {
        Lateness = deadline is { } due ? Math.Max(0, now - due) : 0;
        if (Lateness > options.HeartbeatInterval && now >= _nextGraceFrom)
        {
            _graceUntil = now + (2L * options.HeartbeatInterval);
            _nextGraceFrom = _graceUntil + options.SyncTimeout;
        }
    }

    /// <summary>Whether a silent peer can be considered lost.</summary>
    public bool IsPeerSilenceReliable(long now) => now >= _graceUntil;
}

/// <summary>The phase of a server within its role (ZAB, DSN 2011, section IV).</summary>
internal enum ZabPhase
{
    /// <summary>The server has no leader yet.</summary>
    Election,

    /// <summary>Phase 1: the servers agree on the new epoch.</summary>
    Discovery,

    /// <summary>Phase 2: the learners adopt the leader's history.</summary>
    Synchronization,

    /// <summary>Phase 3: the servers serve clients.</summary>
    Broadcast,
}
