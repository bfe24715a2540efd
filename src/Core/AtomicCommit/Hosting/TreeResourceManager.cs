using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Requests.Locks;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Acts as the resource manager when this tree participates in an atomic commit. It runs on the leader, where it validates operations, locks their paths,
/// and applies decided transactions. A lock is held from the vote until the decision is applied. Once the prepared record is in the log, every later
/// leader restores the lock from that record before it accepts any other request.
/// </summary>
/// <remarks>
/// Without operations the vote is ReadOnly; with checks alone it is Yes, because they hold locks. A lock without a
/// record ends with the leadership, with Undo, or after a minute. At most 10,000 transactions hold locks in a tree, and
/// 1,024 wait; further ones get a No. Permissions, quotas and the maximum length apply at Prepare, so until the outcome
/// other writes can exceed a hard quota by what the transaction adds.
/// <para>A waiter reserves the locks that it needs. Later transactions wait behind these reservations; later writes
/// need not, because they keep no lock.</para>
/// </remarks>
internal sealed class TreeResourceManager
{
    private const int MaxWaiting = 1_024;
    private const int MaxPrepared = 10_000;
    private const int TentativeLimit = 60_000;

    // A holder that is older than this many ms may be in doubt. Its waiters must not block transactions on other paths.
    private const int StallTime = 1_000;
    private readonly ReplicaState _state;
    private readonly ITxnProposer _leader;
    private readonly RequestPreparer _validatingPreparer;
    private readonly RequestPreparer _replayingPreparer;
    private readonly PathLockTable<TransactionId> _locks;

    // The locks that waiting transactions and writes need, under one holder. Later transactions wait behind them, so
    // none starves. Later writes may pass, because a write keeps no lock.
    private readonly PathLockTable<bool> _wanted;
    private readonly Dictionary<TransactionId, PreparedOperations> _parts = [];

    // The deadlines by which preparations must have a prepared record. Entries refer to a preparation by number, not by object, because most preparations
    // finish long before their deadline, and a reference would keep their possibly large operations in memory.
    private readonly Queue<(long Until, TransactionId Id, long Number)> _tentative = new();
    private readonly List<Effect> _effects;
    private readonly Queue<WaitingPrepare> _retried = [];
    private List<WaitingPrepare> _waiting = [];
    private long _arrivals;
    private long _numbers;
    private long _stallsAt = long.MaxValue;
    private readonly Queue<AclList> _inherited = [];
    private bool _freed;

    /// <param name="tree">The tree's name.</param>
    /// <param name="state">The state at the beginning of the leadership. It includes everything that was prepared before.</param>
    /// <param name="leader">Proposes the transactions.</param>
    /// <param name="trial">Validates operations by the rules for clients' requests.</param>
    /// <param name="sure">Applies operations that were validated before. It enforces no rules, because the rules may have changed since the validation.</param>
    /// <param name="effects">Receives the votes.</param>
    /// <param name="seed">Seeds the hash function.</param>
    public TreeResourceManager(string tree, ReplicaState state, ITxnProposer leader, RequestPreparer trial, RequestPreparer sure, List<Effect> effects, ulong seed)
    {
        (_state, _leader, _validatingPreparer, _replayingPreparer, _effects) = (state, leader, trial, sure, effects);
        Self = RoleOf(tree);
        _locks = new PathLockTable<TransactionId>(seed);
        _wanted = new PathLockTable<bool>(seed);
        foreach (var role in state.TransactionRecordTable.Unsettled)
        {
            if (role.Key.Role == Self && !role.IsFinished && PreparedOf(role) is { } prepared)
            {
                Recover(role.Key.Id, prepared);
            }
        }
    }

    /// <summary>The tree's own role in transactions.</summary>
    public TransactionRole Self { get; }

    /// <summary>Whether no path is locked.</summary>
    public bool IsIdle => _locks.IsEmpty;

