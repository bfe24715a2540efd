using System.Diagnostics;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Core.AtomicCommit.ThreePhase;
using GrainKeeper.Core.AtomicCommit.TwoPhase;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// The base class for one role in one transaction: a deterministic state machine without clock, thread or I/O. The first input must be
/// <see cref="TransactionInput.Start"/>. While a forced record is being written, all other inputs are queued, so that derived classes never have to
/// handle an incomplete write. Not thread-safe.
/// </summary>
internal abstract class TransactionStateMachine
{
    private const int MaxDeferred = 256;

    /// <summary>Takes the place of the forced record during <see cref="Erase"/>.</summary>
    private static readonly TransactionRecord Erasure = new TransactionRecord.End();

    private readonly long[] _timers = new long[(int)TransactionTimer.Forget + 1];
    private readonly Queue<TransactionInput> _deferred = new();
    private TransactionRecord? _forcing;
    private long _token;
    private List<Effect> _effects = [];
    private bool _isStopped;

    private protected TransactionStateMachine(TransactionId id, TransactionRole self, CommitOptions options)
    {
        Id = id.Demand();
        Self = self;
        Options = options;
        options.Validate();
        Array.Fill(_timers, long.MaxValue);
    }

    /// <summary>The transaction.</summary>
    public TransactionId Id { get; }

    /// <summary>The role of this state machine.</summary>
    public TransactionRole Self { get; }

    /// <summary>The decision of this role, or null.</summary>
    public Decision? Decision { get; private set; }

    /// <summary>The monotonic time in ms at which a <see cref="TransactionInput.Tick"/> is due, or null.</summary>
    public long? NextDeadline => _isStopped || _forcing is not null || _timers.Min() is long.MaxValue ? null : _timers.Min();

    /// <summary>Whether the role only answers late messages, so that <see cref="Summarize()"/> suffices.</summary>
    public bool IsFinished => !_isStopped && _forcing is null && HasFinalState && WaitsOnlyFor(LastTimer);

    private protected abstract bool HasFinalState { get; }

    /// <summary>The timer that runs while the role is finished.</summary>
    private protected virtual TransactionTimer LastTimer => TransactionTimer.Forget;

    private protected CommitOptions Options { get; }

    private protected Now Now { get; private set; }

    /// <summary>The plan of the last submission.</summary>
    private protected LockPlan Plan { get; private set; }

    /// <summary>Handles one input and appends the effects, in the order in which they must be carried out.</summary>
    /// <param name="input">The input.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    /// <exception cref="InvariantViolationException">The state of this role can no longer be trusted.</exception>
    public void Step(TransactionInput input, Now now, List<Effect> effects)
    {
        ArgumentNullException.ThrowIfNull(input);
        ArgumentNullException.ThrowIfNull(effects);
        if (_isStopped)
        {
            return;
        }

        (Now, _effects) = (now, effects);
        if (input is TransactionInput.Logged logged)
        {
            Confirm(logged.Token);
        }
        else if (input is TransactionInput.LogOutcomeUnknown unknown)
        {
            StopAfterLogFailure(unknown.Token);
        }
        else if (_forcing is null)
        {
            Handle(input);
        }
        else if (input is not TransactionInput.Tick && (input is not TransactionInput.MessageReceived || _deferred.Count < MaxDeferred))
        {
            _deferred.Enqueue(input);
        }

        while (_forcing is null && !_isStopped && _deferred.TryDequeue(out var next))
        {
            Handle(next);
        }

        FireTimers();
    }

    /// <summary>Returns the state of a role that <see cref="IsFinished"/>.</summary>
    public FinishedRole Summarize()
    {
        Invariant.That(IsFinished, $"{Self} of {Id} is summarized before it has finished");
        return Summarize(_timers[(int)LastTimer]);
    }

    /// <summary>Continues from the result of <see cref="Summarize()"/>, instead of the first input.</summary>
    internal virtual void Recall(FinishedRole state)
    {
        Decision = state.Decision;
        _timers[(int)(state.AwaitsForget ? TransactionTimer.Termination : TransactionTimer.Forget)] = state.Deadline;
    }

