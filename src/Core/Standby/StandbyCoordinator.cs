using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Manages this replica's role in a pair of ensembles: an active ensemble and its standby. It decides whether the
/// replica may serve clients. It joins a pair, and passes everything else to the <see cref="PairMembership"/> and its
/// <see cref="PairLeadership"/>.
/// </summary>
/// <remarks>
/// <c>docs/inside/recovery.md</c> describes the protocol and its terms: generation, permission, planned switch and
/// promotion. "The record" in this class is the <see cref="StandbyRecord"/> that describes the pair. A replica starts
/// serving at most once per leadership, because the leader and its learners match outcomes to requests by their order.
/// A server that must stop serving therefore steps down as leader, or leaves its leader.
/// </remarks>
internal sealed class StandbyCoordinator
{
    private const string NoPair = "this ensemble belongs to no pair: check 'gk standby status'";

    private const string AwaitsPair = "this ensemble refuses clients until it has joined a pair: "
        + "run 'gk standby follow', or remove standby.required";

    private readonly bool _requiresPair;
    private readonly ReplicaState _state;
    private readonly ZabPeer _peer;
    private readonly TreeLineage _lineage;
    private readonly PairContext _pair;
    private readonly RemoteCalls _calls;
    private readonly PendingCommands _commands;
    private readonly DetachedReconfiguration _reconfiguration;
    private readonly PairClaims _claims;
    private readonly PairServices _services;
    private PairInputs _inputs = new(default, [], new RootStandbyState(null, 0, long.MaxValue));
    private PairMembership? _member;
    private StandbyRecord? _knownRecord;
    private RootStandbyState? _reported;
    private bool _wasPaired;
    private long? _certainAt;
    private int _restoresSeen = -1;

    /// <param name="options">The tree.</param>
    /// <param name="state">The replicated state.</param>
    /// <param name="peer">Proposes copied transactions and records.</param>
    /// <param name="lineage">Receives the demands for later epochs.</param>
    /// <param name="host">Information from the host about matters outside this replica.</param>
    /// <param name="propose">Proposes a transaction on the leader.</param>
    /// <param name="firstTicket">Greater than all tickets of earlier cores.</param>
    public StandbyCoordinator(
        ReplicaOptions options,
        ReplicaState state,
        ZabPeer peer,
        TreeLineage lineage,
        ReplicaHostInfo host,
        Action<ReadOnlyMemory<byte>> propose,
        long firstTicket)
    {
        (_state, _peer, _lineage, _knownRecord) = (state, peer, lineage, state.Standby);
        _pair = new(options.Tree, state, peer, () => _inputs, () => _member?.Permission.HigherGeneration ?? 0);
        _requiresPair = options.RequiresPair;
        _calls = new RemoteCalls(firstTicket);
        _commands = new PendingCommands(_pair, peer, propose);
        _reconfiguration = new DetachedReconfiguration(options, state, peer, host, _commands);
        _claims = new PairClaims(_pair, peer, lineage, _calls, options.Secret);
        DeletedTrees = new DeletedTreeFloor(state);
        StepDown = new StepDownRequest(lineage);
        ServerLists = new PairServerLists(_pair, state, peer, _calls, _commands);
        _services = new PairServices(
            _pair, state, peer, lineage, _calls, _commands, StepDown, ServerLists, options.StandbyRangeBytes);
    }

    /// <summary>The record, and what follows from it.</summary>
    public PairContext Pair => _pair;

    /// <summary>The membership of the present pair; null without one.</summary>
    public PairMembership? Member => _pair.IsPaired ? _member ??= new PairMembership(_services) : null;

    /// <summary>The present leadership within that pair, or null.</summary>
    public PairLeadership? Leadership => Member?.Leadership;

    public StepDownRequest StepDown { get; }

    /// <summary>In the root tree: the floor that it reports to new trees.</summary>
    public DeletedTreeFloor DeletedTrees { get; }

    /// <summary>See <see cref="ReplicaStatus.ClientRefusal"/>. The lineage keeps the id of an ended pair.</summary>
    public string? ClientRefusal => _lineage.IsRestoring ? RestoreSession.Unfinished
        : _requiresPair && !_pair.IsPaired && _lineage.Lineage.Id == 0 ? AwaitsPair
        : null;

    /// <summary>The rules for changes of the active ensemble's servers.</summary>
    public PairServerLists ServerLists { get; }

    /// <inheritdoc cref="PairLeadership.IsHolding"/>
    public bool IsHolding => Leadership is { IsHolding: true };

    /// <inheritdoc cref="PairLeadership.IsChanging"/>
    public bool IsChanging => Leadership?.IsChanging ?? _commands.HasProposals;

