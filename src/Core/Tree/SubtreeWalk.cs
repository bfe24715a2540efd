namespace GrainKeeper.Core.Tree;

/// <summary>
/// Enumerates the descendants of a node in order: parents before their children, siblings by the bytes of their names. It can start after any path,
/// even one that does not exist. It is valid until the tree changes.
/// </summary>
/// <param name="store">The nodes.</param>
/// <param name="mayEnter">Whether the children of a node with this ACL may be listed.</param>
internal sealed class SubtreeWalk(NodeStore store, Func<AclList, bool> mayEnter)
{
    private readonly Stack<(SortedChildren Order, ChildPosition Place)> _levels = new();

    // The last returned node, if its children come next.
    private int _entering = NodeStore.None;

    /// <summary>Whether <see cref="Next"/> would first have to sort very many children.</summary>
    public bool NeedsSteps => _entering != NodeStore.None && store.SortedChildren.NeedsSteps(_entering);

    /// <summary>Starts an enumeration.</summary>
    /// <param name="top">The node. Listing its children must be permitted.</param>
    /// <param name="prefix">The prefix that the names of its children must have.</param>
    /// <param name="after">
    /// The path after which to start, relative to <paramref name="top"/> and without a leading slash; empty to start at the beginning.
    /// </param>
    public void Begin(int top, ReadOnlySpan<byte> prefix, ReadOnlySpan<byte> after)
    {
        _levels.Clear();
        _entering = NodeStore.None;
        var node = top;
        if (after.SequenceCompareTo(prefix) < 0)
        {
            var order = store.SortedChildren.Of(top);
            _levels.Push((order, order.From(prefix)));
            return;
        }

        while (after.Length > 0)
        {
            var slash = after.IndexOf((byte)'/');
            var name = slash < 0 ? after : after[..slash];
            after = slash < 0 ? default : after[(slash + 1)..];
            var order = store.SortedChildren.Of(node);
            var place = order.From(name);
            var child = order.At(ref place);
            var exists = child != NodeStore.None && store.NameOf(child).SequenceEqual(name);
            if (exists)
            {
                place.Index++;
            }

            _levels.Push((order, place));
            if (!exists || !mayEnter(store.AclOf(child)))
            {
                return;
            }

            node = child;
        }

        Enter(node);
    }

    /// <summary>Returns the next node, or −1.</summary>
    /// <param name="prefix">The same prefix as at the start.</param>
    public int Next(ReadOnlySpan<byte> prefix)
    {
        if (_entering != NodeStore.None)
        {
            Enter(_entering);
            _entering = NodeStore.None;
        }

        while (_levels.TryPop(out var level))
        {
            var child = level.Order.At(ref level.Place);
            if (child == NodeStore.None)
            {
                continue;
            }

            if (_levels.Count == 0 && !store.NameOf(child).StartsWith(prefix))
            {
                return NodeStore.None;
            }

            level.Place.Index++;
            _levels.Push(level);
            if (store.NumChildrenOf(child) > 0 && mayEnter(store.AclOf(child)))
            {
                _entering = child;
            }

            return child;
        }

        return NodeStore.None;
    }

    private void Enter(int node)
    {
        var order = store.SortedChildren.Of(node);
        _levels.Push((order, order.From(default)));
    }
}
