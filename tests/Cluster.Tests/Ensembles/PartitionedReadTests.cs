using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class PartitionedReadTests
{
    [Fact]
    public async Task Isolated_minority_answers_only_eventual_reads_and_only_in_read_only_mode()
    {
        // Every second server answers reads without a quorum. The partition isolates one server of each kind.
        await using var cluster = await Ensemble.StartAsync(5, c => c with { Replica = c.Replica with { ReadOnlyMode = c.Self.Value % 2 == 0, Zab = c.Replica.Zab with { SyncTimeout = 4_000 } } });
        var old = await cluster.WaitForLeaderAsync();
        var companion = cluster.Ids.First(id => id % 2 != old % 2);
        var majority = cluster.Ids.Where(id => id != old && id != companion).ToArray();
        var (serves, refuses) = old % 2 == 0 ? (old, companion) : (companion, old);
        await using var atOld = await cluster.ConnectAsync(old);
        await using var atServing = await cluster.ConnectAsync(serves);
        await atOld.CreateAsync("/register", "before"u8.ToArray());
        Assert.Equal(("before", old, false), ResultOf(await atOld.GetDataAsync("/register", consistency: ReadConsistency.Linearizable)));
        await cluster.WaitUntilSynchronizedAsync();

        foreach (var id in majority)
        {
            cluster.Network.Pause(old, id);
            cluster.Network.Pause(companion, id);
        }

        // The old leader has not detected the partition yet.
        var linearizable = atOld.GetDataAsync("/register", consistency: ReadConsistency.Linearizable);
        var successor = await cluster.WaitForLeaderAsync(among: majority);
        await using (var client = await cluster.ConnectAsync(majority))
        {
            await client.SetDataAsync("/register", "after"u8.ToArray());
            Assert.Equal("after", ResultOf(await client.GetDataAsync("/register", consistency: ReadConsistency.Linearizable)).Data);
        }

        await Eventually.Is(
            async () => (await cluster.StatusAsync()).All(s => majority.Contains(s.Server) || s.Phase != ServerPhase.Broadcast), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        Assert.Equal(("before", serves, true), ResultOf(await atServing.GetDataAsync("/register", consistency: ReadConsistency.Eventual).WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds))));
        await Assert.ThrowsAsync<ConnectionLossException>(() => cluster.ConnectAsync([refuses], timeout: 1_000, consistency: ReadConsistency.Eventual));
        var (code, output, error) = await GkAsync(cluster, serves, "--timeout", "30", "get", "/register", "--consistency", "eventual");
        Assert.Equal((ExitCode.Ok, "before\n"), (code, output));
        Assert.StartsWith($"server {serves} is not connected to a quorum: this is the state after 0x", error, StringComparison.Ordinal);
        Assert.Equal(ExitCode.Failed, (await GkAsync(cluster, serves, "--timeout", "1", "get", "/register", "--consistency", "linearizable")).Code);
        var write = atServing.CreateAsync("/written");
        var sequential = atServing.GetDataAsync("/register");
        Assert.Equal(("before", serves, true), ResultOf(await atServing.GetDataAsync("/register", consistency: ReadConsistency.Eventual).WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds))));
        Assert.False(linearizable.IsCompleted || write.IsCompleted || sequential.IsCompleted, $"{End(linearizable)}, {End(write)}, {End(sequential)}; server {old} led\n{cluster.Describe()}");

        cluster.Network.ResumeAll();
        Assert.Equal(successor, await cluster.WaitForLeaderAsync());
        Assert.Equal(("after", old, false), ResultOf(await linearizable));
        Assert.Equal("/written", (await write).Path);
        Assert.False((await sequential).Source.WithoutQuorum);
        Assert.Equal(("after", serves, false), ResultOf(await atServing.GetDataAsync("/register", consistency: ReadConsistency.Linearizable)));
        await cluster.WaitUntilSynchronizedAsync();
        foreach (var id in cluster.Ids)
        {
            Assert.Equal(["register", "written", "zookeeper"], await cluster.ChildrenAsync(id, "/"));
        }
    }

    private static Task<(int Code, string Output, string Error)> GkAsync(MiniCluster cluster, int server, params string[] args)
    {
        var configuration = cluster.ConfigurationOf(server);
        var gateway = string.Create(CultureInfo.InvariantCulture, $"127.0.0.1:{configuration.Servers.Single(s => s.Id.Value == server).GatewayPort}");
        return Gk.RunAsync(["--server", gateway, "--cluster", configuration.ClusterId, .. args]);
    }

    private static string End(Task task) => task.Exception?.GetBaseException().ToString() ?? task.Status.ToString();

    private static (string Data, int Server, bool WithoutQuorum) ResultOf(NodeData node) => (Encoding.UTF8.GetString(node.Data.Span), node.Source.Server, node.Source.WithoutQuorum);
}
