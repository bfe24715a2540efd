using System.Buffers;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Wire;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// Manages this replica's role in a pair of ensembles: an active ensemble and its standby. It decides whether the replica may serve clients. Without a pair it does nothing.
/// </summary>
/// <remarks>
/// <c>docs/inside/standby.md</c> describes the protocol and its terms: generation, permission, planned switch and promotion. "The record" in this class
/// is the <see cref="StandbyRecord"/> that describes the pair. A replica starts serving at most once per leadership, because the leader and its learners
/// match outcomes to requests by their order. A server that must stop serving therefore steps down as leader, or leaves its leader.
/// </remarks>
internal sealed class StandbyCoordinator
{
    /// <summary>Milliseconds between messages that renew the learners' permission, and between the requests by which an active ensemble detects that the other ensemble has replaced it.</summary>
    private const int PermissionInterval = 2_000;

    /// <summary>Milliseconds between messages that report the age of the copy to the learners of a standby.</summary>
    private const int CopyInterval = 1_000;

    private readonly ServerId _self;
    private readonly string _tree;
    private readonly bool _isRoot;
    private readonly ReplicaState _state;
    private readonly ZabPeer _peer;
    private readonly int _rangeBytes;
    private readonly RemoteCalls _calls;
    private readonly PendingCommands _commands = new();
    private readonly CopyAges _ages = new();
    private readonly Promotion _promotion;
    private readonly StandbyPermission _permission;
    private readonly PlannedSwitch _switch;
    private readonly PairRoleMachine _roles;
    private readonly TreeLineage _lineage;
    private readonly DetachedReconfiguration _reconfiguration;
    private readonly PairClaims _claims;
    private Now _now;
    private List<Effect> _effects = [];
    private StandbyRecord? _knownRecord;
    private RootStandbyState _root = new(null, 0, long.MaxValue);
    private RootStandbyState? _reported;
    private StandbySource? _source;
    private StandbyCopier? _copier;
    private bool _treesCopied;
    private bool _wasPaired;
    private bool _wasServing;
    private long? _certainAt;
    private long _nextMessage;
    private int _restoresSeen = -1;
    private string? _stepDownReason;

    /// <param name="options">The tree.</param>
    /// <param name="state">The replicated state.</param>
    /// <param name="peer">Proposes copied transactions and records.</param>
    /// <param name="lineage">Receives the demands for later epochs.</param>
    /// <param name="host">Information from the host about matters outside this replica.</param>
    /// <param name="firstTicket">Greater than all tickets of earlier cores.</param>
    public StandbyCoordinator(
        ReplicaOptions options,
        ReplicaState state,
        ZabPeer peer,
        TreeLineage lineage,
        ReplicaHostInfo host,
        long firstTicket)
    {
        (_self, _tree, _isRoot, _state, _peer, _rangeBytes) =
            (peer.Self, options.Tree, options.Tree == SystemPaths.RootTree, state, peer, options.StandbyRangeBytes);
        _calls = new RemoteCalls(firstTicket);
        _promotion = new Promotion(this, peer, lineage, _commands, _ages);
        _permission = new StandbyPermission(this, peer, lineage, _calls, _promotion);
        _switch = new PlannedSwitch(this, state, peer, _commands);
        _lineage = lineage;
        _roles = new PairRoleMachine(this, state, peer, host, _commands, _lineage, new LeaseRelease(this, _calls));
        _reconfiguration = new DetachedReconfiguration(options, state, peer, host, _commands);
        _claims = new PairClaims(this, peer, lineage, _calls, options.Secret);
        ServerLists = new PairServerLists(this, state, peer, _calls);
        _knownRecord = state.Standby;
    }

    /// <summary>The rules for changes of the active ensemble's servers.</summary>
    public PairServerLists ServerLists { get; }

    /// <summary>Proposes a transaction on the leader.</summary>
    public required Action<ReadOnlyMemory<byte>> Propose { get; init; }

    /// <summary>Whether the leader holds back clients' writes, for a switch or for the end of the pair.</summary>
    public bool IsHolding => _switch.Number is not null || ClosedForSwitch is not null || _roles.IsLeaving;

    /// <summary>Whether this leader is changing the record.</summary>
    public bool IsChanging => _switch.Number is not null || _roles.IsLeaving || _commands.HasProposals;

    public bool IsRoot => _isRoot;

    public string Tree => _tree;

    /// <summary>The time of this step.</summary>
    public Now Now => _now;

    /// <summary>In another tree: the last state of the root tree's replica.</summary>
    public RootStandbyState Root => _root;

