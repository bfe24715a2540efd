namespace GrainKeeper.Client.Transactions;

/// <summary>Recognizes a branch that has only read. See <see cref="IConnectionResource.HasOnlyRead"/>.</summary>
internal static class ReadingBranch
{
    /// <summary>
    /// An SQL expression, which must run before anything assigns the transaction's id. Above READ COMMITTED, a later
    /// call would have another snapshot, and could lose an update. Any stronger lock could block that call. Most
    /// branches have an id, and so never list the locks.
    /// </summary>
    public const string HasOnlyRead =
        "CASE WHEN pg_current_xact_id_if_assigned() IS NULL AND current_setting('transaction_isolation') ^@ 'read' "
        + "THEN NOT EXISTS (SELECT FROM pg_lock_status() WHERE pid = pg_backend_pid() "
        + "AND locktype <> 'virtualxid' AND (locktype <> 'relation' OR mode <> 'AccessShareLock')) ELSE false END";
}
