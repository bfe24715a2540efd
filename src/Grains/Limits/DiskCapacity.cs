using GrainKeeper.Core.Requests;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Limits;

/// <summary>Computes how much more disk space the trees of a server may use. Thread-safe.</summary>
/// <remarks>
/// The limit for data is (free space + the trees' files - reserve) / 4. The reserve is four log segments, or a quarter
/// of a small disk. A file system that reports no size, such as ramfs, sets no limit. With only 16 MB and the
/// preallocated log left, a server refuses all changes except deletes.
/// <para>Disk space is low below twice the size of the trees and eight segments. Whatever snapCount and
/// autopurge.snapRetainCount specify, the server then keeps only the newest snapshot, once it is verified and no TRUNC
/// can reach it. A snapshot begins when the log exceeds half of the tree, and is aborted if it would leave less than 32
/// MB for the log. Writes that outrun this wait for at most transactions.maxLockWait. The file ballast.tmp reserves
/// space for an epoch file, because an election on full disks would otherwise end the servers.</para>
/// </remarks>
/// <param name="limits">The server's limits.</param>
internal sealed class DiskCapacity(ServerLimits limits)
{
    /// <summary>Milliseconds for which the smallest preallocated log space that any tree has reported is remembered.</summary>
    private const int Lifetime = 3_000;

    private const int ChecksUntilFull = 64;

    /// <summary>No early snapshot is taken for a log of this many bytes or fewer.</summary>
    private const long MinLogOfSnapshot = 256 * 1024;

    private readonly Lock _gate = new();
    private long _trees;
    private long _written;
    private long _writtenThen;
    private long _logSpace;
    private long _prepared;
    private long _preparedUntil;
    private DiskUsage? _last;

    /// <summary>If at least this many bytes are free, the files of the trees need not be measured.</summary>
    public long AmpleFreeBytes
    {
        get
        {
            lock (_gate)
            {
                return limits.GetAmpleDisk(_trees);
            }
        }
    }

    /// <summary>The bytes that the trees may not take.</summary>
    public long Reserve
    {
        get
        {
            lock (_gate)
            {
                return limits.GetDiskReserve(_last is { } disk ? SizeOf(disk) : long.MaxValue);
            }
        }
    }

    /// <summary>Whether the free space is low enough to be reported to the other servers.</summary>
    public bool IsLow
    {
        get
        {
            lock (_gate)
            {
                return _last is { } disk && disk.Free < AmpleFreeBytes;
            }
        }
    }

    /// <summary>Whether superseded files must be deleted and snapshots must be taken early.</summary>
    public bool IsShort
    {
        get
        {
            lock (_gate)
            {
                return _last is { } disk
                    && FreeNow(disk) < (2 * _trees) + (2 * limits.GetDiskReserve(SizeOf(disk)));
            }
        }
    }

    /// <summary>The bytes by which the data may still grow; negative if the trees are already too large.</summary>
    public AvailableCapacity Available
    {
        get
        {
            lock (_gate)
            {
                if (_last is not { } disk)
                {
                    return AvailableCapacity.Unlimited;
                }

                // Ephemeral nodes are deleted again, so they may use the space that is left for the log even if the trees are already too large.
                var log = _logSpace - (_written - _writtenThen);
                return new AvailableCapacity((SizeOf(disk) - limits.GetDiskReserve(SizeOf(disk))) / ServerLimits.DiskCopies - _trees, log / ServerLimits.DiskCopies, log);
            }
        }
    }

    /// <summary>
    /// The growth of a log in bytes after which its files must be checked. A second is too long for that, because
    /// clients can fill a small disk within it.
    /// </summary>
    public long CheckInterval
    {
        get
        {
            lock (_gate)
            {
                return _last is { } disk ? Math.Max(MinLogOfSnapshot, disk.Free / ChecksUntilFull) : MinLogOfSnapshot;
            }
        }
    }

