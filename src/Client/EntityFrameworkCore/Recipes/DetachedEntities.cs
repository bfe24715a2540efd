using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The entities that a <see cref="ContextRun"/> has detached, for as long as the program keeps them. Each has a
/// snapshot, and both follow the context's saves. A save writes exactly the differences between them, or is refused.
/// That ends when the program releases an entity, by clearing the context or by detaching the entity of its row.
/// </summary>
/// <remarks>This mechanism is frozen, and gets no new rule: see docs/inside/detached-entities.md.</remarks>
internal sealed class DetachedEntities
{
    private readonly ConditionalWeakTable<object, EntitySnapshot> _entities = [];
    private readonly Dictionary<object, ReattachedEntity> _reattached = new(EntityMembers.Identity);

    // What reattached entities refer to: changed detached entities, and unknown ones.
    private readonly HashSet<object> _reached = new(EntityMembers.Identity);
    private readonly List<object> _unknown = [];
    private readonly HashSet<(EntitySnapshot Dependent, IForeignKey Key)> _moved = [];

    // What updated entities refer to. Update continues with these.
    private readonly HashSet<object> _related = new(EntityMembers.Identity);

    // The entities of the last work stay tracked, but no lock protects them.
    private readonly Dictionary<object, EntitySnapshot> _unlocked = new(EntityMembers.Identity);
    private readonly HashSet<KeyValue> _releasedRows = [];
    private readonly DbContext _context;
    private readonly ClearDetector _clearing;
    private readonly SavedRows _saved;
    private readonly LaterItems _later;
    private TrackedEntities? _lastSaveOfWork;
    private bool _isInWork;

    // It stays, because a second assignment of the same value cannot be noticed.
    private IEntityType? _changedType;

    internal DetachedEntities(DbContext context)
    {
        (_context, _clearing, _later) = (context, new(context), new(this));
        _saved = new(this, _later);
        context.ChangeTracker.Tracking += NoteTracking;
        context.ChangeTracker.Tracked +=
            (_, e) => _reattached.GetValueOrDefault(e.Entry.Entity)?.RestoreOriginalValues();
        context.ChangeTracker.DetectedAllChanges += (_, _) => _reached.Clear();
        context.ChangeTracker.StateChanged += NoteState;
    }

    /// <summary>Whether the context has ever had a detached entity.</summary>
    internal bool HasDetached { get; private set; }

    private bool IsEmpty => _unlocked.Count == 0 && !_entities.Any();

    // Earlier entities get the saves from before the clearing, but only at the commit.
    private bool HasWorkCleared => _isInWork && _clearing.HasCleared;

    internal bool Contains(object entity) => Find(entity) is not null;

    internal EntitySnapshot? Find(object entity) => _entities.TryGetValue(entity, out var snapshot) ? snapshot : null;

    internal void Watch(EntitySnapshot snapshot)
    {
        _entities.AddOrUpdate(snapshot.Entity, snapshot);
        HasDetached = true;
    }

    internal void Forget(object entity)
    {
        _entities.Remove(entity);
        _reattached.Remove(entity);
    }

    internal void ForgetTracked()
    {
        _clearing.Reset();
        _unlocked.Clear();
        ForgetReattached();
    }

    /// <summary>Detaches all entities, because queries would return them with their old values.</summary>
    internal void BeginWork()
    {
        Release();
        Take(_context.ChangeTracker.Entries());
        _isInWork = true;
    }

    internal void CommitWork()
    {
        var tracked = TrackedEntities.WithoutDetection(_context, () => new TrackedEntities(_context));
        var saved = HasWorkCleared ? _lastSaveOfWork ?? tracked : tracked;
        (_isInWork, _lastSaveOfWork) = (false, null);
        _saved.Apply(saved, Followers(tracked));
        Release();
        tracked.All.ForEach(entry => _unlocked[entry.Entity] = new(entry));
    }

    internal void RollBackWork(ReadEntities read)
    {
        (_isInWork, _lastSaveOfWork) = (false, null);
        _saved.Clear();
        Release();
        Take(read.Revert(_context));
    }

    /// <summary>Refuses this call of RunAsync, and all later ones, if a detached entity has changed.</summary>
    internal void RequireUnchanged() => Refuse(FindChange(new(_context)) ?? _changedType);

