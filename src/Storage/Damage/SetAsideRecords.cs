using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage;

/// <summary>
/// Keeps the records that a replica discards. A set consists of segments and snapshots with a common prefix. Most sets
/// contain only proposals that were never committed, and are deleted when space is needed. A set with an alarm may
/// contain acknowledged writes, and only the operator removes it. See docs/inside/storage.md.
/// </summary>
/// <remarks>
/// A set gets an alarm if the extent shows a commit beyond the leader's history; if its last record lies in the gap of
/// a promotion, restore or accepted loss; if its last commit follows the end of that epoch; if the replica had
/// diverged, or belonged to another history; or if a salvage has cut it off, and no witness supplies it. Servers report
/// the last 32 ends of epochs since their load.
/// <para>If all sets have an alarm at the limit, the replica counts as damaged. An installation keeps nothing if its
/// snapshot is a later one of the same epoch. A start also sets aside the readable records after a torn one. On a full
/// disk, TRUNC may delete records that are not known to be committed, with a warning.</para>
/// </remarks>
internal sealed class SetAsideRecords(IFileSystem files, string directory, ILogger logger)
{
    public const string Prefix = "aside-";

    /// <summary>The directory for the trees that the root tree no longer lists.</summary>
    public const string DeletedTrees = ".deleted";

    /// <summary>The maximum number of sets that truncations and installations leave.</summary>
    public const int MaxSets = 16;

    /// <summary>The space for such sets without an alarm, once the replica has been synchronized.</summary>
    public const long MaxUnneededBytes = 64L << 20;

    private const string DamagedPrefix = "damaged-";
    private const string Alarm = "alarm";

    /// <summary>Has the last commit of a set, which the snapshot that replaced it may lack.</summary>
    private const string Unproven = "unproven";

    /// <summary>Marks the set to which an installation moves the replaced files.</summary>
    private const string Pending = "pending";

    /// <summary>Whether a file belongs to a set.</summary>
    public static bool Contains(string name) =>
        name.StartsWith(Prefix, StringComparison.Ordinal) || name.StartsWith(DamagedPrefix, StringComparison.Ordinal);

    /// <summary>Returns the sets. Those of truncations and installations come first, oldest first.</summary>
    public List<RecordSet> List() =>
    [
        .. from name in files.List(directory)
           let length = name.IndexOf('.', StringComparison.Ordinal) + 1
           where Contains(name) && length > 0
           group name[length..] by name[..length] into set
           select new RecordSet(set.Key, [.. set], set.Contains(Alarm) || set.Contains(FileNames.Diverged)),
    ];

    /// <summary>Whether a directory has the alarm of a tree whose creation was lost.</summary>
    public static bool IsLostTree(string path) => File.Exists(Path.Combine(path, Alarm));

    /// <summary>Returns such directories below that of a server's trees.</summary>
    public static string[] FindLostTrees(string trees) =>
        Path.Combine(trees, DeletedTrees) is var deleted && Directory.Exists(deleted)
            ? [.. Directory.GetDirectories(deleted).Where(IsLostTree).Order(StringComparer.Ordinal)]
            : [];

    /// <summary>Also returns all files of such a tree, as a set without a prefix.</summary>
    public List<RecordSet> ListForExport() => files.List(directory) is var names && names.Contains(Alarm)
        ? [.. List(), new RecordSet(string.Empty, [.. names], HasAlarm: true)]
        : List();

    /// <summary>Returns the prefix of a new set. At the limit, deletes an old one.</summary>
    /// <param name="last">The last zxid of the log.</param>
    /// <exception cref="StorageCorruptException">Too many sets have an alarm.</exception>
    public string Begin(Zxid last)
    {
        var sets = List().FindAll(s => !s.IsOfDamage);
        if (sets.Count >= MaxSets)
        {
            Remove(sets.Find(s => !s.HasAlarm) ?? throw new StorageCorruptException(
                directory,
                0,
                $"more records must be set aside, but the limit of {MaxSets} sets is reached",
                "Run 'gk log export --remove'"));
        }

        return PrefixOf(last);
    }

    /// <summary>Returns the prefix of the set for a log that ends with a zxid.</summary>
    public static string PrefixOf(Zxid last) =>
        string.Create(CultureInfo.InvariantCulture, $"{Prefix}{last.Value:x16}.");

