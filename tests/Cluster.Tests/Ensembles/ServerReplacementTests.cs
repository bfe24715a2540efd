using System.Collections.Concurrent;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Replaces servers at run time with the commands of the manual.</summary>
[Trait("Tier", "Full")]
public sealed class ServerReplacementTests
{
    private const string Digest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=";
    private const string Administrator = "digest:super:of the trees";
    private static readonly string[] Trees = [TreeName.Root, "a", "b", "c"];

    private readonly ConcurrentQueue<(string Tree, string Name)> _acknowledged = new();
    private readonly int[] _progress = new int[Trees.Length + 2];
    private volatile bool _isEnding;

    [Fact]
    public async Task All_servers_of_four_trees_are_replaced_under_writes_and_transactions()
    {
        await using var cluster = new MiniCluster(6, Configure, withGrains: true);
        await StartAsync(cluster, Trees[1..]);
        var load = Task.WhenAll([
            .. Trees.Select((tree, i) => WriteAsync(cluster, i, tree)),
            CommitAsync(cluster, Trees.Length, new() { Protocol = CommitProtocol.TwoPhase, Home = "a" }),
            CommitAsync(cluster, Trees.Length + 1, new() { Protocol = CommitProtocol.PaxosCommit }),
        ]);
        try
        {
            for (var old = 1; old <= 3; old++)
            {
                await WaitForProgressAsync(cluster, load);
                await ReplaceAsync(cluster, old);
            }

            await WaitForProgressAsync(cluster, load);
        }
        finally
        {
            _isEnding = true;
        }

        await load;
        await cluster.KillAsync(4);
        Dictionary<string, string[]> found = [];
        await Eventually.Is(
            async () =>
            {
                foreach (var tree in Trees)
                {
                    found[tree] = await ListAsync(cluster, tree);
                }

                return _acknowledged.All(node => found[node.Tree].Contains(node.Name))
                    && Transactions("b").SequenceEqual(Transactions("c"));
            },
            () => $"missing: {string.Join(", ", _acknowledged.Where(n => !found[n.Tree].Contains(n.Name)))}",
            Ensemble.TimeoutMilliseconds);
        Assert.Empty(cluster.FatalErrors);

        IEnumerable<string> Transactions(string tree) => found[tree].Where(name => name.StartsWith('t'));
    }

    [Fact]
    public async Task Active_ensemble_replaces_a_server_and_then_switches_to_its_standby_and_back()
    {
        await using var active = new MiniCluster(4, ForPair, withGrains: true);
        await using var standby = new MiniCluster(1, c => ForPair(c) with { ClusterId = "copy" }, withGrains: true);
        await Task.WhenAll(StartAsync(active, ["a"]), standby.StartAsync(1));
        await CreateAsync(active, "/before");
        await RunAsync(standby, "standby", "follow", Address(active), "--source-cluster", "members");

        await ReplaceAsync(active, 1);

        await CreateAsync(active, "/changed");
        await SwitchAsync(active, standby);
        await CreateAsync(standby, "/switched");

        // After its restart, the second ensemble needs the permission of servers 3 and 4: a majority of the new list.
        await active.KillAsync(2);
        await standby.StopAsync(1);
        await standby.StartAsync(1);
        await CreateAsync(standby, "/restarted");
        await SwitchAsync(standby, active);
        Assert.Equal(["before", "changed", "restarted", "switched", "zookeeper"], await ListAsync(active, "a"));
    }

    /// <summary>Servers 1 to 3 found the ensemble. A later one lists the three before it, and observes.</summary>
    private static ServerConfiguration Configure(ServerConfiguration configuration)
    {
        var self = configuration.Self.Value;
        var servers = configuration.Servers.Skip(self - 4).Take(self <= 3 ? 3 : 4)
            .Select(s => self > 3 && s.Id.Value == self ? s with { Role = MemberRole.Observer } : s);
        return configuration with
        {
            Servers = [.. servers],
            Replica = configuration.Replica with { Reconfiguration = true, SuperDigest = Digest },
        };
    }

    private static ServerConfiguration ForPair(ServerConfiguration c) =>
        Configure(c with { Replica = c.Replica with { Zab = c.Replica.Zab with { ExplicitFounding = true } } });

    private static async Task StartAsync(MiniCluster cluster, string[] trees)
    {
        await cluster.StartAsync(1, 2, 3);
        var isExplicit = cluster.ConfigurationOf(1).Replica.Zab.ExplicitFounding;
        await (isExplicit ? RunAsync(cluster, "init") : Task.CompletedTask);
        await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(1);
        await client.AddAuthAsync("digest", Encoding.ASCII.GetBytes(Administrator["digest:".Length..]));
        foreach (var tree in trees)
        {
            await client.CreateAsync($"/zookeeper/trees/{tree}");
        }
    }

