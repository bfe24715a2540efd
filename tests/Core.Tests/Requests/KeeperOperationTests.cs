using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The conditions of the operations that ClickHouse Keeper has added.</summary>
public sealed class KeeperOperationTests
{
    private readonly TestLeader _leader = new();

    [Theory]
    [InlineData(OpCode.CheckNotExists, "/a", -1, "NodeExists")]
    [InlineData(OpCode.CheckNotExists, "/a", 0, "NodeExists")]
    [InlineData(OpCode.CheckNotExists, "/a", 1, "Check /")]
    [InlineData(OpCode.CheckNotExists, "/x/y", -1, "Check /")]
    [InlineData(OpCode.CheckNotExists, "/secret/x", -1, "NoAuth")]
    [InlineData(OpCode.CheckNotExists, "/a/", -1, "BadArguments")]
    [InlineData(OpCode.TryRemove, "/a/b", 0, "Delete /a/b, Check /")]
    [InlineData(OpCode.TryRemove, "/a/b", 1, "Check /")]
    [InlineData(OpCode.TryRemove, "/a", -1, "Check /")]
    [InlineData(OpCode.TryRemove, "/x", -1, "Check /")]
    [InlineData(OpCode.TryRemove, "/secret/x", -1, "NoAuth")]
    [InlineData(OpCode.RemoveRecursive, "/x", 9, "Check /")]
    [InlineData(OpCode.RemoveRecursive, "/x/y", 9, "Check /")]
    [InlineData(OpCode.RemoveRecursive, "/a/b", 0, "NotEmpty")]
    [InlineData(OpCode.RemoveRecursive, "/a", 2, "Delete /a/b, Delete /a, Check /")]
    public void Operation_becomes_ordinary_ones_and_an_end_marker(OpCode type, string path, int number, string txn)
    {
        _leader.Given(Create("/a"), Create("/a/b"), Create("/secret", acl: Only(Permissions.Write)));

        _leader.Send(new Write(type, Frames.PathVersion(path, number)));

        Assert.Equal(txn, string.Join(", ", _leader.Last));
    }

    [Fact]
    public void Checks_need_the_permission_to_read()
    {
        _leader.Given(Create("/a"), SetAcl("/", Without(Permissions.Read)));
        var stat = _leader.Tree.Get("/a").Stat;

        _leader.Expect(Ok, new Write(OpCode.CheckStat, Frames.CheckStat("/a", stat)));
        _leader.Expect(BadVersion, new Write(OpCode.CheckStat, Frames.CheckStat("/a", stat with { Czxid = 9 })));
        _leader.Expect(NoAuth, new Write(OpCode.CheckStat, Frames.CheckStat("/", _leader.Tree.Root.Stat)));
        _leader.Expect(NoAuth, Check("/x") with { Type = OpCode.CheckNotExists });
    }

    [Fact]
    public void CreateIfNotExists_keeps_an_existing_node_and_reports_other_errors()
    {
        _leader.Expect(Ok, IfMissing(Create("/a", "first")), IfMissing(Create("/a", "second")));
        _leader.Expect(NoNode, IfMissing(Create("/x/y")));
        _leader.Expect(BadArguments, IfMissing(Create("/s", CreateMode.PersistentSequential)));

        Assert.Equal("first", _leader.DataOf("/a"));

        static Write IfMissing(Write create) => create with { Type = OpCode.CreateIfNotExists };
    }

    [Theory]
    [InlineData("/")]
    [InlineData("/a")]
    [InlineData("/a/b")]
    [InlineData("/a/b/c")]
    public void Removal_needs_the_permission_on_the_parent_and_on_each_node_however_much_is_committed(string path)
    {
        for (var committed = 0; committed <= 4; committed++)
        {
            var leader = new TestLeader();
            leader.Expect(Ok, Create("/a"), Create("/a/b"), Create("/a/b/c"));
            leader.Expect(Ok, SetAcl(path, Without(Permissions.Delete)));
            leader.Commit(committed);

            leader.Expect(NoAuth, RemoveAll("/a"));
        }
    }

