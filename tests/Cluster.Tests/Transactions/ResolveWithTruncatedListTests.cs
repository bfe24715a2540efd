using GrainKeeper.Common.Transactions;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>
/// Tests <c>gk tx resolve</c> when the servers remember more parties than they list. The timeline is that of a committed transaction. The test replaces the other answers:
/// the coordinator does not know the transaction, and the truncated list has only one participant, which is in doubt.
/// </summary>
[Collection(nameof(SingleServerCollection))]
public sealed class ResolveWithTruncatedListTests(SingleServerBank fixture) : IAsyncLifetime
{
    private string _id = string.Empty;
    private int _manualDecisions;

    public async Task InitializeAsync()
    {
        var committed = await fixture.Bank.RunAsync(BankCluster.Transfer(await fixture.Bank.AllotAsync(), CommitProtocol.ThreePhase, ("listed", -1), ("omitted", 1)));
        Assert.Equal(TransactionStatus.Committed, committed.Status);
        await fixture.Bank.SettleAsync();
        _id = committed.Transaction!;
        fixture.Bank.ReplaceResult = (method, result) =>
        {
            if (method == nameof(ITransactionGrain.ResolveTransaction))
            {
                Interlocked.Increment(ref _manualDecisions);
            }

            return result switch
            {
                TransactionSummary[] parties => parties.Where(p => p.Party == "account.listed").Select(p => p with { State = "Prepared", InDoubt = true, Finished = false, Decision = 0 }).ToArray(),
                LoggedTransactions logged => logged with { Parties = [], IsCut = true },
                TransactionAnswer when method == nameof(ITransactionGrain.AskTransaction) => TransactionAnswer.Of(TransactionStatus.Unknown, _id),
                _ => result,
            };
        };
    }

    public Task DisposeAsync()
    {
        fixture.Bank.ReplaceResult = null;
        return Task.CompletedTask;
    }

    [Fact]
    public async Task Decision_that_contradicts_the_timeline_is_refused()
    {
        var (code, output, error) = await Gk.RunAsync(fixture.Bank.Cluster.Address("tx", "resolve", _id, "abort", "--yes"));

        Assert.Matches(@"^gk: nothing was decided: (coordinator|account\.\w+) decides Commit: deciding Abort would make the participants inconsistent\n$", error);
        Assert.Equal((ExitCode.Failed, string.Empty, 0), (code, output, _manualDecisions));
    }

    [Fact]
    public async Task Decision_that_agrees_with_the_timeline_needs_confirmation_after_a_warning_about_omitted_participants()
    {
        var (code, output, error) = await Gk.RunAsync(fixture.Bank.Cluster.Address("tx", "resolve", _id, "commit"));

        Assert.StartsWith(
            "gk: the servers remember more transactions than they list, so a decision of account.omitted may be missing\ngk: this decides Commit manually for account.listed on 1: Prepared.",
            error,
            StringComparison.Ordinal);
        Assert.Equal((ExitCode.Usage, string.Empty, 0), (code, output, _manualDecisions));
    }
}
