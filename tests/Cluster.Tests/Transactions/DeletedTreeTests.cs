using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests trees that are deleted while they participate in transactions.</summary>
[Trait("Tier", "Full")]
public sealed class DeletedTreeTests
{
    [Fact]
    public async Task Only_forced_deletion_removes_a_tree_with_unfinished_transactions()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        await using var root = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await root.AddAuthAsync("digest", Encoding.ASCII.GetBytes(TreeBankCluster.Super));
        var directory = new TreeDirectory(root);
        var old = await AllotAsync(bank, TreeBankCluster.Right);
        await DeleteWhileDecidedAsync(bank, directory, CommitProtocol.TwoPhase);
        await directory.CreateAsync(TreeBankCluster.Right);
        await RunsAsync(bank, TreeBankCluster.Right);

        // The first incarnation of the new tree has the same number as that of the old one, but its transaction ids must differ.
        var next = await AllotAsync(bank, TreeBankCluster.Right);
        Assert.True(next.Home == old.Home && Math.Abs(next.Sequence - old.Sequence) > 1_000_000, $"{old} and {next}");
        await DeleteWhileDecidedAsync(bank, directory, CommitProtocol.PaxosCommit);
        await AssertExistingTreesAsync(bank);
    }

    // The right tree has voted Yes, but does not execute the commit.
    private static async Task DeleteWhileDecidedAsync(TreeBankCluster bank, TreeDirectory directory, CommitProtocol protocol)
    {
        var account = (await bank.OpenAccountsAsync(1))[0];
        var id = await bank.AllotAsync();
        foreach (var server in bank.Cluster.Running)
        {
            server.Services.GetRequiredService<TransactionHosts>().StopsRoleBefore = (machine, effect) =>
                machine.Id.ToString() == id.Transaction && machine.Self == TreeBankCluster.GetRole(TreeBankCluster.Right) && effect is TransactionEffect.ForceLog { Entry.Record: TransactionRecord.Decided };
        }

        Assert.Equal(TransactionStatus.Committed, (await bank.RunAsync(TreeBankCluster.Transfer(id, protocol, account))).Status);
        await Eventually.Is(
            () => bank.Cluster.Running.All(s => s.Services.GetRequiredService<TreeHosts>().Use.TreesInUse.SequenceEqual([TreeBankCluster.Right])),
            () => string.Join('\n', bank.Cluster.Running.Select(s => $"{s.Id}: {string.Join(' ', s.Services.GetRequiredService<TreeHosts>().Use.TreesInUse)}")),
            Ensemble.TimeoutMilliseconds);
        var refused = await Assert.ThrowsAsync<NotEmptyException>(() => directory.DeleteAsync(TreeBankCluster.Right));
        Assert.Contains("it has unfinished transactions", refused.Message, StringComparison.Ordinal);
        Assert.Contains(TreeBankCluster.Right, await directory.ListAsync());
        Assert.False(await IsOverAsync(bank, id.Transaction!));

        await directory.DeleteAsync(TreeBankCluster.Right, force: true);
        await Eventually.Is(() => IsOverAsync(bank, id.Transaction!), () => bank.Cluster.Describe(), Ensemble.TimeoutMilliseconds);
        var host = bank.HostOf(await bank.Cluster.WaitForLeaderAsync(), TreeName.Root);
        var lines = (await host.ShowAsync(TransactionId.Parse(id.Transaction!))).Where(l => l.Party == "coordinator").Select(l => l.What).ToList();
        Assert.Contains(
            "tree.right does not exist and is not contacted again: tree right, which keeps its records, is not in "
                + "'gk trees list'",
            lines);
        Assert.Contains("done: all that still exist have acknowledged", lines);
        Assert.Contains(
            bank.Cluster.Running, s => s.Log.ToString()!.Contains(
                $"Transaction {id.Transaction} is decided Commit, but tree.right does not exist",
                StringComparison.Ordinal));
        Assert.Equal(99, Assert.Single(await bank.BalancesAsync(TreeBankCluster.Left, [account])));
        await Eventually.Is(
            () => bank.Cluster.Running.All(s => s.Services.GetRequiredService<TreeHosts>() is { Use.TreesInUse.Count: 0 } trees && trees.Find(TreeBankCluster.Right) is null), () => bank.Cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await Eventually.Is(
            () => bank.Cluster.Ids.All(server => bank.HostOf(server, TreeBankCluster.Right) is null),
            () => "the host of the deleted tree remains");
    }

    // A tree must not be reported as deleted only because it does not run on a server: it may not have started yet. No
    // tree is reported as deleted while no server can confirm the deletion.
    private static async Task AssertExistingTreesAsync(TreeBankCluster bank)
    {
        var leader = await bank.Cluster.WaitForLeaderAsync();
        foreach (var server in bank.Cluster.Running)
        {
            var services = server.Services;
            foreach (var existence in new[] { services.GetRequiredService<TransactionHosts>().Existence, CheckerWithOnlyRoot(services) })
            {
                Assert.False(await existence.IsDeletedAsync(TreeBankCluster.Left));

                // Repeats the query, because no tree is reported as deleted if the leader does not answer in time.
                bool[] gone = [];
                await Eventually.Is(
                    async () => (gone = await Task.WhenAll(new[] { TreeBankCluster.Right, "never", "never", TreeBankCluster.Left, TreeName.Root }.Select(existence.IsDeletedAsync))).Any(g => g), "something is gone");
                Assert.Equal([true, true, true, false, false], gone);
            }

            var listed = await bank.Monitor(server.Id).ListTrees();
            Assert.Equal(server.Id == leader ? [TreeBankCluster.Left] : null, listed);
        }

        foreach (var dying in bank.Cluster.Ids.Where(i => i != leader).ToList())
        {
            await bank.Cluster.KillAsync(dying);
        }

        Assert.False(await bank.Cluster[leader].Services.GetRequiredService<TransactionHosts>().Existence.IsDeletedAsync("never"));
    }

    // Uses a separate list of trees. If a tree were removed from the server's own list, the server would start that tree a second time.
    private static TreeExistenceChecker CheckerWithOnlyRoot(IServiceProvider services)
    {
        var (options, running) = (services.GetRequiredService<GrainKeeperServerOptions>(), services.GetRequiredService<TreeHosts>());
        var trees = new TreeHosts(options) { ReplicaStarted = running.ReplicaStarted };
        trees.Add(running.Find(TreeName.Root)!);
        return new TreeExistenceChecker(
            options.Self, trees, services.GetRequiredService<IGrainFactory>(), services.GetRequiredService<IPeerLiveness>(), services.GetRequiredService<TransactionHosts>().CallTimeout, NullLogger.Instance);
    }

    // The leader, and with it the coordinator, may have changed.
    private static async Task<bool> IsOverAsync(TreeBankCluster bank, string id) =>
        (await bank.HostOf(await bank.Cluster.WaitForLeaderAsync(), TreeName.Root).ListAsync(10_000)).Any(p => p.Party == "coordinator" && p.Transaction == id && p.Finished);

    private static async Task<TransactionId> AllotAsync(TreeBankCluster bank, string homeTree)
    {
        TransactionAnswer? answer = null;
        await Eventually.Is(
            async () =>
            {
                var transactionGrain = bank.Cluster.Running.First().Grains.GetGrain<ITransactionGrain>(ServerGrainKey.Format(homeTree, new ServerId(await bank.Cluster.WaitForLeaderAsync(homeTree))));
                return (answer = await transactionGrain.AllotTransaction()).Status == TransactionStatus.Allotted;
            },
            () => $"{answer}\n{bank.Cluster.Describe(homeTree)}",
            Ensemble.TimeoutMilliseconds);
        return TransactionId.Parse(answer!.Transaction!);
    }

    private static async Task RunsAsync(TreeBankCluster bank, string tree)
    {
        await Eventually.Is(async () => (await bank.Cluster.StatusAsync()).All(s => s.Trees.Contains(tree)), () => bank.Cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await bank.Cluster.WaitForLeaderAsync(tree);
    }
}
