using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>A transaction has aborted. Nothing has changed, so the work can be repeated in a new transaction.</summary>
/// <param name="outcome">The outcome.</param>
/// <param name="inner">
/// The exception of an enlisted connection or of the session, a <see cref="LockLostException"/>, or null.
/// </param>
public sealed class CommitAbortedException(TransactionOutcome.Aborted outcome, Exception? inner = null)
    : GrainKeeperException(
        ErrorCode.RuntimeInconsistency, $"transaction {outcome.Id} has aborted: {outcome.Reason}", null, inner)
{
    /// <summary>The outcome, with the participants that have voted No.</summary>
    public TransactionOutcome.Aborted Outcome { get; } = outcome;
}

/// <summary>
/// A transaction may have committed. Do not repeat its work: commit it again, or query the outcome by its id.
/// </summary>
/// <param name="outcome">The outcome.</param>
public sealed class CommitInDoubtException(TransactionOutcome.InDoubt outcome)
    : GrainKeeperException(ErrorCode.OperationTimeout, $"transaction {outcome.Id} is in doubt: {outcome.Reason}")
{
    /// <summary>The outcome, with the transaction's id.</summary>
    public TransactionOutcome.InDoubt Outcome { get; } = outcome;
}
