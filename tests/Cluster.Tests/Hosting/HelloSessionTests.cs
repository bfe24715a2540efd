using System.IO.Pipelines;
using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging.Abstractions;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests the reported reason for a peer's failure, which depends on how its last connection ended.</summary>
public sealed class HelloSessionTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    // When this side aborts a connection, the connection reports a cancellation. This can happen before the tokens linked to the connection's token are cancelled.
    [Theory]
    [InlineData(null, "it has closed the connection")]
    [InlineData(typeof(ConnectionAbortedException), "the connection was lost")]
    [InlineData(typeof(ConnectionResetException), "the connection was lost")]
    [InlineData(typeof(IOException), "the connection was lost")]
    public async Task Closed_or_broken_connection_is_not_reported_as_a_timeout(Type? error, string reason)
    {
        await using var peers = Peers();
        var (up, down) = Observe(peers);
        peers.SetSelfActive();
        var (session, peer, sent) = StartSession(peers);
        await peer.WriteAsync(HelloFrameType.Active, new[] { PeerTransport.Version }, CancellationToken.None);
        Assert.Equal(7, (await up.Task.WaitAsync(Timeout)).Generation);

        await sent.CompleteAsync(error is null ? null : (Exception)Activator.CreateInstance(error, "it ends")!);
        Assert.Equal(reason, (await down.Task.WaitAsync(Timeout)).Reason);
        var ended = await Record.ExceptionAsync(() => session.WaitAsync(Timeout));
        Assert.Equal(typeof(IOException).IsAssignableFrom(error) ? error : null, ended?.GetType());
    }

    [Theory]
    [InlineData(PeerFeature.All & ~PeerFeature.SessionKeys, 2)]
    [InlineData(PeerFeature.All, null)]
    internal async Task Peer_without_session_keys_is_remembered_while_it_is_down(PeerFeature features, int? expected)
    {
        await using var peers = Peers();
        var (up, down) = Observe(peers);
        peers.SetSelfActive();
        var (session, peer, sent) = StartSession(peers, Identity() with { Facts = new() { Features = features } });
        Assert.Equal((null, 2), (Lacking(isKnown: true), Lacking(isKnown: false)));

        // Version 0.10.0 appends a byte.
        await peer.WriteAsync(HelloFrameType.Active, new byte[] { PeerTransport.Version, 255 }, CancellationToken.None);
        await up.Task.WaitAsync(Timeout);
        await sent.CompleteAsync();
        await down.Task.WaitAsync(Timeout);

        Assert.Equal((expected, 3), (Lacking(isKnown: true), Lacking(isKnown: false)));
        await session.WaitAsync(Timeout);

        int? Lacking(bool isKnown) => peers.Features.Lacking(PeerFeature.SessionKeys)
            .Where(server => peers.Features.IsKnown(server) == isKnown).Min(server => (int?)server.Value);
    }

    [Fact]
    public async Task Server_that_closed_its_peer_connections_no_longer_announces_itself_as_active()
    {
        var peers = Peers();
        peers.SetSelfActive();
        await peers.DisposeAsync();

        var (here, there) = (new Pipe(), new Pipe());
        var context = new DefaultConnectionContext("hello") { Transport = new DuplexPipe(here.Reader, there.Writer) };
        await Assert.ThrowsAsync<OperationCanceledException>(
            () => HelloSession.RunAsync(context, new HelloPipe(context.Transport), Identity(), dialled: false, peers).WaitAsync(Timeout));
        Assert.False(there.Reader.TryRead(out _));
        Assert.False(peers.IsUp(new ServerId(2)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Peer_is_reported_up_after_a_failed_or_endless_read_of_the_membership_table(bool hangs)
    {
        await using var peers = Peers(failingReads: 1, hangs: hangs);
        var (up, _) = Observe(peers);
        peers.SetSelfActive();
        var (session, peer, sent) = StartSession(peers);
        await peer.WriteAsync(HelloFrameType.Active, new[] { PeerTransport.Version }, CancellationToken.None);

        // The peer keeps sending pings, so that its connection does not time out before the read of the membership table is retried.
        await Eventually.Is(
            async () =>
            {
                await peer.WriteAsync(HelloFrameType.Ping, default, CancellationToken.None);
                return up.Task.IsCompleted;
            },
            "the report");
        Assert.True(peers.IsUp(new ServerId(2)));
        await sent.CompleteAsync();
        await session.WaitAsync(Timeout);
    }

    [Theory]
    [InlineData(5, 5, true)]
    [InlineData(5, 6, false)]
    [InlineData(5, 0, false)]
    [InlineData(0, 6, true)]
    [InlineData(5, null, true)]
    public async Task Server_list_of_another_history_is_ignored(int own, int? other, bool isLearned)
    {
        await using var peers = Peers();
        peers.Ensemble.ReadOrigin = () => new HistoryId(own);
        var (session, peer, sent) = StartSession(peers);
        var list = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nversion=7"u8.ToArray();

        byte[] origin = other is { } id ? [0, 0, 0, 0, 0, 0, 0, (byte)id] : [];
        var type = other is null ? HelloFrameType.Ping : HelloFrameType.Origin;
        await peer.WriteAsync(type, origin, CancellationToken.None);
        await peer.WriteAsync(HelloFrameType.ServerList, list, CancellationToken.None);
        await sent.CompleteAsync();
        await session.WaitAsync(Timeout);

        Assert.Equal(isLearned ? 7 : 0, peers.Ensemble.List.Version.Value);
    }

    [Fact]
    public async Task Origin_precedes_the_server_list()
    {
        await using var peers = Peers();
        peers.Ensemble.ReadOrigin = () => new HistoryId(5);
        var (session, peer, sent) = StartSession(peers);
        var list = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nversion=7"u8.ToArray();

        await peer.WriteAsync(HelloFrameType.ServerList, list, CancellationToken.None);
        (HelloFrameType Type, byte[] Body) frame;
        do
        {
            frame = (await peer.ReadAsync(CancellationToken.None).WaitAsync(Timeout))!.Value;
        }
        while (frame is (HelloFrameType.Ping, []));

        Assert.Equal((12, "0000000000000005"), ((int)frame.Type, Convert.ToHexString(frame.Body)));
        await sent.CompleteAsync();
        await session.WaitAsync(Timeout);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Server_that_has_missed_a_recovery_is_refused_at_another_address_and_learns_of_it()
    {
        await using var cluster = new MiniCluster(2);
        await cluster.StartAsync(1);
        var (recovered, loss) = (cluster[1].Services, new LossRecord(new(5), new(900), LossStage.Recorded));
        var stored = recovered.GetRequiredService<PeerTracker>().Ensemble.Loss;
        stored.Read = () => loss;
        stored.Directory = () => cluster.ConfigurationOf(1).DataDirectory;
        Assert.False(stored.Announce().IsFinal);
        stored.OnServing();
        var (here, there) = (new Pipe(), new Pipe());
        var facts = new HelloFacts { Loss = new(loss.History, default, default) };
        var context = new DefaultConnectionContext("hello") { Transport = new DuplexPipe(here.Reader, there.Writer) };

        var refusal = await Assert.ThrowsAsync<HelloException>(() => recovered.GetRequiredService<PeerAdmission>()
            .RunAsync(context, new HelloPipe(context.Transport), Identity() with { Facts = facts }, dialled: false));

        Assert.Contains("recovered without this server 2", refusal.Message, StringComparison.Ordinal);
        var role = recovered.GetRequiredService<Lazy<HelloAuthenticator>>().Value;
        Assert.Equal(loss, role.IdentityFor(new(2)).Facts.Loss);
        Assert.True(role.IdentityFor(new(2)).Facts.HasServed);
    }

    // Returns the session, the peer's end of its connection, and the pipe that the peer writes to.
    private static (Task Session, HelloPipe Peer, PipeWriter Sent) StartSession(
        PeerTracker peers, HelloIdentity? peer = null)
    {
        peer ??= Identity();
        var (here, there) = (new Pipe(), new Pipe());
        var context = new DefaultConnectionContext("hello") { Transport = new DuplexPipe(here.Reader, there.Writer) };
        var session = HelloSession.RunAsync(context, new HelloPipe(context.Transport), peer, dialled: true, peers);
        return (session, new HelloPipe(new DuplexPipe(there.Reader, here.Writer)), here.Writer);
    }

    private static (TaskCompletionSource<PeerLivenessChange> Up, TaskCompletionSource<PeerLivenessChange> Down) Observe(PeerTracker peers)
    {
        var up = new TaskCompletionSource<PeerLivenessChange>();
        var down = new TaskCompletionSource<PeerLivenessChange>();
        peers.PeerUp += up.SetResult;
        peers.PeerDown += down.SetResult;
        return (up, down);
    }

    private static PeerTracker Peers(MemberRole third = MemberRole.Observer, int failingReads = 0, bool hangs = false) => new(
        new ServerId(1), Ensemble(third), new NullPeerRegistry(failingReads, hangs), new PeerTransport(new ServerId(1), new PeerLinkOptions(), NullLogger<PeerTransport>.Instance), NullLogger<PeerTracker>.Instance);

    private static HelloIdentity Identity() =>
        new("members", new ServerId(2), new ServerId(1), SiloAddress.New(new IPEndPoint(IPAddress.Loopback, 11_111), 7), ListDigest: 0, new byte[HelloProtocol.NonceBytes]);

    private static EnsembleDirectory Ensemble(MemberRole third) =>
        new([], new QuorumConfiguration(Zxid.Zero, [.. new[] { MemberRole.Participant, MemberRole.Participant, third }.Select((role, i) => new Member(new ServerId(i + 1), role, 1, null))]), directory: null);
}
