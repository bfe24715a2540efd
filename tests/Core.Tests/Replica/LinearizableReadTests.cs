using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>
/// Tests linearizable reads. A server answers them only after a quorum has confirmed the leader, in a round that began after the read arrived.
/// </summary>
public class LinearizableReadTests
{
    private readonly TestEnsemble _ensemble = new(3);

    private TestServer Leader => _ensemble[3];

    [Fact]
    public void Lagging_follower_delays_linearizable_reads_until_it_has_caught_up()
    {
        var writer = new TestClient(Leader).Connect();
        var reader = new TestClient(_ensemble[1]).Connect();
        var other = new TestClient(_ensemble[1]).Connect();
        writer.Create("/a", "old");
        _ensemble.Hold(Leader, _ensemble[1]);
        Set(writer, "new");

        var read = reader.SendLinearizableGet("/a");
        Assert.Equal("old", other.Get("/a").Data);
        Assert.DoesNotContain(reader.Received, r => r.Xid == read);

        _ensemble.Release(Leader, _ensemble[1]);
        Assert.Equal("new", AnswerTo(reader, read).Data);
    }

    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public void Linearizable_read_sees_a_write_that_only_a_follower_knows_to_be_committed(int server)
    {
        var writer = new TestClient(_ensemble[1]).Connect();
        var reader = new TestClient(_ensemble[server]).Connect();
        writer.Create("/a", "old");
        _ensemble.Run();

        // The leader and the first follower have the write on disk. The follower's acknowledgement is in transit.
        _ensemble[2].ConfirmsWrites = false;
        _ensemble.Hold(_ensemble[1], Leader);
        var write = writer.Send(OpCode.SetData, Frames.SetData("/a", "new"));
        _ensemble.Run();
        Assert.True(_ensemble.DeliverOne(_ensemble[1], Leader));
        Assert.Equal(ErrorCode.Ok, AnswerTo(writer, write).Error);
        Assert.Equal("old", reader.Get("/a").Data);

        // Server 2 confirms the leadership. Like the leader, it does not know yet that the write is committed.
        var read = reader.SendLinearizableGet("/a");
        _ensemble.Run();
        Assert.DoesNotContain(reader.Received, r => r.Xid == read);

        // Server 2 has still not written the proposal to its disk, but it is informed of the commit.
        _ensemble.Release(_ensemble[1], Leader);
        _ensemble.Advance(10);
        Assert.Equal("new", AnswerTo(reader, read).Data);
    }

    [Fact]
    public void Replaced_leader_does_not_answer_linearizable_reads()
    {
        var cut = new TestClient(Leader).Connect();
        var other = new TestClient(Leader).Connect();
        cut.Create("/a", "old");
        ReplaceLeader();
        Set(new TestClient(_ensemble[2]).Connect(), "new");

        var read = cut.SendLinearizableGet("/a");
        Assert.Equal("old", other.Get("/a").Data);
        Assert.DoesNotContain(cut.Received, r => r.Xid == read);

        _ensemble.Advance(_ensemble.Options.Zab.SyncTimeout + 1_000);
        Assert.Equal("this server has lost its leader", _ensemble.AwaitClose(cut));
        Assert.DoesNotContain(cut.Received, r => r.Xid == read);
    }

    [Fact]
    public void Confirmation_sent_before_a_linearizable_read_does_not_complete_it()
    {
        var client = new TestClient(Leader).Connect();
        client.Create("/a", "old");
        _ensemble.Hold(_ensemble[1], Leader);
        _ensemble.Hold(_ensemble[2], Leader);
        var before = client.SendLinearizableGet("/a");
        _ensemble.Run();
        ReplaceLeader();
        Set(new TestClient(_ensemble[2]).Connect(), "new");

        // Both followers had answered the first read. The only messages that they have sent since then announce that they leave.
        var after = client.SendLinearizableGet("/a");
        Assert.True(_ensemble.DeliverOne(_ensemble[1], Leader));
        Assert.Equal("old", AnswerTo(client, before).Data);
        while (client.CloseReason is null && (_ensemble.DeliverOne(_ensemble[1], Leader) || _ensemble.DeliverOne(_ensemble[2], Leader)))
        {
        }

        Assert.Equal("this server has lost its leader", _ensemble.AwaitClose(client));
        Assert.DoesNotContain(client.Received, r => r.Xid == after);
    }

