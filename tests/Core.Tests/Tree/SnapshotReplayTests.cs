using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Replays one history with all kinds of operations on snapshots from each of its moments.</summary>
public sealed class SnapshotReplayTests
{
    private readonly DataTree _final = new();
    private readonly List<byte[]> _log = [];

    public SnapshotReplayTests()
    {
        Add("/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_stats", "/gap", "/a", "/a/b");
        Log(TestTransactions.Delete("/gap"));
        Add("/a/b/c");
        Log(TestTransactions.Make(OpCode.Multi, writer => writer.Check("/a/b"u8, 0)));
        Log(TestTransactions.SetData("/a/b", [1, 2], 1));
        Log(TestTransactions.SetAcl("/a/b", AclList.ReadOnly, 1));
        Log(TestTransactions.Create(_final, "/e", null, NodeKind.Ephemeral, 7));
        Log(TreeSteps.Deletion("/a/b/c", "/a/b"));
        Log(TestTransactions.CloseSession(7, "/e"));
        Add("/e", "/e/f", "/a/gone");
        Log(TestTransactions.Create(_final, "/a/b", null, NodeKind.Ephemeral, 8));
        Log(TestTransactions.Delete("/a/gone"));

        void Add(params string[] paths) => Array.ForEach(paths, p => Log(TestTransactions.Create(_final, p, [1])));

        void Log(byte[] payload)
        {
            _log.Add(payload);
            _final.Apply(new Zxid(_log.Count), payload);
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(380)]
    public void Replay_restores_the_tree_and_its_hashes_whenever_the_slices_were_read(int firstBytes)
    {
        _final.BeginHashing();
        _final.ContinueDigest();
        var expected = (TreeText.Of(_final), _final.Hash, _final.Digest!.Value);
        for (var start = 5; start <= _log.Count; start++)
        {
            for (var end = start; end <= _log.Count; end++)
            {
                var source = Replay(new DataTree(), start);
                var reader = source.OpenState();
                var first = reader.Slice(firstBytes);
                Replay(source, end);
                var copy = TreeSteps.Load(reader.Zxid, first, reader.Slice());
                copy.SmallestSubtree = 2;
                copy.BeginHashing();
                copy.ContinueDigest();
                Assert.Equal((start == end, start == end), (copy.IsExact, copy.Digest is not null));

                Replay(copy, _log.Count).ContinueDigest();

                Assert.Equal(expected, (TreeText.Of(copy), copy.Hash, copy.Digest!.Value));
            }
        }
    }

    [Fact]
    public void Snapshot_of_a_fuzzy_tree_is_fuzzy_for_as_long()
    {
        var fuzzy = TreeSteps.Load(new Zxid(3), _final.OpenState().Slice());

        Assert.Equal(_final.LastApplied, fuzzy.Copy().FuzzyUntil);
        Assert.Equal(TreeText.Of(_final), TreeText.Of(Replay(fuzzy.Copy(), _log.Count)));
    }

    [Fact]
    public void Quotas_are_counted_if_the_next_transaction_is_beyond_the_fuzzy_ones()
    {
        var copy = TreeSteps.Load(new Zxid(_log.Count - 1), _final.OpenState().Slice());

        copy.Apply(new Zxid(100), TestTransactions.Create(copy, "/a/new", [1, 2]));

        Assert.Equal((true, new QuotaUsage(3, 3)), (copy.Quotas.TryGet("/a"u8, out var usage), usage));
    }

    [Fact]
    public void Digest_that_is_computed_between_transactions_has_no_value_until_it_is_complete()
    {
        var tree = Replay(new DataTree(), 5);
        for (var nodes = 1; nodes < 10; nodes++)
        {
            Replay(tree, 5 + nodes).ContinueDigest(bytes: 1);
            Assert.Equal((null, true), (tree.Digest!.Value, tree.HasBackgroundWork));
        }

        Replay(tree, _log.Count).ContinueDigest();
        _final.ContinueDigest();
        Assert.Equal(_final.Digest!.Value!.Value, tree.Digest!.Value);
    }

    [Fact]
    public void Witness_applies_only_the_changes_of_its_own_nodes()
    {
        var (tree, events) = (new DataTree(), new TreeEvents());

        for (var i = 0; i < 13; i++)
        {
            tree.ApplyPart(new Zxid(i + 1), _log[i], path => "/a/b"u8.StartsWith(path), events);
        }

        Assert.Equal(
            [
                "Create /a", "Create /a/b", "SetData /a/b", $"SetAcl /a/b from {AclList.Open} to {AclList.ReadOnly}",
                $"Delete /a/b {AclList.ReadOnly} in /a",
            ],
            events.Lines);
        Assert.Equal((6, 13L), (tree.Count, tree.LastApplied.Value));
    }

    [Fact]
    public void Witness_tolerates_a_repeated_change_only_within_its_snapshot_and_applies_no_part_of_a_corrupt_one()
    {
        var tree = TreeSteps.Load(new Zxid(_log.Count - 1), _final.OpenState().Slice());

        Apply(_log.Count, _log[^1]);

        Assert.Throws<InvariantViolationException>(() => Apply(_log.Count, _log[^1]));
        Assert.Throws<InvariantViolationException>(() => Apply(100, _log[^1]));
        Assert.Throws<FormatException>(() => Apply(100, TreeSteps.Deletion("/e/f", "/e")[..^1]));
        Assert.Equal(TreeText.Of(_final), TreeText.Of(tree));

        void Apply(int zxid, byte[] payload) => tree.ApplyPart(new Zxid(zxid), payload, _ => true, null);
    }

    [Fact]
    public void Replayed_create_and_delete_replace_a_later_node_with_its_values_and_children()
    {
        var copy = TreeSteps.Load(new Zxid(10), _final.OpenState().Slice());

        Assert.Equal((11L, 0), (Replay(copy, 11).Get("/e").Pzxid.Value, copy.Get("/e").InternalCVersion));
        Assert.Equal((false, false), (Replay(copy, 13).Has("/e"), copy.Has("/e/f")));
    }

    [Fact]
    public void Node_is_kept_if_its_parent_follows_much_later_and_dropped_with_its_children_if_it_never_does()
    {
        var writer = new TreeSliceWriter();
        string[] early = ["/", "/late/child", "/never/a", "/never/a/b", "/never/a/c"];

        var tree = TreeSteps.Load(
            default, Slice([.. early, .. Enumerable.Range(0, 33_000).Select(i => $"/{i}")], writer.End),
            Slice(["/late"], () => writer.EndLast(default)));

        Assert.Equal(["child"], tree.Get("/late").ChildNames());
        Assert.Equal((33_002, true), (tree.CountDescendants(tree.Root), tree.Root.DataIsNull));

        byte[] Slice(string[] paths, Action end)
        {
            var buffer = new ArrayBufferWriter<byte>();
            writer.Begin(buffer);
            Array.ForEach(paths, path => writer.Add(TreeText.Utf8(path), default, 0, [], true, AclList.Open, default));
            end();
            return buffer.WrittenSpan.ToArray();
        }
    }

    [Fact]
    public void Replayed_create_gives_a_later_node_with_children_its_own_kind()
    {
        var copy = Replay(TreeSteps.Load(new Zxid(10), _final.OpenState().Slice()), 11);

        Assert.Equal(7, copy.Get("/e").EphemeralOwner);
        Assert.Empty(Replay(copy, 13).EphemeralsOf(7).Paths());
    }

    private DataTree Replay(DataTree tree, int last)
    {
        for (var i = (int)tree.LastApplied.Value; i < last; i++)
        {
            tree.Apply(new Zxid(i + 1), _log[i]);
        }

        return tree;
    }
}