    /// <summary>Enters the changes of reattached entities in the change tracker, or throws.</summary>
    internal void Reconcile(TrackedEntities tracked)
    {
        Release();
        FindStored(tracked).ForEach(entity => _reattached[entity].MarkStored());
        var entries = tracked.All.FindAll(entry => Contains(entry.Entity));
        tracked.All.FindAll(entry => !entry.Metadata.IsOwned()).ForEach(entry => ReconcileOwned(tracked, entry));
        Refuse(entries.Find(entry => _reattached.GetValueOrDefault(entry.Entity)?.Reconcile(tracked) == false
            || MissesRemoval(tracked, entry) || UndoesMove(tracked, entry))?.Metadata);

        // Attach takes a new entity with a key for a stored one.
        Refuse(_unknown.Select(tracked.Find).FirstOrDefault(entry => entry?.State == EntityState.Unchanged)?.Metadata);
    }

    internal void BeginSave()
    {
        if (IsEmpty || HasWorkCleared)
        {
            return;
        }

        var tracked = new TrackedEntities(_context);
        if (!_isInWork)
        {
            Reconcile(tracked);
            Refuse(FindChange(tracked));
            foreach (var entry in tracked.All.FindAll(e => e.State == EntityState.Modified))
            {
                if (_reattached.GetValueOrDefault(entry.Entity) is { IsRelated: true })
                {
                    UnchangedColumns.Omit(entry, Find(entry.Entity)!);
                }
            }
        }

        _saved.Begin(tracked);
    }

    internal void EndSave()
    {
        if (IsEmpty || HasWorkCleared)
        {
            return;
        }

        var tracked = new TrackedEntities(_context);
        _saved.End(tracked);
        _lastSaveOfWork = _isInWork ? tracked : null;
        if (!_isInWork)
        {
            tracked.All.ForEach(AcceptSave);
            ForgetReattached();
            _saved.Apply(tracked, Followers(tracked));
        }
    }

    private static void Refuse(IEntityType? type)
    {
        if (type is not null)
        {
            throw new InvalidOperationException($"a changed entity of type {type.DisplayName()} is older than the lock "
                + "of RunAsync, so nothing was written: read it again before you change it, in a new context");
        }
    }

    private void Take(IEnumerable<EntityEntry> watched)
    {
        watched.ToList().ForEach(entry => Watch(new(entry) { Loaded = LoadedOf(entry) }));
        _context.ChangeTracker.Clear();
        ForgetTracked();
    }

    /// <summary>Marks the entities that plain EF Core would no longer track.</summary>
    private void Release()
    {
        var all = _clearing.HasCleared;
        if (_isInWork || (!all && _releasedRows.Count == 0))
        {
            return;
        }

        foreach (var (entity, stored) in _entities)
        {
            stored.IsReleased |= all || (_releasedRows.Contains(stored.Key) && !_reattached.ContainsKey(entity));
        }

        _releasedRows.Clear();
        if (all)
        {
            ForgetTracked();
        }
    }

    private void NoteState(object? sender, EntityStateChangedEventArgs e)
    {
        if (_isInWork && e is { OldState: EntityState.Modified, NewState: EntityState.Unchanged } && !HasWorkCleared)
        {
            _saved.NoteAccepted(e.Entry);
        }
        else if (e is { OldState: EntityState.Unchanged or EntityState.Modified, NewState: EntityState.Detached }
            && !IsEmpty)
        {
            Find(e.Entry.Entity)?.IsReleased = true;
            _reattached.Remove(e.Entry.Entity);
            _releasedRows.Add(KeyValue.Of(e.Entry.Metadata.FindPrimaryKey()!, e.Entry));
        }
    }

    private INavigationBase[] LoadedOf(EntityEntry entry) => TrackedEntities.WithoutDetection(_context, () => (
        from navigation in entry.Metadata.AllNavigations()
        where navigation.IsCollection && !navigation.IsShadowProperty() && entry.State != EntityState.Detached
        where entry.Collection(navigation).IsLoaded || Find(entry.Entity)?.Loaded.Contains(navigation) == true
            || (!_unlocked.ContainsKey(entry.Entity) && navigation.Items(entry.Entity).Any())
        select navigation).ToArray());

    private EntitySnapshot? FindAny(object entity) => Find(entity) ?? _unlocked.GetValueOrDefault(entity);

    private void AcceptSave(EntityEntry entry)
    {
        if (FindAny(entry.Entity) is not { } old)
        {
            return;
        }

        var saved = new EntitySnapshot(entry) { Loaded = old.Loaded };
        if (Contains(entry.Entity))
        {
            Watch(saved);
        }
        else
        {
            _unlocked[entry.Entity] = saved;
        }
    }

