using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>A way in which the deciding write of a <see cref="ProgramCommitHost"/> reaches the tree.</summary>
internal interface IDecider
{
    Decider Kind { get; }

    /// <summary>Whether the program may have added operations on nodes, which its next reads must show.</summary>
    bool MayChangeNodes => true;

    /// <summary>Waits for a good moment to decide. Until then, the disposal still aborts the transaction.</summary>
    Task WaitForTurnAsync(ProgramCommitHost commit) => Task.CompletedTask;

    /// <summary>Sends the write, or passes it on, and reports the result. An exception counts as no answer.</summary>
    Task<Answer> DecideAsync(ProgramCommitHost commit, CommitEffect.Decide request);

    /// <summary>After a commit: returns whether the servers' participants apply it in time.</summary>
    Task<bool> WaitForServersAsync(CancellationToken token) => Task.FromResult(true);

    /// <summary>Returns the operations of a write: its own record first, and those of the branches last.</summary>
    protected static TreeOperation[] OperationsOf(
        ProgramCommitHost commit, DecidingWrite write, IEnumerable<TreeOperation> others) =>
    [
        .. RecordStore.CommitEncoded(write.Id, write.Parts[0].Data, commit.Record.Version),
        .. others,
        .. write.Parts.Skip(1).SelectMany(branch => RecordStore.CommitEncoded(branch.Id, branch.Data)),
    ];
}

/// <summary>Decides by one multi: the fastest way, if the session's tree is the only other participant.</summary>
/// <param name="operations">The program's operations in that tree.</param>
internal sealed class MultiDecider(IReadOnlyList<TreeOperation> operations) : IDecider
{
    public Decider Kind => Decider.Program;

    public bool MayChangeNodes => operations.Count > 0;

    public Task WaitForTurnAsync(ProgramCommitHost commit) =>
        commit.Groups is { } groups ? groups.Block(groups.Join()) : Task.CompletedTask;

    public async Task<Answer> DecideAsync(ProgramCommitHost commit, CommitEffect.Decide request)
    {
        var all = IDecider.OperationsOf(commit, request.Write, [.. commit.Required.Decide(null), .. operations]);
        try
        {
            var result = await commit.Client.TryMultiAsync(all).OnPool();
            return result.Succeeded
                ? new(new CommitInput.Decided { Versions = request.Write.Delegates ? VersionsOf(result) : [] })
                : Answer.Refused(commit, result, all, request.Write.Parts.Skip(1));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return new(new CommitInput.Unanswered(MayBeLocked: false), e.Message) { Cause = e };
        }
    }

    // A delegation has two operations for each record, and no others.
    private static int[] VersionsOf(MultiResult result) =>
        [.. result.Results.Where((_, i) => i % 2 == 1).Select(each => each.Stat!.Value.Version)];
}

/// <summary>Decides as a part of a transaction that the servers coordinate.</summary>
/// <param name="operations">The program's operations in the session's tree.</param>
/// <param name="submit">Runs the given operations in that tree together with the other participants.</param>
/// <param name="wait">See <see cref="IDecider.WaitForServersAsync"/>.</param>
internal sealed class ServerDecider(
    IReadOnlyList<TreeOperation> operations,
    Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>> submit,
    Func<CancellationToken, Task<bool>> wait) : IDecider
{
    public Decider Kind => Decider.Servers;

    public async Task<Answer> DecideAsync(ProgramCommitHost commit, CommitEffect.Decide request)
    {
        var all = IDecider.OperationsOf(commit, request.Write, [.. commit.Required.Decide(commit.Id), .. operations]);
        try
        {
            return await submit(all).OnPool() switch
            {
                TransactionOutcome.Aborted aborted => Explain(aborted, request.Write),
                TransactionOutcome.InDoubt doubt => new(new CommitInput.TimedOut()) { Reported = doubt },

                // The record shows whether these operations were committed, or those of another process.
                _ => new(
                    new CommitInput.Unanswered(MayBeLocked: false),
                    "another process has committed the transaction's ticket with other operations"),
            };
        }
        catch (TransactionRefusedException e)
        {
            // An earlier submission, whose outcome was in doubt, may have committed, or may still run.
            return new(new CommitInput.Unanswered(MayBeLocked: request.IsRepeated), e.Message) { Rejection = e };
        }
    }

    public Task<bool> WaitForServersAsync(CancellationToken token) => wait(token);

    private static Answer Explain(TransactionOutcome.Aborted aborted, DecidingWrite write) =>
        aborted.Votes.Where(v => NoVoteCodec.ReadError(v) == ErrorCode.NoNode)
            .Select(v => Answer.FindEndedBranch(write.Parts.Skip(1), v.Reason)).OfType<TransactionNo>().ToList()
            is [_, ..] ended
            ? Answer.Refused(ended)
            : Answer.Refused(aborted.Votes) with { Reported = aborted };
}

