using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common;

namespace GrainKeeper.Core.Streams;

/// <summary>
/// Carries the messages of all trees between this server and one peer over a single connection. Each tree has its own stream, in which messages arrive whole,
/// once and in order, until the stream is lost. A stream is lost when the connection ends, when the peer closes its end, or when too many bytes wait to be
/// sent. Messages that were sent before the loss may not have arrived, and the next message starts the stream again. Streams take turns, frame by frame, so
/// that a large message does not delay other streams.
/// </summary>
/// <remarks>
/// Two servers can have several connections. One of the two servers chooses the connection that carries the streams. It chooses a connection to the peer's
/// newest process, and chooses again when that connection has ended. The choices are numbered, and the other server follows them in that order. It ignores
/// both messages and choices that still arrive over a connection that was chosen earlier. This class is not thread-safe, and has no clock and no I/O:
/// connections are opaque objects that are compared by reference, and the caller passes the time.
/// </remarks>
/// <param name="limits">The limits.</param>
/// <param name="choosesConnection">Whether this server chooses the connection.</param>
/// <param name="lastChoice">
/// This server's first choice of a connection gets the number after this one. That number must exceed the choices of any earlier process of this server,
/// because the peer may mistake the earlier process for this one.
/// </param>
internal sealed class StreamMultiplexer(StreamLimits limits, bool choosesConnection, long lastChoice = 0)
{
    /// <summary>The maximum size of a frame without its length, but with its type. A stream sends one frame per turn.</summary>
    public const int MaxFrame = 16 * 1024;

    /// <summary>If more bytes than this wait in a stream when a final message is sent, all waiting messages are discarded first.</summary>
    public const int MaxBytesBeforeFinalMessage = 256 * 1024;

    private const int LengthBytes = 2;
    private const int NumberAt = LengthBytes + 1;
    private const int BodyAt = NumberAt + sizeof(int);
    private const int MaxName = 256;
    private const int MaxStreams = 20_000;

    private readonly ArrayBufferWriter<byte> _control = new(256);
    private readonly Dictionary<string, MessageStream> _streams = new(StringComparer.Ordinal);
    private readonly Dictionary<int, MessageStream> _own = [];
    private readonly Dictionary<int, string> _peers = [];
    private readonly Dictionary<string, (int Number, long Created)> _peerEnds = new(StringComparer.Ordinal);
    private readonly Queue<MessageStream> _turns = new();
    private readonly List<(object Connection, int Process)> _connections = [];
    private (int Process, long Choice) _last = (0, lastChoice);
    private int _lastNumber;
    private int _lastPeerNumber;

    // A connection that is chosen again may still deliver frames of its earlier use, with the same stream numbers.
    private bool _awaitsPeersBegin;

    /// <summary>The connection that carries the streams; null when none does.</summary>
    public object? Connection { get; private set; }

    /// <summary>Adds a connection that can carry the streams.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="process">
    /// The number of the peer's process at the other end of the connection. A process that this server has met later has a higher number.
    /// </param>
    /// <param name="now">The time.</param>
    /// <param name="lost">Receives the streams that are lost because this connection replaces another one.</param>
    public void AddConnection(object connection, int process, long now, List<MessageStream> lost)
    {
        _connections.Add((connection, process));
        ChooseConnection(now, lost);
    }

    /// <summary>Removes a connection that has ended.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="now">The time.</param>
    /// <param name="lost">Receives the streams that are lost with it.</param>
    public void RemoveConnection(object connection, long now, List<MessageStream> lost)
    {
        _connections.RemoveAll(c => c.Connection == connection);
        if (Connection == connection)
        {
            Disconnect(lost);
            ChooseConnection(now, lost);
        }
    }

    /// <summary>Follows the peer's choice of a connection: a <see cref="StreamFrameType.Begin"/> frame has arrived over it.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="process">The number of the peer's process at the other end of the connection.</param>
    /// <param name="body">The frame's body: the number of the choice.</param>
    /// <param name="now">The time.</param>
    /// <param name="lost">Receives the streams that are lost because this connection replaces another one.</param>
    /// <exception cref="FormatException">The body has no number: the connection must end.</exception>
    public void Begin(object connection, int process, ReadOnlySpan<byte> body, long now, List<MessageStream> lost)
    {
        if (!BinaryPrimitives.TryReadInt64BigEndian(body, out var choice))
        {
            throw new FormatException($"the choice of a connection has {body.Length} bytes");
        }

        if (!choosesConnection && (process, choice).CompareTo(_last) > 0)
        {
            Connect(connection, process, choice, now, lost);
        }
        else if (Connection == connection && choice == _last.Choice)
        {
            _awaitsPeersBegin = false;
        }
    }

