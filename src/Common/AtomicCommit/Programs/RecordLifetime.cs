namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>How long workers keep the record of a transaction: rule 5 of <see cref="ProgramCommit"/>.</summary>
/// <remarks>
/// If a suspended program prepares after its record is deleted, and the database then restarts, the transaction looks
/// restored, and needs an operator. A program leaves its abort to the workers, unless the synchronous standby confirms
/// the rollback within a second. A record in doubt is deleted when no database has the transaction prepared any longer.
/// But if only a database's restore has caused the doubt, the record stays until an operator decides, because the
/// program cannot see that restore.
/// </remarks>
internal static class RecordLifetime
{
    /// <summary>
    /// How long a record is kept after a worker has finished its transaction. The program can still learn of a commit.
    /// The record of an abort lets workers roll back without an operator if the program prepares late, or if a failover
    /// undoes a rollback. Each worker measures this time itself, because clocks differ.
    /// </summary>
    public static readonly TimeSpan OfOutcome = TimeSpan.FromMinutes(10);

    // Any worker deletes the record of a finished transaction after this time. This covers a program that exits soon
    // after a TransactionScope: it does not delete the scope's record, and its own worker stops before OfOutcome.
    private static readonly TimeSpan OfAny = TimeSpan.FromHours(1);

    /// <summary>The same if a record may not list a database: no worker can know when that has finished.</summary>
    public static readonly TimeSpan OfUnlisted = TimeSpan.FromDays(30);

    /// <summary>
    /// Whether a record stays as it is until an operator decides, even if nothing is prepared any longer. The restore
    /// of a database has turned its decision into a doubt, and its program would take a missing record for an abort.
    /// </summary>
    /// <param name="record">The record.</param>
    /// <param name="state">Its state.</param>
    /// <param name="mayLackDecision">Whether the tree has had a loss since its creation, which programs see.</param>
    public static bool AwaitsOperator(
        EnlistedTransactionRecord record, EnlistedTransactionState state, bool mayLackDecision) =>
        state == EnlistedTransactionState.InDoubt && !mayLackDecision && !record.IsOfWorker;

    /// <summary>Notes that a transaction has finished in a database, and that a commit there is durable.</summary>
    /// <param name="record">Its record.</param>
    /// <param name="state">Committed, aborted or in doubt.</param>
    /// <param name="finished">One of the record's unfinished databases.</param>
    /// <param name="isInquiring">Whether that cannot list its prepared transactions, so that they ask.</param>
    /// <returns>The next content of the record; null if nothing needs it any longer.</returns>
    public static EnlistedTransactionRecord? AfterFinishing(
        EnlistedTransactionRecord record, EnlistedTransactionState state, EnlistedDatabase finished, bool isInquiring)
    {
        record = record.WithFinished([finished.Id]);
        if (isInquiring && record.Decision is not null && finished.Xids.Count == 0)
        {
            // An operator's decision names no grains. Inactive ones need it when they are next used.
            record = record with { HasUnlistedDatabases = true };
        }

        // Only databases that list their prepared transactions, and named states, need the record of an abort.
        var hasNoStates = isInquiring && finished.Xids.Count == 0;
        var isNeeded = state == EnlistedTransactionState.Committed
            || (state == EnlistedTransactionState.Aborted && !(hasNoStates && record.Databases.Count == 1));
        return isNeeded || record.HasUnlistedDatabases || record.Unfinished.Any() ? record : null;
    }

    /// <summary>Whether a worker deletes the record of a transaction that all its databases have finished.</summary>
    /// <param name="record">The record.</param>
    /// <param name="state">Committed or aborted.</param>
    /// <param name="age">The times since its last change.</param>
    public static bool HasEnded(EnlistedTransactionRecord record, EnlistedTransactionState state, RecordAge age) =>
        (!record.HasUnlistedDatabases || age.ByAnyLeaders > OfUnlisted)
        && (age.ByWorker > OfOutcome || age.ByOneLeader > OfAny
            || (state == EnlistedTransactionState.Aborted && record.Databases.Count == 0));
}

/// <summary>The time since the last change of a record, by different clocks.</summary>
/// <param name="ByWorker">Since this worker has seen it finished.</param>
/// <param name="ByOneLeader">The longest time that the timestamps of one leader prove.</param>
/// <param name="ByAnyLeaders">Until the latest timestamp of any record.</param>
internal readonly record struct RecordAge(TimeSpan ByWorker, TimeSpan ByOneLeader, TimeSpan ByAnyLeaders);
