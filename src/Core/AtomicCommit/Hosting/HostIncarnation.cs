using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// The transaction roles that use one log, while this server owns that log. For a tree these are its coordinators and
/// participants; for the acceptor's log they are the acceptors and their Paxos Commit leaders. When another server
/// takes over the log, the roles end without a message, and its incarnation continues from the records. Not
/// thread-safe.
/// </summary>
/// <remarks>
/// A state machine without records answers that it knows nothing of its transaction. This is correct only if no later
/// owner of the log has written records for the transaction. So a role reads the log behind a barrier before it gives
/// such an answer (<see cref="IRoleEnvironment.Read"/>).
/// </remarks>
internal sealed class HostIncarnation
{
    /// <summary>The estimated memory of an entry in <see cref="Claims"/>.</summary>
    public const int ClaimBytes = 160;

    private readonly Dictionary<TransactionRoleKey, HostedTransactionRole> _roles = [];
    private readonly Dictionary<ParticipantId, HashSet<HostedTransactionRole>> _ofParticipant = [];
    private readonly PriorityQueue<HostedTransactionRole, long> _due = new();
    private readonly TransactionIdSequence? _ids;
    private long _leaders;
    private long _roleBytes;
    private int _paxosRoles;

    /// <summary>Creates an incarnation without roles.</summary>
    /// <param name="environment">Its I/O.</param>
    /// <param name="options">Its limits.</param>
    /// <param name="number">See <see cref="Number"/>.</param>
    /// <param name="settled">The records of settled roles, which are restored later. The table is emptied.</param>
    /// <param name="ids">The ids of a tree's coordinators; null for the acceptor's log.</param>
    /// <param name="clockBefore">See <see cref="TransactionLogEvent.LeadershipStarted.PreviousLeaderClock"/>.</param>
    public HostIncarnation(
        IRoleEnvironment environment,
        HostOptions options,
        long number,
        TransactionRecordTable settled,
        TransactionIdSequence? ids = null,
        long? clockBefore = null)
    {
        (Environment, Options, Number, _ids) = (environment, options, number, ids);
        Remembered = new RememberedRoles(this, settled);
        Contention = new GrainContention(this);
        Admission = ids is null ? null : new CoordinatorAdmission(this, ids, clockBefore);
    }

    /// <summary>Its I/O.</summary>
    public IRoleEnvironment Environment { get; }

    /// <summary>Its limits.</summary>
    public HostOptions Options { get; }

    /// <summary>Whether <see cref="End"/> was called.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>Its number, which is greater than that of every earlier incarnation on any server.</summary>
    public long Number { get; }

    /// <summary>Shows which records of earlier incarnations may be missing.</summary>
    public Lineage Lineage { get; init; }

    /// <summary>The pair to which the ensemble belonged when this incarnation started, or null.</summary>
    public StandbyRecord? Pair { get; init; }

    /// <summary>Accepts transactions; null when no coordinators are hosted.</summary>
    public CoordinatorAdmission? Admission { get; }

    /// <summary>For each participant that is a grain, the activation that claimed the participant last.</summary>
    public Dictionary<ParticipantId, Guid> Claims { get; } = [];

    /// <summary>The roles with a state machine, in no particular order. They include all that have work.</summary>
    public Dictionary<TransactionRoleKey, HostedTransactionRole>.ValueCollection Roles => _roles.Values;

    /// <summary>The other roles.</summary>
    public RememberedRoles Remembered { get; }

    /// <summary>The number of roles, including remembered ones.</summary>
    public int RoleCount => _roles.Count + Remembered.Count;

    /// <summary>The number of Paxos Commit leaders in <see cref="Roles"/>, without coordinators.</summary>
    public int LeaderCount { get; private set; }

    /// <summary>The number of resources that fail to carry out a decision. Other threads may read it.</summary>
    internal int FailingRoles { get; set; }

    /// <summary>The conflicts at its grains.</summary>
    internal GrainContention Contention { get; }

