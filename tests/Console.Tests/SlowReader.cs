using System.Collections.Concurrent;

namespace GrainKeeper.Console.Tests;

/// <summary>Standard output with a reader that is slower than any timeout: each write fires all running timers of <see cref="Clock"/>.</summary>
internal sealed class SlowReader : MemoryStream
{
    private readonly RecordingClock _clock = new();

    /// <summary>The clock. Its timers fire only during writes.</summary>
    public TimeProvider Clock => _clock;

    /// <summary>Whether any timer was created.</summary>
    public bool HasTimers => !_clock.Timers.IsEmpty;

    public override void Write(byte[] buffer, int offset, int count)
    {
        foreach (var timer in _clock.Timers)
        {
            timer.Fire();
        }

        base.Write(buffer, offset, count);
    }

    private sealed class RecordingClock : TimeProvider
    {
        public ConcurrentQueue<ManualTimer> Timers { get; } = new();

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            var timer = new ManualTimer(() => callback(state));
            Timers.Enqueue(timer);
            return timer;
        }
    }

    private sealed class ManualTimer(Action callback) : ITimer
    {
        private Action? _callback = callback;

        public void Fire() => Interlocked.Exchange(ref _callback, null)?.Invoke();

        public bool Change(TimeSpan dueTime, TimeSpan period) => throw new NotSupportedException("the commands do not change their timers");

        public void Dispose() => _callback = null;

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }
    }
}