    public PairRole Role => Record is not { } record ? PairRole.Alone
        : record.IsDetached ? PairRole.Detached
        : Mode == StandbyMode.Following ? PairRole.Standby
        : PairRole.Active;

    /// <summary>What the pair determines about the epochs of this tree.</summary>
    public PairEpochs Epochs => Record is { } record
        ? new(record, Mode, Generation, _promotion.Generation, HasPresentRecord, IsChanging)
        : new() { IsRecorded = !IsUncertain, IsChanging = IsChanging };

    /// <summary>Whether this server is about to leave its role.</summary>
    public bool IsSteppingDown => _stepDownReason is not null || _lineage.Unmet is not null;

    /// <inheritdoc cref="StandbySource.StandbyCommitted"/>
    public Zxid StandbyCommitted => _source?.StandbyCommitted ?? Zxid.Zero;

    /// <summary>Whether this leader has ignored requests because it was not serving yet. If so, it must not start serving, because the learners expect an outcome for each request.</summary>
    public bool HasMissedRequests { get; private set; }

    /// <summary>Whether the tree belongs to a pair.</summary>
    public bool IsPaired => Record is not null;

    /// <summary>Whether ordinary clients are refused at once, because another ensemble serves them.</summary>
    public bool IsStandby => IsPaired && Mode == StandbyMode.Following;

    /// <summary>In a standby: the age of the copy in ms. The copy contains all writes that the active ensemble had acknowledged that long ago. −1 if the age is unknown. Null for any other replica.</summary>
    public long? CopyAge => !IsStandby ? null : _ages.CompleteAt is { } at ? _now.Monotonic - at : -1;

    /// <summary>The number of the switch for which the tree is closed, or null.</summary>
    public long? ClosedForSwitch => IsPaired && Mode == StandbyMode.Closed && _state.Standby?.Switch is not (0 or null) ? _state.Standby.Switch : null;

    /// <summary>Monotonic ms of the next <see cref="Finish"/>, or null.</summary>
    public long? NextDeadline
    {
        get
        {
            if (!IsPaired)
            {
                return IsUncertain ? _certainAt : null;
            }

            // The root tree's replica runs periodic steps even without a leader, so a long gap between steps means that the server was suspended.
            var next = Math.Min(_calls.NextDeadline, _isRoot ? _now.Monotonic + PermissionInterval : long.MaxValue);
            next = Math.Min(next, _permission.NextDeadline);
            if (IsLeader)
            {
                next = Math.Min(Math.Min(next, _nextMessage), Math.Min(_switch.NextDeadline, _roles.NextDeadline));
                next = Math.Min(next, Math.Min(_source?.NextDeadline ?? long.MaxValue, _copier?.NextDeadline ?? long.MaxValue));
            }

            return next == long.MaxValue ? null : next;
        }
    }

    /// <summary>The status for administrators; null without a pair.</summary>
    public StandbyStatus? Status => Record is not { } record ? null : new StandbyStatus(record, Mode, _now.Monotonic < ServesUntil)
    {
        Role = Role,
        LeaseWait = _promotion.LeaseWait,
        CompleteUntil = CopyAges.WallOf(_ages.CompleteAt, _now),
        CompleteAt = _ages.CompleteAt,
        ContactAt = _ages.ContactAt,
        CopiedAt = CopyAges.WallOf(_ages.CopiedAt, _now),
        PassedAt = CopyAges.WallOf(_ages.PassedAt, _now),
        Delay = _copier?.Delay ?? -1,
        LastContact = CopyAges.WallOf(_ages.ContactAt, _now),
        ContactAge = _ages.ContactAt is { } contact ? _now.Monotonic - contact : -1,
        NextGeneration = record.NextOwnGeneration(Math.Max(Generation, record.GenerationOf(_peer.AcceptedEpoch))),
        RemoteCommitted = _copier?.RemoteCommitted ?? Zxid.Zero,
        IsCaughtUp = _copier?.IsCaughtUp ?? false,
        StandbyCommitted = StandbyCommitted,
        IsStandbyConnected = _source?.LastQuestionAt is { } at && _now.Monotonic - at < PermissionInterval,
        ServerListProblem = _isRoot ? record.FindServerListProblem(_peer.Configuration) ?? string.Empty : string.Empty,
        Problem = _copier?.Problem ?? _permission.Problem,
        Inconsistency = MixedHistories.Describe(_tree, _state.Standby, record),
    };

