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

    private AbandonedEntities(DbContext context)
    {
        _lease = context.ContextId;
        _all.AddOrUpdate(context, this);
        context.ChangeTracker.Tracked += Forget;
    }

    /// <summary>Detaches all entities after a failed attempt, because a later save would commit a part of it.</summary>
    public static void Detach(DbContext context)
    {
        try
        {
            foreach (var entry in context.ChangeTracker.Entries().Where(OlderEntities.CanCompare))
            {
                (Of(context) ?? new(context))._entities[entry.Entity] = new(entry);
            }
        }
        catch (InvalidOperationException)
        {
            // The work has broken the tracker, for example by changing a key. It has failed with its own exception.
        }

        context.ChangeTracker.Clear();
    }

    /// <summary>Follows a work that has returned. Throws if it has changed one without tracking it.</summary>
    public static void RequireUnchanged(DbContext context)
    {
        if (Of(context) is not { } abandoned)
        {
            return;
        }

        _all.Remove(context);
        context.ChangeTracker.Tracked -= abandoned.Forget;
        if (abandoned._entities.Values.FirstOrDefault(each => !each.IsUnchanged) is { } changed)
        {
            throw new InvalidOperationException(
                $"the work has changed a {changed.Type.DisplayName()} of a failed attempt, which "
                + $"{context.GetType().Name} no longer tracks: load it in each attempt, also in a scoped service");
        }
    }

    private static AbandonedEntities? Of(DbContext context) =>
        _all.TryGetValue(context, out var abandoned) && abandoned._lease == context.ContextId ? abandoned : null;

    private void Forget(object? sender, EntityTrackedEventArgs tracked) => _entities.Remove(tracked.Entry.Entity);
}
