using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>Extracts information from records, messages and state machines.</summary>
internal static class TransactionRoleInfo
{
    /// <summary>Returns the protocol that the records identify; 0 if they do not.</summary>
    public static CommitProtocol ProtocolOf(TransactionRoleKey key, IReadOnlyList<TransactionRecord> records)
    {
        if (key.Role.Kind is TransactionRoleKind.Acceptor or TransactionRoleKind.Leader)
        {
            return CommitProtocol.PaxosCommit;
        }

        foreach (var record in records)
        {
            var terms = record switch
            {
                TransactionRecord.Announced r => r.Descriptor,
                TransactionRecord.Prepared r => r.Descriptor,
                TransactionRecord.Decided r => r.Descriptor,
                _ => null,
            };
            if (terms is not null)
            {
                return terms.Protocol;
            }
        }

        // A coordinator's records lack a descriptor only in 2PC, where the decision is written without one if no participant needs the decision.
        return key.Role.Kind == TransactionRoleKind.Coordinator ? CommitProtocol.TwoPhase : 0;
    }

    /// <summary>Returns the transaction's descriptor; null if the state machine does not know it.</summary>
    public static TransactionDescriptor? GetDescriptor(TransactionStateMachine? machine) => machine switch
    {
        CoordinatorStateMachine c => c.Descriptor,
        ParticipantStateMachine p => p.Descriptor,
        PaxosAcceptor a => a.Descriptor,
        _ => null,
    };

    /// <summary>Whether a message creates its receiving role if that role does not exist yet.</summary>
    public static bool IsCreatedBy(TransactionRoleKind kind, TransactionMessage message) => kind switch
    {
        TransactionRoleKind.Coordinator => message is not (TransactionMessage.Ack or TransactionMessage.LockReport),
        TransactionRoleKind.Participant => message is not TransactionMessage.Withdraw,
        TransactionRoleKind.Acceptor => message is TransactionMessage.Phase1A or TransactionMessage.Phase2A or TransactionMessage.Done,
        TransactionRoleKind.Leader => message is TransactionMessage.Inquiry or TransactionMessage.Done,
        _ => false,
    };

    /// <summary>Whether a message may be the first one that its receiver gets in a transaction.</summary>
    public static bool StartsRole(TransactionMessage message) => message is TransactionMessage.Prepare
        or TransactionMessage.CanCommit or TransactionMessage.Phase1A or TransactionMessage.Phase2A;

    /// <summary>
    /// Whether a role that a message creates must first read the log behind a barrier. Without its records, a
    /// participant could wrongly acknowledge a commit, and a coordinator could wrongly answer with an abort.
    /// </summary>
    public static bool NeedsBarrier(TransactionRoleKind kind, TransactionMessage message) =>
        kind is TransactionRoleKind.Participant or TransactionRoleKind.Coordinator && !StartsRole(message);

    /// <summary>Returns the state of a state machine, for people.</summary>
    public static string StateOf(TransactionStateMachine? machine) => machine switch
    {
        CoordinatorStateMachine c => c.IsEnded ? $"{c.State}, done" : c.State.ToString(),
        ParticipantStateMachine p => p.State.ToString(),
        PaxosAcceptor a => a.Decision is { } decision ? $"noted {decision}" : $"promised {a.Promised}",
        _ => "being read",
    };

    /// <summary>Returns the transaction's descriptor; null if the message does not contain it.</summary>
    public static TransactionDescriptor? GetDescriptor(TransactionMessage message) => message switch
    {
        TransactionMessage.Prepare m => m.Descriptor,
        TransactionMessage.CanCommit m => m.Descriptor,
        TransactionMessage.Inquiry m => m.Descriptor,
        TransactionMessage.Done m => m.Descriptor,
        TransactionMessage.Phase1A m => m.Descriptor,
        TransactionMessage.Phase2A m => m.Descriptor,
        TransactionMessage.Phase2B m => m.Descriptor,
        _ => null,
    };
}
