using System.Data.Common;
using System.Text.Json;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using MySqlConnector;
using Npgsql;
using NpgsqlTypes;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// Each thing that the drivers and EF Core do at an opening or a closing works in a transaction, or is refused.
/// <see cref="OrdinaryEndpointTests"/> has the connection strings, <c>StateChange</c>, and the interceptors' settings.
/// </summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class JoinedOpeningTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private const string OpenFirst = "Call Database.OpenConnection() first";
    private const string SameSource = "the same data source in all calls";

    [Fact]
    public void Drivers_have_the_hooks()
    {
        using DbConnection postgres = new NpgsqlConnection(), mysql = new MySqlConnection();

        Assert.Equal((null, null), (DriverHooks.Of(postgres).Obstacle, DriverHooks.Of(mysql).Obstacle));
    }

    [Theory]
    [InlineData("No Reset On Close=true")]
    [InlineData("Pooling=false")]
    [InlineData("Pooling=false;No Reset On Close=true")]
    public async Task Initializer_applies_to_each_opening_and_call(string settings)
    {
        await using var service = Create(isMySql: false, continues: true);
        var source = Initialized(service, settings, "a");
        await service.StartAsync(() => source, async database =>
        {
            await database.ExecuteSqlAsync($"SELECT 1");
            return await service.ReadTenantAsync(database);
        });

        await service.ExpectAsync("a", "a");
    }

    [Theory]
    [InlineData("Pooling=true")]
    [InlineData("Pooling=false")]
    public async Task Session_without_an_initializer_is_reset_to_its_connection_string(string settings)
    {
        await using var service = Create(isMySql: false);
        var source = service.Postgres($"{settings};Options=-c app.tenant=a", _ => { });
        await service.StartAsync(() => source, async database =>
        {
            await database.ExecuteSqlAsync($"SET app.tenant = 'b'");
            return await service.ReadTenantAsync(database);
        });

        await service.ExpectAsync("a");
    }

    [Theory]
    [InlineData("Pooling=false", false)]
    [InlineData("Pooling=false", true)]
    [InlineData("Pooling=false;No Reset On Close=true", false)]
    public async Task Unpooled_session_that_cannot_be_reset_has_one_opening_with_an_interceptor(
        string settings, bool staysOpen)
    {
        await using var service = Create(isMySql: false);
        var source = Initialized(service, settings, "a");
        string? tenant = null;
        await service.StartAsync(
            () => source,
            async database =>
            {
                tenant = "b";
                await (staysOpen ? database.OpenConnectionAsync() : Task.CompletedTask);
                var first = await service.ReadTenantAsync(database);
                tenant = null;
                return first + await service.ReadTenantAsync(database);
            },
            new Opened(own => tenant is null ? Task.CompletedTask : own.ExecuteAsync(service.Choose(tenant))));

        await (staysOpen ? service.ExpectAsync("bb") : service.ExpectRefusalAsync("or use a pool", "ba"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Open_branch_refuses_another_data_source_with_the_same_string(bool isMySql)
    {
        await using var service = Create(isMySql, continues: true);
        DbDataSource[] sources = isMySql
            ? [service.MySql(_ => { }), WithCallback(service, () => "b")]
            : [service.Postgres("Pooling=false", _ => { }), Initialized(service, "Pooling=false", "b")];
        await service.StartAsync(() => sources[service.Call], service.ReadTenantAsync);

        await service.ExpectRefusalAsync(SameSource, "none", "b");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Context_that_changes_only_its_data_source_is_refused(bool isMySql)
    {
        await using var service = Create(isMySql);
        var sources = Array.ConvertAll(["a", "b"], (string tenant) => isMySql
            ? WithCallback(service, () => tenant)
            : Initialized(service, "No Reset On Close=true", tenant));
        await service.StartAsync(() => sources[0], async database =>
        {
            var first = await service.ReadTenantAsync(database);
            database.SetDbConnection(sources[1].CreateConnection(), contextOwnsConnection: true);
            return first + await service.ReadTenantAsync(database);
        });

        await service.ExpectRefusalAsync(SameSource, "ab");
    }

    [Fact]
    public async Task Open_branch_continues_after_the_password_in_its_string_has_changed()
    {
        await using var service = Create(isMySql: false, continues: true);
        await service.StartAsync(() => $"{service.Text};Password=secret{service.Call}", service.ReadTenantAsync);

        await service.ExpectAsync("none", "none");
    }

    [Fact]
    public async Task Mappings_of_the_data_source_apply()
    {
        await using var service = Create(isMySql: false);
        var source = service.Postgres(string.Empty, builder => builder.EnableDynamicJson()
            .ConfigureJsonOptions(new() { PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseUpper }));
        await service.StartAsync(() => source, database => database.SqlQueryRaw<string>(
            "SELECT @line::text AS \"Value\"",
            new NpgsqlParameter("line", NpgsqlDbType.Json) { Value = new CartLine { Item = "tea" } }).SingleAsync());

        await service.ExpectAsync("""{"CART":0,"ITEM":"tea","N":0}""");
    }

    [Fact]
    public async Task Callback_for_the_password_of_a_connection_applies()
    {
        await using var service = Create(isMySql: true);
        await shop.MySql.RunAsync("CREATE USER 'guarded'@'localhost' IDENTIFIED BY 'secret'");
        await shop.MySql.RunAsync("GRANT ALL ON stock.* TO 'guarded'@'localhost'");
        await service.StartAsync(
            () => $"{service.Text};User ID=guarded;Pooling=false;AllowPublicKeyRetrieval=true",
            service.ReadTenantAsync,
            new Created(own => ((MySqlConnection)own).ProvidePasswordCallback = _ => "secret"));

        await service.ExpectAsync("none");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Data_source_with_a_callback_for_openings_has_one_opening(bool staysOpen)
    {
        await using var service = Create(isMySql: true);
        var tenant = string.Empty;
        var source = WithCallback(service, () => tenant);
        await service.StartAsync(() => source, async database =>
        {
            tenant = "a";
            await (staysOpen ? database.OpenConnectionAsync() : Task.CompletedTask);
            var first = await service.ReadTenantAsync(database);
            tenant = "b";
            return first + await service.ReadTenantAsync(database);
        });

        await (staysOpen ? service.ExpectAsync("aa") : service.ExpectRefusalAsync("UseConnectionOpenedCallback", "ab"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Provider_that_sets_its_mode_at_each_opening_has_one_opening(bool staysOpen)
    {
        await using var service = Create(isMySql: true);
        await service.StartAsync(
            options => options.UseMySql(service.Text, service.Version, mysql => mysql.DisableBackslashEscaping()),
            async database =>
            {
                await (staysOpen ? database.OpenConnectionAsync() : Task.CompletedTask);
                await database.ExecuteSqlAsync($"DO 1");
                return await database.SqlQuery<string>($@"SELECT 'a\b' AS Value").SingleAsync();
            });

        await (staysOpen ? service.ExpectAsync(@"a\b") : service.ExpectRefusalAsync(OpenFirst, @"a\b"));
    }

    [Theory]
    [InlineData(false, "created")]
    [InlineData(true, "created")]
    [InlineData(false, "opening")]
    [InlineData(false, "opened")]
    [InlineData(true, "opened")]
    [InlineData(false, "taken")]
    public async Task Handler_gets_each_message_of_its_own_call_once(bool isMySql, string place)
    {
        await using var service = Create(isMySql, continues: true);
        var warn = isMySql ? "DO 1 / 0" : "DO $$ BEGIN RAISE WARNING 'low stock'; END $$";
        var count = 0;
        await service.StartAsync(
            () => service.Text,
            async database =>
            {
                count = 0;
                await database.ExecuteSqlRawAsync(warn);
                var taken = database.GetDbConnection();
                Subscribe(place == "taken" ? taken : null, adds: true);
                await database.ExecuteSqlRawAsync(warn);
                await taken.ExecuteAsync(warn);
                await database.ExecuteSqlRawAsync(warn);
                return $"{count}";
            },
            place switch
            {
                "created" => [new Created(own => Subscribe(own, adds: true))],
                "taken" => [],
                _ => [new Subscriber(place == "opening", Subscribe)],
            });

        var expected = place == "created" ? "4" : "3";
        await service.ExpectAsync(expected, expected);

        void Subscribe(DbConnection? connection, bool adds)
        {
            (connection as NpgsqlConnection)?.Notice += adds ? Count : null;
            (connection as NpgsqlConnection)?.Notice -= adds ? null : Count;
            (connection as MySqlConnection)?.InfoMessage += adds ? Count : null;
            (connection as MySqlConnection)?.InfoMessage -= adds ? null : Count;
        }

        void Count(object sender, EventArgs message) => count++;
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Interceptors_see_the_same_steps_and_commands_keep_their_timeout(bool isMySql)
    {
        await using var service = Create(isMySql);
        var steps = new Steps();
        await service.StartAsync(
            () => service.Text,
            async database =>
            {
                steps.Seen.Clear();
                database.SetCommandTimeout(77);
                await service.ReadTenantAsync(database);
                await service.ReadTenantAsync(database);
                return string.Join(' ', steps.Seen);
            },
            steps,
            new HotelInterceptors.BeforeCommand(command => steps.NoteAsync($"{command.CommandTimeout}")));

        await service.ExpectAsync("Closed Open 77 Open Closed Closed Open 77 Open Closed");
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Interceptor_that_has_failed_runs_again_before_the_next_statement(bool isCancelled, bool blocks)
    {
        await using var service = Create(isMySql: false);
        Exception? failure = isCancelled ? new OperationCanceledException() : new InvalidDataException();
        await service.StartAsync(
            () => service.Text,
            async database =>
            {
                await Assert.ThrowsAnyAsync<SystemException>(
                    () => blocks ? Task.Run(database.OpenConnection) : database.OpenConnectionAsync());
                failure = null;
                return await service.ReadTenantAsync(database);
            },
            new Opened(own => failure is null ? own.ExecuteAsync(service.Choose("a")) : throw failure));

        Assert.Equal(["a"], await service.CallJoinedAsync(1));
    }

    [Fact]
    public async Task Temporary_failure_of_an_opening_fails_the_call_although_the_endpoint_catches_it()
    {
        await using var service = Create(isMySql: false);
        var lost = new NpgsqlException("lost", new IOException());
        var source = service.Postgres(
            string.Empty, builder => builder.UsePhysicalConnectionInitializer(_ => throw lost, _ => throw lost));
        await service.StartAsync(
            () => source, async database => $"{await Record.ExceptionAsync(() => database.OpenConnectionAsync())}");

        Assert.True((await Assert.ThrowsAsync<HttpRequestException>(() => service.CallJoinedAsync(1))).IsTransient);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Handler_of_StateChange_is_refused_before_the_first_opening_and_after_the_last(bool isEarly)
    {
        await using var service = Create(isMySql: false);
        await service.StartAsync(
            () => service.Text,
            async database =>
            {
                var tenant = await service.ReadTenantAsync(database);
                Subscribe(isEarly ? null : database.GetDbConnection());
                return tenant;
            },
            new Created(own => Subscribe(isEarly ? own : null)));

        await service.ExpectRefusalAsync("Use an interceptor of ConnectionOpened", "none");

        static void Subscribe(DbConnection? connection) => connection?.StateChange += (_, _) => { };
    }

    [Fact]
    public async Task Interceptor_that_suppresses_the_closing_is_refused()
    {
        await using var service = Create(isMySql: false);
        await service.StartAsync(
            () => service.Text,
            async database =>
            {
                await database.ExecuteSqlRawAsync(service.Choose("a"));
                return await service.ReadTenantAsync(database);
            },
            new KeepsOpen());

        await service.ExpectRefusalAsync("Call Database.OpenConnection() instead", "a");
    }

    [Fact]
    public async Task Interceptor_that_opens_the_connection_itself_is_refused()
    {
        await using var service = Create(isMySql: false);
        await service.StartAsync(() => service.Text, service.ReadTenantAsync, new OpensItself());

        await service.ExpectRefusalAsync("Let EF Core open it", "none");
    }

    private static DbDataSource Initialized(ConfiguredService service, string settings, string tenant) =>
        service.Postgres(settings, builder => builder.UsePhysicalConnectionInitializer(
            own => own.Execute(service.Choose(tenant)), own => own.ExecuteAsync(service.Choose(tenant))));

    private static DbDataSource WithCallback(ConfiguredService service, Func<string> tenant) =>
        service.MySql(builder => builder.UseConnectionOpenedCallback(
            async (opened, _) => await opened.Connection.ExecuteAsync(service.Choose(tenant()))));

    private ConfiguredService Create(bool isMySql, bool continues = false) =>
        new(shop, server, isMySql) { Options = new() { Continues = continues } };

    private sealed class Created(Action<DbConnection> step) : DbConnectionInterceptor
    {
        public override DbConnection ConnectionCreated(ConnectionCreatedEventData eventData, DbConnection result)
        {
            step(result);
            return result;
        }
    }

    private sealed class Opened(Func<DbConnection, Task> step) : DbConnectionInterceptor
    {
        public override void ConnectionOpened(DbConnection connection, ConnectionEndEventData eventData) =>
            step(connection).GetAwaiter().GetResult();

        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default) =>
            step(connection);
    }

    /// <summary>Adds a handler before or after each opening, and removes it after the closing.</summary>
    private sealed class Subscriber(bool isEarly, Action<DbConnection?, bool> subscribe) : DbConnectionInterceptor
    {
        public override ValueTask<InterceptionResult> ConnectionOpeningAsync(
            DbConnection connection,
            ConnectionEventData eventData,
            InterceptionResult result,
            CancellationToken cancellationToken = default)
        {
            subscribe(isEarly ? connection : null, true);
            return new(result);
        }

        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default)
        {
            subscribe(isEarly ? null : connection, true);
            return Task.CompletedTask;
        }

        public override Task ConnectionClosedAsync(DbConnection connection, ConnectionEndEventData eventData)
        {
            subscribe(connection, false);
            return Task.CompletedTask;
        }
    }

    /// <summary>Notes the state of the connection before and after each opening and closing.</summary>
    private sealed class Steps : DbConnectionInterceptor
    {
        public List<string> Seen { get; } = [];

        public Task NoteAsync(string step)
        {
            Seen.Add(step);
            return Task.CompletedTask;
        }

        public override async ValueTask<InterceptionResult> ConnectionOpeningAsync(
            DbConnection connection,
            ConnectionEventData eventData,
            InterceptionResult result,
            CancellationToken cancellationToken = default)
        {
            await NoteAsync($"{connection.State}");
            return result;
        }

        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default) =>
            NoteAsync($"{connection.State}");

        public override async ValueTask<InterceptionResult> ConnectionClosingAsync(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            await NoteAsync($"{connection.State}");
            return result;
        }

        public override Task ConnectionClosedAsync(DbConnection connection, ConnectionEndEventData eventData) =>
            NoteAsync($"{connection.State}");
    }

    private sealed class KeepsOpen : DbConnectionInterceptor
    {
        public override ValueTask<InterceptionResult> ConnectionClosingAsync(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result) =>
            new(InterceptionResult.Suppress());
    }

    private sealed class OpensItself : DbConnectionInterceptor
    {
        public override async ValueTask<InterceptionResult> ConnectionOpeningAsync(
            DbConnection connection,
            ConnectionEventData eventData,
            InterceptionResult result,
            CancellationToken cancellationToken = default)
        {
            await connection.OpenAsync(cancellationToken);
            return InterceptionResult.Suppress();
        }
    }
}
