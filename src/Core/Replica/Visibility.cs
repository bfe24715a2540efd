using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica;

/// <summary>
/// Decides what a caller may see, for reads, watches, history, inspection and HTTP. A node's data needs READ on the
/// node. A name that the caller has not supplied needs READ on each node that it would have to list to find the name.
/// <see cref="PastVisibility"/> applies these rules to the past.
/// </summary>
/// <param name="caller">The caller's identities.</param>
/// <param name="skipAcl">Whether the server ignores ACLs.</param>
internal readonly struct Visibility(Credentials caller, bool skipAcl = false)
{
    /// <summary>Whether no ACL applies to the caller.</summary>
    public bool SeesAll => skipAcl || caller.IsSuper;

    /// <summary>Whether every caller may read a node with this ACL.</summary>
    public static bool IsPublic(AclList acl) => acl.AllowsAnyone(Permissions.Read);

    /// <summary>Whether the caller has one of some permissions. All other members decide through this one.</summary>
    public bool Allows(AclList acl, Permissions any) => skipAcl || AclChecker.Allows(acl, any, caller);

    /// <summary>Whether the caller may see the data of a node, and the names of its children.</summary>
    public bool MayRead(AclList acl) => Allows(acl, Permissions.Read);

    /// <summary>Whether a read of a path would fail with NoAuth.</summary>
    public bool IsRefused(DataTree tree, ReadOnlySpan<byte> path) =>
        tree.TryFind(path, out var node) && !MayRead(node.Acl);

    /// <summary>Returns the length of the start of a path that the caller could find by listing nodes.</summary>
    public int VisibleLength(ReplicaState state, ReadOnlySpan<byte> path)
    {
        if (SeesAll || path.Length <= 1)
        {
            return path.Length;
        }

        var node = FindNearest(state.Tree, path);
        var end = node.Path.Length;

        // A missing child may have existed while an ancestor was protected.
        if (end < path.Length && MayRead(node.Acl) && !MayHaveHidden(state, node.Path))
        {
            end = EndOfName(path, end + 1);
        }

        while (!node.IsRoot)
        {
            node = node.Parent;
            end = MayRead(node.Acl) ? end : node.Path.Length;
        }

        return end;
    }

    /// <summary>Whether a path has no name below a node that the caller may not list. It need not exist.</summary>
    public bool MaySeeName(ReplicaState state, ReadOnlySpan<byte> path)
    {
        var visible = path[..VisibleLength(state, path)];
        return visible.Length == path.Length
            || !(IsRefused(state.Tree, visible) || MayHaveHidden(state, visible));
    }

    /// <summary>Returns the transaction after which <see cref="PastVisibility"/> can decide.</summary>
    public Zxid KnownSince(ReplicaState state) =>
        SeesAll ? Zxid.Zero : state.Tree.IsExact ? state.AclHistory.Since : state.Tree.FuzzyUntil;

    /// <summary>Whether a former ACL of a path or an ancestor may have refused the caller.</summary>
    private bool MayHaveHidden(ReplicaState state, ReadOnlySpan<byte> path)
    {
        // Each lookup hashes a whole path, so very deep paths count as hidden.
        const int MaxDepth = 64;
        for (var depth = 0; depth < MaxDepth && !state.AclHistory.MayHaveRefused(path, this); depth++)
        {
            if (path.Length <= 1)
            {
                return false;
            }

            path = NodeStore.ParentPath(path);
        }

        return true;
    }

    private static int EndOfName(ReadOnlySpan<byte> path, int from) =>
        path[from..].IndexOf((byte)'/') is >= 0 and var slash ? from + slash : path.Length;

    /// <summary>Finds a node or its nearest ancestor by bisection, because each lookup hashes a whole path.</summary>
    private static NodeRef FindNearest(DataTree tree, ReadOnlySpan<byte> path)
    {
        var nearest = tree.Root;
        for (int low = 2, high = path.Length, middle = high; low <= high; middle = (low + high) / 2)
        {
            if (tree.TryFind(path[..EndOfName(path, middle)], out var node))
            {
                (nearest, low) = (node, node.Path.Length + 1);
            }
            else
            {
                high = path[..middle].LastIndexOf((byte)'/');
            }
        }

        return nearest;
    }
}

/// <summary>
/// Decides which past changes a caller may see: it needs the permissions both then and now. An instance serves one
/// reply, and gets the changes in their order.
/// </summary>
internal sealed class PastVisibility(ReplicaState state, Visibility caller)
{
    /// <summary>Limits the bytes of ancestors' paths that a reply examines. Further names are withheld.</summary>
    private const int MaxExaminedBytes = 32 * 1024 * 1024;

    private readonly Dictionary<ReadOnlyMemory<byte>, Listing> _listings = new(new ByteKeyComparer(0));
    private readonly Stack<ReadOnlyMemory<byte>> _unknown = new();
    private Dictionary<ReadOnlyMemory<byte>, bool>? _wasProtected;
    private long _examinedBytes;

    /// <summary>The last change that <see cref="Filter"/> has withheld; zero without one.</summary>
    public Zxid LastWithheld { get; private set; }

    /// <summary>The same among the paths that a read does not refuse, and whose other changes may be visible.</summary>
    public Zxid LastGap { get; private set; }

    /// <summary>Whether the limit was reached, so that changes of any node may have been withheld.</summary>
    public bool IsExhausted => _examinedBytes > MaxExaminedBytes;

