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
            .ToHashSet(ReferenceEqualityComparer.Instance);
        foreach (var entry in entries.Where(e => e.State == EntityState.Added && referenced.Contains(e.Entity)))
        {
            if (_entities.TryGetValue(entry.Entity, out var old))
            {
                Refuse(old.HasValuesOf(entry.Entity) ? null : old.Type);
                entry.State = EntityState.Unchanged;
            }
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

        private readonly object[] _related = [.. Related(type, entity)];

        public IEntityType Type => type;

        public bool Matches(object current) =>
            HasValuesOf(current) && Related(type, current).SequenceEqual(_related, ReferenceEqualityComparer.Instance);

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
