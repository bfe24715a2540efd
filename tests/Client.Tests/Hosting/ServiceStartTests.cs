using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Tests.Transactions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>A web service whose servers are missing, or whose tests have replaced its database.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ServiceStartTests(ShopDatabases shop) : IAsyncLifetime
{
    private readonly WebApplicationBuilder _builder = WebApplication.CreateEmptyBuilder(new());
    private WebApplication? _app;
    private HttpClient _http = null!;

    private IEnumerable<string> Warnings => _app!.Services.GetFakeLogCollector().GetSnapshot()
        .Where(line => line.Level >= LogLevel.Warning).Select(line => line.Message);

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync() => await (_app?.DisposeAsync() ?? default);

    [Fact]
    public async Task Service_serves_without_its_servers_and_joins_recovers_and_leads_when_they_come()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        var (plain, joined) = (shop.NextOrder(), shop.NextOrder());
        var (orphan, token) = await LeavePreparedAsync(server);
        await server.KillAsync();
        var leads = new TaskCompletionSource();
        _builder.Configuration["GrainKeeper:Servers"] = server.ConnectString;
        _builder.Services.AddLeaderWork("/leader", (_, _, _) => Task.FromResult(leads.TrySetResult()));
        await StartAsync();

        Assert.Contains(Warnings, line => line.StartsWith("The host starts without", StringComparison.Ordinal));
        var health = await CheckHealthAsync();
        Assert.Equal(HealthStatus.Unhealthy, health.Status);
        Assert.Contains($":{server.Port}: ", health.Description, StringComparison.Ordinal);
        await PostAsync(plain);
        Assert.Equal((HttpStatusCode.ServiceUnavailable, "Temporary"), await PostWithTokenAsync(joined, token));
        Assert.Contains(Warnings, line => line.Contains("transaction is refused, because no server"));
        Assert.Equal((true, false), ((await shop.FindAsync(plain)).Taken, (await shop.FindAsync(joined)).Taken));
        Assert.Equal((false, 1), (leads.Task.IsCompleted, await shop.CountPreparedAsync(orphan)));

        await server.RestartAsync();
        await Eventually.Is(async () => await shop.CountPreparedAsync(orphan) == 0, "the worker's rollback");
        await Eventually.Is(() => leads.Task.IsCompleted, "the leadership");
        await using var caller = await server.ConnectAsync();
        await using var transaction = await caller.Transactions.BeginAsync();
        await transaction.CallAsync(() => PostAsync(joined));
        await transaction.CommitOrThrowAsync();
        Assert.True((await shop.FindAsync(joined)).Taken);
        Assert.Equal(HealthStatus.Healthy, (await CheckHealthAsync()).Status);
    }

    [Fact]
    public async Task Service_whose_settings_name_no_servers_starts_and_reports_the_key()
    {
        var order = shop.NextOrder();
        await StartAsync();
        await PostAsync(order);

        Assert.True((await shop.FindAsync(order)).Taken);
        var (warning, health) = (Assert.Single(Warnings), await CheckHealthAsync());
        Assert.Equal(HealthStatus.Unhealthy, health.Status);
        Assert.All(
            [health.Description, warning],
            text => Assert.Contains("GrainKeeper:Servers is empty", text, StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(null)]
    [InlineData("true")]
    public async Task Silent_server_fails_the_start_only_with_ConnectAtStart(string? connectAtStart)
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        _builder.Configuration["GrainKeeper:Servers"] = silent.LocalEndpoint.ToString();
        _builder.Configuration["GrainKeeper:ConnectAtStart"] = connectAtStart;
        _builder.Configuration["GrainKeeper:AttemptTimeout"] = "200ms";
        _builder.Configuration["GrainKeeper:ConnectTimeout"] = connectAtStart is null ? "1h" : "300ms";

        var error = await Record.ExceptionAsync(() => StartAsync());

        Assert.Equal(connectAtStart is null ? null : typeof(ConnectionLossException), error?.GetType());
    }

    [Fact]
    public async Task Host_without_a_web_server_still_needs_its_servers()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration["GrainKeeper:Servers"] = silent.LocalEndpoint.ToString();
        builder.Configuration["GrainKeeper:AttemptTimeout"] = "200ms";
        builder.Configuration["GrainKeeper:ConnectTimeout"] = "300ms";
        builder.AddGrainKeeperTransactions(shop.Stock);
        using var host = builder.Build();

        await Assert.ThrowsAsync<ConnectionLossException>(() => host.StartAsync());
    }

    [Fact]
    public async Task Replaced_database_fails_the_start_with_the_name_of_the_setting()
    {
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => StartAsync(isReplaced: true));

        Assert.EndsWith("set GrainKeeper:JoinTransactions to false", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Without_JoinTransactions_a_replaced_database_serves_and_no_worker_starts()
    {
        _builder.Configuration["GrainKeeper:JoinTransactions"] = "false";
        _builder.AddGrainKeeperTransactions((_, _) => Assert.Fail("the test has no such database"));
        await StartAsync(isReplaced: true);
        _app!.Services.GetRequiredService<RecoveryWorkers>().Add("tenant", _ => Assert.Fail("nor this one"));

        Assert.Equal("Microsoft.EntityFrameworkCore.Sqlite", await _http.GetStringAsync("/provider"));
        Assert.StartsWith("GrainKeeper:JoinTransactions is false", Assert.Single(Warnings), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Without_JoinTransactions_a_commit_is_refused_with_the_name_of_the_setting()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        _builder.Configuration["GrainKeeper:Servers"] = server.ConnectString;
        _builder.Configuration["GrainKeeper:JoinTransactions"] = "false";
        await StartAsync();
        var order = shop.NextOrder();
        await using var connection = shop.Stock.CreateConnection();
        var client = _app!.Services.GetRequiredService<IGrainKeeperClient>();
        await using var transaction = await client.Transactions.BeginAsync();
        await transaction.EnlistAsync(connection);
        await ShopDatabases.RunAsync(connection, $"INSERT INTO taken VALUES ({order})");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitAsync());

        Assert.Contains("GrainKeeper:JoinTransactions is false", error.Message, StringComparison.Ordinal);
        Assert.False((await shop.FindAsync(order)).Taken);
    }

    [Fact]
    public async Task Invalid_JoinTransactions_fails_the_start()
    {
        _builder.Configuration["GrainKeeper:JoinTransactions"] = "never";

        var error = await Assert.ThrowsAsync<OptionsValidationException>(() => StartAsync());

        Assert.Equal("GrainKeeper:JoinTransactions is 'never': write true or false", error.Message);
    }

    private static SocketsHttpHandler Direct() => new() { UseProxy = false };

    /// <summary>Returns the id of an aborted transaction that is prepared in the stock, and its token.</summary>
    private async Task<(string Id, CallToken Token)> LeavePreparedAsync(GrainKeeperTestServer server)
    {
        await using var client = await server.ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        var id = await client.EnlistedTransactions.CreateAsync(new EnlistedTransactionRecord { Program = "dead" });
        await ShopDatabases.RunAsync(shop.Stock, $"BEGIN; PREPARE TRANSACTION '{id}/1'");
        return (id, new(id, transaction.Id, IsAwaited: false));
    }

    private async Task StartAsync(bool isReplaced = false)
    {
        _builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(IPAddress.Loopback, 0));
        _builder.AddGrainKeeperTransactions(shop.Stock);
        _builder.Logging.AddFakeLogging();
        _builder.Services.AddRouting().AddHealthChecks().AddGrainKeeper();
        _builder.Services.AddHttpClient("own").ConfigurePrimaryHttpMessageHandler(Direct).RemoveAllLoggers()
            .AddGrainKeeperTransactionHandler();
        _builder.Services.AddDbContext<CartStore>(
            o => (isReplaced ? o.UseSqlite("Data Source=:memory:") : o.UseNpgsql(shop.Stock))
                .UseGrainKeeperTransactions().EnableServiceProviderCaching(false));
        var group = (_app = _builder.Build()).MapGroup("/").JoinTransaction<CartStore>();
        group.MapPost(
            "/{id}", (CartStore store, int id) => store.Database.ExecuteSqlAsync($"INSERT INTO taken VALUES ({id})"));
        group.MapGet("/provider", (CartStore store) => store.Database.ProviderName);
        await _app.StartAsync();
        _http = _app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");
        _http.BaseAddress = new(_app.Urls.Single());
    }

    private async Task PostAsync(int order) =>
        (await _http.PostAsync($"/{order}", null)).EnsureSuccessStatusCode().Dispose();

    private async Task<(HttpStatusCode, string)> PostWithTokenAsync(int order, CallToken token)
    {
        // A branch that waited for the servers would answer only after 30 s.
        using var http = new HttpClient(Direct()) { BaseAddress = _http.BaseAddress, Timeout = new(0, 0, 20) };
        http.DefaultRequestHeaders.Add(TransactionHeaders.Token, token.ToString());
        http.DefaultRequestHeaders.Add(TransactionHeaders.Request, "1;1;;");
        using var response = await http.PostAsync($"/{order}", null);
        return (response.StatusCode, response.Headers.GetValues(TransactionHeaders.Failure).Single());
    }

    private async Task<HealthReportEntry> CheckHealthAsync() =>
        (await _app!.Services.GetRequiredService<HealthCheckService>().CheckHealthAsync()).Entries["grainkeeper"];
}
