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
    private static readonly AsyncLocal<Marks?> _current = new();
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Whether the caller has a running transaction with enlistments, and has not left it.</summary>
    public static bool IsEnlisting => _current.Value is { } marks
        && marks.All.Any(flow => flow is { HasEnlisted: true, Ended.IsCompleted: false } && !marks.Left.Contains(flow));

    /// <summary>Whether the transaction has a connection, a grain or a call. Others need not be disposed of.</summary>
    public bool HasEnlisted { get; set; }

    /// <summary>Completes when the transaction gets no further statements.</summary>
    public Task Ended => _ended.Task;

    /// <summary>Whether the caller belongs to the flow.</summary>
    public bool IsCurrent => _current.Value?.All.Contains(this) == true;

    /// <summary>Hides the caller's present transactions from <see cref="IsEnlisting"/>.</summary>
    /// <returns>The argument of <see cref="Resume"/>.</returns>
    public static TransactionFlow[] LeaveAll()
    {
        var marks = _current.Value;
        _current.Value = marks is null ? null : marks with { Left = marks.All };
        return marks?.Left ?? [];
    }

    /// <summary>Undoes <see cref="LeaveAll"/>.</summary>
    public static void Resume(TransactionFlow[] left) =>
        _current.Value = _current.Value is { } marks ? marks with { Left = left } : null;

    /// <summary>Marks the caller of <c>BeginAsync</c>, until the nearest async method returns.</summary>
    public TransactionFlow Enter()
    {
        var (all, left) = _current.Value ?? new([], []);
        _current.Value = new([.. all.Where(f => !f.Ended.IsCompleted).TakeLast(MaxOpen), this], left);
        return this;
    }

    /// <summary>Notes that the transaction gets no further statements.</summary>
    public void End() => _ended.TrySetResult();

    private sealed record Marks(TransactionFlow[] All, TransactionFlow[] Left);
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
