using System.Globalization;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The commands that finish prepared transactions. This file is also compiled into <c>GrainKeeper.Server.Postgres</c>,
/// so that programs, workers and servers finish them in the same way. The callers set the time limits.
/// </summary>
internal static partial class PreparedTransactionCommands
{
    /// <summary>Whether commits may have to wait for a standby. Sessions cannot change this.</summary>
    public const string HasStandby = "current_setting('synchronous_standby_names') <> ''";

    /// <summary>
    /// The expressions that make a query outside of a transaction wait for the synchronous standby. They emit a logical
    /// message, because the commit of a transaction that writes nothing does not wait.
    /// </summary>
    public static string Confirmation => $"{DurableSettings(isLocal: true)}, "
        + $"CASE WHEN {HasStandby} THEN pg_logical_emit_message(true, 'grainkeeper', ''::text)::text END";

    /// <summary>Returns the expressions that make commits wait for the synchronous standby if there is one, and report an interruption of that wait, whatever the settings of the role are.</summary>
    public static string DurableSettings(bool isLocal) => string.Create(
        CultureInfo.InvariantCulture,
        $"set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, {isLocal}), set_config('client_min_messages', 'warning', {isLocal})");

    /// <summary>Commits a prepared transaction.</summary>
    /// <exception cref="PostgresException">With <see cref="PostgresErrorCodes.UndefinedObject"/>: it is not prepared.</exception>
    /// <exception cref="InvalidOperationException">The synchronous standby has not confirmed the commit.</exception>
    public static async Task CommitAsync(
        NpgsqlConnection connection, string branch, CancellationToken cancellationToken, bool isHeld = false)
    {
        var statements = With(DurableSettings(isLocal: false), $"COMMIT PREPARED '{branch}'");
        if (!await FinishAsync(connection, branch, statements, cancellationToken, isHeld).ConfigureAwait(false))
        {
            throw new InvalidOperationException(StandbyWaitObserver.Explanation);
        }
    }

