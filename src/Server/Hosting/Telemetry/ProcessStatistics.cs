using System.Runtime.CompilerServices;
using Orleans.Configuration;
using Orleans.Statistics;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Reports this process's load and memory to Orleans, which uses them for placement and load shedding. They are measured only on request. Orleans'
/// own provider makes the runtime publish all its counters once a second, which costs an idle server more than its work for the ensemble.
/// </summary>
/// <param name="time">Returns the processor time that the process has used, and the time of the measurement in monotonic ms.</param>
/// <param name="processors">The number of processors.</param>
internal sealed class ProcessStatistics(Func<(TimeSpan Used, long Now)> time, int processors) : IEnvironmentStatisticsProvider
{
    /// <summary>The minimum time in ms over which the processor load is measured.</summary>
    private const int Interval = 1_000;

    /// <summary>
    /// After each interval, the reported value is at least this fraction of the previous one, so that a single quiet interval does not make Orleans
    /// place new work on this silo.
    /// </summary>
    private const float DecayFactor = 0.8f;

    private readonly Lock _gate = new();
    private (TimeSpan Used, long Now) _last = time();
    private float _load;
    private float _smoothLoad;
    private float _smoothMemory;

    /// <summary>Measures this process.</summary>
    public ProcessStatistics()
        : this(static () => (Environment.CpuUsage.TotalTime, Environment.TickCount64), Environment.ProcessorCount)
    {
    }

    /// <summary>
    /// Registers this provider. Orleans' own one remains if the version of Orleans lacks the internal constructor that
    /// this one needs.
    /// </summary>
    /// <param name="services">The silo's services.</param>
    /// <param name="probe">Calls that constructor; null for the real one.</param>
    public static void Register(IServiceCollection services, Action? probe = null)
    {
        try
        {
            (probe ?? (static () => Make(0, 0, 0, 0, 1, 1, 1)))();
        }
        catch (MissingMemberException)
        {
            services.AddOptions<SiloOptions>().Configure<ILogger<ProcessStatistics>>((_, logger) =>
                OrleansHookCheck.LogMissing(
                    logger, "a constructor of EnvironmentStatistics", "an idle server uses more processor time"));
            return;
        }

        services.AddSingleton<IEnvironmentStatisticsProvider, ProcessStatistics>();
    }

    /// <inheritdoc/>
    public EnvironmentStatistics GetEnvironmentStatistics()
    {
        var memory = GC.GetGCMemoryInfo();
        if (memory.Index == 0)
        {
            // The runtime has no memory information before the first garbage collection.
            GC.Collect(0);
            memory = GC.GetGCMemoryInfo();
        }

        var max = memory.TotalAvailableMemoryBytes;
        var taken = Math.Clamp(memory.TotalCommittedBytes - memory.FragmentedBytes, 0, max);
        lock (_gate)
        {
            var current = time();
            if (current.Now - _last.Now is >= Interval and var elapsed)
            {
                _load = Math.Clamp((float)((current.Used - _last.Used).TotalMilliseconds * 100 / elapsed / processors), 0, 100);
                _last = current;
                _smoothLoad = Math.Max(_load, _smoothLoad * DecayFactor);
                _smoothMemory = Math.Max(taken, _smoothMemory * DecayFactor);
            }

            var smoothTaken = Math.Clamp((long)_smoothMemory, taken, max);
            return Make(_smoothLoad, _load, smoothTaken, taken, max - smoothTaken, max - taken, max);
        }
    }

    // Orleans' constructor is not public.
    [UnsafeAccessor(UnsafeAccessorKind.Constructor)]
    private static extern EnvironmentStatistics Make(float load, float rawLoad, long taken, long rawTaken, long available, long rawAvailable, long max);
}
