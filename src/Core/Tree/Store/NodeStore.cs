using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using GrainKeeper.Common;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// The nodes of a tree: structs in chunked arrays, found by a hash of their full path. Node numbers link them to parent, first child and siblings.
/// Node 0 is the root. This class does not interpret transactions.
/// </summary>
internal sealed partial class NodeStore
{
    public const int None = -1;

    private const int MinBarrierName = 48;

    private readonly PathTable _paths = new();
    private readonly ChunkedArray<TreeNode> _nodes = new();
    private readonly ValueArena _values = new();
    private readonly ReferenceCountedAclCache _acls = new();
    private readonly AutoDeletedNodes _specials = new();
    private readonly NodeExtensionTable _changed = new();
    private SortedChildrenCache? _orders;
    private ChildListCache? _lists;
    private long _dataBytes;

    /// <summary>Creates a store that contains a root with an open ACL.</summary>
    public NodeStore()
    {
        var root = Add("/"u8);
        SetValues(root, [], false, _acls.Intern(AclList.Open.Encoded), NodeKind.Persistent, 0);
    }

    /// <summary>The hash of the tree while it is compared with ZooKeeper's; otherwise null.</summary>
    public ZooKeeperTreeHash? Hash { get; set; }

    /// <summary>The hash that replicas compare; null until it is begun.</summary>
    public TreeDigest? Digest { get; set; }

    public int Count => _paths.Count - _detachedNodes;

    public int HighWater => _paths.HighWater;

    public long DataBytes => _dataBytes + _paths.Bytes - _detachedBytes;

    /// <summary>The size in bytes of all node arrays, including free entries.</summary>
    public long ReservedBytes => _paths.ReservedBytes + _nodes.Bytes + _changed.ReservedBytes + _specials.ReservedBytes + _values.ReservedBytes;

    public ReferenceCountedAclCache Acls => _acls;

    public AutoDeletedNodes AutoDeleted => _specials;

    /// <summary>The nodes that are named like commit barriers. Some may no longer be <see cref="IsLive"/>.</summary>
    public HashSet<int> Barriers { get; } = [];

    /// <summary>The parent of the records of programs' transactions, relative to a chroot.</summary>
    public static ReadOnlySpan<byte> RecordsPath => "/grainkeeper/transactions"u8;

    /// <summary>The nodes whose paths end with <see cref="RecordsPath"/>. Some may no longer be live.</summary>
    public HashSet<int> RecordParents { get; } = [];

    /// <summary>The last deleted children of the <see cref="RecordParents"/>.</summary>
    public RemovedRecords RemovedRecords => field ??= new();

    public ref TreeNode this[int index] => ref _nodes[index];

    /// <summary>The sorted children of those nodes for which they were requested.</summary>
    public SortedChildrenCache SortedChildren => _orders ??= new SortedChildrenCache(this);

    /// <summary>The encoded children of those nodes that are listed repeatedly.</summary>
    public ChildListCache ChildLists => _lists ??= new ChildListCache(this);

    public static ReadOnlySpan<byte> ParentPath(ReadOnlySpan<byte> path)
    {
        var slash = path.LastIndexOf((byte)'/');
        return slash <= 0 ? "/"u8 : path[..slash];
    }

    /// <summary>Whether a path is that of a descendant of a node other than the root.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool IsBelow(ReadOnlySpan<byte> path, ReadOnlySpan<byte> top) => path.Length > top.Length && path[top.Length] == (byte)'/' && path.StartsWith(top);

    /// <summary>Prefetches the paths and stat values of the nodes with these hashes; see <see cref="NodePrefetcher"/>.</summary>
    /// <param name="hashes">The <see cref="PathHash"/> of up to <see cref="NodePrefetcher.BatchSize"/> paths.</param>
    /// <param name="withData">Whether the first bytes of their data are prefetched too.</param>
    /// <param name="willChange">
    /// Whether the nodes are about to change. For a node without a <see cref="NodeExtension"/>, the entry that it will get is then prefetched too.
    /// </param>
    public void Prefetch(ReadOnlySpan<uint> hashes, bool withData, bool willChange)
    {
        foreach (var hash in hashes)
        {
            _paths.PrefetchBucket(hash);
        }

        foreach (var hash in hashes)
        {
            CacheLine.PrefetchWhole(in _nodes[_paths.PrefetchEntry(hash)]);
        }

        // Cache misses overlap only if few instructions lie between them, so each part has its own loop.
        Span<int> found = stackalloc int[NodePrefetcher.BatchSize];
        var count = 0;
        foreach (var hash in hashes)
        {
            if (_paths.FindByHash(hash) is >= 0 and var index)
            {
                found[count++] = index;
            }
        }

        foreach (var index in found[..count])
        {
            CacheLine.PrefetchStart(_paths.PathOf(index));
        }

        foreach (var index in found[..count])
        {
            if (willChange && _nodes[index].Extra <= 0)
            {
                _changed.PrefetchUnused(index);
            }
            else
            {
                PrefetchExtension(index);
            }
        }

        foreach (var index in found[..(withData ? count : 0)])
        {
            CacheLine.PrefetchStart(DataOf(index));
        }
    }

