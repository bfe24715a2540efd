using System.Diagnostics;

namespace GrainKeeper.Testing.Shared;

/// <summary>
/// Measures time without the stalls of the machine or of this process. For upper limits on the timers of kernels and
/// real servers, which a test cannot drive. A stall is the time by which the thread pool runs a short timer late.
/// </summary>
public sealed class StallMeter : IDisposable
{
    private const int Period = 20;
    private const int MaxAttempts = 3;
    private static readonly long Tolerance = 2 * Period * Stopwatch.Frequency / 1_000;
    private readonly List<(long From, long To)> _stalls = [];
    private readonly long _start = Stopwatch.GetTimestamp();
    private readonly Timer _timer;
    private long _last;

    /// <summary>Starts to measure.</summary>
    public StallMeter()
    {
        _last = _start;
        _timer = new Timer(_ => Sample(), null, Period, Period);
    }

    /// <summary>The time since the start, without stalls.</summary>
    public TimeSpan Elapsed => Between(_start, Stopwatch.GetTimestamp());

    /// <summary>
    /// Runs a test which asserts that a timeout of a real server does not expire. After a stall it rightly expires, so
    /// the test is repeated if it fails and a single stall has exceeded a second. Not for tests of safety.
    /// </summary>
    public static async Task RepeatIfStalledAsync(Func<Task> test)
    {
        for (var attempt = 1; ; attempt++)
        {
            using var meter = new StallMeter();
            try
            {
                await test();
                return;
            }
            catch (Exception e) when (attempt < MaxAttempts && meter.HasLongStall())
            {
                await Console.Error.WriteLineAsync($"Repeating a test that failed after a stall: {e}");
            }
        }
    }

    /// <summary>Returns the time between two timestamps of <see cref="Stopwatch"/>, without stalls.</summary>
    public TimeSpan Between(long from, long to)
    {
        lock (_stalls)
        {
            Sample();
            var stalled = _stalls.Sum(s => Math.Max(0, Math.Min(to, s.To) - Math.Max(from, s.From)));
            return Stopwatch.GetElapsedTime(from + stalled, to);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _timer.Dispose();

    private bool HasLongStall()
    {
        lock (_stalls)
        {
            Sample();
            return _stalls.Exists(s => s.To - s.From > Stopwatch.Frequency);
        }
    }

    private void Sample()
    {
        lock (_stalls)
        {
            var now = Stopwatch.GetTimestamp();
            if (now > _last + Tolerance)
            {
                _stalls.Add((_last + Tolerance, now));
            }

            _last = now;
        }
    }
}
