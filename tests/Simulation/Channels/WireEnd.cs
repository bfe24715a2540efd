using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Core.Streams;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Channels;

/// <summary>
/// One process's end of a <see cref="Wire"/>. It behaves like a connection of a real server (<c>PeerConnection</c>, <c>HelloSession</c>): it announces that it
/// is active, sends pings, and disconnects from a silent peer. It passes all other frames to the streams.
/// </summary>
internal sealed class WireEnd(Wire wire, int side, SimServer server, PeerChannel peer, int generation, EventLoop loop)
{
    private const byte active = 1;
    private const byte ping = 2;
    private const int lengthBytes = 2;
    private const int maxBatch = 4_096;
    private const long pingInterval = EventLoop.Second;
    private const long silenceLimit = 3 * EventLoop.Second;

    private readonly ArrayBufferWriter<byte> _output = new(maxBatch);
    private readonly List<StreamEvent> _arrived = [];
    private long _receivedAt = loop.Now;
    private byte[] _unread = [];
    private bool _hasSent;
    private bool _hasReceived;

    /// <summary>The incarnation of the peer's process.</summary>
    public int Generation => generation;

    /// <summary>Whether it is closed for this process.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>Sends the greeting.</summary>
    public void Start()
    {
        SendControl(active);
        _hasSent = true;
        Agree();
        Ping();
    }

    /// <summary>Sends queued data, as far as the network accepts it.</summary>
    public void Flush()
    {
        while (!HasEnded && wire.HasRoom(side) && peer.Write(this, _output, maxBatch) > 0)
        {
            wire.Write(side, _output.WrittenSpan);
            _output.ResetWrittenCount();
        }
    }

    /// <summary>Called when the network accepts data again.</summary>
    public void SendMore()
    {
        if (!HasEnded && peer.Carries(this))
        {
            server.Deliver(Flush);
        }
    }

    /// <summary>Receives bytes.</summary>
    public void Receive(byte[] bytes) => server.Deliver(() =>
    {
        if (!HasEnded)
        {
            _receivedAt = loop.Now;
            Read(_unread.Length == 0 ? bytes : [.. _unread, .. bytes]);
        }
    });

    /// <summary>Called when the connection has ended.</summary>
    public void ReceiveEnd() => server.Deliver(() => End(silently: true));

    /// <summary>Closes this end.</summary>
    public void End(bool silently)
    {
        if (!HasEnded)
        {
            HasEnded = true;
            wire.Close(side, silently);
            peer.Ended(this);
        }
    }

    /// <summary>Called when the process has crashed.</summary>
    public void Die(bool silently)
    {
        HasEnded = true;
        wire.Close(side, silently);
    }

    private void Read(byte[] bytes)
    {
        var at = 0;
        while (!HasEnded && bytes.Length - at >= lengthBytes && BinaryPrimitives.ReadUInt16BigEndian(bytes.AsSpan(at)) is var length && bytes.Length - at - lengthBytes >= length)
        {
            Take(bytes[at + lengthBytes], bytes.AsMemory(at + lengthBytes + 1, length - 1));
            at += lengthBytes + length;
        }

        _unread = bytes[at..];
        peer.Deliver(_arrived);
    }

    private void Take(byte type, ReadOnlyMemory<byte> body)
    {
        switch (type)
        {
            case active:
                _hasReceived = true;
                Agree();
                break;
            case ping:
                break;
            default:
                peer.Receive(this, (StreamFrameType)type, body, _arrived);
                break;
        }
    }

    private void Agree()
    {
        if (_hasSent && _hasReceived)
        {
            peer.Ready(this);
        }
    }

    private void Ping()
    {
        if (HasEnded)
        {
            return;
        }

        if (loop.Now - _receivedAt > silenceLimit)
        {
            End(silently: false);
            return;
        }

        SendControl(ping);
        loop.After(pingInterval, () => server.Deliver(Ping));
    }

    private void SendControl(byte type) => wire.Write(side, [0, 1, type]);
}
