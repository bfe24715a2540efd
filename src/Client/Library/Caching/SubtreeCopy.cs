using System.Collections.Immutable;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Caching;

/// <summary>
/// The nodes that a cache has read, and those that it must read. It takes events and answers in the server's order. A
/// live watch reports each change before any answer shows it. So if nothing is pending right after an answer, the nodes
/// are the state at the zxid of that answer.
/// </summary>
/// <remarks>
/// Beyond a limit it keeps its nodes and still takes events. So it knows without a read that the subtree is too large.
/// </remarks>
internal sealed class SubtreeCopy(string root, SubtreeCacheOptions options)
{
    /// <summary>Stands for a zxid in <see cref="_pending"/> if the node's children are unknown too.</summary>
    private const long Unlisted = 0;

    /// <summary>The mzxid of a pending node whose outdated data was dropped.</summary>
    private const long Dropped = -1;

    /// <summary>The size of answers to aim at. On a slow link, larger ones would delay the session's pings.</summary>
    private const int AnswerBytes = 256 * 1024;
    private const int MinExpectedBytes = 1024;

    private const int MaxSmallNodes = 100;
    private const int MaxSmallBytes = 64 * 1024;

    /// <summary>The nodes to read, parents first, each with the zxid of its first change that was not read.</summary>
    private readonly SortedDictionary<string, long> _pending = new(StringComparer.Ordinal) { [root] = Unlisted };
    private long _bytes;

    /// <summary>Whether nodes are omitted from <see cref="_pending"/>, because it is full.</summary>
    private bool _isTruncated;

    /// <summary>Whether it may have nodes that were deleted or hidden without an event.</summary>
    private bool _hasGap;

    /// <summary>How often an unreadable child of the top node was created or deleted since its last listing.</summary>
    private long _hiddenChildren;

    /// <summary>The expected size of a node that was not read yet. It falls gradually.</summary>
    private int _expectedBytes = AnswerBytes / 16;

    internal ImmutableSortedSet<CachedNode> Nodes { get; private set; } = NodeSets.Empty;

    internal ImmutableSortedSet<string> Unreadable { get; private set; } =
        ImmutableSortedSet.Create<string>(StringComparer.Ordinal);

    internal bool IsComplete => _pending.Count == 0;

    /// <summary>Whether the children of all nodes are known.</summary>
    internal bool HasOnlyChanges => !_pending.ContainsValue(Unlisted);

    /// <summary>Whether reading all nodes costs little more than reading one.</summary>
    internal bool IsSmall =>
        options.OnlyTop || (Nodes.Count + Unreadable.Count <= MaxSmallNodes && _bytes <= MaxSmallBytes);

    /// <summary>The limit that the copy exceeds, or null.</summary>
    internal string? Excess =>
        HasTooManyNodes || _isTruncated
            ? $"more than {options.MaxNodes} nodes are below {root}: choose a path further down, or raise MaxNodes"
            : _bytes > options.MaxBytes
                ? $"more than {options.MaxBytes} bytes are below {root}: choose a path further down, or raise MaxBytes"
                : null;

    private bool HasTooManyNodes => Nodes.Count + Unreadable.Count > options.MaxNodes;

    private bool HasTooManyPending => _pending.Count > 2 * options.MaxNodes;

    internal void OnEvent(WatchEvent change)
    {
        if (change.Type == WatchEventType.EventsLost)
        {
            OnGap();
        }
        else if (change.Type == WatchEventType.NodeDeleted)
        {
            _pending.Remove(change.Path);
            Remove(change.Path);
        }
        else if (!_isTruncated)
        {
            // Events report all children of a new node. An older node that was not read yet may have some already.
            var knowsChildren = change.Type == WatchEventType.NodeCreated || Nodes.Find(change.Path) is not null;
            if (_pending.TryAdd(change.Path, knowsChildren ? change.Zxid : Unlisted) && HasTooManyPending)
            {
                Clear();
            }
        }
    }

    /// <summary>Notes that any node may have changed without an event.</summary>
    internal void OnGap()
    {
        _hasGap = true;
        ReadAllAgain();
    }

    /// <summary>Notes that an unreadable child of the top node was created or deleted.</summary>
    internal void OnHiddenChild() => _hiddenChildren++;

    /// <summary>Makes the children of the top node pending, which finds the nodes of such changes.</summary>
    internal void ListTopAgain() => _pending[root] = Unlisted;