    /// <summary>Bytes written to the logs since the start.</summary>
    public long LoggedBytes
    {
        get
        {
            lock (_gate)
            {
                return _written;
            }
        }
    }

    /// <summary>Records the number of bytes by which a tree has grown or shrunk.</summary>
    public void AddTreeBytes(long bytes)
    {
        lock (_gate)
        {
            _trees += bytes;
        }
    }

    /// <summary>Records the growth of a tree's log. Called for each tree once a second, even if the log has not grown.</summary>
    /// <param name="bytes">The growth.</param>
    /// <param name="prepared">Preallocated bytes, which the log can take even if the disk is full.</param>
    /// <param name="now">Monotonic ms.</param>
    public void AddLoggedBytes(long bytes, long prepared, long now)
    {
        lock (_gate)
        {
            _written += bytes;
            if (prepared <= _prepared || now >= _preparedUntil)
            {
                (_prepared, _preparedUntil) = (prepared, now + Lifetime);
            }
        }
    }

    /// <summary>Sets the space on the disk.</summary>
    /// <param name="reading">Null if the system does not report it.</param>
    public void Update(DiskUsage? reading)
    {
        lock (_gate)
        {
            _last = reading;
            _logSpace = reading is { } disk ? disk.Free + _prepared - ServerLimits.GetLogReserve(SizeOf(disk)) : 0;
            _writtenThen = _written;
        }
    }

    /// <summary>Whether a snapshot of a tree should begin now: its log is large, and the disk has space for a snapshot.</summary>
    /// <param name="tree">Bytes of the tree.</param>
    /// <param name="log">Bytes of its log.</param>
    public bool ShouldSnapshot(long tree, long log)
    {
        lock (_gate)
        {
            if (_last is not { } disk)
            {
                return false;
            }

            // The logs of many trees can fill the disk although none of them is large.
            var reserve = limits.GetDiskReserve(SizeOf(disk));
            var large = FreeNow(disk) < reserve ? MinLogOfSnapshot : reserve / 4;
            return log > Math.Max(tree / 2, large) && disk.Free > tree + (tree / 4);
        }
    }

    private static long SizeOf(DiskUsage disk) => disk.Free + disk.UsedByTrees;

    private long FreeNow(DiskUsage disk) => disk.Free - (_written - _writtenThen);
}

/// <summary>The space on a disk.</summary>
/// <param name="Free">Bytes that the server may still write.</param>
/// <param name="UsedByTrees">Bytes of the trees' files; 0 if they were not measured because enough is free.</param>
internal readonly record struct DiskUsage(long Free, long UsedByTrees)
{
    /// <summary>Measures the disk.</summary>
    /// <param name="directory">The directory of the trees.</param>
    /// <param name="ample">If at least this many bytes are free, the files are not measured.</param>
    /// <returns>Null if the system does not report the free space.</returns>
    public static DiskUsage? Measure(string directory, long ample)
    {
        if (DiskFileSystem.Instance.FreeSpace(directory) is not { } free)
        {
            return null;
        }

        if (free >= ample)
        {
            return new DiskUsage(free, 0);
        }

        // The free space is read again: files that are purged in between would be missing from both numbers.
        var used = Sum(directory);
        return new DiskUsage(DiskFileSystem.Instance.FreeSpace(directory) ?? free, used);
    }

    private static long Sum(string directory)
    {
        try
        {
            // Names of deleted trees begin with a dot. Their files remain until an administrator removes them.
            return new DirectoryInfo(directory).EnumerateDirectories().Where(d => !d.Name.StartsWith('.')).Sum(d => d.EnumerateFiles().Sum(Length));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // A tree was deleted during the measurement. Returning 0 underestimates the capacity until the next
            // measurement, which is safer than overestimating it.
            return 0;
        }
    }

    private static long Length(FileInfo file)
    {
        try
        {
            return file.Length;
        }
        catch (FileNotFoundException)
        {
            return 0;
        }
    }
}
