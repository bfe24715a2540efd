using System.Diagnostics;

namespace GrainKeeper.Benchmarks;

/// <summary>Keeps a fixed number of requests of one session in flight, and records their latencies.</summary>
/// <param name="ask">Sends the next request of a slot, and waits for its response.</param>
internal sealed class SessionLoad(Func<int, CancellationToken, Task> ask)
{
    private readonly List<double> _latencies = [];
    private volatile bool _measuring;
    private volatile bool _isStopped;

    /// <summary>The latencies in ms of the requests that started and ended during the measurement.</summary>
    public IReadOnlyList<double> Latencies => _latencies;

    /// <summary>The time between the starts of two requests of the session; zero for no limit. Late requests are sent at once, so the average rate is kept.</summary>
    public TimeSpan Interval { get; init; }

    public void Measure() => _measuring = true;

    public void End()
    {
        _measuring = false;
        _isStopped = true;
    }

    public Task RunAsync(int pipeline, CancellationToken cancellationToken) => Task.WhenAll(Enumerable.Range(0, pipeline).Select(place => AskAsync(place, pipeline, cancellationToken)));

    private async Task AskAsync(int place, int pipeline, CancellationToken cancellationToken)
    {
        var start = Stopwatch.GetTimestamp();
        for (long number = place; !_isStopped; number += pipeline)
        {
            if (Interval > TimeSpan.Zero && (Interval * number) - Stopwatch.GetElapsedTime(start) is { Ticks: > 0 } early)
            {
                await Task.Delay(early, cancellationToken);
            }

            var (measured, began) = (_measuring, Stopwatch.GetTimestamp());
            await ask(place, cancellationToken);
            if (measured && _measuring)
            {
                lock (_latencies)
                {
                    _latencies.Add(Stopwatch.GetElapsedTime(began).TotalMilliseconds);
                }
            }
        }
    }
}
