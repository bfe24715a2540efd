using GrainKeeper.Console.Standby;

namespace GrainKeeper.Console.Tests;

public sealed class LastingProblemsTests
{
    [Fact]
    public void Problem_is_shown_once_after_five_seconds_without_progress()
    {
        var problems = new LastingProblems();
        (string? Problem, long At)[] seen =
            [("a", 0), ("", 4_000), ("a", 5_000), (null, 6_000), ("b", 9_999), ("a", 10_000), ("a", 11_000)];

        Assert.Equal([null, null, null, null, null, "a", null], seen.Select(s => problems.Observe(s.Problem, s.At)));
    }
}
