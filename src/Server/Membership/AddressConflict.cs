using System.Net;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Platform.Network;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Handles a peer that announces this server's own address, as containers on different machines do. Orleans would
/// treat both as one silo, so the younger one must restart with the address under which the other one lists it.
/// </summary>
internal sealed class AddressConflict(
    ServerConfiguration configuration, EnsembleDirectory ensemble, Lazy<HelloAuthenticator> role)
{
    private readonly TaskCompletionSource<IPEndPoint> _found = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Completes when this server must restart, with the address that it must announce.</summary>
    public Task<IPEndPoint> PublishedAddress => _found.Task;

    /// <summary>Checks a peer that has proved the secret. Both sides call this after the handshake.</summary>
    /// <exception cref="HelloException">The peer has this server's address.</exception>
    public async Task CheckAsync(HelloPipe pipe, HelloIdentity peer)
    {
        var own = role.Value.Silo;
        if (!peer.Silo.Endpoint.Equals(own.Endpoint))
        {
            return;
        }

        using var limit = new CancellationTokenSource(HelloProtocol.HandshakeTimeout);
        var listed = await FindListedAsync(peer.From, limit.Token);
        await pipe.WriteAsync(HelloFrameType.Address, Encoding.ASCII.GetBytes($"{listed}"), limit.Token);
        if (await pipe.ReadAsync(limit.Token) is (HelloFrameType.Address, var text)
            && IPEndPoint.TryParse(Encoding.ASCII.GetString(text), out var published)
            && own.Generation >= peer.Silo.Generation
            && configuration is { AdvertisedAddress: null, PublishedAddress: null })
        {
            _found.TrySetResult(published);
        }

        throw new HelloException(
            $"it announces this server's own address {own.Endpoint}; if this persists, set advertisedAddress on each "
            + "server to the address at which the others reach it",
            refused: true);
    }

    private async Task<IPEndPoint?> FindListedAsync(ServerId peer, CancellationToken cancellationToken)
    {
        if (ensemble.List.Find(peer) is not { HasWildcardHost: false } line)
        {
            return null;
        }

        try
        {
            var addresses = await new HostLookup(line.Host).FindAsync(HelloProtocol.LookupTimeout, cancellationToken);
            return new IPEndPoint(addresses[0], line.SiloPort);
        }
        catch (SocketException)
        {
            return null;
        }
    }
}
