using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Tests copies from old files, malformed files, and copies with too few permissions.</summary>
public sealed class CopyReportTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime, IDisposable
{
    private const string Header = """{"gk":"export","version":2,"tree":"root","from":"/","time":"","zxid":"0x1"}""";
    private readonly TemporaryDirectory _directory = new();
    private string _servers = string.Empty;

    public async Task InitializeAsync() => _servers = await silo.NewChrootAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    public void Dispose() => _directory.Dispose();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Old_backup_restores_without_an_administrator_and_its_numbers_and_tokens_continue()
    {
        var backup = Backup(1, """{"path":"/jobs"}""", """{"path":"/jobs/j0000000007"}""");
        await using var empty = await TestSilo.StartNewAsync();
        Assert.Equal(
            (0, "3 nodes of 1 tree restored\n", string.Empty),
            await Gk.RunAsync(empty, ["restore", "-", "--yes", "--timeout", "60", "--above", "0x600000001"], backup));
        await using (var client = await GrainKeeperClient.ConnectAsync(empty.ClientOptions))
        {
            var next = await client.CreateAsync("/jobs/j", mode: CreateMode.PersistentSequential);
            Assert.Equal(("/jobs/j0000000008", 1_006), (next.Path, next.Stat.Czxid >> 32));
        }

        string[] raise = ["raise-epoch", "--by", "10", "--timeout", "60"];
        Assert.Equal(1, (await Gk.RunAsync(empty, raise)).Code);
        Assert.Equal(
            (0, "tree root is in epoch 1016\n", string.Empty),
            await Gk.RunAsync(empty, [.. raise, "--auth", TestSilo.Administrator]));

        // The shared server has nodes, so only its administrator may cause an election.
        var (code, _, error) = await WithoutChrootAsync(["restore", "-", "--yes", "--overwrite"], backup);
        Assert.Equal(0, code);
        Assert.StartsWith("gk: warning: tree root: fencing tokens may be lower", error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Restore_that_cannot_raise_the_tokens_changes_nothing()
    {
        var backup = Backup(2, """{"path":"/fenced"}""");
        string[] restore = ["restore", "-", "--yes", "--overwrite", "--timeout", "60"];
        var (code, _, error) = await WithoutChrootAsync(restore, backup);
        Assert.Equal(1, code);
        Assert.Matches("^gk: nothing was restored, because the fencing tokens .*GK_AUTH.* add --keep-epoch\n$", error);
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers.Split('/')[0]));
        Assert.Null(await client.ExistsAsync("/fenced"));
        Assert.Equal(
            (0, "2 nodes of 1 tree restored\n", string.Empty),
            await WithoutChrootAsync([.. restore, "--keep-epoch"], backup));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Restore_raises_the_tokens_of_another_ensemble_that_has_nodes_and_no_administrator()
    {
        await using var target = await TestSilo.StartNewAsync(
            change: c => c with { Replica = c.Replica with { SuperDigest = null } });
        await Gk.RunAsync(target, ["create", "/used"]);
        var (_, own, _) = await Gk.RunAsync(target, ["backup", "-"]);
        Assert.Equal(1, await EpochAfterAsync(own, "^$"));
        var before = OfClock();
        Assert.InRange(await EpochAfterAsync(Backup(2, """{"path":"/fenced"}"""), "exceed 2.53"), before, OfClock());

        static long OfClock() => LossEpoch.Choose(DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()).Value;

        async Task<long> EpochAfterAsync(string backup, string notice)
        {
            var (code, _, error) = await Gk.RunAsync(
                target, ["restore", "-", "--yes", "--overwrite", "--timeout", "60"], backup);
            Assert.Equal(0, code);
            Assert.Matches(notice, error);
            await using var client = await GrainKeeperClient.ConnectAsync(target.ClientOptions);
            return (await client.SetDataAsync("/used", "x")).Mzxid >> 32;
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Quota_that_the_client_may_not_change_stops_a_restore_or_undo_before_its_first_change()
    {
        await using var target = await TestSilo.StartNewAsync(
            change: c => c with { Replica = c.Replica with { EnforceQuota = true } });
        await using var client = await GrainKeeperClient.ConnectAsync(target.ClientOptions);
        await client.CreateAsync("/q");
        var creates = Enumerable.Range(0, 600).Select(n => new TreeOperation.Create($"/q/{n}", default));
        await client.TryMultiAsync([.. creates]);
        var moment = $"0x{client.LastZxid:x}";
        var (_, backup, _) = await Gk.RunAsync(target, ["backup", "-"]);
        await client.DeleteSubtreeAsync("/q");
        await client.CreateAsync("/q");
        await Gk.RunAsync(target, ["setquota", "/q", "-N", "600"]);
        await client.SetAclAsync("/zookeeper/quota/q/zookeeper_limits", AclList.ReadOnly);
        foreach (var command in (string[])["restore - --yes --overwrite", $"restore /q -r --at {moment} --yes"])
        {
            var (code, _, error) = await Gk.RunAsync(target, command.Split(' '), backup);
            Assert.Matches(@"^gk: /q/\d+ would exceed the hard quota of /q, 600 nodes. Nothing was changed: ", error);
            Assert.Equal((1, 0), (code, await client.GetAllChildrenNumberAsync("/q")));
        }
    }

    [Theory]
    [InlineData("cdwa", "cdrwa", "the ACL of .*/z .* 'r'")]
    [InlineData("cdra", "cdra", "the ACL of .*/z .* 'w'")]
    [InlineData("cdrw", "cdrwa", "the ACL of .*/z .* 'a'")]
    [InlineData("drwa", "drwa", "the ACL of .*/z .* 'c'")]
    [InlineData("cdrwa", "r", "the restored ACL of .*/z .* 'c'")]
    [InlineData(null, "r", "the restored ACL of .*/z .* 'c'")]
    [InlineData("rwa", "cr", null)]
    public async Task Missing_permission_stops_a_restore_before_its_first_change(
        string? present, string restored, string? refusal)
    {
        var top = _servers[_servers.IndexOf('/', StringComparison.Ordinal)..];
        await (present is null ? Task.CompletedTask : GkAsync(["create", "/z", "old", $"world:anyone:{present}"]));
        var backup = Backup(
            2,
            $$"""{"path":"{{top}}","data":"eA=="}""",
            $$"""{"path":"{{top}}/z","acl":[{"perms":"{{restored}}","scheme":"world","id":"anyone"}]}""",
            $$"""{"path":"{{top}}/z/child"}""");
        var (code, _, error) = await WithoutChrootAsync(
            ["restore", "-", "--yes", "--overwrite", "--keep-epoch"], backup);
        Assert.Matches(refusal is null ? "^$" : $"^gk: {refusal}. Nothing was changed: ", error);
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        Assert.Equal(refusal is null ? (0, 1) : (1, 0), (code, (await client.GetDataAsync("/")).Stat.Version));
    }

    [Fact]
    public async Task Missing_permission_stops_an_undo_before_its_first_change()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        await client.CreateAsync("/q");
        var moment = $"0x{(await client.CreateAsync("/q/z")).Stat.Czxid:x}";
        await client.CreateAsync("/q/later");
        await client.SetAclAsync("/q/z", AclList.ReadOnly);
        var (code, _, error) = await GkAsync(["restore", "/q", "-r", "--at", moment, "--yes"]);
        Assert.Matches("^gk: the ACL of /q/z .* 'a'. Nothing was changed: ", error);
        Assert.Equal((1, 2), (code, await client.GetAllChildrenNumberAsync("/q")));
    }

    [Fact]
    public async Task Import_raises_sequence_numbers_without_all_permissions_and_reports_one_that_it_may_not_raise()
    {
        const string Acl = """ "acl":[{"perms":"c","scheme":"world","id":"anyone"}] """;
        var export = Export(
            $$"""{"path":"/q",{{Acl}},"sequence":9}""",
            """{"path":"/q/n0000000008"}""",
            $$"""{"path":"/high",{{Acl}},"sequence":2000000000}""",
            """{"path":"/high/n1999999999"}""");
        var (code, _, error) = await GkAsync(["import", "-"], export);
        Assert.Equal(0, code);
        Assert.Contains("the sequence numbers below 1 nodes, for example /high,", error, StringComparison.Ordinal);
        Assert.Equal((0, "/q/n0000000009\n", string.Empty), await GkAsync(["create", "-s", "/q/n", "x"]));
        Assert.Empty((await GkAsync(["import", "-", "--auth", TestSilo.Administrator], export)).Error);
        Assert.Equal((0, "/high/n2000000000\n", string.Empty), await GkAsync(["create", "-s", "/high/n", "x"]));
    }

    [Fact]
    public async Task Undo_of_only_the_parent_does_not_reuse_the_numbers_of_its_children()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        var moment = $"0x{(await client.CreateAsync("/q")).Stat.Czxid:x}";
        await client.CreateAsync("/q/n", mode: CreateMode.PersistentSequential);
        await client.DeleteSubtreeAsync("/q");
        Assert.Equal(0, (await GkAsync(["restore", "/q", "--at", moment, "--yes"])).Code);
        Assert.Equal("/q/n0000000001", (await client.CreateAsync("/q/n", mode: CreateMode.PersistentSequential)).Path);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Migrate_copy_refuses_hidden_digests_and_writes_nothing()
    {
        await using var source = await TestSilo.StartNewAsync(withClientPort: true);
        await Gk.RunAsync(source, ["--auth", "digest:a:pw", "create", "/settings", "1", "world:anyone:r,auth::cdrwa"]);
        var (code, _, error) = await Gk.RunAsync(
            ["migrate", "copy", $"127.0.0.1:{source.ClientPort}", _directory.Path]);
        Assert.Equal(1, code);
        Assert.StartsWith("gk: the ACL of /settings has 'x' in place of a digest", error, StringComparison.Ordinal);
        Assert.Contains("--source-auth", error, StringComparison.Ordinal);
        Assert.Empty(Directory.GetFileSystemEntries(_directory.Path));
    }

    [Fact]
    public async Task Import_ignores_blank_lines() => Assert.Equal(
        (0, "1 nodes created\n", string.Empty),
        await GkAsync(
            ["import", "-"],
            "  \n" + Export("""{"path":"/a"}""").Replace("\n", "\n \t \r\n", StringComparison.Ordinal)));

    [Theory]
    [InlineData("""{"path":5}""", "line 2: the member 'path' must be a text")]
    [InlineData("""{"path":null}""", "line 2: the member 'path' must be a text")]
    [InlineData("""{"data":"eA=="}""", "line 2: a node is an object with the member 'path'")]
    [InlineData("[1]", "line 2: a node is an object with the member 'path'")]
    [InlineData("null", "line 2: a node is an object with the member 'path'")]
    [InlineData("""{"path":"/a","data":"%"}""", "line 2: the member 'data' must be a text in base64")]
    [InlineData("""{"path":"/a","color":1}""", "line 2: the member 'color' is unknown: remove it")]
    [InlineData("""{"path":"/a","sequence":3000000000}""", "line 2: the member 'sequence' must be a whole number")]
    [InlineData("""{"path":"/a","acl":[{"id":"anyone"}]}""", "line 2: the member 'acl' must be a list of objects with")]
    [InlineData("""{"path":"/a","acl":[null]}""", "node /a: its ACL must be a list of at most 4096 objects")]
    [InlineData("""{"path":"/a//b"}""", "line 2: path '/a//b': ")]
    [InlineData("""{"path":"/a",}""", "line 2 is not valid JSON at byte 14: write one object per line")]
    [InlineData("""{"gk":"\ud800"}""", "line 2: a text has an escape that is not a whole character")]
    [InlineData("""{"gk":"end","nodes":"0"}""", "line 2: the member 'nodes' must be a whole number")]
    public async Task Error_about_a_malformed_export_names_the_member_and_no_type(string line, string problem)
    {
        var (code, _, error) = await GkAsync(["import", "-"], Export(line));
        Assert.Equal(1, code);
        Assert.StartsWith($"gk: -: {problem}", error, StringComparison.Ordinal);
        Assert.DoesNotMatch(@"System\.|GrainKeeper\.|\.NET|LineNumber", error);
    }

    [Theory]
    [InlineData("set /a x -v -2147483648")]
    [InlineData("delete /a -v -2")]
    [InlineData("setAcl /a world:anyone:r -v -2147483647")]
    public async Task Overflowed_version_is_sent_to_the_server(string command)
    {
        await GkAsync(["create", "/a"]);
        var (code, _, error) = await GkAsync(command.Split(' '));
        Assert.Equal(1, code);
        Assert.EndsWith("retry with its present version)\n", error, StringComparison.Ordinal);
    }

    private static string Backup(int version, params string[] nodes)
    {
        const string Trees = """[{"tree":"root","zxid":"0x500000009"}]""";
        var content = $$"""{"gk":"backup","version":{{version}},"time":"","trees":{{Trees}}}""" + "\n"
            + Export(["""{"path":"/"}""", .. nodes]);
        var hash = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(content)));
        return content + $$"""{"gk":"backup-end","sha256":"{{hash}}"}""" + "\n";
    }

    private static string Export(params string[] nodes) => string.Join(
        '\n', [Header, .. nodes, $$"""{"gk":"end","nodes":{{nodes.Length}},"ephemerals":0,"unreadable":0}""", ""]);

    private Task<(int Code, string Output, string Error)> GkAsync(string[] args, string input = "") =>
        Gk.RunAsync(["--server", _servers, "--cluster", TestSilo.Cluster, .. args], input);

    private Task<(int Code, string Output, string Error)> WithoutChrootAsync(string[] args, string input) =>
        Gk.RunAsync(["--server", _servers.Split('/')[0], "--cluster", TestSilo.Cluster, .. args], input);
}
