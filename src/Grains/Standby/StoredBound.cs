using System.Globalization;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Standby;

/// <summary>The loss bound of a standby: the time up to which no write is lost if the standby is promoted. The standby's leader stores it in a small file.</summary>
/// <param name="CompleteUntil">The standby has all writes that the active ensemble acknowledged before this time, in ms since the Unix epoch.</param>
/// <param name="LastContact">The time of the last response from the active ensemble.</param>
internal sealed record StoredBound(long CompleteUntil, long LastContact)
{
    /// <summary>Replaces the file.</summary>
    /// <param name="directory">The data directory.</param>
    /// <param name="pair">The pair.</param>
    /// <param name="generation">The generation for which the bound is valid.</param>
    /// <param name="bound">The bound.</param>
    public static void Write(string directory, long pair, int generation, StoredBound bound)
    {
        var line = string.Create(
            CultureInfo.InvariantCulture, $"{pair} {generation} {bound.CompleteUntil} {bound.LastContact}");
        SmallFiles.Bound.Write(DiskFileSystem.Instance, directory, line);
    }

    /// <summary>Reads the file.</summary>
    /// <returns>The bound; null if no bound is stored for this pair and generation.</returns>
    public static StoredBound? Read(string directory, long pair, int generation)
    {
        // Earlier versions write no checksum.
        var text = SmallFiles.Bound.Read(DiskFileSystem.Instance, directory)
            ?? (SmallFiles.Bound.ReadText(DiskFileSystem.Instance, directory) is [.. var line, '\n'] ? line : null);
        return text?.Split(' ') is { Length: 4 } parts
            && parts[0] == pair.ToString(CultureInfo.InvariantCulture)
            && parts[1] == generation.ToString(CultureInfo.InvariantCulture)
            && long.TryParse(parts[2], NumberStyles.None, CultureInfo.InvariantCulture, out var complete) && long.TryParse(parts[3], NumberStyles.None, CultureInfo.InvariantCulture, out var contact)
            ? new StoredBound(complete, contact)
            : null;
    }
}
