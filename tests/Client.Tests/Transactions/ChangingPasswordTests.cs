using System.Data;
using System.Transactions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Logging.Abstractions;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests scopes and workers whose passwords change, and PgBouncer.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ChangingPasswordTests(ShopDatabases shop) : RecipeTest
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Scopes_keep_few_sessions_and_replace_them_only_if_each_login_has_a_new_password(bool isNew)
    {
        var (client, name) = (await ConnectAsync(), Guid.NewGuid().ToString());
        await using var source = SourceOf(
            $"{shop.TextOfPrimary("gk")};Application Name={name}", () => isNew ? Guid.NewGuid().ToString() : "same");
        var closings = 0;
        for (var i = 0; i < 12; i++)
        {
            closings += await TakeAsync(client, source);
        }

        Assert.InRange(await shop.CountConnectionsAsync(name), 1, 8);
        Assert.Equal(isNew, closings > 0);
    }

    [Fact]
    public async Task Scopes_and_worker_continue_after_the_password_of_PgBouncer_has_changed()
    {
        var (client, password) = (await ConnectAsync(), "first");
        using var proxy = await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, password);
        await using var source = SourceOf(TextOf(proxy), () => password);
        await using var worker = new NpgsqlRecoverableDatabase(source);
        await UseAsync();
        await proxy.ChangePasswordAsync(password = "second");
        source.Clear();
        await Assert.ThrowsAnyAsync<NpgsqlException>(() => worker.ListAsync("none", default));
        await UseAsync();

        async Task UseAsync()
        {
            await TakeAsync(client, source);
            Assert.Empty((await worker.ListAsync("none", default)).Branches);
        }
    }

    [Fact]
    public async Task Worker_finishes_the_names_that_Npgsql_gives_behind_PgBouncer()
    {
        using var proxy = await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret");
        await using var source = SourceOf(TextOf(proxy), () => "secret");
        var (client, order) = (await ConnectAsync(), shop.NextOrder());
        var id = await client.EnlistedTransactions.CreateAsync(new());

        // PgBouncer invents the process ids, so half of them are negative.
        var process = 0;
        await Eventually.Is(
            async () =>
            {
                source.Clear();
                await using var connection = await source.OpenConnectionAsync();
                return (process = connection.ProcessID) < 0;
            },
            "a negative process id");
        var branch = FormattableString.Invariant($"{id}/{process}");
        await ShopDatabases.RunAsync(
            source, $"BEGIN; INSERT INTO taken VALUES ({order}); PREPARE TRANSACTION '{branch}'");
        await client.TryMultiAsync(RecordStore.Commit(id, new()));
        await using var worker = new NpgsqlRecoverableDatabase(source);
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        await Eventually.Is(
            async () =>
            {
                await recovery.RecoverAsync(worker, [], default);
                return await shop.CountPreparedAsync() == 0;
            },
            "the commit");
        Assert.Equal((false, true), await shop.FindAsync(order));
    }

    private static NpgsqlDataSource SourceOf(string text, Func<string> password) => new NpgsqlDataSourceBuilder(text)
        .UsePasswordProvider(_ => password(), (_, _) => ValueTask.FromResult(password())).Build();

    private string TextOf(ExternalStoreProcess proxy) => shop.Stock.ConnectionString + ShopDatabases.SettingsOf(proxy);

    /// <summary>Commits a scope whose connection outlives it. Returns how often that connection was closed.</summary>
    private async Task<int> TakeAsync(GrainKeeperClient client, NpgsqlDataSource source)
    {
        var (order, closings) = (shop.NextOrder(), 0);
        await using var stock = source.CreateConnection();
        stock.StateChange += (_, change) => closings += change.CurrentState == ConnectionState.Closed ? 1 : 0;
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([stock]);
            await stock.OpenAsync();
            await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({order})");
            scope.Complete();
        }

        await Eventually.Is(
            async () => await client.EnlistedTransactions.ListAsync().AllAsync(t => t.IsFinished), "the commit");
        Assert.Equal((ConnectionState.Open, (false, true)), (stock.State, await shop.FindAsync(order)));
        return closings;
    }
}
