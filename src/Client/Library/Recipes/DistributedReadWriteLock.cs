using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A lock that several readers or one writer hold at a time. Clients acquire it in the order of their requests, so later readers do not overtake a waiting writer. A reader watches the last writer before it, a writer
/// its direct predecessor. The node names have the form of Curator's <c>InterProcessReadWriteLock</c>.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="path">The lock's node; created if it is missing.</param>
public sealed class DistributedReadWriteLock(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedReadWriteLock(GrainKeeperClient, string)"/>
    public DistributedReadWriteLock(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>Waits until no writer is ahead in the queue.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="LockLostException">The place in the queue was lost.</exception>
    public Task<Holding> AcquireReadAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(client, "Lock.AcquireRead", _path, c => Reader(c, _path).AcquireAsync(), cancellationToken);

    /// <summary>Waits until no other client is ahead in the queue.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="LockLostException">The place in the queue was lost.</exception>
    public Task<Holding> AcquireWriteAsync(CancellationToken cancellationToken = default) => RecipeCall.RunAsync(
        client, "Lock.AcquireWrite", _path, c => Writer(c, _path).AcquireAsync(), cancellationToken);

    internal static Contender Writer(RecipeCall call, string path) => new(call, path, LockQueue.Writer);

    internal static Contender Reader(RecipeCall call, string path) =>
        new(call, path, LockQueue.Reader) { Rivals = LockQueue.Writer };
}
