using GrainKeeper.Platform.Threads;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Monitors the thread pool of the process, on a thread of its own, while sessions exist. The pool runs the
/// continuations of callers, and watch callbacks. Thread-safe.
/// </summary>
internal static class ClientThreadPoolMonitor
{
    private static readonly Lock Gate = new();
    private static int _sessions;
    private static bool _runs;

    /// <summary>Registers a session.</summary>
    internal static void AddSession()
    {
        lock (Gate)
        {
            _sessions++;
            if (!_runs && !ThreadPoolStarvationGuard.IsTakenOver)
            {
                _runs = true;
                new Thread(Run) { IsBackground = true, Name = "GK Threads" }.Start();
            }
        }
    }

    /// <summary>Unregisters a session.</summary>
    internal static void RemoveSession()
    {
        lock (Gate)
        {
            _sessions--;
        }
    }

    private static void Run()
    {
        var pause = ThreadPoolStarvationGuard.IdleInterval;
        while (true)
        {
            Thread.Sleep(pause);
            pause = ThreadPoolStarvationGuard.OfProcess.CheckForStarvation(Environment.TickCount64);
            lock (Gate)
            {
                // Stop if a server in the same process has taken over, because it monitors the pool more thoroughly.
                // Otherwise continue after the last session has ended, until a pool that has grown has shrunk again.
                if (ThreadPoolStarvationGuard.IsTakenOver || (_sessions == 0 && ThreadPoolStarvationGuard.OfProcess.Problem is null))
                {
                    _runs = false;
                    return;
                }
            }
        }
    }
}
