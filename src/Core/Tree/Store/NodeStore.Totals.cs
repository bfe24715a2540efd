using System.Runtime.CompilerServices;

namespace GrainKeeper.Core.Tree;

/// <content>
/// The number of descendants of each node, and the size of their data. Each change updates its ancestors, so counting
/// a subtree or giving it a quota visits no nodes. The root has no totals, because it has those of the store.
/// </content>
internal sealed partial class NodeStore
{
    private const int TotalsPerPage = 128;

    // Indexed by the number of the node's extension. Only pages with a parent exist, so changed leaves cost nothing.
    private Totals[]?[] _totals = [];

    public int CountDescendants(int index) => index == 0 ? Count - 1 : TotalsOf(index).Nodes;

    /// <summary>The nodes and the bytes of data in a subtree, including its top, which must not be the root.</summary>
    public QuotaUsage UsageOf(int index)
    {
        var below = TotalsOf(index);
        return new QuotaUsage(below.Nodes + 1, below.Bytes + _nodes[index].DataLength);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Totals TotalsOf(int index) => NumChildrenOf(index) == 0 ? default : TotalsAt((uint)_nodes[index].Extra);

    /// <summary>Adds a subtree to the totals of its ancestors, or with the sign −1 subtracts it.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void AddSubtreeToTotals(int index, int sign)
    {
        var below = TotalsOf(index);
        ref var node = ref _nodes[index];
        AddToTotals(node.Parent, sign * (below.Nodes + 1), sign * (below.Bytes + node.DataLength));
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void AddToTotals(int parent, int nodes, long bytes)
    {
        while (parent > 0)
        {
            ref var node = ref _nodes[parent];
            ref var totals = ref TotalsAt((uint)node.Extra);
            totals.Nodes += nodes;
            totals.Bytes += bytes;
            parent = node.Parent;
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ref Totals TotalsAt(uint extension)
    {
        var (page, offset) = Math.DivRem(extension, TotalsPerPage);
        return ref ((page < _totals.Length ? _totals[page] : null) ?? AddTotalsPage((int)page))[offset];
    }

    private Totals[] AddTotalsPage(int page)
    {
        if (page >= _totals.Length)
        {
            Array.Resize(ref _totals, (2 * page) + 1);
        }

        return _totals[page] = new Totals[TotalsPerPage];
    }

    private struct Totals
    {
        public long Bytes;
        public int Nodes;
    }
}
