using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Lab.Programs;

/// <summary>The requests of the client's <c>RecordStore</c> that take several steps.</summary>
/// <param name="process">Sends them.</param>
/// <param name="session">Null for a session that is replaced when it ends.</param>
internal sealed class ModelStore(ModelProcess process, ModelSession? session)
{
    public ModelTree Tree => process.World.Tree;

    public Pending<Reply<T>> CallAsync<T>(Request<T> request) => process.CallAsync(request, session);

    /// <summary>Reads some records, or all, and then the lineage if it matters. Null after a failure.</summary>
    public async Pending<FoundRecord[]?> ReadAsync(string[]? ids)
    {
        if (await CallAsync(Tree.Read(ids)) is not (true, var nodes))
        {
            return null;
        }

        FoundRecord[] found = [.. nodes.Select(n => FoundRecord.Of(n, default))];
        if (!Array.Exists(found, f => f is { State: EnlistedTransactionState.Aborted, Record.Decision: null }))
        {
            return found;
        }

        return await CallAsync(Tree.ReadLineage()) is (true, var lineage)
            ? [.. nodes.Select(n => FoundRecord.Of(n, lineage))]
            : null;
    }

    /// <summary>Deletes the owner, or else reads the record. The state is null without a record.</summary>
    public async Pending<Reply<EnlistedTransactionState?>> EndAsync(string id) =>
        await CallAsync(Tree.DeleteOwner(id)) switch
        {
            (true, true) => new(true, EnlistedTransactionState.Aborted),
            (true, false) when await ReadAsync([id]) is { } found => new(true, found.FirstOrDefault()?.State),
            _ => default,
        };

    /// <summary>Returns false if that must be repeated.</summary>
    public async Pending<bool> MarkFinishedAsync(string id, IReadOnlyList<string> databases)
    {
        var found = await ReadAsync([id]);
        return found is [{ State: EnlistedTransactionState.Committed } committed]
            ? (await WriteAsync(committed, committed.Record.WithFinished(databases), "finished databases")).Value
            : found is not null;
    }

    /// <summary>Notes that a transaction waits for an operator. Returns false after a failure.</summary>
    public async Pending<bool> MarkInDoubtAsync(string id, FoundRecord? found, string database) =>
        (found?.Record ?? new()).WithDoubtIn(new(database, database)) is not { } record
        || (found is null
            ? (await CallAsync(Tree.Create(id, record, null))).IsAnswered
            : (await WriteAsync(found, record, "in doubt")).IsAnswered);

    public Pending<Reply<bool>> WriteAsync(FoundRecord found, EnlistedTransactionRecord record, string what) =>
        CallAsync(Tree.Write($"write {found.Id}: {what}", found.Id, record, found.Node.Version));
}
