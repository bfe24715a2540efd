using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests required locks in transactions that the servers coordinate.</summary>
public sealed class CommitBarrierTests
{
    [Fact]
    public async Task Next_holder_waits_for_another_tree_although_the_program_and_the_coordinator_have_ended()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var account = (await bank.OpenAccountsAsync(1))[0];
        await using var program = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await using var next = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        var hosts = bank.Cluster.Running.Select(s => s.Services.GetRequiredService<TransactionHosts>()).ToList();
        hosts.ForEach(h => h.StopsRoleBefore = (machine, effect) =>
            machine.Self == TreeBankCluster.GetRole(TreeBankCluster.Right)
            && effect is TransactionEffect.ForceLog { Entry.Record: TransactionRecord.Decided });
        var held = await new DistributedLock(program, "/lock").AcquireAsync();
        var transaction = await program.Transactions.BeginAsync();
        using var cancel = new CancellationTokenSource();
        var committing = transaction.Require(held)
            .Tree(TreeBankCluster.Right, new TreeOperation.SetData(account, "7"u8.ToArray())).CommitAsync(cancel.Token);
        await Eventually.Is(async () => (await next.GetChildrenAsync("/lock")).Names.Count == 2, "the barrier");
        await cancel.CancelAsync();
        await Task.WhenAny(committing);
        await program.DisposeAsync();
        await bank.MoveLeadershipAsync("root");

        var barrier = "/lock/" + Assert.Single((await next.GetChildrenAsync("/lock")).Names);
        var acquiring = new DistributedLock(next, "/lock").AcquireAsync();
        Assert.False(await CommitBarrier.TryClearAsync(next, barrier, default));
        Assert.False(acquiring.IsCompleted);
        hosts.ForEach(h => h.StopsRoleBefore = null);
        await bank.MoveLeadershipAsync(TreeBankCluster.Right);

        await using var acquired = await acquiring.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
        Assert.Equal(7, Assert.Single(await bank.BalancesAsync(TreeBankCluster.Right, [account])));
    }
}
