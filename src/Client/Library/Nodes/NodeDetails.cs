using GrainKeeper.Common.Restore;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client;

/// <summary>A node's data and all its metadata, read atomically.</summary>
/// <param name="Data">The bytes; empty when the node has none.</param>
/// <param name="Acl">The permissions. Hashes of digests are masked for sessions that may not change the ACL.</param>
/// <param name="Kind">The kind of node.</param>
/// <param name="TimeToLive">For a TTL node: how long it is kept without children after its last change; otherwise null.</param>
/// <param name="Stat">Its stat.</param>
public sealed record NodeDetails(ReadOnlyMemory<byte> Data, AclList Acl, NodeKind Kind, TimeSpan? TimeToLive, Stat Stat)
{
    /// <summary>The server and state from which it was read.</summary>
    public ReadSource Source { get; init; }

    /// <summary>Whether the data is null instead of empty, which ZooKeeper's clients distinguish.</summary>
    internal bool DataIsNull { get; init; }

    /// <summary>The number of the next sequential child.</summary>
    internal int Sequence { get; init; }

    /// <summary>Whether the server has stated that it masked nothing in the ACL.</summary>
    internal bool IsAclStored { get; init; }

    /// <summary>Whether the servers delete it when no lock uses it.</summary>
    internal bool IsOnlyForLocks { get; init; }

    /// <summary>What a restore compares.</summary>
    internal NodeContent Content => new(Data, DataIsNull, Acl, Kind, TimeToLive);
}
