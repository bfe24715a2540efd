using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Wolverine.EntityFrameworkCore;
using Wolverine.Runtime;

namespace GrainKeeper.Samples.Messages;

/// <summary>Delays Wolverine's sending until the rows are visible. Each flush counts, whatever its mode.</summary>
internal sealed class WolverineAdapter<T>(IWolverineRuntime runtime, T store, IEnumerable<IDomainEventScraper> scrapers)
    : DbContextOutbox<T>(runtime, store, []), IDbContextOutbox<T>
    where T : DbContext
{
    Task IDbContextOutbox<T>.SaveChangesAndFlushMessagesAsync(MultiFlushMode multiFlushMode, CancellationToken token) =>
        ((IDbContextOutbox<T>)this).SaveChangesAndFlushMessagesAsync(token);

    async Task IDbContextOutbox<T>.SaveChangesAndFlushMessagesAsync(CancellationToken token)
    {
        foreach (var scraper in scrapers)
        {
            await scraper.ScrapeEvents(DbContext, this);
        }

        await DbContext.SaveChangesAsync(token);
        await (DbContext.Database.CurrentTransaction?.CommitAsync(token) ?? Task.CompletedTask);
        await ((IDbContextOutbox<T>)this).FlushOutgoingMessagesAsync();
    }

    Task IDbContextOutbox<T>.FlushOutgoingMessagesAsync()
    {
        // A second outbox takes the present messages, because later ones may never be saved.
        var saved = new WolverineAdapter<T>(Runtime, DbContext, []);
        saved._outstanding.AddRange(_outstanding);
        _outstanding.Clear();
        return TransactionWork.TryAfterCommit(_ => saved.FlushOutgoingMessagesAsync())
            ? Task.CompletedTask
            : saved.FlushOutgoingMessagesAsync();
    }
}
