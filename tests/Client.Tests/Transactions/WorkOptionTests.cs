using System.Data;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The isolation level, the token and the number of attempts apply in each kind of work.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class WorkOptionTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(20);

    // A work that misses its token must not be rescued by its timeout.
    private static readonly BranchOptions Strict =
        new() { IsolationLevel = IsolationLevel.Serializable, Timeout = TimeSpan.FromHours(1) };

    private readonly JoiningService _service = new(shop, server.ConnectString, StoreKind.PooledPostgres);
    private Func<CancellationToken, Task> _work = null!;
    private int _attempts;

    private ITransactions Transactions => _service.Keeper.Transactions;

    public Task InitializeAsync() =>
        _service.StartAsync(Map, builder => builder.Services.AddScoped(_ => new Books(Options())));

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [InlineData(true)]
    [InlineData(null)]
    public async Task Each_context_of_an_endpoint_has_its_own_level(bool? commits) =>
        Assert.StartsWith("200 repeatable read, serializable", (await _service.PostAsync("/two", commits)).Response);

    [Theory]
    [MemberData(nameof(WorkRequestTests.Kinds), MemberType = typeof(WorkRequestTests))]
    public async Task Enlisted_context_has_the_level_of_its_work(WorkKind kind)
    {
        string? level = null;
        _work = async _ =>
        {
            await using var sales = await ModuleService.JoinAsync(new Sales(Options()));
            level = await LevelOfAsync(sales);
        };
        await using var transaction = await Transactions.BeginAsync();

        // An open branch must not keep the level of its first call.
        await (kind == WorkKind.OpenEndpoint ? SendAsync(transaction, "Idle", default) : Task.CompletedTask);
        await (kind == WorkKind.Run
            ? RunAsync(new() { IsolationLevel = Strict.IsolationLevel }, default)
            : SendAsync(transaction, $"{kind}", default));

        Assert.Equal("serializable", level);
    }

    [Theory]
    [InlineData("Begins")]
    [InlineData("Endpoint")]
    [InlineData("OpenEndpoint")]
    [InlineData("Connection")]
    [InlineData("Factory")]
    public async Task Aborted_request_cancels_its_work_although_its_caller_continues(string path)
    {
        using var patience = new CancellationTokenSource();
        var cancelled = new TaskCompletionSource<Task>(TaskCreationOptions.RunContinuationsAsynchronously);
        _work = async token =>
        {
            var waiting = Task.Delay(Limit, token);
            cancelled.SetResult(waiting);
            await patience.CancelAsync();
            await waiting;
        };
        await using var transaction = await Transactions.BeginAsync();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => SendAsync(transaction, path, patience.Token));

        await Assert.ThrowsAsync<TaskCanceledException>(cancelled.Task.Unwrap);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(101)]
    public async Task Number_of_attempts_must_be_in_its_range(int attempts)
    {
        _work = _ => Task.CompletedTask;

        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
            () => RunAsync(new() { MaxAttempts = attempts }, default));

        Assert.Equal(0, _attempts);
    }

    [Fact]
    public async Task Cancellation_ends_the_pause_before_the_next_attempt()
    {
        using var stop = new CancellationTokenSource();
        var busy = new ThrottledException("busy", null);
        RetryAfter.Note(busy, TimeSpan.FromMinutes(30));
        _work = async _ =>
        {
            await stop.CancelAsync();
            throw busy;
        };

        await Assert.ThrowsAnyAsync<OperationCanceledException>(
            () => RunAsync(new() { Settings = new() { Timeout = Strict.Timeout } }, stop.Token).WaitAsync(Limit));

        Assert.Equal(1, _attempts);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_is_not_repeated_after_an_inner_commit_that_may_have_taken_effect(bool isWrapped)
    {
        var unknown = new CommitUnknownException("/lock", new IOException("lost"));
        Exception failure = isWrapped ? new InvalidDataException("the module has failed", unknown) : unknown;
        _work = _ => throw failure;

        Assert.Same(failure, await Record.ExceptionAsync(() => RunAsync(new() { MaxAttempts = 2 }, default)));

        Assert.Equal(1, _attempts);
    }

    private static Task<string> LevelOfAsync(DbContext context) => context.Database
        .SqlQuery<string>($"SELECT current_setting('transaction_isolation') AS \"Value\"").SingleAsync();

    private DbContextOptions Options()
    {
        var options = new DbContextOptionsBuilder();
        _service.Configure(options);
        return options.Options;
    }

    private async Task RunAsync(EnlistedWorkOptions options, CancellationToken token)
    {
        await using var orders = shop.Orders.CreateConnection();
        await Transactions.RunAsync(orders, WorkAsync, options, token);

        Task WorkAsync(TransactionBuilder transaction, CancellationToken end)
        {
            _attempts++;
            return _work(end);
        }
    }

    private Task SendAsync(TransactionBuilder caller, string path, CancellationToken token)
    {
        return path == "Begins" ? PostAsync() : caller.CallAsync(PostAsync, CancellationToken.None);

        async Task PostAsync() =>
            (await _service.Http.PostAsync(path, null, token)).EnsureSuccessStatusCode().Dispose();
    }

    private void Map(WebApplication app)
    {
        var (open, options) = (Strict with { Continues = true }, new DbContextOptionsBuilder<CartStore>());
        _service.Configure(options);
        var contexts = new PooledDbContextFactory<CartStore>(options.Options).AsBranchDatabase();
        app.MapPost("/Begins", EndpointAsync).JoinTransaction<CartStore>(Strict with { Begins = true });
        app.MapPost("/Endpoint", EndpointAsync).JoinTransaction<CartStore>(Strict);
        app.MapPost("/OpenEndpoint", EndpointAsync).JoinTransaction<CartStore>(open);
        app.MapPost("/Idle", () => 0).JoinTransaction<CartStore>(new() { Continues = true });
        app.MapPost("/Callback", http => http.JoinTransactionAsync((_, end) => _work(end), Strict));
        app.MapPost("/OpenCallback", http => http.JoinTransactionAsync((_, end) => _work(end), open));
        app.MapPost("/Connection", http => http.JoinTransactionAsync(shop.Stock, (_, _, end) => _work(end), Strict));
        app.MapPost("/Factory", http => http.JoinTransactionAsync(contexts, (_, _, end) => _work(end), Strict));
        var begins = Strict with { Begins = true };
        app.MapPost("/two", LevelsAsync).JoinTransaction<Books>(begins)
            .JoinTransaction<CartStore>(begins with { IsolationLevel = IsolationLevel.RepeatableRead });

        Task EndpointAsync(CancellationToken token) => _work(token);

        static async Task<IResult> LevelsAsync(CartStore store, Books books) =>
            Results.Text($"{await LevelOfAsync(store)}, {await LevelOfAsync(books)}");
    }
}
