using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Cluster.Tests.Peers;

public sealed class GrainCallStallDetectorTests
{
    private readonly GrainCallStallDetector _detector = new();
    private readonly Task _unanswered = new TaskCompletionSource().Task;

    [Fact]
    public void Stall_is_reported_once_for_each_six_seconds_without_an_answer()
    {
        long[] times = [0, 5_999, 6_000, 6_001, 11_999, 12_000];

        Assert.Equal([6_000, 12_000], times.Where(now => _detector.IsStalledAfter(_unanswered, now)).ToArray());
    }

    [Fact]
    public void Answer_between_timeouts_is_no_stall()
    {
        Assert.False(_detector.IsStalledAfter(_unanswered, 0));
        Assert.False(_detector.IsStalledAfter(Task.CompletedTask, 1_000));
        Assert.False(_detector.IsStalledAfter(_unanswered, 7_000));
    }

    [Fact]
    public void Single_timeouts_that_are_far_apart_are_no_stall()
    {
        Assert.False(_detector.IsStalledAfter(_unanswered, 0));
        Assert.False(_detector.IsStalledAfter(_unanswered, 30_001));
    }

    [Fact]
    public void Late_answer_is_no_stall_but_late_timeout_is()
    {
        var (slow, lost) = (new TaskCompletionSource(), new TaskCompletionSource());
        Assert.False(_detector.IsStalledAfter(slow.Task, 0));
        slow.SetResult();

        Assert.False(_detector.IsStalledAfter(lost.Task, 6_000));
        lost.SetException(new TimeoutException());

        Assert.True(_detector.IsStalledAfter(_unanswered, 12_000));
    }
}
