using System.Data.Common;
using Medallion.Threading;
using Handle = Medallion.Threading.IDistributedSynchronizationHandle;

namespace GrainKeeper.Client.Recipes;

/// <summary>The <see cref="DatabaseGuard"/> for the locks of a <see cref="GrainKeeperLockProvider"/>.</summary>
public static class LockHandleGuard
{
    /// <summary>Waits for the lock, and claims a database. If the claim fails, the lock is released.</summary>
    /// <inheritdoc cref="DatabaseGuard.ClaimAsync(Holding, DbConnection, CancellationToken)" path="/exception"/>
    public static Task<Handle> AcquireAsync(
        this IDistributedLock mutex, DbConnection connection, CancellationToken cancellationToken = default) =>
        mutex.AcquireAsync(timeout: null, cancellationToken).AsTask()
            .ThenAsync(handle => handle.GetHolding().ClaimAsync(connection, cancellationToken));

    /// <inheritdoc cref="DatabaseGuard.TryAcquireAsync"/>
    public static Task<Handle?> TryAcquireAsync(
        this IDistributedLock mutex,
        DbConnection connection,
        TimeSpan timeout = default,
        CancellationToken cancellationToken = default) => mutex.TryAcquireAsync(timeout, cancellationToken).AsTask()
        .ThenAsync(handle => handle!.GetHolding().ClaimAsync(connection, cancellationToken));

    /// <inheritdoc cref="DatabaseGuard.CommitAsync"/>
    public static Task CommitAsync(
        this Handle handle, DbTransaction transaction, CancellationToken cancellationToken = default) =>
        handle.GetHolding().CommitAsync(transaction, cancellationToken);

    /// <summary>Returns the holding of a handle, for example to guard a context of EF Core.</summary>
    /// <exception cref="ArgumentException">The handle is from another provider.</exception>
    public static Holding GetHolding(this Handle handle) => (handle as GrainKeeperLockHandle)?.Holding
        ?? throw new ArgumentException("the handle is not from GrainKeeper: call AddGrainKeeperLocks", nameof(handle));
}
