using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Console.DataDirectory;

/// <summary>Scans all log segments and snapshots of a directory.</summary>
internal static class DataFileScanner
{
    internal const string Intact = "sound";
    internal const string Torn = "torn";
    internal const string Damaged = "damaged";

    internal static IReadOnlyList<DataFileReport> Of(string directory)
    {
        var files = new List<DataFileReport>();
        var disk = DiskFileSystem.Instance;
        var (extent, last) = (DurableExtent.Find(disk, directory), Zxid.Zero);
        LogInspector.Read(directory, summarize: false, item =>
        {
            last = item is LogInspectionItem.Entry entry ? entry.Zxid : last;
            Take(files, item);
        });
        var snapshots = SnapshotInspection.ReadAll(directory).ToList();
        files.AddRange(snapshots.Select(s => new DataFileReport(
            s.File, "snapshot", null, $"0x{s.Zxid.Value:x}", null, s.Length, s.Problem is null ? Intact : Damaged, s.Problem)));
        if (extent is { } known && known.Last > last && snapshots.TrueForAll(s => known.Last > s.Zxid)
            && known.Epoch >= EpochFile.Find(disk, directory, FileNames.CurrentEpoch))
        {
            var path = Path.Combine(directory, FileNames.Extent);
            var problem = $"the log ends at zxid {last}, but it was durable up to {known.Last}";
            files.Add(new DataFileReport(
                path, "end of the log", null, $"{known.Last}", null, disk.OpenReadLength(path), Damaged, problem));
        }
        else if (ExtentFile.IsLost(disk, directory)
            && EpochFile.Find(disk, directory, FileNames.CurrentEpoch) > Epoch.None)
        {
            var path = Path.Combine(directory, FileNames.Extent);
            files.Add(new DataFileReport(path, "end of the log", null, null, null, 0, Damaged, ExtentFile.Missing));
        }

        return files;
    }

    private static void Take(List<DataFileReport> files, LogInspectionItem item)
    {
        switch (item)
        {
            case LogInspectionItem.Segment segment:
                files.Add(new DataFileReport(segment.File, $"segment {segment.Sequence}", null, null, 0, segment.Length, Intact, null));
                break;
            case LogInspectionItem.Entry entry:
                var zxid = $"0x{entry.Zxid.Value:x}";
                files[^1] = files[^1] with { From = files[^1].From ?? zxid, To = zxid, Entries = files[^1].Entries + 1 };
                break;
            case LogInspectionItem.Torn torn:
                files[^1] = files[^1] with { State = Torn, Problem = $"offset {torn.Offset}: {torn.What}; this entry was never acknowledged: the next start truncates it, or a running server is still writing it" };
                break;
            case LogInspectionItem.Damage damage when files.Count > 0 && files[^1].File == damage.File:
                files[^1] = files[^1] with { State = Damaged, Problem = files[^1].Problem ?? $"offset {damage.Offset}: {damage.What}" };
                break;
            case LogInspectionItem.Damage damage:
                files.Add(new DataFileReport(damage.File, "segment", null, null, null, new FileInfo(damage.File).Length, Damaged, $"offset {damage.Offset}: {damage.What}"));
                break;
            default:
                break;
        }
    }
}

/// <summary>A log segment or a snapshot.</summary>
/// <param name="File">Its path.</param>
/// <param name="Holds">The kind of file, with the number of a segment.</param>
/// <param name="From">The first zxid in a segment; null when it is empty, and for a snapshot.</param>
/// <param name="To">The last zxid of a segment; for a snapshot, the zxid after which the log is replayed.</param>
/// <param name="Entries">The number of transactions in a segment; null for a snapshot.</param>
/// <param name="Bytes">The file's length.</param>
/// <param name="State">Whether the file is intact.</param>
/// <param name="Problem">A description of the damage; null when the file is intact.</param>
internal sealed record DataFileReport(string File, string Holds, string? From, string? To, long? Entries, long Bytes, string State, string? Problem);

/// <summary>Finds the directory of a tree on a server.</summary>
internal static class ReplicaDirectory
{
    /// <summary>Returns the directory itself if it contains a log, otherwise the tree's directory in a server's data directory.</summary>
    /// <exception cref="UsageException">The directory does not exist or has no log of the tree. The message lists the trees that it has.</exception>
    internal static string Find(string directory, string tree)
    {
        if (!Directory.Exists(directory))
        {
            throw new UsageException($"the directory {directory} does not exist: give a server's dataDir, or a tree's directory in it, for example dataDir/trees/root");
        }

        if (File.Exists(Path.Combine(directory, "server")) || Directory.EnumerateFiles(directory, "log.*").Any())
        {
            return directory;
        }

        var trees = Path.Combine(directory, "trees");
        trees = Directory.Exists(trees) ? trees : directory;
        TreeName.Require(tree);
        var names = Directory.EnumerateDirectories(trees).Select(d => Path.GetFileName(d)).Where(n => n[0] != '.').Order(StringComparer.Ordinal).ToList();

        // A tree that was deleted and created again has one directory per creation; the one with the highest suffix is current.
        return names.LastOrDefault(n => TreeName.OfDirectory(n) == tree) is { } found
            ? Path.Combine(trees, found)
            : throw new UsageException(names.Count == 0
                ? $"{directory} contains no log: give a server's dataDir, or a tree's directory in it, for example dataDir/trees/root"
                : $"{trees} does not contain the tree '{tree}', only {string.Join(", ", names.Take(20))}: select one with --tree");
    }
}
