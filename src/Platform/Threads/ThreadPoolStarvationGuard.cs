using GrainKeeper.Platform.Native;

namespace GrainKeeper.Platform.Threads;

/// <summary>
/// Adds threads to the process's thread pool when the existing ones are blocked, for example by code in the same process that waits synchronously for
/// tasks or for a slow database. The runtime itself adds only one or two threads a second. Until the pool has enough threads, a server does not
/// respond, so the other servers elect a new leader, and a client does not notice that its session expires. The checks must run on a dedicated
/// thread, outside the pool. Thread-safe.
/// </summary>
/// <param name="read">Reads the pool's statistics from the runtime.</param>
/// <param name="areAsleep">Whether most of the pool's threads are sleeping.</param>
/// <param name="setSize">Sets the size of the pool immediately; false if that is impossible.</param>
/// <param name="processors">The number of processors.</param>
internal sealed class ThreadPoolStarvationGuard(Func<ThreadPoolStatistics> read, Func<bool> areAsleep, Func<int, bool> setSize, int processors)
{
    /// <summary>The maximum number of threads: each takes memory, and the garbage collector has to stop all of them.</summary>
    public const int MaxThreads = 1_000;

    /// <summary>Milliseconds between two checks while no work is queued. <see cref="BusyInterval"/> applies while work is queued.</summary>
    public const int IdleInterval = 250;
    private const int BusyInterval = 100;

    /// <summary>Work items that take more than this many milliseconds on average count as blocking.</summary>
    private const int BlockingThreshold = 10;

    /// <summary>
    /// In each step, the pool grows by twice its current size or by this number, whichever is larger, but by no more than the number of queued work items.
    /// </summary>
    private const int MinGrowth = 16;

    /// <summary>Milliseconds without blocked threads after which the pool may shrink.</summary>
    private const int Timeout = 60_000;

    private static int _isTakenOver;

    private readonly Lock _gate = new();
    private ThreadPoolStatistics _last = read();
    private long _lastCheck;
    private int _usual;
    private int _forcedSize;
    private long _unblockedSince;
    private bool _isHeld;
    private volatile bool _isReported;

    /// <summary>The instance of this process.</summary>
    public static ThreadPoolStarvationGuard OfProcess { get; } = new(ThreadPoolStatistics.Take, ThreadPoolStatistics.AreAsleep, ThreadPoolSize.Set, Environment.ProcessorCount);

    /// <summary>While true, blocked threads enlarge the pool, but are no <see cref="Problem"/>.</summary>
    public bool ExpectsBlocking { get; set; }

    /// <summary>The current size set by this class; 0 if the pool has its original size.</summary>
    private int ForcedSize => Volatile.Read(ref _forcedSize);

    /// <summary>Whether a server in this process runs the checks on one of its existing threads, so that clients need not run them.</summary>
    public static bool IsTakenOver => Volatile.Read(ref _isTakenOver) != 0;

    /// <summary>Called by a server to run the checks itself.</summary>
    /// <returns>False if another server already does.</returns>
    public static bool TakeOver() => Interlocked.Exchange(ref _isTakenOver, 1) == 0;

    /// <summary>The problem and its remedy; null if no threads have been blocked for a minute.</summary>
    public string? Problem => Blockage is { } text ? $"{text}. {Remedy}" : null;

    /// <summary>That problem alone.</summary>
    internal string? Blockage => ForcedSize == 0 || !_isReported ? null
        : "something blocks the threads of this process (its own code, a slow disk, or too little processor time), "
            + $"and the thread pool {Describe()}";

    internal static string Remedy => "Give it more processor time, and check its disk. If it runs your own code, wait "
        + "for tasks with await, not with Wait or Result";

    /// <summary>Checks the pool once.</summary>
    /// <param name="now">The monotonic time in ms.</param>
    /// <returns>Milliseconds until the next check; <see cref="IdleInterval"/> while no work item is queued.</returns>
    public int CheckForStarvation(long now)
    {
        lock (_gate)
        {
            return CheckOnce(now);
        }
    }

    private int CheckOnce(long now)
    {
        var (before, current, elapsed) = (_last, read(), now - _lastCheck);
        (_last, _lastCheck) = (current, now);
        if (current.PendingWorkItems == 0 || !AreBlocked(before, current, elapsed))
        {
            Release(current, now);
            return current.PendingWorkItems == 0 ? IdleInterval : BusyInterval;
        }

        _isReported = !ExpectsBlocking;
        var min = (int)Math.Min(MaxThreads, current.Threads + Math.Min(current.PendingWorkItems, Math.Max(MinGrowth, 2 * current.Threads)));
        if (min > current.MinThreads)
        {
            _usual = _forcedSize == 0 ? current.MinThreads : _usual;
            Volatile.Write(ref _forcedSize, min);
            Volatile.Write(ref _isHeld, !setSize(min));
        }

        _unblockedSince = now + Timeout;
        return BusyInterval;
    }

