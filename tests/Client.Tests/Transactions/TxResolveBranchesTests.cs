using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests how <c>gk tx resolve</c> decides a caller together with its branches.</summary>
[Trait("Tier", "Full")]
public sealed class TxResolveBranchesTests : IAsyncLifetime
{
    private static readonly EnlistedDatabase Orders = new("orders", "1");
    private static readonly EnlistedDatabase Items = new("items", "2");
    private static readonly EnlistedTransactionRecord Order =
        new() { Program = "shop", Transaction = "root:1:1", Databases = [Orders] };

    private GrainKeeperTestServer _server = null!;
    private GrainKeeperClient _client = null!;
    private string _caller = null!;

    private RecordStore Store => _client.EnlistedTransactions;

    public async Task InitializeAsync()
    {
        _server = await GrainKeeperTestServer.StartAsync();
        _client = await _server.ConnectAsync();
        _caller = await Store.CreateAsync(Order);
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _server.DisposeAsync();
    }

    [Fact]
    public async Task Commit_lists_a_call_and_its_retry_and_takes_only_one_of_them()
    {
        var (lost, retry) = (await BranchAsync(run: 1), await BranchAsync(run: 2));
        var (open, foreign) = (await BranchAsync(run: 3, continues: true), await Store.CreateAsync(Order));
        await DoubtAsync(_caller, lost, retry, open, foreign);

        var choices = await RefusalAsync(_caller, "commit");
        Assert.Contains($"  {lost}: stock  on , process 0; request 1; the same call as {retry}\n", choices);
        Assert.Contains($"  {retry}: stock  on , process 0; request 1; the same call as {lost}\n", choices);
        Assert.DoesNotContain(open, choices);
        Assert.Contains("twice", await RefusalAsync(_caller, "commit", "--branches", $"{lost},{retry}"));
        Assert.Contains("no known branch", await RefusalAsync(_caller, "commit", "--branches", foreign));
        Assert.Contains($"is a branch of {_caller}", await RefusalAsync(lost, "commit"));
        Assert.Contains(
            $"Commit manually for orders, items, and Abort for {lost}, whose calls do not count",
            (await ResolveAsync(_caller, "commit", "--branches", retry)).Error);
        Assert.Equal("InDoubt InDoubt InDoubt InDoubt", await StatesAsync(_caller, lost, retry, open));

        var (code, output, _) = await ResolveAsync(_caller, "commit", "--branches", retry, "--yes");

        Assert.Equal((0, 4), (code, output.Split('\n', StringSplitOptions.RemoveEmptyEntries).Length));
        Assert.Contains($"{lost}: aborted by hand", output);
        Assert.Equal(
            "Committed Aborted Committed Committed InDoubt", await StatesAsync(_caller, lost, retry, open, foreign));
    }

    [Theory]
    [InlineData("Committed", "commit")]
    [InlineData("Aborted", "abort")]
    public async Task Branches_are_decided_by_the_id_of_a_caller_whose_record_is_gone(string state, string decision)
    {
        var (first, second) = (await BranchAsync(1, continues: true), await BranchAsync(2, continues: true));
        await DoubtAsync(_caller, first, second);
        await Store.DeleteAsync(_caller, -1, default);

        Assert.Equal(0, (await ResolveAsync(_caller, decision, "--yes")).Code);

        Assert.Equal($"{state} {state}", await StatesAsync(first, second));
    }

    [Fact]
    public async Task Log_shows_which_call_counts_after_the_restore_of_the_databases()
    {
        var (lost, retry) = (await BranchAsync(run: 1), await BranchAsync(run: 2));
        await _client.TryMultiAsync(
        [
            .. RecordStore.Commit(_caller, Order),
            .. RecordStore.Commit(retry, Order with { Caller = _caller }),
        ]);
        foreach (var id in new[] { _caller, lost, retry })
        {
            await Store.RemoveAsync(id);
            await Store.MarkInDoubtAsync(id, null, Items, default);
        }

        Assert.Contains($"is a branch of {_caller}", await RefusalAsync(lost, "commit"));
        Assert.Contains("does not count", await RefusalAsync(_caller, "commit", "--branches", lost));
        Assert.Equal(0, (await ResolveAsync(_caller, "commit", "--yes")).Code);

        Assert.Equal("Committed Aborted Committed", await StatesAsync(_caller, lost, retry));
    }

    [Fact]
    public async Task Commit_waits_for_a_running_branch_and_takes_none_of_an_aborted_caller()
    {
        var branch = await BranchAsync(run: 1, continues: true);
        await DoubtAsync(_caller);
        Assert.Contains($"its branch {branch} is still running", await RefusalAsync(_caller, "commit"));
        await Store.WriteAsync(_caller, Order with { Decision = EnlistedTransactionRecord.Abort });
        await DoubtAsync(branch);

        Assert.Contains($"{_caller} is aborted", await RefusalAsync(_caller, "commit"));
        Assert.Equal(0, (await ResolveAsync(_caller, "abort", "--yes")).Code);

        Assert.Equal("Aborted Aborted", await StatesAsync(_caller, branch));
    }