    /// <summary>The number of transactions with a prepared record that are not finished.</summary>
    public int Prepared => _parts.Values.Count(p => p.IsRecorded);

    /// <summary>The number of locked paths.</summary>
    public int LockedPaths => _locks.Count;

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due.</summary>
    public long NextDeadline
    {
        get
        {
            var due = _tentative.TryPeek(out var first) ? first.Until : long.MaxValue;
            if (_leader.IsPaused)
            {
                return due;
            }

            foreach (var waitingPrepare in _waiting)
            {
                due = Math.Min(due, waitingPrepare.Until);
            }

            return Math.Min(due, _stallsAt);
        }
    }

    /// <summary>The role under which a tree participates.</summary>
    public static TransactionRole RoleOf(string tree) => TransactionRole.Of(new ParticipantId(ParticipantId.TreePrefix + tree));

    /// <summary>The prepared record among the records of a role, or null.</summary>
    public static TransactionRecord.Prepared? PreparedOf(TransactionRecordSet role)
    {
        foreach (var record in role.Records())
        {
            if (record is TransactionRecord.Prepared prepared)
            {
                return prepared;
            }
        }

        return null;
    }

    /// <summary>Whether locks or reservations were released, or a wait has ended, since the last call.</summary>
    public bool TakeLocksReleased()
    {
        var freed = _freed;
        _freed = false;
        return freed;
    }

    /// <summary>Whether lock requests conflict with the locks of transactions.</summary>
    public bool TryFindConflict(List<LockRequest> needs, out LockConflict<TransactionId> conflict) => _locks.TryFindConflict(needs, null, out conflict);

    /// <summary>Returns the next position in the order of arrival, which transactions and writes share.</summary>
    public long NextArrival() => ++_arrivals;

    /// <summary>The monotonic ms from which those that wait for this holder reserve no locks.</summary>
    public long StallsAt(TransactionId holder) => _parts[holder].StallsAt;

    /// <summary>Keeps later transactions from the locks that a waiter needs, until a time or the next retry.</summary>
    public void Reserve(List<LockRequest> needs, long until)
    {
        if (_leader.Now.Monotonic < until)
        {
            _wanted.Lock(true, needs);
            _stallsAt = Math.Min(_stallsAt, until);
        }
    }

    /// <summary>Validates operations and locks their paths. Without a conflict the vote follows at once. Otherwise it follows when the conflicting locks are released, or after the maximum waiting time.</summary>
    public void Prepare(TransactionLogRequest.Prepare request)
    {
        TreeOperations operations;
        try
        {
            operations = TreeOperations.Decode(request.Payload);
        }
        catch (FormatException e)
        {
            Vote(request.Ticket, TransactionVote.No(e.Message));
            return;
        }

        var needs = new List<LockRequest>();
        LockRequestCollector.Collect(operations.ToRequest(), needs);
        if (Problem(request.Id, needs) is { } problem)
        {
            Vote(request.Ticket, TransactionVote.No(problem));
        }
        else if (operations.Count == 0)
        {
            // Protocols that treat this vote as a Yes write a prepared record, which needs the redo.
            Report(new TransactionLogEvent.Prepared(request.Ticket, TransactionVote.ReadOnly, request.Payload));
        }
        else
        {
            var preparedOperations = new PreparedOperations(operations, needs, request.Payload);
            var until = _leader.Now.Monotonic + Math.Clamp(request.LockWait, 0, 3_600_000);
            var waiting = new WaitingPrepare(
                request.Ticket, request.Id, preparedOperations, until, request.LockWait == 0, NextArrival());
            if (_freed && _waiting.Count < MaxWaiting)
            {
                // A retry follows, and offers the released locks to earlier waiters first.
                _waiting.Add(waiting);
            }
            else
            {
                Try(waiting);
            }
        }
    }

