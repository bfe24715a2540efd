using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Hosts the transaction roles that use one log, while this server owns that log. For a tree that this server leads, these are the tree's coordinators and participants. For the acceptor's log, they are this
/// server's acceptor and its Paxos Commit leaders.
/// The host runs in one executor, so its roles see one input after the other. When another server takes over the log, the host drops all roles without a message, and the other server's host continues from the records.
/// </summary>
/// <remarks>
/// A state machine without records answers that it knows nothing of its transaction. This answer is correct only if no later owner of the log has written records for the transaction. So the host reads the log before it creates a
/// state machine for such an answer (<see cref="ITransactionRecordLog.ReadAsync"/>); for a tree's log, a quorum must confirm that this server still leads. The host ignores messages for coordinators of a later
/// incarnation.
/// </remarks>
internal sealed class TransactionHost : IAsyncDisposable
{
    private readonly SerialExecutor _executor;
    private readonly InputBudget _budget;
    private readonly CancellationTokenSource _stopping = new();
    private long _skipped;

    public TransactionHost(TransactionHostContext context)
    {
        Context = context;
        Stopping = _stopping.Token;
        Timeline = new TransactionTimelineStore(
            context.Server,
            context.CoordinatorTree ?? string.Empty,
            context.Options.MaxTimelineLines,
            context.Memory.Timelines);
        Submissions = new TransactionSubmissionService(this);
        Participants = new TransactionParticipantService(this);
        _budget = new InputBudget(context.Options.MaxQueuedBytes);
        _executor = new SerialExecutor(Tick, Fail);
    }

    /// <summary>The host's dependencies.</summary>
    public TransactionHostContext Context { get; }

    /// <summary>The service for callers of this host's coordinators.</summary>
    public TransactionSubmissionService Submissions { get; }

    /// <summary>The service for resources of this host's participants.</summary>
    public TransactionParticipantService Participants { get; }

    /// <summary>Cancelled when the host has stopped.</summary>
    public CancellationToken Stopping { get; }

    /// <summary>The present incarnation; null while the log belongs to another server. Only in the executor.</summary>
    public HostIncarnation? Incarnation { get; private set; }

    /// <summary>The timelines of the roles, for people. Only in the executor.</summary>
    public TransactionTimelineStore Timeline { get; }

    /// <summary>The effects of the current step; empty between two steps. Only in the executor.</summary>
    public List<Effect> Effects { get; } = [];

    /// <summary>The monotonic time of the roles, in milliseconds.</summary>
    public long Time => MonotonicClock.Milliseconds + _skipped;

    /// <summary>The time for a step of a role.</summary>
    public Now Now => SerialExecutor.Now is var now ? new Now(now.Monotonic + _skipped, now.Wall + _skipped) : default;

    /// <summary>Starts an incarnation, because the log now belongs to this server. Thread-safe.</summary>
    /// <param name="log">The log.</param>
    /// <param name="incarnation">The number of the new incarnation: greater than that of every earlier one, on whichever server.</param>
    /// <param name="stored">The records in the log. The list is complete: no write of an earlier incarnation can appear after this call.</param>
    /// <param name="firstId">The first sequence number of ids, see <see cref="TransactionIdSequence"/>.</param>
    /// <param name="clockBefore">The offset of the previous leader's wall clock from this server's monotonic clock, see <see cref="Core.Replica.Transactions.TransactionLogEvent.LeadershipStarted"/>.</param>
    /// <param name="lineage">See <see cref="HostIncarnation.Lineage"/>.</param>
    /// <param name="pair">See <see cref="HostIncarnation.Pair"/>.</param>
    /// <param name="settled">Further records in the log, of settled roles. The host empties this table.</param>
    public void Lead(
        ITransactionRecordLog log,
        long incarnation,
        IReadOnlyList<StoredTransactionRole> stored,
        long firstId = 0,
        long? clockBefore = null,
        Lineage lineage = default,
        StandbyRecord? pair = null,
        TransactionRecordTable? settled = null) => _executor.Post(() =>
    {
        End("a new leadership starts");
        var started = new HostIncarnation(this, log, incarnation, firstId, clockBefore, settled ?? new())
        {
            Lineage = lineage,
            Pair = pair,
        };
        Start(started, stored);
    });

    /// <summary>Ends an incarnation, because the log no longer belongs to this server. Thread-safe.</summary>
    /// <param name="incarnation">The number of the incarnation that ends; a later one continues.</param>
    /// <param name="reason">The reason, for log messages.</param>
    public void Resign(long incarnation, string reason) => _executor.Post(() =>
    {
        if (Incarnation?.Number == incarnation)
        {
            End(reason);
        }
    });

    /// <summary>Notifies the host that a tree has a new leader. Roles here that wait for answers of that leader's roles repeat their requests. Thread-safe.</summary>
    /// <param name="concerns">Selects the transactions that concern the tree, by id and descriptor.</param>
    public void NotifyLeaderAvailable(Func<TransactionId, TransactionDescriptor?, bool> concerns) => _executor.Post(() =>
    {
        foreach (var role in Incarnation?.Roles.Where(r => !r.Finished && concerns(r.Key.Id, r.Descriptor)).ToArray() ?? [])
        {
            role.Step(new TransactionInput.LeaderAvailable());
        }
    });

