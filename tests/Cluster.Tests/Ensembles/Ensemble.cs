using GrainKeeper.Client;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Common operations and conditions for tests with an ensemble.</summary>
internal static class Ensemble
{
    /// <summary>The timeout for events that the ensemble triggers by itself. Only a failing test waits this long.</summary>
    public const int TimeoutMilliseconds = 60_000;

    public static async Task<MiniCluster> StartAsync(int servers, Func<ServerConfiguration, ServerConfiguration>? change = null)
    {
        var cluster = new MiniCluster(servers, change, withGrains: true);
        try
        {
            await cluster.StartAsync([.. cluster.Ids]);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    public static ServerConfiguration WithObserver(this ServerConfiguration configuration, int id) =>
        configuration with { Servers = [.. configuration.Servers.Select(s => s.Id.Value == id ? s with { Role = MemberRole.Observer } : s)] };

    /// <summary>Waits until one running server leads, all other running servers follow or observe it, and all of them serve.</summary>
    /// <param name="cluster">The ensemble.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="among">The servers to consider; null for all running servers.</param>
    /// <returns>The leader.</returns>
    public static async Task<int> WaitForLeaderAsync(this MiniCluster cluster, string tree = TreeName.Root, IEnumerable<int>? among = null)
    {
        int? leader = null;
        await Eventually.Is(
            async () =>
            {
                var all = (await cluster.StatusAsync(tree)).Where(s => among?.Contains(s.Server) ?? true).ToArray();
                leader = all.FirstOrDefault(s => s.Role == ServerRole.Leading)?.Server;
                return leader is not null && all.All(s => s.Leader == leader && s.Phase == ServerPhase.Broadcast && (s.Role == ServerRole.Leading) == (s.Server == leader));
            },
            () => cluster.Describe(tree),
            TimeoutMilliseconds);
        return leader!.Value;
    }

    /// <summary>Returns the status of every running server, ordered by id.</summary>
    public static Task<ServerStatus[]> StatusAsync(this MiniCluster cluster, string tree = TreeName.Root) =>
        Task.WhenAll(cluster.Running.Select(s => s.StatusAsync(tree)));

    public static string Describe(this MiniCluster cluster, string tree = TreeName.Root) => string.Join(
        Environment.NewLine,
        cluster.Running.Select(s => $"--- {s.Id}: {s.StatusAsync(tree).ContinueWith(Text, TaskScheduler.Default).Result}{Environment.NewLine}{s.Log}"));

    /// <summary>Waits until all running servers have applied the same history without uncommitted transactions.</summary>
    public static Task WaitUntilSynchronizedAsync(this MiniCluster cluster, string tree = TreeName.Root) => Eventually.Is(
        async () =>
        {
            var all = await cluster.StatusAsync(tree);
            return all.All(s => s.Phase == ServerPhase.Broadcast && s.LastZxid == all[0].LastZxid && s.LastCommitted == s.LastZxid && s.Nodes == all[0].Nodes);
        },
        () => cluster.Describe(tree),
        TimeoutMilliseconds);

    /// <summary>Calls the transaction coordinator on the root tree's leader, and retries until it returns an outcome.</summary>
    public static async Task<TransactionAnswer> CallCoordinatorAsync(this MiniCluster cluster, Func<ITransactionGrain, Task<TransactionAnswer>> call)
    {
        TransactionAnswer? answer = null;
        await Eventually.Is(
            async () =>
            {
                var server = cluster.Running.First();
                if (server.Services.GetRequiredService<TransactionHosts>().LeaderOf(TreeName.Root) is not { } leader)
                {
                    return false;
                }

                try
                {
                    answer = await call(server.Grains.GetGrain<ITransactionGrain>(ServerGrainKey.Format(TreeName.Root, leader))).WaitAsync(TimeSpan.FromSeconds(3));
                }
                catch (Exception e) when (e is not Xunit.Sdk.XunitException)
                {
                    return false;
                }

                return answer.Status is not (TransactionStatus.NotLeader or TransactionStatus.Running or TransactionStatus.InDoubt);
            },
            () => $"last answer: {answer}\n{cluster.Describe()}",
            TimeoutMilliseconds);
        return answer!;
    }

    /// <summary>Opens a session through the gateways of the given servers.</summary>
    public static Task<GrainKeeperClient> ConnectAsync(
        this MiniCluster cluster, IEnumerable<int> servers, string tree = TreeName.Root, int sessionTimeout = 30_000, int timeout = TimeoutMilliseconds, int writesInFlight = 128, ReadConsistency consistency = ReadConsistency.Sequential)
    {
        return GrainKeeperClient.ConnectAsync(cluster.ClientOf([.. servers]) with
        {
            Tree = tree,
            SessionTimeout = TimeSpan.FromMilliseconds(sessionTimeout),
            AttemptTimeout = TimeSpan.FromMilliseconds(Math.Min(timeout, 10_000)),
            ConnectTimeout = TimeSpan.FromMilliseconds(timeout),
            MaxWritesInFlight = writesInFlight,
            ReadConsistency = consistency,
        });
    }

    public static Task<GrainKeeperClient> ConnectAsync(this MiniCluster cluster, int server, string tree = TreeName.Root) => cluster.ConnectAsync([server], tree);

    /// <summary>Returns the names of a node's children on one server, sorted.</summary>
    public static async Task<string[]> ChildrenAsync(this MiniCluster cluster, int server, string path, string tree = TreeName.Root)
    {
        await using var client = await cluster.ConnectAsync(server, tree);
        await client.SyncAsync(path);
        return [.. (await client.GetChildrenAsync(path)).Names.Order(StringComparer.Ordinal)];
    }

    private static string Text(Task<ServerStatus> status) => status.IsCompletedSuccessfully ? status.Result.ToString() : status.Exception!.GetBaseException().Message;
}
