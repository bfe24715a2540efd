using System.Runtime.CompilerServices;

namespace GrainKeeper.Core.Tree;

/// <content>
/// Loading of a snapshot into a new store. Nodes are appended without a search, and entered in the hash table in large batches. Until a node is removed, their numbers are consecutive.
/// </content>
internal sealed partial class NodeStore
{
    /// <summary>The data of all nodes. The methods that append, index and link nodes do not use it, so another thread can add data at the same time.</summary>
    public ValueArena Values => _values;

    /// <summary>Reserves capacity for a number of nodes.</summary>
    public void Reserve(long nodes) => _paths.Reserve(nodes);

    /// <summary>Adds a node with the number <see cref="HighWater"/>, without links. It cannot be found before <see cref="IndexAppended"/>.</summary>
    /// <param name="path">The path.</param>
    /// <param name="node">The values. The data is already in <see cref="Values"/>.</param>
    /// <param name="acl">The number in <see cref="Acls"/>.</param>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Append(ReadOnlySpan<byte> path, in DecodedNode node, int acl)
    {
        var index = _paths.Append(path);
        _nodes.EnsureCapacity(index + 1);
        ref var row = ref _nodes[index];
        (row.Data, row.NullableLength, row.Czxid, row.Ctime, row.Acl) = (node.Data, node.NullableLength, node.Stat.Czxid, node.Stat.Ctime, acl);
        (row.Parent, row.NextSibling, row.PreviousSibling, row.Extra) = (None, None, None, 0);
        _acls.Acquire(acl);
        _dataBytes += row.DataLength;
        if (node.Kind != NodeKind.Persistent)
        {
            SetKind(index, node.Kind, node.Lifetime);
        }

        if (!node.Stat.IsUnchanged)
        {
            SetStat(index, node.Stat);
        }
    }

    /// <inheritdoc cref="PathTable.IndexAppended"/>
    public void IndexAppended(int first, List<(int Original, int Duplicate)> duplicates) => _paths.IndexAppended(first, duplicates);

    /// <summary>Gives a node the values of its duplicate, which has no links, and removes the duplicate.</summary>
    public void Merge(int original, int duplicate)
    {
        ref var node = ref _nodes[duplicate];
        SetValues(original, DataOf(duplicate).ToArray(), node.NullableLength < 0, node.Acl, KindOf(duplicate), LifetimeOf(duplicate));
        SetStat(original, StatOf(duplicate));
        Free(duplicate);
    }
}
