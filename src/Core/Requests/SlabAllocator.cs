using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// Creates immutable copies of short byte strings. Many copies share one array, so that each needs no object of its own. An array remains
/// in memory as long as one of its copies is in use. Copies that are created at about the same time are released at about the same time.
/// </summary>
internal sealed class SlabAllocator
{
    private const int SlabSize = 64 * 1024;
    private const int MaxSharedSize = SlabSize / 4;
    private byte[] _slab = [];
    private int _used;

    /// <summary>
    /// Returns the content of a buffer, and clears the buffer. Long content keeps its own array; other content is copied.
    /// </summary>
    public ReadOnlyMemory<byte> Take(ByteBuffer buffer) => buffer.IsLarge ? buffer.Detach() : Copy(buffer.Written);

    public ReadOnlyMemory<byte> Copy(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length > MaxSharedSize)
        {
            var own = RetryingAllocator.AllocateBytes(bytes.Length);
            bytes.CopyTo(own);
            return own;
        }

        if (_slab.Length - _used < bytes.Length)
        {
            _slab = RetryingAllocator.AllocateBytes(SlabSize);
            _used = 0;
        }

        var copy = _slab.AsMemory(_used, bytes.Length);
        bytes.CopyTo(copy.Span);
        _used += bytes.Length;
        return copy;
    }
}
