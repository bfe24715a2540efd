using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests the 2PC coordinator against its state table in docs/inside/atomic-commit.md, row by row.</summary>
public sealed class TwoPhaseCoordinatorTests
{
    private static readonly TransactionMessage Yes = new TransactionMessage.Voted(TransactionVote.Yes);
    private static readonly TransactionMessage Ack = new TransactionMessage.Ack();
    private static readonly TransactionMessage Inquiry = new TransactionMessage.Inquiry(CreateDescriptor(CommitProtocol.TwoPhase));
    private static readonly TransactionRecord CommitRecord = new TransactionRecord.Decided(Decision.Commit, CreateDescriptor(CommitProtocol.TwoPhase, A, B), "");

    [Fact]
    public void Coordinator_logs_the_commit_before_sending_it_and_ends_after_all_acknowledgements()
    {
        var c = Make();
        Assert.Equal(["a ← Try", "b ← Last"], c.Submit(CommitProtocol.TwoPhase, A, B));
        Assert.Empty(c.Receive("a", Yes));
        Assert.Equal(["force commit"], c.Receive("b", Yes));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit"], c.CompleteForcedWrite());
        Assert.Empty(c.Receive("a", Ack));
        Assert.Empty(c.Receive("a", Ack));
        Assert.Equal(["append end"], c.Receive("b", Ack));
        Assert.Equal(["reply committed"], c.Submit(CommitProtocol.TwoPhase, A, B));
        Assert.Equal(["a ← Commit"], c.Receive("a", Inquiry));
        Assert.Equal(["forget"], c.Wait());
    }

