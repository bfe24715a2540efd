using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests how Orleans' connections between servers are admitted and routed.</summary>
[Trait("Tier", "Full")]
public sealed class SiloPortTests
{
    [Fact]
    public async Task Connection_without_a_proof_does_not_reach_Orleans()
    {
        await using var cluster = await MiniCluster.StartAsync(2);
        await cluster.WaitForFullMeshAsync();

        using var refused = await BeginOrleansAsync(cluster[1]);

        Assert.False(await ReceivesAsync(refused));
    }

    [Fact]
    public async Task Certificate_of_a_connected_server_does_not_replace_the_proof()
    {
        using var authority = new TestCertificateAuthority();
        await using var cluster = await MiniCluster.StartAsync(
            2, c => c with { PeerTls = authority.For(c.Self.Value) });
        await cluster.WaitForFullMeshAsync();

        Assert.False(await IsAdmittedAsync(cluster[1], PeerCertificates.Load(cluster[2].Configuration.PeerTls!)));
    }

    [Fact]
    public async Task Certificate_replaces_the_proof_while_an_external_table_lists_a_plain_silo()
    {
        using var authority = new TestCertificateAuthority();
        using var redis = await ExternalStoreProcess.StartRedisAsync();
        await using var cluster = await MiniCluster.StartAsync(1, c => c with
        {
            Clustering = new(ClusteringKind.Redis, $"127.0.0.1:{redis.Port}"),
            PeerTls = authority.For(c.Self.Value),
            RequireSecret = true,
        });
        var other = PeerCertificates.Load(authority.For(9));
        await Eventually.Is(async () => !await IsAdmittedAsync(cluster[1], other), "the port requires the proof");

        await ListAsync(cluster[1], "plain");

        await Eventually.Is(() => IsAdmittedAsync(cluster[1], other), "the plain silo is admitted");
    }

    [Fact]
    public async Task External_table_admits_connections_without_a_proof_only_while_it_lists_a_plain_silo()
    {
        using var redis = await ExternalStoreProcess.StartRedisAsync();
        var store = $"127.0.0.1:{redis.Port}";
        await using var cluster = await MiniCluster.StartAsync(
            2, c => c with { Clustering = new(ClusteringKind.Redis, store) });
        await cluster.WaitForFullMeshAsync();

        using var refused = await BeginOrleansAsync(cluster[1]);
        Assert.False(await ReceivesAsync(refused));

        // A silo starts only when all active ones have answered it.
        var id = cluster[1].Services.GetRequiredService<ILocalSiloDetails>().ClusterId;
        using var plain = new HostBuilder().UseOrleans(silo => silo.UseRedisClustering(store)
            .ConfigureEndpoints(IPAddress.Loopback, LoopbackPorts.Take(), 0)
            .Configure<ClusterOptions>(o => (o.ServiceId, o.ClusterId) = ("grainkeeper", id))).Build();
        await plain.StartAsync().WaitAsync(TimeSpan.FromMinutes(1));
        using var admitted = await BeginOrleansAsync(cluster[1], IPAddress.Parse("127.0.0.3"));
        Assert.True(await ReceivesAsync(admitted));

        await plain.StopAsync();
        await Eventually.Is(async () => !await ReceivesAsync(admitted), "the connection is closed");
        await Eventually.Is(
            async () =>
            {
                using var late = await BeginOrleansAsync(cluster[1]);
                return !await ReceivesAsync(late);
            },
            "the port requires the proof again");
    }

