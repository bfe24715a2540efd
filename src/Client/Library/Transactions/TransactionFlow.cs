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
    private static readonly AsyncLocal<TransactionFlow[]?> _current = new();
    private volatile bool _hasEnded;

    /// <summary>Whether the caller belongs to the flow.</summary>
    public bool IsCurrent => _current.Value?.Contains(this) == true;

    /// <summary>Marks the caller of <c>BeginAsync</c>, until the nearest async method returns.</summary>
    public TransactionFlow Enter()
    {
        _current.Value = [.. (_current.Value ?? []).Where(f => !f._hasEnded).TakeLast(MaxOpen), this];
        return this;
    }

    /// <summary>Notes that the transaction gets no further statements.</summary>
    public void End() => _hasEnded = true;
}

/// <summary>Decides whether an enlisted connection may be opened again before its transaction has ended.</summary>
/// <param name="flow">The flow of the transaction; null if it is unknown.</param>
internal sealed class ReopeningRule(TransactionFlow? flow)
{
    private bool? _wasClosedInFlow;

    /// <summary>
    /// Whether the caller is another request. A missing mark proves that only if the code that has closed the
    /// connection had the mark.
    /// </summary>
    public bool IsNextUser => _wasClosedInFlow == true && !flow!.IsCurrent;

    /// <summary>Returns the error for all other callers.</summary>
    public static InvalidOperationException Refusal(string database) => new(
        $"the connection to {database} was closed within a transaction, which cannot commit any longer: "
        + "dispose of the transaction before you open the connection again");

    /// <summary>Notes that the caller has closed the connection.</summary>
    public void OnClosed() => _wasClosedInFlow ??= flow?.IsCurrent == true;
}
