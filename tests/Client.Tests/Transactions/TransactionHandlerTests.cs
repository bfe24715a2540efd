using System.Collections.Concurrent;
using System.Net;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Which responses count for a call, and which failures another attempt may avoid.</summary>
public sealed class TransactionHandlerTests(GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private readonly ConcurrentQueue<string> _committed = [];
    private readonly List<ServiceProvider> _providers = [];
    private LoopbackService _service = null!;
    private TransactionBuilder _transaction = null!;
    private Func<Task> _prepare = null!;

    public async Task InitializeAsync()
    {
        _service = await LoopbackService.StartAsync(server.ConnectString, Map);
        _transaction = await _service.Keeper.Transactions.BeginAsync();
    }

    public async Task DisposeAsync()
    {
        await _transaction.DisposeAsync();
        await _service.DisposeAsync();
        _providers.ForEach(each => each.Dispose());
    }

    [Fact]
    public async Task Request_that_an_earlier_handler_repeats_takes_effect_once()
    {
        using var http = CreateClient(client => client.AddHttpMessageHandler(() => new Repeater())
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false }));

        using var response = await _transaction.CallAsync(() => http.PostAsync("/join/a", null));

        Assert.Equal("a", await CommitAsync());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Vote_of_a_failed_response_does_not_count_although_its_call_returns(bool continues)
    {
        using var failed = await _transaction.CallAsync(
            () => _service.Http.PostAsync($"/join/lost?continues={continues}&status=409", null));
        await _transaction.CallAsync(() => _service.PostAsync($"/join/kept?continues={continues}"));

        Assert.Equal((HttpStatusCode.Conflict, "kept"), (failed.StatusCode, await CommitAsync()));
    }

    [Fact]
    public async Task Headers_that_the_program_has_forwarded_are_replaced()
    {
        using var request = new HttpRequestMessage(HttpMethod.Post, "/join/a");
        request.Headers.Add(TransactionHeaders.Token, $"{Guid.Empty}/root:1:1");
        request.Headers.Add(TransactionHeaders.Request, "1;1;;");

        using var response = await _transaction.CallAsync(() => _service.Http.SendAsync(request));

        Assert.Equal("a", await CommitAsync());
    }

    [Theory]
    [InlineData(408, true)]
    [InlineData(429, true)]
    [InlineData(502, true)]
    [InlineData(503, true)]
    [InlineData(504, true)]
    [InlineData(409, false)]
    [InlineData(500, false)]
    public async Task Only_the_status_of_an_outage_makes_a_failed_call_temporary(int status, bool isTemporary)
    {
        var error = await FailAfterAsync(new FormatException(), () => new((HttpStatusCode)status));

        Assert.Equal(isTemporary, error.IsTransient);
    }

    [Theory]
    [InlineData(HttpRequestError.ConnectionError, false, true)]
    [InlineData(HttpRequestError.ResponseEnded, false, true)]
    [InlineData(HttpRequestError.Unknown, true, true)]
    [InlineData(HttpRequestError.SecureConnectionError, false, false)]
    public async Task Only_a_lost_connection_makes_a_call_without_a_response_temporary(
        HttpRequestError cause, bool isBroken, bool isTemporary)
    {
        var failure = new HttpRequestException(cause, "failed", isBroken ? new IOException() : null);

        var error = await FailAfterAsync(new FormatException(), () => throw failure);

        Assert.Equal(isTemporary, error.IsTransient);
    }

    [Fact]
    public async Task Cancellation_or_refusal_after_an_outage_is_not_repeated()
    {
        var cancelled = await FailAfterAsync(new OperationCanceledException(), () => Busy(1));
        var refused = await FailAfterAsync(new BadArgumentsException("no", null), () => Busy(1));

        Assert.Equal((false, false), (EnlistedRun.CanPass(cancelled), EnlistedRun.CanPass(refused)));
    }

    [Fact]
    public async Task Failed_call_has_the_longest_pause_of_its_responses()
    {
        var error = await FailAfterAsync(new FormatException(), () => Busy(2), () => Busy(9), () => Busy(1));

        Assert.Equal(TimeSpan.FromSeconds(9), RetryAfter.Of(error));
    }

    [Fact]
    public async Task Response_without_a_vote_is_disposed_of_and_its_error_has_no_secret()
    {
        using var body = new MemoryStream();
        using var http = Mock(() => new(HttpStatusCode.OK) { Content = new StreamContent(body) });

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => _transaction.CallAsync(() => http.PostAsync("http://ann:secret@localhost/orders?key=secret", null)));

        Assert.StartsWith("http://localhost/orders has answered without", error.Message, StringComparison.Ordinal);
        Assert.False(body.CanRead);
    }

    [Fact]
    public async Task Vote_with_unreadable_keys_fails_its_call()
    {
        var vote = $"{Guid.Empty}~1~0123456789ab";
        using var http = Mock(() => new(HttpStatusCode.OK)
        {
            Headers = { { TransactionHeaders.Vote, vote }, { TransactionHeaders.Separate, "?" } },
        });

        var error = await Assert.ThrowsAsync<BadArgumentsException>(
            () => _transaction.CallAsync(() => http.PostAsync("/", null)));

        Assert.Contains("malformed", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Gateway_passes_on_a_lock_wait_with_a_status_that_no_handler_repeats()
    {
        var error = await Assert.ThrowsAsync<HttpRequestException>(
            () => _transaction.CallAsync(() => _service.PostAsync("/gateway")));

        var reason = Assert.IsType<JoinFailedException>(error.InnerException).Reason;
        Assert.Equal((HttpStatusCode.Conflict, JoinFailure.LockWait), (error.StatusCode, reason));
    }

    [Fact]
    public async Task Response_that_has_started_cannot_join() =>
        Assert.StartsWith("the response has started, so", await _service.Http.GetStringAsync("/started"));

    [Fact]
    public async Task Reason_of_an_open_branch_reaches_its_caller_as_one_short_line()
    {
        _prepare = () => throw new InvalidDataException("first\nsecond" + new string('#', 5_000));
        await _transaction.CallAsync(() => _service.PostAsync("/open"));

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => _transaction.CommitAsync());

        Assert.Contains("first second", error.Message, StringComparison.Ordinal);
        Assert.InRange(error.Message.Count(c => c == '#'), 1, 1_000);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Commit_aborts_after_its_timeout_if_an_open_branch_does_not_answer()
    {
        var answered = new TaskCompletionSource();
        _prepare = () => answered.Task;
        await using var hasty = await _service.Keeper.Transactions.BeginAsync(new() { Timeout = new(0, 0, 2) });
        await hasty.CallAsync(() => _service.PostAsync("/open"));

        var error = await Record.ExceptionAsync(() => hasty.CommitAsync().WaitAsync(TimeSpan.FromSeconds(20)));
        answered.SetResult();

        Assert.Contains("was not prepared within 2 s", Assert.IsType<CommitAbortedException>(error).Message);
    }

    private static HttpResponseMessage Busy(int seconds) =>
        new(HttpStatusCode.ServiceUnavailable) { Headers = { RetryAfter = new(TimeSpan.FromSeconds(seconds)) } };

    /// <summary>Runs a call that ignores the failures of its requests, and then throws an exception.</summary>
    private async Task<Exception> FailAfterAsync(Exception own, params Func<HttpResponseMessage>[] answers)
    {
        var next = new Queue<Func<HttpResponseMessage>>(answers);
        using var http = Mock(() => next.Dequeue()());
        var error = await Record.ExceptionAsync(() => _transaction.CallAsync(async () =>
        {
            foreach (var _ in answers)
            {
                await Record.ExceptionAsync(() => http.PostAsync("/", null));
            }

            throw own;
        }));
        Assert.Same(own, error);
        return error;
    }

    private async Task<string> CommitAsync()
    {
        await _transaction.CommitAsync();
        await _service.Keeper.Branches.Idle;
        return string.Join(' ', _committed);
    }

    private HttpClient Mock(Func<HttpResponseMessage> answer) =>
        CreateClient(client => client.ConfigurePrimaryHttpMessageHandler(() => new Answering(answer)));

    private HttpClient CreateClient(Func<IHttpClientBuilder, IHttpClientBuilder> configure)
    {
        var client = new ServiceCollection().AddHttpClient("own", http => http.BaseAddress = _service.Http.BaseAddress);
        _providers.Add(configure(client).AddGrainKeeperTransactionHandler().Services.BuildServiceProvider());
        return _providers[^1].GetRequiredService<IHttpClientFactory>().CreateClient("own");
    }

    private void Map(WebApplication app)
    {
        app.MapPost("/join/{item}", async (HttpContext http, string item, bool? continues, int? status) =>
        {
            await http.JoinTransactionAsync(
                (_, _) => Task.FromResult(TransactionWork.TryAfterCommit(
                    token => Task.Run(() => _committed.Enqueue(item), token))),
                new() { Continues = continues == true });
            http.Response.StatusCode = status ?? StatusCodes.Status200OK;
        });
        app.MapPost("/gateway", http => http.JoinTransactionAsync((_, _) => _service.PostAsync("/locked")));
        app.MapPost("/locked", http => http.JoinTransactionAsync(
            (_, _) => Task.FromException(new JoinFailedException(JoinFailure.LockWait))));
        app.MapGet("/started", async http =>
        {
            await http.Response.StartAsync();
            var error = await Record.ExceptionAsync(() => http.JoinTransactionAsync((_, _) => Task.CompletedTask));
            await http.Response.WriteAsync($"{error?.Message}");
        });
        var resource = new HookedResource { OnPrepare = () => _prepare() };
        app.MapPost("/open", http => http.JoinTransactionAsync(EnlistAsync, new() { Continues = true }));

        Task EnlistAsync(TransactionBuilder branch, CancellationToken token)
        {
            branch.Enlist(resource);
            return Task.CompletedTask;
        }
    }

    private sealed class Answering(Func<HttpResponseMessage> answer) : HttpMessageHandler
    {
        protected override Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken) => Task.FromResult(answer());
    }
}
