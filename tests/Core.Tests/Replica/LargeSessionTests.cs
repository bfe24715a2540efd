using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests that no step deletes so many ephemeral nodes that it blocks a server's event loop.</summary>
public sealed class LargeSessionTests
{
    private const int Batch = OutstandingChanges.MaxEphemeralsPerTxn;

    // Fewer than 100 of the long paths fit into one transaction.
    private static readonly ReplicaOptions Small = new() { MaxFrame = 10_000, MaxTxnBytes = 80_000, Audit = true };
    private static readonly string LongName = new('x', 200);

    [Fact]
    [Trait("Tier", "Full")]
    public void Large_session_ends_in_several_rounds_while_other_clients_write()
    {
        var ensemble = new TestEnsemble(1);
        var client = Fill(ensemble[1], "a", (2 * Batch) + 500);
        var other = new TestClient(ensemble[1]).Connect();
        ensemble[1].ConfirmsWrites = false;
        var close = client.Send(OpCode.CloseSession, []);
        var write = other.Send(OpCode.Create, Frames.Create("/other"));

        List<long> counts = [];
        while (other.Received.Count == 0)
        {
            counts.Add(ConfirmRound(ensemble));
        }

        Assert.Equal([$"{write}:Ok"], other.TakeReceived());
        Assert.Empty(client.Received);
        counts.AddRange(Enumerable.Range(0, 6).Select(_ => ConfirmRound(ensemble)));
        Assert.Equal([Batch + 500, 500, 0], counts.Distinct().SkipWhile(c => c > 2 * Batch));
        Assert.Equal([$"{close}:Ok"], client.TakeReceived());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Sessions_that_end_together_are_proposed_in_portions()
    {
        const int Nodes = ProposalFlowControl.MaxOutstandingWork / 10;
        var ensemble = new TestEnsemble(1);
        var clients = Enumerable.Range(0, 7).Select(n => Fill(ensemble[1], $"s{n}-", Nodes)).ToList();
        ensemble[1].ConfirmsWrites = false;
        clients.ForEach(client => client.Send(OpCode.CloseSession, []));
        ensemble.Advance(ProposalFlowControl.MaxGroupWait);
        Assert.Equal(5, ensemble[1].Core.Status.Proposals);

        ensemble[1].ConfirmsWrites = true;
        ensemble[1].Confirm();
        ensemble.Advance(10 * ProposalFlowControl.MaxGroupWait);
        Assert.Equal((0L, 0L), (ensemble[1].Core.Status.Sessions, ensemble[1].Core.Status.Ephemerals));
    }

    [Fact]
    public void Session_that_has_lost_some_of_its_nodes_cannot_continue_under_the_next_leader()
    {
        var ensemble = new TestEnsemble(3, Small);
        var (leader, follower) = (ensemble.Leader, ensemble.Follower);
        var client = Fill(follower, LongName, 600);
        ensemble.Servers.ForEach(server => server.ConfirmsWrites = false);
        leader.Step(new ReplicaInput.ExpireSession(client.SessionId));
        while (follower.Core.Status.Ephemerals == 600)
        {
            ConfirmRound(ensemble);
        }

        Assert.InRange(follower.Core.Status.Ephemerals, 200, 599);
        Assert.Equal("the session has expired", client.CloseReason);

        ensemble.Kill(leader);
        ensemble.Servers.ForEach(server => server.ConfirmsWrites = true);
        ensemble.Servers.Where(server => server != leader).ToList().ForEach(server => server.Confirm());
        var again = new TestClient(follower);
        again.BeginConnect(session: client.SessionId, password: client.Password);
        ensemble.Elect(follower.Id.Value);
        ensemble.Advance(100);
        Assert.Empty(again.ConnectResponse);
        Assert.Equal("the session is ending, and still has nodes", again.CloseReason);
        again = new TestClient(follower).Connect(session: client.SessionId, password: client.Password);
        Assert.Equal("the session has expired", again.CloseReason);
        Assert.Equal((0L, 0L), (follower.Core.Status.Sessions, follower.Core.Status.Ephemerals));
    }

    [Theory]
    [InlineData(OpCode.GetAllChildrenNumber, "/", 5)]
    [InlineData(OpCode.GetEphemerals, "/none", 2)]
    public void Only_reads_that_visit_many_nodes_are_spread_over_several_steps(OpCode type, string path, int atOnce)
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxUntakenBytes = 4_000 });
        var client = Fill(ensemble[1], "a", 2_500);
        client.DrainOutput();
        client.ReadsOutput = false;
        client.SendRaw([.. Enumerable.Range(100, 5).Select(xid => Frames.Request(xid, type, Frames.Path(path)))]);
        var replies = Enumerable.Range(100, 5).Select(xid => $"{xid}:Ok").ToList();
        Assert.Equal(replies.Take(atOnce), client.TakeReceived());
        client.DrainOutput();
        Assert.Equal(replies.Skip(atOnce).Take(atOnce), client.TakeReceived());
    }

    [Fact]
    public void Many_watches_end_with_their_connection_and_are_freed_in_several_steps()
    {
        const int Watches = 5 * Core.Watches.WatchTable.RemovalsPerStep;
        var ensemble = new TestEnsemble(1);
        var (client, other) = (new TestClient(ensemble[1]).Connect(), new TestClient(ensemble[1]).Connect());
        string[] paths = [.. Enumerable.Range(0, Watches).Select(n => $"/w{n}")];
        client.Ask(OpCode.SetWatches, Frames.SetWatches(0, [], paths, []));
        other.Exists("/w0", watch: true);
        client.Disconnect();
        Assert.Equal(1, ensemble[1].Core.Status.Watches);

        // The replica asks for the next step at once, until all are freed.
        var begun = ensemble[1].Core.NextDeadline;
        var steps = 0;
        for (; steps < 10 && ensemble[1].Core.NextDeadline == begun; steps++)
        {
            ensemble[1].Step(new ReplicaInput.Tick());
        }

        Assert.Equal((4, 1L), (steps, ensemble[1].Core.Status.Watches));
    }

    [Fact]
    public void Audit_log_has_each_node_of_a_large_session()
    {
        var ensemble = new TestEnsemble(1, Small);
        var client = Fill(ensemble[1], LongName, 300);
        ensemble[1].Audit.Clear();
        client.Send(OpCode.CloseSession, []);
        ensemble.Advance(100);
        Assert.Equal(300, ensemble[1].Audit.Count(line => line.Contains(LongName, StringComparison.Ordinal)));
    }

    private static TestClient Fill(TestServer server, string prefix, int nodes)
    {
        var client = new TestClient(server).Connect();
        var creates = Enumerable.Range(0, nodes).Select(n => (OpCode.Create, Frames.Create($"/{prefix}{n}", flags: 1)));
        foreach (var some in creates.Chunk(prefix == LongName ? 30 : 2_500))
        {
            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Multi, Frames.Multi(some)));
        }

        client.Received.Clear();
        return client;
    }

    /// <returns>The number of ephemeral nodes afterwards.</returns>
    private static long ConfirmRound(TestEnsemble ensemble)
    {
        ensemble.Advance(ProposalFlowControl.MaxGroupWait);
        ensemble.Servers.ForEach(server => server.Confirm());
        ensemble.Run();
        return ensemble.Leader.Core.Status.Ephemerals;
    }
}
