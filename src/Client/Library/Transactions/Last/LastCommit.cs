using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>Answers the requests of a <see cref="ProgramCommit"/> that concern its last database.</summary>
/// <param name="commit">The transaction.</param>
/// <param name="resource">The connection to that database.</param>
internal sealed class LastCommit(ProgramCommitHost commit, ILastResource resource)
{
    private const string Remedy = "In PostgreSQL, max_prepared_transactions above 0 removes this limit";
    private const int PublishDelay = 100;
    private CommitEffect.Publish? _unpublished;
    private HeldMarker? _marker;
    private Task? _ending;

    public ILastResource Resource => resource;

    /// <summary>See <see cref="CommitInput.Prepared.MarkedIn"/>.</summary>
    public DecidingDatabase? MarkedIn => _marker?.Database;

    /// <summary>Explains <see cref="CommitInput.Commit.MisusesLast"/>.</summary>
    public Answer Refuse()
    {
        var reason = commit.Resources.Where(EnlistedResources.IsLast).Skip(1).FirstOrDefault() is { } other
            ? $"only one connection of a transaction may lack prepared transactions, but one to {other.Name} lacks "
                + $"them too: use one connection or context. {Remedy}"
            : "it has no prepared transactions, so it cannot commit together with nodes, a required lock, or the "
                + $"servers' participants: write nodes in AfterCommit, and lock rows instead. {Remedy}";
        return Answer.Refused(
            [new TransactionNo(resource.Name, reason) { Cause = NoVoteCause.Refusal }],
            new NotSupportedException(reason));
    }

    /// <summary>Replaces the prepare.</summary>
    public async Task MarkAsync(string id, CancellationToken token) =>
        _marker = await resource.MarkAsync(new(id, commit.Record.Created.Epoch.Value), commit, token).OnPool();

    /// <summary>Answers <see cref="CommitEffect.CommitLast"/>.</summary>
    public async Task<Answer> CommitAsync()
    {
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, commit.Timeout);
        try
        {
            return await resource.CommitAloneAsync(limit.Token).OnPool()
                ? new(new CommitInput.Decided(), $"{resource.Name} has committed, but the servers do not state that")
                : Unanswered(new(resource.Name, "the synchronous standby has not confirmed the commit"), null);
        }
        catch (OperationCanceledException)
        {
            var time = $"{commit.Timeout.TotalSeconds:0.###} s (TransactionSettings.Timeout)";
            return Unanswered(new(resource.Name, $"the commit was not answered within {time}"), null);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            var (no, cause) = commit.Participants.Explain(resource, e);
            return Unanswered(no, cause);
        }

        static Answer Unanswered(TransactionNo no, Exception? cause) =>
            new(new CommitInput.Unanswered(MayBeLocked: false), $"{no.Participant}: {no.Reason}")
            {
                Votes = [no],
                Cause = cause,
            };
    }

    /// <summary>Ends the local transaction, once. Never throws, because nothing is prepared.</summary>
    public Task EndAsync() => _ending ??= RollBackAsync();

    /// <summary>Answers <see cref="CommitEffect.Publish"/> as a request.</summary>
    public async Task<CommitInput> PublishAsync(CommitEffect.Publish request)
    {
        var writing = LastSettler.TryWriteAsync(commit.Client, request.Writes, CancellationToken.None);
        await writing.EndedOnPool();
        return writing is { IsCompletedSuccessfully: true, Result: true }
            ? new CommitInput.Decided()
            : new CommitInput.Unanswered(MayBeLocked: false);
    }

    /// <summary>Carries it out as a change. If that fails too, a worker settles the records.</summary>
    /// <remarks>Without a branch that waits for it, it shares a round of proposals with the deletion.</remarks>
    public async Task PublishLaterAsync(CommitEffect.Publish change)
    {
        _unpublished = change;
        await (change.Writes is [_] ? ProgramContext.DelayAsync(PublishDelay, default) : Task.CompletedTask).OnPool();
        PublishNow();
    }

    /// <summary>Sends that change with the next group, unless that has happened.</summary>
    public void PublishNow()
    {
        if (Interlocked.Exchange(ref _unpublished, null) is { } change)
        {
            _ = commit.Client.TransactionCleaner.TrackAsync(() => PublishOrSettleAsync(change));
        }
    }

    /// <summary>Answers <see cref="CommitEffect.Settle"/>. Retries until the transaction's timeout expires.</summary>
    public Task<CommitInput> SettleAsync(CommitEffect.Settle request) =>
        OwnerDeletion.RepeatAsync(commit, mayBeLocked: false, async (session, token) =>
        {
            var settler = new LastSettler(session, _marker!.Store, request.Delegation);
            var settled = await settler.RunAsync(request.HasCommitted, token).OnPool();
            return settled.State == SettlementStep.Done ? new CommitInput.Settled() : null;
        });

    /// <summary>Logs <see cref="ProgramCommit.IsContradicted"/>.</summary>
    public void ReportContradiction() => commit.Logger?.LogError(
        "Transaction {Id} has committed in {Database}, but its record states an abort. An operator has aborted it, or "
            + "a copy of that database has the same address: delete row 1 of {Table} in the copy. Compare the data of "
            + "all participants, and repair them",
        commit.Id,
        resource.Name,
        DecisionTables.Identity);

    private async Task PublishOrSettleAsync(CommitEffect.Publish change)
    {
        await (change.Writes is [_] ? commit.Groups?.Join() : null).OrCompleted().OnPool();
        if (await PublishAsync(change).OnPool() is CommitInput.Decided)
        {
            return;
        }

        var settling = new LastSettler(commit.Client, _marker!.Store, change.Delegation)
            .RunAsync(hasCommitted: true, CancellationToken.None);
        await settling.EndedOnPool();
        if (settling is { IsCompletedSuccessfully: true, Result.IsContradicted: true })
        {
            ReportContradiction();
        }
    }

    private async Task RollBackAsync()
    {
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, commit.Timeout);
        try
        {
            await resource.RollbackAsync(null, limit.Token).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            await resource.CloseAsync().EndedOnPool();
        }
    }
}
