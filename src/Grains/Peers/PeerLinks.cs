using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Quorum;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Peers;

/// <summary>
/// The links of one kind from this server to its peers in one tree: to the other servers of the ensemble, and to every other server that contacts this one (a server that is about to be added, or was removed). The link
/// to a server that was permanently removed stays open, but idle.
/// </summary>
/// <typeparam name="T">The type of the messages.</typeparam>
internal sealed class PeerLinks<T> : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private readonly Dictionary<ServerId, PeerLink> _links = [];
    private readonly ServerId _self;
    private readonly bool _probes;
    private readonly IPeerLiveness _liveness;
    private readonly Func<ServerId, PeerLink> _open;
    private readonly Action<IBufferWriter<byte>, T> _encode;
    private bool _closed;

    public PeerLinks(
        PeerLinkIdentity identity,
        QuorumConfiguration configuration,
        bool probes,
        PeerLinkOptions options,
        IPeerLiveness liveness,
        Func<ServerId, PeerBatch, Task<PeerBatchAck>> call,
        Action<IBufferWriter<byte>, T> encode,
        IPeerLinkListener owner,
        ILogger logger)
    {
        _self = identity.Self;
        _probes = probes;
        _liveness = liveness;
        _encode = encode;
        _open = peer => new PeerLink(identity, peer, probes, options, liveness, batch => call(peer, batch), owner, logger);
        liveness.PeerUp += OnPeerUp;
        OpenMissingLinks(configuration);
    }

    /// <summary>Whether no message is queued or in progress on any link.</summary>
    public bool Idle
    {
        get
        {
            lock (_gate)
            {
                return _links.Values.All(l => l.Idle);
            }
        }
    }

    /// <summary>Opens the missing links to the servers of a configuration. From any thread.</summary>
    public void OpenMissingLinks(QuorumConfiguration configuration)
    {
        foreach (var member in configuration.Members)
        {
            LinkTo(member.Id);
        }
    }

    /// <summary>Queues a message.</summary>
    public void Send(ServerId to, T message) => LinkTo(to)?.Send(message, _encode);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        _liveness.PeerUp -= OnPeerUp;
        List<PeerLink> links;
        lock (_gate)
        {
            _closed = true;
            links = [.. _links.Values];
        }

        foreach (var link in links)
        {
            await link.DisposeAsync();
        }
    }

    // A link that does not probe opens with its first message.
    private void OnPeerUp(PeerLivenessChange change)
    {
        if (_probes)
        {
            LinkTo(change.Peer);
        }
    }

    private PeerLink? LinkTo(ServerId peer)
    {
        lock (_gate)
        {
            if (peer == _self || _closed || !peer.IsServer)
            {
                return null;
            }

            if (!_links.TryGetValue(peer, out var link))
            {
                _links.Add(peer, link = _open(peer));
            }

            return link;
        }
    }
}
