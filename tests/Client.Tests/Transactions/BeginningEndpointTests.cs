using System.Data;
using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.AspNetCore.Mvc.Filters;
using Microsoft.AspNetCore.TestHost;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>An endpoint with <c>Begins</c> commits with its calls, for a caller without a transaction.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class BeginningEndpointTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private const string Unchanged = JoiningService.Unchanged, Both = "called=1 first=1 old=1";
    private const string Temporary = "503 the request has failed temporarily";
    private const string Deadlock = "DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '40P01'; END $$";
    private JoiningService _service = null!;
    private int _runs;

    private static TransactionBuilder Transaction => TransactionWork.Current!;

    public Task InitializeAsync() => Task.CompletedTask;

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [InlineData(StoreKind.Postgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Endpoint_commits_with_its_calls_before_it_answers_or_joins_its_caller(StoreKind kind)
    {
        await StartAsync(_ => Task.FromResult(Results.Text("done")), kind);
        var cart = await _service.CreateCartAsync();

        using var response = await _service.Http.PostAsync($"/?cart={cart}", null);

        // This does not wait for the branches.
        await using var scope = _service.App.Services.CreateAsyncScope();
        var store = scope.ServiceProvider.GetRequiredService<CartStore>();
        Assert.Equal(3, await store.Set<CartLine>().CountAsync(l => l.Cart == cart));
        Assert.Equal(("done", "1"), (await response.Content.ReadAsStringAsync(), Header(response, "Own")));
        Assert.Equal("1", Header(response, "Late"));
        Assert.DoesNotContain(response.Headers, each => each.Key.StartsWith("GrainKeeper", StringComparison.Ordinal));
        Assert.Equal(Unchanged, (await _service.PostAsync("/", commits: false)).Lines);
        Assert.Equal(Both, (await _service.PostAsync("/", commits: true)).Lines);
    }

    [Theory]
    [InlineData("status", "409 sold out", true)]
    [InlineData("exception", "500", false)]
    [InlineData("redirect", "500 the endpoint has answered with a redirect", false)]
    [InlineData("unsaved", "500", false)]
    [InlineData("raw commit", "500", false)]
    [InlineData("deadlock", Temporary, false)]
    [InlineData("caught deadlock", Temporary, false)]
    [InlineData("busy service", Temporary, false)]
    [InlineData("busy service, caught", Temporary, false)]
    [InlineData("failed prepare", Temporary, false)]
    [InlineData("timeout", Temporary, false)]
    public async Task Failed_endpoint_runs_once_and_changes_nothing(string fault, string start, bool keepsHeaders)
    {
        await StartAsync(FailAsync, timeout: TimeSpan.FromSeconds(fault == "timeout" ? 2 : 30));
        var id = await _service.CreateCartAsync();

        using var response = await _service.Http.PostAsync($"/?cart={id}", null);

        Assert.StartsWith(start, $"{(int)response.StatusCode} {await response.Content.ReadAsStringAsync()}");
        Assert.Equal((1, Unchanged), (_runs, await _service.ReadAsync(id)));
        Assert.Equal((keepsHeaders ? "1" : null, null), (Header(response, "Own"), response.Headers.Location));
        Assert.Equal(keepsHeaders ? "1" : null, Header(response, "Late"));
        Assert.Equal(start == "500" ? null : "1", Header(response, "Earlier"));
        Assert.Equal(fault.StartsWith("busy", StringComparison.Ordinal) ? "7" : null, Header(response, "Retry-After"));
        Assert.Equal(0, await shop.CountPreparedAsync());

        async Task<IResult> FailAsync(HttpContext http)
        {
            var cart = http.RequestServices.GetRequiredService<Cart>();
            var database = cart.Store.Database;
            await (fault switch
            {
                "exception" => throw new InvalidDataException(),
                "unsaved" => Task.FromResult(cart.Add("b")),
                "raw commit" => database.ExecuteSqlRawAsync("COMMIT"),
                "deadlock" => database.ExecuteSqlRawAsync(Deadlock),
                "caught deadlock" => Record.ExceptionAsync(() => database.ExecuteSqlRawAsync(Deadlock)),
                "busy service" => _service.Http.GetStringAsync("/busy"),
                "busy service, caught" => _service.Http.GetAsync("/busy"),
                "failed prepare" => Task.FromResult(
                    Transaction.Enlist(new HookedResource { OnPrepare = () => throw new IOException() })),
                "timeout" => Task.Delay(Timeout.Infinite, http.RequestAborted),
                _ => Task.CompletedTask,
            });
            return fault switch
            {
                "status" or "busy service, caught" => Results.Text("sold out", statusCode: 409),
                "redirect" => Results.Redirect("/thanks", preserveMethod: true),
                _ => Results.Ok(),
            };
        }
    }

    [Fact]
    public async Task Endpoint_that_has_committed_a_part_asks_for_no_repetition()
    {
        await using var orders = shop.Orders.CreateConnection();
        var order = shop.NextOrder();
        await StartAsync(async http =>
        {
            await Transaction.EnlistAsync(orders);
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({order}); COMMIT");
            await http.RequestServices.GetRequiredService<CartStore>().Database.ExecuteSqlRawAsync(Deadlock);
            return Results.Ok();
        });

        Assert.Equal((("500", Unchanged), 1), (await _service.PostAsync("/", commits: null), _runs));
        Assert.Equal((true, false), await shop.FindAsync(order));
    }

    [Fact]
    public async Task Endpoint_that_aborts_its_request_changes_nothing()
    {
        // Kestrel cancels the request's token on the thread pool. This feature stands for a pool that is busy.
        await StartAsync(AbortAsync, lifetime: new HttpRequestLifetimeFeature());
        var id = await _service.CreateCartAsync();

        using var response = await _service.Http.PostAsync($"/?cart={id}", null);

        Assert.Equal((HttpStatusCode.InternalServerError, 1), (response.StatusCode, _runs));
        Assert.Equal(Unchanged, await _service.ReadAsync(id));

        static Task<IResult> AbortAsync(HttpContext http)
        {
            http.Abort();
            return Task.FromResult(Results.Ok());
        }
    }

    [Fact]
    public async Task Call_of_gRPC_is_refused_before_it_runs()
    {
        await StartAsync(_ => Task.FromResult(Results.Ok()));
        using var body = new StringContent(string.Empty, null, "application/grpc+proto");

        using var response = await _service.Http.PostAsync($"/?cart={await _service.CreateCartAsync()}", body);

        Assert.Equal((HttpStatusCode.InternalServerError, 0), (response.StatusCode, _runs));
    }

    [Fact]
    public async Task Unknown_outcome_has_its_status_and_names_the_transaction()
    {
        await using var own = await GrainKeeperTestServer.StartAsync();
        var id = string.Empty;
        _service = new(shop, own.ConnectString, StoreKind.Postgres);
        await _service.StartAsync(
            app => app.MapPost("/", () =>
            {
                id = Transaction.Enlist(new HookedResource { OnPrepare = () => Task.Run(own.Pause) }).Id;
            }).JoinTransaction<CartStore>(new() { Begins = true, Timeout = TimeSpan.FromSeconds(2) }),
            builder => builder.Services.Configure<GrainKeeperClientSettings>(s => s.QueueTimeout = new(0, 0, 2)));

        using var response = await _service.Http.PostAsync("/", null);

        own.Resume();
        await _service.DisposeAsync();
        Assert.Equal(HttpStatusCode.GatewayTimeout, response.StatusCode);
        Assert.StartsWith($"the outcome of transaction {id} is unknown", await response.Content.ReadAsStringAsync());
    }

    [Fact]
    public async Task Commit_that_a_late_participant_has_not_applied_keeps_its_response()
    {
        await StartAsync(
            _ =>
            {
                Transaction.Enlist(new HookedResource { OnCommit = () => throw new IOException() });
                return Task.FromResult(Results.Text("done"));
            },
            timeout: TimeSpan.FromSeconds(3));

        var (response, lines) = await _service.PostAsync("/", commits: null);

        Assert.Equal(("200 done", Both), (response[..8], lines));
    }

    [Theory]
    [InlineData("BeginAndSave", false, "200 1", "a=1 old=1")]
    [InlineData("BeginAndFailTemporarily", false, Temporary, Unchanged)]
    [InlineData("BeginAndThrow", true, "500", Unchanged)]
    [InlineData("lambda", false, "404", Unchanged)]
    [InlineData("group/plain", false, "404", Unchanged)]
    [InlineData("group/inherited", false, "404", Unchanged)]
    [InlineData("group/overridden", false, "404", "a=1 old=1")]
    public async Task Attribute_begins_or_follows_its_group(string path, bool hides, string start, string lines)
    {
        await (_service = new(shop, server.ConnectString, StoreKind.Postgres)).StartAsync(
            app =>
            {
                app.MapControllers();
                app.MapPost("/lambda", [JoinTransaction<CartStore>(Begins = true)] (Cart cart) => RefuseAsync(cart));
                var group = app.MapGroup("/group").JoinTransaction<CartStore>(new() { Begins = true });
                group.MapPost("/plain", RefuseAsync);
                group.MapPost("/inherited", [JoinTransaction<CartStore>] (Cart cart) => RefuseAsync(cart));
                group.MapPost(
                    "/overridden", [JoinTransaction<CartStore>(Begins = false)] (Cart cart) => RefuseAsync(cart));
            },
            builder => builder.Services.AddMvcCore(options => options.Filters.Add(new Envelope(hides))));

        var result = await _service.PostAsync(path, commits: null);

        Assert.StartsWith(start, result.Response);
        Assert.Equal(lines, result.Lines);

        static async Task<IResult> RefuseAsync(Cart cart) => Results.NotFound(await cart.SaveAsync("a"));
    }

    [Theory]
    [InlineData("", "200", Unchanged)]
    [InlineData("save", "200", "a=1 old=1")]
    [InlineData("save call", Temporary, Unchanged)]
    [InlineData("save node", Temporary, Unchanged)]
    [InlineData("node", Temporary, Unchanged)]
    public async Task Host_without_servers_commits_one_database_and_otherwise_logs_the_setting_for_tests(
        string steps, string start, string lines)
    {
        await (_service = new(shop, string.Empty, StoreKind.Postgres)).StartAsync(
            app => app.MapPost("/", async (Cart cart) =>
            {
                await (steps.Contains("save") ? cart.SaveAsync("a") : Task.CompletedTask);
                await (steps.Contains("call") ? _service.Http.PostAsync("/called", null) : Task.CompletedTask);
                _ = steps.Contains("node") ? Transaction.Tree("root") : null;
            }).JoinTransaction<CartStore>(new() { Begins = true }),
            builder => builder.Logging.AddFakeLogging());
        var id = await _service.CreateCartAsync();

        using var response = await _service.Http.PostAsync($"/?cart={id}", null);

        Assert.StartsWith(start, $"{(int)response.StatusCode} {await response.Content.ReadAsStringAsync()}");
        Assert.Equal(lines, await _service.ReadAsync(id));
        Assert.Equal(start == Temporary ? 1 : 0, _service.CountLogged("set GrainKeeper:JoinTransactions to false"));
    }

    [Fact]
    public async Task Host_with_the_handler_but_without_a_client_fails_its_start()
    {
        _service = new(shop, string.Empty, StoreKind.Postgres);
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseTestServer();
        builder.Services.AddRouting().AddHttpClient("stock").AddGrainKeeperTransactionHandler();
        await using var app = builder.Build();
        app.MapPost("/", [JoinTransaction<CartStore>(Begins = true)] () => 1);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => app.StartAsync());

        Assert.Contains("call AddGrainKeeperClient", error.Message);
    }

    [Fact]
    public async Task Host_for_tests_begins_nothing_and_refuses_a_transaction()
    {
        await (_service = new(shop, server.ConnectString, StoreKind.Postgres)).StartAsync(
            app => app.MapPost("/", async (Cart cart) => Results.NotFound(await cart.SaveAsync("a")))
                .JoinTransaction<CartStore>(new() { Begins = true }),
            builder => builder.Configuration.AddInMemoryCollection([new("GrainKeeper:JoinTransactions", "false")]));

        Assert.Equal("a=1 old=1", (await _service.PostAsync("/", commits: null)).Lines);
        Assert.Equal(("500", Unchanged), await _service.PostAsync("/", commits: true));
    }

    [Fact]
    public async Task Endpoint_has_the_isolation_of_a_branch_in_MySQL()
    {
        await (_service = new(shop, server.ConnectString, StoreKind.PooledMySql)).StartAsync(app => app
            .MapPost("/", async (CartStore store) =>
            {
                await using var own = await store.Database.BeginTransactionAsync(IsolationLevel.Serializable);
            }).JoinTransaction<CartStore>(new() { Begins = true }));

        Assert.StartsWith("200", (await _service.PostAsync("/", commits: null)).Response);
    }

    [Theory]
    [InlineData("endpoint, before its call")]
    [InlineData("endpoint, after its call")]
    [InlineData("RunAsync")]
    public async Task Call_and_its_outermost_caller_cannot_miss_each_others_rows(string caller)
    {
        Exception? error = null;
        await (_service = new(shop, server.ConnectString, StoreKind.Postgres)).StartAsync(app =>
        {
            app.MapPost("/called", (Cart cart) => cart.SaveAsync("called")).JoinTransaction<CartStore>();
            app.MapPost("/", async (Cart cart) =>
            {
                error = await Record.ExceptionAsync(async () =>
                {
                    await (caller.Contains("before") ? cart.SaveAsync("first") : Task.CompletedTask);
                    await _service.Http.PostAsync($"/called?cart={cart.Id}", null);
                    await cart.SaveAsync("last");
                });
                return error is null ? Results.Ok() : Results.Conflict();
            }).JoinTransaction<CartStore>(new() { Begins = true });
        });
        var id = await _service.CreateCartAsync();
        await using var connection = shop.Stock.CreateConnection();

        if (caller == "RunAsync")
        {
            error = await Record.ExceptionAsync(() => _service.Keeper.Transactions.RunAsync(
                connection,
                (own, end) => own.CallAsync(() => _service.Http.PostAsync($"/called?cart={id}", null, end), end)));
        }
        else
        {
            await _service.Http.PostAsync($"/?cart={id}", null);
        }

        Assert.Contains("No call sees the rows of its callers", error?.GetBaseException().Message);
        Assert.Equal(Unchanged, await _service.ReadAsync(id));
    }

    private static string? Header(HttpResponseMessage response, string name) =>
        response.Headers.TryGetValues(name, out var values) ? values.Single() : null;

    /// <summary>Starts an endpoint that saves a line, calls another one, and then runs a last step.</summary>
    private Task StartAsync(
        Func<HttpContext, Task<IResult>> last,
        StoreKind kind = StoreKind.Postgres,
        TimeSpan? timeout = null,
        IHttpRequestLifetimeFeature? lifetime = null) =>
        (_service = new(shop, server.ConnectString, kind)).StartAsync(app =>
        {
            app.Use((http, next) =>
            {
                http.Response.Headers["Earlier"] = "1";
                http.Features.Set(lifetime ?? http.Features.Get<IHttpRequestLifetimeFeature>());
                return next(http);
            });
            app.MapGet("/busy", (HttpResponse response) =>
            {
                (response.StatusCode, response.Headers.RetryAfter) = (503, "7");
            });
            app.MapPost("/called", (Cart cart) => cart.SaveAsync("called"))
                .JoinTransaction<CartStore>(new() { Continues = false });
            app.MapPost("/", async (HttpContext http, Cart cart) =>
            {
                (_runs, http.Response.Headers["Own"]) = (_runs + 1, "1");
                http.Response.OnStarting(() => Task.FromResult(http.Response.Headers["Late"] = "1"));
                await cart.SaveAsync("first");
                (await _service.Http.PostAsync($"/called?cart={cart.Id}", null)).EnsureSuccessStatusCode();
                return await last(http);
            }).JoinTransaction<CartStore>(
                new() { Begins = true, Continues = false, Timeout = timeout ?? TimeSpan.FromSeconds(30) });
        });

    private sealed class Envelope(bool hides) : IExceptionFilter
    {
        public void OnException(ExceptionContext context) =>
            context.Result = hides ? new Microsoft.AspNetCore.Mvc.OkResult() : null;
    }
}
