using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Storage;

/// <summary>
/// Quarantines the data of a damaged replica, which may have lost writes that it acknowledged. The replica's files are renamed, and the file
/// <c>lost</c> marks its history as lost. The mark remains until the replica writes <c>currentEpoch</c> again, which it does only when the whole
/// history of that epoch is on disk. Recovery never treats a directory without a valid <c>currentEpoch</c> as complete. So a crash at any point
/// leaves the directory damaged, marked as lost, or complete.
/// </summary>
/// <remarks>
/// A witness does not keep its damaged log, unless "gk recover" sets it aside.
/// </remarks>
internal static class DamagedReplicaQuarantine
{
    /// <summary>The maximum number of sets. A further one replaces the last, unless that has an alarm.</summary>
    public const int MostSets = 3;

    private const string SetPrefix = "damaged-";
    private const string LostMark = "\n";
    private const string EmptiedMark = " emptied\n";

    /// <summary>Returns the last epoch that a damaged replica has promised (its acceptedEpoch), if the files in its directory prove it.</summary>
    /// <returns>Null if the epoch file is missing or damaged, or if other files show that it cannot be trusted.</returns>
    public static Epoch? FindPromisedEpoch(StorageOptions options) =>
        FindPromisedEpoch(DiskFileSystem.Instance, options);

    internal static Epoch? FindPromisedEpoch(IFileSystem files, StorageOptions options)
    {
        var directory = options.Directory;
        if (!ServerIdentity.IsSound(files, options) || IsEmptied(files, directory))
        {
            return null;
        }

        // A faulty disk may return an old version of the epoch file with a valid checksum. A log segment or snapshot of
        // a later epoch reveals that.
        var accepted = EpochFile.Find(files, directory, FileNames.AcceptedEpoch);
        var isOutdated = files.List(directory).Any(name => FileNames.ZxidOf(name)?.Epoch > accepted)
            || EpochFile.Find(files, directory, FileNames.CurrentEpoch) > accepted;
        return isOutdated ? null : accepted;
    }

    /// <summary>Moves the damaged files aside and marks the history as lost.</summary>
    /// <param name="options">The replica, which must not be open.</param>
    /// <param name="promised">An upper bound of the promised epochs, used if the directory does not contain the exact one.</param>
    /// <param name="logger">Receives messages for the operator.</param>
    /// <exception cref="StorageException">It is in use, of another owner or full; or the disk fails.</exception>
    public static void SetAside(StorageOptions options, Epoch promised, ILogger logger)
    {
        options.Validate();
        using var held = DiskFileSystem.Instance.Lock(options.Directory);
        SetAside(DiskFileSystem.Instance, options, promised, logger);
    }

    /// <summary>The same, under the caller's lock. If the operator orders it, the files may be the last copy.</summary>
    internal static void SetAside(
        IFileSystem files, StorageOptions options, Epoch promised, ILogger logger, bool isOrdered = false)
    {
        var directory = options.Directory;
        if (FindPromisedEpoch(files, options) is null)
        {
            // The epoch is written first. The names of the log and snapshot files may be the only proof that the old
            // epoch file is outdated, and they are removed below.
            EpochFile.Write(files, directory, FileNames.AcceptedEpoch, promised);
        }

        if (SmallFiles.Lost.Read(files, directory) != LostMark)
        {
            // A witness has only the end of the log, from which nothing can be restored, and its disk may have no space
            // for a second log.
            MoveHistory(files, directory, logger, deletes: options.IsWitness && !isOrdered);
        }

        if (isOrdered || OriginFiles.FindLoss(files, directory) is null)
        {
            OriginFiles.WriteLoss(files, directory, default);
        }

        // The identity file is written last, because its absence may be the only sign that the history is incomplete.
        if (!ServerIdentity.IsSound(files, options))
        {
            ServerIdentity.Write(files, options);
        }
    }

    /// <summary>
    /// Moves the files aside and restarts the replica as a new one, which votes immediately. Writes that only this replica and permanently removed servers have acknowledged are lost.
    /// </summary>
    /// <param name="directory">The replica's directory, which must not be open.</param>
    /// <param name="state">An empty state. The replica is loaded into it to check whether it is damaged at all.</param>
    /// <param name="logger">Receives messages for the operator.</param>
    /// <exception cref="StorageException">The replica is not damaged; or the directory is in use, or holds too many quarantined sets; or the disk fails.</exception>
    public static void AcceptLoss(string directory, IRecoveryTarget state, ILogger logger) =>
        AcceptLoss(DiskFileSystem.Instance, directory, state, logger);

