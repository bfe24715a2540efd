using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests exports and imports with a real silo.</summary>
public sealed class ExportImportTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime, IDisposable
{
    private readonly TemporaryDirectory _folder = new();
    private string _servers = string.Empty;
    private GrainKeeperClient _client = null!;

    private string File => _folder.Below("tree.jsonl");

    public async Task InitializeAsync()
    {
        _servers = await silo.NewChrootAsync();
        _client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
    }

    public async Task DisposeAsync() => await _client.DisposeAsync();

    public void Dispose() => _folder.Dispose();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Import_restores_exported_data_and_ACLs_without_ephemeral_nodes()
    {
        await _client.CreateAsync("/a", new byte[] { 0, 255, 10, 13 });
        await _client.CreateAsync("/a/read only", "x"u8.ToArray(), acl: AclList.ReadOnly);
        var ofKafka = new AclList([new AclEntry(Permissions.All, "sasl", "kafka"), new AclEntry(Permissions.Read, "world", "anyone")]);
        await _client.CreateAsync("/a/brokers", acl: ofKafka);
        await _client.CreateAsync("/a/ürgend", default);
        await _client.CreateAsync("/a/gone", "x"u8.ToArray(), CreateMode.Ephemeral);
        await CreateManyAsync("/a/many", 699);
        Assert.Equal(Exported(704, ", 1 ephemeral nodes"), await GkAsync("export", "/a", File));
        Assert.Equal(2, (await GkAsync("export", "/a", File)).Code);
        Assert.Equal([Path.GetFileName(File)], Directory.EnumerateFiles(_folder.Path).Select(f => Path.GetFileName(f)));

        Assert.Equal((0, "704 nodes created\n", string.Empty), await GkAsync("import", File, "--to", "/b"));
        Assert.Equal(await StateAsync("/a"), await StateAsync("/b"));
        Assert.Equal(AclList.ReadOnly, (await _client.GetAclAsync("/b/read only")).Acl);
        Assert.Equal(ofKafka, (await _client.GetAclAsync("/b/brokers")).Acl);
        Assert.Equal((0, "704 nodes created\n", string.Empty), await GkAsync("import", File, "--to", "/c", "-o", "table"));
        Assert.Equal((0, "0 nodes created, 704 already existed\n", string.Empty), await GkAsync("import", File));
    }

    [Fact]
    public async Task Export_omits_the_records_of_transactions_unless_they_are_its_root()
    {
        Assert.Equal(0, (await GkAsync("create", "-p", "/shop/grainkeeper/transactions/record")).Code);
        Assert.Equal(Exported(2, ", records of transactions"), await GkAsync("export", "/shop", File));
        Assert.Equal(Exported(2), await GkAsync("export", "/shop/grainkeeper/transactions", File, "--force"));
    }

