using GrainKeeper.Client.Scheduling;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Retries failed changes of transaction records until they succeed or the program's session ends. The retries are needed because recovery workers do not
/// finish a transaction while its <c>owner</c> node exists, so it could hold database locks for as long as the session lasts. Retries use a separate session,
/// because a server-coordinated transaction can lock the nodes, and a request for a locked node blocks all later requests of its session. Thread-safe.
/// </summary>
/// <param name="client">The program's session.</param>
internal sealed class EnlistedTransactionCleaner(GrainKeeperClient client) : IAsyncDisposable
{
    /// <summary>No new transaction may begin while this many records wait for a change.</summary>
    public const int MaxPending = 10_000;

    private const int ChangeBatchSize = 100;
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);

    // A host must stop within five seconds, even if a database does not answer.
    private static readonly TimeSpan FinishLimit = TimeSpan.FromSeconds(3);
    private readonly HashSet<Task> _finishing = [];
    private readonly Lock _lock = new();
    private readonly Dictionary<string, RecordChange> _pending = new(StringComparer.Ordinal);
    private readonly CancellationTokenSource _disposing = new();
    private bool _isRunning;

    /// <summary>A change of a record, which may be repeated.</summary>
    /// <param name="store">The records.</param>
    /// <param name="id">The transaction's record.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public delegate Task RecordChange(RecordStore store, string id, CancellationToken cancellationToken);

    /// <summary>The deletions that may wait.</summary>
    public DeferredDeletions Deletions { get; } = new(client);

    /// <summary>The records that it deletes unless a transaction takes them.</summary>
    public RecordSupply Supply { get; } = new(client);

    /// <summary>Whether too many records wait for a change.</summary>
    public bool IsFull
    {
        get
        {
            lock (_lock)
            {
                return _pending.Count >= MaxPending;
            }
        }
    }

    /// <summary>Changes a record in the program's session, and repeats the change later if it fails.</summary>
    public async Task RunAsync(string id, RecordChange change)
    {
        try
        {
            await change(client.EnlistedTransactions, id, CancellationToken.None).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Add(id, change);
        }
    }

    /// <summary>Queues a change of a record. It is applied in the background, in a separate session, and retried until it succeeds.</summary>
    public void Add(string id, RecordChange change)
    {
        lock (_lock)
        {
            if (_disposing.IsCancellationRequested || client.IsSessionEnded)
            {
                return;
            }

            _pending[id] = change;
            if (!_isRunning)
            {
                _isRunning = true;
                _ = client.Session.Scheduler.RunOnPoolAsync(RepeatAsync);
            }
        }
    }

    /// <summary>Runs the last phase of a decided transaction, and makes the disposal wait for it.</summary>
    public async Task TrackAsync(Func<Task> finish)
    {
        var finishing = new TaskCompletionSource();
        lock (_lock)
        {
            _finishing.Add(finishing.Task);
        }

        try
        {
            await finish().OnPool();
        }
        finally
        {
            lock (_lock)
            {
                _finishing.Remove(finishing.Task);
            }

            finishing.SetResult();
        }
    }

    /// <summary>Waits up to 3 s for decided transactions and branches, and stops the retries.</summary>
    public async ValueTask DisposeAsync()
    {
        Task finishing;
        client.Branches.Dispose();
        lock (_lock)
        {
            finishing = _disposing.IsCancellationRequested
                ? Task.CompletedTask
                : Task.WhenAll([.. _finishing, client.Branches.Idle]);
        }

        if (!finishing.IsCompleted)
        {
            using var limit = new CancellationTokenSource();
            ProgramContext.CancelAfter(limit, FinishLimit);
            await finishing.WaitAsync(limit.Token).EndedOnPool();
        }

        if (!finishing.IsCompleted)
        {
            client.Logger?.LogWarning(
                "Decided transactions have not finished within {Seconds} s of the client's disposal. They hold locks "
                    + "until a worker finishes them: see 'gk tx list'",
                FinishLimit.TotalSeconds);
        }

        _ = Deletions.FlushAsync();
        Supply.Close();
        await ProgramContext.CancelAsync(_disposing).OnPool();
    }

    private async Task RepeatAsync()
    {
        GrainKeeperClient? other = null;
        string? problem = null;
        while (TryContinue(out var pending))
        {
            string? failure = null;
            try
            {
                if (other is null or { IsSessionEnded: true })
                {
                    await CloseAsync(other).OnPool();
                    other = null;
                    other = await client.ReopenAsync(_disposing.Token).OnPool();
                }

                foreach (var some in pending.Chunk(ChangeBatchSize))
                {
                    failure = (await Task.WhenAll(some.Select(p => ChangeAsync(other, p.Key, p.Value))).OnPool())
                        .FirstOrDefault(f => f is not null) ?? failure;
                }
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                failure = e.Message;
            }

            if (failure is not null && !_disposing.IsCancellationRequested)
            {
                if (problem != failure)
                {
                    problem = failure;
                    client.Logger?.LogWarning("Records of transactions cannot be changed at present, and these may hold locks in databases. Retrying: {Reason}", failure);
                }

                await Task.Delay(Pause, ProgramContext.Time, _disposing.Token).EndedOnPool();
            }
        }

        await CloseAsync(other).OnPool();
    }

    private static ValueTask CloseAsync(GrainKeeperClient? other) => other?.DisposeAsync() ?? ValueTask.CompletedTask;

    private bool TryContinue(out KeyValuePair<string, RecordChange>[] pending)
    {
        lock (_lock)
        {
            if (_disposing.IsCancellationRequested || client.IsSessionEnded)
            {
                // Without the session its owner nodes are gone, and workers finish the transactions.
                _pending.Clear();
            }

            pending = [.. _pending];
            return _isRunning = pending.Length > 0;
        }
    }

    /// <returns>Why it failed; null if it succeeded.</returns>
    private async Task<string?> ChangeAsync(GrainKeeperClient other, string id, RecordChange change)
    {
        try
        {
            await change(other.EnlistedTransactions, id, _disposing.Token).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return e.Message;
        }

        lock (_lock)
        {
            _pending.Remove(id);
        }

        return null;
    }
}
