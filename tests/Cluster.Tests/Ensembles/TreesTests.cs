using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Configuration;

namespace GrainKeeper.Cluster.Tests.Ensembles;

public sealed class TreesTests
{
    private static readonly byte[] Administrator = Encoding.ASCII.GetBytes("super:of the trees");

    [Fact]
    public async Task Created_trees_have_their_own_leaders_and_data_and_survive_restarts()
    {
        await using var cluster = await Ensemble.StartAsync(3, WithAdministrator);
        var first = await cluster.WaitForLeaderAsync();

        // Forces a second election in the root tree, so that its election epoch is ahead of the epoch with which a new tree starts.
        await cluster.KillAsync(first);
        var second = await cluster.WaitForLeaderAsync();
        await cluster.StartAsync(first);
        Assert.Equal(second, await cluster.WaitForLeaderAsync());
        await using var root = await cluster.ConnectAsync(cluster.Ids);
        var directory = new TreeDirectory(root);
        await Assert.ThrowsAsync<NoAuthException>(() => directory.CreateAsync("orders"));
        await root.AddAuthAsync("digest", Administrator);
        await directory.CreateAsync("orders");
        await directory.CreateAsync("audit.log_2");
        await RunsAsync(cluster, "orders");
        await RunsAsync(cluster, "audit.log_2");
        Assert.Equal(second, await cluster.WaitForLeaderAsync());
        Assert.True((await cluster[second].StatusAsync("orders")).CurrentEpoch < (await cluster[second].StatusAsync()).CurrentEpoch, cluster.Describe("orders"));
        Assert.All(await cluster.StatusAsync(), s => Assert.Equal(["audit.log_2", "orders", "root"], s.Trees));

        await using var orders = await cluster.ConnectAsync(cluster.Ids, "orders");
        await orders.CreateAsync("/only-here");
        await root.CreateAsync("/only-there");
        Assert.Null(await root.ExistsAsync("/only-here"));
        Assert.Null(await orders.ExistsAsync("/only-there"));
        Assert.Equal(["zookeeper"], await cluster.ChildrenAsync(1, "/", "audit.log_2"));

        await Task.WhenAll(cluster.Ids.Select(cluster.KillAsync));
        await cluster.StartAsync([.. cluster.Ids]);
        await RunsAsync(cluster, "orders");
        await RunsAsync(cluster, "audit.log_2");
        await cluster.WaitUntilSynchronizedAsync("orders");
        Assert.Equal(["only-here", "zookeeper"], await cluster.ChildrenAsync(1, "/", "orders"));
        Assert.Equal(["only-there", "zookeeper"], await cluster.ChildrenAsync(1, "/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Only_grains_of_existing_trees_stay_activated()
    {
        await using var cluster = new MiniCluster(1, WithAdministrator, withGrains: true, silo => silo.Configure<GrainCollectionOptions>(o => o.CollectionQuantum = TimeSpan.FromMilliseconds(200)));
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await using var root = await cluster.ConnectAsync(cluster.Ids);
        await root.AddAuthAsync("digest", Administrator);
        var directory = new TreeDirectory(root);
        await directory.CreateAsync("kept");
        await directory.CreateAsync("deleted");
        await RunsAsync(cluster, "kept");
        await RunsAsync(cluster, "deleted");
        var grains = cluster[1].Grains;
        var incarnation = (await cluster[1].StatusAsync("kept")).Incarnation;

        await directory.DeleteAsync("deleted");
        await grains.GetGrain<ITransactionGrain>("unknown/1").AllotTransaction();
        await grains.GetGrain<ITreeAdministrationGrain>("unknown/1").HandOver(null!);

        string[] keys = [];
        await Eventually.Is(
            async () =>
            {
                var activations = await grains.GetGrain<IManagementGrain>(0).GetDetailedGrainStatistics();
                keys = [.. activations.Select(a => a.GrainId.Key.ToString()).Where(key => key.EndsWith("/1", StringComparison.Ordinal)).Distinct().Order(StringComparer.Ordinal)];
                return keys is ["kept/1", "root/1"];
            },
            () => string.Join(", ", keys),
            Ensemble.TimeoutMilliseconds);
        Assert.Equal(incarnation, (await cluster[1].StatusAsync("kept")).Incarnation);

        await directory.CreateAsync("deleted");
        await RunsAsync(cluster, "deleted");
        Assert.Equal(["zookeeper"], await cluster.ChildrenAsync(1, "/", "deleted"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Deleted_tree_disappears_from_all_servers_and_can_be_created_again_empty()
    {
        await using var cluster = await Ensemble.StartAsync(3, WithAdministrator);
        await cluster.WaitForLeaderAsync();
        await using var root = await cluster.ConnectAsync(cluster.Ids);
        await root.AddAuthAsync("digest", Administrator);
        var directory = new TreeDirectory(root);
        await directory.CreateAsync("orders");
        await RunsAsync(cluster, "orders");
        await using (var orders = await cluster.ConnectAsync(cluster.Ids, "orders"))
        {
            await orders.CreateAsync("/old");
        }

        await cluster.KillAsync(1);
        await directory.DeleteAsync("orders");
        await Eventually.Is(async () => (await cluster.StatusAsync()).All(s => s.Trees.SequenceEqual(["root"])), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await Assert.ThrowsAsync<ConnectionLossException>(() => cluster.ConnectAsync([2, 3], "orders", timeout: 1_000));
        Assert.Equal(ServerRole.Stopped, (await cluster[2].StatusAsync("orders")).Role);

        // The returning server still has the old tree on its disk when another tree of the same name is created.
        await directory.CreateAsync("orders");
        await cluster.WaitForLeaderAsync("orders", among: [2, 3]);
        await cluster.StartAsync(1);
        await RunsAsync(cluster, "orders");
        await cluster.WaitUntilSynchronizedAsync("orders");
        foreach (var id in cluster.Ids)
        {
            Assert.Equal(["zookeeper"], await cluster.ChildrenAsync(id, "/", "orders"));
            var set = Directory.GetDirectories(Path.Combine(cluster.ConfigurationOf(id).DataDirectory, "trees", ".deleted"));
            Assert.StartsWith("orders@", Path.GetFileName(Assert.Single(set)), StringComparison.Ordinal);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task New_trees_start_only_when_the_server_has_enough_file_descriptors()
    {
        ITreeStatusSource? trees = null;
        var maxTrees = 2;
        string? Shortage() => Volatile.Read(ref trees)?.Trees.Count >= Volatile.Read(ref maxTrees) ? "raise the limit of this test" : null;
        await using var cluster = new MiniCluster(1, WithAdministrator, withGrains: true, silo => silo.ConfigureServer(o => o with { Shortage = Shortage }));
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        Volatile.Write(ref trees, cluster[1].Services.GetRequiredService<ITreeStatusSource>());
        await using var root = await cluster.ConnectAsync([1]);
        await root.AddAuthAsync("digest", Administrator);
        await root.TryMultiAsync(
            [new TreeOperation.Create("/zookeeper/trees/a", default),
                new TreeOperation.Create("/zookeeper/trees/b", default)]);
        QuotaExceededException? refused = null;
        var more = 0;
        await Eventually.Is(
            async () =>
            {
                // Until the server has detected the limit, it accepts new trees. Each attempt uses a new name, because an existing tree would be rejected for another reason.
                refused = await Record.ExceptionAsync(() => new TreeDirectory(root).CreateAsync($"more{++more}")) as QuotaExceededException;
                return refused is not null;
            },
            () => cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
        Assert.Contains("LimitNOFILE", refused!.Message, StringComparison.Ordinal);
        Assert.Equal(2, trees!.Trees.Count);
        Assert.Contains("is listed but cannot run here: raise the limit of this test", cluster[1].Log.ToString(), StringComparison.Ordinal);

        Volatile.Write(ref maxTrees, int.MaxValue);
        await RunsAsync(cluster, "a");
        await RunsAsync(cluster, "b");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Tree_restarts_with_its_data_after_both_of_its_grains_were_deactivated_at_once()
    {
        await using var cluster = await Ensemble.StartAsync(1, WithAdministrator);
        await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(1);
        await client.CreateAsync("/precious", default);
        var tree = cluster[1].Services.GetRequiredService<TreeHosts>().Find(TreeName.Root)!;
        var (entered, released) = (new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously), new TaskCompletionSource());
        var busy = tree.Replica!.InspectAsync(_ =>
        {
            entered.SetResult();
            return released.Task.Wait(Ensemble.TimeoutMilliseconds) ? "released" : "timed out";
        });
        await entered.Task;

        // Each grain of a tree resets the tree when it is deactivated, so resets can overlap. They must wait, because the busy replica still locks the directory.
        Task[] resets = [tree.ResetAsync(), tree.ResetAsync()];
        var hasEndedEarly = Array.Exists(resets, r => r.IsCompleted);
        var startedEarly = (object?)tree.GetOrStartElection(_ => throw new InvalidOperationException("early election"))
            ?? tree.GetOrStartReplica((_, _) => throw new InvalidOperationException("early replica"));
        released.SetResult();
        await Task.WhenAll(resets);

        Assert.Equal((false, null, "released"), (hasEndedEarly, startedEarly, await busy));
        await cluster.WaitForLeaderAsync();
        await using var reader = await cluster.ConnectAsync(1);
        Assert.NotNull(await reader.ExistsAsync("/precious"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Trees_beyond_a_lowered_limit_keep_their_data()
    {
        var maxTrees = 3;
        await using var cluster = new MiniCluster(1, c => WithAdministrator(c) with { MaxTrees = maxTrees }, withGrains: true);
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await using (var root = await cluster.ConnectAsync(1))
        {
            await root.AddAuthAsync("digest", Administrator);
            await root.TryMultiAsync(
                [new TreeOperation.Create("/zookeeper/trees/a", default),
                    new TreeOperation.Create("/zookeeper/trees/b", default)]);
            await RunsAsync(cluster, "b");
            await using var writer = await cluster.ConnectAsync(1, "b");
            await writer.CreateAsync("/precious");
        }

        await RestartAsync(limit: 2);
        await RunsAsync(cluster, "a");
        await cluster.WaitForLeaderAsync();
        await Eventually.Is(() => cluster[1].Log.ToString().Contains("Tree 'b' is listed but cannot run here: 2 trees are the maximum", StringComparison.Ordinal), () => cluster.Describe());
        Assert.Equal(["a", "root"], cluster[1].Services.GetRequiredService<ITreeStatusSource>().Trees.Order());

        await RestartAsync(limit: 3);
        await RunsAsync(cluster, "b");
        await using var reader = await cluster.ConnectAsync(1, "b");
        Assert.NotNull(await reader.ExistsAsync("/precious"));

        async Task RestartAsync(int limit)
        {
            await cluster.StopAsync(1);
            maxTrees = limit;
            await cluster.StartAsync(1);
        }
    }

    private static ServerConfiguration WithAdministrator(ServerConfiguration configuration) => configuration with
    {
        Replica = configuration.Replica with { SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=" },
    };

    private static async Task RunsAsync(MiniCluster cluster, string tree)
    {
        await Eventually.Is(async () => (await cluster.StatusAsync()).All(s => s.Trees.Contains(tree)), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await cluster.WaitForLeaderAsync(tree);
    }
}
