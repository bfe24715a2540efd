using System.Buffers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Streams;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Channels;

/// <summary>One process's streams to one peer: the real core, hosted as <c>PeerConnection</c> hosts it.</summary>
internal sealed class PeerChannel
{
    private const long expiryInterval = 100 * EventLoop.Millisecond;

    // Small enough that a few large messages exceed the limit.
    private static readonly StreamLimits _limits = new() { MaxWaiting = 100_000, MaxMessage = 100_000 };

    private readonly Dictionary<string, MessageStream> _open = [];
    private readonly StreamMultiplexer _streams;
    private readonly SimServer _server;
    private readonly EventLoop _loop;
    private readonly StreamChecker _checker;
    private readonly Func<bool> _hasRoom;
    private bool _expires;

    /// <summary>Creates the streams of a process.</summary>
    /// <param name="server">The process's server.</param>
    /// <param name="peer">The peer.</param>
    /// <param name="loop">Virtual time.</param>
    /// <param name="checker">Checks all messages.</param>
    /// <param name="hasRoom">Whether a user can accept incoming messages.</param>
    public PeerChannel(SimServer server, ServerId peer, EventLoop loop, StreamChecker checker, Func<bool> hasRoom)
    {
        _server = server;
        _loop = loop;
        _checker = checker;
        _hasRoom = hasRoom;
        _streams = new StreamMultiplexer(_limits, choosesConnection: server.Id > peer);
        Peer = peer;
    }

    /// <summary>The peer.</summary>
    public ServerId Peer { get; }

    private long Now => _loop.Now / EventLoop.Millisecond;

    /// <summary>Opens a stream.</summary>
    public void Open(ChannelUser user)
    {
        _open.Add(user.Name, _streams.Open(user.Name, 1, user));
        Flush();
    }

    /// <summary>Closes a stream.</summary>
    public void Close(string name)
    {
        if (_open.Remove(name, out var stream))
        {
            _checker.MayBeMissing(_server.Id, Peer, name);
            _streams.Close(stream);
            Flush();
        }
    }

    /// <summary>Adds a message; <see cref="Flush"/> sends it.</summary>
    public void Send(string name, ReadOnlyMemory<byte> message)
    {
        var stream = _open[name];
        _checker.Sent(_server.Id, Peer, name, message);
        if (!_streams.Send(stream, message, static (output, bytes) => output.Write(bytes.Span), Now))
        {
            ReportLost([stream]);
        }
        else if (stream.WaitingSince is not null && !_expires)
        {
            ExpireLater();
        }
    }

    /// <summary>Sends what was added.</summary>
    public void Flush() => ((WireEnd?)_streams.Connection)?.Flush();

    /// <summary>Whether a connection carries the streams.</summary>
    public bool Carries(WireEnd end) => _streams.Connection == end;

    /// <summary>Writes the frames that a connection must send next.</summary>
    public int Write(WireEnd end, IBufferWriter<byte> output, int about) => _streams.Write(end, output, about);

    /// <summary>Called when a connection is ready to carry the streams.</summary>
    public void Ready(WireEnd end) => Change(lost => _streams.AddConnection(end, end.Generation, Now, lost));

    /// <summary>A connection has ended.</summary>
    public void Ended(WireEnd end) => Change(lost => _streams.RemoveConnection(end, Now, lost));

    /// <summary>Processes a frame.</summary>
    public void Receive(WireEnd end, StreamFrameType type, ReadOnlyMemory<byte> body, List<StreamEvent> events)
    {
        if (type == StreamFrameType.Begin)
        {
            Change(lost => _streams.Begin(end, end.Generation, body.Span, Now, lost));
        }
        else
        {
            _streams.Receive(end, type, body, events);
        }
    }

    /// <summary>Passes messages that arrived together to their users.</summary>
    public void Deliver(List<StreamEvent> arrived)
    {
        var refused = new HashSet<MessageStream>();
        foreach (var (stream, message) in arrived)
        {
            if (message is null)
            {
                ReportLost([stream]);
            }
            else if (refused.Contains(stream) || !_hasRoom())
            {
                if (refused.Add(stream))
                {
                    _streams.Reset(stream);
                    ReportLost([stream]);
                }
            }
            else if (_open.GetValueOrDefault(((ChannelUser)stream.Owner).Name) == stream)
            {
                _checker.Arrived(Peer, _server.Id, ((ChannelUser)stream.Owner).Name, message.Value);
                ((ChannelUser)stream.Owner).Take(Peer, message.Value);
            }
        }

        arrived.Clear();
        Flush();
    }

    private void Change(Action<List<MessageStream>> change)
    {
        var lost = new List<MessageStream>();
        change(lost);
        ReportLost(lost);
        Flush();
    }

    private void ReportLost(List<MessageStream> lost)
    {
        foreach (var user in lost.Select(s => (ChannelUser)s.Owner))
        {
            _checker.MayBeMissing(_server.Id, Peer, user.Name);
            user.Lost(Peer);
        }
    }

    private void ExpireLater()
    {
        _expires = true;
        _loop.After(expiryInterval, () => _server.Deliver(() =>
        {
            var lost = new List<MessageStream>();
            _expires = false;
            if (_streams.Expire(Now, lost) is not null)
            {
                ExpireLater();
            }

            ReportLost(lost);
        }));
    }
}
