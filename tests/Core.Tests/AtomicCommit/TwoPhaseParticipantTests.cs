using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests a 2PC participant against the state table for participants in docs/inside/atomic-commit.md, row by row.</summary>
public sealed class TwoPhaseParticipantTests
{
    private static readonly TransactionMessage Commit = new TransactionMessage.Decide(Decision.Commit);
    private static readonly TransactionMessage Rollback = new TransactionMessage.Decide(Decision.Abort);
    private static readonly TransactionRecord PreparedRecord = new TransactionRecord.Prepared(CreateDescriptor(CommitProtocol.TwoPhase), new byte[] { 1, 2 }, new byte[] { 3 });

    [Fact]
    public void Participant_logs_undo_and_redo_durably_before_it_votes_Yes()
    {
        var p = Make();
        Assert.Equal(["prepare 1 bytes, locks 5000 ms"], p.RequestVote(CommitProtocol.TwoPhase));
        Assert.Equal(["force prepared (redo 2 bytes, undo 1 bytes)"], p.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["coordinator ← Vote Yes"], p.CompleteForcedWrite());
    }

    [Fact]
    public void Participant_logs_a_commit_then_applies_it_then_acknowledges_it()
    {
        var p = Prepared();
        Assert.Equal(["force commit"], p.Receive("coordinator", Commit));
        Assert.Equal(["decided Commit", "apply 2 bytes"], p.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
        Assert.Equal(["coordinator ← Ack"], p.Receive("coordinator", Commit));
        Assert.Equal(["forget"], p.Wait());
        Assert.Empty(p.Receive("coordinator", Commit));
    }

    [Fact]
    public void Participant_acknowledges_a_rollback_after_undo_without_a_forced_write()
    {
        var p = Prepared();
        Assert.Equal(["append abort", "decided Abort", "undo 1 bytes"], p.Receive("coordinator", Rollback));
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
        Assert.Empty(p.RequestVote(CommitProtocol.TwoPhase));
    }

    [Fact]
    public void Participant_logs_its_abort_before_it_votes_No_and_repeats_the_No_vote()
    {
        var p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        Assert.Equal(["force abort (too poor)"], p.ReceiveResourceVote(TransactionVote.No("too poor")));
        Assert.Equal(["decided Abort", "coordinator ← Vote No (too poor)"], p.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Vote No (too poor)"], p.RequestVote(CommitProtocol.TwoPhase));
        Assert.Equal(["coordinator ← Ack"], p.Receive("coordinator", Rollback));

        var again = Make(new TransactionRecord.Decided(Decision.Abort, null, "too poor"));
        Assert.Equal(["decided Abort"], again.StartEffects);
        Assert.Equal(["coordinator ← Vote No (too poor)"], again.RequestVote(CommitProtocol.TwoPhase));
    }

    [Fact]
    public void Participant_votes_No_and_undoes_when_the_resource_does_not_answer()
    {
        var p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        Assert.Equal(10_000, p.TimeUntilDeadline);
        Assert.Equal(["force abort (the resource did not answer within 10000 ms)"], p.Wait());
        Assert.Equal(["decided Abort", "coordinator ← Vote No (the resource did not answer within 10000 ms)", "undo 0 bytes"], p.CompleteForcedWrite());
        Assert.Empty(p.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Empty(p.FinishResource());
    }

    [Fact]
    public void Participant_aborts_when_the_redo_data_is_too_large_for_the_log()
    {
        var machine = new TwoPhaseParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, []);
        var effects = new List<Effect>();
        var now = new Common.Now(0, 0);
        machine.Step(new TransactionInput.Start(), now, effects);
        machine.Step(new TransactionInput.MessageReceived(TransactionRole.Coordinator, new TransactionMessage.Prepare(CreateDescriptor(CommitProtocol.TwoPhase), default)), now, effects);
        effects.Clear();
        machine.Step(new TransactionInput.ResourcePrepared(TransactionVote.Yes, new byte[TransactionRequest.MaxPayload + 1], default), now, effects);
        Assert.Equal(Decision.Abort, Assert.IsType<TransactionRecord.Decided>(effects.OfType<TransactionEffect.ForceLog>().Single().Entry.Record).Decision);
    }

    [Fact]
    public void Read_only_participant_logs_nothing_and_forgets_the_transaction()
    {
        var p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        Assert.Equal(["coordinator ← Vote ReadOnly"], p.ReceiveResourceVote(TransactionVote.ReadOnly));
        Assert.Equal(["coordinator ← Vote ReadOnly"], p.RequestVote(CommitProtocol.TwoPhase));
        Assert.Equal(["coordinator ← Ack"], p.Receive("coordinator", Commit));
        Assert.Equal(["forget"], p.Wait());
    }

    [Fact]
    public void Participant_in_doubt_keeps_inquiring_and_never_decides()
    {
        var p = Prepared();
        Assert.Equal(2_000, p.TimeUntilDeadline);
        for (var i = 0; i < 1_000; i++)
        {
            Assert.Equal(["coordinator ← Inquiry"], p.Wait());
            Assert.InRange(p.TimeUntilDeadline!.Value, 2_000, 30_000);
            Assert.Empty(p.Receive("coordinator", new TransactionMessage.Undecided()));
        }
    }

    [Fact]
    public void Restarted_participant_in_doubt_inquires_immediately_and_repeats_its_vote()
    {
        var p = Make(PreparedRecord);
        Assert.Equal(["coordinator ← Inquiry"], p.StartEffects);
        Assert.Equal(["coordinator ← Vote Yes"], p.RequestVote(CommitProtocol.TwoPhase));
        Assert.Equal(["force commit"], p.Receive("coordinator", Commit));
    }

    [Fact]
    public void Restarted_participant_applies_a_logged_commit_again()
    {
        var p = Make(PreparedRecord, new TransactionRecord.Decided(Decision.Commit, null, ""));
        Assert.Equal(["decided Commit", "apply 2 bytes"], p.StartEffects);
        Assert.Empty(p.FinishResource());
        Assert.Equal(["coordinator ← Ack"], p.Receive("coordinator", Commit));
    }

    [Fact]
    public void Message_received_during_a_forced_write_is_handled_after_the_write()
    {
        var p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        p.ReceiveResourceVote(TransactionVote.Yes);
        Assert.Empty(p.Receive("coordinator", Rollback));
        Assert.Empty(p.CompleteForcedWriteWithToken(99));
        Assert.Null(p.TimeUntilDeadline);
        Assert.Equal(["coordinator ← Vote Yes", "append abort", "decided Abort", "undo 1 bytes"], p.CompleteForcedWrite());
    }

    [Fact]
    public void Participant_stops_without_a_message_when_a_log_outcome_is_unknown()
    {
        var p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        p.ReceiveResourceVote(TransactionVote.Yes);
        Assert.Equal(["restart"], p.FailForcedWrite());
        Assert.Empty(p.CompleteForcedWrite());
        Assert.Empty(p.Receive("coordinator", Rollback));
        Assert.Null(p.TimeUntilDeadline);
    }

    [Fact]
    public void Rollback_before_or_during_prepare_prevents_a_later_vote()
    {
        var p = Make();
        Assert.Equal(["append abort", "decided Abort", "coordinator ← Ack"], p.Receive("coordinator", Rollback));
        Assert.Empty(p.RequestVote(CommitProtocol.TwoPhase));

        p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        Assert.Equal(["append abort", "decided Abort", "undo 0 bytes"], p.Receive("coordinator", Rollback));
        Assert.Empty(p.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
    }

    [Fact]
    public void Commit_is_acknowledged_before_prepare_and_ignored_during_prepare()
    {
        var p = Make();
        Assert.Equal(["coordinator ← Ack"], p.Receive("coordinator", Commit));
        p.RequestVote(CommitProtocol.TwoPhase);
        Assert.Empty(p.Receive("coordinator", Commit));
        Assert.Equal(["force prepared (redo 2 bytes, undo 1 bytes)"], p.ReceiveResourceVote(TransactionVote.Yes));
    }

    [Fact]
    public void Contradicting_decision_is_reported_and_not_executed()
    {
        var p = Prepared();
        p.Receive("coordinator", Commit);
        p.CompleteForcedWrite();
        Assert.Equal(["contradiction: coordinator has Abort, not Commit"], p.Receive("coordinator", Rollback));
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
        Assert.Equal(["contradiction: coordinator has Abort, not Commit"], p.Receive("coordinator", Rollback));
    }

    [Fact]
    public void Prepare_for_another_protocol_or_without_this_participant_is_ignored()
    {
        var p = Make();
        Assert.Empty(p.RequestVote(CommitProtocol.PaxosCommit));
        Assert.Empty(p.Receive("coordinator", new TransactionMessage.Prepare(CreateDescriptor(CommitProtocol.TwoPhase, B, C), default)));
        Assert.Empty(p.Receive("b", new TransactionMessage.StateRequest()));
        Assert.Equal(["prepare 1 bytes, locks 5000 ms"], p.RequestVote(CommitProtocol.TwoPhase));
    }

    [Fact]
    public void Log_with_a_commit_but_no_prepared_record_violates_an_invariant() =>
        Assert.Throws<InvariantViolationException>(() => Make(new TransactionRecord.Decided(Decision.Commit, null, "")));

    private static TransactionStateMachineProbe Make(params TransactionRecord[] records) => new(new TwoPhaseParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, records));

    private static TransactionStateMachineProbe Prepared()
    {
        var p = Make();
        p.RequestVote(CommitProtocol.TwoPhase);
        p.ReceiveResourceVote(TransactionVote.Yes);
        p.CompleteForcedWrite();
        return p;
    }
}
