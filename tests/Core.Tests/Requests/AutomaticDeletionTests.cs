using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The deletion of ephemeral, container and TTL nodes.</summary>
public sealed class AutomaticDeletionTests
{
    private readonly TestLeader _leader = new();

    [Fact]
    public void Container_is_deleted_only_after_its_last_child()
    {
        _leader.Given(Create("/c", CreateMode.Container)).Expect(Nothing, Collect("/c"));
        _leader.Given(Create("/c/a"), Delete("/c/a")).Expect(Ok, Create("/c/b"));
        _leader.Expect(Nothing, Collect("/c"));

        _leader.Expect(Ok, Delete("/c/b"), Collect("/c"));

        Assert.Equal(["DeleteContainer /c"], _leader.Last);
        _leader.Expect(Nothing, Collect("/c"));
    }

    [Fact]
    public void TTL_node_is_deleted_only_after_its_time_since_the_last_write()
    {
        _leader.Given(Create("/t", CreateMode.PersistentTtl, ttl: 100)).Wall += 500;
        _leader.Expect(Ok, SetData("/t"));

        _leader.Wall += 100;
        _leader.Expect(Nothing, Collect("/t"));
        _leader.Wall++;
        _leader.Expect(Ok, Collect("/t"));
    }

    [Theory]
    [InlineData(CreateMode.Persistent)]
    [InlineData(CreateMode.Ephemeral)]
    public void Node_that_has_replaced_an_expired_one_is_not_deleted(CreateMode mode)
    {
        _leader.Given(Create("/t", CreateMode.PersistentTtl)).Expect(Ok, Delete("/t"), Create("/t", mode));
        _leader.Wall += 1_000_000;

        _leader.Expect(Nothing, Collect("/t"));
    }

    [Fact]
    public void End_of_a_session_deletes_exactly_the_nodes_that_it_owns_after_outstanding_writes()
    {
        _leader.Given(Own("/kept"), Own("/again"), Own("/gone"), Own("/taken"), Own("/ttl"), Create("/p"), Own("/p/e"));
        _leader.Expect(Ok, Own("/new"), Delete("/again"), Own("/again"), Delete("/gone"), Delete("/taken"));
        _leader.Expect(Ok, Delete("/ttl"), Create("/ttl", CreateMode.PersistentTtl, ttl: _leader.Session));
        _leader.Expect(Ok, Own("/p/f"), RemoveAll("/p"), Own("/late"));
        _leader.Session++;
        _leader.Expect(Ok, Own("/taken"));
        _leader.Session--;
        _leader.Commit(1);

        _leader.Expect(Ok, Close);

        Assert.Equal(["taken", "ttl", "zookeeper"], _leader.Tree.Root.ChildNames());
    }

    [Theory]
    [InlineData(0, 240, 2)]
    [InlineData(3, 240, 2)]
    [InlineData(3, 239, 1)]
    [InlineData(4, 100, 1)]
    public void Large_session_is_marked_and_then_loses_its_nodes_in_parts(int committed, int maxTxnBytes, int part)
    {
        var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = maxTxnBytes });
        leader.Expect(Ok, [.. "abcd".Select(letter => Own("/" + new string(letter, 21)))]);
        leader.Commit(committed);

        Assert.True(Trim(isMarked: false));
        Assert.Equal(["CreateSession"], leader.Last);
        for (var left = 4; left > part; left -= part)
        {
            Assert.Equal((left, true), (leader.Tree.EphemeralCount, Trim(isMarked: true)));
        }

        Assert.Equal((part, false), (leader.Tree.EphemeralCount, Trim(isMarked: true)));
        leader.Expect(Ok, Close);

        bool Trim(bool isMarked) =>
            leader.Preparer.TryTrimSession(leader.Session, isMarked, leader.NextZxid, 0, out var payload)
            && leader.Propose(payload) == Ok;
    }

    [Fact]
    public void One_transaction_deletes_a_limited_number_of_a_sessions_nodes()
    {
        const int Max = OutstandingChanges.MaxEphemeralsPerTxn;
        var node = new OutstandingNode { Exists = true, Kind = NodeKind.Ephemeral, Lifetime = 7 };
        var paths = new List<ReadOnlyMemory<byte>>();
        for (var i = 0; i <= Max; i++)
        {
            _leader.Changes.Put(TreeText.Utf8($"/{i}"), node, created: true);
        }

        Assert.Equal((false, Max), (_leader.Changes.CollectEphemerals(7, int.MaxValue, paths), paths.Count));
    }

    private static Write Own(string path) => Create(path, CreateMode.Ephemeral);
}
