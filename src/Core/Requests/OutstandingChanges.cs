using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// The tree with all outstanding proposals: the applied tree, and the changes of proposals that wait for their commit. Each request is validated
/// against this view, so requests can follow each other without waiting (ZooKeeper's outstandingChanges).
/// </summary>
/// <param name="tree">Returns the applied tree, which may be replaced when a state is restored.</param>
/// <param name="seed">Seeds the hash function.</param>
internal sealed class OutstandingChanges(Func<DataTree> tree, ulong seed)
{
    /// <summary>The number of a session's nodes that one transaction deletes. Each server needs some 10 ms.</summary>
    public const int MaxEphemeralsPerTxn = 10_000;

    private const int BytesAroundPath = 8;

    /// <summary>
    /// An enumeration of <see cref="_views"/> also visits its free entries. So a dictionary that has held more entries than this is trimmed when most
    /// of them are removed.
    /// </summary>
    private const int MaxUntrimmedViews = 1_000;

    private readonly Dictionary<ReadOnlyMemory<byte>, OutstandingNode> _views = new(new ByteKeyComparer(seed));
    private readonly Deque<Change> _order = new();
    private readonly Dictionary<long, Deque<ReadOnlyMemory<byte>>> _createdBy = [];
    private readonly Stack<Deque<ReadOnlyMemory<byte>>> _spareRings = new();
    private readonly List<Undo> _undo = [];
    private readonly Dictionary<ReadOnlyMemory<byte>, SubtreeRemoval> _removals = new(new ByteKeyComparer(seed));
    private readonly Deque<(Zxid Zxid, ReadOnlyMemory<byte> Top)> _removalOrder = new();
    private readonly List<(ReadOnlyMemory<byte> Top, SubtreeRemoval Before)> _undoRemovals = [];
    private long _lastNumber;
    private int _peakViewCount;
    private bool _inMulti;

    /// <summary>The tree without the outstanding changes.</summary>
    public DataTree AppliedTree => tree();

    /// <summary>The usage of subtrees with a quota, including outstanding proposals.</summary>
    public OutstandingQuotaUsage Usage { get; } = new(tree, seed);

    /// <summary>The number of changes that wait for their commit.</summary>
    public int Count => _order.Count;

    /// <summary>The number of nodes and changes that <see cref="VisitDescendants"/> has examined so far.</summary>
    public long Visited { get; private set; }

    /// <summary>The number of changes recorded and nodes examined so far: a measure of processor time.</summary>
    public long Work => _lastNumber + Visited;

    /// <summary>Finds a node as it will be after all outstanding proposals.</summary>
    /// <returns>False when it will not exist.</returns>
    public bool TryGet(ReadOnlySpan<byte> path, out OutstandingNode view)
    {
        if (_views.Count > 0 && _views.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(path, out view))
        {
            return view.Exists && !IsRemovedAfter(view.Number, path);
        }

        if (tree().TryFind(path, out var node) && !IsRemovedAfter(0, path))
        {
            view = OutstandingNode.Of(node);
            return true;
        }

        view = default;
        return false;
    }

    /// <summary>Records how a proposal changes a node.</summary>
    /// <param name="path">The node's path. The memory must not change afterwards.</param>
    /// <param name="view">The node after the change, with the proposal's zxid.</param>
    /// <param name="created">Whether the proposal creates it.</param>
    public void Put(ReadOnlyMemory<byte> path, in OutstandingNode view, bool created = false)
    {
        ref var known = ref CollectionsMarshal.GetValueRefOrAddDefault(_views, path, out var isKnown);
        if (_inMulti)
        {
            _undo.Add(new Undo(path, known, isKnown));
        }

        known = view;
        known.Number = ++_lastNumber;
        _peakViewCount = Math.Max(_peakViewCount, _views.Count);
        var owner = created && view.Kind == NodeKind.Ephemeral ? view.Lifetime : 0;
        _order.Add(new Change(view.Zxid, path, owner));
        if (owner != 0)
        {
            QueueOf(owner).Add(path);
        }
    }

    /// <summary>
    /// Records that a proposal deletes all descendants of a node. The caller records the deletion of the node itself by <see cref="Put"/>. The method
    /// takes constant time, because recording each of 100,000 deleted nodes would delay other requests.
    /// </summary>
    /// <param name="top">The node's path. The memory must not change afterwards.</param>
    /// <param name="zxid">The proposal.</param>
    public void PutDescendantsDeleted(ReadOnlyMemory<byte> top, Zxid zxid)
    {
        if (_inMulti)
        {
            _undoRemovals.Add((top, _removals.GetValueOrDefault(top)));
        }

        _removals[top] = new SubtreeRemoval(zxid, ++_lastNumber);
        _removalOrder.Add((zxid, top));
    }

