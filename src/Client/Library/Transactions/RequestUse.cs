using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The time in which a request can still use the connection of its branch: a lazy result may read on it, and the
/// request's services may dispose of it. A connection is not thread-safe.
/// </summary>
internal sealed class RequestUse(Task ended)
{
    private static readonly TimeSpan TurnLimit = TimeSpan.FromSeconds(5);
    private Task? _first;

    public Task Ended => ended;

    /// <summary>
    /// The branch calls this before it finishes, and the request before it disposes of its services. The second of them
    /// waits for the first. Never throws.
    /// </summary>
    /// <param name="end">Completes when the caller no longer uses the connection.</param>
    public async Task TakeTurnAsync(Task end) =>
        await (Interlocked.CompareExchange(ref _first, end, null)?.WaitAsync(TurnLimit)).OrCompleted().EndedOnPool();
}
