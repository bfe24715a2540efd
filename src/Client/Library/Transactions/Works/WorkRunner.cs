using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Runs one attempt of a work: begin, work, commit and cleanup. It stays on the caller's scheduler, which may be that
/// of a grain. A subclass has what differs for <c>RunAsync</c>, <c>Begins</c>, a branch, and a call of an open branch.
/// </summary>
/// <typeparam name="T">The result of the work.</typeparam>
internal abstract class WorkRunner<T>
{
    private bool _wasEmpty;

    /// <summary>Null until the transaction has begun.</summary>
    public AmbientWork? Work { get; private set; }

    /// <summary>Whether the work has returned in time, so that a failure is that of its commit.</summary>
    public bool HasWorked { get; private set; }

    /// <inheritdoc cref="AmbientWork.Series"/>
    protected virtual object? Series => null;

    /// <summary>Whether the transaction ends with this work.</summary>
    protected virtual bool EndsTransaction => true;

    /// <param name="work">The work.</param>
    /// <param name="token">Cancels the begin, and prevents the commit. It does not cancel a commit that runs.</param>
    public async Task<T> RunAsync(Func<TransactionBuilder, Task<T>> work, CancellationToken token)
    {
        TransactionBuilder? transaction = null;
        var hasSucceeded = false;
        try
        {
            transaction = await BeginAsync(token).ConfigureAwait(true);
            transaction.Flow.Enter();
            Work = new(transaction) { Series = Series };

            // An endpoint's work may contain this one, whose enlistment, commit and cleanup are no steps of that.
            AmbientWork.Leave();
            try
            {
                await AdmitAsync(transaction, token).ConfigureAwait(true);
                var result = await Work.RunAsync(() => work(transaction), token).ConfigureAwait(true);
                await transaction.RequireTicketAsync(token).ConfigureAwait(true);
                token.ThrowIfCancellationRequested();
                HasWorked = true;
                await CommitAsync(transaction, result).ConfigureAwait(true);
                hasSucceeded = true;
                return result;
            }
            finally
            {
                // Only the rollback shows whether the work has ended the transaction of a connection.
                await (EndsTransaction ? transaction.EndAsync() : Task.CompletedTask).Ended();
            }
        }
        catch (Exception e) when (transaction is not null && Explain(transaction, e) is { } explained)
        {
            throw explained;
        }
        finally
        {
            // A later save would commit a part of the failed work alone.
            foreach (var context in hasSucceeded ? [] : Work?.Contexts ?? [])
            {
                context.Clear();
            }

            await CloseAsync(transaction, hasSucceeded).ConfigureAwait(true);
            await (EndsTransaction ? transaction?.EndActionsAsync(_wasEmpty) : null).OrCompleted().ConfigureAwait(true);
        }
    }

    /// <summary>Returns the transaction. It needs no record until a participant or a call joins it.</summary>
    protected abstract Task<TransactionBuilder> BeginAsync(CancellationToken token);

    /// <summary>Precedes the work. It may enlist the work's connection, or throw to refuse the work.</summary>
    protected abstract Task AdmitAsync(TransactionBuilder transaction, CancellationToken token);

    /// <summary>Makes the work count, or throws. By default, it commits the transaction.</summary>
    protected virtual async Task CommitAsync(TransactionBuilder transaction, T result)
    {
        ObjectDisposedException.ThrowIf(transaction.Flow.Ended.IsCompleted, transaction);
        switch ((_wasEmpty = transaction.IsEmpty) ? null : await transaction.CommitWorkAsync().OnPool())
        {
            case TransactionOutcome.Aborted aborted:
                throw transaction.ErrorOf(aborted);

            // The caller of an endpoint would take this for a failure, and repeat its request.
            case TransactionOutcome.InDoubt when transaction.Enlisted is { Outcome: Decision.Commit } commit
                && (commit.IsOnlyServiceLate || transaction.Role is BuilderRole.Endpoint):
                commit.Logger?.LogWarning(
                    "Transaction {Id} has committed, and its work ends before all changes are visible: a service is "
                        + "late, or has died",
                    transaction.Id);
                break;
            case TransactionOutcome.InDoubt doubt:
                throw new CommitInDoubtException(transaction.IsInOnePhase ? doubt : doubt.ForWork());
            default:
                break;
        }
    }

    /// <summary>Follows each attempt, also one that could not begin, and precedes its actions.</summary>
    protected virtual Task CloseAsync(TransactionBuilder? transaction, bool hasSucceeded) => Task.CompletedTask;

    /// <summary>Returns the exception that replaces a failure, or null.</summary>
    private Exception? Explain(TransactionBuilder transaction, Exception failure)
    {
        var isOutermost = transaction.Role is BuilderRole.Outermost;
        if (HasWorked && failure is CommitInDoubtException)
        {
            return null;
        }

        if (!HasWorked && SqliteResource.FindSecondWriter(transaction, failure) is { } blocked)
        {
            return Work?.Refuse(blocked) ?? blocked;
        }

        var mayRepeat = Work?.HasMissedVote != true;
        if (!mayRepeat)
        {
            EnlistedRun.MarkAsFinal(failure);
        }

        // The program that calls RunAsync catches the exceptions of its commit and of its driver.
        EnlistedRun.NoteBrokenConnection(transaction, failure);
        return (isOutermost && HasWorked ? null : EnlistedRun.FindPartialCommit(transaction, failure))
            ?? (mayRepeat && !isOutermost && LockFailures.IsTimeout(failure)
                ? new JoinFailedException(JoinFailure.LockWait, failure)
                : null);
    }
}
