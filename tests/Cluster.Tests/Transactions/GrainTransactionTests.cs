using System.Diagnostics;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests transfers between accounts that are users' grains, on real silos.</summary>
public sealed class GrainTransactionTests
{
    private static readonly int Stride = TestDepth.Of(gate: 3, whole: 1);

    [Fact]
    public async Task Transfers_commit_or_abort_under_each_protocol_and_forged_calls_are_rejected()
    {
        await using var bankCluster = await BankCluster.OpenAsync();
        foreach (var protocol in Enum.GetValues<CommitProtocol>())
        {
            // An account votes ReadOnly for the amount 0.
            var before = bankCluster.BalanceOf("alice");
            var done = await bankCluster.RunAsync(BankCluster.Transfer(await bankCluster.AllotAsync(), protocol, ("alice", -10), ("bob", 10), ("carol", 0)));
            Assert.Equal(TransactionStatus.Committed, done.Status);
            await bankCluster.SettleAsync();
            Assert.Equal(before - 10, bankCluster.BalanceOf("alice"));
            var refused = await bankCluster.RunAsync(BankCluster.Transfer(await bankCluster.AllotAsync(), protocol, ("alice", -1_000), ("bob", 1_000)));
            Assert.Equal((TransactionStatus.Aborted, "account.alice"), (refused.Status, Assert.Single(refused.Votes).Participant));
        }

        await bankCluster.SettleAsync();
        Assert.Equal([70, 130], new[] { bankCluster.BalanceOf("alice"), bankCluster.BalanceOf("bob") });

        // A client of a gateway can call these grains, but has no valid proof.
        var grains = bankCluster.Cluster.Running.First().Grains;
        var leader = await bankCluster.Cluster.WaitForLeaderAsync();
        var key = ServerGrainKey.Format(TreeName.Root, new ServerId(leader));
        var forged = new ParticipantCall("account.alice", "root:1:1", Guid.Empty, new byte[32]);
        await Assert.ThrowsAsync<UnauthorizedAccessException>(() => grains.GetGrain<IAccountGrain>("alice").ApplyTransaction(forged, "1000"u8.ToArray()));
        var signer = bankCluster.Cluster[leader].Services.GetRequiredService<ParticipantCallSigner>();
        await Assert.ThrowsAsync<UnauthorizedAccessException>(() => grains.GetGrain<IAccountGrain>("alice")
            .ApplyTransaction(signer.Call("account.bob", "root:1:1"), "1000"u8.ToArray()));
        Assert.Equal(TransactionStatus.Refused, (await grains.GetGrain<ITransactionGrain>(key).HoldTransactions(new ParticipantClaim(forged, Guid.NewGuid(), true, []))).Status);
        Assert.Equal(PeerBatchOutcome.Refused, await grains.GetGrain<ITransactionGrain>(key).DeliverCommitBatch(new CommitBatch(1, 1, 0, [], new byte[32])));
        Assert.Equal(PeerBatchOutcome.Refused, await grains.GetGrain<IAcceptorGrain>(key).DeliverCommitBatch(new CommitBatch(1, 1, 0, [], new byte[32])));
        Assert.Equal(TransactionStatus.Refused, (await grains.GetGrain<ITransactionGrain>(key).ResolveTransaction("root:1:1", "account.alice", true, [new TransactionProof("digest", "super:guess"u8.ToArray())])).Status);
        Assert.Equal(70, bankCluster.BalanceOf("alice"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Grain_holds_a_batch_back_whose_predecessor_is_missing()
    {
        await using var bankCluster = await BankCluster.OpenAsync();
        var leader = bankCluster.Cluster[await bankCluster.Cluster.WaitForLeaderAsync()];
        var options = leader.Services.GetRequiredService<GrainKeeperServerOptions>();
        var signer = new PeerLinkSigner(options.Replica.Secret, options.ClusterId, TreeName.Root, "commit");
        var wrap = new CommitBatchAuthenticator(options.Self, signer).WrapperFor(options.Self);
        var grain = leader.Grains.GetGrain<ITransactionGrain>(ServerGrainKey.Format(TreeName.Root, options.Self));

        // A slow machine can only lengthen these times.
        for (var i = 0; i < 5; i++)
        {
            var (lost, began) = (wrap(0, []), Stopwatch.GetTimestamp());
            var outcome = await grain.DeliverCommitBatch(wrap(0, []) with { After = lost.Number });
            Assert.InRange(Stopwatch.GetElapsedTime(began).TotalMilliseconds, 25, double.MaxValue);
            Assert.NotEqual(PeerBatchOutcome.Refused, outcome);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Commit_is_stored_if_the_write_fails_while_a_repeated_call_waits()
    {
        await using var bankCluster = await BankCluster.OpenAsync();
        var (writes, failingReads) = (0, 0);
        bankCluster.Storage.BeforeAccess = async (account, isWrite) =>
        {
            if (account == "alice" && isWrite && Interlocked.Increment(ref writes) == 1)
            {
                await Eventually.Is(() => bankCluster.ApplyCalls.Count(a => a == "alice") > 1, "the repeated call");
                Volatile.Write(ref failingReads, 1);
                throw new IOException("the storage is unreachable");
            }

            if (account == "alice" && !isWrite && Interlocked.Exchange(ref failingReads, 0) > 0)
            {
                throw new IOException("the storage is still unreachable");
            }
        };

        var done = await bankCluster.RunAsync(BankCluster.Transfer(await bankCluster.AllotAsync(), CommitProtocol.TwoPhase, ("alice", -10), ("bob", 10)));
        await bankCluster.SettleAsync();

        Assert.Equal((TransactionStatus.Committed, 90, 110), (done.Status, bankCluster.BalanceOf("alice"), bankCluster.BalanceOf("bob")));
    }

    /// <summary>
    /// The silo that hosts the coordinator, the participants' state machines and an acceptor crashes before each effect of the coordinator in turn. The next leader continues the transaction. A
    /// PostgreSQL database participates.
    /// </summary>
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [LongData(CommitProtocol.PaxosCommit)]
    [Trait("Tier", "Full")]
    public async Task Transfers_stay_atomic_when_the_coordinators_silo_crashes_at_any_protocol_step(CommitProtocol protocol)
    {
        await using var database = await BankDatabase.OpenAsync();
        await using var bankCluster = await BankCluster.OpenAsync(database);
        var disturbed = 0;
        for (var step = 1; ; step += Stride)
        {
            var leader = await bankCluster.Cluster.WaitForLeaderAsync();
            var epoch = (await bankCluster.Cluster[leader].StatusAsync()).CurrentEpoch;
            var servers = bankCluster.Cluster[leader].Services.GetRequiredService<TransactionHosts>();
            var id = await bankCluster.AllotAsync();
            var (left, gate, armed) = (step, new Lock(), true);
            var own = TransactionId.Parse(id.Transaction!);
            var dead = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            servers.CrashesBefore = (machine, _) =>
            {
                lock (gate)
                {
                    // The coordinator of the previous transaction may still exchange messages with its acceptors.
                    if (!armed || machine.Id != own || machine.Self.Kind != TransactionRoleKind.Coordinator || --left != 0)
                    {
                        return false;
                    }

                    dead.TrySetResult();
                    return true;
                }
            };
            var before = BankCluster.Accounts.ToDictionary(a => a, bankCluster.BalanceOf);
            var vault = await database.VaultAsync();
            var submission = BankCluster.WithVault(BankCluster.Transfer(id, protocol, ("alice", -1), ("bob", -1), ("carol", 1)), 1);
            var pendingOutcome = bankCluster.LeadersHost(leader).Submissions.SubmitAsync(own, Request(submission), 10_000);
            var calm = Task.Run(async () =>
            {
                await pendingOutcome;
                await bankCluster.SettleAsync();
            });
            await Task.WhenAny(dead.Task, calm);
            lock (gate)
            {
                // No further crash is triggered.
                armed = false;
            }

            var died = dead.Task.IsCompleted;
            if (died)
            {
                await bankCluster.Cluster.KillAsync(leader);
                await bankCluster.Cluster.WaitForLeaderAsync();
                await bankCluster.Cluster.StartAsync(leader);
            }

            var answer = await bankCluster.RunAsync(submission);
            Assert.True(answer.Status is TransactionStatus.Committed or TransactionStatus.Aborted, $"step {step}: {answer}\n{bankCluster.Cluster.Describe()}");
            await bankCluster.SettleAsync();
            var sign = answer.Status == TransactionStatus.Committed ? 1 : 0;
            Assert.Equal(
                [before["alice"] - sign, before["bob"] - sign, before["carol"] + sign, vault + sign],
                new[] { bankCluster.BalanceOf("alice"), bankCluster.BalanceOf("bob"), bankCluster.BalanceOf("carol"), await database.VaultAsync() });
            await Eventually.Is(async () => await database.PreparedAsync() == 0, () => $"step {step}: a transaction remains prepared\n{bankCluster.Cluster.Describe()}", Ensemble.TimeoutMilliseconds);
            if (!died && (await bankCluster.Cluster.StatusAsync()).Any(s => s.CurrentEpoch != epoch))
            {
                // On a loaded machine the leader may have changed by itself, so that the coordinator ended before this step.
                Assert.True(++disturbed < 5, $"the leader changes repeatedly\n{bankCluster.Cluster.Describe()}");
                step -= Stride;
            }
            else if (!died)
            {
                Assert.True(step > 8, $"only {step - 1} steps: the test no longer kills where it should");
                return;
            }
        }
    }

    private static TransactionRequest Request(TransactionSubmission submission) => new(
        (CommitProtocol)submission.Protocol,
        submission.Participants.Zip(submission.Operations).ToDictionary(p => new ParticipantId(p.First), p => (ReadOnlyMemory<byte>)p.Second),
        submission.Sites.Length,
        submission.Sites);
}