    // Reload and Entry attach an entity without the related ones, whose removal EF Core then ignores.
    private bool MissesRemoval(TrackedEntities tracked, EntityEntry entry) =>
        entry.State is EntityState.Unchanged or EntityState.Modified && Find(entry.Entity) is { } stored
        && stored.Removed.Any(each => each.Navigation is not INavigation { IsOnDependent: true } && Contains(each.Item)
            && !ReattachedEntity.SavesRemoval(tracked, entry, stored, each.Navigation, each.Item));

    // An entity with a new foreign key still refers to its detached principal, whose attachment restores the old key.
    private bool UndoesMove(TrackedEntities tracked, EntityEntry entry) =>
        entry.State != EntityState.Deleted && Find(entry.Entity) is { } stored
        && stored.Type.GetForeignKeys().Any(key => KeyValue.Of(key, entry) == stored.Identify(key)
            ? _moved.Contains((stored, key))
            : key.DependentToPrincipal is { } reference && stored.Relations[reference] is [var old]
                && _reattached.ContainsKey(old) && tracked.Identify(key.PrincipalKey, old) == KeyValue.Of(key, entry));

    private void ForgetReattached()
    {
        _reattached.Clear();
        _reached.Clear();
        _related.Clear();
        _unknown.Clear();
        _moved.Clear();
        _later.ForgetAttached();
    }

    private IEnumerable<EntitySnapshot> Followers(TrackedEntities tracked) =>
        _entities.Where(each => !each.Value.IsReleased && tracked.Find(each.Key) is null).Select(each => each.Value);

    private void NoteTracking(object? sender, EntityTrackingEventArgs e)
    {
        if (e.FromQuery || _isInWork)
        {
            return;
        }

        if (_clearing.HasCleared)
        {
            Release();
        }

        var entity = e.Entry.Entity;
        var isReached = _reached.Remove(entity);
        _unlocked.Remove(entity);
        if (Find(entity) is not { } stored)
        {
            _unknown.AddRange(isReached && e.State == EntityState.Unchanged ? [entity] : []);
        }
        else if (stored.Type != e.Entry.Metadata || stored.Key.Key.Properties.Any(stored.HasChanged))
        {
            // It now stands for another row.
            Forget(entity);
        }
        else if (stored.IsReleased && e.State != EntityState.Added)
        {
            // The program knows that it attaches a detached entity, so the rules of EF Core apply.
            _later.PrepareAttachment(_context, stored);
            Forget(entity);
        }
        else
        {
            DetachRivals(stored);
            AcceptEqualParts(stored);
            _later.PrepareAttachment(_context, stored);
            var reattached = _reattached[entity] = new(e.Entry, stored, e.State, isReached)
            {
                IsRelated = e.State == EntityState.Modified && _related.Contains(entity),
            };
            _related.UnionWith(e.State == EntityState.Modified
                ? stored.Relations.Keys.SelectMany(navigation => navigation.Items(entity))
                : []);
            _reached.UnionWith(reattached.Added.Select(each => each.Item).Concat(stored.Relations.Values
                .SelectMany(items => items).Where(item => Find(item)?.ChangedValues.Any() == true)));
            _moved.UnionWith(
                from navigation in stored.Type.GetNavigations().Where(n => !n.IsOnDependent)
                from dependent in stored.Relations[navigation].Select(Find).OfType<EntitySnapshot>()
                where navigation.ForeignKey.Properties.Any(dependent.HasChanged)
                select (dependent, navigation.ForeignKey));
        }
    }

    // EF Core refuses a second entity of a row. Those of the last work can leave, unless the program has used them.
    private void DetachRivals(EntitySnapshot stored)
    {
        if (_reattached.Count > 0 || _unlocked.Count == 0)
        {
            return;
        }

        using var manual = new ManualTracking(_context);
        var tracked = new TrackedEntities(_context);
        var rivals = tracked.All.FindAll(entry => FindAny(entry.Entity) is not null);
        if (rivals.Contains(tracked.Find(stored.Key)!) && tracked.All.TrueForAll(e => FindAny(e.Entity) is { } old
            ? e.State == EntityState.Unchanged && old.IsUnchanged
            : e.Metadata.AllNavigations().SelectMany(navigation => navigation.Items(e.Entity))
                .All(item => tracked.Find(item) is null || FindAny(item) is null)))
        {
            rivals.ForEach(entry => Watch(new(entry) { Loaded = LoadedOf(entry) }));
            _context.ChangeTracker.StateChanged -= NoteState;
            rivals.ForEach(entry => entry.State = EntityState.Detached);
            _context.ChangeTracker.StateChanged += NoteState;
            _unlocked.Clear();
        }
    }

