using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A transaction has aborted. Nothing has changed, so the work can be repeated in a new transaction. But if the program
/// has ended the transaction of a connection itself, <see cref="GrainKeeperException.IsNotApplied"/> is false.
/// </summary>
public sealed class CommitAbortedException : GrainKeeperException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="outcome">The outcome.</param>
    /// <param name="inner">
    /// The exception of an enlisted connection or of the session, a <see cref="LockLostException"/>, or null.
    /// </param>
    public CommitAbortedException(TransactionOutcome.Aborted outcome, Exception? inner = null)
        : base(ErrorCode.RuntimeInconsistency, Describe(outcome, inner), null, inner)
    {
        Outcome = outcome;
        IsTransient = inner is null
            ? !outcome.Votes.Any(IsPermanent)
            : inner is IOException or TimeoutException or { IsTransient: true };
    }

    /// <summary>The outcome, with the participants that have voted No.</summary>
    public TransactionOutcome.Aborted Outcome { get; }

    private static string Describe(TransactionOutcome.Aborted outcome, Exception? inner) =>
        $"transaction {outcome.Id} has aborted: "
        + (inner is LockLostException && !NoVoteCodec.NamesLostLock(outcome.Reason)
            ? $"{inner.Message} ({outcome.Reason})"
            : outcome.Reason);

    private static bool IsPermanent(TransactionNo vote) =>
        vote.Cause != NoVoteCause.Other ? vote.Cause == NoVoteCause.Refusal
        : NoVoteCodec.ReadError(vote) is { } code ? !WithMessage(code, vote.Reason).IsTransient
        : NoVoteCodec.IsFailedStatement(vote);
}

/// <summary>
/// A transaction may have committed. Do not repeat its work: query the outcome by its id. One of <c>BeginAsync</c> can
/// also be committed again.
/// </summary>
/// <param name="outcome">The outcome.</param>
public sealed class CommitInDoubtException(TransactionOutcome.InDoubt outcome)
    : GrainKeeperException(ErrorCode.OperationTimeout, $"transaction {outcome.Id} is in doubt: {outcome.Reason}")
{
    /// <summary>The outcome, with the transaction's id.</summary>
    public TransactionOutcome.InDoubt Outcome { get; } = outcome;
}

/// <summary>A commit under a lock was cancelled, but its transaction has ended, and may have committed.</summary>
public sealed class CommitCanceledException : OperationCanceledException
{
    internal CommitCanceledException(TransactionOutcome.Committed outcome, CancellationToken token)
        : base($"the wait was cancelled, but transaction {outcome.Id} has committed: do not repeat it", token) =>
        Outcome = outcome;

    internal CommitCanceledException(TransactionOutcome outcome, CommitAbortedException abort, CancellationToken token)
        : base($"the wait was cancelled, and {abort.Message}", abort, token) => Outcome = outcome;

    /// <summary><see cref="TransactionOutcome.Committed"/> or <see cref="TransactionOutcome.Aborted"/>.</summary>
    public TransactionOutcome Outcome { get; }
}
