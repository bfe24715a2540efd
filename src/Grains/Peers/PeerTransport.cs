using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Streams;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Peers;

/// <summary>
/// The connections to all peers, and the replicas that use them: opens one stream for each peer and replica. The host adds sockets after their other end has proven its identity (<see
/// cref="PeerConnection.AddSocket"/>).
/// </summary>
internal sealed class PeerTransport : IDisposable
{
    /// <summary>The version of the streams, which a server announces over its sockets.</summary>
    public const byte Version = 1;

    private readonly Lock _lock = new();
    private readonly List<ReplicaPeers> _replicas = [];
    private readonly Dictionary<ServerId, PeerConnection> _peers = [];
    private readonly ServerId _self;
    private readonly StreamLimits _limits;
    private readonly ILogger _logger;

    /// <param name="self">This server.</param>
    /// <param name="options">Limits.</param>
    /// <param name="logger">Logs lost streams.</param>
    public PeerTransport(ServerId self, PeerLinkOptions options, ILogger<PeerTransport> logger)
    {
        _self = self;
        _limits = new StreamLimits { ConnectTimeout = options.ConnectTimeout, OpenTimeout = options.BatchTimeout, MaxWaiting = options.MaxQueuedBytes };
        _logger = logger;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        lock (_lock)
        {
            foreach (var peer in _peers.Values)
            {
                peer.Dispose();
            }
        }
    }

    /// <summary>Returns the connection to a peer.</summary>
    internal PeerConnection PeerOf(ServerId id)
    {
        lock (_lock)
        {
            if (!_peers.TryGetValue(id, out var peer))
            {
                _peers.Add(id, peer = new PeerConnection(_self, id, _limits, _logger));
                foreach (var replica in _replicas)
                {
                    replica.Open(peer);
                }
            }

            return peer;
        }
    }

    /// <summary>Opens a replica's streams to all peers, including those that are added later.</summary>
    internal void Add(ReplicaPeers replica)
    {
        List<PeerConnection> peers;
        lock (_lock)
        {
            _replicas.Add(replica);
            peers = [.. _peers.Values];
            peers.ForEach(replica.Open);
        }

        // Outside the lock, because a socket that breaks during the call notifies replicas.
        peers.ForEach(p => p.Flush());
    }

    /// <summary>Opens no more streams for a replica.</summary>
    internal void Remove(ReplicaPeers replica)
    {
        lock (_lock)
        {
            _replicas.Remove(replica);
        }
    }
}
