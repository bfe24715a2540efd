using System.Net;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Membership;

/// <summary>Routes Orleans' connections between silos, and requires the ensemble's secret on them.</summary>
/// <remarks>
/// The connections go to the address at which the hello connection has reached the peer. They start with mutual proofs
/// over two nonces and the target's address. An external membership table may list silos that are not servers, and so
/// cannot prove the secret. When the exception for them ends, connections without a proof are closed, except those from
/// the address of a listed silo, which may have dialed before its hello.
/// <para>A proxy may acknowledge data and never deliver it. So if a connected peer answers no call of an election or
/// transaction for 6 s, Orleans' connections to it are replaced, with small segments.</para>
/// </remarks>
internal sealed class GrainCallConnections(
    ServerConfiguration configuration,
    PeerTracker peers,
    IClusterMembershipService membership,
    ILocalSiloDetails self,
    Lazy<HelloAuthenticator> role)
{
    private static readonly object Target = new();

    // With TLS, silos that are not servers can share an external table without siloPort.requireSecret=false.
    private bool RequiresProof => configuration.RequiresSecret
        && (configuration.PeerTls is null || configuration.Clustering.Kind == ClusteringKind.Static);

    private IEnumerable<ClusterMember> ListedSilos =>
        membership.CurrentSnapshot.Members.Values.Where(m => m.Status != SiloStatus.Dead);

    /// <summary>Connects to a silo where its hello connection reached it, or else at its announced address.</summary>
    public async ValueTask<ConnectionContext> ConnectAsync(
        EndPoint silo, Func<EndPoint, ValueTask<ConnectionContext>> connect)
    {
        var route = peers.FindRoute(silo);
        var address = route?.DialledAt ?? silo;
        var context = await connect(address);
        context.Items[Target] = silo;
        if (!address.Equals(silo) && peers.Ensemble.List.Find(route!.Peer) is { } line)
        {
            PeerTlsMiddleware.SetExpectedHost(context, line.Host);
        }

        return context;
    }

    /// <summary>The last middleware of outgoing connections.</summary>
    public async Task OutboundAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var silo = context.Items.TryGetValue(Target, out var target) ? (EndPoint)target! : context.RemoteEndPoint!;
        if (!PeerDialer.IsHello(context) && (peers.FindRoute(silo) is not null || RequiresProof))
        {
            using var limit = new CancellationTokenSource(HelloProtocol.HandshakeTimeout);
            await HelloHandshake.DialGrainCallsAsync(new HelloPipe(context.Transport), role.Value, silo, limit.Token);
        }

        await next(context);
    }

    /// <summary>Passes an incoming connection to Orleans when it has proved the secret.</summary>
    /// <exception cref="HelloException">The proof is wrong.</exception>
    public async Task AcceptAsync(ConnectionContext context, HelloPipe pipe, ConnectionDelegate next)
    {
        using (var limit = new CancellationTokenSource(HelloProtocol.HandshakeTimeout))
        {
            await HelloHandshake.AcceptGrainCallsAsync(pipe, role.Value, limit.Token);
        }

        await next(context);
    }

    /// <summary>Passes a connection without a proof to Orleans, for as long as a known silo needs this.</summary>
    /// <exception cref="HelloException">All known silos prove the secret.</exception>
    public async Task AcceptWithoutProofAsync(ConnectionContext context, ConnectionDelegate next)
    {
        if (configuration.RequireSecret == false)
        {
            await next(context);
            return;
        }

        if (!RequiresProof && !ExpectsNoProof(context) && ListedSilos.Any())
        {
            // A new silo enters itself in the table before it connects. While the store is down, none can start.
            await membership.Refresh().AsTask().WaitAsync(HelloProtocol.HandshakeTimeout)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        if (!ExpectsNoProof(context))
        {
            if (!MayHaveDialledBeforeHello(context))
            {
                GrainKeeperMetrics.UnknownPeerRejected();
            }

            throw new HelloException("it does not prove the ensemble's secret; clients must use the gateway port");
        }

        var running = next(context);
        while (await Task.WhenAny(running, Task.Delay(HelloProtocol.PingInterval)) != running)
        {
            if (!ExpectsNoProof(context) && !MayHaveDialledBeforeHello(context))
            {
                context.Abort();
            }
        }

        await running;
    }

    private static bool ComesFrom(ConnectionContext context, ClusterMember silo) =>
        context.RemoteEndPoint is IPEndPoint remote
        && silo.SiloAddress.Endpoint.Address.MapToIPv6().Equals(remote.Address.MapToIPv6());

    // In an external table, a silo without a hello connection is not a server, or a server that is joining or down.
    // A server that dials from another address gives a proof after its hello.
    private bool ExpectsNoProof(ConnectionContext context) =>
        !RequiresProof && ListedSilos.Any(silo => !silo.SiloAddress.Equals(self.SiloAddress)
            && !silo.SiloAddress.Equals(peers.FindRoute(silo.SiloAddress.Endpoint)?.Silo)
            && (!SiloNames.TryParse(silo.Name, out _) || ComesFrom(context, silo)));

    // With an external table, a server gives no proof until a hello shows that the target expects one.
    private bool MayHaveDialledBeforeHello(ConnectionContext context) =>
        !RequiresProof && (!ListedSilos.Any() || ListedSilos.Any(silo => ComesFrom(context, silo)));
}
