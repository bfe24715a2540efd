using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>Collects the votes of a <see cref="ProgramCommitHost"/>: of its resources and open branches.</summary>
internal static class Preparation
{
    /// <summary>Answers <see cref="CommitEffect.Prepare"/>.</summary>
    public static async Task<Answer> RunAsync(ProgramCommitHost commit, CommitEffect.Prepare request, IDecider decider)
    {
        var asking = request.Open is [] ? null : AskOpenBranchesAsync(commit, request);
        var votes = await commit.Participants.PrepareAsync(request.Id).OnPool();
        var (open, refusal) = asking is null ? ([], null) : await asking.OnPool();
        var refusals = refusal is null ? votes.Refusals : [.. votes.Refusals, refusal];
        if (refusals is [] && await FindObjectionAsync(commit).OnPool() is { } objection)
        {
            refusals = [new TransactionNo("the scope", objection)];
        }

        if (refusals is not [])
        {
            return Answer.Refused(refusals, votes.Cause);
        }

        await decider.WaitForTurnAsync(commit).OnPool();
        var epoch = new Zxid(commit.Client.LastZxid).Epoch;
        var readers = commit.Resources.Index().Where(each => each.Item is IConnectionResource { HasOnlyRead: true });
        var prepared = new CommitInput.Prepared(votes.Xids, commit.HasUnlistedDatabases, epoch)
        {
            Votes = open,
            MarkedIn = commit.Last?.MarkedIn,
            Readers = [.. readers.Select(each => each.Index)],
        };
        return new(prepared) { Votes = [] };
    }

    private static async Task<(IReadOnlyList<CommittedRecord> Votes, TransactionNo? No)> AskOpenBranchesAsync(
        ProgramCommitHost commit, CommitEffect.Prepare request)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(commit.Disposing);
        ProgramContext.CancelAfter(limit, commit.Timeout);
        var caller = commit.Caller?.Record ?? request.Id;
        var all = await Task.WhenAll(request.Open.Select(AskAsync)).OnPool();
        return (
            [.. all.SelectMany(each => each.Votes).Select(vote => new CommittedRecord(vote.Record, vote.Committed))],
            all.Select(each => each.No).FirstOrDefault(no => no is not null));

        async Task<(BranchVote[] Votes, TransactionNo? No)> AskAsync(CountedCalls calls)
        {
            try
            {
                return await commit.Calls!.PrepareAsync(calls, caller, limit.Token).OnPool() is { } votes
                    ? (votes, null)
                    : Refuse($"{BranchRun.EndedEarly}. Or it could not prepare, or undo a failed call: see its log");
            }
            catch (OperationCanceledException)
            {
                return Refuse(commit.Participants.DescribeCancellation());
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                return Refuse(e.Message, e.IsTransient ? NoVoteCause.Other : NoVoteCause.Refusal);
            }

            (BranchVote[], TransactionNo?) Refuse(string reason, NoVoteCause cause = NoVoteCause.Other) =>
                ([], new TransactionNo("branch " + calls.Record, reason) { Cause = cause });
        }
    }

    private static async Task<string?> FindObjectionAsync(ProgramCommitHost commit)
    {
        if (commit.CheckPrepared is not { } check)
        {
            return null;
        }

        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, commit.Timeout);
        try
        {
            return await check(limit.Token).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return e.Message;
        }
    }
}
