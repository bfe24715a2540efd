using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.History;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Backups;

/// <summary>
/// Copies a tree as of one zxid while other clients write. It first copies the nodes one by one, each in its state at that time. Then it reads all changes between the start of the copy and the chosen zxid from the log, and applies them to the copy.
/// </summary>
/// <param name="client">A session for the tree, without a chroot.</param>
/// <param name="tree">The tree's name.</param>
/// <param name="copy">An empty file for the first copy.</param>
internal sealed class TreeBackup(GrainKeeperClient client, string tree, FileStream copy) : IAsyncDisposable
{
    private const string ServerList = "/zookeeper/config";
    private const string TreeList = "/zookeeper/trees";
    private readonly Dictionary<string, HistoricalNode> _changed = new(StringComparer.Ordinal);
    private readonly SequenceNumbers _sequences = new();
    private readonly LockNodeFilter _filter = new();
    private HashSet<string> _lockNodes = [];
    private long _begun;
    private long _nodes;

    internal string Tree => tree;

    internal GrainKeeperClient Client => client;

    /// <summary>The number of omitted ephemeral nodes.</summary>
    internal long Ephemerals { get; private set; }

    /// <summary>Whether records of transactions were omitted.</summary>
    internal bool LacksRecords { get; private set; }

    /// <summary>Whether all of <c>/zookeeper</c> is omitted, because the credentials cannot read a part.</summary>
    internal bool LacksQuotas { get; private set; }

    /// <inheritdoc cref="Exporter.HasGrainStorage"/>
    internal bool HasGrainStorage { get; private set; }

    /// <inheritdoc cref="Exporter.Warnings"/>
    internal string[] Warnings { get; private set; } = [];

    /// <summary>Copies all nodes.</summary>
    internal async Task CopyAsync(ConsoleProgressBar progress, CancellationToken token)
    {
        await client.SyncAsync(cancellationToken: token);
        _begun = client.LastZxid;
        var output = new BufferedStream(copy, 256 * 1024);
        var exporter = new Exporter(client, "/", ServerList, output) { IsForBackup = true };
        var end = await exporter.RunAsync(tree, progress, token);
        (Ephemerals, LacksRecords) = (end.Ephemerals, exporter.HasOmittedRecords);
        (LacksQuotas, _lockNodes) = (exporter.HasSkippedSystemNodes, exporter.LockNodes);
        (HasGrainStorage, Warnings) = (exporter.HasGrainStorage, exporter.Warnings);
        if (end.Unreadable > 0)
        {
            throw new UsageException($"{exporter.FirstUnreadable} cannot be read with these credentials: a backup requires the administrator's credentials in the variable GK_AUTH");
        }
    }

    /// <summary>Writes the tree as an export, in its state after a given transaction.</summary>
    /// <returns>The number of nodes written.</returns>
    internal async Task<long> WriteAsync(Stream output, long moment, CancellationToken token)
    {
        await CollectAsync(moment, token);
        copy.Seek(0, SeekOrigin.Begin);
        await using var lines = new BoundedLineReader(copy, ExportReader.MaxLineLength);
        var reader = new ExportReader(lines);
        await WriteLineAsync(output, await reader.BeginAsync(token) with { Zxid = OutputFormat.Zxid(moment) }, token);
        while (await reader.NextAsync(token) is { } node)
        {
            if (!_changed.Remove(node.Path, out var change))
            {
                await WriteNodeAsync(output, node, _lockNodes.Contains(node.Path), token);
            }
            else if (change is { Exists: not false, Kind: not NodeKind.Ephemeral })
            {
                await WriteNodeAsync(output, Merge(node, change), change.IsOnlyForLocks, token);
            }
        }

        // Write the nodes that were created during the copy. A node without a recorded kind was created earlier, so it can be missing from the copy only if it is ephemeral.
        foreach (var created in _changed.Values.Where(c => c is { Exists: true, Kind: not (null or NodeKind.Ephemeral) }).OrderBy(c => c.Path, StringComparer.Ordinal))
        {
            await WriteNodeAsync(output, LineOf(created), created.IsOnlyForLocks, token);
        }

        await WriteLineAsync(output, new ExportFooter(ExportFormat.End, _nodes, Ephemerals, 0), token);
        return _nodes;
    }

