using System.Buffers;
using System.Data;
using System.Data.Common;
using System.Net;
using System.Reflection;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Mvc;
using Microsoft.AspNetCore.Mvc.Filters;
using Microsoft.AspNetCore.TestHost;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Endpoints that join with their injected context, without a change to their code.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class JoiningEndpointTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private const string Deadlock = "DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '40P01'; END $$";
    private const string Unchanged = JoiningService.Unchanged, A = "a=1 old=1", AB = "a=1 b=1 old=1";
    private const string AC = "a=1 c=1 old=1", ABC = "a=1 b=1 c=1 old=1";

    // The start of the response, and the lines, of a request without a transaction.
    private static readonly (string Path, string Response, string Lines)[] _equal =
    [
        ("Save", "200 1", A), ("SaveSynchronously", "200 2", AB), ("SaveTwice", "200", "a=2 old=1"),
        ("Create", "201 7", "old=1 sent=7"), ("Remove", "204", ""), ("BulkUpdate", "200 1", "old=5"),
        ("BulkDelete", "200 1", ""), ("Sql", "200 1", A), ("Dapper", "200 1", A), ("Query", """200 ["a","old"]""", A),
        ("Stream", "200 [1,1]", AB), ("Write", "200 begun,done", A), ("Download", "200 a;1 text/csv", A),
        ("Duplicate", "200 exists", A), ("Concurrency", "200", "old=6"),
        ("Commit", "200", ABC), ("Rollback", "200", AC), ("Forget", "200", AC), ("Savepoint", "200", ABC),
        ("FailAndRollBack", "200", AC), ("UnitOfWork", "200 true", AB),
        ("OpenAndClose", "200", AB), ("DisposeContext", "200", A), ("Forward", "200", AB), ("Serializable", "200", ABC),
        ("group/save", "200 1", A), ("group/query", """200 ["a","old"]""", A), ("group/filter", "200 1", A),
        ("group/both", "200 1", A), ("lambda", "200 1", A), ("delegate", "200", A),
        ("group/pipe", "200 unflushed", Unchanged),
    ];

    // A part of the response in a transaction, if PostgreSQL and MySQL agree on one; the lines without a transaction.
    private static readonly (string Path, string Response, string Lines)[] _refused =
    [
        ("Refuse", "409 sold out", A), ("Throw", "500 sold out", A), ("group/missing", "404", A),
        ("HigherIsolation", "set IsolationLevel", ABC), ("RawCommit", "500", ABC), ("RawTransaction", "500", A),
        ("CloseConnection", "was closed within a transaction", AB), ("Scope", "this TransactionScope", A),
        ("Unsaved", "has unsaved changes", Unchanged), ("LeaveOpen", "has an open transaction", A),
        ("Guard", "cannot be guarded", A), ("Large", "more than 16 MiB", A),
    ];

    [Theory]
    [InlineData(StoreKind.Postgres)]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Ordinary_endpoints_have_their_effect_only_if_the_caller_commits_or_are_refused(StoreKind kind)
    {
        await using var service = Create(kind);
        await service.StartAsync(app =>
        {
            Handle(app, 500).MapControllers();
            var group = app.MapGroup("/group").JoinTransaction<CartStore>();
            group.MapPost("/save", (Cart cart) => cart.SaveAsync("a"));
            group.MapPost("/query", async (Cart cart) =>
                cart.Lines.Take(await cart.SaveAsync("a") + 1).Select(l => l.Item));
            group.MapPost("/filter", (Cart cart) => cart.Add("a").N).AddEndpointFilter(async (call, next) =>
                await next(call) is { } ? await call.GetArgument<Cart>(0).Store.SaveChangesAsync() : 0);
            group.MapPost("/pipe", (HttpResponse response) => response.BodyWriter.Write("unflushed"u8));
            group.MapPost("/both", [JoinTransaction<CartStore>] (Cart cart) => cart.SaveAsync("a"));
            group.MapPost("/missing", async (Cart cart) => Results.NotFound(await cart.SaveAsync("a")));
            app.MapPost("/lambda", [JoinTransaction<CartStore>] (Cart cart) => cart.SaveAsync("a"));
            app.MapPost("/delegate", [JoinTransaction<CartStore>] async Task (HttpContext http) =>
                await http.RequestServices.GetRequiredService<Cart>().SaveAsync("a"));
        });
        await using (var scope = service.App.Services.CreateAsyncScope())
        {
            await scope.ServiceProvider.GetRequiredService<CartStore>().CreateLockTableAsync();
        }

        List<string> faults = [];
        foreach (var (path, response, lines) in _equal.Concat(_refused))
        {
            var alone = await service.PostAsync(path, commits: null);
            var committed = await service.PostAsync(path, commits: true);
            var aborted = await service.PostAsync(path, commits: false);
            var isRight = _equal.Any(e => e.Path == path)
                ? alone.Response.StartsWith(response, StringComparison.Ordinal) && committed == alone
                : committed is ([not '2', ..], Unchanged) && committed.Response.Contains(response);
            if (!isRight || alone.Lines != lines || aborted.Lines != Unchanged)
            {
                faults.Add($"{path}: {(alone.Response.Length > 500 ? alone.Lines : alone)}, {committed}, {aborted}");
            }
        }

        Assert.True(faults.Count == 0, string.Join('\n', faults));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }

    [Theory]
    [InlineData("no context", "call AddDbContext")]
    [InlineData("no option", "call UseGrainKeeperTransactions()")]
    [InlineData("transient", "register it as scoped")]
    [InlineData("singleton", "register it as scoped")]
    [InlineData("connection", "pass a data source")]
    [InlineData("SQLite", "SQLite cannot join a caller's transaction")]
    [InlineData("no DbContext", "JoinTransaction<String> cannot work: the service is no DbContext")]
    [InlineData("isolation", "lack its IsolationLevel")]
    [InlineData("interceptor", "Outbox intercepts the begin or the commit")]
    [InlineData("no client", "call AddGrainKeeperClient")]
    public async Task Attribute_that_cannot_work_fails_the_start(string fault, string remedy)
    {
        await using var service = Create();
        await using var shared = shop.Stock.CreateConnection();
        var options = new DbContextOptionsBuilder<CartStore>().EnableServiceProviderCaching(false);
        _ = fault switch
        {
            "interceptor" => options.UseNpgsql(shop.Stock).AddInterceptors(new FailureLog(), new Outbox()),
            "SQLite" => options.UseSqlite("Data Source=:memory:"),
            "connection" => options.UseNpgsql(shared),
            _ => options.UseNpgsql(shop.Stock),
        };
        _ = fault == "no option" ? options : options.UseGrainKeeperTransactions();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => service.StartAsync(
            app => _ = fault switch
            {
                "no DbContext" => app.MapPost("/", [JoinTransaction<string>] () => 1),
                "isolation" => app.MapPost("/", () => 1)
                    .JoinTransaction<CartStore>(new() { IsolationLevel = IsolationLevel.Chaos }),
                _ => (IEndpointConventionBuilder)app.MapControllers(),
            },
            builder => _ = fault switch
            {
                "no context" => builder.Services.RemoveAll<CartStore>(),
                "no client" => builder.Services.RemoveAll<IGrainKeeperClient>(),
                "transient" => builder.Services.AddTransient(_ => new CartStore(options.Options)),
                "singleton" => builder.Services.AddSingleton(_ => new CartStore(options.Options)),
                _ => builder.Services.AddScoped(_ => new CartStore(options.Options)).AddScoped(_ => "text"),
            }));

        Assert.Contains(remedy, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("begins a transaction", "a lock from before")]
    [InlineData("saves", "has unsaved changes")]
    [InlineData("saves after a failure", "500")]
    public async Task Middleware_cannot_commit_the_changes_of_an_endpoint_alone(string middleware, string text)
    {
        await using var service = Create(StoreKind.PooledPostgres);
        await service.StartAsync(app =>
        {
            Handle(app, 500).Use(async (http, next) =>
            {
                var store = http.RequestServices.GetRequiredService<CartStore>();
                await using var own = middleware[0] == 'b' ? await store.Database.BeginTransactionAsync() : null;
                await next();
                await store.SaveChangesAsync();
                await (own?.CommitAsync() ?? Task.CompletedTask);
            });
            app.MapPost("/", (Cart cart) => Results.StatusCode(cart.Add("a").N * (text == "500" ? 500 : 200)))
                .JoinTransaction<CartStore>();
        });

        var (response, lines) = await service.PostAsync("/", commits: true);

        Assert.Contains(text, response, StringComparison.Ordinal);
        Assert.Equal((Unchanged, A), (lines, (await service.PostAsync("/", commits: null)).Lines));
    }

    [Fact]
    public async Task Unsaved_changes_fail_the_call_with_a_complete_response_that_is_not_repeated()
    {
        await using var service = Create(StoreKind.PooledPostgres);
        await service.StartAsync(app =>
        {
            app.Use(async (http, next) =>
            {
                http.Response.StatusCode = await Record.ExceptionAsync(next) is null ? 200 : 500;
                await http.Response.WriteAsync("failed");
            });
            app.MapPost("/", async (Cart cart) =>
            {
                cart.Add("b", await cart.SaveAsync("a"));
                return Results.Text("a response of another length");
            }).JoinTransaction<CartStore>();
        });

        var (response, lines) = await service.PostAsync("/", commits: true);

        Assert.Equal(("500 failed text/plain; charset=utf-8", Unchanged), (response, lines));
    }

    [Theory]
    [InlineData("inner")]
    [InlineData("Throw")]
    [InlineData("Throw?second")]
    [InlineData("Throw?outer")]
    public async Task Endpoint_that_throws_has_no_effect_although_a_handler_answers_200(string path)
    {
        await using var service = Create(StoreKind.PooledPostgres);
        await service.StartAsync(
            app =>
            {
                app.Use((_, next) => Record.ExceptionAsync(next));
                var controllers = app.MapControllers();
                _ = path == "Throw?second" ? controllers.JoinTransaction<ReturnedConnectionTests.Shelf>() : null;
                _ = path == "Throw?outer"
                    ? controllers.JoinTransaction<ReturnedConnectionTests.Shelf>(new() { Timeout = new(0, 1, 1) })
                    : null;
                app.MapPost("/inner", async (HttpContext http, Cart cart) =>
                {
                    await http.JoinTransactionAsync(
                        shop.Stock, (_, own, _) => own.ExecuteAsync($"INSERT INTO line VALUES ({cart.Id}, 'b', 1)"));
                    throw new OverflowException();
                }).JoinTransaction<CartStore>();
            },
            builder => builder.Services.Configure<MvcOptions>(o => o.Filters.Add(new Envelope()))
                .AddDbContext<ReturnedConnectionTests.Shelf>(service.Configure));
        var cart = await service.CreateCartAsync();
        await using (var transaction = await service.Keeper.Transactions.BeginAsync())
        {
            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => transaction.CallAsync(() => service.Http.PostAsync($"/{path.Split('?')[0]}?cart={cart}", null)));
            Assert.Contains("without a vote", error.Message, StringComparison.Ordinal);
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal(Unchanged, await service.ReadAsync(cart));
    }

    [Theory]
    [InlineData("Save")]
    [InlineData("Throw")]
    public async Task Filter_or_action_that_throws_fails_the_call_although_a_filter_answers_200(string action)
    {
        await using var service = Create();
        await service.StartAsync(
            app => app.MapControllers(),
            builder => builder.Services.AddMvcCore(mvc => mvc.Filters.Add(new Envelope()))
                .AddMvcOptions(mvc => mvc.Filters.Add(action == "Save" ? new FailingAudit() : new Forgiving())));
        var cart = await service.CreateCartAsync();
        await using (var transaction = await service.Keeper.Transactions.BeginAsync())
        {
            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => transaction.CallAsync(() => service.Http.PostAsync($"/{action}?cart={cart}", null)));
            Assert.Contains("without a vote", error.Message, StringComparison.Ordinal);
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal(Unchanged, await service.ReadAsync(cart));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Page_of_errors_does_not_vote_for_the_endpoint_that_has_failed(bool throws)
    {
        await using var service = Create();
        await service.StartAsync(app =>
        {
            app.UseExceptionHandler("/page").UseStatusCodePagesWithReExecute("/page");
            var group = app.MapGroup(string.Empty).JoinTransaction<CartStore>();
            group.MapPost("/page", () => Results.Ok());
            group.MapPost("/", async (Cart cart) =>
                await cart.SaveAsync("a") > 0 && throws ? throw new OverflowException() : Results.Conflict());
        });
        var cart = await service.CreateCartAsync();
        await using (var transaction = await service.Keeper.Transactions.BeginAsync())
        {
            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => transaction.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null)));
            Assert.Contains("without a vote", error.Message, StringComparison.Ordinal);
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal(Unchanged, await service.ReadAsync(cart));
    }

    [Theory]
    [InlineData("/", 302)]
    [InlineData("/", 409)]
    [InlineData("/callback", 302)]
    public async Task Redirect_to_another_joined_endpoint_fails_the_call(string path, int status)
    {
        await using var service = Create(StoreKind.Postgres);
        await service.StartAsync(app =>
        {
            app.UseStatusCodePagesWithRedirects("/lines");
            var group = app.MapGroup(string.Empty).JoinTransaction<CartStore>();
            group.MapGet("/lines", () => "shown");
            group.MapPost("/", async (Cart cart) =>
                await cart.SaveAsync("a") > 0 && status == 302 ? Results.Redirect("/lines") : Results.Conflict());
            app.MapPost("/callback", (HttpContext http, int cart) =>
                http.JoinTransactionAsync((_, _) => Task.FromResult(Results.Redirect("/lines"))));
        });

        Assert.StartsWith("200 shown", (await service.PostAsync("/", commits: null)).Response);
        Assert.Equal(("500", JoiningService.Unchanged), await service.PostAsync(path, commits: true));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Cache_does_not_store_the_response_of_a_branch(bool isOutputCache)
    {
        await using var service = Create(StoreKind.Postgres);
        var runs = 0;
        await service.StartAsync(
            app =>
            {
                _ = isOutputCache ? app.UseOutputCache() : app.UseResponseCaching();
                app.MapGet("/", (HttpResponse response) =>
                {
                    response.Headers.CacheControl = "public,max-age=600";
                    return $"{++runs}";
                }).CacheOutput().JoinTransaction<CartStore>();
            },
            builder => builder.Services.AddOutputCache().AddResponseCaching());
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        using var joined = await transaction.CallAsync(() => service.Http.GetAsync("/"));

        Assert.Equal(("1", "no-store"), (await joined.Content.ReadAsStringAsync(), $"{joined.Headers.CacheControl}"));
        Assert.Equal(("2", "2"), (await service.Http.GetStringAsync("/"), await service.Http.GetStringAsync("/")));
    }

    [Fact]
    public async Task Call_does_not_get_a_stored_response()
    {
        await using var service = Create();
        var runs = 0;
        await service.StartAsync(
            app =>
            {
                app.UseResponseCaching();
                app.MapGet("/", (HttpResponse response) =>
                {
                    response.Headers.CacheControl = "public,max-age=600";
                    return $"{++runs}";
                }).JoinTransaction<CartStore>();
            },
            builder => builder.Services.AddResponseCaching());
        Assert.Equal(("1", "1"), (await service.Http.GetStringAsync("/"), await service.Http.GetStringAsync("/")));
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        Assert.Equal("2", await transaction.CallAsync(() => service.Http.GetStringAsync("/")));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Query_whose_lock_wait_for_a_later_row_the_endpoint_catches_fails_the_call(StoreKind kind)
    {
        await using var service = Create(kind);
        await service.StartAsync(app => app.MapPost("/", LockAsync)
            .JoinTransaction<CartStore>(new()
            {
                LockWait = TimeSpan.FromMilliseconds(50), IsolationLevel = System.Data.IsolationLevel.ReadCommitted,
            }));
        var (free, cart) = (await service.CreateCartAsync(), await service.CreateCartAsync());
        await using var first = await service.Keeper.Transactions.BeginAsync();
        await using var second = await service.Keeper.Transactions.BeginAsync();
        await first.CallAsync(() => service.Http.PostAsync($"/?cart={cart}&from={cart}", null));

        var error = await Assert.ThrowsAsync<HttpRequestException>(
            () => second.CallAsync(() => service.Http.PostAsync($"/?cart={cart}&from={free}", null)));

        Assert.Equal(JoinFailure.LockWait, Assert.IsType<JoinFailedException>(error.InnerException).Reason);

        static async Task LockAsync(CartStore store, int from, int cart)
        {
            await using var own = await store.Database.BeginTransactionAsync();
            var lines = store.Set<CartLine>().FromSql(
                $"SELECT * FROM line WHERE cart IN ({from}, {cart}) ORDER BY cart FOR UPDATE");
            var failure = await Record.ExceptionAsync(() => lines.ToListAsync());
            await (failure is null ? own.CommitAsync() : own.RollbackAsync());
        }
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Lock_wait_of_a_raw_command_that_the_endpoint_catches_fails_the_call(StoreKind kind)
    {
        await using var service = Create(kind);
        await service.StartAsync(app => app.MapPost("/", async (CartStore store, int cart) =>
        {
            await using var own = await store.Database.BeginTransactionAsync();
            var failure = await Record.ExceptionAsync(() =>
                store.Database.GetDbConnection().ExecuteAsync($"UPDATE line SET n = 2 WHERE cart = {cart}"));
            await (failure is null ? own.CommitAsync() : own.RollbackAsync());
        }).JoinTransaction<CartStore>(new() { LockWait = TimeSpan.FromMilliseconds(50) }));
        var cart = await service.CreateCartAsync();
        await using var first = await service.Keeper.Transactions.BeginAsync();
        await using var second = await service.Keeper.Transactions.BeginAsync();
        await first.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null));

        var error = await Assert.ThrowsAsync<HttpRequestException>(
            () => second.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null)));

        Assert.Equal(JoinFailure.LockWait, Assert.IsType<JoinFailedException>(error.InnerException).Reason);
    }

    [Fact]
    public async Task Caught_lock_wait_of_another_context_of_the_same_type_does_not_fail_the_call()
    {
        await using var service = Create(StoreKind.PooledPostgres);
        await service.StartAsync(
            app => app.MapPost("/", ProbeAsync).JoinTransaction<CartStore>(),
            builder => builder.Services.ConfigureDbContext<CartStore>(shared => shared.EnableServiceProviderCaching()));

        Assert.Equal(("200 busy text/plain; charset=utf-8", "old=2"), await service.PostAsync("/", commits: true));

        static async Task<string> ProbeAsync(Cart cart, IServiceScopeFactory scopes)
        {
            await cart.Store.Database.ExecuteSqlAsync($"UPDATE line SET n = 2 WHERE cart = {cart.Id}");
            using var separately = TransactionWork.Separately();
            await using var scope = scopes.CreateAsyncScope();
            var lines = scope.ServiceProvider.GetRequiredService<CartStore>().Set<CartLine>()
                .FromSql($"SELECT * FROM line WHERE cart = {cart.Id} FOR UPDATE NOWAIT");
            return await Record.ExceptionAsync(() => lines.ToListAsync()) is null ? "free" : "busy";
        }
    }

    [Theory]
    [InlineData(StoreKind.Postgres, false, "SELECT pg_sleep(600)::text")]
    [InlineData(StoreKind.Postgres, true, "SELECT pg_sleep(600)::text")]
    [InlineData(StoreKind.Postgres, false, "SELECT repeat('a', 20000) || pg_sleep(0.1) FROM generate_series(1, 6000)")]
    [InlineData(StoreKind.PooledMySql, false, "SELECT concat(sleep(600))")]
    [InlineData(StoreKind.PooledMySql, true, "SELECT concat(sleep(600))")]
    public async Task Statement_that_the_endpoint_does_not_await_fails_the_call_and_leaves_no_lock(
        StoreKind kind, bool continues, string query)
    {
        Task abandoned = null!;
        await using var service = Create(kind);
        await service.StartAsync(app =>
        {
            var group = Handle(app, 500).MapGroup("/").JoinTransaction<CartStore>(new() { Continues = continues });
            group.MapPost("/abandon", async (Cart cart) =>
            {
                var own = cart.Store.Database.GetDbConnection();
                await own.ExecuteAsync($"UPDATE line SET n = 2 WHERE cart = {cart.Id}");
                await Task.WhenAny(abandoned = own.QueryAsync(query, commandTimeout: 0), Task.Delay(300));
            });
            group.MapPost("/save", (Cart cart) => cart.SaveAsync("a"));
        });

        var (response, lines) =
            await service.PostAsync("/abandon", commits: false).WaitAsync(TimeSpan.FromSeconds(20));

        Assert.Equal(("500", Unchanged), (response[..3], lines));
        await Eventually.Is(() => abandoned.IsCompleted, "the end of the statement");
        await using var other = await service.Database.OpenConnectionAsync();
        await other.ExecuteAsync("SELECT n FROM line WHERE cart = (SELECT max(cart) FROM line) FOR UPDATE NOWAIT");
        Assert.Equal(A, (await service.PostAsync("/save", commits: true)).Lines);
    }

    [Theory]
    [InlineData(StoreKind.Postgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Open_branch_outlives_requests_whose_services_include_its_connection(StoreKind kind)
    {
        await using var service = Create(kind);
        await service.StartAsync(
            app => app.MapPost("/{item}", async ([FromServices] DbConnection own, Cart cart, string item) =>
            {
                await own.ExecuteAsync($"INSERT INTO line VALUES ({cart.Id}, '{item}', 1)");
                return item == "b" ? Results.Conflict() : Results.Ok();
            }).JoinTransaction<CartStore>(new() { Continues = true }),
            builder => builder.Services.AddScoped(s => s.GetRequiredService<CartStore>().Database.GetDbConnection()));
        var id = await service.CreateCartAsync();

        await using (var transaction = await service.Keeper.Transactions.BeginAsync())
        {
            foreach (var item in "abc")
            {
                await transaction.CallAsync(() => service.Http.PostAsync($"/{item}?cart={id}", null));
            }

            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal(AC, await service.ReadAsync(id));
    }

    [Fact]
    public async Task Save_whose_lock_wait_the_endpoint_takes_for_a_duplicate_fails_the_call()
    {
        await using var service = Create(StoreKind.PooledPostgres);
        await service.StartAsync(app => app
            .MapPost("/", async (Cart cart) => await Record.ExceptionAsync(() => cart.SaveAsync("a")) is null)
            .JoinTransaction<CartStore>(new() { LockWait = TimeSpan.FromMilliseconds(50) }));
        var cart = await service.CreateCartAsync();
        await using var first = await service.Keeper.Transactions.BeginAsync();
        await using var second = await service.Keeper.Transactions.BeginAsync();
        await first.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null));

        var error = await Assert.ThrowsAsync<HttpRequestException>(
            () => second.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null)));

        Assert.Equal(JoinFailure.LockWait, Assert.IsType<JoinFailedException>(error.InnerException).Reason);
        await first.CommitOrThrowAsync();
        Assert.Equal(A, await service.ReadAsync(cart));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres, "200 ReadCommitted")]
    [InlineData(StoreKind.PooledMySql, "200 Serializable")]
    public async Task Own_transaction_does_not_fall_below_the_default_level_of_its_driver(StoreKind kind, string start)
    {
        await using var service = Create(kind);
        await service.StartAsync(app => Handle(app, 500).MapPost("/", (CartStore store) =>
            store.Database.CreateExecutionStrategy().Execute(() =>
            {
                using var own = store.Database.BeginTransaction();
                return $"{own.GetDbTransaction().IsolationLevel}";
            })).JoinTransaction<CartStore>());

        Assert.StartsWith(start, (await service.PostAsync("/", true)).Response, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Branch_commits_without_a_worker_after_its_request_has_disposed_of_the_connection(StoreKind kind)
    {
        await using var service = Create(kind);
        var disposal = new Disposal();
        await service.StartAsync(
            app => app.MapPost("/", (Cart cart, DbConnection own) =>
                own.ExecuteAsync($"INSERT INTO line VALUES ({cart.Id}, 'a', 1)")).JoinTransaction<CartStore>(),
            builder => builder.Services.AddScoped(_ => disposal).AddScoped(services =>
            {
                // A scope disposes of its services in reverse order.
                services.GetRequiredService<Disposal>();
                return services.GetRequiredService<CartStore>().Database.GetDbConnection();
            }));
        var cart = await service.CreateCartAsync();
        await using var transaction = await service.Keeper.Transactions.BeginAsync();
        await transaction.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null));
        await Eventually.Is(() => disposal.HasHappened, "the end of the request", 10_000);

        await transaction.CommitOrThrowAsync();

        Assert.Equal((A, 0), (await service.ReadAsync(cart), await shop.CountPreparedAsync()));
    }

    [Fact]
    public async Task Context_of_the_branch_cannot_run_another_transaction()
    {
        await using var service = Create(StoreKind.PooledPostgres);
        await service.StartAsync(app => Handle(app, 500).MapPost("/", (Cart cart) =>
            service.Keeper.Transactions.RunAsync(cart.Store, (_, _) => cart.SaveAsync("a")))
            .JoinTransaction<CartStore>());

        var (response, lines) = await service.PostAsync("/", commits: true);

        Assert.Equal((true, Unchanged), (response.Contains("pass another context", StringComparison.Ordinal), lines));
    }

    [Fact]
    public async Task Context_that_returns_to_its_pool_early_keeps_its_settings_but_not_the_connection_of_the_branch()
    {
        await using var service = Create(StoreKind.PooledPostgres);
        var options = new DbContextOptionsBuilder<CartStore>();
        service.Configure(options);
        var pool = new PooledDbContextFactory<CartStore>(options.Options, poolSize: 1);
        await service.StartAsync(
            app => app.MapPost("/", async (Cart cart) =>
            {
                var database = cart.Store.Database;
                var (timeout, text) = (database.GetCommandTimeout(), database.GetConnectionString());
                await cart.SaveAsync("a");
                await cart.Store.DisposeAsync();
                using var separately = TransactionWork.Separately();
                await using var next = pool.CreateDbContext();
                await next.Database.ExecuteSqlAsync($"INSERT INTO line VALUES ({cart.Id}, 'b', 1)");
                return $"{timeout} {text!.Contains("secret", StringComparison.Ordinal)} {next == cart.Store}";
            }).JoinTransaction<CartStore>(),
            builder => builder.Services.AddScoped(_ =>
            {
                var store = pool.CreateDbContext();
                store.Database.SetCommandTimeout(77);
                return store;
            }));

        var (response, lines) = await service.PostAsync("/", commits: false);

        Assert.Equal(("200 77 True True text/plain; charset=utf-8", "b=1 old=1"), (response, lines));
    }

    [Theory]
    [InlineData("the server", 0)]
    [InlineData("a middleware", 400)]
    [InlineData("a middleware", 200)]
    [InlineData("the endpoint", 409)]
    [InlineData("a filter of MVC", 422)]
    [InlineData("a proxy", 502)]
    public async Task Caller_repeats_a_temporary_failure_whatever_its_status_and_exception(string catcher, int status)
    {
        await using var service = Create();
        var (requests, isMvc) = (0, catcher == "a filter of MVC");
        await service.StartAsync(
            app =>
            {
                app.Use((http, next) => ++requests == 1 && catcher == "a proxy"
                    ? Results.StatusCode(status).ExecuteAsync(http)
                    : next());
                (catcher == "a middleware" ? Handle(app, status) : app).MapControllers();
                app.MapPost("/", async (Cart cart) =>
                {
                    await cart.SaveAsync("a");
                    try
                    {
                        await cart.Store.Database.ExecuteSqlRawAsync(requests == 1 ? Deadlock : "SELECT 1");
                        return Results.Ok();
                    }
                    catch (DbException) when (catcher == "the endpoint")
                    {
                        return Results.StatusCode(status);
                    }
                }).JoinTransaction<CartStore>();
            },
            builder => builder.Services.Configure<MvcOptions>(o => o.Filters.Add(new Faults(() => requests == 1))));
        var cart = await service.CreateCartAsync();
        await using var orders = shop.Orders.CreateConnection();

        await service.Keeper.Transactions.RunAsync(orders, (transaction, token) => transaction.CallAsync(async () =>
        {
            // As a generated client does, which keeps no inner exception.
            var error = await Record.ExceptionAsync(async () =>
                (await service.Http.PostAsync($"/{(isMvc ? "Save" : "")}?cart={cart}", null, token))
                    .EnsureSuccessStatusCode());
            _ = error is null ? 0 : throw new FormatException(error.Message);
        }, token));

        Assert.Equal((2, A), (requests, await service.ReadAsync(cart)));
    }

    [Fact]
    public async Task Caller_does_not_repeat_after_a_service_has_committed_alone()
    {
        await using var service = Create();
        await service.StartAsync(app => app.MapPost("/{status}", (int status) => Results.StatusCode(status)));
        await using var orders = shop.Orders.CreateConnection();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => service.Keeper.Transactions.RunAsync(
            orders,
            (transaction, token) => transaction.CallAsync(async () =>
            {
                await service.Http.PostAsync("/503", null, token);
                await service.Http.PostAsync("/200", null, token);
            }, token)));

        Assert.Contains("without a vote", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Votes_of_two_branches_form_one_header_line()
    {
        await using var service = Create();
        await service.StartAsync(app => app.MapPost("/", async (HttpContext http, Cart cart) =>
        {
            await cart.SaveAsync("a");
            await http.JoinTransactionAsync(shop.Stock, (_, connection, _) =>
                connection.ExecuteAsync($"INSERT INTO line VALUES ({cart.Id}, 'b', 1)"));
        }).JoinTransaction<CartStore>());
        var cart = await service.CreateCartAsync();
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        using var response = await transaction.CallAsync(() => service.Http.PostAsync($"/?cart={cart}", null));
        await transaction.CommitOrThrowAsync();

        Assert.Equal(2, Assert.Single(response.Headers.NonValidated["GrainKeeper-Vote"]).Split(',').Length);
        Assert.Equal(AB, await service.ReadAsync(cart));
    }

    [Fact]
    public async Task Timeout_of_the_branch_cancels_the_token_of_the_endpoint()
    {
        await using var service = Create();
        await service.StartAsync(app => app.MapPost("/", (CancellationToken token) => Task.Delay(-1, token))
            .JoinTransaction<CartStore>(new() { Timeout = TimeSpan.FromMilliseconds(500) }));

        var error = await Assert.ThrowsAsync<HttpRequestException>(() => service.PostAsync("/", commits: true));

        Assert.Equal((HttpStatusCode.ServiceUnavailable, true), (error.StatusCode, error.Message.Contains("Timeout")));
    }

    [Fact]
    public async Task Test_server_delivers_refusals_and_runs_the_example_of_the_manual()
    {
        await using var service = Create();
        await service.StartAsync(
            app =>
            {
                app.MapControllers();
                app.MapPost("/callback", (HttpContext http, int cart) =>
                    http.JoinTransactionAsync((_, _) => Task.FromResult(cart)));
            },
            builder => builder.WebHost.UseTestServer());
        using var http = service.App.GetTestClient();
        var example = typeof(ShopProgram).Assembly.GetTypes().Single(t => t.Name == "TestCaller")
            .GetMethod("PostAsync", BindingFlags.Public | BindingFlags.Static)!
            .CreateDelegate<Func<TestServer, string, bool, CancellationToken, Task>>();
        int[] carts = [await service.CreateCartAsync(), await service.CreateCartAsync()];

        await example(service.App.GetTestServer(), $"/Save?cart={carts[0]}", true, default);
        await example(service.App.GetTestServer(), $"/Save?cart={carts[1]}", false, default);

        Assert.Equal((A, Unchanged), (await service.ReadAsync(carts[0]), await service.ReadAsync(carts[1])));
        for (var i = 0; i < 20; i++)
        {
            using var refusal = await http.PostAsync("/callback?cart=1", null);
            Assert.Equal(HttpStatusCode.BadRequest, refusal.StatusCode);
            Assert.Contains("has no transaction", await refusal.Content.ReadAsStringAsync(), StringComparison.Ordinal);
        }
    }

    /// <summary>Adds a handler of exceptions.</summary>
    private static WebApplication Handle(WebApplication app, int status)
    {
        app.Use(async (http, next) =>
        {
            if (await Record.ExceptionAsync(next) is { } error)
            {
                http.Response.Clear();
                await Results.Text(error.Message, statusCode: status).ExecuteAsync(http);
            }
        });
        return app;
    }

    private JoiningService Create(StoreKind kind = StoreKind.Postgres) => new(shop, server.ConnectString, kind);

    private sealed class Disposal : IDisposable
    {
        public bool HasHappened { get; private set; }

        public void Dispose() => HasHappened = true;
    }

    private sealed class Envelope : IExceptionFilter
    {
        public void OnException(ExceptionContext context) => context.Result = new OkResult();
    }

    /// <summary>A global filter, which runs around those of the controller.</summary>
    private sealed class FailingAudit : ActionFilterAttribute
    {
        public override void OnActionExecuted(ActionExecutedContext context) => throw new OverflowException();
    }

    /// <summary>Handles the exception of an action before any filter of exceptions sees it.</summary>
    private sealed class Forgiving : ActionFilterAttribute
    {
        public override void OnActionExecuted(ActionExecutedContext context) =>
            (context.ExceptionHandled, context.Result) = (true, new OkResult());
    }

    private sealed class FailureLog : DbTransactionInterceptor
    {
        public override void TransactionFailed(DbTransaction transaction, TransactionErrorEventData eventData)
        {
        }
    }

    private sealed class Outbox : DbTransactionInterceptor
    {
        public override InterceptionResult TransactionCommitting(
            DbTransaction transaction, TransactionEventData eventData, InterceptionResult result) => result;
    }

    /// <summary>Fails an action temporarily, outside of its database, and handles that exception.</summary>
    private sealed class Faults(Func<bool> isDue) : IActionFilter, IExceptionFilter, IOrderedFilter
    {
        public int Order => 1;

        public void OnActionExecuting(ActionExecutingContext context)
        {
        }

        public void OnActionExecuted(ActionExecutedContext context) =>
            _ = isDue() ? throw new Errors.ThrottledException("busy", null) : 0;

        public void OnException(ExceptionContext context) => context.Result = new UnprocessableEntityResult();
    }
}
