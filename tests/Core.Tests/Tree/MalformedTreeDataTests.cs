using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Slices, transactions and imported nodes that would give a wrong tree are refused.</summary>
public sealed class MalformedTreeDataTests
{
    [Theory]
    [InlineData(0, 83, "section 83")]
    [InlineData(1, 2, "format 2")]
    [InlineData(2, 127, "126 own bytes")]
    [InlineData(3, 1, "1 shared")]
    [InlineData(5, 4, "node kind 4")]
    [InlineData(7, 1, "ACL number 1")]
    [InlineData(-10, 2, "end mark 2")]
    [InlineData(-9, 2, "1 nodes were read, 2 were written")]
    public void Slice_with_an_impossible_field_is_refused(int offset, byte value, string problem)
    {
        var slice = SliceOf("/");
        slice[offset < 0 ? slice.Length + offset : offset] = value;

        AssertRefused(problem, () => TreeSteps.Load(default, slice));
    }

    [Theory]
    [InlineData("", "slash")]
    [InlineData("a", "slash")]
    [InlineData("/a/", "slash")]
    [InlineData("/a", "no root")]
    public void Snapshot_needs_valid_paths_and_a_root(string path, string problem) =>
        AssertRefused(problem, () => TreeSteps.Load(default, SliceOf(path, path)));

    [Fact]
    public void Nothing_may_follow_the_end_of_a_snapshot()
    {
        AssertRefused("the slice", () => TreeSteps.Load(default, [[.. SliceOf("/"), 0]]));
        AssertRefused("follows the last", () => TreeSteps.Load(default, SliceOf("/"), [(byte)'T', 1, 0, 0]));
    }

    [Fact]
    public void Transaction_with_an_impossible_field_changes_nothing()
    {
        var tree = new DataTree();
        var (scheme, id) = (TestTransactions.Create(tree, "/a"), TestTransactions.Create(tree, "/a"));
        scheme[scheme.AsSpan().IndexOf("world"u8)] = id[id.AsSpan().IndexOf("anyone"u8)] = 0xff;
        (string Problem, byte[] Payload)[] cases =
        [
            ("not UTF-8", scheme), ("not UTF-8", id),
            ("format 4", [4, .. TestTransactions.Create(tree, "/a")[1..]]),
            ("not of format 2", [2, .. TestTransactions.Create(tree, "/a")[1..]]),
            ("the transaction", [.. TestTransactions.Create(tree, "/a"), 0]),
            ("node kind 4", TestTransactions.Create(tree, "/a", kind: (NodeKind)4)),
            ("operation 1 of", TestTransactions.Make(OpCode.CommitFinish, w => w.Check("/"u8, -1))),
            ("type -21", TestTransactions.Make(OpCode.Multi, w => w.CommitRecord([1]))),
            ("type -24", TestTransactions.Make(OpCode.Multi, w => w.CommitBarrier())),
            ("type -25", TestTransactions.Make(OpCode.Multi, w => w.StandbyChange([1]))),
            ("cache 0 replies", SessionWith(0)), ("cache 1025 replies", SessionWith(1_025)),
        ];

        Assert.All(cases, c => AssertRefused(c.Problem, () => tree.ApplyNext(c.Payload)));
        Assert.All(cases, c => AssertRefused(c.Problem, () => TxnReader.Validate(c.Payload)));
        Assert.Equal(TreeText.Of(new DataTree()), TreeText.Of(tree));
        Assert.EndsWith("keeps 1024 answers", TxnFormatter.Describe(SessionWith(1_024)), StringComparison.Ordinal);

        static byte[] SessionWith(int replies) =>
            [3, .. TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(1, replies))[1..]];
    }

    [Theory]
    [InlineData(-1)]
    [InlineData(long.MaxValue)]
    public void Dump_shows_an_impossible_time_and_a_line_break_in_one_line(long time) => Assert.Equal(
        $"{time} ms session 0x11 cxid 7 setData /a?b 0 B version 1",
        TxnFormatter.Describe(TestTransactions.SetData("/a\nb", [], 1, time)));

    [Theory]
    [InlineData("", NodeKind.Persistent, "is not a valid path")]
    [InlineData("ab", NodeKind.Persistent, "is not a valid path")]
    [InlineData("/a/", NodeKind.Persistent, "is not a valid path")]
    [InlineData("/a", NodeKind.Persistent, "exists twice")]
    [InlineData("/b/c", NodeKind.Persistent, "has no parent")]
    [InlineData("/b", NodeKind.Ephemeral, "is ephemeral")]
    public void Builder_refuses_an_impossible_node(string path, NodeKind kind, string problem)
    {
        var builder = new TreeBuilder();
        builder.Add("/a"u8, [], AclList.Open, NodeKind.Persistent, 0, default);

        var error = Assert.Throws<ArgumentException>(
            () => builder.Add(TreeText.Utf8(path), [], AclList.Open, kind, 0, default));

        Assert.StartsWith($"node {path} {problem}", error.Message, StringComparison.Ordinal);
        Assert.Equal(2, builder.Complete(default).Count);
    }

    [Fact]
    public void Transaction_that_contradicts_a_session_or_a_version_stops_the_server()
    {
        (string Problem, byte[] Payload)[] cases =
        [
            ("does not own", TestTransactions.CloseSession(8, "/e")),
            ("does not own", TestTransactions.CloseSession(7, "/t", "/e")),
            ("leaves 1 of its nodes", TestTransactions.CloseSession(7)),
            ("below an ephemeral node", TestTransactions.Create(new DataTree(), "/e/a")),
            ("parent is missing", TestTransactions.Create(new DataTree(), "/x/a")),
            ("is the root", TestTransactions.Delete("/")),
            ("does not exist", TestTransactions.SetAcl("/x", AclList.Open, 1)),
            ("has version 0", TestTransactions.Make(OpCode.Multi, w => w.Check("/e"u8, 1))),
        ];

        Assert.All(cases, c =>
        {
            var tree = new DataTree();
            tree.ApplyNext(TestTransactions.Create(tree, "/e", null, NodeKind.Ephemeral, 7));
            tree.ApplyNext(TestTransactions.Create(tree, "/t", null, NodeKind.Ttl, 7));
            Assert.Throws<InvariantViolationException>(() => tree.Apply(tree.LastApplied, TreeSteps.Deletion()));
            var error = Assert.Throws<InvariantViolationException>(() => tree.ApplyNext(c.Payload));
            Assert.Contains(c.Problem, error.Message, StringComparison.Ordinal);
        });
    }

    [Fact]
    public void Sequence_number_alone_is_not_an_absolute_path() =>
        Assert.Equal(new(PathRule.NotAbsolute, 0), PathValidator.Check([], sequential: true));

    [Fact]
    public void Nothing_may_follow_an_ACL()
    {
        byte[] acl = [.. AclList.Open.Encoded, 0];

        AssertRefused("an ACL", () => AclList.Decode(acl));
        AssertRefused("an ACL", () => AclList.CheckEncoded(acl));
    }

    private static void AssertRefused(string problem, Action read) =>
        Assert.Contains(problem, Assert.Throws<FormatException>(read).Message, StringComparison.Ordinal);

    private static byte[] SliceOf(params string[] paths)
    {
        var (buffer, slice) = (new ArrayBufferWriter<byte>(), new TreeSliceWriter());
        slice.Begin(buffer);
        Array.ForEach(paths, p => slice.Add(TreeText.Utf8(p), default, 0, [], false, AclList.Open, default));
        slice.EndLast(default);
        return buffer.WrittenSpan.ToArray();
    }
}
