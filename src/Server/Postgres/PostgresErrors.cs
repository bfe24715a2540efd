using System.Net.Sockets;
using GrainKeeper.Core.AtomicCommit;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>Describes database errors for callers and logs, without revealing the connection string.</summary>
internal static class PostgresErrors
{
    /// <summary>The error if prepared transactions are disabled.</summary>
    public const string Disabled =
        "max_prepared_transactions is 0: set it in postgresql.conf to at least the number of concurrent transactions, for example 100, and restart PostgreSQL";

    /// <summary>The error if a commit is durable only on the primary, and a failover would undo it.</summary>
    public const string NotReplicated =
        "the database's synchronous standby does not confirm commits, and a failover would undo them: see pg_stat_replication, start the standby, or remove it from synchronous_standby_names";

    /// <summary>The error if the server refuses writes.</summary>
    public const string ReadOnly =
        "PostgreSQL accepts no writes: it is a standby, or default_transaction_read_only is set. Specify the primary, or all hosts, so that the servers can find the primary: Host=db1,db2";

    /// <summary>
    /// Whether the session has ended, and possibly its server. The last command may or may not have been executed. Connection poolers
    /// report this with connection errors (PgBouncer with 08P01).
    /// </summary>
    public static bool IsConnectionLost(PostgresException e) => e.SqlState.StartsWith("57P", StringComparison.Ordinal) || e.SqlState.StartsWith("08", StringComparison.Ordinal);

    /// <summary>Whether another session is committing or rolling back the prepared transaction.</summary>
    public static bool IsBusy(PostgresException e) => e.SqlState == PostgresErrorCodes.ObjectNotInPrerequisiteState;

    /// <summary>Whether there is no prepared transaction with this id.</summary>
    public static bool IsMissing(PostgresException e) => e.SqlState == PostgresErrorCodes.UndefinedObject;

    /// <summary>Returns the No vote for an error. Constraints and <c>RAISE</c> are the user's rules.</summary>
    public static TransactionVote VoteOf(Exception error, string prefix = "") =>
        (error as PostgresException)?.SqlState switch
        {
            PostgresErrorCodes.LockNotAvailable or PostgresErrorCodes.DeadlockDetected
                or PostgresErrorCodes.SerializationFailure => TransactionVote.Conflict(prefix + Describe(error)),
            ['2', '3', ..] or PostgresErrorCodes.RaiseException => TransactionVote.Refusal(prefix + Describe(error)),
            _ => TransactionVote.No(prefix + Describe(error)),
        };

    /// <summary>Returns the reason in one line.</summary>
    public static string Describe(Exception error) => error switch
    {
        PostgresException { SqlState: PostgresErrorCodes.DeadlockDetected } e => $"deadlock in the database: {e.MessageText}",
        PostgresException { SqlState: PostgresErrorCodes.SerializationFailure } e => $"another transaction has changed what this one reads or writes: {e.MessageText}",
        PostgresException { SqlState: PostgresErrorCodes.LockNotAvailable } => "another transaction holds a lock in the database for longer than LockWait",
        PostgresException { SqlState: PostgresErrorCodes.QueryCanceled } => "the database took longer than LockWait and ResourcePatience allow",
        PostgresException { SqlState: PostgresErrorCodes.ObjectNotInPrerequisiteState } e when e.MessageText.StartsWith("prepared transactions are disabled", StringComparison.Ordinal) => Disabled,
        PostgresException { SqlState: PostgresErrorCodes.OutOfMemory } e => $"{e.MessageText}: raise max_prepared_transactions or max_locks_per_transaction, or shared memory, and restart PostgreSQL",
        PostgresException e => $"{e.SqlState}: {e.MessageText}",
        DatabaseUnavailableException e => e.Message,
        OperationCanceledException or TimeoutException => "the database did not respond in time",
        NpgsqlException { InnerException: TimeoutException } => "the database did not respond in time",
        NpgsqlException { InnerException: SocketException e } => $"the database cannot be reached: {e.SocketErrorCode}",
        NpgsqlException => "the connection to the database was lost, or could not be opened",
        NotSupportedException => "a statement contains several statements, or a value that cannot be sent",
        _ => $"{error.GetType().Name} in the database's client",
    };
}

/// <summary>A database has not executed a decision yet. The server tries again.</summary>
internal sealed class DatabaseUnavailableException : Exception
{
    public DatabaseUnavailableException(string message)
        : base(message)
    {
    }

    public DatabaseUnavailableException(string message, Exception inner)
        : base(message, inner)
    {
    }
}
