using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// A node of a <see cref="DataTree"/>. The reference and its spans are valid until the next change of the tree.
/// </summary>
internal readonly struct NodeRef
{
    private readonly NodeStore _store;
    private readonly int _index;

    internal NodeRef(NodeStore store, int index)
    {
        _store = store;
        _index = index;
    }

    /// <summary>The full path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path => _store.PathOf(_index);

    /// <summary>The last segment of the path in UTF-8; empty for the root.</summary>
    public ReadOnlySpan<byte> Name => _store.NameOf(_index);

    /// <summary>The stat as clients see it.</summary>
    public Stat Stat
    {
        get
        {
            ref var node = ref _store[_index];
            var changes = _store.ExtensionOf(_index);
            return new Stat(
                node.Czxid,
                changes.Mzxid,
                node.Ctime,
                changes.Mtime,
                changes.Version,
                unchecked((changes.CVersion * 2) - changes.NumChildren),
                changes.AVersion,
                EphemeralOwner,
                node.DataLength,
                changes.NumChildren,
                changes.Pzxid);
        }
    }

    /// <summary>The transaction that last changed the data.</summary>
    public Zxid Mzxid => new(_store.ExtensionOf(_index).Mzxid);

    /// <summary>The transaction that last created or deleted a child.</summary>
    public Zxid Pzxid => new(_store.ExtensionOf(_index).Pzxid);

    /// <summary>
    /// The number of children ever created, which is also the next sequence number. The cversion that clients see is twice this value minus
    /// <see cref="NumChildren"/>.
    /// </summary>
    public int InternalCVersion => _store.ExtensionOf(_index).CVersion;

    /// <summary>The number of children.</summary>
    public int NumChildren => _store.NumChildrenOf(_index);

    /// <summary>The data; empty if it is null.</summary>
    public ReadOnlySpan<byte> Data => _store.DataOf(_index);

    /// <summary>Whether the data is null rather than empty.</summary>
    public bool DataIsNull => _store[_index].NullableLength < 0;

    /// <summary>The ACL.</summary>
    public AclList Acl => _store.AclOf(_index);

    /// <summary>The lifetime of the node.</summary>
    public NodeKind Kind => Placeholder.VisibleKind(StoredKind, StoredLifetime);

    /// <summary>The kind in logs and snapshots, which differs for a <see cref="Placeholder"/>.</summary>
    internal NodeKind StoredKind => _store.KindOf(_index);

    /// <summary>The owner or time to live that belongs to <see cref="StoredKind"/>.</summary>
    internal long StoredLifetime => _store.LifetimeOf(_index);

    /// <summary>The owning session of an ephemeral node, otherwise 0.</summary>
    public long EphemeralOwner => StoredKind == NodeKind.Ephemeral ? _store.LifetimeOf(_index) : 0;

    /// <summary>The time to live of a TTL node in milliseconds, otherwise 0.</summary>
    public long Ttl => Kind == NodeKind.Ttl ? _store.LifetimeOf(_index) : 0;

    /// <summary>Whether this is the root.</summary>
    public bool IsRoot => _index == 0;

    /// <summary>The parent.</summary>
    /// <exception cref="InvariantViolationException">The node is the root.</exception>
    public NodeRef Parent
    {
        get
        {
            Invariant.That(!IsRoot, "the root has no parent");
            return new NodeRef(_store, _store[_index].Parent);
        }
    }

    /// <summary>The children, in no particular order.</summary>
    public NodeList Children => NodeList.Children(_store, _index);

    /// <inheritdoc cref="ChildListCache.Find"/>
    internal ReadOnlySpan<byte> FindEncodedChildren() => _store.ChildLists.Find(_index);
}
