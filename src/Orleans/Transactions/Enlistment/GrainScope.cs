using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// What an asynchronous flow does with grains. Unlike the request context, it does not reach the called grains. A
/// change lasts until the nearest async method returns.
/// </summary>
internal sealed record GrainScope
{
    private static readonly AsyncLocal<GrainScope?> _current = new();
    private static readonly GrainScope Empty = new();

    /// <summary>The scope of the caller.</summary>
    public static GrainScope Current
    {
        get => _current.Value ?? Empty;
        set => _current.Value = value;
    }

    /// <summary>The calls that have last marked the flow, also after their end; or null.</summary>
    public MarkedCalls? Calls { get; init; }

    /// <summary>The work that <c>RunTransaction</c> with <c>Suppress</c> has left, or null.</summary>
    public AmbientWork? Suppressed { get; init; }

    /// <summary>The joined method that has begun the flow, also after it has returned; or null.</summary>
    public JoinedMethod? Method { get; init; }
}

/// <summary>The calls of one <c>EnlistAsync</c>, or one call that has joined by itself. Thread-safe.</summary>
/// <param name="id">Orleans' id of the transaction.</param>
/// <param name="transaction">The caller's transaction.</param>
/// <param name="isEnlisted">Whether they run in <c>EnlistAsync</c>.</param>
internal sealed class MarkedCalls(Guid id, TransactionBuilder transaction, bool isEnlisted)
{
    private volatile TransactionBuilder? _transaction = transaction;

    /// <summary>Stands for the transaction, also after the calls.</summary>
    public TransactionFlow Flow { get; } = transaction.Flow;

    /// <summary>The transaction; null after the calls, whose tasks may run for ever.</summary>
    public TransactionBuilder? Transaction => _transaction;

    /// <summary>Orleans' id of the transaction while its <c>EnlistAsync</c> runs; otherwise null.</summary>
    public Guid? EnlistedId => isEnlisted && _transaction is not null ? id : null;

    public void End() => _transaction = null;
}
