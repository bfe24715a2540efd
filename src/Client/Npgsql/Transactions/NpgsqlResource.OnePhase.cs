using GrainKeeper.Common.AtomicCommit.Programs;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

// The commit of a connection that is the only participant.
internal sealed partial class NpgsqlResource : IOnePhaseResource
{
    // After the crash of a session, PostgreSQL recovers under the same postmaster, but resets its statistics.
    private const string Incarnation = $"{PreparedTransactionCommands.Server} || ' ' "
        + "|| extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time())::text";

    // COMMIT reports success in a transaction that a statement of another thread has failed since the check.
    private static readonly string[] _commitAlone = ["SELECT pg_current_xact_id_if_assigned()::text", "COMMIT"];

    private static readonly string _beforeCommit =
        $"SELECT pg_current_xact_id()::text, {PreparedTransactionCommands.TransactionStart}, {Incarnation}, "
        + PreparedTransactionCommands.DurableSettings(isLocal: true);

    private static readonly string _beforeMarkedCommit = $"{_beforeCommit}, {ReadMark}";
    private string? _xidAlone;
    private bool _hasSentCommit;

    public Task<string?> CheckAsync(CancellationToken token) => CheckAsync([], token);

    public async Task<string?> CheckAsync(string[] further, CancellationToken token)
    {
        Release();
        RequireSession();
        string[] check = HasTrap
            ? [_beforeCommit, "CLOSE ALL"]
            : [MarkedBy is null ? _beforeCommit : _beforeMarkedCommit];
        var row = await QueryAloneAsync([.. check, .. further], token).ConfigureAwait(false);
        (_xidAlone, MayHaveCommitted) = ((string)row[0], !IsEnlisted((string)row[1], row[^1]));
        return MayHaveCommitted ? throw EndedEarly() : row[2] as string;
    }

    public async Task<bool> CommitAloneAsync(CancellationToken token)
    {
        using var standby = new StandbyWaitObserver(_connection);
        _hasSentCommit = true;
        try
        {
            var row = await QueryAloneAsync(_commitAlone, token).ConfigureAwait(false);
            MayHaveCommitted = !_xidAlone!.Equals(row[0]);
            return MayHaveCommitted ? throw EndedEarly() : !standby.WasInterrupted;
        }
        catch (Exception) when (standby.WasInterrupted)
        {
            return false;
        }
    }

    // A pooler may report the loss of its server with the same severity. Only PostgreSQL's own errors name a routine.
    public bool IsRefusal(Exception failure) => MayHaveCommitted || failure.InnerException
        is PostgresException { InvariantSeverity: "ERROR", Routine: not null } or NpgsqlOperationInProgressException;

    public async Task<OnePhaseInput.Reported> AskAsync(bool confirms, CancellationToken token)
    {
        // A pooler may pass each statement to another server.
        var query = $"SELECT {Incarnation}, pg_xact_status('{_xidAlone}'::xid8)"
            + (confirms ? $", {PreparedTransactionCommands.Confirmation}" : null);
        using var original = CloneConnection();
        return await new SeparateConnections(original, ScopeSettings.Of(original).OfObservers)
            .UseAsync(ReadAsync, token).ConfigureAwait(false);

        async Task<OnePhaseInput.Reported> ReadAsync(NpgsqlConnection connection)
        {
            using var standby = new StandbyWaitObserver(connection);
            try
            {
                var row = (await PreparedTransactionCommands.QueryAsync(connection, [query], token)
                    .ConfigureAwait(false))[0][0];
                return standby.WasInterrupted
                    ? throw new InvalidOperationException(StandbyWaitObserver.Explanation)
                    : new(row[0] as string, StatusOf(row[1]));
            }
            catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InvalidParameterValue)
            {
                // The server has not reached this id.
                return new(null, LocalStatus.Unknown);
            }
        }
    }

    private static LocalStatus StatusOf(object status) => status switch
    {
        "in progress" => LocalStatus.Running,
        "committed" => LocalStatus.Committed,
        "aborted" => LocalStatus.Aborted,
        _ => LocalStatus.Unknown,
    };

    private async Task<object[]> QueryAloneAsync(string[] statements, CancellationToken token)
    {
        try
        {
            return (await PreparedTransactionCommands.QueryAsync(_connection, statements, token)
                .ConfigureAwait(false))[0][0];
        }
        catch (NpgsqlException e)
        {
            throw e is NpgsqlOperationInProgressException
                ? StillOpen(e)
                : new InvalidOperationException(PreparedTransactionCommands.Explain(e, "COMMIT"), e);
        }
    }
}
