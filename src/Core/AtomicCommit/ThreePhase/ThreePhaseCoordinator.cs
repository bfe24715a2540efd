using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.ThreePhase;

/// <summary>
/// A 3PC coordinator. When all participants have voted Yes, it sends them PreCommit. It commits when all live participants have acknowledged that. A
/// participant that is silent for <see cref="CommitOptions.RoundTrip"/> is considered dead, which is where 3PC needs a network with bounded delay. A
/// coordinator that has restarted without a decision leaves it to the participants: it asks for their states, and makes the first participant that
/// has not restarted its substitute.
/// </summary>
/// <param name="id">The transaction.</param>
/// <param name="options">The time limits.</param>
/// <param name="records">Its log records of the transaction, if any.</param>
/// <param name="mayBegin">Whether the present incarnation has allocated the id and has not begun the transaction before.</param>
internal sealed class ThreePhaseCoordinator(TransactionId id, CommitOptions options, IReadOnlyList<TransactionRecord> records, bool mayBegin)
    : CoordinatorStateMachine(id, TransactionRole.Coordinator, options, mayBegin)
{
    private readonly HashSet<ParticipantId> _preCommitted = [];
    private readonly HashSet<ParticipantId> _restarted = [];
    private readonly Dictionary<ParticipantId, TransactionMessage.StateReport> _reports = [];
    private int _inquiries;
    private long _inquiringSince;

    private protected override CommitProtocol Protocol => CommitProtocol.ThreePhase;

    private protected override TransactionMessage CreateVoteRequest(ReadOnlyMemory<byte> payload, LockTurn turn) =>
        new TransactionMessage.CanCommit(Descriptor!, payload) { LockWait = LockWait, Turn = turn };

    private protected override void OnStart()
    {
        if (records.OfType<TransactionRecord.Decided>().LastOrDefault() is { } decided)
        {
            Invariant.That(
                decided.Decision == AtomicCommit.Decision.Commit && decided.Descriptor is not null, $"the coordinator's log of {Id} holds '{decided.Describe()}'");
            Resume(decided.Decision, decided.Descriptor, records.Any(r => r is TransactionRecord.End));
        }

        base.OnStart();
        if (State == CoordinatorState.WithoutRecords)
        {
            ScheduleForget();
        }
    }

    private protected override void OnAllYes()
    {
        State = CoordinatorState.PreCommitting;
        Clear(TransactionTimer.Vote);
        Clear(TransactionTimer.Resend);
        SendToUnacknowledged(new TransactionMessage.PreCommit());
        Set(TransactionTimer.Termination, Options.RoundTrip);
        CommitWhenPreCommitted();
    }

    private protected override void OnLogged(TransactionRecord record) => Finish(AtomicCommit.Decision.Commit, string.Empty);

    private protected override void OnVoteTimeout(string missing) => Finish(AtomicCommit.Decision.Abort, missing);

    private protected override void OnSubmitWithoutRecords(TransactionRequest request)
    {
        if (MayHaveLostRecords)
        {
            ReportLost();
            return;
        }

        Initialize(request.Descriptor);
        Clear(TransactionTimer.Forget);
        ScheduleInDoubtReport();
        _inquiringSince = Now.Monotonic;
        Inquire();
    }

    private protected override void OnVoteWithoutRecords(TransactionRole from) => Note($"ignored: a vote of {from}; the participants decide");

    private protected override void OnOther(TransactionRole from, TransactionMessage message)
    {
        switch (message)
        {
            case TransactionMessage.PreCommitAck when State == CoordinatorState.PreCommitting:
                _preCommitted.Add(from.Participant);
                CommitWhenPreCommitted();
                break;
            case TransactionMessage.Inquiry when from.Kind == TransactionRoleKind.Participant:
                // Only a participant that has restarted sends this. It acknowledges no PreCommit and does not decide by timeout, so it is considered dead.
                _restarted.Add(from.Participant);
                Answer(from);
                CommitWhenPreCommitted();
                break;
            case TransactionMessage.Inquiry or TransactionMessage.StateRequest:
                Answer(from);
                break;
            case TransactionMessage.Decide decide:
                AdoptDecision(from, decide.Decision);
                break;
            case TransactionMessage.StateReport report when State == CoordinatorState.WithoutRecords && Descriptor?.IndexOf(from.Participant) >= 0:
                _reports[from.Participant] = report;
                if (_reports.Count == Descriptor.Participants.Count)
                {
                    DelegateDecision();
                }

                break;
            case TransactionMessage.StateReport or TransactionMessage.PreCommitAck or TransactionMessage.Done or TransactionMessage.StandingIn:
                break;
            default:
                Ignore(message);
                break;
        }
    }

    private protected override void OnTimer(TransactionTimer timer)
    {
        if (timer == TransactionTimer.Termination && State == CoordinatorState.PreCommitting)
        {
            Note($"no PreCommitAck within {Options.RoundTrip} ms from {string.Join(", ", Descriptor!.Participants.Where(p => !_preCommitted.Contains(p)).Take(8))}: considered dead");
            ForceCommit();
        }
        else if (timer == TransactionTimer.Termination && State == CoordinatorState.WithoutRecords)
        {
            // Inquire only for half of the retention time. Later, a participant may have removed the records of a finished
            // transaction, and would report abort.
            if (Now.Monotonic - _inquiringSince < Options.Retention / 2)
            {
                if (Now.Monotonic - _inquiringSince >= Options.RoundTrip)
                {
                    // All messages that the coordinator sent before its crash have arrived by now, and silent participants are considered dead.
                    DelegateDecision();
                }

                Inquire();
            }
            else
            {
                Note("stops: the participants may have finished the transaction and removed their records");
                ScheduleForget();
            }
        }
        else
        {
            base.OnTimer(timer);
        }
    }

    private protected override void OnAllAcknowledged()
    {
        foreach (var participant in Descriptor!.Participants)
        {
            Send(TransactionRole.Of(participant), new TransactionMessage.Done(Decision!.Value, Descriptor));
        }

        if (Decision == AtomicCommit.Decision.Commit)
        {
            Append(new TransactionRecord.End());
        }

        ScheduleForget();
    }

    private protected override void OnLeaderAvailable()
    {
        if (State == CoordinatorState.WithoutRecords && IsSet(TransactionTimer.Termination))
        {
            _inquiries = 0;
            Inquire();
        }
        else
        {
            base.OnLeaderAvailable();
        }
    }

    private void CommitWhenPreCommitted()
    {
        if (State == CoordinatorState.PreCommitting && Descriptor!.Participants.All(p => _preCommitted.Contains(p) || _restarted.Contains(p)))
        {
            ForceCommit();
        }
    }

    /// <summary>
    /// Delegates the decision to a participant. Called after this coordinator has restarted, when no participant has reported a decision. A participant that
    /// has reported its state to this coordinator accepts no PreCommit from the coordinator's earlier incarnation. So the participants need not wait for such
    /// messages in transit: the first participant that has not restarted becomes the substitute immediately. If all participants have restarted, their states
    /// can no longer change, and every server that knows all states makes the same decision.
    /// </summary>
    private void DelegateDecision()
    {
        foreach (var participant in Descriptor!.Participants)
        {
            if (_reports.TryGetValue(participant, out var report) && !report.Recovered)
            {
                Send(TransactionRole.Of(participant), new TransactionMessage.Elect());
                return;
            }
        }

        if (_reports.Count < Descriptor.Participants.Count)
        {
            return;
        }

        if (_reports.Values.Any(r => r.PreCommitted))
        {
            Note("all have restarted, one has pre-committed");
            ForceCommit();
        }
        else
        {
            Finish(AtomicCommit.Decision.Abort, "all have restarted, none has pre-committed");
        }
    }

    private void ForceCommit()
    {
        State = CoordinatorState.Deciding;
        Clear(TransactionTimer.Termination);
        Force(new TransactionRecord.Decided(AtomicCommit.Decision.Commit, Descriptor, string.Empty));
    }

    private void Answer(TransactionRole from)
    {
        if (Decision is { } decision)
        {
            Send(from, new TransactionMessage.Decide(decision));
        }
        else if (State == CoordinatorState.WithoutRecords && MayHaveLostRecords)
        {
            ReportLost();
            Send(from, new TransactionMessage.Undecided());
        }
        else if (State == CoordinatorState.WithoutRecords)
        {
            Send(from, new TransactionMessage.StateReport(PreCommitted: false, Recovered: true));
        }
        else
        {
            Send(from, new TransactionMessage.Undecided());
        }
    }

    /// <summary>Adopts a decision that the participants have made without this coordinator.</summary>
    private void AdoptDecision(TransactionRole from, Decision decision)
    {
        DetectContradiction(from, decision);
        if (Decision is not null || Descriptor is null)
        {
            return;
        }

        if (decision == AtomicCommit.Decision.Commit)
        {
            ForceCommit();
        }
        else
        {
            Finish(decision, "the participants have aborted without the coordinator");
        }
    }

    private void Inquire()
    {
        SendToUnacknowledged(new TransactionMessage.Inquiry(Descriptor!));
        Set(TransactionTimer.Termination, Options.Pause(Options.InquiryInterval, _inquiries++));
    }
}
