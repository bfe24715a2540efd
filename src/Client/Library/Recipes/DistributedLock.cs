using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A lock that one client holds at a time. Clients acquire it in the order of their requests. Each waiter watches only its predecessor, so a release wakes one client. The node names have the form of Curator's
/// <c>InterProcessMutex</c>, so clients of both can share the queue; unlike that class, this lock is not reentrant.
/// </summary>
/// <example>
/// <code>
/// await using var held = await new DistributedLock(client, "/locks/report").AcquireAsync();
/// await WriteReportAsync(held.FencingToken, held.Lost);      // the resource refuses a smaller token than it has seen
/// </code>
/// </example>
/// <param name="client">The client.</param>
/// <param name="path">The lock's node. A missing one is created, and later deleted unless a program writes it.</param>
public sealed class DistributedLock(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedLock(GrainKeeperClient, string)"/>
    public DistributedLock(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>Waits until the lock is acquired. If the session is renewed, it queues again.</summary>
    /// <param name="data">Data about the holder that other clients can read, for example its name.</param>
    /// <param name="cancellationToken">Cancels the wait, and removes the request from the queue.</param>
    /// <exception cref="LockLostException">Another client has deleted the request.</exception>
    /// <exception cref="GrainKeeperException">
    /// No server took the request, the session has ended permanently, or the operation is not permitted.
    /// </exception>
    public Task<Holding> AcquireAsync(
        ReadOnlyMemory<byte> data = default, CancellationToken cancellationToken = default) => RecipeCall.RunAsync(
        client, "Lock.Acquire", _path, c => new Contender(c, _path) { Data = data }.AcquireAsync(), cancellationToken);

    /// <inheritdoc cref="AcquireAsync(ReadOnlyMemory{byte}, CancellationToken)"/>
    [OverloadResolutionPriority(-1)]
    public Task<Holding> AcquireAsync(CancellationToken cancellationToken) => AcquireAsync(default, cancellationToken);

    /// <summary>Waits for the lock for a limited time.</summary>
    /// <param name="timeout">
    /// How long to wait for other holders; may be zero or <see cref="Timeout.InfiniteTimeSpan"/>. After it the servers
    /// have <see cref="GrainKeeperClientOptions.AttemptTimeout"/> to answer.
    /// </param>
    /// <param name="data">Data about the holder that other clients can read.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Null if the lock is busy.</returns>
    /// <exception cref="ConnectionLossException">No server has answered whether the lock is free.</exception>
    public Task<Holding?> TryAcquireAsync(
        TimeSpan timeout, ReadOnlyMemory<byte> data = default, CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(client, "Lock.TryAcquire", _path, c => TryAsync(c, timeout, data), cancellationToken);

    /// <inheritdoc cref="TryAcquireAsync(TimeSpan, ReadOnlyMemory{byte}, CancellationToken)"/>
    [OverloadResolutionPriority(-1)]
    public Task<Holding?> TryAcquireAsync(TimeSpan timeout, CancellationToken cancellationToken) =>
        TryAcquireAsync(timeout, default, cancellationToken);

    private Task<Holding?> TryAsync(RecipeCall call, TimeSpan timeout, ReadOnlyMemory<byte> data) =>
        new Contender(call, _path) { Data = data }.TryAcquireAsync(timeout);
}
