using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Simulation.Library;
using static GrainKeeper.Simulation.Library.RoundTripSimulation;

namespace GrainKeeper.Simulation.Tests;

/// <summary><see cref="RoundTripTests"/> for calls with databases. Other tests count the SQL commands.</summary>
public sealed class GuardAndEnlistmentRoundTripTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(8)]
    [InlineData(64)]
    public void Guarded_work_costs_as_much_as_one_lock(int locks) => Assert.Equal((2, 2), Count((client, database) =>
        client.RunAsync(Enumerable.Range(0, locks).Select(i => $"/l{i}"), database, (_, _) => Task.CompletedTask)));

    [Fact]
    public void Claim_and_commit_add_nothing_to_a_longer_holding() => Assert.Equal((2, 2), Count(async (client, db) =>
    {
        await using var held = await client.GetLock("/l").AcquireAsync(db);
        await using var transaction = await db.BeginTransactionAsync();
        await held.CommitAsync(transaction);
    }));

    // The grains of an outbox are one enlisted resource, and need DetectRollbacks, which adds a linearizable read.
    [Theory]
    [InlineData(false, 3, 2)]
    [InlineData(true, 4, 3)]
    public void Two_enlisted_resources_wait_for_two_writes(
        bool detectsRollbacks, double toServer, double between) => Assert.Equal((toServer, between), Count(
        async (client, _) =>
        {
            await using var transaction = await client.Transactions.BeginAsync();
            foreach (var name in new[] { "first", "second" })
            {
                transaction.Enlist(new ModelDatabase(name, new EventLoop()).Write("n", 1, () => Task.CompletedTask));
            }

            await transaction.CommitOrThrowAsync();
        },
        detectsRollbacks: detectsRollbacks));
}
