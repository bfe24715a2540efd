namespace GrainKeeper.Storage.Files;

/// <summary>The directory operations that storage needs. Changes of names become durable only by <see cref="FlushDirectory"/>.</summary>
internal interface IFileSystem
{
    /// <summary>Creates the directory and its parents, durably.</summary>
    void CreateDirectory(string path);

    bool DirectoryExists(string path);

    bool FileExists(string path);

    /// <summary>Returns the names (not paths) of the files in the directory, in ordinal order.</summary>
    IReadOnlyList<string> List(string directory);

    /// <summary>Creates an empty file, or truncates an existing one.</summary>
    IStorageFile Create(string path);

    IStorageFile OpenRead(string path);

    IStorageFile OpenWrite(string path);

    /// <summary>Opens a file for consecutive writes from an offset on, with direct I/O if the system supports it. Bytes after the last write may be overwritten with zeros, which may extend the file.</summary>
    IFileWriter OpenDirect(string path, long offset) => OpenWrite(path);

    /// <summary>Renames a file and atomically replaces an existing file of the new name.</summary>
    void Rename(string from, string to);

    void Delete(string path);

    void FlushDirectory(string path);

    /// <summary>Makes the next reads of a file reach the disk, if the system supports that.</summary>
    void DropFromCache(string path)
    {
    }

    /// <summary>The number of bytes that this process can still write; null if unknown.</summary>
    long? FreeSpace(string directory) => null;

    /// <summary>The size of the directory's volume in bytes; null if unknown.</summary>
    long? VolumeSize(string directory) => null;

    /// <summary>Takes an exclusive lock, which is released when the process ends.</summary>
    /// <exception cref="DirectoryInUseException">Another process holds the lock.</exception>
    IDisposable Lock(string directory);
}

/// <summary>Helper methods for <see cref="IFileSystem"/>.</summary>
internal static class FileSystemExtensions
{
    private const int TruncationStep = 4 * 1024 * 1024;

    /// <summary>Gives an obsolete file a temporary name, so that the next start removes it: the first step of deleting it. The caller flushes the directory.</summary>
    /// <returns>The new path, for <see cref="Erase"/>.</returns>
    public static string SetAside(this IFileSystem files, string path)
    {
        var aside = path + FileNames.TemporarySuffix;
        if (files.FileExists(path))
        {
            files.Rename(path, aside);
        }

        return aside;
    }

    /// <summary>
    /// Deletes a file that was durably set aside, in small steps. Deleting 100 MB at once blocks the file system's journal, and with it every flush of other files,
    /// for 30 to 50 ms (ext4).
    /// </summary>
    public static void Erase(this IFileSystem files, string path)
    {
        if (!files.FileExists(path))
        {
            return;
        }

        using (var file = files.OpenWrite(path))
        {
            for (var length = file.Length - TruncationStep; length > 0; length -= TruncationStep)
            {
                file.SetLength(length);
            }
        }

        files.Delete(path);
    }

    /// <summary>
    /// Throws if a file has been purged. Tools that read the directory of a running server call this before they report damage: the server truncates
    /// a file while it purges it, which looks like damage to a reader.
    /// </summary>
    /// <exception cref="StorageException">The file no longer has this path.</exception>
    public static void ThrowIfPurged(this IFileSystem files, string path)
    {
        if (!files.FileExists(path))
        {
            throw new StorageException($"{path} was purged by the running server while it was being read: repeat the command, or read a copy of the directory");
        }
    }

    public static long OpenReadLength(this IFileSystem files, string path)
    {
        using var file = files.OpenRead(path);
        return file.Length;
    }
}

/// <summary>A file that is open for writing.</summary>
internal interface IFileWriter : IDisposable
{
    /// <summary>Writes all bytes or throws.</summary>
    void Write(long offset, ReadOnlySpan<byte> data);

    /// <summary>Makes the content durable, and the metadata that is needed to read it (fdatasync).</summary>
    void FlushData();
}

/// <summary>An open file. All disk access of storage goes through this interface, so that tests can make every call fail.</summary>
internal interface IStorageFile : IFileWriter
{
    string Path { get; }

    long Length { get; }

    /// <summary>Fills the buffer, or reads up to the end of the file.</summary>
    /// <returns>The number of bytes read.</returns>
    int Read(long offset, Span<byte> buffer);

    void SetLength(long length);

    /// <summary>Makes content and metadata durable (fsync).</summary>
    void Flush();
}
