using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Watches;

/// <summary>
/// The watches of one server's connections. A watcher is the number of a connection. It has at most one watch of each kind on a path. The manager receives the changes of a tree and passes events
/// to the sink. A watcher gets at most one event for each change and path, and a one-shot watch is removed when it fires.
/// </summary>
/// <remarks>
/// Each step of the event loop frees at most 4,000 watches of closed connections. When the events of one step take 64
/// MiB, or 4 MiB with little memory, the server closes the connections with the most events. The deletion of 100,000
/// nodes sends 14 MB to each recursive watch.
/// </remarks>
internal sealed class WatchManager : ITreeChangeListener
{
    /// <summary>
    /// The number of event positions that a deletion uses, whether or not events are delivered: one for the node, and one for the change of its parent's
    /// children.
    /// </summary>
    internal const int EventsOfDeletion = 2;

    private const WatchKind OnNode = WatchKind.Data | WatchKind.Persistent | WatchKind.PersistentRecursive;
    private const WatchKind OnChildren = WatchKind.Child | WatchKind.Persistent;
    private readonly WatchTable _table = new();
    private readonly IWatchSink _sink;
    private WatchEventSequencer _ordinals;
    private long _mark;

    /// <summary>Creates an empty manager.</summary>
    /// <param name="sink">Receives the events.</param>
    /// <param name="maxPerWatcher">The maximum number of watched paths of one watcher.</param>
    public WatchManager(IWatchSink sink, int maxPerWatcher = 1_000_000)
    {
        _sink = sink;
        MaxPerWatcher = maxPerWatcher;
    }

    /// <summary>The maximum number of watched paths of one watcher.</summary>
    public int MaxPerWatcher { get; }

    /// <summary>Number of (watcher, path) pairs.</summary>
    public int Count => _table.Count;

    /// <summary>Number of watched paths, including those of removed watchers that are not freed yet.</summary>
    public int PathCount => _table.PathCount;

    /// <summary>Number of watchers.</summary>
    public int WatcherCount => _table.WatcherCount;

    /// <summary>Whether <see cref="FreeRemoved"/> should be called again.</summary>
    internal bool HasRemoved => _table.HasRemoved;

    /// <summary>Number of watched paths of one watcher.</summary>
    public int CountOf(long watcher) => _table.CountOf(watcher);

    /// <summary>Adds a watch.</summary>
    /// <param name="watcher">The watcher.</param>
    /// <param name="path">The path in UTF-8. The node need not exist.</param>
    /// <param name="kind">Exactly one kind.</param>
    public WatchAddResult Add(long watcher, ReadOnlySpan<byte> path, WatchKind kind)
    {
        var entry = _table.Find(watcher, path);
        if (entry == 0)
        {
            if (_table.CountOf(watcher) >= MaxPerWatcher)
            {
                return WatchAddResult.LimitReached;
            }

            entry = _table.Add(watcher, path);
        }

        var kinds = _table[entry].Kinds;
        if ((kinds & kind) == kind)
        {
            return WatchAddResult.AlreadyThere;
        }

        _table.SetKinds(entry, kinds | kind);
        return WatchAddResult.Added;
    }

    /// <summary>Whether the watcher has a watch of this type on the path.</summary>
    public bool Contains(long watcher, ReadOnlySpan<byte> path, WatcherType type)
    {
        var entry = _table.Find(watcher, path);
        return entry != 0 && (_table[entry].Kinds & KindsOf(type)) != 0;
    }

    /// <summary>Removes the watcher's watches of this type on the path.</summary>
    /// <returns>Whether there were any.</returns>
    public bool Remove(long watcher, ReadOnlySpan<byte> path, WatcherType type)
    {
        var entry = _table.Find(watcher, path);
        if (entry == 0 || (_table[entry].Kinds & KindsOf(type)) == 0)
        {
            return false;
        }

        _table.SetKinds(entry, _table[entry].Kinds & ~KindsOf(type));
        return true;
    }

    /// <summary>Removes all watches of a watcher, because its connection is closed.</summary>
    public void RemoveWatcher(long watcher) => _table.RemoveWatcher(watcher);

    /// <summary>Frees a part of the memory of removed watchers. Call it after each step of the event loop.</summary>
    internal void FreeRemoved() => _table.FreeRemoved();

    /// <summary>Ends the events for a watcher, until <see cref="RemoveWatcher"/>. The sink may call it while it receives an event for that watcher.</summary>
    public void Mute(long watcher) => _table.Mute(watcher);

    /// <summary>Enumerates the watched paths of a watcher, for reports.</summary>
    /// <param name="watcher">The watcher.</param>
    /// <param name="visit">Receives the path and the kinds. It must not change watches.</param>
    /// <param name="limit">The maximum number of paths.</param>
    public void Visit(long watcher, Action<ReadOnlySpan<byte>, WatchKind> visit, int limit = int.MaxValue)
    {
        for (var entry = _table.FirstOf(watcher); entry != 0 && limit-- > 0; entry = _table[entry].NextOfWatcher)
        {
            visit(_table.PathOf(entry), _table[entry].Kinds);
        }
    }

