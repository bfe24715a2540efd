using System.Data.Common;
using System.Net.Sockets;

namespace GrainKeeper.Client.Errors;

/// <summary>
/// Recognizes the exceptions with which Npgsql and MySqlConnector report that a database is unreachable, starting,
/// stopping or without a primary. Their own <see cref="DbException.IsTransient"/> misses many of these.
/// </summary>
internal static class DatabaseOutages
{
    /// <summary>The SQLSTATE of all errors of PgBouncer. PostgreSQL uses it for a violation of its protocol.</summary>
    internal const string PoolerError = "08P01";

    private const string Mark = "GrainKeeper.IsDatabaseOutage";
    private const string MySqlNumber = "Server Error Code";

    // Only the text distinguishes PgBouncer's refusals from its outages.
    private static readonly string[] _poolerRefusals =
    [
        "authentication", "password", "pg_hba", "permission denied", "rejected", "no such ", "does not exist",
        "not allowed", "not permitted", "required", "unsupported",
    ];

    /// <summary>Creates the exception for an outage that GrainKeeper detects itself, such as a replica.</summary>
    internal static InvalidOperationException Create(string message) => new(message) { Data = { [Mark] = true } };

    /// <summary>Notes that an outage has caused an exception that does not show it.</summary>
    internal static void Note(Exception error) => error.Data[Mark] = true;

    /// <summary>Whether an exception itself reports an outage, and not only wraps one that does.</summary>
    internal static bool IsOutage(Exception error) => error switch
    {
        // Npgsql's failures of several hosts. A refused login on one of them outlasts the outage of the others.
        DbException { InnerException: AggregateException hosts } => hosts.InnerExceptions.All(IsHostDown),
        DbException database => IsNetworkFailure(database.InnerException)
            || (database.Data[MySqlNumber] is int number ? IsMySqlOutage(database, number) : IsOtherOutage(database)),

        // MySqlConnector does not wrap all exceptions of its socket.
        _ => error.Data.Contains(Mark) || (IsNetworkFailure(error)
            && error.StackTrace?.Contains(" MySqlConnector.", StringComparison.Ordinal) == true),
    };

    /// <summary>Whether an exception or one of its causes reports an outage. False for a cancellation.</summary>
    internal static bool IsCausedByOutage(Exception? error) =>
        error is not (null or OperationCanceledException or AggregateException)
        && (IsOutage(error) || IsCausedByOutage(error.InnerException));

    /// <summary>Whether MySQL or MariaDB is read-only. The number 1290 stands for other options too.</summary>
    internal static bool IsReadOnlyMySql(DbException error) => error.Data[MySqlNumber] is 1836
        || (error.Data[MySqlNumber] is 1290 && error.Message.Contains("read-only", StringComparison.Ordinal));

    internal static bool IsNetworkFailure(Exception? error) =>
        error is SocketException or TimeoutException or EndOfStreamException
            or IOException { InnerException: SocketException };

    private static bool IsHostDown(Exception error) => error is DbException { IsTransient: true }
        or OperationCanceledException || IsNetworkFailure(error) || IsOutage(error);

    private static bool IsOtherOutage(DbException error) => error.SqlState switch
    {
        // Npgsql has skipped all hosts, because they are standbys or have failed within Host Recheck Seconds.
        null => error.Message.StartsWith("No suitable host", StringComparison.Ordinal),

        // Only PostgreSQL's own errors name a routine.
        PoolerError => !error.Data.Contains("Routine")
            && !_poolerRefusals.Any(text => error.Message.Contains(text, StringComparison.Ordinal)),

        // A standby refuses a write exactly as a transaction does that the program has made read-only.
        "25006" => true,

        // It also refuses SERIALIZABLE, the default of scopes, and READ WRITE. Unlike texts, routines have no language.
        "0A000" => error.Data["Routine"] is "call_enum_check_hook" or "GetSerializableTransactionSnapshot"
            || error.Message.Contains("during recovery", StringComparison.Ordinal),

        // No connection, too many connections, a shutdown, a crash, or a start.
        ['0', '8', ..] or "53300" or "57P01" or "57P02" or "57P03" => true,
        _ => false,
    };

    private static bool IsMySqlOutage(DbException error, int number) => number switch
    {
        // Too many connections, no host, a node that is not ready, a shutdown, or the offline mode.
        1040 or 1203 or 1042 or 1047 or 1053 or 3032 => true,

        // The server has lost or ended the session.
        1152 or (>= 1158 and <= 1161) or 1927 or 3169 or 4031 => true,

        // A command's timeout. A server that is only slow answers its cancellation with an error.
        -1 => error.InnerException is not DbException,

        // A stopped server has removed its socket.
        0 => error.Message.StartsWith("Cannot find Unix Socket", StringComparison.Ordinal),
        _ => IsReadOnlyMySql(error),
    };
}
