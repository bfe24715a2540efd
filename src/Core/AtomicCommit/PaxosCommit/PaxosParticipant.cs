using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.PaxosCommit;

/// <summary>
/// A Paxos Commit participant (resource manager). Its Yes vote is the value Prepared in ballot 0 of its own instance, which it sends to F+1
/// acceptors. Its No vote goes to the leader, which may then abort immediately, because no server can propose Prepared for this participant any
/// longer. A participant in doubt sends its value to all acceptors and asks one leader after the other.
/// </summary>
/// <param name="id">The transaction.</param>
/// <param name="participant">This participant.</param>
/// <param name="options">The time limits.</param>
/// <param name="records">Its log records of the transaction, if any.</param>
internal sealed class PaxosParticipant(TransactionId id, ParticipantId participant, CommitOptions options, IReadOnlyList<TransactionRecord> records)
    : ParticipantStateMachine(id, participant, options, records)
{
    private long _preparedAt;
    private int _inquiries;

    private protected override CommitProtocol Protocol => CommitProtocol.PaxosCommit;

    /// <summary>
    /// An abort is forced, because the acceptors remove their records when all participants have acknowledged. If a crash lost the abort record after that,
    /// this participant would propose Prepared again, to acceptors without records.
    /// </summary>
    private protected override bool ForcesAbort => true;

    private protected override void OnPrepared()
    {
        _preparedAt = Now.Monotonic;
        Propose(Descriptor!.Majority);
        Set(TransactionTimer.Resend, Options.ResendInterval);
        Set(TransactionTimer.Inquiry, Options.InquiryInterval);
    }

    private protected override void OnRecoveredInDoubt()
    {
        _preparedAt = Now.Monotonic;
        Inquire();
    }

    private protected override void ResendYesVote() => Propose(Descriptor!.Acceptors);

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
        else if (timer == TransactionTimer.Resend)
        {
            // The vote went only to the first F+1 acceptors, and one of them may be down. Only this participant can send the vote to the remaining acceptors.
            Propose(Descriptor!.Acceptors);
        }
        else
        {
            base.OnTimer(timer);
        }
    }

    private protected override void OnDecided(Decision decision) => Clear(TransactionTimer.Resend);

    private void Propose(int acceptors)
    {
        var message = new TransactionMessage.Phase2A(Descriptor!, Ballot.Zero, [new AcceptedVote(Descriptor!.IndexOf(Participant), Ballot.Zero, Prepared: true)]);
        for (var acceptor = 1; acceptor <= acceptors; acceptor++)
        {
            Send(TransactionRole.Acceptor(acceptor), message);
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
        if (!IsVoteUnknown)
        {
            Propose(Descriptor!.Acceptors);
        }

        Send(TransactionRole.Coordinator, new TransactionMessage.Inquiry(Descriptor!));

        // Ask another leader only after the vote timeout. That leader would abort the transaction, although the coordinator may still be collecting votes.
        if (Now.Monotonic - _preparedAt >= Options.VoteTimeout)
        {
            Send(TransactionRole.Leader(1 + ((Descriptor!.IndexOf(Participant) + _inquiries) % Descriptor.Acceptors)), new TransactionMessage.Inquiry(Descriptor));
        }

        Set(TransactionTimer.Inquiry, Options.Pause(Options.InquiryInterval, _inquiries++));
    }
}