    [Fact]
    public async Task Refusal_of_a_branch_names_the_chroot_of_a_caller_without_a_record()
    {
        await _client.CreateAsync("/shop");
        await using var shop = await GrainKeeperClient.ConnectAsync(
            new GrainKeeperClientOptions { Servers = ConnectString.Parse(_server.ConnectString + "/shop") });
        var (store, caller) = (shop.EnlistedTransactions, Guid.NewGuid().ToString());
        var branch = await store.CreateAsync(Order with { Caller = caller, Decision = EnlistedTransactionRecord.Lost });
        await store.EndAsync(branch, default);

        var words = (await RefusalAsync(branch, "abort")).Split(": gk ")[1].Trim().Split(' ');

        Assert.Equal(0, (await Gk.RunAsync([.. words[..^1], "abort", "--yes"])).Code);
        Assert.Equal(EnlistedTransactionState.Aborted, (await store.ReadAsync(branch, default))!.State);
    }

    [Fact]
    public async Task Branch_that_the_log_does_not_show_below_its_caller_is_decided_by_its_own_id()
    {
        var branch = await Store.CreateAsync(Order with { Caller = Guid.NewGuid().ToString() });
        await Store.RemoveAsync(branch);
        await Store.MarkInDoubtAsync(branch, null, Items, default);

        var (code, _, error) = await ResolveAsync(branch, "commit", "--yes");

        Assert.Equal((0, "Committed"), (code, await StatesAsync(branch)));
        Assert.Contains("commit at most one attempt of each call", error);
    }

    [Fact]
    public async Task Decision_reports_the_records_that_it_cannot_read()
    {
        var hidden = await Store.CreateAsync(Order);
        await _client.SetDataAsync(RecordStore.PathOf(hidden), "a later form");
        await DoubtAsync(_caller);

        var (code, _, error) = await ResolveAsync(_caller, "abort", "--yes");

        Assert.Equal((0, "Aborted Unknown"), (code, await StatesAsync(_caller, hidden)));
        Assert.Contains("cannot read 1 of the records", error);
    }

    [Fact]
    public async Task Transaction_in_doubt_is_shown_with_the_grains_that_it_changes()
    {
        var grains = new EnlistedDatabase("orleans:bank", "orleans:bank");
        var named = grains with { Xids = ["0f 0 purse,a%20b,coins,0 purse,c%1b,coins,0"] };
        await Store.WriteAsync(_caller, Order with { Databases = [named] });
        await Store.RemoveAsync(_caller);
        await Store.MarkInDoubtAsync(_caller, null, grains, default);

        var (_, output, _) = await Gk.RunAsync(["--server", _server.ConnectString, "tx", "show", _caller]);

        Assert.Equal(
            ["  it changes the grain purse/a b", "  it changes the grain purse/c "],
            output.Split('\n').Where(line => line.Contains("the grain", StringComparison.Ordinal)));
    }

    [Theory]
    [InlineData("an abort includes all branches", "abort", "none")]
    [InlineData("'1' is not the ID of a branch", "commit", "1")]
    public async Task Unusable_list_of_branches_is_refused(string error, string decision, string branches)
    {
        var result = await ResolveAsync(_caller, decision, "--branches", branches, "--yes");

        Assert.Equal((2, "Open"), (result.Code, await StatesAsync(_caller)));
        Assert.Contains(error, result.Error);
    }

    private Task<string> BranchAsync(int run, bool continues = false) => Store.CreateAsync(Order with
    {
        Program = "stock\u001b",
        Caller = _caller,
        Continues = continues,
        Sender = EnlistedTransactionRecord.SenderOf(_caller),
        Request = 1,
        Run = run,
        Databases = [Items],
    });

    private async Task DoubtAsync(params string[] ids)
    {
        foreach (var id in ids)
        {
            await Store.EndAsync(id, default);
            var found = (await Store.ReadAsync(id, default))!;
            await Store.MarkInDoubtAsync(id, found, found.Record.Databases[0], default);
        }
    }

    private async Task<string> StatesAsync(params string[] ids)
    {
        var found = await Store.ReadAsync(ids, ReadConsistency.Linearizable, default);
        return string.Join(' ', ids.Select(id => found[id].State));
    }

    private async Task<string> RefusalAsync(params string[] arguments)
    {
        var (code, output, error) = await ResolveAsync([.. arguments, "--yes"]);
        Assert.Equal((1, string.Empty), (code, output));
        Assert.StartsWith("gk: nothing was decided: ", error, StringComparison.Ordinal);
        return error.ReplaceLineEndings("\n");
    }

    private Task<(int Code, string Output, string Error)> ResolveAsync(params string[] arguments) =>
        Gk.RunAsync(["--server", _server.ConnectString, "tx", "resolve", .. arguments]);
}
