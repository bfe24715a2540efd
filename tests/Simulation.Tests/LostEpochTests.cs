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

    private static ReplicaSummary Copy(int server, int epoch) => new(new ServerId(server), ReplicaCondition.Complete)
    {
        Configuration = ServerSetup.ConfigurationOf(new SimulationProfile { Participants = 3 }),
        IsLoaded = true,
        CurrentEpoch = new Epoch(epoch),
        LastZxid = new Zxid(0x400000036),
    };
}