    /// <summary>What the pair determines about the epochs of this tree.</summary>
    public PairEpochs Epochs => _pair.Record is { } record
        ? new(record, _pair.Mode, _pair.Generation, Member!.Promotion.Generation, _pair.HasPresentRecord, IsChanging)
        : new() { IsRecorded = !IsUncertain, IsChanging = IsChanging };

    /// <summary>
    /// Whether this leader has ignored requests because it was not serving yet. If so, it must not start serving,
    /// because the learners expect an outcome for each request.
    /// </summary>
    public bool HasMissedRequests { get; private set; }

    /// <summary>
    /// In a standby: the age of the copy in ms. The copy contains all writes that the active ensemble had acknowledged
    /// that long ago. −1 if the age is unknown. Null for any other replica.
    /// </summary>
    public long? CopyAge =>
        _pair.Mode != StandbyMode.Following ? null : Member!.Ages.CompleteAt is { } at ? _pair.Now.Monotonic - at : -1;

    /// <summary>Monotonic ms of the next <see cref="Finish"/>, or null.</summary>
    public long? NextDeadline => Member?.NextDeadline is not { } next ? IsUncertain ? _certainAt : null
        : next == long.MaxValue ? null : next;

    /// <summary>
    /// Whether it is unknown if the ensemble belongs to a pair. That is the case when this tree has a record of a pair,
    /// but this server's replica of the root tree has none, perhaps because it is behind. The uncertainty ends after a
    /// timeout, or when the root tree's replica has applied the end of the pair.
    /// </summary>
    private bool IsUncertain =>
        !_pair.IsRoot && !_pair.IsPaired && _state.Standby is not null && _pair.Now.Monotonic < _certainAt;

    /// <summary>Begins a step.</summary>
    public void Begin(Now now, List<Effect> effects)
    {
        var before = _inputs.Now.Monotonic;
        _inputs = _inputs with { Now = now, Effects = effects };
        _certainAt ??= now.Monotonic + StandbyPermission.Lifetime;
        OnRecordChanged(isApplied: false);
        Member?.Begin(before);
    }

    /// <summary>Whether this replica may serve clients.</summary>
    /// <param name="isServing">
    /// Whether the replica is serving now. A tree that is closed for a switch keeps its clients until the switch is
    /// decided.
    /// </param>
    public bool MayServe(bool isServing) =>
        (isServing || !(StepDown.IsRequested || IsUncertain || _claims.Due is not null))
        && Member?.MayServe(isServing) != false;

    /// <summary>Handles a change of the role or phase.</summary>
    public void OnRoleChanged(ZabPhase phase)
    {
        _commands.End();
        _member?.EndRole();
        StepDown.OnRoleChanged();
        OnRecordChanged(isApplied: false);
        (_wasPaired, HasMissedRequests) = (_pair.IsPaired, false);
        Member?.BeginRole(phase);
    }

    /// <summary>Handles a message of another server. Returns false if it is not meant for this class.</summary>
    public bool TryReceive(ReadOnlyMemory<byte> message)
    {
        switch (message.IsEmpty ? 0 : (ForwardingMessageKind)message.Span[0])
        {
            case ForwardingMessageKind.Permitted:
                Member?.OnPermitted();
                return true;
            case ForwardingMessageKind.Copied:
                Member?.Ages.Read(new CompactReader(message.Span[1..]), _pair.Now);
                Member?.Ages.ReportOvertaking(_pair.Effects);
                if (_pair.Root.IsMarked && Member is { Ages.IsLeaderUnmarked: true })
                {
                    _pair.Effects.Add(new ReplicaEffect.CopyJudged(MayBeNewer: false));
                }

                return true;
            default:
                return false;
        }
    }

    /// <summary>Records that a learner has sent requests while this leader was not serving.</summary>
    public void OnRequestMissed() => HasMissedRequests = true;

    /// <summary>Handles an applied transaction.</summary>
    public void OnApplied(OpCode type)
    {
        if (type == OpCode.StandbyChange)
        {
            OnRecordChanged(isApplied: _peer.Phase == ZabPhase.Broadcast);
        }
    }

