using GrainKeeper.Common;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.EventLoops;

/// <summary>
/// Runs recurring work that reloads, measures, exports or reports. Its failure is logged, and ends neither the process
/// nor the repetition. Only a violated invariant reaches the caller. Thread-safe.
/// </summary>
/// <param name="name">The work, as the subject of a sentence.</param>
/// <param name="logger">Receives at most one failure a minute.</param>
internal sealed class SideTask(string name, ILogger logger)
{
    private const int LogInterval = 60_000;

    private int _isRunning;
    private long _logAfter;

    /// <summary>Repeats the work on the thread pool, until the result is disposed of.</summary>
    /// <param name="work">The work.</param>
    /// <param name="interval">The time between two runs in ms.</param>
    /// <param name="startsNow">Whether the first run begins without that pause.</param>
    public ITimer Repeat(Action work, int interval, bool startsNow = false) =>
        CoalescingTimeProvider.Instance.CreateTimer(
            _ => Run(work),
            null,
            TimeSpan.FromMilliseconds(startsNow ? 0 : interval),
            TimeSpan.FromMilliseconds(interval));

    /// <summary>Runs the work unless it is running, so that a disk that hangs blocks only one thread.</summary>
    public void Run(Action work)
    {
        if (Interlocked.Exchange(ref _isRunning, 1) != 0)
        {
            return;
        }

        try
        {
            work();
        }
        catch (Exception e) when (e is not InvariantViolationException)
        {
            Report(e);
        }
        finally
        {
            Volatile.Write(ref _isRunning, 0);
        }
    }

    /// <summary>Runs one round of a loop. A failure is not logged while the server is stopping.</summary>
    public async Task RunAsync(Func<Task> work, CancellationToken stopping)
    {
        try
        {
            await work();
        }
        catch (Exception e) when (e is not InvariantViolationException)
        {
            if (!stopping.IsCancellationRequested)
            {
                Report(e);
            }
        }
    }

    private void Report(Exception error)
    {
        var now = Environment.TickCount64;
        if (now < Volatile.Read(ref _logAfter))
        {
            return;
        }

        try
        {
            logger.LogWarning(error, "{Task} has failed. The server continues, and tries again.", name);
            Volatile.Write(ref _logAfter, now + LogInterval);
        }
        catch (Exception)
        {
            // The host's log may be what has failed.
        }
    }
}
