using System.Globalization;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>A role in a transaction, which sends and receives messages.</summary>
/// <param name="Kind">The kind of role.</param>
/// <param name="Participant">The participant; default for other kinds.</param>
/// <param name="Number">The number of the acceptor or leader, from 1; otherwise 0.</param>
internal readonly record struct TransactionRole(TransactionRoleKind Kind, ParticipantId Participant, int Number)
{
    /// <summary>The coordinator.</summary>
    public static TransactionRole Coordinator => new(TransactionRoleKind.Coordinator, default, 0);

    /// <summary>A participant.</summary>
    public static TransactionRole Of(ParticipantId participant) => new(TransactionRoleKind.Participant, participant, 0);

    /// <summary>An acceptor, from 1.</summary>
    public static TransactionRole Acceptor(int number) => new(TransactionRoleKind.Acceptor, default, number);

    /// <summary>A leader: 0 is the coordinator, n the leader beside acceptor n.</summary>
    public static TransactionRole Leader(int number) => number == 0 ? Coordinator : new(TransactionRoleKind.Leader, default, number);

    /// <inheritdoc/>
    public override string ToString() => Kind switch
    {
        TransactionRoleKind.Coordinator => "coordinator",
        TransactionRoleKind.Participant => Participant.ToString(),
        TransactionRoleKind.Acceptor => string.Create(CultureInfo.InvariantCulture, $"acceptor {Number}"),
        TransactionRoleKind.Leader => string.Create(CultureInfo.InvariantCulture, $"leader {Number}"),
        _ => "nobody",
    };
}

/// <summary>The kinds of roles in a transaction.</summary>
internal enum TransactionRoleKind
{
    /// <summary>2PC's and 3PC's coordinator, and Paxos Commit's first leader.</summary>
    Coordinator = 1,

    /// <summary>A participant (Paxos Commit: resource manager).</summary>
    Participant = 2,

    /// <summary>A Paxos Commit acceptor.</summary>
    Acceptor = 3,

    /// <summary>A Paxos Commit leader for recovery. Leader n runs beside acceptor n.</summary>
    Leader = 4,
}

/// <summary>The key of a role's records.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="Role">The role.</param>
internal readonly record struct TransactionRoleKey(TransactionId Id, TransactionRole Role)
{
    /// <inheritdoc/>
    public override string ToString() => $"{Id} {Role}";
}
