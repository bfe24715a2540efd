using GrainKeeper.Client;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Cluster.Tests.TestingHost;

/// <summary>The election grains choose one silo, whose tree grain orders all writes.</summary>
public sealed class TestingHostReplicationTests
{
    [Fact]
    public async Task Server_with_the_newest_data_wins_against_a_higher_id()
    {
        await using var ensemble = await TestingHostEnsemble.StartThreeAsync();
        await ensemble.KillAsync(2);
        await using (var writer = await ensemble.ConnectAsync(1))
        {
            await writer.CreateAsync("/new", "server 2 missed this");
        }

        await ensemble.KillAsync(3);
        await ensemble.KillAsync(1);
        Assert.Equal((1, 2), (await ensemble.StartAsync(), await ensemble.StartAsync()));

        Assert.Equal(1, await ensemble.WaitForLeaderAsync());
        await using var reader = await ensemble.ConnectAsync(2);
        Assert.Equal("server 2 missed this", await reader.GetTextAsync("/new"));
    }

    [Fact]
    public async Task Writes_are_applied_once_and_in_order_across_a_killed_leader()
    {
        await using var ensemble = await TestingHostEnsemble.StartThreeAsync();
        var leader = await ensemble.WaitForLeaderAsync();
        await using var client = await ensemble.ConnectAsync(ensemble.Running.First(s => s != leader));
        await client.CreateAsync("/log");
        Task<CreatedNode> Append(int i) => client.CreateAsync($"/log/{i}-", "entry", CreateMode.PersistentSequential);

        var writes = Enumerable.Range(0, 300).Select(Append).ToList();
        await writes[0];
        await ensemble.KillAsync(leader);
        writes.AddRange(Enumerable.Range(300, 20).Select(Append));
        await Task.WhenAll(writes);

        // The servers number the nodes in the order in which they apply the writes.
        var expected = Enumerable.Range(0, 320).Select(i => $"{i}-{i:D10}").ToHashSet();
        foreach (var server in ensemble.Running)
        {
            await using var reader = await ensemble.ConnectAsync(server);
            Assert.Equal(expected, (await reader.GetChildrenAsync("/log")).Names.ToHashSet());
        }
    }

    [Fact]
    public async Task Observer_forwards_writes_to_the_leader()
    {
        await using var ensemble = await TestingHostEnsemble.StartThreeAsync();
        var observer = await ensemble.StartAsync();
        var leader = await ensemble.WaitForLeaderAsync();

        await using var writer = await ensemble.ConnectAsync(observer);
        await writer.CreateAsync("/forwarded", "by the observer");

        var connected = Assert.Single(await ensemble.StatusAsync(), s => s.Connections > 0);
        Assert.Equal((observer, ServerRole.Observing), (connected.Server, connected.Role));
        await using var reader = await ensemble.ConnectAsync(leader);
        Assert.Equal("by the observer", await reader.GetTextAsync("/forwarded"));
    }
}
