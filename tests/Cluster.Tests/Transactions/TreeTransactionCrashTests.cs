using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>
/// Transfers money between accounts in two trees with different leaders while silos crash. For each step at which a party can be stopped, one transfer is stopped there. Then the silo of these parties is killed.
/// One crash therefore covers all steps.
/// </summary>
[Trait("Tier", "Full")]
public sealed class TreeTransactionCrashTests
{
    /// <param name="protocol">The protocol.</param>
    /// <param name="coordinator">The number of the coordinator's effects in a run without failures, from Prepare to the effect after the last Ack.</param>
    /// <param name="participant">The number of a participant's effects, from the request to its resource to its Ack.</param>
    [Theory]
    [InlineData(CommitProtocol.TwoPhase, 8, 7)]
    [InlineData(CommitProtocol.PaxosCommit, 12, 8)]
    public async Task Transactions_between_trees_stay_atomic_when_silos_crash_at_any_protocol_step(CommitProtocol protocol, int coordinator, int participant)
    {
        await using var bank = await TreeBankCluster.OpenAsync();

        // First the coordinator's silo crashes; it may also lead one of the two trees. Then the leader of one tree
        // crashes, which has no other role in the transaction. Finally both silos crash.
        await CrashEverywhereAsync(bank, protocol, [.. Enumerable.Range(1, coordinator).Select(s => (s, 0))], ofCoordinator: true, ofParticipant: false);
        await CrashEverywhereAsync(bank, protocol, [.. Enumerable.Range(1, participant).Select(s => (0, s))], ofCoordinator: false, ofParticipant: true);
        await CrashEverywhereAsync(
            bank, protocol, [.. Enumerable.Range(1, coordinator).SelectMany(c => Enumerable.Range(1, participant).Select(p => (c, p)))], ofCoordinator: true, ofParticipant: true);
    }

    // On a loaded machine the leaders may change before all parties have reached their steps.
    private static async Task CrashEverywhereAsync(
        TreeBankCluster bank, CommitProtocol protocol, (int Coordinator, int Participant)[] steps, bool ofCoordinator, bool ofParticipant)
    {
        for (var attempt = 1; !await CrashAsync(bank, protocol, steps, ofCoordinator, ofParticipant); attempt++)
        {
            Assert.True(attempt < 5, $"not all {steps.Length} transfers could be stopped at their steps: {string.Join(' ', steps)}\n{bank.Cluster.Describe()}");
        }
    }

    // Steps are counted from 1; 0 does not stop the party.
    private static async Task<bool> CrashAsync(
        TreeBankCluster bank, CommitProtocol protocol, (int Coordinator, int Participant)[] steps, bool ofCoordinator, bool ofParticipant)
    {
        await bank.SeparateLeadersAsync();
        var coordinatorId = await bank.Cluster.WaitForLeaderAsync();
        var branch = await bank.Cluster.WaitForLeaderAsync(TreeBankCluster.Left) != coordinatorId ? TreeBankCluster.Left : TreeBankCluster.Right;
        var there = await bank.Cluster.WaitForLeaderAsync(branch);
        var accounts = await bank.OpenAccountsAsync(steps.Length);
        var simulatedRoleCrashes = new SimulatedRoleCrashes();
        simulatedRoleCrashes.Attach(bank);
        var transfers = new TransactionSubmission[steps.Length];
        for (var i = 0; i < steps.Length; i++)
        {
            var id = await bank.AllotAsync();
            transfers[i] = TreeBankCluster.Transfer(id, protocol, accounts[i]);
            simulatedRoleCrashes.Plan(TransactionId.Parse(id.Transaction!), TransactionRole.Coordinator, steps[i].Coordinator);
            simulatedRoleCrashes.Plan(TransactionId.Parse(id.Transaction!), TreeBankCluster.GetRole(branch), steps[i].Participant);
        }

        await Task.WhenAll(transfers.Select(t => bank.GetCoordinator(coordinatorId).SubmitTransaction(t, 0)));

        // If both parties of a transfer are to be stopped, one may prevent the other from reaching its step. At least one of them stops in any case.
        var all = await simulatedRoleCrashes.CalmAsync(min: steps.Length, calm: 1_000, timeout: 30_000);
        simulatedRoleCrashes.End();
        int[] dying = [.. new[] { (coordinatorId, ofCoordinator), (there, ofParticipant) }.Where(d => d.Item2).Select(d => d.Item1)];
        foreach (var server in dying)
        {
            await bank.Cluster.KillAsync(server);
        }

        if (dying.Length == 1)
        {
            // The remaining majority continues without the killed server.
            await bank.Cluster.WaitForLeaderAsync();
        }

        await bank.Cluster.StartAsync(dying);
        var answers = await Task.WhenAll(transfers.Select(bank.RunAsync));
        await bank.SettleAsync();
        var text = $"{simulatedRoleCrashes.Describe()}\n{string.Join('\n', answers.Select(a => a.ToString()))}";
        Assert.All(answers, a => Assert.True(a.Status is TransactionStatus.Committed or TransactionStatus.Aborted, $"{a}\n{text}\n{bank.Cluster.Describe()}"));
        var (left, right) = (await bank.BalancesAsync(TreeBankCluster.Left, accounts), await bank.BalancesAsync(TreeBankCluster.Right, accounts));
        for (var i = 0; i < steps.Length; i++)
        {
            var moved = answers[i].Status == TransactionStatus.Committed ? 1 : 0;
            Assert.True((left[i], right[i]) == (100 - moved, 100 + moved), $"{transfers[i].Transaction}: {left[i]} and {right[i]} after {answers[i].Status}\n{text}");
        }

        Assert.Equal(200 * steps.Length, left.Sum() + right.Sum());
        return all;
    }
}
