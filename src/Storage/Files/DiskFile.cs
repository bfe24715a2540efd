using System.Runtime.InteropServices;
using GrainKeeper.Platform.Native;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Storage.Files;

/// <summary>A file on disk.</summary>
internal sealed class DiskFile(string path, SafeFileHandle handle) : IStorageFile
{
    public string Path => path;

    public long Length
    {
        get
        {
            try
            {
                return RandomAccess.GetLength(handle);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                throw DiskErrorTranslator.From("read the length of", path, e);
            }
        }
    }

    /// <summary>Makes the content of a stream durable. The stream's own method hides the errors of the disk.</summary>
    /// <exception cref="IOException">The content may not be on the disk.</exception>
    public static void Flush(FileStream stream)
    {
        stream.Flush();
        if (!CurrentPlatform.IsUnix)
        {
            RandomAccess.FlushToDisk(stream.SafeFileHandle);
            return;
        }

        while (Libc.Flush(stream.SafeFileHandle) != 0 && Marshal.GetLastPInvokeError() is var errno
            && !DiskErrorTranslator.IsUnsupported(errno))
        {
            if (errno != NativeMethods.InterruptedCall)
            {
                throw new IOException(
                    $"cannot flush {stream.Name}: {Marshal.GetPInvokeErrorMessage(errno)}. Check the disk", errno);
            }
        }

        if (!CurrentPlatform.IsLinux)
        {
            // On macOS only this call empties the cache of the drive.
            RandomAccess.FlushToDisk(stream.SafeFileHandle);
        }
    }

    public int Read(long offset, Span<byte> buffer)
    {
        try
        {
            var done = 0;
            while (done < buffer.Length)
            {
                var read = RandomAccess.Read(handle, buffer[done..], offset + done);
                if (read == 0)
                {
                    break;
                }

                done += read;
            }

            return done;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw DiskErrorTranslator.FindDamage(path, offset, e)
                ?? DiskErrorTranslator.From($"read {buffer.Length} bytes at offset {offset} of", path, e);
        }
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        try
        {
            RandomAccess.Write(handle, data, offset);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw DiskErrorTranslator.From($"write {data.Length} bytes at offset {offset} to", path, e);
        }
    }

    public void SetLength(long length)
    {
        try
        {
            RandomAccess.SetLength(handle, length);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw DiskErrorTranslator.From($"set the length to {length} of", path, e);
        }
    }

    public void FlushData()
    {
        if (CurrentPlatform.IsLinux)
        {
            FlushOnUnix(Libc.FlushData);
        }
        else
        {
            FlushElsewhere();
        }
    }

    public void Flush()
    {
        if (CurrentPlatform.IsLinux)
        {
            FlushOnUnix(Libc.Flush);
        }
        else
        {
            FlushElsewhere();
        }
    }

    public void Dispose() => handle.Dispose();

    // Calls fsync directly, because the framework ignores some of its errors. One of them is EROFS, by which ext4 reports that it has become read-only after a failed write.
    private void FlushOnUnix(Func<SafeFileHandle, int> flush)
    {
        while (flush(handle) != 0)
        {
            var errno = Marshal.GetLastPInvokeError();
            if (errno != NativeMethods.InterruptedCall)
            {
                throw DiskErrorTranslator.FromErrno("flush", path, errno);
            }
        }
    }

    private void FlushElsewhere()
    {
        if (CurrentPlatform.PrefixOfTestData is { } prefix && path.StartsWith(prefix, StringComparison.Ordinal))
        {
            return;
        }

        if (CurrentPlatform.IsUnix)
        {
            // On macOS this call reports the errors, and the next one empties the cache of the drive.
            FlushOnUnix(Libc.Flush);
        }

        try
        {
            RandomAccess.FlushToDisk(handle);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw DiskErrorTranslator.From("flush", path, e);
        }
    }
}
