using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

// The vote of a connection whose database has no prepared transactions.
internal sealed partial class NpgsqlResource : ILastResource
{
    private const string Idle = "idle_in_transaction_session_timeout";
    private const string InBlock = "grainkeeper.marks";
    private bool _decides;

    public bool IsLast { get; set; }

    public async Task<HeldMarker> MarkAsync(Marker marker, ProgramCommitHost commit, CancellationToken token)
    {
        Release();
        RequireSession();
        var (store, found) = await FindTablesAsync(commit.Client.Workers, token).ConfigureAwait(false);

        // A suspended program would block the other participants until its connection ends. A lower limit stays.
        var limit = FormattableString.Invariant(
            $"least({TransactionSettings.Milliseconds(commit.Timeout)}, ")
            + $"nullif(extract(epoch FROM current_setting('{Idle}')::interval) * 1000, 0))::int::text";
        try
        {
            // If the program has ended the transaction, the local setting ends too, and no marker commits alone.
            string[] further =
            [
                $"SELECT set_config('{Idle}', {limit}, true), set_config('{InBlock}', 'on', true)",
                $"{found.Sql.Insert(marker, commits: true, found.Database.Name)} "
                    + $"WHERE current_setting('{InBlock}', true) = 'on'",
            ];
            await CheckAsync(further, token).ConfigureAwait(false);
            _decides = true;
            return new(found.Database, store);
        }
        catch (InvalidOperationException e) when (e.InnerException is PostgresException cause)
        {
            switch (cause.SqlState)
            {
                case PostgresErrorCodes.NotNullViolation or PostgresErrorCodes.UndefinedTable
                    or PostgresErrorCodes.InvalidSchemaName:
                    store.Forget();
                    throw FoundTables.Missed(cause);
                case PostgresErrorCodes.ReadOnlySqlTransaction when cause.Routine == "PreventCommandIfReadOnly":
                    throw new InvalidOperationException(
                        "its transaction is read-only, but must store the decision, because the database has no "
                        + "prepared transactions: let it write, or set max_prepared_transactions");
                case PostgresErrorCodes.InsufficientPrivilege:
                    throw new InvalidOperationException(
                        $"{e.Message}: grant the role of the work SELECT and INSERT on {found.Sql.Prefix}"
                            + $"{DecisionTables.Identity} and {found.Sql.Prefix}{DecisionTables.Decisions}",
                        cause);
                default:
                    throw;
            }
        }
    }

    public Task CloseAsync() => IsSameSession ? _connection.CloseAsync() : Task.CompletedTask;

    /// <summary>Returns the tables in which a worker would probe. A physical copy has the same identity.</summary>
    private async Task<(MarkerTables Store, FoundTables Found)> FindTablesAsync(
        WorkerCoverage workers, CancellationToken token)
    {
        await workers.RequireAsync(this, token).ConfigureAwait(false);
        var all = workers.FindLast<NpgsqlRecoverableDatabase>(DatabaseId);

        // Modules may have their own roles, and so their own tables.
        foreach (var database in all.OrderBy(each => each.Role != _connection.UserName))
        {
            if (await database.Tables.RequireAsync(Server, token).ConfigureAwait(false) is { } found)
            {
                return (database.Tables, found);
            }
        }

        throw all is []
            ? new InvalidOperationException(
                "it has no prepared transactions, so it needs a recovery worker in this program: use the client of a "
                + "host, and pass the database to AddGrainKeeperTransactions. Or set max_prepared_transactions")
            : DatabaseOutages.Create(
                "the worker of this database has reached another server, so that has restarted, or one is a copy: try "
                + "again, or pass the same hosts to AddGrainKeeperTransactions");
    }
}