    /// <summary>
    /// Opens this end of a stream. Messages are sent once the peer has opened a stream with the same <paramref name="name"/> and <paramref name="created"/>.
    /// </summary>
    /// <param name="name">The stream's name.</param>
    /// <param name="created">Distinguishes this stream from an earlier stream with the same name.</param>
    /// <param name="owner">An object of the caller, which <see cref="MessageStream.Owner"/> returns.</param>
    public MessageStream Open(string name, long created, object owner)
    {
        var stream = new MessageStream(name, created, owner);
        Invariant.That(_streams.TryAdd(name, stream), $"stream {name} is open already");
        if (Connection is not null)
        {
            Announce(stream);
        }

        return stream;
    }

    /// <summary>Closes this end: discards the messages that wait, and notifies the peer.</summary>
    public void Close(MessageStream stream)
    {
        if (!IsOpen(stream))
        {
            return;
        }

        _streams.Remove(stream.Name);
        stream.DiscardUnsent();
        stream.PeerNumber = 0;
        Withdraw(stream);
    }

    /// <summary>Replaces this end by a new one: messages that the peer has sent so far are ignored, and the peer learns that they may be lost.</summary>
    public void Reset(MessageStream stream)
    {
        if (IsOpen(stream) && stream.Number != 0)
        {
            Withdraw(stream);
            Announce(stream);
        }
    }

    /// <summary>Adds a message.</summary>
    /// <param name="stream">The stream; a closed one ignores the message.</param>
    /// <param name="message">The message.</param>
    /// <param name="encode">Writes the bytes of the message.</param>
    /// <param name="now">The time.</param>
    /// <param name="isFinal">
    /// Whether this message makes all earlier messages unnecessary for the receiver. If so, a backlog of more than
    /// <see cref="MaxBytesBeforeFinalMessage"/> is discarded.
    /// </param>
    /// <returns>False if the stream is lost because more than <see cref="StreamLimits.MaxWaiting"/> bytes were waiting.</returns>
    public bool Send<T>(MessageStream stream, T message, Action<IBufferWriter<byte>, T> encode, long now, bool isFinal = false)
    {
        if (!IsOpen(stream))
        {
            return true;
        }

        if (isFinal && stream.Waiting > MaxBytesBeforeFinalMessage)
        {
            stream.DiscardUnsent();
        }

        stream.Add(message, encode);
        if (stream.Backlog > limits.MaxWaiting)
        {
            stream.DiscardUnsent();
            return false;
        }

        if (stream.PeerNumber != 0)
        {
            GiveTurn(stream);
        }
        else
        {
            stream.WaitingSince ??= now;
        }

        return true;
    }

    /// <summary>Discards messages that have waited too long for a connection, or for the peer to open its end of the stream.</summary>
    /// <param name="now">The time.</param>
    /// <param name="lost">Receives the streams whose messages were discarded.</param>
    /// <returns>When to call this again; null when nothing waits.</returns>
    public long? Expire(long now, List<MessageStream> lost)
    {
        long? next = null;
        foreach (var stream in _streams.Values)
        {
            if (stream.WaitingSince is not { } since)
            {
                continue;
            }

            var due = since + (Connection is not null ? limits.OpenTimeout : limits.ConnectTimeout);
            if (due <= now)
            {
                stream.DiscardUnsent();
                lost.Add(stream);
            }
            else
            {
                next = Math.Min(next ?? long.MaxValue, due);
            }
        }

        return next;
    }

    /// <summary>Writes the frames that a connection must send next. Each frame is preceded by its length in two bytes.</summary>
    /// <param name="connection">The connection. Nothing is written unless this connection carries the streams.</param>
    /// <param name="output">Receives the frames.</param>
    /// <param name="about">Stops after the frame that reaches this number of bytes.</param>
    /// <returns>The number of bytes written.</returns>
    public int Write(object connection, IBufferWriter<byte> output, int about)
    {
        if (Connection != connection)
        {
            return 0;
        }

        var written = _control.WrittenCount;
        if (written > 0)
        {
            output.Write(_control.WrittenSpan);
            _control.ResetWrittenCount();
        }

        while (written < about && _turns.TryDequeue(out var stream))
        {
            stream.IsScheduled = false;
            if (stream.PeerNumber == 0 || stream.Waiting == 0)
            {
                // The stream was lost while it waited for its turn.
                continue;
            }

            var size = (int)Math.Min(LengthBytes + MaxFrame, BodyAt + MessageStream.PartHeader + stream.Waiting);
            var frame = output.GetSpan(size)[..size];
            var type = stream.Take(frame[BodyAt..], out var length);
            WriteHeader(frame, type, stream.PeerNumber, length);
            output.Advance(BodyAt + length);
            written += BodyAt + length;
            if (stream.Waiting > 0)
            {
                GiveTurn(stream);
            }
        }

        return written;
    }