    public async ValueTask DisposeAsync()
    {
        await client.DisposeAsync();
        await copy.DisposeAsync();
    }

    private static ExportNode Merge(ExportNode node, HistoricalNode change)
    {
        var changed = LineOf(change);
        return new ExportNode(
            node.Path,
            change.Data is null ? node.Data : changed.Data,
            change.Acl is null ? node.Acl : changed.Acl,
            change.Kind is null ? node.Kind : changed.Kind,
            change.Kind is null ? node.TtlMs : changed.TtlMs)
        {
            Sequence = change.Kind is null ? node.Sequence : 0,
            DataIsNull = change.Data is null ? node.DataIsNull : changed.DataIsNull,
            AclIsStored = change.Acl is null ? node.AclIsStored : changed.AclIsStored,
            DataVersion = change.DataVersion ?? node.DataVersion,
            AclVersion = change.AclVersion ?? node.AclVersion,
        };
    }

    private static ExportNode LineOf(HistoricalNode node) => ExportNode.Of(node.Path, DetailsOf(node)) with
    {
        DataVersion = node.DataVersion ?? 0,
        AclVersion = node.AclVersion ?? 0,
    };

    private static bool IsOfEnsemble(string path) => path is ServerList or TreeList
        || path.StartsWith(ServerList + "/", StringComparison.Ordinal)
        || path.StartsWith(TreeList + "/", StringComparison.Ordinal);

    private static NodeDetails DetailsOf(HistoricalNode node) =>
        new(node.Data ?? default, node.Acl ?? AclList.Open, node.Kind ?? NodeKind.Persistent, node.TimeToLive, default)
        {
            DataIsNull = node.DataIsNull,
            IsAclStored = node.IsAclStored,
        };

    private async Task CollectAsync(long moment, CancellationToken token)
    {
        if (moment <= _begun)
        {
            return;
        }

        var pages = new HistoryPageReader(client, "/", recursive: true, _begun, moment);
        await foreach (var change in pages.ReadAsync((_, _) => { }, token))
        {
            _sequences.Apply(change);
            if (change.Type == NodeChangeType.Created)
            {
                _sequences.Forget(change.Path);
            }

            if (IsOfEnsemble(change.Path) || (EnlistedTransactionRecord.IsOmitted("/", change.Path)
                && (Warnings.Length > 0 || !EnlistedTransactionRecord.IsParent(change.Path))))
            {
                continue;
            }

            if (!_changed.TryGetValue(change.Path, out var node))
            {
                _changed.Add(change.Path, node = new HistoricalNode(change.Path, moment));
            }

            node.Apply(change);
        }

        if (pages.Since > _begun)
        {
            throw new IOException($"the log no longer reaches back to 0x{_begun:x}, where the backup of tree '{tree}' started, or these credentials may not read it: try again with the administrator's credentials");
        }
    }

    private async Task WriteNodeAsync(Stream output, ExportNode node, bool isOnlyForLocks, CancellationToken token)
    {
        // Every tree has these two nodes, so only changed ones are written.
        var isInitial = node is { Path: ExportCommand.Reserved or "/zookeeper/quota", Data: null, Acl: null }
            and { DataVersion: 0, AclVersion: 0 };
        if (isInitial || (LacksQuotas && ExportCommand.IsReserved(node.Path)))
        {
            return;
        }

        if (EnlistedTransactionRecord.IsParent(node.Path))
        {
            if (node.Acl is null)
            {
                return;
            }

            node = node with { Data = null, DataVersion = 0, AclVersion = 0 };
        }

        ExportAclEntry.RequireDigests(node.Path, node.AclIsStored ? null : node.Acl);
        foreach (var due in _filter.Pass(node, isOnlyForLocks))
        {
            await WriteLineAsync(output, due with { Sequence = _sequences.NextOf(due.Path, due.Sequence) }, token);
            _nodes++;
        }
    }

    private static async Task WriteLineAsync<T>(Stream output, T line, CancellationToken token)
    {
        await JsonSerializer.SerializeAsync(output, line, ExportFormat.Options, token);
        output.WriteByte((byte)'\n');
    }
}
