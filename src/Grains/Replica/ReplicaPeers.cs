using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Streams;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.TestClusters;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Sends the messages of a tree's replica to its peers, each over a stream of the connection to that peer. Messages wait until they are flushed, so that those of a step are sent together. Each generation of the
/// replica (one load from disk) has its own instance. Only one thread at a time may use it.
/// </summary>
internal sealed class ReplicaPeers : IAsyncDisposable
{
    private readonly List<PeerConnection> _unsent = [];
    private readonly PeerTransport? _transport;
    private readonly string _tree;
    private readonly Zxid _created;
    private readonly IReplicaStreamHandler _handler;
    private volatile Dictionary<ServerId, (PeerConnection Peer, MessageStream Stream)> _streams = [];

    /// <param name="transport">The connections to the peers; null for a host without them.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="created">The zxid of the tree's creation.</param>
    /// <param name="handler">Receives the peers' messages.</param>
    /// <param name="grainCalls">Sends the messages if <paramref name="transport"/> is null.</param>
    public ReplicaPeers(PeerTransport? transport, string tree, Zxid created, IReplicaStreamHandler handler, GrainCallTransport? grainCalls = null)
    {
        _transport = transport;
        _tree = tree;
        _created = created;
        _handler = handler;
        GrainCalls = grainCalls;
        transport?.Add(this);
    }

    /// <summary>Receives the messages that peers send by grain calls.</summary>
    public GrainCallTransport? GrainCalls { get; }

    /// <summary>Whether all messages were sent.</summary>
    public bool IsIdle => (GrainCalls?.IsIdle ?? true) && _streams.Values.All(s => s.Peer.IsIdle(s.Stream));

    /// <summary>Opens the stream to a peer. Called only by <see cref="PeerTransport"/>, under its lock.</summary>
    public void Open(PeerConnection peer) =>
        _streams = new Dictionary<ServerId, (PeerConnection, MessageStream)>(_streams) { [peer.Id] = (peer, peer.Open(_tree, _created, _handler)) };

    /// <summary>Buffers a message for a peer; <see cref="Flush"/> sends it.</summary>
    public void Send(ServerId to, ZabEnvelope message)
    {
        if (message.Message is ZabMessage.SyncSnapshot)
        {
            GrainKeeperMetrics.Count(RootTreeEvent.SyncBySnapshot, _tree);
        }
        else if (message.Message is ZabMessage.SyncDiff or ZabMessage.SyncTruncate)
        {
            GrainKeeperMetrics.Count(RootTreeEvent.SyncByLog, _tree);
        }

        if (_transport is null)
        {
            GrainCalls!.Send(to, message);
            return;
        }

        if (!_streams.TryGetValue(to, out var way))
        {
            _transport.PeerOf(to);
            way = _streams[to];
        }

        way.Peer.Send(way.Stream, message);
        if (!_unsent.Contains(way.Peer))
        {
            _unsent.Add(way.Peer);
        }
    }

    /// <summary>Sends the messages that were added.</summary>
    public void Flush()
    {
        foreach (var peer in _unsent)
        {
            peer.Flush();
        }

        _unsent.Clear();
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        _transport?.Remove(this);
        foreach (var (peer, stream) in _streams.Values)
        {
            peer.Close(stream);
        }

        if (GrainCalls is not null)
        {
            await GrainCalls.DisposeAsync();
        }
    }
}

/// <summary>Messages of a peer for the replica.</summary>
/// <param name="From">The peer.</param>
/// <param name="Messages">The messages, in order.</param>
/// <param name="Bytes">Their size.</param>
/// <param name="Generation">The generation of the replica that they are for; other generations ignore them.</param>
internal sealed record PeerMessageBatch(ServerId From, IReadOnlyList<ZabEnvelope> Messages, int Bytes, int Generation);
