using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Writes the records of atomic commit, on the leader: proposes them in order, before the waiting requests of clients, and answers when they are committed. A new one is created for each leadership.
/// </summary>
/// <remarks>
/// The leader proposes the operations of its tree directly after their commit decision, and releases their locks. The
/// log keeps this order, so no server applies them, or a later change of these paths, without the decision. At most
/// 8,192 requests are in progress, and a role has at most 4,096 records.
/// </remarks>
internal sealed class TransactionLogWriter(
    ReplicaOptions options,
    ReplicaState state,
    ITxnProposer leader,
    TreeResourceManager part,
    BarrierCollector barriers,
    PaxosVoteGate votes,
    List<Effect> notifications)
{
    private const int MaxPending = 8_192;
    private const int MaxEntries = 4_096;

    // The approximate size of a prepared record without the redo: its role and the descriptor of the transaction.
    private const int RecordOverhead = 4_096;
    private readonly Deque<TransactionLogRequest> _waiting = new();
    private readonly Deque<PendingOperation> _inFlight = new();
    private readonly List<TransactionLogRequest.Read> _behindBarrier = [];
    private readonly HashSet<TransactionRoleKey> _earlyVotes = [];
    private readonly ByteBuffer _entry = new();
    private readonly ByteBuffer _payload = new();
    private long _bytesInFlight;

    /// <summary>Accepts a request.</summary>
    public void Take(TransactionLogRequest request)
    {
        if (_waiting.Count + _inFlight.Count >= MaxPending)
        {
            Answer(request.Ticket, TransactionLogResult.Refused, $"{MaxPending} atomic commit requests are pending: try again later");
            return;
        }

        _waiting.Add(request);
    }

    /// <summary>Proposes waiting records, as far as possible.</summary>
    public void ProposeWaiting()
    {
        while (_waiting.Count > 0 && leader.CanPropose)
        {
            Handle(_waiting.RemoveFirst());
        }

        if (_behindBarrier.Count > 0 && leader.CanPropose)
        {
            Begin(OpCode.CommitBarrier).CommitBarrier();
            leader.Propose(EndPayload());
            foreach (var read in _behindBarrier)
            {
                _inFlight.Add(new PendingOperation(leader.LastProposed, read.Ticket, read.Key, 0));
            }

            _behindBarrier.Clear();
        }

        // A read may wait for a zxid that is already applied, so answer such reads now.
        Applied(state.LastApplied);
    }

    /// <summary>Answers the requests that have waited for an applied transaction.</summary>
    public void Applied(Zxid zxid)
    {
        while (_inFlight.Count > 0 && _inFlight[0].Zxid <= zxid)
        {
            var done = _inFlight.RemoveFirst();
            _bytesInFlight -= done.Bytes;
            if (done.EarlyVoter is { } voter)
            {
                _earlyVotes.Remove(voter);
            }

            if (done.Read is { } key)
            {
                notifications.Add(new ReplicaEffect.TransactionLogNotification(new TransactionLogEvent.RecordsRead(done.Ticket, state.TransactionRecordTable.Find(key))));
            }
            else
            {
                Answer(done.Ticket, TransactionLogResult.Done, string.Empty);
            }
        }
    }

    /// <summary>Appends the events of this step.</summary>
    public void Flush(List<Effect> effects)
    {
        if (notifications.Count > 0)
        {
            effects.AddRange(notifications);
            notifications.Clear();
        }
    }

    /// <summary>Ends the leadership and answers all pending requests.</summary>
    public void End(List<Effect> effects)
    {
        part.End("this server no longer leads the tree: ask the new leader");
        while (_inFlight.Count > 0)
        {
            var lost = _inFlight.RemoveFirst();
            Answer(
                lost.Ticket,
                lost.Read is null ? TransactionLogResult.Unknown : TransactionLogResult.Refused,
                "this server no longer leads the tree: ask the new leader");
        }

        _behindBarrier.ForEach(r => Answer(r.Ticket, TransactionLogResult.Refused, "this server no longer leads the tree: ask the new leader"));
        while (_waiting.Count > 0)
        {
            Answer(_waiting.RemoveFirst().Ticket, TransactionLogResult.Refused, "this server no longer leads the tree: ask the new leader");
        }

        Flush(effects);
    }

    private void Handle(TransactionLogRequest request)
    {
        switch (request)
        {
            case TransactionLogRequest.Write write:
                Write(write);
                break;
            case TransactionLogRequest.Prepare prepare
                when Problem(new(prepare.Id, part.Self), prepare.Payload.Length + RecordOverhead, out _) is { } problem:
                notifications.Add(new ReplicaEffect.TransactionLogNotification(new TransactionLogEvent.Prepared(prepare.Ticket, TransactionVote.No(problem), default)));
                break;
            case TransactionLogRequest.Prepare prepare:
                part.Prepare(prepare);
                break;
            case TransactionLogRequest.ReleaseBarriers release:
                barriers.OnFinished(release.Id);
                break;
            case TransactionLogRequest.Finish finish:
                Finish(finish);
                break;
            case TransactionLogRequest.Forget forget when forget.Key.Role == part.Self && part.NeedsRecords(forget.Key.Id):
                Answer(forget.Ticket, TransactionLogResult.Refused, $"{forget.Key} holds locks: finish it first");
                break;
            case TransactionLogRequest.Forget forget:
                _entry.Clear();
                TransactionRecordCodec.EncodeKey(_entry, forget.Key);
                Begin(OpCode.CommitForget).CommitForget(_entry.Written);
                leader.ProposeRecord(EndPayload(), RecordUrgency.Background);
                _inFlight.Add(new PendingOperation(leader.LastProposed, request.Ticket, null, 0));
                break;
            case TransactionLogRequest.Read { Barrier: true } read:
                _behindBarrier.Add(read);
                break;
            case TransactionLogRequest.Read read:
                _inFlight.Add(new PendingOperation(leader.LastProposed, read.Ticket, read.Key, 0));
                break;
            default:
                throw new InvariantViolationException($"unknown request {request.GetType().Name}");
        }
    }

    private void Write(TransactionLogRequest.Write write)
    {
        _entry.Clear();
        TransactionRecordCodec.Encode(_entry, write.Entry);
        var isOwn = write.Entry.Role == part.Self;
        var known = new TransactionRoleKey(write.Entry.Id, write.Entry.Role);
        string? limit = null;
        if (((isOwn ? part.FindRecordProblem(known.Id, write.Entry.Record) : null)
            ?? Problem(known, _entry.Length, out limit)
            ?? FindMissingVote(write.Entry)
            ?? votes.Admit(write.Entry, leader.NextZxid, leader.Now.Monotonic)) is { } problem)
        {
            Answer(write.Ticket, TransactionLogResult.Refused, problem, limit);
            return;
        }

        Begin(OpCode.CommitRecord).CommitRecord(_entry.Written);
        leader.ProposeRecord(EndPayload(), UrgencyOf(write.Entry, isOwn));
        if (isOwn && write.Entry.Record is TransactionRecord.Prepared prepared)
        {
            part.OnPrepareProposed(write.Entry.Id, prepared);
        }

        var cost = TransactionRecordTable.Cost(_entry.Length);
        _bytesInFlight += cost;
        var isEarly = write.Entry is { MayWait: true, Record: TransactionRecord.Prepared } && _earlyVotes.Add(known);
        _inFlight.Add(new PendingOperation(leader.LastProposed, write.Ticket, null, cost, isEarly ? known : null));

        // The operations follow the decision in the log, so no server applies them without it. They need no round of
        // their own, and the next transaction on these paths can share this one.
        if (isOwn && write.Entry.Record is TransactionRecord.Decided { Decision: Decision.Commit } && leader.CanPropose)
        {
            _entry.Clear();
            TransactionRecordCodec.EncodeKey(_entry, known);
            leader.ProposeChange(part.Commit(known.Id, _entry.Written, leader.NextZxid));
        }
    }

    private string? FindMissingVote(KeyedTransactionRecord decision) =>
        decision.EarlyVoters?.All(HasVote) == false ? $"the log lacks a vote of {decision.Id}: try again" : null;

    private bool HasVote(TransactionRoleKey voter) => _earlyVotes.Contains(voter)
        || state.TransactionRecordTable.Find(voter)?.Records() is [TransactionRecord.Prepared, ..];

    private static RecordUrgency UrgencyOf(KeyedTransactionRecord entry, bool isOwn) => entry.Record switch
    {
        _ when entry.MayWait => RecordUrgency.Accompanying,
        _ when entry.IsAwaited => RecordUrgency.Blocking,
        TransactionRecord.End => RecordUrgency.Background,
        TransactionRecord.Decided { Decision: Decision.Commit, Descriptor: null }
            when !isOwn && entry.Role.Kind == TransactionRoleKind.Participant => RecordUrgency.Background,
        TransactionRecord.Decided when entry.Role.Kind == TransactionRoleKind.Participant => RecordUrgency.Completing,
        _ => RecordUrgency.Blocking,
    };

    private void Finish(TransactionLogRequest.Finish finish)
    {
        var key = new TransactionRoleKey(finish.Id, part.Self);
        if (finish.Commit && state.TransactionRecordTable.Find(key) is { IsFinished: true })
        {
            Answer(finish.Ticket, TransactionLogResult.Done, string.Empty);
            return;
        }

        _entry.Clear();
        TransactionRecordCodec.EncodeKey(_entry, key);
        if (part.Finish(finish.Id, finish.Commit, _entry.Written, leader.NextZxid, out var payload) is { } problem)
        {
            Answer(finish.Ticket, TransactionLogResult.Refused, problem);
            return;
        }

        if (!payload.IsEmpty)
        {
            leader.ProposeChange(payload);
        }

        _inFlight.Add(new PendingOperation(leader.LastProposed, finish.Ticket, null, 0));
    }

    /// <summary>Returns an error if a record would exceed a limit, or null. A role that has records may use twice the limit of a new one, because a transaction that has begun must be able to end.</summary>
    private string? Problem(TransactionRoleKey key, int length, out string? limit)
    {
        limit = null;
        if (length > options.MaxTxnBytes - 64)
        {
            return $"a record of {length} bytes exceeds the largest transaction, {options.MaxTxnBytes} bytes: raise MaxTxnBytes on all servers";
        }

        var known = state.TransactionRecordTable.Find(key);
        if (known is not null && known.Entries.Count >= MaxEntries)
        {
            return $"{key} has {known.Entries.Count} records, at most {MaxEntries}";
        }

        var bytes = state.TransactionRecordTable.Bytes + _bytesInFlight + TransactionRecordTable.Cost(length);
        var capacity = known is null ? options.MaxCommitBytes : options.MaxCommitBytes * 2;
        if (bytes > capacity)
        {
            limit = TransactionLogLimits.Bytes;
            return $"the records of atomic commit would take {bytes} bytes, at most {capacity}: wait until older transactions are forgotten, or raise transactions.maxRecordBytes on all servers";
        }

        var isFull = known is null && state.TransactionRecordTable.RoleCount + _inFlight.Count >= options.MaxCommits;
        limit = isFull ? TransactionLogLimits.Roles : null;
        return isFull
            ? $"the tree holds records of {state.TransactionRecordTable.RoleCount} parties, at most {options.MaxCommits}: wait until older transactions are forgotten, or raise transactions.maxRecords on all servers"
            : null;
    }

    private TxnWriter Begin(OpCode type)
    {
        _payload.Clear();
        var writer = new TxnWriter(_payload);
        writer.Begin(new TxnHeader(0, 0, leader.Now.Wall, type));
        return writer;
    }

    private byte[] EndPayload()
    {
        new TxnWriter(_payload).End();
        return _payload.Written.ToArray();
    }

    private void Answer(long ticket, TransactionLogResult answer, string reason, string? limit = null)
    {
        if (ticket != 0)
        {
            notifications.Add(new ReplicaEffect.TransactionLogNotification(
                new TransactionLogEvent.RequestCompleted(ticket, answer, reason) { Limit = limit }));
        }
    }

    private readonly record struct PendingOperation(
        Zxid Zxid, long Ticket, TransactionRoleKey? Read, int Bytes, TransactionRoleKey? EarlyVoter = null);
}

