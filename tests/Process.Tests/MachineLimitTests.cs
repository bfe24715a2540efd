using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests servers with few file descriptors, with a small volume, and without Linux' system calls.</summary>
[Trait("Tier", "Full")]
public sealed class MachineLimitTests
{
    [Fact]
    public async Task No_port_takes_the_last_file_descriptors()
    {
        var admin = LoopbackPorts.Take();
        await using var ensemble = new Ensemble(
            1,
            "snapCount=50",
            "log.segmentBytes=65536",
            "nio.sessionlessCnxnTimeout=600000",
            "admin.enableServer=true",
            $"admin.serverPort={admin}");
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        await client.CreateAsync("/a", "1");
        await ChildProcess.RunAsync("prlimit", ["--pid", $"{ensemble[1].Id}", "--nofile=1024:1024"]);
        List<Socket> idle = [];
        try
        {
            await FillAsync(ensemble.ClientPort(1));
            using var http = new HttpClient();
            Assert.Equal("alive\n", await http.GetStringAsync(new Uri($"http://127.0.0.1:{admin}/livez")));
            await FillAsync(ensemble.SiloPort(1));
            await FillAsync(admin);
            for (var i = 0; i < 100; i++)
            {
                await client.SetDataAsync("/a", new byte[3_000]);
            }

            Assert.False(ensemble[1].HasExited, ensemble.Tails);
        }
        finally
        {
            idle.ForEach(socket => socket.Dispose());
        }

        Task FillAsync(int port) => Eventually.Is(
            async () =>
            {
                for (var i = 0; i < 50; i++)
                {
                    idle.Add(new Socket(SocketType.Stream, ProtocolType.Tcp));
                    try
                    {
                        await idle[^1].ConnectAsync(IPAddress.Loopback, port);
                    }
                    catch (SocketException e) when (e.SocketErrorCode == SocketError.ConnectionReset)
                    {
                        // The server has refused the connection before this process has seen it succeed.
                    }
                }

                var warning = $":{port} cannot accept connections at the moment: the remaining open files";
                return ensemble[1].Output.Contains(warning, StringComparison.Ordinal);
            },
            () => ensemble.Tails,
            120_000);
    }

    [Fact]
    public async Task Burst_at_an_HTTP_port_takes_a_32nd_of_the_file_descriptors()
    {
        var admin = LoopbackPorts.Take();
        await using var ensemble = new Ensemble(
            1, "admin.enableServer=true", $"admin.serverPort={admin}", "admin.idleTimeout=600000");
        await ensemble.StartAllAsync();
        await ChildProcess.RunAsync("prlimit", ["--pid", $"{ensemble[1].Id}", "--nofile=1024:1024"]);
        var clients = Enumerable.Range(0, 300).Select(_ => new HttpClient()).ToList();

        var answers = await Task.WhenAll(clients.Select(IsAnsweredAsync));
        clients.ForEach(client => client.Dispose());

        Assert.Equal(32, answers.Count(isAnswered => isAnswered));
        using var later = new HttpClient();
        await Eventually.Is(() => IsAnsweredAsync(later), "the port accepts connections again");

        async Task<bool> IsAnsweredAsync(HttpClient http)
        {
            try
            {
                return await http.GetStringAsync(new Uri($"http://127.0.0.1:{admin}/livez")) == "alive\n";
            }
            catch (Exception e) when (e is HttpRequestException or SocketException)
            {
                return false;
            }
        }
    }

    [Theory]
    [InlineData("data", "dataDir = ")]
    [InlineData("conf", "conf/zoo.cfg")]
    public async Task Directory_without_permission_is_reported_as_unreadable(string closed, string named)
    {
        using var folder = new TemporaryDirectory();

        // In a new user namespace, even root is subject to permissions.
        await ChildProcess.RunAsync("sh", ["-c", $"""
            cd "{folder.Path}" && mkdir -m 0 {closed}
            ZOO_CONF_DIR=conf unshare -U "{ServerProgram.Executable}" check --set dataDir=data \
                --set imageVariables=true >output 2>&1
            rmdir {closed}
            """]);

        Assert.Matches($"{named}.*cannot be read: Access", await File.ReadAllTextAsync(folder.Below("output")));
    }

    [Fact]
    public async Task Node_can_be_rewritten_without_end_on_a_small_volume()
    {
        using var folder = new TemporaryDirectory();
        var (program, volume) = (folder.Below("server"), Directory.CreateDirectory(folder.Below("data")).FullName);
        File.WriteAllText(program, $"""
            #!/bin/sh
            exec unshare -rm sh -c 'mount -t tmpfs -o size=32m volume "{volume}" && exec "$@"' sh \
                "{ServerProgram.Executable}" "$@"
            """);
        await ChildProcess.RunAsync("chmod", ["+x", program]);
        await using var ensemble = new Ensemble(
            1,
            "dataDir=" + volume,
            "snapCount=3000000",
            "autopurge.snapRetainCount=10",
            "minSessionTimeout=60000",
            "transactions.maxLockWait=20000")
        {
            ProgramOf = _ => program,
        };
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        var data = new byte[500_000];
        await client.CreateAsync("/state", data);
        for (var i = 0; i < 50; i++)
        {
            await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => client.SetDataAsync("/state", data)));
        }

        Assert.Equal(200, (await client.GetDataAsync("/state")).Stat.Version);
    }

    [Fact]
    public async Task Server_works_with_only_the_portable_paths()
    {
        using var folder = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority") { Remaining = TimeSpan.FromHours(1) };
        var (own, trust, secure) = (folder.Below("own.pem"), folder.Below("trust.pem"), LoopbackPorts.Take());
        File.WriteAllText(own, authority.IssuePem("CN=server", IPAddress.Loopback));
        File.WriteAllText(trust, authority.Pem);
        await using var ensemble = new Ensemble(
            1,
            "snapCount=10",
            "skipACL=yes",
            $"secureClientPort={secure}",
            "secureClientPortAddress=127.0.0.1",
            "ssl.keyStore.location=" + own,
            "ssl.trustStore.location=" + trust)
        {
            Variables = [("GK_TEST_PORTABLE", "1")],
        };
        await ensemble.StartAllAsync();
        var tls = new ClientTls { CertificateFile = own, TrustFile = trust };
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll() with { Tls = tls });
        await client.CreateAsync("/zookeeper/trees/second", string.Empty);
        for (var i = 0; i < 30; i++)
        {
            await client.CreateAsync($"/n{i}", "1");
        }

        await Eventually.Is(
            () => Directory.GetDirectories(Path.Combine(ensemble.DataOf(1), "trees"), "second@*").Length == 1
                && ensemble[1].Output.Contains("the certificate CN=server in ", StringComparison.Ordinal),
            () => ensemble.Tails);
        var threads = Directory.GetDirectories($"/proc/{ensemble[1].Id}/task");
        Assert.DoesNotContain("GK Sockets\n", threads.Select(NameOf));

        static string NameOf(string thread)
        {
            try
            {
                return File.ReadAllText(Path.Combine(thread, "comm"));
            }
            catch (IOException)
            {
                return "ended";
            }
        }
    }
}
