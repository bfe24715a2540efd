using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.ThreePhase;

/// <summary>
/// The termination protocol. The first live participant, in the order of names, becomes the substitute coordinator. It asks all participants for their
/// states, and decides by the states of the participants that have not restarted. The state of a restarted participant proves nothing: while it was down,
/// another participant may have made a decision and then crashed. The states of restarted participants count only if every participant and the coordinator
/// have restarted, because then no state can change any longer.
/// </summary>
internal sealed partial class ThreePhaseParticipant
{
    private readonly HashSet<TransactionRole> _askers = [];
    private readonly HashSet<ParticipantId> _drive = [];
    private readonly HashSet<ParticipantId> _unfit = [];
    private readonly Dictionary<TransactionRole, TransactionMessage.StateReport> _reports = [];
    private TerminationPhase _phase;
    private int _inquiries;

    private void OnTerminationTimeout()
    {
        switch (_phase)
        {
            case TerminationPhase.Electing:
                Collect();
                break;
            case TerminationPhase.Collecting:
                Conclude();
                break;
            case TerminationPhase.PreCommitting:
                DecideForAll(AtomicCommit.Decision.Commit, "all live participants have pre-committed");
                break;
            default:
                Elect();
                break;
        }
    }

    private void Elect()
    {
        var before = Descriptor!.IndexOf(Participant);
        if (before == 0)
        {
            Collect();
            return;
        }

        Note("the coordinator is silent: asks for a substitute");
        _phase = TerminationPhase.Electing;
        _unfit.Clear();
        for (var i = 0; i < before; i++)
        {
            Send(TransactionRole.Of(Descriptor.Participants[i]), new TransactionMessage.Elect());
        }

        Set(TransactionTimer.Termination, Options.RoundTrip);
    }

    private void OnElect(TransactionRole from)
    {
        if (!IsInDoubt)
        {
            OnStateRequest(from);
        }
        else if (IsRecovered)
        {
            // Answer immediately, so that the sender need not wait for this participant to become the substitute.
            Note("cannot be the substitute, because it has restarted");
            Send(from, new TransactionMessage.StateReport(State == ParticipantState.PreCommitted, Recovered: true));
        }
        else
        {
            Send(from, new TransactionMessage.StandingIn());
            if (_phase == TerminationPhase.None)
            {
                Elect();
            }
        }
    }

    private void Collect()
    {
        Note("becomes the substitute coordinator");
        _phase = TerminationPhase.Collecting;
        _reports.Clear();
        SendToOthers(new TransactionMessage.StateRequest());
        Send(TransactionRole.Coordinator, new TransactionMessage.StateRequest());
        Set(TransactionTimer.Termination, Options.RoundTrip);
    }

    private void OnStateReport(TransactionRole from, TransactionMessage.StateReport report)
    {
        if (_phase == TerminationPhase.Electing && IsInDoubt && report.Recovered && from.Kind == TransactionRoleKind.Participant && Descriptor!.IndexOf(from.Participant) < Descriptor.IndexOf(Participant))
        {
            _unfit.Add(from.Participant);
            if (_unfit.Count == Descriptor.IndexOf(Participant))
            {
                Collect();
            }

            return;
        }

        if (!IsInDoubt || MayBeOutdated || (_phase != TerminationPhase.Collecting && !IsRecovered))
        {
            return;
        }

        _reports[from] = report;
        if (_reports.Count == Descriptor!.Participants.Count)
        {
            // The reports of all other participants and of the coordinator have arrived.
            if (!IsRecovered)
            {
                Conclude();
            }
            else if (_reports.Values.All(r => r.Recovered))
            {
                var preCommitted = State == ParticipantState.PreCommitted || _reports.Values.Any(r => r.PreCommitted);
                DecideForAll(
                    preCommitted ? AtomicCommit.Decision.Commit : AtomicCommit.Decision.Abort,
                    $"all have restarted, {(preCommitted ? "one has" : "none has")} pre-committed");
            }
        }
    }

    private void OnUndecided(TransactionRole from)
    {
        _reports.Remove(from);
        if (_phase == TerminationPhase.Collecting && from == TransactionRole.Coordinator)
        {
            Note("the coordinator is alive: continues to wait");
            _phase = TerminationPhase.None;
            Set(TransactionTimer.Termination, Options.DoCommitWait);
        }
    }

    private void Conclude()
    {
        var living = _reports.Where(r => !r.Value.Recovered && r.Key.Kind == TransactionRoleKind.Participant).ToList();
        if (State != ParticipantState.PreCommitted && !living.Exists(r => r.Value.PreCommitted))
        {
            DecideForAll(AtomicCommit.Decision.Abort, "the coordinator is down, and no live participant has pre-committed");
            return;
        }

        _phase = TerminationPhase.PreCommitting;
        _drive.Clear();
        _drive.UnionWith(living.Where(r => !r.Value.PreCommitted).Select(r => r.Key.Participant));
        if (State == ParticipantState.PreCommitted)
        {
            SendPreCommits();
        }
        else
        {
            Force(new TransactionRecord.PreCommitted());
        }
    }

    private void SendPreCommits()
    {
        foreach (var participant in _drive.Order())
        {
            Send(TransactionRole.Of(participant), new TransactionMessage.PreCommit());
        }

        Set(TransactionTimer.Termination, Options.RoundTrip);
        CommitWhenPreCommitted();
    }

    private void OnPreCommitAck(TransactionRole from)
    {
        if (_phase == TerminationPhase.PreCommitting && _drive.Remove(from.Participant))
        {
            CommitWhenPreCommitted();
        }
    }

    private void CommitWhenPreCommitted()
    {
        if (_drive.Count == 0)
        {
            DecideForAll(AtomicCommit.Decision.Commit, "all live participants have pre-committed");
        }
    }

    private void DecideForAll(Decision decision, string reason)
    {
        Note($"decides for all: {reason}");
        _decidedAlone = true;
        Clear(TransactionTimer.Termination);
        ForceDecision(decision, decision == AtomicCommit.Decision.Abort ? reason : string.Empty);
    }

    /// <summary>
    /// Called when this participant is in doubt after a restart. Asks the coordinator and all other participants repeatedly, until one of them knows the
    /// decision or all of them report that they have restarted.
    /// </summary>
    private protected override void Inquire()
    {
        SendToOthers(new TransactionMessage.Inquiry(Descriptor!));
        Send(TransactionRole.Coordinator, new TransactionMessage.Inquiry(Descriptor!));
        Set(TransactionTimer.Inquiry, Options.Pause(Options.InquiryInterval, _inquiries++));
    }
}

/// <summary>The progress of a 3PC participant in replacing the coordinator.</summary>
internal enum TerminationPhase
{
    /// <summary>It relies on the coordinator.</summary>
    None = 0,

    /// <summary>It has asked the preceding participants whether one of them is the substitute.</summary>
    Electing = 1,

    /// <summary>Another participant is the substitute.</summary>
    WaitingForSubstitute = 2,

    /// <summary>It is the substitute, and collects states.</summary>
    Collecting = 3,

    /// <summary>It is the substitute, and sends PreCommit to the others.</summary>
    PreCommitting = 4,
}