    /// <summary>
    /// Returns why a record of the tree's own participant may not be written; null if it may. A prepared record requires an earlier vote with the same
    /// redo data, and the locks of that vote must still be held. A commit decision requires a prepared record whose locks are still held, because an
    /// aborted transaction can no longer be committed.
    /// </summary>
    public string? FindRecordProblem(TransactionId id, TransactionRecord record)
    {
        var preparedOperations = _parts.GetValueOrDefault(id);
        return record switch
        {
            TransactionRecord.Prepared prepared when preparedOperations is null && IsNothing(prepared.Redo) => null,
            TransactionRecord.Prepared prepared when preparedOperations is not { IsRecorded: false } || !preparedOperations.Payload.Span.SequenceEqual(prepared.Redo.Span) =>
                $"{id} is not prepared here, or was not recorded within {TentativeLimit} ms",
            TransactionRecord.Decided { Decision: Decision.Commit } when preparedOperations is not { IsRecorded: true } => $"{id} holds no locks here: it cannot be committed",
            _ => null,
        };
    }

    /// <summary>Records that the prepared record is proposed.</summary>
    public void OnPrepareProposed(TransactionId id, TransactionRecord.Prepared record)
    {
        if (!_parts.TryGetValue(id, out var preparedOperations))
        {
            preparedOperations = new PreparedOperations(TreeOperations.Decode(record.Redo), [], record.Redo);
            _parts.Add(id, preparedOperations);
        }

        preparedOperations.IsRecorded = true;
    }

    /// <summary>Whether the records of the tree's own participant are still needed.</summary>
    public bool NeedsRecords(TransactionId id) => _parts.GetValueOrDefault(id) is { IsRecorded: true };

    /// <summary>Applies or aborts a transaction.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="commit">Whether to apply it.</param>
    /// <param name="key">The encoded key of the tree's own participant.</param>
    /// <param name="zxid">The next zxid.</param>
    /// <param name="payload">The transaction to propose; empty when none is needed, because the request is already carried out or in progress.</param>
    /// <returns>Why the request is refused; null if it is accepted. The request is complete when the payload is committed.</returns>
    public string? Finish(TransactionId id, bool commit, ReadOnlySpan<byte> key, Zxid zxid, out ReadOnlyMemory<byte> payload)
    {
        payload = default;
        var stored = _state.TransactionRecordTable.Find(new TransactionRoleKey(id, Self));
        var committed = stored is not null
            && stored.Records().Any(r => r is TransactionRecord.Decided { Decision: Decision.Commit });
        if (committed && !commit)
        {
            return $"{id} is committed: it cannot be aborted";
        }

        if (!_parts.TryGetValue(id, out var preparedOperations))
        {
            return commit && (stored is null || PreparedOf(stored) is null) ? $"{id} is not prepared here" : GiveUpWaiting(id);
        }

        if (!preparedOperations.IsRecorded)
        {
            if (commit)
            {
                return $"{id} is not prepared here";
            }

            Free(id, preparedOperations);
            return null;
        }

        if (commit && !committed)
        {
            return $"the decision to commit {id} is not in the log";
        }

        payload = _replayingPreparer.FinishPrepared(key, commit ? preparedOperations.Operations.ToRequest() : null, zxid, _leader.Now.Wall);
        Free(id, preparedOperations);
        return null;
    }

    /// <summary>
    /// Applies a transaction whose commit decision was just proposed, and releases its locks.
    /// </summary>
    /// <param name="id">The transaction, for which <see cref="FindRecordProblem"/> has accepted the decision.</param>
    /// <param name="key">The encoded key of the tree's own participant.</param>
    /// <param name="zxid">The next zxid.</param>
    /// <returns>The transaction to propose.</returns>
    public ReadOnlyMemory<byte> Commit(TransactionId id, ReadOnlySpan<byte> key, Zxid zxid)
    {
        var prepared = _parts[id];
        var payload = _replayingPreparer.FinishPrepared(key, prepared.Operations.ToRequest(), zxid, _leader.Now.Wall);
        Free(id, prepared);
        return payload;
    }

