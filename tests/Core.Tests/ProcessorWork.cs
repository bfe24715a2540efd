using System.Runtime.CompilerServices;

namespace GrainKeeper.Core.Tests;

/// <summary>
/// Measures work independently of the machine's speed and load: as processor time, relative to that of a fixed
/// computation. The time is that of the process, which runs one test at a time.
/// </summary>
internal static class ProcessorWork
{
    private const int Millions = 50;
    private static readonly TimeSpan Unit = TimeOf(() => Multiply(Millions * 1_000_000)) / Millions;

    /// <summary>Returns an action's work in millions of multiplications. A million takes about a millisecond.</summary>
    public static double Of(Action action) => TimeOf(action) / Unit;

    private static TimeSpan TimeOf(Action action)
    {
        // Excludes the garbage of earlier tests.
        GC.Collect();
        var before = Environment.CpuUsage.UserTime;
        action();
        return Environment.CpuUsage.UserTime - before;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization | MethodImplOptions.NoInlining)]
    private static long Multiply(int count)
    {
        var value = 3L;
        for (var i = 0; i < count; i++)
        {
            value *= value;
        }

        return value;
    }
}