    /// <summary>Handles an input that concerns the pair.</summary>
    public void Handle(ReplicaInput.Pair input, bool isServing)
    {
        switch (input)
        {
            case ReplicaInput.RemoteAsked asked:
                if (Answer(asked.Ticket, asked.Question, isServing) is { } answer)
                {
                    _pair.Effects.Add(new ReplicaEffect.AnswerRemote(asked.Ticket, answer.Encode()));
                }

                break;
            case ReplicaInput.RemoteAnswered answered:
                Leadership?.DropUnusedCopier();
                if (_calls.OnAnswered(answered.Ticket, answered.Answer)
                    is StandbyAnswer.Refused { Kind: RefusalKind.NotInPair })
                {
                    _claims.Send();
                }

                break;
            case ReplicaInput.RemoteReceiving receiving:
                Leadership?.DropUnusedCopier();
                _calls.OnReceiving(receiving.Ticket, _pair.Now.Monotonic);
                break;
            case ReplicaInput.TransactionsReached reached:
                Leadership?.OnTransactionsReached(reached.Ticket, reached.Result);
                break;
            case ReplicaInput.AloneSaved saved:
                Leadership?.Copier?.OnAloneSaved(saved.Ticket, saved.Problem);
                break;
            case ReplicaInput.RootStandbyChanged own when _pair.IsRoot:
                _inputs = _inputs with
                {
                    Root = _inputs.Root with { HasCopyMark = own.State.HasCopyMark, IsMarked = own.State.IsMarked },
                };
                break;
            case ReplicaInput.RootStandbyChanged changed:
                OnRootChanged(changed.State);
                break;
            case ReplicaInput.StandbyCommanded commanded:
                if (Command(commanded.Ticket, commanded.Command, isServing) is { IsPending: false } result)
                {
                    _commands.Complete(commanded.Ticket, result.Refusal);
                }

                break;
            default:
                throw new InvariantViolationException($"unknown input {input.GetType().Name}");
        }
    }

    /// <summary>
    /// Advances the operations in progress. Call it at the end of each step, when all proposals are in the log.
    /// </summary>
    /// <param name="isServing">Whether this replica serves clients.</param>
    public void Finish(bool isServing)
    {
        var effects = _inputs.Effects;
        if (_claims.Due is { } claimed && _pair.CanPropose && !_commands.HasProposals)
        {
            _commands.ProposeRecord(claimed, 0);
        }

        _wasPaired |= _pair.IsPaired || _lineage.Lineage != default
            || (_pair.IsRoot && _lineage.Floor != default);
        _wasPaired |= DeletedTrees.Value != default;
        if (!_wasPaired && _reported is null && _commands.IsIdle && (_pair.IsRoot || _state.Standby is null))
        {
            return;
        }

        if (Leadership is { } leadership)
        {
            leadership.Continue(_pair.Record!, isServing);
            leadership.InformLearners(isServing);
        }
        else if (_pair.IsLeader)
        {
            ContinueAlone(isServing);
        }

        Member?.Permission.Continue(effects);
        var until = _pair.Mode == StandbyMode.Active && !_lineage.MustStore ? Member!.Permission.ServesUntil : 0;
        var state = new RootStandbyState(_pair.Record, _pair.Generation, until)
        {
            Lineage = _lineage.Lineage,
            Floor = Epoch.Max(_lineage.SharedFloor, DeletedTrees.Value),
            IsRestoring = _lineage.IsRestoring,
            Epoch = _pair.IsPaired ? _state.LastApplied.Epoch : default,
            MayBeUncommitted = _pair.MayBeUncommitted,
        };
        if (_pair.IsRoot && state != _reported)
        {
            _reported = state;
            effects.Add(new ReplicaEffect.StandbyChanged(state));
        }

        // The host signs requests with the key of the reported record, so they follow the report.
        _calls.Flush(effects);
        _commands.Flush(effects);
    }

    /// <summary>Handles a new record of the pair.</summary>
    /// <param name="isApplied">
    /// Whether this server applied the record's transaction during the broadcast phase. Otherwise the record comes from
    /// a leader's state, or from the log at the start of a leadership.
    /// </param>
    private void OnRecordChanged(bool isApplied)
    {
        var (before, record) = (_knownRecord, _state.Standby);
        _knownRecord = record;
        if (!ReferenceEquals(before, record) || _restoresSeen != _state.Restores)
        {
            if (_pair.IsRoot && before is null && record is { IsActive: false } && _restoresSeen != _state.Restores)
            {
                // An empty server learns only from the received state that it may be a standby's full copy.
                _pair.Effects.Add(new ReplicaEffect.CopyJudged(MayBeNewer: true));
            }

            _restoresSeen = _state.Restores;
            _lineage.Refresh();
            if (_pair.IsRoot && record is { IsDetached: true })
            {
                Member!.OnDetached();
            }
        }

        if (_pair.IsRoot && (before?.Pair, before?.Generation) != (record?.Pair, record?.Generation))
        {
            EndMembershipOf(before);
            Member?.OnGenerationRecorded(hasServed: before is null && isApplied);
        }
    }

