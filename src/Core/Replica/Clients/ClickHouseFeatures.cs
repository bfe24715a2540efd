using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Provides the virtual nodes from which ClickHouse learns which ClickHouse Keeper operations a server supports. These nodes are not stored in the tree,
/// and no list of children contains them. A client reads them once for each connection, and all connections are closed when a leadership ends. So a client
/// never uses an operation that the leader does not support.
/// </summary>
/// <param name="state">The tree. If it has a node <c>/keeper</c>, that node is user data, and the features are not offered.</param>
/// <param name="ttlNodes">Whether TTL nodes can be created.</param>
/// <remarks>
/// A connection that has read one of these nodes gets ClickHouse's form of a failed read in a multiRead: the operation
/// and the error, without a body. The operations have these edge cases:
/// 500 and 506 (filtered lists) need READ on every child for a filter, stats or data.
/// 501 (checkNotExists) needs READ on the parent, and gets NodeExists if the node exists with the version.
/// 502 (createIfNotExists) does not change an existing node, and gets BadArguments if it is sequential.
/// 503 (removeRecursive) needs DELETE on the parent and on every node. It gets NotEmpty if it exceeds the client's
/// limit, 100,000 nodes, the largest transaction or the free disk space.
/// 504 (checkStat) gets BadVersion if a field differs that is not −1.
/// 505 (tryRemove) succeeds without a change where a delete gets NoNode, BadVersion or NotEmpty.
/// 507 (listRecursive) omits what the client may not read, and ends at the limit.
/// 501 to 505 may be in a multi, and the leader gets them only in one. 500, 506, exists and getChildren2 may be in a
/// multiRead, with watches.
/// </remarks>
internal sealed class ClickHouseFeatures(ReplicaState state, bool ttlNodes)
{
    private static ReadOnlySpan<byte> Top => "/keeper"u8;

    private static ReadOnlySpan<byte> FlagsPath => "/keeper/feature_flags"u8;

    private static ReadOnlySpan<byte> VersionPath => "/keeper/api_version"u8;

    /// <summary>Why the features are not offered, with the remedy; null if they are.</summary>
    public string? Obstacle => state.Tree.TryFind(Top, out _)
        ? "the tree has a node /keeper, where ClickHouse looks for the feature flags; delete it if no program uses it"
        : null;

    /// <summary>The features as bits; feature 0 is the highest bit of the first byte. Features 0 to 13 are set, but feature 12 only if TTL nodes are enabled.</summary>
    private ReadOnlySpan<byte> Flags => ttlNodes ? [0xff, 0xfc] : [0xff, 0xf4];

    /// <summary>
    /// Whether the path names one of the feature nodes. A client that reads such a path is treated as ClickHouse, even if the node is real data that users
    /// have copied from ClickHouse Keeper.
    /// </summary>
    public static bool IsPath(ReadOnlySpan<byte> path) => path.StartsWith(Top) && (path.SequenceEqual(FlagsPath) || path.SequenceEqual(VersionPath));

    /// <summary>Reads one of the nodes.</summary>
    /// <param name="path">A path that the tree does not have.</param>
    /// <param name="data">The data.</param>
    public bool TryRead(ReadOnlySpan<byte> path, out ReadOnlySpan<byte> data)
    {
        // Clients from before 2023 read only api_version. Version 3 stands for the first three features.
        data = !IsPath(path) ? default : path.SequenceEqual(FlagsPath) ? Flags : "3"u8;
        return !data.IsEmpty && Obstacle is null;
    }
}
