using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Detects that a disk fills up long before requests of clients are refused. Measures the free space every 10 seconds, and reports a
/// problem in the log and in the health report when less is free than snapshots and logs may still need, or when the disk will soon be full
/// at the rate of the last minutes.
/// </summary>
internal sealed partial class DiskSpaceMonitor(
    ServerConfiguration configuration, ITreeStatusSource trees, ILogger<DiskSpaceMonitor> logger)
    : IHostedService, IDisposable
{
    /// <summary>
    /// The maximum disk usage of a replica, in snapshots: the snapshots that are kept, the one being written, and the log since the oldest
    /// one.
    /// </summary>
    private const int SnapshotsOnDisk = 9;

    private const int Interval = 10_000;
    private const int Paces = 30;
    private const int LogInterval = 600_000;
    private const double Urgent = 3_600;
    private readonly Queue<(long At, long Free)> _seen = new();
    private ITimer? _timer;
    private long _logAfter;
    private volatile Problem? _problem;

    /// <summary>The problem and its remedy; null while there is enough space.</summary>
    public Problem? Problem => _problem;

    /// <summary>The free bytes for this server, and the size of the disk in bytes; null if the system does not report them.</summary>
    public (long Free, long Size)? Space => CurrentPlatform.SpaceOf(configuration.LogDirectory);

    /// <summary>The bytes that the server's data uses.</summary>
    public long Used => trees.Trees.Sum(t => trees.GetLatestSample(t) is { } tree ? tree.Storage.LogBytes + (tree.Storage.Snapshots * tree.Status.DataBytes) : 0);

    /// <summary>The bytes that the server may need in addition: the maximum size of snapshots and logs minus their present size.</summary>
    public long Needed => trees.Trees.Sum(t => trees.GetLatestSample(t) is { } tree
        ? Math.Max(0, (SnapshotsOnDisk - tree.Storage.Snapshots) * tree.Status.DataBytes - tree.Storage.LogBytes) + (2L * configuration.SegmentBytes)
        : 0);

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _timer = new SideTask("The check of disk space", logger)
            .Repeat(() => Check(Environment.TickCount64, Space), Interval);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public void Dispose() => _timer?.Dispose();

    /// <summary>Evaluates a measurement.</summary>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="space">The free bytes and the size of the disk.</param>
    internal void Check(long now, (long Free, long Size)? space)
    {
        if (space is not var (free, _))
        {
            return;
        }

        lock (_seen)
        {
            _seen.Enqueue((now, free));
            if (_seen.Count > Paces)
            {
                _seen.Dequeue();
            }

            var (first, then) = _seen.Peek();
            var pace = now > first ? (then - free) * 1_000.0 / (now - first) : 0;
            var left = pace > 0 && _seen.Count > Paces / 2 ? free / pace : double.PositiveInfinity;
            var needed = Needed;
            _problem = free >= needed && left > Urgent
                ? null
                : new Problem(
                    ProblemKind.DiskSpace,
                    $"the disk of {configuration.LogDirectory} has {Megabytes(free)} MB left, and logs and snapshots "
                        + $"may need {Megabytes(needed)} MB more" + (left < 24 * Urgent
                            ? $"; at the present rate it is full in {Math.Max(1, (int)(left / 60))} minutes"
                            : string.Empty),
                    "Free some space, or move the data to a larger disk: writes of clients are refused before the "
                        + "disk is full");
        }

        if (_problem is { } problem && now >= _logAfter)
        {
            _logAfter = now + LogInterval;
            LogProblem(problem);
        }
    }

    private static long Megabytes(long bytes) => bytes / (1024 * 1024);

    [LoggerMessage(LogLevel.Warning, "Disk: {Problem}.")]
    private partial void LogProblem(Problem problem);
}
