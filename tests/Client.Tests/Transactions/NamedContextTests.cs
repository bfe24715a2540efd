using System.Data;
using System.Data.Common;
using System.Reflection;
using Dapper;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The contexts that a work names, above all in <c>RunAsync</c>.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class NamedContextTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private const string Unchanged = JoiningService.Unchanged;
    private readonly List<JoiningService> _services = [];
    private int _cart;

    private JoiningService Service => _services[0];

    private ITransactions Transactions => Service.Keeper.Transactions;

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync() => await Task.WhenAll(_services.Select(each => each.DisposeAsync().AsTask()));

    [Theory]
    [InlineData(StoreKind.Postgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Own_transactions_are_savepoints_and_a_retrying_context_still_buffers(StoreKind kind)
    {
        await StartAsync(kind);
        await using var store = new CartStore(Options());

        await Transactions.RunAsync(store, async (_, token) =>
        {
            await foreach (var line in store.Set<CartLine>().Where(l => l.Cart == _cart).AsAsyncEnumerable())
            {
                await SaveAsync(store, $"{line.Item}er");
            }

            await using var undone = await store.Database.BeginTransactionAsync(token);
            await SaveAsync(store, "undone");
            await undone.RollbackAsync(token);
        });

        Assert.Equal("old=1 older=1", await Service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Synchronous_disposal_rolls_an_own_transaction_back()
    {
        await StartAsync();
        await using var store = new CartStore(Options());

        await Transactions.RunAsync(store, async (_, token) =>
        {
            var own = await store.Database.BeginTransactionAsync(token);
            await SaveAsync(store, "undone");
            await Task.Run(own.Dispose, token);
            await SaveAsync(store, "a");
        });

        Assert.Equal("a=1 old=1", await Service.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_fails_if_an_own_transaction_cannot_roll_back(bool isSynchronous)
    {
        await StartAsync(StoreKind.PooledMySql);
        await using var store = new CartStore(Options());

        var error = await Assert.ThrowsAnyAsync<DbException>(() => Transactions.RunAsync(store, async (_, token) =>
        {
            await store.Database.ExecuteSqlAsync($"SAVEPOINT earlier", token);
            var own = await store.Database.BeginTransactionAsync(token);
            await SaveAsync(store, "undone");

            // This also releases the later savepoints, and MySQL continues after the error of the rollback.
            await store.Database.ExecuteSqlAsync($"RELEASE SAVEPOINT earlier", token);
            await (isSynchronous ? Task.Run(own.Rollback, token) : own.RollbackAsync(token));
        }));

        Assert.Contains("does not exist", error.Message, StringComparison.Ordinal);
        Assert.Equal(Unchanged, await Service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Work_fails_if_its_context_still_runs_an_operation()
    {
        await StartAsync();
        var (gate, abandoned) = (new Gate(), Task.CompletedTask);
        await using var store = new CartStore(
            new DbContextOptionsBuilder<CartStore>(Options()).AddInterceptors(gate).Options);
        await using var orders = shop.Orders.CreateConnection();

        var error = await Record.ExceptionAsync(() => Transactions.RunAsync(orders, async (transaction, token) =>
        {
            await transaction.EnlistAsync(store, token);
            await SaveAsync(store, "a");
            abandoned = store.Database.ExecuteSqlAsync($"INSERT INTO line VALUES ({_cart}, 'b', 1)", token);
            await gate.Reached.Task;
        }));
        gate.Opened.SetResult();
        await Record.ExceptionAsync(() => abandoned);

        Assert.Equal("CartStore still runs an operation at the end of its work: await it", error?.Message);
        Assert.Equal(Unchanged, await Service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Context_of_a_running_work_is_refused_in_a_concurrent_one()
    {
        await StartAsync();
        await using var store = new CartStore(Options());
        await using var orders = shop.Orders.CreateConnection();
        TaskCompletionSource named = new(), tried = new();
        var first = Transactions.RunAsync(store, async (_, _) =>
        {
            named.SetResult();
            await tried.Task;
            await SaveAsync(store, "first");
        });
        await named.Task;

        var error = await Record.ExceptionAsync(() => Transactions.RunAsync(orders, async (transaction, token) =>
        {
            await transaction.EnlistAsync(store, token);
            store.Add(new CartLine { Cart = _cart, Item = "second", N = 1 });
        }));
        tried.SetResult();
        await first;

        Assert.EndsWith("another work has named it: name it only once", error?.Message, StringComparison.Ordinal);
        Assert.Equal("first=1 old=1", await Service.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres)]
    [InlineData(StoreKind.PooledMySql)]
    public async Task Contexts_of_a_factory_join_each_attempt(StoreKind kind)
    {
        await StartAsync(kind);
        var (factory, attempts) = (new PooledDbContextFactory<CartStore>(Options()), 0);
        await using var orders = shop.Orders.CreateConnection();

        await Transactions.RunAsync(orders, async (transaction, _) =>
        {
            // More than a transaction has connections.
            for (var i = 0; i < 70; i++)
            {
                await using var context = factory.CreateDbContext();
                await transaction.EnlistAsync(context, CancellationToken.None);
                context.Add(new CartLine { Cart = _cart, Item = $"{i}", N = attempts });
                await context.SaveChangesAsync(CancellationToken.None);
            }

            attempts += attempts == 0 ? throw Busy(ref attempts) : 0;
        });

        Assert.Equal(71, (await Service.ReadAsync(_cart)).Split(' ').Count(line => line.EndsWith("=1")));
    }

    [Fact]
    public async Task Work_commits_after_it_has_cancelled_the_first_opening_of_its_context()
    {
        await StartAsync(StoreKind.PooledMySql);
        await using var store = new CartStore(Options());

        await Transactions.RunAsync(store, async (transaction, _) =>
        {
            using var budget = new CancellationTokenSource();
            var query = Task.Run(() => store.Set<CartLine>().AnyAsync(budget.Token));

            // MySQL's transaction begins only when the servers have stored the record that names it.
            while (transaction.IsEmpty && !query.IsCompleted)
            {
                Thread.Yield();
            }

            await budget.CancelAsync();
            await Record.ExceptionAsync(() => query);
            await SaveAsync(store, "a");
        });

        Assert.Equal(("a=1 old=1", 0), (await Service.ReadAsync(_cart), await shop.CountPreparedAsync()));
    }

    [Fact]
    public async Task Further_context_forgets_a_failed_attempt_and_must_save_its_changes()
    {
        await StartAsync();
        await using CartStore first = new(Options()), second = new(Options());
        var attempts = 0;

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => Transactions.RunAsync(
            first,
            async (transaction, token) =>
            {
                await transaction.EnlistAsync(second, token);
                await SaveAsync(second, "a");
                second.Add(attempts == 0 ? throw Busy(ref attempts) : new CartLine { Cart = _cart, Item = "b" });
            }));

        Assert.Contains("has unsaved changes", error.Message, StringComparison.Ordinal);
        Assert.Equal((Unchanged, false), (await Service.ReadAsync(_cart), second.ChangeTracker.Entries().Any()));
    }

    [Fact]
    public async Task Guarded_context_commits_in_a_transaction_that_requires_its_lock()
    {
        await StartAsync();
        await using var store = new CartStore(Options());
        await store.CreateLockTableAsync();
        await using var held = await Service.Keeper.GetLock($"/cart-{_cart}").AcquireAsync();
        await store.GuardAsync(held);

        await Transactions.RunAsync(store, (transaction, _) =>
        {
            transaction.Require(held);
            return SaveAsync(store, "a");
        });

        Assert.Equal("a=1 old=1", await Service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Guarded_context_cannot_be_enlisted_in_a_work()
    {
        await StartAsync();
        await using var store = new CartStore(Options());
        await using var orders = shop.Orders.CreateConnection();
        await store.CreateLockTableAsync();
        await using var held = await Service.Keeper.GetLock($"/cart-{_cart}").AcquireAsync();
        await store.GuardAsync(held);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Transactions.RunAsync(orders, async (transaction, token) =>
            {
                await transaction.EnlistAsync(store, token);
                await SaveAsync(store, "a");
            }));

        Assert.Contains("a lock from before", error.Message, StringComparison.Ordinal);
        Assert.Equal(Unchanged, await Service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Context_with_a_transaction_is_refused_and_keeps_it()
    {
        await StartAsync();
        await using var store = new CartStore(Options());
        await using var own = await store.Database.BeginTransactionAsync();
        await SaveAsync(store, "a");

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Transactions.RunAsync(store, (_, _) => SaveAsync(store, "b")));
        await own.CommitAsync();

        Assert.Equal("CartStore has a transaction: end it first", error.Message);
        Assert.Equal("a=1 old=1", await Service.ReadAsync(_cart));
    }

    [Fact]
    public async Task Work_without_a_statement_opens_no_connection()
    {
        await StartAsync(map: app => app.MapPost("/", () => 1).JoinTransaction<Unreachable>());
        await using var scope = Service.App.Services.CreateAsyncScope();
        var store = scope.ServiceProvider.GetRequiredService<Unreachable>();

        Assert.Equal(7, await Transactions.RunAsync(store, (_, _) => Task.FromResult(7)));
        Assert.StartsWith("200 1", (await Service.PostAsync("/", commits: true)).Response, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Two_contexts_and_a_logger_work_as_the_manual_shows()
    {
        var log = Remedy("Log").CreateDelegate<Action<NpgsqlDataSource, string>>();
        await ShopDatabases.RunAsync(shop.Orders, "DROP TABLE IF EXISTS log; CREATE TABLE log (message text)");
        await StartAsync(map: app => Remedy("NameBoth", typeof(CartStore), typeof(Users)).Invoke(null,
        [
            app.MapPost("/", async (Cart cart, Users users) =>
            {
                await cart.SaveAsync("a");
                await users.Database.ExecuteSqlAsync($"INSERT INTO line VALUES ({cart.Id}, 'b', 1)");
                log(shop.Orders, "registered");
            }),
        ]));

        Assert.Equal(("200", "a=1 b=1 old=1"), await Service.PostAsync("/", commits: true));
        Assert.Equal(("200", Unchanged), await Service.PostAsync("/", commits: false));
        await using var orders = shop.Orders.CreateConnection();
        Assert.Equal(["registered", "registered"], await orders.QueryAsync<string>("SELECT message FROM log"));
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres, true)]
    [InlineData(StoreKind.PooledMySql, true)]
    [InlineData(StoreKind.PooledPostgres, false)]
    public async Task Cancelled_save_is_undone_or_fails_the_work(StoreKind kind, bool canJoin)
    {
        await StartAsync(kind);
        using var cancellation = new CancellationTokenSource();
        var options = canJoin ? new(Options()) : Plain();
        await using var store = new CartStore(options.AddInterceptors(new Canceller(cancellation)).Options);

        var error = await Record.ExceptionAsync(() => Transactions.RunAsync(store, async (_, token) =>
        {
            await using var own = canJoin ? await store.Database.BeginTransactionAsync(token) : null;
            store.AddRange(Enumerable.Range(0, 1_100).Select(i => new CartLine { Cart = _cart, Item = $"{i}" }));
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => store.SaveChangesAsync(cancellation.Token));
            store.ChangeTracker.Clear();
            await (own?.CommitAsync(token) ?? Task.CompletedTask);
        }));

        Assert.Equal(canJoin ? null : true, error?.Message.StartsWith("a cancelled save", StringComparison.Ordinal));
        Assert.Equal(Unchanged, await Service.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Context_that_opens_before_the_work_is_refused_if_an_interceptor_could_choose_its_tenant(
        bool hasConnectionObject)
    {
        await StartAsync();
        await using var connection = shop.Stock.CreateConnection();
        var options = hasConnectionObject
            ? new DbContextOptionsBuilder<CartStore>().UseNpgsql(connection).UseGrainKeeperTransactions()
            : Plain();
        await using var store = new CartStore(
            options.EnableServiceProviderCaching(false).AddInterceptors(new Opener()).Options);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Transactions.RunAsync(store, (_, _) => SaveAsync(store, "a")));
        await store.Database.OpenConnectionAsync();
        await Transactions.RunAsync(store, (_, _) => SaveAsync(store, "b"));

        Assert.Matches("^Opener would run only once.*UseGrainKeeperTransactions.*OpenConnection", error.Message);
        Assert.Equal("b=1 old=1", await Service.ReadAsync(_cart));
    }

    [Theory]
    [InlineData(false, "200 none")]
    [InlineData(true, "500 CartStore cannot join the transaction of its work: an earlier opening has set up")]
    public async Task Local_setting_of_an_own_transaction_does_not_reach_the_next_opening(bool keeps, string response)
    {
        await StartAsync(map: app => WorkStepTests.Report(app).MapPost("/", async (Cart cart) =>
        {
            var database = cart.Store.Database;
            database.SetConnectionString($"{shop.Stock.ConnectionString};No Reset On Close={keeps}");
            await database.CreateExecutionStrategy().ExecuteAsync(async () =>
            {
                await using var own = await database.BeginTransactionAsync();
                await database.ExecuteSqlAsync($"SET LOCAL application_name = 'tenant'");
                await own.CommitAsync();
            });
            var names = await database.SqlQuery<string>($"SHOW application_name").ToListAsync();
            return names is ["tenant"] ? "tenant" : "none";
        }).JoinTransaction<CartStore>());

        Assert.StartsWith(response, (await Service.PostAsync("/", commits: true)).Response, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Second_connection_of_a_provider_is_refused_like_any_other(bool hasTransaction)
    {
        await StartAsync(StoreKind.PooledMySql);
        await using var store = new CartStore(Options());

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Transactions.RunAsync(store, async (_, token) =>
            {
                await using var own = hasTransaction ? await store.Database.BeginTransactionAsync(token) : null;
                await store.Database.CanConnectAsync(token);
            }));

        Assert.StartsWith("a statement on another connection", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("read committed", IsolationLevel.Unspecified, "read committed")]
    [InlineData("repeatable read", IsolationLevel.Unspecified, "repeatable read")]
    [InlineData("serializable", IsolationLevel.Unspecified, "serializable")]
    [InlineData("serializable", IsolationLevel.ReadCommitted, "read committed")]
    public async Task Branch_has_the_level_of_its_session_unless_the_program_chooses(
        string session, IsolationLevel chosen, string level)
    {
        await StartAsync(map: app => app.MapPost("/", async (Cart cart) =>
        {
            cart.Store.Database.SetConnectionString(new NpgsqlConnectionStringBuilder(shop.Stock.ConnectionString)
            {
                Options = "-c default_transaction_isolation=" + session.Replace(" ", "\\ ", StringComparison.Ordinal),
                Pooling = false,
            }.ToString());
            await cart.SaveAsync("a");
            return await cart.Store.Database.GetDbConnection().QuerySingleAsync<string>("SHOW transaction_isolation");
        }).JoinTransaction<CartStore>(new() { IsolationLevel = chosen }));

        Assert.Equal(($"200 {level} text/plain; charset=utf-8", "a=1 old=1"), await Service.PostAsync("/", true));
    }

    [Fact]
    public void All_hooks_exist_and_a_missing_one_is_named()
    {
        Assert.Equal(Enumerable.Repeat(true, 6), ContextHooks.All.Select(hook => hook.Exists));

        var error = Assert.Throws<NotSupportedException>(
            () => ContextHooks.RequireAll([("a", true), ("b.c", false)]));

        Assert.EndsWith("has changed b.c: use EF Core 10, or upgrade GrainKeeper", error.Message);
    }

    private static Errors.ThrottledException Busy(ref int attempts)
    {
        attempts++;
        return new("busy", null);
    }

    private static MethodInfo Remedy(string name, params Type[] types)
    {
        var method = typeof(ShopProgram).Assembly.GetTypes().Single(t => t.Name == "Remedies").GetMethod(name)!;
        return types is [] ? method : method.MakeGenericMethod(types);
    }

    private async Task StartAsync(StoreKind kind = StoreKind.PooledPostgres, Action<WebApplication>? map = null)
    {
        _services.Add(new(shop, server.ConnectString, kind));
        await Service.StartAsync(app => map?.Invoke(app), builder => builder.Services
            .AddDbContext<Users>(Service.Configure)
            .AddDbContext<Unreachable>(o => o.UseNpgsql("Host=127.0.0.1;Database=none;Port=" + shop.Port)
                .UseGrainKeeperTransactions().EnableServiceProviderCaching(false)));
        _cart = await Service.CreateCartAsync();
    }

    private DbContextOptions<CartStore> Options()
    {
        var options = new DbContextOptionsBuilder<CartStore>();
        Service.Configure(options);
        return options.Options;
    }

    private DbContextOptionsBuilder<CartStore> Plain() =>
        new DbContextOptionsBuilder<CartStore>().UseNpgsql(shop.Stock).EnableServiceProviderCaching(false);

    private Task<int> SaveAsync(CartStore store, string item)
    {
        store.Add(new CartLine { Cart = _cart, Item = item, N = 1 });
        return store.SaveChangesAsync();
    }

    private sealed class Users(DbContextOptions<Users> options) : DbContext(options);

    private sealed class Unreachable(DbContextOptions<Unreachable> options) : DbContext(options);

    private sealed class Opener : DbConnectionInterceptor
    {
        public override void ConnectionOpened(DbConnection connection, ConnectionEndEventData eventData)
        {
        }
    }

    /// <summary>Holds a statement back until the test lets it continue.</summary>
    private sealed class Gate : DbCommandInterceptor
    {
        public TaskCompletionSource Reached { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TaskCompletionSource Opened { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public override async ValueTask<InterceptionResult<int>> NonQueryExecutingAsync(
            DbCommand command,
            CommandEventData eventData,
            InterceptionResult<int> result,
            CancellationToken cancellationToken = default)
        {
            if (eventData.CommandSource == CommandSource.ExecuteSqlRaw)
            {
                Reached.SetResult();
                await Opened.Task;
            }

            return result;
        }
    }

    /// <summary>Cancels a save between its first batch and the second.</summary>
    private sealed class Canceller(CancellationTokenSource cancellation) : DbCommandInterceptor
    {
        public override InterceptionResult DataReaderDisposing(
            DbCommand command, DataReaderDisposingEventData eventData, InterceptionResult result)
        {
            cancellation.Cancel();
            return result;
        }
    }
}
