using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>
/// Keeps the files of a few purged segments for reuse. Otherwise the disk would free their blocks and fill new ones with zeros, and both delay the log's flushes. Thread-safe.
/// </summary>
internal sealed class SegmentPool(IFileSystem files, StorageOptions options)
{
    /// <summary>The maximum number of files in the pool. It is enough for a small tree, where each snapshot purges up to three segments.</summary>
    private const int Capacity = 4;

    /// <summary>Files are kept only if the disk has space for this many more segments.</summary>
    private const int MinFreeSegments = 16;

    private readonly Lock _gate = new();
    private readonly Queue<string> _paths = new();
    private long _added;

    /// <summary>Takes over the file of a purged segment, unless the pool is full or the disk is low on space.</summary>
    /// <param name="path">The file. It must already have a durable temporary name, so that recovery cannot mistake it for a part of the log.</param>
    public bool TryAdd(string path)
    {
        lock (_gate)
        {
            if (_paths.Count == Capacity || !(files.FreeSpace(options.Directory) >= (long)options.SegmentBytes * MinFreeSegments))
            {
                return false;
            }

            var pooled = Path.Combine(options.Directory, FileNames.PooledSegment(++_added));
            files.Rename(path, pooled);
            _paths.Enqueue(pooled);
            return true;
        }
    }

    /// <summary>Returns the path of a file and transfers its ownership; null if the pool is empty.</summary>
    public string? Take()
    {
        lock (_gate)
        {
            // An operator may have removed temporary files to free space.
            while (_paths.TryDequeue(out var path))
            {
                if (files.FileExists(path))
                {
                    return path;
                }
            }

            return null;
        }
    }

    /// <summary>Deletes all files.</summary>
    public void Clear()
    {
        while (Take() is { } path)
        {
            files.Erase(path);
        }
    }
}
