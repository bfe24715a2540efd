using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests connections that stay open while the leader changes. Server 3 leads at first.</summary>
public sealed class HeldConnectionTests
{
    private const int Timeout = 12_000;

    private TestEnsemble _ensemble = Start(new ReplicaOptions());

    [Theory]
    [InlineData(1, false)]
    [InlineData(1, true)]
    [InlineData(2, false)]
    [InlineData(2, true)]
    public void Pending_requests_are_executed_once_and_in_order(int successor, bool areLogged)
    {
        var client = Connect(1);
        client.Exists("/a", watch: true);
        client.TakeReceived();
        _ensemble[1].ConfirmsWrites = _ensemble[2].ConfirmsWrites = false;
        if (!areLogged)
        {
            _ensemble.Hold(_ensemble[1], _ensemble[3]);
        }

        client.SendRaw(
            Frames.Request(12, OpCode.Create, Frames.Create("/a")),
            Frames.Request(13, OpCode.Sync, Frames.Path("/")),
            Frames.Request(14, OpCode.Exists, Frames.PathWatch("/c"), linearizable: true),
            Frames.Request(15, OpCode.Create, Frames.Create("/a")),
            Frames.Request(16, OpCode.Multi, Frames.Multi((OpCode.Create, Frames.Create("/b")))),
            Frames.Request(17, OpCode.TryRemove, Frames.PathVersion("/a")),
            Frames.Request(18, OpCode.Exists, Frames.PathWatch("/b"), linearizable: true));
        _ensemble.Run();
        Assert.Equal(areLogged ? 4 : 0, _ensemble[1].Peer.GetUnappliedTransactions().Length);
        KillLeader();
        client.SendRaw(Frames.Request(19, OpCode.Exists, Frames.PathWatch("/a")));
        Assert.Empty(client.TakeReceived());

        _ensemble.Elect(successor);

        Assert.Equal(
            ["NodeCreated /a", "12:Ok", "13:Ok", "14:NoNode", "15:NodeExists", "16:Ok", "17:Ok", "18:Ok", "19:NoNode"],
            client.TakeReceived());
        Assert.Equal(["b", "zookeeper"], client.Children("/"));
        _ensemble.Advance(2_001);
        Assert.Null(client.CloseReason);
    }

