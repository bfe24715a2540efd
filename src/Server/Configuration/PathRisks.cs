namespace GrainKeeper.Silo.Configuration;

/// <summary>Examines the places of a server's files. A path that cannot be examined shows no risk.</summary>
internal static class PathRisks
{
    private const int MaxLinks = 40;

    /// <summary>Whether a directory, which need not exist, is in memory or among the temporary files.</summary>
    public static bool IsTemporary(string directory) => Holds(() =>
    {
        string[] temporary = OperatingSystem.IsWindows()
            ? [Path.TrimEndingDirectorySeparator(Path.GetTempPath())]
            : ["/tmp", "/var/tmp"];
        var places = WithParents(Resolve(directory)).ToList();
        return places.Intersect(temporary.Select(path => Resolve(path))).Any()
            || (places.Find(Directory.Exists) is { } nearest
                && new DriveInfo(nearest).DriveFormat is "tmpfs" or "ramfs");
    });

    /// <summary>Whether all users of this machine can reach a file, and read or write it. False on Windows.</summary>
    public static bool IsOpenToAll(string file) => Holds(() =>
        WithParents(Resolve(file)).Select((path, i) => !OperatingSystem.IsWindows() && (File.GetUnixFileMode(path)
            & (i == 0 ? UnixFileMode.OtherRead | UnixFileMode.OtherWrite : UnixFileMode.OtherExecute)) != 0)
        .All(isOpen => isOpen));

    private static bool Holds(Func<bool> condition)
    {
        try
        {
            return condition();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return false;
        }
    }

    private static IEnumerable<string> WithParents(string path)
    {
        for (var rest = path; rest is not null; rest = Path.GetDirectoryName(rest))
        {
            yield return rest;
        }
    }

    /// <summary>Returns the full path without symbolic links.</summary>
    private static string Resolve(string path, int links = 0)
    {
        path = Path.GetFullPath(path);
        return links < MaxLinks && WithParents(path).Select(p => new FileInfo(p))
            .LastOrDefault(part => part.LinkTarget is not null) is { } link
            ? Resolve(Path.Combine(link.DirectoryName!, link.LinkTarget!) + path[link.FullName.Length..], links + 1)
            : path;
    }
}
