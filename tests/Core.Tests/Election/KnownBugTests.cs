using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Tests for bugs that ZooKeeper's election once had. The comment on each test names the mutations of the code that made it fail.</summary>
public sealed class KnownBugTests
{
    // Two mutations were tried. The first compared the whole votes of servers that have a leader, including round and zxid. The second adopted the round of the
    // notification that completed the quorum, instead of the leader's round. This test failed with both; the random runs failed with the first.
    [Fact]
    public void ZOOKEEPER_1732_a_server_rejoins_an_ensemble_whose_members_joined_it_in_different_rounds()
    {
        var probe = new ElectionProbe(5, ElectionNetwork.Ensemble(5)).StartLooking(zxid: 9, epoch: 1).StartLooking(zxid: 9, epoch: 1).StartLooking(zxid: 9, epoch: 1);
        Assert.Null(probe.Receive(3, VoteFor(3, 4, 2), 2, ReplicaRole.Leading).Elected);
        Assert.Null(probe.Receive(4, VoteFor(3, 4, 2), 2, ReplicaRole.Following).Elected);

        probe.Receive(1, VoteFor(3, 8, 2), 6, ReplicaRole.Following);

        Assert.Equal((3, 2L), probe.Elected);
        Assert.Equal((ReplicaRole.Following, 2L), (probe.Election.State, probe.Election.Round));
    }

    // Mutation: the next round was counted from the adopted round. This test failed.
    [Fact]
    public void ZOOKEEPER_1732_election_round_is_not_reused_after_joining_a_leader_of_a_lower_round()
    {
        var probe = new ElectionProbe(1, ElectionNetwork.Ensemble(3)).StartLooking().StartLooking().StartLooking();
        probe.Receive(3, VoteFor(3), 1, ReplicaRole.Leading);
        Assert.Equal((3, 1L), probe.Receive(2, VoteFor(3), 1, ReplicaRole.Following).Elected);

        Assert.Equal(4, probe.StartLooking().Election.Round);
    }

    // Two mutations: the established epoch was added to no vote, or only to the leader's vote. This test failed with both.
    [Fact]
    public void ZOOKEEPER_1805_synchronized_servers_report_equal_votes_and_a_late_server_can_join()
    {
        var network = new ElectionNetwork(3, ElectionNetwork.Ensemble(5), seed: 1);
        foreach (var id in new[] { 1, 2, 3 })
        {
            network.Start(id, new Zxid(id), new Epoch(id));
        }

        Assert.True(network.RunUntil(() => network.AgreedLeader() is not null, 5_000));
        Assert.Equal(new Epoch(4), Assert.Single(network.Running.Select(s => s.Election!.CurrentVote.PeerEpoch).Distinct()));

        network.Start(4);
        Assert.True(network.RunUntil(() => network[4].State == ReplicaRole.Following, 5_000));
        Assert.Equal((new ServerId(3), new Epoch(4)), (network[4].VotedLeader, network[4].Election!.CurrentVote.PeerEpoch));
    }

    // Mutation: notifications were accepted without a check of their values. This test failed.
    [Fact]
    public void ZOOKEEPER_3769_malformed_notifications_do_not_block_the_next_election()
    {
        var network = new ElectionNetwork(3, ElectionNetwork.Ensemble(3), seed: 1);
        for (var id = 1; id <= 3; id++)
        {
            network.Start(id);
        }

        Assert.True(network.RunUntil(() => network.AgreedLeader() is not null, 5_000));
        network.Crash(3);
        for (var i = 0; i < 40; i++)
        {
            // Votes for an unknown server and for an impossible history, and a leader that votes for another server.
            DeliverVote(network, VoteFor(77, 1, 1), 9, ReplicaRole.Looking);
            DeliverVote(network, VoteFor(2, long.MinValue, 1), 9, ReplicaRole.Looking);
            DeliverVote(network, VoteFor(3, 1, int.MaxValue), 1, ReplicaRole.Leading);
            network.RunFor(5);
        }

        Assert.Equal(new ServerId(2), network.AgreedLeader());
        Assert.Equal(120, network[1].Election!.Counters.Malformed);
    }

    private static void DeliverVote(ElectionNetwork network, Vote vote, long round, ReplicaRole state) =>
        network.Step(network[1], new ElectionInput.MessageReceived(new ServerId(2), new Core.Election.Fast.VoteNotification(vote, round, state)));
}
