using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Transactions;

/// <summary>Saves the changes that a work has left in the context of its <c>RunAsync</c> or branch.</summary>
/// <remarks>
/// It also runs without changes, because an interceptor may have events to store. It repeats a save that has failed:
/// that has taken the changes of other code too, which has seen no error.
/// </remarks>
internal static class LastSave
{
    /// <summary>Runs the work on the caller's scheduler, and saves.</summary>
    public static async Task FollowAsync(DbContext context, Func<Task> work, CancellationToken token)
    {
        context.SavedChanges += AcceptChanges;
        try
        {
            await work().ConfigureAwait(true);
            context.ChangeTracker.DetectChanges();

            // A context may skip a save without changes.
            OlderEntities.RequireUnused(context);
            await context.SaveChangesAsync(token).ConfigureAwait(false);
            AbandonedEntities.RequireUnchanged(context, AmbientWork.Current?.Series);
        }
        finally
        {
            context.SavedChanges -= AcceptChanges;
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
