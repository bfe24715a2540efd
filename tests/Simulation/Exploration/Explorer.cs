using System.Collections.Concurrent;

namespace GrainKeeper.Simulation.Exploration;

/// <summary>
/// Tries every run of a world with up to a given number of deviations, each once. Every run begins at the start, so the
/// cores need no way to copy or compare their states.
/// </summary>
/// <param name="world">The world.</param>
/// <param name="bound">The most deviations in a run.</param>
/// <param name="part">The share of the runs to try, from 0.</param>
/// <param name="parts">The number of shares. Each also repeats the few runs below the bound, to find its own.</param>
internal sealed class Explorer(SmallWorld world, int bound, int part, int parts)
{
    private readonly Dictionary<(string Property, bool IsKnown), (long Runs, Choice[] First)> _failures = [];
    private long _runs;

    public ExplorationResult Run(int threads)
    {
        var normal = Try([]);
        Parallel.ForEach(
            Partitioner.Create(bound > 0 ? normal.Extensions() : [], EnumerablePartitionerOptions.NoBuffering),
            new ParallelOptions { MaxDegreeOfParallelism = threads },
            Explore);
        var findings = _failures.OrderBy(f => f.Key.Property, StringComparer.Ordinal).Select(f =>
            new Finding(f.Key.Property, f.Key.IsKnown, f.Value.Runs, Describe(f.Value.First)));
        return new ExplorationResult(world.Name, bound, _runs, [.. findings]);
    }

    /// <summary>The run with the fewest and earliest deviations is printed, whichever thread finds it.</summary>
    private static bool Precedes(Choice[] a, Choice[] b) => a.Length != b.Length
        ? a.Length < b.Length
        : a.Zip(b, (x, y) => (x.Point, x.Deviation).CompareTo((y.Point, y.Deviation))).FirstOrDefault(c => c != 0) < 0;

    private bool IsInPart(Choice[] choices) => choices.Sum(c => c.Point + (int)c.Deviation) % parts == part;

    private void Explore(Choice[] choices)
    {
        if (choices.Length < bound)
        {
            foreach (var next in Try(choices).Extensions())
            {
                Explore(next);
            }
        }
        else if (IsInPart(choices))
        {
            Try(choices);
        }
    }

    private Schedule Try(Choice[] choices)
    {
        Interlocked.Add(ref _runs, IsInPart(choices) ? 1 : 0);
        var schedule = new Schedule(choices);
        if (Replay(schedule, null) is { } failure)
        {
            var property = (failure as PropertyViolatedException)?.Property ?? failure.GetType().Name;
            var key = (property, world.IsKnown?.Invoke(property, schedule.Taken) == true);
            lock (_failures)
            {
                var (runs, first) = _failures.GetValueOrDefault(key, (0, choices));
                _failures[key] = (runs + 1, Precedes(choices, first) ? choices : first);
            }
        }

        return schedule;
    }

    private Exception? Replay(Schedule schedule, Action<string>? listener)
    {
        try
        {
            world.Run(schedule, listener);
            return schedule.IsReplayed ? null : new PropertyViolatedException("runs repeat", "a deviation was not met");
        }
        catch (Exception e)
        {
            return e;
        }
    }

    private string Describe(Choice[] choices)
    {
        const int Shown = 400;
        List<string> lines = [];
        var failure = Replay(new Schedule(choices), lines.Add);
        return string.Join('\n', [
            $"The first has the deviations [{string.Join(", ", choices.Select(c => c.Deviation))}]. Times are in ms.",
            .. lines.Count <= 2 * Shown ? lines : [.. lines[..Shown], "…", .. lines[^Shown..]],
            failure is PropertyViolatedException ? failure.Message : $"{failure}"]);
    }
}

/// <summary>The runs that violate one property.</summary>
/// <param name="Property">The property.</param>
/// <param name="IsKnown">Whether the protocol does not promise the property in these runs.</param>
/// <param name="Runs">Their number.</param>
/// <param name="Example">The trace of one with the fewest deviations.</param>
public sealed record Finding(string Property, bool IsKnown, long Runs, string Example);

/// <summary>The result of all runs of a world with up to <paramref name="Bound"/> deviations.</summary>
public sealed record ExplorationResult(string World, int Bound, long Runs, IReadOnlyList<Finding> Findings)
{
    /// <summary>Whether all runs keep the promises of the protocol.</summary>
    public bool Holds => Findings.All(f => f.IsKnown);

    /// <inheritdoc/>
    public override string ToString() => string.Join('\n', [
        .. Findings.Select(f => $"{f.Runs} runs violate '{f.Property}'{(f.IsKnown ? ", as known" : "")}. {f.Example}"),
        $"{World}: {Runs} runs with up to {Bound} deviations, {Findings.Sum(f => f.IsKnown ? 0 : f.Runs)} fail"]);
}
