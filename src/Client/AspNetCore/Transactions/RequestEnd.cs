namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A scoped service that reports when the request has disposed of all services that were created after it. One of them
/// may be the connection of a branch, which is not thread-safe.
/// </summary>
internal sealed class RequestEnd()
    : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously), IDisposable
{
    public void Dispose() => TrySetResult();
}
