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
}
