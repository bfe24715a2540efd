using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests trees as participants, on real silos.</summary>
[Trait("Tier", "Full")]
public sealed class TreeTransactionTests
{
    [Fact]
    public async Task Commit_writes_one_transaction_per_tree_and_abort_changes_nothing()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        await using var left = await bank.Cluster.ConnectAsync(1, TreeBankCluster.Left);
        await using var right = await bank.Cluster.ConnectAsync(1, TreeBankCluster.Right);
        foreach (var protocol in Enum.GetValues<CommitProtocol>())
        {
            var (a, b) = ($"/{protocol}-a", $"/{protocol}-b");
            await left.TryMultiAsync([new TreeOperation.Create(a, default), new TreeOperation.Create(b, default)]);
            await right.CreateAsync(a);
            var events = new ConcurrentQueue<WatchEvent>();
            await left.GetDataAsync(a, events.Enqueue);
            await left.GetDataAsync(b, events.Enqueue);

            var refused = await bank.RunAsync(TreeBankCluster.Submission(await bank.AllotAsync(), protocol, TreeBankCluster.Set((a, "no", 0)), TreeBankCluster.Set((a, "no", 7))));
            Assert.Equal(TransactionStatus.Aborted, refused.Status);
            Assert.Equal(new TransactionNo("tree.right", $"operation 1 on {a}: BadVersion"), Assert.Single(refused.Votes));
            await bank.SettleAsync();
            Assert.Empty(events);

            var done = await bank.RunAsync(TreeBankCluster.Submission(await bank.AllotAsync(), protocol, TreeBankCluster.Set((a, "1", 0), (b, "2", 0)), TreeBankCluster.Set((a, "3", 0))));
            Assert.Equal(TransactionStatus.Committed, done.Status);
            await bank.SettleAsync();
            await left.SyncAsync();
            await right.SyncAsync();
            var (first, second, third) = (await left.GetDataAsync(a), await left.GetDataAsync(b), await right.GetDataAsync(a));
            Assert.Equal(["1", "2", "3"], new[] { first, second, third }.Select(n => Encoding.UTF8.GetString(n.Data.Span)));
            Assert.Equal((1, 1, 1), (first.Stat.Version, second.Stat.Version, third.Stat.Version));
            Assert.Equal(first.Stat.Mzxid, second.Stat.Mzxid);
            await Eventually.Is(() => events.Count >= 2, () => $"{events.Count} events");
            Assert.Equal(
                [(WatchEventType.NodeDataChanged, a, first.Stat.Mzxid), (WatchEventType.NodeDataChanged, b, first.Stat.Mzxid)],
                events.Select(e => (e.Type, e.Path, e.Zxid < 0 ? first.Stat.Mzxid : e.Zxid)).OrderBy(e => e.Path));

            // A tree without operations still participates.
            var half = await bank.RunAsync(TreeBankCluster.Submission(await bank.AllotAsync(), protocol, TreeBankCluster.Set(), TreeBankCluster.Set((a, "4", 1))));
            Assert.Equal(TransactionStatus.Committed, half.Status);
            await bank.SettleAsync();
        }
    }

    [Fact]
    public async Task Transaction_operations_run_only_with_credentials_that_the_server_verified()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        await using var left = await bank.Cluster.ConnectAsync(1, TreeBankCluster.Left);
        await left.AddAuthAsync("digest", Encoding.ASCII.GetBytes("bob:secret"));
        await left.CreateAsync("/bobs", acl: new AclList([new AclEntry(Permissions.All, "auth", "")]));
        await using var right = await bank.Cluster.ConnectAsync(1, TreeBankCluster.Right);
        await right.CreateAsync("/n");
        var list = TreeBankCluster.Set(("/bobs", "x", -1));
        async Task<TransactionAnswer> RunAsync(byte[] operations, params TransactionProof[] transactionProof) => await bank.RunAsync(
            TreeBankCluster.Submission(await bank.AllotAsync(), CommitProtocol.TwoPhase, operations, TreeBankCluster.Set(("/n", "x", -1))) with { Proofs = transactionProof });

        var nobody = await RunAsync(list);
        Assert.Equal((TransactionStatus.Aborted, "operation 1 on /bobs: NoAuth"), (nobody.Status, Assert.Single(nobody.Votes).Reason));
        var other = await RunAsync(list, new TransactionProof("digest", Encoding.ASCII.GetBytes("bob:guess")));
        Assert.Equal((TransactionStatus.Aborted, "operation 1 on /bobs: NoAuth"), (other.Status, Assert.Single(other.Votes).Reason));
        Assert.Equal(TransactionStatus.Committed, (await RunAsync(list, new TransactionProof("digest", Encoding.ASCII.GetBytes("bob:secret")))).Status);
        Assert.Equal(TransactionStatus.Committed, (await RunAsync(list, new TransactionProof("digest", Encoding.ASCII.GetBytes(TreeBankCluster.Super)))).Status);

        // Rejects identities that the caller has added itself, schemes that prove nothing without a connection to the server, and credentials that are too long.
        Assert.Equal(TransactionStatus.Refused, (await RunAsync(TreeOperations.Encode(Credentials.Server, list))).Status);
        Assert.Equal(TransactionStatus.Refused, (await RunAsync(list, new TransactionProof("super", []))).Status);
        Assert.Equal(TransactionStatus.Refused, (await RunAsync(list, new TransactionProof("x509", Encoding.ASCII.GetBytes("CN=bob")))).Status);
        Assert.Equal(TransactionStatus.Refused, (await RunAsync(list, new TransactionProof("digest", new byte[TransactionProof.MaxLength + 1]))).Status);
        Assert.Equal(TransactionStatus.Refused, (await RunAsync(list, [.. Enumerable.Repeat(new TransactionProof("digest", [1]), TransactionProof.MaxCount + 1)])).Status);
        await bank.SettleAsync();
        await left.SyncAsync();
        Assert.Equal(2, (await left.GetDataAsync("/bobs")).Stat.Version);
    }

    [Fact]
    public async Task Transaction_in_doubt_keeps_its_locks_across_leader_changes_and_restarts()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var account = (await bank.OpenAccountsAsync(2))[0];
        var coordinatorId = await bank.Cluster.WaitForLeaderAsync();
        var id = await bank.AllotAsync();
        bank.Cluster[coordinatorId].Services.GetRequiredService<TransactionHosts>().StopsRoleBefore = (machine, effect) =>
            machine.Self.Kind == TransactionRoleKind.Coordinator && machine.Id.ToString() == id.Transaction && effect is TransactionEffect.ForceLog;
        await bank.GetCoordinator(coordinatorId).SubmitTransaction(TreeBankCluster.Transfer(id, CommitProtocol.TwoPhase, account), 0);
        await IsInDoubtAsync(bank, id.Transaction!, account);
        await HoldsAsync(bank, account);

        // A new leader of the tree restores the transaction from its log, and the state machine of the previous leader can no longer release its locks. A restarted server restores it from its disk.
        var before = (await bank.Cluster.StatusAsync(TreeBankCluster.Left)).Max(s => s.CurrentEpoch);
        var leader = await bank.MoveLeadershipAsync(TreeBankCluster.Left);
        var resource = bank.Cluster[leader].Services.GetRequiredService<TreeHosts>().Find(TreeBankCluster.Left)!.Replica!.TransactionLogClient;
        await Assert.ThrowsAsync<InvalidOperationException>(() => resource.UndoAsync(TransactionId.Parse(id.Transaction!), before, default));
        await IsInDoubtAsync(bank, id.Transaction!, account);
        var restarted = bank.Cluster.Ids.Last(s => s != coordinatorId);
        await bank.Cluster.KillAsync(restarted);
        await bank.Cluster.StartAsync(restarted);
        await bank.Cluster.WaitForFullMeshAsync();
        await bank.Cluster.WaitForLeaderAsync(TreeBankCluster.Left);
        await IsInDoubtAsync(bank, id.Transaction!, account);
        await HoldsAsync(bank, account);

        // The coordinator's next incarnation has no record of a decision.
        await bank.MoveLeadershipAsync(TreeName.Root);
        await bank.SettleAsync();
        Assert.All(await Task.WhenAll(bank.Cluster.Ids.Select(s => bank.Monitor(s).ListInDoubt(100, TreeBankCluster.Administrator))), Assert.Empty);
        await using var client = await bank.Cluster.ConnectAsync(bank.Cluster.Ids, TreeBankCluster.Left);
        await client.SetDataAsync(account, Encoding.ASCII.GetBytes("7"), version: 0);
        Assert.Equal(100, Assert.Single(await bank.BalancesAsync(TreeBankCluster.Right, [account])));
    }

    // Every server reports the transaction: the leader from the state machine, the others from their own copy of the tree. Only the administrator sees the paths.
    private static async Task IsInDoubtAsync(TreeBankCluster bank, string id, string account)
    {
        InDoubtSummary[][] lists = [];
        await Eventually.Is(
            async () =>
            {
                try
                {
                    lists = await Task.WhenAll(bank.Cluster.Ids.Select(s => bank.Monitor(s).ListInDoubt(100, TreeBankCluster.Administrator)));
                }
                catch (Exception e) when (e is OrleansException or TimeoutException)
                {
                    // The server has just been restarted.
                    return false;
                }

                return lists.All(l => l.Length == 2);
            },
            () => string.Join('\n', lists.Select(l => l.Length)) + bank.Cluster.Describe(TreeBankCluster.Left),
            Ensemble.TimeoutMilliseconds);
        Assert.All(lists.Zip(bank.Cluster.Ids), l =>
        {
            Assert.Equal(
                [(id, TreeBankCluster.Left, l.Second, 1, ""), (id, TreeBankCluster.Right, l.Second, 1, "")], l.First.Select(t => (t.Transaction, t.Tree, t.Server, t.Protocol, t.Decision)));
            Assert.All(l.First, t => Assert.Equal(["tree.left", "tree.right"], t.Participants));
            Assert.All(l.First, t => Assert.Equal([account], t.Paths));
        });
        Assert.All(await bank.Monitor(1).ListInDoubt(100, [new TransactionProof("digest", Encoding.ASCII.GetBytes("super:guess"))]), t => Assert.Empty(t.Paths));
        var signer = bank.Cluster[1].Services.GetRequiredService<DelegatedCredentialsSigner>();
        var monitor = bank.Cluster[1].Grains.GetGrain<IServerMonitorGrain>("root/1");
        LoggedTransactions[] logged =
        [
            await bank.Monitor(1).ListLogged(100, TreeBankCluster.Administrator),
            await bank.Monitor(1).ListLogged(100, []),
            (await monitor.ListTransactions(signer.Create(new(1), Credentials.Server), 100))!.Logged,
            (await monitor.ListTransactions(signer.Create(new(1), Credentials.None), 100))!.Logged,
        ];
        Assert.Equal([true, false, true, false], logged.Select(l => l.Parties.Any(p => p.Locks.Contains(account))));
        var leader = await bank.Cluster.WaitForLeaderAsync(TreeBankCluster.Left);
        await Eventually.Is(
            async () => (await bank.Monitor(leader).ListTransactions(100)).Any(t => t is { InDoubt: true, Finished: false, Party: "tree.left" } && t.Transaction == id),
            () => bank.Cluster.Describe(TreeBankCluster.Left));
    }

    // Reads return the old data. A write waits, and then fails without any effect. Other paths are not locked.
    private static async Task HoldsAsync(TreeBankCluster bank, string account)
    {
        await using var client = await bank.Cluster.ConnectAsync(bank.Cluster.Ids, TreeBankCluster.Left);
        await client.SyncAsync();
        Assert.Equal("100", Encoding.ASCII.GetString((await client.GetDataAsync(account)).Data.Span));
        var clock = Stopwatch.StartNew();
        using var running = new StallMeter();
        await Assert.ThrowsAsync<OperationTimeoutException>(() => client.SetDataAsync(account, Encoding.ASCII.GetBytes("0")));
        Assert.True(clock.ElapsedMilliseconds >= TreeBankCluster.LockWait - 50);
        Assert.InRange(running.Elapsed.TotalMilliseconds, 0, TreeBankCluster.LockWait + 5_000);
        var free = account[..^1] + "2";
        await client.SetDataAsync(free, Encoding.ASCII.GetBytes("50"));
        Assert.Equal((0, "100"), ((await client.GetDataAsync(account)).Stat.Version, Encoding.ASCII.GetString((await client.GetDataAsync(account)).Data.Span)));
    }
}
