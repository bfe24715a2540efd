using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests that servers compare their trees, and that only a server that differs from a quorum stops.</summary>
public sealed class ReplicaComparisonTests
{
    private static readonly ReplicaOptions Options = new()
    {
        ReadOnlyMode = true,
    };

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    [InlineData(4)]
    public void Follower_leader_or_observer_that_differs_stops_and_the_others_serve(int odd)
    {
        var ensemble = new TestEnsemble(3, Options);
        ensemble.AddUnconfiguredServer();
        var client = new TestClient(ensemble[odd]).Connect();

        Damage(ensemble, odd);

        Assert.NotNull(client.CloseReason);
        Assert.Equal([odd], Differing(ensemble));
        Assert.Equal(ReplicaCondition.Diverged, ensemble[odd].Roles[^1].Condition);
        Assert.Contains("differs", new TestClient(ensemble[odd]).Connect(readOnly: true).CloseReason);
        var elected = new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(odd == 3 ? 2 : 3)));
        ensemble.Servers.ForEach(s => s.Step(elected));
        ensemble.Run();
        Assert.Equal([odd], ensemble.Servers.Where(s => !s.Core.Status.Serving).Select(s => s.Id.Value));
        new TestClient(ensemble[2]).Connect().Create("/after");
    }

    [Fact]
    public void Servers_continue_and_the_leader_reports_the_difference_until_a_quorum_decides()
    {
        var ensemble = new TestEnsemble(3, Options);
        ensemble.Kill(ensemble[2]);

        Damage(ensemble, 1);
        Assert.Equal([3], Differing(ensemble));
        Assert.Contains("server 1 differs from that of server 3", ensemble[3].Core.Status.StateDifference);
        Assert.True(ensemble[1].Core.Status.Serving && ensemble[3].Core.Status.Serving);

        ensemble[2].Restart();
        ensemble.Elect(3);
        ensemble.Advance(300);
        Assert.Equal([1], Differing(ensemble));
    }

    [Fact]
    public void No_server_stops_if_two_groups_differ_and_neither_is_a_quorum()
    {
        var ensemble = new TestEnsemble(5, Options);
        ensemble.Kill(ensemble[4]);

        Damage(ensemble, 1, 2);

        Assert.Equal([5], Differing(ensemble));
        Assert.Equal(4, ensemble.Servers.Count(s => !s.IsDown && s.Core.Status.Serving));
    }

    [Fact]
    public void Server_that_applies_transactions_late_is_compared_at_the_same_transaction()
    {
        var ensemble = new TestEnsemble(3, Options);
        var client = new TestClient(ensemble[3]).Connect();
        ensemble.Hold(ensemble[3], ensemble[1]);
        var created = 0;
        ensemble.Advance(1_500, () => client.Send(OpCode.Create, Frames.Create($"/n{created++}")));
        var reports = new List<ZabMessage.HashReport>();
        ensemble.Sent = (_, envelope) => reports.AddRange(new[] { envelope.Message }.OfType<ZabMessage.HashReport>());

        ensemble.Release(ensemble[3], ensemble[1]);

        Assert.True(Assert.Single(reports) is { Hash: not null } report && report.At < ensemble[1].State.LastApplied);
        Assert.Empty(Differing(ensemble));
    }

    [Theory]
    [InlineData(true, 2)]
    [InlineData(false, 0)]
    public void Idle_servers_are_asked_once_unless_digests_are_off(bool on, int expected)
    {
        var ensemble = new TestEnsemble(3, Options, elect: false);
        foreach (var server in ensemble.Servers)
        {
            server.Options = ensemble.Options with { Zab = TestOptions.Shipped with { Digest = on } };
            server.Restart();
        }

        ensemble.Elect(3);
        var requests = 0;
        ensemble.Sent = (_, envelope) => requests += envelope.Message is ZabMessage.HashRequest ? 1 : 0;

        ensemble.Advance(30_000);

        Assert.Equal(expected, requests);
    }

    /// <summary>Changes a node's data in the memory of some servers, lets a client overwrite it, and waits.</summary>
    private static void Damage(TestEnsemble ensemble, params int[] servers)
    {
        var client = new TestClient(ensemble.Leader).Connect();
        client.Create("/a", "right");
        ensemble.Advance(1_300);
        Assert.Empty(Differing(ensemble));
        foreach (var store in servers.Select(id => ensemble[id].State.Tree.Store))
        {
            store.SetData(store.Find("/a"u8), "wrong"u8, isNull: false);
        }

        client.Ask(OpCode.SetData, Frames.SetData("/a", "next"));
        ensemble.Advance(1_300);
    }

    private static IEnumerable<int> Differing(TestEnsemble ensemble) =>
        ensemble.Servers.Where(s => s.Core.Status.StateDifference is not null).Select(s => s.Id.Value);
}
