using GrainKeeper.Common;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>
/// Keeps the server's client load of the last ten minutes, so that a new page can show it at once. Samples existing counters every two
/// seconds.
/// </summary>
internal sealed class LoadHistory(EndpointStatistics statistics, ITreeStatusSource trees, ILogger<LoadHistory> logger)
    : ILoadHistory, IHostedService, IDisposable
{
    /// <summary>A delay in ms after the end of a step. A timer that fires early would sample the same step again.</summary>
    private const int SampleDelay = 10;

    private readonly SideTask _sampling = new("The sampling of the load", logger);
    private readonly Lock _gate = new();
    private readonly Queue<LoadSample> _samples = new();
    private readonly long _began = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() - Environment.TickCount64;
    private readonly long[][] _counted = [[], [], []];
    private ITimer? _timer;
    private long _step = -1;

    private long Now => _began + Environment.TickCount64;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _timer = CoalescingTimeProvider.Instance.CreateTimer(_ => OnTimer(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        OnTimer();
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public void Dispose() => _timer?.Dispose();

    /// <inheritdoc/>
    public ServerLoad Read(int max) => Read(max, Now);

    /// <summary>Returns the last samples at a given time.</summary>
    internal ServerLoad Read(int max, long now)
    {
        lock (_gate)
        {
            Sample(now);
            return new ServerLoad(now, [.. _samples.Skip(_samples.Count - Math.Clamp(max, 0, _samples.Count))]);
        }
    }

    private void OnTimer()
    {
        var now = Now;
        lock (_gate)
        {
            _sampling.Run(() => Sample(now));
        }

        try
        {
            _timer!.Change(TimeSpan.FromMilliseconds(ServerLoad.Step - (now % ServerLoad.Step) + SampleDelay), Timeout.InfiniteTimeSpan);
        }
        catch (ObjectDisposedException)
        {
            // The server is stopping.
        }
    }

    private void Sample(long now)
    {
        var step = now / ServerLoad.Step;
        if (step == _step)
        {
            return;
        }

        // Steps in which the timer could not run are recorded as empty. Their load is counted in the last step.
        for (var missed = _step < 0 ? 0 : Math.Min(step - _step - 1, ServerLoad.MostSamples); missed > 0; missed--)
        {
            Add(new LoadSample([], [], [], null));
        }

        var sample = new LoadSample(
            Since(0, statistics.Latencies[RequestKinds.Read]),
            Since(1, statistics.Latencies[RequestKinds.Update]),
            Since(2, GrainKeeperMetrics.Flushes),
            trees.GetLatestSample(HealthProbe.Root)?.Status is { Serving: true } status ? status.Leader?.Value : null);
        if (_step >= 0)
        {
            Add(sample);
        }

        _step = step;
    }

    private void Add(LoadSample sample)
    {
        _samples.Enqueue(sample);
        if (_samples.Count > ServerLoad.MostSamples)
        {
            _samples.Dequeue();
        }
    }

    /// <summary>Returns the counts since the last sample.</summary>
    private int[] Since(int which, LatencyHistogram latencies)
    {
        var (before, now) = (_counted[which], latencies.Counts);
        _counted[which] = now;
        var since = now.Select((count, i) => (int)Math.Clamp(count - (i < before.Length ? before[i] : 0), 0, int.MaxValue)).ToArray();
        return Array.TrueForAll(since, static c => c == 0) ? [] : since;
    }
}
