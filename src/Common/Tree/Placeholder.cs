using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Common.Tree;

/// <summary>
/// GrainKeeper extension: the node that a recipe creates for a lock and for its missing ancestors. The leader deletes
/// it when it has no children. Once a program has written it, or has tried to create it, it is an ordinary node.
/// </summary>
/// <remarks>
/// It is stored as a TTL node with a reserved time to live of about 34 years. Readers see a persistent node, so no copy
/// of it can lose a value.
/// The leader keeps an unused one whose parent has since been given another ACL. A persistent create of its path gets
/// NodeExists, after the leader has set the same ACL again so that the node stays. If the placeholder has needed a
/// reserve that is still in use, the leader refuses that create, and a first setData. It deletes an empty placeholder
/// in a reserve at once. Backups and exports omit a placeholder, or make it an ordinary node if they copy a node below
/// it.
/// </remarks>
internal static class Placeholder
{
    /// <summary>The mode in a create2 without data.</summary>
    public const CreateMode Mode = (CreateMode)0x400;

    /// <summary>The same for an ancestor, which the leader deletes only together with a lock below it.</summary>
    public const CreateMode AncestorMode = (CreateMode)0x401;

    private const long FirstLifetime = 0xFF_4C68_0000;
    private const long AncestorBit = 0x2_0000;
    private const long ReserveBit = 0x1_0000;
    private const long AclVersionMask = 0xFFFF;

    /// <summary>The time in ms that a client has to create the first child.</summary>
    private const int TimeForFirstChild = 60_000;

    /// <summary>Returns the stored time to live. Its low bits record the version of the parent's ACL.</summary>
    public static long LifetimeOf(CreateMode mode, bool usesReserve, int parentAclVersion) => FirstLifetime
        | (mode == AncestorMode ? AncestorBit : 0) | (usesReserve ? ReserveBit : 0)
        | (parentAclVersion & AclVersionMask);

    /// <summary>Whether a mode creates a placeholder.</summary>
    public static bool IsMode(CreateMode mode) => mode is Mode or AncestorMode;

    /// <summary>Whether an unwritten node was created while an ordinary one would have been refused.</summary>
    public static bool UsesReserve(long lifetime) => (lifetime & ReserveBit) != 0;

    /// <summary>Whether a placeholder was created with <see cref="AncestorMode"/>.</summary>
    public static bool IsAncestor(long lifetime) => (lifetime & AncestorBit) != 0;

    /// <summary>Whether the search for unused nodes reports it. An ancestor's last child may have been data.</summary>
    public static bool IsFound(long lifetime, in Stat node, long wall) =>
        IsUnused(NodeKind.Ttl, lifetime, node, wall) && (!IsAncestor(lifetime) || node.Pzxid == node.Czxid);

    /// <summary>Whether a node with this stored kind and lifetime was created as a placeholder.</summary>
    public static bool Is(NodeKind kind, long lifetime) =>
        kind == NodeKind.Ttl && (lifetime & ~(AncestorBit | ReserveBit | AclVersionMask)) == FirstLifetime;

    /// <summary>Returns the kind that readers see.</summary>
    public static NodeKind VisibleKind(NodeKind kind, long lifetime) => Is(kind, lifetime) ? NodeKind.Persistent : kind;

    /// <summary>Whether a node exists only for locks. This includes a stored <see cref="LockAncestor"/>.</summary>
    public static bool IsUnwritten(NodeKind kind, long lifetime, in Stat node) => Is(kind, lifetime)
        ? node is { Version: 0, AVersion: 0, DataLength: 0 } && node.Mzxid == node.Czxid
        : kind == NodeKind.Persistent && LockAncestor.IsMarked(node);

    /// <summary>Whether a node exists only for locks, and none of them uses it or is about to.</summary>
    public static bool IsUnused(NodeKind kind, long lifetime, in Stat node, long wall) =>
        IsUnwritten(kind, lifetime, node) && node.NumChildren == 0
        && (node.Pzxid != node.Czxid || wall - node.Ctime > TimeForFirstChild);

    /// <summary>Whether the parent's ACL may have been set since the creation of an unwritten node.</summary>
    public static bool HasParentChanged(long lifetime, int parentAclVersion) =>
        ((lifetime ^ parentAclVersion) & AclVersionMask) != 0;
}
