using System.Buffers;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>The deletion of a whole subtree at once must have the same results as that of each node.</summary>
public class SubtreeDeletionTests
{
    private static readonly string[] Quotas = ["/zookeeper/quota/n0", "/zookeeper/quota/n0/n1", "/zookeeper/quota/n1", "/zookeeper/quota/n0/n1/n2", "/zookeeper/quota/n3"];

    [Fact]
    [Trait("Tier", "Full")]
    public void Subtrees_deleted_at_once_and_node_by_node_leave_the_same_tree_and_events()
    {
        for (var seed = 0; seed < 300; seed++)
        {
            var random = new Random(seed);
            var (plain, fast) = (new DataTree { SmallestSubtree = int.MaxValue }, new DataTree { SmallestSubtree = 2 });
            var (expected, actual) = (new RecordingListener(), new RecordingListener());
            var history = new RandomTransactionGenerator(seed, plain, deletesSubtrees: true);
            var payloads = new List<byte[]>();
            void Apply(byte[] payload)
            {
                payloads.Add(payload);
                plain.ApplyNext(payload, expected);
                fast.ApplyNext(payload, actual);
            }

            foreach (var quota in seed % 2 == 0 ? Quotas : [])
            {
                Apply(TestTransactions.Create(plain, quota));
                Apply(TestTransactions.Create(plain, quota + "/zookeeper_limits"));
                Apply(TestTransactions.Create(plain, quota + "/zookeeper_stats"));
            }

            for (var i = 0; i < 150; i++)
            {
                Apply(history.Next());
                fast.Store.FreeDetached(random.Next(3));
                Assert.Equal(plain.Count, fast.Count);
                Assert.Equal(plain.DataBytes, fast.DataBytes);
            }

            AssertSame(plain, fast, seed);
            Assert.Equal(expected.Events, actual.Events);
            AssertSame(plain, Copy(fast), seed);
            fast.BeginHashing();
            plain.BeginHashing();
            Assert.Equal(plain.Hash, fast.Hash);
            Assert.Equal(plain.AclCount, fast.AclCount);
            AssertSame(plain, fast, seed);
        }
    }

    [Fact]
    public void Large_subtree_disappears_at_once_and_its_paths_can_be_used_again_before_it_is_freed()
    {
        var tree = new DataTree();
        tree.ApplyNext(TestTransactions.Create(tree, "/p"));
        string[] siblings = [.. Enumerable.Range(0, 600).Select(i => $"/p/{i}")];
        string[] children = [.. Enumerable.Range(0, 1_500).Select(i => $"/p/7/{i}")];
        Array.ForEach([.. siblings, .. children], path => tree.ApplyNext(TestTransactions.Create(tree, path, [1])));
        Assert.Equal((600, 1_500), (Sorted(tree, "/p").Length, Sorted(tree, "/p/7").Length));
        var (count, bytes) = (tree.Count, tree.DataBytes);

        tree.ApplyNext(Delete([.. children, "/p/7"]));
        Assert.Equal((count - 1_501, false, false), (tree.Count, tree.Has("/p/7"), tree.Has("/p/7/1")));
        Assert.Equal(1_501, tree.Store.DetachedNodes);
        Assert.Equal(bytes - 1_501 - children.Sum(c => c.Length) - 4, tree.DataBytes);
        Assert.Equal(siblings.Where(s => s != "/p/7").Order(StringComparer.Ordinal), Sorted(tree, "/p"));

        tree.ApplyNext(TestTransactions.Create(tree, "/p/7"));
        Array.ForEach(children, path => tree.ApplyNext(TestTransactions.Create(tree, path, [2])));
        tree.ApplyNext(Delete([.. children[1..], children[0], "/p/7"]));
        tree.ApplyNext(TestTransactions.Create(tree, "/p/7", [3]));
        tree.ApplyNext(TestTransactions.Create(tree, "/p/7/1", [3]));
        Assert.Equal(siblings.Order(StringComparer.Ordinal), Sorted(tree, "/p"));
        Assert.Equal(["/p/7/1"], Sorted(tree, "/p/7"));
        for (var i = 0; i < 4; i++)
        {
            Assert.Equal([3], tree.Get("/p/7/1").Data.ToArray());
            Assert.Equal(607, tree.Count);
            tree.FreeDeleted();
        }

        Assert.Equal(607, Enumerable.Range(0, tree.Store.HighWater).Count(tree.Store.IsLive));
    }

