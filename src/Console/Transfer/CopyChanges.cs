using System.Runtime.CompilerServices;
using GrainKeeper.Client;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Console.History;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>
/// The changes of a subtree between the start of its copy and one zxid. The copy has each node in its state at some
/// time in between. With these changes applied, it shows the subtree at that zxid.
/// </summary>
/// <param name="copy">The finished copy.</param>
/// <param name="ignored">The subtrees whose changes are not applied.</param>
internal sealed class CopyChanges(Exporter copy, params string[] ignored)
{
    private readonly Dictionary<string, HistoricalNode> _changed = new(StringComparer.Ordinal);
    private readonly SequenceNumbers _sequences = new();

    /// <summary>Whether ACLs have hidden some changes.</summary>
    internal bool HasHidden { get; private set; }

    /// <summary>The changed nodes that <see cref="ApplyAsync"/> has not reached yet.</summary>
    internal IEnumerable<string> Paths => _changed.Keys;

    /// <summary>Whether the last change of a node has deleted it.</summary>
    internal bool IsDeleted(string path) => _changed.GetValueOrDefault(path)?.Exists == false;

    /// <summary>Reads the changes up to a zxid that is not before the end of the copy.</summary>
    /// <returns>False if the history that the session may read does not reach back to the start of the copy.</returns>
    internal async Task<bool> TryReadAsync(GrainKeeperClient client, long moment, CancellationToken token)
    {
        if (moment <= copy.Begun)
        {
            return true;
        }

        var pages = new HistoryPageReader(client, copy.Header.From, recursive: true, copy.Begun, moment);
        await foreach (var change in pages.ReadAsync((_, _) => { }, token))
        {
            _sequences.Apply(change);
            if (change.Type == NodeChangeType.Created)
            {
                _sequences.Forget(change.Path);
            }

            if (IsOmitted(change.Path))
            {
                continue;
            }

            if (!_changed.TryGetValue(change.Path, out var node))
            {
                _changed.Add(change.Path, node = new HistoricalNode(change.Path, moment));
            }

            node.Apply(change);
        }

        HasHidden = pages.LastWithheld > 0;
        return pages.Since <= copy.Begun;
    }

    /// <summary>Returns the nodes at that zxid, parents before their children. Call it once.</summary>
    internal async IAsyncEnumerable<(ExportNode Node, bool IsOnlyForLocks)> ApplyAsync(
        [EnumeratorCancellation] CancellationToken token)
    {
        await foreach (var (node, isOnlyForLocks) in MergeAsync(token))
        {
            if (!copy.IsParentOfRecords(node.Path))
            {
                yield return (node with { Sequence = _sequences.NextOf(node.Path, node.Sequence) }, isOnlyForLocks);
            }
            else if (node.Acl is not null)
            {
                yield return (node with { Data = null, Sequence = 0, DataVersion = 0, AclVersion = 0 }, isOnlyForLocks);
            }
        }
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

    private static NodeDetails DetailsOf(HistoricalNode node) =>
        new(node.Data ?? default, node.Acl ?? AclList.Open, node.Kind ?? NodeKind.Persistent, node.TimeToLive, default)
        {
            DataIsNull = node.DataIsNull,
            IsAclStored = node.IsAclStored,
        };

    private async IAsyncEnumerable<(ExportNode Node, bool IsOnlyForLocks)> MergeAsync(
        [EnumeratorCancellation] CancellationToken token)
    {
        await foreach (var node in copy.ReadCopyAsync(token))
        {
            if (!_changed.Remove(node.Path, out var change))
            {
                yield return (node, copy.LockNodes.Contains(node.Path));
            }
            else if (change is { Exists: not false, Kind: not NodeKind.Ephemeral })
            {
                yield return (Merge(node, change), change.IsOnlyForLocks);
            }
        }

        // A node without a recorded kind was created earlier, so only an ephemeral or unreadable one is missing.
        var created = _changed.Values.Where(c => c is { Exists: true, Kind: not (null or NodeKind.Ephemeral) });
        foreach (var node in created.OrderBy(c => c.Path, StringComparer.Ordinal))
        {
            yield return (LineOf(node), node.IsOnlyForLocks);
        }
    }

    private bool IsOmitted(string path) =>
        Array.Exists(ignored, top => (path + "/").StartsWith(top + "/", StringComparison.Ordinal))
        || (EnlistedTransactionRecord.IsOmitted(copy.Header.From, path)
            && (copy.Warnings.Length > 0 || !copy.IsParentOfRecords(path)));
}
