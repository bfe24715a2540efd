using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests Paxos Commit while one acceptor is down, and another has a lower limit than the leader.</summary>
[Trait("Tier", "Full")]
public sealed class FullAcceptorTests
{
    [Fact]
    public async Task Paxos_Commit_is_refused_before_it_locks_or_runs_by_2PC()
    {
        await using var cluster = new MiniCluster(
            3,
            c => c with { Transactions = new() { MaxParties = c.Self.Value == 1 ? 16 : 1_000 } },
            withGrains: true);
        await cluster.StartAsync(2, 3);
        var leader = await cluster.WaitForLeaderAsync();
        await cluster.StartAsync(1);
        await cluster.WaitForLeaderAsync();
        await cluster.StopAsync(5 - leader);
        await using var client = await cluster.ConnectAsync([leader]);
        await client.CreateAsync("/n");
        var paxos = new TransactionSettings { Protocol = CommitProtocol.PaxosCommit };

        var refusal = await Assert.ThrowsAsync<TransactionRefusedException>(async () =>
        {
            for (var i = 0; i <= 16; i++)
            {
                await CommitAsync(await client.Transactions.BeginAsync(paxos with { Acceptors = 3 }));
            }
        });

        Assert.Contains("the acceptor of server 1 is full", refusal.Message, StringComparison.Ordinal);
        await client.SetDataAsync("/n", "free"u8.ToArray());
        var fallback = await client.Transactions.BeginAsync(paxos);
        Assert.Empty(fallback.Ticket.Sites);
        Assert.IsType<TransactionOutcome.Committed>(await CommitAsync(fallback));
        Assert.IsType<TransactionOutcome.Committed>(
            await CommitAsync(client.Transactions.Continue(fallback.Ticket, paxos)));

        static Task<TransactionOutcome> CommitAsync(TransactionBuilder transaction) =>
            transaction.Tree("root", new TreeOperation.SetData("/n", default)).TryCommitAsync();
    }
}
