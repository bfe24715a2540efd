using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// The clock, log, resources and network of one <see cref="HostIncarnation"/>. No member waits. A callback runs later,
/// between two steps and never within the call. It may be dropped when the incarnation has ended. The log carries out
/// its calls in order, and refuses them after the incarnation has ended.
/// </summary>
internal interface IRoleEnvironment
{
    /// <summary>The value of a timeout that never passes.</summary>
    const int NoTimeout = -1;

    /// <summary>The time for a step.</summary>
    Now Now { get; }

    /// <summary>The monotonic part of <see cref="Now"/>.</summary>
    long Time { get; }

    /// <summary>Whether the log refuses a decision unless the prepared records of its early votes precede it.</summary>
    bool ChecksEarlyVotes => false;

    /// <summary>Whether the ensemble belongs to a pair now.</summary>
    bool IsPaired => false;

    /// <summary>Ensures a call of <see cref="HostIncarnation.Tick"/> no later than a monotonic time.</summary>
    void WakeAt(long deadline);

    /// <summary>Runs an action after a pause in milliseconds.</summary>
    void After(int pause, Action action);

    /// <summary>Whether the receiver of a message belongs to this log, as far as this server knows.</summary>
    bool Owns(TransactionDelivery delivery);

    /// <summary>Sends a message, which may be lost.</summary>
    /// <param name="delivery">The message.</param>
    /// <param name="descriptor">Names the servers of the acceptors; null if the sender does not know it.</param>
    void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor);

    /// <summary>Writes a record, and makes it and all earlier records durable.</summary>
    /// <param name="entry">The record.</param>
    /// <param name="timeout">The maximum wait in milliseconds.</param>
    /// <param name="done">Receives false if the record was not written, or if that is unknown.</param>
    void Write(KeyedTransactionRecord entry, int timeout, Action<bool> done);

    /// <summary>Writes a record later. A crash may lose it.</summary>
    void Append(KeyedTransactionRecord entry);

    /// <summary>
    /// Reads a role's records after a barrier: the read follows all earlier writes, and succeeds only while the
    /// incarnation lasts. So a record that is missing from the result was not written, and never will be.
    /// </summary>
    /// <param name="key">The role.</param>
    /// <param name="timeout">The maximum wait in milliseconds.</param>
    /// <param name="done">Receives the records; null if they cannot be determined.</param>
    void Read(TransactionRoleKey key, int timeout, Action<IReadOnlyList<TransactionRecord>?> done);

    /// <summary>Removes a role's records later.</summary>
    void Forget(TransactionRoleKey key);

    /// <summary>Removes the records of several roles.</summary>
    /// <param name="keys">The roles.</param>
    /// <param name="done">Receives false for each role whose records may still exist.</param>
    void Forget(IReadOnlyList<TransactionRoleKey> keys, Action<bool[]> done);

    /// <summary>Returns the id under which a participant's resource stores the prepared transaction, if any.</summary>
    ReadOnlyMemory<byte> CreateMark(HostedTransactionRole role);

    /// <summary>Asks a participant's resource to prepare.</summary>
    /// <param name="role">The participant.</param>
    /// <param name="prepare">The operations. A lock wait of 0 means that a conflict is reported at once.</param>
    /// <param name="done">Receives the vote, and whether the call has failed. A failed call votes No.</param>
    void Prepare(
        HostedTransactionRole role,
        TransactionEffect.Prepare prepare,
        Action<TransactionInput.ResourcePrepared, bool> done);

    /// <summary>Asks a participant's resource to carry out the decision.</summary>
    /// <param name="role">The participant.</param>
    /// <param name="decision">The decision.</param>
    /// <param name="data">The redo data of a commit, or the undo data of an abort.</param>
    /// <param name="done">Receives whether the resource has done so.</param>
    void Finish(HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done);

    /// <summary>Releases the locks that a participant's resource may hold without a prepared record.</summary>
    /// <param name="role">The participant.</param>
    /// <param name="done">Receives whether the resource holds no locks now.</param>
    void Release(HostedTransactionRole role, Action<bool>? done);

    /// <summary>Lets the tree delete the commit barriers of a transaction that has finished.</summary>
    void ReleaseBarriers(TransactionId id)
    {
    }

    /// <summary>Checks whether a participant was deleted.</summary>
    /// <param name="role">The role that asks.</param>
    /// <param name="participant">The participant.</param>
    /// <param name="done">Receives the evidence; null if the participant exists, or if that is unknown.</param>
    void FindRemovalReason(HostedTransactionRole role, ParticipantId participant, Action<string?> done);

    /// <summary>Whether the server's transactions have reached their memory limit for a stage.</summary>
    bool IsFull(TransactionStage stage);

    /// <summary>Returns why the server lacks the capacity for another coordinator; null if it has enough.</summary>
    /// <param name="protocol">The protocol.</param>
    /// <param name="isNew">Whether the id belongs to this incarnation. Older transactions may hold locks.</param>
    string? FindShortage(CommitProtocol protocol, bool isNew);

    /// <summary>Returns why no majority of these acceptors has capacity for a new transaction, or null.</summary>
    AcceptorShortage? FindAcceptorShortage(IReadOnlyList<int> sites) => null;

    /// <summary>Reports the memory of the incarnation, and the part that Paxos Commit cannot release yet.</summary>
    void CountMemory(long bytes, long paxosBytes);

    /// <summary>Adds a line to the timeline of a transaction.</summary>
    void Trace(TransactionId id, TimelineEntry entry);

    /// <summary>Called before each effect except a trace, for logs and metrics.</summary>
    /// <returns>False if a test stops the role here.</returns>
    bool OnEffect(HostedTransactionRole role, TransactionEffect effect);

    /// <summary>Called before a role learns that a participant was deleted.</summary>
    void OnParticipantRemoved(HostedTransactionRole role, ParticipantId participant, string reason);
}
