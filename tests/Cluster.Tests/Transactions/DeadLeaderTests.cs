using System.Text;
using System.Text.Json;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests the information about a transaction after its coordinator's server has died: the next leader has the complete state, and without a leader the surviving server reports its own log.</summary>
[Trait("Tier", "Full")]
public sealed class DeadLeaderTests
{
    /// <summary>Half the time that a client would wait for a response that was lost with its server.</summary>
    private static readonly TimeSpan WithTheNextLeader = TimeSpan.FromSeconds(5);

    [Fact]
    public async Task Pending_commit_returns_its_outcome_soon_after_a_new_leader_is_elected()
    {
        await using var bankCluster = await BankCluster.OpenAsync();
        foreach (var (protocol, expected) in new[]
        {
            (CommitProtocol.TwoPhase, typeof(TransactionOutcome.Aborted)), (CommitProtocol.ThreePhase, typeof(TransactionOutcome.Committed)), (CommitProtocol.PaxosCommit, typeof(TransactionOutcome.Committed)),
        })
        {
            var leader = await bankCluster.Cluster.WaitForLeaderAsync();
            await using var client = await bankCluster.Cluster.ConnectAsync(bankCluster.Cluster.Ids.Where(s => s != leader));
            var transaction = await client.Transactions.BeginAsync(new TransactionSettings { Protocol = protocol });
            var silent = StopBeforeDecision(bankCluster.Cluster[leader].Services);
            var outcome = transaction.Grain("account", "alice", "-1"u8.ToArray())
                .Grain("account", "bob", "1"u8.ToArray()).TryCommitAsync();
            await silent.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
            await bankCluster.Cluster.KillAsync(leader);
            await bankCluster.Cluster.WaitForLeaderAsync();
            using var running = new StallMeter();
            Assert.IsType(expected, await outcome.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds)));
            Assert.InRange(running.Elapsed, TimeSpan.Zero, WithTheNextLeader);
            await bankCluster.Cluster.StartAsync(leader);
            await bankCluster.SettleAsync();
        }

        Assert.Equal((98, 102), (bankCluster.BalanceOf("alice"), bankCluster.BalanceOf("bob")));
    }

    [Fact]
    public async Task Last_running_server_lists_prepared_transactions_and_their_locks_from_its_log()
    {
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var accounts = await bank.OpenAccountsAsync(1);
        var coordinatorId = await bank.Cluster.WaitForLeaderAsync();
        var silent = StopBeforeDecision(bank.Cluster[coordinatorId].Services);
        var id = await bank.AllotAsync();
        await bank.GetCoordinator(coordinatorId).SubmitTransaction(TreeBankCluster.Transfer(id, CommitProtocol.TwoPhase, accounts[0]), 0);
        await silent.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
        var survivor = bank.Cluster.Ids.Last(s => s != coordinatorId);
        await Eventually.Is(async () => (await bank.Monitor(survivor).ListLogged(10, [])).Parties.Length == 2, () => bank.Cluster.Describe(), Ensemble.TimeoutMilliseconds);
        var (code, _, refusal) = await Gk.RunAsync(bank.Cluster.Address("--auth", "digest:" + TreeBankCluster.Super, "migrate", "back"));
        Assert.Equal((ExitCode.Failed, $"gk: nothing was changed: ZooKeeper cannot finish transactions, and {id.Transaction} is in progress. Stop the programs that use them, and wait until 'gk tx list' is empty\n"), (code, refusal));
        foreach (var server in bank.Cluster.Ids.Where(s => s != survivor))
        {
            await bank.Cluster.KillAsync(server);
        }

        await AssertListedAsync(bank, survivor, id.Transaction!, accounts[0]);

        // The server must read this state from its disk.
        await bank.Cluster.KillAsync(survivor);
        await bank.Cluster.StartAsync(survivor);
        await AssertListedAsync(bank, survivor, id.Transaction!, accounts[0]);
        await bank.Cluster.StartAsync([.. bank.Cluster.Ids.Where(s => s != survivor)]);
        await bank.SettleAsync();
    }

    private static async Task AssertListedAsync(TreeBankCluster bank, int survivor, string id, string account)
    {
        var output = await GkSoonAsync(
            bank,
            (_, error) => error.Contains($"server {survivor} has had no quorum for tree 'left'", StringComparison.Ordinal) && error.Contains($"server {survivor} has had no quorum for tree 'right'", StringComparison.Ordinal),
            ["--auth", "digest:" + TreeBankCluster.Super, "tx", "list", "--in-doubt", "-o", "json"]);
        using (var listed = JsonDocument.Parse(output))
        {
            var transaction = Assert.Single(listed.RootElement.EnumerateArray());
            Assert.Equal((id, "in doubt", "2pc"), (transaction.GetProperty("id").GetString(), transaction.GetProperty("state").GetString(), transaction.GetProperty("protocol").GetString()));
            Assert.Equal(
                [("tree.left", account), ("tree.right", account)],
                transaction.GetProperty("parties").EnumerateArray().Select(p => (p.GetProperty("party").GetString(), Assert.Single(p.GetProperty("locks").EnumerateArray()).GetString())));
            Assert.All(transaction.GetProperty("parties").EnumerateArray(), p => Assert.True(p.GetProperty("fromLog").GetBoolean() && p.GetProperty("ageMs").GetInt64() >= 0));
        }

        // Only the number of locks is shown, because node names can be confidential.
        output = await GkSoonAsync(
            bank, (printed, _) => printed.Contains(id, StringComparison.Ordinal) && printed.Contains("\"lockCount\": 1", StringComparison.Ordinal), ["tx", "list", "--in-doubt", "-o", "json"]);
        Assert.DoesNotContain(account, output, StringComparison.Ordinal);
        await GkSoonAsync(bank, (printed, _) => printed.Contains("in this server's log, without a leader: prepared", StringComparison.Ordinal), ["tx", "show", id, "-o", "json"]);
        output = await GkSoonAsync(
            bank,
            (_, error) => error.Contains("nothing was decided: tree 'left', which stores the log records of tree.left, has no leader", StringComparison.Ordinal),
            ["--auth", "digest:" + TreeBankCluster.Super, "tx", "resolve", id, "abort", "--yes"]);
        Assert.Empty(output);
    }

    /// <summary>
    /// Repeats a command until the server answers, because it may not answer in time if the machine pauses. The command
    /// always exits with an error, because other servers are dead.
    /// </summary>
    private static async Task<string> GkSoonAsync(TreeBankCluster bank, Func<string, string, bool> isAnswer, string[] args)
    {
        var (code, output, error) = (0, "", "");
        await Eventually.Is(
            async () =>
            {
                (code, output, error) = await Gk.RunAsync(bank.Cluster.Address(args));
                return isAnswer(output, error);
            },
            () => $"exit code {code}\n{output}{error}",
            Ensemble.TimeoutMilliseconds);
        Assert.Equal(ExitCode.Failed, code);
        return output;
    }

    /// <summary>Stops the coordinator of the next transaction after all participants have voted, before it decides.</summary>
    internal static Task StopBeforeDecision(IServiceProvider server)
    {
        var silent = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        server.GetRequiredService<TransactionHosts>().StopsRoleBefore = (machine, effect) =>
            machine.Self == TransactionRole.Coordinator && effect is TransactionEffect.ForceLog or TransactionEffect.Decided && silent.TrySetResult();
        return silent.Task;
    }
}
