using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net;
using System.Text.Json.Nodes;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using OpenTelemetry;
using OpenTelemetry.Trace;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>How an engineer finds the request of a transaction, in <c>gk</c> and in the traces.</summary>
[Trait("Tier", "Full")]
public sealed class RequestNamesTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    private const string TraceId = "0123456789abcdef0123456789abcdef";

    [Fact]
    public async Task Caller_and_branch_are_shown_with_their_trace_and_route_but_without_arguments()
    {
        var longRoute = "/stock/{item}/" + new string('x', 200);
        await using var app = CreateService();
        using var http = CreateHttp(app);
        app.MapPut(longRoute, (HttpContext request, string item) =>
            request.JoinTransactionAsync((_, _) => Task.FromResult(item)));
        app.MapPost("orders/{name}", async (IGrainKeeperClient keeper, string name) =>
        {
            await using var transaction = await keeper.Transactions.BeginAsync();
            await transaction.CallAsync(() => http.PutAsync(longRoute.Replace("{item}", name), null));
            await transaction.CommitOrThrowAsync();
            return await transaction.Enlisted!.GetIdAsync();
        });
        await app.StartAsync();
        http.BaseAddress = new(app.Urls.Single());
        using var order = new HttpRequestMessage(HttpMethod.Post, "/orders/secret?key=secret");
        order.Headers.Add("traceparent", $"00-{TraceId}-0123456789abcdef-00");
        using var response = await http.SendAsync(order);
        var id = await response.EnsureSuccessStatusCode().Content.ReadAsStringAsync();

        var (text, json) = (await ShowAsync(id), await ShowAsync(id, "-o", "json"));

        var cut = $"PUT {longRoute}"[..(EnlistedTransactionRecord.MaxRoute - 1)] + "…";
        Assert.Equal(
            [
                "  its endpoint is POST /orders/{name}", $"  its trace is {TraceId}",
                $"    its endpoint is {cut}", $"    its trace is {TraceId}",
            ],
            text.Split('\n').Where(line => line.TrimStart().StartsWith("its ", StringComparison.Ordinal)));
        var caller = JsonNode.Parse(json)!;
        Assert.Equal(
            [$"POST /orders/{{name}} {TraceId}", $"{cut} {TraceId}"],
            new[] { caller, caller["branches"]![0]! }.Select(part => $"{part["route"]} {part["trace"]}"));
        Assert.DoesNotContain("secret", text + json, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Task_that_outlasts_its_request_has_no_route()
    {
        await using var app = CreateService();
        using var http = CreateHttp(app);
        AmbientRequest? request = null;
        app.MapGet("/", () => (request = AmbientRequest.Current)!.Route);
        await app.StartAsync();

        Assert.Equal("GET /", await http.GetStringAsync(app.Urls.Single()));
        await Eventually.Is(() => request!.Route is null, "the end of the request");
    }

    [Theory]
    [InlineData(32, 0)]
    [InlineData(3, 3)]
    public async Task Branch_passes_the_routes_of_its_calls_on_unless_its_votes_are_large(int calls, int kept)
    {
        await using var app = CreateService();
        using var http = CreateHttp(app);
        app.MapPost("/leaf/{id}", (HttpContext request, int id) =>
            request.JoinTransactionAsync((_, _) => Task.FromResult(id)));
        app.MapPost("/middle/{count}", (HttpContext request, int count) => request.JoinTransactionAsync(
            (branch, _) => Task.WhenAll(Enumerable.Range(1, count - 1)
                .Select(id => branch.CallAsync(() => http.PostAsync($"/leaf/{id}", null))))));
        await app.StartAsync();
        http.BaseAddress = new(app.Urls.Single());
        await using var client = await server.ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync();

        var votes = await transaction.CallServiceAsync(async token =>
        {
            using var request = new HttpRequestMessage(HttpMethod.Post, $"/middle/{calls}");
            request.Headers.Add(TransactionHeaders.Token, token);
            request.Headers.Add(TransactionHeaders.Request, "1;1;;");
            using var plain = new HttpClient(new SocketsHttpHandler { UseProxy = false });
            plain.BaseAddress = http.BaseAddress;
            using var response = await plain.SendAsync(request);
            var vote = PackedVotes.Unpack(response.Headers.GetValues(TransactionHeaders.Vote).Single());
            return (BranchVote.Parse(vote, CallToken.TryParse(token)!.Record), (string?)vote);
        });
        await transaction.CommitOrThrowAsync();

        var routes = votes.Select(vote => EnlistedTransactionRecord.Decode(vote.Committed)!.Route).ToList();
        Assert.Equal((calls, kept), (routes.Count, routes.Count(route => route is not null)));
        var shown = JsonNode.Parse(await ShowAsync(await transaction.Enlisted!.GetIdAsync(), "-o", "json"))!;
        Assert.Equal(
            [.. Enumerable.Repeat("POST /leaf/{id}", calls - 1), "POST /middle/{count}"],
            shown["branches"]!.AsArray().Select(branch => (string?)branch!["route"]).Order());
    }

    [Fact]
    public async Task Idle_worker_begins_no_traces()
    {
        await using var database = new TracedDatabase();
        await using var client = await server.ConnectAsync();
        await client.EnlistedTransactions.CreateAsync(new());
        ConcurrentBag<ActivityTraceId> traces = [];
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref _) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStarted = span => traces.Add(span.TraceId),
        };
        ActivitySource.AddActivityListener(listener);
        using var tracer = Sdk.CreateTracerProviderBuilder()
            .AddSource(database.Name).SetSampler(new AlwaysOnSampler()).Build();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration["GrainKeeper:Servers"] = server.ConnectString;
        builder.AddGrainKeeperTransactions((_, options) => options.Recover(database));
        using var host = builder.Build();
        await host.StartAsync();

        // The first query only identifies the database.
        await Eventually.Is(() => database.Queries.Count >= 2, "a round");
        await host.StopAsync();

        Assert.All(database.Queries, query =>
        {
            Assert.Equal((false, null), (query.Parent?.Recorded, query.Span));
            Assert.DoesNotContain(query.Parent!.TraceId, traces);
        });
    }

    private static HttpClient CreateHttp(WebApplication app) =>
        app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");

    private WebApplication CreateService()
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(IPAddress.Loopback, 0));
        builder.AddGrainKeeperClient(configure: s => (s.Servers, s.ConnectAtStart) = (server.ConnectString, true));
        builder.Services.AddRouting().AddHttpClient("own").AddGrainKeeperTransactionHandler()
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false });

        // ASP.NET Core begins a span only for a logger or a listener.
        builder.Logging.AddFakeLogging();
        return builder.Build();
    }

    private async Task<string> ShowAsync(params string[] arguments)
    {
        var (code, output, error) = await Gk.RunAsync(["--server", server.ConnectString, "tx", "show", .. arguments]);
        Assert.Equal((0, string.Empty), (code, error));
        return output;
    }

    /// <summary>An empty database that traces its queries, as the drivers do.</summary>
    private sealed class TracedDatabase : IRecoverableDatabase
    {
        private readonly ActivitySource _source = new(nameof(TracedDatabase));

        public string Name => _source.Name;

        public ConcurrentQueue<(Activity? Parent, Activity? Span)> Queries { get; } = [];

        public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
        {
            var parent = Activity.Current;
            using var span = _source.StartActivity();
            Queries.Enqueue((parent, span));
            return Task.FromResult(new PreparedTransactions(Name, []));
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync()
        {
            _source.Dispose();
            return default;
        }
    }
}
