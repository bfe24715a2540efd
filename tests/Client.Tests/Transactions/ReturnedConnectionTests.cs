using System.Data;
using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A prepared branch returns its connection. Each test has a database user of its own.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ReturnedConnectionTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    // How long a test watches that something does not happen, in ms.
    private const int Patience = 500;
    private readonly string _user = "u" + Guid.NewGuid().ToString("N")[..16];
    private readonly List<int> _rows = [];
    private readonly TaskCompletionSource _mayRead = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private JoiningService _service = null!;
    private GrainKeeperClient _caller = null!;
    private TransactionBuilder _order = null!;
    private DbDataSource _source = null!;
    private PooledDbContextFactory<Shelf> _contexts = null!;

    // The connection of the last call.
    private DbConnection _used = null!;

    public static TheoryData<bool, string, bool> Ways { get; } = Combine();

    private bool IsMySql => _source is MySqlDataSource;

    public async Task InitializeAsync()
    {
        _service = Create();
        _caller = await server.ConnectAsync();
        _order = await _caller.Transactions.BeginAsync();
    }

    public async Task DisposeAsync()
    {
        await _order.DisposeAsync();
        await _service.DisposeAsync();
        await _caller.DisposeAsync();
        await _source.DisposeAsync();
    }

    [Theory]
    [MemberData(nameof(Ways))]
    public async Task One_connection_serves_three_calls_and_is_free_before_the_outcome(
        bool isMySql, string way, bool continues)
    {
        await StartAsync(isMySql, continues: continues);
        foreach (var commits in new[] { true, false })
        {
            await CallAsync(way, 3);
            var seen = (Prepared: 0L, Reopening: (Exception?)null);
            _order.Enlist(new BeforeDecision(async () =>
            {
                await ReturnedAsync();
                seen = (await shop.CountPreparedAsync(), await Record.ExceptionAsync(_used.OpenAsync));
                Assert.True(commits);
            }));

            Assert.Equal(commits, await _order.TryCommitAsync() is TransactionOutcome.Committed);

            Assert.Equal(continues ? 1 : 3, seen.Prepared);
            Assert.IsAssignableFrom<InvalidOperationException>(seen.Reopening);
            await RequireFinishedAsync(commits);
            _order = await _caller.Transactions.BeginAsync();
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Lazy_result_reads_until_the_response_ends(bool isMySql)
    {
        await StartAsync(isMySql);

        Assert.Equal(["[1,2,3]"], await CallAsync("lazy"));

        await ReturnedAsync();
        await _order.CommitOrThrowAsync();
        await RequireFinishedAsync(true);
    }

    [Theory]
    [InlineData(false, true)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    [InlineData(true, false)]
    public async Task Outcome_does_not_disturb_a_request_that_still_reads(bool isMySql, bool commits)
    {
        await BeginWithoutWaitingAsync();
        await StartAsync(isMySql);
        _rows.Add(shop.NextOrder());
        using var request = new HttpRequestMessage(HttpMethod.Post, $"/open-reader?row={_rows[0]}");
        using var response = await _order.CallAsync(
            () => _service.Http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead));

        await (commits ? _order.CommitOrThrowAsync() : _order.DisposeAsync().AsTask());
        await (isMySql
            ? Task.Delay(Patience)
            : Eventually.Is(async () => await shop.CountPreparedAsync() == 0, "the outcome", 10_000));
        _mayRead.SetResult();

        Assert.Equal("7", await response.Content.ReadAsStringAsync());
        await RequireFinishedAsync(commits);
        await ReturnedAsync();
    }

    [Fact]
    public async Task Branch_does_not_wait_for_the_end_of_a_request_without_a_server()
    {
        await StartAsync(isMySql: true);
        _rows.Add(shop.NextOrder());
        await _order.CallServiceAsync<int>(async token =>
        {
            var http = new DefaultHttpContext { RequestServices = _service.App.Services };
            http.Request.Headers["GrainKeeper-Transaction"] = token;
            http.Request.Headers["GrainKeeper-Request"] = "1;1;;";
            var count = await http.JoinTransactionAsync(
                _source, (_, at, _) => at.ExecuteAsync($"INSERT INTO taken VALUES ({_rows[0]})"));
            return (count, http.Response.Headers["GrainKeeper-Vote"].ToString());
        });

        await _order.CommitOrThrowAsync();

        await RequireFinishedAsync(true).WaitAsync(TimeSpan.FromSeconds(15));
    }

    [Theory]
    [InlineData("without HTTP")]
    [InlineData("open before")]
    [InlineData("PgBouncer")]
    [InlineData("read-only")]
    public async Task Session_stays_where_it_is_still_needed(string reason)
    {
        using var proxy =
            reason == "PgBouncer" ? await ExternalStoreProcess.StartPgBouncerAsync(shop.Port, "secret") : null;
        await StartAsync(
            reason == "read-only",
            settings: proxy is null ? string.Empty : ShopDatabases.SettingsOf(proxy) + ";Password=secret");
        await _order.CallServiceAsync<bool>(async token =>
        {
            var options = new BranchOptions { Unused = reason == "without HTTP" ? null : Task.CompletedTask };
            var branch = await _service.Keeper.Transactions.JoinAsync(
                token, new BranchDatabase<DbConnection>(CreateAsync), WorkAsync, options);
            return (branch.Result, branch.Vote);
        });

        await Task.Delay(Patience);
        Assert.Equal(1, await _used.ExecuteScalarAsync<int>("SELECT 1"));
        await RequireFencedAsync(reason == "read-only" && await shop.MySql.IsMariaDbAsync() ? "XAE07" : "25006");
        await _order.CommitOrThrowAsync();
        await RequireFinishedAsync(true);

        async Task<(DbConnection, EnlistedRun)> CreateAsync(CancellationToken token)
        {
            _used = _source.CreateConnection();
            await (reason == "open before" ? _used.OpenAsync(token) : Task.CompletedTask);
            _used.StateChange += (_, _) => _ = reason == "read-only" && _used.State == ConnectionState.Open
                ? _used.Execute("SET SESSION TRANSACTION READ ONLY")
                : 0;
            return (_used, new EnlistedRun(_used, new()));
        }

        static Task<bool> WorkAsync(TransactionBuilder branch, DbConnection own, CancellationToken token) =>
            Task.FromResult(true);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Session_stays_while_the_server_has_no_place_for_another(bool isMySql)
    {
        await StartAsync(isMySql, places: 1);
        await CallAsync("attribute");
        await Task.Delay(Patience);
        await RequireFencedAsync();
        await _order.CommitOrThrowAsync();
        await RequireFinishedAsync(true);
    }

    [Theory]
    [InlineData(false, true)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    public async Task Branch_waits_for_a_place_after_its_finishing_session_was_lost(bool isMySql, bool commits)
    {
        await BeginWithoutWaitingAsync();
        await StartAsync(isMySql, places: 2);
        await CallAsync("source");
        await ReturnedAsync();
        await KillSessionsAsync();
        await using (var others = SourceOf(isMySql, ";Pooling=false"))
        {
            await using var first = await others.OpenConnectionAsync();
            await using var second = await others.OpenConnectionAsync();
            await (commits ? _order.CommitOrThrowAsync() : _order.DisposeAsync().AsTask());
            await Task.WhenAny(_service.Keeper.Branches.Idle, Task.Delay(Patience));
            Assert.Equal(1, await shop.CountPreparedAsync());
        }

        await RequireFinishedAsync(commits);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Branch_finishes_after_the_password_of_its_provider_has_changed(bool commits)
    {
        var password = "first";
        await shop.CreateRoleAsync(_user, password);
        _source = new NpgsqlDataSourceBuilder(shop.TextOfPrimary(_user))
            .UsePasswordProvider(_ => password, (_, _) => ValueTask.FromResult(password)).Build();
        await ServeAsync(continues: false);
        await CallAsync("source");
        await ReturnedAsync();
        await ShopDatabases.RunAsync(shop.Stock, $"ALTER ROLE {_user} PASSWORD '{password = "second"}'");
        ((NpgsqlDataSource)_source).Clear();
        await KillSessionsAsync();

        await (commits ? _order.CommitOrThrowAsync() : _order.DisposeAsync().AsTask());
        await RequireFinishedAsync(commits);
        _order = await _caller.Transactions.BeginAsync();
        await CallAsync("source");
        await _order.CommitOrThrowAsync();
        await RequireFinishedAsync(true);
    }

    [Theory]
    [InlineData(false, true)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    [InlineData(true, false)]
    public async Task Branch_is_left_to_a_worker_if_new_sessions_reach_another_database(bool isMySql, bool commits)
    {
        await BeginWithoutWaitingAsync();
        await StartAsync(isMySql);
        await CallAsync("source");
        await ReturnedAsync();
        await RunAsync(isMySql
            ? "UPDATE stock.grainkeeper_identity SET name = REVERSE(name)"
            : $"ALTER ROLE {_user} SET grainkeeper.database = 'copy'");
        await KillSessionsAsync();

        await (commits ? _order.CommitOrThrowAsync() : _order.DisposeAsync().AsTask());
        await _service.Keeper.Branches.Idle;

        await RunAsync(isMySql ? "UPDATE stock.grainkeeper_identity SET name = REVERSE(name)" : "SELECT 1");
        Assert.Equal(1, await shop.CountPreparedAsync());
        await using IRecoverableDatabase worker = isMySql
            ? new MySqlRecoverableDatabase(shop.MySql.Stock.CreateConnection())
            : new NpgsqlRecoverableDatabase(shop.Stock);
        var name = Assert.Single((await worker.ListAsync(string.Empty, default)).Branches).Item1;
        await (commits ? worker.CommitAsync(name, default) : worker.RollbackAsync(name, default));
        Assert.Contains(await _caller.EnlistedTransactions.ListAsync().ToListAsync(), r => name.Contains(r.Id));
        await RequireFinishedAsync(commits);
    }

    [Theory]
    [InlineData(false, true)]
    [InlineData(false, false)]
    [InlineData(true, true)]
    [InlineData(true, false)]
    public async Task Finishing_sessions_are_few_and_end_when_unused_or_with_the_client(bool isMySql, bool disposes)
    {
        await StartAsync(isMySql);
        _service.Keeper.Branches.Finishers.IdleTime = TimeSpan.FromMilliseconds(disposes ? 3_600_000 : 1);
        await CallAsync("attribute", 30);
        await ReturnedAsync();
        Assert.Equal(2, await CountSessionsAsync());

        await _order.CommitOrThrowAsync();
        await RequireFinishedAsync(true);

        Assert.InRange(await CountSessionsAsync(), disposes ? 2 : 1, 1 + FinishingPool.Size);
        await (disposes ? _service.Keeper.DisposeAsync().AsTask() : Task.CompletedTask);
        await Eventually.Is(async () => await CountSessionsAsync() == 1, "the end of the finishing sessions");
    }

    [Fact]
    public async Task Branch_that_has_set_a_role_keeps_its_session_because_only_that_role_may_finish_it()
    {
        await StartAsync(isMySql: false);
        await RunAsync($"CREATE ROLE {_user}_own; GRANT {_user}_own TO {_user}; GRANT ALL ON taken TO {_user}_own");
        await CallAsync("role");
        await Eventually.Is(async () => await CountSessionsAsync() == 2, "the finishing session");
        await Task.Delay(Patience);

        await _order.CommitOrThrowAsync();

        await RequireFinishedAsync(hasCommitted: true);
    }

    private JoiningService Create() => new(shop, server.ConnectString, StoreKind.Postgres);

    private static TheoryData<bool, string, bool> Combine()
    {
        TheoryData<bool, string, bool> all = [];
        foreach (var way in new[] { "attribute", "source", "factory" })
        {
            all.Add(false, way, false);
            all.Add(true, way, false);
            if (way != "factory")
            {
                all.Add(false, way, true);
                all.Add(true, way, true);
            }
        }

        return all;
    }

    /// <summary>Returns a pool with one connection.</summary>
    private DbDataSource SourceOf(bool isMySql, string settings) => isMySql
        ? new MySqlDataSource(
            shop.MySql.TextOf("stock", _user) + ";Maximum Pool Size=1;Connection Timeout=5;AllowUserVariables=true"
            + ";UseAffectedRows=false;IgnoreCommandTransaction=true" + settings)
        : NpgsqlDataSource.Create(shop.TextOfPrimary(_user) + ";Maximum Pool Size=1;Timeout=5" + settings);

    private async Task StartAsync(bool isMySql, bool continues = false, int places = 20, string settings = "")
    {
        _source = SourceOf(isMySql, settings);
        await RunAsync(isMySql
            ? $"CREATE USER '{_user}'@'localhost' WITH MAX_USER_CONNECTIONS {places}; "
                + $"GRANT ALL ON stock.* TO '{_user}'@'localhost'"
            : $"CREATE ROLE {_user} LOGIN CONNECTION LIMIT {places}; GRANT ALL ON taken TO {_user}");
        if (isMySql)
        {
            // This creates the tables, which needs a second session.
            await using var first = await shop.MySql.Stock.OpenConnectionAsync();
            await XaDatabase.ReadAsync(first, default);
            await RunAsync(await shop.MySql.IsMariaDbAsync()
                ? "DO 0"
                : $"GRANT XA_RECOVER_ADMIN ON *.* TO '{_user}'@'localhost'");
        }

        await ServeAsync(continues);
    }

    private Task ServeAsync(bool continues)
    {
        var own = new DbContextOptionsBuilder<Shelf>();
        Configure(own);
        _contexts = new(own.Options);
        var options = new BranchOptions { Continues = continues };
        return _service.StartAsync(Map, builder => builder.Services.AddDbContextPool<Shelf>(Configure));

        // Each data source would take one of the twenty places that EF Core has for all tests.
        void Configure(DbContextOptionsBuilder builder) => (IsMySql
            ? builder.UseMySql(_source, new MariaDbServerVersion("10.11.0"))
            : builder.UseNpgsql(_source)).UseGrainKeeperTransactions().EnableServiceProviderCaching(false);

        void Map(WebApplication app)
        {
            app.MapPost("/attribute", (Shelf shelf, int row) => InsertAsync(shelf.Database.GetDbConnection(), row))
                .JoinTransaction<Shelf>(options);
            app.MapPost("/source", (HttpContext http, int row) =>
                http.JoinTransactionAsync(_source, (_, at, _) => InsertAsync(at, row), options));
            app.MapPost("/factory", (HttpContext http, int row) => http.JoinTransactionAsync(
                _contexts.AsBranchDatabase(), (_, at, _) => InsertAsync(at.Database.GetDbConnection(), row), options));
            app.MapPost("/role", (HttpContext http, int row) => http.JoinTransactionAsync(
                _source, (_, at, _) => at.ExecuteAsync($"SET ROLE {_user}_own; INSERT INTO taken VALUES ({row})")));
            app.MapPost("/lazy", (HttpContext http, int row) =>
                http.JoinTransactionAsync(_source, async (_, at, _) => ReadAsync(at, await InsertAsync(at, row))));
            app.MapPost("/open-reader", async (HttpContext http, int row) =>
            {
                await http.JoinTransactionAsync(_source, (_, at, _) => InsertAsync(at, row));
                await using var reader = await _used.ExecuteReaderAsync("SELECT 7");
                await http.Response.Body.FlushAsync();
                await _mayRead.Task;
                await http.Response.WriteAsync($"{(await reader.ReadAsync() ? reader[0] : null)}");
            });
        }

        Task<int> InsertAsync(DbConnection at, int row) =>
            (_used = at).ExecuteAsync($"INSERT INTO taken VALUES ({row})");

        async IAsyncEnumerable<int> ReadAsync(DbConnection at, int first)
        {
            await Eventually.Is(async () => await CountSessionsAsync() == 2, "the finishing session");
            for (var i = first; i <= 3; i++)
            {
                await Task.Delay(50);
                yield return await at.ExecuteScalarAsync<int>($"SELECT {i}");
            }
        }
    }

    /// <summary>Replaces the order by one whose commit returns although its branch cannot finish yet.</summary>
    private async Task BeginWithoutWaitingAsync()
    {
        await _order.DisposeAsync();
        _order = await _caller.Transactions.BeginAsync(new() { WaitForParticipants = false });
    }

    private async Task<List<string>> CallAsync(string way, int count = 1)
    {
        List<string> bodies = [];
        while (bodies.Count < count)
        {
            _rows.Add(shop.NextOrder());
            bodies.Add(await _order.CallAsync(async () =>
            {
                using var response = await _service.Http.PostAsync($"/{way}?row={_rows[^1]}", null);
                return await response.EnsureSuccessStatusCode().Content.ReadAsStringAsync();
            }));
        }

        return bodies;
    }

    /// <summary>Waits until the pool has a connection, which accepts writes.</summary>
    private async Task ReturnedAsync()
    {
        await Eventually.Is(() => _used.State == ConnectionState.Closed, "the closing of the connection", 5_000);
        await using var next = await _source.OpenConnectionAsync();
        await next.ExecuteAsync($"INSERT INTO taken VALUES ({shop.NextOrder()})");
    }

    private async Task RequireFencedAsync(string state = "25006") => Assert.Equal(
        state,
        (await Assert.ThrowsAnyAsync<DbException>(() => _used.ExecuteAsync("INSERT INTO taken VALUES (-1)"))).SqlState);

    private async Task RequireFinishedAsync(bool hasCommitted)
    {
        await _service.Keeper.Branches.Idle;
        Assert.Equal(0, await shop.CountPreparedAsync());
        foreach (var row in _rows)
        {
            Assert.Equal(hasCommitted, (await shop.FindAsync(row)).Taken);
        }

        _rows.Clear();
    }

    private Task RunAsync(string statements) =>
        IsMySql ? shop.MySql.RunAsync(statements) : ShopDatabases.RunAsync(shop.Stock, statements);

    private async Task<List<int>> ListSessionsAsync()
    {
        await using var root = await (IsMySql ? shop.MySql.Root : (DbDataSource)shop.Stock).OpenConnectionAsync();
        return [.. await root.QueryAsync<int>(IsMySql
            ? $"SELECT id FROM information_schema.processlist WHERE user = '{_user}'"
            : $"SELECT pid FROM pg_stat_activity WHERE usename = '{_user}'")];
    }

    private async Task<int> CountSessionsAsync() => (await ListSessionsAsync()).Count;

    private async Task KillSessionsAsync()
    {
        foreach (var id in await ListSessionsAsync())
        {
            await RunAsync(IsMySql ? $"KILL {id}" : $"SELECT pg_terminate_backend({id})");
        }

        await Eventually.Is(async () => await CountSessionsAsync() == 0, "the end of the sessions");
    }

    /// <summary>A context without entities.</summary>
    public sealed class Shelf(DbContextOptions<Shelf> options) : DbContext(options);

    /// <summary>Runs a step while the caller prepares. Its failure aborts the transaction.</summary>
    private sealed class BeforeDecision(Func<Task> step) : ITransactionResource
    {
        public string Name => "step";

        public string DatabaseId => Name;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await step();
            return null;
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}
