using System.Data;
using System.Data.Common;
using System.Globalization;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>Calls ADO.NET. The default value blocks and returns completed tasks, for synchronous callers.</summary>
internal readonly struct DatabaseCalls(CancellationToken token)
{
    private readonly bool _isAsync = true;

    internal CancellationToken Token => token;

    /// <summary>Replaces the connection's command timeout.</summary>
    internal int? TimeoutSeconds { get; init; }

    /// <summary>Replaces the limit for the rows of a query, which is a batch of the cleanup.</summary>
    internal int? MaxRows { get; init; }

    /// <summary>Ends a transaction. A failure would hide its outcome, or the reason for its rollback.</summary>
    internal static async Task TryDisposeAsync(IAsyncDisposable transaction)
    {
        try
        {
            await transaction.DisposeAsync().OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // It ends with its broken connection.
        }
    }

    /// <summary>Whether a connection names several hosts, so that the program expects to reach the primary.</summary>
    internal static bool HasSeveralHosts(DbConnection connection) =>
        connection.DataSource.Contains(',', StringComparison.Ordinal);

    /// <summary>
    /// Ends a session with a read-only server, because MySqlConnector's pool would return it for every further attempt.
    /// A new session may reach the primary. Never throws.
    /// </summary>
    internal static async Task LeaveMySqlReplicaAsync(DbConnection connection) =>
        await new DatabaseCalls(CancellationToken.None) { TimeoutSeconds = 5 }
            .RunAsync(connection, null, "KILL CONNECTION_ID()").EndedOnPool();

    /// <summary>Closes a connection that MySqlConnector has left connecting, as it does without its socket.</summary>
    internal static async Task EndFailedOpeningAsync(DbConnection connection) =>
        await (connection.State == ConnectionState.Connecting ? connection.CloseAsync() : Task.CompletedTask)
            .EndedOnPool();

    /// <summary>Opens a closed connection for the duration of some work.</summary>
    internal async Task WhileOpenAsync(DbConnection connection, Func<Task> work)
    {
        var opens = connection.State == ConnectionState.Closed;
        await (opens ? connection.OpenAsync(token) : Task.CompletedTask).OnPool();
        try
        {
            await work().OnPool();
        }
        finally
        {
            await (opens ? connection.CloseAsync() : Task.CompletedTask).OnPool();
        }
    }

    internal ValueTask<DbTransaction> BeginAsync(DbConnection connection) =>
        _isAsync ? connection.BeginTransactionAsync(token) : new(connection.BeginTransaction());

    /// <returns>The number of changed rows. For a query its first value, or 0 without one.</returns>
    internal async Task<int> RunAsync(
        DbConnection connection, DbTransaction? transaction, string text, bool isQuery = false)
    {
        using var command = CreateCommand(connection, transaction, text);
        if (!isQuery)
        {
            return _isAsync ? await command.ExecuteNonQueryAsync(token).OnPool() : command.ExecuteNonQuery();
        }

        var value = _isAsync ? await command.ExecuteScalarAsync(token).OnPool() : command.ExecuteScalar();
        return Convert.ToInt32(value, CultureInfo.InvariantCulture);
    }

    /// <summary>Returns the rows of all results as text. A given list also has those before a failure.</summary>
    internal async Task<List<string[]>> QueryAsync(
        DbConnection connection, DbTransaction? transaction, string text, List<string[]>? rows = null)
    {
        using var command = CreateCommand(connection, transaction, text);
        using var reader = _isAsync ? await command.ExecuteReaderAsync(token).OnPool() : command.ExecuteReader();
        rows ??= [];
        do
        {
            while (rows.Count < (MaxRows ?? LockTableCleaner.MaxBatch)
                && (_isAsync ? await reader.ReadAsync(token).OnPool() : reader.Read()))
            {
                var values = new object[reader.FieldCount];
                reader.GetValues(values);
                rows.Add(Array.ConvertAll(values, value => Convert.ToString(value, CultureInfo.InvariantCulture)!));
            }
        }
        while (_isAsync ? await reader.NextResultAsync(token).OnPool() : reader.NextResult());
        return rows;
    }

    /// <summary>Ignores the token, because a cancellation would leave the outcome unknown.</summary>
    internal Task CommitAsync(DbTransaction transaction) =>
        _isAsync ? transaction.CommitAsync(CancellationToken.None) : Run(transaction.Commit);

    internal async Task TryRollbackAsync(DbTransaction transaction)
    {
        try
        {
            await (_isAsync ? transaction.RollbackAsync(CancellationToken.None) : Run(transaction.Rollback)).OnPool();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The transaction has ended already, or ends with its broken connection.
        }
    }

    private DbCommand CreateCommand(DbConnection connection, DbTransaction? transaction, string text)
    {
        var command = connection.CreateCommand();
        (command.CommandText, command.Transaction) = (text, transaction);
        if (TimeoutSeconds is { } seconds)
        {
            command.CommandTimeout = seconds;
        }

        return command;
    }

    private static Task Run(Action call)
    {
        call();
        return Task.CompletedTask;
    }
}
