using System.Data;
using System.Data.Common;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>What <c>Transactions.RunAsync</c> repeats, and which aborts have certainly changed nothing.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EnlistedWorkTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private readonly int _order = shop.NextOrder();
    private GrainKeeperClient _client = null!;
    private int _attempts;

    private string Insert => $"INSERT INTO taken VALUES ({_order})";

    private static ThrottledException Busy => new("busy", null);

    public async Task InitializeAsync() => _client = await server.ConnectAsync();

    public Task DisposeAsync() => _client.DisposeAsync().AsTask();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_is_repeated_after_a_failure_and_an_abort_and_commits_once(bool isMySql)
    {
        await using var connection = Connect(isMySql);

        var result = await _client.Transactions.RunAsync(NoGrains.Instance, connection, async (transaction, _) =>
        {
            await connection.ExecuteAsync(Insert);
            return FailTwice(transaction.Tree("root", TreeOperation.CreateText($"/{_order}", "paid")));
        });

        Assert.Equal((3, true, ConnectionState.Closed), (result, await IsTakenAsync(), connection.State));
        Assert.Equal("paid", await _client.GetTextAsync($"/{_order}"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Context_with_its_own_retries_saves_only_the_last_attempt_and_stays_usable(bool isMySql)
    {
        var (options, version) = (new DbContextOptionsBuilder(), new MariaDbServerVersion("10.11.0"));
        await using var context = new Stock((isMySql
            ? options.UseMySql(shop.MySql.TextOf("stock"), version, o => o.EnableRetryOnFailure())
            : options.UseNpgsql(shop.Stock.ConnectionString, o => o.EnableRetryOnFailure())).Options);
        int[] ids = [_order, shop.NextOrder()];

        var result = await _client.Transactions.RunAsync(context, async (transaction, token) =>
        {
            context.Add(new Item(ids[0]));
            await context.SaveChangesAsync(acceptAllChangesOnSuccess: false, token);
            context.Add(new Item(ids[1]));
            return FailTwice(transaction);
        });

        Assert.Equal((3, ConnectionState.Closed), (result, context.Database.GetDbConnection().State));
        Assert.Equal(2, await context.Set<Item>().CountAsync(item => item.Id == ids[0] || item.Id == ids[1]));
        context.Add(new Item(shop.NextOrder()));
        var refusal = await Assert.ThrowsAsync<InvalidOperationException>(
            () => _client.Transactions.RunAsync(context, (_, _) => Task.CompletedTask));
        Assert.Contains("ChangeTracker.Clear()", refusal.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("busy", 2, typeof(GrainKeeperException))]
    [InlineData("own", 1, typeof(OverflowException))]
    [InlineData("doubt", 1, typeof(CommitInDoubtException))]
    [InlineData("node", 1, typeof(CommitAbortedException))]
    [InlineData("cancelled", 1, typeof(OperationCanceledException))]
    public async Task Only_temporary_failures_are_repeated_up_to_the_limit(string kind, int attempts, Type thrown)
    {
        await using var connection = Connect(isMySql: false);
        using var stop = new CancellationTokenSource();

        var error = await Assert.ThrowsAsync(thrown, () =>
            _client.Transactions.RunAsync(connection, WorkAsync, new() { MaxAttempts = 2 }, stop.Token));

        Assert.Equal((attempts, false), (_attempts, await IsTakenAsync()));
        Assert.Equal(kind == "busy", error is { IsTransient: true, IsNotApplied: true });

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            _attempts += await connection.ExecuteAsync(Insert);
            await (kind switch
            {
                "busy" => throw Busy,
                "own" => throw new OverflowException(),
                "doubt" => throw new CommitInDoubtException(new("another", "no answer")),
                "node" => Task.FromResult(transaction.Tree("root", new TreeOperation.Check("/missing", -1))),
                _ => stop.CancelAsync(),
            });
        }
    }

    [Theory]
    [InlineData(false, System.Data.IsolationLevel.ReadCommitted)]
    [InlineData(true, System.Data.IsolationLevel.ReadCommitted)]
    [InlineData(true, System.Data.IsolationLevel.Serializable)]
    public async Task Work_that_has_committed_by_itself_is_not_repeated(bool fails, System.Data.IsolationLevel level)
    {
        await using var connection = Connect(isMySql: false);
        var options = new EnlistedWorkOptions { IsolationLevel = level };

        var error = await Assert.ThrowsAnyAsync<GrainKeeperException>(
            () => _client.Transactions.RunAsync(connection, WorkAsync, options));

        Assert.Equal((2, true, false), (_attempts, await IsTakenAsync(), error.IsNotApplied));

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            await connection.ExecuteAsync(++_attempts == 1 ? throw Busy : Insert + "; COMMIT");
            await (fails ? throw Busy : Task.CompletedTask);
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_gets_a_ticket_only_if_the_servers_coordinate_it_and_its_outcome_has_that_id(bool isFirst)
    {
        await using var connection = Connect(isMySql: false);
        var (transaction, local) = (default(TransactionBuilder)!, "");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => _client.Transactions.RunAsync(
            connection,
            async (own, token) =>
            {
                (transaction, local) = (own, own.Id);
                await connection.ExecuteAsync(Insert);
                await (isFirst ? own.CallAsync(() => Task.CompletedTask, token) : Task.CompletedTask);
                own.Tree("root", new TreeOperation.Check("/missing", -1)).Tree("other");
            }));

        Assert.Equal((transaction.Id, transaction.Id), (error.Outcome.Id, transaction.Ticket.Id));
        Assert.IsType<TransactionOutcome.Aborted>(await _client.Transactions.GetAsync(transaction.Id));
        Assert.Null(await _client.Transactions.GetAsync(local));
        Assert.False(await IsTakenAsync());

        // The next transaction of a grain waits for this.
        Assert.True(await ((TransactionClient)_client.Transactions)
            .WaitUntilFinishedAsync(local, TimeSpan.FromSeconds(20), default));
    }

    [Fact]
    public async Task Database_without_prepared_transactions_fails_once_and_names_the_setting()
    {
        using var stock = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB");
        await using var connection = new Npgsql.NpgsqlConnection(
            $"Host=127.0.0.1:{stock.Port};Username=gk;Database=postgres;Gss Encryption Mode=Disable;Pooling=false");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() =>
            _client.Transactions.RunAsync(connection, (own, _) => Task.FromResult((++_attempts, own.Tree("root")))));

        Assert.Equal((1, false, false), (_attempts, error.IsTransient, error.InnerException!.IsTransient));
        Assert.Contains("max_prepared_transactions", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Abort_may_have_had_an_effect_after_the_program_has_rolled_back_in_MySQL()
    {
        await using var connection = shop.MySql.Stock.CreateConnection();
        await using var transaction = await _client.Transactions.BeginAsync();
        await (await transaction.EnlistWithTransactionAsync(connection)).RollbackAsync();
        await connection.ExecuteAsync(Insert);

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());

        Assert.Equal((true, false), (await IsTakenAsync(), error.IsNotApplied));
    }

    [Fact]
    public async Task Abort_of_a_scope_may_have_had_an_effect_after_the_program_has_committed()
    {
        await using var connection = shop.Stock.CreateConnection();

        var error = await Assert.ThrowsAsync<TransactionAbortedException>(() => Task.Run(async () =>
        {
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await _client.Transactions.EnlistScopeAsync([connection]);
            await connection.OpenAsync();
            await connection.ExecuteAsync(Insert + "; COMMIT");
            scope.Complete();
        }));

        Assert.Equal((true, false), (await IsTakenAsync(), error.IsNotApplied));
    }

    private DbConnection Connect(bool isMySql) =>
        isMySql ? shop.MySql.Stock.CreateConnection() : shop.Stock.CreateConnection();

    private async Task<bool> IsTakenAsync() => await shop.FindAsync(_order) is (_, true);

    private int FailTwice(TransactionBuilder transaction)
    {
        _ = ++_attempts switch { 1 => throw Busy, 2 => transaction.Enlist(new BusyResource()), _ => null };
        return _attempts;
    }

    private sealed record Item(int Id);

    private sealed class Stock(DbContextOptions options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) =>
            modelBuilder.Entity<Item>().ToTable("taken").Property(i => i.Id).HasColumnName("id").ValueGeneratedNever();
    }

    private sealed class BusyResource : ITransactionResource
    {
        public string Name => "busy";

        public string DatabaseId => Name;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) => throw Busy;

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => throw Busy;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
