using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;
using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// One incarnation of a <see cref="TransactionHost"/>: the state that the host keeps while this server owns the log. The state consists of the
/// log, the roles with their deadlines, and the transaction ids, and is dropped when the incarnation ends. Used only in the host's executor.
/// </summary>
internal sealed class HostIncarnation
{
    private readonly Dictionary<TransactionRoleKey, HostedTransactionRole> _roles = [];
    private readonly Dictionary<ParticipantId, HashSet<HostedTransactionRole>> _ofParticipant = [];
    private readonly PriorityQueue<HostedTransactionRole, long> _due = new();
    private readonly SerialExecutor _executor;
    private readonly string? _coordinatorTree;
    private readonly long _startedAt = MonotonicClock.Milliseconds;
    private readonly long? _clockBefore;
    private long _leaders;

    /// <param name="executor">The host's executor, which is woken at the deadlines.</param>
    /// <param name="coordinatorTree">The tree of the hosted coordinators; null when none are hosted.</param>
    /// <param name="log">The log.</param>
    /// <param name="number">The number of this incarnation.</param>
    /// <param name="firstId">The first sequence number of transaction ids.</param>
    /// <param name="clockBefore">The clock of the previous leader, see <see cref="Core.Replica.Transactions.TransactionLogEvent.LeadershipStarted"/>.</param>
    public HostIncarnation(SerialExecutor executor, string? coordinatorTree, ITransactionRecordLog log, long number, long firstId, long? clockBefore)
    {
        (_executor, _coordinatorTree, _clockBefore, Log, Number) = (executor, coordinatorTree, clockBefore, log, number);
        Ids = coordinatorTree is null ? null : new TransactionIdAllocator(new TransactionIdSequence(coordinatorTree, number, firstId));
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

    /// <summary>All roles, in no particular order.</summary>
    public Dictionary<TransactionRoleKey, HostedTransactionRole>.ValueCollection Roles => _roles.Values;

    /// <summary>Returns a role, or null.</summary>
    public HostedTransactionRole? Find(TransactionRoleKey key) => _roles.GetValueOrDefault(key);

    /// <summary>Returns the roles of a participant, in no particular order.</summary>
    public IEnumerable<HostedTransactionRole> RolesOf(ParticipantId participant) => _ofParticipant.GetValueOrDefault(participant) ?? [];

    /// <summary>Adds a role.</summary>
    public HostedTransactionRole Add(HostedTransactionRole role)
    {
        if (role.Key.Role.Kind == TransactionRoleKind.Participant)
        {
            (CollectionsMarshal.GetValueRefOrAddDefault(_ofParticipant, role.Key.Role.Participant, out _) ??= []).Add(role);
        }

        return _roles[role.Key] = role;
    }

    /// <summary>Drops a role with its records. Its callers receive no outcome.</summary>
    public void Forget(HostedTransactionRole role)
    {
        _roles.Remove(role.Key);
        if (role.Key.Role is { Kind: TransactionRoleKind.Participant, Participant: var participant } && _ofParticipant.TryGetValue(participant, out var roles) && roles.Remove(role) && roles.Count == 0)
        {
            _ofParticipant.Remove(participant);
        }

        role.End();
        Log.Forget(Number, role.Key);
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
    }

    /// <summary>Schedules a role's deadline, which replaces the role's previous deadline.</summary>
    public void Schedule(HostedTransactionRole role, long deadline)
    {
        if (role.Deadline != deadline)
        {
            role.Deadline = deadline;
            _due.Enqueue(role, deadline);
            _executor.WakeAt(deadline);
        }
    }

    /// <summary>The next deadline, or null.</summary>
    public long? FindNextDeadline()
    {
        while (_due.TryPeek(out var role, out var deadline))
        {
            if (IsDue(role, deadline))
            {
                return deadline;
            }

            _due.Dequeue();
        }

        return null;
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
    private readonly Queue<TransactionId> _order = new();
    private readonly HashSet<TransactionId> _notStarted = [];

    /// <summary>Allocates an id.</summary>
    public TransactionId Next()
    {
        var id = sequence.Next();
        _order.Enqueue(id);
        _notStarted.Add(id);
        while (_order.Count > MaxAllocated)
        {
            _notStarted.Remove(_order.Dequeue());
        }

        return id;
    }

    /// <summary>Whether a transaction may start.</summary>
    public bool MayStart(TransactionId id) => _notStarted.Contains(id);

    /// <summary>Starts a transaction; false when it must not.</summary>
    public bool TryStart(TransactionId id) => _notStarted.Remove(id);
}
