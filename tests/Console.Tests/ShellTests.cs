using GrainKeeper.Client;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests the shell, and the commands that were added with it, with a real silo.</summary>
public sealed class ShellTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime
{
    private string _servers = string.Empty;

    public async Task InitializeAsync() => _servers = await silo.NewChrootAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    [Fact]
    public async Task Shell_script_supports_cd_pwd_comments_and_relative_paths()
    {
        var (code, output, error) = await ShellAsync(
            """
            # makes a few nodes
            create /app
            cd /app
            create conf 'two words'
            create -s 'conf/n-' "x"
            get conf
            cd conf
            pwd
            ls
            cd ..
            ls .
            gk stat /app/conf
            """);
        Assert.Equal((0, string.Empty), (code, error));
        var lines = output.Split('\n');
        Assert.Equal(["/app", "/app/conf", "/app/conf/n-0000000000", "two words", "/app/conf"], lines[..5]);
        Assert.StartsWith("session 0x", lines[5], StringComparison.Ordinal);
        Assert.Equal(["n-0000000000", "conf"], lines[6..8]);
        Assert.Contains("numChildren = 1", lines);
    }

    [Theory]
    [InlineData("rm /a", "unknown command 'rm': did you mean 'delete'?")]
    [InlineData("cp /a /b", "unknown command 'cp'")]
    [InlineData("lab", "'lab' needs one of these commands: list, show, run")]
    [InlineData("ls --deep /", "unknown option --deep: 'ls --help' lists the options")]
    public async Task Shell_suggests_commands_as_they_are_typed_in_it(string line, string message) => Assert.Equal(
        (2, string.Empty, $"gk: {message}\ngk: 'help' lists commands and options\n"), await ShellAsync(line));

    [Theory]
    [InlineData("locks", "no lock is held below /shop")]
    [InlineData("locks /", "no lock is held")]
    [InlineData("listquota", "no quotas below /shop")]
    [InlineData("sessions --filter nothing", "no session matches the filter")]
    public async Task Empty_result_says_where_the_command_has_searched(string line, string result)
    {
        var (code, output, _) = await ShellAsync($"create /shop\ncd /shop\n{line}");
        Assert.Equal((0, $"/shop\n{result}\n"), (code, output));
    }

