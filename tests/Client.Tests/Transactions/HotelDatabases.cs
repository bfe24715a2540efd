using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Internal;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>How a statement sets the tenant of its session.</summary>
internal enum Tenancy
{
    Schema,
    Role,
    Setting,
}

/// <summary>
/// The shared database <c>hotel</c>, and those of the tenants <c>north</c> and <c>south</c>. In PostgreSQL, each tenant
/// also has a schema in the shared one. Each of these places has other numbers, so a misrouted read changes the result.
/// A new row is stamped with the session's tenant.
/// </summary>
internal sealed class HotelDatabases(ShopDatabases shop, bool isMySql) : IAsyncDisposable
{
    public const string Shared = "hotel", North = "north", South = "south";
    public const string ForDapper = ";IgnoreCommandTransaction=true";
    public const int BatchSize = 5;
    private const int Days = 450;
    private static readonly string[] _tenants = [North, South], _tables = ["room", "meal"];
    private readonly Dictionary<string, DbDataSource> _sources = [];
    private readonly ServiceProviderCache _providers = new();
    private ServerVersion? _version;
    private int _lastDay;

    public bool IsMySql => isMySql;

    public IEnumerable<DbDataSource> Sources => _sources.Values;

    /// <summary>A query for the schema, the role and the setting of its session.</summary>
    public string Session => isMySql
        ? "SELECT cast(concat_ws('/', database(), coalesce(current_role(), 'NONE'), @tenant) AS char) AS Value"
        : "SELECT concat_ws('/', current_schema, current_user, nullif(current_setting('app.tenant', true), '')) "
            + "AS \"Value\"";

    private IEnumerable<(string Database, string Schema)> Places => isMySql
        ? _sources.Keys.Select(name => (name, name))
        : _sources.Keys.Select(name => (name, "public")).Concat(_tenants.Select(name => (Shared, name)));

    public DbDataSource SourceOf(string database) => _sources[database];

    public string TextOf(string? database) => isMySql
        ? shop.MySql.TextOf(database ?? Shared, "clerk") + $";AllowUserVariables=true;UseAffectedRows=false{ForDapper}"
        : $"{shop.Stock.ConnectionString};Database={database ?? Shared}";

    /// <summary>Returns a connection string whose sessions begin in the tenant's schema.</summary>
    public string TextOfSchema(string tenant) => isMySql ? TextOf(tenant) : $"{TextOf(Shared)};Search Path={tenant}";

    public DbConnection Connect(string text) => isMySql ? new MySqlConnection(text) : new NpgsqlConnection(text);

    /// <summary>Returns the statement that chooses a tenant, or that undoes this for null.</summary>
    public string Choose(Tenancy tenancy, string? tenant) => (tenancy, isMySql) switch
    {
        (Tenancy.Schema, true) => $"USE {tenant ?? Shared}",
        (Tenancy.Schema, false) => $"SET search_path TO {tenant ?? "DEFAULT"}",
        (Tenancy.Role, _) => $"SET ROLE {tenant ?? "NONE"}",
        (_, true) => tenant is null ? "SET @tenant = NULL" : $"SET @tenant = '{tenant}'",
        _ => $"SET app.tenant = '{tenant}'",
    };

    /// <summary>Configures a context for a connection string, a connection or a data source.</summary>
    public void Use(DbContextOptionsBuilder options, object target, bool retries = false)
    {
        _ = (target, isMySql) switch
        {
            (DbConnection own, true) => options.UseMySql(own, _version!),
            (DbConnection own, false) => options.UseNpgsql(own),
            (DbDataSource source, true) => options.UseMySql(source, _version!),
            (DbDataSource source, false) => options.UseNpgsql(source),
            (_, true) => options.UseMySql(
                (string)target, _version!, o => (retries ? o.EnableRetryOnFailure() : o).MaxBatchSize(BatchSize)),
            _ => options.UseNpgsql(
                (string)target, o => (retries ? o.EnableRetryOnFailure() : o).MaxBatchSize(BatchSize)),
        };
        var core = options.UseGrainKeeperTransactions().Options.GetExtension<CoreOptionsExtension>();

        // Without a cache, each context would build its model. The provider has the replaced services, and EF Core
        // refuses options that state them beside it.
        ((IDbContextOptionsBuilderInfrastructure)options).AddOrUpdateExtension(new CoreOptionsExtension()
            .WithApplicationServiceProvider(core.ApplicationServiceProvider)
            .WithWarningsConfiguration(core.WarningsConfiguration)
            .WithInterceptors(core.Interceptors ?? [])
            .WithMaxPoolSize(core.MaxPoolSize)
            .WithInternalServiceProvider(_providers.GetOrAdd(options.Options, providerRequired: true)));
    }