    /// <summary>Handles a state change of the root tree's replica.</summary>
    private void OnRootChanged(RootStandbyState state)
    {
        var before = _inputs.Root;
        _inputs = _inputs with { Root = state };
        _lineage.SetRoot(state);
        if (_pair.IsLeader && before.Record is null && before.Lineage != state.Lineage && !_pair.IsPaired)
        {
            StepDown.Request(
                "this leader's transactions must know that the ensemble was promoted, detached or restored");
        }

        EndMembershipOf(before.Record);
        _certainAt = before.Record is not null ? _pair.Now.Monotonic : _certainAt;
        Member?.OnRootChanged(before);
    }

    /// <summary>Ends the membership, unless the present record is of the same pair as an earlier one.</summary>
    private void EndMembershipOf(StandbyRecord? before)
    {
        if (before?.Pair != _pair.Record?.Pair)
        {
            _member?.End();
            _member = null;
        }
    }

    /// <inheritdoc cref="PairMembership.Answer"/>
    private StandbyAnswer? Answer(long ticket, ReadOnlyMemory<byte> input, bool isServing)
    {
        StandbyQuestion question;
        try
        {
            question = StandbyQuestion.Decode(input.Span);
        }
        catch (FormatException e)
        {
            return _pair.Refuse(e.Message);
        }

        if (question is StandbyQuestion.Claim claim)
        {
            _claims.Receive(claim);
            return _pair.Refuse("the claim has been received");
        }

        return _pair.Record?.Pair == question.Pair
            ? Member!.Answer(ticket, question, isServing)
            : StandbyAnswer.NotInPair;
    }

    private CommandResult Command(long ticket, StandbyCommand command, bool isServing) => command switch
    {
        StandbyCommand.GiveTicket or StandbyCommand.Promote when Member is null => CommandResult.Refused(NoPair),
        StandbyCommand.GiveTicket give => Member!.Promotion.GiveTicket(
            give.Number, isServing || (_pair.Mode == StandbyMode.Active && Member.Permission.IsHeld)),
        StandbyCommand.Promote promote => Member!.Promotion.Begin(promote),
        StandbyCommand.CheckTrees check => RequireCheck(check.Number),
        _ when !_pair.IsLeader => CommandResult.Refused($"server {_peer.Self} does not lead the tree"),
        _ when _commands.IsFull => CommandResult.Refused("too many commands are in progress"),
        StandbyCommand.SetRecord or StandbyCommand.LeavePair or StandbyCommand.Reconfigure or StandbyCommand.AcceptTrees
            when !_pair.IsRoot || !_pair.CanPropose || IsChanging =>
            CommandResult.Refused("the root tree cannot change its record now: try again"),
        StandbyCommand.SetRecord { Record: { } record } => Join(ticket, record),
        StandbyCommand.Reconfigure change => _reconfiguration.Propose(ticket, change, _pair.Now.Wall),
        _ when Leadership is { } leadership => leadership.Command(ticket, command, isServing),
        StandbyCommand.SetRecord or StandbyCommand.SetTreesCopied => CommandResult.Done,
        _ => CommandResult.Refused(NoPair),
    };

    private CommandResult RequireCheck(long number)
    {
        if (!_pair.IsRoot || Member is not { } member)
        {
            return CommandResult.Refused(NoPair);
        }

        member.Promotion.RequireCheck(number);
        return CommandResult.Done;
    }

    /// <summary>Joins a pair.</summary>
    private CommandResult Join(long ticket, StandbyRecord record)
    {
        var to = record.IsActive ? PairRole.Active : PairRole.Standby;
        var problem = EnsembleRoles.FindProblem(_pair.Role, to) ?? record.FindServerListProblem(_peer.Configuration);
        if (problem is not null)
        {
            return CommandResult.Refused(problem);
        }

        if (!record.SessionKey.IsEmpty && !_state.PairSessionKey.IsEmpty)
        {
            // Keep the existing key, because clients still have session passwords that an earlier pair has issued.
            record = record with { SessionKey = _state.PairSessionKey };
        }

        _commands.ProposeRecord(record, ticket);
        return CommandResult.Pending;
    }

    /// <summary>On a leader without a pair: completes the last commands, and removes another tree's record.</summary>
    private void ContinueAlone(bool isServing)
    {
        _commands.Continue(_state.LastApplied, static _ => NoPair);
        var hasEnded = !_pair.IsRoot && _state.Standby is not null && isServing && !_commands.HasProposals;
        if (hasEnded && _pair.CanPropose && !StepDown.IsDue && _lineage.TryStore(_pair.Now.Wall))
        {
            _commands.ProposeRecord(null, 0);
        }
    }
}
