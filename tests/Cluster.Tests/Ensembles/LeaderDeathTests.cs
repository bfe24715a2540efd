using GrainKeeper.Cluster.Tests.Hosting;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class LeaderDeathTests
{
    [Theory]
    [InlineData(3)]
    [LongData(5)]
    public async Task Acknowledged_writes_survive_the_death_of_the_leader(int servers)
    {
        await using var cluster = await Ensemble.StartAsync(servers);
        var leader = await cluster.WaitForLeaderAsync();
        await using var continuousWriters = await ContinuousWriters.StartAsync(cluster, 3);
        await continuousWriters.WaitForWritesAsync(100);
        var epoch = (await cluster[leader].StatusAsync()).CurrentEpoch;

        await cluster.KillAsync(leader);
        var successor = await cluster.WaitForLeaderAsync();
        Assert.NotEqual(leader, successor);
        Assert.True((await cluster[successor].StatusAsync()).CurrentEpoch > epoch);
        await continuousWriters.WaitForWritesAsync(100);

        await cluster.StartAsync(leader);
        Assert.Equal(successor, await cluster.WaitForLeaderAsync());
        await continuousWriters.StopAsync();
        await AssertNothingLostAsync(cluster, continuousWriters);
    }

    [Fact]
    [Trait("Depth", "Long")]
    public async Task Ensemble_of_five_keeps_acknowledged_writes_after_two_leaders_died()
    {
        await using var cluster = await Ensemble.StartAsync(5);
        var first = await cluster.WaitForLeaderAsync();
        await using var continuousWriters = await ContinuousWriters.StartAsync(cluster, 2);
        await continuousWriters.WaitForWritesAsync(50);
        await cluster.KillAsync(first);
        var second = await cluster.WaitForLeaderAsync();
        await continuousWriters.WaitForWritesAsync(50);
        await cluster.KillAsync(second);
        var third = await cluster.WaitForLeaderAsync();
        Assert.Equal(3, new[] { first, second, third }.Distinct().Count());
        await continuousWriters.WaitForWritesAsync(50);

        await cluster.StartAsync(first, second);
        Assert.Equal(third, await cluster.WaitForLeaderAsync());
        await continuousWriters.StopAsync();
        await AssertNothingLostAsync(cluster, continuousWriters);
    }

    // Checks that all servers have the same nodes, and that no acknowledged write is missing.
    private static async Task AssertNothingLostAsync(MiniCluster cluster, ContinuousWriters continuousWriters)
    {
        await cluster.WaitUntilSynchronizedAsync();
        await continuousWriters.AssertAllWritesOnAsync(cluster.Ids);
        continuousWriters.AssertOnlyConnectionLosses();
        string[]? first = null;
        foreach (var id in cluster.Ids)
        {
            var names = await cluster.ChildrenAsync(id, "/");
            first ??= names;
            Assert.Equal(first, names);
        }
    }
}
