using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Peers;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>
/// Coordinates the transactions that have this tree as coordinator tree, and hosts the participants that keep their records in it. Key: <see cref="ServerGrainKey"/>. Works only while its server leads
/// the tree; otherwise it returns <see cref="TransactionStatus.NotLeader"/> and the leader.
/// </summary>
[Alias("gk.ITransactionGrain")]
internal interface ITransactionGrain : ICommitGrain
{
    /// <summary>
    /// Like <see cref="ICommitGrain.DeliverCommitBatch"/>, without an answer. Only for a grain that has just answered
    /// <see cref="PeerBatchOutcome.AcceptsPosts"/>, because servers before 0.10.0 lack it.
    /// </summary>
    [OneWay, AlwaysInterleave, Alias("PostCommitBatch")]
    Task PostCommitBatch(CommitBatch batch);

    /// <summary>
    /// Allocates a transaction id, with a seal (the servers' signature) that the caller needs to submit it. The
    /// transaction can start only during the current leadership of the tree. An unused id costs nothing.
    /// </summary>
    [AlwaysInterleave, Alias("AllotTransaction")]
    Task<TransactionAnswer> AllotTransaction();

    /// <summary>
    /// Runs a transaction and waits for its outcome. Repeated calls with the same id run it once: during the transaction they wait, too, and afterwards they return the outcome. The transaction's permissions follow
    /// from the identities that the caller proves to this server, in each call.
    /// </summary>
    /// <param name="submission">The transaction.</param>
    /// <param name="waitMilliseconds">The maximum time to wait for the outcome, 0 to <see cref="TransactionSubmission.MaxWait"/>; other values are clamped.</param>
    [AlwaysInterleave, Alias("SubmitTransaction")]
    Task<TransactionAnswer> SubmitTransaction(TransactionSubmission submission, int waitMilliseconds);

    /// <summary>Returns the outcome of a transaction, as far as this server knows it.</summary>
    /// <param name="query">The transaction.</param>
    /// <param name="waitMilliseconds">The maximum time to wait for the outcome, as with <see cref="SubmitTransaction"/>.</param>
    [AlwaysInterleave, Alias("AskTransaction")]
    Task<TransactionAnswer> AskTransaction(TransactionQuery query, int waitMilliseconds);

    /// <summary>Returns the databases that keep their records in the tree, and the transactions prepared in them; empty if this server does not lead the tree.</summary>
    [AlwaysInterleave, Alias("ListDatabases")]
    Task<DatabaseSummary[]> ListDatabases();

    /// <summary>
    /// Decides for a participant in doubt, on behalf of an administrator (a heuristic decision). If the protocol decides otherwise, the participants diverge permanently. Requires a proof of the super user.
    /// Returns the participant's decision: <see cref="TransactionStatus.Committed"/>, <see cref="TransactionStatus.Aborted"/>, or <see cref="TransactionStatus.InDoubt"/> until the decision is durable.
    /// </summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="participant">The participant.</param>
    /// <param name="commit">Whether to commit.</param>
    /// <param name="proofs">The administrator's proofs of identity.</param>
    [AlwaysInterleave, Alias("ResolveTransaction")]
    Task<TransactionAnswer> ResolveTransaction(string transaction, string participant, bool commit, TransactionProof[] proofs);

    /// <summary>
    /// Called by a participant's grain with the transactions that it holds. Returns which of them are finished and which others it must hold. Only grains on the ensemble's silos may call it.
    /// </summary>
    [AlwaysInterleave, Alias("HoldTransactions")]
    Task<ParticipantClaimResult> HoldTransactions(ParticipantClaim claim);
}

/// <summary>A transaction that a participant has prepared.</summary>
/// <param name="Transaction">The transaction.</param>
/// <param name="Redo">The data to commit it.</param>
/// <param name="Undo">The data to abort it.</param>
[GenerateSerializer, Immutable, Alias("gk.HeldTransaction")]
internal sealed record PreparedTransaction([property: Id(0)] string Transaction, [property: Id(1)] byte[] Redo, [property: Id(2)] byte[] Undo);

/// <summary>
/// Sent by an activation of a participant's grain to register itself as the valid activation of that participant. It
/// lists the transactions for which the activation holds locks.
/// </summary>
/// <param name="Call">The participant, and the proof that the call comes from a silo of the ensemble.</param>
/// <param name="Activation">This activation of the grain.</param>
/// <param name="IsNewActivation">Whether it was just activated. The claims of earlier activations are then invalid.</param>
/// <param name="HeldTransactions">The transactions for which it holds locks; at most <see cref="MaxHeld"/>.</param>
[GenerateSerializer, Immutable, Alias("gk.ParticipantClaim")]
internal sealed record ParticipantClaim(
    [property: Id(0)] ParticipantCall Call,
    [property: Id(1)] Guid Activation,
    [property: Id(2)] bool IsNewActivation,
    [property: Id(3)] string[] HeldTransactions)
{
    /// <summary>The maximum number of transactions in one claim.</summary>
    public const int MaxHeld = 10_000;

    /// <summary>The opposite of <see cref="IsNewActivation"/>. A leader of 0.10.0 needs it.</summary>
    [Id(4)]
    public bool IsRenewal { get; init; }

    /// <summary>Whether a quorum must confirm the leader before it answers.</summary>
    [Id(5)]
    public bool NeedsBarrier { get; init; }
}

/// <summary>The transactions that a participant's grain must hold.</summary>
/// <param name="Status"><see cref="TransactionStatus.Done"/>, <see cref="TransactionStatus.NotLeader"/>, or <see cref="TransactionStatus.Refused"/> if another activation has claimed the participant since.</param>
/// <param name="Reason">Why the claim was not accepted.</param>
/// <param name="FinishedTransactions">Transactions of the claim that are finished or were never prepared. The grain must release their locks.</param>
/// <param name="PreparedTransactions">All transactions that are prepared and not yet committed or aborted. The grain must take their locks.</param>
[GenerateSerializer, Immutable, Alias("gk.ParticipantHoldings")]
internal sealed record ParticipantClaimResult(
    [property: Id(0)] TransactionStatus Status,
    [property: Id(1)] string Reason,
    [property: Id(2)] string[] FinishedTransactions,
    [property: Id(3)] PreparedTransaction[] PreparedTransactions)
{
    /// <summary>The epoch of the answering leader.</summary>
    [Id(4)]
    public long LeaderEpoch { get; init; }

    /// <summary>Creates an answer without transactions.</summary>
    public static ParticipantClaimResult Of(TransactionStatus status, string reason) => new(status, reason, [], []);
}
