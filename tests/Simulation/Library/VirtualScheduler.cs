using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Simulation.Library;

/// <summary>The threads and the clock of a program, in virtual time.</summary>
internal sealed class VirtualScheduler(EventLoop loop, SimRandom random) : SessionScheduler
{
    /// <summary>The thread of the session. It stalls only with the whole process.</summary>
    public VirtualThread Session { get; } = new(loop, random, maxDelay: 20);

    /// <summary>Runs the program and its continuations.</summary>
    public VirtualThread Pool { get; } = new(loop, random, maxDelay: 300);

    /// <summary>Runs watch callbacks and loggers.</summary>
    public VirtualThread Callbacks { get; } = new(loop, random, maxDelay: 300);

    public TimeProvider Clock { get; } = new Timers(loop);

    /// <summary>Called after each piece of the library's work, which is before each of its continuations.</summary>
    public Action? Stepped { get; set; }

    internal override bool KeepsContext => true;

    public override void Post(SendOrPostCallback d, object? state) => Session.Post(() =>
    {
        Run(() => d(state));
        Stepped?.Invoke();
    });

    internal override void Run(Action work) => VirtualThread.RunIn(this, work);

    internal override void RunProgram(Action work) => Callbacks.Post(work);

    internal override Task RunOnPoolAsync(Func<Task> work)
    {
        var started = new TaskCompletionSource<Task>();
        var result = started.Task.Unwrap();
        Pool.Post(() => started.SetResult(work()));
        return result;
    }

    internal override void Cancel(IReadOnlyList<CancellationTokenSource> sources, Action<Exception> failed)
    {
        // The callbacks of simulated programs only queue continuations.
        foreach (var source in sources)
        {
            source.Cancel();
        }
    }

    internal override Guid NewId() =>
        new([.. BitConverter.GetBytes(random.NextBits()), .. BitConverter.GetBytes(random.NextBits())]);

    internal override TimeProvider Adopt(TimeProvider time) => base.Adopt(time == TimeProvider.System ? Clock : time);

    private sealed class Timers(EventLoop loop) : TimeProvider
    {
        public override long TimestampFrequency => EventLoop.Second;

        public override long GetTimestamp() => loop.Now;

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            var timer = new OneShot(loop, () => callback(state));
            timer.Change(dueTime, period);
            return timer;
        }
    }

    private sealed class OneShot(EventLoop loop, Action fire) : ITimer
    {
        private int _version;

        public bool Change(TimeSpan dueTime, TimeSpan period)
        {
            ArgumentOutOfRangeException.ThrowIfNotEqual(period, Timeout.InfiniteTimeSpan);
            var version = ++_version;
            if (dueTime != Timeout.InfiniteTimeSpan)
            {
                loop.After((long)dueTime.TotalMicroseconds, () => (version == _version ? fire : null)?.Invoke());
            }

            return true;
        }

        public void Dispose() => _version++;

        public ValueTask DisposeAsync()
        {
            Dispose();
            return ValueTask.CompletedTask;
        }
    }
}

/// <summary>Keeps the library's code on the program's side in the virtual thread pool.</summary>
internal sealed class VirtualProgramContext(VirtualScheduler threads, Random random) : ProgramContext
{
    internal override SessionScheduler Scheduler => threads;

    internal override TimeProvider Clock => threads.Clock;

    internal override Random Numbers => random;

    public override void Post(SendOrPostCallback d, object? state) => threads.Pool.Post(d, state);

    protected override void Schedule(CancellationTokenSource source, TimeSpan delay) =>
        Clock.CreateTimer(_ => threads.Pool.Post(() => TryCancel(source)), null, delay, Timeout.InfiniteTimeSpan);

    private static void TryCancel(CancellationTokenSource source)
    {
        try
        {
            source.Cancel();
        }
        catch (ObjectDisposedException)
        {
            // The operation has ended in time.
        }
    }
}

/// <summary>Runs work in order, after small random delays, unless it is stalled.</summary>
internal sealed class VirtualThread(EventLoop loop, SimRandom random, int maxDelay) : SynchronizationContext
{
    private readonly int _owner = Environment.CurrentManagedThreadId;
    private readonly Queue<Action> _queue = new();

    /// <summary>The context of its work, if that is not the thread itself.</summary>
    public SynchronizationContext? Context { get; set; }

    public long StalledUntil { get; private set; }

    /// <summary>The stack of a real thread that has run the library's code; null while none has.</summary>
    public string? Escape { get; private set; }

    public static void RunIn(SynchronizationContext? context, Action work)
    {
        var before = Current;
        SetSynchronizationContext(context);
        try
        {
            work();
        }
        finally
        {
            SetSynchronizationContext(before);
        }
    }

    public void Stall(long time) => StalledUntil = Math.Max(StalledUntil, loop.Now + time);

    public override void Post(SendOrPostCallback d, object? state) => Post(() => d(state));

    public void Post(Action work)
    {
        if (Environment.CurrentManagedThreadId != _owner)
        {
            Escape = Environment.StackTrace;
            return;
        }

        _queue.Enqueue(work);
        if (_queue.Count == 1)
        {
            Schedule();
        }
    }

    private void Schedule() => loop.At(Math.Max(loop.Now, StalledUntil) + random.Between(0, maxDelay), () =>
    {
        if (StalledUntil <= loop.Now)
        {
            RunIn(Context ?? this, _queue.Peek());
            _queue.Dequeue();
        }

        if (_queue.Count > 0)
        {
            Schedule();
        }
    });
}
