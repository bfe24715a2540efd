using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// Prevents former leaders from preparing transactions. A row in the database contains the newest epoch. A leader that prepares a
/// transaction holds the fence's lock in shared mode, from before it reads the row until its PREPARE TRANSACTION has completed. A new
/// leader takes the lock in exclusive mode and then writes its epoch. At that point, everything that former leaders have prepared is in the
/// database's list, and they cannot add anything to it.
/// </summary>
/// <param name="participant">The key of the row, which identifies the ensemble and the participant.</param>
/// <param name="former">
/// The key that this ensemble used before it joined a pair, and whose row may still be stored. The fence then consists
/// of both rows and both locks.
/// </param>
internal sealed class PostgresFence(string participant, string? former = null)
{
    private const string Schema = "CREATE SCHEMA IF NOT EXISTS grainkeeper";
    private const string Table = "CREATE TABLE IF NOT EXISTS grainkeeper.fence (participant text PRIMARY KEY, epoch bigint NOT NULL)";

    private const int MinVersion = 130_000;

    // The maximum time in ms to wait for a synchronous standby. If it is exceeded, the standby counts as unavailable, and the claim is
    // repeated.
    private const int StandbyTimeout = 5_000;

    private readonly string _former = former ?? participant;
    private readonly long _key = PostgresCommands.KeyOf(participant);
    private readonly long _formerKey = PostgresCommands.KeyOf(former ?? participant);

    /// <summary>The keys of the rows. They also begin the ids of the ensemble's prepared transactions.</summary>
    public string[] Keys { get; } = former is null ? [participant] : [participant, former];

    /// <summary>Whether the database has no table for fences yet.</summary>
    public static Task<bool> IsMissingAsync(NpgsqlConnection connection, CancellationToken token) =>
        PostgresCommands.QueryScalarAsync<bool>(connection, "SELECT to_regclass('grainkeeper.fence') IS NULL", token);

    /// <summary>Writes the epoch, after all preparations of earlier epochs have ended.</summary>
    /// <returns>The reason why the database cannot participate, or null.</returns>
    public async Task<string?> ClaimAsync(NpgsqlConnection connection, long epoch, CancellationToken token)
    {
        if (await PostgresCommands.QueryScalarAsync<int>(connection, "SELECT current_setting('server_version_num')::int", token) is var version && version < MinVersion)
        {
            return $"PostgreSQL {version / 10_000} is too old: version 13 or later is required";
        }

        if (await PostgresCommands.QueryScalarAsync<int>(connection, "SELECT current_setting('max_prepared_transactions')::int", token) == 0)
        {
            return PostgresErrors.Disabled;
        }

        if (await IsMissingAsync(connection, token))
        {
            try
            {
                // The schema is created only if it is missing, because CREATE SCHEMA requires a privilege on the whole database even if the
                // schema exists.
                if (await PostgresCommands.QueryScalarAsync<bool>(connection, "SELECT to_regnamespace('grainkeeper') IS NULL", token))
                {
                    await PostgresCommands.RunAsync(connection, Schema, token);
                }

                await PostgresCommands.RunAsync(connection, Table, token);
            }
            catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InsufficientPrivilege)
            {
                return $"the role may not create the table grainkeeper.fence ({e.MessageText}): run as an owner: {Schema}; {Table}; and grant the role USAGE on the schema and SELECT, INSERT, UPDATE on the table";
            }
        }

        // The epoch is compared before the lock is taken, because taking the lock terminates the sessions that hold it, and they may belong
        // to a later leader.
        var (rows, kept) = await EpochAsync(connection, token) > epoch ? (0, true) : await WriteAsync(connection, epoch, token);
        if (!kept)
        {
            // The standby has not confirmed the new epoch. A failover could lose it, and a former leader could then prepare transactions again.
            return PostgresErrors.NotReplicated;
        }

        return rows == Keys.Length
            ? null
            : $"a later leader than that of epoch {epoch} has claimed the database. If no such leader exists, for "
                + $"example because it belonged to a drill, delete the row '{string.Join("' and '", Keys)}' from "
                + "grainkeeper.fence";
    }

    /// <summary>Returns the epoch that has claimed the database; null before the first claim.</summary>
    public async Task<long?> EpochAsync(NpgsqlConnection connection, CancellationToken token) =>
        await PostgresCommands.QueryScalarAsync<object>(
            connection,
            "SELECT max(epoch) FROM grainkeeper.fence WHERE participant IN ($1, $2)",
            token,
            participant,
            _former) as long?;

    /// <summary>Enters the fence, for a connection that is about to prepare a transaction.</summary>
    /// <returns>Whether the transaction's epoch is the newest.</returns>
    public async Task<bool> EnterAsync(NpgsqlConnection connection, PreparedTransactionId mark, CancellationToken token)
    {
        await PostgresCommands.RunAsync(
            connection,
            "SELECT pg_advisory_lock_shared($1), pg_advisory_lock_shared($2), pg_advisory_lock($3)",
            token,
            _key,
            _formerKey,
            PostgresCommands.KeyOf(mark.Gid));

        // This is a separate statement, because it must see everything that was committed before the lock was acquired.
        return await EpochAsync(connection, token) == mark.Epoch;
    }

    private async Task<(int Rows, bool Kept)> WriteAsync(NpgsqlConnection connection, long epoch, CancellationToken token)
    {
        try
        {
            foreach (var key in Keys)
            {
                await PostgresCommands.LockExclusiveAsync(connection, PostgresCommands.KeyOf(key), token);
            }

            return await PostgresCommands.CommitAsync(
                connection,
                "INSERT INTO grainkeeper.fence AS f (participant, epoch) SELECT $1, $2 UNION SELECT $3, $2 "
                    + "ON CONFLICT (participant) DO UPDATE SET epoch = $2 WHERE f.epoch <= $2",
                StandbyTimeout,
                token,
                participant,
                epoch,
                _former);
        }
        finally
        {
            await PostgresCommands.ReleaseAsync(connection, mayBeOpen: false);
        }
    }
}
