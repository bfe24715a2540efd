using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// Applies transactions to a store, in strict or in idempotent mode. In strict mode each operation must be possible.
/// Idempotent mode is for a tree restored from a fuzzy snapshot, which may already contain changes of this transaction and of later ones. Each
/// operation then sets the values that it contains, whatever the present values are. Missing nodes are skipped, because a later transaction has
/// deleted them.
/// The state is exact again once all transactions that the snapshot may contain are replayed, for three reasons: (a) A node that exists in the final
/// state was in the snapshot, or a replayed transaction creates it. (b) Each of its values was last set before the snapshot began, or by a replayed
/// transaction. (c) A node that is not in the final state is deleted by the last transaction that concerns it.
/// </summary>
internal sealed class TxnApplier(NodeStore store, QuotaTracker quotas)
{
    private const int BytesOfDelete = 4;
    private readonly NodeStore _store = store;

    /// <summary>
    /// The minimum number of nodes in a subtree that a multi removes in one step instead of node by node. Deleting a smaller subtree takes less than
    /// 1 ms either way.
    /// </summary>
    public int SmallestSubtree { get; set; } = 1_000;

    public void Apply(Zxid zxid, ReadOnlySpan<byte> payload, bool strict, ITreeChangeListener? listener)
    {
        var reader = new TxnReader(payload);
        var step = new Step(zxid, reader.Header, strict, listener);
        if (TxnWriter.IsList(step.Header.Type))
        {
            // A multi is applied as a whole or not at all, so corruption at its end must be detected before its first operation is applied.
            TxnReader.Validate(payload);
            ApplyAll(step, reader, strict && _store.Hash is null && payload.Length >= SmallestSubtree * BytesOfDelete);
            return;
        }

        reader.MoveNext(out var operation);
        reader.MoveNext(out _);
        Apply(step, operation);
    }

    private void ApplyAll(in Step step, TxnReader reader, bool mayDeleteSubtree)
    {
        for (var ordinary = mayDeleteSubtree ? 0 : int.MaxValue; ; ordinary--)
        {
            var start = reader;
            if (!reader.MoveNext(out var part))
            {
                return;
            }

            if (part.Type == OpCode.Delete && ordinary <= 0 && TryDeleteSubtree(step, ref start, out ordinary))
            {
                reader = start;
                continue;
            }

            Apply(step, part);
        }
    }

    /// <summary>Deletes a large subtree at once, if the next operations delete all its nodes, the top last.</summary>
    /// <param name="step">The transaction.</param>
    /// <param name="reader">The position before the first delete. On success the reader is advanced past the last delete.</param>
    /// <param name="ordinary">The number of operations to apply one by one before the next attempt.</param>
    private bool TryDeleteSubtree(in Step step, ref TxnReader reader, out int ordinary)
    {
        var end = reader;
        var (count, hashes) = (0, 0UL);
        ReadOnlySpan<byte> top = default;
        for (var ahead = reader; ahead.MoveNext(out var next) && next.Type == OpCode.Delete; end = ahead)
        {
            top = next.Path;
            count++;
            hashes += PathHash.Of(top);
        }

        ordinary = count;
        if (count < SmallestSubtree || top.StartsWith("/zookeeper/"u8) || _store.Find(top) is not (> 0 and var index))
        {
            return false;
        }

        // If the deletes and the subtree have the same number of paths and the same sum of path hashes, the operations delete each node of the
        // subtree once, and no other node. This comparison replaces the checks of the single deletes. If it fails, the operations are applied one by
        // one, and those checks find any error.
        var content = _store.Measure(index);
        if (content.Nodes != count || content.Hashes != hashes)
        {
            ordinary = CountOthers(reader, count, top);
            return false;
        }

        ReportDescendantsDeleted(step, reader, top, content);
        Delete(step, OpCode.Delete, top, owner: 0, content);
        reader = end;
        ordinary = 1;
        return true;
    }

    /// <summary>
    /// Counts the operations up to and including the last delete outside the subtree. They must be applied one by one, but the remaining operations
    /// may still delete exactly the subtree. Returns <paramref name="count"/> if no delete is outside the subtree.
    /// </summary>
    private static int CountOthers(TxnReader reader, int count, ReadOnlySpan<byte> top)
    {
        var others = 0;
        for (var i = 1; i < count; i++)
        {
            reader.MoveNext(out var next);
            others = NodeStore.IsBelow(next.Path, top) ? others : i;
        }

        return others > 0 ? others : count;
    }

