using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Cluster.Tests.Transactions;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests servers after the files of one tree were corrupted while they were stopped.</summary>
[Trait("Tier", "Full")]
public sealed class CorruptDataTests
{
    [Fact]
    public async Task Only_the_corrupt_replica_stops_and_it_votes_again_after_synchronization()
    {
        await using var cluster = await Ensemble.StartAsync(3, WithAdministrator);
        await cluster.WaitForLeaderAsync();
        await using (var root = await cluster.ConnectAsync(cluster.Ids))
        {
            await root.AddAuthAsync("digest", "super:of the trees"u8.ToArray());
            await new TreeDirectory(root).CreateAsync("orders");
            await root.CreateAsync("/in-root");
        }

        await Eventually.Is(async () => (await cluster.StatusAsync()).All(s => s.Trees.Contains("orders")), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await cluster.WaitForLeaderAsync("orders");
        await WriteAsync(cluster, "/first", 20);
        await cluster.WaitUntilSynchronizedAsync("orders");

        // Server 3 misses the second half of the writes, and the log of server 1 is damaged. These two are a majority, but must not elect a leader.
        await cluster.KillAsync(3);
        await cluster.WaitForLeaderAsync("orders");
        await WriteAsync(cluster, "/second", 20);
        await cluster.WaitUntilSynchronizedAsync("orders");
        await cluster.KillAsync(1);
        await cluster.KillAsync(2);
        Damage(cluster, 1, "orders@*");
        await cluster.StartAsync(1, 3);
        await cluster.WaitForLeaderAsync();
        Assert.Equal(["in-root", "zookeeper"], await cluster.ChildrenAsync(1, "/"));
        await Eventually.Is(async () => (await cluster[1].StatusAsync()).DamagedTrees.SequenceEqual(["orders"]), () => cluster.Describe("orders"), Ensemble.TimeoutMilliseconds);
        var damaged = await cluster[1].StatusAsync("orders");
        Assert.Equal(ServerRole.Stopped, damaged.Role);
        Assert.Contains("corrupt data", damaged.Damage, StringComparison.Ordinal);
        Assert.NotEqual(ServerPhase.Broadcast, (await cluster[3].StatusAsync("orders")).Phase);
        var files = TreeOf(cluster, 1, "orders@*");
        Assert.Empty(Directory.GetFiles(files, "damaged-*"));

        // With an empty directory, server 1 must not vote as if it were a new server.
        Directory.Move(files, Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "moved"));
        Directory.CreateDirectory(files);
        await Eventually.Is(
            async () => (await cluster[1].StatusAsync("orders")).Damage?.Contains("were deleted", StringComparison.Ordinal) == true, () => cluster.Describe("orders"), Ensemble.TimeoutMilliseconds);
        Assert.NotEqual(ServerPhase.Broadcast, (await cluster[3].StatusAsync("orders")).Phase);

        await cluster.StartAsync(2);
        await cluster.WaitForLeaderAsync("orders");
        await cluster.WaitUntilSynchronizedAsync("orders");
        var back = await cluster[1].StatusAsync("orders");
        Assert.Null(back.Damage);
        Assert.Empty(back.DamagedTrees);
        Assert.Equal(["first", "second", "zookeeper"], await cluster.ChildrenAsync(1, "/", "orders"));

        // Server 1 is a full member again: it forms a quorum with server 2. When server 3 returns, it receives the write that it has missed.
        await cluster.KillAsync(3);
        await cluster.WaitForLeaderAsync("orders");
        await WriteAsync(cluster, "/third", 1);
        await cluster.StartAsync(3);
        await cluster.WaitForLeaderAsync("orders");
        Assert.Equal(["first", "second", "third", "zookeeper"], await cluster.ChildrenAsync(3, "/", "orders"));
    }

