using System.Security.Cryptography;
using GrainKeeper.Console.Commands;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Console.Transfer;

/// <summary>
/// The destination of an export or a backup. A regular file appears only when it is complete and durable, and only its
/// owner can read it. Standard output, pipes and devices are written directly. A symbolic link is followed.
/// </summary>
internal sealed class OutputFile : IAsyncDisposable
{
    private static readonly string[] _standardOutput = ["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];
    private readonly Terminal _terminal;
    private readonly FileStream? _file;
    private readonly string? _target;

    private OutputFile(Terminal terminal, FileStream? file, string? target) =>
        (_terminal, _file, _target) = (terminal, file, target);

    /// <summary>The stream. It has no buffer.</summary>
    internal Stream Stream => _file ?? _terminal.Out;

    /// <summary>Whether the file goes to standard output, which then must not get anything else.</summary>
    internal bool IsStandardOutput => _file is null;

    /// <summary>Whether the destination is a terminal, which changes line ends and obeys control characters.</summary>
    internal bool IsTerminal => _file is null
        ? _terminal.Interactive
        : CurrentPlatform.IsLinux && Libc.IsTerminal(_file.SafeFileHandle) == 1;

    /// <summary>The regular file, which can be read back before it gets its name; otherwise null.</summary>
    internal FileStream? RegularFile => _target is null ? null : _file;

    /// <summary>The directory for temporary files.</summary>
    internal string ScratchDirectory => Path.GetDirectoryName(_target) ?? Path.GetTempPath();

    /// <summary>How many versions of a regular file remain, including the new one.</summary>
    internal int Versions { get; set; }

    /// <summary>Opens a destination. For a named pipe, this waits for the reader.</summary>
    /// <exception cref="UsageException">A regular file exists, and may not be replaced.</exception>
    internal static async Task<OutputFile> OpenAsync(
        Terminal terminal, string name, bool force, CancellationToken token)
    {
        if (_standardOutput.Contains(name))
        {
            return new OutputFile(terminal, null, null);
        }

        if (Directory.Exists(name))
        {
            throw new UsageException($"{name} is a directory: name a file");
        }

        if (await Task.Run(() => TryOpenStream(name), token).WaitAsync(token) is { } stream)
        {
            return new OutputFile(terminal, stream, null);
        }

        var file = new FileInfo(name);
        var target = (file.LinkTarget is null ? file : file.ResolveLinkTarget(returnFinalTarget: true)!).FullName;
        return File.Exists(target) && !force
            ? throw new UsageException($"{name} already exists: choose another file, or add --force to replace it")
            : new OutputFile(terminal, CreatePrivate($"{target}.{RandomName()}.part", FileOptions.None), target);
    }

    /// <summary>Creates a file that only its owner can read, and that is deleted when it is closed.</summary>
    internal static FileStream CreateScratch(string directory) =>
        CreatePrivate(Path.Combine(directory, $"gk-{RandomName()}.part"), FileOptions.DeleteOnClose);

    /// <summary>Makes the file durable, and gives it its name.</summary>
    internal async Task CompleteAsync(CancellationToken token)
    {
        await Stream.FlushAsync(token);
        if (_file is not null && _target is not null)
        {
            DiskFile.Flush(_file);
            await _file.DisposeAsync();
            RenameEarlierVersions(_target);
            BusyFiles.Replace(_file.Name, _target);
            DiskFileSystem.Instance.FlushDirectory(ScratchDirectory);
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_file is not null)
        {
            await _file.DisposeAsync();
            if (_target is not null)
            {
                File.Delete(_file.Name);
            }
        }
    }

    // Stops at the first gap, so that an interrupted attempt costs no further version.
    private void RenameEarlierVersions(string target)
    {
        var last = 0;
        while (last < Versions - 1 && File.Exists(NameOf(last)))
        {
            last++;
        }

        for (; last > 0; last--)
        {
            BusyFiles.Replace(NameOf(last - 1), NameOf(last));
        }

        string NameOf(int age) => age == 0 ? target : $"{target}.{age}";
    }

    /// <summary>Opens a pipe, a device or a file descriptor; null for a regular or missing file.</summary>
    private static FileStream? TryOpenStream(string name)
    {
        var isDescriptor = name.StartsWith("/dev/fd/", StringComparison.Ordinal)
            || name.StartsWith("/proc/self/fd/", StringComparison.Ordinal)
            || name == "/dev/stderr";
        FileStream stream;
        try
        {
            stream = new FileStream(name, FileMode.Open, FileAccess.Write, FileShare.ReadWrite, bufferSize: 0);
        }
        catch (Exception e) when (e is FileNotFoundException or UnauthorizedAccessException && !isDescriptor)
        {
            return null;
        }

        if (isDescriptor && stream.CanSeek)
        {
            // The shell has already truncated the file, or appends to it.
            stream.Seek(0, SeekOrigin.End);
        }

        if (isDescriptor || !stream.CanSeek || (stream.Length == 0 && !CanTruncate(stream)))
        {
            return stream;
        }

        stream.Dispose();
        return null;
    }

    // Devices such as /dev/null can seek, but only a regular file has a length that can be set.
    private static bool CanTruncate(FileStream empty)
    {
        try
        {
            empty.SetLength(0);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private static string RandomName() => RandomNumberGenerator.GetHexString(8, lowercase: true);

    // Nodes may contain secrets. An existing file is never opened, because it would keep its owner and permissions.
    private static FileStream CreatePrivate(string name, FileOptions kind)
    {
        var options = new FileStreamOptions
        {
            Mode = FileMode.CreateNew, Access = FileAccess.ReadWrite, BufferSize = 0, Options = kind,
        };
        return PrivateFiles.Open(name, options);
    }
}
