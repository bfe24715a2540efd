using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.InteropServices;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Streams;

/// <summary>One end of one stream of a <see cref="StreamMultiplexer"/>: the messages that wait to be sent, and the large message that is being received.</summary>
internal sealed class MessageStream
{
    /// <summary>The size of the header that precedes each part of a large message: the offset of the part, and the length of the whole message.</summary>
    internal const int PartHeader = 2 * sizeof(int);

    // New messages are added to one buffer while the other buffer is sent. So each buffer is emptied regularly, even under continuous load.
    private MessageBuffer _filling = new();
    private MessageBuffer _sending = new();
    private int _partLength;
    private int _partSent;
    private byte[]? _part;
    private int _partReceived;
    private long _largest;

    internal MessageStream(string name, long created, object owner) => (Name, Created, Owner) = (name, created, owner);

    /// <summary>
    /// The object that was passed to <see cref="StreamMultiplexer.Open"/>, by which the caller finds the user of this
    /// stream. The multiplexer does not use it.
    /// </summary>
    public object Owner { get; }

    /// <summary>The number of bytes that wait to be sent.</summary>
    public long Waiting => _filling.Remaining + _sending.Remaining;

    /// <summary>The time since which messages have waited for the peer to open its end of the stream; null if no messages wait for that.</summary>
    public long? WaitingSince { get; internal set; }

    /// <summary>The time at which the owner was last notified of an incomplete message. Only the multiplexer's caller sets and reads it.</summary>
    public long PartialMessageReportedAt { get; set; }

    /// <summary>Whether the owner still had a backlog after the caller had paused reading for it. Only the multiplexer's caller sets and reads it.</summary>
    public bool IsOwnerStalled { get; set; }

    internal string Name { get; }

    internal long Created { get; }

    /// <summary>The stream number that the peer puts into its frames for this end; 0 without a connection.</summary>
    internal int Number { get; set; }

    /// <summary>The stream number that this end puts into its frames for the peer's end; 0 while the peer's end is not open.</summary>
    internal int PeerNumber { get; set; }

    /// <summary>Whether this stream is in the multiplexer's queue of streams that have data to send.</summary>
    internal bool IsScheduled { get; set; }

    /// <summary>
    /// The waiting bytes, less the largest message since the stream was last empty. One large message does not show
    /// that the peer is slow, and no retry could deliver it if it counted.
    /// </summary>
    internal long Backlog => Waiting - _largest;

    internal void Add<T>(T message, Action<IBufferWriter<byte>, T> encode)
    {
        var before = Waiting;
        _filling.Add(message, encode);
        _largest = Math.Max(before == 0 ? 0 : _largest, Waiting - before);
    }

    /// <summary>Discards the messages that wait to be sent.</summary>
    internal void DiscardUnsent()
    {
        _filling.Clear();
        _sending.Clear();
        WaitingSince = null;
        _partSent = 0;
    }

    /// <summary>Discards the received part of an incomplete message.</summary>
    internal void DiscardPartialMessage() => _part = null;

    /// <summary>
    /// Writes the part of the next frame that follows the stream number: whole messages, or a part of a message that is too large for one frame.
    /// </summary>
    internal StreamFrameType Take(Span<byte> destination, out int length)
    {
        if (_sending.Remaining == 0)
        {
            _sending.Clear();
            (_sending, _filling) = (_filling, _sending);
        }

        if (_partSent == 0)
        {
            var next = _sending.Next;
            length = 0;
            while (next.Length > length && sizeof(int) + BinaryPrimitives.ReadInt32BigEndian(next[length..]) is var message && length + message <= destination.Length)
            {
                length += message;
            }

            if (length > 0)
            {
                _sending.Read(destination[..length]);
                return StreamFrameType.Messages;
            }

            Span<byte> prefix = stackalloc byte[sizeof(int)];
            _sending.Read(prefix);
            _partLength = BinaryPrimitives.ReadInt32BigEndian(prefix);
        }

        var part = Math.Min(_partLength - _partSent, destination.Length - PartHeader);
        BinaryPrimitives.WriteInt32BigEndian(destination, _partSent);
        BinaryPrimitives.WriteInt32BigEndian(destination[sizeof(int)..], _partLength);
        _sending.Read(destination.Slice(PartHeader, part));
        length = part + PartHeader;
        _partSent += part;
        if (_partSent == _partLength)
        {
            _partSent = 0;
        }

        return StreamFrameType.Part;
    }

