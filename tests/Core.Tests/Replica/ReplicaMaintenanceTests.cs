using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

public class ReplicaMaintenanceTests
{
    [Fact]
    public void Leader_deletes_emptied_containers_and_expired_TTL_nodes()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { ContainerCheckInterval = 10_000 });
        var client = new TestClient(ensemble.Follower).Connect(timeout: 40_000);
        client.Ask(OpCode.CreateContainer, Frames.Create("/used", flags: 4));
        client.Create("/used/x");
        client.Ask(OpCode.CreateContainer, Frames.Create("/fresh", flags: 4));
        client.Ask(OpCode.CreateContainer, Frames.Create("/busy", flags: 4));
        client.Create("/busy/x");
        client.Ask(OpCode.CreateTtl, Frames.Create("/short", flags: 5, ttl: 3_000));
        client.Ask(OpCode.CreateTtl, Frames.Create("/parent", flags: 5, ttl: 3_000));
        client.Create("/parent/x");
        client.Ask(OpCode.CreateTtl, Frames.Create("/long", flags: 5, ttl: 1_000_000));
        client.Error(OpCode.Delete, Frames.PathVersion("/used/x"));
        Assert.Equal(0, client.Exists("/short").Stat.EphemeralOwner);
        var watcher = new TestClient(ensemble[1]).Connect(timeout: 40_000);
        watcher.Exists("/used", watch: true);
        watcher.Received.Clear();

        ensemble.Advance(11_000);
        Assert.Equal(["busy", "fresh", "long", "parent", "zookeeper"], client.Children("/"));
        Assert.Equal(["NodeDeleted /used"], watcher.TakeReceived());
        client.Error(OpCode.Delete, Frames.PathVersion("/parent/x"));
        ensemble.Advance(11_000);
        Assert.Equal(["busy", "fresh", "long", "zookeeper"], client.Children("/"));
        Assert.Single(ensemble.Servers.Select(s => TreeText.Of(s.State.Tree)).Distinct());
    }

    [Fact]
    public void Node_collection_on_request_deletes_expired_TTL_nodes_immediately()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { ContainerCheckInterval = 1_000_000 });
        var client = new TestClient(ensemble.Follower).Connect(timeout: 40_000);
        client.Ask(OpCode.CreateTtl, Frames.Create("/short", flags: 5, ttl: 3_000));
        client.Ask(OpCode.CreateTtl, Frames.Create("/long", flags: 5, ttl: 30_000));
        ensemble.Advance(5_000);
        Assert.Equal(["long", "short", "zookeeper"], client.Children("/"));

        ensemble.Servers.ForEach(s => s.Post(new ReplicaInput.CollectNodes()));
        ensemble.Run();
        Assert.Equal(["long", "zookeeper"], client.Children("/"));
    }

    [Fact]
    public void Manually_expired_session_disconnects_its_client_and_deletes_its_ephemerals()
    {
        var ensemble = new TestEnsemble(3);
        var (client, other) = (new TestClient(ensemble.Follower).Connect(timeout: 40_000), new TestClient(ensemble.Leader).Connect(timeout: 40_000));
        client.Create("/mine", flags: 1);
        other.Exists("/mine", watch: true);
        other.Received.Clear();

        foreach (var session in new[] { client.SessionId, client.SessionId, 12_345 })
        {
            ensemble.Servers.ForEach(s => s.Post(new ReplicaInput.ExpireSession(session)));
        }

        ensemble.Run();
        Assert.Equal("the session has expired", client.CloseReason);
        Assert.Equal(["NodeDeleted /mine"], other.TakeReceived());
        Assert.Equal(["zookeeper"], other.Children("/"));
    }

    [Fact]
    public void Node_collection_skips_nodes_with_pending_writes()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { ContainerCheckInterval = 10_000 });
        var client = new TestClient(ensemble[1]).Connect(timeout: 40_000);
        client.Ask(OpCode.CreateTtl, Frames.Create("/t", flags: 5, ttl: 3_000));
        client.Ask(OpCode.CreateContainer, Frames.Create("/c", flags: 4));
        client.Create("/c/x");
        client.Error(OpCode.Delete, Frames.PathVersion("/c/x"));
        ensemble.Advance(9_500);

        // Proposed but not applied when the collector looks at the tree.
        ensemble[1].ConfirmsWrites = false;
        client.Send(OpCode.SetData, Frames.SetData("/t", "alive"));
        client.Send(OpCode.Create, Frames.Create("/c/y"));
        ensemble.Advance(1_000);
        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();
        Assert.Equal(["c", "t", "zookeeper"], client.Children("/"));
    }

    [Fact]
    public void Node_collection_deletes_at_most_its_limit_per_check()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { ContainerCheckInterval = 10_000, ContainerMaxPerCheck = 300 });
        var client = new TestClient(ensemble[1]).Connect(timeout: 40_000);
        for (var i = 0; i < 1_000; i++)
        {
            client.Send(OpCode.CreateTtl, Frames.Create($"/t{i}", flags: 5, ttl: 1));
        }

        ensemble.Run();
        ensemble.Advance(11_000);
        Assert.Equal(1_000 - 300 + 1, client.Children("/").Length);
        ensemble.Advance(30_000, () => client.SendRaw(Frames.Request(ReservedXid.Ping, OpCode.Ping, [])));
        Assert.Equal(["zookeeper"], client.Children("/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Node_collection_has_no_limit_by_default()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { ContainerCheckInterval = 10_000 });
        var client = new TestClient(ensemble[1]).Connect(timeout: 40_000);
        for (var i = 0; i < 10_500; i++)
        {
            client.Send(OpCode.CreateTtl, Frames.Create($"/t{i}", flags: 5, ttl: 1));
            ensemble.Run();
        }

        ensemble.Advance(19_000);
        Assert.Equal(["zookeeper"], client.Children("/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Snapshot_taken_during_writes_restores_all_nodes_and_sessions()
    {
        var ensemble = new TestEnsemble(1);
        var server = ensemble[1];
        var client = new TestClient(server).Connect();
        new TestClient(server).Connect();
        for (var i = 0; i < 400; i++)
        {
            client.Send(OpCode.Create, Frames.Create($"/n{i}", new string('x', 10_000), i % 2));
        }

        ensemble.Run();
        server.Step(new ReplicaInput.BeginSnapshot());
        server.Step(new ReplicaInput.BeginSnapshot());
        Assert.Single(server.Chunks);
        var zxid = server.State.LastApplied;
        for (var i = 0; !server.Chunks[^1].Last; i++)
        {
            client.Send(OpCode.Create, Frames.Create($"/during{i}"));
            client.Send(OpCode.Delete, Frames.PathVersion($"/n{i}"));
            client.Send(OpCode.SetData, Frames.SetData($"/n{399 - i}", "changed"));
            var late = new TestClient(server);
            late.BeginConnect();
            ensemble.Run();

            // After a round of 400 requests, the leader waits for a similar number before it proposes the next round. This ends the wait.
            ensemble.Advance(ProposalFlowControl.MaxGroupWait);
            Assert.Equal(zxid.Value + (4 * (i + 1)), server.State.LastApplied.Value);
            server.Step(new ReplicaInput.ContinueSnapshot());
        }

        Assert.InRange(server.Chunks.Count, 16, 20);
        Assert.All(server.Chunks, c => Assert.InRange(c.Data.Length, 1, 300_000));
        Assert.All(server.Chunks, c => Assert.Equal(zxid, c.Zxid));
        var restored = new ReplicaState();
        var writer = restored.BeginRestore();
        server.Chunks.ForEach(c => writer.Write(c.Data.Span));
        writer.Complete(zxid);
        Assert.Equal(zxid, restored.LastApplied);
        Assert.Equal((true, false), (restored.IsFuzzyAt(zxid), restored.IsFuzzyAt(server.State.LastApplied)));
        foreach (var txn in server.Log)
        {
            restored.Replay(txn);
        }

        Assert.True(restored.Tree.IsExact);
        Assert.Equal(TreeText.Of(server.State.Tree), TreeText.Of(restored.Tree));
        Assert.Equal(server.State.Sessions.ToSortedArray(), restored.Sessions.ToSortedArray());

        // The last slice is not written yet. A slow disk may need so long that another snapshot is due.
        var chunks = server.Chunks.Count;
        server.Step(new ReplicaInput.BeginSnapshot());
        Assert.Equal(chunks, server.Chunks.Count);
        server.Step(new ReplicaInput.ContinueSnapshot());
        server.Step(new ReplicaInput.ContinueSnapshot());
        Assert.Equal(chunks, server.Chunks.Count);
        server.Step(new ReplicaInput.BeginSnapshot());
        Assert.Equal(chunks + 1, server.Chunks.Count);
        Assert.Equal(server.State.LastApplied, server.Chunks[^1].Zxid);
    }

    [Fact]
    public void Restore_rejects_damaged_snapshot_slices()
    {
        var writer = new ReplicaState().BeginRestore();

        Assert.Throws<FormatException>(() => writer.Write([]));
        Assert.Throws<FormatException>(() => writer.Write("X"u8));
        Assert.Throws<FormatException>(() => writer.Write("S"u8));
        Assert.Throws<FormatException>(() => writer.Write([(byte)'S', 1, 2]));
        Assert.Throws<FormatException>(() => writer.Complete(new Zxid(1)));
    }

    [Fact]
    public void Server_takes_snapshots_only_while_it_serves()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { SnapshotEvery = 40 });
        var client = new TestClient(ensemble.Leader).Connect();
        for (var i = 0; i < 100; i++)
        {
            client.Create($"/n{i}");
        }

        Assert.All(ensemble.Servers, s => Assert.InRange(s.Chunks.Count, 1, 1));
        ensemble[1].Chunks.Clear();
        ensemble.Kill(ensemble[3]);
        ensemble[2].Step(new ReplicaInput.BeginSnapshot());
        Assert.Single(ensemble[2].Chunks);
    }

    [Theory]
    [InlineData(1_000, 10_000, 128, 55_000, 115_000)]
    [InlineData(1_000, 5_000, 1_000, 63_000, 128_000)]
    [InlineData(1_000, 5_000, 100_000, 670, 1_350)]
    [InlineData(200_000, 10_000, 128, 98_000, 200_000)]
    [InlineData(700_000, 300_000, 1_000, 198_000, 398_000)]
    [InlineData(700_000, 600_000, 1_000, 39_500, 80_000)]
    [InlineData(0, 1, 100_000, 660, 1_340, true)]
    [Trait("Tier", "Full")]
    public void Default_interval_between_snapshots_grows_with_the_size_of_the_tree_and_the_load(int nodes, int milliseconds, int bytes, int min, int max, bool isWitness = false)
    {
        var state = new ReplicaState { IsWitness = isWitness };
        var zxid = Zxid.Of(new Epoch(1), 0);
        for (var i = 0; i < nodes; i++)
        {
            Apply(TestTransactions.Create(state.Tree, $"/n{i}", new byte[128]));
        }

        var snapshotScheduler = new SnapshotScheduler(state, every: null, 16 * 1024 * 1024, new Random(nodes));
        var set = TestTransactions.SetData("/n0", new byte[bytes], 1);
        for (var snapshot = 0; snapshot < 3; snapshot++)
        {
            TakeSnapshot();
            Assert.InRange(SetUntilDue(), min, max);
        }

        // The part of the log that was applied at the start counts, too.
        for (var i = 0; i < max; i++)
        {
            Apply(set);
        }

        Assert.All(Enumerable.Range(0, 20), seed => Assert.True(new SnapshotScheduler(state, every: null, 1024, new Random(seed)).IsDue(0)));
        TakeSnapshot();
        Assert.All(Enumerable.Range(0, 20), seed => Assert.False(new SnapshotScheduler(state, every: null, 1024, new Random(seed)).IsDue(0)));

        void Apply(byte[] payload) => state.Replay(new Txn(zxid = zxid.Next(), TxnKind.Application, payload));

        int SetUntilDue()
        {
            var count = 0;
            for (; !snapshotScheduler.IsDue(milliseconds); count++)
            {
                Apply(set);
            }

            return count;
        }

        void TakeSnapshot()
        {
            var effects = new List<Effect>();
            snapshotScheduler.Begin(0, effects);
            for (var taken = 0; taken < effects.Count; taken++)
            {
                snapshotScheduler.Continue(effects);
            }
        }
    }

    [Fact]
    public void Servers_under_the_same_load_take_their_snapshots_at_different_times()
    {
        var state = new ReplicaState();
        var servers = Enumerable.Range(0, 10).Select(seed => new SnapshotScheduler(state, every: null, 1024, new Random(seed))).ToList();
        foreach (var server in servers)
        {
            var effects = new List<Effect>();
            server.Begin(0, effects);
            for (var taken = 0; taken < effects.Count; taken++)
            {
                server.Continue(effects);
            }
        }

        // After so many transactions, only the time since the last snapshot delays the next one.
        var set = TestTransactions.SetData("/zookeeper", new byte[128], 1);
        for (var i = 1u; i <= 115_000; i++)
        {
            state.Replay(new Txn(Zxid.Of(new Epoch(1), i), TxnKind.Application, set));
        }

        var begun = servers.ConvertAll(s => Enumerable.Range(0, 10_001).First(now => s.IsDue(now)));
        Assert.Equal(servers.Count, begun.Distinct().Count());
        Assert.True(begun.Min() is > 5_000 and < 6_500 && begun.Max() is > 8_500 and <= 10_000, string.Join(' ', begun));
    }

    [Fact]
    public void A_tree_in_use_is_not_deleted_unless_its_node_has_data()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { SuperDigest = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=" });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        client.Create("/zookeeper/trees/a");
        client.Create("/zookeeper/trees/b");
        client.Create("/a");
        ensemble.Leader.Step(new ReplicaInput.TreesInUse(["a", "b"]));
        Assert.Equal(ErrorCode.NotEmpty, client.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/a")));
        Assert.Equal(ErrorCode.NoNode, client.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/c")));
        Assert.Equal(ErrorCode.NoAuth, new TestClient(ensemble.Follower).Connect().Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/a")));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Delete, Frames.PathVersion("/a")));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.SetData, Frames.SetData("/zookeeper/trees/a", "forced", -1)));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/a")));

        // Only the last report counts, and only a report to the leader.
        ensemble.Leader.Step(new ReplicaInput.TreesInUse(["c"]));
        ensemble.Follower.Step(new ReplicaInput.TreesInUse(["b"]));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/b")));
    }

    [Fact]
    public void Tree_creation_fails_while_the_leader_has_no_capacity_for_it()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { SuperDigest = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=" });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        ensemble.Leader.Step(new ReplicaInput.TreesInUse([]) { CanAddTree = false });
        Assert.Equal(ErrorCode.QuotaExceeded, client.Error(OpCode.Create, Frames.Create("/zookeeper/trees/a")));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create("/a")));
        ensemble.Leader.Step(new ReplicaInput.TreesInUse([]));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create("/zookeeper/trees/a")));
    }

    [Fact]
    public void Root_tree_reports_the_list_of_trees_on_all_servers_and_after_a_restart()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { SuperDigest = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=" });
        Assert.All(ensemble.Servers, s => Assert.Empty(s.Trees!));
        var client = new TestClient(ensemble.Follower).Connect();

        // Only administrators may create trees. Other clients may read the list.
        Assert.Equal(ErrorCode.NoAuth, client.Error(OpCode.Create, Frames.Create("/zookeeper/trees/orders-2")));
        Assert.Empty(client.Children("/zookeeper/trees"));
        client.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        client.Create("/zookeeper/trees/orders-2");
        var created = client.Exists("/zookeeper/trees/orders-2").Stat.Czxid;
        client.Create("/zookeeper/trees/a");
        client.Create("/zookeeper/trees/a/config");

        Assert.All(ensemble.Servers, s => Assert.Equal(["a", "orders-2"], s.Trees!.Select(t => t.Name)));
        Assert.All(ensemble.Servers, s => Assert.Equal(created, s.Trees![1].Created.Value));
        Assert.Equal(ErrorCode.NoAuth, new TestClient(ensemble.Follower).Connect().Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/orders-2")));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/orders-2")));
        Assert.All(ensemble.Servers, s => Assert.Equal(["a"], s.Trees!.Select(t => t.Name)));

        ensemble.Kill(ensemble[1]);
        ensemble[1].Restart();
        ensemble[1].Step(new ReplicaInput.Tick());
        Assert.Equal(["a"], ensemble[1].Trees!.Select(t => t.Name));
    }

    [Fact]
    public void Tree_other_than_root_reports_no_list_of_trees_and_accepts_any_node_name()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { Tree = "orders", SkipAcl = true });
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/zookeeper/trees/Any Name", flags: 1);

        Assert.Null(ensemble[1].Trees);
        Assert.Equal("orders", ensemble[1].Core.Status.Tree);
    }

    [Fact]
    public void Same_inputs_produce_identical_logs()
    {
        Assert.Equal(RunOnce(), RunOnce());

        static string RunOnce()
        {
            var ensemble = new TestEnsemble(3);
            var clients = ensemble.Servers.SelectMany(s => Enumerable.Range(0, 5).Select(_ => new TestClient(s).Connect())).ToList();
            foreach (var client in clients)
            {
                client.Send(OpCode.Create, Frames.Create("/n-", flags: 3));
            }

            ensemble.Run();
            ensemble.Advance(9_000);
            return string.Join('\n', ensemble.Servers.SelectMany(s => s.Log.Select(t => t.Zxid + Convert.ToHexString(t.Payload.Span))));
        }
    }
}