    /// <summary>Rolls back a prepared transaction, if it is prepared. Does not wait for the synchronous standby: the locks would remain until it answers, and workers roll back again after a failover.</summary>
    public static async Task RollbackAsync(
        NpgsqlConnection connection, string branch, CancellationToken cancellationToken, bool isHeld = false)
    {
        try
        {
            var statements = WithoutStandby($"ROLLBACK PREPARED '{branch}'");
            await FinishAsync(connection, branch, statements, cancellationToken, isHeld).ConfigureAwait(false);
        }
        catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.UndefinedObject)
        {
            return;
        }
    }

    /// <summary>
    /// Runs the statements that finish a prepared transaction. Only its owner or a superuser may do that, and after
    /// <c>SET LOCAL ROLE</c> the owner is not the session's role. In that case the statements run again as the owner.
    /// </summary>
    /// <param name="connection">The connection.</param>
    /// <param name="branch">The name of the prepared transaction.</param>
    /// <param name="statements">The statements.</param>
    /// <param name="token">Cancels them.</param>
    /// <param name="isHeld">
    /// Whether an empty transaction holds a pooler's server connection. It ends with the first request, so that request
    /// already runs as the owner.
    /// </param>
    /// <returns>False if a wait for the synchronous standby was interrupted.</returns>
    public static async Task<bool> FinishAsync(
        NpgsqlConnection connection, string branch, string[] statements, CancellationToken token, bool isHeld = false)
    {
        using var standby = new StandbyWaitObserver(connection);
        try
        {
            await QueryAsync(connection, isHeld ? ["ROLLBACK", .. AsOwner()] : statements, token).ConfigureAwait(false);
        }
        catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InsufficientPrivilege && !isHeld)
        {
            await QueryAsync(connection, AsOwner(), token).ConfigureAwait(false);
        }

        return !standby.WasInterrupted;

        string[] AsOwner() =>
        [
            "SELECT set_config('grainkeeper.role', current_setting('role'), false)",
            $"SELECT set_config('role', owner::text, false) FROM pg_prepared_xacts WHERE gid = '{branch}'",
            .. statements,
            "SELECT set_config('role', current_setting('grainkeeper.role'), false)",
        ];
    }

    /// <summary>Returns the statements that run a statement without waiting for the synchronous standby.</summary>
    public static string[] WithoutStandby(string statement) => With("set_config('synchronous_commit', 'local', false)", statement);

    /// <summary>Returns the statements that run a statement with other settings, and then restore those of the session, also after an error.</summary>
    private static string[] With(string settings, string statement) =>
    [
        $"SELECT set_config('grainkeeper.synchronous_commit', current_setting('synchronous_commit'), false), set_config('grainkeeper.client_min_messages', current_setting('client_min_messages'), false), {settings}",
        statement,
        "SELECT set_config('synchronous_commit', current_setting('grainkeeper.synchronous_commit'), false), set_config('client_min_messages', current_setting('grainkeeper.client_min_messages'), false)",
    ];

    /// <summary>Checks that the synchronous standby, if there is one, has received all that was prepared and committed before. It receives the log in order, so one later commit with an uninterrupted wait confirms all earlier ones.</summary>
    /// <exception cref="InvalidOperationException">The standby has not confirmed the commit.</exception>
    public static async Task ConfirmAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        if (!await TryConfirmAsync(connection, cancellationToken).ConfigureAwait(false))
        {
            throw new InvalidOperationException(StandbyWaitObserver.Explanation);
        }
    }

    /// <summary>Like <see cref="ConfirmAsync"/>, but returns false if the wait was interrupted.</summary>
    public static async Task<bool> TryConfirmAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        using var standby = new StandbyWaitObserver(connection);
        await RunAsync(connection, $"SELECT {Confirmation}", cancellationToken).ConfigureAwait(false);
        return !standby.WasInterrupted;
    }

    /// <summary>Returns how one of the transactions ended if it was not committed; null if all were. The database forgets old transactions, which then count as committed.</summary>
    public static async Task<string?> FindUncommittedAsync(NpgsqlConnection connection, IReadOnlyList<string> xids, CancellationToken cancellationToken)
    {
        foreach (var xid in xids)
        {
            switch (await ReadStatusAsync(connection, xid, cancellationToken).ConfigureAwait(false))
            {
                case "in progress":
                    throw new InvalidOperationException($"transaction {xid} is still being finished");
                case "aborted":
                    return $"its transaction {xid} was rolled back";
                case "lost":
                    return $"the database has not reached transaction {xid}";
            }
        }

        return null;
    }

    /// <summary>
    /// Returns <c>in progress</c>, <c>committed</c> or <c>aborted</c>; <c>lost</c> if the database has not reached the
    /// transaction, as after a restore; null if it is too old.
    /// </summary>
    public static async Task<string?> ReadStatusAsync(NpgsqlConnection connection, string xid, CancellationToken token)
    {
        var number = ulong.Parse(xid, NumberStyles.None, CultureInfo.InvariantCulture);
        try
        {
            var query = $"SELECT pg_xact_status('{number}'::xid8)";
            return (await QueryAsync(connection, [query], token).ConfigureAwait(false))[0][0][0] as string;
        }
        catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InvalidParameterValue)
        {
            return "lost";
        }
    }

    /// <summary>Runs statements in one round trip, with a transaction of its own for each if the connection has none.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="statements">The statements.</param>
    /// <param name="cancellationToken">Cancels them.</param>
    /// <param name="atEnd">Runs while the reader still occupies the connection, unless the first query fails.</param>
    /// <returns>The rows of each statement that returns any.</returns>
    public static async Task<List<List<object[]>>> QueryAsync(
        NpgsqlConnection connection, string[] statements, CancellationToken cancellationToken, Action? atEnd = null)
    {
        Adapt(connection, ref statements);
        var results = new List<List<object[]>>();
        var batch = new NpgsqlBatch(connection) { EnableErrorBarriers = true };
        await using var batchEnd = batch.ConfigureAwait(false);
        foreach (var statement in statements)
        {
            batch.BatchCommands.Add(new NpgsqlBatchCommand(statement));
        }

        var reader = await batch.ExecuteReaderAsync(cancellationToken).ConfigureAwait(false);
        await using var readerEnd = reader.ConfigureAwait(false);
        try
        {
            do
            {
                var rows = new List<object[]>();
                while (await reader.ReadAsync(cancellationToken).ConfigureAwait(false))
                {
                    var row = new object[reader.FieldCount];
                    reader.GetValues(row);
                    rows.Add(row);
                }

                results.Add(rows);
            }
            while (await reader.NextResultAsync(cancellationToken).ConfigureAwait(false));
            return results;
        }
        finally
        {
            atEnd?.Invoke();
        }
    }

    /// <summary>Runs a statement.</summary>
    public static Task RunAsync(NpgsqlConnection connection, string statement, CancellationToken cancellationToken) => QueryAsync(connection, [statement], cancellationToken);

    /// <summary>Lets a package add statements to each request of a connection.</summary>
    static partial void Adapt(NpgsqlConnection connection, ref string[] statements);
}

/// <summary>
/// Detects that the wait for the synchronous standby was interrupted, by a timeout, an administrator or a shutdown. The statement succeeds nevertheless, but a failover would undo it.
/// </summary>
internal sealed class StandbyWaitObserver : IDisposable
{
    public const string Explanation = "the synchronous standby has not confirmed it, and a failover could undo it";

    private readonly NpgsqlConnection _connection;

    public StandbyWaitObserver(NpgsqlConnection connection)
    {
        _connection = connection;
        connection.Notice += Observe;
    }

    public bool WasInterrupted { get; private set; }

    public void Dispose() => _connection.Notice -= Observe;

    // Identify the warning by the name of the PostgreSQL function that raises it, because its text is localized and its
    // SQLSTATE is the generic code for warnings.
    private void Observe(object sender, NpgsqlNoticeEventArgs e) => WasInterrupted |= e.Notice.Routine == "SyncRepWaitForLSN";
}
