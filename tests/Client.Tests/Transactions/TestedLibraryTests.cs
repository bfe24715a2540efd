using System.Data.Common;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests programs with later major versions of libraries. It pretends them for the whole process.</summary>
[CollectionDefinition(nameof(TestedLibraryTests), DisableParallelization = true)]
[Collection(nameof(TestedLibraryTests))]
[Trait("Tier", "Full")]
public sealed class TestedLibraryTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<ShopDatabases>, IClassFixture<GrainKeeperTestServer>, IDisposable
{
    private static readonly Dictionary<string, (TestedLibrary Library, string Refusal)> _libraries = new()
    {
        ["Npgsql"] = (TestedLibrary.Npgsql, RefusalOf("Npgsql 12", "Npgsql 10 or 11")),
        ["MySqlConnector"] = (TestedLibrary.MySqlConnector, RefusalOf("MySqlConnector 3", "MySqlConnector 2")),
        ["EF Core"] = (TestedLibrary.EfCore, RefusalOf("EF Core 11", "EF Core 10")),
    };

    public void Dispose() => _libraries.Values.ToList().ForEach(each => each.Library.Loaded = null);

    [Fact]
    public void Supported_versions_are_those_that_the_gate_loads()
    {
        var isSecondRun = AppContext.BaseDirectory.StartsWith(
            Path.Combine(Repository.Root, "tests", "Npgsql11"), StringComparison.Ordinal);

        Assert.Equal([10, 11], TestedLibrary.Npgsql.Majors);
        Assert.Equal(isSecondRun ? 11 : 10, MajorOf(typeof(NpgsqlConnection)));
        Assert.Equal([MajorOf(typeof(MySqlConnection))], TestedLibrary.MySqlConnector.Majors);
        Assert.Equal([MajorOf(typeof(Microsoft.Data.Sqlite.SqliteConnection))], TestedLibrary.Sqlite.Majors);
        Assert.Equal([MajorOf(typeof(DbContext))], TestedLibrary.EfCore.Majors);

        static int MajorOf(Type any) => any.Assembly.GetName().Version!.Major;
    }

    [Theory]
    [InlineData("Npgsql", "connection")]
    [InlineData("Npgsql", "scope")]
    [InlineData("Npgsql", "work")]
    [InlineData("Npgsql", "branch")]
    [InlineData("Npgsql", "context")]
    [InlineData("MySqlConnector", "connection")]
    [InlineData("MySqlConnector", "local transaction")]
    [InlineData("MySqlConnector", "work")]
    [InlineData("MySqlConnector", "branch")]
    [InlineData("MySqlConnector", "context")]
    [InlineData("EF Core", "context")]
    [InlineData("EF Core", "plain context")]
    [InlineData("EF Core", "named context")]
    [InlineData("EF Core", "context of a branch")]
    public async Task Later_major_version_is_refused_and_a_later_minor_version_commits(string name, string way)
    {
        await using var service = ServiceFor(name);
        await service.StartAsync(_ => { });
        var cart = await service.CreateCartAsync();

        Pretend(name, isLater: true);
        var refusal = await Record.ExceptionAsync(() => WriteAsync(service, way, cart));

        Assert.EndsWith(_libraries[name].Refusal, refusal?.Message);
        Assert.Equal((JoiningService.Unchanged, 0), (await service.ReadAsync(cart), await shop.CountPreparedAsync()));

        Pretend(name, isLater: false);
        await WriteAsync(service, way, cart);

        Assert.Equal("new=1 old=1", await service.ReadAsync(cart));
    }

    [Theory]
    [InlineData("Npgsql")]
    [InlineData("MySqlConnector")]
    [InlineData("EF Core")]
    public async Task Host_with_a_joining_endpoint_does_not_start(string name)
    {
        await using var service = ServiceFor(name);
        Pretend(name, isLater: true);

        var refusal = await Record.ExceptionAsync(() => service.StartAsync(
            app => app.MapPost("/", (Cart own) => own.SaveAsync("new")).JoinTransaction<CartStore>()));

        Assert.Contains(_libraries[name].Refusal, refusal?.Message);
    }

