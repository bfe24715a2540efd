using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.PaxosCommit;

/// <summary>
/// A Paxos Commit leader. Leader 0 is the coordinator, which requests the votes and receives the result of ballot 0. Each other leader runs on the server of
/// an acceptor, and is activated by a participant in doubt. A leader has no log, because the acceptors store the chosen values. To finish a transaction, a
/// leader starts its own ballot and collects the promises of a majority of the acceptors. For each participant it then proposes the value that these
/// acceptors have accepted in the highest ballot, or Aborted if they have accepted none.
/// </summary>
internal sealed class PaxosLeader : CoordinatorStateMachine
{
    private readonly int _number;
    private readonly long _incarnation;
    private readonly Dictionary<int, IReadOnlyList<AcceptedVote>> _promises = [];
    private readonly HashSet<int> _accepted = [];
    private readonly HashSet<int> _noted = [];
    private HashSet<int>[] _first = [];
    private HashSet<int>? _abstaining;
    private IReadOnlyList<AcceptedVote>? _proposal;
    private Ballot _ballot;
    private int _highestRound;
    private int _attempts;
    private long _recoveringSince;

    /// <summary>Creates a leader.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="number">0 for the coordinator, n for the leader beside acceptor n.</param>
    /// <param name="incarnation">A part of its ballots. Greater than 0, and greater than that of every earlier state machine for this leader and
    /// transaction, including those of the same server incarnation.</param>
    /// <param name="options">The time limits.</param>
    /// <param name="mayBegin">Whether this is leader 0, and its present incarnation has allocated the id and has not begun the transaction before.</param>
    public PaxosLeader(TransactionId id, int number, long incarnation, CommitOptions options, bool mayBegin)
        : base(id, TransactionRole.Leader(number), options, mayBegin && number == 0)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(number);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(number, TransactionDescriptor.MaxAcceptors);
        ArgumentOutOfRangeException.ThrowIfLessThan(incarnation, 1);
        _number = number;
        _incarnation = incarnation;
    }

    private protected override CommitProtocol Protocol => CommitProtocol.PaxosCommit;

    private protected override int RollbackResends => int.MaxValue;

    /// <summary>
    /// Stops repeating Done, if all participants have acknowledged the decision and an acceptor has stored it. That
    /// acceptor asks its own leader until all acceptors have the decision. A host calls this to free memory while an
    /// acceptor is down.
    /// </summary>
    public void LeaveToAcceptors()
    {
        if (IsEnded && _noted.Count > 0 && IsSet(TransactionTimer.Resend))
        {
            Clear(TransactionTimer.Resend);
            ScheduleForget();
        }
    }

    private protected override TransactionMessage CreateVoteRequest(ReadOnlyMemory<byte> payload, LockTurn turn) =>
        new TransactionMessage.Prepare(Descriptor!, payload) { LockWait = LockWait, Turn = turn };

    private protected override void OnStart()
    {
        base.OnStart();
        if (State == CoordinatorState.WithoutRecords)
        {
            ScheduleForget();
        }
    }

    private protected override void OnAllYes() => Invariant.That(false, $"{Self} of {Id} received a Yes vote, which must go to the acceptors");

    private protected override void OnLogged(TransactionRecord record) => Invariant.That(false, $"{Self} of {Id} keeps no log");

    private protected override void OnVoteTimeout(string missing)
    {
        Note(missing);
        StartBallot();
    }

    private protected override void OnSubmitWithoutRecords(TransactionRequest request)
    {
        Initialize(request.Descriptor);
        StartBallot();
    }

    private protected override void OnVoteWithoutRecords(TransactionRole from) => Note($"ignored: a vote of {from}; recovery will determine the outcome");

    /// <summary>Aborts without a ballot. A participant that has voted No never proposes Prepared, so its Paxos instance can only choose Aborted.</summary>
    private protected override void OnNo(TransactionRole from, string reason) => Finish(AtomicCommit.Decision.Abort, $"{from} voted No: {reason}");

    private protected override void OnOther(TransactionRole from, TransactionMessage message)
    {
        switch (message)
        {
            case TransactionMessage.Inquiry m:
                OnInquiry(from, m.Descriptor);
                break;
            case TransactionMessage.Decide m:
                DetectContradiction(from, m.Decision);
                if (Decision is null && Descriptor is not null)
                {
                    Finish(m.Decision, "an acceptor knows the decision");
                }

                break;
            case TransactionMessage.Done m:
                OnDone(from, m);
                break;
            case TransactionMessage.Ack when from.Kind == TransactionRoleKind.Acceptor && IsEnded:
                OnNoted(from.Number);
                break;
            case TransactionMessage.Phase1B m when IsFresh(from, m.Ballot) && _proposal is null:
                OnPhase1B(from.Number, m);
                break;
            case TransactionMessage.Phase2B m when m.Ballot == Ballot.Zero && _number == 0 && Decision is null && from.Kind == TransactionRoleKind.Acceptor:
                OnFirstBallot(from.Number, m);
                break;
            case TransactionMessage.Phase2B m when IsFresh(from, m.Ballot) && _proposal is not null:
                OnPhase2B(from.Number);
                break;
            case TransactionMessage.Undecided when IsFresh(from, _ballot):
                OnAbstained(from.Number);
                break;
            case TransactionMessage.Nack m:
                _highestRound = Math.Max(_highestRound, m.Promised.Round);
                break;
            default:
                Ignore(message);
                break;
        }
    }

    private protected override void OnTimer(TransactionTimer timer)
    {
        if (timer == TransactionTimer.Termination && State == CoordinatorState.Recovering)
        {
            if (IsTooLate)
            {
                Note("stops: others may have finished the transaction and removed their records");
                State = CoordinatorState.WithoutRecords;
                Clear(TransactionTimer.Inquiry);
            }
            else
            {
                StartBallot();
            }
        }
        else if (timer == TransactionTimer.Resend && IsEnded)
        {
            SendDone();
        }
        else
        {
            base.OnTimer(timer);
        }
    }

    private protected override void OnAllAcknowledged()
    {
        RestartResendTimer();
        SendDone();
    }

    /// <summary>
    /// Whether the leader must stop its recovery. A leader aborts the transaction if the acceptors have no votes. That would be wrong if the acceptors have
    /// removed the records of a finished transaction, which they do after the retention time. So a leader stops if it has not finished within half of that
    /// time. Only a request starts the recovery again. A request of a participant in doubt proves that no records were removed. A request of a caller is safe
    /// because the caller's ticket expires after half of the retention time.
    /// </summary>
    private bool IsTooLate => Now.Monotonic - _recoveringSince >= Options.Retention / 2;

    private bool IsFresh(TransactionRole from, Ballot ballot) =>
        State == CoordinatorState.Recovering && ballot == _ballot && !IsTooLate && from.Kind == TransactionRoleKind.Acceptor && from.Number >= 1 && from.Number <= Descriptor!.Acceptors;

    private void OnInquiry(TransactionRole from, TransactionDescriptor terms)
    {
        if (Decision is { } decision)
        {
            if (from.Kind == TransactionRoleKind.Participant)
            {
                Send(from, new TransactionMessage.Decide(decision));
            }
        }
        else if (State == CoordinatorState.WithoutRecords && terms.Protocol == CommitProtocol.PaxosCommit)
        {
            Initialize(terms);
            StartBallot();
        }
        else
        {
            Send(from, new TransactionMessage.Undecided());
        }
    }

    /// <summary>
    /// Starts phase 1a of a new ballot. The delay before the next attempt grows with the leader's number and with each repetition, so that one of
    /// several competing leaders eventually succeeds.
    /// </summary>
    private void StartBallot()
    {
        if (State != CoordinatorState.Recovering)
        {
            State = CoordinatorState.Recovering;
            _recoveringSince = Now.Monotonic;
            Clear(TransactionTimer.Vote);
            Clear(TransactionTimer.Resend);
            Clear(TransactionTimer.Forget);
            ScheduleInDoubtReport();
        }

        _promises.Clear();
        _accepted.Clear();
        (_proposal, _abstaining) = (null, null);
        _highestRound = checked(_highestRound + 1);
        _ballot = new Ballot(_highestRound, _number, _incarnation);
        SendToAcceptors(new TransactionMessage.Phase1A(_ballot, Descriptor!));
        Set(TransactionTimer.Termination, Options.Pause(Options.ResendInterval, _attempts++) + ((long)_number * Options.ResendInterval / 4));
    }

    /// <summary>If a majority may have lost its votes, any outcome may have been chosen. No ballot succeeds.</summary>
    private void OnAbstained(int acceptor)
    {
        if ((_abstaining ??= []).Add(acceptor) && _abstaining.Count == Descriptor!.Majority)
        {
            Clear(TransactionTimer.Inquiry);
            Emit(
                new TransactionEffect.Completed(
                    new SubmissionOutcome.InDoubt(Id, TransactionReportCodec.LostDecision)),
                TimelineKind.Noted,
                "in doubt: a majority of the acceptors may have lost its votes");
        }
    }

    private void OnPhase1B(int acceptor, TransactionMessage.Phase1B message)
    {
        _promises[acceptor] = message.Accepted;
        if (_promises.Count < Descriptor!.Majority)
        {
            return;
        }

        var votes = new AcceptedVote[Descriptor!.Participants.Count];
        for (var i = 0; i < votes.Length; i++)
        {
            votes[i] = new AcceptedVote(i, _ballot, Prepared: false);
        }

        foreach (var highest in _promises.Values.SelectMany(v => v).OrderBy(v => v.Ballot))
        {
            if (highest.Participant >= 0 && highest.Participant < votes.Length)
            {
                votes[highest.Participant] = new AcceptedVote(highest.Participant, _ballot, highest.Prepared);
            }
        }

        _proposal = votes;
        SendToAcceptors(new TransactionMessage.Phase2A(Descriptor, _ballot, votes));
    }

    private void OnPhase2B(int acceptor)
    {
        _accepted.Add(acceptor);
        if (_accepted.Count >= Descriptor!.Majority)
        {
            var missing = _proposal!.Where(v => !v.Prepared).Select(v => Descriptor!.Participants[v.Participant])
                .ToList();
            Finish(
                missing.Count == 0 ? AtomicCommit.Decision.Commit : AtomicCommit.Decision.Abort,
                missing.Count == 0 ? string.Empty : $"ballot {_ballot} found no vote of {string.Join(", ", missing.Take(8))}");
        }
    }

    private void OnFirstBallot(int acceptor, TransactionMessage.Phase2B message)
    {
        if (Descriptor is null || acceptor < 1 || acceptor > Descriptor.Acceptors)
        {
            return;
        }

        if (_first.Length == 0)
        {
            _first = [.. Descriptor.Participants.Select(_ => new HashSet<int>())];
        }

        foreach (var vote in message.Votes)
        {
            if (vote is { Prepared: true, Participant: >= 0 } && vote.Participant < _first.Length && vote.Ballot == Ballot.Zero)
            {
                _first[vote.Participant].Add(acceptor);
            }
        }

        if (Array.TrueForAll(_first, accepted => accepted.Count >= Descriptor.Majority))
        {
            Finish(AtomicCommit.Decision.Commit, string.Empty);
        }
    }

    /// <summary>
    /// Handles Done from an acceptor. The acceptor sends it if it has stored the decision for a long time without learning
    /// that all other acceptors have stored it too.
    /// </summary>
    private void OnDone(TransactionRole from, TransactionMessage.Done message)
    {
        DetectContradiction(from, message.Decision);
        if (Decision is null && (Descriptor is null || State == CoordinatorState.Recovering))
        {
            Initialize(message.Descriptor);
            AssumeAcknowledged();
            Finish(message.Decision, "an acceptor knows the decision");
        }
        else if (_noted.Count == Descriptor?.Acceptors)
        {
            // The first Forget was lost.
            Send(from, new TransactionMessage.Forget());
        }
    }

    private void SendDone()
    {
        for (var acceptor = 1; acceptor <= Descriptor!.Acceptors; acceptor++)
        {
            if (!_noted.Contains(acceptor))
            {
                Send(TransactionRole.Acceptor(acceptor), new TransactionMessage.Done(Decision!.Value, Descriptor));
            }
        }

        ScheduleResend(Options.ResendInterval);
    }

    private void OnNoted(int acceptor)
    {
        if (acceptor >= 1 && acceptor <= Descriptor!.Acceptors && _noted.Add(acceptor) && _noted.Count == Descriptor.Acceptors)
        {
            Clear(TransactionTimer.Resend);
            SendToAcceptors(new TransactionMessage.Forget());
            ScheduleForget();
        }
    }

    private void SendToAcceptors(TransactionMessage message)
    {
        for (var acceptor = 1; acceptor <= Descriptor!.Acceptors; acceptor++)
        {
            Send(TransactionRole.Acceptor(acceptor), message);
        }
    }
}
