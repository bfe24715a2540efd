using System.Diagnostics;
using System.Runtime.InteropServices;

namespace GrainKeeper.Benchmarks.Service;

/// <summary>Runs an operation, which receives the number of its caller, for some time.</summary>
/// <param name="Load">A name that <see cref="Loads"/> knows.</param>
/// <param name="Callers">The number of callers. Each repeats the operation without a pause.</param>
/// <param name="Seconds">The duration.</param>
/// <param name="Rate">If not 0, operations begin at random times instead, this many a second.</param>
/// <param name="SqlPort">The port at which <see cref="LockedCommits"/> reach PostgreSQL.</param>
internal sealed record Measurement(string Load, int Callers, double Seconds, int Rate = 0, int SqlPort = 0)
{
    /// <summary>Only so many callers measure latencies, because the clock costs a part of a fast operation.</summary>
    private const int TimedCallers = 16;

    private readonly List<double> _latencies = [];

    public Figures Run(Func<int, Task> operation)
    {
        var (allocated, used) = (GC.GetTotalAllocatedBytes(), Environment.CpuUsage.TotalTime);
        var clock = Stopwatch.StartNew();
        var count = Rate > 0 ? RunAtRandomTimes(operation, clock) : Repeat(operation);
        var rate = count / clock.Elapsed.TotalSeconds;
        var cpu = (Environment.CpuUsage.TotalTime - used).TotalMicroseconds / count;
        _latencies.Sort();
        return new(count, rate, Percentile(50), Percentile(99), cpu, (GC.GetTotalAllocatedBytes() - allocated) / count);
    }

    private double Percentile(int percent) => _latencies[_latencies.Count * percent / 100];

    private int Repeat(Func<int, Task> operation)
    {
        var isOver = false;
        var callers = Task.WhenAll(Enumerable.Range(0, Callers).Select(caller => Task.Run(async () =>
        {
            var count = 0;
            for (; count == 0 || !Volatile.Read(ref isOver); count++)
            {
                var begun = caller < TimedCallers ? Stopwatch.GetTimestamp() : 0;
                await operation(caller);
                if (caller < TimedCallers)
                {
                    AddLatency(begun);
                }
            }

            return count;
        })));
        Thread.Sleep(TimeSpan.FromSeconds(Seconds));
        Volatile.Write(ref isOver, true);
        return callers.GetAwaiter().GetResult().Sum();
    }

    private int RunAtRandomTimes(Func<int, Task> operation, Stopwatch clock)
    {
        var calls = new List<Task>();
        for (var due = 0.0; due < Seconds; due -= Math.Log(1 - Random.Shared.NextDouble()) / Rate)
        {
            if (due - clock.Elapsed.TotalSeconds is > 0 and var early)
            {
                _ = Sleep((int)(early * 1e6));
            }

            calls.Add(CallAsync(Stopwatch.GetTimestamp()));
        }

        Task.WaitAll(calls);
        return calls.Count;

        async Task CallAsync(long begun)
        {
            await operation(calls.Count % Callers);
            AddLatency(begun);
        }
    }

    private void AddLatency(long begun)
    {
        lock (_latencies)
        {
            _latencies.Add(Stopwatch.GetElapsedTime(begun).TotalMicroseconds);
        }
    }

    [DllImport("libc", EntryPoint = "usleep")]
    private static extern int Sleep(int microseconds);
}

internal sealed record Figures(
    int Ops, double OpsS, double P50Us, double P99Us, double ClientCpuUsPerOp, long ClientBytesPerOp);
