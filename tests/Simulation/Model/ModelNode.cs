using System.Collections.Immutable;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Model;

/// <summary>The expected node after a transaction. Immutable, so that earlier states can be queried.</summary>
internal sealed record ModelNode
{
    /// <summary>The value in its data; −1 for none.</summary>
    public long Value { get; init; } = -1;

    /// <summary>The length of its data.</summary>
    public int DataLength { get; init; }

    /// <summary>The transaction that created it.</summary>
    public long Czxid { get; init; }

    /// <summary>The transaction that last set its data.</summary>
    public long Mzxid { get; init; }

    /// <summary>The transaction that last created or deleted a child.</summary>
    public long Pzxid { get; init; }

    /// <summary>The time of its creation, by the leader's clock.</summary>
    public long Ctime { get; init; }

    /// <summary>The time at which its data was last set, by the leader's clock.</summary>
    public long Mtime { get; init; }

    /// <summary>The data's version.</summary>
    public int Version { get; init; }

    /// <summary>Its ACL.</summary>
    public ModelAcl Acl { get; init; }

    /// <summary>The ACL's version.</summary>
    public int AclVersion { get; init; }

    /// <summary>The number of children ever created, which is the next sequence number.</summary>
    public int Creates { get; init; }

    /// <summary>The owning session of an ephemeral node, otherwise 0.</summary>
    public long Owner { get; init; }

    /// <summary>The names of its children.</summary>
    public ImmutableSortedSet<string> Children { get; init; } = ImmutableSortedSet.Create<string>(StringComparer.Ordinal);

    /// <summary>The stat that clients must receive.</summary>
    public NodeStat Stat => new(
        Czxid,
        Mzxid,
        Ctime,
        Mtime,
        Version,
        (2 * Creates) - Children.Count,
        AclVersion,
        Owner,
        DataLength,
        Children.Count,
        Pzxid);
}
