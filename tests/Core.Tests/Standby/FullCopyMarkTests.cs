using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests when a server of a standby demands consent because one tree may be newer than others.</summary>
public class FullCopyMarkTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Mark_lasts_until_all_trees_have_reached_the_copy_or_the_restart(bool isRestarted)
    {
        var mark = new FullCopyMark(isRestarted, startedAt: isRestarted ? 100 : 0);
        mark.OnStateReceived("shop", isRestarted ? null : Tree(50), 100);

        foreach (var other in new[] { null, Tree(null), Tree(99) })
        {
            mark.Update([Tree(150), other], serves: false, 200);
            Assert.True(mark.IsSet);
        }

        mark.Update([Tree(150), Tree(100)], serves: false, 200);
        Assert.False(mark.IsSet);
    }

    [Fact]
    public void Restart_and_states_outside_a_standby_set_no_mark()
    {
        var mark = new FullCopyMark(wasSet: false, 0);

        mark.OnStateReceived("shop", Tree(null) with { IsUnchecked = false }, 100);
        mark.Update([Tree(150) with { CopiedAt = 10 }, Tree(null), null], serves: false, 200);

        Assert.False(mark.IsSet);
    }

    [Fact]
    public void Transaction_that_did_not_wait_sets_the_mark_and_service_removes_it()
    {
        var mark = new FullCopyMark(wasSet: false, 0);
        StandbyStatus[] trees = [Tree(150) with { PassedAt = 100 }, Tree(99)];

        mark.Update(trees, serves: false, 200);
        Assert.True(mark.IsSet);
        mark.Update(trees, serves: true, 300);
        Assert.False(mark.IsSet);
    }

    [Fact]
    public void Repeated_report_of_a_transaction_that_did_not_wait_sets_no_second_mark()
    {
        var mark = new FullCopyMark(wasSet: false, 0);
        mark.OnOvertaken(100);
        Assert.True(mark.IsSet);
        mark.Update([Tree(150), Tree(120)], serves: false, 200);

        mark.OnOvertaken(101);
        Assert.False(mark.IsSet);
        mark.OnOvertaken(121);
        Assert.True(mark.IsSet);
    }

    [Theory]
    [InlineData("shop", false, false)]
    [InlineData("shop", true, true)]
    [InlineData("root", false, true)]
    public void Unmarked_leader_removes_only_the_mark_for_its_own_state(string led, bool hasOvertaken, bool stays)
    {
        var mark = new FullCopyMark(wasSet: false, 0);
        mark.OnStateReceived("shop", Tree(50), 100);
        mark.OnOvertaken(hasOvertaken ? 60 : long.MinValue);

        mark.OnJudged(led, mayBeNewer: false, 200);

        Assert.Equal(stays, mark.IsSet);
    }

    [Fact]
    public void Copy_that_may_be_newer_sets_the_mark_until_a_later_report_of_service()
    {
        var mark = new FullCopyMark(wasSet: false, 0);
        mark.OnJudged("root", mayBeNewer: true, 100);

        mark.Update([null], serves: true, 100);
        Assert.True(mark.IsSet);
        mark.Update([null], serves: true, 101);
        Assert.False(mark.IsSet);
    }

    private static StandbyStatus Tree(long? completeAt) => new(StandbyRecordTests.Record, StandbyMode.Following, false)
    {
        IsUnchecked = true, CompleteAt = completeAt, CompleteUntil = completeAt ?? 0,
    };
}
