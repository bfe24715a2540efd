using System.Collections.Concurrent;
using System.Data.Common;
using System.Transactions;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// Other requests of a program, which share its pools and connection objects. Their acknowledged writes must stay.
/// </summary>
/// <param name="client">The client for their own scopes.</param>
/// <param name="nextRow">Returns an unused key.</param>
internal sealed class Bystanders(GrainKeeperClient client, Func<int> nextRow)
{
    /// <summary>Each row that they have tried to insert, with the error if that has failed.</summary>
    public ConcurrentQueue<(ContractDatabase Database, int Row, Exception? Error)> Writes { get; } = [];

    /// <summary>Runs a request that inherits nothing from the caller.</summary>
    public static Task RunApartAsync(Func<Task> request)
    {
        using (ExecutionContext.SuppressFlow())
        {
            return Task.Run(request);
        }
    }

    public static TransactionScope Scope(TransactionScopeOption option) => new(
        option,
        new TransactionOptions { IsolationLevel = IsolationLevel.ReadCommitted, Timeout = TimeSpan.FromMinutes(5) },
        TransactionScopeAsyncFlowOption.Enabled);

    /// <summary>Opens a connection, writes and closes it: with no scope, a suppressed one, or its own.</summary>
    public async Task WriteAsync(ContractDatabase database, DbConnection connection, TransactionScopeOption? option)
    {
        var row = nextRow();
        Writes.Enqueue((database, row, await Record.ExceptionAsync(async () =>
        {
            using var scope = option is { } wanted && connection is NpgsqlConnection ? Scope(wanted) : null;
            if (Transaction.Current is not null)
            {
                await client.Transactions.EnlistScopeAsync([(NpgsqlConnection)connection]);
            }

            await connection.OpenAsync();
            await using var command = connection.CreateCommand();
            command.CommandText = $"INSERT INTO {database.Table} VALUES ({row})";
            await command.ExecuteNonQueryAsync();
            await connection.CloseAsync();
            scope?.Complete();
        })));
    }
}