    /// <summary>Processes a frame other than <see cref="StreamFrameType.Begin"/>.</summary>
    /// <param name="connection">The connection over which the frame arrived. The frame is ignored unless this connection carries the streams.</param>
    /// <param name="type">Its type.</param>
    /// <param name="body">The bytes after the type. They must not change later, unless the type is <see cref="StreamFrameType.Part"/>.</param>
    /// <param name="events">Receives messages and lost streams, in order.</param>
    /// <returns>The stream of a large message that has grown by this frame and is still incomplete; otherwise null.</returns>
    /// <exception cref="FormatException">The frame violates the protocol. The caller must close the connection.</exception>
    public MessageStream? Receive(object connection, StreamFrameType type, ReadOnlyMemory<byte> body, List<StreamEvent> events)
    {
        if (Connection != connection || _awaitsPeersBegin)
        {
            return null;
        }

        var number = body.Length < sizeof(int) ? 0 : BinaryPrimitives.ReadInt32BigEndian(body.Span);
        if (number <= 0)
        {
            throw new FormatException($"a frame of type {(byte)type} has no stream number");
        }

        var rest = body[sizeof(int)..];
        switch (type)
        {
            case StreamFrameType.Open:
                PeerOpened(number, rest.Span);
                break;
            case StreamFrameType.Close:
                PeerClosed(number, events);
                break;
            case StreamFrameType.Messages:
                if (Find(number) is { } several)
                {
                    several.DiscardPartialMessage();
                    Split(several, rest, events);
                }

                break;
            case StreamFrameType.Part:
                var large = Find(number);
                if (large?.TakePart(rest.Span, limits.MaxMessage) is not { } whole)
                {
                    return large;
                }

                events.Add(new StreamEvent(large, whole));
                break;
            default:
                throw new FormatException($"a frame of unknown type {(byte)type}");
        }

        return null;
    }

    private static void WriteHeader(Span<byte> frame, StreamFrameType type, int number, int length)
    {
        BinaryPrimitives.WriteUInt16BigEndian(frame, checked((ushort)(BodyAt - LengthBytes + length)));
        frame[LengthBytes] = (byte)type;
        BinaryPrimitives.WriteInt32BigEndian(frame[NumberAt..], number);
    }

    private static void Split(MessageStream stream, ReadOnlyMemory<byte> rest, List<StreamEvent> events)
    {
        while (!rest.IsEmpty)
        {
            var length = rest.Length >= sizeof(int) ? BinaryPrimitives.ReadInt32BigEndian(rest.Span) : -1;
            if (length < 0 || length > rest.Length - sizeof(int))
            {
                throw new FormatException("a message does not fit its frame");
            }

            events.Add(new StreamEvent(stream, rest.Slice(sizeof(int), length)));
            rest = rest[(sizeof(int) + length)..];
        }
    }

    private void ChooseConnection(long now, List<MessageStream> lost)
    {
        if (choosesConnection && _connections.Count > 0 && _connections.MaxBy(c => c.Process) is var best && (Connection is null || best.Process > _last.Process))
        {
            Connect(best.Connection, best.Process, _last.Choice + 1, now, lost);
        }
    }

    private void Connect(object connection, int process, long choice, long now, List<MessageStream> lost)
    {
        if (Connection is not null)
        {
            Disconnect(lost);
        }

        Connection = connection;
        _last = (process, choice);
        _awaitsPeersBegin = choosesConnection;
        var begin = _control.GetSpan(NumberAt + sizeof(long));
        BinaryPrimitives.WriteUInt16BigEndian(begin, NumberAt - LengthBytes + sizeof(long));
        begin[LengthBytes] = (byte)StreamFrameType.Begin;
        BinaryPrimitives.WriteInt64BigEndian(begin[NumberAt..], choice);
        _control.Advance(NumberAt + sizeof(long));
        foreach (var stream in _streams.Values)
        {
            stream.WaitingSince = stream.WaitingSince is null ? null : now;
            Announce(stream);
        }
    }

    /// <summary>Stops using the present connection. Every stream that was open at the peer's end is lost, and is added to <paramref name="lost"/>.</summary>
    private void Disconnect(List<MessageStream> lost)
    {
        Connection = null;
        (_lastNumber, _lastPeerNumber) = (0, 0);
        _control.ResetWrittenCount();
        _own.Clear();
        _peers.Clear();
        _peerEnds.Clear();
        foreach (var stream in _streams.Values)
        {
            stream.Number = 0;
            stream.DiscardPartialMessage();
            if (stream.PeerNumber != 0)
            {
                stream.PeerNumber = 0;
                stream.DiscardUnsent();
                lost.Add(stream);
            }
        }
    }

    private bool IsOpen(MessageStream stream) => _streams.TryGetValue(stream.Name, out var open) && open == stream;

