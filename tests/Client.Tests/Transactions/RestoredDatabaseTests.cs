using System.Transactions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging.Abstractions;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A worker finds a prepared transaction without a record in a real database.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class RestoredDatabaseTests(ShopDatabases shop) : RecipeTest
{
    [Fact]
    public async Task PostgreSQL_keeps_in_doubt_what_it_has_received_from_a_backup_or_as_a_standby()
    {
        var client = await ConnectAsync();
        await using var stock = await shop.Stock.OpenConnectionAsync();
        var (backedUp, streamed) = (await ForgottenIdAsync(client), await ForgottenIdAsync(client));
        await PrepareAsync(stock, backedUp);
        using var server = await ExternalStoreProcess.StartStandbyAsync(
            stock.Port, "max_prepared_transactions=50", "shared_buffers=2MB", "synchronous_standby_names=");
        await using var copy = NpgsqlDataSource.Create(
            $"Host=127.0.0.1;Port={server.Port};Username=gk;Database=stock;Gss Encryption Mode=Disable");
        await PrepareAsync(stock, streamed);
        var position = await new NpgsqlCommand("SELECT pg_current_wal_lsn()::text", stock).ExecuteScalarAsync();
        await using var hasReplayed = copy.CreateCommand($"SELECT pg_last_wal_replay_lsn() >= '{position}'");
        await Eventually.Is(async () => await hasReplayed.ExecuteScalarAsync() is true, "the replay");
        await ShopDatabases.RunAsync(copy, "SELECT pg_promote()");
        await ShopDatabases.RunAsync(stock, $"COMMIT PREPARED '{backedUp}/1'");
        await ShopDatabases.RunAsync(stock, $"COMMIT PREPARED '{streamed}/1'");

        await using var promoted = await copy.OpenConnectionAsync();
        await PrepareAsync(promoted, await ForgottenIdAsync(client));
        await using var worker = new NpgsqlRecoverableDatabase(copy);
        await AssertOnlyInDoubtRemainAsync(client, worker, backedUp, streamed);
    }

    [Fact]
    public async Task MySQL_keeps_in_doubt_what_was_not_prepared_during_the_connection_of_the_worker()
    {
        var client = await ConnectAsync();
        var (restarted, replayed) = (await ForgottenIdAsync(client), await ForgottenIdAsync(client));
        await using var server = await MySqlServer.StartAsync("--innodb-flush-log-at-trx-commit=1");
        await using var worker = new MySqlRecoverableDatabase(server.Stock.CreateConnection());
        await worker.ListAsync(string.Empty, default);

        // The clock of the machine that has prepared it was ahead.
        await PrepareAsync(server, restarted, "009999999999");
        server.Process.Kill();
        await server.Process.StartAgainAsync();
        await worker.ListAsync(string.Empty, default).ContinueWith(_ => 0, TaskScheduler.Default);
        await worker.ListAsync(string.Empty, default);

        await PrepareAsync(server, replayed, $"{DateTimeOffset.UtcNow.AddMinutes(-1).ToUnixTimeSeconds():D12}");
        await PrepareAsync(server, await ForgottenIdAsync(client), null);
        await AssertOnlyInDoubtRemainAsync(client, worker, restarted, replayed);
    }

    [Fact]
    public async Task Rollback_in_MySQL_is_flushed_and_survives_a_crash()
    {
        await using var server = await MySqlServer.StartAsync("--innodb-flush-log-at-trx-commit=1");
        await using var stock = new MySqlConnection(server.TextOf("stock") + ";Pooling=false");
        await stock.OpenAsync();
        var branch = Guid.NewGuid() + "/1";
        var database = await XaDatabase.ReadAsync(stock, default);
        var resource = new MySqlResource(stock, new(stock.ConnectionString), database);
        await resource.BeginAsync(branch, null, default);
        await XaCommands.RunAsync(stock, "INSERT INTO taken VALUES (1)", default);
        await resource.PrepareAsync(branch, default);

        await resource.RollbackAsync(branch, default);
        server.Process.Kill();
        await server.Process.StartAgainAsync();

        Assert.Equal(0, await server.CountUnfinishedAsync("stock"));
        Assert.False(await server.IsTakenAsync(1));

        // MariaDB soon flushes in the background, so a crash is too late to show a missing flush.
        var flushes = await server.CountAsync("SELECT count(*) FROM stock.grainkeeper_commits");
        Assert.Equal(await server.IsMariaDbAsync() ? 1 : 0, flushes);
    }

    [Fact]
    public async Task Commit_in_MySQL_is_not_verified_while_the_server_waits_for_its_replica()
    {
        await using var server = await MySqlServer.StartAsync("--server-id=1", "--log-bin");
        await using var worker = new MySqlRecoverableDatabase(server.Stock.CreateConnection());
        Assert.Null(await worker.VerifyAsync([], default));
        var (install, setting) = await server.IsMariaDbAsync()
            ? ("DO 0", "SET GLOBAL rpl_semi_sync_master_")
            : ("INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'", "SET GLOBAL rpl_semi_sync_source_");
        await server.RunAsync($"{install}; {setting}timeout = 600000; {setting}enabled = 1");

        var error = await Record.ExceptionAsync(() => worker.VerifyAsync([], default));

        Assert.True(error?.IsTransient, $"{error}");
    }

    [Fact]
    public async Task Scope_records_the_xids_of_connections_that_it_was_not_passed()
    {
        var client = await ConnectAsync();
        var (xids, id) = (new List<string>(), default(string));
        await using var named = shop.Stock.CreateConnection();
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await client.Transactions.EnlistScopeAsync([named]);
            id = (await client.EnlistedTransactions.ListAsync().SingleAsync()).Id;
            await using NpgsqlConnection first = shop.Stock.OpenConnection(), second = shop.Stock.OpenConnection();
            foreach (var connection in new[] { first, second })
            {
                var insert = $"INSERT INTO taken VALUES ({shop.NextOrder()}) RETURNING pg_current_xact_id()::text";
                xids.Add((string)(await new NpgsqlCommand(insert, connection).ExecuteScalarAsync())!);
            }

            scope.Complete();
        }

        var record = (await client.EnlistedTransactions.ReadAsync(id, default))!.Record;
        Assert.Equal(xids.Order(), Assert.Single(record.Databases).Xids.Order());
        await Eventually.Is(async () => await shop.CountPreparedAsync(id) == 0, "the commit");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Rollback_is_left_to_a_worker_until_the_synchronous_standby_has_confirmed_it(bool isScope)
    {
        var branch = Guid.NewGuid() + "/1";
        await using var stock = await shop.Stock.OpenConnectionAsync();
        var own = await NpgsqlResource.BeginAsync(stock, await stock.BeginTransactionAsync(), default);
        await ShopDatabases.RunAsync(stock, $"INSERT INTO taken VALUES ({shop.NextOrder()})");
        ITransactionResource resource = isScope ? await NpgsqlScopeResource.CreateAsync(stock, new(), default) : own;
        await shop.SetStandbyAsync("missing");
        try
        {
            using var limit = new CancellationTokenSource();
            var preparing = own.PrepareAsync(branch, limit.Token);
            await Eventually.Is(async () => await shop.CountPreparedAsync(branch) == 1, "the prepared transaction");
            await limit.CancelAsync();
            await Assert.ThrowsAnyAsync<Exception>(() => preparing);

            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => resource.RollbackAsync(branch, default));
            Assert.Equal(StandbyWaitObserver.Explanation, error.Message);
            Assert.Equal(0, await shop.CountPreparedAsync(branch));
        }
        finally
        {
            await shop.SetStandbyAsync("");
        }

        await resource.RollbackAsync(branch, default);
    }

    private static async Task<string> ForgottenIdAsync(GrainKeeperClient client)
    {
        var id = await client.EnlistedTransactions.CreateAsync(new());
        await client.EnlistedTransactions.RemoveAsync(id);
        return id;
    }

    private async Task PrepareAsync(NpgsqlConnection connection, string id) => await ShopDatabases.RunAsync(
        connection, $"BEGIN; INSERT INTO taken VALUES ({shop.NextOrder()}); PREPARE TRANSACTION '{id}/1'");

    private static async Task PrepareAsync(MySqlServer server, string id, string? seconds)
    {
        await using var connection = new MySqlConnection(server.TextOf("stock") + ";Pooling=false");
        await connection.OpenAsync();
        var (database, branch) = (await XaDatabase.ReadAsync(connection, default), id + "/1");
        var insert = database.Insert(seconds is null ? database.NewMarker(branch) : $"{seconds}/{branch}");
        await XaCommands.RunAsync(
            connection, $"XA START {database.XidOf(branch)}; {insert}; {database.Prepare(branch)}", default);
    }

    private async Task AssertOnlyInDoubtRemainAsync(
        GrainKeeperClient client, IRecoverableDatabase database, params string[] doubtful)
    {
        var recovery = new RecoveryWorker(client, Replica.Clock, NullLogger.Instance);
        List<string> prepared = [], listed = [];
        await Eventually.Is(
            async () =>
            {
                await recovery.RecoverAsync(database, [], default);
                prepared = [.. (await database.ListAsync(string.Empty, default)).Branches.Select(b => b.Name[..^2])];
                listed = await client.EnlistedTransactions.ListAsync()
                    .Where(t => t.State == EnlistedTransactionState.InDoubt).Select(t => t.Id).ToListAsync();
                return prepared.TrueForAll(listed.Contains);
            },
            "the worker's decisions");
        Assert.Equal(doubtful.Order(StringComparer.Ordinal), prepared.Order(StringComparer.Ordinal));
        Assert.Equal(doubtful.Order(StringComparer.Ordinal), listed);
    }
}
