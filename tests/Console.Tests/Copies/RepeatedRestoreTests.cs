using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Tests what a restore must not change: later writes, other trees' tokens, and ACLs.</summary>
[Trait("Tier", "Full")]
public sealed class RepeatedRestoreTests : IAsyncLifetime
{
    public const string Notice = "gk: warning: New fencing tokens follow the clock, and exceed 2^53 in all trees\n";

    private const string Mark = "/zookeeper/config/restore";
    private const string Records = "/grainkeeper/transactions";

    private TestSilo _from = null!;
    private TestSilo _to = null!;

    public async Task InitializeAsync() =>
        (_from, _to) = (await TestSilo.StartNewAsync(), await TestSilo.StartNewAsync());

    public async Task DisposeAsync()
    {
        await _from.DisposeAsync();
        await _to.DisposeAsync();
    }

    [Fact]
    public async Task Script_resets_the_data_only_with_overwrite_also_without_the_administrator()
    {
        await RunAsync(_from, "create /invoice 100");
        var backup = await RunAsync(_from, "backup -");
        string[] restore = ["restore", "-", "--yes", "--timeout", "60"];
        Assert.Equal((0, "2 nodes of 1 tree restored\n", Notice), await Gk.RunAsync(_to, restore, backup));
        await RunAsync(_to, "set /invoice 101");
        await using var connected = await GrainKeeperClient.ConnectAsync(_to.ClientOptions);

        Assert.Equal((1, string.Empty, Refusal("tree 'root' has nodes")), await Gk.RunAsync(_to, restore, backup));
        Assert.Equal("101\n", await RunAsync(_to, "get /invoice"));
        var reset = await Gk.RunAsync(_to, [.. restore, "--overwrite"], backup);

        Assert.Equal((0, "2 nodes of 1 tree restored\n", string.Empty), reset);
        Assert.Equal("100\n", await RunAsync(_to, "get /invoice"));
        Assert.Equal(1, (await Gk.RunAsync(_to, ["set", Mark, "x"])).Code);
        Assert.Equal(1, (await Gk.RunAsync(_from, ["create", Mark])).Code);
    }

    [Fact]
    public async Task Founding_restore_undoes_writes_of_its_clients_only_with_overwrite()
    {
        await RunAsync(_from, "create /invoice 100");
        var backup = await RunAsync(_from, "backup -");
        await RunAsync(_to, "restore - --yes", backup);
        string[] restore = ["restore", "-", "--yes", "--timeout", "60"];
        await using var client = await GrainKeeperClient.ConnectAsync(
            _to.ClientOptions with { Credentials = [ClientCredentials.Parse(TestSilo.Administrator)] });
        var finished = Encoding.UTF8.GetString((await client.GetDataAsync(Mark)).Data.Span);
        await client.SetDataAsync(Mark, finished.Replace("finished", "written", StringComparison.Ordinal));
        await client.SetDataAsync("/invoice", "101");
        Assert.Equal("2 nodes of 1 tree restored\n", await RunAsync(_to, "restore - --yes --overwrite", backup));
        await client.SetDataAsync(Mark, finished.Replace("finished", "written", StringComparison.Ordinal));
        await client.SetDataAsync("/invoice", "102");

        Assert.Equal("0 nodes of 1 tree restored\n", await RunAsync(_to, "restore - --yes", backup));
        Assert.Equal("102\n", await RunAsync(_to, "get /invoice"));
        var (code, _, error) = await Gk.RunAsync(_to, restore, backup);

        Assert.Equal((1, Refusal("tree 'root' has nodes")), (code, error));
        Assert.Equal("102\n", await RunAsync(_to, "get /invoice"));
    }

    [Theory]
    [InlineData("create /hidden x ip:10.0.0.1:cdrwa", "has nodes")]
    [InlineData("set / x", "has data in the node /")]
    public async Task Data_in_the_last_tree_stops_a_restore_before_its_first_change(string write, string reason)
    {
        await RunAsync(_from, "trees create a");
        await RunAsync(_from, "trees create z");
        await RunAsync(_from, "create /first");
        var backup = await RunAsync(_from, "backup -");
        await RunAsync(_to, "trees create z");
        await RunAsync(_to, $"--tree z {write}");

        string[] restore = ["restore", "-", "--yes", "--timeout", "60"];
        string[] administrator = ["--auth", TestSilo.Administrator];
        foreach (var options in (string[][])[[], administrator, [.. administrator, "--only", "z"]])
        {
            var result = await Gk.RunAsync(_to, [.. restore, .. options], backup);
            Assert.Equal((1, string.Empty, Refusal($"tree 'z' {reason}")), result);
        }

        await using var client = await GrainKeeperClient.ConnectAsync(_to.ClientOptions);
        Assert.Equal(["root", "z"], await new TreeDirectory(client).ListAsync());
        Assert.Equal((null, null), (await client.ExistsAsync("/first"), await client.ExistsAsync(Mark)));
        Assert.Equal(1, (await client.SetDataAsync("/", string.Empty)).Mzxid >> 32);

        // Trees that are not selected do not matter.
        await RunAsync(_to, "restore - --yes --only root", backup);
        Assert.NotNull(await client.ExistsAsync("/first"));
    }