    [Fact]
    public async Task Export_and_import_reject_ACLs_with_hidden_digests()
    {
        string[] owner = ["--auth", "digest:alice:pw"];
        Assert.Equal(0, (await GkAsync([.. owner, "create", "-p", "/s/cfg", "v1", "world:anyone:r,auth::cdrwa"])).Code);
        var (code, output, error) = await GkAsync("export", "/s", File);
        Assert.Equal((2, string.Empty, "gk: the digests in the ACL of /s/cfg are shown only to clients that may change it: give the administrator's credentials in the variable GK_AUTH\n"), (code, output, error));
        Assert.Empty(Directory.EnumerateFiles(_folder.Path));

        Assert.Equal(0, (await GkAsync([.. owner, "export", "/s", File])).Code);
        Assert.Equal(0, (await GkAsync("import", File, "--to", "/copy")).Code);
        Assert.Equal((0, "version 1\n", string.Empty), await GkAsync([.. owner, "set", "/copy/cfg", "v2"]));

        // The format of an earlier release.
        var lines = await System.IO.File.ReadAllLinesAsync(File);
        await System.IO.File.WriteAllLinesAsync(File, lines.Select(l => l.Replace("alice:V55/p2T0OpjQ+low3NVAH4aLvm0=", "alice:x", StringComparison.Ordinal)));
        (code, _, error) = await GkAsync("import", File, "--to", "/locked");
        Assert.Equal(1, code);
        Assert.Contains("node /cfg: its ACL has 'alice:x' in place of a digest", error, StringComparison.Ordinal);
        Assert.Equal(1, (await GkAsync("get", "/locked/cfg")).Code);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Interrupted_import_can_be_resumed()
    {
        await CreateManyAsync("/a", 600);
        await GkAsync("export", "/a", File);
        var lines = await System.IO.File.ReadAllLinesAsync(File);
        var cut = _folder.Below("cut.jsonl");
        await System.IO.File.WriteAllLinesAsync(cut, lines[..300]);
        var (code, _, error) = await GkAsync("import", cut, "--to", "/b");
        Assert.Equal(1, code);
        Assert.Contains("the file ends after 299 nodes without its last line", error, StringComparison.Ordinal);
        Assert.Contains("299 nodes created so far; run the command again to continue", error, StringComparison.Ordinal);
        Assert.Equal((0, "302 nodes created, 299 already existed\n", string.Empty), await GkAsync("import", File, "--to", "/b"));
        Assert.Equal(await StateAsync("/a"), await StateAsync("/b"));
    }

    [Fact]
    public async Task Import_rejects_keeps_or_replaces_existing_nodes_that_differ()
    {
        await CreateManyAsync("/a", 3);
        await GkAsync("export", "/a", File);
        await _client.SetDataAsync("/a/1", "other"u8.ToArray());
        await _client.SetAclAsync("/a/2", AclList.ReadOnly);
        await _client.DeleteAsync("/a/0");
        var (code, _, error) = await GkAsync("import", File);
        Assert.Equal(1, code);
        Assert.Contains("import: /a/1 exists with other data", error, StringComparison.Ordinal);
        Assert.Equal((0, "1 nodes created, 3 kept\n", string.Empty), await GkAsync("import", File, "--existing", "keep"));
        Assert.Equal("other"u8.ToArray(), (await _client.GetDataAsync("/a/1")).Data.ToArray());
        var (replaced, output, _) = await GkAsync("--auth", TestSilo.Administrator, "import", File, "--existing", "replace", "-o", "json");
        Assert.Equal(0, replaced);
        using var json = JsonDocument.Parse(output);
        var counts = json.RootElement;
        Assert.Equal((1, 3), (counts.GetProperty("replaced").GetInt32(), counts.GetProperty("same").GetInt32()));
        Assert.Equal("1"u8.ToArray(), (await _client.GetDataAsync("/a/1")).Data.ToArray());
        Assert.Equal(AclList.ReadOnly, (await _client.GetAclAsync("/a/2")).Acl);
        await GkAsync(
            "--auth", TestSilo.Administrator, "import", File, "-e", "replace", "--default-acl", "world:anyone:cdrwa");
        Assert.Equal(AclList.Open, (await _client.GetAclAsync("/a/2")).Acl);
    }

    [Fact]
    public async Task Import_restores_container_and_TTL_nodes()
    {
        await _client.CreateAsync("/a", mode: CreateMode.Container);
        await _client.CreateAsync("/a/t", "x"u8.ToArray(), CreateMode.PersistentTtl, new AclList([new AclEntry(Permissions.Read | Permissions.Create, "world", "anyone")]), TimeSpan.FromMilliseconds(86_400_001));
        await _client.CreateAsync("/a/t/p");
        Assert.Equal(Exported(3), await GkAsync("export", "/a", File));
        var lines = await System.IO.File.ReadAllLinesAsync(File);
        Assert.Equal(
            [
                """{"path":"/","kind":"container","sequence":1}""",
                """{"path":"/t","data":"eA==","acl":[{"perms":"cr","scheme":"world","id":"anyone"}],"kind":"ttl","""
                    + "\"ttlMs\":86400001,\"sequence\":1}",
                """{"path":"/t/p"}""",
            ],
            lines[1..4]);

        Assert.Equal((0, "3 nodes created\n", string.Empty), await GkAsync("import", File, "--to", "/b"));
        Assert.Equal(["Container -", "Ttl 86400001", "Persistent -"], await KindsAsync("/b", "/b/t", "/b/t/p"));
        Assert.Equal(await StateAsync("/a"), await StateAsync("/b"));
        Assert.Equal((0, "3 nodes created\n", string.Empty), await GkAsync("import", File, "--to", "/c", "--persistent"));
        Assert.Equal(["Persistent -", "Persistent -", "Persistent -"], await KindsAsync("/c", "/c/t", "/c/t/p"));
        Assert.Equal(await StateAsync("/a"), await StateAsync("/c"));
        const string Warning = "gk: warning: 2 existing nodes, for example /c, keep another ACL, kind or time to live "
            + "than in the file: delete them, and repeat the command\n";
        Assert.Equal((0, "0 nodes created, 3 already existed\n", Warning), await GkAsync("import", File, "--to", "/c"));
        Assert.Equal("Persistent -", Assert.Single(await KindsAsync("/c/t")));
    }

    [Fact]
    public async Task Import_error_for_disabled_TTL_nodes_names_the_node_and_the_remedy()
    {
        await using var strict = await TestSilo.StartNewAsync(ttlNodes: false);
        await _client.CreateAsync("/a");
        await _client.CreateAsync("/a/t", mode: CreateMode.PersistentTtl, timeToLive: TimeSpan.FromHours(1));
        await GkAsync("export", "/a", File);
        var (code, _, error) = await Gk.RunAsync(strict, ["import", File]);
        Assert.Equal(1, code);
        Assert.Contains("node /t of the file could not be created: it has a time to live, which these servers do not allow", error, StringComparison.Ordinal);
        Assert.Contains("or import with --persistent", error, StringComparison.Ordinal);
        Assert.Contains("0 nodes created so far; run the command again to continue", error, StringComparison.Ordinal);
        Assert.Equal((0, "2 nodes created\n", string.Empty), await Gk.RunAsync(strict, ["import", File, "--persistent"]));
    }

    [Fact]
    public async Task Import_reads_exports_of_format_version_1()
    {
        await System.IO.File.WriteAllTextAsync(File, Header + "{\"path\":\"/\"}\n{\"path\":\"/x\",\"data\":\"eA==\"}\n{\"gk\":\"end\",\"nodes\":2,\"ephemerals\":0,\"unreadable\":0}\n");
        Assert.Contains("\"version\":1,", Header, StringComparison.Ordinal);
        Assert.Equal((0, "2 nodes created\n", string.Empty), await GkAsync("import", File, "--to", "/a"));
        Assert.Equal(["Persistent -", "Persistent -"], await KindsAsync("/a", "/a/x"));
        Assert.Equal("x"u8.ToArray(), (await _client.GetDataAsync("/a/x")).Data.ToArray());
    }

    [Fact]
    public async Task Failed_import_names_the_node_and_the_number_of_created_nodes()
    {
        await CreateManyAsync("/a", 700);
        await GkAsync("export", "/a", File);
        var lines = await System.IO.File.ReadAllLinesAsync(File);
        lines[650] = "{\"path\":\"/missing/x\"}";
        await System.IO.File.WriteAllLinesAsync(File, lines);
        var (code, _, error) = await GkAsync("import", File, "--to", "/b");
        Assert.Equal(1, code);
        Assert.Contains("import: node /missing/x of the file could not be created: its parent does not exist", error, StringComparison.Ordinal);
        Assert.Contains("500 nodes created so far; run the command again to continue", error, StringComparison.Ordinal);
        Assert.Equal(499, await _client.GetAllChildrenNumberAsync("/b"));
        lines[650] = "{\"path\":\"/x\"}";
        await System.IO.File.WriteAllLinesAsync(File, lines);
        Assert.Equal((0, "201 nodes created, 500 already existed\n", string.Empty), await GkAsync("import", File, "--to", "/b"));
    }

    [Fact]
    public async Task Export_reports_the_number_of_unreadable_nodes_and_names_one()
    {
        await _client.CreateAsync("/a");
        await _client.CreateAsync("/a/secret", acl: new AclList([new AclEntry(Permissions.All, "digest", "joe:hash")]));
        var (code, output, error) = await GkAsync("export", "/", "-");
        Assert.Equal(1, code);
        Assert.Contains("for example /a/secret", error, StringComparison.Ordinal);
        Assert.EndsWith("{\"gk\":\"end\",\"nodes\":2,\"ephemerals\":0,\"unreadable\":1}\n", output, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Export_of_the_whole_tree_omits_the_node_zookeeper()
    {
        var all = await SharedSilo.RunAsync(_servers[.._servers.IndexOf('/', StringComparison.Ordinal)], ["--auth", TestSilo.Administrator, "export", "/", "-"]);
        Assert.Contains("{\"path\":\"/test-", all.Output, StringComparison.Ordinal);
        Assert.DoesNotContain("\"/zookeeper", all.Output, StringComparison.Ordinal);
        Assert.Contains("\"path\":\"/quota\"", (await SharedSilo.RunAsync(_servers[.._servers.IndexOf('/', StringComparison.Ordinal)], ["export", "/zookeeper", "-"])).Output, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("", "the file is empty")]
    [InlineData("{}", "the file does not start with the first line of an export")]
    [InlineData("no json", "line 1 is not valid JSON")]
    [InlineData("{\"gk\":\"export\",\"version\":4,\"from\":\"/\"}", "format version 4")]
    [InlineData(Header + "{\"path\":\"a\"}", "line 2: path 'a' does not begin with /")]
    [InlineData(Header + "{\"path\":\"/a\",\"data\":\"%\"}", "line 2: ")]
    [InlineData(Header + "{\"path\":\"/a\",\"color\":\"red\"}", "line 2: ")]
    [InlineData(Header + "{\"path\":\"/a\",\"acl\":[{\"perms\":\"x\",\"scheme\":\"world\",\"id\":\"anyone\"}]}\n{\"gk\":\"end\",\"nodes\":1,\"ephemerals\":0,\"unreadable\":0}", "node /a: 'x' is not a permission")]
    [InlineData(Header + "{\"path\":\"/a\",\"kind\":\"ephemeral\"}", "node /a: kind 'ephemeral' with ttlMs '' is not valid")]
    [InlineData(Header + "{\"path\":\"/a\",\"kind\":\"ttl\"}", "node /a: kind 'ttl' with ttlMs '' is not valid")]
    [InlineData(Header + "{\"path\":\"/a\",\"kind\":\"ttl\",\"ttlMs\":0}", "node /a: kind 'ttl' with ttlMs '0' is not valid")]
    [InlineData(Header + "{\"path\":\"/a\",\"ttlMs\":5}", "node /a: kind '' with ttlMs '5' is not valid")]
    [InlineData(Header + "{\"gk\":\"end\",\"nodes\":1,\"ephemerals\":0,\"unreadable\":0}", "nodes are missing, or were added")]
    [InlineData(Header + "{\"gk\":\"end\",\"nodes\":0,\"ephemerals\":0,\"unreadable\":0}\n" + Header, "line 3 follows the last line of the export")]
    [InlineData(Header + "{\"data\":\"eA==\"}", "line 2: ")]
    [InlineData(Header + "{\"path\":\"/a\",\"acl\":[{\"scheme\":\"world\",\"id\":\"anyone\"}]}", "line 2: ")]
    [InlineData("{\"gk\":\"export\",\"version\":2}", "line 1: ")]
    public async Task Import_rejects_an_invalid_file_and_names_the_line_or_node(string text, string problem)
    {
        await System.IO.File.WriteAllTextAsync(File, text);
        var (code, _, error) = await GkAsync("import", File);
        Assert.Equal(1, code);
        Assert.Contains(problem, error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Option_sets_the_maximum_size_of_a_request()
    {
        var (code, _, error) = await GkAsync("create", "/large", new string('x', 2_000), "--max-frame", "1024");
        Assert.Equal(1, code);
        Assert.Contains("exceeds the limit of 1024", error, StringComparison.Ordinal);
        Assert.Equal(0, (await GkAsync("create", "/large", new string('x', 2_000), "--max-frame", "4096")).Code);
    }

    private const string Header = "{\"gk\":\"export\",\"version\":1,\"tree\":\"root\",\"from\":\"/\",\"time\":\"\",\"zxid\":\"\"}\n";

    private (int Code, string Output, string Error) Exported(int nodes, string more = "") =>
        (0, $"{nodes} nodes in {File}; not kept: versions, times, zxids{more}\n", string.Empty);

    private async Task CreateManyAsync(string parent, int count)
    {
        await _client.CreateAsync(parent);
        await Task.WhenAll(Enumerable.Range(0, count).Select(i => _client.CreateAsync($"{parent}/{i}", System.Text.Encoding.UTF8.GetBytes($"{i}"))));
    }

    /// <summary>Returns the nodes below a path that an export contains, each with its data and ACL, sorted.</summary>
    private async Task<List<string>> StateAsync(string top)
    {
        var found = new List<string>();
        var pending = new Stack<string>([top]);
        while (pending.TryPop(out var path))
        {
            var node = await _client.GetDataAsync(path);
            if (node.Stat.EphemeralOwner == 0)
            {
                found.Add($"{path[top.Length..]} {Convert.ToHexString(node.Data.Span)} {(await _client.GetAclAsync(path)).Acl}");
                foreach (var name in (await _client.GetChildrenAsync(path)).Names)
                {
                    pending.Push($"{path}/{name}");
                }
            }
        }

        found.Sort(StringComparer.Ordinal);
        return found;
    }

    private async Task<List<string>> KindsAsync(params string[] paths)
    {
        var nodes = await Task.WhenAll(paths.Select(p => _client.GetNodeAsync(p)));
        return [.. nodes.Select(n => $"{n.Kind} {n.TimeToLive?.TotalMilliseconds.ToString(System.Globalization.CultureInfo.InvariantCulture) ?? "-"}")];
    }

    private Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => SharedSilo.RunAsync(_servers, args);
}
