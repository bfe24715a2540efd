using System.Collections.Concurrent;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests how a host treats databases that none of its workers recovers.</summary>
public sealed class WorkerCoverageTests : RecipeTest
{
    private const string Servers = "one:1";

    private readonly FakeLogger _logger = new();

    private IEnumerable<string> Warnings =>
        _logger.Collector.GetSnapshot().Where(r => r.Level >= LogLevel.Warning).Select(r => r.Message);

    [Fact]
    public async Task Program_without_a_host_prepares_without_a_worker()
    {
        var (client, orders) = (await ConnectAsync(LoopbackReplica.Options() with { Logger = _logger }), Db("orders"));

        await CommitAsync(client, orders);

        Assert.Equal(["prepare", "commit"], orders.Calls);
        Assert.Empty(Warnings);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Host_refuses_a_database_without_a_worker(bool hasOtherWorker)
    {
        var (orders, stock) = (Db("orders"), Db("stock"));
        using var host = Build(hasOtherWorker ? [orders] : null);
        await host.StartAsync();

        var error = await Assert.ThrowsAsync<CommitAbortedException>(
            () => CommitAsync(ClientOf(host), hasOtherWorker ? [orders, stock] : [stock]));

        Assert.EndsWith($"db/stock: {Refusal("stock")}", error.Message, StringComparison.Ordinal);
        Assert.Equal((true, false), (error.IsNotApplied, EnlistedRun.CanPass(error)));
        Assert.Equal(["roll back"], stock.Calls);
        Assert.Equal(hasOtherWorker ? ["prepare", "roll back"] : [], orders.Calls);
        await host.StopAsync();
    }

    [Fact]
    public async Task Commit_before_the_start_of_the_host_starts_its_workers_once()
    {
        var (orders, registrations) = (Db("orders"), 0);
        using var host = Build(null, services => services.AddGrainKeeperTransactions(o =>
        {
            registrations++;
            o.Recover(orders);
        }));

        await CommitAsync(ClientOf(host), orders);
        await host.StartAsync();
        await host.StopAsync();

        Assert.Equal(["prepare", "commit", "dispose"], orders.Calls);
        Assert.Equal(1, registrations);
    }

    [Fact]
    public async Task Prepare_waits_for_its_own_worker_but_not_for_one_whose_database_is_down()
    {
        var answer = new TaskCompletionSource();
        var (orders, down) = (Db("orders", answer.Task), Db("down", new TaskCompletionSource().Task));
        using var host = Build([down, orders]);
        await host.StartAsync();
        var coverage = ClientOf(host).Workers;

        var waiting = coverage.RequireAsync(orders, default);
        Assert.False(waiting.IsCompleted);
        answer.SetResult();
        await SoonAsync(waiting);

        Assert.True(coverage.RequireAsync(orders, default).IsCompletedSuccessfully);
        await CommitAsync(ClientOf(host), orders);
        Assert.Equal(["prepare", "commit"], orders.Calls);
        await host.StopAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Refusal_names_a_worker_that_has_not_answered_in_time()
    {
        var down = Db("down", new TaskCompletionSource().Task);
        using var host = Build([down]);
        await host.StartAsync();

        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => CommitAsync(ClientOf(host), down));

        Assert.Matches("no recovery worker for db/down.*for db/down have not answered within 5 s", error.Message);
        Assert.Equal(["roll back"], down.Calls);
        await host.StopAsync();
    }

    [Theory]
    [InlineData("first", true)]
    [InlineData("second", false)]
    public async Task New_identity_is_admitted_and_the_former_one_only_on_the_same_server(string server, bool admits)
    {
        var (orders, pooled) = (Db("orders"), Db("orders"));
        using var host = Build([orders]);
        await host.StartAsync();
        await CommitAsync(ClientOf(host), orders);

        (orders.DatabaseId, orders.Server) = ("renamed", server);
        await CommitAsync(ClientOf(host), orders);
        var error = await Record.ExceptionAsync(() => CommitAsync(ClientOf(host), pooled));

        Assert.Equal(["prepare", "commit", "prepare", "commit"], orders.Calls);
        Assert.Equal(admits ? ["prepare", "commit"] : ["roll back"], pooled.Calls);
        Assert.Equal(admits ? null : Refusal("orders"), error?.InnerException?.Message);
        await host.StopAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Running_host_without_databases_adds_a_worker_once_and_outside_of_the_callers_flow(bool registers)
    {
        var (tenant, duplicate) = (Db("tenant"), Db("tenant"));
        var host = Build(registers ? [] : null);
        await host.StartAsync();
        var workers = host.Services.GetRequiredService<RecoveryWorkers>();

        Database.Flow.Value = "a work";
        Assert.Throws<IOException>(() => workers.Add("tenant", _ => throw new IOException()));
        workers.Add("tenant", o => o.Recover(tenant));
        workers.Add("tenant", o => o.Recover(duplicate));
        await CommitAsync(ClientOf(host), tenant);
        await host.StopAsync();
        await ((IAsyncDisposable)host).DisposeAsync();

        Assert.Equal(["prepare", "commit", "dispose"], tenant.Calls);
        Assert.Equal([null], tenant.ListedIn.Distinct());
        Assert.Equal((0, 0), (duplicate.Calls.Count, duplicate.ListedIn.Count));
    }

    [Fact]
    public async Task Added_worker_finishes_a_committed_transaction()
    {
        using var host = Build(null);
        await host.StartAsync();
        var (client, record) = (ClientOf(host), new EnlistedTransactionRecord { Databases = [new("db", "tenant")] });
        var id = await client.EnlistedTransactions.CreateAsync(record);
        Assert.True((await client.TryMultiAsync(RecordStore.Commit(id, record))).Succeeded);
        var tenant = Db("tenant");
        tenant.Prepared = [(id + "/1", TimeSpan.FromMinutes(1))];

        host.Services.GetRequiredService<RecoveryWorkers>().Add("tenant", o => o.Recover(tenant));

        await Eventually.Is(() => !tenant.Calls.IsEmpty, "the worker's commit");
        Assert.Equal(["commit"], tenant.Calls);
        await host.StopAsync();
    }

    [Fact]
    public async Task Keyed_client_prepares_only_in_the_databases_of_its_own_workers()
    {
        var (orders, stock) = (Db("orders"), Db("stock"));
        using var host = Build([orders], services => services
            .AddKeyedGrainKeeperClient("sales", settings => settings.Servers = Servers)
            .AddKeyedGrainKeeperClient("other", settings => settings.Servers = Servers)
            .AddGrainKeeperTransactions("sales", (_, o) => o.Recover(stock)));
        await host.StartAsync();
        var sales = host.Services.GetRequiredKeyedService<GrainKeeperClient>("sales");
        var other = host.Services.GetRequiredKeyedService<GrainKeeperClient>("other");

        await CommitAsync(sales, stock);
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => CommitAsync(sales, orders));
        await Assert.ThrowsAsync<CommitAbortedException>(() => CommitAsync(other, stock));
        await Assert.ThrowsAsync<CommitAbortedException>(() => CommitAsync(ClientOf(host), stock));

        Assert.Contains("to AddGrainKeeperTransactions(\"sales\", …)", error.Message, StringComparison.Ordinal);
        Assert.Equal(["roll back"], orders.Calls);
        Assert.Equal(["prepare", "commit", "roll back", "roll back"], stock.Calls);
        await host.StopAsync();
    }

    [Theory]
    [InlineData(null)]
    [InlineData("sales")]
    public async Task Worker_finishes_a_transaction_while_an_earlier_service_waits_for_it(string? key)
    {
        var (client, record) = (await ConnectAsync(), new EnlistedTransactionRecord { Databases = [new("db", "a")] });
        var id = await client.EnlistedTransactions.CreateAsync(record);
        await client.MultiAsync(RecordStore.Commit(id, record));
        var database = Db("a");
        database.Prepared = [(id + "/1", TimeSpan.FromMinutes(1))];
        using var host = Build(null, services =>
        {
            services.AddHostedService(_ => new Migration(database));
            _ = key is null
                ? services.AddGrainKeeperTransactions(o => o.Recover(database))
                : services.AddKeyedGrainKeeperClient(key, settings => settings.Servers = Servers)
                    .AddGrainKeeperTransactions(key, (_, o) => o.Recover(database));
        });

        await host.StartAsync();
        await host.StopAsync();

        Assert.Equal(["commit", "dispose"], database.Calls);
    }

    [Fact]
    public async Task Worker_names_once_the_transaction_that_waits_for_a_former_identity()
    {
        var clock = new AdvanceableTimeProvider();
        var client = await ConnectAsync();
        var record = new EnlistedTransactionRecord { Databases = [new("db/orders", "before the upgrade")] };
        var id = await client.EnlistedTransactions.CreateAsync(record);
        Assert.True((await client.TryMultiAsync(RecordStore.Commit(id, record))).Succeeded);
        await client.EnlistedTransactions.CreateAsync(record with { Databases = [new("db/running", "other")] });
        var (recovery, database) = (new RecoveryWorker(client, clock, _logger), Db("orders"));

        await recovery.RecoverAsync(database, [], default);
        Assert.Empty(Warnings);
        for (var round = 0; round < 2; round++)
        {
            clock.Advance(WorkerCoverage.MaxWait);
            await recovery.RecoverAsync(database, [], default);
        }

        Assert.Matches($"wait for db/orders.*{id}.*before the upgrade.*pg_upgrade", Assert.Single(Warnings));
    }

    private static string Refusal(string name) =>
        $"this host runs no recovery worker for db/{name}, so a crash could leave half of a commit: pass that database "
        + "to AddGrainKeeperTransactions, or to RecoveryWorkers.Add while the host runs";

    private static Database Db(string name, Task? answering = null) => new(name, answering ?? Task.CompletedTask);

    private static GrainKeeperClient ClientOf(IHost host) => host.Services.GetRequiredService<GrainKeeperClient>();

    private static async Task CommitAsync(GrainKeeperClient client, params Database[] databases)
    {
        await using var transaction =
            new TransactionBuilder((TransactionClient)client.Transactions, new(), new("root:7:1", [], 0, []));
        Array.ForEach(databases, database => transaction.Enlist(database));
        await transaction.CommitOrThrowAsync();
    }

    /// <summary>Builds a host whose client reaches the replica. With null, it registers only that client.</summary>
    private IHost Build(Database[]? recovered, Action<IServiceCollection>? configure = null)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddGrainKeeperClient(settings => settings.Servers = Servers)
            .AddKeyedSingleton<Func<GrainKeeperClientOptions, GrainKeeperClient>>(
                Servers, _ => GrainKeeperClient.Start(LoopbackReplica.Options(), Replica, new Random(1)));
        _ = recovered is null ? null : builder.Services.AddGrainKeeperTransactions(o => o.Recover(recovered));
        configure?.Invoke(builder.Services);
        return builder.Build();
    }