    public StandbyRecord? Record => _isRoot ? _state.Standby : _root.Record;

    /// <summary>
    /// Whether it is unknown if the ensemble belongs to a pair. That is the case when this tree has a record of a pair, but this server's replica of the
    /// root tree has none, perhaps because it is behind. The uncertainty ends after a timeout, or when the root tree's replica has applied the end of the
    /// pair.
    /// </summary>
    private bool IsUncertain => !_isRoot && !IsPaired && _state.Standby is not null && _now.Monotonic < _certainAt;

    /// <summary>The highest known generation.</summary>
    public int Generation =>
        Math.Max(Record?.Generation ?? 0, Math.Max(_permission.HigherGeneration, _isRoot ? 0 : _root.Generation));

    /// <summary>Whether the leader may propose. It proposes nothing after a reconfiguration until that is committed, as in <see cref="ProposalFlowControl.CanPropose"/>.</summary>
    public bool CanPropose => _peer.CanPropose && !_peer.IsReconfiguring;

    /// <summary>
    /// The generation for the other ensemble, which never forgets it. If a leader then truncated the record, each
    /// ensemble would follow the other forever.
    /// </summary>
    private int ReportedGeneration => MayBeUncommitted ? 0 : Generation;

    private bool MayBeUncommitted =>
        _isRoot ? IsPaired && _peer.LastCommitted < _state.LastApplied : _root.MayBeUncommitted;

    private long ServesUntil => _permission.ServesUntil;

    /// <summary>The generation of this tree's own record; 0 if the tree has no record of this pair.</summary>
    public int OwnGeneration => _state.Standby is { } own && own.Pair == Record?.Pair ? own.Generation : 0;

    /// <summary>Whether this tree has written the current record. That record is the first transaction of a generation, so the promotions listed in it mark exactly where the histories of the two ensembles diverge.</summary>
    public bool HasPresentRecord => Record is { } record && OwnGeneration >= record.Generation;

    public bool IsLeader => _peer.Role == ReplicaRole.Leading && _peer.Phase == ZabPhase.Broadcast;

    public StandbyMode Mode
    {
        get
        {
            var own = _state.Standby;
            if (Record is not { } record)
            {
                return StandbyMode.None;
            }

            return Generation > record.Generation || record.IsDetached ? StandbyMode.Following
                : own?.Pair == record.Pair && own.Generation > record.Generation ? StandbyMode.Closed
                : !record.IsActive ? StandbyMode.Following
                : own?.Pair == record.Pair && own.Generation == record.Generation && own.Switch != 0 ? StandbyMode.Closed
                : StandbyMode.Active;
        }
    }

    /// <summary>Begins a step.</summary>
    public void Begin(Now now, List<Effect> effects)
    {
        var before = _now.Monotonic;
        (_now, _effects) = (now, effects);
        _certainAt ??= now.Monotonic + StandbyPermission.Lifetime;
        OnRecordChanged(isApplied: false);
        _copier?.Begin(now, effects);
        if (!IsPaired)
        {
            return;
        }

        _calls.Tick(now.Monotonic);
        _promotion.Observe(Record!);
        if (_isRoot && before != 0 && now.Monotonic - before > StandbyPermission.Lifetime)
        {
            // Treat a suspension like a restart: this server's ticket and queued messages may predate a promotion of the other ensemble.
            _permission.Revoke();
            _promotion.Cancel();
            _stepDownReason = Suspended;
        }
    }

    /// <summary>Whether this replica may serve clients.</summary>
    /// <param name="isServing">Whether the replica is serving now. A tree that is closed for a switch keeps its clients until the switch is decided.</param>
    public bool MayServe(bool isServing)
    {
        if (!isServing && ((_permission.AwaitsLeader && IsPaired) || _stepDownReason is not null || IsUncertain
            || _claims.Due is not null))
        {
            return false;
        }

        return !IsPaired || (_now.Monotonic < ServesUntil && Mode switch
        {
            StandbyMode.Active => isServing || HasPresentRecord,
            StandbyMode.Closed => isServing && ClosedForSwitch is not null,
            _ => false,
        });
    }

    /// <summary>Requests a step-down at the end of this step: a leader stops leading, and a learner leaves its leader.</summary>
    public void Leave(string reason) => _stepDownReason ??= reason;

