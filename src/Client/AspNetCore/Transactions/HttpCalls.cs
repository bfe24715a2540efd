using System.Net;
using GrainKeeper.Client.Errors;

namespace GrainKeeper.Client.Transactions;

/// <summary>Calls services over HTTP in a transaction.</summary>
public static class HttpCalls
{
    // The base class for the timeouts, open circuits and rate limits of .NET's resilience handlers, on which this
    // package does not depend.
    private const string Rejection = "Polly.ExecutionRejectedException";

    /// <summary>
    /// Runs requests whose services join the transaction. A service's changes commit with the transaction if its
    /// response has a status 2xx, and <paramref name="call"/> returns. Otherwise they have no effect, and the
    /// transaction can continue. Calls may run concurrently.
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
        return transaction.RunCallAsync(SendAsync, cancellationToken);

        async Task<T> SendAsync(ServiceCall own)
        {
            (WorkScope.Current, own.Work) = (WorkScope.Current with { HttpCall = own }, AmbientWork.Current);
            try
            {
                return await call().ConfigureAwait(false);
            }
            catch (Exception e) when (IsTemporary(own, e))
            {
                e.Data[ExceptionOutcomes.Transient] = true;
                RetryAfter.Note(e, own.RetryAfter);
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
            await call().ConfigureAwait(false);
            return true;
        }
    }

    // The status 500 is missing, because it also stands for the exceptions by which a service refuses.
    internal static bool IsOutage(HttpStatusCode status) => status
        is HttpStatusCode.RequestTimeout or HttpStatusCode.TooManyRequests or HttpStatusCode.BadGateway
        or HttpStatusCode.ServiceUnavailable or HttpStatusCode.GatewayTimeout;

    internal static bool IsOutage(Exception error) => error switch
    {
        TaskCanceledException { InnerException: TimeoutException } or HttpRequestException
        {
            HttpRequestError: HttpRequestError.ConnectionError or HttpRequestError.ResponseEnded,
        } => true,
        HttpRequestException { InnerException: IOException } => true,
        HttpRequestException { StatusCode: { } status } => IsOutage(status),
        _ => IsRejection(error.GetType()),
    };

    private static bool IsRejection(Type? type) =>
        type is not null && (type.FullName == Rejection || IsRejection(type.BaseType));

    // The handler sees the timeout of its client as a cancellation, so a wrapper of it is recognized only here.
    private static bool IsTemporary(ServiceCall call, Exception error) => !call.HasMissedVote && (IsOutage(error)
        || (error is not (OperationCanceledException or GrainKeeperException)
            && (call.HasFailedTemporarily || (error.InnerException is { } inner && IsTemporary(call, inner)))));
}
