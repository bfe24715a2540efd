using System.Globalization;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Standby;

/// <summary>The loss bound of a standby: the time up to which no write is lost if the standby is promoted. The standby's leader stores it in a small file.</summary>
/// <param name="CompleteUntil">The standby has all writes that the active ensemble acknowledged before this time, in ms since the Unix epoch.</param>
/// <param name="LastContact">The time of the last response from the active ensemble.</param>
internal sealed record StoredBound(long CompleteUntil, long LastContact)
{
    private const string Name = "standby-bound";

    /// <summary>Replaces the file.</summary>
    /// <param name="directory">The data directory.</param>
    /// <param name="pair">The pair.</param>
    /// <param name="generation">The generation for which the bound is valid.</param>
    /// <param name="bound">The bound.</param>
    public static void Write(string directory, long pair, int generation, StoredBound bound)
    {
        var line = string.Create(
            CultureInfo.InvariantCulture, $"{pair} {generation} {bound.CompleteUntil} {bound.LastContact}");
        AtomicFile.Replace(DiskFileSystem.Instance, directory, Name, $"{line} {Crc32C.TextOf(line)}\n");
    }

    /// <summary>Reads the file.</summary>
    /// <returns>The bound; null if no bound is stored for this pair and generation.</returns>
    public static StoredBound? Read(string directory, long pair, int generation)
    {
        if (!File.Exists(Path.Combine(directory, Name)))
        {
            return null;
        }

        // Earlier versions write no checksum.
        var text = AtomicFile.Read(DiskFileSystem.Instance, Path.Combine(directory, Name));
        var parts = text.TrimEnd('\n').Split(' ');
        return text.EndsWith('\n')
            && (parts.Length == 4 || (parts.Length == 5 && parts[4] == Crc32C.TextOf(string.Join(' ', parts[..4]))))
            && parts[0] == pair.ToString(CultureInfo.InvariantCulture)
            && parts[1] == generation.ToString(CultureInfo.InvariantCulture)
            && long.TryParse(parts[2], NumberStyles.None, CultureInfo.InvariantCulture, out var complete) && long.TryParse(parts[3], NumberStyles.None, CultureInfo.InvariantCulture, out var contact)
            ? new StoredBound(complete, contact)
            : null;
    }
}
