using GrainKeeper.Common;

namespace GrainKeeper.Core.Tree;

/// <content>
/// Removal of large subtrees. The subtree is detached from its parent, so all its nodes disappear at once. Their memory is freed later in small
/// steps, because freeing 100,000 nodes takes 50 ms. Until then the detached nodes keep their numbers and their links to each other. The top of a
/// detached subtree has no parent, so a node exists only if its chain of parents reaches the root.
/// </content>
internal sealed partial class NodeStore
{
    /// <summary>The limit for the number of detached nodes. If it is exceeded, the next removal first frees the excess.</summary>
    private const int MaxDetached = 100_000;

    /// <summary>The limit for the paths and data of detached nodes, in bytes. If it is exceeded, the next removal first frees all detached nodes.</summary>
    private const long MaxDetachedBytes = 64L << 20;

    private readonly List<int> _detached = [];
    private int _detachedNodes;
    private long _detachedBytes;

    /// <summary>The number of removed nodes whose memory is not free yet.</summary>
    public int DetachedNodes => _detachedNodes;

    /// <summary>Measures a subtree.</summary>
    public SubtreeContent Measure(int top)
    {
        var (nodes, hashes, dataBytes, pathBytes, acl, isPlain) = (0, 0UL, 0L, 0L, _nodes[top].Acl, true);
        for (var at = top; at != None; at = Next(at, top))
        {
            ref var node = ref _nodes[at];
            nodes++;
            hashes += _paths.HashOf(at);
            dataBytes += node.DataLength;
            pathBytes += _paths.LengthOf(at);
            acl = acl == node.Acl ? acl : None;
            isPlain &= node.Extra == 0 || (SpecialOf(at) == 0 && _orders is null);
        }

        return new SubtreeContent(nodes, hashes, dataBytes, pathBytes, acl, isPlain);
    }

    /// <summary>Removes a subtree without freeing its memory, which <see cref="FreeDetached"/> does later. <see cref="Hash"/> must be null.</summary>
    public void Detach(int top, in SubtreeContent content)
    {
        Invariant.That(Hash is null, "a subtree is detached from a tree with a hash");
        FreeDetached(_detachedBytes > MaxDetachedBytes ? int.MaxValue : _detachedNodes - MaxDetached);
        for (var at = content.IsPlain ? None : top; at != None; at = Next(at, top))
        {
            if (SpecialOf(at) != 0)
            {
                Digest?.RemoveContent(at);
                SetKind(at, NodeKind.Persistent, 0);
                Digest?.AddContent(at, DataOf(at));
            }

            if (_nodes[at].Extra > 0)
            {
                _orders?.Forget(at);
            }
        }

        _orders?.Removed(_nodes[top].Parent, top);
        Unlink(top);
        _detached.Add(top);
        _detachedNodes += content.Nodes;
        _detachedBytes += content.DataBytes + content.PathBytes;
    }

    /// <summary>Frees the memory of some removed nodes.</summary>
    /// <param name="max">The maximum number of nodes.</param>
    public void FreeDetached(int max)
    {
        for (var at = None; max > 0 && _detached.Count > 0; max--)
        {
            at = at == None ? _detached[^1] : at;
            while (FirstChildOf(at) is not None and var child)
            {
                at = child;
            }

            var parent = _nodes[at].Parent;
            _detachedNodes--;
            _detachedBytes -= _paths.LengthOf(at) + _nodes[at].DataLength;
            Free(at);
            at = parent;
            if (at == None)
            {
                _detached.RemoveAt(_detached.Count - 1);
            }
        }

        Invariant.That(_detached.Count > 0 || (_detachedNodes == 0 && _detachedBytes == 0), $"{_detachedNodes} removed nodes with {_detachedBytes} bytes are lost");
    }

    private bool IsAttached(int index)
    {
        while (index > 0)
        {
            index = _nodes[index].Parent;
        }

        return index == 0;
    }
}

/// <summary>The nodes of a subtree, including its top.</summary>
/// <param name="Nodes">Their number.</param>
/// <param name="Hashes">The sum of the <see cref="PathHash"/> of all paths. It identifies the nodes in any order.</param>
/// <param name="DataBytes">The size of their data in bytes.</param>
/// <param name="PathBytes">The size of their paths in bytes.</param>
/// <param name="Acl">Their ACL, or −1 if they have different ones.</param>
/// <param name="IsPlain">
/// True if certainly no node of the subtree has an entry in <see cref="AutoDeletedNodes"/> or in the <see cref="SortedChildrenCache"/>.
/// </param>
internal readonly record struct SubtreeContent(int Nodes, ulong Hashes, long DataBytes, long PathBytes, int Acl, bool IsPlain);
