using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The exceptions from ACLs that a restore needs must not allow anything else.</summary>
public sealed class RestorePermissionTests
{
    private readonly TestLeader _leader = new();

    [Fact]
    public void Temporary_child_does_not_allow_the_deletion_of_a_later_node_with_its_path()
    {
        _leader.Given(Create("/q", acl: Without(Permissions.Delete)));
        _leader.Expect(Ok, Multi(RaiseSequence("/q/t", 5), Delete("/q/t")));
        _leader.Given(Create("/q/t", "of another client"));

        // As in the leader, the dry run of an atomic commit gets the zxid of the last proposal.
        var commit = _leader.Request(Multi(Delete("/q/t"))) with { SessionId = 0 };
        Assert.Equal(NoAuth, _leader.Preparer.DryRun(commit, _leader.Tree.LastApplied, 0, out _));
        _leader.Expect(NoAuth, Delete("/q/t"));
    }

    [Fact]
    public void Temporary_child_ignores_the_quota_but_does_not_allow_the_deletion_of_an_existing_node()
    {
        _leader.Given(Create("/q", acl: Only(Permissions.Create)), Create("/q/a"), Quota("/q", nodes: 2));

        _leader.Expect(NodeExists, Multi(RaiseSequence("/q/a", 5), Delete("/q/a")));
        _leader.Expect(NoAuth, Delete("/q/a"), Multi(RaiseSequence("/q/t", 5), Delete("/q/t"), Delete("/q/a")));
        _leader.Expect(NoAuth, Multi(RaiseSequence("/q/t", 5), Check("/")));
        _leader.Expect(Ok, Multi(RaiseSequence("/q/t", 5), Delete("/q/t")));

        Assert.Equal(5, _leader.Tree.Get("/q").InternalCVersion);
    }

    [Fact]
    public void Bytes_after_a_single_create_do_not_make_its_node_temporary()
    {
        _leader.Given(Create("/q", acl: AclList.ReadOnly));
        byte[] body = [.. RaiseSequence("/q/t", 5).Body, .. Multi(Delete("/q/t")).Body];

        _leader.Expect(NoAuth, new Write(OpCode.Create, body));
    }

    [Theory]
    [InlineData("/p/n", Permissions.None, Ok)]
    [InlineData("/p/n", Permissions.Create, NoAuth)]
    [InlineData("/p/n", Permissions.Delete, NoAuth)]
    [InlineData("/p/full", Permissions.None, NoAuth)]
    [InlineData("/zookeeper/trees", Permissions.None, NoAuth)]
    [InlineData("/missing", Permissions.None, NoNode)]
    public void Version_of_a_protected_node_is_raised_only_by_a_client_that_could_replace_it(
        string path, Permissions deniedByParent, ErrorCode result)
    {
        _leader.Given(Create("/p", acl: Without(deniedByParent)), Create("/p/n", acl: AclList.ReadOnly));
        _leader.Given(Create("/p/full", acl: AclList.ReadOnly), Create("/p/full/child"));
        _leader.Who = Credentials.None.ForRestore();

        _leader.Expect(result, RaiseVersion(OpCode.SetData, path, 5), RaiseVersion(OpCode.SetAcl, path, 5));
    }

    [Fact]
    public void Version_is_raised_only_above_the_present_one_and_with_committed_data()
    {
        _leader.Who = Credentials.None.ForRestore();
        _leader.Expect(Ok, Create("/n"), SetData("/n", "a"), SetData("/n", "b"));
        _leader.Expect(BadVersion, RaiseVersion(OpCode.SetData, "/n", 5), RaiseVersion(OpCode.SetAcl, "/n", 5));
        _leader.Commit(2);
        _leader.Expect(BadVersion, RaiseVersion(OpCode.SetData, "/n", 5));
        _leader.Expect(Ok, RaiseVersion(OpCode.SetAcl, "/n", 1));
        _leader.Commit();

        _leader.Expect(BadVersion, RaiseVersion(OpCode.SetData, "/n", 2), RaiseVersion(OpCode.SetAcl, "/n", 1));
        _leader.Expect(Ok, RaiseVersion(OpCode.SetData, "/n", 3), Multi(Check("/n", 3)));

        Assert.Equal("b", _leader.DataOf("/n"));
        _leader.Commit();
    }

    [Theory]
    [InlineData(OpCode.SetData, 70, Ok)]
    [InlineData(OpCode.SetData, 71, BadArguments)]
    [InlineData(OpCode.SetAcl, 71, Ok)]
    public void Version_is_not_raised_if_the_repeated_value_exceeds_a_transaction(OpCode type, int size, ErrorCode code)
    {
        var leader = new TestLeader(TestLeader.Defaults with { MaxTxnBytes = 200 });
        leader.Given(Create("/n", new string('x', size))).Who = Credentials.None.ForRestore();

        leader.Expect(code, RaiseVersion(type, "/n", 5));
    }

