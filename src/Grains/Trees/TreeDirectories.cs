using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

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

    /// <summary>Returns the trees that have a directory, except the root tree.</summary>
    public static IEnumerable<ListedTree> Find(string dataDirectory) => Directory.Exists(dataDirectory)
        ? new DirectoryInfo(dataDirectory).GetDirectories().Select(d => Parse(d.Name)).OfType<ListedTree>().Distinct()
        : [];

    /// <summary>Moves the directory of a deleted tree aside.</summary>
    /// <returns>The new path; null if the directory does not exist.</returns>
    public static string? SetAside(string dataDirectory, string directory, string? suffix = null)
    {
        if (!Directory.Exists(directory))
        {
            return null;
        }

        // After the clock was set back, a directory with this name may already exist.
        var time = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        string target;
        do
        {
            var name = string.Create(CultureInfo.InvariantCulture, $"{Path.GetFileName(directory)}-{time++}{suffix}");
            target = Path.Combine(dataDirectory, Deleted, name);
        }
        while (Directory.Exists(target));

        var deleted = Path.GetDirectoryName(target)!;
        DiskFileSystem.CreateDurably(deleted);
        Directory.Move(directory, target);
        DiskFileSystem.Instance.FlushDirectory(deleted);
        DiskFileSystem.Instance.FlushDirectory(dataDirectory);
        return target;
    }

    /// <summary>Keeps an existing escape, because the directory may have been copied from another system.</summary>
    internal static string OfCreated(string dataDirectory, string tree, Zxid created, bool reservesDevices)
    {
        var name = string.Create(CultureInfo.InvariantCulture, $"{tree}@{created.Value:x}");
        var escaped = Path.Combine(dataDirectory, TreeName.DeviceEscape + name);
        var isDevice = name.Split('.')[0] is "con" or "prn" or "aux" or "nul"
            or ['c', 'o', 'm', >= '1' and <= '9'] or ['l', 'p', 't', >= '1' and <= '9'];
        return isDevice && (reservesDevices || Directory.Exists(escaped)) ? escaped : Path.Combine(dataDirectory, name);
    }

    // Before Windows 11, the name of a device is reserved with every extension.
    private static string OfCreated(string dataDirectory, string tree, Zxid created) => OfCreated(
        dataDirectory,
        tree,
        created,
        OperatingSystem.IsWindows() && !OperatingSystem.IsWindowsVersionAtLeast(10, 0, 22_000));

    private static ListedTree? Parse(string directory) => directory.Split('@') is [_, var digits]
        && TreeName.OfDirectory(directory) is var name && TreeName.IsValid(name) && name != TreeName.Root
        && long.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var created)
            ? new ListedTree(name, new Zxid(created))
            : null;
}
