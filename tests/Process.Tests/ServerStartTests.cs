using System.Net.Sockets;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the output of a starting server. If the start must be rejected, the server exits with one clear message and a specific exit code.</summary>
[Trait("Tier", "Full")]
public sealed class ServerStartTests(StandaloneServerFixture other) : IClassFixture<StandaloneServerFixture>
{
    private const int BadConfiguration = 2;
    private const int CannotStart = 3;

    [Fact]
    public async Task Server_starts_with_one_worker_thread_per_two_processors()
    {
        // A server can answer before it has logged its start.
        var (line, _) = await other.Ensemble[1].WaitForLineAsync(
            l => l.Contains("Server 1 of 1 ", StringComparison.Ordinal), TimeSpan.FromSeconds(90));
        Assert.EndsWith(
            $" worker threads from {Math.Max(1, Environment.ProcessorCount / 2)}.", line, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Systemd_is_notified_when_server_is_ready_and_when_it_stops()
    {
        await using var ensemble = new Ensemble(1);
        using var systemd = new Socket(AddressFamily.Unix, SocketType.Dgram, ProtocolType.Unspecified);
        var address = Path.Combine(ensemble.Root, "notify");
        systemd.Bind(new UnixDomainSocketEndPoint(address));
        ensemble.Variables = [("NOTIFY_SOCKET", address), ("WATCHDOG_USEC", "300000")];
        ensemble.Start(1);
        Assert.EndsWith("READY=1\nWATCHDOG=1\nSTATUS=ready: leads tree root\n", await ReceiveTextAsync(systemd, "READY=1"), StringComparison.Ordinal);
        await using (var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(1)))
        {
            await client.CreateAsync("/served");
        }

        // The watchdog's short interval causes frequent notifications. Without it, this many would not arrive before the timeout.
        await ReceiveTextAsync(systemd, "WATCHDOG=1", times: 30);

        await ensemble[1].StopAsync(Signals.Terminate, TimeSpan.FromSeconds(90));
        Assert.Contains("STATUS=stopping: transferring leadership first\n", await ReceiveTextAsync(systemd, "STOPPING=1"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Second_process_on_same_data_directory_is_rejected()
    {
        var ensemble = other.Ensemble;
        using var second = ServerProgram.Start(["serve", "--id", "1", "--config", ensemble.ConfigurationFile, "--set", "dataDir=" + ensemble.DataOf(1)]);
        Assert.Equal(CannotStart, await second.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Contains("another process uses this data", second.Output, StringComparison.Ordinal);
        Assert.True(ensemble.StateOf(1).Leads);
        Assert.False(ensemble[1].HasExited);
    }

    /// <summary>Simulates a systemd unit with <c>ProtectSystem=strict</c>.</summary>
    [Theory]
    [InlineData("new/data")]
    [InlineData("used")]
    public async Task Read_only_data_directory_is_reported_with_the_line_for_the_systemd_unit(string name)
    {
        const string ReadOnly = "mount --bind \"$1\" \"$1\" && mount -o remount,bind,ro \"$1\" && shift && exec \"$@\"";
        using var folder = new TemporaryDirectory();
        Directory.CreateDirectory(folder.Below("used"));
        File.WriteAllText(folder.Below("used/server.lock"), "1\n");
        using var server = ServerProgram.Start(
            "unshare",
            ["--user", "--map-root-user", "--mount", "sh", "-c", ReadOnly, "sh", folder.Path, ServerProgram.Executable, "serve", "--set", "dataDir=" + folder.Below(name), "--set", "clientPort=2181"]);
        Assert.Equal(CannotStart, await server.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Contains($"ReadWritePaths={(name == "used" ? folder.Below(name) : folder.Path)},", server.Output, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("$$", "zookeeper", 2)]
    [InlineData("1", "zookeeper", 0)]
    [InlineData("$$", "volume", 0)]
    public async Task Data_directory_in_private_tmp_is_an_error_for_the_service_itself(
        string service, string data, int exitCode)
    {
        using var folder = new TemporaryDirectory();
        Directory.CreateDirectory(folder.Below("systemd-private-1/tmp/volume"));
        Directory.CreateDirectory(folder.Below("tmp"));
        Directory.CreateDirectory(folder.Below("lasting"));
        using var check = ServerProgram.Start(
            "unshare",
            [
                "--user", "--map-root-user", "--mount", "sh", "-c",
                "mount --bind \"$1\" \"$2\" && mount --bind \"$3\" \"$2/volume\" && shift 3 "
                    + $"&& SYSTEMD_EXEC_PID={service} exec \"$@\"",
                "sh", folder.Below("systemd-private-1/tmp"), folder.Below("tmp"), folder.Below("lasting"),
                ServerProgram.Executable, "check",
                "--set", "dataDir=" + folder.Below("tmp", data), "--set", "clientPort=2181",
            ]);
        Assert.Equal(exitCode, await check.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Equal(
            data != "volume",
            check.Output.Contains("which systemd deletes with all data when the server", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Data_directory_of_another_server_is_rejected()
    {
        await using var ensemble = new Ensemble(3);
        ensemble.Start(2);
        await Eventually.Is(() => ensemble.StateOf(2) != ServerState.Unknown, "the server has loaded its data", 90_000, () => ensemble.Tails);
        await ensemble.KillAsync(2);
        using var wrongServer = ServerProgram.Start(["serve", "--id", "3", "--config", ensemble.ConfigurationFile, "--set", "dataDir=" + ensemble.DataOf(2)]);
        Assert.Equal(CannotStart, await wrongServer.WaitForExitAsync(TimeSpan.FromSeconds(90)));

        // The message comes from the log that is opened first.
        Assert.Matches("FATAL .* belongs to cluster process-tests, server 2(, tree root)?, but this server is cluster process-tests, server 3", wrongServer.Output);
    }

    [Fact]
    public async Task Unrecoverable_damage_prevents_start_until_accept_loss_command_runs()
    {
        await using var ensemble = new Ensemble(1);
        await ensemble.StartAllAsync();
        await using (var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll()))
        {
            for (var i = 0; i < 20; i++)
            {
                await client.CreateAsync($"/n{i}");
            }
        }

        await ensemble.KillAsync(1);
        var tree = Path.Combine(ensemble.DataOf(1), "trees", "root");
        using (var log = new FileStream(Directory.GetFiles(tree, "log.*").Order(StringComparer.Ordinal).First(), FileMode.Open))
        {
            log.Position = 500;
            log.Write([0xde, 0xad, 0xbe, 0xef]);
        }

        Assert.Equal(CannotStart, await ensemble.Start(1).WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Contains("accept-loss", ensemble[1].Output, StringComparison.Ordinal);
        using var asked = ServerProgram.Start(["accept-loss", tree]);
        Assert.Equal(BadConfiguration, await asked.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        using var decided = ServerProgram.Start(["accept-loss", tree, "--yes"]);
        Assert.Equal(0, await decided.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        await ensemble.StartAllAsync();
        using var sound = ServerProgram.Start(["accept-loss", tree, "--yes"]);
        Assert.Equal(CannotStart, await sound.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.True(ensemble.StateOf(1).Leads);
    }

    [Fact]
    public async Task Startup_error_names_port_in_use()
    {
        var ensemble = other.Ensemble;
        using var second = ServerProgram.Start(["serve", "--id", "1", "--config", ensemble.ConfigurationFile, "--set", "dataDir=" + Path.Combine(ensemble.Root, "other")]);
        Assert.Equal(CannotStart, await second.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Contains($"port {ensemble.SiloPort(1)}, the silo port", second.Output, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Servers_on_different_local_addresses_can_use_the_same_ports()
    {
        using var neighbour = await StartNeighbourAsync("127.0.0.2");
        Assert.False(other.Ensemble[1].HasExited);
    }

    [Fact]
    public async Task Server_shuts_down_cleanly_when_its_terminal_closes()
    {
        using var neighbour = await StartNeighbourAsync("127.0.0.3");
        neighbour.Signal(Signals.HangUp);
        Assert.Equal(0, await neighbour.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.EndsWith("Server 1 has stopped.", neighbour.Output, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("Recovered")]
    [InlineData("is loaded up to")]
    [InlineData("cannot be reached")]
    public async Task Server_exits_when_terminated_during_startup(string line)
    {
        await using var ensemble = new Ensemble(3);
        using var server = ServerProgram.Start(["serve", "--id", "1", "--config", ensemble.ConfigurationFile, "--set", "dataDir=" + ensemble.DataOf(1), "--set", "shutdownTimeout=1000"]);
        await server.WaitForLineAsync(l => l.Contains(line, StringComparison.Ordinal), TimeSpan.FromSeconds(90));
        server.Signal(Signals.Terminate);
        await server.WaitForExitAsync(TimeSpan.FromSeconds(60));
    }

    [Fact]
    public async Task Invalid_configuration_exits_with_all_errors_listed()
    {
        await using var ensemble = new Ensemble(1);
        using var server = ServerProgram.Start(
            ["serve", "--id", "9", "--config", ensemble.ConfigurationFile, "--set", "dataDir=" + ensemble.DataOf(1), "--set", "tickTime=soon"],
            environment: [("GRAINKEEPER_SNAPCOUNT", "many")]);
        Assert.Equal(BadConfiguration, await server.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Contains("error: command line: tickTime = 'soon': must be an integer", server.Output, StringComparison.Ordinal);
        Assert.Contains("error: environment variable GRAINKEEPER_SNAPCOUNT: SNAPCOUNT = 'many': must be", server.Output, StringComparison.Ordinal);
        Assert.Contains("error: command line: id = '9': there is no line server.9", server.Output, StringComparison.Ordinal);
        Assert.False(Directory.Exists(ensemble.DataOf(1)));
    }

    /// <summary>Starts a server that differs from the fixture's server only in its address, and waits until it leads.</summary>
    private async Task<ChildProcess> StartNeighbourAsync(string address)
    {
        var ensemble = other.Ensemble;
        var configuration = Path.Combine(ensemble.Root, address + ".cfg");
        await File.WriteAllTextAsync(configuration, (await File.ReadAllTextAsync(ensemble.ConfigurationFile)).Replace("127.0.0.1", address, StringComparison.Ordinal));
        var neighbour = ServerProgram.Start(["serve", "--id", "1", "--config", configuration, "--set", "dataDir=" + Path.Combine(ensemble.Root, address)]);
        await neighbour.WaitForLineAsync(l => l.Contains("is Leading in Broadcast", StringComparison.Ordinal), TimeSpan.FromSeconds(90));
        return neighbour;
    }

    private static async Task<string> ReceiveTextAsync(Socket systemd, string awaited, int times = 1)
    {
        using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(60));
        var buffer = new byte[1_000];
        var received = string.Empty;
        while (received.Split(awaited).Length <= times)
        {
            received += Encoding.UTF8.GetString(buffer, 0, await systemd.ReceiveAsync(buffer, limit.Token));
        }

        return received;
    }
}
