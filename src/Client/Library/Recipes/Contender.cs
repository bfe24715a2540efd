using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// An entry in a queue of ephemeral sequential nodes below one parent. The lock, semaphore and election recipes are built on
/// this class. The node's name contains a random part, so that the client can find its node even if the answer to the create was
/// lost. Names have the same form as in Apache Curator's recipes, so Curator clients and GrainKeeper clients can share a queue.
/// </summary>
internal sealed class Contender
{
    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromSeconds(2);
    private readonly GrainKeeperClient _client;
    private readonly string _parent;
    private int _left;

    private Contender(GrainKeeperClient client, string parent, string path, long token)
    {
        _client = client;
        _parent = parent;
        Path = path;
        Name = path[(path.LastIndexOf('/') + 1)..];
        FencingToken = token;
    }

    internal string Path { get; }

    internal string Name { get; }

    /// <summary>The zxid of the node's creation. It is greater than that of every earlier entry, including entries that were already removed.</summary>
    internal long FencingToken { get; }

    /// <summary>Adds an entry at the end of the queue.</summary>
    /// <param name="client">The client.</param>
    /// <param name="parent">The queue's node; created as a container if it is missing.</param>
    /// <param name="kind">The part of the name before the sequence number.</param>
    /// <param name="data">The node's data.</param>
    /// <param name="cancellationToken">Cancels the attempt; an entry that is created nevertheless is removed.</param>
    internal static async Task<Contender> EnterAsync(
        GrainKeeperClient client, string parent, string kind, ReadOnlyMemory<byte> data, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        var entering = EnterAsync(client, parent, kind, data);
        try
        {
            return await entering.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            _ = LeaveWhenEnteredAsync(entering);
            throw;
        }
    }

    /// <summary>Waits until no other entry blocks this one.</summary>
    /// <param name="predecessor">Receives the names in order and the index of this entry. Returns the entry to wait for; null ends the wait.</param>
    /// <param name="cancellationToken">Cancels the wait and removes the entry.</param>
    /// <param name="anyOfThem">Whether to check again after a change of any entry. Only for recipes in which a single client waits.</param>
    /// <returns>A token that is cancelled when the entry may be lost.</returns>
    /// <exception cref="LockLostException">The node was deleted, manually or with its session.</exception>
    internal async Task<CancellationToken> WaitAsync(
        Func<List<string>, int, string?> predecessor, CancellationToken cancellationToken, bool anyOfThem = false)
    {
        try
        {
            while (true)
            {
                // Read the token before checking that the node exists, so that any later loss cancels it.
                var continuity = _client.LeaseToken;
                var changed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                var names = await ReadQueueAsync(anyOfThem ? _ => changed.TrySetResult() : null, cancellationToken).ConfigureAwait(false);
                var own = names.IndexOf(Name);
                if (own < 0)
                {
                    throw new LockLostException($"{Path} no longer exists: its session has ended, or it was deleted");
                }

                if (predecessor(names, own) is not { } before)
                {
                    return continuity;
                }

                _ = Transactions.CommitBarrier.ClearWhenFinishedAsync(_client, _parent, names, cancellationToken);
                await (anyOfThem ? _client.WaitForWatchAsync(changed.Task.WaitAsync(cancellationToken)) : WaitForDeletionAsync(_client, $"{_parent}/{before}", cancellationToken)).ConfigureAwait(false);
            }
        }
        catch
        {
            // Not awaited: without a server this takes long, and the caller must not wait for it after a cancellation.
            _ = LeaveAsync();
            throw;
        }
    }

    /// <summary>Removes the entry. If the node cannot be deleted now, retries in the background until it is deleted or its session has ended.</summary>
    internal async Task LeaveAsync()
    {
        if (Interlocked.Exchange(ref _left, 1) == 0 && !await TryDeleteAsync().ConfigureAwait(false))
        {
            _ = DeleteInBackgroundAsync();
        }
    }

    /// <summary>Reports the deletion of the node, unless <see cref="LeaveAsync"/> caused it.</summary>
    internal async Task WatchAsync(Action deleted)
    {
        try
        {
            await _client.GetDataAsync(Path, e => Changed(e.Type), consistency: ReadConsistency.Sequential).ConfigureAwait(false);
        }
        catch (NoNodeException)
        {
            Changed(Core.Watches.WatchEventType.NodeDeleted);
        }

        void Changed(Core.Watches.WatchEventType type)
        {
            if (Volatile.Read(ref _left) != 0)
            {
                return;
            }

            if (type == Core.Watches.WatchEventType.NodeDeleted)
            {
                deleted();
            }
            else
            {
                // Another client has changed the data. That event consumed the watch, so set it again.
                _ = WatchAgainAsync(deleted);
            }
        }
    }

    /// <summary>Returns the names in the order of their sequence numbers.</summary>
    internal static List<string> SortBySequence(IEnumerable<string> names) => [.. names.Where(n => Number(n) is not null).OrderBy(n => Number(n))];

    /// <summary>Waits until a node is deleted.</summary>
    internal static async Task WaitForDeletionAsync(GrainKeeperClient client, string path, CancellationToken cancellationToken)
    {
        while (true)
        {
            var changed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            Action<WatchEvent> watch = _ => changed.TrySetResult();
            try
            {
                // A read that finds no node sets no watch.
                await client.GetDataAsync(path, watch, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false);
                await client.WaitForWatchAsync(changed.Task.WaitAsync(cancellationToken)).ConfigureAwait(false);
            }
            catch (NoNodeException)
            {
                return;
            }
            finally
            {
                client.ForgetDataWatch(path, watch);
            }
        }
    }

