using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// A PostgreSQL server with two databases, for orders and for the stock. Each order takes one item from the stock. In a
/// long run the server has a synchronous standby. A MariaDB server has a second stock.
/// </summary>
public sealed class ShopDatabases : IAsyncLifetime
{
    private static readonly string[] _settings = ["max_prepared_transactions=50", "shared_buffers=2MB"];
    private readonly List<NpgsqlDataSource> _sources = [];
    private ExternalStoreProcess _server = null!;
    private ExternalStoreProcess? _standby;
    private int _lastOrder;

    internal NpgsqlDataSource Orders { get; private set; } = null!;

    internal NpgsqlDataSource Stock { get; private set; } = null!;

    internal MySqlServer MySql { get; private set; } = null!;

    internal int Port => _server.Port;

    public async Task InitializeAsync()
    {
        var mysql = MySqlServer.StartAsync();
        _server = await ExternalStoreProcess.StartPostgresAsync(_settings);
        MySql = await mysql;
        await using (var source = NpgsqlDataSource.Create(TextOf("postgres")))
        {
            await RunAsync(source, "CREATE DATABASE orders");
            await RunAsync(source, "CREATE DATABASE stock");
        }

        Connect();
        await StartStandbyAsync();
        await RunAsync(Orders, "CREATE TABLE orders (id int PRIMARY KEY)");
        await RunAsync(Stock, "CREATE TABLE taken (id int PRIMARY KEY)");
    }

    public async Task DisposeAsync()
    {
        foreach (var source in _sources)
        {
            await source.DisposeAsync();
        }

        _server.Dispose();
        _standby?.Dispose();
        await MySql.DisposeAsync();
    }

