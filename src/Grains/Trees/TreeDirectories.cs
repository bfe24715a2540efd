using System.Globalization;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// The directories of the trees' data: <c>root</c> for the root tree, and <c>NAME@CREATED</c> for others, with the zxid of the creation in hexadecimal digits, so that a tree never
/// loads the data of an earlier one with the same name. The data of deleted trees is moved to <c>.deleted</c>, where the operator can remove it.
/// </summary>
internal static class TreeDirectories
{
    /// <summary>The directory for the data of deleted trees.</summary>
    public const string Deleted = SetAsideRecords.DeletedTrees;

    /// <summary>Returns the directory of a tree.</summary>
    public static string Of(string dataDirectory, string tree, Zxid created) =>
        tree != TreeName.Root ? OfCreated(dataDirectory, tree, created)
        : created != Zxid.Zero && OfCopy(dataDirectory, created) is var copy && Directory.Exists(copy) ? copy
        : Path.Combine(dataDirectory, tree);

    /// <summary>Returns the directory of a root tree that is copied from ZooKeeper. When the migration is over, it gets the usual name.</summary>
    public static string OfCopy(string dataDirectory, Zxid copy) => OfCreated(dataDirectory, TreeName.Root, copy);

    /// <summary>Returns the existing directories of such copies.</summary>
    public static IReadOnlyList<string> FindCopies(string dataDirectory) =>
        Directory.Exists(dataDirectory) ? Directory.GetDirectories(dataDirectory, TreeName.Root + "@*") : [];

    /// <summary>Returns the directories of all trees except the root tree.</summary>
    public static IReadOnlyList<string> Find(string dataDirectory) => Directory.Exists(dataDirectory)
        ? [.. Directory.EnumerateDirectories(dataDirectory).Where(d => IsTree(Path.GetFileName(d))).Order(StringComparer.Ordinal)]
        : [];

    /// <summary>Moves the directory of a deleted tree aside.</summary>
    /// <returns>The new path; null if the directory does not exist.</returns>
    public static string? SetAside(string dataDirectory, string directory)
    {
        if (!Directory.Exists(directory))
        {
            return null;
        }

        // The timestamp is for people. After the clock was set back, a directory with this name may already exist.
        var time = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        string target;
        do
        {
            target = Path.Combine(dataDirectory, Deleted, string.Create(CultureInfo.InvariantCulture, $"{Path.GetFileName(directory)}-{time++}"));
        }
        while (Directory.Exists(target));

        Directory.CreateDirectory(Path.GetDirectoryName(target)!);
        Directory.Move(directory, target);
        return target;
    }

    /// <summary>Returns the creation of the tree in a directory that <see cref="Find"/> has returned.</summary>
    public static Zxid CreationOf(string directory) => new(long.Parse(
        directory.AsSpan(directory.LastIndexOf('@') + 1),
        NumberStyles.AllowHexSpecifier,
        CultureInfo.InvariantCulture));

    private static string OfCreated(string dataDirectory, string tree, Zxid created) =>
        Path.Combine(dataDirectory, string.Create(CultureInfo.InvariantCulture, $"{tree}@{created.Value:x}"));

    private static bool IsTree(string name)
    {
        var at = name.IndexOf('@', StringComparison.Ordinal);
        return at > 0 && TreeName.IsValid(name[..at]) && name[..at] != TreeName.Root && long.TryParse(name.AsSpan(at + 1), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out _);
    }
}
