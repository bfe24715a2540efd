using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class RestartTests
{
    [Fact]
    public async Task Data_sessions_and_ephemeral_nodes_survive_a_restart_of_all_servers()
    {
        var port = LoopbackPorts.Take();
        await using var cluster = await Ensemble.StartAsync(3, c => c with
        {
            Replica = c.Replica with { TickTime = 500, MaxSessionTimeout = 30_000 },
            Clients = c.Clients with { ClientPort = c.Self.Value == 1 ? port : null, ClientAddress = "127.0.0.1" },
        });
        await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(cluster.Ids, sessionTimeout: 30_000);
        await client.CreateAsync("/data", "0"u8.ToArray());
        for (var i = 1; i <= 20; i++)
        {
            await client.SetDataAsync("/data", Encoding.ASCII.GetBytes($"{i}"));
        }

        await client.CreateAsync("/mine", mode: CreateMode.Ephemeral);
        await client.CreateAsync("/job-", mode: CreateMode.PersistentSequential);
        var before = (await client.ExistsAsync("/data"))!.Value;
        var epoch = (await cluster.StatusAsync())[0].CurrentEpoch;
        var session = client.SessionId;
        await client.CreateAsync("/abandoned");
        AbandonedSession? abandoned = null;
        await Eventually.Is(
            async () => null != (abandoned =
                await AbandonedSession.TryMakeAsync(port, $"/abandoned/{Guid.NewGuid()}", TimeSpan.FromSeconds(2))),
            () => cluster.Describe());
        abandoned!.Dispose();

        await Task.WhenAll(cluster.Ids.Select(cluster.KillAsync));
        Assert.Empty(cluster.Running);
        await cluster.StartAsync([.. cluster.Ids]);
        await cluster.WaitForLeaderAsync();
        await Eventually.Is(() => client.State == ClientState.Connected, () => $"{client.State}\n{cluster.Describe()}", Ensemble.TimeoutMilliseconds);

        Assert.Equal(session, client.SessionId);
        Assert.All(await cluster.StatusAsync(), s => Assert.True(s.CurrentEpoch > epoch, s.ToString()));
        var after = await client.GetDataAsync("/data");
        Assert.Equal("20", Encoding.ASCII.GetString(after.Data.Span));
        Assert.Equal((before.Czxid, before.Mzxid, before.Version, before.Mtime), (after.Stat.Czxid, after.Stat.Mzxid, after.Stat.Version, after.Stat.Mtime));
        Assert.Equal(session, (await client.ExistsAsync("/mine"))!.Value.EphemeralOwner);
        Assert.Equal("/job-0000000004", (await client.CreateAsync("/job-", mode: CreateMode.PersistentSequential)).Path);

        // The session timeout restarts with the new leader. A client that does not reconnect within it loses its session and its ephemeral nodes.
        Assert.NotEqual(session, abandoned.Id);
        await Eventually.Is(
            async () => await client.ExistsAsync("/abandoned") is { NumChildren: 0 }, () => cluster.Describe());
        Assert.NotNull(await client.ExistsAsync("/mine"));
    }
}
