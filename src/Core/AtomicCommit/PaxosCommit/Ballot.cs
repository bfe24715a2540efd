using System.Globalization;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.PaxosCommit;

/// <summary>
/// The number of a Paxos ballot. Round 0 belongs to the participants, later rounds to a leader. The number contains the leader's incarnation, which
/// is always new. So a leader never uses a ballot twice, even after it has lost its memory.
/// </summary>
/// <param name="Round">The round, from 0.</param>
/// <param name="Leader">The number of the leader.</param>
/// <param name="Incarnation">The incarnation of the leader's state machine.</param>
internal readonly record struct Ballot(int Round, int Leader, long Incarnation) : IComparable<Ballot>
{
    /// <summary>The ballot of the participants.</summary>
    public static Ballot Zero => default;

    /// <summary>Whether all parts are within their ranges.</summary>
    public bool IsValid => this == Zero || (Round > 0 && Leader is >= 0 and <= TransactionDescriptor.MaxAcceptors && Incarnation > 0);

    /// <inheritdoc/>
    public int CompareTo(Ballot other)
    {
        var order = Round.CompareTo(other.Round);
        order = order != 0 ? order : Leader.CompareTo(other.Leader);
        return order != 0 ? order : Incarnation.CompareTo(other.Incarnation);
    }

    /// <summary>Order by round, leader and incarnation.</summary>
    public static bool operator <(Ballot left, Ballot right) => left.CompareTo(right) < 0;

    /// <summary>Order by round, leader and incarnation.</summary>
    public static bool operator >(Ballot left, Ballot right) => left.CompareTo(right) > 0;

    /// <summary>Order by round, leader and incarnation.</summary>
    public static bool operator <=(Ballot left, Ballot right) => left.CompareTo(right) <= 0;

    /// <summary>Order by round, leader and incarnation.</summary>
    public static bool operator >=(Ballot left, Ballot right) => left.CompareTo(right) >= 0;

    /// <inheritdoc/>
    public override string ToString() =>
        this == Zero ? "0" : string.Create(CultureInfo.InvariantCulture, $"{Round}.{Leader}.{Incarnation}");
}

/// <summary>The value that an acceptor has accepted in the instance of one participant.</summary>
/// <param name="Participant">The index of the participant in the transaction's descriptor.</param>
/// <param name="Ballot">The ballot in which the value was accepted.</param>
/// <param name="Prepared">The value: prepared, or aborted.</param>
internal readonly record struct AcceptedVote(int Participant, Ballot Ballot, bool Prepared)
{
    /// <inheritdoc/>
    public override string ToString() => $"{Participant}:{(Prepared ? "prepared" : "aborted")}@{Ballot}";
}