    /// <summary>Handles a change of the role or phase.</summary>
    public void OnRoleChanged(ZabPhase phase)
    {
        EndLeadership();
        OnRecordChanged(isApplied: false);
        _wasPaired = IsPaired;
        _permission.AwaitsLeader = IsPaired && phase == ZabPhase.Broadcast && _peer.Role != ReplicaRole.Leading;
        _nextMessage = _now.Monotonic;
        _permission.AskSoon();
        if (IsPaired && _lineage.MustStore && _lineage.IsRestoredInPair)
        {
            // This server may have kept running while the others lost their disks. The standby may have what they had.
            _permission.Revoke();
        }

        if (IsLeader && Mode == StandbyMode.Active && !Record!.IsComplete)
        {
            // No permission is needed: the standby has no complete copy yet, so it cannot have replaced this ensemble.
            _permission.Grant();
        }
    }

    /// <summary>Handles a message of another server. Returns false if it is not meant for this class.</summary>
    public bool TryReceive(ReadOnlyMemory<byte> message)
    {
        switch (message.IsEmpty ? 0 : (ForwardingMessageKind)message.Span[0])
        {
            case ForwardingMessageKind.Permitted:
                if (_stepDownReason is null && (!IsLeader || Record is { AwaitsReturn: true, IsActive: true }))
                {
                    _permission.AwaitsLeader = false;
                    _permission.OnReceived();
                }

                return true;
            case ForwardingMessageKind.Copied:
                _ages.Read(new CompactReader(message.Span[1..]), _now);
                return true;
            default:
                return false;
        }
    }

    /// <summary>Records that a learner has sent requests while this leader was not serving.</summary>
    public void OnRequestMissed() => HasMissedRequests = true;

    /// <summary>Schedules an immediate message to the learners, because a newly synchronized learner needs permission before it serves clients.</summary>
    public void OnLearnerJoined() => _nextMessage = _now.Monotonic;

    /// <summary>Handles an applied transaction.</summary>
    public void OnApplied(OpCode type)
    {
        if (type == OpCode.StandbyChange)
        {
            OnRecordChanged(isApplied: _peer.Phase == ZabPhase.Broadcast);
        }
    }

    /// <summary>Handles a new record of the pair.</summary>
    /// <param name="isApplied">Whether this server applied the record's transaction during the broadcast phase. Otherwise the record comes from a leader's state, or from the log at the start of a leadership.</param>
    private void OnRecordChanged(bool isApplied)
    {
        var (before, record) = (_knownRecord, _state.Standby);
        _knownRecord = record;
        if (!ReferenceEquals(before, record) || _restoresSeen != _state.Restores)
        {
            _restoresSeen = _state.Restores;
            _lineage.Refresh();
            if (_isRoot && (record?.Pair != before?.Pair || record is { IsDetached: true }))
            {
                _promotion.Cancel();
                (_permission.HigherGeneration, _treesCopied) = (0, false);
            }
        }

        if (!_isRoot || ReferenceEquals(before, record) || (before?.Pair == record?.Pair && before?.Generation == record?.Generation))
        {
            return;
        }

        if (before?.Pair != record?.Pair)
        {
            ForgetPair();
        }

        BeginGeneration();
        _permission.Revoke();
        if (record is null || record.Generation >= _permission.HigherGeneration)
        {
            _permission.HigherGeneration = 0;
        }

        if (record is { IsActive: true } && before is null && isApplied)
        {
            // An ensemble that served without a standby continues to serve.
            _permission.Grant();
        }
        else if (record is not null && _promotion.TryComplete(record.Generation))
        {
            _permission.Grant();
            if (IsLeader)
            {
                Leave("the promotion is complete: the next leader serves clients");
            }
        }
    }

    /// <summary>
    /// Discards what this server has learned in its last pair, and the requests that it has sent there. Each pair
    /// counts its generations from 1, so a late response would look like a promotion, or would grant a lease.
    /// </summary>
    private void ForgetPair()
    {
        DropCopier();
        _calls.Forget();
        _permission.ForgetPair();
        ServerLists.Forget();
        _source?.End(_effects);
        _source = null;
        _lineage.ForgetPair();
    }

    private void BeginGeneration()
    {
        _switch.Reset();
        _nextMessage = _now.Monotonic;
        _permission.AskSoon();
        _ages.Reset();
    }

