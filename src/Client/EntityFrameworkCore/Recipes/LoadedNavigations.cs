using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Loads the navigations again that were complete before a reload. An entity that arrives in one of them gets those
/// that were complete in any entity of its type, and those of <c>ThenInclude</c>, even if it was tracked before.
/// </summary>
internal sealed class LoadedNavigations
{
    private readonly DbContext _context;
    private readonly NavigationHistory _history;
    private readonly Dictionary<object, EntityEntry> _tracked;
    private readonly ILookup<INavigationBase, EntityEntry> _loaded;

    // The items that each of the loaded navigations had before the reload.
    private readonly Dictionary<(INavigationBase, EntityEntry), HashSet<object>> _earlier = [];

    // Entities that need further navigations. One that has not arrived itself gets only those of ThenInclude.
    private readonly HashSet<(EntityEntry Entry, bool HasArrived)> _reached = [];
    private readonly List<(EntityEntry Entry, bool HasArrived)> _waiting = [];
    private readonly HashSet<(INavigationBase, EntityEntry)> _done = [];
    private int _added;

    internal LoadedNavigations(DbContext context, List<EntityEntry> entries, NavigationHistory history)
    {
        (_context, _history) = (context, history);
        _tracked = entries.DistinctBy(entry => entry.Entity, EntityMembers.Identity)
            .ToDictionary(entry => entry.Entity, EntityMembers.Identity);
        var loaded = entries.SelectMany(entry => Select(entry, each => history.IsComplete(entry, each))).ToList();
        _loaded = loaded.ToLookup(each => each.Navigation, each => each.Owner);
        loaded.ForEach(each => _earlier[each] = each.Navigation.Items(each.Owner.Entity)
            .ToHashSet(EntityMembers.Identity));
    }

    /// <summary>The tracked entities must have their present foreign keys.</summary>
    internal async Task LoadAsync(CancellationToken token)
    {
        _context.ChangeTracker.Tracked += NoteArrival;
        try
        {
            var next = _earlier.Keys.ToList<(INavigationBase Navigation, EntityEntry Owner)>();
            for (var isFirst = true; next.Count > 0; isFirst = false)
            {
                foreach (var owners in next.Where(_done.Add).ToLookup(each => each.Navigation, each => each.Owner))
                {
                    await LoadAsync(owners.Key, [.. owners.Where(each => each.State != EntityState.Detached)], token)
                        .ConfigureAwait(true);
                }

                next.ForEach(each => ReachTrackedItems(each.Navigation, each.Owner, isFirst));
                next = [.. _waiting.SelectMany(each => Select(
                    each.Entry, n => _history.Nested.Contains(n.Name) || (each.HasArrived && _loaded.Contains(n))))];
                _waiting.Clear();
            }
        }
        finally
        {
            _context.ChangeTracker.Tracked -= NoteArrival;
        }

        void NoteArrival(object? sender, EntityTrackedEventArgs e)
        {
            _added++;
            _waiting.Add((e.Entry, true));
        }
    }

    private static IEnumerable<(INavigationBase Navigation, EntityEntry Owner)> Select(
        EntityEntry owner, Func<INavigationBase, bool> isWanted) =>
        from navigation in owner.Metadata.AllNavigations()
        where navigation is not INavigation { ForeignKey.IsOwnership: true } && !navigation.IsShadowProperty()
        where isWanted(navigation)
        select (navigation, owner);

    /// <summary>EF Core raises no event when it adds a tracked entity to a navigation.</summary>
    private void ReachTrackedItems(INavigationBase navigation, EntityEntry owner, bool isFirstRound)
    {
        var earlier = _earlier.GetValueOrDefault((navigation, owner));
        foreach (var item in navigation.Items(owner.Entity))
        {
            var hasArrived = earlier?.Contains(item) != true;
            if ((hasArrived || (!isFirstRound && _history.Nested.Contains(navigation.Name)))
                && _tracked.TryGetValue(item, out var entry) && _reached.Add((entry, hasArrived)))
            {
                _waiting.Add((entry, hasArrived));
            }
        }
    }

    private async Task LoadAsync(INavigationBase navigation, List<EntityEntry> owners, CancellationToken token)
    {
        if (navigation is INavigation { IsCollection: false, ForeignKey: var key } reference)
        {
            // EF Core has already set the references between tracked entities.
            var unset = owners.Where(owner => reference.Read(owner.Entity) is null);
            await (reference.IsOnDependent ? PrincipalsAsync(key, unset, token) : DependentsAsync(key, unset, token))
                .ConfigureAwait(true);
        }
        else
        {
            var isVisible = await ItemsAsync(navigation, owners, token).ConfigureAwait(true);
            owners.ForEach(owner => navigation.GetCollectionAccessor()!.GetOrCreate(owner.Entity, true));

            // EF Core would take the removal of such an item for a change.
            if (!owners.TrueForAll(owner => navigation.Items(owner.Entity).All(item => isVisible(owner, item))))
            {
                throw EntityReloader.Refusal($"a query of {navigation.DeclaringEntityType.DisplayName()}."
                    + $"{navigation.Name} does not return one of its items, for example because of a query filter");
            }
        }

        foreach (var owner in owners)
        {
            owner.Navigation(navigation).IsLoaded = true;
            _history.Remember(owner, navigation);
        }
    }

    /// <summary>Loads the items of collections, and returns whether the queries have found an owner's item.</summary>
    private async Task<Func<EntityEntry, object, bool>> ItemsAsync(
        INavigationBase navigation, List<EntityEntry> owners, CancellationToken token)
    {
        if (navigation is not ISkipNavigation { ForeignKey: var near, Inverse.ForeignKey: var far })
        {
            var items = await DependentsAsync(((INavigation)navigation).ForeignKey, owners, token).ConfigureAwait(true);
            return (_, item) => items.ContainsKey(item);
        }

        var joins = (await DependentsAsync(near, owners, token).ConfigureAwait(true)).Values;
        var links = joins.Select(join => (KeyValue.Of(near, join), KeyValue.Of(far, join))).ToHashSet();
        var targets = await PrincipalsAsync(far, joins, token).ConfigureAwait(true);
        return (owner, item) => targets.TryGetValue(item, out var target)
            && links.Contains((KeyValue.Of(near.PrincipalKey, owner), KeyValue.Of(far.PrincipalKey, target)));
    }

    private Task<Dictionary<object, EntityEntry>> DependentsAsync(
        IForeignKey key, IEnumerable<EntityEntry> principals, CancellationToken token) => QueryAsync(
        key.DeclaringEntityType, key.Properties, principals.Select(each => KeyValue.Of(key.PrincipalKey, each)), token);

    private Task<Dictionary<object, EntityEntry>> PrincipalsAsync(
        IForeignKey key, IEnumerable<EntityEntry> dependents, CancellationToken token) => QueryAsync(
        key.PrincipalEntityType, key.PrincipalKey.Properties, dependents.Select(each => KeyValue.Of(key, each)), token);

    private async Task<Dictionary<object, EntityEntry>> QueryAsync(
        IEntityType type, IReadOnlyList<IProperty> columns, IEnumerable<KeyValue> values, CancellationToken token)
    {
        var (rows, found) = (EntityRows.Of(type), new Dictionary<object, EntityEntry>(EntityMembers.Identity));
        foreach (var query in rows.Find(_context, columns, values))
        {
            await foreach (var entity in query.AsAsyncEnumerable().WithCancellation(token).ConfigureAwait(true))
            {
                EntityReloader.RequireFew(_tracked.Count + _added);
                found[entity] = rows.EntryOf(_context, entity);
            }
        }

        return found;
    }
}
