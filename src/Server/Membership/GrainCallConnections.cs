using System.Net;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Membership;

/// <summary>Routes Orleans' connections between silos, and requires the ensemble's secret on them.</summary>
internal sealed class GrainCallConnections(
    ServerConfiguration configuration, PeerTracker peers, Lazy<HelloAuthenticator> role)
{
    private static readonly object Target = new();

    // Mutual TLS already authenticates both sides.
    private bool RequiresProof => configuration.RequiresSecret && configuration.PeerTls is null;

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
        if (configuration.PeerTls is null
            && !PeerDialer.IsHello(context)
            && (peers.FindRoute(silo)?.ProvesSecret ?? RequiresProof))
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

    /// <summary>Passes a connection without a proof to Orleans, for as long as an older server needs this.</summary>
    /// <exception cref="HelloException">All connected servers prove the secret.</exception>
    public async Task AcceptWithoutProofAsync(ConnectionContext context, ConnectionDelegate next)
    {
        if (RequiresProof && !peers.HasPeerWithoutProof)
        {
            GrainKeeperMetrics.UnknownPeerRejected();
            throw new HelloException("it does not prove the ensemble's secret; clients must use the gateway port");
        }

        var running = next(context);
        while (RequiresProof && await Task.WhenAny(running, Task.Delay(HelloProtocol.PingInterval)) != running)
        {
            if (!peers.HasPeerWithoutProof)
            {
                context.Abort();
            }
        }

        await running;
    }
}
