using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>What happens to a <see cref="ProgramCommit"/>. Participants are named by their position.</summary>
internal abstract record CommitInput
{
    /// <summary>The program has done its work.</summary>
    /// <param name="Decider">The sender of the deciding write.</param>
    /// <param name="Participants">Its own participants.</param>
    /// <param name="Branches">The votes of the calls that count.</param>
    public sealed record Commit(
        Decider Decider, IReadOnlyList<CommitParticipant> Participants, IReadOnlyList<CommittedRecord> Branches)
        : CommitInput
    {
        /// <summary>The open branches with calls that count. They have not voted yet.</summary>
        public IReadOnlyList<CountedCalls> Open { get; init; } = [];

        /// <summary>See <see cref="CallLedger.HasMissed"/> and <see cref="VoteLedger.HasUnseenCall"/>.</summary>
        public bool HasMissedCall { get; init; }

        /// <summary>Whether the deciding write also changes nodes, or checks a required lock.</summary>
        public bool UsesNodes { get; init; }

        /// <summary>
        /// Whether a last database cannot decide it. Two local commits are not atomic, and the delegating write would
        /// apply its other operations before the outcome.
        /// </summary>
        public bool MisusesLast => Participants.Count(p => p.IsLast) is > 0 and var count
            && (count > 1 || UsesNodes || Decider != Decider.Program);
    }

    /// <summary>The program disposes of the transaction, at any time.</summary>
    public sealed record Abandon : CommitInput;

    /// <summary>The program asks again for an outcome that was in doubt, or not applied in time.</summary>
    public sealed record Retry : CommitInput;

    /// <summary>The calls of grains have ended, and have changed these states.</summary>
    public sealed record Named(IReadOnlyList<NamedStates> States) : CommitInput;

    /// <summary>The record, its owner and the barriers are stored.</summary>
    /// <param name="Id">The name of the record.</param>
    /// <param name="Record">Its content.</param>
    /// <param name="CreatedIn">The epoch of its creation.</param>
    public sealed record Recorded(string Id, EnlistedTransactionRecord Record, Epoch CreatedIn) : CommitInput;

    /// <summary>All participants are prepared.</summary>
    /// <param name="Xids">For each one, the ids that its database has assigned.</param>
    /// <param name="HasUnlistedDatabases">See <see cref="EnlistedTransactionRecord.HasUnlistedDatabases"/>.</param>
    /// <param name="Epoch">The last epoch that the session has seen.</param>
    public sealed record Prepared(IReadOnlyList<IReadOnlyList<string>> Xids, bool HasUnlistedDatabases, Epoch Epoch)
        : CommitInput
    {
        /// <summary>The votes of the open branches, and those of their calls.</summary>
        public IReadOnlyList<CommittedRecord> Votes { get; init; } = [];

        /// <summary>The last database, whose open transaction holds the marker; null without one.</summary>
        public DecidingDatabase? MarkedIn { get; init; }

        /// <summary>The participants that have only read. See <see cref="SecondCalls.FindRead"/>.</summary>
        public IReadOnlyList<int> Readers { get; init; } = [];
    }

    /// <summary>Recording or preparing has failed, or the deciding write will certainly never be applied.</summary>
    public sealed record Refused : CommitInput;

    /// <summary>The deciding write is applied. It also answers a local commit, and the write of its outcome.</summary>
    public sealed record Decided : CommitInput
    {
        /// <summary>After a delegation: the versions of the records, in the order of its parts.</summary>
        public IReadOnlyList<int> Versions { get; init; } = [];
    }

    /// <summary>The local transaction of the last database is rolled back, or its connection is closed.</summary>
    public sealed record LastEnded : CommitInput;

    /// <summary>A <see cref="LastSettlement"/> is done.</summary>
    public sealed record Settled : CommitInput;

    /// <summary>The request may be applied, now or later. A failed local commit proves no more than that.</summary>
    /// <param name="MayBeLocked">Whether a transaction of the servers may lock the owner.</param>
    public sealed record Unanswered(bool MayBeLocked) : CommitInput;

    /// <summary>The servers have reported no outcome in time, or the record could not be read.</summary>
    public sealed record TimedOut : CommitInput;

    /// <summary>The owner does not exist any longer.</summary>
    /// <param name="State">The state of the record after that; null without a record.</param>
    /// <param name="Lineage">Read after the record, if that is missing or states an abort.</param>
    /// <param name="IsRolledBack">Whether the tree's history lacks the creation of a missing record.</param>
    public sealed record Resolved(EnlistedTransactionState? State, Lineage Lineage, bool IsRolledBack) : CommitInput
    {
        /// <summary>After a loss: whether the record states an abort, and not only no decision.</summary>
        public bool IsAbortedByOperator { get; init; }
    }

    /// <summary>The outcome is known, and the participants are free for a round of commits or the rollback.</summary>
    public sealed record Finish : CommitInput;

    /// <summary>These participants have committed. The other ones of the request have failed.</summary>
    public sealed record Applied(IReadOnlyList<int> Participants) : CommitInput;

