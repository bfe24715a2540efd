using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// A request of the atomic commit host to a tree's replica. Only an established leader carries it out. A request with a ticket is answered by one <see cref="TransactionLogEvent"/> with the same ticket.
/// Requests of one leadership are carried out in order.
/// </summary>
/// <param name="Epoch">
/// The leadership that the host knows, from <see cref="TransactionLogEvent.LeadershipStarted"/>. A request of another leadership is refused, because it is based on outdated knowledge.
/// </param>
/// <param name="Ticket">Identifies the answer; 0 when none is needed.</param>
internal abstract record TransactionLogRequest(Epoch Epoch, long Ticket)
{
    /// <summary>Append a record to those of its role.</summary>
    /// <param name="Epoch">The leadership.</param>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Entry">The record.</param>
    public sealed record Write(Epoch Epoch, long Ticket, KeyedTransactionRecord Entry) : TransactionLogRequest(Epoch, Ticket);

    /// <summary>Remove the records of a role.</summary>
    /// <param name="Epoch">The leadership.</param>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Key">The role in a transaction.</param>
    public sealed record Forget(Epoch Epoch, long Ticket, TransactionRoleKey Key) : TransactionLogRequest(Epoch, Ticket);

    /// <summary>
    /// Read the records of a role. The answer follows when everything that this leader has proposed before is committed. A record that is missing in the answer was not
    /// written by this leader, and will not be.
    /// </summary>
    /// <param name="Epoch">The leadership.</param>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Key">The role in a transaction.</param>
    /// <param name="Barrier">
    /// Whether a quorum must confirm, after the request has arrived, that this server is still the leader. Only with this barrier is it certain that no
    /// other leader has written a record that is missing in the answer. A state machine that force-writes a record before its next message needs no
    /// barrier, because a replaced leader cannot commit that record. A state machine that bases an answer on the absence of records needs the barrier.
    /// </param>
    public sealed record Read(Epoch Epoch, long Ticket, TransactionRoleKey Key, bool Barrier) : TransactionLogRequest(Epoch, Ticket);

    /// <summary>
    /// Prepare the tree's own participant: validate the operations, lock their paths, and vote. After a Yes, the locks are held until <see cref="Finish"/>. The locks outlive
    /// this leadership if the prepared record is written within a minute. That record must contain the redo from the answer to this request.
    /// </summary>
    /// <param name="Epoch">The leadership.</param>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Id">The transaction.</param>
    /// <param name="Payload">The operations (<see cref="Requests.TreeOperations"/>).</param>
    /// <param name="LockWait">The maximum time to wait for locks, in ms.</param>
    public sealed record Prepare(Epoch Epoch, long Ticket, TransactionId Id, ReadOnlyMemory<byte> Payload, int LockWait) : TransactionLogRequest(Epoch, Ticket);

    /// <summary>
    /// Finish the tree's own participant: apply the prepared operations in one transaction, or release their locks. May be repeated. The operations can be
    /// applied only after the record of the commit decision in the log. Usually the leader has proposed them together
    /// with that record, and this request only waits for them.
    /// </summary>
    /// <param name="Epoch">The leadership.</param>
    /// <param name="Ticket">Identifies the answer.</param>
    /// <param name="Id">The transaction.</param>
    /// <param name="Commit">Whether to apply the operations.</param>
    public sealed record Finish(Epoch Epoch, long Ticket, TransactionId Id, bool Commit) : TransactionLogRequest(Epoch, Ticket);

    /// <summary>Answers <see cref="TransactionLogEvent.CoordinatorAwaited"/>: all participants have finished.</summary>
    /// <param name="Epoch">The leadership.</param>
    /// <param name="Id">The transaction.</param>
    public sealed record ReleaseBarriers(Epoch Epoch, TransactionId Id) : TransactionLogRequest(Epoch, 0);
}

/// <summary>The result of a <see cref="TransactionLogRequest"/>.</summary>
internal enum TransactionLogResult
{
    /// <summary>The request is committed: it is on the disks of a quorum, and in every later state.</summary>
    Done = 1,