    /// <summary>Adds a new, empty server, and removes an old one.</summary>
    private static async Task ReplaceAsync(MiniCluster cluster, int old)
    {
        await cluster.StartAsync(old + 3);

        // A complete list needs no client ports, and can be repeated if the outcome of a request is unknown.
        var lines = cluster.Running.Select(s => s.Configuration.SelfEntry)
            .Select(s => (s.Id, Line: $"server.{s.Id}={s.Host}:{s.SiloPort}:{s.GatewayPort}")).ToList();
        await RunAsync(cluster, "reconfig", "--yes", "--members", string.Join(',', lines.Select(s => s.Line)));
        var remaining = lines.Where(s => s.Id.Value != old).Select(s => s.Line);
        await RunAsync(cluster, "reconfig", "--yes", "--members", string.Join(',', remaining));
        await cluster.KillAsync(old);
    }

    private static string Address(MiniCluster cluster) =>
        string.Join(',', cluster.Running.Select(s => $"127.0.0.1:{s.Configuration.SelfEntry.GatewayPort}"));

    private static Task<(int Code, string Output, string Error)> TryAsync(MiniCluster cluster, string[] command) =>
        Gk.RunAsync([
            "--server", Address(cluster), "--cluster", cluster.Running.First().Configuration.ClusterId,
            "--auth", Administrator, .. command,
        ]);

    /// <summary>Repeats a command until it succeeds, because an election can interrupt it.</summary>
    private static Task RunAsync(MiniCluster cluster, params string[] command)
    {
        var result = (Code: 1, Output: "", Error: "");
        return Eventually.Is(
            async () => (result = await TryAsync(cluster, command)).Code == 0,
            () => $"{result.Error}\n{cluster.Describe()}",
            Ensemble.TimeoutMilliseconds);
    }

    private static Task SwitchAsync(MiniCluster from, MiniCluster to)
    {
        var error = "";
        return Eventually.Is(
            async () =>
            {
                if (from.Running.Any(s => !s.Services.GetRequiredService<TreeHosts>().Standby.State.Record!.IsActive))
                {
                    return true;
                }

                (var code, _, error) = await TryAsync(from, ["standby", "switch", "--yes"]);
                return code == 0;
            },
            () => $"{error}\n{from.Describe()}\n{to.Describe()}",
            Ensemble.TimeoutMilliseconds);
    }

    private static async Task CreateAsync(MiniCluster cluster, string path)
    {
        await using var client = await ConnectAsync(cluster, "a");
        await client.CreateAsync(path);
    }

    private static async Task<string[]> ListAsync(MiniCluster cluster, string tree)
    {
        await using var client = await ConnectAsync(cluster, tree);
        await client.SyncAsync("/");
        return [.. (await client.GetChildrenAsync("/")).Names.Order(StringComparer.Ordinal)];
    }

    private static Task<GrainKeeperClient> ConnectAsync(MiniCluster cluster, string tree) =>
        GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(string.Join(
                ',', cluster.Ids.Select(id => $"127.0.0.1:{cluster.ConfigurationOf(id).SelfEntry.GatewayPort}"))),
            ClusterId = cluster.ConfigurationOf(1).ClusterId,
            Tree = tree,
            SessionTimeout = TimeSpan.FromSeconds(40),
            ConnectTimeout = TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds),
        });

    private async Task WriteAsync(MiniCluster cluster, int worker, string tree)
    {
        await using var client = await ConnectAsync(cluster, tree);
        for (var i = 0; !_isEnding; i++)
        {
            try
            {
                await client.CreateAsync($"/w{i}");
                _acknowledged.Enqueue((tree, $"w{i}"));
                Interlocked.Increment(ref _progress[worker]);
            }
            catch (ConnectionLossException)
            {
                // The write may or may not exist.
            }

            await Task.Delay(20);
        }
    }

    private async Task CommitAsync(MiniCluster cluster, int worker, TransactionSettings settings)
    {
        await using var client = await ConnectAsync(cluster, TreeName.Root);
        for (var i = 0; !_isEnding; i++)
        {
            var name = $"t{worker}-{i}";
            var create = new TreeOperation.Create($"/{name}", default);
            try
            {
                var transaction = await client.Transactions.BeginAsync(settings);
                if (await transaction.Tree("b", create).Tree("c", create)
                    .TryCommitAsync() is TransactionOutcome.Committed)
                {
                    _acknowledged.Enqueue(("b", name));
                    Interlocked.Increment(ref _progress[worker]);
                }
            }
            catch (Exception e) when (e is ConnectionLossException or TransactionRefusedException)
            {
                // The transaction has not started.
            }

            await Task.Delay(20);
        }
    }

    /// <summary>Waits until each kind of work has succeeded three more times.</summary>
    private async Task WaitForProgressAsync(MiniCluster cluster, Task load)
    {
        var before = _progress.ToArray();
        await Eventually.Is(
            () => load.IsFaulted || before.Index().All(b => Volatile.Read(ref _progress[b.Index]) >= b.Item + 3),
            () => $"{string.Join(' ', before)} became {string.Join(' ', _progress)}\n{cluster.Describe()}",
            Ensemble.TimeoutMilliseconds);
    }
}
