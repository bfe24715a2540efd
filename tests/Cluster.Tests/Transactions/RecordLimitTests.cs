using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests transactions in a tree whose log takes no more records.</summary>
[Trait("Tier", "Full")]
public sealed class RecordLimitTests
{
    [Fact]
    public async Task Abort_names_the_limit_of_the_coordinators_tree_and_of_a_tree_with_another_leader()
    {
        const string Full = TreeBankCluster.Right;
        await using var bank = await TreeBankCluster.OpenAsync(maxRecords: 1);
        await using var client = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);

        // The first vote fills the log. On a slow machine, a transaction can abort before that.
        foreach (var home in new[] { Full, TreeBankCluster.Left })
        {
            var reason = string.Empty;
            await Eventually.Is(
                async () =>
                {
                    var transaction = await client.Transactions.BeginAsync(new() { Home = home });
                    var outcome = await transaction.Tree(Full, new TreeOperation.Create("/a", default))
                        .TryCommitAsync();
                    reason = (outcome as TransactionOutcome.Aborted)?.Reason ?? outcome.GetType().Name;
                    return reason.Contains(
                        $"tree {Full} is at or near the limit transactions.maxRecords:", StringComparison.Ordinal);
                },
                () => reason);
        }

        Assert.Contains(bank.Cluster.Running, s => s.Log.Contains($"Tree {Full} refuses records of transactions"));
    }
}
