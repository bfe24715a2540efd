using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>
/// Exports a subtree, parents before their children, one line per node. The nodes are read one after another while other clients may change them: each node is consistent, but different nodes may be
/// from different moments of the export. Nodes that are deleted during the export are omitted, and so are the records of transactions over programs' own databases. An ACL with a hidden digest ends the export with a <see cref="Commands.UsageException"/>.
/// </summary>
internal sealed class Exporter(GrainKeeperClient client, string from, string? without, Stream output)
{
    /// <summary>Maximum number of concurrent reads.</summary>
    private const int Width = 200;

    private static readonly byte[] _lineFeed = "\n"u8.ToArray();
    private readonly Stack<(string Path, bool IsProtected)> _parents = new();
    private readonly LockNodeFilter _filter = new();
    private long _nodes;
    private long _ephemerals;
    private long _unreadable;

    /// <summary>The path of the first node that could not be read; null when all could be read.</summary>
    internal string? FirstUnreadable { get; private set; }

    /// <summary>
    /// Whether this is the first copy of a backup. It has versions and the <see cref="LockNodes"/>, and skips nodes
    /// below <c>/zookeeper</c> that the credentials cannot read exactly.
    /// </summary>
    internal bool IsForBackup { get; init; }

    /// <summary>For a backup: the nodes that existed only for locks when they were read.</summary>
    internal HashSet<string> LockNodes { get; } = new(StringComparer.Ordinal);

    /// <summary>Whether the output is a screen. Its lines then have more escapes, and the same values.</summary>
    internal bool IsOnScreen { get; init; }

    /// <summary>Whether a node below <c>/zookeeper</c> was skipped.</summary>
    internal bool HasSkippedSystemNodes { get; private set; }

    /// <summary>Whether records of transactions were omitted.</summary>
    internal bool HasOmittedRecords { get; private set; }

    /// <summary>Names a parent of records whose ACL the credentials cannot read; otherwise empty.</summary>
    internal string[] Warnings { get; private set; } = [];

    /// <summary>Whether the nodes include a grain storage of the Orleans providers.</summary>
    internal bool HasGrainStorage { get; private set; }

    /// <summary>Returns what exports lack, other than unreadable nodes.</summary>
    internal static List<string> NotKept(long ephemerals, bool records, bool quotas, bool versions = true) =>
    [
        .. versions ? ["versions"] : Array.Empty<string>(),
        "times", "zxids",
        .. ephemerals > 0 ? [$"{ephemerals} ephemeral nodes"] : Array.Empty<string>(),
        .. records ? ["records of transactions"] : Array.Empty<string>(),
        .. quotas ? ["quotas"] : Array.Empty<string>(),
    ];

    internal async Task<ExportFooter> RunAsync(string tree, ConsoleProgressBar progress, CancellationToken token)
    {
        await client.SyncAsync(from, token);
        var total = await client.GetAllChildrenNumberAsync(from, cancellationToken: token) + 1;
        await WriteAsync(new ExportHeader(ExportFormat.Header, ExportFormat.Version, tree, from, DateTime.UtcNow.ToString("O"), $"0x{client.LastZxid:x}"), token);
        await WriteNodesAsync([from], from != "/" && await HasProtectedParentAsync(token), token);
        while (_parents.TryPop(out var parent))
        {
            await WriteChildrenAsync(parent, () => progress.Report(_nodes + _ephemerals + _unreadable, total), token);
        }

        var end = new ExportFooter(ExportFormat.End, _nodes, _ephemerals, _unreadable);
        await WriteAsync(end, token);
        await output.FlushAsync(token);
        progress.Report(1, 1);
        return end;
    }

    private async Task<bool> HasProtectedParentAsync(CancellationToken token)
    {
        try
        {
            var parent = await client.GetAclAsync(Chroot.Parent(from), cancellationToken: token);
            return !parent.Acl.AllowsAnyone(Permissions.Create);
        }
        catch (NoAuthException)
        {
            return true;
        }
    }

    private async Task WriteChildrenAsync(
        (string Path, bool IsProtected) parent, Action onProgress, CancellationToken token)
    {
        var paths = client.GetChildNamesAsync(parent.Path, cancellationToken: token)
            .Select(n => parent.Path == "/" ? "/" + n : $"{parent.Path}/{n}")
            .Where(IsIncluded);
        try
        {
            await foreach (var children in paths.Chunk(Width).WithCancellation(token))
            {
                await WriteNodesAsync(children, parent.IsProtected, token);
                onProgress();
            }
        }
        catch (NoNodeException)
        {
            // The node was deleted during the export, and so were all nodes below it.
            return;
        }
    }

