using System.Data;
using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

/// <summary>Enlists a connection with the package for its driver, if the program references that package.</summary>
/// <param name="Transaction">The transaction.</param>
/// <param name="Connection">The connection.</param>
/// <param name="Isolation">Its isolation level.</param>
/// <param name="NeedsLocal">Whether the result must be the driver's transaction object.</param>
internal sealed record DriverEnlistment(
    TransactionBuilder Transaction, DbConnection Connection, IsolationLevel Isolation, bool NeedsLocal)
{
    /// <summary>The connection. No enlistment exists for an untested version of its driver.</summary>
    public DbConnection Connection { get; } =
        FindUntested(Connection) is { } obstacle ? throw new NotSupportedException(obstacle) : Connection;

    /// <summary>Whether the program has passed a closed connection, so that its session may be ended.</summary>
    public bool OwnsSession { get; init; }

    /// <summary>
    /// In a branch: completes when it has disposed of its connection. The program runs while the branch is prepared, so
    /// the resource must prevent its statements from committing until then. Null outside of a branch.
    /// </summary>
    public Task? BranchEnd { get; init; }

    /// <summary>Whether the program's own COMMIT should fail. MySQL always refuses it.</summary>
    public bool RefusesCommit { get; init; }

    /// <summary>Whether it serves a request: in a branch, or in a transaction that an endpoint has begun.</summary>
    public bool IsOfRequest => BranchEnd is not null || Transaction.Role is BuilderRole.Endpoint;

    /// <summary>Whether a branch has the default of <see cref="BranchOptions.IsolationLevel"/>.</summary>
    public bool HasDefaultLevel => Isolation == IsolationLevel.Unspecified && IsOfRequest;

    /// <summary>
    /// Returns the settings of a connection, without its password. Unlike its connection string, they do not depend on
    /// whether it has been open, as that of a pooled context may have been.
    /// </summary>
    public static string SettingsOf(DbConnection connection) =>
        DriverOf(connection)?.SettingsOf(connection) ?? connection.ConnectionString;

    /// <summary>Returns the most connections of a connection's pool; null without a pool.</summary>
    public static int? PoolSizeOf(DbConnection connection) => DriverOf(connection)?.PoolSizeOf(connection);

    /// <summary>Makes the drivers that the program references report to <see cref="WorkStatements"/>.</summary>
    public static bool ListenToStatements()
    {
        IDatabaseDriver.Postgres?.Listen();
        IDatabaseDriver.MySql?.Listen();
        return true;
    }

    /// <summary>Returns why a connection cannot be enlisted, or null.</summary>
    public static string? FindObstacle(DbConnection connection) => DriverOf(connection) is null
        ? $"{connection.GetType()} cannot be enlisted: use Npgsql with the package GrainKeeper.Client.Npgsql, "
            + "MySqlConnector with GrainKeeper.Client.MySqlConnector, or Microsoft.Data.Sqlite"
        : FindUntested(connection);

    public Task<DbTransaction?> RunAsync(CancellationToken token) =>
        DriverOf(Connection)?.EnlistAsync(this, token) ?? throw new NotSupportedException(FindObstacle(Connection));

    private static string? FindUntested(DbConnection? connection) => connection?.GetType() switch
    {
        { Namespace: "Npgsql" } type => TestedLibrary.Npgsql.FindObstacle(type),
        { Namespace: "MySqlConnector" } type => TestedLibrary.MySqlConnector.FindObstacle(type),
        { Namespace: SqliteDriver.Namespace } type => TestedLibrary.Sqlite.FindObstacle(type),
        _ => null,
    };

    private static IDatabaseDriver? DriverOf(DbConnection connection) => connection.GetType().Namespace switch
    {
        "Npgsql" => IDatabaseDriver.Postgres,
        "MySqlConnector" => IDatabaseDriver.MySql,
        SqliteDriver.Namespace => SqliteDriver.Instance,
        _ => null,
    };
}
