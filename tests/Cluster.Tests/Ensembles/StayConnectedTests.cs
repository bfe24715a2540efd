using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Changes the leader under pipelined writes of clients that, like ZooKeeper's, never resend one.</summary>
[Trait("Tier", "Full")]
public sealed class StayConnectedTests
{
    /// <summary>A hold and a drain have time limits, which a stalled machine can exceed.</summary>
    private const int Attempts = 5;

    private const string Administrator = "super:test";

    [Fact]
    public async Task Clients_of_surviving_servers_notice_no_change_of_the_leader()
    {
        await using var cluster = await Ensemble.StartAsync(
            3, c => c with { Replica = c.Replica with { SuperDigest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=" } });
        foreach (var fault in new[] { "transfer", "kill", "stop" })
        {
            var attempt = 1;
            while (await FindDisturbanceAsync(cluster, fault, $"/{fault}{attempt}") is { } disturbance)
            {
                Assert.True(attempt++ < Attempts, $"{fault}: {disturbance}\n{cluster.Describe()}");
            }
        }
    }

    private static async Task<string?> FindDisturbanceAsync(MiniCluster cluster, string fault, string prefix)
    {
        await cluster.WaitForFullMeshAsync();
        var leader = await cluster.WaitForLeaderAsync();
        var writers = await Task.WhenAll(cluster.Ids.Select(id => Writer.StartAsync(cluster, id, $"{prefix}-{id}")));
        var survivors = Array.FindAll(writers, w => w.Server != leader || fault == "transfer");
        await Task.WhenAll(writers.Select(w => w.WaitForWritesAsync()));
        await (fault switch
        {
            "kill" => cluster.KillAsync(leader),
            "stop" => cluster.StopAsync(leader),
            _ => TransferAsync(cluster),
        });
        await Task.WhenAll(survivors.Select(w => w.WaitForWritesAsync()));
        if (fault != "transfer")
        {
            await cluster.StartAsync(leader);
        }

        string? disturbance = null;
        foreach (var writer in writers)
        {
            var (acknowledged, executed) = await writer.StopAsync();
            Assert.True(executed >= acknowledged, $"{acknowledged} writes are acknowledged, but {executed} executed");
            if (survivors.Contains(writer) && writer.Disturbance is { } found)
            {
                disturbance = $"the client of server {writer.Server} has noticed {found}";
            }
            else if (executed > acknowledged && (fault != "kill" || writer.Server != leader))
            {
                disturbance = $"server {writer.Server} has not answered {executed - acknowledged} executed writes";
            }
        }

        return disturbance;
    }

    private static async Task TransferAsync(MiniCluster cluster)
    {
        var moved = await Gk.RunAsync(cluster.Address("--auth", "digest:" + Administrator, "move-leader"));
        Assert.True(moved.Code == 0, moved.Error);
    }

    /// <summary>Sets one node, so that the versions show the order and the number of executed writes.</summary>
    private sealed class Writer(GrainKeeperClient client, int server, string path)
    {
        private Task _running = Task.CompletedTask;
        private volatile bool _isStopped;
        private volatile int _acknowledged;
        private volatile string? _disturbance;

        public int Server => server;

        public string? Disturbance => _disturbance;

        public static async Task<Writer> StartAsync(MiniCluster cluster, int server, string path)
        {
            var client = await cluster.ConnectAsync([server], writesInFlight: 0);
            await client.CreateAsync(path);
            var writer = new Writer(client, server, path);
            client.StateChanged += state => writer._disturbance ??= state == ClientState.Connecting ? $"{state}" : null;
            writer._running = writer.WriteAsync();
            return writer;
        }

        public Task WaitForWritesAsync()
        {
            var goal = _acknowledged + 16;
            return Eventually.Is(
                () => _acknowledged >= goal || _running.IsCompleted,
                () => $"{_acknowledged} of {goal} writes to {path} are acknowledged",
                Ensemble.TimeoutMilliseconds);
        }

        public async Task<(int Acknowledged, int Executed)> StopAsync()
        {
            await using (client)
            {
                _isStopped = true;
                await _running;
                var node = await client.GetDataAsync(path, consistency: ReadConsistency.Linearizable);
                return (_acknowledged, node.Stat.Version);
            }
        }

        private async Task WriteAsync()
        {
            while (!_isStopped)
            {
                var writes = Enumerable.Range(0, 4).Select(_ => client.SetDataAsync(path, new byte[1])).ToList();
                foreach (var write in writes)
                {
                    try
                    {
                        var version = (await write).Version;
                        Assert.True(_isStopped || version == _acknowledged + 1, $"{version} follows {_acknowledged}");
                        _acknowledged++;
                    }
                    catch (ConnectionLossException)
                    {
                        (_disturbance, _isStopped) = ("a failed write", true);
                    }
                }
            }
        }
    }
}
