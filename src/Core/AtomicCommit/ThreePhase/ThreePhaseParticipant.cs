using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.ThreePhase;

/// <summary>
/// A 3PC participant. If the coordinator is silent, it takes part in the termination protocol (the other half of this class). After a restart since
/// its Yes vote it no longer decides by timeout, acknowledges no PreCommit, and asks all participants for the decision.
/// </summary>
internal sealed partial class ThreePhaseParticipant : ParticipantStateMachine
{
    private TransactionRole? _preCommitFrom;
    private bool _isCoordinatorLost;
    private bool _done;
    private bool _decidedAlone;
    private int _repetitions;
    private bool[] _acknowledged = [];

    /// <summary>Creates a participant.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="participant">This participant.</param>
    /// <param name="options">The time limits.</param>
    /// <param name="records">Its log records of the transaction, if any.</param>
    public ThreePhaseParticipant(TransactionId id, ParticipantId participant, CommitOptions options, IReadOnlyList<TransactionRecord> records)
        : base(id, participant, options, records)
    {
    }

    /// <summary>Whether it has restarted since it voted Yes.</summary>
    public bool IsRecovered { get; private set; }

    private protected override CommitProtocol Protocol => CommitProtocol.ThreePhase;

    private protected override bool ForcesAbort => true;

    /// <summary>False, because in 3PC a decision by hand is sent to all other participants, and they treat it like a decision of the protocol.</summary>
    private protected override bool InquiresAfterManualDecision => false;

    /// <summary>Whether it may have had a later state, which is lost. No role may then decide by its state.</summary>
    private bool MayBeOutdated =>
        MayHaveLostRecords && (State == ParticipantState.Initial || (IsInDoubt && IsRecovered) || MayHaveVotedAgain);

    internal override void Recall(FinishedRole state)
    {
        base.Recall(state);
        _done = true;
    }

    private protected override void ReplayRecord(TransactionRecord record)
    {
        switch (record)
        {
            case TransactionRecord.PreCommitted:
                Invariant.That(State == ParticipantState.Prepared, $"the log of {Self} of {Id} pre-commits as {State}");
                State = ParticipantState.PreCommitted;
                break;
            case TransactionRecord.End:
                _done = true;
                break;
            default:
                base.ReplayRecord(record);
                break;
        }
    }

    private protected override void OnResolved()
    {
        _decidedAlone = true;
        Clear(TransactionTimer.Termination);
    }

    private protected override void OnPrepared()
    {
        ResendYesVote();
        Set(TransactionTimer.Termination, Options.PreCommitWait);
    }

    private protected override void OnWithdrawing() => _phase = TerminationPhase.None;

    private protected override void OnRecoveredInDoubt()
    {
        IsRecovered = true;
        Inquire();
    }

    private protected override void ResendYesVote() => Send(TransactionRole.Coordinator, new TransactionMessage.Voted(TransactionVote.Yes));

    private protected override void OnOther(TransactionRole from, TransactionMessage message)
    {
        switch (message)
        {
            case TransactionMessage.PreCommit:
                OnPreCommit(from);
                break;
            case TransactionMessage.PreCommitAck:
                OnPreCommitAck(from);
                break;
            case TransactionMessage.Inquiry or TransactionMessage.StateRequest:
                OnStateRequest(from);
                break;
            case TransactionMessage.StateReport report:
                OnStateReport(from, report);
                break;
            case TransactionMessage.Undecided:
                OnUndecided(from);
                break;
            case TransactionMessage.Elect:
                OnElect(from);
                break;
            case TransactionMessage.StandingIn when _phase == TerminationPhase.Electing:
                _phase = TerminationPhase.WaitingForSubstitute;
                Set(TransactionTimer.Termination, Options.SubstituteWait);
                break;
            case TransactionMessage.Ack:
                OnAck(from);
                break;
            case TransactionMessage.Done done when done.Decision == Decision:
                OnDone();
                break;
            default:
                Ignore(message);
                break;
        }
    }

    private protected override void OnOtherLogged(TransactionRecord record)
    {
        Invariant.That(record is TransactionRecord.PreCommitted, $"{Self} of {Id} has logged '{record.Describe()}'");
        State = ParticipantState.PreCommitted;
        if (_preCommitFrom is { } from)
        {
            _preCommitFrom = null;
            Send(from, new TransactionMessage.PreCommitAck());
        }

        if (_phase == TerminationPhase.PreCommitting)
        {
            SendPreCommits();
        }
        else if (_phase == TerminationPhase.None)
        {
            Set(TransactionTimer.Termination, Options.DoCommitWait);
        }
    }

    private protected override void OnLeaderAvailable()
    {
        if (IsSet(TransactionTimer.Inquiry))
        {
            _inquiries = 0;
            Inquire();
        }
        else if (State == ParticipantState.Committed && IsSet(TransactionTimer.Resend))
        {
            _repetitions = 0;
            ResendDecision();
        }
    }

