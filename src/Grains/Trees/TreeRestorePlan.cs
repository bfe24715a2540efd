using System.Buffers;
using System.Text;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Restore;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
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
/// <param name="maxFrame">The maximum size of a request in bytes.</param>
internal sealed class TreeRestorePlan(ImportedTree wanted, DataTree present, int maxFrame)
{
    private static readonly string[] _ownNodes =
    [
        "/zookeeper/config", "/zookeeper/trees", Lineage.StoredPath, EpochFloor.Path, DeletedTreeFloor.Path,
        SystemPaths.RestoreMark, Encoding.ASCII.GetString(SystemPaths.SessionKey),
    ];

    private readonly List<KeyValuePair<string, ImportedNode>> _kept =
    [
        .. wanted.Nodes
            .Where(n => n.Value.Owner.Kind != NodeKind.Ephemeral && !IsOwn(n.Key))
            .Concat(wanted.Nodes
                .Where(n => EnlistedTransactionRecord.IsParent(n.Key) && !AclList.Open.Equals(n.Value.Acl))
                .Select(n => KeyValuePair.Create(n.Key, new ImportedNode { Acl = n.Value.Acl, Data = [] })))
            .OrderBy(n => n.Key, StringComparer.Ordinal),
    ];
    private readonly HashSet<string> _alive = new(StringComparer.Ordinal);
    private readonly HashSet<string> _above = new(StringComparer.Ordinal);
    private readonly HashSet<string> _deleted = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int> _children = new(StringComparer.Ordinal);
    private readonly HashSet<(OpCode Type, string Path)> _incremented = [];

    public int Created { get; private set; }

    public int Changed { get; private set; }

    public int Deleted { get; private set; }

    /// <summary>Warnings for the administrator.</summary>
    public List<string> Warnings { get; } = [];

    /// <summary>The first phase: restores all nodes except the limits of quotas. Enumerate each phase once.</summary>
    public IEnumerable<RestoreBatch> Nodes()
    {
        FindAlive();
        return Deletes().Concat(Puts(_kept.Where(n => !RestoreRequests.IsQuotaLimit(n.Key))));
    }

    /// <summary>The second phase: raises the sequence numbers that are lower than in the snapshot.</summary>
    public IEnumerable<RestoreBatch> Sequences()
    {
        foreach (var (path, node) in _kept.Where(n => IsThere(n.Key) && !RestoreRequests.IsQuota(n.Key)))
        {
            var before = TryFind(path, out var there) ? there.InternalCVersion : 0;
            if (RestoreRequests.IsAfter(node.Stat.CVersion, unchecked(before + _children.GetValueOrDefault(path))))
            {
                var body = new ArrayBufferWriter<byte>(256);
                RestoreRequests.WriteRaiseSequence(new JuteWriter(body), Utf8(path), node.Stat.CVersion);
                yield return new RestoreBatch(OpCode.Multi, body.WrittenMemory, path);
            }
        }
    }

    /// <summary>The third phase: restores the limits of quotas.</summary>
    public IEnumerable<RestoreBatch> Quotas() => Puts(_kept.Where(n => RestoreRequests.IsQuotaLimit(n.Key)));

    /// <summary>The last phase: raises the lower versions. These requests must not be combined.</summary>
    public IEnumerable<RestoreBatch> Versions()
    {
        foreach (var (path, node) in _kept.Where(n => IsThere(n.Key)))
        {
            // A node that was deleted and created again must not get lower versions than it had.
            var former = present.TryFind(Utf8(path), out var there) ? there.Stat : default;
            (OpCode, int, int)[] versions =
            [
                (OpCode.SetData, RestoreRequests.IsQuotaUsage(path) ? 0 : node.Stat.Version, former.Version),
                (OpCode.SetAcl, node.Stat.AVersion, former.AVersion),
            ];
            foreach (var (type, saved, before) in versions)
            {
                var version = RestoreRequests.IsAfter(saved, before) ? saved : before;
                var now = (_deleted.Contains(path) ? 0 : before) + (_incremented.Contains((type, path)) ? 1 : 0);
                if (version != -1 && RestoreRequests.IsAfter(version, now))
                {
                    yield return new RestoreBatch(type, RaiseVersionRequest.Encode(Utf8(path), version), path);
                }
            }
        }
    }