    /// <summary>Creates a node and its ancestors if they are missing.</summary>
    internal static async Task EnsureAsync(GrainKeeperClient client, string path, CreateMode mode)
    {
        var parent = path.LastIndexOf('/') is > 0 and var slash ? path[..slash] : null;
        try
        {
            await client.CreateAsync(path, mode: mode).ConfigureAwait(false);
        }
        catch (NodeExistsException)
        {
            return;
        }
        catch (NoNodeException) when (parent is not null)
        {
            await EnsureAsync(client, parent, CreateMode.Persistent).ConfigureAwait(false);
            await EnsureAsync(client, path, mode).ConfigureAwait(false);
        }
    }

    // Parses the ten digits that the servers append.
    private static long? Number(string name) =>
        name.Length >= 10 && long.TryParse(name.AsSpan(name.Length - 10), NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;

    private static async Task<Contender> EnterAsync(GrainKeeperClient client, string parent, string kind, ReadOnlyMemory<byte> data)
    {
        var id = Guid.NewGuid().ToString("D");
        while (true)
        {
            try
            {
                var node = await client.CreateAsync($"{parent}/_c_{id}-{kind}", data, CreateMode.EphemeralSequential).ConfigureAwait(false);
                return new Contender(client, parent, node.Path, node.Stat.Czxid);
            }
            catch (NoNodeException)
            {
                await EnsureAsync(client, parent, CreateMode.Container).ConfigureAwait(false);
            }
            catch (GrainKeeperException e) when (e.IsOutcomeUnknown && !client.IsSessionEnded)
            {
                if (await FindOrLeaveAsync(client, parent, id).ConfigureAwait(false) is { } found)
                {
                    return found;
                }
            }
        }
    }

    // The create may still be applied after its answer was lost. If the client cannot check this now, it keeps checking in the
    // background and removes the entry if it finds it. Otherwise no caller would own the entry, and all later entries would wait for it.
    private static async Task<Contender?> FindOrLeaveAsync(GrainKeeperClient client, string parent, string id)
    {
        try
        {
            return await FindAsync(client, parent, id).ConfigureAwait(false);
        }
        catch
        {
            _ = LeaveWhenFoundAsync(client, parent, id);
            throw;
        }
    }

    private static async Task<Contender?> FindAsync(GrainKeeperClient client, string parent, string id)
    {
        // Sync first, so that a resent create is applied before the following read.
        await client.SyncAsync(parent).ConfigureAwait(false);
        try
        {
            var name = (await client.GetChildrenAsync(parent, consistency: ReadConsistency.Sequential).ConfigureAwait(false)).Names.FirstOrDefault(n => n.Contains(id, StringComparison.Ordinal));
            return name is not null && await client.ExistsAsync($"{parent}/{name}", consistency: ReadConsistency.Sequential).ConfigureAwait(false) is { } stat ? new Contender(client, parent, $"{parent}/{name}", stat.Czxid) : null;
        }
        catch (NoNodeException)
        {
            return null;
        }
    }

    private static async Task LeaveWhenFoundAsync(GrainKeeperClient client, string parent, string id)
    {
        for (var pause = MinRetryDelay; !client.IsSessionEnded; pause = Longer(pause))
        {
            await Task.Delay(pause, client.Time).ConfigureAwait(false);
            try
            {
                if (await FindAsync(client, parent, id).ConfigureAwait(false) is { } found)
                {
                    await found.LeaveAsync().ConfigureAwait(false);
                }

                return;
            }
            catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
            {
                // No server is connected yet.
                continue;
            }
        }
    }

    private static TimeSpan Longer(TimeSpan pause) => pause * 2 < MaxRetryDelay ? pause * 2 : MaxRetryDelay;

    private static async Task LeaveWhenEnteredAsync(Task<Contender> entering)
    {
        try
        {
            await (await entering.ConfigureAwait(false)).LeaveAsync().ConfigureAwait(false);
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            // The entry was never created, or was deleted with its session.
            return;
        }
    }

    private async Task<List<string>> ReadQueueAsync(Action<WatchEvent>? watch, CancellationToken cancellationToken)
    {
        try
        {
            // Linearizable: a replaced leader that has not noticed this yet could still return the entry of a session that has ended.
            return SortBySequence((await _client.GetChildrenAsync(_parent, watch, ReadConsistency.Linearizable, cancellationToken).ConfigureAwait(false)).Names);
        }
        catch (NoNodeException)
        {
            // The servers delete the container after its last entry.
            return [];
        }
    }

    private async Task WatchAgainAsync(Action deleted)
    {
        try
        {
            await WatchAsync(deleted).ConfigureAwait(false);
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            // Either the session has ended, which the holder learns separately, or the state of the node is unknown.
            deleted();
        }
    }

    private async Task<bool> TryDeleteAsync()
    {
        try
        {
            await _client.DeleteAsync(Path).ConfigureAwait(false);
            return true;
        }
        catch (Exception e) when (e is NoNodeException or ObjectDisposedException or SessionExpiredException or AuthFailedException)
        {
            return true;
        }
        catch (GrainKeeperException)
        {
            return _client.IsSessionEnded;
        }
    }

    private async Task DeleteInBackgroundAsync()
    {
        var pause = MinRetryDelay;
        do
        {
            await Task.Delay(pause, _client.Time).ConfigureAwait(false);
            pause = Longer(pause);
        }
        while (!await TryDeleteAsync().ConfigureAwait(false));
    }
}
