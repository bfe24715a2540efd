using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.TestClusters;

/// <summary>
/// Sends ZAB's messages between a replica and its peers by grain calls. It is for hosts that have no direct connections
/// between servers (<see cref="PeerTransport"/>), namely the silos of a test cluster that uses
/// <c>GrainKeeperTestSilos</c>. This class can be removed once those silos have direct connections.
/// </summary>
internal sealed class GrainCallTransport : IPeerLinkListener, IAsyncDisposable
{
    private readonly IReplicaStreamHandler _handler;
    private readonly PeerLinks<ZabEnvelope>? _links;
    private readonly PeerReceiver<ZabEnvelope> _receiver;

    /// <param name="context">The tree.</param>
    /// <param name="incarnation">The number of the replica's start.</param>
    /// <param name="handler">Receives the peers' messages.</param>
    /// <param name="logger">The logger.</param>
    public GrainCallTransport(TreeContext context, long incarnation, IReplicaStreamHandler handler, ILogger logger)
    {
        _handler = handler;
        var identity = new PeerLinkIdentity(context.Self, incarnation, context.Created, context.SignerOf("zab"));
        _receiver = new PeerReceiver<ZabEnvelope>(
            identity, context.IsPeer, ZabEnvelopeCodec.Decode, batch => handler.TryReceiveMessages(batch.From, batch.Messages, batch.Bytes), logger);
        if (context.Transport is null)
        {
            _links = new PeerLinks<ZabEnvelope>(
                identity,
                context.Ensemble.Quorum,
                probes: false,
                context.Options.Peers,
                context.Liveness,
                (peer, batch) => context.Grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(context.Tree, peer)).DeliverPeerBatch(batch),
                ZabEnvelopeCodec.Encode,
                this,
                logger);
        }
    }

    /// <summary>Whether all messages were sent.</summary>
    public bool IsIdle => _links?.Idle ?? true;

    /// <summary>Sends a message.</summary>
    public void Send(ServerId to, ZabEnvelope message) => _links!.Send(to, message);

    /// <summary>Receives a peer's batch. On the activation's scheduler only.</summary>
    public PeerBatchAck Deliver(PeerBatch batch) => _receiver.Deliver(batch);

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => _links?.DisposeAsync() ?? ValueTask.CompletedTask;

    void IPeerLinkListener.LinkLost(ServerId peer, string reason) => _handler.OnStreamLost(peer, reason);

    void IPeerLinkListener.LinkConnected(ServerId peer)
    {
        // These links do not probe: the core opens its channels when it has something to send.
    }
}
