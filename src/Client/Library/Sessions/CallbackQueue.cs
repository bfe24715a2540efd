using System.Diagnostics;
using GrainKeeper.Client.Scheduling;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Sessions;

/// <summary>Runs the program's callbacks one after another, in order, on the thread pool. Thread-safe.</summary>
internal sealed class CallbackQueue(SessionScheduler scheduler, int capacity, Action<Exception>? failed)
{
    private const int MaxStateChanges = 10_000;

    private readonly Lock _lock = new();
    private readonly Queue<(Action Callback, bool IsEvent)> _queue = new();

    /// <summary>Callbacks have the <see cref="AsyncLocal{T}"/> values of the code that created the client.</summary>
    private readonly ExecutionContext? _creator = ExecutionContext.Capture();
    private int _events;
    private bool _isRunning;

    /// <summary>Queues the callback of a watch event.</summary>
    /// <returns>False when the queue is full.</returns>
    internal bool TryAdd(Action callback) => TryAdd(callback, isEvent: true, capacity);

    /// <summary>
    /// Queues the callback of a one-time watch, with twice the capacity. On a new connection the server sends these
    /// events before any reply, and the client closes the connection if one does not fit. Without the extra capacity, a
    /// callback that waits for a reply would therefore block forever.
    /// </summary>
    internal bool TryAddOneTime(Action callback) => TryAdd(callback, isEvent: true, 2 * capacity);

    /// <summary>Queues a state change. It has its own limit, so that events cannot hide an expired session.</summary>
    internal void AddStateChange(Action callback) => TryAdd(callback, isEvent: false, MaxStateChanges);

    /// <summary>Completes when the callbacks that were queued so far have run.</summary>
    internal async Task DrainAsync()
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_lock)
        {
            if (!_isRunning)
            {
                return;
            }

            _queue.Enqueue((done.SetResult, false));
        }

        await done.Task;
    }

    /// <summary>Reports an exception of a callback, which must neither end the session nor remain unnoticed.</summary>
    internal void Report(Exception error)
    {
        if (failed is null)
        {
            Trace.TraceError($"a callback of a GrainKeeper client failed: {error}");
            return;
        }

        try
        {
            failed(error);
        }
        catch (Exception e)
        {
            Trace.TraceError(
                $"a callback of a GrainKeeper client failed ({error}), and so did the handler for its error: {e}");
        }
    }

    private bool TryAdd(Action callback, bool isEvent, int limit)
    {
        lock (_lock)
        {
            if ((isEvent ? _events : _queue.Count - _events) >= limit)
            {
                return false;
            }

            _events += isEvent ? 1 : 0;
            _queue.Enqueue((callback, isEvent));
            if (!_isRunning)
            {
                _isRunning = true;
                scheduler.RunProgram(Work);
            }

            return true;
        }
    }

    private void Work()
    {
        while (Take() is { } callback)
        {
            try
            {
                if (_creator is null)
                {
                    callback();
                }
                else
                {
                    ExecutionContext.Run(_creator, static callback => ((Action)callback!)(), callback);
                }
            }
            catch (Exception e)
            {
                Report(e);
            }
        }
    }

    private Action? Take()
    {
        lock (_lock)
        {
            _isRunning = _queue.TryDequeue(out var next);
            _events -= next.IsEvent ? 1 : 0;
            return next.Callback;
        }
    }
}

/// <summary>Passes log lines through a queue, because a logger is code of the program, and may block.</summary>
internal sealed class QueuedLogger(ILogger? logger, CallbackQueue queue) : ILogger
{
    /// <summary>The program's logger. A configuration provider learns it only when the host starts.</summary>
    internal ILogger? Target { get; set; } = logger;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => Target is not null;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter) => queue.AddStateChange(() =>
        {
            if (Target is { } target && target.IsEnabled(logLevel))
            {
                target.Log(logLevel, eventId, state, exception, formatter);
            }
        });
}
