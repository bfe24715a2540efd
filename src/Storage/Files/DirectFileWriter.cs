using System.Runtime.InteropServices;
using GrainKeeper.Common;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Storage.Files;

/// <summary>
/// Appends to a file with direct I/O, which bypasses the page cache. Direct I/O transfers only whole blocks from aligned memory. So the writer buffers the data, fills the last block with zeros, and writes that
/// block again with the next data, as the page cache would. Data that was not flushed may be lost when the writer is disposed.
/// </summary>
/// <remarks>
/// Direct I/O saves processor time, and no write waits for an evicted page. The price is that restarts and late
/// learners read the log from the disk. A file system without direct I/O uses the page cache, with the same files.
/// </remarks>
internal sealed class DirectFileWriter : IFileWriter
{
    /// <summary>A multiple of the sector sizes of common disks.</summary>
    public const int BlockSize = 4096;

    private const int BufferSize = 256 * BlockSize;

    private readonly IStorageFile _file;
    private readonly AlignedBuffer _buffer = new();
    private long _bufferOffset;
    private int _buffered;

    private DirectFileWriter(IStorageFile file, long offset)
    {
        _file = file;
        _buffered = (int)(offset % BlockSize);
        _bufferOffset = offset - _buffered;
    }

    /// <summary>Creates a writer that continues at an offset, and verifies that the file accepts its reads and writes.</summary>
    /// <param name="file">A file that is open for direct I/O. The writer owns it. It is closed if no writer is created.</param>
    /// <param name="offset">The offset of the first write, at most the file's length. The rest of its block is overwritten with zeros.</param>
    /// <returns>Null if the file rejects the writer's reads or writes, for example because its disk has larger sectors.</returns>
    /// <exception cref="StorageException">The disk is full or has failed.</exception>
    public static DirectFileWriter? TryCreate(IStorageFile file, long offset)
    {
        var writer = new DirectFileWriter(file, offset);
        try
        {
            writer.RewriteFirstBlock();
            return writer;
        }
        catch (StorageException e) when (DiskErrorTranslator.IsInvalidArgument(e))
        {
            writer.Dispose();
            return null;
        }
        catch
        {
            writer.Dispose();
            throw;
        }
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        Invariant.That(offset == _bufferOffset + _buffered, $"a write at offset {offset} of {_file.Path} does not follow the previous one");
        while (!data.IsEmpty)
        {
            if (_buffered == BufferSize)
            {
                WriteBlocks();
            }

            var length = Math.Min(data.Length, BufferSize - _buffered);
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

    public void Dispose()
    {
        _file.Dispose();
        _buffer.Dispose();
    }

    private void RewriteFirstBlock()
    {
        var block = _buffer.Span[..BlockSize];
        if (_file.Read(_bufferOffset, block) < _buffered)
        {
            throw new StorageException($"cannot append to {_file.Path}: it has fewer than {_bufferOffset + _buffered} bytes. Make sure that no other program changes the data directory");
        }

        block[_buffered..].Clear();
        _file.Write(_bufferOffset, block);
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

    /// <summary>The write buffer. It is native memory, because a pinned array for each log segment doubled the number of full garbage collections.</summary>
    private sealed unsafe class AlignedBuffer : SafeHandleZeroOrMinusOneIsInvalid
    {
        public AlignedBuffer()
            : base(ownsHandle: true) => SetHandle((nint)NativeMemory.AlignedAlloc(BufferSize, BlockSize));

        public Span<byte> Span => IsClosed ? throw new ObjectDisposedException(nameof(DirectFileWriter)) : new((void*)handle, BufferSize);

        protected override bool ReleaseHandle()
        {
            NativeMemory.AlignedFree((void*)handle);
            return true;
        }
    }
}
