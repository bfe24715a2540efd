using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary><see cref="LocalWork"/> for a context of any provider.</summary>
internal static class LocalContextWork
{
    public static async Task RunAsync(
        ITransactions transactions,
        DbContext context,
        Func<TransactionBuilder, CancellationToken, Task> work,
        EnlistedWorkOptions options,
        CancellationToken token)
    {
        ArgumentNullException.ThrowIfNull(work);
        if (LocalWork.FindRunning(context) is { } outer)
        {
            await work(outer, token).ConfigureAwait(true);
            await context.SaveChangesAsync(token).ConfigureAwait(false);
            return;
        }

        OlderEntities.Detach(context);
        await LocalWork.RunAsync(transactions, context, options, async transaction =>
        {
            try
            {
                await SingleAttempt.Of(context).ExecuteAsync(() => CommitAsync(transaction)).ConfigureAwait(true);
            }
            catch
            {
                context.ChangeTracker.Clear();
                throw;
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
                if (local is not null)
                {
                    await LocalWork.RequireUsableAsync(context.Database.GetDbConnection(), local.GetDbTransaction())
                        .ConfigureAwait(true);
                    await local.CommitAsync(token).ConfigureAwait(true);
                }
            }
            finally
            {
                await (local?.DisposeAsync().AsTask() ?? Task.CompletedTask).ConfigureAwait(true);
            }
        }
    }
}
