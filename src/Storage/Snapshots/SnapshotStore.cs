using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage.Snapshots;

/// <summary>
/// The snapshots of a replica. Its lock serializes directory changes of the snapshot thread (publish, purge) and of the writer thread
/// (truncation, install). Appending to the log does not take the lock.
/// </summary>
/// <remarks>
/// A purge spares the files that a learner reads. A learner that still receives a snapshot starts again if its log is
/// purged.
/// </remarks>
internal sealed class SnapshotStore(
    IFileSystem files, StorageOptions options, LogCatalog catalog, SegmentPool pool, IEnumerable<SnapshotInfo> found, ILogger logger)
{
    private readonly List<SnapshotInfo> _snapshots = [.. found.OrderBy(s => s.Zxid)];
    private (SnapshotInfo? Snapshot, bool IsWhole) _checked;
    private int _count = found.Count();
    private long _written;
    private long _last = found.Select(s => s.Zxid.Value).DefaultIfEmpty(-1).Max();

    /// <summary>Held while snapshots or old segments are added or deleted.</summary>
    public Lock Gate { get; } = new();

    /// <summary>The snapshots, oldest first.</summary>
    public IReadOnlyList<SnapshotInfo> All
    {
        get
        {
            lock (Gate)
            {
                return [.. _snapshots];
            }
        }
    }

    public int Count => Volatile.Read(ref _count);

    public long Written => Volatile.Read(ref _written);

    /// <summary>The zxid of the newest snapshot; null if none exists.</summary>
    public Zxid? Last => Volatile.Read(ref _last) is >= 0 and var last ? new Zxid(last) : null;

    /// <summary>
    /// Whether a snapshot with the same zxid and an earlier <see cref="SnapshotInfo.End"/> exists. Such a snapshot is better, because fewer
    /// truncations of the log make it unusable. Called with <see cref="Gate"/> held.
    /// </summary>
    public bool HasBetter(Zxid zxid, Zxid end) => _snapshots.Exists(s => s.Zxid == zxid && s.End < end && !s.IsDamaged);

    /// <summary>Renames a finished temporary file, durably. Called with <see cref="Gate"/> held.</summary>
    public void Publish(string temporary, Zxid zxid, Zxid end)
    {
        var path = Path.Combine(options.Directory, FileNames.Snapshot(zxid));
        files.Rename(temporary, path);
        files.FlushDirectory(options.Directory);
        _snapshots.RemoveAll(s => s.Zxid == zxid);
        _snapshots.Add(new SnapshotInfo(path, zxid, end));
        _snapshots.Sort((a, b) => a.Zxid.CompareTo(b.Zxid));
        Volatile.Write(ref _written, _written + 1);
        UpdateCounters();
    }

    /// <summary>Checks that the log can be truncated. Called with <see cref="Gate"/> held.</summary>
    /// <exception cref="StorageCorruptException">No state would remain from which it can be replayed.</exception>
    public void CheckTruncation(Zxid keepUpTo)
    {
        var oldest = catalog.Oldest;
        if (oldest > keepUpTo)
        {
            throw Unusable($"cannot truncate the log after zxid {keepUpTo}: it starts after {oldest}");
        }

        if (oldest != Zxid.Zero && !_snapshots.Any(s => s.Zxid >= oldest && s.End <= keepUpTo))
        {
            throw Unusable($"cannot truncate the log after zxid {keepUpTo}: every snapshot may contain traces of later transactions");
        }
    }

    /// <summary>
    /// Prepares a truncation: durably deletes the snapshots that may contain changes of the truncated transactions.
    /// Called with <see cref="Gate"/> held.
    /// </summary>
    public void RemoveTracesAfter(Zxid keepUpTo) => Remove(s => s.End is not { } end || end > keepUpTo);

    /// <summary>Deletes snapshots, durably. Called with <see cref="Gate"/> held.</summary>
    public void Remove(Func<SnapshotInfo, bool> isUnusable)
    {
        var tainted = _snapshots.Where(isUnusable).ToArray();
        foreach (var snapshot in tainted)
        {
            files.Delete(snapshot.Path);
            _snapshots.Remove(snapshot);
        }

        if (tainted.Length > 0)
        {
            files.FlushDirectory(options.Directory);
            UpdateCounters();
        }
    }

    /// <summary>Deletes all snapshots. The caller flushes the directory. Called with <see cref="Gate"/> held.</summary>
    public void RemoveAll()
    {
        foreach (var snapshot in _snapshots)
        {
            files.Delete(snapshot.Path);
        }

        _snapshots.Clear();
        UpdateCounters();
    }

    /// <summary>
    /// Sets aside the snapshots beyond the number to retain, then the segments that only they needed: oldest first, each durably, so that a crash never
    /// leaves a gap. Called with <see cref="Gate"/> held.
    /// </summary>
    /// <returns>The files to erase after <see cref="Gate"/> is released, because that takes long.</returns>
    public IReadOnlyList<string> Purge()
    {
        // The latest snapshots may all contain changes of uncommitted transactions, so a truncation could make all of them unusable. For that case an
        // earlier snapshot is kept, or else the whole log.
        var needed = _snapshots.Count - _snapshots.FindLastIndex(s => s.End <= _snapshots[^1].Zxid);
        return PurgeTo(Math.Max(needed, options.IsWitness ? CountForWitness() : options.SnapshotsToRetain));
    }

    /// <summary>
    /// Finds the newest snapshot that no truncation can invalidate. If that snapshot can be read completely, deletes the older snapshots and the log
    /// before it. A witness deletes only its oldest snapshot and the segments that no later snapshot needs, because other servers may need its log.
    /// Called by the snapshot thread.
    /// </summary>
    /// <param name="committed">A committed zxid. No truncation of the log can remove this transaction or an earlier one.</param>
    public void PurgeSuperseded(Zxid committed)
    {
        pool.Clear();
        if (LastGoodFor(committed) is not { } last)
        {
            return;
        }

        if (last != _checked.Snapshot)
        {
            _checked = (last, IsWhole(last));
        }

        if (!_checked.IsWhole)
        {
            return;
        }

        IReadOnlyList<string> purged;
        lock (Gate)
        {
            purged = _snapshots.IndexOf(last) is >= 0 and var index ? PurgeTo(_snapshots.Count - (options.IsWitness ? Math.Min(index, 1) : index)) : [];
        }

        foreach (var path in purged)
        {
            files.Erase(path);
        }

        pool.Clear();
    }

    /// <summary>
    /// Returns how many snapshots a witness retains: enough that the log after the oldest of them has at least
    /// <see cref="StorageOptions.WitnessLogBytes"/>. The snapshots of a witness are tiny, and only mark the points at which its log may begin.
    /// </summary>
    private int CountForWitness()
    {
        var count = 1;
        while (count <= _snapshots.Count && catalog.SegmentsAfter(_snapshots[^count].Zxid).Sum(s => s.End) < options.WitnessLogBytes)
        {
            count++;
        }

        return count;
    }

    private bool IsWhole(SnapshotInfo snapshot)
    {
        try
        {
            using var reader = OpenIfExists(snapshot);
            reader?.Check();
            return reader is not null;
        }
        catch (StorageCorruptException e)
        {
            logger.LogError(e, "The disk is nearly full, but no snapshots are deleted: this one is damaged, so the next start may need earlier ones. Check the disk");
            return false;
        }
    }

    /// <summary>Opens a snapshot; null if an install has deleted it. An open file stays readable after that.</summary>
    private SnapshotFileReader? OpenIfExists(SnapshotInfo snapshot)
    {
        lock (Gate)
        {
            return _snapshots.Contains(snapshot) && files.FileExists(snapshot.Path)
                ? SnapshotFileReader.Open(files, snapshot.Path)
                : null;
        }
    }

    private SnapshotInfo? LastGoodFor(Zxid committed)
    {
        lock (Gate)
        {
            return _snapshots.FindLast(s => s.End <= committed && !s.IsDamaged);
        }
    }

    private List<string> PurgeTo(int retained)
    {
        var aside = new List<string>();
        foreach (var name in files.List(options.Directory).Where(n => n.EndsWith(FileNames.DamagedSuffix, StringComparison.Ordinal)))
        {
            aside.Add(files.SetAside(Path.Combine(options.Directory, name)));
        }

        while (_snapshots.Count > retained)
        {
            aside.Add(files.SetAside(_snapshots[0].Path));
            _snapshots.RemoveAt(0);
        }

        if (aside.Count > 0)
        {
            files.FlushDirectory(options.Directory);
            UpdateCounters();
        }

        var (snapshots, segments) = (aside.Count, 0);
        if (_snapshots.Count >= retained)
        {
            while (catalog.RemoveOldest(_snapshots[0].Zxid) is { } segment)
            {
                var path = files.SetAside(segment.Path);
                files.FlushDirectory(options.Directory);
                segments++;
                if (!files.FileExists(path) || !pool.TryAdd(path))
                {
                    aside.Add(path);
                }
            }
        }

        if (snapshots + segments > 0)
        {
            logger.LogInformation(
                "Purged {Snapshots} snapshots and {Segments} log segments; {Kept} snapshots remain", snapshots, segments, _snapshots.Count);
        }

        return aside;
    }

    private void UpdateCounters()
    {
        Volatile.Write(ref _count, _snapshots.Count);
        Volatile.Write(ref _last, _snapshots.Count == 0 ? -1 : _snapshots[^1].Zxid.Value);
    }

    private StorageCorruptException Unusable(string problem) =>
        new(options.Directory, 0, problem, "The replica copies the data from the leader");
}

