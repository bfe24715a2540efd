using System.Buffers;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>
/// Takes a snapshot in slices between transactions, restores it, and replays the log from the snapshot's first zxid. The result must be exactly the
/// original tree. These mutations of the code made the test fail: a delete of a missing node does not change its parent's pzxid (seed 1), a create
/// over an existing node does nothing (seed 0), nodes without a parent are kept (seed 0). One mutation is not detected: a delete skips a node with
/// children. The result is the same, because a later create replaces all values of this node anyway.
/// </summary>
public class FuzzySnapshotTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public void Fuzzy_snapshot_and_replayed_transactions_reproduce_the_original_tree()
    {
        for (var seed = 0; seed < 1_500; seed += TestDepth.Stride(5))
        {
            var random = new Random(seed);
            var tree = new DataTree { SmallestSubtree = 2 };
            var history = new RandomTransactionGenerator(seed, tree, deletesSubtrees: seed >= 750);
            Advance(tree, history, random.Next(150));
            var log = new List<(Zxid Zxid, byte[] Payload)>();
            var slices = Copy(tree, history, random, log, out var start);
            var fuzzyEnd = tree.LastApplied;
            for (var i = random.Next(20); i > 0; i--)
            {
                Apply(tree, history.Next(), log);
            }

            var restored = Restore(slices, start);
            Assert.Equal(fuzzyEnd, restored.FuzzyUntil);
            foreach (var (zxid, payload) in log)
            {
                restored.Apply(zxid, payload);
            }

            AssertSame(tree, restored, seed);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Snapshot_of_a_partially_replayed_tree_replays_to_the_original_tree()
    {
        for (var seed = 0; seed < 500; seed++)
        {
            var random = new Random(seed);
            var tree = new DataTree();
            var history = new RandomTransactionGenerator(seed, tree);
            Advance(tree, history, random.Next(100));
            var log = new List<(Zxid Zxid, byte[] Payload)>();
            var slices = Copy(tree, history, random, log, out var start);
            for (var i = random.Next(20); i > 0; i--)
            {
                Apply(tree, history.Next(), log);
            }

            var first = Restore(slices, start);
            var half = random.Next(log.Count + 1);
            log[..half].ForEach(t => first.Apply(t.Zxid, t.Payload));
            var reader = first.OpenState();
            var again = new List<byte[]>();
            var next = half;
            while (ReadSlice(reader, random, again))
            {
                if (next < log.Count && random.Next(2) == 0)
                {
                    first.Apply(log[next].Zxid, log[next].Payload);
                    next++;
                }
            }

            var second = Restore(again, reader.Zxid);
            Assert.True(second.FuzzyUntil >= first.FuzzyUntil);
            log[half..].ForEach(t => second.Apply(t.Zxid, t.Payload));
            AssertSame(tree, second, seed);
        }
    }

    [Fact]
    public void Snapshot_without_concurrent_transactions_is_exact_without_replay()
    {
        var tree = new DataTree();
        Advance(tree, new RandomTransactionGenerator(3, tree), 500);
        var slices = new List<byte[]>();
        var reader = tree.OpenState();
        while (ReadSlice(reader, new Random(1), slices))
        {
        }

        var restored = Restore(slices, reader.Zxid);

        Assert.True(restored.IsExact);
        AssertSame(tree, restored, 3);
        Assert.True(slices.Count > 3);
    }

    [Fact]
    public void Snapshot_contains_all_nodes_that_exist_during_the_whole_copy()
    {
        var tree = new DataTree();
        for (var i = 0; i < 2_000; i++)
        {
            tree.ApplyNext(TestTransactions.Create(tree, $"/node{i}", [1, 2, 3]));
        }

        var reader = tree.OpenState();
        var slices = new List<byte[]>();
        var random = new Random(5);
        var start = tree.LastApplied;
        for (var i = 0; ReadSlice(reader, random, slices, 500); i++)
        {
            tree.ApplyNext(TestTransactions.Delete($"/node{i}"));
            tree.ApplyNext(TestTransactions.Delete($"/node{1999 - i}"));
            tree.ApplyNext(TestTransactions.Create(tree, $"/new{i}", [9]));
        }

        var restored = Restore(slices, start);

        foreach (var name in tree.Root.ChildNames().Where(n => n.StartsWith("node", StringComparison.Ordinal)))
        {
            Assert.Equal(tree.Get("/" + name).Stat, restored.Get("/" + name).Stat);
        }
    }

    [Fact]
    public void Node_keeps_an_ACL_whose_last_other_use_is_replaced_in_the_same_slice()
    {
        // The root of a new store has the open ACL until the slice replaces it.
        var builder = new TreeBuilder();
        builder.Add("/"u8, [], AclList.ReadOnly, NodeKind.Persistent, 0, default);
        builder.Add("/open"u8, [], AclList.Open, NodeKind.Persistent, 0, default);
        var tree = builder.Complete(Zxid.Zero);
        var slices = new List<byte[]>();
        Assert.False(ReadSlice(tree.OpenState(), new Random(0), slices, int.MaxValue));
        AssertSame(tree, Restore(slices, Zxid.Zero), seed: 0);
    }

    [Theory]
    [InlineData(6_000, 0)]
    [InlineData(6_000, 1)]
    [InlineData(6_000, 9)]
    [InlineData(140_000, 64)]
    [Trait("Tier", "Full")]
    public void Last_node_with_a_path_counts_when_slices_are_added_later(int nodes, int waitingSlices)
    {
        var tree = new DataTree();
        for (var i = 0; i < nodes; i++)
        {
            tree.ApplyNext(TestTransactions.Create(tree, $"/node{i}", [1, 2, 3]));
        }

        // A node of the current slice is deleted and created again. It gets the node number of a node in a later slice, so its
        // path occurs in consecutive slices.
        var (reader, slices, log) = (tree.OpenState(), new List<byte[]>(), new List<(Zxid Zxid, byte[] Payload)>());
        for (var i = 0; ReadSlice(reader, new Random(0), slices, 4_400); i += 100)
        {
            if (tree.TryFind(Encoding.UTF8.GetBytes($"/node{i + 150}"), out _))
            {
                Apply(tree, TestTransactions.Delete($"/node{i}"), log);
                Apply(tree, TestTransactions.Delete($"/node{i + 150}"), log);
                Apply(tree, TestTransactions.Create(tree, $"/node{i}", new byte[i % 700]), log);
            }
        }

        var writer = new TreeStateWriter();
        var unfinished = new Queue<Action>();
        foreach (var slice in slices)
        {
            unfinished.Enqueue(writer.BeginWrite(slice));
            if (unfinished.Count > waitingSlices)
            {
                unfinished.Dequeue()();
            }
        }

        unfinished.ToList().ForEach(finish => finish());
        Assert.True(slices.Count > waitingSlices + 10);
        var restored = writer.Complete(reader.Zxid);
        Assert.Equal(TreeText.Of(Restore(slices, reader.Zxid)), TreeText.Of(restored));
        log.ForEach(txn => restored.Apply(txn.Zxid, txn.Payload));
        AssertSame(tree, restored, seed: 0);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(70_000)]
    public void Path_that_occurs_three_times_has_the_last_values_and_all_children(int nodesBetween)
    {
        var (buffer, slice) = (new ArrayBufferWriter<byte>(), new TreeSliceWriter());
        var slices = new List<byte[]>();
        for (var round = 1; round <= 3; round++)
        {
            slice.Begin(buffer);
            Add($"/twice/early{round}", round);
            Add("/twice", round, round == 1 ? NodeKind.Container : NodeKind.Persistent, round == 2 ? AclList.ReadOnly : AclList.Open);
            Add("/", round);
            Add($"/twice/late{round}", round);
            Add($"/missing/orphan{round}", round);
            for (var i = 0; i < nodesBetween; i++)
            {
                Add($"/{round}-{i}", round);
            }

            slice.End();
            slices.Add(buffer.WrittenSpan.ToArray());
            buffer.ResetWrittenCount();
        }

        slice.Begin(buffer);
        slice.EndLast(Zxid.Zero);
        var tree = Restore([.. slices, buffer.WrittenSpan.ToArray()], Zxid.Zero);

        var twice = tree.Get("/twice");
        Assert.Equal(["early1", "early2", "early3", "late1", "late2", "late3"], twice.ChildNames().Order());
        Assert.Equal((NodeKind.Persistent, AclList.Open, 3, 3L), (twice.Kind, twice.Acl, twice.Stat.Version, twice.Stat.Czxid));
        Assert.Equal([3, 3, 3], twice.Data.ToArray());
        Assert.Equal([3, 3, 3], tree.Root.Data.ToArray());
        Assert.Equal((8 + (3 * nodesBetween), 1 + (3 * nodesBetween), 1, 0), (tree.Count, tree.Root.NumChildren, tree.AclCount, tree.Store.AutoDeleted.CountOf(NodeKind.Container)));

        void Add(string path, int round, NodeKind kind = NodeKind.Persistent, AclList? acl = null) => slice.Add(
            Encoding.UTF8.GetBytes(path), kind, 0, [.. Enumerable.Repeat((byte)round, round)], dataIsNull: false, acl ?? AclList.Open, new PersistedStat { Czxid = round, Version = round });
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Truncated_slices_are_rejected_and_corrupted_ones_throw_only_FormatException()
    {
        var tree = new DataTree();
        Advance(tree, new RandomTransactionGenerator(11, tree), 60);
        var buffer = new ArrayBufferWriter<byte>();
        Assert.False(tree.OpenState().ReadNext(buffer, int.MaxValue));
        var slice = buffer.WrittenSpan.ToArray();
        for (var cut = 0; cut < slice.Length; cut++)
        {
            Assert.Throws<FormatException>(() => new TreeStateWriter().Write(slice.AsSpan(0, cut)));
        }

        for (var at = 0; at < slice.Length; at++)
        {
            foreach (var flip in new byte[] { 0x01, 0x80, 0xff })
            {
                var damaged = (byte[])slice.Clone();
                damaged[at] ^= flip;
                try
                {
                    var writer = new TreeStateWriter();
                    writer.Write(damaged);
                    writer.Complete(tree.LastApplied);
                }
                catch (FormatException)
                {
                    // Rejection is correct. Checksums of disk and wire detect corruption that is not detected here.
                }
            }
        }
    }

    [Fact]
    public void Missing_duplicate_and_extra_slices_are_rejected()
    {
        var tree = new DataTree();
        Advance(tree, new RandomTransactionGenerator(2, tree), 300);
        var slices = new List<byte[]>();
        var reader = tree.OpenState();
        while (ReadSlice(reader, new Random(1), slices, 500))
        {
        }

        Assert.True(slices.Count > 2);
        Assert.Throws<FormatException>(() => Restore(slices[..^1], reader.Zxid));
        Assert.Throws<FormatException>(() => Restore(slices[1..], reader.Zxid));
        Assert.Throws<FormatException>(() => Restore([slices[0], .. slices], reader.Zxid));
        Assert.Throws<FormatException>(() => Restore([.. slices, slices[^1]], reader.Zxid));
        Assert.Throws<FormatException>(() => Restore([], reader.Zxid));
        Assert.Throws<InvariantViolationException>(() => reader.ReadNext(new ArrayBufferWriter<byte>(), 100));
    }

    private static void Advance(DataTree tree, RandomTransactionGenerator history, int count)
    {
        for (; count > 0; count--)
        {
            tree.ApplyNext(history.Next());
            FreeSome(tree);
        }
    }

    private static void Apply(DataTree tree, byte[] payload, List<(Zxid Zxid, byte[] Payload)> log)
    {
        log.Add((tree.ApplyNext(payload), payload));
        FreeSome(tree);
    }

    /// <summary>Frees up to three deleted nodes, so that nodes that are created during a snapshot reuse their node numbers.</summary>
    private static void FreeSome(DataTree tree) => tree.Store.FreeDetached((int)(tree.LastApplied.Value % 4));

    private static List<byte[]> Copy(DataTree tree, RandomTransactionGenerator history, Random random, List<(Zxid, byte[])> log, out Zxid start)
    {
        var reader = tree.OpenState();
        start = reader.Zxid;
        var slices = new List<byte[]>();
        while (ReadSlice(reader, random, slices))
        {
            for (var i = random.Next(12); i > 0; i--)
            {
                Apply(tree, history.Next(), log);
            }
        }

        return slices;
    }

    private static bool ReadSlice(TreeStateReader reader, Random random, List<byte[]> slices, int target = 0)
    {
        var buffer = new ArrayBufferWriter<byte>();
        var more = reader.ReadNext(buffer, target > 0 ? target : random.Next(1, 400));
        slices.Add(buffer.WrittenSpan.ToArray());
        return more;
    }

    private static DataTree Restore(List<byte[]> slices, Zxid start)
    {
        var writer = new TreeStateWriter();
        writer.Expect(slices.Sum(s => (long)s.Length));
        slices.ForEach(s => writer.Write(s));
        var tree = writer.Complete(start);
        tree.SmallestSubtree = 2;
        return tree;
    }

    private static void AssertSame(DataTree expected, DataTree actual, int seed)
    {
        Assert.True(actual.IsExact, $"seed {seed}");
        Assert.Equal(expected.LastApplied, actual.LastApplied);
        Assert.True(TreeText.Of(expected) == TreeText.Of(actual), $"seed {seed}:\n{TreeText.Of(expected)}\n---\n{TreeText.Of(actual)}");
        Assert.Equal(expected.DataBytes, actual.DataBytes);
        expected.FreeDeleted();
        actual.FreeDeleted();
        Assert.Equal(expected.AclCount, actual.AclCount);
        Assert.Equal(expected.EphemeralCount, actual.EphemeralCount);
        Assert.Equal(expected.SessionsWithEphemerals, actual.SessionsWithEphemerals);
        foreach (var session in expected.SessionsWithEphemerals)
        {
            Assert.Equal(expected.EphemeralsOf(session).Paths(), actual.EphemeralsOf(session).Paths());
        }

        Assert.Equal(expected.Containers.Paths(), actual.Containers.Paths());
        Assert.Equal(expected.TtlNodes.Paths(), actual.TtlNodes.Paths());
    }
}
