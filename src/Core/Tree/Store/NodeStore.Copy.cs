using GrainKeeper.Common;

namespace GrainKeeper.Core.Tree;

/// <content>The tables never shrink, so a store with mostly free entries is replaced by a copy.</content>
internal sealed partial class NodeStore
{
    /// <summary>Smaller savings are not worth a copy.</summary>
    private const int MinFreeNodes = 150_000;

    /// <summary>Limits the pause of a copy, and the memory that it needs.</summary>
    private const long MaxCopiedBytes = 32L << 20;

    /// <summary>A copy must save this multiple of its size.</summary>
    private const int MinSaving = 8;

    /// <summary>Whether a <see cref="Copy"/> is quick, and saves much memory.</summary>
    public bool IsSparse => HighWater - Count >= MinFreeNodes
        && DataBytes + _acls.EncodedBytes + ((long)Count * DataTree.BytesOfNode)
            <= Math.Min(MaxCopiedBytes, (long)(HighWater - Count) * DataTree.BytesOfNode / MinSaving);

    /// <summary>Whether nothing that depends on the numbers of nodes would be lost in a <see cref="Copy"/>.</summary>
    public bool CanCopy => _detachedNodes == 0 && Hash is null && Digest is not { IsComplete: false };

    /// <summary>Returns a store with the same nodes under other numbers. This store does not change.</summary>
    /// <remarks>The copy has no <see cref="RemovedRecords"/>, because they name their parents by number.</remarks>
    public NodeStore Copy()
    {
        Invariant.That(CanCopy, "a store is copied during other work");
        var copy = new NodeStore();
        copy.Reserve(Count);

        // Interning reads the whole ACL, which may be far larger than its nodes.
        var acls = new Dictionary<int, int>();
        for (var at = 0; at != None; at = Next(at, 0))
        {
            var index = at == 0 ? 0 : copy.Add(PathOf(at));
            if (!acls.TryGetValue(_nodes[at].Acl, out var acl))
            {
                acls[_nodes[at].Acl] = acl = copy._acls.Intern(AclOf(at));
            }

            copy.SetValues(index, DataOf(at), _nodes[at].NullableLength < 0, acl, KindOf(at), LifetimeOf(at));
            copy.SetStat(index, StatOf(at));
        }

        // A new child becomes the first one, so this keeps the order of siblings.
        for (var index = copy.HighWater - 1; index > 0; index--)
        {
            copy.Link(copy.Find(ParentPath(copy.PathOf(index))), index);
        }

        copy.Digest = Digest?.For(copy);
        return copy;
    }
}
