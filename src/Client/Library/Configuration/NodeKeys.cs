using System.Collections.Concurrent;
using System.Collections.Immutable;
using GrainKeeper.Client.Caching;

namespace GrainKeeper.Client.Configuration;

/// <summary>
/// The keys of a configuration. An update changes only the keys of changed nodes, and readers see all of these changes
/// at once. Thread-safe.
/// </summary>
/// <param name="top">The node whose descendants provide the keys.</param>
internal sealed class NodeKeys(string top)
{
    private readonly Lock _lock = new();
    private volatile ConcurrentDictionary<string, string?> _values = new(StringComparer.OrdinalIgnoreCase);
    private volatile bool _isChanging;

    /// <summary>The nodes of the keys; null unless each key has the value of exactly one node.</summary>
    private ImmutableSortedSet<CachedNode>? _nodes;

    internal bool TryGet(string key, out string? value)
    {
        // A reader that has seen one change of an update waits here for the others.
        if (_isChanging)
        {
            lock (_lock)
            {
                return _values.TryGetValue(key, out value);
            }
        }

        return _values.TryGetValue(key, out value);
    }

    /// <summary>Calls a function with all keys, which do not change during the call.</summary>
    internal T Read<T>(Func<IDictionary<string, string?>, T> read)
    {
        lock (_lock)
        {
            return read(_values);
        }
    }

    /// <summary>Sets a value until the next update.</summary>
    internal void Set(string key, string? value)
    {
        lock (_lock)
        {
            (_values[key], _nodes) = (value, null);
        }
    }

    /// <summary>Replaces all keys.</summary>
    /// <returns>Whether keys have changed.</returns>
    internal bool Replace(Dictionary<string, string?> keys)
    {
        var next = new ConcurrentDictionary<string, string?>(keys, StringComparer.OrdinalIgnoreCase);
        lock (_lock)
        {
            var last = _values;
            (_values, _nodes) = (next, null);
            return keys.Count != last.Count || keys.Any(k => !last.TryGetValue(k.Key, out var old) || old != k.Value);
        }
    }

    /// <summary>Takes the keys of other nodes. Of several nodes with the same key, the last one provides it.</summary>
    /// <returns>Whether keys have changed.</returns>
    internal bool Update(ImmutableSortedSet<CachedNode> nodes)
    {
        lock (_lock)
        {
            if (_nodes is not null && FindChanges(_nodes, nodes) is { } changes)
            {
                _nodes = nodes;
                return Apply(changes);
            }

            var (keys, count) = (new Dictionary<string, string?>(StringComparer.OrdinalIgnoreCase), 0);
            foreach (var node in nodes.Where(HasKey))
            {
                keys[KeyOf(node)] = node.GetText();
                count++;
            }

            var hasChanged = Replace(keys);
            _nodes = count == keys.Count ? nodes : null;
            return hasChanged;
        }
    }

    /// <summary>Returns the nodes that only one of two sets has. Snapshots share their unchanged nodes.</summary>
    private static (List<CachedNode> Removed, List<CachedNode> Added) Compare(
        ImmutableSortedSet<CachedNode> before, ImmutableSortedSet<CachedNode> after)
    {
        var (removed, added) = (new List<CachedNode>(), new List<CachedNode>());
        using var old = before.GetEnumerator();
        var hasOld = old.MoveNext();
        foreach (var node in after)
        {
            for (; hasOld && !ReferenceEquals(old.Current, node) && before.KeyComparer.Compare(old.Current, node) <= 0;
                hasOld = old.MoveNext())
            {
                removed.Add(old.Current);
            }

            if (hasOld && ReferenceEquals(old.Current, node))
            {
                hasOld = old.MoveNext();
            }
            else
            {
                added.Add(node);
            }
        }

        for (; hasOld; hasOld = old.MoveNext())
        {
            removed.Add(old.Current);
        }

        return (removed, added);
    }

    /// <summary>Returns the new values, with null for a removed key; null if two nodes may have the same key.</summary>
    private Dictionary<string, string?>? FindChanges(
        ImmutableSortedSet<CachedNode> before, ImmutableSortedSet<CachedNode> after)
    {
        var (removed, added) = Compare(before, after);
        var changes = removed.Where(HasKey).ToDictionary(KeyOf, string? (_) => null, StringComparer.Ordinal);
        var taken = new HashSet<string>(StringComparer.OrdinalIgnoreCase);
        foreach (var node in added.Where(HasKey))
        {
            var key = KeyOf(node);
            if (!taken.Add(key) || (_values.ContainsKey(key) && !changes.ContainsKey(key)))
            {
                return null;
            }

            changes[key] = node.GetText();
        }

        return changes;
    }

    private bool Apply(Dictionary<string, string?> changes)
    {
        var hasChanged = false;
        _isChanging = true;
        foreach (var (key, value) in changes)
        {
            hasChanged |= _values.GetValueOrDefault(key) != value;
            if (value is null)
            {
                _values.TryRemove(key, out _);
            }
            else
            {
                _values[key] = value;
            }
        }

        _isChanging = false;
        return hasChanged;
    }

    private bool HasKey(CachedNode node) => node.Data.Length > 0 && node.Path != top;

    private string KeyOf(CachedNode node) => node.Path[top.Length..].TrimStart('/').Replace('/', ':');
}
