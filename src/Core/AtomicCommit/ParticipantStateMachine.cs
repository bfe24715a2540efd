using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// The common part of all participants. A participant asks its resource to execute the operations. It forces undo and redo data to the log before it votes
/// Yes, and forces an abort record before it votes No. It forces a commit record before the resource applies the commit, and acknowledges a decision only
/// after the resource has carried it out. Each protocol defines what a participant in doubt does.
/// </summary>
/// <remarks>
/// An abort of which the participant is informed is forced before its replies in 3PC, and before its Ack in Paxos
/// Commit, after which acceptors may forget. In 2PC it is not forced, because the coordinator would repeat the same
/// answer. The record that a decision is carried out is not forced; it keeps the next leader from repeating the call.
/// Redo and undo have at most 1 MiB each.
/// </remarks>
internal abstract partial class ParticipantStateMachine : TransactionStateMachine
{
    private readonly List<TransactionRole> _waiting = [];
    private IReadOnlyList<TransactionRecord> _records;
    private string _reason = string.Empty; // The reason for this participant's own abort, kept to repeat the No vote. Empty if another role decided the abort.
    private NoCause _cause;
    private bool _wasDeferred; // Whether it aborts because it has restarted with a deferred vote.
    private bool _holds;
    private bool _votesNo;
    private bool _isConfirmed;
    private int _lockWait;
    private Decision? _recalled;
    private ReadOnlyMemory<byte> _payload;
    private bool _announced;
    private bool _wasAsked;
    private bool _isCarriedOut;

    private protected ParticipantStateMachine(TransactionId id, ParticipantId participant, CommitOptions options, IReadOnlyList<TransactionRecord> records)
        : base(id, TransactionRole.Of(participant), options)
    {
        Participant = participant;
        _records = records;
    }

    /// <summary>This participant.</summary>
    public ParticipantId Participant { get; }

    /// <summary>The progress of the participant.</summary>
    public ParticipantState State { get; private protected set; }

    /// <summary>Whether it has voted Yes and does not know the decision. It holds its locks and asks for the decision.</summary>
    public bool IsInDoubt => State is ParticipantState.Prepared or ParticipantState.PreCommitted;

    /// <summary>Whether an administrator has decided for it while it was in doubt.</summary>
    public bool IsByHand { get; private set; }

    /// <summary>The participants and the protocol; null while unknown.</summary>
    public TransactionDescriptor? Descriptor { get; private set; }

    /// <summary>
    /// The data by which a database finds this transaction again; empty for other resources. A database stores its prepared transactions itself, and would
    /// keep one forever if no server knew of it. So the participant logs the mark (<see cref="TransactionRecord.Announced"/>) before the resource receives
    /// the request. Once the mark is in the log, every abort is sent to the resource until the resource has answered.
    /// </summary>
    public ReadOnlyMemory<byte> Mark { get; init; }

    /// <summary>
    /// Whether the participant logs that its resource has carried out the decision. This is required for every resource except the tree that stores
    /// the log. Without that record, the next leader would send all remembered decisions to the resource again, but a resource recognizes only its
    /// most recent transactions as repetitions.
    /// </summary>
    public bool LogsCompletion { get; init; }

    /// <summary>Whether a promotion or restore may have lost its last records.</summary>
    public bool MayHaveLostRecords { get; init; }

    private protected abstract CommitProtocol Protocol { get; }

    /// <summary>Whether it is in doubt only because its vote may be lost. It then sends no vote.</summary>
    private protected bool IsVoteUnknown { get; private set; }

    /// <summary>Whether a read-only participant leaves the transaction after the first phase.</summary>
    private protected virtual bool DropsReadOnly => false;

    /// <summary>Whether an abort that the participant receives is forced to the log, because other servers rely on that record.</summary>
    private protected virtual bool ForcesAbort => false;

    /// <summary>
    /// Whether the resource may hold locks for the transaction. If this is true before the participant has voted, the record
    /// for the vote is being written to the log.
    /// </summary>
    public bool MayHoldLocks => _holds && State is not (ParticipantState.Committed or ParticipantState.Aborted);

    /// <summary>
    /// The data for a commit, once the resource has prepared. It is cleared when the decision has been carried out, unless a <see cref="Mark"/> was logged.
    /// </summary>
    public ReadOnlyMemory<byte> Redo { get; private set; }

    /// <summary>The data for an abort. It is cleared together with <see cref="Redo"/>.</summary>
    public ReadOnlyMemory<byte> Undo { get; private set; }

