using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using static GrainKeeper.Core.AtomicCommit.CommitProtocol;
using static GrainKeeper.Core.AtomicCommit.TransactionMessage;
using static GrainKeeper.Core.Tests.AtomicCommit.CommitRoles;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests which votes and acknowledgements a coordinator counts, also after a restart.</summary>
public sealed class CoordinatorVoteTests
{
    private static readonly Voted ReadOnly = new(TransactionVote.ReadOnly);

    [Fact]
    public void Coordinator_that_may_have_lost_its_decision_presumes_no_abort()
    {
        var c = Start("coordinator", TwoPhase, mayHaveLost: true);

        Assert.Empty(c.From("b", Yes));
        Assert.Equal([InDoubt], c.Submit(TwoPhase));
        Assert.Equal(
            [InDoubt, "b ← Undecided"],
            c.From("b", new Inquiry(CreateDescriptor(TwoPhase, B, new("tree.a")))));
    }

    [Theory]
    [InlineData(false, "tree.a ← Rollback")]
    [InlineData(true, InDoubt, "tree.a ← Undecided")]
    public void Restored_trees_abort_unless_the_decision_was_deleted_alone(bool isDeleted, params string[] answer)
    {
        var c = Start("coordinator", TwoPhase, mayHaveLost: true);
        ((TwoPhaseCoordinator)c.Machine).IsOfDeletedTree = isDeleted;

        Assert.Equal(answer, c.From("tree.a", new Inquiry(CreateDescriptor(TwoPhase, new("tree.a"), new("tree.b")))));
    }

    [Theory]
    [InlineData(TwoPhase)]
    [InlineData(ThreePhase)]
    public void Coordinator_without_records_ignores_reports_and_is_forgotten(CommitProtocol protocol)
    {
        var c = Start("coordinator", protocol);

        foreach (var message in (TransactionMessage[])[new Ack(), Lock(LockStatus.Busy), Commit])
        {
            Assert.Empty(c.From("a", message));
        }

        Assert.Empty(c.From("a", new StateReport(true, true)));
        Assert.Empty(c.RemoveParticipant("a"));
        Assert.Empty(c.ReportLeaderAvailable());
        Assert.Empty(c.Coordinator.ListUnfinished());
        Assert.False(c.Machine.IsFinished);
        Assert.Equal(["forget"], c.Wait(Limits.Retention));
        Assert.Empty(c.From("a", new Inquiry(CreateDescriptor(protocol))));
    }

    [Theory]
    [InlineData(TwoPhase)]
    [InlineData(ThreePhase)]
    public void Logged_commit_is_repeated_and_kept_until_each_participant_has_acknowledged(CommitProtocol protocol)
    {
        var c = Start("coordinator", protocol, [Decided(Decision.Commit, protocol)]);
        Assert.Equal(["decided Commit", .. To("a,b,c", "Commit")], c.StartEffects);
        Assert.Equal(CoordinatorState.Committed, c.Coordinator.State);

        Assert.Empty(c.From("a,b,b,x,acceptor1", new Ack()));
        Assert.Equal(["c ← Commit", "check c"], c.Wait(Limits.Retention + 60_000).Distinct());
        Assert.Equal(["c ← Commit"], c.From("c", new Inquiry(CreateDescriptor(protocol))));
        Assert.Equal(["c"], c.Coordinator.ListUnfinished());
        Assert.False(c.Machine.IsFinished);
    }

    [Theory]
    [InlineData(TwoPhase)]
    [InlineData(ThreePhase)]
    public void Ended_commit_is_not_sent_again(CommitProtocol protocol)
    {
        var c = Start("coordinator", protocol, [Decided(Decision.Commit, protocol), new TransactionRecord.End()]);

        Assert.Equal(["decided Commit"], c.StartEffects);
        Assert.Empty(c.From("a,b,c", new Ack()));
        Assert.Empty(c.RemoveParticipant("a"));
        Assert.Empty(c.Coordinator.ListUnfinished());
        Assert.Equal("WithoutRecords", TransactionRoleInfo.StateOf(Start("coordinator", protocol).Machine));
        Assert.Equal("Committed, done", TransactionRoleInfo.StateOf(c.Repack().Machine));
    }

    [Fact]
    public void Packed_commit_of_readers_needs_no_participants()
    {
        var c = Start("coordinator", TwoPhase, [Decided(Decision.Commit, TwoPhase) with { Descriptor = null }]);

        Assert.Equal(["reply committed"], c.Repack().Submit(TwoPhase));
    }