    [Theory]
    [InlineData("Npgsql")]
    [InlineData("MySqlConnector")]
    public async Task Locks_nodes_and_workers_are_unaffected(string name)
    {
        await using var service = ServiceFor(name);
        Pretend(name, isLater: true);
        Pretend("EF Core", isLater: true);
        await service.StartAsync(_ => { });
        var cart = await service.CreateCartAsync();
        await using var store = new CartStore(OptionsOf(service));
        await store.CreateLockTableAsync();
        await using IRecoverableDatabase worker = name == "Npgsql"
            ? new NpgsqlRecoverableDatabase(shop.Stock)
            : new MySqlRecoverableDatabase(shop.MySql.Stock.CreateConnection());

        await service.Keeper.RunAsync([$"/locks/{cart}"], store, token => SaveAsync(store, cart, token));
        await using var transaction = await service.Keeper.Transactions.BeginAsync();
        await transaction.Tree("root", new TreeOperation.Create($"/cart-{cart}", default)).CommitAsync();

        Assert.Equal("new=1 old=1", await service.ReadAsync(cart));
        Assert.NotNull(await service.Keeper.ExistsAsync($"/cart-{cart}"));
        Assert.Empty((await worker.ListAsync(string.Empty, default)).Branches);
    }

    private static string RefusalOf(string found, string supported) =>
        $"{found} cannot take part in transactions, because an untested version could commit half: "
        + $"use {supported}, or upgrade GrainKeeper";

    private static void Pretend(string name, bool isLater)
    {
        var library = _libraries[name].Library;
        library.Loaded = isLater ? new(library.Majors[^1] + 1, 0) : new(library.Majors[^1], 99);
    }

    private static DbContextOptions<CartStore> OptionsOf(JoiningService service)
    {
        var options = new DbContextOptionsBuilder<CartStore>();
        service.Configure(options);
        return options.Options;
    }

    private static Task<int> SaveAsync(CartStore store, int cart, CancellationToken token)
    {
        store.Add(new CartLine { Cart = cart, Item = "new", N = 1 });
        return store.SaveChangesAsync(token);
    }

    private JoiningService ServiceFor(string name) =>
        new(shop, server.ConnectString, name == "MySqlConnector" ? StoreKind.PooledMySql : StoreKind.PooledPostgres);

    private async Task WriteAsync(JoiningService service, string way, int cart)
    {
        var (transactions, insert) = (service.Keeper.Transactions, $"INSERT INTO line VALUES ({cart}, 'new', 1)");
        await using var connection = service.Database.CreateConnection();
        await using var store = new CartStore(way == "plain context"
            ? new DbContextOptionsBuilder<CartStore>().UseNpgsql(shop.Stock).EnableServiceProviderCaching(false).Options
            : OptionsOf(service));
        await (way switch
        {
            "scope" => InScopeAsync(),
            "work" => transactions.RunAsync(connection, (_, _) => connection.ExecuteAsync(insert)),
            "context" or "plain context" => transactions.RunAsync(store, (_, token) => SaveAsync(store, cart, token)),
            "named context" => transactions.RunAsync(connection, async (own, token) =>
            {
                await own.EnlistAsync(store, token);
                await SaveAsync(store, cart, token);
            }),
            "branch" => CallAsync(token => transactions.JoinAsync(
                token, service.Database, (_, own, _) => own.ExecuteAsync(insert))),
            "context of a branch" => CallAsync(token => transactions.JoinAsync(
                token,
                new PooledDbContextFactory<CartStore>(OptionsOf(service)).AsBranchDatabase(),
                (_, own, end) => SaveAsync(own, cart, end))),
            _ => EnlistAsync(),
        });

        async Task InScopeAsync()
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await transactions.EnlistScopeAsync([(NpgsqlConnection)connection]);
            await connection.ExecuteAsync(insert);
            scope.Complete();
        }

        async Task CallAsync(Func<string, Task<PreparedBranch<int>>> join)
        {
            await using var transaction = await transactions.BeginAsync();
            await transaction.CallServiceAsync<int>(async token =>
            {
                var branch = await join(token);
                return (branch.Result, branch.Vote);
            });
            await transaction.CommitAsync();
        }

        async Task EnlistAsync()
        {
            await using var transaction = await transactions.BeginAsync();
            DbTransaction? local = way == "local transaction"
                ? await transaction.EnlistWithTransactionAsync((MySqlConnection)connection)
                : null;
            await (local is not null ? Task.CompletedTask
                : connection is MySqlConnection stock ? transaction.EnlistAsync(stock)
                : transaction.EnlistAsync((NpgsqlConnection)connection));
            await connection.ExecuteAsync(insert, transaction: local);
            await transaction.CommitAsync();
        }
    }
}
