using System.Collections.Concurrent;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Cluster.Tests.EventLoops;

/// <summary>An event loop with a core that records its inputs.</summary>
internal sealed class RecordingEventLoop : CoreEventLoop<int>
{
    private readonly InputBudget _budget = new(1_000_000);
    private long? _deadline;
    private int _inside;

    /// <summary>The processed inputs in order, and whether each was processed in a round of the event loop.</summary>
    public List<(int Input, bool InRound)> Handled { get; } = [];

    /// <summary>The inputs that arrived after the event loop had stopped.</summary>
    public List<int> Abandoned { get; } = [];

    public ConcurrentQueue<Exception> Failures { get; } = new();

    public int Rounds { get; private set; }

    public int Ticks { get; private set; }

    /// <summary>Whether two threads have processed inputs at the same time.</summary>
    public bool Overlapped { get; private set; }

    /// <summary>Returns whether the posting thread may process an input itself.</summary>
    public Func<int, bool> CanRunInline { get; init; } = static _ => false;

    protected override long? NextDeadline => _deadline;

    protected override TimeSpan InlineWaitTimeout => TimeSpan.FromSeconds(30);

    public bool Post(int input) => Queue.TryAdd(input, _budget, 1);

    public int HandledOnScheduler() => ReadBetweenRounds(() => Handled.Count);

    /// <summary>Handles an input on the calling thread if the loop sleeps.</summary>
    /// <param name="input">The input.</param>
    /// <param name="whileBusy">Called while the calling thread is handling the input in place of the loop.</param>
    /// <param name="wait">The time until the core's next deadline in milliseconds.</param>
    /// <param name="failure">The exception to throw.</param>
    public bool TryRunInline(int input, Action? whileBusy = null, int? wait = null, Exception? failure = null)
    {
        return TryRunInline(input, given =>
        {
            Enter();
            Handled.Add((given, false));
            whileBusy?.Invoke();
            if (wait is { } limit)
            {
                _deadline = MonotonicClock.Milliseconds + limit;
            }

            Leave();
            return failure is null ? true : throw failure;
        });
    }

    public void WakeUp() => Wake();

    protected override bool TryProcessInline()
    {
        List<int> taken = [];
        return TryRunInline(taken, list => Queue.TryTakeAll(list, waiting => waiting.All(CanRunInline))) && taken.TrueForAll(input => TryRunInline(input));
    }

    protected override ValueTask OpenAsync() => ValueTask.CompletedTask;

    protected override ValueTask HandleAsync(int input)
    {
        Enter();
        Handled.Add((input, true));
        Leave();
        return ValueTask.CompletedTask;
    }

    protected override ValueTask EndRoundAsync()
    {
        Rounds++;
        return ValueTask.CompletedTask;
    }

    protected override ValueTask TickAsync()
    {
        Ticks++;
        _deadline = null;
        return ValueTask.CompletedTask;
    }

    protected override void Discard(int input) => Abandoned.Add(input);

    protected override ValueTask CloseAsync() => ValueTask.CompletedTask;

    protected override void Fail(Exception error) => Failures.Enqueue(error);

    private void Enter() => Overlapped |= Interlocked.Increment(ref _inside) != 1;

    private void Leave() => Interlocked.Decrement(ref _inside);
}
