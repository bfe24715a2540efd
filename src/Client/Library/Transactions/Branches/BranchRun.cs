using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The part of a called service in a transaction, from its request until its outcome. It has an ordinary record, whose
/// owner node the caller's decision deletes. So it can abort by itself until then, although it is prepared.
/// </summary>
/// <remarks>
/// The service abandons a branch itself if its vote does not leave with a status 2xx. If its request outlasts the
/// outcome by 100 ms, a branch in PostgreSQL finishes on a session of a FinishingPool, and closes its own later.
/// </remarks>
/// <param name="transactions">The session's transactions.</param>
/// <param name="caller">The caller's transaction.</param>
/// <param name="options">The options.</param>
internal sealed class BranchRun(TransactionClient transactions, CallToken caller, BranchOptions options)
    : IDisposable
{
    /// <summary>Explains to a caller why a branch that has voted can no longer commit.</summary>
    public const string EndedEarly = "the service has aborted its part before the commit, because it has stopped, has "
        + "lost its session, or has waited for longer than its BranchOptions.Timeout";

    // The decision also deletes the caller's owner, which the branch watches. So only a dropped vote needs a watch of
    // its own owner, and most branches have ended by this time.
    private const int OwnWatchDelayMilliseconds = 50;

    private readonly GrainKeeperClient _client = transactions.Session!;

    // Cancelled when the caller's decision cannot include this branch any longer, or already does.
    private readonly CancellationTokenSource _released = new();
    private readonly Lock _lock = new();
    private volatile bool _hasCallerEnded;
    private long? _reportsTo;
    private bool _isDisposed;

    /// <summary>Ends when the branch has finished, or is left to a worker. Never fails.</summary>
    public Task Finishing { get; private set; } = Task.CompletedTask;

    /// <summary>Runs the work, and prepares it. The branch continues in the background.</summary>
    public Task<PreparedBranch<T>> JoinAsync<T>(
        Func<TransactionBuilder, CancellationToken, Task<T>> work, CancellationToken token)
    {
        if (_client.Branches.IsDraining)
        {
            return Task.FromException<PreparedBranch<T>>(new JoinFailedException(JoinFailure.Timeout));
        }

        var prepared = new TaskCompletionSource<PreparedBranch<T>>(TaskCreationOptions.RunContinuationsAsynchronously);
        Finishing = _client.Branches.TrackAsync(() => RunAsync(work, prepared, token));
        return prepared.Task;
    }

    /// <summary>Makes the branch abort unless its caller has committed it. Thread-safe.</summary>
    public void Release()
    {
        lock (_lock)
        {
            // The callbacks do not run on this thread, because a driver's cancellation may block.
            _ = _isDisposed ? null : ProgramContext.CancelAsync(_released);
        }
    }

    public void Dispose()
    {
        lock (_lock)
        {
            _isDisposed = true;
            _released.Dispose();
        }
    }

    private async Task RunAsync<T>(
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        TaskCompletionSource<PreparedBranch<T>> prepared,
        CancellationToken request)
    {
        using var run = this;
        using var end = CancellationTokenSource.CreateLinkedTokenSource(_released.Token, _client.Branches.Stopping);
        using var watching = new CancellationTokenSource();
        ProgramContext.CancelAfter(end, options.Timeout);
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(end.Token, request);
        var token = limit.Token;
        Exception? failure = null;
        try
        {
            using (token.UnsafeRegister(_ => watching.Cancel(), null))
            {
                await RequireOpenAsync(watching.Token).OnPool();
            }

            var runner = new Runner<T>(this, Begin(), options.Request, prepared, limit, end.Token);
            await runner.RunAsync(branch => work(branch, token), token).OnPool();
        }
        catch (Exception e)
        {
            failure = e is OperationCanceledException && end.IsCancellationRequested && !request.IsCancellationRequested
                ? new JoinFailedException(_hasCallerEnded ? JoinFailure.Ended : JoinFailure.Timeout, e)
                : e;
        }

        watching.Cancel();
        _ = failure is not null && prepared.TrySetException(failure);
    }

    private TransactionBuilder Begin()
    {
        var token = caller with { ReportsTo = _reportsTo };
        BuilderRole role = options.Continues
            ? new BuilderRole.Open { Token = token, Request = options.First }
            : new BuilderRole.Branch(options.IsIndependent) { Token = token, Request = options.Request?.Call };
        return new(transactions, options.ToSettings(), new(caller.Transaction, [], 0, []), role)
        {
            Connections = { Unused = options.Unused, Isolation = options.IsolationLevel },
        };
    }

    /// <param name="branch">The branch, which has ended.</param>
    /// <param name="hasVoted">Whether its request has learned that it is prepared.</param>
    /// <param name="outcome">Null after an exception.</param>
    private void Close(TransactionBuilder branch, bool hasVoted, TransactionOutcome? outcome)
    {
        if (outcome is null or TransactionOutcome.Aborted && !_hasCallerEnded)
        {
            branch.Enlisted?.Calls?.DropAll(caller.Record);
        }

        if (hasVoted && outcome is null or TransactionOutcome.InDoubt)
        {
            _client.Logger?.LogWarning(
                "A branch of transaction {Id} holds locks until a worker finishes it, because its outcome is unknown: "
                    + "see 'gk tx show {Id}'",
                caller.Transaction,
                caller.Transaction);
        }
        else if (hasVoted && outcome is TransactionOutcome.Aborted)
        {
            LogRollback(_client.Logger, caller.Transaction, calls: 1);
        }
    }

    /// <summary>Reports what the service's own log shows as successful requests.</summary>
    public static void LogRollback(ILogger? logger, string transaction, int calls) => logger?.LogInformation(
        "The changes of {Calls} in transaction {Id} are rolled back after the answer, because the caller has aborted, "
            + "or has not counted the response",
        calls > 1 ? $"{calls} calls" : "a call",
        transaction);

    /// <summary>Checks that the caller's transaction is open, and releases the branch when it ends.</summary>
    private async Task RequireOpenAsync(CancellationToken token)
    {
        var isOpen = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        var path = RecordStore.OwnerOf(caller.Record);
        _ = WatchAsync();
        if (!await isOpen.Task.OnPool())
        {
            var isOwn = await _client.EnlistedTransactions.IsOwnAsync(caller.Record, token).OnPool();
            throw new JoinFailedException(isOwn ? JoinFailure.Ended : JoinFailure.Foreign);
        }

        async Task WatchAsync()
        {
            try
            {
                await RecipeCall.RunAsync(_client, null, path, FollowAsync, token).OnPool();
                if (await isOpen.Task.OnPool())
                {
                    _hasCallerEnded = true;
                    Release();
                }
            }
            catch (Exception e)
            {
                // Later failures end the session, which the branch's own requests notice.
                isOpen.TrySetException(e is NoAuthException ? new JoinFailedException(JoinFailure.Denied, e) : e);
            }
        }

        async Task FollowAsync(RecipeCall call)
        {
            var owner = await call.GetAsync(path, watch: true).ConfigureAwait(true);
            if (owner is null)
            {
                // The server may not have applied the creation yet.
                call.Session.FreshReads.Mark();
                owner = await call.GetAsync(path, watch: true).ConfigureAwait(true);
            }

            _reportsTo = owner is null ? null : BranchReports.FindReceiver(owner);
            isOpen.SetResult(owner is not null);
            await (owner is null ? Task.CompletedTask : call.ChangedAsync()).ConfigureAwait(true);
        }
    }

    /// <summary>Waits until the branch should resolve. Resolving too early costs the commit, but is safe.</summary>
    /// <returns>Whether the caller may still be deciding, so that a coordinator may lock the owner node.</returns>
    private async Task<bool> WaitForDecisionAsync(string record, CancellationToken token)
    {
        await ProgramContext.DelayAsync(OwnWatchDelayMilliseconds, token).EndedOnPool();
        if (_released.IsCancellationRequested)
        {
            return false;
        }

        var path = RecordStore.OwnerOf(record);
        var waiting = RecipeCall.RunAsync(_client, null, path, FollowAsync, token);
        await waiting.EndedOnPool();
        if (waiting.IsCompletedSuccessfully || _released.IsCancellationRequested)
        {
            return false;
        }

        _client.Logger?.LogWarning(
            "A branch of transaction {Id} stops waiting for its caller, and aborts unless that has committed: {Reason}",
            caller.Transaction,
            waiting.Exception?.InnerException?.Message ?? (_client.Branches.Stopping.IsCancellationRequested
                ? "the client is being disposed of"
                : $"BranchOptions.Timeout is {options.Timeout}"));
        return true;

        async Task FollowAsync(RecipeCall call)
        {
            // A branch that has continued writes its vote to this node.
            while (await call.GetAsync(path, watch: true).ConfigureAwait(true) is not null)
            {
                if (await call.DeletedOrChangedAsync().ConfigureAwait(true))
                {
                    return;
                }
            }
        }
    }

    /// <summary>Its commit votes, and follows the caller. The request continues at the vote.</summary>
    private sealed class Runner<T>(
        BranchRun run,
        TransactionBuilder branch,
        IncomingRequest? request,
        TaskCompletionSource<PreparedBranch<T>> prepared,
        IDisposable workLimit,
        CancellationToken end) : WorkRunner<T>
    {
        private TransactionOutcome? _outcome;

        protected override Task<TransactionBuilder> BeginAsync(CancellationToken token) => Task.FromResult(branch);

        protected override Task AdmitAsync(TransactionBuilder transaction, CancellationToken token)
        {
            request?.BeginSeparate(transaction);
            return Task.CompletedTask;
        }

        protected override async Task CommitAsync(TransactionBuilder transaction, T result)
        {
            // A lazy result may use the work's token after the outcome.
            workLimit.Dispose();
            request?.End(transaction);
            var commit = transaction.CommitAsBranchAsync(async votes =>
            {
                request?.NotePrepared(votes[0]);
                prepared.SetResult(new(run, result, string.Join(',', votes)));
                var deciding = run.WaitForDecisionAsync(votes[0].Record, end);
                await transaction.Connections.ReturnAsync(deciding).OnPool();
                return await deciding.OnPool();
            });
            await commit.EndedOnPool();
            _outcome = commit.IsCompletedSuccessfully ? commit.Result : null;

            // After the vote, the contexts belong to the request again, and only the log can report a failure.
            if (!prepared.Task.IsCompleted)
            {
                throw transaction.ErrorOf((TransactionOutcome.Aborted)await commit.OnPool());
            }
        }

        protected override Task CloseAsync(TransactionBuilder? transaction, bool hasSucceeded)
        {
            run.Close(branch, hasVoted: hasSucceeded, _outcome);
            return Task.CompletedTask;
        }
    }
}
