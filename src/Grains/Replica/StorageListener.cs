using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Replica;

/// <summary>Passes the notifications of the storage to the event loop. Tokens only increase, and each one covers all earlier ones, so only the highest is kept.</summary>
internal sealed class StorageListener : IStorageListener
{
    private readonly Lock _gate = new();
    private Action? _wake;
    private Action<Exception>? _failed;
    private Exception? _failure;
    private long _token = long.MinValue;
    private long _taken = long.MinValue;

    /// <summary>Whether there is new progress. Called by the loop only.</summary>
    public bool HasProgress => Volatile.Read(ref _token) != _taken;

    /// <summary>The first failure, or null.</summary>
    public Exception? Failure => Volatile.Read(ref _failure);

    /// <summary>Connects the event loop's callbacks. They are also notified of progress and failures that occurred before this call. Call it once.</summary>
    /// <param name="wake">Wakes the loop.</param>
    /// <param name="failed">Takes failures.</param>
    public void Connect(Action wake, Action<Exception> failed)
    {
        Exception? failure;
        lock (_gate)
        {
            _failed = failed;
            failure = _failure;
        }

        // A full fence separates this write from the read of the token. Persisted writes the token and reads _wake, also with a full fence in between, so at least one of the two threads sees the other's write.
        Interlocked.Exchange(ref _wake, wake);
        wake();
        if (failure is not null)
        {
            failed(failure);
        }
    }

    /// <inheritdoc/>
    public void Persisted(long token)
    {
        Interlocked.Exchange(ref _token, token);
        Volatile.Read(ref _wake)?.Invoke();
    }

    /// <inheritdoc/>
    public void Failed(Exception error)
    {
        Action<Exception>? failed;
        lock (_gate)
        {
            _failure ??= error;
            failed = _failed;
        }

        failed?.Invoke(error);
    }

    /// <summary>Returns the highest durable token if it is new. Called by the loop only.</summary>
    public bool TryTake(out long token)
    {
        token = Volatile.Read(ref _token);
        if (token == _taken)
        {
            return false;
        }

        _taken = token;
        return true;
    }
}
