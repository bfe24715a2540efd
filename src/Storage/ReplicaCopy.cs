using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Storage;

/// <summary>
/// Copies the directory of a running replica up to a committed transaction. Choose that transaction after
/// <see cref="CopySnapshot"/>, so that the snapshot contains nothing later. The replica's files are only read.
/// </summary>
/// <param name="source">The replica's directory.</param>
/// <param name="target">The directory of the copy, which must not exist.</param>
internal sealed class ReplicaCopy(string source, string target)
{
    private const int BufferSize = 1 << 20;
    private static readonly DiskFileSystem Files = DiskFileSystem.Instance;
    private Zxid _snapshot;

    /// <summary>The replica's directory.</summary>
    public string Source => source;

    /// <summary>Copies the files of a directory that are not a log, a snapshot, a lock, damaged or temporary.</summary>
    public static void CopyOtherFiles(string from, string to)
    {
        Directory.CreateDirectory(to);
        foreach (var name in Directory.EnumerateFiles(from).Select(path => Path.GetFileName(path)).Where(IsOther))
        {
            Copy(Path.Combine(from, name), to, null);
        }

        Files.FlushDirectory(to);
    }

    /// <summary>Copies the newest snapshot, if there is one.</summary>
    public void CopySnapshot()
    {
        Directory.CreateDirectory(target);
        _snapshot = Files.List(source).Select(n => FileNames.TryParseSnapshot(n, out var zxid) ? zxid : Zxid.Zero)
            .DefaultIfEmpty().Max();
        if (Path.Combine(source, FileNames.Snapshot(_snapshot)) is var path && File.Exists(path))
        {
            Copy(path, target, null);
        }
    }

    /// <summary>Whether the replica has logged a transaction, or a later one.</summary>
    public bool HasReached(Zxid zxid) =>
        _snapshot >= zxid || (ListSegments() is [.., var newest] && Scan(newest.Path, zxid).Last >= zxid);

    /// <summary>Copies the log up to a transaction that the replica has reached, and verifies the copy.</summary>
    /// <exception cref="StorageException">A file is damaged, or the replica has replaced it.</exception>
    public void Complete(Zxid last)
    {
        CopyOtherFiles(source, target);
        var segments = ListSegments().FindAll(s => s.First <= last && last > _snapshot);
        var first = Math.Max(0, segments.FindLastIndex(s => s.First <= _snapshot));
        foreach (var (path, _) in segments.Skip(first))
        {
            Copy(path, target, Scan(path, last).End);
        }

        var owner = ServerIdentity.Read(Files, target)
            ?? throw new StorageException($"{source} has no valid file '{FileNames.Identity}'");
        var end = StorageRecovery.Run(Files, owner, new NoState(), NullLogger.Instance).History.LastLogged;
        if (end != last)
        {
            throw new StorageException($"the log in {source} lacks transaction {last}, and has {end} before it");
        }
    }

    private static bool IsOther(string name) => name is not (FileNames.Lock or FileNames.Install or FileNames.Extent)
        && !name.EndsWith("." + FileNames.Lock, StringComparison.Ordinal)
        && !name.EndsWith(FileNames.TemporarySuffix, StringComparison.Ordinal)
        && !name.EndsWith(FileNames.DamagedSuffix, StringComparison.Ordinal)
        && !SetAsideRecords.Contains(name)
        && !FileNames.TryParseLogSegment(name, out _)
        && !FileNames.TryParseSnapshot(name, out _);

    /// <summary>Reads a segment up to a zxid. Returns the last one read, and the offset after it.</summary>
    private static (Zxid Last, long End) Scan(string path, Zxid until)
    {
        using var file = Files.OpenRead(path);
        Span<byte> bytes = stackalloc byte[LogFormat.HeaderSize];
        if (LogSegmentHeader.TryRead(bytes[..file.Read(0, bytes)], out var header) is { } problem)
        {
            throw new StorageException($"{path}: {problem}");
        }

        var scanner = new RecordScanner(file, header.Salt, LogFormat.HeaderSize, file.Length, header.After);
        while (scanner.Last < until && scanner.MoveNext())
        {
        }

        return (scanner.Last ?? header.After, scanner.NextOffset);
    }

    private static void Copy(string path, string directory, long? length)
    {
        using var from = Files.OpenRead(path);
        using var to = new FileStream(Path.Combine(directory, Path.GetFileName(path)), FileMode.CreateNew);
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode(to.SafeFileHandle, File.GetUnixFileMode(path));
        }

        var end = length ?? from.Length;
        var buffer = new byte[Math.Min(end, BufferSize)];
        while (to.Position < end)
        {
            var read = from.Read(to.Position, buffer.AsSpan(0, (int)Math.Min(buffer.Length, end - to.Position)));
            to.Write(buffer, 0, read > 0 ? read : throw new StorageException($"the server has purged {path}"));
        }

        DiskFile.Flush(to);
    }

    private List<(string Path, Zxid First)> ListSegments()
    {
        var segments = new List<(string, Zxid)>();
        foreach (var name in Files.List(source))
        {
            if (FileNames.TryParseLogSegment(name, out var first))
            {
                segments.Add((Path.Combine(source, name), first));
            }
        }

        return segments;
    }

    /// <summary>Lets a recovery verify all checksums, without the memory for a tree.</summary>
    private sealed class NoState : IRecoveryTarget, IStateWriter
    {
        public IStateWriter BeginRestore() => this;

        public void Replay(Txn txn)
        {
        }

        public void Write(ReadOnlySpan<byte> slice)
        {
        }

        public void Complete(Zxid zxid)
        {
        }
    }
}
