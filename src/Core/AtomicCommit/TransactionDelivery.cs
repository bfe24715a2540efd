using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>A message and the protocol of its sender, which a receiver without records needs for its answer.</summary>
/// <param name="Protocol">The protocol.</param>
/// <param name="Envelope">The message with its sender and receiver.</param>
internal sealed record TransactionDelivery(CommitProtocol Protocol, TransactionEnvelope Envelope)
{
    /// <summary>Whether a caller waits until the receiver has carried out this decision. Only a hint.</summary>
    internal bool IsAwaited { get; init; }

    /// <summary>Returns the tree whose leader hosts the receiver; null if it is unknown, or no tree does.</summary>
    /// <param name="logTreeOf">Returns the tree that stores the records of a participant, or null.</param>
    public string? FindTree(Func<ParticipantId, string?> logTreeOf) => Envelope.To.Kind switch
    {
        TransactionRoleKind.Coordinator => Envelope.Id.Home,
        TransactionRoleKind.Participant => logTreeOf(Envelope.To.Participant),
        _ => null,
    };

    /// <summary>Returns the server that hosts a receiving acceptor or Paxos Commit leader; otherwise null.</summary>
    /// <param name="descriptor">The transaction's descriptor; null if it is unknown.</param>
    public int? FindSite(TransactionDescriptor? descriptor) =>
        Envelope.To is { Kind: TransactionRoleKind.Acceptor or TransactionRoleKind.Leader, Number: >= 1 and var number }
        && number <= descriptor?.Sites.Count
            ? descriptor.Sites[number - 1]
            : null;
}
