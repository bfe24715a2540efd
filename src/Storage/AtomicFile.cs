using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>Replaces small files atomically: writes a temporary file, flushes it, renames it and flushes the directory.</summary>
internal static class AtomicFile
{
    private const int MaxLength = 4096;

    /// <summary>Reads a file. If the disk cannot read it, the text is empty, which no format accepts.</summary>
    public static string Read(IFileSystem files, string path, int offset = 0, int maxLength = MaxLength)
    {
        try
        {
            using var file = files.OpenRead(path);
            var bytes = new byte[Math.Min(file.Length, maxLength)];
            return Encoding.UTF8.GetString(bytes.AsSpan(0, file.Read(offset, bytes)));
        }
        catch (StorageCorruptException)
        {
            return string.Empty;
        }
    }

    public static void Replace(IFileSystem files, string directory, string name, string content)
    {
        var path = Path.Combine(directory, name);
        var temporary = path + FileNames.TemporarySuffix;
        try
        {
            Write(files, temporary, content);
        }
        catch (DiskFullException) when (BallastFile.Delete(files, directory))
        {
            Write(files, temporary, content);
        }

        files.Rename(temporary, path);
        files.FlushDirectory(directory);
    }

    private static void Write(IFileSystem files, string path, string content)
    {
        using var file = files.Create(path);
        file.Write(0, Encoding.UTF8.GetBytes(content));
        file.Flush();
    }
}

/// <summary>
/// A file of zeros that reserves a little disk space. It is deleted when the disk is too full for a small file such as an epoch file. An election
/// must write an epoch even if another program has filled the disk. Without this reserve all servers would stop, one after the other.
/// </summary>
internal static class BallastFile
{
    private const int Size = 64 * 1024;

    /// <summary>Creates the file, unless it exists or the disk is full.</summary>
    public static void Create(IFileSystem files, string directory)
    {
        var path = PathIn(directory);
        if (files.FileExists(path))
        {
            return;
        }

        try
        {
            using var file = files.Create(path);
            file.Write(0, new byte[Size]);
            file.Flush();
        }
        catch (DiskFullException)
        {
            files.Delete(path);
        }
    }

    /// <summary>Deletes the file to free its space.</summary>
    /// <returns>False if the file does not exist.</returns>
    public static bool Delete(IFileSystem files, string directory)
    {
        var path = PathIn(directory);
        if (!files.FileExists(path))
        {
            return false;
        }

        files.Delete(path);
        return true;
    }

    private static string PathIn(string directory) => Path.Combine(directory, FileNames.Ballast);
}

/// <summary>A small file with one epoch and a checksum, one line of text, replaced atomically.</summary>
internal static class EpochFile
{
    /// <summary>Reads the file.</summary>
    /// <exception cref="StorageCorruptException">The file is missing or damaged.</exception>
    public static Epoch Read(IFileSystem files, string directory, string name) =>
        Parse(SmallFiles.Named(name).Read(files, directory)) ?? throw SmallFiles.Named(name).Corrupt(directory);

    /// <summary>Reads the file; null if it is missing or damaged.</summary>
    public static Epoch? Find(IFileSystem files, string directory, string name) =>
        Parse(SmallFiles.Named(name).Find(files, directory));

    /// <summary>Replaces the file durably.</summary>
    public static void Write(IFileSystem files, string directory, string name, Epoch epoch) =>
        SmallFiles.Named(name).Write(files, directory, epoch.ToString());

    private static Epoch? Parse(string? digits) =>
        int.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out var value) ? new Epoch(value) : null;
}
