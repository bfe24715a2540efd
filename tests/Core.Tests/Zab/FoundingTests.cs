using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests when servers found a history, accept a loss, or stop for another history.</summary>
public sealed class FoundingTests
{
    [Fact]
    public void Explicit_founding_waits_for_an_order_which_does_not_cover_a_later_loss()
    {
        var net = Start(3, isExplicit: true);
        AssertWaits(net, 3, "run 'gk init'");
        Order(net, 3, 3);
        net[3].Propose("kept");
        net.Settle();

        Lose(net, 1);
        Lose(net, 2);
        AssertWaits(net, 3, "server 1, 2 has no data and may have lost writes: mount its volume");
        Order(net, 3, 3);
        Assert.All(net.Nodes.Values, n => Assert.Equal(["kept"], n.Application.Applied.Select(Text)));
    }

    [Fact]
    public void Waiting_leader_steps_down_for_the_ordered_one()
    {
        var net = Start(3, isExplicit: true);
        AssertWaits(net, 2, "run 'gk init'");

        Order(net, 3, 2);

        Assert.Equal(ReplicaRole.Looking, net[2].Peer.Role);
    }

    [Fact]
    public void Ordered_leader_waits_for_a_connected_voter()
    {
        var net = Start(3, isExplicit: true);
        Survey(net, 2, net[3].Peer.Summary);
        Order(net, 2, 2);
        AssertWaits(net, 2, "server 3 runs, but does not vote", 1, 2);
        net.Lead(2, 3);
    }

    [Fact]
    public void Server_that_has_lost_its_history_votes_only_for_the_ordered_leader_and_only_for_a_while()
    {
        var net = Start(3);
        net.Lead(3).Propose("kept");
        net.Settle();
        net.Crash(2);
        Lose(net, 1, leavesTrace: true);
        Order(net, 3, 1);
        net.Elect(1, 1);
        Assert.Equal((true, ReplicaRole.Looking), (net[1].Peer.IsHistoryLost, net[1].Peer.Role));

        Order(net, 3, 1);
        net.Advance(net.Options.InitTimeout + 1_000);
        net.Elect(3, 1);
        Assert.Equal((true, ReplicaRole.Looking), (net[1].Peer.IsHistoryLost, net[1].Peer.Role));

        Order(net, 3, 1, 3);
        net.Lead(3, 1, 3);
        Assert.Equal(["kept"], net[1].Application.Applied.Select(Text));
    }

    [Theory]
    [InlineData(ReplicaCondition.Complete, 4, 2)]
    [InlineData(ReplicaCondition.Damaged, 3, 2)]
    [InlineData(ReplicaCondition.HistoryLost, 3, 2)]
    [InlineData(ReplicaCondition.Unknown, 3, 2)]
    [InlineData(ReplicaCondition.Damaged, 3, 1)]
    internal void Empty_majority_founds_nothing_beside_a_peer_with_data(
        ReplicaCondition condition, int peer, int seenBy)
    {
        var net = Start(3);
        var last = condition == ReplicaCondition.Complete ? Z(1, 1) : Zxid.Zero;
        Survey(net, seenBy, new ReplicaSummary(new ServerId(peer), condition) { LastZxid = last });
        AssertWaits(net, 2, $"server {peer} has", 1, 2);
    }

    [Fact]
    public void Founding_continues_when_the_peer_reports_that_it_is_empty()
    {
        var net = Start(3);
        Survey(net, 2, new ReplicaSummary(net[3].Id, ReplicaCondition.Unknown));
        AssertWaits(net, 2, "server 3 has not reported", 1, 2);
        Survey(net, 2, net[3].Peer.Summary);
        Assert.Equal(ZabPhase.Broadcast, net[2].Peer.Phase);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Only_the_history_with_the_newer_list_serves_even_after_the_connection_breaks(bool restarts)
    {
        var (small, grown) = (Start(3), Start(5, version: Z(0, 1)));
        small.Lead(2, 1, 2).Propose("new");
        grown.Lead(5, 3, 4, 5).Propose("old");
        small.Settle();
        grown.Settle();
        Survey(grown, 5, small[2].Peer.Summary);
        Survey(small, 2, grown[5].Peer.Summary);
        small[2].Step(new ZabInput.PeerSurveyed(grown[5].Id, null));
        if (restarts)
        {
            small[2].StoredRivals = small[2].Effects.OfType<ZabEffect.RoleChanged>().Last().Rivals;
            small.Crash(2);
            small[2].Start();
            small.Elect(2, 1, 2);
            small.Settle();
        }

        Assert.Equal((ReplicaCondition.Foreign, ZabPhase.Election), (small[2].Peer.Condition, small[2].Peer.Phase));
        Assert.Equal(ZabPhase.Broadcast, grown[5].Peer.Phase);
        Assert.StartsWith("two histories have met: server 2", grown[5].Peer.StateDifference, StringComparison.Ordinal);

        Survey(small, 2, new ReplicaSummary(grown[5].Id, ReplicaCondition.HistoryLost));
        Assert.Equal((ReplicaCondition.Complete, null), (small[2].Peer.Condition, small[2].Peer.StateDifference));
    }

    [Fact]
    public void One_of_two_voters_does_not_exclude_itself_for_foreign_data_of_the_other()
    {
        var net = Start(2);
        net.Lead(2).Propose("kept");
        net.Settle();
        net.Crash(1);
        net[1].Disk.Image.HistoryId = new HistoryId(0xf0);
        net[1].Start();
        Survey(net, 2, net[1].Peer.Summary);
        net.Elect(2);
        net.Settle();
        Assert.Equal(ReplicaCondition.Complete, net[2].Peer.Condition);

        Lose(net, 1);
        net.Lead(2);
        Assert.Equal(["kept"], net[1].Application.Applied.Select(Text));
    }

    private static ZabNetwork Start(int servers, bool isExplicit = false, Zxid version = default)
    {
        var list = new QuorumConfiguration(version, ZabNetwork.Majority(servers).Members);
        var net = new ZabNetwork(list, new ZabOptions { ExplicitFounding = isExplicit });
        foreach (var (id, node) in net.Nodes)
        {
            node.NewHistoryId = new HistoryId(id).WithOriginal(true);
        }

        return net.StartAll();
    }

    private static void Lose(ZabNetwork net, int id, bool leavesTrace = false)
    {
        net.Crash(id);
        (leavesTrace ? (Action)net[id].Disk.Image.Lose : net[id].Disk.Image.Replace)();
        net[id].Start();
    }

    private static void Survey(ZabNetwork net, int id, ReplicaSummary other)
    {
        net[id].Step(new ZabInput.PeerSurveyed(other.Server, other));
        net.Settle();
    }

    private static void Order(ZabNetwork net, int leader, params int[] servers)
    {
        Array.ForEach(servers, id => net[id].Step(new ZabInput.RecoveryOrdered(net[leader].Id)));
        net.Settle();
    }

    private static void AssertWaits(ZabNetwork net, int leader, string reason, params int[] voters)
    {
        net.Elect(leader, voters);
        net.Settle();
        net.Advance(1_000);
        Assert.Equal(ZabPhase.Discovery, net[leader].Peer.Phase);
        Assert.Contains(reason, net[leader].Peer.LeadershipObstacle, StringComparison.Ordinal);
    }
}