    /// <summary>Whether ACLs may hide other changes of a node that has a visible one.</summary>
    /// <param name="path">The node.</param>
    /// <param name="supplied">The length of the start of the path that the caller has named.</param>
    /// <param name="levels">Limits the ancestors that are examined. Further ones count as protected.</param>
    public bool MayHaveGaps(ReadOnlyMemory<byte> path, int supplied, int levels = 64)
    {
        _wasProtected ??= new(_listings.Comparer);
        if (!_wasProtected.TryGetValue(path, out var result) && !caller.SeesAll)
        {
            _wasProtected[path] = result = levels == 0
                || caller.IsRefused(state.Tree, path.Span)
                || state.AclHistory.MayHaveRefused(path.Span, caller)
                || (path.Length > Math.Max(1, supplied)
                    && MayHaveGaps(path[..NodeStore.ParentPath(path.Span).Length], supplied, levels - 1));
        }

        return result;
    }

    /// <summary>Decides whether the caller may see a change.</summary>
    /// <param name="path">The node.</param>
    /// <param name="at">The position of the change, after <see cref="Visibility.KnownSince"/>.</param>
    /// <param name="supplied">The length of the start of the path that the caller has named.</param>
    /// <param name="isDeletion">Whether the node was deleted. A later node of that name does not hide this.</param>
    public ChangeVisibility OfChange(ReadOnlySpan<byte> path, WatchEventPosition at, int supplied, bool isDeletion)
    {
        if (caller.SeesAll)
        {
            return ChangeVisibility.Visible;
        }

        var own = state.AclHistory.Find(state.Tree, path, at, out _);
        if (!caller.MayRead(own.Then) || !(isDeletion || (caller.MayRead(own.Last) && caller.MayRead(own.Now))))
        {
            return ChangeVisibility.Unreadable;
        }

        return path.Length <= Math.Max(1, supplied)
            || (ListingOf(NodeStore.ParentPath(path), at) is { } parent && RefusalOf(path, parent) < supplied)
            ? ChangeVisibility.Visible
            : ChangeVisibility.Unlisted;
    }

    /// <summary>Returns the visible changes of a page, and the transaction after which they are complete.</summary>
    public (Zxid Since, List<LoggedChange> Changes) Filter(HistoryPageBuilder page)
    {
        var since = caller.KnownSince(state) > page.Oldest ? caller.KnownSince(state) : page.Oldest;
        var visible = new List<LoggedChange>();
        var ephemerals = new HashSet<ReadOnlyMemory<byte>>(_listings.Comparer);
        foreach (var change in page.Changes.Where(c => c.Zxid > since))
        {
            // A change of the ACL is judged by the new ACL.
            var at = change.Type == OpCode.SetAcl ? change.At with { Ordinal = change.At.Ordinal + 1 } : change.At;
            var path = change.Path.Span;
            var isEphemeral = change.Type switch
            {
                OpCode.Create => change.Kind == NodeKind.Ephemeral && ephemerals.Add(change.Path),
                OpCode.Delete => ephemerals.Remove(change.Path),
                _ => ephemerals.Contains(change.Path),
            };
            if (OfChange(path, at, page.Top.Length, change.Type == OpCode.Delete) != ChangeVisibility.Visible)
            {
                // An undo never restores ephemeral nodes, so other clients' lock entries must not prevent it.
                LastWithheld = isEphemeral ? LastWithheld : change.Zxid;
                LastGap = isEphemeral || caller.IsRefused(state.Tree, path) ? LastGap : change.Zxid;
            }
            else if (change.Acl is null || (caller.Allows(change.Acl, Permissions.Admin)
                && caller.Allows(state.AclHistory.Find(state.Tree, path, at, out _).Last, Permissions.Admin)))
            {
                visible.Add(change);
            }
            else
            {
                visible.Add(change with { Acl = new AclList(change.Acl.Select(AclChecker.WithoutHash)) });
            }
        }

        return (since, visible);
    }

    /// <summary>
    /// Returns the length of the nearest ancestor that hides a path, or −1. A parent that was opened later shows the
    /// names that it has now, but not its former ones.
    /// </summary>
    private int RefusalOf(ReadOnlySpan<byte> path, Listing parent) =>
        parent.IsAllowed && (parent.WasAllowed || state.Tree.TryFind(path, out _))
            ? parent.RefusalAbove
            : NodeStore.ParentPath(path).Length;

    private Listing? ListingOf(ReadOnlySpan<byte> node, WatchEventPosition at)
    {
        Listing? known = null;
        _unknown.Clear();
        for (ReadOnlyMemory<byte> path = node.ToArray(); !path.IsEmpty;)
        {
            if (_listings.TryGetValue(path, out var cached) && cached.Until >= at)
            {
                known = cached;
                break;
            }

            if ((_examinedBytes += path.Length) > MaxExaminedBytes)
            {
                return null;
            }

            _unknown.Push(path);
            path = path[..(path.Length == 1 ? 0 : NodeStore.ParentPath(path.Span).Length)];
        }

        while (_unknown.TryPop(out var path))
        {
            var above = state.AclHistory.Find(state.Tree, path.Span, at, out var until);
            _listings[path] = known = new Listing(
                caller.MayRead(above.Now) && caller.MayRead(above.Last),
                caller.MayRead(above.Then),
                known is null ? -1 : RefusalOf(path.Span, known),
                known is not null && known.Until < until ? known.Until : until);
        }

        return known;
    }

    /// <summary>Whether the caller may list a node and find it, for the events up to a position.</summary>
    private sealed record Listing(bool IsAllowed, bool WasAllowed, int RefusalAbove, WatchEventPosition Until);
}

/// <summary>Whether a caller may see a past change.</summary>
internal enum ChangeVisibility
{
    /// <summary>The caller may see it.</summary>
    Visible,

    /// <summary>The node's own ACL forbids it.</summary>
    Unreadable,

    /// <summary>The caller may read the node, but could not find its name.</summary>
    Unlisted,
}
