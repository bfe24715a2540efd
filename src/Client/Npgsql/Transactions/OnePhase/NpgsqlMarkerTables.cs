using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>The markers in PostgreSQL, on the connection of its worker.</summary>
/// <param name="database">The worker's database.</param>
/// <param name="address">Its configured hosts, port and database.</param>
internal sealed class NpgsqlMarkerTables(NpgsqlRecoverableDatabase database, string address) : MarkerTables
{
    private const string Begin = "BEGIN ISOLATION LEVEL READ COMMITTED";

    private const string Locate = $"SELECT {PreparedTransactionCommands.Server}, "
        + "(SELECT relnamespace::regnamespace::text || '.' FROM pg_class "
        + $"WHERE oid = to_regclass('{DecisionTables.Identity}') "
        + $"AND to_regclass('{DecisionTables.Decisions}') IS NOT NULL)";

    // A probe that finds the program's open transaction tries again later, so that it delays no other.
    private static readonly string[] _hasty =
        ["SET LOCAL lock_timeout = 50", "SET LOCAL synchronous_commit = local"];

    private static readonly string[] _durable =
        [$"SELECT {PreparedTransactionCommands.DurableSettings(isLocal: true)}"];

    protected override async Task<Place?> LocateAsync(CancellationToken token)
    {
        var row = (await QueryAsync(Locate, Access.Read, token).ConfigureAwait(false))[0];
        return new(address, (string)row[0], row[1] as string);
    }

    protected override Task<List<object[]>> QueryAsync(string statement, Access access, CancellationToken token) =>
        database.UseAsync(
            async (connection, limit) =>
            {
                // The confirmation is a part of the statement, because the next one may reach another server.
                string[] all = access switch
                {
                    Access.Read => [statement],
                    Access.ConfirmedRead =>
                        [$"SELECT *, {PreparedTransactionCommands.Confirmation} FROM ({statement}) m"],
                    _ => [Begin, .. access == Access.Write ? _hasty : _durable, statement, "COMMIT"],
                };
                using var standby = new StandbyWaitObserver(connection);
                var rows = await PreparedTransactionCommands.QueryAsync(connection, all, limit).ConfigureAwait(false);
                return standby.WasInterrupted ? throw DatabaseOutages.Create(StandbyWaitObserver.Explanation) : rows[0];
            },
            token);
}
