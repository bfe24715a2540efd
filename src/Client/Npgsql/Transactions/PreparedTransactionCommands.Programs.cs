using System.Globalization;
using System.Runtime.CompilerServices;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

// The commands that only programs need.
internal static partial class PreparedTransactionCommands
{
    /// <summary>
    /// An SQL expression that identifies the database. Its value is the same on all servers that replicate the
    /// database, and differs between databases. A physical copy that has become an independent database can be
    /// distinguished only by the setting <c>grainkeeper.database</c>.
    /// </summary>
    public const string DatabaseId =
        "(SELECT system_identifier FROM pg_control_system())::text || '/' "
        + "|| (SELECT oid FROM pg_database WHERE datname = current_database())::text "
        + "|| coalesce('/' || nullif(left(current_setting('grainkeeper.database', true), 100), ''), '')";

    /// <summary>Identifies the running server.</summary>
    public const string Server = "extract(epoch FROM pg_postmaster_start_time())::text";

    /// <summary>Whether the server has prepared transactions. Only its restart changes that.</summary>
    public const string Prepares = "current_setting('max_prepared_transactions') <> '0'";

    /// <summary>Identifies the transaction of a connection.</summary>
    public const string TransactionStart = "extract(epoch FROM transaction_timestamp())::text";

    // An abort waits no longer for the synchronous standby. It has already released its locks.
    private static readonly TimeSpan RollbackWait = TimeSpan.FromSeconds(1);

    // The key is an object that Npgsql keeps for each physical connection.
    private static readonly ConditionalWeakTable<object, Identity> _identities = [];

    /// <summary>
    /// Returns <see cref="DatabaseId"/>, <see cref="Server"/> and the value of a text expression, and then runs further
    /// statements, in one round trip. The first two take longer than most statements, so they are queried once for each
    /// session with the server.
    /// </summary>
    public static async Task<(string DatabaseId, string Server, string Value)> IdentifyAsync(
        NpgsqlConnection connection, string expression, CancellationToken token, params string[] further)
    {
        var session = connection.PostgresParameters;
        var known = FindIdentity(connection);
        var columns = expression + (known is null ? $", {DatabaseId}, {Server}, pg_backend_pid(), {Prepares}" : null);
        var row = (await QueryAsync(connection, [$"SELECT {columns}", .. further], token).ConfigureAwait(false))[0][0];
        if (known is null)
        {
            // A pooler reports process ids of its own, and may pass the next transaction to another server.
            known = new Identity((string)row[1], (string)row[2], (bool)row[4], (int)row[3] == connection.ProcessID);
            _identities.AddOrUpdate(session, known);
        }

        return (known.DatabaseId, known.Server, (string)row[0]);
    }

    /// <summary>Returns <see cref="DatabaseId"/> if the session has queried it before; otherwise null.</summary>
    public static string? FindDatabaseId(NpgsqlConnection connection) => FindIdentity(connection)?.DatabaseId;

    /// <summary>Whether the session's last <see cref="IdentifyAsync"/> has found no prepared transactions.</summary>
    public static bool CannotPrepare(NpgsqlConnection connection) =>
        _identities.TryGetValue(connection.PostgresParameters, out var last) && !last.Prepares;

    /// <summary>After <see cref="IdentifyAsync"/>: whether the connection leads through a pooler.</summary>
    public static bool IsBehindPooler(NpgsqlConnection connection) => FindDatabaseId(connection) is null;

    /// <summary>
    /// Throws unless the synchronous standby has received a rollback. The transaction's record then stays. Without it,
    /// a worker could not distinguish the transaction on the promoted standby from one whose commit was lost.
    /// </summary>
    public static async Task ConfirmRollbackAsync(NpgsqlConnection connection, CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(RollbackWait);
        await ConfirmAsync(connection, limit.Token).ConfigureAwait(false);
    }

    /// <summary>Returns <c>host:port/database</c>, cut to 255 characters. It contains no secrets.</summary>
    public static string NameOf(NpgsqlConnection connection)
    {
        var name = string.Create(
            CultureInfo.InvariantCulture, $"{connection.Host}:{connection.Port}/{connection.Database}");
        return name.Length > 255 ? name[..255] : name;
    }

    /// <summary>Explains why a transaction could not be prepared, or committed.</summary>
    public static string Explain(NpgsqlException error, string statement = "PREPARE TRANSACTION") => error switch
    {
        PostgresException { SqlState: PostgresErrorCodes.InFailedSqlTransaction } =>
            "an earlier statement of the transaction has failed, so PostgreSQL has rolled it back",
        PostgresException e =>
            $"{e.MessageText}{(e.Hint is null ? string.Empty : $" ({e.Hint.TrimEnd('.')})")} [{e.SqlState}]",
        { InnerException: TimeoutException } =>
            $"{statement} was not answered within the connection's CommandTimeout",
        _ => error.InnerException is { } inner ? $"{error.Message}: {inner.Message}" : error.Message,
    };

    static partial void Adapt(NpgsqlConnection connection, ref string[] statements) =>
        statements = ReadOnlyFence.Surround(connection, PoolerReservation.Surround(connection, statements));

    private static Identity? FindIdentity(NpgsqlConnection connection) =>
        _identities.TryGetValue(connection.PostgresParameters, out var last) && last.IsLasting ? last : null;

    private sealed record Identity(string DatabaseId, string Server, bool Prepares, bool IsLasting);
}
