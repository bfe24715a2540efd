using System.Runtime.ExceptionServices;

namespace GrainKeeper.Grains.EventLoops;

/// <summary>
/// The event loop of a core: decides when the core runs, and on which thread. In each round the loop takes all queued inputs, passes them to the core one at a time, reports a deadline that has passed, and
/// sleeps until more input arrives. A derived class defines what an input means.
/// The loop runs on the scheduler of the activation that started it, one turn for each round, so the grain's own methods see the core only between rounds. While the loop sleeps, a thread that brings an input
/// may handle it itself (<see cref="TryRunInline"/>), which saves waking another thread.
/// </summary>
/// <typeparam name="T">The type of the inputs.</typeparam>
internal abstract class CoreEventLoop<T> : IAsyncDisposable
{
    private readonly AsyncSignal _signal;
    private readonly CancellationTokenSource _stopping = new();
    private Exception? _inlineFailure;
    private Task? _run;

    protected CoreEventLoop()
    {
        _signal = new AsyncSignal { TryRunInline = TryProcessInline };
        Queue = new InputQueue<T>(_signal);

        // Read the token now, because a disposed source no longer returns it. Work that awaits the cancellation may still be running after the disposal.
        Stopping = _stopping.Token;
    }

    /// <summary>Whether the loop has been started and has not ended.</summary>
    public bool Running => _run is { IsCompleted: false };

    /// <summary>Completes when the loop has ended.</summary>
    public Task Completion => _run ?? Task.CompletedTask;

    protected InputQueue<T> Queue { get; }

    protected CancellationToken Stopping { get; }

    /// <summary>Whether more inputs follow the current one in this round.</summary>
    protected bool MoreInputs { get; private set; }

    protected abstract long? NextDeadline { get; }

    /// <summary>How long a thread that wants to run inline waits for another thread's inline work to end.</summary>
    protected virtual TimeSpan InlineWaitTimeout => TimeSpan.FromMilliseconds(1);

    /// <summary>Starts the loop on the caller's scheduler; later calls do nothing.</summary>
    public void Start() => _run ??= RunAsync();

    /// <summary>Ends the loop after the current round, and waits until it has closed its resources.</summary>
    public async Task StopAsync()
    {
        await _stopping.CancelAsync();
        _signal.Set();
        await Completion;
    }

    /// <summary>Stops the loop and releases its resources. Must be the last call.</summary>
    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        await EndedAsync();
        _signal.Dispose();
        _stopping.Dispose();
        GC.SuppressFinalize(this);
    }

    /// <summary>Wakes the loop.</summary>
    protected void Wake() => _signal.Set();

    /// <summary>
    /// Runs work on the caller's thread while the loop sleeps: no round begins before it ends. From any thread. Work that needs the activation's scheduler must be left to the next round: wake the loop for it.
    /// </summary>
    /// <param name="state">The argument of the work, so that it needs no closure.</param>
    /// <param name="work">Must be short. Returns whether it has done anything. An exception ends the loop.</param>
    /// <returns>False when the loop is awake or the work has done nothing: then the loop must do it.</returns>
    protected bool TryRunInline<TState>(TState state, Func<TState, bool> work)
    {
        if (!_signal.TryEnterInline(InlineWaitTimeout))
        {
            return false;
        }

        long? wait = 0;
        var isDone = true;
        try
        {
            isDone = work(state);
            wait = NextDeadline - MonotonicClock.Milliseconds;
        }
        catch (Exception error)
        {
            _inlineFailure = error;
        }

        _signal.ExitInline(wait);
        return isDone;
    }

    /// <summary>Reads from the core on the activation's scheduler, while no other thread runs inline.</summary>
    protected TValue ReadBetweenRounds<TValue>(Func<TValue> read)
    {
        using (_signal.ExcludeInline())
        {
            return read();
        }
    }

    /// <summary>Opens what the core needs, and creates the core.</summary>
    protected abstract ValueTask OpenAsync();

    /// <summary>Does the work that inline steps have left to the loop. Called once in each round, before the inputs.</summary>
    protected virtual ValueTask BeginRoundAsync() => ValueTask.CompletedTask;

    /// <summary>Handles all queued inputs on the thread that has brought them, while the loop sleeps.</summary>
    /// <returns>False when the loop must be woken.</returns>
    protected virtual bool TryProcessInline() => false;

    /// <summary>Handles one input.</summary>
    protected abstract ValueTask HandleAsync(T input);

    /// <summary>Handles what does not arrive through the queue. Called once in each round, after the inputs.</summary>
    protected abstract ValueTask EndRoundAsync();

    /// <summary>Reports a deadline to the core.</summary>
    protected abstract ValueTask TickAsync();

    /// <summary>Releases the resources of an input that arrived too late to be handled.</summary>
    protected virtual void Discard(T input)
    {
    }

    /// <summary>Closes what was opened, also after a failure.</summary>
    protected abstract ValueTask CloseAsync();

    /// <summary>Called when the loop will not run again.</summary>
    protected virtual ValueTask EndedAsync() => ValueTask.CompletedTask;

    /// <summary>Ends the server because the core, or a resource that it needs, has failed.</summary>
    protected abstract void Fail(Exception error);

    private async Task RunAsync()
    {
        // The caller is a grain's method: let it return first.
        await Task.Yield();
        try
        {
            await OpenAsync();
            await LoopAsync();
        }
        catch (OperationCanceledException) when (_stopping.IsCancellationRequested)
        {
            // Stopped while it was opening.
        }
        catch (Exception error)
        {
            Fail(error);
        }

        var left = Queue.Close();
        try
        {
            foreach (var input in left)
            {
                Discard(input);
            }

            await CloseAsync();
        }
        catch (Exception error)
        {
            Fail(error);
        }
    }

    private async Task LoopAsync()
    {
        List<T>? inputs = null;
        while (!_stopping.IsCancellationRequested)
        {
            if (_inlineFailure is { } failure)
            {
                ExceptionDispatchInfo.Throw(failure);
            }

            await BeginRoundAsync();
            inputs = Queue.TakeAll(inputs);
            for (var i = 0; i < inputs.Count; i++)
            {
                MoreInputs = i < inputs.Count - 1;
                await HandleAsync(inputs[i]);
            }

            // Check the deadline after the inputs, so that inputs that arrived during a stall of this process count as on time.
            if (NextDeadline is { } due && due <= MonotonicClock.Milliseconds)
            {
                await TickAsync();
            }

            await EndRoundAsync();
            if (inputs.Count > 0)
            {
                await Task.Yield();
            }
            else
            {
                // At least a millisecond, so that a deadline that stays in the past cannot make the loop spin.
                await _signal.WaitAsync(NextDeadline is { } next ? Math.Max(next - MonotonicClock.Milliseconds, 1) : null);
            }
        }
    }
}
