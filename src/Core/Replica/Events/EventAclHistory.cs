using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica.Events;

/// <summary>
/// Records the ACLs that applied to watch events when the events occurred. Replaying events from the log needs these ACLs, because the log does not record
/// a node's ACL when the node is changed or deleted. Only ACLs that restrict reading are kept, so a tree that everyone may read costs nothing. Each
/// distinct ACL is stored once, and the number of events and the size of the ACLs are limited. The history is not part of snapshots: after a start, it
/// begins when the tree is exact (no longer fuzzy).
/// </summary>
/// <param name="since">The ACLs of events of all transactions after this one are known.</param>
/// <param name="max">The maximum number of events with an ACL that restricts reading.</param>
/// <param name="maxBytes">
/// The maximum size of the encoded ACLs in bytes. The limit is needed because one ACL may have 4,096 entries, and is kept here even after its nodes are
/// deleted.
/// </param>
internal sealed class EventAclHistory(Zxid since, int max = 100_000, int maxBytes = 8 * 1024 * 1024) : ITreeChangeListener
{
    private readonly Deque<(WatchEventPosition At, int Acl)> _restricted = new();
    private readonly ReferenceCountedAclCache _acls = new();
    private WatchEventSequencer _ordinals;
    private ITreeChangeListener? _next;

    /// <summary>The ACLs of events of all transactions after this one are known.</summary>
    public Zxid Since { get; private set; } = since;

    /// <summary>
    /// Creates the history of a tree that was restored or imported. The history begins when the tree is exact. Before that, a fuzzy copy may have later ACLs than those that applied to a replayed transaction.
    /// </summary>
    public static EventAclHistory Of(DataTree tree) => new(tree.LastApplied > tree.FuzzyUntil ? tree.LastApplied : tree.FuzzyUntil);

    /// <summary>Inserts this history before another listener, for one transaction.</summary>
    public ITreeChangeListener Before(ITreeChangeListener? next)
    {
        _next = next;
        return this;
    }

    /// <summary>The ACL that applied to an event after <see cref="Since"/>, or an ACL that everyone may read.</summary>
    public AclList At(WatchEventPosition at)
    {
        int low = 0, high = _restricted.Count;
        while (low < high)
        {
            var middle = (low + high) >>> 1;
            if (_restricted[middle].At < at)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low < _restricted.Count && _restricted[low].At == at ? _acls[_restricted[low].Acl] : AclList.ReadOnly;
    }

    public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent)
    {
        Note(zxid, node.Acl);
        Note(zxid, parent.Acl);
        _next?.NodeCreated(zxid, type, node, parent);
    }

    public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent)
    {
        Note(zxid, acl);
        Note(zxid, parent.Acl);
        _next?.NodeDeleted(zxid, type, path, acl, parent);
    }

    public bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count)
    {
        if (_next?.TryDescendantsDeleted(zxid, top, count) == false)
        {
            return false;
        }

        _ordinals.Skip(zxid, count * WatchManager.EventsOfDeletion);
        return true;
    }

    public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node)
    {
        Note(zxid, node.Acl);
        _next?.NodeDataChanged(zxid, type, node);
    }

    public void NodeAclChanged(Zxid zxid, NodeRef node) => _next?.NodeAclChanged(zxid, node);

    public void Checked(Zxid zxid, ReadOnlySpan<byte> path) => _next?.Checked(zxid, path);

    public void Failed(Zxid zxid, ErrorCode code) => _next?.Failed(zxid, code);

    private void Note(Zxid zxid, AclList acl)
    {
        var at = _ordinals.Next(zxid);
        if (AclChecker.Allows(acl, Permissions.Read, Credentials.None))
        {
            return;
        }

        var id = _acls.Intern(acl);
        _acls.Acquire(id);
        _restricted.Add((at, id));
        while (_restricted.Count > max || (_acls.EncodedBytes > maxBytes && _restricted.Count > 1))
        {
            var first = _restricted.RemoveFirst();
            _acls.Release(first.Acl);
            Since = first.At.Zxid;
        }
    }
}
