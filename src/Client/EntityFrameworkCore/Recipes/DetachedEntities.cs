using System.Collections;
using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The entities that a <see cref="ContextRun"/> has detached, for as long as the program keeps them. The program may
/// expect that their changes are saved, so such a change is an error.
/// </summary>
internal sealed class DetachedEntities
{
    private readonly ConditionalWeakTable<object, Snapshot> _entities = [];

    // It stays, because a second assignment of the same value cannot be noticed.
    private IEntityType? _changedType;

    internal bool Contains(object entity) => _entities.TryGetValue(entity, out _);

    /// <summary>Detaches all entities, because queries would return them with their old values.</summary>
    internal void Take(DbContext context, IEnumerable<EntityEntry> watched)
    {
        var entries = watched.Select(entry => (entry.Entity, entry.Metadata)).ToList();
        context.ChangeTracker.Clear();
        entries.ForEach(entry => _entities.AddOrUpdate(entry.Entity, new(entry.Metadata, entry.Entity)));
    }

    /// <summary>Refuses this call of RunAsync, and all later ones, if a detached entity has changed.</summary>
    internal void RequireUnchanged(DbContext context) => Refuse(FindChange(context) ?? _changedType);

    /// <summary>Precedes a save outside of RunAsync. It reports only new changes.</summary>
    internal void PrepareSave(DbContext context)
    {
        // EF Core would insert a detached entity to which a new one refers.
        var entries = context.ChangeTracker.Entries().ToList();
        var referenced = entries.Where(e => !Contains(e.Entity))
            .SelectMany(e => Snapshot.Related(e.Metadata, e.Entity, onlyPrincipals: true))
            .ToHashSet<object>(ReferenceEqualityComparer.Instance);
        var added = entries.Where(e => e.State == EntityState.Added).ToList();
        var stored = FindStored(added, referenced);
        foreach (var entry in stored.Concat(FindStoredLinks(added, stored)))
        {
            // The shadow key of an owned item is lost with its entry.
            foreach (var key in entry.Properties.Where(p => p.IsTemporary && entry.Metadata.IsOwned()))
            {
                key.IsTemporary = false;
            }

            entry.State = EntityState.Unchanged;
        }

        Refuse(FindChange(context));
    }

    private static void Refuse(IEntityType? type)
    {
        if (type is not null)
        {
            throw new InvalidOperationException($"a changed entity of type {type.DisplayName()} is older than the lock "
                + "of RunAsync, so nothing was written: read it again before you change it, in a new context");
        }
    }

    private static IEnumerable<object?> ValuesOf(EntityEntry entry, IEnumerable<IProperty> properties) =>
        properties.Select(property => entry.Property(property).CurrentValue);

    /// <summary>Returns the referenced detached entities, and all that were loaded with them.</summary>
    private List<EntityEntry> FindStored(List<EntityEntry> added, HashSet<object> referenced)
    {
        // An entity that a new one has adopted needs a write.
        var adopted = added.Where(e => !Contains(e.Entity)).SelectMany(e => Snapshot.Related(e.Metadata, e.Entity))
            .Where(entity => !referenced.Contains(entity)).ToHashSet(ReferenceEqualityComparer.Instance);
        var left = added.Where(e => !adopted.Contains(e.Entity))
            .ToLookup(e => e.Entity, ReferenceEqualityComparer.Instance);
        var seen = new HashSet<object>(ReferenceEqualityComparer.Instance);
        var stored = new List<EntityEntry>();
        for (var next = new Stack<object>(referenced); next.TryPop(out var entity);)
        {
            if (left.Contains(entity) && seen.Add(entity) && _entities.TryGetValue(entity, out var old))
            {
                var isSame = old.HasValuesOf(entity) && old.HasRelationsOf(entity, referenced.Contains(entity));
                Refuse(isSame ? null : old.Type);
                stored.AddRange(left[entity]);
                Array.ForEach(old.Loaded, next.Push);
            }
        }

        return stored;
    }

