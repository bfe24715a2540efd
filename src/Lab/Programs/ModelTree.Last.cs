using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Lab.Programs;

/// <content>The requests for records whose decision a last database makes.</content>
internal sealed partial class ModelTree
{
    /// <summary>Whether a promotion may have lost the records of an epoch.</summary>
    public bool MayHaveLost(int epoch) => _lineage.MayHaveLost(epoch);

    /// <summary>Completes when a record no longer says <c>last</c>, as a watch of that node does.</summary>
    public async Pending<bool> WatchOutcomeAsync(string id)
    {
        while (Find(id)?.Record.Decision == EnlistedTransactionRecord.Last)
        {
            await World.NextChange;
        }

        return true;
    }

    public Request<SettlementAnswer.RecordsRead> ReadWithLineage(IReadOnlyList<string> ids) => new(
        this,
        $"read {string.Join(", ", ids)} and the lineage",
        () => new(
            [.. Records.Where(r => ids.Contains(r.Id))
                .Select(r => new VersionedRecord(r.Id, r.Record.Encode(), r.Version, r.Created.Epoch.Value))],
            _lineage),
        read => $"{read.Found.Count} records, {(read.Lineage == default ? "no loss" : "a loss")}",
        IsRead: true);

    /// <summary>Replaces records, unless one has another version. All or nothing.</summary>
    public Request<bool> Settle(IReadOnlyList<VersionedRecord> writes)
    {
        List<(string Id, EnlistedTransactionRecord Record)> records =
            [.. writes.Select(each => (each.Id, EnlistedTransactionRecord.Decode(each.Data)!))];
        return Change($"write {string.Join(", ", records.Select(r => $"{r.Id}: {r.Record.Decision}"))}", () =>
        {
            if (writes.Any(each => Find(each.Id)?.Version != each.Version))
            {
                return false;
            }

            records.ForEach(each => World.Checker.OnSettled(World[each.Id], each.Record.Decision));
            WriteAll(records);
            return true;
        });
    }
}
