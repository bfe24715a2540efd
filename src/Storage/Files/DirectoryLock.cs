using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Platform.Native;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Storage.Files;

/// <summary>
/// An exclusive lock on a data directory: a kernel lock on its <c>lock</c> file, which the kernel releases when the process ends for whatever
/// reason. The file contains the owner's process id only for the error message of a second server.
/// </summary>
internal sealed class DirectoryLock : IDisposable
{
    private readonly SafeFileHandle _handle;

    private DirectoryLock(SafeFileHandle handle) => _handle = handle;

    public static DirectoryLock Take(string directory)
    {
        var path = Path.Combine(directory, FileNames.Lock);
        var handle = CurrentPlatform.IsLinux ? TakeOnLinux(directory, path) : TakeElsewhere(directory, path);
        try
        {
            RandomAccess.SetLength(handle, 0);
            RandomAccess.Write(handle, Encoding.ASCII.GetBytes(Environment.ProcessId.ToString(CultureInfo.InvariantCulture)), 0);
            return new DirectoryLock(handle);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            handle.Dispose();
            throw DiskErrorTranslator.From("write the process id to", path, e);
        }
    }

    public void Dispose()
    {
        // Closing the file is not enough: a child process that is being started shares the lock until it executes its program.
        if (CurrentPlatform.IsLinux && !_handle.IsClosed)
        {
            _ = Libc.Lock(_handle, NativeMethods.Unlock);
        }

        _handle.Dispose();
    }

    private static SafeFileHandle TakeOnLinux(string directory, string path)
    {
        var handle = NativeMethods.OpenLockFile(path);
        if (handle.IsInvalid)
        {
            throw DiskErrorTranslator.FromErrno("open", path, Marshal.GetLastPInvokeError());
        }

        while (Libc.Lock(handle, NativeMethods.ExclusiveNonBlocking) != 0)
        {
            var errno = Marshal.GetLastPInvokeError();
            if (errno == NativeMethods.InterruptedCall)
            {
                continue;
            }

            var holder = errno == NativeMethods.WouldBlock ? ReadHolder(handle) : null;
            handle.Dispose();
            throw errno == NativeMethods.WouldBlock ? new DirectoryInUseException(directory, holder) : DiskErrorTranslator.FromErrno("lock", path, errno);
        }

        return handle;
    }

    private static SafeFileHandle TakeElsewhere(string directory, string path)
    {
        try
        {
            return File.OpenHandle(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
        }
        catch (UnauthorizedAccessException e)
        {
            throw DiskErrorTranslator.From("lock", path, e);
        }
        catch (IOException)
        {
            throw new DirectoryInUseException(directory, holder: null);
        }
    }

    private static int? ReadHolder(SafeFileHandle handle)
    {
        try
        {
            Span<byte> text = stackalloc byte[16];
            var length = RandomAccess.Read(handle, text, 0);
            return int.TryParse(text[..length], NumberStyles.None, CultureInfo.InvariantCulture, out var pid) ? pid : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
