using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the command <c>dev --servers 3</c> as a user runs it.</summary>
[Trait("Tier", "Full")]
public sealed partial class DevTests(ITestOutputHelper output)
{
    private const int Servers = 3;
    private const string InformationLine = "is elected in round";

    [Fact]
    public async Task Dev_command_restarts_killed_server_stops_all_on_interrupt_and_keeps_data()
    {
        var data = Directory.CreateTempSubdirectory("gk-dev-").FullName;
        try
        {
            var port = LoopbackPorts.TakeRange(Servers * 10);
            string[] command = ["dev", "--servers", "3", "--data", data, "--base-port", port.ToString(CultureInfo.InvariantCulture)];
            await FirstRunAsync(command, port);
            await SecondRunAsync(command, port);
            Assert.Empty(ChildrenOf(data));
        }
        finally
        {
            Directory.Delete(data, recursive: true);
        }
    }

    [Fact]
    public async Task Dev_prints_the_addresses_of_servers_that_wait_for_their_founding()
    {
        using var temporary = new TemporaryDirectory();
        var port = LoopbackPorts.TakeRange(10);

        using var dev = ServerProgram.Start([
            "dev", "--servers", "1", "--data", temporary.Path, "--base-port", $"{port}",
            "--set", "explicitFounding=true",
        ]);

        var (line, _) = await dev.WaitForLineAsync(l => l.StartsWith("  server 1: "), TimeSpan.FromMinutes(2));
        Assert.Contains($".NET clients 127.0.0.1:{port + 1}", line, StringComparison.Ordinal);
        Assert.Equal(0, await dev.StopAsync(Signals.Interrupt, TimeSpan.FromSeconds(90)));
    }

    [Theory]
    [InlineData("admin.enableServer=true", true, null)]
    [InlineData("admin.enableServer=false", false, null)]
    [InlineData("admin.serverPort={0}", true, "http://127.0.0.1:{0}")]
    public async Task Dev_prints_only_open_addresses_and_commands_that_a_shell_accepts(
        string setting, bool isPortInUse, string? dashboard)
    {
        using var temporary = new TemporaryDirectory();
        var (data, port) = (Path.Combine(temporary.Path, "Ann's $HOME (1)"), LoopbackPorts.TakeRange(10));
        using var other = new TcpListener(IPAddress.Loopback, port + (isPortInUse ? 3 : 9));
        other.Start();
        (setting, dashboard) = (setting.Replace("{0}", $"{port + 5}"), dashboard?.Replace("{0}", $"{port + 5}"));

        using var dev = ServerProgram.Start([
            "dev", "--servers", "1", "--data", data, "--base-port", $"{port}",
            "--set", setting, "--set", "clusterId=a;b",
        ]);
        var (hint, _) = await dev.WaitForLineAsync(l => l.Contains("GK_AUTH="), TimeSpan.FromMinutes(2));

        var ports = $"  server 1: .NET clients 127.0.0.1:{port + 1}, ZooKeeper clients 127.0.0.1:{port + 2}, "
            + $"silo port {port}";
        Assert.Equal(
            dashboard is null ? [ports] : [$"{ports}, {dashboard}", $"Dashboard: {dashboard}"],
            dev.Lines.Where(l => l.Contains(".NET clients") || l.Contains("http://")));
        var password = (await File.ReadAllTextAsync(Path.Combine(data, "administrator"))).Trim();
        var pasted = """gk() { echo "$GK_AUTH" "$@"; }; """ + hint.Split("administrator: ")[1];
        Assert.Equal(
            $"digest:super:{password} --server 127.0.0.1:{port + 1} --cluster a;b trees create NAME",
            await ChildProcess.RunAsync("bash", ["-c", pasted]));
        Assert.Equal(0, await dev.StopAsync(Signals.Interrupt, TimeSpan.FromSeconds(90)));
    }

