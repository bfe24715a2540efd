using System.Collections;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The values and navigations of a context's unchanged entities. A work can do anything to the change tracker, so they
/// are restored while the entities are detached.
/// </summary>
internal sealed class TrackerSnapshot(DbContext context, List<EntityEntry> entries)
{
    // An owned object can have several entries, of different types.
    private readonly ILookup<object, Saved> _entities =
        entries.ToLookup(entry => entry.Entity, entry => new Saved(entry), EntityMembers.Identity);

    internal static bool IsJoin(IEntityType type) =>
        type.GetForeignKeys().Any(key => key.GetReferencingSkipNavigations().Any());

    /// <summary>Unlike <c>ChangeTracker.Clear</c>, this also invalidates entries that the program has kept.</summary>
    internal void Detach() => context.ChangeTracker.Entries().Where(entry => _entities.Contains(entry.Entity))
        .ToList().ForEach(entry => entry.State = EntityState.Detached);

    /// <summary>Restores the entities, and tracks them. The context must be empty.</summary>
    internal void Restore()
    {
        foreach (var saved in _entities.SelectMany(each => each))
        {
            var entity = saved.Stored.Entity;
            foreach (var (navigation, value, _) in saved.Navigations)
            {
                if (navigation.Read(entity) != value)
                {
                    navigation.Write(entity, value);
                }

                Refill(navigation, entity, saved.Stored.Relations[navigation]);
            }
        }

        // Join entities come first, because EF Core would create missing ones.
        foreach (var root in entries.Where(e => !e.Metadata.IsOwned()).OrderByDescending(e => IsJoin(e.Metadata)))
        {
            Attach(EntityRows.Of(root.Metadata).EntryOf(context, root.Entity));
        }
    }

    private static void Refill(INavigationBase navigation, object owner, object[] items)
    {
        if (navigation.Items(owner).SequenceEqual(items, EntityMembers.Identity))
        {
            return;
        }

        var accessor = navigation.GetCollectionAccessor()!;
        (navigation.Read(owner) as IList)?.Clear();
        navigation.Items(owner).ToList().ForEach(item => accessor.Remove(owner, item));
        Array.ForEach(items, item => accessor.Add(owner, item, forMaterialization: true));
    }

    private void Attach(EntityEntry entry)
    {
        var saved = _entities[entry.Entity].First(each => each.Stored.Type == entry.Metadata);
        foreach (var (member, value) in saved.Stored.Values)
        {
            if (member is IProperty property)
            {
                entry.Property(property).CurrentValue = value;
            }
            else if (saved.Stored.HasChanged(member))
            {
                member.Write(entry.Entity, value);
            }
        }

        entry.State = EntityState.Unchanged;
        foreach (var (navigation, _, isLoaded) in saved.Navigations)
        {
            entry.Navigation(navigation).IsLoaded = isLoaded;
        }

        foreach (var owned in entry.Metadata.OwnedNavigations().Select(each => entry.Reference(each).TargetEntry))
        {
            if (owned is not null)
            {
                Attach(owned);
            }
        }
    }

    private sealed class Saved(EntityEntry entry)
    {
        public EntitySnapshot Stored { get; } = new(entry);

        public List<(INavigationBase Navigation, object? Value, bool IsLoaded)> Navigations { get; } =
        [
            .. from navigation in entry.Metadata.AllNavigations()
               where !navigation.IsShadowProperty()
               select (navigation, navigation.Read(entry.Entity), NavigationHistory.IsLoaded(entry, navigation)),
        ];
    }
}
