using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The call to which the HTTP requests of one work belong, unless they run in <c>CallAsync</c>. It begins with the
/// first of them, so a work without requests needs no record for it. Its votes count if the work returns. Thread-safe.
/// </summary>
internal sealed class WorkCall
{
    private readonly Lock _lock = new();
    private bool _hasEnded;

    /// <summary>Null before the first request.</summary>
    public ServiceCall? Begun { get; private set; }

    /// <summary>Returns the call for a request, which the calling async method sends.</summary>
    /// <param name="transaction">The work's transaction.</param>
    /// <param name="token">Cancels only this request's wait for the record.</param>
    public Task<ServiceCall> JoinAsync(TransactionBuilder transaction, CancellationToken token)
    {
        return BeginAsync(transaction.BeginCall());

        async Task<ServiceCall> BeginAsync(OutgoingCalls calls)
        {
            var caller = await transaction.GetCallTokenAsync(token).OnPool();
            lock (_lock)
            {
                return _hasEnded
                    ? throw new InvalidOperationException(
                        "the work has ended before its request was sent: await all requests in the work")
                    : Begun ??= calls.Begin(caller);
            }
        }
    }

    /// <summary>Follows a work that has returned, and counts the votes.</summary>
    public Task ReturnAsync(CancellationToken token) =>
        End() is { } call ? call.Calls.ReturnAsync(call, token) : Task.CompletedTask;

    /// <summary>Follows a work that has failed, and drops the votes.</summary>
    /// <param name="failure">Is marked if it follows an outage; null if nothing may repeat the work.</param>
    public void Fail(Exception? failure)
    {
        if (End() is { } call)
        {
            call.Calls.Fail(call);

            // The outage of a client without the handler must not repeat the work: its request may have taken effect.
            if (failure is not null && (call.HasFailedTemporarily || call.HasCancelledRequest))
            {
                CallOutages.Mark(call, failure);
            }
        }
    }

    private ServiceCall? End()
    {
        lock (_lock)
        {
            _hasEnded = true;
            return Begun;
        }
    }
}
