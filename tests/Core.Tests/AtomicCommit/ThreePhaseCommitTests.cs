using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.ThreePhase;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests the coordinator and participant of 3PC, and the termination protocol. The tested participant is b, the second of the participants a, b, c.</summary>
public sealed class ThreePhaseCommitTests
{
    private static readonly TransactionMessage Commit = new TransactionMessage.Decide(Decision.Commit);
    private static readonly TransactionMessage Rollback = new TransactionMessage.Decide(Decision.Abort);
    private static readonly TransactionMessage PreCommit = new TransactionMessage.PreCommit();
    private static readonly TransactionMessage PreCommitAck = new TransactionMessage.PreCommitAck();
    private static readonly TransactionMessage Prepared = new TransactionMessage.StateReport(PreCommitted: false, Recovered: false);
    private static readonly TransactionMessage PreCommitted = new TransactionMessage.StateReport(PreCommitted: true, Recovered: false);
    private static readonly TransactionMessage PreparedAfterRestart = new TransactionMessage.StateReport(PreCommitted: false, Recovered: true);
    private static readonly TransactionMessage PreCommittedAfterRestart = new TransactionMessage.StateReport(PreCommitted: true, Recovered: true);
    private static readonly TransactionRecord PreparedRecord = new TransactionRecord.Prepared(CreateDescriptor(CommitProtocol.ThreePhase), new byte[] { 1, 2 }, new byte[] { 3 });
    private static readonly string[] StateRequests = ["a ← StateRequest", "c ← StateRequest", "coordinator ← StateRequest"];
    private static readonly string[] Inquiries = ["a ← Inquiry", "c ← Inquiry", "coordinator ← Inquiry"];

    [Fact]
    public void Coordinator_sends_CanCommit_PreCommit_and_Commit_in_order()
    {
        var c = Coordinator();
        Assert.Equal(["a ← CanCommit (2 participants, 1 bytes)", "b ← CanCommit (2 participants, 1 bytes)"], c.Submit(CommitProtocol.ThreePhase, A, B));
        c.Receive("a", new TransactionMessage.Voted(TransactionVote.Yes));
        Assert.Equal(["a ← PreCommit", "b ← PreCommit"], c.Receive("b", new TransactionMessage.Voted(TransactionVote.Yes)));
        Assert.Equal(["a ← Undecided"], c.Receive("a", new TransactionMessage.StateRequest()));
        Assert.Empty(c.Receive("a", PreCommitAck));
        Assert.Empty(c.Receive("a", PreCommitAck));
        Assert.Equal(["force commit"], c.Receive("b", PreCommitAck));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit"], c.CompleteForcedWrite());
        c.Receive("a", new TransactionMessage.Ack());
        Assert.Equal(["a ← Done (Commit)", "b ← Done (Commit)", "append end"], c.Receive("b", new TransactionMessage.Ack()));
    }

    [Fact]
    public void Coordinator_commits_after_a_timeout_when_a_PreCommitAck_is_missing()
    {
        var c = Coordinator();
        c.Submit(CommitProtocol.ThreePhase, A, B);
        c.Receive("a", new TransactionMessage.Voted(TransactionVote.Yes));
        c.Receive("b", new TransactionMessage.Voted(TransactionVote.Yes));
        c.Receive("a", PreCommitAck);
        Assert.Equal(2_000, c.TimeUntilDeadline);
        Assert.Equal(["force commit"], c.Wait());
    }

