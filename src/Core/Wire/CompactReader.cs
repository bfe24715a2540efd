using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace GrainKeeper.Core.Wire;

/// <summary>Reads the format of <see cref="CompactWriter"/> in place. Every length is checked against the remaining bytes before it is used.</summary>
internal ref struct CompactReader(ReadOnlySpan<byte> input)
{
    private readonly ReadOnlySpan<byte> _input = input;
    private int _position;

    public readonly int Remaining => _input.Length - _position;

    public readonly int Position => _position;

    public byte Byte(string what)
    {
        if (Remaining < 1)
        {
            throw Cut(what);
        }

        return _input[_position++];
    }

    public long Fixed64(string what)
    {
        if (Remaining < 8)
        {
            throw Cut(what);
        }

        var value = BinaryPrimitives.ReadInt64LittleEndian(_input[_position..]);
        _position += 8;
        return value;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ulong Unsigned(string what)
    {
        // Most numbers have one byte.
        var position = _position;
        if ((uint)position < (uint)_input.Length && _input[position] is < 0x80 and var small)
        {
            _position = position + 1;
            return small;
        }

        return UnsignedOfAnyLength(what);
    }

    public uint Unsigned32(string what)
    {
        var value = Unsigned(what);
        return value <= uint.MaxValue ? (uint)value : throw new FormatException($"{what} {value} before offset {_position} exceeds 32 bits");
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public long Signed(string what)
    {
        var value = Unsigned(what);
        return (long)(value >> 1) ^ -(long)(value & 1);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int Signed32(string what)
    {
        var value = Signed(what);
        return value is >= int.MinValue and <= int.MaxValue ? (int)value : throw Exceeds32Bits(what, value);
    }

    public int Count(int smallest, int limit, string what)
    {
        var count = Unsigned(what);
        if (count > (ulong)limit || count * (ulong)smallest > (ulong)Remaining)
        {
            throw new FormatException($"number of {what} {count} before offset {_position} exceeds {limit} or the {Remaining} bytes left");
        }

        return (int)count;
    }

    public ReadOnlySpan<byte> Bytes(string what) => Take(Unsigned(what), what);

    public ReadOnlySpan<byte> NullableBytes(string what, out bool isNull)
    {
        var length = Unsigned(what);
        isNull = length == 0;
        return isNull ? default : Take(length - 1, what);
    }

    public ReadOnlySpan<byte> Raw(int length, string what) => Take((ulong)length, what);

    public string Text(string what)
    {
        try
        {
            return StrictUtf8.Encoding.GetString(Bytes(what));
        }
        catch (DecoderFallbackException e)
        {
            throw new FormatException($"{what} before offset {_position} is not UTF-8: {e.Message}");
        }
    }

    public readonly void ExpectEnd(string what)
    {
        if (Remaining != 0)
        {
            throw new FormatException($"{Remaining} bytes are left after {what} at offset {_position}");
        }
    }

    private ulong UnsignedOfAnyLength(string what)
    {
        ulong value = 0;
        for (var shift = 0; shift < 64; shift += 7)
        {
            var b = Byte(what);
            if (shift == 63 && b > 1)
            {
                break;
            }

            value |= (ulong)(b & 0x7f) << shift;
            if (b < 0x80)
            {
                return value;
            }
        }

        throw new FormatException($"{what} before offset {_position} is not a 64-bit number");
    }

    private ReadOnlySpan<byte> Take(ulong length, string what)
    {
        if (length > (ulong)Remaining)
        {
            throw new FormatException($"{what} of {length} bytes at offset {_position} does not fit the {Remaining} bytes left");
        }

        var slice = _input.Slice(_position, (int)length);
        _position += (int)length;
        return slice;
    }

    private readonly FormatException Exceeds32Bits(string what, long value) => new($"{what} {value} before offset {_position} exceeds 32 bits");

    private readonly FormatException Cut(string what) => new($"{what} is cut off at offset {_position}");
}

/// <summary>A UTF-8 encoding that throws on invalid bytes instead of replacing them.</summary>
internal static class StrictUtf8
{
    public static UTF8Encoding Encoding { get; } = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);
}