    /// <summary>Prefetches the <see cref="NodeExtension"/> of a node, if it has one. The node number may be unused.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void PrefetchExtension(int index)
    {
        if (_nodes[index].Extra is > 0 and var extra)
        {
            CacheLine.PrefetchWhole(in _changed[extra]);
        }
    }

    public bool IsLive(int index) => _paths.IsLive(index) && (_detached.Count == 0 || IsAttached(index));

    /// <summary>Whether a number belongs to a node, which may be deleted but not freed yet.</summary>
    public bool IsAllocated(int index) => _paths.IsLive(index);

    public int Find(ReadOnlySpan<byte> path)
    {
        var index = _paths.Find(path);
        return index < 0 || _detached.Count == 0 || IsAttached(index) ? index : None;
    }

    public ReadOnlySpan<byte> PathOf(int index) => _paths.PathOf(index);

    public ReadOnlySpan<byte> NameOf(int index)
    {
        var parent = _nodes[index].Parent;
        return _paths.PathOf(index)[(parent <= 0 ? 1 : _paths.LengthOf(parent) + 1)..];
    }

    public AclList AclOf(int index) => _acls[_nodes[index].Acl];

    /// <summary>Adds a node without links and values. The path must not exist.</summary>
    public int Add(ReadOnlySpan<byte> path)
    {
        var index = FindOrAdd(path, out var added);
        Invariant.That(added, $"node {index} already exists");
        return index;
    }

    /// <summary>Finds the node of a path, or adds a new one without links and values.</summary>
    public int FindOrAdd(ReadOnlySpan<byte> path, out bool added)
    {
        var index = _paths.FindOrAdd(path, out added);
        if (!added && _detached.Count > 0 && !IsAttached(index))
        {
            _paths.Hide(index);
            index = _paths.FindOrAdd(path, out added);
        }

        if (added)
        {
            _nodes.EnsureCapacity(_paths.HighWater);
            _nodes[index] = new TreeNode { NullableLength = -1, Acl = None, Parent = None, NextSibling = None, PreviousSibling = None };
        }

        return index;
    }

    /// <summary>The child that was added last, or −1.</summary>
    public int FirstChildOf(int index)
    {
        var extra = _nodes[index].Extra;
        return extra > 0 ? _changed[extra].FirstChild : None;
    }

    public int NumChildrenOf(int index)
    {
        var extra = _nodes[index].Extra;
        return extra > 0 ? _changed[extra].NumChildren : 0;
    }

    /// <summary>The values that may have changed since the node was created. For an unchanged node they are derived from its creation.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public NodeExtension ExtensionOf(int index)
    {
        ref var node = ref _nodes[index];
        return node.Extra > 0
            ? _changed[node.Extra]
            : new NodeExtension { Mzxid = node.Czxid, Pzxid = node.Czxid, Mtime = node.Ctime, AutoDeletedEntry = -node.Extra, FirstChild = None };
    }

    /// <summary>Like <see cref="ExtensionOf"/>, but the values can be modified. The reference is valid until another node changes.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ref NodeExtension GetOrAddExtension(int index)
    {
        ref var node = ref _nodes[index];
        if (node.Extra <= 0)
        {
            node.Extra = _changed.Add(index, ExtensionOf(index));
        }

        return ref _changed[node.Extra];
    }

    /// <summary>The stat values of a node.</summary>
    public PersistedStat StatOf(int index)
    {
        ref var node = ref _nodes[index];
        var changes = ExtensionOf(index);
        return new PersistedStat(node.Czxid, changes.Mzxid, changes.Pzxid, node.Ctime, changes.Mtime, changes.Version, changes.CVersion, changes.AVersion);
    }

