using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;
using Npgsql;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>The rotation of a database's password while the server runs.</summary>
[Trait("Tier", "Full")]
public sealed class PostgresPasswordTests(PostgresServer server)
    : IClassFixture<PostgresServer>, IAsyncLifetime, IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly FakeLogger _log = new();
    private readonly string _role = server.NewIdentity();

    private string Path => _directory.Below("database");

    private string Login => $"Host=127.0.0.1:{server.Store.Port};Database=postgres;Username={_role}";

    public async Task InitializeAsync()
    {
        await server.RunAsync($"CREATE ROLE {_role} SUPERUSER LOGIN PASSWORD 'first-secret'");
        await server.RunAsync(
            "COPY (VALUES ('host all gk all trust'), ('host all all all scram-sha-256')) "
            + $"TO '{await server.AskAsync<string>("SHOW hba_file")}'");
        await server.RunAsync("SELECT pg_reload_conf()");
        await using var source = NpgsqlDataSource.Create(Login + ";Password=wrong;Pooling=false");
        await using var command = source.CreateCommand("SELECT");
        await Eventually.Is(
            async () => await Record.ExceptionAsync(() => command.ExecuteNonQueryAsync()) is not null,
            "the server to require a password");
    }

    public Task DisposeAsync() => Task.CompletedTask;

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Transactions_commit_after_a_rotation_and_the_end_of_all_sessions()
    {
        await using var rig = await PostgresTransactionHarness.OpenAsync(
            server, o => o with { ConnectionString = Login + ";Password=first-secret", ConnectionFile = Path });
        await rig.WaitUntilClaimedAsync();
        var rotation = new Lazy<Task>(RotateAsync);
        rig.At = (_, step) => step == PostgresStep.Commit ? rotation.Value : Task.CompletedTask;
        await File.WriteAllTextAsync(Path, Login + ";Password=second-secret\n");

        var answer = await rig.Rig.RunAsync(await rig.Rig.AllotAsync(), rig.Transfer(CommitProtocol.TwoPhase, 70));

        Assert.Equal(TransactionStatus.Committed, answer.Status);
        await rig.AssertOutcomeAsync(answer, 70, "after the rotation");
    }

    [Theory]
    [InlineData(";Password=first-secret", false)]
    [InlineData(";Password=first-secret", true)]
    [InlineData("", false)]
    public async Task Concurrent_logins_succeed_at_once_with_the_new_password(string first, bool hasHostThatIsDown)
    {
        var down = hasHostThatIsDown ? $"127.0.0.1:{LoopbackPorts.Take()}," : string.Empty;
        var login = $"{Login};Host={down}127.0.0.1:{server.Store.Port}";
        await using var pool = Open(login + first);
        await RotateAsync();
        await File.WriteAllTextAsync(Path, login + ";Password=second-secret");

        await Task.WhenAll(Enumerable.Range(0, 8).Select(_ => LogInAsync(pool)));

        var entry = Assert.Single(_log.Collector.GetSnapshot());
        Assert.Equal($"postgres.db uses the new password in {Path}", entry.Message);
    }

    [Fact]
    public async Task Refusal_of_PgBouncer_makes_the_server_read_the_file()
    {
        using var pooler = await ExternalStoreProcess.StartPgBouncerAsync(server.Store.Port, "second-secret");
        var login = $"Host=127.0.0.1:{pooler.Port};Database=postgres;Username=pooled";
        await using var pool = Open(login + ";Password=first-secret");
        await File.WriteAllTextAsync(Path, login + ";Password=second-secret");

        Assert.Equal("gk", await LogInAsync(pool));
    }

    [Fact]
    public async Task Passfile_of_a_connection_string_is_read_for_each_login()
    {
        await File.WriteAllTextAsync(Path, "*:*:*:*:first-secret");
        await using var pool = PostgresDataSourceFactory.Open(
            new PostgresOptions { Name = "db", ConnectionString = $"{Login};Passfile={Path}" }, _log);
        await LogInAsync(pool);
        await RotateAsync();
        await File.WriteAllTextAsync(Path, "*:*:*:*:second-secret");

        Assert.Equal(_role, await LogInAsync(pool));
    }

    [Theory]
    [InlineData(null, 0, "it cannot be read")]
    [InlineData("", 0, "has 0 characters")]
    [InlineData("Host=a;Password=second-secret", 5_000, "has 5000 characters")]
    [InlineData("Host=a;Password='second-secret", 0, "cannot be parsed")]
    [InlineData("Host=a;Username=gk;Password=second-secret", 0, "another Username")]
    public async Task Unusable_file_is_reported_once_without_secrets_and_changes_nothing(
        string? text, int length, string problem)
    {
        await using var pool = Open(Login + ";Password=first-secret");
        await (text is null ? Task.CompletedTask : File.WriteAllTextAsync(Path, text.PadRight(length, 'x')));
        await RotateAsync();

        await Assert.ThrowsAsync<PostgresException>(() => LogInAsync(pool));
        var refusal = await Assert.ThrowsAsync<PostgresException>(() => LogInAsync(pool));

        var warning = Assert.Single(_log.Collector.GetSnapshot());
        Assert.Equal((PostgresErrorCodes.InvalidPassword, LogLevel.Warning), (refusal.SqlState, warning.Level));
        Assert.Contains(problem, warning.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("-secret", warning.Message, StringComparison.Ordinal);
        await server.RunAsync($"ALTER ROLE {_role} PASSWORD 'first-secret'");
        Assert.Equal(_role, await LogInAsync(pool));
    }

    private static async Task<object?> LogInAsync(PrimaryConnectionPool pool)
    {
        await using var connection = await pool.OpenAsync(1_000, 0, default);
        await using var command = new NpgsqlCommand("SELECT current_user::text", connection);
        return await command.ExecuteScalarAsync();
    }

    private PrimaryConnectionPool Open(string text) => PostgresDataSourceFactory.Open(
        new PostgresOptions { Name = "db", ConnectionString = text, ConnectionFile = Path }, _log);

    /// <summary>Changes the role's password, and ends its sessions.</summary>
    private async Task RotateAsync()
    {
        await server.RunAsync($"ALTER ROLE {_role} PASSWORD 'second-secret'");
        await server.RunAsync(
            $"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = '{_role}'");
    }
}
