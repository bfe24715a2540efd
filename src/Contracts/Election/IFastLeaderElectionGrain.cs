using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Election;

/// <summary>
/// A server's part in the election of one tree's leader. Key: <see cref="ServerGrainKey"/>. The grains of all servers for a tree form an election group, which decides
/// which silo owns the tree's writes.
/// </summary>
[Alias("gk.IFastLeaderElectionGrain")]
internal interface IFastLeaderElectionGrain : IPeerGrain
{
    /// <summary>Returns this server's current vote and state.</summary>
    [AlwaysInterleave, Alias("GetStatus")]
    Task<ElectionStatus> GetStatus();
}

/// <summary>The state of a server's election in one tree.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="Server">The server's id.</param>
/// <param name="Algorithm">The algorithm: 0, 2 or 3 (<c>electionAlg</c>).</param>
/// <param name="State">What the server is doing.</param>
/// <param name="Round">The logical clock.</param>
/// <param name="VoteLeader">The id of the server it votes for; 0 also if it has no vote.</param>
/// <param name="VoteZxid">That server's last zxid, from the vote.</param>
/// <param name="VoteEpoch">That server's epoch, from the vote.</param>
/// <param name="Decisions">The number of elections that this process has completed.</param>
[GenerateSerializer, Immutable, Alias("gk.ElectionStatus")]
internal sealed record ElectionStatus(
    [property: Id(0)] string Tree,
    [property: Id(1)] int Server,
    [property: Id(2)] int Algorithm,
    [property: Id(3)] ServerRole State,
    [property: Id(4)] long Round,
    [property: Id(5)] int VoteLeader,
    [property: Id(6)] long VoteZxid,
    [property: Id(7)] int VoteEpoch,
    [property: Id(8)] long Decisions);
