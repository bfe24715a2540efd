using System.Data;
using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A work sees the settings and failures of its statements, however the program has set up tracing.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class JoinedStatementTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private const string OpenBefore = "Call Database.OpenConnection() before it";

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Literal_that_looks_like_a_setting_is_admitted(bool isMySql)
    {
        await using var service = new ConfiguredService(shop, server, isMySql);
        await service.StartAsync(() => service.Text, async database =>
        {
            await database.ExecuteSqlAsync($"SELECT 'paid; set aside'");
            var note = await database.GetDbConnection().QuerySingleAsync<string>("SELECT 'paid; set aside'");
            return $"{note} {await service.ReadTenantAsync(database)}";
        });

        await service.ExpectAsync("paid; set aside none");
    }

    [Theory]
    [InlineData("/*!40014 SET @tenant = 'a' */")]
    [InlineData("SET autocommit = 1, @tenant = 'a'")]
    public async Task Opening_after_a_disguised_setting_is_refused(string sql)
    {
        await using var service = new ConfiguredService(shop, server, isMySql: true);
        await service.StartAsync(() => service.Text, async database =>
        {
            await database.ExecuteSqlRawAsync(sql);
            return await service.ReadTenantAsync(database);
        });

        await service.ExpectRefusalAsync("undo in ConnectionClosing", "none");
    }

    [Theory]
    [InlineData("db.query.text")]
    [InlineData("db.npgsql.connection_id")]
    public async Task Opening_after_a_setting_whose_trace_lacks_a_tag_is_refused(string tag)
    {
        await using var service = new ConfiguredService(shop, server, isMySql: false);
        var source = Without(service, tag, string.Empty);
        await service.StartAsync(() => source, async database =>
        {
            await database.GetDbConnection().ExecuteAsync(service.Choose("a"));
            return await service.ReadTenantAsync(database);
        });

        await service.ExpectRefusalAsync(OpenBefore, "none");
    }

    [Theory]
    [InlineData(MySqlConnectorSemanticConventionsKinds.Experimental)]
    [InlineData(MySqlConnectorSemanticConventionsKinds.Stable)]
    public async Task Procedure_is_no_setting_in_either_kind_of_traces(MySqlConnectorSemanticConventionsKinds kind)
    {
        await using var service = new ConfiguredService(shop, server, isMySql: true);
        await shop.MySql.RunAsync($"CREATE PROCEDURE stock.idle{kind}() DO 1");
        var source = service.MySql(builder => builder.ConfigureTracing(o => o.WithSemanticConventionsKinds(kind)));
        await service.StartAsync(() => source, async database =>
        {
            await database.GetDbConnection().ExecuteAsync($"idle{kind}", commandType: CommandType.StoredProcedure);
            return await service.ReadTenantAsync(database);
        });

        await service.ExpectAsync("none");
    }

    [Fact]
    public async Task Commands_of_the_context_need_no_text_in_their_traces()
    {
        await using var service = new ConfiguredService(shop, server, isMySql: false);
        var source = Without(service, "db.query.text", "No Reset On Close=true");
        await service.StartAsync(() => source, async database =>
        {
            await database.ExecuteSqlAsync($"SELECT 1");
            return await service.ReadTenantAsync(database) + await service.ReadTenantAsync(database);
        });

        await service.ExpectAsync("nonenone");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Batch_of_MySQL_needs_a_connection_that_stays_open(bool staysOpen)
    {
        await using var service = new ConfiguredService(shop, server, isMySql: true);
        await service.StartAsync(() => service.Text, async database =>
        {
            await (staysOpen ? database.OpenConnectionAsync() : Task.CompletedTask);
            var connection = (MySqlConnection)database.GetDbConnection();
            var wasClosed = connection.State == ConnectionState.Closed;
            await (wasClosed ? connection.OpenAsync() : Task.CompletedTask);
            await using var batch = new MySqlBatch(connection);
            batch.BatchCommands.Add(new MySqlBatchCommand(service.Choose("a")));
            await batch.ExecuteNonQueryAsync();
            await (wasClosed ? connection.CloseAsync() : Task.CompletedTask);
            return await service.ReadTenantAsync(database);
        });

        await (staysOpen ? service.ExpectAsync("a") : service.ExpectRefusalAsync(OpenBefore, "none"));
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Renamed_copy_is_admitted_only_on_the_enlisted_connection(bool isOwn, bool whileReading)
    {
        await using var service = new ConfiguredService(shop, server, isMySql: false);
        var source = service.Postgres(string.Empty, builder => builder.ConfigureTracing(tracing => tracing
            .ConfigureCopyOperationSpanNameProvider(_ => "export")
            .ConfigureCommandSpanNameProvider(_ => isOwn ? null : "COPY rows")));
        await service.StartAsync(() => source, async database =>
        {
            await database.OpenConnectionAsync();
            await using var own = await source.OpenConnectionAsync();
            var enlisted = database.GetDbConnection();
            string? line;
            await using (whileReading ? await enlisted.ExecuteReaderAsync("SELECT 1") : null)
            {
                using var lines = await ((NpgsqlConnection)(isOwn ? own : enlisted))
                    .BeginTextExportAsync("COPY (SELECT 'tea') TO STDOUT");
                line = (await lines.ReadToEndAsync()).Trim();
            }

            return $"{line} {await service.ReadTenantAsync(database)}";
        });

        await (isOwn
            ? service.ExpectRefusalAsync("on another connection", "tea none")
            : service.ExpectAsync("tea none"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Caught_lock_timeout_after_the_first_row_of_a_raw_query_fails_the_call(bool isMySql)
    {
        await using var service = new ConfiguredService(shop, server, isMySql);
        service.Options = new() { LockWait = TimeSpan.FromMilliseconds(50) };
        var (free, locked) = (shop.NextOrder(), shop.NextOrder());
        await service.StartAsync(() => service.Text, database => TryAsync(database, () => database.GetDbConnection()
            .QueryAsync($"SELECT id FROM taken WHERE id BETWEEN {free} AND {locked} ORDER BY id FOR UPDATE")));
        await using var holder = await LockAsync(service, free, locked);

        var error = await Assert.ThrowsAsync<HttpRequestException>(() => service.CallJoinedAsync(1));

        Assert.Equal(JoinFailure.LockWait, Assert.IsType<JoinFailedException>(error.InnerException).Reason);
    }

    [Theory]
    [InlineData("40P01")]
    [InlineData("40001")]
    public async Task Caught_conflict_of_a_raw_command_fails_the_call(string code)
    {
        await using var service = new ConfiguredService(shop, server, isMySql: false);
        await service.StartAsync(() => service.Text, database =>
            TryAsync(database, () => database.GetDbConnection().ExecuteAsync(Raise(code))));

        var error = await Assert.ThrowsAsync<HttpRequestException>(() => service.CallJoinedAsync(1));

        Assert.Equal(JoinFailure.Temporary, Assert.IsType<JoinFailedException>(error.InnerException).Reason);
    }

    [Fact]
    public async Task Conflict_after_the_endpoint_has_ended_its_transaction_asks_for_no_repetition()
    {
        await using var service = new ConfiguredService(shop, server, isMySql: false);
        var sql = $"ROLLBACK; {Raise("40P01")}";
        await service.StartAsync(() => service.Text, async database => $"{await database.ExecuteSqlRawAsync(sql)}");

        Assert.Matches("^500 .*its rows may be committed", Assert.Single(await service.CallJoinedAsync(1)));
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Endpoint_may_catch_the_error_of_NOWAIT(bool isMySql, bool isRaw)
    {
        await using var service = new ConfiguredService(shop, server, isMySql);
        service.Options = new() { LockWait = TimeSpan.FromSeconds(25) };
        var (free, locked) = (shop.NextOrder(), shop.NextOrder());
        var query = $"SELECT id FROM taken WHERE id = {locked} FOR UPDATE NOWAIT";
        await service.StartAsync(() => service.Text, database => TryAsync(database, () =>
            isRaw ? database.GetDbConnection().ExecuteAsync(query) : database.ExecuteSqlRawAsync(query)));
        await using var holder = await LockAsync(service, free, locked);

        await service.ExpectAsync("busy");
    }

    [Fact]
    public async Task Lock_timeout_of_a_separate_step_may_be_caught_in_the_work()
    {
        await using var service = new ConfiguredService(shop, server, isMySql: false);
        var (free, locked) = (shop.NextOrder(), shop.NextOrder());
        await service.StartAsync(() => service.Text, database => TryAsync(database, async () =>
        {
            await database.GetDbConnection().ExecuteAsync("SELECT 1");
            await DeleteSeparatelyAsync();
        }));
        await using var holder = await LockAsync(service, free, locked);

        await service.ExpectAsync("busy");

        async Task DeleteSeparatelyAsync()
        {
            using var separately = TransactionWork.Separately();
            await ShopDatabases.RunAsync(
                shop.Stock, $"SET LOCAL lock_timeout = 1; DELETE FROM taken WHERE id = {locked}");
        }
    }

    private static string Raise(string code) => $"DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '{code}'; END $$";

    private static DbDataSource Without(ConfiguredService service, string tag, string settings) =>
        service.Postgres(settings, builder => builder.ConfigureTracing(
            tracing => tracing.ConfigureCommandEnrichmentCallback((trace, _) => trace.SetTag(tag, null))));

    /// <summary>Runs a step in a transaction of the context, and catches the database's error.</summary>
    private static async Task<string> TryAsync(DatabaseFacade database, Func<Task> step)
    {
        await using var own = await database.BeginTransactionAsync();
        try
        {
            await step();
            return "free";
        }
        catch (DbException)
        {
            return "busy";
        }
    }

    /// <summary>Adds two rows, and returns a connection that has locked the second.</summary>
    private static async Task<DbConnection> LockAsync(ConfiguredService service, int free, int locked)
    {
        var holder = await service.Database.OpenConnectionAsync();
        await holder.ExecuteAsync($"INSERT INTO taken VALUES ({free}), ({locked})");
        var own = await holder.BeginTransactionAsync();
        await holder.ExecuteAsync($"SELECT id FROM taken WHERE id = {locked} FOR UPDATE", transaction: own);
        return holder;
    }
}