    // An owned object that replaces an equal one needs no write.
    private void AcceptEqualParts(EntitySnapshot owner)
    {
        foreach (var navigation in owner.Type.OwnedNavigations().Where(navigation => !navigation.IsCollection))
        {
            if (owner.Relations[navigation] is [var old] && Find(old) is { Relations.Count: 0 } stored
                && navigation.Read(owner.Entity) is { } part && !Contains(part)
                && new EntitySnapshot(stored.Type, part, m => stored.Values[m]) is { IsUnchanged: true } same)
            {
                Watch(same);
                owner.Relations[navigation] = [part];
            }
        }
    }

    /// <summary>Returns the detached entities that EF Core would insert because a new one refers to them.</summary>
    private List<object> FindStored(TrackedEntities tracked)
    {
        var related = (
            from entry in tracked.All
            where !Contains(entry.Entity)
            from navigation in entry.Metadata.AllNavigations()
            from item in navigation.Items(entry.Entity)
            select (entry.State, IsDependent: navigation is INavigation { IsOnDependent: false }, Item: item)).ToList();
        var referenced = related.Where(r => !r.IsDependent).Select(r => r.Item).ToHashSet(EntityMembers.Identity);

        // An entity that a new one has adopted needs a write.
        var seen = related.Where(r => r.State == EntityState.Added && !referenced.Contains(r.Item))
            .Select(r => r.Item).ToHashSet(EntityMembers.Identity);
        var stored = new List<object>();
        for (var next = new Stack<object>(referenced); next.TryPop(out var entity);)
        {
            if (tracked.Find(entity)?.State == EntityState.Added && _reattached.ContainsKey(entity) && seen.Add(entity)
                && Find(entity) is { } old)
            {
                // An override of SaveChanges may have given it the values of a new entity.
                var isSame = !old.ChangedValues.Any() && !old.Removed.Any() && (referenced.Contains(entity)
                    || !old.Added.Any(each => each.Navigation is INavigation { IsOnDependent: true }));
                Refuse(isSame ? null : old.Type);
                stored.Add(entity);
                old.Relations.Values.SelectMany(items => items).ToList().ForEach(next.Push);
            }
        }

        return stored;
    }

    // EF Core would insert an owned entity whose shadow key was lost with its entry.
    private void ReconcileOwned(TrackedEntities tracked, EntityEntry owner)
    {
        if (owner.State is EntityState.Added or EntityState.Deleted || FindAny(owner.Entity) is not { } stored)
        {
            return;
        }

        foreach (var navigation in owner.Metadata.OwnedNavigations())
        {
            // EF Core writes a changed JSON document as a whole.
            var isJson = navigation.TargetEntityType.IsMappedToJson();
            if (isJson && !IsUnchanged(stored, navigation))
            {
                Refuse(navigation.Items(owner.Entity).Any(item => tracked.Find(item) is null) ? owner.Metadata : null);
                continue;
            }

            foreach (var entry in stored.Relations[navigation].Select(tracked.Find).OfType<EntityEntry>())
            {
                if (entry.State == EntityState.Added)
                {
                    _reattached.GetValueOrDefault(entry.Entity)?.MarkStored();
                }
                else if (isJson && entry.State == EntityState.Modified)
                {
                    entry.State = EntityState.Unchanged;
                }

                ReconcileOwned(tracked, entry);
            }
        }
    }

    private bool IsUnchanged(EntitySnapshot owner, INavigation owned) =>
        owned.Items(owner.Entity).SequenceEqual(owner.Relations[owned], EntityMembers.Identity)
        && owner.Relations[owned].All(item => FindAny(item) is { IsUnchanged: true } part
            && part.Type.OwnedNavigations().All(inner => IsUnchanged(part, inner)));

    private IEntityType? FindChange(TrackedEntities tracked)
    {
        var changed = (_isInWork ? _entities.Select(each => each.Value) : Followers(tracked))
            .Where(each => !(each.Refused ?? each).IsUnchanged).ToList();
        changed.ForEach(each => each.Refused = new(each.Type, each.Entity, member => member.Read(each.Entity)));
        var type = changed.Find(each => tracked.Find(each.Entity) is null)?.Type;
        _changedType ??= type;
        return type;
    }
}
