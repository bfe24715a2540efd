namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The running work of <c>RunAsync</c> or of a branch. The grain calls of its asynchronous flow join its transaction.
/// Thread-safe.
/// </summary>
internal sealed class AmbientWork : IDisposable
{
    private static readonly AsyncLocal<AmbientWork?> _current = new();

    // Null after the work, because a task that it has started may run for ever.
    private volatile TransactionBuilder? _transaction;
    private volatile AmbientWork? _outer = _current.Value;

    private AmbientWork(TransactionBuilder? transaction) => _transaction = transaction;

    /// <summary>Whether the caller is a part of a work that has not ended.</summary>
    public static bool IsRunning => _current.Value?._transaction is not null;

    /// <summary>The transactions of all running works around the caller, also of those that it has left.</summary>
    public static TransactionBuilder[] FindAll()
    {
        TransactionBuilder[] all = [];
        for (var work = _current.Value; work is not null; work = work._outer)
        {
            all = work._transaction is { } transaction ? [transaction, .. all] : all;
        }

        return all;
    }

    /// <summary>Marks the caller as the work of a transaction, until the result is disposed of.</summary>
    public static AmbientWork Enter(TransactionBuilder transaction) => _current.Value = new(transaction);

    /// <summary>Separates the caller from the work, until the nearest async method returns.</summary>
    public static void Leave() => _current.Value = new(null);

    /// <summary>Runs a short function with the work's transaction, before its commit. Null outside of a work.</summary>
    public static T? Join<T>(Func<TransactionBuilder, T> enlist)
        where T : class
    {
        if (_current.Value is not { _transaction: { } transaction } work)
        {
            return null;
        }

        lock (transaction.Enlisting)
        {
            return work._transaction is null || transaction.Flow.Ended.IsCompleted ? null : enlist(transaction);
        }
    }

    /// <summary>Ends the work. Later calls of its tasks do not join.</summary>
    public void Dispose()
    {
        if (_transaction is { } transaction)
        {
            lock (transaction.Enlisting)
            {
                (_transaction, _outer) = (null, null);
            }
        }
    }
}
