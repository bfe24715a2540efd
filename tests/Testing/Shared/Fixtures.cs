using System.Formats.Tar;
using System.IO.Compression;
using System.Text.RegularExpressions;

namespace GrainKeeper.Testing.Shared;

/// <summary>The data that each release has stored, as <c>tests/Fixtures/freeze.py</c> has frozen it.</summary>
public static partial class Fixtures
{
    /// <summary>The last release, all that CONTRIBUTING.md names with their commits, and all with a folder.</summary>
    public static IReadOnlyList<string> Releases { get; } =
    [
        .. Release().Matches(Repository.Read("packaging/version") + Repository.Read("CONTRIBUTING.md"))
            .Select(match => match.Groups["version"].Value)
            .Concat(Directory.GetDirectories(PathOf(".", "."), "*.*.*").Select(d => Path.GetFileName(d)))
            .Distinct()
            .OrderBy(Version.Parse),
    ];

    /// <summary>Returns whether a release is the given one, or later.</summary>
    public static bool IsSince(string release, string first) => Version.Parse(release) >= Version.Parse(first);

    /// <summary>Returns the path of a file of a release.</summary>
    public static string PathOf(string release, string name) =>
        Path.Combine(Repository.Root, "tests", "Fixtures", release, name);

    /// <summary>Extracts the archive <c>NAME.tar.gz</c> into a folder.</summary>
    public static void Extract(string release, string name, string folder)
    {
        using var archive = Open(release, name + ".tar");
        TarFile.ExtractToDirectory(archive, folder, overwriteFiles: false);
    }

    /// <summary>Writes the content of <c>NAME.gz</c> into a folder, and returns its path.</summary>
    public static string Decompress(string release, string name, string folder)
    {
        using var source = Open(release, name);
        using var target = File.Create(Path.Combine(folder, name));
        source.CopyTo(target);
        return target.Name;
    }

    private static GZipStream Open(string release, string name) =>
        new(File.OpenRead(PathOf(release, name + ".gz")), CompressionMode.Decompress);

    [GeneratedRegex(
        @"^released=(?<version>\d+\.\d+\.\d+)$|\b(?<version>\d+\.\d+\.\d+)[\s(|`]+(commit\s+)?[0-9a-f]{7,40}\b",
        RegexOptions.Multiline)]
    private static partial Regex Release();
}