/// <summary>A complete snapshot on disk.</summary>
/// <param name="Path">Its file.</param>
/// <param name="Zxid">The log is replayed after this zxid.</param>
/// <param name="End">
/// The last zxid whose changes the snapshot may contain; null if the footer is damaged. The log was durable up to this zxid before the snapshot got
/// its final name. Truncating the log to an earlier zxid makes the snapshot unusable.
/// </param>
internal sealed record SnapshotInfo(string Path, Zxid Zxid, Zxid? End)
{
    /// <summary>Whether the verification has found damage.</summary>
    public bool IsDamaged { get; set; }
}

/// <summary>
/// Atomically replaces the snapshots and the whole log by the leader's snapshot. The commit point is the renaming of the complete, durable file to
/// <c>install</c>. After a crash before that point, the old state remains. After a later crash, recovery repeats the remaining steps, which are
/// idempotent: it deletes the old files, and then gives the snapshot its final name.
/// </summary>
internal static class SnapshotInstaller
{
    public static void Commit(IFileSystem files, string directory)
    {
        files.Rename(Path.Combine(directory, FileNames.InstallTemporary), Path.Combine(directory, FileNames.Install));
        files.FlushDirectory(directory);
    }

    /// <summary>Deletes every segment and snapshot in the directory. The caller flushes the directory.</summary>
    public static void RemoveLeftovers(IFileSystem files, string directory)
    {
        foreach (var name in files.List(directory))
        {
            if (FileNames.TryParseLogSegment(name, out _)
                || FileNames.TryParseSnapshot(name, out _)
                || name.EndsWith(FileNames.DamagedSuffix, StringComparison.Ordinal))
            {
                files.Delete(Path.Combine(directory, name));
            }
        }
    }

    /// <summary>Called at startup: completes an installation that was interrupted after its commit point.</summary>
    /// <exception cref="StorageCorruptException">The file is damaged.</exception>
    public static bool FinishInterrupted(IFileSystem files, string directory, SetAsideRecords aside)
    {
        var path = Path.Combine(directory, FileNames.Install);
        if (!files.FileExists(path))
        {
            aside.CancelPending();
            return false;
        }

        // Only a valid snapshot may replace the old files.
        using (var reader = SnapshotFileReader.Open(files, path))
        {
            reader.Check();
        }

        var zxid = SnapshotFileReader.ReadInfo(files, path).Zxid;
        aside.MoveReplaced();
        RemoveLeftovers(files, directory);
        files.FlushDirectory(directory);
        files.Rename(path, Path.Combine(directory, FileNames.Snapshot(zxid)));
        files.FlushDirectory(directory);
        return true;
    }
}
