using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>A row of <see cref="SmallFiles"/>: a text that is replaced atomically. A failed write throws.</summary>
/// <param name="Name">The file's name.</param>
/// <param name="Prefix">The text before its content.</param>
/// <param name="Format">How damage is detected.</param>
/// <param name="IfMissing">The result of reading a missing file.</param>
/// <param name="IfDamaged">The result of reading a damaged one.</param>
internal sealed record SmallFile(
    string Name, string Prefix, SmallFileFormat Format, SmallFileRule IfMissing, SmallFileRule IfDamaged)
{
    private const int MaxLength = 4 << 20;

    /// <summary>For <see cref="SmallFileFormat.Copied"/>: whether an earlier version may have written a text.</summary>
    public Func<string, bool> IsValid { get; init; } = static _ => false;

    public bool Exists(IFileSystem files, string directory) => files.FileExists(Path.Combine(directory, Name));

    /// <summary>Returns the content, or the result of the file's rules.</summary>
    /// <exception cref="StorageCorruptException">The rule is <see cref="SmallFileRule.Refuse"/>.</exception>
    public string? Read(IFileSystem files, string directory)
    {
        if (Find(files, directory) is { } content)
        {
            return content;
        }

        var exists = Exists(files, directory);
        return (exists ? IfDamaged : IfMissing) switch
        {
            SmallFileRule.Absent => null,
            SmallFileRule.Present => string.Empty,
            _ => throw Corrupt(directory, exists),
        };
    }

    /// <summary>Returns the content; null if the file is missing or damaged.</summary>
    public string? Find(IFileSystem files, string directory)
    {
        var text = ReadText(files, directory);
        if (Format == SmallFileFormat.Copied)
        {
            return CheckedCopy.Read(files, directory, Name) is { } copy && !IsOfEarlierVersion(text, copy) ? copy
                : text?.StartsWith(Prefix, StringComparison.Ordinal) == true ? text[1..]
                : text;
        }

        return text?.Length - Encode(string.Empty).Length is >= 0 and int length
            && text!.Substring(Prefix.Length, length) is var content && Encode(content) == text ? content : null;
    }

    /// <summary>Reads from the disk whether the file, and its copy, have a content. Null stands for no file.</summary>
    public bool Holds(IFileSystem files, string directory, string? content)
    {
        files.DropFromCache(Path.Combine(directory, Name));
        return ReadText(files, directory) == (content is null ? null : Encode(content))
            && (Format != SmallFileFormat.Copied || CheckedCopy.Read(files, directory, Name) == content);
    }

    /// <summary>Replaces the file durably. Null removes it.</summary>
    public void Write(IFileSystem files, string directory, string? content)
    {
        if (content is not null)
        {
            if (Format == SmallFileFormat.Copied)
            {
                CheckedCopy.Write(files, directory, Name, content);
            }

            AtomicFile.Replace(files, directory, Name, Encode(content));
        }
        else if (Exists(files, directory))
        {
            files.Delete(Path.Combine(directory, Name));
            files.FlushDirectory(directory);
        }
    }

    /// <summary>Returns the whole text, without any check; null if the file is missing.</summary>
    public string? ReadText(IFileSystem files, string directory) =>
        Exists(files, directory) ? AtomicFile.Read(files, Path.Combine(directory, Name), 0, MaxLength) : null;

    /// <summary>Creates the error for a damaged or missing file.</summary>
    public StorageCorruptException Corrupt(string directory, bool exists = true) => new(
        Path.Combine(directory, Name),
        0,
        exists ? "it has no content with a valid checksum" : "the file is missing",
        StorageCorruptException.TakeFromLeader);

    private string Encode(string content) => Prefix + content + Format switch
    {
        SmallFileFormat.Line => $" {Crc32C.TextOf(Prefix + content)}\n",
        SmallFileFormat.Lines => $"{Crc32C.TextOf(Prefix + content)}\n",
        _ => string.Empty,
    };

    private bool IsOfEarlierVersion(string? text, string copy) =>
        text is [var first, .. var rest] && first != Prefix[0] && rest != copy && IsValid(text);
}

/// <summary>The formats of small files. All are released.</summary>
internal enum SmallFileFormat
{
    /// <summary>One line that ends with its checksum.</summary>
    Line,

    /// <summary>Several lines, and then one with their checksum.</summary>
    Lines,

    /// <summary>One of a few fixed texts, without a checksum.</summary>
    Mark,

    /// <summary>
    /// A text with a <see cref="CheckedCopy"/>. Earlier versions change the file but not the copy. To distinguish that
    /// from damage, the prefix is a character that they ignore, and never write.
    /// </summary>
    Copied,
}

/// <summary>What a missing or damaged small file means.</summary>
internal enum SmallFileRule
{
    /// <summary>The replica counts as damaged.</summary>
    Refuse,

    /// <summary>Nothing is stored: the content is null.</summary>
    Absent,

    /// <summary>The file counts, but its content is unknown, and so empty.</summary>
    Present,
}
