using System.Collections.Concurrent;
using System.Data.Common;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Actions run once, when the program's rows are visible, and only for changes that have committed.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class AfterCommitTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private readonly ConcurrentQueue<string> _sent = new();
    private JoiningService _service = null!;

    private ITransactions Transactions => _service.Keeper.Transactions;

    public Task InitializeAsync() => Task.CompletedTask;

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [InlineData(StoreKind.Postgres, false)]
    [InlineData(StoreKind.Postgres, true)]
    [InlineData(StoreKind.PooledMySql, false)]
    [InlineData(StoreKind.PooledMySql, true)]
    public async Task Action_of_an_endpoint_sees_its_rows_and_runs_only_after_a_commit(StoreKind kind, bool continues)
    {
        await StartAsync(kind, app => app.MapPost("/", async (Cart cart) =>
        {
            await cart.SaveAsync("a");

            // The request's context is still its own.
            return TransactionWork.TryAfterCommit(async token =>
                _sent.Enqueue(string.Join(' ', await cart.Lines.Select(l => l.Item).ToListAsync(token))));
        }).JoinTransaction<CartStore>(new() { Continues = continues }));

        Assert.StartsWith("200 false", (await _service.PostAsync("/", commits: null)).Response);
        Assert.StartsWith("200 true", (await _service.PostAsync("/", commits: false)).Response);
        Assert.Empty(_sent);
        Assert.Equal(1, _service.CountLogged("rolled back after the answer"));

        Assert.StartsWith("200 true", (await _service.PostAsync("/", commits: true)).Response);
        Assert.Equal(["a old"], _sent);
        Assert.Equal(1, _service.CountLogged("rolled back after the answer"));
    }

    [Fact]
    public async Task Undone_calls_of_an_open_branch_lose_their_actions()
    {
        await StartAsync(StoreKind.Postgres, app => app.MapPost("/{item}", async (Cart cart, string item) =>
        {
            await cart.SaveAsync(item);
            Send(item);
            return item == "refused" ? Results.Conflict() : Results.Ok();
        }).JoinTransaction<CartStore>(new() { Continues = true }));
        var id = await _service.CreateCartAsync();

        await using (var transaction = await Transactions.BeginAsync())
        {
            await transaction.CallAsync(() => PostAsync("a"));
            await transaction.CallAsync(() => PostAsync("refused"));
            await Assert.ThrowsAsync<IOException>(() => transaction.CallAsync(async () =>
            {
                await PostAsync("lost");
                throw new IOException();
            }));
            await transaction.CallAsync(() => PostAsync("b"));
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal("a=1 b=1 old=1", await _service.ReadAsync(id));
        Assert.Equal(["a", "b"], _sent);
        Assert.Equal(1, _service.CountLogged("rolled back after the answer"));

        Task<HttpResponseMessage> PostAsync(string item) => _service.Http.PostAsync($"/{item}?cart={id}", null);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Savepoint_that_rolls_back_drops_its_actions(bool isSynchronous)
    {
        await StartAsync(StoreKind.Postgres, app => app.MapPost("/", async (Cart cart) =>
        {
            Send("before");
            await using (await cart.Store.Database.BeginTransactionAsync())
            {
                Send("forgotten");
            }

            await using var own = await cart.Store.Database.BeginTransactionAsync();
            Send("kept");
            await CreateAsync("outer");
            Send("undone");
            await CreateAsync("inner");
            Send("undone too");
            await (isSynchronous ? Run(() => own.RollbackToSavepoint("outer")) : own.RollbackToSavepointAsync("outer"));
            Send("undone by the second rollback");
            await own.RollbackToSavepointAsync("outer");
            await CreateAsync("same");
            Send("undone by the first of two with one name");
            await CreateAsync("same");
            await (isSynchronous ? Run(() => own.ReleaseSavepoint("same")) : own.ReleaseSavepointAsync("same"));
            await own.RollbackToSavepointAsync("same");
            Send("after");
            await own.CommitAsync();

            Task CreateAsync(string name) =>
                isSynchronous ? Run(() => own.CreateSavepoint(name)) : own.CreateSavepointAsync(name);
        }).JoinTransaction<CartStore>());

        await _service.PostAsync("/", commits: true);

        Assert.Equal(["before", "kept", "after"], _sent);

        static Task Run(Action step) => Task.Run(step);
    }

    [Theory]
    [InlineData(StoreKind.PooledPostgres, false)]
    [InlineData(StoreKind.PooledPostgres, true)]
    [InlineData(StoreKind.PooledMySql, false)]
    public async Task Interceptor_of_commits_runs_after_the_real_one_with_its_own_context(
        StoreKind kind, bool isSynchronous)
    {
        await StartAsync(
            kind,
            app => app.MapPost("/{item}", async (Cart cart, string item) =>
            {
                cart.Add(item);
                _ = isSynchronous ? await Task.Run(cart.Store.SaveChanges) : await cart.Store.SaveChangesAsync();
            }).JoinTransaction<CartStore>(),
            new Publisher(_sent));
        await _service.PostAsync("/aborted", commits: false);
        Assert.Empty(_sent);
        var id = await _service.CreateCartAsync();

        await using (var transaction = await Transactions.BeginAsync())
        {
            await transaction.CallAsync(() => _service.Http.PostAsync($"/kept?cart={id}", null));

            // The pool would give this request the same context.
            await _service.Http.PostAsync($"/alone?cart={await _service.CreateCartAsync()}", null);
            _sent.Clear();
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal("kept=1 old=1", await _service.ReadAsync(id));
        Assert.Equal([$"kept, {(isSynchronous ? "blocking" : "asynchronous")}"], _sent);
    }

    [Fact]
    public async Task Context_with_an_interceptor_of_commits_must_outlive_its_work()
    {
        await StartAsync(StoreKind.PooledPostgres, _ => { }, new Publisher(_sent));
        await using var connection = shop.Orders.CreateConnection();
        var id = await _service.CreateCartAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => Transactions.RunAsync(
            connection,
            async (transaction, token) =>
            {
                await using var scope = _service.App.Services.CreateAsyncScope();
                var store = scope.ServiceProvider.GetRequiredService<CartStore>();
                await transaction.EnlistAsync(store, token);
                store.Add(new CartLine { Cart = id, Item = "a" });
                await store.SaveChangesAsync(token);
            }));

        Assert.Contains("dispose of it after RunAsync", error.Message);
        Assert.Equal((JoiningService.Unchanged, 0), (await _service.ReadAsync(id), _sent.Count));
    }

    [Fact]
    public async Task Rollback_of_another_context_keeps_the_interceptor_of_a_commit()
    {
        await StartAsync(StoreKind.PooledPostgres, _ => { }, new Publisher(_sent));
        await using var scope = _service.App.Services.CreateAsyncScope();
        var (store, id) = (scope.ServiceProvider.GetRequiredService<CartStore>(), await _service.CreateCartAsync());
        var options = new DbContextOptionsBuilder();
        _service.Configure(options);
        await using var other = new Books(options.Options);

        await Transactions.RunAsync(other, async (transaction, token) =>
        {
            await transaction.EnlistAsync(store, token);
            await using var undone = await other.Database.BeginTransactionAsync(token);
            Send("undone");
            store.Add(new CartLine { Cart = id, Item = "kept", N = 1 });
            await store.SaveChangesAsync(token);
        });

        Assert.Equal("kept=1 old=1", await _service.ReadAsync(id));
        Assert.Equal(["kept, asynchronous"], _sent);
    }

    [Fact]
    public async Task Context_with_an_open_connection_reports_its_commit_and_drops_the_actions_of_savepoints()
    {
        await StartAsync(StoreKind.Postgres, _ => { }, new Publisher(_sent));
        await using var scope = _service.App.Services.CreateAsyncScope();
        var (store, id) = (scope.ServiceProvider.GetRequiredService<CartStore>(), await _service.CreateCartAsync());
        await store.Database.OpenConnectionAsync();

        await Transactions.RunAsync(store, async (_, token) =>
        {
            await store.Database.CurrentTransaction!.CreateSavepointAsync("a", token);
            Send("undone");
            await store.Database.CurrentTransaction.RollbackToSavepointAsync("a", token);
            store.Add(new CartLine { Cart = id, Item = "kept" });
        });

        Assert.Equal(["kept, asynchronous"], _sent);
    }

    [Fact]
    public async Task Branch_refuses_to_own_a_context_with_an_interceptor_of_commits()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        var options = new DbContextOptionsBuilder<CartStore>().AddInterceptors(new Publisher(_sent));
        _service.Configure(options);
        var contexts = new PooledDbContextFactory<CartStore>(options.Options).AsBranchDatabase();
        await using var transaction = await Transactions.BeginAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.CallServiceAsync(
            async token => (0, (string?)(await Transactions.JoinAsync(
                token, contexts, (_, _, _) => Task.FromResult(0))).Vote)));

        Assert.Contains("use JoinTransaction<T>, or call AfterCommit", error.Message);
    }

    [Fact]
    public async Task Services_of_a_request_end_after_its_actions_also_if_it_aborts()
    {
        await StartAsync(StoreKind.Postgres, app => app
            .MapPost("/", (Resource resource) => Send("action")).JoinTransaction<CartStore>());

        await _service.PostAsync("/", commits: false);
        await Eventually.Is(() => !_sent.IsEmpty, "the first disposal");
        await _service.PostAsync("/", commits: true);
        await Eventually.Is(() => _sent.Count == 3, "the second disposal");

        Assert.Equal(["disposed", "action", "disposed"], _sent);
    }

    [Fact]
    public async Task Only_the_committed_attempt_runs_its_actions_and_they_find_a_free_connection()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        await using var single = NpgsqlDataSource.Create(
            $"{shop.Orders.ConnectionString};Password=secret;Maximum Pool Size=1;Timeout=2");
        await using var connection = single.CreateConnection();
        var (order, attempts) = (shop.NextOrder(), 0);

        await Transactions.RunAsync(connection, async (transaction, _) =>
        {
            var attempt = ++attempts;
            await connection.ExecuteAsync($"INSERT INTO orders VALUES ({order})");
            transaction.AfterCommit(_ => throw new InvalidDataException("no broker"));
            transaction.AfterCommit(async token =>
            {
                await using var own = await single.OpenConnectionAsync(token);
                var found = await own.ExecuteScalarAsync<int>($"SELECT count(*) FROM orders WHERE id = {order}");
                _sent.Enqueue($"attempt {attempt} finds {found}, joins {Send("nested")}");
            });
            using (TransactionWork.Separately())
            {
                Assert.False(Send("separate"));
            }

            return attempt == 1 ? throw new Errors.ThrottledException("busy", null) : 0;
        });

        Assert.Equal(["attempt 2 finds 1, joins False"], _sent);
        Assert.Equal(1, _service.CountLogged("an action of AfterCommit has failed: no broker"));
    }

    [Fact]
    public async Task Work_without_a_statement_runs_its_actions()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        await using var scope = _service.App.Services.CreateAsyncScope();

        await Transactions.RunAsync(
            scope.ServiceProvider.GetRequiredService<CartStore>(), (_, _) => Task.FromResult(Send("a")));

        Assert.Equal(["a"], _sent);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Builder_runs_its_actions_once_and_takes_none_after_its_commit(bool commits)
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        var path = $"/{Guid.NewGuid():N}";
        await using (var transaction = await Transactions.BeginAsync())
        {
            transaction.Tree(
                "root", commits ? new TreeOperation.Create(path, "a"u8.ToArray()) : new TreeOperation.Delete(path));
            transaction.AfterCommit(async token =>
                _sent.Enqueue($"{await _service.Keeper.ExistsAsync(path, cancellationToken: token) is not null}"));

            await transaction.TryCommitAsync();
            Assert.Equal(commits ? 1 : 0, _sent.Count);
            await transaction.TryCommitAsync();
            Assert.Throws<InvalidOperationException>(() => transaction.AfterCommit(_ => Task.CompletedTask));
        }

        Assert.Equal(commits ? ["True"] : [], _sent);
    }

    [Fact]
    public async Task Commit_that_leaves_its_rows_to_a_worker_loses_its_actions_and_logs_that()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        await using (var transaction = await Transactions.BeginAsync(new() { WaitForParticipants = false }))
        {
            transaction.Enlist(new HookedResource { OnCommit = () => throw new IOException("lost") });
            transaction.AfterCommit(token => Task.Run(() => _sent.Enqueue("early"), token));
            await transaction.CommitOrThrowAsync();
        }

        Assert.Equal((0, 1), (_sent.Count, _service.CountLogged("may commit without its 1 actions")));
    }

    [Fact]
    public async Task Action_that_hangs_is_cancelled_and_the_commit_returns()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        await using var transaction = await Transactions.BeginAsync(new() { Timeout = TimeSpan.FromSeconds(2) });
        var limit = CancellationToken.None;
        transaction.Enlist(new FakeResource()).AfterCommit(token =>
        {
            limit = token;
            return new TaskCompletionSource().Task;
        });

        await transaction.CommitOrThrowAsync();

        Assert.Equal((true, 1), (limit.IsCancellationRequested, _service.CountLogged("are cancelled")));
    }

    [Fact]
    public async Task Action_that_blocks_its_thread_is_cancelled_too()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        await using var transaction = await Transactions.BeginAsync(new() { Timeout = TimeSpan.FromSeconds(2) });
        var isCancelled = new TaskCompletionSource<bool>();
        transaction.Enlist(new FakeResource()).AfterCommit(token =>
        {
            using var never = new ManualResetEventSlim();
            isCancelled.SetResult(Record.Exception(() => never.Wait(20_000, token)) is OperationCanceledException);
            return Task.CompletedTask;
        });

        await transaction.CommitOrThrowAsync();

        Assert.Equal((true, 1), (await isCancelled.Task, _service.CountLogged("are cancelled")));
    }

    [Fact]
    public async Task Action_of_an_inner_branch_waits_for_the_rows_of_the_outer_one()
    {
        var innerActions = new TaskCompletionSource<Task>(TaskCreationOptions.RunContinuationsAsynchronously);
        await StartAsync(StoreKind.Postgres, app => app.MapPost("/", (HttpContext http, Cart _) =>
            http.JoinTransactionAsync(async (outer, _) =>
            {
                outer.Enlist(new HookedResource
                {
                    OnCommit = async () =>
                    {
                        // They cannot end before this does, unless they are early.
                        await Task.WhenAny(await innerActions.Task, Task.Delay(500, CancellationToken.None));
                        _sent.Enqueue("outer rows");
                    },
                });
                await http.JoinTransactionAsync((inner, _) =>
                {
                    // An action that is added outside of the works waits for neither.
                    using (TransactionWork.Separately())
                    {
                        inner.AfterCommit(_ => Task.FromResult(innerActions.TrySetResult(inner.Actions!.Ended)));
                    }

                    return Task.FromResult(Send("action"));
                });
            })));

        await _service.PostAsync("/", commits: true);

        Assert.Equal(["outer rows", "action"], _sent);
    }

    [Fact]
    public async Task Action_of_an_inner_branch_does_not_run_if_the_outer_one_leaves_its_rows_to_a_worker()
    {
        await StartAsync(StoreKind.Postgres, app => app.MapPost("/", (HttpContext http, CancellationToken _) =>
            http.JoinTransactionAsync(
                (outer, _) =>
                {
                    outer.Enlist(new HookedResource { OnCommit = () => throw new IOException("lost") });
                    return http.JoinTransactionAsync((_, _) => Task.FromResult(Send("action")));
                },
                new() { Timeout = TimeSpan.FromSeconds(5) })));

        await using (var transaction = await Transactions.BeginAsync(new() { WaitForParticipants = false }))
        {
            using var response = await transaction.CallAsync(() => _service.Http.PostAsync("/", null));
            await transaction.CommitOrThrowAsync();
        }

        await _service.Keeper.Branches.Idle;
        Assert.Equal((0, 1), (_sent.Count, _service.CountLogged("a work around it has not committed")));
    }

    [Fact]
    public async Task Action_waits_until_its_request_no_longer_uses_its_services()
    {
        TaskCompletionSource committed = new(), acted = new();
        await StartAsync(StoreKind.Postgres, app =>
        {
            app.Use(async (http, next) =>
            {
                await next(http);
                await http.Response.CompleteAsync();
                await committed.Task;

                // The action cannot run before this ends, unless it is early.
                await Task.WhenAny(acted.Task, Task.Delay(500));
                _sent.Enqueue("request");
            });
            app.MapPost("/", () =>
            {
                Send("action");
                TransactionWork.Current!.Enlist(new HookedResource { OnCommit = () => Task.Run(committed.SetResult) })
                    .AfterCommit(token => Task.Run(acted.SetResult, token));
            }).JoinTransaction<CartStore>(new() { Continues = false });
        });

        await _service.PostAsync("/", commits: true);

        Assert.Equal(["request", "action"], _sent);
    }

    [Theory]
    [InlineData(true, 200, true)]
    [InlineData(true, 409, true)]
    [InlineData(false, 409, true)]
    [InlineData(false, 200, false)]
    public async Task Code_after_a_work_cannot_take_uncommitted_changes_for_committed(
        bool isCalled, int status, bool isRefused)
    {
        await StartAsync(StoreKind.Postgres, app =>
        {
            app.Use(async (http, next) =>
            {
                _sent.Enqueue($"before: {Send("a")}");
                await next(http);
                _sent.Enqueue($"after: {Record.Exception(() => Assert.False(Send("b")))?.Message[..36]}");
                using var separately = TransactionWork.Separately();
                _sent.Enqueue($"separately: {Send("c")}");
            });
            app.MapPost("/", () => Results.StatusCode(status)).JoinTransaction<CartStore>(new() { Begins = true });
        });

        await _service.PostAsync("/", commits: isCalled ? false : null);

        var after = isRefused ? "the request's work has not committed" : null;
        Assert.Equal(["before: False", $"after: {after}", "separately: False"], _sent);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(null)]
    public async Task Action_of_a_request_runs_outside_of_its_transaction(bool? commits)
    {
        await StartAsync(StoreKind.Postgres, app => app.MapPost("/", () => TransactionWork.TryAfterCommit(_ =>
        {
            _sent.Enqueue($"joins {Send("nested")}");
            return Task.CompletedTask;
        })).JoinTransaction<CartStore>(new() { Begins = true }));

        await _service.PostAsync("/", commits);

        Assert.Equal(["joins False"], _sent);
    }

    [Fact]
    public async Task Scope_refuses_actions()
    {
        await StartAsync(StoreKind.Postgres, _ => { });
        await using var connection = shop.Orders.CreateConnection();
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        Assert.False(Send("a"));

        await Transactions.EnlistScopeAsync([connection]);

        Assert.Contains("use RunAsync", Assert.Throws<NotSupportedException>(() => Send("a")).Message);
    }

    private bool Send(string message) => TransactionWork.TryAfterCommit(_ =>
    {
        _sent.Enqueue(message);
        return Task.CompletedTask;
    });

    private Task StartAsync(StoreKind kind, Action<WebApplication> map, params IInterceptor[] interceptors) =>
        (_service = new(shop, server.ConnectString, kind)).StartAsync(map, builder =>
        {
            builder.Logging.AddFakeLogging();
            builder.Services.AddScoped(_ => new Resource(_sent))
                .ConfigureDbContext<CartStore>(o => o.AddInterceptors(interceptors), ServiceLifetime.Singleton);
        });

    private sealed class Resource(ConcurrentQueue<string> sent) : IDisposable
    {
        public void Dispose() => sent.Enqueue("disposed");
    }

    private sealed class Publisher(ConcurrentQueue<string> sent) : DbTransactionInterceptor
    {
        public override void TransactionCommitted(DbTransaction transaction, TransactionEndEventData eventData) =>
            Publish(eventData, "blocking");

        public override Task TransactionCommittedAsync(
            DbTransaction transaction, TransactionEndEventData eventData, CancellationToken cancellationToken = default)
        {
            Publish(eventData, "asynchronous");
            return Task.CompletedTask;
        }

        private void Publish(TransactionEndEventData data, string kind) =>
            sent.Enqueue($"{data.Context!.ChangeTracker.Entries<CartLine>().Single().Entity.Item}, {kind}");
    }
}