    internal static void AcceptLoss(IFileSystem files, string directory, IRecoveryTarget state, ILogger logger)
    {
        using var held = files.Lock(directory);
        var options = ServerIdentity.Read(files, directory)
            ?? throw new WrongDirectoryException(
                $"{directory} has no valid identity: restore its file '{FileNames.Identity}', or stop the server and "
                    + "move the directory away",
                isDamaged: true);
        var intact = LoadIfIntact(files, options, state, logger);
        if (intact is null)
        {
            SetAside(files, options, Epoch.None, logger);
            OriginFiles.WriteLoss(files, directory, default);
        }
        else if (intact is not { EmptyReason: EmptyReason.Unknown or EmptyReason.JoinedLater, CurrentEpoch.Value: 0 })
        {
            // Otherwise the server was started with an empty directory, and no leader has synchronized it since.
            throw new StorageException(
                $"the replica in {directory} is not damaged: there is no loss to accept, and nothing was changed");
        }

        OriginFiles.MarkVoter(files, directory, hasLost: true);
        EpochFile.Write(files, directory, FileNames.CurrentEpoch, Epoch.None);
        ClearLossMark(files, directory);
    }

    /// <summary>
    /// Marks the data of a replica whose state differs from that of a quorum, so that no later start loads it. It could
    /// otherwise answer clients, or become the leader and send its state to other servers.
    /// </summary>
    /// <exception cref="StorageException">The disk fails.</exception>
    public static void MarkDiverged(string directory) => MarkDiverged(DiskFileSystem.Instance, directory);

    internal static void MarkDiverged(IFileSystem files, string directory) =>
        SmallFiles.Diverged.Write(files, directory, "\n");

    /// <summary>Finds the set that 0.6.0 has abandoned, until the replica has another history.</summary>
    internal static (RecordSet Set, DurableExtent Extent)? FindAbandoned(IFileSystem files, string directory)
    {
        if (OriginFiles.FindLoss(files, directory) is not { Stage: LossStage.Abandoned } loss)
        {
            return null;
        }

        // An earlier set with the same extent was damaged.
        var latest = new SetAsideRecords(files, directory, NullLogger.Instance).List()
            .Select(s => (Set: s, Extent: DurableExtent.Find(files, directory, s.Prefix + FileNames.Extent) ?? default))
            .Where(s => s.Extent.Id == loss.History).Reverse().DefaultIfEmpty()
            .MaxBy(s => (s.Extent.Epoch, s.Extent.Last));
        return latest.Extent == default ? null : latest;
    }

    /// <summary>Makes abandoned files a copy that has stopped for its successor. May be repeated.</summary>
    /// <returns>False if they are removed, or if another set may be the right one. The history stays lost.</returns>
    internal static bool TryBringBack(IFileSystem files, string directory, ServerId self, ILogger logger)
    {
        if (!IsHistoryLost(files, directory))
        {
            MoveHistory(files, directory, NullLogger.Instance);
        }

        var aside = new SetAsideRecords(files, directory, logger);
        if (FindAbandoned(files, directory) is not var (set, extent) || aside.List().Exists(s => s.IsOfDamage
            && s.Names.Any(n => FileNames.ZxidOf(n) is not null)
            && DurableExtent.Find(files, directory, s.Prefix + FileNames.Extent) is null))
        {
            logger.LogError("The abandoned files in {Directory} are removed, or their extent is damaged", directory);
            return false;
        }

        // With the mark, a load would delete the files. The extent is last, because it identifies the set.
        ClearLossMark(files, directory);
        var names = set.Names.Where(n => n == FileNames.CurrentEpoch || (IsHistory(n) && n != FileNames.Foreign));
        foreach (var name in names.OrderBy(n => n == FileNames.Extent))
        {
            files.Rename(Path.Combine(directory, set.Prefix + name), Path.Combine(directory, name));
            files.FlushDirectory(directory);
        }

        aside.Remove(set);
        OriginFiles.WriteRivals(files, directory, [new StoredRival(self, extent.Id, Prevails: true)]);
        OriginFiles.WriteLoss(files, directory, default);
        logger.LogWarning("{Directory} has its abandoned history again, up to zxid {Last}", directory, extent.Last);
        return true;
    }

    /// <summary>
    /// Marks a directory whose files were deleted while the server ran. Recovery refuses a marked directory whatever it contains, because files that
    /// were put back while the server ran may be incomplete. The directory becomes usable again when its files are set aside with an upper bound of
    /// the promised epochs.
    /// </summary>
    internal static void MarkEmptied(IFileSystem files, StorageOptions options)
    {
        SmallFiles.Lost.Write(files, options.Directory, EmptiedMark);
        ServerIdentity.Write(files, options);
    }

    /// <summary>Whether <see cref="MarkEmptied"/> has marked the directory.</summary>
    internal static bool IsEmptied(IFileSystem files, string directory) =>
        SmallFiles.Lost.Read(files, directory) is not (null or LostMark);

