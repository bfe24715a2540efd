using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Client.Transactions;

/// <summary>Hosts a <see cref="LastSettlement"/>, for the program or for a worker.</summary>
/// <param name="client">A session in the tree with the records.</param>
/// <param name="markers">The last database.</param>
/// <param name="delegation">The transaction.</param>
internal sealed class LastSettler(IGrainKeeperClient client, IMarkerStore markers, Delegation delegation)
{
    private Exception? _refusal;

    /// <summary>Writes records, all or none. Returns false if one has changed, or has been deleted.</summary>
    public static async Task<bool> TryWriteAsync(
        IGrainKeeperClient client, IEnumerable<VersionedRecord> records, CancellationToken token)
    {
        var writes = records.Select(r => new TreeOperation.SetData(RecordStore.PathOf(r.Id), r.Data, r.Version));
        var result = await client.TryMultiAsync([.. writes], token).OnPool();
        var error = result.Succeeded ? ErrorCode.Ok : result.Results[result.FailedAt].Error;
        return error is ErrorCode.Ok or ErrorCode.BadVersion or ErrorCode.NoNode
            ? result.Succeeded
            : throw RecordStore.Failure(error, "write a record in");
    }

    /// <summary>Makes one attempt, and returns its core in a final state.</summary>
    /// <param name="hasCommitted">See <see cref="LastSettlement"/>.</param>
    /// <param name="token">Cancels the attempt.</param>
    /// <exception cref="InvalidOperationException">The probe has found no marker, and could not insert one.</exception>
    public async Task<LastSettlement> RunAsync(bool hasCommitted, CancellationToken token)
    {
        var core = new LastSettlement(hasCommitted);
        while (core.State is not (SettlementStep.Done or SettlementStep.Blocked))
        {
            core.Step(core.State switch
            {
                SettlementStep.ReadingMarker =>
                    new SettlementAnswer.MarkerRead(await markers.ReadAsync(delegation, token).OnPool()),
                SettlementStep.InsertingAbort => await InsertAsync(token).OnPool(),
                SettlementStep.ReadingRecords => await ReadAsync(token).OnPool(),
                _ => new SettlementAnswer.Written(await TryWriteAsync(client, core.Writes, token).OnPool()),
            });
        }

        return core is { State: SettlementStep.Blocked, Writes: [] } && _refusal is { } refusal
            ? throw new InvalidOperationException(
                $"the marker of {delegation.Marker.Key} is missing, and cannot be inserted ({refusal.Message}). If its "
                    + "program is suspended, end its connection",
                refusal)
            : core;
    }

    private async Task<SettlementAnswer> InsertAsync(CancellationToken token)
    {
        try
        {
            await markers.InsertAbortAsync(delegation, token).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException && !token.IsCancellationRequested)
        {
            _refusal = e;
        }

        return new SettlementAnswer.InsertEnded();
    }

    private async Task<SettlementAnswer> ReadAsync(CancellationToken token)
    {
        var paths = delegation.Records.Select(RecordStore.PathOf).Append(Lineage.Path);
        var read = await client
            .ReadManyAsync([.. paths.Select(path => new TreeRead.Data(path))], ReadConsistency.Linearizable, token)
            .OnPool();
        if (read.Select(each => each.Error).FirstOrDefault(e => e is not (ErrorCode.Ok or ErrorCode.NoNode))
            is not ErrorCode.Ok and var error)
        {
            throw RecordStore.Failure(error, "read the records in");
        }

        var found = delegation.Records.Zip(read, (id, each) => each.Node is { } node
            ? new VersionedRecord(id, node.Data.ToArray(), node.Stat.Version, new Zxid(node.Stat.Czxid).Epoch.Value)
            : null);
        var lineage = read[^1].Node is { } last ? Lineage.Decode(last.Data.Span) ?? default : default;
        return new SettlementAnswer.RecordsRead([.. found.OfType<VersionedRecord>()], lineage);
    }
}
