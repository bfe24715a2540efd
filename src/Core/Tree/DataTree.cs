using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// The tree of nodes. Only committed transactions change it, in zxid order; reads take place between them. A new tree contains <c>/</c>,
/// <c>/zookeeper</c>, <c>/zookeeper/quota</c>, <c>/zookeeper/config</c> and <c>/zookeeper/trees</c>.
/// </summary>
internal sealed class DataTree
{
    /// <summary>The approximate size of a node in bytes, without its path and data.</summary>
    public const int BytesOfNode = 100;

    /// <summary>The number of entries that one call of <see cref="FindCollectable"/> examines, so that it does not delay requests for long.</summary>
    private const int CollectorStep = 250_000;

    /// <summary>The number of nodes that <see cref="FreeDeleted"/> frees, in less than half a millisecond.</summary>
    private const int FreeBatchSize = 1_000;

    private NodeStore _store;
    private TxnApplier _applier;
    private int _collectorNext = 1;

    /// <summary>Creates a new tree.</summary>
    public DataTree()
        : this(new NodeStore(), default, default)
    {
        AddInitial("/zookeeper"u8, AclList.Open);
        AddInitial("/zookeeper/quota"u8, AclList.Open);
        AddInitial("/zookeeper/config"u8, AclList.ReadOnly);
        AddInitial("/zookeeper/trees"u8, AclList.ReadOnly);

        // As in ZooKeeper, the config node starts with the ACL version -1 instead of 0.
        _store.GetOrAddExtension(_store.Find("/zookeeper/config"u8)).AVersion = -1;
    }

    internal DataTree(NodeStore store, Zxid lastApplied, Zxid fuzzyUntil)
    {
        _store = store;
        Quotas = new QuotaTracker(store);
        _applier = new TxnApplier(store, Quotas);
        LastApplied = lastApplied;
        FuzzyUntil = fuzzyUntil;
        if (IsExact)
        {
            Quotas.Recompute();
        }
    }

    /// <summary>The last transaction applied.</summary>
    public Zxid LastApplied { get; private set; }

    /// <summary>
    /// After a restore from a fuzzy snapshot: the last transaction that the snapshot may contain in part. Transactions up to it are applied
    /// idempotently, later ones strictly.
    /// </summary>
    public Zxid FuzzyUntil { get; }

    /// <summary>Whether the state is exactly the one after <see cref="LastApplied"/>. Otherwise the tree must not serve clients.</summary>
    public bool IsExact => LastApplied >= FuzzyUntil;

    /// <summary>The number of nodes, including the root.</summary>
    public int Count => _store.Count;

    /// <summary>The size of all paths and data in bytes (ZooKeeper's approximate_data_size).</summary>
    public long DataBytes => _store.DataBytes;

    /// <summary>The size in bytes of the arrays for nodes and paths, including free entries but not data.</summary>
    internal long ReservedBytes => _store.ReservedBytes;

    /// <summary>The root.</summary>
    public NodeRef Root => new(_store, 0);

    /// <summary>The number of different ACLs.</summary>
    public int AclCount => _store.Acls.Count;

    /// <summary>The number of ephemeral nodes of all sessions.</summary>
    public int EphemeralCount => _store.AutoDeleted.CountOf(NodeKind.Ephemeral);

    /// <summary>The sessions that own ephemeral nodes, in ascending order (allocates).</summary>
    public IReadOnlyList<long> SessionsWithEphemerals => [.. _store.AutoDeleted.Sessions.Order()];

    /// <summary>All container nodes.</summary>
    public NodeList Containers => NodeList.OfKind(_store, NodeKind.Container);

    /// <summary>All TTL nodes.</summary>
    public NodeList TtlNodes => NodeList.OfKind(_store, NodeKind.Ttl);

    /// <summary>The subtrees with a quota.</summary>
    internal QuotaTracker Quotas { get; private set; }

    internal NodeStore Store => _store;

    /// <summary>Whether deleted subtrees still take memory.</summary>
    internal bool HasFreeableNodes => _store.DetachedNodes > 0;

    /// <summary>
    /// A deleted subtree with at least this many nodes is removed in one step instead of node by node. <see cref="FreeDeleted"/> frees its
    /// memory later.
    /// </summary>
    internal int SmallestSubtree
    {
        get => _applier.SmallestSubtree;
        set => _applier.SmallestSubtree = value;
    }

