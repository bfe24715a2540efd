namespace GrainKeeper.Client.Transactions;

/// <summary>Runs the deferred triggers of a transaction early, because they may read the session's settings.</summary>
/// <remarks>
/// After a write, they run before a reset, before the interceptors of an opened or closing connection, and before an
/// endpoint's SET through EF Core.
/// </remarks>
internal static class DeferredTriggers
{
    /// <summary>
    /// Runs the pending ones, also those that they cause, and defers later ones again. SET CONSTRAINTS ALL could not be
    /// undone, and would include keys, which read no settings. The locks name the changed tables without a scan of the
    /// catalog. A role cannot name a trigger in a schema that it may not use.
    /// </summary>
    public const string Run = """
        DO $$
        DECLARE names text; deferred text; done text;
        BEGIN
            WHILE pg_current_xact_id_if_assigned() IS NOT NULL LOOP
                SELECT string_agg(DISTINCT name, ','), string_agg(DISTINCT name, ',') FILTER (WHERE condeferred)
                INTO names, deferred
                FROM (SELECT relation FROM pg_locks WHERE pid = pg_backend_pid() AND mode = 'RowExclusiveLock') AS l,
                    LATERAL (
                        SELECT format('%s.%I', connamespace::regnamespace, conname) AS name, condeferred
                        FROM pg_constraint
                        WHERE conrelid = l.relation AND contype = 't' AND condeferrable
                            AND has_schema_privilege(connamespace, 'USAGE')
                        OFFSET 0) AS c;
                EXIT WHEN names IS NOT DISTINCT FROM done;
                EXECUTE 'SET CONSTRAINTS ' || names || ' IMMEDIATE';
                done := names;
            END LOOP;
            IF deferred IS NOT NULL THEN
                BEGIN
                    EXECUTE 'SET CONSTRAINTS ' || deferred || ' DEFERRED';
                EXCEPTION WHEN wrong_object_type THEN
                    RAISE 'a deferred trigger cannot join, because it shares its name in its schema (%): rename it',
                        SQLERRM USING ERRCODE = 'wrong_object_type';
                END;
            END IF;
        END $$
        """;
}
