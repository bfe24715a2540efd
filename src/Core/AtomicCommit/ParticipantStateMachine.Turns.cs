namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// The participant's side of <see cref="LockOrder"/>. To withdraw a vote, it forces an abort record, releases its
/// locks, and removes its records. So a failure at any step leaves an ordinary abort, or nothing.
/// </summary>
internal abstract partial class ParticipantStateMachine
{
    private LockTurn _turn;
    private TurnStage _stage;
    private long? _triesSince;
    private bool _hasDeferral;
    private bool _mustWithdraw;

    /// <summary>False after a restart, because the log does not show whether the vote was reported as final.</summary>
    private bool _mayWithdraw;

    private enum TurnStage
    {
        None,
        Busy,
        LoggingWithdrawal,
        Withdrawing,
        Withdrawn,
        Withholding,
    }

    /// <summary>Whether its resource is releasing the locks of a withdrawn vote.</summary>
    internal bool IsWithdrawing => _stage == TurnStage.Withdrawing;

    /// <summary>Whether it holds no locks, and waits for the coordinator's next request.</summary>
    internal bool AwaitsTurn => State == ParticipantState.Preparing && _stage is TurnStage.Busy or TurnStage.Withdrawn;

    /// <summary>Whether its next Yes does not wait for its record, because the decision follows in that log.</summary>
    internal bool VotesEarly { get; set; }

    /// <summary>Whether another role has sent it Commit. The record of that may not be durable yet.</summary>
    internal bool HasReceivedCommit { get; private set; }

    /// <summary>Whether it holds or requests locks whose release may depend on other transactions.</summary>
    internal bool Contends => !HasReceivedCommit && !AwaitsTurn && (IsInDoubt || State == ParticipantState.Preparing);

    /// <summary>Whether its abort may have been followed by a vote that a promotion or restore has lost.</summary>
    internal bool MayHaveVotedAgain => MayHaveLostRecords && _wasDeferred;

    /// <summary>Called when it is no longer in doubt, because it withdraws its vote.</summary>
    private protected virtual void OnWithdrawing()
    {
    }

    private protected override void OnErased()
    {
        _hasDeferral = false;
        if (_stage == TurnStage.Withholding)
        {
            LogVote();
            return;
        }

        (Redo, Undo, _holds, _announced) = (default, default, false, false);
        WaitForCoordinator(TurnStage.Withdrawn);
    }

    /// <summary>Handles a further request before the vote.</summary>
    private void OnTurn(LockTurn turn, ReadOnlyMemory<byte> payload)
    {
        if (turn < LockTurn.Withhold || turn <= _turn)
        {
            if (_stage is TurnStage.Busy or TurnStage.Withholding)
            {
                Report(_stage == TurnStage.Busy ? LockStatus.Busy : LockStatus.Locked);
            }
            else
            {
                Note($"ignored as {State}: repeated request");
            }

            return;
        }

        (_turn, _mayWithdraw) = (turn, false);
        if (_stage == TurnStage.Withholding)
        {
            LogVote();
            return;
        }

        _payload = payload;
        if (AwaitsTurn)
        {
            _stage = TurnStage.None;
            AnnounceAndPrepare();
        }
    }

    /// <summary>Handles the conflict of a try. Returns false if the vote stands.</summary>
    private bool DeferAfterConflict(TransactionVote vote)
    {
        var left = _lockWait - (Now.Monotonic - _triesSince);
        if (vote.Cause != NoCause.Conflict || left is not > 0)
        {
            return false;
        }

        _lockWait = (int)left;
        if (_turn != LockTurn.Try)
        {
            PrepareResource();
            return true;
        }

        WaitForCoordinator(TurnStage.Busy);
        if (Protocol == CommitProtocol.PaxosCommit && !_announced)
        {
            // Without a record it could vote on a late request after a restart, and so commit the withdrawn votes.
            ForceDeferral();
        }
        else
        {
            Report(LockStatus.Busy);
        }

        return true;
    }

    private void OnLocked(TransactionInput.ResourcePrepared answer)
    {
        // A grain without a claim has its own implementation, which need not accept a transaction twice.
        _mayWithdraw &= answer.Vote.Kind == VoteKind.Yes && answer.Claim != Guid.Empty;
        if (_turn >= LockTurn.Withhold)
        {
            Report(LockStatus.Locked);
        }

        if (_mustWithdraw && _mayWithdraw)
        {
            Withdraw();
        }
        else if (_turn == LockTurn.Withhold)
        {
            WaitForCoordinator(TurnStage.Withholding);
        }
        else
        {
            LogVote();
        }
    }

    private void LogVote()
    {
        Clear(TransactionTimer.Vote);
        _stage = _hasDeferral ? TurnStage.Withholding : TurnStage.None;
        if (_hasDeferral)
        {
            Erase(undo: null);
        }
        else
        {
            Force(new TransactionRecord.Prepared(Descriptor!, Redo, Undo));
            if (VotesEarly)
            {
                Note("votes at once: the decision will follow its record in the same log");
                ResendYesVote();
            }
        }
    }

    private void ReportIfFinal(LockTurn turn)
    {
        if (turn == LockTurn.InOrder)
        {
            _mayWithdraw = false;
            Report(LockStatus.Final);
        }
    }

    private void OnWithdraw()
    {
        _mustWithdraw = true;
        if (_mayWithdraw && State == ParticipantState.Prepared)
        {
            Withdraw();
        }
    }

    private void Withdraw()
    {
        (State, _stage, _mayWithdraw) = (ParticipantState.Preparing, TurnStage.LoggingWithdrawal, false);
        Clear(TransactionTimer.Inquiry);
        Clear(TransactionTimer.Resend);
        Clear(TransactionTimer.Termination);
        OnWithdrawing();
        ForceDeferral();
    }

    private void ForceDeferral()
    {
        _hasDeferral = true;
        const string Reason = "the participant was interrupted before its turn: try again";
        Force(new TransactionRecord.Decided(AtomicCommit.Decision.Abort, Descriptor, Reason) { IsDeferred = true });
    }

    private void OnDeferralLogged()
    {
        if (_stage == TurnStage.Busy)
        {
            Report(LockStatus.Busy);
        }
        else
        {
            _stage = TurnStage.Withdrawing;
            Erase(Undo);
        }
    }

    private void WaitForCoordinator(TurnStage stage)
    {
        _stage = stage;
        Set(TransactionTimer.Vote, Options.VoteTimeout);
    }

    private void Report(LockStatus status) =>
        Send(TransactionRole.Coordinator, new TransactionMessage.LockReport(status));
}
