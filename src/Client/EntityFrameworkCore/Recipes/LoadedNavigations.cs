using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Loads the navigations again that were complete before a reload. An entity that arrives in this way gets those that
/// were complete in any entity of its type, and those of <c>ThenInclude</c>.
/// </summary>
internal sealed class LoadedNavigations(DbContext context, List<EntityEntry> entries, NavigationHistory history)
{
    private readonly ILookup<INavigationBase, EntityEntry> _loaded = Select(entries, history.IsComplete);
    private readonly List<EntityEntry> _arrived = [];

    /// <summary>The tracked entities must have their present foreign keys.</summary>
    internal async Task LoadAsync(CancellationToken token)
    {
        context.ChangeTracker.Tracked += NoteArrival;
        try
        {
            for (var (next, done) = (_loaded, 0); next.Count > 0; done = _arrived.Count)
            {
                foreach (var owners in next)
                {
                    await LoadAsync(owners.Key, [.. owners.Where(each => each.State != EntityState.Detached)], token)
                        .ConfigureAwait(true);
                }

                next = Select(_arrived[done..], (_, n) => _loaded.Contains(n) || history.Nested.Contains(n.Name));
            }
        }
        finally
        {
            context.ChangeTracker.Tracked -= NoteArrival;
        }

        void NoteArrival(object? sender, EntityTrackedEventArgs e) => _arrived.Add(e.Entry);
    }

    private static ILookup<INavigationBase, EntityEntry> Select(
        List<EntityEntry> owners, Func<EntityEntry, INavigationBase, bool> isWanted) => (
        from entry in owners
        from navigation in entry.Metadata.AllNavigations()
        where navigation is not INavigation { ForeignKey.IsOwnership: true } && !navigation.IsShadowProperty()
        where isWanted(entry, navigation)
        select (navigation, entry)).ToLookup(each => each.navigation, each => each.entry);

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
            history.Remember(owner, navigation);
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
        foreach (var query in rows.Find(context, columns, values))
        {
            await foreach (var entity in query.AsAsyncEnumerable().WithCancellation(token).ConfigureAwait(true))
            {
                EntityReloader.RequireFew(entries.Count + _arrived.Count);
                found[entity] = rows.EntryOf(context, entity);
            }
        }

        return found;
    }
}
