using System.Runtime.CompilerServices;
using GrainKeeper.Client.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The entities that a context had in a failed attempt. A scoped service may have kept one, and the next attempt would
/// commit without its change. That attempt may track them again, unlike the <see cref="OlderEntities"/>.
/// </summary>
internal sealed class AbandonedEntities
{
    private static readonly ConditionalWeakTable<DbContext, AbandonedEntities> _all = [];
    private readonly Dictionary<object, EntitySnapshot> _entities = new(EntityMembers.Identity);
    private readonly DbContextId _lease;
    private readonly object _series;

    private AbandonedEntities(DbContext context, object series)
    {
        (_lease, _series) = (context.ContextId, series);
        _all.AddOrUpdate(context, this);
        context.ChangeTracker.Tracked += Forget;
    }

    /// <summary>Detaches all entities after a failed attempt, because a later save would commit a part of it.</summary>
    /// <param name="context">The context.</param>
    /// <param name="series">See <see cref="AmbientWork.Series"/>.</param>
    public static void Detach(DbContext context, object? series)
    {
        var tracker = context.ChangeTracker;
        if (series is not null)
        {
            // The detection would change the program's objects, for example by generating their keys.
            (var detects, tracker.AutoDetectChangesEnabled) = (tracker.AutoDetectChangesEnabled, false);
            var entries = tracker.Entries().Where(each => each.State != EntityState.Added).ToList();
            tracker.AutoDetectChangesEnabled = detects;
            foreach (var entry in entries.Where(OlderEntities.CanCompare))
            {
                (Of(context, series) ?? new(context, series))._entities[entry.Entity] = new(entry);
            }
        }

        tracker.Clear();
    }

    /// <summary>Follows a work that has returned. Throws if it has changed one without tracking it.</summary>
    /// <inheritdoc cref="Detach"/>
    public static void RequireUnchanged(DbContext context, object? series)
    {
        if (Of(context, series)?._entities.Values.FirstOrDefault(each => !each.IsUnchanged) is { } changed)
        {
            throw new InvalidOperationException(
                $"the work has changed a {changed.Type.DisplayName()} of a failed attempt, which "
                + $"{context.GetType().Name} no longer tracks: load it in each attempt, also in a scoped service");
        }
    }

    // It drops those of an earlier RunAsync, which the program may change as it likes.
    private static AbandonedEntities? Of(DbContext context, object? series)
    {
        if (!_all.TryGetValue(context, out var known) || (known._series == series && known._lease == context.ContextId))
        {
            return known;
        }

        _all.Remove(context);
        context.ChangeTracker.Tracked -= known.Forget;
        return null;
    }

    private void Forget(object? sender, EntityTrackedEventArgs tracked) => _entities.Remove(tracked.Entry.Entity);
}
