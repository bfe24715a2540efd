using GrainKeeper.Platform.Threads;

namespace GrainKeeper.Grains.EventLoops;

/// <summary>
/// Provides timers that share one thread, for the periodic work of an idle server, where each wake-up costs more than
/// the work itself. Timers that tolerate a delay elapse when the thread is awake for another timer.
/// </summary>
/// <remarks>
/// The timers of the .NET runtime cause more wake-ups. Each of them wakes two threads, and wakes the first thread up to three times, because
/// the runtime's clock is coarser than its waits. While runtime timers exist, both threads also wake several times a second without any work.
/// </remarks>
internal sealed class CoalescingTimeProvider : TimeProvider
{
    /// <summary>The maximum delay, in milliseconds, of timers that tolerate one.</summary>
    private const int MaxDelay = 250;

    /// <summary>Timers that are set to fewer milliseconds than this tolerate no delay: their callers would notice it.</summary>
    private const int MinDelayableTime = 500;

    private static readonly Comparer<CoalescedTimer> ByTime = Comparer<CoalescedTimer>.Create(static (a, b) => a.Due != b.Due ? a.Due.CompareTo(b.Due) : a.Number.CompareTo(b.Number));

    private readonly object _gate = new();
    private readonly SortedSet<CoalescedTimer> _armed = new(ByTime);
    private readonly SortedSet<CoalescedTimer> _delayable = new(ByTime);
    private long _lastNumber;
    private long _sleepsUntil;

    private CoalescingTimeProvider() => new Thread(Run) { IsBackground = true, Name = "GK Clock" }.Start();

    /// <summary>The instance of this process.</summary>
    public static CoalescingTimeProvider Instance { get; } = new();

    /// <summary>Creates a timer that is not armed.</summary>
    /// <param name="elapsed">Called on the thread that all timers share: it must be short, and must not throw.</param>
    public CoalescedTimer Create(Action elapsed) => new(this, elapsed, Interlocked.Increment(ref _lastNumber));

    /// <summary>Creates a timer that runs its callback on the thread pool. If it is set to half a second or more, it may elapse a quarter of a second late.</summary>
    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        ArgumentNullException.ThrowIfNull(callback);
        var timer = new ThreadPoolCallbackTimer(this, callback, state);
        timer.Change(dueTime, period);
        return timer;
    }

    /// <summary>Sets the time at which a timer elapses. It replaces the previous time.</summary>
    /// <param name="timer">The timer.</param>
    /// <param name="due">The time in monotonic milliseconds; long.MaxValue for never.</param>
    /// <param name="canWait">Whether the timer tolerates a delay of a quarter of a second.</param>
    public void Arm(CoalescedTimer timer, long due, bool canWait)
    {
        lock (_gate)
        {
            if (timer.Due != long.MaxValue)
            {
                (timer.CanWait ? _delayable : _armed).Remove(timer);
            }

            timer.Due = due;
            timer.CanWait = canWait;
            if (due == long.MaxValue)
            {
                return;
            }

            (canWait ? _delayable : _armed).Add(timer);
            var latest = canWait ? due + MaxDelay : due;
            if (latest < _sleepsUntil)
            {
                _sleepsUntil = latest;
                Monitor.Pulse(_gate);
            }
        }
    }

    private void Run()
    {
        while (true)
        {
            Next().Elapsed();
        }
    }

    /// <summary>Waits for the next timer.</summary>
    private CoalescedTimer Next()
    {
        lock (_gate)
        {
            while (true)
            {
                var now = MonotonicClock.Milliseconds;
                if ((TakeDue(_armed, now) ?? TakeDue(_delayable, now)) is { } next)
                {
                    _sleepsUntil = 0;
                    return next;
                }

                _sleepsUntil = Math.Min(_armed.Min?.Due ?? long.MaxValue, _delayable.Min?.Due + MaxDelay ?? long.MaxValue);
                Monitor.Wait(_gate, _sleepsUntil == long.MaxValue ? Timeout.Infinite : (int)Math.Min(_sleepsUntil - now, int.MaxValue));
            }
        }
    }

    private static CoalescedTimer? TakeDue(SortedSet<CoalescedTimer> timers, long now)
    {
        if (timers.Min is not { } next || next.Due > now)
        {
            return null;
        }

        timers.Remove(next);
        next.Due = long.MaxValue;
        return next;
    }

    private sealed class ThreadPoolCallbackTimer : ITimer
    {
        private readonly CoalescedTimer _timer;
        private readonly TimerCallback _callback;
        private readonly object? _state;
        private readonly ExecutionContext? _context = ExecutionContext.Capture();
        private long _period;
        private volatile bool _isDisposed;

        public ThreadPoolCallbackTimer(CoalescingTimeProvider clock, TimerCallback callback, object? state)
        {
            _callback = callback;
            _state = state;
            _timer = clock.Create(Elapsed);
        }

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            if (_isDisposed)
            {
                return false;
            }

            Volatile.Write(ref _period, Milliseconds(period));
            Set(Milliseconds(dueTime));
            return true;
        }

        public void Dispose()
        {
            _isDisposed = true;
            _timer.Change(Timeout.Infinite);
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }

        private void Set(long milliseconds) => _timer.Change(milliseconds, canWait: milliseconds >= MinDelayableTime);

        private static long Milliseconds(TimeSpan time)
        {
            var milliseconds = (long)time.TotalMilliseconds;
            ArgumentOutOfRangeException.ThrowIfLessThan(milliseconds, Timeout.Infinite);
            return milliseconds;
        }

        private void Elapsed()
        {
            if (_isDisposed)
            {
                // Change ran concurrently with Dispose, and armed the timer again.
                return;
            }

            var period = Volatile.Read(ref _period);
            if (period > 0)
            {
                Set(period);
            }

            ThreadPool.UnsafeQueueUserWorkItem(static timer => timer.Call(), this, preferLocal: false);
        }

        private void Call()
        {
            if (_isDisposed)
            {
                return;
            }

            if (_context is null)
            {
                _callback(_state);
            }
            else
            {
                ExecutionContext.Run(_context, static timer => ((ThreadPoolCallbackTimer)timer!)._callback(((ThreadPoolCallbackTimer)timer)._state), this);
            }
        }
    }
}

