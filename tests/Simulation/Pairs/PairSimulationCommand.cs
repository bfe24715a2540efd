using System.Diagnostics;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Implements the runner's <c>--pairs</c>.</summary>
public static class PairSimulationCommand
{
    /// <summary>Runs one seed or several.</summary>
    /// <returns>The exit code.</returns>
    public static int Run(RunnerOptions options)
    {
        if (options.Seed is { } only)
        {
            var (run, failure) = PairSimulation.Run(only, options.Trace ? Console.WriteLine : null);
            Console.WriteLine(failure is null ? $"seed {only} holds: {PairStatistics.Of(run)}" : $"seed {only}: {failure}");
            return failure is null ? 0 : 1;
        }

        var clock = Stopwatch.StartNew();
        var (failures, seen) = RunAll(options.First, options.Count, options.Threads, options.KeepGoing, options.Limit);
        foreach (var kind in failures.GroupBy(f => f.Failure.Split(':')[0]).Take(10))
        {
            var (seed, failure) = kind.First();
            Console.WriteLine($"seed {seed}: {failure}");
            Console.WriteLine($"also seeds {string.Join(", ", kind.Skip(1).Take(20).Select(f => f.Seed))}");
            Console.WriteLine($"replay: dotnet run -c Release --project tests/Simulation -- --pairs --seed {seed} --trace");
        }

        Console.WriteLine($"{seen} in {clock.Elapsed.TotalSeconds:F1} s, {failures.Count} fail");
        return failures.Count == 0 ? 0 : 1;
    }

    /// <summary>Runs seeds in parallel.</summary>
    /// <param name="first">The first seed.</param>
    /// <param name="count">The number of seeds.</param>
    /// <param name="threads">The number of parallel runs.</param>
    /// <param name="keepGoing">Whether to continue after a failure.</param>
    /// <param name="limit">The time after which no further run starts; null for no limit.</param>
    /// <returns>The failures by seed, and what happened in all runs.</returns>
    public static (IReadOnlyList<(long Seed, string Failure)> Failures, PairStatistics Seen) RunAll(long first, long count, int threads, bool keepGoing, TimeSpan? limit = null)
    {
        var failures = new List<(long Seed, string Failure)>();
        var seen = new PairStatistics(0, 0, 0, 0, 0, 0, 0, 0);
        Runner.RunSeeds(first, count, threads, seed => (Seed: seed, Result: PairSimulation.Run(seed)), Add, limit);
        return ([.. failures.OrderBy(f => f.Seed)], seen);

        bool Add((long Seed, (PairSimulation Run, Exception? Failure) Result) done)
        {
            seen = seen.Plus(PairStatistics.Of(done.Result.Run));
            if (done.Result.Failure is { } failure)
            {
                failures.Add((done.Seed, failure is PropertyViolatedException ? failure.Message : failure.ToString()));
            }

            return keepGoing || failures.Count == 0;
        }
    }
}

/// <summary>What happened in several runs of pairs.</summary>
/// <param name="Runs">The number of runs.</param>
/// <param name="Acknowledged">Acknowledged writes.</param>
/// <param name="Switches">Planned switches.</param>
/// <param name="Promotions">Promotions.</param>
/// <param name="Bounds">Promotions whose loss bound was known.</param>
/// <param name="Disasters">Disasters of several steps.</param>
/// <param name="Lost">Acknowledged writes that promotions have lost, within the announced bound.</param>
/// <param name="Locks">How often clients have had a lock.</param>
public sealed record PairStatistics(long Runs, long Acknowledged, long Switches, long Promotions, long Bounds, long Disasters, long Lost, long Locks)
{
    /// <summary>Returns what happened in one run.</summary>
    public static PairStatistics Of(PairSimulation run) => new(
        1, run.Acknowledged, run.Operator.Switches, run.Operator.Promotions.Count, run.Operator.Promotions.Count(p => p.CompleteUntil > 0), run.Operator.Disasters, run.Lost, run.Locks);

    /// <summary>Adds up two statistics.</summary>
    public PairStatistics Plus(PairStatistics other) => new(
        Runs + other.Runs, Acknowledged + other.Acknowledged, Switches + other.Switches, Promotions + other.Promotions, Bounds + other.Bounds, Disasters + other.Disasters, Lost + other.Lost, Locks + other.Locks);
}