    /// <summary>Sets all stat values of a node. Its children are unchanged.</summary>
    public void SetStat(int index, in PersistedStat numbers)
    {
        ref var node = ref _nodes[index];
        (node.Czxid, node.Ctime) = (numbers.Czxid, numbers.Ctime);
        if (node.Extra <= 0 && numbers.IsUnchanged)
        {
            return;
        }

        ref var changes = ref GetOrAddExtension(index);
        (changes.Mzxid, changes.Pzxid, changes.Mtime) = (numbers.Mzxid, numbers.Pzxid, numbers.Mtime);
        (changes.Version, changes.CVersion, changes.AVersion) = (numbers.Version, numbers.CVersion, numbers.AVersion);
    }

    /// <summary>The data of a node. The span is valid until the next change of any node.</summary>
    public ReadOnlySpan<byte> DataOf(int index)
    {
        ref var node = ref _nodes[index];
        return _values.Get(node.Data, node.DataLength);
    }

    /// <summary>Sets the data, ACL and kind of a node.</summary>
    public void SetValues(int index, ReadOnlySpan<byte> data, bool dataIsNull, int acl, NodeKind kind, long lifetime)
    {
        SetAcl(index, acl);
        SetData(index, data, dataIsNull);
        SetKind(index, kind, lifetime);
    }

    /// <summary>Sets the data of a node.</summary>
    /// <param name="index">The node.</param>
    /// <param name="data">The data, which is copied. It must not belong to a node of this store.</param>
    /// <param name="isNull">Whether the data is null rather than empty.</param>
    public void SetData(int index, ReadOnlySpan<byte> data, bool isNull)
    {
        ref var node = ref _nodes[index];
        var before = node.DataLength;
        if (before == 0 || data.IsEmpty || !_values.TryReplace(node.Data, before, data))
        {
            if (before > 0 && _values.Remove(node.Data, before) is >= 0 and var moved)
            {
                _nodes[moved].Data = node.Data;
            }

            node.Data = data.IsEmpty ? 0 : _values.Add(data, index);
        }

        node.NullableLength = isNull ? -1 : data.Length;
        _dataBytes += data.Length - before;
        if (data.Length != before && node.Parent > 0)
        {
            AddToTotals(node.Parent, 0, data.Length - before);
        }
    }

    /// <summary>Sets the ACL of a node by its number in <see cref="Acls"/>.</summary>
    public void SetAcl(int index, int acl)
    {
        ref var node = ref _nodes[index];
        _acls.Acquire(acl);
        if (node.Acl != None)
        {
            _acls.Release(node.Acl);
        }

        node.Acl = acl;
    }

    public void SetKind(int index, NodeKind kind, long lifetime)
    {
        var special = SpecialOf(index);
        if (special != 0)
        {
            _specials.Remove(special);
        }

        special = kind == NodeKind.Persistent ? 0 : _specials.Add(index, kind, lifetime);
        ref var node = ref _nodes[index];
        if (node.Extra > 0)
        {
            _changed[node.Extra].AutoDeletedEntry = special;
        }
        else
        {
            node.Extra = -special;
        }
    }

    public NodeKind KindOf(int index)
    {
        var special = SpecialOf(index);
        return special == 0 ? NodeKind.Persistent : _specials[special].Kind;
    }

