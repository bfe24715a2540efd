using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// Reads jute's primitive types, big-endian, in place: strings and buffers are slices of the input. Every length is checked against the remaining
/// bytes before anything is read. It is separate from the readers in <c>Core/Wire</c>, because ZooKeeper defines both the format and the reaction to
/// malformed data.
/// </summary>
internal ref struct JuteReader(ReadOnlySpan<byte> input)
{
    private readonly ReadOnlySpan<byte> _input = input;
    private int _position;

    /// <summary>The number of bytes read so far.</summary>
    public readonly int Position => _position;

    /// <summary>The number of remaining bytes.</summary>
    public readonly int Remaining => _input.Length - _position;

    /// <summary>The bytes read since a position.</summary>
    /// <param name="position">An earlier <see cref="Position"/>.</param>
    public readonly ReadOnlySpan<byte> Since(int position) => _input[position.._position];

    /// <summary>Reads one byte as a boolean. Any value except 0 is true.</summary>
    /// <exception cref="JuteFormatException">The input has ended.</exception>
    public bool ReadBool() => Take(1)[0] != 0;

    /// <summary>Reads one byte.</summary>
    /// <exception cref="JuteFormatException">The input has ended.</exception>
    public byte ReadByte() => Take(1)[0];

    /// <summary>Reads 4 bytes.</summary>
    /// <exception cref="JuteFormatException">Fewer bytes remain.</exception>
    public int ReadInt() => BinaryPrimitives.ReadInt32BigEndian(Take(4));

    /// <summary>Reads 8 bytes.</summary>
    /// <exception cref="JuteFormatException">Fewer bytes remain.</exception>
    public long ReadLong() => BinaryPrimitives.ReadInt64BigEndian(Take(8));

    /// <summary>Reads a buffer: a length, then the bytes. The length −1 (null) results in an empty buffer and sets <paramref name="isNull"/>.</summary>
    /// <exception cref="JuteFormatException">The length is below −1 or exceeds the remaining bytes.</exception>
    public ReadOnlySpan<byte> ReadBuffer(out bool isNull)
    {
        var length = ReadInt();
        isNull = length == -1;
        if (isNull)
        {
            return default;
        }

        if (length < 0 || length > Remaining)
        {
            throw new JuteFormatException($"buffer length {length} at offset {_position - 4} does not fit the {Remaining} bytes left");
        }

        return Take(length);
    }

    /// <summary>Reads a buffer. Null results in an empty buffer.</summary>
    /// <exception cref="JuteFormatException">See <see cref="ReadBuffer(out bool)"/>.</exception>
    public ReadOnlySpan<byte> ReadBuffer() => ReadBuffer(out _);

    /// <summary>Reads a string. Null results in an empty string.</summary>
    /// <exception cref="JuteFormatException">See <see cref="ReadBuffer(out bool)"/>; or the bytes are not UTF-8.</exception>
    public string ReadString()
    {
        try
        {
            return StrictUtf8.Encoding.GetString(ReadBuffer(out _));
        }
        catch (DecoderFallbackException e)
        {
            throw new JuteFormatException("text is not valid UTF-8: " + e.Message);
        }
    }

    /// <summary>Reads the count of a vector. The count −1 (null) results in 0.</summary>
    /// <param name="smallestElement">The minimum size of an element in bytes. An impossible count is rejected before anything is allocated.</param>
    /// <exception cref="JuteFormatException">The count is below −1 or exceeds the remaining bytes.</exception>
    public int ReadCount(int smallestElement)
    {
        var count = ReadInt();
        if (count < -1 || (long)count * smallestElement > Remaining)
        {
            throw new JuteFormatException($"vector count {count} at offset {_position - 4} does not fit the {Remaining} bytes left");
        }

        return Math.Max(count, 0);
    }

    private ReadOnlySpan<byte> Take(int count)
    {
        if (count > Remaining)
        {
            throw new JuteFormatException($"{count} bytes expected at offset {_position}, {Remaining} left");
        }

        var slice = _input.Slice(_position, count);
        _position += count;
        return slice;
    }
}

/// <summary>Received bytes are not a valid record: too short, too long, a negative or too large length, or text that is not UTF-8.</summary>
internal sealed class JuteFormatException(string message) : FormatException(message);
