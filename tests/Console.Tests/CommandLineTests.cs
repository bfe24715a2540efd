using System.CommandLine;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests the syntax and the positions of options with a real silo.</summary>
public sealed class CommandLineTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime
{
    private string _servers = string.Empty;

    public async Task InitializeAsync() => _servers = await silo.NewChrootAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact]
    public async Task Times_and_sizes_with_a_unit_are_converted()
    {
        Assert.Equal((0, string.Empty, string.Empty), await GkAsync("--timeout", "1m", "ls", "/"));
        Assert.Equal((0, "/ttl\n", string.Empty), await GkAsync("create", "-t", "5m", "/ttl", "x"));
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        Assert.Equal(TimeSpan.FromMinutes(5), (await client.GetNodeAsync("/ttl")).TimeToLive);
        var (code, quota, _) = await GkAsync("setquota", "-b", "10K", "-B", "1.5MB", "-n", "7", "/ttl", "-o", "json");
        Assert.Equal(0, code);
        using var json = JsonDocument.Parse(quota);
        var bytes = json.RootElement[0].GetProperty("bytes");
        Assert.Equal((10_240, 1_572_864), (bytes.GetProperty("soft").GetInt32(), bytes.GetProperty("hard").GetInt32()));
    }

    [Theory]
    [InlineData("--timeout 15x ls /", "--timeout 15x: give 1 to 3600 seconds, as a number or with a unit: 90, 90s, 5m")]
    [InlineData("ls / --timeout 2h", "--timeout 2h: give 1 to 3600 seconds, as a number or with a unit: 90, 90s, 5m")]
    [InlineData("ls / --timeout 1500ms", "--timeout 1500ms: give 1 to 3600 seconds, as a number or with a unit: 90, 90s, 5m")]
    [InlineData("create -t 0 /a", "--ttl 0: give 1 to 1099511627775 ms, as a number or with a unit: 500, 30s, 5m")]
    [InlineData("setquota -b ten /a", "--bytes ten: give 0 or more bytes, as a number or with a unit: 4096, 10K, 5M")]
    [InlineData("setquota -n 10K /a", "--nodes 10K: give 0 or more")]
    [InlineData("top --once -i 2m", "--interval 2m: give 0.2 to 60 seconds, as a number or with a unit: 90, 90s, 5m")]
    [InlineData("tree -d deep /", "--depth deep: give 1 to 100")]
    [InlineData("set /a x -v one", "--version-is one: give -2147483648 to 2147483647")]
    [InlineData("move-leader first", "server first: give 0 to 65535")]
    [InlineData("lab run zab-write --seed x", "--seed x: give a whole number")]
    [InlineData("trees list --deep", "unknown option --deep: 'gk trees list --help' lists the options")]
    [InlineData("ls --deep /", "unknown option --deep: 'gk ls --help' lists the options")]
    public async Task Invalid_option_is_named_with_its_range_and_form(string line, string message) =>
        Assert.Equal((2, string.Empty, $"gk: {message}\ngk: 'gk --help' lists commands and options\n"), await GkAsync(line.Split(' ')));

    [Theory]
    [InlineData("stauts -a", "unknown command 'stauts': did you mean 'gk status'?")]
    [InlineData("trees lsit", "unknown command 'lsit': did you mean 'gk trees list'?")]
    [InlineData("gte /a", "unknown command 'gte': did you mean 'gk get'?")]
    [InlineData("rm /a", "unknown command 'rm': did you mean 'gk delete'?")]
    [InlineData("cat /a", "unknown command 'cat': did you mean 'gk get'?")]
    [InlineData("trees ls", "unknown command 'ls': did you mean 'gk trees list'?")]
    [InlineData("mv /a /b", "unknown command 'mv'")]
    [InlineData("ssh", "unknown command 'ssh'")]
    [InlineData("frobnicate", "unknown command 'frobnicate'")]
    [InlineData("lab", "'gk lab' needs one of these commands: list, show, run")]
    public async Task Wrong_or_missing_command_is_answered_with_the_possible_ones(string line, string message) =>
        Assert.Equal(
            (2, string.Empty, $"gk: {message}\ngk: 'gk --help' lists commands and options\n"),
            await GkAsync(line.Split(' ')));

    [Theory]
    [InlineData("ls /", "localhost:3888 (refused)", true)]
    [InlineData("ls /", "node /a does not exist", false)]
    [InlineData("ls / --server localhost:3888", "localhost:3888 (refused)", false)]
    public async Task Error_of_the_default_server_names_the_address_of_dev(string line, string message, bool explains)
    {
        await using var error = new StringWriter { NewLine = "\n" };
        var context = new CommandContext(new Terminal(() => Stream.Null, Stream.Null, error, Interactive: false));
        var fails = new Command("ls") { new Argument<string>("path") };
        fails.SetAction(int (_) => throw new ConnectionLossException(message));

        var code = await GkConsole.RunAsync(GkConsole.Root(context, [fails]), line.Split(' '), context, default);

        var hint = "gk: localhost:3888 is the default: name your servers with --server or GK_SERVER. "
            + "For 'grainkeeper dev' or 'demo', use --server localhost:21801\n";
        Assert.Equal((1, $"gk: {message}\n{(explains ? hint : null)}"), (code, error.ToString()));
    }

    [Fact]
    public async Task Invalid_tree_name_gives_an_error_without_a_parameter_name()
    {
        var (code, _, error) = await GkAsync("--tree", "BAD NAME", "ls", "/");
        Assert.Equal((2, "gk: 'BAD NAME' cannot name a tree: use 1 to 63 lower-case letters, digits, '-', '_' or '.', beginning with a letter or digit\n"), (code, error));
    }

    [Fact]
    public async Task Options_of_all_commands_may_stand_before_or_after_the_command()
    {
        Assert.Equal(0, (await GkAsync("create", "/o")).Code);
        var after = await GkAsync("ls", "/", "-o", "json");
        Assert.Equal((0, "[\n  \"o\"\n]\n", string.Empty), after);
        Assert.Equal(after, await GkAsync("-o", "json", "ls", "/"));
        Assert.Equal((0, "o\n", string.Empty), await GkAsync("-o", "json", "ls", "/", "-o", "table"));
        Assert.Equal(after, await Gk.RunAsync(["ls", "/", "--output", "json", "--server", _servers, "--cluster", TestSilo.Cluster]));
        Assert.Equal(after, await SharedSilo.RunAsync(_servers, ["-o", "json", "shell"], "ls /\n"));
        Assert.Equal((2, string.Empty, "gk: 'completion' has only one output format: omit --output\n"), await GkAsync("-o", "json", "completion", "bash"));
    }

    [Fact]
    public async Task Nodes_are_created_if_missing_listed_with_data_and_deleted_with_a_limit()
    {
        Assert.Equal((0, "/m\n", string.Empty), await GkAsync("create", "-m", "/m", "1"));
        Assert.Equal((0, "/m\n", string.Empty), await GkAsync("create", "--if-missing", "/m", "2"));
        Assert.Equal((0, "/m/a/b\n", string.Empty), await GkAsync("create", "-p", "/m/a/b", "deep"));
        var (code, table, _) = await GkAsync("ls", "-d", "/m/a");
        Assert.Equal((0, true), (code, table.Contains("deep", StringComparison.Ordinal)));
        using var list = JsonDocument.Parse((await GkAsync("ls", "-d", "/", "-o", "json")).Output);
        Assert.Equal(("m", "1", 1), (list.RootElement[0].GetProperty("name").GetString(), list.RootElement[0].GetProperty("text").GetString(), list.RootElement[0].GetProperty("stat").GetProperty("numChildren").GetInt32()));

        Assert.Equal((2, string.Empty, "gk: --limit applies to a subtree: add --recursive\n"), await GkAsync("delete", "--limit", "5", "/m"));
        Assert.Equal((1, string.Empty, "gk: deleteSubtree /m: it has more than 2 nodes, or more than fit into one transaction; delete parts of it first\n"), await GkAsync("delete", "-r", "--limit", "2", "--yes", "/m"));
        Assert.Equal((0, "3 nodes deleted\n", string.Empty), await GkAsync("delete", "-r", "--limit", "3", "--yes", "/m"));
        Assert.Equal((0, string.Empty, string.Empty), await GkAsync("ls", "/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Status_explains_why_ClickHouse_gets_no_features()
    {
        var whole = _servers[.._servers.IndexOf('/', StringComparison.Ordinal)];
        Assert.DoesNotContain("ClickHouse", await StatusAsync(), StringComparison.Ordinal);
        Assert.Equal(0, (await SharedSilo.RunAsync(whole, ["create", "/keeper"])).Code);
        var status = await StatusAsync();
        Assert.Equal(0, (await SharedSilo.RunAsync(whole, ["delete", "/keeper"])).Code);
        Assert.Contains("not the extensions of ClickHouse Keeper: the tree has a node /keeper", status.ReplaceLineEndings(" "), StringComparison.Ordinal);

        // On a busy machine the server can miss the command's timeout.
        async Task<string> StatusAsync()
        {
            var (code, output) = (0, string.Empty);
            await Eventually.Is(
                async () =>
                {
                    (code, output, _) = await SharedSilo.RunAsync(whole, ["status"]);
                    return code == 0;
                },
                () => output);
            return output;
        }
    }

    [Fact]
    public async Task Servers_with_the_scheme_tcp_or_zk_are_reached()
    {
        Assert.Equal((0, string.Empty, string.Empty), await SharedSilo.RunAsync("tcp://" + _servers, ["ls", "/"]));
        Assert.Equal((0, string.Empty, string.Empty), await SharedSilo.RunAsync("zk://" + _servers, ["ls", "/"]));
        var (code, _, error) = await SharedSilo.RunAsync("http://" + _servers, ["ls", "/"]);
        Assert.Equal(2, code);
        Assert.Contains("write only host:port", error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Server_list_is_printed_as_JSON_with_its_stat_and_as_a_connect_string()
    {
        using var list = JsonDocument.Parse((await GkAsync("config", "-s", "-o", "json")).Output);
        Assert.Equal([1, 2], list.RootElement.GetProperty("servers").EnumerateArray().Select(s => s.GetProperty("id").GetInt32()));
        Assert.Equal(-1, list.RootElement.GetProperty("stat").GetProperty("version").GetInt32());
        using var addresses = JsonDocument.Parse((await GkAsync("config", "-c", "-o", "json")).Output);
        Assert.Equal((await GkAsync("config", "-c")).Output, addresses.RootElement.GetProperty("connectString").GetString() + "\n");
    }

    [Fact]
    public async Task Empty_lists_are_stated_in_words()
    {
        await GkAsync("create", "/leaf");

        // The second server of this ensemble is never started, so it does not answer.
        Assert.Equal("no transactions in progress\n", (await GkAsync("tx", "list")).Output);
        Assert.Equal("no transactions in doubt\n", (await GkAsync("tx", "list", "--in-doubt")).Output);
        Assert.Equal("no database takes part in transactions\n", (await GkAsync("tx", "databases")).Output);
        Assert.Equal((0, "no quotas\n", string.Empty), await GkAsync("listquota"));
        Assert.Equal((0, "/leaf has no children\n", string.Empty), await GkAsync("ls", "-l", "/leaf"));
        Assert.Equal("no changes of /never are known\n", (await GkAsync("history", "/never")).Output);
    }

    [Fact]
    public async Task Command_that_creates_a_chroot_quotes_it()
    {
        var whole = _servers[.._servers.IndexOf('/', StringComparison.Ordinal)];

        var (_, _, error) = await SharedSilo.RunAsync(whole + "/Sales Team", ["ls", "/"]);

        Assert.EndsWith($"'gk --server {whole} create --parents '/Sales Team''\n", error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Missing_chroot_is_named_with_the_command_that_creates_it()
    {
        var (whole, chroot) = (_servers[.._servers.IndexOf('/', StringComparison.Ordinal)], "/not/there");
        var expected = $"gk: the client's root {chroot} does not exist: the connect string names it after the servers. Create it with 'gk --server {whole} create --parents {chroot}'\n";
        foreach (var command in new[] { "ls /", "get /a", "create /a x", "create -p /a/b x", "stat /", "tree", "delete -r -y /a" })
        {
            Assert.Equal((1, string.Empty, expected), await SharedSilo.RunAsync(whole + chroot, command.Split(' ')));
        }

        Assert.Equal((0, chroot + "\n", string.Empty), await SharedSilo.RunAsync(whole, ["create", "--parents", chroot]));
        Assert.Equal((0, string.Empty, string.Empty), await SharedSilo.RunAsync(whole + chroot, ["ls", "/"]));
        Assert.StartsWith("gk: getData /a: the node does not exist", (await SharedSilo.RunAsync(whole + chroot, ["get", "/a"])).Error, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Servers_and_cluster_are_taken_from_the_environment()
    {
        using var named = ChildProcess.Start("dotnet", [TerminalShell.Built, "ls", "/"], environment: [("GK_SERVER", _servers), ("GK_CLUSTER", TestSilo.Cluster)]);
        Assert.Equal(0, await named.WaitForExitAsync(TimeSpan.FromMinutes(1)));
        using var other = ChildProcess.Start("dotnet", [TerminalShell.Built, "ls", "/", "--timeout", "5"], environment: [("GK_SERVER", _servers), ("GK_CLUSTER", "another")]);
        Assert.NotEqual(0, await other.WaitForExitAsync(TimeSpan.FromMinutes(1)));
        Assert.Contains("not of 'another'", other.Output, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Connect_string_has_the_client_port_that_the_server_lines_omit()
    {
        await using var own = await TestSilo.StartNewAsync(withClientPort: true);

        var (code, output, _) = await SharedSilo.RunAsync($"localhost:{own.GatewayPort}", ["config", "-c"]);

        Assert.Equal((0, $"localhost:{own.ClientPort}\n"), (code, output));
    }

    private Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => SharedSilo.RunAsync(_servers, args);
}
