using System.Data;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A PostgreSQL database in which a worker finishes transactions. It keeps a connection of its own, because all
/// connections of the program's pool may be waiting for locks that the unfinished transactions hold.
/// </summary>
internal sealed class NpgsqlRecoverableDatabase : IRenamableDatabase, ILastDatabase
{
    // The connect timeout per host, in seconds, if the connection string names several hosts. It is short because a host without
    // power never answers. Every second attempt uses the program's Timeout instead, because the primary may need longer.
    private const int HostSeconds = 3;

    // The timeout of a statement. The program may allow its own statements more time, but the worker must not hang that long.
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(5);

    // The maximum wait for a synchronous standby. Other programs wait for the locks, so a standby that is down must not delay their release.
    private static readonly TimeSpan StandbyLimit = TimeSpan.FromSeconds(2);

    // Long enough for Npgsql to try all hosts in turn, each for its Timeout. After a cancellation it would start with the first one again.
    private static readonly TimeSpan ConnectLimit = TimeSpan.FromMinutes(2);

    // The settings of successive attempts.
    private readonly SeparateConnections[] _connections;

    // Programs use the connection too, for the tables of their markers.
    private readonly SemaphoreSlim _using = new(1);
    private volatile bool _isDisposed;
    private int _attempt;
    private NpgsqlConnection? _connection;
    private string? _id;

    /// <param name="source">The database.</param>
    public NpgsqlRecoverableDatabase(NpgsqlDataSource source)
    {
        ArgumentNullException.ThrowIfNull(source);

        // Disable Npgsql's cache of host states: after a failover it would treat the new primary as a standby for some
        // time. Also disable the loading of the database's types, which can take long.
        var settings = new NpgsqlConnectionStringBuilder(source.ConnectionString)
        {
            Pooling = false, Enlist = false, HostRecheckSeconds = 0,
            ["Server Compatibility Mode"] = nameof(ServerCompatibilityMode.NoTypeLoading),
        };

        // Multiplexing needs a pool. Npgsql 11 has no such setting.
        if (settings.ContainsKey("Multiplexing"))
        {
            settings["Multiplexing"] = false;
        }

        Name = $"{settings.Host}/{settings.Database ?? settings.Username}";
        Role = settings.Username;
        Tables = new(this, FormattableString.Invariant(
            $"{settings.Host}:{settings.Port}/{settings.Database ?? settings.Username}"));
        var original = (source is NpgsqlMultiHostDataSource hosts ? hosts.WithTargetSession(TargetSessionAttributes.Primary) : source).CreateConnection();
        if (settings.Host?.Contains(',', StringComparison.Ordinal) == true)
        {
            using var own = source.CreateConnection();
            settings.TargetSessionAttributes = PrimaryTarget.Of(own);
            var slow = new SeparateConnections(original, settings);
            settings.Timeout = HostSeconds;
            _connections = [new SeparateConnections(original, settings), slow];
        }
        else
        {
            _connections = [new SeparateConnections(original, settings)];
        }
    }

    public string Name { get; }

    /// <summary>The configured user, or null.</summary>
    public string? Role { get; }

    public bool? Prepares { get; private set; }

    public NpgsqlMarkerTables Tables { get; }

    public IMarkerStore Markers => Tables;

