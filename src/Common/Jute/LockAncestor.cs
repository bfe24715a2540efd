using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: a persistent node that exists only as an ancestor of locks. The leader deletes it with the
/// last container below it. Unlike a container, it becomes an ordinary node when its data or ACL is set.
/// Only stored data has such nodes. Recipes create placeholders.
/// </summary>
internal static class LockAncestor
{
    /// <summary>Whether an empty node was written and has kept the version 0, which no request can cause.</summary>
    internal static bool IsMarked(in Stat node) =>
        node is { Version: 0, AVersion: 0, DataLength: 0 } && node.Mzxid > node.Czxid;
}
