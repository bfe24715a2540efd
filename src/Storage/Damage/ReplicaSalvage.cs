using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage;

/// <summary>Finds the longest history that a damaged replica can load, for when no better copy exists.</summary>
internal static class ReplicaSalvage
{
    /// <summary>Reads all files of a replica that is not open. Changes nothing, and throws for no damage.</summary>
    public static ReplicaSummary Inspect(IFileSystem files, StorageOptions options) =>
        Describe(files, options, FindPrefix(files, options.Directory).Last);

    /// <summary>Makes the readable history a replica that opens, and sets the rest aside. May be repeated.</summary>
    /// <exception cref="StorageException">The directory is in use or has another owner, or the disk fails.</exception>
    public static void Keep(IFileSystem files, StorageOptions options, ILogger logger, bool hasWitness = false)
    {
        var directory = options.Directory;
        using var held = files.Lock(directory);
        var prefix = FindPrefix(files, directory);
        var history = Describe(files, options, prefix.Last);

        // Until the last step, a crash leaves the replica damaged.
        DamagedReplicaQuarantine.MarkDiverged(files, directory);
        var aside = new SetAsideRecords(files, directory, logger);
        var set = SetAsideRecords.PrefixOf(history.Extent);
        if (history.Extent > prefix.Last)
        {
            // A witness may supply the rest. The review of the set then decides on its alarm.
            Action<string, Zxid> note = hasWitness ? aside.NoteUnproven : aside.RaiseAlarm;
            note(set, hasWitness ? history.Extent : prefix.Last);
        }

        SetRestAside(files, directory, prefix, aside, set);
        ExtentFile.Delete(files, directory);
        files.Delete(Path.Combine(directory, FileNames.Lost));
        files.Delete(Path.Combine(directory, FileNames.Foreign));
        OriginFiles.WriteLoss(files, directory, history.Loss.Stage == LossStage.Abandoned ? default : history.Loss);
        EpochFile.Write(files, directory, FileNames.AcceptedEpoch, history.AcceptedEpoch);
        EpochFile.Write(files, directory, FileNames.CurrentEpoch, history.CurrentEpoch);
        OriginFiles.WriteId(files, directory, history.History);
        ServerIdentity.Write(files, options);
        SmallFiles.Diverged.Write(files, directory, null);
    }

    private static void SetRestAside(
        IFileSystem files, string directory, Prefix prefix, SetAsideRecords aside, string set)
    {
        foreach (var name in files.List(directory).Where(n => n != prefix.Snapshot).Reverse())
        {
            var path = Path.Combine(directory, name);
            if (prefix.Segments.TryGetValue(name, out var length))
            {
                aside.CopyEnd(set, path, prefix.Last);
                using var file = files.OpenWrite(path);
                file.SetLength(length);
                file.Flush();
            }
            else if (name == FileNames.Install || FileNames.ZxidOf(name) is not null)
            {
                files.Rename(path, Path.Combine(directory, set + name));
            }
        }
    }

    private static ReplicaSummary Describe(IFileSystem files, StorageOptions options, Zxid last)
    {
        // This throws for the directory of another server.
        _ = ServerIdentity.IsSound(files, options);
        var directory = options.Directory;
        var extent = DurableExtent.Find(files, directory);
        var id = OriginFiles.FindId(files, directory);
        var end = extent?.Last > last ? extent.Value.Last : last;
        var current = EpochFile.Find(files, directory, FileNames.CurrentEpoch) ?? extent?.Epoch ?? last.Epoch;
        var accepted = EpochFile.Find(files, directory, FileNames.AcceptedEpoch) ?? Epoch.None;
        var hasDiverged = SmallFiles.Diverged.Exists(files, directory);
        return new(options.Server, hasDiverged ? ReplicaCondition.Diverged : ReplicaCondition.Damaged)
        {
            History = id == HistoryId.None ? extent?.Id ?? id : id,
            AcceptedEpoch = Epoch.Max(accepted, Epoch.Max(current, end.Epoch)),
            CurrentEpoch = last == Zxid.Zero ? Epoch.None : current,
            LastZxid = last,
            Extent = end,
            Loss = OriginFiles.FindLoss(files, directory) ?? default,
        };
    }

    private static Prefix FindPrefix(IFileSystem files, string directory)
    {
        var names = files.DirectoryExists(directory) ? files.List(directory) : [];
        if (names.Contains(FileNames.Lost) && !names.Contains(FileNames.CurrentEpoch))
        {
            // The files are an incomplete copy from a leader.
            names = [];
        }

        var segments = names.Where(n => FileNames.TryParseLogSegment(n, out _)).ToList();
        foreach (var name in names.Where(n => FileNames.TryParseSnapshot(n, out _)).Reverse())
        {
            try
            {
                using var snapshot = SnapshotFileReader.Open(files, Path.Combine(directory, name));
                snapshot.Check();
                if (Follow(files, directory, segments, snapshot.Zxid) is var prefix && prefix.Last >= snapshot.End)
                {
                    return prefix with { Snapshot = name };
                }
            }
            catch (StorageCorruptException)
            {
                // An older snapshot may be intact.
            }
        }

        return Follow(files, directory, segments, Zxid.Zero);
    }

    /// <summary>Reads the log after a zxid, up to the first missing transaction.</summary>
    private static Prefix Follow(IFileSystem files, string directory, List<string> segments, Zxid last)
    {
        var used = new Dictionary<string, long>();
        foreach (var name in segments)
        {
            using var scanner = SalvageScanner.Open(files, Path.Combine(directory, name));
            while (scanner?.MoveNext() == true)
            {
                var zxid = scanner.Record.Header.Zxid;
                if ((zxid > last && scanner.Previous != last) || (scanner.Skipped > 0 && used.Count > 0))
                {
                    return new Prefix(null, used, last);
                }

                if (zxid > last)
                {
                    (last, used[name]) = (zxid, scanner.Record.NextOffset);
                }
            }
        }

        return new Prefix(null, used, last);
    }

    /// <summary>A snapshot, and the segments that continue it, each with its usable length.</summary>
    private sealed record Prefix(string? Snapshot, Dictionary<string, long> Segments, Zxid Last);
}
