using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A caller compares its votes, so it also notices the second calls that no header has announced.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class SecondCallTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private const string Application = "Shop";
    private readonly JoiningService _service = new(shop, server.ConnectString, StoreKind.Postgres);
    private readonly TaskCompletionSource _overlap = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _arrivals;
    private int _attempts;
    private int _cart;

    public async Task InitializeAsync()
    {
        await _service.StartAsync(Map, builder =>
        {
            builder.Environment.ApplicationName = Application;
            builder.Services.AddSingleton<IHostEnvironment>(builder.Environment);
        });
        _cart = await _service.CreateCartAsync();
    }

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [InlineData("default", null)]
    [InlineData("independent", "a=1 b=1 old=1")]
    public async Task Concurrent_calls_of_one_service_commit_only_if_they_are_independent(string kind, string? lines)
    {
        await using var connection = shop.Orders.CreateConnection();

        await ExpectAsync(lines, _service.Keeper.Transactions.RunAsync(connection, (transaction, _) =>
        {
            _attempts++;
            return Task.WhenAll(
                CallAsync(transaction, $"/{kind}/overlapping/a"), CallAsync(transaction, $"/{kind}/overlapping/b"));
        }));
    }

    [Theory]
    [InlineData("default", "default", null)]
    [InlineData("default", "open", null)]
    [InlineData("default", "independent", "a=1 b=1 old=1")]
    [InlineData("open", "open", "a=1 b=1 old=1")]
    public async Task Second_call_is_checked_behind_a_proxy_that_drops_keys(string first, string second, string? lines)
    {
        await using var connection = shop.Orders.CreateConnection();

        await ExpectAsync(lines, _service.Keeper.Transactions.RunAsync(connection, async (transaction, _) =>
        {
            _attempts++;
            await CallAsync(transaction, $"/{first}/hidden/a");
            await CallAsync(transaction, $"/{second}/hidden/b");
        }));
    }

    [Theory]
    [InlineData("default", null)]
    [InlineData("open", null)]
    [InlineData("independent", "a=1 b=1 old=1")]
    public async Task Work_cannot_use_its_database_after_a_call_of_its_own_service(string kind, string? lines)
    {
        await using var scope = _service.App.Services.CreateAsyncScope();
        var store = scope.ServiceProvider.GetRequiredService<CartStore>();

        await ExpectAsync(lines, _service.Keeper.Transactions.RunAsync(store, async (transaction, token) =>
        {
            _attempts++;
            await CallAsync(transaction, $"/{kind}/plain/a");
            await store.Database.ExecuteSqlAsync($"INSERT INTO line VALUES ({_cart}, 'b', 1)", token);
        }));
    }

    [Fact]
    public async Task Record_has_the_name_of_the_application()
    {
        await using var transaction = await _service.Keeper.Transactions.BeginAsync();
        await CallAsync(transaction, "/default/plain/a");

        var vote = Assert.Single(transaction.Enlisted!.Calls!.Close());

        var stored = await _service.Keeper.EnlistedTransactions.ReadAsync(vote.Record, default);
        Assert.Equal(Application, stored?.Record.Program);
    }

    private void Map(WebApplication app)
    {
        app.Use((http, next) =>
        {
            http.Response.OnStarting(() => Task.FromResult(http.Request.RouteValues["way"] is "hidden"
                && http.Response.Headers.Remove(TransactionHeaders.Separate)));
            return next(http);
        });
        app.MapPost("/default/{way}/{item}", SaveAsync).JoinTransaction<CartStore>();
        app.MapPost("/open/{way}/{item}", SaveAsync).JoinTransaction<CartStore>(new() { Continues = true });
        app.MapPost("/independent/{way}/{item}", SaveAsync).JoinTransaction<CartStore>(new() { Continues = false });
    }

    private async Task SaveAsync(Cart cart, string way, string item, HttpContext http)
    {
        await cart.SaveAsync(item);
        _ = Interlocked.Increment(ref _arrivals) == 2 && _overlap.TrySetResult();
        await (way == "overlapping" ? _overlap.Task.WaitAsync(http.RequestAborted) : Task.CompletedTask);
    }

    private Task CallAsync(TransactionBuilder transaction, string path) => transaction.CallAsync(async () =>
        (await _service.Http.PostAsync($"{path}?cart={_cart}", null)).EnsureSuccessStatusCode().Dispose());

    /// <summary>Expects these lines after one attempt; null for an abort that names the remedy.</summary>
    private async Task ExpectAsync(string? lines, Task work)
    {
        if (lines is null)
        {
            var error = await Assert.ThrowsAsync<CommitAbortedException>(() => work);
            Assert.Equal(JoinFailure.Separate, Assert.IsType<JoinFailedException>(error.InnerException).Reason);
            Assert.Contains("set Continues = false", error.Message, StringComparison.Ordinal);
        }
        else
        {
            await work;
        }

        Assert.Equal((1, lines ?? JoiningService.Unchanged), (_attempts, await _service.ReadAsync(_cart)));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }
}
