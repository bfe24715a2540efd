using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests servers that cannot write their output, because a terminal is paused or a log collector hangs.</summary>
[Trait("Tier", "Full")]
public sealed class BlockedOutputTests
{
    private const int Fatal = 70;

    /// <summary>The number of clients that send invalid data. Each one causes a log line of 150 bytes, and the pipe's buffer has 64 KB.</summary>
    private const int Strangers = 1_000;

    [Fact]
    public async Task Server_with_blocked_output_keeps_serving_and_exits_on_fatal_error()
    {
        await using var ensemble = new Ensemble(1);
        using var reading = new ManualResetEventSlim();
        var serve = $"exec '{ServerProgram.Executable}' serve --id 1 --config '{ensemble.ConfigurationFile}' --set 'dataDir={ensemble.DataOf(1)}' --log-level Debug 2>&1";
        using var server = ServerProgram.Start("/bin/sh", ["-c", serve], _ => reading.Wait(), [("Logging__Console__MaxQueueLength", "1")]);
        try
        {
            var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(1));
            for (var i = 0; i < Strangers; i++)
            {
                using var garbageSender = new TcpClient();
                await garbageSender.ConnectAsync(IPAddress.Loopback, ensemble.ClientPort(1));
                await garbageSender.GetStream().WriteAsync("what?"u8.ToArray());
                Assert.Equal(0, await garbageSender.GetStream().ReadAsync(new byte[1]).AsTask().WaitAsync(TimeSpan.FromSeconds(30)));
            }

            await client.CreateAsync("/served");

            // The server's next write to the disk fails.
            await ChildProcess.RunAsync("prlimit", ["--pid", $"{server.Id}", "--fsize=1"]);
            var lost = client.CreateAsync("/lost");
            await Eventually.Is(() => server.HasExited, "the server exits", 30_000);
            await client.DisposeAsync();
            await Assert.ThrowsAnyAsync<Exception>(() => lost);
        }
        finally
        {
            reading.Set();
        }

        Assert.Equal(Fatal, await server.WaitForExitAsync(TimeSpan.FromSeconds(30)));
    }
}
