using GrainKeeper.Client.Sessions;
using Medallion.Threading;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Provides the locks, reader-writer locks and semaphores of DistributedLock. Names are any text, and case-sensitive.
/// Nothing is reentrant. The servers delete the nodes of unused names.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="path">The node below which all names are stored; created if it is missing.</param>
public sealed class GrainKeeperLockProvider(IGrainKeeperClient client, string path = "/distributed-locks")
    : IDistributedLockProvider, IDistributedReaderWriterLockProvider, IDistributedSemaphoreProvider
{
    private readonly GrainKeeperClient _client = GrainKeeperClient.Of(client);
    private readonly string _path = Chroot.Node(path);

    /// <summary>
    /// Whether a lock is released when the garbage collector finds that its handle was not disposed of, as with the
    /// other providers of DistributedLock. Default false: it stays held until the session ends. Both cases are logged.
    /// </summary>
    public bool ReleaseAbandonedHandles { get; init; }

    /// <inheritdoc/>
    public IDistributedLock CreateLock(string name) =>
        Create("Lock.Acquire", "exclusive", name, static (call, node) => new Contender(call, node));

    /// <inheritdoc/>
    public IDistributedReaderWriterLock CreateReaderWriterLock(string name) => new NamedReaderWriterLock(
        Create("Lock.AcquireRead", "shared", name, DistributedReadWriteLock.Reader),
        Create("Lock.AcquireWrite", "shared", name, DistributedReadWriteLock.Writer));

    /// <inheritdoc/>
    /// <remarks>If callers use different counts, each waits until fewer holders than its own count remain.</remarks>
    public IDistributedSemaphore CreateSemaphore(string name, int maxCount)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(maxCount, 1);
        var (node, queue) = (PathOf("permits", name), PathOf("waiting", name));
        return new NamedLock(this, name, maxCount, (timeout, token) => RecipeCall.RunAsync(
            _client,
            "Semaphore.Acquire",
            node,
            call => new Contender(call, node) { Permits = maxCount, KeepsAncestors = true }
                .TryAcquireAsync(timeout, new(call, queue) { KeepsAncestors = true }),
            token));
    }

    /// <summary>Handles a handle that was collected. Runs on the finalizer's thread, and must not block it.</summary>
    internal void OnAbandoned(Holding holding) => _ = Task.Run(async () =>
    {
        if (!holding.HasEnded)
        {
            _client.Session.Log.LogWarning(
                "The handle of the lock {Path} was collected, but not disposed of. The lock {Result}",
                Chroot.Parent(holding.Path),
                ReleaseAbandonedHandles ? "is released" : "stays held: dispose of it, or set ReleaseAbandonedHandles");
        }

        if (ReleaseAbandonedHandles)
        {
            await holding.DisposeAsync().ConfigureAwait(false);
        }
    });

    private string PathOf(string kind, string name) => Chroot.Child(_path, $"{kind}/{RecipeName.Of(name)}");

    private NamedLock Create(string operation, string kind, string name, Func<RecipeCall, string, Contender> contend)
    {
        var node = PathOf(kind, name);
        return new NamedLock(this, name, 1, (timeout, token) =>
            RecipeCall.RunAsync(_client, operation, node, call => AcquireAsync(contend(call, node), timeout), token));

        static Task<Holding?> AcquireAsync(Contender contender, TimeSpan timeout)
        {
            contender.KeepsAncestors = true;
            return contender.TryAcquireAsync(timeout);
        }
    }
}

/// <summary>The handle that the locks of a <see cref="GrainKeeperLockProvider"/> return.</summary>
public sealed class GrainKeeperLockHandle : IDistributedSynchronizationHandle
{
    private readonly GrainKeeperLockProvider _provider;
    private Holding? _holding;

    internal GrainKeeperLockHandle(GrainKeeperLockProvider provider, Holding holding) =>
        (_provider, _holding) = (provider, holding);

    /// <summary>See <see cref="GrainKeeperLockProvider.ReleaseAbandonedHandles"/>.</summary>
    ~GrainKeeperLockHandle()
    {
        if (_holding is { } holding)
        {
            _provider.OnAbandoned(holding);
        }
    }

    /// <summary>Provides the fencing token, and can be required by transactions.</summary>
    /// <exception cref="ObjectDisposedException">The lock was released.</exception>
    public Holding Holding => Volatile.Read(ref _holding) ?? throw new ObjectDisposedException(GetType().Name);

    /// <inheritdoc cref="Holding.Lost"/>
    /// <exception cref="ObjectDisposedException">The lock was released.</exception>
    public CancellationToken HandleLostToken => Holding.Lost;

    /// <inheritdoc cref="Holding.DisposeAsync"/>
    public void Dispose()
    {
        GC.SuppressFinalize(this);
        DisposeAsync().AsTask().GetAwaiter().GetResult();
    }

    /// <inheritdoc cref="Holding.DisposeAsync"/>
    public ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        return Interlocked.Exchange(ref _holding, null)?.DisposeAsync() ?? default;
    }
}
