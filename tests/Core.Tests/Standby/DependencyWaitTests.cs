using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Tests.Standby;

public class DependencyWaitTests
{
    private static readonly StandbyStatus Copying = new(StandbyRecordTests.Record with { IsComplete = true }, StandbyMode.Following, IsPermitted: false);

    [Fact]
    public void Transaction_waits_for_another_tree_that_has_no_contact()
    {
        var wait = new DependencyWait(maxStandstill: 100, receivedAt: 1_000);
        var other = Copying with { CompleteAt = 999, ContactAt = 999 };
        Assert.False(wait.IsOver(hasRecord: false, areConsistent: true, other, Zxid.Zero, now: 1_000));
        Assert.False(wait.IsOver(hasRecord: false, areConsistent: true, other, Zxid.Zero, now: 1_000_000));
        Assert.False(wait.IsOver(hasRecord: false, areConsistent: true, other: null, Zxid.Zero, now: 1_000_000));
        Assert.True(wait.IsOver(hasRecord: true, areConsistent: true, other, Zxid.Zero, now: 1_000_000));
        Assert.Equal(DependencyResult.Reached, wait.Result);
    }

    [Fact]
    public void Transaction_does_not_wait_for_a_forgotten_record()
    {
        var wait = new DependencyWait(maxStandstill: 100, receivedAt: 1_000);
        Assert.True(wait.IsOver(hasRecord: false, areConsistent: true, Copying with { CompleteAt = 1_000 }, Zxid.Zero, now: 1_001));
        Assert.Equal(DependencyResult.Reached, wait.Result);
        Assert.True(wait.IsOver(hasRecord: false, areConsistent: false, Copying, Zxid.Zero, now: 1_002));
        Assert.Equal(DependencyResult.Passed, wait.Result);
    }

    [Fact]
    public void Transaction_waits_for_another_tree_that_receives_a_large_transaction()
    {
        var wait = new DependencyWait(maxStandstill: 100, receivedAt: 1_000);
        var other = Copying with { ContactAt = 5_100, ReceivingAt = 5_000 };
        Assert.False(wait.IsOver(hasRecord: false, areConsistent: true, other, Zxid.Zero, now: 5_100));
        Assert.True(wait.IsOver(false, areConsistent: true, other with { ContactAt = 5_101 }, default, 5_101));
        Assert.Equal(DependencyResult.Abandoned, wait.Result);
    }

    [Fact]
    public void Trees_do_not_wait_for_each_other_forever()
    {
        var wait = new DependencyWait(maxStandstill: 100, receivedAt: 1_000);
        Assert.False(wait.IsOver(hasRecord: false, areConsistent: true, Copying with { ContactAt = 1_100 }, Zxid.Of(new Epoch(1), 1), now: 1_100));
        Assert.False(wait.IsOver(hasRecord: false, areConsistent: true, Copying with { ContactAt = 1_200 }, Zxid.Of(new Epoch(1), 1), now: 1_200));
        Assert.True(wait.IsOver(hasRecord: false, areConsistent: true, Copying with { ContactAt = 1_201 }, Zxid.Of(new Epoch(1), 1), now: 1_201));
        Assert.Equal(DependencyResult.Abandoned, wait.Result);
    }

    [Fact]
    public void Trees_are_consistent_when_all_have_caught_up_with_the_last_whole_copy()
    {
        var copied = Copying with { CompleteUntil = 500, CopiedAt = 400 };
        Assert.True(DependencyWait.AreConsistent([]));
        Assert.True(DependencyWait.AreConsistent([copied, null, Copying]));
        Assert.True(DependencyWait.AreConsistent([copied, Copying with { CompleteUntil = 400 }]));
        Assert.False(DependencyWait.AreConsistent([copied, Copying with { CompleteUntil = 399 }]));
        Assert.False(DependencyWait.AreConsistent([copied, Copying with { CopiedAt = 1 }]));
        Assert.False(DependencyWait.AreConsistent([copied with { Record = StandbyRecordTests.Record with { IsComplete = false } }]));

        // A promotion has begun, so the trees count as consistent: no further transaction may skip the wait for its dependencies.
        Assert.True(DependencyWait.AreConsistent([Copying with { CopiedAt = 1 }, Copying with { Mode = StandbyMode.Active }]));
    }
}
