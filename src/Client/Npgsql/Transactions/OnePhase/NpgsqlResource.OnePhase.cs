using GrainKeeper.Common.AtomicCommit.Programs;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

// The commit of a connection that is the only participant.
internal sealed partial class NpgsqlResource : IOnePhaseResource
{
    // After the crash of a session, PostgreSQL recovers under the same postmaster, but resets its statistics.
    private const string Incarnation = $"{PreparedTransactionCommands.Server} || ' ' "
        + "|| extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time())::text";

    // With these values from its begin, a work needs no request for its check.
    private const string AndXid = $" || ',' || pg_current_xact_id() || ',' || coalesce({Incarnation}, '')";

    private const string IdleTimeout = "25P03";
    private const string HasEnded = "the enlisted transaction has ended";

    private static readonly string _durableSettings = PreparedTransactionCommands.DurableSettings(isLocal: true);

    private static readonly string _beforeCommit =
        $"SELECT pg_current_xact_id()::text, {PreparedTransactionCommands.TransactionStart}, {Incarnation}, "
        + _durableSettings;

    private static readonly string _beforeMarkedCommit = $"{_beforeCommit}, {ReadMark}";
    private string? _xidAlone;
    private string? _incarnation;
    private bool _hasSentCommit;
    private bool _hasPassedGuard;

    public async Task<string?> CheckAsync(CancellationToken token)
    {
        if (_incarnation is null)
        {
            return await CheckAsync([], token).ConfigureAwait(false);
        }

        Release();
        RequireSession();
        return _incarnation;
    }

    public async Task<string?> CheckAsync(string[] further, CancellationToken token)
    {
        Release();
        RequireSession();
        string[] check = HasTrap
            ? [_beforeCommit, "CLOSE ALL"]
            : [MarkedBy is null ? _beforeCommit : _beforeMarkedCommit];
        try
        {
            var row = (await PreparedTransactionCommands.QueryAsync(_connection, [.. check, .. further], token)
                .ConfigureAwait(false))[0][0];
            (_xidAlone, MayHaveCommitted) = ((string)row[0], !IsEnlisted((string)row[1], row[^1]));
            return MayHaveCommitted ? throw EndedEarly() : row[2] as string;
        }
        catch (NpgsqlException e)
        {
            throw ExplainCommit(e);
        }
    }

    public async Task<bool> CommitAloneAsync(CancellationToken token)
    {
        // COMMIT reports success in a transaction that has failed or ended. There the query fails, which skips it.
        var guard = $"SELECT (CASE WHEN pg_current_xact_id_if_assigned() = '{_xidAlone}' THEN '0' "
            + $"ELSE '{HasEnded}' END)::int, {_durableSettings}";
        var batch = new NpgsqlBatch(_connection) { BatchCommands = { new(guard), new("COMMIT") } };
        await using var end = batch.ConfigureAwait(false);
        if (HasTrap)
        {
            batch.BatchCommands.Insert(1, new NpgsqlBatchCommand("CLOSE ALL"));
        }

        using var standby = new StandbyWaitObserver(_connection);
        _hasSentCommit = true;
        try
        {
            var reader = await batch.ExecuteReaderAsync(token).ConfigureAwait(false);
            _hasPassedGuard = true;
            await using (reader.ConfigureAwait(false))
            {
                // No further statement has rows, so this waits for all of them.
                await reader.NextResultAsync(token).ConfigureAwait(false);
            }

            return !standby.WasInterrupted;
        }
        catch (Exception) when (standby.WasInterrupted)
        {
            return false;
        }
        catch (NpgsqlException e)
        {
            MayHaveCommitted = e is PostgresException && e.Message.Contains(HasEnded, StringComparison.Ordinal);
            throw MayHaveCommitted ? EndedEarly()
                : _decides && e.SqlState == IdleTimeout
                    ? Errors.DatabaseOutages.Create($"the program has paused before its commit ({e.Message})")
                : ExplainCommit(e);
        }
    }

    // A pooler may report the loss of its server with the same severity. Only PostgreSQL's own errors name a routine.
    // The answers keep their order, so COMMIT has not begun if even a shutdown precedes the row of its guard.
    public bool IsRefusal(Exception failure) => MayHaveCommitted
        || failure.InnerException is NpgsqlOperationInProgressException
        || (failure.InnerException is PostgresException { Routine: not null } error
            && (error.InvariantSeverity == "ERROR" || (error.Routine == "ProcessInterrupts" && !_hasPassedGuard)));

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

    private static InvalidOperationException ExplainCommit(NpgsqlException error) => error switch
    {
        NpgsqlOperationInProgressException => StillOpen(error),

        // In a failed transaction, each statement of a batch fails.
        { InnerException: AggregateException { InnerException: PostgresException first } } => ExplainCommit(first),
        _ => new(PreparedTransactionCommands.Explain(error, "COMMIT"), error),
    };
}
