using System.Data.Common;
using System.Text.Json.Nodes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;
using Microsoft.Data.Sqlite;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests <c>gk tx</c> with transactions that a last database decides.</summary>
[Trait("Tier", "Full")]
public sealed class TxLastDatabaseTests : IAsyncLifetime
{
    private static readonly DecidingDatabase Orders = new("/data/orders.db", Guid.NewGuid());
    private static readonly EnlistedDatabase Items = new("items", "2");
    private static readonly EnlistedTransactionRecord Order = new() { Program = "shop", Transaction = "root:1:1" };

    private GrainKeeperTestServer _server = null!;
    private GrainKeeperClient _client = null!;
    private string _caller = null!;
    private string _branch = null!;

    private RecordStore Store => _client.EnlistedTransactions;

    private EnlistedTransactionRecord Branch => Order with { Program = "stock", Caller = _caller, Databases = [Items] };

    public async Task InitializeAsync()
    {
        _server = await GrainKeeperTestServer.StartAsync();
        _client = await _server.ConnectAsync();
        _caller = await Store.CreateAsync(Order);
        _branch = await Store.CreateAsync(Branch);
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _server.DisposeAsync();
    }

    [Fact]
    public async Task Deciding_transaction_is_listed_and_shown_with_its_database_and_then_with_its_outcome()
    {
        await DelegateAsync(Orders);

        var listed = (await JsonAsync("list")).AsArray().ToDictionary(t => $"{t!["id"]}");
        Assert.Equal(
            ["deciding /data/orders.db", "deciding /data/orders.db items"],
            from id in new[] { _caller, _branch }
            select $"{listed[id]!["state"]} {string.Join(' ', listed[id]!["participants"]!.AsArray())}");
        Assert.Empty((await JsonAsync("list", "--in-doubt")).AsArray());
        var shown = await GkAsync("show", _caller);
        Assert.Contains("  it is deciding: the commit in /data/orders.db decides it.", shown);
        Assert.Contains($"  branch 1: {_branch} deciding, in stock", shown);
        Assert.Equal(2, StatementsOf(shown).Length);
        Assert.Equal(StatementsOf(shown), StatementsOf(await GkAsync("show", _branch)));

        await SettleAsync(_caller, EnlistedTransactionRecord.Abort);
        await SettleAsync(_branch, EnlistedTransactionRecord.Abort);

        var json = await JsonAsync("show", _caller);
        Assert.Equal(
            ("/data/orders.db has not committed it, or an operator has aborted it", "/data/orders.db", null),
            ($"{json["outcome"]!["reason"]}", $"{json["decidedBy"]}", json["probe"]));
        Assert.Equal(
            [
                "begins", "begins in items",
                "delegates the decision to /data/orders.db: all other participants have prepared",
                "its caller delegates the decision to /data/orders.db",
                .. Enumerable.Repeat("has the decision abort, from /data/orders.db or by hand", 2),
            ],
            json["lines"]!.AsArray().Select(line => $"{line!["what"]}".Split(" (zxid")[0]));
    }

    [Theory]
    [InlineData("commit")]
    [InlineData("abort")]
    public async Task Decision_asks_for_the_probe_and_changes_only_the_decision(string decision)
    {
        await DelegateAsync(Orders);
        var later = JsonNode.Parse((await _client.GetDataAsync(RecordStore.PathOf(_branch))).Data.Span)!;
        later["later"] = 1;
        await _client.SetDataAsync(RecordStore.PathOf(_branch), later.ToJsonString());

        var question = await TryAsync("resolve", _caller, decision);
        Assert.Contains($"first run the statements that 'gk tx show {_caller}' prints", question.Error);
        Assert.Contains($"is a branch of {_caller}", (await TryAsync("resolve", _branch, decision, "--yes")).Error);
        await GkAsync("resolve", _caller, decision, "--yes");

        later["decision"] = decision;
        Assert.Equal(later.ToJsonString(), (await _client.GetDataAsync(RecordStore.PathOf(_branch))).GetText());
        Assert.Equal(decision, (await Store.ReadAsync(_caller, default))!.Record.Decision);
    }

    [Fact]
    public async Task Log_shows_the_delegated_branch_and_the_database_after_workers_have_rewritten_the_records()
    {
        string[] all = [_caller, _branch, await Store.CreateAsync(Branch)];
        await DelegateAsync(Orders);
        foreach (var id in all)
        {
            await Store.RemoveAsync(id);
            await Store.MarkInDoubtAsync(id, null, Items, default);
        }

        Assert.Equal(2, StatementsOf(await GkAsync("show", _caller)).Length);
        await GkAsync("resolve", _caller, "commit", "--yes");

        var found = await Store.ReadAsync(all, ReadConsistency.Linearizable, default);
        Assert.Equal(["commit", "commit", "abort"], all.Select(id => found[id].Record.Decision));
    }