    [Fact]
    public void Removal_deletes_each_node_once_and_keeps_its_limit_however_much_is_committed()
    {
        Write[] history =
        [
            Create("/ab"), Create("/a"), Create("/a/b"), Create("/a/b/old"), RemoveAll("/a"), Create("/a"),
            Create("/a/b"), Create("/a/b/c"), Create("/a/b/d"), Create("/a/e"), Create("/a/f"), RemoveAll("/a/b"),
            Create("/a/b"), Create("/a/b/c"), Create("/a/b/c/x"), RemoveAll("/a/b/c"), Create("/a/b/c"),
            Delete("/a/e"), SetData("/a/f"), Create("/ab/x"),
        ];
        foreach (var (top, nodes) in new[] { ("/a", 4u), ("/a/b", 2u) })
        {
            for (var committed = 0; committed <= history.Length; committed++)
            {
                var leader = new TestLeader();
                leader.Expect(Ok, history);
                leader.Commit(committed);

                leader.Expect(NotEmpty, RemoveAll(top, nodes - 1));
                leader.Expect(NoNode, Multi(RemoveAll(top), Check("/missing")));
                leader.Expect(Ok, RemoveAll(top, nodes));

                Assert.Equal((false, 11 - (int)nodes), (leader.Tree.Has(top), leader.Tree.Count));
                leader.Commit();
            }
        }
    }

    [Theory]
    [InlineData("/a")]
    [InlineData("/b")]
    public void Removal_that_exceeds_the_size_of_a_transaction_is_refused(string top)
    {
        var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = 100 });
        leader.Given(Create("/a"), Create("/a/" + new string('x', 50)), Create("/a/" + new string('y', 50)));
        leader.Given(Create("/b"), Create("/b/" + new string('x', 35)), Create("/b/" + new string('y', 35)));

        leader.Expect(NotEmpty, RemoveAll(top));
    }

    [Fact]
    public void Full_log_allows_only_removals_of_up_to_a_megabyte()
    {
        var name = new string('x', 600_000);
        _leader.Given(Multi(Create("/a"), Create("/a/b"), Create("/a/b/" + name), Create("/a/" + name)));
        _leader.Capacity.Set(default);

        _leader.Expect(NotEmpty, RemoveAll("/a"));
        _leader.Expect(Ok, RemoveAll("/a/b"));

        Assert.Equal(new AvailableCapacity(600_209, 600_209, -600_009), _leader.Capacity.Available);
    }

    [Fact]
    public void Removals_of_one_request_examine_a_limited_number_of_changes()
    {
        // The undone changes leave a large table, which each removal has to enumerate.
        _leader.Changes.BeginMulti();
        for (var i = 0; i < 40_000; i++)
        {
            _leader.Changes.Put(BitConverter.GetBytes(i), default);
        }

        _leader.Changes.RollBackMulti();
        Write[] round = [Create("/a"), Create("/a/b"), RemoveAll("/a")];

        _leader.Expect(NotEmpty, Multi([.. Enumerable.Repeat(round, 300).SelectMany(writes => writes)]));
        _leader.Expect(Ok, Multi(round));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(3)]
    [InlineData(4)]
    public void Walk_ends_at_the_first_refused_descendant(int committed)
    {
        _leader.Expect(Ok, Create("/a"), Create("/a/b"), Create("/a/c"), SetData("/a/b"));
        _leader.Commit(committed);
        var visits = 0;

        Assert.Equal((false, 1), (_leader.Changes.VisitDescendants("/a"u8, (_, _, _) => ++visits < 1), visits));
    }

    [Fact]
    public void Failed_multi_does_not_undo_an_earlier_removal()
    {
        var changes = _leader.Given(Create("/a"), Create("/a/b")).Changes;
        changes.PutDescendantsDeleted("/a"u8.ToArray(), _leader.NextZxid);

        changes.BeginMulti();
        changes.RollBackMulti();

        Assert.False(changes.TryGet("/a/b"u8, out _));
    }
}
