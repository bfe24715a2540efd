using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the requests that restore sequence numbers, ACLs and epochs.</summary>
public class RestoreRequestTests
{
    private const int Sequential = 2;
    private readonly TestEnsemble _ensemble =
        new(3, new ReplicaOptions { SuperDigest = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=" });

    [Fact]
    public void Sequence_number_is_raised_on_all_servers_and_never_lowered()
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        client.Create("/q");
        Assert.Equal(ErrorCode.Ok, Raise(client, "/q/a", 1_000));
        Assert.Equal(ErrorCode.Ok, Raise(client, "/q/b", 5));
        Assert.Equal("/q/0000001000", client.Create("/q/", flags: Sequential));
        Assert.Equal(ErrorCode.Ok, Raise(client, "/q/c", int.MinValue));
        Assert.All(_ensemble.Servers, s =>
            Assert.Equal(int.MinValue, s.State.Tree.TryFind("/q"u8, out var node) ? node.InternalCVersion : 0));
    }

    [Theory]
    [InlineData(OpCode.SetData, 70, 0, ErrorCode.BadVersion)]
    [InlineData(OpCode.SetAcl, 0, 70, ErrorCode.InvalidAcl)]
    public void Version_is_raised_on_all_servers_and_never_lowered(OpCode type, int data, int acl, ErrorCode ordinary)
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        client.Create("/n", "kept");

        Assert.Equal(ErrorCode.Ok, Write(_ensemble, client, type, VersionBody(70), isRestore: true));
        Assert.Equal(ErrorCode.BadVersion, Write(_ensemble, client, type, VersionBody(69), isRestore: true));
        Assert.Equal(ErrorCode.BadArguments, Write(_ensemble, client, type, VersionBody(-1), isRestore: true));
        Assert.Equal(ordinary, Write(_ensemble, client, type, VersionBody(71), isRestore: false));

        Assert.All(_ensemble.Servers, s =>
        {
            Assert.True(s.State.Tree.TryFind("/n"u8, out var node) && node.Data.SequenceEqual("kept"u8));
            Assert.Equal((data, acl, AclList.Open), (node.Stat.Version, node.Stat.AVersion, node.Acl));
        });
    }

    [Theory]
    [InlineData(OpCode.SetData, Permissions.Write, 70, ErrorCode.Ok)]
    [InlineData(OpCode.SetData, Permissions.Write, -2, ErrorCode.NoAuth)]
    [InlineData(OpCode.SetData, Permissions.Read, 70, ErrorCode.NoAuth)]
    [InlineData(OpCode.SetAcl, Permissions.Write, 70, ErrorCode.NoAuth)]
    [InlineData(OpCode.SetAcl, Permissions.Admin, -2, ErrorCode.Ok)]
    public void Raising_a_version_needs_a_permission(OpCode type, Permissions granted, int version, ErrorCode error)
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        client.Ask(OpCode.Create, Frames.Create("/n", acl: Frames.Acl(granted, "world", "anyone")));
        client.Ask(OpCode.SetAcl, Frames.SetAcl("/", AclList.ReadOnly));

