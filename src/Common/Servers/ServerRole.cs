namespace GrainKeeper.Contracts.Servers;

/// <summary>A server's role in one tree, as reported to clients and other servers.</summary>
/// <remarks>Public, and its numbers are part of the wire format. Inside a server the role is a <see cref="Core.Quorum.ReplicaRole"/>, which exists only while the tree runs.</remarks>
[GenerateSerializer, Alias("gk.ServerRole")]
public enum ServerRole
{
    /// <summary>The tree is not running on the server (it is loading or stopping).</summary>
    Stopped = 0,

    /// <summary>It has no leader and serves no writes.</summary>
    Looking = 1,

    /// <summary>It follows the leader and votes.</summary>
    Following = 2,

    /// <summary>It leads: it owns the tree's writes.</summary>
    Leading = 3,

    /// <summary>It follows the leader without a vote.</summary>
    Observing = 4,
}
