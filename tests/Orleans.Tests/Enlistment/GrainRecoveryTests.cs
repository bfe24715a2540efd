using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using MySqlConnector;
using Npgsql;
using Orleans.Configuration;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Transactions over grains whose storage, activations or configuration fail.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class GrainRecoveryTests(GrainKeeperFixture keeper) : IAsyncLifetime
{
    private readonly PurseStorage _storage = new();
    private string _servers = string.Empty;

    public async Task InitializeAsync() => _servers = await PurseCluster.CreateChrootAsync(keeper);

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact]
    public async Task Failed_or_unanswered_write_aborts_before_the_decision_and_is_repeated_after_it()
    {
        await using var bank = await StartAsync();
        foreach (var (write, isStored) in new[] { (1, false), (1, true), (2, false), (2, true) })
        {
            IPurse[] purses = [bank.NewPurse(), bank.NewPurse()];
            await using var transaction = await bank.AddAsync(30, purses, waits: false);
            bank.Silo.GetRequiredService<FailingStorage>().Fail(purses[1].GetGrainId(), write, isStored);

            var outcome = await transaction.TryCommitAsync();

            Assert.Contains(write == 1 ? "could not write" : "Committed", $"{outcome}", StringComparison.Ordinal);
            await Task.WhenAll(purses.Select(p => bank.SettlesAsync(p, write == 1 ? 0 : 30)));
        }
    }

    [Fact]
    public async Task Grain_commits_after_several_calls_have_waited_for_a_failed_load()
    {
        await using var bank = await StartAsync();
        var purse = await bank.CommitHalfAsync();
        var (reached, failed) = (new TaskCompletionSource(), new TaskCompletionSource());
        _storage.BeforeRead = () => reached.TrySetResult() ? failed.Task : Task.CompletedTask;
        await reached.Task.WaitAsync(TimeSpan.FromSeconds(60));
        var resource = purse.AsReference<ITransactionalResourceExtension>();
        Enumerable.Range(0, 2).ToList().ForEach(_ => resource.Abort(PurseGrain.State, Guid.NewGuid()).Ignore());
        await purse.Activate();
        _storage.Repair(purse);

        failed.SetException(new IOException("the storage is down"));

        await bank.SettlesAsync(purse, 30);
        Assert.Equal(31, await purse.Add(1));
    }

    [Fact]
    public async Task Worker_commits_inactive_grains_despite_a_broken_one_and_then_frees_the_required_lock()
    {
        await using var old = await StartAsync();
        var broken = await old.CommitHalfAsync();
        var purse = old.NewPurse();
        _storage.KeepPrepared(purse);
        var settings = new TransactionSettings { Timeout = new(0, 0, 5), WaitForParticipants = false };
        await using (var transaction = await old.Keeper.Transactions.BeginAsync(settings))
        {
            transaction.Require(await old.Keeper.GetLock("/lock").AcquireAsync());
            await transaction.EnlistAsync(old.Grains, () => purse.Add(30));
            await transaction.CommitOrThrowAsync();
        }

        await old.DisposeAsync();
        _storage.Repair(purse);
        await using var bank = await StartAsync();
        await using var held = await bank.Keeper.GetLock("/lock").TryAcquireAsync(TimeSpan.FromSeconds(60));

        Assert.Equal((true, (30, 0), (0, 1)), (held is not null, _storage.Of(purse), _storage.Of(broken)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Only_the_worker_passes_call_filters_that_demand_a_user(bool commits)
    {
        await using var old = await StartAsync();
        var purse = commits ? await old.CommitHalfAsync() : old.NewPurse();
        _storage.KeepPrepared(purse);
        await (commits ? Task.CompletedTask : old.PrepareAsync(await old.AddAsync(30, [purse]), purse));
        await old.DisposeAsync();
        _storage.Repair(purse);

        await using var bank = await StartAsync(silo => Filter(Filter(silo).UseGrainKeeperTransactions()));

        await bank.SettlesAsync(purse, commits ? 30 : 0);
        var records = await bank.Keeper.GetChildrenPageAsync(PurseCluster.Records, null, 100);
        var record = $"{PurseCluster.Records}/{records.Names.Single()}";
        await Eventually.Is(
            async () => (await bank.Keeper.GetTextAsync(record)).Contains("finished", StringComparison.Ordinal), "end");
        RequestContext.Set("grainkeeper.worker", true);
        await Assert.ThrowsAsync<UnauthorizedAccessException>(bank.Find(purse).Activate);

        static ISiloBuilder Filter(ISiloBuilder silo) =>
            silo.AddIncomingGrainCallFilter(call => Demand(call)).AddOutgoingGrainCallFilter(call => Demand(call));

        static Task Demand(IGrainCallContext call) =>
            call.InterfaceMethod.DeclaringType!.FullName!.StartsWith("Orleans.", StringComparison.Ordinal)
                ? call.Invoke()
                : throw new UnauthorizedAccessException("the call has no user");
    }

    [Fact]
    public async Task Outdated_activation_does_not_finish_a_commit_although_Orleans_acknowledges_it()
    {
        await using var first = await StartAsync();
        await using var second = await StartAsync();
        var purse = first.NewPurse();
        var outdated = await second.Find(purse).Activate();
        await second.Find(purse).AsReference<ITransactionalResourceExtension>()
            .Confirm(PurseGrain.State, Guid.NewGuid(), DateTime.UtcNow);
        _storage.KeepPrepared(purse);
        await using var transaction = await first.AddAsync(30, [purse], waits: false);
        await transaction.CommitOrThrowAsync();

        await first.DisposeAsync();
        _storage.Repair(purse);

        await second.SettlesAsync(purse, 30);
        Assert.NotEqual(outdated, await second.Find(purse).Activate());
    }

    [Fact]
    public async Task Workers_of_other_services_leave_a_commit_unfinished_even_with_the_same_ServiceId()
    {
        await using var old = await StartAsync();
        var purse = await old.CommitHalfAsync();
        await old.DisposeAsync();
        _storage.Repair(purse);
        await using var other = await StartAsync(UseOtherService);
        await using var twin = await new PurseCluster(_servers, new PurseStorage()).StartAsync();
        await twin.LogsAsync("another service has the same ServiceId");
        Assert.Equal((0, 1), _storage.Of(purse));

        await using var bank = await StartAsync();

        await bank.SettlesAsync(purse, 30);
    }

    [Theory]
    [InlineData(false, "call UseGrainKeeperTransactions in every silo")]
    [InlineData(true, "give the caller the ServiceId of the silos")]
    public async Task Silo_that_could_not_recover_the_transaction_prepares_nothing(bool hasPackage, string remedy)
    {
        await using var bank = await StartAsync(hasPackage ? UseOtherService : silo => silo.UseTransactions());
        var purse = bank.NewPurse();
        await using var transaction = await bank.AddAsync(30, [purse]);

        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());

        Assert.Contains(remedy, aborted.Reason, StringComparison.Ordinal);
        Assert.Equal((0, 1), (_storage.AccessesOf(purse).Writes, await purse.Add(1)));
    }

    [Fact]
    public async Task Grain_cancels_a_version_that_no_record_has_named_after_that_record_was_deleted()
    {
        await using var old = await StartAsync();
        var purse = old.NewPurse();
        _storage.KeepPrepared(purse);
        await using (var transaction = await old.AddAsync(30, [purse]))
        {
            await old.PrepareAsync(transaction, purse);
        }

        // Up to 0.10.0, a program did not wait for the storage, and a version had no mark.
        var id = (await old.Keeper.GetChildrenAsync(PurseCluster.Records)).Names.Single();
        await using (var session = await old.ConnectAsync())
        {
            await old.DisposeAsync();
            await session.EnlistedTransactions.RemoveAsync(id);
        }

        _storage.Replace(purse, id + "@0", id + "@");
        _storage.Repair(purse);
        await using var bank = await StartAsync();

        await bank.Find(purse).Activate();

        await bank.SettlesAsync(purse, 0);
    }

    [Fact]
    public async Task Grains_PostgreSQL_MySQL_and_a_node_reach_one_outcome_under_a_lock()
    {
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        using var mysql = await ExternalStoreProcess.StartMySqlAsync();
        await using var first =
            NpgsqlDataSource.Create($"Host=127.0.0.1:{postgres.Port};Username=gk;Database=postgres");
        await using var root = new MySqlDataSource($"Server=127.0.0.1;Port={mysql.Port};User ID=root");
        await root.CreateCommand("create database bank; create table bank.outbox (id int)").ExecuteNonQueryAsync();
        await first.CreateCommand("create table outbox (id int)").ExecuteNonQueryAsync();
        await using var second = new MySqlDataSource(root.ConnectionString + ";Database=bank");
        await using var bank =
            await StartAsync(s => s.UseGrainKeeperTransactions(o => o.Recover(first).Recover(second)));
        var purse = bank.NewPurse();
        await using var held = await bank.Keeper.GetLock("/lock").AcquireAsync();

        var own = bank.Silo.GetRequiredService<GrainKeeperClient>();
        await using var blind = await bank.ConnectAsync(detectsRollbacks: false);
        foreach (var (caller, result) in new[] { (own, "Committed"), (own, "NodeExists"), (blind, "DetectRoll") })
        {
            await using var one = first.CreateConnection();
            await using var two = second.CreateConnection();
            await using var transaction = await caller.Transactions.BeginAsync();
            await transaction.Require(held).EnlistAsync(one);
            await transaction.EnlistAsync(bank.Grains, () => purse.Add(30));
            await transaction.EnlistAsync(two);
            await new NpgsqlCommand("insert into outbox values (1)", one).ExecuteNonQueryAsync();
            await new MySqlCommand("insert into outbox values (1)", two).ExecuteNonQueryAsync();

            var outcome = await transaction.Tree("root", TreeOperation.CreateText("/n", "")).TryCommitAsync();

            Assert.Contains(result, $"{outcome}", StringComparison.Ordinal);
            Assert.Equal(30, await purse.Read());
            Assert.Equal(1L, await first.CreateCommand("select count(*) from outbox").ExecuteScalarAsync());
            Assert.Equal(1L, await second.CreateCommand("select count(*) from outbox").ExecuteScalarAsync());
        }
    }

    private static void UseOtherService(ISiloBuilder silo) =>
        silo.UseGrainKeeperTransactions().Services.PostConfigure<ClusterOptions>(o => o.ServiceId = "other");

    private Task<PurseCluster> StartAsync() => new PurseCluster(_servers, _storage).StartAsync();

    private Task<PurseCluster> StartAsync(Action<ISiloBuilder> configure) =>
        new PurseCluster(_servers, _storage) { Configure = configure }.StartAsync();
}
