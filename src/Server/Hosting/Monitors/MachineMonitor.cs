using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Platform.Threads;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Collects all problems of this server's machine and load. A full disk has the worst consequences, so it is listed first.</summary>
internal sealed class MachineMonitor(
    DiskSpaceMonitor disk,
    CapacityMonitor capacityMonitor,
    OverloadMonitor load,
    BlockedThreadMonitor threads,
    CertificateMonitor certificates) : IMachineMonitor
{
    /// <inheritdoc/>
    public string? Problem => Problems is [_, ..] all ? string.Join<Problem>('\n', all) : null;

    /// <inheritdoc/>
    public Problem[] Problems =>
    [
        .. new[] { disk.Problem, capacityMonitor.Problem, load.Problem, threads.Problem }.OfType<Problem>(),
        .. certificates.Problems,
    ];
}

/// <summary>
/// Warns in the log and in the health report when the servers have little capacity left for data in memory or on disk. When it is
/// exhausted, writes that need more are refused.
/// </summary>
internal sealed partial class CapacityMonitor(ITreeStatusSource trees, ILogger<CapacityMonitor> logger)
    : IHostedService, IDisposable
{
    /// <summary>
    /// The capacity is low when it is less than the memory divided by this number, and also small compared to the data of the trees. Without the
    /// second condition, a server with a small disk would always report low capacity.
    /// </summary>
    private const int LowMemoryDivisor = 32;

    private const int LowDataDivisor = 8;
    private const long LittleBytes = 64L << 20;

    private const int Interval = 10_000;
    private const int LogInterval = 600_000;
    private ITimer? _timer;
    private long _logAfter;
    private volatile Problem? _problem;

    /// <summary>The remaining capacity and the remedy; null while there is enough.</summary>
    public Problem? Problem => _problem;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _timer = new SideTask("The check of the capacity", logger)
            .Repeat(() => Check(Environment.TickCount64, GC.GetGCMemoryInfo().TotalAvailableMemoryBytes), Interval);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public void Dispose() => _timer?.Dispose();

    /// <summary>Checks the capacity.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="memory">The server's memory limit in bytes.</param>
    internal void Check(long now, long memory)
    {
        var samples = trees.Trees.Select(trees.GetLatestSample).OfType<TreeSample>().ToArray();
        var capacity = samples.Select(t => t.DataCapacity).DefaultIfEmpty(long.MaxValue).Min();
        _problem = capacity >= Math.Min(memory / LowMemoryDivisor, Math.Max(LittleBytes, samples.Sum(t => t.Status.DataBytes) / LowDataDivisor))
            ? null
            : new Problem(
                ProblemKind.Capacity,
                $"the servers have capacity for {Math.Max(0, capacity) >> 20} MB more data in memory and on disk, and "
                    + "refuse requests that need more (SystemError)",
                "Delete unused nodes, free disk space, or enlarge the disks or the memory "
                    + "(docs/use/operations.md#overload)");
        if (_problem is { } problem && now >= _logAfter)
        {
            _logAfter = now + LogInterval;
            LogProblem(problem);
        }
    }

    [LoggerMessage(LogLevel.Warning, "Capacity: {Problem}.")]
    private partial void LogProblem(Problem problem);
}

/// <summary>
/// Reports blocked threads in this process: once in the log, and in the health report until none have been blocked for a minute.
/// </summary>
/// <param name="pool">The guard of the thread pool.</param>
/// <param name="logger">The log.</param>
internal sealed partial class BlockedThreadMonitor(ThreadPoolStarvationGuard pool, ILogger<BlockedThreadMonitor> logger)
    : IHostedService, IDisposable
{
    private const int Interval = 10_000;
    private ITimer? _timer;
    private volatile Problem? _problem;

    /// <summary>The number of blocked threads and the remedy; null while none are blocked.</summary>
    public Problem? Problem => _problem;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _timer = new SideTask("The check of the threads", logger).Repeat(Check, Interval);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public void Dispose() => _timer?.Dispose();

    /// <summary>Checks the thread pool.</summary>
    internal void Check()
    {
        var isNew = _problem is null;
        _problem = pool.Blockage is { } text
            ? new Problem(ProblemKind.BlockedThreads, text, $"{ThreadPoolStarvationGuard.Remedy} (docs/use/hosting.md)")
            : null;
        if (isNew && _problem is { } newProblem)
        {
            LogProblem(newProblem);
        }
    }

    [LoggerMessage(LogLevel.Warning, "Threads: {Problem}.")]
    private partial void LogProblem(Problem problem);
}