    [Fact]
    public void Every_large_subtree_of_a_multi_is_deleted_at_once()
    {
        var tree = new DataTree { SmallestSubtree = 10 };
        string[][] tops = [.. new[] { "/a", "/b", "/c" }.Select(top => (string[])[.. Enumerable.Range(0, 10).Select(i => $"{top}/{i}"), top])];
        Array.ForEach([.. tops.SelectMany(paths => paths.Reverse())], path => tree.ApplyNext(TestTransactions.Create(tree, path)));
        tree.ApplyNext(TestTransactions.Make(OpCode.Multi, w => Array.ForEach(tops, paths =>
        {
            Array.ForEach(paths, p => w.Delete(OpCode.Delete, TreeText.Utf8(p)));
            w.Check("/"u8, -1);
        })));

        Assert.Equal(33, tree.Store.DetachedNodes);
        Assert.All(tops, paths => Assert.False(tree.Has(paths[^1])));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Memory_of_large_data_is_freed_before_the_next_deletion()
    {
        var tree = new DataTree { SmallestSubtree = 2 };
        var data = new byte[1 << 20];
        string[] large = [.. Enumerable.Range(0, 65).Select(i => $"/a/{i}"), "/a"];
        Array.ForEach([.. large.Reverse(), "/b", "/b/1"], path => tree.ApplyNext(TestTransactions.Create(tree, path, path.StartsWith("/a/", StringComparison.Ordinal) ? data : [])));
        tree.ApplyNext(Delete(large));
        Assert.Equal(66, tree.Store.DetachedNodes);
        tree.ApplyNext(Delete(["/b/1", "/b"]));

        Assert.Equal(2, tree.Store.DetachedNodes);
    }

    [Fact]
    public void Replay_of_the_log_keeps_no_deleted_data()
    {
        var (tree, state) = (new DataTree(), new ReplicaState());
        state.Tree.SmallestSubtree = 2;
        byte[][] log = [TestTransactions.Create(tree, "/a"), TestTransactions.Create(tree, "/b")];
        Array.ForEach(log, payload => tree.ApplyNext(payload));
        log = [.. log, TestTransactions.Create(tree, "/a/1", new byte[100_000])];
        tree.ApplyNext(log[^1]);
        log = [.. log, Delete(["/a/1", "/a"])];
        for (var i = 0; i < log.Length; i++)
        {
            state.Replay(new Txn(new Zxid(i + 1), TxnKind.Application, log[i]));
        }

        Assert.Equal((false, true, 0), (state.Tree.Has("/a"), state.Tree.Has("/b"), state.Tree.Store.DetachedNodes));
    }

    [Fact]
    public void Deletion_of_a_part_of_a_subtree_violates_an_invariant()
    {
        var tree = new DataTree { SmallestSubtree = 2 };
        string[] paths = ["/a", "/a/b", "/a/c", "/a/d"];
        Array.ForEach(paths, path => tree.ApplyNext(TestTransactions.Create(tree, path)));

        var error = Assert.Throws<InvariantViolationException>(() => tree.ApplyNext(Delete(["/a/b", "/a/c", "/a"])));
        Assert.Contains("deletes /a, which has children", error.Message, StringComparison.Ordinal);
    }

    private static byte[] Delete(string[] paths) => TestTransactions.Make(OpCode.Multi, w => Array.ForEach(paths, p => w.Delete(OpCode.Delete, TreeText.Utf8(p))));

    private static string[] Sorted(DataTree tree, string parent)
    {
        var names = new List<string>();
        var order = tree.Store.SortedChildren.Of(tree.Store.Find(TreeText.Utf8(parent)));
        var place = order.From(default);
        for (var child = order.At(ref place); child != NodeStore.None; child = order.At(ref place))
        {
            names.Add(Encoding.UTF8.GetString(tree.Store.PathOf(child)));
            place.Index++;
        }

        return [.. names];
    }

    private static DataTree Copy(DataTree tree)
    {
        var buffer = new ArrayBufferWriter<byte>();
        Assert.False(tree.OpenState().ReadNext(buffer, int.MaxValue));
        var writer = new TreeStateWriter();
        writer.Write(buffer.WrittenSpan);
        return writer.Complete(tree.LastApplied);
    }

    private static void AssertSame(DataTree expected, DataTree actual, int seed)
    {
        Assert.True(TreeText.Of(expected) == TreeText.Of(actual), $"seed {seed}:\n{TreeText.Of(expected)}\n---\n{TreeText.Of(actual)}");
        Assert.Equal(expected.DataBytes, actual.DataBytes);
        Assert.Equal(expected.SessionsWithEphemerals, actual.SessionsWithEphemerals);
        Assert.All(expected.SessionsWithEphemerals, session => Assert.Equal(expected.EphemeralsOf(session).Paths(), actual.EphemeralsOf(session).Paths()));
        Assert.Equal(expected.Containers.Paths(), actual.Containers.Paths());
        Assert.Equal(expected.TtlNodes.Paths(), actual.TtlNodes.Paths());
    }

    private sealed class RecordingListener : ITreeChangeListener
    {
        public List<string> Events { get; } = [];

        public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent) => Add(zxid, type, node.Path, node.Acl, parent);

        public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent) => Add(zxid, type, path, acl, parent);

        public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node) => Add(zxid, type, node.Path, node.Acl, node);

        public void NodeAclChanged(Zxid zxid, NodeRef node) => Add(zxid, OpCode.SetAcl, node.Path, node.Acl, node);

        public void Checked(Zxid zxid, ReadOnlySpan<byte> path) => Events.Add($"{zxid} checked {Encoding.UTF8.GetString(path)}");

        public void Failed(Zxid zxid, ErrorCode code) => Events.Add($"{zxid} {code}");

        private void Add(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent) =>
            Events.Add($"{zxid} {type} {Encoding.UTF8.GetString(path)} {acl} in {Encoding.UTF8.GetString(parent.Path)} {parent.Acl}");
    }
}
