using System.Text;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Creates the requests that make a tree's content equal to a snapshot. The requests do not change the ensemble's own nodes, the records
/// of programs' database transactions, or the ephemeral nodes of live sessions. They also do not delete the ancestors of these nodes.
/// </summary>
/// <param name="wanted">The content of the snapshot.</param>
/// <param name="present">The current tree.</param>
internal sealed class TreeRestorePlan(ImportedTree wanted, DataTree present)
{
    /// <summary>
    /// The maximum number of temporary children that are created and deleted to advance the counters of sequential
    /// nodes. A counter can only be increased by one at a time.
    /// </summary>
    private const int MaxCounterIncrements = 1_000_000;

    private const string Counter = "/.grainkeeper-restore";
    private static readonly string[] _ownNodes =
        ["/zookeeper", "/zookeeper/quota", "/zookeeper/config", "/zookeeper/trees", Lineage.StoredPath];
    private readonly HashSet<string> _alive = new(StringComparer.Ordinal);
    private readonly HashSet<string> _above = new(StringComparer.Ordinal);
    private readonly HashSet<string> _deleted = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int> _children = new(StringComparer.Ordinal);
    private RestoreBatch _batch = new();

    public int Created { get; private set; }

    public int Changed { get; private set; }

    public int Deleted { get; private set; }

    /// <summary>Warnings for the administrator.</summary>
    public List<string> Warnings { get; } = [];

    /// <summary>Returns the requests in order. Can be enumerated only once.</summary>
    public IEnumerable<RestoreBatch> Requests()
    {
        FindAlive();
        var kept = wanted.Nodes.Where(n => n.Value.Owner.Kind != NodeKind.Ephemeral && !IsOwn(n.Key)).OrderBy(n => n.Key, StringComparer.Ordinal).ToList();
        foreach (var full in Deletes().Concat(Puts(kept)).Concat(Counts(kept)))
        {
            yield return full;
        }

        if (!_batch.IsEmpty)
        {
            yield return _batch;
        }
    }

    // Whether the restore must leave a node unchanged. This includes the records of programs' database transactions,
    // because an earlier state of them can lack a decision that the databases have already carried out.
    private static bool IsOwn(string path) => Array.IndexOf(_ownNodes, path) >= 0 || path.StartsWith("/zookeeper/trees/", StringComparison.Ordinal) || EnlistedTransactionRecord.IsOmitted("/", path);

    private static string PathOf(NodeRef node) => Encoding.UTF8.GetString(node.Path);

    private void FindAlive()
    {
        foreach (var session in present.SessionsWithEphemerals)
        {
            foreach (var node in present.EphemeralsOf(session))
            {
                var path = PathOf(node);
                _alive.Add(path);
                KeepAncestors(path);
            }
        }
    }

    private void KeepAncestors(string path)
    {
        for (var above = ImportedTree.ParentOf(path); _above.Add(above) && above != "/"; above = ImportedTree.ParentOf(above))
        {
            // Continues up to the root, or to a node that is already in the set.
        }
    }

    private IEnumerable<RestoreBatch> Deletes()
    {
        var paths = new List<string>(present.Count);
        var waiting = new Stack<NodeRef>();
        waiting.Push(present.Root);
        while (waiting.TryPop(out var node))
        {
            paths.Add(PathOf(node));
            foreach (var child in node.Children)
            {
                waiting.Push(child);
            }
        }

        foreach (var path in paths.Where(IsOwn))
        {
            KeepAncestors(path);
        }

        // The descendants of a node are deleted with it, also if the node is replaced by one of another kind.
        paths.Sort(StringComparer.Ordinal);
        foreach (var path in paths)
        {
            if (!IsOwn(path) && path != "/" && !_alive.Contains(path) && !_above.Contains(path) && (_deleted.Contains(ImportedTree.ParentOf(path)) || !IsWanted(path)))
            {
                _deleted.Add(path);
            }
        }

        for (var i = paths.Count - 1; i >= 0; i--)
        {
            if (_deleted.Contains(paths[i]))
            {
                _batch.Delete(paths[i]);
                Deleted++;
                if (TryTakeFull() is { } full)
                {
                    yield return full;
                }
            }
        }
    }

