using System.Collections.Concurrent;
using System.Data;
using System.Diagnostics;
using Dapper;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Works with one connection to PostgreSQL. That cannot prepare, and no server of GrainKeeper runs.</summary>
[Trait("Tier", "Full")]
public sealed class OnePhaseTests(OnePhaseDatabase database)
    : IClassFixture<OnePhaseDatabase>, IAsyncLifetime, IAsyncDisposable
{
    // Only the request of the commit has this text.
    private const string Commit = "pg_current_xact_id_if_assigned";
    private readonly int _row = database.NextRow();
    private readonly PortForward _link = new(database.Port);
    private readonly PortForward _servers = new(0) { IsClosed = true };
    private GrainKeeperClient _client = null!;
    private int _attempts;
    private int _actions;
    private int _session;

    public Task InitializeAsync()
    {
        _client = GrainKeeperClient.Start(new() { Servers = ConnectString.Parse($"127.0.0.1:{_servers.Port}") });
        return Task.CompletedTask;
    }

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    public async ValueTask DisposeAsync()
    {
        await _client.DisposeAsync();
        await _link.DisposeAsync();
        await _servers.DisposeAsync();
    }

    [Theory]
    [InlineData(IsolationLevel.Unspecified, "SELECT 1", 2)]
    [InlineData(IsolationLevel.Serializable, "SELECT 1", 3)]
    [InlineData(IsolationLevel.Unspecified, "NOTIFY news", 2)]
    public async Task Work_commits_without_the_servers(IsolationLevel level, string statement, int roundTrips)
    {
        var options = new EnlistedWorkOptions { IsolationLevel = level };

        await RunAsync(statement, options);

        Assert.Equal("1 rows, 1 attempts, 1 actions", await DescribeAsync());
        await using var connection = new NpgsqlConnection(OnePhaseDatabase.TextOf(_link.Port));
        await connection.OpenAsync();
        Assert.Equal(roundTrips, await _link.CountRoundTripsAsync(
            () => _client.Transactions.RunAsync(connection, (_, _) => Task.CompletedTask, options)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Context_commits_its_saves(bool isNamed)
    {
        var options = new DbContextOptionsBuilder().UseNpgsql(OnePhaseDatabase.TextOf(_link.Port))
            .EnableServiceProviderCaching(false);
        await using var context = new Stock((isNamed ? options.UseGrainKeeperTransactions() : options).Options);

        await _client.Transactions.RunAsync(context, (transaction, _) =>
        {
            context.Add(new Item(_row));
            Count(transaction);
            return Task.CompletedTask;
        });

        Assert.Equal("1 rows, 1 attempts, 1 actions", await DescribeAsync());
        Assert.Equal(1, await context.Set<Item>().CountAsync(item => item.Id == _row));
    }

    [Theory]
    [InlineData("SELECT 1 / 0", true, "an earlier statement of the transaction has failed")]
    [InlineData("INSERT INTO taken VALUES (0), (0)", true, "[23505]")]
    [InlineData("ROLLBACK", false, "has already ended")]
    [InlineData("ROLLBACK; BEGIN; INSERT INTO taken VALUES (0)", false, "has already ended")]
    public async Task Refusal_is_an_abort(string statement, bool isNotApplied, string reason)
    {
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => RunAsync(statement));

        Assert.Equal(("0 rows, 1 attempts, 0 actions", isNotApplied), (await DescribeAsync(), error.IsNotApplied));
        Assert.Contains(reason, error.Message, StringComparison.Ordinal);
        Assert.Equal("0", await database.AskAsync("SELECT count(*)::text FROM taken WHERE id = 0"));
    }

    [Theory]
    [InlineData("SELECT 1 / 0")]
    [InlineData("ROLLBACK")]
    public async Task Statement_between_the_check_and_the_commit_cannot_hide_a_rollback(string statement)
    {
        await using var connection = new NpgsqlConnection(OnePhaseDatabase.TextOf(_link.Port));
        await connection.OpenAsync();
        var resource = await NpgsqlResource.BeginAsync(connection, await connection.BeginTransactionAsync(), default);
        await resource.CheckAsync(default);
        await Record.ExceptionAsync(() => connection.ExecuteAsync(statement));

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => resource.CommitAloneAsync(default));

        Assert.True(resource.IsRefusal(error));
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    [InlineData(false, true)]
    public async Task Work_commits_once_if_its_commit_or_the_answer_is_lost(bool arrives, bool isPooled)
    {
        using var pooler = isPooled ? await ExternalStoreProcess.StartPgBouncerAsync(_link.Port, "secret", 1) : null;
        _link.BreakAt(Commit, () => Task.FromResult(arrives));

        await RunAsync(settings: pooler is null ? null : $"{ShopDatabases.SettingsOf(pooler)};Password=secret");

        Assert.Equal($"1 rows, {(arrives ? 1 : 2)} attempts, 1 actions", await DescribeAsync());
    }

    [Fact]
    public async Task Status_of_an_id_that_a_crash_has_given_to_another_transaction_is_not_believed()
    {
        string? status = null;
        await database.AskAsync("CHECKPOINT;");
        _link.BreakAt(Commit, async () =>
        {
            _link.IsClosed = true;
            var xid = await database.AskAsync($"SELECT backend_xid::text FROM pg_stat_activity WHERE pid = {_session}");
            await database.CrashAsync(_session);
            await database.AskAsync("INSERT INTO taken VALUES (NULL)");
            status = await database.AskAsync($"SELECT pg_xact_status('{xid}')");
            return _link.IsClosed = false;
        });

        var error = await Assert.ThrowsAsync<CommitInDoubtException>(() => RunAsync());

        Assert.Equal(("committed", "0 rows, 1 attempts, 0 actions"), (status, await DescribeAsync()));
        Assert.EndsWith(
            "so its report proves nothing: do not repeat the work before its data show that it has aborted",
            error.Message,
            StringComparison.Ordinal);
    }

    [Fact]
    public async Task Outcome_is_unknown_if_the_database_stays_unreachable()
    {
        _link.BreakAt(Commit, () => Task.FromResult(_link.IsClosed = true));

        var error = await Assert.ThrowsAsync<CommitInDoubtException>(() => RunAsync(options: Within(seconds: 2)));

        await Eventually.Is(async () => await DescribeAsync() == "1 rows, 1 attempts, 0 actions", "the commit");
        Assert.Contains("has reported no outcome within 2 s", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Commit_that_the_standby_has_not_confirmed_is_unknown_whatever_the_session_sets(bool isLost)
    {
        await database.SetStandbyAsync("missing");
        try
        {
            if (isLost)
            {
                _link.BreakAt(Commit, () => Task.FromResult(true));
            }

            var running = RunAsync("SET LOCAL synchronous_commit = off", Within(seconds: 3));
            await Eventually.Is(
                async () => await database.InterruptAsync() is not null && running.IsCompleted, "the outcome");

            var error = await Assert.ThrowsAsync<CommitInDoubtException>(() => running);
            Assert.Contains("the synchronous standby has not confirmed", error.Message, StringComparison.Ordinal);
            Assert.Equal("1 rows, 1 attempts, 0 actions", await DescribeAsync());
        }
        finally
        {
            await database.SetStandbyAsync("");
        }
    }

    [Fact]
    public async Task Work_is_repeated_if_a_shutdown_has_ended_its_session_before_the_commit()
    {
        var direct = $";Host=127.0.0.1:{database.Port};Pooling=false";

        await RunAsync(settings: direct, more: _ => _attempts == 1 ? RestartAsync() : Task.CompletedTask);

        Assert.Equal("1 rows, 2 attempts, 1 actions", await DescribeAsync());

        // After the crash, the database's report proves nothing.
        async Task RestartAsync()
        {
            using var separately = TransactionWork.Separately();
            await database.AskAsync($"SELECT pg_terminate_backend({_session}, 60000)::text");
            await using var other = new NpgsqlConnection(OnePhaseDatabase.TextOf(database.Port) + direct);
            await other.OpenAsync();
            await database.CrashAsync(other.ProcessID);
        }
    }

    [Theory]
    [InlineData("node")]
    [InlineData("tree")]
    [InlineData("call")]
    public async Task Work_that_needs_the_servers_waits_for_them_only_within_its_BeginTimeout(string step)
    {
        var options = new EnlistedWorkOptions
        {
            MaxAttempts = 2, Settings = new() { BeginTimeout = TimeSpan.FromMilliseconds(100) },
        };

        var error = await Assert.ThrowsAsync<GrainKeeperException>(() => RunAsync(options: options, more: own =>
            step == "call"
                ? own.CallAsync(() => Task.CompletedTask)
                : Task.FromResult(own.Tree(step == "node" ? "root" : "other"))));

        Assert.Equal(("0 rows, 2 attempts, 0 actions", true), (await DescribeAsync(), error.IsNotApplied));
        Assert.Contains("no server has accepted the session within 0.1 s", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Transaction_has_its_span_and_no_ticket_and_cannot_be_committed_again()
    {
        using var caller = new Activity("caller").Start();
        var spans = new ConcurrentQueue<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref options) =>
                options.Parent.TraceId == caller.TraceId ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
            ActivityStopped = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        TransactionBuilder transaction = null!;

        await RunAsync(more: own => Task.FromResult(transaction = own));

        Assert.Equal(["Execute", "Commit", "Transaction"], spans.Select(span => span.OperationName));
        Assert.Equal([transaction.Id, 1, "Committed"], spans.Last().TagObjects.Select(tag => tag.Value));
        Assert.Contains("use BeginAsync", Assert.Throws<InvalidOperationException>(() => transaction.Ticket).Message);
        await Assert.ThrowsAsync<ObjectDisposedException>(() => transaction.CommitAsync());
    }

    private static EnlistedWorkOptions Within(int seconds) =>
        new() { Settings = new() { Timeout = TimeSpan.FromSeconds(seconds) } };

    private async Task<string> DescribeAsync() =>
        $"{await database.AskAsync($"SELECT count(*)::text FROM taken WHERE id = {_row}")} rows, {_attempts} attempts, "
        + $"{_actions} actions";

    private void Count(TransactionBuilder transaction)
    {
        _attempts++;
        transaction.AfterCommit(_ => Task.FromResult(++_actions));
    }

    /// <summary>Runs a work that inserts the row, and ignores the failure of a further statement.</summary>
    private async Task RunAsync(
        string statement = "SELECT 1",
        EnlistedWorkOptions? options = null,
        string? settings = null,
        Func<TransactionBuilder, Task>? more = null)
    {
        await using var connection = new NpgsqlConnection(OnePhaseDatabase.TextOf(_link.Port) + settings);
        await _client.Transactions.RunAsync(connection, WorkAsync, options ?? Within(seconds: 120));

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            _session = connection.ProcessID;
            Count(transaction);
            await connection.ExecuteAsync($"INSERT INTO taken VALUES ({_row})");
            await Record.ExceptionAsync(() => connection.ExecuteAsync(statement));
            await (more?.Invoke(transaction) ?? Task.CompletedTask);
        }
    }

    private sealed record Item(int Id);

    private sealed class Stock(DbContextOptions options) : DbContext(options)
    {
        protected override void OnModelCreating(ModelBuilder modelBuilder) =>
            modelBuilder.Entity<Item>().ToTable("taken").Property(i => i.Id).HasColumnName("id").ValueGeneratedNever();
    }
}
