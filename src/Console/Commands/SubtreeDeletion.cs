using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Platform.Calls;

namespace GrainKeeper.Console.Commands;

/// <summary>
/// Deletes a subtree, children before their parents, in transactions of many nodes. The deletion as a whole is not atomic. Nodes that other clients create in the subtree at the same time are deleted too, as long as the deletion is faster than their creation.
/// </summary>
internal sealed class SubtreeDeletion(GrainKeeperClient client, string top, int batch, Action<long> reported)
{
    private const int MaxInFlight = 8;
    private const int MaxAttemptsWithoutProgress = 5;

    private readonly Queue<(IReadOnlyList<string> Paths, Task<MultiResult> Done)> _inFlight = new();

    /// <summary>The number of deleted nodes.</summary>
    internal long Deleted { get; private set; }

    /// <exception cref="GrainKeeperException">A node could not be deleted; the message names it.</exception>
    internal async Task RunAsync(CancellationToken token)
    {
        for (var attemptsWithoutProgress = 0; ;)
        {
            var before = Deleted;
            var isLast = await DeletePageAsync(token);
            var isRetried = attemptsWithoutProgress < MaxAttemptsWithoutProgress;
            if ((isLast || !isRetried) && await TryDeleteAsync(top, isRetried, token))
            {
                return;
            }

            attemptsWithoutProgress = Deleted > before ? 0 : attemptsWithoutProgress + 1;
        }
    }

    /// <summary>Deletes the subtrees that lie completely within the first page of nodes.</summary>
    /// <returns>Whether the page contained all remaining nodes.</returns>
    private async Task<bool> DeletePageAsync(CancellationToken token)
    {
        var paths = new List<string>();
        while (true)
        {
            var page = await client.GetSubtreePageAsync(top, paths.LastOrDefault(), limit: 10_000, cancellationToken: token);
            paths.AddRange(page.Paths);

            // Nodes are sorted, with parents before their children. Only the ancestors of the last node may have descendants on the next page.
            var whole = page.HasMore ? paths.FindAll(p => paths[^1] != p && !paths[^1].StartsWith(p + "/", StringComparison.Ordinal)) : paths;
            if (whole.Count > 0 || !page.HasMore)
            {
                whole.Reverse();
                await DeleteAsync(whole, token);
                return !page.HasMore;
            }
        }
    }

    private async Task DeleteAsync(List<string> paths, CancellationToken token)
    {
        var batches = new RestoreBatches<string>(batch, client.MaxMultiBytes);
        foreach (var part in batches.Of(paths, path => client.SizeOf(new TreeOperation.Delete(path))))
        {
            if (_inFlight.Count == MaxInFlight)
            {
                await CompleteOldestAsync(token);
            }

            _inFlight.Enqueue((part, client.ApplyAsync([.. part.Select(p => new TreeOperation.Delete(p))], token)));
        }

        while (_inFlight.Count > 0)
        {
            await CompleteOldestAsync(token);
        }
    }

    /// <summary>Waits for the oldest transaction. Nodes that made it fail are skipped or left to the next page.</summary>
    private async Task CompleteOldestAsync(CancellationToken token)
    {
        var (paths, done) = _inFlight.Dequeue();
        if ((await done).Succeeded)
        {
            Count(paths.Count);
            return;
        }

        // The servers process them in this order, although they are sent at once.
        await Task.WhenAll(paths.Select(p => TryDeleteAsync(p, isRetried: true, token)));
    }

    /// <returns>Whether the node no longer exists.</returns>
    private async Task<bool> TryDeleteAsync(string path, bool isRetried, CancellationToken token)
    {
        try
        {
            await client.DeleteAsync(path, cancellationToken: token);
            Count(1);
            return true;
        }
        catch (NoNodeException) when (Deleted > 0 || path != top)
        {
            return true;
        }
        catch (NotEmptyException) when (isRetried)
        {
            return false;
        }
        catch (NotEmptyException)
        {
            throw new NotEmptyException($"delete {path}: the remaining nodes below it cannot be read with these credentials, or other clients create nodes faster than gk deletes them", path);
        }
    }

    private void Count(int deleted)
    {
        Deleted += deleted;
        reported(Deleted);
    }
}
