using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>
/// A user's grain that takes part in transactions. The base class in GrainKeeper.Grains implements the protocol. The leader of a tree keeps the participant's votes and decisions in that tree's log, and
/// calls these methods. Each call may be repeated, late or out of order; a finished transaction must not start again.
/// </summary>
[Alias("gk.ITransactionParticipant")]
public interface ITransactionParticipant : IGrainWithStringKey
{
    /// <summary>Validates the operations, locks the data that they touch, and returns the data to commit and to abort them. Changes must not be visible yet.</summary>
    /// <param name="call">The transaction, and the proof that the call comes from a server.</param>
    /// <param name="operations">The operations.</param>
    /// <param name="lockWaitMilliseconds">How long to wait for locks of other transactions. After that the vote is No, and its reason names the lock's owner.</param>
    [AlwaysInterleave, Alias("PrepareTransaction")]
    Task<ParticipantAnswer> PrepareTransaction(ParticipantCall call, byte[] operations, int lockWaitMilliseconds);

    /// <summary>Commits the transaction: makes its changes visible and durable, and releases the locks.</summary>
    /// <param name="call">The transaction, and the proof that the call comes from a server.</param>
    /// <param name="redo">The data returned by <see cref="PrepareTransaction"/>.</param>
    [AlwaysInterleave, Alias("ApplyTransaction")]
    Task ApplyTransaction(ParticipantCall call, byte[] redo);

    /// <summary>Aborts the transaction: undoes it durably, and releases the locks.</summary>
    /// <param name="call">The transaction, and the proof that the call comes from a server.</param>
    /// <param name="undo">The data returned by <see cref="PrepareTransaction"/>; empty if that call did not return.</param>
    [AlwaysInterleave, Alias("UndoTransaction")]
    Task UndoTransaction(ParticipantCall call, byte[] undo);
}

/// <summary>A participant's vote.</summary>
/// <param name="Vote">1 Yes, 2 No, 3 ReadOnly.</param>
/// <param name="Reason">The reason of a No vote; otherwise empty.</param>
/// <param name="Redo">With Yes: the data to commit; at most 1 MiB.</param>
/// <param name="Undo">With Yes: the data to abort; at most 1 MiB.</param>
/// <param name="Activation">The activation of the grain that answers. If there are two, only the last one that claimed the participant is valid.</param>
[GenerateSerializer, Immutable, Alias("gk.ParticipantAnswer")]
public sealed record ParticipantAnswer(
    [property: Id(0)] int Vote,
    [property: Id(1)] string Reason,
    [property: Id(2)] byte[] Redo,
    [property: Id(3)] byte[] Undo,
    [property: Id(4)] Guid Activation)
{
    /// <summary>With No: the number of its <see cref="NoVoteCause"/>.</summary>
    [Id(5)]
    public int Cause { get; init; }
}

/// <summary>The transaction of a call to or from a participant's grain, and the proof that a server of the ensemble makes the call.</summary>
/// <param name="Participant">The participant.</param>
/// <param name="Transaction">The transaction; empty if the call concerns all.</param>
/// <param name="Claimed">The activation that claimed the participant last, as known to the caller; empty if it knows none.</param>
/// <param name="Proof">An HMAC under the ensemble's secret over participant and transaction. Clients of a gateway have no such proof.</param>
[GenerateSerializer, Immutable, Alias("gk.ParticipantCall")]
public sealed record ParticipantCall([property: Id(0)] string Participant, [property: Id(1)] string Transaction, [property: Id(2)] Guid Claimed, [property: Id(3)] byte[] Proof)
{
    /// <summary>The epoch of the calling leader. A call of an earlier leader releases no locks that a later leader has requested.</summary>
    [Id(4)]
    public long Life { get; init; }

    /// <summary>
    /// Whether an undo only withdraws the vote, so that the transaction may be prepared again. Only grains that derive
    /// from GrainKeeper's classes receive this.
    /// </summary>
    [Id(5)]
    public bool IsWithdrawal { get; init; }
}
