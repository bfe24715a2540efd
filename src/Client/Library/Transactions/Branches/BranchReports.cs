using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// How a caller learns that a branch has committed: by its <see cref="CommitReport"/>, or else by the deletion of its
/// record. Thread-safe.
/// </summary>
/// <param name="client">The session.</param>
internal sealed class BranchReports(GrainKeeperClient client)
{
    private const string Subscription = $"{RecordStore.Root}/{CommitReport.Subscription}";
    private const int None = -1;

    // After this many reports in a row, a wait postpones its watch. Beside older services it rarely does.
    private const int MinReportsInRow = 16;

    private static readonly TimeSpan WatchDelay = TimeSpan.FromMilliseconds(50);

    // Only the session's scheduler uses it.
    private int _reportsInRow;

    // The session's generation in which it has subscribed.
    private int _subscribed = None;

    /// <summary>Returns the session to which a caller's branches report; null if it accepts no reports.</summary>
    /// <param name="owner">The owner of the caller's record.</param>
    public static long? FindReceiver(NodeData owner) =>
        owner.Data.Span.SequenceEqual(CommitReport.Accepted.Span) ? owner.Stat.EphemeralOwner : null;

    /// <summary>Begins to subscribe to reports, once for each session. A reconnect restores the watch.</summary>
    public void Subscribe()
    {
        var generation = client.Session.Generation;
        if (Interlocked.Exchange(ref _subscribed, generation) != generation)
        {
            _ = SubscribeAsync();
        }
    }

    /// <summary>Reports the commit of a branch, and deletes its record. Never throws.</summary>
    /// <param name="receiver">See <see cref="FindReceiver"/>.</param>
    /// <param name="record">The branch's record.</param>
    /// <param name="mayWait">See <see cref="CommitEffect.DeleteRecord.MayWait"/>.</param>
    public async Task ReportAndDeleteAsync(long receiver, string record, bool mayWait)
    {
        // The disposal of the client sends the waiting deletions, so this one joins them before the answer.
        var (sending, deletions) = (TrySendAsync(receiver, record), client.TransactionCleaner.Deletions);
        deletions.Add(record);
        if (!mayWait || !await sending.OnPool())
        {
            await deletions.FlushAsync().OnPool();
        }
    }

    /// <summary>After a commit: waits until the databases of a branch show it.</summary>
    public Task WaitAsync(string record, CancellationToken token)
    {
        var (path, reported) = (RecordStore.PathOf(record), client.Session.ReportedCommits);
        return RecipeCall.RunAsync(client, null, path, LearnAsync, token);

        async Task LearnAsync(RecipeCall call)
        {
            if (_reportsInRow == MinReportsInRow && !reported.Contains(path))
            {
                // A clock of the program may stand still.
                using var timer = call.Session.Scheduler.Adopt(ProgramContext.Time)
                    .CreateTimer(_ => call.Signal(), null, WatchDelay, Timeout.InfiniteTimeSpan);
                call.Watch(ClientWatchKind.Data, path);
                await call.ChangedAsync().ConfigureAwait(true);
            }

            await FollowAsync(call).ConfigureAwait(true);
            _reportsInRow = reported.Contains(path) ? Math.Min(_reportsInRow + 1, MinReportsInRow) : 0;
        }

        // A report wakes the watch. It may also arrive during the read.
        async Task FollowAsync(RecipeCall call)
        {
            while (!reported.Contains(path) && await call.GetAsync(path, watch: true).ConfigureAwait(true) is { } node
                && !reported.Contains(path)
                && EnlistedTransactionRecord.Decode(node.Data.Span)?.Unfinished.Any() != false)
            {
                if (await call.DeletedOrChangedAsync().ConfigureAwait(true))
                {
                    return;
                }
            }
        }
    }

    private static void Ignore(WatchEventType type)
    {
    }

    /// <summary>Returns whether the servers pass the report on.</summary>
    private async Task<bool> TrySendAsync(long receiver, string record)
    {
        var path = RecordStore.PathOf(record);
        var body = new CommitReport(receiver, client.Session.Chroot.ToServer(path)).ToSync();
        try
        {
            // A server without the extension answers with the path of the sync.
            return await client.Session.Enqueue(
                new PendingRequest<bool>(OpCode.Sync, body, path, static (ref reader) => reader.Remaining == 0)
                {
                    IsInternal = true, Accepted = ErrorCode.NoWatcher,
                }).OnPool();
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            return false;
        }
    }

    private async Task SubscribeAsync()
    {
        try
        {
            await RecipeCall.RunAsync(client, null, Subscription, WatchAsync, CancellationToken.None).OnPool();
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            // The next transaction tries again.
            Volatile.Write(ref _subscribed, None);
        }

        static async Task WatchAsync(RecipeCall call)
        {
            await call.StatAsync(Subscription, watch: true).ConfigureAwait(true);
            call.Session.Watches.AddSignal(ClientWatchKind.Exist, Subscription, Ignore);
        }
    }
}
