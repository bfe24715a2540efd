using System.Globalization;
using System.Runtime.CompilerServices;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>The commands for prepared transactions.</summary>
internal static class PreparedTransactionCommands
{
    /// <summary>
    /// An SQL expression that identifies the database. Its value is the same on all servers that replicate the database, and differs between
    /// databases. A physical copy that has become an independent database can be distinguished only by the setting <c>grainkeeper.database</c>.
    /// </summary>
    public const string DatabaseId =
        "(SELECT system_identifier FROM pg_control_system())::text || '/' || (SELECT oid FROM pg_database WHERE datname = current_database())::text || coalesce('/' || nullif(left(current_setting('grainkeeper.database', true), 100), ''), '')";

    /// <summary>Identifies the running server.</summary>
    public const string Server = "extract(epoch FROM pg_postmaster_start_time())::text";

    /// <summary>Identifies the transaction of a connection.</summary>
    public const string TransactionStart = "extract(epoch FROM transaction_timestamp())::text";

    /// <summary>Whether commits may have to wait for a standby. Sessions cannot change this.</summary>
    public const string HasStandby = "current_setting('synchronous_standby_names') <> ''";

    // The key is an object that Npgsql keeps for each physical connection.
    private static readonly ConditionalWeakTable<object, Identity> _identities = [];

    /// <summary>
    /// Returns <see cref="DatabaseId"/>, <see cref="Server"/> and the value of a text expression, in one round trip.
    /// The first two take longer than most statements, so they are queried once for each session with the server.
    /// </summary>
    public static async Task<(string DatabaseId, string Server, string Value)> IdentifyAsync(
        NpgsqlConnection connection, string expression, CancellationToken cancellationToken)
    {
        var session = connection.PostgresParameters;
        _identities.TryGetValue(session, out var known);
        var columns = known is null ? $"{expression}, {DatabaseId}, {Server}, pg_backend_pid()" : expression;
        var row = (await QueryAsync(connection, [$"SELECT {columns}"], cancellationToken).ConfigureAwait(false))[0][0];
        if (known is null)
        {
            // A pooler reports process ids of its own, and may pass the next transaction to another server.
            known = new Identity((string)row[1], (string)row[2]);
            if ((int)row[3] == connection.ProcessID)
            {
                _identities.TryAdd(session, known);
            }
        }

        return (known.DatabaseId, known.Server, (string)row[0]);
    }

    /// <summary>Returns <see cref="DatabaseId"/> if the session has queried it before; otherwise null.</summary>
    public static string? FindDatabaseId(NpgsqlConnection connection) =>
        _identities.TryGetValue(connection.PostgresParameters, out var known) ? known.DatabaseId : null;

    /// <summary>Returns the expressions that make commits wait for the synchronous standby if there is one, and report an interruption of that wait, whatever the settings of the role are.</summary>
    public static string DurableSettings(bool isLocal) => string.Create(
        CultureInfo.InvariantCulture,
        $"set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, {isLocal}), set_config('client_min_messages', 'warning', {isLocal})");

    /// <summary>Returns <c>host:port/database</c> of a connection, cut to 255 characters. It contains no secrets.</summary>
    public static string NameOf(NpgsqlConnection connection)
    {
        var name = string.Create(CultureInfo.InvariantCulture, $"{connection.Host}:{connection.Port}/{connection.Database}");
        return name.Length > 255 ? name[..255] : name;
    }

    /// <summary>Commits a prepared transaction.</summary>
    /// <exception cref="PostgresException">With <see cref="PostgresErrorCodes.UndefinedObject"/>: it is not prepared.</exception>
    /// <exception cref="InvalidOperationException">The synchronous standby has not confirmed the commit.</exception>
    public static async Task CommitAsync(NpgsqlConnection connection, string branch, CancellationToken cancellationToken)
    {
        using var standby = new StandbyWaitObserver(connection);
        var statements = With(DurableSettings(isLocal: false), $"COMMIT PREPARED '{branch}'");
        await FinishAsync(connection, branch, statements, cancellationToken).ConfigureAwait(false);
        if (standby.WasInterrupted)
        {
            throw new InvalidOperationException(StandbyWaitObserver.Explanation);
        }
    }

