using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Connections;

/// <summary>Splits the bytes of a stream into frames, and returns all complete frames at once. Supports one reader at a time.</summary>
internal sealed class FrameReader(Stream stream)
{
    private const int MinBufferSize = 4 * 1024;
    private const int MaxReadSize = 64 * 1024;

    /// <summary>The largest valid frame length. No server sends more in one frame, so a larger length means that the peer does not send frames.</summary>
    private const int MaxFrameSize = 1 << 30;

    private byte[] _buffer = new byte[MinBufferSize];
    private int _start;
    private int _end;
    private string? _closing;
    private long _arrived;

    /// <summary>The number of bytes received. Safe for any thread.</summary>
    internal long BytesReceived => Interlocked.Read(ref _arrived);

    /// <summary>The bytes that were received but not returned yet.</summary>
    internal ReadOnlySpan<byte> Unread => _buffer.AsSpan(_start, _end - _start);

    /// <summary>Waits for complete frames, each with its length prefix.</summary>
    /// <returns>At least one frame; valid until the next call.</returns>
    /// <exception cref="ServerConnectionException">The server has closed the connection, or does not send frames.</exception>
    internal async ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            var length = _closing is null ? CompleteFrames() : 0;
            if (length > 0)
            {
                var frames = _buffer.AsMemory(_start, length);
                _start += length;
                return frames;
            }

            if (_closing is not null)
            {
                throw new ServerConnectionException(_closing);
            }

            EnsureBufferSpace();
            var read = await stream.ReadAsync(_buffer.AsMemory(_end), cancellationToken).ConfigureAwait(false);
            _end += read > 0 ? read : throw new ServerConnectionException("the server has closed the connection");
            Interlocked.Add(ref _arrived, read);
        }
    }

    /// <summary>Returns how many of the buffered bytes belong to complete frames.</summary>
    private int CompleteFrames()
    {
        var bytes = _buffer.AsSpan(_start, _end - _start);
        var complete = 0;
        while (LengthOf(bytes[complete..]) is { } length && length <= bytes.Length - complete - sizeof(int))
        {
            var frame = bytes.Slice(complete + sizeof(int), length);
            if (length >= sizeof(int) && BinaryPrimitives.ReadInt32BigEndian(frame) == ReservedXid.Closing)
            {
                var reader = new JuteReader(frame[sizeof(int)..]);
                _closing = ServerConnectionException.OneLine(Encoding.UTF8.GetString(reader.ReadBuffer()));
                break;
            }

            complete += sizeof(int) + length;
        }

        return complete;
    }

    private static int? LengthOf(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < sizeof(int))
        {
            return null;
        }

        var length = BinaryPrimitives.ReadInt32BigEndian(bytes);
        return length is >= 0 and <= MaxFrameSize ? length : throw new ServerConnectionException($"the peer sent a frame of {length} bytes: it is not a GrainKeeper server");
    }

    /// <summary>
    /// Makes space in the buffer for the rest of a partial frame. The buffer grows with the data actually received, not
    /// with the length that the frame announces.
    /// </summary>
    private void EnsureBufferSpace()
    {
        var left = _end - _start;
        var size = _buffer.Length;
        if (_end == size && size < MaxReadSize)
        {
            // A read has filled the buffer, so more data was waiting.
            size = Math.Min(4 * size, MaxReadSize);
        }
        else if (left == 0)
        {
            // Releases the memory that a large answer needed.
            size = Math.Min(size, MaxReadSize);
        }
        else if (left > size / 2)
        {
            size = checked(2 * size);
        }

        if (size != _buffer.Length)
        {
            var larger = GC.AllocateUninitializedArray<byte>(size);
            _buffer.AsSpan(_start, left).CopyTo(larger);
            _buffer = larger;
        }
        else if (_start > 0)
        {
            _buffer.AsSpan(_start, left).CopyTo(_buffer);
        }

        (_start, _end) = (0, left);
    }
}
