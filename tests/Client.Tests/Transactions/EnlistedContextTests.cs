using System.Data.Common;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using static GrainKeeper.Client.Tests.Transactions.ModuleService;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The contexts that <c>EnlistAsync</c> refuses, and the ends of their own transactions.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EnlistedContextTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private const string Unchanged = JoiningService.Unchanged, Saved = "a=1 old=1";

    private readonly ModuleService _service = new(shop, server.ConnectString);
    private int _cart;

    public async Task InitializeAsync()
    {
        await _service.StartAsync((_, _, _) => throw new NotSupportedException());
        _cart = await _service.CreateCartAsync();
    }

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [InlineData("no option", "call UseGrainKeeperTransactions()")]
    [InlineData("no option, and used", "call UseGrainKeeperTransactions()")]
    [InlineData("interceptor", "Starter intercepts the begin or the commit")]
    [InlineData("opened directly", "its connection was opened directly")]
    public async Task Context_that_cannot_join_fails_a_work_that_catches_that(string fault, string reason)
    {
        var options = _service.Options(canJoin: !fault.StartsWith("no option", StringComparison.Ordinal));
        IInterceptor[] added = fault == "interceptor" ? [new Starter()] : [];
        await using var sales = new Sales(new DbContextOptionsBuilder(options).AddInterceptors(added).Options);
        var own = fault is "no option, and used" or "opened directly" ? sales.Database.GetDbConnection() : null;

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => RunAsync(() => Record.ExceptionAsync(
            async () =>
            {
                await JoinAsync(sales);
                await (own?.OpenAsync() ?? Task.CompletedTask);
                await sales.SaveAsync(_cart, "a");
            })));

        Assert.StartsWith($"Sales cannot join the transaction of its work: {reason}", error.Message);
        Assert.Equal(Unchanged, await _service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Context_joins_only_the_transaction_of_the_running_work()
    {
        await using var sales = new Sales(_service.Options());
        await using var other = await _service.Transactions.BeginAsync();

        var outside = await Record.ExceptionAsync(() => other.EnlistAsync(sales));
        var inside = await Record.ExceptionAsync(() => RunAsync(() => other.EnlistAsync(sales)));

        Assert.All([outside, inside], error => Assert.StartsWith("Sales can join only in the work", error?.Message));
    }

    [Theory]
    [InlineData("opening")]
    [InlineData("statement while it is open")]
    [InlineData("GetDbConnection")]
    public async Task Each_use_in_Separately_fails_the_work(string use)
    {
        await using var sales = new Sales(_service.Options());

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => RunAsync(async () =>
        {
            var database = (await JoinAsync(sales)).Database;
            await (use == "statement while it is open" ? database.OpenConnectionAsync() : Task.CompletedTask);
            using var separately = TransactionWork.Separately();
            await Record.ExceptionAsync(() => use switch
            {
                "opening" => database.OpenConnectionAsync(),
                "GetDbConnection" => Task.FromResult(database.GetDbConnection()),
                _ => database.ExecuteSqlAsync($"INSERT INTO line VALUES ({_cart}, 'a', 1)"),
            });
        }));

        Assert.Contains("cannot run in Separately", error.Message);
        Assert.Equal(Unchanged, await _service.ReadAsync(_cart));
    }

    [Theory]
    [InlineData("rollback after the commit", Saved)]
    [InlineData("cancelled commit", Unchanged)]
    [InlineData("cancelled rollback", Unchanged)]
    public async Task Own_transaction_ends_once_and_a_cancellation_stops_only_its_commit(string end, string lines)
    {
        await using var sales = new Sales(_service.Options());
        var cancelled = new CancellationToken(canceled: true);

        await RunAsync(async () =>
        {
            await using var own = await (await JoinAsync(sales)).Database.BeginTransactionAsync();
            await sales.SaveAsync(_cart, "a");
            await (lines == Saved ? own.CommitAsync() : Task.CompletedTask);
            await (end switch
            {
                "cancelled commit" => Assert.ThrowsAsync<OperationCanceledException>(() => own.CommitAsync(cancelled)),
                "cancelled rollback" => own.RollbackAsync(cancelled),
                _ => Assert.ThrowsAsync<InvalidOperationException>(() => own.RollbackAsync()),
            });
        });

        Assert.Equal(lines, await _service.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Disposal_of_a_context_rolls_its_open_transaction_back(bool isPooled, bool blocks)
    {
        var options = new DbContextOptionsBuilder<CartStore>().UseNpgsql(shop.Stock).UseGrainKeeperTransactions()
            .EnableServiceProviderCaching(false).Options;
        await using var store = isPooled
            ? await new PooledDbContextFactory<CartStore>(options).CreateDbContextAsync()
            : new CartStore(options);

        await RunAsync(async () =>
        {
            var database = (await JoinAsync(store)).Database;
            await database.ExecuteSqlAsync($"INSERT INTO line VALUES ({_cart}, 'a', 1)");
            await database.BeginTransactionAsync();
            await database.ExecuteSqlAsync($"INSERT INTO line VALUES ({_cart}, 'undone', 1)");
            await (blocks ? Task.Run(store.Dispose) : store.DisposeAsync().AsTask());
        });

        Assert.Equal(Saved, await _service.ReadAsync(_cart));
    }

    [Fact]
    public async Task RunAsync_saves_undetected_changes_and_leaves_its_context_as_it_was()
    {
        await using var sales = new Sales(_service.Options());
        sales.ChangeTracker.AutoDetectChangesEnabled = false;

        await _service.Transactions.RunAsync(
            sales, async (_, token) => (await sales.Set<CartLine>().SingleAsync(l => l.Cart == _cart, token)).N = 2);
        var later = sales.Add(_cart, "a");
        await sales.SaveChangesAsync(acceptAllChangesOnSuccess: false);

        Assert.Equal(
            ("a=1 old=2", EntityState.Added, AutoTransactionBehavior.WhenNeeded),
            (await _service.ReadAsync(_cart), sales.Entry(later).State, sales.Database.AutoTransactionBehavior));
    }

    private async Task RunAsync(Func<Task> work)
    {
        await using var orders = shop.Orders.CreateConnection();
        await _service.Transactions.RunAsync(orders, (_, _) => work());
    }

    private sealed class Starter : DbTransactionInterceptor
    {
        public override DbTransaction TransactionStarted(
            DbConnection connection, TransactionEndEventData eventData, DbTransaction result) => result;
    }
}
