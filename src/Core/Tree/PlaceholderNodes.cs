using GrainKeeper.Common.Tree;

namespace GrainKeeper.Core.Tree;

/// <summary>Applies the rules of <see cref="Placeholder"/> to the nodes of a tree.</summary>
internal static class PlaceholderNodes
{
    /// <summary>Whether the leader will delete a node after its present children, so that a copy may omit it.</summary>
    public static bool IsOnlyForLocks(this NodeRef node)
    {
        var (lifetime, stat) = (node.StoredKind == NodeKind.Ttl ? node.StoredLifetime : 0, node.Stat);
        if (!Placeholder.Is(node.StoredKind, lifetime) || !Placeholder.IsUnwritten(node.StoredKind, lifetime, stat)
            || (Placeholder.HasParentChanged(lifetime, node.Parent.Stat.AVersion) && !node.Parent.Acl.Equals(node.Acl)))
        {
            return false;
        }

        // An ancestor is deleted only together with a lock.
        var children = node.Children.GetEnumerator();
        return !Placeholder.IsAncestor(lifetime) || stat.Pzxid == stat.Czxid
            || (children.MoveNext() && children.Current is { StoredKind: NodeKind.Ttl } child
                && Placeholder.Is(child.StoredKind, child.StoredLifetime));
    }
}
