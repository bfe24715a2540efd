using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Snapshots;

namespace GrainKeeper.Storage;

/// <summary>Prints a replica's snapshots: every slice, then every session and node, one per line.</summary>
internal static class SnapshotDump
{
    /// <summary>
    /// Prints every snapshot of the directory, or a single file, and all damage. Read-only; can run while the server runs. The nodes of a
    /// valid snapshot follow its slices. Prints only the length of the nodes' data, which may be secret. Needs as much memory as the state.
    /// </summary>
    /// <param name="output">The output.</param>
    /// <param name="path">A replica's directory or a snapshot file.</param>
    /// <returns>The number of damaged places.</returns>
    /// <exception cref="StorageException">The file or directory cannot be read, or the server has purged a snapshot in the meantime.</exception>
    public static int Write(TextWriter output, string path) => Write(output, path, DiskFileSystem.Instance);

    internal static int Write(TextWriter output, string path, IFileSystem files)
    {
        if (files.FileExists(path))
        {
            return WriteSnapshot(output, path, files);
        }

        var names = files.List(path)
            .Where(n => FileNames.TryParseSnapshot(n, out _) || n == FileNames.Install || n.EndsWith(FileNames.DamagedSuffix, StringComparison.Ordinal))
            .ToArray();
        if (names.Length == 0)
        {
            output.WriteLine($"no snapshots in {path}");
        }

        return names.Sum(name => WriteSnapshot(output, Path.Combine(path, name), files));
    }

    private static int WriteSnapshot(TextWriter output, string path, IFileSystem files)
    {
        var state = new ReplicaState();
        var writer = (IStateWriter?)state.BeginRestore();
        try
        {
            using var reader = SnapshotFileReader.Open(files, path);
            Line(output, $"snapshot {path}: after zxid {reader.Zxid}");
            var damaged = 0;
            for (var offset = reader.Offset; reader.TryReadSlice(out var slice); offset = reader.Offset)
            {
                Line(output, $"offset {offset} slice {reader.Slices - 1} {slice.Length} bytes");
                damaged += Take(output, ref writer, slice, path, offset);
            }

            Line(output, $"end of {reader.Slices} slices; transactions up to zxid {reader.End} may have left traces");
            if (writer is not null)
            {
                writer.Complete(reader.Zxid);
                StateDump.Write(output, state);
            }

            return damaged;
        }
        catch (FormatException e)
        {
            Line(output, $"DAMAGED {path}: the slices do not form a valid state: {e.Message}");
            return 1;
        }
        catch (StorageCorruptException e)
        {
            files.ThrowIfPurged(path);
            Line(output, $"DAMAGED {path} at offset {e.Offset}: {e.What}");
            return 1;
        }
    }

    private static int Take(TextWriter output, ref IStateWriter? writer, ReadOnlySpan<byte> slice, string path, long offset)
    {
        if (writer is null)
        {
            return 0;
        }

        try
        {
            writer.Write(slice);
            return 0;
        }
        catch (FormatException e)
        {
            Line(output, $"DAMAGED {path} at offset {offset}: the slice is not part of a valid state: {e.Message}");
            writer = null;
            return 1;
        }
    }

    private static void Line(TextWriter output, FormattableString text) => output.WriteLine(text.ToString(CultureInfo.InvariantCulture));
}

/// <summary>The result of checking a snapshot file.</summary>
/// <param name="File">Its path.</param>
/// <param name="Zxid">The transaction after which the log is replayed.</param>
/// <param name="End">The last transaction whose changes the snapshot may contain; the same as <paramref name="Zxid"/> if the file is damaged.</param>
/// <param name="Length">The length of the file, in bytes.</param>
/// <param name="Problem">The damage; null if the snapshot is complete and every checksum is valid.</param>
internal sealed record SnapshotInspection(string File, Zxid Zxid, Zxid End, long Length, string? Problem)
{
    /// <summary>Reads every snapshot of a directory and verifies its checksums. Read-only; can run while the server runs.</summary>
    /// <param name="directory">A replica's directory.</param>
    /// <returns>The snapshots, oldest first.</returns>
    /// <exception cref="StorageException">The directory cannot be read, or the server has purged a snapshot in the meantime.</exception>
    public static IReadOnlyList<SnapshotInspection> ReadAll(string directory) => ReadAll(directory, DiskFileSystem.Instance);

