using System.Collections.Concurrent;
using System.Data;
using System.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>Makes a <see cref="TransactionScope"/> commit several PostgreSQL databases together.</summary>
public static class NpgsqlScopeExtensions
{
    /// <summary>
    /// Makes the current <see cref="TransactionScope"/> a distributed transaction, on every platform. Call it first in the scope, and name all connections that the scope uses. The scope's end waits for the decision.
    /// For new code prefer <see cref="NpgsqlTransactionExtensions.EnlistAsync"/>, which returns the reason of an abort and can also change nodes.
    /// </summary>
    /// <example>
    /// <code>
    /// using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
    /// await client.Transactions.EnlistScopeAsync([orders, stock]);
    /// …                                                                  // open the connections, and use them as before
    /// scope.Complete();
    /// </code>
    /// </example>
    /// <param name="transactions">The session's transactions.</param>
    /// <param name="connections">
    /// The connections, open or closed; all of them are enlisted. A further call, as in a nested scope, adds to them.
    /// If the scope uses a database that is not listed, and that database is on the same server as a listed one, the
    /// scope aborts. If it is on another server, its changes can be lost although the other databases commit.
    /// </param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="InvalidOperationException">No scope is active, another resource already controls its commit, or the client has no session.</exception>
    /// <exception cref="NpgsqlException">A database is not available.</exception>
    public static async Task EnlistScopeAsync(this ITransactions transactions, IReadOnlyCollection<NpgsqlConnection> connections, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(connections);
        var scope = Transaction.Current ?? throw new InvalidOperationException("no TransactionScope is active here: create one with TransactionScopeAsyncFlowOption.Enabled first");
        if (connections.Count == 0)
        {
            throw new ArgumentException("name the connections that the scope uses", nameof(connections));
        }

        var outer = ScopeCommitter.Find(scope);
        var committer = outer ?? new ScopeCommitter(
            scope.Clone(),
            (transactions as TransactionClient)?.Coordinate(null, new TransactionSettings())
                ?? throw new InvalidOperationException(
                    "only the transactions of a GrainKeeperClient can control a scope"));
        var isPromoted = outer is not null;
        try
        {
            foreach (var connection in connections)
            {
                await committer.AddAsync(connection, cancellationToken).ConfigureAwait(false);
            }

            if (!isPromoted)
            {
                await committer.PromoteAsync(cancellationToken).ConfigureAwait(false);
                isPromoted = true;
            }

            // Npgsql enlists a connection only when it is opened. Without this, its statements would commit at once.
            foreach (var connection in connections.Where(c => c.State == ConnectionState.Open))
            {
                connection.EnlistTransaction(scope);
            }
        }
        catch (Exception e) when (isPromoted)
        {
            scope.Rollback(e);
            throw;
        }
        catch
        {
            await committer.AbandonAsync().ConfigureAwait(false);
            throw;
        }
    }
}

