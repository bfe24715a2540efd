using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>A copy, with a checksum, of a small file whose released format has none.</summary>
internal static class CheckedCopy
{
    public const string Suffix = ".copy";

    private const string Magic = "GKCOPY1";
    private const int MaxLength = 1 << 20;

    /// <summary>Returns the copied text; null if the copy is missing or damaged.</summary>
    public static string? Read(IFileSystem files, string directory, string name) =>
        ReadOriginal(files, directory, name + Suffix)?.Split('\n', 2) is [var header, var text]
        && header == HeaderOf(text) ? text : null;

    /// <summary>Returns the text of the file itself; null if it is missing.</summary>
    public static string? ReadOriginal(IFileSystem files, string directory, string name)
    {
        var path = Path.Combine(directory, name);
        files.DropFromCache(path);
        return files.FileExists(path) ? AtomicFile.Read(files, path, 0, MaxLength) : null;
    }

    /// <summary>Replaces the copy durably.</summary>
    public static void Write(IFileSystem files, string directory, string name, string text) =>
        AtomicFile.Replace(files, directory, name + Suffix, $"{HeaderOf(text)}\n{text}");

    private static string HeaderOf(string text) => $"{Magic} {Crc32C.TextOf(text)}";
}