        Assert.Equal(error, Write(_ensemble, client, type, VersionBody(version), isRestore: true));
    }

    [Fact]
    public void Raising_a_version_does_not_undo_an_outstanding_write()
    {
        var client = new TestClient(_ensemble.Leader).Connect();
        client.Create("/n", "old");
        client.Send(OpCode.SetData, Frames.SetData("/n", "new"));

        Write(_ensemble, client, OpCode.SetData, VersionBody(70), isRestore: true);

        Assert.Equal([ErrorCode.Ok, ErrorCode.BadVersion], client.Received.Select(r => r.Error));
        Assert.True(_ensemble.Leader.State.Tree.TryFind("/n"u8, out var node) && node.Data.SequenceEqual("new"u8));
    }

    [Fact]
    public void Restore_flags_need_permissions()
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        var acl = Frames.Acl(Permissions.All & ~Permissions.Admin, "world", "anyone");
        client.Ask(OpCode.Create, Frames.Create("/q", acl: acl));
        Assert.Equal(ErrorCode.NoAuth, Raise(client, "/q/a", 1_000));

        var foreign = Frames.Create("/f", flags: RestoreFlags.AnyAcl, acl: Frames.Acl(Permissions.All, "custom", "id"));
        Assert.Equal(ErrorCode.InvalidAcl, client.Error(OpCode.Create, foreign));
        Assert.Equal(ErrorCode.Ok, Super().Error(OpCode.Create, foreign));
        var withoutNumber = Frames.Create("/n", flags: RestoreFlags.RaiseSequence);
        Assert.Equal(ErrorCode.BadArguments, client.Error(OpCode.Create, withoutNumber));
    }

    [Fact]
    public void Leader_below_the_epoch_floor_steps_down_and_the_next_one_reaches_it()
    {
        var (leader, follower) = (_ensemble.Leader, _ensemble.Follower);
        Assert.Equal(ErrorCode.Ok, Super().Error(OpCode.Create, Frames.Create(EpochFloor.Path, "500000")));
        Assert.False(leader.Core.Status.Serving);

        _ensemble.Elect(follower.Id.Value);
        Assert.All(_ensemble.Servers, s =>
            Assert.Equal((true, 500_000), (s.Core.Status.Serving, s.Peer.CurrentEpoch.Value)));
        Assert.Equal(ErrorCode.NoNode, Super().Exists(Common.Standby.Lineage.StoredPath).Error);
    }

    [Theory]
    [InlineData("1")]
    [InlineData("nonsense")]
    [InlineData("2147483647")]
    public void Floor_that_is_reached_or_invalid_causes_no_election(string floor)
    {
        Assert.Equal(ErrorCode.Ok, Super().Error(OpCode.Create, Frames.Create(EpochFloor.Path, floor)));
        Assert.All(_ensemble.Servers, s => Assert.True(s.Core.Status.Serving));
    }

    [Fact]
    public void Other_clients_may_write_only_the_first_floor_of_an_empty_tree()
    {
        var client = new TestClient(_ensemble.Leader).Connect();
        client.Create("/used");
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "1")));
        client.Ask(OpCode.Delete, Frames.PathVersion("/used"));
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "2000000000")));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "1")));
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.SetData, Frames.SetData(EpochFloor.Path, "9")));
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.Delete, Frames.PathVersion(EpochFloor.Path)));
    }

    [Fact]
    public void Other_clients_cannot_take_further_trees_ahead_of_the_clock()
    {
        Super().Create("/zookeeper/trees/shop");
        var client = new TestClient(_ensemble.Leader).Connect();
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "1000000000")));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "122163200")));
    }

    [Theory]
    [InlineData(true, 500_000)]
    [InlineData(false, 0)]
    public void Further_trees_follow_only_the_floor_of_the_administrator(bool isAdministrator, int common)
    {
        Super().Create("/zookeeper/trees/shop");
        var client = isAdministrator ? Super() : new TestClient(_ensemble.Leader).Connect();

        client.Ask(OpCode.Create, Frames.Create(EpochFloor.Path, "500000"));
        _ensemble.Elect(1);

        var status = _ensemble[1].Core.Status;
        Assert.Equal((500_000, common), (status.CurrentEpoch.Value, status.CommonEpoch.Value));
    }

    [Theory]
    [InlineData(true, "500000", "600000", ErrorCode.NoAuth)]
    [InlineData(true, "0500000", "600000", ErrorCode.Ok)]
    [InlineData(false, "500000", "600000", ErrorCode.Ok)]
    [InlineData(false, "500000", "1", ErrorCode.NoAuth)]
    public void Other_clients_cannot_remove_the_floor_of_new_trees(
        bool hasTree, string present, string floor, ErrorCode error)
    {
        if (hasTree)
        {
            Super().Create("/zookeeper/trees/shop");
        }

        Super().Ask(OpCode.Create, Frames.Create(EpochFloor.Path, present, acl: AclList.ReadOnly));
        _ensemble.Elect(1);
        _ensemble.Advance(60_000);

        var client = new TestClient(_ensemble.Leader).Connect();
        Assert.Equal(error, client.Error(OpCode.SetData, Frames.SetData(EpochFloor.Path, floor)));
    }

    [Theory]
    [InlineData(false, ErrorCode.Ok)]
    [InlineData(true, ErrorCode.NoAuth)]
    public void Other_clients_cannot_raise_the_further_trees_of_a_pair(bool hasTree, ErrorCode error)
    {
        var leader = _ensemble.Leader;
        leader.Join(leader.CreateRecord());
        if (hasTree)
        {
            Super().Create("/zookeeper/trees/shop");
        }

        var client = new TestClient(leader).Connect();
        Assert.Equal(error, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "122163200")));
    }

    [Fact]
    public void Without_an_administrator_the_owner_of_the_root_may_raise_the_floor_once_a_minute()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/used");
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "1")));
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.SetData, Frames.SetData(EpochFloor.Path, "1")));
        ensemble.Advance(60_000);
        client = new TestClient(ensemble[1]).Connect();
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.SetData, Frames.SetData(EpochFloor.Path, "1")));
        client.Ask(OpCode.SetAcl, Frames.SetAcl("/", AclList.ReadOnly));
        ensemble.Advance(60_000);
        client = new TestClient(ensemble[1]).Connect();
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.SetData, Frames.SetData(EpochFloor.Path, "1")));
    }

    [Theory]
    [InlineData(Permissions.Create, true, 1 << 30, true)]
    [InlineData(Permissions.Create, true, (1 << 30) + 1, false)]
    [InlineData(Permissions.Create | Permissions.Admin, true, -5, true)]
    [InlineData(Permissions.Read, true, 9, false)]
    [InlineData(Permissions.Read, false, -5, true)]
    public void Temporary_child_raises_a_number_for_a_client_that_could_do_so_in_other_ways(
        Permissions permissions, bool hasChild, int sequence, bool isRaised)
    {
        var administrator = Super();
        administrator.Ask(OpCode.Create, Frames.Create("/q", acl: Frames.Acl(permissions, "world", "anyone")));
        administrator.Create(hasChild ? "/q/child" : "/other");
        var client = new TestClient(_ensemble.Follower).Connect();
        (OpCode, byte[]) raise = (OpCode.Create, RaiseBody("/q/t", sequence));

        // The missing permission to delete applies to all other nodes.
        (OpCode, byte[]) delete = (OpCode.Delete, Frames.PathVersion("/q/t"));
        client.Ask(OpCode.Multi, Frames.Multi(raise, delete, (OpCode.Delete, Frames.PathVersion("/q/child"))));
        client.Ask(OpCode.Multi, Frames.Multi(raise, delete));
        Assert.True(_ensemble.Leader.State.Tree.TryFind("/q"u8, out var node));
        Assert.Equal((isRaised ? sequence : 1, hasChild ? 1 : 0), (node.InternalCVersion, node.NumChildren));
    }

    [Theory]
    [InlineData(true, Permissions.Write, ErrorCode.Ok)]
    [InlineData(true, Permissions.Read, ErrorCode.QuotaExceeded)]
    [InlineData(false, Permissions.Write, ErrorCode.QuotaExceeded)]
    public void Restore_exceeds_a_quota_that_its_client_may_change(bool isRestore, Permissions limits, ErrorCode error)
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { EnforceQuota = true });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Create("/q");
        client.Create("/zookeeper/quota/q");
        var (data, acl) = (new QuotaLimits(-1, -1, 1, 0).ToString(), Frames.Acl(limits, "world", "anyone"));
        client.Ask(OpCode.Create, Frames.Create("/zookeeper/quota/q/zookeeper_limits", data, acl: acl));
        Assert.Equal(error, Write(ensemble, client, OpCode.Create, Frames.Create("/q/a"), isRestore));
        Assert.Equal(error, Write(ensemble, client, OpCode.SetData, Frames.SetData("/q", "x"), isRestore));
    }

    [Theory]
    [InlineData(true, 2_000, 5_000, ErrorCode.Ok)]
    [InlineData(true, 2_030, 10, null)]
    [InlineData(false, 2_000, 5_000, null)]
    public void Restore_may_be_longer_than_the_frame_limit_but_creates_no_larger_node(
        bool isRestore, int data, int id, ErrorCode? error)
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { MaxFrame = 2_048 });
        var client = new TestClient(ensemble.Follower).Connect();
        var acl = Frames.Acl(Permissions.All, "digest", "u:" + new string('h', id));
        var create = Frames.Create("/n", new string('d', data), acl: acl);
        Assert.Equal(error, Write(ensemble, client, OpCode.Create2, create, isRestore));
        Assert.Equal(error is null, client.CloseReason is not null);
    }

    /// <returns>The result; null without a reply.</returns>
    private static ErrorCode? Write(TestEnsemble ensemble, TestClient client, OpCode type, byte[] body, bool isRestore)
    {
        client.Received.Clear();
        var header = Frames.Bytes(w => new RequestHeader(1_000, type) { IsRestore = isRestore }.Write(w));
        client.SendRaw([[.. header, .. body]]);
        ensemble.Run();
        return client.Received is [var reply] ? reply.Error : null;
    }

    private static byte[] VersionBody(int version) => RaiseVersionRequest.Encode("/n"u8, version).ToArray();

    private static ErrorCode Raise(TestClient client, string child, int sequence) =>
        client.Error(OpCode.Create, RaiseBody(child, sequence));

    private static byte[] RaiseBody(string child, int sequence) =>
        Frames.Bytes(w =>
        {
            w.WriteString(child);
            w.WriteInt(sizeof(int));
            w.WriteInt(sequence);
            AclJuteConverter.Write(w, AclList.Open);
            w.WriteInt(RestoreFlags.RaiseSequence);
        });

    private TestClient Super()
    {
        var client = new TestClient(_ensemble.Leader).Connect();
        client.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        return client;
    }
}
