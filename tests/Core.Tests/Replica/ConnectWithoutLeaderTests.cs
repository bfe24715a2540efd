using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests clients that ask a server for a session while it has no leader.</summary>
public sealed class ConnectWithoutLeaderTests
{
    [Fact]
    public void Server_without_leader_disconnects_a_waiting_client_after_one_second()
    {
        var ensemble = new TestEnsemble(3, elect: false);
        var client = new TestClient(ensemble[1]).Connect();
        ensemble.Advance(500);
        var later = new TestClient(ensemble[1]).Connect();
        client.Send(OpCode.Exists, Frames.PathWatch("/", watch: false));
        ensemble.Advance(499);
        Assert.Null(client.CloseReason);

        ensemble.Advance(1);
        Assert.Equal(("this server has no leader; try another server", null), (client.CloseReason, later.CloseReason));
        ensemble.Advance(500);
        Assert.Equal("this server has no leader; try another server", later.CloseReason);
        Assert.Empty(client.ConnectResponse.Concat(later.ConnectResponse));
        Assert.Equal((false, 0, 0), (ensemble[1].Core.Status.Serving, ensemble[1].Core.Status.Connections, ensemble[1].Core.Status.Outstanding));
    }

    [Fact]
    public void Waiting_client_receives_its_session_and_replies_once_a_leader_is_elected()
    {
        var ensemble = new TestEnsemble(3, elect: false);
        var client = new TestClient(ensemble[1]).Connect();
        client.Send(OpCode.Create, Frames.Create("/early"));
        client.Send(OpCode.GetData, Frames.PathWatch("/early", watch: false));
        ensemble.Advance(900);
        Assert.Empty(client.ConnectResponse);

        ensemble.Elect(3);
        Assert.NotEqual(0, client.SessionId);
        Assert.Equal([ErrorCode.Ok, ErrorCode.Ok], client.Received.Select(static r => r.Error));

        // The limit for the wait no longer applies to the client.
        ensemble.Advance(2_000, () => client.SendRaw(Frames.Request(ReservedXid.Ping, OpCode.Ping, [])));
        Assert.Null(client.CloseReason);
    }

    [Fact]
    public void Session_request_that_a_lost_leader_left_unanswered_is_completed_by_the_next_one()
    {
        var ensemble = new TestEnsemble(3);
        var before = new TestClient(ensemble[2]).Connect(timeout: 20_000);
        before.Create("/mine", flags: 1);

        // The leader no longer receives any messages, and no server has detected this yet.
        ensemble.Hold(ensemble[1], ensemble[3]);
        ensemble.Hold(ensemble[2], ensemble[3]);
        var old = new TestClient(ensemble[1]).Connect(20_000, before.SessionId, before.Password);
        var young = new TestClient(ensemble[1]).Connect();
        young.Send(OpCode.Create, Frames.Create("/young"));
        ensemble.Run();
        ensemble.Kill(ensemble[3]);
        Assert.Equal((null, null, null), (before.CloseReason, old.CloseReason, young.CloseReason));
        Assert.Equal((0, 0), (old.ConnectResponse.Length, young.ConnectResponse.Length));

        ensemble.Elect(2);
        Assert.Equal((before.SessionId, 20_000), (old.SessionId, old.Timeout));
        Assert.Equal(before.SessionId, old.Exists("/mine").Stat.EphemeralOwner);
        Assert.Equal(ErrorCode.Ok, Assert.Single(young.Received).Error);
        Assert.NotEqual(old.SessionId, young.SessionId);
    }

    [Fact]
    public void Connection_without_session_request_stays_open_when_the_leader_is_lost()
    {
        var ensemble = new TestEnsemble(3);
        var silent = new TestClient(ensemble[1]);
        ensemble.Kill(ensemble[3]);
        Assert.Null(silent.CloseReason);

        ensemble.Elect(2);
        Assert.NotEqual(0, silent.Connect().SessionId);
    }

    [Fact]
    public void Client_that_disconnects_while_it_waits_leaves_no_session_or_pending_request()
    {
        var ensemble = new TestEnsemble(3, elect: false);
        var client = new TestClient(ensemble[1]).Connect();
        client.Send(OpCode.Create, Frames.Create("/early"));
        client.Disconnect();
        Assert.Equal((0, 0), (ensemble[1].Core.Status.Connections, ensemble[1].Core.Status.Outstanding));

        ensemble.Elect(3);
        Assert.Equal((0, ErrorCode.NoNode), (ensemble[3].Core.Status.Sessions, new TestClient(ensemble[3]).Connect().Exists("/early").Error));
    }

    [Fact]
    public void Shutdown_disconnects_clients_that_wait_for_a_leader()
    {
        var ensemble = new TestEnsemble(3, elect: false);
        var client = new TestClient(ensemble[1]).Connect();
        ensemble[1].Step(new ReplicaInput.ShutDown());
        Assert.Equal("this server is shutting down", client.CloseReason);
    }

    [Theory]
    [InlineData(false, 0, true)]
    [InlineData(true, 0, false)]
    [InlineData(false, 1, false)]
    public void Read_only_server_resumes_only_an_open_session_that_has_seen_no_later_write(
        bool isClosed, long ahead, bool resumes)
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { ReadOnlyMode = true });
        var before = new TestClient(ensemble[3]).Connect();
        var seen = before.Ask(isClosed ? OpCode.CloseSession : OpCode.Sync, Frames.Path("/")).Zxid + ahead;
        ensemble.Servers[1..].ForEach(ensemble.Kill);

        var after = new TestClient(ensemble[1]).Connect(4_000, before.SessionId, before.Password, seen, readOnly: true);

        Assert.Equal(
            (resumes ? before.SessionId : 0, isClosed ? "the session has expired" : null),
            (after.SessionId, after.CloseReason));
    }
}