    /// <summary>A wait for the servers' participants has ended, in a round of commits or after one.</summary>
    public sealed record ServersAnswered(bool HaveApplied) : CommitInput;

    /// <summary>All participants have rolled back, and each named state has stored that.</summary>
    public sealed record RolledBack : CommitInput;

    /// <summary>A participant has failed to roll back, or cannot begin to. Others may still be rolling back.</summary>
    public sealed record Delayed : CommitInput;
}

/// <summary>What the host of a <see cref="ProgramCommit"/> does. It answers requests, and retries changes.</summary>
internal abstract record CommitEffect
{
    /// <summary>Request: end the calls of grains, and name the states that they have changed.</summary>
    public sealed record NameStates : CommitEffect;

    /// <summary>Request: store the record with all databases, and the barriers.</summary>
    public sealed record Record : CommitEffect
    {
        /// <summary>Further content. Its write needs the owner, because a worker may have read the record.</summary>
        public IReadOnlyList<NamedStates> States { get; init; } = [];
    }

    /// <summary>Request: prepare all participants, under names that begin with the id of the record.</summary>
    public sealed record Prepare(string Id) : CommitEffect
    {
        /// <summary>The open branches that must prepare too.</summary>
        public IReadOnlyList<CountedCalls> Open { get; init; } = [];
    }

    /// <summary>Request: send the write, or have the <see cref="Decider"/> send it.</summary>
    public sealed record Decide(DecidingWrite Write, bool IsRepeated) : CommitEffect;

    /// <summary>Request: commit the local transaction of the last database, durably.</summary>
    public sealed record CommitLast : CommitEffect;

    /// <summary>Request: end that transaction, because a probe would wait for it.</summary>
    public sealed record EndLast : CommitEffect;

    /// <summary>Write the outcome of the local commit to the records, all or none, and check their versions.</summary>
    /// <param name="Delegation">The records. If the write of a change fails, the host settles them instead.</param>
    /// <param name="Writes">Their content, and their versions after the delegation.</param>
    /// <param name="IsRequest">Whether it is a request, and not a change.</param>
    public sealed record Publish(Delegation Delegation, IReadOnlyList<VersionedRecord> Writes, bool IsRequest)
        : CommitEffect;

    /// <summary>Request: repeat a <see cref="LastSettlement"/> until it is done.</summary>
    public sealed record Settle(Delegation Delegation, bool HasCommitted) : CommitEffect;

    /// <summary>Request: delete the owner, and read the record if it was deleted before.</summary>
    /// <param name="MayBeLocked">Whether this needs another session: a locked node blocks all later requests.</param>
    public sealed record Resolve(bool MayBeLocked) : CommitEffect;

    /// <summary>Request: commit participants.</summary>
    /// <param name="Participants">Either all are ordering ones, or none.</param>
    /// <param name="AreOthersApplied">For ordering ones: whether all others show the commit.</param>
    /// <param name="IsRepeated">Whether an earlier round has tried that.</param>
    public sealed record Commit(IReadOnlyList<int> Participants, bool AreOthersApplied, bool IsRepeated) : CommitEffect;

    /// <summary>Request: wait a moment for the servers' participants.</summary>
    public sealed record AwaitServers : CommitEffect;

    /// <summary>Request: roll back all participants.</summary>
    public sealed record RollBack(bool MayBePrepared) : CommitEffect;

    /// <summary>The outcome is a commit. <see cref="CommitInput.Finish"/> carries it out.</summary>
    public sealed record Committed(DecidingWrite Write) : CommitEffect;

    /// <summary>The outcome is an abort. <see cref="CommitInput.Finish"/> carries it out.</summary>
    public sealed record Aborted(bool MayBePrepared) : CommitEffect;

    /// <summary>The outcome is unknown.</summary>
    public sealed record InDoubt : CommitEffect;

    /// <summary>Change: delete the owner, so that workers finish the participants.</summary>
    /// <param name="MayBeLocked">See <see cref="Resolve"/>.</param>
    public sealed record DeleteOwner(bool MayBeLocked) : CommitEffect;

    /// <summary>Change: note in the record that databases have committed.</summary>
    public sealed record MarkFinished(IReadOnlyList<string> Databases) : CommitEffect;

    /// <summary>Change: let the next holders of the required locks continue, because the commit is visible.</summary>
    public sealed record DeleteBarriers : CommitEffect;

    /// <summary>Change: delete the record of a commit.</summary>
    public sealed record DeleteRecord : CommitEffect
    {
        /// <summary>Whether a branch first reports its commit, for which its caller waits.</summary>
        public bool Reports { get; init; }

        /// <summary>Whether the deletion may wait a moment, if the servers pass that report on.</summary>
        public bool MayWait { get; init; }
    }

    /// <summary>Change: delete the barriers, the owner and the record of an abort, as far as they exist.</summary>
    public sealed record RemoveRecord : CommitEffect;
}