    [Theory]
    [InlineData("root", "")]
    [InlineData("root", " --only root")]
    [InlineData("t", " --only t")]
    public async Task Unfinished_restore_continues_once_and_only_in_its_trees(string tree, string only)
    {
        await RunAsync(_from, "trees create t");
        await RunAsync(_from, $"--tree {tree} create /n old");
        var backup = await RunAsync(_from, "backup -");
        await RunAsync(_to, "trees create t");
        await RunAsync(_to, $"restore - --yes{only}", backup);
        await using var client = await GrainKeeperClient.ConnectAsync(
            _to.ClientOptions with { Tree = tree, Credentials = [ClientCredentials.Parse(TestSilo.Administrator)] });
        var finished = Encoding.UTF8.GetString((await client.GetDataAsync(Mark)).Data.Span);
        await client.SetDataAsync(Mark, finished.Replace("finished", "begun", StringComparison.Ordinal));
        await client.DeleteAsync("/n");
        await client.CreateAsync("/part");
        string[] restore = ["restore", "-", "--yes", "--timeout", "60", "--auth", TestSilo.Administrator];
        if (only.Length > 0)
        {
            var other = tree == "root" ? "t" : "root";
            await RunAsync(_to, $"--tree {other} create /live");
            Assert.Equal(1, (await Gk.RunAsync(_to, restore, backup)).Code);
        }
        else
        {
            var part = await Gk.RunAsync(_to, [.. restore, "--only", "t", "--overwrite"], backup);
            Assert.EndsWith("of this whole backup is unfinished: omit --only\n", part.Error, StringComparison.Ordinal);
        }

        await RunAsync(_to, $"restore - --yes{only}", backup);

        Assert.Equal("old", await client.GetTextAsync("/n"));
        Assert.Equal(
            (1, string.Empty, Refusal($"tree '{tree}' has nodes")),
            await Gk.RunAsync(_to, [.. restore, .. only.Split(' ')[1..]], backup));
    }

    [Theory]
    [InlineData(false, "new\n")]
    [InlineData(true, "later\n")]
    public async Task Unfinished_restore_refuses_another_file_and_excludes_a_second_run(bool finishes, string value)
    {
        await RunAsync(_from, "create /job new");
        var (monday, tuesday) = (await RunAsync(_from, "backup -"), await RunAsync(_from, "backup -"));
        await RunAsync(_to, "restore - --yes", monday);
        await using var first = await GrainKeeperClient.ConnectAsync(
            _to.ClientOptions with { Credentials = [ClientCredentials.Parse(TestSilo.Administrator)] });
        var finished = Encoding.UTF8.GetString((await first.GetDataAsync(Mark)).Data.Span);
        await first.SetDataAsync(Mark, finished.Replace("finished", "begun", StringComparison.Ordinal));
        await Eventually.Is(async () => await first.ExistsAsync(Mark + "/running") is null, "the end of the run");
        await first.CreateAsync(Mark + "/running", mode: CreateMode.Ephemeral);
        var aclChanges = (await first.SetAclAsync(Mark, AclList.ReadOnly)).AVersion;

        var (code, _, error) = await Gk.RunAsync(_to, ["restore", "-", "--yes", "--timeout", "60"], tuesday);
        Assert.Equal((1, true), (code, error.Contains("restore of another backup", StringComparison.Ordinal)));

        var second = RunAsync(_to, "restore - --yes", monday);
        await Eventually.Is(async () => (await first.ExistsAsync(Mark))?.AVersion > aclChanges, "the second run");
        await first.SetDataAsync("/job", "later");
        await (finishes ? first.SetDataAsync(Mark, finished) : Task.CompletedTask);
        await first.DeleteAsync(Mark + "/running");
        await second;
        Assert.Equal(value, await RunAsync(_to, "get /job"));
    }

