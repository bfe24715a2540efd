using GrainKeeper.Client;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;

namespace GrainKeeper.Console.Backups;

/// <summary>Writes one tree of a backup, as of one zxid, while other clients write.</summary>
/// <param name="client">A session for the tree, without a chroot.</param>
/// <param name="tree">The tree's name.</param>
/// <param name="copy">An empty file for the first copy.</param>
internal sealed class TreeBackup(GrainKeeperClient client, string tree, FileStream copy) : IAsyncDisposable
{
    private const string ServerList = "/zookeeper/config";
    private const string TreeList = "/zookeeper/trees";
    private readonly Exporter _exporter = new(client, "/", ServerList, copy) { IsForBackup = true };
    private readonly LockNodeFilter _filter = new();
    private long _nodes;

    internal string Tree => tree;

    internal GrainKeeperClient Client => client;

    /// <inheritdoc cref="Exporter.Ephemerals"/>
    internal long Ephemerals => _exporter.Ephemerals;

    /// <summary>Whether records of transactions were omitted.</summary>
    internal bool LacksRecords => _exporter.HasOmittedRecords;

    /// <summary>Whether all of <c>/zookeeper</c> is omitted, because the credentials cannot read a part.</summary>
    internal bool LacksQuotas => _exporter.HasSkippedSystemNodes;

    /// <inheritdoc cref="Exporter.HasGrainStorage"/>
    internal bool HasGrainStorage => _exporter.HasGrainStorage;

    /// <inheritdoc cref="Exporter.Warnings"/>
    internal string[] Warnings => _exporter.Warnings;

    /// <summary>Copies all nodes.</summary>
    internal async Task CopyAsync(ConsoleProgressBar progress, CancellationToken token)
    {
        await _exporter.RunAsync(tree, progress, token);
        if (_exporter.FirstUnreadable is { } unreadable)
        {
            throw new UsageException($"{unreadable} cannot be read with these credentials: a backup requires the "
                + "administrator's credentials in the variable GK_AUTH");
        }
    }

    /// <summary>Writes the tree as an export, in its state after a given transaction.</summary>
    /// <returns>The number of nodes written.</returns>
    internal async Task<long> WriteAsync(Stream output, long moment, CancellationToken token)
    {
        var changes = new CopyChanges(_exporter, ServerList, TreeList);
        if (!await changes.TryReadAsync(client, moment, token))
        {
            throw new IOException($"the log no longer reaches back to 0x{_exporter.Begun:x}, where the backup of tree "
                + $"'{tree}' started, or these credentials may not read it: try again with the administrator's "
                + "credentials");
        }

        await ExportFormat.WriteLineAsync(output, _exporter.Header with { Zxid = OutputFormat.Zxid(moment) }, token);
        await foreach (var (node, isOnlyForLocks) in changes.ApplyAsync(token))
        {
            await WriteNodeAsync(output, node, isOnlyForLocks, token);
        }

        await ExportFormat.WriteLineAsync(output, new ExportFooter(ExportFormat.End, _nodes, Ephemerals, 0), token);
        return _nodes;
    }

    public async ValueTask DisposeAsync()
    {
        await client.DisposeAsync();
        await copy.DisposeAsync();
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

        ExportAclEntry.RequireDigests(node.Path, node.AclIsStored ? null : node.Acl);
        foreach (var due in _filter.Pass(node, isOnlyForLocks))
        {
            await ExportFormat.WriteLineAsync(output, due, token);
            _nodes++;
        }
    }
}
