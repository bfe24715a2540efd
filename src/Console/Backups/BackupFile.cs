using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Contracts;

namespace GrainKeeper.Console.Backups;

/// <summary>The file format of a backup (docs/use/backup.md): a line that lists the trees, an export of each tree, and a line with the checksum of everything before it.</summary>
internal static class BackupFile
{
    internal const int Version = 3;
    private const string Begin = "backup";
    private const string NoBackup = "this file was not written by 'gk backup', or is compressed";
    private const string EndBefore = "{\"gk\":\"backup-end\",\"sha256\":\"";
    private const string EndBehind = "\"}\n";
    private static readonly int _endLength = EndBefore.Length + (2 * SHA256.HashSizeInBytes) + EndBehind.Length;

    internal static async Task WriteHeaderAsync(Stream output, IReadOnlyList<BackupTreeEntry> trees, CancellationToken token)
    {
        await JsonSerializer.SerializeAsync(output, new BackupHeader(Begin, Version, DateTime.UtcNow.ToString("O"), trees), ExportFormat.Options, token);
        output.WriteByte((byte)'\n');
    }

    /// <summary>Writes the content of a backup, and then the line with its checksum.</summary>
    internal static async Task WriteAsync(Stream output, Func<Stream, Task> content, CancellationToken token)
    {
        using var hash = SHA256.Create();
        await using (var hashed = new CryptoStream(output, hash, CryptoStreamMode.Write, leaveOpen: true))
        await using (var buffered = new BufferedStream(hashed, 256 * 1024))
        {
            await content(buffered);
        }

        var end = EndBefore + Convert.ToHexStringLower(hash.Hash!) + EndBehind;
        await output.WriteAsync(Encoding.ASCII.GetBytes(end), token);
    }

    /// <summary>Opens a backup as a file that can be read twice.</summary>
    internal static async Task<FileStream> OpenAsync(Terminal terminal, string file, CancellationToken token)
    {
        // Opening a named pipe waits for its writer.
        var input = file == "-"
            ? terminal.In()
            : await Task.Run(() => new FileStream(file, FileMode.Open, FileAccess.Read, FileShare.ReadWrite), token)
                .WaitAsync(token);
        if (input is FileStream { CanSeek: true } regular)
        {
            return regular;
        }

        await using (input)
        {
            return await SpoolAsync(input, token);
        }
    }

    /// <summary>Copies a backup from a pipe to a temporary file, because it must be verified before its use.</summary>
    /// <exception cref="FormatException">The input is not a backup.</exception>
    internal static async Task<FileStream> SpoolAsync(Stream input, CancellationToken token)
    {
        var expected = Encoding.ASCII.GetBytes($"{{\"gk\":\"{Begin}\"");
        var start = new byte[expected.Length];
        await input.ReadAtLeastAsync(start, start.Length, throwOnEndOfStream: false, token);
        if (!start.AsSpan().SequenceEqual(expected))
        {
            throw new FormatException(NoBackup);
        }

        var file = OutputFile.CreateScratch(Path.GetTempPath());
        try
        {
            await file.WriteAsync(start, token);
            await input.CopyToAsync(file, token);
            file.Seek(0, SeekOrigin.Begin);
            return file;
        }
        catch
        {
            await file.DisposeAsync();
            throw;
        }
    }

    /// <summary>Reads the first line of a file and verifies the checksum of the whole file.</summary>
    /// <exception cref="FormatException">The file is not a backup, has a later format version, or is damaged.</exception>
    internal static async Task<BackupHeader> CheckAsync(FileStream file, CancellationToken token)
    {
        await using (var lines = new BoundedLineReader(file, ExportReader.MaxLineLength))
        {
            var header = await lines.ReadAsync(token) is { } first ? Read(first) : null;
            if (header?.Gk != Begin)
            {
                throw new FormatException(NoBackup);
            }

            if (header.Version is < 1 or > Version)
            {
                throw new FormatException($"the backup has format version {header.Version}, but this gk reads versions "
                    + $"1 to {Version}: use the gk that wrote it, or a later version");
            }

            var tail = new byte[_endLength];
            file.Seek(-Math.Min(_endLength, file.Length), SeekOrigin.End);
            await file.ReadAtLeastAsync(tail, tail.Length, throwOnEndOfStream: false, token);
            var checksum = await HashAsync(file, Math.Max(0, file.Length - _endLength), token);
            if (Encoding.ASCII.GetString(tail) != EndBefore + checksum + EndBehind)
            {
                throw new FormatException(
                    "the backup is truncated or damaged: its checksum does not match. Use another copy");
            }

            return header.Trees?.All(t => t is { Zxid: not null } && TreeName.IsValid(t.Tree)) == true
                ? header with { Checksum = checksum }
                : throw new FormatException("line 1 does not list each tree's name and zxid: use another copy");
        }
    }

    private static BackupHeader? Read(byte[] line)
    {
        try
        {
            return JsonSerializer.Deserialize<BackupHeader>(line, ExportFormat.Options);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private static async Task<string> HashAsync(FileStream file, long length, CancellationToken token)
    {
        file.Seek(0, SeekOrigin.Begin);
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var buffer = new byte[128 * 1024];
        while (length > 0 && await file.ReadAsync(buffer.AsMemory(0, (int)Math.Min(buffer.Length, length)), token) is > 0 and var read)
        {
            hash.AppendData(buffer, 0, read);
            length -= read;
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }
}

/// <summary>The first line of a backup.</summary>
/// <param name="Gk">The kind of file: <c>backup</c>.</param>
/// <param name="Version">The format's version.</param>
/// <param name="Time">The time of the backup, UTC.</param>
/// <param name="Trees">The trees, in their order in the file.</param>
internal sealed record BackupHeader(string Gk, int Version, string Time, IReadOnlyList<BackupTreeEntry> Trees)
{
    /// <summary>The checksum in the last line, which identifies the backup.</summary>
    internal string Checksum { get; init; } = string.Empty;
}

/// <summary>A tree in a backup.</summary>
/// <param name="Tree">Its name.</param>
/// <param name="Zxid">The last transaction in the backup. It contains all earlier transactions and no later one.</param>
/// <param name="Origin">See <see cref="RestoreFence.ReadOriginsAsync"/>; null if unknown.</param>
internal sealed record BackupTreeEntry(string Tree, string Zxid, string? Origin = null);