    private static byte[] Utf8(string path) => Encoding.UTF8.GetBytes(path);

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

        _above.Add("/zookeeper/quota");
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
                var body = new ArrayBufferWriter<byte>(64);
                new PathVersionRequest(Utf8(paths[i]), -1).Write(new JuteWriter(body));
                Deleted++;
                yield return new RestoreBatch(OpCode.Delete, body.WrittenMemory, paths[i]);
            }
        }
    }

    private bool IsWanted(string path) => wanted.Nodes.TryGetValue(path, out var node) && TryFind(path, out var there)
        && !Compare(node, there).Kind;

    private static NodeDifference Compare(ImportedNode node, NodeRef there) => NodeDifference.Of(
        new(node.Data ?? [], node.Data is null, node.Acl, node.Owner.Kind, TtlOf(node.Owner.Kind, node.Owner.Value)),
        new(there.Data.ToArray(), there.DataIsNull, there.Acl, there.Kind, TtlOf(there.Kind, there.Ttl)));

    private static TimeSpan? TtlOf(NodeKind kind, long ms) =>
        kind == NodeKind.Ttl ? TimeSpan.FromMilliseconds(ms) : null;

    private bool TryFind(string path, out NodeRef node) => present.TryFind(Encoding.UTF8.GetBytes(path), out node) && !_deleted.Contains(path);

    private IEnumerable<RestoreBatch> Puts(IEnumerable<KeyValuePair<string, ImportedNode>> nodes)
    {
        var (left, otherKinds) = (0, 0);
        foreach (var (path, node) in nodes)
        {
            if (_alive.Contains(path) || (path != "/" && !IsThere(ImportedTree.ParentOf(path))))
            {
                left++;
                continue;
            }

            var exists = TryFind(path, out var there);
            otherKinds += exists && Compare(node, there).Kind ? 1 : 0;
            foreach (var change in exists ? Change(path, node, there) : Create(path, node))
            {
                if (change.Type is OpCode.SetData or OpCode.SetAcl)
                {
                    _incremented.Add((change.Type, path));
                }

                yield return change;
            }
        }

        if (otherKinds > 0)
        {
            Warnings.Add($"{otherKinds} nodes keep their kind or time to live, because nodes below them must stay");
        }

        if (left > 0)
        {
            Warnings.Add($"{left} nodes were skipped: an ephemeral node of a live session has their path or that of an ancestor, or their parents are missing");
        }
    }

    /// <summary>Whether a node that is not ephemeral exists after the requests so far.</summary>
    private bool IsThere(string path) => _children.ContainsKey(path) || (!_alive.Contains(path) && TryFind(path, out _));

    private IEnumerable<RestoreBatch> Create(string path, ImportedNode node)
    {
        var parent = ImportedTree.ParentOf(path);
        _children[parent] = _children.GetValueOrDefault(parent) + 1;
        _children.TryAdd(path, 0);
        Created++;
        var mode = RestoreRequests.ModeOf(node.Owner.Kind);
        var copy = new CopiedNode(Utf8(path), node.Data, node.Data is null, node.Acl!, mode, node.Owner.Value);
        var limit = Math.Max(maxFrame, RestoreRequests.MaxWholeNode);
        return RestoreRequests.CreateInSteps(copy with { IsAclStored = true }, limit)
            .Select(step => new RestoreBatch(step.Type, step.Body, path));
    }

    private List<RestoreBatch> Change(string path, ImportedNode node, NodeRef there)
    {
        var (changes, difference) = (new List<RestoreBatch>(), Compare(node, there));
        if (!RestoreRequests.IsQuotaUsage(path) && difference.Data && !EnlistedTransactionRecord.IsParent(path))
        {
            var body = RestoreRequests.SetData(Utf8(path), node.Data, node.Data is null);
            changes.Add(new RestoreBatch(OpCode.SetData, body, path));
        }

        if (difference.Acl)
        {
            changes.Add(new RestoreBatch(OpCode.SetAcl, RestoreRequests.SetAcl(Utf8(path), node.Acl!), path));
        }

        Changed += Math.Min(1, changes.Count);
        return changes;
    }
}