    [Fact]
    public void Write_queued_behind_a_linearizable_read_is_proposed_after_the_reply()
    {
        var client = new TestClient(Leader).Connect();
        client.Create("/a", "old");
        _ensemble.Kill(_ensemble[1]);

        // The write is not processed before the watches are set, and they are not set before the read is answered.
        client.SendLinearizableGet("/a");
        client.Send(OpCode.ResumeWatches, Frames.ResumeWatches(-1, WatchEventPosition.End, 1, ["/a"], []));
        var write = client.Send(OpCode.SetData, Frames.SetData("/a", "new"));
        _ensemble.Run();
        Assert.Equal(ErrorCode.Ok, AnswerTo(client, write).Error);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Linearizable_reads_keep_the_request_order_of_their_session(int server)
    {
        var client = new TestClient(_ensemble[server]).Connect();
        client.Create("/a", "0");
        client.TakeReceived();
        List<int> reads = [];
        for (var i = 1; i <= 5; i++)
        {
            reads.Add(client.SendLinearizableGet("/a"));
            client.Send(OpCode.SetData, Frames.SetData("/a", $"{i}"));
            client.Send(OpCode.Sync, Frames.Path("/a"));
            client.Send(OpCode.Exists, Frames.PathWatch("/a"));
        }

        _ensemble.Run();
        Assert.Equal(Enumerable.Range(2, 20).Select(xid => $"{xid}:Ok"), client.Received.Select(r => r.ToString()));
        Assert.Equal(["0", "1", "2", "3", "4"], reads.Select(r => AnswerTo(client, r).Data));
    }

    [Fact]
    public void Later_write_completes_an_earlier_linearizable_read_that_does_not_see_it()
    {
        var client = new TestClient(Leader).Connect();
        client.Create("/a", "old");
        _ensemble.Hold(_ensemble[1], Leader);
        _ensemble.Hold(_ensemble[2], Leader);
        var first = client.SendLinearizableGet("/a");
        var second = client.SendLinearizableGet("/a", watch: true);
        var sync = client.Send(OpCode.Sync, Frames.Path("/a"));
        var write = client.Send(OpCode.SetData, Frames.SetData("/a", "new"));
        _ensemble.Run();
        client.TakeReceived();

        // This message ends the first round, and the second read waits for the next round. The follower has already acknowledged the write, but the second read
        // must still return the old value.
        Assert.True(_ensemble.DeliverOne(_ensemble[1], Leader));
        Assert.Equal([$"{first}:Ok"], client.Received.Select(r => r.ToString()));
        Assert.True(_ensemble.DeliverOne(_ensemble[1], Leader));
        Assert.Equal([$"{first}:Ok", $"{second}:Ok", $"{sync}:Ok", "NodeDataChanged /a", $"{write}:Ok"], client.Received.Select(r => r.ToString()));
        Assert.Equal("old", AnswerTo(client, second).Data);
        _ensemble.Release(_ensemble[1], Leader);
        Assert.Null(client.CloseReason);
    }

    [Theory]
    [InlineData(3, 1)] // The client's server and the leader are a quorum.
    [InlineData(5, 5)] // One from the client's server to the leader, and one from the leader to each follower.
    public void Linearizable_reads_share_their_round_trips_and_write_nothing_to_the_log(int servers, int roundTrips)
    {
        var ensemble = new TestEnsemble(servers);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/a", "x");
        var appends = ensemble.Servers.ConvertAll(s => s.Appends);
        var messages = 0;
        ensemble.Sent = (_, envelope) => messages += envelope.Message
            is ZabMessage.ConfirmLeadership or ZabMessage.LeadershipConfirmed or ZabMessage.Application ? 1 : 0;

        client.SendRaw([.. Enumerable.Range(100, 50).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch("/a"), linearizable: true))]);
        ensemble.Run();

