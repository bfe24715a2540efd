namespace GrainKeeper.Client.Tests;

/// <summary>The system's clock, which a test can advance or stop. Timers that become due fire immediately.</summary>
internal sealed class AdvanceableTimeProvider : TimeProvider
{
    private readonly Lock _lock = new();
    private readonly HashSet<AdvanceableTimer> _timers = [];
    private long _ahead;
    private long? _stoppedAt;

    /// <inheritdoc/>
    public override long TimestampFrequency => TimeSpan.TicksPerSecond;

    /// <summary>The current time in milliseconds, like <see cref="Environment.TickCount64"/>.</summary>
    internal long Milliseconds => GetTimestamp() / TimeSpan.TicksPerMillisecond;

    /// <summary>Runs on the thread that creates a timer, so that a test can stall that thread.</summary>
    internal Action? CreatingTimer { get; set; }

    /// <inheritdoc/>
    public override long GetTimestamp()
    {
        lock (_lock)
        {
            return ((_stoppedAt ?? Environment.TickCount64) * TimeSpan.TicksPerMillisecond) + _ahead;
        }
    }

    /// <inheritdoc/>
    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        Assert.Equal(Timeout.InfiniteTimeSpan, period);
        CreatingTimer?.Invoke();
        return new AdvanceableTimer(this, callback, state, dueTime);
    }

    /// <summary>Stops the clock, so that no further timer becomes due.</summary>
    internal void Stop()
    {
        lock (_lock)
        {
            _stoppedAt = Environment.TickCount64;
        }
    }

    /// <summary>Lets a stopped clock catch up with the system's, and continue.</summary>
    internal void Resume()
    {
        lock (_lock)
        {
            _stoppedAt = null;
            Advance(TimeSpan.Zero);
        }
    }

    /// <summary>Advances the clock.</summary>
    internal void Advance(TimeSpan time)
    {
        lock (_lock)
        {
            _ahead += time.Ticks;
            foreach (var timer in _timers)
            {
                timer.Arm();
            }
        }
    }

    private sealed class AdvanceableTimer : ITimer
    {
        private readonly AdvanceableTimeProvider _clock;
        private readonly ITimer _inner;
        private readonly TimerCallback _callback;
        private readonly object? _state;
        private long? _due;

        internal AdvanceableTimer(AdvanceableTimeProvider clock, TimerCallback callback, object? state, TimeSpan dueTime)
        {
            (_clock, _callback, _state) = (clock, callback, state);
            _inner = System.CreateTimer(static timer => ((AdvanceableTimer)timer!).Elapsed(), this, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
            Change(dueTime, Timeout.InfiniteTimeSpan);
        }

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            lock (_clock._lock)
            {
                _due = dueTime == Timeout.InfiniteTimeSpan ? null : _clock.GetTimestamp() + dueTime.Ticks;
                _clock._timers.Add(this);
                return Arm();
            }
        }

        public void Dispose()
        {
            lock (_clock._lock)
            {
                _clock._timers.Remove(this);
                _due = null;
            }

            _inner.Dispose();
        }

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }

        /// <summary>Restarts the inner timer with the remaining time. The caller must hold the clock's lock.</summary>
        internal bool Arm() => _inner.Change(_due is { } due ? TimeSpan.FromTicks(Math.Max(0, due - _clock.GetTimestamp())) : Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);

        private void Elapsed()
        {
            lock (_clock._lock)
            {
                // If the clock is advanced just when the timer is due, the inner timer fires twice.
                if (_due is not { } due || due > _clock.GetTimestamp())
                {
                    return;
                }

                _due = null;
            }

            _callback(_state);
        }
    }
}