    [Fact]
    public async Task Server_that_is_listed_but_down_does_not_open_the_port_to_other_addresses()
    {
        using var redis = await ExternalStoreProcess.StartRedisAsync();
        await using var cluster = await MiniCluster.StartAsync(
            1, c => c with { Clustering = new(ClusteringKind.Redis, $"127.0.0.1:{redis.Port}") });
        await ListAsync(cluster[1], SiloNames.Of(new(2)));

        using var stranger = await BeginOrleansAsync(cluster[1]);

        Assert.False(await ReceivesAsync(stranger));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Proof_needs_the_same_secret_on_both_sides(bool isSame)
    {
        await using var cluster = await MiniCluster.StartAsync(1);
        var own = cluster[1].Configuration with { Secret = isSame ? MiniCluster.Secret : new byte[16] };
        var silo = cluster[1].Services.GetRequiredService<ILocalSiloDetails>().SiloAddress;
        var role = new HelloAuthenticator(own, new EnsembleDirectory(own.Servers, own.Quorum, null), silo);
        await using var connection = new DirectConnection(await ConnectAsync(cluster[1]));
        var pipe = new HelloPipe(connection.Transport);

        var error = await Record.ExceptionAsync(
            () => HelloHandshake.DialGrainCallsAsync(pipe, role, silo.Endpoint, default));
        if (error is not null)
        {
            await pipe.WriteAsync(HelloFrameType.Proof, new byte[HelloProtocol.ProofBytes], default);
        }

        var isAnswered = !(await connection.Transport.Input.ReadAsync()).Buffer.IsEmpty;
        Assert.Equal((isSame, isSame), (error is null, isAnswered));
    }

    [Fact]
    public async Task Calls_reach_a_peer_at_the_address_of_its_line_and_not_at_the_one_that_it_announces()
    {
        var unused = LoopbackPorts.Take(3);
        await using var cluster = await MiniCluster.StartAsync(
            2, c => c with { PublishedAddress = new IPEndPoint(IPAddress.Loopback, unused[c.Self.Value]) });

        await Eventually.Is(
            async () => await Record.ExceptionAsync(() => cluster[1].GetPlacementProbe(2).Server()) is null,
            () => $"{cluster[1].Log}");
    }

    [Fact]
    public async Task Younger_of_two_servers_with_the_same_address_learns_its_published_one()
    {
        var same = new IPEndPoint(IPAddress.Loopback, LoopbackPorts.Take());
        await using var cluster = new MiniCluster(
            2, configureSilo: silo => silo.Services.Configure<EndpointOptions>(o => o.SiloPort = same.Port));
        await cluster.StartAsync(1, 2);
        var younger = cluster.Running.MaxBy(server => server.Generation)!;

        var published = await younger.Services.GetRequiredService<AddressConflict>().PublishedAddress
            .WaitAsync(TimeSpan.FromMinutes(1));

        Assert.Equal(new IPEndPoint(IPAddress.Loopback, younger.Configuration.SelfEntry.SiloPort), published);
        Assert.False(cluster[1].IsConnectedTo(2));
    }

    [Fact]
    public async Task Evicted_server_is_stopped_when_it_reconnects_and_joins_after_a_restart()
    {
        await using var cluster = new MiniCluster(3, c => c with { EvictAfter = 1_000 }, withGrains: true);
        await cluster.StartAsync(1, 2, 3);
        await cluster.WaitForFullMeshAsync();
        int DeadAt(int id) => cluster[id].Members.Members.Values.Count(m => m.Status == SiloStatus.Dead);

        cluster.Network.Kill(3);
        await Eventually.Is(() => DeadAt(1) == 1 && DeadAt(2) == 1, "the majority evicts server 3");
        Assert.Equal(0, DeadAt(3));
        cluster.Network.Revive(3);
        await Eventually.Is(() => !cluster.FatalErrors.IsEmpty, "server 3 stops");
        await cluster.KillAsync(3);

        Assert.All(cluster.FatalErrors, e => Assert.Contains("declared this silo dead", e, StringComparison.Ordinal));
        cluster.FatalErrors.Clear();
        await cluster.StartAsync(3);
        await cluster.WaitForFullMeshAsync();
    }

    private static async Task ListAsync(MiniServer server, string name)
    {
        var table = server.Services.GetRequiredService<IMembershipTable>();
        var down = new MembershipEntry
        {
            SiloAddress = SiloAddress.New(IPAddress.Parse("127.0.0.2"), LoopbackPorts.Take(), 1),
            SiloName = name,
            HostName = "down",
            Status = SiloStatus.Joining,
            StartTime = DateTime.UtcNow,
            IAmAliveTime = DateTime.UtcNow,
        };
        await Eventually.Is(
            async () => await table.InsertRowAsync(down, (await table.ReadAllAsync(default)).Version.Next(), default),
            "the row is written");
        await server.Services.GetRequiredService<IClusterMembershipService>().Refresh();
        await Eventually.Is(() => server.Members.Members.ContainsKey(down.SiloAddress), "the row is read");
    }

    private static async Task<bool> IsAdmittedAsync(MiniServer server, PeerCertificates own)
    {
        await using var tls = new SslStream(
            new NetworkStream(await ConnectAsync(server), ownsSocket: true),
            leaveInnerStreamOpen: false,
            (_, shown, chain, _) => PeerTlsMiddleware.ProblemOf(own, shown, chain, hosts: null) is null);
        try
        {
            await tls.AuthenticateAsClientAsync(own.HandshakeWith("127.0.0.1"));
            await tls.WriteAsync(new byte[] { 100, 0, 0, 0 });
            return await tls.ReadAsync(new byte[1024]).AsTask().WaitAsync(TimeSpan.FromMinutes(1)) > 0;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private static async Task<Socket> ConnectAsync(MiniServer server, IPAddress? from = null)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(from ?? IPAddress.Loopback, 0));
        await socket.ConnectAsync(IPAddress.Loopback, server.Configuration.SelfEntry.SiloPort);
        return socket;
    }

    // Sends the length of Orleans' preamble. Orleans sends its own preamble as soon as it gets a connection.
    private static async Task<Socket> BeginOrleansAsync(MiniServer server, IPAddress? from = null)
    {
        var socket = await ConnectAsync(server, from);
        await socket.SendAsync(new byte[] { 100, 0, 0, 0 });
        return socket;
    }

    private static async Task<bool> ReceivesAsync(Socket socket) =>
        await socket.ReceiveAsync(new byte[1024]).WaitAsync(TimeSpan.FromMinutes(1)) > 0;
}