/// <summary>What waits for a record of atomic commit.</summary>
internal enum RecordUrgency
{
    /// <summary>The caller: for the outcome, or for a commit that it awaits.</summary>
    Blocking,

    /// <summary>The changes of a decided transaction, and its locks.</summary>
    Completing,

    /// <summary>Only the removal of the transaction's records.</summary>
    Background,

    /// <summary>Nothing before the next decision, which a round for this record would delay.</summary>
    Accompanying,
}

/// <summary>Proposes the transactions of atomic commit, while this server leads.</summary>
/// <remarks>Called within a step of the replica only. <see cref="Propose"/>, <see cref="ProposeChange"/> and <see cref="NextZxid"/> throw an <see cref="InvariantViolationException"/> unless <see cref="CanPropose"/>.</remarks>
internal interface ITxnProposer
{
    /// <summary>Whether a transaction may be proposed now.</summary>
    bool CanPropose { get; }

    /// <summary>The last proposed transaction; before the first, the last one of the history with which the leadership began.</summary>
    Zxid LastProposed { get; }

    /// <summary>The zxid of the next proposal.</summary>
    Zxid NextZxid { get; }

    /// <summary>The time of the present step.</summary>
    Now Now { get; }

    /// <summary>Whether clients' writes are paused. Then no transaction gets locks.</summary>
    bool IsPaused { get; }

    /// <summary>Proposes a transaction that changes no node, and waits for no group.</summary>
    void Propose(ReadOnlyMemory<byte> payload);

    /// <summary>Proposes a transaction that changes records only.</summary>
    void ProposeRecord(ReadOnlyMemory<byte> payload, RecordUrgency urgency);

    /// <summary>Proposes a transaction that may change nodes.</summary>
    void ProposeChange(ReadOnlyMemory<byte> payload);
}