    private protected override void OnTimer(TransactionTimer timer)
    {
        switch (timer)
        {
            case TransactionTimer.Termination:
                OnTerminationTimeout();
                break;
            case TransactionTimer.Inquiry:
                Inquire();
                break;
            case TransactionTimer.Resend:
                ResendDecision();
                break;
            default:
                base.OnTimer(timer);
                break;
        }
    }

    private protected override void OnDecided(Decision decision)
    {
        _phase = TerminationPhase.None;
        if (Descriptor is not null)
        {
            _acknowledged = new bool[Descriptor.Participants.Count];
            _acknowledged[Descriptor.IndexOf(Participant)] = true;
        }

        if (_decidedAlone)
        {
            SendToOthers(new TransactionMessage.Decide(decision));
            Send(TransactionRole.Coordinator, new TransactionMessage.Decide(decision));
        }

        foreach (var transactionRole in _askers)
        {
            Send(transactionRole, new TransactionMessage.Decide(decision));
        }

        _askers.Clear();
    }

    /// <summary>
    /// Remembers a commit until all participants are known to have it, because others may ask. An abort need not be remembered: a participant without
    /// records of a transaction aborts it.
    /// </summary>
    private protected override void OnFinished()
    {
        if (_done || Descriptor is null || Decision == AtomicCommit.Decision.Abort)
        {
            ScheduleForget();
        }
        else
        {
            Set(TransactionTimer.Resend, _decidedAlone ? Options.ResendInterval : Options.SubstituteWait);
        }
    }

    private void OnPreCommit(TransactionRole from)
    {
        if (IsRecovered)
        {
            Note("ignored: PreCommit, because this participant has restarted");
        }
        else if (_isCoordinatorLost && from.Kind == TransactionRoleKind.Coordinator)
        {
            Note("ignored: PreCommit of a coordinator that has restarted since");
        }
        else if (State == ParticipantState.Prepared)
        {
            _preCommitFrom = from;
            Force(new TransactionRecord.PreCommitted());
        }
        else if (State == ParticipantState.PreCommitted)
        {
            Send(from, new TransactionMessage.PreCommitAck());
        }
        else
        {
            Note($"ignored as {State}: PreCommit");
        }
    }

    /// <summary>Answers a request for this participant's state. A participant that has not voted aborts first, so that the answer is final.</summary>
    private void OnStateRequest(TransactionRole from)
    {
        // A coordinator asks an undecided participant for its state only after a restart. A PreCommit of the coordinator that
        // arrives later is from before that restart.
        _isCoordinatorLost |= from.Kind == TransactionRoleKind.Coordinator;
        if (MayBeOutdated)
        {
            Send(from, new TransactionMessage.Undecided());
        }
        else if (Decision is { } decision)
        {
            Send(from, new TransactionMessage.Decide(decision));
        }
        else if (IsInDoubt)
        {
            Send(from, new TransactionMessage.StateReport(State == ParticipantState.PreCommitted, IsRecovered));
            if (_phase == TerminationPhase.None && !IsRecovered && from.Kind == TransactionRoleKind.Participant && Descriptor!.IndexOf(from.Participant) < Descriptor.IndexOf(Participant))
            {
                _phase = TerminationPhase.WaitingForSubstitute;
                Set(TransactionTimer.Termination, Options.SubstituteWait);
            }
        }
        else
        {
            _askers.Add(from);
            AbortUnilaterally($"asked by {from} before it has voted", holds: State == ParticipantState.Preparing);
        }
    }

    private void OnAck(TransactionRole from)
    {
        var index = Descriptor?.IndexOf(from.Participant) ?? -1;
        if (index < 0 || _acknowledged.Length == 0 || from.Kind != TransactionRoleKind.Participant)
        {
            return;
        }

        _acknowledged[index] = true;
        if (!_done && !_acknowledged.Contains(false) && State is ParticipantState.Committed)
        {
            SendToOthers(new TransactionMessage.Done(Decision!.Value, Descriptor!));
            Send(TransactionRole.Coordinator, new TransactionMessage.Done(Decision!.Value, Descriptor!));
            OnDone();
        }
    }

    private void OnDone()
    {
        if (!_done)
        {
            _done = true;
            Append(new TransactionRecord.End());
            Clear(TransactionTimer.Resend);
            if (State is ParticipantState.Committed)
            {
                ScheduleForget();
            }
        }
    }

    /// <summary>Resends the decision, because it is not known whether all participants have it.</summary>
    private void ResendDecision()
    {
        for (var i = 0; i < _acknowledged.Length; i++)
        {
            if (!_acknowledged[i])
            {
                Send(TransactionRole.Of(Descriptor!.Participants[i]), new TransactionMessage.Decide(Decision!.Value));
            }
        }

        if (!_acknowledged.Contains(false))
        {
            OnAck(Self);
        }
        else
        {
            Set(TransactionTimer.Resend, Options.Pause(Options.ResendInterval, _repetitions++));
        }
    }

    private void SendToOthers(TransactionMessage message)
    {
        foreach (var participant in Descriptor!.Participants)
        {
            if (participant != Participant)
            {
                Send(TransactionRole.Of(participant), message);
            }
        }
    }
}
