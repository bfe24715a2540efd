using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.InteropServices;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Core.Streams;

/// <summary>One end of one stream of a <see cref="StreamMultiplexer"/>: the messages that wait to be sent, and the large message that is being received.</summary>
public sealed class MessageStream
{
    /// <summary>A part of a message follows its offset and the length of the message.</summary>
    internal const int PartHeader = 2 * sizeof(int);

    // One is filled while the other one is sent, so that neither grows under a load that never pauses.
    private MessageBuffer _filling = new();
    private MessageBuffer _sending = new();
    private int _partLength;
    private int _partSent;
    private byte[]? _part;
    private int _partReceived;

    internal MessageStream(string name, long created, object owner) => (Name, Created, Owner) = (name, created, owner);

    /// <summary>The owner, for the multiplexer's caller.</summary>
    public object Owner { get; }

    /// <summary>The number of bytes that wait to be sent.</summary>
    public long Waiting => _filling.Remaining + _sending.Remaining;

    /// <summary>Since when messages have waited for the other end; null when none do.</summary>
    public long? WaitingSince { get; internal set; }

    /// <summary>When its owner was last notified of an incomplete message; for the multiplexer's caller.</summary>
    public long PartialMessageReportedAt { get; set; }

    /// <summary>Whether its owner has a backlog that did not shrink while reading was paused; for the multiplexer's caller.</summary>
    public bool IsOwnerStalled { get; set; }

    internal string Name { get; }

    internal long Created { get; }

    /// <summary>The number under which this end receives; 0 without a connection.</summary>
    internal int Number { get; set; }

    /// <summary>The number under which the peer's end receives; 0 while that is not open.</summary>
    internal int PeerNumber { get; set; }

    /// <summary>Whether it waits for its turn to send.</summary>
    internal bool HasTurn { get; set; }

    internal void Add<T>(T message, Action<IBufferWriter<byte>, T> encode) => _filling.Add(message, encode);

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

    /// <summary>Writes the next frame's body after the number: whole messages, or a part of one that is too large.</summary>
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

    /// <summary>A queue of messages as bytes, each after its length. Long payloads are referred to, and copied only when they are read.</summary>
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

        /// <summary>Adds a message after its length.</summary>
        public void Add<T>(T message, Action<IBufferWriter<byte>, T> encode)
        {
            var (at, before) = (_short.WrittenCount, _longLeft);
            _short.GetSpan(sizeof(int));
            _short.Advance(sizeof(int));
            encode(this, message);
            MemoryMarshal.TryGetArray(_short.WrittenMemory, out var written);
            BinaryPrimitives.WriteInt32BigEndian(written.AsSpan(at), checked((int)(written.Count - at - sizeof(int) + _longLeft - before)));
        }

        /// <summary>Removes the next bytes, as many as fit.</summary>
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
                        // Its memory is free again, however long the rest waits.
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

        /// <summary>Discards all messages, and a large array.</summary>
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
