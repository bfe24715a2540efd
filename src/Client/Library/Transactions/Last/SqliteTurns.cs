using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Lets the works of this process wait for the write lock of a file in order, and without a thread. The driver would
/// put a thread to sleep for each one, until none is left for the work that has the lock. Thread-safe.
/// </summary>
internal static class SqliteTurns
{
    /// <summary>The longest wait without a <see cref="TransactionSettings.LockWait"/>, as in the driver.</summary>
    public static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(30);

    // A file has an entry only while someone has its turn, or waits for that.
    private static readonly Dictionary<string, LinkedList<TaskCompletionSource>> _files = new(StringComparer.Ordinal);
    private static readonly Lock _lock = new();

    /// <summary>Waits for the turn of a file. Dispose of the result to pass it on.</summary>
    /// <param name="path">The file.</param>
    /// <param name="isProbe">Whether it precedes the works, because they may wait for the grains that it frees.</param>
    /// <param name="limit">The longest wait.</param>
    /// <param name="token">Cancels the wait.</param>
    /// <exception cref="GrainKeeperException">The limit has passed. Another attempt may succeed.</exception>
    public static async Task<IDisposable> EnterAsync(string path, bool isProbe, TimeSpan limit, CancellationToken token)
    {
        LinkedListNode<TaskCompletionSource> place;
        lock (_lock)
        {
            if (!_files.TryGetValue(path, out var queue))
            {
                _files.Add(path, []);
                return new Turn(path);
            }

            var own = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            place = isProbe ? queue.AddFirst(own) : queue.AddLast(own);
        }

        await place.Value.Task.WaitAsync(limit, ProgramContext.Time, token).EndedOnPool();
        lock (_lock)
        {
            if (place.List is not { } waiting)
            {
                return new Turn(path);
            }

            waiting.Remove(place);
        }

        token.ThrowIfCancellationRequested();
        var message = $"other works have kept {path} locked for {limit.TotalSeconds:0.###} s, because SQLite runs one "
            + "at a time, with its calls: try again, or shorten them";
        throw new GrainKeeperException(ErrorCode.OperationTimeout, message, null, null) { IsNotApplied = true };
    }

    private sealed class Turn(string path) : IDisposable
    {
        private bool _hasEnded;

        public void Dispose()
        {
            lock (_lock)
            {
                if (Interlocked.Exchange(ref _hasEnded, true))
                {
                    return;
                }

                if (_files[path] is { First.Value: { } next } waiting)
                {
                    waiting.RemoveFirst();
                    next.SetResult();
                }
                else
                {
                    _files.Remove(path);
                }
            }
        }
    }
}