    [Fact]
    public void Mark_of_a_restore_needs_the_control_of_an_empty_tree_without_further_trees()
    {
        var mark = Create(SystemPaths.RestoreMark);
        Write[] obstacles = [Create("/a"), Create("/zookeeper/trees/a"), SetAcl("/", Without(Permissions.Admin))];

        Assert.All(obstacles, obstacle => new TestLeader().Given(obstacle).Expect(NoAuth, mark));
        new TestLeader { Session = 0 }.Expect(NoAuth, mark);
        _leader.Expect(NoAuth, Create(SystemPaths.RestoreMark, CreateMode.Ephemeral), Create("/zookeeper/config/a"));
        _leader.Expect(Ok, mark);
    }

    [Fact]
    public void Floor_of_a_client_is_a_protected_persistent_node_with_a_limited_number()
    {
        _leader.Expect(NoNode, SetData(EpochFloor.Path, "5"));
        _leader.Expect(NoAuth, Create(EpochFloor.Path, "0"), Create(EpochFloor.Path, "1073741825"));
        _leader.Expect(NoAuth, Create(EpochFloor.Path, CreateMode.Ephemeral, "5"), Create("/zookeeper/config/a", "5"));

        _leader.Expect(Ok, Create(EpochFloor.Path, "1073741824"));

        Assert.Equal(AclList.ReadOnly, _leader.Tree.Get(EpochFloor.Path).Acl);
        Assert.Equal((1 << 30, false),
            (StoredEpochFloor.Read(_leader.Tree).Value, StoredEpochFloor.IsLocal(_leader.Tree)));
    }

    [Theory]
    [InlineData(true, "06")]
    [InlineData(false, "6")]
    public void Floor_of_a_client_stays_local_if_an_administrator_protects_other_trees(bool isProtected, string stored)
    {
        _leader.Preparer.HasAdministrator = isProtected;
        _leader.Given(Create("/zookeeper/trees/a")).Expect(Ok, Create(EpochFloor.Path, "5"));
        _leader.Commit();
        _leader.Wall -= 60_000;

        _leader.Expect(Ok, SetData(EpochFloor.Path, "6"));

        Assert.Equal((stored, isProtected), (_leader.DataOf(EpochFloor.Path), StoredEpochFloor.IsLocal(_leader.Tree)));
        Assert.Equal("7", _leader.Given(SetData(EpochFloor.Path, "7")).DataOf(EpochFloor.Path));
    }

    [Fact]
    public void Floor_of_a_client_beside_other_trees_is_at_most_a_minute_ahead_of_the_clock()
    {
        _leader.Given(Create("/zookeeper/trees/a"));

        _leader.Expect(NoAuth, Create(EpochFloor.Path, "122163261"));
        _leader.Expect(Ok, Create(EpochFloor.Path, "122163260"));
    }

    [Theory]
    [InlineData(null, 0)]
    [InlineData("", 0)]
    [InlineData("2000000000", 2_000_000_000)]
    [InlineData("2000000001", 0)]
    public void Missing_or_invalid_floor_is_none(string? data, int floor)
    {
        _leader.Given(data is null ? [] : [Create(EpochFloor.Path, data)]);

        Assert.Equal((floor, false),
            (StoredEpochFloor.Read(_leader.Tree).Value, StoredEpochFloor.IsLocal(_leader.Tree)));
    }

    [Fact]
    public void Administrator_stores_an_unchecked_ACL_only_with_the_flag_and_without_interpreting_it()
    {
        _leader.Who = Credentials.Server;

        _leader.Expect(InvalidAcl, Create("/a", acl: Frames.Acl(Permissions.All, "custom", "id")));
        _leader.Expect(Ok, Create("/a", (CreateMode)RestoreFlags.AnyAcl, acl: AclList.Inherited));

        Assert.Equal(AclList.Inherited, _leader.Tree.Get("/a").Acl);
    }

    [Theory]
    [InlineData(true, Ok)]
    [InlineData(false, QuotaExceeded)]
    public void Restore_exceeds_a_protected_quota_only_if_ACLs_are_skipped(bool skip, ErrorCode result)
    {
        var leader = new TestLeader(TestLeader.Defaults with { SkipAcl = skip });
        leader.Given(Quota("/a", nodes: 0, acl: AclList.ReadOnly), Quota("/a/b", nodes: 0));
        leader.Who = Credentials.Server.ForRestore();
        leader.Expect(Ok, Create("/a"));
        leader.Who = Credentials.None.ForRestore();

        leader.Expect(result, Create("/a/b"));
    }

    [Fact]
    public void Truncated_multi_does_not_raise_a_version()
    {
        _leader.Who = Credentials.None.ForRestore();
        var multi = Multi(RaiseVersion(OpCode.SetData, "/", 5));

        _leader.Expect(MarshallingError, multi with { Body = multi.Body[..^MultiHeader.Size] });
    }
}
