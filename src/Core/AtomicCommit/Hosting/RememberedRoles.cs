using System.Buffers;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Keeps the finished roles of an incarnation without state machines, at some tens of bytes each, and forgets them when
/// their time has passed. A message or query restores a role's state machine for a moment.
/// </summary>
/// <remarks>
/// Deadlines are handled in the order in which the roles were added, so a role may be forgotten late, but never early.
/// </remarks>
/// <param name="incarnation">The incarnation.</param>
/// <param name="inherited">
/// The records of settled roles of earlier incarnations. They are restored on demand and in batches, so that neither
/// the delay nor the memory of a new leader grows with their number.
/// </param>
internal sealed class RememberedRoles(HostIncarnation incarnation, TransactionRecordTable inherited)
{
    private const int BatchSize = 512;

    /// <summary>The minimum time between two batches in milliseconds.</summary>
    private const int BatchPause = 20;

    /// <summary>
    /// Acceptors ask about their decisions only while fewer leaders are at work. So they ask fast while all acceptors
    /// answer, and seldom while one is down.
    /// </summary>
    private const int MaxLeaders = 128;

    private readonly PackedRoles _ended = new();

    /// <summary>Inherited roles that are due before those of this incarnation.</summary>
    private readonly PackedRoles _aged = new();
    private readonly PackedRoles _unacknowledged = new();
    private readonly PackedRoles _awaitingForget = new();
    private readonly ArrayBufferWriter<byte> _buffer = new();
    private readonly AgeMarkWriter _ageMarks = new(incarnation, inherited.RoleCount > 0);
    private bool _isForgetting;

    /// <summary>The number of roles. Other threads may read an earlier value.</summary>
    public int Count =>
        _aged.Count + _ended.Count + _unacknowledged.Count + _awaitingForget.Count + inherited.RoleCount;

    /// <summary>The memory of all roles.</summary>
    public long Bytes =>
        _aged.Bytes + _ended.Bytes + _unacknowledged.Bytes + _awaitingForget.Bytes + inherited.MemoryBytes;

    /// <summary>The memory of acceptors that wait until all other acceptors know the decision.</summary>
    public long AwaitingBytes => _awaitingForget.Bytes;

    /// <summary>The monotonic time at which <see cref="Tick"/> is due; <see cref="long.MaxValue"/> for never.</summary>
    public long Deadline { get; private set; } = inherited.RoleCount > 0 ? long.MinValue : long.MaxValue;

    /// <inheritdoc cref="TransactionRecordTable.LastForgotten"/>
    internal TransactionId? LastForgotten => inherited.LastForgotten;

    /// <summary>Remembers a role that is about to lose its state machine.</summary>
    public void Add(TransactionRoleKey key, FinishedRole state)
    {
        // A leader beside an acceptor has no records and no caller, so it may end at any time, as in a crash.
        if (key.Role.Kind != TransactionRoleKind.Leader)
        {
            var roles = state.AwaitsForget ? _awaitingForget : state.Unacknowledged != 0 ? _unacknowledged : _ended;
            Add(roles, key, state);
        }
    }

    /// <summary>Gives a role back to the incarnation, with a state machine; null if it is not remembered.</summary>
    public HostedTransactionRole? Wake(TransactionRoleKey key)
    {
        if ((_ended.Remove(key) ?? _unacknowledged.Remove(key) ?? _awaitingForget.Remove(key) ?? _aged.Remove(key))
            is { } packed)
        {
            var role = incarnation.Add(Unpack(key, packed));
            role.Schedule();
            return role;
        }

        return inherited.Remove(key) is { } records ? incarnation.Restore(StoredTransactionRole.Of(records)) : null;
    }

    /// <inheritdoc cref="TransactionRecordTable.OnForgotten"/>
    internal void OnForgotten(TransactionRoleKey key)
    {
        if (!incarnation.IsOfDeletedTree(key))
        {
            inherited.OnForgotten(key);
        }
    }

    /// <summary>Returns copies of the oldest roles of each kind, for lists.</summary>
    /// <param name="limit">The maximum number of each kind.</param>
    public IEnumerable<HostedTransactionRole> Peek(int limit) =>
        new[] { _unacknowledged, _awaitingForget, _aged, _ended }
            .SelectMany(roles => roles.Snapshot().Take(limit))
            .Select(role => Unpack(role.Key, role.Value));

