using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Tests;

public sealed class WarningRateLimiterTests
{
    private const long Minute = WarningRateLimiter.Interval;
    private const int MaxSubjects = 100;

    private readonly WarningRateLimiter _limiter = new(MaxSubjects);

    [Fact]
    public void Each_subject_is_logged_once_per_minute()
    {
        (string Subject, long Now)[] warnings = [("a", 5), ("a", 6), ("b", 7), ("a", Minute + 4), ("a", Minute + 5), ("b", Minute + 6), ("b", Minute + 7)];
        Assert.Equal([true, false, true, false, true, false, true], warnings.Select(w => _limiter.ShouldWarn(w.Subject, w.Now)));
    }

    [Fact]
    public void Too_many_subjects_share_one_warning_until_the_earlier_ones_expire()
    {
        Assert.Equal(MaxSubjects + 1, Enumerable.Range(0, 3 * MaxSubjects).Count(i => _limiter.ShouldWarn($"client {i}", 0)));
        Assert.False(_limiter.ShouldWarn("late", Minute - 1));
        Assert.Equal(10, Enumerable.Range(0, 10).Count(i => _limiter.ShouldWarn($"new client {i}", Minute)));
    }
}
