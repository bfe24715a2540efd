using GrainKeeper.Client.Errors;

namespace GrainKeeper.Orleans.Tests.Enlistment;

[Trait("Tier", "Full")]
[Collection(nameof(GrainKeeperFixture))]
public sealed class ProviderOutageTests(GrainKeeperFixture keeper)
{
    [Fact]
    public async Task Caller_learns_whether_the_storage_of_another_silo_has_failed_for_a_transient_cause()
    {
        await using var cluster =
            await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new()).StartAsync();

        var outage = await FailActivationAsync(cluster, new ConnectionLossException("no server is connected"));
        var refusal = await FailActivationAsync(cluster, new NoAuthException("the ACL forbids it"));

        Assert.True(outage.IsTransient && outage.IsNotApplied, $"{outage}");
        Assert.False(refusal.IsTransient, $"{refusal}");
    }

    private static async Task<Exception> FailActivationAsync(PurseCluster cluster, Exception cause)
    {
        cluster.Storage.BeforeRead = () => throw cause;
        await using var transaction = await cluster.Keeper.Transactions.BeginAsync();
        var error = await Assert.ThrowsAnyAsync<Exception>(
            () => transaction.EnlistAsync(cluster.Grains, () => cluster.NewPurse().Add(1)));
        Assert.Contains(cause.Message, $"{error}", StringComparison.Ordinal);
        return error;
    }
}