    /// <summary>Handles a batch of the roles that are due.</summary>
    public void Tick(long now)
    {
        if (now < Deadline)
        {
            return;
        }

        for (var i = 0; i < BatchSize && IsActive && inherited.FindOldestSettled() is { } key; i++)
        {
            Inherit(key, now);
        }

        for (var i = incarnation.LeaderCount; i < MaxLeaders && FindDue(_awaitingForget, now) is { } key; i++)
        {
            Wake(key);
        }

        if (!_isForgetting && IsActive)
        {
            Forget(now);
        }

        var nextMark = _ageMarks.Tick(now);
        var next = inherited.RoleCount > 0
            ? now
            : Math.Min(DeadlineOf(_awaitingForget), Math.Min(DeadlineOf(_ended), DeadlineOf(_unacknowledged)));
        Deadline = long.MaxValue;
        WakeAt(Math.Max(Math.Min(Math.Min(next, nextMark), DeadlineOf(_aged)), now + BatchPause));
        incarnation.CountMemory();
    }

    private bool IsActive => !incarnation.HasEnded;

    private static long DeadlineOf(PackedRoles roles) =>
        roles.FindOldest() is var (_, value) ? FinishedRole.DeadlineOf(value.Span) : long.MaxValue;

    private static TransactionRoleKey? FindDue(PackedRoles roles, long now) =>
        roles.FindOldest() is var (key, value) && FinishedRole.DeadlineOf(value.Span) <= now ? key : null;

    private void Add(PackedRoles roles, TransactionRoleKey key, FinishedRole state)
    {
        _buffer.ResetWrittenCount();
        state.Encode(_buffer);
        roles.Add(key, _buffer.WrittenSpan);
        WakeAt(state.Deadline);
    }

    /// <summary>
    /// Restores a role of an earlier incarnation. Its retention continues, because otherwise nothing would be
    /// forgotten while the leader changes often.
    /// </summary>
    private void Inherit(TransactionRoleKey key, long now)
    {
        // After a promotion, another tree may have lost the decision, and needs time to ask for it.
        var age = incarnation.Lineage.MayHaveLost(key.Id.Incarnation) ? 0 : inherited.AgeOf(key);
        if (Wake(key) is not { IsRemoved: false } role || age == 0)
        {
            return;
        }

        var deadline = now + incarnation.Options.Commit.Retention - age;
        if (role.Protocol == 0)
        {
            incarnation.Schedule(role, Math.Max(now, deadline));
        }
        else if (role.Summarize() is { } state)
        {
            // An acceptor that awaits Forget only asks for it sooner.
            var due = state.AwaitsForget ? state.Deadline - age : deadline;
            Add(state.AwaitsForget ? _awaitingForget : _aged, key, state with { Deadline = due });
            incarnation.Remove(role);
        }
    }

    private void WakeAt(long deadline)
    {
        if (deadline < Deadline)
        {
            incarnation.Environment.WakeAt(Deadline = deadline);
        }
    }

    private HostedTransactionRole Unpack(TransactionRoleKey key, ReadOnlyMemory<byte> packed)
    {
        var state = FinishedRole.Decode(packed);
        return new HostedTransactionRole(incarnation, key, state.Protocol).Recall(state);
    }

    /// <summary>Forgets a batch of roles. The next batch waits for the log, which has other work too.</summary>
    private void Forget(long now)
    {
        var environment = incarnation.Environment;
        var requests = new List<(TransactionRoleKey Key, FinishedRole State)>();
        foreach (var roles in new[] { _unacknowledged, _aged, _ended })
        {
            for (var i = 0; i < BatchSize && FindDue(roles, now) is { } key; i++)
            {
                var state = FinishedRole.Decode(roles.Remove(key)!.Value);
                environment.Trace(key.Id, new(environment.Now.Wall, key.Role, TimelineKind.Ended, Note: "forgotten"));

                // A coordinator logs only commits, and none in Paxos Commit.
                if (key.Role.Kind != TransactionRoleKind.Coordinator
                    || state is { Decision: Decision.Commit, Protocol: not CommitProtocol.PaxosCommit })
                {
                    requests.Add((key, state));
                    OnForgotten(key);
                }
            }
        }

        _isForgetting = requests.Count > 0;
        if (!_isForgetting)
        {
            return;
        }

        environment.Forget([.. requests.Select(request => request.Key)], results =>
        {
            foreach (var ((key, state), isForgotten) in requests.Zip(results))
            {
                // Records that no role knows would stay until the next change of the leader.
                if (!isForgotten && IsActive && incarnation.Find(key) is null)
                {
                    Add(key, state);
                }
            }

            _isForgetting = false;
        });
    }
}
