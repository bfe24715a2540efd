using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Seeded runs with loss, delay, duplication, reordering, crashes and partitions. A failure reports the seed, which reproduces it.</summary>
public sealed class RandomizedElectionTests
{
    [Theory]
    [InlineData(0, 200)]
    [InlineData(2, 200)]
    [InlineData(3, 400)]
    [Trait("Tier", "Full")]
    public void Servers_agree_on_one_stable_leader_after_random_faults(int algorithm, int seeds)
    {
        for (var seed = 1; seed <= seeds; seed += TestDepth.Stride(5))
        {
            var random = new Random(seed);
            var servers = 3 + random.Next(3);
            var configuration = ElectionNetwork.Ensemble(servers, observers: random.Next(2));
            var network = new ElectionNetwork(algorithm, configuration, seed, NetworkFaults.Severe);
            Disturb(network, random, configuration);

            network.Faults = NetworkFaults.None;
            network.Heal();
            foreach (var member in configuration.Members.Where(m => !network[m.Id.Value].Running))
            {
                network.Start(member.Id.Value);
            }

            Assert.True(network.RunUntil(() => network.AgreedLeader() is not null, 130_000), $"electionAlg {algorithm}, seed {seed}: no agreement");
            var leader = network.AgreedLeader();
            network.RunFor(5_000);
            Assert.True(leader == network.AgreedLeader(), $"electionAlg {algorithm}, seed {seed}: leader {leader} did not last");
        }
    }

    [Theory]
    [InlineData(2, 200)]
    [InlineData(3, 400)]
    [Trait("Tier", "Full")]
    public void At_most_one_leader_has_a_quorum_in_each_election_round(int algorithm, int seeds)
    {
        for (var seed = 1; seed <= seeds; seed += TestDepth.Stride(5))
        {
            // These runs have no crashes, because a restarted server forgets its round numbers. After a crash, ZAB's epochs order the leaders instead.
            var network = new ElectionNetwork(algorithm, ElectionNetwork.Ensemble(3 + (seed % 3)), seed, NetworkFaults.Severe);
            var random = new Random(seed);
            Disturb(network, random, network.Configuration, crashes: false);

            foreach (var round in network.Running.SelectMany(s => s.Elections).Select(e => e.Round).Distinct())
            {
                var leaders = network.Configuration.Participants
                    .Where(leader => network.Configuration.IsQuorum([.. network.Running.Where(s => s.Elections.Contains((leader, round))).Select(s => s.Id)]))
                    .ToList();
                Assert.True(leaders.Count <= 1, $"electionAlg {algorithm}, seed {seed}: round {round} has the leaders {string.Join(", ", leaders)}");
            }
        }
    }

    [Theory]
    [InlineData(2, 150)]
    [InlineData(3, 300)]
    [Trait("Tier", "Full")]
    public void Best_server_wins_the_first_round_if_messages_arrive_within_the_finalize_wait(int algorithm, int seeds)
    {
        for (var seed = 1; seed <= seeds; seed++)
        {
            var random = new Random(seed);
            var servers = 3 + random.Next(3);
            var network = new ElectionNetwork(algorithm, ElectionNetwork.Ensemble(servers), seed, new NetworkFaults(0, 10, 0, 0.2, Reorders: true));
            var votes = new List<Vote>();
            foreach (var id in network.Configuration.Participants)
            {
                var vote = new Vote(id, new Zxid(random.Next(3)), new Epoch(random.Next(2)));
                votes.Add(vote);
                network.Start(id.Value, vote.LastZxid, vote.PeerEpoch);
            }

            Assert.True(network.RunUntil(() => network.AgreedLeader() is not null, 5_000), $"electionAlg {algorithm}, seed {seed}");
            Assert.True(votes.Max().Leader == network.AgreedLeader(), $"electionAlg {algorithm}, seed {seed}: {network.AgreedLeader()} leads");
            Assert.All(network.Running, server => Assert.Equal((votes.Max().Leader, 1L), Assert.Single(server.Elections)));
        }
    }

    [Fact]
    public void Runs_with_the_same_seed_are_identical()
    {
        static string Run()
        {
            var network = new ElectionNetwork(2, ElectionNetwork.Ensemble(5), seed: 11, NetworkFaults.Severe);
            Disturb(network, new Random(11), network.Configuration);
            return string.Join(';', network.Running.Select(s => $"{s.Id}:{s.State}:{s.Election!.CurrentVote}:{string.Join(',', s.Elections)}")) + network.MessagesSent;
        }

        Assert.Equal(Run(), Run());
    }

    private static void Disturb(ElectionNetwork network, Random random, QuorumConfiguration configuration, bool crashes = true)
    {
        var ids = configuration.Members.Select(m => m.Id.Value).ToArray();
        foreach (var id in ids)
        {
            network.Start(id, new Zxid(random.Next(4)), new Epoch(random.Next(2)));
            network.RunFor(random.Next(100));
        }

        for (var act = 0; act < 12; act++)
        {
            var id = ids[random.Next(ids.Length)];
            switch (random.Next(4))
            {
                case 0 when crashes && network[id].Running:
                    network.Crash(id);
                    break;
                case 0 or 1 when !network[id].Running:
                    network.Start(id);
                    break;
                case 2:
                    network.Isolate([.. ids.Where(_ => random.Next(2) == 0)]);
                    break;
                default:
                    network.Heal();
                    break;
            }

            network.RunFor(random.Next(600));
        }
    }
}