    [Fact]
    public async Task Shell_prints_events_of_watched_nodes_until_unwatch()
    {
        var (code, output, error) = await ShellAsync("create /w\nwatch -r /w\nset /w 2\nget /w\nunwatch /w\nset /w 3\nget /w\nunwatch /w\n");
        Assert.Equal((2, "gk: /w is not watched: 'pwd' lists the watched nodes\n"), (code, error));
        Assert.Equal(1, output.Split('\n').Count(l => l.EndsWith("NodeDataChanged /w", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Shell_prints_a_watch_event_right_after_the_command_that_caused_it()
    {
        var (code, output, _) = await ShellAsync("create /w\nwatch /w\n" + string.Concat(Enumerable.Repeat("set /w 2\n", 200)) + "set /w 2 -v 7\n");
        Assert.Equal(1, code);
        var lines = output.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal(200, lines.Count(l => l.StartsWith("version ", StringComparison.Ordinal)));
        Assert.All(lines.Index().Where(l => l.Item.StartsWith("version ", StringComparison.Ordinal)), l => Assert.EndsWith("NodeDataChanged /w", lines[l.Index + 1], StringComparison.Ordinal));
    }

    [Fact]
    public async Task Trailing_slash_is_ignored_except_for_sequential_nodes()
    {
        Assert.Equal((0, "/q\n/q/0000000000\n/q/r\n2\n", string.Empty), await ShellAsync("create /q/ 2\ncreate -s /q/\ncreate /q/r/\nget /q/\n"));
    }

    [Fact]
    public async Task Set_without_data_and_commands_with_an_empty_path_are_rejected()
    {
        Assert.Equal(0, (await GkAsync("create", "/keep", "precious")).Code);
        var (code, output, error) = await GkAsync("set", "/keep");
        Assert.Equal((2, string.Empty), (code, output));
        Assert.StartsWith("gk: the data is missing", error, StringComparison.Ordinal);
        Assert.Equal(2, (await ShellAsync("set /keep\n")).Code);
        Assert.Equal((2, string.Empty, "gk: the path is empty: name the node\n"), await ShellAsync("cd /keep\ndelete ''\n"));
        Assert.Equal((2, string.Empty, "gk: the path is empty: name the node\n"), await ShellAsync("cd /keep\nset '' x\n"));
        Assert.Equal((0, "precious\n", string.Empty), await GkAsync("get", "/keep"));
        Assert.Equal((0, "version 1\n", string.Empty), await GkAsync("set", "/keep", ""));
        Assert.Equal((0, string.Empty, string.Empty), await GkAsync("get", "--raw", "/keep"));
        Assert.Equal((0, "/bare\n", string.Empty), await GkAsync("create", "/bare"));
    }

    [Fact]
    public async Task Shell_script_stops_at_the_first_failed_command()
    {
        var (code, output, error) = await ShellAsync("create /a\nget /b\ncreate /c\n");
        Assert.Equal((1, "/a\n"), (code, output));
        Assert.StartsWith("gk: getData /b: the node does not exist", error, StringComparison.Ordinal);
        Assert.Equal((0, "/x\n", string.Empty), await ShellAsync("create /x\nexit\ncreate /y\n"));
        Assert.Equal(2, (await ShellAsync("create '/x")).Code);
        Assert.Equal(2, (await Gk.RunAsync([])).Code);
    }

    [Fact]
    public async Task Completion_suggests_node_paths_that_exist()
    {
        await ShellAsync("create /apple\ncreate /apple/core\ncreate /apricot\ncreate '/has space'\n");
        await SuggestsAsync("get /ap", "/apple/\n/apricot\n");
        await SuggestsAsync("get /apple/", "/apple/core\n");
        Assert.Equal(string.Empty, await SuggestAsync("get /nowhere/"));
        Assert.DoesNotContain("has space", await SuggestAsync("get /"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Commands_print_their_results_as_JSON()
    {
        Assert.Contains("\"path\": \"/j\"", (await GkAsync("create", "/j", "text", "-o", "json")).Output, StringComparison.Ordinal);
        var got = (await GkAsync("get", "/j", "-o", "json")).Output;
        Assert.Contains("\"data\": \"dGV4dA==\"", got, StringComparison.Ordinal);
        Assert.Contains("\"text\": \"text\"", got, StringComparison.Ordinal);
        Assert.Contains("\"version\": 1", (await GkAsync("set", "/j", "", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Contains("\"dataLength\": 0", (await GkAsync("stat", "/j", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Contains("\"j\"", (await GkAsync("ls", "/", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Contains("\"cversion\": 0", (await GkAsync("ls", "/", "-l", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Contains("\"deleted\": true", (await GkAsync("delete", "/j", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Contains("\"root\"", (await GkAsync("trees", "list", "-o", "json")).Output, StringComparison.Ordinal);

        // A server that takes longer than two seconds is shown as down.
        var (code, status) = (1, string.Empty);
        await Eventually.Is(
            async () =>
            {
                (code, status, _) = await GkAsync("status", "-o", "json");
                return code == 0;
            },
            "the tree to be shown as served");
        Assert.Contains("\"lag\": 0", status, StringComparison.Ordinal);
        Assert.Contains("\"role\": \"leading\"", status, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Tree_command_limits_depth_and_number_of_nodes()
    {
        await ShellAsync("create /t\n" + string.Concat(Enumerable.Range(0, 4).Select(i => $"create /t/{i} data\ncreate /t/{i}/below\ncreate /t/{i}/below/deep\n")));
        var (code, output, error) = await GkAsync("tree", "/t", "-d", "2", "-n", "3");
        Assert.Equal((0, string.Empty), (code, error));
        Assert.Equal(1, output.Split("… 1 more").Length - 1);
        Assert.Contains("2 (4 B)", output, StringComparison.Ordinal);
        Assert.DoesNotContain("3 (4 B)", output, StringComparison.Ordinal);
        Assert.Equal(3, output.Split("below (1 below)").Length - 1);
        Assert.Contains("… 2 more", (await GkAsync("tree", "/t", "--most", "3")).Output, StringComparison.Ordinal);
        Assert.Contains("\"path\": \"/t/0/below/deep\"", (await GkAsync("tree", "/t", "-o", "json")).Output, StringComparison.Ordinal);
        Assert.Equal(1, (await GkAsync("tree", "/nowhere")).Code);
        Assert.Equal(2, (await GkAsync("tree", "/t", "-d", "0")).Code);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Top_with_option_once_prints_request_rates_and_exits()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        using var enough = new CancellationTokenSource();
        await client.CreateAsync("/top");
        var writing = WriteAsync(client, enough.Token);
        var (code, output, error) = (1, string.Empty, string.Empty);

        // A server that takes longer than two seconds is shown as down.
        await Eventually.Is(
            async () =>
            {
                (code, output, error) = await GkAsync("top", "--once", "-i", "2");
                return code == 0;
            },
            () => output + error);
        await enough.CancelAsync();
        await writing;
        Assert.Equal((0, string.Empty), (code, error));
        var columns = output.Split('\n').Single(l => l.Contains("leading", StringComparison.Ordinal)).Split(' ', StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal("0", columns[4]);
        Assert.True(int.Parse(columns[8], System.Globalization.CultureInfo.InvariantCulture) > 0, output);
        Assert.Equal(2, (await GkAsync("top")).Code);
        Assert.Equal(2, (await GkAsync("top", "--once", "-i", "0")).Code);
    }

    private static async Task WriteAsync(GrainKeeperClient client, CancellationToken token)
    {
        while (!token.IsCancellationRequested)
        {
            await client.SetDataAsync("/top", default, cancellationToken: CancellationToken.None);
        }
    }

    /// <summary>Repeats a completion until it succeeds. On a busy machine it may time out, and then returns no suggestion.</summary>
    private Task SuggestsAsync(string line, string names) => Eventually.Is(async () => await SuggestAsync(line) == names, $"{names} to be suggested");

    private async Task<string> SuggestAsync(string line) =>
        (await Gk.RunAsync([$"[suggest:{Prefix.Length + line.Length}]", Prefix + line])).Output;

    private string Prefix => $"--server {_servers} --cluster {TestSilo.Cluster} ";

    [Theory]
    [InlineData("watch /w --tree root", 2)]
    [InlineData("get /w -w --consistency linearizable", 0)]
    [InlineData("ls /w -R -w", 0)]
    public async Task Shell_reports_a_watch_that_it_cannot_set(string command, int expectedCode)
    {
        var (code, _, error) = await ShellAsync($"create /w\n{command}\n");
        Assert.Equal(expectedCode, code);
        Assert.StartsWith("gk: no watch is set", error, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Watch_on_other_systems_ends_at_the_first_event_after_its_reader_has_exited()
    {
        const string Script = """
            GK_TEST_PORTABLE=1 dotnet "$0" --server "$1" --cluster "$2" --timeout 60 watch / | true
            echo "exit ${PIPESTATUS[0]}"
            """;
        var watching = ChildProcess.RunAsync(
            "bash", ["-c", Script, TerminalShell.Built, _servers, TestSilo.Cluster], TimeSpan.FromSeconds(90));
        string[] change = ["--server", _servers, "--cluster", TestSilo.Cluster, "set", "/", "x"];
        while (await Task.WhenAny(watching, Task.Delay(200)) != watching)
        {
            await Gk.RunAsync(change);
        }

        Assert.EndsWith("exit 0", (await watching).TrimEnd(), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Needs", "Linux")]
    [Trait("Tier", "Full")]
    public async Task Watch_ends_when_the_reader_of_its_pipe_has_exited()
    {
        var output = await ChildProcess.RunAsync(
            "bash", ["-c", "dotnet \"$0\" --server \"$1\" --cluster \"$2\" --timeout 60 watch / | true; echo \"exit ${PIPESTATUS[0]}\"", TerminalShell.Built, _servers, TestSilo.Cluster], TimeSpan.FromSeconds(90));
        Assert.EndsWith("exit 0", output.TrimEnd(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Recursive_listing_outlasts_its_timeout_while_the_reader_is_slow()
    {
        await using var client = await Client.GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        await client.BulkLoadAsync(Enumerable.Range(0, 10_001).Select(i => new Client.Bulk.BulkNode($"/node-with-a-long-name-{i}", default)).ToAsyncEnumerable());
        using var reader = new SlowReader();
        await using var error = new StringWriter();
        var terminal = new Terminal(() => new MemoryStream(), reader, error, Interactive: false) { Clock = reader.Clock, LongWait = TimeSpan.MaxValue };

        // The listing has two pages.
        var code = await GkConsole.RunAsync(["--server", _servers, "--cluster", TestSilo.Cluster, "ls", "-R", "/"], terminal, CancellationToken.None);

        Assert.Equal((ExitCode.Ok, string.Empty, 10_002), (code, error.ToString(), reader.ToArray().Count(b => b == '\n')));
        Assert.True(reader.HasTimers, "the timeout does not use the terminal's clock");
    }

    private Task<(int Code, string Output, string Error)> ShellAsync(string script) => SharedSilo.RunAsync(_servers, ["shell"], script);

    private Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => SharedSilo.RunAsync(_servers, args);
}
