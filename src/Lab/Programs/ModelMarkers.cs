using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// Hosts the cores that use the markers of a last database, as the client's <c>LastSettler</c> and <c>MarkerWorker</c>
/// do.
/// </summary>
/// <param name="process">A program, or the worker.</param>
/// <param name="database">The database.</param>
internal sealed class ModelMarkers(ModelProcess process, ModelLastDatabase database)
{
    private readonly OverdueDelegations _overdue = new();
    private string[] _deciding = [];
    private Lineage _lineage;

    private ModelTree Tree => process.World.Tree;

    /// <summary>Makes one attempt. Returns its final state, or null after a failed request.</summary>
    public async Pending<SettlementStep?> SettleAsync(ModelStore store, Delegation delegation, bool hasCommitted)
    {
        var core = new LastSettlement(hasCommitted);
        while (core.State is not (SettlementStep.Done or SettlementStep.Blocked))
        {
            SettlementAnswer? answer = core.State switch
            {
                SettlementStep.ReadingMarker
                    when await process.CallAsync(database.ReadMarker(delegation.Marker.Key)) is (true, var commits) =>
                    new SettlementAnswer.MarkerRead(commits),
                SettlementStep.InsertingAbort => await InsertAsync(delegation.Marker),
                SettlementStep.ReadingRecords
                    when await store.CallAsync(Tree.ReadWithLineage(delegation.Records)) is (true, var read) => read,
                SettlementStep.Writing when await store.CallAsync(Tree.Settle(core.Writes)) is (true, var isWritten) =>
                    new SettlementAnswer.Written(isWritten),
                _ => null,
            };
            if (answer is null)
            {
                return null;
            }

            core.Step(answer);
        }

        return core.State;
    }

    /// <summary>Ends a worker's round. Returns whether the next one would only repeat it.</summary>
    /// <param name="all">The records of that round.</param>
    public async Pending<bool> RecoverAsync(IReadOnlyList<FoundRecord> all)
    {
        string[] deciding = [.. all.Where(f => f.State == EnlistedTransactionState.Deciding).Select(f => f.Id)];
        (var isSettled, _deciding) = (!deciding.Except(_deciding).Any(), deciding);
        _overdue.Note(all.Select(found => found.Seen));
        var store = new ModelStore(process, null);
        foreach (var delegation in _overdue.FindIn(database.Identity))
        {
            isSettled &= await SettleAsync(store, delegation, hasCommitted: false) is not null;
        }

        return await CleanUpAsync(store) && isSettled;
    }

    private async Pending<SettlementAnswer> InsertAsync(Marker marker)
    {
        // A blocked probe waits for a change, so an insert without an answer makes the next round necessary.
        if (!(await process.CallAsync(database.InsertAbort(marker))).IsAnswered)
        {
            process.World.NoteChange();
        }

        return new SettlementAnswer.InsertEnded();
    }

    /// <summary>Returns false after a failure.</summary>
    private async Pending<bool> CleanUpAsync(ModelStore store)
    {
        var cleanup = new MarkerCleanup(_lineage);
        while (cleanup.State != CleanupRead.Done)
        {
            CleanupAnswer? answer = cleanup.State switch
            {
                CleanupRead.ListingMarkers when await process.CallAsync(database.ListMarkers()) is (true, var all) =>
                    new CleanupAnswer.Markers(all),

                // This tree has no stale reads.
                CleanupRead.CatchingUp => new CleanupAnswer.CaughtUp(),
                CleanupRead.ListingRecords when await store.ReadAsync(null) is { } found =>
                    new CleanupAnswer.Records([.. found.Select(each => each.Seen)]),
                CleanupRead.ReadingLineage when await store.CallAsync(Tree.ReadLineage()) is (true, var lineage) =>
                    new CleanupAnswer.LineageRead(lineage),
                _ => null,
            };
            if (answer is null)
            {
                return false;
            }

            cleanup.Step(answer);
        }

        _lineage = cleanup.Lineage;
        return cleanup.Unneeded is [] || (await process.CallAsync(database.DeleteMarkers(cleanup.Unneeded))).IsAnswered;
    }
}
