using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Quorum;

/// <summary>Compares the quorums of two server lists.</summary>
internal static class QuorumOverlap
{
    /// <summary>The largest number of voters for which every subset is tried.</summary>
    private const int MaxSearched = 12;

    /// <summary>Whether each quorum of one list is known to share a server with each quorum of the other.</summary>
    public static bool IsCertain(QuorumConfiguration one, QuorumConfiguration other)
    {
        ServerId[] voters = [.. one.Participants.Union(other.Participants)];
        if (voters.Length > MaxSearched)
        {
            return one.Voters.SequenceEqual(other.Voters) || (HasEqualVotes(one) && HasEqualVotes(other)
                && CountDifferent(one.Participants, other.Participants) <= 1);
        }

        for (var subset = 0; subset < 1 << voters.Length; subset++)
        {
            if (one.IsQuorum(Select(subset)) && other.IsQuorum(Select(~subset)))
            {
                return false;
            }
        }

        return true;

        ServerId[] Select(int bits) => [.. voters.Where((_, i) => ((bits >> i) & 1) != 0)];
    }

    /// <summary>Whether a write on several servers of a quorum can be on only one voter of the next list.</summary>
    public static bool CanLeaveOneCopy(QuorumConfiguration present, QuorumConfiguration next)
    {
        ServerId[] removed = [.. present.Participants.Except(next.Participants)];
        return next.Participants.Any(kept => present.IsQuorum([kept, .. removed]) && !present.IsQuorum([kept]));
    }

    /// <summary>Whether the quorums of a list are the majorities of its voters.</summary>
    public static bool HasEqualVotes(QuorumConfiguration list) =>
        list.Voters.All(m => m is { Weight: 1, Group: null });

    /// <summary>Counts the servers that are in only one of two sets.</summary>
    public static int CountDifferent(IEnumerable<ServerId> one, IEnumerable<ServerId> other)
    {
        var different = one.ToHashSet();
        different.SymmetricExceptWith(other);
        return different.Count;
    }
}