    private protected override bool HasFinalState =>
        State is ParticipantState.Committed or ParticipantState.Aborted or ParticipantState.ReadOnly;

    internal override void Recall(FinishedRole state)
    {
        base.Recall(state);
        (Descriptor, Redo, Undo, _reason) = (state.Descriptor, state.Redo, state.Undo, state.Reason);
        IsByHand = _isConfirmed = state.IsByHand;
        (_cause, _wasDeferred) = (state.Cause, state.WasDeferred);
        State = Decision switch
        {
            AtomicCommit.Decision.Commit => ParticipantState.Committed,
            AtomicCommit.Decision.Abort => ParticipantState.Aborted,
            _ => ParticipantState.ReadOnly,
        };
    }

    private protected override FinishedRole Summarize(long deadline) => new(Protocol, Decision, Descriptor, deadline)
    {
        Reason = _reason, IsByHand = IsByHand, Redo = Redo, Undo = Undo, Cause = _cause, WasDeferred = _wasDeferred,
    };

    private protected override void OnStart()
    {
        foreach (var record in _records)
        {
            if (MayHaveLostRecords && _announced && LockOrder.IsDeferral(record) && record == _records[^1])
            {
                // The database may have prepared again.
                IsVoteUnknown = true;
                continue;
            }

            ReplayRecord(record);
            IsVoteUnknown = false;
            if (MayHaveLostRecords && record is TransactionRecord.Announced announced)
            {
                // The database may have prepared and voted Yes, so it must not abort alone. The mark names its work.
                ReplayRecord(new TransactionRecord.Prepared(announced.Descriptor, announced.Mark, announced.Mark));
                IsVoteUnknown = true;
            }
        }

        if (_records.Count > 0)
        {
            Note($"restarted, {State}");
            _records = [];
        }

        if (IsInDoubt)
        {
            OnRecoveredInDoubt();
        }
        else if (State == ParticipantState.Preparing)
        {
            AbortUnilaterally("the participant's server restarted while it was preparing", holds: true);
        }
        else if (_recalled is { } decision)
        {
            Invariant.That(decision == AtomicCommit.Decision.Abort || _holds, $"{Self} of {Id} has decided Commit without having prepared");
            ExecuteDecision(decision);
        }
    }

    private protected override void OnMessage(TransactionRole from, TransactionMessage message)
    {
        switch (message)
        {
            case TransactionMessage.Prepare m:
                OnPrepare(m.Descriptor, m.Payload, m.LockWait, m.Turn);
                break;
            case TransactionMessage.CanCommit m:
                OnPrepare(m.Descriptor, m.Payload, m.LockWait, m.Turn);
                break;
            case TransactionMessage.Withdraw:
                OnWithdraw();
                break;
            case TransactionMessage.Decide m:
                OnDecide(from, m.Decision);
                break;
            case TransactionMessage.Undecided when MayHaveLostRecords && AwaitsConfirmation:
                // The coordinator runs without the decision, so it is lost, and would be asked for it forever.
                Note("the protocol's decision is lost, so that of the administrator stands");
                EndInquiries();
                break;
            default:
                OnOther(from, message);
                break;
        }
    }

    private protected override void OnResourcePrepared(TransactionInput.ResourcePrepared answer)
    {
        if (State != ParticipantState.Preparing)
        {
            Note("ignored: the transaction has already ended");
            return;
        }

        Clear(TransactionTimer.Vote);
        if (DeferAfterConflict(answer.Vote))
        {
            return;
        }

        (_payload, _cause) = (default, answer.Vote.Cause);
        if (answer.Redo.Length > TransactionRequest.MaxPayload || answer.Undo.Length > TransactionRequest.MaxPayload)
        {
            AbortUnilaterally($"redo or undo take more than {TransactionRequest.MaxPayload} bytes: split the transaction", holds: true);
        }
        else if (answer.Vote.Kind == VoteKind.No)
        {
            // If a mark was logged, a No vote does not prove that the resource holds nothing. Only the resource's answer to an undo request does.
            AbortUnilaterally(answer.Vote.Reason, holds: _announced);
        }
        else if (answer.Vote.Kind == VoteKind.ReadOnly && DropsReadOnly && !_announced)
        {
            State = ParticipantState.ReadOnly;
            Send(TransactionRole.Coordinator, new TransactionMessage.Voted(TransactionVote.ReadOnly));
            ScheduleForget();
        }
        else
        {
            (Redo, Undo, _holds) = (answer.Redo, answer.Undo, true);
            OnLocked(answer);
        }
    }