    /// <summary>The request was not carried out and will not be: this server does not lead, or a limit is reached.</summary>
    Refused = 2,

    /// <summary>The leadership ended while the request was pending. The records of the next leader show the result.</summary>
    Unknown = 3,
}

/// <summary>An event that a tree's replica sends to the atomic commit host.</summary>
internal abstract record TransactionLogEvent
{
    private TransactionLogEvent()
    {
    }

    /// <summary>The answer to a request other than a read, or to a read that was not carried out.</summary>
    /// <param name="Ticket">The request's ticket.</param>
    /// <param name="Result">The result.</param>
    /// <param name="Reason">Why the request was not carried out, and the remedy; empty with <see cref="TransactionLogResult.Done"/>.</param>
    public sealed record RequestCompleted(long Ticket, TransactionLogResult Result, string Reason) : TransactionLogEvent
    {
        /// <summary>The key in <see cref="TransactionLogLimits"/> that has caused a refusal, or null.</summary>
        internal string? Limit { get; init; }
    }

    /// <summary>The answer to <see cref="TransactionLogRequest.Read"/>.</summary>
    /// <param name="Ticket">The request's ticket.</param>
    /// <param name="Found">The records; null when none were found.</param>
    public sealed record RecordsRead(long Ticket, TransactionRecordSet? Found) : TransactionLogEvent;

    /// <summary>The answer to <see cref="TransactionLogRequest.Prepare"/>.</summary>
    /// <param name="Ticket">The request's ticket.</param>
    /// <param name="Vote">The vote. A No states the failed operation and its error. After a lock conflict it states this transaction, the transaction that holds the lock, and the path.</param>
    /// <param name="Redo">
    /// The redo data to store in the prepared record. It is set for a Yes vote, and for a ReadOnly vote because some protocols treat that as Yes.
    /// </param>
    public sealed record Prepared(long Ticket, TransactionVote Vote, ReadOnlyMemory<byte> Redo) : TransactionLogEvent;

    /// <summary>This server is the established leader of an epoch. Every record of earlier epochs is either committed and included, or lost for good. State machines continue from these records.</summary>
    /// <param name="Epoch">The epoch. It is greater than the epoch of any earlier leadership on any server.</param>
    /// <param name="Table">A copy of all records of the tree, which the receiver may change.</param>
    /// <param name="PreviousLeaderClock">
    /// The offset of the previous leader's wall clock from this server's monotonic clock, in ms. It is derived from the timestamps of that leader's last
    /// transactions; null if none was received.
    /// </param>
    public sealed record LeadershipStarted(
        Epoch Epoch, TransactionRecordTable Table, long? PreviousLeaderClock) : TransactionLogEvent
    {
        /// <summary>Decodes all records of <see cref="Table"/>.</summary>
        public IReadOnlyList<TransactionRecordSet> Records => Table.ToArray();

        /// <summary>Shows which records may be missing because of a promotion.</summary>
        public Lineage Lineage { get; init; }

        /// <summary>The pair to which the ensemble belongs, or null.</summary>
        public StandbyRecord? Pair { get; init; }
    }

    /// <summary>A commit barrier waits for a transaction. Repeated until its coordinator reports the end.</summary>
    /// <param name="Key">The tree's role in that transaction.</param>
    public sealed record CoordinatorAwaited(TransactionRoleKey Key) : TransactionLogEvent
    {
        /// <summary>The lock's node in one event of a long wait; null in all others.</summary>
        internal string? OverdueLock { get; init; }
    }

    /// <summary>A commit barrier has waited for a program's databases for longer than a worker needs.</summary>
    /// <param name="Lock">The lock's node.</param>
    /// <param name="Record">The id of the program's transaction.</param>
    public sealed record WorkerAwaited(string Lock, Guid Record) : TransactionLogEvent;

    /// <summary>The leadership has ended: state machines stop without sending anything. All pending requests have been answered before.</summary>
    /// <param name="Epoch">The epoch.</param>
    public sealed record LeadershipEnded(Epoch Epoch) : TransactionLogEvent;
}
