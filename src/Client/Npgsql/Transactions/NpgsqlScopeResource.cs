using System.Diagnostics;
using System.Globalization;
using System.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A connection in a <see cref="TransactionScope"/>. Npgsql prepares and finishes the connection's transaction itself.
/// This class observes the transaction through a separate connection, and finishes it if Npgsql does not.
/// </summary>
internal sealed class NpgsqlScopeResource : ITransactionResource
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    // Npgsql logs an error if its transaction was already finished, so it gets this much time.
    private static readonly TimeSpan HeadStart = TimeSpan.FromMilliseconds(500);
    private readonly SeparateConnections _observers;
    private readonly IReadOnlySet<(string Server, string Database)> _named;
    private IReadOnlyList<string> _xids = [];
    private bool _hasStandby = true;

    private NpgsqlScopeResource(
        SeparateConnections observers,
        IReadOnlySet<(string Server, string Database)> named,
        string name,
        string databaseId,
        string server) => (_observers, _named, Name, DatabaseId, Server) = (observers, named, name, databaseId, server);

    /// <summary>The program's connection; set when it is added to a scope.</summary>
    public ScopeConnection? Connection { get; set; }

    public string Name { get; }

    public string DatabaseId { get; }

    public string? Server { get; }

    /// <summary>Observes a connection.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="named">All databases that the scope may change. This adds the connection's database.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public static async Task<NpgsqlScopeResource> CreateAsync(
        NpgsqlConnection connection,
        HashSet<(string Server, string Database)> named,
        CancellationToken cancellationToken)
    {
        // Clone the connection, because the program may dispose of it before the end of the scope.
        var original = (NpgsqlConnection)((ICloneable)connection).Clone();
        var settings = new NpgsqlConnectionStringBuilder(connection.ConnectionString) { Enlist = false };

        // Equal settings would select the program's pool, which may be full.
        settings.MaxPoolSize += settings.MaxPoolSize < int.MaxValue ? 1 : -1;
        var observers = new SeparateConnections(original, settings);
        return await observers.UseAsync(
            async observer =>
            {
                var (databaseId, server, database) = await PreparedTransactionCommands
                    .IdentifyAsync(observer, "current_database()::text", cancellationToken).ConfigureAwait(false);
                lock (named)
                {
                    named.Add((server, database));
                }

                var name = PreparedTransactionCommands.NameOf(observer);
                return new NpgsqlScopeResource(observers, named, name, databaseId, server);
            },
            cancellationToken).ConfigureAwait(false);
    }

    /// <inheritdoc cref="SeparateConnections.HasNewPasswordsAsync"/>
    public Task<bool> HasNewPasswordsAsync(CancellationToken cancellationToken) =>
        _observers.HasNewPasswordsAsync(cancellationToken);

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        var sessions = Connection?.Sessions ?? [];
        return await _observers.UseAsync(
            async observer =>
            {
                // Npgsql has prepared the transaction with the role's settings, perhaps without waiting for the
                // standby. ConfirmAsync below waits for it.
                var (prepared, others) = await ListAsync(observer, branch, cancellationToken).ConfigureAwait(false);
                if (others.Find(d => !_named.Contains((Server!, d))) is { } other)
                {
                    throw new InvalidOperationException(
                        $"the scope has also used the database '{other}', which was not named: "
                        + "pass all connections to EnlistScopeAsync");
                }

                await ConfirmAsync(observer, cancellationToken).ConfigureAwait(false);
                _xids = [.. prepared.Values];
                return sessions.All(prepared.ContainsKey)
                    ? sessions.Select(s => prepared[s]).FirstOrDefault()
                    : throw new InvalidOperationException(
                        "a statement on the connection has failed, or it was not opened in the scope, "
                        + "so PostgreSQL has rolled back its changes");
            },
            cancellationToken).ConfigureAwait(false);
    }

    public async Task CommitAsync(string branch, CancellationToken cancellationToken)
    {
        // Npgsql commits only after the decision is reported, so an immediate query would be wasted.
        await Task.Delay(Pause, cancellationToken).ConfigureAwait(false);
        await FinishAsync(branch, PreparedTransactionCommands.CommitAsync, cancellationToken).ConfigureAwait(false);
        await _observers.UseAsync(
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

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => branch is null
        ? Task.CompletedTask
        : FinishAsync(branch, PreparedTransactionCommands.RollbackAsync, cancellationToken);

    private Task ConfirmAsync(NpgsqlConnection observer, CancellationToken cancellationToken) =>
        _hasStandby ? PreparedTransactionCommands.ConfirmAsync(observer, cancellationToken) : Task.CompletedTask;

    private static string PrefixOf(string branch) => branch[..(branch.IndexOf('/', StringComparison.Ordinal) + 1)];

    /// <summary>
    /// Waits until the scope has no prepared transaction in this database, and finishes those that Npgsql leaves. It
    /// needs another connection for each open one, which may wait for the pool, or lack a certificate or a role.
    /// </summary>
    private async Task FinishAsync(
        string branch, Func<NpgsqlConnection, string, CancellationToken, Task> finish, CancellationToken token)
    {
        var began = Stopwatch.GetTimestamp();
        while (!await _observers.UseAsync(TryAsync, token).ConfigureAwait(false))
        {
            await Task.Delay(Pause, token).ConfigureAwait(false);
        }

        async Task<bool> TryAsync(NpgsqlConnection observer)
        {
            var (prepared, _) = await ListAsync(observer, branch, token).ConfigureAwait(false);
            if (Stopwatch.GetElapsedTime(began) < HeadStart)
            {
                return prepared.Count == 0;
            }

            try
            {
                foreach (var session in prepared.Keys)
                {
                    var name = PrefixOf(branch) + session.ToString(CultureInfo.InvariantCulture);
                    await finish(observer, name, token).ConfigureAwait(false);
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

    /// <summary>
    /// Lists the scope's prepared transactions on this server. <c>Own</c> has the transaction ids in this database,
    /// keyed by the backend process id of the connection. <c>Others</c> has the names of the server's other databases
    /// in which the scope is prepared. Databases on other servers are not visible here.
    /// </summary>
    private async Task<(Dictionary<int, string> Own, List<string> Others)> ListAsync(
        NpgsqlConnection observer, string branch, CancellationToken cancellationToken)
    {
        var id = PrefixOf(branch);
        var results = await PreparedTransactionCommands.QueryAsync(
            observer,
            [
                $"SELECT pg_is_in_recovery(), {PreparedTransactionCommands.HasStandby}",

                // pg_prepared_xacts has only the lower 32 bits of each transaction id. The query restores the full id,
                // which is possible because every id differs from the latest one by less than 2^31.
                "SELECT split_part(gid, '/', 2)::int, "
                    + "(highest - ((highest - transaction::text::bigint) & 4294967295))::text, "
                    + "database::text, database = current_database() "
                    + "FROM pg_prepared_xacts, "
                    + "(SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483648) "
                    + "AS snapshot(highest) "
                    + $"WHERE starts_with(gid, '{id}')",
            ],
            cancellationToken).ConfigureAwait(false);
        _hasStandby = (bool)results[0][0][1];

        // A standby lists no prepared transactions, although it has them.
        return results[0][0] is [false, _]
            ? (results[1].Where(r => (bool)r[3]).ToDictionary(r => (int)r[0], r => (string)r[1]),
                [.. results[1].Where(r => !(bool)r[3]).Select(r => (string)r[2])])
            : throw new InvalidOperationException(
                "the server is a standby: add Target Session Attributes=primary to the connection string");
    }
}