    private protected override void OnResourceFinished()
    {
        if (State != ParticipantState.Finishing)
        {
            Note("ignored: nothing to finish");
            return;
        }

        State = Decision == AtomicCommit.Decision.Commit ? ParticipantState.Committed : ParticipantState.Aborted;
        if (!_announced)
        {
            // Release redo and undo, because they may take megabytes and the transaction is remembered for a long time. They are kept only for a resource
            // that stores its prepared transactions itself. Such a resource needs them to recognize the transaction, and its redo and undo are short.
            (Redo, Undo) = (default, default);
        }

        Answer();
        if (LogsCompletion && _wasAsked)
        {
            // Until the completion is logged, a restarted participant sends the decision to the resource again. If the resource stores its prepared
            // transactions itself, that repetition can reveal a commit that was lost in a failover of the resource. So for such a resource the
            // completion is logged as late as possible.
            Set(TransactionTimer.LogCompletion, _announced ? Options.MaxResendInterval : 0);
        }

        if (InquiresAfterManualDecision && IsByHand && !_isConfirmed)
        {
            // The protocol's decision may differ from the administrator's. This participant must not be forgotten before it can detect such a contradiction.
            Inquire();
        }
        else
        {
            OnFinished();
        }
    }

    private protected override void OnResolve(Decision decision)
    {
        if (!IsInDoubt)
        {
            Note($"ignored as {State}: only a participant in doubt accepts a decision by hand");
            return;
        }

        Note($"the administrator decides by hand: {decision}");
        IsByHand = true;
        OnResolved();
        Force(new TransactionRecord.Decided(decision, Descriptor, string.Empty) { ByHand = true });
    }

    private protected override void OnLogged(TransactionRecord record)
    {
        switch (record)
        {
            case TransactionRecord.Announced r:
                (Undo, _announced) = (r.Mark, true);
                PrepareResource();
                break;
            case TransactionRecord.Prepared:
                State = ParticipantState.Prepared;
                OnPrepared();
                ReportIfFinal(_turn);
                break;
            case TransactionRecord.Decided when _stage != TurnStage.None && LockOrder.IsDeferral(record):
                OnDeferralLogged();
                break;
            case TransactionRecord.Decided decided:
                ExecuteDecision(decided.Decision);
                break;
            default:
                OnOtherLogged(record);
                break;
        }
    }

    private protected override void OnTimer(TransactionTimer timer)
    {
        if (timer == TransactionTimer.Vote && _stage != TurnStage.None)
        {
            AbortUnilaterally($"its turn did not come within {Options.VoteTimeout} ms", _holds || _announced);
        }
        else if (timer == TransactionTimer.Vote)
        {
            AbortUnilaterally($"the resource did not answer within {_lockWait + Options.ResourcePatience} ms", holds: true);
        }
        else if (timer == TransactionTimer.LogCompletion)
        {
            // The completion is logged as a second Decided record, without the descriptor. Older versions read it as a repeated
            // decision, and carry the decision out again.
            Append(new TransactionRecord.Decided(Decision!.Value, null, _reason)
            {
                ByHand = IsByHand,
                IsDeferred = _wasDeferred,
            });
        }
    }

    /// <summary>Whether it continues to ask for the protocol's decision after a decision by hand.</summary>
    private protected virtual bool InquiresAfterManualDecision => true;

    private bool AwaitsConfirmation =>
        InquiresAfterManualDecision && IsByHand && !_isConfirmed && Decision is not null;

    private protected abstract void OnPrepared();

    /// <summary>Asks for the decision, and schedules the next inquiry.</summary>
    private protected abstract void Inquire();

    /// <summary>Called when an administrator has decided. The decision is not durable yet.</summary>
    private protected virtual void OnResolved()
    {
    }

    private protected abstract void OnRecoveredInDoubt();

    /// <summary>Sends the Yes vote again, because the request was repeated.</summary>
    private protected abstract void ResendYesVote();

    private protected abstract void OnOther(TransactionRole from, TransactionMessage message);

    private protected virtual void OnOtherLogged(TransactionRecord record) => Invariant.That(false, $"{Self} of {Id} has logged '{record.Describe()}'");

    /// <summary>Called when the decision is made and as durable as the protocol requires, but was not sent yet.</summary>
    private protected virtual void OnDecided(Decision decision)
    {
    }

    private protected virtual void OnFinished() => ScheduleForget();

