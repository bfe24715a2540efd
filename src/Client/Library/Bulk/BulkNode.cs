using GrainKeeper.Common.Restore;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Bulk;

/// <summary>A node to load.</summary>
/// <param name="Path">Its path. Its parent must exist or come earlier in the load.</param>
/// <param name="Data">Its data.</param>
/// <param name="Acl">Its ACL; null for <see cref="GrainKeeperClientOptions.DefaultAcl"/>.</param>
/// <param name="Kind">The kind of node; not <see cref="NodeKind.Ephemeral"/>.</param>
/// <param name="TimeToLive">Only for TTL nodes: how long a node without children is kept after its last change.</param>
public sealed record BulkNode(
    string Path,
    ReadOnlyMemory<byte> Data = default,
    AclList? Acl = null,
    NodeKind Kind = NodeKind.Persistent,
    TimeSpan? TimeToLive = null)
{
    /// <summary>Whether the data is null instead of empty; null if the source does not distinguish them.</summary>
    internal bool? DataIsNull { get; init; }

    /// <inheritdoc cref="TreeOperation.Create.IsCopy"/>
    internal bool IsCopy { get; init; }

    /// <summary>What a restore compares.</summary>
    internal NodeContent Content => new(Data, DataIsNull, Acl ?? AclList.Open, Kind, TimeToLive);
}