/// <summary>Sends a branch's part of the write to its caller, as its vote.</summary>
/// <param name="vote">
/// Receives the vote of the branch and those of its calls, and ends when the branch should resolve. Returns whether a
/// transaction of the servers may lock the owner.
/// </param>
internal sealed class CallerDecider(Func<IReadOnlyList<BranchVote>, Task<bool>> vote) : IDecider
{
    public Decider Kind => Decider.Caller;

    public async Task<Answer> DecideAsync(ProgramCommitHost commit, CommitEffect.Decide request)
    {
        // A waiting branch sends no write, so groups must not wait for it.
        commit.Groups?.EndCommit();
        bool mayBeLocked, isCommitted;
        try
        {
            BranchVote[] votes = [.. request.Write.Parts.Select(p => new BranchVote(p.Id, p.Data))];
            votes[0] = votes[0] with { Content = request.Write.Record };
            mayBeLocked = await vote(votes).OnPool();
            isCommitted = !mayBeLocked && await IsCommittedAsync(commit, request.Write.Id).OnPool();
        }
        finally
        {
            commit.Groups?.BeginCommit();
        }

        return isCommitted
            ? new(new CommitInput.Decided())
            : new(new CommitInput.Unanswered(mayBeLocked), "the caller has not committed this branch");
    }

    /// <summary>A commit is final, so a local read can prove it.</summary>
    private static async Task<bool> IsCommittedAsync(ProgramCommitHost commit, string id)
    {
        var client = commit.Client;
        if (client.State != ClientState.Connected)
        {
            return false;
        }

        var reading = client.EnlistedTransactions.ReadAsync([id], ReadConsistency.Sequential, CancellationToken.None);
        await reading.EndedOnPool();
        var state = reading.IsCompletedSuccessfully ? (await reading.OnPool()).GetValueOrDefault(id)?.State : null;
        return state == EnlistedTransactionState.Committed
            || (state == EnlistedTransactionState.Deciding && await FollowLastAsync(commit, id).OnPool());
    }

    /// <summary>Waits while the caller's last database decides. Returns whether the record then says commit.</summary>
    private static async Task<bool> FollowLastAsync(ProgramCommitHost commit, string id)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(commit.Client.Branches.Stopping);
        ProgramContext.CancelAfter(limit, commit.Timeout);
        var path = RecordStore.PathOf(id);
        var watching = RecipeCall.RunAsync(commit.Client, null, path, WatchAsync, limit.Token);
        await watching.EndedOnPool();
        return watching is { IsCompletedSuccessfully: true, Result: EnlistedTransactionRecord.Commit };

        async Task<string?> WatchAsync(RecipeCall call)
        {
            while (await call.GetAsync(path, watch: true).ConfigureAwait(true) is { } node)
            {
                var decision = EnlistedTransactionRecord.Decode(node.Data.Span)?.Decision;
                if (decision != EnlistedTransactionRecord.Last)
                {
                    return decision;
                }

                await call.ChangedAsync().ConfigureAwait(true);
            }

            return null;
        }
    }
}
