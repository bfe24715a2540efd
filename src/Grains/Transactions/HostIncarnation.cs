using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// One incarnation of a <see cref="TransactionHost"/>: the state that the host keeps while this server owns the log. The state consists of the
/// log, the roles with their deadlines, and the transaction ids, and is dropped when the incarnation ends. Used only in the host's executor.
/// </summary>
internal sealed class HostIncarnation
{
    /// <summary>The estimated memory of an entry in <see cref="Claims"/>.</summary>
    public const int ClaimBytes = 160;

    private readonly Dictionary<TransactionRoleKey, HostedTransactionRole> _roles = [];
    private readonly Dictionary<ParticipantId, HashSet<HostedTransactionRole>> _ofParticipant = [];
    private readonly PriorityQueue<HostedTransactionRole, long> _due = new();
    private readonly TransactionHost _host;
    private readonly TransactionMemory.Account _memory;
    private readonly TransactionMemory.Account _paxosMemory;
    private readonly string? _coordinatorTree;
    private readonly long _startedAt;
    private readonly long? _clockBefore;
    private long _leaders;
    private long _roleBytes;
    private int _paxosRoles;

    /// <param name="host">The host, which is woken at the deadlines.</param>
    /// <param name="log">The log.</param>
    /// <param name="number">The number of this incarnation.</param>
    /// <param name="firstId">The first sequence number of transaction ids.</param>
    /// <param name="clockBefore">The clock of the previous leader, see <see cref="Core.Replica.Transactions.TransactionLogEvent.LeadershipStarted"/>.</param>
    /// <param name="settled">The records of settled roles, which are restored later.</param>
    public HostIncarnation(
        TransactionHost host,
        ITransactionRecordLog log,
        long number,
        long firstId,
        long? clockBefore,
        TransactionRecordTable settled)
    {
        (_host, _coordinatorTree, _startedAt) = (host, host.Context.CoordinatorTree, host.Time);
        (_clockBefore, Log, Number) = (clockBefore, log, number);
        (_memory, _paxosMemory) = (host.Context.Memory.Open(), host.Context.Memory.OpenPaxos());
        Remembered = new RememberedRoles(host, this, settled);
        Ids = _coordinatorTree is null
            ? null
            : new TransactionIdAllocator(new TransactionIdSequence(_coordinatorTree, number, firstId));
    }

    /// <summary>The log.</summary>
    public ITransactionRecordLog Log { get; }

    /// <summary>The number of this incarnation. It is greater than that of every earlier incarnation on any server.</summary>
    public long Number { get; }

    /// <summary>Shows which records of earlier incarnations may be missing.</summary>
    public Lineage Lineage { get; init; }

    /// <summary>The pair to which the ensemble belonged when this incarnation started, or null.</summary>
    public StandbyRecord? Pair { get; init; }

    /// <summary>The ids of transactions that start here; null when no coordinators are hosted.</summary>
    public TransactionIdAllocator? Ids { get; }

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

    /// <summary>Returns a role, or null. A remembered role gets a state machine. Not within a step.</summary>
    public HostedTransactionRole? Find(TransactionRoleKey key) => _roles.GetValueOrDefault(key) ?? Remembered.Wake(key);

    /// <summary>Returns those of <see cref="Roles"/> that belong to a participant.</summary>
    public IEnumerable<HostedTransactionRole> RolesOf(ParticipantId participant) => _ofParticipant.GetValueOrDefault(participant) ?? [];

    /// <summary>Adds a role.</summary>
    public HostedTransactionRole Add(HostedTransactionRole role)
    {
        if (role.Key.Role.Kind == TransactionRoleKind.Participant)
        {
            (CollectionsMarshal.GetValueRefOrAddDefault(_ofParticipant, role.Key.Role.Participant, out _) ??= []).Add(role);
        }

        Count(role, 1);
        return _roles[role.Key] = role;
    }

    /// <summary>Adds a role that continues from the records of an earlier incarnation.</summary>
    public HostedTransactionRole Restore(StoredTransactionRole stored)
    {
        var protocol = TransactionRoleInfo.ProtocolOf(stored.Key, stored.Records);
        var role = Add(new HostedTransactionRole(_host, this, stored.Key, protocol));
        role.Restore(stored.Records);
        return role;
    }

    /// <summary>Drops a role with its records. Its callers receive no outcome.</summary>
    public void Forget(HostedTransactionRole role)
    {
        Remove(role);
        Log.Forget(Number, role.Key);
    }

