using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Testing;
using static GrainKeeper.Client.Tests.Guard.DatabaseGuardTests;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests which rows stay in the lock table, also beside programs of 0.6.0.</summary>
[Collection(nameof(GuardDatabases))]
[Trait("Tier", "Full")]
public sealed class LockTableTests(GuardDatabases databases) : RecipeTest
{
    public static TheoryData<string> Databases => new(GuardDatabases.Kinds);

    [Theory]
    [MemberData(nameof(Databases))]
    public async Task Released_rows_are_deleted_in_batches_unless_they_have_a_new_holder(string kind)
    {
        var (database, clients) = (await databases.ResetAsync(kind), await ConnectAsync(2));
        await using var connection = await database.OpenAsync();
        for (var i = 0; i < LockTableCleaner.MinBatch; i++)
        {
            await (await clients[0].GetLock($"/l{i}").AcquireAsync(connection)).DisposeAsync();
        }

        await using var foreign = await clients[1].GetLock("/l0").AcquireAsync(connection);
        Assert.Equal(LockTableCleaner.MinBatch, await database.ClaimsAsync());
        await using var own = await clients[0].GetLock("/l1").AcquireAsync(connection);

        await IncrementAsync(database, foreign);
        await IncrementAsync(database, own);
        Assert.Equal(2, await database.ClaimsAsync());
    }

    [Fact]
    public async Task Rows_of_ended_sessions_are_deleted_and_those_that_may_have_a_holder_stay()
    {
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync();
        foreach (var kind in new[] { "postgres", "mariadb", "sqlite" })
        {
            var database = await databases.ResetAsync(kind);
            await using var connection = database.Connect();
            await using GrainKeeperClient living = await ensemble.ConnectAsync(), ended = await ensemble.ConnectAsync(),
                later = await ensemble.ConnectAsync(options => options with { TimeProvider = new NextYear() });
            await using var idle = await living.GetLock("/idle").AcquireAsync(connection);
            await using var ofOtherEnsemble = await (await ConnectAsync()).GetLock("/other").AcquireAsync(connection);
            await ended.GetLock("/ended").AcquireAsync(connection);
            await ended.DisposeAsync();
            await database.RunAsync($"INSERT INTO grainkeeper_locks VALUES ('0a', '{Guid.NewGuid():N}', 0, 1)");

            // A search has a time limit, and the next claim of this client repeats it.
            await Eventually.Is(
                async () =>
                {
                    await (await later.GetLock("/later").AcquireAsync(connection)).DisposeAsync();
                    return await database.RunAsync(LockTable.Count(TestDatabase.IdOf("/ended"))) == 0;
                },
                "the deletion of the row");

            await IncrementAsync(database, idle);
            await IncrementAsync(database, ofOtherEnsemble);
            Assert.Equal(4, await database.ClaimsAsync());
        }
    }

    [Theory]
    [MemberData(nameof(Databases))]
    public async Task Claims_of_0_6_0_and_new_ones_displace_each_other_and_its_cleanup_spares_new_rows(string kind)
    {
        var (database, client) = (await databases.ResetAsync(kind), await ConnectAsync());
        var (old, now) = ($"'{Guid.NewGuid():N}'", new NextYear().GetUtcNow().ToUnixTimeSeconds());
        await database.RunAsync("DROP TABLE grainkeeper_locks; CREATE TABLE grainkeeper_locks (lock_id VARCHAR(64) NOT "
            + "NULL PRIMARY KEY, holder VARCHAR(32) NOT NULL, checks BIGINT NOT NULL, used_at BIGINT NOT NULL); "
            + $"INSERT INTO grainkeeper_locks VALUES ('{TestDatabase.IdOf("/l")}', {old}, 0, {now})");
        await using var held = await client.GetLock("/l").AcquireAsync();

        await ClaimAsync(database, held);

        Assert.Equal(0, await database.RunAsync($"SELECT COUNT(*) FROM grainkeeper_locks WHERE holder = {old}"));
        await database.RunAsync($"DELETE FROM grainkeeper_locks WHERE used_at < {now}");
        await IncrementAsync(database, held);
        await database.RunAsync($"UPDATE grainkeeper_locks SET holder = {old}, checks = checks + 1, used_at = {now}");
        await Assert.ThrowsAsync<LockLostException>(() => IncrementAsync(database, held));
        Assert.Equal(1, await database.ValueAsync());
    }

    /// <summary>Each reading is another hour ahead.</summary>
    private sealed class NextYear : TimeProvider
    {
        private int _hours = 365 * 24;

        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddHours(Interlocked.Increment(ref _hours));
    }
}
