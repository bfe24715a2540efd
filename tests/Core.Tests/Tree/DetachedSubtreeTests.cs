using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>What listeners, sessions and copies see of a subtree that is deleted in one step.</summary>
public sealed class DetachedSubtreeTests
{
    private readonly DataTree _tree = new() { SmallestSubtree = 3 };

    [Theory]
    [InlineData(true, "/a", "/a/b", "/a/b/c")]
    [InlineData(true, "/a")]
    [InlineData(true, "/a/b")]
    [InlineData(true, "/a/b/c")]
    [InlineData(false)]
    public void Each_node_is_reported_with_its_ACL_if_one_is_protected_or_the_listener_needs_it(
        bool acceptsSubtrees, params string[] unreadable)
    {
        foreach (var path in new[] { "/a", "/a/b", "/a/b/c" })
        {
            _tree.ApplyNext(TestTransactions.Create(_tree, path, acl: AclOf(path)));
        }

        var events = new TreeEvents(acceptsSubtrees);
        _tree.ApplyNext(TreeSteps.Deletion("/a/b/c", "/a/b", "/a"), events);

        Assert.Equal([Event("/a/b/c", "/a/b"), Event("/a/b", "/a"), Event("/a", "/")], events.Lines);
        Assert.Equal(3, _tree.Store.DetachedNodes);

        AclList AclOf(string path) =>
            unreadable.Contains(path) ? new([new(Permissions.Write, "world", "anyone")]) : AclList.Open;

        string Event(string path, string parent) => $"Delete {path} {AclOf(path)} in {parent}";
    }

    [Fact]
    public void Readable_subtree_is_reported_at_once_also_after_other_deletes()
    {
        _tree.Add("/ab", "/a", "/a/b", "/a/c");
        var events = new TreeEvents(acceptsSubtrees: true);

        _tree.ApplyNext(TreeSteps.Deletion("/ab", "/a/b", "/a/c", "/a"), events);

        Assert.Equal([$"Delete /ab {AclList.Open} in /", "2 below /a", $"Delete /a {AclList.Open} in /"], events.Lines);
    }

    [Theory]
    [InlineData("/a/b", "/x", "/a")]
    [InlineData("/a/b", "/a/b", "/a")]
    [InlineData("/a/b", "/a/c", "/missing")]
    public void Right_number_of_wrong_deletes_violates_an_invariant(params string[] paths)
    {
        _tree.Add("/x", "/a", "/a/b", "/a/c");

        Assert.Throws<InvariantViolationException>(() => _tree.Delete(paths));
    }

    [Fact]
    public void Nodes_leave_sessions_and_copies_at_once_and_the_digest_waits_until_they_are_freed()
    {
        _tree.Add("/a");
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/e", [1], NodeKind.Ephemeral, 7));
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/t", [1], NodeKind.Ttl, 1));
        _tree.ContinueDigest();

        _tree.Apply(new Zxid((1L << 32) + 128), TreeSteps.Deletion("/a/e", "/a/t", "/a"));

        Assert.Equal((0, 0, true), (_tree.EphemeralCount, _tree.TtlNodes.Count, _tree.HasBackgroundWork));
        Assert.Null(_tree.Digest!.Value);
        Assert.Empty(_tree.Digest.Log);
        var copy = _tree.Copy();
        Assert.Equal(TreeText.Of(_tree), TreeText.Of(copy));
        copy.ContinueDigest();
        _tree.FreeDeleted();
        Assert.Equal((copy.Digest!.Value, false), (_tree.Digest.Value, _tree.HasBackgroundWork));
    }

    [Fact]
    public void Existing_node_cannot_be_created_again_while_others_wait_to_be_freed()
    {
        _tree.Add("/x", "/a", "/a/b", "/a/c");
        _tree.Delete("/a/b", "/a/c", "/a");

        Assert.Throws<InvariantViolationException>(() => _tree.Add("/x"));
    }

    [Fact]
    public void Small_subtree_is_freed_at_once()
    {
        _tree.Add("/a", "/a/b");

        _tree.Delete("/a/b", "/a");

        Assert.Equal((5, false), (_tree.Count, _tree.HasFreeableNodes));
    }

    [Fact]
    public void Session_can_end_before_its_deleted_node_is_freed()
    {
        _tree.Add("/a", "/a/b");
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/e", [1], NodeKind.Ephemeral, 7));

        _tree.Delete("/a/b", "/a/e", "/a");
        _tree.ApplyNext(TestTransactions.CloseSession(7));

        Assert.Equal((0, 3), (_tree.EphemeralCount, _tree.Store.DetachedNodes));
    }

    [Fact]
    public void ZooKeepers_hash_is_not_changed_by_nodes_that_were_deleted_before_it_began()
    {
        _tree.Add("/a", "/a/b", "/a/c");
        _tree.Delete("/a/b", "/a/c", "/a");
        var copy = _tree.Copy();

        _tree.BeginHashing();
        copy.BeginHashing();

        Assert.Equal((copy.Hash, false), (_tree.Hash, _tree.HasFreeableNodes));
    }
}
