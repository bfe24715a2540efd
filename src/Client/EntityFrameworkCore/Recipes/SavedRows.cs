using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Copies what a context saves to the detached entities of the same rows. Without the guard a row has one entity, so
/// the program expects these values there.
/// </summary>
internal sealed class SavedRows(DetachedEntities detached, LaterItems later)
{
    private readonly List<Action<ILookup<KeyValue, EntitySnapshot>>> _steps = [];

    // The saved rows and their principals. An index of all snapshots would keep unused entities alive.
    private readonly HashSet<KeyValue> _affected = [];
    private readonly HashSet<KeyValue> _deleted = [];
    private readonly HashSet<(ISkipNavigation, KeyValue, KeyValue)> _unlinked = [];
    private readonly List<object> _removed = [];
    private readonly List<object> _written = [];
    private List<Change> _changes = [];
    private bool _hasMoved;

    /// <summary>Precedes a save. Deletions come first, because a new entity can replace one with its key.</summary>
    internal void Begin(TrackedEntities tracked) => _changes =
    [
        .. from entry in tracked.All
           where entry.State != EntityState.Unchanged
           orderby entry.State != EntityState.Deleted
           select new Change(entry),
    ];

    /// <summary>Follows a successful save, which has generated keys and other values.</summary>
    internal void End(TrackedEntities tracked)
    {
        var owners = new HashSet<(IForeignKey Ownership, KeyValue Key)>();
        foreach (var change in _changes)
        {
            var row = change.Deleted ?? new EntitySnapshot(change.Entry);
            if (change.Deleted is not null)
            {
                _removed.Add(row.Entity);
            }

            if (!change.IsUpdate && row.Type.FindOwnership() is { } ownership)
            {
                owners.Add((ownership, row.Identify(ownership)));
                continue;
            }

            var links = TrackedEntities.LinksOf(row.Type, row.Identify);
            if (change.Deleted is null)
            {
                _hasMoved |= change.IsUpdate && change.Written.OfType<IProperty>().Any(p => p.IsForeignKey());
                _written.Add(row.Entity);
                _deleted.Remove(row.Key);
                _unlinked.ExceptWith(links);
                AddCopyStep(change, row);
            }
            else
            {
                _deleted.Add(row.Key);
                _unlinked.UnionWith(links);
            }
        }

        foreach (var (ownership, key) in owners)
        {
            if (tracked.Find(key) is { } owner && ownership.PrincipalToDependent is { } navigation)
            {
                var assign = CaptureOwned(tracked, owner.Entity, navigation);
                _affected.Add(key);
                _steps.Add(copies => copies[key].ToList().ForEach(assign));
            }
        }

        _changes = [];
    }

    /// <summary>Notes changes that the program has accepted without a save. A later update writes them.</summary>
    internal void NoteAccepted(EntityEntry entry)
    {
        if (_changes.Count == 0)
        {
            AddCopyStep(new(entry), new(entry));
        }
    }

    internal void Apply(TrackedEntities tracked, IEnumerable<EntitySnapshot> snapshots)
    {
        if (_steps.Count + _deleted.Count > 0)
        {
            Predicate<KeyValue> isAffected = _affected.Contains;
            var copies = snapshots.Where(copy => Array.Exists(copy.Keys, isAffected))
                .SelectMany(copy => copy.Keys, (copy, key) => (copy, key)).ToLookup(e => e.key, e => e.copy);
            _steps.ForEach(step => step(copies));
            foreach (var copy in _hasMoved || _removed.Count > 0 ? snapshots.Where(s => !_deleted.Contains(s.Key)) : [])
            {
                foreach (var navigation in copy.Type.AllNavigations())
                {
                    if (copy.Relations[navigation].Where(item => HasEnded(copy, navigation, item)).ToList()
                        is [_, ..] ended)
                    {
                        copy.Relate(navigation, items => items.Except(ended, EntityMembers.Identity));
                    }
                }
            }

            later.Add(tracked, _written.Select(tracked.Find).OfType<EntityEntry>(), copies);
        }

        _removed.ForEach(detached.Forget);
        Clear();
    }

