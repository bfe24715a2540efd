using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text;

namespace GrainKeeper.Common.Wire;

/// <summary>
/// Reads the format of <see cref="FixedWidthWriter"/> in place. Every length is checked against its limit and the remaining bytes before it is used.
/// Formats add their own fields by extension methods.
/// </summary>
/// <param name="input">The bytes. Payloads are slices of them.</param>
/// <param name="format">The name of the format, for error messages.</param>
internal ref struct FixedWidthReader(ReadOnlyMemory<byte> input, string format)
{
    private readonly ReadOnlySpan<byte> _bytes = input.Span;
    private int _position;

    public readonly int Remaining => _bytes.Length - _position;

    public byte Byte(string field) => Take(1, field)[0];

    public bool Bool(string field) => Byte(field) switch
    {
        0 => false,
        1 => true,
        var other => throw CreateError(field, $"{other} is neither 0 nor 1"),
    };

    public int Short(string field) => BinaryPrimitives.ReadUInt16LittleEndian(Take(2, field));

    public int Int(string field) => BinaryPrimitives.ReadInt32LittleEndian(Take(4, field));

    public long Long(string field) => BinaryPrimitives.ReadInt64LittleEndian(Take(8, field));

    /// <summary>Reads bytes that follow their 32-bit length.</summary>
    public ReadOnlyMemory<byte> Bytes(string field, int max = int.MaxValue)
    {
        var length = Int(field);
        if (length < 0 || length > max)
        {
            ThrowTooLong(length, max, field);
        }

        Take(length, field);
        return input.Slice(_position - length, length);
    }

    /// <summary>Reads text that follows its 16-bit length.</summary>
    public string Text(string field, int maxBytes)
    {
        var length = Short(field);
        return length <= maxBytes ? Utf8(Take(length, field), field) : throw CreateError(field, $"{length} bytes, at most {maxBytes}");
    }

    /// <summary>The same for text that is usually known.</summary>
    /// <param name="field">The name of the field.</param>
    /// <param name="maxBytes">The limit of its length.</param>
    /// <param name="find">Returns the text of some bytes; null if they must be decoded.</param>
    public string Text(string field, int maxBytes, Func<ReadOnlySpan<byte>, string?> find)
    {
        var length = Short(field);
        var bytes = length <= maxBytes
            ? Take(length, field)
            : throw CreateError(field, $"{length} bytes, at most {maxBytes}");
        return find(bytes) ?? Utf8(bytes, field);
    }

    /// <summary>Reads text that follows its 32-bit length.</summary>
    public string LongText(string field, int maxBytes) => Utf8(Bytes(field, maxBytes).Span, field);

    public readonly void ExpectEnd()
    {
        if (Remaining != 0)
        {
            throw CreateError("end", $"{Remaining} bytes follow");
        }
    }

    public readonly FormatException CreateError(string field, string problem) => new($"{format}: {field}: {problem}");

    private readonly string Utf8(ReadOnlySpan<byte> bytes, string field)
    {
        try
        {
            return StrictUtf8.Encoding.GetString(bytes);
        }
        catch (DecoderFallbackException)
        {
            throw CreateError(field, "it is no UTF-8");
        }
    }

    // Small enough to be inlined into the method of every field, because a batch has thousands of fields.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private ReadOnlySpan<byte> Take(int length, string field)
    {
        if (length > Remaining)
        {
            ThrowCut(length, field);
        }

        var taken = _bytes.Slice(_position, length);
        _position += length;
        return taken;
    }

    [DoesNotReturn]
    private readonly void ThrowTooLong(int length, int max, string field) => throw CreateError(field, $"{length} bytes, at most {max}");

    [DoesNotReturn]
    private readonly void ThrowCut(int length, string field) => throw CreateError(field, $"{length} bytes are needed, {Remaining} are left");
}
