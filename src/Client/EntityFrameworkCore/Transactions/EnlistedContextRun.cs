using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>Enlists a context in each attempt, and saves its changes.</summary>
internal sealed class EnlistedContextRun(DbContext context, EnlistedWorkOptions options)
    : EnlistedRun(context.Database.GetDbConnection(), options)
{
    private bool _hasOpened;

    // Queries would return the old values of tracked entities. Detaching these would lose the program's changes.
    internal static EnlistedContextRun Create(DbContext context, EnlistedWorkOptions options) =>
        BranchTransactionManager.Of(context)?.Scope is not null
            ? throw new InvalidOperationException($"{context.GetType().Name} works in the branch of its request: run "
                + "the work directly, or pass another context for a transaction of its own")
        : context.Database.CurrentTransaction is not null
            ? throw new InvalidOperationException($"{context.GetType().Name} has a transaction: end it first")
        : context.ChangeTracker.Entries().Any()
            ? throw new InvalidOperationException($"{context.GetType().Name} tracks entities that are older than the "
                + "transaction: use a new context or call ChangeTracker.Clear(), and read them in the work")
        : new(context, options);

    internal override async Task EnlistAsync(DriverEnlistment enlistment, CancellationToken token)
    {
        // The context's interceptors may set up the connection.
        await new SingleAttempt(context).ExecuteAsync(context.Database.OpenConnectionAsync, token)
            .ConfigureAwait(false);
        _hasOpened = true;
        Local = await (enlistment with { NeedsLocal = true }).RunAsync(token).ConfigureAwait(false);
        await context.Database.UseTransactionAsync(Local, token).ConfigureAwait(false);
    }

    internal override Task WorkAsync(Func<Task> work, CancellationToken token) =>
        new SingleAttempt(context).ExecuteAsync(async () =>
        {
            context.SavedChanges += AcceptChanges;
            await work().ConfigureAwait(true);
            context.ChangeTracker.DetectChanges();
            await context.SaveChangesAsync(token).ConfigureAwait(false);
        });

    internal override async Task EndAsync(bool hasCommitted)
    {
        context.SavedChanges -= AcceptChanges;
        if (!hasCommitted)
        {
            context.ChangeTracker.Clear();
        }

        if (context.Database.CurrentTransaction is { } used)
        {
            await used.DisposeAsync().ConfigureAwait(false);
        }

        if (Interlocked.Exchange(ref _hasOpened, false))
        {
            await context.Database.CloseConnectionAsync().ConfigureAwait(false);
        }
    }

    // The last save would repeat changes that the work has saved without accepting them.
    private void AcceptChanges(object? sender, SavedChangesEventArgs e)
    {
        if (!e.AcceptAllChangesOnSuccess)
        {
            context.ChangeTracker.AcceptAllChanges();
        }
    }

    /// <summary>Suspends the context's own strategy, which would refuse the transaction if it retries.</summary>
    internal sealed class SingleAttempt(DbContext context) : ExecutionStrategy(context, 0, TimeSpan.Zero)
    {
        protected override bool ShouldRetryOn(Exception exception) => false;
    }
}
