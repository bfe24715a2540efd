using System.Diagnostics.Metrics;
using System.Net;
using System.Text;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests native clients that impersonate a server: they can call every grain through a gateway, but do not know the secret.</summary>
[Collection(ProcessMetricsCollection.Name)]
[Trait("Tier", "Full")]
public sealed class PeerAuthenticationTests
{
    [Fact]
    public async Task Forged_peer_batches_from_a_client_are_rejected_and_counted()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var leader = await cluster.WaitForLeaderAsync();
        var epoch = (await cluster[leader].StatusAsync()).CurrentEpoch;
        await using var writer = await cluster.ConnectAsync(leader);
        await writer.CreateAsync("/before");
        var receiver = cluster.Ids.First(id => id != leader);
        using var host = await ClientOfAsync(cluster, receiver);
        var grains = host.Services.GetRequiredService<IGrainFactory>();
        var key = ServerGrainKey.Format(TreeName.Root, new ServerId(receiver));
        var incarnation = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() * 2;
        using var refused = new RejectedPeerCounter();
        var sent = 0;
        foreach (var grain in new IPeerGrain[] { grains.GetGrain<IZNodeTreeGrain>(key), grains.GetGrain<IFastLeaderElectionGrain>(key) })
        {
            foreach (var proof in Proofs(leader, receiver, incarnation))
            {
                // Claims to be a newer incarnation of the leader. If it were accepted, the actual leader's link would be rejected as outdated.
                foreach (var batch in new[] { new PeerBatch(leader, incarnation, 1, 1, 0, [], 0, proof), new PeerBatch(leader, incarnation, 1, 0, 0, [], 0, proof) })
                {
                    var ack = await grain.DeliverPeerBatch(batch);
                    sent++;
                    Assert.Equal(PeerBatchOutcome.Refused, ack.Outcome);
                    Assert.Equal(
                        $"the batch does not prove that server {leader} sent it: only servers that know the ensemble's secret may call this (secretFile, the same on all servers)", ack.Reason);
                }
            }
        }

        Assert.Equal(sent, refused.Count);
        Assert.Contains("a client of the gateway port impersonates a server", cluster[receiver].Log.ToString(), StringComparison.Ordinal);

        // The ensemble is unaffected: it has the same leader in the same epoch, and the leader's link to that server still works.
        await writer.CreateAsync("/after");
        Assert.Equal(["after", "before", "zookeeper"], await cluster.ChildrenAsync(receiver, "/"));
        Assert.Equal(leader, await cluster.WaitForLeaderAsync());
        Assert.Equal(epoch, (await cluster[leader].StatusAsync()).CurrentEpoch);
    }

    [Fact]
    public async Task Server_with_another_secret_cannot_join_and_both_sides_log_the_reason()
    {
        using var refused = new RejectedPeerCounter();
        await using var cluster = new MiniCluster(3, c => c.Self.Value == 3 ? c with { Secret = Encoding.ASCII.GetBytes("quite another secret") } : c);
        await cluster.StartAsync(1, 2, 3);
        await Eventually.Is(
            () => cluster[1].IsConnectedTo(2) && cluster[1].Log.Contains("another ensemble secret") && cluster[3].Log.Contains("another ensemble secret"),
            () => $"{cluster[1].Log}\n---\n{cluster[3].Log}");
        Assert.False(cluster[1].IsConnectedTo(3) || cluster[2].IsConnectedTo(3) || cluster[3].IsConnectedTo(1));
        Assert.DoesNotContain(cluster[1].Members.Members.Values, m => m.Name == SiloNames.Of(new ServerId(3)));
        Assert.True(refused.Count > 0);
        Assert.DoesNotContain("quite another secret", cluster[3].Log.ToString(), StringComparison.Ordinal);
    }

    // Returns no proof, random bytes, and proofs signed with the correct secret but for another link, incarnation, tree, kind or ensemble.
    private static IEnumerable<byte[]> Proofs(int leader, int receiver, long incarnation)
    {
        var (from, to) = (new ServerId(leader), new ServerId(receiver));
        PeerLinkSigner Signer(string kind, string cluster = "members", string tree = "root", string? secret = null) =>
            new(secret is null ? MiniCluster.Secret : Encoding.ASCII.GetBytes(secret), cluster, tree, kind);

        yield return null!;
        yield return [];
        yield return new byte[PeerLinkSigner.Length];
        yield return Signer("other").Sign(from, to, incarnation, Zxid.Zero);
        foreach (var kind in new[] { "zab", "election" })
        {
            yield return Signer(kind).Sign(to, from, incarnation, Zxid.Zero);
            yield return Signer(kind).Sign(from, to, incarnation - 1, Zxid.Zero);
            yield return Signer(kind).Sign(from, to, incarnation, new Zxid(1));
            yield return Signer(kind, tree: "orders").Sign(from, to, incarnation, Zxid.Zero);
            yield return Signer(kind, cluster: "others").Sign(from, to, incarnation, Zxid.Zero);
            yield return Signer(kind, secret: "a guess at the secret").Sign(from, to, incarnation, Zxid.Zero);
        }
    }

    private static async Task<IHost> ClientOfAsync(MiniCluster cluster, int server)
    {
        var configuration = cluster.ConfigurationOf(server);
        var host = new HostBuilder().UseOrleansClient(client =>
        {
            client.UseStaticClustering(new IPEndPoint(IPAddress.Loopback, configuration.SelfEntry.GatewayPort));
            client.Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = (configuration.ClusterId, GrainKeeperServer.ServiceId));
        }).Build();
        await host.StartAsync().WaitAsync(TimeSpan.FromSeconds(30));
        return host;
    }

    private sealed class RejectedPeerCounter : IDisposable
    {
        private readonly MeterListener _listener = new();
        private readonly long _before;
        private long _count;

        public RejectedPeerCounter()
        {
            _listener.InstrumentPublished = (instrument, listener) =>
            {
                if (instrument.Meter.Name == GrainKeeperMetrics.MeterName && instrument.Name == "grainkeeper.peers.strangers")
                {
                    listener.EnableMeasurementEvents(instrument);
                }
            };
            _listener.SetMeasurementEventCallback<long>((_, value, _, _) => _count = value);
            _listener.Start();
            _before = Count;
        }

        public long Count
        {
            get
            {
                _listener.RecordObservableInstruments();
                return _count - _before;
            }
        }

        public void Dispose() => _listener.Dispose();
    }
}
