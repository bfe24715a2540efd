using System.Buffers.Binary;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Channels;

/// <summary>
/// The streams of one process to all other processes. There are two streams to each peer: one for the replica, and one for a second tree, whose
/// messages may be larger than a frame.
/// </summary>
internal sealed class ServerChannels
{
    private const string otherTree = "other";
    private const int largest = 40_000;
    private const long maxPause = 600 * EventLoop.Millisecond;

    private readonly SortedDictionary<ServerId, PeerChannel> _peers = [];
    private readonly List<WireEnd> _ends = [];
    private readonly SimServer _server;
    private readonly EventLoop _loop;
    private readonly SimRandom _random;
    private bool _hasEnded;

    /// <summary>Creates the streams of a starting process.</summary>
    public ServerChannels(
        SimServer server, SimEnsemble world, SimRandom random, StreamChecker checker, Func<bool> hasRoom)
    {
        _server = server;
        _loop = world.Loop;
        _random = random;
        foreach (var peer in world.Servers.Where(s => s != server))
        {
            _peers.Add(peer.Id, new PeerChannel(server, peer.Id, world.Loop, checker, hasRoom));
        }

        Open(new ChannelUser(otherTree, (_, _) => { }, _ => { }));
        _loop.After(maxPause, () => server.Deliver(SendOther));
    }

    /// <summary>Opens streams to all peers.</summary>
    public void Open(ChannelUser user)
    {
        foreach (var peer in _peers.Values)
        {
            peer.Open(user);
        }
    }

    /// <summary>Closes streams.</summary>
    public void Close(string name)
    {
        foreach (var peer in _peers.Values)
        {
            peer.Close(name);
        }
    }

    /// <summary>Adds a message; <see cref="Flush"/> sends it.</summary>
    public void Send(ServerId to, string name, ReadOnlyMemory<byte> message) => _peers[to].Send(name, message);

    /// <summary>Sends the added messages.</summary>
    public void Flush()
    {
        foreach (var peer in _peers.Values)
        {
            peer.Flush();
        }
    }

    /// <summary>Creates the process's end of a connection.</summary>
    public WireEnd Connect(Wire wire, int side, SimServer peer)
    {
        _ends.RemoveAll(e => e.HasEnded);
        var end = new WireEnd(wire, side, _server, _peers[peer.Id], peer.Incarnation, _loop);
        _ends.Add(end);
        return end;
    }

    /// <summary>Called when the process has crashed.</summary>
    public void Die(bool silently)
    {
        _hasEnded = true;
        _ends.ForEach(e => e.Die(silently));
        Close(otherTree);
    }

    private void SendOther()
    {
        if (_hasEnded)
        {
            return;
        }

        foreach (var peer in _peers.Values)
        {
            // All messages are different.
            var message = new byte[_random.Chance(0.8) ? _random.Between(sizeof(long), 300) : _random.Between(300, largest)];
            BinaryPrimitives.WriteUInt64BigEndian(message, _random.NextBits());
            peer.Send(otherTree, message);
            peer.Flush();
        }

        _loop.After(_random.Between(0, maxPause), () => _server.Deliver(SendOther));
    }
}
