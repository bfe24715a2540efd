using System.Data;
using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// <c>RunAsync</c> in a test that has turned the <see cref="Hosting.TransactionSwitch"/> off. It makes one attempt, in
/// an ordinary transaction of its database. As in an endpoint of that host, no other step joins it or is refused.
/// </summary>
internal static class LocalWork
{
    public static bool IsChosen(ITransactions transactions) =>
        transactions is TransactionClient { Session.Workers.DisabledBy: not null };

    /// <summary>Runs work that commits by itself, and then the actions that it has added.</summary>
    public static async Task RunAsync(
        ITransactions transactions, EnlistedWorkOptions options, Func<TransactionBuilder, Task> commit)
    {
        var transaction = new TransactionBuilder(
            (TransactionClient)transactions,
            options.Settings ?? new(),
            new("local", [], 0, []),
            new BuilderRole.Local());
        try
        {
            await commit(transaction).ConfigureAwait(true);
        }
        finally
        {
            await transaction.EndAsync().ConfigureAwait(true);
        }

        await transaction.EndActionsAsync(isEmpty: true).ConfigureAwait(true);
    }

    /// <summary>Runs work in a transaction of a connection.</summary>
    public static async Task CommitAsync(DbConnection connection, Func<Task> work, CancellationToken token)
    {
        var wasClosed = connection.State == ConnectionState.Closed;
        await (wasClosed ? connection.OpenAsync(token) : Task.CompletedTask).ConfigureAwait(true);
        try
        {
            // The commands of a work name no transaction object, which MySqlConnector would require.
            await ExecuteAsync("BEGIN").ConfigureAwait(true);
            try
            {
                await work().ConfigureAwait(true);
                token.ThrowIfCancellationRequested();

                // PostgreSQL answers the COMMIT of a failed transaction by a silent rollback.
                await ExecuteAsync("SELECT 1; COMMIT").ConfigureAwait(true);
            }
            catch
            {
                await ExecuteAsync("ROLLBACK").ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                throw;
            }
        }
        finally
        {
            await (wasClosed ? connection.CloseAsync() : Task.CompletedTask).ConfigureAwait(false);
        }

        async Task ExecuteAsync(string statement)
        {
            var command = connection.CreateCommand();
            await using var end = command.ConfigureAwait(false);
            command.CommandText = statement;
            await command.ExecuteNonQueryAsync(CancellationToken.None).ConfigureAwait(false);
        }
    }
}
