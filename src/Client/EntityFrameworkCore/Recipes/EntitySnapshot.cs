using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>The stored values and relations of an entity. Each difference from them is the program's change.</summary>
internal sealed class EntitySnapshot(IEntityType type, object entity, Func<IPropertyBase, object?> read)
{
    private KeyValue? _key;

    internal EntitySnapshot(EntityEntry entry)
        : this(entry.Metadata, entry.Entity, m => m.IsShadowProperty() ? entry.ValueOf(m) : m.Read(entry.Entity))
    {
    }

    internal IEntityType Type { get; } = type;

    internal object Entity { get; } = entity;

    internal Dictionary<IPropertyBase, object?> Values { get; } =
        type.ValueMembers().ToDictionary(member => member, member => member.Copy(read(member)));

    internal Dictionary<INavigationBase, object[]> Relations { get; } =
        type.AllNavigations().ToDictionary(navigation => navigation, navigation => navigation.Items(entity).ToArray());

    /// <summary>The state that a save has refused. Later saves refuse only further changes.</summary>
    internal EntitySnapshot? Refused { get; set; }

    /// <summary>Whether the program has detached it too, so that it keeps its values.</summary>
    internal bool IsReleased { get; set; }

    /// <summary>The collections that get later items. Others would only grow with each call.</summary>
    internal INavigationBase[] Loaded { get; init; } = [];

    internal List<LaterItem> Later { get; } = [];

    internal KeyValue Key => _key ??= Identify(Type.FindPrimaryKey()!);

    internal KeyValue[] Keys => field ??= [.. Type.GetKeys().Select(key => key == Key.Key ? Key : Identify(key))];

    internal IEnumerable<IPropertyBase> ChangedValues => Values.Keys.Where(HasChanged);

    // Each call of RunAsync reads it for all snapshots, so it avoids allocations.
    internal bool IsUnchanged
    {
        get
        {
            foreach (var (member, value) in Values)
            {
                if (!member.IsShadowProperty() && !member.AreEqual(member.Read(Entity), value))
                {
                    return false;
                }
            }

            foreach (var (navigation, items) in Relations)
            {
                if (navigation.IsCollection
                    ? !navigation.Items(Entity).SequenceEqual(items, EntityMembers.Identity)
                    : navigation.Read(Entity) != (items is [var item] ? item : null))
                {
                    return false;
                }
            }

            return true;
        }
    }

    internal IEnumerable<(INavigationBase Navigation, object Item)> Removed =>
        from each in Relations
        from item in each.Value.Except(each.Key.Items(Entity), EntityMembers.Identity)
        select (each.Key, item);

    internal IEnumerable<(INavigationBase Navigation, object Item)> Added =>
        from each in Relations
        from item in each.Key.Items(Entity).Except(each.Value, EntityMembers.Identity)
        select (each.Key, item);

    internal bool HasChanged(IPropertyBase member) =>
        !member.IsShadowProperty() && !member.AreEqual(member.Read(Entity), Values[member]);

    internal KeyValue Identify(IKey key) => new(key, [.. key.Properties.Select(property => Values[property])]);

    internal KeyValue Identify(IForeignKey key) =>
        new(key.PrincipalKey, [.. key.Properties.Select(property => Values[property])]);

    /// <summary>Changes the entity and its snapshot. A value that the program has changed stays.</summary>
    internal void Assign(IPropertyBase member, object? value)
    {
        if (!HasChanged(member))
        {
            member.Write(Entity, member.Copy(value));
            Refused?.Values[member] = value;
        }

        Values[member] = value;
    }

    /// <summary>Changes a relation of the entity and of its snapshot.</summary>
    internal void Relate(INavigationBase navigation, Func<IEnumerable<object>, IEnumerable<object>> change)
    {
        if (!navigation.IsShadowProperty() && Relations.TryGetValue(navigation, out var old)
            && change(old).ToArray() is var next && !next.SequenceEqual(old, EntityMembers.Identity))
        {
            var items = navigation.Items(Entity);
            navigation.WriteItems(Entity, items.SequenceEqual(old, EntityMembers.Identity) ? next : [.. change(items)]);
            Relations[navigation] = next;
            Refused?.Relations[navigation] = [.. navigation.Items(Entity)];
        }
    }
}
