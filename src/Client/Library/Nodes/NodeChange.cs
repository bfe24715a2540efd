using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client;

/// <summary>A past change of a node, from a server's log.</summary>
/// <param name="Zxid">The transaction; one transaction may contain several changes.</param>
/// <param name="Time">The time of the change, by the leader's clock.</param>
/// <param name="Session">The session that made the change; 0 for the servers themselves.</param>
/// <param name="Type">The type of the change.</param>
/// <param name="Path">The node.</param>
public sealed record NodeChange(long Zxid, DateTimeOffset Time, long Session, NodeChangeType Type, string Path)
{
    /// <summary>The new data, if the node was created or its data replaced.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>The new version of the data, or of the ACL if that was replaced.</summary>
    public int Version { get; init; }

    /// <summary>The new ACL, if the node was created or its ACL replaced; otherwise null. Its hashes are visible only to sessions that may read everything.</summary>
    public AclList? Acl { get; init; }

    /// <summary>The kind of the created node.</summary>
    public NodeKind Kind { get; init; }

    /// <summary>The time to live of a created TTL node.</summary>
    public TimeSpan? TimeToLive { get; init; }

    /// <inheritdoc cref="NodeDetails.DataIsNull"/>
    internal bool DataIsNull { get; init; }

    /// <summary>After a creation: the next sequence number of the parent.</summary>
    internal int? ParentSequence { get; init; }

    /// <inheritdoc cref="NodeDetails.IsAclStored"/>
    internal bool IsAclStored { get; init; }

    /// <summary>Whether it creates a node for a lock.</summary>
    internal bool CreatesPlaceholder { get; init; }

    /// <summary>Whether ACLs may hide other changes of this node.</summary>
    internal bool MayHaveGaps { get; init; }
}
