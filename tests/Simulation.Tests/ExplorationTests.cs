using GrainKeeper.Simulation.Exploration;
using Xunit.Abstractions;

namespace GrainKeeper.Simulation.Tests;

public sealed class ExplorationTests(ITestOutputHelper output)
{
    [Theory]
    [InlineData("TwoPhase", 4_000)]
    [InlineData("ThreePhase", 9_000)]
    [InlineData("PaxosCommit", 12_000, 0, 2)]
    [InlineData("PaxosCommit", 12_000, 1, 2)]
    [InlineData("Program", 24_000, 0, 2)]
    [InlineData("Program", 24_000, 1, 2)]
    [InlineData("Service", 36_000)]
    [InlineData("Ahead", 48_000)]
    [InlineData("Restored", 300)]
    [InlineData("Cart", 38_000)]
    [InlineData("LastGrains", 30_000)]
    [InlineData("LastService", 200)]
    [InlineData("LastAhead", 200)]
    [InlineData("LastCart", 300)]
    [InlineData("Founding", 200)]
    [InlineData("FirstStart", 300)]
    [InlineData("Election", 6_000, 0, 3)]
    [InlineData("Election", 6_000, 1, 3)]
    [InlineData("Election", 6_000, 2, 3)]
    [InlineData("Failover", 8_000, 0, 2)]
    [InlineData("Failover", 8_000, 1, 2)]
    [Trait("Tier", "Full")]
    public void All_runs_within_the_bound_are_safe_and_end(string world, int leastRuns, int part = 0, int parts = 1)
    {
        var result = SmallWorld.Find(world)!.Explore(bound: null, Environment.ProcessorCount, part, parts);
        output.WriteLine($"{result}");
        Assert.True(result.Holds && result.Runs >= leastRuns, $"{result}");
    }

    [Fact]
    public void Search_finds_that_late_messages_split_three_phase_commit()
    {
        var result = SmallWorld.Find("ThreePhase")!.Explore(bound: 1, threads: 1);
        output.WriteLine($"{result}");
        var split = Assert.Single(result.Findings);
        Assert.Equal(("AC1 agreement", true), (split.Property, split.IsKnown));
        Assert.Matches("(?s)DEVIATION .* at PreCommit.*substitute.* has Commit, p1 has Abort", split.Example);
    }

    [Theory]
    [InlineData("Program", "a restored database has its part")]
    [InlineData("Service", "a restored database has its part")]
    public void One_deviation_splits_a_commit_of_a_program_only_by_the_documented_restores(
        string world, params string[] limits)
    {
        var result = SmallWorld.Find(world)!.Explore(bound: 1, threads: 1);
        Assert.True(result.Holds && result.Runs >= 140, $"{result}");
        Assert.Equal(limits, result.Findings.Select(f => f.Property));
    }

    [Fact]
    public void Each_run_is_tried_once_also_at_points_that_only_a_deviation_reaches()
    {
        List<string> runs = [];
        var world = new SmallWorld("resend", 2, (schedule, _) =>
        {
            var run = "";
            do
            {
                run += schedule.Choose(Deviations.Loss | Deviations.Delay).ToString()[0];
            }
            while (run[^1] == 'L');
            runs.Add(run + schedule.Choose(Deviations.Restart).ToString()[0]);
        });

        Assert.Equal(8, world.Explore(bound: null, threads: 1).Runs);
        Assert.Equal(["DN", "DR", "LDN", "LLNN", "LNN", "LNR", "NN", "NR"], runs.Order(StringComparer.Ordinal));
        Assert.Equal(8, Enumerable.Range(0, 3).Sum(part => world.Explore(null, threads: 1, part, parts: 3).Runs));
    }

    [Fact]
    public void World_that_does_not_repeat_its_run_fails()
    {
        var runs = 0;
        var world = new SmallWorld("odd", 1, (s, _) => s.Choose(runs++ == 0 ? Deviations.Loss : Deviations.Delay));
        var result = world.Explore(bound: null, threads: 1);
        Assert.Equal((false, "runs repeat"), (result.Holds, Assert.Single(result.Findings).Property));
    }
}
