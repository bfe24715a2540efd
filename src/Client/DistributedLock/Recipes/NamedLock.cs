using Medallion.Threading;
using Handle = Medallion.Threading.IDistributedSynchronizationHandle;

namespace GrainKeeper.Client.Recipes;

/// <summary>A lock, a semaphore, or one side of a reader-writer lock.</summary>
/// <remarks>Synchronous calls wait for the session's own thread, so they need no thread of the pool.</remarks>
internal sealed class NamedLock(
    GrainKeeperLockProvider owner, string name, int maxCount, Func<TimeSpan, CancellationToken, Task<Holding?>> acquire)
    : IDistributedLock, IDistributedSemaphore
{
    public string Name => name;

    public int MaxCount => maxCount;

    public Handle Acquire(TimeSpan? timeout, CancellationToken cancellationToken) =>
        TryAcquire(timeout ?? Timeout.InfiniteTimeSpan, cancellationToken) ?? throw TimedOut(timeout);

    public ValueTask<Handle> AcquireAsync(TimeSpan? timeout, CancellationToken cancellationToken)
    {
        return RequireAsync(Begin(timeout ?? Timeout.InfiniteTimeSpan, cancellationToken));

        async ValueTask<Handle> RequireAsync(Task<Holding?> attempt) =>
            HandleOf(await attempt.ConfigureAwait(false)) ?? throw TimedOut(timeout);
    }

    public Handle? TryAcquire(TimeSpan timeout, CancellationToken cancellationToken) =>
        HandleOf(Begin(timeout, cancellationToken).GetAwaiter().GetResult());

    public ValueTask<Handle?> TryAcquireAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        return WrapAsync(Begin(timeout, cancellationToken));

        async ValueTask<Handle?> WrapAsync(Task<Holding?> attempt) =>
            HandleOf(await attempt.ConfigureAwait(false));
    }

    private GrainKeeperLockHandle? HandleOf(Holding? holding) => holding is null ? null : new(owner, holding);

    private Task<Holding?> Begin(TimeSpan timeout, CancellationToken cancellationToken) =>
        timeout >= TimeSpan.Zero || timeout == Timeout.InfiniteTimeSpan
            ? acquire(timeout, cancellationToken)
            : throw new ArgumentOutOfRangeException(nameof(timeout), timeout, "must be zero, positive or infinite");

    private TimeoutException TimedOut(TimeSpan? timeout) =>
        new($"{RecipeName.Of(name)} was not released within {timeout}: wait longer, or use TryAcquire");
}

/// <summary>The two sides of a reader-writer lock.</summary>
internal sealed class NamedReaderWriterLock(NamedLock read, NamedLock write) : IDistributedReaderWriterLock
{
    public string Name => read.Name;

    public Handle AcquireReadLock(TimeSpan? timeout, CancellationToken cancellationToken) =>
        read.Acquire(timeout, cancellationToken);

    public ValueTask<Handle> AcquireReadLockAsync(TimeSpan? timeout, CancellationToken cancellationToken) =>
        read.AcquireAsync(timeout, cancellationToken);

    public Handle? TryAcquireReadLock(TimeSpan timeout, CancellationToken cancellationToken) =>
        read.TryAcquire(timeout, cancellationToken);

    public ValueTask<Handle?> TryAcquireReadLockAsync(TimeSpan timeout, CancellationToken cancellationToken) =>
        read.TryAcquireAsync(timeout, cancellationToken);

    public Handle AcquireWriteLock(TimeSpan? timeout, CancellationToken cancellationToken) =>
        write.Acquire(timeout, cancellationToken);

    public ValueTask<Handle> AcquireWriteLockAsync(TimeSpan? timeout, CancellationToken cancellationToken) =>
        write.AcquireAsync(timeout, cancellationToken);

    public Handle? TryAcquireWriteLock(TimeSpan timeout, CancellationToken cancellationToken) =>
        write.TryAcquire(timeout, cancellationToken);

    public ValueTask<Handle?> TryAcquireWriteLockAsync(TimeSpan timeout, CancellationToken cancellationToken) =>
        write.TryAcquireAsync(timeout, cancellationToken);
}
