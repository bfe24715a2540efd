using System.Diagnostics;
using GrainKeeper.Common.Wire;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>
/// Prepares the next segment's file in the background: reuses the file of a purged segment, or fills a new file with zeros. A write into existing
/// blocks changes no file system metadata, so it is faster to flush. The file is prepared in advance, because filling it when the log rolls over
/// would block all writes.
/// </summary>
internal sealed class SegmentPreallocator(IFileSystem files, StorageOptions options, SegmentPool pool) : IDisposable
{
    private const int ChunkSize = 256 * 1024;
    private const int FlushEvery = 1024 * 1024;

    /// <summary>The maximum pause between two flushed portions of the file, in ms. With longer pauses the file would be ready too late.</summary>
    private const int MaxPause = 20;

    /// <summary>
    /// A file is preallocated only if the disk has space for this many files of its size. The remaining space is reserved for the log itself.
    /// </summary>
    private const int MinFreeSegments = 3;

    private readonly Lock _gate = new();
    private readonly string _path = Path.Combine(options.Directory, FileNames.SpareSegment);
    private SpareSegment? _ready;
    private long _size;
    private bool _preparing;
    private bool _disposed;
    private bool _full;

    /// <summary>The size of the prepared file, in bytes.</summary>
    public long Size
    {
        get
        {
            lock (_gate)
            {
                return _ready is null ? 0 : _size;
            }
        }
    }

    /// <summary>Reserves the right to prepare the next file. False if one is ready or being prepared.</summary>
    public bool TryBegin()
    {
        lock (_gate)
        {
            if (_preparing || _disposed || _full || _ready is not null)
            {
                return false;
            }

            return _preparing = true;
        }
    }

    /// <summary>Prepares a file, unless the disk is low on space. Called after <see cref="TryBegin"/>, by a background thread.</summary>
    public void Prepare(int size)
    {
        if (files.FreeSpace(options.Directory) < (long)size * MinFreeSegments)
        {
            lock (_gate)
            {
                _preparing = false;
                return;
            }
        }

        IStorageFile? file = null;
        var isReused = false;
        try
        {
            if (pool.Take() is { } purged)
            {
                files.Rename(purged, _path);
                file = files.OpenWrite(_path);
                isReused = true;
                size = (int)Math.Clamp(file.Length, size, options.SegmentBytes);
            }
            else
            {
                file = files.Create(_path);
            }

            Fill(file.Length, size);

            // Sets the exact size, because direct I/O writes whole blocks and may have extended the file.
            file.SetLength(size);
            file.Flush();
        }
        catch (DiskFullException)
        {
            // The partial file is deleted, because the log needs the remaining space: the server would stop without it. Preallocation is tried again
            // later only if the system reports the free space, so that the check above can prevent another failure.
            file?.Dispose();
            files.Delete(_path);
            lock (_gate)
            {
                _preparing = false;
                _full = files.FreeSpace(options.Directory) is null;
            }

            throw;
        }
        catch
        {
            file?.Dispose();
            lock (_gate)
            {
                _preparing = false;
            }

            throw;
        }

        lock (_gate)
        {
            _preparing = false;
            if (_disposed)
            {
                file.Dispose();
            }
            else
            {
                (_ready, _size) = (new SpareSegment(file, isReused), size);
            }
        }
    }

    /// <summary>Returns the prepared file and transfers its ownership; null if none is ready.</summary>
    public SpareSegment? Take()
    {
        lock (_gate)
        {
            var spare = _ready;
            _ready = null;
            return spare;
        }
    }

    /// <summary>Closes the file. The next start deletes it.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            _disposed = true;
            _ready?.File.Dispose();
            _ready = null;
        }
    }

    private void Fill(long start, int size)
    {
        if (start >= size)
        {
            return;
        }

        using var writer = options.DirectIo ? files.OpenDirect(_path, start) : files.OpenWrite(_path);
        var zeros = RetryingAllocator.Allocate(() => new byte[Math.Min(ChunkSize, size)]);
        var began = Stopwatch.GetTimestamp();
        for (var offset = start; offset < size && !_disposed; offset += zeros.Length)
        {
            writer.Write(offset, zeros.AsSpan(0, (int)Math.Min(zeros.Length, size - offset)));

            // The log's own flushes have to wait for these writes. So the zeros are flushed in small portions, each followed by a pause as long as
            // the portion took.
            if ((offset - start + zeros.Length) % FlushEvery == 0)
            {
                writer.FlushData();
                Thread.Sleep((int)Math.Min(MaxPause, Stopwatch.GetElapsedTime(began).TotalMilliseconds));
                began = Stopwatch.GetTimestamp();
            }
        }

        writer.FlushData();
    }
}

/// <summary>The prepared file of the next segment.</summary>
/// <param name="File">The open file.</param>
/// <param name="IsReused">Whether it contains the records of a purged segment instead of zeros.</param>
internal sealed record SpareSegment(IStorageFile File, bool IsReused);