    /// <summary>Records durably that a set's transactions after a zxid may have been acknowledged.</summary>
    public void RaiseAlarm(string set, Zxid after)
    {
        WriteZxid(set, SmallFiles.Alarm, after);
        logger.LogCritical(
            "Transactions after zxid {After} may have been acknowledged, but are not in the history of the leader. "
            + "They are set aside as {Files}*: save them with 'gk log export'",
            after,
            Path.Combine(directory, set));
    }

    /// <summary>Returns the zxid after which the transactions of a set are lost; zero if it is unknown.</summary>
    public Zxid FindStart(RecordSet set) => ReadZxid(set, SmallFiles.Alarm);

    /// <summary>Records durably how far a set was committed, if a snapshot of a later epoch replaces it.</summary>
    public void NoteUnproven(string set, Zxid committed) => WriteZxid(set, SmallFiles.Unproven, committed);

    /// <summary>Copies the readable transactions of a segment after a zxid to a set, durably.</summary>
    public void CopyEnd(string set, string segment, Zxid after)
    {
        using var scanner = SalvageScanner.Open(files, segment);
        var temporary = Path.Combine(directory, "aside" + FileNames.TemporarySuffix);
        try
        {
            using (var file = files.Create(temporary))
            {
                if (scanner is null || Copy(scanner, after, file) is not { } first)
                {
                    return;
                }

                file.Flush();
                files.Rename(temporary, Path.Combine(directory, set + FileNames.LogSegment(first)));
            }

            files.FlushDirectory(directory);
        }
        finally
        {
            files.Delete(temporary);
        }
    }

    /// <summary>Makes the next installation move the replaced files to a set, even if a crash interrupts it.</summary>
    public void KeepReplaced(string set) =>
        (SmallFiles.Pending with { Name = set + Pending }).Write(files, directory, string.Empty);

    /// <summary>After the commit of an installation: moves the log and the newest snapshot to that set.</summary>
    public void MoveReplaced()
    {
        if (List().Find(s => s.Names.Contains(Pending)) is not { } set)
        {
            return;
        }

        var names = files.List(directory);
        var snapshot = names.Where(n => FileNames.TryParseSnapshot(n, out _)).TakeLast(1);
        foreach (var name in names.Where(n => FileNames.TryParseLogSegment(n, out _)).Concat(snapshot))
        {
            files.Rename(Path.Combine(directory, name), PathOf(set, name));
        }

        files.FlushDirectory(directory);
        files.Delete(PathOf(set, Pending));
    }

    /// <summary>At a start: forgets an installation that was never committed.</summary>
    public void CancelPending()
    {
        foreach (var set in List().Where(s => s.Names.Contains(Pending)))
        {
            files.Delete(PathOf(set, Unproven));
            files.Delete(PathOf(set, Pending));
            files.FlushDirectory(directory);
        }
    }

    /// <summary>Compares the sets with the history of a synchronized replica. Raises alarms, and frees space.</summary>
    /// <param name="id">The identity of that history.</param>
    /// <param name="gaps">Its losses.</param>
    /// <param name="space">The bytes that sets without an alarm may keep.</param>
    /// <param name="ends">The known ends of its epochs. They reveal a loss that no server has declared.</param>
    public void Review(HistoryId id, IReadOnlyList<HistoryGap> gaps, long space, IReadOnlyList<EpochEnd> ends)
    {
        // The newest set without a proof may have any size, unless the disk is nearly full.
        var mayExceed = space > 0;
        foreach (var set in List().Where(s => !s.HasAlarm).Reverse())
        {
            var committed = set.IsOfDamage
                ? DurableExtent.Find(files, directory, set.Prefix + FileNames.Extent)?.Committed ?? Zxid.Zero
                : ReadZxid(set, SmallFiles.Unproven);
            var end = ends.Where(e => e.Last.Epoch <= committed.Epoch && committed.Epoch < e.Next)
                .Min(e => (Zxid?)e.Last);
            if ((FindLoss(set, id, gaps) ?? (end < committed ? end : null)) is { } after)
            {
                RaiseAlarm(set.Prefix, after);
            }
            else if (set.Names.Contains(Unproven) && end is null && mayExceed)
            {
                mayExceed = false;
            }
            else if (!set.IsOfDamage && (space -= set.Names.Sum(n => files.OpenReadLength(PathOf(set, n)))) < 0)
            {
                Remove(set);
            }
        }
    }

