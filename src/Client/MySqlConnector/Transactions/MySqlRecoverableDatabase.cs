using System.Data;
using System.Diagnostics;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A MySQL or MariaDB database in which prepared branches are finished from outside their sessions. It keeps a
/// connection of its own, because all connections of the program's pool may be waiting for their locks.
/// </summary>
/// <param name="original">A connection whose settings and credentials are copied.</param>
internal sealed class MySqlRecoverableDatabase(MySqlConnection original) : IRecoverableDatabase
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan CleaningPause = TimeSpan.FromMinutes(1);

    // An ending session releases its locks before the storage engine has detached its branch, so finishing waits.
    private static readonly TimeSpan DetachTime = TimeSpan.FromMilliseconds(250);

    // When each branch was first listed, because the server reports no age, and first listed without a session.
    private Dictionary<string, (long Since, long? FreeSince)> _listed = [];
    private MySqlConnection? _connection;
    private long? _cleaningFailedAt;

    // The first list of the present connection, and its time by the clock of the database.
    private (HashSet<string> Branches, long Seconds)? _first;

    public string Name { get; } = XaDatabase.NameOf(new(original.ConnectionString), original.Database);

    /// <summary>The only database in which it may work; null for the one that its connection reaches.</summary>
    public string? RequiredId { get; init; }

    public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) => UseAsync(
        async (connection, database, token) =>
        {
            await CleanAsync(connection, database, token).ConfigureAwait(false);
            var branches = await database.ListAsync(connection, token).ConfigureAwait(false);
            _first ??= ([.. branches], database.ReadAt);
            var holders = await FindSessionsAsync(connection, branches, token).ConfigureAwait(false);
            var now = Stopwatch.GetTimestamp();
            _listed = branches.Zip(holders).ToDictionary(b => b.First, b =>
            {
                var (since, freeSince) = _listed.GetValueOrDefault(b.First, (now, null));
                return (since, b.Second is null ? freeSince ?? now : (long?)null);
            });
            var found = branches.Where(b => b.StartsWith(prefix, StringComparison.Ordinal))
                .Select(b => (b, Stopwatch.GetElapsedTime(_listed[b].Since, now)));
            return new PreparedTransactions(database.Id, [.. found]) { Server = database.Server };
        },
        cancellationToken,
        isForList: true);

    public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
        FinishAsync("COMMIT", branch, cancellationToken);

    public Task RollbackAsync(string branch, CancellationToken cancellationToken) =>
        FinishAsync("ROLLBACK", branch, cancellationToken);

    /// <summary>Makes earlier rollbacks durable. A worker need not, because it keeps their records.</summary>
    public Task FlushRollbacksAsync(CancellationToken cancellationToken) => UseAsync(
        async (connection, database, token) =>
        {
            await XaCommands.RunAsync(connection, "DO 0" + database.FlushRollbacks(), token).ConfigureAwait(false);
            return true;
        },
        cancellationToken);

    public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) => UseAsync(
        async (connection, database, token) =>
        {
            if (await database.FindUncommittedAsync(connection, xids, token).ConfigureAwait(false) is { } branch)
            {
                return (await database.ListAsync(connection, token).ConfigureAwait(false)).Contains(branch)
                    || await database.FindUncommittedAsync(connection, xids, token).ConfigureAwait(false) != branch
                    ? throw new InvalidOperationException($"the XA transaction {branch} is still being finished")
                    : $"its XA transaction {branch} has no row in grainkeeper_commits";
            }

            // A marker can be visible before a semi-synchronous replica has it. A later commit waits for that replica,
            // and succeeds even if it is cancelled.
            await XaCommands.RunAsync(connection, database.CommitRow(), token).ConfigureAwait(false);
            token.ThrowIfCancellationRequested();
            return null;
        },
        cancellationToken);

    // The server does not report where a branch was prepared. But it cannot have been restored or promoted while this
    // connection has lasted. The time of the marker excludes branches that a replay of binary logs has prepared.
    public Task<bool> MayHaveReappearedAsync(string branch, CancellationToken cancellationToken) => UseAsync(
        async (connection, database, token) => _first is not { } first || first.Branches.Contains(branch)
            || !await database.IsPreparedSinceAsync(connection, branch, first.Seconds, token).ConfigureAwait(false),
        cancellationToken);

    public async ValueTask DisposeAsync()
    {
        _first = null;
        if (_connection is { } connection)
        {
            _connection = null;
            await connection.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Returns for each branch the id of the session to which it is attached, or null.</summary>
    private static async Task<string?[]> FindSessionsAsync(
        MySqlConnection connection, List<string> branches, CancellationToken token)
    {
        var sessions = new List<string?>();
        foreach (var some in branches.Chunk(100))
        {
            var query = "SELECT " + string.Join(", ", some.Select(b => $"IS_USED_LOCK({XaCommands.LockOf(b)})"));
            sessions.AddRange((await XaCommands.QueryAsync(connection, query, token).ConfigureAwait(false))[0]);
        }

        return [.. sessions];
    }

    // The session of a suspended program, or of one whose machine has failed, can last for hours.
    private static async Task EndSessionAsync(MySqlConnection connection, string branch, CancellationToken token)
    {
        while (await FindSessionsAsync(connection, [branch], token).ConfigureAwait(false) is [{ } session])
        {
            try
            {
                await XaCommands.RunAsync(connection, $"KILL {session}", token).ConfigureAwait(false);
            }
            catch (MySqlException e) when (e.ErrorCode == MySqlErrorCode.NoSuchThread)
            {
                return;
            }

            await Task.Delay(Pause, token).ConfigureAwait(false);
        }
    }

    private Task<bool> FinishAsync(string verb, string branch, CancellationToken cancellationToken) => UseAsync(
        async (connection, database, token) =>
        {
            if (_listed.GetValueOrDefault(branch).FreeSince is not { } freeSince)
            {
                await EndSessionAsync(connection, branch, token).ConfigureAwait(false);
                freeSince = Stopwatch.GetTimestamp();
            }

            if (DetachTime - Stopwatch.GetElapsedTime(freeSince) is { Ticks: > 0 } wait)
            {
                await Task.Delay(wait, token).ConfigureAwait(false);
            }

            try
            {
                var statement = $"XA {verb} {database.XidOf(branch)}";
                await XaCommands.RunAsync(connection, statement, token).ConfigureAwait(false);
                return true;
            }
            catch (MySqlException e) when (e.Number == XaCommands.UnknownXid || XaCommands.IsRolledBack(e))
            {
                return (await database.ListAsync(connection, token).ConfigureAwait(false)).Contains(branch)
                    ? throw new InvalidOperationException($"another session has the XA transaction {branch}", e)
                    : true;
            }
        },
        cancellationToken);

    // A failure is reported, but costs only one recovery round a minute.
    private async Task CleanAsync(MySqlConnection connection, XaDatabase database, CancellationToken token)
    {
        if (database.HasTables
            && (_cleaningFailedAt is not { } failedAt || Stopwatch.GetElapsedTime(failedAt) > CleaningPause))
        {
            _cleaningFailedAt = Stopwatch.GetTimestamp();
            await database.DeleteOldMarkersAsync(connection, token).ConfigureAwait(false);
            _cleaningFailedAt = null;
        }
    }

    private async Task<T> UseAsync<T>(
        Func<MySqlConnection, XaDatabase, CancellationToken, Task<T>> use,
        CancellationToken cancellationToken,
        bool isForList = false)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        try
        {
            if (_connection is not { State: ConnectionState.Open })
            {
                await DisposeAsync().ConfigureAwait(false);
                _connection = await PrimaryConnection.OpenAsync(original, cancellationToken).ConfigureAwait(false);
                limit.CancelAfter(Limit);
                await XaCommands.RunAsync(_connection, "SET autocommit = 1", limit.Token).ConfigureAwait(false);
            }

            // Read the database each time, because a failover can make its server a replica.
            limit.CancelAfter(Limit);
            var database = await XaDatabase.ReadForRecoveryAsync(_connection, isForList, limit.Token)
                .ConfigureAwait(false);
            return (RequiredId ?? database.Id) == database.Id
                ? await use(_connection, database, limit.Token).ConfigureAwait(false)
                : throw new InvalidOperationException("a new connection reaches another database");
        }
        catch (Exception e)
        {
            await DisposeAsync().ConfigureAwait(false);
            if (e is OperationCanceledException && !cancellationToken.IsCancellationRequested)
            {
                throw new TimeoutException($"no answer within {Limit.TotalSeconds:0} s", e);
            }

            throw;
        }
    }
}
