using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>
/// A query that reads a tree in steps of about a millisecond, between which the tree may change. It shows only what the
/// caller could find by listing nodes.
/// </summary>
internal abstract class TreeScan
{
    /// <summary>What <see cref="ChildrenOf"/> returns instead of a node when the step must end.</summary>
    private protected const int Pause = NodeStore.None;

    /// <summary>The cost of examining a node. Skipping one costs 1.</summary>
    private protected const int CostOfNode = 16;

    /// <summary>Up to this number, the children of a node are read within one step.</summary>
    private protected const int FewChildren = 2_000;

    private const int CostOfStep = 32_000;

    private IEnumerator<int>? _steps;
    private int _cost;

    private protected TreeScan(DataTree tree, Credentials caller) =>
        (Store, Visibility) = (tree.Store, new Visibility(caller));

    private protected NodeStore Store { get; }

    private protected Visibility Visibility { get; }

    /// <summary>Performs a step. Call it between the steps of the replica.</summary>
    /// <returns>False when the scan is complete. Then any thread may read its result.</returns>
    public bool Step()
    {
        _cost = 0;
        return (_steps ??= Run().GetEnumerator()).MoveNext();
    }

    /// <summary>Converts a path or data to printable text of limited length.</summary>
    internal static string TextOf(ReadOnlySpan<byte> bytes, int maxLength = 500) =>
        ClientName.Printable(Encoding.UTF8.GetString(bytes[..Math.Min(bytes.Length, 4 * maxLength)]), maxLength)
        ?? string.Empty;

    /// <summary>Runs the query, and yields <see cref="Pause"/> at the end of each step.</summary>
    private protected abstract IEnumerable<int> Run();

    /// <summary>Counts work, and returns whether the step must end.</summary>
    private protected bool Spend(int cost) => (_cost += cost) >= CostOfStep;

    private protected bool MayRead(int node)
    {
        Spend(Store.AclOf(node).Count);
        return Visibility.MayRead(Store.AclOf(node));
    }

    /// <summary>Returns the children of a node, in no order. A child that exists throughout is returned once.</summary>
    private protected IEnumerable<int> ChildrenOf(int parent)
    {
        if (Store.NumChildrenOf(parent) <= FewChildren)
        {
            for (var child = Store.FirstChildOf(parent); child != NodeStore.None; child = Store[child].NextSibling)
            {
                Spend(CostOfNode);
                yield return child;
            }

            yield break;
        }

        // A position among the siblings would be lost when its node is deleted. A position in the table is not.
        var path = Store.PathOf(parent).ToArray();
        for (var node = 1; node < Store.HighWater; node++)
        {
            if (Store[node].Parent == parent && Store.IsAllocated(node))
            {
                Spend(CostOfNode);
                yield return node;
            }

            if (Spend(1))
            {
                yield return Pause;
                if (Store.Find(path) != parent || !MayRead(parent))
                {
                    yield break;
                }
            }
        }
    }
}

/// <summary>Keeps the items with the highest ranks.</summary>
internal sealed class TopItems<T>(int capacity)
{
    private readonly PriorityQueue<T, long> _items = new();

    public void Add(T item, long rank)
    {
        if (_items.Count < capacity)
        {
            _items.Enqueue(item, rank);
        }
        else
        {
            _items.EnqueueDequeue(item, rank);
        }
    }

    /// <summary>Returns the items, the highest rank first.</summary>
    public List<T> ToList() => [.. _items.UnorderedItems.OrderByDescending(i => i.Priority).Select(i => i.Element)];
}