    /// <summary>
    /// Resumes one watch of a client that reconnects (setWatches). If the client has missed an event since <paramref name="relativeZxid"/>, it is delivered at once. Otherwise the watch is
    /// registered. Persistent watches are only registered, as in ZooKeeper. An event that ACLs hide is not delivered,
    /// and its watch is registered, because the client still has it.
    /// </summary>
    /// <param name="tree">The present tree.</param>
    /// <param name="watcher">The watcher.</param>
    /// <param name="relativeZxid">The last zxid that the client has seen.</param>
    /// <param name="path">The path in UTF-8.</param>
    /// <param name="kind">The list of the request that contains the path.</param>
    /// <param name="aclsOf">
    /// Returns the ACL of a deleted node at that zxid, and its last one. That may belong to a successor, so either
    /// admits the deletion: a lost one would leave a waiter hanging, and an exists request reveals it too.
    /// </param>
    public WatchAddResult Resume(
        DataTree tree, long watcher, Zxid relativeZxid, ReadOnlySpan<byte> path, ResumedWatchKind kind,
        Func<ReadOnlySpan<byte>, (AclList Then, AclList Last)> aclsOf)
    {
        var exists = tree.TryFind(path, out var node);
        var missed = kind switch
        {
            ResumedWatchKind.Data when !exists => WatchEventType.NodeDeleted,
            ResumedWatchKind.Data when node.Mzxid > relativeZxid => WatchEventType.NodeDataChanged,
            ResumedWatchKind.Exist when exists => WatchEventType.NodeCreated,
            ResumedWatchKind.Child when !exists => WatchEventType.NodeDeleted,
            ResumedWatchKind.Child when node.Pzxid > relativeZxid => WatchEventType.NodeChildrenChanged,
            _ => WatchEventType.None,
        };

        if (missed != WatchEventType.None && exists && !_sink.MayRead(watcher, node.Acl))
        {
            // A protected node that has taken the name does not hide the deletion of the watched one.
            var isReplaced = kind != ResumedWatchKind.Exist
                && relativeZxid > Zxid.Zero && node.Stat.Czxid > relativeZxid.Value;
            missed = isReplaced ? WatchEventType.NodeDeleted : WatchEventType.None;
        }

        if (missed == WatchEventType.None
            || (missed == WatchEventType.NodeDeleted && aclsOf(path) is var (then, last)
                && !_sink.MayRead(watcher, then) && !_sink.MayRead(watcher, last)))
        {
            return Add(watcher, path, kind switch
            {
                ResumedWatchKind.Data or ResumedWatchKind.Exist => WatchKind.Data,
                ResumedWatchKind.Child => WatchKind.Child,
                ResumedWatchKind.Persistent => WatchKind.Persistent,
                ResumedWatchKind.PersistentRecursive => WatchKind.PersistentRecursive,
                _ => throw new InvariantViolationException($"unknown kind of watch {(int)kind}"),
            });
        }

        _sink.Deliver(watcher, missed, path, WatchEventPosition.After(tree.LastApplied));
        return WatchAddResult.Added;
    }

