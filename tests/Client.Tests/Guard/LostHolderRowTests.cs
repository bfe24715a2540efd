using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;

namespace GrainKeeper.Client.Tests.Guard;

[Collection(nameof(GuardDatabases))]
[Trait("Tier", "Full")]
public sealed class LostHolderRowTests(GuardDatabases databases) : RecipeTest
{
    [Fact]
    public async Task Row_of_a_lost_holder_stays_when_the_released_rows_are_deleted()
    {
        var (database, client) = (await databases.ResetAsync("sqlite"), await ConnectAsync());
        await using var connection = await database.OpenAsync();
        var lost = await client.GetLock("/lost").AcquireAsync(connection);
        await client.DeleteAsync(lost.Path);
        await Eventually.Is(() => lost.Lost.IsCancellationRequested, "the loss");
        await lost.DisposeAsync();

        for (var i = 0; i <= LockTableCleaner.MinBatch; i++)
        {
            await (await client.GetLock($"/l{i}").AcquireAsync(connection)).DisposeAsync();
        }

        var rowsOfLost = await database.RunAsync(LockTable.Count(TestDatabase.IdOf("/lost")));
        Assert.Equal((1, 2), (rowsOfLost, await database.ClaimsAsync()));
    }
}
