using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Scheduling;

/// <summary>
/// The timers of a <see cref="SessionThread"/>. The system's timers would fire on the thread pool. Thread-safe.
/// </summary>
/// <param name="scheduled">Receives the timestamp at which a changed timer is due.</param>
internal sealed class TimerList(Action<long> scheduled) : TimeProvider
{
    private readonly TimeProvider _clock = BootTimeProvider.For(System);
    private readonly Lock _lock = new();
    private readonly SortedSet<Entry> _timers = new(Comparer<Entry>.Create(static (a, b) => a.Key.CompareTo(b.Key)));
    private long _changes;

    public override long TimestampFrequency => _clock.TimestampFrequency;

    /// <summary>The timestamp at which the first timer is due; null without timers.</summary>
    internal long? Next
    {
        get
        {
            lock (_lock)
            {
                return _timers.Min?.Key.Due;
            }
        }
    }

    public override long GetTimestamp() => _clock.GetTimestamp();

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        var timer = new Entry(this, _ => callback(state));
        timer.Change(dueTime, period);
        return timer;
    }

    internal long Add(long timestamp, TimeSpan time) => timestamp + (long)(time.TotalSeconds * TimestampFrequency);

    /// <summary>Returns the callback of a timer that is due, or null.</summary>
    internal SendOrPostCallback? TakeDue(long now)
    {
        lock (_lock)
        {
            if (_timers.Min is not { } first || first.Key.Due > now)
            {
                return null;
            }

            Move(first, first.Period > TimeSpan.Zero ? Add(now, first.Period) : null);
            return first.Fire;
        }
    }

    private void Change(Entry timer, TimeSpan dueTime, TimeSpan period)
    {
        long? due = dueTime == Timeout.InfiniteTimeSpan ? null : Add(GetTimestamp(), dueTime);
        lock (_lock)
        {
            timer.Period = period;
            Move(timer, due);
        }

        scheduled(due ?? long.MaxValue);
    }

    private void Move(Entry timer, long? due)
    {
        _timers.Remove(timer);
        if (due is not null)
        {
            timer.Key = (due.Value, ++_changes);
            _timers.Add(timer);
        }
    }

    private sealed class Entry(TimerList list, SendOrPostCallback fire) : ITimer
    {
        public (long Due, long Number) Key { get; set; }

        public TimeSpan Period { get; set; }

        public SendOrPostCallback Fire => fire;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            list.Change(this, dueTime, period);
            return true;
        }

        public void Dispose() => Change(Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }
    }
}