    /// <summary>Handles an input that concerns the pair.</summary>
    public void Handle(ReplicaInput.Pair input, bool isServing)
    {
        switch (input)
        {
            case ReplicaInput.RemoteAsked asked:
                OnAsked(asked.Ticket, asked.Question, isServing);
                break;
            case ReplicaInput.RemoteAnswered answered:
                DropUnusedCopier();
                if (_calls.OnAnswered(answered.Ticket, answered.Answer) == StandbyAnswer.NotInPair)
                {
                    _claims.Send();
                }

                break;
            case ReplicaInput.TransactionsReached reached:
                _copier?.OnTransactionsReached(reached.Ticket, reached.Result);
                break;
            case ReplicaInput.AloneSaved saved:
                _copier?.OnAloneSaved(saved.Ticket, saved.Problem);
                break;
            case ReplicaInput.RootStandbyChanged changed:
                OnRootChanged(changed.State);
                break;
            case ReplicaInput.StandbyCommanded commanded:
                OnCommanded(commanded.Ticket, commanded.Command, isServing);
                break;
            default:
                throw new InvariantViolationException($"unknown input {input.GetType().Name}");
        }
    }

    /// <summary>Handles a request from the other ensemble.</summary>
    private void OnAsked(long ticket, ReadOnlyMemory<byte> input, bool isServing)
    {
        StandbyQuestion question;
        try
        {
            question = StandbyQuestion.Decode(input.Span);
        }
        catch (FormatException e)
        {
            Refuse(ticket, e.Message);
            return;
        }

        if (question is StandbyQuestion.Claim claim)
        {
            _claims.Receive(claim);
            Refuse(ticket, "the claim has been received");
        }
        else if (Record is not { } record || record.Pair != question.Pair)
        {
            _effects.Add(new ReplicaEffect.AnswerRemote(ticket, StandbyAnswer.NotInPair.Encode()));
        }
        else if (question is StandbyQuestion.Permission permission)
        {
            AnswerPermission(ticket, _permission.FindObjection(record, permission, isServing));
        }
        else if (record.IsDetached)
        {
            Refuse(ticket, StandbyAnswer.DescribeDetached(record.Own));
        }
        else if (question is StandbyQuestion.FindServer find)
        {
            StandbyAnswer answer = record.Own.Servers.FirstOrDefault(s => s.Id == find.Server).Address is { } address
                ? new StandbyAnswer.Found(address)
                : new StandbyAnswer.Refused(ReportedGeneration, null, $"server {find.Server} is not recorded yet");
            _effects.Add(new ReplicaEffect.AnswerRemote(ticket, answer.Encode()));
        }
        else if (question is StandbyQuestion.Servers servers)
        {
            ServerLists.OnReported(record, servers, isServing);
            AnswerPermission(ticket, null);
        }
        else if (_source is null || !IsLeader)
        {
            Refuse(ticket, $"server {_self} does not lead the tree");
        }
        else if (question.Generation > record.Generation)
        {
            // The other ensemble is active according to a record that this server does not have yet.
            Refuse(ticket, $"generation {question.Generation} is not known here yet");
        }
        else if (question is StandbyQuestion.Fetch or StandbyQuestion.Copy && (OwnGeneration == 0 || (Mode == StandbyMode.Active && (!HasPresentRecord || _now.Monotonic >= ServesUntil))))
        {
            // Serve no data until this tree has the current record and permission. Without the current record, the standby could not distinguish a copy
            // from its own data, and would not learn that a promotion has replaced some of its transactions. Without permission, this ensemble may have
            // been restored from a backup that is older than the standby.
            Refuse(ticket, $"tree {_tree} does not serve generation {record.Generation} yet");
        }
        else if (question is StandbyQuestion.Fetch fetch)
        {
            _source.Fetch(ticket, fetch, _now.Monotonic);
        }
        else if (question is StandbyQuestion.Copy copy)
        {
            _source.Copy(ticket, copy, record, _now.Monotonic);
        }
        else if (question.Generation < Generation || Mode == StandbyMode.Following || _now.Monotonic >= ServesUntil)
        {
            // Only an active ensemble can confirm that it has acknowledged no later writes. If the requesting ensemble was replaced and does not know it yet, it learns that from this response.
            Refuse(ticket, "this ensemble is not active");
        }
        else
        {
            _source.Position(ticket, _now.Monotonic);
        }
    }

    /// <summary>Handles the result of a log read for the other ensemble.</summary>
    public void OnLogRead(ZabInput.LogRead read) => _source?.OnLogRead(read, _now.Monotonic);

    /// <summary>Proposes copied transactions that had to wait. Call it before the proposals are flushed.</summary>
    public void ContinueCopying()
    {
        DropUnusedCopier();
        _copier?.ContinueProposing();
    }