    private protected virtual void ReplayRecord(TransactionRecord record)
    {
        switch (record)
        {
            case TransactionRecord.Announced r:
                (Descriptor, Undo, _announced) = (r.Descriptor, r.Mark, true);
                State = ParticipantState.Preparing;
                break;
            case TransactionRecord.Prepared r:
                (Descriptor, Redo, Undo, _holds) = (r.Descriptor, r.Redo, r.Undo, true);
                State = ParticipantState.Prepared;
                break;
            case TransactionRecord.Decided { Descriptor: null } r when _recalled == r.Decision:
                _isCarriedOut = true;
                break;
            case TransactionRecord.Decided r:
                Descriptor ??= r.Descriptor;
                _reason = r.ByHand ? string.Empty : r.Reason;
                (IsByHand, _wasDeferred) = (r.ByHand, r.IsDeferred);
                _holds |= _announced && r.Decision == AtomicCommit.Decision.Abort;
                State = ParticipantState.Finishing;
                _recalled = r.Decision;
                break;
            case TransactionRecord.End when IsByHand:
                _isConfirmed = true;
                break;
            default:
                Invariant.That(false, $"the log of {Self} of {Id} holds '{record.Describe()}'");
                break;
        }
    }

    /// <summary>Registers a role that receives an acknowledgement when the resource has carried out the decision.</summary>
    private protected void AcknowledgeLater(TransactionRole transactionRole)
    {
        if (!_waiting.Contains(transactionRole))
        {
            _waiting.Add(transactionRole);
        }
    }

    /// <summary>Aborts without consulting the coordinator, which is allowed before a Yes vote. The abort is forced, so that the participant cannot vote Yes later.</summary>
    /// <param name="reason">The reason.</param>
    /// <param name="holds">Whether the resource may hold something that must be undone.</param>
    private protected void AbortUnilaterally(string reason, bool holds)
    {
        Invariant.That(State is ParticipantState.Initial or ParticipantState.Preparing, $"{Self} of {Id} aborts alone as {State}");
        Clear(TransactionTimer.Vote);
        _holds = holds;
        _votesNo = State == ParticipantState.Preparing;
        _reason = reason.Length > 0 ? TransactionVote.Truncate(reason) : "no reason given";
        _wasDeferred = false;
        Force(new TransactionRecord.Decided(AtomicCommit.Decision.Abort, Descriptor, _reason));
    }

    private protected void ForceDecision(Decision decision, string reason) => Force(new TransactionRecord.Decided(decision, Descriptor, reason));

    private protected void Ignore(TransactionMessage message) =>
        Note($"ignored as {State}: {message.DescribeForOthers()}");

    private void OnPrepare(TransactionDescriptor terms, ReadOnlyMemory<byte> payload, int lockWait, LockTurn turn)
    {
        switch (State)
        {
            case ParticipantState.Initial when terms.Protocol != Protocol || terms.IndexOf(Participant) < 0:
                Note($"ignored: {terms.Protocol} without {Participant}");
                break;
            case ParticipantState.Initial:
                Descriptor = terms;
                State = ParticipantState.Preparing;
                (_payload, _lockWait) = (payload, lockWait > 0 ? Math.Min(lockWait, Options.LockWait) : Options.LockWait);
                (_turn, _mayWithdraw) = (turn, turn is LockTurn.Try or LockTurn.Last);
                AnnounceAndPrepare();
                break;
            case ParticipantState.Preparing:
                OnTurn(turn, payload);
                break;
            case ParticipantState.Prepared or ParticipantState.PreCommitted when !IsVoteUnknown:
                ResendYesVote();
                ReportIfFinal(turn);
                break;
            case ParticipantState.ReadOnly:
                Send(TransactionRole.Coordinator, new TransactionMessage.Voted(TransactionVote.ReadOnly));
                break;
            case ParticipantState.Aborted or ParticipantState.Finishing when _reason.Length > 0:
                SendNo(turn);
                break;
            default:
                Note($"ignored as {State}: repeated request");
                break;
        }
    }

    private void SendNo(LockTurn turn)
    {
        var vote = TransactionVote.No(_reason) with { Cause = turn == LockTurn.Unordered ? NoCause.Other : _cause };
        Send(TransactionRole.Coordinator, new TransactionMessage.Voted(vote));
    }

    private void AnnounceAndPrepare()
    {
        if (Mark.IsEmpty || _announced)
        {
            PrepareResource();
        }
        else
        {
            Force(new TransactionRecord.Announced(Descriptor!, Mark));
        }
    }

