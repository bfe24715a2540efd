using System.Data.Common;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Npgsql;

namespace GrainKeeper.Client.Tests.Guard;

public sealed class LockTableCleanerTests : RecipeTest
{
    [Fact]
    public async Task Frequent_claims_do_not_postpone_the_search_for_unused_rows()
    {
        var clock = new WallClock();
        await using var client = await GrainKeeperClient.ConnectAsync(
            LoopbackReplica.Options() with { TimeProvider = clock }, Replica, new Random(1), CancellationToken.None);
        await using var connection = new FailingConnection(clock);
        var cleaner = new LockTableCleaner(client, LockTable.Of("Npgsql"));

        for (; clock.Minutes < 25; clock.Minutes++)
        {
            await cleaner.CleanAsync(connection, []);
        }

        Assert.Equal([0, 10, 20], connection.MinutesOfUse);
    }

    private sealed class WallClock : TimeProvider
    {
        public int Minutes { get; set; }

        public override DateTimeOffset GetUtcNow() => DateTimeOffset.UnixEpoch.AddMinutes(Minutes);
    }

    private sealed class FailingConnection(WallClock clock) : Wrapper(new NpgsqlConnection())
    {
        public List<int> MinutesOfUse { get; } = [];

        protected override DbCommand CreateDbCommand()
        {
            MinutesOfUse.Add(clock.Minutes);
            throw new InvalidOperationException("there is no database");
        }
    }
}
