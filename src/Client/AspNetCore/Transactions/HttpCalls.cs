using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>Calls services over HTTP in a transaction.</summary>
public static class HttpCalls
{
    /// <summary>
    /// Runs requests whose services join the transaction. A service's changes commit with the transaction if its
    /// response has a status 2xx, and <paramref name="call"/> returns. Otherwise they have no effect, and the
    /// transaction can continue. Calls may run concurrently. In a work, requests join without this method.
    /// </summary>
    /// <param name="transaction">The transaction, or the branch of a service that calls another one.</param>
    /// <param name="call">Sends requests with clients that have <c>AddGrainKeeperTransactionHandler</c>.</param>
    /// <param name="cancellationToken">Cancels the waits for the servers.</param>
    /// <exception cref="HttpRequestException">
    /// A service could not join. The inner exception is then a <see cref="JoinFailedException"/>.
    /// </exception>
    /// <exception cref="InvalidOperationException">An endpoint does not join transactions.</exception>
    /// <exception cref="NotSupportedException">The transaction requires a lock.</exception>
    /// <exception cref="BadArgumentsException">A vote is wrong, or the transaction has 64 branches.</exception>
    public static Task<T> CallAsync<T>(
        this TransactionBuilder transaction, Func<Task<T>> call, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        ArgumentNullException.ThrowIfNull(call);
        return transaction.Role is BuilderRole.Local
            ? call()
            : transaction.RunCallAsync(SendAsync, cancellationToken);

        async Task<T> SendAsync(ServiceCall own)
        {
            WorkScope.Current = WorkScope.Current with { Http = (own, StayOutside: false) };
            try
            {
                return await call().OnPool();
            }
            catch (Exception e)
            {
                CallOutages.Mark(own, e);
                throw;
            }
        }
    }

    /// <summary>Runs requests without a result, whose services join the transaction.</summary>
    public static Task CallAsync(
        this TransactionBuilder transaction, Func<Task> call, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(call);
        return transaction.CallAsync(SendAsync, cancellationToken);

        async Task<bool> SendAsync()
        {
            await call().OnPool();
            return true;
        }
    }
}
