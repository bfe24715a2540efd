using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>A way in which the participants of a <see cref="ProgramCommitHost"/> carry out its outcome.</summary>
internal interface IFinisher
{
    /// <summary>Whether the connections may be prepared before the commit begins.</summary>
    bool IsPreparedByDriver { get; }

    /// <inheritdoc cref="ProgramCommitHost.Id"/>
    string Id { get; }

    /// <summary>The groups in which the record is written; null if it is written at once.</summary>
    RecordWriteGroups? Groups { get; }

    /// <summary>Lets the program wait for the outcome.</summary>
    Task<TransactionOutcome> WaitAsync(Task<TransactionOutcome> committing, CancellationToken token);

    /// <summary>Commits the participants. Ends when the program may learn the outcome.</summary>
    Task<TransactionOutcome> CommitAsync(IDecider decider);

    /// <summary>Rolls back the participants. Ends when the program may learn the outcome.</summary>
    Task RollBackAsync();

    /// <summary>Deletes the record of a commit that all participants have applied.</summary>
    Task DeleteRecordAsync(DecidingWrite write);
}

/// <summary>Finishes the connections itself, while the program waits.</summary>
/// <param name="commit">The transaction.</param>
/// <param name="id">Its first <see cref="TransactionBuilder.Id"/>.</param>
internal sealed class HostFinisher(ProgramCommitHost commit, string id) : IFinisher
{
    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan PoolerGrace = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan BranchWait = TimeSpan.FromSeconds(1);
    private volatile bool _isWaitingForBranches;

    public bool IsPreparedByDriver => false;

    public string Id => commit.Record.Transaction ?? id;

    public RecordWriteGroups Groups => commit.Client.WriteGroups;

    private ResourceGate Gate => commit.Participants.Gate;

    private bool RequiresLocks => commit.Required.Paths.Count > 0;

    public async Task<TransactionOutcome> WaitAsync(Task<TransactionOutcome> committing, CancellationToken token)
    {
        Gate.Open();
        try
        {
            return await committing.WaitAsync(token).OnPool();
        }
        catch (OperationCanceledException)
            when (_isWaitingForBranches || (commit.HasBegunToCommit && RequiresLocks && !commit.WaitsForParticipants))
        {
            return new TransactionOutcome.Committed(Id);
        }
        finally
        {
            await Gate.CloseAsync().OnPool();
            if (commit.Resources.Any(r => r is IDatabaseResource { HoldsPlace: true }))
            {
                await LeavePoolersAsync(committing).OnPool();
            }
        }
    }

    public async Task<TransactionOutcome> CommitAsync(IDecider decider)
    {
        if (!commit.WaitsForParticipants && !RequiresLocks)
        {
            await commit.FinishAsync(decider).OnPool();
            await (commit is { Caller: null, Calls: { } calls } ? WaitForBranchesAsync(calls) : Task.CompletedTask)
                .OnPool();
        }
        else if (!await CommitEverywhereAsync(decider).OnPool() && commit.WaitsForParticipants)
        {
            return TransactionOutcome.NotApplied(Id, "a participant");
        }

        return new TransactionOutcome.Committed(Id);
    }

    public Task RollBackAsync() => commit.FinishAsync(null);

    public async Task DeleteRecordAsync(DecidingWrite write)
    {
        // A branch's caller, and the next transactions of enlisted grains, wait for the deletion.
        var cleaner = commit.Client.TransactionCleaner;
        if (commit.Caller is { IsAwaited: false }
            || (commit is { Caller: null, Calls: not null } && !commit.Resources.Any(r => r is IOrderingResource)))
        {
            cleaner.Deletions.Add(write.Id);
            return;
        }

        await Groups.Join().OnPool();
        await cleaner.RunAsync(write.Id, (store, record, token) => store.DeleteAsync(record, -1, token)).OnPool();
    }