    private string Describe() => Volatile.Read(ref _isHeld)
        ? "gets only one or two more a second, because the runtime configuration has System.Threading.ThreadPool.MinThreads: call ThreadPool.SetMinThreads instead"
        : FormattableString.Invariant($"was given {ForcedSize}") + (ForcedSize == MaxThreads ? ", the maximum: further work waits until some of them are free" : string.Empty);

    /// <summary>Whether the work items of the last check are still queued, although the processors are not busy and most threads sleep.</summary>
    private bool AreBlocked(ThreadPoolStatistics before, ThreadPoolStatistics current, long elapsed)
    {
        var done = current.CompletedWorkItems - before.CompletedWorkItems;
        return done < before.PendingWorkItems && done * BlockingThreshold < before.Threads * elapsed && current.CpuTime - before.CpuTime < elapsed * processors * 4 / 5 && (current.Threads >= MaxThreads || areAsleep());
    }

    private void Release(ThreadPoolStatistics current, long now)
    {
        if (_forcedSize != 0 && now >= _unblockedSince)
        {
            // Restores the original size only if the program has not set another size since the pool was enlarged.
            if (current.MinThreads == _forcedSize)
            {
                setSize(_usual);
            }

            Volatile.Write(ref _isHeld, false);
            Volatile.Write(ref _forcedSize, 0);
        }
    }
}

/// <summary>The runtime's statistics of the process's thread pool.</summary>
/// <param name="Threads">The number of threads.</param>
/// <param name="MinThreads">The minimum: up to this number threads are created immediately, further ones at one or two a second.</param>
/// <param name="PendingWorkItems">Work items that no thread has started.</param>
/// <param name="CompletedWorkItems">Work items completed since the start.</param>
/// <param name="CpuTime">The processor time of the process since the start, in ms.</param>
internal readonly record struct ThreadPoolStatistics(int Threads, int MinThreads, long PendingWorkItems, long CompletedWorkItems, long CpuTime)
{
    /// <summary>The number of threads to inspect: each takes some microseconds.</summary>
    private const int Sample = 64;

    /// <summary>Reads the statistics. While no work item is queued, only <see cref="MinThreads"/> is read, and the other values are 0.</summary>
    public static ThreadPoolStatistics Take()
    {
        ThreadPool.GetMinThreads(out var min, out _);
        if (ThreadPool.PendingWorkItemCount is not (> 0 and var waiting))
        {
            return new ThreadPoolStatistics(0, min, 0, 0, 0);
        }

        return new ThreadPoolStatistics(ThreadPool.ThreadCount, min, waiting, ThreadPool.CompletedWorkItemCount, (long)Environment.CpuUsage.TotalTime.TotalMilliseconds);
    }

    /// <summary>Whether most of the pool's threads sleep, rather than run or wait for a processor. True if the system does not report it.</summary>
    public static bool AreAsleep()
    {
        if (!CurrentPlatform.IsLinux)
        {
            return true;
        }

        try
        {
            var states = Directory.EnumerateDirectories(LinuxFiles.Threads)
                .Select(StateOf).Where(static s => s != default).Take(Sample).ToArray();
            return states.Count(static s => s is 'S' or 'D') * 2 > states.Length;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // There is no /proc on this machine.
            return true;
        }
    }

    /// <summary>Returns the state letter in /proc of a pool thread.</summary>
    private static char StateOf(string task)
    {
        const string name = "(.NET TP Worker) ";
        try
        {
            var text = File.ReadAllText(task + "/stat");
            return text.IndexOf(name, StringComparison.Ordinal) is >= 0 and var at ? text[at + name.Length] : default;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The thread has ended.
            return default;
        }
    }
}

/// <summary>The size of the process's thread pool. Thread-safe.</summary>
internal static class ThreadPoolSize
{
    /// <summary>Grows or shrinks the pool immediately. While its threads are blocked it continues to grow slowly.</summary>
    /// <param name="threads">The number of threads.</param>
    /// <returns>False if the runtime configuration sets a fixed minimum size, which cannot be changed.</returns>
    public static bool Set(int threads)
    {
        ThreadPool.GetMinThreads(out _, out var minPorts);
        ThreadPool.GetMaxThreads(out var max, out var maxPorts);
        ThreadPool.SetMinThreads(threads, minPorts);
        ThreadPool.GetMinThreads(out var min, out _);
        if (min != threads)
        {
            return false;
        }

        if (ThreadPool.ThreadCount > threads || threads < Environment.ProcessorCount)
        {
            // A lower minimum alone does not shrink the pool: only a maximum does.
            ThreadPool.SetMaxThreads(threads, maxPorts);
            ThreadPool.SetMaxThreads(max, maxPorts);
        }

        return true;
    }
}