    public long LifetimeOf(int index)
    {
        var special = SpecialOf(index);
        return special == 0 ? 0 : _specials[special].Value;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void Link(int parent, int child)
    {
        ref var siblings = ref GetOrAddExtension(parent);
        ref var node = ref _nodes[child];
        node.Parent = parent;
        node.NextSibling = siblings.FirstChild;
        if (siblings.FirstChild != None)
        {
            _nodes[siblings.FirstChild].PreviousSibling = child;
        }

        siblings.FirstChild = child;
        siblings.NumChildren++;
        AddSubtreeToTotals(child, 1);
        _orders?.Added(parent, child);
        _lists?.Forget(parent);
        if (_paths.LengthOf(child) > MinBarrierName && NameOf(child) is { Length: >= MinBarrierName } name
            && LockQueue.IsBarrierName(name) && name[36] == '-' && Guid.TryParse(name[4..36], out _))
        {
            Barriers.Add(child);
        }
        else if (_paths.LengthOf(child) >= RecordsPath.Length && PathOf(child).EndsWith(RecordsPath))
        {
            RecordParents.Add(child);
        }
    }

    /// <summary>Removes a node that has no children.</summary>
    public void Remove(int index)
    {
        Hash?.Remove(index);
        Free(index);
    }

    /// <summary>Removes a node and all its descendants.</summary>
    public void RemoveSubtree(int index)
    {
        var at = index;
        while (true)
        {
            var child = FirstChildOf(at);
            if (child != None)
            {
                at = child;
                continue;
            }

            var parent = _nodes[at].Parent;
            Remove(at);
            if (at == index)
            {
                return;
            }

            at = parent;
        }
    }

    /// <summary>The next node of a subtree, parents before their children, or −1.</summary>
    public int Next(int index, int top)
    {
        if (FirstChildOf(index) is not None and var child)
        {
            return child;
        }

        for (; index != top; index = _nodes[index].Parent)
        {
            if (_nodes[index].NextSibling is not None and var sibling)
            {
                return sibling;
            }
        }

        return None;
    }

    private void Free(int index)
    {
        ref var node = ref _nodes[index];
        Invariant.That(FirstChildOf(index) == None, $"a node with {NumChildrenOf(index)} children is removed");
        Digest?.Remove(index);
        Barriers.Remove(index);
        RecordParents.Remove(index);
        _orders?.Forget(index);
        if (node.Parent != None)
        {
            _orders?.Removed(node.Parent, index);
            Unlink(index);
        }

        SetData(index, default, isNull: true);
        SetKind(index, NodeKind.Persistent, 0);
        _acls.Release(node.Acl);
        if (node.Extra > 0)
        {
            _changed.Remove(index, node.Extra);
        }

        _paths.Remove(index);
        node = default;
    }

    private int SpecialOf(int index)
    {
        var extra = _nodes[index].Extra;
        return extra > 0 ? _changed[extra].AutoDeletedEntry : -extra;
    }

    private void Unlink(int index)
    {
        AddSubtreeToTotals(index, -1);
        ref var node = ref _nodes[index];
        ref var siblings = ref _changed[_nodes[node.Parent].Extra];
        if (node.PreviousSibling != None)
        {
            _nodes[node.PreviousSibling].NextSibling = node.NextSibling;
        }
        else
        {
            siblings.FirstChild = node.NextSibling;
        }

        if (node.NextSibling != None)
        {
            _nodes[node.NextSibling].PreviousSibling = node.PreviousSibling;
        }

        siblings.NumChildren--;
        _lists?.Forget(node.Parent);
        node.Parent = node.NextSibling = node.PreviousSibling = None;
    }
}

/// <summary>The values that every node has in addition to its path: 44 bytes. Links are node numbers, or −1.</summary>
[StructLayout(LayoutKind.Sequential, Pack = sizeof(int))]
internal struct TreeNode
{
    /// <summary>The handle of the data in <see cref="ValueArena"/>; undefined without data.</summary>
    public int Data;

    /// <summary>The length of the data in bytes; -1 if the data is null.</summary>
    public int NullableLength;
    public long Czxid;
    public long Ctime;
    public int Acl;
    public int Parent;
    public int NextSibling;
    public int PreviousSibling;

    /// <summary>
    /// If positive, the entry in <see cref="NodeExtensionTable"/>. For a node that is unchanged since its creation, the negative number of its entry
    /// in <see cref="AutoDeletedNodes"/>, or 0 if it is persistent.
    /// </summary>
    public int Extra;

    /// <summary>The length of the data in bytes; 0 if the data is null.</summary>
    public readonly int DataLength => Math.Max(NullableLength, 0);
}

/// <summary>The stat values that a tree stores for a node, as ZooKeeper persists them (zookeeper.jute, <c>StatPersisted</c>).</summary>
/// <param name="Czxid">The transaction that created the node.</param>
/// <param name="Mzxid">The transaction that last changed its data.</param>
/// <param name="Pzxid">The transaction that last created or deleted a child.</param>
/// <param name="Ctime">The time of creation, in ms since the Unix epoch.</param>
/// <param name="Mtime">The time of the last change of its data.</param>
/// <param name="Version">The number of changes of its data.</param>
/// <param name="CVersion">
/// The number of children ever created, which is also the next sequence number. The cversion that clients see also counts each deletion of a child.
/// </param>
/// <param name="AVersion">The number of changes of its ACL.</param>
internal readonly record struct PersistedStat(
    long Czxid, long Mzxid, long Pzxid, long Ctime, long Mtime, int Version, int CVersion, int AVersion)
{
    /// <summary>Whether these are the values of a new node.</summary>
    internal bool IsUnchanged
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => Mzxid == Czxid && Pzxid == Czxid && Mtime == Ctime && (Version | CVersion | AVersion) == 0;
    }

    /// <summary>The values of a new node.</summary>
    internal static PersistedStat Created(long zxid, long time) => new(zxid, zxid, zxid, time, time, 0, 0, 0);
}
