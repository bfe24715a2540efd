using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A first-in, first-out queue of items. Consumers line up in a separate queue, and only the first consumer watches the items, so a new item
/// wakes only one consumer. Suitable for hundreds of items, not for millions, because each consumer reads all names to find the first item.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="path">The queue's node; created if it is missing.</param>
public sealed class DistributedQueue(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);
    private readonly DistributedLock _takers = new(client, Chroot.Node(path) + "/takers");

    private string Items => _path + "/items";

    /// <summary>Adds an item at the end.</summary>
    /// <param name="item">The item; its size is limited to that of a node.</param>
    /// <param name="cancellationToken">Cancels the wait; the item may still be added.</param>
    public async Task EnqueueAsync(ReadOnlyMemory<byte> item, CancellationToken cancellationToken = default)
    {
        while (true)
        {
            try
            {
                await client.CreateAsync($"{Items}/item-", item, CreateMode.PersistentSequential, cancellationToken: cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (NoNodeException)
            {
                await Contender.EnsureAsync(client, Items, CreateMode.Persistent).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Waits for an item and removes it, so that no other consumer receives it. If the consumer fails afterwards, the item is lost; see <see cref="ProcessAsync"/>.</summary>
    /// <param name="cancellationToken">Cancels the wait. Once the removal of an item has begun, the call returns that item.</param>
    public async Task<ReadOnlyMemory<byte>> DequeueAsync(CancellationToken cancellationToken = default)
    {
        while (true)
        {
            var turn = await _takers.AcquireAsync(cancellationToken: cancellationToken).ConfigureAwait(false);
            await using var turnEnd = turn.ConfigureAwait(false);
            if (await TakeAsync(turn, static _ => Task.CompletedTask, cancellationToken).ConfigureAwait(false) is { } item)
            {
                return item;
            }
        }
    }

    /// <summary>Waits for an item, processes it, and then removes it. If the consumer fails before that, the next one processes the item again: delivery is at least once.</summary>
    /// <param name="process">Processes an item. It receives the item and a token that is cancelled when another consumer may start to process it. If it throws, the item remains in the queue, and the caller receives the exception.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async Task ProcessAsync(Func<ReadOnlyMemory<byte>, CancellationToken, Task> process, CancellationToken cancellationToken = default)
    {
        var caller = CallerScheduler.Capture();
        while (true)
        {
            var turn = await _takers.AcquireAsync(cancellationToken: cancellationToken).ConfigureAwait(false);
            await using var turnEnd = turn.ConfigureAwait(false);
            using var end = CancellationTokenSource.CreateLinkedTokenSource(turn.Lost, cancellationToken);
            if (await TakeAsync(turn, item => caller.RunAsync(() => process(item, end.Token)), cancellationToken).ConfigureAwait(false) is not null)
            {
                return;
            }
        }
    }

    private async Task<ReadOnlyMemory<byte>?> TakeAsync(Holding turn, Func<ReadOnlyMemory<byte>, Task> before, CancellationToken cancellationToken)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(turn.Lost, cancellationToken);
        try
        {
            var (node, data) = await FirstAsync(end.Token).ConfigureAwait(false);
            await before(data.Data).ConfigureAwait(false);
            cancellationToken.ThrowIfCancellationRequested();
            return await TryRemoveAsync(node, data.Stat.Version).ConfigureAwait(false) ? data.Data : (ReadOnlyMemory<byte>?)null;
        }
        catch (OperationCanceledException) when (turn.Lost.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            // This consumer has lost its place in the queue, and another one may take the item.
            return null;
        }
    }

    /// <summary>Removes an item. This cannot be cancelled, because the servers would remove the item anyway, and no consumer would receive it.</summary>
    /// <returns>False if another client has removed or changed the item.</returns>
    private async Task<bool> TryRemoveAsync(string node, int version)
    {
        try
        {
            await client.DeleteAsync(node, version).ConfigureAwait(false);
            return true;
        }
        catch (Exception e) when (e is NoNodeException or BadVersionException)
        {
            return false;
        }
    }

    private async Task<(string Node, NodeData Data)> FirstAsync(CancellationToken token)
    {
        while (true)
        {
            var changed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            foreach (var name in await ListAsync(_ => changed.TrySetResult(), token).ConfigureAwait(false))
            {
                try
                {
                    return ($"{Items}/{name}", await client.GetDataAsync($"{Items}/{name}", consistency: ReadConsistency.Sequential, cancellationToken: token).ConfigureAwait(false));
                }
                catch (NoNodeException)
                {
                    // A consumer that had lost its place has nevertheless taken the item.
                    continue;
                }
            }

            await changed.Task.WaitAsync(token).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the names of the items in order, and creates their parent if it is missing.</summary>
    private async Task<List<string>> ListAsync(Action<WatchEvent> watch, CancellationToken token)
    {
        while (true)
        {
            try
            {
                return Contender.SortBySequence((await client.GetChildrenAsync(Items, watch, consistency: ReadConsistency.Sequential, cancellationToken: token).ConfigureAwait(false)).Names);
            }
            catch (NoNodeException)
            {
                await Contender.EnsureAsync(client, Items, CreateMode.Persistent).ConfigureAwait(false);
            }
        }
    }
}