    [Fact]
    public void Restarted_coordinator_without_a_decision_queries_the_participants()
    {
        var c = new TransactionStateMachineProbe(new ThreePhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: false));
        Assert.Equal(["a ← StateReport (prepared, recovered)"], c.Receive("a", new TransactionMessage.Inquiry(CreateDescriptor(CommitProtocol.ThreePhase))));
        Assert.Empty(c.Receive("a", new TransactionMessage.Voted(TransactionVote.Yes)));
        Assert.Equal(["a ← Inquiry", "b ← Inquiry"], c.Submit(CommitProtocol.ThreePhase, A, B));
        Assert.Contains($"reply in doubt {FailureFreeTransaction.Id}", c.Wait(10_000));
        Assert.Equal(["force commit"], c.Receive("b", Commit));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit"], c.CompleteForcedWrite());
    }

    [Fact]
    public void Restarted_coordinator_elects_the_first_participant_that_did_not_restart()
    {
        var c = RestartedCoordinator(A, B, C);
        Assert.Empty(c.Receive("c", Prepared));
        Assert.Empty(c.Receive("a", PreparedAfterRestart));
        Assert.Equal(["b ← Elect"], c.Receive("b", PreCommitted));
        Assert.Empty(c.Receive("b", new TransactionMessage.StandingIn()));

        // If a participant is dead as well, the coordinator decides only when no message of its earlier incarnation can still be in transit.
        c = RestartedCoordinator(A, B, C);
        Assert.Empty(c.Receive("c", Prepared));
        Assert.Equal(2_000, c.TimeUntilDeadline);
        Assert.Equal(["c ← Elect", "a ← Inquiry", "b ← Inquiry", "c ← Inquiry"], c.Wait());
    }

    [Theory]
    [InlineData(false, "decided Abort")]
    [InlineData(true, "force commit")]
    public void Restarted_coordinator_decides_from_all_states_when_all_participants_restarted(bool preCommitted, string expected)
    {
        var c = RestartedCoordinator(A, B);
        Assert.Empty(c.Receive("a", PreparedAfterRestart));
        Assert.Equal(expected, c.Receive("b", preCommitted ? PreCommittedAfterRestart : PreparedAfterRestart)[0]);
    }

    [Fact]
    public void Restarted_coordinator_does_not_abort_while_a_silent_participant_may_have_pre_committed()
    {
        var c = RestartedCoordinator(A, B);
        c.Receive("a", PreparedAfterRestart);

        Assert.Equal(["a ← Inquiry", "b ← Inquiry"], c.Wait());

        Assert.Equal(["force commit"], c.Receive("b", PreCommittedAfterRestart).Take(1));
    }

    [Fact]
    public void Participant_ignores_old_PreCommit_after_reporting_to_a_restarted_coordinator()
    {
        var p = Voted();
        Assert.Equal(["coordinator ← StateReport (prepared)"], p.Receive("coordinator", new TransactionMessage.Inquiry(CreateDescriptor(CommitProtocol.ThreePhase))));
        Assert.Empty(p.Receive("coordinator", PreCommit));
        Assert.Equal(["coordinator ← StandingIn", "a ← Elect"], p.Receive("coordinator", new TransactionMessage.Elect()));

        // The preceding participant has restarted and cannot be the substitute. No other participant waits for it.
        Assert.Equal(StateRequests, p.Receive("a", PreparedAfterRestart));
        Assert.Empty(p.Receive("a", PreparedAfterRestart));
        Assert.Empty(p.Receive("coordinator", PreparedAfterRestart));
        Assert.Equal(["force abort (the coordinator is down, and no live participant has pre-committed)"], p.Receive("c", Prepared));
    }

    [Fact]
    public void Coordinator_commits_without_the_PreCommitAck_of_restarted_participants()
    {
        var c = Coordinator();
        c.Submit(CommitProtocol.ThreePhase, A, B);
        c.Receive("a", new TransactionMessage.Voted(TransactionVote.Yes));
        c.Receive("b", new TransactionMessage.Voted(TransactionVote.Yes));
        Assert.Empty(c.Receive("a", PreCommitAck));
        Assert.Equal(["b ← Undecided", "force commit"], c.Receive("b", new TransactionMessage.Inquiry(CreateDescriptor(CommitProtocol.ThreePhase))));
    }

    [Fact]
    public void Restarted_coordinator_stops_inquiring_after_half_the_retention_time()
    {
        var c = new TransactionStateMachineProbe(new ThreePhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: false));
        c.Submit(CommitProtocol.ThreePhase, A);
        Assert.Contains("a ← Inquiry", c.Wait(FailureFreeTransaction.Options.Retention / 2));
        c.Wait(60_000);
        Assert.Equal(["forget"], c.Wait());
    }

    [Fact]
    public void Coordinator_adopts_an_abort_that_the_participants_decided()
    {
        var c = Coordinator();
        c.Submit(CommitProtocol.ThreePhase, A, B);
        Assert.Equal(
            ["decided Abort", "reply aborted [] the participants have aborted without the coordinator", "a ← Rollback", "b ← Rollback"], c.Receive("b", Rollback));
        Assert.Equal(["contradiction: a has Commit, not Abort"], c.Receive("a", Commit));
    }

    [Fact]
    public void PreCommit_is_durable_before_it_is_acknowledged()
    {
        var p = Voted();
        Assert.Equal(["force pre-committed"], p.Receive("coordinator", PreCommit));
        Assert.Equal(["coordinator ← PreCommitAck"], p.CompleteForcedWrite());
        Assert.Equal(["coordinator ← PreCommitAck"], p.Receive("coordinator", PreCommit));
        Assert.Equal(["force commit"], p.Receive("coordinator", Commit));
        Assert.Equal(["decided Commit", "apply 2 bytes"], p.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
    }

    [Fact]
    public void Participant_logs_an_abort_durably_and_reports_it_when_asked()
    {
        var p = Voted();
        Assert.Equal(["force abort"], p.Receive("coordinator", Rollback));
        Assert.Equal(["decided Abort", "undo 1 bytes"], p.CompleteForcedWrite());
        Assert.Equal(["c ← Rollback"], p.Receive("c", new TransactionMessage.StateRequest()));
    }

    [Fact]
    public void Participant_without_coordinator_elects_its_predecessor_and_then_itself()
    {
        var p = Voted();
        Assert.Equal(14_000, p.TimeUntilDeadline);
        Assert.Equal(["a ← Elect"], p.Wait());
        Assert.Empty(p.Receive("a", new TransactionMessage.StandingIn()));
        Assert.Equal(12_000, p.TimeUntilDeadline);

        // The substitute has crashed as well. The participant asks once more, and becomes the substitute if it gets no answer.
        Assert.Equal(["a ← Elect"], p.Wait());
        Assert.Equal(2_000, p.TimeUntilDeadline);
        Assert.Equal(StateRequests, p.Wait());
    }

    [Fact]
    public void Elected_participant_stands_in_when_its_predecessor_does_not_answer()
    {
        var p = Voted();
        Assert.Equal(["c ← StandingIn", "a ← Elect"], p.Receive("c", new TransactionMessage.Elect()));
        Assert.Equal(["c ← StandingIn"], p.Receive("c", new TransactionMessage.Elect()));
        Assert.Equal(StateRequests, p.Wait());
    }

    [Theory]
    [InlineData(false, false, "force abort (the coordinator is down, and no live participant has pre-committed)")]
    [InlineData(false, true, "force pre-committed")]
    [InlineData(true, false, "a ← PreCommit|c ← PreCommit")]
    [InlineData(true, true, "a ← PreCommit")]
    public void Substitute_decides_from_the_states_of_the_live_participants(bool self, bool other, string expected)
    {
        var p = Substitute(self);
        Assert.Empty(p.Receive("a", Prepared));
        Assert.Empty(p.Receive("c", other ? PreCommitted : Prepared));
        Assert.Equal(expected.Split('|'), p.Wait());
    }

    [Fact]
    public void Substitute_commits_only_after_all_live_participants_have_pre_committed()
    {
        var p = Substitute(preCommitted: false);
        p.Receive("a", Prepared);
        p.Receive("c", PreCommitted);
        Assert.Equal(["force pre-committed"], p.Wait());
        Assert.Equal(["a ← PreCommit"], p.CompleteForcedWrite());
        Assert.Equal(["force commit"], p.Receive("a", PreCommitAck));
        Assert.Equal(["decided Commit", "a ← Commit", "c ← Commit", "coordinator ← Commit", "apply 2 bytes"], p.CompleteForcedWrite());
        Assert.Empty(p.FinishResource());
        Assert.Equal(["a ← Commit", "c ← Commit"], p.Wait());
        Assert.Empty(p.Receive("a", new TransactionMessage.Ack()));
        Assert.Equal(["a ← Done (Commit)", "c ← Done (Commit)", "coordinator ← Done (Commit)", "append end"], p.Receive("c", new TransactionMessage.Ack()));
        Assert.Equal(["forget"], p.Wait());
    }

    [Theory]
    [InlineData(false, "force abort (the coordinator is down, and no live participant has pre-committed)")]
    [InlineData(true, "force commit")]
    public void Sole_live_participant_aborts_when_prepared_and_commits_when_pre_committed(bool preCommitted, string expected) =>
        Assert.Equal([expected], Substitute(preCommitted).Wait());

    [Fact]
    public void Substitute_ignores_the_states_of_restarted_participants()
    {
        var p = Substitute(preCommitted: false);
        p.Receive("a", Prepared);
        p.Receive("c", PreCommittedAfterRestart);
        Assert.Equal(["force abort (the coordinator is down, and no live participant has pre-committed)"], p.Wait());
    }

    [Fact]
    public void Substitute_adopts_an_existing_decision()
    {
        var p = Substitute(preCommitted: true);
        Assert.Equal(["force abort"], p.Receive("a", Rollback));
    }

    [Fact]
    public void Substitute_waits_for_a_coordinator_that_answers_Undecided()
    {
        var p = Substitute(preCommitted: false);
        Assert.Empty(p.Receive("coordinator", new TransactionMessage.Undecided()));
        Assert.Equal(6_000, p.TimeUntilDeadline);
        Assert.Equal(["force pre-committed"], p.Receive("coordinator", PreCommit));
    }

    [Fact]
    public void Participant_that_has_not_voted_aborts_when_another_requests_its_state()
    {
        var p = Participant();
        Assert.Equal(["force abort (asked by a before it has voted)"], p.Receive("a", new TransactionMessage.StateRequest()));
        Assert.Equal(["decided Abort", "a ← Rollback"], Drop(p.CompleteForcedWrite(), "coordinator"));
        Assert.Equal(["coordinator ← Vote No (asked by a before it has voted)"], p.RequestVote(CommitProtocol.ThreePhase));

        p = Participant();
        p.RequestVote(CommitProtocol.ThreePhase);
        Assert.Equal(["force abort (asked by c before it has voted)"], p.Receive("c", new TransactionMessage.Elect()));
        Assert.Equal(["decided Abort", "c ← Rollback", "undo 0 bytes"], Drop(p.CompleteForcedWrite(), "coordinator"));
    }

    [Fact]
    public void Restarted_participant_in_doubt_keeps_inquiring_and_never_decides_by_timeout()
    {
        var p = Participant(PreparedRecord);
        Assert.Equal(Inquiries, p.StartEffects);
        for (var i = 0; i < 100; i++)
        {
            Assert.Equal(Inquiries, p.Wait());
        }

        Assert.Empty(p.Receive("coordinator", PreCommit));
        Assert.Equal(["c ← StateReport (prepared, recovered)"], p.Receive("c", new TransactionMessage.Elect()));
        Assert.Equal(["a ← StateReport (prepared, recovered)"], p.Receive("a", new TransactionMessage.StateRequest()));
        Assert.Equal(["force commit"], p.Receive("coordinator", Commit));
    }

    [Theory]
    [InlineData(false, false, "force abort (all have restarted, none has pre-committed)")]
    [InlineData(true, false, "force commit")]
    [InlineData(false, true, "force commit")]
    public void Restarted_participant_decides_from_all_states_when_all_others_restarted_too(bool self, bool other, string expected)
    {
        var p = self ? Participant(PreparedRecord, new TransactionRecord.PreCommitted()) : Participant(PreparedRecord);
        Assert.Empty(p.Receive("a", PreparedAfterRestart));
        Assert.Empty(p.Receive("c", other ? PreCommittedAfterRestart : PreparedAfterRestart));
        Assert.Equal([expected], p.Receive("coordinator", PreparedAfterRestart));
    }

    [Fact]
    public void Restarted_participant_waits_while_another_process_has_not_restarted()
    {
        var p = Participant(PreparedRecord);
        p.Receive("a", PreparedAfterRestart);
        p.Receive("c", Prepared);
        Assert.Empty(p.Receive("coordinator", PreparedAfterRestart));
        Assert.Equal(["force abort (all have restarted, none has pre-committed)"], p.Receive("c", PreparedAfterRestart));

        p = Participant(PreparedRecord);
        p.Receive("a", PreparedAfterRestart);
        p.Receive("coordinator", PreparedAfterRestart);
        p.Receive("coordinator", new TransactionMessage.Undecided());
        Assert.Empty(p.Receive("c", PreparedAfterRestart));
    }

    [Fact]
    public void Participant_keeps_a_commit_until_it_receives_Done()
    {
        var p = Participant(PreparedRecord, new TransactionRecord.PreCommitted(), new TransactionRecord.Decided(Decision.Commit, null, ""));
        Assert.Equal(["decided Commit", "apply 2 bytes"], p.StartEffects);
        p.FinishResource();
        Assert.Equal(["a ← Commit", "c ← Commit"], p.Wait());
        Assert.DoesNotContain("forget", p.Wait(24 * 3_600_000));
        Assert.Equal(["append end"], p.Receive("coordinator", new TransactionMessage.Done(Decision.Commit, CreateDescriptor(CommitProtocol.ThreePhase))));
        Assert.Equal(["forget"], p.Wait());
    }

    [Fact]
    public void Read_only_vote_counts_as_Yes()
    {
        var p = Participant();
        p.RequestVote(CommitProtocol.ThreePhase);
        Assert.Equal(["force prepared (redo 2 bytes, undo 1 bytes)"], p.ReceiveResourceVote(TransactionVote.ReadOnly));
        Assert.Equal(["coordinator ← Vote Yes"], p.CompleteForcedWrite());
    }

    [Fact]
    public void Late_states_decide_nothing_after_the_substitute_has_found_the_coordinator_alive()
    {
        var p = Substitute(preCommitted: false);
        p.Receive("coordinator", new TransactionMessage.Undecided());

        Assert.Empty(p.Receive("a", Prepared));
        Assert.Empty(p.Receive("c", Prepared));
        Assert.Empty(p.Receive("coordinator", PreparedAfterRestart));
    }

    [Fact]
    public void Participant_in_doubt_ignores_an_acknowledgement() =>
        Assert.Empty(Voted().Receive("a", new TransactionMessage.Ack()));

    [Fact]
    public void Participant_reports_that_it_has_pre_committed()
    {
        var p = Voted();
        p.Receive("coordinator", PreCommit);
        p.CompleteForcedWrite();

        Assert.Equal(["a ← StateReport (pre-committed)"], p.Receive("a", new TransactionMessage.StateRequest()));
    }

    [Fact]
    public void Coordinator_does_not_start_with_a_logged_commit_that_names_no_participants()
    {
        var error = Assert.Throws<InvariantViolationException>(() => CommitRoles.Start(
            "coordinator", CommitProtocol.ThreePhase, [new TransactionRecord.Decided(Decision.Commit, null, "")]));

        Assert.Contains("the coordinator's log", error.Message, StringComparison.Ordinal);
    }

    private static TransactionStateMachineProbe Coordinator() => new(new ThreePhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: true));

    /// <summary>A coordinator without records that has received the transaction again.</summary>
    private static TransactionStateMachineProbe RestartedCoordinator(params ParticipantId[] participants)
    {
        var c = new TransactionStateMachineProbe(new ThreePhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: false));
        Assert.Equal(participants.Select(p => $"{p} ← Inquiry"), c.Submit(CommitProtocol.ThreePhase, participants));
        return c;
    }

    private static TransactionStateMachineProbe Participant(params TransactionRecord[] records) => new(new ThreePhaseParticipant(FailureFreeTransaction.Id, B, FailureFreeTransaction.Options, records));

    private static TransactionStateMachineProbe Voted()
    {
        var p = Participant();
        p.RequestVote(CommitProtocol.ThreePhase);
        p.ReceiveResourceVote(TransactionVote.Yes);
        p.CompleteForcedWrite();
        return p;
    }

    private static TransactionStateMachineProbe Substitute(bool preCommitted)
    {
        var p = Voted();
        if (preCommitted)
        {
            p.Receive("coordinator", PreCommit);
            p.CompleteForcedWrite();
        }

        Assert.Equal(["a ← Elect"], p.Wait());
        Assert.Equal(StateRequests, p.Wait());
        return p;
    }

    private static string[] Drop(string[] effects, string to) => [.. effects.Where(e => !e.StartsWith(to + " ← Vote", StringComparison.Ordinal))];
}
