using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.Election;

public sealed class FiveServerElectionTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    [InlineData(3)]
    public void Third_server_is_elected_when_five_empty_servers_start_one_by_one(int algorithm)
    {
        var network = new ElectionNetwork(algorithm, ElectionNetwork.Ensemble(5), seed: 1);

        network.Start(1);
        network.RunFor(5_000);
        AssertStates(network, (1, ReplicaRole.Looking, 1));

        network.Start(2);
        network.RunFor(5_000);
        AssertStates(network, (1, ReplicaRole.Looking, 2), (2, ReplicaRole.Looking, 2));

        network.Start(3);
        network.RunFor(5_000);
        AssertStates(network, (1, ReplicaRole.Following, 3), (2, ReplicaRole.Following, 3), (3, ReplicaRole.Leading, 3));

        network.Start(4);
        network.RunFor(5_000);
        network.Start(5);
        network.RunFor(5_000);
        AssertStates(
            network,
            (1, ReplicaRole.Following, 3),
            (2, ReplicaRole.Following, 3),
            (3, ReplicaRole.Leading, 3),
            (4, ReplicaRole.Following, 3),
            (5, ReplicaRole.Following, 3));
        Assert.All(network.Running, server => Assert.Equal(new ServerId(3), Assert.Single(server.Elections).Leader));
        Assert.All(network.Running, server => Assert.Equal(new ElectionCounters() with { Unchallenged = server.Election!.Counters.Unchallenged }, server.Election.Counters));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    [InlineData(3)]
    public void Witness_with_the_most_recent_history_votes_for_another_server(int algorithm)
    {
        var configuration = new QuorumConfiguration(Zxid.Zero, Enumerable.Range(0, 3).Select(id => new Member(new ServerId(id), id == 2 ? MemberRole.Witness : MemberRole.Participant)));
        var network = new ElectionNetwork(algorithm, configuration, seed: 3);
        network.Start(2, new Zxid(9));
        network.RunFor(1_000);
        network.Start(0, new Zxid(1));
        Assert.True(network.RunUntil(() => network.AgreedLeader() is not null, 5_000));
        Assert.Equal(((ServerId?)new ServerId(0), ReplicaRole.Following), (network.AgreedLeader(), network[2].State));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    [InlineData(3)]
    public void Late_server_follows_the_existing_leader_within_20_ms(int algorithm)
    {
        var network = new ElectionNetwork(algorithm, ElectionNetwork.Ensemble(5), seed: 2);
        for (var id = 1; id <= 4; id++)
        {
            network.Start(id);
        }

        Assert.True(network.RunUntil(() => network.AgreedLeader() is not null, 5_000));
        var before = network.Time;
        network.Start(5);
        Assert.True(network.RunUntil(() => network[5].State == ReplicaRole.Following, 5_000));
        Assert.InRange(network.Time - before, 0, 20);
    }

    private static void AssertStates(ElectionNetwork network, params (int Id, ReplicaRole State, int Favourite)[] expected) =>
        Assert.Equal(expected, network.Running.Select(s => (s.Id.Value, s.State, s.VotedLeader.Value)));
}
