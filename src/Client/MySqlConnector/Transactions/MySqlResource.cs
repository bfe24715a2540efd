using System.Data;
using System.Transactions;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>A MySQL or MariaDB connection in a transaction.</summary>
/// <param name="connection">The program's connection.</param>
/// <param name="settings">Its settings.</param>
/// <param name="database">Its database.</param>
internal sealed class MySqlResource(
    MySqlConnection connection, MySqlConnectionStringBuilder settings, XaDatabase database) : ITransactionResource
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(15);

    // Has the settings and the pool of the connection, which the program may change or dispose of.
    private readonly MySqlConnection _template = connection.Clone();
    private string? _branch;
    private string? _marker;
    private volatile bool _hasSession;

    // The session may hold a prepared branch, or may have failed between the statements that prepare it.
    private volatile bool _isAttached;

    public string Name { get; } = XaDatabase.NameOf(settings, connection.Database);

    public string DatabaseId => database.Id;

    public string? Server => database.Server;

    private string Xid => database.XidOf(_branch!);

    private string Unlock => $"DO RELEASE_LOCK({XaCommands.LockOf(_branch!)})";

    /// <summary>Begins the branch.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="isolation">Its isolation level in SQL; null for that of the session.</param>
    /// <param name="token">Cancels the attempt.</param>
    public async Task BeginAsync(string branch, string? isolation, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        (_branch, _hasSession) = (branch, true);
        connection.StateChange += Observe;
        try
        {
            var level = isolation is null ? string.Empty : $"SET TRANSACTION ISOLATION LEVEL {isolation}; ";
            var begin = $"{level}XA START {Xid}; DO GET_LOCK({XaCommands.LockOf(branch)}, 0)";
            await XaCommands.RunAsync(connection, begin, token).ConfigureAwait(false);
        }
        catch (MySqlException e) when (e.Number is XaCommands.WrongState or XaCommands.LocalTransaction
            or (int)MySqlErrorCode.CannotChangeTransactionIsolation)
        {
            Release();
            throw new InvalidOperationException(
                $"the connection to {Name} already has a transaction: end it first, and keep autocommit on", e);
        }
        catch
        {
            await EndSessionAsync().ConfigureAwait(false);
            throw;
        }
    }

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (!_hasSession)
        {
            throw new InvalidOperationException(
                "the connection was not enlisted, or was closed before the commit, which rolled back its changes: "
                + "keep it open until the outcome is known");
        }

        (_marker, _isAttached) = (database.NewMarker(branch), true);
        var prepare = $"{database.Insert(_marker)}; {database.Prepare(branch)}";
        try
        {
            await XaCommands.RunAsync(
                connection, database.DetachesOnPrepare ? $"{prepare}; {Unlock}" : prepare, cancellationToken)
                .ConfigureAwait(false);
        }
        catch (MySqlException e) when (e.Number == XaCommands.WrongState || XaCommands.IsRolledBack(e))
        {
            throw new InvalidOperationException($"the server has rolled back, as after a deadlock: {e.Message}", e);
        }

        _isAttached = !database.DetachesOnPrepare;
        return _marker;
    }

    public async Task CommitAsync(string branch, CancellationToken cancellationToken)
    {
        var commit = $"XA COMMIT {Xid}; {Unlock}";
        if (await TryInSessionAsync(() => XaCommands.RunAsync(connection, commit, cancellationToken))
            .ConfigureAwait(false))
        {
            return;
        }

        var separate = new MySqlRecoverableDatabase(_template);
        await using var end = separate.ConfigureAwait(false);
        await separate.CommitAsync(branch, cancellationToken).ConfigureAwait(false);
        if (await separate.VerifyAsync([_marker!], cancellationToken).ConfigureAwait(false) is { } contradiction)
        {
            throw new InvalidOperationException(contradiction);
        }
    }

    public async Task RollbackAsync(string? branch, CancellationToken cancellationToken)
    {
        if (!await TryInSessionAsync(() => RollbackInSessionAsync(cancellationToken)).ConfigureAwait(false)
            && _marker is not null)
        {
            var separate = new MySqlRecoverableDatabase(_template);
            await using var end = separate.ConfigureAwait(false);
            await separate.RollbackAsync(_branch!, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Finishes the branch in its session. Returns false if another session has to finish it.</summary>
    private async Task<bool> TryInSessionAsync(Func<Task> finish)
    {
        try
        {
            if (!_hasSession)
            {
                return false;
            }

            await finish().ConfigureAwait(false);
            return true;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // A worker may have been faster, which leaves the session usable.
            if (_isAttached || _marker is null)
            {
                await EndSessionAsync().ConfigureAwait(false);
            }

            return false;
        }
        finally
        {
            Release();
        }
    }

    private async Task RollbackInSessionAsync(CancellationToken token)
    {
        // XA END fails if the branch is prepared, or after a deadlock. XA ROLLBACK is needed nevertheless.
        await RunAsync($"XA END {Xid}", XaCommands.WrongState).ConfigureAwait(false);
        await RunAsync($"XA ROLLBACK {Xid}", XaCommands.UnknownXid).ConfigureAwait(false);
        await XaCommands.RunAsync(connection, Unlock + database.EndReplayMode, token).ConfigureAwait(false);

        async Task RunAsync(string statement, int harmless)
        {
            try
            {
                await XaCommands.RunAsync(connection, statement, token).ConfigureAwait(false);
            }
            catch (MySqlException e) when (e.Number == harmless || XaCommands.IsRolledBack(e))
            {
                return;
            }
        }
    }

    // ClearPool would not suffice, because it does not reach the pool of a data source.
    private async Task EndSessionAsync()
    {
        if (_hasSession)
        {
            using var limit = new CancellationTokenSource(Limit);
            await XaCommands.RunAsync(connection, "KILL CONNECTION_ID()", limit.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            await connection.CloseAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private void Release()
    {
        _hasSession = false;
        connection.StateChange -= Observe;
    }

    private void Observe(object sender, StateChangeEventArgs change)
    {
        if (change.CurrentState == ConnectionState.Connecting)
        {
            // The statements of a new session would commit by themselves, although the transaction aborts.
            connection.Close();
            throw new InvalidOperationException(
                $"the connection to {Name} was closed within a transaction, which cannot commit any longer: "
                + "dispose of the transaction before you open the connection again");
        }

        if (_hasSession)
        {
            _hasSession = false;
            if (settings.Pooling && _marker is null)
            {
                _ = Task.Run(ResetPooledAsync);
            }
        }
    }

    // A session keeps its branch and locks in the pool, which resets it only for its next user. So this takes sessions
    // until it was reset. KILL could hit that next user. If this fails, the pool is busy or the server is down.
    private async Task ResetPooledAsync()
    {
        using var outside = new TransactionScope(
            TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        using var limit = new CancellationTokenSource(Limit);
        var taken = new List<MySqlConnection>();
        await TakeAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        foreach (var other in taken)
        {
            await other.DisposeAsync().ConfigureAwait(false);
        }

        async Task TakeAsync()
        {
            var query = $"SELECT IS_USED_LOCK({XaCommands.LockOf(_branch!)})";
            do
            {
                taken.Add(_template.Clone());
                await taken[^1].OpenAsync(limit.Token).ConfigureAwait(false);
            }
            while (await XaCommands.QueryAsync(taken[^1], query, limit.Token).ConfigureAwait(false) is [[not null]]
                && taken.Count < settings.MaximumPoolSize);
        }
    }
}
