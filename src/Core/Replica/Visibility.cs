using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica;

/// <summary>
/// Decides what a caller may see, for reads, watches, history, inspection and HTTP. A node's data needs READ on the
/// node. A name that the caller has not supplied needs READ on each node that it would have to list to find the name.
/// The past needs these permissions both then and now.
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
        var end = SeesAll ? path.Length : Math.Min(1, path.Length);
        while (end < path.Length && state.Tree.TryFind(path[..end], out var node) && MayRead(node.Acl))
        {
            // A missing child may have existed while its parent was protected.
            var next = path[(end + 1)..].IndexOf((byte)'/') is >= 0 and var slash ? end + 1 + slash : path.Length;
            if (!state.Tree.TryFind(path[..next], out _) && state.AclHistory.MayHaveRefused(path[..end], this))
            {
                break;
            }

            end = next;
        }

        return end;
    }

    /// <summary>Whether a path has no name below a node that the caller may not list. It need not exist.</summary>
    public bool MaySeeName(ReplicaState state, ReadOnlySpan<byte> path)
    {
        var visible = path[..VisibleLength(state, path)];
        return visible.Length == path.Length
            || !(IsRefused(state.Tree, visible) || state.AclHistory.MayHaveRefused(visible, this));
    }

    /// <summary>Returns the transaction after which <see cref="OfChange"/> can decide.</summary>
    public Zxid KnownSince(ReplicaState state) =>
        SeesAll ? Zxid.Zero : state.Tree.IsExact ? state.AclHistory.Since : state.Tree.FuzzyUntil;

    /// <summary>Decides whether the caller may see a past change.</summary>
    /// <param name="state">The present state.</param>
    /// <param name="path">The node.</param>
    /// <param name="at">The position of the change, after <see cref="KnownSince"/>.</param>
    /// <param name="supplied">The length of the start of the path that the caller has named.</param>
    /// <param name="isDeletion">Whether the node was deleted. A later node of that name does not hide this.</param>
    public ChangeVisibility OfChange(
        ReplicaState state, ReadOnlySpan<byte> path, WatchEventPosition at, int supplied, bool isDeletion)
    {
        if (SeesAll)
        {
            return ChangeVisibility.Visible;
        }

        var own = state.AclHistory.Find(state.Tree, path, at);
        if (!MayRead(own.Then) || !(isDeletion || (MayRead(own.Last) && MayRead(own.Now))))
        {
            return ChangeVisibility.Unreadable;
        }

        while (path.Length > Math.Max(1, supplied))
        {
            // A parent that was opened later shows the names that it has now, but not its former ones.
            var parent = NodeStore.ParentPath(path);
            var above = state.AclHistory.Find(state.Tree, parent, at);
            if (!MayRead(above.Now) || !MayRead(above.Last)
                || !(MayRead(above.Then) || state.Tree.TryFind(path, out _)))
            {
                return ChangeVisibility.Unlisted;
            }

            path = parent;
        }

        return ChangeVisibility.Visible;
    }

    /// <summary>
    /// Returns the changes of a page that the caller may see, and the transaction after which they are complete. Only
    /// a caller that sees everything gets password hashes.
    /// </summary>
    public (Zxid Since, List<LoggedChange> Changes) Filter(ReplicaState state, HistoryPageBuilder page)
    {
        var since = KnownSince(state) > page.Oldest ? KnownSince(state) : page.Oldest;
        var visible = new List<LoggedChange>();
        foreach (var change in page.Changes)
        {
            // A change of the ACL is judged by the new ACL.
            var at = change.Type == OpCode.SetAcl ? change.At with { Ordinal = change.At.Ordinal + 1 } : change.At;
            var isDeletion = change.Type == OpCode.Delete;
            if (change.Zxid > since
                && OfChange(state, change.Path.Span, at, page.Top.Length, isDeletion) == ChangeVisibility.Visible)
            {
                visible.Add(change.Acl is null || SeesAll
                    ? change
                    : change with { Acl = new AclList(change.Acl.Select(AclChecker.WithoutHash)) });
            }
        }

        return (since, visible);
    }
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
