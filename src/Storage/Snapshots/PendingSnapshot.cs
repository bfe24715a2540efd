using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Snapshots;

/// <summary>A snapshot of the replica's own state that is being written. Only the snapshot thread may use it, except for <see cref="Abandon"/>.</summary>
internal sealed class PendingSnapshot(IFileSystem files, SnapshotStore store, string directory, Zxid zxid) : IDisposable
{
    /// <summary>The space to leave for the log, in bytes: a snapshot that fills the disk would stop the server.</summary>
    private const long MinFreeBytes = 32L << 20;

    /// <summary>On a small volume, only its size divided by this number is left for the log.</summary>
    private const int VolumeDivisor = 16;

    /// <summary>The number of bytes between two checks of the free space. Smaller snapshots are always written.</summary>
    private const long Interval = 4L << 20;

    private readonly string _path = Path.Combine(directory, FileNames.NewSnapshot);
    private long _unseen;
    private SnapshotFileWriter? _writer;
    private volatile bool _abandoned;

    public Zxid Zxid => zxid;

    public bool IsAbandoned => _abandoned;

    /// <summary>Whether its file is being renamed. After an error in this step it is unknown which file the next start would find.</summary>
    public bool IsPublishing { get; private set; }

    /// <summary>Abandons the snapshot. It never becomes visible, unless it already is. Thread-safe; <see cref="Dispose"/> deletes the file.</summary>
    public void Abandon() => _abandoned = true;

    /// <returns>False if the snapshot was abandoned.</returns>
    /// <exception cref="DiskFullException">Too little disk space is left.</exception>
    public bool Append(ReadOnlySpan<byte> slice)
    {
        if (_abandoned)
        {
            return false;
        }

        _unseen += slice.Length;
        if (_unseen >= Interval)
        {
            _unseen = 0;
            var min = Math.Min(MinFreeBytes, files.VolumeSize(directory) / VolumeDivisor ?? MinFreeBytes);
            if (files.FreeSpace(directory) < min)
            {
                throw new DiskFullException(
                    $"the disk of {directory} has less than {min >> 20} MB left, which the log needs");
            }
        }

        _writer ??= new SnapshotFileWriter(files, _path, zxid);
        _writer.Append(slice);
        return true;
    }

    /// <summary>Makes the snapshot durable and visible, then purges. The log must be durable up to <paramref name="end"/>.</summary>
    /// <param name="end">The last zxid whose changes the snapshot may contain.</param>
    /// <returns>False if the snapshot was abandoned.</returns>
    public bool Complete(Zxid end)
    {
        if (_abandoned)
        {
            return false;
        }

        _writer ??= new SnapshotFileWriter(files, _path, zxid);
        _writer.Finish(end);
        _writer.Dispose();
        _writer = null;
        IReadOnlyList<string> purged;
        lock (store.Gate)
        {
            // A truncation or an install abandons this snapshot before it takes the same lock. If it has done so, the check below discards the
            // snapshot. Otherwise the snapshot is published first, and the truncation or install deletes it if necessary. Either way, no snapshot
            // with changes of truncated transactions survives.
            if (_abandoned)
            {
                files.Delete(_path);
                return false;
            }

            if (store.HasBetter(zxid, end))
            {
                files.Delete(_path);
                return true;
            }

            IsPublishing = true;
            store.Publish(_path, zxid, end);
            purged = store.Purge();
        }

        foreach (var path in purged)
        {
            files.Erase(path);
        }

        return true;
    }

    public void Dispose()
    {
        if (_writer is not null)
        {
            _writer.Dispose();
            _writer = null;
            files.Delete(_path);
        }
    }
}
