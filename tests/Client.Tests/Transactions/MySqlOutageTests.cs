using System.Data.Common;
using System.Net;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using MySqlConnector;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Outages and failovers of MariaDB or MySQL, with one host and with several.</summary>
[Trait("Tier", "Full")]
public sealed class MySqlOutageTests(MySqlOutageTests.Servers servers, GrainKeeperTestServer keeper)
    : IClassFixture<MySqlOutageTests.Servers>, IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    // All hosts of a connection string have one port.
    private const string Primary = "127.0.0.1";
    private const string Replica = "127.0.0.2";
    private const string Down = "127.0.0.3";
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync() => _client = await keeper.ConnectAsync();

    public Task DisposeAsync() => _client.DisposeAsync().AsTask();

    [Theory]
    [InlineData(Down)]
    [InlineData(Replica)]
    [InlineData($"{Down},{Replica}")]
    [InlineData("/no/such/socket;ConnectionProtocol=Unix")]
    public async Task Missing_primary_is_transient_for_every_use(string hosts)
    {
        using var source = new LateSource(servers.TextOf(hosts));

        var errors = await _client.FailAsync(source);

        Assert.All(errors, e => Assert.True(e.Value?.IsTransient, $"{e.Key}: {e.Value}"));
        Assert.All(errors.Where(e => e.Key < DatabaseUse.Enlist), e => Assert.True(e.Value!.IsNotApplied));
    }

    [Theory]
    [InlineData(";Password=wrong")]
    [InlineData(";User ID=root;Database=missing")]
    public async Task Refused_login_is_permanent_for_every_use_and_for_the_worker(string settings)
    {
        await using var source = new MySqlDataSource(servers.TextOf($"{Down},{Primary}") + settings);
        await using var worker = new MySqlRecoverableDatabase(source.CreateConnection());

        var errors = (await _client.FailAsync(source)).Values
            .Append(await Record.ExceptionAsync(() => worker.ListAsync("none", default)));

        Assert.All(errors, e => Assert.True(e is MySqlException && !e.IsTransient, $"{e}"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Statement_on_a_lost_session_is_transient(bool isRunning)
    {
        await using var connection = await servers.Writable.Stock.OpenConnectionAsync();
        var session = connection.ServerThread;
        var running = isRunning ? connection.ExecuteAsync("DO SLEEP(60)") : null;
        var asleep = $"SELECT count(*) FROM information_schema.processlist WHERE id = {session} AND info LIKE 'DO%'";
        await Eventually.Is(async () => !isRunning || await servers.Writable.CountAsync(asleep) == 1, "the statement");
        await servers.Writable.RunAsync($"KILL {session}");

        var error = await Record.ExceptionAsync(() => running ?? connection.ExecuteAsync("DO SLEEP(60)"));

        Assert.True(error?.IsTransient, $"{error}");
    }

    [Fact]
    public async Task Write_in_a_read_only_transaction_is_permanent()
    {
        await using var connection = await servers.Writable.Stock.OpenConnectionAsync();

        var error = await Record.ExceptionAsync(
            () => connection.ExecuteAsync("START TRANSACTION READ ONLY; INSERT INTO taken VALUES (0)"));

        Assert.True(error is MySqlException { Number: 1792 } && !error.IsTransient, $"{error}");
    }

    [Fact]
    public async Task Every_use_leaves_a_pooled_session_of_a_replica_and_reaches_the_primary()
    {
        foreach (var use in DatabaseUsers.WithoutScopes)
        {
            await using var source = new MySqlDataSource(servers.TextOf($"{Replica},{Primary}"));

            var first = await Record.ExceptionAsync(() => _client.InsertAsync(use, source, attempts: 1));
            var row = await _client.InsertAsync(use, source, attempts: 1);

            Assert.True(first?.IsTransient, $"{use}: {first}");
            await Eventually.Is(() => servers.Writable.IsTakenAsync(row), $"the row of {use}");
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Program_that_opens_its_connections_reaches_the_primary_among_several_hosts(bool isGuard)
    {
        await using var source = new MySqlDataSource(servers.TextOf($"{Replica},{Primary}"));

        Assert.True((await Record.ExceptionAsync(UseAsync))?.IsTransient);
        await UseAsync();

        async Task UseAsync()
        {
            await using var connection = await source.OpenConnectionAsync();
            await using var transaction = await _client.Transactions.BeginAsync();
            await using var held = isGuard ? await _client.GetLock("/opened").AcquireAsync(connection) : null;
            await (isGuard ? Task.CompletedTask : transaction.EnlistAsync(connection));
        }
    }

    [Fact]
    public async Task Only_host_does_not_end_a_session_that_the_program_has_opened()
    {
        await using var connection = new MySqlConnection(servers.TextOf(Replica));
        await connection.OpenAsync();
        await using var transaction = await _client.Transactions.BeginAsync();

        await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.EnlistAsync(connection));
        await Assert.ThrowsAsync<LockLostException>(() => _client.GetLock("/own").AcquireAsync(connection));

        Assert.Equal(1, await connection.ExecuteScalarAsync<int>("SELECT 1"));
    }

    [Fact]
    public async Task Worker_finds_the_primary_after_other_hosts()
    {
        await using var direct = new MySqlRecoverableDatabase(servers.Writable.Depot.CreateConnection());
        await using var source = new MySqlDataSource(servers.TextOf($"{Down},{Replica},{Primary}", "depot"));
        await using var worker = new MySqlRecoverableDatabase(source.CreateConnection());

        var found = await worker.ListAsync("none", default);

        var expected = await direct.ListAsync("none", default);
        Assert.Equal((expected.DatabaseId, expected.Server), (found.DatabaseId, found.Server));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Worker_follows_the_password_of_its_data_source(bool isPeriodic)
    {
        var (user, password, period) = ($"rotated{isPeriodic}", "first", TimeSpan.FromMilliseconds(20));
        await servers.Writable.RunAsync(
            $"CREATE USER '{user}'@'localhost'; GRANT ALL ON *.* TO '{user}'@'localhost'");
        var builder = new MySqlDataSourceBuilder(
            servers.TextOf($"{Down},{Primary}") + $";User ID={user};AllowPublicKeyRetrieval=true");
        await using var source = (isPeriodic
            ? builder.UsePeriodicPasswordProvider((_, _) => new(Volatile.Read(ref password)), period, period)
            : builder).Build();
        await using var worker = Assert.Single(new TransactionRecoveryOptions().Recover(source).Databases);

        foreach (var next in new[] { "first", "second" })
        {
            await servers.Writable.RunAsync($"ALTER USER '{user}'@'localhost' IDENTIFIED BY '{next}'");
            Volatile.Write(ref password, next);
            if (!isPeriodic)
            {
                source.Password = next;
            }

            await worker.DisposeAsync();
            await Eventually.Is(
                async () => await Record.ExceptionAsync(() => worker.ListAsync("none", default)) is null, next);
        }
    }

    /// <summary>A writable and a read-only server.</summary>
    public sealed class Servers : IAsyncLifetime
    {
        private MySqlServer _readOnly = null!;

        internal MySqlServer Writable { get; private set; } = null!;

        private PortForward Forward { get; set; } = null!;

        public async Task InitializeAsync()
        {
            (Writable, _readOnly) = (await MySqlServer.StartAsync(), await MySqlServer.StartAsync());
            foreach (var server in new[] { Writable, _readOnly })
            {
                await using var connection = server.Stock.CreateConnection();
                await connection.CreateLockTableAsync();
            }

            await _readOnly.RunAsync("SET GLOBAL read_only = 1");
            Forward = new PortForward(_readOnly.Process.Port, new(IPAddress.Parse(Replica), Writable.Process.Port));
        }

        public async Task DisposeAsync()
        {
            await Forward.DisposeAsync();
            await _readOnly.DisposeAsync();
            await Writable.DisposeAsync();
        }

        // EF Core's provider requires these two settings.
        internal string TextOf(string hosts, string database = "stock") =>
            $"{Writable.TextOf(database)};AllowUserVariables=true;UseAffectedRows=false;Server={hosts}";
    }

    /// <summary>Unlike <see cref="MySqlDataSource"/>, it can be created while a Unix socket is missing.</summary>
    private sealed class LateSource(string text) : DbDataSource
    {
        public override string ConnectionString => text;

        protected override DbConnection CreateDbConnection() => new MySqlConnection(text);
    }
}