    private protected abstract FinishedRole Summarize(long deadline);

    private protected abstract void OnStart();

    private protected abstract void OnMessage(TransactionRole from, TransactionMessage message);

    private protected abstract void OnLogged(TransactionRecord record);

    private protected abstract void OnTimer(TransactionTimer timer);

    private protected virtual void OnSubmit(TransactionRequest request) => Note("ignored: a request for a coordinator");

    private protected virtual void OnResourcePrepared(TransactionInput.ResourcePrepared answer) => Note("ignored: a resource's answer");

    private protected virtual void OnResourceFinished() => Note("ignored: a resource's answer");

    private protected virtual void OnResolve(Decision decision) => Note("ignored: only a participant in doubt accepts a decision by hand");

    private protected virtual void OnParticipantRemoved(ParticipantId participant, string reason) => Note($"ignored: {participant} no longer exists, {reason}");

    /// <summary>Repeats the messages that were not answered.</summary>
    private protected virtual void OnLeaderAvailable()
    {
    }

    /// <summary>Reports the unknown outcome to the caller if the log does not answer.</summary>
    private protected virtual void OnLogUnknown()
    {
    }

    private protected void Send(TransactionRole to, TransactionMessage message)
    {
        _effects.Add(new TransactionEffect.Send(new TransactionEnvelope(Id, Self, to, message)));
        Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Sent, to, message));
    }

    private protected void Force(TransactionRecord record)
    {
        Invariant.That(_forcing is null, $"{Self} of {Id} forces '{record.Describe()}' while '{_forcing?.Describe()}' is in progress");
        _forcing = record;
        _effects.Add(new TransactionEffect.ForceLog(new KeyedTransactionRecord(Id, Self, record), ++_token));
        Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Forced, Record: record));
    }

    /// <summary>Emits <see cref="TransactionEffect.Erase"/>. Other inputs wait for <see cref="OnErased"/>.</summary>
    private protected void Erase(ReadOnlyMemory<byte>? undo)
    {
        _forcing = Erasure;
        var note = undo is null ? "removes its record" : "withdraws its vote, and removes its records";
        Emit(new TransactionEffect.Erase(undo, ++_token), TimelineKind.Noted, note);
    }

    private protected virtual void OnErased()
    {
    }

    private protected void Append(TransactionRecord record)
    {
        _effects.Add(new TransactionEffect.AppendLog(new KeyedTransactionRecord(Id, Self, record)));
        Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Appended, Record: record));
    }

    private protected void Emit(TransactionEffect effect, TimelineKind kind, string note)
    {
        _effects.Add(effect);
        Trace(new TimelineEntry(Now.Wall, Self, kind, Note: note));
    }

    private protected void Emit(TransactionEffect effect) => _effects.Add(effect);

    private protected void Note(string note) => Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Noted, Note: note));

    private protected void Trace(TimelineEntry entry) => _effects.Add(new TransactionEffect.Trace(entry));

    /// <summary>Sets the decision. This is the only way to decide, and a decision is final.</summary>
    private protected void Decide(Decision decision)
    {
        Invariant.That(Decision is null || Decision == decision, $"{Self} of {Id} decided {Decision} and now {decision}");
        if (Decision is null)
        {
            Decision = decision;
            Emit(new TransactionEffect.Decided(decision), TimelineKind.Decided, decision.ToString());
        }
    }

    private protected void DetectContradiction(TransactionRole from, Decision other)
    {
        if (Decision is { } own && own != other)
        {
            Emit(new TransactionEffect.Contradiction(from, own, other), TimelineKind.Noted, $"CONTRADICTION: {from} says {other}");
        }
    }

    private protected void Set(TransactionTimer timer, long pause) => _timers[(int)timer] = Now.Monotonic + pause;

    private protected void Clear(TransactionTimer timer) => _timers[(int)timer] = long.MaxValue;

    private protected bool IsSet(TransactionTimer timer) => _timers[(int)timer] != long.MaxValue;

    private protected void ScheduleForget() => Set(TransactionTimer.Forget, Options.Retention);

    private bool WaitsOnlyFor(TransactionTimer timer) =>
        IsSet(timer) && _timers.AsSpan().Count(long.MaxValue) == _timers.Length - 1;

    private void Handle(TransactionInput input)
    {
        switch (input)
        {
            case TransactionInput.Start:
                OnStart();
                break;
            case TransactionInput.Submit submit:
                Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Submitted, Note: $"submitted, {submit.Request.Descriptor.Protocol}"));
                Plan = submit.Plan;
                OnSubmit(submit.Request);
                break;
            case TransactionInput.MessageReceived received:
                Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Received, received.From, received.Message));
                OnMessage(received.From, received.Message);
                break;
            case TransactionInput.ResourcePrepared answer:
                Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.ResourceAnswered)
                {
                    Note = $"resource votes {answer.Vote}",
                    NoteForOthers = answer.Vote.Kind == VoteKind.No ? "resource votes No" : null,
                });
                OnResourcePrepared(answer);
                break;
            case TransactionInput.ResourceFinished:
                Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.ResourceAnswered, Note: "resource has finished, its locks are free"));
                OnResourceFinished();
                break;
            case TransactionInput.Resolve resolve:
                OnResolve(resolve.Decision);
                break;
            case TransactionInput.ParticipantRemoved participantRemoved:
                OnParticipantRemoved(participantRemoved.Participant, participantRemoved.Reason);
                break;
            case TransactionInput.LeaderAvailable:
                OnLeaderAvailable();
                break;
            case TransactionInput.Tick:
                break;
            default:
                throw new UnreachableException($"unknown input {input.GetType().Name}");
        }
    }

    private void Confirm(long token)
    {
        if (_forcing is { } record && token == _token)
        {
            _forcing = null;
            if (ReferenceEquals(record, Erasure))
            {
                OnErased();
                return;
            }

            Trace(new TimelineEntry(Now.Wall, Self, TimelineKind.Logged, Record: record));
            OnLogged(record);
        }
    }

    private void StopAfterLogFailure(long token)
    {
        if (_forcing is { } record && token == _token)
        {
            OnLogUnknown();
            var reason = ReferenceEquals(record, Erasure)
                ? "it is unknown whether its locks and records are removed: the log must be read again"
                : $"it is unknown whether '{record.DescribeForOthers()}' is in the log: the log must be read again";
            Emit(new TransactionEffect.Restart(reason), TimelineKind.Noted, reason);
            _isStopped = true;
        }
    }

    private void FireTimers()
    {
        for (var timer = 0; timer < _timers.Length && _forcing is null && !_isStopped; timer++)
        {
            if (Now.Monotonic >= _timers[timer])
            {
                _timers[timer] = long.MaxValue;
                if ((TransactionTimer)timer == TransactionTimer.Forget)
                {
                    Emit(new TransactionEffect.Forget(), TimelineKind.Ended, "forgotten");
                    _isStopped = true;
                }
                else
                {
                    OnTimer((TransactionTimer)timer);
                }
            }
        }
    }
}