    /// <summary>Handles a state change of the root tree's replica.</summary>
    private void OnRootChanged(RootStandbyState state)
    {
        var before = _root;
        _root = state;
        _lineage.SetRoot(state.Lineage, state.LineageStoredAt);
        if (IsLeader && before.Record is null && before.Lineage != state.Lineage && !IsPaired)
        {
            Leave("this leader's transactions must know that the ensemble was promoted, detached or restored");
        }

        if (state.Record?.Pair != before.Record?.Pair)
        {
            ForgetPair();
        }

        _certainAt = before.Record is not null ? _now.Monotonic : _certainAt;
        if (state.Record?.Pair != before.Record?.Pair || state.Record?.Generation != before.Record?.Generation || state.Generation > before.Generation)
        {
            BeginGeneration();
        }

        if (state.Record is { IsActive: true } record && state.Generation == record.Generation)
        {
            // A tree that served without a standby continues to serve.
            if (before.Record is null && _peer.Phase == ZabPhase.Broadcast)
            {
                _permission.Grant();
            }
        }
        else
        {
            _permission.Revoke();
        }
    }

    /// <summary>Carries out a command.</summary>
    private void OnCommanded(long ticket, StandbyCommand command, bool isServing)
    {
        var result = command switch
        {
            StandbyCommand.GiveTicket give =>
                _promotion.GiveTicket(give.Number, isServing || (Mode == StandbyMode.Active && _permission.IsHeld)),
            StandbyCommand.Promote promote => _promotion.Begin(promote),
            _ when !IsLeader => CommandResult.Refused($"server {_self} does not lead the tree"),
            _ when _commands.IsFull => CommandResult.Refused("too many commands are in progress"),
            StandbyCommand.SetRecord or StandbyCommand.LeavePair or StandbyCommand.Reconfigure
                when !_isRoot || !CanPropose || IsChanging =>
                CommandResult.Refused("the root tree cannot change its record now: try again"),
            StandbyCommand.SetRecord { Record: { } record } => _roles.Join(ticket, record),
            StandbyCommand.SetRecord =>
                IsPaired ? _roles.Leave(ticket, new(Record!.Pair, Role, PairRole.Alone)) : CommandResult.Done,
            StandbyCommand.LeavePair leave => _roles.Leave(ticket, leave),
            StandbyCommand.Reconfigure change => _reconfiguration.Propose(ticket, change, _now.Wall),
            StandbyCommand.SetTreesCopied copied => SetTreesCopied(copied),
            StandbyCommand.Switch change => _switch.Begin(ticket, change.Number, isServing, _now.Monotonic),
            StandbyCommand.SetTreesClosed closed => _switch.SetTreesClosed(closed),
            StandbyCommand.Close close => _switch.Close(ticket, close.Number, isServing),
            StandbyCommand.Reopen reopen => _switch.Reopen(ticket, reopen.Number, _now.Monotonic < _root.ServesUntil),
            StandbyCommand.ConfirmFailed failed => _switch.ConfirmFailed(ticket, failed.Number),
            _ => throw new InvariantViolationException($"unknown command {command.GetType().Name}"),
        };
        if (!result.IsPending)
        {
            _commands.Complete(ticket, result.Refusal);
        }
    }

    /// <inheritdoc cref="Promotion.OnElected"/>
    public void OnElected() => _promotion.OnElected();

    /// <inheritdoc cref="Promotion.MayPromise"/>
    public bool MayPromise(Epoch epoch) => _promotion.MayPromise(epoch);

    /// <summary>Advances the operations in progress. Call it at the end of each step, when all proposals are in the log.</summary>
    /// <param name="isServing">Whether this replica serves clients.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Finish(bool isServing, List<Effect> effects)
    {
        if (_claims.Due is { } claimed && CanPropose && !_commands.HasProposals)
        {
            ProposeRecord(claimed, 0);
        }

        _wasPaired |= IsPaired || _lineage.Lineage != default;
        if (!_wasPaired && _reported is null && _commands.IsIdle && (_isRoot || _state.Standby is null))
        {
            return;
        }

        _effects = effects;
        if (IsLeader)
        {
            ContinueLeading(isServing);
            if (IsPaired)
            {
                InformLearners(isServing);
            }
        }

        _permission.Continue(effects);
        var until = Mode == StandbyMode.Active && !_lineage.MustStore ? ServesUntil : 0;
        var state = new RootStandbyState(Record, Generation, until)
        {
            Lineage = _lineage.Lineage,
            LineageStoredAt = _lineage.StoredAt,
            MayBeUncommitted = MayBeUncommitted,
        };
        if (_isRoot && state != _reported)
        {
            _reported = state;
            effects.Add(new ReplicaEffect.StandbyChanged(state));
        }

        // The host signs requests with the key of the reported record, so they follow the report.
        _calls.Flush(effects);
        _commands.Flush(effects);
    }

