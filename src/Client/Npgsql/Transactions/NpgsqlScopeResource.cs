using System.Diagnostics;
using System.Globalization;
using System.Transactions;
using GrainKeeper.Client.Errors;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A connection in a <see cref="TransactionScope"/>. Npgsql prepares and finishes the connection's transaction itself.
/// This class observes the transaction through a separate connection, and finishes it if Npgsql does not.
/// </summary>
/// <remarks>
/// The scope commits if the passed servers list as many prepared transactions as Npgsql has requested. If they list
/// fewer, it aborts after an error in an enlisted pool, or if pg_stat_activity shows a failed attempt to prepare.
/// Otherwise the rest is on other servers, and the record is "unlisted". A database that was not passed aborts the
/// scope if it is on the same server as a passed one.
/// </remarks>
internal sealed class NpgsqlScopeResource : IDatabaseResource
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    // Npgsql logs an error if its transaction was already finished, so it gets this much time.
    private static readonly TimeSpan HeadStart = TimeSpan.FromMilliseconds(500);
    private readonly SeparateConnections _observers;
    private readonly ScopeDatabases _named;
    private readonly ObservedDatabase _database;
    private IReadOnlyList<string> _xids = [];
    private bool _hasStandby = true;

    private NpgsqlScopeResource(SeparateConnections observers, ScopeDatabases named, ObservedDatabase database) =>
        (_observers, _named, _database) = (observers, named, database);

    /// <summary>The program's connection; set when it is added to a scope.</summary>
    public ScopeConnection? Connection { get; set; }

    public string Name => _database.Name;

    public string DatabaseId => _database.Id;

    public string? Server => _database.Server;

    public bool MayHaveCommitted { get; private set; }

    public IReadOnlyList<string> Xids => _xids;

    /// <summary>Observes a connection.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="named">All databases that the scope may change. This adds the connection's database.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public static async Task<NpgsqlScopeResource> CreateAsync(
        NpgsqlConnection connection, ScopeDatabases named, CancellationToken cancellationToken)
    {
        // Clone the connection, because the program may dispose of it before the end of the scope.
        var original = (NpgsqlConnection)((ICloneable)connection).Clone();
        var observers = new SeparateConnections(original, ScopeSettings.Of(connection).OfObservers);
        var database = await ObservedDatabase.IdentifyAsync(observers, cancellationToken).ConfigureAwait(false);
        named.Add(database);
        return new NpgsqlScopeResource(observers, named, database);
    }

    /// <inheritdoc cref="SeparateConnections.HasNewPasswordsAsync"/>
    public Task<bool> HasNewPasswordsAsync(CancellationToken cancellationToken) =>
        _observers.HasNewPasswordsAsync(cancellationToken);

    /// <inheritdoc cref="PoolerReservation.KeepAsync"/>
    public Task ReserveAsync(Transaction scope, CancellationToken token) =>
        _database.IsBehindPooler ? PoolerReservation.KeepAsync(_observers, scope, token) : Task.CompletedTask;

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        var sessions = Connection?.Sessions ?? [];
        var listing = await _named
            .ShareListingAsync(_database, () => UseAsync(ListAndConfirmAsync, cancellationToken))
            .ConfigureAwait(false);
        if (listing.Prepared.FindIndex(p => !_named.Contains(_database, p.Database)) is >= 0 and var index)
        {
            var other = listing.Prepared[index].Database;
            throw new InvalidOperationException(
                $"the scope has also used the database '{other}', which was not named: "
                + "pass all connections to EnlistScopeAsync");
        }

        var prepared = listing.Of(_database);
        _named.Statements.AddPrepared(_database, prepared.Keys);
        (_xids, _hasStandby) = ([.. prepared.Values], listing.HasStandby);

        // The program's own COMMIT leaves the same traces as a failed statement.
        MayHaveCommitted = !sessions.All(prepared.ContainsKey);
        return !MayHaveCommitted
            ? sessions.Select(s => prepared[s]).FirstOrDefault()
            : throw new InvalidOperationException(
                "a statement on the connection has failed, or it was not opened in the scope, "
                + "so PostgreSQL has rolled back its changes");

        // Npgsql has prepared the transaction with the role's settings, perhaps without waiting for the standby.
        async Task<ScopeListing> ListAndConfirmAsync(NpgsqlConnection observer)
        {
            var found = await ListAsync(observer, branch, cancellationToken).ConfigureAwait(false);
            await ConfirmAsync(observer, cancellationToken).ConfigureAwait(false);
            return found;
        }
    }

    /// <summary>
    /// Returns whether a session has run Npgsql's PREPARE TRANSACTION without an effect. That is still its last
    /// statement. Sessions of other roles may be hidden, and a pooler may have reused the session.
    /// </summary>
    public async Task<bool> HasEmptyPreparationAsync(Guid id, CancellationToken token)
    {
        var query = $"SELECT 1 FROM pg_stat_activity WHERE starts_with(query, 'PREPARE TRANSACTION ''{id}/') "
            + "AND split_part(query, '''', 2) NOT IN (SELECT gid FROM pg_prepared_xacts)";
        var results = await UseAsync(
            observer => PreparedTransactionCommands.QueryAsync(observer, [query], token), token)
            .ConfigureAwait(false);
        return results[0].Count > 0;
    }

    /// <summary>Returns whether a scope has a prepared transaction on this server.</summary>
    public async Task<bool> IsPreparedAsync(Guid id, CancellationToken token) =>
        (await UseAsync(observer => ListAsync(observer, $"{id}/", token), token).ConfigureAwait(false))
            .Prepared.Count > 0;

    /// <summary>
    /// Cancels the COPY that a request of a known size has just begun outside of any transaction, if there is one. The
    /// caller keeps it from sending data. A COPY of this host with the same size and state is cancelled too.
    /// </summary>
    public Task CancelCopyAsync(long size, CancellationToken token)
    {
        // A request has six bytes besides its text, of which the server shows 1 KiB by default. It reports the direction
        // only after it has answered the request.
        var query = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity JOIN pg_stat_progress_copy USING (pid) "
            + "WHERE command IS DISTINCT FROM 'COPY TO' AND bytes_processed = 0 AND xact_start = query_start "
            + "AND client_addr IS NOT DISTINCT FROM inet_client_addr() "
            + "AND least(octet_length(query), 1000) = "
            + Math.Min(size - 6, 1000).ToString(CultureInfo.InvariantCulture);
        return _observers.UseAsync(observer => PreparedTransactionCommands.QueryAsync(observer, [query], token), token);
    }

    public async Task CommitAsync(string branch, CancellationToken cancellationToken)
    {
        // A standby must confirm each scope. Otherwise a second check follows, because the first may run at once.
        var began = Stopwatch.GetTimestamp();
        if (_hasStandby)
        {
            // Npgsql commits only after the decision is reported, so an immediate query would be wasted.
            await Task.Delay(Pause, cancellationToken).ConfigureAwait(false);
        }
        else if (await IsCommittedAsync(cancellationToken).ConfigureAwait(false)
            || (!_database.IsBehindPooler && await IsCommittedAsync(cancellationToken).ConfigureAwait(false)))
        {
            return;
        }

        await FinishAsync(branch, commits: true, began, cancellationToken).ConfigureAwait(false);
        await UseAsync(
            async observer =>
            {
                await ConfirmAsync(observer, cancellationToken).ConfigureAwait(false);
                return await PreparedTransactionCommands.FindUncommittedAsync(observer, _xids, cancellationToken)
                    .ConfigureAwait(false) is { } contradiction
                    ? throw new InvalidOperationException(contradiction)
                    : true;
            },
            cancellationToken).ConfigureAwait(false);
    }

    public async Task RollbackAsync(string? branch, CancellationToken cancellationToken)
    {
        if (branch is null)
        {
            return;
        }

        await FinishAsync(branch, commits: false, Stopwatch.GetTimestamp(), cancellationToken).ConfigureAwait(false);
        if (_hasStandby)
        {
            await UseAsync(ConfirmRollbackAsync, cancellationToken).ConfigureAwait(false);
        }

        async Task<bool> ConfirmRollbackAsync(NpgsqlConnection observer)
        {
            await PreparedTransactionCommands.ConfirmRollbackAsync(observer, cancellationToken).ConfigureAwait(false);
            return true;
        }
    }

    public Task<bool> HasClaimAsync(string lockId, CancellationToken token) =>
        UseAsync(observer => NpgsqlResource.HasClaimAsync(observer, lockId, token), token);

    private Task<T> UseAsync<T>(Func<NpgsqlConnection, Task<T>> use, CancellationToken token) =>
        PoolerReservation.UseAsync(_observers, use, token);

    private Task<bool> IsCommittedAsync(CancellationToken cancellationToken) =>
        CommitChecks.AreCommittedAsync(_observers, _database, _xids, cancellationToken);

    private async Task ConfirmAsync(NpgsqlConnection observer, CancellationToken token)
    {
        if (_hasStandby && !await PreparedTransactionCommands.TryConfirmAsync(observer, token).ConfigureAwait(false))
        {
            throw DatabaseOutages.Create(StandbyWaitObserver.Explanation);
        }
    }

    private static string PrefixOf(string branch) => branch[..(branch.IndexOf('/', StringComparison.Ordinal) + 1)];

    /// <summary>
    /// Waits until the scope has no prepared transaction in this database, and finishes those that Npgsql leaves. It
    /// needs another connection for each open one, which may wait for the pool, or lack a certificate or a role.
    /// </summary>
    private async Task FinishAsync(string branch, bool commits, long began, CancellationToken token)
    {
        // In a full pooler, Npgsql's request waits behind those that wait for this scope's locks.
        var headStart = _database.IsBehindPooler ? Pause : HeadStart;
        while (!await UseAsync(TryAsync, token).ConfigureAwait(false))
        {
            await Task.Delay(Pause, token).ConfigureAwait(false);
        }

        async Task<bool> TryAsync(NpgsqlConnection observer)
        {
            var prepared = (await ListAsync(observer, branch, token).ConfigureAwait(false)).Of(_database);
            if (!_named.Statements.Ended.IsCompleted && Stopwatch.GetElapsedTime(began) < headStart)
            {
                return prepared.Count == 0;
            }

            try
            {
                foreach (var session in prepared.Keys)
                {
                    var name = PrefixOf(branch) + session.ToString(CultureInfo.InvariantCulture);
                    await (commits
                        ? PreparedTransactionCommands.CommitAsync(observer, name, token)
                        : PreparedTransactionCommands.RollbackAsync(observer, name, token)).ConfigureAwait(false);
                }

                return true;
            }
            catch (PostgresException e) when (
                e.SqlState is PostgresErrorCodes.UndefinedObject or PostgresErrorCodes.ObjectNotInPrerequisiteState)
            {
                // Npgsql or a worker is finishing it.
                return false;
            }
        }
    }

    private async Task<ScopeListing> ListAsync(NpgsqlConnection observer, string branch, CancellationToken token)
    {
        var listing = await ScopeListing.QueryAsync(observer, PrefixOf(branch), token).ConfigureAwait(false);
        _hasStandby = listing.HasStandby;
        return listing;
    }
}
