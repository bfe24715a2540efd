using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class NodeStoreTests
{
    private readonly DataTree _tree = new();

    [Fact]
    public void Paths_with_the_same_hash_are_different_nodes_also_in_a_copy()
    {
        // The hash has another seed in each process. About 80,000 random paths contain a collision.
        var (seen, random, path) = (new Dictionary<uint, string>(), new Random(1), "/first");
        while (seen.TryAdd(PathHash.Of(TreeText.Utf8(path)), path))
        {
            path = $"/{random.NextInt64():x}";
        }

        var other = seen[PathHash.Of(TreeText.Utf8(path))];
        _tree.Add(other);
        Assert.False(_tree.Has(path));
        _tree.Add(path);

        Assert.Equal(TreeText.Of(_tree), TreeText.Of(_tree.Copy()));
        _tree.Delete(other);
        Assert.Equal((true, false), (_tree.Has(path), _tree.Has(other)));
    }

    [Fact]
    public void Copy_keeps_each_stat_value_that_alone_differs_from_a_new_node()
    {
        PersistedStat[] stats =
        [
            new() { Mzxid = 1 }, new() { Pzxid = 1 }, new() { Mtime = 1 }, new() { Version = 1 },
            new() { CVersion = 1 }, new() { AVersion = 1 },
        ];

        Assert.All(stats, stat =>
        {
            var builder = new TreeBuilder();
            builder.Add("/a"u8, null, AclList.Open, NodeKind.Persistent, 0, stat);
            var store = builder.Complete(default).Copy().Store;
            Assert.Equal(stat, store.StatOf(store.Find("/a"u8)));
        });
    }

    [Fact]
    public void Values_are_intact_and_their_memory_is_released_after_arrays_fill_and_empty()
    {
        var arena = new ValueArena();
        for (var round = 0; round < 2; round++)
        {
            int[] handles = [.. Enumerable.Range(0, 400).Select(owner => arena.Add(Value(owner), owner))];
            for (var owner = handles.Length - 1; owner >= 0; owner--)
            {
                Assert.True(arena.Get(handles[owner], 1_024).SequenceEqual(Value(owner)));
                Assert.Equal(-1, arena.Remove(handles[owner], 1_024));
            }

            Assert.Equal(128 * 1_024, arena.ReservedBytes);
        }

        static byte[] Value(int owner) => [.. new byte[1_020], .. BitConverter.GetBytes(owner)];
    }

    [Fact]
    public void Data_can_change_between_any_two_lengths_without_changing_other_nodes()
    {
        int[] lengths = [0, 1, 12, 13, 1_024, 1_025, 1_026];
        _tree.Add("/a", "/b");

        Assert.All(lengths, before => Assert.All(lengths, after =>
        {
            Set("/a", 1, before);
            var expected = (Set("/b", 2, before), Set("/a", 3, after));
            Assert.Equal(expected, (Data("/b"), Data("/a")));
        }));

        string Data(string path) => Convert.ToHexString(_tree.Get(path).Data);

        string Set(string path, byte value, int length)
        {
            byte[] data = [.. Enumerable.Repeat(value, length)];
            _tree.ApplyNext(TestTransactions.SetData(path, data, 1));
            return Convert.ToHexString(data);
        }
    }

    [Fact]
    public void Prefetcher_takes_any_number_of_malformed_requests_and_changes_nothing()
    {
        var (prefetcher, before) = (new NodePrefetcher(), TreeText.Of(_tree));
        byte[][] bodies = [[], [0, 0, 0, 2, 47], [255, 255, 255, 255], [0, 0, 0, 0], [0, 0, 0, 1, 47]];
        for (var i = 0; i < 200; i++)
        {
            prefetcher.AddRequest(bodies[i % bodies.Length], needsData: true);
        }

        Assert.False(prefetcher.AddOperations(TestTransactions.Delete("/a")));
        prefetcher.Load(_tree);

        Assert.True(prefetcher.AddOperations(TestTransactions.Delete("/a")));
        Assert.Equal(before, TreeText.Of(_tree));
    }

    [Fact]
    public void Session_keeps_its_other_nodes_whichever_two_are_deleted()
    {
        string[] paths = ["/a", "/b", "/c", "/d"];

        Assert.All(paths, first => Assert.All(paths.Except([first]), second =>
        {
            Array.ForEach(paths, p => _tree.ApplyNext(TestTransactions.Create(_tree, p, null, NodeKind.Ephemeral, 7)));
            _tree.Delete(first, second);
            Assert.Equal(paths.Except([first, second]), _tree.EphemeralsOf(7).Paths());
            _tree.Delete(_tree.EphemeralsOf(7).Paths());
        }));
    }

    [Fact]
    public void Nodes_that_are_repeatedly_created_and_deleted_reuse_all_tables()
    {
        var sizes = new HashSet<(long Bytes, int Acl, int Value)>();
        for (var round = 0; round < 100; round++)
        {
            var (path, acl) = ("/".PadRight(100, 'a'), new AclList([new(Permissions.All, "sasl", $"{round}")]));
            _tree.ApplyNext(TestTransactions.Create(_tree, path, new byte[100], NodeKind.Container, acl: acl));
            _tree.ApplyNext(TestTransactions.SetData(path, new byte[2_000], 1));
            var node = _tree.Store[_tree.Store.Find(TreeText.Utf8(path))];
            _tree.Delete(path);
            sizes.Add((_tree.ReservedBytes, node.Acl, node.Data));
        }

        Assert.InRange(Assert.Single(sizes).Bytes, 1, 16_000);
    }

    [Fact]
    public void Search_for_expired_nodes_continues_after_a_limited_number_of_entries()
    {
        for (var i = 0; i < 250_000; i++)
        {
            _tree.Store.AutoDeleted.Add(node: 0, NodeKind.Container, 0);
        }

        _tree.ApplyNext(TestTransactions.Create(_tree, "/t", null, NodeKind.Ttl, 1));
        var found = new List<byte[]>();

        Assert.Equal((true, 0), (_tree.FindCollectable(9_000, 10, found), found.Count));
        Assert.Equal((false, 1), (_tree.FindCollectable(9_000, 10, found), found.Count));
    }

    [Fact]
    public void Cache_of_child_lists_is_cleared_when_it_has_4096_parents()
    {
        var store = new NodeStore();
        for (var i = 0; i <= 4_096; i++)
        {
            var parent = store.Add(TreeText.Utf8($"/{i}"));
            for (var child = 0; child < ChildListCache.MinChildren; child++)
            {
                Assert.True(store.ChildLists.Find(parent).IsEmpty);
                store.Link(parent, store.Add(TreeText.Utf8($"/{i}/{child}")));
            }

            Assert.Equal(0, store.ChildLists.Find(parent).Length);
            Assert.Equal(i == 0 ? 40 : 0, store.ChildLists.Find(i == 0 ? parent : 0).Length);
            Assert.Equal(i < 4_096 ? 40 : 0, store.ChildLists.Bytes);
        }
    }

    [Fact]
    public void Prefetcher_fills_its_batch_only_with_nodes_that_exist_before_their_operation()
    {
        var prefetcher = new NodePrefetcher();
        var create = TestTransactions.Make(OpCode.Multi, writer => TestTransactions.Create(writer, _tree, "/a", null));
        for (var paths = 2; paths <= NodePrefetcher.BatchSize; paths += 2)
        {
            prefetcher.AddTransaction(create);
            prefetcher.AddTransaction(TreeSteps.Deletion());
            prefetcher.AddTransaction(TestTransactions.Delete("/a"));
            prefetcher.AddTransaction(TestTransactions.SetData("/a", null, 1));

            Assert.True(prefetcher.AddOperations(create));
            Assert.Equal(paths < NodePrefetcher.BatchSize, prefetcher.AddOperations(TestTransactions.Delete("/a")));
        }
    }

    [Fact]
    public void Prefetch_for_a_node_beyond_all_extensions_reserves_nothing()
    {
        var table = new NodeExtensionTable();

        table.PrefetchUnused(node: 0);

        Assert.Equal(0, table.ReservedBytes);
    }

    [Theory]
    [InlineData(0, 10, 0)]
    [InlineData(10, 99, 64)]
    [InlineData(10, 100, 80)]
    [InlineData(10, 800, 0)]
    public void Estimate_of_a_snapshots_nodes_is_at_most_eight_times_those_read(int nodes, int bytes, long estimate)
    {
        var estimator = new NodeCountEstimator(expected: 800);

        estimator.AddBytes(bytes);

        Assert.Equal(estimate, estimator.Estimate(nodes));
    }
}
