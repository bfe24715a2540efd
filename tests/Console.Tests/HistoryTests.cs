using System.Text.Json;
using GrainKeeper.Client;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests the history of nodes, and the restoration of earlier states, with a real silo.</summary>
public sealed class HistoryTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime
{
    private const string NewStats = "gk: warning: the restored nodes have new versions, times and zxids\n";
    private string _servers = string.Empty;

    public async Task InitializeAsync() => _servers = await silo.NewChrootAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact]
    public async Task History_lists_session_old_data_and_new_data_of_each_change()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        await client.CreateAsync("/h", "one"u8.ToArray());
        await client.SetDataAsync("/h", "two"u8.ToArray());
        await client.CreateAsync("/h/below");
        await client.CreateAsync("/hh");
        await client.DeleteAsync("/h/below");
        await client.DeleteAsync("/h");
        var changes = await HistoryAsync("/h");
        Assert.Equal(["created--one", "data-one-two", "deleted-two-?"], changes.Select(Describe));
        Assert.All(changes, c => Assert.Equal($"0x{client.SessionId:x}", c.GetProperty("session").GetString()));
        Assert.Equal(["/h", "/h", "/h/below", "/h/below", "/h"], (await HistoryAsync("/h", "-r")).Select(c => c.GetProperty("path").GetString()));
        Assert.Equal(["deleted-two-?"], (await HistoryAsync("/h", "-n", "1")).Select(Describe));
        var (code, output, _) = await GkAsync("history", "/h");
        Assert.Equal(0, code);
        Assert.Contains("'one' 'two'", output, StringComparison.Ordinal);
    }

    [Fact]
    public async Task History_shows_each_changed_member_of_long_JSON()
    {
        await GkAsync("create", "/j", """{"Logging":{"Default":"Information"},"Limit":2500,"Open":true}""");
        await GkAsync("set", "/j", """{"Logging":{"Default":"Information"},"Limit":7777,"Open":false}""");
        Assert.Matches(
            @"Limit.:2500.*Limit.:7777.*\n.*Open.:true.*Open.:false", (await GkAsync("history", "/j")).Output);
    }

    [Fact]
    public async Task History_omits_changes_that_were_unreadable_at_that_time()
    {
        var owner = new[] { "--auth", "digest:ann:pw" };
        Assert.Equal(0, (await GkAsync([.. owner, "create", "/s", "secret", "auth::cdrwa"])).Code);
        Assert.Equal(1, (await GkAsync("history", "/s")).Code);
        Assert.Equal(0, (await GkAsync([.. owner, "set", "/s", "public"])).Code);
        Assert.Equal(0, (await GkAsync([.. owner, "setAcl", "/s", "world:anyone:cdrwa"])).Code);
        Assert.Equal(0, (await GkAsync("set", "/s", "later")).Code);
        Assert.Equal(["ACL-?-?", "data-?-later"], (await HistoryAsync("/s")).Select(Describe));
        Assert.Equal(["created--secret", "data-secret-public", "ACL-?-?", "data-public-later"], (await HistoryAsync("/s", owner)).Select(Describe));
        Assert.Equal(4, (await HistoryAsync("/s", "--auth", TestSilo.Administrator)).Count);
    }

    [Fact]
    public async Task Restore_returns_a_subtree_to_its_state_at_an_earlier_zxid()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        await client.CreateAsync("/r", "top"u8.ToArray());
        await client.CreateAsync("/r/changed", "before"u8.ToArray());
        await client.CreateAsync("/r/gone", "gone"u8.ToArray());
        await client.CreateAsync("/r/gone/deep", "deep"u8.ToArray());
        await client.CreateAsync("/r/same", "same"u8.ToArray());
        await client.CreateAsync("/r/grainkeeper");
        await client.CreateAsync("/r/grainkeeper/transactions");
        await client.CreateAsync("/r/grainkeeper/transactions/id", "undecided"u8.ToArray());
        var moment = $"0x{client.LastZxid:x}";
        await client.CreateAsync("/r/chroot");
        await client.CreateAsync("/r/chroot/grainkeeper");
        await client.CreateAsync("/r/chroot/grainkeeper/transactions");
        await client.SetDataAsync("/r/changed", "after"u8.ToArray());
        await client.SetDataAsync("/r/grainkeeper/transactions/id", "decided"u8.ToArray());
        await client.SetAclAsync("/r/same", new Core.Tree.AclList([new(Core.Tree.Permissions.Read | Core.Tree.Permissions.Admin, "world", "anyone")]));
        await client.DeleteAsync("/r/gone/deep");
        await client.DeleteAsync("/r/gone");
        await client.CreateAsync("/r/new");
        await client.CreateAsync("/r/new/deep");
        await client.CreateAsync("/r/mine", mode: Core.Jute.CreateMode.Ephemeral);

        Assert.Equal(2, (await GkAsync("restore", "/r", "-r", "--at", moment)).Code);
        Assert.Equal((0, "0 created, 0 changed, 0 deleted, 0 ACLs replaced\n", string.Empty), await GkAsync("restore", "/r", "--at", moment, "--yes"));
        var skipped = Skipped(5, "/r/chroot/grainkeeper/transactions");
        Assert.Equal(
            (0, "2 created, 1 changed, 2 deleted, 1 ACLs replaced\n", NewStats + skipped),
            await GkAsync("restore", "/r", "-r", "--at", moment, "--yes"));
        Assert.Equal((0, "/r\n/r/changed\n/r/chroot\n/r/chroot/grainkeeper\n/r/chroot/grainkeeper/transactions\n/r/gone\n/r/gone/deep\n/r/grainkeeper\n/r/grainkeeper/transactions\n/r/grainkeeper/transactions/id\n/r/mine\n/r/same\n", string.Empty), await GkAsync("ls", "-R", "/r"));
        Assert.Equal((0, "before\n", string.Empty), await GkAsync("get", "/r/changed"));
        Assert.Equal((0, "deep\n", string.Empty), await GkAsync("get", "/r/gone/deep"));
        Assert.Equal((0, "decided\n", string.Empty), await GkAsync("get", "/r/grainkeeper/transactions/id"));
        Assert.Equal((0, "world:anyone:cdrwa\n", string.Empty), await GkAsync("getAcl", "/r/same"));
        Assert.Equal(
            (0, "0 created, 0 changed, 0 deleted, 0 ACLs replaced\n", skipped),
            await GkAsync("restore", "/r", "-r", "--at", moment));
    }

    [Fact]
    public async Task Restore_keeps_the_ancestors_of_an_ephemeral_node()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        var moment = $"0x{(await client.CreateAsync("/r")).Stat.Czxid:x}";
        await client.CreateAsync("/r/locks");
        await client.CreateAsync("/r/locks/held");
        await client.CreateAsync("/r/locks/held/holder", mode: Core.Jute.CreateMode.Ephemeral);
        await client.CreateAsync("/r/locks/free");

        Assert.Equal(
            (0, "0 created, 0 changed, 1 deleted, 0 ACLs replaced\n", NewStats + Skipped(3, "/r/locks/held/holder")),
            await GkAsync("restore", "/r", "-r", "--at", moment, "--yes"));
        Assert.Equal((0, "/r\n/r/locks\n/r/locks/held\n/r/locks/held/holder\n", string.Empty), await GkAsync("ls", "-R", "/r"));
    }

    [Fact]
    public async Task History_pages_of_any_size_contain_the_same_changes()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        await client.CreateAsync("/p");
        for (var i = 0; i < 20; i++)
        {
            await client.TryMultiAsync(
                [new TreeOperation.SetData("/p", new[] { (byte)i }), new TreeOperation.Create($"/p/{i}", default)]);
        }

        var all = (await client.GetHistoryPageAsync("/p", recursive: true)).Changes;
        Assert.Equal(41, all.Count);
        var single = new List<NodeChange>();
        for (var after = 0L; ;)
        {
            var page = await client.GetHistoryPageAsync("/p", recursive: true, after, limit: 1);

            // The changes of one transaction are never split between pages.
            Assert.InRange(page.Changes.Count, 0, 2);
            single.AddRange(page.Changes);
            if (page.Position >= page.LastZxid)
            {
                break;
            }

            after = page.Position;
        }

        Assert.Equal(all.Select(c => (c.Zxid, c.Type, c.Path)), single.Select(c => (c.Zxid, c.Type, c.Path)));
    }

    private static string Skipped(int nodes, string first) =>
        $"gk: warning: {nodes} nodes, for example {first}, keep a later state: ephemeral nodes, records of "
        + "transactions, their ancestors, and the kind of a node whose children stay\n";

    /// <summary>Returns the kind of a change and its old and new data, with a question mark for data that the output omits.</summary>
    private static string Describe(JsonElement change) => $"{change.GetProperty("change").GetString()}-{Text(change, "from")}-{Text(change, "to")}";

    private static string Text(JsonElement change, string name) => change.TryGetProperty(name, out var value) ? System.Text.Encoding.UTF8.GetString(value.GetBytesFromBase64()) : "?";

    private async Task<IReadOnlyList<JsonElement>> HistoryAsync(string path, params string[] options)
    {
        var (code, output, error) = await GkAsync(["history", path, "-o", "json", .. options]);
        Assert.True(code == 0, error);
        using var json = JsonDocument.Parse(output);
        return [.. json.RootElement.GetProperty("changes").EnumerateArray().Select(c => c.Clone())];
    }

    private Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => SharedSilo.RunAsync(_servers, args);
}
