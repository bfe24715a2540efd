using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests connections that stay open but deliver nothing, while the kernel sees their data acknowledged, as behind a proxy that hangs.</summary>
[Trait("Tier", "Full")]
public sealed class StalledConnectionTests
{
    [Fact]
    public async Task Leader_is_elected_although_the_connections_for_grain_calls_have_stalled()
    {
        await using var ensemble = Ensemble.Networked(3);
        var leader = await ensemble.StartAllAsync();

        ensemble.Network.StallGrainCalls();
        await ensemble.KillAsync(leader);

        await ensemble.LeaderAsync(seconds: 90, except: leader);
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf([.. ensemble.Running]));
        Assert.Equal("/after", (await client.CreateAsync("/after")).Path);
    }
}
