using System.Collections.Concurrent;
using System.Data.Common;
using System.Diagnostics;
using System.Transactions;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The listeners to other libraries cause nothing outside of a work, and tolerate other listeners.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ListenerTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IDisposable
{
    private readonly HttpClient _plain = new(new SocketsHttpHandler { UseProxy = false });

    public void Dispose() => _plain.Dispose();

    [Theory]
    [InlineData("Npgsql", "postgresql")]
    [InlineData("MySqlConnector", "Execute")]
    [InlineData("HttpClient", "System.Net.Http.HttpRequestOut.Start")]
    [InlineData("EF Core", "Microsoft.EntityFrameworkCore.Infrastructure.ContextInitialized")]
    public async Task Library_creates_no_trace_or_event_beside_or_after_a_work(string library, string own)
    {
        await using var service = await StartServiceAsync();
        await using var connection = Connect(library);
        await using var other = Connect(library);
        await other.OpenAsync();
        await StartListenersAsync(service.Keeper);
        using var telemetry = new Telemetry(wantsAll: false);
        var (began, ended) = (new TaskCompletionSource(), new TaskCompletionSource());
        List<string> inside = [];
        var work = service.Keeper.Transactions.RunAsync(connection, async (_, _) =>
        {
            AmbientWork.Current!.Statements.Trace();
            inside = await telemetry.RecordAsync(() => UseAsync(connection));
            began.TrySetResult();
            await ended.Task;
        });

        await Task.WhenAny(began.Task, work);
        var beside = await telemetry.RecordAsync(() => UseAsync(other));
        ended.SetResult();
        await work;
        var after = await telemetry.RecordAsync(() => UseAsync(other));

        Assert.Contains(own, inside);
        Assert.Empty(beside.Concat(after));

        async Task UseAsync(DbConnection used)
        {
            await using var context = new DbContext(new DbContextOptionsBuilder().UseNpgsql(shop.Orders).Options);
            _ = library switch
            {
                "HttpClient" => await ReadMarkAsync(service),
                "EF Core" => context.Model,
                _ => await used.ExecuteScalarAsync("SELECT 1"),
            };
        }
    }

    [Theory]
    [InlineData("Npgsql")]
    [InlineData("MySqlConnector")]
    public async Task Sampling_of_a_statement_outside_of_a_work_allocates_nothing(string driver)
    {
        await using var client = await server.ConnectAsync();
        await StartListenersAsync(client);
        using ActivitySource source = new(driver), control = new($"{Guid.NewGuid()}");
        using var idle = new ActivityListener { ShouldListenTo = each => each == control, Sample = (ref _) => default };
        ActivitySource.AddActivityListener(idle);

        // .NET itself allocates for any listener until it has optimized its code.
        var bytes = Enumerable.Range(0, 11).Select(_ => Measure(source) - Measure(control)).Order().ElementAt(5);

        Assert.Equal((true, 0), (source.HasListeners(), bytes));

        static long Measure(ActivitySource source)
        {
            var before = GC.GetAllocatedBytesForCurrentThread();
            source.StartActivity("Execute")?.Dispose();
            return GC.GetAllocatedBytesForCurrentThread() - before;
        }
    }

    [Theory]
    [InlineData("Npgsql")]
    [InlineData("MySqlConnector")]
    public async Task Telemetry_of_the_program_changes_no_rule_in_or_outside_of_a_work(string driver)
    {
        await using var service = await StartServiceAsync();
        await using var connection = Connect(driver);
        await using var other = Connect(driver);
        await other.OpenAsync();
        await StartListenersAsync(service.Keeper);
        using var telemetry = new Telemetry(wantsAll: true);
        List<object?> results = [];

        var seen = await telemetry.RecordAsync(async () =>
        {
            await UseAsync(other);
            var error = await Assert.ThrowsAsync<InvalidOperationException>(
                () => service.Keeper.Transactions.RunAsync(connection, async (_, _) =>
                {
                    await UseAsync(connection);
                    await UseAsync(other);
                }));
            Assert.StartsWith("a statement on another connection", error.Message, StringComparison.Ordinal);
            await UseAsync(other);
        });

        Assert.Equal([1, "[]", 1, "[missing]", 1, "[]"], results);
        Assert.Equal(3, seen.Count(name => name == "System.Net.Http.HttpRequestOut.Stop"));

        async Task UseAsync(DbConnection used) =>
            results.AddRange(await used.ExecuteScalarAsync<int>("SELECT 1"), await ReadMarkAsync(service));
    }

    [Fact]
    public async Task Work_refuses_a_command_of_another_connection_whose_trace_is_filtered()
    {
        await using var client = await server.ConnectAsync();
        await using var filtered = new NpgsqlDataSourceBuilder(shop.Orders.ConnectionString)
            .ConfigureTracing(tracing => tracing.ConfigureCommandFilter(_ => false)).Build();
        await using NpgsqlConnection own = filtered.CreateConnection(), other = filtered.CreateConnection();
        var order = shop.NextOrder();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => client.Transactions.RunAsync(own, async (_, _) =>
            {
                Assert.Equal(1, await own.ExecuteScalarAsync<int>("SELECT 1"));
                await other.ExecuteAsync($"INSERT INTO orders VALUES ({order})");
            }));

        Assert.StartsWith("a statement on another connection", error.Message, StringComparison.Ordinal);
        Assert.Equal((false, false), await shop.FindAsync(order));
    }

    [Fact]
    public async Task Scope_does_not_count_a_statement_that_a_work_has_refused()
    {
        await using var client = await server.ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        await using var connection = shop.Orders.CreateConnection();
        using var scope = Bystanders.Scope(TransactionScopeOption.Required);
        await client.Transactions.EnlistScopeAsync([connection]);
        await connection.OpenAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => transaction.CallAsync(() => connection.ExecuteAsync("SELECT 1")));

        Assert.StartsWith("a statement on another connection", error.Message, StringComparison.Ordinal);
        Assert.False(ScopeCommitter.Find(Transaction.Current!)!.Statements.IsRunning);
    }

    [Fact]
    public async Task Request_has_its_mark_only_while_it_is_sent()
    {
        await using var service = await StartServiceAsync();
        await using var transaction = await service.Keeper.Transactions.BeginAsync();
        using var request = new HttpRequestMessage(HttpMethod.Get, $"{service.Http.BaseAddress}mark");

        using var response = await transaction.CallAsync(() => _plain.SendAsync(request));

        Assert.Equal("[missing]", await response.Content.ReadAsStringAsync());
        Assert.False(request.Headers.Contains(TransactionHeaders.Token));
    }

    [Fact]
    public async Task Connection_has_a_next_user_only_when_the_pool_has_leased_its_context_again()
    {
        var pool = new PooledDbContextFactory<DbContext>(
            new DbContextOptionsBuilder<DbContext>().UseNpgsql(shop.Orders).Options);
        var (first, rule) = (await pool.CreateDbContextAsync(), new ReopeningRule(null));
        await first.Database.OpenConnectionAsync();
        await using var local = await first.Database.GetDbConnection().BeginTransactionAsync();
        PooledContexts.Observe(local, rule);
        await first.Database.UseTransactionAsync(local);
        var isAdmittedEarly = rule.Admit();

        await first.DisposeAsync();
        await using var second = await pool.CreateDbContextAsync();

        Assert.Same(first, second);
        Assert.Equal((false, true), (isAdmittedEarly, rule.Admit()));
    }

    [Fact]
    public async Task Request_of_a_work_has_its_mark_after_other_works_have_ended()
    {
        await using var service = await StartServiceAsync();
        await using var first = await service.Keeper.Transactions.BeginAsync();
        await using var second = await service.Keeper.Transactions.BeginAsync();
        var (began, ended) = (new TaskCompletionSource(), new TaskCompletionSource());
        await first.CallAsync(() => Task.CompletedTask);

        var mark = first.CallAsync(async () =>
        {
            began.SetResult();
            await ended.Task;
            return await ReadMarkAsync(service);
        });
        await Task.WhenAny(began.Task, mark);
        await second.CallAsync(() => Task.CompletedTask);
        ended.SetResult();

        Assert.Equal("[missing]", await mark);
    }

    [Fact]
    public void Library_has_a_listener_only_while_a_rule_is_attached()
    {
        using var library = new DiagnosticListener($"{Guid.NewGuid()}");
        var (events, count, states) = (new LibraryEvents(library.Name), 0, new List<(bool, int)>());
        var rule = new EventRule(_ => true, (_, _) => count++);

        foreach (var step in new[] { events.Attach, events.Detach, events.Attach, events.Detach })
        {
            step(rule);
            library.Write("event", null);
            states.Add((library.IsEnabled(), count));
        }

        Assert.Equal([(true, 1), (false, 1), (true, 2), (false, 2)], states);
    }

    [Fact]
    public void Rule_receives_each_wanted_event_once_and_no_event_of_another_rule()
    {
        var (name, seen) = ($"{Guid.NewGuid()}", new List<string>());
        var first = new EventRule(each => each == $"{name}.1", (_, data) => seen.Add($"first {data}"));
        var second = new EventRule(each => each == $"{name}.2", (_, data) => seen.Add($"second {data}"));
        Array.ForEach([first, second, first], LibraryEvents.EntityFramework.Attach);
        using var library = new DiagnosticListener(DbLoggerCategory.Name);

        foreach (var number in Enumerable.Range(1, 3))
        {
            library.Write($"{name}.{number}", library.IsEnabled($"{name}.{number}"));
        }

        Assert.Equal(["first True", "second True"], seen);
    }

    private DbConnection Connect(string library) =>
        library == "MySqlConnector" ? shop.MySql.Stock.CreateConnection() : shop.Orders.CreateConnection();

    private async Task<JoiningService> StartServiceAsync()
    {
        var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(
            app => app.MapGet("/mark", (HttpRequest request) => $"[{request.Headers[TransactionHeaders.Token]}]"));
        return service;
    }

    private Task<string> ReadMarkAsync(JoiningService service) =>
        _plain.GetStringAsync($"{service.Http.BaseAddress}mark");

    private async Task StartListenersAsync(GrainKeeperClient client)
    {
        WorkStatements.Listen();
        ContextEvents.Listen();
        await using NpgsqlConnection connection = shop.Orders.CreateConnection();
        using var scope = Bystanders.Scope(TransactionScopeOption.Required);
        await client.Transactions.EnlistScopeAsync([connection]);
    }

    /// <summary>Records the traces and events of one flow: all, or only those that other listeners want.</summary>
    private sealed class Telemetry
        : IObserver<DiagnosticListener>, IObserver<KeyValuePair<string, object?>>, IDisposable
    {
        private readonly AsyncLocal<ConcurrentQueue<string>?> _seen = new();
        private readonly ConcurrentQueue<IDisposable> _subscriptions = [];
        private readonly bool _wantsAll;

        public Telemetry(bool wantsAll)
        {
            _wantsAll = wantsAll;
            var traces = new ActivityListener
            {
                ShouldListenTo = source => source.Name is "Npgsql" or "MySqlConnector" or "System.Net.Http",
                Sample = (ref _) => IsEnabled ? ActivitySamplingResult.AllDataAndRecorded : ActivitySamplingResult.None,
                ActivityStarted = activity => _seen.Value?.Enqueue(activity.OperationName),
            };
            ActivitySource.AddActivityListener(traces);
            _subscriptions.Enqueue(traces);
            _subscriptions.Enqueue(DiagnosticListener.AllListeners.Subscribe(this));
        }

        private bool IsEnabled => _wantsAll && _seen.Value is not null;

        public async Task<List<string>> RecordAsync(Func<Task> steps)
        {
            var seen = _seen.Value = [];
            await steps();
            return [.. seen];
        }

        public void OnNext(DiagnosticListener value)
        {
            if (value.Name is "HttpHandlerDiagnosticListener" or DbLoggerCategory.Name)
            {
                _subscriptions.Enqueue(value.Subscribe(this, _ => IsEnabled));
            }
        }

        public void OnNext(KeyValuePair<string, object?> value) => _seen.Value?.Enqueue(value.Key);

        public void OnCompleted()
        {
        }

        public void OnError(Exception error)
        {
        }

        public void Dispose()
        {
            foreach (var subscription in _subscriptions)
            {
                subscription.Dispose();
            }
        }
    }
}