    private void ReportDescendantsDeleted(in Step step, TxnReader reader, ReadOnlySpan<byte> top, in SubtreeContent content)
    {
        if (step.Listener is null || (content.Acl != NodeStore.None && _store.Acls[content.Acl].AllowsAnyone(Permissions.Read) && step.Listener.TryDescendantsDeleted(step.Zxid, top, content.Nodes - 1)))
        {
            return;
        }

        ReadOnlySpan<byte> parentPath = default;
        var parent = NodeStore.None;
        for (var left = content.Nodes - 1; left > 0; left--)
        {
            reader.MoveNext(out var deleted);
            if (NodeStore.ParentPath(deleted.Path) is var above && !above.SequenceEqual(parentPath))
            {
                parentPath = above;
                parent = _store.Find(above);
            }

            var acl = content.Acl == NodeStore.None ? _store.AclOf(_store.Find(deleted.Path)) : _store.Acls[content.Acl];
            step.Listener.NodeDeleted(step.Zxid, deleted.Type, deleted.Path, acl, new NodeRef(_store, parent));
        }
    }

    /// <summary>Applies only the operations whose paths pass a filter.</summary>
    public void ApplyPart(Zxid zxid, ReadOnlySpan<byte> payload, bool strict, PathFilter isIncluded, ITreeChangeListener? listener)
    {
        TxnReader.Validate(payload);
        var reader = new TxnReader(payload);
        var step = new Step(zxid, reader.Header, strict, listener);
        while (reader.MoveNext(out var part))
        {
            if (!part.Path.IsEmpty && part.Type != OpCode.Check && isIncluded(part.Path))
            {
                Apply(step, part);
            }
        }
    }

    private void Apply(in Step step, in TxnOperation operation)
    {
        switch (operation.Type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                Create(step, operation);
                break;
            case OpCode.Delete or OpCode.DeleteContainer:
                Delete(step, operation.Type, operation.Path, owner: 0);
                break;
            case OpCode.SetData or OpCode.Reconfig:
                SetData(step, operation);
                break;
            case OpCode.SetAcl:
                SetAcl(step, operation);
                break;
            case OpCode.Check:
                Check(step, operation);
                break;
            case OpCode.CloseSession:
                CloseSession(step, operation);
                break;
            case OpCode.Error:
                step.Listener?.Failed(step.Zxid, operation.Error);
                break;
            case OpCode.CreateSession or OpCode.CommitRecord or OpCode.CommitForget or OpCode.CommitFinish or OpCode.CommitBarrier
                or OpCode.StandbyChange:
                break;
            default:
                throw new InvariantViolationException($"operation {operation.Type} of {step.Zxid} was decoded but is unknown");
        }
    }

    private void Create(in Step step, in TxnOperation operation)
    {
        var parent = _store.Find(NodeStore.ParentPath(operation.Path));
        if (step.Strict)
        {
            Invariant.That(parent >= 0, $"{step.Zxid} creates {Text(operation.Path)}, but its parent is missing");
            Invariant.That(_store.KindOf(parent) != NodeKind.Ephemeral, $"{step.Zxid} creates {Text(operation.Path)} below an ephemeral node");
        }
        else if (parent < 0)
        {
            return;
        }

        var acl = _store.Acls.Intern(operation.Acl);
        var index = _store.FindOrAdd(operation.Path, out var isNew);
        Invariant.That(isNew || !step.Strict, $"{step.Zxid} creates {Text(operation.Path)}, which exists");
        _store.Hash?.Remove(parent);
        _store.Digest?.RemoveChildren(parent);
        if (!isNew)
        {
            _store.Hash?.Remove(index);
        }

        _store.SetValues(index, operation.Data, operation.DataIsNull, acl, operation.Kind, operation.Lifetime);
        if (isNew)
        {
            _store.Link(parent, index);
        }

        _store.SetStat(index, PersistedStat.Created(step.Zxid.Value, step.Header.Time));
        ref var changes = ref _store.GetOrAddExtension(parent);
        changes.CVersion = operation.ParentCVersion;
        changes.Pzxid = step.Zxid.Value;
        _store.Hash?.Add(parent);
        _store.Hash?.Add(index);
        _store.Digest?.AddChildren(parent);
        _store.Digest?.Add(index, operation.Data);
        step.Listener?.NodeCreated(step.Zxid, operation.Type, new NodeRef(_store, index), new NodeRef(_store, parent));
        if (step.Strict)
        {
            quotas.Created(operation.Path, operation.Data.Length);
        }
    }

