using System.Data.Common;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A step of a work that cannot join throws before it takes effect, unless it runs separately.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class WorkStepTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IDisposable
{
    private const string Unchanged = JoiningService.Unchanged;
    private const string Statement = "a statement on another connection";

    // Each step adds the line b.
    private static readonly (string Step, string Refusal)[] _steps =
    [
        ("connection", Statement), ("in-reader", Statement), ("copy", Statement), ("plain-context", Statement),
        ("context", "this CartStore, which the work has not named"), ("scope", "this TransactionScope"),
        ("run", "this RunAsync or BeginAsync"), ("request", "the request to http://127.0.0.1"),
        ("lock", "the lock /work"), ("permit", "the lock /permits"),
    ];

    private readonly HttpClient _plain = new(new SocketsHttpHandler { UseProxy = false });

    public void Dispose() => _plain.Dispose();

    [Theory]
    [InlineData(StoreKind.PooledPostgres, false)]
    [InlineData(StoreKind.PooledPostgres, true)]
    [InlineData(StoreKind.PooledMySql, false)]
    [InlineData(StoreKind.PooledMySql, true)]
    public async Task Other_step_fails_an_endpoint_that_catches_it_unless_it_is_separate(StoreKind kind, bool continues)
    {
        await using var service = new JoiningService(shop, server.ConnectString, kind);
        await service.StartAsync(app =>
        {
            app.Use(ReportAsync);
            var group = app.MapGroup(string.Empty).JoinTransaction<CartStore>(new() { Continues = continues });
            group.MapPost("/b", (Cart cart) => cart.SaveAsync("b"));
            group.MapPost("/{step}/{isSeparate}", async (Cart cart, string step, bool isSeparate) =>
            {
                await cart.SaveAsync("a");
                await Record.ExceptionAsync(() => RunStepAsync(service, kind, step, cart.Store, cart.Id, isSeparate));
            });
        });

        foreach (var (step, refusal) in StepsOf(kind))
        {
            var (response, lines) = await service.PostAsync($"/{step}/false", commits: true);
            Assert.Equal((step, true, Unchanged), (step, response.StartsWith("500", StringComparison.Ordinal), lines));
            Assert.Contains(refusal, response, StringComparison.Ordinal);
            Assert.Contains("TransactionWork.Separately()", response, StringComparison.Ordinal);
            Assert.Equal((step, ("200", "b=1 old=1")), (step, await service.PostAsync($"/{step}/true", false)));
        }
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Other_step_fails_RunAsync_at_once_although_the_work_replaces_its_exception(StoreKind kind)
    {
        await using var service = new JoiningService(shop, server.ConnectString, kind);
        await service.StartAsync(app => app.MapPost("/b", (Cart cart) => cart.SaveAsync("b"))
            .JoinTransaction<CartStore>());

        foreach (var (step, refusal) in StepsOf(kind))
        {
            var (cart, attempts) = (await service.CreateCartAsync(), 0);
            await using var scope = service.App.Services.CreateAsyncScope();
            var store = scope.ServiceProvider.GetRequiredService<CartStore>();

            var error = await Assert.ThrowsAsync<InvalidOperationException>(() => service.Keeper.Transactions.RunAsync(
                store,
                async (_, _) =>
                {
                    attempts++;
                    await Record.ExceptionAsync(() => RunStepAsync(service, kind, step, store, cart, false));
                    throw new Errors.ThrottledException("busy", null);
                }));

            Assert.Contains(refusal, error.Message, StringComparison.Ordinal);
            Assert.Equal((step, 1, Unchanged), (step, attempts, await service.ReadAsync(cart)));
        }
    }

    [Fact]
    public async Task Callback_of_CallAsync_is_a_work_and_other_servers_see_no_difference_but_a_header()
    {
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app =>
        {
            app.MapPost("/b", (Cart cart) => cart.SaveAsync("b")).JoinTransaction<CartStore>();
            app.MapGet("/other", (HttpRequest request) => $"[{request.Headers["GrainKeeper-Transaction"]}]");
        });
        var (cart, other) = (await service.CreateCartAsync(), $"{service.Http.BaseAddress}other");
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => transaction.CallAsync(() => _plain.PostAsync($"{service.Http.BaseAddress}b?cart={cart}", null)));

        Assert.Contains("AddGrainKeeperTransactionHandler", error.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("cart=", error.Message, StringComparison.Ordinal);
        Assert.Equal("[missing]", await transaction.CallAsync(() => _plain.GetStringAsync(other)));
        Assert.Equal(("[]", Unchanged), (await _plain.GetStringAsync(other), await service.ReadAsync(cart)));
    }

    [Fact]
    public async Task Middleware_of_a_request_with_a_transaction_cannot_acquire_a_lock()
    {
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app =>
        {
            app.Use(ReportAsync).Use(async (http, next) =>
            {
                await using var held = await service.Keeper.GetLock("/middleware").AcquireAsync();
                await next(http);
            });
            app.MapPost("/", (Cart cart) => cart.SaveAsync("a")).JoinTransaction<CartStore>();
        });

        var (response, lines) = await service.PostAsync("/", commits: true);

        Assert.StartsWith("500 the lock /middleware would not be", response, StringComparison.Ordinal);
        Assert.Equal((Unchanged, "a=1 old=1"), (lines, (await service.PostAsync("/", commits: null)).Lines));
    }

    [Fact]
    public async Task Named_context_throws_in_Separately()
    {
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app =>
        {
            app.Use(ReportAsync);
            app.MapPost("/", async (Cart cart) =>
            {
                using var separately = TransactionWork.Separately();
                await Record.ExceptionAsync(() => cart.SaveAsync("a"));
            }).JoinTransaction<CartStore>();
        });

        var (response, lines) = await service.PostAsync("/", commits: true);

        Assert.Equal((true, Unchanged), (response.Contains("cannot run in Separately"), lines));
    }

    [Fact]
    public async Task Request_of_a_separate_transaction_does_not_join_the_one_that_it_has_left()
    {
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app =>
        {
            app.MapPost("/b", (Cart cart) => cart.SaveAsync("b")).JoinTransaction<CartStore>();
            Report(app).MapPost("/", async (Cart cart) =>
            {
                using var separately = TransactionWork.Separately();
                await using var orders = shop.Orders.CreateConnection();
                await service.Keeper.Transactions.RunAsync(
                    orders, (_, token) => service.Http.PostAsync($"/b?cart={cart.Id}", null, token));
            }).JoinTransaction<CartStore>();
        });

        var (response, lines) = await service.PostAsync("/", commits: false);

        Assert.Equal(("200", "b=1 old=1"), (response, lines));
    }

    [Theory]
    [InlineData(StoreKind.Postgres, "SELECT pg_sleep(600)")]
    [InlineData(StoreKind.PooledMySql, "SELECT SLEEP(600) FROM (SELECT 1 UNION SELECT 2) AS two")]
    public async Task Cancellation_ends_a_statement_of_the_work_and_is_no_other_step(StoreKind kind, string sleep)
    {
        await using var client = await server.ConnectAsync();
        var database = kind == StoreKind.PooledMySql ? (DbDataSource)shop.MySql.Stock : shop.Stock;
        await using var connection = database.CreateConnection();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => client.Transactions.RunAsync(
            connection,
            async (_, _) =>
            {
                using var budget = new CancellationTokenSource(TimeSpan.FromMilliseconds(200));
                await connection.ExecuteAsync(new(sleep, commandTimeout: 20, cancellationToken: budget.Token));
            }));
    }

    [Fact]
    public async Task Statements_of_two_enlisted_connections_run_in_parallel()
    {
        await using var client = await server.ConnectAsync();
        await using NpgsqlConnection orders = shop.Orders.CreateConnection(), stock = shop.Stock.CreateConnection();
        var order = shop.NextOrder();

        await client.Transactions.RunAsync(orders, async (transaction, token) =>
        {
            await transaction.EnlistAsync(stock, cancellationToken: token);
            await Task.WhenAll(InsertAsync(orders, "orders"), InsertAsync(stock, "taken"));
        });

        Assert.Equal((true, true), await shop.FindAsync(order));

        Task InsertAsync(DbConnection connection, string table) => Task.Run(async () =>
        {
            for (var i = 0; i < 300; i++)
            {
                await connection.ExecuteAsync("SELECT 1");
            }

            await connection.ExecuteAsync($"INSERT INTO {table} VALUES ({order})");
        });
    }

    /// <summary>Answers an exception with its message.</summary>
    internal static WebApplication Report(WebApplication app)
    {
        app.Use(ReportAsync);
        return app;
    }

    private static IEnumerable<(string Step, string Refusal)> StepsOf(StoreKind kind) =>
        _steps.Where(each => kind != StoreKind.PooledMySql || each.Step != "copy");

    private static async Task ReportAsync(HttpContext http, RequestDelegate next)
    {
        if (await Record.ExceptionAsync(() => next(http)) is { } error && !http.Response.HasStarted)
        {
            await Results.Text(error.Message, statusCode: 500).ExecuteAsync(http);
        }
    }

    private async Task RunStepAsync(
        JoiningService service, StoreKind kind, string step, CartStore named, int cart, bool isSeparate)
    {
        var database = kind == StoreKind.PooledMySql ? (DbDataSource)shop.MySql.Stock : shop.Stock;
        var insert = $"INSERT INTO line VALUES ({cart}, 'b', 1)";
        var own = named.Database.GetDbConnection();
        await using var reader = step == "in-reader" ? await own.ExecuteReaderAsync("SELECT 1") : null;
        using var separately = isSeparate ? TransactionWork.Separately() : null;
        await using var connection = database.CreateConnection();
        await using var services = service.App.Services.CreateAsyncScope();
        await (step switch
        {
            "copy" => CopyAsync(),
            "context" => services.ServiceProvider.GetRequiredService<CartStore>().Database.ExecuteSqlRawAsync(insert),
            "plain-context" => InPlainContextAsync(),
            "scope" => InScopeAsync(),
            "run" => service.Keeper.Transactions.RunAsync(connection, (_, _) => connection.ExecuteAsync(insert)),
            "request" => (isSeparate ? service.Http : _plain)
                .PostAsync($"{service.Http.BaseAddress}b?cart={cart}", null),
            "lock" => UnderAsync(service.Keeper.GetLock("/work").AcquireAsync()),
            "permit" => UnderAsync(new DistributedSemaphore(service.Keeper, "/permits", 2).AcquireAsync()),
            _ => connection.ExecuteAsync(insert),
        });

        async Task CopyAsync()
        {
            await connection.OpenAsync();
            await using var rows = await ((NpgsqlConnection)connection).BeginTextImportAsync("COPY line FROM STDIN");
            await rows.WriteAsync($"{cart}\tb\t1\n");
        }

        async Task InPlainContextAsync()
        {
            var options = new DbContextOptionsBuilder().EnableServiceProviderCaching(false);
            await using var context = new DbContext((kind == StoreKind.PooledMySql
                ? options.UseMySql(connection, new MariaDbServerVersion("10.11.0"))
                : options.UseNpgsql(connection)).Options);
            await context.Database.ExecuteSqlRawAsync(insert);
        }

        async Task InScopeAsync()
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await (isSeparate ? connection : own).ExecuteAsync(insert);
            scope.Complete();
        }

        async Task UnderAsync(Task<Holding> acquiring)
        {
            await using var held = await acquiring;
            await connection.ExecuteAsync(insert);
        }
    }
}
