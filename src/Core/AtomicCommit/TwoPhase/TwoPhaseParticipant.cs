using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.TwoPhase;

/// <summary>A 2PC participant. After a Yes vote it never decides alone, however long the coordinator is unavailable. It holds its locks and asks for the decision.</summary>
/// <param name="id">The transaction.</param>
/// <param name="participant">This participant.</param>
/// <param name="options">The time limits.</param>
/// <param name="records">Its log records of the transaction, if any.</param>
internal sealed class TwoPhaseParticipant(TransactionId id, ParticipantId participant, CommitOptions options, IReadOnlyList<TransactionRecord> records)
    : ParticipantStateMachine(id, participant, options, records)
{
    private int _inquiries;

    private protected override CommitProtocol Protocol => CommitProtocol.TwoPhase;

    private protected override bool DropsReadOnly => true;

    private protected override void OnPrepared()
    {
        if (!VotesEarly)
        {
            ResendYesVote();
        }

        Set(TransactionTimer.Inquiry, Options.InquiryInterval);
    }

    private protected override void OnRecoveredInDoubt() => Inquire();

    private protected override void ResendYesVote() =>
        Send(TransactionRole.Coordinator, new TransactionMessage.Voted(TransactionVote.Yes));

    private protected override void OnOther(TransactionRole from, TransactionMessage message)
    {
        if (message is not TransactionMessage.Undecided)
        {
            Ignore(message);
        }
    }

    private protected override void OnTimer(TransactionTimer timer)
    {
        if (timer == TransactionTimer.Inquiry)
        {
            Inquire();
        }
        else
        {
            base.OnTimer(timer);
        }
    }

    private protected override void OnLeaderAvailable()
    {
        if (IsSet(TransactionTimer.Inquiry))
        {
            _inquiries = 0;
            Inquire();
        }
    }

    private protected override void Inquire()
    {
        Send(TransactionRole.Coordinator, new TransactionMessage.Inquiry(Descriptor!));
        Set(TransactionTimer.Inquiry, Options.Pause(Options.InquiryInterval, _inquiries++));
    }
}
