using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>A work has released a read, and does not know whether that abort has reached the grain.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class LostReleaseTests(GrainKeeperFixture keeper)
{
    [Fact]
    public async Task State_that_is_used_again_does_not_prepare_while_an_abort_may_still_arrive()
    {
        var aborts = 0;
        await using var bank = await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new())
        {
            Configure = silo => silo.UseGrainKeeperTransactions().AddIncomingGrainCallFilter(async call =>
            {
                await call.Invoke();
                _ = call.MethodName == "AbortAsync" && ++aborts == 1 ? throw new IOException("no answer") : 0;
            }),
        }.StartAsync();
        var purse = bank.NewPurse();
        await using var caller = await bank.Keeper.Transactions.BeginAsync();

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => caller.CallServiceAsync<int>(async token =>
        {
            var branch = await bank.Keeper.Transactions.JoinAsync(token, async (_, _) =>
            {
                await purse.Read();
                await bank.NewPurse().AskToAdd(purse, 1);
                return await purse.Add(30);
            });
            return (branch.Result, branch.Vote);
        }));

        Assert.True(error.IsTransient);
        await bank.SettlesAsync(purse, 1);
    }
}