    /// <summary>ZooKeeper's hash of this tree; null unless <see cref="BeginHashing"/> was called.</summary>
    internal ulong? Hash => _store.Hash?.Value;

    /// <summary>Computes ZooKeeper's hash of this tree, and from now on updates it with each transaction.</summary>
    internal void BeginHashing()
    {
        _store.FreeDetached(int.MaxValue);
        _store.Hash = new ZooKeeperTreeHash(_store);
    }

    /// <summary>Stops updating the hash.</summary>
    internal void EndHashing() => _store.Hash = null;

    /// <summary>The hash that replicas compare; null before <see cref="ContinueDigest"/> has begun it.</summary>
    internal TreeDigest? Digest => _store.Digest;

    /// <summary>Whether <see cref="FreeDeleted"/> or <see cref="ContinueDigest"/> should be called again.</summary>
    internal bool HasBackgroundWork => HasFreeableNodes || Digest is { IsComplete: false };

    /// <summary>
    /// Begins <see cref="Digest"/> if the tree is exact, and adds further nodes to it. The default amount takes less
    /// than half a millisecond.
    /// </summary>
    internal void ContinueDigest(int bytes = 512 * 1024)
    {
        if (IsExact && Digest is not { IsComplete: true })
        {
            (_store.Digest ??= new TreeDigest(_store)).Continue(bytes);
        }
    }

    /// <summary>Finds a node without allocation.</summary>
    /// <param name="path">The full path in UTF-8.</param>
    /// <param name="node">The node.</param>
    public bool TryFind(ReadOnlySpan<byte> path, out NodeRef node)
    {
        var index = _store.Find(path);
        node = new NodeRef(_store, index);
        return index >= 0;
    }

    /// <summary>The ephemeral nodes of a session.</summary>
    public NodeList EphemeralsOf(long session) => NodeList.OfSession(_store, session);

    /// <summary>Counts all descendants of a node (getAllChildrenNumber).</summary>
    public int CountDescendants(NodeRef node) => _store.CountDescendants(_store.Find(node.Path));

    /// <summary>
    /// Applies a committed transaction. While <paramref name="zxid"/> is at most <see cref="FuzzyUntil"/>, it is applied idempotently. After that it
    /// is applied strictly, and an impossible operation is an invariant violation.
    /// </summary>
    /// <param name="zxid">The zxid of the transaction, greater than <see cref="LastApplied"/>.</param>
    /// <param name="payload">The bytes that <see cref="TxnWriter"/> wrote. The tree keeps no reference to them.</param>
    /// <param name="listener">Receives the changes, or null. While the state is not exact, it receives only changes that had an effect.</param>
    /// <exception cref="FormatException">The payload is corrupt. The tree is unchanged.</exception>
    /// <exception cref="InvariantViolationException">The transaction is impossible in this state.</exception>
    public void Apply(Zxid zxid, ReadOnlySpan<byte> payload, ITreeChangeListener? listener = null)
    {
        Invariant.That(zxid > LastApplied, $"transaction {zxid} comes after {LastApplied} was applied");
        if (zxid > FuzzyUntil && !IsExact)
        {
            // There is no transaction between LastApplied and FuzzyUntil, so the restored state was already exact.
            Quotas.Recompute();
        }

        _applier.Apply(zxid, payload, zxid > FuzzyUntil, listener);
        LastApplied = zxid;
        Digest?.OnApplied(zxid);
        if (zxid == FuzzyUntil)
        {
            Quotas.Recompute();
        }
    }

    /// <summary>
    /// Applies only those operations of a committed transaction whose paths pass a filter. A witness uses this, because it keeps only a few nodes.
    /// </summary>
    /// <exception cref="FormatException">The payload is corrupt. The tree is unchanged.</exception>
    /// <exception cref="InvariantViolationException">One of these operations is impossible in this state.</exception>
    internal void ApplyPart(Zxid zxid, ReadOnlySpan<byte> payload, PathFilter isIncluded, ITreeChangeListener? listener)
    {
        Invariant.That(zxid > LastApplied, $"transaction {zxid} comes after {LastApplied} was applied");
        _applier.ApplyPart(zxid, payload, zxid > FuzzyUntil, isIncluded, listener);
        LastApplied = zxid;
    }

