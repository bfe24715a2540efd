using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests transactions whose decision may have been lost with older data or with an acceptor's log.</summary>
[Trait("Tier", "Full")]
public sealed class LostDecisionTests
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [LongData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public async Task Transaction_stays_in_doubt_is_listed_and_measured_until_the_administrator_decides(
        CommitProtocol protocol)
    {
        await using var bank = await BankCluster.OpenAsync(
            change: c => c with { Replica = c.Replica with { SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=" } },
            servers: 1);
        var cluster = bank.Cluster;
        var transfer = BankCluster.Transfer(await bank.AllotAsync(), protocol, ("alice", -1), ("bob", 1));
        var id = TransactionId.Parse(transfer.Transaction);
        cluster[1].Services.GetRequiredService<TransactionHosts>().StopsRoleBefore = (machine, effect) =>
            effect is TransactionEffect.ForceLog && machine.Self.Kind != TransactionRoleKind.Participant;
        await cluster.WaitForLeaderAsync();
        await cluster[1].Grains.GetGrain<Contracts.Transactions.ITransactionGrain>(
            ServerGrainKey.Format(TreeName.Root, new(1))).SubmitTransaction(transfer, 0);
        await WaitAsync(async () => (await bank.LeadersHost(1).ListAsync(10)).Count(r => r.InDoubt) == 2);

        await cluster.StopAsync(1);
        var trees = Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees");
        if (protocol != CommitProtocol.PaxosCommit)
        {
            RestoredReplica.Mark(Path.Combine(trees, TreeName.Root));
        }
        else
        {
            Directory.Delete(Path.Combine(trees, ".acceptor"), recursive: true);
        }

        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await WaitAsync(async () => await bank.LeadersHost(1).Submissions.GetOutcomeAsync(id, 0)
            is { Status: TransactionStatus.InDoubt, Reason: TransactionReportCodec.LostDecision });
        await WaitAsync(async () => (await GkAsync("list", "--in-doubt")).Contains($"{id}", StringComparison.Ordinal));
        var replica = cluster[1].Services.GetRequiredService<TreeHosts>().Find(TreeName.Root)!.Replica!;
        await WaitAsync(() => Task.FromResult(replica.Latest?.OldestInDoubt is not null));

        Assert.Equal(
            $"{id} account.alice: committed by hand\n{id} account.bob: committed by hand\n",
            await GkAsync("resolve", $"{id}", "commit", "--yes"));

        await WaitAsync(() => Task.FromResult(
            (bank.BalanceOf("alice"), bank.BalanceOf("bob"), replica.Latest?.OldestInDoubt) is (99, 101, null)));
        await WaitAsync(async () => await GkAsync("list", "--in-doubt") == "no transactions in doubt\n");

        // Only in 3PC can a participant have learned the decision from another one, while the command was running.
        var (participants, bob) = (bank.LeadersHost(1).Participants, new ParticipantId("account.bob"));
        Assert.Equal(TransactionStatus.Refused, (await participants.ResolveAsync(id, bob, Decision.Abort)).Status);
        Assert.Equal(
            protocol == CommitProtocol.ThreePhase ? TransactionStatus.Committed : TransactionStatus.Refused,
            (await participants.ResolveAsync(id, bob, Decision.Commit)).Status);

        Task WaitAsync(Func<Task<bool>> holds) =>
            Eventually.Is(holds, () => $"{cluster[1].Log}", Ensemble.TimeoutMilliseconds);

        async Task<string> GkAsync(params string[] args) =>
            (await Gk.RunAsync(cluster.Address(["--auth", "digest:" + TreeBankCluster.Super, "tx", .. args]))).Output;
    }
}
