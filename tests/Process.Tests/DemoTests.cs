using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the command <c>demo</c>, and what the README shows.</summary>
[Trait("Tier", "Full")]
public sealed class DemoTests(ITestOutputHelper output) : IDisposable
{
    private static readonly TimeSpan Limit = TimeSpan.FromMinutes(5);
    private readonly TemporaryDirectory _temporary = new();
    private readonly int _port = LoopbackPorts.TakeRange(50);

    public void Dispose() => _temporary.Dispose();

    [Fact]
    public async Task Demo_passes_its_checks_prints_the_lines_of_the_README_and_leaves_nothing_behind()
    {
        using var demo = Start();
        var code = await demo.WaitForExitAsync(Limit);
        output.WriteLine(demo.Output);
        foreach (var log in Directory.GetFiles(_temporary.Path, "*.log"))
        {
            output.WriteLine(await File.ReadAllTextAsync(log));
        }

        Assert.Equal(0, code);
        Assert.StartsWith("All checks passed", demo.Lines[^1], StringComparison.Ordinal);
        Assert.InRange(demo.Lines.Count, 40, 48);
        var promised = BlockOfReadme("text").Split('\n').Select(WithoutNumbers);
        Assert.Empty(promised.Except(demo.Lines.Select(WithoutNumbers)));
        Assert.Empty(Servers());
        Assert.Empty(Directory.GetFileSystemEntries(_temporary.Path));

        static string WithoutNumbers(string line) => string.Concat(line.Where(c => !char.IsAsciiDigit(c)));
    }

    [Fact]
    public async Task Demo_runs_piped_commands_reports_a_crashed_server_and_outlives_its_input()
    {
        using var demo = ServerProgram.Start(
            ["demo", "--base-port", $"{_port}"], environment: [("TMPDIR", _temporary.Path)]);
        await demo.WriteLineAsync($"tx paxos crash\r\nstatus\n{new string('x', 2_000)}\nquit");
        demo.EndInput();

        await demo.WaitForLineAsync(l => l.StartsWith("error: a line has over 1000", StringComparison.Ordinal), Limit);
        var (_, end) = await demo.WaitForLineAsync(l => l.StartsWith("  5   ", StringComparison.Ordinal), Limit);
        Assert.Contains("demo> tx paxos crash", demo.Lines);
        Assert.Matches(
            @"\n  Server 3 is down\. Use 'start 3' to restart it\.\ndemo> status\n.*\n"
                + @"(  [1245] +((leading|following) +){3}http.*\n|  3 +down\n){5}$",
            string.Concat(demo.Lines.Take(end).Where(l => l is not ['e', ..]).Select(l => l + "\n")));
        await WriteAsync();
        Assert.Equal(0, await demo.StopAsync(Signals.Interrupt, Limit));
        Assert.Empty(Servers());
    }

    [Fact]
    [Trait("Depth", "Long")]
    public async Task Demo_serves_as_a_background_job_and_reads_its_terminal_only_in_the_foreground()
    {
        using var shell = ServerProgram.Start(
            "script",
            ["-qec", "bash --norc -i", "/dev/null"],
            environment: [("TMPDIR", _temporary.Path), ("TERM", "dumb"), ("HISTFILE", "/dev/null")]);
        var next = 0;
        await TypeAsync($"'{ServerProgram.Executable}' demo --base-port {_port} &", "'fg' shows the prompt");
        await TypeAsync("echo $((6 * 7)) answers", "42 answers");
        await WriteAsync();

        await TypeAsync("fg", "--base-port");
        await TypeAsync("status", "tree orders");
        await TypeAsync("\u001a", "Stopped");
        await TypeAsync("bg", "--base-port");
        await TypeAsync("echo $((6 * 8)) answers", "48 answers");
        await WriteAsync();

        await TypeAsync("fg; echo code $?", "--base-port");
        await TypeAsync("quit", "code 0");
        Assert.Empty(Servers());

        async Task TypeAsync(string line, string answer)
        {
            await shell.WriteLineAsync(line);
            (_, next) = await shell.WaitForLineAsync(l => l.Contains(answer, StringComparison.Ordinal), Limit, next);
        }
    }

    [Fact]
    public async Task Servers_of_a_killed_demo_stop_by_themselves()
    {
        using var demo = Start();
        await demo.WaitForLineAsync(l => l.Contains("Servers 1 and 2 start", StringComparison.Ordinal), Limit);
        Assert.NotEmpty(Servers());
        await demo.KillAsync();
        await Eventually.Is(() => Servers().Count == 0, "the servers stop", 90_000, () => demo.Tail);
    }

    [Fact]
    public async Task Demo_names_a_busy_port_and_starts_nothing()
    {
        using var listener = new TcpListener(IPAddress.Loopback, _port + 43);
        listener.Start();
        using var demo = Start();
        Assert.NotEqual(0, await demo.WaitForExitAsync(Limit));
        Assert.Equal(
            $"error: already in use: {_port + 43} (dashboard of server 5); "
                + "stop what uses them, or choose other ports with --base-port",
            demo.Output);
        Assert.Empty(Directory.GetFileSystemEntries(_temporary.Path));
    }

    [Fact]
    public void Sample_has_exactly_the_code_of_the_README() =>
        Assert.Equal(BlockOfReadme("csharp"), Repository.Read("samples/Invoices/Program.cs"));

    private static string BlockOfReadme(string language) =>
        Repository.Read("README.md").Split($"```{language}\n")[1].Split("```")[0];

    private async Task WriteAsync()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse($"127.0.0.1:{_port + 1}"),
            ConnectTimeout = TimeSpan.FromMinutes(1),
        });
        await client.SetDataAsync("/note-1", "changed"u8.ToArray());
    }

    // A server that read its variables would refuse this one.
    private ChildProcess Start() => ServerProgram.Start(
        ["demo", "--exit", "--base-port", $"{_port}"],
        environment: [("TMPDIR", _temporary.Path), ("GRAINKEEPER_electionAlg", "1")]);

    private IReadOnlyList<int> Servers() =>
        ProcessTable.Running(command => command.Any(a => a.StartsWith(_temporary.Path, StringComparison.Ordinal)));
}
