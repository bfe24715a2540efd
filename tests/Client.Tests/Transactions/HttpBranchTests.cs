using System.Collections.Concurrent;
using System.Data;
using System.Data.Common;
using System.Diagnostics;
using System.Net;
using System.Text;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Grpc.AspNetCore.Server.Model;
using Grpc.Core;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.HttpResults;
using Microsoft.AspNetCore.Mvc;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>An order whose item a web service takes from its stock.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class HttpBranchTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private static readonly Marshaller<string> _text = new(Encoding.UTF8.GetBytes, Encoding.UTF8.GetString);
    private static readonly Method<string, string> _take = new(MethodType.Unary, "Stock", "Take", _text, _text);
    private readonly int _order = shop.NextOrder();
    private readonly List<IAsyncDisposable> _owned = [];
    private GrainKeeperClient _caller = null!;
    private WebApplication _service = null!;
    private HttpClient _http = null!;
    private DbConnection? _used;
    private int _requests;

    private string Insert => $"INSERT INTO taken VALUES ({_order})";

    private Task Idle => _service.Services.GetRequiredService<GrainKeeperClient>().Branches.Idle;

    public async Task InitializeAsync() => _owned.Add(_caller = await server.ConnectAsync());

    public async Task DisposeAsync()
    {
        foreach (var owned in Enumerable.Reverse(_owned))
        {
            await owned.DisposeAsync();
        }
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Service_follows_an_abort_and_a_commit_and_returns_its_connection(bool isMySql, bool isContext)
    {
        var options = new DbContextOptionsBuilder<Stock>();
        _ = isMySql
            ? options.UseMySql(shop.MySql.TextOf("stock"), new MariaDbServerVersion("10.11.0"))
            : options.UseNpgsql(shop.Stock.ConnectionString, o => o.EnableRetryOnFailure());
        var contexts = new PooledDbContextFactory<Stock>(options.Options).AsBranchDatabase();
        var connections = new ConcurrentQueue<DbConnection>();
        await StartAsync(http => isContext
            ? http.JoinTransactionAsync(contexts, async (_, context, token) =>
            {
                connections.Enqueue(context.Database.GetDbConnection());
                await context.AddAsync(new Item(_order), token);
            })
            : http.JoinTransactionAsync(isMySql ? shop.MySql.Stock : shop.Stock, (_, connection, _) =>
            {
                connections.Enqueue(connection);
                return connection.ExecuteAsync(Insert);
            }));

        await OrderAsync(async transaction =>
        {
            await transaction.CallAsync(PostAsync);
            using var separately = TransactionWork.Separately();
            Assert.Equal((false, false), await shop.FindAsync(_order));
            _ = _requests == 1 ? throw new ThrottledException("busy", null) : 0;
        });

        await AssertEndAsync(isTaken: true, requests: 2);
        Assert.All(connections, c => Assert.Equal(System.Data.ConnectionState.Closed, c.State));
    }

    [Theory]
    [InlineData("throws in the work")]
    [InlineData("writes in the work")]
    [InlineData("enlists in the work")]
    [InlineData("throws later")]
    [InlineData("clears the response")]
    [InlineData("refuses")]
    [InlineData("loses the response")]
    [InlineData("cuts the response")]
    [InlineData("hangs")]
    [InlineData("the caller throws")]
    public async Task Failed_call_frees_its_rows_at_once_and_the_caller_commits_without_it(string fault)
    {
        using var patience = new CancellationTokenSource();
        await StartAsync(async http =>
        {
            await TakeAsync(http, async branch =>
            {
                await using var second = shop.Stock.CreateConnection();
                await (fault switch
                {
                    "throws in the work" => throw new OverflowException(),
                    "writes in the work" => http.Response.WriteAsync("early"),
                    "enlists in the work" => branch.EnlistAsync(second),
                    _ => Task.CompletedTask,
                });
            });
            await (fault switch
            {
                "throws later" => throw new OverflowException(),
                "clears the response" => Task.Run(http.Response.Clear),
                "refuses" => Results.Conflict().ExecuteAsync(http),
                "loses the response" => Task.Run(http.Abort),
                "cuts the response" => CutAsync(http),
                "hangs" => Task.WhenAll(patience.CancelAsync(), Idle),
                _ => Task.CompletedTask,
            });
        });

        await OrderAsync(async transaction =>
        {
            await Assert.ThrowsAnyAsync<Exception>(() => transaction.CallAsync(async () =>
            {
                (await _http.PostAsync("/", null, patience.Token)).EnsureSuccessStatusCode();
                _ = fault == "the caller throws" ? throw new FormatException() : 0;
            }));
            await Idle;
        });

        await AssertEndAsync(isTaken: false, requests: 1);
        await Eventually.Is(() => _used?.State != ConnectionState.Open, "the closing of the connection", 10_000);
    }

    [Theory]
    [InlineData("retry")]
    [InlineData("hedging")]
    [InlineData("own loop")]
    [InlineData("RunAsync")]
    public async Task Repeated_request_takes_effect_once(string repeater)
    {
        await StartAsync(
            async http =>
            {
                var isFirst = _requests == 1;
                await TakeAsync(http);
                await (!isFirst ? Task.CompletedTask : repeater == "own loop" ? CutAsync(http) : Task.Run(http.Abort));
            },
            client => _ = repeater switch
            {
                "retry" => client.AddStandardResilienceHandler(o => o.Retry.Delay = TimeSpan.Zero),
                "hedging" => client.AddStandardHedgingHandler(),
                _ => (object?)null,
            });

        await OrderAsync(transaction => transaction.CallAsync(async () =>
        {
            await (repeater == "own loop" ? Assert.ThrowsAsync<HttpRequestException>(PostAsync) : Task.CompletedTask);
            await PostAsync();
        }));

        await AssertEndAsync(isTaken: true, requests: 2);
    }

    [Fact]
    public async Task Response_above_the_limit_of_the_client_has_no_effect_even_if_the_call_catches_that()
    {
        await StartAsync(async http =>
        {
            await TakeAsync(http);
            http.Response.ContentLength = 4;
            await http.Response.WriteAsync("long");
        });
        _http.MaxResponseContentBufferSize = 3;

        await OrderAsync(transaction =>
            transaction.CallAsync(() => Assert.ThrowsAsync<HttpRequestException>(PostAsync)));

        await AssertEndAsync(isTaken: false, requests: 1);
    }

    [Fact]
    public async Task Cancelled_read_of_a_stalled_body_ends_and_has_no_effect()
    {
        var finished = new TaskCompletionSource();
        await StartAsync(async http =>
        {
            await TakeAsync(http);
            await http.Response.WriteAsync("the start");
            await finished.Task;
        });

        await OrderAsync(transaction => transaction.CallAsync(async () =>
        {
            using var request = new HttpRequestMessage(HttpMethod.Post, "/");
            using var response = await _http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead);
            using var limit = new CancellationTokenSource();
            var reading = response.Content.ReadAsStreamAsync(limit.Token);
            await limit.CancelAsync();
            try
            {
                await Eventually.Is(() => reading.IsCanceled, "the end of the read");
            }
            finally
            {
                finished.SetResult();
            }
        }));

        await AssertEndAsync(isTaken: false, requests: 1);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Second_call_that_waits_for_the_rows_of_the_first_names_that_cause(bool isMySql)
    {
        await StartAsync(http => http.JoinTransactionAsync(
            isMySql ? shop.MySql.Stock : shop.Stock,
            (_, connection, _) => connection.ExecuteAsync(Insert),
            new() { LockWait = TimeSpan.FromMilliseconds(50), Continues = false }));

        await OrderAsync(async transaction =>
        {
            await transaction.CallAsync(PostAsync);
            var error = await Assert.ThrowsAsync<HttpRequestException>(() => transaction.CallAsync(PostAsync));
            Assert.Equal((HttpStatusCode.Conflict, true), (error.StatusCode, error.IsTransient));
            Assert.Contains("an earlier call of the same transaction", error.Message, StringComparison.Ordinal);
        });

        await AssertEndAsync(isTaken: true, requests: 2);
    }

    [Theory]
    [InlineData("the server")]
    [InlineData("a handler of exceptions")]
    [InlineData("the endpoint")]
    [InlineData("the timeout of the client")]
    public async Task Temporary_failure_of_a_service_is_repeated(string catcher)
    {
        var timeout = new TaskCanceledException(null, new TimeoutException());
        await StartAsync(async http =>
        {
            try
            {
                await TakeAsync(http, _ => _requests > 1 || catcher == "the timeout of the client"
                    ? Task.CompletedTask
                    : throw new Npgsql.PostgresException("deadlock", "ERROR", "ERROR", "40P01"));
            }
            catch (IOException e) when (catcher != "the server" && e.IsTransient)
            {
                http.Response.StatusCode = catcher == "the endpoint" ? 200 : 500;
                await (catcher == "the endpoint" ? TakeAsync(http) : Task.CompletedTask);
            }
        });

        await OrderAsync(transaction => transaction.CallAsync(async () =>
        {
            await PostAsync();
            _ = _requests == 1 && catcher == "the timeout of the client" ? throw timeout : 0;
        }));

        await AssertEndAsync(isTaken: true, requests: catcher == "the endpoint" ? 1 : 2);
    }

    [Theory]
    [InlineData(null, 400, "has no transaction")]
    [InlineData("<b>", 400, "unknown form")]
    [InlineData("00000000-0000-0000-0000-000000000000/root:1:1", 400, "another ensemble")]
    [InlineData("late", 409, "has ended")]
    public async Task Request_without_an_open_transaction_is_refused(string? header, int status, string text)
    {
        await StartAsync(http => TakeAsync(http));
        await OrderAsync(t => t.RunCallAsync(
            call => Task.FromResult(header = header == "late" ? call.Token.ToString() : header), default));
        using var request = new HttpRequestMessage(HttpMethod.Post, "/");
        _ = header is null || request.Headers.TryAddWithoutValidation("GrainKeeper-Transaction", header);
        request.Headers.Add("GrainKeeper-Request", "1;1;;");

        using var response = await _http.SendAsync(request);

        Assert.Equal(status, (int)response.StatusCode);
        Assert.Contains(text, await response.Content.ReadAsStringAsync(), StringComparison.Ordinal);
        await AssertEndAsync(isTaken: false, requests: 1);
    }

    [Fact]
    public async Task Caller_that_does_not_number_its_requests_is_refused_with_a_remedy()
    {
        await StartAsync(http => TakeAsync(http));
        using var plain = new HttpClient(new SocketsHttpHandler { UseProxy = false });

        await OrderAsync(async transaction =>
        {
            var token = await transaction.RunCallAsync(call => Task.FromResult(call.Token.ToString()), default);
            plain.DefaultRequestHeaders.Add("GrainKeeper-Transaction", token);
            using var response = await plain.PostAsync(_http.BaseAddress, null);

            Assert.Equal(400, (int)response.StatusCode);
            Assert.Equal(["Malformed"], response.Headers.GetValues("GrainKeeper-Failure"));
            Assert.EndsWith(
                "let proxies pass the header GrainKeeper-Request, and upgrade the caller's packages if they are older "
                    + "than 0.10.0",
                await response.Content.ReadAsStringAsync(),
                StringComparison.Ordinal);
        });

        await AssertEndAsync(isTaken: false, requests: 1);
    }

    [Fact]
    public async Task Refusal_is_rolled_back_without_a_vote_even_if_the_endpoint_does_not_send_it()
    {
        Results<Ok, NotFound> nested = TypedResults.NotFound();
        object[] refusals =
        [
            Results.Conflict(), nested, new BadRequestResult(), new ActionResult<int>(new ConflictResult()),
            Results.Forbid(), Results.Challenge(), Results.Redirect("/login"), Results.RedirectToRoute("login"),
        ];
        await StartAsync(http => http.JoinTransactionAsync(shop.Stock, async (_, connection, _) =>
        {
            await connection.ExecuteAsync(Insert);
            await (_requests == 1 ? Record.ExceptionAsync(() => connection.ExecuteAsync(Insert)) : Task.CompletedTask);
            return refusals[_requests - 1];
        }));

        await OrderAsync(async transaction =>
        {
            foreach (var _ in refusals)
            {
                await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.CallAsync(PostAsync));
            }
        });

        await AssertEndAsync(isTaken: false, refusals.Length);
    }

    [Fact]
    public async Task Endpoint_that_does_not_join_is_an_error_only_within_a_call()
    {
        await StartAsync(_ => Task.CompletedTask);
        await PostAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => OrderAsync(t => t.CallAsync(PostAsync)));

        Assert.Contains("JoinTransactionAsync", error.Message, StringComparison.Ordinal);
        Assert.Equal((false, false), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Controller_joins_and_one_trace_spans_both_services()
    {
        var spans = new ConcurrentQueue<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name is ClientTelemetry.Name or "Microsoft.AspNetCore",
            Sample = (ref _) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStopped = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        await StartAsync(_ => Task.CompletedTask);
        string? id = null;

        await OrderAsync(transaction => transaction.CallAsync(async () =>
        {
            id = transaction.Id;
            Assert.Equal("1", await _http.GetStringAsync($"/stock/{_order}"));
        }));

        await AssertEndAsync(isTaken: true, requests: 0);
        var both = spans.Where(s => id!.Equals(s.GetTagItem("grainkeeper.transaction.id"))).ToList();
        Assert.Equal((2, 1), (both.Count, both.DistinctBy(s => s.TraceId).Count()));
    }

    [Fact]
    public async Task Host_that_stops_first_finishes_its_branches()
    {
        await StartAsync(http => TakeAsync(http));
        var stopping = Task.CompletedTask;

        await OrderAsync(async transaction =>
        {
            await transaction.CallAsync(PostAsync);
            stopping = _service.StopAsync().ContinueWith(_ => Idle.IsCompleted, TaskScheduler.Default);
            await Eventually.Is(
                async () => await Record.ExceptionAsync(() => _http.GetAsync("/none")) is not null, "the closed port");
        });

        Assert.True(await (Task<bool>)stopping);
        await AssertEndAsync(isTaken: true, requests: 1);
    }

    [Fact]
    public async Task Grpc_example_of_the_manual_commits_only_the_successful_call()
    {
        var example = typeof(ShopProgram).Assembly.GetTypes().Single(t => t.Name == "GrpcTransactions");
        var failed = shop.NextOrder();
        await StartAsync(_ => Task.CompletedTask, grpc: new(async (_, id, call) =>
        {
            var keeper = _service.Services.GetRequiredService<IGrainKeeperClient>();
            await Invoke("JoinAsync", call, keeper, shop.Stock, (Delegate)WorkAsync);
            return id == $"{failed}" ? throw new OverflowException() : id;

            async Task<string> WorkAsync(TransactionBuilder branch, DbConnection connection, CancellationToken token) =>
                $"{await connection.ExecuteAsync($"INSERT INTO taken VALUES ({id})")}";
        }));
        using var channel = GrpcChannel.ForAddress(
            _http.BaseAddress!, new() { HttpHandler = new SocketsHttpHandler { UseProxy = false } });

        await OrderAsync(async transaction =>
        {
            await Assert.ThrowsAsync<RpcException>(() => CallAsync(transaction, failed));
            var refusal = await Assert.ThrowsAsync<RpcException>(async () => await Start([], failed));
            Assert.Equal(StatusCode.InvalidArgument, refusal.StatusCode);
            await Assert.ThrowsAsync<NotSupportedException>(() => transaction.CallAsync(
                () => _http.PostAsync("/", new StringContent(string.Empty, null, "application/grpc"))));
            Assert.Equal($"{_order}", await CallAsync(transaction, _order));
        });

        await AssertEndAsync(isTaken: true, requests: 0);
        Assert.Equal((false, false), await shop.FindAsync(failed));

        Task<string> CallAsync(TransactionBuilder transaction, int id) =>
            Invoke("CallGrpcAsync", transaction, (Metadata headers) => Start(headers, id));

        AsyncUnaryCall<string> Start(Metadata headers, int id) =>
            channel.CreateCallInvoker().AsyncUnaryCall(_take, null, new(headers), $"{id}");

        Task<string> Invoke(string method, params object[] arguments) =>
            (Task<string>)example.GetMethod(method)!.MakeGenericMethod(typeof(string)).Invoke(null, arguments)!;
    }

    private static async Task CutAsync(HttpContext http)
    {
        http.Response.ContentLength = 100;
        await http.Response.WriteAsync("less");
    }

    // A branch that misses its signal must not be rescued by its timeout.
    private Task TakeAsync(HttpContext http, Func<TransactionBuilder, Task>? more = null) => http.JoinTransactionAsync(
        shop.Stock,
        async (branch, connection, _) =>
        {
            await (_used = connection).ExecuteAsync(Insert);
            await (more?.Invoke(branch) ?? Task.CompletedTask);
        },
        new() { Timeout = TimeSpan.FromHours(1) });

    private async Task PostAsync() => (await _http.PostAsync("/", null)).EnsureSuccessStatusCode().Dispose();

    private async Task OrderAsync(Func<TransactionBuilder, Task> calls)
    {
        await using var connection = shop.Orders.CreateConnection();
        await _caller.Transactions.RunAsync(connection, async (transaction, _) =>
        {
            await connection.ExecuteAsync($"INSERT INTO orders VALUES ({_order})");
            await calls(transaction);
        });
    }

    private async Task AssertEndAsync(bool isTaken, int requests)
    {
        await Idle;
        Assert.Equal(
            ((true, isTaken), requests, 0), (await shop.FindAsync(_order), _requests, await shop.CountPreparedAsync()));
    }

    private async Task StartAsync(
        Func<HttpContext, Task> endpoint, Action<IHttpClientBuilder>? configure = null, GrpcStock? grpc = null)
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(
            IPAddress.Loopback, 0, port => port.Protocols = grpc is null ? HttpProtocols.Http1 : HttpProtocols.Http2));
        builder.AddGrainKeeperClient(configure: s => (s.Servers, s.ConnectAtStart) = (server.ConnectString, true));
        builder.Services.AddSingleton<DbDataSource>(shop.Stock).AddRouting();
        builder.Services.AddMvcCore().AddApplicationPart(typeof(StockController).Assembly);
        builder.Services.AddGrpc();
        if (grpc is not null)
        {
            builder.Services.AddSingleton(grpc).AddSingleton<IServiceMethodProvider<GrpcStock>>(grpc);
        }

        var client = builder.Services.AddHttpClient("stock")
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false });
        configure?.Invoke(client);
        client.AddGrainKeeperTransactionHandler().AddGrainKeeperTransactionHandler();
        _owned.Add(_service = builder.Build());
        _service.MapControllers();
        _ = grpc is null ? null : _service.MapGrpcService<GrpcStock>();
        _service.MapPost("/", http =>
        {
            Interlocked.Increment(ref _requests);
            return endpoint(http);
        });
        await _service.StartAsync();

        // The branches must finish by themselves, so the host prepares without a worker.
        _service.Services.GetRequiredService<GrainKeeperClient>().Workers.StartWorkers = null;
        _http = _service.Services.GetRequiredService<IHttpClientFactory>().CreateClient("stock");
        _http.BaseAddress = new(_service.Urls.Single());
    }

    private sealed record Item(int Id);

    private sealed class Stock(DbContextOptions<Stock> options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) =>
            modelBuilder.Entity<Item>().ToTable("taken").Property(i => i.Id).HasColumnName("id").ValueGeneratedNever();
    }

    private sealed class GrpcStock(UnaryServerMethod<GrpcStock, string, string> take)
        : IServiceMethodProvider<GrpcStock>
    {
        public void OnServiceMethodDiscovery(ServiceMethodProviderContext<GrpcStock> context) =>
            context.AddUnaryMethod(_take, [], take);
    }
}

public sealed class StockController(DbDataSource stock) : ControllerBase
{
    [HttpGet("/stock/{id}")]
    public Task<string> TakeAsync(int id) => HttpContext.JoinTransactionAsync(
        stock, async (_, connection, _) => $"{await connection.ExecuteAsync($"INSERT INTO taken VALUES ({id})")}");
}
