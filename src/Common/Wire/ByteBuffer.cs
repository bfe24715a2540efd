using System.Buffers;
using System.Buffers.Binary;

namespace GrainKeeper.Common.Wire;

/// <summary>A growing, reusable buffer. The written bytes can be copied out or truncated.</summary>
internal sealed class ByteBuffer(int capacity = ByteBuffer.InitialCapacity) : IBufferWriter<byte>
{
    private const int MaxRetainedCapacity = 256 * 1024;
    private const int InitialCapacity = 256;
    private byte[] _bytes = new byte[capacity];

    public int Length { get; private set; }

    /// <summary>The size of the array.</summary>
    public int Capacity => _bytes.Length;

    public ReadOnlySpan<byte> Written => _bytes.AsSpan(0, Length);

    /// <summary>The written bytes. They are valid until the buffer changes.</summary>
    public ReadOnlyMemory<byte> WrittenMemory => _bytes.AsMemory(0, Length);

    public void Advance(int count)
    {
        Invariant.That(count >= 0 && count <= _bytes.Length - Length);
        Length += count;
    }

    public Memory<byte> GetMemory(int sizeHint = 0)
    {
        Reserve(sizeHint);
        return _bytes.AsMemory(Length);
    }

    public Span<byte> GetSpan(int sizeHint = 0)
    {
        Reserve(sizeHint);
        return _bytes.AsSpan(Length);
    }

    /// <summary>Written bytes, for modification.</summary>
    public Span<byte> At(int offset, int length) => _bytes.AsSpan(0, Length).Slice(offset, length);

    /// <summary>Appends bytes.</summary>
    public void Append(ReadOnlySpan<byte> bytes)
    {
        bytes.CopyTo(GetSpan(bytes.Length));
        Length += bytes.Length;
    }

    /// <summary>Reserves 4 bytes for the length of a frame. Returns their position.</summary>
    public int BeginLength()
    {
        Reserve(sizeof(int));
        Length += sizeof(int);
        return Length - sizeof(int);
    }

    /// <summary>Fills in a reserved length: the number of bytes that were written after it.</summary>
    public void EndLength(int position) =>
        BinaryPrimitives.WriteInt32BigEndian(At(position, sizeof(int)), Length - position - sizeof(int));

    /// <summary>Discards everything after this length.</summary>
    public void TruncateTo(int length)
    {
        Invariant.That(length >= 0 && length <= Length);
        Length = length;
    }

    /// <summary>
    /// Whether the array is too large to be reused, and at least half full. In that case <see cref="Detach"/> is better than copying the written
    /// bytes.
    /// </summary>
    public bool IsLarge => _bytes.Length > MaxRetainedCapacity && Length >= _bytes.Length / 2;

    /// <summary>Returns the written bytes with their array, and continues with a new array.</summary>
    public ReadOnlyMemory<byte> Detach()
    {
        var written = _bytes.AsMemory(0, Length);
        _bytes = new byte[InitialCapacity];
        Length = 0;
        return written;
    }

    /// <summary>Discards all bytes, and releases a large array.</summary>
    public void Clear()
    {
        Length = 0;
        if (_bytes.Length > MaxRetainedCapacity)
        {
            _bytes = new byte[InitialCapacity];
        }
    }

    private void Reserve(int sizeHint)
    {
        var needed = Length + Math.Max(sizeHint, 1);
        if (needed > _bytes.Length)
        {
            // A large value is often followed by a few more bytes. The extra space prevents them from doubling the array. The new array is not
            // cleared: everything up to the length is overwritten, and nothing beyond the length is read.
            var larger = RetryingAllocator.AllocateBytes(Math.Max(needed + InitialCapacity, _bytes.Length * 2));
            Written.CopyTo(larger);
            _bytes = larger;
        }
    }
}

/// <summary>Extension methods for <see cref="IBufferWriter{T}"/>.</summary>
internal static class BufferWriterExtensions
{
    /// <summary>Writes bytes into one span. The standard method would write them piece by piece, and a growing buffer would grow and copy its data for each piece.</summary>
    public static void WriteAtOnce(this IBufferWriter<byte> output, ReadOnlySpan<byte> value)
    {
        value.CopyTo(output.GetSpan(value.Length));
        output.Advance(value.Length);
    }
}

/// <summary>A buffer writer that can reference long byte sequences instead of copying them.</summary>
internal interface IGatheringWriter : IBufferWriter<byte>
{
    /// <summary>Appends existing bytes without a copy.</summary>
    /// <param name="bytes">The bytes, which must not change from now on.</param>
    void AppendReference(ReadOnlyMemory<byte> bytes);
}