    [Fact]
    public async Task Corrupt_root_tree_is_recovered_without_losing_the_servers_other_trees()
    {
        await using var cluster = await Ensemble.StartAsync(3, configuration =>
        {
            var folder = Directory.CreateDirectory(Path.Combine(configuration.DataDirectory, "trees", "root"));
            File.WriteAllText(Path.Combine(folder.FullName, "stray"), string.Empty);
            return WithAdministrator(configuration);
        });

        // The new servers refuse a directory that contains a foreign file. After that file is deleted, they still count as new servers and elect a leader.
        await Eventually.Is(
            async () => (await cluster.StatusAsync())
                .All(s => s.Damage?.Contains("holds stray", StringComparison.Ordinal) == true),
            () => cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
        cluster.Ids.ToList().ForEach(id => File.Delete(Path.Combine(TreeOf(cluster, id, "root"), "stray")));
        await cluster.WaitForLeaderAsync();
        await using (var root = await cluster.ConnectAsync(cluster.Ids))
        {
            await root.AddAuthAsync("digest", "super:of the trees"u8.ToArray());
            for (var i = 0; i < 20; i++)
            {
                await root.CreateAsync($"/n{i}");
            }

            await new TreeDirectory(root).CreateAsync("orders");
        }

        await Eventually.Is(async () => (await cluster.StatusAsync()).All(s => s.Trees.Contains("orders")), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await cluster.WaitForLeaderAsync("orders");
        await WriteAsync(cluster, "/first", 5);
        await cluster.WaitUntilSynchronizedAsync("orders");
        await cluster.WaitUntilSynchronizedAsync();
        await cluster.KillAsync(1);
        Damage(cluster, 1, "root");
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await Eventually.Is(async () => (await cluster[1].StatusAsync()).Trees.Contains("orders"), () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await cluster.WaitForLeaderAsync("orders");
        Assert.Equal(21, (await cluster.ChildrenAsync(1, "/")).Length);
        Assert.NotEmpty(Directory.GetFiles(TreeOf(cluster, 1, "root"), "damaged-1.log.*"));
        Assert.Equal(["first", "zookeeper"], await cluster.ChildrenAsync(1, "/", "orders"));

        // The server must not treat its copy of the other tree as that of a deleted tree.
        Assert.Equal(0, (await cluster[1].StatusAsync("orders")).SyncedBySnapshot);
        Assert.False(Directory.Exists(Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees", ".deleted")));
    }

    [Fact]
    public async Task Corrupt_acceptor_log_is_replaced_while_transactions_still_commit()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var accounts = await bank.OpenAccountsAsync(2);
        await CommitAsync(accounts[0]);
        var log = Assert.Single(Directory.GetFiles(Path.Combine(bank.Cluster.ConfigurationOf(1).DataDirectory, "trees", ".acceptor"), "acceptor-*"));

        // Waits for enough records, because damage counts as data loss only if intact data follows it. The acceptor may
        // not have written them yet, because a majority can decide without it.
        await Eventually.Is(() => new FileInfo(log).Length > 200, "records of the acceptor", Ensemble.TimeoutMilliseconds);
        await bank.Cluster.KillAsync(1);
        Damage(log, 25);
        await bank.Cluster.StartAsync(1);
        await bank.Cluster.WaitForLeaderAsync();
        await bank.SeparateLeadersAsync();
        await CommitAsync(accounts[1]);
        Assert.True(File.Exists(Path.Combine(Path.GetDirectoryName(log)!, "log.damaged")));
        Assert.NotNull(bank.Cluster[1].Services.GetRequiredService<TransactionHosts>().Acceptor);
        Assert.NotEmpty(await bank.Cluster.ChildrenAsync(1, "/", TreeBankCluster.Left));

        async Task CommitAsync(string account)
        {
            var answer = await bank.RunAsync(TreeBankCluster.Transfer(await bank.AllotAsync(), CommitProtocol.PaxosCommit, account));
            Assert.True(answer.Status == TransactionStatus.Committed, $"{answer.Status}: {answer.Reason}");
        }
    }

    private static ServerConfiguration WithAdministrator(ServerConfiguration configuration) => configuration with
    {
        Replica = configuration.Replica with { SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=" },
    };

    private static async Task WriteAsync(MiniCluster cluster, string path, int times)
    {
        await using var client = await cluster.ConnectAsync(cluster.Running.Select(s => s.Id), "orders");
        await client.CreateAsync(path);
        for (var i = 0; i < times; i++)
        {
            await client.SetDataAsync(path, Encoding.ASCII.GetBytes($"value {i}"));
        }
    }

    private static string TreeOf(MiniCluster cluster, int server, string tree) =>
        Assert.Single(Directory.GetDirectories(Path.Combine(cluster.ConfigurationOf(server).DataDirectory, "trees"), tree));

    /// <summary>Changes four bytes in the middle of the data in the tree's first log file.</summary>
    private static void Damage(MiniCluster cluster, int server, string tree)
    {
        Damage(Directory.GetFiles(TreeOf(cluster, server, tree), "log.*").Order(StringComparer.Ordinal).First(), 500);
    }

    private static void Damage(string path, long position)
    {
        using var file = new FileStream(path, FileMode.Open);
        file.Position = position;
        file.Write([0xde, 0xad, 0xbe, 0xef]);
    }
}