/// <summary>An input of a <see cref="TransactionStateMachine"/>.</summary>
internal abstract record TransactionInput
{
    private TransactionInput()
    {
    }

    /// <summary>The first input: continues from the records that the constructor received.</summary>
    public sealed record Start : TransactionInput;

    /// <summary>To a coordinator: runs a transaction and reports the outcome. It may be repeated; the transaction runs once.</summary>
    /// <param name="Request">The transaction.</param>
    public sealed record Submit(TransactionRequest Request) : TransactionInput
    {
        /// <summary>How the coordinator begins to ask for votes.</summary>
        internal LockPlan Plan { get; init; }
    }

    /// <summary>A message for this role has arrived.</summary>
    /// <param name="From">The sender.</param>
    /// <param name="Message">The message.</param>
    public sealed record MessageReceived(TransactionRole From, TransactionMessage Message) : TransactionInput;

    /// <summary>A forced record and all earlier records are durable.</summary>
    /// <param name="Token">The token of <see cref="TransactionEffect.ForceLog"/>.</param>
    public sealed record Logged(long Token) : TransactionInput;

    /// <summary>
    /// It is unknown whether a forced record is durable, because the write failed or timed out. The role sends nothing more. The host must read the
    /// log and create the role again.
    /// </summary>
    /// <param name="Token">The token.</param>
    public sealed record LogOutcomeUnknown(long Token) : TransactionInput;