    /// <summary>
    /// Collects the paths of containers that have lost all their children, and of childless TTL nodes unchanged for longer than their time to live
    /// (the rules of ZooKeeper's ContainerManager). Each search continues where the last one ended.
    /// </summary>
    /// <param name="wall">The wall clock, in milliseconds since the Unix epoch.</param>
    /// <param name="max">The maximum number of paths.</param>
    /// <param name="paths">Receives the paths.</param>
    /// <returns>Whether some nodes were not examined. Call again soon in that case.</returns>
    public bool FindCollectable(long wall, int max, List<byte[]> paths)
    {
        var specials = _store.AutoDeleted;
        if (specials.CountOf(NodeKind.Container) + specials.CountOf(NodeKind.Ttl) == 0)
        {
            return false;
        }

        var found = 0;
        for (var looked = 0; looked < CollectorStep && found < max; looked++)
        {
            if (_collectorNext >= specials.HighWater)
            {
                _collectorNext = 1;
                return false;
            }

            ref readonly var entry = ref specials[_collectorNext++];
            if (entry.Node >= 0 && IsCollectable(entry, wall))
            {
                found++;
                paths.Add(_store.PathOf(entry.Node).ToArray());
            }
        }

        return true;
    }

    /// <summary>Frees a part of the memory of deleted subtrees. Call it until <see cref="HasFreeableNodes"/> is false.</summary>
    internal void FreeDeleted()
    {
        _store.FreeDetached(FreeBatchSize);
        if (_store.IsSparse)
        {
            Shrink();
        }
    }

    /// <summary>
    /// Moves the nodes into new tables, if that is possible now. A running snapshot or scan continues in the old ones,
    /// which no longer change: it sees no later transactions, which it may miss anyway.
    /// </summary>
    internal void Shrink()
    {
        if (IsExact && _store.CanCopy)
        {
            _store = _store.Copy();
            Quotas = new QuotaTracker(_store);
            _applier = new TxnApplier(_store, Quotas) { SmallestSubtree = SmallestSubtree };
            Quotas.Recompute();
        }
    }

    /// <summary>Starts a fuzzy snapshot.</summary>
    public TreeStateReader OpenState() => new(this);

    private bool IsCollectable(in AutoDeletedNodes.Entry entry, long wall)
    {
        var changes = _store.ExtensionOf(entry.Node);
        return changes.NumChildren == 0 && entry.Kind switch
        {
            NodeKind.Container => changes.CVersion > 0,
            NodeKind.Ttl when Placeholder.Is(entry.Kind, entry.Value) =>
                Placeholder.IsFound(entry.Value, new NodeRef(_store, entry.Node).Stat, wall),
            NodeKind.Ttl => wall - changes.Mtime > entry.Value,
            _ => false,
        };
    }

    private void AddInitial(ReadOnlySpan<byte> path, AclList acl)
    {
        var parent = _store.Find(NodeStore.ParentPath(path));
        var index = _store.Add(path);
        _store.SetValues(index, [], false, _store.Acls.Intern(acl.Encoded), NodeKind.Persistent, 0);
        _store.Link(parent, index);
    }
}

/// <summary>Selects nodes by their full paths in UTF-8.</summary>
internal delegate bool PathFilter(ReadOnlySpan<byte> path);

