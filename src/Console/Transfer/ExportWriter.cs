using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>Writes the finished copy of a subtree as an export: as of one zxid, and with relative paths.</summary>
/// <param name="copy">The copy.</param>
/// <param name="output">Receives nothing unless the changes during the copy are known.</param>
/// <param name="isOnScreen">Whether the output is a screen. Its lines then have more escapes.</param>
internal sealed class ExportWriter(Exporter copy, Stream output, bool isOnScreen)
{
    private readonly LockNodeFilter _filter = new();

    // Whether each node that has changed, or has a changed child, is protected; null until it is written.
    private readonly Dictionary<string, bool?> _isProtected = new(StringComparer.Ordinal);
    private long _nodes;

    private string From => copy.Header.From;

    /// <param name="client">The session that has made the copy.</param>
    /// <param name="ignored">The subtrees that the copy omits.</param>
    /// <param name="token">Cancels the export.</param>
    /// <exception cref="IOException">The session cannot read all changes during the copy.</exception>
    internal async Task<ExportFooter> WriteAsync(GrainKeeperClient client, string[] ignored, CancellationToken token)
    {
        var (moment, changes) = (client.LastZxid, new CopyChanges(copy, ignored));

        // An export with unreadable nodes is reported as incomplete in any case. Without its root it has no nodes.
        if (copy.FirstUnreadable != From
            && (!await changes.TryReadAsync(client, moment, token) || (changes.HasHidden && copy.Unreadable == 0)))
        {
            throw new IOException($"nothing was exported, because the changes of {From} during the export are unknown. "
                + $"The log no longer reaches back to 0x{copy.Begun:x}, or ACLs hide a part of it: try again, or give "
                + "the administrator's credentials in the variable GK_AUTH");
        }

        if (changes.IsDeleted(From))
        {
            throw new NoNodeException($"nothing was exported, because {From} was deleted during the export", From);
        }

        foreach (var path in changes.Paths)
        {
            _isProtected[path] = null;
            _isProtected[SequenceNumbers.ParentOf(path)] = null;
        }

        await WriteLineAsync(copy.Header with { Zxid = OutputFormat.Zxid(moment) }, token);
        await foreach (var (node, isOnlyForLocks) in changes.ApplyAsync(token))
        {
            await WriteNodeAsync(node, isOnlyForLocks, token);
        }

        var end = new ExportFooter(ExportFormat.End, _nodes, copy.Ephemerals, copy.Unreadable);
        await WriteLineAsync(end, token);
        await output.FlushAsync(token);
        return end;
    }

    private async Task WriteNodeAsync(ExportNode node, bool isOnlyForLocks, CancellationToken token)
    {
        var isBelowProtected = node.Path == From
            ? copy.IsBelowProtected
            : _isProtected.GetValueOrDefault(SequenceNumbers.ParentOf(node.Path), false);
        if (isBelowProtected is null)
        {
            // The parent was unreadable during the copy.
            return;
        }

        if (_isProtected.ContainsKey(node.Path))
        {
            _isProtected[node.Path] = node.Acl is { } acl
                && !new AclList(acl.Select(entry => entry.ToEntry())).AllowsAnyone(Permissions.Create);
        }

        ExportAclEntry.RequireDigests(node.Path, node.AclIsStored ? null : node.Acl);
        var line = node with
        {
            Path = From == "/" ? node.Path : node.Path == From ? "/" : node.Path[From.Length..],

            // An import would derive another ACL from that of a protected parent.
            Acl = node.Acl ?? (isBelowProtected.Value ? [.. AclList.Open.Select(ExportAclEntry.Of)] : null),
            DataVersion = 0,
            AclVersion = 0,
        };
        foreach (var due in _filter.Pass(line, isOnlyForLocks))
        {
            await WriteLineAsync(due, token);
            _nodes++;
        }
    }

    private async Task WriteLineAsync<T>(T line, CancellationToken token)
    {
        if (isOnScreen)
        {
            var text = TerminalText.Escape(JsonSerializer.Serialize(line, ExportFormat.Options));
            await output.WriteAsync(Encoding.UTF8.GetBytes(text + "\n"), token);
        }
        else
        {
            await ExportFormat.WriteLineAsync(output, line, token);
        }
    }
}
