using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Outages and failovers of PostgreSQL, with one host, with several, and behind PgBouncer.</summary>
[Trait("Tier", "Full")]
public sealed class PostgresOutageTests(PostgresOutageTests.Servers servers, GrainKeeperTestServer keeper)
    : IClassFixture<PostgresOutageTests.Servers>, IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private const string Primary = ";Target Session Attributes=primary";
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync() => _client = await keeper.ConnectAsync();

    public Task DisposeAsync() => _client.DisposeAsync().AsTask();

    [Theory]
    [InlineData("down", "")]
    [InlineData("standby", "")]
    [InlineData("down,down", Primary)]
    [InlineData("down,standby", Primary)]
    [InlineData("unnamed,standby", Primary + ";Load Balance Hosts=true")]
    [InlineData("standby,standby", ";Target Session Attributes=read-write")]
    [InlineData("down,standby", ";Target Session Attributes=prefer-primary")]
    [InlineData("primary", ";Options=-c default_transaction_read_only=on")]
    [InlineData("pooler", ";Username=pooled;Password=right;Database=down")]
    [InlineData("pooler,down", Primary + ";Username=pooled;Password=right;Database=down")]
    public async Task Missing_primary_is_transient_for_every_use(string hosts, string settings)
    {
        await using var source = NpgsqlDataSource.Create(servers.TextOf(hosts, settings));

        var errors = await _client.FailAsync(source);

        Assert.All(errors, e => Assert.True(e.Value?.IsTransient, $"{e.Key}: {e.Value}"));
        Assert.All(errors.Where(e => e.Key < DatabaseUse.Enlist), e => Assert.True(e.Value!.IsNotApplied));
    }

    [Theory]
    [InlineData("primary", ";Database=missing")]
    [InlineData("down,primary", Primary + ";Database=missing")]
    [InlineData("primary,down", Primary + ";Username=guarded;Password=wrong")]
    [InlineData("down,primary", Primary + ";Username=guarded")]
    [InlineData("patient", ";Username=pooled;Password=wrong")]
    [InlineData("down,patient", Primary + ";Username=pooled;Password=wrong")]
    [InlineData("patient", ";Username=pooled;Password=right;Database=unlisted")]
    public async Task Refused_login_is_permanent_for_every_use(string hosts, string settings)
    {
        await using var source = NpgsqlDataSource.Create(servers.TextOf(hosts, settings));

        var errors = await _client.FailAsync(source);

        Assert.All(errors, e => Assert.True(e.Value is NpgsqlException && !e.Value.IsTransient, $"{e}"));
    }

    [Theory]
    [InlineData(TargetSessionAttributes.Primary, false)]
    [InlineData(TargetSessionAttributes.Primary, true)]
    [InlineData(TargetSessionAttributes.ReadWrite, false)]
    [InlineData(TargetSessionAttributes.PreferPrimary, false)]
    public async Task Every_use_reaches_the_primary_that_the_code_selects(TargetSessionAttributes target, bool balances)
    {
        await using var hosts = new NpgsqlDataSourceBuilder(
            servers.TextOf("standby,primary", $";Load Balance Hosts={balances}")).BuildMultiHost();

        foreach (var use in Enum.GetValues<DatabaseUse>().Append(DatabaseUse.Scope))
        {
            var row = await _client.InsertAsync(use, hosts.WithTargetSession(target), attempts: 1);
            await AssertStoredAsync(servers.Primary, row);
        }
    }

    [Fact]
    public async Task Scope_skips_a_read_only_primary_if_the_code_does()
    {
        using var fenced = await Servers.StartAsync("default_transaction_read_only=on");
        await using var hosts = new NpgsqlDataSourceBuilder(servers.TextOf($"{fenced.Port},primary")).BuildMultiHost();

        var row = await _client.InsertAsync(
            DatabaseUse.Scope, hosts.WithTargetSession(TargetSessionAttributes.ReadWrite));

        await AssertStoredAsync(servers.Primary, row);
    }

    [Fact]
    public async Task Calls_and_a_leader_outlast_a_failover_and_commit_once()
    {
        using var first = await Servers.StartAsync();
        await Servers.CreateTablesAsync(first);
        using var second = await ExternalStoreProcess.StartStandbyAsync(first.Port, Servers.Settings);
        await using var source = NpgsqlDataSource.Create(
            servers.TextOf($"{first.Port},{second.Port}", Primary + ";Host Recheck Seconds=1"));
        var failures = 0;
        await using var leader = await keeper.ConnectAsync(
            o => o with { CallbackFailed = _ => Interlocked.Increment(ref failures) });
        using var stop = new CancellationTokenSource();
        first.Kill();

        var calls = Task.WhenAll(DatabaseUsers.WithoutScopes[..4].Select(use => _client.InsertAsync(use, source, 100)));
        var leading = new LeaderElection(leader, "/leader").RunAsync("one"u8.ToArray(), LeadAsync, stop.Token);
        await Eventually.Is(() => Volatile.Read(ref failures) >= 2 || leading.IsCompleted, "the leader's failures");
        await Servers.RunAsync(second, "SELECT pg_promote()");

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => leading);
        foreach (var row in (await calls).Append(-1))
        {
            await AssertStoredAsync(second, row);
        }

        async Task LeadAsync(Holding held, CancellationToken end)
        {
            await using var connection = await source.OpenConnectionAsync(end);
            await held.ClaimAsync(connection, end);
            await using var transaction = await held.BeginTransactionAsync(connection, end);
            await connection.ExecuteAsync("INSERT INTO taken VALUES (-1)");
            await held.CommitAsync(transaction, end);
            await stop.CancelAsync();
        }
    }

    [Fact]
    public async Task Wrong_password_ends_the_candidacy_of_a_leader()
    {
        await using var connection = new NpgsqlConnection(
            servers.TextOf("down,primary", Primary + ";Username=guarded;Password=wrong"));

        await Assert.ThrowsAsync<NpgsqlException>(() => new LeaderElection(_client, "/refused")
            .RunAsync("one"u8.ToArray(), (held, end) => held.ClaimAsync(connection, end), default)
            .WaitAsync(TimeSpan.FromSeconds(60)));
    }

    [Fact]
    public async Task Scope_commits_at_once_after_the_primary_has_ended_its_separate_sessions()
    {
        var name = Guid.NewGuid().ToString();
        await using var source = NpgsqlDataSource.Create(
            servers.TextOf("standby,primary", $"{Primary};Application Name={name};Host Recheck Seconds=600"));
        await using var connection = source.CreateConnection();
        var separate = new SeparateConnections(connection, ScopeSettings.Of(connection).OfObservers);
        await (await separate.OpenAsync(default)).DisposeAsync();
        await Servers.RunAsync(
            servers.Primary,
            $"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = '{name}'");

        await AssertStoredAsync(servers.Primary, await _client.InsertAsync(DatabaseUse.Scope, source));
    }

    [Fact]
    public async Task Commit_after_a_keepalive_has_found_the_connection_broken_is_transient()
    {
        await using var connection = new NpgsqlConnection(servers.TextOf("primary", ";Keepalive=1"));
        await using var transaction = await _client.Transactions.BeginAsync();
        await transaction.EnlistAsync(connection);
        await Servers.RunAsync(servers.Primary, $"SELECT pg_terminate_backend({connection.ProcessID})");
        await Eventually.Is(() => connection.State == System.Data.ConnectionState.Closed, "the keepalive");

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => transaction.CommitOrThrowAsync());

        Assert.Equal((true, true), (error.IsTransient, error.IsNotApplied));
    }

    [Fact]
    public async Task Work_is_repeated_after_a_keepalive_has_found_the_connection_broken()
    {
        await using var connection = new NpgsqlConnection(servers.TextOf("primary", ";Keepalive=1"));
        var attempts = 0;

        await _client.Transactions.RunAsync(connection, async (_, token) =>
        {
            if (++attempts == 1)
            {
                using var separately = TransactionWork.Separately();
                await Servers.RunAsync(servers.Primary, $"SELECT pg_terminate_backend({connection.ProcessID})");
                await Eventually.Is(() => connection.State == System.Data.ConnectionState.Closed, "the keepalive");
            }

            await new NpgsqlCommand("SELECT 1", connection).ExecuteNonQueryAsync(token);
        });

        Assert.Equal(2, attempts);
    }

    [Fact]
    public async Task Worker_skips_a_read_only_primary_if_the_program_does()
    {
        using var fenced = await Servers.StartAsync("default_transaction_read_only=on");
        await using var hosts = NpgsqlDataSource.Create(
            servers.TextOf($"{fenced.Port},primary", ";Target Session Attributes=read-write"));
        await using var primary = NpgsqlDataSource.Create(servers.TextOf("primary"));
        await using NpgsqlRecoverableDatabase worker = new(hosts), direct = new(primary);

        var found = await worker.ListAsync("none", default);

        Assert.Equal((await direct.ListAsync("none", default)).Server, found.Server);
    }

    [Fact]
    public async Task Worker_does_not_take_an_outage_behind_PgBouncer_for_a_wrong_password()
    {
        var text = servers.TextOf("pooler", ";Username=pooled;Password=right;Database=down;Application Name=worker");
        await using var connection = new NpgsqlConnection(text);
        var separate = new SeparateConnections(connection, new NpgsqlConnectionStringBuilder(text) { Pooling = false });

        await Assert.ThrowsAsync<PostgresException>(() => separate.OpenAsync(default));

        Assert.False(separate.UsesOriginal);
    }

    [Theory]
    [InlineData("primary")]
    [InlineData("standby,primary")]
    public async Task Scope_and_worker_follow_a_periodic_password(string hosts)
    {
        var password = "right";
        await Servers.RunAsync(servers.Primary, $"ALTER ROLE guarded PASSWORD '{password}'");
        var (text, period) = (servers.TextOf(hosts, ";Username=guarded"), TimeSpan.FromMilliseconds(20));
        await using var source = new NpgsqlDataSourceBuilder(text + (hosts == "primary" ? string.Empty : Primary))
            .UsePeriodicPasswordProvider((_, _) => new(Volatile.Read(ref password)), period, period).Build();
        await using var worker = new NpgsqlRecoverableDatabase(source);
        await Eventually.Is(WorksAsync, "the first password");

        Volatile.Write(ref password, Guid.NewGuid().ToString());
        await Servers.RunAsync(
            servers.Primary,
            $"ALTER ROLE guarded PASSWORD '{password}'; "
                + "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'guarded'");
        source.Clear();

        await Eventually.Is(WorksAsync, "the second password");

        async Task<bool> WorksAsync() => await Record.ExceptionAsync(async () =>
        {
            await worker.ListAsync("none", default);
            await AssertStoredAsync(servers.Primary, await _client.InsertAsync(DatabaseUse.Scope, source));
        }) is null;
    }

    private static async Task AssertStoredAsync(ExternalStoreProcess server, int row) => await Eventually.Is(
        async () => await Servers.RunAsync(server, $"SELECT count(*) FROM taken WHERE id = {row}") is 1L, $"row {row}");

    /// <summary>A primary, its standby, and PgBouncer, whose database <c>down</c> has no running server.</summary>
    public sealed class Servers : IAsyncLifetime
    {
        private readonly int _down = LoopbackPorts.Take();
        private ExternalStoreProcess _standby = null!;
        private ExternalStoreProcess _pooler = null!;

        /// <summary>Has no short limit for logins, which on a busy machine would precede a refusal.</summary>
        private ExternalStoreProcess _patient = null!;

        internal static string[] Settings { get; } = ["max_prepared_transactions=50", "shared_buffers=2MB"];

        internal ExternalStoreProcess Primary { get; private set; } = null!;

        public async Task InitializeAsync()
        {
            Primary = await StartAsync();
            await CreateTablesAsync(Primary);
            await RunAsync(
                Primary,
                "CREATE ROLE guarded SUPERUSER LOGIN PASSWORD 'right'; "
                    + "COPY (VALUES ('host all guarded all scram-sha-256'), ('host all all all trust'), "
                    + $"('host replication all all trust')) TO '{await RunAsync(Primary, "SHOW hba_file")}'");
            await RunAsync(Primary, "SELECT pg_reload_conf()");
            _standby = await ExternalStoreProcess.StartStandbyAsync(Primary.Port, Settings);
            _pooler = await ExternalStoreProcess.StartPgBouncerAsync(
                $"postgres = host=127.0.0.1 port={Primary.Port} user=gk\ndown = host=127.0.0.1 port={_down} user=gk",
                "right",
                "client_login_timeout = 0.2");
            _patient = await ExternalStoreProcess.StartPgBouncerAsync(
                $"postgres = host=127.0.0.1 port={Primary.Port} user=gk", "right", "client_login_timeout = 60");
        }

        public Task DisposeAsync()
        {
            _pooler.Dispose();
            _patient.Dispose();
            _standby.Dispose();
            Primary.Dispose();
            return Task.CompletedTask;
        }

        internal static Task<ExternalStoreProcess> StartAsync(params string[] more) =>
            ExternalStoreProcess.StartPostgresAsync([.. Settings, .. more]);

        internal static async Task CreateTablesAsync(ExternalStoreProcess server)
        {
            await using var connection = Connect(server);
            await connection.CreateLockTableAsync();
            await connection.ExecuteAsync("CREATE TABLE taken (id int)");
        }

        internal static async Task<object?> RunAsync(ExternalStoreProcess server, string statement)
        {
            await using var connection = Connect(server);
            return await connection.ExecuteScalarAsync(statement);
        }

        /// <summary>Returns a connection string for hosts, which are given by their roles or ports.</summary>
        // If the pooler's short login timeout ends during the negotiation of TLS, Npgsql reports a possible attack.
        internal string TextOf(string hosts, string settings = "") =>
            $"Host={string.Join(',', hosts.Split(',').Select(AddressOf))};Username=gk;Database=postgres;"
            + (hosts.Contains("pooler", StringComparison.Ordinal) ? "SSL Mode=Disable;" : string.Empty)
            + $"Gss Encryption Mode=Disable;No Reset On Close=true{settings}";

        private static NpgsqlConnection Connect(ExternalStoreProcess server) => new(
            $"Host=127.0.0.1:{server.Port};Username=gk;Database=postgres;Pooling=false;Gss Encryption Mode=Disable");

        private string AddressOf(string host) => host switch
        {
            "primary" => $"127.0.0.1:{Primary.Port}",
            "standby" => $"127.0.0.1:{_standby.Port}",
            "pooler" => $"127.0.0.1:{_pooler.Port}",
            "patient" => $"127.0.0.1:{_patient.Port}",
            "down" => $"127.0.0.1:{_down}",

            // The label is too long for DNS, so the resolver fails without a query.
            "unnamed" => new string('x', 70) + ".invalid",
            _ => $"127.0.0.1:{host}",
        };
    }
}