    /// <summary>A pause of writes has ended: waiting transactions may continue.</summary>
    public void Resume() => _freed = true;

    /// <summary>Describes the transactions that the tree has voted for and not finished, and the other given ones as far as they are known here.</summary>
    /// <remarks>
    /// An unfinished vote of a grain counts as committed. Grains store their states with ordinary writes, so no log
    /// shows whether one of them has already stored its part.
    /// </remarks>
    public IReadOnlyList<PausedTransaction> Describe(IEnumerable<TransactionId> others) =>
    [
        .. _parts.Keys.Union(others).Select(Describe),
        .. _state.TransactionRecordTable.Unsettled
            .Where(r => r.Key.Role is { Kind: TransactionRoleKind.Participant, Participant.IsGrain: true })
            .Where(r => r.IsOpen || r.IsUnapplied)
            .Select(r => new PausedTransaction(r.Key.Id, IsOpen: true, IsCommitted: true, null)),
    ];

    /// <summary>Drops all reservations. <see cref="RetryBefore"/> must then try all waiting transactions.</summary>
    public void BeginRetry()
    {
        _wanted.Clear();
        _stallsAt = long.MaxValue;
        foreach (var waitingPrepare in _waiting)
        {
            _retried.Enqueue(waitingPrepare);
        }

        _waiting.Clear();
    }

    /// <summary>Continues a retry with the transactions before a position in the order of arrival.</summary>
    public void RetryBefore(long arrival)
    {
        while (_retried.TryPeek(out var first) && first.Arrival < arrival)
        {
            Try(_retried.Dequeue());
        }
    }

    /// <summary>Releases the locks of transactions that were not recorded in time, and notes ended waits.</summary>
    public void Tick()
    {
        var now = _leader.Now.Monotonic;
        while (_tentative.TryPeek(out var first) && first.Until <= now)
        {
            _tentative.Dequeue();
            if (_parts.TryGetValue(first.Id, out var preparedOperations) && preparedOperations.Number == first.Number && !preparedOperations.IsRecorded)
            {
                // The host has not written the prepared record in time, and can no longer write it.
                Free(first.Id, preparedOperations);
            }
        }

        _freed |= !_leader.IsPaused && (now >= _stallsAt || _waiting.Exists(w => w.Until <= now));
    }

    /// <summary>Ends the leadership: waiting transactions are refused.</summary>
    public void End(string reason)
    {
        foreach (var waitingPrepare in _waiting)
        {
            Report(new TransactionLogEvent.RequestCompleted(waitingPrepare.Ticket, TransactionLogResult.Refused, reason));
        }

        _waiting = [];
    }

    private PausedTransaction Describe(TransactionId id)
    {
        var own = _state.TransactionRecordTable.Find(new TransactionRoleKey(id, Self))?.Records() ?? [];
        var coordinator = _state.TransactionRecordTable.Find(new TransactionRoleKey(id, TransactionRole.Coordinator))?.Records() ?? [];
        return new PausedTransaction(
            id,
            _parts.ContainsKey(id),
            own.Concat(coordinator).Any(r => r is TransactionRecord.Decided { Decision: Decision.Commit }),
            own.OfType<TransactionRecord.Prepared>().FirstOrDefault()?.Descriptor.Protocol);
    }

    private static bool IsNothing(ReadOnlyMemory<byte> redo)
    {
        try
        {
            return TreeOperations.Decode(redo).Count == 0;
        }
        catch (FormatException)
        {
            return false;
        }
    }