    [Fact]
    public void Packed_abort_keeps_its_reason_and_its_missing_acknowledgements()
    {
        var c = Begin(TwoPhase);
        c.From("a", No);
        c.From("c", new Ack());
        c.Wait(100_000);

        c = c.Repack();

        Assert.Equal(["b"], c.Coordinator.ListUnfinished());
        Assert.Equal(["reply aborted [a: no] a voted No: no"], c.Submit(TwoPhase));
        Assert.Empty(c.ReportLeaderAvailable());
        Assert.Empty(c.From("a", No));
        Assert.Equal(["b ← Rollback"], c.From("b", Yes));
    }

    [Fact]
    public void Second_vote_does_not_remove_a_writer_from_the_commit()
    {
        var c = Begin(TwoPhase);
        c.From("a", Yes);

        Assert.Equal(["force commit"], c.From("a,b,c", ReadOnly));
        Assert.Equal(CoordinatorState.Deciding, c.Coordinator.State);
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit"], c.CompleteForcedWrite());
    }

    [Fact]
    public void Late_No_changes_nothing_after_PreCommit_and_readers_get_the_decision_of_3PC()
    {
        var c = Begin(ThreePhase);
        c.From("a,b,c", ReadOnly);

        Assert.Empty(c.From("a", No));
        Assert.Equal(["force commit"], c.From("a,b,c", new PreCommitAck()));
        Assert.Equal(["decided Commit", "reply committed", .. To("a,b,c", "Commit")], c.CompleteForcedWrite());
    }

    [Fact]
    public void Commit_waits_for_the_confirmation_of_its_own_write()
    {
        var c = Begin(TwoPhase);
        Assert.Empty(c.FailForcedWrite());
        Assert.Empty(c.CompleteForcedWrite());
        c.From("a,b,c", Yes);
        c.Stall(Limits.VoteTimeout);

        Assert.Empty(c.Step(new TransactionInput.Tick()));
        Assert.Empty(c.Step(new TransactionInput.LogOutcomeUnknown(7)));
        Assert.Empty(c.CompleteForcedWriteWithToken(7));
        Assert.Equal(["decided Commit", "reply committed", .. To("a,b,c", "Commit")], c.CompleteForcedWrite());
    }

    [Fact]
    public void Conflict_keeps_the_first_vote_and_skips_a_reader_that_has_left()
    {
        var c = Begin(TwoPhase, LockPlan.Optimistic);
        c.From("a", ReadOnly);
        c.From("c", ReadOnly);

        Assert.Empty(c.From("x", Lock(LockStatus.Busy)));
        Assert.Equal(["b ← Withdraw", "b ← InOrder"], c.From("b", Lock(LockStatus.Busy)));
        Assert.Equal([true, false], ((ParticipantId[])[A, B]).Select(c.Coordinator.CountsYesOf));
        Assert.Empty(c.From("b", Lock(LockStatus.Locked)));
        Assert.Equal(["force commit"], c.From("b", ReadOnly));
        Assert.False(c.Coordinator.CountsYesOf(A));
    }

    [Fact]
    public void Ordered_plan_asks_one_participant_after_another_and_blames_only_the_asked_one()
    {
        var c = Begin(TwoPhase, LockPlan.InOrder);

        Assert.Equal(["a ← InOrder", "check a b c"], c.Wait());
        Assert.Equal(["b ← InOrder"], c.From("a", Lock(LockStatus.Final)));
        Assert.Equal(Limits.ResendInterval, c.TimeUntilDeadline);
        Assert.Contains("reply aborted [] no vote within 10000 ms from b", c.Wait(Limits.VoteTimeout));
    }

    [Fact]
    public void Final_locks_are_no_votes_in_Paxos_Commit()
    {
        var c = Begin(PaxosCommit, LockPlan.InOrder);

        Assert.Equal(["b ← InOrder", "c ← Last"], c.From("a,b,c", Lock(LockStatus.Final)));
        Assert.Equal("acceptor 3 ← Phase1a 1.0.1", c.Wait(Limits.VoteTimeout)[^1]);
        Assert.Empty(c.From("a,b,c", Yes));
    }

    [Theory]
    [InlineData("a", "a: gone")]
    [InlineData("b", "a: gone b: no")]
    public void Abort_names_each_participant_once(string voter, string votes)
    {
        var c = Begin(PaxosCommit);
        c.RemoveParticipant("a", "gone");

        Assert.Equal($"reply aborted [{votes}] {voter} voted No: no", c.From(voter, No)[1]);
    }

    [Fact]
    public void New_leader_of_a_tree_does_not_repeat_a_request_that_was_just_sent()
    {
        var c = Begin(TwoPhase);
        c.Stall(Limits.ResendInterval - 1);

        Assert.Empty(c.ReportLeaderAvailable());
    }

