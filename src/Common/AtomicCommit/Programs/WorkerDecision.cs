using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// A recovery worker's decision about one transaction that a database has listed as prepared. It follows rules 3 and 4
/// of <see cref="ProgramCommit"/>. Its state is also its only effect: a question for the host, or the verdict.
/// </summary>
/// <remarks>
/// Before it rolls back without a record, the worker asks whether the database can have brought the transaction back.
/// It asks the same if a decided record states that this database had finished. In PostgreSQL, the transaction's locks
/// show whether a session of the running server has prepared it. MySQL does not report that, so the transaction must
/// have appeared during the worker's connection, with a row in grainkeeper_commits from that time.
/// </remarks>
internal sealed class WorkerDecision
{
    /// <summary>Younger transactions are skipped, because a running program finishes them itself.</summary>
    public static readonly TimeSpan Grace = TimeSpan.FromSeconds(1);

    private readonly FoundTransaction _found;
    private readonly ListedLineage _listed;
    private bool _mayHaveReappeared;

    /// <param name="found">The transaction.</param>
    /// <param name="listed">What the worker has noted about the lists of this database.</param>
    public WorkerDecision(FoundTransaction found, ListedLineage listed)
    {
        (_found, _listed) = (found, listed);
        var isYoung = found.Age >= TimeSpan.Zero && found.Age < Grace;
        State = isYoung || found.State?.IsPending == true
            ? WorkerState.Wait
            : found.State is null || found.Record!.HasCarriedOut(found.DatabaseId) ? WorkerState.AskingDatabase
            : Recorded();
    }

    public WorkerState State { get; private set; }

    /// <summary>Handles the answer to the question that <see cref="State"/> names.</summary>
    public WorkerState Step(WorkerInput input)
    {
        switch (State, input)
        {
            case (WorkerState.AskingDatabase, WorkerInput.DatabaseAnswered database):
                // A database may also say yes because the transaction has just finished, so the list comes second.
                _mayHaveReappeared = database.MayHaveReappeared;
                return State = WorkerState.ListingAgain;
            case (WorkerState.ListingAgain, WorkerInput.Listed listed):
                // A restored database may be at a moment at which its other databases had committed already, or had
                // not prepared yet. So even a known decision may split the transaction.
                return State = !listed.IsPrepared ? WorkerState.Gone
                    : _mayHaveReappeared ? WorkerState.Report
                    : _found.State is null ? JudgeMissingRecord()
                    : Recorded();
            case (WorkerState.AskingHistory, WorkerInput.HistoryAnswered history):
                return State = history.IsRolledBack ? WorkerState.Report : WorkerState.ReadingLineage;
            default:
                Invariant.That(
                    State == WorkerState.ReadingLineage && input is WorkerInput.LineageRead,
                    $"a worker is {State}, and receives {input}");
                var hasChanged = ((WorkerInput.LineageRead)input).Lineage != _listed.Lineage;
                return State = hasChanged ? WorkerState.Report : WorkerState.RollBack;
        }
    }

    private WorkerState Recorded() => _found.State switch
    {
        EnlistedTransactionState.Committed => WorkerState.Commit,
        EnlistedTransactionState.Aborted => WorkerState.RollBack,
        _ => WorkerState.Report,
    };

    private WorkerState JudgeMissingRecord() =>
        _listed.MayPrecedeLoss(_found.Name) ? WorkerState.Report
        : _found.Earliest is { } zxid && !_listed.Lineage.MayHaveLost(zxid.Epoch.Value) ? WorkerState.AskingHistory
        : WorkerState.ReadingLineage;
}

/// <summary>The states of a <see cref="WorkerDecision"/>: four questions, and five verdicts.</summary>
internal enum WorkerState
{
    /// <summary>The tree expects nothing of it in this database. May a restore have brought it back?</summary>
    AskingDatabase,

    /// <summary>Is it still prepared?</summary>
    ListingAgain,

    /// <summary>Does the tree's history lack the zxid in its id?</summary>
    AskingHistory,

    /// <summary>Has a promotion or a restore happened since the list?</summary>
    ReadingLineage,

    /// <summary>Its program may still decide or finish it, or its record cannot be read.</summary>
    Wait,

    /// <summary>It has finished since the list.</summary>
    Gone,
    Commit,
    RollBack,

    /// <summary>It is in doubt. The worker notes that in the record, and only an operator may decide.</summary>
    Report,
}

/// <summary>The answers to the questions of a <see cref="WorkerDecision"/>.</summary>
internal abstract record WorkerInput
{
    public sealed record Listed(bool IsPrepared) : WorkerInput;

    public sealed record DatabaseAnswered(bool MayHaveReappeared) : WorkerInput;

    public sealed record HistoryAnswered(bool IsRolledBack) : WorkerInput;

    public sealed record LineageRead(Lineage Lineage) : WorkerInput;
}

/// <summary>A program's transaction that a worker has found prepared in a database.</summary>
/// <param name="Name">Its name there.</param>
/// <param name="DatabaseId">The database.</param>
/// <param name="Age">How long it has been prepared; negative if the database's clock has gone back.</param>
/// <param name="State">The state of its record; null if a read after the list has found none.</param>
/// <param name="Record">That record, or null.</param>
/// <param name="Earliest">The zxid in its id, if it has one. Its record was not created before that.</param>
internal sealed record FoundTransaction(
    string Name,
    string DatabaseId,
    TimeSpan Age,
    EnlistedTransactionState? State,
    EnlistedTransactionRecord? Record,
    Zxid? Earliest);

/// <summary>
/// The first list of one database after a worker had seen the last promotion or restore. All other transactions were
/// prepared after that event, so the lost history cannot have committed them.
/// </summary>
internal sealed class ListedLineage
{
    private HashSet<string> _inherited = [];

    /// <summary>The lineage before the last list.</summary>
    public Lineage Lineage { get; private set; }

    /// <summary>Notes a list of prepared transactions, and the lineage that was read before it.</summary>
    public void Note(Lineage lineage, IEnumerable<string> names)
    {
        if (lineage != Lineage)
        {
            (Lineage, _inherited) = (lineage, lineage.MayHaveLost(0) ? [.. names] : []);
        }
    }

    /// <summary>Whether a transaction may have been prepared before the last loss.</summary>
    public bool MayPrecedeLoss(string name) => _inherited.Contains(name);
}