    /// <summary>Waits for the locks of a prepared transaction, in the first phase of a host's start.</summary>
    private sealed class Migration(Database database) : IHostedLifecycleService
    {
        public Task StartingAsync(CancellationToken cancellationToken) =>
            Eventually.Is(() => database.Prepared is [], "the end of the prepared transaction");

        public Task StartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }

    private sealed class Database(string name, Task answering) : ITransactionResource, IRecoverableDatabase
    {
        public static AsyncLocal<string?> Flow { get; } = new();

        public string Name { get; } = "db/" + name;

        public string DatabaseId { get; set; } = name;

        public string? Server { get; set; } = "first";

        public (string, TimeSpan)[] Prepared { get; set; } = [];

        public ConcurrentQueue<string> Calls { get; } = [];

        /// <summary>The value of <see cref="Flow"/> in each request of a worker.</summary>
        public ConcurrentQueue<string?> ListedIn { get; } = [];

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) => Note("prepare");

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Note("commit");

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Note("roll back");

        public async Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
        {
            ListedIn.Enqueue(Flow.Value);
            await answering.WaitAsync(cancellationToken);
            return new PreparedTransactions(DatabaseId, Prepared) { Server = Server };
        }

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => new(Note("dispose"));

        private Task<string?> Note(string call)
        {
            Prepared = [];
            Calls.Enqueue(call);
            return Task.FromResult<string?>(null);
        }
    }
}