    /// <summary>Receives messages of other roles. Thread-safe.</summary>
    /// <returns>False if too many bytes are queued: the messages are lost.</returns>
    public bool TryDeliver(IReadOnlyList<TransactionDelivery> messages, int bytes)
    {
        if (!_budget.TryTake(bytes))
        {
            return false;
        }

        Context.Memory.Add(bytes);
        _executor.Post(() =>
        {
            _budget.Return(bytes);
            Context.Memory.Add(-bytes);
            foreach (var delivery in messages)
            {
                Receive(delivery);
            }
        });
        return true;
    }

    /// <summary>The number of roles. Other threads may read an earlier value.</summary>
    public int RoleCount => Incarnation?.RoleCount ?? 0;

    /// <summary>Lists the roles, unfinished ones first, then by age. Thread-safe.</summary>
    public Task<TransactionSummary[]> ListAsync(int limit) => InvokeAsync(() =>
        (Incarnation?.Roles.Concat(Incarnation.Remembered.Peek(Math.Clamp(limit, 1, 10_000))) ?? [])
        .OrderBy(r => r.Finished).ThenBy(r => r.Since)
        .Take(Math.Clamp(limit, 1, 10_000))
        .Select(r => new TransactionSummary(
            r.Key.Id.ToString(),
            Context.Server,
            r.Key.Role.ToString(),
            (int)r.Protocol,
            r is { Machine: null, Finished: true } ? "Aborted" : TransactionRoleInfo.StateOf(r.Machine),
            r.Machine is ParticipantStateMachine { IsInDoubt: true },
            r.Finished,
            r.Since,
            [.. r.Descriptor?.Participants.Select(p => p.Name) ?? []])
        {
            Host = Context.CoordinatorTree ?? string.Empty,
            Decision = (int)(r.Machine?.Decision ?? 0),
            ByHand = r.Machine is ParticipantStateMachine { IsByHand: true },
        })
        .ToArray());

    /// <summary>Returns the timeline of a transaction. Thread-safe.</summary>
    public Task<TransactionLine[]> ShowAsync(TransactionId id) => InvokeAsync(() => Timeline.Of(id));

    /// <summary>Runs a function in the executor, between two steps. After the host has stopped it still runs, without an incarnation. Thread-safe.</summary>
    public Task<T> InvokeAsync<T>(Func<T> work) => _executor.InvokeAsync(work);

    /// <summary>See <see cref="SerialExecutor.Observe"/>.</summary>
    public void Observe(Task running) => _executor.Observe(running);

    /// <summary>Ensures a tick no later than a deadline, by <see cref="Time"/>. Only in the executor.</summary>
    public void WakeAt(long deadline) => _executor.WakeAt(deadline - _skipped);

    /// <summary>For tests: advances the host's clocks, and handles the deadlines that have passed.</summary>
    public Task SkipAsync(long milliseconds) => InvokeAsync(() =>
    {
        _skipped += milliseconds;
        _executor.WakeAt(Tick());
        return true;
    });

    /// <summary>For tests: the host ends as if its process had crashed.</summary>
    public void Crash()
    {
        End("a test has crashed the host");
        _executor.Stop();
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await _executor.StopAsync(() => End("the server stops"));
        await _stopping.CancelAsync();
        _stopping.Dispose();
    }

    private void Start(HostIncarnation incarnation, IReadOnlyList<StoredTransactionRole> stored)
    {
        Incarnation = incarnation;
        Context.LeadershipStarted?.Invoke(this, incarnation.Number);
        var count = stored.Count + incarnation.Remembered.Count;
        foreach (var role in stored)
        {
            incarnation.Restore(role);
            if (Incarnation is null)
            {
                // A test has crashed the host.
                return;
            }
        }

        incarnation.Remembered.Tick(Time);
        if (count > 0)
        {
            Context.Logger.LogInformation(
                "Transactions of {Name}: restored {Count} roles from the log, incarnation {Incarnation}",
                Context.Name,
                count,
                incarnation.Number);
        }
    }

    private void End(string reason)
    {
        if (Incarnation is not { } incarnation)
        {
            return;
        }

        if (incarnation.RoleCount > 0)
        {
            Context.Logger.LogInformation(
                "Transactions of {Name}: stopped {Count} roles on this server, incarnation {Incarnation}: {Reason}",
                Context.Name,
                incarnation.RoleCount,
                incarnation.Number,
                reason);
        }

        Incarnation = null;
        incarnation.End();
        Context.LeadershipEnded?.Invoke(incarnation.Number);
    }