    [Fact]
    public void Clients_of_the_next_leader_that_wait_for_a_lock_get_their_own_replies()
    {
        var (first, second, third) = (Connect(2), Connect(2), Connect(2));
        first.Create("/a");
        _ensemble.Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "locked")));
        KillLeader();

        // The holds of the other clients end together, when this write is applied.
        first.SendRaw(Frames.Request(11, OpCode.Create, Frames.Create("/b")));
        second.SendRaw(Frames.Request(12, OpCode.SetData, Frames.SetData("/a", "second", 7)));
        third.SendRaw(Frames.Request(13, OpCode.SetData, Frames.SetData("/a", "third")));
        _ensemble.Elect(2);
        _ensemble.Leader.MustFinish(1);

        Assert.Equal(["12:BadVersion"], second.TakeReceived());
        Assert.Equal(["13:Ok"], third.TakeReceived());
        Assert.Equal("third", first.Get("/a").Data);
    }

    [Fact]
    public void Write_that_the_same_leader_has_not_committed_yet_is_not_repeated()
    {
        var (client, other) = (Connect(1), Connect(2));
        client.Exists("/other", watch: true);
        client.TakeReceived();
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        other.Create("/other");
        Rejoin(1);
        Assert.Equal(["NodeCreated /other"], client.TakeReceived());

        _ensemble[2].ConfirmsWrites = _ensemble[3].ConfirmsWrites = false;
        client.Send(OpCode.Create, Frames.Create("/n", flags: 2));
        _ensemble.Run();
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        Rejoin(1);
        _ensemble[2].ConfirmsWrites = _ensemble[3].ConfirmsWrites = true;
        _ensemble.Run();

        Assert.Equal(["2:Ok"], client.TakeReceived());
        Assert.Equal(["n0000000001", "other", "zookeeper"], client.Children("/"));
    }

    [Fact]
    public void Repeated_write_has_the_identities_with_which_it_was_sent()
    {
        var (owner, client) = (Connect(2), Connect(1));
        owner.Ask(OpCode.Auth, Frames.Auth("digest", "ann:secret"));
        owner.Ask(OpCode.Create, Frames.Create("/a", acl: Frames.Acl(Permissions.All, "auth", "")));
        _ensemble.Hold(_ensemble[1], _ensemble[3]);
        client.Send(OpCode.SetData, Frames.SetData("/a", "1"));
        client.Send(OpCode.Auth, Frames.Auth("digest", "ann:secret"));
        client.Send(OpCode.SetData, Frames.SetData("/a", "2"));

        KillLeader();
        _ensemble.Elect(2);

        Assert.Equal(["1:NoAuth", "2:Ok", "3:Ok"], client.TakeReceived());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Pending_end_of_a_session_is_answered(bool isLogged)
    {
        var client = Connect(1);
        _ensemble[1].ConfirmsWrites = _ensemble[2].ConfirmsWrites = false;
        if (!isLogged)
        {
            _ensemble.Hold(_ensemble[1], _ensemble[3]);
        }

        client.Send(OpCode.CloseSession, []);
        _ensemble.Run();
        KillLeader();
        _ensemble.Elect(2);

        Assert.Equal(["1:Ok"], client.TakeReceived());
        Assert.Equal(("the client closed its session", 0), (client.CloseReason, _ensemble[1].State.Sessions.Count));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Write_of_an_abandoned_connection_is_not_repeated(bool movesDuringHold)
    {
        var first = Connect(1);
        _ensemble.Hold(_ensemble[1], _ensemble[3]);
        first.Send(OpCode.Create, Frames.Create("/abandoned"));
        if (movesDuringHold)
        {
            _ensemble.Cut(_ensemble[1], _ensemble[3]);
        }

        var second = new TestClient(_ensemble[2]).Connect(Timeout, first.SessionId, first.Password);
        Assert.Equal(ErrorCode.NoNode, second.Exists("/abandoned").Error);
        second.Disconnect();
        KillLeader();
        _ensemble.Elect(2);

        Assert.NotNull(first.CloseReason);
        Assert.Empty(first.TakeReceived());
        Assert.Equal(["zookeeper"], Connect(2).Children("/"));
    }

    [Fact]
    public void Throttled_write_is_not_repeated_after_a_later_write()
    {
        _ensemble = Start(new ReplicaOptions { ThrottleAbove = 1, Zab = new ZabOptions { MaxOutstanding = 1 } });
        var client = Connect(1);
        _ensemble.Hold(_ensemble[3], _ensemble[1]);
        _ensemble[3].ConfirmsWrites = false;
        Array.ForEach(["/1", "/2", "/3"], path => client.Send(OpCode.Create, Frames.Create(path)));
        _ensemble.Advance(10);
        _ensemble[3].ConfirmsWrites = true;
        _ensemble.Advance(10);

        KillLeader();
        _ensemble.Elect(2);

        Assert.Equal("its session has changed during an election", client.CloseReason);
        Assert.Empty(client.TakeReceived());
        Assert.Equal(["1", "3", "zookeeper"], Connect(2).Children("/"));
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(7, 7)]
    public void Connection_whose_writes_cannot_be_told_apart_is_closed(int first, int second)
    {
        var client = Connect(1);
        _ensemble.Hold(_ensemble[1], _ensemble[3]);
        client.Write(first, OpCode.Create, Frames.Create("/a"));
        client.Write(second, OpCode.Create, Frames.Create("/b"));

        KillLeader();

        Assert.Equal("this server has lost its leader", client.CloseReason);
    }

    [Fact]
    public void Held_client_receives_nothing_before_the_leader_has_confirmed_its_session()
    {
        var (client, other) = (Connect(1), Connect(2));
        client.Exists("/a", watch: true);
        client.TakeReceived();
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        client.SendRaw(Frames.Request(ReservedXid.Ping, OpCode.Ping, []));
        other.Create("/a");
        _ensemble[2].ConfirmsWrites = _ensemble[3].ConfirmsWrites = false;
        _ensemble[3].Step(new ReplicaInput.ExpireSession(client.SessionId));

        Rejoin(1);
        Assert.Null(client.CloseReason);
        _ensemble[2].ConfirmsWrites = _ensemble[3].ConfirmsWrites = true;
        _ensemble.Run();

        Assert.NotNull(client.CloseReason);
        Assert.Empty(client.TakeReceived());
    }

    [Theory]
    [InlineData(4_000, 1_000)]
    [InlineData(40_000, 2_000)]
    public void Hold_ends_after_a_quarter_of_the_session_timeout_or_two_seconds(int timeout, int limit)
    {
        var client = new TestClient(_ensemble[1]).Connect(timeout);
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        _ensemble.Advance(limit / 2);

        // The server joins the leader and loses it again, before the session is confirmed.
        _ensemble[3].Step(new ReplicaInput.PauseWrites(1));
        Rejoin(1);
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        _ensemble.Advance((limit / 2) - 1);
        Assert.Null(client.CloseReason);
        _ensemble.Advance(1);

        Assert.Equal("this server has lost its leader", client.CloseReason);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Hold_waits_another_quarter_of_the_session_timeout_for_a_slow_leader(bool answers)
    {
        var client = new TestClient(_ensemble[1]).Connect(4_000);
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        _ensemble.Advance(900);
        _ensemble[3].Step(new ReplicaInput.PauseWrites(1));
        Rejoin(1);
        if (!answers)
        {
            _ensemble.Advance(800);
            _ensemble.Hold(_ensemble[3], _ensemble[1]);
        }

        _ensemble.Advance(answers ? 1_099 : 299);
        Assert.Null(client.CloseReason);
        _ensemble.Advance(1);

        Assert.Equal(answers ? null : "this server has lost its leader", client.CloseReason);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Many_holds_end_in_batches_and_each_write_is_executed_once(int successor)
    {
        var clients = Enumerable.Range(0, 600).Select(_ => Connect(1)).ToList();
        clients.ForEach(client => client.TakeReceived());
        _ensemble.Hold(_ensemble[1], _ensemble[3]);
        clients.ForEach(client => client.Send(OpCode.Create, Frames.Create("/n-", flags: 3)));
        KillLeader();

        _ensemble.Elect(successor);
        Assert.InRange(clients.Count(client => client.Received.Count > 0), 1, 256);
        _ensemble.Advance(100);

        Assert.All(clients, client => Assert.Equal(["1:Ok"], client.TakeReceived()));
        Assert.Equal(600, _ensemble[2].Core.Status.Ephemerals);
    }

    [Fact]
    public void Many_holds_without_a_leader_are_closed_in_batches()
    {
        var clients = Enumerable.Range(0, 600).Select(_ => Connect(1)).ToList();
        KillLeader();

        _ensemble.Advance(2_000);
        Assert.Equal(256, clients.Count(client => client.CloseReason is not null));
        _ensemble.Advance(20);

        Assert.All(clients, client => Assert.Equal("this server has lost its leader", client.CloseReason));
    }

    [Theory]
    [InlineData(true, 10_000)]
    [InlineData(false, 4_000)]
    public void Hold_lasts_a_quarter_of_the_session_timeout_while_a_quorum_is_connected(bool staysUp, int limit)
    {
        void Report(bool isUp) => _ensemble[1].Step(
            new ReplicaInput.PeersChanged(new(new PeerFeatures.Peer(new(2), PeerFeature.All, IsUp: isUp))));
        var client = new TestClient(_ensemble[1]).Connect(40_000);
        Report(isUp: true);
        KillLeader();
        _ensemble.Advance(2_000);

        Report(staysUp);
        _ensemble.Advance(limit - 2_001);
        Assert.Null(client.CloseReason);
        _ensemble.Advance(1);

        Assert.Equal("this server has lost its leader", client.CloseReason);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Conditional_create_is_executed_once_across_an_election(bool isLogged)
    {
        var client = Connect(1);
        client.Create("/l");
        client.TakeReceived();
        _ensemble[1].ConfirmsWrites = _ensemble[2].ConfirmsWrites = false;
        if (!isLogged)
        {
            _ensemble.Hold(_ensemble[1], _ensemble[3]);
        }

        var body = ConditionalCreate.Encode(Frames.Create("/l/a-", flags: 3), 1, string.Empty).ToArray();
        client.SendRaw(Frames.Request(12, OpCode.Sync, body), Frames.Request(13, OpCode.Sync, body));
        _ensemble.Run();
        Assert.Equal(isLogged ? 1 : 0, _ensemble[1].Peer.GetUnappliedTransactions().Length);
        KillLeader();
        _ensemble.Elect(2);

        Assert.Equal(["12:Ok", "13:NotEmpty"], client.TakeReceived());
        Assert.Equal(["a-0000000000"], client.Children("/l"));
    }

    [Fact]
    public void Holds_do_not_keep_the_session_of_a_silent_client_alive()
    {
        Connect(1).Create("/lock", flags: 1);

        for (var round = 0; round < 20; round++)
        {
            _ensemble.Advance(Timeout / 6);
            _ensemble.Cut(_ensemble[1], _ensemble[3]);
            Rejoin(1);
        }

        Assert.Equal(0, _ensemble[3].Core.Status.Ephemerals);
    }

    [Fact]
    public void Snapshot_closes_held_connections()
    {
        _ensemble = Start(new ReplicaOptions { Zab = new ZabOptions { RecentTxns = 1, MaxDiffBytes = 0 } });
        var (client, other) = (Connect(1), Connect(2));
        client.Exists("/a", watch: true);
        _ensemble.Cut(_ensemble[1], _ensemble[3]);
        Array.ForEach(["/a", "/b", "/c"], path => other.Create(path));

        Rejoin(1);

        Assert.Equal("this server receives another copy of the tree", client.CloseReason);
    }

    [Fact]
    public void Output_of_a_held_client_is_limited()
    {
        var (client, other) = (Connect(1), Connect(2));
        _ensemble[1].Step(new ReplicaInput.ReplyMemoryChanged(0));
        other.Create("/large", new string('x', 1_000_000));
        _ensemble[1].ConfirmsWrites = _ensemble[2].ConfirmsWrites = false;
        client.SendRaw([
            Frames.Request(1, OpCode.Create, Frames.Create("/a")),
            .. Enumerable.Range(2, 5).Select(xid => Frames.Request(xid, OpCode.GetData, Frames.PathWatch("/large"))),
            Frames.Request(7, OpCode.Create, Frames.Create("/b"))]);
        _ensemble.Run();

        KillLeader();
        _ensemble.Elect(2);

        Assert.Equal("its replies and events during an election exceed 4194304 bytes", client.CloseReason);
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(3, 1)]
    public void Attach_is_logged_unless_the_ensemble_has_one_server(int servers, int transactions)
    {
        var leader = new TestEnsemble(servers).Leader;
        var first = new TestClient(leader).Connect();
        var logged = leader.Log.Count;

        var second = new TestClient(leader).Connect(session: first.SessionId, password: first.Password);

        Assert.Equal((first.SessionId, logged + transactions), (second.SessionId, leader.Log.Count));
    }

    [Fact]
    public void Unlisted_server_holds_no_connection()
    {
        _ensemble.AddUnconfiguredServer();
        var client = Connect(4);

        KillLeader();

        Assert.Equal("this server has lost its leader", client.CloseReason);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Draining_server_answers_accepted_requests_and_executes_no_others(int id)
    {
        var (server, client) = (_ensemble[id], Connect(id));
        client.Send(OpCode.Create, Frames.Create("/accepted"));
        client.Send(OpCode.Exists, Frames.PathWatch("/accepted"));

        server.Step(new ReplicaInput.DrainClients());
        client.Send(OpCode.Create, Frames.Create("/late"));
        Assert.True(server.Core.HasPendingRequests);
        _ensemble.Run();

        Assert.False(server.Core.HasPendingRequests);
        Assert.Equal(["1:Ok", "2:Ok"], client.TakeReceived());
        Assert.Equal("this server is shutting down; try another server", Connect(id).CloseReason);
        Assert.Equal(["accepted", "zookeeper"], Connect(2).Children("/"));
    }

    private static TestEnsemble Start(ReplicaOptions options) => new(3, options);

    private TestClient Connect(int server) => new TestClient(_ensemble[server]).Connect(Timeout);

    private void KillLeader()
    {
        _ensemble.Kill(_ensemble[3]);
        _ensemble[1].ConfirmsWrites = _ensemble[2].ConfirmsWrites = true;
    }

    private void Rejoin(int server)
    {
        _ensemble.Heal(_ensemble[server], _ensemble[3]);
        _ensemble[server].Step(new ReplicaInput.Zab(new ZabInput.Elected(_ensemble[3].Id)));
        _ensemble.Run();
    }
}