    private void Recover(TransactionId id, TransactionRecord.Prepared prepared)
    {
        var operations = TreeOperations.Decode(prepared.Redo);
        var preparedOperations = new PreparedOperations(operations, [], prepared.Redo) { IsRecorded = true };
        LockRequestCollector.Collect(operations.ToRequest(), preparedOperations.Needs);
        var conflicts = _locks.TryFindConflict(preparedOperations.Needs, id, out var conflict);
        Invariant.That(!conflicts, $"{id} and {conflict.Holder} are both prepared on {Text(conflict.Path)}");
        _locks.Lock(id, preparedOperations.Needs);
        _parts.Add(id, preparedOperations);
    }

    private string? Problem(TransactionId id, List<LockRequest> needs)
    {
        if (_parts.ContainsKey(id) || _waiting.Exists(w => w.Id == id)
            || _state.TransactionRecordTable.Find(new(id, Self))?.Records().All(LockOrder.IsDeferral) == false)
        {
            return $"{id} is already known to this tree";
        }

        if (_parts.Count >= MaxPrepared)
        {
            return $"{_parts.Count} transactions hold locks in this tree, at most {MaxPrepared}";
        }

        foreach (var need in needs)
        {
            var path = need.Path.Span;
            if (path.StartsWith("/zookeeper"u8) && (path.Length == 10 || path[10] == (byte)'/'))
            {
                return $"operation {need.Part + 1} uses {Text(need.Path)}, which is reserved for the servers";
            }
        }

        return null;
    }

    private void Try(in WaitingPrepare waitingPrepare)
    {
        if (_leader.IsPaused && _waiting.Count < MaxWaiting)
        {
            Wait(waitingPrepare);
            return;
        }

        if (_leader.IsPaused)
        {
            Vote(waitingPrepare.Ticket, TransactionVote.No($"writes in this tree are paused, and {MaxWaiting} others already wait"));
            return;
        }

        var over = _leader.Now.Monotonic >= waitingPrepare.Until;
        if (_locks.TryFindConflict(waitingPrepare.PreparedOperations.Needs, waitingPrepare.Id, out var conflict))
        {
            if (over || _waiting.Count >= MaxWaiting)
            {
                var why = over ? "waited too long" : $"found {MaxWaiting} others waiting";
                Vote(waitingPrepare.Ticket, TransactionVote.Conflict(
                    $"{waitingPrepare.Id} {why} for {conflict.Holder}, which has locked {Text(conflict.Path)}"));
                return;
            }

            Wait(waitingPrepare, StallsAt(conflict.Holder));
            return;
        }

        if (!_wanted.IsEmpty && _wanted.TryFindConflict(waitingPrepare.PreparedOperations.Needs, null, out var first))
        {
            if (waitingPrepare.IsTry)
            {
                Vote(waitingPrepare.Ticket, TransactionVote.Conflict($"others wait for {Text(first.Path)}"));
                return;
            }

            // A transaction that can wait no longer takes its free locks instead of aborting.
            if (!over && _waiting.Count < MaxWaiting)
            {
                Wait(waitingPrepare);
                return;
            }
        }

        var request = waitingPrepare.PreparedOperations.Operations.ToRequest();
        _inherited.Clear();
        var code = _validatingPreparer.DryRun(
            request, _leader.LastProposed, _leader.Now.Wall, out var failed, _inherited);
        if (code != ErrorCode.Ok)
        {
            var reason = $"operation {failed + 1}{PathOf(waitingPrepare.PreparedOperations.Needs, failed)}: {code}";
            var isRule = code is ErrorCode.BadVersion or ErrorCode.NoNode or ErrorCode.NodeExists or ErrorCode.NotEmpty;
            Vote(waitingPrepare.Ticket, isRule ? TransactionVote.Refusal(reason) : TransactionVote.No(reason));
            return;
        }

        if (_inherited.Count > 0)
        {
            TryWithInheritedAcls(waitingPrepare);
            return;
        }

        _locks.Lock(waitingPrepare.Id, waitingPrepare.PreparedOperations.Needs);
        _parts.Add(waitingPrepare.Id, waitingPrepare.PreparedOperations);
        waitingPrepare.PreparedOperations.Number = ++_numbers;
        waitingPrepare.PreparedOperations.StallsAt = _leader.Now.Monotonic + StallTime;
        _tentative.Enqueue((_leader.Now.Monotonic + TentativeLimit, waitingPrepare.Id, _numbers));
        Report(new TransactionLogEvent.Prepared(waitingPrepare.Ticket, TransactionVote.Yes, waitingPrepare.PreparedOperations.Payload));
    }

