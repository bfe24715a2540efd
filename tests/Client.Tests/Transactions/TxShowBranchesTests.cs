using System.Text.Json.Nodes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests how <c>gk tx</c> finds the branches of a caller in the records and in the log.</summary>
[Trait("Tier", "Full")]
public sealed class TxShowBranchesTests
{
    [Fact]
    public async Task Caller_is_shown_with_the_outcome_of_each_branch_by_either_id_and_after_its_removal()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        await using var client = await server.ConnectAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        var store = new RecordStore(client);
        var order = new EnlistedTransactionRecord { Program = "shop", Host = "a", Transaction = transaction.Id };
        var caller = await store.CreateAsync(order);
        var stock = order with { Program = "stock\u001b", Caller = caller, Databases = [new("items", "1")] };
        var (dropped, kept) = (await store.CreateAsync(stock), await store.CreateAsync(stock));
        var foreign = await store.CreateAsync(stock with { Caller = "another", Transaction = null });
        Assert.Equal(
            [$"{caller} in doubt", "  it is still running", Branch(1, dropped, "running"), Branch(2, kept, "running")],
            await SummaryAsync(caller));

        await store.WriteAsync(kept, stock with { Continues = true });
        Assert.Equal(Branch(2, kept, "open for further calls"), (await SummaryAsync(caller)).Last());
        Assert.Contains($"  it is an open branch of {caller}", await SummaryAsync(kept));

        // A worker of an earlier version drops the name of the caller when it rewrites a record.
        await store.EndAsync(dropped, default);
        await store.WriteAsync(dropped, stock with { Caller = null, Databases = [] });
        await client.TryMultiAsync(
            [.. RecordStore.Commit(caller, order), .. RecordStore.Commit(kept, stock)]);
        await store.DeleteAsync(caller, -1, default);
        string[] committed = [$"{caller} committed", Branch(1, dropped, "aborted"), Branch(2, kept, "committed")];
        var locked = $"    items has not finished, and may hold locks: its prepared transactions are named {kept}/…";
        var summary = (await SummaryAsync(caller)).ToList();
        Assert.Equal([.. committed, locked], summary[..4]);
        Assert.StartsWith("  a recovery worker normally finishes", summary[4], StringComparison.Ordinal);
        Assert.Equal([$"    gk deleteall /grainkeeper/transactions/{kept}"], summary[9..]);
        Assert.Equal(summary, await SummaryAsync(transaction.Id));
        Assert.Equal(
            [$"{dropped} aborted", "  its caller has not committed this call", $"  it is a branch of {caller}"],
            await SummaryAsync(dropped));
        Assert.Contains($"branch of {caller} in stock", await GkAsync("list", "-o", "json"), StringComparison.Ordinal);

        await store.DeleteAsync(dropped, -1, default);
        await store.DeleteAsync(kept, -1, default);
        Assert.Equal(committed, await SummaryAsync(transaction.Id));
        var json = JsonNode.Parse(await GkAsync("show", caller, "-o", "json"))!;
        Assert.Equal(
            [$"{dropped} aborted", $"{kept} committed"],
            json["branches"]!.AsArray().Select(b => $"{b!["record"]} {b["outcome"]!["outcome"]}"));
        Assert.Equal(
            [
                "shop: begins", "branch 1: stock: begins in items", "branch 2: stock: begins in items",
                "branch 1: stock: can no longer commit: it has given up, or its session has ended",
                "shop: decides commit: all databases have prepared", "branch 2: stock: its caller decides commit",
                "record: is removed: all databases have committed",
                "branch 1: record: is removed: all databases have rolled back",
                "branch 2: record: is removed: all databases have committed",
            ],
            json["lines"]!.AsArray().Select(l => $"{Before(l!["party"], " on ")}: {Before(l["what"], " (zxid")}"));
        Assert.DoesNotContain(foreign, json.ToJsonString(), StringComparison.Ordinal);

        static string Branch(int number, string id, string state) =>
            $"  branch {number}: {id} {state}, in stock  on a, process 0";

        static string Before(JsonNode? text, string end) => ((string)text!).Split(end)[0].TrimEnd();

        async Task<string> GkAsync(params string[] arguments)
        {
            var (code, output, error) = await Gk.RunAsync(["--server", server.ConnectString, "tx", .. arguments]);
            Assert.Equal((0, string.Empty), (code, error));
            return output;
        }

        async Task<IEnumerable<string>> SummaryAsync(string id) =>
            (await GkAsync("show", id)).Split('\n').TakeWhile(line => line.Trim().Length > 0);
    }
}