    /// <summary>The answer to <see cref="TransactionEffect.Prepare"/>. After a No vote the resource holds nothing.</summary>
    /// <param name="Vote">The vote.</param>
    /// <param name="Redo">With Yes: the data for <see cref="TransactionEffect.Apply"/>; at most <see cref="TransactionRequest.MaxPayload"/> bytes.</param>
    /// <param name="Undo">With Yes: the data for <see cref="TransactionEffect.Undo"/>; at most <see cref="TransactionRequest.MaxPayload"/> bytes.</param>
    public sealed record ResourcePrepared(TransactionVote Vote, ReadOnlyMemory<byte> Redo, ReadOnlyMemory<byte> Undo)
        : TransactionInput
    {
        /// <summary>The claim under which a grain has voted; null for other resources.</summary>
        internal Guid? Claim { get; init; }
    }

    /// <summary>The resource has durably carried out <see cref="TransactionEffect.Apply"/> or <see cref="TransactionEffect.Undo"/>, and has released its locks.</summary>
    public sealed record ResourceFinished : TransactionInput;

    /// <summary>
    /// To a participant in doubt: an administrator decides because no server can (a heuristic decision). The participant makes the decision durable
    /// as such and carries it out. Other roles are never in doubt, and ignore it.
    /// </summary>
    /// <param name="Decision">The decision.</param>
    public sealed record Resolve(Decision Decision) : TransactionInput;

    /// <summary>
    /// The answer to <see cref="TransactionEffect.CheckParticipants"/>: a participant and all its records no longer exist, because the tree that
    /// stored them was deleted. Never sent for a participant that is only unavailable, or has not started yet.
    /// </summary>
    /// <param name="Participant">The participant.</param>
    /// <param name="Reason">The evidence for this.</param>
    public sealed record ParticipantRemoved(ParticipantId Participant, string Reason) : TransactionInput;

    /// <summary>
    /// A tree that stores the records of another role has a new leader. A role that waits for an answer repeats its question immediately, not after
    /// its resend interval, which has grown in the meantime. This input has no other effect, so it may be sent too often, or not at all.
    /// </summary>
    public sealed record LeaderAvailable : TransactionInput;

    /// <summary><see cref="TransactionStateMachine.NextDeadline"/> has passed.</summary>
    public sealed record Tick : TransactionInput;
}

/// <summary>An effect of a <see cref="TransactionStateMachine"/>, which its host must carry out in order.</summary>
internal abstract record TransactionEffect : Effect
{
    private TransactionEffect()
    {
    }

    /// <summary>Sends a message, which may be lost.</summary>
    /// <param name="Envelope">The message with its sender and receiver.</param>
    public sealed record Send(TransactionEnvelope Envelope) : TransactionEffect;

    /// <summary>Writes a record and makes it durable, with all earlier ones. The host answers by <see cref="TransactionInput.Logged"/> or <see cref="TransactionInput.LogOutcomeUnknown"/>.</summary>
    /// <param name="Entry">The record.</param>
    /// <param name="Token">The token for the answer.</param>
    public sealed record ForceLog(KeyedTransactionRecord Entry, long Token) : TransactionEffect;

    /// <summary>Writes a record without waiting until it is durable. A crash may lose the record.</summary>
    /// <param name="Entry">The record.</param>
    public sealed record AppendLog(KeyedTransactionRecord Entry) : TransactionEffect;

