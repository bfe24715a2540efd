using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests when a server returns memory. Sizes are in MiB, and times in seconds.</summary>
public sealed class TrimScheduleTests
{
    private readonly TrimSchedule _schedule = new();

    [Theory]
    [InlineData(false, 600, 500, 0, true)]
    [InlineData(false, 600, 500, 425, true)]
    [InlineData(false, 600, 500, 426, false)]
    [InlineData(false, 100, 63, 0, false)]
    [InlineData(false, 9_000, 0, 0, false)]
    [InlineData(true, 64, 0, 0, true)]
    [InlineData(true, 63, 0, 0, false)]
    [InlineData(true, 8_000, 7_000, 7_000, true)]
    [InlineData(true, 8_000, 7_001, 7_001, false)]
    public void Run_is_due_after_a_large_deletion_and_in_an_own_process_for_any_garbage(
        bool isOwnProcess, long committed, long dataBefore, long data, bool isDue)
    {
        _schedule.LimitsAllGarbage = isOwnProcess;
        _ = IsDue(0, committed, dataBefore);
        Assert.Equal(isDue, IsDue(5, committed, data));
    }

    [Fact]
    public void Memory_that_a_run_could_not_return_and_new_data_cause_no_further_run()
    {
        _schedule.LimitsAllGarbage = true;
        Assert.True(IsDue(0, 400, 100));
        Trimmed(0, cost: 0, 300, 100);
        Assert.Equal((false, false, true), (IsDue(600, 300, 100), IsDue(605, 463, 200), IsDue(610, 464, 200)));
    }

    [Theory]
    [InlineData(1, 60)]
    [InlineData(10, 200)]
    public void Deletion_causes_two_runs_with_a_pause_that_limits_their_cost(long cost, long pause)
    {
        Assert.Equal((false, true), (IsDue(0, 600, 500), IsDue(5, 600, 0)));
        Trimmed(10, cost, 600, 0);
        Assert.Equal((false, true), (IsDue(10 + pause - 1, 600, 0), IsDue(10 + pause, 600, 0)));
        Trimmed(300, cost, 20, 0);
        Assert.False(IsDue(3_600, 20, 0));
    }

    [Theory]
    [InlineData(1, 20)]
    [InlineData(60, 120)]
    public void Deletion_soon_after_a_run_waits_for_its_cost_but_at_most_two_minutes(long cost, long pause)
    {
        Trimmed(0, cost, 600, 500);
        Assert.Equal((false, true), (IsDue(pause - 1, 600, 0), IsDue(pause, 600, 0)));
    }

    private bool IsDue(long now, long committed, long data) =>
        _schedule.IsDue(now * 1_000, committed << 20, data << 20);

    private void Trimmed(long now, long cost, long committed, long data) =>
        _schedule.Trimmed(now * 1_000, cost * 1_000, committed << 20, data << 20);
}