    private void Receive(TransactionDelivery delivery)
    {
        if (Incarnation is not { } incarnation)
        {
            return;
        }

        var (id, message) = (delivery.Envelope.Id, delivery.Envelope.Message);
        var key = new TransactionRoleKey(id, delivery.Envelope.To);
        if (incarnation.Find(key) is { } known)
        {
            known.Deliver(delivery);
            return;
        }

        // A message for a coordinator is ignored in two cases. If the id is from a later incarnation, that incarnation has the newest state. If the transaction has not started, the coordinator has sent nothing,
        // so the message cannot be a reply.
        var isCoordinator = key.Role.Kind == TransactionRoleKind.Coordinator;
        if (!Context.Owns(delivery, TransactionRoleInfo.GetDescriptor(message))
            || (isCoordinator && (id.Incarnation > incarnation.Number || incarnation.Ids?.MayStart(id) == true))
            || !TransactionRoleInfo.IsCreatedBy(key.Role.Kind, message))
        {
            return;
        }

        // A new transaction may create a role while the host has fewer than MaxParties. For a running transaction the limit is twice as high. Phase1a gets the higher limit, because it recovers a running transaction.
        var startsRole = TransactionRoleInfo.StartsRole(message);
        var isNew = startsRole && message is not TransactionMessage.Phase1A;

        // A leader that an acceptor's Done creates frees memory, and RememberedRoles limits the number of such leaders.
        var freesMemory = key.Role.Kind == TransactionRoleKind.Leader && message is TransactionMessage.Done;
        if (!freesMemory && (incarnation.RoleCount >= Context.Options.MaxParties * (isNew ? 1L : 2L)
            || Context.Memory.IsFull(isNew ? TransactionStage.Join : TransactionStage.Finish)))
        {
            if (PaxosAcceptor.AnswerWithoutMemory(delivery.Envelope) is { } answer)
            {
                Context.Router.Send(delivery with { Envelope = answer }, TransactionRoleInfo.GetDescriptor(message));
            }

            return;
        }

        var role = incarnation.Add(new HostedTransactionRole(this, incarnation, key, delivery.Protocol));
        if (TransactionRoleInfo.NeedsBarrier(key.Role.Kind, message))
        {
            role.Read();
        }
        else
        {
            role.Start(isNew: false);
        }

        role.Deliver(delivery);
    }

    private long? Tick()
    {
        var now = Time;
        while (Incarnation is { } incarnation && incarnation.TryTakeDue(now, out var role))
        {
            role.Tick(now);
        }

        Incarnation?.Remembered.Tick(now);
        return Incarnation?.FindNextDeadline() - _skipped;
    }

    private void Fail(Exception error)
    {
        Context.Fail($"transactions of {Context.Name}: {error.Message}", error);
        End("the host has failed");
    }
}

/// <summary>The dependencies of a host of transaction roles.</summary>
/// <param name="Name">The tree or "the acceptor", for logs.</param>
/// <param name="CoordinatorTree">The tree of the coordinators that it hosts; null when it hosts none.</param>
/// <param name="Server">This server.</param>
/// <param name="Options">Limits.</param>
/// <param name="Owns">Whether the receiver of a message belongs to this host, as far as this server knows. The descriptor is null if the message has none.</param>
/// <param name="Router">Sends messages to other roles.</param>
/// <param name="Resources">The resources of participants.</param>
/// <param name="Fail">Called when the server cannot continue.</param>
/// <param name="Logger">For contradictions and retries.</param>
internal sealed record TransactionHostContext(
    string Name,
    string? CoordinatorTree,
    int Server,
    TransactionOptions Options,
    Func<TransactionDelivery, TransactionDescriptor?, bool> Owns,
    ITransactionMessageRouter Router,
    IParticipantResourceResolver Resources,
    Action<string, Exception> Fail,
    ILogger Logger)
{
    /// <summary>The memory of all transactions on this server.</summary>
    public TransactionMemory Memory { get; init; } = new(new ServerLimits().TransactionMemory);

    /// <summary>Whether the ensemble has a witness, whose acceptor has little memory.</summary>
    public Func<bool>? HasWitness { get; init; }

    /// <summary>Called when an incarnation starts, before its roles resume. Receives the incarnation's number.</summary>
    public Action<TransactionHost, long>? LeadershipStarted { get; init; }

    /// <summary>Called after an incarnation has ended.</summary>
    public Action<long>? LeadershipEnded { get; init; }

    /// <summary>Returns a description of the evidence that a participant was deleted. Returns null if the participant exists or its state is currently unknown.</summary>
    public Func<ParticipantId, Task<string?>>? FindRemovalReason { get; init; }

    /// <summary>Whether new transactions must use two-phase commit. A standby ensemble copies trees, not acceptors, and only two-phase commit writes the outcome to a tree before it informs the caller.</summary>
    public Func<bool>? NeedsTwoPhase { get; init; }

    /// <summary>Returns the number of roles of this server's acceptor.</summary>
    public Func<int>? CountAcceptorRoles { get; init; }

    /// <summary>For tests: the host crashes before it carries out an effect for which this returns true.</summary>
    public Func<TransactionStateMachine, TransactionEffect, bool>? CrashesBefore { get; init; }

    /// <summary>For tests: one role ends before it carries out an effect for which this returns true, without a message and without being replaced.</summary>
    public Func<TransactionStateMachine, TransactionEffect, bool>? StopsRoleBefore { get; init; }
}
