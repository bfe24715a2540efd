using System.Text;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Peers;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Cluster.Tests.Ensembles;

[Trait("Tier", "Full")]
public sealed class PinningTests
{
    [Fact]
    public async Task Calls_to_grains_of_a_stopped_server_fail_fast()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await cluster.WaitForFullMeshAsync();
        Assert.Equal(3, (await cluster[1].Replica(3).GetStatus()).Server);
        await cluster.KillAsync(3);

        // The caller must cancel calls that were in flight when the server died (peer links use the peer's DownToken). New calls are rejected.
        await Eventually.Is(() => !cluster[1].IsConnectedTo(3) && !cluster[2].IsConnectedTo(3), () => cluster.Describe());
        foreach (var from in new[] { 1, 2 })
        {
            for (var i = 0; i < 10; i++)
            {
                using var watch = new StallMeter();
                var error = await Record.ExceptionAsync(() => cluster[from].Replica(3).GetStatus());
                Assert.True(error is not (null or TimeoutException) && watch.Elapsed < TimeSpan.FromSeconds(5), $"{watch.Elapsed}: {error}");
            }
        }

        await cluster.StartAsync(3);
        await cluster.WaitForFullMeshAsync();
        Assert.Equal(3, (await cluster[1].Replica(3).GetStatus()).Server);
    }

    [Theory]
    [InlineData(1)]
    [LongData(2)]
    [LongData(3)]
    public async Task Clients_can_connect_through_every_live_server_while_another_is_down(int dead)
    {
        await using var cluster = await Ensemble.StartAsync(3);
        await cluster.WaitForLeaderAsync();
        await cluster.WaitForFullMeshAsync();

        // Restarted servers no longer know the placement of any grain.
        var live = cluster.Ids.Where(id => id != dead).ToArray();
        foreach (var id in live)
        {
            await cluster.KillAsync(id);
            await cluster.StartAsync(id);
            await cluster.WaitForFullMeshAsync();
        }

        await cluster.KillAsync(dead);
        await cluster.WaitForLeaderAsync();
        foreach (var id in live)
        {
            await using var client = await cluster.ConnectAsync([id], timeout: 25_000);
            await client.CreateAsync($"/by-{id}");
        }
    }

    [Fact]
    public async Task Call_to_a_server_that_is_down_logs_no_error()
    {
        await using var silo = await TestSilo.StartNewAsync();
        using var log = new RecordingLoggerProvider();
        silo.Services.GetRequiredService<ILoggerFactory>().AddProvider(log);
        var replica = silo.Services.GetRequiredService<IGrainFactory>().GetGrain<IZNodeTreeGrain>("root/9");
        await Assert.ThrowsAsync<ServerUnavailableException>(() => replica.GetStatus());
        Assert.False(log.Contains("Error: "), log.ToString());
    }

    [Fact]
    public async Task Call_to_an_unknown_server_id_throws_ServerUnavailableException()
    {
        await using var cluster = await Ensemble.StartAsync(1);
        var error = await Assert.ThrowsAsync<ServerUnavailableException>(() => cluster[1].Replica(9).GetStatus());
        Assert.Contains("server 9 is not in the cluster", error.Message, StringComparison.Ordinal);
        Assert.Equal(1, await cluster.WaitForLeaderAsync());
    }

    [Fact]
    public async Task Malformed_peer_batches_are_rejected_without_stopping_a_server()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var leader = await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(leader);
        var random = new Random(7);
        foreach (var receiver in cluster.Ids)
        {
            var sender = cluster.Ids.First(id => id != receiver);
            var far = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
            var signer = new PeerLinkSigner(MiniCluster.Secret, "members", "root", "zab");
            byte[] Proof(int from) => signer.Sign(new ServerId(from), new ServerId(receiver), far, Zxid.Zero);
            foreach (var payload in Payloads(random))
            {
                // The incarnation is older than that of the real sender, so that the real link is not rejected as outdated.
                var batch = new PeerBatch(sender, ++far, 1, 1, 1, payload, 0, Proof(sender));
                var ack = await cluster[sender].Replica(receiver).DeliverPeerBatch(batch);
                Assert.True(ack.Outcome == PeerBatchOutcome.Refused && ack.Reason!.StartsWith("a message cannot be read", StringComparison.Ordinal), $"{ack.Outcome} {ack.Reason} for {Convert.ToHexString(payload)}");
            }

            foreach (var batch in new[]
            {
                new PeerBatch(receiver, far, 1, 1, 0, [], 0, Proof(receiver)),
                new PeerBatch(sender, far, 1, -1, 0, [], 0, Proof(sender)),
                new PeerBatch(sender, far, 1, 1, -1, [], 0, Proof(sender)),
                new PeerBatch(sender, far, 1, 1, int.MaxValue, [], 0, Proof(sender)),
                new PeerBatch(sender, far, 1, 0, 1, [0, 0, 0, 0], 0, Proof(sender)),
                new PeerBatch(sender, far, 1, 1, 2, [0, 0, 0, 1, 7], 0, Proof(sender)),
            })
            {
                var ack = await cluster[sender].Replica(receiver).DeliverPeerBatch(batch);
                Assert.Equal(PeerBatchOutcome.Refused, ack.Outcome);
                Assert.DoesNotContain("prove", ack.Reason, StringComparison.Ordinal);
            }

            // An unknown server gets NotReady, because it may be about to join the ensemble.
            var unknownSender = await cluster[sender].Replica(receiver).DeliverPeerBatch(new PeerBatch(9, far, 1, 1, 0, [], 0, Proof(9)));
            Assert.Equal(PeerBatchOutcome.NotReady, unknownSender.Outcome);
            Assert.Contains("server 9 is not in this server's list", unknownSender.Reason, StringComparison.Ordinal);
        }

        Assert.Equal(leader, await cluster.WaitForLeaderAsync());
        await client.CreateAsync("/still-here");
        await cluster.WaitUntilSynchronizedAsync();
    }

    // A length prefix with a message of random bytes of various sizes, or of text.
    private static IEnumerable<byte[]> Payloads(Random random)
    {
        for (var length = 0; length < 40; length++)
        {
            var message = new byte[length];
            random.NextBytes(message);
            yield return [0, 0, 0, (byte)length, .. message];
        }

        yield return [0, 0, 0, 5, .. Encoding.ASCII.GetBytes("hello")];
    }
}