    /// <summary>Returns and clears the reason why this server must step down; null if it need not.</summary>
    public string? TakeStepDownReason()
    {
        var reason = _stepDownReason;
        _stepDownReason = null;
        return reason;
    }

    private const string Suspended = "this server was suspended";

    private void ContinueLeading(bool isServing)
    {
        if (_copier?.Demand is { } ofCopier && (Role != PairRole.Standby || _roles.IsLeaving))
        {
            // A copied state may contain a switch, and so end the copying. The learners still lack that state.
            _lineage.Demand(ofCopier);
            return;
        }

        _commands.OnApplied(_state.LastApplied);
        if (_commands.AreConfirming)
        {
            _peer.BeginConfirmation(_effects);
            _commands.OnConfirmed(_peer.ConfirmedRound, _switch.FindProgress);
        }

        _roles.Continue(isServing, _now);
        if (Record is not { } record)
        {
            _source?.End(_effects);
            _source = null;
            var hasEnded = !_isRoot && _state.Standby is not null && isServing && !_commands.HasProposals;
            if (hasEnded && CanPropose && !IsSteppingDown && _lineage.TryStore(_now.Wall))
            {
                ProposeRecord(null, 0);
            }

            return;
        }

        _source ??= new StandbySource(_state, _peer);
        if (_promotion.Continue(record) is { } promoted)
        {
            DropCopier();
            ProposeRecord(promoted, 0);
            return;
        }

        switch (Mode)
        {
            case StandbyMode.Following:
                Copy(record);
                break;
            case StandbyMode.Active:
                DropCopier();
                ContinueActive(record);
                break;
            default:
                DropCopier();
                break;
        }

        _source.Flush(_now.Monotonic, IsHolding, _effects);
        if (_source.Demand is { } demand)
        {
            _lineage.Demand(demand);
        }

        _commands.OnCopied(_source.StandbyCommitted, _peer.LastProposed);
    }

    private void DropUnusedCopier()
    {
        if (_copier is not null && (Role != PairRole.Standby || _roles.IsLeaving))
        {
            DropCopier();
        }
    }

    private void DropCopier()
    {
        // A copier that requires a step-down stays until the leadership has ended.
        if (_copier is { Demand: null })
        {
            _copier = null;
            _calls.Forget();
            _peer.AbandonCopiedState(_effects);
        }
    }

    private void Copy(StandbyRecord record)
    {
        if (_commands.HasProposals || _roles.IsLeaving || record.IsDetached || IsSteppingDown)
        {
            // Either this ensemble leaves the pair, or this leader is stepping down and the next leader will copy.
            return;
        }

        _copier ??= new StandbyCopier(_tree, _rangeBytes, _state, _peer, _calls);
        _copier.Continue(record, Generation, _treesCopied && _copier.IsCaughtUp, _now, _effects);
        _ages.Update(_copier);
        if (_isRoot)
        {
            ServerLists.ContinueStandby(record);
        }

        _permission.HigherGeneration = Math.Max(_permission.HigherGeneration, _copier.HigherGeneration);
        if (_copier.Demand is { } demand)
        {
            _lineage.Demand(demand);
        }
    }