        Assert.Equal(50, client.Received.Count(r => r is { Xid: >= 100, Error: ErrorCode.Ok, Data: "x" }));
        Assert.Equal(appends, ensemble.Servers.ConvertAll(s => s.Appends));
        Assert.Equal(2 * roundTrips, messages);
    }

    [Fact]
    public void Leader_and_one_follower_of_five_answer_no_linearizable_read()
    {
        var five = new TestEnsemble(5);
        var client = new TestClient(five[1]).Connect();
        client.Create("/a", "x");
        Array.ForEach([2, 3, 4], other => five.Hold(five[other], five.Leader));

        var read = client.SendLinearizableGet("/a");
        five.Run();
        Assert.DoesNotContain(client.Received, r => r.Xid == read);

        five.Release(five[2], five.Leader);
        Assert.Equal("x", AnswerTo(client, read).Data);
    }

    [Fact]
    public void Single_server_answers_linearizable_reads()
    {
        var alone = new TestEnsemble(1);
        var client = new TestClient(alone[1]).Connect();
        client.Create("/a", "x");
        var read = client.SendLinearizableGet("/a");
        Assert.Equal("x", AnswerTo(client, read).Data);
    }

    [Fact]
    public void Linearizable_read_pending_at_leader_loss_is_not_answered()
    {
        var client = new TestClient(_ensemble[1]).Connect();
        client.Create("/a", "x");
        _ensemble.Hold(Leader, _ensemble[1]);
        var read = client.SendLinearizableGet("/a");
        _ensemble.Run();
        _ensemble.Kill(Leader);
        Assert.Equal("this server has lost its leader", _ensemble.AwaitClose(client));
        Assert.DoesNotContain(client.Received, r => r.Xid == read);

        _ensemble.Elect(2);
        var again = new TestClient(_ensemble[1]).Connect(session: client.SessionId, password: client.Password);
        read = again.SendLinearizableGet("/a");
        _ensemble.Run();
        Assert.Equal("x", AnswerTo(again, read).Data);
    }

    [Fact]
    public void Only_reads_can_be_linearizable()
    {
        var client = new TestClient(_ensemble[1]).Connect();
        client.SendRaw(Frames.Request(7, OpCode.Create, Frames.Create("/a"), linearizable: true));
        Assert.Equal("7:Unimplemented", Assert.Single(client.TakeReceived()));
        Assert.NotNull(client.CloseReason);
        Assert.Equal(["zookeeper"], new TestClient(_ensemble[1]).Connect().Children("/"));
    }

    [Fact]
    public void Malformed_linearizable_read_is_answered_in_order()
    {
        var client = new TestClient(_ensemble[1]).Connect();
        client.SendRaw(Frames.Request(7, OpCode.GetData, [0, 0, 0, 9], linearizable: true), Frames.Request(8, OpCode.Exists, Frames.PathWatch("/")));
        _ensemble.Run();
        Assert.Equal(["7:MarshallingError", "8:Ok"], client.TakeReceived());
    }

    [Fact]
    public void Confirmed_reads_become_ready_once_the_committed_zxid_is_applied()
    {
        var reads = new LinearizableReads();
        var clients = Enumerable.Range(1, 3).Select(i => new ConnectedClient(new ConnectionId(i), Credentials.None)).ToArray();
        Assert.Equal([1, 2, 3], clients.Select(reads.Add));
        reads.Confirm(2, new Zxid(10));
        Assert.False(reads.TryTakeReady(new Zxid(9), out _));
        Assert.True(reads.TryTakeReady(new Zxid(10), out var first));
        Assert.True(reads.TryTakeReady(new Zxid(10), out var second));
        Assert.Equal((clients[0], clients[1]), (first, second));
        Assert.False(reads.TryTakeReady(new Zxid(11), out _));
        Assert.Equal((true, false), (reads.IsReady(2), reads.IsReady(3)));
        Assert.Throws<FormatException>(() => reads.Confirm(2, new Zxid(11)));
        Assert.Throws<FormatException>(() => reads.Confirm(4, new Zxid(11)));
    }

    [Fact]
    public void Reads_of_several_servers_that_share_a_confirmation_are_all_answered()
    {
        var ensemble = new TestEnsemble(5);
        var clients = ensemble.Servers.ConvertAll(server => new TestClient(server).Connect());
        ensemble.Servers[..4].ForEach(server => ensemble.Hold(ensemble[5], server));
        clients.ForEach(client => client.SendLinearizableGet("/"));
        ensemble.Run();

        ensemble.Servers[..4].ForEach(server => ensemble.Release(ensemble[5], server));

        Assert.All(clients, client => Assert.Equal(["1:Ok"], client.TakeReceived()));
    }

    private static Reply AnswerTo(TestClient client, int xid) => Assert.Single(client.Received, r => r.Xid == xid);

    private static void Set(TestClient client, string data) => Assert.Equal(ErrorCode.Ok, client.Error(OpCode.SetData, Frames.SetData("/a", data)));

    /// <summary>The followers elect another leader. The old leader receives no message about it.</summary>
    private void ReplaceLeader()
    {
        foreach (var follower in new[] { _ensemble[1], _ensemble[2] })
        {
            _ensemble.Hold(follower, Leader);
            _ensemble.Hold(Leader, follower);
        }

        foreach (var follower in new[] { _ensemble[1], _ensemble[2] })
        {
            follower.Step(new ReplicaInput.Zab(new ZabInput.StepDown("the test says so")));
            follower.Step(new ReplicaInput.Zab(new ZabInput.Elected(_ensemble[2].Id)));
        }

        _ensemble.Run();
        Assert.True(_ensemble[2].Core.Status is { Role: ReplicaRole.Leading, Serving: true });
    }
}
