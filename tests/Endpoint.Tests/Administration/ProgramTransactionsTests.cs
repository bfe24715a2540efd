using System.Text.Json.Nodes;
using GrainKeeper.Client;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Silo.Admin;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests how the dashboard lists the transactions that programs coordinate.</summary>
public sealed class ProgramTransactionsTests : IAsyncLifetime
{
    private const string Root = EnlistedTransactionRecord.Parent;
    private const string Anna = "digest anna:secret";

    private static readonly AclList Private = new([new AclEntry(Permissions.All, "auth", string.Empty)]);

    private static readonly EnlistedTransactionRecord Order = new()
    {
        Program = "shop", Host = "a", Process = 7, Transaction = "root:1:5", Databases = [new("orders", "1")],
    };

    private EndpointServer _server = null!;
    private GrainKeeperClient _anna = null!;

    public async Task InitializeAsync()
    {
        _server = await EndpointServer.StartAsync(c => c with { AdminPort = 0 });
        _anna = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse($"127.0.0.1:{_server.GatewayPort}"),
            ClusterId = "endpoint",
            Credentials = [ClientCredentials.Parse("digest:anna:secret")],
        });
        await CreateChrootAsync(string.Empty);
    }

    public async Task DisposeAsync()
    {
        await _anna.DisposeAsync();
        await _server.DisposeAsync();
    }

    [Fact]
    public async Task Each_record_is_listed_with_its_state_also_after_its_deletion()
    {
        var finished = Order with { Databases = [new("orders", "1") { IsFinished = true }] };
        (EnlistedTransactionRecord Record, string Before, string After)[] cases =
        [
            (Order, "aborting 1", "aborted 0"),
            (finished, "aborted 0", "aborted 0"),
            (Order with { Decision = "commit" }, "committing 1", "committed 0"),
            (finished with { Decision = "commit" }, "committed 0", "committed 0"),
            (Order with { Decision = "abort" }, "aborting 1", "aborted 0"),
            (Order with { Decision = "unknown" }, "in doubt 1", "unknown 0"),
            (Order with { Decision = "last", DecidedBy = new("shop.db", Guid.Empty) }, "deciding 1", "unknown 0"),
            (Order with { Decision = "later" }, "unknown 1", "unknown 0"),
        ];
        await _anna.CreateAsync($"{Root}/no-record", Order.Encode());
        foreach (var (number, (record, before, after)) in cases.Index())
        {
            var path = await CreateAsync(number, record);
            Assert.Equal([$"{number} {before}"], Rows(await GetAsync(IdOf(number))));
            await _anna.DeleteAsync(path);
            Assert.Equal([$"{number} {after}"], Rows(await GetAsync(IdOf(number))));
        }

        await _anna.CreateAsync(await CreateAsync(9, Order) + "/owner", mode: CreateMode.Ephemeral);
        var all = await GetAsync();
        Assert.Equal(("9 running 1", cases.Length + 1), (Rows(all)[0], Rows(all).Length));
        Assert.Equal(
            """{"name":"shop on a, process 7","tree":"root","chroot":"","transaction":"root:1:5"}""",
            all["transactions"]![0]!["program"]!.ToJsonString());
    }

    [Fact]
    public async Task Deciding_record_is_listed_with_the_printable_address_of_its_last_database()
    {
        await CreateAsync(1, Order with { Decision = "last", DecidedBy = new("/shop\u001b.db", Guid.Empty) });

        Assert.Matches(@"^/shop\P{C}*\.db$", (string?)(await GetAsync())["transactions"]![0]!["program"]!["decidedBy"]);
    }

    [Fact]
    public async Task Caller_is_shown_with_the_branches_of_its_own_chroot()
    {
        var branch = Order with { Caller = IdOf(1), Program = "<b>\u001b[2J" };
        await CreateChrootAsync("/other");
        await _anna.DeleteAsync(await CreateAsync(1, Order with { Decision = "commit" }));
        await CreateAsync(2, branch with { Decision = "commit" });
        await _anna.DeleteAsync(await CreateAsync(3, branch));
        await CreateAsync(4, branch, chroot: "/other");
        await CreateAsync(5, Order with { Caller = IdOf(5), Transaction = null });

        string[] family = ["1 committed 0 (2 committing 1, 3 aborted 0)", "4 aborting 1"];
        Assert.Equal([.. family, "5 aborting 1"], Rows(await GetAsync()).Order());
        Assert.Equal(family, Rows(await GetAsync(IdOf(1))).Order());
        Assert.Equal(family, Rows(await GetAsync("root:1:5")).Order());
        var alone = (await GetAsync(IdOf(2)))["transactions"]!.AsArray().Single()!["program"]!;
        Assert.Equal((IdOf(1), "<b>?[2J on a, process 7"), ((string?)alone["caller"], (string?)alone["name"]));
    }

    [Fact]
    public async Task Caller_and_branch_are_shown_with_their_route_and_trace()
    {
        await CreateAsync(1, Order with { Route = "POST /orders", Trace = "0a" });
        await CreateAsync(2, Order with { Caller = IdOf(1), Route = "PUT /{id}\u001b", Trace = "0b" });

        var caller = (await GetAsync(IdOf(1)))["transactions"]![0]!;

        Assert.Equal(
            ["POST /orders 0a", "PUT /{id}? 0b"],
            new[] { caller["program"]!, caller["branches"]![0]!["program"]! }
                .Select(program => $"{program["route"]} {program["trace"]}"));
    }

    [Fact]
    public async Task Branch_that_continues_is_open_until_its_owner_is_deleted()
    {
        var open = await CreateAsync(2, Order with { Caller = IdOf(1), Continues = true });
        await _anna.CreateAsync(open + "/owner");
        await _anna.CreateAsync(await CreateAsync(3, Order with { Caller = IdOf(1) }) + "/owner");
        Assert.Equal((true, false), (await IsOpenAsync(2), await IsOpenAsync(3)));

        await _anna.DeleteAsync(open + "/owner");
        Assert.False(await IsOpenAsync(2));

        async Task<bool> IsOpenAsync(int number) =>
            (bool?)(await GetAsync(IdOf(number)))["transactions"]![0]!["program"]!["isOpen"] == true;
    }

    [Fact]
    public async Task ACLs_hide_records_with_the_permissions_at_their_deletion_and_now()
    {
        foreach (var chroot in new[] { "/closed", "/opened", "/above", "/again" })
        {
            await CreateChrootAsync(chroot);
        }

        await _anna.SetAclAsync("/opened" + Root, Private);
        await CreateAsync(1, Order, acl: Private);
        await _anna.DeleteAsync(await CreateAsync(2, Order, acl: Private));
        await CreateAsync(3, Order, chroot: "/closed");
        await _anna.DeleteAsync(await CreateAsync(4, Order, chroot: "/closed"));
        await _anna.DeleteAsync(await CreateAsync(5, Order, chroot: "/opened"));
        await _anna.DeleteAsync(await CreateAsync(6, Order, chroot: "/again"));
        await CreateChrootAsync("/above/team");
        await CreateAsync(7, Order, chroot: "/above/team");
        await _anna.SetAclAsync("/closed" + Root, Private);
        await _anna.SetAclAsync("/opened" + Root, AclList.Open);
        await _anna.SetAclAsync("/above", Private);
        await _anna.DeleteAsync("/again" + Root);
        await _anna.CreateAsync("/again" + Root, acl: AclList.Open);

        var (stranger, own) = (await GetAsync(), await GetAsync(authorization: Anna));
        Assert.Equal(["1 unknown 0"], Rows(stranger));
        Assert.DoesNotMatch("shop|orders|root:1:5|closed|team", stranger.ToJsonString());
        Assert.Empty(Rows(await GetAsync("root:1:5")));
        Assert.Equal(
            ["1 aborting 1", "2 aborted 0", "3 aborting 1", "4 aborted 0", "5 aborted 0", "7 aborting 1"],
            Rows(own).Order());
        Assert.Equal((true, null), ((bool?)stranger["hasHidden"], (bool?)own["hasHidden"]));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Finished_records_do_not_displace_an_unfinished_one_and_few_deleted_ones_are_kept()
    {
        const int Count = 3_000;
        var finished = Order with { Decision = "commit", Databases = [] };
        await CreateAsync(0, Order);
        var paths = await Task.WhenAll(Enumerable.Range(1, Count).Select(n => CreateAsync(n, finished)));
        var list = await GetAsync();
        Assert.Equal(("0 aborting 1", 200, true), (Rows(list)[0], Rows(list).Length, (bool)list["isCut"]!));
        Assert.Equal(["1 committed 0"], Rows(await GetAsync(IdOf(1))));

        await Task.WhenAll(paths.Select(path => _anna.DeleteAsync(path)));
        Assert.Empty(Rows(await GetAsync(IdOf(1))));
        Assert.Equal([$"{Count} committed 0"], Rows(await GetAsync(IdOf(Count))));
    }

    private static string IdOf(int number) => $"00000000-0000-0000-0000-{number:D12}";

    /// <summary>Returns the number, state, locked databases and branches of each transaction.</summary>
    private static string[] Rows(JsonNode list) => [.. list["transactions"]!.AsArray().Select(Row)];

    private static string Row(JsonNode? row) =>
        $"{((string)row!["id"]!)[^12..^1].TrimStart('0')}{((string)row["id"]!)[^1]} {row["state"]} "
        + row["parties"]!.AsArray().Sum(p => (int)p!["locked"]!)
        + (row["branches"] is JsonArray branches ? $" ({string.Join(", ", branches.Select(Row).Order())})" : null);

    private async Task CreateChrootAsync(string chroot)
    {
        foreach (var path in new[] { chroot, chroot + "/grainkeeper", chroot + Root }.Where(p => p.Length > 0))
        {
            await _anna.CreateAsync(path, acl: AclList.Open);
        }
    }

    private async Task<string> CreateAsync(
        int number, EnlistedTransactionRecord record, string chroot = "", AclList? acl = null) =>
        (await _anna.CreateAsync($"{chroot}{Root}/{IdOf(number)}", record.Encode(), acl: acl ?? AclList.Open)).Path;

    private async Task<JsonNode> GetAsync(string id = "", string? authorization = null)
    {
        var port = _server.Services.GetRequiredService<AdminServer>().Address!.Port;
        using var http = new HttpClient();
        http.DefaultRequestHeaders.TryAddWithoutValidation("Authorization", authorization);
        return JsonNode.Parse(await http.GetStringAsync(new Uri($"http://127.0.0.1:{port}/api/transactions?id={id}")))!;
    }
}
