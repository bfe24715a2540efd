using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans.Enlistment;
using Orleans.Transactions;

namespace GrainKeeper.Orleans;

/// <summary>Adds calls of transactional grains to transactions.</summary>
public static class GrainTransactionExtensions
{
    /// <summary>
    /// Runs calls of <c>[Transaction]</c> methods, whose changes commit together with the other participants. Further
    /// calls of this method see these changes. If a grain throws, this method throws that exception, and the
    /// transaction can no longer commit. Dispose of the transaction afterwards.
    /// </summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="grains">The Orleans service.</param>
    /// <param name="calls">Calls the grains, and awaits all calls. It runs once, on the caller's scheduler.</param>
    /// <param name="cancellationToken">Cancels the wait for GrainKeeper, before the calls begin.</param>
    /// <exception cref="OrleansTransactionAbortedException">Orleans has aborted, as after a conflict.</exception>
    /// <exception cref="NotSupportedException">A part of the work would commit separately.</exception>
    /// <exception cref="InvalidOperationException">The transaction has ended, or changes too many grains.</exception>
    /// <exception cref="GrainKeeperException">The transaction's record cannot be created.</exception>
    public static Task EnlistAsync(
        this TransactionBuilder transaction,
        GrainTransactions grains,
        Func<Task> calls,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        ArgumentNullException.ThrowIfNull(grains);
        ArgumentNullException.ThrowIfNull(calls);
        return JoiningTransactionClient.MustSuppress ? new JoinedCalls(grains, RunAsync).SuppressAsync() : RunAsync();

        Task RunAsync() => ClusterResource.Of(transaction, grains).RunAsync(calls, cancellationToken);
    }

    /// <inheritdoc cref="EnlistAsync(TransactionBuilder, GrainTransactions, Func{Task}, CancellationToken)"/>
    /// <returns>The result of the calls. It is valid only if the transaction commits.</returns>
    public static async Task<T> EnlistAsync<T>(
        this TransactionBuilder transaction,
        GrainTransactions grains,
        Func<Task<T>> calls,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(calls);
        Task<T>? result = null;
        await transaction.EnlistAsync(grains, Task () => result = calls(), cancellationToken);
        return await result!;
    }
}
