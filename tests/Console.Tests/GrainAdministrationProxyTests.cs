using System.Net;
using System.Net.Sockets;
using System.Text.Json;
using GrainKeeper.Client;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests administrative commands, which have the names of ZooKeeper's shell, with a real silo.</summary>
public sealed class GrainAdministrationProxyTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime
{
    private string _servers = string.Empty;

    public async Task InitializeAsync() => _servers = await silo.NewChrootAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact]
    public async Task Create_with_option_p_creates_missing_parents()
    {
        var (code, _, error) = await GkAsync("create", "/a/b/c", "data");
        Assert.Equal(1, code);
        Assert.StartsWith("gk: create /a/b/c: its parent /a/b does not exist", error, StringComparison.Ordinal);
        Assert.Equal((0, "/a/b/c\n", string.Empty), await GkAsync("create", "-p", "/a/b/c", "data"));
        Assert.Equal((0, "/a/b/n-0000000001\n", string.Empty), await GkAsync("create", "-p", "-s", "/a/b/n-"));
        Assert.Equal((0, "/\n/a\n/a/b\n/a/b/c\n/a/b/n-0000000001\n", string.Empty), await GkAsync("ls", "-R", "/"));
        Assert.Equal((0, "data\n", string.Empty), await GkAsync("get", "/a/b/c"));
        Assert.Equal((0, "4\n", string.Empty), await GkAsync("getAllChildrenNumber", "/"));
    }

    [Fact]
    public async Task Recursive_delete_requires_confirmation()
    {
        await ShellAsync(string.Concat(Enumerable.Range(0, 30).Select(i => $"create -p /d/{i % 7}/{i}/deep\n")));
        Assert.Equal((2, string.Empty, "gk: this deletes /d and 67 nodes below it: add --yes to confirm\n"), await GkAsync("deleteall", "/d"));
        var (code, output, error) = await AnswerAsync("n", "delete", "-r", "/d");
        Assert.Equal((1, string.Empty, "gk: this deletes /d and 67 nodes below it\ngk: nothing was changed\n"), (code, output, error));
        Assert.Equal((0, "67\n", string.Empty), await GkAsync("getAllChildrenNumber", "/d"));
        Assert.Equal((0, "11 nodes deleted\n"), await OutcomeAsync(AnswerAsync("y", "delete", "-r", "/d/0")));
        Assert.Equal((0, "57 nodes deleted\n", string.Empty), await GkAsync("deleteall", "-b", "4", "--yes", "/d"));
        Assert.Equal((1, string.Empty), await OutcomeAsync(GkAsync("delete", "-r", "/d")));
        Assert.Equal((0, string.Empty, string.Empty), await GkAsync("ls", "/"));
        Assert.Equal(2, (await GkAsync("delete", "-r", "-v", "1", "/x")).Code);
    }

    [Fact]
    public async Task Recursive_delete_of_the_node_zookeeper_is_rejected()
    {
        var whole = _servers[.._servers.IndexOf('/', StringComparison.Ordinal)];
        var (code, _, error) = await SharedSilo.RunAsync(whole, ["delete", "-r", "-y", "/zookeeper"]);
        Assert.Equal((2, "gk: /zookeeper is maintained by the servers and cannot be deleted: name a node below it\n"), (code, error));
        Assert.Equal((0, "config\nquota\n"), await OutcomeAsync(SharedSilo.RunAsync(whole, ["ls", "/zookeeper"])));
    }

    [Fact]
    public async Task GetAcl_and_setAcl_read_and_replace_ACLs()
    {
        await ShellAsync("create /acl secret\ncreate /acl/below\ncreate /acl/below/deep\n");
        Assert.Equal((0, "world:anyone:cdrwa\n", string.Empty), await GkAsync("getAcl", "/acl"));
        var (code, _, error) = await GkAsync("setAcl", "/acl", "auth::cdrwa");
        Assert.Equal(1, code);
        Assert.Contains("give credentials in the variable GK_AUTH", error, StringComparison.Ordinal);
        Assert.Equal((0, "ACL version 1\n", string.Empty), await GkAsync("--auth", "digest:ann:pw", "setAcl", "/acl", "auth::cdrwa,world:anyone:r"));
        Assert.Equal((0, "digest:ann:x:cdrwa\nworld:anyone:r\n", string.Empty), await GkAsync("getAcl", "/acl"));
        var full = (await GkAsync("--auth", "digest:ann:pw", "getAcl", "/acl")).Output.TrimEnd('\n').Replace('\n', ',');
        Assert.Equal((0, "3 ACLs replaced\n", string.Empty), await GkAsync("--auth", "digest:ann:pw", "setAcl", "-R", "--yes", "/acl", full));
        Assert.Equal(1, (await GkAsync("set", "/acl/below/deep", "x")).Code);
        Assert.Equal(2, (await GkAsync("setAcl", "-R", "/acl", "world:anyone:r")).Code);
        using var json = JsonDocument.Parse((await GkAsync("getAcl", "/acl/below/deep", "-o", "json")).Output);
        Assert.Equal(["digest", "world"], json.RootElement.GetProperty("acl").EnumerateArray().Select(e => e.GetProperty("scheme").GetString()));
        Assert.Equal((0, "/made\n", string.Empty), await GkAsync("create", "/made", "data", "world:anyone:r"));
        Assert.Equal((0, "world:anyone:r\n", string.Empty), await GkAsync("getAcl", "/made"));
    }

    [Fact]
    public async Task Quotas_can_be_set_listed_and_removed_below_a_chroot()
    {
        await ShellAsync("create /q 12345\ncreate /q/a 67\n");
        Assert.Equal(0, (await GkAsync("setquota", "-n", "10", "/q")).Code);
        Assert.Equal(0, (await GkAsync("setquota", "-B", "100", "/q")).Code);
        using (var json = JsonDocument.Parse((await GkAsync("listquota", "/", "-o", "json")).Output))
        {
            var quota = Assert.Single(json.RootElement.EnumerateArray());
            Assert.Equal("/q", quota.GetProperty("path").GetString());
            Assert.Equal("""{"used":2,"soft":10}""", Compact(quota.GetProperty("nodes")));
            Assert.Equal("""{"used":7,"hard":100}""", Compact(quota.GetProperty("bytes")));
        }

        Assert.Equal((0, string.Empty, string.Empty), await GkAsync("delquota", "-n", "/q"));
        Assert.DoesNotContain("soft", (await GkAsync("listquota", "/q", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Equal((0, string.Empty, string.Empty), await GkAsync("delquota", "/q"));
        Assert.Equal((0, "[]\n", string.Empty), await GkAsync("listquota", "/", "-o", "json"));
        Assert.Equal(2, (await GkAsync("delquota", "/q")).Code);
        Assert.Equal(2, (await GkAsync("setquota", "/q")).Code);
        Assert.Equal(1, (await GkAsync("setquota", "-n", "1", "/nowhere")).Code);
    }

    [Fact]
    public async Task Shell_command_addauth_authenticates_all_later_commands()
    {
        var (code, output, error) = await ShellAsync(
            $"""
            addauth {TestSilo.Administrator.Replace(':', ' ').Replace("super password", "super:password", StringComparison.Ordinal)}
            whoami
            create -e /mine
            getEphemerals
            trees create of-the-shell
            trees
            trees delete --yes of-the-shell
            """);
        Assert.Equal((0, string.Empty), (code, error));
        Assert.Equal("super\ndigest:super\n/mine\n/mine\nroot\nof-the-shell\n", output[(output.IndexOf('\n', StringComparison.Ordinal) + 1)..]);
    }

    [Fact]
    public async Task Shell_prints_events_of_watches_until_removewatches()
    {
        var (code, output, error) = await ShellAsync("create /w\nget -w /w\nset /w 1\nget /w\nset /w 2\nget /w\naddWatch /w\nset /w 3\nget /w\nremovewatches /w\nget -w /w\nremovewatches /w\nset /w 4\nget /w\n");
        Assert.Equal((0, string.Empty), (code, error));
        Assert.Equal(2, output.Split('\n').Count(l => l.EndsWith("NodeDataChanged /w", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Reconfig_of_a_standalone_server_fails()
    {
        var administrator = new[] { "--auth", TestSilo.Administrator };
        var (code, output, _) = await GkAsync([.. administrator, "reconfig", "--add", "server.4=d:1:2;3"]);
        Assert.Equal((1, string.Empty), (code, output));
        Assert.Equal(2, (await GkAsync([.. administrator, "reconfig", "--add", "server.4=d"])).Code);
        Assert.Equal(2, (await GkAsync("reconfig")).Code);
    }

    [Theory]
    [InlineData("get", "/x")]
    [InlineData("status")]
    [InlineData("top", "--once")]
    [Trait("Tier", "Full")]
    public async Task Connection_error_names_each_unreachable_server_within_the_timeout(params string[] command)
    {
        var port = LoopbackPorts.TakeRange(2);
        string[] refused = [$"127.0.0.1:{port}: Connection refused", $"localhost:{port + 1}: Connection refused"];
        var error = string.Empty;

        // On a busy machine the timeout of two seconds may expire before both servers have been tried.
        await Eventually.Is(
            async () =>
            {
                var begun = System.Diagnostics.Stopwatch.GetTimestamp();
                (var code, var output, error) = await Gk.RunAsync(["--server", $"127.0.0.1:{port},localhost:{port + 1}", "--timeout", "2", .. command]);
                Assert.Equal((1, string.Empty), (code, output));
                Assert.InRange(System.Diagnostics.Stopwatch.GetElapsedTime(begun).TotalSeconds, 1.5, 20);
                return error.Split('\n', StringSplitOptions.RemoveEmptyEntries) is { Length: > 0 } lines && lines.All(l => refused.All(r => l.Contains(r, StringComparison.Ordinal)));
            },
            () => error);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Console_identifies_an_HTTP_port_and_fails_before_the_timeout()
    {
        using var http = new TcpListener(IPAddress.Loopback, 0);
        http.Start();
        var answering = Task.Run(async () =>
        {
            while (true)
            {
                using var socket = await http.AcceptSocketAsync();
                await socket.SendAsync("HTTP/1.1 400 Bad Request\r\n\r\n"u8.ToArray());
                await socket.ReceiveAsync(new byte[1_024]);
            }
        });
        var run = Gk.RunAsync(["--server", $"127.0.0.1:{((IPEndPoint)http.LocalEndpoint).Port}", "--timeout", "600", "get", "/x"]);
        var (code, output, error) = await run.WaitAsync(TimeSpan.FromSeconds(60));
        Assert.Equal((1, string.Empty), (code, output));
        Assert.Contains("an HTTP server answers there", error, StringComparison.Ordinal);
        http.Stop();
        await answering.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Console_reports_that_it_still_waits_for_a_silent_server()
    {
        using var silent = new TcpListener(IPAddress.Loopback, 0);
        silent.Start();
        var remarks = string.Empty;

        // On a busy machine the timeout of one second may expire before the connection is checked.
        await Eventually.Is(
            async () => (remarks = await Gk.RemarksAsync("--server", $"127.0.0.1:{((IPEndPoint)silent.LocalEndpoint).Port}", "--timeout", "1", "get", "/x"))
                .StartsWith("gk: still connecting (no server has answered yet); retrying for up to 1 s\n", StringComparison.Ordinal),
            () => remarks);
    }

    private static string Compact(JsonElement element) => JsonSerializer.Serialize(element);

    private static async Task<(int Code, string Output)> OutcomeAsync(Task<(int Code, string Output, string Error)> run) => await run is var (code, output, _) ? (code, output) : default;

    private Task<(int Code, string Output, string Error)> ShellAsync(string script) => SharedSilo.RunAsync(_servers, ["shell"], script);

    private Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => SharedSilo.RunAsync(_servers, args);

    private Task<(int Code, string Output, string Error)> AnswerAsync(string answer, params string[] args) => Gk.AnswerAsync(answer, ["--server", _servers, "--cluster", TestSilo.Cluster, .. args]);
}
