using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election;

/// <summary>
/// A vote: the candidate, and how recent the candidate's history is. Ordered by epoch, then zxid, then server id (FastLeaderElection.totalOrderPredicate).
/// </summary>
/// <param name="Leader">The server voted for.</param>
/// <param name="LastZxid">The last zxid in that server's log.</param>
/// <param name="PeerEpoch">That server's current epoch.</param>
internal readonly record struct Vote(ServerId Leader, Zxid LastZxid, Epoch PeerEpoch) : IComparable<Vote>
{
    /// <inheritdoc/>
    public int CompareTo(Vote other)
    {
        var byEpoch = PeerEpoch.CompareTo(other.PeerEpoch);
        if (byEpoch != 0)
        {
            return byEpoch;
        }

        var byZxid = LastZxid.CompareTo(other.LastZxid);
        return byZxid != 0 ? byZxid : Leader.CompareTo(other.Leader);
    }

    /// <summary>Whether this vote is behind the other.</summary>
    public static bool operator <(Vote left, Vote right) => left.CompareTo(right) < 0;

    /// <summary>Whether this vote beats the other.</summary>
    public static bool operator >(Vote left, Vote right) => left.CompareTo(right) > 0;

    /// <summary>Whether this vote is behind or equal to the other.</summary>
    public static bool operator <=(Vote left, Vote right) => left.CompareTo(right) <= 0;

    /// <summary>Whether this vote beats or equals the other.</summary>
    public static bool operator >=(Vote left, Vote right) => left.CompareTo(right) >= 0;
}

/// <summary>The valid values of votes from peers, and the rules for candidates.</summary>
internal static class VoteRules
{
    /// <summary>
    /// The maximum round. It is far above every round that can be reached, and far below an overflow, so that a corrupt round in a message cannot make the
    /// round counter (the logical clock) overflow.
    /// </summary>
    internal const long MaxRound = 1L << 60;

    /// <summary>The vote of a server that may not lead and knows no candidate. It is lower than every other vote.</summary>
    internal static Vote None => default;

    internal static bool IsWellFormed(Vote vote) =>
        (vote.Leader.IsServer || vote.Leader == default) && vote.LastZxid.Value >= 0 && vote.PeerEpoch.Value >= 0;

    internal static bool IsRound(long round) => round is >= 1 and <= MaxRound;

    /// <summary>Whether the server's vote counts. It may still be a witness, which votes only for others.</summary>
    internal static bool Votes(this QuorumConfiguration configuration, ServerId server) => configuration.WeightOf(server) > 0;

    /// <summary>Whether a vote is valid for its sender, a voting server. It must name a server that can lead, but a witness that knows no candidate may send an empty vote.</summary>
    internal static bool IsVoteOf(this QuorumConfiguration configuration, ServerId server, Vote vote) =>
        configuration.CanLead(vote.Leader) || (vote == None && configuration.IsWitness(server));

    /// <summary>Whether the other servers that are not known to be disconnected form a quorum.</summary>
    internal static bool CanElectWithout(this QuorumConfiguration configuration, ServerId self, ICollection<ServerId> gone) =>
        configuration.IsQuorum([.. configuration.Participants.Where(id => id != self && !gone.Contains(id))]);

    /// <summary>The vote of a server that has received no other vote.</summary>
    internal static Vote InitialVote(this QuorumConfiguration configuration, ServerId self, Zxid lastZxid, Epoch currentEpoch) =>
        configuration.CanLead(self) ? new Vote(self, lastZxid, currentEpoch) : None;

    internal static ReplicaRole StateUnder(this QuorumConfiguration configuration, ServerId leader, ServerId self) =>
        leader == self ? ReplicaRole.Leading
        : configuration.IsParticipant(self) ? ReplicaRole.Following
        : ReplicaRole.Observing;
}
