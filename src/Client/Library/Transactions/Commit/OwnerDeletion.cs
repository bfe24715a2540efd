using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>Prevents a deciding write that may still be on its way, or reads that it was applied.</summary>
internal static class OwnerDeletion
{
    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromSeconds(1);

    // How long the disposal of a transaction without locks waits for an outcome that is being read.
    private static readonly TimeSpan DisposalWait = TimeSpan.FromSeconds(3);

    /// <summary>Answers <see cref="CommitEffect.Resolve"/>. Retries until the transaction's timeout expires.</summary>
    public static Task<CommitInput> ResolveAsync(ProgramCommitHost commit, bool mayBeLocked) => RepeatAsync(
        commit, mayBeLocked, (session, token) => ReadAsync(session.EnlistedTransactions, commit.Record, token));

    /// <summary>Repeats an attempt that throws or returns null, in a session that works, until that timeout.</summary>
    public static async Task<CommitInput> RepeatAsync(
        ProgramCommitHost commit,
        bool mayBeLocked,
        Func<GrainKeeperClient, CancellationToken, Task<CommitInput?>> attempt)
    {
        // Without the outcome, the connections stay prepared, and a required lock blocked, until a worker runs.
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, commit.Timeout);
        using var disposal = commit.Required.Paths.Count > 0 || commit.Timeout < DisposalWait
            ? default
            : commit.Disposing.UnsafeRegister(_ => ProgramContext.CancelAfter(limit, DisposalWait), null);
        GrainKeeperClient? other = null;
        try
        {
            for (var pause = MinRetryDelay; ; pause = pause * 2 < MaxRetryDelay ? pause * 2 : MaxRetryDelay)
            {
                try
                {
                    if (other is null && (mayBeLocked || commit.Client.IsSessionEnded))
                    {
                        other = await commit.Client.ReopenAsync(limit.Token).OnPool();
                    }

                    if (await attempt(other ?? commit.Client, limit.Token).OnPool() is { } answer)
                    {
                        return answer;
                    }
                }
                catch (Exception e) when (e is not OutOfMemoryException)
                {
                    limit.Token.ThrowIfCancellationRequested();
                }

                await Task.Delay(pause, ProgramContext.Time, limit.Token).OnPool();
            }
        }
        catch (OperationCanceledException)
        {
            return new CommitInput.TimedOut();
        }
        finally
        {
            await (other?.DisposeAsync() ?? ValueTask.CompletedTask).OnPool();

            // Another session may have read the outcome.
            commit.Client.Session.FreshReads.Mark();
        }
    }

    private static async Task<CommitInput?> ReadAsync(
        RecordStore store, RecordWriter record, CancellationToken token)
    {
        var reads = new OutcomeReads(record.WasAhead);
        while (reads.Result is null)
        {
            reads.Step(reads.State switch
            {
                OutcomeRead.DeletingOwner =>
                    new OutcomeAnswer.OwnerDeleted(await store.DeleteOwnerAsync(record.Id!, token).OnPool()),
                OutcomeRead.ReadingRecord when await store.ReadAsync(record.Id!, token).OnPool() is var found =>
                    new OutcomeAnswer.RecordRead(found?.State, found?.Record.Decision),
                OutcomeRead.ReadingLineage =>
                    new OutcomeAnswer.LineageRead(await store.ReadLineageAsync(token).OnPool()),
                _ => new OutcomeAnswer.HistoryAnswered(await store.IsRolledBackAsync(record.Created, token).OnPool()),
            });
        }

        return reads.Result;
    }
}