    /// <summary>Rolls back a prepared transaction, if it is prepared. Does not wait for the synchronous standby: the locks would remain until it answers, and workers roll back again after a failover.</summary>
    public static async Task RollbackAsync(NpgsqlConnection connection, string branch, CancellationToken cancellationToken)
    {
        try
        {
            var statements = WithoutStandby($"ROLLBACK PREPARED '{branch}'");
            await FinishAsync(connection, branch, statements, cancellationToken).ConfigureAwait(false);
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
    public static async Task FinishAsync(
        NpgsqlConnection connection, string branch, string[] statements, CancellationToken cancellationToken)
    {
        try
        {
            await QueryAsync(connection, statements, cancellationToken).ConfigureAwait(false);
        }
        catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InsufficientPrivilege)
        {
            string[] asOwner =
            [
                "SELECT set_config('grainkeeper.role', current_setting('role'), false)",
                $"SELECT set_config('role', owner::text, false) FROM pg_prepared_xacts WHERE gid = '{branch}'",
                .. statements,
                "SELECT set_config('role', current_setting('grainkeeper.role'), false)",
            ];
            await QueryAsync(connection, asOwner, cancellationToken).ConfigureAwait(false);
        }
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
        // Emit a logical message, because the commit of a transaction that writes nothing does not wait for the standby.
        using var standby = new StandbyWaitObserver(connection);
        await RunAsync(
            connection,
            $"SELECT {DurableSettings(isLocal: true)}, CASE WHEN current_setting('synchronous_standby_names') <> '' THEN pg_logical_emit_message(true, 'grainkeeper', ''::text)::text END",
            cancellationToken).ConfigureAwait(false);
        if (standby.WasInterrupted)
        {
            throw new InvalidOperationException(StandbyWaitObserver.Explanation);
        }
    }

    /// <summary>Returns how one of the transactions ended if it was not committed; null if all were. The database forgets old transactions, which then count as committed.</summary>
    public static async Task<string?> FindUncommittedAsync(NpgsqlConnection connection, IReadOnlyList<string> xids, CancellationToken cancellationToken)
    {
        foreach (var xid in xids)
        {
            try
            {
                switch ((await QueryAsync(connection, [$"SELECT pg_xact_status('{ulong.Parse(xid, NumberStyles.None, CultureInfo.InvariantCulture)}'::xid8)"], cancellationToken).ConfigureAwait(false))[0][0][0])
                {
                    case "in progress":
                        throw new InvalidOperationException($"transaction {xid} is still being finished");
                    case "aborted":
                        return $"its transaction {xid} was rolled back";
                }
            }
            catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InvalidParameterValue)
            {
                return $"the database has not reached transaction {xid}";
            }
        }

        return null;
    }

    /// <summary>Runs statements in one round trip, with a transaction of its own for each if the connection has none.</summary>
    /// <returns>The rows of each statement that returns any.</returns>
    public static async Task<List<List<object[]>>> QueryAsync(NpgsqlConnection connection, string[] statements, CancellationToken cancellationToken)
    {
        var results = new List<List<object[]>>();
        var batch = new NpgsqlBatch(connection) { EnableErrorBarriers = true };
        await using var batchEnd = batch.ConfigureAwait(false);
        foreach (var statement in statements)
        {
            batch.BatchCommands.Add(new NpgsqlBatchCommand(statement));
        }

        var reader = await batch.ExecuteReaderAsync(cancellationToken).ConfigureAwait(false);
        await using var readerEnd = reader.ConfigureAwait(false);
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

    /// <summary>Runs a statement.</summary>
    public static Task RunAsync(NpgsqlConnection connection, string statement, CancellationToken cancellationToken) => QueryAsync(connection, [statement], cancellationToken);

    /// <summary>Explains why a transaction could not be prepared.</summary>
    public static string Explain(NpgsqlException error) => error switch
    {
        PostgresException { SqlState: PostgresErrorCodes.InFailedSqlTransaction } => "an earlier statement of the transaction has failed, so PostgreSQL has rolled it back",
        PostgresException e => $"{e.MessageText}{(e.Hint is null ? string.Empty : $" ({e.Hint.TrimEnd('.')})")} [{e.SqlState}]",
        { InnerException: TimeoutException } => "PREPARE TRANSACTION was not answered within the connection's CommandTimeout",
        _ => error.InnerException is { } inner ? $"{error.Message}: {inner.Message}" : error.Message,
    };

    private sealed record Identity(string DatabaseId, string Server);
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
