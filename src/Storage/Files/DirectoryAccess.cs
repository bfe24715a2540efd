namespace GrainKeeper.Storage.Files;

/// <summary>Keeps other users of the machine out of the files of trees, which contain protected values.</summary>
/// <remarks>
/// The umask applies to all files except the lock. Each start, and an import, removes the permissions of "others" from
/// the directory of the trees, which protects all files below it.
/// </remarks>
internal static class DirectoryAccess
{
    private const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite | UnixFileMode.OtherExecute;

    /// <summary>
    /// Creates a directory if it is missing, and removes the permissions of "others". Those of the owner and the group
    /// stay. On Windows, the directory inherits the access list of its parent.
    /// </summary>
    /// <returns>A warning if that fails, because some volumes have no modes; otherwise null.</returns>
    public static string? ExcludeOthers(string directory)
    {
        try
        {
            if (!Directory.Exists(directory))
            {
                DiskFileSystem.CreateDurably(directory);
            }

            if (OperatingSystem.IsWindows() || (File.GetUnixFileMode(directory) & Others) == 0)
            {
                return null;
            }

            File.SetUnixFileMode(directory, File.GetUnixFileMode(directory) & ~Others);
            return (File.GetUnixFileMode(directory) & Others) == 0 ? null : Warning("its volume ignores modes");
        }
        catch (Exception e) when (e is UnauthorizedAccessException or IOException and not StorageException)
        {
            return Warning(e.Message.TrimEnd('.'));
        }

        string Warning(string cause) =>
            $"other users of this machine may read all nodes in {directory}, because its permissions cannot be changed "
            + $"({cause}): run 'chmod o=' on it as its owner, or restrict the access to its volume";
    }
}