    private void PrepareResource()
    {
        var prepare = new TransactionEffect.Prepare(_payload, _lockWait, Mark) { IsTry = _turn == LockTurn.Try };
        _payload = default;
        _triesSince = prepare.IsTry ? Now.Monotonic : null;
        Set(TransactionTimer.Vote, _lockWait + Options.ResourcePatience);
        Emit(prepare, TimelineKind.ResourceAsked, "resource executes, keeping undo and redo");
    }

    private void OnDecide(TransactionRole from, Decision decision)
    {
        DetectContradiction(from, decision);
        Confirm(decision);
        switch (State)
        {
            case ParticipantState.Initial when decision == AtomicCommit.Decision.Commit:
            case ParticipantState.ReadOnly:
                // A commit requires this participant's Yes vote. So a participant without records has finished long ago and removed them. Or its tree was
                // replaced by another tree with the same name, and the prepared data of the old tree is lost.
                if (State == ParticipantState.Initial)
                {
                    Note("no record of the transaction: it has finished and was removed, or was prepared in a deleted tree with the same name");
                }

                Send(from, new TransactionMessage.Ack());
                break;
            case ParticipantState.Preparing when decision == AtomicCommit.Decision.Commit:
                Note("ignored: Commit without a vote");
                break;
            case ParticipantState.Initial or ParticipantState.Preparing:
                _holds = State == ParticipantState.Preparing;
                AcknowledgeLater(from);
                Clear(TransactionTimer.Vote);
                AdoptDecision(decision);
                break;
            case ParticipantState.Prepared or ParticipantState.PreCommitted:
                AcknowledgeLater(from);
                AdoptDecision(decision);
                break;
            case ParticipantState.Finishing when Decision == decision:
                AcknowledgeLater(from);
                break;
            case ParticipantState.Committed or ParticipantState.Aborted when Decision == decision:
                Send(from, new TransactionMessage.Ack());
                break;
            default:
                break;
        }
    }

    private void Confirm(Decision decision)
    {
        if (!AwaitsConfirmation)
        {
            return;
        }

        Note(decision == Decision ? "the protocol has made the same decision as the administrator" : "the protocol's decision contradicts the administrator's: the participants disagree for good");
        EndInquiries();
    }

    private void EndInquiries()
    {
        _isConfirmed = true;
        Append(new TransactionRecord.End());
        Clear(TransactionTimer.Inquiry);
        if (State != ParticipantState.Finishing)
        {
            OnFinished();
        }
    }

    private void AdoptDecision(Decision decision)
    {
        HasReceivedCommit = decision == AtomicCommit.Decision.Commit;
        var record = new TransactionRecord.Decided(decision, Descriptor, string.Empty);
        if (decision == AtomicCommit.Decision.Commit || ForcesAbort)
        {
            Force(record);
        }
        else
        {
            Append(record);
            ExecuteDecision(decision);
        }
    }

    private void ExecuteDecision(Decision decision)
    {
        Clear(TransactionTimer.Inquiry);
        Clear(TransactionTimer.Termination);
        Decide(decision);
        if (_votesNo)
        {
            _votesNo = false;
            SendNo(_turn);
        }

        OnDecided(decision);
        State = ParticipantState.Finishing;
        _wasAsked = !_isCarriedOut && (decision == AtomicCommit.Decision.Commit || _holds);
        if (!_wasAsked)
        {
            OnResourceFinished();
        }
        else if (decision == AtomicCommit.Decision.Commit)
        {
            Emit(new TransactionEffect.Apply(Redo), TimelineKind.ResourceAsked, "resource applies");
        }
        else
        {
            Emit(new TransactionEffect.Undo(Undo), TimelineKind.ResourceAsked, "resource undoes");
        }
    }

    private void Answer()
    {
        foreach (var transactionRole in _waiting)
        {
            Send(transactionRole, new TransactionMessage.Ack());
        }

        _waiting.Clear();
    }
}

/// <summary>The states of a participant.</summary>
internal enum ParticipantState
{
    /// <summary>It has no records of the transaction.</summary>
    Initial = 0,

    /// <summary>Its resource executes the operations and stores undo and redo.</summary>
    Preparing = 1,

    /// <summary>It has voted Yes and may not decide alone: it is in doubt.</summary>
    Prepared = 2,

    /// <summary>3PC: it knows that all have voted Yes.</summary>
    PreCommitted = 3,

    /// <summary>It knows the decision, and its resource applies or undoes the operations.</summary>
    Finishing = 4,

    /// <summary>The commit is complete.</summary>
    Committed = 5,

    /// <summary>The abort is complete.</summary>
    Aborted = 6,

    /// <summary>It has changed nothing and has left the transaction after the first phase.</summary>
    ReadOnly = 7,
}
