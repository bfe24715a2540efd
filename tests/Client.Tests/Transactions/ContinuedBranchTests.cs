using System.Data;
using System.Data.Common;
using System.Net;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Services with <see cref="BranchOptions.Continues"/>, over HTTP and real databases.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ContinuedBranchTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private const string Unchanged = JoiningService.Unchanged;
    private static readonly BranchOptions Continues = new() { Continues = true, Timeout = TimeSpan.FromHours(1) };
    private readonly List<JoiningService> _services = [];
    private readonly TaskCompletionSource _entered = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private GrainKeeperClient _caller = null!;
    private TransactionBuilder _order = null!;
    private int _cart;

    private JoiningService Stock => _services[0];

    public async Task InitializeAsync()
    {
        _caller = await server.ConnectAsync();
        _order = await _caller.Transactions.BeginAsync();
    }

    public async Task DisposeAsync()
    {
        await _order.DisposeAsync();
        foreach (var service in _services)
        {
            await service.Keeper.Branches.Idle;
            await service.DisposeAsync();
        }

        await _caller.DisposeAsync();
    }

    [Theory]
    [InlineData(StoreKind.Postgres, "add")]
    [InlineData(StoreKind.PooledPostgres, "add")]
    [InlineData(StoreKind.PooledMySql, "add")]
    [InlineData(StoreKind.Postgres, "sql")]
    [InlineData(StoreKind.PooledMySql, "sql")]
    public async Task Later_calls_see_earlier_ones_but_not_those_that_have_failed(StoreKind kind, string way)
    {
        await StartAsync(kind);
        Assert.Equal("409", await CallAsync($"{way}/first?status=409"));
        Assert.Equal("200 a=1 old=1", await CallAsync($"{way}/a"));
        Assert.Equal("409", await CallAsync($"{way}/a?status=409"));
        Assert.Equal("500", await CallAsync($"{way}/b?status=500"));
        await DropAsync($"{way}/a");
        Assert.Equal("200 a=2 old=1", await CallAsync($"{way}/a"));
        await DropAsync($"{way}/c");

        await _order.CommitOrThrowAsync();

        Assert.Equal("a=2 old=1", await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Call_continues_with_a_pooled_context_whose_connection_has_been_open(StoreKind kind)
    {
        await StartAsync(kind);
        Assert.Equal("200 a=1 old=1", await CallAsync("add/a"));
        using (var first = Stock.App.Services.CreateScope())
        using (var second = Stock.App.Services.CreateScope())
        {
            await first.ServiceProvider.GetRequiredService<CartStore>().Set<CartLine>().AnyAsync();
            await second.ServiceProvider.GetRequiredService<CartStore>().Set<CartLine>().AnyAsync();
        }

        Assert.Equal("200 a=2 old=1", await CallAsync("add/a"));

        await _order.CommitOrThrowAsync();
        Assert.Equal("a=2 old=1", await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Concurrent_calls_share_one_branch_and_exceed_the_number_of_branches(StoreKind kind)
    {
        await StartAsync(kind);
        var responses = await _order.CallAsync(
            () => Task.WhenAll(Enumerable.Range(0, 80).Select(_ => SendAsync(Stock, "add/a"))));
        Assert.Equal(80, responses.Distinct().Count());
        var record = Assert.Single(await RecordsAsync(), r => r.Record.Caller is not null);
        Assert.True(record.Record.Continues);

        await _order.CommitOrThrowAsync();

        Assert.Equal("a=80 old=1", await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Open_branch_ends_with_its_caller(bool dies)
    {
        await StartAsync();
        await CallAsync("add/a");

        await (dies ? _caller.DisposeAsync() : _order.DisposeAsync());

        Assert.Equal(Unchanged, await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Transaction_aborts_if_a_call_that_counts_has_seen_one_that_does_not()
    {
        await StartAsync();
        var seen = new TaskCompletionSource();
        var dropped = DropAsync("add/a", () =>
        {
            _entered.SetResult();
            return seen.Task;
        });
        await _entered.Task;
        Assert.Equal("200 a=1 b=1 old=1", await CallAsync("add/b"));
        seen.SetResult();
        await dropped;
        var refusal = await Assert.ThrowsAsync<HttpRequestException>(() => CallAsync("add/c"));

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => _order.CommitOrThrowAsync());

        Assert.Equal(HttpStatusCode.Conflict, refusal.StatusCode);
        Assert.Equal((true, true), (refusal.IsTransient, error.IsTransient));
        Assert.Equal(Unchanged, await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Repeated_request_has_one_effect_and_counts_only_with_its_last_response(bool takesLast)
    {
        await StartAsync(retry: () => new Repeater(takesLast));
        Assert.Equal("200 a=1 old=1", await CallAsync("add/a"));

        Assert.Equal(takesLast, await _order.TryCommitAsync() is TransactionOutcome.Committed);

        Assert.Equal(takesLast ? "a=1 old=1" : Unchanged, await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Call_that_still_runs_at_the_commit_is_undone()
    {
        await StartAsync();
        await CallAsync("add/a");
        var late = CallAsync("hang");
        await _entered.Task;

        await _order.CommitOrThrowAsync();

        await Assert.ThrowsAsync<HttpRequestException>(() => late);
        Assert.Equal("a=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Call_at_another_instance_fails_with_421_and_its_transaction_cannot_commit()
    {
        await StartAsync();
        var other = await StartAsync();
        await CallAsync("add/a");

        var refusal = await Assert.ThrowsAsync<HttpRequestException>(() => CallAsync("add/b", other));
        await other.Keeper.Branches.Idle;
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => _order.CommitOrThrowAsync());

        Assert.Equal((HttpStatusCode.MisdirectedRequest, true), (refusal.StatusCode, refusal.IsTransient));
        Assert.Contains("hash $http_grainkeeper_transaction consistent", refusal.Message);
        Assert.Equal((true, true), (error.IsTransient, error.Message.Contains("load balancer")));
        Assert.Equal(Unchanged, await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task First_calls_at_two_instances_cannot_commit()
    {
        await StartAsync();
        var other = await StartAsync();
        var slow = CallAsync("wait");
        await Eventually.Is(async () => (await RecordsAsync()).Count == 2, "the first branch");
        await CallAsync("add/b", other);
        _entered.SetResult();

        var refusal = await Assert.ThrowsAsync<JoinFailedException>(() => slow);

        Assert.Equal(JoinFailure.Misdirected, refusal.Reason);
        Assert.IsType<TransactionOutcome.Aborted>(await _order.TryCommitAsync());
        Assert.Equal((Unchanged, Unchanged), (await Stock.ReadAsync(_cart), await other.ReadAsync(_cart)));
    }

    [Fact]
    public async Task Caller_that_cannot_ask_for_the_prepare_is_refused_before_any_effect()
    {
        await StartAsync();
        using var plain = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        var token = await _order.RunCallAsync(call => Task.FromResult(call.Token.ToString()), default);
        plain.DefaultRequestHeaders.Add("GrainKeeper-Transaction", token);

        using var response = await plain.PostAsync($"{Stock.Http.BaseAddress}hang?cart={_cart}", null);

        Assert.Equal((HttpStatusCode.BadRequest, false), (response.StatusCode, _entered.Task.IsCompleted));
        Assert.Equal(["Malformed"], response.Headers.GetValues("GrainKeeper-Failure"));
        Assert.Contains("upgrade the caller's packages", await response.Content.ReadAsStringAsync());
        Assert.Single(await RecordsAsync());
    }

    [Theory]
    [InlineData("relay")]
    [InlineData("plain-relay")]
    public async Task Calls_through_another_service_are_its_own_and_count_only_with_its_call(string relay)
    {
        await StartAsync();
        Assert.Equal("409", await CallAsync($"{relay}/x?status=409"));
        await DropAsync($"{relay}/b");
        Assert.Equal("200 a=2 old=1", await CallAsync($"{relay}/a"));

        await _order.CommitOrThrowAsync();

        Assert.Equal("a=2 old=1", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Many_votes_are_packed()
    {
        var proxy = new Proxy();
        await StartAsync(retry: () => proxy);
        Assert.Equal("200", await CallAsync("fan-out"));

        await _order.CommitOrThrowAsync();

        Assert.True(proxy.Votes is ['b', 'r', ':', ..] and { Length: < 2_000 }, proxy.Votes);
        Assert.Equal(32, _order.Enlisted!.Calls!.Close().Count);
    }

    [Theory]
    [InlineData("serializable", "set the same IsolationLevel")]
    [InlineData("sql/b", "joined the same database in another way")]
    [InlineData("factory", "use JoinTransaction<CartStore>")]
    public async Task Call_that_cannot_share_the_transaction_is_refused(string path, string remedy)
    {
        await StartAsync();
        await CallAsync("add/a");

        Assert.Contains(remedy, await _order.CallAsync(() => SendAsync(Stock, path, hasErrors: true)));

        await _order.CommitOrThrowAsync();
        Assert.Equal("a=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Request_that_joins_twice_is_refused_instead_of_waiting_for_itself()
    {
        await StartAsync();
        Assert.Contains("in one join", await _order.CallAsync(() => SendAsync(Stock, "twice", hasErrors: true)));
        await CallAsync("sql/b");

        await _order.CommitOrThrowAsync();

        Assert.Equal("b=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Error_that_a_call_has_caught_in_PostgreSQL_fails_only_that_call()
    {
        await StartAsync();
        await CallAsync("add/a");
        Assert.Equal(("500", "200 a=1 b=1 old=1"), (await CallAsync("swallow"), await CallAsync("add/b")));

        await _order.CommitOrThrowAsync();

        Assert.Equal("a=1 b=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData("separate", "separate")]
    [InlineData("separate", "callback")]
    [InlineData("callback", "separate")]
    [InlineData("independent", "separate")]
    [InlineData("add", "separate")]
    [InlineData("add", "independent")]
    [InlineData("separate", "add")]
    [InlineData("independent", "sql")]
    [InlineData("via/separate", "separate")]
    [InlineData("separate", "via/separate")]
    [InlineData("via/add", "add")]
    [InlineData("add", "via/add")]
    [InlineData("via/add", "via/add")]
    public async Task Second_call_that_would_not_see_the_first_is_refused_and_has_no_effect(string first, string second)
    {
        await StartAsync();
        Assert.StartsWith("200", await CallAsync($"{first}/a"));

        var response = "";
        var refusal = await Record.ExceptionAsync(async () =>
            response = await _order.CallAsync(() => SendAsync(Stock, $"{second}/b", hasErrors: true)));
        await _order.CommitOrThrowAsync();

        Assert.Contains("set Continues = true on all endpoints", refusal?.Message ?? response);
        Assert.Equal((false, "a=1 old=1"), (refusal?.IsTransient ?? false, await Stock.ReadAsync(_cart)));
    }

    [Theory]
    [InlineData("before/separate")]
    [InlineData("before/via/separate")]
    [InlineData("after/separate")]
    [InlineData("after/via/independent")]
    [InlineData("open/before/add")]
    [InlineData("nested/separate")]
    [InlineData("open/after/via/separate")]
    public async Task Call_back_into_a_database_of_a_running_endpoint_is_a_second_call(string path)
    {
        await StartAsync();

        var response = "";
        var refusal = await Record.ExceptionAsync(async () =>
            response = await _order.CallAsync(() => SendAsync(Stock, $"{path}/b", hasErrors: true)));
        await _order.CommitOrThrowAsync();

        Assert.Contains("set Continues = true on all endpoints", refusal?.Message ?? response);
        Assert.Equal(JoiningService.Unchanged, await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData("separate", "independent")]
    [InlineData("independent", "via/independent")]
    public async Task Call_that_is_declared_independent_may_follow_another(string first, string second)
    {
        await StartAsync();
        await CallAsync($"{first}/a");
        await CallAsync($"{second}/b");

        await _order.CommitOrThrowAsync();

        Assert.Equal("a=1 b=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData("separate")]
    [InlineData("via/separate")]
    [InlineData("via/add")]
    public async Task Retry_of_a_failed_call_is_no_second_call(string path)
    {
        await StartAsync();
        await DropAsync($"{path}/a");
        Assert.StartsWith("200", await CallAsync($"{path}/b"));

        await _order.CommitOrThrowAsync();

        Assert.Equal("b=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Setting_of_a_call_does_not_return_when_the_next_call_is_undone()
    {
        await StartAsync();
        Assert.Equal("200 on", await CallAsync("setting?value=on"));
        Assert.Equal("409", await CallAsync("add/a?status=409"));

        Assert.Equal("200 off", await CallAsync("setting"));
    }

    [Fact]
    public async Task Open_branch_of_a_gateway_continues_its_own_branches()
    {
        await StartAsync();
        Assert.Equal(("200 a=2 old=1", "200 a=4 old=1"), (await CallAsync("relay/a"), await CallAsync("relay/a")));

        await _order.CommitOrThrowAsync();

        Assert.Equal("a=4 old=1", await Stock.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Connection_that_joins_in_a_later_call_can_undo_the_earlier_ones_too(StoreKind kind)
    {
        await StartAsync(kind);
        _entered.SetResult();
        await CallAsync("wait");
        await Assert.ThrowsAsync<IOException>(() => _order.CallAsync(async () =>
        {
            Assert.Equal(("200", "200 a=1 old=1"), (await SendAsync(Stock, "wait"), await SendAsync(Stock, "add/a")));
            throw new IOException();
        }));
        Assert.Equal("200 b=1 old=1", await CallAsync("add/b"));

        await _order.CommitOrThrowAsync();

        Assert.Equal("b=1 old=1", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Later_call_is_refused_if_a_middleware_has_loaded_a_tracked_entity()
    {
        await StartAsync();
        Assert.Equal("200 old=2", await CallAsync("add/old?early=tracked"));
        Assert.Equal("200 old=3", await CallAsync("add/old?early=untracked"));

        var refusal = await _order.CallAsync(() => SendAsync(Stock, "add/old?early=tracked", hasErrors: true));

        Assert.StartsWith("500 CartStore cannot join the transaction of its work: it tracks a CartLine from", refusal);
        await _order.CommitOrThrowAsync();
        Assert.Equal("old=3", await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Response_that_arrives_after_its_call_has_ended_does_not_count()
    {
        await StartAsync();
        var (sending, arrived) = (Task.CompletedTask, new TaskCompletionSource());
        await using var late = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await late.StartAsync(app => app.MapPost("/", async (Cart cart) =>
        {
            await cart.SaveAsync("late");
            arrived.SetResult();
            await _entered.Task;
        }).JoinTransaction<CartStore>());
        await _order.CallAsync(() =>
        {
            sending = late.Http.PostAsync($"/?cart={_cart}", null);
            return arrived.Task;
        });
        _entered.SetResult();

        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(() => sending);

        Assert.Contains("await all requests in the call", refusal.Message, StringComparison.Ordinal);
        await _order.CommitOrThrowAsync();
        Assert.Equal(Unchanged, await late.ReadAsync(_cart));
    }

    [Fact]
    public async Task Call_with_too_many_branches_has_no_effect()
    {
        await StartAsync();

        var refusal = await Record.ExceptionAsync(() => _order.CallAsync(async () =>
        {
            for (var i = 0; i <= BranchVote.MaxBranches; i++)
            {
                await SendAsync(Stock, "empty");
            }
        }));

        Assert.Equal(BranchVote.TooMany().Message, refusal.Message);
        await _order.CommitOrThrowAsync();
        Assert.Equal(Unchanged, await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Interceptors_set_the_connection_up_for_each_call()
    {
        await StartAsync(hasTenants: true);
        Assert.Equal(("200 a", "200 b"), (await CallAsync("tenant?tenant=a"), await CallAsync("tenant?tenant=b")));
    }

    [Theory]
    [InlineData("ROLLBACK")]
    [InlineData("ROLLBACK AND CHAIN")]
    public async Task Call_that_ends_the_transaction_fails_for_good(string sql)
    {
        await StartAsync();
        await CallAsync("sql/a");

        var response = await _order.CallAsync(() => SendAsync(Stock, $"run?sql={sql}", hasErrors: true));

        Assert.StartsWith("500 the call has ended the transaction", response);
        Assert.IsType<TransactionOutcome.Aborted>(await _order.TryCommitAsync());
        Assert.Equal(Unchanged, await Stock.ReadAsync(_cart));
    }

    [Fact]
    public async Task Caller_learns_why_a_branch_can_never_prepare()
    {
        await StartAsync();
        await CallAsync("sql/a");
        await CallAsync("run?sql=NOTIFY lines");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => _order.CommitOrThrowAsync());

        Assert.Equal((false, true), (error.IsTransient, error.Message.Contains("NOTIFY")));
        Assert.Equal(Unchanged, await Stock.ReadAsync(_cart));
        await Eventually.Is(async () => await RecordsAsync() is [], "the deletion of both records");
    }

    [Fact]
    public async Task Branch_prepares_only_when_its_last_request_no_longer_reads()
    {
        await StartAsync();
        await CallAsync("linger");

        var committing = _order.TryCommitAsync();

        await Task.WhenAny(committing, Task.Delay(500));
        _entered.SetResult();
        Assert.IsType<TransactionOutcome.Committed>(await committing);
        Assert.Equal("a=1 old=1", await Stock.ReadAsync(_cart));
    }

    private static async Task<string> AddAsync(Cart cart, string item, int? status)
    {
        (await cart.Lines.SingleOrDefaultAsync(l => l.Item == item) ?? cart.Add(item, 0)).N++;
        await cart.Store.SaveChangesAsync();
        return status == 500
            ? throw new OverflowException()
            : string.Join(' ', (await cart.Lines.ToListAsync()).Select(l => $"{l.Item}={l.N}"));
    }

    private static async Task<IResult> AddAsync(DbConnection connection, int cart, string item, int? status)
    {
        if (await connection.ExecuteAsync($"UPDATE line SET n = n + 1 WHERE cart = {cart} AND item = '{item}'") == 0)
        {
            await connection.ExecuteAsync($"INSERT INTO line VALUES ({cart}, '{item}', 1)");
        }

        var lines = await connection.QueryAsync<string>(
            $"SELECT concat(item, '=', n) FROM line WHERE cart = {cart} ORDER BY item");
        return status == 500
            ? throw new OverflowException()
            : Results.Text(string.Join(' ', lines), statusCode: status);
    }

    private async Task<JoiningService> StartAsync(
        StoreKind kind = StoreKind.Postgres, Func<DelegatingHandler>? retry = null, bool hasTenants = false)
    {
        var service = new JoiningService(shop, server.ConnectString, kind);
        _services.Add(service);
        var database = kind == StoreKind.PooledMySql ? (DbDataSource)shop.MySql.Stock : shop.Stock;
        await service.StartAsync(Map, builder =>
        {
            builder.Services.ConfigureDbContext<CartStore>(o => _ = hasTenants ? o.AddInterceptors(new Tenant()) : o);
            _ = retry is null ? null : builder.Services.AddHttpClient("own").AddHttpMessageHandler(retry);
        });
        _cart = _cart == 0 ? await service.CreateCartAsync() : _cart;
        return service;

        void Map(WebApplication app)
        {
            app.Use(ReportErrorsAsync);
            app.Use(LoadEarlyAsync);
            var group = app.MapGroup(string.Empty);
            group.JoinTransaction<CartStore>(Continues);
            group.MapPost("add/{item}", async (Cart cart, string item, int? status) =>
                Results.Text(await AddAsync(cart, item, status), statusCode: status));
            group.MapPost("wait", () => _entered.Task);
            group.MapPost("hang", async (Cart cart, CancellationToken token) =>
            {
                await cart.SaveAsync("late");
                _entered.SetResult();
                await Task.Delay(Timeout.Infinite, token);
            });
            group.MapPost("swallow", (Cart cart) =>
                Record.ExceptionAsync(() => cart.Store.Database.ExecuteSqlAsync($"SELECT 1 / 0")).ContinueWith(
                    _ => 0, TaskScheduler.Default));
            group.MapPost("relay/{item}", RelayAsync);
            app.MapPost("plain-relay/{item}", (HttpContext http, string item, int? status) =>
                http.JoinTransactionAsync((branch, end) => branch.CallAsync(() => RelayAsync(item, status), end)));
            app.MapPost("separate/{item}", (Cart cart, string item) => cart.SaveAsync(item))
                .JoinTransaction<CartStore>();
            app.MapPost("independent/{item}", (Cart cart, string item) => cart.SaveAsync(item))
                .JoinTransaction<CartStore>(new() { Continues = false });
            app.MapPost("callback/{item}", (HttpContext http, int cart, string item) =>
                http.JoinTransactionAsync(database, (_, own, _) => AddAsync(own, cart, item, null)));
            app.MapPost("via/{**path}", (string path) => SendAsync(service, path)).JoinTransaction<CartStore>();
            foreach (var around in new[] { app.MapGroup("").JoinTransaction<CartStore>(), group.MapGroup("open") })
            {
                around.MapPost("{when:regex(^(before|after)$)}/{**path}", async (Cart cart, string when, string path) =>
                {
                    await (when == "before" ? cart.SaveAsync("own") : Task.CompletedTask);
                    var response = await SendAsync(service, path, hasErrors: true);
                    await (when == "after" ? cart.SaveAsync("own") : Task.CompletedTask);
                    return Results.Text(response, statusCode: response[0] == '2' ? 200 : 500);
                });
            }

            app.MapPost("nested/{**path}", async (HttpContext http, Cart cart, string path) =>
            {
                await cart.SaveAsync("own");
                await http.JoinTransactionAsync((branch, end) => branch.CallAsync(() => SendAsync(service, path), end));
            }).JoinTransaction<CartStore>();
            group.MapPost("setting", (CartStore store, string? value) => (value is null
                ? store.Database.SqlQuery<string>($"SELECT current_setting('exit_on_error') AS \"Value\"")
                : store.Database.SqlQuery<string>($"SELECT set_config('exit_on_error', {value}, false) AS \"Value\""))
                .SingleAsync());
            group.MapPost("tenant", (CartStore store) =>
                store.Database.SqlQuery<string>($"SELECT current_setting('shop.tenant') AS \"Value\"").SingleAsync());
            app.MapPost("run", (HttpContext http, string sql) =>
                http.JoinTransactionAsync(database, (_, own, _) => own.ExecuteAsync(sql), Continues));
            app.MapPost("linger", async (HttpContext http, int cart) =>
            {
                DbConnection used = null!;
                await http.JoinTransactionAsync(
                    database, (_, own, _) => AddAsync(used = own, cart, "a", null), Continues);
                await using var reader = await used.ExecuteReaderAsync("SELECT 1");
                await http.Response.CompleteAsync();
                await _entered.Task;
            });
            app.MapPost("empty", Task (HttpContext http) => http.JoinTransactionAsync((_, _) => Task.CompletedTask));
            app.MapPost("fan-out", () =>
                Task.WhenAll(Enumerable.Range(0, 31).Select(Task (_) => SendAsync(service, "empty"))))
                .JoinTransaction<CartStore>();
            app.MapPost("serializable", (Cart cart) => cart.SaveAsync("b"))
                .JoinTransaction<CartStore>(Continues with { IsolationLevel = IsolationLevel.Serializable });
            app.MapPost("sql/{item}", (HttpContext http, int cart, string item, int? status) =>
                http.JoinTransactionAsync(database, (_, own, _) => AddAsync(own, cart, item, status), Continues));
            app.MapPost("twice", async (HttpContext http, int cart) =>
            {
                await http.JoinTransactionAsync(database, (_, own, _) => AddAsync(own, cart, "a", null), Continues);
                await http.JoinTransactionAsync(database, (_, own, _) => AddAsync(own, cart, "a", null), Continues);
            });
            app.MapPost("factory", Task (HttpContext http) => http.JoinTransactionAsync(
                new NoFactory().AsBranchDatabase(), (_, _, _) => Task.CompletedTask, Continues));
        }

        async Task<IResult> RelayAsync(string item, int? status)
        {
            await SendAsync(service, $"add/{item}");
            return Results.Text((await SendAsync(service, $"add/{item}"))[4..], statusCode: status);
        }

        static async Task LoadEarlyAsync(HttpContext http, RequestDelegate next)
        {
            if (http.Request.Query["early"] is [{ } early])
            {
                var lines = http.RequestServices.GetRequiredService<Cart>().Lines;
                await (early == "tracked" ? lines : lines.AsNoTracking()).SingleAsync();
            }

            await next(http);
        }

        static async Task ReportErrorsAsync(HttpContext http, RequestDelegate next)
        {
            try
            {
                await next(http);
            }
            catch (Exception e) when (!http.Response.HasStarted)
            {
                http.Response.StatusCode = 500;
                await http.Response.WriteAsync(e.Message);
            }
        }
    }

    private Task<string> CallAsync(string path, JoiningService? instance = null) =>
        _order.CallAsync(() => SendAsync(instance ?? Stock, path));

    /// <summary>Makes a call that succeeds at the service, and then fails at the caller.</summary>
    private Task<IOException> DropAsync(string path, Func<Task>? before = null) =>
        Assert.ThrowsAsync<IOException>(() => _order.CallAsync(async () =>
        {
            Assert.StartsWith("200", await SendAsync(Stock, path));
            await (before?.Invoke() ?? Task.CompletedTask);
            throw new IOException();
        }));

    private async Task<string> SendAsync(JoiningService instance, string path, bool hasErrors = false)
    {
        var url = $"{path}{(path.Contains('?') ? '&' : '?')}cart={_cart}";
        using var response = await instance.Http.PostAsync(url, null);
        var body = response.IsSuccessStatusCode || hasErrors ? await response.Content.ReadAsStringAsync() : null;
        return $"{(int)response.StatusCode} {body}".Trim();
    }

    private async Task<List<EnlistedTransaction>> RecordsAsync() => await _caller.EnlistedTransactions
        .ListAsync(ReadConsistency.Linearizable).Where(r => r.Record.Transaction == _order.Id).ToListAsync();

    private sealed class NoFactory : IDbContextFactory<CartStore>
    {
        public CartStore CreateDbContext() => throw new InvalidOperationException("the refusal needs no context");
    }

    /// <summary>Sets up a connection for the tenant of its request, as for row-level security.</summary>
    private sealed class Tenant : DbConnectionInterceptor
    {
        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default) =>
            connection.ExecuteAsync(
                "SELECT set_config('shop.tenant', @name, false)",
                new { name = $"{new HttpContextAccessor().HttpContext?.Request.Query["tenant"]}" });
    }

    /// <summary>Notes the votes of the last response.</summary>
    private sealed class Proxy : DelegatingHandler
    {
        public string Votes { get; private set; } = string.Empty;

        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken)
        {
            var response = await base.SendAsync(request, cancellationToken);
            Votes = response.Headers.GetValues("GrainKeeper-Vote").Single();
            return response;
        }
    }

    /// <summary>Sends each request twice, like a retry after a lost response, or like hedging.</summary>
    private sealed class Repeater(bool takesLast) : DelegatingHandler
    {
        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken)
        {
            var first = await base.SendAsync(request, cancellationToken);
            var last = await base.SendAsync(request, cancellationToken);
            (takesLast ? first : last).Dispose();
            return takesLast ? last : first;
        }
    }
}
