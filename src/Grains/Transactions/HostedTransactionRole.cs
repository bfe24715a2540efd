using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// One role in one transaction on this server. It creates the role's state machine from the records in the log, passes it inputs, and carries out its effects in their order. All members run in the host's
/// executor.
/// </summary>
/// <remarks>
/// Log writes, log reads and calls to a resource are async methods, and the result of each is the next input of the state machine.
/// The methods start while the effects are carried out, which keeps the order of the records, and continue after the step has
/// ended (<see cref="AfterStep"/>). If the role has been removed or its state machine replaced by then, the result is ignored.
/// </remarks>
/// <param name="host">The host.</param>
/// <param name="incarnation">The incarnation of the host to which the role belongs.</param>
/// <param name="key">The transaction and the role.</param>
/// <param name="protocol">The protocol; 0 while it is unknown, because the records do not name it and no message has arrived yet.</param>
internal sealed class HostedTransactionRole(TransactionHost host, HostIncarnation incarnation, TransactionRoleKey key, CommitProtocol protocol)
{
    /// <summary>The estimated memory of a role with its state machine and its pending calls.</summary>
    public const int MinBytes = 2_048;

    private const ConfigureAwaitOptions AfterStep = ConfigureAwaitOptions.ForceYielding | ConfigureAwaitOptions.ContinueOnCapturedContext;
    private const ConfigureAwaitOptions EvenIfStopping = ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext;
    private const int MaxPendingMessages = 64;

    /// <summary>The maximum number of nested exceptions that the reason of a No vote describes.</summary>
    private const int MaxCauses = 4;
    private const int ReadPause = 100;
    private const int MaxRetryPause = 5_000;
    private const int BytesOfParticipant = 128;

    /// <summary>Milliseconds for which a finished role keeps its state machine, for the last messages.</summary>
    private const int PackDelay = 20;

    /// <summary>On a host with more roles, a Paxos Commit coordinator does not wait for a silent acceptor.</summary>
    private const int ManyRoles = 256;

    private readonly List<TransactionDelivery> _pendingMessages = [];
    private readonly List<TaskCompletionSource<SubmissionOutcome?>> _callers = [];
    private readonly bool _isTree = key.Role.Kind == TransactionRoleKind.Participant && ParticipantRegistry.TreeOf(key.Role.Participant) is not null;
    private readonly long _createdAt = host.Time;
    private IReadOnlyList<TransactionRecord> _records = [];
    private TransactionRequest? _submitted;
    private int _payloadBytes;
    private bool _isAppending;
    private bool _isReading;
    private bool _isCheckingParticipants;
    private bool _hasNoRecords;
    private bool _wasDecided;

    /// <summary>The transaction and the role.</summary>
    public TransactionRoleKey Key => key;

    /// <summary>The protocol; 0 while it is unknown.</summary>
    public CommitProtocol Protocol { get; private set; } = protocol;

    /// <summary>Null while the records are being read, or the protocol is unknown.</summary>
    public TransactionStateMachine? Machine { get; private set; }

    /// <summary>Whether the role reads its records again after a failed write. It may hold locks although it has no state machine.</summary>
    public bool IsRestarting { get; private set; }

    /// <summary>Whether the role no longer exists here.</summary>
    public bool IsRemoved { get; private set; }

    /// <summary>
    /// Whether a new activation of the participant's grain has claimed the role while the previous activation was
    /// preparing. The new activation does not hold the lock, so a Yes vote of the previous activation is turned into a No.
    /// </summary>
    public bool IsClaimSuperseded { get; set; }

    /// <summary>When the next tick is due, in monotonic milliseconds. For <see cref="HostIncarnation"/>.</summary>
    public long Deadline { get; set; } = long.MaxValue;

    /// <summary>The last outcome that callers received.</summary>
    public SubmissionOutcome? Outcome { get; private set; }

    /// <summary>When the role was created here, in milliseconds since the Unix epoch.</summary>
    public long Since { get; private set; } = host.Now.Wall;

