using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>How a pair of ensembles affects a submitted transaction.</summary>
internal static class SubmissionRules
{
    /// <summary>
    /// In a pair: returns the request that the coordinator runs. New transactions use 2PC, because acceptors are not
    /// copied. A repeated submission must use the protocol of the first one, which has the decision.
    /// </summary>
    /// <param name="id">The transaction.</param>
    /// <param name="request">What the caller has submitted.</param>
    /// <param name="running">The protocol of the existing coordinator; null if there is none.</param>
    /// <param name="isNew">Whether this leader has allocated the id, and the transaction has not started.</param>
    /// <param name="pair">The pair at the start of this leadership, or null.</param>
    public static TransactionRequest AdaptToPair(
        TransactionId id, TransactionRequest request, CommitProtocol? running, bool isNew, StandbyRecord? pair)
    {
        var usesTwoPhase = running is null
            ? isNew || pair?.UsedOnlyTwoPhase(id.Incarnation) == true
            : running == CommitProtocol.TwoPhase;
        if (!usesTwoPhase)
        {
            return request;
        }

        var operations = request.Descriptor.Participants.Zip(request.Payloads).ToDictionary();
        return new TransactionRequest(CommitProtocol.TwoPhase, operations)
        {
            LockWait = request.LockWait,
            VoteTimeout = request.VoteTimeout,
        };
    }

    /// <summary>
    /// Returns the answer of a role to a message of another protocol, or null. Near the beginning and the end of a
    /// pair, the id does not show that a transaction ran by 2PC. Without a record of the decision, a repeated
    /// submission then creates a coordinator of the requested protocol. The transaction has aborted, and neither that
    /// coordinator nor the participants may wait for each other.
    /// </summary>
    public static TransactionMessage? AnswerOtherProtocol(TransactionStateMachine? role, TransactionDelivery delivery)
    {
        var isAborted = role is TwoPhaseParticipant { State: ParticipantState.Aborted };
        var presumesAbort = delivery.Protocol == CommitProtocol.TwoPhase
            && role is CoordinatorStateMachine { Decision: not Decision.Commit, MayHaveLostRecords: false };
        return delivery.Envelope.Message switch
        {
            TransactionMessage.Decide(Decision.Abort) when isAborted => new TransactionMessage.Ack(),
            TransactionMessage.Inquiry or TransactionMessage.StateRequest when isAborted || presumesAbort =>
                new TransactionMessage.Decide(Decision.Abort),
            _ => null,
        };
    }

    /// <summary>Whether a new coordinator would decide from votes that only the other ensemble may have.</summary>
    public static bool MayLackVotes(TransactionId id, TransactionRequest request, Lineage lineage) =>
        request.Descriptor.Protocol != CommitProtocol.TwoPhase && lineage.MayLackVotes(id.Incarnation);
}
