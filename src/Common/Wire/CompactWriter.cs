using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace GrainKeeper.Common.Wire;

/// <summary>
/// Writes the primitives of transactions, states and messages between replicas, for which a compact encoding matters. Integers have seven bits per
/// byte (LEB128), signed ones with zigzag encoding. Fields of fixed width are little-endian.
/// </summary>
internal readonly struct CompactWriter(IBufferWriter<byte> output)
{
    /// <summary>The maximum length of an encoded number.</summary>
    public const int MaxNumberBytes = 10;

    private readonly IBufferWriter<byte> _output = output;

    /// <summary>Writes a number at a position of a span, and returns the position after it.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int Unsigned(Span<byte> span, int position, ulong value)
    {
        while (value >= 0x80)
        {
            span[position++] = (byte)(value | 0x80);
            value >>= 7;
        }

        span[position] = (byte)value;
        return position + 1;
    }

    /// <inheritdoc cref="Unsigned(Span{byte}, int, ulong)"/>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int Signed(Span<byte> span, int position, long value) => Unsigned(span, position, (ulong)((value << 1) ^ (value >> 63)));

    public void Byte(byte value)
    {
        _output.GetSpan(1)[0] = value;
        _output.Advance(1);
    }

    public void Fixed64(long value)
    {
        BinaryPrimitives.WriteInt64LittleEndian(_output.GetSpan(8), value);
        _output.Advance(8);
    }

    public void Unsigned(ulong value) => _output.Advance(Unsigned(_output.GetSpan(MaxNumberBytes), 0, value));

    public void Signed(long value) => _output.Advance(Signed(_output.GetSpan(MaxNumberBytes), 0, value));

    public void Bytes(ReadOnlySpan<byte> value)
    {
        Unsigned((uint)value.Length);
        Raw(value);
    }

    /// <summary>Writes 0 for null, or the length plus 1 and the bytes.</summary>
    public void NullableBytes(ReadOnlySpan<byte> value, bool isNull)
    {
        if (isNull)
        {
            Byte(0);
            return;
        }

        Unsigned((uint)value.Length + 1UL);
        Raw(value);
    }

    public void Raw(ReadOnlySpan<byte> value) => _output.WriteAtOnce(value);

    public void Text(string value)
    {
        var length = Encoding.UTF8.GetByteCount(value);
        Unsigned((uint)length);
        _output.Advance(Encoding.UTF8.GetBytes(value, _output.GetSpan(length)));
    }
}
