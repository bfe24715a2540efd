using System.Buffers.Binary;
using System.Numerics;
using System.Runtime.CompilerServices;
using System.Text;

namespace GrainKeeper.Common.Wire;

/// <summary>Reads the format of <see cref="CompactWriter"/> in place. Every length is checked against the remaining bytes before it is used.</summary>
/// <remarks>The inlined methods call only static ones, so that the compiler can keep a reader in registers.</remarks>
internal ref struct CompactReader(ReadOnlySpan<byte> input)
{
    private readonly ReadOnlySpan<byte> _input = input;
    private int _position;

    public readonly int Remaining => _input.Length - _position;

    public readonly int Position => _position;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public byte Byte(string what) => (uint)_position < (uint)_input.Length ? _input[_position++] : throw Cut(what, _position);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public long Fixed64(string what)
    {
        if (Remaining < 8)
        {
            throw Cut(what, _position);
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

        (var value, _position) = UnsignedOfAnyLength(_input, position, what);
        return value;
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
        return value is >= int.MinValue and <= int.MaxValue ? (int)value : throw Exceeds32Bits(what, value, _position);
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

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> Bytes(string what) => Take(Unsigned(what), what);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public ReadOnlySpan<byte> NullableBytes(string what, out bool isNull)
    {
        var length = Unsigned(what);
        isNull = length == 0;
        return isNull ? default : Take(length - 1, what);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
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

    // Bypasses tiered compilation, because a starting server calls this method for most nodes of its snapshot.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static (ulong Value, int End) UnsignedOfAnyLength(ReadOnlySpan<byte> input, int position, string what)
    {
        const ulong HighBits = 0x8080808080808080;
        if (!BinaryPrimitives.TryReadUInt64LittleEndian(input[position..], out var word) || (word & HighBits) == HighBits)
        {
            return UnsignedByteByByte(input, position, what);
        }

        // The number ends with the first byte without the high bit. Its groups of 7 bits are joined to groups of 14, 28 and 56.
        var ends = ~word & HighBits;
        word &= (ends ^ (ends - 1)) & ~HighBits;
        word = (word & 0x007f007f007f007f) | ((word & 0x7f007f007f007f00) >> 1);
        word = (word & 0x00003fff00003fff) | ((word & 0x3fff00003fff0000) >> 2);
        word = (word & 0x000000000fffffff) | ((word & 0x0fffffff00000000) >> 4);
        return (word, position + (BitOperations.TrailingZeroCount(ends) >> 3) + 1);
    }

    private static (ulong Value, int End) UnsignedByteByByte(ReadOnlySpan<byte> input, int position, string what)
    {
        ulong value = 0;
        for (var shift = 0; shift < 64; shift += 7)
        {
            var b = position < input.Length ? input[position++] : throw Cut(what, position);
            if (shift == 63 && b > 1)
            {
                break;
            }

            value |= (ulong)(b & 0x7f) << shift;
            if (b < 0x80)
            {
                return (value, position);
            }
        }

        throw new FormatException($"{what} before offset {position} is not a 64-bit number");
    }

    private static FormatException Exceeds32Bits(string what, long value, int position) => new($"{what} {value} before offset {position} exceeds 32 bits");

    private static FormatException Cut(string what, int position) => new($"{what} is cut off at offset {position}");

    private static FormatException DoesNotFit(string what, ulong length, int position, int remaining) =>
        new($"{what} of {length} bytes at offset {position} does not fit the {remaining} bytes left");

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ReadOnlySpan<byte> Take(ulong length, string what)
    {
        if (length > (ulong)Remaining)
        {
            throw DoesNotFit(what, length, _position, Remaining);
        }

        var slice = _input.Slice(_position, (int)length);
        _position += (int)length;
        return slice;
    }
}

/// <summary>A UTF-8 encoding that throws on invalid bytes instead of replacing them.</summary>
internal static class StrictUtf8
{
    public static UTF8Encoding Encoding { get; } = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);
}
