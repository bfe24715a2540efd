using GrainKeeper.Client;

namespace GrainKeeper.RealClients.Tests;

/// <summary>With <c>readonlymode.enabled</c>, a server without a quorum serves reads to clients that request it. These clients can write again once the quorum has returned.</summary>
[Trait("Tier", "Full")]
public sealed class ReadOnlyTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(240);

    [Fact]
    public async Task Read_only_clients_read_without_quorum_and_write_after_it_returns()
    {
        using var directory = new TemporaryDirectory();
        using var servers = await DevEnsemble.StartAsync(3, directory.Below("ensemble"), "maxClientCnxns=0", "readonlymode.enabled=true");
        using (var before = ZkCli.Start(servers.Hosts))
        {
            await before.ConnectedAsync("SyncConnected");
            await before.ExpectAsync("create /ro before", "Created /ro");
        }

        await CaughtUpAsync(servers);
        using var lost = await LostQuorum.OfAsync(servers);
        using var kazoo = ChildProcess.Start("/usr/bin/python3", [Ensemble.FileOf("kazoo", "readonly.py"), servers.Hosts, "/ro"]);

        // A suspended server still accepts connections. zkCli waits a third of this timeout for its answer before it tries the next server.
        using var zkCli = ZkCli.Start(servers.Hosts, "-timeout", "9000", "-r");
        await zkCli.ConnectedAsync("ConnectedReadOnly");
        await zkCli.ExpectAsync("get /ro", "before");
        await zkCli.ExpectAsync("create /ro/none x", "Not a read-only call");
        await kazoo.WaitForLineAsync(l => l == "READ-ONLY", Timeout);

        lost.End();
        await kazoo.WriteLineAsync("back");
        Assert.True(await kazoo.WaitForExitAsync(Timeout) == 0, kazoo.Output);
        Assert.Contains("ok", kazoo.Output.Split('\n'));
        await zkCli.ConnectedAsync("SyncConnected");
        await zkCli.ExpectAsync("create /ro/again x", "Created /ro/again");
        await zkCli.ExpectAsync("sync /ro", "Sync is OK");
        await zkCli.ExpectAsync("get /ro", "written");
    }

    /// <summary>Waits until server 1, which will remain alone, has everything that other servers have acknowledged.</summary>
    private static async Task CaughtUpAsync(DevEnsemble servers)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(
            new GrainKeeperClientOptions { Servers = ConnectString.Parse(servers.Gateway(1)), ConnectTimeout = TimeSpan.FromSeconds(60) });
        await client.SyncAsync();
    }

    /// <summary>Suspends servers 2 and 3 until it is disposed. To server 1 they appear to have failed, but they can resume immediately.</summary>
    private sealed class LostQuorum : IDisposable
    {
        private readonly DevEnsemble _servers;
        private bool _ended;

        private LostQuorum(DevEnsemble servers) => _servers = servers;

        public static async Task<LostQuorum> OfAsync(DevEnsemble servers)
        {
            var lost = new LostQuorum(servers);
            servers.PauseServer(2);
            servers.PauseServer(3);
            await servers.WaitForAnswerAsync(1, "isro", "ro");
            return lost;
        }

        public void End()
        {
            _ended = true;
            _servers.ResumeServer(2);
            _servers.ResumeServer(3);
        }

        public void Dispose()
        {
            if (!_ended)
            {
                End();
            }
        }
    }
}