    [Fact]
    public void Duplicate_votes_and_votes_of_unknown_participants_are_ignored()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);
        for (var i = 0; i < 10; i++)
        {
            Assert.Empty(c.Receive("a", Yes));
            Assert.Empty(c.Receive("x", Yes));
        }

        Assert.Equal(["force commit"], c.Receive("b", Yes));
        Assert.Empty(c.Receive("b", Yes));
    }

    [Fact]
    public void No_vote_aborts_immediately_without_a_log_record_and_reports_its_reason()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase);
        c.Receive("a", Yes);
        Assert.Equal(
            ["decided Abort", "reply aborted [b: too poor] b voted No: too poor", "a ← Rollback", "c ← Rollback"],
            c.Receive("b", new TransactionMessage.Voted(TransactionVote.No("too poor"))));
        Assert.Equal(["c ← Rollback"], c.Receive("c", Yes));
        Assert.Empty(c.Receive("a", Ack));
        Assert.Empty(c.Receive("c", Ack));
        Assert.Equal(["reply aborted [b: too poor] b voted No: too poor"], c.Submit(CommitProtocol.TwoPhase));
        Assert.Equal(["a ← Rollback"], c.Receive("a", Inquiry));
        Assert.Equal(["forget"], c.Wait());
    }

    [Fact]
    public void Coordinator_requests_missing_votes_again_and_aborts_after_the_timeout()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);
        c.Receive("a", Yes);
        Assert.Equal(Enumerable.Repeat(new[] { "b ← Last", "check b" }, 4).SelectMany(e => e), c.Wait(9_999));
        Assert.Equal(["decided Abort", "reply aborted [] no vote within 10000 ms from b", "a ← Rollback", "b ← Rollback"], c.Wait(1));
    }

    [Fact]
    public void Coordinator_resends_an_unacknowledged_rollback_five_times_and_then_forgets()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);
        c.Receive("b", new TransactionMessage.Voted(TransactionVote.No("no")));
        Assert.Equal(Enumerable.Repeat("a ← Rollback", 5), c.Wait(3_000_000).Where(e => e != "check a"));
        Assert.Equal(["forget"], c.Wait());
    }

    [Fact]
    public void Coordinator_resends_a_commit_until_it_is_acknowledged()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);
        c.Receive("a", Yes);
        c.Receive("b", Yes);
        c.CompleteForcedWrite();
        c.Receive("a", Ack);
        var repeated = c.Wait(24 * 3_600_000).Where(e => e != "check b").ToArray();
        Assert.All(repeated, r => Assert.Equal("b ← Commit", r));
        Assert.InRange(repeated.Length, 2_800, 2_900);
        Assert.Equal(["append end"], c.Receive("b", Ack));
    }

    [Fact]
    public void Coordinator_aborts_immediately_when_a_participant_is_removed_before_it_votes()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B, C);
        c.Receive("a", Yes);
        Assert.Equal(["b ← Try", "c ← Last", "check b c"], c.Wait());
        Assert.Empty(c.RemoveParticipant("a"));
        Assert.Equal(
            ["decided Abort", "reply aborted [b: its tree was deleted] b does not exist: its tree was deleted",
                "a ← Rollback", "b ← Rollback", "c ← Rollback"], c.RemoveParticipant("b"));
        c.Receive("a", Ack);
        c.Receive("c", Ack);
        Assert.Equal(["b ← Rollback"], c.Wait());
        c.RemoveParticipant("b");
        Assert.Equal(["forget"], c.Wait());
    }

    [Fact]
    public void Coordinator_stops_resending_a_commit_to_a_removed_participant()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B, C);
        c.Receive("a", Yes);
        c.Receive("b", Yes);
        c.Receive("c", Yes);
        c.CompleteForcedWrite();
        c.Receive("a", Ack);
        Assert.Equal(Enumerable.Repeat(new[] { "b ← Commit", "c ← Commit" }, 3).SelectMany(e => e), c.Wait(3_500));
        Assert.Equal(["b ← Commit", "c ← Commit", "check b c"], c.Wait());
        Assert.Empty(c.RemoveParticipant("b"));
        Assert.Empty(c.RemoveParticipant("a"));
        Assert.Empty(c.RemoveParticipant("x"));
        Assert.Equal(["c ← Commit", "check c"], c.Wait());
        Assert.Equal(["append end"], c.Receive("c", Ack));
        Assert.Equal(["reply committed"], c.Submit(CommitProtocol.TwoPhase, A, B, C));
        Assert.Equal(["forget"], c.Wait());
    }

    [Fact]
    public void Restarted_coordinator_ends_after_all_existing_participants_acknowledged()
    {
        var c = Restarted(CommitRecord);
        c.Wait(20_000);
        Assert.Empty(c.Receive("a", Ack));
        Assert.Equal(["append end"], c.RemoveParticipant("b"));
        var alone = Restarted(CommitRecord);
        Assert.Empty(alone.RemoveParticipant("a"));
        Assert.Equal(["append end"], alone.RemoveParticipant("b"));
    }

    [Fact]
    public void Read_only_participant_receives_no_commit_even_after_a_restart()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B, C);
        c.Receive("a", Yes);
        c.Receive("b", Yes);
        Assert.Equal(["force commit"], c.Receive("c", new TransactionMessage.Voted(TransactionVote.ReadOnly)));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit"], c.CompleteForcedWrite());
        Assert.Equal(["decided Commit", "a ← Commit", "b ← Commit"], Restarted(c.LastForcedRecord!).StartEffects);
    }

    [Fact]
    public void No_commit_is_sent_when_all_participants_are_read_only()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A);
        Assert.Equal(["force commit"], c.Receive("a", new TransactionMessage.Voted(TransactionVote.ReadOnly)));
        Assert.Equal(["decided Commit", "reply committed", "append end"], c.CompleteForcedWrite());
        Assert.Equal(["decided Commit"], Restarted(c.LastForcedRecord!).StartEffects);
    }

    [Fact]
    public void Undecided_coordinator_answers_an_inquiry_with_Undecided()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);
        c.Receive("a", Yes);
        Assert.Equal(["a ← Undecided"], c.Receive("a", Inquiry));
        Assert.Equal(["force commit"], c.Receive("b", Yes));
        Assert.Empty(c.Receive("a", Inquiry));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit", "a ← Commit"], c.CompleteForcedWrite());
    }

    [Fact]
    public void Restarted_coordinator_without_a_log_record_presumes_abort()
    {
        var c = Restarted();
        Assert.Empty(c.StartEffects);
        Assert.Equal(["a ← Rollback"], c.Receive("a", Inquiry));
        Assert.Equal(["b ← Rollback"], c.Receive("b", Yes));
        Assert.Equal(
            ["decided Abort", "reply aborted [] the coordinator restarted before it had decided to commit", "a ← Rollback", "b ← Rollback"],
            c.Submit(CommitProtocol.TwoPhase, A, B));
    }

    [Fact]
    public void Restarted_coordinator_resends_a_logged_commit_unless_its_end_is_logged_too()
    {
        var c = Restarted(CommitRecord);
        Assert.Equal(["decided Commit", "a ← Commit", "b ← Commit"], c.StartEffects);
        Assert.Equal(["reply committed"], c.Submit(CommitProtocol.TwoPhase, A, B));
        Assert.Empty(c.Receive("a", Ack));
        Assert.Equal(["append end"], c.Receive("b", Ack));
        var ended = Restarted(CommitRecord, new TransactionRecord.End());
        Assert.Equal(["decided Commit"], ended.StartEffects);
        Assert.Equal(["forget"], ended.Wait());
    }

    [Fact]
    public void Commit_with_unknown_log_outcome_is_reported_as_in_doubt_and_not_rolled_back()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A);
        Assert.Equal(["force commit"], c.Receive("a", Yes));
        Assert.Equal([$"reply in doubt {FailureFreeTransaction.Id}", "restart"], c.FailForcedWrite());
        Assert.Empty(c.Receive("a", Inquiry));
    }

    [Fact]
    public void A_transaction_submitted_twice_runs_once()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);
        Assert.Empty(c.Submit(CommitProtocol.TwoPhase, A, B));
        c.Receive("a", Yes);
        c.Receive("b", Yes);
        Assert.Empty(c.Submit(CommitProtocol.TwoPhase, A, B));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit", "reply committed"], c.CompleteForcedWrite());
        Assert.Empty(c.Submit(CommitProtocol.ThreePhase, A, B));
    }

    [Fact]
    public void Acknowledgement_before_the_decision_does_not_count()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A, B);

        Assert.Empty(c.Receive("a", Ack));
        c.Receive("a", Yes);
        c.Receive("b", Yes);

        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit"], c.CompleteForcedWrite());
    }

    [Fact]
    public void At_most_256_messages_wait_for_a_forced_write_but_a_caller_always_does()
    {
        var c = Make();
        c.Submit(CommitProtocol.TwoPhase, A);
        c.Receive("a", Yes);

        Assert.All(Enumerable.Range(0, 300), _ => Assert.Empty(c.Receive("a", Inquiry)));
        c.Submit(CommitProtocol.TwoPhase, A);

        string[] expected =
            ["decided Commit", "reply committed", .. Enumerable.Repeat("a ← Commit", 1 + 256), "reply committed"];
        Assert.Equal(expected, c.CompleteForcedWrite());
    }

    private static TransactionStateMachineProbe Make() => new(new TwoPhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: true));

    private static TransactionStateMachineProbe Restarted(params TransactionRecord[] records) => new(new TwoPhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, records, mayBegin: false));
}
