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
/// <param name="path">The lock's node; created if it is missing, and deleted by the servers some time after its last use.</param>
public sealed class DistributedLock(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);
    private const string Kind = "lock-";

    /// <summary>Waits until the lock is acquired.</summary>
    /// <param name="data">Data about the holder that other clients can read, for example its name.</param>
    /// <param name="cancellationToken">Cancels the wait, and removes the request from the queue.</param>
    /// <exception cref="LockLostException">The place in the queue was lost.</exception>
    /// <exception cref="Errors.GrainKeeperException">The session has ended, or the operation is not permitted.</exception>
    public async Task<Holding> AcquireAsync(ReadOnlyMemory<byte> data = default, CancellationToken cancellationToken = default)
    {
        var contender = await Contender.EnterAsync(client, _path, Kind, data, cancellationToken).ConfigureAwait(false);
        var continuity = await contender.WaitAsync(static (names, own) => own == 0 ? null : names[own - 1], cancellationToken).ConfigureAwait(false);
        return await Holding.TakeAsync(contender, continuity).ConfigureAwait(false);
    }

    /// <summary>Waits for the lock for a limited time.</summary>
    /// <param name="timeout">The maximum wait, at least 200 ms to allow for the round trip to the servers.</param>
    /// <param name="data">Data about the holder that other clients can read.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Null if the lock was not acquired in time.</returns>
    public async Task<Holding?> TryAcquireAsync(TimeSpan timeout, ReadOnlyMemory<byte> data = default, CancellationToken cancellationToken = default)
    {
        var min = TimeSpan.FromMilliseconds(200);
        using var limit = new CancellationTokenSource(timeout > min ? timeout : min, client.Time);
        using var either = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, cancellationToken);
        try
        {
            return await AcquireAsync(data, either.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }
}
