using System.Transactions;
using GrainKeeper.Client.Transactions;
using Npgsql;
using static GrainKeeper.Client.Tests.Transactions.UncertainTransactionTests;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests more requests for one row than PgBouncer has server connections.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class FullPoolerTests(ShopDatabases shop, ShopWorkers workers) : IClassFixture<ShopWorkers>
{
    private const int Requests = 12;
    private readonly string _name = $"sold{shop.NextOrder()}";

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public Task Enlisted_connections_commit_and_abort(int size) => RunAsync(size, Requests, async (stock, index) =>
    {
        await using var transaction = await workers.Client.Transactions.BeginAsync();
        await transaction.EnlistAsync(stock);
        await SellAsync(stock);
        var commits = index % 3 != 0;
        transaction.Tree("root", new TreeOperation.Check(commits ? "/" : "/missing", -1));
        Assert.Equal(commits, await transaction.TryCommitAsync() is TransactionOutcome.Committed);
        await using var later = await stock.BeginTransactionAsync();
        return commits;
    });

    [Fact]
    public Task Scopes_commit() => RunAsync(3, Requests, SellInScopeAsync);

    [Fact]
    public Task Reservation_leaves_the_only_server_connection_to_the_scope() => RunAsync(1, 1, SellInScopeAsync);

    [Fact]
    public Task Cancelled_commits_finish_before_they_leave_the_pooler() => RunAsync(3, Requests, async (stock, _) =>
    {
        using var cancel = new CancellationTokenSource();
        await using var transaction = await BeginSaleAsync(stock);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => transaction.CommitAsync(
            Servers(async operations =>
            {
                await cancel.CancelAsync();
                await workers.Client.TryMultiAsync(operations);
                return new TransactionOutcome.Committed("root:7:1");
            }),
            cancel.Token));
        return true;
    });

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public Task Connection_is_usable_after_a_wait_without_an_outcome(bool cancels) => RunAsync(3, 1, async (stock, _) =>
    {
        using var cancel = new CancellationTokenSource();
        var (answer, order) = (new TaskCompletionSource<TransactionOutcome>(), shop.NextOrder());
        await using var transaction = await BeginSaleAsync(stock);
        var ending = await Record.ExceptionAsync(() => transaction.CommitAsync(Servers(SubmitAsync), cancel.Token));
        var writing = await Record.ExceptionAsync(
            () => ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})"));
        answer.SetResult(new TransactionOutcome.Aborted("root:7:1", [], "refused"));
        Assert.IsType<TransactionOutcome.Aborted>(await transaction.CommitAsync(Servers(_ => answer.Task), default));
        Assert.Null(writing);
        Assert.Equal((cancels, true), (ending is OperationCanceledException, (await shop.FindAsync(order)).Taken));
        return false;

        async Task<TransactionOutcome> SubmitAsync(IReadOnlyList<TreeOperation> operations)
        {
            await (cancels ? cancel.CancelAsync() : Task.CompletedTask);
            return cancels ? await answer.Task : new TransactionOutcome.InDoubt("root:7:1", "no answer");
        }
    });

    private async Task<ProgramCommitHost> BeginSaleAsync(NpgsqlConnection stock)
    {
        var transaction = new ProgramCommitHost(workers.Client, "root:7:1", TimeSpan.FromSeconds(30));
        transaction.Enlist(await NpgsqlResource.BeginAsync(stock, await stock.BeginTransactionAsync(), default));
        await SellAsync(stock);
        return transaction;
    }

    private Task SellAsync(NpgsqlConnection stock) =>
        ShopDatabases.RunAsync(stock, $"UPDATE {_name} SET n = n + 1; SELECT pg_sleep(0.05)");

    private async Task<bool> SellInScopeAsync(NpgsqlConnection stock, int index)
    {
        using var scope = new TransactionScope(
            TransactionScopeOption.Required,
            new TransactionOptions { IsolationLevel = IsolationLevel.ReadCommitted },
            TransactionScopeAsyncFlowOption.Enabled);
        await workers.Client.Transactions.EnlistScopeAsync([stock]);
        await SellAsync(stock);
        await (index % 2 == 0 ? stock.CloseAsync() : Task.CompletedTask);
        scope.Complete();
        return true;
    }

    private async Task RunAsync(int size, int requests, Func<NpgsqlConnection, int, Task<bool>> sell)
    {
        await ShopDatabases.RunAsync(shop.Stock, $"CREATE TABLE {_name} AS SELECT 0 AS n");
        using var proxy = await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret", size);
        await using var source = NpgsqlDataSource.Create(
            $"{shop.Stock.ConnectionString}{ShopDatabases.SettingsOf(proxy)};Password=secret;Application Name={_name}");
        var sold = await Task.WhenAll(Enumerable.Range(0, requests).Select(i => Task.Run(async () =>
        {
            await using var stock = await source.OpenConnectionAsync();
            return await sell(stock, i);
        })));

        await Eventually.Is(
            async () => await shop.CountConnectionsAsync(_name, "state <> 'idle'") == 0, "the end of all requests");
        await using var count = shop.Stock.CreateCommand($"SELECT n FROM {_name}");
        Assert.Equal(sold.Count(s => s), await count.ExecuteScalarAsync());
        Assert.Equal(0, await shop.CountPreparedAsync());
    }
}
