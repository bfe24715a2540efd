using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>Finds the largest subtrees of a node. It visits only children, because each node has its totals.</summary>
internal sealed class UsageScan : TreeScan
{
    private const int MaxDepth = 32;

    private readonly byte[] _path;
    private readonly int _limit;
    private readonly bool _byNodes;

    internal UsageScan(DataTree tree, Credentials caller, byte[] path, int limit, bool byNodes)
        : base(tree, caller) => (_path, _limit, _byNodes) = (path, limit, byNodes);

    /// <summary>The result; null if the node does not exist, or the caller may not read it.</summary>
    public UsageReport? Result { get; private set; }

    private protected override IEnumerable<int> Run()
    {
        if (Store.Find(_path) is not (>= 0 and var top) || !MayRead(top))
        {
            yield break;
        }

        var (own, largest) = (Describe(top), new TopItems<(int Node, long Created)>(_limit));
        var (nodes, bytes, memory) = (1L, (long)Store[top].DataLength, 0L);
        var (children, hidden) = (0, 0);
        memory += bytes + DataTree.BytesOfNode + _path.Length;
        foreach (var child in ChildrenOf(top))
        {
            if (child == Pause)
            {
                yield return Pause;
                continue;
            }

            var size = SizeOf(child);
            (nodes, bytes, memory) = (nodes + size.Nodes, bytes + size.Bytes, memory + size.Memory);
            children++;
            if (MayRead(child))
            {
                largest.Add((child, Store[child].Czxid), _byNodes ? size.Nodes : size.Memory);
            }
            else
            {
                hidden++;
            }
        }

        var subtrees = new List<SubtreeUsage>();
        foreach (var (node, created) in largest.ToList())
        {
            if (Spend(4 * CostOfNode))
            {
                yield return Pause;
            }

            if (Store.IsLive(node) && Store[node].Czxid == created && MayRead(node))
            {
                var main = FindMainPart(node);
                subtrees.Add(Describe(node) with { Mostly = main == node ? null : Describe(main) });
            }
        }

        Result = new(own with { Nodes = nodes, Bytes = bytes, Memory = memory }, [.. subtrees], children, hidden);
    }

    /// <summary>Returns the deepest node that has more than half of a subtree.</summary>
    private int FindMainPart(int node)
    {
        var (half, left) = (RankOf(node) / 2, FewChildren);
        for (var depth = 0; depth < MaxDepth && (left -= Store.NumChildrenOf(node)) >= 0; depth++)
        {
            var next = ChildrenOf(node).FirstOrDefault(child => RankOf(child) > half && MayRead(child));
            if (next == 0)
            {
                break;
            }

            node = next;
        }

        return node;
    }

    private long RankOf(int node) => _byNodes ? SizeOf(node).Nodes : SizeOf(node).Memory;

    private (long Nodes, long Bytes, long Memory) SizeOf(int node)
    {
        var (nodes, bytes) = node == 0 ? default : Store.UsageOf(node);
        return (nodes, bytes, bytes + (nodes * (long)(DataTree.BytesOfNode + Store.PathOf(node).Length)));
    }

    private SubtreeUsage Describe(int node)
    {
        var (nodes, bytes, memory) = SizeOf(node);
        return new(TextOf(Store.PathOf(node)), nodes, bytes, memory);
    }
}
