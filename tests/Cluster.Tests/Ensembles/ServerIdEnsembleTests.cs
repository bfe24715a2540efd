using GrainKeeper.Cluster.Tests.Hosting;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class ServerIdEnsembleTests
{
    [Fact]
    public async Task Servers_with_ids_0_and_above_255_elect_leaders_and_serve()
    {
        await using var cluster = new MiniCluster([0, 256, 257], withGrains: true);
        await cluster.StartAsync(0, 256);
        Assert.Equal(256, await cluster.WaitForLeaderAsync());

        // Server 257 joins once, because a server without any data does not complete a majority.
        await cluster.StartAsync(257);
        await cluster.WaitForLeaderAsync();
        await cluster.KillAsync(257);
        await using (var client = await cluster.ConnectAsync([0]))
        {
            await client.CreateAsync("/by-0");
        }

        // After server 256 is killed, server 0 is the only running server with the complete history.
        await cluster.KillAsync(256);
        await cluster.StartAsync(257);
        Assert.Equal(0, await cluster.WaitForLeaderAsync());
        await using var other = await cluster.ConnectAsync([257]);
        Assert.Equal("/by-257", (await other.CreateAsync("/by-257")).Path);
        await cluster.WaitUntilSynchronizedAsync();
    }
}
