using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The conditions of ZooKeeper's own operations.</summary>
public sealed class WriteValidationTests
{
    private readonly TestLeader _leader = new();

    [Theory]
    [InlineData(Permissions.Read)]
    [InlineData(Permissions.Write)]
    [InlineData(Permissions.Create)]
    [InlineData(Permissions.Delete)]
    [InlineData(Permissions.Admin)]
    public void Each_operation_needs_exactly_its_permission_unless_ACLs_are_skipped(Permissions needed)
    {
        var write = needed switch
        {
            Permissions.Read => Multi(Check("/a")),
            Permissions.Write => SetData("/a"),
            Permissions.Create => Create("/a/new"),
            Permissions.Delete => Delete("/a/b"),
            _ => SetAcl("/a", AclList.Open),
        };

        Assert.Equal([Ok, NoAuth, Ok], [With(Only(needed)), With(Without(needed)), With(Without(needed), skip: true)]);

        ErrorCode With(AclList acl, bool skip = false)
        {
            var leader = new TestLeader(TestLeader.Defaults with { SkipAcl = skip });
            leader.Given(Create("/a"), Create("/a/b")).Expect(Ok, SetAcl("/a", acl));
            return leader.Send(write);
        }
    }

    [Fact]
    public void Versions_are_compared_with_those_after_outstanding_writes()
    {
        _leader.Given(Create("/a")).Expect(Ok, SetData("/a", "x", 0), SetData("/a"), SetAcl("/a", AclList.Open, 0));

        _leader.Expect(BadVersion, SetData("/a", "", 1), Multi(Check("/a", 1)), Delete("/a", 1), Delete("/a", -2));
        _leader.Expect(BadVersion, SetAcl("/a", AclList.Open, 0), SetAcl("/a", AclList.Open, 2));
        _leader.Expect(Ok, SetAcl("/a", AclList.Open, 1), Multi(Check("/a", 2)), Delete("/a", 2));
    }

    [Fact]
    public void Version_skips_the_value_that_matches_any_version()
    {
        _leader.Given(Create("/a")).Who = Credentials.None.ForRestore();
        _leader.Expect(Ok, RaiseVersion(OpCode.SetData, "/a", -2), RaiseVersion(OpCode.SetAcl, "/a", -2));

        _leader.Expect(Ok, SetData("/a"), SetAcl("/a", AclList.Open));

        Assert.Equal((0, 0), (_leader.Tree.Get("/a").Stat.Version, _leader.Tree.Get("/a").Stat.AVersion));
    }

    [Fact]
    public void Structure_of_the_tree_is_checked_with_outstanding_writes()
    {
        _leader.Given(Create("/gone"), Create("/a"));
        _leader.Expect(Ok, Delete("/gone"), Create("/a/e", CreateMode.Ephemeral));

        _leader.Expect(NoNode, Create("/gone/b"), Delete("/gone"), Delete("/gone/b"), SetData("/gone"));
        _leader.Expect(NoNode, SetAcl("/gone", AclList.Open), Multi(Check("/gone")));
        _leader.Expect(NodeExists, Create("/a/e"), Create("/a", CreateMode.Ephemeral), Create("/"));
        _leader.Expect(NoChildrenForEphemerals, Create("/a/e/b"));
        _leader.Expect(NotEmpty, Delete("/a"));
        _leader.Expect(InvalidAcl, Create("/b", acl: AclList.Creator), SetAcl("/a", AclList.Inherited));
    }

    [Fact]
    public void Invalid_paths_are_refused()
    {
        _leader.Expect(BadArguments, Create("a"), Create("/.."), Create("/x\0/a"), Delete("a"), Delete("/\0"));
        _leader.Expect(BadArguments, SetData("/a/"), SetAcl("a", AclList.Creator), Multi(Check("")), RemoveAll("a"));
    }

    [Theory]
    [InlineData("/")]
    [InlineData("/zookeeper")]
    [InlineData("/zookeeper/quota")]
    [InlineData("/zookeeper/config")]
    [InlineData("/zookeeper/trees")]
    public void System_nodes_cannot_be_deleted(string path)
    {
        _leader.Who = Credentials.Server;

        _leader.Expect(BadArguments, Delete(path), RemoveAll(path));
        _leader.Expect(Nothing, Collect(path));
    }

    [Theory]
    [InlineData(CreateMode.Persistent, "/a", NodeKind.Persistent, 0)]
    [InlineData(CreateMode.Ephemeral, "/a", NodeKind.Ephemeral, 0x11)]
    [InlineData(CreateMode.PersistentSequential, "/a0000000001", NodeKind.Persistent, 0)]
    [InlineData(CreateMode.EphemeralSequential, "/a0000000001", NodeKind.Ephemeral, 0x11)]
    [InlineData(CreateMode.Container, "/a", NodeKind.Container, 0)]
    [InlineData(CreateMode.PersistentTtl, "/a", NodeKind.Ttl, 100)]
    [InlineData(CreateMode.PersistentSequentialTtl, "/a0000000001", NodeKind.Ttl, 100)]
    public void Mode_determines_the_name_and_the_lifetime(CreateMode mode, string path, NodeKind kind, long lifetime)
    {
        _leader.Expect(Ok, Create("/earlier"), Delete("/earlier"), Create("/a", mode, "x"));

        var node = _leader.Tree.Get(path);
        Assert.Equal((kind, lifetime, "x"), (node.Kind, node.EphemeralOwner + node.Ttl, _leader.DataOf(path)));
    }