    /// <summary>The estimated memory of the role, with the operations that it holds.</summary>
    public long Bytes { get; private set; } = MinBytes;

    /// <summary>Whether nothing is left to do, as far as is known here, and the role is only remembered.</summary>
    public bool Finished => Machine switch
    {
        CoordinatorStateMachine c => c.IsEnded || c.State == CoordinatorState.WithoutRecords,
        ParticipantStateMachine p => p.State is ParticipantState.Committed or ParticipantState.Aborted or ParticipantState.ReadOnly or ParticipantState.Initial,
        null => Protocol == 0 && !_isReading, // Aborted before anything was prepared.
        _ => Machine.Decision is not null,
    };

    /// <summary>The transaction's descriptor (protocol and members); null if it is not known here.</summary>
    public TransactionDescriptor? Descriptor => TransactionRoleInfo.GetDescriptor(Machine);

    /// <summary>Whether the state machine has no records and no timer, for example because a late message has created the role.</summary>
    private bool IsUnused => Machine is ParticipantStateMachine { State: ParticipantState.Initial, NextDeadline: null } or PaxosLeader { State: CoordinatorState.WithoutRecords, NextDeadline: null };

    private bool MayBePacked => !_isAppending && Machine is { IsFinished: true };

    private TransactionHostContext Context => host.Context;

    private ILogger Logger => host.Context.Logger;

    /// <summary>
    /// The participant's resource; null when this server does not know the participant's kind. If the participant is a
    /// tree, the resource is the log itself, because a tree stores the records of its own role.
    /// </summary>
    private IParticipantResource? Resource => _isTree ? incarnation.Log as IParticipantResource : Context.Resources.Find(key.Role.Participant);

    private TimeSpan LogPatience => TimeSpan.FromMilliseconds(Context.Options.LogPatience);

    /// <summary>Continues from the records that the log held when the incarnation started.</summary>
    /// <param name="records">The records.</param>
    public void Restore(IReadOnlyList<TransactionRecord> records)
    {
        _records = records;
        if (Protocol != 0)
        {
            Start(isNew: false);
        }
        else
        {
            // The protocol is unknown until the first message names it. If no message arrives within the retention time, the records are no longer needed.
            incarnation.Schedule(this, host.Time + Context.Options.Commit.Retention);
        }
    }

    /// <summary>Continues from the state of a remembered role, without scheduling its deadline.</summary>
    public HostedTransactionRole Recall(FinishedRole state)
    {
        Machine = TransactionStateMachineFactory.Restore(key, state, Context.Options.Commit);
        (Since, _wasDecided) = (state.Since, true);
        OnDecided = state.IsReported ? static _ => { } : null;
        Outcome = state.Decision == Decision.Abort ? new SubmissionOutcome.Aborted(state.Votes, state.Reason) : null;
        return this;
    }

    /// <summary>Creates the state machine from the records.</summary>
    /// <param name="isNew">Whether this incarnation has allocated the transaction's id and starts it now.</param>
    public void Start(bool isNew)
    {
        var resource = key.Role.Kind == TransactionRoleKind.Participant ? Resource : null;
        var mark = resource is IDurableResource durable ? durable.CreatePreparedTransactionId(key.Id, incarnation.Number) : default;

        // A tree's log holds the change itself, so the state machine need not note that it was applied.
        var notesCompletion = key.Role.Kind == TransactionRoleKind.Participant && !_isTree;
        var mayHaveLost = incarnation.Lineage.MayHaveLost(key.Id.Incarnation);
        Machine = TransactionStateMachineFactory.Create(
            key, Protocol, Context.Options.Commit, _records, isNew, incarnation.NextLeaderNumber, mark, notesCompletion,
            mayHaveLost);
        _hasNoRecords = _records.Count == 0;

        // A restored role reports its decision again, and the metrics must not count it twice. With Paxos Commit the
        // acceptors keep the decision, so a coordinator that restarts has no record of it.
        _wasDecided = _records.Any(r => r is TransactionRecord.Decided) || (Protocol == CommitProtocol.PaxosCommit && key.Role.Kind == TransactionRoleKind.Coordinator && !isNew);
        _records = [];
        Step(new TransactionInput.Start());
    }