    /// <summary>
    /// Whether a file name proves that a replica has used the directory. The caller excludes <c>lock</c> and epoch files with their initial value.
    /// </summary>
    internal static bool IsOwnFile(string name) =>
        name is FileNames.Identity or FileNames.Lost or FileNames.AcceptedEpoch or FileNames.CurrentEpoch
        || name == FileNames.ExtentMark || IsHistory(name) || SetAsideRecords.Contains(name);

    /// <summary>Called at startup. Returns whether the history is lost. Removes what an interrupted synchronization with a leader has left.</summary>
    internal static bool IsHistoryLost(IFileSystem files, string directory)
    {
        if (SmallFiles.CurrentEpoch.Exists(files, directory))
        {
            // The replica has written currentEpoch, so its history is complete. A crash may have left the mark.
            ClearLossMark(files, directory);
        }
        else if (SmallFiles.Lost.Exists(files, directory))
        {
            Move(files, directory, IsHistory, set: null);
        }

        return SmallFiles.Lost.Exists(files, directory);
    }

    /// <summary>Durably removes the file that marks the history as lost. Call it after <c>currentEpoch</c> is written.</summary>
    internal static void ClearLossMark(IFileSystem files, string directory) =>
        SmallFiles.Lost.Write(files, directory, null);

    /// <summary>Moves the history to a new set, or deletes it, and marks it as lost.</summary>
    private static void MoveHistory(IFileSystem files, string directory, ILogger logger, bool deletes = false)
    {
        var set = deletes ? null : NextSet(files, directory, logger);
        var isEmpty = !files.List(directory).Any(n => n == FileNames.CurrentEpoch || IsHistory(n));

        // Once currentEpoch is moved away, recovery never treats the remaining files as complete.
        Move(files, directory, name => name == FileNames.CurrentEpoch, set);
        Move(files, directory, IsHistory, set);
        SmallFiles.Lost.Write(files, directory, LostMark);
        if (!isEmpty && !deletes)
        {
            logger.LogWarning("The damaged files of {Directory} are kept as {Set}*; remove them when they are no longer needed for analysis", directory, set);
        }
    }

    private static RecoveredHistory? LoadIfIntact(
        IFileSystem files, StorageOptions options, IRecoveryTarget state, ILogger logger)
    {
        try
        {
            var history = StorageRecovery.Run(files, options, state, logger).History;
            return history.IsLost ? null : history;
        }
        catch (StorageException e) when (e is StorageCorruptException or WrongDirectoryException { IsDamaged: true })
        {
            return null;
        }
    }

    private static bool IsHistory(string name) =>
        name is FileNames.Install or FileNames.HistoryId or FileNames.Voter or FileNames.Diverged or FileNames.Extent
            or FileNames.Foreign
        || FileNames.ZxidOf(name) is not null;

    /// <summary>
    /// Returns the file name prefix for the next set of quarantined files. If a crash has interrupted the renaming of a set, the prefix of that set
    /// is returned again, so that the remaining files join it.
    /// </summary>
    private static string NextSet(IFileSystem files, string directory, ILogger logger)
    {
        var names = files.List(directory);
        if (FindAbandoned(files, directory) is var (begun, _) && !begun.Names.Any(names.Contains))
        {
            return begun.Prefix;
        }

        for (var i = 1; i <= MostSets; i++)
        {
            var set = string.Create(CultureInfo.InvariantCulture, $"{SetPrefix}{i}.");
            if (!names.Any(n => n.StartsWith(set, StringComparison.Ordinal))
                || (!names.Contains(FileNames.CurrentEpoch) && !names.Any(n => IsHistory(n) && names.Contains(set + n)) && !names.Any(n => n.StartsWith($"{SetPrefix}{i + 1}.", StringComparison.Ordinal))))
            {
                return set;
            }
        }

        var aside = new SetAsideRecords(files, directory, logger);
        if (aside.List().Find(s => s.Prefix == $"{SetPrefix}{MostSets}.") is { HasAlarm: false } last)
        {
            aside.Remove(last);
            return last.Prefix;
        }

        throw new StorageException(
            $"{directory} already holds {MostSets} sets of damaged files ({SetPrefix}1.* to {SetPrefix}{MostSets}.*), "
            + "and the last may contain acknowledged writes: run 'gk log export --remove', and check the disk");
    }

    /// <summary>Moves files to a set, durably. Without a set, deletes them.</summary>
    private static void Move(IFileSystem files, string directory, Func<string, bool> isMoved, string? set)
    {
        foreach (var name in files.List(directory).Where(isMoved))
        {
            if (set is null)
            {
                files.Delete(Path.Combine(directory, name));
            }
            else
            {
                files.Rename(Path.Combine(directory, name), Path.Combine(directory, set + name));
            }
        }

        files.FlushDirectory(directory);
    }
}
