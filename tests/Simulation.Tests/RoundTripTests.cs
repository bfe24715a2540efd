using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Simulation.Library.RoundTripSimulation;

namespace GrainKeeper.Simulation.Tests;

/// <summary>The round trips for which one caller waits: to its server, and between servers.</summary>
public sealed class RoundTripTests
{
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Write_takes_one_round_trip_of_each_kind_at_leader_and_follower(int server) =>
        Assert.Equal((1, 1), Count(client => client.SetDataAsync("/n", "1"u8.ToArray()), server));

    [Fact]
    public void Lock_and_release_cost_as_much_as_two_writes() => Assert.Equal((2, 2), Count(async client =>
    {
        await using var held = await new DistributedLock(client, "/lock").AcquireAsync();
    }));

    [Theory]
    [InlineData(CommitProtocol.TwoPhase, "stock", false, 3)]
    [InlineData(CommitProtocol.TwoPhase, "root", false, 4)]
    [InlineData(CommitProtocol.ThreePhase, "stock", false, 5)]
    [InlineData(CommitProtocol.PaxosCommit, "stock", false, 2.5)]
    [InlineData(CommitProtocol.TwoPhase, "stock", true, 5)]
    [InlineData(CommitProtocol.TwoPhase, "root", true, 5)]
    [InlineData(CommitProtocol.ThreePhase, "stock", true, 7)]
    [InlineData(CommitProtocol.PaxosCommit, "stock", true, 4.5)]
    public void Transaction_of_two_trees_takes_the_round_trips_of_its_protocol(
        CommitProtocol protocol, string other, bool waits, double betweenServers) =>
        Assert.Equal((2, betweenServers), Count(async client =>
        {
            var settings = new TransactionSettings { Protocol = protocol, WaitForParticipants = waits };
            await using var transaction = await client.Transactions.BeginAsync(settings);
            var create = new TreeOperation.Create($"/{transaction.Id}", default);
            transaction.Tree("orders", create).Tree(other, create);
            Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        }));

    [Theory]
    [InlineData(false, 1)]
    [InlineData(true, 2)]
    public void Transaction_of_idle_typed_grains_waits_only_for_the_log(bool waits, double betweenServers) =>
        Assert.Equal((2, betweenServers), Count(async client =>
        {
            await using var transaction = await client.Transactions.BeginAsync(new() { WaitForParticipants = waits });
            transaction.Grain("account", "a", "1"u8.ToArray()).Grain("account", "b", "1"u8.ToArray());
            Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
        }));
}