    private bool IsIncluded(string path)
    {
        var isRecord = EnlistedTransactionRecord.IsOmitted(from, path);
        HasOmittedRecords |= isRecord;
        HasGrainStorage |= path.Contains("/services/", StringComparison.Ordinal)
            && path.Contains("/storage-", StringComparison.Ordinal);
        return path != without && (!isRecord || IsParentOfRecords(path));
    }

    private bool IsParentOfRecords(string path) => path != from && EnlistedTransactionRecord.IsParent(path);

    private bool TrySkip(string path)
    {
        if (IsParentOfRecords(path))
        {
            Warnings = [$"the ACL of {path} is not kept: give the administrator's credentials in GK_AUTH"];
            return true;
        }

        var isSkipped = IsForBackup && ExportCommand.IsReserved(path);
        if (isSkipped)
        {
            HasSkippedSystemNodes = true;
        }

        return isSkipped;
    }

    private async Task WriteNodesAsync(string[] paths, bool isBelowProtected, CancellationToken token)
    {
        var read = await Task.WhenAll(paths.Select(p => ReadAsync(p, token)));
        var parents = new List<(string Path, bool IsProtected)>();
        foreach (var (path, found) in paths.Zip(read))
        {
            if (found is not { } node)
            {
                continue;
            }

            if (node.Kind == NodeKind.Ephemeral)
            {
                _ephemerals++;
                continue;
            }

            var line = ExportNode.Of(Relative(path), node);
            if (line.HiddenEntry is not null && TrySkip(path))
            {
                continue;
            }

            var isOnlyAcl = IsParentOfRecords(path);
            if (isOnlyAcl && line.Acl is null)
            {
                continue;
            }

            if (line.Acl is null && isBelowProtected && !IsForBackup)
            {
                // An import would derive another ACL from the parent's.
                line = line with { Acl = [.. node.Acl.Select(ExportAclEntry.Of)] };
            }

            line = isOnlyAcl ? line with { Data = null, Sequence = 0 } : line;
            ExportAclEntry.RequireDigests(path, line.AclIsStored ? null : line.Acl);
            await WriteNodeAsync(line, node, token);
            if (node.Stat.NumChildren > 0 && !isOnlyAcl)
            {
                parents.Add((path, !node.Acl.AllowsAnyone(Permissions.Create)));
            }
        }

        parents.Reverse();
        parents.ForEach(_parents.Push);
    }

    private async Task WriteNodeAsync(ExportNode line, NodeDetails node, CancellationToken token)
    {
        if (IsForBackup && node.IsOnlyForLocks)
        {
            LockNodes.Add(line.Path);
        }

        line = IsForBackup ? line with { DataVersion = node.Stat.Version, AclVersion = node.Stat.AVersion } : line;
        foreach (var due in _filter.Pass(line, node.IsOnlyForLocks && !IsForBackup))
        {
            await WriteAsync(due, token);
            _nodes++;
        }
    }

    /// <returns>Null when the node no longer exists, or cannot be read with these credentials.</returns>
    private async Task<NodeDetails?> ReadAsync(string path, CancellationToken token)
    {
        try
        {
            return await client.GetNodeAsync(path, cancellationToken: token);
        }
        catch (NoNodeException) when (path != from)
        {
            return null;
        }
        catch (NoAuthException)
        {
            if (!TrySkip(path))
            {
                Interlocked.Increment(ref _unreadable);
                FirstUnreadable ??= path;
            }

            return null;
        }
    }

    private string Relative(string path) => from == "/" ? path : path.Length == from.Length ? "/" : path[from.Length..];

    private async Task WriteAsync<T>(T line, CancellationToken token)
    {
        if (IsOnScreen)
        {
            var text = TerminalText.Escape(JsonSerializer.Serialize(line, ExportFormat.Options));
            await output.WriteAsync(Encoding.UTF8.GetBytes(text), token);
        }
        else
        {
            await JsonSerializer.SerializeAsync(output, line, ExportFormat.Options, token);
        }

        await output.WriteAsync(_lineFeed, token);
    }
}
