using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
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
        StopRight<TransactionRecord.Decided>(bank);
        var held = await new DistributedLock(program, "/lock").AcquireAsync();
        var transaction = await program.Transactions.BeginAsync();
        using var cancel = new CancellationTokenSource();
        var committing = transaction.Require(held)
            .Tree(TreeBankCluster.Right, new TreeOperation.SetData(account, "7"u8.ToArray()))
            .TryCommitAsync(cancel.Token);
        await Eventually.Is(async () => (await next.GetChildrenAsync("/lock")).Names.Count == 2, "the barrier");
        await cancel.CancelAsync();
        await Task.WhenAny(committing);
        await program.DisposeAsync();
        await bank.MoveLeadershipAsync("root");

        var barrier = "/lock/" + Assert.Single((await next.GetChildrenAsync("/lock")).Names);
        var acquiring = new DistributedLock(next, "/lock").AcquireAsync();
        Assert.False(await CommitBarrier.TryClearAsync(next, barrier, default));
        Assert.False(acquiring.IsCompleted);
        await ResumeRightAsync(bank);

        await using var acquired = await acquiring.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
        Assert.Equal(7, Assert.Single(await bank.BalancesAsync(TreeBankCluster.Right, [account])));
    }

    [Theory]
    [InlineData("root")]
    [InlineData(TreeBankCluster.Left)]
    [Trait("Tier", "Full")]
    public async Task Servers_delete_the_barrier_of_a_program_that_has_ended(string home)
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        await using var program = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await using var observer = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await observer.CreateAsync("/lock");
        StopRight<TransactionRecord.Decided>(bank);
        var held = await new DistributedLock(program, "/lock").AcquireAsync();
        var transaction = await program.Transactions.BeginAsync(new() { Home = home });
        using var cancel = new CancellationTokenSource();
        var committing = transaction.Require(held)
            .Tree(TreeBankCluster.Right, new TreeOperation.Create("/invoice", default)).TryCommitAsync(cancel.Token);
        await Eventually.Is(async () => await CountAsync() == 2, "the barrier");
        await cancel.CancelAsync();
        await Task.WhenAny(committing);
        Assert.True(held.Lost.IsCancellationRequested);
        await program.DisposeAsync();
        await bank.MoveLeadershipAsync("root");
        await Eventually.Is(
            () => bank.Cluster.Running.Any(
                s => s.Log.Contains($"The lock /lock in tree root waits for transaction {transaction.Id}")),
            () => bank.Cluster.Tails,
            Ensemble.TimeoutMilliseconds);
        Assert.Equal(1, await CountAsync());

        await ResumeRightAsync(bank);
        await Eventually.Is(async () => await CountAsync() == 0, "the deletion of the barrier");

        async Task<int> CountAsync() => (await observer.GetChildrenAsync("/lock")).Names.Count;
    }

    [Theory]
    [Trait("Tier", "Full")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Barrier_whose_home_tree_was_deleted_ends_when_the_participants_have_finished(bool isCreatedAgain)
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var account = (await bank.OpenAccountsAsync(1))[0];
        await using var program = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await using var next = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await next.AddAuthAsync("digest", Encoding.ASCII.GetBytes(TreeBankCluster.Super));
        StopRight<TransactionRecord.Decided>(bank);
        var held = await new DistributedLock(program, "/lock").AcquireAsync();
        var transaction = await program.Transactions.BeginAsync(new() { Home = TreeBankCluster.Left });
        using var cancel = new CancellationTokenSource();
        var committing = transaction.Require(held)
            .Tree(TreeBankCluster.Right, new TreeOperation.SetData(account, "7"u8.ToArray()))
            .TryCommitAsync(cancel.Token);
        await Eventually.Is(async () => (await next.GetChildrenAsync("/lock")).Names.Count == 2, "the barrier");
        await cancel.CancelAsync();
        await Task.WhenAny(committing);
        await program.DisposeAsync();
        await new TreeDirectory(next).DeleteAsync(TreeBankCluster.Left, force: true);
        if (isCreatedAgain)
        {
            await new TreeDirectory(next).CreateAsync(TreeBankCluster.Left);
            await bank.Cluster.WaitForLeaderAsync(TreeBankCluster.Left);
        }

        // The check has run when it reports a transaction without participants.
        var (unknown, finished) = (new TransactionId(TreeBankCluster.Left, 1, 1), new List<TransactionId>());
        var trees = bank.Cluster.Running.First().Services.GetRequiredService<TreeHosts>();
        await Eventually.Is(
            async () =>
            {
                await new DeletedHomeCheck(trees, finished.Add)
                    .CheckAsync([unknown, TransactionId.Parse(transaction.Id), new("root", 1, 1)]);
                return finished.Count > 0;
            },
            "the check",
            Ensemble.TimeoutMilliseconds);
        Assert.Equal([unknown], finished);

        await ResumeRightAsync(bank);
        var acquiring = new DistributedLock(next, "/lock").AcquireAsync();
        var resolve = bank.Cluster.Address(
            "--auth", "digest:" + TreeBankCluster.Super, "tx", "resolve", transaction.Id, "commit", "--yes");
        await Eventually.Is(
            async () => acquiring.IsCompleted || (await Gk.RunAsync(resolve)).Code == 0,
            "the manual decision",
            Ensemble.TimeoutMilliseconds);

        await using var acquired = await acquiring.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
        Assert.Equal(7, Assert.Single(await bank.BalancesAsync(TreeBankCluster.Right, [account])));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Contender_learns_that_the_lock_is_busy_while_its_holder_is_prepared()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        await using var program = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        await using var other = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        StopRight<TransactionRecord.Prepared>(bank);
        await using var held = await new DistributedLock(program, "/lock").AcquireAsync();
        var committing = (await program.Transactions.BeginAsync()).Require(held)
            .Tree(TreeBankCluster.Right, new TreeOperation.Create("/invoice", default)).TryCommitAsync();
        await Eventually.Is(
            async () => (await other.Transactions.ListAsync()).Transactions.SelectMany(t => t.Parties)
                .Any(p => p is { Party: "tree.root", InDoubt: true }),
            "the vote of the lock's tree");

        Assert.Null(await new DistributedLock(other, "/lock").TryAcquireAsync(TimeSpan.Zero));
        Assert.False(committing.IsCompleted);
        await ResumeRightAsync(bank);
        await committing;
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Session_reads_its_own_transactions_through_each_server_and_with_each_protocol()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        foreach (var server in bank.Cluster.Ids)
        {
            await using var client = await bank.Cluster.ConnectAsync([server]);
            for (var i = 0; i < 45; i++)
            {
                var create = new TreeOperation.Create($"/{server}-{i}", default);
                var transaction = await client.Transactions.BeginAsync(
                    new() { Protocol = (CommitProtocol)((i % 3) + 1), Home = TreeBankCluster.Left });
                await transaction.Tree("root", create).Tree(TreeBankCluster.Right, create).CommitOrThrowAsync();
                Assert.NotNull(await client.ExistsAsync(create.Path));
            }
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Commit_waits_for_another_tree_unless_the_setting_is_false()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        await using var client = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
        var create = new TreeOperation.Create("/invoice", "7"u8.ToArray());
        StopRight<TransactionRecord.Decided>(bank);
        var first = await client.Transactions.BeginAsync(new() { WaitForParticipants = false });
        await first.Tree("root", create).Tree(TreeBankCluster.Right, create).CommitOrThrowAsync();

        var waiting = client.Transactions
            .Continue(first.Ticket, new() { Timeout = TimeSpan.FromSeconds(1) })
            .Tree("root", create).Tree(TreeBankCluster.Right, create);
        Assert.IsType<TransactionOutcome.InDoubt>(await waiting.TryCommitAsync());
        await ResumeRightAsync(bank);
        await Eventually.Is(async () => await waiting.TryCommitAsync() is TransactionOutcome.Committed, "the commit");
        Assert.Equal(7, Assert.Single(await bank.BalancesAsync(TreeBankCluster.Right, [create.Path])));
    }

    private static List<TransactionHosts> HostsOf(TreeBankCluster bank) =>
        [.. bank.Cluster.Running.Select(s => s.Services.GetRequiredService<TransactionHosts>())];

    private static void StopRight<TRecord>(TreeBankCluster bank) =>
        HostsOf(bank).ForEach(h => h.StopsRoleBefore = (machine, effect) =>
            machine.Self == TreeBankCluster.GetRole(TreeBankCluster.Right)
            && effect is TransactionEffect.ForceLog { Entry.Record: TRecord });

    private static Task<int> ResumeRightAsync(TreeBankCluster bank)
    {
        HostsOf(bank).ForEach(h => h.StopsRoleBefore = null);
        return bank.MoveLeadershipAsync(TreeBankCluster.Right);
    }
}
