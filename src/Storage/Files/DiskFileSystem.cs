using System.Runtime.InteropServices;
using GrainKeeper.Platform.Native;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Storage.Files;

/// <summary>The operating system's file system.</summary>
internal sealed class DiskFileSystem : IFileSystem
{
    private DiskFileSystem()
    {
    }

    public static DiskFileSystem Instance { get; } = new();

    /// <summary>
    /// Like <see cref="CreateDirectory"/>, but throws the system's own errors. Each name is flushed before the next
    /// level is created. So a killed process leaves only the deepest name unflushed, and the next call flushes it.
    /// </summary>
    public static void CreateDurably(string path)
    {
        var level = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        if (Path.GetDirectoryName(level) is not { } parent)
        {
            return;
        }

        if (!Directory.Exists(level))
        {
            CreateDurably(parent);
            Directory.CreateDirectory(level);
        }

        FlushDirectory(parent, mayBeUnreadable: true);
    }

    public void CreateDirectory(string path)
    {
        try
        {
            CreateDurably(path);
        }
        catch (Exception e) when (e is UnauthorizedAccessException or IOException and not StorageException)
        {
            throw DiskErrorTranslator.From("create the directory", path, e);
        }
    }

    public bool DirectoryExists(string path) => Directory.Exists(path);

    public bool FileExists(string path) => File.Exists(path);

    public IReadOnlyList<string> List(string directory)
    {
        try
        {
            return [.. Directory.EnumerateFiles(directory).Select(p => Path.GetFileName(p)).Order(StringComparer.Ordinal)];
        }
        catch (Exception e) when (e is UnauthorizedAccessException or IOException)
        {
            throw DiskErrorTranslator.From("list", directory, e);
        }
    }

    public IStorageFile Create(string path) => Open("create", path, FileMode.Create, FileAccess.ReadWrite);

    public IStorageFile OpenRead(string path) => Open("open", path, FileMode.Open, FileAccess.Read);

    public IStorageFile OpenWrite(string path) => Open("open for writing", path, FileMode.Open, FileAccess.ReadWrite);

    public IFileWriter OpenDirect(string path, long offset) =>
        NativeMethods.TryOpenDirect(path) is { } handle && DirectFileWriter.TryCreate(new DiskFile(path, handle), offset) is { } writer ? writer : OpenWrite(path);

    public void Rename(string from, string to)
    {
        try
        {
            BusyFiles.Replace(from, to);
        }
        catch (Exception e) when (e is UnauthorizedAccessException or IOException)
        {
            throw DiskErrorTranslator.From($"rename to {Path.GetFileName(to)}", from, e);
        }
    }

    public void Delete(string path)
    {
        try
        {
            BusyFiles.Change(() => File.Delete(path));
        }
        catch (Exception e) when (e is UnauthorizedAccessException or IOException)
        {
            throw DiskErrorTranslator.From("delete", path, e);
        }
    }

    public void FlushDirectory(string path) => FlushDirectory(path, mayBeUnreadable: false);

    /// <summary>
    /// Flushes a directory. One outside the server's data may not permit that: a user can create entries in a directory
    /// that it cannot read, and a volume can be mounted in a read-only file system.
    /// </summary>
    public static void FlushDirectory(string path, bool mayBeUnreadable)
    {
        // Windows makes names durable itself and cannot open a directory for this.
        if (!CurrentPlatform.IsUnix)
        {
            return;
        }

        var descriptor = NativeMethods.OpenToRead(path);
        if (descriptor < 0)
        {
            var error = Marshal.GetLastPInvokeError();
            if (mayBeUnreadable && DiskErrorTranslator.IsForbidden(error))
            {
                return;
            }

            throw DiskErrorTranslator.FromErrno("open the directory", path, error);
        }

        try
        {
            while (Libc.Flush(descriptor) != 0)
            {
                var errno = Marshal.GetLastPInvokeError();
                if (DiskErrorTranslator.IsUnsupported(errno)
                    || (mayBeUnreadable && DiskErrorTranslator.IsForbidden(errno)))
                {
                    // Some network and FUSE file systems cannot flush directories. Nothing more can be done on them.
                    return;
                }

                if (errno != NativeMethods.InterruptedCall)
                {
                    throw DiskErrorTranslator.FromErrno("flush the directory", path, errno);
                }
            }
        }
        finally
        {
            _ = Libc.Close(descriptor);
        }
    }

    public void DropFromCache(string path)
    {
        const int DontNeed = 4;
        if (CurrentPlatform.IsLinux && Environment.Is64BitProcess
            && NativeMethods.OpenToRead(path) is >= 0 and var file)
        {
            _ = Libc.Advise(file, 0, 0, DontNeed);
            _ = Libc.Close(file);
        }
    }

    public long? FreeSpace(string directory) => CurrentPlatform.SpaceOf(directory)?.Free;

    public long? VolumeSize(string directory) => CurrentPlatform.SpaceOf(directory)?.Size;

    public IDisposable Lock(string directory) => DirectoryLock.Take(directory);

    private static DiskFile Open(string operation, string path, FileMode mode, FileAccess access)
    {
        SafeFileHandle? handle = null;
        try
        {
            BusyFiles.Open(() => handle = File.OpenHandle(path, mode, access, FileShare.ReadWrite | FileShare.Delete));
            return new DiskFile(path, handle!);
        }
        catch (Exception e) when (e is UnauthorizedAccessException or IOException)
        {
            handle?.Dispose();
            throw (access == FileAccess.Read ? DiskErrorTranslator.FindDamage(path, 0, e) : null)
                ?? DiskErrorTranslator.From(operation, path, e);
        }
    }
}

