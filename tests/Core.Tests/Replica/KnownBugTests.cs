using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests for known ZooKeeper bugs in the interaction of synchronization with the tree and with sessions.</summary>
public class KnownBugTests
{
    private const int Ephemeral = 1;

    // Verified with a deliberate fault: with UPTODATE sent without its commit, server 1 served an old tree.
    [Fact]
    public void ZOOKEEPER_3023_restarted_server_accepts_clients_only_after_it_has_caught_up()
    {
        var ensemble = new TestEnsemble(3);
        var writer = new TestClient(ensemble[3]).Connect();
        ensemble.Kill(ensemble[1]);
        for (var i = 0; i < 5; i++)
        {
            writer.Create($"/n{i}");
        }

        ensemble[1].Restart();
        ensemble.Hold(ensemble[3], ensemble[1]);
        ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.Elected(ensemble[3].Id)));
        ensemble.Run();
        var early = new List<TestClient>();
        var served = false;
        while (!served)
        {
            early.Add(new TestClient(ensemble[1]).Connect());
            Assert.All(early, c => Assert.Empty(c.ConnectResponse));
            Assert.True(ensemble.DeliverOne(ensemble[3], ensemble[1]), "the server never began to serve");
            served = ensemble[1].Core.Status.Serving;
        }

        Assert.Single(ensemble.Servers.Select(s => TreeText.Of(s.State.Tree)).Distinct());
        ensemble.Release(ensemble[3], ensemble[1]);
        Assert.All(early, c => Assert.Equal(["n0", "n1", "n2", "n3", "n4", "zookeeper"], c.Children("/").Order()));
    }

    // Verified with a deliberate fault: with pending requests kept when the leader is lost, the outcome of the second session went to the first
    // client's entry, and the second client never got an answer.
    [Fact]
    public void ZOOKEEPER_2926_session_pending_at_leader_loss_expires_and_clients_get_their_own()
    {
        var ensemble = new TestEnsemble(3);
        ensemble.Hold(ensemble[3], ensemble[1]);
        var first = new TestClient(ensemble[1]);
        first.BeginConnect();
        ensemble.Run();
        Assert.Equal(1, ensemble[3].Core.Status.Sessions);
        ensemble.Cut(ensemble[1], ensemble[3]);
        Assert.Equal((0L, null), (first.SessionId, first.CloseReason));

        ensemble.Heal(ensemble[1], ensemble[3]);
        ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.Elected(ensemble[3].Id)));
        ensemble.Run();
        var second = new TestClient(ensemble[1]).Connect();
        Assert.Equal("/e", second.Create("/e", flags: Ephemeral));
        var created = Created(ensemble[2]);
        Assert.Equal(3, created.Distinct().Count());
        Assert.Equal([.. created.Skip(1)], new[] { first.SessionId, second.SessionId });

        // No client has received the session that was pending. It ends once, and does not affect the others.
        ensemble.Advance(8_000, () =>
        {
            first.Send(OpCode.Ping, []);
            second.Send(OpCode.Ping, []);
        });
        Assert.All(ensemble.Servers, s => Assert.Equal((2L, 1L), (s.Core.Status.Sessions, s.Core.Status.Ephemerals)));
        Assert.Equal((null, null), (first.CloseReason, second.CloseReason));
        Assert.Single(Headers(ensemble[2]), h => h.Type == OpCode.CloseSession);
    }

    // Verified with a deliberate fault: when a client was allowed to attach to a closing session, it briefly got the session back.
    [Fact]
    public void ZOOKEEPER_2926_closing_session_cannot_be_revived_by_a_reconnect()
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/e", flags: Ephemeral);
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        client.Send(OpCode.CloseSession, []);
        ensemble.Run();
        var again = new TestClient(ensemble[2]);
        again.BeginConnect(session: client.SessionId, password: client.Password);
        ensemble.Run();
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        ensemble.Run();

        Assert.Equal((0L, "the session has expired"), (again.SessionId, again.CloseReason));
        Assert.All(ensemble.Servers, s => Assert.Equal((0L, 0L), (s.Core.Status.Sessions, s.Core.Status.Ephemerals)));
        Assert.Single(Created(ensemble[2]));
    }

    // Verified with two deliberate faults. When durable but unapplied transactions were dropped from memory, server 1 skipped the end of the session, which the
    // invariants detected. When UPTODATE was sent without its commit, both ephemerals remained.
    [Fact]
    public void ZOOKEEPER_2355_ephemerals_are_deleted_on_a_follower_that_missed_the_commit()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Zab = new ZabOptions { RecentTxns = 1 } });
        var client = new TestClient(ensemble[3]).Connect();
        client.Create("/e1", flags: Ephemeral);
        client.Create("/e2", flags: Ephemeral);
        var other = new TestClient(ensemble[3]).Connect();

        // Server 1 has the proposal that closes the session on its disk, but receives neither the commit nor anything after it.
        ensemble.Hold(ensemble[3], ensemble[1]);
        client.Send(OpCode.CloseSession, []);
        other.Send(OpCode.Create, Frames.Create("/after"));
        other.Send(OpCode.Create, Frames.Create("/after2"));
        ensemble.Run();
        while (Headers(ensemble[1])[^1].Type != OpCode.CloseSession)
        {
            Assert.True(ensemble.DeliverOne(ensemble[3], ensemble[1]));
        }

        ensemble.Cut(ensemble[1], ensemble[3]);
        Assert.Equal(2, ensemble[1].Core.Status.Ephemerals);
        ensemble.Heal(ensemble[1], ensemble[3]);
        ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.Elected(ensemble[3].Id)));
        ensemble.Run();

        Assert.True(ensemble[1].Core.Status.Serving);
        Assert.All(ensemble.Servers, s => Assert.Equal(0, s.Core.Status.Ephemerals));
        Assert.Single(ensemble.Servers.Select(s => TreeText.Of(s.State.Tree)).Distinct());
        Assert.Equal(["after", "after2", "zookeeper"], new TestClient(ensemble[1]).Connect().Children("/").Order());
    }

    private static List<TxnHeader> Headers(TestServer server) => [.. server.Log.Select(t => new TxnReader(t.Payload.Span).Header)];

    private static List<long> Created(TestServer server) =>
        [.. Headers(server).Where(h => h.Type == OpCode.CreateSession).Select(h => h.SessionId)];
}