/// <summary>
/// Makes the commit decision at the end of a <see cref="TransactionScope"/>. .NET supports distributed transactions only with Microsoft's
/// coordinator (MSDTC), but accepts another coordinator that promotes the transaction itself, as this class does. Npgsql then prepares each
/// connection under the name <c>ID/PROCESS</c> before <see cref="SinglePhaseCommit"/> is called, and commits or rolls back afterwards.
/// </summary>
internal sealed class ScopeCommitter : IPromotableSinglePhaseNotification
{
    private static readonly Guid PromoterType = new("5a0e1c1e-73a5-4c58-8f0e-6f2b8c1d9a47");
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);
    private static readonly ConcurrentDictionary<Transaction, ScopeCommitter> _active = new();
    private readonly Transaction _transaction;
    private readonly EnlistedTransactionCoordinator _coordinator;
    private readonly ConcurrentDictionary<NpgsqlConnection, bool> _connections = new();
    private readonly HashSet<(string Server, string Database)> _named = [];
    private Guid _id;

    public ScopeCommitter(Transaction transaction, EnlistedTransactionCoordinator coordinator) =>
        (_transaction, _coordinator) = (transaction, coordinator);

    /// <summary>Returns the committer of a transaction that has not ended, or null.</summary>
    public static ScopeCommitter? Find(Transaction transaction) => _active.GetValueOrDefault(transaction);

    /// <summary>Adds a connection, unless it was added before. Nested scopes may call this concurrently.</summary>
    public async Task AddAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        if (_connections.TryAdd(connection, true))
        {
            var resource = await NpgsqlScopeResource.CreateAsync(connection, _named, cancellationToken)
                .ConfigureAwait(false);
            lock (_named)
            {
                _coordinator.Enlist(resource);
                resource.Attach(_transaction);
            }
        }
    }

    /// <summary>Ends a transaction that will not commit, and removes its record.</summary>
    public ValueTask AbandonAsync()
    {
        // A rollback must not miss a connection that is being added.
        lock (_named)
        {
            return _coordinator.DisposeAsync();
        }
    }

    /// <summary>Takes control of the transaction's commit.</summary>
    public async Task PromoteAsync(CancellationToken cancellationToken)
    {
        _id = Guid.Parse(await _coordinator.GetIdAsync().WaitAsync(cancellationToken).ConfigureAwait(false));
        if (!_transaction.EnlistPromotableSinglePhase(this, PromoterType))
        {
            throw new InvalidOperationException(
                "another resource already controls the scope's commit: "
                + "call EnlistScopeAsync before the first connection is opened in the scope");
        }

        _transaction.GetPromotedToken();
    }

    public void Initialize() => _active[_transaction] = this;

    public byte[] Promote()
    {
        // .NET permits setting the distributed identifier only during Promote.
        _transaction.SetDistributedTransactionIdentifier(this, _id);
        return _id.ToByteArray();
    }

    public void Rollback(SinglePhaseEnlistment singlePhaseEnlistment)
    {
        _active.TryRemove(_transaction, out _);
        _ = AbandonAsync().AsTask();
        singlePhaseEnlistment.Aborted();
        _transaction.Dispose();
    }

    // This method must not throw, because an exception would end the process. Reporting an outcome in doubt would make
    // Npgsql roll back, so the method waits until the outcome is known, or until no database has the transaction prepared.
    public void SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment)
    {
        _active.TryRemove(_transaction, out _);
        var outcome = Task.Run(CommitAsync).GetAwaiter().GetResult();
        while (outcome is TransactionOutcome.InDoubt && !_coordinator.IsForgotten)
        {
            // Pause between attempts, because some causes persist, such as a record in a format that this version does not know.
            Thread.Sleep(Pause);
            outcome = Task.Run(CommitAsync).GetAwaiter().GetResult();
        }

        switch (outcome)
        {
            case TransactionOutcome.Committed:
                singlePhaseEnlistment.Committed();
                break;
            case TransactionOutcome.Aborted aborted:
                singlePhaseEnlistment.Aborted(new TransactionAbortedException(aborted.Reason));
                break;
            default:
                singlePhaseEnlistment.InDoubt(new TransactionInDoubtException(((TransactionOutcome.InDoubt)outcome).Reason));
                break;
        }

        _transaction.Dispose();
    }

    private async Task<TransactionOutcome> CommitAsync()
    {
        try
        {
            return await _coordinator.CommitAsync([], null, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The commit decision was not sent, so the transaction is aborted.
            return new TransactionOutcome.Aborted(_id.ToString(), [], e.Message);
        }
    }
}