    internal void Clear()
    {
        (_changes, _hasMoved) = ([], false);
        _steps.Clear();
        _affected.Clear();
        _removed.Clear();
        _written.Clear();
        _deleted.Clear();
        _unlinked.Clear();
    }

    private void AddCopyStep(Change change, EntitySnapshot row)
    {
        _affected.UnionWith(row.Type.GetForeignKeys().Select(row.Identify).Append(row.Key));
        _steps.Add(copies => copies[row.Key].Where(copy => copy.Type == row.Type).ToList()
            .ForEach(copy => CopyValues(change, row, copy)));
    }

    private void CopyValues(Change change, EntitySnapshot row, EntitySnapshot copy)
    {
        var references = row.Type.GetNavigations().Where(navigation => navigation.IsOnDependent)
            .ToDictionary(navigation => navigation, navigation => copy.Identify(navigation.ForeignKey));
        foreach (var member in change.Written)
        {
            // A copy that has missed another caller's write must still fail the check of its concurrency token.
            if (!change.Tokens.TryGetValue(member, out var token) || member.AreEqual(token, copy.Values[member]))
            {
                _hasMoved |= member is IProperty property && property.IsForeignKey();
                copy.Assign(member, row.Values[member]);
            }
        }

        foreach (var (navigation, _) in references.Where(each => each.Value != copy.Identify(each.Key.ForeignKey)))
        {
            copy.Relate(navigation, _ => row.Relations[navigation]);
        }
    }

    private bool HasEnded(EntitySnapshot owner, INavigationBase navigation, object item) =>
        detached.Find(item) is { } other && navigation switch
        {
            ISkipNavigation skip => _deleted.Contains(other.Key) || _unlinked.Contains((
                skip,
                owner.Identify(skip.ForeignKey.PrincipalKey),
                other.Identify(skip.Inverse.ForeignKey.PrincipalKey))),
            INavigation { IsOnDependent: false, ForeignKey: { IsOwnership: false } key } =>
                _deleted.Contains(other.Key) || other.Identify(key) != owner.Identify(key.PrincipalKey),
            _ => false,
        };

    /// <summary>Returns an action that gives another owner copies of the present owned entities.</summary>
    private Action<EntitySnapshot> CaptureOwned(TrackedEntities tracked, object owner, INavigation navigation)
    {
        var rows = navigation.Items(owner).Select(tracked.Find).OfType<EntityEntry>().Select(entry => (
            Row: new EntitySnapshot(entry),
            Parts: entry.Metadata.OwnedNavigations().Select(n => CaptureOwned(tracked, entry.Entity, n)).ToList()))
            .ToList();
        return target =>
        {
            var items = rows.ConvertAll(each =>
            {
                var item = EntityMembers.ShallowCopy(each.Row.Entity);
                foreach (var (member, value) in each.Row.Values)
                {
                    member.Write(item, member.Copy(value));
                }

                navigation.Inverse?.Write(item, target.Entity);
                each.Row.Type.OwnedNavigations().ToList().ForEach(part => part.WriteItems(item, []));
                var copy = new EntitySnapshot(each.Row.Type, item, member => each.Row.Values[member]);
                each.Parts.ForEach(assign => assign(copy));
                detached.Watch(copy);
                return item;
            });
            target.Relate(navigation, _ => items);
        };
    }

    private sealed class Change(EntityEntry entry)
    {
        public EntityEntry Entry { get; } = entry;

        public bool IsUpdate { get; } = entry.State == EntityState.Modified;

        public EntitySnapshot? Deleted { get; } = entry.State == EntityState.Deleted ? new(entry) : null;

        public List<IPropertyBase> Written { get; } =
        [
            .. entry.Metadata.ValueMembers().Where(member => entry.State != EntityState.Modified
                || entry.Member(member).IsModified
                || (member is IProperty property && property.ValueGenerated.HasFlag(ValueGenerated.OnUpdate))),
        ];

        public Dictionary<IPropertyBase, object?> Tokens { get; } = entry.Properties
            .Where(property => property.Metadata.IsConcurrencyToken)
            .ToDictionary(IPropertyBase (property) => property.Metadata, property => property.OriginalValue);
    }
}