    /// <summary>Adds a received part of a message. The first part of a message replaces an incomplete one.</summary>
    /// <returns>The message when it is complete, otherwise null.</returns>
    /// <exception cref="FormatException">The part does not follow the previous one.</exception>
    internal byte[]? TakePart(ReadOnlySpan<byte> body, int maxMessage)
    {
        if (body.Length <= PartHeader)
        {
            throw new FormatException($"a partial message of {body.Length} bytes is too short");
        }

        var (offset, length) = (BinaryPrimitives.ReadInt32BigEndian(body), BinaryPrimitives.ReadInt32BigEndian(body[sizeof(int)..]));
        var part = body[PartHeader..];
        if (offset == 0)
        {
            if (length < part.Length || length > maxMessage)
            {
                throw new FormatException($"a message of {length} bytes; at most {maxMessage} are allowed");
            }

            (_part, _partReceived) = (RetryingAllocator.AllocateBytes(length), 0);
        }
        else if (_part is null || offset != _partReceived || length != _part.Length || part.Length > length - offset)
        {
            throw new FormatException($"bytes {offset} to {offset + part.Length} of a message of {length} bytes arrived out of order");
        }

        part.CopyTo(_part.AsSpan(offset));
        _partReceived += part.Length;
        if (_partReceived < length)
        {
            return null;
        }

        var whole = _part;
        _part = null;
        return whole;
    }

    /// <summary>
    /// A queue of encoded messages, each preceded by its length. The queue holds long payloads by reference, and copies them only when they are read.
    /// </summary>
    private sealed class MessageBuffer : IGatheringWriter
    {
        private const int InitialBufferSize = 1024;
        private const int MaxRetainedCapacity = 1024 * 1024;

        private readonly List<(int At, ReadOnlyMemory<byte> Bytes)> _long = [];
        private ArrayBufferWriter<byte> _short = new(InitialBufferSize);
        private int _at;
        private int _nextLong;
        private int _atOfLong;
        private long _longLeft;

        /// <summary>Bytes that are left to read.</summary>
        public long Remaining => _short.WrittenCount - _at + _longLeft;

        /// <summary>The bytes up to the next long payload.</summary>
        public ReadOnlySpan<byte> Next => _short.WrittenSpan[_at..(_nextLong < _long.Count ? _long[_nextLong].At : _short.WrittenCount)];

        /// <summary>Adds a message, preceded by its length.</summary>
        public void Add<T>(T message, Action<IBufferWriter<byte>, T> encode)
        {
            var (at, before) = (_short.WrittenCount, _longLeft);
            _short.GetSpan(sizeof(int));
            _short.Advance(sizeof(int));
            encode(this, message);
            MemoryMarshal.TryGetArray(_short.WrittenMemory, out var written);
            BinaryPrimitives.WriteInt32BigEndian(written.AsSpan(at), checked((int)(written.Count - at - sizeof(int) + _longLeft - before)));
        }

        /// <summary>Moves the next bytes from the queue to <paramref name="destination"/>, until the destination is full.</summary>
        public void Read(Span<byte> destination)
        {
            while (!destination.IsEmpty)
            {
                var next = Next;
                if (next.IsEmpty)
                {
                    next = _long[_nextLong].Bytes.Span[_atOfLong..];
                    next = next[..Math.Min(next.Length, destination.Length)];
                    _atOfLong += next.Length;
                    _longLeft -= next.Length;
                    if (_atOfLong == _long[_nextLong].Bytes.Length)
                    {
                        // Drop the reference to the payload now, so that its memory can be freed even if the rest of the queue waits for a long time.
                        _long[_nextLong++] = default;
                        _atOfLong = 0;
                    }
                }
                else
                {
                    next = next[..Math.Min(next.Length, destination.Length)];
                    _at += next.Length;
                }

                next.CopyTo(destination);
                destination = destination[next.Length..];
            }
        }

        /// <summary>Discards all messages. Also releases the buffer if it has grown beyond <see cref="MaxRetainedCapacity"/>.</summary>
        public void Clear()
        {
            _long.Clear();
            (_at, _nextLong, _atOfLong, _longLeft) = (0, 0, 0, 0);
            if (_short.Capacity > MaxRetainedCapacity)
            {
                _short = new ArrayBufferWriter<byte>(InitialBufferSize);
            }
            else
            {
                _short.ResetWrittenCount();
            }
        }

        public void AppendReference(ReadOnlyMemory<byte> bytes)
        {
            if (!bytes.IsEmpty)
            {
                _long.Add((_short.WrittenCount, bytes));
                _longLeft += bytes.Length;
            }
        }

        public void Advance(int count) => _short.Advance(count);

        public Memory<byte> GetMemory(int sizeHint = 0) => _short.GetMemory(sizeHint);

        public Span<byte> GetSpan(int sizeHint = 0) => _short.GetSpan(sizeHint);
    }
}
