using System.Diagnostics;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Implements the runner's <c>--combined</c>, <c>--with</c> and <c>--pairs</c>.</summary>
internal static class PairSimulationCommand
{
    /// <summary>Runs one seed or several.</summary>
    /// <param name="required">The features that each seed includes.</param>
    /// <param name="options">The command line.</param>
    /// <returns>The exit code.</returns>
    public static int Run(Features required, RunnerOptions options)
    {
        if (options.Seed is { } only)
        {
            var (run, failure) = PairSimulation.Run(only, required, options.Trace ? Console.WriteLine : null);
            Console.WriteLine(failure is null ? $"seed {only} holds: {run.Used}" : $"seed {only}: {failure}");
            return failure is null ? 0 : 1;
        }

        var clock = Stopwatch.StartNew();
        var seen = RunAll(
            required, options.First, options.Count, options.Threads, options.KeepGoing, options.Limit, Console.Out);
        Console.WriteLine($"runs in which two features met:\n{seen.Met}");
        Console.WriteLine($"runs in which a feature met a running migration: {seen.MetMigration.FormatCounts()}");
        foreach (var kind in seen.Failures.GroupBy(f => f.Value.Split(':')[0]).Take(10))
        {
            Console.WriteLine($"seed {kind.First().Key}: {kind.First().Value}");
            Console.WriteLine($"seeds with this failure: {string.Join(", ", kind.Take(20).Select(f => f.Key))}");
        }

        Console.WriteLine($"{seen} in {clock.Elapsed.TotalSeconds:F1} s, {seen.Failures.Count} fail");
        return seen.Failures.Count == 0 ? 0 : 1;
    }

    /// <summary>Runs seeds in parallel.</summary>
    /// <param name="required">The features that each seed includes.</param>
    /// <param name="first">The first seed.</param>
    /// <param name="count">The number of seeds.</param>
    /// <param name="threads">The number of parallel runs.</param>
    /// <param name="keepGoing">Whether to continue after a failure.</param>
    /// <param name="limit">The time after which no further run starts; null for no limit.</param>
    /// <param name="progress">Receives each failure at once, and the number of runs from time to time.</param>
    public static PairStatistics RunAll(
        Features required,
        long first,
        long count,
        int threads,
        bool keepGoing,
        TimeSpan? limit = null,
        TextWriter? progress = null)
    {
        var seen = new PairStatistics();
        Runner.RunSeeds(first, count, threads, seed => (seed, PairSimulation.Run(seed, required)), Add, limit);
        return seen;

        bool Add((long, (PairSimulation, Exception?)) done)
        {
            var (seed, (run, failure)) = done;
            seen.Add(run);
            if (failure is not null)
            {
                var text = failure is PropertyViolatedException ? failure.Message : failure.ToString();
                var with = required.ToString().Replace(" ", string.Empty, StringComparison.Ordinal);
                seen.Failures[seed] = $"{text}\nreplay: dotnet run -c Release --project tests/Simulation -- "
                    + $"--with {with} --seed {seed} --trace";
                progress?.WriteLine($"seed {seed} fails: {failure.Message}");
            }

            if (seen.Runs % 100 == 0)
            {
                progress?.WriteLine($"{seen.Runs} seeds, {seen.Failures.Count} fail");
            }

            return keepGoing || seen.Failures.Count == 0;
        }
    }
}

/// <summary>What happened in several runs.</summary>
internal sealed class PairStatistics
{
    /// <summary>The failures by seed, each with the command that replays it.</summary>
    public SortedDictionary<long, string> Failures { get; } = [];

    /// <summary>How often features have met.</summary>
    public FeatureMatrix Met { get; } = new();

    /// <summary>How often features have met a migration before its end.</summary>
    public FeatureMatrix MetMigration { get; } = new();

    /// <summary>Transactions by 3PC whose agreement was checked until the end of their run.</summary>
    public long ThreePhaseChecked { get; private set; }

    /// <summary>Those of <see cref="ThreePhaseChecked"/> in which a participant replaced the coordinator.</summary>
    public long Substitutes { get; private set; }

    /// <summary>The number of runs.</summary>
    public long Runs { get; private set; }

    /// <summary>Acknowledged writes.</summary>
    public long Acknowledged { get; private set; }

    /// <summary>Committed transactions that the servers have coordinated.</summary>
    public long Commits { get; private set; }

    /// <summary>Replies that were compared with the model of a tree.</summary>
    public long CheckedReplies { get; private set; }

    /// <summary>Planned switches.</summary>
    public long Switches { get; private set; }

    /// <summary>Promotions whose loss bound was known.</summary>
    public long Bounds { get; private set; }

    /// <summary>Disasters of several steps.</summary>
    public long Disasters { get; private set; }

    /// <summary>Acknowledged writes that promotions have lost, within the announced bound.</summary>
    public long Lost { get; private set; }

    /// <summary>How often clients have had a lock.</summary>
    public long Locks { get; private set; }

    /// <summary>Adds a run.</summary>
    public void Add(PairSimulation run)
    {
        Met.Add(run.Used);
        MetMigration.Add(run.MetMigration);
        ThreePhaseChecked += run.Transfers.Delays.Checked;
        Substitutes += run.Transfers.Substitutes;
        Runs++;
        CheckedReplies += run.CheckedReplies;
        Acknowledged += run.Acknowledged;
        Commits += run.Transfers.Committed;
        Switches += run.Operator.Switches;
        Bounds += run.Operator.Promotions.Count(p => p.CompleteUntil > 0);
        Disasters += run.Operator.Disasters;
        Lost += run.Lost;
        Locks += run.Locks;
    }

    /// <inheritdoc/>
    public override string ToString() => $"{Runs} runs, {Acknowledged} writes, {Commits} commits, {Locks} locks, "
        + $"{CheckedReplies} replies compared with the model, "
        + $"{ThreePhaseChecked} transactions within the assumption of 3PC, {Substitutes} with a substitute, "
        + $"{Switches} switches, {Disasters} disasters, {Bounds} known loss bounds, {Lost} writes lost within them";
}
