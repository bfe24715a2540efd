using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage;

/// <summary>
/// Reads the files of an open replica, and repairs damage from memory: it writes small files again, and deletes a
/// damaged segment or snapshot when a later snapshot has replaced it. For one thread, beside those that write.
/// </summary>
/// <remarks>
/// A damaged segment is deleted together with all older files. A directory that has lost both "server" and
/// "acceptedEpoch" is only reported, because its volume may be unmounted.
/// </remarks>
internal sealed class ReplicaVerifier(IFileSystem files, StorageOptions options, StorageEngine engine, ILogger logger)
{
    /// <summary>The size of a read, and the least that a file counts toward the rate.</summary>
    public const int ReadSize = 64 * 1024;

    private readonly HashSet<LogSegment> _segments = [];
    private int _found;
    private bool _wasEmptied;

    /// <summary>The number of damaged files that were found. Thread-safe.</summary>
    public int Found => Volatile.Read(ref _found);

    /// <summary>Whether a damaged segment or snapshot remains.</summary>
    public bool NeedsRepair => _segments.Count > 0 || engine.Snapshots.All.Any(s => s.IsDamaged);

    /// <summary>
    /// Whether the whole directory was deleted or unmounted. Nothing is written then: its lock is lost, and the
    /// operator may put the files back.
    /// </summary>
    public bool IsEmptied =>
        !files.FileExists(Path.Combine(options.Directory, FileNames.Identity))
        && !files.FileExists(Path.Combine(options.Directory, FileNames.AcceptedEpoch));

    /// <summary>Reads every file once.</summary>
    /// <param name="pace">Receives the number of bytes read, and waits to limit the rate.</param>
    public void Verify(Action<long> pace)
    {
        pace(ReadSize);
        if (IsEmptied && !_wasEmptied && !engine.IsClosed)
        {
            logger.LogCritical("The files in {Directory} were deleted: restart this server", options.Directory);
            Interlocked.Increment(ref _found);
        }

        _wasEmptied = IsEmptied;
        if (_wasEmptied)
        {
            return;
        }

        engine.RepairSmallFiles(name => Report(Path.Combine(options.Directory, name), "its content is wrong"));

        // The newest files come first, because a start needs them.
        var segments = engine.Log.Catalog.All;
        foreach (var part in segments.Reverse().Where(s => !_segments.Contains(s.Segment)))
        {
            var (segment, isClosed) = (part.Segment, part != segments[^1]);
            if (IsDamaged(segment.Path, () => Read(part, isClosed, pace), () => !IsRemoved(segment)))
            {
                _segments.Add(segment);
            }
        }

        foreach (var snapshot in engine.Snapshots.All.Reverse())
        {
            _ = IsIntact(snapshot, pace);
        }
    }

    /// <summary>Deletes the damaged files, if an intact snapshot replaces them.</summary>
    /// <param name="committed">A committed zxid.</param>
    /// <returns>Whether the replica must write a snapshot first.</returns>
    public bool Repair(Zxid committed)
    {
        _segments.RemoveWhere(IsRemoved);
        if (!NeedsRepair || IsEmptied || !_segments.All(engine.TryClose))
        {
            return false;
        }

        var snapshots = engine.Snapshots.All;
        var newest = _segments.MaxBy(s => s.Header.Sequence);
        var needed = snapshots.Where(s => s.IsDamaged).Select(s => s.Zxid).Append(newest?.Last ?? Zxid.Zero).Max();
        var later = snapshots.Where(s => !s.IsDamaged && s.Zxid >= needed).ToList();
        if (later.Find(s => s.End <= committed) is { } snapshot && IsIntact(snapshot, static _ => { })
            && engine.TryRemoveDamaged(newest, snapshot))
        {
            _segments.Clear();
            logger.LogWarning("The damaged files are replaced by {Snapshot}", snapshot.Path);
        }

        return later.TrueForAll(s => s.IsDamaged);
    }

    private bool IsRemoved(LogSegment segment) => !engine.Log.Catalog.All.Any(s => s.Segment == segment);

    private bool IsIntact(SnapshotInfo snapshot, Action<long> pace)
    {
        snapshot.IsDamaged = snapshot.IsDamaged || IsDamaged(snapshot.Path, ReadAll, IsInUse);
        return !snapshot.IsDamaged;

        bool IsInUse() => engine.Snapshots.All.Any(s => ReferenceEquals(s, snapshot));

        void ReadAll()
        {
            pace(ReadSize);
            using var reader = SnapshotFileReader.Open(files, snapshot.Path);
            while (reader.TryReadSlice(out var slice) && !engine.IsClosed)
            {
                pace(slice.Length);
            }
        }
    }

    private bool IsDamaged(string path, Action read, Func<bool> isInUse)
    {
        // The second attempt excludes a read that has overlapped with a direct write.
        for (var attempt = 1; !engine.IsClosed && isInUse(); attempt++)
        {
            try
            {
                files.DropFromCache(path);
                read();
                return false;
            }
            catch (StorageException e) when (e is StorageCorruptException || !files.FileExists(path))
            {
                if (attempt > 1 && !engine.IsClosed && isInUse())
                {
                    Report(path, e is StorageCorruptException c ? $"{c.What} (offset {c.Offset})" : "it is missing");
                    return true;
                }
            }
        }

        return false;
    }

    private void Read(LeasedSegment part, bool isClosed, Action<long> pace)
    {
        pace(ReadSize);
        var (path, header) = (part.Segment.Path, LogSegmentHeader.Read(files, part.Segment.Path));
        using var file = files.OpenRead(path);
        var scanner = new RecordScanner(
            file, part.Segment.Header.Salt, LogFormat.HeaderSize, part.End, header.After, ReadSize);
        for (var paced = 0L; scanner.MoveNext() && !engine.IsClosed;)
        {
            if (scanner.NextOffset - paced >= ReadSize)
            {
                pace(scanner.NextOffset - paced);
                paced = scanner.NextOffset;
            }
        }

        LogReader.ThrowIfShort(part, scanner);
        var end = scanner.NextOffset;
        if (isClosed ? TailInspector.LastNonZero(file, end, file.Length) != end : IsBeforeNextWrite(part, end))
        {
            throw new StorageCorruptException(path, end, "its end is invalid", StorageCorruptException.TakeFromLeader);
        }

        files.DropFromCache(path);
    }

    // A lost mark at the end would leave a hole before the next record.
    private bool IsBeforeNextWrite(LeasedSegment part, long end) => end < part.End && engine.Log.IsActive(part.Segment);

    private void Report(string path, string problem)
    {
        Interlocked.Increment(ref _found);
        logger.LogError("{File} is damaged: {Problem}. It is repaired from memory. Check the disk", path, problem);
    }
}
