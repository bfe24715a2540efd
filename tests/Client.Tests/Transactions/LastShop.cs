using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A database without prepared transactions.</summary>
public enum LastKind
{
    Sqlite,
    Postgres,
}

/// <summary>
/// A host whose orders are in a new database that cannot prepare. Each order also adds a line to its cart, in a called
/// service whose database can.
/// </summary>
internal sealed class LastShop(ShopDatabases shop, OnePhaseDatabase postgres, string servers) : IAsyncDisposable
{
    public const string Whole = "order, line", Absent = "no order, no line";
    private const string Table = "CREATE TABLE orders (id int PRIMARY KEY, "
        + "parent int REFERENCES orders DEFERRABLE INITIALLY DEFERRED)";

    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("gk-last-");
    private LastKind _kind;

    public JoiningService Service { get; } = new(shop, servers, StoreKind.Postgres);

    public GrainKeeperClient Keeper => Service.Keeper;

    /// <summary>The connection string of the orders.</summary>
    public string Text { get; private set; } = string.Empty;

    /// <summary>The data source of the worker, and of the test's own statements.</summary>
    public DbDataSource Source { get; private set; } = null!;

    /// <summary>The number of the order, and of its cart.</summary>
    public int Id { get; private set; }

    public int Attempts { get; private set; }

    public async Task StartAsync(LastKind kind, bool hasWorker = true, Action<WebApplication>? map = null)
    {
        var name = $"last{postgres.NextRow()}";
        await (kind == LastKind.Postgres ? postgres.AskAsync($"CREATE DATABASE {name}") : Task.CompletedTask);
        (_kind, Text) = (kind, kind == LastKind.Postgres
            ? $"{OnePhaseDatabase.TextOf(postgres.Port)};Database={name}"
            : $"Data Source={Path.Combine(_folder.FullName, "orders.db")}");
        Source = kind == LastKind.Postgres
            ? NpgsqlDataSource.Create(Text)
            : SqliteFactory.Instance.CreateDataSource(Text);
        await AskAsync(Table);
        await Service.StartAsync(Map, builder =>
        {
            builder.Logging.AddFakeLogging();
            builder.Services.AddDbContext<LastOrders>(options => Configure(options).UseGrainKeeperTransactions());
            builder.Services.AddDbContext<EndpointOrders>(options => Configure(options).UseGrainKeeperTransactions());
            builder.Services.AddGrainKeeperTransactions(options => _ = !hasWorker ? options
                : Source is NpgsqlDataSource own ? options.Recover(own)
                : options.RecoverLast(Source));
        });
        await Eventually.Is(() => !hasWorker || Service.CountLogged("has no prepared") == 1, "the worker's start");
        Id = await Service.CreateCartAsync();

        void Map(WebApplication app)
        {
            app.MapPost("/line", (Cart cart) => cart.SaveAsync("new")).JoinTransaction<CartStore>();
            map?.Invoke(app);
        }
    }

    public DbContextOptionsBuilder Configure(DbContextOptionsBuilder options) =>
        (_kind == LastKind.Postgres ? options.UseNpgsql(Text) : options.UseSqlite(Text))
            .EnableServiceProviderCaching(false);

    public DbConnection Connect(string? text = null) =>
        _kind == LastKind.Postgres ? new NpgsqlConnection(text ?? Text) : new SqliteConnection(text ?? Text);

    /// <summary>Commits the order with its line. A further step follows both.</summary>
    public async Task OrderAsync(
        Func<DbConnection, TransactionBuilder, Task>? step = null,
        EnlistedWorkOptions? options = null,
        string? text = null)
    {
        await using var connection = Connect(text);
        await Keeper.Transactions.RunAsync(connection, WorkAsync, options ?? new());

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            Attempts++;
            await connection.ExecuteAsync($"INSERT INTO orders (id) VALUES ({Id})");
            await AddLineAsync();
            await (step?.Invoke(connection, transaction) ?? Task.CompletedTask);
        }
    }

    public async Task AddLineAsync(int? cart = null)
    {
        using var response = await Service.Http.PostAsync($"/line?cart={cart ?? Id}", null);
        response.EnsureSuccessStatusCode();
    }

    /// <summary>Returns what has committed, when no branch runs any longer.</summary>
    public async Task<string> DescribeAsync()
    {
        var hasLine = await Service.ReadAsync(Id) != JoiningService.Unchanged;
        var hasOrder = await AskAsync($"SELECT count(*) FROM orders WHERE id = {Id}") == "1";
        Assert.Equal(0, await shop.CountPreparedAsync());
        return $"{(hasOrder ? "order" : "no order")}, {(hasLine ? "line" : "no line")}";
    }

    /// <summary>Returns the first column of the rows, with spaces between them.</summary>
    public async Task<string> AskAsync(string statement)
    {
        await using var connection = await Source.OpenConnectionAsync();
        return string.Join(' ', await connection.QueryAsync<string>(statement));
    }

    public Task<string> ListTablesAsync() => AskAsync(_kind == LastKind.Postgres
        ? "SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1"
        : "SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY 1");

    public async ValueTask DisposeAsync()
    {
        await Service.DisposeAsync();
        await (Source?.DisposeAsync() ?? default);
        await using (var connection = Connect())
        {
            (_kind == LastKind.Postgres ? () => NpgsqlConnection.ClearPool((NpgsqlConnection)connection)
                : (Action)(() => SqliteConnection.ClearPool((SqliteConnection)connection)))();
        }

        _folder.Delete(recursive: true);
    }
}

/// <summary>A row of the table <c>orders</c>.</summary>
public sealed class LastOrder
{
    public int Id { get; set; }
}

/// <summary>The context of <see cref="LastShop"/>.</summary>
public sealed class LastOrders(DbContextOptions<LastOrders> options) : DbContext(options)
{
    protected override void OnModelCreating(ModelBuilder modelBuilder) =>
        modelBuilder.Entity<LastOrder>().ToTable("orders")
            .Property(o => o.Id).HasColumnName("id").ValueGeneratedNever();
}

/// <summary>A context that no work has used before its endpoint.</summary>
public sealed class EndpointOrders(DbContextOptions<EndpointOrders> options) : DbContext(options);

/// <summary>The fixtures of the tests of a last database.</summary>
public abstract class LastShopTest(ShopDatabases shop, OnePhaseDatabase postgres, Testing.GrainKeeperTestServer server)
    : IClassFixture<Testing.GrainKeeperTestServer>, IClassFixture<OnePhaseDatabase>, IAsyncLifetime
{
    private protected LastShop Shop { get; } = new(shop, postgres, server.ConnectString);

    protected OnePhaseDatabase Postgres => postgres;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => Shop.DisposeAsync().AsTask();
}
