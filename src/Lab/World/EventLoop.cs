using GrainKeeper.Common;

namespace GrainKeeper.Lab.World;

/// <summary>
/// Virtual time in microseconds, and the scheduled events. Events at the same time run in the order in which they were
/// scheduled, so that a run depends only on its seed.
/// </summary>
internal sealed class EventLoop
{
    /// <summary>Microseconds in a millisecond.</summary>
    public const long Millisecond = 1_000;

    /// <summary>Microseconds in a second.</summary>
    public const long Second = 1_000_000;

    private readonly PriorityQueue<Action, Moment> _events = new();
    private long _sequence;

    /// <summary>The current time in microseconds since the start of the run.</summary>
    public long Now { get; private set; }

    /// <summary>The number of executed events.</summary>
    public long ExecutedEvents { get; private set; }

    /// <summary>The number of scheduled events.</summary>
    public int ScheduledEvents => _events.Count;

    /// <summary>Schedules an event after a delay in microseconds.</summary>
    public void After(long delay, Action action) => At(Now + Math.Max(delay, 0), action);

    /// <summary>Schedules an event at a time, or immediately if that has passed.</summary>
    public void At(long time, Action action) => _events.Enqueue(action, new Moment(Math.Max(time, Now), _sequence++));

    /// <summary>Runs the next event if it is due by <paramref name="until"/>; otherwise advances the time to that point.</summary>
    /// <returns>Whether an event was run.</returns>
    public bool RunNext(long until)
    {
        if (!_events.TryPeek(out _, out var moment) || moment.Time > until)
        {
            Now = Math.Max(Now, until);
            return false;
        }

        var action = _events.Dequeue();
        Now = moment.Time;
        ExecutedEvents++;
        action();
        return true;
    }

    private readonly record struct Moment(long Time, long Sequence) : IComparable<Moment>
    {
        public int CompareTo(Moment other)
        {
            var byTime = Time.CompareTo(other.Time);
            return byTime != 0 ? byTime : Sequence.CompareTo(other.Sequence);
        }
    }
}

/// <summary>A timer that wakes a core at its deadline, which every step may change.</summary>
/// <param name="loop">Virtual time.</param>
/// <param name="clock">The core's clock.</param>
/// <param name="random">Delays the timer a little, as real timers do; null disables this.</param>
/// <param name="wake">Wakes the core.</param>
internal sealed class VirtualTimer(EventLoop loop, VirtualClock clock, SimRandom? random, Action wake)
{
    private const int MaxWakeUpsPerInstant = 1_000;

    private long? _deadline;
    private int _version;
    private long _lastWakeUp;
    private int _wakeUps;

    /// <summary>Sets the deadline in monotonic milliseconds; null for none.</summary>
    public void Set(long? deadline)
    {
        if (deadline == _deadline)
        {
            return;
        }

        _deadline = deadline;
        _version++;
        if (deadline is { } at)
        {
            Schedule(clock.VirtualTimeOf(at) + (random?.Between(0, 500) ?? 0), _version);
        }
    }

    private void Schedule(long time, int version) => loop.At(time, () =>
    {
        if (version == _version)
        {
            _deadline = null;
            CountWakeUp();
            wake();
        }
    });

    private void CountWakeUp()
    {
        _wakeUps = loop.Now - _lastWakeUp > EventLoop.Millisecond ? 0 : _wakeUps + 1;
        _lastWakeUp = loop.Now;
        if (_wakeUps > MaxWakeUpsPerInstant)
        {
            throw new PropertyViolatedException("no busy waiting", $"a core's deadline came {_wakeUps} times without a millisecond between");
        }
    }
}

/// <summary>A server's clocks. In this class both follow virtual time.</summary>
internal class VirtualClock(EventLoop loop)
{
    /// <summary>The wall clock's time at the start of a run.</summary>
    public const long WallAtStart = 1_700_000_000_000;

    /// <summary>The current time of this server's clocks.</summary>
    public virtual Now Now => new(loop.Now / EventLoop.Millisecond, WallAtStart + (loop.Now / EventLoop.Millisecond));

    /// <summary>Returns the virtual time, in microseconds, at which the monotonic clock first shows a value.</summary>
    public virtual long VirtualTimeOf(long monotonic) => monotonic * EventLoop.Millisecond;
}