    public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) => UseAsync(
        async (connection, token) =>
        {
            // The prefix needs no escaping: it is empty, or consists of hexadecimal digits, hyphens and a slash.
            var results = await PreparedTransactionCommands.QueryAsync(
                connection,
                [
                    $"SELECT pg_is_in_recovery(), {PreparedTransactionCommands.DatabaseId}, "
                        + $"{PreparedTransactionCommands.Server}, {PreparedTransactionCommands.Prepares}",
                    $"SELECT gid, extract(epoch FROM clock_timestamp() - prepared)::float8 FROM pg_prepared_xacts WHERE database = current_database() AND starts_with(gid, '{prefix}')",
                ],
                token).ConfigureAwait(false);
            Prepares = (bool)results[0][0][^1];
            return results[0][0] is [false, string id, string server, _]
                ? new PreparedTransactions(
                    _id = id, [.. results[1].Select(r => ((string)r[0], TimeSpan.FromSeconds((double)r[1])))])
                {
                    Server = server,
                }
                : throw new InvalidOperationException("the server is a standby: name all hosts of the database in the connection string");
        },
        cancellationToken);

    // ALTER DATABASE … SET changes only what follows the numbers of the cluster and of the database.
    public Task RefreshAsync(IEnumerable<string> identities) =>
        _id?.Split('/')[..2] is { } own && identities.Any(id => id != _id && id.Split('/').Take(2).SequenceEqual(own))
            ? CloseWhenIdleAsync()
            : Task.CompletedTask;

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => FinishAsync(
        async (connection, token) =>
        {
            try
            {
                // Do not wait for the standby. If a failover undoes this commit, the record still holds the commit
                // decision, because the worker calls VerifyAsync before every change of the record.
                var commit = PreparedTransactionCommands.WithoutStandby($"COMMIT PREPARED '{branch}'");
                await PreparedTransactionCommands.FinishAsync(connection, branch, commit, token).ConfigureAwait(false);
            }
            catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.UndefinedObject)
            {
                return;
            }
        },
        cancellationToken);

    public Task RollbackAsync(string branch, CancellationToken cancellationToken) =>
        FinishAsync((connection, token) => PreparedTransactionCommands.RollbackAsync(connection, branch, token), cancellationToken);

    public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) => UseAsync(
        async (connection, token) =>
        {
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
            limit.CancelAfter(StandbyLimit);
            await PreparedTransactionCommands.ConfirmAsync(connection, limit.Token).ConfigureAwait(false);
            return await PreparedTransactionCommands.FindUncommittedAsync(connection, xids, token).ConfigureAwait(false);
        },
        cancellationToken);

    // A transaction that a session has prepared keeps that session's number in its locks. One that the server has
    // recovered from its files, at its start or as a standby, has -1 there.
    public Task<bool> MayHaveReappearedAsync(string branch, CancellationToken cancellationToken) => UseAsync(
        async (connection, token) =>
        {
            var query = "SELECT 1 FROM pg_prepared_xacts JOIN pg_locks ON transactionid = transaction "
                + $"WHERE gid = '{branch}' AND prepared > pg_postmaster_start_time() AND pid IS NULL AND granted "
                + "AND NOT starts_with(virtualtransaction, '-')";
            return (await PreparedTransactionCommands.QueryAsync(connection, [query], token).ConfigureAwait(false))[0]
                is [];
        },
        cancellationToken);

    public ValueTask DisposeAsync()
    {
        _isDisposed = true;
        return new(CloseWhenIdleAsync());
    }

    /// <summary>Runs statements on the worker's connection, within its time limit. Thread-safe.</summary>
    public async Task<T> UseAsync<T>(Func<NpgsqlConnection, CancellationToken, Task<T>> use, CancellationToken token)
    {
        await _using.WaitAsync(token).ConfigureAwait(false);
        try
        {
            return await UseAloneAsync(use, token).ConfigureAwait(false);
        }
        finally
        {
            await (_isDisposed ? CloseAsync() : Task.CompletedTask)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _using.Release();
        }
    }

    /// <summary>
    /// Finishes a prepared transaction. PostgreSQL permits this only to a superuser and to the role that has prepared the transaction. The program's data
    /// source can switch to another role when it connects, so after a permission error this method tries again with a connection from that data source.
    /// </summary>
    private async Task FinishAsync(Func<NpgsqlConnection, CancellationToken, Task> finish, CancellationToken cancellationToken)
    {
        try
        {
            await UseAsync(
                async (connection, token) =>
                {
                    await finish(connection, token).ConfigureAwait(false);
                    return true;
                },
                cancellationToken).ConfigureAwait(false);
        }
        catch (PostgresException e) when (e.SqlState == PostgresErrorCodes.InsufficientPrivilege)
        {
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            limit.CancelAfter(Limit);
            try
            {
                var connection = await _connections[0].OpenOriginalAsync(limit.Token).ConfigureAwait(false);
                await using var end = connection.ConfigureAwait(false);
                await finish(connection, limit.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException canceled) when (!cancellationToken.IsCancellationRequested)
            {
                throw new TimeoutException($"{e.MessageText}, and the program's data source has not connected within {Limit.TotalSeconds:0} s", canceled);
            }
        }
    }

    private async Task CloseWhenIdleAsync()
    {
        await _using.WaitAsync(CancellationToken.None).ConfigureAwait(false);
        await CloseAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _using.Release();
    }

    private async Task<T> UseAloneAsync<T>(
        Func<NpgsqlConnection, CancellationToken, Task<T>> use, CancellationToken cancellationToken)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        try
        {
            if (_connection is not { State: ConnectionState.Open })
            {
                await CloseAsync().ConfigureAwait(false);
                limit.CancelAfter(ConnectLimit);
                var connections = _connections[_attempt];
                _attempt = (_attempt + 1) % _connections.Length;
                _connection = await connections.OpenAsync(limit.Token).ConfigureAwait(false);
                _attempt = 0;
            }

            limit.CancelAfter(Limit);
            return await use(_connection, limit.Token).ConfigureAwait(false);
        }
        catch (Exception e)
        {
            // After a failover another host may be the primary.
            if ((e as PostgresException)?.SqlState is not (PostgresErrorCodes.InsufficientPrivilege
                or PostgresErrorCodes.ObjectNotInPrerequisiteState or PostgresErrorCodes.LockNotAvailable))
            {
                await CloseAsync().ConfigureAwait(false);
            }

            if (e is OperationCanceledException && !cancellationToken.IsCancellationRequested)
            {
                throw new TimeoutException(
                    $"no answer within {Limit.TotalSeconds:0} s (behind a pooler, give the worker its own pool)", e);
            }

            throw;
        }
    }

    private async Task CloseAsync()
    {
        if (_connection is { } connection)
        {
            _connection = null;
            await connection.DisposeAsync().ConfigureAwait(false);
        }
    }
}
