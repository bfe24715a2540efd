using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Enlists connections of Microsoft.Data.Sqlite, by ADO.NET alone. That driver has no asynchronous I/O, and reports no
/// statements.
/// </summary>
internal sealed class SqliteDriver : IDatabaseDriver
{
    public const string Namespace = "Microsoft.Data.Sqlite";

    public static SqliteDriver Instance { get; } = new();

    public static bool Owns(DbConnection connection) => connection.GetType().Namespace == Namespace;

    /// <summary>Runs a statement in the connection's transaction, if it has one, and returns its rows.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="statement">The statement.</param>
    /// <param name="seconds">The longest wait for a lock; null for the connection's default.</param>
    public static List<object[]> Query(DbConnection connection, string statement, int? seconds = null)
    {
        using var command = connection.CreateCommand();
        (command.CommandText, command.CommandTimeout) = (statement, seconds ?? command.CommandTimeout);
        using var reader = command.ExecuteReader();
        List<object[]> rows = [];
        while (reader.Read())
        {
            rows.Add(new object[reader.FieldCount]);
            reader.GetValues(rows[^1]);
        }

        return rows;
    }

    public async Task<DbTransaction?> EnlistAsync(DriverEnlistment request, CancellationToken token)
    {
        var (transaction, connection) = (request.Transaction, request.Connection);
        if (transaction.Caller is not null)
        {
            throw new NotSupportedException(
                "a called service cannot join a transaction with SQLite, which has no prepared transactions: use "
                + "PostgreSQL, MySQL or MariaDB there");
        }

        AmbientWork.Leave();
        await (connection.State == ConnectionState.Closed ? connection.OpenAsync(token) : Task.CompletedTask).OnPool();
        var path = connection.DataSource;
        if (path is not "" && AmbientWork.FindAll().Append(transaction).Any(each => HasLocked(each, path)))
        {
            throw new InvalidOperationException(
                $"a running work has locked {path}, so a second connection would wait for ever: use one connection or "
                + "context, and run other transactions in AfterCommit");
        }

        // The write lock of the work would block the creation of the tables.
        var database = transaction.Session?.Workers.FindLast<SqliteDatabase>(null).Find(own => own.FindPath() == path);
        var tables = database?.RequireAsync(null, token);
        await tables.OrCompleted().EndedOnPool();
        var limit = transaction.LockWait ?? SqliteTurns.MaxWait;
        var turn = path is "" ? null : await SqliteTurns.EnterAsync(path, isProbe: false, limit, token).OnPool();
        var resource = new SqliteResource(connection, turn, database, tables);
        try
        {
            var local = resource.Begin();
            transaction.Enlist(resource);
            return local;
        }
        catch
        {
            await resource.RollbackAsync(null, CancellationToken.None).OnPool();
            throw;
        }
    }

    public string SettingsOf(DbConnection connection) => connection.DataSource;

    public int? PoolSizeOf(DbConnection connection) => null;

    public void Listen()
    {
    }

    private static bool HasLocked(TransactionBuilder transaction, string path)
    {
        lock (transaction.Enlisting)
        {
            return transaction.Enlisted?.Resources.Any(each => each is SqliteResource { IsOpen: true } own
                && own.Path == path) == true;
        }
    }
}