    /// <summary>Deletes a set, durably. A lost tree loses only its alarm, and stays like a deleted one.</summary>
    public void Remove(RecordSet set)
    {
        foreach (var name in set.Names.Where(n => set.Prefix.Length > 0 || n == Alarm).OrderBy(n => n == Alarm))
        {
            files.Delete(PathOf(set, name));
        }

        files.FlushDirectory(directory);
    }

    public string PathOf(RecordSet set, string name) => Path.Combine(directory, set.Prefix + name);

    private static Zxid Parse(ReadOnlySpan<char> digits) => new(
        long.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var n) ? n : 0);

    /// <returns>The first zxid that was copied.</returns>
    private static Zxid? Copy(SalvageScanner scanner, Zxid after, IStorageFile file)
    {
        Zxid? first = null;
        var (buffer, offset, salt) = (new byte[LogFormat.HeaderSize], (long)LogFormat.HeaderSize, scanner.Header.Salt);
        while (scanner.MoveNext())
        {
            // Zeros take the place of damaged records, so that a reader searches for the next one.
            offset += first is null ? 0 : scanner.Skipped;
            if (scanner.Record.Header is { IsMark: false } record && record.Zxid > after)
            {
                var size = LogFormat.RecordSize(record.Length);
                buffer = size > buffer.Length ? new byte[size] : buffer;
                LogFormat.WriteRecord(buffer, salt, offset, record.Zxid.Value, record.Type, 0, scanner.Record.Payload);
                file.Write(offset, buffer.AsSpan(0, size));
                offset += size;
                after = first is null ? scanner.Previous ?? after : after;
                first ??= record.Zxid;
            }
        }

        new LogSegmentHeader(salt, scanner.Header.Sequence, after, first ?? after, IsReused: false).Write(buffer);
        file.Write(0, buffer.AsSpan(0, LogFormat.HeaderSize));
        return first;
    }

    private void WriteZxid(string set, SmallFile file, Zxid zxid) => (file with { Name = set + file.Name })
        .Write(files, directory, zxid.Value.ToString("x", CultureInfo.InvariantCulture));

    private Zxid ReadZxid(RecordSet set, SmallFile file) =>
        (file with { Name = set.Prefix + file.Name }).Read(files, directory) is [_, ..] digits
            ? Parse(digits)
            : Zxid.Zero;

    /// <returns>The zxid after which the history lacks the set's transactions, or null.</returns>
    private Zxid? FindLoss(RecordSet set, HistoryId id, IReadOnlyList<HistoryGap> gaps)
    {
        Zxid? Find(Func<HistoryGap, bool> isLost) => gaps.Where(isLost).Min(g => (Zxid?)g.Last);
        if (!set.IsOfDamage)
        {
            return Find(g => g.Contains(Parse(set.Prefix.AsSpan()[Prefix.Length..^1])));
        }

        var named = set.Names.Max(FileNames.ZxidOf) ?? Zxid.Zero;
        var extent = DurableExtent.Find(files, directory, set.Prefix + FileNames.Extent);
        return named == Zxid.Zero ? null
            : extent is not { } known ? Find(g => named.Epoch < g.Next)
            : known.Id != id && known.Id != HistoryId.None ? Zxid.Zero
            : Find(g => g.Contains(known.Last));
    }
}

/// <summary>Files that were set aside together.</summary>
/// <param name="Prefix">The start of their names, with the dot.</param>
/// <param name="Names">Their original names, in order.</param>
/// <param name="HasAlarm">Whether they may contain acknowledged writes that the tree lacks.</param>
internal sealed record RecordSet(string Prefix, IReadOnlyList<string> Names, bool HasAlarm)
{
    /// <summary>Whether they are the files of a damaged replica.</summary>
    public bool IsOfDamage => !Prefix.StartsWith(SetAsideRecords.Prefix, StringComparison.Ordinal);
}
