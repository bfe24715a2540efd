using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Simulation.Disk;

/// <summary>
/// Models files that are removed, truncated, zeroed or changed. Storage detects each of these faults at the start, so
/// they differ only in what remains readable.
/// </summary>
internal static class FileFaults
{
    /// <summary>Returns what can be read of a disk after a fault of some kind of file.</summary>
    public static DiskImage Damage(DiskImage intact, SimRandom random)
    {
        var image = intact.Copy();
        switch (random.Below(5))
        {
            case 0 or 1:
                // The end of the log is missing.
                image.TruncatePartly(image.LastSnapshot, random.Between(1, 40));
                break;
            case 2:
                // All log files are missing.
                image.Truncate(image.LastSnapshot);
                break;
            case 3 when image.LogStart != Zxid.Zero:
                // No snapshot is readable, so the log is useless.
                image.Empty();
                image.HistoryId = intact.HistoryId;
                break;
            default:
                // A small file is unreadable.
                break;
        }

        // A snapshot is fuzzy: it is usable only with the log up to its end. Otherwise an older one must do.
        while (!IsExact(image))
        {
            image = WithoutLastSnapshot(image);
        }

        return image;
    }

    /// <summary>
    /// Damages files that others can replace: the newest snapshot, or all that it includes. The replica stays complete.
    /// </summary>
    public static void DamageRedundant(DiskImage image, SimRandom random)
    {
        if (image is not { Lost: null, Snapshots: [.., var newest] })
        {
            return;
        }

        if (random.Chance(0.5))
        {
            var later = image.Read(newest.Zxid, image.Last, int.MaxValue)!.ToList();
            image.Install(newest);
            later.ForEach(image.Append);
        }
        else if (WithoutLastSnapshot(image) is var older && older.Last == image.Last)
        {
            image.Restore(older);
        }
    }

    /// <summary>Returns what a server reports about damaged files.</summary>
    public static ReplicaSummary Summarize(ServerId server, DiskImage readable) => new(server, ReplicaCondition.Damaged)
    {
        History = readable.HistoryId,
        AcceptedEpoch = readable.AcceptedEpoch,
        CurrentEpoch = readable.Last == Zxid.Zero ? Epoch.None : readable.CurrentEpoch,
        LastZxid = readable.Last,
    };

    private static bool IsExact(DiskImage image)
    {
        var state = new ReplicaState();
        DiskImageRecovery.Load(image, state.BeginRestore, state.Replay);
        return state.Tree.IsExact;
    }

    private static DiskImage WithoutLastSnapshot(DiskImage image)
    {
        var older = image.Copy();
        older.Empty();
        older.HistoryId = image.HistoryId;
        if (image.Snapshots is [.., var previous, _])
        {
            older.Install(previous);
        }

        if (older.LogStart >= image.LogStart)
        {
            image.Log.Where(t => t.Zxid > older.LogStart).ToList().ForEach(older.Append);
        }

        return older;
    }
}