    /// <summary>Drops a role, and keeps its records. Its callers receive no outcome.</summary>
    public void Remove(HostedTransactionRole role)
    {
        if (!_roles.Remove(role.Key))
        {
            return;
        }

        if (role.Key.Role is { Kind: TransactionRoleKind.Participant, Participant: var participant } && _ofParticipant.TryGetValue(participant, out var roles) && roles.Remove(role) && roles.Count == 0)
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
        if (_host.Incarnation == this)
        {
            _memory.Set(_roleBytes + Remembered.Bytes + Log.Bytes + ((long)Claims.Count * ClaimBytes));

            // The acceptor's log has a second entry for each decision.
            _paxosMemory.Set(((long)_paxosRoles * HostedTransactionRole.MinBytes) + (2 * Remembered.AwaitingBytes));
        }
    }

    /// <summary>Removes the claims of participants that have no role. Their grains claim again before their next vote, as after a change of the leader.</summary>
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
        foreach (var role in _roles.Values)
        {
            role.End();
        }

        _roles.Clear();
        _ofParticipant.Clear();
        _due.Clear();
        _memory.Set(0);
        _paxosMemory.Set(0);
    }

    /// <summary>Schedules a role's deadline, which replaces the role's previous deadline.</summary>
    public void Schedule(HostedTransactionRole role, long deadline)
    {
        if (role.Deadline != deadline)
        {
            role.Deadline = deadline;
            _due.Enqueue(role, deadline);
            _host.WakeAt(deadline);
        }

        if (_due.Count > (4 * _roles.Count) + 64)
        {
            // Replaced deadlines would keep removed roles in memory until they pass.
            var valid = _due.UnorderedItems.Where(item => IsDue(item.Element, item.Priority)).ToArray();
            _due.Clear();
            _due.EnqueueRange(valid);
        }
    }

    /// <summary>The next deadline, or null.</summary>
    public long? FindNextDeadline()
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
    public bool TryTakeDue(long now, [NotNullWhen(true)] out HostedTransactionRole? role)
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

    /// <summary>Returns a number for a Paxos Commit leader that no state machine has had before.</summary>
    /// <remarks>
    /// The high bits are the number of the incarnation: the leader's epoch for a tree's host, or the start time in
    /// milliseconds for an acceptor's host. The low bits count the Paxos Commit leaders of this incarnation.
    /// </remarks>
    public long NextLeaderNumber() => (Number << (_coordinatorTree is null ? 20 : 32)) + ++_leaders;

    /// <summary>
    /// Whether the outcome of a transaction of an earlier incarnation may have been forgotten. The time since this
    /// incarnation started is measured by this server's clock. The id's deadline is compared with the previous leader's
    /// clock. It is compared with this server's wall clock only if the previous leader's clock is unknown.
    /// </summary>
    /// <param name="until">The deadline for submitting the id, by the wall clock of the server that allocated it.</param>
    /// <param name="now">The current time.</param>
    /// <param name="retention">How long a transaction is remembered, in milliseconds.</param>
    public bool MayHaveForgotten(long until, Now now, int retention) =>
        now.Monotonic - _startedAt >= retention / 2 || until < (_clockBefore is { } before ? now.Monotonic + before : now.Wall);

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
    private static bool IsDue(HostedTransactionRole role, long deadline) => !role.IsRemoved && role.Deadline == deadline;
}

/// <summary>
/// Allocates the transaction ids of one incarnation of a host, and tracks which of them have not started yet, so that
/// each starts only once. If too many ids are allocated, the oldest are treated as if they had started.
/// </summary>
/// <param name="sequence">Generates the ids.</param>
internal sealed class TransactionIdAllocator(TransactionIdSequence sequence)
{
    private const int MaxAllocated = 100_000;
    private readonly HashSet<long> _notStarted = [];

    /// <summary>Allocates an id.</summary>
    public TransactionId Next()
    {
        var id = sequence.Next();
        _notStarted.Add(id.Sequence);
        _notStarted.Remove(id.Sequence - MaxAllocated);
        return id;
    }

    /// <summary>Whether a transaction may start.</summary>
    public bool MayStart(TransactionId id) => sequence.MayBegin(id) && _notStarted.Contains(id.Sequence);

    /// <summary>Starts a transaction; false when it must not.</summary>
    public bool TryStart(TransactionId id) => sequence.MayBegin(id) && _notStarted.Remove(id.Sequence);
}