    /// <summary>Returns the stream with this number; null if this end was closed while the message was in transit.</summary>
    private MessageStream? Find(int number) =>
        number <= _lastNumber ? _own.GetValueOrDefault(number) : throw new FormatException($"a message for stream {number}, which was never open");

    private void GiveTurn(MessageStream stream)
    {
        if (!stream.IsScheduled)
        {
            stream.IsScheduled = true;
            _turns.Enqueue(stream);
        }
    }

    private void Announce(MessageStream stream)
    {
        stream.Number = ++_lastNumber;
        _own.Add(stream.Number, stream);
        var length = sizeof(long) + Encoding.UTF8.GetByteCount(stream.Name);
        var frame = _control.GetSpan(BodyAt + length);
        WriteHeader(frame, StreamFrameType.Open, stream.Number, length);
        BinaryPrimitives.WriteInt64BigEndian(frame[BodyAt..], stream.Created);
        Encoding.UTF8.GetBytes(stream.Name, frame[(BodyAt + sizeof(long))..]);
        _control.Advance(BodyAt + length);
        Join(stream);
    }

    private void Withdraw(MessageStream stream)
    {
        stream.DiscardPartialMessage();
        if (stream.Number == 0)
        {
            return;
        }

        _own.Remove(stream.Number);
        WriteHeader(_control.GetSpan(BodyAt), StreamFrameType.Close, stream.Number, 0);
        _control.Advance(BodyAt);
        stream.Number = 0;
    }

    private void Join(MessageStream stream)
    {
        if (stream.PeerNumber == 0 && _peerEnds.TryGetValue(stream.Name, out var peer) && peer.Created == stream.Created)
        {
            stream.PeerNumber = peer.Number;
            stream.WaitingSince = null;
            if (stream.Waiting > 0)
            {
                GiveTurn(stream);
            }
        }
    }

    private void PeerOpened(int number, ReadOnlySpan<byte> body)
    {
        if (number <= _lastPeerNumber || _peers.Count == MaxStreams || body.Length is <= sizeof(long) or > sizeof(long) + MaxName)
        {
            throw new FormatException($"stream {number} cannot be opened: its frame has {body.Length} bytes, and {_peers.Count} other streams are open");
        }

        var name = Encoding.UTF8.GetString(body[sizeof(long)..]);
        if (!_peerEnds.TryAdd(name, (number, BinaryPrimitives.ReadInt64BigEndian(body))))
        {
            throw new FormatException($"stream {name} is open already");
        }

        _lastPeerNumber = number;
        _peers.Add(number, name);
        if (_streams.TryGetValue(name, out var stream))
        {
            Join(stream);
        }
    }

    private void PeerClosed(int number, List<StreamEvent> events)
    {
        if (!_peers.Remove(number, out var name))
        {
            throw new FormatException($"stream {number} was closed, but is not open");
        }

        _peerEnds.Remove(name);
        if (_streams.TryGetValue(name, out var stream) && stream.PeerNumber == number)
        {
            stream.PeerNumber = 0;
            stream.DiscardUnsent();
            events.Add(new StreamEvent(stream, null));
        }
    }
}

/// <summary>A received message, or the loss of a stream.</summary>
/// <param name="Stream">The stream.</param>
/// <param name="Message">The message, which may refer to the frame's bytes; null when the peer has closed its end, and messages that were sent to it may be lost.</param>
internal readonly record struct StreamEvent(MessageStream Stream, ReadOnlyMemory<byte>? Message);

/// <summary>The types of a <see cref="StreamMultiplexer"/>'s frames. Frames of other types may use the same connection.</summary>
internal enum StreamFrameType : byte
{
    /// <summary>This connection carries the streams from now on.</summary>
    Begin = 15,

    /// <summary>The sender has opened its end of a stream. Frames for that end must contain the stream number given in this frame.</summary>
    Open = 16,

    /// <summary>The sender has closed its end of a stream. Messages that it has not received are lost.</summary>
    Close = 17,

    /// <summary>Contains whole messages for a stream number.</summary>
    Messages = 18,

    /// <summary>Contains a part of a message that is too large for one frame.</summary>
    Part = 19,
}

/// <summary>The limits of a <see cref="StreamMultiplexer"/>. Times are in milliseconds, sizes in bytes.</summary>
internal sealed record StreamLimits
{
    /// <summary>The time for which messages wait for a connection.</summary>
    public int ConnectTimeout { get; init; } = 500;

    /// <summary>The time for which messages wait for the peer to open its end, while a connection exists.</summary>
    public int OpenTimeout { get; init; } = 2_500;

    /// <summary>Bytes that may wait in one stream, beside its largest message.</summary>
    public long MaxWaiting { get; init; } = 256L * 1024 * 1024;

    /// <summary>The maximum size of a message.</summary>
    public int MaxMessage { get; init; } = 64 * 1024 * 1024;
}
