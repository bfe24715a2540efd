using GrainKeeper.Client.Scheduling;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>The actions of <see cref="TransactionBuilder.AfterCommit"/> for one transaction. Thread-safe.</summary>
/// <remarks>
/// After TransactionSettings.Timeout, a caller's commit cancels the token of its actions. The services of a request of
/// gRPC's JoinAsync are not kept for them. EF Core's TransactionCommitted interceptors run at the same point, once per
/// commit or save of a named context, or once if RunAsync enlists the context's own connection. The work fails if it
/// disposes of a context with such an interceptor, and AsBranchDatabase refuses that context.
/// <para>Actions have numbers from one sequence, and the rollback of a savepoint or of a call drops the later ones. An
/// action runs in the flow that has added it, which may carry a tenant, but as in Separately. Otherwise its grain calls
/// would join Orleans' finished transaction.</para>
/// </remarks>
/// <param name="transaction">Returns its id.</param>
/// <param name="limit">How long the actions may take together.</param>
/// <param name="logger">Receives their failures.</param>
internal sealed class CommitActions(Func<string> transaction, TimeSpan limit, ILogger? logger)
{
    private const ConfigureAwaitOptions Ignoring =
        ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext;

    // One sequence for all transactions, because a savepoint may contain the work of another branch.
    private static long _last;

    private readonly Lock _lock = new();
    private readonly List<Entry> _entries = [];
    private readonly List<Task> _requests = [];
    private readonly TaskCompletionSource<bool> _visible = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>A value for <see cref="DropAfter"/> that stands for this moment.</summary>
    public static long Mark => Interlocked.Read(ref _last);

    /// <summary>Completes when the actions have run, or never will.</summary>
    public Task Ended => _ended.Task;

    /// <summary>Adds an action, which runs in the caller's asynchronous flow.</summary>
    /// <param name="action">The action.</param>
    /// <param name="around">Those of the works around the caller's. It may have changed their rows too.</param>
    /// <param name="isOfSavepoints">Whether it belongs to the savepoints that are open.</param>
    public void Add(Func<CancellationToken, Task> action, CommitActions[] around, bool isOfSavepoints)
    {
        lock (_lock)
        {
            _entries.Add(_visible.Task.IsCompleted
                ? throw TooLate(transaction())
                : new(Interlocked.Increment(ref _last), action, around, isOfSavepoints, ExecutionContext.Capture()));
        }
    }

    /// <summary>Returns the exception for an action of a transaction that has begun to commit or to abort.</summary>
    public static InvalidOperationException TooLate(string transaction) =>
        new($"transaction {transaction} has ended, or was submitted: call AfterCommit before that");

    /// <summary>Whether an action was added after a <see cref="Mark"/>.</summary>
    public bool HasAfter(long mark)
    {
        lock (_lock)
        {
            return _entries is [.., var last] && last.Number > mark;
        }
    }

    /// <summary>Removes the actions that were added after a <see cref="Mark"/>.</summary>
    /// <param name="mark">The mark.</param>
    /// <param name="isSavepoint">Whether a context has rolled back, and not a whole call.</param>
    public void DropAfter(long mark, bool isSavepoint = false)
    {
        lock (_lock)
        {
            var first = _entries.FindLastIndex(entry => entry.Number <= mark) + 1;
            var later = _entries[first..];
            _entries.RemoveRange(first, later.Count);
            _entries.AddRange(later.Where(entry => isSavepoint && !entry.IsOfSavepoints));
        }
    }

    /// <summary>Delays the actions until a request has ended, whose services are not thread-safe.</summary>
    public void Follow(Task request)
    {
        lock (_lock)
        {
            _requests.Add(request);
        }
    }

    /// <summary>Runs or drops the actions, unless that has begun. Stays on the caller's scheduler.</summary>
    /// <param name="hasCommitted">Whether the program's rows are visible; null if they may become so later.</param>
    public async Task EndAsync(bool? hasCommitted)
    {
        Entry[] entries;
        lock (_lock)
        {
            if (!_visible.TrySetResult(hasCommitted == true))
            {
                return;
            }

            entries = [.. _entries];
            _entries.Clear();
        }

        if (hasCommitted == true && entries.Length > 0)
        {
            await RunWithinLimitAsync(entries).ConfigureAwait(true);
        }
        else if (hasCommitted is null && entries.Length > 0)
        {
            logger?.LogWarning(
                "Transaction {Id} may commit without its {Count} actions of AfterCommit, because this program has not "
                    + "seen its rows commit: check its rows, or 'gk tx show {Id}'",
                transaction(),
                entries.Length,
                transaction());
        }

        _ended.SetResult();
    }

    private async Task RunWithinLimitAsync(Entry[] entries)
    {
        await Task.WhenAll(_requests).WaitAsync(limit, ProgramContext.Time).ConfigureAwait(Ignoring);
        using var late = new CancellationTokenSource();
        var running = RunAllAsync(entries, late.Token);
        await running.WaitAsync(limit, ProgramContext.Time).ConfigureAwait(Ignoring);
        if (!running.IsCompleted)
        {
            logger?.LogWarning(
                "The actions of AfterCommit of transaction {Id} are cancelled, because they take longer than its "
                    + "Timeout of {Limit}: let them only start long work",
                transaction(),
                limit);
            await ProgramContext.CancelAsync(late).ConfigureAwait(Ignoring);
        }
    }

    private async Task RunAllAsync(Entry[] entries, CancellationToken token)
    {
        // An action that blocks would otherwise run before its limit begins.
        await Task.Yield();
        foreach (var entry in entries)
        {
            var running = Task.CompletedTask;
            ExecutionContext.Run(entry.Flow ?? ExecutionContext.Capture()!, _ => running = RunAsync(entry), null);
            await running.ConfigureAwait(true);
        }

        async Task RunAsync(Entry entry)
        {
            try
            {
                AmbientWork.Forget();
                var others = await Task.WhenAll(entry.Around.Select(each => each._visible.Task)).WaitAsync(token)
                    .ConfigureAwait(true);
                await (others.Contains(false)
                    ? throw new InvalidOperationException("it has not run, because a work around it has not committed")
                    : entry.Action(token)).ConfigureAwait(true);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                logger?.LogError(
                    e, "Transaction {Id} has committed, but an action of AfterCommit has failed", transaction());
            }
        }
    }

    private sealed record Entry(
        long Number,
        Func<CancellationToken, Task> Action,
        CommitActions[] Around,
        bool IsOfSavepoints,
        ExecutionContext? Flow);
}
