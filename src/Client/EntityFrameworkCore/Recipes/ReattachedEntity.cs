using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.ChangeTracking;
using Microsoft.EntityFrameworkCore.Metadata;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A detached entity that the context tracks again, until it is saved. EF Core cannot see the changes from before, so
/// this class enters them, or reports that a save would omit one.
/// </summary>
internal sealed class ReattachedEntity
{
    private readonly EntityEntry _entry;
    private readonly EntitySnapshot _stored;
    private readonly List<IPropertyBase> _changed;
    private readonly List<(INavigationBase Navigation, object Item)> _removed;
    private readonly bool _keepsChanges;
    private bool _isReconciled;

    /// <summary>Runs before EF Core tracks the entity, and adjusts its keys and navigations.</summary>
    internal ReattachedEntity(EntityEntry entry, EntitySnapshot stored, EntityState state, bool isReached)
    {
        // Attach can also discard the changes of a tracked entity, but never those of the related ones.
        (_entry, _stored, _keepsChanges) = (entry, stored, state == EntityState.Modified || isReached);
        if (state == EntityState.Unchanged && IsReloaded())
        {
            AcceptReload();
        }

        if (state != EntityState.Added)
        {
            RestoreShadowKeys();
        }

        (_removed, Added) = ([.. stored.Removed], [.. stored.Added]);
        foreach (var shadow in entry.Properties.Where(p => p.Metadata.IsShadowProperty() && !p.Metadata.IsKey()))
        {
            var isCleared = _removed.Exists(each => each.Navigation is INavigation { IsOnDependent: true } reference
                && reference.ForeignKey.Properties.Contains(shadow.Metadata));
            if (!isCleared && Equals(shadow.CurrentValue, shadow.Metadata.Sentinel))
            {
                shadow.CurrentValue = stored.Values[shadow.Metadata];
            }
        }

        _changed = [.. stored.Values.Keys.Where(Differs)];
    }

    internal List<(INavigationBase Navigation, object Item)> Added { get; }

    /// <summary>Whether <c>Update</c> has reached it from another entity.</summary>
    internal bool IsRelated { get; init; }

    internal static bool SavesRemoval(
        TrackedEntities tracked, EntityEntry entry, EntitySnapshot stored, INavigationBase navigation, object item)
    {
        var other = tracked.Find(item);
        if (navigation is not INavigation { ForeignKey: var key } direct)
        {
            return other?.State == EntityState.Deleted
                || tracked.FindJoin(entry, (ISkipNavigation)navigation, item)?.State == EntityState.Deleted;
        }

        if (direct.IsOnDependent)
        {
            return KeyValue.Of(key, entry) != stored.Identify(key);
        }

        // The new content replaces the old one.
        if (key.IsOwnership && (key.IsUnique || key.DeclaringEntityType.IsMappedToJson()))
        {
            return other?.State == EntityState.Deleted || navigation.Items(entry.Entity).Select(tracked.Find)
                .Any(e => e?.State == EntityState.Added || (key.IsUnique && e?.State == EntityState.Modified));
        }

        other ??= tracked.Find(tracked.Identify(key.DeclaringEntityType.FindPrimaryKey()!, item));
        return other is not null
            && (other.State == EntityState.Deleted || KeyValue.Of(key, other) != stored.Identify(key.PrincipalKey));
    }

    /// <summary>Runs as soon as EF Core tracks the entity, so that overrides of SaveChanges see its changes.</summary>
    internal void RestoreOriginalValues()
    {
        if (_keepsChanges && _entry.State is EntityState.Unchanged or EntityState.Modified)
        {
            _changed.FindAll(member => member is not IProperty p || !p.IsForeignKey()).ForEach(Mark);
        }
    }

    /// <summary>Prevents the insertion of an entity that EF Core takes for a new one.</summary>
    internal void MarkStored()
    {
        RestoreShadowKeys();
        _entry.State = EntityState.Unchanged;
        _stored.Values.Keys.Where(Differs).ToList().ForEach(Mark);
    }

