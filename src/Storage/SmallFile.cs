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
    /// <summary>The bytes of each of the <see cref="SmallFileFormat.Slots"/>.</summary>
    public const int SlotSize = 512;

    private const int MaxLength = 4 << 20;

    /// <summary>For <see cref="SmallFileFormat.Copied"/>: whether an earlier version may have written a text.</summary>
    public Func<string, bool> IsValid { get; init; } = static _ => false;

    /// <summary>For <see cref="SmallFileFormat.Edited"/>: whether a text differs from its copy on purpose.</summary>
    public Func<string, string, bool> IsEdit { get; init; } = static (_, _) => false;

    private bool HasCopy => Format is SmallFileFormat.Copied or SmallFileFormat.Edited;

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
        var (text, copy) = (ReadText(files, directory), ReadCopy(files, directory));
        return Format switch
        {
            SmallFileFormat.Copied when copy is not null && !IsOfEarlierVersion(text, copy) => copy,
            SmallFileFormat.Copied => text?.StartsWith(Prefix, StringComparison.Ordinal) == true ? text[1..] : text,
            SmallFileFormat.Edited when Trim(text) is { } edit => copy is null || IsEdit(edit, copy) ? edit : copy,
            SmallFileFormat.Slots => FindSlot(files, directory, 0) ?? FindSlot(files, directory, 1),
            _ => text?.Length - Encode(string.Empty).Length is >= 0 and int length
                && text!.Substring(Prefix.Length, length) is var content && Encode(content) == text ? content : null,
        };
    }

    /// <summary>Returns the content of one slot; null if that is missing or damaged.</summary>
    public string? FindSlot(IFileSystem files, string directory, int slot) => Exists(files, directory)
        && AtomicFile.Read(files, Path.Combine(directory, Name), slot * SlotSize, SlotSize) is var text
        && text.TrimEnd().LastIndexOf(' ') is var end && end >= Prefix.Length
        && text[Prefix.Length..end] is var content && EncodeSlot(content) == text ? content : null;

    /// <summary>Returns the text of one slot.</summary>
    public string EncodeSlot(string content) =>
        $"{Prefix}{content} {Crc32C.TextOf(Prefix + content)}".PadRight(SlotSize - 1) + "\n";

    /// <summary>Removes what editors add to a text.</summary>
    public static string? Trim(string? text) => text?.TrimStart('\uFEFF').TrimEnd('\n');

    /// <summary>Returns the content of the <see cref="CheckedCopy"/>; null if there is no valid one.</summary>
    public string? ReadCopy(IFileSystem files, string directory) =>
        HasCopy ? CheckedCopy.Read(files, FolderOfCopy(directory), Name) : null;

    /// <summary>Replaces only that copy, durably.</summary>
    public void WriteCopy(IFileSystem files, string directory, string content)
    {
        if (Format == SmallFileFormat.Edited)
        {
            files.CreateDirectory(FolderOfCopy(directory));
        }

        CheckedCopy.Write(files, FolderOfCopy(directory), Name, content);
    }

    /// <summary>Reads from the disk whether the file, and its copy, have a content. Null stands for no file.</summary>
    public bool Holds(IFileSystem files, string directory, string? content)
    {
        files.DropFromCache(Path.Combine(directory, Name));
        return ReadText(files, directory) == (content is null ? null : Encode(content))
            && (!HasCopy || ReadCopy(files, directory) == content);
    }

    /// <summary>Replaces the file durably. Null removes it.</summary>
    public void Write(IFileSystem files, string directory, string? content)
    {
        if (content is not null)
        {
            if (HasCopy)
            {
                WriteCopy(files, directory, content);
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

    private string FolderOfCopy(string directory) =>
        Format == SmallFileFormat.Edited ? Path.Combine(directory, "trees") : directory;

    private string Encode(string content) => Format switch
    {
        SmallFileFormat.Line => $"{Prefix}{content} {Crc32C.TextOf(Prefix + content)}\n",
        SmallFileFormat.Lines => $"{Prefix}{content}{Crc32C.TextOf(Prefix + content)}\n",
        SmallFileFormat.Slots => EncodeSlot(content) + EncodeSlot(content),
        SmallFileFormat.Edited => content + "\n",
        _ => Prefix + content,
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

    /// <summary>A text that operators may edit or delete, with a <see cref="CheckedCopy"/> beside the trees.</summary>
    Edited,

    /// <summary>Two lines with checksums, each in its own sector, so that one can be overwritten in place.</summary>
    Slots,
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