    [Fact]
    public async Task Texts_of_a_record_never_become_statements()
    {
        await DelegateAsync(Orders with { Address = "a'\n    SELECT 1;\u001b[2J" });
        var odd = await Store.CreateAsync(
            Branch with { Caller = "'); SELECT 1; --", Decision = "last", DecidedBy = Orders });
        await Store.EndAsync(odd, default);

        var shown = await GkAsync("show", _caller);

        Assert.Equal(DecisionTables.Default.Probe(_caller, Orders.Name).Select(s => s + ";"), StatementsOf(shown));
        Assert.DoesNotContain('\u001b', shown);
        Assert.Empty(StatementsOf(await GkAsync("show", odd)));
    }

    [Fact]
    public async Task Printed_statements_find_the_outcome_in_SQLite()
    {
        using var directory = new TemporaryDirectory();
        await using var database = SqliteFactory.Instance.CreateDataSource(
            $"Data Source={directory.Below("orders.db")};Pooling=false;Default Timeout=1");
        await FollowStatementsAsync(database);
    }

    [Fact]
    public async Task Printed_statements_find_the_outcome_in_PostgreSQL()
    {
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB");
        await using var database = NpgsqlDataSource.Create(
            $"Host=127.0.0.1;Port={postgres.Port};Username=gk;Database=postgres;Options=-c lock_timeout=100");
        await FollowStatementsAsync(database);
    }

    private static string[] StatementsOf(string shown) =>
    [
        .. shown.Split('\n').Select(line => line.Trim())
            .Where(line => line.Split(' ')[0] is "INSERT" or "SELECT"),
    ];

    private static async Task<object?> RunAsync(DbConnection connection, string statement)
    {
        await using var command = connection.CreateCommand();
        command.CommandText = statement;
        return await command.ExecuteScalarAsync();
    }

    /// <summary>Follows the instructions, with those of gk, of gk before the delegation, and of the manual.</summary>
    private async Task FollowStatementsAsync(DbDataSource database)
    {
        await Store.WriteAsync(_caller, Order with { Decision = "unknown", DecidedBy = Orders with { Name = null } });
        await Store.EndAsync(_caller, default);
        var early = StatementsOf(await GkAsync("show", _caller));
        await Store.WriteAsync(_caller, Order with { Decision = "last", DecidedBy = Orders });
        var delegated = StatementsOf(await GkAsync("show", _caller));
        var manual = StatementsOf(Repository.Read("docs/use/transactions-in-doubt.md").Replace("'ID'", $"'{_caller}'"))
            .Where(statement => statement.Contains(DecisionTables.Decisions, StringComparison.Ordinal)).ToArray();

        await using var program = await database.OpenConnectionAsync();
        await using var console = await database.OpenConnectionAsync();
        var tables = DecisionTables.Default;
        await RunAsync(console, string.Join(';', tables.Create(Guid.NewGuid())));
        Assert.Null(await ProbeAsync(delegated));
        await RunAsync(console, $"UPDATE {DecisionTables.Identity} SET name = '{Orders.Name}'");

        var marker = tables.Insert(new(_caller, 1), commits: true, Orders.Name);
        foreach (var statements in new[] { delegated, early, manual })
        {
            await RunAsync(program, $"BEGIN; {marker}");
            Assert.Null(await ProbeAsync(statements));
            await RunAsync(program, "COMMIT");
            Assert.Equal("commit", await ProbeAsync(statements));

            await RunAsync(console, tables.Delete([_caller]));
            Assert.Equal("abort", await ProbeAsync(statements));
            await Assert.ThrowsAnyAsync<DbException>(() => RunAsync(program, marker));
            await RunAsync(console, tables.Delete([_caller]));
        }

        async Task<object?> ProbeAsync(string[] statements)
        {
            Assert.Equal(2, statements.Length);
            var failure = await Record.ExceptionAsync(() => RunAsync(console, statements[0]));
            Assert.True(failure is null or DbException, $"{failure}");
            return await RunAsync(console, statements[1]);
        }
    }

    private async Task DelegateAsync(DecidingDatabase database)
    {
        byte[] Delegated(EnlistedTransactionRecord record) =>
            (record with { Decision = EnlistedTransactionRecord.Last, DecidedBy = database }).Encode();

        await _client.MultiAsync(
        [
            .. RecordStore.CommitEncoded(_caller, Delegated(Order)),
            .. RecordStore.CommitEncoded(_branch, Delegated(Branch)),
        ]);
    }

    private async Task SettleAsync(string id, string decision) =>
        await Store.WriteAsync(id, (await Store.ReadAsync(id, default))!.Record with { Decision = decision });

    private async Task<JsonNode> JsonAsync(params string[] arguments) =>
        JsonNode.Parse(await GkAsync([.. arguments, "-o", "json"]))!;

    private async Task<string> GkAsync(params string[] arguments)
    {
        var (code, output, error) = await TryAsync(arguments);
        Assert.True(code == 0, error);
        return output;
    }

    private Task<(int Code, string Output, string Error)> TryAsync(params string[] arguments) =>
        Gk.RunAsync(["--server", _server.ConnectString, "tx", .. arguments]);
}
