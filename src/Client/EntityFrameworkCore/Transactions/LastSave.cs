using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Transactions;

/// <summary>Saves the changes that a work has left in the context of its <c>RunAsync</c> or branch.</summary>
/// <remarks>It also runs without changes, because an interceptor may have events to store.</remarks>
internal static class LastSave
{
    /// <summary>Runs the work on the caller's scheduler, and saves.</summary>
    public static async Task FollowAsync(DbContext context, Func<Task> work, CancellationToken token)
    {
        context.SavedChanges += AcceptChanges;
        context.SaveChangesFailed += FailedSave.Note;
        try
        {
            await work().ConfigureAwait(true);
            await SaveAsync(context, token).ConfigureAwait(false);
        }
        finally
        {
            context.SavedChanges -= AcceptChanges;
            context.SaveChangesFailed -= FailedSave.Note;
        }
    }

    private static async Task SaveAsync(DbContext context, CancellationToken token)
    {
        context.ChangeTracker.DetectChanges();
        var isAtomic = context.Database is
            { AutoTransactionBehavior: not AutoTransactionBehavior.Never, AutoSavepointsEnabled: true };
        var caught = isAtomic ? FailedSave.FindPending(context) : null;
        try
        {
            await context.SaveChangesAsync(token).ConfigureAwait(false);
        }
        catch (Exception e) when (FailedSave.IsRejection(e) && caught?.IsUnsaved(context) == true)
        {
            // The work has handled this failure. The save is repeated, because the work may have removed its cause.
            context.SavingChanges += caught.RefuseRepetition;
        }
    }

    // The last save would repeat changes that the work has saved without accepting them.
    private static void AcceptChanges(object? sender, SavedChangesEventArgs e)
    {
        if (!e.AcceptAllChangesOnSuccess)
        {
            ((DbContext)sender!).ChangeTracker.AcceptAllChanges();
        }
    }
}