    /// <summary>The redo record names the ACLs, because a leader of an earlier version may have to apply it.</summary>
    private void TryWithInheritedAcls(in WaitingPrepare waiting)
    {
        if (_inherited.Contains(AclList.Inherited) || _inherited.Contains(AclList.Derived))
        {
            Vote(waiting.Ticket, TransactionVote.No("a parent's restored ACL cannot be inherited: replace it"));
            return;
        }

        const int Limit = TransactionRequest.MaxPayload;
        if (_inherited.Sum(acl => (long)acl.Encoded.Length) > Limit
            || waiting.PreparedOperations.Operations.EncodeWith(_inherited) is not { Length: <= Limit } payload)
        {
            Vote(waiting.Ticket, TransactionVote.No(
                $"with their inherited ACLs the operations exceed {Limit} bytes: create fewer nodes at once"));
            return;
        }

        var named = new PreparedOperations(TreeOperations.Decode(payload), waiting.PreparedOperations.Needs, payload);
        Try(waiting with { PreparedOperations = named });
    }

    private void Wait(in WaitingPrepare waiting, long stallsAt = long.MaxValue)
    {
        _waiting.Add(waiting);
        Reserve(waiting.PreparedOperations.Needs, stallsAt);
    }

    private string? GiveUpWaiting(TransactionId id)
    {
        foreach (var waitingPrepare in _waiting.FindAll(w => w.Id == id))
        {
            Vote(waitingPrepare.Ticket, TransactionVote.No("aborted"));
        }

        _freed |= _waiting.RemoveAll(w => w.Id == id) > 0;
        return null;
    }

    private void Free(TransactionId id, PreparedOperations preparedOperations)
    {
        _parts.Remove(id);
        _locks.Release(id, preparedOperations.Needs);
        _freed = true;
        while (_tentative.TryPeek(out var first)
            && !(_parts.GetValueOrDefault(first.Id) is { IsRecorded: false } part && part.Number == first.Number))
        {
            _tentative.Dequeue();
        }
    }

    private void Vote(long ticket, TransactionVote vote) => Report(new TransactionLogEvent.Prepared(ticket, vote, default));

    private void Report(TransactionLogEvent transactionLogEvent) => _effects.Add(new ReplicaEffect.TransactionLogNotification(transactionLogEvent));

    private static string PathOf(List<LockRequest> needs, int part)
    {
        var at = needs.FindIndex(n => n.Part == part);
        return at < 0 ? string.Empty : $" on {Text(needs[at].Path)}";
    }

    private static string Text(ReadOnlyMemory<byte> path) => Encoding.UTF8.GetString(path.Span);

    private sealed class PreparedOperations(TreeOperations operations, List<LockRequest> needs, ReadOnlyMemory<byte> payload)
    {
        public TreeOperations Operations { get; } = operations;

        public List<LockRequest> Needs { get; } = needs;

        public ReadOnlyMemory<byte> Payload { get; } = payload;

        public bool IsRecorded { get; set; }

        /// <summary>When it will have held its locks for <see cref="StallTime"/>.</summary>
        public long StallsAt { get; set; } = long.MinValue;

        /// <summary>The number of this preparation, in order; 0 for one that was restored from the log.</summary>
        public long Number { get; set; }
    }

    private readonly record struct WaitingPrepare(
        long Ticket, TransactionId Id, PreparedOperations PreparedOperations, long Until, bool IsTry, long Arrival);
}