    private void ContinueActive(StandbyRecord record)
    {
        if (!_isRoot && _now.Monotonic >= _root.ServesUntil)
        {
            return;
        }

        var isPromoted = !_isRoot && record.LastPromotion > OwnGeneration;
        if ((isPromoted || (_isRoot && record.LastPromotion > 0)) && _peer.CurrentEpoch < record.PromotionEpoch(record.LastPromotion))
        {
            _lineage.Demand(new(
                record.PromotionEpoch(record.LastPromotion),
                "another ensemble was replaced, and may have used greater epochs: a new epoch is needed"));
            return;
        }

        if (!_permission.TryAcquire(record, isPromoted))
        {
            return;
        }

        if (_lineage.MustStore)
        {
            // The standby has nothing newer, so the writes after the restored copy are lost in both ensembles.
            if (CanPropose && !IsSteppingDown)
            {
                _lineage.TryStore(_now.Wall);
            }

            return;
        }

        var isNewEpoch = _peer.LastLogged.Epoch < record.ActiveEpoch(record.Generation) && _peer.CurrentEpoch >= record.ActiveEpoch(record.Generation);
        if (!_commands.HasProposals && CanPropose)
        {
            if (!HasPresentRecord || isNewEpoch || _state.Standby!.IsComplete != record.IsComplete)
            {
                // The record is the first transaction of a generation, and the first in its active epochs. It shows the standby that its own earlier transactions are replaced.
                ProposeRecord(RecordOfTree(record), 0);
            }
            else if (_isRoot && (!record.IsComplete || record.AwaitsReturn) && _source!.IsStandbyComplete
                && _permission.HasLease)
            {
                // From now on this ensemble needs a lease, if the pair uses leases.
                ProposeRecord(record with { IsComplete = true, AwaitsReturn = false }, 0);
            }
            else if (_isRoot && record.IsEnding && !_roles.IsLeaving)
            {
                // The departure has failed, and this ensemble has obeyed the lease throughout.
                ProposeRecord(record with { IsEnding = false }, 0);
            }
        }

        if (_isRoot)
        {
            ServerLists.ContinueActive(record, _source!.StandbyCommitted);
        }

        _switch.Continue(record, _source!.StandbyCommitted, _now.Monotonic);
    }

    /// <summary>Grants and renews the learners' permission to serve clients. In a standby, sends the learners the age of the copy, so that the next leader knows it.</summary>
    private void InformLearners(bool isServing)
    {
        _nextMessage = isServing && !_wasServing ? _now.Monotonic : _nextMessage;
        _wasServing = isServing;
        if (_now.Monotonic < _nextMessage)
        {
            return;
        }

        var isStandby = Mode == StandbyMode.Following;
        _nextMessage = _now.Monotonic + (isStandby ? CopyInterval : PermissionInterval);
        if (!isStandby && _permission.IsHeld)
        {
            _permission.Renew();
        }

        if (!isServing && !isStandby)
        {
            return;
        }

        var message = new ArrayBufferWriter<byte>(17);
        var writer = new CompactWriter(message);
        writer.Byte((byte)(isServing ? ForwardingMessageKind.Permitted : ForwardingMessageKind.Copied));
        if (!isServing)
        {
            _ages.Write(writer, _now);
        }

        foreach (var learner in _peer.Learners)
        {
            if (learner.IsSynchronized)
            {
                _peer.SendApplication(learner.Server, message.WrittenMemory, _effects);
            }
        }
    }

    /// <summary>Returns the record for this tree: the root tree's record, with this tree's own promotions.</summary>
    public StandbyRecord RecordOfTree(StandbyRecord record) =>
        _isRoot ? record : StandbyRecordRules.ForTree(record, _state.Standby, OwnGeneration, _peer.LastProposed);

    private void AnswerPermission(long ticket, string? problem)
    {
        if (problem is null)
        {
            _effects.Add(new ReplicaEffect.AnswerRemote(ticket, new StandbyAnswer.Permitted().Encode()));
        }
        else
        {
            Refuse(ticket, problem);
        }
    }

    private CommandResult SetTreesCopied(StandbyCommand.SetTreesCopied command)
    {
        _treesCopied = command.AreCopied;
        return CommandResult.Done;
    }

    /// <summary>Proposes a record, and completes a command when it is applied.</summary>
    public Zxid ProposeRecord(StandbyRecord? record, long ticket)
    {
        var zxid = _peer.NextZxid;
        Propose(StandbyTranslation.Encode(record, _now.Wall));
        _commands.AwaitCommit(ticket, zxid);
        return zxid;
    }

    private void Refuse(long ticket, string reason)
    {
        var answer = new StandbyAnswer.Refused(ReportedGeneration, _peer.Leader == _self ? null : _peer.Leader, reason);
        _effects.Add(new ReplicaEffect.AnswerRemote(ticket, answer.Encode()));
    }

    /// <summary>
    /// Discards the state and the pending requests of the last leadership, so that a late permission does not count for the next leadership. A step-down
    /// that was requested because the server was suspended stays pending. So it also ends a role that was started by a message which was queued during the
    /// suspension.
    /// </summary>
    private void EndLeadership()
    {
        _commands.End(_switch.Ticket);
        _switch.Reset();
        _roles.End(PendingCommands.Interrupted);
        _permission.EndLeadership();
        ServerLists.Forget();
        _calls.Forget();
        _source?.End(_effects);
        (_source, _copier, _treesCopied, _wasServing, HasMissedRequests) = (null, null, false, false, false);
        _stepDownReason = _stepDownReason == Suspended ? Suspended : null;
    }
}