    [Fact]
    public async Task Restore_into_a_tree_in_use_raises_versions_and_lowers_none()
    {
        await using var from = await GrainKeeperClient.ConnectAsync(_from.ClientOptions);
        await using var to = await GrainKeeperClient.ConnectAsync(_to.ClientOptions);
        foreach (var (client, path, count) in new[] { (from, "/a", 5), (from, "/b", 2), (to, "/a", 1), (to, "/b", 4) })
        {
            await client.CreateAsync(path);
            for (var i = 0; i < count; i++)
            {
                await client.SetDataAsync(path, "same");
                await client.SetAclAsync(path, AclList.Open);
            }
        }

        await RunAsync(_to, "restore - --yes --keep-epoch --overwrite", await RunAsync(_from, "backup -"));

        var (a, b) = ((await to.GetDataAsync("/a")).Stat, (await to.GetDataAsync("/b")).Stat);
        Assert.Equal((5, 5, 4, 4), (a.Version, a.AVersion, b.Version, b.AVersion));
    }

    [Fact]
    public async Task Other_commands_are_not_mistaken_for_a_repetition()
    {
        await RunAsync(_from, "trees create t");
        await RunAsync(_from, "create /day monday");
        var monday = await RunAsync(_from, "backup -");
        await RunAsync(_from, "set /day tuesday");
        await RunAsync(_to, "restore - --yes --above 0x500000000", monday);

        await RunAsync(_to, "restore - --yes --above 0x500000000000 --overwrite", monday);
        await RunAsync(_to, "trees delete t --yes");
        await RunAsync(_to, "restore - --yes --overwrite", monday);
        await RunAsync(_to, "--tree t ls /");
        await RunAsync(_to, "restore - --yes --keep-epoch --overwrite", await RunAsync(_from, "backup -"));
        await RunAsync(_to, "restore - --yes --keep-epoch --overwrite", monday);

        Assert.Equal("monday\n", await RunAsync(_to, "get /day"));
        await using var client = await GrainKeeperClient.ConnectAsync(_to.ClientOptions);
        Assert.InRange((await client.SetDataAsync("/", "x")).Mzxid, 0x500000000000, 1L << 53);
    }

    [Fact]
    public async Task Deleted_tree_is_restored_with_rising_tokens_and_without_the_clock()
    {
        await RunAsync(_from, "trees create orders");
        await RunAsync(_from, "--tree orders create /order old");
        var backup = await RunAsync(_from, "backup -");
        var before = await TokenAsync("orders");
        await RunAsync(_from, "trees delete orders --yes");

        await RunAsync(_from, "restore - --yes --only orders", backup);
        await RunAsync(_from, "--tree orders set /order new");
        await RunAsync(_from, "restore - --yes --only orders --overwrite", backup);

        Assert.InRange(await TokenAsync("orders"), before + (1L << 32), 1L << 53);
        Assert.InRange(await TokenAsync("root"), 1, 1L << 53);
        Assert.Equal("old\n", await RunAsync(_from, "--tree orders get /order"));

        async Task<long> TokenAsync(string tree)
        {
            await using var client = await GrainKeeperClient.ConnectAsync(_from.ClientOptions with { Tree = tree });
            return (await client.SetDataAsync("/", "x")).Mzxid;
        }
    }

    [Theory]
    [InlineData("backup -", "restore - --yes --overwrite")]
    [InlineData("export / -", "import - --existing replace")]
    public async Task Parent_of_transaction_records_keeps_its_ACL_and_never_changes_its_prefix(string save, string load)
    {
        await RunAsync(_from, "create /grainkeeper");
        await RunAsync(_from, $"create {Records} prefix ip:10.0.0.1:cdrwa");
        await RunAsync(_from, $"create {Records}/record");
        var (code, _, error) = await Gk.RunAsync(_from, save.Split(' '));
        Assert.Equal((0, true), (code, error.Contains($"the ACL of {Records} is not kept", StringComparison.Ordinal)));
        var copy = await RunAsync(_from, save);
        await RunAsync(_from, $"setAcl {Records} world:anyone:cdrwa");

        foreach (var (silo, data, records) in new[] { (_to, string.Empty, string.Empty), (_from, "prefix", "record") })
        {
            await RunAsync(silo, load, copy);

            Assert.Equal("ip:10.0.0.1:cdrwa\n", await RunAsync(silo, $"getAcl {Records}"));
            Assert.Equal(data, (await RunAsync(silo, $"get {Records}")).Trim());
            Assert.Equal(records, (await RunAsync(silo, $"ls {Records}")).Trim());
        }
    }

    private static string Refusal(string reason) =>
        $"gk: nothing was restored, because {reason}. Restore into empty trees, or stop the clients and add "
        + "--overwrite, which replaces their writes with the backup's data\n";

    private static async Task<string> RunAsync(TestSilo silo, string command, string input = "")
    {
        var (code, output, error) = await Gk.RunAsync(
            silo, ["--auth", TestSilo.Administrator, "--timeout", "60", .. command.Split(' ')], input);
        Assert.True(code == 0, error);
        return output;
    }
}
