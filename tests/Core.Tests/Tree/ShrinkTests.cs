using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Tests the return of the tables' memory after a large deletion.</summary>
public sealed class ShrinkTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public void Tables_shrink_when_most_nodes_are_deleted_wherever_the_others_are()
    {
        var tree = new DataTree();
        var paths = Enumerable.Range(0, 200_000).Select(i => $"/node-{i}").ToArray();
        tree.Add(paths);
        var full = tree.ReservedBytes;

        DeleteAll(i => i % 4 != 0);
        Assert.InRange(tree.ReservedBytes, full / 2, full);
        DeleteAll(i => i % 4 == 0 && i % 1_000 != 0);

        Assert.InRange(tree.ReservedBytes, 0, full / 6);
        Assert.Equal(
            paths.Where((_, i) => i % 1_000 == 0).Select(p => p[1..]).Append("zookeeper").Order(StringComparer.Ordinal),
            tree.Root.ChildNames());

        void DeleteAll(Func<int, bool> isDeleted)
        {
            foreach (var path in paths.Where((_, i) => isDeleted(i)))
            {
                tree.Delete(path);
                tree.FreeDeleted();
            }
        }
    }

    [Fact]
    public void Shrinking_changes_no_node_digest_or_running_snapshot()
    {
        var moves = 0;
        for (var seed = 0; seed < 12; seed++)
        {
            var (plain, tree) = (new DataTree(), new DataTree { SmallestSubtree = 2 });
            var history = new RandomTransactionGenerator(seed, plain, deletesSubtrees: true);
            var (reader, slices, log) = (tree.OpenState(), new List<byte[]>(), new List<(Zxid, byte[])>());
            plain.ContinueDigest();
            for (var i = 0; i < 140; i++)
            {
                var payload = history.Next();
                plain.ApplyNext(payload);
                log.Add((tree.ApplyNext(payload), payload));
                tree.ContinueDigest(bytes: 1);
                tree.Store.FreeDetached(1);
                if (i == 100)
                {
                    reader = tree.OpenState();
                    slices.Add(reader.Slice(bytes: 100));
                }

                var before = tree.Store;
                tree.Shrink();
                moves += before == tree.Store ? 0 : 1;
            }

            tree.FreeDeleted();
            tree.ContinueDigest();
            var restored = TreeSteps.Load(reader.Zxid, [.. slices, reader.Slice()]);
            log[101..].ForEach(entry => restored.Apply(entry.Item1, entry.Item2));

            Assert.Equal([TreeText.Of(plain), TreeText.Of(plain)], [TreeText.Of(tree), TreeText.Of(restored)]);
            Assert.Equal(
                (plain.Digest!.Value, plain.DataBytes, plain.AclCount, plain.EphemeralCount),
                (tree.Digest!.Value, tree.DataBytes, tree.AclCount, tree.EphemeralCount));
        }

        Assert.InRange(moves, 1_000, 12 * 140);
    }

    [Fact]
    public void Removed_records_do_not_appear_below_the_node_that_gets_the_number_of_their_parent()
    {
        var tree = new DataTree();
        tree.Add("/grainkeeper", "/grainkeeper/transactions", "/grainkeeper/transactions/secret");
        tree.Delete("/grainkeeper/transactions/secret");
        Assert.Single(tree.Store.RemovedRecords.Entries);

        tree.Shrink();

        Assert.Empty(tree.Store.RemovedRecords.Entries);
    }

    [Fact]
    public void Quotas_barriers_and_the_order_of_children_outlast_shrinking()
    {
        var (tree, barrier) = (new DataTree(), $"/a/_tx_{Guid.Empty:N}-lock-0000000001");
        tree.Add("/gap", "/a", "/a/x", barrier, "/a/y", "/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_stats");
        tree.Delete("/gap");

        tree.Shrink();
        tree.Add("/a/z");

        var names = new List<string>();
        foreach (var child in tree.Get("/a").Children)
        {
            names.Add(System.Text.Encoding.UTF8.GetString(child.Path));
        }

        Assert.Equal(["/a/z", "/a/y", barrier, "/a/x"], names);
        Assert.Equal([tree.Store.Find(TreeText.Utf8(barrier))], tree.Store.Barriers);
        Assert.Equal((true, new QuotaUsage(5, 5)), (tree.Quotas.TryGet("/a"u8, out var usage), usage));
    }
}
