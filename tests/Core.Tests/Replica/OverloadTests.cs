using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

public class OverloadTests
{
    private const int Turn = 20;

    [Fact]
    public void Slow_follower_keeps_its_clients_until_it_lags_beyond_the_sync_timeout()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Zab = new ZabOptions { MaxOutstanding = 4 } });
        var late = new TestClient(ensemble[1]).Connect(timeout: 20_000);
        var client = new TestClient(ensemble.Leader).Connect(timeout: 20_000);
        ensemble.Advance(500);
        ensemble[1].ConfirmsWrites = false;
        for (var i = 0; i < 12; i++)
        {
            client.Create($"/n{i}");
        }

        ensemble.Advance(1_500);
        Assert.Null(late.CloseReason);
        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();
        Assert.Equal(ErrorCode.Ok, late.Exists("/n11").Error);

        ensemble[1].ConfirmsWrites = false;
        for (var i = 0; i < 12; i++)
        {
            client.Create($"/m{i}");
        }

        ensemble.Advance(3_000);
        Assert.False(ensemble[1].Core.Status.Serving);
        Assert.NotNull(ensemble.AwaitClose(late));
        Assert.Null(client.CloseReason);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Leader_proposes_only_in_every_other_interval_while_a_follower_is_far_behind()
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(ensemble.Leader).Connect(timeout: 20_000);
        ensemble[1].ConfirmsWrites = false;
        Flood(ensemble, client);
        ensemble.Advance(Turn - (ensemble.Now.Monotonic % (2 * Turn)));
        client.Send(OpCode.SetData, Frames.SetData("/zookeeper", "y"));
        ensemble.Run();
        Assert.Empty(client.TakeReceived());
        ensemble.Advance(Turn);
        Assert.Single(client.TakeReceived());

        ensemble.Advance(Turn);
        client.Send(OpCode.SetData, Frames.SetData("/zookeeper", "z"));
        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();
        Assert.Single(client.TakeReceived());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Leader_does_not_slow_down_for_a_follower_whose_disk_hangs()
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(ensemble.Leader).Connect(timeout: 20_000);
        ensemble[1].ConfirmsWrites = false;
        Flood(ensemble, client);
        ensemble.Advance(new ZabOptions().SyncTimeout);
        for (var turn = 0; turn < 2; turn++)
        {
            ensemble.Advance(Turn);
            client.Send(OpCode.SetData, Frames.SetData("/zookeeper", "y"));
            ensemble.Run();
            Assert.Single(client.TakeReceived());
        }
    }

    [Fact]
    public void Writes_that_wait_too_long_in_a_full_queue_are_throttled_if_configured()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { ThrottleAbove = 2, ThrottleAfter = 100, Zab = new ZabOptions { MaxOutstanding = 1 } });
        var client = new TestClient(ensemble.Leader).Connect();
        ensemble.Leader.ConfirmsWrites = false;
        for (var i = 1; i <= 6; i++)
        {
            client.Send(OpCode.Create, Frames.Create($"/n{i}"));
        }

        ensemble.Advance(101);
        ensemble.Leader.ConfirmsWrites = true;
        ensemble.Run();
        Assert.Equal(["1:Ok", "2:Throttled", "3:Throttled", "4:Throttled", "5:Ok", "6:Ok"], client.TakeReceived());
        Assert.Equal(["n1", "n5", "n6", "zookeeper"], client.Children("/").Order());
    }

    [Fact]
    public void Overloaded_leader_does_not_throttle_the_start_or_the_end_of_a_session()
    {
        var options = new ReplicaOptions { ThrottleAbove = 1, ThrottleAfter = 100, Zab = new() { MaxOutstanding = 1 } };
        var leader = new TestEnsemble(1, options).Leader;
        var (writer, holder) = (new TestClient(leader).Connect(), new TestClient(leader).Connect());
        holder.Create("/lock", flags: 1);
        leader.ConfirmsWrites = false;
        writer.Send(OpCode.Create, Frames.Create("/first"));
        holder.Send(OpCode.CloseSession, []);
        var late = new TestClient(leader).Connect();
        writer.Send(OpCode.Create, Frames.Create("/throttled"));
        writer.Send(OpCode.Create, Frames.Create("/last"));

        leader.Ensemble.Advance(101);
        leader.ConfirmsWrites = true;
        leader.Ensemble.Run();

        Assert.Equal(["first", "last", "zookeeper"], late.Children("/").Order());
    }

    [Fact]
    public void Waiting_requests_of_other_servers_survive_the_loss_of_a_learner()
    {
        var options = new ReplicaOptions { ThrottleAbove = 1, ThrottleAfter = 100, Zab = new() { MaxOutstanding = 1 } };
        var ensemble = new TestEnsemble(3, options);
        var (lost, other) = (new TestClient(ensemble[1]).Connect(), new TestClient(ensemble[2]).Connect());
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        Array.ForEach([1, 2, 3], xid => other.Write(xid, OpCode.Create, Frames.Create($"/n{xid}")));
        lost.Write(1, OpCode.Create, Frames.Create("/lost"));

        ensemble.Kill(ensemble[1]);
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        ensemble.Advance(10);

        Assert.Equal(["1:Ok", "2:Ok", "3:Ok"], other.TakeReceived());
        Assert.Equal(["n1", "n2", "n3", "zookeeper"], other.Children("/"));
    }

    /// <summary>Sends more transactions than a server may lack before it is far behind.</summary>
    private static void Flood(TestEnsemble ensemble, TestClient client)
    {
        for (var round = 0; round < 20; round++)
        {
            client.SendRaw([.. Enumerable.Range(1, 1_001).Select(i => Frames.Request(i, OpCode.SetData, Frames.SetData("/zookeeper", "x")))]);
            ensemble.Advance(10);
        }

        Assert.Equal(20 * 1_001, client.TakeReceived().Length);
    }
}