    /// <summary>Reads the role's records after a barrier (see <see cref="ITransactionRecordLog.ReadAsync"/>), and creates the state machine from them.</summary>
    public void Read()
    {
        if (!_isReading)
        {
            _isReading = true;
            host.Observe(ReadAsync());
        }
    }

    /// <summary>Called once with a coordinator's decision, even if no caller waits for it.</summary>
    public Action<Decision>? OnDecided { get; set; }

    /// <summary>A coordinator's tracing span; null if it has none, or the span has ended.</summary>
    public TransactionSpan? Span { get; set; }

    /// <summary>Passes a transaction to the coordinator, as soon as there is a state machine.</summary>
    public void Submit(TransactionRequest request)
    {
        _payloadBytes = request.Payloads.Sum(payload => payload.Length);
        if (Machine is null)
        {
            _submitted = request;
            CountMemory();
        }
        else
        {
            Step(new TransactionInput.Submit(request));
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
            Logger.LogDebug("Message of {Protocol} for {Role}, which uses {Own}: ignored", delivery.Protocol, key, Protocol);
        }
        else if (Machine is not null)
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
            // The deadline was set by the state machine from before the restart. The new state machine sets its own deadline.
            return;
        }

        if (Machine is PaxosLeader leader && (key.Role.Kind == TransactionRoleKind.Leader
            ? now - _createdAt >= Context.Options.Commit.AcceptorPatience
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
        else if (MayBePacked)
        {
            var state = Machine.Summarize() with { Since = Since, IsReported = OnDecided is not null };
            incarnation.Remembered.Add(key, state);
            incarnation.Remove(this);
        }
        else
        {
            Schedule();
        }
    }

    /// <summary>Passes an input to the state machine, and carries out the effects in their order.</summary>
    public void Step(TransactionInput input)
    {
        if (IsRemoved || Machine is not { } machine)
        {
            return;
        }

        var effects = host.Effects;
        if (effects.Count > 0)
        {
            throw new InvariantViolationException($"{key} received {input.GetType().Name} while the effects of another step were being carried out");
        }

        machine.Step(input, host.Now, effects);
        foreach (var item in effects)
        {
            var effect = (TransactionEffect)item;
            if (effect is not TransactionEffect.Trace && Context.CrashesBefore?.Invoke(machine, effect) == true)
            {
                host.Crash();
                break;
            }

            if (effect is not TransactionEffect.Trace && Context.StopsRoleBefore?.Invoke(machine, effect) == true)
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

        Schedule();
    }

    /// <summary>Adds a caller, which receives the next outcome, or null when the role ends here without one.</summary>
    public void AddCaller(TaskCompletionSource<SubmissionOutcome?> caller) => _callers.Add(caller);

    /// <summary>Removes a caller that no longer waits.</summary>
    public void RemoveCaller(TaskCompletionSource<SubmissionOutcome?> caller) => _callers.Remove(caller);

    /// <summary>Ends the role on this server, without a message to other roles.</summary>
    public void End()
    {
        IsRemoved = true;
        Span?.End(Machine?.Decision);
        Span = null;
        NotifyCallers(null);
    }

    /// <summary>Schedules the next tick, and counts the role's memory.</summary>
    public void Schedule()
    {
        if (IsRemoved)
        {
            return;
        }

        CountMemory();
        if ((IsUnused ? host.Time + Context.Options.Commit.Retention : Machine?.NextDeadline) is { } deadline)
        {
            incarnation.Schedule(this, MayBePacked ? Math.Min(deadline, host.Time + PackDelay) : deadline);
        }
    }

    private void CountMemory()
    {
        var payload = Machine switch
        {
            ParticipantStateMachine { State: ParticipantState.Preparing } => _payloadBytes,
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
            caller.TrySetResult(outcome);
        }

        _callers.Clear();
    }

    private void Execute(TransactionStateMachine machine, TransactionEffect effect)
    {
        switch (effect)
        {
            case TransactionEffect.Trace trace:
                host.Timeline.Add(key.Id, trace.Entry);
                break;
            case TransactionEffect.Send send:
                Context.Router.Send(new TransactionDelivery(Protocol, send.Envelope), TransactionRoleInfo.GetDescriptor(machine));
                break;
            case TransactionEffect.ForceLog force:
                Await(ForceAsync(force));
                break;
            case TransactionEffect.AppendLog { Entry.Record: TransactionRecord.Decided { Descriptor: null } } append when machine is ParticipantStateMachine { LogsCompletion: true, Descriptor: not null }:
                host.Observe(AppendUntilDurableAsync(append.Entry));
                break;
            case TransactionEffect.AppendLog append:
                incarnation.Log.Append(incarnation.Number, append.Entry);
                break;
            case TransactionEffect.Prepare prepare:
                (_hasNoRecords, _payloadBytes) = (false, prepare.Payload.Length);
                Await(PrepareAsync(prepare));
                break;
            case TransactionEffect.Apply or TransactionEffect.Undo:
                Await(FinishAsync(effect));
                break;
            case TransactionEffect.Decided decided:
                if (!_wasDecided)
                {
                    GrainKeeperMetrics.TransactionDecided(machine, Protocol, decided.Decision);
                }

                if (_hasNoRecords && machine is ParticipantStateMachine && decided.Decision == Decision.Abort)
                {
                    // An earlier incarnation may have asked the resource to prepare.
                    host.Observe(ReleaseAsync());
                }

                break;
            case TransactionEffect.CheckParticipants check:
                host.Observe(CheckAsync(machine, check.Participants));
                break;
            case TransactionEffect.Completed completed:
                Outcome = completed.Outcome;
                if (OnDecided is not null && machine.Decision is { } decision)
                {
                    OnDecided(decision);

                    // Not null, so that a repeated submission does not set it again.
                    OnDecided = static _ => { };
                }

                NotifyCallers(completed.Outcome);
                break;
            case TransactionEffect.Contradiction contradiction:
                GrainKeeperMetrics.TransactionContradicted();
                Logger.LogError(
                    "Transaction {Id}: {Role} has decided {Own}, but {Other} reports {Decision}. The participants are permanently inconsistent, and an operator must repair them: compare their data (docs/use/transactions-in-doubt.md)",
                    key.Id,
                    key.Role,
                    contradiction.Own,
                    contradiction.From,
                    contradiction.Other);
                break;
            case TransactionEffect.Restart restart:
                Logger.LogWarning("Transaction {Id}: {Role} restarts: {Reason}", key.Id, key.Role, restart.Reason);
                Machine = null;
                IsRestarting = true;
                Read();
                break;
            case TransactionEffect.Forget:
                incarnation.Forget(this);
                break;
            default:
                throw new InvariantViolationException($"unknown effect {effect.GetType().Name}");
        }
    }

    /// <summary>Passes the result of an operation to the state machine that has started it.</summary>
    private void Await(Task<TransactionInput?> operation) => host.Observe(AwaitAsync(operation));

    private async Task AwaitAsync(Task<TransactionInput?> operation)
    {
        var machine = Machine;
        if (await operation.ConfigureAwait(AfterStep) is { } input && Machine == machine)
        {
            Step(IsClaimSuperseded && input is TransactionInput.ResourcePrepared { Vote.Kind: not VoteKind.No }
                ? No("another activation of the participant's grain has claimed the role while this one was preparing: try again")
                : input);
        }
    }

    private async Task<TransactionInput?> ForceAsync(TransactionEffect.ForceLog force)
    {
        var isDurable = false;
        try
        {
            isDurable = await incarnation.Log.WriteAsync(incarnation.Number, force.Entry).WaitAsync(LogPatience);
        }
        catch (Exception e)
        {
            // After any exception the state of the log is unknown.
            Logger.LogWarning("Transaction {Id}: the log does not confirm that '{Record}' is durable: {Problem}", key.Id, force.Entry.Record.Describe(), e.Message);
        }

        return isDurable ? new TransactionInput.Logged(force.Token) : new TransactionInput.LogOutcomeUnknown(force.Token);
    }

    /// <summary>
    /// Writes the record that the resource has carried out the decision, and retries until it is durable. Without this record the
    /// next leader would apply the transaction again, and a grain recognizes only its most recent transactions as duplicates.
    /// </summary>
    private async Task AppendUntilDurableAsync(KeyedTransactionRecord entry)
    {
        _isAppending = true;
        for (var pause = 20; !IsRemoved && !await incarnation.Log.WriteAsync(incarnation.Number, entry); pause = Math.Min(pause * 2, MaxRetryPause))
        {
            await Task.Delay(pause, host.Stopping).ConfigureAwait(EvenIfStopping);
        }

        _isAppending = false;
        Schedule();
    }

    private async Task ReadAsync()
    {
        IReadOnlyList<TransactionRecord>? records;
        for (var pause = ReadPause; (records = await ReadRecordsAsync().ConfigureAwait(AfterStep)) is null && !IsRemoved; pause = Math.Min(pause * 2, MaxRetryPause))
        {
            // This server may have lost the leadership without knowing it yet, or the resource is unavailable.
            await Task.Delay(pause, host.Stopping).ConfigureAwait(EvenIfStopping);
        }

        if (IsRemoved)
        {
            return;
        }

        (_isReading, IsRestarting, _records) = (false, false, records!);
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

    /// <summary>Reads the role's records. If a restarting participant has no prepared record, also releases the locks of its resource.</summary>
    /// <returns>Null if either step has failed, so that both must be repeated.</returns>
    private async Task<IReadOnlyList<TransactionRecord>?> ReadRecordsAsync()
    {
        var failure = "its records cannot be read";
        try
        {
            var records = await incarnation.Log.ReadAsync(incarnation.Number, key).WaitAsync(LogPatience);
            if (IsRestarting && key.Role.Kind == TransactionRoleKind.Participant && records?.Any(r => r is TransactionRecord.Prepared) == false && Resource is { } resource)
            {
                // The earlier state machine may have prepared the resource. Its locks must be released before a new one prepares again, or the release would free the new locks.
                failure = "its locks cannot be released";
                await resource.UndoAsync(key.Id, incarnation.Number, ReadOnlyMemory<byte>.Empty);
            }

            return records;
        }
        catch (Exception e)
        {
            Logger.LogWarning("Transaction {Id}: {Role} cannot start yet, because {Failure}: {Problem}", key.Id, key.Role, failure, e.Message);
            return null;
        }
    }

    private async Task<TransactionInput?> PrepareAsync(TransactionEffect.Prepare prepare)
    {
        if (Resource is not { } resource)
        {
            return No($"no participant '{key.Role}' is known on server {Context.Server}: register its kind on all servers");
        }

        if (Context.Memory.FindShortage(TransactionStage.Vote) is { } shortage)
        {
            return No($"server {Context.Server}: {shortage}");
        }

        // The payload is a slice of a batch of messages. The resource may keep it for long, but not the whole batch.
        var payload = prepare.Payload.ToArray();
        try
        {
            return await (resource is IDurableResource durable
                ? durable.PrepareAsync(key.Id, prepare.Mark, payload, prepare.LockWait)
                : resource.PrepareAsync(key.Id, incarnation.Number, payload, prepare.LockWait));
        }
        catch (Exception e)
        {
            host.Observe(ReleaseAsync());
            return No(Describe(e));
        }
    }

    /// <summary>Describes an exception with its causes: Orleans names the missing storage of a grain, for example, only in an inner one.</summary>
    private static string Describe(Exception error)
    {
        var causes = new List<string>();
        for (var cause = error; cause is not null && causes.Count < MaxCauses; cause = cause.InnerException)
        {
            causes.Add($"{cause.GetType().Name}: {cause.Message}");
        }

        return string.Join(" ", causes);
    }

    /// <summary>
    /// Releases locks that the resource may hold although it has not confirmed a prepare. The call may have reached the
    /// resource even though its answer was lost.
    /// </summary>
    private async Task ReleaseAsync()
    {
        try
        {
            if (Resource is { } resource)
            {
                await resource.UndoAsync(key.Id, incarnation.Number, ReadOnlyMemory<byte>.Empty);
            }
        }
        catch (Exception e)
        {
            Logger.LogDebug(e, "Transaction {Id}: a resource failed to prepare, and then failed to release its locks", key.Id);
        }
    }

    /// <summary>Makes the resource carry out the decision, and repeats the call until it succeeds.</summary>
    private async Task<TransactionInput?> FinishAsync(TransactionEffect effect)
    {
        var machine = Machine;
        for (var pause = 20; !IsRemoved && Machine == machine; pause = Math.Min(pause * 2, MaxRetryPause))
        {
            try
            {
                if (Resource is { } resource)
                {
                    await (effect is TransactionEffect.Apply apply
                        ? resource.ApplyAsync(key.Id, incarnation.Number, apply.Redo)
                        : resource.UndoAsync(key.Id, incarnation.Number, ((TransactionEffect.Undo)effect).Before));
                    return new TransactionInput.ResourceFinished();
                }

                Logger.LogError("Transaction {Id} is decided, but no participant '{Participant}' is known on server {Server}: register its kind on all servers", key.Id, key.Role, Context.Server);
            }
            catch (Exception e)
            {
                Logger.LogWarning("Transaction {Id} is decided, but {Participant} has not carried it out, and is called again: {Problem}", key.Id, key.Role, e.Message);
            }

            await Task.Delay(pause, host.Stopping).ConfigureAwait(EvenIfStopping);
        }

        return null;
    }

    /// <summary>Finds out which silent participants were deleted.</summary>
    private async Task CheckAsync(TransactionStateMachine machine, IReadOnlyList<ParticipantId> participants)
    {
        if (_isCheckingParticipants)
        {
            return;
        }

        _isCheckingParticipants = true;
        foreach (var participant in participants)
        {
            if (await FindRemovalReasonAsync(participant).ConfigureAwait(AfterStep) is not { } reason || IsRemoved || Machine != machine)
            {
                continue;
            }

            if (machine.Decision is null)
            {
                Logger.LogInformation("Transaction {Id} is aborted, because {Participant} cannot take part: {Reason}", key.Id, participant, reason);
            }
            else
            {
                Logger.LogWarning(
                    "Transaction {Id} is decided {Decision}, but {Participant} was deleted with all that it had prepared: {Reason}. {Role} no longer sends it the decision",
                    key.Id,
                    machine.Decision,
                    participant,
                    reason,
                    key.Role);
            }

            Step(new TransactionInput.ParticipantRemoved(participant, reason));
        }

        _isCheckingParticipants = false;
    }

    private async Task<string?> FindRemovalReasonAsync(ParticipantId participant)
    {
        try
        {
            return Context.FindRemovalReason is { } find ? await find(participant) : null;
        }
        catch (Exception e)
        {
            // The check is repeated when the state machine next resends its messages.
            Logger.LogDebug("Transaction {Id}: it is unknown whether {Participant} still exists: {Problem}", key.Id, participant, e.Message);
            return null;
        }
    }

    private static TransactionInput.ResourcePrepared No(string reason) => new(TransactionVote.No(reason), ReadOnlyMemory<byte>.Empty, ReadOnlyMemory<byte>.Empty);
}