    /// <summary>Drops outdated parts if the copy exceeds a limit. Then the subtree has any remaining excess.</summary>
    internal void DropOutdated()
    {
        if ((_hasGap && Excess is not null) || (_isTruncated && !HasTooManyNodes && _pending.Count <= options.MaxNodes))
        {
            Clear();
        }
        else if (_bytes > options.MaxBytes)
        {
            foreach (var node in _pending.Keys.Select(Nodes.Find).Where(node => node?.Data.Length > 0).ToList())
            {
                // No snapshot is taken while an unlisted node is pending.
                _pending[node!.Path] = Unlisted;
                Put(node with { Data = default, Mzxid = Dropped });
            }
        }
    }

    /// <summary>Makes all nodes pending. This finds what no event reports: gaps, and changed permissions.</summary>
    internal void ReadAllAgain()
    {
        foreach (var path in (string[])[root, .. _pending.Keys, .. Unreadable, .. Nodes.Select(node => node.Path)])
        {
            _pending[path] = Unlisted;
        }
    }

    /// <summary>Frees all nodes, and begins again.</summary>
    internal void Clear()
    {
        (Nodes, Unreadable, _bytes) = (NodeSets.Empty, Unreadable.Clear(), 0);
        (_isTruncated, _hasGap) = (false, false);
        _pending.Clear();
        ReadAllAgain();
    }

    /// <summary>Returns the next reads. If nothing is pending, the answer shows that no event is missing.</summary>
    /// <param name="maxNodes">The maximum number of nodes.</param>
    /// <param name="maxBytes">The approximate limit of the request.</param>
    /// <param name="overhead">The bytes of a read beside its path.</param>
    internal List<TreeRead> NextReads(int maxNodes, int maxBytes, int overhead)
    {
        var reads = new List<TreeRead>();
        var answer = 0;
        foreach (var (path, since) in _pending.Take(maxNodes))
        {
            // A character takes at most three bytes.
            maxBytes -= 2 * (overhead + (3 * path.Length));
            answer += Nodes.Find(path) is { Mzxid: not Dropped } known ? SizeOf(known)
                : Unreadable.Contains(path) ? 0 : _expectedBytes;
            if ((maxBytes < 0 || answer > AnswerBytes) && reads.Count > 0)
            {
                break;
            }

            reads.Add(new TreeRead.Data(path));
            if (since == Unlisted && !options.OnlyTop)
            {
                reads.Add(new TreeRead.Children(path));
            }
        }

        return reads.Count > 0 ? reads : [new TreeRead.Data(root)];
    }

    internal void OnAnswer(List<TreeRead> reads, IReadOnlyList<TreeReadResult> results)
    {
        var average = results.Average(result => result.Node?.Data.Length) ?? 0;
        _expectedBytes = (int)Math.Max(average, Math.Max(_expectedBytes / 4, MinExpectedBytes));
        for (var i = 0; i < reads.Count; i++)
        {
            var isListed = i + 1 < reads.Count && reads[i + 1] is TreeRead.Children;
            if (reads[i] is TreeRead.Data(var path) && _pending.TryGetValue(path, out var since)
                && (isListed || since != Unlisted || options.OnlyTop))
            {
                _pending.Remove(path);
                Store(path, results[i], isListed ? results[i + 1].Children : null);
            }
        }

        _hasGap &= !IsComplete;
    }

    /// <summary>Returns the present state, if only reported changes are missing in it; otherwise null.</summary>
    internal PartialSnapshot? Capture(long zxid) =>
        HasOnlyChanges ? new(root, zxid, Nodes, Unreadable, new(_pending)) : null;

    private void Store(string path, TreeReadResult result, IReadOnlyList<string>? children)
    {
        if (result.Error == ErrorCode.NoNode)
        {
            Remove(path);
        }
        else if (path != root && Chroot.Parent(path) is var parent && Nodes.Find(parent) is null)
        {
            // The parent is unreadable, or its listing will find the node again.
            Remove(path);
            _pending[parent] = Unlisted;
        }
        else if (result.Node is { Data: var data, Stat: var stat })
        {
            if (Unreadable.Contains(path) && children is null)
            {
                _pending[path] = Unlisted;
            }

            Unreadable = Unreadable.Remove(path);
            Put(new CachedNode(path, data, stat.Version, stat.Czxid, stat.Mzxid));
            var pending = _pending.Count;
            foreach (var child in (children ?? []).Select(name => Chroot.Child(path, name)))
            {
                _isTruncated |= HasTooManyPending;
                if (!_isTruncated && Nodes.Find(child) is null && !Unreadable.Contains(child))
                {
                    _pending.TryAdd(child, Unlisted);
                }
            }

            if (path == root && (_hasGap || _hiddenChildren > 0) && children is not null)
            {
                // A change that the names do not show may have replaced a known node.
                var isExplained = _pending.Count - pending + RemoveChildrenExcept(children) >= _hiddenChildren;
                _hiddenChildren = 0;
                if (!isExplained)
                {
                    OnGap();
                }
            }
        }
        else if (!Unreadable.Contains(path))
        {
            Remove(path);
            Unreadable = Unreadable.Add(path);
        }
    }

