using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Transactions;

/// <summary><see cref="LocalWork"/> for a context of any provider.</summary>
internal static class LocalContextWork
{
    private static readonly ConditionalWeakTable<DbContext, TransactionBuilder> _running = [];

    public static async Task RunAsync(
        ITransactions transactions,
        DbContext context,
        Func<TransactionBuilder, CancellationToken, Task> work,
        EnlistedWorkOptions options,
        CancellationToken token)
    {
        ArgumentNullException.ThrowIfNull(work);

        // A nested behaviour calls RunAsync too, because it sees no running work.
        if (_running.TryGetValue(context, out var outer))
        {
            await work(outer, token).ConfigureAwait(true);
            await context.SaveChangesAsync(token).ConfigureAwait(false);
            return;
        }

        OlderEntities.Detach(context);
        await LocalWork.RunAsync(transactions, options, async transaction =>
        {
            _running.Add(context, transaction);
            try
            {
                await SingleAttempt.Of(context).ExecuteAsync(() => CommitAsync(transaction)).ConfigureAwait(true);
            }
            catch
            {
                context.ChangeTracker.Clear();
                throw;
            }
            finally
            {
                _running.Remove(context);
            }
        }).ConfigureAwait(false);

        async Task CommitAsync(TransactionBuilder transaction)
        {
            // The in-memory provider has no transactions.
            var local = context.Database.IsRelational()
                ? await context.Database.BeginTransactionAsync(options.IsolationLevel, token).ConfigureAwait(true)
                : null;
            try
            {
                await LastSave.FollowAsync(context, () => work(transaction, token), token).ConfigureAwait(true);
                await (local?.CommitAsync(token) ?? Task.CompletedTask).ConfigureAwait(true);
            }
            finally
            {
                await (local?.DisposeAsync().AsTask() ?? Task.CompletedTask).ConfigureAwait(true);
            }
        }
    }
}
