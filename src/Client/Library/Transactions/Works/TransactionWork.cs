namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The callback of <c>RunAsync</c>, <c>CallAsync</c> or a branch, or a joined endpoint. Its statements, requests, locks
/// and grain calls join its transaction. Those that cannot throw <see cref="InvalidOperationException"/>, and the work
/// then fails even if it catches that.
/// </summary>
public static class TransactionWork
{
    /// <summary>
    /// The transaction of the running work; null outside of one, and in <see cref="Separately"/>. A module enlists its
    /// own context in it. The code that has begun the work commits it and disposes of it.
    /// </summary>
    public static TransactionBuilder? Current => AmbientWork.Current?.Transaction;

    /// <summary>Marks the transactions of scopes that GrainKeeper controls.</summary>
    internal static Guid ScopePromoter { get; } = new("5a0e1c1e-73a5-4c58-8f0e-6f2b8c1d9a47");

    /// <summary>Returns whether the caller's grain calls belong to a transaction; null without that package.</summary>
    internal static Func<bool>? HasEnlistedGrains { get; set; }

    /// <summary>
    /// Like <see cref="AmbientWork.Refuse(string, string)"/> for a grain's method that has joined. It returns null
    /// outside of one, and is null without that package.
    /// </summary>
    internal static Func<string, string, Exception?>? RefuseInMethod { get; set; }

    /// <summary>
    /// Calls <see cref="TransactionBuilder.AfterCommit"/> on the transaction of the caller's work.
    /// </summary>
    /// <returns>False outside of a work, and in <see cref="Separately"/>. Then run the action yourself.</returns>
    /// <exception cref="InvalidOperationException">The caller follows an uncommitted work of its request.</exception>
    /// <exception cref="NotSupportedException">
    /// The caller is in a transaction's scope or grain call, or has enlisted in one of <c>BeginAsync</c>.
    /// </exception>
    public static bool TryAfterCommit(Func<CancellationToken, Task> action)
    {
        ArgumentNullException.ThrowIfNull(action);
        if (AmbientWork.Join(Add) is not null)
        {
            return true;
        }

        if (AmbientWork.FollowsWork)
        {
            throw new InvalidOperationException(
                "the request's work has not committed, and takes no further actions: add this one in the endpoint, in "
                + "a filter, or in the callback. If it does not depend on that work, use TransactionWork.Separately");
        }

        if (!AmbientWork.IsSeparate && HasEnlistedGrains?.Invoke() == true)
        {
            throw new NotSupportedException(
                "a grain call of a transaction cannot add actions, because only its caller sees the commit: add this "
                + "one in the caller's work, or call AfterCommit on its transaction");
        }

        if (System.Transactions.Transaction.Current?.PromoterType == ScopePromoter)
        {
            throw new NotSupportedException(
                "a TransactionScope cannot run actions, because it ends before its rows are visible: use RunAsync");
        }

        return TransactionFlow.IsEnlisting
            ? throw new NotSupportedException(
                "the caller has a transaction that has not committed, but runs in no work of it: use RunAsync instead "
                + "of BeginAsync, or call AfterCommit on that transaction. If the action does not depend on it, use "
                + "TransactionWork.Separately")
            : false;

        TransactionBuilder Add(TransactionBuilder transaction)
        {
            transaction.AfterCommit(action);
            return transaction;
        }
    }

    /// <summary>
    /// Lets the caller's steps run as outside of the work, until the result is disposed of. They take effect by
    /// themselves, in each attempt. An enlisted connection stays enlisted, and a context that the work has named
    /// throws. Outside of a work, this only lets <see cref="TryAfterCommit"/> ignore the caller's transactions. In an
    /// async iterator, it ends at the next <c>yield</c>.
    /// </summary>
    public static IDisposable Separately() => AmbientWork.Separate();
}
