using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>An item that a detached entity has got from a save.</summary>
/// <param name="Collection">Its collection.</param>
/// <param name="Item">The item.</param>
/// <param name="HasTwin">Whether the program may have, and attach, an earlier entity of the same row.</param>
internal sealed record LaterItem(INavigationBase Collection, EntitySnapshot Item, bool HasTwin);

/// <summary>
/// Adds saved entities to the loaded collections of detached ones, as EF Core does for tracked ones. The program may
/// count or sum such a collection, and save the result.
/// </summary>
internal sealed class LaterItems(DetachedEntities detached)
{
    private readonly HashSet<KeyValue> _attached = [];

    /// <summary>Adds saved entities to their principals; for a join entity, also these to each other.</summary>
    internal void Add(TrackedEntities tracked, IEnumerable<EntityEntry> saved, ILookup<KeyValue, EntitySnapshot> copies)
    {
        var groups =
            from entry in saved
            from key in entry.Metadata.GetForeignKeys().Where(key => !key.IsOwnership)
            from owner in copies[KeyValue.Of(key, entry)]
            from collection in owner.Loaded
            let item = collection == key.PrincipalToDependent ? entry
                : collection is ISkipNavigation skip && skip.ForeignKey == key
                    ? tracked.Find(KeyValue.Of(skip.Inverse.ForeignKey, entry))
                    : null
            where item is not null
            group new EntitySnapshot(item) by (owner, collection);
        foreach (var rows in groups)
        {
            var (owner, collection) = rows.Key;

            // A long collection is searched only for a row that has an earlier entity.
            var present = rows.Any(row => copies.Contains(row.Key) || detached.Contains(row.Entity))
                ? owner.Relations[collection].Select(item => detached.Find(item)?.Key).ToHashSet()
                : [];
            var added = rows.Where(row => present.Add(row.Key))
                .Select(row => new LaterItem(collection, Separate(row, owner, collection), copies.Contains(row.Key)))
                .ToList();
            added.ForEach(each => detached.Watch(each.Item));
            owner.Later.AddRange(added);
            owner.Relate(collection, items => Append(items, added.Select(each => each.Item.Entity)));
        }
    }

    /// <summary>Runs before EF Core attaches an owner's items, because it refuses a second entity of a row.</summary>
    internal void PrepareAttachment(DbContext context, EntitySnapshot owner)
    {
        if (owner.Later.Count == 0)
        {
            return;
        }

        var tracked = TrackedEntities.WithoutDetection(context, () => new TrackedEntities(context));
        foreach (var items in owner.Later.GroupBy(each => each.Collection))
        {
            var present = items.Key.Items(owner.Entity).ToHashSet(EntityMembers.Identity);
            var rivals = new List<object>();
            foreach (var (collection, item, hasTwin) in items
                .Where(each => present.Contains(each.Item.Entity) && tracked.Find(each.Item.Entity) is null))
            {
                if (hasTwin || tracked.Find(item.Key) is not null || !_attached.Add(item.Key))
                {
                    rivals.Add(item.Entity);
                }
                else if (detached.Find(item.Entity) is { IsUnchanged: true } stored)
                {
                    LinksOf(item).ToList()
                        .ForEach(link => stored.Relate(link, _ => link == collection.Inverse ? [owner.Entity] : []));
                }
            }

            owner.Relate(items.Key, all => all.Except(rivals, EntityMembers.Identity));
        }

        owner.Later.Clear();
    }

    internal void ForgetAttached() => _attached.Clear();

    private static IEnumerable<object> Append(IEnumerable<object> items, IEnumerable<object> added)
    {
        var missing = added.ToHashSet(EntityMembers.Identity);
        missing.ExceptWith(items);
        return items.Concat(added.Where(missing.Contains));
    }

    private static IEnumerable<INavigationBase> LinksOf(EntitySnapshot row) =>
        row.Relations.Keys.Except(row.Type.OwnedNavigations());

    // An item that refers to another entity of the owner's row would keep all those entities alive.
    private static EntitySnapshot Separate(EntitySnapshot row, EntitySnapshot owner, INavigationBase collection)
    {
        if (LinksOf(row).All(navigation => row.Relations[navigation] is []))
        {
            return row;
        }

        var copy = EntityMembers.ShallowCopy(row.Entity);
        foreach (var (member, value) in row.Values)
        {
            member.Write(copy, member.Copy(value));
        }

        foreach (var (navigation, items) in row.Relations)
        {
            navigation.WriteItems(copy, navigation == collection.Inverse ? [owner.Entity] : items);
        }

        return new(row.Type, copy, member => row.Values[member]);
    }
}
