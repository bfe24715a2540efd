using System.ComponentModel.DataAnnotations.Schema;
using System.Data.Common;
using System.Security.Cryptography;
using System.Text;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Transactions;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>PostgreSQL without prepared transactions, PgBouncer, MariaDB and SQLite.</summary>
/// <remarks>The kind "snapshots" is MariaDB with <c>innodb_snapshot_isolation</c>.</remarks>
[CollectionDefinition(nameof(GuardDatabases))]
public sealed class GuardDatabases : IAsyncLifetime, IDisposable, ICollectionFixture<GuardDatabases>
{
    internal static readonly string[] Kinds = ["postgres", "pgbouncer", "mariadb", "snapshots", "sqlite"];

    private readonly TemporaryDirectory _directory = new();
    private ExternalStoreProcess _postgres = null!;
    private ExternalStoreProcess _pooler = null!;
    private MySqlServer _mysql = null!;
    private int _count;

    internal ExternalStoreProcess PostgresProcess => _postgres;

    internal MySqlServer MySql => _mysql;

    public async Task InitializeAsync()
    {
        var mysql = MySqlServer.StartAsync();
        _postgres = await ExternalStoreProcess.StartPostgresAsync();
        _pooler = await ExternalStoreProcess.StartPgBouncerAsync(_postgres.Port, "secret");
        _mysql = await mysql;
    }

    public Task DisposeAsync() => _mysql.DisposeAsync().AsTask();

    public void Dispose()
    {
        _pooler.Dispose();
        _postgres.Dispose();
        _directory.Dispose();
    }

    /// <summary>Returns a database with an empty table of locks, and one counter at 0.</summary>
    internal async Task<TestDatabase> ResetAsync(string kind, int counters = 1)
    {
        const string Postgres = "Host=127.0.0.1;Gss Encryption Mode=Disable;";
        var database = new TestDatabase(kind, kind switch
        {
            "postgres" => $"{Postgres}Port={_postgres.Port};Database=postgres;Username=gk",
            "pgbouncer" =>
                $"{Postgres}Port={_pooler.Port};Database=template1;Username=pooled;Password=secret;NoResetOnClose=true",
            "mariadb" or "snapshots" => _mysql.TextOf("stock"),
            _ => $"Data Source={_directory.Below($"{++_count}.db")}",
        });
        if (database.IsMySql && await _mysql.IsMariaDbAsync())
        {
            await _mysql.RunAsync($"SET GLOBAL innodb_snapshot_isolation = {kind == "snapshots"}");
        }

        return await database.ResetAsync(counters);
    }
}

internal sealed record TestDatabase(string Kind, string Text)
{
    public bool IsMySql => Kind is "mariadb" or "snapshots";

    public TestDatabase With(string settings) => this with { Text = $"{Text};{settings}" };

    public async Task<TestDatabase> ResetAsync(int counters = 1)
    {
        await using var connection = Connect();
        await connection.ExecuteAsync("DROP TABLE IF EXISTS counters; DROP TABLE IF EXISTS grainkeeper_locks; "
            + "CREATE TABLE counters (id int PRIMARY KEY, n int); INSERT INTO counters VALUES "
            + string.Join(", ", Enumerable.Range(1, counters).Select(id => $"({id}, 0)")));
        await connection.CreateLockTableAsync();
        return this;
    }

    public DbConnection Connect() => Kind switch
    {
        "mariadb" or "snapshots" => new MySqlConnection(Text),
        "sqlite" => new SqliteConnection(Text),
        _ => new NpgsqlConnection(Text),
    };

    public async Task<DbConnection> OpenAsync()
    {
        var connection = Connect();
        await connection.OpenAsync();
        return connection;
    }

    public DbContextOptions<CounterContext> Options(string? schema = null)
    {
        var options = new DbContextOptionsBuilder<CounterContext>().UseLockGuard(schema);
        return (Kind switch
        {
            "mariadb" or "snapshots" => options.UseMySql(Text, new MariaDbServerVersion("10.11.0")),
            "sqlite" => options.UseSqlite(Text),
            _ => options.UseNpgsql(Text),
        }).Options;
    }

    public async Task<int> RunAsync(string text)
    {
        await using var connection = Connect();
        return await connection.ExecuteScalarAsync<int>(text);
    }

    public Task<int> ValueAsync() => RunAsync("SELECT SUM(n) FROM counters");

    public Task<int> ClaimsAsync() => RunAsync("SELECT COUNT(*) FROM grainkeeper_locks");

    /// <summary>Acts as a claim of which the holder's client knows nothing.</summary>
    public Task DisplaceAsync() => RunAsync("UPDATE grainkeeper_locks SET holder = 'other'");

    public Task DisplaceAsync(string path) =>
        RunAsync($"UPDATE grainkeeper_locks SET holder = 'other' WHERE lock_id = '{IdOf(path)}'");

    public static string IdOf(string path) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"root:{path}")));
}

internal sealed class CounterContext(DbContextOptions<CounterContext> options) : DbContext(options)
{
    public DbSet<CounterRow> Counters => Set<CounterRow>();
}

[Table("counters")]
internal sealed class CounterRow
{
    [Column("id")]
    public int Id { get; set; }

    [Column("n")]
    public int N { get; set; }
}