    /// <summary>Deletes a node without children, or its whole subtree if its content is given.</summary>
    private void Delete(in Step step, OpCode type, ReadOnlySpan<byte> path, long owner, in SubtreeContent subtree = default)
    {
        var index = _store.Find(path);
        if (step.Strict)
        {
            Invariant.That(index > 0, $"{step.Zxid} deletes {Text(path)}, which does not exist or is the root");
            Invariant.That(_store.NumChildrenOf(index) == 0 || subtree.Nodes > 0, $"{step.Zxid} deletes {Text(path)}, which has children");
            Invariant.That(
                owner == 0 || (_store.KindOf(index) == NodeKind.Ephemeral && _store.LifetimeOf(index) == owner),
                $"{step.Zxid} closes session 0x{owner:x} and deletes {Text(path)}, which it does not own");
        }

        // The parent's pzxid changes even if the node was already deleted when the snapshot was taken.
        var parent = index >= 0 ? _store[index].Parent : _store.Find(NodeStore.ParentPath(path));
        if (parent >= 0)
        {
            _store.Hash?.Remove(parent);
            _store.Digest?.RemoveChildren(parent);
            _store.GetOrAddExtension(parent).Pzxid = step.Zxid.Value;
            _store.Digest?.AddChildren(parent);
            _store.Hash?.Add(parent);
        }

        if (index < 0)
        {
            return;
        }

        if (step.Strict && _store.RecordParents.Contains(parent))
        {
            _store.RemovedRecords.Add(_store, index, step.Header.Time);
        }

        var acl = _store.AclOf(index);
        var length = _store[index].DataLength;
        if (subtree.Nodes > 0)
        {
            _store.Detach(index, subtree);
        }
        else
        {
            _store.RemoveSubtree(index);
        }

        step.Listener?.NodeDeleted(step.Zxid, type, path, acl, new NodeRef(_store, parent));
        if (step.Strict)
        {
            quotas.Deleted(path, Math.Max(subtree.Nodes, 1), Math.Max(subtree.DataBytes, length));
        }
    }

    private void SetData(in Step step, in TxnOperation operation)
    {
        if (!Exists(step, operation.Path, "sets the data of", out var index))
        {
            return;
        }

        var length = _store[index].DataLength;
        _store.Hash?.Remove(index);
        _store.Digest?.RemoveContent(index);
        _store.SetData(index, operation.Data, operation.DataIsNull);
        ref var changes = ref _store.GetOrAddExtension(index);
        changes.Mzxid = step.Zxid.Value;
        changes.Mtime = step.Header.Time;
        changes.Version = operation.Version;
        _store.Digest?.AddContent(index, operation.Data);
        _store.Hash?.Add(index);
        step.Listener?.NodeDataChanged(step.Zxid, operation.Type, new NodeRef(_store, index));
        if (step.Strict)
        {
            quotas.DataChanged(operation.Path, length, operation.Data.Length);
        }
    }

    private void SetAcl(in Step step, in TxnOperation operation)
    {
        if (!Exists(step, operation.Path, "sets the ACL of", out var index))
        {
            return;
        }

        _store.Hash?.Remove(index);
        _store.Digest?.RemoveContent(index);
        var former = _store.AclOf(index);
        _store.SetAcl(index, _store.Acls.Intern(operation.Acl));
        _store.GetOrAddExtension(index).AVersion = operation.Version;
        _store.Digest?.AddContent(index, _store.DataOf(index));
        _store.Hash?.Add(index);
        step.Listener?.NodeAclChanged(step.Zxid, new NodeRef(_store, index), former);
    }

    private void Check(in Step step, in TxnOperation operation)
    {
        if (Exists(step, operation.Path, "checks", out var index) && step.Strict)
        {
            var version = _store.ExtensionOf(index).Version;
            Invariant.That(
                operation.Version == -1 || version == operation.Version,
                $"{step.Zxid} checked version {operation.Version} of {Text(operation.Path)}, which has version {version}");
        }

        step.Listener?.Checked(step.Zxid, operation.Path);
    }

    private void CloseSession(in Step step, in TxnOperation operation)
    {
        foreach (var path in operation.Paths)
        {
            Delete(step, OpCode.CloseSession, path, step.Header.SessionId);
        }

        // A closeSession imported from ZooKeeper 3.5 does not list the session's ephemeral nodes, so any remaining ones are deleted here.
        while (step.Header.IsImported && _store.AutoDeleted.HeadOf(step.Header.SessionId) is not 0 and var entry)
        {
            Delete(step, OpCode.CloseSession, _store.PathOf(_store.AutoDeleted[entry].Node).ToArray(), step.Header.SessionId);
        }

        var left = _store.AutoDeleted.CountOf(step.Header.SessionId);
        Invariant.That(!step.Strict || left == 0, $"{step.Zxid} closes session 0x{step.Header.SessionId:x} and leaves {left} of its nodes");
    }

    private bool Exists(in Step step, ReadOnlySpan<byte> path, string what, out int index)
    {
        index = _store.Find(path);
        Invariant.That(index >= 0 || !step.Strict, $"{step.Zxid} {what} {Text(path)}, which does not exist");
        return index >= 0;
    }

    private static string Text(ReadOnlySpan<byte> path) => Encoding.UTF8.GetString(path);

    private readonly record struct Step(Zxid Zxid, TxnHeader Header, bool Strict, ITreeChangeListener? Listener);
}