    /// <summary>Enters the changes. Returns false if a save would still omit one.</summary>
    internal bool Reconcile(TrackedEntities tracked)
    {
        // After a failed save the program may reload the entity.
        if (_isReconciled || _entry.State == EntityState.Added)
        {
            return true;
        }

        foreach (var skip in _stored.Type.GetSkipNavigations())
        {
            foreach (var join in _stored.Relations[skip].Where(item => tracked.Find(item)?.State != EntityState.Added)
                .Select(item => tracked.FindJoin(_entry, skip, item)).Where(join => join?.State == EntityState.Added))
            {
                join!.Properties.Where(p => p.IsTemporary).ToList().ForEach(p => p.IsTemporary = false);
                join.State = EntityState.Unchanged;
            }
        }

        return _isReconciled = _entry.State == EntityState.Deleted
            || (_stored.Values.Keys.All(SavesValue)
                && _removed.TrueForAll(each => SavesRemoval(tracked, _entry, _stored, each.Navigation, each.Item))
                && Added.TrueForAll(each => SavesAddition(tracked, each.Navigation, each.Item)));
    }

    private bool Differs(IPropertyBase member) => (member as IProperty)?.IsKey() != true
        && (member.IsShadowProperty() || (member as IProperty)?.IsForeignKey() == true
            ? !member.AreEqual(_entry.ValueOf(member), _stored.Values[member])
            : _stored.HasChanged(member));

    private void RestoreShadowKeys()
    {
        foreach (var key in _entry.Properties.Where(p => p.Metadata.IsShadowProperty() && p.Metadata.IsKey()
            && (p.IsTemporary || !p.Metadata.IsForeignKey())))
        {
            key.CurrentValue = _stored.Values[key.Metadata];
            key.IsTemporary = false;
        }
    }

    private void AcceptReload()
    {
        foreach (var reference in _stored.Type.GetNavigations().Where(navigation => navigation.IsOnDependent))
        {
            var isSame = KeyValue.Of(reference.ForeignKey, _entry) == _stored.Identify(reference.ForeignKey);
            _stored.Relations[reference] = isSame ? _stored.Relations[reference] : [];
            reference.WriteItems(_entry.Entity, _stored.Relations[reference]);
        }

        _stored.Type.ValueMembers().ToList().ForEach(m => _stored.Values[m] = m.Copy(_entry.ValueOf(m)));
    }

    // Reload gives the detached entry original values. Without any, EF Core returns the present ones in their place.
    private bool IsReloaded()
    {
        var probe = _stored.Type.GetProperties().FirstOrDefault(
            p => p.FieldInfo is not null && p.HasOriginal() && !Equals(p.Read(_entry.Entity), p.Sentinel));
        if (probe is null)
        {
            return false;
        }

        var present = probe.Read(_entry.Entity);
        probe.Write(_entry.Entity, probe.Sentinel);
        try
        {
            return Equals(_entry.Property(probe).OriginalValue, present);
        }
        finally
        {
            probe.Write(_entry.Entity, present);
        }
    }

    // A program can assign the concurrency token that it expects.
    private void Mark(IPropertyBase member)
    {
        if (member is IProperty { IsConcurrencyToken: false } property && property.HasOriginal())
        {
            _entry.Property(property).OriginalValue = _stored.Values[member];
        }

        _entry.Member(member).IsModified = true;
    }

    private bool SavesValue(IPropertyBase member)
    {
        if (member is IProperty property && property.IsForeignKey())
        {
            // EF Core overwrites foreign keys from navigations, and takes the result for the stored value.
            if (!Differs(member))
            {
                return !_changed.Contains(member);
            }

            if (_keepsChanges || !_changed.Contains(member) || _entry.Member(member).IsModified)
            {
                Mark(member);
            }
        }

        return !Differs(member) || _entry.Member(member).IsModified
            || !(_keepsChanges || _changed.Contains(member));
    }

    private bool SavesAddition(TrackedEntities tracked, INavigationBase navigation, object item)
    {
        if (navigation is ISkipNavigation skip
            && tracked.FindJoin(_entry, skip, item) is { State: EntityState.Unchanged } join)
        {
            join.State = EntityState.Added;
        }

        bool IsPresent() => navigation.Items(_entry.Entity).Contains(item, EntityMembers.Identity);
        if (navigation is INavigation { IsOnDependent: true, ForeignKey: var key })
        {
            var principal = tracked.Identify(key.PrincipalKey, item);
            return KeyValue.Of(key, _entry) == principal || (!IsPresent() && key.Properties.Any(Differs));
        }

        return tracked.Find(item) is not null || !IsPresent();
    }
}
