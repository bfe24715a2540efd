using System.Runtime.InteropServices;
using GrainKeeper.Core;
using GrainKeeper.Core.Wire;

namespace GrainKeeper.Storage.Files;

/// <summary>
/// Appends to a file with direct I/O, which bypasses the page cache. Direct I/O transfers only whole blocks from aligned memory. So the writer buffers the data, fills the last block with zeros, and writes that
/// block again with the next data, as the page cache would. Data that was not flushed may be lost when the writer is disposed.
/// </summary>
internal sealed class DirectFileWriter : IFileWriter
{
    /// <summary>A multiple of the sector sizes of common disks.</summary>
    public const int BlockSize = 4096;

    private const int MinBufferSize = 16 * BlockSize;
    private const int MaxBufferSize = 256 * BlockSize;

    private readonly IStorageFile _file;
    private Memory<byte> _buffer = AllocateAligned(MinBufferSize);
    private long _bufferOffset;
    private int _buffered;

    private DirectFileWriter(IStorageFile file, long offset)
    {
        _file = file;
        _buffered = (int)(offset % BlockSize);
        _bufferOffset = offset - _buffered;
        var block = _buffer.Span[..BlockSize];
        if (file.Read(_bufferOffset, block) < _buffered)
        {
            throw new StorageException($"cannot append to {file.Path}: it has fewer than {offset} bytes. Make sure that no other program changes the data directory");
        }

        block[_buffered..].Clear();
        file.Write(_bufferOffset, block);
    }

    /// <summary>Creates a writer that continues at an offset, and verifies that the file accepts its reads and writes.</summary>
    /// <param name="file">A file that is open for direct I/O. The writer owns it. It is closed if no writer is created.</param>
    /// <param name="offset">The offset of the first write, at most the file's length. The rest of its block is overwritten with zeros.</param>
    /// <returns>Null if the file rejects them, for example because its disk has larger sectors.</returns>
    /// <exception cref="StorageException">The disk is full or has failed.</exception>
    public static DirectFileWriter? TryCreate(IStorageFile file, long offset)
    {
        try
        {
            return new DirectFileWriter(file, offset);
        }
        catch (StorageException e) when (DiskErrorTranslator.IsInvalidArgument(e))
        {
            file.Dispose();
            return null;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        Invariant.That(offset == _bufferOffset + _buffered, $"a write at offset {offset} of {_file.Path} does not follow the previous one");
        if (data.Length > _buffer.Length - _buffered && _buffer.Length < MaxBufferSize)
        {
            var larger = AllocateAligned(MaxBufferSize);
            _buffer[.._buffered].CopyTo(larger);
            _buffer = larger;
        }

        while (!data.IsEmpty)
        {
            if (_buffered == _buffer.Length)
            {
                WriteBlocks();
            }

            var length = Math.Min(data.Length, _buffer.Length - _buffered);
            data[..length].CopyTo(_buffer.Span[_buffered..]);
            _buffered += length;
            data = data[length..];
        }
    }

    public void FlushData()
    {
        WriteBlocks();

        // The data may still be in the disk's cache.
        _file.FlushData();
    }

    public void Dispose() => _file.Dispose();

    private static Memory<byte> AllocateAligned(int size)
    {
        var array = RetryingAllocator.Allocate(() => GC.AllocateUninitializedArray<byte>(size + BlockSize, pinned: true));
        return array.AsMemory((int)(-Marshal.UnsafeAddrOfPinnedArrayElement(array, 0) & (BlockSize - 1)), size);
    }

    /// <summary>Writes the buffer, and keeps its last block if that is incomplete.</summary>
    private void WriteBlocks()
    {
        var buffer = _buffer.Span;
        var partial = _buffered % BlockSize;
        var complete = _buffered - partial;
        var end = partial == 0 ? complete : complete + BlockSize;
        buffer[_buffered..end].Clear();
        _file.Write(_bufferOffset, buffer[..end]);
        buffer.Slice(complete, partial).CopyTo(buffer);
        _bufferOffset += complete;
        _buffered = partial;
    }
}
