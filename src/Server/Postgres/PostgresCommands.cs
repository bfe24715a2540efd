using System.Data;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>The commands that the server sends to a database.</summary>
internal static class PostgresCommands
{
    /// <summary>The session's settings on which the durability of commits depends, for use in a SELECT.</summary>
    public static readonly string Durability = PreparedTransactionCommands.DurableSettings(isLocal: false);

    private static readonly TimeSpan CleanUp = TimeSpan.FromSeconds(2);

    /// <summary>
    /// Returns the key of an advisory lock. Session-level advisory locks belong to a connection, not to a prepared transaction, and are
    /// released when the connection's process has ended.
    /// </summary>
    public static long KeyOf(string text) => BitConverter.ToInt64(SHA256.HashData(Encoding.UTF8.GetBytes("GrainKeeper lock\n" + text)));

    public static async Task<int> RunAsync(NpgsqlConnection connection, string text, CancellationToken token, params object[] parameters)
    {
        await using var command = Command(connection, text, parameters);
        return await command.ExecuteNonQueryAsync(token);
    }

    /// <summary>Runs a statement that commits its own transaction.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="text">The statement.</param>
    /// <param name="timeout">The maximum duration in ms, needed because none of the server's timeouts ends a wait for a standby.
    /// <see cref="Timeout.Infinite"/> for no limit.</param>
    /// <param name="token">Cancels the statement.</param>
    /// <param name="parameters">Its parameters.</param>
    /// <returns>The number of rows, and whether the commit is durable: on this server, and on the synchronous standby if there is one. A
    /// cancellation (by a timeout, an administrator or a shutdown) interrupts only the wait for the standby, not the commit, and a failover
    /// would then undo the commit.</returns>
    public static async Task<(int Rows, bool Kept)> CommitAsync(NpgsqlConnection connection, string text, int timeout, CancellationToken token, params object[] parameters)
    {
        using var standby = new StandbyWaitObserver(connection);
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            return (await RunAsync(connection, text, limit.Token, parameters), !standby.WasInterrupted);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return (0, false);
        }
    }

    /// <summary>
    /// Whether all earlier commits on this connection's server are durable. A standby receives the log in order, so a later commit
    /// with an uninterrupted wait confirms all earlier ones.
    /// </summary>
    /// <param name="connection">A connection to the server that made the commits. After a failover, the response of another server would
    /// prove nothing.</param>
    /// <param name="timeout">The maximum time to wait for a standby in ms.</param>
    /// <param name="token">Cancels the wait.</param>
    public static async Task<bool> IsDurableAsync(NpgsqlConnection connection, int timeout, CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            return await PreparedTransactionCommands.TryConfirmAsync(connection, limit.Token);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return false;
        }
    }

    public static async Task<T?> QueryScalarAsync<T>(NpgsqlConnection connection, string text, CancellationToken token, params object[] parameters)
    {
        await using var command = Command(connection, text, parameters);
        return await command.ExecuteScalarAsync(token) is T value ? value : default;
    }

    /// <summary>
    /// Takes an exclusive lock. Sessions that hold it belong to a leadership or a transaction that has ended, and are terminated.
    /// </summary>
    public static async Task LockExclusiveAsync(NpgsqlConnection connection, long key, CancellationToken token)
    {
        if (await QueryScalarAsync<bool>(connection, "SELECT pg_try_advisory_lock($1)", token, key))
        {
            return;
        }

        try
        {
            await RunAsync(
                connection,
                "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 1 AND pid <> pg_backend_pid() " +
                "AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND ((classid::bigint << 32) | objid::bigint) = $1",
                token,
                key);
        }
        catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InsufficientPrivilege)
        {
            // The session belongs to another role. It ends by its own timeouts.
        }

        await RunAsync(connection, "SELECT pg_advisory_lock($1)", token, key);
    }

    /// <summary>
    /// Rolls back the open transaction of a connection and releases its locks. The pool would do this only when the connection is used again. If the
    /// database does not respond, nothing more is done: the connection is broken, or its session ends with the database server.
    /// </summary>
    /// <param name="connection">The connection.</param>
    /// <param name="mayBeOpen">Whether a transaction may be open on it. PostgreSQL logs a warning for each rollback without a
    /// transaction.</param>
    public static async Task ReleaseAsync(NpgsqlConnection connection, bool mayBeOpen)
    {
        using var timeout = new CancellationTokenSource(CleanUp);
        try
        {
            if (connection.State == ConnectionState.Open)
            {
                if (mayBeOpen)
                {
                    await RunAsync(connection, "ROLLBACK", timeout.Token);
                }

                await RunAsync(connection, "SELECT pg_advisory_unlock_all()", timeout.Token);
            }
        }
        catch (Exception e) when (e is NpgsqlException or OperationCanceledException)
        {
            // If the locks are needed, the next owner terminates this session.
        }
    }

    public static NpgsqlCommand Command(NpgsqlConnection connection, string text, object[] parameters)
    {
        var command = new NpgsqlCommand(text, connection);
        foreach (var value in parameters)
        {
            command.Parameters.Add(new NpgsqlParameter { Value = value });
        }

        return command;
    }
}