    private async Task FirstRunAsync(string[] command, int port)
    {
        var watch = Stopwatch.StartNew();
        using var dev = ServerProgram.Start(command);
        await using (var client = await GrainKeeperClient.ConnectAsync(Options(port)))
        {
            await client.CreateAsync("/kept", "first"u8.ToArray());
        }

        output.WriteLine($"a write was acknowledged {watch.ElapsedMilliseconds} ms after the start of the program");
        await Eventually.Is(() => dev.Output.Contains("Connect with:", StringComparison.Ordinal), "dev prints how to connect", 120_000, () => dev.Tail);
        output.WriteLine(dev.Lines.First(l => l.StartsWith("Ready", StringComparison.Ordinal)));
        Assert.Matches(@"Ready after [0-9.]+ s\. Server [1-3] leads \(epoch [0-9]+\)\.", dev.Output);
        for (var n = 0; n < Servers; n++)
        {
            Assert.Contains($"server {n + 1}: .NET clients 127.0.0.1:{port + (10 * n) + 1}, ZooKeeper clients 127.0.0.1:{port + (10 * n) + 2}", dev.Output, StringComparison.Ordinal);
        }

        Assert.Contains($"gk --server 127.0.0.1:{port + 1},127.0.0.1:{port + 11},127.0.0.1:{port + 21} status", dev.Output, StringComparison.Ordinal);

        Assert.Contains($"Dashboard: http://127.0.0.1:{port + 3}", dev.Lines);
        var before = ChildrenOf(command[4]);
        Assert.Equal(Servers, before.Count);
        Assert.All(before, id => Assert.Contains($"] runs as process {id}\n", dev.Output, StringComparison.Ordinal));
        Assert.DoesNotContain(InformationLine, dev.Output, StringComparison.Ordinal);
        Signals.Send(before[0], Signals.Kill);
        await Eventually.Is(() => ChildrenOf(command[4]) is { Count: Servers } now && !now.Contains(before[0]), "dev restarts the killed server", 90_000, () => dev.Tail);
        await Eventually.Is(() => NothingMissing().IsMatch(dev.Lines.LastOrDefault(l => l.StartsWith("Server ", StringComparison.Ordinal)) ?? string.Empty), "all servers run again", 90_000, () => dev.Tail);
        await Eventually.Is(() => dev.Output.Contains("ended with exit code 137 and restarts", StringComparison.Ordinal), "dev prints the reason for the restart", 90_000, () => dev.Tail);
        Assert.DoesNotContain("Polly", dev.Output, StringComparison.Ordinal);

        await SuspendLeaderAsync(dev);

        Assert.Equal(0, await dev.StopAsync(Signals.Interrupt, TimeSpan.FromSeconds(90)));
        Assert.Contains("All servers have stopped.", dev.Output, StringComparison.Ordinal);
        Assert.DoesNotContain("is down", dev.Output.Split("Stopping all servers.")[1], StringComparison.Ordinal);
        Assert.Empty(ChildrenOf(command[4]));
    }

    private static async Task SuspendLeaderAsync(ChildProcess dev)
    {
        var leader = Named();
        var start = dev.Lines.Last(l => l.StartsWith($"[{leader}] runs as process", StringComparison.Ordinal));
        var process = int.Parse(start.Split(' ')[^1], CultureInfo.InvariantCulture);
        Signals.Send(process, Signals.Stop);
        try
        {
            await Eventually.Is(() => Named() != leader, "dev names the new leader", 90_000, () => dev.Tail);
        }
        finally
        {
            Signals.Send(process, Signals.Continue);
        }

        string Named() => dev.Lines.Last(l => l.StartsWith("Server ", StringComparison.Ordinal)).Split(' ')[1];
    }

    private static async Task SecondRunAsync(string[] command, int port)
    {
        using var dev = ServerProgram.Start([.. command, "--set", "Logging:LogLevel:Default=Information"]);
        await dev.WaitForLineAsync(l => l.Contains(InformationLine, StringComparison.Ordinal), TimeSpan.FromMinutes(2));
        await using (var client = await GrainKeeperClient.ConnectAsync(Options(port)))
        {
            Assert.Equal("first", Encoding.UTF8.GetString((await client.GetDataAsync("/kept")).Data.Span));
        }

        await dev.KillAsync();
        await Eventually.Is(() => ChildrenOf(command[4]).Count == 0, "the servers of a killed dev stop by themselves", 90_000, () => dev.Tail);
    }

    private static GrainKeeperClientOptions Options(int port) => new()
    {
        Servers = ConnectString.Parse($"127.0.0.1:{port + 1},127.0.0.1:{port + 11},127.0.0.1:{port + 21}"),
        AttemptTimeout = TimeSpan.FromSeconds(20),
        ConnectTimeout = TimeSpan.FromSeconds(120),
    };

    /// <summary>Returns the server processes with data below a directory.</summary>
    private static IReadOnlyList<int> ChildrenOf(string data) =>
        ProcessTable.Running(command => command.Contains("serve") && command.Any(a => a.StartsWith("dataDir=" + data, StringComparison.Ordinal)));

    [GeneratedRegex(@"^Server [1-3] leads \(epoch [0-9]+\)\.$")]
    private static partial Regex NothingMissing();
}
