using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>
/// How far a log is known to be durable. It is stored outside the log, because a log that has lost its end looks like
/// one that was never longer.
/// </summary>
/// <remarks>
/// The file is flushed at a start, a new epoch, a new segment, after 200 ms without writes, and at a stop. So after a
/// stop or an idle crash, no record can disappear unnoticed, and after a power failure at most one segment. TRUNC and
/// the installation of a snapshot lower the extent first.
/// </remarks>
/// <param name="Epoch">The current epoch. A later one on disk shows that an earlier version has run since.</param>
/// <param name="Last">The log reaches at least this zxid.</param>
/// <param name="Committed">The transactions up to this zxid were committed.</param>
/// <param name="Id">The identity of the history.</param>
internal readonly record struct DurableExtent(Epoch Epoch, Zxid Last, Zxid Committed, HistoryId Id)
{
    /// <summary>Reads an extent; null if its file is missing or damaged.</summary>
    public static DurableExtent? Find(IFileSystem files, string directory, string name = FileNames.Extent) =>
        new ExtentFile(files, directory, name).Value;

    /// <summary>Reads the extent that a replica's log must reach; null if none is known.</summary>
    /// <exception cref="StorageCorruptException">The file is damaged or lost.</exception>
    public static DurableExtent? Read(IFileSystem files, string directory, Epoch current)
    {
        var path = Path.Combine(directory, FileNames.Extent);
        if (current != Epoch.None && ExtentFile.IsLost(files, directory))
        {
            throw new StorageCorruptException(
                path,
                0,
                ExtentFile.Missing,
                $"{StorageCorruptException.TakeFromLeader}. Only if you know that the log is complete, delete "
                + $"'{FileNames.ExtentMark}' in the same directory instead");
        }

        if (current == Epoch.None || SmallFiles.Extent.Read(files, directory) is null)
        {
            return null;
        }

        var extent = Find(files, directory) ?? throw SmallFiles.Extent.Corrupt(directory);

        // Earlier versions truncate the log without lowering the extent.
        return extent.Epoch < current ? null : extent;
    }
}

/// <summary>
/// The file of a <see cref="DurableExtent"/>. It has two slots in separate sectors. A write never changes the one that
/// was flushed last, so it needs neither a rename nor a flush to be safe. Not thread-safe.
/// </summary>
internal sealed class ExtentFile
{
    public const string Missing = "the file is missing, so the log may be incomplete";

    private const string Mark = "\n";

    private readonly IFileSystem _files;
    private readonly string _directory;
    private readonly SmallFile _file;
    private readonly string _path;
    private long _sequence;
    private int _slot;
    private bool _isFlushed;

    /// <summary>Reads the file, if it exists.</summary>
    public ExtentFile(IFileSystem files, string directory, string name = FileNames.Extent)
    {
        (_files, _directory, _path) = (files, directory, Path.Combine(directory, name));
        _file = SmallFiles.Extent with { Name = name };
        var (first, second) = (ReadSlot(0), ReadSlot(1));

        // A killed process may not have flushed the newer slot, so the next write uses it again.
        _slot = second?.Sequence > (first?.Sequence ?? -1) ? 1 : 0;
        var newer = _slot == 0 ? first : second;
        (_sequence, Value) = (newer?.Sequence ?? 0, newer?.Extent);
    }

    /// <summary>The extent that was read or written last.</summary>
    public DurableExtent? Value { get; private set; }

    /// <summary>Whether a directory lacks the file, although it has had one.</summary>
    public static bool IsLost(IFileSystem files, string directory) =>
        files.FileExists(MarkIn(directory)) && !files.FileExists(Path.Combine(directory, FileNames.Extent));

    /// <summary>Deletes the file so that it does not count as lost. The caller flushes the directory.</summary>
    public static void Delete(IFileSystem files, string directory)
    {
        files.Delete(MarkIn(directory));
        files.Delete(Path.Combine(directory, FileNames.Extent));
    }

    /// <summary>Reads whether the mark and both slots are valid, and one slot contains the latest value.</summary>
    public bool IsIntact() => HasMark()
        && ReadSlot(0) is { } first && ReadSlot(1) is { } second
        && (first.Extent == Value || second.Extent == Value);

    /// <summary>Creates or replaces the file, durably.</summary>
    public void Replace(DurableExtent extent)
    {
        _file.Write(_files, _directory, Format(++_sequence, extent));
        (Value, _isFlushed) = (extent, true);
        if (!HasMark())
        {
            SmallFiles.ExtentMark.Write(_files, _directory, Mark);
        }
    }

    /// <summary>Stores a greater extent. Without a flush, it survives the end of the process.</summary>
    public void Raise(DurableExtent extent, bool flush)
    {
        try
        {
            if (extent != Value || (flush && !_isFlushed))
            {
                Write(extent, flush);
            }
        }
        catch (DiskFullException)
        {
            // A copy-on-write file system needs space even for this. The earlier extent remains true.
        }
    }

    /// <summary>Stores a smaller extent in both slots, durably, before the log becomes shorter.</summary>
    public void Lower(DurableExtent extent)
    {
        Write(extent, flush: true);
        Write(extent, flush: true);
    }

    private static string MarkIn(string directory) => Path.Combine(directory, FileNames.ExtentMark);

    private bool HasMark() => SmallFiles.ExtentMark.Find(_files, _directory) == Mark;

    private void Write(DurableExtent extent, bool flush)
    {
        // The verification restores a deleted file, unless the other files are gone too.
        if (!_files.FileExists(_path))
        {
            return;
        }

        using var file = _files.OpenWrite(_path);
        (Value, _isFlushed) = (extent, false);
        file.Write(_slot * SmallFile.SlotSize, Encoding.ASCII.GetBytes(_file.EncodeSlot(Format(++_sequence, extent))));
        if (flush)
        {
            file.FlushData();
            (_slot, _isFlushed) = (1 - _slot, true);
        }
    }

    private static string Format(long sequence, DurableExtent extent) => string.Create(
        CultureInfo.InvariantCulture,
        $"{sequence:x} {extent.Epoch.Value:x} {extent.Last.Value:x} {extent.Committed.Value:x} {extent.Id}");

    private (long Sequence, DurableExtent Extent)? ReadSlot(int slot)
    {
        var text = _file.FindSlot(_files, _directory, slot) ?? string.Empty;
        var numbers = Array.ConvertAll(text.Split(' '), Parse);
        if (numbers is not [var sequence, var epoch, var last, var end, var id])
        {
            return null;
        }

        var extent = new DurableExtent(new Epoch((int)epoch), new Zxid(last), new Zxid(end), new HistoryId(id));
        return text == Format(sequence, extent) ? (sequence, extent) : null;

        static long Parse(string digits) =>
            long.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var n) ? n : 0;
    }
}
