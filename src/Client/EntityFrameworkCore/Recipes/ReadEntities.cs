using System.Collections;
using System.Reflection;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The entities that an attempt of a <see cref="ContextRun"/> has read. The program may keep one after a failure. If it
/// has its old values and relations again, the same change is noticed in the next attempt.
/// </summary>
internal sealed class ReadEntities
{
    private readonly List<Row> _rows = [];
    private readonly List<Action> _reversals = [];

    internal void Add(EntityEntry entry)
    {
        _rows.Add(new(entry, entry.Properties.ToDictionary(
            property => property.Metadata,
            property => property.Metadata.GetValueComparer().Snapshot(property.CurrentValue))));
        NoteFields(entry.Metadata, entry.Entity);

        // The program may assign a collection of its own, which must not be changed.
        foreach (var field in entry.Metadata.AllNavigations().Select(each => each.FieldInfo).OfType<FieldInfo>())
        {
            var initial = field.GetValue(entry.Entity);
            _reversals.Add(() => field.SetValue(entry.Entity, initial));
        }
    }

    /// <summary>Detaches and reverts all entities, and returns them.</summary>
    internal IEnumerable<EntityEntry> Revert(DbContext context)
    {
        foreach (var (entry, values) in _rows)
        {
            foreach (var (property, old) in values.Where(each => !each.Key.IsKey() && !each.Key.IsForeignKey()))
            {
                if (!property.GetValueComparer().Equals(entry.Property(property).CurrentValue, old))
                {
                    entry.Property(property).CurrentValue = old;
                }
            }
        }

        context.ChangeTracker.Clear();
        _reversals.ForEach(revert => revert());
        var related = FindRelations().ToLookup(each => (each.Owner, each.Navigation), each => each.Item.Entry.Entity);
        foreach (var row in _rows)
        {
            foreach (var navigation in row.Entry.Metadata.AllNavigations())
            {
                Assign(row.Entry.Entity, navigation, [.. related[(row, navigation)]]);
            }
        }

        return _rows.Select(row => row.Entry);
    }

    private static void Assign(object owner, INavigationBase navigation, List<object> items)
    {
        if (!navigation.IsCollection)
        {
            navigation.FieldInfo?.SetValue(owner, items.LastOrDefault() ?? navigation.FieldInfo.GetValue(owner));
        }
        else if (navigation.FieldInfo?.GetValue(owner) is IList { IsFixedSize: false } list)
        {
            Refill(list, items);
        }
        else if (navigation.FieldInfo is { } field && navigation.GetCollectionAccessor() is { } accessor)
        {
            var present = (field.GetValue(owner) as IEnumerable)?.OfType<object>().ToList() ?? [];
            present.Except(items, ReferenceEqualityComparer.Instance).ToList().ForEach(i => accessor.Remove(owner, i!));
            items.Except(present, ReferenceEqualityComparer.Instance).ToList()
                .ForEach(item => accessor.Add(owner, item!, forMaterialization: true));
        }
    }

    private static void Refill(IList list, List<object> items)
    {
        list.Clear();
        items.ForEach(item => list.Add(item));
    }

    // EF Core fills navigations after it has reported an entity, and in later queries. The keys show what it has done.
    private IEnumerable<(Row Owner, INavigationBase? Navigation, Row Item)> FindRelations()
    {
        var byKey = _rows.SelectMany(row => row.Entry.Metadata.GetKeys(), (row, key) => (row, key))
            .ToLookup(each => each.row.Identify(each.key, each.key.Properties), each => each.row);
        foreach (var row in _rows)
        {
            foreach (var key in row.Entry.Metadata.GetForeignKeys())
            {
                foreach (var principal in FindPrincipals(row, key))
                {
                    yield return (row, key.DependentToPrincipal, principal);
                    yield return (principal, key.PrincipalToDependent, row);
                    foreach (var skip in key.GetReferencingSkipNavigations())
                    {
                        if (FindPrincipals(row, skip.Inverse.ForeignKey).LastOrDefault() is { } other)
                        {
                            yield return (principal, skip, other);
                        }
                    }
                }
            }
        }

        // There are several if the work has cleared the context, and read a row again.
        IEnumerable<Row> FindPrincipals(Row row, IForeignKey key) =>
            byKey[row.Identify(key.PrincipalKey, key.Properties)];
    }

    // Foreign keys and complex values are reverted without EF Core, which would also change related entities.
    private void NoteFields(ITypeBase type, object owner)
    {
        var members = type.GetProperties().Where(property => type is IComplexType || property.IsForeignKey());
        foreach (var member in members.Concat<IPropertyBase>(type.GetComplexProperties()))
        {
            if (member.FieldInfo is not { } field)
            {
                continue;
            }

            var value = field.GetValue(owner);
            var old = member is IProperty property ? property.GetValueComparer().Snapshot(value) : value;
            _reversals.Add(() => field.SetValue(owner, old));
            if (member is IComplexProperty complex && value is not null)
            {
                List<object> items = complex.IsCollection ? [.. ((IEnumerable)value).OfType<object>()] : [value];
                items.ForEach(item => NoteFields(complex.ComplexType, item));
                if (complex.IsCollection && value is IList { IsFixedSize: false } list)
                {
                    _reversals.Add(() => Refill(list, items));
                }
            }
        }
    }

    private sealed record Row(EntityEntry Entry, Dictionary<IProperty, object?> Values)
    {
        public KeyValue Identify(IKey key, IEnumerable<IProperty> properties) =>
            new(key, [.. properties.Select(property => Values[property])]);
    }
}
