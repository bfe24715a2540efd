using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit;

/// <summary>The protocol and the members of a transaction, which all its roles know.</summary>
/// <param name="Protocol">The commit protocol.</param>
/// <param name="Participants">The participants, sorted and without duplicates: 1 to <see cref="MaxParticipants"/>.</param>
/// <param name="Acceptors">With Paxos Commit 2F+1, an odd number from 1 to <see cref="MaxAcceptors"/>; otherwise 0.</param>
internal sealed record TransactionDescriptor(CommitProtocol Protocol, IReadOnlyList<ParticipantId> Participants, int Acceptors)
{
    /// <summary>The maximum number of participants.</summary>
    public const int MaxParticipants = 64;

    /// <summary>The maximum number of acceptors.</summary>
    public const int MaxAcceptors = 15;

    /// <summary>The highest server id that <see cref="Sites"/> may contain.</summary>
    public const int MaxSite = 65_535;

    /// <summary>
    /// The servers that host the acceptors and the leaders beside them: acceptor n runs on the server with the id at index n-1. All roles must use
    /// the same servers for the lifetime of the transaction, even if servers are added or removed. Empty if the host determines the servers in
    /// another way.
    /// </summary>
    public IReadOnlyList<int> Sites { get; init; } = [];

    /// <summary>F+1. Any two sets of this many acceptors have a member in common.</summary>
    public int Majority => (Acceptors / 2) + 1;

    /// <summary>The index of a participant, or -1.</summary>
    public int IndexOf(ParticipantId participant)
    {
        int low = 0, high = Participants.Count - 1;
        while (low <= high)
        {
            var middle = (low + high) / 2;
            var order = Participants[middle].CompareTo(participant);
            if (order == 0)
            {
                return middle;
            }

            (low, high) = order < 0 ? (middle + 1, high) : (low, middle - 1);
        }

        return -1;
    }

    /// <summary>Validates all values.</summary>
    /// <exception cref="FormatException">A value is out of range. The message contains the value and the range.</exception>
    public TransactionDescriptor Demand()
    {
        if (Protocol is not (CommitProtocol.TwoPhase or CommitProtocol.ThreePhase or CommitProtocol.PaxosCommit))
        {
            throw new FormatException($"commit protocol {(int)Protocol} is unknown");
        }

        if (Participants.Count is < 1 or > MaxParticipants)
        {
            throw new FormatException($"a transaction has 1 to {MaxParticipants} participants, but this one has {Participants.Count}");
        }

        for (var i = 0; i < Participants.Count; i++)
        {
            if (!Participants[i].IsValid || (i > 0 && Participants[i - 1] >= Participants[i]))
            {
                throw new FormatException($"participant '{Participants[i]}' is not allowed, out of order or named twice");
            }
        }

        if (Sites.Count != 0 && (Sites.Count != Acceptors || Sites.Any(s => s is < 0 or > MaxSite) || Sites.Distinct().Count() != Sites.Count))
        {
            throw new FormatException($"{Sites.Count} sites for {Acceptors} acceptors: give one for each, different numbers from 0 to {MaxSite}, or none");
        }

        var acceptorsFit = Protocol == CommitProtocol.PaxosCommit ? Acceptors is >= 1 and <= MaxAcceptors && Acceptors % 2 == 1 : Acceptors == 0;
        return acceptorsFit
            ? this
            : throw new FormatException($"{Acceptors} acceptors: Paxos Commit takes an odd number from 1 to {MaxAcceptors}, the other protocols none");
    }

    /// <inheritdoc/>
    public bool Equals(TransactionDescriptor? other) =>
        other is not null && Protocol == other.Protocol && Acceptors == other.Acceptors && Participants.SequenceEqual(other.Participants) && Sites.SequenceEqual(other.Sites);

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(Protocol, Acceptors, Participants.Count, Participants.Count > 0 ? Participants[0] : default);
}