    public async Task CreateAsync()
    {
        foreach (var name in _tenants.Prepend(Shared))
        {
            _sources[name] = isMySql ? new MySqlDataSource(TextOf(name)) : NpgsqlDataSource.Create(TextOf(name));
        }

        await (isMySql ? CreateMySqlAsync() : CreatePostgresAsync());
        var free = 0;
        foreach (var (database, schema) in Places)
        {
            free += 100;
            var rows = string.Join(", ", Enumerable.Range(1, Days).Select(day => $"({day}, 'all', {free})"));
            await using var connection = await _sources[database].OpenConnectionAsync();
            foreach (var table in _tables.Select(name => $"{schema}.{name}"))
            {
                await connection.ExecuteAsync(
                    $"DELETE FROM {table}; INSERT INTO {table} (day, name, free) VALUES {rows}");
            }
        }
    }

    /// <summary>Returns a day whose rows are unchanged.</summary>
    public int NextDay() => ++_lastDay <= Days ? _lastDay : throw new InvalidOperationException("raise Days");

    /// <summary>Returns the committed rows of a day in all places.</summary>
    public async Task<List<string>> ReadAsync(int day)
    {
        var all = await Task.WhenAll(Places.GroupBy(place => isMySql ? Shared : place.Database).Select(async same =>
        {
            await using var connection = await _sources[same.Key].OpenConnectionAsync();
            return await connection.QueryAsync<string>(string.Join(" UNION ALL ", same.SelectMany(
                _ => _tables,
                (place, table) => $"SELECT concat('{place.Database}.{place.Schema}.{table}:', name, '=', free, '@', "
                    + $"stamp) FROM {place.Schema}.{table} WHERE day = {day}")));
        }));
        return [.. all.SelectMany(rows => rows).Order(StringComparer.Ordinal)];
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var source in Sources)
        {
            await source.DisposeAsync();
        }

        // Other tests need the server's connections.
        foreach (var text in _sources.Keys.Select(TextOf).Concat(_tenants.Select(TextOfSchema)))
        {
            await using var connection = Connect(text);
            if (connection is MySqlConnection mysql)
            {
                await MySqlConnection.ClearPoolAsync(mysql);
            }
            else
            {
                NpgsqlConnection.ClearPool((NpgsqlConnection)connection);
            }
        }
    }

    private static string Table(string name, string stamp) => $"CREATE TABLE {name} (day int, name varchar(30), "
        + $"free int NOT NULL, stamp varchar(30) DEFAULT {stamp}, PRIMARY KEY (day, name))";

    private async Task CreateMySqlAsync()
    {
        var server = shop.MySql;
        if (await server.CountAsync("SELECT count(*) FROM mysql.user WHERE user = 'clerk'") == 0)
        {
            await server.RunAsync("CREATE USER 'clerk'@'localhost'; CREATE ROLE north, south");
            await server.RunAsync("GRANT north TO 'clerk'@'localhost'; GRANT south TO 'clerk'@'localhost'");
            if (!await server.IsMariaDbAsync())
            {
                await server.RunAsync("GRANT XA_RECOVER_ADMIN ON *.* TO 'clerk'@'localhost'");
            }

            foreach (var name in _sources.Keys)
            {
                await server.RunAsync($"CREATE DATABASE {name}; GRANT ALL ON {name}.* TO 'clerk'@'localhost'");
                foreach (var table in _tables.Select(table => $"{name}.{table}"))
                {
                    await server.RunAsync(Table(table, "''"));
                    await using var root = Connect($"{TextOf(name)};User ID=root;Pooling=false");
                    await root.ExecuteAsync($"CREATE TRIGGER {table}_stamp BEFORE INSERT ON {table} FOR EACH ROW "
                        + "SET NEW.stamp = coalesce(@tenant, '')");
                }
            }
        }

        _version = await ServerVersion.AutoDetectAsync(TextOf(Shared));
    }

    private async Task CreatePostgresAsync()
    {
        await using var server = await shop.Stock.OpenConnectionAsync();
        if (await server.ExecuteScalarAsync<bool>("SELECT to_regrole('north') IS NOT NULL"))
        {
            return;
        }

        await server.ExecuteAsync("CREATE ROLE north; CREATE ROLE south");
        foreach (var name in _sources.Keys)
        {
            await server.ExecuteAsync($"CREATE DATABASE {name}");
        }

        foreach (var (database, schema) in Places)
        {
            // The default search path leads a role to the schema of its name.
            var owner = schema == "public" ? "CURRENT_USER" : schema;
            await using var connection = await _sources[database].OpenConnectionAsync();
            await connection.ExecuteAsync($"CREATE SCHEMA IF NOT EXISTS {schema} AUTHORIZATION {owner}");
            foreach (var table in _tables.Select(name => $"{schema}.{name}"))
            {
                await connection.ExecuteAsync(Table(table, "concat(current_user, current_setting('app.tenant', true))")
                    + $"; ALTER TABLE {table} OWNER TO {owner}");
            }
        }
    }
}