    /// <summary>The paths at which the coordinators have found trees busy.</summary>
    internal TreeContention TreeContention { get; } = new();

    /// <summary>The effects of the current step; empty between two steps.</summary>
    internal List<Effect> Effects { get; } = [];

    /// <summary>Continues from the unsettled roles of the log. No write of an earlier incarnation may follow.</summary>
    public void Start(IReadOnlyList<StoredTransactionRole> stored)
    {
        for (var i = 0; i < stored.Count && !HasEnded; i++)
        {
            Restore(stored[i]);
        }

        if (!HasEnded)
        {
            Remembered.Tick(Environment.Time);
        }
    }

    /// <summary>Handles a message of another role.</summary>
    public void Receive(TransactionDelivery delivery)
    {
        var (id, message) = (delivery.Envelope.Id, delivery.Envelope.Message);
        var key = new TransactionRoleKey(id, delivery.Envelope.To);
        if (delivery.Protocol == CommitProtocol.TwoPhase && message is TransactionMessage.Done)
        {
            OnDone(key, delivery);
            return;
        }

        if (Find(key) is { } known)
        {
            known.Deliver(delivery);
            return;
        }

        // A message for a coordinator is ignored in two cases. If the id is from a later incarnation, that one has the
        // newest state. If the transaction has not started, the coordinator has sent nothing, so this is no reply.
        var isCoordinator = key.Role.Kind == TransactionRoleKind.Coordinator;
        if (!Environment.Owns(delivery)
            || (isCoordinator && (id.Incarnation > Number || Admission?.MayStart(id) == true))
            || !TransactionRoleInfo.IsCreatedBy(key.Role.Kind, message))
        {
            return;
        }

        // For a running transaction the limit of roles is twice as high. Phase1a recovers a running transaction.
        var isNew = TransactionRoleInfo.StartsRole(message) && message is not TransactionMessage.Phase1A;

        // A leader that an acceptor's Done creates frees memory, and RememberedRoles limits the number of such leaders.
        var freesMemory = key.Role.Kind == TransactionRoleKind.Leader && message is TransactionMessage.Done;

        // Transactions may have begun before their coordinator learned that this acceptor is full, and hold locks.
        var freesLocks = message is TransactionMessage.Phase1A;
        if (!freesMemory && ((!freesLocks && RoleCount >= Options.MaxRoles * (isNew ? 1L : 2L))
            || Environment.IsFull(isNew ? TransactionStage.Join : TransactionStage.Finish)))
        {
            if (PaxosAcceptor.AnswerWithoutMemory(delivery.Envelope) is { } answer)
            {
                Environment.Send(delivery with { Envelope = answer }, TransactionRoleInfo.GetDescriptor(message));
            }

            return;
        }

        var role = Add(new HostedTransactionRole(this, key, delivery.Protocol));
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

    /// <summary>Asks a coordinator of 2PC whether all participants have applied its commit.</summary>
    /// <param name="tree">The role of this tree, which has a commit barrier.</param>
    /// <remarks>Question and answer are Done, which 2PC does not use otherwise.</remarks>
    public void AskWhetherFinished(TransactionRoleKey tree)
    {
        var done = new TransactionMessage.Done(
            Decision.Commit, new TransactionDescriptor(CommitProtocol.TwoPhase, [tree.Role.Participant], 0));
        var envelope = new TransactionEnvelope(tree.Id, tree.Role, TransactionRole.Coordinator, done);
        Environment.Send(new TransactionDelivery(CommitProtocol.TwoPhase, envelope), null);
    }

    /// <summary>Makes the roles that wait for a tree repeat their requests, because it has a new leader.</summary>
    /// <param name="concerns">Selects the transactions that concern the tree, by id and descriptor.</param>
    public void OnLeaderAvailable(Func<TransactionId, TransactionDescriptor?, bool> concerns)
    {
        foreach (var role in Roles.Where(r => !r.Finished && concerns(r.Key.Id, r.Descriptor)).ToArray())
        {
            role.Step(new TransactionInput.LeaderAvailable());
        }
    }

    /// <summary>Handles the deadlines that have passed.</summary>
    /// <returns>The next deadline, or null.</returns>
    public long? Tick()
    {
        var now = Environment.Time;
        while (TryTakeDue(now, out var role))
        {
            role.Tick(now);
        }

        if (!HasEnded)
        {
            Remembered.Tick(now);
        }

        return HasEnded ? null : FindNextDeadline();
    }

    /// <summary>Returns a role, or null. A remembered role gets a state machine. Not within a step.</summary>
    public HostedTransactionRole? Find(TransactionRoleKey key) => _roles.GetValueOrDefault(key) ?? Remembered.Wake(key);

    /// <summary>Returns those of <see cref="Roles"/> that belong to a participant.</summary>
    public IEnumerable<HostedTransactionRole> RolesOf(ParticipantId participant) =>
        _ofParticipant.GetValueOrDefault(participant) ?? [];

    /// <summary>Adds a role.</summary>
    public HostedTransactionRole Add(HostedTransactionRole role)
    {
        if (role.Key.Role.Kind == TransactionRoleKind.Participant)
        {
            var participant = role.Key.Role.Participant;
            (CollectionsMarshal.GetValueRefOrAddDefault(_ofParticipant, participant, out _) ??= []).Add(role);
        }

        Count(role, 1);
        return _roles[role.Key] = role;
    }

    /// <summary>Adds a role that continues from the records of an earlier incarnation.</summary>
    public HostedTransactionRole Restore(StoredTransactionRole stored)
    {
        var protocol = TransactionRoleInfo.ProtocolOf(stored.Key, stored.Records);
        var role = Add(new HostedTransactionRole(this, stored.Key, protocol));
        role.Restore(stored.Records);
        return role;
    }

    /// <summary>Drops a role with its records. Its callers receive no outcome.</summary>
    public void Forget(HostedTransactionRole role)
    {
        if (role.Machine?.Decision == Decision.Commit)
        {
            Remembered.OnForgotten(role.Key);
        }

        Remove(role);
        Environment.Forget(role.Key);
    }

    /// <summary>Drops a role, and keeps its records. Its callers receive no outcome.</summary>
    public void Remove(HostedTransactionRole role)
    {
        if (!_roles.Remove(role.Key))
        {
            return;
        }

        if (role.Key.Role is { Kind: TransactionRoleKind.Participant, Participant: var participant }
            && _ofParticipant.TryGetValue(participant, out var roles) && roles.Remove(role) && roles.Count == 0)
        {
            _ofParticipant.Remove(participant);
        }

        role.End();
        Count(role, -1);
    }

    /// <summary>Updates the memory that this incarnation counts against the server's limit.</summary>
    /// <param name="growth">The change of a role's <see cref="HostedTransactionRole.Bytes"/>.</param>
    public void CountMemory(long growth = 0)
    {
        _roleBytes += growth;
        if (!HasEnded)
        {
            // The acceptor's log has a second entry for each decision.
            Environment.CountMemory(
                _roleBytes + Remembered.Bytes + ((long)Claims.Count * ClaimBytes),
                ((long)_paxosRoles * HostedTransactionRole.MinBytes) + (2 * Remembered.AwaitingBytes));
        }
    }

    /// <summary>Removes the claims of participants that have no role. Their grains claim again when needed.</summary>
    /// <returns>Whether any claim was removed.</returns>
    public bool RemoveIdleClaims()
    {
        var idle = Claims.Keys.Where(participant => !_ofParticipant.ContainsKey(participant)).ToList();
        idle.ForEach(participant => Claims.Remove(participant));
        return idle.Count > 0;
    }

    /// <summary>Drops all roles without sending anything, and keeps their records.</summary>
    public void End()
    {
        HasEnded = true;
        foreach (var role in _roles.Values)
        {
            role.End();
        }

        _roles.Clear();
        _ofParticipant.Clear();
        _due.Clear();
        Environment.CountMemory(0, 0);
    }

    /// <summary>Schedules a role's deadline, which replaces the role's previous deadline.</summary>
    public void Schedule(HostedTransactionRole role, long deadline)
    {
        if (role.Deadline != deadline)
        {
            role.Deadline = deadline;
            _due.Enqueue(role, deadline);
            Environment.WakeAt(deadline);
        }

        if (_due.Count > (4 * _roles.Count) + 64)
        {
            // Replaced deadlines would keep removed roles in memory until they pass.
            var valid = _due.UnorderedItems.Where(item => IsDue(item.Element, item.Priority)).ToArray();
            _due.Clear();
            _due.EnqueueRange(valid);
        }
    }

    /// <summary>Returns a number for a Paxos Commit leader that no state machine has had before.</summary>
    /// <remarks>
    /// The high bits are the number of the incarnation: the leader's epoch for a tree's host, or the start time in
    /// milliseconds for an acceptor's host. The low bits count the Paxos Commit leaders of this incarnation.
    /// </remarks>
    public long NextLeaderNumber() => (Number << (Admission is null ? 20 : 32)) + ++_leaders;

    /// <summary>Whether a coordinator ran in a deleted tree of this name, whose decisions this log lacks.</summary>
    internal bool IsOfDeletedTree(TransactionRoleKey key) =>
        key.Role == TransactionRole.Coordinator && _ids?.IsInRange(key.Id) == false;

    private void OnDone(TransactionRoleKey key, TransactionDelivery delivery)
    {
        if (key.Role != TransactionRole.Coordinator)
        {
            Environment.ReleaseBarriers(key.Id);
        }
        else if (Environment.Owns(delivery) && key.Id.Incarnation <= Number && Find(key) is null or { Finished: true }
            && !IsOfDeletedTree(key))
        {
            // The decision precedes its barrier, and is forgotten only after the end. An earlier leader may lack it.
            var answer = delivery.Envelope with { From = key.Role, To = delivery.Envelope.From };
            Environment.Send(delivery with { Envelope = answer }, null);
        }
    }

    /// <summary>The next deadline, or null.</summary>
    private long? FindNextDeadline()
    {
        while (_due.TryPeek(out var role, out var deadline))
        {
            if (IsDue(role, deadline))
            {
                return Math.Min(deadline, Remembered.Deadline);
            }

            _due.Dequeue();
        }

        return Remembered.Deadline == long.MaxValue ? null : Remembered.Deadline;
    }

    /// <summary>Takes the next role whose deadline has passed.</summary>
    private bool TryTakeDue(long now, [NotNullWhen(true)] out HostedTransactionRole? role)
    {
        while (_due.TryPeek(out role, out var deadline) && deadline <= now)
        {
            _due.Dequeue();
            if (IsDue(role, deadline))
            {
                role.Deadline = long.MaxValue;
                return true;
            }
        }

        role = null;
        return false;
    }

    private void Count(HostedTransactionRole role, int sign)
    {
        var kind = role.Key.Role.Kind;
        LeaderCount += kind == TransactionRoleKind.Leader ? sign : 0;
        _paxosRoles += role.Protocol == CommitProtocol.PaxosCommit && kind != TransactionRoleKind.Participant
            ? sign
            : 0;
        CountMemory(sign * role.Bytes);
    }

    // A replaced deadline stays in the queue, so an entry is valid only if it matches the role's current deadline.
    private static bool IsDue(HostedTransactionRole role, long deadline) =>
        !role.IsRemoved && role.Deadline == deadline;
}

/// <summary>The limits of a <see cref="HostIncarnation"/>.</summary>
/// <param name="Commit">The timeouts of the protocols.</param>
/// <param name="MaxRoles">The maximum number of roles, including finished ones.</param>
/// <param name="LogTimeout">The maximum time for a forced write or a read of the log, in milliseconds.</param>
internal sealed record HostOptions(CommitOptions Commit, int MaxRoles, int LogTimeout);
