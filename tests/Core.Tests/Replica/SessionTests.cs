using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

public class SessionTests
{
    private const int Ephemeral = 1;
    private readonly TestEnsemble _ensemble = new(3);

    [Theory]
    [InlineData(1, 4_000)]
    [InlineData(4_000, 4_000)]
    [InlineData(12_345, 12_345)]
    [InlineData(1_000_000, 40_000)]
    [InlineData(-1, 4_000)]
    public void A_timeout_is_granted_between_2_and_20_ticks(int asked, int granted)
    {
        var client = new TestClient(_ensemble.Follower).Connect(asked);

        Assert.Equal(granted, client.Timeout);
    }

    [Fact]
    public void Explicit_limits_of_the_timeout_replace_those_of_the_tick()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MinSessionTimeout = 100, MaxSessionTimeout = 500 });

        Assert.Equal(100, new TestClient(ensemble[1]).Connect(1).Timeout);
        Assert.Equal(500, new TestClient(ensemble[1]).Connect(9_999).Timeout);
    }

    [Fact]
    public void ConnectResponse_omits_the_readOnly_byte_if_the_ConnectRequest_had_none()
    {
        var old = new TestClient(_ensemble[1]).Connect(readOnly: null);
        var present = new TestClient(_ensemble[1]).Connect(readOnly: false);

        Assert.Equal((36, 37), (old.ConnectResponse.Length, present.ConnectResponse.Length));
        Assert.Equal(0, present.ConnectResponse[^1]);
    }

    [Fact]
    public void Session_ids_are_unique_across_servers_and_start_with_the_server_id()
    {
        var clients = _ensemble.Servers.SelectMany(s => Enumerable.Range(0, 20).Select(_ => new TestClient(s).Connect())).ToList();

        Assert.Equal(60, clients.Select(c => c.SessionId).Distinct().Count());
        Assert.Equal([1L, 2L, 3L], clients.Select(c => c.SessionId >> 56).Distinct());
        Assert.All(_ensemble.Servers, s => Assert.Equal(60, s.Core.Status.Sessions));
    }

    [Fact]
    public void A_wrong_password_gets_no_session()
    {
        var client = new TestClient(_ensemble[1]).Connect();
        var thief = new TestClient(_ensemble[2]).Connect(session: client.SessionId, password: new byte[16]);

        Assert.Equal((0L, 0), (thief.SessionId, thief.Timeout));
        Assert.Equal(new byte[16], thief.Password);
        Assert.Equal("the session's password is wrong", thief.CloseReason);
        Assert.Null(client.CloseReason);
    }

    [Fact]
    public void Sessions_get_ZooKeepers_passwords_when_the_administrator_issues_them_and_lose_them_when_they_are_replaced()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { SuperDigest = DigestIdentity.Of("super", "pw") });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Create("/lock", flags: Ephemeral);
        var own = client.Password;
        var zooKeepers = new byte[SessionPassword.Length];
        ZooKeeperSessionPassword.Derive(client.SessionId, zooKeepers);
        Assert.Equal(0, new TestClient(ensemble[1]).Connect(session: client.SessionId, password: zooKeepers).SessionId);

        Use(ensemble, ZooKeeperPasswordUse.Accepted);
        Assert.Null(client.CloseReason);
        Assert.Equal(0, new TestClient(ensemble[1]).Connect(session: client.SessionId, password: new byte[16]).Timeout);
        foreach (var password in new[] { zooKeepers, own })
        {
            client = new TestClient(ensemble[1]).Connect(session: client.SessionId, password: password);
            Assert.Equal(own, client.Password);
        }

        Use(ensemble, ZooKeeperPasswordUse.Issued);
        Assert.Equal("its session gets a new password", client.CloseReason);
        client = new TestClient(ensemble[2]).Connect(session: client.SessionId, password: own);
        Assert.Equal(zooKeepers, client.Password);
        Assert.Equal(ErrorCode.Ok, client.Exists("/lock").Error);

        Use(ensemble, ZooKeeperPasswordUse.Replaced);
        Assert.Equal("its session gets a new password", client.CloseReason);
        client = new TestClient(ensemble[3]).Connect(session: client.SessionId, password: zooKeepers);
        Assert.Equal(own, client.Password);

        Use(ensemble, ZooKeeperPasswordUse.Refused);
        Assert.Null(client.CloseReason);
        Assert.Equal(0, new TestClient(ensemble[1]).Connect(session: client.SessionId, password: zooKeepers).SessionId);
    }

    [Theory]
    [InlineData("", "", false)]
    [InlineData("the key of the pair's sessions !", "the key of the pair's sessions !", true)]
    [InlineData("the key of the pair's sessions !", "another key", false)]
    public void Password_of_a_pair_needs_its_key(string ofPair, string used, bool isAccepted)
    {
        var server = new TestEnsemble(1).Leader;
        server.Join(server.CreateRecord() with { SessionKey = Encoding.ASCII.GetBytes(ofPair) });
        var (session, password) = (new TestClient(server).Connect().SessionId, new byte[SessionPassword.Length]);
        SessionPassword.Derive(Encoding.ASCII.GetBytes(used), session, password);

        var client = new TestClient(server).Connect(session: session, password: password);

        Assert.Equal(isAccepted ? null : "the session's password is wrong", client.CloseReason);
    }

    [Fact]
    public void Unknown_session_id_is_reported_as_expired()
    {
        var password = new byte[16];
        SessionPassword.Derive(_ensemble.Options.Secret.Span, 0x1_0000_0000, password);
        foreach (var server in _ensemble.Servers)
        {
            var client = new TestClient(server).Connect(session: 0x1_0000_0000, password: password);

            Assert.Equal((0L, 0), (client.SessionId, client.Timeout));
            Assert.Equal(new byte[16], client.Password);
            Assert.Equal("the session has expired", client.CloseReason);
        }
    }

    [Fact]
    public void Client_that_has_seen_a_newer_zxid_than_the_server_is_disconnected()
    {
        var client = new TestClient(_ensemble[1]).Connect(seen: 1L << 40);
        Assert.Equal(("", null), (Convert.ToHexString(client.ConnectResponse), client.CloseReason));

        _ensemble.Advance(101);
        Assert.Empty(client.ConnectResponse);
        Assert.Equal("the client has seen 0x10000000000, and this server has not; it must try another server", client.CloseReason);
    }

    [Fact]
    public void Client_that_has_seen_a_newer_zxid_connects_once_the_server_has_caught_up()
    {
        var writer = new TestClient(_ensemble.Leader).Connect();
        var late = _ensemble.Follower;
        _ensemble.Hold(_ensemble.Leader, late);
        writer.Create("/seen");
        var seen = _ensemble.Leader.Core.Status.LastApplied.Value;
        var client = new TestClient(late).Connect(seen: seen);
        Assert.Empty(client.ConnectResponse);

        _ensemble.Release(_ensemble.Leader, late);
        _ensemble.Run();
        Assert.NotEqual(0, client.SessionId);
        Assert.Equal(ErrorCode.Ok, client.Exists("/seen").Error);
    }

    [Fact]
    public void Session_of_a_silent_client_expires_with_its_ephemerals_and_disconnects_the_client()
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        var witness = new TestClient(_ensemble.Leader).Connect();
        client.Create("/e", flags: Ephemeral);
        client.Create("/p");

        _ensemble.Advance(3_900, () => witness.Send(OpCode.Ping, []));
        Assert.Equal(ErrorCode.Ok, witness.Exists("/e").Error);
        Assert.Null(client.CloseReason);

        _ensemble.Advance(2_200, () => witness.Send(OpCode.Ping, []));
        Assert.Equal("the session has expired", client.CloseReason);
        Assert.Equal(ErrorCode.NoNode, witness.Exists("/e").Error);
        Assert.Equal(ErrorCode.Ok, witness.Exists("/p").Error);
        Assert.All(_ensemble.Servers, s => Assert.Equal((1L, 0L), (s.Core.Status.Sessions, s.Core.Status.Ephemerals)));

        var again = new TestClient(_ensemble.Follower).Connect(session: client.SessionId, password: client.Password);
        Assert.Equal((0L, "the session has expired"), (again.SessionId, again.CloseReason));
    }

    [Fact]
    public void Pings_to_any_server_keep_the_session_alive()
    {
        var clients = _ensemble.Servers.Select(s => new TestClient(s).Connect()).ToList();

        for (var i = 0; i < 20; i++)
        {
            _ensemble.Advance(1_500);
            clients.ForEach(c => c.SendRaw(Frames.Request(ReservedXid.Ping, OpCode.Ping, [])));
        }

        _ensemble.Run();
        Assert.All(clients, c => Assert.Null(c.CloseReason));
        Assert.All(clients, c => Assert.Equal(20, c.Received.Count(r => r.Xid == ReservedXid.Ping && r.Error == ErrorCode.Ok)));
        Assert.Equal(3, _ensemble.Leader.Core.Status.Sessions);
    }

    [Fact]
    public void Leader_that_was_suspended_processes_waiting_pings_before_it_expires_sessions()
    {
        var client = new TestClient(_ensemble.Leader).Connect();
        var single = new TestEnsemble(1);
        var lonely = new TestClient(single[1]).Connect();

        // The host was suspended: its clock jumps, and the tick arrives before the frames that have waited.
        single.Jump(30_000);
        single[1].Step(new ReplicaInput.Tick());
        lonely.SendRaw(Frames.Request(ReservedXid.Ping, OpCode.Ping, []));
        single.Advance(2_500);

        Assert.Null(lonely.CloseReason);
        Assert.Equal(1, single[1].Core.Status.Sessions);
        single.Advance(8_000);
        Assert.Equal("the session has expired", lonely.CloseReason);
        Assert.Null(client.CloseReason);
    }

    [Theory]
    [InlineData(1, 2)]
    [InlineData(2, 1)]
    public void Late_write_of_an_abandoned_connection_is_dropped_while_its_client_returns(int home, int away)
    {
        var old = new TestClient(_ensemble[home]).Connect();
        var moved = new TestClient(_ensemble[away]).Connect(session: old.SessionId, password: old.Password);
        moved.Create("/a", "newer");

        var back = new TestClient(_ensemble[home]);
        back.BeginConnect(session: old.SessionId, password: old.Password);
        old.Send(OpCode.SetData, Frames.SetData("/a", "older"));
        _ensemble.Advance(100);

        Assert.Equal(("newer", "its client has connected again"), (back.Get("/a").Data, old.CloseReason));
    }

    [Fact]
    public void Reconnect_to_the_same_server_replaces_the_old_connection()
    {
        var old = new TestClient(_ensemble.Follower).Connect();
        old.Create("/e", flags: Ephemeral);
        var again = new TestClient(_ensemble.Follower).Connect(session: old.SessionId, password: old.Password, seen: old.Received[^1].Zxid);

        Assert.Equal("its client has connected again", old.CloseReason);
        Assert.Equal((old.SessionId, old.Timeout), (again.SessionId, again.Timeout));
        Assert.Equal(old.Password, again.Password);
        Assert.Equal(ErrorCode.Ok, again.Error(OpCode.SetData, Frames.SetData("/e", "mine")));
        Assert.Equal(again.SessionId, again.Exists("/e").Stat.EphemeralOwner);
    }

    [Fact]
    public void A_session_moves_to_the_server_of_its_newest_connection()
    {
        foreach (var (from, to) in new[] { (1, 2), (2, 3), (3, 1) })
        {
            var old = new TestClient(_ensemble[from]).Connect();
            old.Create($"/e{from}", flags: Ephemeral);
            var moved = new TestClient(_ensemble[to]).Connect(session: old.SessionId, password: old.Password);
            Assert.Equal(old.SessionId, moved.SessionId);

            Assert.Equal(ErrorCode.Ok, old.Exists("/zookeeper").Error);
            Assert.Equal(ErrorCode.SessionMoved, old.Error(OpCode.Create, Frames.Create("/never")));
            Assert.Equal("the session has moved to another server", old.CloseReason);

            Assert.Equal(ErrorCode.NoNode, moved.Exists("/never").Error);
            Assert.Equal(ErrorCode.Ok, moved.Error(OpCode.SetData, Frames.SetData($"/e{from}", "x")));
            Assert.Null(moved.CloseReason);
        }
    }

    [Fact]
    public void An_old_connection_cannot_end_a_session_that_has_moved()
    {
        var old = new TestClient(_ensemble[1]).Connect();
        var moved = new TestClient(_ensemble[2]).Connect(session: old.SessionId, password: old.Password);

        Assert.Equal(ErrorCode.SessionMoved, old.Error(OpCode.CloseSession, []));
        Assert.Equal(ErrorCode.Ok, moved.Error(OpCode.Create, Frames.Create("/a")));
        Assert.All(_ensemble.Servers, s => Assert.Equal(1, s.Core.Status.Sessions));
    }

    [Fact]
    public void Reply_to_a_write_of_a_lost_connection_is_not_used_for_the_same_xid_on_the_next_one()
    {
        // Some clients number from 1 again on each connection.
        var follower = _ensemble.Follower;
        var first = new TestClient(follower).Connect();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        first.Send(OpCode.Create, Frames.Create("/first"));
        _ensemble.Run();
        first.Disconnect();
        var second = new TestClient(follower).Connect(session: first.SessionId, password: first.Password);
        second.Send(OpCode.Create, Frames.Create("/second"));
        _ensemble.Run();
        Assert.Empty(second.TakeReceived());

        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        Assert.Equal("/second", Assert.Single(second.Received).Path);
        Assert.Equal(ErrorCode.Ok, second.Exists("/first").Error);
    }

    [Fact]
    public void Closing_a_session_deletes_all_its_ephemerals_even_those_still_being_created()
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        var watcher = new TestClient(_ensemble.Leader).Connect();
        client.Create("/e1", flags: Ephemeral);
        client.Create("/p");
        var create = client.Send(OpCode.Create, Frames.Create("/p/e2", flags: Ephemeral));
        var delete = client.Send(OpCode.Delete, Frames.PathVersion("/e1"));
        var again = client.Send(OpCode.Create, Frames.Create("/e1", flags: Ephemeral));
        var close = client.Send(OpCode.CloseSession, []);
        client.Send(OpCode.Create, Frames.Create("/after"));
        client.Received.Clear();
        _ensemble.Run();

        Assert.Equal([$"{create}:Ok", $"{delete}:Ok", $"{again}:Ok", $"{close}:Ok"], client.TakeReceived());
        Assert.Equal("the client closed its session", client.CloseReason);
        Assert.Equal(["p", "zookeeper"], watcher.Children("/"));
        Assert.Empty(watcher.Children("/p"));
        Assert.All(_ensemble.Servers, s => Assert.Equal((1L, 0L), (s.Core.Status.Sessions, s.Core.Status.Ephemerals)));
    }

    [Fact]
    public void Parent_can_be_deleted_right_after_closing_the_session_that_owned_its_last_child()
    {
        var client = new TestClient(_ensemble.Leader).Connect();
        var other = new TestClient(_ensemble.Leader).Connect();
        client.Create("/p");
        client.Create("/p/e", flags: Ephemeral);
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        client.Send(OpCode.CloseSession, []);
        var delete = other.Send(OpCode.Delete, Frames.PathVersion("/p"));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();

        Assert.Equal([$"{delete}:Ok"], other.TakeReceived());
    }

    [Fact]
    public void Frames_sent_right_behind_the_ConnectRequest_wait_for_the_session()
    {
        var client = new TestClient(_ensemble.Follower);
        client.BeginConnect();
        var auth = client.Send(OpCode.Auth, Frames.Auth("digest", "joe:x"));
        var create = client.Send(OpCode.Create, Frames.Create("/a"));
        var read = client.Send(OpCode.Exists, Frames.PathWatch("/a"));
        Assert.Empty(client.ConnectResponse);
        _ensemble.Run();

        Assert.NotEqual(0, client.SessionId);
        Assert.Equal([$"{auth}:Ok", $"{create}:Ok", $"{read}:Ok"], client.TakeReceived());
    }

    [Fact]
    public void A_session_created_for_a_client_that_has_gone_expires()
    {
        var client = new TestClient(_ensemble.Follower);
        client.BeginConnect();
        client.Disconnect();
        _ensemble.Run();
        Assert.Equal(1, _ensemble.Leader.Core.Status.Sessions);

        _ensemble.Advance(8_000);
        Assert.All(_ensemble.Servers, s => Assert.Equal(0, s.Core.Status.Sessions));
    }

    [Fact]
    public void Connection_without_ConnectRequest_is_closed_after_10_seconds()
    {
        var client = new TestClient(_ensemble.Leader);
        _ensemble.Advance(10_100);

        Assert.Equal("no ConnectRequest arrived within 10000 ms", client.CloseReason);
    }

    [Fact]
    public void A_malformed_ConnectRequest_closes_the_connection()
    {
        var frame = Frames.Connect();
        for (var length = 0; length < frame.Length - 1; length++)
        {
            var client = new TestClient(_ensemble.Leader);
            client.SendRaw(frame[..length]);

            Assert.StartsWith("malformed ConnectRequest", client.CloseReason);
        }
    }

    [Theory]
    [InlineData("root", "accept", true)]
    [InlineData("root", "refuse", false)]
    [InlineData("shop", "accept", false)]
    public void Guessable_password_of_ZooKeeper_counts_only_by_the_exact_policy_of_the_root_tree(
        string tree, string verb, bool isAccepted)
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Tree = tree }).Leader;
        var policy = Encoding.ASCII.GetBytes($"{verb} ZooKeeper's session passwords");
        var txn = TestTransactions.Make(
            OpCode.SetData, w => w.SetData(OpCode.SetData, SystemPaths.Trees, policy, false, 1));
        server.State.Replay(new Txn(Zxid.Of(new Epoch(9), 1), TxnKind.Application, txn));
        var password = new byte[16];
        ZooKeeperSessionPassword.Derive(7, password);

        Assert.Equal(isAccepted, new SessionPasswordPolicy(server.Ensemble.Options, server.State).Accepts(7, password));
    }

    [Fact]
    public void Policy_for_passwords_in_an_ordinary_node_disconnects_no_client()
    {
        var client = new TestClient(new TestEnsemble(1).Leader).Connect();

        client.Ask(OpCode.SetData, Frames.SetData(client.Create("/a"), "issue ZooKeeper's session passwords"));

        Assert.Null(client.CloseReason);
    }

    private static void Use(TestEnsemble ensemble, ZooKeeperPasswordUse use)
    {
        var administrator = new TestClient(ensemble.Leader).Connect();
        administrator.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        Assert.Equal(ErrorCode.Ok, administrator.Error(OpCode.SetData, Frames.SetData(ZooKeeperPasswords.Path, Encoding.ASCII.GetString(ZooKeeperPasswords.Format(use)))));
    }
}
