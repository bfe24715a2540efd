using System.Data;
using System.Data.Common;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// <c>RunAsync</c> in a test that has turned the <see cref="Hosting.TransactionSwitch"/> off. It makes one attempt, in
/// an ordinary transaction of its database. As in an endpoint of that host, no other step joins it or is refused.
/// </summary>
internal static class LocalWork
{
    private static readonly ConditionalWeakTable<object, TransactionBuilder> _running = [];

    public static bool IsChosen(ITransactions transactions) =>
        transactions is TransactionClient { Session.Workers.DisabledBy: not null };

    /// <summary>Returns the transaction of the work that runs with a context or connection, or null.</summary>
    /// <remarks>A nested behaviour calls <c>RunAsync</c> too, because it sees no running work.</remarks>
    public static TransactionBuilder? FindRunning(object database) =>
        _running.TryGetValue(database, out var transaction) ? transaction : null;

    /// <summary>Runs work that commits a context or connection, and then the actions that it has added.</summary>
    public static async Task RunAsync(
        ITransactions transactions, object database, EnlistedWorkOptions options, Func<TransactionBuilder, Task> commit)
    {
        var transaction = new TransactionBuilder(
            (TransactionClient)transactions,
            options.Settings ?? new(),
            new("local", [], 0, []),
            new BuilderRole.Local());
        _running.Add(database, transaction);
        try
        {
            await commit(transaction).ConfigureAwait(true);
        }
        finally
        {
            _running.Remove(database);
            await transaction.EndAsync().ConfigureAwait(true);
        }

        await transaction.EndActionsAsync(isEmpty: true).ConfigureAwait(true);
    }

    /// <summary>Precedes a commit. PostgreSQL would answer that of a failed transaction by a silent rollback.</summary>
    public static Task RequireUsableAsync(DbConnection connection, DbTransaction? transaction = null) =>
        ExecuteAsync(connection, "SELECT 1", transaction);

    /// <summary>Runs work in a transaction of a connection.</summary>
    public static async Task CommitAsync(DbConnection connection, Func<Task> work, CancellationToken token)
    {
        var wasClosed = connection.State == ConnectionState.Closed;
        await (wasClosed ? connection.OpenAsync(token) : Task.CompletedTask).ConfigureAwait(true);
        try
        {
            // The commands of a work name no transaction object, which MySqlConnector would require.
            await ExecuteAsync(connection, "BEGIN").ConfigureAwait(true);
            try
            {
                await work().ConfigureAwait(true);
                token.ThrowIfCancellationRequested();
                await RequireUsableAsync(connection).ConfigureAwait(true);
                await ExecuteAsync(connection, "COMMIT").ConfigureAwait(true);
            }
            catch
            {
                await ExecuteAsync(connection, "ROLLBACK").ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                throw;
            }
        }
        finally
        {
            await (wasClosed ? connection.CloseAsync() : Task.CompletedTask).ConfigureAwait(false);
        }
    }

    private static async Task ExecuteAsync(DbConnection connection, string statement, DbTransaction? transaction = null)
    {
        var command = connection.CreateCommand();
        await using var end = command.ConfigureAwait(false);
        (command.CommandText, command.Transaction) = (statement, transaction);
        await command.ExecuteNonQueryAsync(CancellationToken.None).ConfigureAwait(false);
    }
}
