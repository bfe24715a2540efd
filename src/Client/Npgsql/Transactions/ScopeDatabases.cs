using System.Collections.Concurrent;
using System.Globalization;
using GrainKeeper.Client.Errors;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>The databases that a program has passed to one scope. Thread-safe.</summary>
internal sealed class ScopeDatabases
{
    private readonly Lock _lock = new();
    private readonly HashSet<(string Server, string Database)> _named = [];
    private readonly Dictionary<string, Task<ScopeListing>> _listings = new(StringComparer.Ordinal);

    /// <summary>The statements of the scope, in these and other databases.</summary>
    public ScopeStatements Statements { get; } = new();

    /// <summary>Adds a database.</summary>
    public void Add(ObservedDatabase database)
    {
        lock (_lock)
        {
            _named.Add((database.Instance, database.OwnName));
        }
    }

    /// <summary>Whether a database on the same server as another one was added.</summary>
    public bool Contains(ObservedDatabase neighbour, string name)
    {
        lock (_lock)
        {
            return _named.Contains((neighbour.Instance, name));
        }
    }

    /// <summary>Starts the listing before the decision, or joins that of another database on the server.</summary>
    public Task<ScopeListing> ShareListingAsync(ObservedDatabase database, Func<Task<ScopeListing>> list)
    {
        lock (_lock)
        {
            return _listings.TryGetValue(database.Instance, out var known) && !known.IsCompleted
                ? known
                : _listings[database.Instance] = list();
        }
    }
}

/// <summary>The identity of a database that scopes use.</summary>
/// <param name="Name">See <see cref="ITransactionResource.Name"/>.</param>
/// <param name="Id">See <see cref="PreparedTransactionCommands.DatabaseId"/>.</param>
/// <param name="Server">See <see cref="PreparedTransactionCommands.Server"/>.</param>
/// <param name="Address">See <see cref="ScopeStatements.AddressOf"/>.</param>
/// <param name="OwnName">Its name on its server. A pooler may give it another one.</param>
internal sealed record ObservedDatabase(string Name, string Id, string Server, string Address, string OwnName)
{
    /// <summary>
    /// The time in ms for which other scopes use an identity. To them it is as if they had begun that much earlier.
    /// </summary>
    private const int Lifetime = 100;

    private static readonly ConcurrentDictionary<string, (ObservedDatabase Database, long Until)> _recent = [];

    /// <summary>Identifies the running server: its system identifier and its start time.</summary>
    public string Instance { get; } = $"{Id.Split('/')[0]}/{Server}";

    /// <summary>Whether connections lead through a pooler.</summary>
    public bool IsBehindPooler { get; private init; }

    /// <summary>Returns the database that connections reach.</summary>
    public static async Task<ObservedDatabase> IdentifyAsync(SeparateConnections observers, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        var now = Environment.TickCount64;
        if (_recent.TryGetValue(observers.Settings, out var recent) && now < recent.Until)
        {
            return recent.Database;
        }

        var database = await observers.UseAsync(QueryAsync, token).ConfigureAwait(false);
        _recent[observers.Settings] = (database, now + Lifetime);
        return database;

        async Task<ObservedDatabase> QueryAsync(NpgsqlConnection observer)
        {
            var (id, server, name) = await PreparedTransactionCommands
                .IdentifyAsync(observer, "current_database()::text", token).ConfigureAwait(false);
            var address = ScopeStatements.AddressOf(observer.Host, observer.Port, observer.Database);
            return new ObservedDatabase(PreparedTransactionCommands.NameOf(observer), id, server, address, name)
            {
                IsBehindPooler = PreparedTransactionCommands.IsBehindPooler(observer),
            };
        }
    }
}

/// <summary>The prepared transactions of a scope on one server.</summary>
/// <param name="HasStandby">See <see cref="PreparedTransactionCommands.HasStandby"/>.</param>
/// <param name="Prepared">The database, the connection's backend process id and the transaction id of each.</param>
internal sealed record ScopeListing(bool HasStandby, List<(string Database, int Session, string Xid)> Prepared)
{
    /// <summary>Queries the transactions whose names begin with a prefix.</summary>
    /// <exception cref="InvalidOperationException">The server is a standby, which lists none.</exception>
    public static async Task<ScopeListing> QueryAsync(NpgsqlConnection observer, string prefix, CancellationToken token)
    {
        var query = $"SELECT pg_is_in_recovery(), {PreparedTransactionCommands.HasStandby}, "
            + "pg_snapshot_xmax(pg_current_snapshot())::text, database::text, gid, transaction "
            + $"FROM (SELECT) AS one LEFT JOIN pg_prepared_xacts ON starts_with(gid, '{prefix}')";
        var rows = (await PreparedTransactionCommands.QueryAsync(observer, [query], token).ConfigureAwait(false))[0];
        if ((bool)rows[0][0])
        {
            throw DatabaseOutages.Create(
                "the server is a standby: add Target Session Attributes=primary to the connection string");
        }

        // The list has only the lower 32 bits of each id. An id differs from the latest by less than 2^31.
        var highest = long.Parse((string)rows[0][2], CultureInfo.InvariantCulture) + (1L << 31);
        return new ScopeListing((bool)rows[0][1], [.. rows.Where(row => row[3] is not DBNull).Select(row => (
            (string)row[3],
            int.Parse(((string)row[4]).AsSpan(prefix.Length), CultureInfo.InvariantCulture),
            (highest - ((highest - (uint)row[5]) & uint.MaxValue)).ToString(CultureInfo.InvariantCulture)))]);
    }

    /// <summary>Returns the transaction ids in a database, by backend process id.</summary>
    public Dictionary<int, string> Of(ObservedDatabase database) =>
        Prepared.Where(p => p.Database == database.OwnName).ToDictionary(p => p.Session, p => p.Xid);
}
