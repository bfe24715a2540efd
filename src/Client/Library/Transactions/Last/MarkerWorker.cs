using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Standby;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>A worker's part in a last database: it settles overdue delegations, and deletes markers.</summary>
/// <param name="client">A session in the tree with the records.</param>
/// <param name="database">The database.</param>
/// <param name="logger">Logs settled transactions, and markers that stay.</param>
internal sealed class MarkerWorker(IGrainKeeperClient client, ILastDatabase database, ILogger logger)
{
    private readonly RecordStore _store = new(client);
    private readonly OverdueDelegations _overdue = new();
    private Lineage _lineage;
    private bool _hasReportedKept;

    /// <summary>Follows the other steps of a round. A blocked probe does not stop the others.</summary>
    /// <param name="all">The records of that round.</param>
    /// <param name="ids">The ids of this tree.</param>
    /// <param name="token">Cancels the attempt.</param>
    public async Task RunAsync(List<EnlistedTransaction> all, EnlistedTransactionIds ids, CancellationToken token)
    {
        // A database may have got prepared transactions since a delegation.
        var hasOverdue = _overdue.Note(all.Select(Describe));
        if ((!hasOverdue && database.Prepares != false)
            || await database.Markers.IdentifyAsync(token).OnPool() is not { } own)
        {
            return;
        }

        ExceptionDispatchInfo? problem = null;
        foreach (var delegation in _overdue.FindIn(own))
        {
            try
            {
                Log(delegation, await new LastSettler(client, database.Markers, delegation).RunAsync(false, token)
                    .OnPool());
            }
            catch (Exception e) when (e is not OutOfMemoryException && !token.IsCancellationRequested)
            {
                problem ??= ExceptionDispatchInfo.Capture(e);
            }
        }

        await CleanUpAsync(ids, token).OnPool();
        problem?.Throw();
    }

    private static SeenRecord Describe(EnlistedTransaction t) => new(t.Id, t.State, t.Record, t.Epoch);

    private void Log(Delegation delegation, LastSettlement settled)
    {
        if (settled is { State: SettlementStep.Done, Writes: [var first, ..] })
        {
            logger.LogInformation(
                "Transaction {Id} has got the decision '{Decision}' from {Database}, because its program did not "
                    + "finish it",
                delegation.Marker.Key,
                EnlistedTransactionRecord.Decode(first.Data)?.Decision,
                database.Name);
        }
    }

    private async Task CleanUpAsync(EnlistedTransactionIds ids, CancellationToken token)
    {
        var cleanup = new MarkerCleanup(_lineage);
        while (cleanup.State != CleanupRead.Done)
        {
            cleanup.Step(cleanup.State switch
            {
                CleanupRead.ListingMarkers => new CleanupAnswer.Markers(
                    (await database.Markers.ListAsync(token).OnPool()).Where(each => ids.Contains(each.Key))),
                CleanupRead.CatchingUp => await CatchUpAsync().OnPool(),
                CleanupRead.ListingRecords => new CleanupAnswer.Records(
                    await _store.ListAsync(cancellationToken: token).Select(Describe).ToListAsync(token).OnPool()),
                _ => new CleanupAnswer.LineageRead(await _store.ReadLineageAsync(token).OnPool()),
            });
        }

        _lineage = cleanup.Lineage;
        // After an undeclared rollback, an operator needs the markers that the history lacks.
        foreach (var keys in cleanup.Unneeded.GroupBy(key => ids.FindZxid(key)?.Epoch))
        {
            if (keys.Select(ids.FindZxid).MaxBy(zxid => zxid?.Value) is not { } last
                || !await _store.IsRolledBackAsync(last, token).OnPool())
            {
                await database.Markers.DeleteAsync([.. keys], token).OnPool();
            }
        }

        if (cleanup.Kept > 0 && !_hasReportedKept)
        {
            _hasReportedKept = true;
            logger.LogInformation(
                "{Count} rows of {Table} in {Database} precede a promotion or restore, and stay for an operator: see "
                    + "docs/use/transactions-in-doubt.md",
                cleanup.Kept,
                DecisionTables.Decisions,
                database.Name);
        }

        async Task<CleanupAnswer> CatchUpAsync()
        {
            await _store.ReadIdsAsync(token).OnPool();
            return new CleanupAnswer.CaughtUp();
        }
    }
}
