namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Marks the asynchronous flow that runs a transaction. If it closes an enlisted connection, it must not open it again,
/// because its statements would commit by themselves. But a pool of contexts may pass the same connection object to
/// another request, which may open it. Thread-safe.
/// </summary>
internal sealed class TransactionFlow
{
    // A flow may begin transactions that it never ends.
    private const int MaxOpen = 64;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Whether the caller has a running transaction with enlistments, and has not left it.</summary>
    public static bool IsEnlisting =>
        WorkScope.Current.Flows.Any(flow => flow is { HasEnlisted: true, Ended.IsCompleted: false, IsLeft: false });

    /// <summary>Whether the transaction has a connection, a grain or a call. Others need not be disposed of.</summary>
    public bool HasEnlisted { get; set; }

    /// <summary>Completes when the transaction gets no further statements.</summary>
    public Task Ended => _ended.Task;

    /// <summary>Whether the caller belongs to the flow.</summary>
    public bool IsCurrent => WorkScope.Current.Flows.Contains(this);

    /// <summary>Whether the caller has left the flow, as in <see cref="TransactionWork.Separately"/>.</summary>
    public bool IsLeft => WorkScope.Current.LeftFlows.Contains(this);

    /// <summary>Marks the caller of <c>BeginAsync</c>, until the nearest async method returns.</summary>
    public TransactionFlow Enter()
    {
        if (WorkScope.Current is var scope && !IsCurrent)
        {
            var open = scope.Flows.Where(flow => !flow.Ended.IsCompleted).TakeLast(MaxOpen);
            WorkScope.Current = scope with { Flows = [.. open, this] };
        }

        return this;
    }

    /// <summary>Notes that the transaction gets no further statements.</summary>
    public void End() => _ended.TrySetResult();
}

/// <summary>Decides whether an enlisted connection may be opened again before its transaction has ended.</summary>
/// <param name="flow">The flow of the transaction; null if it is unknown.</param>
internal sealed class ReopeningRule(TransactionFlow? flow)
{
    private static readonly TimeSpan WaitLimit = TimeSpan.FromSeconds(2);

    /// <summary>Returns whether a pool has passed the connection to another user; null if that is unknown.</summary>
    public Func<bool>? HasNextUser { get; set; }

    /// <summary>See <see cref="DriverEnlistment.BranchEnd"/>. The rule holds until then.</summary>
    public Task? BranchEnd { get; init; }

    /// <summary>Returns the error for callers that are not admitted.</summary>
    public static InvalidOperationException Refusal(string database) => new(
        $"the connection to {database} was closed within a transaction, which cannot commit any longer: "
        + "dispose of the transaction before you open the connection again");

    /// <summary>
    /// Returns whether the caller may open the connection. A caller without the flow's mark may be another request, or
    /// the owner of the transaction, so it is blocked until the transaction ends, for at most two seconds.
    /// </summary>
    public bool Admit() => HasNextUser?.Invoke() == true
        || (BranchEnd?.IsCompleted ?? (flow is { IsCurrent: false } && flow.Ended.Wait(WaitLimit)));

    /// <summary>Stops applying the rule: at once, or at the end of the branch.</summary>
    public void Lift(Action stop)
    {
        if (BranchEnd is { IsCompleted: false })
        {
            BranchEnd.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(stop);
        }
        else
        {
            stop();
        }
    }
}
