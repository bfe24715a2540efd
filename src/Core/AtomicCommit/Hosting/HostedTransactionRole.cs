using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// One role in one transaction on this server. It creates the role's state machine from the records in the log, passes
/// it inputs, and carries out its effects in their order.
/// </summary>
/// <remarks>
/// Log writes, log reads and calls to a resource start while the effects are carried out, which keeps the order of the
/// records. The result of each is a later input of the state machine. If the role has been removed or its state machine
/// replaced by then, the result is ignored.
/// </remarks>
/// <param name="incarnation">The incarnation of the host to which the role belongs.</param>
/// <param name="key">The transaction and the role.</param>
/// <param name="protocol">The protocol; 0 while neither the records nor a message have named it.</param>
internal sealed class HostedTransactionRole(
    HostIncarnation incarnation, TransactionRoleKey key, CommitProtocol protocol)
{
    /// <summary>The estimated memory of a role with its state machine and its pending calls.</summary>
    public const int MinBytes = 2_048;

    private const int MaxPendingMessages = 64;
    private const int RetryPause = 20;
    private const int ReadPause = 100;
    private const int MaxRetryPause = 5_000;
    private const int BytesOfParticipant = 128;

    /// <summary>Milliseconds for which a finished role keeps its state machine, for the last messages.</summary>
    private const int PackDelay = 20;

    /// <summary>Roles are packed at multiples of this many ms, because each tick wakes two threads.</summary>
    private const int PackInterval = 8;

    /// <summary>On a host with more roles, a Paxos Commit coordinator does not wait for a silent acceptor.</summary>
    private const int ManyRoles = 256;

    /// <summary>More participants are first asked all at once, so that their grains activate in parallel.</summary>
    private const int FewGrains = 3;

    private readonly List<TransactionDelivery> _pendingMessages = [];
    private readonly List<ITransactionCaller> _callers = [];
    private readonly long _createdAt = incarnation.Environment.Time;
    private IReadOnlyList<TransactionRecord> _records = [];
    private TransactionRequest? _submitted;
    private List<(IReadOnlyList<string> Awaited, Action<string[]?> Done)>? _waits;
    private List<TransactionRoleKey>? _earlyVoters;
    private int _payloadBytes;

    /// <summary>Whether a grain votes or applies early. The last records then share the next round.</summary>
    private bool _sharesRounds;

    /// <summary>For a coordinator: the participants whose commit its caller awaits.</summary>
    private IReadOnlyList<string> _awaited = [];

    /// <summary>For a participant: whether a caller awaits its commit.</summary>
    private bool _isAwaited;

    private bool _isAppending;
    private bool _isReading;
    private bool _isCheckingParticipants;
    private bool _hasNoRecords;
    private SubmissionOutcome? _reported;

    /// <summary>The transaction and the role.</summary>
    public TransactionRoleKey Key => key;

    /// <summary>Whether the role is a participant whose resource is the tree that stores its records.</summary>
    public bool IsTree { get; } = key.Role.Kind == TransactionRoleKind.Participant
        && key.Role.Participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal);

    /// <summary>Whether an earlier state machine may have reported the decision already.</summary>
    public bool WasDecided { get; private set; }

    /// <summary>The protocol; 0 while it is unknown.</summary>
    public CommitProtocol Protocol { get; private set; } = protocol;

    /// <summary>Null while the records are being read, or the protocol is unknown.</summary>
    public TransactionStateMachine? Machine { get; private set; }

    /// <summary>Whether the role reads its records again after a failed write. It may still hold locks.</summary>
    public bool IsRestarting { get; private set; }

    /// <summary>Whether the role no longer exists here.</summary>
    public bool IsRemoved { get; private set; }

    /// <summary>Whether the resource's last attempt to carry out the decision has failed.</summary>
    internal bool IsFailing { get; private set; }

    /// <summary>When the next tick is due, in monotonic milliseconds. For <see cref="HostIncarnation"/>.</summary>
    internal long Deadline { get; set; } = long.MaxValue;

    /// <summary>The outcome for a coordinator's callers; null while there is none.</summary>
    public SubmissionOutcome? Outcome => (Machine?.Decision, _reported) switch
    {
        (null, _) => _reported as SubmissionOutcome.InDoubt,
        (_, SubmissionOutcome.Aborted or SubmissionOutcome.Committed) => _reported,
        (Decision.Commit, _) => new SubmissionOutcome.Committed(),
        _ => new SubmissionOutcome.Aborted([], "decided before the coordinator restarted"),
    };

    /// <summary>When the role was created here, in milliseconds since the Unix epoch.</summary>
    public long Since { get; private set; } = incarnation.Environment.Now.Wall;

    /// <summary>Whether the role began before <see cref="Since"/>, because it continues an earlier one.</summary>
    internal bool IsOlder { get; private set; }

    /// <summary>Whether the resource is asked to withdraw its vote, so that it may be asked for another one.</summary>
    internal bool IsWithdrawing => Machine is ParticipantStateMachine { IsWithdrawing: true };

    /// <summary>The estimated memory of the role, with the operations that it holds.</summary>
    public long Bytes { get; private set; } = MinBytes;

    /// <summary>Whether nothing is left to do, as far as is known here, and the role is only remembered.</summary>
    public bool Finished => Machine switch
    {
        CoordinatorStateMachine c => c.IsEnded || c.State == CoordinatorState.WithoutRecords,
        ParticipantStateMachine p => p.State is ParticipantState.Committed or ParticipantState.Aborted
            or ParticipantState.ReadOnly or ParticipantState.Initial,
        null => Protocol == 0 && !_isReading, // Aborted before anything was prepared.
        _ => Machine.Decision is not null,
    };

    /// <summary>The transaction's descriptor (protocol and members); null if it is not known here.</summary>
    public TransactionDescriptor? Descriptor => TransactionRoleInfo.GetDescriptor(Machine);

    /// <summary>Whether the state machine has no records and no timer, as after a late message.</summary>
    private bool IsUnused => Machine is ParticipantStateMachine { State: ParticipantState.Initial, NextDeadline: null }
        or PaxosLeader { State: CoordinatorState.WithoutRecords, NextDeadline: null };

    private bool MayBePacked => !_isAppending && Machine is { IsFinished: true };

    private long NextPackTime => (Environment.Time + PackDelay) / PackInterval * PackInterval;

    private IRoleEnvironment Environment => incarnation.Environment;

    private CommitOptions Options => incarnation.Options.Commit;

    /// <summary>Continues from the records that the log held when the incarnation started.</summary>
    /// <param name="records">The records.</param>
    public void Restore(IReadOnlyList<TransactionRecord> records)
    {
        (_records, IsOlder) = (records, true);
        if (Protocol != 0)
        {
            Start(isNew: false);
        }
        else
        {
            // The protocol is unknown until the first message names it. If no message arrives within the retention
            // time, the records are no longer needed.
            incarnation.Schedule(this, Environment.Time + Options.Retention);
        }
    }

    /// <summary>Continues from the state of a remembered role, without scheduling its deadline.</summary>
    public HostedTransactionRole Recall(FinishedRole state)
    {
        var mayHaveLost = state.WasDeferred && incarnation.Lineage.MayHaveLost(key.Id.Incarnation);
        Machine = TransactionStateMachineFactory.Restore(key, state with { MayHaveLostRecords = mayHaveLost }, Options);
        (Since, IsOlder, WasDecided) = (state.Since, state.IsOlder, true);
        OnDecided = state.IsReported ? static _ => { } : null;
        _reported = state.Decision == Decision.Abort ? new SubmissionOutcome.Aborted(state.Votes, state.Reason) : null;
        return this;
    }

    /// <summary>Creates the state machine from the records.</summary>
    /// <param name="isNew">Whether this incarnation has allocated the transaction's id and starts it now.</param>
    public void Start(bool isNew)
    {
        var isParticipant = key.Role.Kind == TransactionRoleKind.Participant;
        var mark = isParticipant ? Environment.CreateMark(this) : default;

        // A tree's log holds the change itself, so the state machine need not note that it was applied.
        var notesCompletion = isParticipant && !IsTree;
        var mayHaveLost = incarnation.Lineage.MayHaveLost(key.Id.Incarnation) || incarnation.IsOfDeletedTree(key);
        Machine = TransactionStateMachineFactory.Create(
            key, Protocol, Options, _records, isNew, incarnation.NextLeaderNumber, mark, notesCompletion,
            mayHaveLost);
        (Machine as AtomicCommit.TwoPhase.TwoPhaseCoordinator)?.IsOfDeletedTree = incarnation.IsOfDeletedTree(key);
        _hasNoRecords = _records.Count == 0;

        // A restored role reports its decision again, and the metrics must not count it twice. With Paxos Commit the
        // acceptors keep the decision, so a coordinator that restarts has no record of it.
        WasDecided = _records.Any(r => r is TransactionRecord.Decided)
            || (Protocol == CommitProtocol.PaxosCommit && key.Role.Kind == TransactionRoleKind.Coordinator && !isNew);
        _records = [];
        Step(new TransactionInput.Start());
    }

    /// <summary>Reads the role's records after a barrier and creates the state machine from them.</summary>
    public void Read()
    {
        if (!_isReading)
        {
            _isReading = true;
            IsOlder |= !IsRestarting;
            Read(ReadPause);
        }
    }

    /// <summary>Called once with a coordinator's decision, even if no caller waits for it.</summary>
    public Action<Decision>? OnDecided { get; set; }

    /// <summary>A coordinator's tracing span; null if it has none, or the span has ended.</summary>
    public ICoordinatorSpan? Span { get; set; }

    /// <summary>Passes a transaction to the coordinator, as soon as there is a state machine.</summary>
    public void Submit(TransactionRequest request)
    {
        (_payloadBytes, _awaited) = (request.Payloads.Sum(payload => payload.Length), request.Awaited);
        if (Machine is null)
        {
            _submitted = request;
            CountMemory();
        }
        else
        {
            Step(new TransactionInput.Submit(request) { Plan = ChoosePlan(request) });
        }
    }

    /// <summary>Passes a message to the state machine, or keeps it until there is one.</summary>
    public void Deliver(TransactionDelivery delivery)
    {
        if (Protocol == 0)
        {
            Protocol = delivery.Protocol;
            Start(isNew: false);
        }

        if (Protocol != delivery.Protocol)
        {
            if (SubmissionRules.AnswerOtherProtocol(Machine, delivery) is { } answer)
            {
                var envelope = new TransactionEnvelope(key.Id, key.Role, delivery.Envelope.From, answer);
                Environment.Send(delivery with { Envelope = envelope }, Descriptor);
            }

            return;
        }

        if (delivery.Envelope.Message is TransactionMessage.Withdraw && MustKeepVote(key.Role.Participant))
        {
            return;
        }

        _isAwaited |= delivery.IsAwaited;
        if (delivery.Envelope.Message is TransactionMessage.LockReport { Status: LockStatus.Busy }
            && Machine is CoordinatorStateMachine { Request: { } request })
        {
            incarnation.TreeContention.OnBusy(request, delivery.Envelope.From.Participant, Environment.Time);
        }

        if (Machine is not null)
        {
            Step(new TransactionInput.MessageReceived(delivery.Envelope.From, delivery.Envelope.Message));
        }
        else if (_pendingMessages.Count < MaxPendingMessages)
        {
            // If the list is full, the message is dropped, and its sender repeats it.
            _pendingMessages.Add(delivery);
        }
    }

    /// <summary>Handles the deadline.</summary>
    public void Tick(long now)
    {
        if (_isReading)
        {
            // The state machine from before the restart has set the deadline. The new one sets its own.
            return;
        }

        if (Machine is PaxosLeader leader && (key.Role.Kind == TransactionRoleKind.Leader
            ? now - _createdAt >= Options.AcceptorPatience
            : incarnation.Roles.Count > ManyRoles))
        {
            leader.LeaveToAcceptors();
        }

        if (Machine is null || IsUnused)
        {
            // No message has needed this role during the retention time.
            incarnation.Forget(this);
        }
        else if (Machine.NextDeadline <= now)
        {
            Step(new TransactionInput.Tick());
        }
        else if (Summarize() is { } state)
        {
            incarnation.Remembered.Add(key, state);
            incarnation.Remove(this);
        }
        else
        {
            Schedule();
        }
    }

    /// <summary>Returns the state for <see cref="Recall"/>; null while the role needs its state machine.</summary>
    internal FinishedRole? Summarize() => MayBePacked
        ? Machine!.Summarize() with { Since = Since, IsReported = OnDecided is not null, IsOlder = IsOlder }
        : null;

    /// <summary>Passes an input to the state machine, and carries out the effects in their order.</summary>
    public void Step(TransactionInput input)
    {
        if (IsRemoved || Machine is not { } machine)
        {
            return;
        }

        var effects = incarnation.Effects;
        if (effects.Count > 0)
        {
            throw new InvariantViolationException(
                $"{key} received {input.GetType().Name} while the effects of another step were being carried out");
        }

        machine.Step(input, Environment.Now, effects);
        foreach (var item in effects)
        {
            var effect = (TransactionEffect)item;
            if (effect is not TransactionEffect.Trace && !Environment.OnEffect(this, effect))
            {
                IsRemoved = true;
                break;
            }

            Execute(machine, effect);
        }

        effects.Clear();
        if (machine is CoordinatorStateMachine coordinator && Span?.Update(coordinator) == false)
        {
            Span = null;
        }

        EndWaits(null);
        Schedule();
    }

    /// <summary>Adds a caller, which receives the next outcome.</summary>
    public void AddCaller(ITransactionCaller caller) => _callers.Add(caller);

    /// <summary>Removes a caller that no longer waits.</summary>
    public void RemoveCaller(ITransactionCaller caller) => _callers.Remove(caller);

    /// <summary>Waits until some participants have carried out a coordinator's decision.</summary>
    /// <param name="awaited">Their names.</param>
    /// <param name="done">Receives all participants that have not done so; null if these are unknown.</param>
    public void Await(IReadOnlyList<string> awaited, Action<string[]?> done)
    {
        (_waits ??= []).Add((awaited, done));
        EndWaits(null);
    }

    /// <summary>Answers the calls of <see cref="Await"/> that need not wait any longer.</summary>
    /// <param name="overdue">The callback of a call whose time is over, or null.</param>
    public void EndWaits(Action<string[]?>? overdue)
    {
        if (_waits is not { Count: > 0 })
        {
            return;
        }

        var unfinished = Machine is CoordinatorStateMachine { Decision: not null } c ? c.ListUnfinished() : null;
        for (var i = _waits.Count - 1; i >= 0; i--)
        {
            var (awaited, done) = _waits[i];
            if (IsRemoved || done == overdue || unfinished?.Intersect(awaited).Any() != true)
            {
                _waits.RemoveAt(i);
                done(unfinished);
            }
        }
    }

    /// <summary>Ends the role on this server, without a message to other roles.</summary>
    public void End()
    {
        IsRemoved = true;
        SetFailing(false);
        Span?.Close(Machine?.Decision);
        Span = null;
        NotifyCallers(null);
        EndWaits(null);
    }

    /// <summary>Schedules the next tick, and counts the role's memory.</summary>
    public void Schedule()
    {
        if (IsRemoved)
        {
            return;
        }

        CountMemory();
        if ((IsUnused ? Environment.Time + Options.Retention : Machine?.NextDeadline) is { } deadline)
        {
            incarnation.Schedule(this, MayBePacked ? Math.Min(deadline, NextPackTime) : deadline);
        }
    }

    /// <summary>A transaction with a known conflict saves the work of votes that would be withdrawn.</summary>
    private LockPlan ChoosePlan(TransactionRequest request)
    {
        var participants = request.Descriptor.Participants;
        for (var i = 1; i < participants.Count; i++)
        {
            if (MustKeepVote(participants[i]) || (participants.Count <= FewGrains && IsBusy(request, i - 1)))
            {
                return LockPlan.InOrder;
            }
        }

        return LockPlan.Optimistic;
    }

    /// <summary>A standby copies a decision when the other trees have a vote, which must be the final one.</summary>
    private bool MustKeepVote(ParticipantId participant) =>
        participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal)
        && !participant.Name.AsSpan(ParticipantId.TreePrefix.Length).SequenceEqual(key.Id.Home)
        && Environment.IsPaired;

    private bool IsBusy(TransactionRequest request, int index) => HasRival(request.Descriptor.Participants[index])
        || incarnation.TreeContention.IsBusy(request, index, Environment.Time);

    private bool HasRival(ParticipantId grain) => incarnation.Contention.FindRival(grain, key.Id) is not null;

    private void CountMemory()
    {
        var payload = Machine switch
        {
            ParticipantStateMachine { State: ParticipantState.Preparing, MayHoldLocks: false } => _payloadBytes,
            ParticipantStateMachine participant => participant.Redo.Length + participant.Undo.Length,
            { Decision: not null } => 0,
            _ => _payloadBytes,
        };
        var growth = MinBytes + ((Descriptor?.Participants.Count ?? 0) * BytesOfParticipant) + payload - Bytes;
        if (growth != 0)
        {
            Bytes += growth;
            incarnation.CountMemory(growth);
        }
    }

    private void NotifyCallers(SubmissionOutcome? outcome)
    {
        foreach (var caller in _callers)
        {
            caller.Complete(outcome);
        }

        _callers.Clear();
    }

    private void Execute(TransactionStateMachine machine, TransactionEffect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Trace trace:
                Environment.Trace(key.Id, trace.Entry);
                break;
            case TransactionEffect.Send send:
                Environment.Send(DeliveryOf(send.Envelope), TransactionRoleInfo.GetDescriptor(machine));
                break;
            case TransactionEffect.ForceLog force:
                Force(machine, force);
                break;
            case TransactionEffect.Erase erase:
                Erase(machine, erase);
                break;
            case TransactionEffect.AppendLog { Entry.Record: TransactionRecord.Decided { Descriptor: null } } append
                when machine is ParticipantStateMachine { LogsCompletion: true, Descriptor: not null }:
                AppendUntilDurable(MarkIfSharing(append.Entry), RetryPause);
                break;
            case TransactionEffect.AppendLog append:
                Environment.Append(MarkIfSharing(append.Entry));
                break;
            case TransactionEffect.Prepare prepare:
                (_hasNoRecords, _payloadBytes) = (false, prepare.Payload.Length);
                Prepare(machine, prepare);
                break;
            case TransactionEffect.Apply apply:
                Finish(machine, Decision.Commit, apply.Redo, RetryPause);
                break;
            case TransactionEffect.Undo undo:
                Finish(machine, Decision.Abort, undo.Before, RetryPause);
                break;
            case TransactionEffect.Decided(Decision.Abort) when _hasNoRecords && machine is ParticipantStateMachine:
                // An earlier incarnation may have asked the resource to prepare.
                Environment.Release(this, null);
                break;
            case TransactionEffect.CheckParticipants check when !_isCheckingParticipants:
                Check(machine, check.Participants, 0);
                break;
            case TransactionEffect.Completed completed:
                _reported = completed.Outcome;
                if (OnDecided is not null && machine.Decision is { } decision)
                {
                    OnDecided(decision);

                    // Not null, so that a repeated submission does not set it again.
                    OnDecided = static _ => { };
                }

                NotifyCallers(completed.Outcome);
                break;
            case TransactionEffect.Restart:
                Machine = null;
                IsRestarting = true;
                Read();
                break;
            case TransactionEffect.Forget:
                incarnation.Forget(this);
                break;
            case TransactionEffect.Decided or TransactionEffect.CheckParticipants or TransactionEffect.Contradiction:
                break;
            default:
                throw new InvariantViolationException($"unknown effect {effect.GetType().Name}");
        }
    }

    /// <summary>Passes the result of an operation to the state machine that has started it.</summary>
    private void Answer(TransactionStateMachine machine, TransactionInput input)
    {
        if (Machine == machine)
        {
            Step(input);
        }
    }

    /// <summary>Repeats an operation after a pause, and passes it the next pause.</summary>
    private void Retry(int pause, Action<int> operation) => Environment.After(pause, () =>
    {
        if (!IsRemoved)
        {
            operation(Math.Min(pause * 2, MaxRetryPause));
        }
    });

    private TransactionDelivery DeliveryOf(TransactionEnvelope envelope) => new(Protocol, envelope)
    {
        IsAwaited = envelope.Message is TransactionMessage.Decide(Decision.Commit)
            && _awaited.Contains(envelope.To.Participant.Name),
    };

    // A caller that has awaited the participants may next depend on the end record, for example to delete the tree.
    private bool IsUnawaitedEnd(KeyedTransactionRecord entry) =>
        entry.Record is TransactionRecord.End && key.Role == TransactionRole.Coordinator
        && _awaited.Count == 0 && _waits is null;

    private KeyedTransactionRecord MarkIfSharing(KeyedTransactionRecord entry) =>
        _sharesRounds || IsUnawaitedEnd(entry) ? entry with { MayWait = true } : entry;

    private bool IsOrderedGrain(ParticipantStateMachine participant) =>
        incarnation.Claims.ContainsKey(participant.Participant);

    private bool HasBusyGrain(ParticipantStateMachine participant) =>
        IsOrderedGrain(participant) && participant.Descriptor!.Participants.Any(HasRival);

    private void Force(TransactionStateMachine machine, TransactionEffect.ForceLog force)
    {
        var (entry, participant) = (force.Entry, machine as ParticipantStateMachine);
        var appliesEarly = participant is { HasReceivedCommit: true } && HasBusyGrain(participant);
        if (appliesEarly || (participant is { VotesEarly: true } && entry.Record is TransactionRecord.Prepared))
        {
            (entry, _sharesRounds) = (entry with { MayWait = true }, true);
        }
        else if (_isAwaited)
        {
            entry = entry with { IsAwaited = true };
        }
        else if (_earlyVoters is not null && entry.Record is TransactionRecord.Decided { Descriptor: { } voters })
        {
            // After a withdrawal, the second vote may have been ReadOnly.
            _earlyVoters.RemoveAll(voter => voters.IndexOf(voter.Role.Participant) < 0);
            entry = entry with { EarlyVoters = _earlyVoters };
        }

        Environment.Write(entry, incarnation.Options.LogTimeout, isDurable => Answer(machine, isDurable
            ? new TransactionInput.Logged(force.Token)
            : new TransactionInput.LogOutcomeUnknown(force.Token)));
        if (appliesEarly)
        {
            // The decision is durable, the grain applies it only once, and the acknowledgement waits for the record.
            Environment.Finish(this, Decision.Commit, participant!.Redo, static _ => { });
        }
    }

    /// <summary>
    /// Lets the vote of a grain share a round with the decision of 2PC, if both are in this log. The log keeps their
    /// order, and refuses the decision if it has not accepted the vote.
    /// </summary>
    private bool TryVoteEarly(ParticipantStateMachine participant)
    {
        if (Protocol != CommitProtocol.TwoPhase || !Environment.ChecksEarlyVotes || !IsOrderedGrain(participant)
            || incarnation.Find(new(key.Id, TransactionRole.Coordinator)) is not { } coordinator
            || (coordinator.Machine as CoordinatorStateMachine)?.CountsYesOf(participant.Participant) != true)
        {
            return false;
        }

        (coordinator._earlyVoters ??= []).Add(key);
        coordinator._sharesRounds = true;
        return true;
    }

    private void Erase(TransactionStateMachine machine, TransactionEffect.Erase erase)
    {
        if (erase.Before is { } undo)
        {
            Environment.Finish(this, Decision.Abort, undo, Forget);
        }
        else
        {
            Forget(isReleased: true);
        }

        void Forget(bool isReleased)
        {
            if (isReleased && !IsRemoved)
            {
                Environment.Forget([key], results => End(results[0]));
            }
            else
            {
                End(isErased: false);
            }
        }

        void End(bool isErased) => Answer(machine, isErased
            ? new TransactionInput.Logged(erase.Token)
            : new TransactionInput.LogOutcomeUnknown(erase.Token));
    }

    /// <summary>
    /// Writes the record that the resource has carried out the decision, and retries until it is durable. Without this
    /// record the next leader would apply the transaction again, and a grain recognizes only its most recent
    /// transactions as duplicates.
    /// </summary>
    private void AppendUntilDurable(KeyedTransactionRecord entry, int pause)
    {
        _isAppending = true;
        Environment.Write(entry, IRoleEnvironment.NoTimeout, isDurable =>
        {
            if (isDurable)
            {
                _isAppending = false;
                Schedule();
            }
            else
            {
                Retry(pause, next => AppendUntilDurable(entry, next));
            }
        });
    }

    private void Read(int pause) => Environment.Read(key, incarnation.Options.LogTimeout, records =>
    {
        if (IsRestarting && key.Role.Kind == TransactionRoleKind.Participant
            && records?.Any(r => r is TransactionRecord.Prepared) == false)
        {
            // The earlier state machine may have prepared the resource. Its locks must be released before a new one
            // prepares again, or the release would free the new locks.
            Environment.Release(this, isReleased => OnRead(isReleased ? records : null, pause));
        }
        else
        {
            OnRead(records, pause);
        }
    });

    private void OnRead(IReadOnlyList<TransactionRecord>? records, int pause)
    {
        if (IsRemoved)
        {
            return;
        }

        if (records is null)
        {
            // This server may have lost the leadership without knowing it yet, or the resource is unavailable.
            Retry(pause, Read);
            return;
        }

        (_isReading, IsRestarting, _records) = (false, false, records);
        Start(isNew: false);
        if (_submitted is { } request)
        {
            _submitted = null;
            Step(new TransactionInput.Submit(request));
        }

        var pending = _pendingMessages.ToArray();
        _pendingMessages.Clear();
        foreach (var delivery in pending)
        {
            if (!IsRemoved)
            {
                Deliver(delivery);
            }
        }
    }

    private void Prepare(TransactionStateMachine machine, TransactionEffect.Prepare prepare)
    {
        if (key.Role.Participant.IsGrain)
        {
            incarnation.Contention.Prepare(this, prepare, OnVote);
        }
        else
        {
            Environment.Prepare(this, prepare.IsTry ? prepare with { LockWait = 0 } : prepare, OnVote);
        }

        void OnVote(TransactionInput.ResourcePrepared answer, bool hasFailed)
        {
            if (hasFailed)
            {
                // The call may have reached the resource, although its answer was lost.
                Environment.Release(this, null);
            }

            if (answer is { Claim: { } claim, Vote.Kind: not VoteKind.No } && !incarnation.HasEnded
                && claim != incarnation.Claims.GetValueOrDefault(key.Role.Participant))
            {
                // The activation with the last claim does not hold this lock.
                Environment.Finish(this, Decision.Abort, answer.Undo, static _ => { });
                var vote = TransactionVote.No("another activation of the participant's grain has claimed the role "
                    + "while this one was preparing: try again");
                answer = new(vote, default, default);
            }

            if (!IsRemoved && Machine == machine && machine is ParticipantStateMachine participant)
            {
                participant.VotesEarly = answer.Vote.Kind == VoteKind.Yes && TryVoteEarly(participant);
            }

            Answer(machine, answer);
        }
    }

    /// <summary>Makes the resource carry out the decision, and repeats the call until it succeeds.</summary>
    private void Finish(TransactionStateMachine machine, Decision decision, ReadOnlyMemory<byte> data, int pause)
    {
        if (IsRemoved || Machine != machine)
        {
            return;
        }

        Environment.Finish(this, decision, data, isFinished =>
        {
            SetFailing(!isFinished && !IsRemoved);
            if (isFinished)
            {
                Answer(machine, new TransactionInput.ResourceFinished());
            }
            else
            {
                Retry(pause, next => Finish(machine, decision, data, next));
            }
        });
    }

    private void SetFailing(bool isFailing)
    {
        if (isFailing != IsFailing)
        {
            IsFailing = isFailing;
            incarnation.FailingRoles += isFailing ? 1 : -1;
        }
    }

    /// <summary>Finds out which silent participants were deleted, one after the other.</summary>
    private void Check(TransactionStateMachine machine, IReadOnlyList<ParticipantId> participants, int index)
    {
        _isCheckingParticipants = index < participants.Count;
        if (!_isCheckingParticipants)
        {
            return;
        }

        Environment.FindRemovalReason(this, participants[index], reason =>
        {
            if (reason is not null && !IsRemoved && Machine == machine)
            {
                Environment.OnParticipantRemoved(this, participants[index], reason);
                Step(new TransactionInput.ParticipantRemoved(participants[index], reason));
            }

            Check(machine, participants, index + 1);
        });
    }
}
