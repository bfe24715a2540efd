using GrainKeeper.Client;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Cluster.Tests.Transactions;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Standby;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests servers that start with an empty data directory, or with the data of another history.</summary>
[Trait("Tier", "Full")]
public sealed class ReplacedDataTests
{
    [Fact]
    public async Task Emptied_server_waits_for_the_server_that_has_its_acknowledged_write()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await CreateAsync(cluster, 3, "/first");
        await cluster.KillAsync(3);
        await cluster.WaitForLeaderAsync();
        await CreateAsync(cluster, 2, "/second");
        await EmptyAsync(cluster, 1);
        await cluster.KillAsync(2);

        await cluster.StartAsync(1, 3);
        await WaitForObstacleAsync(cluster, 3, "server 1 has no data and may have lost writes that only server 2 has");
        await cluster.StartAsync(2);
        await cluster.WaitForLeaderAsync();
        Assert.Equal(["first", "second", "zookeeper"], await cluster.ChildrenAsync(1, "/"));
    }

    [Theory]
    [InlineData(MemberRole.Participant)]
    [InlineData(MemberRole.Witness)]
    public async Task All_trees_are_restored_from_the_data_of_one_server(MemberRole third)
    {
        await using var cluster = await Ensemble.StartAsync(3, c => c with
        {
            Servers = [.. c.Servers.Select(s => s.Id.Value == 3 ? s with { Role = third } : s)],
            Replica = c.Replica with
            {
                SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=",
                Zab = c.Replica.Zab with { IsWitness = c.Self.Value == 3 && third == MemberRole.Witness },
            },
        });
        await cluster.WaitForLeaderAsync();
        await using (var root = await cluster.ConnectAsync(1))
        {
            await root.AddAuthAsync("digest", "super:of the trees"u8.ToArray());
            await new TreeDirectory(root).CreateAsync("orders");
        }

        await cluster.WaitForLeaderAsync("orders");
        await CreateAsync(cluster, 1, "/kept", "orders");
        await EmptyAsync(cluster, 2);
        await EmptyAsync(cluster, 3);

        await cluster.StartAsync(2);
        await WaitForObstacleAsync(cluster, 1, "server 2 has no data and may have lost writes that only server 3 has");
        await cluster.StartAsync(3);
        await RecoverAsync(cluster);
        await cluster.WaitForLeaderAsync("orders");
        Assert.Equal(["kept", "zookeeper"], await cluster.ChildrenAsync(2, "/", "orders"));
        Assert.Equal(["lineage"], await cluster.ChildrenAsync(2, "/zookeeper/config", "orders"));
    }

    [Fact]
    public async Task Server_with_wrong_data_copies_that_of_the_others()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await CreateAsync(cluster, 1, "/kept");
        var replica = cluster[1].Services.GetRequiredService<TreeHosts>().Find("root")!.Replica!;
        await replica.InspectAsync(core =>
        {
            core.Peer.Exclude(new ZabMessage.HashMismatch(default, 1, 2));
            return core;
        });
        await WaitAsync(cluster, 1, s => s.Reloads > 0);
        await cluster.WaitForLeaderAsync();

        var root = Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees", "root");
        Assert.Single(Directory.GetFiles(root, "damaged-*diverged"));
        Assert.Equal(["kept", "zookeeper"], await cluster.ChildrenAsync(1, "/"));
    }

    [Fact]
    public async Task Server_keeps_its_data_when_empty_servers_have_formed_an_ensemble_without_it()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await CreateAsync(cluster, 1, "/old");
        await cluster.WaitUntilSynchronizedAsync();
        await cluster.KillAsync(1);
        await EmptyAsync(cluster, 2);
        await EmptyAsync(cluster, 3);
        await cluster.StartAsync(2, 3);
        await cluster.WaitForLeaderAsync();
        await CreateAsync(cluster, 2, "/new");

        // Version 0.3.0 has left no identity.
        File.Delete(Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees", "root", "history"));
        File.Delete(Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees", "root", "extent"));
        File.Delete(Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees", "root", "has-extent.lock"));
        await cluster.StartAsync(1);
        await WaitAsync(
            cluster, 1, s => s.Summary.Condition == ReplicaCondition.Foreign && s.Role == ServerRole.Looking);
        Assert.Equal(["new", "zookeeper"], await cluster.ChildrenAsync(3, "/"));

        // The operator empties the other disks.
        await cluster.KillAsync(1);
        await EmptyAsync(cluster, 2);
        await EmptyAsync(cluster, 3);
        await cluster.StartAsync(1, 2);

        // Server 1 waits for server 3, which may have the other history, unless it has stored only server 2.
        await WaitAsync(cluster, 1, s => s.Summary.Condition == ReplicaCondition.Foreign
            || s.LeadershipObstacle?.Contains("server 2 has no data", StringComparison.Ordinal) == true);
        await cluster.StartAsync(3);

        // In the first case, the command demands the choice of a copy.
        await RecoverAsync(cluster, "--tree", "root", "--from", "1");
        Assert.Equal(["old", "zookeeper"], await cluster.ChildrenAsync(3, "/"));
    }

    [Fact]
    public async Task Acceptor_of_a_replaced_server_abstains_only_from_older_transactions_also_after_a_restart()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await CreateAsync(cluster, 1, "/first");
        var older = await AllotAsync();
        await EmptyAsync(cluster, 1);
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        var newer = older;
        await Eventually.Is(
            async () => !Abstains(newer = await AllotAsync()), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        Assert.True(Abstains(older));

        await cluster.KillAsync(1);
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        Assert.Equal((true, false), (Abstains(older), Abstains(newer)));

        // In the second ensemble of a pair, the votes of earlier transactions are in the other ensemble.
        var standby = cluster[1].Services.GetRequiredService<TreeHosts>().Standby;
        standby.Set(standby.State with { Lineage = new Lineage(default, new Epoch((int)newer.Incarnation + 1), 0) });
        Assert.True(Abstains(newer));

        async Task<TransactionId> AllotAsync() =>
            TransactionId.Parse((await cluster.CallCoordinatorAsync(g => g.AllotTransaction())).Transaction!);

        bool Abstains(TransactionId id) => cluster[1].Services.GetRequiredService<TransactionHosts>()
            .Acceptor!.Context.Options.Commit.MayHaveLostVotes!(id);
    }

    /// <summary>Runs <c>gk recover</c> with the servers' secret.</summary>
    internal static async Task RecoverAsync(MiniCluster cluster, params string[] options)
    {
        using var directory = new TemporaryDirectory();
        await File.WriteAllBytesAsync(directory.Below("secret"), MiniCluster.Secret);
        await cluster.WaitForFullMeshAsync();
        var (code, output, error) = await Gk.RunAsync(
            cluster.Address(["recover", "--yes", "--secret-file", directory.Below("secret"), .. options]));
        Assert.True(code == 0, output + error);
        await cluster.WaitForLeaderAsync();
    }

    private static async Task CreateAsync(MiniCluster cluster, int server, string path, string tree = "root")
    {
        await using var client = await cluster.ConnectAsync(server, tree);
        await client.CreateAsync(path);
    }

    private static async Task EmptyAsync(MiniCluster cluster, int server)
    {
        await cluster.KillAsync(server);
        Directory.Delete(cluster.ConfigurationOf(server).DataDirectory, recursive: true);
    }

    private static Task WaitForObstacleAsync(MiniCluster cluster, int server, string start) =>
        WaitAsync(cluster, server, s => s.LeadershipObstacle?.StartsWith(start, StringComparison.Ordinal) == true);

    private static Task WaitAsync(MiniCluster cluster, int server, Func<ServerStatus, bool> holds) => Eventually.Is(
        async () => holds(await cluster[server].StatusAsync()), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
}