    internal static IReadOnlyList<SnapshotInspection> ReadAll(string directory, IFileSystem files)
    {
        var found = new List<SnapshotInspection>();
        foreach (var name in files.List(directory))
        {
            if (FileNames.TryParseSnapshot(name, out var zxid))
            {
                found.Add(Read(Path.Combine(directory, name), zxid, files));
            }
        }

        return found;
    }

    private static SnapshotInspection Read(string path, Zxid named, IFileSystem files)
    {
        using var file = files.OpenRead(path);
        var length = file.Length;
        try
        {
            using var reader = SnapshotFileReader.Open(files, path);
            while (reader.TryReadSlice(out _))
            {
                // Reading verifies each slice.
            }

            return new SnapshotInspection(path, reader.Zxid, reader.End, length, reader.Zxid == named ? null : $"the file is named after zxid {named}, and holds {reader.Zxid}");
        }
        catch (StorageCorruptException e)
        {
            files.ThrowIfPurged(path);
            return new SnapshotInspection(path, named, named, length, $"offset {e.Offset}: {e.What}");
        }
    }
}

/// <summary>Prints a state: its sessions and nodes in order, one per line.</summary>
internal static class StateDump
{
    public static void Write(TextWriter output, ReplicaState state)
    {
        foreach (var (id, timeout) in state.Sessions.ToSortedArray())
        {
            var kept = state.ReplyCache.Contains(id)
                ? string.Create(CultureInfo.InvariantCulture, $", keeps {state.ReplyCache.CapacityOf(id)} answers, {state.ReplyCache.CountOf(id)} now, last write {state.ReplyCache.LastWriteOf(id)}")
                : string.Empty;
            output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"session 0x{id:x} timeout {timeout} ms{kept}"));
        }

        foreach (var role in state.TransactionRecordTable.ToArray().OrderBy(c => c.Key.ToString(), StringComparer.Ordinal))
        {
            output.WriteLine(OneLine(new StringBuilder($"commit {role.Key}: {string.Join(", ", role.Records().Select(r => r.Describe()))}")));
        }

        // An explicit stack, because a tree may be deeper than the thread's stack.
        var pending = new Stack<byte[]>();
        pending.Push("/"u8.ToArray());
        while (pending.TryPop(out var path))
        {
            if (!state.Tree.TryFind(path, out var node))
            {
                continue;
            }

            WriteNode(output, node);
            var children = new List<byte[]>(node.NumChildren);
            foreach (var child in node.Children)
            {
                children.Add(child.Path.ToArray());
            }

            children.Sort(static (a, b) => b.AsSpan().SequenceCompareTo(a));
            children.ForEach(pending.Push);
        }
    }

    private static void WriteNode(TextWriter output, NodeRef node)
    {
        var stat = node.Stat;
        var text = OneLine(new StringBuilder(Encoding.UTF8.GetString(node.Path)));

        text.Append(CultureInfo.InvariantCulture, $" {node.Kind}");
        text.Append(node.Kind switch
        {
            NodeKind.Ephemeral => string.Create(CultureInfo.InvariantCulture, $" of 0x{node.EphemeralOwner:x}"),
            NodeKind.Ttl => string.Create(CultureInfo.InvariantCulture, $" {node.Ttl} ms"),
            _ => string.Empty,
        });
        text.Append(CultureInfo.InvariantCulture, $" {node.Data.Length} B, {node.NumChildren} children,");
        text.Append(CultureInfo.InvariantCulture, $" czxid 0x{stat.Czxid:x} mzxid 0x{stat.Mzxid:x} pzxid 0x{stat.Pzxid:x}");
        text.Append(CultureInfo.InvariantCulture, $" version {stat.Version} cversion {stat.CVersion} aversion {stat.AVersion} acl {node.Acl}");
        output.WriteLine(text);
    }

    private static StringBuilder OneLine(StringBuilder text)
    {
        for (var i = 0; i < text.Length; i++)
        {
            text[i] = char.IsControl(text[i]) ? '?' : text[i];
        }

        return text;
    }
}
