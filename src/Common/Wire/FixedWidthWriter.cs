using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;

namespace GrainKeeper.Common.Wire;

/// <summary>
/// Writes the primitives of messages between servers and of atomic commit records: little-endian integers of fixed width, and bytes with a length
/// prefix. The writer fills large spans of the output, so the output is complete only after <see cref="Flush"/>. Formats add their own fields by
/// extension methods.
/// </summary>
internal ref struct FixedWidthWriter(IBufferWriter<byte> output)
{
    /// <summary>The minimum size of a payload that is not copied if the output can reference it.</summary>
    private const int LongPayload = 32 * 1024;

    /// <summary>The default size of a requested span, which is enough for most messages.</summary>
    private const int DefaultSpanSize = 64;

    private readonly IGatheringWriter? _gathering = output as IGatheringWriter;
    private Span<byte> _span;
    private int _position;

    /// <summary>Requests the space for all following data at once. Otherwise a growing buffer would grow and copy its data for each piece.</summary>
    [MethodImpl(MethodImplOptions.NoInlining)]
    public void Reserve(int bytes)
    {
        if (_position > 0)
        {
            Flush();
        }

        _span = output.GetSpan(Math.Max(bytes, DefaultSpanSize));
    }

    /// <summary>The number of bytes of a payload that would be copied.</summary>
    public readonly int CopiedLength(ReadOnlyMemory<byte> payload) => _gathering is not null && payload.Length >= LongPayload ? 0 : payload.Length;

    public void Byte(int value) => Take(1)[0] = checked((byte)value);

    public void Bool(bool value) => Byte(value ? 1 : 0);

    public void Short(int value) => BinaryPrimitives.WriteUInt16LittleEndian(Take(2), checked((ushort)value));

    public void Int(int value) => BinaryPrimitives.WriteInt32LittleEndian(Take(4), value);

    public void Long(long value) => BinaryPrimitives.WriteInt64LittleEndian(Take(8), value);

    /// <summary>Writes bytes after their 32-bit length.</summary>
    public void Bytes(ReadOnlySpan<byte> value)
    {
        Int(value.Length);
        value.CopyTo(Take(value.Length));
    }

    /// <summary>
    /// Writes immutable bytes after their 32-bit length. If the output is an <see cref="IGatheringWriter"/>, a long payload is referenced instead of
    /// copied.
    /// </summary>
    public void Payload(ReadOnlyMemory<byte> value)
    {
        if (value.Length == 0 || CopiedLength(value) > 0)
        {
            Bytes(value.Span);
            return;
        }

        Int(value.Length);
        Flush();
        _gathering!.AppendReference(value);
    }

    /// <summary>Writes a short text after its 16-bit length.</summary>
    public void Text(string value)
    {
        var length = Encoding.UTF8.GetByteCount(value);
        Short(length);
        Encoding.UTF8.GetBytes(value, Take(length));
    }

    /// <summary>Passes the written bytes to the output.</summary>
    public void Flush()
    {
        output.Advance(_position);
        _position = 0;
        _span = default;
    }

    // Small enough to be inlined into the method of every field, because a batch has thousands of fields.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Span<byte> Take(int length)
    {
        if (_span.Length - _position < length)
        {
            Reserve(length);
        }

        var taken = _span.Slice(_position, length);
        _position += length;
        return taken;
    }
}
