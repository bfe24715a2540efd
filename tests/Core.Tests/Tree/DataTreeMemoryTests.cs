using System.Buffers;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;
using Xunit.Abstractions;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Measures the memory and time that a node costs. The measured times are printed. Their limits are high enough for a busy machine.</summary>
[Collection(nameof(DataTreeMemoryTests))]
public class DataTreeMemoryTests(ITestOutputHelper output)
{
    private const int Nodes = 100_000;

    [Fact]
    [Trait("Tier", "Full")]
    public void Node_with_128_bytes_of_data_and_a_41_byte_path_uses_at_most_255_bytes()
    {
        var before = GC.GetTotalMemory(forceFullCollection: true);
        var tree = Fill();
        var perNode = (GC.GetTotalMemory(forceFullCollection: true) - before) / (double)Nodes;
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{perNode:f0} B/node"));

        Assert.InRange(perNode, 200, 255);
        GC.KeepAlive(tree);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void A_lookup_allocates_nothing()
    {
        var tree = Fill();
        var paths = Paths();
        var found = 0;
        long allocated = 0;
        var time = TimeSpan.Zero;
        for (var round = 0; round < 2; round++)
        {
            // The first round warms the code up.
            found = 0;
            var before = GC.GetAllocatedBytesForCurrentThread();
            var watch = Stopwatch.GetTimestamp();
            for (var i = 0; i < paths.Length; i++)
            {
                if (tree.TryFind(paths[(int)((i * 7919L) % paths.Length)], out var node))
                {
                    found += node.Stat.DataLength == 128 && node.Data.Length == 128 && !node.Acl.Entries.IsEmpty ? 1 : 0;
                }
            }

            time = Stopwatch.GetElapsedTime(watch);
            allocated = GC.GetAllocatedBytesForCurrentThread() - before;
        }

        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{time.TotalNanoseconds / paths.Length:f0} ns/lookup"));
        Assert.Equal(0, allocated);

        Assert.Equal(Nodes, found);
    }

    [Fact]
    public void Creating_updating_and_deleting_nodes_allocates_nothing()
    {
        var tree = new DataTree();
        var zxid = tree.ApplyNext(TestTransactions.Create(tree, "/a", new byte[100]));
        tree.ApplyNext(TestTransactions.Create(tree, "/a/child", new byte[100]));
        var set = TestTransactions.SetData("/a", new byte[100], 1);
        var create = TestTransactions.Create(tree, "/a/x", new byte[100]);
        var delete = TestTransactions.Delete("/a/x");
        zxid = tree.LastApplied;
        long allocated = 0;
        for (var i = 0; i < 2_000; i++)
        {
            var before = GC.GetAllocatedBytesForCurrentThread();
            tree.Apply(zxid = zxid.Next(), set);
            tree.Apply(zxid = zxid.Next(), create);
            tree.Apply(zxid = zxid.Next(), delete);
            allocated = GC.GetAllocatedBytesForCurrentThread() - before;
        }

        Assert.Equal(0, allocated);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Memory_of_deleted_nodes_is_reused_for_new_nodes()
    {
        var tree = Fill();
        var paths = Paths();
        var reserved = tree.ReservedBytes;
        var data = tree.DataBytes;
        var grown = MeasureGrowth(() =>
        {
            for (var round = 0; round < 3; round++)
            {
                for (var i = 0; i < Nodes / 4; i++)
                {
                    tree.ApplyNext(TestTransactions.Delete(Encoding.UTF8.GetString(paths[i])));
                }

                for (var i = 0; i < Nodes / 4; i++)
                {
                    tree.ApplyNext(TestTransactions.Create(tree, Encoding.UTF8.GetString(paths[i]), new byte[128]));
                }
            }
        });
        Assert.Equal(reserved, tree.ReservedBytes);
        Assert.Equal(data, tree.DataBytes);
        Assert.InRange(grown, -5_000_000, 1_000_000);

        // Without this call, optimized code releases both objects before the last measurement.
        GC.KeepAlive(tree);
        GC.KeepAlive(paths);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Recreated_node_has_a_fresh_stat_and_reuses_memory()
    {
        var tree = Fill();
        var paths = Paths();
        long reserved = 0;
        for (var round = 0; round < 3; round++)
        {
            for (var i = 0; i < Nodes / 10; i++)
            {
                var path = Encoding.UTF8.GetString(paths[i]);
                tree.ApplyNext(TestTransactions.SetData(path, new byte[128], 1));
                tree.ApplyNext(TestTransactions.Delete(path));
                var zxid = tree.ApplyNext(TestTransactions.Create(tree, path, new byte[128]));
                var stat = tree.Get(path).Stat;
                Assert.Equal((zxid.Value, zxid.Value, zxid.Value, 0, 0, 0), (stat.Czxid, stat.Mzxid, stat.Pzxid, stat.Version, stat.CVersion, stat.AVersion));
            }

            reserved = round == 0 ? tree.ReservedBytes : reserved;
        }

        Assert.Equal(reserved, tree.ReservedBytes);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Snapshot_of_100_000_nodes_is_compact_and_restored_within_60_seconds()
    {
        var tree = Fill();
        var paths = Paths();
        var watch = Stopwatch.GetTimestamp();
        var reader = tree.OpenState();
        var slices = Slices(reader);
        var copied = Stopwatch.GetElapsedTime(watch);
        watch = Stopwatch.GetTimestamp();
        var writer = new TreeStateWriter();
        slices.ForEach(s => writer.Write(s));
        var restored = writer.Complete(reader.Zxid);
        var loaded = Stopwatch.GetElapsedTime(watch);
        var size = slices.Sum(s => (long)s.Length);
        output.WriteLine(string.Create(
            CultureInfo.InvariantCulture,
            $"{Nodes} nodes: copied in {copied.TotalMilliseconds:f0} ms, restored in {loaded.TotalMilliseconds:f0} ms, {size / (double)Nodes:f0} B/node in the copy"));

        Assert.Equal(tree.Count, restored.Count);
        Assert.Equal(tree.DataBytes, restored.DataBytes);
        Assert.Equal(tree.Get(Encoding.UTF8.GetString(paths[777])).Stat, restored.Get(Encoding.UTF8.GetString(paths[777])).Stat);
        Assert.InRange(size / (double)Nodes, 128, 200);
        Assert.InRange(loaded.TotalSeconds, 0, 60);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(1_000)]
    [InlineData(-1)]
    [InlineData(0.001)]
    [Trait("Tier", "Full")]
    public void Expected_snapshot_size_affects_only_the_reserved_memory(double factor)
    {
        var tree = Fill();
        var reader = tree.OpenState();
        var slices = Slices(reader);
        var plain = Restore(slices, reader.Zxid, null);
        var prepared = Restore(slices, reader.Zxid, (long)(factor * slices.Sum(s => (long)s.Length)));

        var again = Slices(prepared.OpenState());
        Assert.Equal(slices.Count, again.Count);
        Assert.True(again.Zip(slices).All(s => s.First.AsSpan().SequenceEqual(s.Second)));
        Assert.Equal(plain.DataBytes, prepared.DataBytes);

        // A correct estimate reserves two entries of four bytes for each node. A wrong estimate may reserve at most eight times as much.
        var max = factor > 1 ? 64 : 9;
        Assert.InRange(prepared.ReservedBytes - plain.ReservedBytes, 0, (long)max * Nodes);
    }

    /// <summary>Repeats a run during which the process has released the memory of earlier tests.</summary>
    private static long MeasureGrowth(Action run)
    {
        var grown = long.MinValue;
        for (var attempt = 0; attempt < 3 && grown < -5_000_000; attempt++)
        {
            var before = GC.GetTotalMemory(forceFullCollection: true);
            run();
            grown = GC.GetTotalMemory(forceFullCollection: true) - before;
        }

        return grown;
    }

    private static List<byte[]> Slices(TreeStateReader reader)
    {
        var slices = new List<byte[]>();
        var buffer = new ArrayBufferWriter<byte>(2 << 20);
        bool more;
        do
        {
            buffer.ResetWrittenCount();
            more = reader.ReadNext(buffer, 1 << 20);
            slices.Add(buffer.WrittenSpan.ToArray());
        }
        while (more);

        return slices;
    }

    private static DataTree Restore(List<byte[]> slices, Zxid zxid, long? expected)
    {
        var writer = new TreeStateWriter();
        if (expected is { } bytes)
        {
            writer.Expect(bytes);
        }

        slices.ForEach(s => writer.Write(s));
        return writer.Complete(zxid);
    }

    private static string PathOf(int i) => $"/services-{i / 1000:d4}/instance-{i:d10}-abcdef";

    private static byte[][] Paths() => [.. Enumerable.Range(0, Nodes).Select(i => TreeText.Utf8(PathOf(i)))];

    private static DataTree Fill()
    {
        Assert.Equal(41, PathOf(0).Length);
        var tree = new DataTree();
        for (var i = 0; i < Nodes; i++)
        {
            if (i % 1000 == 0)
            {
                tree.ApplyNext(TestTransactions.Create(tree, $"/services-{i / 1000:d4}", []));
            }

            tree.ApplyNext(TestTransactions.Create(tree, PathOf(i), new byte[128]));
        }

        return tree;
    }
}
