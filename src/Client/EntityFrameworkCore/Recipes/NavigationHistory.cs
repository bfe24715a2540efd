using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Decides which navigations of a context's entities the program takes for complete. EF Core's <c>IsLoaded</c> does not
/// suffice: it is false in a new entity and for a cleared reference, and true after a filtered <c>Include</c>.
/// </summary>
internal sealed class NavigationHistory(DbContext context)
{
    private readonly ConditionalWeakTable<object, HashSet<INavigationBase>> _ofEntities = [];

    // References to one-to-one dependents of a type that the context has changed or deleted.
    private readonly HashSet<INavigationBase> _ofTypes = [];
    private bool _isListening;

    /// <summary>The names of the collections that an <c>Include</c> has filtered or sorted.</summary>
    internal HashSet<string> Filtered { get; } = [];

    /// <summary>The names of the navigations in <c>ThenInclude</c>, which may have found no entity yet.</summary>
    internal HashSet<string> Nested { get; } = [];

    internal static bool IsLoaded(EntityEntry entry, INavigationBase navigation) =>
        entry.Navigation(navigation).IsLoaded || (!navigation.IsCollection && navigation.Items(entry.Entity).Any());

    internal bool IsComplete(EntityEntry entry, INavigationBase navigation) => IsLoaded(entry, navigation)
        || _ofTypes.Contains(navigation)
        || (_ofEntities.TryGetValue(entry.Entity, out var known) && known.Contains(navigation))
        || (navigation is INavigation { IsOnDependent: true, ForeignKey: var key }
            && key.Properties.Any(property => entry.ValueOf(property) is null));

    internal void Remember(EntityEntry entry, INavigationBase navigation) =>
        _ofEntities.GetOrCreateValue(entry.Entity).Add(navigation);

    /// <summary>Precedes each save, also before the context's first call of <c>RunAsync</c>.</summary>
    internal void Listen()
    {
        if (!_isListening)
        {
            _isListening = true;
            context.ChangeTracker.StateChanged += NoteSaved;
        }
    }

    internal void ForgetIfCleared()
    {
        if (Filtered.Count + Nested.Count > 0 && !TracksEntities())
        {
            Filtered.Clear();
            Nested.Clear();
        }
    }

    private bool TracksEntities()
    {
        var wasEnabled = context.ChangeTracker.AutoDetectChangesEnabled;
        context.ChangeTracker.AutoDetectChangesEnabled = false;
        try
        {
            return context.ChangeTracker.Entries().Any();
        }
        finally
        {
            context.ChangeTracker.AutoDetectChangesEnabled = wasEnabled;
        }
    }

    private void NoteSaved(object? sender, EntityStateChangedEventArgs e)
    {
        if (e is { OldState: EntityState.Added, NewState: EntityState.Unchanged })
        {
            // No other row referred to the new one.
            foreach (var navigation in e.Entry.Metadata.AllNavigations()
                .Where(each => each is not INavigation { IsOnDependent: true } && !each.TargetEntityType.IsOwned()))
            {
                Remember(e.Entry, navigation);
            }
        }
        else if (e.OldState is EntityState.Modified or EntityState.Deleted)
        {
            _ofTypes.UnionWith(e.Entry.Metadata.GetForeignKeys().Where(key => key.IsUnique)
                .Select(key => key.PrincipalToDependent).OfType<INavigation>());
        }
    }
}
