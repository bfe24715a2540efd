using GrainKeeper.Client;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class ShutdownTests
{
    [Fact]
    public async Task Leader_notifies_its_followers_before_shutdown_and_sessions_survive()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var leader = await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(cluster.Ids);
        await client.CreateAsync("/mine", mode: CreateMode.Ephemeral);
        var session = client.SessionId;
        await using var continuousWriters = await ContinuousWriters.StartAsync(cluster, 2);
        await continuousWriters.WaitForWritesAsync(100);

        await cluster.StopAsync(leader);
        var successor = await cluster.WaitForLeaderAsync();
        Assert.NotEqual(leader, successor);
        await continuousWriters.WaitForWritesAsync(100);
        await continuousWriters.StopAsync();

        // The leader announces its shutdown, so that the followers do not have to detect it by a timeout or a broken connection.
        Assert.All(cluster.Running, s => Assert.True(s.Log.Contains("the server is shutting down"), s.Log.ToString()));
        await Eventually.Is(() => client.State == ClientState.Connected, () => $"{client.State}\n{cluster.Describe()}", Ensemble.TimeoutMilliseconds);
        Assert.Equal(session, client.SessionId);
        Assert.Equal(session, (await client.ExistsAsync("/mine"))!.Value.EphemeralOwner);

        await cluster.StartAsync(leader);
        Assert.Equal(successor, await cluster.WaitForLeaderAsync());
        await cluster.WaitUntilSynchronizedAsync();
        await continuousWriters.AssertAllWritesOnAsync([leader]);
        continuousWriters.AssertOnlyConnectionLosses();
    }

    [Fact]
    public async Task Follower_shutdown_causes_no_election_and_no_failed_writes()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var leader = await cluster.WaitForLeaderAsync();
        var follower = cluster.Ids.First(id => id != leader);
        var staying = cluster.Ids.Where(id => id != follower).ToArray();
        var before = await cluster[leader].StatusAsync();
        await using var client = await cluster.ConnectAsync(follower);
        await client.CreateAsync("/mine", mode: CreateMode.Ephemeral);
        await using var continuousWriters = await ContinuousWriters.StartAsync(cluster, 2, cluster.ClientOf(staying));
        await continuousWriters.WaitForWritesAsync(50);

        await cluster.StopAsync(follower);
        await continuousWriters.WaitForWritesAsync(50);
        Assert.Equal("none", continuousWriters.Failures);
        Assert.Equal(leader, await cluster.WaitForLeaderAsync());
        var after = await cluster[leader].StatusAsync();
        Assert.Equal((before.CurrentEpoch, before.Round), (after.CurrentEpoch, after.Round));

        await cluster.StartAsync(follower);
        await Eventually.Is(() => client.State == ClientState.Connected, () => $"{client.State}\n{cluster.Describe()}", Ensemble.TimeoutMilliseconds);
        Assert.Equal(client.SessionId, (await client.ExistsAsync("/mine"))!.Value.EphemeralOwner);
        Assert.Equal("none", continuousWriters.Failures);
    }
}