    /// <summary>To the participant's resource: lock, execute without making the changes visible, and store undo and redo. The answer is <see cref="TransactionInput.ResourcePrepared"/>.</summary>
    /// <param name="Payload">The operations.</param>
    /// <param name="LockWait">The maximum time to wait for locks, in ms. After that the resource votes No.</param>
    /// <param name="Mark">The mark in the log by which the resource must find the transaction again; empty if the log has none.</param>
    public sealed record Prepare(ReadOnlyMemory<byte> Payload, int LockWait, ReadOnlyMemory<byte> Mark = default)
        : TransactionEffect
    {
        /// <summary>Whether the resource must report a conflict instead of waiting for an undecided holder.</summary>
        internal bool IsTry { get; init; }
    }

    /// <summary>Removes the records of a role that continues. The host answers as for <see cref="ForceLog"/>.</summary>
    /// <param name="Before">
    /// If not null, the resource first undoes its vote with this data. A failed call must not be repeated, because it
    /// could still arrive after the next vote.
    /// </param>
    /// <param name="Token">The token for the answer.</param>
    internal sealed record Erase(ReadOnlyMemory<byte>? Before, long Token) : TransactionEffect;

    /// <summary>
    /// To the resource: make the changes visible and release the locks. The answer is <see cref="TransactionInput.ResourceFinished"/>. It must be
    /// idempotent, because it is repeated after a crash.
    /// </summary>
    /// <param name="Redo">The redo data of the prepared transaction.</param>
    public sealed record Apply(ReadOnlyMemory<byte> Redo) : TransactionEffect;

    /// <summary>To the resource: undo the changes, or stop preparing them, and release the locks. The answer is <see cref="TransactionInput.ResourceFinished"/>. It must be idempotent too.</summary>
    /// <param name="Before">The undo data of the prepared transaction; otherwise the mark that was announced, or nothing.</param>
    public sealed record Undo(ReadOnlyMemory<byte> Before) : TransactionEffect;

    /// <summary>Reports the final decision of this role. It is repeated when the role restarts from its log.</summary>
    /// <param name="Decision">The decision.</param>
    public sealed record Decided(Decision Decision) : TransactionEffect;

    /// <summary>
    /// Checks whether participants still exist. They have not answered repeated vote requests or decisions. The host answers by <see
    /// cref="TransactionInput.ParticipantRemoved"/> for each that no longer exists, and does not answer for the others. The effect is repeated with
    /// each resend.
    /// </summary>
    /// <param name="Participants">The silent participants; at least one.</param>
    public sealed record CheckParticipants(IReadOnlyList<ParticipantId> Participants) : TransactionEffect;

    /// <summary>Reports the outcome to the caller. Another outcome may follow <see cref="SubmissionOutcome.InDoubt"/>.</summary>
    /// <param name="Outcome">The outcome.</param>
    public sealed record Completed(SubmissionOutcome Outcome) : TransactionEffect;

    /// <summary>Another role reports a different decision. Only an administrator can repair this. The host must log it as an error and count it.</summary>
    /// <param name="From">The other role.</param>
    /// <param name="Own">The decision of this role.</param>
    /// <param name="Other">The decision of the other role.</param>
    public sealed record Contradiction(TransactionRole From, Decision Own, Decision Other) : TransactionEffect;

    /// <summary>The content of the log is unknown. The host must read it again and create a new state machine from it. This one accepts no further input.</summary>
    /// <param name="Reason">The reason, for the server's log.</param>
    public sealed record Restart(string Reason) : TransactionEffect;

    /// <summary>The records of this role are no longer needed. The host removes them and the state machine, which accepts no further input.</summary>
    public sealed record Forget : TransactionEffect;

    /// <summary>Adds an entry to the timeline of the transaction.</summary>
    /// <param name="Entry">The entry.</param>
    public sealed record Trace(TimelineEntry Entry) : TransactionEffect;
}