    /// <summary>Removes the children of the top node that its listing lacks, and counts them.</summary>
    private int RemoveChildrenExcept(IReadOnlyList<string> names)
    {
        var known = Nodes.ChildrenOf(root).Select(node => node.Path)
            .Concat(UnreadableBelow(root).Where(path => Chroot.Parent(path) == root));
        var missing = known.Except(names.Select(name => Chroot.Child(root, name))).ToList();
        foreach (var path in missing)
        {
            Unreadable = Unreadable.Except([.. UnreadableBelow(path)]);
            Remove(path);
        }

        return missing.Count;
    }

    private IEnumerable<string> UnreadableBelow(string path)
    {
        var prefix = Chroot.Child(path, string.Empty);
        var next = Unreadable.IndexOf(prefix) is var found && found < 0 ? ~found : found + 1;
        while (next < Unreadable.Count && Unreadable[next].StartsWith(prefix, StringComparison.Ordinal))
        {
            yield return Unreadable[next++];
        }
    }

    private void Put(CachedNode node)
    {
        var old = Nodes.Find(node.Path);
        if (old?.Mzxid != node.Mzxid || !old.Data.Span.SequenceEqual(node.Data.Span))
        {
            _bytes += SizeOf(node) - SizeOf(old);
            Nodes = Nodes.Remove(node).Add(node);
        }
    }

    private void Remove(string path)
    {
        Unreadable = Unreadable.Remove(path);
        if (Nodes.Find(path) is { } top)
        {
            foreach (var node in Nodes.Below(path).Append(top))
            {
                _bytes -= SizeOf(node);
                Nodes = Nodes.Remove(node);
                if (_pending.ContainsKey(node.Path))
                {
                    _pending[node.Path] = Unlisted;
                }
            }
        }
    }

    private static int SizeOf(CachedNode? node) => node is null ? 0 : node.Path.Length + node.Data.Length;
}

/// <summary>A state as of a zxid, except for some nodes. The history of the subtree completes it.</summary>
/// <param name="root">The subtree.</param>
/// <param name="zxid">The transaction.</param>
/// <param name="nodes">The nodes.</param>
/// <param name="unreadable">The nodes that the session may not read.</param>
/// <param name="changed">The outdated and missing nodes, each with the zxid of its first unknown change.</param>
internal sealed class PartialSnapshot(
    string root,
    long zxid,
    ImmutableSortedSet<CachedNode> nodes,
    IReadOnlyList<string> unreadable,
    Dictionary<string, long> changed)
{
    private ImmutableSortedSet<CachedNode> _nodes = nodes;

    internal long Zxid => zxid;

    /// <summary>All changes up to this zxid are applied.</summary>
    internal long Position { get; private set; } = changed.Values.Min() - 1;

    internal SubtreeSnapshot ToSnapshot() => new(zxid, _nodes, unreadable, null);

    /// <returns>False if the page does not continue at <see cref="Position"/>.</returns>
    internal bool TryApply(HistoryPage page)
    {
        if (page.Since > Position || page.Position <= Position)
        {
            return false;
        }

        // Deletions were applied when they were reported. Each changed node exists at the end.
        foreach (var change in page.Changes.Where(c => c.Zxid >= changed.GetValueOrDefault(c.Path, long.MaxValue)))
        {
            var node = change.Type switch
            {
                NodeChangeType.Created when change.Path == root || _nodes.Find(Chroot.Parent(change.Path)) is not null
                    => new CachedNode(change.Path, change.Data, 0, change.Zxid, change.Zxid),
                NodeChangeType.DataChanged when _nodes.Find(change.Path) is { } old
                    => old with { Data = change.Data, Version = change.Version, Mzxid = change.Zxid },
                _ => null,
            };
            _nodes = node is null ? _nodes : _nodes.Remove(node).Add(node);
        }

        Position = page.Position;
        return true;
    }
}