/// <summary>Converts operating system errors into messages for an operator.</summary>
internal static class DiskErrorTranslator
{
    private const int NotPermitted = 1;
    private const int IoError = 5;
    private const int AccessDenied = 13;
    private const int InvalidArgument = 22;
    private const int TooManyOpenFiles = 24;
    private const int NoSpace = 28;
    private const int ReadOnly = 30;
    private const int BadChecksum = 74;
    private const int NotSupported = 95;
    private const int BadStructure = 117;
    private const int QuotaExceeded = 122;
    private const int WindowsBadChecksum = unchecked((int)0x80070017);
    private const int WindowsHandleDiskFull = 39;
    private const int WindowsDiskFull = 112;

    public static StorageException From(string operation, string path, Exception cause)
    {
        var code = cause is UnauthorizedAccessException ? AccessDenied : cause.HResult & 0xffff;
        return Make(code, $"cannot {operation} {path}: {cause.Message} {Remedy(code)}", cause);
    }

    /// <summary>Translates an error of a read by which the disk reports damage; null for other errors.</summary>
    public static StorageCorruptException? FindDamage(string path, long offset, Exception cause) =>
        cause is IOException { HResult: IoError or BadChecksum or BadStructure or WindowsBadChecksum }
            ? new(path, offset, $"the disk cannot read it ({cause.Message})", StorageCorruptException.TakeFromLeader)
            : null;

    public static StorageException FromErrno(string operation, string path, int errno) =>
        Make(errno, $"cannot {operation} {path}: {System.Runtime.InteropServices.Marshal.GetPInvokeErrorMessage(errno)} (error {errno}). {Remedy(errno)}", null);

    /// <summary>Whether an error of fsync means that the file system does not offer it for this kind of file.</summary>
    public static bool IsUnsupported(int errno) => errno is InvalidArgument or NotSupported;

    /// <summary>Whether permissions, a sandbox or a read-only mount have caused an error.</summary>
    public static bool IsForbidden(int errno) => errno is NotPermitted or AccessDenied or ReadOnly;

    /// <summary>Whether a read or write has failed with EINVAL, by which Linux rejects the alignment of direct I/O.</summary>
    public static bool IsInvalidArgument(StorageException error) => error.InnerException is IOException { HResult: InvalidArgument };

    private static StorageException Make(int code, string message, Exception? cause) =>
        code is NoSpace or QuotaExceeded or WindowsDiskFull or WindowsHandleDiskFull ? new DiskFullException(message, cause) : new StorageException(message, cause!);

    private static string Remedy(int code) => code switch
    {
        NoSpace or WindowsDiskFull or WindowsHandleDiskFull =>
            "The disk is full: free space or enlarge it, then start the server again. Acknowledged writes are not lost.",
        QuotaExceeded => "The disk quota is used up: raise it or free space, then start the server again. Acknowledged writes are not lost.",
        IoError => "The disk reports an error: check it and the kernel's log before you start the server again. Acknowledged writes are not lost.",
        AccessDenied => "Give the server's user permission to read and write the data directory and everything in it.",
        ReadOnly => "The file system is read-only for this process: check the disk and the kernel's log, then remount it; a systemd unit with ProtectSystem= needs the directory in ReadWritePaths=.",
        TooManyOpenFiles => "Raise the limit of open files (ulimit -n) of the server's user.",
        _ => "The server stops so that it never acknowledges a write that is not on disk; remove the cause and start it again.",
    };
}

/// <summary>Opens files in ways that the framework does not offer: directories, lock files, direct I/O.</summary>
internal static class NativeMethods
{
    public const int InterruptedCall = 4;
    public const int WouldBlock = 11;
    public const int ExclusiveNonBlocking = 2 | 4;
    public const int Unlock = 8;

    private const int ReadWrite = 2;
    private const int CreateIfMissing = 0x40;
    private const int CloseOnExec = 0x80000;
    private const int DirectOnX64 = 0x4000;
    private const int DirectOnArm64 = 0x10000;
    private const int OwnerOnly = 0x180;

    public static int OpenToRead(string path) => Libc.Open(path, CurrentPlatform.IsLinux ? CloseOnExec : 0, 0);

    /// <summary>Opens a lock file on Linux without the shared lock that the framework takes on every file it opens.</summary>
    public static SafeFileHandle OpenLockFile(string path) =>
        new(Libc.Open(path, ReadWrite | CreateIfMissing | CloseOnExec, OwnerOnly), ownsHandle: true);

    /// <summary>Opens a file for direct I/O (O_DIRECT).</summary>
    /// <returns>Null if the platform or the file system does not support it, or the file cannot be opened.</returns>
    public static SafeFileHandle? TryOpenDirect(string path)
    {
        var direct = RuntimeInformation.ProcessArchitecture switch { Architecture.X64 => DirectOnX64, Architecture.Arm64 => DirectOnArm64, _ => 0 };
        return CurrentPlatform.IsLinux && direct != 0
            && Libc.Open(path, ReadWrite | direct | CloseOnExec, 0) is >= 0 and var descriptor
            ? new SafeFileHandle(descriptor, ownsHandle: true)
            : null;
    }
}
