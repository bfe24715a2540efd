using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>Indexes the present entries of a context.</summary>
internal sealed class TrackedEntities(DbContext context)
{
    private ILookup<object, EntityEntry>? _byEntity;
    private ILookup<KeyValue, EntityEntry>? _byKey;
    private ILookup<(ISkipNavigation, KeyValue, KeyValue), EntityEntry>? _joins;

    internal List<EntityEntry> All { get; } = [.. context.ChangeTracker.Entries()];

    /// <summary>Reads the change tracker without changing it.</summary>
    internal static T WithoutDetection<T>(DbContext context, Func<T> read)
    {
        var wasEnabled = context.ChangeTracker.AutoDetectChangesEnabled;
        context.ChangeTracker.AutoDetectChangesEnabled = false;
        try
        {
            return read();
        }
        finally
        {
            context.ChangeTracker.AutoDetectChangesEnabled = wasEnabled;
        }
    }

    /// <summary>Returns the many-to-many relations that a join entity stores, in both directions.</summary>
    internal static IEnumerable<(ISkipNavigation, KeyValue, KeyValue)> LinksOf(
        IEntityType type, Func<IForeignKey, KeyValue> identify) =>
        type.GetForeignKeys().SelectMany(key => key.GetReferencingSkipNavigations())
            .Select(skip => (skip, identify(skip.ForeignKey), identify(skip.Inverse.ForeignKey)));

    internal EntityEntry? Find(object entity) =>
        (_byEntity ??= All.ToLookup(entry => entry.Entity, EntityMembers.Identity))[entity].FirstOrDefault();

    internal EntityEntry? Find(KeyValue row) => (_byKey ??= All
        .SelectMany(entry => entry.Metadata.GetKeys(), (entry, key) => (entry, key))
        .ToLookup(each => KeyValue.Of(each.key, each.entry), each => each.entry))[row].FirstOrDefault();

    internal KeyValue Identify(IKey key, object entity) => Find(entity) is { } entry
        ? KeyValue.Of(key, entry)
        : new(key, [.. key.Properties.Select(property => property.Read(entity))]);

    internal EntityEntry? FindJoin(EntityEntry owner, ISkipNavigation skip, object item)
    {
        _joins ??= All.SelectMany(e => LinksOf(e.Metadata, key => KeyValue.Of(key, e)), (entry, link) => (entry, link))
            .ToLookup(each => each.link, each => each.entry);
        var (near, far) = (skip.ForeignKey.PrincipalKey, skip.Inverse.ForeignKey.PrincipalKey);
        return _joins[(skip, KeyValue.Of(near, owner), Identify(far, item))].FirstOrDefault();
    }
}
