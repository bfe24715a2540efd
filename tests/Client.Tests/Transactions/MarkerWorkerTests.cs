using System.Text;
using Dapper;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.Extensions.Logging.Testing;
using Microsoft.Extensions.Time.Testing;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A worker settles the delegations of a program that has died, and deletes markers.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class MarkerWorkerTests(ShopDatabases shop, OnePhaseDatabase postgres, GrainKeeperTestServer server)
    : LastShopTest(shop, postgres, server)
{
    private const string Markers = "SELECT outcome FROM grainkeeper_decisions";
    private readonly FakeLogger _logger = new();
    private readonly FakeTimeProvider _time = new();
    private ILastDatabase _database = null!;
    private DecidingDatabase _own = null!;
    private RecoveryWorker _worker = null!;

    private RecordStore Store => Shop.Keeper.EnlistedTransactions;

    [Theory]
    [InlineData(LastKind.Sqlite, true)]
    [InlineData(LastKind.Sqlite, false)]
    [InlineData(LastKind.Postgres, true)]
    [InlineData(LastKind.Postgres, false)]
    public async Task Second_round_settles_a_branch_without_its_caller_and_then_deletes_the_marker(
        LastKind kind, bool hasCommitted)
    {
        await StartAsync(kind);
        await using var end = _database;
        var caller = await DelegateAsync(_own);
        var branch = await DelegateAsync(_own, caller);
        await Store.DeleteAsync(caller, -1, default);
        await (hasCommitted ? Shop.AskAsync(Insert(caller)) : Task.CompletedTask);

        await RoundAsync();
        Assert.Equal(("last", hasCommitted ? "commit" : string.Empty), await DescribeAsync(branch));
        await RoundAsync();

        Assert.Equal((hasCommitted ? "commit" : "abort", string.Empty), await DescribeAsync(branch));
        var data = (await Shop.Keeper.GetDataAsync(RecordStore.PathOf(branch))).Data;
        Assert.Contains("\"later\":7", Encoding.UTF8.GetString(data.Span), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Open_transaction_blocks_only_its_own_probe()
    {
        await StartAsync(LastKind.Postgres);
        await using var end = _database;
        var (open, dead) = (await DelegateAsync(_own), await DelegateAsync(_own));
        await using var program = await Shop.Source.OpenConnectionAsync();
        await program.ExecuteAsync($"BEGIN; {Insert(open)}");
        await RoundAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(RoundAsync);

        Assert.Equal(("last", "abort"), ((await DescribeAsync(open)).Decision, (await DescribeAsync(dead)).Decision));
        Assert.Contains($"the marker of {open} is missing", error.Message, StringComparison.Ordinal);
        await program.ExecuteAsync("COMMIT");
        await RoundAsync();
        Assert.Equal(("commit", string.Empty), await DescribeAsync(open));
    }

    [Theory]
    [InlineData(LastKind.Sqlite, true)]
    [InlineData(LastKind.Postgres, false)]
    public async Task Copy_of_the_database_settles_nothing_and_the_worker_warns_once(LastKind kind, bool hasName)
    {
        await StartAsync(kind);
        await using var end = _database;
        var id = await DelegateAsync(hasName ? _own with { Address = "other" } : _own with { Name = Guid.NewGuid() });

        for (var round = 0; round < 4; round++)
        {
            await RoundAsync();
            _time.Advance(WorkerCoverage.MaxWait);
        }

        Assert.Equal(("last", string.Empty), await DescribeAsync(id));
        Assert.Single(_logger.Collector.GetSnapshot(), line => line.Message.Contains($"{id} waits for the local"));
        await Store.DeleteAsync(id, -1, default);
    }

    [Theory]
    [InlineData(LastKind.Sqlite)]
    [InlineData(LastKind.Postgres)]
    public async Task Probe_in_a_database_with_another_name_inserts_and_reads_nothing(LastKind kind)
    {
        await StartAsync(kind);
        await using var end = _database;
        var (key, other) = (Guid.NewGuid().ToString(), _own with { Name = Guid.NewGuid() });

        await Assert.ThrowsAnyAsync<System.Data.Common.DbException>(
            () => _database.Markers.InsertAbortAsync(new(other, new(key, 1), []), default));

        await Shop.AskAsync(Insert(key));
        Assert.Null(await _database.Markers.ReadAsync(new(other, new(key, 1), []), default));
        Assert.True(await _database.Markers.ReadAsync(new(_own, new(key, 1), []), default));
    }

    [Fact]
    public async Task Primary_that_has_lost_its_standby_proves_no_abort()
    {
        await StartAsync(LastKind.Postgres);
        await using var end = _database;
        var id = await DelegateAsync(_own);
        await RoundAsync();
        await Postgres.SetStandbyAsync("missing");

        var failure = await Record.ExceptionAsync(RoundAsync);

        await Postgres.SetStandbyAsync(string.Empty);
        Assert.Equal((true, "last"), (failure is not null, (await DescribeAsync(id)).Decision));
        await RoundAsync();
        Assert.Equal("abort", (await DescribeAsync(id)).Decision);
    }

    [Fact]
    public async Task Markers_of_another_tree_stay_and_so_do_those_that_the_history_lacks()
    {
        await StartAsync(LastKind.Sqlite);
        var own = await DelegateAsync(_own);
        await Store.DeleteAsync(own, -1, default);
        var foreign = Guid.NewGuid().ToString();
        var lost = (await Store.ReadIdsAsync(default))!.Value.Create(new(Shop.Keeper.LastZxid + 1_000), random: 1);
        await Shop.AskAsync($"{Insert(own)}; {Insert(foreign)}; {Insert(lost)}");

        await RoundAsync();

        Assert.Equal(
            string.Join(' ', new[] { foreign, lost }.Order(StringComparer.Ordinal)),
            await Shop.AskAsync("SELECT id FROM grainkeeper_decisions ORDER BY id"));
    }

    private async Task StartAsync(LastKind kind)
    {
        await Shop.StartAsync(kind, hasWorker: false);
        _database = Shop.Source is NpgsqlDataSource source
            ? new NpgsqlRecoverableDatabase(source)
            : new SqliteDatabase(Shop.Source);
        var listed = await _database.ListAsync(string.Empty, default);
        _own = (await ((MarkerTables)_database.Markers).RequireAsync(listed.Server, default))!.Database;
        _worker = new(Shop.Keeper, _time, _logger);
    }

    private Task RoundAsync() => _worker.RecoverAsync(_database, [], default);

    private string Insert(string key) => DecisionTables.Default.Insert(new(key, 1), commits: true, _own.Name);

    private async Task<string> DelegateAsync(DecidingDatabase database, string? caller = null)
    {
        var record = new EnlistedTransactionRecord { Caller = caller, Databases = [new("stock", "1/2")] };
        var id = await Store.CreateAsync(record);
        byte[] later = [.. "{\"later\":7,"u8, .. record.Encode()[1..]];
        await Shop.Keeper.MultiAsync(RecordStore.CommitEncoded(
            id, EnlistedTransactionRecord.WithDecision(later, EnlistedTransactionRecord.Last, database)));
        return id;
    }

    private async Task<(string? Decision, string Markers)> DescribeAsync(string id) =>
        ((await Store.ReadAsync(id, default))?.Record.Decision, await Shop.AskAsync(Markers));
}