/// <summary>
/// Receives the changes of a transaction while it is applied: one call for each operation, in order, directly after the operation. So a node has the
/// values that this operation has set. Spans and handles are valid only during the call. An implementation must not change the tree, and must not
/// throw, because the transaction would be applied in part.
/// </summary>
internal interface ITreeChangeListener
{
    /// <summary>A node was created.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="type">The operation: create, create2, createContainer or createTTL.</param>
    /// <param name="node">The node.</param>
    /// <param name="parent">Its parent.</param>
    void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent);

    /// <summary>A node was deleted.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="type">The operation: delete, deleteContainer, or closeSession, with one call for each node of the session.</param>
    /// <param name="path">The former path.</param>
    /// <param name="acl">The former ACL.</param>
    /// <param name="parent">The parent. If a whole subtree is deleted at once, the parent's stat may not reflect the deletion yet.</param>
    void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent);

    /// <summary>
    /// All descendants of a node are about to be deleted in one step. This is called only if their ACL allowed every client to read them. The deletion of the node itself is
    /// reported next.
    /// </summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="top">The node.</param>
    /// <param name="count">The number of its descendants.</param>
    /// <returns>False if the listener needs a call of <see cref="NodeDeleted"/> for each of them.</returns>
    bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count) => false;

    /// <summary>A node's data was replaced.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="type">The operation: setData or reconfig.</param>
    /// <param name="node">The node.</param>
    void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node);

    /// <summary>A node's ACL was replaced.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="node">The node.</param>
    void NodeAclChanged(Zxid zxid, NodeRef node);

    /// <summary>The same, for a listener that needs the replaced ACL.</summary>
    internal void NodeAclChanged(Zxid zxid, NodeRef node, AclList former) => NodeAclChanged(zxid, node);

    /// <summary>A version was checked within a multi.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="path">The node's path.</param>
    void Checked(Zxid zxid, ReadOnlySpan<byte> path);

    /// <summary>An operation has failed, alone or as part of a multi that failed as a whole.</summary>
    /// <param name="zxid">The transaction.</param>
    /// <param name="code">The error.</param>
    void Failed(Zxid zxid, ErrorCode code);
}

/// <summary>Builds a tree from nodes with all their values, for example from the files of another service. Parents must be added before their children.</summary>
internal sealed class TreeBuilder
{
    private readonly NodeStore _store = new();
    private bool _completed;

    /// <summary>Adds a node. <c>/</c> sets the values of the root, which exists from the start.</summary>
    /// <param name="path">The full path in UTF-8.</param>
    /// <param name="data">The data, or null. The tree takes ownership of the array.</param>
    /// <param name="acl">The ACL.</param>
    /// <param name="kind">The kind of the node, except <see cref="NodeKind.Ephemeral"/>, because a built tree has no sessions.</param>
    /// <param name="timeToLive">The time to live of a TTL node in milliseconds, otherwise 0.</param>
    /// <param name="numbers">The zxids, times and versions.</param>
    /// <exception cref="ArgumentException">The path is invalid or exists already, its parent is missing, or the node is ephemeral.</exception>
    public void Add(ReadOnlySpan<byte> path, byte[]? data, AclList acl, NodeKind kind, long timeToLive, in PersistedStat numbers)
    {
        Require(kind != NodeKind.Ephemeral, path, "is ephemeral");
        Require(!path.IsEmpty && path[0] == (byte)'/' && (path.Length == 1 || path[^1] != (byte)'/'), path, "is not a valid path");
        var index = 0;
        if (path.Length > 1)
        {
            var parent = _store.Find(NodeStore.ParentPath(path));
            Require(parent >= 0, path, "has no parent");
            index = _store.FindOrAdd(path, out var added);
            Require(added, path, "exists twice");
            _store.Link(parent, index);
        }

        _store.SetValues(index, data, data is null, _store.Acls.Intern(acl.Encoded), kind, timeToLive);
        _store.SetStat(index, numbers);
    }

    /// <summary>Adds <c>/zookeeper/config</c> and <c>/zookeeper/trees</c> as in a new tree. <c>/zookeeper</c> must exist.</summary>
    public void AddSystemNodes()
    {
        // As in ZooKeeper, the config node starts with the ACL version -1 instead of 0.
        Add("/zookeeper/config"u8, [], AclList.ReadOnly, NodeKind.Persistent, 0, new PersistedStat { AVersion = -1 });
        Add("/zookeeper/trees"u8, [], AclList.ReadOnly, NodeKind.Persistent, 0, default);
    }

    /// <summary>Returns the tree. The builder cannot be used afterwards.</summary>
    /// <param name="zxid">The last transaction in the tree.</param>
    public DataTree Complete(Zxid zxid)
    {
        Invariant.That(!_completed, "a tree is completed twice");
        _completed = true;
        return new DataTree(_store, zxid, default);
    }

    private static void Require(bool condition, ReadOnlySpan<byte> path, string what)
    {
        if (!condition)
        {
            throw new ArgumentException($"node {Encoding.UTF8.GetString(path)} {what}", nameof(path));
        }
    }
}