/// <summary>The timers of a state machine.</summary>
internal enum TransactionTimer
{
    Vote,
    Resend,
    Inquiry,
    Termination,
    Bundle,
    LogCompletion,
    Forget,
}

/// <summary>Creates the state machine of a role.</summary>
internal static class TransactionStateMachineFactory
{
    /// <summary>Creates the state machine of a finished role. It needs no first input.</summary>
    /// <param name="key">The transaction and the role.</param>
    /// <param name="state">The result of <see cref="TransactionStateMachine.Summarize()"/>.</param>
    /// <param name="options">The time limits.</param>
    public static TransactionStateMachine Restore(TransactionRoleKey key, FinishedRole state, CommitOptions options)
    {
        // A leader that knows the decision starts no ballot, so its incarnation does not matter.
        var machine = Create(
            key, state.Protocol, options, [], mayBegin: false, static () => 1, mayHaveLost: state.MayHaveLostRecords);
        machine.Recall(state);
        return machine;
    }

    /// <summary>Creates a state machine from its records.</summary>
    /// <param name="key">The transaction and the role.</param>
    /// <param name="protocol">The protocol.</param>
    /// <param name="options">The time limits.</param>
    /// <param name="records">The log records of the role.</param>
    /// <param name="mayBegin">Whether the present incarnation has allocated the id and has not begun the transaction.</param>
    /// <param name="number">For leaders: returns an incarnation that is greater than that of every earlier state machine.</param>
    /// <param name="mark">For participants: <see cref="ParticipantStateMachine.Mark"/>.</param>
    /// <param name="notes">For participants: <see cref="ParticipantStateMachine.LogsCompletion"/>.</param>
    /// <param name="mayHaveLost">Whether a promotion may have lost records of the transaction.</param>
    public static TransactionStateMachine Create(
        TransactionRoleKey key,
        CommitProtocol protocol,
        CommitOptions options,
        IReadOnlyList<TransactionRecord> records,
        bool mayBegin,
        Func<long> number,
        ReadOnlyMemory<byte> mark = default,
        bool notes = false,
        bool mayHaveLost = false)
    {
        var (id, transactionRole) = (key.Id, key.Role);
        return (transactionRole.Kind, protocol) switch
        {
            (TransactionRoleKind.Coordinator, CommitProtocol.TwoPhase) =>
                new TwoPhaseCoordinator(id, options, records, mayBegin) { MayHaveLostRecords = mayHaveLost },
            (TransactionRoleKind.Coordinator, CommitProtocol.ThreePhase) =>
                new ThreePhaseCoordinator(id, options, records, mayBegin) { MayHaveLostRecords = mayHaveLost },
            (TransactionRoleKind.Coordinator, CommitProtocol.PaxosCommit) => new PaxosLeader(id, 0, number(), options, mayBegin),
            (TransactionRoleKind.Leader, CommitProtocol.PaxosCommit) => new PaxosLeader(id, transactionRole.Number, number(), options, mayBegin: false),
            (TransactionRoleKind.Acceptor, CommitProtocol.PaxosCommit) => new PaxosAcceptor(id, transactionRole.Number, options, records),
            (TransactionRoleKind.Participant, CommitProtocol.TwoPhase) =>
                new TwoPhaseParticipant(id, transactionRole.Participant, options, records)
                {
                    Mark = mark, LogsCompletion = notes, MayHaveLostRecords = mayHaveLost,
                },
            (TransactionRoleKind.Participant, CommitProtocol.ThreePhase) =>
                new ThreePhaseParticipant(id, transactionRole.Participant, options, records)
                {
                    Mark = mark, LogsCompletion = notes, MayHaveLostRecords = mayHaveLost,
                },
            (TransactionRoleKind.Participant, CommitProtocol.PaxosCommit) =>
                new PaxosParticipant(id, transactionRole.Participant, options, records)
                {
                    Mark = mark, LogsCompletion = notes, MayHaveLostRecords = mayHaveLost,
                },
            _ => throw new InvariantViolationException($"{key} cannot take part in {protocol}"),
        };
    }
}
