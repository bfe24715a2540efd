namespace GrainKeeper.Grains.EventLoops;

/// <summary>
/// An auto-reset signal on which one event loop sleeps. Setting it completes the current wait, or the next one if the loop is awake; setting it twice has the same effect as once. The loop continues where it
/// awaited (on its activation's scheduler, if it has one), never on the thread that set the signal.
/// While the loop sleeps, another thread can take its place and do its work inline (<see cref="TryEnterInline"/>). If the signal is set during that time, the loop wakes afterwards.
/// </summary>
internal sealed class AsyncSignal : IDisposable
{
    /// <summary>Milliseconds by which an armed timer may be late.</summary>
    private const int TimerTolerance = 1;

    private readonly Lock _gate = new();

    /// <summary>Held by the thread that runs inline until it has finished; never acquired while <see cref="_gate"/> is held.</summary>
    private readonly Lock _inline = new();

    private readonly CoalescedTimer _timer;
    private TaskCompletionSource? _waiter;
    private long _armed = long.MaxValue;
    private long _due = long.MaxValue;
    private bool _set;
    private bool _isRunningInline;
    private bool _disposed;

    public AsyncSignal() => _timer = CoalescingTimeProvider.Instance.Create(Wake);

    /// <summary>Does the loop's work on the calling thread. Returns false if the loop must be woken instead. Null if only the loop can do the work.</summary>
    public Func<bool>? TryRunInline { get; init; }

    /// <summary>Wakes the loop, or lets its next wait complete immediately.</summary>
    public void Set()
    {
        TaskCompletionSource? waiter;
        lock (_gate)
        {
            waiter = TakeWaiter();
            _set = waiter is null;
        }

        waiter?.TrySetResult();
    }

    /// <summary>
    /// Waits until the signal is set or the time has elapsed. Only one caller at a time.
    /// </summary>
    /// <param name="milliseconds">The maximum wait; null for no limit.</param>
    public Task WaitAsync(long? milliseconds)
    {
        lock (_gate)
        {
            if (_set || milliseconds <= 0)
            {
                _set = false;
                return Task.CompletedTask;
            }

            Arm(milliseconds);
            _waiter = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _waiter.Task;
        }
    }

    /// <summary>
    /// Takes the loop's place if the loop sleeps. The loop stays asleep until <see cref="ExitInline"/>, which must follow on the same thread. If another thread is running inline, waits until it has finished,
    /// because waiting costs less than waking the loop, which would wake other threads in turn. From any thread.
    /// </summary>
    /// <param name="limit">The maximum wait for another thread.</param>
    public bool TryEnterInline(TimeSpan limit)
    {
        if (TryMarkInline())
        {
            _inline.Enter();
            return true;
        }

        if (!IsHeldInline || !_inline.TryEnter(limit))
        {
            return false;
        }

        if (TryMarkInline())
        {
            return true;
        }

        _inline.Exit();
        return false;
    }

    /// <summary>Ends the inline work, and wakes the loop if the signal has been set since <see cref="TryEnterInline"/>.</summary>
    /// <param name="milliseconds">How long the loop may sleep from now on; null for no limit.</param>
    public void ExitInline(long? milliseconds)
    {
        TaskCompletionSource? waiter = null;
        lock (_gate)
        {
            _isRunningInline = false;
            if (_set || milliseconds <= 0)
            {
                _set = false;
                waiter = TakeWaiter();
            }
            else
            {
                Arm(milliseconds);
            }
        }

        waiter?.TrySetResult();

        // Released last, so that a thread that waits for this lock finds _isRunningInline already cleared.
        _inline.Exit();
    }

    /// <summary>Prevents other threads from running inline until the scope is disposed. For the loop itself, while it is awake.</summary>
    public Lock.Scope ExcludeInline() => _inline.EnterScope();

    /// <inheritdoc/>
    public void Dispose()
    {
        lock (_gate)
        {
            _disposed = true;
        }

        _timer.Change(Timeout.Infinite);
        Set();
    }

    private bool IsHeldInline
    {
        get
        {
            lock (_gate)
            {
                return _isRunningInline;
            }
        }
    }

    private bool TryMarkInline()
    {
        lock (_gate)
        {
            if (_waiter is null || _isRunningInline)
            {
                return false;
            }

            _isRunningInline = true;
            return true;
        }
    }

    private TaskCompletionSource? TakeWaiter()
    {
        if (_isRunningInline)
        {
            return null;
        }

        var waiter = _waiter;
        _waiter = null;
        return waiter;
    }

    private void Arm(long? milliseconds)
    {
        // If the timer is already armed for about the new deadline or earlier, leave it unchanged. Wake checks the deadline when the timer elapses.
        _due = milliseconds is { } limit ? MonotonicClock.Milliseconds + limit : long.MaxValue;
        if (_due < _armed - TimerTolerance)
        {
            SetTimer(milliseconds!.Value);
        }
    }

    private void SetTimer(long milliseconds)
    {
        if (!_disposed)
        {
            _armed = MonotonicClock.Milliseconds + milliseconds;
            _timer.Change(milliseconds);
        }
    }

    private void Wake()
    {
        lock (_gate)
        {
            _armed = long.MaxValue;
            var left = _due - MonotonicClock.Milliseconds;
            if (left > 0)
            {
                if (_due != long.MaxValue)
                {
                    SetTimer(left);
                }

                return;
            }
        }

        Set();
    }
}
