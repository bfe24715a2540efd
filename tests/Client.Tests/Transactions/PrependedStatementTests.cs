using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The statements of a branch that wait in Npgsql for the next command.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class PrependedStatementTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private readonly JoiningService _service = new(shop, server.ConnectString, StoreKind.PooledPostgres);

    public Task InitializeAsync() => Task.CompletedTask;

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    [Fact]
    public void All_hooks_exist() => Assert.Null(PrependedStatements.MissingHook);

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Saves_survive_cancelled_and_prepared_commands(bool hasPooler, bool continues)
    {
        using var proxy = hasPooler ? await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret", 1) : null;
        var text = shop.Stock.ConnectionString + (proxy is null
            ? ";Max Auto Prepare=9;Auto Prepare Min Usages=1"
            : ShopDatabases.SettingsOf(proxy) + ";Password=secret");
        await StartAsync(continues, async cart =>
        {
            var database = cart.Store.Database;
            database.SetConnectionString(text);
            await cart.SaveAsync("a");
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => cart.Lines.CountAsync(new(canceled: true)));
            await cart.SaveAsync("b");
            await using (var own = await database.BeginTransactionAsync())
            {
                using var limit = new CancellationTokenSource(TimeSpan.FromMilliseconds(50));
                await Assert.ThrowsAnyAsync<OperationCanceledException>(
                    () => database.ExecuteSqlAsync($"SELECT pg_sleep(60)", limit.Token));
            }

            await cart.SaveAsync("c");
        });

        Assert.Equal(("200", "a=1 b=1 c=1 old=1"), await _service.PostAsync("/", commits: true));
    }

    [Fact]
    public async Task Many_empty_transactions_do_not_fill_the_buffers()
    {
        await StartAsync(continues: false, async cart =>
        {
            var lastSent = 0;
            for (var i = 0; i < 200; i++)
            {
                await using var own = await cart.Store.Database.BeginTransactionAsync();
                var connection = (NpgsqlConnection)own.GetDbTransaction().Connection!;
                await own.CommitAsync();
                lastSent = PrependedStatements.InTransaction(connection)!.IsEmpty ? i : lastSent;
            }

            await cart.SaveAsync("a", lastSent > 190 ? 1 : 0);
        });

        Assert.Equal(("200", "a=1 old=1"), await _service.PostAsync("/", commits: true));
    }

    [Theory]
    [InlineData("SELECT 1 / 0", "25P02")]
    [InlineData("ROLLBACK", nameof(InvalidOperationException))]
    public async Task Commit_of_a_failed_or_ended_transaction_throws_at_once(string statement, string state)
    {
        Exception? error = null;
        await StartAsync(continues: false, async cart =>
        {
            await using var own = await cart.Store.Database.BeginTransactionAsync();
            await Record.ExceptionAsync(() => own.GetDbTransaction().Connection!.ExecuteAsync(statement));
            error = await Record.ExceptionAsync(() => own.CommitAsync());
        });

        await _service.PostAsync("/", commits: true);

        Assert.Equal(state, (error as DbException)?.SqlState ?? error?.GetType().Name);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Call_fails_if_its_session_ends_before_the_release_of_its_save(bool continues)
    {
        await StartAsync(continues, async cart =>
        {
            cart.Store.Database.SetConnectionString($"{shop.Stock.ConnectionString};Application Name=doomed");
            await cart.SaveAsync("a");
            using var separately = TransactionWork.Separately();
            await ShopDatabases.RunAsync(
                shop.Stock,
                "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'doomed'");
        });

        var error = await Assert.ThrowsAsync<HttpRequestException>(() => _service.PostAsync("/", commits: false));

        await _service.Keeper.Branches.Idle;
        Assert.Contains("has failed temporarily", error.Message, StringComparison.Ordinal);
        Assert.Equal(0, await shop.CountPreparedAsync());
    }

    [Theory]
    [InlineData("SELECT 1")]
    [InlineData("NOTIFY refused")]
    public async Task Session_refuses_writes_and_transactions_after_each_attempt_to_prepare(string statement)
    {
        var name = $"fenced-{shop.NextOrder()}";
        await using var connection = await shop.Stock.OpenConnectionAsync();
        var resource = await NpgsqlResource.BeginAsync(connection, await connection.BeginTransactionAsync(), default);
        resource.Reopening = new(null) { BranchEnd = Task.CompletedTask };
        await connection.ExecuteAsync(statement);

        var failure = await Record.ExceptionAsync(() => resource.PrepareAsync(name, default));
        var begin = await Record.ExceptionAsync(async () => await connection.BeginTransactionAsync());
        var write = await Record.ExceptionAsync(() => connection.ExecuteAsync("INSERT INTO taken VALUES (-1)"));
        await resource.RollbackAsync(name, default);

        Assert.Equal(
            (statement == "SELECT 1", typeof(InvalidOperationException), "25006", 0),
            (failure is null, begin?.GetType(), (write as DbException)?.SqlState, await shop.CountPreparedAsync()));
    }

    private Task StartAsync(bool continues, Func<Cart, Task> endpoint) => _service.StartAsync(
        app => WorkStepTests.Report(app).MapPost("/", (Cart cart) => endpoint(cart))
            .JoinTransaction<CartStore>(new() { Continues = continues }));
}
