using System.Runtime.CompilerServices;
using GrainKeeper.Client.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The entities that works have detached from a context, because queries would return their old values, even with
/// <c>FOR UPDATE</c>. It keeps those of the last work, and knows the others while the program has them.
/// </summary>
internal sealed class OlderEntities
{
    private static readonly ConditionalWeakTable<DbContext, OlderEntities> _all = [];
    private readonly ConditionalWeakTable<object, EntitySnapshot> _detached = [];

    // The program may change an object, and drop it before the save. A loop of works must not keep all of them.
    private EntitySnapshot[] _kept = [];

    // What the context shows for their shadow properties. It accepts writes to these, and never saves them.
    private (EntitySnapshot Owner, IProperty Property, object? Value)[] _shadows = [];

    // A pooled context gets a new id for each user, and loses the handlers of its events.
    private readonly DbContextId _lease;

    private OlderEntities(DbContext context)
    {
        _lease = context.ContextId;
        _all.AddOrUpdate(context, this);
        context.SavingChanges += (_, _) => RequireUnused(context);
    }

    /// <summary>Detaches all entities of a context and returns null, or detaches none and returns the reason.</summary>
    public static string? TryDetach(DbContext context)
    {
        context.ChangeTracker.DetectChanges();
        var entries = context.ChangeTracker.Entries().ToList();
        var obstacle = entries.Select(FindObstacle).FirstOrDefault(each => each is not null);
        if (obstacle is null && entries is not [])
        {
            var older = Of(context) ?? new(context);
            EntitySnapshot[] added = [.. entries.Select(each => older._detached.GetValue(each.Entity, _ => new(each)))];
            older._kept = [.. older._kept.Where(each => !each.IsUnchanged), .. added];
            context.ChangeTracker.Clear();
            older._shadows =
            [
                .. from each in added
                   where !each.Type.HasSharedClrType && !each.Type.IsOwned()
                   from property in each.Type.GetProperties()
                   where property.IsShadowProperty()
                   select (each, property, context.Entry(each.Entity).Property(property).CurrentValue),
            ];
        }

        return obstacle;
    }

    /// <summary>Like <see cref="TryDetach"/>, but throws the reason.</summary>
    public static void Detach(DbContext context)
    {
        if (TryDetach(context) is { } obstacle)
        {
            throw new InvalidOperationException($"{context.GetType().Name} {obstacle}");
        }
    }

    /// <summary>Throws if a save would lose the change of a detached entity, or could write its old values.</summary>
    public static void RequireUnused(DbContext context)
    {
        if (Of(context) is not { } older)
        {
            return;
        }

        var tracked = context.ChangeTracker.Entries()
            .FirstOrDefault(each => older._detached.TryGetValue(each.Entity, out _));
        if ((tracked?.Metadata ?? older.FindChanged(context)?.Type) is { } type)
        {
            var refusal = new InvalidOperationException(
                $"a {type.DisplayName()} from before a work {(tracked is null ? "has changed" : "is tracked again")}, "
                + $"but that work has detached it from {context.GetType().Name}, because its values may be old. The "
                + "context saves nothing while that lasts, so leave it unchanged: load it again and use that object, "
                + "or refer to it by its key");
            throw AmbientWork.Current?.Refuse(refusal) ?? refusal;
        }
    }

    /// <summary>Whether a snapshot shows all changes of an entity after it is detached.</summary>
    public static bool CanCompare(EntityEntry entry) => !entry.Metadata.GetServiceProperties().Any()
        && !entry.Metadata.GetFlattenedComplexProperties().Any(each => each.IsCollection);

    private static OlderEntities? Of(DbContext context) =>
        _all.TryGetValue(context, out var older) && older._lease == context.ContextId ? older : null;

    private EntitySnapshot? FindChanged(DbContext context) =>
        _detached.Select(each => each.Value).FirstOrDefault(each => !each.IsUnchanged)
        ?? Array.Find(_shadows, each => !each.Property.AreEqual(
            context.Entry(each.Owner.Entity).Property(each.Property).CurrentValue, each.Value)).Owner;

    // The lazy loader of a detached entity would return nothing.
    private static string? FindObstacle(EntityEntry entry) =>
        entry.State != EntityState.Unchanged
            ? $"tracks an unsaved change of a {entry.Metadata.DisplayName()} from before the work, which a second "
                + "attempt would lose: make that change in the work, save it first, or call ChangeTracker.Clear()"
        : !CanCompare(entry)
            ? $"tracks a {entry.Metadata.DisplayName()} from before the work, which cannot be detached, because it "
                + "has a lazy loader, another service or a complex collection: use a new context or call "
                + "ChangeTracker.Clear(), and read it in the work"
        : null;
}
