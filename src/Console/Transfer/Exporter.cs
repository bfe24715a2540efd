using System.Runtime.CompilerServices;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>
/// Copies a subtree into a temporary file, parents before their children, one line per node with its full path. Other
/// clients may change the nodes during the copy, so only <see cref="CopyChanges"/> makes it show one moment. It omits
/// the records of transactions over programs' own databases. An ACL with a hidden digest ends the copy with a
/// <see cref="Commands.UsageException"/>.
/// </summary>
internal sealed class Exporter(GrainKeeperClient client, string from, string? without, FileStream file)
{
    /// <summary>Maximum number of concurrent reads.</summary>
    private const int Width = 200;

    private readonly Stack<(string Path, bool IsProtected)> _parents = new();
    private long _nodes;
    private long _ephemerals;
    private long _unreadable;

    /// <summary>The first line of the copy.</summary>
    internal ExportHeader Header { get; private set; } = null!;

    /// <summary>The copy contains all transactions up to this one.</summary>
    internal long Begun { get; private set; }

    /// <summary>The number of omitted ephemeral nodes.</summary>
    internal long Ephemerals => _ephemerals;

    /// <summary>The number of nodes that could not be read.</summary>
    internal long Unreadable => _unreadable;

    /// <summary>Whether some clients may not create children of the parent of the subtree.</summary>
    internal bool IsBelowProtected { get; private set; }

    /// <summary>The path of the first node that could not be read; null when all could be read.</summary>
    internal string? FirstUnreadable { get; private set; }

    /// <summary>
    /// Whether the copy is for a backup. It then states no open ACL, and skips nodes below <c>/zookeeper</c> that the
    /// credentials cannot read exactly.
    /// </summary>
    internal bool IsForBackup { get; init; }

    /// <summary>The nodes that existed only for locks when they were read.</summary>
    internal HashSet<string> LockNodes { get; } = new(StringComparer.Ordinal);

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

    internal async Task RunAsync(string tree, ConsoleProgressBar progress, CancellationToken token)
    {
        await client.SyncAsync(from, token);
        Begun = client.LastZxid;
        var total = await client.GetAllChildrenNumberAsync(from, cancellationToken: token) + 1;
        var time = DateTime.UtcNow.ToString("O");
        Header = new(ExportFormat.Header, ExportFormat.Version, tree, from, time, $"0x{Begun:x}");
        IsBelowProtected = from != "/" && await HasProtectedParentAsync(token);

        // Disposing of the buffer would close the file.
        var output = new BufferedStream(file, 256 * 1024);
        await ExportFormat.WriteLineAsync(output, Header, token);
        await WriteNodesAsync(output, [from], IsBelowProtected, token);
        while (_parents.TryPop(out var parent))
        {
            await WriteChildrenAsync(output, parent, Report, token);
        }

        var end = new ExportFooter(ExportFormat.End, _nodes, _ephemerals, _unreadable);
        await ExportFormat.WriteLineAsync(output, end, token);
        await output.FlushAsync(token);
        progress.Report(1, 1);

        void Report() => progress.Report(_nodes + _ephemerals + _unreadable, total);
    }

    /// <summary>Returns the nodes that <see cref="RunAsync"/> has copied.</summary>
    internal async IAsyncEnumerable<ExportNode> ReadCopyAsync([EnumeratorCancellation] CancellationToken token)
    {
        file.Seek(0, SeekOrigin.Begin);
        await using var lines = new BoundedLineReader(file, ExportReader.MaxLineLength);
        var reader = new ExportReader(lines);
        await reader.BeginAsync(token);
        while (await reader.NextAsync(token) is { } node)
        {
            yield return node;
        }
    }

    /// <summary>Whether the copy keeps only the ACL of a node.</summary>
    internal bool IsParentOfRecords(string path) => path != from && EnlistedTransactionRecord.IsParent(path);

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
        Stream output, (string Path, bool IsProtected) parent, Action onProgress, CancellationToken token)
    {
        var paths = client.GetChildNamesAsync(parent.Path, cancellationToken: token)
            .Select(n => parent.Path == "/" ? "/" + n : $"{parent.Path}/{n}")
            .Where(IsIncluded);
        try
        {
            await foreach (var children in paths.Chunk(Width).WithCancellation(token))
            {
                await WriteNodesAsync(output, children, parent.IsProtected, token);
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

    private async Task WriteNodesAsync(Stream output, string[] paths, bool isBelowProtected, CancellationToken token)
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

            var line = ExportNode.Of(path, node);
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
            await WriteNodeAsync(output, line, node, token);
            if (node.Stat.NumChildren > 0 && !isOnlyAcl)
            {
                parents.Add((path, !node.Acl.AllowsAnyone(Permissions.Create)));
            }
        }

        parents.Reverse();
        parents.ForEach(_parents.Push);
    }

    private async Task WriteNodeAsync(Stream output, ExportNode line, NodeDetails node, CancellationToken token)
    {
        if (node.IsOnlyForLocks)
        {
            LockNodes.Add(line.Path);
        }

        line = line with { DataVersion = node.Stat.Version, AclVersion = node.Stat.AVersion };
        await ExportFormat.WriteLineAsync(output, line, token);
        _nodes++;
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
}