/// <summary>
/// A connection in a <see cref="TransactionScope"/>. Npgsql prepares and finishes the connection's transaction itself.
/// This class only observes the transaction, through a separate connection.
/// </summary>
internal sealed class NpgsqlScopeResource : ITransactionResource
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);
    private readonly NpgsqlConnection _connection;
    private readonly SeparateConnections _observers;
    private readonly IReadOnlySet<(string Server, string Database)> _named;
    private readonly HashSet<int> _sessions = [];
    private IReadOnlyList<string> _xids = [];
    private Transaction? _scope;

    private NpgsqlScopeResource(NpgsqlConnection connection, SeparateConnections observers, IReadOnlySet<(string Server, string Database)> named, string name, string databaseId, string server)
    {
        (_connection, _observers, _named, Name, DatabaseId, Server) = (connection, observers, named, name, databaseId, server);
    }

    public string Name { get; }

    public string DatabaseId { get; }

    public string? Server { get; }

    /// <summary>Observes a connection.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="named">All databases that the scope may change. This adds the connection's database.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public static async Task<NpgsqlScopeResource> CreateAsync(NpgsqlConnection connection, HashSet<(string Server, string Database)> named, CancellationToken cancellationToken)
    {
        // Clone the connection, because the program may dispose of it before the end of the scope.
        var original = (NpgsqlConnection)((ICloneable)connection).Clone();
        var observers = new SeparateConnections(original, new NpgsqlConnectionStringBuilder(connection.ConnectionString) { Enlist = false });
        return await observers.UseAsync(
            async observer =>
            {
                var row = (await PreparedTransactionCommands.QueryAsync(observer, [$"SELECT {PreparedTransactionCommands.DatabaseId}, {PreparedTransactionCommands.Server}, current_database()::text"], cancellationToken).ConfigureAwait(false))[0][0];
                lock (named)
                {
                    named.Add(((string)row[1], (string)row[2]));
                }

                return new NpgsqlScopeResource(connection, observers, named, PreparedTransactionCommands.NameOf(observer), (string)row[0], (string)row[1]);
            },
            cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Enlists the connection each time it is opened, until the scope is prepared or rolled back.</summary>
    public void Attach(Transaction scope)
    {
        _scope = scope;
        _connection.StateChange += Observe;
        if (_connection.State == ConnectionState.Open)
        {
            AddSession();
        }
    }

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        _connection.StateChange -= Observe;
        return await _observers.UseAsync(
            async observer =>
            {
                // Npgsql has prepared the transaction with the role's settings, perhaps without waiting for the standby. ConfirmAsync below waits for it.
                var (prepared, others) = await ListAsync(observer, branch, cancellationToken).ConfigureAwait(false);
                if (others.Find(d => !_named.Contains((Server!, d))) is { } other)
                {
                    throw new InvalidOperationException($"the scope has also used the database '{other}', which was not named: pass all connections to EnlistScopeAsync");
                }

                await PreparedTransactionCommands.ConfirmAsync(observer, cancellationToken).ConfigureAwait(false);
                _xids = [.. prepared.Values];
                lock (_sessions)
                {
                    return _sessions.All(prepared.ContainsKey) ? _sessions.Select(s => prepared[s]).FirstOrDefault() : throw new InvalidOperationException(
                        "a statement on the connection has failed, or it was not opened in the scope, so PostgreSQL has rolled back its changes");
                }
            },
            cancellationToken).ConfigureAwait(false);
    }

    public async Task CommitAsync(string branch, CancellationToken cancellationToken)
    {
        await WaitAsync(branch, cancellationToken).ConfigureAwait(false);
        await _observers.UseAsync(
            async observer =>
            {
                await PreparedTransactionCommands.ConfirmAsync(observer, cancellationToken).ConfigureAwait(false);
                return await PreparedTransactionCommands.FindUncommittedAsync(observer, _xids, cancellationToken).ConfigureAwait(false) is { } contradiction ? throw new InvalidOperationException(contradiction) : true;
            },
            cancellationToken).ConfigureAwait(false);
    }

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken)
    {
        _connection.StateChange -= Observe;
        return branch is null ? Task.CompletedTask : WaitAsync(branch, cancellationToken);
    }

    // A connection can be opened several times in a scope.
    private void Observe(object sender, StateChangeEventArgs change)
    {
        if (change.CurrentState != ConnectionState.Open)
        {
            return;
        }

        AddSession();
        try
        {
            // Has no effect if Npgsql has enlisted the connection. It does not with Enlist=false.
            _connection.EnlistTransaction(_scope);
        }
        catch (Exception e) when (e is InvalidOperationException or TransactionException or NotSupportedException)
        {
            // The scope has just ended, or another scope has the connection. Without a prepared transaction of this
            // session, this scope cannot commit. An exception here would return the session to the pool while in use.
            return;
        }
    }

    private void AddSession()
    {
        lock (_sessions)
        {
            _sessions.Add(_connection.ProcessID);
        }
    }

    /// <summary>Waits until Npgsql has committed or rolled back all transactions that the scope has prepared in this database.</summary>
    private async Task WaitAsync(string branch, CancellationToken cancellationToken)
    {
        while ((await _observers.UseAsync(observer => ListAsync(observer, branch, cancellationToken), cancellationToken).ConfigureAwait(false)).Own.Count > 0)
        {
            await Task.Delay(Pause, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Lists the scope's prepared transactions on this server. <c>Own</c> has the transaction ids in this database,
    /// keyed by the backend process id of the connection. <c>Others</c> has the names of the server's other databases
    /// in which the scope is prepared. Databases on other servers are not visible here.
    /// </summary>
    private static async Task<(Dictionary<int, string> Own, List<string> Others)> ListAsync(NpgsqlConnection observer, string branch, CancellationToken cancellationToken)
    {
        var id = branch[..(branch.IndexOf('/', StringComparison.Ordinal) + 1)];
        var results = await PreparedTransactionCommands.QueryAsync(
            observer,
            [
                "SELECT pg_is_in_recovery()",

                // pg_prepared_xacts has only the lower 32 bits of each transaction id. The query restores the full id,
                // which is possible because every id differs from the latest one by less than 2^31.
                $"SELECT split_part(gid, '/', 2)::int, (highest - ((highest - transaction::text::bigint) & 4294967295))::text, database::text, database = current_database() "
                    + "FROM pg_prepared_xacts, (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483648) AS snapshot(highest) "
                    + $"WHERE starts_with(gid, '{id}')",
            ],
            cancellationToken).ConfigureAwait(false);

        // A standby lists no prepared transactions, although it has them.
        return results[0][0] is [false] ? (results[1].Where(r => (bool)r[3]).ToDictionary(r => (int)r[0], r => (string)r[1]), [.. results[1].Where(r => !(bool)r[3]).Select(r => (string)r[2])])
            : throw new InvalidOperationException("the server is a standby: add Target Session Attributes=primary to the connection string");
    }
}
