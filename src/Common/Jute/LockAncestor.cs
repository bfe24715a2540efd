using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: a persistent node that exists only as an ancestor of locks. The leader deletes it with the
/// last container below it. Unlike a container, it becomes an ordinary node when its data or ACL is set.
/// Only clients and servers of 0.6.0 need it; later ones use placeholders.
/// </summary>
internal static class LockAncestor
{
    /// <summary>
    /// The expected version of a setData without data that marks an unchanged, empty node. The node keeps the version
    /// 0, which no other write leaves. It needs DELETE on the parent. A leader before 0.6.0 answers BadVersion.
    /// </summary>
    public const int MarkingVersion = -0x4C6F636B;

    internal static bool IsMarked(in Stat node) =>
        node is { Version: 0, AVersion: 0, DataLength: 0 } && node.Mzxid > node.Czxid;
}
