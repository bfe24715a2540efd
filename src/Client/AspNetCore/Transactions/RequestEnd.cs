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

/// <summary>
/// A transient service that is created after an endpoint, and so is disposed of before the endpoint's services. It
/// keeps them from closing a connection on which the branch is finishing.
/// </summary>
internal sealed class RequestEnding : IAsyncDisposable, IDisposable
{
    public RequestUse? Use { get; set; }

    public ValueTask DisposeAsync() => new(Use?.TakeTurnAsync(Use.Ended) ?? Task.CompletedTask);

    // ASP.NET Core does not call this, but a synchronous disposal of the scope would fail without it.
    public void Dispose() => _ = Use?.TakeTurnAsync(Use.Ended);
}