    [Theory]
    [InlineData(OpCode.Create, 7, null, BadArguments)]
    [InlineData(OpCode.Create, 4, null, BadArguments)]
    [InlineData(OpCode.Create2, 5, null, BadArguments)]
    [InlineData(OpCode.CreateContainer, 0, null, BadArguments)]
    [InlineData(OpCode.CreateTtl, 0, 1L, BadArguments)]
    [InlineData(OpCode.CreateTtl, 5, 0L, BadArguments)]
    [InlineData(OpCode.CreateTtl, 5, 1L << 40, BadArguments)]
    [InlineData(OpCode.CreateTtl, 5, (1L << 40) - 1, Ok)]
    public void Mode_and_time_to_live_must_suit_the_operation(OpCode type, int mode, long? ttl, ErrorCode result) =>
        _leader.Expect(result, new Write(type, Frames.Create("/a", flags: mode, ttl: ttl)));

    [Fact]
    public void Disabled_TTL_nodes_do_not_prevent_other_nodes()
    {
        var leader = new TestLeader(TestLeader.Defaults with { TtlNodes = false });

        leader.Expect(Unimplemented, Create("/a", CreateMode.PersistentTtl));
        leader.Expect(Ok, Create("/a"), Create("/lock", Placeholder.Mode));
    }

    [Fact]
    public void Failed_multi_names_its_operation_and_undoes_the_others()
    {
        _leader.Given(Quota("/a", nodes: 2), Create("/a")).Expect(Ok, SetData("/a", "x"));
        _leader.Capacity.Set(new(1_000, 1_000, 1_000));

        _leader.Send(Multi(Create("/a/e", CreateMode.Ephemeral), SetData("/a"), Delete("/b"), Create("/c")));

        Assert.Equal(["Ok", "Ok", "NoNode", "RuntimeInconsistency"], _leader.Last);
        _leader.Expect(Ok, Create("/a/e"), Close, Multi(Check("/a/e"), Check("/a", 1)));
    }

    [Fact]
    public void Malformed_multi_fails_as_a_whole_and_undoes_its_first_operations()
    {
        var whole = Multi(Create("/a"), Create("/b"));
        var forbidden = SetAcl("/", AclList.Open);
        Write[] malformed =
            [whole with { Body = whole.Body[..^12] }, Multi(Create("/a"), forbidden), Multi(Check("/b"), forbidden)];

        Assert.All(malformed, write =>
        {
            _leader.Send(write);
            Assert.Equal(["MarshallingError"], _leader.Last);
            Assert.Equal(MarshallingError, _leader.Preparer.DryRun(_leader.Request(write), default, 0, out _));
        });
        _leader.Expect(Ok, whole);
    }

    [Fact]
    public void Rejected_multi_has_a_result_for_each_operation()
    {
        var multi = _leader.Request(Multi(Create("/a"), SetData("/a"), Delete("/a")));

        _leader.Propose(_leader.Preparer.Reject(multi, OperationTimeout, part: 1, wall: 0));
        Assert.Equal(["Ok", "OperationTimeout", "RuntimeInconsistency"], _leader.Last);
        _leader.Propose(_leader.Preparer.Reject(_leader.Request(Create("/a")), OperationTimeout, part: 0, wall: 0));
        Assert.Equal(["OperationTimeout"], _leader.Last);
    }

    [Fact]
    public void Record_is_well_formed_only_with_its_exact_length_and_the_type_of_a_write()
    {
        Write[] writes =
        [
            Create("/a"), Create("/a", CreateMode.Container), Create("/a", CreateMode.PersistentTtl), Delete("/a"),
            SetData("/a"), SetAcl("/a", AclList.Open), Check("/a"), RemoveAll("/a"), RaiseSequence("/a", 1),
            new(OpCode.Reconfig, new byte[20]), new(OpCode.CheckStat, Frames.CheckStat("/a", default)),
            new(OpCode.CreateIfNotExists, Frames.Create("/a")), new(OpCode.TryRemove, Frames.PathVersion("/a")),
            new(OpCode.CheckNotExists, Frames.PathVersion("/a")),
        ];

        Assert.All(writes, write =>
        {
            Assert.True(WriteRequestFormat.IsWellFormed(write.Type, write.Body));
            Assert.False(WriteRequestFormat.IsWellFormed(write.Type, write.Body.AsSpan(..^1)));
            Assert.False(WriteRequestFormat.IsWellFormed(write.Type, [.. write.Body, 0]));
        });
        Assert.All(
            Enum.GetValues<OpCode>().Except(writes.Select(write => write.Type)),
            type => Assert.False(WriteRequestFormat.IsWellFormed(type, [])));
    }

    [Fact]
    public void Only_ephemeral_nodes_beside_others_are_steps_of_a_lock()
    {
        var enter = Create("/l/", CreateMode.EphemeralSequential);
        _leader.Given(Create("/l"));
        (Write Write, bool? IsRelease)[] steps =
        [
            (enter, null), (Delete("/l/0000000000"), null), (enter, null), (enter, false), (Multi(enter), null),
            (Create("/l/", CreateMode.PersistentSequential), null), (Create("/l/e", CreateMode.Ephemeral), null),
            (Delete("/l/0000000001"), true), (Delete("/l/0000000004"), null),
        ];

        Assert.All(steps, step =>
        {
            _leader.Expect(Ok, step.Write);
            Assert.Equal(step.IsRelease is { } release ? new LockStep(1, release) : null, _leader.Preparer.LockStep);
        });
    }
}