    /// <summary>Lets the program's next request find its rows. A late service does not change the outcome.</summary>
    private async Task WaitForBranchesAsync(OutgoingCalls calls)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(commit.Disposing);
        ProgramContext.CancelAfter(limit, BranchWait);
        _isWaitingForBranches = true;
        await WaitOutsideOfGroupsAsync(calls, limit.Token).EndedOnPool();
    }

    /// <summary>Waits for the branches. The commit sends no further write, so groups must not wait for it.</summary>
    private async Task WaitOutsideOfGroupsAsync(OutgoingCalls calls, CancellationToken token)
    {
        Groups.EndCommit();
        try
        {
            await calls.WaitUntilAppliedAsync(token).OnPool();
        }
        finally
        {
            Groups.BeginCommit();
        }
    }

    /// <summary>
    /// Makes the connections usable after a wait without an outcome. The commit first gets a moment to finish, because
    /// it may find no place in the pooler afterwards.
    /// </summary>
    private async Task LeavePoolersAsync(Task committing)
    {
        Gate.Open();
        await committing.WaitAsync(PoolerGrace, ProgramContext.Time).EndedOnPool();
        await Gate.CloseAsync().OnPool();
        if (Gate.IsClosed || committing.IsCompleted)
        {
            await Task.WhenAll(commit.Resources.OfType<IDatabaseResource>().Select(r => r.YieldAsync())).OnPool();
        }
    }

    /// <summary>Repeats failed commits of connections, and waits for the branches and the servers.</summary>
    /// <returns>False if some have not finished in time.</returns>
    private async Task<bool> CommitEverywhereAsync(IDecider decider)
    {
        // The disposal ends only the wait for others, which finish by themselves.
        using var limit = new CancellationTokenSource();
        using var otherLimit = CancellationTokenSource.CreateLinkedTokenSource(limit.Token, commit.Disposing);
        ProgramContext.CancelAfter(limit, commit.Timeout);
        try
        {
            await commit.FinishAsync(decider).OnPool();
            for (var pause = MinRetryDelay; !commit.HaveAllCommitted; pause *= pause < MaxRetryDelay / 2 ? 2 : 1)
            {
                await Task.Delay(pause, ProgramContext.Time, limit.Token).OnPool();
                await commit.FinishAsync(decider, limit.Token).OnPool();
            }

            var servers = decider.WaitForServersAsync(otherLimit.Token);
            var services = commit.Calls is { } calls ? WaitOutsideOfGroupsAsync(calls, otherLimit.Token) : null;
            await services.OrCompleted().EndedOnPool();
            var haveApplied = await servers.OnPool();
            var isServiceLate = services?.IsCompletedSuccessfully == false;
            commit.IsOnlyServiceLate = haveApplied && isServiceLate;
            if (!isServiceLate)
            {
                commit.Step(new CommitInput.ServersAnswered(haveApplied));
            }

            if (haveApplied && commit.WaitsForParticipants && decider.MayChangeNodes)
            {
                commit.RefreshReads();
            }

            return haveApplied && !isServiceLate;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return false;
        }
    }
}

/// <summary>
/// In a <c>TransactionScope</c>, Npgsql prepares the connections, and finishes them after it has learned the outcome.
/// So the outcome does not wait for the resources, which only observe that, and repeat what has failed.
/// </summary>
/// <param name="commit">The transaction.</param>
internal sealed class DriverFinisher(ProgramCommitHost commit) : IFinisher
{
    // Long enough for several recovery rounds of the workers.
    private static readonly TimeSpan ScopeLifetime = TimeSpan.FromSeconds(15);

    public bool IsPreparedByDriver => true;

    public string Id => commit.Record.Id ?? string.Empty;

    // Measured: scopes gain nothing from groups, because they wait for the creation of their record.
    public RecordWriteGroups? Groups => null;

    public Task<TransactionOutcome> WaitAsync(Task<TransactionOutcome> committing, CancellationToken token) =>
        committing;

    public Task<TransactionOutcome> CommitAsync(IDecider decider)
    {
        _ = commit.FinishAsync(decider);
        return Task.FromResult<TransactionOutcome>(new TransactionOutcome.Committed(Id));
    }

    public Task RollBackAsync()
    {
        _ = commit.FinishAsync(null);
        return Task.CompletedTask;
    }

    /// <remarks>
    /// It waits, because the scope may have used connections that were not passed to <c>EnlistScopeAsync</c>. While the
    /// record exists, workers can commit their transactions too, in case their own commit fails or the program dies.
    /// </remarks>
    public async Task DeleteRecordAsync(DecidingWrite write)
    {
        var finished = write.Record.WithFinished(write.Record.Databases.Select(d => d.Id)) with
        {
            HasUnlistedDatabases = commit.HasUnlistedDatabases,
        };
        var cleaner = commit.Client.TransactionCleaner;
        await cleaner.RunAsync(write.Id, (store, id, token) => store.ReplaceAsync(id, finished, token)).OnPool();
        await Task.Delay(ScopeLifetime, commit.Client.Time).OnPool();
        if (!commit.HasUnlistedDatabases)
        {
            await cleaner.RunAsync(write.Id, (store, id, token) => store.DeleteAsync(id, -1, token)).OnPool();
        }
    }
}
