using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// The epoch in which a tree continues after it may have lost committed transactions. It exceeds the epochs of the lost
/// history, and its distance from the last transaction shows every leader that a loss must be stored.
/// </summary>
public static class RestoreEpoch
{
    /// <summary>The end of a migration skips about a million epochs in the root tree, and loses nothing.</summary>
    private const int ShortestMigration = 990_000;

    /// <summary>The elections that may fail before a leader has stored the loss.</summary>
    private const int ElectionsAfterLoss = 1_000;

    /// <summary>The first distance above those of a migration and the elections during it.</summary>
    private const int BeyondMigration = 1_100_000;

    /// <summary>A distance that no migration or pair explains. Version 0.4.0 skips it in every restore.</summary>
    private const int Unmistakable = 1 << 21;

    /// <summary>Returns the lowest epoch for the next leader.</summary>
    /// <param name="state">The state that remains.</param>
    /// <param name="isRoot">Whether it is that of the root tree.</param>
    /// <param name="last">The epoch of the last transaction that remains.</param>
    /// <param name="accepted">The highest epoch that a server is known to have accepted.</param>
    /// <param name="time">The wall-clock time in ms.</param>
    /// <param name="lost">The highest epoch that the lost history is known to have had.</param>
    /// <returns><see cref="Epoch.None"/> for a standby, and for a pair that has no epochs left.</returns>
    public static Epoch Find(
        ReplicaState state, bool isRoot, Epoch last, Epoch accepted, long time, Epoch lost = default)
    {
        if (state.Standby is { } record)
        {
            return record.EpochAfterRestore(last);
        }

        // A participant's transaction has the epoch of its coordinator's tree, which may be far ahead of this one.
        var start = Epoch.Max(last, EpochFloor.Read(state.Tree));
        var ofRoles = state.TransactionRecordTable.Unsettled.Select(r => r.Key.Id.Incarnation).DefaultIfEmpty().Max();
        var known = Math.Max(Epoch.Max(start, lost).Value, Math.Clamp(ofRoles, 0, EpochFloor.Max));

        // The other trees follow the root tree's lineage. Their own ages would set their epochs far apart.
        var ofAge = isRoot ? EpochFloor.EpochsOfAge((time - state.FindLastChange()) / 1_000.0) : 0;
        var first = new Epoch((int)Math.Min(known + ofAge, int.MaxValue));
        var later = Epoch.Max(accepted, Lineage.EpochAfterRestore(first, time));
        return isRoot && later.Value - start.Value is >= ShortestMigration - ElectionsAfterLoss and < BeyondMigration
            ? new Epoch((int)Math.Min((long)start.Value + BeyondMigration, int.MaxValue - 1))
            : later;
    }

    /// <summary>Whether a leader's epoch follows from <see cref="Find"/> outside a pair.</summary>
    internal static bool IsShownBy(Epoch current, ReplicaState state, bool isRoot)
    {
        var distance = current.Value - Epoch.Max(state.LastApplied.Epoch, EpochFloor.Read(state.Tree)).Value;
        return distance >= Unmistakable
            || (distance >= Lineage.EpochsOfRestore && state.Standby is null
                && !(isRoot && distance is >= ShortestMigration and < BeyondMigration));
    }
}
