using GrainKeeper.Common.Standby;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// Replaces the decision <c>last</c> by the outcome in records of one transaction, by rules 3 and 4 of
/// <see cref="ProgramCommit"/>. Its state is also its only effect. After a failed request, the host begins again.
/// </summary>
/// <param name="hasCommitted">Whether the host has itself seen the local commit succeed, and so needs no probe.</param>
internal sealed class LastSettlement(bool hasCommitted)
{
    private bool _commits = hasCommitted;
    private bool _hasInserted;

    public SettlementStep State { get; private set; } =
        hasCommitted ? SettlementStep.ReadingRecords : SettlementStep.ReadingMarker;

    /// <summary>The writes of <see cref="SettlementStep.Writing"/>.</summary>
    public IReadOnlyList<VersionedRecord> Writes { get; private set; } = [];

    /// <summary>Whether a record states an abort, although the database has committed.</summary>
    public bool IsContradicted { get; private set; }

    /// <summary>Handles the answer to the request that <see cref="State"/> names.</summary>
    public void Step(SettlementAnswer answer)
    {
        switch (State, answer)
        {
            // A missing marker proves nothing, because the program's transaction may still be open.
            case (SettlementStep.ReadingMarker, SettlementAnswer.MarkerRead { Commits: null }):
                State = _hasInserted ? SettlementStep.Blocked : SettlementStep.InsertingAbort;
                break;
            case (SettlementStep.ReadingMarker, SettlementAnswer.MarkerRead { Commits: { } commits }):
                (_commits, State) = (commits, SettlementStep.ReadingRecords);
                break;
            case (SettlementStep.InsertingAbort, SettlementAnswer.InsertEnded):
                (_hasInserted, State) = (true, SettlementStep.ReadingMarker);
                break;
            case (SettlementStep.ReadingRecords, SettlementAnswer.RecordsRead read):
                Judge(read);
                State = Writes is [] ? SettlementStep.Done : SettlementStep.Writing;
                break;
            case (SettlementStep.Writing, SettlementAnswer.Written written):
                State = written.HasSucceeded ? SettlementStep.Done : SettlementStep.Blocked;
                break;
            default:
                throw new ArgumentException($"a settlement is {State}, and receives {answer}", nameof(answer));
        }
    }

    // Rule 4: a worker may have deleted the marker of a commit, before a promotion has brought the record back.
    private void Judge(SettlementAnswer.RecordsRead read)
    {
        var decisions = read.Found.ToLookup(each => EnlistedTransactionRecord.Decode(each.Data)?.Decision);
        IsContradicted = _commits && decisions.Contains(EnlistedTransactionRecord.Abort);
        Writes = [.. decisions[EnlistedTransactionRecord.Last].Select(each => each with
        {
            Data = EnlistedTransactionRecord.WithDecision(each.Data, OutcomeOf(each)),
        })];

        string OutcomeOf(VersionedRecord record) => _commits ? EnlistedTransactionRecord.Commit
            : read.Lineage.MayHaveLost(record.Epoch) ? EnlistedTransactionRecord.Lost
            : EnlistedTransactionRecord.Abort;
    }
}

/// <summary>The states of a <see cref="LastSettlement"/>.</summary>
internal enum SettlementStep
{
    /// <summary>Which outcome has the committed marker, in the database that the records name?</summary>
    ReadingMarker,

    /// <summary>Insert the marker with <c>abort</c>, and commit that. It fails while the program holds one.</summary>
    InsertingAbort,

    /// <summary>
    /// Read the records and the lineage, in one linearizable request. This follows the probe, because a marker stays
    /// only while a record says <c>last</c>. A check of versions cannot replace it, because a promotion reuses them.
    /// </summary>
    ReadingRecords,

    /// <summary>Store the <see cref="LastSettlement.Writes"/>, all or none, and check their versions.</summary>
    Writing,

    /// <summary>Final: none of the records says <c>last</c> any longer.</summary>
    Done,

    /// <summary>Final: the program's transaction is still open, or a record has changed. Try again later.</summary>
    Blocked,
}

/// <summary>The answers to the requests of a <see cref="LastSettlement"/>.</summary>
internal abstract record SettlementAnswer
{
    /// <summary>The marker's outcome; null without a row. No failover can undo it.</summary>
    public sealed record MarkerRead(bool? Commits) : SettlementAnswer;

    /// <summary>The insert has succeeded or failed.</summary>
    public sealed record InsertEnded : SettlementAnswer;

    public sealed record RecordsRead(IReadOnlyList<VersionedRecord> Found, Lineage Lineage) : SettlementAnswer;

    public sealed record Written(bool HasSucceeded) : SettlementAnswer;
}

/// <summary>The node of a record.</summary>
/// <param name="Id">Its name.</param>
/// <param name="Data">Its data.</param>
/// <param name="Version">Its version.</param>
/// <param name="Epoch">The epoch of its creation.</param>
internal sealed record VersionedRecord(string Id, byte[] Data, int Version, int Epoch);

/// <summary>Records of one transaction that say <c>last</c>.</summary>
/// <param name="Database">The database that decides them.</param>
/// <param name="Marker">Their marker there.</param>
/// <param name="Records">Their names.</param>
internal sealed record Delegation(DecidingDatabase Database, Marker Marker, IReadOnlyList<string> Records);
