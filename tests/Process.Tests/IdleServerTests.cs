using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the resource usage of an idle server.</summary>
[Trait("Tier", "Full")]
public sealed class IdleServerTests
{
    private const int MaxWakeups = 90;

    /// <remarks>How often its threads wake depends on its timers, not on the machine's speed. It is about 55 times per second, and was 140 before Orleans' timers were made less frequent.</remarks>
    [Fact]
    public async Task Idle_server_rarely_wakes_its_threads()
    {
        await using var ensemble = new Ensemble(1);
        await ensemble.StartAllAsync();
        var server = ensemble[1].Id;
        var rate = double.MaxValue;
        await Eventually.Is(
            async () =>
            {
                // The threads of the JIT compiler are busy for a while after the start.
                var (before, watch) = (Wakes(server), Stopwatch.StartNew());
                await Task.Delay(3_000);
                rate = Wakes(server).Sum(t => t.Value - before.GetValueOrDefault(t.Key)) / watch.Elapsed.TotalSeconds;
                return rate < MaxWakeups;
            },
            $"its threads woke fewer than {MaxWakeups} times a second",
            60_000,
            () => $"{rate:F0} times a second");
    }

    private static Dictionary<string, long> Wakes(int process)
    {
        var wakes = new Dictionary<string, long>();
        foreach (var thread in Directory.GetDirectories($"/proc/{process}/task"))
        {
            try
            {
                var line = File.ReadLines(Path.Combine(thread, "status")).Single(l => l.StartsWith("voluntary_ctxt_switches:", StringComparison.Ordinal));
                wakes[thread] = long.Parse(line.AsSpan(line.IndexOf(':') + 1), CultureInfo.InvariantCulture);
            }
            catch (IOException)
            {
                // The thread has just ended.
            }
        }

        return wakes;
    }
}
