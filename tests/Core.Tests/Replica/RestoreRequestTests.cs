using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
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
        Assert.Equal(ErrorCode.Ok, Super().Error(OpCode.Create, Frames.Create(EpochFloor.Path, "5000")));
        Assert.False(leader.Core.Status.Serving);

        // Another leader steps down at its first transaction.
        _ensemble.Elect(follower.Id.Value);
        new TestClient(follower).BeginConnect();
        _ensemble.Run();
        Assert.False(follower.Core.Status.Serving);
        _ensemble.Elect(follower.Id.Value);
        Assert.All(_ensemble.Servers, s =>
            Assert.Equal((true, 5_000), (s.Core.Status.Serving, s.Peer.CurrentEpoch.Value)));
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

    private static ErrorCode Raise(TestClient client, string child, int sequence) => client.Error(
        OpCode.Create,
        Frames.Bytes(w =>
        {
            w.WriteString(child);
            w.WriteInt(sizeof(int));
            w.WriteInt(sequence);
            AclJuteConverter.Write(w, AclList.Open);
            w.WriteInt(RestoreFlags.RaiseSequence);
        }));

    private TestClient Super()
    {
        var client = new TestClient(_ensemble.Leader).Connect();
        client.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        return client;
    }
}
