using System.Globalization;
using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class LeaderBalancePolicyTests
{
    private const string Digest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=";
    private static readonly string[] Trees = ["audit", "bills", "carts", "deeds", "root"];
    private static readonly byte[] Administrator = Encoding.ASCII.GetBytes("super:of the trees");

    [Fact]
    public async Task Leaders_are_balanced_and_moved_off_a_server_without_losing_writes()
    {
        await using var cluster = new MiniCluster(3, WithAdministrator, withGrains: true, silo => silo.ConfigureServer(o => o with { BalanceQuiet = 1_500 }));
        await cluster.StartAsync([.. cluster.Ids]);
        await cluster.WaitForLeaderAsync();
        await using var root = await cluster.ConnectAsync(cluster.Ids);
        await root.AddAuthAsync("digest", Administrator);
        var directory = new TreeDirectory(root);
        foreach (var tree in Trees[..^1])
        {
            await directory.CreateAsync(tree);
        }

        await using var writer = await cluster.ConnectAsync(cluster.Ids, "audit");
        await writer.CreateAsync("/n");
        using var stop = new CancellationTokenSource();
        var writing = WriteAsync(writer, stop.Token);
        int[] leaders = [];
        await Eventually.Is(
            async () =>
            {
                // Two consecutive results must be equal, because the leader of one tree may move while the other trees are checked.
                var before = leaders;
                leaders = await LeadersAsync(cluster);
                return Spread(leaders) <= 1 && leaders.SequenceEqual(before);
            },
            () => string.Join(Environment.NewLine, Trees.Select(t => cluster.Describe(t))),
            Ensemble.TimeoutMilliseconds);
        var (left, unauthorized) = (leaders[0], await Gk.RunAsync(cluster.Address("--tree", "audit", "move-leader")));
        Assert.Equal((1, true), (unauthorized.Code, unauthorized.Error.Contains("only the administrator may do this", StringComparison.Ordinal)));
        var moved = await Gk.RunAsync(cluster.Address("--auth", "digest:" + Encoding.ASCII.GetString(Administrator), "move-leader", "--from", $"{left}", "-o", "json"));
        Assert.True(moved.Code == 0, moved.Error);
        using (var moves = JsonDocument.Parse(moved.Output))
        {
            Assert.Equal(Trees.Zip(leaders).Where(t => t.Second == left).Select(t => t.First), moves.RootElement.EnumerateArray().Select(m => m.GetProperty("tree").GetString()!).Order(StringComparer.Ordinal));
        }

        // The balancer must not move the leaders back.
        await Task.WhenAll(Trees.Select(async tree => Assert.NotEqual(left, await cluster.WaitForLeaderAsync(tree))));
        await stop.CancelAsync();
        var acknowledged = await writing;
        Assert.InRange(int.Parse((await writer.GetDataAsync("/n")).Data.Span, CultureInfo.InvariantCulture), acknowledged, acknowledged + 1);
        Assert.Equal(3, leaders.Distinct().Count());
    }

    [Fact]
    public async Task Balancing_transfers_a_leadership_only_after_its_transactions_are_decided()
    {
        await using var cluster = new MiniCluster(
            3, WithAdministrator, withGrains: true, silo => silo.ConfigureServer(o => o with { BalanceQuiet = 1_500 }));
        await cluster.StartAsync([.. cluster.Ids]);
        await cluster.WaitForLeaderAsync();
        await using var root = await cluster.ConnectAsync(cluster.Ids);
        await root.AddAuthAsync("digest", Administrator);
        await new TreeDirectory(root).CreateAsync("audit");
        await Eventually.Is(
            () => cluster.Ids.All(id => HostOf(id)?.DrainTransactions is not null), () => cluster.Describe("audit"));

        // The transactions of the tree remain undecided until the test releases them.
        var (draining, decided) = (new TaskCompletionSource(), new TaskCompletionSource());
        foreach (var host in cluster.Ids.Select(HostOf))
        {
            host!.DrainTransactions = _ =>
            {
                draining.TrySetResult();
                return decided.Task;
            };
        }

        int busy;
        try
        {
            var (first, second) = (await cluster.WaitForLeaderAsync(), await cluster.WaitForLeaderAsync("audit"));
            if (first != second)
            {
                HostOf(second)!.Replica!.TransferLeadership(new(first));
            }

            await Eventually.Is(() => draining.Task.IsCompleted, () => cluster.Describe("audit"));
            busy = await cluster.WaitForLeaderAsync();
            Assert.Equal(busy, await cluster.WaitForLeaderAsync("audit"));
        }
        finally
        {
            decided.SetResult();
        }

        await Eventually.Is(
            async () => await cluster.WaitForLeaderAsync("audit") != busy, () => cluster.Describe("audit"));

        TreeHost? HostOf(int id) => cluster[id].Services.GetRequiredService<TreeHosts>().Find("audit");
    }

    private static int Spread(IReadOnlyList<int> leaders)
    {
        var led = Enumerable.Range(1, 3).Select(s => leaders.Count(l => l == s)).ToList();
        return led.Max() - led.Min();
    }

    private static async Task<int[]> LeadersAsync(MiniCluster cluster)
    {
        var leaders = new List<int>();
        foreach (var tree in Trees)
        {
            leaders.Add(await cluster.WaitForLeaderAsync(tree));
        }

        return [.. leaders];
    }

    private static async Task<int> WriteAsync(GrainKeeperClient client, CancellationToken stop)
    {
        var acknowledged = 0;
        while (!stop.IsCancellationRequested)
        {
            try
            {
                await client.SetDataAsync("/n", Encoding.ASCII.GetBytes((acknowledged + 1).ToString(CultureInfo.InvariantCulture)), cancellationToken: CancellationToken.None);
                acknowledged++;
            }
            catch (ConnectionLossException)
            {
                // The write may or may not have been applied, so the same value is written again.
            }
        }

        return acknowledged;
    }

    private static ServerConfiguration WithAdministrator(ServerConfiguration configuration) =>
        configuration with { BalanceLeaders = true, Replica = configuration.Replica with { SuperDigest = Digest } };
}