    /// <inheritdoc/>
    public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent) => Created(zxid, node.Path, node.Acl, parent.Path, parent.Acl);

    /// <inheritdoc/>
    public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent) => Deleted(zxid, path, acl, parent.Path, parent.Acl);

    /// <inheritdoc/>
    public bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count)
    {
        if (_table.MayConcernDescendants(top, maxPaths: count))
        {
            return false;
        }

        _ordinals.Skip(zxid, count * EventsOfDeletion);
        return true;
    }

    /// <inheritdoc/>
    public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node) => DataChanged(zxid, node.Path, node.Acl);

    /// <inheritdoc/>
    public void NodeAclChanged(Zxid zxid, NodeRef node)
    {
    }

    /// <inheritdoc/>
    public void Checked(Zxid zxid, ReadOnlySpan<byte> path)
    {
    }

    /// <inheritdoc/>
    public void Failed(Zxid zxid, ErrorCode code)
    {
    }

    /// <summary>Handles the creation of a node, either live or in a transaction that is replayed.</summary>
    internal void Created(Zxid zxid, ReadOnlySpan<byte> path, AclList acl, ReadOnlySpan<byte> parent, AclList parentAcl)
    {
        var at = BeginEvent(zxid);
        Trigger(path, OnNode, WatchKind.Data, WatchEventType.NodeCreated, at, acl);
        TriggerAbove(path, WatchEventType.NodeCreated, at, acl);
        ChildrenChanged(zxid, parent, parentAcl);
    }

    /// <summary>Handles the deletion of a node.</summary>
    internal void Deleted(Zxid zxid, ReadOnlySpan<byte> path, AclList acl, ReadOnlySpan<byte> parent, AclList parentAcl)
    {
        // A watcher of both the node and its children gets a single event for the deletion.
        var at = BeginEvent(zxid);
        Trigger(path, OnNode | OnChildren, WatchKind.Data | WatchKind.Child, WatchEventType.NodeDeleted, at, acl);
        TriggerAbove(path, WatchEventType.NodeDeleted, at, acl);
        ChildrenChanged(zxid, parent, parentAcl);
    }

    /// <summary>Handles a change of a node's data.</summary>
    internal void DataChanged(Zxid zxid, ReadOnlySpan<byte> path, AclList acl)
    {
        var at = BeginEvent(zxid);
        Trigger(path, OnNode, WatchKind.Data, WatchEventType.NodeDataChanged, at, acl);
        TriggerAbove(path, WatchEventType.NodeDataChanged, at, acl);
    }

    /// <summary>Counts events of a replayed transaction that need not be delivered.</summary>
    internal void SkipEvents(Zxid zxid, int events) => _ordinals.Skip(zxid, events);

    private static WatchKind KindsOf(WatcherType type) => type switch
    {
        WatcherType.Children => WatchKind.Child,
        WatcherType.Data => WatchKind.Data,
        WatcherType.Persistent => WatchKind.Persistent,
        WatcherType.PersistentRecursive => WatchKind.PersistentRecursive,
        WatcherType.Any => WatchKind.Data | WatchKind.Child | WatchKind.Persistent | WatchKind.PersistentRecursive,
        _ => WatchKind.None,
    };

    private WatchEventPosition BeginEvent(Zxid zxid)
    {
        _mark++;
        return _ordinals.Next(zxid);
    }

    private void ChildrenChanged(Zxid zxid, ReadOnlySpan<byte> parent, AclList acl) =>
        Trigger(parent, OnChildren, WatchKind.Child, WatchEventType.NodeChildrenChanged, BeginEvent(zxid), acl);

    /// <summary>Notifies the watchers of one path, and removes the one-shot watches that fire.</summary>
    private void Trigger(ReadOnlySpan<byte> path, WatchKind hit, WatchKind consumed, WatchEventType type, WatchEventPosition at, AclList acl)
    {
        for (var entry = _table.FirstOf(path); entry != 0;)
        {
            ref readonly var e = ref _table[entry];
            var next = e.NextOfPath;
            if ((e.Kinds & hit) != 0)
            {
                NotifyWatcher(e.Watcher, type, path, at, acl);
                if ((e.Kinds & consumed) != 0)
                {
                    _table.SetKinds(entry, e.Kinds & ~consumed);
                }
            }

            entry = next;
        }
    }

    /// <summary>Notifies the watchers that have a recursive watch on a node above the path.</summary>
    private void TriggerAbove(ReadOnlySpan<byte> path, WatchEventType type, WatchEventPosition at, AclList acl)
    {
        for (var above = path; _table.RecursiveCount > 0 && above.Length > 1;)
        {
            var slash = above.LastIndexOf((byte)'/');
            above = slash == 0 ? "/"u8 : above[..slash];
            for (var entry = _table.FirstOf(above); entry != 0; entry = _table[entry].NextOfPath)
            {
                if ((_table[entry].Kinds & WatchKind.PersistentRecursive) != 0)
                {
                    NotifyWatcher(_table[entry].Watcher, type, path, at, acl);
                }
            }
        }
    }

    private void NotifyWatcher(int watcher, WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at, AclList acl)
    {
        if (!_table.Mark(watcher, _mark))
        {
            return;
        }

        var id = _table.IdOf(watcher);
        if (_sink.MayRead(id, acl))
        {
            _sink.Deliver(id, type, path, at);
        }
    }
}

/// <summary>Receives watch events. <see cref="WatchManager"/> calls it on the thread that applies the change, while it enumerates watches: an implementation must not add or remove any.</summary>
internal interface IWatchSink
{
    /// <summary>
    /// Whether the watcher may read a node with this ACL. It is called when a watch fires. If the result is false, the event is withheld, but a one-shot watch is removed nevertheless.
    /// </summary>
    /// <param name="watcher">The watcher.</param>
    /// <param name="acl">The ACL of the node that the event's path names. For a deleted node, the ACL that it had.</param>
    bool MayRead(long watcher, AclList acl);

    /// <summary>Delivers an event to a watcher.</summary>
    /// <param name="watcher">The watcher.</param>
    /// <param name="type">The kind of change.</param>
    /// <param name="path">The path of the node in UTF-8. It is valid during the call only.</param>
    /// <param name="at">The position of the event. For an event that setWatches delivers late, the position after the last applied transaction.</param>
    void Deliver(long watcher, WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at);
}

/// <summary>The lists of a setWatches request.</summary>
internal enum ResumedWatchKind
{
    /// <summary>The node existed when the watch was set.</summary>
    Data,

    /// <summary>The node did not exist when the watch was set.</summary>
    Exist,

    /// <summary>Children.</summary>
    Child,

    /// <summary>Persistent.</summary>
    Persistent,

    /// <summary>Persistent recursive.</summary>
    PersistentRecursive,
}

/// <summary>The result of adding a watch.</summary>
internal enum WatchAddResult
{
    /// <summary>The watch is new.</summary>
    Added,

    /// <summary>The watcher already had the watch.</summary>
    AlreadyThere,

    /// <summary>The watcher has the maximum number of watches.</summary>
    LimitReached,
}
