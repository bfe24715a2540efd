using System.Collections.Immutable;
using System.Text;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Caching;

/// <summary>A node and its descendants as of one transaction. Immutable.</summary>
public sealed class SubtreeSnapshot
{
    internal SubtreeSnapshot(
        long zxid, ImmutableSortedSet<CachedNode> nodes, IReadOnlyList<string> unreadable, Exception? problem)
    {
        (Zxid, Set, Unreadable, Problem) = (zxid, nodes, unreadable, problem);
    }

    /// <summary>The transaction after which the tree had this state; 0 before the cache has loaded it.</summary>
    public long Zxid { get; }

    /// <summary>The nodes, in the ordinal order of their paths. Empty if the subtree does not exist.</summary>
    public IReadOnlyList<CachedNode> Nodes => Set;

    /// <summary>The nodes that the session may not read. <see cref="Nodes"/> lacks them and all below them.</summary>
    public IReadOnlyList<string> Unreadable { get; }

    /// <summary>Whether the cache does not follow the tree at present; see <see cref="Problem"/>.</summary>
    public bool IsStale => Problem is not null;

    /// <summary>
    /// Why the snapshot is stale, or null: a <see cref="Errors.ConnectionLossException"/> while no server is connected,
    /// a <see cref="TimeoutException"/> while the cache lags, an <see cref="InvalidOperationException"/> while the
    /// subtree exceeds a limit, or the error that has ended the session.
    /// </summary>
    public Exception? Problem { get; }

    internal ImmutableSortedSet<CachedNode> Set { get; }

    /// <summary>Returns a node; null if the snapshot does not contain it.</summary>
    /// <param name="path">Its whole path.</param>
    public CachedNode? Find(string path) => Set.Find(Chroot.Node(path));

    /// <summary>Returns the children of a node, in the ordinal order of their names.</summary>
    /// <param name="path">The node's whole path.</param>
    public IEnumerable<CachedNode> ChildrenOf(string path) => Set.ChildrenOf(Chroot.Node(path));
}

/// <summary>A node in a <see cref="SubtreeSnapshot"/>.</summary>
/// <param name="Path">Its whole path.</param>
/// <param name="Data">Its data.</param>
/// <param name="Version">The version of the data, for conditional writes.</param>
/// <param name="Czxid">The transaction that created it.</param>
/// <param name="Mzxid">The transaction that last changed its data.</param>
public sealed record CachedNode(string Path, ReadOnlyMemory<byte> Data, int Version, long Czxid, long Mzxid)
{
    /// <summary>The last segment of the path.</summary>
    public string Name => Path[(Path.LastIndexOf('/') + 1)..];

    /// <summary>Returns the data as UTF-8 text; invalid bytes become U+FFFD.</summary>
    public string GetText() => Encoding.UTF8.GetString(Data.Span);
}

/// <summary>Sets of nodes, ordered by path. Snapshots share the parts that have not changed.</summary>
internal static class NodeSets
{
    internal static ImmutableSortedSet<CachedNode> Empty { get; } =
        ImmutableSortedSet.Create<CachedNode>(
            Comparer<CachedNode>.Create(static (a, b) => string.CompareOrdinal(a.Path, b.Path)));

    internal static CachedNode? Find(this ImmutableSortedSet<CachedNode> nodes, string path) =>
        nodes.TryGetValue(Key(path), out var node) ? node : null;

    /// <summary>Returns the descendants of a node.</summary>
    internal static IEnumerable<CachedNode> Below(this ImmutableSortedSet<CachedNode> nodes, string path)
    {
        var prefix = Chroot.Child(path, string.Empty);
        var next = nodes.IndexAfter(prefix);
        while (next < nodes.Count && nodes[next++] is var node && node.Path.AsSpan().StartsWith(prefix))
        {
            yield return node;
        }
    }

    /// <summary>Returns the children of a node, without visiting their descendants.</summary>
    internal static IEnumerable<CachedNode> ChildrenOf(this ImmutableSortedSet<CachedNode> nodes, string path)
    {
        var prefix = Chroot.Child(path, string.Empty);
        var next = nodes.IndexAfter(prefix);
        while (next < nodes.Count && nodes[next++] is var node && node.Path.AsSpan().StartsWith(prefix))
        {
            if (node.Path.IndexOf('/', prefix.Length) is >= 0 and var slash)
            {
                // '0' follows '/', so this path is the first one after the child's descendants.
                var found = nodes.IndexOf(Key(string.Concat(node.Path.AsSpan(0, slash), "0")));
                next = found < 0 ? ~found : found;
            }
            else
            {
                yield return node;
            }
        }
    }

    private static int IndexAfter(this ImmutableSortedSet<CachedNode> nodes, string path) =>
        nodes.IndexOf(Key(path)) is var found && found < 0 ? ~found : found + 1;

    private static CachedNode Key(string path) => new(path, default, 0, 0, 0);
}