/// <summary>A timer of the <see cref="CoalescingTimeProvider"/>. It elapses once each time that it is armed.</summary>
internal sealed class CoalescedTimer(CoalescingTimeProvider clock, Action elapsed, long number)
{
    /// <summary>Orders timers that are due at the same time.</summary>
    public long Number => number;

    /// <summary>When it elapses, in monotonic milliseconds; long.MaxValue for never. Used by the time provider only.</summary>
    public long Due { get; set; } = long.MaxValue;

    /// <summary>Whether it tolerates a delay. Used by the time provider only.</summary>
    public bool CanWait { get; set; }

    /// <summary>Runs the callback. Called by the time provider only.</summary>
    public void Elapsed() => elapsed();

    /// <summary>Sets the time at which the timer elapses. The previous time no longer applies, unless the timer is elapsing at this moment.</summary>
    /// <param name="milliseconds">The time from now; <see cref="Timeout.Infinite"/> for never.</param>
    /// <param name="canWait">Whether it may elapse a quarter of a second late, so that it does not wake the thread by itself.</param>
    public void Change(long milliseconds, bool canWait = false) => clock.Arm(this, milliseconds == Timeout.Infinite ? long.MaxValue : MonotonicClock.Milliseconds + milliseconds, canWait);
}

/// <summary>Checks the thread pool of a server's process for starvation, on the thread that all timers share.</summary>
internal static class ThreadPoolGuardTimer
{
    private static readonly CoalescedTimer Timer = CoalescingTimeProvider.Instance.Create(CheckThreadPool);

    /// <summary>Starts the checks, unless they have already been started.</summary>
    public static void Start()
    {
        if (ThreadPoolStarvationGuard.TakeOver())
        {
            Timer.Change(ThreadPoolStarvationGuard.IdleInterval, canWait: true);
        }
    }

    private static void CheckThreadPool()
    {
        var next = ThreadPoolStarvationGuard.OfProcess.CheckForStarvation(Environment.TickCount64);
        Timer.Change(next, canWait: next == ThreadPoolStarvationGuard.IdleInterval);
    }
}
