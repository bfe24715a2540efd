using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class NodeExtensionTableTests
{
    private const int Nodes = 100_000;

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [Trait("Tier", "Full")]
    public void Each_node_keeps_its_entry_while_others_are_added_and_removed(int seed)
    {
        var (table, numbers, random) = (new NodeExtensionTable(), new Dictionary<int, int>(), new Random(seed));
        for (var step = 0; step < 4 * Nodes; step++)
        {
            var node = random.Next(Nodes);
            table.PrefetchUnused(node);
            if (numbers.Remove(node, out var number))
            {
                Assert.Equal((node, ~node), (table[number].Version, table[number].FirstChild));
                table.Remove(node, number);
            }
            else
            {
                numbers[node] = table.Add(node, new NodeExtension { Version = node, FirstChild = ~node });
            }
        }

        Assert.All(numbers, n => Assert.Equal((true, n.Key, ~n.Key), (n.Value > 0, table[n.Value].Version, table[n.Value].FirstChild)));
    }

    [Fact]
    public void Entries_of_consecutive_nodes_share_memory_pages_in_any_order_of_changes()
    {
        var table = new NodeExtensionTable();
        var numbers = AddAll(table, seed: 3);

        // A page of 4 KiB has 85 entries. If entries were allocated in the order of the changes, each group of nodes would use about 970 pages.
        Assert.All(numbers.Chunk(2048), group => Assert.InRange(group.Select(n => n / 85).Distinct().Count(), 1, 128));
    }

    [Fact]
    public void Removed_entries_are_reused()
    {
        var table = new NodeExtensionTable();
        var first = AddAll(table, seed: 4);
        var reserved = table.ReservedBytes;
        for (var node = 0; node < Nodes; node++)
        {
            table.Remove(node, first[node]);
        }

        var second = AddAll(table, seed: 5);

        Assert.Equal(first.Order(), second.Order());
        Assert.Equal(reserved, table.ReservedBytes);
        Assert.InRange(reserved, 48L * Nodes, 50L * Nodes);
    }

    /// <summary>Adds the entries of all nodes in random order, and returns their numbers by node.</summary>
    private static int[] AddAll(NodeExtensionTable table, int seed)
    {
        var (order, numbers) = (Enumerable.Range(0, Nodes).ToArray(), new int[Nodes]);
        new Random(seed).Shuffle(order);
        foreach (var node in order)
        {
            numbers[node] = table.Add(node, default);
        }

        return numbers;
    }
}
