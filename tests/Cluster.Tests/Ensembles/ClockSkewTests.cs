using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Peers;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class ClockSkewTests
{
    [Theory]
    [LongData(1)]
    [InlineData(24 * 365)]
    public async Task Peers_accept_messages_of_a_server_whose_clock_was_set_back(int hours)
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var leader = await cluster.WaitForLeaderAsync();
        var others = cluster.Ids.Where(id => id != leader).ToArray();
        await MeetEarlierStartAsync(cluster, others[0], others[1], hours);
        await MeetEarlierStartAsync(cluster, others[1], others[0], hours);
        await cluster.KillAsync(leader);

        Assert.Contains(await cluster.WaitForLeaderAsync(), others);
        await using var client = await cluster.ConnectAsync(others);
        await client.CreateAsync("/goes-on");
        Assert.All(cluster.Running, s => Assert.InRange(s.Log.ToString().Split("The link to server").Length, 1, 20));
    }

    // Simulates an earlier incarnation of a peer. Since then the peer's clock has been set back.
    private static async Task MeetEarlierStartAsync(MiniCluster cluster, int sender, int receiver, int hours)
    {
        var key = ServerGrainKey.Format(TreeName.Root, new ServerId(receiver));
        var incarnation = DateTimeOffset.UtcNow.AddHours(hours).ToUnixTimeMilliseconds();
        foreach (var (kind, grain) in new (string, IPeerGrain)[]
        {
            ("election", cluster[receiver].Grains.GetGrain<IFastLeaderElectionGrain>(key)), ("zab", cluster[receiver].Grains.GetGrain<IZNodeTreeGrain>(key)),
        })
        {
            var proof = new PeerLinkSigner(MiniCluster.Secret, "members", TreeName.Root, kind).Sign(new ServerId(sender), new ServerId(receiver), incarnation, Zxid.Zero);
            Assert.Equal(PeerBatchOutcome.Accepted, (await grain.DeliverPeerBatch(new PeerBatch(sender, incarnation, 1, 1, 0, [], 0, proof))).Outcome);
        }
    }
}
