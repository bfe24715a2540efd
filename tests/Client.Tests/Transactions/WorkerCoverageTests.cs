using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Client.Transactions.Committing;
using GrainKeeper.Core.AtomicCommit.Programs;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the warnings about databases that no worker of a host recovers.</summary>
public sealed class WorkerCoverageTests : RecipeTest
{
    private readonly FakeLogger _logger = new();

    private IEnumerable<string> Warnings =>
        _logger.Collector.GetSnapshot().Where(r => r.Level >= LogLevel.Warning).Select(r => r.Message);

    [Fact]
    public async Task Host_without_a_worker_warns_once_for_each_database()
    {
        await using var client = await Replica.ConnectAsync(LoopbackReplica.Options() with { Logger = _logger });

        await CommitAsync(client, new Database("orders"));
        await CommitAsync(client, new Database("orders"), new Database("stock"));

        Assert.Collection(
            Warnings, w => Assert.Matches(Missing("orders"), w), w => Assert.Matches(Missing("stock"), w));
    }

    [Fact]
    public async Task Host_warns_only_of_the_database_that_its_worker_lacks()
    {
        await using var client = await Replica.ConnectAsync(LoopbackReplica.Options() with { Logger = _logger });
        var orders = new Database("orders");
        await using var services = new ServiceCollection().AddLogging().AddSingleton<IGrainKeeperClient>(client)
            .AddGrainKeeperTransactions(o => o.Recover(orders)).BuildServiceProvider();
        var worker = services.GetRequiredService<IHostedService>();

        // An earlier service of the host commits before the worker has started.
        await CommitAsync(client, orders, new Database("stock"));
        Assert.Empty(Warnings);
        await worker.StartAsync(default);
        await Eventually.Is(() => Warnings.Any(), "the warning");
        await worker.StopAsync(default);

        Assert.Matches(Missing("stock"), Assert.Single(Warnings));
    }

    [Fact]
    public async Task Worker_names_once_the_transaction_that_waits_for_a_former_identity()
    {
        var clock = new AdvanceableTimeProvider();
        var client = await ConnectAsync();
        var record = new EnlistedTransactionRecord { Databases = [new("db/orders", "before the upgrade")] };
        var id = await client.EnlistedTransactions.CreateAsync(record);
        Assert.True((await client.MultiAsync(EnlistedTransactionStore.Commit(id, record))).Succeeded);
        await client.EnlistedTransactions.CreateAsync(record with { Databases = [new("db/running", "other")] });
        var (recovery, database) = (new EnlistedTransactionRecovery(client, clock, _logger), new Database("orders"));

        await recovery.RecoverAsync(database, [], default);
        Assert.Empty(Warnings);
        for (var round = 0; round < 2; round++)
        {
            clock.Advance(WorkerCoverage.MaxWait);
            await recovery.RecoverAsync(database, [], default);
        }

        Assert.Matches($"wait for db/orders.*{id}.*before the upgrade.*pg_upgrade", Assert.Single(Warnings));
    }

    private static string Missing(string name) =>
        $"in db/{name}, but runs no recovery worker.*AddGrainKeeperTransactions";

    private static async Task CommitAsync(GrainKeeperClient client, params Database[] databases)
    {
        await using var transaction = new EnlistedCommit(client, "root:7:1", TimeSpan.FromSeconds(60));
        Array.ForEach(databases, transaction.Enlist);
        Assert.IsType<TransactionOutcome.Committed>(await transaction.CommitAsync(new MultiDecider([]), default));
    }

    private sealed class Database(string id) : ITransactionResource, IRecoverableDatabase
    {
        public string Name => "db/" + id;

        public string DatabaseId => id;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) =>
            Task.FromResult(new PreparedTransactions(id, []));

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