    /// <summary>In a long run, starts a synchronous standby unless there is one, and connects again to both servers.</summary>
    internal async Task StartStandbyAsync()
    {
        if (!TestDepth.IsLong || _standby is not null)
        {
            return;
        }

        _standby = await ExternalStoreProcess.StartStandbyAsync(_server.Port, _settings);
        await RunAsync(Orders, "ALTER SYSTEM SET synchronous_standby_names = '*'");
        await RunAsync(Orders, "SELECT pg_reload_conf()");
        await Eventually.Is(async () => await CountAsync(Orders, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'") == 1, "the synchronous standby");
        Connect();
    }

    /// <summary>Kills the server and promotes its standby. If there is no standby, restarts the server.</summary>
    internal async Task FailAsync()
    {
        _server.Kill();
        if (_standby is { } standby)
        {
            _standby = null;
            await using var source = NpgsqlDataSource.Create($"Host=127.0.0.1;Port={standby.Port};Username=gk;Database=postgres;Gss Encryption Mode=Disable");
            await RunAsync(source, "SELECT pg_promote()");
            _server.Dispose();
            _server = standby;
        }
        else
        {
            await _server.StartAgainAsync();
        }

        Orders.Clear();
        Stock.Clear();
    }

    /// <summary>
    /// Sets the name of the synchronous standby for both databases; an empty name removes it. Returns when commits behave
    /// accordingly, because PostgreSQL applies the setting only some time after it has reloaded its configuration.
    /// </summary>
    internal async Task SetStandbyAsync(string name)
    {
        await RunAsync(Stock, $"ALTER SYSTEM SET synchronous_standby_names = '{name}'");
        await RunAsync(Stock, "SELECT pg_reload_conf()");
        await Eventually.Is(async () => await IsCommitWaitingAsync() == name.Length > 0, $"the setting '{name}' of the synchronous standby");
    }

    /// <summary>Returns a new order number.</summary>
    internal int NextOrder() => Interlocked.Increment(ref _lastOrder);

    /// <summary>Returns whether an order exists, and whether its item was taken from a stock.</summary>
    internal async Task<(bool Ordered, bool Taken)> FindAsync(int order) => (
        await CountAsync(Orders, $"SELECT count(*) FROM orders WHERE id = {order}") > 0,
        await CountAsync(Stock, $"SELECT count(*) FROM taken WHERE id = {order}") > 0
            || await MySql.IsTakenAsync(order));

    /// <summary>Returns the number of prepared transactions in all databases whose names begin with a text.</summary>
    internal async Task<long> CountPreparedAsync(string prefix = "") =>
        await CountAsync(Orders, $"SELECT count(*) FROM pg_prepared_xacts WHERE starts_with(gid, '{prefix}')")
        + await MySql.CountPreparedAsync(prefix);

    /// <summary>Returns the number of connections to the server that have an application name and meet a condition.</summary>
    internal Task<long> CountConnectionsAsync(string name, string condition = "true") => CountAsync(Orders, $"SELECT count(*) FROM pg_stat_activity WHERE application_name = '{name}' AND {condition}");

    /// <summary>Returns a connection string for the stock that names only the primary: Npgsql asks for a password for each host.</summary>
    internal string TextOfPrimary(string user) => $"Host=127.0.0.1:{_server.Port};Username={user};Database=stock;Gss Encryption Mode=Disable";

    /// <summary>Returns the settings to append to a connection string, so that it leads through PgBouncer.</summary>
    internal static string SettingsOf(ExternalStoreProcess proxy) =>
        $";Host=127.0.0.1:{proxy.Port};Target Session Attributes=;Username=pooled;No Reset On Close=true";

    /// <summary>Creates a superuser who needs a password.</summary>
    internal async Task CreateRoleAsync(string name, string password)
    {
        await RunAsync(Stock, $"CREATE ROLE {name} SUPERUSER LOGIN PASSWORD '{password}'");
        await using var command = Stock.CreateCommand("SHOW hba_file");
        await RunAsync(Stock, $"COPY (VALUES ('host all {name} all scram-sha-256'), ('host all all all trust'), ('host replication all all trust')) TO '{await command.ExecuteScalarAsync()}'");
        await RunAsync(Stock, "SELECT pg_reload_conf()");
        await Eventually.Is(
            async () =>
            {
                try
                {
                    await using var connection = new NpgsqlConnection(TextOfPrimary(name) + ";Password=wrong;Pooling=false");
                    await connection.OpenAsync();
                    return false;
                }
                catch (PostgresException)
                {
                    return true;
                }
            },
            "the server to require a password");
    }

    internal static async Task RunAsync(NpgsqlDataSource source, string statement)
    {
        await using var command = source.CreateCommand(statement);
        await command.ExecuteNonQueryAsync();
    }

    internal static async Task RunAsync(NpgsqlConnection connection, string statement)
    {
        await using var command = new NpgsqlCommand(statement, connection);
        await command.ExecuteNonQueryAsync();
    }

    private void Connect()
    {
        (Orders, Stock) = (NpgsqlDataSource.Create(TextOf("orders")), NpgsqlDataSource.Create(TextOf("stock")));
        _sources.AddRange([Orders, Stock]);
    }

    private async Task<bool> IsCommitWaitingAsync()
    {
        await using var connection = await Stock.OpenConnectionAsync();
        var write = RunAsync(connection, "SELECT pg_logical_emit_message(true, 'test', '')");
        await Eventually.Is(
            async () => write.IsCompleted || await CountAsync(Orders, $"SELECT count(*) FROM pg_stat_activity WHERE pid = {connection.ProcessID} AND wait_event = 'SyncRep'") > 0,
            "the end of a commit, or its wait for a standby");
        var isWaiting = !write.IsCompleted;
        if (isWaiting)
        {
            await RunAsync(Orders, $"SELECT pg_cancel_backend({connection.ProcessID})");
        }

        await write;
        return isWaiting;
    }

    private static async Task<long> CountAsync(NpgsqlDataSource source, string query)
    {
        await using var command = source.CreateCommand(query);
        return (long)(await command.ExecuteScalarAsync())!;
    }

    // Npgsql would refuse a host for 10 s after it has terminated a connection.
    private string TextOf(string database) => $"Host=127.0.0.1:{_server.Port}{(_standby is null ? string.Empty : $",127.0.0.1:{_standby.Port};Target Session Attributes=primary;Host Recheck Seconds=0")};Username=gk;Database={database};Gss Encryption Mode=Disable";
}
