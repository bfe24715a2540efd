using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Orleans.Nodes;

/// <summary>
/// Orders the deletions of each bucket of a <see cref="NodeTable"/> into batches. Each deletion changes the version of
/// its bucket, so only one of several concurrent ones could succeed. Thread-safe.
/// </summary>
/// <param name="batchSize">The maximum number of deletions in a batch.</param>
internal sealed class DeletionQueues(int batchSize)
{
    private const int MaxWaiting = 100_000;
    private readonly Lock _lock = new();
    private readonly Dictionary<int, Queue<EntryDeletion>> _buckets = [];

    /// <summary>Adds a request, and returns its result.</summary>
    /// <param name="request">The request.</param>
    /// <param name="delete">Completes all requests of a batch, or throws. A request with a writer is alone.</param>
    public Task<bool> AddAsync(EntryDeletion request, Func<List<EntryDeletion>, Task> delete)
    {
        // A batch has the requests of several flows.
        if (AmbientWork.RefuseWrite(request.Key.Name) is { } refusal)
        {
            return Task.FromException<bool>(refusal);
        }

        var bucket = request.Key.Bucket;
        lock (_lock)
        {
            if (!_buckets.TryGetValue(bucket, out var queue))
            {
                // The caller's activation may end before the requests of other grains.
                _buckets[bucket] = queue = new Queue<EntryDeletion>();
                _ = Task.Run(() => RunAsync(bucket, delete));
            }

            queue.Enqueue(queue.Count < MaxWaiting ? request : throw new GrainKeeperException(
                ErrorCode.Throttled, $"{MaxWaiting} deletions wait before {request.Key.Name}: try again later"));
        }

        return request.Result.Task;
    }

    private async Task RunAsync(int bucket, Func<List<EntryDeletion>, Task> delete)
    {
        while (Take(bucket) is { } batch)
        {
            try
            {
                await delete(batch);
            }
            catch (Exception e)
            {
                // In an outage each batch would wait for the client's timeout again.
                if (e is ConnectionLossException or OperationTimeoutException)
                {
                    lock (_lock)
                    {
                        batch.AddRange(_buckets[bucket]);
                        _buckets[bucket].Clear();
                    }
                }

                batch.ForEach(r => r.Result.TrySetException(e));
            }
        }
    }

    private List<EntryDeletion>? Take(int bucket)
    {
        lock (_lock)
        {
            var queue = _buckets[bucket];
            if (!queue.TryDequeue(out var first))
            {
                _buckets.Remove(bucket);
                return null;
            }

            List<EntryDeletion> batch = [first];
            while (batch.Count < batchSize && queue.TryPeek(out var next) && (first.Writer ?? next.Writer) is null)
            {
                batch.Add(queue.Dequeue());
            }

            return batch;
        }
    }
}

/// <summary>A request to delete an entry.</summary>
/// <param name="Key">Its key.</param>
/// <param name="Condition">Whether the entry may be deleted.</param>
/// <param name="Tag">The ETag, if the condition is that the entry has it.</param>
/// <param name="Writer">The activation that must be registered, or null. Requires <paramref name="Tag"/>.</param>
internal sealed record EntryDeletion(
    EntryKey Key, Func<TableEntry, bool> Condition, EntryETag? Tag = null, GrainRegistration? Writer = null)
{
    /// <summary>A registration whose entry meets the condition, or null.</summary>
    public GrainRegistration? Expected { get; init; }

    /// <summary>Whether the entry was deleted.</summary>
    public TaskCompletionSource<bool> Result { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
}
