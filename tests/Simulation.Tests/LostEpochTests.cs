using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Found by combined seed 101149: one tree skipped epochs twice, and took new transactions for lost.</summary>
public sealed class LostEpochTests
{
    [Fact]
    public void Recovery_counts_the_epoch_of_a_late_server_but_not_its_own_failed_election()
    {
        var tracker = new LostEpochTracker();
        var empty = Copy(2, 0) with { Condition = ReplicaCondition.HistoryLost, LastZxid = Zxid.Zero };

        Assert.Equal(4, Add(Copy(1, 4), empty));
        Assert.Equal(4, Add(Copy(1, 100_004), empty));
        Assert.Equal(9, Add(Copy(1, 100_004), Copy(2, 100_004), Copy(3, 9)));

        int Add(params ReplicaSummary[] reports) => tracker.Add(RecoveryPlan.For(reports)!).Value;
    }

    [Fact]
    public void Only_a_tree_without_a_trace_is_assumed_to_have_had_the_epoch_of_the_others()
    {
        var empty = Copy(2, 0) with { Condition = ReplicaCondition.Empty, LastZxid = Zxid.Zero };

        Assert.Equal((150_000, 4), (Find(empty), Find(Copy(1, 4), empty)));

        static int Find(params ReplicaSummary[] reports) =>
            new LostEpochTracker(new Epoch(150_000)).Add(RecoveryPlan.For(reports)!).Value;
    }

    private static ReplicaSummary Copy(int server, int epoch) => new(new ServerId(server), ReplicaCondition.Complete)
    {
        Configuration = ServerSetup.ConfigurationOf(new SimulationProfile { Participants = 3 }),
        IsLoaded = true,
        CurrentEpoch = new Epoch(epoch),
        LastZxid = new Zxid(0x400000036),
    };
}
