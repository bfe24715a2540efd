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

/// <summary>
/// A small file with a <see cref="CheckedCopy"/>. Earlier versions change the file but not the copy. To tell that from
/// damage, this version begins the file with a mark that they ignore, and never write.
/// </summary>
/// <param name="directory">The directory.</param>
/// <param name="name">The file's name.</param>
/// <param name="mark">The first character.</param>
/// <param name="isValid">Whether a text has the file's format.</param>
internal sealed class CopiedFile(string directory, string name, char mark, Func<string, bool> isValid)
{
    private static readonly DiskFileSystem Files = DiskFileSystem.Instance;

    /// <summary>Returns the content, which is invalid only if the copy is lost too; null if there is none.</summary>
    public string? Read()
    {
        var text = CheckedCopy.ReadOriginal(Files, directory, name);
        return CheckedCopy.Read(Files, directory, name) is { } copy && !IsOfEarlierVersion(text, copy)
            ? copy
            : text?.StartsWith(mark) == true ? text[1..] : text;
    }

    /// <summary>Replaces both files durably.</summary>
    public void Write(string text)
    {
        CheckedCopy.Write(Files, directory, name, text);
        AtomicFile.Replace(Files, directory, name, mark + text);
    }

    /// <summary>Reads both files, and returns whether they have the given content.</summary>
    public bool Holds(string text) =>
        CheckedCopy.Read(Files, directory, name) == text
        && CheckedCopy.ReadOriginal(Files, directory, name) == mark + text;

    private bool IsOfEarlierVersion(string? text, string copy) =>
        text is [var first, .. var rest] && first != mark && rest != copy && isValid(text);
}
