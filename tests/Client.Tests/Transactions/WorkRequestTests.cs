using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The ways to run a work.</summary>
public enum WorkKind
{
    Run,
    Begins,
    Endpoint,
    OpenEndpoint,
    Callback,
    OpenCallback,
}

/// <summary>A request through the handler joins every kind of work, and each shows its transaction.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class WorkRequestTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private const string Unchanged = JoiningService.Unchanged, Saved = "a=1 old=1";
    private readonly JoiningService _service = new(shop, server.ConnectString, StoreKind.Postgres);
    private Func<Task> _work = null!;
    private int _cart;
    private int _runs;
    private int _requests;

    public static TheoryData<WorkKind> Kinds => [.. Enum.GetValues<WorkKind>()];

    public async Task InitializeAsync()
    {
        await _service.StartAsync(Map, builder => builder.Services
            .AddHttpClient("authorized", http => http.BaseAddress = _service.Http.BaseAddress)
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false })
            .AddGrainKeeperTransactionHandler().AddHttpMessageHandler(() => new Authorizing(_service.Http)));
        _cart = await _service.CreateCartAsync();
    }

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Requests_commit_exactly_with_their_work(WorkKind kind)
    {
        var failed = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/lost");
            throw new InvalidDataException("no");
        });
        var committed = await RunAsync(kind, () => Task.WhenAll(PostAsync("/save/a"), PostAsync("/save/b")));

        Assert.Equal((("no", Unchanged), ("done", "a=1 b=1 old=1"), 2), (failed, committed, _runs));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Only_CallAsync_undoes_the_requests_of_a_step_that_fails(WorkKind kind)
    {
        var outcome = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/a");
            await Assert.ThrowsAsync<InvalidDataException>(() => TransactionWork.Current!.CallAsync(async () =>
            {
                await PostAsync("/save/lost");
                throw new InvalidDataException();
            }));
        });

        Assert.Equal(("done", Saved), outcome);
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Task_that_a_failed_call_has_left_does_not_join(WorkKind kind)
    {
        var (result, lines) = await RunAsync(kind, async () =>
        {
            var (failed, late) = (new TaskCompletionSource(), Task.CompletedTask);
            await Assert.ThrowsAsync<InvalidDataException>(() => TransactionWork.Current!.CallAsync(() =>
            {
                late = SendLateAsync(failed.Task);
                throw new InvalidDataException();
            }));
            failed.SetResult();
            await Record.ExceptionAsync(() => late);
        });

        Assert.StartsWith("the request to http://127.0.0.1", result, StringComparison.Ordinal);
        Assert.Equal(Unchanged, lines);

        async Task SendLateAsync(Task failed)
        {
            await failed;
            await PostAsync("/save/lost");
        }
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Request_of_an_inner_handler_or_in_Separately_stays_outside(WorkKind kind)
    {
        using var http = _service.App.Services.GetRequiredService<IHttpClientFactory>().CreateClient("authorized");

        var outcome = await RunAsync(kind, async () =>
        {
            (await http.PostAsync($"/save/a?cart={_cart}", null)).EnsureSuccessStatusCode();
            using var separately = TransactionWork.Separately();
            await PostAsync("/plain");
        });

        Assert.Equal((("done", Saved), 2), (outcome, _requests));
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Request_to_an_endpoint_that_does_not_join_names_Separately(WorkKind kind)
    {
        var (result, lines) = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/lost");
            await PostAsync("/plain");
        });

        Assert.Contains("without a vote", result, StringComparison.Ordinal);
        Assert.Contains("using (TransactionWork.Separately())", result, StringComparison.Ordinal);
        Assert.Equal((Unchanged, 1), (lines, _requests));
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Work_sees_its_transaction_but_cannot_end_it(WorkKind kind)
    {
        TransactionBuilder? separate = null;

        var committing = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/lost");
            var transaction = TransactionWork.Current!;
            using (TransactionWork.Separately())
            {
                separate = TransactionWork.Current;
                await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.CommitAsync());
            }

            await transaction.CommitAsync();
        });
        var disposing = await RunAsync(kind, () => TransactionWork.Current!.DisposeAsync().AsTask());

        Assert.Contains("return from the work", committing.Result, StringComparison.Ordinal);
        Assert.Equal((Unchanged, null, null), (committing.Lines, separate, TransactionWork.Current));
        Assert.Contains("within its own work", disposing.Result, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Open_branch_survives_the_scope_of_its_request()
    {
        var outcome = await RunAsync(WorkKind.OpenEndpoint, async () =>
        {
            var transaction = TransactionWork.Current!;
            await PostAsync("/save/a");
            Task disposal;
            using (ExecutionContext.SuppressFlow())
            {
                disposal = Task.Run(() => transaction.DisposeAsync().AsTask());
            }

            await disposal;
        });

        Assert.Equal(("done", Saved), outcome);
    }

    [Fact]
    public async Task Work_that_catches_the_refusal_of_its_commit_fails()
    {
        var (result, lines) = await RunAsync(WorkKind.Run, async () =>
        {
            await PostAsync("/save/lost");
            await Record.ExceptionAsync(() => TransactionWork.Current!.CommitAsync());
        });

        Assert.Equal((true, Unchanged), (result.Contains("within its own work", StringComparison.Ordinal), lines));
    }

    [Theory]
    [InlineData("busy", "done", 2)]
    [InlineData("timeout", "done", 2)]
    [InlineData("busy after a request without a vote", "Response status code does not indicate success: 503", 1)]
    [InlineData("busy after a refusal", "this RunAsync or BeginAsync", 1)]
    [InlineData("outage of another client", "Response status code does not indicate success: 503", 1)]
    public async Task RunAsync_repeats_only_what_cannot_have_taken_effect(string fault, string start, int runs)
    {
        using var plain = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        using var hasty = _service.App.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");
        hasty.Timeout = TimeSpan.FromMilliseconds(50);

        var (result, lines) = await RunAsync(WorkKind.Run, async () =>
        {
            await PostAsync("/save/a");
            _ = fault.EndsWith("vote", StringComparison.Ordinal)
                ? await Record.ExceptionAsync(() => PostAsync("/plain"))
                : fault.EndsWith("refusal", StringComparison.Ordinal)
                ? await Record.ExceptionAsync(() => _service.Keeper.Transactions.BeginAsync())
                : null;
            await (_runs > 1 ? Task.CompletedTask : fault switch
            {
                "timeout" => hasty.GetStringAsync("/hang"),
                "outage of another client" => plain.GetStringAsync($"{_service.Http.BaseAddress}busy"),
                _ => _service.Http.GetStringAsync("/busy"),
            });
        });

        Assert.StartsWith(start, result, StringComparison.Ordinal);
        Assert.Equal((runs, start == "done" ? Saved : Unchanged), (_runs, lines));
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public async Task Temporary_failure_after_a_request_without_a_vote_asks_for_no_repetition(WorkKind kind)
    {
        var outcome = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/lost");
            await Assert.ThrowsAsync<InvalidOperationException>(() => PostAsync("/plain"));
            throw new Errors.ThrottledException("busy", null);
        });

        Assert.Equal((("busy", Unchanged), 1, 1), (outcome, _runs, _requests));
    }

    [Theory]
    [InlineData(WorkKind.Begins)]
    [InlineData(WorkKind.Endpoint)]
    public async Task Endpoint_with_a_refused_step_asks_for_no_repetition_after_an_outage(WorkKind kind)
    {
        var (result, lines) = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/lost");
            await Record.ExceptionAsync(() => _service.Keeper.Transactions.BeginAsync());
            await _service.Http.GetStringAsync("/busy");
        });

        Assert.StartsWith("this RunAsync or BeginAsync", result, StringComparison.Ordinal);
        Assert.Equal(Unchanged, lines);
    }

    [Theory]
    [InlineData(WorkKind.Begins)]
    [InlineData(WorkKind.Endpoint)]
    public async Task Endpoint_leaves_the_repetition_after_the_outage_of_any_client_to_its_caller(WorkKind kind)
    {
        var (result, lines) = await RunAsync(kind, async () =>
        {
            await PostAsync("/save/lost");
            throw new HttpRequestException(HttpRequestError.ConnectionError, "refused");
        });

        Assert.Contains("has failed temporarily", result, StringComparison.Ordinal);
        Assert.Equal((Unchanged, 1), (lines, _runs));
    }

    [Fact]
    public async Task Synchronous_request_is_refused_before_it_is_sent()
    {
        var (result, lines) = await RunAsync(WorkKind.Run, async () =>
        {
            await PostAsync("/save/lost");
            using var request = new HttpRequestMessage(HttpMethod.Post, "/plain");
            using var response = await Task.Run(() => _service.Http.Send(request));
        });

        Assert.StartsWith("requests in a transaction must be asynchronous", result, StringComparison.Ordinal);
        Assert.Equal((Unchanged, 0), (lines, _requests));
    }

    [Fact]
    public async Task Failed_call_of_an_open_branch_frees_the_rows_of_its_requests_for_the_next_one()
    {
        _work = async () =>
        {
            await PostAsync("/save/a");
            _ = ++_runs == 1 ? throw new InvalidDataException() : 0;
        };

        await using (var transaction = await _service.Keeper.Transactions.BeginAsync())
        {
            await Assert.ThrowsAsync<HttpRequestException>(
                () => transaction.CallAsync(() => PostAsync("/OpenEndpoint")));
            await transaction.CallAsync(() => PostAsync("/OpenEndpoint"));
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal((2, Saved), (_runs, await _service.ReadAsync(_cart)));
    }

    [Theory]
    [InlineData(WorkKind.Run)]
    [InlineData(WorkKind.Begins)]
    public async Task Callback_of_CallServiceAsync_passes_the_token_itself(WorkKind kind)
    {
        var outcome = await RunAsync(kind, () => TransactionWork.Current!.CallServiceAsync(async token =>
        {
            using var body = new StringContent(token);
            using var response = await _service.Http.PostAsync($"/own-transport?cart={_cart}", body);
            return (true, (string?)await response.Content.ReadAsStringAsync());
        }));

        Assert.Equal(("done", Saved), outcome);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Endpoint_and_the_branch_within_it_cannot_miss_each_others_calls(bool isInnerFirst)
    {
        var (result, lines) = await RunAsync(WorkKind.Endpoint, async () =>
        {
            var http = _service.App.Services.GetRequiredService<IHttpContextAccessor>().HttpContext!;
            await (isInnerFirst ? Task.CompletedTask : PostAsync("/following/a"));
            await http.JoinTransactionAsync((_, _) => PostAsync("/following/b"));
            await (isInnerFirst ? PostAsync("/following/a") : Task.CompletedTask);
        });

        Assert.Contains("a call would not see an earlier or concurrent one", result, StringComparison.Ordinal);
        Assert.Equal(Unchanged, lines);
    }

    private async Task PostAsync(string path) =>
        (await _service.Http.PostAsync($"{path}?cart={_cart}", null)).EnsureSuccessStatusCode();

    /// <summary>Returns <c>done</c> or the message of the failure, and the lines. Callers commit in any case.</summary>
    private async Task<(string Result, string Lines)> RunAsync(WorkKind kind, Func<Task> work)
    {
        _work = () =>
        {
            _runs++;
            return work();
        };
        var result = "done";
        var failure = await Record.ExceptionAsync(async () =>
        {
            await using var orders = shop.Orders.CreateConnection();
            await (kind == WorkKind.Run ? _service.Keeper.Transactions.RunAsync(orders, (_, _) => _work())
                : kind == WorkKind.Begins ? SendAsync()
                : CallAsync());
        });
        return (failure?.Message ?? result, await _service.ReadAsync(_cart));

        async Task SendAsync()
        {
            using var response = await _service.Http.PostAsync($"/{kind}?cart={_cart}", null);
            result = response.StatusCode == HttpStatusCode.OK ? "done" : await response.Content.ReadAsStringAsync();
        }

        async Task CallAsync()
        {
            await using var transaction = await _service.Keeper.Transactions.BeginAsync();
            await transaction.CallAsync(SendAsync);
            await transaction.CommitAsync();
        }
    }

    private void Map(WebApplication app)
    {
        app.Use(async (http, next) =>
        {
            if (await Record.ExceptionAsync(() => next(http)) is { } failure && !http.Response.HasStarted)
            {
                http.Response.StatusCode = StatusCodes.Status500InternalServerError;
                await http.Response.WriteAsync(failure.Message);
            }
        });
        app.MapPost("/save/{item}", (Cart cart, string item) => cart.SaveAsync(item))
            .JoinTransaction<CartStore>(new() { Continues = false });
        app.MapPost("/following/{item}", (Cart cart, string item) => cart.SaveAsync(item)).JoinTransaction<CartStore>();
        app.MapPost("/plain", () => Interlocked.Increment(ref _requests));
        app.MapGet("/busy", () => Results.StatusCode(StatusCodes.Status503ServiceUnavailable));
        app.MapGet("/hang", (CancellationToken token) => Task.Delay(Timeout.Infinite, token));
        app.MapPost("/own-transport", async (HttpRequest request, int cart) =>
        {
            using var reader = new StreamReader(request.Body);
            var branch = await _service.Keeper.Transactions.JoinAsync(
                await reader.ReadToEndAsync(),
                shop.Stock,
                (_, own, _) => Dapper.SqlMapper.ExecuteAsync(own, $"INSERT INTO line VALUES ({cart}, 'a', 1)"));
            return branch.Vote;
        });
        app.MapPost("/Begins", () => _work()).JoinTransaction<CartStore>(new() { Begins = true });
        app.MapPost("/Endpoint", () => _work()).JoinTransaction<CartStore>();
        app.MapPost("/OpenEndpoint", () => _work()).JoinTransaction<CartStore>(new() { Continues = true });
        app.MapPost("/Callback", (HttpContext http) => http.JoinTransactionAsync((_, _) => _work()));
        app.MapPost(
            "/OpenCallback",
            (HttpContext http) => http.JoinTransactionAsync((_, _) => _work(), new() { Continues = true }));
    }

    private sealed class Authorizing(HttpClient tokens) : DelegatingHandler
    {
        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken)
        {
            (await tokens.PostAsync("/plain", null, cancellationToken)).EnsureSuccessStatusCode();
            return await base.SendAsync(request, cancellationToken);
        }
    }
}
