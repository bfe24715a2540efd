using System.Net.Sockets;
using System.Text;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Membership;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Hosting;

[Trait("Tier", "Full")]
public sealed class MembershipTests
{
    [Theory]
    [InlineData(3)]
    [LongData(5)]
    public async Task Servers_that_start_together_reach_each_other_by_server_id(int servers)
    {
        await using var cluster = await MiniCluster.StartAsync(servers);
        foreach (var from in cluster.Running)
        {
            foreach (var to in cluster.Running)
            {
                Assert.Equal(to.Id, await from.GetPlacementProbe(to.Id).Server());
            }

            var ups = from.Changes.Where(c => c.Up).Select(c => (c.Change.Peer.Value, c.Change.Generation)).Order();
            Assert.Equal(cluster.Running.Where(s => s != from).Select(s => (s.Id, s.Generation)), ups);
        }
    }

    [Fact]
    public async Task Single_server_of_three_starts_without_waiting_for_its_peers()
    {
        await using var cluster = new MiniCluster(3);

        // The peers never start, so a server that waited for them would not start either.
        await cluster.StartAsync(2).WaitAsync(TimeSpan.FromSeconds(60));
        Assert.Equal(2, await cluster[2].GetPlacementProbe(2).Server());
        Assert.True(cluster[2].IsConnectedTo(2));
        Assert.False(cluster[2].IsConnectedTo(1));
        Assert.True(cluster[2].Liveness.DownToken(new ServerId(1)).IsCancellationRequested);
        var error = await Assert.ThrowsAsync<ServerUnavailableException>(() => cluster[2].GetPlacementProbe(1).Server());
        Assert.Contains("server 1 is not in the cluster", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Death_of_a_server_cancels_its_DownToken_and_the_calls_in_flight()
    {
        await using var cluster = await MiniCluster.StartAsync(3);
        var peer = new ServerId(3);
        var token = cluster[1].Liveness.DownToken(peer);
        var hanging = cluster[1].GetPlacementProbe(3).Wait(CancellationToken.None).WaitAsync(token);

        // When a server dies, Orleans rejects the calls to it that have not been sent yet. Calls that have already
        // arrived there end only through the cancellation token.
        await Eventually.Is(async () => await cluster[1].GetPlacementProbe(3).Waiting() == 1, "the arrival of the call");
        var killing = cluster.KillAsync(3);
        Assert.Equal(token, (await Assert.ThrowsAnyAsync<OperationCanceledException>(() => hanging)).CancellationToken);
        await killing;
        await Eventually.Is(() => !cluster[1].IsConnectedTo(3) && !cluster[2].IsConnectedTo(3), () => cluster[2].Log.ToString());

        // The failure is detected by the closed connections, not by a timeout.
        await Eventually.Is(() => cluster[1].Changes.Any(c => !c.Up), () => cluster[1].Log.ToString());
        Assert.DoesNotContain("has sent nothing", Assert.Single(cluster[1].Changes, c => !c.Up).Change.Reason, StringComparison.Ordinal);
        Assert.True(cluster[1].Liveness.DownToken(peer).IsCancellationRequested);
    }

    [Fact]
    public async Task First_calls_to_a_live_server_succeed_while_another_server_is_down()
    {
        await using var cluster = await MiniCluster.StartAsync(3);
        await cluster.KillAsync(3);
        for (var i = 0; i < 30; i++)
        {
            Assert.Equal(2, await cluster[1].GetPlacementProbe(2, $"tree{i}").Server());
        }
    }

    [Fact]
    public async Task Membership_row_of_a_dead_server_stays_active_until_the_server_restarts()
    {
        await using var cluster = await MiniCluster.StartAsync(3);
        var generation = cluster[3].Generation;
        await cluster.KillAsync(3);
        await Eventually.Is(() => !cluster[1].IsConnectedTo(3), () => cluster[1].Log.ToString());
        var before = cluster[1].Members;
        Assert.Equal([(generation, SiloStatus.Active)], RowsOf(before, 3));

        await cluster.StartAsync(3);
        await cluster.WaitForFullMeshAsync();
        Assert.Equal(3, await cluster[1].GetPlacementProbe(3).Server());
        var after = cluster[1].Members;
        Assert.Equal([(generation, SiloStatus.Dead), (cluster[3].Generation, SiloStatus.Active)], RowsOf(after, 3));
        Assert.True(after.Version > before.Version, $"{after.Version} after {before.Version}");
    }

    [Fact]
    public async Task PeerUp_and_PeerDown_alternate_for_a_server_that_restarts_repeatedly()
    {
        await using var cluster = await MiniCluster.StartAsync(3);
        for (var i = 0; i < 5; i++)
        {
            // A hello in transit on the second connection would make the killed server appear once more.
            await Eventually.Is(() => HasBothConnections(1) && HasBothConnections(3), "all connections");
            await cluster.KillAsync(2);
            await cluster.StartAsync(2);
            await cluster.WaitForFullMeshAsync();
            Assert.Equal(2, await cluster[1].GetPlacementProbe(2).Server());
        }

        foreach (var id in new[] { 1, 3 })
        {
            var changes = cluster[id].Changes.Where(c => c.Change.Peer.Value == 2).ToArray();
            Assert.True(changes.Length == 11, $"{string.Join(Environment.NewLine, changes)}{Environment.NewLine}{cluster[id].Log}");
            Assert.Equal(Enumerable.Range(0, 11).Select(i => i % 2 == 0), changes.Select(c => c.Up));
            Assert.Equal(6, changes.Where(c => c.Up).Select(c => c.Change.Generation).Distinct().Count());
            Assert.Equal(changes.Where(c => !c.Up).Select(c => c.Change.Period), changes.Where(c => c.Up).Select(c => c.Change.Period).SkipLast(1));
            Assert.All(RowsOf(cluster[id].Members, 2).SkipLast(1), r => Assert.Equal(SiloStatus.Dead, r.Status));
        }

        bool HasBothConnections(int id)
        {
            var peers = cluster[id].Services.GetRequiredService<PeerTracker>();
            var silo = cluster[2].Services.GetRequiredService<ILocalSiloDetails>().SiloAddress.Endpoint;
            return peers.FindAt(silo) is { Dialled: false, Active: true }
                && peers.FindRoute(silo) is { Dialled: true, Active: true, Closed: false };
        }
    }

    [Fact]
    public async Task Both_servers_detect_a_partition_and_reconnect_after_healing()
    {
        await using var cluster = await MiniCluster.StartAsync(3);
        var generation = cluster[2].Generation;
        cluster.Network.Cut(1, 2);
        await Eventually.Is(() => !cluster[1].IsConnectedTo(2) && !cluster[2].IsConnectedTo(1), () => cluster[1].Log.ToString());
        Assert.True(cluster[3].IsConnectedTo(1) && cluster[3].IsConnectedTo(2) && cluster[1].IsConnectedTo(3) && cluster[2].IsConnectedTo(3));
        await Assert.ThrowsAnyAsync<Exception>(() => cluster[1].GetPlacementProbe(2).Server().WaitAsync(TimeSpan.FromSeconds(5), cluster[1].Liveness.DownToken(new ServerId(2))));
        Assert.Equal(1, await cluster[3].GetPlacementProbe(1).Server());

        cluster.Network.Heal(1, 2);
        await cluster.WaitForFullMeshAsync();
        await Eventually.Is(
            async () => await cluster[1].GetPlacementProbe(2).Server().WaitAsync(TimeSpan.FromSeconds(5)).ContinueWith(t => t.IsCompletedSuccessfully, TaskScheduler.Default),
            () => cluster[1].Log.ToString());
        Assert.Equal(generation, cluster[1].Changes.Last(c => c.Up && c.Change.Peer.Value == 2).Change.Generation);
        Assert.Equal([(generation, SiloStatus.Active)], RowsOf(cluster[1].Members, 2));
    }

    [Fact]
    public async Task Server_that_stops_gracefully_announces_its_shutdown_to_its_peers()
    {
        await using var cluster = await MiniCluster.StartAsync(3);
        await cluster.StopAsync(2);
        await Eventually.Is(() => cluster[1].Changes.Any(c => !c.Up) && cluster[3].Changes.Any(c => !c.Up), () => cluster[1].Log.ToString());
        Assert.Equal("it is shutting down", Assert.Single(cluster[1].Changes, c => !c.Up).Change.Reason);
        Assert.Equal("it is shutting down", Assert.Single(cluster[3].Changes, c => !c.Up).Change.Reason);
    }

    [Fact]
    public async Task Server_with_another_protocol_version_is_rejected_with_the_reason()
    {
        await using var cluster = await MiniCluster.StartAsync(1);
        var own = cluster[1].Configuration.Servers[0];
        using var other = new TcpClient();
        await other.ConnectAsync(own.Host, own.SiloPort);
        await other.GetStream().WriteAsync("GKHL\u0001"u8.ToArray());
        using var answer = new MemoryStream();
        await other.GetStream().CopyToAsync(answer).WaitAsync(TimeSpan.FromSeconds(60));
        Assert.Contains("it uses version 1 of the protocol between servers, this server uses 2", Encoding.ASCII.GetString(answer.ToArray()), StringComparison.Ordinal);
        await Eventually.Is(() => cluster[1].Log.Contains("run the same release on all"), () => cluster[1].Log.ToString());
    }

    [Fact]
    public async Task Server_with_another_cluster_id_cannot_join()
    {
        await using var cluster = new MiniCluster(3, c => c.Self.Value == 3 ? c with { ClusterId = "others" } : c);
        await cluster.StartAsync(1, 2, 3);
        await Eventually.Is(
            () => cluster[1].IsConnectedTo(2) && cluster[1].Log.Contains("another ensemble") && cluster[3].Log.Contains("another ensemble"),
            () => $"{cluster[1].Log}\n---\n{cluster[3].Log}");
        Assert.False(cluster[1].IsConnectedTo(3) || cluster[2].IsConnectedTo(3) || cluster[3].IsConnectedTo(1));
    }

    [Fact]
    public async Task Different_server_list_is_logged_but_does_not_split_the_ensemble()
    {
        await using var cluster = await MiniCluster.StartAsync(
            3, c => c.Self.Value == 3 ? c with { Servers = [.. c.Servers.Select(s => s.Id.Value == 2 ? s with { Weight = 2 } : s)] } : c);
        await Eventually.Is(() => cluster[1].Log.Contains("Server 3 runs with another server list"), () => cluster[1].Log.ToString());
    }

    private static IEnumerable<(int Generation, SiloStatus Status)> RowsOf(ClusterMembershipSnapshot snapshot, int server) =>
        snapshot.Members.Values.Where(m => m.Name == SiloNames.Of(new ServerId(server)))
            .Select(m => (m.SiloAddress.Generation, m.Status)).OrderBy(r => r.Generation);
}