    /// <summary>
    /// Visits the descendants of a node as they will be after all outstanding proposals, children before their parents. The walk skips subtrees that
    /// an outstanding proposal removes. Otherwise a request that removes a large subtree, and then creates and removes its top node many times, would
    /// walk the old subtree each time and take minutes.
    /// </summary>
    /// <param name="top">The node's path.</param>
    /// <param name="visit">Called for each descendant; false ends the enumeration.</param>
    /// <returns>False if <paramref name="visit"/> has ended the enumeration.</returns>
    public bool VisitDescendants(ReadOnlySpan<byte> top, DescendantVisitor visit)
    {
        // Nodes that outstanding proposals create are visited first, children before their parents. They can come first, because no surviving node of
        // the applied tree is below such a node.
        var created = FindNewDescendants(top, out var isChanged);
        foreach (var path in created)
        {
            Invariant.That(TryGet(path.Span, out var view));
            if (!visit(path.Span, view.Acl, view.DataLength))
            {
                return false;
            }
        }

        var store = tree().Store;
        var root = store.Find(top);
        if (root < 0 || IsRemovedAfter(0, top))
        {
            return true;
        }

        for (var node = FirstLeaf(store, root); node != root; node = store[node].NextSibling is not NodeStore.None and var sibling ? FirstLeaf(store, sibling) : store[node].Parent)
        {
            Visited++;
            var path = store.PathOf(node);
            if (!isChanged)
            {
                if (!visit(path, store.AclOf(node), store[node].DataLength))
                {
                    return false;
                }
            }
            else if (TryGet(path, out var view) && !visit(path, view.Acl, view.DataLength))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Visits the children of a node as they will be after all outstanding proposals.</summary>
    /// <param name="parent">The node's path.</param>
    /// <param name="visit">Receives each child's name and stored kind; false ends the enumeration.</param>
    /// <returns>False if <paramref name="visit"/> has ended the enumeration.</returns>
    public bool VisitChildren(ReadOnlySpan<byte> parent, Func<ReadOnlySpan<byte>, NodeKind, bool> visit)
    {
        var start = parent.Length == 1 ? 1 : parent.Length + 1;
        Visited += _views.EnsureCapacity(0) / 10;
        foreach (var (key, view) in _views)
        {
            var path = key.Span;
            if (view.Exists && path.Length > start && path.StartsWith(parent)
                && path.LastIndexOf((byte)'/') == start - 1 && !IsRemovedAfter(view.Number, path)
                && !visit(path[start..], view.Kind))
            {
                return false;
            }
        }

        if (tree().TryFind(parent, out var applied))
        {
            var changed = _views.GetAlternateLookup<ReadOnlySpan<byte>>();
            foreach (var child in applied.Children)
            {
                Visited++;
                if (!changed.ContainsKey(child.Path) && !IsRemovedAfter(0, child.Path)
                    && !visit(child.Name, child.StoredKind))
                {
                    return false;
                }
            }
        }

        return true;
    }

    /// <summary>Begins a multi. <see cref="RollBackMulti"/> can undo all later changes.</summary>
    public void BeginMulti()
    {
        Invariant.That(!_inMulti);
        _inMulti = true;
        Usage.BeginMulti();
    }

    /// <summary>Keeps the changes since <see cref="BeginMulti"/>.</summary>
    public void EndMulti() => EndMulti(rollBack: false);

    /// <summary>Undoes the changes since <see cref="BeginMulti"/>.</summary>
    public void RollBackMulti()
    {
        Invariant.That(_inMulti);
        for (var i = _undo.Count - 1; i >= 0; i--)
        {
            var undo = _undo[i];
            if (undo.Known)
            {
                _views[undo.Path] = undo.Before;
            }
            else
            {
                _views.Remove(undo.Path);
            }

            var change = _order.RemoveLast();
            if (change.CreatedFor != 0)
            {
                var deque = _createdBy[change.CreatedFor];
                deque.RemoveLast();
                DropIfEmpty(change.CreatedFor, deque);
            }
        }

        for (var i = _undoRemovals.Count - 1; i >= 0; i--)
        {
            var (top, before) = _undoRemovals[i];
            if (before == default)
            {
                _removals.Remove(top);
            }
            else
            {
                _removals[top] = before;
            }

            _removalOrder.RemoveLast();
        }

        EndMulti(rollBack: true);
    }

    /// <summary>Removes the changes of proposals that are applied, because the tree has them now.</summary>
    public void Applied(Zxid upTo)
    {
        Usage.Applied(upTo);
        while (_order.Count > 0 && _order[0].Zxid <= upTo)
        {
            var change = _order.RemoveFirst();
            ref var view = ref CollectionsMarshal.GetValueRefOrNullRef(_views, change.Path);
            if (!Unsafe.IsNullRef(ref view) && view.Zxid == change.Zxid)
            {
                _views.Remove(change.Path);
            }

            if (change.CreatedFor != 0)
            {
                var deque = _createdBy[change.CreatedFor];
                deque.RemoveFirst();
                DropIfEmpty(change.CreatedFor, deque);
            }
        }

        if (_peakViewCount > MaxUntrimmedViews && _views.Count < _peakViewCount / 4)
        {
            _views.TrimExcess();
            _peakViewCount = _views.Count;
        }

        while (_removalOrder.Count > 0 && _removalOrder[0].Zxid <= upTo)
        {
            var (zxid, top) = _removalOrder.RemoveFirst();
            if (_removals.GetValueOrDefault(top).Zxid == zxid)
            {
                _removals.Remove(top);
            }
        }
    }

    /// <summary>
    /// Collects the paths of ephemeral nodes that a session will own after all outstanding proposals, sorted by their
    /// bytes: at most <see cref="MaxEphemeralsPerTxn"/>. Without a change in between, each call finds the same ones.
    /// </summary>
    /// <param name="sessionId">The session.</param>
    /// <param name="maxTxnBytes">The largest transaction. The paths take up to a quarter of it, or are one.</param>
    /// <param name="paths">Receives the paths.</param>
    /// <returns>False if the session may have further nodes.</returns>
    public bool CollectEphemerals(long sessionId, int maxTxnBytes, List<ReadOnlyMemory<byte>> paths)
    {
        paths.Clear();
        long bytesLeft = maxTxnBytes / 4;
        var isAll = true;
        for (var nodes = tree().EphemeralsOf(sessionId).GetEnumerator(); isAll && nodes.MoveNext();)
        {
            isAll = TryCollect(nodes.Current.Path);
        }

        if (_createdBy.TryGetValue(sessionId, out var created))
        {
            for (var i = 0; isAll && i < created.Count; i++)
            {
                isAll = TryCollect(created[i].Span);
            }
        }

        paths.Sort(static (a, b) => a.Span.SequenceCompareTo(b.Span));

        // Removes duplicates: a node that was deleted and created again is found both in the applied tree and among the outstanding creates.
        var kept = 0;
        for (var i = 0; i < paths.Count; i++)
        {
            if (kept == 0 || !paths[i].Span.SequenceEqual(paths[kept - 1].Span))
            {
                paths[kept++] = paths[i];
            }
        }

        paths.RemoveRange(kept, paths.Count - kept);
        return isAll;

        bool TryCollect(ReadOnlySpan<byte> path)
        {
            if (!IsOwned(path, sessionId))
            {
                return true;
            }

            bytesLeft -= path.Length + BytesAroundPath;
            if (paths.Count == MaxEphemeralsPerTxn || (bytesLeft < 0 && paths.Count > 0))
            {
                return false;
            }

            paths.Add(path.ToArray());
            return true;
        }
    }

    private int FirstLeaf(NodeStore store, int node)
    {
        while (store.FirstChildOf(node) is not NodeStore.None and var child && !(_removals.Count > 0 && _removals.GetAlternateLookup<ReadOnlySpan<byte>>().ContainsKey(store.PathOf(node))))
        {
            node = child;
        }

        return node;
    }

    private void EndMulti(bool rollBack)
    {
        Invariant.That(_inMulti);
        _inMulti = false;
        _undo.Clear();
        _undoRemovals.Clear();
        Usage.EndMulti(rollBack);
    }

    /// <summary>
    /// Whether an outstanding proposal removes a subtree that contains the path, later than the change with the given
    /// <see cref="OutstandingNode.Number"/>. The number 0 stands for the node in the applied tree.
    /// </summary>
    private bool IsRemovedAfter(long number, ReadOnlySpan<byte> path)
    {
        if (_removals.Count == 0)
        {
            return false;
        }

        var removals = _removals.GetAlternateLookup<ReadOnlySpan<byte>>();
        while (path.LastIndexOf((byte)'/') is > 0 and var slash)
        {
            path = path[..slash];
            if (removals.TryGetValue(path, out var removal) && removal.Number > number)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Finds the descendants that the applied tree does not have, or that were removed with a subtree and created again.</summary>
    /// <param name="top">The node.</param>
    /// <param name="isChanged">Whether a proposal changes any descendant.</param>
    private List<ReadOnlyMemory<byte>> FindNewDescendants(ReadOnlySpan<byte> top, out bool isChanged)
    {
        // The loops below compare paths. Ten comparisons count as one visit, because they take about as long.
        Visited += (_views.EnsureCapacity(0) + _removals.Count) / 10;
        isChanged = false;
        foreach (var removed in _removals.Keys)
        {
            isChanged |= removed.Span.SequenceEqual(top) || NodeStore.IsBelow(removed.Span, top);
        }

        var found = new List<ReadOnlyMemory<byte>>();
        foreach (var (path, view) in _views)
        {
            var span = path.Span;
            if (!NodeStore.IsBelow(span, top))
            {
                continue;
            }

            isChanged = true;
            if (view.Exists && (IsRemovedAfter(0, span) || !tree().TryFind(span, out _)) && !IsRemovedAfter(view.Number, span))
            {
                found.Add(path);
            }
        }

        found.Sort(static (a, b) => b.Span.SequenceCompareTo(a.Span));
        return found;
    }

    private bool IsOwned(ReadOnlySpan<byte> path, long sessionId) =>
        TryGet(path, out var view) && view.Kind == NodeKind.Ephemeral && view.Lifetime == sessionId;

    private Deque<ReadOnlyMemory<byte>> QueueOf(long sessionId)
    {
        if (!_createdBy.TryGetValue(sessionId, out var deque))
        {
            _createdBy.Add(sessionId, deque = _spareRings.TryPop(out var spare) ? spare : new Deque<ReadOnlyMemory<byte>>());
        }

        return deque;
    }

    private void DropIfEmpty(long sessionId, Deque<ReadOnlyMemory<byte>> deque)
    {
        if (deque.Count == 0)
        {
            _createdBy.Remove(sessionId);
            if (_spareRings.Count < 64)
            {
                _spareRings.Push(deque);
            }
        }
    }

    private readonly record struct Change(Zxid Zxid, ReadOnlyMemory<byte> Path, long CreatedFor);

    private readonly record struct Undo(ReadOnlyMemory<byte> Path, OutstandingNode Before, bool Known);

    /// <param name="Zxid">The proposal.</param>
    /// <param name="Number">The sequence number of the removal among all changes. Later changes may create nodes of the subtree again.</param>
    private readonly record struct SubtreeRemoval(Zxid Zxid, long Number);
}

/// <summary>Receives a node of a subtree.</summary>
/// <param name="path">Its path, valid during the call.</param>
/// <param name="acl">Its ACL.</param>
/// <param name="dataLength">The length of its data.</param>
/// <returns>Whether to continue.</returns>
internal delegate bool DescendantVisitor(ReadOnlySpan<byte> path, AclList acl, int dataLength);

/// <summary>The properties of a node that request preparation needs, as they will be after all outstanding proposals.</summary>
internal struct OutstandingNode
{
    /// <summary>The last proposal that changes the node; <see cref="Zxid.Zero"/> when the applied tree already has it in this form.</summary>
    public Zxid Zxid;

    /// <summary>The sequence number of the node's last outstanding change; 0 when the applied tree already has the node in this form.</summary>
    public long Number;

    public bool Exists;
    public NodeKind Kind;
    public long Czxid;
    public long Mzxid;
    public long Pzxid;
    public long Ctime;
    public int Version;
    public int AVersion;
    public int CVersion;
    public int Children;

    /// <summary>The owner of an ephemeral node, or the time to live of a TTL node in ms.</summary>
    public long Lifetime;

    public long Mtime;
    public int DataLength;
    public AclList Acl;

    /// <summary>The stat as clients see it.</summary>
    public readonly Stat Stat => new(
        Czxid,
        Mzxid,
        Ctime,
        Mtime,
        Version,
        unchecked((CVersion * 2) - Children),
        AVersion,
        Kind == NodeKind.Ephemeral ? Lifetime : 0,
        DataLength,
        Children,
        Pzxid);

    /// <inheritdoc cref="Placeholder.IsUnwritten"/>
    public readonly bool IsUnwritten => Placeholder.IsUnwritten(Kind, Lifetime, Stat);

    public static OutstandingNode Of(NodeRef node)
    {
        var stat = node.Stat;
        return new OutstandingNode
        {
            Exists = true,
            Kind = node.StoredKind,
            Czxid = stat.Czxid,
            Mzxid = stat.Mzxid,
            Pzxid = stat.Pzxid,
            Ctime = stat.Ctime,
            Version = stat.Version,
            AVersion = stat.AVersion,
            CVersion = node.InternalCVersion,
            Children = stat.NumChildren,
            Lifetime = node.StoredLifetime,
            Mtime = stat.Mtime,
            DataLength = stat.DataLength,
            Acl = node.Acl,
        };
    }
}