    private bool IsWanted(string path) => wanted.Nodes.TryGetValue(path, out var node) && TryFind(path, out var there)
        && node.Owner.Kind == there.Kind && (node.Owner.Kind != NodeKind.Ttl || node.Owner.Value == there.Ttl);

    private bool TryFind(string path, out NodeRef node) => present.TryFind(Encoding.UTF8.GetBytes(path), out node) && !_deleted.Contains(path);

    private IEnumerable<RestoreBatch> Puts(List<KeyValuePair<string, ImportedNode>> nodes)
    {
        var left = 0;
        foreach (var (path, node) in nodes)
        {
            if (_alive.Contains(path) || (path != "/" && !IsThere(ImportedTree.ParentOf(path))))
            {
                left++;
                continue;
            }

            if (!_batch.CanAdd(path, node))
            {
                yield return Take();
            }

            if (!TryFind(path, out var there))
            {
                _batch.Create(path, node);
                var parent = ImportedTree.ParentOf(path);
                _children[parent] = _children.GetValueOrDefault(parent) + 1;
                _children.TryAdd(path, 0);
                Created++;
            }
            else if (Change(path, node, there) is { } acl)
            {
                if (!_batch.IsEmpty)
                {
                    yield return Take();
                }

                yield return acl;
            }

            if (TryTakeFull() is { } full)
            {
                yield return full;
            }
        }

        if (left > 0)
        {
            Warnings.Add($"{left} nodes were skipped: an ephemeral node of a live session has their path or that of an ancestor, or their parents are missing");
        }
    }

    /// <summary>Whether a node that is not ephemeral exists after the requests so far.</summary>
    private bool IsThere(string path) => _children.ContainsKey(path) || (!_alive.Contains(path) && TryFind(path, out _));

    /// <returns>The request that replaces the ACL if it differs; otherwise null.</returns>
    private RestoreBatch? Change(string path, ImportedNode node, NodeRef there)
    {
        var data = (there.DataIsNull != node.Data is null || !there.Data.SequenceEqual(node.Data)) && !path.EndsWith("/zookeeper_stats", StringComparison.Ordinal);
        var acl = !there.Acl.Equals(node.Acl);
        if (data)
        {
            _batch.SetData(path, node.Data);
        }

        Changed += data || acl ? 1 : 0;
        return acl ? RestoreBatch.SetAcl(path, node.Acl!) : null;
    }

    /// <summary>Advances the counters of sequential nodes, which must not reuse earlier numbers: creates and deletes children until each parent has had as many as in the snapshot.</summary>
    private IEnumerable<RestoreBatch> Counts(List<KeyValuePair<string, ImportedNode>> nodes)
    {
        var (sum, behind, first) = (0L, 0, string.Empty);
        foreach (var (path, node) in nodes)
        {
            if (!IsThere(path))
            {
                continue;
            }

            var count = (TryFind(path, out var there) ? there.InternalCVersion : 0) + _children.GetValueOrDefault(path);
            var missing = (long)node.Stat.CVersion - count;
            if (missing <= 0)
            {
                continue;
            }

            if (sum + missing > MaxCounterIncrements)
            {
                first = behind++ == 0 ? path : first;
                continue;
            }

            sum += missing;
            for (var counter = path == "/" ? Counter : path + Counter; missing > 0; missing--)
            {
                _batch.Create(counter, new ImportedNode());
                _batch.Delete(counter);
                if (TryTakeFull() is { } full)
                {
                    yield return full;
                }
            }
        }

        if (behind > 0)
        {
            Warnings.Add($"the numbers of sequential nodes below {behind} nodes, {first} the first, start lower than before: delete the remaining sequential nodes there before clients create new ones");
        }
    }

    private RestoreBatch? TryTakeFull() => _batch.IsFull ? Take() : null;

    private RestoreBatch Take()
    {
        var full = _batch;
        _batch = new RestoreBatch();
        return full;
    }
}
