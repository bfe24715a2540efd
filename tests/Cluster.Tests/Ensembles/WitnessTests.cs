using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests ensembles of one server at each of two sites and a witness.</summary>
public sealed class WitnessTests
{
    private const int Witness = 3;
    private const string Digest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=";
    private static readonly byte[] Administrator = Encoding.ASCII.GetBytes("super:of the trees");

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Site_that_missed_writes_takes_them_from_the_witness_when_the_other_site_is_lost()
    {
        await using var cluster = await Ensemble.StartAsync(3, WithWitness);
        await cluster.WaitForLeaderAsync();
        await using (var root = await cluster.ConnectAsync([1, 2]))
        {
            await root.AddAuthAsync("digest", Administrator);
            await new TreeDirectory(root).CreateAsync("orders");
        }

        foreach (var tree in new[] { TreeName.Root, "orders" })
        {
            await cluster.WaitForLeaderAsync(tree);
            await Eventually.Is(async () => (await cluster[Witness].StatusAsync(tree)).Phase == ServerPhase.Broadcast, () => cluster.Describe(tree), Ensemble.TimeoutMilliseconds);
        }

        await cluster.KillAsync(2);
        foreach (var tree in new[] { TreeName.Root, "orders" })
        {
            Assert.Equal(1, await cluster.WaitForLeaderAsync(tree));
            await using var client = await cluster.ConnectAsync(1, tree);
            await client.CreateAsync("/first", "1"u8.ToArray());
            await client.CreateAsync("/second", "2"u8.ToArray());
        }

        await cluster.KillAsync(1);
        await cluster.StartAsync(2);
        foreach (var tree in new[] { TreeName.Root, "orders" })
        {
            Assert.Equal(2, await cluster.WaitForLeaderAsync(tree));
            await using var client = await cluster.ConnectAsync(2, tree);
            Assert.Equal("2"u8.ToArray(), (await client.GetDataAsync("/second")).Data.ToArray());
            await client.CreateAsync("/third");
            var witness = await cluster[Witness].StatusAsync(tree);
            Assert.Equal((true, ServerRole.Following, ServerPhase.Broadcast), (witness.IsWitness, witness.Role, witness.Phase));
            Assert.True(witness.Nodes < (await cluster[2].StatusAsync(tree)).Nodes, "the witness has no tree");
        }

        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        Assert.Equal(["first", "second", "third", "zookeeper"], await cluster.ChildrenAsync(1, "/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Witness_votes_at_once_in_trees_that_were_created_while_it_was_down_but_not_after_the_loss_of_its_disk()
    {
        await using var cluster = await Ensemble.StartAsync(3, WithWitness);
        await cluster.WaitForLeaderAsync();
        await cluster.KillAsync(Witness);
        await using (var root = await cluster.ConnectAsync([1, 2]))
        {
            await root.AddAuthAsync("digest", Administrator);
            await new TreeDirectory(root).CreateAsync("orders");
        }

        await cluster.WaitForLeaderAsync("orders");
        await cluster.KillAsync(2);
        await cluster.StartAsync(Witness);
        Assert.Equal(1, await cluster.WaitForLeaderAsync("orders"));
        await using (var client = await cluster.ConnectAsync(1, "orders"))
        {
            await client.CreateAsync("/first");
        }

        // The witness has acknowledged the write. If it loses the tree's files while it runs, it must not vote, although server 1 needs its vote.
        foreach (var file in Directory.GetFiles(TreeOf(cluster, "orders")))
        {
            File.Delete(file);
        }

        await cluster[Witness].Services.GetRequiredService<TreeHosts>().Find("orders")!.ResetAsync();
        await Eventually.Is(async () => (await cluster[Witness].StatusAsync("orders")).Damage is not null, () => cluster.Describe("orders"), Ensemble.TimeoutMilliseconds);
        await cluster.StartAsync(2);
        await cluster.WaitForLeaderAsync("orders");
        await cluster.KillAsync(Witness);
        Directory.Delete(cluster.ConfigurationOf(Witness).DataDirectory, recursive: true);
        await cluster.StartAsync(Witness);
        await cluster.WaitForLeaderAsync("orders");
        Assert.All([TreeName.Root, "orders"], tree => Assert.True(cluster[Witness].Log.Contains($"Tree {tree}: the witness has no data"), cluster.Describe(tree)));
        Assert.DoesNotMatch("Warning.*(history|is lost)", cluster[Witness].Log.ToString());
    }

    [Fact]
    public async Task Witness_is_added_and_removed_at_run_time_after_the_removal_of_a_server_that_is_away()
    {
        const int Added = 4;
        await using var cluster = new MiniCluster(4, c => c with
        {
            Servers = c.Self.Value == Added ? [.. c.Servers.Select(s => s.Id == c.Self ? s with { Role = MemberRole.Witness } : s)] : [.. c.Servers.Take(3)],
            Replica = c.Replica with { Reconfiguration = true, SuperDigest = Digest, Zab = c.Replica.Zab with { IsWitness = c.Self.Value == Added } },
        }, withGrains: true);

        // The first leader sees the empty witness, which must not count as a server that has lost data.
        await cluster.StartAsync(2, Added);
        await Eventually.Is(() => cluster[2].IsConnectedTo(Added), "the witness has connected");
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync(among: [1, 2]);
        await using (var client = await cluster.ConnectAsync([1, 2]))
        {
            await client.AddAuthAsync("digest", Administrator);

            // While server 3 is down, no server knows what a witness without data has promised.
            Assert.NotEqual(ServerPhase.Broadcast, (await cluster[Added].StatusAsync()).Phase);
            await client.ReconfigureAsync(joining: null, leaving: "3");
            await Eventually.Is(async () => (await cluster[Added].StatusAsync()).Phase == ServerPhase.Broadcast, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);

            var entry = cluster.ConfigurationOf(Added).Servers[^1];
            var list = await client.ReconfigureAsync(joining: $"server.{Added}=127.0.0.1:{entry.SiloPort}:{entry.GatewayPort}:witness", leaving: null);
            Assert.Contains($"witness={Added}", Encoding.UTF8.GetString(list.Data.Span), StringComparison.Ordinal);
            await Eventually.Is(async () => (await cluster[Added].StatusAsync()).Role == ServerRole.Following, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        }

        // After server 2 is killed, server 1 forms a quorum with the witness.
        await cluster.KillAsync(2);
        Assert.Equal(1, await cluster.WaitForLeaderAsync());
        await using (var client = await cluster.ConnectAsync(1))
        {
            await client.CreateAsync("/first");
            await cluster.StartAsync(2);
            await cluster.WaitForLeaderAsync();
            await client.AddAuthAsync("digest", Administrator);
            var list = await client.ReconfigureAsync(joining: null, leaving: $"{Added}");
            Assert.DoesNotContain("witness", Encoding.UTF8.GetString(list.Data.Span), StringComparison.Ordinal);
            await client.CreateAsync("/second");
        }

        Assert.Equal(["first", "second", "zookeeper"], await cluster.ChildrenAsync(2, "/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Listing_transactions_fails_with_the_reason_through_a_witness_and_succeeds_through_other_servers()
    {
        await using var cluster = await Ensemble.StartAsync(3, WithWitness);
        await cluster.WaitForLeaderAsync();
        var witness = cluster.ConfigurationOf(Witness);
        var (code, error) = (ExitCode.Ok, string.Empty);
        await Eventually.Is(
            async () =>
            {
                (code, _, error) = await Gk.RunAsync(["--server", $"127.0.0.1:{witness.SelfEntry.GatewayPort}", "--cluster", witness.ClusterId, "tx", "list"]);
                return error.Contains("this server is a witness, which serves no clients; connect to another server", StringComparison.Ordinal);
            },
            () => error,
            Ensemble.TimeoutMilliseconds);
        Assert.Equal(ExitCode.Failed, code);

        // Through another server the list is complete, which 'gk migrate back' requires.
        string[] list = ["--server", $"127.0.0.1:{cluster.ConfigurationOf(1).SelfEntry.GatewayPort}", "--cluster", witness.ClusterId, "tx", "list"];
        await Eventually.Is(async () => ((code, _, error) = await Gk.RunAsync(list)) is (ExitCode.Ok, _, ""), () => error, Ensemble.TimeoutMilliseconds);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Paxos_commit_that_began_with_all_sites_ends_without_the_first_one()
    {
        await using var cluster = await Ensemble.StartAsync(5, WithWitness);
        await cluster.WaitForLeaderAsync();
        var future = new TransactionId(TreeName.Root, long.MaxValue, 1);
        await Eventually.Is(
            () => cluster.Running.Select(s => s.Services.GetRequiredService<TransactionHosts>().Acceptor!)
                .All(a => !a.Context.Options.Commit.MayHaveLostVotes!(future)),
            "acceptors that recognize new transactions",
            Ensemble.TimeoutMilliseconds);
        await using var client = await cluster.ConnectAsync([4, 5]);
        var settings = new TransactionSettings
        {
            Protocol = CommitProtocol.PaxosCommit,
            Timeout = TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds),
        };
        var transaction = await client.Transactions.BeginAsync(settings);
        Assert.Equal([1, 2, 3, 4, 5], transaction.Ticket.Sites.Order());

        await cluster.KillAsync(1);
        await cluster.KillAsync(2);
        await cluster.WaitForLeaderAsync();

        // It aborts if its coordinator was at the lost site.
        var outcome = await transaction.Tree(TreeName.Root, new TreeOperation.Check("/", -1)).TryCommitAsync();
        Assert.True(outcome is TransactionOutcome.Committed or TransactionOutcome.Aborted, $"{outcome}");
    }

    private static string TreeOf(MiniCluster cluster, string tree) =>
        Assert.Single(Directory.GetDirectories(Path.Combine(cluster.ConfigurationOf(Witness).DataDirectory, "trees"), $"{tree}@*"));

    private static ServerConfiguration WithWitness(ServerConfiguration configuration) => configuration with
    {
        Servers = [.. configuration.Servers.Select(s => s.Id.Value == Witness ? s with { Role = MemberRole.Witness } : s)],
        Replica = configuration.Replica with { SuperDigest = Digest, Zab = configuration.Replica.Zab with { IsWitness = configuration.Self.Value == Witness } },
    };
}