    [Fact]
    public void Role_does_not_start_with_records_or_a_protocol_of_another_role()
    {
        Assert.Throws<InvariantViolationException>(() => Start("acceptor1", PaxosCommit, [Prepared(PaxosCommit)]));
        Assert.Throws<InvariantViolationException>(() => Start("b", TwoPhase, [new TransactionRecord.PreCommitted()]));
        Assert.Throws<InvariantViolationException>(
            () => Start("b", TwoPhase, [Prepared(TwoPhase), new TransactionRecord.End()]));
        Assert.Throws<InvariantViolationException>(
            () => Start("coordinator", TwoPhase, [Decided(Decision.Abort, TwoPhase)]));
        Assert.Throws<InvariantViolationException>(
            () => Start("coordinator", ThreePhase, [Decided(Decision.Abort, ThreePhase)]));
        foreach (var role in (string[])["coordinator", "b", "acceptor1", "leader1"])
        {
            Assert.Throws<InvariantViolationException>(() => Start(role, default));
        }
    }

    [Theory]
    [InlineData(0, 5_001, true)]
    [InlineData(0, 5_000, false)]
    [InlineData(1_000, 5_001, false)]
    public void Timeout_is_a_conflict_only_within_the_requested_lock_wait(int lockWait, int turnAt, bool isConflict)
    {
        var machine = new TwoPhaseCoordinator(FailureFreeTransaction.Id, Limits, [], mayBegin: true);
        var c = new TransactionStateMachineProbe(machine);
        var operations = new Dictionary<ParticipantId, ReadOnlyMemory<byte>> { [A] = default, [B] = default };
        var request = new TransactionRequest(TwoPhase, operations) { LockWait = lockWait };
        c.Step(new TransactionInput.Submit(request) { Plan = LockPlan.InOrder });
        c.Wait(turnAt);
        c.From("a", Lock(LockStatus.Final));

        Assert.Equal(
            isConflict,
            c.Wait(Limits.VoteTimeout).Any(e => e.StartsWith("reply aborted [b:", StringComparison.Ordinal)));
    }

    [Fact]
    public void Locks_are_no_vote()
    {
        Assert.Equal(
            ["b ← InOrder", "c ← Last"],
            Begin(TwoPhase, LockPlan.InOrder).From("a,b,c", Lock(LockStatus.Locked)));
    }

    [Fact]
    public void Repeated_submission_does_not_replace_the_participants()
    {
        var c = Start("coordinator", ThreePhase);
        c.Submit(ThreePhase);

        Assert.Equal(To("a,b,c", "Inquiry"), c.Submit(ThreePhase, A));
    }

    [Fact]
    public void Missing_vote_aborts_three_phase_commit()
    {
        var c = Begin(ThreePhase);
        c.From("a,c", Yes);
        c.Wait(Limits.VoteTimeout - 1);

        Assert.Equal(
            ["decided Abort", "reply aborted [] no vote within 10000 ms from b", .. To("a,b,c", "Rollback")],
            c.Wait(1));
    }

    [Theory]
    [InlineData(2_000, 0)]
    [InlineData(2_001, 1)]
    public void Timeout_is_a_conflict_only_if_it_shortens_the_requested_wait_for_locks(int lockWait, int conflicts)
    {
        var c = new TransactionStateMachineProbe(
            TransactionStateMachineFactory.Create(Key("coordinator"), TwoPhase, Limits, [], true, () => 1));
        var operations = new Dictionary<ParticipantId, ReadOnlyMemory<byte>> { [A] = new byte[1], [B] = new byte[1] };
        c.Step(new TransactionInput.Submit(new(TwoPhase, operations) { LockWait = lockWait })
        {
            Plan = LockPlan.InOrder,
        });
        c.Wait(Limits.VoteTimeout - 2_000);
        c.From("a", Lock(LockStatus.Final));

        c.Wait(2_000);

        var outcome = c.Effects.OfType<TransactionEffect.Completed>().Single().Outcome;
        Assert.Equal(
            Enumerable.Repeat((B, NoCause.Conflict), conflicts),
            Assert.IsType<SubmissionOutcome.Aborted>(outcome).Votes.Select(v => (v.Participant, v.Cause)));
    }

    [Theory]
    [InlineData(TwoPhase)]
    [InlineData(ThreePhase)]
    [InlineData(PaxosCommit)]
    public void Running_coordinator_reports_no_loss(CommitProtocol protocol)
    {
        var c = new TransactionStateMachineProbe(TransactionStateMachineFactory.Create(
            Key("coordinator"), protocol, Limits, [], mayBegin: true, () => 1, mayHaveLost: true));
        Assert.Null(c.TimeUntilDeadline);
        c.Submit(protocol);

        Assert.Equal(["a ← Undecided"], c.From("a", new Inquiry(CreateDescriptor(protocol))));
    }

    private static LockReport Lock(LockStatus status) => new(status);
}
