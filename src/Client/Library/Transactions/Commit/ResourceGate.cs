using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Lets a commit use the program's connections only while the program waits for it. Connections are not thread-safe,
/// and a program that has cancelled its wait may close them or return them to their pool. Thread-safe.
/// </summary>
internal sealed class ResourceGate
{
    private readonly Lock _lock = new();
    private TaskCompletionSource? _opening;
    private Task _using = Task.CompletedTask;
    private int _waiters;

    /// <summary>Whether the last caller has stopped waiting.</summary>
    public bool IsClosed => Volatile.Read(ref _opening) is not null;

    /// <summary>Registers a caller that waits for the commit.</summary>
    public void Open()
    {
        lock (_lock)
        {
            _waiters++;
            _opening?.SetResult();
            _opening = null;
        }
    }

    /// <summary>Removes a caller. For the last one, waits until the connections are no longer in use.</summary>
    public Task CloseAsync()
    {
        lock (_lock)
        {
            if (--_waiters > 0)
            {
                return Task.CompletedTask;
            }

            _opening = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _using;
        }
    }

    /// <summary>Runs a phase of the commit as soon as the gate is open. Phases do not overlap.</summary>
    public async Task<T> RunAsync<T>(Func<Task<T>> phase)
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        while (TryEnter(done.Task) is { } opening)
        {
            await opening.Task.OnPool();
        }

        try
        {
            return await phase().OnPool();
        }
        finally
        {
            done.SetResult();
        }
    }

    private TaskCompletionSource? TryEnter(Task phase)
    {
        lock (_lock)
        {
            _using = _opening is null ? phase : _using;
            return _opening;
        }
    }
}