    /// <summary>Returns the join entities that EF Core has created again for many-to-many relations.</summary>
    private List<EntityEntry> FindStoredLinks(List<EntityEntry> added, List<EntityEntry> stored)
    {
        var entries = stored.ToLookup(e => e.Entity, ReferenceEqualityComparer.Instance);
        var same = StructuralComparisons.StructuralEqualityComparer;
        var links = (
            from owner in stored
            from link in _entities.TryGetValue(owner.Entity, out var old) ? old.Links : []
            from target in entries[link.Target]
            select (object?[])[
                link.Navigation,
                .. ValuesOf(owner, link.Navigation.ForeignKey.PrincipalKey.Properties),
                .. ValuesOf(target, link.Navigation.Inverse.ForeignKey.PrincipalKey.Properties)])
            .ToHashSet(EqualityComparer<object?[]>.Create(same.Equals, same.GetHashCode));
        return links.Count == 0 ? [] : added.FindAll(join => join.Metadata.GetForeignKeys()
            .SelectMany(key => key.GetReferencingSkipNavigations())
            .Any(n => links.Contains(
                [n, .. ValuesOf(join, n.ForeignKey.Properties.Concat(n.Inverse.ForeignKey.Properties))])));
    }

    // The program may have attached an entity again.
    private IEntityType? FindChange(DbContext context)
    {
        if (_entities.Where(each => !each.Value.Matches(each.Key)).ToList() is not [_, ..] changed)
        {
            return null;
        }

        changed.ForEach(each => _entities.AddOrUpdate(each.Key, new(each.Value.Type, each.Key)));
        var tracked = context.ChangeTracker.Entries().Select(e => e.Entity)
            .ToHashSet(ReferenceEqualityComparer.Instance);
        var type = changed.Find(each => !tracked.Contains(each.Key)).Value?.Type;
        _changedType ??= type;
        return type;
    }

    private sealed class Snapshot(IEntityType type, object entity)
    {
        private readonly (IProperty Property, object? Value)[] _values =
            [.. Values(type, entity).Select(v => (v.Property, v.Property.GetValueComparer().Snapshot(v.Value)))];

        public object[] Loaded { get; } = [.. Related(type, entity)];

        public (ISkipNavigation Navigation, object Target)[] Links { get; } =
            [.. type.GetSkipNavigations().SelectMany(n => Items(n, entity), (n, target) => (n, target))];

        public IEntityType Type => type;

        public bool Matches(object current) =>
            HasValuesOf(current) && Related(type, current).SequenceEqual(Loaded, ReferenceEqualityComparer.Instance);

        /// <summary>Allows new dependents, which EF Core adds when it tracks them.</summary>
        public bool HasRelationsOf(object current, bool allowsNewPrincipals) =>
            !Loaded.Except(Related(type, current), ReferenceEqualityComparer.Instance).Any()
            && (allowsNewPrincipals || !type.GetNavigations().Where(n => n.IsOnDependent)
                .SelectMany(n => Items(n, current)).Except(Loaded, ReferenceEqualityComparer.Instance).Any());

        public bool HasValuesOf(object current) =>
            Values(type, current).ToList() is var values && values.Count == _values.Length
            && values.Zip(_values).All(pair => pair.First.Property == pair.Second.Property
                && pair.First.Property.GetValueComparer().Equals(pair.First.Value, pair.Second.Value));

        private static IEnumerable<(IProperty Property, object? Value)> Values(ITypeBase type, object owner) =>
            type.GetProperties().Where(property => !property.IsShadowProperty())
                .Select(property => (property, property.GetGetter().GetClrValue(owner)))
                .Concat(type.GetComplexProperties().SelectMany(
                    complex => Items(complex, owner).SelectMany(item => Values(complex.ComplexType, item))));

        public static IEnumerable<object> Related(IEntityType type, object owner, bool onlyPrincipals = false) =>
            type.GetNavigations().Where(navigation => !onlyPrincipals || navigation.IsOnDependent)
                .Concat<INavigationBase>(type.GetSkipNavigations()).SelectMany(navigation => Items(navigation, owner));

        private static IEnumerable<object> Items(IPropertyBase member, object owner) =>
            member.IsShadowProperty() || member.GetGetter().GetClrValue(owner) is not { } value ? []
            : member.IsCollection ? ((IEnumerable)value).OfType<object>()
            : [value];
    }
}
